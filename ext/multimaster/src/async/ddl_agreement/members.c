/*-------------------------------------------------------------------------
 *
 * members.c
 *		Maintains mtm.members, which lists the nodes of an asynchronous cluster.
 *
 * Each node has its own copy of the table.  A change is replicated as a call of mtm.apply_member().
 *
 * M1. A joining node is added while writes are blocked on all other nodes, and they have merged all of
 *	   each other's changes (agree.h).  From then on, they retain the journal entries that it will need.
 * M2. A joining node takes no part in DDL, and accepts no clients, until it has merged the change that
 *	   makes it active.
 * M3. The ID of a node that was once active is never reused, because that node may reconnect and must
 *	   then be refused.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

#include "agree.h"

/* Columns of mtm.members */
#define MEMBERS_ID			1
#define MEMBERS_CONNINFO	3
#define MEMBERS_STATE		4

PG_FUNCTION_INFO_V1(mtm_apply_member);
PG_FUNCTION_INFO_V1(mtm_node_begin);

static char *
get_text(HeapTuple tuple, int column, TupleDesc desc)
{
	bool		isnull;
	Datum		value = heap_getattr(tuple, column, desc, &isnull);

	return isnull ? "" : TextDatumGetCString(value);
}

int
mtm_members_read(MtmMember *members, uint32 *parted)
{
	Relation	rel = mtm_own_table_open("members", AccessShareLock);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, snapshot, 0, NULL);
	TupleDesc	desc = RelationGetDescr(rel);
	HeapTuple	tuple;
	int			n = 0;

	*parted = 0;
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		bool		isnull;
		int			id = DatumGetInt16(heap_getattr(tuple, MEMBERS_ID, desc, &isnull));
		const char *state = get_text(tuple, MEMBERS_STATE, desc);

		if (id < 1 || id > MTM_MAX_NODES || n == MTM_MAX_NODES)
			continue;
		if (strcmp(state, "parted") == 0)
		{
			*parted |= MTM_RETIRED_NODE(id);
			continue;
		}
		memset(&members[n], 0, sizeof(MtmMember));
		members[n].id = id;
		members[n].kind = strcmp(state, "active") == 0 ? RAFT_VOTER : RAFT_LEARNER;
		strlcpy(members[n].conninfo, get_text(tuple, MEMBERS_CONNINFO, desc), MTM_CONNINFO_MAX);
		n++;
	}
	systable_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(rel, AccessShareLock);
	return n;
}

/*
 * apply_member(id int, name text, conninfo text, state text, changed int8)
 *
 * Applies a change of a member.  The result does not depend on the order of arrival: the state only
 * advances, from "joining" through "active" to "parted", and the newer connection string wins.  The
 * state "unused" deletes a node that has not finished joining.
 */
Datum
mtm_apply_member(PG_FUNCTION_ARGS)
{
	static const char put[] =
	"INSERT INTO mtm.members AS m (id, name, conninfo, state, changed) VALUES ($1, $2, $3, $4, $5)"
	" ON CONFLICT (id) DO UPDATE SET name = $2,"
	"  conninfo = CASE WHEN $5 > m.changed THEN $3 ELSE m.conninfo END, changed = greatest(m.changed, $5),"
	"  state = CASE WHEN m.state = 'parted' OR $4 = 'joining' THEN m.state ELSE $4 END";
	static const char take_away[] = "DELETE FROM mtm.members WHERE id = $1 AND state = 'joining'";
	Oid			types[] = {INT4OID, TEXTOID, TEXTOID, TEXTOID, INT8OID};
	Datum		values[lengthof(types)];
	char		nulls[lengthof(types) + 1] = "     ";
	bool		gone;

	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to change the members of the cluster")));
	for (size_t i = 0; i < lengthof(types); i++)
	{
		values[i] = PG_GETARG_DATUM(i);
		nulls[i] = PG_ARGISNULL(i) ? 'n' : ' ';
	}
	if (PG_ARGISNULL(0) || PG_ARGISNULL(3))
		PG_RETURN_VOID();
	gone = strcmp(text_to_cstring(PG_GETARG_TEXT_PP(3)), "unused") == 0;
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args(gone ? take_away : put, gone ? 1 : lengthof(types), types, values, nulls, false, 0) < 0)
		elog(ERROR, "could not change mtm.members");
	SPI_finish();
	mtm_members_note_change();
	PG_RETURN_VOID();
}

/*
 * A joining node's initial copy omits invalid indexes, so it could not replay the remaining steps of a
 * concurrent index operation.
 */
static void
refuse_unfinished_index(void)
{
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute("SELECT i.indexrelid::pg_catalog.regclass FROM mtm.builds b JOIN pg_catalog.pg_index i"
					" ON i.indexrelid = b.relation WHERE NOT i.indisvalid", false, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read mtm.builds");
	if (SPI_processed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("cannot add a node while index %s is invalid",
						SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1)),
				 errhint("Wait for CREATE or DROP INDEX CONCURRENTLY to finish.  If it has failed, drop the index.")));
	SPI_finish();
}

void
mtm_member_put(int id, const char *name, const char *conninfo, const char *state)
{
	char	   *query = psprintf("SELECT mtm.apply_member(%d, %s, %s, %s, " INT64_FORMAT ")", id,
								 name ? quote_literal_cstr(name) : "NULL", quote_literal_cstr(conninfo),
								 quote_literal_cstr(state), GetCurrentTimestamp());

	if (strcmp(state, "joining") == 0 && mtm_agree_has_begun())
		refuse_unfinished_index();
	if (SPI_connect() != SPI_OK_CONNECT || SPI_execute(query, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not change mtm.members");
	SPI_finish();
	/* An update of the extension needs all members, so a lost one must be removable before it. */
	mtm_writeset_allow_old_objects(true);
	mtm_ddl_record(query);
	mtm_writeset_allow_old_objects(false);
}

/*
 * node_begin(ids int[], conninfos text[], names text[], states text[], position int8)
 *
 * Initializes a server that is about to become a node of a cluster with these members.  The server
 * already has all their changes up to "position".
 */
Datum
mtm_node_begin(PG_FUNCTION_ARGS)
{
	static const char query[] =
	"INSERT INTO mtm.members (id, conninfo, name, state)"
	" SELECT id, conninfo, name, coalesce(state, 'active') FROM ROWS FROM"
	" (pg_catalog.unnest($1), pg_catalog.unnest($2), pg_catalog.unnest($3), pg_catalog.unnest($4))"
	"  m (id, conninfo, name, state)";
	Oid			types[] = {INT4ARRAYOID, TEXTARRAYOID, TEXTARRAYOID, TEXTARRAYOID};
	Datum		values[lengthof(types)];
	char		nulls[lengthof(types) + 1] = "    ";

	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to create a cluster")));
	if (mtm_shared->is_node)
		mtm_refuse_second_cluster();
	for (size_t i = 0; i < lengthof(types); i++)
	{
		values[i] = PG_GETARG_DATUM(i);
		nulls[i] = PG_ARGISNULL(i) ? 'n' : ' ';
	}
	if (SPI_connect() != SPI_OK_CONNECT || SPI_execute("TRUNCATE mtm.members", false, 0) < 0 ||
		SPI_execute_with_args(query, lengthof(types), types, values, nulls, false, 0) < 0)
		elog(ERROR, "could not fill mtm.members");
	SPI_finish();
	mtm_journal_begin(PG_ARGISNULL(4) ? 0 : PG_GETARG_INT64(4));
	PG_RETURN_VOID();
}
