/*-------------------------------------------------------------------------
 *
 * members.c
 *		Adds, alters and removes members of an asynchronous cluster.
 *
 * These functions run on a node that remains a member.  A joining server calls mtm.add_member() and
 * mtm.activate_member() over a connection (join.c).  If a node is running when it is removed ("parted"),
 * it receives that change like any other replicated statement.  A lost node is removed by the others
 * alone.  If it returns, they reject it, and it stops serving clients (MTM_PARTED_REASON).
 *
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "async/ddl_agreement/agree.h"
#include "admin.h"

PG_FUNCTION_INFO_V1(mtm_add_member);
PG_FUNCTION_INFO_V1(mtm_activate_member);
PG_FUNCTION_INFO_V1(mtm_remove_member);
PG_FUNCTION_INFO_V1(mtm_part_node);
PG_FUNCTION_INFO_V1(mtm_forget_member);

typedef struct Row
{
	int			id;
	char	   *name;
	char	   *conninfo;
	char	   *state;
} Row;

static void
require_member(void)
{
	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to change the members of the cluster")));
	mtm_require_asynchronous_node(NULL);
	if (!mtm_serves())
		mtm_refuse(ERROR, MTM_REFUSED_COMMIT);
}

/* Fetches the first row of mtm.members that satisfies an SQL condition, in which $1 stands for "value" */
static bool
find(const char *condition, Oid type, Datum value, Row *row)
{
	MemoryContext context = CurrentMemoryContext;
	const char *query = psprintf("SELECT id::int, name, conninfo, state FROM mtm.members WHERE %s ORDER BY id",
								 condition);
	bool		found;

	/* We need the latest rows, including those that other sessions have committed during this statement. */
	CommandCounterIncrement();
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args(query, 1, &type, &value, NULL, false, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read mtm.members");
	found = SPI_processed > 0;
	if (found)
	{
		HeapTuple	tuple = SPI_tuptable->vals[0];
		TupleDesc	desc = SPI_tuptable->tupdesc;
		MemoryContext old = MemoryContextSwitchTo(context);

		row->id = atoi(SPI_getvalue(tuple, desc, 1));
		row->name = SPI_getvalue(tuple, desc, 2);
		row->conninfo = SPI_getvalue(tuple, desc, 3);
		row->state = SPI_getvalue(tuple, desc, 4);
		row->name = row->name ? pstrdup(row->name) : NULL;
		row->conninfo = pstrdup(row->conninfo);
		row->state = pstrdup(row->state);
		MemoryContextSwitchTo(old);
	}
	SPI_finish();
	return found;
}

static Row
get_by_id(int id)
{
	Row			row;

	if (!find("id = $1", INT4OID, Int32GetDatum(id), &row))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the cluster has no node %d", id),
				 errhint("mtm.nodes() lists the nodes.")));
	return row;
}

static int
free_id(void)
{
	Row			row;
	int			id = 1;

	while (id <= MTM_MAX_NODES && find("id = $1", INT4OID, Int32GetDatum(id), &row))
		id++;
	if (id > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("the cluster has used all of its %d node IDs", MTM_MAX_NODES),
				 errdetail("The ID of a removed node is not reused."),
				 errhint("Create a new cluster with bdr.create_node_group(), and have the other servers join that.")));
	return id;
}

/* ---- adding a member ---- */

/*
 * add_member(name text, conninfo text) returns int
 *
 * Registers a joining node, and returns its ID.  Until the transaction ends, writes are blocked on all
 * nodes, and every change committed anywhere is visible here.
 */
Datum
mtm_add_member(PG_FUNCTION_ARGS)
{
	char	   *name = text_to_cstring(PG_GETARG_TEXT_PP(0));
	char	   *conninfo = text_to_cstring(PG_GETARG_TEXT_PP(1));
	Row			row;
	int			id;

	require_member();
	mtm_require_supported_objects();
	mtm_agree_begin();
	if (find("name = $1 AND state <> 'joining'", TEXTOID, PG_GETARG_DATUM(0), &row))
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("the cluster has a node \"%s\" already", name),
				 strcmp(row.state, "parted") != 0 ? errhint("Give the new node another name.") :
				 errhint("That node was removed.  Call bdr.drop_node() to release its name.")));
	if (find("state = 'joining' AND name <> $1", TEXTOID, PG_GETARG_DATUM(0), &row))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("node \"%s\" is joining the cluster", row.name),
				 errhint("Wait for the join to finish, or cancel it with SELECT mtm.drop_node(%d).", row.id)));
	/* Reuse the ID of an earlier, failed attempt.  That is safe because the node never served clients. */
	if (find("state = 'joining' AND name = $1", TEXTOID, PG_GETARG_DATUM(0), &row))
		id = row.id;
	else
		id = free_id();
	mtm_member_put(id, name, conninfo, "joining");
	PG_RETURN_INT32(id);
}

/*
 * activate_member(id int)
 *
 * Marks a joining node as active, so that it serves clients.  It must have caught up with the others.
 */
Datum
mtm_activate_member(PG_FUNCTION_ARGS)
{
	Row			row;

	require_member();
	row = get_by_id(PG_GETARG_INT32(0));
	if (strcmp(row.state, "active") == 0)
		PG_RETURN_VOID();
	mtm_agree_begin();
	row = get_by_id(PG_GETARG_INT32(0));
	if (strcmp(row.state, "parted") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d was removed from the cluster", row.id)));
	mtm_member_put(row.id, row.name, row.conninfo, "active");
	PG_RETURN_VOID();
}

/*
 * remove_member(id int)
 *
 * Cancels the join of a node that never became active.
 */
Datum
mtm_remove_member(PG_FUNCTION_ARGS)
{
	Row			row;

	require_member();
	if (find("state = 'joining' AND id = $1", INT4OID, PG_GETARG_DATUM(0), &row))
		mtm_member_put(row.id, row.name, row.conninfo, "unused");
	PG_RETURN_VOID();
}

/* ---- removing a member ---- */

/* Removes a member from the cluster.  "force" is for a lost member, which is not asked to agree. */
void
mtm_member_part(int id, bool force)
{
	Row			row = get_by_id(id);

	if (strcmp(row.state, "parted") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d was already removed", id)));
	if (strcmp(row.state, "joining") == 0)
	{
		mtm_member_put(id, row.name, row.conninfo, "unused");
		return;
	}
	if (id == mtm_shared->my_id)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d cannot remove itself", id),
				 errhint("Call this on one of the remaining nodes.")));
	if (force)
		mtm_agree_begin_without(id);
	else
		mtm_agree_begin();
	mtm_member_put(id, row.name, row.conninfo, "parted");
}

/*
 * part_node(name text, force bool)
 *
 * Removes the named member from the cluster.
 */
Datum
mtm_part_node(PG_FUNCTION_ARGS)
{
	Row			row;

	require_member();
	if (!find("name = $1", TEXTOID, PG_GETARG_DATUM(0), &row))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the cluster has no node \"%s\"", text_to_cstring(PG_GETARG_TEXT_PP(0))),
				 errhint("mtm.members lists the nodes.")));
	mtm_member_part(row.id, PG_GETARG_BOOL(1));
	PG_RETURN_VOID();
}

/*
 * forget_member(name text)
 *
 * Releases the name of a removed member.  Its ID is not reused.
 */
Datum
mtm_forget_member(PG_FUNCTION_ARGS)
{
	Row			row;

	require_member();
	if (!find("name = $1", TEXTOID, PG_GETARG_DATUM(0), &row))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the cluster has no node \"%s\"", text_to_cstring(PG_GETARG_TEXT_PP(0)))));
	if (strcmp(row.state, "parted") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node \"%s\" is a member of the cluster", row.name),
				 errhint("Remove it first with bdr.part_node().")));
	mtm_member_put(row.id, NULL, row.conninfo, "parted");
	PG_RETURN_VOID();
}

/* ---- changing a member's connection string ---- */

void
mtm_member_alter(int id, const char *conninfo)
{
	Row			row = get_by_id(id);

	/*
	 * Do not ask the other nodes for agreement, because some may be unreachable until their connection
	 * strings are fixed.  The change has to be made on each of those nodes as well.
	 */
	mtm_member_put(id, row.name, conninfo, row.state);
}
