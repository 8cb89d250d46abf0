/*-------------------------------------------------------------------------
 *
 * command.h
 *		The command tree of mtm as data.
 *
 * One table (commands.c) gives parsing, help, manual pages, the reference
 * page and shell completion.  A verb is a run function that gets what was
 * parsed by the table, and returns an exit code.
 *
 *-------------------------------------------------------------------------
 */
#ifndef COMMAND_H
#define COMMAND_H

#include <stdbool.h>
#include <stdio.h>

#include "exit_codes.h"

#define COMMAND_MAX_ARGUMENTS	1024	/* words after the command's name */
#define COMMAND_MAX_OPTIONS		28
#define COMMAND_MAX_REPEATS		64	/* uses of repeatable options in one line */

enum option_id
{
	OPT_DBNAME,
	OPT_SERVER_HOST,
	OPT_SERVER_PORT,
	OPT_SERVER_USER,
	OPT_FORMAT,
	OPT_JSON,
	OPT_TIMEOUT,
	OPT_QUIET,
	OPT_NODES,
	OPT_REFEREE,
	OPT_REFEREE_AT,
	OPT_NODES_ROLE,
	OPT_PASSWORD_FILE,
	OPT_NODES_FROM,
	OPT_CLUSTER_MODE,
	OPT_STANDARD,
	OPT_KEEP_LOCAL,
	OPT_CONSISTENCY,
	OPT_ALL_DATABASES,
	OPT_PORT,
	OPT_HTTP_PORT,
	OPT_DATABASE,
	OPT_PGBIN,
	OPT_SET,
	OPT_KEEP,
	OPT_WAIT,
	OPT_WAIT_ALL,
	OPT_WATCH,
	OPT_MODE,
	OPT_SIGNAL,
	OPT_SANDBOX,
	OPT_PROXY,
	OPT_FROM_NODE,
	OPT_TO,
	OPT_HAPROXY,
	OPT_PGBOUNCER,
	OPT_CHECK_MS,
	OPT_FORCE_IT,
	OPT_DISCONNECT_IDLE,
	OPT_IGNORE_SESSIONS,
	OPT_ALLOW_DOWNTIME,
	OPT_PENDING,
	OPT_RESTART_COMMAND,
	OPT_ALLOW_ONLINE,
	OPT_REPLACE_DIRECTORY,
	OPT_DISCARD_LOCAL_ROWS,
	OPT_DISCARD_LOCAL_DATA,
	OPT_ALLOW_PROMOTED,
	OPT_IGNORE_PRIMARY,
	OPT_NEW_CLUSTER,
	OPT_OVERWRITE,
	OPT_DRY_RUN,
	OPT_IF_NOT_EXISTS,
	OPT_YES,
	OPT_WRITE,
	OPT_DIFF,
	OPT_PROXY_LISTEN,
	OPT_FRONT_PORT,
	OPT_ADMIN_SOCKET,
	OPT_PEER,
	OPT_BALANCE,
	OPT_AUTH,
	OPT_CANCEL_SCRIPT,
	OPT_NO_ENDPOINT,
	OPT_CHECK_USER,
	OPT_PORT_PGBOUNCER,
	OPT_HAPROXY_HOST,
	OPT_AUTH_FILE,
	OPT_ADMIN_USERS,
	OPT_POOL_MODE,
	OPT_POOL_SIZE,
	OPT_MAX_CLIENTS,
	OPT_CLIENT_TLS,
	OPT_CLIENT_TLS_CERT,
	OPT_CLIENT_TLS_KEY,
	OPT_SERVER_TLS,
	OPT_SERVER_TLS_CA,
	OPT_URI_FORMAT,
	OPT_USER,
	OPT_MAN,
	OPT_MARKDOWN,
	OPT_LIST,
	OPT_DAYS,
	OPT_CA_NAME,
	OPT_HOST,
	OPT_INSTALL,
	OPT_FROM,
	OPT_DIR,
	OPT_TLS,
	OPT_CA,
	OPT_CERT,
	OPT_KEY,
	OPT_WAL_ARCHIVE,
	OPT_ARCHIVE_COMMAND,
	OPT_BACKUP_EVERY,
	OPT_BACKUP_FULL,
	OPT_BACKUP_CLUSTER,
	OPT_STANZA,
	OPT_SCRATCH,
	OPT_BESIDE_CLUSTER,
	OPT_ALLOW_INCOMPLETE,
	OPT_SLOT,
	OPT_SYNC,
	OPT_STANDBY_NAME,
	OPT_STANDBY_PORT,
	OPT_LISTEN,
	OPT_ADDRESS,
	OPT_MAX_RATE,
	OPT_NODE_HOST,
	OPT_PEERS,
	OPT_RUN_PORT,
	OPT_RUN_PASSWORD_FILE,
	OPT_RUN_SET,
	OPT_INIT_DIR,
	OPT_CONFIG_DIR,
	OPT_RESTORE,
	OPT_RESTORE_OPTIONS,
	OPT_AFTER_RESTORE,
	OPT_FORCE,
	OPT_JOBS,
	OPT_VERIFY_RATE,
	OPT_VERIFY_ALL,
	OPT_INDEXES,
	OPT_EXACT,
	OPT_MAX_ROWS,
	OPT_ACKNOWLEDGE,
	OPT_REPAIR_FROM,
	OPT_RETRY_ONLY,
	OPT_SKIP_COMPARISON,
	OPT_ASSUME_DOWN,
	OPT_TO_VERSION,
	OPT_NEW_PGBIN,
	OPT_CHECK,
	OPT_UPGRADE_JOBS,
	OPT_HELP,
	OPT_COUNT
};

struct option_def
{
	const char *name;			/* without the dashes */
	char		letter;			/* 0: none */
	const char *value;			/* what its value is called; NULL: a switch */
	const char *choices;		/* allowed values, separated by blanks; NULL: any */
	bool		repeatable;
	const char *help;
	const char *otherwise;		/* its value when the next word is no number; NULL: it needs one */
};

enum argument_kind
{
	ARG_DIR,
	ARG_NODE,
	ARG_COMMAND,				/* words that name a command */
	ARG_SHELL,
	ARG_WORD					/* nothing to complete */
};

struct argument_def
{
	const char *name;			/* NULL ends the list */
	enum argument_kind kind;
	bool		optional;
	bool		many;			/* the last one may repeat */
	const char *help;
};

struct invocation;

struct command
{
	const char *name;			/* NULL ends a list */
	const char *summary;		/* one line, no full stop */
	const char *description;	/* paragraphs, wrapped at 76 columns */
	const char *example;		/* one or more lines; may be NULL */
	struct argument_def arguments[4];
	enum option_id options[COMMAND_MAX_OPTIONS];	/* OPT_HELP is the last, and is in all */
	const struct command *sub;	/* a group: no run function */
	enum mtm_exit (*run) (const struct invocation *inv);
	bool		accepts_old_objects;	/* see server/release.c */
};

struct invocation
{
	const struct command *command;
	const char *path;			/* "sandbox create" */
	const char *argument[COMMAND_MAX_ARGUMENTS];	/* NULL: not given */
	int			narguments;
	const char *option[OPT_COUNT];	/* NULL: not given; "" for a switch */
	struct
	{
		enum option_id id;
		const char *value;
	}			repeated[COMMAND_MAX_REPEATS];
	int			nrepeated;
};

/* The tables that were passed to command_main() */
extern const struct command *command_root;
extern const struct option_def *option_defs;

/* command.c */
extern enum mtm_exit command_main(const struct command *root, const struct option_def *options, int argc, char **argv);
extern bool option_given(const struct invocation *inv, enum option_id id);
/* Was this option given, or --force, which includes it? */
extern bool option_overrides(const struct invocation *inv, enum option_id id);
extern const char *option_text(const struct invocation *inv, enum option_id id, const char *dflt);
/* The values of a repeatable option, in order; returns how many */
extern int	option_values(const struct invocation *inv, enum option_id id, const char *const **values);
/* false: an error was printed */
extern bool option_int(const struct invocation *inv, enum option_id id, int dflt,
					   int min, int max, int *value);
/* Validates a value and records it, as if it were on the command line */
extern enum mtm_exit option_store(struct invocation *inv, enum option_id id, const char *value);
extern const struct command *command_child(const struct command *group, const char *name);
/* The command named by words; NULL: an error was printed.  path gets its full name. */
extern const struct command *command_find(const char *const *words, int n, const char **path);

/* help.c */
extern void help_text(FILE *out, const struct command *command, const char *path);
extern enum mtm_exit run_help(const struct invocation *inv);

/* completion.c */
extern enum mtm_exit run_completion(const struct invocation *inv);

#endif							/* COMMAND_H */
