/*-------------------------------------------------------------------------
 *
 * overlap.c
 *		Transactions with DDL that are open on one node at the same time.
 *
 * A statement travels as text, and the other nodes read it with the definitions of its place
 * in the log.  Here it was read without those that were committed after it ran.  No lock keeps
 * them from giving it another meaning: a new table that is earlier in its search_path, a function
 * that fits better, other default privileges, one more table for ALL TABLES IN SCHEMA.
 *
 * Of two nodes' transactions the DDL key lets only one pass.  Those of one node are not
 * certified against each other.  As a rule they take turns (../ddl/waits.c), but not for ever, and to
 * fail them all would end a parallel pg_restore.  So they are compared here.
 *
 * O1. A transaction publishes the names that it has made, changed or dropped; or ALL, if it has
 *	   done something that acts without being named.
 * O2. It fails with 40001 if one of its statements has the word for a name, and for its
 *	   schema, that was not visible yet when the statement began.  One that looks at what it
 *	   does not name fails for anything.  When in doubt it fails.
 * O3. One at a time goes from there to the end of its commit.  So the order of the names is that
 *	   of the log, and the ring needs no lock.
 * O4. The digest of a statement's result names objects that its text does not.  Renaming one of
 *	   them would make the digest wrong, so that counts too.
 * O5. O2 does not apply to the transactions that overtaken.c has accepted.
 * O6. Names count only in their own database.
 * O7. Changing an existing role can take privileges from functions in any database, so it conflicts with
 *	   the rows that run them.  ../database/keys.c orders it with the DDL of other databases.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_default_acl.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_publication_rel.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_trigger.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"
#include "utils/varlena.h"

#include "base/util/release.h"
#include "capture/writeset/capture.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "overlap_private.h"

/* Who is further behind fails; who has more than MOST_NAMES publishes MTM_WORD_ALL */
#define RING_NAMES		16384
#define MOST_NAMES		(RING_NAMES / 2)
#define LOOK_MS			2
#define DATABASE_SLOTS	1024

#define WHOLE_NAMES_SINCE 10800
#define NEVER			PG_UINT64_MAX

typedef struct Ring
{
	pg_atomic_flag taken;		/* O3 */
	pg_atomic_uint64 visible;	/* names below are of transactions that have ended */
	uint64		end;			/* who has taken it */
	MtmChangedName name[RING_NAMES]; /* the same, as for all that follows */
	MtmDatabaseId database[RING_NAMES];
	uint64		end_of[DATABASE_SLOTS]; /* by ID; lets a long transaction ignore a ring that other databases have filled */
} Ring;

static Ring *ring = NULL;

typedef struct Word
{
	uint32		hash;
	uint64		since;			/* ring->visible before the first statement that has it */
	uint64		seen;			/* ... and the applied index */
} Word;

/* Of the statements of this transaction that travel */
static struct
{
	HTAB	   *words;			/* NULL: there is none */
	bool		has_statements; /* rather than only steps */
	long		duration_ms;
	uint64		since;			/* O2 is to be looked at from here on */
	uint64		reads_all_since;
	uint64		exclusive_since;
	List	   *names;			/* MtmChangedName */
	bool		changes_all;
	bool		has_ring;
}			mine;

/* ---- words ---- */

void
mtm_overlap_use(const MtmOverlap *overlap, uint32 hash, uint32 mark)
{
	bool		found;
	Word	   *word = hash_search(mine.words, &(uint32) {hash ^ mark}, HASH_ENTER, &found);

	/* a statement within another one ends first */
	word->since = found ? Min(word->since, overlap->since) : overlap->since;
	word->seen = found ? Min(word->seen, overlap->seen) : overlap->seen;
	if (mark == MTM_IN_TEXT && overlap->footprint != NULL && overlap->footprint->inspects)
		mtm_overlap_use(overlap, hash, MTM_INSPECTED);
}

/* Includes the schemas that do not exist yet, and $user */
static void
use_search_path(const MtmOverlap *overlap)
{
	List	   *schemas;
	ListCell   *lc;

	(void) SplitIdentifierString(pstrdup(namespace_search_path), ',', &schemas);
	foreach(lc, list_concat(schemas, list_make2("pg_catalog", GetUserNameFromId(GetUserId(), false))))
		mtm_overlap_use(&(MtmOverlap) {.since = overlap->since,.seen = overlap->seen}, mtm_used_name(lfirst(lc)), MTM_IN_TEXT);
}

bool
mtm_overlap_used_word(uint32 hash, uint64 index)
{
	const Word *word = hash_search(mine.words, &hash, HASH_FIND, NULL);

	return word != NULL && word->seen < index;
}

static bool
had_word(uint32 hash, uint64 position)
{
	const Word *word = hash_search(mine.words, &hash, HASH_FIND, NULL);

	return word != NULL && word->since <= position;
}

/* ---- a statement ---- */

typedef enum Reach
{
	REACH_NAMED,				/* it looks at what it names; the hook tells what it changes */
	REACH_READS_ALL,
	REACH_ALL					/* ... and nobody knows whom it concerns */
} Reach;

static bool
has_like(const List *elements)
{
	ListCell   *lc;

	foreach(lc, elements)
	{
		if (IsA(lfirst(lc), TableLikeClause))
			return true;
	}
	return false;
}

/* Who comes to depend on such a one has its lock, or that of its table */
static bool
is_locked_by_users(ObjectType type)
{
	switch (type)
	{
		case OBJECT_TABLE:
		case OBJECT_FOREIGN_TABLE:
		case OBJECT_VIEW:
		case OBJECT_MATVIEW:
		case OBJECT_INDEX:
		case OBJECT_TRIGGER:
		case OBJECT_RULE:
		case OBJECT_POLICY:
			return true;
		default:
			return false;
	}
}

static Reach
reach_of(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterObjectSchemaStmt:
		case T_AlterPolicyStmt:
		case T_AlterSeqStmt:
		case T_AlterTableStmt:
		case T_ClusterStmt:
		case T_CommentStmt:
		case T_CompositeTypeStmt:
		case T_CreateDomainStmt:
		case T_CreateEnumStmt:
		case T_CreateForeignTableStmt:
		case T_CreateFunctionStmt:
		case T_CreatePolicyStmt:
		case T_CreateRoleStmt:
		case T_CreateSeqStmt:
		case T_CreateStatsStmt:
		case T_CreateTableAsStmt:
		case T_CreateTrigStmt:
		case T_DefineStmt:
		case T_ExplainStmt:
		case T_IndexStmt:
		case T_RefreshMatViewStmt:
		case T_ReindexStmt:
		case T_RenameStmt:
		case T_RuleStmt:
		case T_ViewStmt:
			return REACH_NAMED;
		case T_CreateStmt:
			/* with a lock that lets new indexes and comments pass */
			return has_like(((const CreateStmt *) stmt)->tableElts) ? REACH_READS_ALL : REACH_NAMED;
		case T_CreateSchemaStmt:
			return ((const CreateSchemaStmt *) stmt)->schemaElts != NIL ? REACH_READS_ALL : REACH_NAMED;
		case T_DropStmt:
			return is_locked_by_users(((const DropStmt *) stmt)->removeType) ? REACH_NAMED : REACH_READS_ALL;
		case T_GrantStmt:
			{
				const GrantStmt *grant = (const GrantStmt *) stmt;

				/* a schema is searched by who may use it */
				if (!grant->is_grant || grant->objtype == OBJECT_SCHEMA)
					return REACH_ALL;
				return grant->targtype == ACL_TARGET_OBJECT ? REACH_NAMED : REACH_READS_ALL;
			}
		default:
			return REACH_ALL;
	}
}

static bool
changes_existing_role(const Node *stmt)
{
	return IsA(stmt, AlterRoleStmt) || IsA(stmt, DropRoleStmt) || IsA(stmt, GrantRoleStmt) ||
		(IsA(stmt, RenameStmt) && ((const RenameStmt *) stmt)->renameType == OBJECT_ROLE);
}

/* O7 */
static void
note_changed_role(void)
{
	ListCell   *lc;

	mtm_key_set_add_note(MTM_DDL_ROLES_NOTE, MTM_SEEN_AT_PROPOSAL);
	foreach(lc, mtm_db_list())
	{
		const uint64 key = cert_definitions_of(mtm_db_by_oid(lfirst_oid(lc)).id);

		(void) mtm_key_set_add(key, InvalidOid, key, CERT_UPDATE, MTM_SEEN_AT_PROPOSAL, MTM_KEY_WRITE);
	}
}

void
mtm_overlap_begin(MtmOverlap *overlap, const MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;
	Reach		reach = reach_of(stmt);

	overlap->text = mtm_statement_text(call->pstmt, call->query_string);
	overlap->reads_all = reach != REACH_NAMED;
	overlap->changes_all = reach == REACH_ALL;
	overlap->renames = IsA(stmt, RenameStmt) || IsA(stmt, AlterObjectSchemaStmt);
	overlap->changes_roles = mtm_db_count() > 0 && changes_existing_role(stmt);
	mtm_whole_names = mtm_db_is_replicated() && mtm_objects_stay_since(WHOLE_NAMES_SINCE);
	overlap->since = mtm_overlap_position();
	overlap->seen = mtm_txn_seen_now();
	overlap->began = mtm_steady_time();
	AcceptInvalidationMessages();
	overlap->footprint = mtm_footprint_of(stmt);
}

/* By the name that it has now, if it is there */
static void
add_name(MtmOverlap *overlap, const ObjectAddress *object, MtmNameChange change)
{
	overlap->names = list_concat(overlap->names, mtm_overtaken_spellings(mtm_name_of_object(object), change, overlap->renames));
}

/* The table's lock is for them, too */
static bool
is_part_of_table(Oid class)
{
	return class == AttrDefaultRelationId || class == ConstraintRelationId || class == IndexRelationId ||
		class == InheritsRelationId || class == PolicyRelationId || class == RewriteRelationId || class == TriggerRelationId;
}

/* O1 */
void
mtm_overlap_object(MtmOverlap *overlap, ObjectAccessType access, Oid class, Oid object)
{
	const ObjectAddress address = {class, object, 0};
	const bool	removes = access == OAT_DROP || (access == OAT_POST_ALTER && overlap->renames);

	if (overlap->text == NULL || (access != OAT_POST_CREATE && access != OAT_POST_ALTER && access != OAT_DROP))
		return;
	if (access == OAT_DROP)
		mtm_overtaken_note_drop(class, object);
	if (access == OAT_POST_CREATE)
		mtm_unrelated_note_creation(class, object);
	if (is_part_of_table(class))
		return;
	if (!mtm_class_has_words(class))
	{
		overlap->changes_all = true;
		/* no statement and no function refers to these two */
		if (class != DefaultAclRelationId && class != PublicationRelRelationId)
		{
			overlap->footprint->any_code = true;
			overlap->footprint->exclusive |= removes;
		}
		return;
	}
	/* the catalog still shows it as it was before */
	if (access != OAT_POST_CREATE)
		add_name(overlap, &address, removes ? MTM_NAME_REMOVED : MTM_NAME_ALTERED);
	/* many functions of extensions are named like key words, so they are left to the digest */
	if (access == OAT_POST_CREATE ? !(creating_extension && class == ProcedureRelationId) : access == OAT_POST_ALTER && removes)
		overlap->objects = lappend(overlap->objects, memcpy(palloc(sizeof(address)), &address, sizeof(address)));
}

static void
begin_transaction(void)
{
	HASHCTL		ctl = {.keysize = sizeof(uint32),.entrysize = sizeof(Word),.hcxt = TopTransactionContext};

	mine.words = hash_create("multimaster words of statements", 32, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	mine.since = mine.reads_all_since = mine.exclusive_since = NEVER;
}

void
mtm_overlap_end(MtmOverlap *overlap)
{
	MemoryContext old;
	ListCell   *lc;

	if (overlap->text == NULL)
		return;
	if (mine.words == NULL)
		begin_transaction();
	/* a DO block may run thousands of statements in one context */
	old = MemoryContextSwitchTo(AllocSetContextCreate(CurrentMemoryContext, "multimaster references", ALLOCSET_DEFAULT_SIZES));
	mtm_use_references(overlap);
	mtm_use_digest(overlap);
	use_search_path(overlap);
	MemoryContextDelete(MemoryContextSwitchTo(old));
	mine.has_statements = true;
	mine.duration_ms += TimestampDifferenceMilliseconds(overlap->began, mtm_steady_time());
	mine.since = Min(mine.since, overlap->since);
	if (overlap->changes_roles)
		note_changed_role();
	if (overlap->reads_all || overlap->footprint->exclusive)
		mine.reads_all_since = Min(mine.reads_all_since, overlap->since);
	if (overlap->footprint->exclusive)
		mine.exclusive_since = Min(mine.exclusive_since, overlap->since);
	foreach(lc, overlap->footprint->whole_schemas ? overlap->footprint->targets : NIL)
		mtm_overlap_use(overlap, mtm_used_name(lfirst_node(RangeVar, lc)->relname), MTM_WHOLE_SCHEMA);

	if (overlap->objects != NIL)
		CommandCounterIncrement();
	foreach(lc, overlap->objects)
		add_name(overlap, lfirst(lc), MTM_NAME_DEFINED);
	mtm_overtaken_publish(overlap);
	mine.changes_all |= overlap->changes_all || list_length(mine.names) + list_length(overlap->names) > MOST_NAMES;
	if (mine.changes_all)
		return;
	old = MemoryContextSwitchTo(TopTransactionContext);
	foreach(lc, overlap->names)
	{
		if (((MtmChangedName *) lfirst(lc))->change != MTM_NAME_ALTERED)
			mine.names = lappend(mine.names, memcpy(palloc(sizeof(MtmChangedName)), lfirst(lc), sizeof(MtmChangedName)));
	}
	MemoryContextSwitchTo(old);
}

/* ---- a step ---- */

void
mtm_overlap_begin_step(void)
{
	if (mtm_claims_apply() && mtm_table_locks_apply() && mtm_serves())
		(void) mtm_table_lock_definitions(MTM_DDL_OPEN_KEY, false, 0);
}

void
mtm_overlap_add_step(const char *text, uint64 seen)
{
	const MtmOverlap step = {.since = NEVER,.seen = seen};

	mtm_key_set_add_concurrent_ddl(seen);
	if (!mtm_claims_apply())
		return;
	if (mine.words == NULL)
		begin_transaction();
	mtm_use_words(&step, text);
	use_search_path(&step);
}

/* ---- COMMIT ---- */

bool
mtm_overlap_has_statements(void)
{
	return mine.has_statements && mtm_writeset_needs_trial() && mtm_key_set_has_ddl();
}

bool
mtm_overlap_has_words(void)
{
	return mine.words != NULL && mtm_key_set_has_ddl();
}

long
mtm_overlap_duration_ms(void)
{
	return mine.duration_ms;
}

bool
mtm_overlap_reads_all(void)
{
	return mine.reads_all_since != NEVER;
}

uint64
mtm_overlap_position(void)
{
	uint64		position = pg_atomic_read_u64(&ring->visible);

	pg_read_barrier();
	return position;
}

/* O5 */
void
mtm_overlap_accept(uint64 position)
{
	mine.since = Max(mine.since, Min(position, mine.exclusive_since));
}

/* O2 */
static bool
is_overtaken(void)
{
	const MtmDatabaseId database = mtm_db_id();

	if (ring->end_of[database % DATABASE_SLOTS] <= mine.since)
		return false;
	if (ring->end - mine.since > RING_NAMES)
		return true;
	for (uint64 i = mine.since; i < ring->end; i++)
	{
		const MtmChangedName *name = &ring->name[i % RING_NAMES];

		if (ring->database[i % RING_NAMES] != database)
			continue;
		if (i >= mine.reads_all_since)
			return true;
		if (name->name == MTM_WORD_ALL || (had_word(name->name, i) && (name->schema == MTM_WORD_ALL || had_word(name->schema, i))))
			return true;
		if (had_word(MTM_QUALIFIED(name->name, name->schema), i) ||
			(name->renamed && had_word(MTM_QUALIFIED(name->name, name->schema) ^ MTM_IN_DIGEST, i)))
			return true;
	}
	return false;
}

static void
publish(MtmChangedName name)
{
	ring->database[ring->end % RING_NAMES] = mtm_db_id();
	ring->name[ring->end++ % RING_NAMES] = name;
	ring->end_of[mtm_db_id() % DATABASE_SLOTS] = ring->end;
}

void
mtm_overlap_propose(void)
{
	ListCell   *lc;

	if (!mine.has_statements || !mtm_writeset_has_ddl())
		return;
	while (!pg_atomic_test_set_flag(&ring->taken))
	{
		mtm_require_writable();
		mtm_wait_abortable(LOOK_MS, MTM_WAIT_DDL);
	}
	mine.has_ring = true;
	if (is_overtaken())
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent DDL"),
				 errdetail("Another transaction on this node committed DDL that could change the meaning of this transaction's statements on the other nodes."),
				 errhint("The transaction might succeed if retried.  Raise multimaster.ddl_fence_timeout to make such transactions wait for each other.")));

	/* one at least, for who reads all */
	publish((MtmChangedName) {mine.changes_all ? MTM_WORD_ALL : MTM_WORD_NOTHING, MTM_WORD_ALL});
	foreach(lc, mine.changes_all ? NIL : mine.names)
		publish(*(MtmChangedName *) lfirst(lc));
	/* it may have to be proposed again */
	mine.since = ring->end;
}

void
mtm_overlap_let_pass(void)
{
	if (!mine.has_ring)
		return;
	mine.has_ring = false;
	pg_write_barrier();
	pg_atomic_write_u64(&ring->visible, ring->end);
	pg_atomic_clear_flag(&ring->taken);
}

/* Raises no error and asks for no memory */
void
mtm_overlap_transaction(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	mtm_overlap_let_pass();
	mtm_head_start_end();
	mtm_overtaken_reset();
	mtm_unrelated_reset();
	memset(&mine, 0, sizeof(mine));
}

/* ---- shared memory ---- */

static void
init_memory(void *memory)
{
	ring = memory;
	pg_atomic_init_flag(&ring->taken);
	pg_atomic_init_u64(&ring->visible, 0);
}

void
mtm_overlap_init(void)
{
	mtm_shared_area_add("multimaster names of DDL", sizeof(Ring), 0, init_memory);
	mtm_head_start_init();
}
