/*-------------------------------------------------------------------------
 *
 * add_node.c
 *		mtm.add_node(): a standby of one of the nodes becomes a node itself, while
 *		the cluster works.
 *
 * In this order:
 *	 1. look, change nothing: a standby of this cluster, which all nodes reach and
 *		which reaches them;
 *	 2. the leader takes it in as a learner, under an id that nobody had, and tells
 *		where its log may begin; from now on all keep the log for it;
 *	 3. the standby gets a node file and ends its recovery (mtm.node_join()): it
 *		is closed to clients from before it could take a write, and their sessions end;
 *	 4. it gets the log, from before what its database holds, and applies what
 *		follows;
 *	 5. when it has caught up it becomes a voter, and soon is online.
 *
 * mtm.add_learner() stops before 5, for a server that has to be restarted once more.  As a
 * voter, it might be needed for the majority.
 *
 * A learner counts for nothing, so a failure stops no commit.  Up to 3 it is undone.
 * From then on the copy is worth more than a clean table: the learner stays, goes on by
 * itself, and the same call again continues at 4.  The nodes may have other addresses and
 * passwords by then: it is told those that it lacks.
 *
 * Why a standby: it takes no write that the cluster lacks, its WAL brings it to within
 * an instant of the node it follows however long the copy took, and the last
 * commit record that it replays tells where in the log it stands (copied.c, C3).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "fmgr.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/timestamp.h"

#include "admin/setup_check/match.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "capture/writeset/capture.h"
#include "commands/subscription/subscription.h"
#include "member_change.h"

#define NEWCOMER			"the new node"
#define LEADER_TIMEOUT_S	30
#define CATCHUP_TIMEOUT_S	60	/* without any progress */
#define UNDO_TIMEOUT_S		10
#define ROUND_MS			2000
#define POLL_MS				50

PG_FUNCTION_INFO_V1(mtm_add_node);
PG_FUNCTION_INFO_V1(mtm_add_learner);
PG_FUNCTION_INFO_V1(mtm_node_join);

typedef struct Newcomer
{
	int			id;				/* 0: none yet */
	const char *conninfo;
	MtmRemote  *conn;
	bool		added;			/* by this attempt, as a learner, or it may be */
	bool		told;			/* its id; it may be a node by now */
	bool		has_old_login;	/* it has yet to apply the role that conninfo names */
	const char *replayed;		/* WAL, as it last said; NULL: not known to be in recovery */
} Newcomer;

/* ---- 1: what is looked at ---- */

static char *
ask(const Newcomer *a, const char *query)
{
	return mtm_remote_ask(a->conn, NEWCOMER, query, 0, NULL);
}

static bool
is_true(const Newcomer *a, const char *condition)
{
	return strcmp(ask(a, psprintf("SELECT (%s)::int", condition)), "1") == 0;
}

static bool
is_same_server(const char *one, const char *other)
{
	static const char *const keywords[] = {"host", "hostaddr", "port"};
	PQconninfoOption *a = PQconninfoParse(one, NULL);
	PQconninfoOption *b = PQconninfoParse(other, NULL);
	bool		same = a != NULL && b != NULL;

	/* both arrays have all keywords, in one order */
	for (int i = 0; same && a[i].keyword != NULL; i++)
	{
		for (int k = 0; k < lengthof(keywords); k++)
		{
			if (strcmp(a[i].keyword, keywords[k]) == 0)
				same &= strcmp(a[i].val ? a[i].val : "", b[i].val ? b[i].val : "") == 0;
		}
	}
	PQconninfoFree(a);
	PQconninfoFree(b);
	return same;
}

/* What an earlier attempt left, perhaps under another login; 0: nothing */
static int
learner_at(const char *conninfo, const MtmMemberStatus *members)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id != 0 && members[i].kind == RAFT_LEARNER && !members[i].referee &&
			is_same_server(members[i].conninfo, conninfo))
			return i;
	}
	return 0;
}

static void
connect_newcomer(Newcomer *a, const MtmMemberStatus *members)
{
	int			learner = learner_at(a->conninfo, members);
	char	   *error;
	char	   *ignored;

	if (strlen(a->conninfo) >= MTM_CONNINFO_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("connection string is longer than %d bytes", MTM_CONNINFO_MAX - 1)));
	a->conn = mtm_remote_connect(a->conninfo, &error);
	if (a->conn == NULL && learner != 0)
	{
		a->conn = mtm_remote_connect(members[learner].conninfo, &ignored);
		a->has_old_login = a->conn != NULL;
	}
	if (a->conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to the new node"),
				 errdetail("%s", error),
				 errhint("Check the connection string, that the server is running, and its pg_hba.conf.")));
}

/* Returns true if it is a learner already, and only has to go on */
static bool
check_newcomer(Newcomer *a, const MtmMemberStatus *members)
{
	const char *copy_hint = "Create a standby of one of the nodes, and specify its connection string.";
	char	   *cluster;
	char	   *id;
	bool		standby;

	if (!is_true(a, "pg_catalog.to_regproc('mtm.node_join') IS NOT NULL"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as new node is not a copy of a node"),
				 errdetail("Its database \"%s\" does not have the extension multimaster.",
						   ask(a, "SELECT pg_catalog.current_database()")),
				 errhint("%s", copy_hint)));
	if (!is_true(a, "SELECT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user"))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("the user that connects to the new node is not a superuser"),
				 errhint("Use a superuser in the connection string.")));
	cluster = ask(a, "SELECT cluster_id FROM mtm.status()");
	if (cluster == NULL || strcmp(cluster, mtm_shared->cluster_uuid) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as new node is not a copy of a node of this cluster"),
				 cluster ? errdetail("It belongs to cluster %s.", cluster) :
				 errdetail("It is neither a member of a cluster nor a copy of one."),
				 errhint("%s", copy_hint)));
	/* in this order: one that an earlier call has told may end its recovery in between */
	standby = is_true(a, "pg_catalog.pg_is_in_recovery()");
	id = ask(a, "SELECT my_node_id FROM mtm.status()");
	if (id != NULL)
	{
		a->id = atoi(id);
		if (members[a->id].id != 0 && members[a->id].kind == RAFT_LEARNER && !members[a->id].referee)
			return true;
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("the server given as new node is already node %d of this cluster", a->id),
				 members[a->id].id != 0 ? 0 : errdetail("It was removed from the cluster and cannot rejoin."),
				 members[a->id].id != 0 ? 0 : errhint("%s", copy_hint)));
	}
	if (!standby)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server given as new node is no longer a standby"),
				 errdetail("It may have taken writes that the cluster lacks."),
				 errhint("%s", copy_hint)));
	if (strcmp(ask(a, "SELECT pg_catalog.current_database()"), mtm_shared->database) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the connection string points to a database other than \"%s\"",
						mtm_shared->database)));
	/* unless they are the cluster's, they would compete with the source for their slots */
	if (is_true(a, psprintf("EXISTS (SELECT subname FROM pg_catalog.pg_subscription WHERE subenabled%s)",
							mtm_subscriptions_are_replicated() ? " AND mtm.database_id(subdbid) IS NULL" : "")))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the copied server has subscriptions to logical replication"),
				 errhint("Run ALTER SUBSCRIPTION ... DISABLE on the source node, and leave them disabled until the new node is online.")));
	return false;
}

/*
 * Where a server archives its WAL, or NULL.  A library's destination is in settings of its
 * own, which a session that has not loaded it finds only in the files.  "mtm backup pgbackrest-push"
 * chooses a different archive on every node.
 */
#define ARCHIVE_QUERY \
	"SELECT CASE WHEN pg_catalog.current_setting('archive_mode') = 'off' THEN NULL" \
	" WHEN l <> '' THEN pg_catalog.concat(l, ARRAY(SELECT setting FROM pg_catalog.pg_file_settings WHERE applied" \
	"  AND pg_catalog.strpos(name, '.') > 0 AND pg_catalog.strpos(l, pg_catalog.split_part(name, '.', 1)) > 0 ORDER BY name))" \
	" WHEN c ~ 'mtm backup pgbackrest-push ' AND c !~ '[;&|`(#\n]' THEN NULL" \
	" WHEN c NOT IN ('', ':', 'true', '/bin/true', '/usr/bin/true') THEN c END" \
	" FROM pg_catalog.current_setting('archive_library') l, pg_catalog.current_setting('archive_command') c"

/*
 * The new node starts a timeline.  If that got into another node's archive, a restore of
 * that node's backups would follow it, and silently lose all that was written since.
 */
static void
check_archive_differs(const char *archive, MtmRemote *conn, const char *who)
{
	const char *theirs = archive ? mtm_remote_ask(conn, who, ARCHIVE_QUERY, 0, NULL) : NULL;

	if (theirs != NULL && strcmp(theirs, archive) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new node would write to the WAL archive of %s", who),
				 errdetail("Both have the same archive_command or archive_library."),
				 errhint("Give the new node an archive of its own, or turn archive_mode off there. "
						 "If the same command leads to another archive there, append a shell comment to it.")));
}

/* These run in recovery or at its end, and with %r they remove older files from an archive */
static void
check_cleanup_differs(const Newcomer *a, MtmRemote *conn, const char *who)
{
	static const char *const settings[] = {"recovery_end_command", "archive_cleanup_command"};

	for (int i = 0; i < lengthof(settings); i++)
	{
		const char *query = psprintf("SHOW %s", settings[i]);
		const char *command = ask(a, query);

		if (strstr(command, "%r") != NULL && strcmp(command, mtm_remote_ask(conn, who, query, 0, NULL)) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the new node would run the %s of %s", settings[i], who),
					 errdetail("That command may remove files from another server's WAL archive."),
					 errhint("Set %s to '' on the new node.", settings[i])));
	}
}

/* The new node has inherited its source's rows and settings */
static void
check_source(const Newcomer *a, const MtmMemberStatus *members, bool archives)
{
	const char *file = ask(a, "SELECT pg_catalog.pg_read_file('" MTM_COPIED_FILE "')");
	const char *id = mtm_find_text_value(file, "node_id");
	const int	source = id ? atoi(id) : 0;
	const bool	is_known = source >= 1 && source <= MTM_MAX_NODES;

	if (mtm_find_text_value(file, "lost_position") != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("the new node's position in the log was lost with file \"%s\"", MTM_ORIGINS_FILE),
				 errhint("Make a new standby.")));
	if (is_known && members[source].id != 0 && members[source].figures.divergence.quarantined)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new node was copied from node %d, which is quarantined", source),
				 errdetail("Its data might differ from that of the other nodes."),
				 errhint("Repair and resume node %d first, or copy another node.", source)));
	/* That node may have been rebuilt or dropped since. */
	if (is_true(a, "coalesce(pg_catalog.pg_read_file('" MTM_DIVERGENCE_FILE "', 0, 1024, true) ~ 'quarantined = 1', false)"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new node was copied from node %d while that was quarantined", source),
				 errdetail("Its data might differ from that of the other nodes."),
				 errhint("Make a new standby.")));
	if (archives && (!is_known || !mtm_member_is_online(&members[source])))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the new node might write to the WAL archive of node %d", source),
				 errdetail("It was copied from that node, which is not online to compare the settings with."),
				 errhint("Set archive_command and archive_library to '' on the new node until it has joined, "
						 "then give it an archive of its own.")));
}

/*
 * A standby has its source's catalogs, although it may lag, so only the machine can differ.  With
 * other collations it rebuilds its indexes before it serves, as after an operating system upgrade.
 */
static void
check_profile(const Newcomer *a, MtmRemote *conn, const char *who)
{
	MtmProfile	newcomer = mtm_profile_read(a->conn, NEWCOMER);
	MtmProfile	member = mtm_profile_read(conn, who);
	bool		can_rebuild = is_true(a, "EXISTS (SELECT FROM mtm.collations)");
	char	   *differences;

	mtm_profile_require(newcomer, member, MTM_ASPECT_PLATFORM | MTM_ASPECT_LOCALE | (can_rebuild ? 0 : MTM_ASPECT_COLLATIONS));
	differences = mtm_profile_differences(newcomer, member, MTM_ASPECT_COLLATIONS);
	if (differences != NULL)
		ereport(WARNING,
				(errmsg("the new node has different collation behavior than %s", who),
				 errdetail("The difference is in %s.", differences),
				 errhint("It will rebuild its indexes if necessary, and may refuse writes to some tables until most nodes have its libraries.  See \"mtm status\".")));
}

/* Everybody who is there must reach it, be reached, and have another WAL archive */
static void
check_with_members(const Newcomer *a, const MtmMemberStatus *members)
{
	char	   *identity = ask(a, MTM_IDENTITY_QUERY);
	char	   *archive = ask(a, ARCHIVE_QUERY);

	check_source(a, members, archive != NULL);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const MtmMemberStatus *m = &members[i];
		const char *who = psprintf(m->referee ? "the referee" : "node %d", i);
		MtmRemote  *conn;
		char	   *theirs;
		char	   *error;

		if (!mtm_member_is_online(m))
			continue;
		conn = mtm_remote_connect(m->conninfo, &error);
		if (conn == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
					 errmsg("could not connect to %s", who),
					 errdetail("%s", error)));
		theirs = mtm_remote_ask(conn, who, MTM_IDENTITY_QUERY, 0, NULL);
		if (strcmp(theirs, identity) == 0)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("the connection string leads to %s", who)));
		if (i == mtm_my_id())
			check_profile(a, conn, who);
		check_archive_differs(archive, conn, who);
		check_cleanup_differs(a, conn, who);
		mtm_member_check_reach(conn, who, m->referee ? "referee" : "mtm", a->conninfo,
							   NEWCOMER, identity);
		mtm_member_check_reach(a->conn, NEWCOMER, "mtm", m->conninfo, who, theirs);
		mtm_remote_close(conn);
	}
}

/* A referee is for two nodes.  While it is there, a third one can only replace another. */
static void
check_count(const MtmMemberStatus *members)
{
	bool		referee = false;
	bool		lost = false;
	int			nodes = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].referee)
			referee |= members[i].id != 0;
		else
		{
			nodes += members[i].id != 0;
			lost |= members[i].id != 0 && !mtm_member_is_online(&members[i]);
		}
	}
	if (referee && !lost && nodes > 1)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the cluster has a referee, which is only supported with two nodes"),
				 errhint("SELECT mtm.drop_referee() first: three nodes have a majority without it.")));
}

/* ---- 2 and 3 ---- */

/*
 * The others as they are now.  Those of the time at which its log begins may have had other
 * addresses and passwords, and it could not get the log that says so.
 */
static char *
present_config(const Newcomer *a)
{
	MtmMemberStatus now[MTM_MAX_NODES + 1];
	MtmMember	members[MTM_MAX_NODES];
	uint32		retired;
	uint32		len;
	void	   *config;
	char	   *hex;
	int			n = 0;

	mtm_members_copy(now);
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	retired = mtm_shared->retired;
	LWLockRelease(mtm_shared->status_lock);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (now[id].id == 0 || id == a->id)
			continue;
		members[n].id = id;
		members[n].kind = now[id].kind;
		members[n].referee = now[id].referee;
		strlcpy(members[n++].conninfo, now[id].conninfo, MTM_CONNINFO_MAX);
	}
	config = mtm_config_build(members, n, retired, &len);
	hex = palloc(len * 2 + 1);
	hex[hex_encode(config, len, hex)] = '\0';
	return psprintf("\\x%s", hex);
}

static void
tell_newcomer(Newcomer *a, const MtmMemberBase *base)
{
	const char *params[5] = {mtm_shared->cluster_uuid, psprintf("%d", a->id), present_config(a), base->index, base->term};

	if (strtoull(base->index, NULL, 10) > strtoull(ask(a, "SELECT mtm.applied_index()"), NULL, 10))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the copy is too old: the cluster no longer has the Raft log that it needs"),
				 errdetail("The retained Raft log begins after log index %s.", base->index),
				 errhint("Let the standby catch up with the node that it follows, or make a new one.")));
	a->told = true;
	(void) mtm_remote_ask(a->conn, NEWCOMER,
						  "SELECT mtm.node_join($1, $2::int, $3::bytea, $4::bigint, $5::bigint)", 5, params);
	/* Their snapshots and locks are those of a standby (login.c, A2) */
	(void) ask(a, "SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(pid)) FROM pg_catalog.pg_stat_activity"
			   " WHERE backend_type = 'client backend' AND pid <> pg_catalog.pg_backend_pid()"
			   " AND application_name !~ '^(mtm$|multimaster)' AND state <> 'starting'");
}

/* A learner's, when it has changed since the cluster was told it */
static void
renew_address(const Newcomer *a, const MtmMemberStatus *members)
{
	if (!a->has_old_login && strcmp(members[a->id].conninfo, a->conninfo) != 0)
		mtm_member_change(a->id, "address", a->conninfo, LEADER_TIMEOUT_S, NULL);
}

/*
 * It may have stopped while it joined, and find the others under addresses and passwords
 * of which only the log tells that it does not get.
 */
static void
tell_addresses(const Newcomer *a, const MtmMemberStatus *members)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const char *params[2] = {psprintf("%d", i), members[i].conninfo};

		if (i != a->id && mtm_member_is_online(&members[i]) &&
			is_true(a, psprintf("EXISTS (SELECT id FROM mtm.nodes() WHERE id = %d AND NOT connected)", i)))
			(void) mtm_remote_ask(a->conn, NEWCOMER, "SELECT mtm.alter_node($1::int, $2)", 2, params);
	}
}

/* ---- 4 and 5 ---- */

/*
 * Until its recovery has ended it sends no status, and the WAL that is left may be much.
 * true: it has replayed more.  No answer is waited for: the server may hang.
 */
static bool
has_replayed_more(Newcomer *a)
{
	const char *before = a->replayed;
	char	   *error;

	if (mtm_remote_is_busy(a->conn))
		return false;
	a->replayed = PQtransactionStatus(mtm_remote_conn(a->conn)) == PQTRANS_ACTIVE ? mtm_remote_answer(a->conn, &error) : NULL;
	mtm_remote_send(a->conn, "SELECT pg_catalog.pg_last_wal_replay_lsn() WHERE pg_catalog.pg_is_in_recovery()",
					0, NULL, NULL, NULL, &error);
	return a->replayed != NULL && (before == NULL || strcmp(before, a->replayed) != 0);
}

/*
 * Until it can become a voter.  It has caught up when it took no longer than ROUND_MS to
 * apply what was committed at the beginning of a round: what is known here of both sides
 * is always a little old.
 */
static void
wait_for_newcomer(Newcomer *a)
{
	TimestampTz deadline = mtm_remote_deadline_in(CATCHUP_TIMEOUT_S);
	TimestampTz round_start = 0;
	uint64		round_end = 0;
	uint64		seen = 0;
	bool		caught_up = false;

	for (;;)
	{
		MtmMemberStatus m;
		uint64		commit_index;
		uint64		has;
		bool		known;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		m = mtm_shared->member[a->id];
		commit_index = mtm_shared->commit_index;
		LWLockRelease(mtm_shared->status_lock);
		known = m.id != 0 && m.connected && m.status_known;
		has = known ? Min(m.applied, m.log_last) : 0;
		if (known && m.state == ORDER_NODE_DISABLED)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the new node, member %d, has left consensus", a->id),
					 errhint("See mtm.status() there for the reason.")));
		if (known && has >= round_end)
		{
			caught_up |= round_end != 0 &&
				!TimestampDifferenceExceeds(round_start, mtm_steady_time(), ROUND_MS);
			round_start = mtm_steady_time();
			round_end = commit_index;
		}
		if (caught_up)
			break;
		/* the log comes first, then what is in it */
		if (known && m.applied + m.log_last > seen)
		{
			seen = m.applied + m.log_last;
			deadline = mtm_remote_deadline_in(CATCHUP_TIMEOUT_S);
		}
		if (seen == 0 && has_replayed_more(a))
			deadline = mtm_remote_deadline_in(CATCHUP_TIMEOUT_S);
		if (mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the new node, member %d, is not making progress", a->id),
					 known ? errdetail("Its Raft log ends at " UINT64_FORMAT ", it has applied " UINT64_FORMAT ", and the cluster has committed " UINT64_FORMAT ".",
									   m.log_last, m.applied, commit_index) :
					 seen == 0 && a->replayed != NULL ? errdetail("Its recovery has reached %s.", a->replayed) :
					 errdetail("This node has no connection to it."),
					 errhint("See mtm.status() and the log of that server.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN,.node = a->id);
	}
}

/* ---- failures ---- */

static void
end_attempt(int code, Datum arg)
{
	Newcomer   *a = (Newcomer *) DatumGetPointer(arg);

	mtm_remote_close(a->conn);
	a->conn = NULL;
	if (a->told)
		ereport(WARNING,
				(errmsg("the new node is member %d, a learner, and has not become a node yet", a->id),
				 errhint("Call mtm.add_node() again with the same connection string to continue, or mtm.drop_node(%d) to cancel.", a->id)));
	else if (a->added && !mtm_member_try_change(a->id, "unused", a->conninfo, UNDO_TIMEOUT_S))
		ereport(WARNING,
				(errmsg("the new node, member %d, could not be removed again", a->id),
				 errhint("SELECT mtm.drop_node(%d).", a->id)));
}

/* Returns the new member's id */
static int
add_member(const char *conninfo, bool as_voter)
{
	Newcomer   *a = palloc0(sizeof(Newcomer));
	char	   *ignored;
	MtmMemberBase base;
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_may_change("mtm.add_node()");
	mtm_needs_log("mtm.add_node()", "Call mtm.join_cluster() on the new server.");
	mtm_require_supported_objects();
	mtm_members_copy(members);
	a->conninfo = mtm_conninfo_completed(conninfo, members[mtm_my_id()].conninfo);
	if (!mtm_member_is_online(&members[mtm_my_id()]))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this node is not online"),
				 errhint("Call the function on another node.")));

	check_count(members);

	PG_ENSURE_ERROR_CLEANUP(end_attempt, PointerGetDatum(a));
	{
		connect_newcomer(a, members);
		if (check_newcomer(a, members))
		{
			a->told = true;
			renew_address(a, members);
			tell_addresses(a, members);
		}
		else
		{
			check_with_members(a, members);
			a->id = learner_at(a->conninfo, members);
			if (a->id != 0)
				renew_address(a, members);
			else
			{
				a->id = mtm_member_free_id(false, a->conninfo);
				a->added = true;
			}
			mtm_member_change(a->id, "newcomer", a->conninfo, LEADER_TIMEOUT_S, &base);
			/* If the next step fails, the caller looks for the learner in this node's mtm.nodes(). */
			mtm_member_wait_for_kind(a->id, RAFT_LEARNER);
			tell_newcomer(a, &base);
		}
		wait_for_newcomer(a);
		if (as_voter)
		{
			mtm_member_change(a->id, "node", a->conninfo, CATCHUP_TIMEOUT_S, NULL);
			a->told = a->added = false; /* from here on it is a node as any other */
			mtm_member_wait_for_kind(a->id, RAFT_VOTER);
		}
	}
	PG_END_ENSURE_ERROR_CLEANUP(end_attempt, PointerGetDatum(a));
	/* It may have been a registered standby, which would now be reported as disconnected. */
	(void) mtm_remote_query(a->conn, "DO $$DECLARE r text = substring(current_setting('primary_conninfo'), ' user=''?([a-z0-9_]+).*mtm[.]history=');"
							" BEGIN IF r IS NOT NULL THEN EXECUTE format('ALTER ROLE %I RESET mtm.standby', r); END IF; END$$", 0, NULL, &ignored);
	mtm_remote_close(a->conn);
	return a->id;
}

/* add_node(conninfo text) returns the new node's id */
Datum
mtm_add_node(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT32(add_member(text_to_cstring(PG_GETARG_TEXT_PP(0)), true));
}

/* add_learner(conninfo text) does the same, but leaves the last step to a later add_node() */
Datum
mtm_add_learner(PG_FUNCTION_ARGS)
{
	PG_RETURN_INT32(add_member(text_to_cstring(PG_GETARG_TEXT_PP(0)), false));
}

/* ---- the new node's side ---- */

/*
 * node_join(cluster uuid text, node_id int, configuration bytea, base index bigint,
 * base term bigint)
 */
Datum
mtm_node_join(PG_FUNCTION_ARGS)
{
	char	   *uuid = text_to_cstring(PG_GETARG_TEXT_PP(0));
	bytea	   *payload = PG_GETARG_BYTEA_PP(2);
	MtmMember	members[MTM_MAX_NODES];
	MtmNodeConfig config;

	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to make this server a node")));
	if (!RecoveryInProgress() || !mtm_copied_load(&config) || strcmp(config.cluster_uuid, uuid) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a standby of a node of cluster %s", uuid)));

	/* the database's name and number, and the origin, are those of the copied node */
	config.node_id = PG_GETARG_INT32(1);
	config.config = VARDATA_ANY(payload);
	config.config_len = VARSIZE_ANY_EXHDR(payload);
	config.base_index = (uint64) PG_GETARG_INT64(3);
	config.base_term = (uint64) PG_GETARG_INT64(4);
	config.joining = true;
	config.has_files = false;
	if (config.node_id < 1 || config.node_id > MTM_MAX_NODES ||
		mtm_config_parse(config.config, config.config_len, members) < 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid cluster configuration")));

	/* closed before it can take a write (gate.c, G1) */
	mtm_shared->collation_check = MTM_COLLATIONS_UNCHECKED;
	mtm_shared->is_node = true;
	PG_TRY();
	{
		mtm_node_file_save(&config);
	}
	PG_CATCH();
	{
		mtm_shared->is_node = false;
		PG_RE_THROW();
	}
	PG_END_TRY();

	/*
	 * No statement may wait for the end of recovery: the WAL that is left may remove rows
	 * which its snapshot sees, and replay then waits for the statement.  The caller waits
	 * for the node instead.  The time is not used, but has to be positive.
	 */
	if (!DatumGetBool(DirectFunctionCall2(pg_promote, BoolGetDatum(false), Int32GetDatum(1))))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not ask this server to end its recovery"),
				 errhint("See this server's log.")));
	PG_RETURN_VOID();
}
