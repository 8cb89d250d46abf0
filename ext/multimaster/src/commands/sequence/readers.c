/*-------------------------------------------------------------------------
 *
 * readers.c
 *		The position that readers of a sequence see.
 *
 * A sequence's page tells only how far this node has counted.  It covers all values that
 * were handed out if this node holds the last block.  Otherwise readers are shown the end
 * of that block.  This file has the functions that read a sequence; scan.c has SELECT.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/xlog.h"
#include "commands/extension.h"
#include "common/int.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

#include "base/compat/patch.h"
#include "base/compat/row.h"
#include "base/compat/sequence.h"
#include "sequence_private.h"

PG_FUNCTION_INFO_V1(mtm_dump_sequence);

/* False if nothing but the page is known about the sequence */
static bool
find_position(Relation rel, MtmPosition *pos)
{
	if (!RelationIsPermanent(rel) || mtm_sequence_is_own(rel) || mtm_shared == NULL)
		return false;
	if (mtm_my_id() != 0)
	{
		if (!mtm_db_is_replicated())
			return false;
	}
	else if (!OidIsValid(get_extension_oid("multimaster", true)) ||
			 (!RecoveryInProgress() && access(MTM_COPIED_FILE, F_OK) != 0))
		return false;
	return mtm_position_of(RelationGetRelid(rel), pos);
}

/* The page of a single server that has handed out all values before the position */
static MtmSequencePage
page_at(const MtmPosition *pos, const MtmSequenceDef *def)
{
	int64		last;

	if (!pos->exhausted && !pg_sub_s64_overflow(pos->next, def->increment, &last) && last >= def->min && last <= def->max)
		return (MtmSequencePage) {.last_value = last,.is_called = true};
	return (MtmSequencePage) {.last_value = pos->next,.is_called = pos->exhausted};
}

static MtmSequencePage
shown_page(Relation rel)
{
	MtmSequenceDef def;
	MtmPosition granted;
	MtmPosition local;
	MtmBlockState state;

	if (!find_position(rel, &granted))
		return mtm_sequence_read_page(rel);
	mtm_sequence_def(RelationGetRelid(rel), &def);
	state = mtm_block_state(rel, &granted);
	local = mtm_position_after(state.page.last_value, state.page.is_called, &def);

	/* moving the page into a new block clears is_called, which only setval() should do */
	if (state.is_last)
		return state.page.is_called || (state.was_set && state.set_to.next == local.next) ? state.page : page_at(&local, &def);
	if (local.next == granted.next && local.exhausted == granted.exhausted)
		return state.page;

	/* a former node counts on without grants, and so does an applier (blocks.c, B6) */
	if (!def.cycle && mtm_position_precedes(&granted, &local, &def) &&
		(mtm_my_id() == 0 || mtm_sequence_of_local_table(RelationGetRelid(rel))))
		return state.page;
	return page_at(&granted, &def);
}

MtmSequencePage
mtm_sequence_shown(Oid relid)
{
	Relation	rel = relation_open(relid, AccessShareLock);
	MtmSequencePage page = shown_page(rel);

	relation_close(rel, AccessShareLock);
	return page;
}

static Datum
our_last_value(PG_FUNCTION_ARGS)
{
	Oid			relid = PG_GETARG_OID(0);
	Datum		theirs = pg_sequence_last_value(fcinfo);
	MtmSequencePage page;

	/* from PostgreSQL 18 on, a missing privilege yields null instead of an error */
	if (get_rel_persistence(relid) != RELPERSISTENCE_PERMANENT ||
		pg_class_aclcheck(relid, GetUserId(), ACL_SELECT | ACL_USAGE) != ACLCHECK_OK)
		return theirs;
	page = mtm_sequence_shown(relid);
	fcinfo->isnull = !page.is_called;
	PG_RETURN_INT64(page.last_value);
}

#ifdef MTM_HAS_SEQUENCE_DATA
/* last_value and is_called, which are null if the sequence cannot be read */
static Datum
our_sequence_data(PG_FUNCTION_ARGS)
{
	Datum		theirs = pg_get_sequence_data(fcinfo);
	HeapTupleHeader tuple = mtm_datum_row(theirs);
	TupleDesc	desc;
	Datum		values[2];
	bool		isnull[2] = {false, false};
	MtmSequencePage page;

	(void) GetAttributeByNum(tuple, 1, &isnull[0]);
	if (isnull[0])
		PG_RETURN_DATUM(theirs);

	page = mtm_sequence_shown(PG_GETARG_OID(0));
	values[0] = Int64GetDatum(page.last_value);
	values[1] = BoolGetDatum(page.is_called);
	desc = lookup_rowtype_tupdesc_copy(HeapTupleHeaderGetTypeId(tuple), HeapTupleHeaderGetTypMod(tuple));
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(desc, values, isnull)));
}
#endif

/* dump_sequence(sequence oid): the same as selecting from the sequence */
Datum
mtm_dump_sequence(PG_FUNCTION_ARGS)
{
	Oid			relid = PG_GETARG_OID(0);
	TupleDesc	desc;
	Datum		values[3];
	bool		isnull[3] = {false, false, false};
	MtmSequencePage page;
	char	   *name = get_rel_name(relid);

	if (get_call_result_type(fcinfo, NULL, &desc) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	if (name == NULL || get_rel_relkind(relid) != RELKIND_SEQUENCE)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("relation with OID %u is not a sequence", relid)));
	if (pg_class_aclcheck(relid, GetUserId(), ACL_SELECT) != ACLCHECK_OK)
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_SEQUENCE, name);

	page = mtm_sequence_shown(relid);
	values[0] = Int64GetDatum(page.last_value);
	values[1] = Int64GetDatum(page.log_cnt);
	values[2] = BoolGetDatum(page.is_called);
	PG_RETURN_DATUM(HeapTupleGetDatum(heap_form_tuple(desc, values, isnull)));
}

void
mtm_readers_init(void)
{
	mtm_patch_builtin(F_PG_SEQUENCE_LAST_VALUE, pg_sequence_last_value, our_last_value);
#ifdef MTM_HAS_SEQUENCE_DATA
	mtm_patch_builtin(F_PG_GET_SEQUENCE_DATA, pg_get_sequence_data, our_sequence_data);
#endif
}
