/*-------------------------------------------------------------------------
 *
 * preflight.c
 *		Checks whether servers can form a cluster, without changing them.
 *
 * Each check adds a row to a table, with the current value, the required value and the action needed.
 * mtm.init_cluster() repeats most of the checks, and its verdict is the one that counts.
 *
 */
#include "cluster_create.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "../../ext/multimaster/src/admin/functions/database_queries.h"
#include "../../ext/multimaster/src/admin/setup_check/profile_queries.h"
#include "../base/clock.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/release.h"
#include "../server/server_processes.h"

#define OLDEST_VERSION_NUM	150000
#define ANSWER_MS			30000
#define POLL_MS				100
#define MORE_WORKERS		8	/* worker processes that loading multimaster adds */
#define MIN_WORKERS			32	/* leaves room for all apply workers */

enum verdict
{
	FINE,
	MEND,						/* the command fixes it after confirmation */
	BY_HAND
};

static void
note(struct creation *c, const struct member *m, const char *what, const char *current,
	 const char *required, enum verdict verdict, const char *todo)
{
	struct cell *row = table_row(c->table);

	row[0] = cell_text(m->name);
	row[1] = cell_text(what);
	row[2] = current != NULL ? cell_text(current) : (struct cell) {CELL_NULL, NULL};
	row[3] = cell_text(required);
	row[4] = cell_text(verdict == FINE ? "ok" : verdict == MEND ? "change" : "by hand");
	row[5] = verdict == FINE ? (struct cell) {CELL_NULL, NULL} : cell_text(todo);
	c->to_mend += verdict == MEND;
	c->by_hand += verdict == BY_HAND;
}

/* ---- reading query results ---- */

static const char *
column(const PGresult *result, const char *name)
{
	int			i = PQfnumber(result, name);

	return i < 0 || PQgetisnull(result, 0, i) ? NULL : text_copy(PQgetvalue(result, 0, i));
}

static bool
is_true(const PGresult *result, const char *name)
{
	const char *value = column(result, name);

	return value != NULL && value[0] == 't';
}

/* Runs a query that must return one row.  Otherwise prints an error and returns NULL. */
static PGresult *
ask(const struct member *m, PGconn *conn, const char *sql)
{
	PGresult   *result = connection_query(conn, sql, 0, NULL, ANSWER_MS);

	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) == 1)
		return result;
	fail(MTM_EXIT_INTERNAL, "could not read the status of %s: %s", m->s.who, result_error(result, conn));
	PQclear(result);
	return NULL;
}

/* ---- settings ---- */

struct setting
{
	const char *name;
	const char *running;
	const char *configured;		/* value in the configuration files, used after a restart */
};

static void
read_setting(const struct member *m, const char *name, struct setting *s)
{
	const char *literal = server_literal(&m->s, name);

	s->name = name;
	s->running = server_value(&m->s, text_format("SELECT current_setting(%s, true)", literal));
	s->configured = server_value(&m->s, text_format("SELECT setting FROM pg_file_settings WHERE name = %s"
													" ORDER BY seqno DESC LIMIT 1", literal));
	if (s->running == NULL)
		s->running = "";		/* unknown setting, or an error that was already printed */
	if (s->configured == NULL)
		s->configured = s->running;
}

static void
judge_setting(struct creation *c, struct member *m, const struct setting *s, bool running_fits,
			  bool configured_fits, const char *required, const char *new_value)
{
	if (running_fits)
		note(c, m, s->name, s->running, required, FINE, NULL);
	else
	{
		m->restart = true;
		note(c, m, s->name, s->running, required, MEND, configured_fits ? "restart" :
			 text_format("ALTER SYSTEM SET %s = %s, restart", s->name, new_value));
		if (!configured_fits)
			m->changes[m->nchanges++] = (struct setting_change) {s->name, new_value};
	}
}

/*
 * Reads the next name from a list such as shared_preload_libraries, and advances *list.  Returns false
 * at the end.
 */
static bool
next_name(const char **list, const char **name)
{
	size_t		len;

	*list += strspn(*list, " ,\"'");
	len = strcspn(*list, " ,\"'");
	*name = text_format("%.*s", (int) len, *list);
	*list += len;
	return len > 0;
}

static bool
is_library(const char *name, const char *library)
{
	const char *file = strrchr(name, '/');
	size_t		len = strlen(library);

	name = file ? file + 1 : name;
	return strncmp(name, library, len) == 0 && (name[len] == '\0' || strcmp(name + len, ".so") == 0);
}

static bool
begins_with_library(const char *list, const char *library)
{
	const char *first;

	return next_name(&list, &first) &&
		(is_library(first, library) || (strcmp(library, "multimaster") == 0 && is_library(first, "bdr")));
}

static void
judge_libraries(struct creation *c, struct member *m, const char *library)
{
	struct setting s;
	const char *list;
	const char *name;
	const char *value = text_format("'%s'", library);

	read_setting(m, "shared_preload_libraries", &s);
	list = s.configured;
	while (next_name(&list, &name))
		if (!is_library(name, library))
			value = text_format("%s, %s", value, server_literal(&m->s, name));
	judge_setting(c, m, &s, begins_with_library(s.running, library), begins_with_library(s.configured, library),
				  text_format("%s, as the first entry", library), value);
}

static void
judge_number(struct creation *c, struct member *m, const char *name, int least, int wanted)
{
	struct setting s;

	read_setting(m, name, &s);
	judge_setting(c, m, &s, atoi(s.running) >= least, atoi(s.configured) >= least,
				  text_format("%d or more", least), text_format("%d", wanted));
}

static bool
listens_here(const char *list)
{
	const char *name;

	while (next_name(&list, &name))
		if (strcmp(name, "*") == 0 || strcmp(name, "0.0.0.0") == 0 || strcmp(name, "localhost") == 0 ||
			strcmp(name, "127.0.0.1") == 0)
			return true;
	return false;
}

/* Checks listen_addresses, since the other nodes connect over TCP.  If we did so too, that is proof enough. */
static void
judge_listening(struct creation *c, struct member *m)
{
	struct setting s;

	read_setting(m, "listen_addresses", &s);
	if (PQhost(m->s.conn)[0] != '/')
		note(c, m, s.name, s.running, "reachable by the other nodes", FINE, NULL);
	else
		judge_setting(c, m, &s, listens_here(s.running), listens_here(s.configured), "localhost, *",
					  s.configured[0] != '\0' ?
					  server_literal(&m->s, text_format("%s,localhost", s.configured)) : "'localhost'");
}

static void
judge_safety(struct creation *c, struct member *m, const char *name)
{
	const char *value = server_value(&m->s, text_format("SHOW %s", name));
	bool		on = value != NULL && strcmp(value, "on") == 0;

	note(c, m, name, value, "on", on ? FINE : MEND, text_format("ALTER SYSTEM SET %s = on, reload", name));
	if (!on)
		m->changes[m->nchanges++] = (struct setting_change) {name, "on"};
}

static void
judge_release(struct creation *c, const struct member *m)
{
	const char *version = release_old_files(m->s.conn);

	if (version != NULL)
		note(c, m, "release", version, MTM_MINIMUM_VERSION " or later", BY_HAND,
			 "install multimaster " MTM_VERSION ", and restart the server");
	else if (m->db != NULL && (version = release_old_objects(m->db)) != NULL)
		note(c, m, "extension", version, MTM_MINIMUM_VERSION " or later", MEND, "ALTER EXTENSION multimaster UPDATE");
}

/*
 * Plans the settings of a standard cluster.  STANDARD_SETTING must be set before the restart, because
 * the default of multimaster.failover_slots depends on it.
 */
static void
judge_standard(struct creation *c, struct member *m)
{
	int			first = m->nchanges;

	m->nchanges += standard_endpoint(&m->s, &m->changes[m->nchanges]);
	if (!cluster_is_standard(m->s.conn))
		m->changes[m->nchanges++] = (struct setting_change) {STANDARD_SETTING, "on"};
	for (const struct setting_change *s = &m->changes[first]; s < &m->changes[m->nchanges]; s++)
		note(c, m, s->name, server_value(&m->s, text_format("SELECT current_setting('%s', true)", s->name)), s->value, MEND,
			 text_format("ALTER SYSTEM SET %s = %s, reload", s->name, s->value));
	if (standard_slots_need_restart(&m->s))
	{
		m->restart = true;
		note(c, m, "multimaster.failover_slots", "off", "on", MEND, "restart");
	}
}

static void
judge_settings(struct creation *c, struct member *m)
{
	struct setting workers;
	struct setting level;
	bool		loaded = server_value(&m->s, "SELECT current_setting('multimaster.commit_wait', true)") != NULL;
	int			least;

	judge_libraries(c, m, m->referee ? "referee" : "multimaster");
	judge_listening(c, m);
	judge_safety(c, m, "fsync");
	judge_safety(c, m, "full_page_writes");
	if (m->referee)
		return;
	read_setting(m, "wal_level", &level);
	judge_setting(c, m, &level, strcmp(level.running, "minimal") != 0, strcmp(level.configured, "minimal") != 0,
				  "replica or logical", "replica");
	judge_number(c, m, m->version_num >= 180000 ? "max_active_replication_origins" : "max_replication_slots", 1, 10);
	read_setting(m, "max_worker_processes", &workers);
	least = atoi(workers.running) + (loaded ? 0 : MORE_WORKERS);
	if (!c->joined && least < MIN_WORKERS)
		least = MIN_WORKERS;
	judge_setting(c, m, &workers, atoi(workers.running) >= least, atoi(workers.configured) >= least,
				  text_format("%d or more", least), text_format("%d", least));
	judge_number(c, m, "superuser_reserved_connections", c->nodes > 3 ? c->nodes : 3, c->nodes > 3 ? c->nodes : 3);
	if (c->choices.standard)
		judge_standard(c, m);
}

/* ---- role and pg_hba.conf ---- */

#define USABLE_METHODS "('scram-sha-256', 'md5', 'password', 'trust')"

/*
 * Returns a list of the members' addresses from which the nodes' role cannot log in to m, or NULL if
 * there are none.  An address is rejected if no pg_hba.conf entry matches, or if the first match does
 * not use one of USABLE_METHODS.
 */
static const char *
locked_out(const struct creation *c, const struct member *m)
{
	/*
	 * If the nodes need all databases, an entry for specific databases cannot suffice, but it can still
	 * reject a connection.  So such an entry counts as a match only if its method is unusable.
	 */
	const char *fits = (c->choices.all_databases || c->inherited != NULL) && !m->referee ? "database <> '{replication}' AND auth_method NOT IN " USABLE_METHODS :
		text_format("%s = ANY (database)", server_literal(&m->s, server_database(c, m)));
	const char *list = "";

	for (int i = 0; i < c->n; i++)
	{
		const char *sources[MAX_SOURCES];
		int			n = member_sources(&c->member[i], m, sources);

		for (int a = 0; a < n; a++)
			list = text_format("%s%s('%s')", list, list[0] ? ", " : "", sources[a]);
	}
	/* The network of --nodes-from is represented by its first address. */
	if (c->nodes_from != NULL)
		list = text_format("%s%s('%.*s')", list, list[0] ? ", " : "", (int) strcspn(c->nodes_from, "/"), c->nodes_from);
	if (list[0] == '\0')
		return NULL;
	return server_value(&m->s, text_format(
		"SELECT string_agg(DISTINCT a, ', ') FROM (VALUES %s) v (a) WHERE coalesce("
		"(SELECT auth_method FROM pg_hba_file_rules WHERE error IS NULL"
		" AND type IN ('host', %s)"
		" AND (%s OR 'all' = ANY (database)) AND (%s = ANY (user_name) OR 'all' = ANY (user_name))"
		" AND CASE WHEN address = 'all' THEN true WHEN address IN ('samehost', 'samenet') THEN a LIKE '127.%%' OR a = '::1'"
		"  WHEN netmask IS NULL OR family(address::inet) <> family(a::inet) THEN false"
		"  ELSE (a::inet & netmask::inet) = (address::inet & netmask::inet) END"
		" ORDER BY line_number LIMIT 1), 'no line') NOT IN " USABLE_METHODS,
		list, member_wants_tls(m) ? "'hostssl'" : "CASE WHEN current_setting('ssl')::bool THEN 'hostssl' ELSE 'hostnossl' END",
		fits, server_literal(&m->s, c->role)));
}

static void
judge_login(struct creation *c, struct member *m)
{
	const char *role = server_value(&m->s, text_format(
		"SELECT concat_ws(', ', CASE WHEN rolsuper THEN 'superuser' ELSE 'no superuser' END,"
		" CASE WHEN rolcanlogin THEN 'login' ELSE 'no login' END) FROM pg_roles WHERE rolname = %s",
		server_literal(&m->s, c->role)));
	const char *out = locked_out(c, m);

	m->hba = out != NULL;
	/* Leave the role alone on a server that is already a node, because the other nodes use its password. */
	if (m->referee || (!c->joined && !c->keeps_role))
		note(c, m, text_format("role %s", c->role), role ? role : "none", "superuser, login, the same password everywhere",
			 MEND, text_format("%s ROLE, %s password", role ? "ALTER" : "CREATE", c->given_password ? "the given" :
											is_nodes_role(c, &c->member[0]) && c->member[0].password ? "the current" : "a new"));
	note(c, m, "pg_hba.conf", out ? text_format("rejects %s", out) : "allows the nodes",
		 text_format("allows %s from all nodes", c->role), out == NULL ? FINE : c->lacks_scram ? BY_HAND : MEND,
		 c->lacks_scram ? "add entries that need no SCRAM password, or use --password-file" : "add entries at the top, reload");
}

/* ---- database ---- */

static void
judge_database(struct creation *c, struct member *m, PGconn *conn)
{
	const char *place = conn == m->db ? "" : text_format(" in %s", PQdb(conn));
	bool		has_data;
	PGresult   *result;
	const char *objects;
	const char *prepared;
	const char *misfits;

	if (conn == NULL)
	{
		note(c, m, text_format("database %s", c->database), "none", c->nodes > 1 ? "empty" : "any", MEND, "CREATE DATABASE");
		return;
	}
	result = ask(m, conn, text_format("SELECT %s AS objects, pg_size_pretty(pg_database_size(current_database())) AS size,"
									  " (SELECT count(*) FROM pg_prepared_xacts WHERE database = current_database()) AS prepared,"
									  " (%s) AS misfits",
									  MTM_OBJECTS, c->nodes == 1 ? MTM_MISFITS_QUERY("true") : MTM_MISFITS_QUERY("false")));
	if (result == NULL)
	{
		c->by_hand++;
		return;
	}
	objects = column(result, "objects");
	prepared = column(result, "prepared");
	misfits = column(result, "misfits");
	has_data = strcmp(objects, "0") != 0;
	m->has_data |= has_data;
	note(c, m, text_format("database %s", PQdb(conn)),
		 has_data ? text_format("%s object%s, %s", objects, strcmp(objects, "1") == 0 ? "" : "s", column(result, "size")) : "empty",
		 c->nodes > 1 ? "empty" : "any", has_data && c->nodes > 1 ? BY_HAND : FINE,
		 text_format("make a cluster of %s alone, then \"mtm node add\" copies it", m->name));
	if (strcmp(prepared, "0") != 0)
		note(c, m, text_format("prepared transactions%s", place), prepared, "0", BY_HAND,
			 "COMMIT PREPARED or ROLLBACK PREPARED (on a restored or promoted server, with PGAPPNAME=mtm)");
	if (misfits != NULL)
		note(c, m, text_format("what nodes cannot have%s", place), misfits, "none", BY_HAND, "fix the listed objects");
	PQclear(result);
}

static void
judge_other_database(struct creation *c, struct member *m, const char *name)
{
	const char *what = text_format("database %s", name);
	const char *error;
	PGconn	   *conn = member_open_database(m, name, &error);
	int			before = c->by_hand;

	if (conn == NULL)
		note(c, m, what, error, "a superuser can connect", BY_HAND, "allow connections to it until the cluster exists");
	else
		judge_database(c, m, conn);
	PQfinish(conn);
	for (const struct member *other = c->member; other < c->member + c->nodes && c->by_hand == before; other++)
		if (other->identity != NULL &&
			server_value(&other->s, text_format("SELECT 1 FROM pg_database WHERE datname = %s", server_literal(&other->s, name))) == NULL)
			note(c, m, what, text_format("missing on %s", other->name), "on all servers or on none", BY_HAND,
				 "drop it, and create it again in the cluster");
}

static void
judge_other_databases(struct creation *c, struct member *m)
{
	const char *params[] = {c->database, c->choices.all_databases ? NULL : c->inherited};
	PGresult   *names = connection_query(m->s.conn, "SELECT datname FROM pg_database WHERE datname NOT IN ($1, 'template0')"
										 " AND ($2::text[] IS NULL OR datallowconn AND datname = ANY (($2::text[])[2:])) ORDER BY 1", 2, params, ANSWER_MS);

	if (PQresultStatus(names) != PGRES_TUPLES_OK)
		note(c, m, "databases", result_error(names, m->s.conn), "can be listed", BY_HAND, "remove the cause");
	for (int row = 0; row < PQntuples(names); row++)
		judge_other_database(c, m, PQgetvalue(names, row, 0));
	PQclear(names);
}

/* ---- properties that must match on all nodes ---- */

static void
read_profile(struct creation *c, struct member *m)
{
	struct server s = {m->db != NULL ? m->db : m->s.conn, m->s.who};
	const char *query = server_value(&s, MTM_PROFILE_GENERATOR);

	m->profile = query != NULL ? server_value(&s, query) : NULL;
	if (m->profile == NULL)
		note(c, m, "roles and database properties", "cannot be read", "the same on all nodes", BY_HAND, "see the error above");
}

/*
 * Conditions on the differences between two profiles.  IS_COPIED matches objects that one server lacks
 * and that this command copies to it.  SELECTED matches the classes in $5, but not the definition of the
 * nodes' role ($6), which this command overwrites.
 */
#define IS_COPIED \
	"(class = 'membership' AND (a IS NULL OR b IS NULL) OR class IN ('role', 'extension') AND NOT on_both)"
#define SELECTED \
	"class = ANY ($5::text[]) AND NOT (object = format('role %I', $6::text) AND property IN ('', 'definition'))"

/*
 * Compares the given classes of properties on two servers.  If "copied", describes what m lacks and will
 * be given; otherwise describes the differences that we cannot fix.  Returns NULL if there are none.
 */
static const char *
differences(struct creation *c, const struct member *m, const struct member *other, const char *classes, bool copied)
{
	const char *params[] = {m->profile, other->profile, m->name, other->name, classes, c->role};
	const char *text = NULL;
	PGresult   *result;

	if (m == other || m->profile == NULL || other->profile == NULL)
		return NULL;
	result = connection_query(m->s.conn, copied ? MTM_PROFILE_DIFFERENCES(SELECTED " AND a IS NULL AND " IS_COPIED) :
							  MTM_PROFILE_DIFFERENCES(SELECTED " AND NOT " IS_COPIED), 6, params, ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		note(c, m, "comparison", result_error(result, m->s.conn), "succeeds", BY_HAND, "remove the cause");
	else if (!PQgetisnull(result, 0, 0))
		text = text_copy(PQgetvalue(result, 0, 0));
	PQclear(result);
	return text;
}

static void
judge_locale(struct creation *c, struct member *m, const struct member *model)
{
	const char *found = m->db_exists ? differences(c, m, model, "{locale}", false) : NULL;

	note(c, m, "encoding and locale", found ? found : m->db_exists ? m->locale : "none yet", model->locale, found ? BY_HAND : FINE,
		 text_format("DROP DATABASE, if it may go: it is made anew like that of %s", model->name));

	/*
	 * Compare collations only if the locales match.  Any database with that locale will do, since the
	 * result depends on the machine's libraries.
	 */
	if (differences(c, m, model, "{locale}", false) == NULL && (found = differences(c, m, model, "{collation}", false)) != NULL)
		note(c, m, "collations", found, "the same on all nodes", BY_HAND, "install the same versions of the C library and ICU");
	if (m->version_num / 10000 == model->version_num / 10000 && (found = differences(c, m, model, "{platform}", false)) != NULL)
		note(c, m, "architecture", found, "the same on all nodes", BY_HAND, "specify another server");
}

static void
judge_shared(struct creation *c, struct member *m)
{
	const char *missing = "";
	const char *contradiction = NULL;
	const char *database = NULL;

	for (const struct member *other = c->member; other < c->member + c->nodes; other++)
	{
		bool		both_exist = m->db != NULL && other->db != NULL;
		const char *classes = both_exist ? "{role,membership,extension}" : "{role,membership}";
		const char *found = differences(c, m, other, classes, true);

		if (found != NULL && strstr(missing, found) == NULL)
			missing = text_format("%s%s%s", missing, missing[0] ? "; " : "", found);
		/* Report a conflict once for each pair.  Only the administrator knows which server is right. */
		if (other < m && contradiction == NULL)
			contradiction = differences(c, m, other, classes, false);
		if (other < m && database == NULL && both_exist)
			database = differences(c, m, other, "{database}", false);
	}
	if (database != NULL)
		note(c, m, "database properties", database, "the same on all nodes", BY_HAND,
			 "ALTER, GRANT or REVOKE; or drop the database here to have it copied");
	if (contradiction != NULL)
		note(c, m, "roles and extensions", contradiction, "the same on all nodes", BY_HAND, "ALTER ROLE or ALTER EXTENSION");
	else
		note(c, m, "roles and extensions", missing[0] ? "some are missing" : "the same", "the same on all nodes",
			 missing[0] ? MEND : FINE, missing);
	if (m != &c->member[0] && c->member[0].s.conn != NULL)
	{
		const char *roles = other_passwords(c, &c->member[0], m, false);

		note(c, m, "passwords of roles", roles ? text_format("stored differently: %s", roles) : "the same",
			 text_format("as on %s", c->member[0].name), roles ? MEND : FINE, "ALTER ROLE ... PASSWORD");
	}
}

/* ---- checking each server ---- */

/* Reads and checks the basic facts about a server.  If they cannot be read, m->identity remains NULL. */
static void
look(struct creation *c, struct member *m)
{
	static const char facts[] =
		"SELECT current_setting('server_version_num')::int AS version_num, current_setting('server_version') AS version,"
		" (SELECT system_identifier FROM pg_control_system()) || '/' || extract(epoch FROM pg_postmaster_start_time()) AS identity,"
		" pg_is_in_recovery() AS standby, current_setting('data_directory') AS data_directory,"
		" current_setting('config_file') AS config_file, current_setting('hba_file') AS hba_file,"
		" (SELECT count(*) > 0 FROM pg_available_extensions WHERE name = %s) AS available";
	const char *package = m->referee ? "referee" : "multimaster";
	const char *superuser = server_value(&m->s, "SELECT rolsuper FROM pg_roles WHERE rolname = current_user");
	PGresult   *result;
	bool		available;

	note(c, m, "login", PQuser(m->s.conn), "a superuser", superuser != NULL && superuser[0] == 't' ? FINE : BY_HAND,
		 text_format("specify a superuser in %s=...", m->name));
	if (superuser == NULL || superuser[0] != 't')
		return;
	result = ask(m, m->s.conn, text_format(facts, server_literal(&m->s, package)));
	if (result == NULL)
	{
		c->by_hand++;
		return;
	}
	m->version_num = atoi(column(result, "version_num"));
	m->identity = column(result, "identity");
	m->data_directory = column(result, "data_directory");
	m->config_file = column(result, "config_file");
	m->hba_file = column(result, "hba_file");
	available = is_true(result, "available");
	note(c, m, "PostgreSQL", column(result, "version"), text_format("%d", c->member[0].version_num >= OLDEST_VERSION_NUM ?
																	c->member[0].version_num / 10000 : OLDEST_VERSION_NUM / 10000),
		 m->version_num >= OLDEST_VERSION_NUM && (m->referee || c->member[0].version_num == 0 ||
												  m->version_num / 10000 == c->member[0].version_num / 10000) ? FINE : BY_HAND,
		 "all nodes need the same major version, 15 or later");
	if (is_true(result, "standby"))
		note(c, m, "state", "standby", "accepts writes", BY_HAND, "promote it, or specify another server");
	PQclear(result);
	m->here = server_is_local(m->s.conn, m->data_directory);
	if (!available)
	{
		note(c, m, "package", "not installed", package, BY_HAND, "install multimaster on that machine");
		return;
	}
	/* Load the library now, so that a missing dependency is found before it can make the restart fail. */
	result = connection_query(m->s.conn, text_format("LOAD '%s'", package), 0, NULL, ANSWER_MS);
	if (PQresultStatus(result) == PGRES_COMMAND_OK)
		note(c, m, "package", "installed", package, FINE, NULL);
	else
		note(c, m, "package", result_error(result, m->s.conn), package, BY_HAND, "reinstall it with its dependencies");
	PQclear(result);
}

static void
read_locale(struct creation *c, struct member *m)
{
	/* The column daticulocale was renamed to datlocale in PostgreSQL 17. */
	PGresult   *result = ask(m, m->s.conn, text_format(
		"SELECT concat_ws(', ', e, datcollate, nullif(datctype, datcollate), l) AS locale,"
		" format(' TEMPLATE template0 ENCODING %%L LC_COLLATE %%L LC_CTYPE %%L', e, datcollate, datctype) ||"
		" CASE datlocprovider WHEN 'i' THEN format(' LOCALE_PROVIDER icu ICU_LOCALE %%L', l)"
		"  WHEN 'b' THEN format(' LOCALE_PROVIDER builtin BUILTIN_LOCALE %%L', l) ELSE '' END AS options"
		" FROM (SELECT d.*, pg_encoding_to_char(encoding) AS e,"
		"   coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale') AS l FROM pg_database d"
		"   WHERE datname IN (%s, 'template1') ORDER BY datname = 'template1' LIMIT 1) q",
		server_literal(&m->s, c->database)));

	m->locale = result ? column(result, "locale") : "";
	m->create_options = result ? column(result, "options") : "";
	PQclear(result);
}

static void
read_cluster(struct member *m)
{
	const char *schema = m->referee ? "referee" : "mtm";
	PGresult   *result;

	if (m->db == NULL || connection_value(m->db, text_format("SELECT to_regproc('%s.status')", schema), 0, ANSWER_MS) == NULL)
		return;
	/* This fails if the library is not loaded, in which case we treat the server as not being in a cluster. */
	result = connection_query(m->db, text_format("SELECT cluster_id, %s::text AS id FROM %s.status()",
												 m->referee ? "node_id" : "my_node_id", schema), 0, NULL, ANSWER_MS);
	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) == 1)
	{
		m->cluster_id = column(result, "cluster_id");
		m->node_id = column(result, "id");
	}
	PQclear(result);
}

/* Sets c->joined and c->exists, and reports servers that already belong to some other cluster */
static void
judge_clusters(struct creation *c)
{
	const struct member *last = &c->member[c->n - 1];
	int			in = 0;
	bool		same = true;

	for (int i = 0; i < c->nodes; i++)
	{
		const struct member *m = &c->member[i];

		in += m->node_id != NULL;
		same = same && m->node_id != NULL && strcmp(m->cluster_id, c->member[0].cluster_id) == 0;
	}
	c->joined = same;
	c->exists = same && (!last->referee ||
						 (last->cluster_id != NULL && strcmp(last->cluster_id, c->member[0].cluster_id) == 0));
	if (c->exists)
		return;
	for (int i = 0; i < c->n; i++)
	{
		const struct member *m = &c->member[i];

		if (m->s.conn != NULL && (!same || m->referee))
			note(c, m, "cluster", m->node_id ? text_format("node %s of %s", m->node_id, m->cluster_id) : "none", "none",
				 m->node_id ? BY_HAND : FINE, in < c->nodes ? "add the other servers to it with \"mtm node add\", or "
				 "specify another server" : "specify another server");
	}
}

static void
judge_identity(struct creation *c, const struct member *m)
{
	for (const struct member *other = c->member; other < m; other++)
		if (other->identity != NULL && strcmp(other->identity, m->identity) == 0)
			note(c, m, "server", text_format("the same as %s", other->name), "a separate server", BY_HAND,
				 "give one connection string for each server");
}

/* A loopback address is acceptable only if all servers have one.  "spread" says that at least one does not. */
static void
judge_address(struct creation *c, const struct member *m, bool spread)
{
	bool		bad = spread && member_is_local_only(m);

	note(c, m, "address", text_format("%s:%s", m->host, m->port), "reachable by all other nodes", bad ? BY_HAND : FINE,
		 text_format("specify in %s=... a host that the other machines can reach", m->name));
}

/* Sorts the table by server.  The rows were added in the order of the checks. */
static void
group_by_server(struct creation *c)
{
	struct table *sorted = table_new(c->table->ncolumns, c->table->columns);

	for (int i = 0; i < c->n; i++)
	{
		for (int r = 0; r < c->table->nrows; r++)
		{
			const struct cell *row = &c->table->cells[r * c->table->ncolumns];

			if (strcmp(row[0].text, c->member[i].name) == 0)
				memcpy(table_row(sorted), row, sizeof(*row) * (size_t) c->table->ncolumns);
		}
	}
	c->table = sorted;
}

/*
 * Connects to a server, and waits for any statement that an earlier run of this command left running.
 *
 * A server finishes such a statement even though its client was killed, so anything we read in the
 * meantime could be out of date when we act on it.  We reconnect after waiting, because the statement
 * may have created the database or terminated its sessions.
 */
static bool
connect_after_earlier_run(struct creation *c, struct member *m, const char **error)
{
	const char *const query = "SELECT pid FROM pg_stat_activity WHERE application_name = 'mtm' AND state = 'active'"
		" AND pid <> pg_backend_pid() AND query ~ '^(CREATE|ALTER) |"
		"mtm[.](init_cluster|add_referee|set_consistency|add_database|replicate_all_databases)[(]' LIMIT 1";
	const char *pid;

	if (!member_connect(c, m, error))
		return false;
	if (connection_value(m->s.conn, query, 0, ANSWER_MS) == NULL)
		return true;
	progress("%s: waiting for a statement of an earlier command", m->name);
	/* the earlier command may terminate our session */
	if ((pid = connection_wait(m->s.conn, query, c->timeout_s * 1000)) != NULL && !connection_query_failed())
		note(c, m, "earlier command", text_format("running in process %s", pid), "finished", BY_HAND,
			 "wait for it, or cancel it with pg_cancel_backend()");
	member_disconnect(m);
	return member_connect(c, m, error);
}

void
preflight(struct creation *c)
{
	static const char *const columns[] = {"server", "what", "is", "required", "verdict", "to do"};
	const struct member *model = &c->member[0];
	bool		spread = false;

	c->table = table_new(6, columns);
	for (int i = 0; i < c->n; i++)
	{
		struct member *m = &c->member[i];
		const char *error;

		if (!connect_after_earlier_run(c, m, &error))
		{
			note(c, m, "connection", error, "a superuser can connect", BY_HAND, connection_wanted_password() ?
				 "provide the password in PGPASSWORD or a password file" :
				 "check that it is running; remote access needs listen_addresses = '*' and a pg_hba.conf entry");
			c->unreachable++;
			continue;
		}
		member_locate(m);
		spread = spread || !member_is_local_only(m);
		read_cluster(m);
	}
	judge_clusters(c);
	complete_choices(c);
	if (c->exists)
		return;
	for (int i = 0; i < c->n; i++)
	{
		struct member *m = &c->member[i];

		if (m->s.conn == NULL)
			continue;
		look(c, m);
		if (m->identity == NULL)
			continue;
		judge_identity(c, m);
		judge_address(c, m, spread);
		read_locale(c, m);
		if (c->nodes > 1 && !c->joined && !m->referee && m->version_num >= OLDEST_VERSION_NUM)
			read_profile(c, m);
		if (!model->db_exists && m->db_exists && !m->referee)
			model = m;
	}
	for (int i = 0; i < c->n; i++)
	{
		struct member *m = &c->member[i];

		if (m->identity == NULL)
			continue;
		if (m->referee || !c->joined)
			judge_settings(c, m);
		judge_login(c, m);
		if (m->referee && !m->db_exists)
			note(c, m, text_format("database %s", server_database(c, m)), "none", "exists", BY_HAND,
				 "omit dbname from --referee, which then uses the database postgres");
		if (m->referee || c->joined)
			continue;
		judge_release(c, m);
		judge_database(c, m, m->db);
		if (c->choices.all_databases || c->inherited != NULL)
			judge_other_databases(c, m);
		if (model->locale != NULL)
			judge_locale(c, m, model);
		if (c->nodes > 1)
			judge_shared(c, m);
	}
	c->model = model;
	group_by_server(c);
}
