/*-------------------------------------------------------------------------
 *
 * consumers.c
 *		Decides which sessions see cluster positions in place of LSNs (S6).
 *
 * A consumer compares pg_current_wal_lsn() with its stream, and often asks in a session that does nothing else.  A backup
 * tool calls the same function, and needs the LSN.  So the decision has to rest on who is asking.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "replication/walsender.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"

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

/* A superuser has the privileges for monitoring and backups too */
static bool
is_consumer_login(void)
{
	const Oid	role = GetOuterUserId();

	if (!has_rolreplication(role) && !superuser_arg(role))
		return false;
	if (mtm_tool_is_known())
		return true;
	return !has_privs_of_role(role, ROLE_PG_READ_ALL_STATS) &&
		!DatumGetBool(DirectFunctionCall3(has_function_privilege_id_id, ObjectIdGetDatum(role), ObjectIdGetDatum(F_PG_BACKUP_START),
										  CStringGetTextDatum("EXECUTE")));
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

void
mtm_consumer_check_role(void)
{
	MemoryContext caller = CurrentMemoryContext;

	/* a subscriber is named after its slot, and has no ordinary sessions */
	if (cluster_positions != POSITIONS_AUTO || !mtm_positions_are_enabled() || namestrcmp(&MyReplicationSlot->data.name, application_name) == 0)
		return;
	StartTransactionCommand();
	if (!is_consumer_login())
		ereport(WARNING,
				(errmsg("the positions in this stream cannot be compared with the WAL locations that SQL shows to role \"%s\"",
						GetUserNameFromId(GetOuterUserId(), false)),
				 errdetail("Roles with privileges for monitoring or backups see the LSNs of the node."),
				 errhint("Give the consumer a role of its own with REPLICATION, or set multimaster.cluster_positions = on for its sessions.")));
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
}

XLogRecPtr
mtm_slots_shown_position(XLogRecPtr lsn, uint64 index)
{
	static TimestampTz waited_in = 0;

	if (!mtm_is_consumer())
	{
		shown_lsn = lsn;
		return lsn;
	}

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

bool
mtm_lsn_was_shown(XLogRecPtr lsn)
{
	return lsn == shown_lsn;
}
