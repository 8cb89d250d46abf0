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
 * certified against each other.  As a rule they take turns (fence.c), but not for ever, and to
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
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_index.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_statistic_ext.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "../capture/capture.h"
#include "../lock/lock.h"
#include "../turn/turn.h"
#include "ddl_private.h"

/* Who is further behind fails; who has more than MOST_NAMES publishes ALL */
#define RING_NAMES		16384
#define MOST_NAMES		(RING_NAMES / 2)
/* Of a word: a long name is cut, wherever a character ends */
#define WORD_BYTES		48
#define LOOK_MS			2

/* No word has these hashes */
#define ALL				0
#define NOTHING			1

/* O4: keeps the words of digests apart from those of statements */
#define IN_DIGEST		0x5bd1e995U

#define NEVER			PG_UINT64_MAX

/* By the hashes of their first words */
typedef struct PublishedName
{
	uint32		name;
	uint32		schema;			/* ALL: it is in none */
	bool		renamed;
} PublishedName;

typedef struct Ring
{
	pg_atomic_flag taken;		/* O3 */
	pg_atomic_uint64 visible;	/* names below are of transactions that have ended */
	uint64		end;			/* who has taken it */
	PublishedName name[RING_NAMES]; /* the same */
} Ring;

static Ring *ring = NULL;

typedef struct Word
{
	uint32		hash;
	uint64		since;			/* ring->visible before the first statement that has it */
} Word;

/* Of the statements of this transaction that travel */
static struct
{
	HTAB	   *words;			/* NULL: there is none */
	uint64		since;			/* O2 is to be looked at from here on */
	uint64		reads_all_since;
	List	   *names;			/* PublishedName */
	bool		changes_all;
	bool		has_ring;
}			mine;

/* ---- words ---- */

static bool
is_in_word(unsigned char c)
{
	return c == '_' || IS_HIGHBIT_SET(c) || (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

/*
 * The hash of the next one, and *text behind it; ALL: there is none.  Quotes do not count, for a
 * string may hold a name; nor does the case, which beyond ASCII depends on the encoding.
 */
static uint32
next_word(const char **text)
{
	const unsigned char *p = (const unsigned char *) *text;
	uint32		hash = 2166136261U;

	while (*p != '\0' && !is_in_word(*p))
		p++;
	if (*p == '\0')
		return ALL;
	for (int n = 0; is_in_word(*p); n++, p++)
	{
		if (n < WORD_BYTES && (!IS_HIGHBIT_SET(*p) || pg_database_encoding_max_length() > 1))
			hash = (hash ^ pg_ascii_tolower(*p)) * 16777619U;
	}
	*text = (const char *) p;
	return hash > NOTHING ? hash : NOTHING + 1;
}

static uint32
first_word(const char *name)
{
	return name != NULL ? next_word(&name) : ALL;
}

static void
add_marked_words(const char *text, uint32 mark, uint64 since)
{
	uint32		hash;

	while ((hash = next_word(&text)) != ALL)
	{
		bool		found;
		uint32		key = hash ^ mark;
		Word	   *word = hash_search(mine.words, &key, HASH_ENTER, &found);

		/* a statement within another one ends first */
		if (!found || since < word->since)
			word->since = since;
	}
}

static void
add_words(const char *text, uint64 since)
{
	add_marked_words(text, 0, since);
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

void
mtm_overlap_begin(MtmOverlap *overlap, const MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;
	Reach		reach = reach_of(stmt);

	overlap->text = mtm_statement_text(call->pstmt, call->query_string);
	overlap->reads_all = reach != REACH_NAMED;
	overlap->changes_all = reach == REACH_ALL;
	overlap->renames = IsA(stmt, RenameStmt) || IsA(stmt, AlterObjectSchemaStmt);
	overlap->since = pg_atomic_read_u64(&ring->visible);
	pg_read_barrier();
	AcceptInvalidationMessages();
}

/* By the name that it has now, if it is there */
static void
add_name(MtmOverlap *overlap, const ObjectAddress *object)
{
	int			cache = get_object_catcache_oid(object->classId);
	AttrNumber	schema = get_object_attnum_namespace(object->classId);
	HeapTuple	tuple = SearchSysCache1(cache, ObjectIdGetDatum(object->objectId));
	PublishedName *name;
	bool		isnull;

	if (!HeapTupleIsValid(tuple))
		return;
	name = palloc0(sizeof(PublishedName));
	name->renamed = overlap->renames;
	name->name = first_word(DatumGetCString(SysCacheGetAttr(cache, tuple, get_object_attnum_name(object->classId), &isnull)));
	if (schema != InvalidAttrNumber)
		name->schema = first_word(get_namespace_name(DatumGetObjectId(SysCacheGetAttr(cache, tuple, schema, &isnull))));
	ReleaseSysCache(tuple);
	overlap->names = lappend(overlap->names, name);
}

/* O1 */
void
mtm_overlap_object(MtmOverlap *overlap, ObjectAccessType access, Oid class, Oid object)
{
	ObjectAddress *address;

	if (overlap->text == NULL || overlap->changes_all ||
		(access != OAT_POST_CREATE && access != OAT_POST_ALTER && access != OAT_DROP))
		return;
	switch (class)
	{
		case AuthIdRelationId:
		case CollationRelationId:
		case NamespaceRelationId:
		case ProcedureRelationId:
		case RelationRelationId:
		case StatisticExtRelationId:
		case TypeRelationId:
			break;
			/* parts of a table: its lock is for them, too */
		case AttrDefaultRelationId:
		case ConstraintRelationId:
		case IndexRelationId:
		case InheritsRelationId:
		case PolicyRelationId:
		case RewriteRelationId:
		case TriggerRelationId:
			return;
		default:
			overlap->changes_all = true;
			return;
	}
	if (access == OAT_POST_ALTER && !overlap->renames)
		return;
	address = palloc(sizeof(ObjectAddress));
	ObjectAddressSet(*address, class, object);
	/* the catalog still shows it as it was before */
	if (access != OAT_POST_CREATE)
		add_name(overlap, address);
	if (access != OAT_DROP)
		overlap->objects = lappend(overlap->objects, address);
}

static void
begin_transaction(void)
{
	HASHCTL		ctl = {.keysize = sizeof(uint32),.entrysize = sizeof(Word),.hcxt = TopTransactionContext};

	mine.words = hash_create("multimaster words of statements", 32, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	mine.since = mine.reads_all_since = NEVER;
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
	mine.since = Min(mine.since, overlap->since);
	if (overlap->reads_all)
		mine.reads_all_since = Min(mine.reads_all_since, overlap->since);
	add_words(overlap->text, overlap->since);
	if (overlap->digest != NULL)
		add_marked_words(overlap->digest, IN_DIGEST, overlap->since);
	add_words(namespace_search_path, overlap->since);
	add_words("pg_catalog", overlap->since);
	/* for $user */
	add_words(GetUserNameFromId(GetUserId(), false), overlap->since);

	if (overlap->objects != NIL)
		CommandCounterIncrement();
	foreach(lc, overlap->objects)
		add_name(overlap, lfirst(lc));
	mine.changes_all |= overlap->changes_all || list_length(mine.names) + list_length(overlap->names) > MOST_NAMES;
	if (mine.changes_all)
		return;
	old = MemoryContextSwitchTo(TopTransactionContext);
	foreach(lc, overlap->names)
		mine.names = lappend(mine.names, memcpy(palloc(sizeof(PublishedName)), lfirst(lc), sizeof(PublishedName)));
	MemoryContextSwitchTo(old);
}

/* ---- COMMIT ---- */

/* O2 */
static bool
is_overtaken(void)
{
	if (ring->end - mine.since > RING_NAMES || ring->end > Max(mine.since, mine.reads_all_since))
		return true;
	for (uint64 i = mine.since; i < ring->end; i++)
	{
		const PublishedName *name = &ring->name[i % RING_NAMES];

		if (name->name == ALL || (had_word(name->name, i) && (name->schema == ALL || had_word(name->schema, i))))
			return true;
		if (name->renamed && had_word(name->name ^ IN_DIGEST, i))
			return true;
	}
	return false;
}

static void
publish(PublishedName name)
{
	ring->name[ring->end++ % RING_NAMES] = name;
}

void
mtm_overlap_propose(void)
{
	ListCell   *lc;

	if (mine.words == NULL || !mtm_writeset_has_ddl())
		return;
	while (!pg_atomic_test_set_flag(&ring->taken))
	{
		if (mtm_txn_doomed())
			mtm_doom_raise();
		CHECK_FOR_INTERRUPTS();
		mtm_require_writable();
		mtm_nap(LOOK_MS);
	}
	mine.has_ring = true;
	if (is_overtaken())
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent DDL"),
				 errdetail("Another transaction on this node committed DDL that could change the meaning of this transaction's statements on the other nodes."),
				 errhint("The transaction might succeed if retried.  Raise multimaster.ddl_fence_timeout to make such transactions wait for each other.")));

	/* one at least, for who reads all */
	publish((PublishedName) {mine.changes_all ? ALL : NOTHING, ALL});
	foreach(lc, mine.changes_all ? NIL : mine.names)
		publish(*(PublishedName *) lfirst(lc));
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
}
