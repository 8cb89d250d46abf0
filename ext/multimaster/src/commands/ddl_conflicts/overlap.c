/*-------------------------------------------------------------------------
 *
 * overlap.c
 *		Collects the names that a transaction's DDL uses and changes, and orders the DDL commits of one node.
 *
 * A statement travels as text, and the other nodes read it with the definitions of its place
 * in the log.  Here it was read without those that were committed after it ran.  No lock keeps
 * them from giving it another meaning: a new table that is earlier in its search_path, a function
 * that fits better, other default privileges, one more table for ALL TABLES IN SCHEMA.
 *
 * Of two nodes' transactions the DDL key lets only one pass.  Those of one node are not
 * certified against each other.  As a rule they take turns (../ddl/waits.c), but not for ever, and to
 * fail them all would end a parallel pg_restore.  So each is compared with the log entries of the others.
 *
 * O1. A transaction's log entry has the names that it has made, changed or dropped; and a note if it has
 *	   done something that acts without being named.
 * O2. It fails with 40001 if one of its statements has used a name whose change was not visible yet when the
 *	   statement began.  One that looks at what it does not name fails for anything.  When in doubt it fails.
 * O3. One at a time goes from there to the end of its commit, so the entries of all earlier ones are applied.
 *	   If a session leaves its commit to the applier, the leader certifies the entry like another node's.
 * O4. The digest of a statement's result names objects that its text does not.  Renaming one of
 *	   them would make the digest wrong, so that counts too.
 * O5. O2 does not apply to the transactions that replication/commit/concurrent_ddl.c has accepted.
 * O6. Names count only in their own database.  ../database/keys.c orders changes of roles with the DDL of others.
 * O7. A statement that creates an object may wait for a lock after it has begun.  Its digest then shows the objects that it
 *	   has really used, so another node can vouch for it against all DDL that was visible when that was taken.
 * O8. The rows of any database can name a role, so renaming or dropping one changes the definitions of all.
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

#include "capture/writeset/capture.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "overlap_private.h"

#define LOOK_MS			2
#define DATABASE_SLOTS	1024
#define WHOLE_NAMES_SINCE 10800

typedef struct Commits
{
	pg_atomic_flag taken;		/* O3; protects the rest */
	uint64		last[DATABASE_SLOTS];	/* by ID: no later log entry has statements of this node */
} Commits;

static Commits *commits = NULL;

typedef struct Word
{
	uint32		hash;
	uint64		seen;			/* the applied index before the first statement that has it */
	uint64		vouched;		/* O7: the same, or a later one */
} Word;

/* Of the statements of this transaction that travel */
static struct
{
	HTAB	   *words;			/* NULL: there is none */
	bool		has_statements; /* rather than only steps */
	bool		expects_witness;	/* O7 */
	long		duration_ms;
	uint64		seen;			/* O2 applies to the log entries after this one */
	uint64	   *last;			/* its slot in commits, while it has taken that */
}			mine;

/* ---- words ---- */

void
mtm_overlap_use(const MtmOverlap *overlap, uint32 hash, uint32 mark)
{
	const bool	vouches = overlap->footprint != NULL && overlap->footprint->creates && overlap->digest != NULL && overlap->digest[0] != '\0';
	const uint64 vouched = vouches ? overlap->digest_seen : overlap->seen;
	bool		found;
	Word	   *word = hash_search(mine.words, &(uint32) {hash ^ mark}, HASH_ENTER, &found);

	/* a statement within another one ends first */
	word->seen = found ? Min(word->seen, overlap->seen) : overlap->seen;
	word->vouched = found ? Min(word->vouched, vouched) : vouched;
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
		mtm_overlap_use(&(MtmOverlap) {.seen = overlap->seen}, mtm_used_name(lfirst(lc)), MTM_IN_TEXT);
}

bool
mtm_overlap_used_word(uint32 hash, uint64 index)
{
	const Word *word = hash_search(mine.words, &hash, HASH_FIND, NULL);

	return word != NULL && (mine.expects_witness ? word->vouched : word->seen) < index;
}

void
mtm_overlap_expect_witness(bool expects)
{
	mine.expects_witness = expects;
}

/* ---- a statement ---- */

/* O8 */
static void
change_all_definitions(void)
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

	overlap->text = mtm_statement_text(call->pstmt, call->query_string);
	overlap->renames = IsA(stmt, RenameStmt) || IsA(stmt, AlterObjectSchemaStmt);
	overlap->frees_role_name = IsA(stmt, DropRoleStmt) || (IsA(stmt, RenameStmt) && ((const RenameStmt *) stmt)->renameType == OBJECT_ROLE);
	mtm_whole_names = mtm_db_is_replicated() && mtm_objects_stay_since(WHOLE_NAMES_SINCE);
	overlap->seen = mtm_txn_seen_now();
	overlap->began = mtm_steady_time();
	AcceptInvalidationMessages();
	overlap->footprint = mtm_footprint_of(stmt);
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
		overlap->footprint->changes_all = true;
		/* no statement and no function refers to these two */
		if (class != DefaultAclRelationId && class != PublicationRelRelationId)
		{
			overlap->footprint->any_code = true;
			overlap->footprint->exclusive |= removes;
		}
		return;
	}
	/* the catalog still shows it as it was before */
	if (removes)
		overlap->removed = lappend(overlap->removed, mtm_name_of_object(&address));
	else if (access == OAT_POST_ALTER)
		overlap->altered = lappend(overlap->altered, mtm_name_of_object(&address));
	/* many functions of extensions are named like key words, so they are left to the digest */
	if (access == OAT_POST_CREATE ? !(creating_extension && class == ProcedureRelationId) : access == OAT_POST_ALTER && removes)
		overlap->objects = lappend(overlap->objects, memcpy(palloc(sizeof(address)), &address, sizeof(address)));
}

static void
begin_transaction(void)
{
	HASHCTL		ctl = {.keysize = sizeof(uint32),.entrysize = sizeof(Word),.hcxt = TopTransactionContext};

	mine.words = hash_create("multimaster words of statements", 32, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	mine.seen = PG_UINT64_MAX;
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
	mine.seen = Min(mine.seen, overlap->seen);
	if (overlap->frees_role_name && mtm_db_count() > 0)
		change_all_definitions();
	if (overlap->footprint->reads_all || overlap->footprint->exclusive)
		mtm_overlap_use(overlap, MTM_WORD_UNNAMED, MTM_IN_TEXT);
	foreach(lc, overlap->footprint->whole_schemas ? overlap->footprint->targets : NIL)
		mtm_overlap_use(overlap, mtm_used_name(lfirst_node(RangeVar, lc)->relname), MTM_WHOLE_SCHEMA);

	if (overlap->objects != NIL)
		CommandCounterIncrement();
	mtm_overtaken_publish(overlap);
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
	const MtmOverlap step = {.seen = seen};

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

/* O5 */
void
mtm_overlap_accept(uint64 index)
{
	mine.seen = Max(mine.seen, index);
}

/* O3 */
bool
mtm_overlap_lock(uint64 *seen, uint64 *last)
{
	uint64	   *slot;

	if (!mine.has_statements || !mtm_writeset_has_ddl())
		return false;
	Assert(mine.last == NULL);
	slot = &commits->last[mtm_db_id() % DATABASE_SLOTS];
	while (!pg_atomic_test_set_flag(&commits->taken))
	{
		mtm_require_writable();
		mtm_wait_abortable(LOOK_MS, MTM_WAIT_DDL);
	}
	mine.last = slot;
	*seen = mine.seen;
	/* the slot may date from an earlier cluster */
	*last = Min(*slot, mtm_turn_applied());
	return *seen < *last;
}

void
mtm_overlap_let_pass(void)
{
	if (mine.last != NULL)
		pg_atomic_clear_flag(&commits->taken);
	mine.last = NULL;
}

/* Raises no error and asks for no memory */
void
mtm_overlap_transaction(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	if (mine.last != NULL)
		*mine.last = mtm_turn_applied();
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
	commits = memory;
	pg_atomic_init_flag(&commits->taken);
}

void
mtm_overlap_init(void)
{
	mtm_shared_area_add("multimaster DDL commits", sizeof(Commits), 0, init_memory);
	mtm_head_start_init();
}
