/*-------------------------------------------------------------------------
 *
 * exchange.c
 *		The process that fetches the others' journals and merges them.
 *
 * It has a connection to each other member, and asks there: what is new after this place?
 * Then it waits for news, or for a second, and asks again.  So a node that is away costs
 * nothing but an attempt to connect now and then, and what it wrote meanwhile is fetched when
 * it is back.
 *
 * X1. What an answer brings is merged before the next question.  After an error the place
 *	   is that of the last transaction that was committed.
 * X2. A node cannot go on without an entry: an error that lasts is shown (mtm.status()) and
 *	   tried again, until it passes or the node is resumed (resume.c).  Its own sessions go on writing.
 * X3. A node gets its own statements from nobody.  While it does not know what became of one
 *	   (ddl_outcome.c), it merges nothing: the others may have written by the new definitions.
 * X4. If it then executes the statement, the entry gets its original place, ahead of what was
 *	   written to other tables meanwhile.  So the journal must still be in the same generation.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "storage/latch.h"
#include "storage/spin.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/wait_events.h"
#include "base/peer/peer.h"
#include "base/user_code/shield.h"
#include "removed.h"

#define ANSWER_BYTES		(1024 * 1024)
#define WAIT_FOR_NEWS_MS	1000
#define SILENCE_MS			10000	/* a question is answered within that, or the link is lost */
#define RETRY_MS			500		/* between attempts to connect */
#define NEWCOMER_RETRY_MS	2000	/* ... to one that may be hours from being a node */
#define HOUSEKEEPING_MS		1000
#define CLOCK_PERIOD_MS		10000
#define ERROR_RETRY_MIN_MS	2
#define ERROR_RETRY_MAX_MS	5000
#define RESUME_RETRY_MS		50
/* So many attempts are ordinary: sessions of this node were faster */
#define QUIET_ATTEMPTS		20

typedef enum PeerState
{
	PEER_RESTS,					/* until due_ms */
	PEER_CONNECTS,
	PEER_WAITS,					/* for news: there */
	PEER_ASKED
} PeerState;

struct MtmPeer
{
	int			id;				/* 0: not in use */
	char		conninfo[MTM_CONNINFO_MAX];
	PeerState	state;
	uint64		due_ms;
	MtmConnect	connect;
	PGconn	   *conn;
	PGresult   *answer;			/* begun, and not complete yet */
	merge_version place;		/* its journal was read up to here */
	merge_version known[MTM_MAX_NODES + 1]; /* how much of each node it has */
	bool		told;			/* known is from this process's life */
	bool		answers;		/* on this connection */
	/* How far its clock is ahead.  Whatever delays an answer makes it seem less, so the
	 * most counts, of this period and the one before */
	int64		ahead_us[2];
	uint64		period_ends_ms;
	bool		clock_is_far;
	int			attempts;		/* that failed in a row: one entry at a time, and with pauses */
	merge_version failed_at;	/* the entry of the last one; 0: none in particular */
	bool		backlog;		/* it has failed, and its journal was not read to the end since */
};

static MtmPeer peers[MTM_MAX_NODES + 1];
static bool sockets_changed = true;
static uint64 next_housekeeping_ms = 0;
/* A stored statement has happened, but cannot be carried out here */
static bool statement_fails = false;

int			mtm_clock_skew_warning;

/* Not the time of day: that may be set back */
static uint64
now_ms(void)
{
	return mtm_lease_clock_ms();
}

int
mtm_peer_id(const MtmPeer *peer)
{
	return peer->id;
}

int64
mtm_answer_int(const PGresult *answer, int row, int column)
{
	const char *value = PQgetvalue(answer, row, column);

	if (PQgetisnull(answer, row, column))
		return 0;
	if (PQgetlength(answer, row, column) == sizeof(int32))
	{
		uint32		n;

		memcpy(&n, value, sizeof(n));
		return (int32) pg_ntoh32(n);
	}
	else
	{
		uint64		n;

		memcpy(&n, value, sizeof(n));
		return (int64) pg_ntoh64(n);
	}
}

/* ---- one peer ---- */

static void
publish_link(const MtmPeer *peer, bool connected)
{
	MtmMemberStatus *m = &mtm_shared->member[peer->id];

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	m->connected = connected;
	if (connected)
	{
		m->status_known = true;
		m->state = ORDER_NODE_ONLINE;
		m->heard_at = GetCurrentTimestamp();
	}
	mtm_links_review();
	LWLockRelease(mtm_shared->status_lock);
}

static void
disconnect_peer(MtmPeer *peer, const char *why)
{
	if (peer->state == PEER_CONNECTS)
		mtm_connect_end(&peer->connect);
	/* one that is about to join, or has not heard of this node, is asked again and again */
	if (peer->answers)
		ereport(LOG, (errmsg("lost the connection to node %d: %s", peer->id, why)));
	peer->answers = peer->backlog = false;
	mtm_link_failed(peer->id, MTM_LINK_UNREACHABLE, MTM_CAUSE_NONE, why);
	/* not before: why may be its last message */
	PQclear(peer->answer);
	peer->answer = NULL;
	PQfinish(peer->conn);
	peer->conn = NULL;
	peer->state = PEER_RESTS;
	peer->due_ms = now_ms() + (mtm_shared->member[peer->id].kind == RAFT_LEARNER ? NEWCOMER_RETRY_MS : RETRY_MS);
	sockets_changed = true;
	publish_link(peer, false);
}

static bool
send_question(MtmPeer *peer, merge_version place, int part)
{
	static const char query[] = "SELECT * FROM mtm.read_journal($1, $2, $3, $4, $5, $6)";
	const merge_version *upto = mtm_merged_upto();
	const struct wire_figures *own = &mtm_shared->member[mtm_shared->my_id].figures;
	char		numbers[4][32];
	char		array[(MTM_MAX_NODES + MTM_KNOWN_ELEMENTS + 3) * 24];
	const char *params[6] = {mtm_shared->cluster_uuid, numbers[0], numbers[1], numbers[2], array, numbers[3]};
	size_t		len = 0;

	snprintf(numbers[0], 32, "%d", mtm_shared->my_id);
	snprintf(numbers[1], 32, INT64_FORMAT, place);
	snprintf(numbers[2], 32, "%d", part);
	snprintf(numbers[3], 32, "%d", ANSWER_BYTES);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		len += snprintf(array + len, sizeof(array) - len, "%c" INT64_FORMAT, i == 1 ? '{' : ',',
						i == mtm_shared->my_id ? PG_INT64_MAX : upto[i]);
	for (int i = 0; i < MTM_KNOWN_ELEMENTS; i++)
		len += snprintf(array + len, sizeof(array) - len, "," INT64_FORMAT, mtm_forks_last_run(peer->id)[i]);
	snprintf(array + len, sizeof(array) - len, ",%u,%u,%u}", own->divergence.unacknowledged, own->divergence.apply_failures, own->links);
	return PQsendQueryParams(peer->conn, query, lengthof(params), NULL, params, NULL, NULL, 1) != 0;
}

static void
ask(MtmPeer *peer)
{
	if (!send_question(peer, peer->place, PG_INT32_MAX))
	{
		disconnect_peer(peer, PQerrorMessage(peer->conn));
		return;
	}
	peer->state = PEER_ASKED;
	peer->due_ms = now_ms() + SILENCE_MS;
}

/* There was nothing more: it is asked again when there is, or to hear that there is not */
static void
wait_for_news(MtmPeer *peer)
{
	char		query[64];

	snprintf(query, sizeof(query), "CALL mtm.wait_for_news(%d, %d)", mtm_shared->my_id, WAIT_FOR_NEWS_MS);
	if (!PQsendQuery(peer->conn, query))
	{
		disconnect_peer(peer, PQerrorMessage(peer->conn));
		return;
	}
	peer->state = PEER_WAITS;
	peer->due_ms = now_ms() + SILENCE_MS;
}

/*
 * Reads what has arrived, and waits for nothing: PQgetResult() would, between the rows and
 * the end of an answer, for as long as a server is silent.
 */
static bool
is_complete(MtmPeer *peer)
{
	while (!PQisBusy(peer->conn))
	{
		PGresult   *next = PQgetResult(peer->conn);

		if (next == NULL)
			return true;
		if (peer->answer == NULL)
			peer->answer = next;
		else
			PQclear(next);
	}
	return false;
}

PGresult *
mtm_peer_next_parts(MtmPeer *peer, merge_version place, int part)
{
	PGresult   *result;
	uint64		heard_ms;

	if (!send_question(peer, place, part))
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("lost the connection to node %d", peer->id)));
	heard_ms = now_ms();
	while (!is_complete(peer))
	{
		/* a wake-up does not begin the time anew */
		const uint64 silent_ms = now_ms() - heard_ms;
		int			events = mtm_wait((long) (SILENCE_MS - Min(silent_ms, SILENCE_MS)), MTM_WAIT_PEER,.node = peer->id,
									  .socket = PQsocket(peer->conn),.socket_events = WL_SOCKET_READABLE);

		if (events & WL_SOCKET_READABLE)
			heard_ms = now_ms();
		if ((events & WL_TIMEOUT) || ((events & WL_SOCKET_READABLE) && !PQconsumeInput(peer->conn)))
			ereport(ERROR,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("lost the connection to node %d", peer->id)));
	}
	result = peer->answer;
	peer->answer = NULL;
	if (PQresultStatus(result) != PGRES_TUPLES_OK || PQnfields(result) < ANSWER_COLUMNS)
	{
		char	   *why = pstrdup(PQresultErrorMessage(result));

		PQclear(result);
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not read the journal of node %d: %s", peer->id, why)));
	}
	return result;
}

static void
note_clock(MtmPeer *peer, TimestampTz clock)
{
	int64		ahead_us = clock - GetCurrentTimestamp();
	int64		limit_us = mtm_clock_skew_warning * INT64CONST(1000);
	bool		far;

	if (now_ms() >= peer->period_ends_ms)
	{
		peer->ahead_us[1] = peer->period_ends_ms == 0 ? PG_INT64_MIN : peer->ahead_us[0];
		peer->ahead_us[0] = PG_INT64_MIN;
		peer->period_ends_ms = now_ms() + CLOCK_PERIOD_MS;
	}
	peer->ahead_us[0] = Max(peer->ahead_us[0], ahead_us);
	ahead_us = Max(peer->ahead_us[0], peer->ahead_us[1]);
	far = limit_us > 0 && llabs(ahead_us) > limit_us && peer->ahead_us[1] != PG_INT64_MIN;
	if (far && !peer->clock_is_far)
		ereport(WARNING,
				(errmsg("the clocks of node %d and of this node are %.1f s apart", peer->id, llabs(ahead_us) / 1e6),
				 errdetail("Conflicts are resolved by timestamp (last write wins)."),
				 errhint("Synchronize the clocks with NTP.")));
	peer->clock_is_far = far;
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->answered_at[peer->id] = GetCurrentTimestamp();
	mtm_journal->clock_ahead_us[peer->id] = ahead_us;
	SpinLockRelease(&mtm_journal->mutex);
}

/* How much it has of each node; all that it will ever send of them is newer */
static void
update_peer_positions(MtmPeer *peer, const PGresult *answer)
{
	int			row = PQntuples(answer) - 1;
	const char *array = PQgetvalue(answer, row, ANSWER_UPTO);

	peer->place = Max(peer->place, mtm_answer_int(answer, row, ANSWER_PLACE));
	/* an array's binary form: 5 words, then length and value of each element */
	if (PQgetisnull(answer, row, ANSWER_UPTO) || PQgetlength(answer, row, ANSWER_UPTO) < 20 + 12 * MTM_MAX_NODES)
		return;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		uint64		n;

		memcpy(&n, array + 20 + 12 * (i - 1) + 4, sizeof(n));
		/* what it had it keeps, also when for the moment it does not say so */
		peer->known[i] = Max(peer->known[i], (merge_version) pg_ntoh64(n));
	}
	peer->told = true;
	mtm_progress_confirmed(peer->id, peer->known[mtm_shared->my_id]);
	/* what it has of others stands in its journal, which was read to the end */
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (i != mtm_shared->my_id)
			mtm_merge_promised(i, peer->known[i]);
	}
}

/* X2.  What has failed may have come from another node since, or its node may have gone */
static void
review_failures(void)
{
	bool		any = statement_fails;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		MtmPeer    *peer = &peers[i];

		if (peer->failed_at != 0 && peer->failed_at <= mtm_merged_upto()[mtm_version_node(peer->failed_at)])
			peer->attempts = 0;
		any |= peer->attempts > 0;
	}
	if (any)
		return;
	mtm_journal->merge_fails = false;
	mtm_stuck_over();
}

static void
handle_error(MtmPeer *peer, ErrorData *error)
{
	bool		quiet = ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_TRANSACTION_ROLLBACK ||
		error->sqlerrcode == ERRCODE_UNIQUE_VIOLATION || error->sqlerrcode == ERRCODE_LOCK_NOT_AVAILABLE ||
		error->sqlerrcode == ERRCODE_QUERY_CANCELED;
	const char *const why = "reconnecting after an error";
	int			attempts = ++peer->attempts;
	merge_version upto;

	if (!quiet || attempts > QUIET_ATTEMPTS || mtm_resume_is_active())
	{
		if (attempts == 1 || attempts == QUIET_ATTEMPTS + 1)
			ereport(WARNING,
					(errcode(error->sqlerrcode),
					 errmsg("cannot merge changes from node %d, will retry: %s", peer->id,
							error->message ? error->message : "unknown error"),
					 error->detail ? errdetail_internal("%s", error->detail) : 0,
					 error->context ? errcontext("%s", error->context) : 0));
		mtm_stuck_note(error);
		mtm_journal->merge_fails = true;
	}
	if (attempts > 1 && (!quiet || attempts > QUIET_ATTEMPTS))
		(void) mtm_failing_index_give_up(error);
	/* X1; and a question may be half answered */
	StartTransactionCommand();
	mtm_progress_read(peer->id, &upto, &peer->place);
	CommitTransactionCommand();
	disconnect_peer(peer, why);
	mtm_link_failed(peer->id, MTM_LINK_OWN_ERROR, MTM_CAUSE_NONE, why);
	peer->backlog = true;
	peer->due_ms = now_ms() + Min(ERROR_RETRY_MIN_MS << Min(attempts, 12),
								  mtm_resume_is_active() ? RESUME_RETRY_MS : ERROR_RETRY_MAX_MS);
}

void
mtm_peers_forget_promises(int node)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		/* An answer that is under way leaves out what we claimed to have */
		if (peers[i].id != 0)
			disconnect_peer(&peers[i], "a node was set back to an earlier time");
		peers[i].known[node] = 0;
	}
}

/* If not, the peer rests */
static bool
has_same_history(MtmPeer *peer, const PGresult *answer)
{
	char		why[128];
	int			forked;

	StartTransactionCommand();
	forked = mtm_forks_check(peer->id, answer, true);
	CommitTransactionCommand();
	if (forked == 0)
		return true;
	/* Promises may have been withdrawn */
	mtm_merge_forget();
	snprintf(why, sizeof(why), MTM_FORK_MESSAGE, forked);
	disconnect_peer(peer, why);
	return false;
}

/* False: it has failed, and the peer rests */
static bool
try_merge(MtmPeer *peer, const PGresult *answer)
{
	ErrorData  *volatile error = NULL;
	MemoryContext context = CurrentMemoryContext;
	volatile bool usable = false;

	PG_TRY();
	{
		usable = has_same_history(peer, answer);
		if (usable)
		{
			mtm_merge_answer(peer, answer, peer->attempts > 0, &peer->place);
			update_peer_positions(peer, answer);
			mtm_removed_note_merged(peer->id, answer);
		}
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		peer->failed_at = (merge_version) mtm_apply_position.index;
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		MemoryContextSwitchTo(context);
		mtm_resume_note_failure(error, mtm_forced_entry());
		mtm_merge_forget();
	}
	PG_END_TRY();
	if (error != NULL)
	{
		handle_error(peer, error);
		FreeErrorData(error);
		return false;
	}
	peer->attempts = 0;
	review_failures();
	return usable;
}

static void
merge(MtmPeer *peer, PGresult *answer)
{
	/* X3: it is asked for again */
	bool		too_early = PQntuples(answer) > 1 && mtm_own_statement_is_unsettled();
	bool		more = !too_early && PQgetisnull(answer, PQntuples(answer) - 1, ANSWER_UPTO);
	bool		failed;

	note_clock(peer, mtm_answer_int(answer, PQntuples(answer) - 1, ANSWER_CLOCK));
	if (mtm_removed_note_answer(peer->id, answer))
		next_housekeeping_ms = 0;
	failed = !too_early && !try_merge(peer, answer);
	PQclear(answer);
	if (failed)
		return;
	if (!peer->answers)
	{
		mtm_link_works(peer->id);
		ereport(LOG, (errmsg("connected to node %d", peer->id)));
	}
	peer->answers = true;
	peer->backlog &= more || too_early;
	publish_link(peer, true);
	if (more)
		ask(peer);
	else
		wait_for_news(peer);
}

static void
take_answer(MtmPeer *peer)
{
	PGresult   *answer;

	if (!PQconsumeInput(peer->conn))
	{
		disconnect_peer(peer, PQerrorMessage(peer->conn));
		return;
	}
	if (!is_complete(peer))
		return;
	answer = peer->answer;
	peer->answer = NULL;
	if (peer->state == PEER_WAITS && PQresultStatus(answer) == PGRES_COMMAND_OK)
	{
		PQclear(answer);
		ask(peer);
		return;
	}
	if (PQresultStatus(answer) != PGRES_TUPLES_OK || PQnfields(answer) < ANSWER_COLUMNS ||
		PQntuples(answer) < 1)
	{
		char	   *why = pstrdup(answer ? PQresultErrorMessage(answer) : PQerrorMessage(peer->conn));
		const char *state = answer ? PQresultErrorField(answer, PG_DIAG_SQLSTATE) : NULL;
		bool		said_so = (state != NULL);
		bool		worked = peer->answers;
		MtmCause	cause = mtm_cause_of_answer(answer);

		if (state != NULL && strcmp(state, MTM_PARTED_SQLSTATE) == 0)
			mtm_journal_disable_node(MTM_CAUSE_PARTED, MTM_PARTED_REASON);
		PQclear(answer);
		disconnect_peer(peer, why);
		if (said_so && worked)
			mtm_link_failed(peer->id, MTM_LINK_UNREACHABLE, MTM_CAUSE_NONE, "its server ended the connection");
		else if (said_so)
			mtm_link_failed(peer->id, MTM_LINK_NOT_LET_IN, cause, why);
		pfree(why);
		return;
	}
	merge(peer, answer);
}

/* Whatever may have happened on its connection, or by its time */
static void
serve_peer(MtmPeer *peer, bool ready)
{
	switch (peer->state)
	{
		case PEER_RESTS:
			if (now_ms() < peer->due_ms)
				break;
			mtm_connect_start(&peer->connect, peer->conninfo, "multimaster", false, now_ms());
			peer->state = PEER_CONNECTS;
			sockets_changed = true;
			break;
		case PEER_CONNECTS:
			switch (mtm_connect_poll(&peer->connect, ready, now_ms()))
			{
				case MTM_CONNECT_GOES_ON:
					break;
				case MTM_CONNECT_FAILED:
					mtm_link_failed(peer->id, peer->connect.answered ? MTM_LINK_NOT_LET_IN : MTM_LINK_UNREACHABLE,
									MTM_CAUSE_NONE, peer->connect.error);
					peer->backlog = false;
					peer->state = PEER_RESTS;
					peer->due_ms = now_ms() + RETRY_MS;
					break;
				case MTM_CONNECT_DONE:
					mtm_remote_note_link(peer->id, &peer->connect);
					peer->conn = peer->connect.conn;
					peer->connect.conn = NULL;
					ask(peer);
					break;
			}
			sockets_changed = true;
			break;
		case PEER_WAITS:
		case PEER_ASKED:
			if (ready)
				take_answer(peer);
			else if (now_ms() >= peer->due_ms)
				disconnect_peer(peer, "it does not answer");
			break;
	}
}

/* ---- all ---- */

static void
load_members(void)
{
	MtmMember	members[MTM_MAX_NODES];
	int			n = mtm_members_load(members);

	mtm_conflict_log_load();
	if ((mtm_shared->retired & MTM_RETIRED_NODE(mtm_shared->my_id)) != 0)
		mtm_journal_disable_node(MTM_CAUSE_PARTED, MTM_PARTED_REASON);
	if (mtm_shared->disabled)
		n = 0;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		MtmPeer    *peer = &peers[id];
		const MtmMember *m = NULL;

		for (int i = 0; i < n; i++)
		{
			if (members[i].id == id && id != mtm_shared->my_id)
				m = &members[i];
		}
		if (m != NULL && peer->id != 0 && strcmp(peer->conninfo, m->conninfo) == 0)
		{
			/* it may have joined now */
			if (peer->state == PEER_RESTS)
				peer->due_ms = now_ms();
			continue;
		}
		if (peer->id != 0)
			disconnect_peer(peer, "the members have changed");
		memset(peer, 0, sizeof(*peer));
		if (m != NULL)
		{
			merge_version upto;

			peer->id = id;
			strlcpy(peer->conninfo, m->conninfo, MTM_CONNINFO_MAX);
			StartTransactionCommand();
			mtm_progress_read(id, &upto, &peer->place);
			CommitTransactionCommand();
		}
	}
	mtm_removed_note_dropped();
	review_failures();
	sockets_changed = true;
}

/* Up to here every member has everything from everybody, and has said so */
static merge_version
find_horizon(void)
{
	merge_version horizon = mtm_numbers_settled() - 1;
	const merge_version *upto = mtm_merged_upto();

	for (int j = 1; j <= MTM_MAX_NODES; j++)
	{
		if (peers[j].id == 0)
			continue;
		if (!peers[j].told)
			return 0;
		horizon = Min(horizon, upto[j]);
		horizon = Min(horizon, mtm_removed_horizon(j, peers[j].known));
		for (int o = 1; o <= MTM_MAX_NODES; o++)
		{
			if (peers[o].id != 0 || o == mtm_shared->my_id)
				horizon = Min(horizon, peers[j].known[o]);
		}
	}
	return horizon;
}

/* For who reads it with those of the consensus worker */
static void
publish_lag(uint64 bytes)
{
	merge_version newest;

	SpinLockAcquire(&mtm_journal->mutex);
	newest = mtm_journal->own_newest;
	SpinLockRelease(&mtm_journal->mutex);
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->log_bytes = bytes;
	mtm_links_review();
	/* it grows during a lock wait (replication/changes/merge_wait.c) */
	mtm_shared->member[mtm_shared->my_id].lag_us = 0;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		merge_version has = peers[i].known[mtm_shared->my_id];

		if (peers[i].id != 0)
			mtm_shared->member[i].lag_us = has >= newest || has == 0 ? 0 : GetCurrentTimestamp() - mtm_version_time(has);
	}
	LWLockRelease(mtm_shared->status_lock);
}

static void
publish_size(void)
{
	uint64		bytes;

	StartTransactionCommand();
	bytes = mtm_journal_bytes();
	CommitTransactionCommand();
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->bytes = bytes;
	SpinLockRelease(&mtm_journal->mutex);
	publish_lag(bytes);
}

static void
publish_differences(void)
{
	struct wire_divergence divergence;

	StartTransactionCommand();
	mtm_differences_publish();
	mtm_failures_publish();
	CommitTransactionCommand();
	mtm_divergence_read(&divergence);
	mtm_journal_note_unacknowledged(mtm_shared->my_id, divergence.unacknowledged, divergence.apply_failures);
}

static void
run(const char *query, int64 argument)
{
	Oid			types[] = {INT8OID};
	Datum		values[] = {Int64GetDatum(argument)};

	if (SPI_execute_with_args(query, 1, types, values, NULL, false, 0) < 0)
		elog(ERROR, "could not run \"%s\"", query);
}

/* What nobody will ask for any more */
static void
forget_old(void)
{
	static uint64 next_ms = 0;

	if (now_ms() < next_ms)
		return;
	next_ms = now_ms() + 60000;
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	mtm_deleted_forget(mtm_horizon());
	mtm_shares_forget(mtm_horizon());
	mtm_images_forget(mtm_horizon());
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	/* who has not heard of one takes it for refused */
	run("DELETE FROM mtm.statements WHERE version <= $1 AND state <> 'stored'", mtm_horizon());
	run("DELETE FROM mtm.statement_parts p WHERE NOT EXISTS"
		" (SELECT FROM mtm.statements s WHERE s.version = p.version) AND version <= $1", mtm_horizon());
	if (mtm_conflict_history_days > 0)
		run("DELETE FROM mtm.conflict_history WHERE noted_at < pg_catalog.now() - $1 * interval '1 day'",
			mtm_conflict_history_days);
	if (mtm_conflict_history_days > 0 && mtm_objects_are_since(MTM_EXTENDED_SINCE))
		run("DELETE FROM mtm.discarded_rows WHERE noted_at < pg_catalog.now() - $1 * interval '1 day'",
			mtm_conflict_history_days);
	SPI_finish();
	PopActiveSnapshot();
	CommitTransactionCommand();
}

/* X4 */
static void
rotate_generations(void)
{
	MtmJournal *j = mtm_journal;

	SpinLockAcquire(&j->mutex);
	j->rotating = j->allowed == 0 && j->unsettled == 0;
	SpinLockRelease(&j->mutex);
	if (!j->rotating)
		return;
	PG_TRY();
	{
		mtm_generations_housekeeping();
	}
	PG_FINALLY();
	{
		SpinLockAcquire(&j->mutex);
		j->rotating = false;
		SpinLockRelease(&j->mutex);
		ConditionVariableBroadcast(&j->gate_changed);
	}
	PG_END_TRY();
}

static void
run_housekeeping(void)
{
	const bool	is_due = now_ms() >= next_housekeeping_ms;
	ErrorData  *volatile error = NULL;

	/* Each DDL transaction comes here twice, and needs only the first steps */
	if (!is_due && !*(volatile bool *) &mtm_journal->statements_changed)
		return;
	if (is_due)
		next_housekeeping_ms = now_ms() + HOUSEKEEPING_MS;
	PG_TRY();
	{
		mtm_removed_adopt();
		mtm_resolve_pending_ddl();
		statement_fails = false;
		if (is_due)
		{
			mtm_filter_fill();
			mtm_numbers_housekeeping();
			mtm_horizon_move(find_horizon());
			rotate_generations();
			publish_size();
			publish_differences();
			forget_old();
		}
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(TopMemoryContext);
		error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		MemoryContextSwitchTo(TopMemoryContext);
		statement_fails = mtm_journal->settling;
		if (statement_fails)
		{
			mtm_stuck_note(error);
			mtm_resume_note_failure(error, mtm_forced_entry());
		}
		mtm_merge_forget();
		mtm_settle_end();
	}
	PG_END_TRY();
	if (error != NULL)
	{
		ereport(LOG, (errmsg("could not maintain the journal: %s", error->message)));
		FreeErrorData(error);
	}
	review_failures();
	pgstat_report_stat(false);
}

/* Starts the retries for mtm.resume_node(), and answers it when the backlog is merged */
static void
serve_resume(void)
{
	bool		is_new = mtm_resume_begin();
	bool		backlog = statement_fails;
	bool		failing = false;

	if (!mtm_resume_is_active())
		return;
	for (MtmPeer *peer = &peers[1]; peer <= &peers[MTM_MAX_NODES]; peer++)
	{
		if (is_new && peer->attempts > 0)
		{
			peer->backlog = true;
			if (peer->state == PEER_RESTS)
				peer->due_ms = now_ms();
		}
		backlog |= peer->backlog;
		failing |= peer->attempts > 0;
	}
	if (!backlog)
		mtm_resume_end(!is_new, failing ? "no node that has the failed transaction can be reached" : NULL);
}

static WaitEventSet *
make_wait_set(WaitEventSet *old)
{
	WaitEventSet *set;

	if (old != NULL)
		FreeWaitEventSet(old);
	set = mtm_create_wait_set(2 + MTM_MAX_NODES);
	AddWaitEventToSet(set, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
	AddWaitEventToSet(set, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		MtmPeer    *peer = &peers[i];

		if (peer->id == 0)
			continue;
		if (peer->state == PEER_CONNECTS && peer->connect.conn != NULL && peer->connect.events != 0)
			AddWaitEventToSet(set, peer->connect.events, PQsocket(peer->connect.conn), NULL, peer);
		else if (peer->state == PEER_WAITS || peer->state == PEER_ASKED)
			AddWaitEventToSet(set, WL_SOCKET_READABLE, PQsocket(peer->conn), NULL, peer);
	}
	sockets_changed = false;
	return set;
}

static long
time_to_wait(void)
{
	uint64		due = next_housekeeping_ms;
	uint64		now = now_ms();

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (peers[i].id != 0)
			due = Min(due, peers[i].state == PEER_CONNECTS ? peers[i].connect.due_ms + 1 : peers[i].due_ms);
	}
	return due <= now ? 0 : (long) (due - now);
}

void
mtm_exchange(void)
{
	static const MtmBackgroundSetting settings[] = {
		/* sessions of this node were first: who waits for them in a circle is this process */
		{"deadlock_timeout", "10ms"},
	};
	WaitEventSet *set = NULL;

	mtm_apply_begin_process();
	mtm_background_set(settings, lengthof(settings));
	SetConfigOption("synchronous_commit", "off", PGC_USERSET, PGC_S_OVERRIDE);
	MemoryContextSwitchTo(TopMemoryContext);
	StartTransactionCommand();
	mtm_journal_load();
	mtm_forks_start();
	CommitTransactionCommand();
	MemoryContextSwitchTo(TopMemoryContext);
	mtm_entries_start();
	(void) mtm_members_have_changed();
	load_members();

	while (mtm_my_id() != 0)
	{
		WaitEvent	events[2 + MTM_MAX_NODES];
		bool		ready[MTM_MAX_NODES + 1] = {false};
		int			n;

		mtm_background_housekeeping();
		if (mtm_members_have_changed())
			load_members();
		run_housekeeping();
		serve_resume();
		if (sockets_changed)
			set = make_wait_set(set);
		mtm_report_no_work();
		n = WaitEventSetWait(set, time_to_wait(), events, lengthof(events), mtm_wait_event(MTM_WAIT_IDLE));
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		for (int i = 0; i < n; i++)
		{
			if ((events[i].events & WL_SOCKET_MASK) != 0)
				ready[((MtmPeer *) events[i].user_data)->id] = true;
		}
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			if (peers[i].id != 0)
				serve_peer(&peers[i], ready[i]);
		}
	}
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (peers[i].id != 0)
			disconnect_peer(&peers[i], "this server is no longer a node");
	}
}
