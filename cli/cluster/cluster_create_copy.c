/*-------------------------------------------------------------------------
 *
 * cluster_create_copy.c
 *		Copies roles and the properties of the database to servers that lack them.
 *
 * Replication carries only changes, so whatever differs when the cluster is
 * created stays different.  The source server generates a script from its
 * catalogs, and the target runs it in one transaction.  We cannot use pg_dumpall:
 * it cannot select roles, and need not be installed where mtm runs.
 *
 * The scripts contain password verifiers and settings, and must not be printed.
 * Columns that only some versions of PostgreSQL have are read with to_jsonb().
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include "../../ext/multimaster/src/admin/functions/database_queries.h"
#include "../base/text.h"
#include "../server/connection.h"

#define ANSWER_MS 60000

#define MEMBERSHIP	"format('%s TO %s', roleid::regrole, member::regrole)"

/* $1, $2: the target's roles and memberships; $3: the database, if the target has it */
static const char *const role_steps[] = {
	"SELECT 0, format('CREATE ROLE %I %sSUPERUSER %sINHERIT %sCREATEROLE %sCREATEDB %sLOGIN %sREPLICATION %sBYPASSRLS"
	" CONNECTION LIMIT %s PASSWORD %L%s', rolname,"
	" CASE WHEN NOT rolsuper THEN 'NO' END, CASE WHEN NOT rolinherit THEN 'NO' END,"
	" CASE WHEN NOT rolcreaterole THEN 'NO' END, CASE WHEN NOT rolcreatedb THEN 'NO' END,"
	" CASE WHEN NOT rolcanlogin THEN 'NO' END, CASE WHEN NOT rolreplication THEN 'NO' END,"
	" CASE WHEN NOT rolbypassrls THEN 'NO' END, rolconnlimit, rolpassword,"
	/* JSON does not depend on DateStyle */
	" ' VALID UNTIL ' || quote_literal(to_jsonb(r) ->> 'rolvaliduntil')) FROM copied r",

	/* a grantor needs its own membership first; OID 10 is the bootstrap superuser */
	"SELECT row_number() OVER (ORDER BY grantor <> 10, NOT admin_option, j -> 'oid'),"
	" concat('GRANT ', " MEMBERSHIP ", ' WITH ' || nullif(concat_ws(', ', CASE WHEN admin_option THEN 'ADMIN OPTION' END,"
	"  'INHERIT ' || (j ->> 'inherit_option'), 'SET ' || (j ->> 'set_option')), ''),"
	"  (SELECT format(' GRANTED BY %I', rolname) FROM pg_authid g WHERE g.oid = grantor AND g.oid <> 10))"
	" FROM pg_auth_members m, to_jsonb(m) j WHERE " MEMBERSHIP " <> ALL ($2::text[])"
	" AND NOT starts_with(member::regrole::text, 'pg_')",

	"SELECT n, statement FROM " MTM_SETTINGS("datname") " JOIN copied r ON r.oid = setrole WHERE datname IS NULL OR datname = $3",

	"SELECT ordinality, "
	MTM_AS_ROLE("SELECT oid FROM copied WHERE oid = grantor", MTM_GRANT_ON("format('PARAMETER %I', parname)"))
	" FROM pg_parameter_acl, aclexplode(paracl) WITH ORDINALITY WHERE grantee IN (SELECT oid FROM copied)",

	"SELECT 0, format('COMMENT ON ROLE %I IS %L', rolname, description)"
	" FROM copied r JOIN pg_shdescription ON objoid = r.oid AND classoid = 'pg_authid'::regclass",

	"SELECT 0, format('SECURITY LABEL FOR %I ON ROLE %I IS %L', provider, rolname, label)"
	" FROM copied r JOIN pg_shseclabel ON objoid = r.oid AND classoid = 'pg_authid'::regclass",
	NULL
};

static const char role_tables[] =
"copied AS (SELECT * FROM pg_authid WHERE rolname <> ALL ($1::name[]) AND NOT starts_with(rolname, 'pg_'))";

/* $1: the target's extensions.  The owner cannot be changed later, so that role runs the statement if it still may. */
static const char extension_step[] =
"SELECT e.oid::int8, "
MTM_AS_ROLE("SELECT extowner FROM pg_authid r, pg_available_extension_versions v WHERE r.oid = extowner"
		" AND v.name = extname AND v.version = extversion"
		" AND (rolsuper OR trusted AND has_database_privilege(extowner, current_database(), 'CREATE'))",
		"format('CREATE EXTENSION %I VERSION %L%s', extname, extversion,"
		" CASE WHEN extnamespace < 16384 THEN ' SCHEMA ' || extnamespace::regnamespace END)")
" FROM pg_extension e WHERE extname <> 'multimaster' AND extname <> ALL ($1::name[])";

/* The source database is empty, and the target was just created from template0 */
static const char *const database_steps[] = {
	"SELECT 0, format('ALTER DATABASE %I CONNECTION LIMIT %s IS_TEMPLATE %s', datname, datconnlimit, datistemplate::text) FROM db",

	"SELECT 0, format('ALTER %s OWNER TO %s; COMMENT ON %1$s IS %3$L', object, owner::regrole, comment) FROM objects",

	"SELECT 0, format('REVOKE ALL ON %s FROM PUBLIC, %s', object, owner::regrole) FROM objects WHERE acl IS NOT NULL",

	"SELECT ordinality, " MTM_AS_ROLE("nullif(grantor, owner)", MTM_GRANT_ON("object"))
	" FROM objects, aclexplode(nullif(acl, '{}')) WITH ORDINALITY",

	extension_step,

	"SELECT 0, format('%s REVOKE ALL ON %s FROM PUBLIC, %s', prefix, kind, defaclrole::regrole) FROM defaults",

	"SELECT ordinality, prefix || ' ' || " MTM_GRANT_ON("kind") " FROM defaults, aclexplode(nullif(defaclacl, '{}')) WITH ORDINALITY",

	"SELECT n, statement FROM " MTM_SETTINGS("datname") " WHERE datname = current_database()",

	"SELECT 0, format('SECURITY LABEL FOR %I ON DATABASE %I IS %L', provider, datname, label)"
	" FROM db JOIN pg_shseclabel ON objoid = db.oid AND classoid = 'pg_database'::regclass",

	"SELECT 0, 'DROP SCHEMA public' WHERE to_regnamespace('public') IS NULL",
	NULL
};

static const char database_tables[] =
"db AS (SELECT * FROM pg_database WHERE datname = current_database()),"
" objects (object, owner, acl, comment) AS ("
"  SELECT format('DATABASE %I', datname), datdba, datacl, shobj_description(oid, 'pg_database') FROM db"
"  UNION ALL SELECT 'SCHEMA public', nspowner, nspacl, obj_description(oid, 'pg_namespace')"
"  FROM pg_namespace WHERE nspname = 'public'),"
" defaults AS (SELECT *, concat('ALTER DEFAULT PRIVILEGES FOR ROLE ', defaclrole::regrole,"
"   ' IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace) AS prefix,"
"  CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS'"
"   WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' WHEN 'L' THEN 'LARGE OBJECTS' END AS kind FROM pg_default_acl)";

enum mtm_exit
run_statements(const struct server *s, const char *statements)
{
	PGresult   *result;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (statements == NULL || statements[0] == '\0')
		return rc;
	rc = server_prepare(s);
	if (rc != MTM_EXIT_OK)
		return rc;
	result = connection_command(s->conn, statements, ANSWER_MS);
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		rc = fail(MTM_EXIT_CONFIG, "on %s: %s", s->who, result_error(result, s->conn));
	PQclear(result);
	return rc;
}

/* Each step is a query that returns a sort key and a statement.  "tables" is their common WITH list. */
static enum mtm_exit
copy(const struct server *from, const struct server *to, const char *what, const char *tables,
	 const char *const *steps, int nparams, const char *const *params)
{
	const char *sql = text_format("WITH %s SELECT string_agg(statement, '; ' ORDER BY step, n) FROM (", tables);
	PGresult   *result;
	enum mtm_exit rc;

	for (int i = 0; steps[i] != NULL; i++)
		sql = text_format("%sSELECT %d, * FROM (%s) s (n, statement)%s", sql, i, steps[i],
						  steps[i + 1] != NULL ? " UNION ALL " : ") script (step, n, statement)");
	result = connection_query(from->conn, sql, nparams, params, ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = fail(MTM_EXIT_INTERNAL, "could not read the %s of %s: %s", what, from->who, result_error(result, from->conn));
	else
	{
		if (!PQgetisnull(result, 0, 0))
			progress("%s: copying %s from %s", to->who, what, from->who);
		rc = run_statements(to, PQgetvalue(result, 0, 0));
		if (rc != MTM_EXIT_OK)
			hint("The %s of %s could not be copied. Remove the cause on either server, and run the command again.",
				 what, from->who);
	}
	PQclear(result);
	return rc;
}

enum mtm_exit
copy_roles(const struct creation *c, const struct member *from, const struct member *to)
{
	const char *params[] = {
		server_value(&to->s, "SELECT ARRAY(SELECT rolname FROM pg_authid)"),
		server_value(&to->s, "SELECT ARRAY(SELECT " MEMBERSHIP " FROM pg_auth_members)"),
		to->db_exists ? c->database : NULL
	};

	if (params[0] == NULL || params[1] == NULL)
		return MTM_EXIT_INTERNAL;
	return copy(&from->s, &to->s, "roles", role_tables, role_steps, 3, params);
}

static enum mtm_exit
copy_in_database(const struct member *from, const struct member *to, const char *what, const char *const *steps)
{
	struct server source = {from->db, from->s.who};
	struct server target = {to->db, to->s.who};
	const char *extensions = server_value(&target, "SELECT ARRAY(SELECT extname FROM pg_extension)");

	if (extensions == NULL)
		return MTM_EXIT_INTERNAL;
	return copy(&source, &target, what, database_tables, steps, 1, &extensions);
}

enum mtm_exit
copy_database(const struct member *from, const struct member *to)
{
	return copy_in_database(from, to, "database properties", database_steps);
}

enum mtm_exit
copy_extensions(const struct member *from, const struct member *to)
{
	static const char *const steps[] = {extension_step, NULL};

	return copy_in_database(from, to, "extensions", steps);
}
