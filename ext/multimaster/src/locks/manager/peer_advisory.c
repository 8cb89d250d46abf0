/*-------------------------------------------------------------------------
 *
 * peer_advisory.c
 *		Asks another node for its advisory locks, over the link between the consensus workers.
 *
 * Job queues and monitoring agents poll pg_locks, which must not cost a login on every node.  The leader cannot answer
 * instead, because it does not know the locks that a node has granted under a cover.
 *
 * A long list takes several questions.  A lock that is held all the while appears in exactly one answer.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/spin.h"
#include "utils/timestamp.h"

#include "base/compat/proc.h"
#include "claims_private.h"

/* A message can get lost when a link breaks for a moment */
#define RESEND_MS	200

typedef struct Slot
{
	slock_t		mutex;
	int			unsent_to;		/* the node that is to get the question, or 0 */
	struct wire_advisory message;	/* the question, until the answer replaces it */
} Slot;

typedef struct Questions
{
	pg_atomic_uint32 any_unsent;
	pg_atomic_uint64 counter;
	Slot		slot[FLEXIBLE_ARRAY_MEMBER];	/* by pgprocno */
} Questions;

static Questions *shared = NULL;

/* ---- a session ---- */

static bool
is_online(int node)
{
	bool		online;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	online = mtm_member_is_online(&mtm_shared->member[node]);
	LWLockRelease(mtm_shared->status_lock);
	return online && mtm_serves();
}

bool
mtm_peer_advisory_ask(int node, struct wire_advisory *page)
{
	Slot	   *slot = &shared->slot[mtm_my_procno];
	const uint64 ctx = mtm_txn_number(pg_atomic_fetch_add_u64(&shared->counter, 1), mtm_my_procno);
	TimestampTz resend_at = 0;

	*page = (struct wire_advisory) {.ctx = ctx,.database = mtm_db_id(),.position = page->position};
	while (is_online(node))
	{
		const TimestampTz now = mtm_steady_time();

		SpinLockAcquire(&slot->mutex);
		if (slot->message.ctx == ctx && slot->message.is_answer)
			*page = slot->message;
		else if (now >= resend_at)
		{
			slot->message = *page;
			slot->unsent_to = node;
		}
		SpinLockRelease(&slot->mutex);
		if (page->is_answer)
			return true;
		if (now >= resend_at)
		{
			resend_at = TimestampTzPlusMilliseconds(now, RESEND_MS);
			(void) pg_atomic_exchange_u32(&shared->any_unsent, 1);
			mtm_wake_worker();
		}
		mtm_wait(RESEND_MS, MTM_WAIT_PEER,.node = node);
	}
	return false;
}

/* ---- the consensus worker ---- */

void
mtm_peer_advisory_send(struct order *order)
{
	if (pg_atomic_read_u32(&shared->any_unsent) == 0 || pg_atomic_exchange_u32(&shared->any_unsent, 0) == 0)
		return;
	for (Slot *slot = shared->slot; slot < shared->slot + mtm_process_count(); slot++)
	{
		struct wire_advisory question;
		int			node;

		if (slot->unsent_to == 0)
			continue;
		SpinLockAcquire(&slot->mutex);
		question = slot->message;
		node = slot->unsent_to;
		slot->unsent_to = 0;
		SpinLockRelease(&slot->mutex);
		order_advisory(order, node, &question);
	}
}

static void
answer(struct order *order, int to, const struct wire_advisory *question)
{
	struct wire_advisory page = {.is_answer = true,.ctx = question->ctx,.database = question->database};
	lock_handle handle = question->position;
	const struct lock_claim *claim;
	bool		kept;

	LWLockAcquire(mtm_claims.lock, LW_SHARED);
	while (page.n < WIRE_MAX_ADVISORY && (claim = lock_scan(mtm_claims.client, &handle, &kept)) != NULL)
	{
		const bool	granted = claim->state == LOCK_HELD && (kept || mtm_claims.pending[claim->owner] != handle);

		/* a request that does not wait is never seen on a single server */
		if (lock_space_is_leased(claim->space) && claim->database == question->database && claim->state <= LOCK_HELD &&
			(granted || (claim->flags & LOCK_TRY) == 0))
			page.lock[page.n++] = (struct wire_advisory_lock)
			{
				mtm_claim_shown_key(claim), claim->space == LOCK_SPACE_ADVISORY_PAIR, claim->mode == CERT_UPDATE, granted
			};
	}
	LWLockRelease(mtm_claims.lock);
	page.position = page.n == WIRE_MAX_ADVISORY ? handle : 0;
	order_advisory(order, to, &page);
}

void
mtm_peer_advisory_receive(struct order *order, int from, const struct wire_advisory *message)
{
	const int	procno = mtm_txn_number_procno(message->ctx);
	Slot	   *slot;

	if (!message->is_answer)
	{
		answer(order, from, message);
		return;
	}
	if (procno >= mtm_process_count())
		return;
	slot = &shared->slot[procno];
	SpinLockAcquire(&slot->mutex);
	if (slot->message.ctx == message->ctx)
	{
		slot->message = *message;
		slot->unsent_to = 0;
	}
	SpinLockRelease(&slot->mutex);
	mtm_wake_procno(procno);
}

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u32(&shared->any_unsent, 0);
	/* an answer to a session from before a restart must not fit */
	pg_atomic_init_u64(&shared->counter, (uint64) mtm_steady_time());
	for (int i = 0; i < mtm_process_count(); i++)
		SpinLockInit(&shared->slot[i].mutex);
}

void
mtm_peer_advisory_init(void)
{
	mtm_shared_area_add("multimaster advisory lock lists", offsetof(Questions, slot), sizeof(Slot), init_memory);
}
