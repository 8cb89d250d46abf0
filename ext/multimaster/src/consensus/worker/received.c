/*-------------------------------------------------------------------------
 *
 * received.c
 *		Connections of peers whose messages the consensus worker reads itself.
 *
 * A message that wakes a backend first, which wakes the worker then, costs a
 * commit of a three-node cluster six more changes of process, and a second copy
 * of all that is replicated.  So the backend hands its client's socket to the
 * worker, through a pair of sockets that the postmaster has made and everybody
 * has inherited.
 *
 * R1. A connection belongs to the backend that accepted it: the worker reads it
 *	   only as long as receiver_pid names that backend.  When the backend is
 *	   ended, so is the connection; when the connection ends, the backend sees it
 *	   and goes, and that is what tells the worker of a lost peer, as it does
 *	   where the backend reads.
 * R2. The socket is given before the client is told to send: no byte of a
 *	   message is left in the backend's own buffer.
 * R3. A worker that ends ends the receivers, too, so that no peer takes a
 *	   connection for alive which nobody reads: the backend writes receiver_pid
 *	   before it reads worker_receives, the worker the other way round.
 * R4. One turn reads what a stream holds of each connection at most; what is left makes the
 *	   next turn begin at once.
 * R5. WaitEventSetWait() does not look at sockets when the latch is set already, as
 *	   it is turn after turn when many backends want something.  Such a turn reads
 *	   all connections.  Where the latch has ended a wait, the sockets were looked at.
 * R6. Nothing is sent back on these connections, so Linux would acknowledge each message in a
 *	   packet of its own, while it is read.  It is asked to treat them as those of clients,
 *	   and then acknowledges every second one.  It forgets that after a pause.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/procarray.h"

#include "base/node/node.h"
#include "received.h"

/* of a connection that is over */
#define LAST_READS		16
/* R6: asked again after so many */
#define DELAY_ACK_READS	32

#define INBOX_BYTES		(32 * 1024 * 1024)
StaticAssertDecl(WIRE_MAX_FRAME <= INBOX_BYTES / 4, "a frame must fit into the inbox");

typedef struct Handover
{
	int			from;
	int			pid;			/* of the backend that gives */
} Handover;

/* A handover and the socket that comes with it, as sendmsg() wants them */
typedef struct HandoverMessage
{
	Handover	handover;
	struct iovec iov;
	struct msghdr header;
	union
	{
		struct cmsghdr header;
		char		space[CMSG_SPACE(sizeof(int))];
	}			control;
} HandoverMessage;

typedef struct Received
{
	pgsocket	sock;
	int			pid;			/* R1 */
	MtmStream	stream;
	uint32		reads;			/* R6 */
} Received;

/* Inherited by every process of the server: backends write, the worker reads */
static int	give_fd = -1;
static int	take_fd = -1;

MtmPeerLinks *mtm_peer_links = NULL;

static Received received[MTM_MAX_NODES + 1];
static MtmStreamTaker handle_frame;
static bool changed = true;

static void
init_memory(void *memory)
{
	mtm_peer_links = memory;
	pg_atomic_init_u32(&mtm_peer_links->given, 0);
	pg_atomic_init_u32(&mtm_peer_links->receivers_lost, 0);
	mtm_peer_links->inbox = (MtmRing *) ((char *) memory + MAXALIGN(sizeof(MtmPeerLinks)));
	mtm_ring_init(mtm_peer_links->inbox, INBOX_BYTES);
}

void
mtm_received_init(void)
{
	int			pair[2];

	mtm_shared_area_add("multimaster peer links", MAXALIGN(sizeof(MtmPeerLinks)) + mtm_ring_size(INBOX_BYTES), 0, init_memory);

	if (socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) < 0)
		ereport(FATAL,
				(errcode_for_socket_access(),
				 errmsg("could not create a pair of sockets for the links of other nodes: %m")));
	give_fd = pair[0];
	take_fd = pair[1];
}

static void
prepare_message(HandoverMessage *msg)
{
	memset(msg, 0, sizeof(*msg));
	msg->iov.iov_base = &msg->handover;
	msg->iov.iov_len = sizeof(msg->handover);
	msg->header.msg_iov = &msg->iov;
	msg->header.msg_iovlen = 1;
	msg->header.msg_control = msg->control.space;
	msg->header.msg_controllen = sizeof(msg->control.space);
}

/* ---- backend ---- */

static bool
is_encrypted(void)
{
#ifdef ENABLE_GSS
	if (MyProcPort->gss && MyProcPort->gss->enc)
		return true;
#endif
	return MyProcPort->ssl_in_use;
}

bool
mtm_received_give(int from)
{
	HandoverMessage msg;

	pg_memory_barrier();		/* R3 */
	if (!mtm_peer_links->worker_receives || is_encrypted() || !WaitEventSetCanReportClosed())
		return false;
	prepare_message(&msg);
	msg.handover.from = from;
	msg.handover.pid = MyProcPid;
	msg.control.header.cmsg_level = SOL_SOCKET;
	msg.control.header.cmsg_type = SCM_RIGHTS;
	msg.control.header.cmsg_len = CMSG_LEN(sizeof(int));
	memcpy(CMSG_DATA(&msg.control.header), &MyProcPort->sock, sizeof(int));
	if (sendmsg(give_fd, &msg.header, MSG_NOSIGNAL) != sizeof(Handover))
		return false;
	/* only now: who reads it finds the message */
	pg_atomic_fetch_add_u32(&mtm_peer_links->given, 1);
	return true;
}

/* ---- worker ---- */

static void
drop(Received *r)
{
	if (r->sock == PGINVALID_SOCKET)
		return;
	/* the backend has the socket, too: only a new wait set forgets ours */
	changed = true;
	close(r->sock);
	ReleaseExternalFD();
	r->sock = PGINVALID_SOCKET;
	mtm_stream_free(&r->stream);
}

/* Not to be trusted any more; or nobody will read it */
static void
end_receiver(int from)
{
	int			pid = mtm_peer_links->receiver_pid[from];

	if (pid != 0 && BackendPidGetProc(pid) != NULL)
		kill(pid, SIGTERM);
}

void
mtm_received_refuse(MtmCause cause, const char *why)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	strlcpy(mtm_peer_links->refusal, why, sizeof(mtm_peer_links->refusal));
	mtm_peer_links->refusal_cause = cause;
	LWLockRelease(mtm_shared->status_lock);
	for (int from = 1; from <= MTM_MAX_NODES && why[0] != '\0'; from++)
		end_receiver(from);
}

static void
adopt(const Handover *handover, int sock)
{
	Received   *r;

	/* R1: it may have ended meanwhile, or in an earlier life of the server */
	if (handover->from < 1 || handover->from > MTM_MAX_NODES ||
		mtm_peer_links->receiver_pid[handover->from] != handover->pid)
	{
		close(sock);
		return;
	}
	r = &received[handover->from];
	drop(r);
	ReserveExternalFD();
	r->sock = sock;
	r->pid = handover->pid;
	mtm_stream_init(&r->stream);
	changed = true;
}

static void
take_handovers(void)
{
	for (;;)
	{
		HandoverMessage msg;
		struct cmsghdr *cmsg;
		int			from;
		int			sock;

		prepare_message(&msg);
		if (recvmsg(take_fd, &msg.header, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) != sizeof(Handover))
			return;
		from = msg.handover.from;
		cmsg = CMSG_FIRSTHDR(&msg.header);
		/* none: this process may open no more files; the backend sees its end */
		if (cmsg == NULL || cmsg->cmsg_type != SCM_RIGHTS || cmsg->cmsg_len != CMSG_LEN(sizeof(int)))
		{
			ereport(LOG,
					(errmsg("could not take over the connection of node %d", from),
					 errhint("Check the server's limit on open files.")));
			if (from >= 1 && from <= MTM_MAX_NODES)
				end_receiver(from);
			continue;
		}
		memcpy(&sock, CMSG_DATA(cmsg), sizeof(sock));
		adopt(&msg.handover, sock);
	}
}

/* R6.  It fails for a Unix socket, which has no need */
static void
delay_acknowledgements(Received *r)
{
#ifdef TCP_QUICKACK
	const int	off = 0;

	if (++r->reads % DELAY_ACK_READS == 0)
		(void) setsockopt(r->sock, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof(off));
#endif
}

/* True: there was something, and the connection still stands */
static bool
read_once(int from, uint64 now_ms)
{
	Received   *r = &received[from];
	MtmStream  *s = &r->stream;
	ssize_t		n = recv(r->sock, s->buf + s->have, s->size - s->have, MSG_DONTWAIT);

	if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR))
		return false;
	if (n > 0)
	{
		s->have += n;
		delay_acknowledgements(r);
		switch (mtm_stream_take(s, from, handle_frame, now_ms))
		{
			case MTM_STREAM_OPEN:
				return true;
			case MTM_STREAM_ENDED:
				/* R1, also where the peer does not close it */
				(void) shutdown(r->sock, SHUT_RDWR);
				break;
			case MTM_STREAM_MALFORMED:
				ereport(LOG,
						(errcode(ERRCODE_PROTOCOL_VIOLATION),
						 errmsg("malformed message from node %d", from)));
				end_receiver(from);
				break;
		}
	}
	drop(r);
	return false;
}

void
mtm_received_start(MtmStreamTaker handler)
{
	int			i;

	handle_frame = handler;
	for (i = 1; i <= MTM_MAX_NODES; i++)
		received[i].sock = PGINVALID_SOCKET;
	mtm_peer_links->worker_receives = true;
	pg_memory_barrier();
	/* come while there was no worker: they come again, and are given */
	for (i = 1; i <= MTM_MAX_NODES; i++)
		end_receiver(i);
}

void
mtm_received_end(void)
{
	int			i;

	if (!mtm_peer_links->worker_receives)
		return;
	mtm_peer_links->worker_receives = false;
	pg_memory_barrier();		/* R3 */
	for (i = 1; i <= MTM_MAX_NODES; i++)
		end_receiver(i);
}

bool
mtm_received_changed(void)
{
	bool		was = changed;

	changed = false;
	return was;
}

void
mtm_received_add_events(WaitEventSet *set)
{
	int			i;

	AddWaitEventToSet(set, WL_SOCKET_READABLE, take_fd, NULL, &take_fd);
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (received[i].sock != PGINVALID_SOCKET)
			AddWaitEventToSet(set, WL_SOCKET_READABLE, received[i].sock, NULL, &received[i]);
	}
}

bool
mtm_received_handle_event(WaitEvent *event, uint64 now_ms)
{
	Received   *r = event->user_data;

	if (event->user_data == &take_fd)
	{
		take_handovers();
		return true;
	}
	if (r < &received[1] || r > &received[MTM_MAX_NODES])
		return false;
	/* R4 */
	if (r->sock != PGINVALID_SOCKET)
		(void) read_once((int) (r - received), now_ms);
	return true;
}

/* R5 */
void
mtm_received_read_all(uint64 now_ms)
{
	static uint32 taken = 0;
	uint32		given = pg_atomic_read_u32(&mtm_peer_links->given);
	int			from;

	if (given != taken)
	{
		taken = given;
		take_handovers();
	}
	for (from = 1; from <= MTM_MAX_NODES; from++)
	{
		if (received[from].sock != PGINVALID_SOCKET)
			(void) read_once(from, now_ms);
	}
}

void
mtm_received_drop_lost(uint64 now_ms)
{
	int			from;

	for (from = 1; from <= MTM_MAX_NODES; from++)
	{
		Received   *r = &received[from];
		int			reads = 0;

		if (r->sock == PGINVALID_SOCKET || r->pid == mtm_peer_links->receiver_pid[from])
			continue;
		while (reads++ < LAST_READS && read_once(from, now_ms))
			;
		drop(r);
	}
}
