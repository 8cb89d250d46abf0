/*-------------------------------------------------------------------------
 *
 * overrun.c
 *		Has this node used values of a sequence that the cluster never granted?
 *
 * That happens if a server is used without the library.  The cluster would
 * return those values again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "commands/sequence.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "sequence_private.h"

/* SEQ_LOG_VALS: recovery advances a sequence by up to this many values */
#define LOGGED_AHEAD	32

static bool
is_overrun(Relation rel, int64 *last_value)
{
	MtmBlockState state = mtm_block_state(rel, NULL);
	MtmSequencePage page = state.page;
	HeapTuple	row = SearchSysCacheCopy1(SEQRELID, ObjectIdGetDatum(RelationGetRelid(rel)));
	MtmSequenceDef def;
	MtmPosition position;
	MtmGrant	skipped;

	if (row == NULL)
		elog(ERROR, "cache lookup failed for sequence %u", RelationGetRelid(rel));
	mtm_sequence_def_of(row, &def);

	/* read after the page, so that it includes the grant that the page is in */
	if (def.cycle || !page.is_called ||
		!mtm_position_peek(get_namespace_name(RelationGetNamespace(rel)), RelationGetRelationName(rel), &position))
		return false;

	/* an applier moves the page before it commits the position */
	if (state.was_set && mtm_position_precedes(&position, &state.set_to, &def))
		position = state.set_to;

	/* only nextval() leaves a count; otherwise ALTER SEQUENCE or recovery may have written the page */
	if (page.log_cnt == 0)
	{
		/* after a change of direction or NO CYCLE, a page can be anywhere until its node gets a block */
		if (row->t_data->t_infomask & HEAP_UPDATED)
			return false;
		(void) mtm_position_take(&position, &def, LOGGED_AHEAD, &skipped);
	}

	/* PostgreSQL fills its cache without regard to the end of the block */
	if (def.cache > 1)
		(void) mtm_position_take(&position, &def, def.cache - 1, &skipped);
	*last_value = page.last_value;
	return !position.exhausted && (def.increment > 0 ? page.last_value >= position.next : page.last_value <= position.next);
}

bool
mtm_sequence_overrun(Oid relid, int64 *last_value)
{
	/* nextval()'s lock, which keeps a backward setval() and ALTER SEQUENCE out */
	Relation	rel = try_relation_open(relid, RowExclusiveLock);
	bool		overrun;

	if (rel == NULL)
		return false;
	overrun = rel->rd_rel->relkind == RELKIND_SEQUENCE && RelationIsPermanent(rel) &&
		is_overrun(rel, last_value) && !mtm_sequence_of_local_table(relid); /* blocks.c, B6 */
	relation_close(rel, NoLock);
	return overrun;
}
