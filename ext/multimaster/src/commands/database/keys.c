/*-------------------------------------------------------------------------
 *
 * keys.c
 *		Orders transactions of different databases where they share something.
 *
 * K1. Every transaction outside the home has its database's key in mode KEY SHARE.  Copying, renaming and dropping
 *	   take it in mode UPDATE.  On their own node they hold a lock under which the database has no other process.
 * K2. Changes of the list of databases queue for one key.
 * K3. All DDL has the roles key, in a mode that says what it does to roles and other shared objects.  It locks that
 *	   key only while it commits, so that an open migration holds up no other database.  What was committed earlier
 *	   is harmless if another node has executed the transaction after it, and a conflict otherwise.
 * K4. Renaming a role conflicts with all open DDL, because a name could come to mean another role unnoticed.
 *
 * A cluster that has never asked for further databases uses none of these keys.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"
#include "utils/inval.h"

#include "consensus/commit_order/turn.h"
#include "database_private.h"
#include "locks/manager/lock.h"

#define DATABASE_KEY	UINT64CONST(0x6d746d2064626173)
#define LIST_KEY		UINT64CONST(0x6d746d2064626c73)
#define ROLE_NAMES_KEY	UINT64CONST(0x6d746d20726e616d)

/* The local locks for two of them are on parts of a database that does not exist */
#define LIST_LOCK		1
#define ROLES_LOCK		2

/* What DDL does to shared objects.  Each includes the ones before it. */
typedef enum Effect
{
	USES,
	CHANGES,					/* conflicts with other changes */
	RESTRICTS,					/* can make any DDL fail */
	RENAMES,
	N_EFFECTS
} Effect;

static const struct
{
	uint8		key_mode;
	LOCKMODE	lock_mode;
	Effect		conflicts_with;
}			effects[N_EFFECTS] = {
	[USES] = {CERT_KEY_SHARE, AccessShareLock, RESTRICTS},
	[CHANGES] = {CERT_NO_KEY_UPDATE, ExclusiveLock, CHANGES},
	[RESTRICTS] = {CERT_UPDATE, AccessExclusiveLock, USES},
	[RENAMES] = {CERT_UPDATE, AccessExclusiveLock, USES},
};

/* This node's commits with each effect, which the leader does not certify against each other */
static pg_atomic_uint64 *commits = NULL;

static struct
{
	bool		changes_list;
	bool		has_statements;
	Effect		effect;
	uint64		seen;			/* before the first statement */
	uint64		commits[N_EFFECTS]; /* likewise */
	bool		needs_lock;
	bool		has_lock;
	uint64		locked_seen;
}			mine;

static void
init_memory(void *memory)
{
	commits = memory;
	for (int i = 0; i < N_EFFECTS; i++)
		pg_atomic_init_u64(&commits[i], 0);
}

void
mtm_db_keys_init(void)
{
	mtm_shared_area_add("multimaster shared objects", N_EFFECTS * sizeof(*commits), 0, init_memory);
}

static void
add_key(uint64 key, uint8 mode, uint64 seen)
{
	(void) mtm_key_set_add(key, InvalidOid, key, mode, seen, MTM_KEY_LOCK);
}

/* Against other nodes.  In a deadlock we go on without it, and certification decides. */
static void
claim(uint64 key, uint8 mode)
{
	(void) mtm_row_claim((struct lock_claim) {.space = LOCK_SPACE_TABLES,.key = key,.mode = mode,.flags = LOCK_FRESH | LOCK_OPTIONAL}, LockWaitBlock);
	mtm_claim_done();
}

/* K1 */
void
mtm_db_add_key(MtmDatabaseId id, uint8 mode, uint64 seen)
{
	add_key(mtm_db_key_of(id, DATABASE_KEY), mode, seen);
}

/* K2 */
void
mtm_db_lock_list(void)
{
	mtm_writeset_begin();
	claim(LIST_KEY, CERT_UPDATE);
	LockSharedObject(DatabaseRelationId, InvalidOid, LIST_LOCK, ExclusiveLock);
	add_key(LIST_KEY, CERT_UPDATE, mtm_txn_seen_now());
	AcceptInvalidationMessages();
	mine.changes_list = true;
	mtm_db_keys_statement(NULL);

	/* DDL that is committing just now has no roles key */
	if (!mtm_db_have_been_enabled())
		mtm_key_set_add_ddl(MTM_SEEN_AT_PROPOSAL);
	/* the client may connect to any node next */
	(void) set_config_option("multimaster.commit_wait", "all", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* ---- K3 and K4 ---- */

static Effect
if_shared(ObjectType type, Effect effect)
{
	return type == OBJECT_ROLE || type == OBJECT_DATABASE || type == OBJECT_PARAMETER_ACL ? effect : USES;
}

static Effect
effect_of(const Node *stmt)
{
	const List *options;

	switch (nodeTag(stmt))
	{
		case T_AlterDatabaseSetStmt:
		case T_AlterDatabaseStmt:
		case T_AlterRoleSetStmt:
		case T_CreateRoleStmt:
			return CHANGES;
		case T_AlterRoleStmt:
			options = ((const AlterRoleStmt *) stmt)->options;
			return list_length(options) == 1 && strcmp(linitial_node(DefElem, options)->defname, "password") == 0 ? CHANGES : RESTRICTS;
		case T_DropOwnedStmt:
		case T_DropRoleStmt:
		case T_GrantRoleStmt:
		case T_ReassignOwnedStmt:
			return RESTRICTS;
		case T_AlterOwnerStmt:
			return if_shared(((const AlterOwnerStmt *) stmt)->objectType, RESTRICTS);
		case T_CommentStmt:
			return if_shared(((const CommentStmt *) stmt)->objtype, CHANGES);
		case T_GrantStmt:
			return if_shared(((const GrantStmt *) stmt)->objtype, ((const GrantStmt *) stmt)->is_grant ? CHANGES : RESTRICTS);
		case T_RenameStmt:
			return if_shared(((const RenameStmt *) stmt)->renameType, RENAMES);
		case T_SecLabelStmt:
			return if_shared(((const SecLabelStmt *) stmt)->objtype, CHANGES);
		default:
			return USES;
	}
}

void
mtm_db_keys_statement(const Node *stmt)
{
	if (stmt != NULL)
		mine.effect = Max(mine.effect, effect_of(stmt));
	if (mine.has_statements)
		return;
	mine.has_statements = true;
	mine.seen = mtm_txn_seen_now();
	for (int i = 0; i < N_EFFECTS; i++)
		mine.commits[i] = pg_atomic_read_u64(&commits[i]);
}

void
mtm_db_keys_exclude_ddl(void)
{
	mine.effect = RENAMES;
}

void
mtm_db_keys_add(void)
{
	if (mtm_db_id() != MTM_DB_HOME)
		mtm_db_add_key(mtm_db_id(), CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL);
	if (!(mine.changes_list || mtm_key_set_has(MTM_KEY_DDL, CERT_KEY_SHARE)) || !mtm_db_have_been_enabled())
		return;

	mine.needs_lock = mine.changes_list || mtm_key_set_has_ddl();
	mine.has_statements &= mine.needs_lock;
	add_key(MTM_ROLES_KEY, effects[mine.effect].key_mode, mine.has_statements ? mine.seen : MTM_SEEN_AT_PROPOSAL);
	if (mine.has_statements)
		add_key(ROLE_NAMES_KEY, CERT_KEY_SHARE, mine.seen);
	if (mine.effect == RENAMES)
		add_key(ROLE_NAMES_KEY, CERT_UPDATE, MTM_SEEN_AT_PROPOSAL);
}

void
mtm_db_keys_lock(void)
{
	if (!mine.needs_lock || mine.has_lock)
		return;
	claim(MTM_ROLES_KEY, effects[mine.effect].key_mode);
	/* a prepared transaction must not keep it */
	LockSharedObjectForSession(DatabaseRelationId, InvalidOid, ROLES_LOCK, effects[mine.effect].lock_mode);
	mine.has_lock = true;
}

void
mtm_db_keys_note_applied(void)
{
	if (mine.has_lock)
		mine.locked_seen = mtm_txn_seen_now();
}

static void
check_commits(Effect harmful)
{
	if (mine.has_lock && mine.has_statements && pg_atomic_read_u64(&commits[harmful]) != mine.commits[harmful])
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent DDL"),
				 errdetail("This transaction overlaps with another one on this node, and one of them changes a role or a database."),
				 errhint("The transaction might succeed if retried.")));
}

void
mtm_db_keys_check_missing(void)
{
	check_commits(RESTRICTS);
}

void
mtm_db_keys_advance(struct cert_key *keys, unsigned n_keys, bool executed_elsewhere)
{
	if (!mine.has_lock || !mine.has_statements)
		return;
	check_commits(executed_elsewhere ? RENAMES : effects[mine.effect].conflicts_with);
	for (unsigned k = 0; executed_elsewhere && k < n_keys; k++)
	{
		if (keys[k].hash == MTM_ROLES_KEY)
			keys[k].seen = mine.locked_seen;
	}
}

bool
mtm_db_is_roles_key(uint64 key)
{
	return key == MTM_ROLES_KEY || key == ROLE_NAMES_KEY;
}

void
mtm_db_keys_transaction(XactEvent event)
{
	if (event == XACT_EVENT_PRE_PREPARE && mine.changes_list)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has changed the list of replicated databases")));
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	if (mine.has_lock)
	{
		for (int i = 0; event != XACT_EVENT_ABORT && i <= (int) mine.effect; i++)
			(void) pg_atomic_fetch_add_u64(&commits[i], 1);
		UnlockSharedObjectForSession(DatabaseRelationId, InvalidOid, ROLES_LOCK, effects[mine.effect].lock_mode);
	}
	memset(&mine, 0, sizeof(mine));
}
