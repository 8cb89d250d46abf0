/*-------------------------------------------------------------------------
 *
 * divergence.c
 *		Whether this node's applier has stopped, and whether the node is quarantined.
 *
 * A stopped node cannot apply an entry, and waits (replication/applier/stop.c).  That is not stored: after a
 * restart the entry fails again.  A quarantined node is known to differ from the others.  It
 * keeps applying the log, so that it can be compared and repaired.  Both have the state
 * "disabled" and serve no clients, but they store the log and vote in elections.
 *
 * D1. A verdict or a quarantine is in pg_multimaster/divergence before an entry is committed
 *	   because of it.
 * D2. Verdicts remain in the STATUS messages, for members that are down: the odd node, and
 *	   nodes that have yet to reach the entry.  So the consensus worker need not write a file
 *	   when it hears of one.  The applier does that for it.
 * D3. A quarantine ends only with a comparison that began after the last difference that this
 *	   node knows of.  Verdicts from before that comparison no longer concern the node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "storage/spin.h"

#include "base/util/util.h"
#include "divergence.h"
#include "identity.h"

#define AREA_NAME		"multimaster divergence"
#define STATE_FILE		MTM_DIVERGENCE_FILE
#define FILE_VERSION	1

typedef struct State
{
	struct wire_divergence told;
	uint64		quarantined_at; /* entry that caused the quarantine; 0: unknown */
	bool		resumed;		/* see mtm_quarantine_begin() */
	uint64		last_difference;	/* D3 */
	uint64		equal_at;		/* D3 */
} State;

typedef struct Shared
{
	LWLock	   *file_lock;		/* held while the file is written */

	slock_t		mutex;			/* protects the next five */
	State		state;
	uint64		changes;		/* counts those of state that are to be saved */
	uint64		saved;
	bool		stopped;
	MtmResume	request;

	/* Protected by status_lock */
	char		reason[MTM_REASON_MAX]; /* what we last put into mtm_shared->reason */
	bool		resumable;
} Shared;

static Shared *shared = NULL;

static void
area_init(void *memory)
{
	shared = memory;
	SpinLockInit(&shared->mutex);
	shared->file_lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
}

void
mtm_divergence_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Shared), 0, area_init);
	mtm_shared_locks_add(AREA_NAME, 1);
}

static State
read_state(void)
{
	State		state;

	SpinLockAcquire(&shared->mutex);
	state = shared->state;
	SpinLockRelease(&shared->mutex);
	return state;
}

void
mtm_divergence_read(struct wire_divergence *divergence)
{
	*divergence = read_state().told;
}

/* ---- what the status says ---- */

/* With status_lock held.  A reason for which the node has left consensus takes precedence. */
static void
set_reason(MtmCause cause, const char *reason, bool resumable)
{
	if (mtm_shared->reason[0] != '\0' && strcmp(mtm_shared->reason, shared->reason) != 0)
		return;
	strlcpy(shared->reason, reason, sizeof(shared->reason));
	strlcpy(mtm_shared->reason, reason, sizeof(mtm_shared->reason));
	mtm_shared->cause = cause;
	shared->resumable = resumable;
}

static void
show_quarantine(void)
{
	char		reason[MTM_REASON_MAX] = "";
	State		state;

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	state = read_state();
	if (state.told.quarantined && state.quarantined_at == 0)
		snprintf(reason, sizeof(reason), "it is quarantined because file \"%s\" could not be read", STATE_FILE);
	else if (state.told.quarantined)
		snprintf(reason, sizeof(reason), "it is quarantined because its data differs from the other nodes': %s log entry %llu",
				 state.resumed ? "it was resumed after it could not apply" : "a majority could not apply its",
				 (unsigned long long) state.quarantined_at);
	if (!mtm_shared->disabled)
		set_reason(state.told.quarantined ? MTM_CAUSE_OTHER : MTM_CAUSE_NONE, reason, true);
	LWLockRelease(mtm_shared->status_lock);
	mtm_wake_worker();
}

const char *
mtm_divergence_remedy(void)
{
	bool		applies;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	applies = shared->resumable && shared->reason[0] != '\0' && strcmp(mtm_shared->reason, shared->reason) == 0;
	LWLockRelease(mtm_shared->status_lock);
	if (!applies)
		return NULL;
	if (mtm_cause_needs_rebuild(mtm_shared->cause))
		return psprintf("Replace its data with \"mtm node rebuild %d\".", mtm_my_id());
	if (mtm_shared->disabled)
		return psprintf("Remove the cause if you can, then run \"mtm node resume %d\"; or rebuild the node.", mtm_my_id());
	return psprintf("Run \"mtm cluster repair\", then \"mtm node resume %d\"; or rebuild the node.", mtm_my_id());
}

/* ---- the file ---- */

static void
write_file(int node_id, const State *state)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfo(&text, "version = %d\nnode_id = %d\nquarantined = %d\nquarantined_at = %llu\nresumed = %d\nequal_at = %llu\n",
					 FILE_VERSION, node_id, state->told.quarantined, (unsigned long long) state->quarantined_at,
					 state->resumed, (unsigned long long) state->equal_at);
	for (int i = 0; i < state->told.n_verdicts; i++)
	{
		const struct wire_verdict *v = &state->told.verdict[i];

		appendStringInfo(&text, "verdict%d = %llu %llu %d\n",
						 i, (unsigned long long) v->index, (unsigned long long) v->upto, v->odd_node);
	}
	mtm_write_text_file(STATE_FILE, text.data);
	pfree(text.data);
}

static uint64
parse_number(const char *text, const char *key, bool *ok)
{
	const char *value = mtm_find_text_value(text, key);
	unsigned long long number = 0;

	*ok &= value != NULL && sscanf(value, "%llu", &number) == 1;
	return number;
}

static bool
parse_file(const char *text, State *state)
{
	bool		ok = true;

	if (parse_number(text, "version", &ok) != FILE_VERSION)
		return false;
	state->told.quarantined = parse_number(text, "quarantined", &ok) != 0;
	state->quarantined_at = state->last_difference = parse_number(text, "quarantined_at", &ok);
	state->resumed = parse_number(text, "resumed", &ok) != 0;
	state->equal_at = parse_number(text, "equal_at", &ok);
	for (int i = 0; i < WIRE_MAX_VERDICTS; i++)
	{
		const char *value = mtm_find_text_value(text, psprintf("verdict%d", i));
		unsigned long long index;
		unsigned long long upto;
		unsigned	odd_node;

		if (value == NULL)
			break;
		if (sscanf(value, "%llu %llu %u", &index, &upto, &odd_node) != 3 || odd_node > MTM_MAX_NODES)
			return false;
		state->told.verdict[state->told.n_verdicts++] = (struct wire_verdict) {index, upto, odd_node};
	}
	return ok;
}

void
mtm_divergence_load(int node_id, uint64 copied_upto, bool has_file)
{
	const char *text = mtm_read_text_file(STATE_FILE);
	State		state = {0};
	bool		ok = true;

	/* a copy of a data directory has the file of its source */
	if (text != NULL && parse_number(text, "node_id", &ok) != (uint64) node_id && ok)
		text = NULL;
	if (text == NULL && !has_file)
	{
		/* D3: earlier verdicts are about a node that had this ID before */
		state.equal_at = copied_upto;
		write_file(node_id, &state);
	}
	else if (text == NULL || !parse_file(text, &state))
	{
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("file \"%s\" is missing, damaged, or was written by a later release", STATE_FILE),
				 errdetail("This node is quarantined until it has been compared with the others.")));
		state = (State) {.told.quarantined = true};
		if (text == NULL)
			write_file(node_id, &state);
	}
	SpinLockAcquire(&shared->mutex);
	shared->state = state;
	shared->saved = shared->changes;
	shared->stopped = false;
	shared->request = MTM_RESUME_NONE;
	SpinLockRelease(&shared->mutex);
	show_quarantine();
}

/* D1 */
void
mtm_divergence_save(void)
{
	uint64		changes;
	bool		needed;
	State		state;

	SpinLockAcquire(&shared->mutex);
	changes = shared->changes;
	needed = shared->saved != changes;
	SpinLockRelease(&shared->mutex);
	if (!needed || mtm_my_id() == 0)
		return;

	LWLockAcquire(shared->file_lock, LW_EXCLUSIVE);
	state = read_state();
	write_file(mtm_my_id(), &state);
	SpinLockAcquire(&shared->mutex);
	shared->saved = Max(shared->saved, changes);
	SpinLockRelease(&shared->mutex);
	LWLockRelease(shared->file_lock);
}

/* ---- verdicts ---- */

const struct wire_verdict *
mtm_verdict_for(const struct wire_divergence *divergence, uint64 index)
{
	for (int i = 0; i < divergence->n_verdicts; i++)
	{
		if (divergence->verdict[i].index <= index && index <= divergence->verdict[i].upto)
			return &divergence->verdict[i];
	}
	return NULL;
}

void
mtm_divergence_add_verdict(const struct wire_verdict *verdict)
{
	struct wire_divergence *told = &shared->state.told;

	Assert(verdict->index <= verdict->upto);
	SpinLockAcquire(&shared->mutex);
	if (told->n_verdicts == WIRE_MAX_VERDICTS)
		memmove(told->verdict, told->verdict + 1, sizeof(*verdict) * --told->n_verdicts);
	told->verdict[told->n_verdicts++] = *verdict;
	shared->changes++;
	SpinLockRelease(&shared->mutex);
}

/* D2 */
bool
mtm_divergence_listen(const struct order *order)
{
	State	   *state = &shared->state;
	uint64		index = 0;
	bool		begins;
	bool		quarantined;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const struct wire_divergence *says;

		if (mtm_shared->member[id].id == 0)
			continue;
		says = &order_peer(order, id)->status.figures.divergence;
		for (int i = 0; i < says->n_verdicts; i++)
		{
			if (says->verdict[i].odd_node == mtm_my_id())
				index = Max(index, says->verdict[i].index);
		}
	}

	SpinLockAcquire(&shared->mutex);
	state->last_difference = Max(state->last_difference, index);
	begins = index > state->equal_at && !state->told.quarantined;
	if (begins)
	{
		state->told.quarantined = true;
		state->quarantined_at = index;
		shared->changes++;
	}
	quarantined = state->told.quarantined;
	SpinLockRelease(&shared->mutex);

	if (begins)
	{
		show_quarantine();
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("this node has diverged from the other nodes and is quarantined"),
				 errdetail("A majority could not apply its log entry %llu.  See mtm.differences on those nodes.",
						   (unsigned long long) index),
				 errhint("Run \"mtm cluster repair\", then \"mtm node resume %d\".", mtm_my_id())));
	}
	return quarantined;
}

/* ---- a stopped applier ---- */

void
mtm_divergence_set_apply_failures(int count)
{
	SpinLockAcquire(&shared->mutex);
	shared->state.told.apply_failures = Min(count, PG_UINT8_MAX);
	SpinLockRelease(&shared->mutex);
}

void
mtm_divergence_set_unacknowledged(uint32 count)
{
	SpinLockAcquire(&shared->mutex);
	shared->state.told.unacknowledged = count;
	SpinLockRelease(&shared->mutex);
}

void
mtm_divergence_vote(uint64 index, uint32 vote)
{
	SpinLockAcquire(&shared->mutex);
	shared->state.told.stopped_at = index;
	shared->state.told.vote = vote;
	SpinLockRelease(&shared->mutex);
}

void
mtm_divergence_stop(MtmCause cause, const char *reason, bool resumable)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->disabled = true;
	set_reason(cause, reason, resumable);
	LWLockRelease(mtm_shared->status_lock);
	SpinLockAcquire(&shared->mutex);
	shared->stopped = true;
	SpinLockRelease(&shared->mutex);
	mtm_wake_worker();
}

void
mtm_divergence_continue(void)
{
	bool		had_failed;

	SpinLockAcquire(&shared->mutex);
	had_failed = shared->state.told.stopped_at != 0;
	shared->state.told.stopped_at = 0;
	shared->state.told.vote = 0;
	shared->stopped = false;
	shared->request = MTM_RESUME_NONE;
	SpinLockRelease(&shared->mutex);
	if (!had_failed)
		return;
	mtm_shared->disabled = false;
	show_quarantine();
}

uint64
mtm_divergence_request(MtmResume request)
{
	uint64		index;

	SpinLockAcquire(&shared->mutex);
	index = shared->state.told.stopped_at;
	if (index != 0)
		shared->request = request;
	SpinLockRelease(&shared->mutex);
	mtm_wake_applier();
	return index;
}

MtmResume
mtm_divergence_take_request(void)
{
	MtmResume	request;

	SpinLockAcquire(&shared->mutex);
	request = shared->request;
	shared->request = MTM_RESUME_NONE;
	if (request != MTM_RESUME_NONE)
		shared->stopped = false;
	SpinLockRelease(&shared->mutex);
	return request;
}

bool
mtm_divergence_stopped_again(void)
{
	bool		result;

	SpinLockAcquire(&shared->mutex);
	result = shared->stopped && shared->request == MTM_RESUME_NONE;
	SpinLockRelease(&shared->mutex);
	return result;
}

/* ---- quarantine ---- */

void
mtm_quarantine_begin(uint64 index)
{
	State	   *state = &shared->state;

	SpinLockAcquire(&shared->mutex);
	state->told.quarantined = true;
	state->resumed = true;
	state->quarantined_at = index;
	state->last_difference = Max(state->last_difference, index);
	shared->changes++;
	SpinLockRelease(&shared->mutex);
	show_quarantine();
}

bool
mtm_quarantine_may_skip(void)
{
	return read_state().resumed;
}

bool
mtm_quarantine_note_difference(uint64 index)
{
	bool		quarantined;

	SpinLockAcquire(&shared->mutex);
	quarantined = shared->state.told.quarantined;
	if (quarantined)
		shared->state.last_difference = Max(shared->state.last_difference, index);
	SpinLockRelease(&shared->mutex);
	return quarantined;
}

/* D3.  PG_UINT64_MAX overrules all differences that are known so far. */
bool
mtm_quarantine_end(uint64 compared_since)
{
	State	   *state = &shared->state;
	bool		ends;
	bool		remains;

	SpinLockAcquire(&shared->mutex);
	if (compared_since == PG_UINT64_MAX)
		compared_since = state->last_difference;
	ends = state->told.quarantined && compared_since >= state->last_difference;
	if (ends)
	{
		state->told.quarantined = false;
		state->resumed = false;
		state->quarantined_at = 0;
		state->equal_at = Max(state->equal_at, compared_since);
		shared->changes++;
	}
	remains = state->told.quarantined;
	SpinLockRelease(&shared->mutex);

	if (ends)
	{
		show_quarantine();
		ereport(LOG, (errmsg("this node is no longer quarantined")));
	}
	mtm_divergence_save();
	return !remains;
}
