/*-------------------------------------------------------------------------
 *
 * loan_queues.c
 *		Carries requests for sequence values, and their answers, to and from the consensus worker.
 *
 * A message may be lost, for example if a queue is full.  But an answer is used at most once,
 * and only for its own request, whose number is not repeated even after a restart.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "base/launcher/launcher.h"
#include "consensus/commit_order/turn.h"
#include "sequence_private.h"

#define QUEUE_LENGTH	256
#define NODE_BIT(id)	((uint32) 1 << (id))

typedef struct Queue
{
	slock_t		mutex;
	uint32		taken;
	uint32		added;
	struct
	{
		int			node;		/* 0: taken out of order */
		TimestampTz added_at;
		struct wire_loan loan;
	}			item[QUEUE_LENGTH];
} Queue;

/* A session's current request */
typedef struct Slot
{
	slock_t		mutex;
	uint32		awaited;		/* nodes */
	int			from;
	struct wire_loan answer;	/* the best so far */
} Slot;

typedef struct LoansShared
{
	pg_atomic_uint64 counter;
	Queue		outgoing;
	Queue		requests;		/* of other nodes */
	Slot		slot[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} LoansShared;

static LoansShared *shared = NULL;

static void
enqueue(Queue *queue, int node, const struct wire_loan *loan)
{
	const TimestampTz now = mtm_steady_time();

	SpinLockAcquire(&queue->mutex);
	/* the oldest may be for a database that has been dropped */
	if (queue->added - queue->taken == QUEUE_LENGTH)
		queue->taken++;
	queue->item[queue->added % QUEUE_LENGTH].node = node;
	queue->item[queue->added % QUEUE_LENGTH].added_at = now;
	queue->item[queue->added++ % QUEUE_LENGTH].loan = *loan;
	SpinLockRelease(&queue->mutex);
}

/* Takes the oldest message, of one database unless that is NULL.  Returns the node, or 0 if there is none. */
static int
dequeue(Queue *queue, const MtmDatabaseId *database, struct wire_loan *loan, TimestampTz *added_at)
{
	int			node = 0;

	SpinLockAcquire(&queue->mutex);
	for (uint32 i = queue->taken; node == 0 && i != queue->added; i++)
	{
		if (database != NULL && queue->item[i % QUEUE_LENGTH].loan.database != *database)
			continue;
		node = queue->item[i % QUEUE_LENGTH].node;
		if (node != 0)
			*loan = queue->item[i % QUEUE_LENGTH].loan;
		if (added_at != NULL)
			*added_at = queue->item[i % QUEUE_LENGTH].added_at;
		queue->item[i % QUEUE_LENGTH].node = 0;
	}
	while (queue->taken != queue->added && queue->item[queue->taken % QUEUE_LENGTH].node == 0)
		queue->taken++;
	SpinLockRelease(&queue->mutex);
	return node;
}

/* ---- the borrower ---- */

static uint32
other_nodes(void)
{
	uint32		nodes = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_shared->member[id].id != 0 && !mtm_shared->member[id].referee && id != mtm_my_id())
			nodes |= NODE_BIT(id);
	}
	LWLockRelease(mtm_shared->status_lock);
	return nodes;
}

struct wire_loan
mtm_loan_ask(struct wire_loan request, int *node, TimestampTz deadline)
{
	Slot	   *slot = &shared->slot[mtm_my_procno];
	const uint32 nodes = *node != 0 ? NODE_BIT(*node) : other_nodes();

	request.database = mtm_db_id();
	request.ctx = mtm_txn_number(pg_atomic_fetch_add_u64(&shared->counter, 1), mtm_my_procno);
	SpinLockAcquire(&slot->mutex);
	slot->awaited = nodes;
	slot->answer = (struct wire_loan) {.what = WIRE_LOAN_NONE,.ctx = request.ctx};
	SpinLockRelease(&slot->mutex);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (nodes & NODE_BIT(id))
			enqueue(&shared->outgoing, id, &request);
	}
	mtm_wake_worker();

	mtm_wait_restart(MTM_WAIT_SEQUENCE);
	for (;;)
	{
		long		left_ms = TimestampDifferenceMilliseconds(mtm_steady_time(), deadline);
		Slot		copy;

		SpinLockAcquire(&slot->mutex);
		copy = *slot;
		SpinLockRelease(&slot->mutex);
		*node = copy.from;
		if (copy.awaited == 0)
			return copy.answer;
		if (left_ms == 0)
			return (struct wire_loan) {.what = WIRE_LOAN_REFUSED};
		mtm_wait(left_ms, MTM_WAIT_SEQUENCE);
	}
}

/* ---- the lender ---- */

int
mtm_loan_next_request(struct wire_loan *request, TimestampTz *arrived_at)
{
	const MtmDatabaseId database = mtm_db_id();

	return dequeue(&shared->requests, &database, request, arrived_at);
}

void
mtm_loan_answer(int to, const struct wire_loan *answer)
{
	enqueue(&shared->outgoing, to, answer);
	mtm_wake_worker();
}

/* ---- the consensus worker ---- */

static void
take_answer(int from, const struct wire_loan *answer)
{
	const int	procno = mtm_txn_number_procno(answer->ctx);
	Slot	   *slot;
	bool		done = false;

	if (procno >= mtm_process_count())
		return;
	slot = &shared->slot[procno];
	SpinLockAcquire(&slot->mutex);
	if (slot->answer.ctx == answer->ctx && (slot->awaited & NODE_BIT(from)))
	{
		if (answer->what > slot->answer.what)
		{
			slot->answer = *answer;
			slot->from = from;
		}
		/* once the holder has answered, a slow node must not delay us */
		slot->awaited &= answer->what >= WIRE_LOAN_SPENT ? 0 : ~NODE_BIT(from);
		done = slot->awaited == 0;
	}
	SpinLockRelease(&slot->mutex);
	if (done)
		mtm_wake_procno(procno);
}

void
mtm_loan_receive(int from, const struct wire_loan *loan)
{
	const Oid	database = mtm_db_oid(loan->database);

	if (loan->what >= WIRE_LOAN_NONE)
		take_answer(from, loan);
	else if (!OidIsValid(database))
		mtm_loan_answer(from, &(struct wire_loan) {.what = WIRE_LOAN_NONE,.ctx = loan->ctx});
	else
	{
		enqueue(&shared->requests, from, loan);
		mtm_launcher_wake(MTM_WORKER_SEQUENCES, database);
	}
}

void
mtm_loans_send(struct order *order, uint64 now_ms)
{
	struct wire_loan loan;

	for (int to; (to = dequeue(&shared->outgoing, NULL, &loan, NULL)) != 0;)
	{
		bool		silent = now_ms >= order_peer(order, to)->heard_ms + mtm_heartbeat_recv_timeout;

		if ((silent || !order_loan(order, to, &loan)) && loan.what < WIRE_LOAN_NONE)
			take_answer(to, &(struct wire_loan) {.what = WIRE_LOAN_REFUSED,.ctx = loan.ctx});
	}
}

/* ---- start ---- */

static void
init_memory(void *memory)
{
	uint64		start;

	if (!pg_strong_random(&start, sizeof(start)))
		start = (uint64) mtm_steady_time();
	shared = memory;
	pg_atomic_init_u64(&shared->counter, start);
	SpinLockInit(&shared->outgoing.mutex);
	SpinLockInit(&shared->requests.mutex);
	for (int i = 0; i < mtm_process_count(); i++)
		SpinLockInit(&shared->slot[i].mutex);
}

void
mtm_loan_queues_init(void)
{
	mtm_shared_area_add("multimaster sequence loans", offsetof(LoansShared, slot), sizeof(Slot), init_memory);
}
