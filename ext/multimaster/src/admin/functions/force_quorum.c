/*-------------------------------------------------------------------------
 *
 * force_quorum.c
 *		mtm.force_quorum(): lets the survivors continue after the permanent loss of a majority.
 *
 * The function is called on the survivor with the longest Raft log, and takes three steps:
 *  1. Without changing anything, check that every other member is either gone or a survivor.
 *  2. Make this node the only member of a cluster with a new ID, keeping its whole log.  The code calls
 *     this a "renewal" (consensus/worker/renewal.c).
 *  3. Add the other survivors, except a referee, to the new cluster with their existing databases.
 *     Every entry that they have applied is in our log, because it was committed and our log is the
 *     longest.
 *
 * The cluster works from the end of step 2.  A survivor that fails to join in step 3 learns that it was
 * left out when it next contacts the others (renewal.c, N4), and must be rebuilt.
 *
 * Only one call can run at a time.  It holds a lock from step 1 to the end, and continues even if its
 * client disconnects.  A second call on this node waits for the lock.  A call on another survivor cannot
 * read the end of our log in the meantime, and so does not create a second new cluster.
 *
 * Without "force", a member counts as gone only if the attempt to connect shows that its server is not
 * running, typically because its machine refuses the connection.  A member that does not answer may just
 * be cut off, and still be working with other members.
 *
 */
#include "postgres.h"

#include <errno.h>

#include "fmgr.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "core/base/placeholder.h"
#include "consensus/worker/consensus.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "member_change.h"

#define ANSWER_TIMEOUT_S	10
#define ONLINE_TIMEOUT_S	60
#define CHANGE_TIMEOUT_S	30
#define DECIDED_TIMEOUT_S	10
#define POLL_MS				50

PG_FUNCTION_INFO_V1(mtm_log_end);
PG_FUNCTION_INFO_V1(mtm_find_survivors);
PG_FUNCTION_INFO_V1(mtm_force_quorum);
PG_FUNCTION_INFO_V1(mtm_node_follow);

extern Datum mtm_add_node(PG_FUNCTION_ARGS);

typedef enum Finding
{
	FOUND_NOTHING,				/* no such member */
	FOUND_SELF,
	FOUND_SURVIVOR,
	FOUND_GONE,
	FOUND_UNCLEAR
} Finding;

static const char *const finding_names[] = {NULL, "this node", "survives", "gone", "may live"};

typedef struct Found
{
	Finding		what;
	char	   *detail;
	uint64		term;			/* term and index of its last log entry */
	uint64		last;
} Found;

/* ---- step 1: finding the survivors ---- */

/*
 * Takes the lock that serializes these calls, until the end of the transaction.  It cannot collide with
 * a user's advisory lock, which never has 0 in the last field of the tag.
 */
static bool
lock_call(LOCKMODE mode, bool wait)
{
	LOCKTAG		tag;

	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, 0, 2, 0);
	return LockAcquire(&tag, mode, false, !wait) != LOCKACQUIRE_NOT_AVAIL;
}

static void
get_log_end(uint64 *term, uint64 *last)
{
	MtmLogBase *base = palloc0(sizeof(MtmLogBase));
	uint64		index;

	if (mtm_change_member(mtm_my_id(), MTM_CHANGE_LOOK, "", &index, base) != MTM_CHANGE_DONE)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("another change of the cluster's members is in progress")));
	*term = base->term;
	*last = base->index;
	pfree(base);
}

/*
 * log_end() returns text
 *
 * Returns the term and index of this node's last log entry, separated by a space.
 */
Datum
mtm_log_end(PG_FUNCTION_ARGS)
{
	uint64		term;
	uint64		last;

	mtm_members_may_change("mtm.log_end()");
	mtm_needs_log("mtm.log_end()", "An asynchronous cluster has no Raft log.");
	if (!lock_call(ShareLock, false))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("mtm.force_quorum() is running on this node")));
	get_log_end(&term, &last);
	PG_RETURN_TEXT_P(cstring_to_text(psprintf(UINT64_FORMAT " " UINT64_FORMAT, term, last)));
}

/*
 * Does libpq's error show, for every address that it tried, that no server is listening?  A rejection by
 * "mtm node run" while it has no data yet (core/base/placeholder.h) also counts as no server.
 */
static bool
refused_everywhere(const char *error)
{
	const char *refused = strerror(ECONNREFUSED);
	const char *no_socket = strerror(ENOENT);

	if (*error == '\0')
		return false;
	while (*error != '\0')
	{
		const char *end = strstr(error, "; ");
		char	   *part;

		if (end != NULL && end == strstr(error, PLACEHOLDER_WANTED))
			end = strstr(end + 1, "; ");
		part = end ? pnstrdup(error, end - error) : pstrdup(error);

		/* ENOENT counts only for a Unix socket.  It could also refer to a missing certificate file. */
		if (strstr(part, refused) == NULL && strstr(part, PLACEHOLDER_MESSAGE) == NULL &&
			(strstr(part, "/.s.PGSQL.") == NULL || strstr(part, no_socket) == NULL))
			return false;
		error += strlen(part) + (end ? 2 : 0);
	}
	return true;
}

static void
ask_member(const MtmMemberStatus *m, MtmRemote *conn, Found *f)
{
	char	   *error;
	char	   *state;

	f->what = FOUND_UNCLEAR;
	mtm_remote_set_timeout(conn, ANSWER_TIMEOUT_S);
	state = mtm_remote_query(conn, psprintf("SELECT status || ' in cluster ' || cluster_id FROM %s.status()",
											m->referee ? "referee" : "mtm"), 0, NULL, &error);
	f->detail = error ? psprintf("It answers: %s", error) : state ? psprintf("It is %s.", state) :
		pstrdup("It answers, and is not in a cluster.");
	if (state == NULL || strcmp(strrchr(state, ' ') + 1, mtm_shared->cluster_uuid) != 0 ||
		strncmp(state, "disabled", 8) == 0 || strncmp(state, "online", 6) == 0 || strncmp(state, "stuck", 5) == 0)
		return;
	if (!m->referee)
	{
		char	   *end = mtm_remote_query(conn, "SELECT mtm.log_end()", 0, NULL, &error);

		if (end == NULL || sscanf(end, UINT64_FORMAT " " UINT64_FORMAT, &f->term, &f->last) != 2)
		{
			f->detail = psprintf("It answers: %s", error ? error : "nothing about its log");
			return;
		}
	}
	f->what = FOUND_SURVIVOR;
}

static void
look_at_member(const MtmMemberStatus *m, Found *f)
{
	char	   *error;
	MtmRemote  *conn;

	if (m->id == mtm_my_id())
	{
		f->what = FOUND_SELF;
		get_log_end(&f->term, &f->last);
		return;
	}
	conn = mtm_remote_connect(m->conninfo, &error);
	if (conn == NULL)
	{
		f->what = refused_everywhere(error) ? FOUND_GONE : FOUND_UNCLEAR;
		f->detail = error;
		return;
	}
	ask_member(m, conn, f);
	mtm_remote_close(conn);
}

static void
look(const MtmMemberStatus *members, Found *found)
{
	memset(found, 0, sizeof(Found) * (MTM_MAX_NODES + 1));
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id != 0)
			look_at_member(&members[i], &found[i]);
	}
}

static void
check_self(const char *function, LOCKMODE mode)
{
	mtm_members_may_change(function);
	mtm_needs_log(function, "An asynchronous cluster needs no majority.  Remove the lost nodes with mtm.drop_node().");
	(void) lock_call(mode, true);
	if (mtm_shared->node_state == ORDER_NODE_ISOLATED)
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this node is %s, not isolated", mtm_node_state_name(mtm_shared->node_state)),
			 mtm_shared->node_state == ORDER_NODE_DISABLED ?
			 errhint("See mtm.status() for the reason.  Call the function on another survivor, or rebuild the node.") :
			 mtm_shared->node_state == ORDER_NODE_ONLINE ?
			 errhint("The cluster still has a majority.  Remove lost nodes with mtm.drop_node().") :
			 errhint("Wait until it knows whether there is a majority.")));
}

/*
 * find_survivors() returns setof (id int, finding text, detail text, log_term int8, log_last int8)
 *
 * Performs only step 1, and returns what it found for each member.
 */
Datum
mtm_find_survivors(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Found		found[MTM_MAX_NODES + 1];
	MtmRow		row;

	check_self("mtm.find_survivors()", ShareLock);
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	look(members, found);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (found[i].what == FOUND_NOTHING)
			continue;
		mtm_row_int(&row, "id", i);
		mtm_row_text(&row, "finding", finding_names[found[i].what]);
		if (found[i].detail != NULL)
			mtm_row_text(&row, "detail", found[i].detail);
		if (found[i].last != 0)
		{
			mtm_row_bigint(&row, "log_term", raft_term_number(found[i].term));
			mtm_row_bigint(&row, "log_last", found[i].last);
		}
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

/* Is log a more up to date than log b?  This is the comparison that Raft uses in elections. */
static bool
is_longer(const Found *a, const Found *b)
{
	return a->term != b->term ? a->term > b->term : a->last > b->last;
}

static void
check_found(const MtmMemberStatus *members, const Found *found, bool force)
{
	const Found *self = &found[mtm_my_id()];
	int			voters = 0;
	int			there = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id == 0 || members[i].kind == RAFT_LEARNER)
			continue;
		voters++;
		there += found[i].what == FOUND_SELF || found[i].what == FOUND_SURVIVOR;
	}
	if (there > voters / 2)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("%d of the %d members are running, which is a majority", there, voters),
				 errhint("Restore the connections between them, which loses no data.  See mtm.nodes() on each.")));
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (found[i].what == FOUND_SURVIVOR && is_longer(&found[i], self))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("node %d has a longer log than this one", i),
					 errdetail("It ends at " UINT64_FORMAT " in term " UINT64_FORMAT ", this one at " UINT64_FORMAT
							   " in term " UINT64_FORMAT ".", found[i].last, (uint64) raft_term_number(found[i].term),
							   self->last, (uint64) raft_term_number(self->term)),
					 errhint("Call the function on node %d.", i)));
		if (found[i].what == FOUND_UNCLEAR && !force)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("member %d might still be running", i),
					 errdetail("%s", found[i].detail),
					 errhint("It might form a majority with nodes that this one cannot reach, causing a split brain.  Make sure that its server is shut down permanently, then call mtm.force_quorum(true).")));
	}
}

/* ---- step 2: forming a new cluster of this node alone ---- */

/*
 * Waits until the consensus worker has moved this node to the cluster "uuid", and optionally until it is
 * online
 */
static void
wait_for_renewal(const char *uuid, bool online)
{
	TimestampTz deadline = mtm_remote_deadline_in(ONLINE_TIMEOUT_S);

	for (;;)
	{
		bool		done;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		done = strcmp(mtm_shared->cluster_uuid, uuid) == 0;
		LWLockRelease(mtm_shared->status_lock);
		if (done && (!online || mtm_shared->node_state == ORDER_NODE_ONLINE))
			return;
		/* Copying a long log takes time, so the timeout starts only when the worker has finished that. */
		if (mtm_renewal_pending())
			deadline = mtm_remote_deadline_in(ONLINE_TIMEOUT_S);
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 done ? errmsg("this node is in the new cluster, and did not come online within %d s", ONLINE_TIMEOUT_S) :
					 errmsg("this node could not join the new cluster"),
					 errhint("See this server's log.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

static void
go_on_alone(const MtmMemberStatus *me, const char *uuid, const char *former)
{
	MtmMember	member = {.id = me->id,.kind = RAFT_VOTER};
	MtmRenewal	r = {.cluster = uuid,.former = former};
	uint32		len;

	strlcpy(member.conninfo, me->conninfo, sizeof(member.conninfo));
	r.config = mtm_config_build(&member, 1, 0, &len);
	r.config_len = len;
	mtm_renewal_ask(&r);
	wait_for_renewal(uuid, true);
}

/* ---- step 3: adding the other survivors ---- */

static void
take_along(const MtmMemberStatus *m, const char *uuid, const char *former)
{
	const char *who = psprintf("node %d", m->id);
	/* mtm.add_node() below must recognize the member by this same connection string. */
	const char *conninfo = mtm_conninfo_completed(m->conninfo, m->conninfo);
	MtmMemberBase base;
	MtmRemote  *conn;
	char	   *error;

	mtm_member_change(m->id, "newcomer", conninfo, CHANGE_TIMEOUT_S, &base);
	conn = mtm_remote_connect(m->conninfo, &error);
	if (conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to %s: %s", who, error)));
	(void) mtm_remote_ask(conn, who, "SELECT mtm.node_follow($1, $2, $3::bytea, $4::bigint, $5::bigint)", 5,
						  (const char *[]) {former, uuid, base.config, base.index, base.term});
	mtm_remote_close(conn);
	/* The survivor is now a learner that has its data, as after an interrupted mtm.add_node().  Finish that. */
	(void) DirectFunctionCall1(mtm_add_node, CStringGetTextDatum(conninfo));
}

static void
try_to_take_along(const MtmMemberStatus *m, const char *uuid, const char *former)
{
	MemoryContext context = CurrentMemoryContext;

	PG_TRY();
	{
		take_along(m, uuid, former);
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		/* A cancel or shutdown aborts the whole call.  Other errors only leave this survivor out. */
		if (error->sqlerrcode == ERRCODE_QUERY_CANCELED || error->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN)
			PG_RE_THROW();
		FlushErrorState();
		ereport(WARNING,
				(errmsg("node %d could not join the new cluster: %s", m->id, error->message),
				 errhint("SELECT mtm.drop_node(%d) if mtm.nodes() has it, then rebuild it.", m->id)));
	}
	PG_END_TRY();
}

/*
 * force_quorum(force bool) returns text
 *
 * Returns the ID of the new cluster.  With "force", members that might still be running are treated as
 * gone.
 */
Datum
mtm_force_quorum(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Found		found[MTM_MAX_NODES + 1];
	char	   *former;
	char	   *uuid;

	check_self("mtm.force_quorum()", ExclusiveLock);
	mtm_members_copy(members);
	former = pstrdup(mtm_shared->cluster_uuid);
	if (members[mtm_my_id()].id == 0 || members[mtm_my_id()].kind != RAFT_VOTER)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this node was not yet, or is no longer, a full member of the cluster"),
				 errhint("Call the function on another survivor.")));
	look(members, found);
	check_found(members, found, PG_GETARG_BOOL(0));

	uuid = DatumGetCString(DirectFunctionCall1(uuid_out, DirectFunctionCall1(gen_random_uuid, (Datum) 0)));
	go_on_alone(&members[mtm_my_id()], uuid, former);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (found[i].what == FOUND_SURVIVOR && !members[i].referee)
			try_to_take_along(&members[i], uuid, former);
	}
	PG_RETURN_TEXT_P(cstring_to_text(uuid));
}

/*
 * Waits until this node has applied every entry that it knows to be committed, and durably so up to
 * "base".  It can then discard its own log and follow the other survivor's, which begins after "base".
 */
static void
wait_until_settled(uint64 base)
{
	TimestampTz deadline = mtm_remote_deadline_in(DECIDED_TIMEOUT_S);

	for (;;)
	{
		uint64		decided;
		uint64		applied = mtm_turn_applied();
		uint64		durable;

		SpinLockAcquire(&mtm_turn->mutex);
		decided = mtm_turn->decided;
		SpinLockRelease(&mtm_turn->mutex);
		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		durable = mtm_shared->durable_applied;
		LWLockRelease(mtm_shared->status_lock);
		if (applied >= decided && durable >= base)
			return;
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("this node has applied log entry " UINT64_FORMAT " of " UINT64_FORMAT ", and is not making progress",
							applied, decided),
					 errdetail("The log that it would follow begins after " UINT64_FORMAT ".", base)));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/*
 * node_follow(former text, cluster text, members bytea, base_index int8, base_term int8)
 *
 * Internal function that mtm.force_quorum() calls on each other survivor, to move it to the new cluster.
 */
Datum
mtm_node_follow(PG_FUNCTION_ARGS)
{
	bytea	   *payload = PG_GETARG_BYTEA_PP(2);
	MtmRenewal	r = {
		.former = text_to_cstring(PG_GETARG_TEXT_PP(0)),
		.cluster = text_to_cstring(PG_GETARG_TEXT_PP(1)),
		.config = VARDATA_ANY(payload),
		.config_len = VARSIZE_ANY_EXHDR(payload),
		.follow = true,
		.base_index = (uint64) PG_GETARG_INT64(3),
		.base_term = (uint64) PG_GETARG_INT64(4)
	};
	MtmNodeConfig node;

	mtm_members_may_change("mtm.node_follow()");

	/*
	 * Accept a disabled node if its node file says that it has left the cluster.  It may already have
	 * been told that the new cluster continues without it.
	 */
	if (strcmp(mtm_shared->cluster_uuid, r.former) != 0 || mtm_shared->node_state == ORDER_NODE_ONLINE ||
		(mtm_shared->node_state == ORDER_NODE_DISABLED && (!mtm_node_file_load(&node) || node.ended[0] == '\0')))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a survivor of cluster %s", r.former)));
	wait_until_settled(r.base_index);
	mtm_renewal_ask(&r);
	wait_for_renewal(r.cluster, false);
	PG_RETURN_VOID();
}
