/*-------------------------------------------------------------------------
 *
 * standby_rejoin.c
 *		mtm standby rejoin: an existing data directory follows a primary.
 *
 * The cheapest way that works, in this order, saying why when one does not:
 *	 1. a standby that never took writes just goes on, with a new slot and
 *		whatever the archive has;
 *	 2. a former primary is brought back by pg_rewind to where its past and
 *		the primary's parted;
 *	 3. a new copy.
 *
 * A new copy erases the old one first.  So a standby that is merely slow, or whose primary has a problem, is kept.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "archive.h"
#include "data_directory.h"
#include "page_checksums.h"
#include "run.h"
#include "standby_options.h"

#define GONE_ON_MESSAGE "has already been removed"
#define LOST_SLOT_MESSAGE "has been invalidated"
#define REPLAY_WAIT_MS 2000

struct rejoining
{
	struct standby s;
	const struct invocation *inv;
	int			timeout_s;
	bool		prepared;		/* prepare_replacement() has run */
	bool		foreign;		/* the primary is a node whose WAL does not continue that in DIR */
};

static bool
has_file(const struct standby *s, const char *name)
{
	return access(text_format("%s/%s", s->dir, name), F_OK) == 0;
}

/* There while the directory's content is replaced: what an interrupted command leaves is worth nothing */
static const char *
replacing_path(const struct standby *s)
{
	return text_format("%s/replacing", s->side);
}

static bool
is_half_replaced(const struct standby *s)
{
	return access(replacing_path(s), F_OK) == 0;
}

/* What would be lost by mistake */
static enum mtm_exit
check_directory(const struct rejoining *r, const struct primary *p)
{
	const struct standby *s = &r->s;
	const char *system_id = standby_control_value(s, "Database system identifier:");
	bool		replace = option_overrides(r->inv, OPT_REPLACE_DIRECTORY);
	struct server_state state;

	server_inspect(s->dir, &state);
	if (state.postmaster != 0 && !has_file(s, "standby.signal") && !option_overrides(r->inv, OPT_ALLOW_ONLINE))
	{
		fail(MTM_EXIT_REFUSED, "the server running in %s is not a standby: clients may be writing to it", s->dir);
		hint("Stop it first, or use --allow-online.");
		return MTM_EXIT_REFUSED;
	}
	if (is_half_replaced(s))
		return MTM_EXIT_OK;
	if ((has_file(s, "pg_multimaster/node") || (has_file(s, NODE_MARK) && !has_file(s, "pg_multimaster/copied_from"))) && !replace)
	{
		fail(MTM_EXIT_REFUSED, "%s is a node of a cluster: converting it to a standby would stop it from being one", s->dir);
		hint("A node that was down catches up automatically when it is started. Use --replace-directory to make it a standby anyway.");
		return MTM_EXIT_REFUSED;
	}
	if ((system_id == NULL || strcmp(system_id, p->system_id) != 0) && !replace)
	{
		fail(MTM_EXIT_REFUSED, "%s has a different system identifier (%s) from the primary (%s): all its data would be replaced",
			 s->dir, system_id ? system_id : "unknown", p->system_id);
		hint("Check --from and --dir; --replace-directory replaces it.");
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
}

/* Before the primary's files replace those here, its configuration included */
static bool
prepare_replacement(struct rejoining *r)
{
	struct standby *s = &r->s;
	const char **slot = directory_names(text_format("%s/pg_replslot", s->dir));

	s->own_archive = false;
	if (r->prepared || is_half_replaced(s))
		return true;
	r->prepared = true;
	for (; slot != NULL && *slot != NULL; slot++)
		progress("replication slot \"%s\" of this server will be removed", *slot);
	for (const char *const *name = data_config_files; *name != NULL; name++)
		if (!file_back_up(text_format("%s/%s", s->dir, *name), text_format("%s/%s", s->side, *name)))
			return false;
	return standby_conf_write(s) == MTM_EXIT_OK;
}

/* ---- the three ways ---- */

/* pg_rewind takes everything in a tablespace location for this server's */
static bool
shares_tablespace(const struct standby *s, const struct primary *p)
{
	const char *version = data_version_directory(p);
	const char **oid = version ? data_tablespaces(s->dir) : NULL;

	for (; oid != NULL && *oid != NULL; oid++)
	{
		const char **name = directory_names(text_format("%s/pg_tblspc/%s", s->dir, *oid));

		if (name == NULL || (name[0] != NULL && (name[1] != NULL || strcmp(name[0], version) != 0)))
			return true;
	}
	return oid == NULL;
}

/*
 * Right after a promotion the primary's control file still names its old
 * timeline, and pg_rewind would find nothing to do.
 */
static bool
rewind_directory(const struct rejoining *r, const struct primary *p)
{
	const struct standby *s = &r->s;
	const char *argv[] = {text_format("%s/pg_rewind", s->pgbin), "-D", s->dir,
	"--source-server", s->primary, strcmp(s->conf, s->dir) == 0 ? NULL : "--config-file",
	text_format("%s/postgresql.conf", s->conf), NULL};
	const char *password = PQconnectionUsedPassword(p->conn) ? PQpass(p->conn) : NULL;
	const time_t started = time(NULL) - 1;	/* the times of files lag behind */
	const char *output;
	int			rc;

	if (shares_tablespace(s, p))
	{
		progress("a new copy is needed, because pg_rewind would remove other files from a tablespace location");
		return false;
	}
	if (primary_execute(p, "CHECKPOINT") != MTM_EXIT_OK || !standby_save_user_files(s))
		return false;
	if (s->max_rate_kb > 0)
		progress("trying pg_rewind, which is not limited by --max-rate");
	/* not in the arguments, where everybody could read it */
	if (password != NULL)
		setenv("PGPASSWORD", password, 1);
	rc = process_capture(argv, &output);
	unsetenv("PGPASSWORD");
	/* pg_rewind does not verify what it copies */
	if (rc == 0 && (!pages_have_checksums(p->conn) || (output = pages_check_directory(p->conn, s->dir, started)) == NULL))
	{
		progress("pg_rewind synchronized %s with the primary", s->dir);
		return true;
	}
	(void) file_write(text_format("%s/rewind.log", s->side), output, 0600);
	progress("a new copy is needed, because pg_rewind failed: %s",
			 file_tail(text_format("%s/rewind.log", s->side), 2));
	return false;
}

/* Is the server known to neither receive nor replay WAL?  One that was rewound is useless until it is consistent. */
static bool
is_stuck(const struct standby *s, const struct primary *p, bool rewound)
{
	struct server_state state;
	const char *error;
	const char *lsn;
	PGconn	   *conn;
	bool		stuck;

	server_inspect(s->dir, &state);
	if (state.postmaster == 0)
		return true;
	if (primary_value(p, text_format("SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_stat_replication WHERE application_name = %s AND state <> 'startup')",
									 sql_literal(p, s->name))) == NULL)
		return false;
	if ((conn = standby_connect(s, PQconnectionUsedPassword(p->conn) ? PQpass(p->conn) : NULL, &error)) == NULL)
		return rewound;
	lsn = connection_value(conn, "SELECT pg_last_wal_replay_lsn()", 0, STANDBY_ANSWER_MS);
	stuck = lsn != NULL && connection_wait(conn, text_format("SELECT 1 WHERE pg_last_wal_replay_lsn() = '%s'", lsn), REPLAY_WAIT_MS) != NULL &&
		!connection_query_failed();
	PQfinish(conn);
	return stuck;
}

/* Starts it and compares.  If only a new copy can help, the reason is in *why; other failures are printed. */
static enum mtm_exit
try_to_follow(const struct rejoining *r, const struct primary *p, bool rewound, const char **why)
{
	const struct standby *s = &r->s;
	struct stat st = {0};
	const char *log;
	const char *problem = "the server did not start";
	enum mtm_exit rc = standby_configure(s, p);

	*why = NULL;
	/* It follows this primary even if we stop waiting, and a promotion checks the one on record. */
	if (rc != MTM_EXIT_OK || (rc = standby_conf_write(s)) != MTM_EXIT_OK)
		return rc;
	if (stat(standby_log(s), &st) != 0)
		st.st_size = 0;
	rc = standby_start(s, NULL, r->timeout_s);
	if (rc == MTM_EXIT_OK)
		rc = standby_compare(s, p, r->timeout_s, NULL, &problem);
	if (rc == MTM_EXIT_OK)
		return rc;
	/* what the server itself says is nearer to the cause */
	log = file_read(standby_log(s), true);
	if (log != NULL && strlen(log) > (size_t) st.st_size &&
		(strstr(log + st.st_size, GONE_ON_MESSAGE) != NULL || strstr(log + st.st_size, LOST_SLOT_MESSAGE) != NULL))
		*why = "the required WAL is no longer on the primary or in an archive";
	else if (option_overrides(r->inv, OPT_REPLACE_DIRECTORY) || is_stuck(s, p, rewound))
		*why = problem;
	else
	{
		fail(rc, "the standby does not follow yet: %s", problem);
		hint("It has kept its data, and may still be catching up. Run the command again; with --replace-directory it makes a new copy if this fails.");
	}
	return rc;
}

/* pg_basebackup uses the same login, but only after the old data is gone. */
static enum mtm_exit
check_login(const struct standby *s, const struct primary *p)
{
	const char *error;
	PGconn	   *conn = connection_open_bare(text_format("%s replication=true", standby_replication_conninfo(s, p)), STANDBY_ANSWER_MS, &error);

	if (conn == NULL)
	{
		fail(MTM_EXIT_CONFIG, "could not connect to the primary for a new copy: %s", error);
		hint("The data in %s was kept. If the primary sees this machine at another address, specify it with --address.", s->dir);
		return MTM_EXIT_CONFIG;
	}
	PQfinish(conn);
	return MTM_EXIT_OK;
}

static enum mtm_exit
copy_anew(struct rejoining *r, const struct primary *p)
{
	const struct standby *s = &r->s;
	const char *summary = NULL;
	enum mtm_exit rc = standby_stop(s, r->timeout_s);

	if (rc == MTM_EXIT_OK)
		rc = data_check_tablespaces(s->dir, p);
	if (rc == MTM_EXIT_OK)
		rc = check_login(s, p);
	if (rc == MTM_EXIT_OK && process_interrupted)
		rc = fail(MTM_EXIT_TIMEOUT, "interrupted");
	if (rc == MTM_EXIT_OK && (!prepare_replacement(r) || !file_write(replacing_path(s), "", 0600) ||
							  !standby_move_strays(s) || !data_clear_tablespaces(s->dir, p) || !data_clear(s->dir)))
		rc = MTM_EXIT_CONFIG;
	for (const char *const *name = data_config_files; rc == MTM_EXIT_OK && *name != NULL; name++)
		if (!path_remove(text_format("%s/%s", s->dir, *name)))
			rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK)
		rc = data_receive(s, p, true);
	if (rc == MTM_EXIT_OK)
		rc = standby_configure(s, p);
	/* The copy is complete.  It may catch up and be promoted even if we stop waiting for it. */
	if (rc == MTM_EXIT_OK && !path_remove(replacing_path(s)))
		rc = MTM_EXIT_CONFIG;
	return rc == MTM_EXIT_OK ? copy_start_following(s, p, r->timeout_s, &summary) : rc;
}

static enum mtm_exit
follow(struct rejoining *r, const struct primary *p)
{
	const struct standby *s = &r->s;
	const char *system_id = standby_control_value(s, "Database system identifier:");
	bool		same = system_id != NULL && strcmp(system_id, p->system_id) == 0;
	bool		standby = has_file(s, "standby.signal");
	bool		rewound = false;
	const char *why = "the system identifiers differ";

	/* an earlier attempt may have been interrupted in pg_rewind */
	if (!standby_restore_user_files(s))
		return MTM_EXIT_CONFIG;
	if (is_half_replaced(s))
	{
		progress("an earlier attempt was interrupted while copying: starting a new copy");
		return copy_anew(r, p);
	}
	if (same && r->foreign)
	{
		progress("a new copy is needed, because the WAL of node %d does not continue this server's", p->node_id);
		return copy_anew(r, p);
	}
	/* its archive settings are about to be overridden, and may have been the user's own */
	if (same && standby && !s->own_archive &&
		!file_back_up(text_format("%s/postgresql.auto.conf", s->dir), text_format("%s/postgresql.auto.conf", s->side)))
		return MTM_EXIT_CONFIG;
	if (same && !standby)
	{
		if (!prepare_replacement(r))
			return MTM_EXIT_CONFIG;
		rewound = rewind_directory(r, p);
		/* the manifest is the primary's, and says nothing about the files here */
		if (!standby_restore_user_files(s) || !data_remove(s->dir, "backup_manifest"))
			return MTM_EXIT_CONFIG;
	}
	if (same && (standby || rewound))
	{
		const enum mtm_exit rc = try_to_follow(r, p, rewound, &why);

		if (why == NULL)
			return rc;
		progress("a new copy is needed, because %s", why);
	}
	else if (!same)
		progress("a new copy is needed, because %s", why);
	return copy_anew(r, p);
}

/* pg_rewind compares the histories itself, unless the timelines have the same number */
static void
compare_histories(struct rejoining *r, const struct primary *p)
{
	struct standby *s = &r->s;
	const char *timeline = standby_control_value(s, "Latest checkpoint's TimeLineID:");
	bool		on_it;

	if (s->history == NULL || standby_shares_history(s, p, &on_it))
		return;
	r->foreign = has_file(s, "standby.signal") || timeline == NULL || atol(timeline) == strtol(s->history, NULL, 16);
	if (r->foreign && s->archive != NULL && !option_given(r->inv, OPT_WAL_ARCHIVE))
	{
		warning("the standby no longer uses the archive %s, which may hold another server's WAL", s->archive);
		s->archive = NULL;
	}
}

/*
 * A server that mtm has not configured listens where it did: its clients know it there.
 * Debian's configuration is the machine's own, whatever was noted when the standby was made.
 */
static void
keep_places(const struct invocation *inv, struct standby *s)
{
	bool		debian = strcmp(s->conf, s->dir) != 0;
	const char *port = debian && !option_given(inv, OPT_STANDBY_PORT) ? standby_setting(s, "port") : NULL;

	if (port != NULL)
		s->port = atoi(port);
	if ((debian || s->listen == NULL) && !option_given(inv, OPT_LISTEN))
		s->listen = standby_setting(s, "listen_addresses");
}

static int
rejoin_as_owner(void *arg)
{
	struct rejoining *r = arg;
	struct standby *s = &r->s;
	struct granted g = {0};
	struct primary p;
	struct server_state state;
	bool		is_follower;
	enum mtm_exit rc;

	process_catch_signals();
	umask(0077);
	rc = standby_resolve_move(s, r->timeout_s);
	if (rc == MTM_EXIT_OK)
		rc = primary_open(r->inv, s, &p);
	if (rc != MTM_EXIT_OK)
		return rc;
	sandbox_clear_environment();
	keep_places(r->inv, s);
	rc = check_directory(r, &p);
	if (rc == MTM_EXIT_OK)
		rc = primary_check(s, &p);
	/* a standby that runs here may be the one that has the name */
	server_inspect(s->dir, &state);
	is_follower = state.postmaster != 0 && has_file(s, "standby.signal");
	/* the interrupted copy had the name that is on record */
	if (rc == MTM_EXIT_OK && is_half_replaced(s) && !option_given(r->inv, OPT_STANDBY_NAME))
		primary_end_senders(s, &p);
	if (rc == MTM_EXIT_OK && !is_follower)
		rc = primary_check_name(s, &p);
	if (rc == MTM_EXIT_OK)
		rc = standby_stop(s, r->timeout_s);
	if (rc == MTM_EXIT_OK && is_follower)
		rc = primary_check_name(s, &p);
	if (rc == MTM_EXIT_OK)
		rc = standby_settle(r->inv, s, &p);
	if (rc == MTM_EXIT_OK)
		compare_histories(r, &p);
	if (rc == MTM_EXIT_OK)
		rc = primary_grant(s, &p, &g);
	if (rc == MTM_EXIT_OK)
		rc = follow(r, &p);
	s->own_archive = rc == MTM_EXIT_OK;
	if (rc == MTM_EXIT_OK)
		archive_report(s, &p, "the standby");
	if (rc == MTM_EXIT_OK)
		rc = standby_offer_unit(s);
	if (rc == MTM_EXIT_OK)
		rc = standby_conf_write(s);
	if (rc == MTM_EXIT_OK)
		rc = standby_record(s, &p);
	if (rc == MTM_EXIT_OK)
		progress("the standby %s follows %s:%s", s->name, p.host, p.port);
	PQfinish(p.conn);
	return rc;
}

enum mtm_exit
run_standby_rejoin(const struct invocation *inv)
{
	struct rejoining r = {.inv = inv};
	enum mtm_exit rc = standby_options(inv, &r.s, &r.timeout_s);

	if (rc != MTM_EXIT_OK)
		return rc;
	if (!has_file(&r.s, "PG_VERSION") && !is_half_replaced(&r.s))
	{
		fail(MTM_EXIT_CONFIG, "%s is not a data directory: it has no file PG_VERSION", r.s.dir);
		hint("Use \"mtm standby create\" to create a new standby.");
		return MTM_EXIT_CONFIG;
	}
	if (mkdir(r.s.side, 0700) != 0 && errno != EEXIST)
		return fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", r.s.side, strerror(errno));
	if (geteuid() == 0 && chown(r.s.side, r.s.owner, (gid_t) -1) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the owner of %s: %s", r.s.side, strerror(errno));
	rc = standby_as_owner(inv, &r.s, rejoin_as_owner, &r);
	return rc;
}
