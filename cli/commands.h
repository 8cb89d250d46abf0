/*-------------------------------------------------------------------------
 *
 * commands.h
 *		The tables of commands and options.
 *
 *-------------------------------------------------------------------------
 */
#ifndef COMMANDS_H
#define COMMANDS_H

#include "base/command.h"

/* Which node to ask, as for psql */
#define NODE_TO_ASK	OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SERVER_USER, OPT_SANDBOX
#define DRAIN_OPTIONS \
	NODE_TO_ASK, OPT_HAPROXY, OPT_PGBOUNCER, OPT_CHECK_MS, OPT_TIMEOUT

extern const struct option_def mtm_options[OPT_COUNT];
extern const struct command backup_commands[];
extern const struct command cert_commands[];
extern const struct command cluster_commands[];
extern const struct command config_commands[];
extern const struct command node_commands[];
extern const struct command standby_commands[];
extern const struct command mtm_command;

#endif							/* COMMANDS_H */
