/*-------------------------------------------------------------------------
 *
 * samples.c
 *		The last hour of every node, second by second, and what happened.
 *
 * A ring in this process: it begins when the endpoint does.  Rates come from
 * the differences of the counters that each member tells with its status;
 * where a member was restarted or not heard of, there is no rate (NaN).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "utils/memutils.h"

#include "http_private.h"

#define SAMPLE_MS	1000
#define MAX_EVENTS	256

static HttpSample *samples = NULL;
static int	n_samples = 0;
static int	newest = -1;
static uint64 due_ms = 0;

static HttpEvent events[MAX_EVENTS];
static int	n_events = 0;
static int	newest_event = -1;

/* As of the tick before */
static HttpMemberState last_state[MTM_MAX_NODES + 1];
static int	last_leader = 0;
static int	last_writer = 0;

/* As of the sample before */
static struct
{
	bool		known;
	uint32		epoch;
	TimestampTz at;
	struct wire_figures figures;
}			before[MTM_MAX_NODES + 1];

void
mtm_http_samples_init(void)
{
	samples = MemoryContextAllocZero(TopMemoryContext, sizeof(HttpSample) * HTTP_SAMPLES);
}

int
mtm_http_samples_count(void)
{
	return n_samples;
}

const HttpSample *
mtm_http_sample(int age)
{
	return &samples[(newest - age + HTTP_SAMPLES) % HTTP_SAMPLES];
}

int
mtm_http_events_count(void)
{
	return n_events;
}

const HttpEvent *
mtm_http_event(int age)
{
	return &events[(newest_event - age + MAX_EVENTS) % MAX_EVENTS];
}

char *
mtm_http_event_text(const HttpEvent *event)
{
	switch (event->kind)
	{
		case HTTP_EVENT_LEADER:
			return event->node == 0 ? psprintf("no leader") :
				psprintf("node %d is the leader (term " UINT64_FORMAT ")", event->node, event->term);
		case HTTP_EVENT_WRITER:
			return event->node == 0 ? psprintf("no node is the writer") :
				psprintf("node %d is the writer", event->node);
		case HTTP_EVENT_STATE:
			break;
	}
	if (event->to == HTTP_UNREACHABLE)
		return psprintf("node %d lost", event->node);
	if (event->to == HTTP_NONE)
		return psprintf("node %d is no longer a member", event->node);
	return psprintf("node %d: %s", event->node, mtm_http_state_name(event->to));
}

static void
note(HttpEventKind kind, int node, HttpMemberState from, HttpMemberState to)
{
	HttpEvent  *e;

	newest_event = (newest_event + 1) % MAX_EVENTS;
	if (n_events < MAX_EVENTS)
		n_events++;
	e = &events[newest_event];
	e->at = mtm_http_snapshot.taken_at;
	e->kind = kind;
	e->node = node;
	e->from = from;
	e->to = to;
	e->term = mtm_http_snapshot.term;
}

static int
writer_id(void)
{
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_http_snapshot.member[i].id != 0 && mtm_http_snapshot.member[i].writer)
			return i;
	}
	return 0;
}

static void
note_events(void)
{
	const HttpSnapshot *s = &mtm_http_snapshot;
	int			writer = writer_id();
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		HttpMemberState state = s->member[i].id != 0 ? s->member[i].state : HTTP_NONE;

		/* what a node was before anybody knew is no event */
		if (state != last_state[i] && last_state[i] != HTTP_NONE)
			note(HTTP_EVENT_STATE, i, last_state[i], state);
		last_state[i] = state;
	}
	if (s->leader != last_leader)
		note(HTTP_EVENT_LEADER, s->leader, HTTP_NONE, HTTP_NONE);
	last_leader = s->leader;
	if (writer != last_writer)
		note(HTTP_EVENT_WRITER, writer, HTTP_NONE, HTTP_NONE);
	last_writer = writer;
}

static void
note_member(HttpFigures *f, int id)
{
	const HttpMember *m = &mtm_http_snapshot.member[id];
	TimestampTz at = mtm_http_snapshot.taken_at;
	bool		heard;

	f->state = m->id != 0 ? m->state : HTTP_NONE;
	f->commits = f->commit_ms = f->lag_ms = f->conflicts = NAN;
	heard = m->id != 0 && !m->referee && f->state > HTTP_UNREACHABLE;
	if (heard)
	{
		f->lag_ms = m->lag_us / 1000.0;
		if (before[id].known && before[id].epoch == m->epoch && at > before[id].at &&
			m->figures.commits >= before[id].figures.commits &&
			m->figures.conflicts >= before[id].figures.conflicts)
		{
			double		seconds = (at - before[id].at) / (double) USECS_PER_SEC;
			uint64		commits = m->figures.commits - before[id].figures.commits;

			f->commits = commits / seconds;
			f->conflicts = (m->figures.conflicts - before[id].figures.conflicts) / seconds;
			if (commits > 0)
				f->commit_ms = (m->figures.commit_us - before[id].figures.commit_us) / 1000.0 / commits;
		}
	}
	before[id].known = heard;
	before[id].epoch = m->epoch;
	before[id].at = at;
	before[id].figures = m->figures;
}

void
mtm_http_samples_note(void)
{
	uint64		now_ms = mtm_http_clock_ms();
	HttpSample *sample;
	int			i;

	note_events();
	if (now_ms < due_ms)
		return;
	due_ms = now_ms + SAMPLE_MS;
	newest = (newest + 1) % HTTP_SAMPLES;
	if (n_samples < HTTP_SAMPLES)
		n_samples++;
	sample = &samples[newest];
	sample->at = mtm_http_snapshot.taken_at;
	sample->leader = mtm_http_snapshot.leader;
	sample->writer = writer_id();
	for (i = 1; i <= MTM_MAX_NODES; i++)
		note_member(&sample->node[i], i);
}
