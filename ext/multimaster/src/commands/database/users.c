/*-------------------------------------------------------------------------
 *
 * users.c
 *		Gets all processes out of a database that is to be copied, renamed or dropped.
 *
 * Clients are waited for, as on one server.  Our own workers and the sessions of other nodes are sent away.
 *
 * PostgreSQL keeps new sessions out by a lock on the database, but that would also keep out the applier, and with
 * it all commits of the node.  So while we wait for clients, new ones wait at the end of authentication instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "catalog/pg_authid.h"
#include "postmaster/bgworker.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/snapmgr.h"

#include "base/compat/proc.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "database_private.h"

/* As long as PostgreSQL waits */
#define PATIENCE_MS		5000

/* For a busy worker to finish, and for the statement to take its lock after the clients have gone */
#define GRACE_MS		1000
#define POLL_MS			5
#define N_ENTRANCES		16

/* It only saves retries, so it needs no lock, and databases may share one */
typedef struct LoginBlock
{
	volatile Oid database;
	pg_atomic_uint64 closed_until_ms;
} LoginBlock;

typedef struct Users
{
	LoginBlock	entrances[N_ENTRANCES];
	int			node_session_pid[FLEXIBLE_ARRAY_MEMBER];	/* by process number */
} Users;

typedef enum UserKind
{
	USER_NONE,
	USER_CLIENT,
	USER_WORKER,
	USER_EXPENDABLE				/* autovacuum, or a session of another node */
} UserKind;

static Users *users = NULL;

static void
init_memory(void *memory)
{
	users = memory;
	for (int i = 0; i < N_ENTRANCES; i++)
		pg_atomic_init_u64(&users->entrances[i].closed_until_ms, 0);
}

void
mtm_db_users_init(void)
{
	mtm_shared_area_add("multimaster database users", offsetof(Users, node_session_pid), sizeof(int), init_memory);
}

/* ---- new sessions ---- */

static void
close_entrance(Oid database, int ms)
{
	LoginBlock *entrance = &users->entrances[database % N_ENTRANCES];

	entrance->database = database;
	pg_atomic_write_u64(&entrance->closed_until_ms, mtm_lease_clock_ms() + ms);
}

void
mtm_db_authentication(const Port *port)
{
	/* The command mtm counts as a client */
	const bool	of_node = mtm_is_member_login(port) && strcmp(port->application_name, "mtm") != 0;
	const uint64 now_ms = mtm_lease_clock_ms();

	users->node_session_pid[mtm_my_procno] = of_node ? MyProcPid : 0;
	/* CREATE DATABASE has not waited for this node if the link between the two is broken */
	if (!of_node && port->database_name[0] != '\0' && mtm_serves() && !OidIsValid(mtm_db_lookup(port->database_name)))
	{
		mtm_wait_strong_briefly();
		InvalidateCatalogSnapshot();
	}
	for (LoginBlock *entrance = users->entrances; !of_node && entrance < users->entrances + N_ENTRANCES; entrance++)
	{
		if (now_ms >= pg_atomic_read_u64(&entrance->closed_until_ms) || entrance->database != mtm_db_lookup(port->database_name))
			continue;
		while (mtm_lease_clock_ms() < Min(pg_atomic_read_u64(&entrance->closed_until_ms), now_ms + PATIENCE_MS + GRACE_MS))
			mtm_wait(POLL_MS, MTM_WAIT_DDL);
	}
}

/* ---- existing sessions ---- */

/* Terminating another node's session outside the home is routine.  That node still gets the message. */
void
mtm_db_log_message(ErrorData *edata)
{
	if (edata->sqlerrcode == ERRCODE_ADMIN_SHUTDOWN && MyProcPort != NULL && MyProc != NULL &&
		users->node_session_pid[mtm_my_procno] == MyProcPid && mtm_my_id() != 0 && !mtm_db_is_home())
		edata->output_to_server = false;
}

static UserKind
kind_of(int procno, Oid database, int *pid)
{
	const volatile PGPROC *proc = &ProcGlobal->allProcs[procno];
	const char *worker_type;

	*pid = proc->pid;
	/* the slot of a process that has exited keeps its contents */
	if (*pid == MyProcPid || proc->databaseId != database || BackendPidGetProc(*pid) != proc)
		return USER_NONE;
	if ((proc->statusFlags & PROC_IS_AUTOVACUUM) || users->node_session_pid[procno] == *pid)
		return USER_EXPENDABLE;
	worker_type = GetBackgroundWorkerTypeByPid(*pid);
	return worker_type != NULL && strncmp(worker_type, "multimaster ", strlen("multimaster ")) == 0 ? USER_WORKER : USER_CLIENT;
}

/* Returns their number */
static int
visit_users(Oid database, UserKind kind, bool terminate)
{
	int			n = 0;
	int			pid;

	for (int procno = 0; procno < MaxBackends; procno++)
	{
		if (kind_of(procno, database, &pid) != kind)
			continue;
		n++;
		if (terminate)
			(void) kill(pid, SIGTERM);
	}
	return n;
}

/* The rules of pg_terminate_backend() */
static void
check_may_terminate(Oid database)
{
	int			pid;

	for (int procno = 0; procno < MaxBackends && !superuser(); procno++)
	{
		const Oid	role = ProcGlobal->allProcs[procno].roleId;

		if (kind_of(procno, database, &pid) == USER_CLIENT &&
			(superuser_arg(role) || !(has_privs_of_role(GetUserId(), role) || has_privs_of_role(GetUserId(), ROLE_PG_SIGNAL_BACKEND))))
			ereport(ERROR,
					(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
					 errmsg("permission denied to terminate process"),
					 errdetail("Process %d of another role is using database \"%s\".", pid, get_database_name(database))));
	}
}

int
mtm_db_errcode_in_use(void)
{
	return errcode(mtm_am_early_applier ? MTM_ERRCODE_DB_IN_USE : ERRCODE_OBJECT_IN_USE);
}

static void
raise_in_use(Oid database, bool is_source, int sessions, int prepared)
{
	const char *pids = "";
	int			pid;

	/* the client is on another node, and does not find them in pg_stat_activity */
	for (int procno = 0; mtm_am_early_applier && procno < MaxBackends; procno++)
		if (kind_of(procno, database, &pid) == USER_CLIENT)
			pids = psprintf("%s%s %d", pids, pids[0] ? "," : ": PID", pid);
	close_entrance(database, 0);
	ereport(ERROR,
			(mtm_db_errcode_in_use(),
			 errmsg("%sdatabase \"%s\" is being accessed by other users", is_source ? "source " : "", get_database_name(database)),
			 sessions > 0 ?
			 errdetail_plural("There is %d other session using the database%s.", "There are %d other sessions using the database%s.", sessions, sessions, pids) :
			 errdetail_plural("There is %d prepared transaction using the database.", "There are %d prepared transactions using the database.",
							  prepared, prepared),
			 sessions > 0 ? mtm_db_errhint_in_use() : 0));
}

void
mtm_db_await_clients(Oid database, MtmClients clients, bool is_source)
{
	/* a worker repeats a failed attempt, but one wait is enough */
	const uint64 until_ms = mtm_lease_clock_ms() + (mtm_apply_position.lasting && clients == MTM_CLIENTS_AWAIT ? 0 : PATIENCE_MS);

	for (;;)
	{
		int			n;

		if (clients == MTM_CLIENTS_FORCE)
			check_may_terminate(database);
		close_entrance(database, GRACE_MS);
		n = visit_users(database, USER_CLIENT, clients != MTM_CLIENTS_AWAIT);
		if (n == 0)
			return;
		if (mtm_lease_clock_ms() >= until_ms)
			raise_in_use(database, is_source, n, 0);
		mtm_wait(POLL_MS, MTM_WAIT_DDL);
	}
}

/* Locks the database until the transaction ends, and returns when no other process is in it */
void
mtm_db_vacate(Oid database, MtmClients clients, bool is_source)
{
	uint64		began_ms;
	int			sessions;
	int			prepared;

	Assert(database != mtm_shared->database_oid);
	mtm_db_await_clients(database, clients, is_source);
	LockSharedObject(DatabaseRelationId, database, 0, is_source ? ShareLock : AccessExclusiveLock);
	/* some may have been past authentication already */
	mtm_db_await_clients(database, clients, is_source);
	close_entrance(database, 0);

	began_ms = mtm_lease_clock_ms();
	(void) visit_users(database, USER_EXPENDABLE, true);
	mtm_launcher_vacate(database, false);
	while (mtm_lease_clock_ms() < began_ms + PATIENCE_MS &&
		   visit_users(database, USER_EXPENDABLE, true) + visit_users(database, USER_WORKER, mtm_lease_clock_ms() >= began_ms + GRACE_MS) > 0)
		mtm_wait(POLL_MS, MTM_WAIT_DDL);

	if (clients != MTM_CLIENTS_EVICT && CountOtherDBBackends(database, &sessions, &prepared))
		raise_in_use(database, is_source, sessions, prepared);
}
