/*-------------------------------------------------------------------------
 *
 * copy.c
 *		Fills the empty database of a joining server with a copy of a member's database.
 *
 * Everything happens in one transaction of a session on the joining server, so a failure leaves nothing
 * behind.  All definitions are created first, while the tables are empty.  The rows are then stored
 * unchanged (copy_rows.c).
 *
 * A snapshot does not protect against DDL: a table that is rewritten before we have locked it appears
 * empty.  In that case the copy is abandoned, and the caller takes a new snapshot.
 *
 */
#include "postgres.h"

#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/pg_default_acl.h"
#include "executor/spi.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"

#include "admin/setup_check/match.h"
#include "base/peer/peer.h"
#include "base/type_oids/type_oids.h"
#include "join.h"

PG_FUNCTION_INFO_V1(mtm_load_copy);

void
mtm_copy_execute(const char *statement)
{
	if (SPI_execute(statement, false, 0) < 0)
		elog(ERROR, "could not execute \"%s\"", statement);
	SPI_freetuptable(SPI_tuptable);
}

/*
 * Drops this database's default privileges.  They would apply to every object that we create, and the
 * dump contains those of the source.
 */
static void
drop_default_privileges(void)
{
	SPITupleTable *rows;

	if (SPI_execute("SELECT oid FROM pg_catalog.pg_default_acl", false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read pg_default_acl");
	rows = SPI_tuptable;
	for (uint64 i = 0; i < rows->numvals; i++)
	{
		ObjectAddress object = {DefaultAclRelationId, atooid(SPI_getvalue(rows->vals[i], rows->tupdesc, 1)), 0};

		performDeletion(&object, DROP_RESTRICT, PERFORM_DELETION_INTERNAL);
	}
}

static void
create_definitions(MtmRemote *source, const char *script)
{
	const char *setting = strstr(script, "\nSET standard_conforming_strings = ");
	ListCell   *lc;

	drop_default_privileges();
	/* The script's standard_conforming_strings must be in effect before we parse it. */
	if (setting != NULL)
		mtm_copy_execute(pnstrdup(setting, strcspn(setting, ";")));
	script = mtm_copy_exact_expressions(script);
	foreach(lc, pg_parse_query(script))
	{
		RawStmt    *raw = lfirst_node(RawStmt, lc);
		char	   *statement = pnstrdup(script + raw->stmt_location, raw->stmt_len);

		/* pg_dump omits the version, so we would get this machine's default.  Ask for the source's version. */
		if (IsA(raw->stmt, CreateExtensionStmt))
		{
			const char *name = ((CreateExtensionStmt *) raw->stmt)->extname;

			statement = psprintf("%s VERSION %s", statement,
								 mtm_remote_ask(source, MTM_COPY_SOURCE, "SELECT quote_literal(extversion) FROM pg_extension"
												" WHERE extname = $1", 1, &name));
		}
		mtm_copy_execute(statement);
		pfree(statement);
		if (IsA(raw->stmt, CreateStmt) && ((CreateStmt *) raw->stmt)->inhRelations != NIL)
		{
			const RangeVar *child = ((CreateStmt *) raw->stmt)->relation;

			mtm_copy_column_order(source, quote_qualified_identifier(child->schemaname, child->relname));
		}
	}
}

static void
look_up_type(const char *schema, const char *name, Oid oids[MTM_NEW_OIDS], void *source)
{
	static const char query[] =
	"SELECT concat_ws(' ', t.oid, t.typarray, coalesce(m.oid, 0), coalesce(m.typarray, 0), t.typrelid)"
	" FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace"
	" LEFT JOIN pg_range ON rngtypid = t.oid LEFT JOIN pg_type m ON m.oid = rngmultitypid WHERE nspname = $1 AND t.typname = $2";
	const char *params[] = {schema, name};
	char	   *answer = mtm_remote_ask(source, MTM_COPY_SOURCE, query, lengthof(params), params);

	/*
	 * The source may not have the type, since an extension's script can create one and later drop or
	 * rename it.
	 */
	for (int slot = 0; answer != NULL && slot < MTM_NEW_OIDS; slot++)
	{
		Oid			oid = (Oid) strtoul(answer, &answer, 10);

		if (oid >= FirstNormalObjectId)
			oids[slot] = oid;
	}
}

/* Runs the script so that types and tables get the same OIDs as on the source */
static void
create_with_type_oids(MtmRemote *source, const char *script)
{
	MtmTypeSource types = {.seed = mtm_type_seed_random(),.lookup = look_up_type,.arg = source};
	const char *highest = psprintf("SELECT max(oid) FROM pg_type WHERE oid < %d", MTM_FIRST_DERIVED_OID);

	/*
	 * Advance the OID counter first, so that a view or an index cannot take an OID that a later type or
	 * table needs.
	 */
	mtm_oid_counter_advance(atooid(mtm_remote_ask(source, MTM_COPY_SOURCE, highest, 0, NULL)) + 1);
	mtm_type_source_set(&types);
	PG_TRY();
	{
		create_definitions(source, script);
	}
	PG_FINALLY();
	{
		mtm_type_source_set(NULL);
	}
	PG_END_TRY();
}

static void
check_partition_keys(void)
{
	List	   *unsafe = mtm_unsafe_partition_keys();

	if (unsafe != NIL)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("%s  Move its rows to a new table first.  %s", (char *) linitial(unsafe), MTM_PARTITION_KEY_HINT)));
}

static bool
load(MtmRemote *source, const char *snapshot, const char *script)
{
	static const char settings[] =
	"SELECT set_config(name, value, true) FROM (VALUES ('search_path', 'pg_catalog'), ('DateStyle', 'ISO'),"
	" ('IntervalStyle', 'postgres'), ('extra_float_digits', '3'), ('lc_monetary', 'C'), ('xmloption', 'content'),"
	" ('array_nulls', 'on'), ('standard_conforming_strings', 'on'), ('quote_all_identifiers', 'off'), ('jit', 'off')) s (name, value)";
	List	   *relations;

	(void) mtm_remote_ask(source, MTM_COPY_SOURCE, "BEGIN ISOLATION LEVEL REPEATABLE READ", 0, NULL);
	(void) mtm_remote_ask(source, MTM_COPY_SOURCE, psprintf("SET TRANSACTION SNAPSHOT %s", quote_literal_cstr(snapshot)), 0, NULL);
	(void) mtm_remote_ask(source, MTM_COPY_SOURCE, settings, 0, NULL);
	if (!mtm_copy_lock_relations(source, &relations))
		return false;

	/* Prevent the copied event triggers from firing. */
	mtm_copy_execute("SET LOCAL session_replication_role = replica");
	create_with_type_oids(source, script);
	check_partition_keys();
	mtm_copy_execute(settings);
	mtm_copy_large_objects(source);
	mtm_copy_properties(source);
	mtm_copy_relations(source, relations);
	return true;
}

/*
 * load_copy(source text, snapshot text, script text) returns bool
 *
 * Performs the copy in the session that mtm_copy_database() drives, and returns that function's result.
 */
Datum
mtm_load_copy(PG_FUNCTION_ARGS)
{
	char	   *error;
	MtmRemote  *source = mtm_remote_connect(text_to_cstring(PG_GETARG_TEXT_PP(0)), &error);
	bool		loaded;

	if (source == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the cluster: %s", error)));
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	loaded = load(source, text_to_cstring(PG_GETARG_TEXT_PP(1)), text_to_cstring(PG_GETARG_TEXT_PP(2)));
	SPI_finish();
	mtm_remote_close(source);
	PG_RETURN_BOOL(loaded);
}

bool
mtm_copy_database(MtmRemote *target, const char *source, const char *snapshot, const char *script)
{
	/*
	 * Declare the function as temporary.  That works with every version of the extension, and no other
	 * session can call it.
	 */
	static const char declaration[] =
	"SELECT format('CREATE FUNCTION pg_temp.load_copy(text, text, text) RETURNS bool STRICT LANGUAGE C"
	" AS %L, ''mtm_load_copy''', probin) FROM pg_proc WHERE oid = 'mtm.node_begin'::regproc";
	const char *params[] = {source, snapshot, script};
	const char *who = "this server";
	char	   *loaded;
	char	   *error;

	Assert(PQtransactionStatus(mtm_remote_conn(target)) == PQTRANS_INTRANS);
	/* Make the session notice a closed connection, so that it stops if the join is canceled. */
	(void) mtm_remote_ask(target, who, "SET LOCAL client_connection_check_interval = 100", 0, NULL);
	(void) mtm_remote_ask(target, who, mtm_remote_ask(target, who, declaration, 0, NULL), 0, NULL);
	loaded = mtm_remote_query(target, "SELECT pg_temp.load_copy($1, $2, $3)", lengthof(params), params, &error);
	if (error != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
				 errmsg("could not copy the database"),
				 errdetail_internal("%s", error),
				 errhint("The partial copy was discarded.  Fix the cause and retry.")));
	(void) mtm_remote_ask(target, who, "DROP FUNCTION pg_temp.load_copy", 0, NULL);
	return loaded[0] == 't';
}
