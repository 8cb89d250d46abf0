/*-------------------------------------------------------------------------
 *
 * session.c
 *		What this backend knows about the sequences it uses.
 *
 * S1. What is known about a sequence holds while the backend has a lock on it,
 *	   that is until the end of the transaction; what the transaction itself
 *	   does to a sequence bumps the generation.
 * S2. PostgreSQL keeps CACHE values of a sequence for the session, out of our
 *	   sight.  cached counts them.  If the count is inexact, PostgreSQL may visit
 *	   the page at any of these draws, although at most once.  That visit was
 *	   reserved, but only in the block of that time.  nextval() then reserves for
 *	   every draw, until it has seen a visit.
 * S3. An entry may be removed between transactions, because a new one has an inexact count.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_sequence.h"
#include "commands/sequence.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/fmgrprotos.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "base/compat/proc.h"
#include "base/compat/sequence.h"
#include "sequence_private.h"

/* With more entries than this, those that the transaction has not used are removed */
#define KEPT_SEQUENCES	64

static HTAB *sequences = NULL;
static uint64 generation = 1;
static LocalTransactionId grown_in = InvalidLocalTransactionId;

void
mtm_session_recheck(void)
{
	generation++;
}

static void
lose_count(MtmSessionSequence *seq)
{
	seq->cached = 0;
	seq->inexact = true;
}

void
mtm_session_drop_cached(Oid relid)
{
	HASH_SEQ_STATUS scan;
	MtmSessionSequence *seq;

	if (sequences == NULL)
		return;
	if (OidIsValid(relid))
	{
		seq = hash_search(sequences, &relid, HASH_FIND, NULL);
		if (seq != NULL)
			lose_count(seq);
		return;
	}
	hash_seq_init(&scan, sequences);
	while ((seq = hash_seq_search(&scan)) != NULL)
		lose_count(seq);
}

/* S3 */
void
mtm_session_end_transaction(void)
{
	HASH_SEQ_STATUS scan;
	MtmSessionSequence *seq;

	if (LocalTransactionIdIsValid(grown_in) && hash_get_num_entries(sequences) > KEPT_SEQUENCES)
	{
		hash_seq_init(&scan, sequences);
		while ((seq = hash_seq_search(&scan)) != NULL)
		{
			if (seq->lxid != grown_in)
				(void) hash_search(sequences, &seq->relid, HASH_REMOVE, NULL);
		}
	}
	grown_in = InvalidLocalTransactionId;
}

void
mtm_sequence_def_of(HeapTuple tuple, MtmSequenceDef *def)
{
	Form_pg_sequence form = (Form_pg_sequence) GETSTRUCT(tuple);

	def->increment = form->seqincrement;
	def->min = form->seqmin;
	def->max = form->seqmax;
	def->cache = form->seqcache;
	def->cycle = form->seqcycle;
}

void
mtm_sequence_def(Oid relid, MtmSequenceDef *def)
{
	HeapTuple	tuple = SearchSysCache1(SEQRELID, ObjectIdGetDatum(relid));

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for sequence %u", relid);
	mtm_sequence_def_of(tuple, def);
	ReleaseSysCache(tuple);
}

bool
mtm_sequence_of_local_table(Oid relid)
{
	Oid			table;
	int32		column;
	HeapTuple	tuple;
	Form_pg_class form;
	char	   *nspname;
	bool		local;

	if (!sequenceIsOwned(relid, DEPENDENCY_AUTO, &table, &column) && !sequenceIsOwned(relid, DEPENDENCY_INTERNAL, &table, &column))
		return false;
	/* nextval() must not wait for a lock on the table */
	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(table));
	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_class) GETSTRUCT(tuple);
	nspname = get_namespace_name(form->relnamespace);
	local = form->relkind == RELKIND_RELATION && mtm_relation_kind(form, nspname) != MTM_RELATION_CAPTURED;
	ReleaseSysCache(tuple);
	if (nspname != NULL)
		pfree(nspname);
	return local;
}

bool
mtm_sequence_is_own(Relation rel)
{
	return rel->rd_createSubid != InvalidSubTransactionId ||
		mtm_rel_first_file_subid(rel) != InvalidSubTransactionId;
}

/*
 * May this transaction draw without blocks?  In an asynchronous cluster the page is not behind what other
 * nodes have drawn, and they may go on: so only from a sequence that begins anew on all of them.
 */
static bool
runs_free(Relation rel)
{
	if (!mtm_sequence_is_own(rel))
		return false;
	return !mtm_shared->eventual || mtm_am_applier || rel->rd_createSubid != InvalidSubTransactionId ||
		mtm_altered_is_restarted(RelationGetRelid(rel));
}

static void
look_up(MtmSessionSequence *seq)
{
	ResourceOwner save = CurrentResourceOwner;
	Relation	rel;

	seq->gated = false;
	seq->looked_up_at = mtm_steady_time();
	seq->newest.statement = 0;
	if (seq->relid < FirstNormalObjectId || get_rel_relkind(seq->relid) != RELKIND_SEQUENCE)
		return;					/* PostgreSQL says what is wrong with it */

	/* as nextval() does: the lock outlives a subtransaction's rollback */
	CurrentResourceOwner = TopTransactionResourceOwner;
	LockRelationOid(seq->relid, RowExclusiveLock);
	CurrentResourceOwner = save;
	rel = try_relation_open(seq->relid, NoLock);
	if (rel == NULL)
		return;
	if (rel->rd_rel->relkind == RELKIND_SEQUENCE &&
		rel->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT &&
		!runs_free(rel))
	{
		seq->gated = true;
		if (seq->file != rel->rd_rel->relfilenode)
		{
			lose_count(seq);
			seq->last.lxid = InvalidLocalTransactionId;
		}
		seq->file = rel->rd_rel->relfilenode;
		mtm_sequence_def(seq->relid, &seq->def);
	}
	else
		lose_count(seq);
	relation_close(rel, NoLock);
}

MtmSessionSequence *
mtm_session_sequence(Oid relid)
{
	MtmSessionSequence *seq;
	bool		found;

	if (sequences == NULL)
	{
		HASHCTL		ctl = {0};

		ctl.keysize = sizeof(Oid);
		ctl.entrysize = sizeof(MtmSessionSequence);
		sequences = hash_create("multimaster sequences", 64, &ctl, HASH_ELEM | HASH_BLOBS);
	}
	seq = hash_search(sequences, &relid, HASH_ENTER, &found);
	if (!found)
	{
		memset(seq, 0, sizeof(*seq));
		seq->relid = relid;
		grown_in = mtm_proc_lxid(MyProc);
	}
	if (seq->lxid != mtm_proc_lxid(MyProc) || seq->generation != generation)
	{
		seq->lxid = InvalidLocalTransactionId;
		look_up(seq);
		seq->lxid = mtm_proc_lxid(MyProc);
		seq->generation = generation;
	}
	return seq;
}

const MtmSessionSequence *
mtm_session_find(Oid relid)
{
	return sequences != NULL ? hash_search(sequences, &relid, HASH_FIND, NULL) : NULL;
}

void
mtm_session_note_value(MtmSessionSequence *seq, int64 value, bool called, bool drawn)
{
	seq->last.lxid = seq->lxid;
	seq->last.xmax = ActiveSnapshotSet() ? GetActiveSnapshot()->xmax : InvalidTransactionId;
	seq->last.value = value;
	seq->last.called = called;
	seq->last.drawn = drawn;
}

HeapTuple
mtm_sequence_read_tuple(Relation rel)
{
	/* there is only one version of the row */
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, SnapshotAny, 0, NULL);
	HeapTuple	tuple = heap_copytuple(systable_getnext(scan));

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "sequence \"%s\" has no row", RelationGetRelationName(rel));
	systable_endscan(scan);
	return tuple;
}

MtmSequencePage
mtm_sequence_read_page(Relation rel)
{
	HeapTuple	tuple = mtm_sequence_read_tuple(rel);
	MtmSequencePage page = {0};

	memcpy(&page, GETSTRUCT(tuple), MTM_SEQUENCE_PAGE_BYTES);
	heap_freetuple(tuple);
	return page;
}

void
mtm_sequence_page(Oid relid, const MtmSequenceDef *def, MtmPosition *pos)
{
	Relation	rel = relation_open(relid, AccessShareLock);
	MtmSequencePage page = mtm_sequence_read_page(rel);

	relation_close(rel, AccessShareLock);
	*pos = mtm_position_after(page.last_value, page.is_called, def);
}

void
mtm_sequence_set_page(Oid relid, int64 value, bool called)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
	/* by its address: the entry for SQL leads to our own function */
	DirectFunctionCall3(setval3_oid, ObjectIdGetDatum(relid), Int64GetDatum(value),
						BoolGetDatum(called));
	SetUserIdAndSecContext(user, sec_context);
	mtm_session_drop_cached(relid);
}
