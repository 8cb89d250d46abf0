/*-------------------------------------------------------------------------
 *
 * altered.c
 *		Sequences that this transaction created, altered, renamed or dropped.
 *
 * A sequence whose file is of this transaction cannot be used by another
 * session of this node, and on other nodes not before the transaction is
 * there.  So PostgreSQL's own nextval() may run free on it, and its position
 * enters the write set at PRE_COMMIT, when it stands still.  Not always so in an
 * asynchronous cluster: session.c.
 *
 * A1. The catalogs and the relation cache say at PRE_COMMIT what became of a
 *	   sequence, so rolled back subtransactions need no bookkeeping but one:
 * A2. RESTART means that the page is right; it is remembered with the
 *	   subtransaction that did it.
 * A3. ALTER SEQUENCE without RESTART keeps the page of this node, which may be
 *	   behind what was granted elsewhere.  It is moved there at once, and the
 *	   position is changed, too, so that a node that takes a block meanwhile
 *	   conflicts with us.  From then on the page is right, as after A2.
 * A4. Other nodes must give up their blocks when the position goes back.  A TRUNCATE tells
 *	   them only of tables whose rows are replicated: not of a partitioned or a local one.
 *	   The restart of such a table's sequence travels as a setval().
 * A5. SET LOGGED and SET UNLOGGED give a sequence a new file, and no hook tells.  One that
 *	   was unlogged is as a new one.  One that becomes so goes on as in A3, on every node:
 *	   each keeps the rows of all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/skey.h"
#include "access/table.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "lib/ilist.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "sequence_private.h"

typedef struct Touched
{
	Oid			relid;
	char	   *nspname;		/* before this transaction; NULL: was not there */
	char	   *relname;
	dlist_node	node;
} Touched;

typedef struct Restart
{
	Oid			relid;
	SubTransactionId subid;
	bool		only_here;		/* A4 */
} Restart;

/* All below: this transaction's, in context */
static MemoryContext context = NULL;
static dlist_head touched = DLIST_STATIC_INIT(touched);
static HTAB *touched_by_oid = NULL; /* includes every new relation, so it can be large */
static List *restarts = NIL;
static List *to_move = NIL;		/* OIDs; A3, once the statement is done */

static bool statement_restarts = false;

static MemoryContext
enter_context(void)
{
	if (context == NULL)
		context = AllocSetContextCreate(TopTransactionContext, "multimaster altered sequences",
										ALLOCSET_SMALL_SIZES);
	return MemoryContextSwitchTo(context);
}

static Touched *
find_touched(Oid relid)
{
	return touched_by_oid != NULL ? hash_search(touched_by_oid, &relid, HASH_FIND, NULL) : NULL;
}

/* Permanent sequence of a user?  Its names as the catalog shows them now. */
static bool
sequence_names(Oid relid, char **nspname, char **relname)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Form_pg_class form;
	bool		result;

	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_class) GETSTRUCT(tuple);
	result = form->relkind == RELKIND_SEQUENCE &&
		form->relpersistence == RELPERSISTENCE_PERMANENT && relid >= FirstNormalObjectId;
	if (result)
	{
		*nspname = get_namespace_name(form->relnamespace);
		*relname = pstrdup(NameStr(form->relname));
		result = *nspname != NULL;
	}
	ReleaseSysCache(tuple);
	return result;
}

static void
touch(Oid relid, bool is_new)
{
	MemoryContext old = enter_context();
	Touched		t = {.relid = relid};

	if (touched_by_oid == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(Oid),.entrysize = sizeof(Touched),.hcxt = context};

		touched_by_oid = hash_create("multimaster touched sequences", 16, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	if (find_touched(relid) == NULL && (is_new || sequence_names(relid, &t.nspname, &t.relname)))
	{
		Touched    *entry = hash_search(touched_by_oid, &relid, HASH_ENTER, NULL);

		*entry = t;
		dlist_push_tail(&touched, &entry->node);
	}
	MemoryContextSwitchTo(old);
	/* PostgreSQL may have emptied its cache, which a rollback does not undo */
	mtm_session_drop_cached(relid);
	mtm_session_recheck();
}

static void
note_restart(Oid relid, bool only_here)
{
	MemoryContext old = enter_context();
	Restart    *r = palloc(sizeof(*r));

	r->relid = relid;
	r->subid = GetCurrentSubTransactionId();
	r->only_here = only_here;
	restarts = lappend(restarts, r);
	MemoryContextSwitchTo(old);
}

void
mtm_altered_restarted(Oid relid)
{
	note_restart(relid, false);
}

static bool
is_restarted_only_here(Oid relid)
{
	ListCell   *lc;

	foreach(lc, restarts)
	{
		const Restart *r = lfirst(lc);

		if (r->relid == relid && r->only_here)
			return true;
	}
	return false;
}

bool
mtm_altered_is_restarted(Oid relid)
{
	ListCell   *lc;

	foreach(lc, restarts)
	{
		if (((Restart *) lfirst(lc))->relid == relid)
			return true;
	}
	return false;
}

/* Does it have another name than the one its position is known by? */
static bool
is_renamed(const Touched *t)
{
	char	   *nspname;
	char	   *relname;

	return !sequence_names(t->relid, &nspname, &relname) ||
		strcmp(t->nspname, nspname) != 0 || strcmp(t->relname, relname) != 0;
}

/* The cluster learns of another name only with this transaction */
void
mtm_altered_known_names(Oid relid, char **nspname, char **relname)
{
	const Touched *t = find_touched(relid);

	if (t != NULL && t->nspname != NULL)
	{
		*nspname = pstrdup(t->nspname);
		*relname = pstrdup(t->relname);
	}
	else
	{
		*nspname = get_namespace_name(get_rel_namespace(relid));
		*relname = get_rel_name(relid);
	}
}

/* ---- what the statements do ---- */

static void
touch_schema(Oid schema)
{
	Relation	classes = table_open(RelationRelationId, AccessShareLock);
	ScanKeyData key;
	TableScanDesc scan;
	HeapTuple	tuple;
	List	   *relids = NIL;
	ListCell   *lc;

	ScanKeyInit(&key, Anum_pg_class_relnamespace, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(schema));
	scan = table_beginscan_catalog(classes, 1, &key);
	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);

		if (form->relkind == RELKIND_SEQUENCE)
			relids = lappend_oid(relids, form->oid);
	}
	table_endscan(scan);
	table_close(classes, AccessShareLock);
	foreach(lc, relids)
		touch(lfirst_oid(lc), false);
	list_free(relids);
}

/* A4.  Takes no lock: TRUNCATE is about to ask for a stronger one */
static bool
travels_in_truncate(Oid relid)
{
	const char *nspname = get_namespace_name(get_rel_namespace(relid));
	const char *relname = get_rel_name(relid);

	return nspname != NULL && relname != NULL && get_rel_relkind(relid) == RELKIND_RELATION &&
		get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT && !mtm_relation_is_listed_local(nspname, relname);
}

static void
truncated(Oid relid)
{
	List	   *owned = getOwnedSequences(relid);
	bool		only_here = owned != NIL && !travels_in_truncate(relid);
	ListCell   *lc;

	foreach(lc, owned)
	{
		touch(lfirst_oid(lc), false);
		note_restart(lfirst_oid(lc), only_here);
	}
	list_free(owned);
}

static void
relation_altered(Oid relid)
{
	if (relid < FirstNormalObjectId || get_rel_relkind(relid) != RELKIND_SEQUENCE)
		return;
	touch(relid, false);
	if (statement_restarts)
		mtm_altered_restarted(relid);
	else
	{
		MemoryContext old = enter_context();

		to_move = list_append_unique_oid(to_move, relid);
		MemoryContextSwitchTo(old);
	}
}

void
mtm_sequence_object_access(ObjectAccessType access, Oid class, Oid object, int sub)
{
	if (sub != 0 || !mtm_capture_active())
		return;
	if (class == NamespaceRelationId && access == OAT_POST_ALTER)
		touch_schema(object);
	else if (class != RelationRelationId)
		return;
	else if (access == OAT_POST_CREATE)
		touch(object, true);	/* the catalog does not show yet what it is */
	else if (access == OAT_POST_ALTER)
		relation_altered(object);
	else if (access == OAT_DROP)
		touch(object, false);
	else if (access == OAT_TRUNCATE && statement_restarts)
		truncated(object);
}

static char *
setval_statement(const char *nspname, const char *relname, int64 next)
{
	return psprintf("SELECT mtm.apply_setval(%s, " INT64_FORMAT ", false)",
					quote_literal_cstr(quote_qualified_identifier(nspname, relname)), next);
}

/*
 * Opens the relation if this transaction gave it its file; otherwise returns NULL.
 *
 * In that case we hold a lock on it.  Others, such as the sequences of an altered
 * schema, may be unlocked and must not be opened.  Locking them here would make
 * COMMIT wait, and could exhaust the lock table.
 */
static Relation
open_if_own(Oid relid)
{
	LOCKTAG		tag;
	bool		locked = false;
	Relation	rel;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	for (LOCKMODE mode = AccessExclusiveLock; mode > NoLock && !locked; mode--)
		locked = mtm_lock_held_by_me(&tag, mode);
	rel = locked ? try_relation_open(relid, NoLock) : NULL;
	if (rel == NULL || mtm_sequence_is_own(rel))
		return rel;
	relation_close(rel, NoLock);
	return NULL;
}

/* Of this transaction, while the sequence is older */
static bool
has_new_file(Oid relid)
{
	Relation	rel = open_if_own(relid);
	bool		result;

	if (rel == NULL)
		return false;
	result = rel->rd_createSubid == InvalidSubTransactionId;
	relation_close(rel, NoLock);
	return result;
}

/* A3 */
static void
move_on(Oid relid)
{
	const Touched *t = find_touched(relid);

	if (mtm_shared->eventual || t == NULL || t->nspname == NULL || mtm_altered_is_restarted(relid) ||
		!has_new_file(relid))
		return;
	mtm_sequence_continue(relid, t->nspname, t->relname);
	mtm_altered_restarted(relid);
}

/* A5: the sequences that this statement may have made logged or unlogged */
static List *
with_other_persistence(Node *stmt)
{
	ListCell   *lc;

	if (!IsA(stmt, AlterTableStmt))
		return NIL;
	foreach(lc, ((AlterTableStmt *) stmt)->cmds)
	{
		AlterTableType type = lfirst_node(AlterTableCmd, lc)->subtype;
		Oid			relid;

		if (type != AT_SetLogged && type != AT_SetUnLogged)
			continue;
		relid = RangeVarGetRelid(((AlterTableStmt *) stmt)->relation, NoLock, true);
		if (!OidIsValid(relid))
			return NIL;
		return get_rel_relkind(relid) == RELKIND_SEQUENCE ? list_make1_oid(relid) : getOwnedSequences(relid);
	}
	return NIL;
}

/* A5 */
static void
follow_persistence(Oid relid)
{
	bool		first = find_touched(relid) == NULL;
	bool		was_permanent;
	MtmSequenceDef def;
	MtmPosition page;
	char	   *nspname;
	char	   *relname;

	if (!has_new_file(relid))
		return;
	touch(relid, true);
	was_permanent = mtm_sequence_was_permanent(relid);
	nspname = get_namespace_name(get_rel_namespace(relid));
	relname = get_rel_name(relid);
	if (first && was_permanent)
	{
		Touched    *t = find_touched(relid);

		t->nspname = MemoryContextStrdup(context, nspname);
		t->relname = MemoryContextStrdup(context, relname);
	}
	if (mtm_shared->eventual)
		return;
	if (!was_permanent)
	{
		/* other nodes may have counted further, which would now look like an overrun */
		note_restart(relid, true);
		return;
	}
	move_on(relid);
	if (get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT)
		return;
	mtm_sequence_def(relid, &def);
	mtm_sequence_page(relid, &def, &page);
	mtm_sequence_record(setval_statement(nspname, relname, page.next));
}

static bool
has_restart(const List *options)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "restart") == 0)
			return true;
	}
	return false;
}

bool
mtm_altered_begin_statement(Node *stmt)
{
	bool		saved = statement_restarts;

	statement_restarts = (IsA(stmt, TruncateStmt) && ((TruncateStmt *) stmt)->restart_seqs) ||
		(IsA(stmt, AlterSeqStmt) && has_restart(((AlterSeqStmt *) stmt)->options));
	return saved;
}

void
mtm_altered_end_statement(bool saved)
{
	statement_restarts = saved;
}

void
mtm_altered_settle_statement(Node *stmt)
{
	List	   *others = with_other_persistence(stmt);
	List	   *relids = to_move;
	ListCell   *lc;

	to_move = NIL;
	if (relids == NIL && others == NIL)
		return;
	CommandCounterIncrement();
	foreach(lc, others)
		follow_persistence(lfirst_oid(lc));
	foreach(lc, relids)
		move_on(lfirst_oid(lc));
	mtm_session_recheck();
}

/* ---- commit ---- */

/* Where a sequence stands whose file is of this transaction.  Nobody has a block
 * of it after the commit, not even we: whoever comes first goes on. */
static void
settle(Oid relid, const char *nspname, const char *relname, const MtmPosition *known)
{
	MtmSequenceDef def;
	MtmPosition pos;

	mtm_sequence_def(relid, &def);
	mtm_sequence_page(relid, &def, &pos);
	if (mtm_shared->eventual)
	{
		/* the other nodes begin behind what was drawn here: it may be of their stripes */
		if (pos.next != (def.increment > 0 ? def.min : def.max))
			mtm_statement_record(setval_statement(nspname, relname, pos.next));
		return;
	}
	if (is_restarted_only_here(relid))
		mtm_sequence_record(setval_statement(nspname, relname, pos.next));
	pos.version = known ? known->version + 1 : 0;
	mtm_position_put(nspname, relname, &pos);
}

void
mtm_sequence_pre_commit(void)
{
	MemoryContext old;
	MtmPosition *known;
	bool	   *was_known;
	dlist_iter	iter;
	int			i = 0;

	if (dlist_is_empty(&touched) || !mtm_capture_active())
		return;
	old = enter_context();
	known = palloc0(sizeof(*known) * hash_get_num_entries(touched_by_oid));
	was_known = palloc0(sizeof(*was_known) * hash_get_num_entries(touched_by_oid));

	/* names may have been exchanged: first take away, then put */
	dlist_foreach(iter, &touched)
	{
		Touched    *t = dlist_container(Touched, node, iter.cur);
		Relation	own = open_if_own(t->relid);
		bool		same = t->nspname != NULL && own == NULL && !is_renamed(t);

		if (own != NULL)
			relation_close(own, NoLock);
		if (t->nspname != NULL && !same)
		{
			was_known[i] = mtm_position_peek(t->nspname, t->relname, &known[i]);
			if (was_known[i])
				mtm_position_delete(t->nspname, t->relname);
		}
		i++;
	}
	CommandCounterIncrement();

	i = 0;
	dlist_foreach(iter, &touched)
	{
		Touched    *t = dlist_container(Touched, node, iter.cur);
		Relation	own = open_if_own(t->relid);
		char	   *nspname;
		char	   *relname;

		if (sequence_names(t->relid, &nspname, &relname))
		{
			if (own != NULL)
				settle(t->relid, nspname, relname, was_known[i] ? &known[i] : NULL);
			else if (was_known[i])
				mtm_position_put(nspname, relname, &known[i]);
		}
		if (own != NULL)
			relation_close(own, NoLock);
		i++;
	}
	MemoryContextSwitchTo(old);
}

void
mtm_sequence_end(void)
{
	/* it goes with the transaction's */
	context = NULL;
	dlist_init(&touched);
	touched_by_oid = NULL;
	restarts = to_move = NIL;
	mtm_session_end_transaction();
}

void
mtm_sequence_subtransaction(SubXactEvent event, SubTransactionId subid, SubTransactionId parent)
{
	ListCell   *lc;

	if (event == SUBXACT_EVENT_COMMIT_SUB)
	{
		foreach(lc, restarts)
		{
			if (((Restart *) lfirst(lc))->subid == subid)
				((Restart *) lfirst(lc))->subid = parent;
		}
	}
	else if (event == SUBXACT_EVENT_ABORT_SUB)
	{
		foreach(lc, restarts)
		{
			if (((Restart *) lfirst(lc))->subid == subid)
				restarts = foreach_delete_current(restarts, lc);
		}
		list_free(to_move);
		to_move = NIL;
		mtm_session_recheck();
	}
}
