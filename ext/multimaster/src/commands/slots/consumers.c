/*-------------------------------------------------------------------------
 *
 * consumers.c
 *		Decides who sees cluster positions in place of LSNs (S6).
 *
 * A consumer compares pg_current_wal_lsn() with its stream, and so does an administrator who waits for a consumer.  Backup and
 * monitoring tools call the same function, and need the LSN.  Every position is above every LSN, so showing an LSN by mistake makes a
 * consumer look caught up, while showing a position by mistake only makes a wait go on.  In a database with a failover slot:
 *
 * - A session that is known to be a consumer sees positions.
 * - A session that is taking a backup sees LSNs, and so does a statement that computes with WAL locations.  The planner hook
 *	 recognizes such a statement, and marks its function calls.  If it then subtracts a position from an LSN, it gets an error.
 * - A role for monitoring or backups sees LSNs in the views.  If it asks for nothing but the current location, it gets an error.
 * - All others see positions.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_collation.h"
#include "replication/walsender.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/pg_lsn.h"

#include "base/compat/tree_walkers.h"
#include "base/peer/peer.h"
#include "slots_private.h"

typedef enum Positions
{
	POSITIONS_OFF,
	POSITIONS_ON,
	POSITIONS_AUTO
} Positions;

static const struct config_enum_entry options[] = {
	{"auto", POSITIONS_AUTO, false}, {"on", POSITIONS_ON, false}, {"off", POSITIONS_OFF, false},
	{"true", POSITIONS_ON, true}, {"false", POSITIONS_OFF, true}, {NULL, 0, false}
};

/* The marks of a function call.  They take the place of its collation, which is otherwise unused, and is kept in the plan. */
#define MARK_MEASURES_WAL	DEFAULT_COLLATION_OID
#define MARK_NAMES_FILES	C_COLLATION_OID

#define SETTING_HINT \
	"Set multimaster.cluster_positions to \"on\" for the positions that consumers of failover slots see, or to \"off\" for this node's LSNs."

/* What a statement does with WAL locations */
typedef struct LocationUse
{
	List	   *calls;			/* of the functions that can show positions */
	bool		measures_wal;
	bool		names_files;
	bool		has_position;
} LocationUse;

static int	cluster_positions = POSITIONS_AUTO;

/* The end of the WAL as the session has last seen it */
static XLogRecPtr shown_lsn = InvalidXLogRecPtr;

void
mtm_consumers_init(void)
{
	DefineCustomEnumVariable("multimaster.cluster_positions", "Shows WAL locations as the positions that failover slots send.",
							 "\"auto\" does so for the consumers of a standard cluster.",
							 &cluster_positions, POSITIONS_AUTO, options, PGC_USERSET, 0, NULL, NULL, NULL);
}

bool
mtm_positions_are_enabled(void)
{
	if (!mtm_failover_slots || mtm_local_slots || cluster_positions == POSITIONS_OFF || (cluster_positions == POSITIONS_AUTO && !mtm_standard))
		return false;
	return OidIsValid(MyDatabaseId) && !RecoveryInProgress() && mtm_my_id() != 0 && mtm_db_is_replicated() && mtm_slots_have_order() &&
		(MyProcPort == NULL || !mtm_is_ours(MyProcPort));
}

/* Also true of a superuser */
static bool
is_for_monitoring_or_backups(Oid role)
{
	return has_privs_of_role(role, ROLE_PG_READ_ALL_STATS) ||
		DatumGetBool(DirectFunctionCall3(has_function_privilege_id_id, ObjectIdGetDatum(role), ObjectIdGetDatum(F_PG_BACKUP_START),
										 CStringGetTextDatum("EXECUTE")));
}

static bool
is_consumer_login(void)
{
	const Oid	role = GetOuterUserId();

	return (has_rolreplication(role) || superuser_arg(role)) && (mtm_tool_is_known() || !is_for_monitoring_or_backups(role));
}

bool
mtm_is_consumer(void)
{
	return mtm_positions_are_enabled() &&
		(cluster_positions == POSITIONS_ON || am_db_walsender || (mtm_slots_in_database() && is_consumer_login()));
}

void
mtm_consumer_polls(void)
{
	if (mtm_is_consumer())
		return;
	/* as a setting, so that a pooler's DISCARD ALL ends it */
	SetConfigOption("multimaster.cluster_positions", "on", PGC_USERSET, PGC_S_SESSION);
	if (!XLogRecPtrIsInvalid(shown_lsn))
		ereport(WARNING,
				(errmsg("this session now sees cluster positions, which cannot be compared with the WAL locations that it saw before"),
				 errhint("Set multimaster.cluster_positions = on before you ask for a location, or reset it to see LSNs again.")));
}

/* The position of that entry or, with 0, of the last one */
static XLogRecPtr
position_of(uint64 index)
{
	static TimestampTz waited_in = 0;

	/*
	 * It must cover what was committed on other nodes.  But a consumer that copies tables takes it for the position of its
	 * snapshot, which has waited already.
	 */
	if (index == 0 && waited_in != GetCurrentStatementStartTimestamp() && !IsInParallelMode() &&
		!(IsTransactionBlock() && IsolationUsesXactSnapshot()))
	{
		mtm_wait_strong();
		waited_in = GetCurrentStatementStartTimestamp();
	}
	return POSITION_AFTER(index != 0 ? index : mtm_turn_applied());
}

static void
note_function(LocationUse *use, Oid function)
{
	use->names_files |= function == F_PG_WALFILE_NAME || function == F_PG_WALFILE_NAME_OFFSET;
	use->measures_wal |= function == F_PG_LSN_MI || function == F_PG_WAL_LSN_DIFF || function == F_PG_LAST_WAL_RECEIVE_LSN ||
		function == F_PG_LAST_WAL_REPLAY_LSN || function == F_PG_STAT_GET_WAL_SENDERS || function == F_PG_CONTROL_CHECKPOINT ||
		function == F_PG_SWITCH_WAL;
}

static bool
find_location_use(Node *node, LocationUse *use)
{
	if (node == NULL)
		return false;
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, find_location_use, use, 0);
	if (IsA(node, Const) && ((Const *) node)->consttype == PG_LSNOID && !((Const *) node)->constisnull)
	{
		const XLogRecPtr value = DatumGetLSN(((Const *) node)->constvalue);

		use->has_position |= IS_POSITION(value);
		use->measures_wal |= !IS_POSITION(value) && !XLogRecPtrIsInvalid(value);
	}
	else if (IsA(node, OpExpr))
		note_function(use, ((OpExpr *) node)->opfuncid);
	else if (IsA(node, FuncExpr))
	{
		const Oid	function = ((FuncExpr *) node)->funcid;

		note_function(use, function);
		if (function == F_PG_CURRENT_WAL_LSN || function == F_PG_CURRENT_WAL_FLUSH_LSN || function == F_PG_CURRENT_WAL_INSERT_LSN ||
			function == F_PG_GET_REPLICATION_SLOTS || function == F_PG_STAT_GET_WAL_SENDERS)
			use->calls = lappend(use->calls, node);
	}
	return expression_tree_walker(node, find_location_use, use);
}

void
mtm_consumers_mark_calls(Query *query)
{
	LocationUse use = {0};
	ListCell   *lc;

	(void) find_location_use((Node *) query, &use);
	foreach(lc, use.calls)
		lfirst_node(FuncExpr, lc)->inputcollid = use.has_position ? InvalidOid : use.names_files ? MARK_NAMES_FILES :
			use.measures_wal ? MARK_MEASURES_WAL : InvalidOid;
}

MtmShown
mtm_shown_to(FunctionCallInfo fcinfo)
{
	const Oid	mark = PG_GET_COLLATION();

	if (mark == MARK_NAMES_FILES && cluster_positions != POSITIONS_ON)
		return SHOWN_LSNS;
	if (mtm_is_consumer())
		return SHOWN_TO_CONSUMER;
	if (mark == MARK_MEASURES_WAL || !mtm_positions_are_enabled() || get_backup_status() != SESSION_BACKUP_NONE || !mtm_slots_in_database())
		return SHOWN_LSNS;
	return is_for_monitoring_or_backups(GetOuterUserId()) && !superuser_arg(GetOuterUserId()) ? SHOWN_AMBIGUOUS : SHOWN_POSITIONS;
}

Datum
mtm_show_current_location(FunctionCallInfo fcinfo, PGFunction original)
{
	const MtmShown shown = mtm_shown_to(fcinfo);
	const XLogRecPtr lsn = DatumGetLSN(original(fcinfo));

	if (shown == SHOWN_AMBIGUOUS)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the current WAL location is ambiguous in this database unless multimaster.cluster_positions is set"),
				 errdetail("The database has a failover slot, and role \"%s\" has privileges for monitoring or backups.",
						   GetUserNameFromId(GetOuterUserId(), false)),
				 errhint(SETTING_HINT)));
	if (shown != SHOWN_LSNS)
		PG_RETURN_LSN(position_of(0));
	shown_lsn = lsn;
	PG_RETURN_LSN(lsn);
}

/* pg_walfile_name() and pg_walfile_name_offset() would name a file that does not exist */
Datum
mtm_show_wal_file(FunctionCallInfo fcinfo, PGFunction original)
{
	if (IS_POSITION(PG_GETARG_LSN(0)) && mtm_positions_are_enabled() && !mtm_tool_is_known())
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%X/%X is a cluster position (see multimaster.cluster_positions), and not in any WAL file", LSN_FORMAT_ARGS(PG_GETARG_LSN(0))),
				 errhint(SETTING_HINT)));
	return original(fcinfo);
}

/* The planner cannot see a position from a parameter, a column or a function.  Tools subtract 0/0 to get a number. */
Datum
mtm_show_distance(FunctionCallInfo fcinfo, PGFunction original)
{
	const XLogRecPtr lower = Min(PG_GETARG_LSN(0), PG_GETARG_LSN(1));
	const XLogRecPtr higher = Max(PG_GETARG_LSN(0), PG_GETARG_LSN(1));

	if (IS_POSITION(higher) && !IS_POSITION(lower) && !XLogRecPtrIsInvalid(lower) &&
		mtm_positions_are_enabled() && mtm_slots_in_database() && !mtm_is_consumer())
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("cannot compute the distance between LSN %X/%X and cluster position %X/%X (see multimaster.cluster_positions)",
						LSN_FORMAT_ARGS(lower), LSN_FORMAT_ARGS(higher)),
				 errhint(SETTING_HINT)));
	return original(fcinfo);
}

XLogRecPtr
mtm_slots_shown_position(XLogRecPtr lsn, uint64 index)
{
	if (mtm_is_consumer() || (mtm_positions_are_enabled() && mtm_slots_in_database()))
		return position_of(index);
	shown_lsn = lsn;
	return lsn;
}

bool
mtm_lsn_was_shown(XLogRecPtr lsn)
{
	return lsn == shown_lsn;
}
