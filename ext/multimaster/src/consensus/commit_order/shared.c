/*-------------------------------------------------------------------------
 *
 * shared.c
 *		The shared memory of the turn.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "turn.h"

#define PROPOSALS_BYTES		(8 * 1024 * 1024)
#define LEAST_QUEUE			1024

/* See mtm_ring_max_frame() */
StaticAssertDecl(sizeof(MtmProposal) + WIRE_MAX_LOGGED <= PROPOSALS_BYTES / 4,
				 "the largest proposal must fit into the queue");
StaticAssertDecl(MTM_FRAGMENT_BYTES <= WIRE_MAX_PAYLOAD, "a fragment must fit into an entry");

MtmTurn    *mtm_turn = NULL;

static uint32
queue_size(void)
{
	uint32		n = LEAST_QUEUE;

	while (n < (uint32) mtm_process_count() * 4)
		n *= 2;
	return n;
}

/* Behind the struct: slots, reads, queue and proposals */
static void
init_memory(void *memory)
{
	char	   *rest = (char *) memory + MAXALIGN(sizeof(MtmTurn));
	MtmTurn    *t = memory;

	SpinLockInit(&t->mutex);
	SpinLockInit(&t->read_mutex);
	pg_atomic_init_u64(&t->applied, 0);
	pg_atomic_init_u64(&t->next_number, 1);
	pg_atomic_init_u32(&t->orphaned, 0);
	pg_atomic_init_u32(&t->given_up, 0);
	pg_atomic_init_u32(&t->may_stream, 0);
	pg_atomic_init_u32(&t->group.room, 0);
	SpinLockInit(&t->group.mutex);
	pg_atomic_init_u64(&t->applied_all, 0);
	ConditionVariableInit(&t->applied_all_cv);
	pg_atomic_init_u64(&t->early_all, 0);
	ConditionVariableInit(&t->early_all_cv);
	pg_atomic_init_u32(&t->applied_waiters, 0);
	pg_atomic_init_u64(&t->wait_all_upto, 0);
	pg_atomic_init_u32(&t->reads_asked, 0);
	pg_atomic_init_u64(&t->next_read_ctx, 1);

	t->n_slots = mtm_process_count();
	t->slots = (MtmTxnSlot *) rest;
	rest += MAXALIGN(t->n_slots * sizeof(MtmTxnSlot));
	for (int i = 0; i < t->n_slots; i++)
		SpinLockInit(&t->slots[i].mutex);
	t->reads = (MtmReadSlot *) rest;
	rest += MAXALIGN(t->n_slots * sizeof(MtmReadSlot));
	t->queue_size = queue_size();
	t->queue = (MtmTurnEntry *) rest;
	rest += MAXALIGN(t->queue_size * sizeof(MtmTurnEntry));
	t->proposals = (MtmRing *) rest;
	mtm_ring_init(t->proposals, PROPOSALS_BYTES);
	mtm_turn = t;
}

void
mtm_turn_init(void)
{
	/* the queue has less than eight times as many places, or LEAST_QUEUE */
	mtm_shared_area_add("multimaster turn",
						MAXALIGN(sizeof(MtmTurn)) + LEAST_QUEUE * sizeof(MtmTurnEntry) +
						mtm_ring_size(PROPOSALS_BYTES),
						MAXALIGN(sizeof(MtmTxnSlot)) + MAXALIGN(sizeof(MtmReadSlot)) +
						8 * sizeof(MtmTurnEntry), init_memory);
	mtm_group_init();
	mtm_window_init();
	mtm_reads_init();
	mtm_read_lease_init();
	mtm_sleepers_init();
	mtm_snapshot_index_init();
}
