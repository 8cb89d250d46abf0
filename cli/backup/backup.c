/*-------------------------------------------------------------------------
 *
 * backup.c
 *		mtm backup pgbackrest-push, run and expire: pgBackRest, with a stanza for each history of WAL.
 *
 * The stanza is derived from the data directory, so all nodes can have the same
 * archive_command.  An added or rebuilt node has a new timeline history, and an
 * upgraded one a new system identifier.  Either leads to a new stanza.
 *
 * The archiver also starts the backups, so that a new machine needs no scheduler.
 * BACKUP_RECORD describes the last attempt, and is written under LOCK_FILE.  Losing
 * it only costs an early backup.
 *
 * No earlier backup can be recovered past a gap in the archive, so a gap also starts
 * a backup.  ARCHIVED_FILE has the end of the last archived segment, to detect that.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <openssl/sha.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "../server/standard.h"
#include "../standby/standby.h"
#include "../status/wal_consumers.h"
#include "expire.h"
#include "repository.h"

#define LOCK_FILE		BACKUP_RECORD ".lock"
#define LOG_FILE		BACKUP_RECORD ".log"
#define ARCHIVED_FILE	BACKUP_RECORD ".archived"
#define UNCONFIRMED_FILE "pg_stat_tmp/multimaster_unconfirmed"	/* see consensus/worker/duplicate.c in the extension */
#define AS_ARCHIVER		"MTM_AS_ARCHIVER"	/* set in a process that has the archiver's variables; "due" for a routine backup */
#define START_TIME_LINE 3
#define HOUR_S			3600LL
#define FULL_EVERY_S	(7 * 24 * HOUR_S)
#define RETRY_S			300
#define ONLINE_WAIT_MS	60000
#define CONFIRM_WAIT_MS	15000
#define CHECKPOINT_MS	3600000
#define POLL_MS			500

/* The node in the current directory */
struct backup
{
	const char *dir;			/* spelled as the server does, which pgBackRest insists on */
	const char *node_file;
	const char *stanza;
	long long	started;		/* of the last attempt; Unix times, 0 for never */
	long long	finished;		/* of the last success */
	const char *ancestors;		/* see repository.h */
	const char *annotations;	/* as options of pgBackRest */
	bool		damaged;		/* a new backup has pages with wrong checksums */
	bool		dropped_wal;	/* pgBackRest has just reported success only because of archive-push-queue-max */
};

static const char position_query[] = "SELECT coalesce(applied_index, 0) FROM mtm.status() WHERE status = 'online'";
static const char members_query[] = "SELECT string_agg(conninfo, E'\\t') FROM mtm.nodes() WHERE kind <> 'referee'";

/* A forced quorum changes the cluster's ID too, and records the old one in a file */
static const char ancestors_query[] =
"SELECT coalesce(nullif(concat_ws(' ', current_setting('" ANCESTORS_SETTING "', true),"
" string_agg(id[1] || '@' || extract(epoch FROM modification)::int8, ' ')), ''), 'none')"
" FROM concat('pg_multimaster/former') f, pg_stat_file(f, true),"
" regexp_matches(pg_read_file(f, 0, size, true), '([0-9a-f]{8})-[-0-9a-f]{27}', 'g') id";

/* One postgresql.conf in place of the server's command line and all its files, except postgresql.auto.conf */
static const char settings_query[] =
"SELECT string_agg(format(E'%s = %s\\n', name, replace(ltrim(quote_literal(setting), 'E'), E'\\n', E'\\\\n')), '' ORDER BY seqno)"
" FROM (SELECT seqno, name, setting FROM pg_file_settings WHERE name IS NOT NULL AND sourcefile !~ '/postgresql[.]auto[.]conf$'"
" UNION ALL SELECT NULL, name, reset_val FROM pg_settings WHERE source = 'command line') s";

/* The timeline's number is not enough: two copies of one server choose the same. */
static const char *
history_digest(void)
{
	const char **name = directory_names("pg_wal");
	FILE	   *control = fopen("global/pg_control", "r");
	char		system_id[8];	/* the first field in every version */
	bool		ok = name != NULL && control != NULL && fread(system_id, sizeof(system_id), 1, control) == 1;
	struct text_buffer all = {0};
	unsigned char digest[SHA256_DIGEST_LENGTH];

	if (control != NULL)
		fclose(control);
	if (!ok)
		return NULL;
	text_add(&all, system_id, sizeof(system_id));
	for (; *name != NULL; name++)
	{
		const char *text = fnmatch("*.history", *name, 0) == 0 ? file_read(text_format("pg_wal/%s", *name), false) : "";

		if (text == NULL)
			return NULL;
		text_add(&all, text, strlen(text));
	}
	SHA256((const unsigned char *) all.data, all.len, digest);
	return text_format("%02x%02x%02x%02x", digest[0], digest[1], digest[2], digest[3]);
}

static const char *
field(const char *text, const char *key)
{
	const char *value = text_line_value(text, key);

	return value ? value : "";
}

static enum mtm_exit
identify(struct backup *b)
{
	const char *record = file_read(BACKUP_RECORD, true);
	const char *digest;

	b->dir = pid_file_line(".", DATA_DIR_LINE);
	b->node_file = file_read("pg_multimaster/node", true);
	if (b->dir[0] == '\0' || text_line_value(b->node_file, "node_id") == NULL || path_exists("standby.signal"))
	{
		fail(MTM_EXIT_REFUSED, "%s is not the data directory of a running node", path_resolved("."));
		hint("A restored server keeps its WAL until it becomes a node. If it will not, turn archive_mode off.");
		return MTM_EXIT_REFUSED;
	}
	if ((digest = history_digest()) == NULL)
		return fail(MTM_EXIT_CONFIG, "could not read the control file and timeline history in %s", b->dir);
	b->stanza = text_format("mtm-%.8s-node%s-%s", field(b->node_file, "cluster"), field(b->node_file, "node_id"), digest);
	if (strcmp(field(record, "version"), "1") != 0 || strcmp(field(record, "stanza"), b->stanza) != 0)
		record = NULL;
	b->started = strtoll(field(record, "started"), NULL, 10);
	b->finished = strtoll(field(record, "finished"), NULL, 10);
	return MTM_EXIT_OK;
}

static bool
write_record(const struct backup *b, const char *state)
{
	return file_write(BACKUP_RECORD, text_format("version = 1\nstanza = %s\nstate = %s\nstarted = %lld\nfinished = %lld\n",
												 b->stanza, state, b->started, b->finished), 0640);
}

/* Returns a descriptor, or -1 if a backup is running */
static int
take_lock(void)
{
	int			fd = open(LOCK_FILE, O_RDWR | O_CREAT | O_CLOEXEC, 0640);

	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0)
		return fd;
	close(fd);
	return -1;
}

/* "words" are for a shell.  Returns pgBackRest's messages if it fails, else NULL. */
static const char *
pgbackrest(struct backup *b, const char *words)
{
	const char *argv[] = {"sh", "-c", text_format("exec pgbackrest --stanza=\"$1\" --pg1-path=\"$2\" %s", words), "sh", b->stanza, b->dir,
						  NULL};
	const char *output;

	if (process_capture(argv, &output) != 0)
		return output;
	fputs(output, stderr);
	b->dropped_wal = strstr(output, "dropped WAL file") != NULL;
	return NULL;
}

static bool
is_due(const struct backup *b, int hours, bool after_gap)
{
	const char *options = file_read("postmaster.opts", true);
	long long	now = time(NULL);

	/* not during a shutdown, nor in a server that a major upgrade has started */
	if (strncmp(pid_file_line(".", STATUS_LINE), "stopping", 8) == 0 || (options != NULL && strstr(options, " \"-b\"") != NULL))
		return false;
	if (b->finished >= b->started)
		return after_gap || llabs(now - b->started) >= hours * HOUR_S;
	return llabs(now - b->started) >= RETRY_S || b->started <= strtoll(pid_file_line(".", START_TIME_LINE), NULL, 10);
}

/* Returns false if it was not started, as when another is running */
static bool
start_backup(const struct backup *b, bool after_gap)
{
	/* A postmaster that is process 1 adopts the orphan, and would take its failure for a crash. */
	const char *argv[] = {"/bin/sh", "-c", "\"$0\" backup run --dir \"$1\"; exit 0", path_absolute("/proc/self/exe"), b->dir, NULL};
	int			lock = take_lock();

	if (lock < 0)
		return false;
	close(lock);
	/* after a gap, a recent backup does not exempt a repository */
	setenv(AS_ARCHIVER, after_gap ? "1" : "due", 1);
	return path_remove(LOG_FILE) && process_start_daemon(argv, "/", LOG_FILE) > 0;
}

/* The WAL positions of a file.  Returns false if it is no complete segment. */
static bool
segment_range(const char *path, unsigned long long *start, unsigned long long *end)
{
	const char *name = strrchr(path, '/') ? strrchr(path, '/') + 1 : path;
	struct stat st;

	if (strlen(name) != SEGMENT_LEN || strspn(name, "0123456789ABCDEF") != SEGMENT_LEN || stat(path, &st) != 0)
		return false;
	*start = (strtoull(text_format("%.8s", name + 8), NULL, 16) << 32) + strtoull(name + 16, NULL, 16) * st.st_size;
	*end = *start + st.st_size;
	return true;
}

/* After that file was archived: starts a backup if one is due, or if WAL before the file has bypassed the archive */
static void
continue_backups(const struct backup *b, const char *path, int hours)
{
	const char *record = file_read(ARCHIVED_FILE, true);
	const bool	is_known = strcmp(field(record, "version"), "1") == 0 && strcmp(field(record, "stanza"), b->stanza) == 0;
	const unsigned long long archived = is_known ? strtoull(field(record, "position"), NULL, 10) : 0;
	unsigned long long start = 0;
	unsigned long long end = 0;
	const bool	after_gap = !b->dropped_wal && segment_range(path, &start, &end) && is_known && start > archived;
	const bool	started = is_due(b, hours, after_gap) && start_backup(b, after_gap);

	/* The gap stays on record until a backup has started after it.  A failure to write must not stop archiving. */
	if (end > archived && (started || !after_gap))
		(void) file_write(ARCHIVED_FILE, text_format("version = 1\nstanza = %s\nposition = %llu\n", b->stanza, end), 0640);
}

/* A clone of the node's machine has the same stanza.  Only the server that the other members reach may write to it. */
static enum mtm_exit
await_confirmation(const struct backup *b)
{
	for (const int64_t deadline = clock_ms() + CONFIRM_WAIT_MS; path_exists(UNCONFIRMED_FILE); sleep_ms(POLL_MS))
	{
		if (clock_ms() < deadline && strncmp(pid_file_line(".", STATUS_LINE), "stopping", 8) != 0)
			continue;
		fail(MTM_EXIT_REFUSED, "not archiving to stanza %s: no other member has connected to this server since it started", b->stanza);
		hint("It might be a clone of the node. If it is not, and the other members are gone, remove %s/" UNCONFIRMED_FILE ".", b->dir);
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
run_backup_push(const struct invocation *inv)
{
	const char *push = text_format("archive-push %s", text_shell_word(inv->argument[0]));
	const char *error;
	struct backup b = {.stanza = ""};
	int			hours;
	enum mtm_exit rc = option_int(inv, OPT_BACKUP_EVERY, 24, 1, 24 * 366, &hours) ? identify(&b) : MTM_EXIT_USAGE;

	if (rc != MTM_EXIT_OK || (rc = await_confirmation(&b)) != MTM_EXIT_OK)
		return rc;
	error = pgbackrest(&b, push);

	/* If a stanza with backups has vanished, the repository may be unmounted, so keep the WAL. */
	if (error != NULL && b.finished == 0 && (error = pgbackrest(&b, "--no-online stanza-create")) == NULL)
		error = pgbackrest(&b, push);
	if (error != NULL)
		return fail(MTM_EXIT_CONFIG, "could not archive %s to stanza %s: %s", inv->argument[0], b.stanza, error);
	continue_backups(&b, inv->argument[0], hours);
	return MTM_EXIT_OK;
}

/* Waits until the node is online, and notes what a restore must know about it.  NULL: *error tells why not. */
static PGconn *
connect_online(struct backup *b, const char **error)
{
	const char *conninfo = text_format("host=%s port=%s dbname=%s", conninfo_value(pid_file_line(".", SOCKET_DIR_LINE)),
									   pid_file_line(".", PORT_LINE), conninfo_value(field(b->node_file, "database")));

	for (int64_t deadline = clock_ms() + ONLINE_WAIT_MS;; sleep_ms(POLL_MS))
	{
		PGconn	   *conn = connection_open(conninfo, ONLINE_WAIT_MS, error);
		const char *position = conn ? connection_value(conn, position_query, 0, ONLINE_WAIT_MS) : NULL;
		const char *members = position ? connection_value(conn, members_query, 0, ONLINE_WAIT_MS) : NULL;

		if (members != NULL && (b->ancestors = connection_value(conn, ancestors_query, 0, ONLINE_WAIT_MS)) != NULL)
		{
			b->annotations = text_format("--annotation=mtm-origin=%d --annotation=mtm-position=%s"
										 " --annotation=mtm-members=%s --annotation=mtm-ancestors=%s",
										 atoi(field(b->node_file, "origin")), position, text_shell_word(members),
										 text_shell_word(b->ancestors));
			return conn;
		}
		*error = conn ? "the node is not online" : *error;
		PQfinish(conn);
		if (clock_ms() >= deadline || read_pid_file(".") == 0)
			return NULL;
	}
}

/* pgBackRest copies only the data directory, and the configuration can be elsewhere, as on Debian */
static bool
save_configuration(PGconn *conn)
{
	const struct primary p = {.conn = conn,.hba_file = connection_value(conn, "SHOW hba_file", 0, ONLINE_WAIT_MS)};
	const char *settings = primary_value(&p, settings_query);
	const char *ident = primary_value(&p, "SHOW ident_file");
	struct standby copy = {.conf = SAVED_CONFIGURATION};

	if (p.hba_file == NULL || settings == NULL || ident == NULL || !path_remove(copy.conf) || !directory_make(copy.conf))
		return false;
	if (path_exists(ident) && !file_copy(ident, SAVED_CONFIGURATION "/pg_ident.conf", 0600))
		return false;
	return file_write(SAVED_CONFIGURATION "/postgresql.conf", settings, 0600) &&
		file_copy(p.hba_file, SAVED_CONFIGURATION "/pg_hba.conf", 0600) && includes_copy(&copy, &p) == MTM_EXIT_OK;
}

/* Backs up to every repository, even if one fails.  Returns an error message or NULL. */
static const char *
take_backups(struct backup *b, bool want_full)
{
	const char *caller = getenv(AS_ARCHIVER);
	const char *error;
	PGconn	   *conn = connect_online(b, &error);
	const struct stanza *s;
	bool		unreadable = false; /* the backup will report that too */

	if (conn == NULL)
		return error;
	/* pgBackRest rejects a new timeline until a checkpoint has recorded it in pg_control */
	if (b->finished == 0)
		PQclear(connection_command(conn, "CHECKPOINT", CHECKPOINT_MS));
	if (!save_configuration(conn))
		warning("this backup lacks the configuration files outside the data directory");
	PQfinish(conn);

	/* For a new repository.  Asynchronous archiving may hold the lock; any other obstacle also stops the backup. */
	(void) pgbackrest(b, "--no-online stanza-create");
	s = repository_stanzas(b->stanza, &unreadable);
	for (error = s ? NULL : "pgBackRest did not list the repositories"; s != NULL; s = s->next)
	{
		bool		full = want_full || llabs(b->started - s->newest_full) >= FULL_EVERY_S;
		const char *output;

		/* Retries for one repository must not fill the others. */
		if (caller != NULL && strcmp(caller, "due") == 0 && s->newest > b->finished && llabs(b->started - s->newest) < HOUR_S)
			continue;
		output = pgbackrest(b, text_format("--pg1-socket-path=%s --pg1-port=%d --repo=%d --type=%s %s backup",
										   text_shell_word(pid_file_line(".", SOCKET_DIR_LINE)),
										   atoi(pid_file_line(".", PORT_LINE)), s->repo, full ? "full" : "diff", b->annotations));
		if (output != NULL)
			error = text_format("%srepository %d: %s", error ? error : "", s->repo, output);
		else
			progress("stanza %s has a new %s backup in repository %d", b->stanza, full ? "full" : "differential", s->repo);
	}
	if (error != NULL)
		return error;

	/* For pgBackRest, a wrong page checksum is only a warning. */
	unreadable = false;
	for (s = repository_stanzas(b->stanza, &unreadable); s != NULL; s = s->next)
		b->damaged |= json_is_true(json_object_get(json_array_get(s->backups, json_array_size(s->backups) - 1), "error"));
	return unreadable ? "could not read whether the backup has pages with wrong checksums" : NULL;
}

/* inv is NULL after a backup.  Only a standard cluster deletes without being asked. */
static enum mtm_exit
expire(const struct invocation *inv, struct backup *b)
{
	const char *error;
	PGconn	   *conn = connect_online(b, &error);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (conn == NULL)
		return fail(MTM_EXIT_CONFIG, "could not expire former stanzas: %s", error);
	if (inv != NULL || cluster_is_standard(conn))
		rc = expire_stanzas(inv, conn, b->stanza, b->ancestors);
	PQfinish(conn);
	return rc;
}

/*
 * Replaces this process with one that has the variables before archive_command, since they can choose the repository.
 * The setting is read from the files, because logging in may need those variables too.  Returns OK if there is no need.
 */
static enum mtm_exit
restart_as_archiver(const struct backup *b, const struct invocation *inv)
{
	const char *command = server_setting(b->dir, "archive_command");
	const char *end = command ? strstr(command, BACKUP_COMMAND) : NULL;
	struct text_buffer prefix = {0};

	if (end == NULL || command + strcspn(command, ";&|") < end)
	{
		if (getenv("PGBACKREST_CONFIG") == NULL)
			warning("cannot tell from its archive_command which repository %s archives to; unless it is pgBackRest's default, "
					"set PGBACKREST_CONFIG", b->dir);
		return MTM_EXIT_OK;
	}
	if (command + strcspn(command, " \t") >= end)
		return MTM_EXIT_OK;
	for (const char *p = command; p < end; p += strncmp(p, "%%", 2) == 0 ? 2 : 1)
		text_add(&prefix, p, 1);
	setenv(AS_ARCHIVER, "1", 1);

	/* our PATH may not find a bare "mtm" */
	command = text_format("%s%s %s --dir \"$1\"", prefix.data, end[-1] == ' ' ? "\"$0\"" : "mtm", inv->path);
	for (const enum option_id *id = inv->command->options; *id != OPT_HELP; id++)
		if (*id != OPT_DIR && option_given(inv, *id))
			command = text_format("%s --%s %s", command, option_defs[*id].name,
								  option_defs[*id].value ? text_shell_word(inv->option[*id]) : "");
	execl("/bin/sh", "sh", "-c", command, path_absolute("/proc/self/exe"), b->dir, (char *) NULL);
	return fail(MTM_EXIT_INTERNAL, "could not run /bin/sh: %s", strerror(errno));
}

/* Also "mtm backup expire", which needs the same user and variables */
enum mtm_exit
run_backup_run(const struct invocation *inv)
{
	const char *dir = option_text(inv, OPT_DIR, NULL);
	const char *error;
	const char *state;
	struct backup b = {.stanza = ""};
	struct stat st;
	enum mtm_exit rc;

	if (dir == NULL)
		return fail(MTM_EXIT_USAGE, "--dir is required");
	dir = path_resolved(dir);
	if (geteuid() == 0 && stat(dir, &st) == 0 && (rc = process_become_user(st.st_uid)) != MTM_EXIT_OK)
		return rc;
	if (chdir(dir) != 0)
		return fail(MTM_EXIT_CONFIG, "%s is not a data directory that this user can read", dir);
	if ((rc = identify(&b)) != MTM_EXIT_OK)
		return rc;
	if (getenv(AS_ARCHIVER) == NULL && (rc = restart_as_archiver(&b, inv)) != MTM_EXIT_OK)
		return rc;
	if (strcmp(inv->command->name, "expire") == 0)
		return expire(inv, &b);
	if (take_lock() < 0)
		return fail(MTM_EXIT_REFUSED, "could not lock %s/" LOCK_FILE ": is another backup running?", b.dir);

	state = b.started > b.finished ? "retrying" : "running";

	/* is_due() must be able to tell a failure from the preceding success */
	b.started = time(NULL);
	b.finished = b.finished < b.started ? b.finished : b.started - 1;
	if (!write_record(&b, state))
		return MTM_EXIT_CONFIG;
	if ((error = take_backups(&b, option_given(inv, OPT_BACKUP_FULL))) != NULL)
	{
		(void) write_record(&b, "failed");
		return fail(MTM_EXIT_CONFIG, "could not back up %s to stanza %s: %s", b.dir, b.stanza, error);
	}
	b.finished = time(NULL);
	if (b.damaged)
	{
		(void) write_record(&b, "damaged");
		fail(MTM_EXIT_DEGRADED, "the backup of %s has pages with wrong checksums", b.dir);
		hint("Rebuild this node from another one. \"pgbackrest --stanza=%s --set=BACKUP info\" lists the files.", b.stanza);
		return MTM_EXIT_DEGRADED;
	}
	(void) expire(NULL, &b);
	return write_record(&b, "done") ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}
