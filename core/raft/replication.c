/*-------------------------------------------------------------------------
 *
 * replication.c
 *		APPEND and its answers, windows, commit index (dissertation 3.5, 3.6).
 *
 * A peer is either being probed or streamed to.  Probing: empty APPENDs, one
 * at every heartbeat and after every refusal, until the place is found up to
 * which the two logs agree.  Streaming: entries go out up to the window without
 * waiting for answers.  A heartbeat while streaming claims the place after the
 * last entry sent, so a lost message shows as a refusal and a lost answer is
 * made good by the heartbeat's; no timer guesses.
 *
 * Refusals: the follower names the last place before the refused one where its
 * term is not above the leader's (hint, with its term there); the leader goes
 * on where its own term is not above that.  Each such step passes a whole term.
 *
 * What a follower may count on: everything up to "verified" agrees with this
 * leader's log.  It never answers for, nor commits, anything above (R2, R3).
 * Committed entries are never replaced; history.c handles a difference there.
 *
 * Who counts the majority does not matter, so a follower may: COMMIT_IF tells
 * it up to where the others' disks are enough with its own.  It then follows
 * the leader's rules: durable entries only, within this term, and from an entry
 * of this term on (R5).
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "raft_internal.h"

#define ENTRY_OVERHEAD	16		/* counted against the window per entry */

/*
 * Largest index in low .. high whose term is not above "term"; low if there is
 * none.  Terms never fall along a log.
 */
static uint64_t
last_with_term_at_most(const struct raft *r, uint64_t low, uint64_t high, uint64_t term)
{
	while (low < high)
	{
		const uint64_t mid = low + (high - low + 1) / 2;

		if (raft_log_term(r, mid) <= term)
			low = mid;
		else
			high = mid - 1;
	}
	return low;
}

/* ---- what the leader knows of a peer ---- */

static void
drop_flights(struct raft_progress *p)
{
	p->flight_head = 0;
	p->flight_n = 0;
	p->inflight_bytes = 0;
	p->inflight_msgs = 0;
}

/* Find out again where we are; says so at once */
static void
probe_from(struct raft_progress *p, uint64_t next)
{
	p->next = next;
	p->probing = true;
	p->sent_round = 0;
	p->sent_commit = raft_min(p->sent_commit, p->match);
	drop_flights(p);
}

/*
 * The link is new, and perhaps the peer's life (a learner may return empty):
 * what it once acknowledged is a good guess, no more.
 */
void
raft_progress_probe(struct raft_progress *p)
{
	const uint64_t next = p->match > 0 ? p->match + 1 : p->next;

	p->match = 0;
	p->match_round = 0;
	p->caught_up = false;
	probe_from(p, next);
}

/* Keeps only "connected" */
void
raft_progress_reset(struct raft *r, uint8_t id, uint64_t now_ms)
{
	struct raft_progress *p = &r->progress[id];

	p->match = 0;
	p->rebuild = false;
	p->leaving = false;
	p->leaving_index = 0;
	p->sent_commit = 0;
	p->commit_if = 0;
	p->acked_round = 0;
	p->match_round = 0;
	p->short_round = 0;
	p->last_ack_ms = now_ms;
	p->caught_up = false;
	p->stretch_end = r->last_index;
	p->stretch_start_ms = now_ms;
	probe_from(p, r->last_index + 1);
}

static bool
tracked(const struct raft *r, uint8_t id)
{
	return raft_valid_id(id) && id != r->opt.id &&
		(r->progress[id].leaving || raft_kind_in(&r->config, id) != 0);
}

static void
free_flights(struct raft_progress *p, uint64_t match)
{
	while (p->flight_n > 0 && p->flight[p->flight_head].last <= match)
	{
		p->inflight_bytes -= p->flight[p->flight_head].bytes;
		p->inflight_msgs--;
		p->flight_head = (p->flight_head + 1) % RAFT_FLIGHTS;
		p->flight_n--;
	}
}

static bool
window_open(const struct raft *r, const struct raft_progress *p)
{
	return p->inflight_msgs < r->opt.max_inflight_msgs && p->flight_n < RAFT_FLIGHTS &&
		p->inflight_bytes < r->opt.max_inflight_bytes;
}

/* 4.2.1: stretches of catching up, each to where the log's end was when it began */
static void
note_stretch(struct raft *r, struct raft_progress *p, uint64_t now_ms)
{
	if (p->match < p->stretch_end)
		return;
	p->caught_up = now_ms - p->stretch_start_ms < r->opt.election_timeout_ms;
	p->stretch_end = r->last_index;
	p->stretch_start_ms = now_ms;
}

/* ---- leader: sending ---- */

/*
 * Who has its own removal does not stand, nor does it vote for a log without it.  Were it the
 * only one, the others would lack its vote.  So it gets that entry when it is committed.
 */
static uint64_t
last_to_send(const struct raft *r, const struct raft_progress *p)
{
#ifndef MUTATE_REMOVAL_BEFORE_COMMIT
	if (p->leaving && r->commit < p->leaving_index)
		return p->leaving_index - 1;
#endif
	return r->last_index;
}

bool
raft_next_send(struct raft *r, uint8_t peer, struct raft_send *send)
{
	struct raft_progress *p;
	uint64_t	first;
	bool		entries;

	if (r->role != RAFT_LEADER || !tracked(r, peer) || !r->progress[peer].connected)
		return false;
	p = &r->progress[peer];

	/* Forgotten since: it may have them from elsewhere; if not, it refuses */
	first = raft_log_first(r);
	if (p->next < first)
		probe_from(p, first);

	entries = !p->probing && p->next <= last_to_send(r, p) && window_open(r, p);
	if (!entries && p->sent_round >= r->round &&
		(p->probing || raft_min(r->commit, p->next - 1) <= p->sent_commit))
		return false;

	send->to = peer;
	send->from = p->next;
	send->upto = entries ? last_to_send(r, p) : p->next - 1;
	send->max_bytes = entries ?
		(uint32_t) raft_min(r->opt.max_append_bytes, r->opt.max_inflight_bytes - p->inflight_bytes) : 0;
	return true;
}

void
raft_sent(struct raft *r, const struct raft_send *send, const struct raft_entry *entries,
		  unsigned n, struct raft_msg *msg)
{
	struct raft_progress *p = &r->progress[send->to];
	const uint64_t prev = send->from - 1;
	uint64_t	bytes = 0;

	memset(msg, 0, sizeof(*msg));
	msg->type = RAFT_MSG_APPEND;
	msg->from = r->opt.id;
	msg->to = send->to;
	msg->term = r->term;
	msg->prev_index = prev;
	msg->prev_term = raft_log_term(r, prev);
	msg->commit = r->commit;
	msg->round = r->round;
	msg->n_entries = n;
	msg->entries = n > 0 ? entries : NULL;

	if (n > 0)
	{
		const unsigned slot = (p->flight_head + p->flight_n) % RAFT_FLIGHTS;

		for (unsigned i = 0; i < n; i++)
			bytes += (uint64_t) entries[i].len + ENTRY_OVERHEAD;
		bytes = raft_min(bytes, UINT32_MAX - p->inflight_bytes);
		p->flight[slot].last = prev + n;
		p->flight[slot].bytes = (uint32_t) bytes;
		p->flight_n++;
		p->inflight_msgs++;
		p->inflight_bytes += (uint32_t) bytes;
		p->next = prev + n + 1;
	}
#ifndef MUTATE_READ_BY_SHORT_MATCH
	/* One that has started anew answers for no more than this, whatever its disk has */
	if (prev + n < p->commit_if)
		p->short_round = r->round;
#endif
	p->sent_round = r->round;
	r->round_sent = true;
	p->sent_commit = raft_max(p->sent_commit, raft_min(r->commit, prev + n));

	/* It has been told of its removal: that was all it was kept for */
	if (p->leaving && !p->probing && p->sent_commit >= p->leaving_index)
		p->leaving = false;
}

bool
raft_commit_if(struct raft *r, uint8_t peer, uint64_t awaited, struct raft_msg *msg)
{
	struct raft_progress *p;
	uint64_t	index;

	if (r->role != RAFT_LEADER || !tracked(r, peer))
		return false;
	p = &r->progress[peer];
	if (!p->connected || p->probing || awaited <= p->sent_commit)
		return false;
	index = raft_min(raft_quorum_match_with(r, peer, p->next - 1), p->next - 1);
	if (index < awaited || index < r->term_start)
		return false;

	memset(msg, 0, sizeof(*msg));
	msg->type = RAFT_MSG_COMMIT_IF;
	msg->from = r->opt.id;
	msg->to = peer;
	msg->term = r->term;
	msg->commit = index;
	p->commit_if = raft_max(p->commit_if, index);
	r->commit_if = raft_max(r->commit_if, index);
	/* It needs no other news of these; if this is lost, a heartbeat brings them */
	p->sent_commit = index;
	return true;
}

/* ---- leader: answers ---- */

/*
 * Commit what a majority, we included, has on disk; only from the no-op of
 * this term on, older entries follow with it (R5).
 */
void
raft_advance_commit(struct raft *r)
{
	uint64_t	index = raft_quorum_figure(r, RAFT_FIGURE_MATCH, r->durable);
	bool		own_term = index >= r->term_start;

#ifdef MUTATE_COMMIT_PRIOR_TERM
	own_term = true;
#endif
#ifdef MUTATE_COUNT_UNSYNCED
	index = raft_quorum_figure(r, RAFT_FIGURE_MATCH, r->last_index);
#endif
	if (own_term && index > r->commit)
		r->commit = index;
}

static void
handle_refusal(struct raft *r, struct raft_progress *p, const struct raft_msg *msg,
			   struct raft_output *out)
{
	const uint64_t first = raft_log_first(r);
	const uint64_t low = raft_max(p->match, first - 1);
	uint64_t	agree;

	/* Answers an older message: since then it has said more, or is asked for less */
	if (msg->hint < p->match || msg->hint + 1 >= p->next)
		return;
	if (msg->hint + 1 < first && p->probing && p->next <= first)
	{
		struct raft_msg rebuild;

		p->rebuild = true;
		memset(&rebuild, 0, sizeof(rebuild));
		rebuild.type = RAFT_MSG_REBUILD;
		rebuild.term = r->term;
		rebuild.first_index = first;
		raft_send(r, out, msg->from, &rebuild);
		return;
	}
	agree = msg->hint <= low ? low : last_with_term_at_most(r, low, msg->hint, msg->match);
	probe_from(p, agree + 1);
}

void
raft_handle_append_reply(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
						 struct raft_output *out)
{
	struct raft_progress *p;

	if (r->role != RAFT_LEADER || !tracked(r, msg->from) || msg->round > r->round ||
		(msg->success ? msg->match > r->last_index : msg->hint > r->last_index))
		return;
	p = &r->progress[msg->from];
	p->last_ack_ms = now_ms;
	p->acked_round = raft_max(p->acked_round, msg->round);

	if (msg->success)
	{
		p->rebuild = false;
		p->probing = false;
		if (msg->round > p->short_round)
			p->match_round = raft_max(p->match_round, msg->round);
		if (msg->match > p->match)
		{
			p->match = msg->match;
			free_flights(p, p->match);
			p->next = raft_max(p->next, p->match + 1);
			raft_advance_commit(r);
		}
		note_stretch(r, p, now_ms);
	}
	else
		handle_refusal(r, p, msg, out);

	raft_answer_reads(r, out);
	raft_maybe_hand_over(r, now_ms, out);
	raft_maybe_timeout_now(r, out);
}

/* ---- follower ---- */

/* What no leader would ever send, whatever the state here */
bool
raft_append_is_sane(const struct raft_msg *msg)
{
	struct raft_config config;
	uint64_t	term = msg->prev_term;

	if ((msg->prev_index == 0) != (msg->prev_term == 0) ||
		msg->prev_index > UINT64_MAX / 2 || msg->prev_term > msg->term ||
		(msg->n_entries > 0 && msg->entries == NULL))
		return false;
	for (unsigned i = 0; i < msg->n_entries; i++)
	{
		const struct raft_entry *e = &msg->entries[i];

		if (e->term == 0 || e->term < term || e->term > msg->term || e->type > RAFT_ENTRY_DATA ||
			(e->len > 0 && e->data == NULL))
			return false;
		if (e->type == RAFT_ENTRY_CONFIG &&
			(raft_config_decode(&config, e->data, e->len) == 0 || !raft_config_sane(&config)))
			return false;
		term = e->term;
	}
	return true;
}

/* Count the majority with our own disk */
static void
commit_if_durable(struct raft *r)
{
	const uint64_t index = raft_min(r->commit_if, raft_min(r->verified, r->durable));
	bool		own_term;

	if (index <= r->commit)
		return;
	own_term = raft_log_term(r, index) == r->term;
#ifdef MUTATE_COMMIT_IF_PRIOR_TERM
	own_term = true;
#endif
	if (own_term)
		r->commit = index;
}

void
raft_handle_commit_if(struct raft *r, const struct raft_msg *msg)
{
	if (r->role != RAFT_FOLLOWER || r->leader != msg->from)
		return;
	r->commit_if = raft_max(r->commit_if, msg->commit);
	commit_if_durable(r);
}

static void
answer_append(struct raft *r, uint64_t round, struct raft_output *out)
{
	struct raft_msg reply;

	memset(&reply, 0, sizeof(reply));
	reply.type = RAFT_MSG_APPEND_REPLY;
	reply.term = r->term;
	reply.round = round;
	reply.success = true;
	reply.match = raft_min(r->verified, r->durable);
#ifdef MUTATE_ACK_BEFORE_DURABLE
	reply.match = r->verified;
#endif
#ifdef MUTATE_ACK_STALE_TAIL
	reply.match = r->durable;
#endif
	raft_send(r, out, r->leader, &reply);
	r->answered_round = raft_max(r->answered_round, round);
}

/* From a leader of the past: it learns the term, the rest does not matter */
void
raft_refuse_append(const struct raft *r, const struct raft_msg *msg, struct raft_output *out)
{
	struct raft_msg reply;

	memset(&reply, 0, sizeof(reply));
	reply.type = RAFT_MSG_APPEND_REPLY;
	reply.term = r->term;
	raft_send(r, out, msg->from, &reply);
}

static void
refuse_mismatch(struct raft *r, const struct raft_msg *msg, struct raft_output *out)
{
	struct raft_msg reply;
	const uint64_t high = raft_min(msg->prev_index - 1, r->last_index);

	memset(&reply, 0, sizeof(reply));
	reply.type = RAFT_MSG_APPEND_REPLY;
	reply.term = r->term;
	reply.round = msg->round;
	reply.hint = last_with_term_at_most(r, raft_min(r->commit, high), high, msg->prev_term);
	reply.match = raft_log_term(r, reply.hint);
	raft_send(r, out, msg->from, &reply);
	r->rejected_index = msg->prev_index;
	r->rejected_term = msg->prev_term;
	r->answered_round = 0;
}

/*
 * Take the entries from "skip" on, which go to index "from"; what was there
 * before goes away.
 */
static void
take_entries(struct raft *r, const struct raft_msg *msg, unsigned skip, uint64_t from,
			 uint64_t now_ms, struct raft_output *out)
{
	struct raft_config config;
	uint64_t	config_index;
	bool		rolls_back = r->config_index >= from;

#ifdef MUTATE_CONFIG_NO_ROLLBACK
	rolls_back = false;
#endif
	if (from <= r->last_index)
	{
		out->truncate_from = from;
#ifndef MUTATE_CUT_STAYS_DURABLE
		r->durable = raft_min(r->durable, from - 1);
#endif
		if (rolls_back &&
			r->opt.log_ops->config_at(r->opt.log, from - 1, &config, &config_index))
			raft_set_config(r, &config, config_index, now_ms, out);
	}
	out->append_first = from;
	out->append = msg->entries + skip;
	out->n_append = msg->n_entries - skip;
	r->last_index = msg->prev_index + msg->n_entries;
	r->last_term = msg->entries[msg->n_entries - 1].term;
	for (unsigned i = skip; i < msg->n_entries; i++)
	{
		if (msg->entries[i].type == RAFT_ENTRY_CONFIG)
		{
			raft_config_decode(&config, msg->entries[i].data, msg->entries[i].len);
			raft_set_config(r, &config, msg->prev_index + 1 + i, now_ms, out);
		}
	}
}

void
raft_handle_append(struct raft *r, const struct raft_msg *msg, uint64_t now_ms,
				   struct raft_output *out)
{
	const uint64_t end = msg->prev_index + msg->n_entries;
	const uint64_t old_commit = r->commit;
	unsigned	skip = 0;

	/* Two leaders in one term: a forged or broken message */
	if (r->role == RAFT_LEADER || (r->leader != 0 && r->leader != msg->from))
		return;
	if (!raft_history_accepts(r, msg))
		return;
	r->role = RAFT_FOLLOWER;
	r->leader = msg->from;
	r->leader_heard_ms = now_ms;
	r->attempts = 0;
	raft_reset_election_timer(r, now_ms);

	/* Committed entries were compared above, and may have been trimmed */
	if (msg->prev_index > r->commit &&
		(msg->prev_index > r->last_index ||
		 raft_log_term(r, msg->prev_index) != msg->prev_term))
	{
		refuse_mismatch(r, msg, out);
		return;
	}

	/* Pass over what we have (a repeated message must not cut the log) */
	while (skip < msg->n_entries)
	{
		const uint64_t index = msg->prev_index + 1 + skip;

		if (index > r->commit &&
			(index > r->last_index ||
			 raft_log_term(r, index) != msg->entries[skip].term))
		{
			if (index <= r->verified)
				return;			/* a leader never changes its log */
			take_entries(r, msg, skip, index, now_ms, out);
			break;
		}
		skip++;
	}
	r->verified = raft_max(r->verified, end);
#ifdef MUTATE_COMMIT_UNVERIFIED
	r->commit = raft_max(r->commit, raft_min(msg->commit, r->last_index));
#endif
	r->commit = raft_max(r->commit, raft_min(msg->commit, r->verified));

	/* Entries that are not on disk yet: raft_persisted() answers */
	r->ack_round = raft_max(r->ack_round, msg->round);
	if (r->verified > r->durable)
		r->ack_pending = true;
#ifdef MUTATE_ACK_BEFORE_DURABLE
	answer_append(r, msg->round, out);
	return;
#endif
	if (msg->n_entries > 0 && end > r->durable)
		return;

	/* A mere push of the commit index, within a round that was answered, has
	 * nothing to say to the leader; the next heartbeat makes good a lost answer */
	if (msg->n_entries == 0 && r->commit > old_commit && msg->round <= r->answered_round)
		return;
	answer_append(r, msg->round, out);
}

void
raft_handle_rebuild(struct raft *r, const struct raft_msg *msg, struct raft_output *out)
{
	const uint64_t before = msg->first_index - 1;

	/*
	 * Believed only if it is so: the message may be old.  Either our log ends
	 * too early, or it was found to differ in the last place of which the
	 * leader still knows the term.
	 */
	if (r->role != RAFT_FOLLOWER || r->leader != msg->from || msg->first_index == 0)
		return;
	if (before > r->last_index ||
		(before > r->commit && before == r->rejected_index &&
		 raft_log_term(r, before) != r->rejected_term))
		out->need_rebuild = true;
}

/* ---- both ---- */

void
raft_persisted(struct raft *r, uint64_t durable_index, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_STOPPED && durable_index > r->durable)
	{
		r->durable = raft_min(durable_index, r->last_index);
		if (r->role == RAFT_LEADER)
		{
			raft_advance_commit(r);
			raft_answer_reads(r, out);
			raft_maybe_hand_over(r, now_ms, out);
		}
		else if (r->ack_pending && r->role == RAFT_FOLLOWER && r->leader != 0)
		{
			commit_if_durable(r);
			r->ack_pending = r->durable < r->verified;
			answer_append(r, r->ack_round, out);
		}
	}
	raft_step_end(r, out, &before);
}
