/*-------------------------------------------------------------------------
 *
 * membership.c
 *		Configurations, proposals, hand-over, linearizable reads
 *		(dissertation 3.10, chapter 4, 6.4).
 *
 * A configuration is in force from the moment when its entry is in the log,
 * and no longer when the entry is cut off.  One member changes at a time, so
 * any majority of the old and of the new one overlap; that holds only if the
 * former change is committed and if the leader has committed an entry of its
 * own term before it starts a change (raft-dev, "bug in single-server
 * membership changes", 2015).
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "raft_internal.h"

/* ---- configurations ---- */

size_t
raft_config_encode(const struct raft_config *config, void *buf, size_t size)
{
	uint8_t    *p = buf;
	const size_t need = 1 + 2 * (size_t) config->n;

	if (config->n > RAFT_MAX_MEMBERS || size < need)
		return 0;
	*p++ = (uint8_t) config->n;
	for (unsigned i = 0; i < config->n; i++)
	{
		*p++ = config->member[i].id;
		*p++ = config->member[i].kind;
	}
	return need;
}

size_t
raft_config_decode(struct raft_config *config, const void *buf, size_t len)
{
	const uint8_t *p = buf;

	if (len < 1 || p[0] > RAFT_MAX_MEMBERS || len < 1 + 2 * (size_t) p[0])
		return 0;
	memset(config, 0, sizeof(*config));
	config->n = p[0];
	for (unsigned i = 0; i < config->n; i++)
	{
		config->member[i].id = p[1 + 2 * i];
		config->member[i].kind = p[2 + 2 * i];
	}
	return 1 + 2 * (size_t) config->n;
}

/* 0: not a member */
uint8_t
raft_kind_in(const struct raft_config *config, uint8_t id)
{
	for (unsigned i = 0; i < config->n; i++)
		if (config->member[i].id == id)
			return config->member[i].kind;
	return 0;
}

static bool
votes_in(const struct raft_config *config, uint8_t id)
{
	const uint8_t kind = raft_kind_in(config, id);

	return kind == RAFT_VOTER || kind == RAFT_REFEREE;
}

/* Known ids and kinds, nobody twice, and somebody to lead */
bool
raft_config_sane(const struct raft_config *config)
{
	uint32_t	seen = 0;
	bool		voter = false;

	if (config->n > RAFT_MAX_MEMBERS)
		return false;
	for (unsigned i = 0; i < config->n; i++)
	{
		const uint8_t id = config->member[i].id;
		const uint8_t kind = config->member[i].kind;

		if (!raft_valid_id(id) || kind < RAFT_VOTER || kind > RAFT_REFEREE ||
			(seen & (UINT32_C(1) << id)) != 0)
			return false;
		seen |= UINT32_C(1) << id;
		voter |= kind == RAFT_VOTER;
	}
	return voter;
}

/* The configuration changes; a leader starts to serve who is new in it */
void
raft_set_config(struct raft *r, const struct raft_config *config, uint64_t index,
				uint64_t now_ms, struct raft_output *out)
{
	for (unsigned id = 1; r->role == RAFT_LEADER && id <= RAFT_MAX_MEMBERS; id++)
	{
		struct raft_progress *p = &r->progress[id];
		const bool	was = raft_kind_in(&r->config, (uint8_t) id) != 0;
		const bool	is = raft_kind_in(config, (uint8_t) id) != 0;

		if (is && !was)
			raft_progress_reset(r, (uint8_t) id, now_ms);
		else if (was && !is)
		{
			p->leaving = p->connected;
			p->leaving_index = index;
		}
	}
	r->config = *config;
	r->config_index = index;
	out->config_changed = true;
}

unsigned
raft_count_voters(const struct raft *r, uint32_t bits)
{
	unsigned	n = 0;

	for (unsigned i = 0; i < r->config.n; i++)
		if (r->config.member[i].kind != RAFT_LEARNER &&
			(bits & (UINT32_C(1) << r->config.member[i].id)) != 0)
			n++;
	return n;
}

unsigned
raft_quorum_size(const struct raft *r)
{
	return raft_count_voters(r, UINT32_MAX) / 2 + 1;
}

/* peer: counts with "its" in the place of what is known of it; 0: none does */
static uint64_t
quorum_figure(const struct raft *r, enum raft_figure figure, uint64_t own, uint8_t peer, uint64_t its)
{
	uint64_t	value[RAFT_MAX_MEMBERS];
	unsigned	n = 0;

	for (unsigned i = 0; i < r->config.n; i++)
	{
		const uint8_t id = r->config.member[i].id;
		const struct raft_progress *p = &r->progress[id];
		uint64_t	v = figure == RAFT_FIGURE_MATCH ? p->match :
			figure == RAFT_FIGURE_ROUND ? p->acked_round : p->last_ack_ms;
		unsigned	at = n;

		if (r->config.member[i].kind == RAFT_LEARNER)
			continue;
		if (id == r->opt.id)
			v = own;
		else if (id == peer)
			v = its;
		for (; at > 0 && value[at - 1] < v; at--)
			value[at] = value[at - 1];
		value[at] = v;
		n++;
	}
	return n == 0 ? 0 : value[n / 2];
}

/*
 * The largest value that a majority of the voters has reached.  "own" is this
 * node's, which counts only if it votes.
 */
uint64_t
raft_quorum_figure(const struct raft *r, enum raft_figure figure, uint64_t own)
{
	return quorum_figure(r, figure, own, 0, 0);
}

/* Up to where a majority has the log on disk, once this peer has it up to match */
uint64_t
raft_quorum_match_with(const struct raft *r, uint8_t peer, uint64_t match)
{
#ifdef MUTATE_COMMIT_IF_UNSYNCED
	return quorum_figure(r, RAFT_FIGURE_MATCH, r->last_index, peer, match);
#else
	return quorum_figure(r, RAFT_FIGURE_MATCH, r->durable, peer, match);
#endif
}

/* ---- proposals ---- */

static enum raft_error
may_propose(const struct raft *r)
{
	if (r->role != RAFT_LEADER)
		return RAFT_NOT_LEADER;
	if (r->transfer_to != 0)
		return RAFT_TRANSFERRING;
	return RAFT_OK;
}

enum raft_error
raft_propose(struct raft *r, struct raft_entry *entries, unsigned n, uint64_t now_ms,
			 uint64_t *first, struct raft_output *out)
{
	struct raft_before before;
	enum raft_error error = may_propose(r);

	raft_step_begin(r, out, &before);
	for (unsigned i = 0; error == RAFT_OK && i < n; i++)
		if (entries[i].type != RAFT_ENTRY_DATA && entries[i].type != RAFT_ENTRY_NOOP)
			error = RAFT_BAD_ARGUMENT;
	if (error == RAFT_OK && n == 0)
		error = RAFT_BAD_ARGUMENT;
	if (error == RAFT_OK)
	{
		for (unsigned i = 0; i < n; i++)
			entries[i].term = r->term;
		*first = r->last_index + 1;
		r->last_index += n;
		r->last_term = r->term;
	}
	raft_step_end(r, out, &before);
	return error;
}

/* May the configuration become this one? */
static enum raft_error
check_change(const struct raft *r, const struct raft_config *config, uint64_t now_ms)
{
	unsigned	differences = 0;
	enum raft_error error = RAFT_OK;

	for (unsigned i = 1; i <= RAFT_MAX_MEMBERS; i++)
	{
		const uint8_t id = (uint8_t) i;
		const uint8_t was = raft_kind_in(&r->config, id);
		const uint8_t is = raft_kind_in(config, id);
		const struct raft_progress *p = &r->progress[id];

		if (was == is)
			continue;
		differences++;
		if (votes_in(config, id) && !votes_in(&r->config, id))
		{
			if (was != RAFT_LEARNER)
				return RAFT_BAD_ARGUMENT;
			if (id != r->opt.id &&
				(!p->connected || p->rebuild || p->probing || !p->caught_up ||
				 now_ms - p->stretch_start_ms >= r->opt.election_timeout_ms))
				error = RAFT_BUSY;
		}
	}
	return differences > 1 ? RAFT_BAD_ARGUMENT : error;
}

enum raft_error
raft_change(struct raft *r, struct raft_entry *entry, uint64_t now_ms, uint64_t *index,
			struct raft_output *out)
{
	struct raft_before before;
	struct raft_config config;
	enum raft_error error = may_propose(r);
	bool		pending = r->config_index > r->commit;

#ifdef MUTATE_CHANGE_WHILE_PENDING
	pending = false;
#endif
#ifndef MUTATE_CHANGE_BEFORE_NOOP
	pending |= r->term_start > r->commit;
#endif
	raft_step_begin(r, out, &before);
	if (error == RAFT_OK &&
		(entry->data == NULL || raft_config_decode(&config, entry->data, entry->len) == 0 ||
		 !raft_config_sane(&config)))
		error = RAFT_BAD_ARGUMENT;
	if (error == RAFT_OK && pending)
		error = RAFT_BUSY;
	if (error == RAFT_OK)
		error = check_change(r, &config, now_ms);
	if (error == RAFT_OK)
	{
		entry->term = r->term;
		entry->type = RAFT_ENTRY_CONFIG;
		*index = ++r->last_index;
		r->last_term = r->term;
		raft_set_config(r, &config, *index, now_ms, out);
	}
	raft_step_end(r, out, &before);
	return error;
}

/* ---- hand-over (3.10) ---- */

void
raft_end_transfer(struct raft *r)
{
	r->transfer_to = 0;
	r->timeout_now_sent = false;
}

static void
begin_transfer(struct raft *r, uint8_t to, uint64_t now_ms, struct raft_output *out)
{
	r->transfer_to = to;
	r->transfer_due_ms = now_ms + r->opt.election_timeout_ms;
	r->timeout_now_sent = false;
	raft_maybe_timeout_now(r, out);
}

enum raft_error
raft_transfer(struct raft *r, uint8_t to, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;
	enum raft_error error = RAFT_OK;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_LEADER)
		error = RAFT_NOT_LEADER;
	else if (!raft_valid_id(to) || to == r->opt.id || raft_kind_in(&r->config, to) != RAFT_VOTER)
		error = RAFT_BAD_ARGUMENT;
	else if (r->transfer_to != 0 || !r->progress[to].connected || r->progress[to].rebuild)
		error = RAFT_BUSY;
	else
		begin_transfer(r, to, now_ms, out);
	raft_step_end(r, out, &before);
	return error;
}

/* The successor has everything: let it start its election */
void
raft_maybe_timeout_now(struct raft *r, struct raft_output *out)
{
	struct raft_msg msg;

	if (r->role != RAFT_LEADER || r->transfer_to == 0 || r->timeout_now_sent ||
		r->progress[r->transfer_to].match != r->last_index)
		return;
	memset(&msg, 0, sizeof(msg));
	msg.type = RAFT_MSG_TIMEOUT_NOW;
	msg.term = r->term;
	raft_send(r, out, r->transfer_to, &msg);
	r->timeout_now_sent = true;
}

/*
 * A referee hands leadership to the best member with data as soon as that one
 * follows; so does a leader whose own removal or demotion is committed.
 */
void
raft_maybe_hand_over(struct raft *r, uint64_t now_ms, struct raft_output *out)
{
	uint8_t		kind;
	uint8_t		best = 0;

	if (r->role != RAFT_LEADER || r->transfer_to != 0 || now_ms < r->handover_retry_ms)
		return;
	kind = raft_kind_in(&r->config, r->opt.id);
	if (kind == RAFT_VOTER || (kind != RAFT_REFEREE && r->commit < r->config_index))
		return;
	for (unsigned i = 0; i < r->config.n; i++)
	{
		const struct raft_progress *p = &r->progress[r->config.member[i].id];

		if (r->config.member[i].kind == RAFT_VOTER && p->id != r->opt.id && p->connected &&
			!p->rebuild && !p->probing && p->match >= r->term_start &&
			(best == 0 || p->match > r->progress[best].match))
			best = p->id;
	}
	if (best != 0)
		begin_transfer(r, best, now_ms, out);
}

/* ---- linearizable reads (6.4) ---- */

static void
answer_read(struct raft *r, unsigned i, bool ok, struct raft_output *out)
{
	if (out->n_read >= RAFT_MAX_READS)
		return;
	out->read[out->n_read].ctx = r->reads[i].ctx;
	out->read[out->n_read].ok = ok;
	out->read[out->n_read].index =
		ok ? raft_max(r->reads[i].index, raft_min(r->reads[i].commit_if, r->commit)) : 0;
	out->n_read++;
}

/*
 * R7: is all committed here that followers had committed by themselves when read i
 * was asked?  One that has since told how far its disk is did not get further.  So
 * a disk that stalls holds up no read.
 */
static bool
knows_followers_commits(const struct raft *r, unsigned i)
{
	for (unsigned id = 1; r->reads[i].commit_if > r->commit && id <= RAFT_MAX_MEMBERS; id++)
	{
		const struct raft_progress *p = &r->progress[id];
		bool		told_since = p->match_round >= r->reads[i].round;

#ifdef MUTATE_READ_BY_OLD_MATCH
		told_since = true;
#endif
		if (p->commit_if > r->commit && (!told_since || p->match > r->commit))
			return false;
	}
	return true;
}

/* Those whose round a majority has answered; rounds rise along the queue */
void
raft_answer_reads(struct raft *r, struct raft_output *out)
{
	uint64_t	round;
	unsigned	n = 0;

	if (r->n_reads == 0)
		return;
	round = raft_quorum_figure(r, RAFT_FIGURE_ROUND, r->round);
#ifdef MUTATE_READ_NO_ROUND
	round = r->round;
#endif
	while (n < r->n_reads && r->reads[n].round <= round && knows_followers_commits(r, n))
		answer_read(r, n++, true, out);
	r->n_reads -= n;
	memmove(&r->reads[0], &r->reads[n], r->n_reads * sizeof(r->reads[0]));
}

void
raft_fail_reads(struct raft *r, struct raft_output *out)
{
	for (unsigned i = 0; i < r->n_reads; i++)
		answer_read(r, i, false, out);
	r->n_reads = 0;
}

enum raft_error
raft_read(struct raft *r, uint64_t ctx, uint64_t now_ms, struct raft_output *out)
{
	struct raft_before before;
	enum raft_error error = RAFT_OK;

	raft_step_begin(r, out, &before);
	if (r->role != RAFT_LEADER)
		error = RAFT_NOT_LEADER;
	else if (r->n_reads >= RAFT_MAX_READS)
		error = RAFT_FULL;
	else
	{
		/* A round that somebody was sent before cannot speak for this read */
		if (r->round_sent)
		{
			r->round++;
			r->round_sent = false;
		}
		r->reads[r->n_reads].ctx = ctx;
		r->reads[r->n_reads].round = r->round;

		/* Until the no-op is committed, the commit index may lag behind what
		 * earlier leaders have acknowledged */
		r->reads[r->n_reads].index = raft_max(r->commit, r->term_start);
#ifdef MUTATE_READ_BEFORE_NOOP
		r->reads[r->n_reads].index = r->commit;
#endif
		r->reads[r->n_reads].commit_if = r->commit_if;
#ifdef MUTATE_READ_BEFORE_COMMIT_IF
		r->reads[r->n_reads].commit_if = 0;
#endif
		r->n_reads++;
		raft_answer_reads(r, out);
	}
	raft_step_end(r, out, &before);
	return error;
}

bool
raft_read_for(const struct raft *r, uint8_t asker, uint64_t *index)
{
	bool		confirmed;

	/* R5, R7: else its commit index may lag behind what clients were told */
	if (r->role != RAFT_LEADER || !raft_valid_id(asker) || r->commit < raft_max(r->term_start, r->commit_if))
		return false;
	confirmed = raft_count_voters(r, (UINT32_C(1) << r->opt.id) | (UINT32_C(1) << asker)) >= raft_quorum_size(r);
#ifdef MUTATE_READ_FOR_A_MINORITY
	confirmed = true;
#endif
	*index = r->commit;
	return confirmed;
}
