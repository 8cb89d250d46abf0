/*-------------------------------------------------------------------------
 *
 * functions.c
 *		nextval() and setval(), in place of PostgreSQL's own.
 *
 * PostgreSQL finds its built-in functions in a table, and so do expressions,
 * defaults and COPY.  The entries are changed when the library is loaded.  The
 * JIT compiler calls built-in functions by name unless somebody has asked to be
 * told of their calls; so we ask.  Other libraries' direct calls are redirected here.
 *
 * nextval() reserves a value of this node's block and then lets PostgreSQL's
 * own function do the work.  Unless setval() moves forward (advance.c), it becomes
 * what ALTER SEQUENCE ... RESTART is: transactional, with a new file on every node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "commands/extension.h"
#include "commands/sequence.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "parser/parse_node.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/varlena.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "base/compat/proc.h"
#include "base/compat/redirect.h"
#include "base/user_code/shield.h"
#include "commands/ddl_conflicts/overlap.h"
#include "locks/tables/table_lock.h"
#include "sequence_private.h"

PG_FUNCTION_INFO_V1(mtm_apply_setval);

/*
 * setval(s, nextval(s) + n) reserves a range, which must not overlap another node's block.
 * So in this transaction, the next call of nextval() uses the last block.
 */
static LocalTransactionId setval_expected = InvalidLocalTransactionId;

void
mtm_sequence_expect_setval(void)
{
	setval_expected = mtm_proc_lxid(MyProc);
}

/*
 * In the applier a sequence is used when a statement fills a column with
 * defaults.  The rows come from the origin afterwards, so any distinct values
 * will do, and the page stays as it is.
 */
static int64
applier_value(Oid relid)
{
	static Oid	last_relid = InvalidOid;
	static int64 next = 0;

	if (relid != last_relid)
	{
		MtmSequenceDef def;
		MtmPosition pos;

		mtm_sequence_def(relid, &def);
		mtm_sequence_page(relid, &def, &pos);
		last_relid = relid;
		next = pos.next;
	}
	return next++;
}

/* A trigger in an applier must not move a replicated sequence */
static bool
is_protected(Oid relid)
{
	return mtm_shielded != NULL && !creating_extension && get_rel_relkind(relid) == RELKIND_SEQUENCE &&
		get_rel_persistence(relid) == RELPERSISTENCE_PERMANENT;
}

/* Leave it to PostgreSQL to refuse? */
static bool
is_refused(Oid relid, bool check_permissions)
{
	return XactReadOnly || IsInParallelMode() ||
		(check_permissions &&
		 pg_class_aclcheck(relid, GetUserId(), ACL_USAGE | ACL_UPDATE) != ACLCHECK_OK);
}

static int64
reserve_and_draw(MtmSessionSequence *seq, bool check_permissions)
{
	const bool	may_be_cached = seq->inexact && seq->def.cache > 1;
	const bool	monotonic = mtm_monotonic_sequences || setval_expected == seq->lxid;

	setval_expected = InvalidLocalTransactionId;
	/* mtm_sequence_page() must not wait for this while the block is locked */
	if (may_be_cached)
		LockRelationOid(seq->relid, AccessShareLock);
	for (;;)
	{
		int64		n = mtm_block_reserve(seq, monotonic);
		MtmPosition before = {0};
		MtmPosition after = {0};
		int64		value;
		bool		ours;

		if (may_be_cached)
			mtm_sequence_page(seq->relid, &seq->def, &before);
		value = nextval_internal(seq->relid, check_permissions);
		if (may_be_cached)
			mtm_sequence_page(seq->relid, &seq->def, &after);
		ours = mtm_block_check(seq, value);

		/* session.c, S2: unless the page has just moved over the value, it comes from the session's cache */
		if (may_be_cached && !mtm_position_moved_over(&before, &after, &seq->def, value))
		{
			mtm_block_release(seq, n);
			seq->cached = Max(seq->cached - 1, 0);
			return value;
		}
		mtm_block_release(seq, 0);
		if (ours)
		{
			seq->cached = n - 1;
			seq->inexact = false;
			return value;
		}
		/* the page was moved by something that we do not know */
		mtm_block_forget(seq);
	}
}

static int64
next_value(Oid relid, bool check_permissions)
{
	MtmSessionSequence *seq;
	int64		value;

	/* a direct call has passed no hook */
	mtm_involved = true;
	if (mtm_am_applier && relid >= FirstNormalObjectId)
	{
		seq = mtm_session_sequence(relid);
		if (is_protected(relid) && mtm_sequence_of_local_table(relid))
			return seq->gated ? mtm_block_draw_now(seq) : nextval_internal(relid, false);
		return seq->gated || is_protected(relid) ? applier_value(relid) : nextval_internal(relid, check_permissions);
	}
	if (!mtm_capture_active() || is_refused(relid, check_permissions))
		return nextval_internal(relid, check_permissions);

	seq = mtm_session_sequence(relid);
	if (!seq->gated)
		return nextval_internal(relid, check_permissions);
	if (seq->cached > 0 && !seq->inexact)
	{
		seq->cached--;
		value = nextval_internal(relid, check_permissions);
	}
	else
		value = reserve_and_draw(seq, check_permissions);
	mtm_session_note_value(seq, value, true, true);
	mtm_on_sequence_position();
	return value;
}

/* The last result of our_nextval(), and the start of its statement */
static int64 last_drawn;
static TimestampTz drawn_in = DT_NOBEGIN;

static Datum
our_nextval(PG_FUNCTION_ARGS)
{
	Oid			relid = PG_GETARG_OID(0);
	Node	   *call = fcinfo->flinfo ? fcinfo->flinfo->fn_expr : NULL;
	bool		identity = call != NULL && IsA(call, FuncExpr) &&
		((FuncExpr *) call)->location == MTM_IDENTITY_LOCATION;

	last_drawn = next_value(relid, !identity);
	drawn_in = GetCurrentStatementStartTimestamp();
	PG_RETURN_INT64(last_drawn);
}

bool
mtm_sequence_just_drew(int64 value)
{
	if (value != last_drawn || drawn_in != GetCurrentStatementStartTimestamp())
		return false;
	drawn_in = DT_NOBEGIN;
	return true;
}

/* The form that takes a name, which only C code can call */
static Datum
our_nextval_by_name(PG_FUNCTION_ARGS)
{
	RangeVar   *name = makeRangeVarFromNameList(textToQualifiedNameList(PG_GETARG_TEXT_PP(0)));

	PG_RETURN_INT64(next_value(RangeVarGetRelid(name, NoLock, false), true));
}

/* For COPY, which draws without coming here */
void
mtm_sequence_gate(Oid relid)
{
	MtmSessionSequence *seq = mtm_session_sequence(relid);

	if (!seq->gated)
		return;
	seq->last.lxid = InvalidLocalTransactionId;
	if (seq->cached > 0)
		seq->cached--;
	else
	{
		seq->cached = mtm_block_reserve(seq, mtm_monotonic_sequences) - 1;
		mtm_block_release(seq, 0);
	}
	seq->inexact = false;
}

/* ---- setval ---- */

/* Give it a new file, and put the page there */
static void
set_value(Oid relid, int64 value, bool called)
{
	AlterSeqStmt *stmt = makeNode(AlterSeqStmt);
	ParseState *pstate = make_parsestate(NULL);
	Oid			user;
	int			sec_context;

	stmt->sequence = makeRangeVar(get_namespace_name(get_rel_namespace(relid)),
								  get_rel_name(relid), -1);
	stmt->options = list_make1(makeDefElem("restart",
										   (Node *) makeFloat(psprintf(INT64_FORMAT, value)),
										   -1));
	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
	/* its rows in the catalogs follow from the value, which is replicated */
	mtm_unseen_begin_statement();
	PG_TRY();
	{
		(void) AlterSequence(pstate, stmt);
		mtm_unseen_accept();
	}
	PG_FINALLY();
	{
		mtm_unseen_end_statement();
	}
	PG_END_TRY();
	SetUserIdAndSecContext(user, sec_context);
	free_parsestate(pstate);
	CommandCounterIncrement();
	mtm_session_recheck();
	mtm_sequence_set_page(relid, value, called);
}

void
mtm_sequence_record(const char *text)
{
	mtm_concurrent_ddl_record(text);
	mtm_overlap_add_step(text, mtm_txn_seen_now());
}

static void
record_setval(Oid relid, int64 value, bool called)
{
	char	   *name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid));

	mtm_sequence_record(psprintf("SELECT mtm.apply_setval(%s, " INT64_FORMAT ", %s)",
								 quote_literal_cstr(name), value, called ? "true" : "false"));
}

void
mtm_sequence_reset(Oid relid, int64 value, bool called)
{
	MtmSequenceDef def;

	mtm_overlap_begin_step();
	if (mtm_claims_apply() && mtm_table_locks_apply())
		mtm_table_lock(relid, ShareRowExclusiveLock, false);
	/* it travels by its name, as rows do */
	mtm_agree_before_write(relid, true);
	mtm_sequence_def(relid, &def);
	/* let PostgreSQL raise its error */
	if (value < def.min || value > def.max)
		mtm_sequence_set_page(relid, value, called);
	LockRelationOid(relid, ShareRowExclusiveLock);
	record_setval(relid, value, called);
	if (mtm_session_sequence(relid)->gated)
		set_value(relid, value, called);
	else						/* its file is of this transaction already */
		mtm_sequence_set_page(relid, value, called);
	/* other nodes of an asynchronous cluster only move forward */
	if (!mtm_shared->eventual)
		mtm_altered_restarted(relid);
}

static bool
advance_and_record(Oid relid, int64 value, bool called)
{
	if (!mtm_advance_locally(relid, value, called))
		return false;
	record_setval(relid, value, called);
	return true;
}

static Datum
set_and_replicate(Oid relid, int64 value, bool called)
{
	mtm_involved = true;
	if (is_protected(relid))
		PG_RETURN_INT64(value);
	if (!mtm_capture_active() || relid < FirstNormalObjectId ||
		get_rel_relkind(relid) != RELKIND_SEQUENCE || is_refused(relid, false) ||
		get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT ||
		pg_class_aclcheck(relid, GetUserId(), ACL_UPDATE) != ACLCHECK_OK)
		return DirectFunctionCall3(setval3_oid, ObjectIdGetDatum(relid), Int64GetDatum(value),
								   BoolGetDatum(called));

	mtm_agree_before_write(relid, true);
	if (!(mtm_shared->eventual ? advance_and_record : mtm_advance) (relid, value, called))
		mtm_sequence_reset(relid, value, called);
	/* for the next row or iteration */
	mtm_sequence_expect_setval();
	PG_RETURN_INT64(value);
}

static Datum
our_setval(PG_FUNCTION_ARGS)
{
	return set_and_replicate(PG_GETARG_OID(0), PG_GETARG_INT64(1), true);
}

static Datum
our_setval3(PG_FUNCTION_ARGS)
{
	return set_and_replicate(PG_GETARG_OID(0), PG_GETARG_INT64(1), PG_GETARG_BOOL(2));
}

static bool
has_passed(Oid relid, int64 value)
{
	MtmSequenceDef def;
	MtmPosition page;

	mtm_sequence_def(relid, &def);
	mtm_sequence_page(relid, &def, &page);
	return page.exhausted || (def.increment > 0 ? value < page.next : value > page.next);
}

/* apply_setval(sequence regclass, value int8, is_called bool): in the applier */
Datum
mtm_apply_setval(PG_FUNCTION_ARGS)
{
	if (!mtm_applier_take_step())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("mtm.apply_setval() can only be called by the applier"),
				 errhint("Use setval().")));
	if (mtm_shared->eventual)
	{
		MtmAdvance	advance;

		/* forward only.  Sessions draw on while the lock is waited for, so it is asked again then */
		if (has_passed(PG_GETARG_OID(0), PG_GETARG_INT64(1)))
			PG_RETURN_VOID();
		LockRelationOid(PG_GETARG_OID(0), RowExclusiveLock);
		LockRelationOid(PG_GETARG_OID(0), AccessShareLock);
		advance = mtm_advance_to(PG_GETARG_OID(0), PG_GETARG_INT64(1), PG_GETARG_BOOL(2));
		advance.page_only = true;
		if (mtm_block_advance(&advance, true))
			PG_RETURN_VOID();
		LockRelationOid(PG_GETARG_OID(0), ShareRowExclusiveLock);
		if (has_passed(PG_GETARG_OID(0), PG_GETARG_INT64(1)))
			PG_RETURN_VOID();
	}
	set_value(PG_GETARG_OID(0), PG_GETARG_INT64(1), PG_GETARG_BOOL(2));
	PG_RETURN_VOID();
}

/* ---- start ---- */

void
mtm_functions_init(void)
{
	mtm_patch_builtin(F_NEXTVAL, nextval_oid, our_nextval);
	mtm_patch_builtin(F_SETVAL_REGCLASS_INT8, setval_oid, our_setval);
	mtm_patch_builtin(F_SETVAL_REGCLASS_INT8_BOOL, setval3_oid, our_setval3);
	mtm_redirect_add((pg_funcptr_t) nextval, (pg_funcptr_t) our_nextval_by_name);
	mtm_redirect_add((pg_funcptr_t) nextval_internal, (pg_funcptr_t) next_value);
}
