/*-------------------------------------------------------------------------
 *
 * inventory.c
 *		What exists only on a server that is about to be rebuilt.
 *
 * Only the replicated tables of replicated databases are known to exist on the
 * source too.  A database of the same name there proves nothing: every other
 * database counts as lost unless it is empty.
 *
 * The catalogs are asked first.  A damaged server may not answer, and is then
 * judged by its files: objects that users create have numbers from 16384 on.
 *
 *-------------------------------------------------------------------------
 */
#include "inventory.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/server_processes.h"
#include "../server/failover_slots.h"
#include "../standby/data_directory.h"

#define FIRST_USER_OID	16384
#define TEMPLATE0_OID	4
#define EXAMPLES		3

/* Objects of the whole server, which are compared with the source by name */
static const char shared_objects[] =
	"SELECT format('database \"%s\"', datname) FROM named"
	" UNION ALL SELECT format('tablespace \"%s\"', spcname) FROM pg_tablespace"
	" UNION ALL SELECT format('subscription \"%s\"', subname) FROM pg_subscription"
	" UNION ALL SELECT format('role \"%s\"', rolname) FROM pg_roles"
	"  WHERE oid >= 16384 AND shobj_description(oid, 'pg_authid') IS DISTINCT FROM '" STANDBY_ROLE_COMMENT "'";

/*
 * Properties are compared with the source by value.  A row is "=", a digest of the value,
 * which may be a secret, and a description.  Defaults are left out: they are no loss.
 */
#define PROPERTIES(query) \
	"SELECT '=' || encode(sha256(convert_to(v, 'SQL_ASCII')), 'hex') || what FROM (" query ") p(what, v) WHERE v IS NOT NULL"
#define PROPERTY_PREFIX 65
#define SORTED(array) "CASE WHEN " array " IS NOT NULL THEN ARRAY(SELECT e::text COLLATE \"C\" FROM unnest(" array ") e ORDER BY 1)::text END"

/* Those that are not replicated; "others" is pg_database without the replicated ones */
static const char shared_properties[] =
	PROPERTIES("SELECT format('the %s of database \"%s\"', k, datname), v FROM others d, LATERAL (VALUES"
			   "  ('privileges', " SORTED("nullif(datacl, acldefault('d', datdba))") "),"
			   "  ('owner', pg_get_userbyid(nullif(datdba, 10))::text),"
			   "  ('connection limit', CASE WHEN datallowconn THEN nullif(datconnlimit, -1)::text ELSE 'none' END),"
			   "  ('comment', shobj_description(d.oid, 'pg_database'))) x(k, v)"
			   " UNION ALL SELECT format('setting %s%s in database \"%s\"', split_part(c, '=', 1),"
			   "  ' of role \"' || pg_get_userbyid(nullif(setrole, 0)) || '\"', datname), c"
			   "  FROM pg_db_role_setting JOIN others d ON d.oid = setdatabase, unnest(setconfig) c"
			   " UNION ALL SELECT format('the %s of tablespace \"%s\"', k, spcname), v FROM pg_tablespace, LATERAL (VALUES"
			   "  ('privileges', " SORTED("spcacl") "), ('options', " SORTED("spcoptions") "),"
			   "  ('owner', pg_get_userbyid(nullif(spcowner, 10))::text)) x(k, v)"
			   " UNION ALL SELECT format('replication origin \"%s\"', roname), concat(remote_lsn)"
			   "  FROM pg_replication_origin LEFT JOIN pg_replication_origin_status ON local_id = roident"
			   "  WHERE roname !~ '^multimaster( note [0-9]+)?$' AND roident < 32768 AND NOT EXISTS (SELECT FROM pg_subscription s"
			   "   WHERE roname ~ format('^pg_%s(_|$)', s.oid) AND subdbid NOT IN (SELECT oid FROM others))");

/* In any other database: privileges that were changed on what initdb made */
static const char database_properties[] =
	PROPERTIES("SELECT format('the privileges on %s %s in database \"%s\"', type, identity, current_database()), " SORTED("acl")
			   " FROM (SELECT tableoid, oid, nspacl FROM pg_namespace WHERE nspname IN ('public', 'pg_catalog')"
			   "  UNION ALL SELECT tableoid, oid, proacl FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace"
			   "  UNION ALL SELECT tableoid, oid, relacl FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace"
			   "  UNION ALL SELECT tableoid, oid, defaclacl FROM pg_default_acl) a(class, id, acl), pg_identify_object(class, id, 0)"
			   " WHERE acl IS NOT NULL AND NOT EXISTS (SELECT FROM pg_init_privs WHERE (classoid, objoid, initprivs) = (class, id, acl))");

/* In a replicated database */
static const char local_rows[] =
	"SELECT format('the rows of %s table %I.%I', CASE relpersistence WHEN 'u' THEN 'unlogged' ELSE 'local' END, nspname, relname)"
	" FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND nspname NOT IN ('mtm', 'mtm_standby')"
	" AND CASE WHEN relpersistence = 'u' OR (nspname, relname) IN (SELECT rel_schema, rel_name FROM mtm.local_tables)"
	"  THEN pg_relation_size(c.oid) > 0 END"
	" UNION ALL SELECT format('the position of unlogged sequence %s', c.oid::regclass)"
	" FROM pg_class c JOIN pg_sequence ON seqrelid = c.oid WHERE CASE WHEN relpersistence = 'u' AND NOT pg_is_in_recovery()"
	"  THEN query_to_xml(format('SELECT 1 AS used FROM %s WHERE is_called OR last_value <> %s', c.oid::regclass, seqstart),"
	"   false, true, '')::text ~ '<used>' END ORDER BY 1";

/*
 * In any other database.  Nearly every object depends on a schema or on another object.  What
 * CREATE EXTENSION makes can be made again, except for rows in its tables.
 */
static const char user_objects[] =
	"WITH o(classid, objid) AS (SELECT classid, objid FROM pg_depend WHERE objid >= 16384 AND classid <> 'pg_extension'::regclass"
	"  UNION SELECT tableoid, oid FROM pg_namespace WHERE oid >= 16384"
	"  UNION SELECT tableoid, oid FROM pg_publication"
	"  EXCEPT SELECT classid, objid FROM pg_depend WHERE deptype IN ('e', 'i', 'a') AND objsubid = 0"
	"  UNION SELECT tableoid, oid FROM pg_class WHERE CASE WHEN oid >= 16384 AND relkind = 'r' THEN pg_relation_size(oid) > 0 END"
	"  UNION (SELECT 'pg_largeobject'::regclass::oid, oid FROM pg_largeobject_metadata LIMIT 10))"
	" (SELECT type || ' ' || identity FROM o, pg_identify_object(classid, objid, 0)"
	"  WHERE coalesce(schema, identity) !~ '^(mtm|mtm_standby|pg_(toast_)?temp(_[0-9]+)?)$' ORDER BY type <> 'table', 1 LIMIT 10)"
	" UNION ALL SELECT format('prepared transaction %L', gid) FROM pg_prepared_xacts WHERE database = current_database()";

static bool
ask_source(const struct inventory *v, const char *sql, struct text_list *rows)
{
	PGresult   *result = connection_query(v->source->conn, sql, 0, NULL, STANDBY_ANSWER_MS);
	bool		ok = PQresultStatus(result) == PGRES_TUPLES_OK;

	if (!ok)
		fail(MTM_EXIT_INTERNAL, "on node %d: %s", v->source->node_id, result_error(result, v->source->conn));
	for (int i = 0; i < PQntuples(result); i++)
		text_list_add(rows, text_copy(PQgetvalue(result, i, 0)));
	PQclear(result);
	return ok;
}

/* The source's name for that database if it is the home, else NULL */
static const char *
home_on_source(const struct inventory *v, const char *oid)
{
	return v->database_oid != NULL && strcmp(oid, v->database_oid) == 0 ? PQdb(v->source->conn) : NULL;
}

/* ---- by the files ---- */

/* The directories that hold a subdirectory per database */
static bool
find_tablespaces(const struct inventory *v, struct text_list *spaces)
{
	const char *version = data_version_directory(v->source);
	const char **name = version ? data_tablespaces(v->s->dir) : NULL;

	text_list_add(spaces, text_format("%s/base", v->s->dir));
	for (; name != NULL && *name != NULL; name++)
		text_list_add(spaces, text_format("%s/pg_tblspc/%s/%s", v->s->dir, *name, version));
	return name != NULL;
}

/* An unlogged table has an empty init fork; that of an index or a sequence is not empty */
static bool
has_unlogged_rows(const char *dir, const char *file)
{
	struct stat init;
	struct stat data;

	return stat(text_format("%s/%s_init", dir, file), &init) == 0 && stat(text_format("%s/%s", dir, file), &data) == 0 &&
		init.st_size == 0 && data.st_size > 0;
}

/* Empty for the home */
static const char *
place_text(const struct inventory *v, const char *database)
{
	return strcmp(database, PQdb(v->source->conn)) == 0 ? "" : text_format(" in database \"%s\"", database);
}

/* All nodes have the same local tables */
static void
assume_local_rows(struct inventory *v, const char *database)
{
	const char *error;
	PGconn	   *conn = database_connect(v->source->conn, database, STANDBY_ANSWER_MS, &error);
	PGresult   *result = conn ? connection_query(conn, "SELECT format('%I.%I', rel_schema, rel_name) FROM mtm.local_tables"
												 " WHERE rel_schema NOT IN ('mtm', 'mtm_standby')", 0, NULL, STANDBY_ANSWER_MS) : NULL;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		text_list_add(&v->lost, text_format("any rows of local tables in database \"%s\", which could not be opened", database));
	for (int i = 0; i < PQntuples(result); i++)
		text_list_add(&v->lost, text_format("any rows of local table %s%s, which could not be read", PQgetvalue(result, i, 0),
											place_text(v, database)));
	PQclear(result);
	PQfinish(conn);
}

/* on_source is the source's name for a replicated database, else NULL */
static void
judge_by_files(struct inventory *v, const struct text_list *spaces, const char *oid, const char *database, const char *on_source)
{
	const int	before = v->lost.n;
	bool		replicated = on_source != NULL;
	bool		found = !replicated && strtoul(oid, NULL, 10) >= FIRST_USER_OID;

	for (int i = 0; i < spaces->n && !found; i++)
	{
		const char *dir = text_format("%s/%s", spaces->item[i], oid);
		const char **file = directory_names(dir);

		found = file == NULL;
		for (; !found && *file != NULL; file++)
			found = replicated ? has_unlogged_rows(dir, *file) : strtoul(*file, NULL, 10) >= FIRST_USER_OID;
	}
	if (found)
		text_list_add(&v->lost, text_format(replicated ? "the rows of unlogged tables in %s, which could not be opened" :
											v->source->databases.others.n > 0 ? "%s, which could not be opened and might be local" :
											"%s, which is not replicated and could not be opened", database));
	if (!replicated)
		return;
	assume_local_rows(v, on_source);
	v->lost_rows += v->lost.n - before;
}

static bool
take_from_files(struct inventory *v, const struct text_list *spaces)
{
	struct text_list seen = {0};

	warning("could not read the catalogs in %s; inspecting its files instead", v->s->dir);
	for (int i = 0; i < spaces->n; i++)
	{
		const char **oid = directory_names(spaces->item[i]);

		if (oid == NULL)
			return false;
		for (; *oid != NULL; oid++)
		{
			if (strspn(*oid, "0123456789") != strlen(*oid) || text_list_has(&seen, *oid) ||
				!path_exists(text_format("%s/%s/", spaces->item[i], *oid)))
				continue;
			text_list_add(&seen, *oid);
			judge_by_files(v, spaces, *oid, text_format("the database in %s/%s", spaces->item[i], *oid), home_on_source(v, *oid));
		}
	}
	return true;
}

/* ---- by the catalogs ---- */

static void
judge_property(struct inventory *v, const char *row, const struct text_list *there)
{
	if (!text_list_has(there, row))
		text_list_add(&v->lost, text_format("%s (not the same on node %d)", row + PROPERTY_PREFIX, v->source->node_id));
}

/* If the source's database of that name cannot be read, they all count as lost */
static void
judge_database_properties(struct inventory *v, const char *name, const struct text_list *here)
{
	const char *error;
	PGconn	   *conn = connection_open(text_format("%s dbname=%s", v->source->conninfo, conninfo_value(name)), STANDBY_ANSWER_MS, &error);
	PGresult   *result = conn ? connection_query(conn, database_properties, 0, NULL, STANDBY_ANSWER_MS) : NULL;
	struct text_list there = {0};

	for (int i = 0; i < PQntuples(result); i++)
		text_list_add(&there, PQgetvalue(result, i, 0));
	for (int i = 0; i < here->n; i++)
		judge_property(v, here->item[i], &there);
	PQclear(result);
	PQfinish(conn);
}

static void
judge_replicated(struct inventory *v, const struct text_list *spaces, const char *oid, const char *name, const char *on_source)
{
	struct text_list rows = {0};

	if (!inventory_query(v, name, local_rows, &rows))
		judge_by_files(v, spaces, oid, text_format("database \"%s\"", name), on_source);
	for (int i = 0; i < rows.n; i++)
		text_list_add(&v->lost, text_format("%s%s", rows.item[i], place_text(v, name)));
	v->lost_rows += rows.n;
}

static void
judge_local(struct inventory *v, const struct text_list *spaces, const char *oid, const char *name)
{
	const char *text = text_format("database \"%s\"", name);
	struct text_list rows = {0};
	struct text_list properties = {0};
	struct text_list objects = {0};

	if (strtoul(oid, NULL, 10) == TEMPLATE0_OID ||
		!inventory_query(v, name, text_format("%s UNION ALL %s", user_objects, database_properties), &rows))
		judge_by_files(v, spaces, oid, text, NULL);
	for (int i = 0; i < rows.n; i++)
		text_list_add(rows.item[i][0] == '=' ? &properties : &objects, rows.item[i]);
	if (properties.n > 0)
		judge_database_properties(v, name, &properties);
	for (int i = 0; i < objects.n && i <= EXAMPLES; i++)
		text = text_format("%s%s%s", text, i == 0 ? ", which is not replicated: " : ", ", i < EXAMPLES ? objects.item[i] : "and more");
	if (objects.n > 0)
		text_list_add(&v->lost, text);
}

/* The row has the OID, the ID or 0, and the name */
static bool
judge_database(struct inventory *v, const struct text_list *spaces, char *row, const struct text_list *there)
{
	const char *oid = strsep(&row, " ");
	const char *id = strsep(&row, " ");
	struct text_list on_source = {0};

	if (home_on_source(v, oid) != NULL)
		text_list_add(&on_source, home_on_source(v, oid));
	else if (v->database_oid != NULL && strcmp(id, "0") != 0)
	{
		/* the cluster may have renamed or dropped it since */
		if (!ask_source(v, text_format("SELECT datname FROM pg_database WHERE " DATABASE_ID("oid") " = %s", sql_literal(v->source, id)),
						&on_source))
			return false;
	}
	else if (text_list_has(there, text_format("database \"%s\"", row)))
		judge_local(v, spaces, oid, row);
	if (on_source.n > 0)
		judge_replicated(v, spaces, oid, row, on_source.item[0]);
	return true;
}

/* by_id: leave out the databases that have an ID, instead of comparing them by name */
static const char *
shared_query(const struct inventory *v, bool by_id)
{
	return text_format("WITH named AS (SELECT * FROM pg_database WHERE %s), others AS (SELECT * FROM named WHERE datname <> %s)"
					   " %s UNION ALL %s", by_id ? DATABASE_ID("oid") " IS NULL" : "true",
					   sql_literal(v->source, PQdb(v->source->conn)), shared_objects, shared_properties);
}

static bool
take_databases(struct inventory *v)
{
	/* one query for both, as each is a start of a stopped server; only these rows begin with a digit */
	const char *sql = text_format("SELECT concat_ws(' ', oid, coalesce(" DATABASE_ID("oid") ", '0'), datname) FROM pg_database UNION ALL (%s)",
								  shared_query(v, v->database_oid != NULL));
	struct text_list spaces = {0};
	struct text_list here = {0};
	struct text_list there = {0};

	if (!find_tablespaces(v, &spaces) || !ask_source(v, shared_query(v, false), &there))
		return false;
	if (!inventory_query(v, PQdb(v->source->conn), sql, &here) && !inventory_query(v, "template1", sql, &here))
		return process_interrupted || take_from_files(v, &spaces);
	for (int i = 0; i < here.n; i++)
	{
		const char *row = here.item[i];
		int			digits = (int) strspn(row, "0123456789");

		if (row[0] == '=')
			judge_property(v, row, &there);
		else if (digits == 0 && !text_list_has(&there, row))
			text_list_add(&v->lost, text_format("%s, which node %d does not have", row, v->source->node_id));
		else if (digits > 0 && !judge_database(v, &spaces, text_copy(row), &there))
			return false;
	}
	return true;
}

/* A copy of a failover slot is no loss if another node can serve that slot, or if the cluster has dropped it */
static bool
slot_is_redundant(const struct inventory *v, const char *slot)
{
	/* A registered standby cannot follow the rebuilt node anyway, and the cluster will report that. */
	if (primary_value(v->source, text_format("SELECT 1 FROM pg_roles WHERE rolname = %s AND rolconfig::text ~ 'mtm[.]standby='", sql_literal(v->source, slot))))
		return true;
	return failover_slots_own(v->s->dir, slot) && failover_slots_are_on(v->source->conn) &&
		primary_value(v->source, text_format("SELECT nullif(EXISTS (SELECT FROM mtm.slots s WHERE slot_name = %s AND NOT "
											 SLOT_SERVED_WITHOUT "), true)", sql_literal(v->source, slot), v->node)) != NULL;
}

enum mtm_exit
inventory_take(struct inventory *v)
{
	const char **slot = directory_names(text_format("%s/pg_replslot", v->s->dir));
	struct server_state state;

	v->lost = (struct text_list) {0};
	v->lost_rows = 0;
	server_inspect(v->s->dir, &state);
	v->running = state.postmaster != 0;
	if (state.processes == 0)
		server_forget_zombie(v->s->dir);
	if (slot == NULL || (path_exists(text_format("%s/base", v->s->dir)) && !take_databases(v)))
		return MTM_EXIT_CONFIG;
	for (; *slot != NULL; slot++)
		if (data_is_directory(v->s->dir, text_format("pg_replslot/%s", *slot)) && !slot_is_redundant(v, *slot))
			text_list_add(&v->lost, text_format("replication slot \"%s\"", *slot));
	return process_interrupted ? fail(MTM_EXIT_TIMEOUT, "interrupted") : MTM_EXIT_OK;
}

enum mtm_exit
inventory_judge(const struct inventory *v)
{
	struct text_buffer list = {0};

	if (v->lost.n == 0)
		return MTM_EXIT_OK;
	for (int i = 0; i < v->lost.n; i++)
	{
		text_add(&list, "\n    ", 5);
		text_add(&list, v->lost.item[i], strlen(v->lost.item[i]));
	}
	if (v->discard_all || (v->discard_rows && v->lost_rows == v->lost.n))
	{
		warning("the rebuild will destroy what exists only on this server:%s", list.data);
		return MTM_EXIT_OK;
	}
	fail(MTM_EXIT_REFUSED, "a rebuild would destroy what exists only on this server:%s", list.data);
	hint("Save what you need, for example with pg_dump, then retry with %s.",
		 v->lost_rows == v->lost.n ? "--discard-local-rows" : "--discard-local-data");
	return MTM_EXIT_REFUSED;
}
