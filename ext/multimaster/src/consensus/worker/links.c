/*-------------------------------------------------------------------------
 *
 * links.c
 *		The consensus worker's connections to the other members.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "storage/latch.h"
#include "utils/memutils.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "duplicate.h"
#include "links.h"
#include "renewal.h"
#include "stranger.h"

#define RETRY_FIRST_MS		50
#define RETRY_MAX_MS		1000
/* from CALL mtm.peer_link() to its answer; and when to tell that names are not looked up */
#define START_LIMIT_MS		3000
/* queued for one peer beyond what consensus windows allow: something is wrong */
#define QUEUE_LIMIT_BYTES	(64 * 1024 * 1024)

StaticAssertDecl(WIRE_MAX_FRAME <= QUEUE_LIMIT_BYTES, "a frame must fit into the queue of a link");

typedef enum LinkState
{
	LINK_DOWN,
	LINK_CONNECTING,
	LINK_STARTING,
	LINK_UP
} LinkState;

typedef struct LinkBuffer
{
	struct LinkBuffer *next;
	size_t		len;
	char		data[FLEXIBLE_ARRAY_MEMBER];
} LinkBuffer;

typedef struct Link
{
	bool		wanted;
	LinkState	state;
	bool		failed;			/* the last attempt to connect, unless the member has called since */
	const char *schema;			/* where its peer_link() is */
	char		conninfo[MTM_CONNINFO_MAX];
	MtmConnect	connect;		/* CONNECTING */
	PGconn	   *conn;			/* STARTING, UP */
	int			socket;			/* as registered in the wait set */
	uint32		interest;		/* events wanted */
	int			set_pos;		/* position in the wait set, -1: none */
	uint64		since_ms;		/* in this state */
	uint64		retry_ms;		/* DOWN: when to connect */
	uint32		retry_delay_ms;
	LinkBuffer *first;
	LinkBuffer *last;
	size_t		queued;
	char		error[512];
} Link;

static Link links[MTM_MAX_NODES + 1];
static int	self;
static uint64 cluster_id;
static uint32 self_epoch;
static MtmLinkCallbacks callbacks;
static bool set_changed = true;
static WaitEventSet *wait_set = NULL;
static MemoryContext link_context = NULL;

void
mtm_links_init(int my_id, uint64 cluster, uint32 epoch, const MtmLinkCallbacks *cb)
{
	int			i;

	self = my_id;
	cluster_id = cluster;
	self_epoch = epoch;
	callbacks = *cb;
	memset(links, 0, sizeof(links));
	for (i = 0; i <= MTM_MAX_NODES; i++)
	{
		links[i].set_pos = -1;
		links[i].socket = -1;
	}
	link_context = AllocSetContextCreate(TopMemoryContext, "multimaster links",
										 ALLOCSET_DEFAULT_SIZES);
}

static void
drop_queue(Link *l)
{
	while (l->first)
	{
		LinkBuffer *b = l->first;

		l->first = b->next;
		pfree(b);
	}
	l->last = NULL;
	l->queued = 0;
}

/* Once each */
static void
note_error(int id, MtmLinkFault fault, MtmCause cause, const char *why)
{
	Link	   *l = &links[id];

	if (strcmp(l->error, why) == 0)
		return;
	mtm_link_failed(id, fault, cause, why);
	strlcpy(l->error, why, sizeof(l->error));
	ereport(LOG,
			(errmsg("connection to node %d: %s", id, l->error)));
}

static void
close_faulty_link(int id, uint64 now_ms, MtmLinkFault fault, MtmCause cause, const char *why)
{
	Link	   *l = &links[id];
	bool		was_up = (l->state == LINK_UP);

	if (l->state == LINK_CONNECTING)
		mtm_connect_end(&l->connect);
	if (l->conn)
		PQfinish(l->conn);
	l->conn = NULL;
	l->socket = -1;
	l->set_pos = -1;
	set_changed = true;
	drop_queue(l);
	if (why)
		note_error(id, fault, cause, why);
	l->failed = !was_up && why != NULL;
	if (was_up)
		l->retry_delay_ms = RETRY_FIRST_MS;
	else
		l->retry_delay_ms = Min(Max(l->retry_delay_ms * 2, RETRY_FIRST_MS), RETRY_MAX_MS);
	l->state = LINK_DOWN;
	l->since_ms = now_ms;
	l->retry_ms = now_ms + l->retry_delay_ms;
	if (was_up)
		callbacks.down(id);
}

static void
close_link(int id, uint64 now_ms, const char *why)
{
	close_faulty_link(id, now_ms, MTM_LINK_UNREACHABLE, MTM_CAUSE_NONE, why);
}

static void
close_with_fault(int id, uint64 now_ms, MtmLinkFault fault, MtmCause cause)
{
	char		why[256];

	mtm_connect_message(links[id].conn, why, sizeof(why));
	close_faulty_link(id, now_ms, fault, cause, why[0] ? why : "closed by the other end");
}

static void
close_with_libpq_error(int id, uint64 now_ms)
{
	close_with_fault(id, now_ms, MTM_LINK_UNREACHABLE, MTM_CAUSE_NONE);
}

/* What an answer to peer_link() says about us; see check_caller() of peer_backend.c */
static MtmLinkFault
fault_of(const PGresult *answer)
{
	const char *sqlstate = PQresultErrorField(answer, PG_DIAG_SQLSTATE);

	if (sqlstate == NULL)
		return MTM_LINK_UNREACHABLE;	/* no answer: the connection broke */
	if (strcmp(sqlstate, "42710") == 0)
		return MTM_LINK_DUPLICATE;
	return strcmp(sqlstate, "22023") == 0 ? MTM_LINK_NO_MEMBER : MTM_LINK_NOT_LET_IN;
}

void
mtm_links_configure(const MtmMember *logged, int n)
{
	MtmMember	members[MTM_MAX_NODES];
	bool		seen[MTM_MAX_NODES + 1] = {0};
	int			i;

	/* the one that leads may be among those that came later */
	memcpy(members, logged, sizeof(MtmMember) * n);
	n = mtm_members_since(members, n);
	for (i = 0; i < n; i++)
	{
		Link	   *l = &links[members[i].id];

		if (members[i].id == self)
			continue;
		seen[members[i].id] = true;
		l->schema = members[i].referee ? "referee" : "mtm";
		if (l->wanted && strcmp(l->conninfo, members[i].conninfo) == 0)
			continue;
		if (l->wanted)
			close_link(members[i].id, l->since_ms, NULL);
		l->wanted = true;
		l->state = LINK_DOWN;
		l->retry_ms = 0;
		l->socket = -1;
		strlcpy(l->conninfo, members[i].conninfo, sizeof(l->conninfo));
	}
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (links[i].wanted && !seen[i])
		{
			close_link(i, links[i].since_ms, NULL);
			links[i].wanted = false;
		}
	}
}

bool
mtm_link_is_up(int id)
{
	return links[id].state == LINK_UP;
}

void
mtm_link_renew(int id, uint64 now_ms, const char *why)
{
	if (links[id].state == LINK_UP)
		close_link(id, now_ms, why);
}

bool
mtm_link_is_lost(int id)
{
	return links[id].state != LINK_UP && links[id].failed;
}

void
mtm_link_hurry(int id, uint64 now_ms)
{
	/* an attempt that is under way may have come too early, too */
	links[id].failed = false;
	links[id].retry_delay_ms = 0;
	links[id].retry_ms = Min(links[id].retry_ms, now_ms);
}

static void
set_interest(Link *l, uint32 events)
{
	if (l->interest == events && PQsocket(l->conn) == l->socket)
		return;
	if (PQsocket(l->conn) != l->socket || l->set_pos < 0 || wait_set == NULL)
	{
		l->socket = PQsocket(l->conn);
		set_changed = true;
	}
	else
		ModifyWaitEvent(wait_set, l->set_pos, events, NULL);
	l->interest = events;
}

static void
flush_link(int id, uint64 now_ms)
{
	Link	   *l = &links[id];
	int			rc;

	if (l->state != LINK_UP)
		return;
	for (;;)
	{
		LinkBuffer *b = l->first;

		rc = PQflush(l->conn);
		if (rc < 0)
		{
			close_with_libpq_error(id, now_ms);
			return;
		}
		if (rc > 0 || b == NULL)
			break;
		/* several frames to one flush */
		while (b != NULL)
		{
			if (PQputCopyData(l->conn, b->data, (int) b->len) != 1)
			{
				close_with_libpq_error(id, now_ms);
				return;
			}
			l->first = b->next;
			if (l->first == NULL)
				l->last = NULL;
			l->queued -= b->len;
			pfree(b);
			b = l->first;
		}
	}
	set_interest(l, rc > 0 ? WL_SOCKET_READABLE | WL_SOCKET_WRITEABLE : WL_SOCKET_READABLE);
}

void
mtm_link_send(int id, const void *frame, size_t len)
{
	Link	   *l = &links[id];
	LinkBuffer *b;

	if (l->state != LINK_UP || l->queued + len > QUEUE_LIMIT_BYTES)
		return;
	b = MemoryContextAlloc(link_context, offsetof(LinkBuffer, data) + len);
	b->next = NULL;
	b->len = len;
	memcpy(b->data, frame, len);
	if (l->last)
		l->last->next = b;
	else
		l->first = b;
	l->last = b;
	l->queued += len;
}

void
mtm_links_flush(uint64 now_ms)
{
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (links[i].first != NULL)
			flush_link(i, now_ms);
	}
}

static void
start_link(int id, uint64 now_ms)
{
	Link	   *l = &links[id];
	char		call[288];

	snprintf(call, sizeof(call), "CALL %s.peer_link(%d, '" INT64_FORMAT "', %u)%s%s",
			 l->schema, self, (int64) cluster_id, self_epoch, mtm_stranger_comment(), mtm_duplicate_comment(id));
	if (PQsetnonblocking(l->conn, 1) != 0 || !PQsendQuery(l->conn, call))
	{
		close_with_libpq_error(id, now_ms);
		return;
	}
	(void) PQflush(l->conn);
	l->state = LINK_STARTING;
	l->since_ms = now_ms;
	set_interest(l, WL_SOCKET_READABLE);
}

static void
go_on_connecting(int id, bool ready, uint64 now_ms)
{
	Link	   *l = &links[id];
	uint64		began_ms = l->since_ms;

	switch (mtm_connect_poll(&l->connect, ready, now_ms))
	{
		case MTM_CONNECT_GOES_ON:
			if (l->connect.lookup != NULL && now_ms > began_ms + START_LIMIT_MS)
				note_error(id, MTM_LINK_UNREACHABLE, MTM_CAUSE_NONE, "no answer yet from the resolver of host names");
			if (l->connect.conn == NULL)
				break;

			/*
			 * libpq may have taken another socket for the next attempt (another
			 * address, no encryption after all), often with the number of the old
			 * one, which the wait set has forgotten.
			 */
			l->socket = PQsocket(l->connect.conn);
			l->interest = l->connect.events;
			l->set_pos = -1;
			set_changed = true;
			break;
		case MTM_CONNECT_DONE:
			mtm_remote_note_link(id, &l->connect);
			l->conn = l->connect.conn;
			l->connect.conn = NULL;
			start_link(id, now_ms);
			break;
		case MTM_CONNECT_FAILED:
			close_faulty_link(id, now_ms, l->connect.answered ? MTM_LINK_NOT_LET_IN : MTM_LINK_UNREACHABLE,
							  MTM_CAUSE_NONE, l->connect.error);
			/* what the attempt took, it has waited */
			l->retry_ms = Max(now_ms, began_ms + l->retry_delay_ms);
			break;
	}
}

static void
start_connection(int id, uint64 now_ms)
{
	Link	   *l = &links[id];
	char		name[32];

	snprintf(name, sizeof(name), "multimaster node %d", self);
	mtm_connect_start(&l->connect, l->conninfo, name, false, now_ms);
	l->state = LINK_CONNECTING;
	l->since_ms = now_ms;
	go_on_connecting(id, false, now_ms);
}

void
mtm_links_tick(uint64 now_ms, uint64 (*heard_ms) (int id))
{
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		Link	   *l = &links[i];

		if (!l->wanted)
			continue;
		switch (l->state)
		{
			case LINK_DOWN:
				if (now_ms >= l->retry_ms)
					start_connection(i, now_ms);
				break;
			case LINK_CONNECTING:
				if (now_ms > l->connect.due_ms)
					go_on_connecting(i, false, now_ms);
				break;
			case LINK_STARTING:
				if (now_ms > l->since_ms + START_LIMIT_MS)
				{
					close_link(i, now_ms, "connection attempt timed out");
					l->retry_ms = now_ms;	/* it has waited enough */
				}
				break;
			case LINK_UP:

				/*
				 * After a silent cut TCP may not notice the healing for
				 * minutes: connect anew.
				 */
				if (now_ms > l->since_ms + 3 * (uint64) mtm_heartbeat_recv_timeout &&
					now_ms > heard_ms(i) + 3 * (uint64) mtm_heartbeat_recv_timeout)
					close_link(i, now_ms, "nothing heard from it");
				break;
		}
	}
}

uint64
mtm_links_next_due(void)
{
	uint64		due = PG_UINT64_MAX;
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		Link	   *l = &links[i];

		if (!l->wanted)
			continue;
		if (l->state == LINK_DOWN)
			due = Min(due, l->retry_ms);
		else if (l->state == LINK_CONNECTING)
			due = Min(due, l->connect.due_ms + 1);
		else if (l->state == LINK_STARTING)
			due = Min(due, l->since_ms + START_LIMIT_MS + 1);
	}
	return due;
}

bool
mtm_links_changed(void)
{
	return set_changed;
}

void
mtm_links_add_events(WaitEventSet *set)
{
	int			i;

	wait_set = set;
	set_changed = false;
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		Link	   *l = &links[i];

		l->set_pos = -1;
		if (l->socket >= 0)
			l->set_pos = AddWaitEventToSet(set, l->interest, l->socket, NULL,
										   (void *) (intptr_t) i);
	}
}

static void
handle_starting(int id, uint64 now_ms)
{
	Link	   *l = &links[id];
	MtmLinkFault fault;
	MtmCause	cause;
	PGresult   *res;
	ExecStatusType status;
	const char *sqlstate;

	if (PQflush(l->conn) < 0 || !PQconsumeInput(l->conn))
	{
		close_with_libpq_error(id, now_ms);
		return;
	}
	if (PQisBusy(l->conn))
		return;
	res = PQgetResult(l->conn);
	fault = fault_of(res);
	cause = mtm_cause_of_answer(res);
	status = PQresultStatus(res);
	sqlstate = PQresultErrorField(res, PG_DIAG_SQLSTATE);
	if (sqlstate != NULL && strcmp(sqlstate, MTM_GIVEN_UP_SQLSTATE) == 0)
		mtm_renewal_told(id, cause, PQresultErrorField(res, PG_DIAG_MESSAGE_PRIMARY));
	PQclear(res);
	if (status != PGRES_COPY_BOTH)
	{
		close_with_fault(id, now_ms, fault, cause);
		return;
	}
	l->state = LINK_UP;
	l->since_ms = now_ms;
	l->error[0] = '\0';
	mtm_link_works(id);
	ereport(LOG,
			(errmsg("connected to node %d", id)));
	callbacks.up(id);
}

static void
handle_up(int id, uint64 now_ms)
{
	Link	   *l = &links[id];
	char	   *data = NULL;
	int			rc;

	if (!PQconsumeInput(l->conn))
	{
		close_with_libpq_error(id, now_ms);
		return;
	}
	/* the other end never sends data; anything else ends the link */
	rc = PQgetCopyData(l->conn, &data, true);
	if (data)
		PQfreemem(data);
	if (rc != 0)
	{
		close_with_libpq_error(id, now_ms);
		return;
	}
	flush_link(id, now_ms);
}

void
mtm_links_handle_event(WaitEvent *event, uint64 now_ms)
{
	int			id = (int) (intptr_t) event->user_data;
	Link	   *l;

	if (id < 1 || id > MTM_MAX_NODES)
		return;
	l = &links[id];
	if (l->socket < 0 || l->socket != event->fd)
		return;
	switch (l->state)
	{
		case LINK_CONNECTING:
			go_on_connecting(id, true, now_ms);
			break;
		case LINK_STARTING:
			handle_starting(id, now_ms);
			break;
		case LINK_UP:
			handle_up(id, now_ms);
			break;
		case LINK_DOWN:
			break;
	}
}

void
mtm_links_close_all(void)
{
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (links[i].state == LINK_CONNECTING)
			mtm_connect_end(&links[i].connect);
		if (links[i].conn)
			PQfinish(links[i].conn);
		links[i].conn = NULL;
	}
}
