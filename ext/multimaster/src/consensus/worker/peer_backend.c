/*-------------------------------------------------------------------------
 *
 * peer_backend.c
 *		The receiving end of a peer's link: mtm.peer_link().
 *
 * A peer's consensus worker connects like any client, authenticates like any
 * client, and calls this procedure; from then on the connection is in COPY
 * BOTH mode and every CopyData message is one frame.  The worker of this node
 * reads them itself (received.c) while the backend watches the connection; of
 * an encrypted connection the backend puts them into the worker's inbox as they
 * are.  The worker checks the frame.
 *
 * Such a connection is idle for ever, and nobody has to wait for it: it has no
 * transaction, answers the server at any moment, and counts as no client.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/pmsignal.h"
#include "storage/procarray.h"
#include "storage/sinval.h"
#include "tcop/tcopprot.h"
#include "utils/backend_status.h"
#include "utils/guc.h"
#include "utils/ps_status.h"
#include "utils/timeout.h"

#include "base/compat/proc.h"
#include "base/compat/timeouts.h"
#include "base/compat/wait_events.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "duplicate.h"
#include "received.h"
#include "renewal.h"
#include "stranger.h"

PG_FUNCTION_INFO_V1(mtm_peer_link);

static void
check_caller(int from, uint64 cluster)
{
	bool		known = false;

	if (mtm_shared == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("multimaster is not loaded"),
				 errhint("Put multimaster first in shared_preload_libraries and restart the server.")));
	mtm_require_started();
	mtm_copied_refuse(ERROR, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE);
	if (mtm_shared->my_id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not in a cluster")));
	mtm_require_member_link(from);
	if (mtm_shared->cluster != cluster && mtm_renewal_is_former(cluster))
		ereport(ERROR,
				(errcode(MTM_GIVEN_UP),
				 errmsg("the cluster goes on without node %d", from),
				 errdetail("It was declared lost when this node became a member of cluster %s.", mtm_shared->cluster_uuid)));
	if (mtm_shared->cluster != cluster)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server belongs to another cluster"),
				 errdetail("It is node %d of cluster %s.", mtm_shared->my_id, mtm_shared->cluster_uuid)));
	/* The error below would make the caller report that it has been dropped. */
	if (from == mtm_shared->my_id)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this address leads to node %d itself", from),
				 errhint("Start each data directory at its own address, or correct the addresses with mtm.alter_node().")));
	if (from >= 1 && from <= MTM_MAX_NODES)
	{
		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		known = (mtm_shared->member[from].id == from);
		/* its log has yet to tell who came before this node (own_addresses.c) */
		known |= mtm_shared->joined && mtm_shared->member[mtm_shared->my_id].id == 0;
		LWLockRelease(mtm_shared->status_lock);
		if (!known)
			mtm_stranger_refused(from, debug_query_string);
	}
	if (!known)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node %d is not a member of the cluster, as node %d sees it", from, mtm_shared->my_id)));
	if (mtm_stranger_was_replaced(from, debug_query_string))
		ereport(ERROR,
				(errcode(MTM_GIVEN_UP),
				 errmsg("node %d " MTM_REPLACED_PHRASE, from),
				 errdetail("This connection comes from the server that had its ID before."),
				 errhint("Stop that server, and disable its service."),
				 mtm_errcause(MTM_CAUSE_REPLACED)));
	mtm_duplicate_note_call();
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	if (mtm_peer_links->refusal[0] != '\0')
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d" MTM_LINK_DISABLED "%s", mtm_shared->my_id, mtm_peer_links->refusal),
				 mtm_errcause(mtm_peer_links->refusal_cause),
				 errhidestmt(true)));
	LWLockRelease(mtm_shared->status_lock);
	mtm_duplicate_check_caller(from, debug_query_string);
}

static void
forget_receiver(int code, Datum arg)
{
	int			from = DatumGetInt32(arg);

	if (mtm_peer_links->receiver_pid[from] != MyProcPid)
		return;					/* another link has replaced this one */
	mtm_peer_links->receiver_pid[from] = 0;
	pg_atomic_fetch_or_u32(&mtm_peer_links->receivers_lost, (uint32) 1 << from);
	mtm_wake_worker();
}

/*
 * The peer has a new link: its old one is dead, though TCP may not tell the
 * backend at this end for hours when it was cut silently.
 */
static void
end_earlier_receiver(int from)
{
	int			pid = mtm_peer_links->receiver_pid[from];

	if (pid != 0 && pid != MyProcPid && BackendPidGetProc(pid) != NULL)
		kill(pid, SIGTERM);
}

/*
 * The connection is no client any more, so nobody waits for it: neither a smart
 * shutdown nor the limits of connections for a role or database.  The postmaster
 * lets it live as it does a WAL sender, until the others have ended: the
 * consensus worker ends it before, or SIGUSR2 does after the last checkpoint.
 */
static void
stop_being_client(void)
{
	/*
	 * We may outlive the checkpointer, after which nobody may report
	 * statistics.  So keep none pending, and do not report the end of a
	 * session at exit, as a regular backend would.
	 */
	pgstat_report_stat(true);
	MyBackendType = B_WAL_SENDER;

	/* what the function asserts */
	am_walsender = true;
	MarkPostmasterChildWalSender();
	am_walsender = false;
	mtm_count_as_worker();
	pqsignal(SIGUSR2, die);

	/* the postmaster may have counted it just before */
	if (mtm_server_is_stopping())
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("the database system is shutting down")));
}

/* What an idle session does for the server, whatever it was woken for */
static void
serve_server(void)
{
	ResetLatch(MyLatch);
	QueryCancelPending = false; /* there is no query */
	CHECK_FOR_INTERRUPTS();
	if (ConfigReloadPending)
	{
		ConfigReloadPending = false;
		ProcessConfigFile(PGC_SIGHUP);
	}
	if (catchupInterruptPending)
	{
		ProcessCatchupInterrupt();
		pgstat_report_stat(true);	/* see stop_being_client() */
	}
}

static WaitEventSet *
wait_for(uint32 socket_event)
{
	WaitEventSet *set = mtm_create_wait_set(3);

	AddWaitEventToSet(set, socket_event, MyProcPort->sock, NULL, NULL);
	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	return set;
}

/* The worker reads the connection: wait for its end */
static void
watch_connection(void)
{
	WaitEventSet *set = wait_for(WL_SOCKET_CLOSED);

	for (;;)
	{
		WaitEvent	event;

		(void) WaitEventSetWait(set, -1L, &event, 1, mtm_wait_event(MTM_WAIT_IDLE));
		if (event.events & WL_SOCKET_CLOSED)
			proc_exit(0);		/* the peer went away: it will be back */
		serve_server();
	}
}

static void
put_into_inbox(int from, const char *frame, size_t len, uint64 now_ms)
{
	MtmInboxHeader header = {.from = from};

	if (len < WIRE_HEADER_SIZE || wire_frame_length(frame, len) != len)
		ereport(FATAL,
				(errcode(ERRCODE_PROTOCOL_VIOLATION),
				 errmsg("malformed message from node %d", from)));
	mtm_ring_put(mtm_peer_links->inbox, &header, sizeof(header), frame, len);
}

/*
 * Only this process can decrypt it: put each frame into the worker's inbox.  Not
 * by PostgreSQL's functions that read a message: between two commands of a client
 * they wait for the client alone, and whoever needs an answer of all processes
 * would wait for a peer that hangs.
 */
static void
relay_frames(int from)
{
	WaitEventSet *set = wait_for(WL_SOCKET_READABLE);
	MtmStream	s;

	mtm_stream_init(&s);
	MyProcPort->noblock = true;
	for (;;)
	{
		ssize_t		n = secure_read(MyProcPort, s.buf + s.have, s.size - s.have);
		WaitEvent	event;

		if (n > 0)
		{
			s.have += n;
			switch (mtm_stream_take(&s, from, put_into_inbox, 0))
			{
				case MTM_STREAM_OPEN:
					break;
				case MTM_STREAM_ENDED:
					proc_exit(0);
				case MTM_STREAM_MALFORMED:
					ereport(FATAL,
							(errcode(ERRCODE_PROTOCOL_VIOLATION),
							 errmsg("malformed message from node %d", from)));
			}
		}
		else if (n == 0 || (errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR))
			proc_exit(0);		/* the peer went away: it will be back */
		else
			(void) WaitEventSetWait(set, -1L, &event, 1, WAIT_EVENT_CLIENT_READ);
		serve_server();
	}
}

Datum
mtm_peer_link(PG_FUNCTION_ARGS)
{
	int			from = PG_GETARG_INT32(0);
	uint64		cluster = (uint64) PG_GETARG_INT64(1);
	StringInfoData buf;
	bool		nonatomic = fcinfo->context && IsA(fcinfo->context, CallContext) &&
		!castNode(CallContext, fcinfo->context)->atomic;
	bool		given;
	char		activity[64];

	check_caller(from, cluster);
	if (!nonatomic)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TRANSACTION_TERMINATION),
				 errmsg("mtm.peer_link() must be called outside of a transaction block")));

	/*
	 * No transaction while the link lives: SPI ends that of the CALL, and begins
	 * another one.  There is no way back to the client's next command from here.
	 */
	if (SPI_connect_ext(SPI_OPT_NONATOMIC) != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	SPI_commit();
	SPI_finish();
	ExitOnAnyError = true;
	CommitTransactionCommand();
	disable_timeout(STATEMENT_TIMEOUT, false);
	mtm_stop_transaction_timeout();
	snprintf(activity, sizeof(activity), "link of node %d", from);
	/* no state, like a background process, or jobs that end idle or long-running sessions would end it */
	pgstat_report_activity(STATE_UNDEFINED, activity);
	set_ps_display(activity);
	stop_being_client();

	before_shmem_exit(forget_receiver, Int32GetDatum(from));
	end_earlier_receiver(from);
	mtm_peer_links->receiver_pid[from] = MyProcPid;
	given = mtm_received_give(from);

	pq_beginmessage(&buf, 'W');
	pq_sendbyte(&buf, 0);
	pq_sendint16(&buf, 0);
	pq_endmessage(&buf);
	pq_flush();

	if (given)
		watch_connection();
	relay_frames(from);
	PG_RETURN_VOID();
}
