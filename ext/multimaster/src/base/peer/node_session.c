/*-------------------------------------------------------------------------
 *
 * node_session.c
 *		Sessions of the other nodes and of the command mtm, on this server.
 *
 * ALTER DATABASE ... SET and ALTER ROLE ... SET are for clients.  A role without
 * the right to act as a node, or a library that does not load, would keep the
 * nodes from each other at the next restart, and without a majority nobody could
 * take it back.  So their sessions begin with values of their own.  Those have the
 * rank of the startup packet: above what databases and roles set, and a connection
 * string with other "options" still gets them.
 *
 * Done by the server that is connected to, so it holds for nodes of every release.
 * Only for roles that may act as a node (member_role.c): they may set all of it themselves, and
 * can read all that a library would guard.
 *
 * Clients can take every slot of max_connections, but none of max_wal_senders.  A node that finds the server full
 * therefore connects again as for logical replication, which pg_hba.conf treats like any connection to the database.
 * Its process keeps that slot, but continues as an ordinary backend: it never becomes a WAL sender.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_am.h"
#include "catalog/pg_database.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "tcop/tcopprot.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#include "base/compat/guc.h"
#include "base/node/node.h"
#include "member_role.h"
#include "node_session.h"
#include "remote.h"

/* Further sessions end at once, so that they do not use up the connections of clients */
#define MAX_LINGERING	8
/* WAL sender slots that are never borrowed: enough for pg_basebackup, or for two standbys that reconnect */
#define KEPT_WAL_SENDERS	2

static pg_atomic_uint32 *n_lingering = NULL;	/* in shared memory */
static bool lingering = false;
static bool borrowed = false;

static const struct
{
	const char *name;
	const char *value;
	bool		all;			/* of the command mtm, too: nobody gets in otherwise */
}			settings[] = {
	{"role", "none", true},
	{"session_preload_libraries", "", true},
	{"local_preload_libraries", "", true},
	{"search_path", "pg_catalog", false},
	/* bytes as they are: all nodes have the same encoding */
	{"client_encoding", "SQL_ASCII", false},
	{"row_security", "on", false},
	{"default_transaction_isolation", "read committed", false},
	{"default_transaction_read_only", "off", false},
	{"default_transaction_deferrable", "off", false},
	{"statement_timeout", "0", true},
	{"lock_timeout", "0", false},
	{"temp_file_limit", "-1", false},
	{"idle_in_transaction_session_timeout", "0", false},
	{"idle_session_timeout", "0", true},
	{"transaction_timeout", "0", true},
	/* a node that lags or has no leader must still answer */
	{"multimaster.read_consistency", "local", true},
};

static const PQcommMethods *next_methods;

static bool
is_node(const Port *port)
{
	return port->application_name != NULL &&
		strncmp(port->application_name, "multimaster", strlen("multimaster")) == 0;
}

bool
mtm_is_ours(const Port *port)
{
	return is_node(port) ||
		(port->application_name != NULL && strcmp(port->application_name, "mtm") == 0);
}

/* In a process that has one of these slots */
static int
free_wal_sender_slots(void)
{
	int			n = 0;

	for (int i = 0; i < MaxBackends; i++)
	{
		const PGPROC *proc = &ProcGlobal->allProcs[i];

		n += proc->procgloballist == MyProc->procgloballist && BackendPidGetProc(proc->pid) != proc;
	}
	return n;
}

/* PostgreSQL has so far only chosen the slot and the signal handlers of a WAL sender */
static void
borrow_slot_if_asked(const Port *port)
{
	char	   *option = port->cmdline_options != NULL ? strstr(port->cmdline_options, MTM_BORROW_OPTION) : NULL;

	/* Sessions leave one more, for the link of a node that restarts.  A link's name includes its node. */
	const int	kept = KEPT_WAL_SENDERS + (strcmp(port->application_name, "multimaster") == 0);

	if (option == NULL || !am_db_walsender)
		return;
	if (free_wal_sender_slots() < kept)
		ereport(FATAL,
				(errcode(ERRCODE_TOO_MANY_CONNECTIONS),
				 errmsg("remaining WAL sender slots are reserved for standbys and backups"),
				 errhint("Raise max_connections or max_wal_senders.")));
	*option = '\0';
	borrowed = true;
	am_walsender = am_db_walsender = false;
	MyBackendType = B_BACKEND;
	pqsignal(SIGUSR2, SIG_IGN);
	pqsignal(SIGFPE, FloatExceptionHandler);
	mtm_limit_reserved_connections(0);
}

/*
 * Administrators' jobs terminate the sessions that pg_stat_activity shows as idle, but a node's session may hold its locks that way.
 * PostgreSQL reports that state just before it flushes the message that asks for the next query.
 */
static int
flush_and_hide_idle_state(void)
{
	const BackendState state = MyBEEntry != NULL ? MyBEEntry->st_state : STATE_UNDEFINED;

	if (state == STATE_IDLE || state == STATE_IDLEINTRANSACTION || state == STATE_IDLEINTRANSACTION_ABORTED)
		mtm_report_no_work();
	return next_methods->flush();
}

void
mtm_node_session_begin(const Port *port)
{
	Oid			role;

	if (!mtm_is_member_login(port))
		return;
	role = get_role_oid(port->user_name, false);
	if (is_node(port))
	{
		static PQcommMethods methods;

		borrow_slot_if_asked(port);
		next_methods = PqCommMethods;
		methods = *next_methods;
		methods.flush = flush_and_hide_idle_state;
		PqCommMethods = &methods;
	}
	/* Clients must not crowd out the other nodes.  One slot remains for an administrator. */
	if (is_node(port) && !superuser_arg(role))
		mtm_limit_reserved_connections(1);
	/* SetConfigOption() would ask for the current user, which is not set during authentication. */
	for (int i = 0; i < lengthof(settings); i++)
	{
		if ((settings[i].all || is_node(port)) &&
			GetConfigOption(settings[i].name, true, false) != NULL) /* else not in this version */
			(void) set_config_option_ext(settings[i].name, settings[i].value, PGC_SU_BACKEND, PGC_S_CLIENT,
										 role, GUC_ACTION_SET, true, 0, false);
	}
}

/* ---- sessions that are kept for the next transaction ---- */

static void
set(const char *name, int value)
{
	SetConfigOption(name, psprintf("%d", value), PGC_USERSET, PGC_S_SESSION);
}

static void
stop_lingering(void)
{
	if (lingering)
		(void) pg_atomic_fetch_sub_u32(n_lingering, 1);
	lingering = false;
}

static void
end_session(int code, Datum arg)
{
	/* the timeout is the normal end, and must not count in pg_stat_database.sessions_fatal */
	if (lingering)
		pgStatSessionEndCause = DISCONNECT_NORMAL;
	stop_lingering();
}

void
mtm_node_session_resume(void)
{
	static bool registered = false;

	if (!registered)
	{
		before_shmem_exit(end_session, 0);
		registered = true;
		/* an asynchronous cluster has no heartbeats that would reveal a broken link */
		set("tcp_keepalives_idle", 10);
		set("tcp_keepalives_interval", 5);
		set("tcp_keepalives_count", 3);
	}
	if (lingering)
		set("idle_session_timeout", 0);
	stop_lingering();
}

/* An idle session would count against it, even a superuser's */
static bool
has_connection_limit(void)
{
	HeapTuple	tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId));
	bool		limited;

	if (!HeapTupleIsValid(tuple))
		return true;
	limited = ((Form_pg_database) GETSTRUCT(tuple))->datconnlimit >= 0;
	ReleaseSysCache(tuple);
	return limited;
}

void
mtm_node_session_linger(void)
{
	const bool	welcome = !borrowed && (mtm_db_is_home() || !has_connection_limit());

	mtm_node_session_resume();
	lingering = true;
	set("idle_session_timeout", pg_atomic_add_fetch_u32(n_lingering, 1) <= MAX_LINGERING && welcome ? MTM_LINGER_MS : 1);
}

void
mtm_node_session_log_message(ErrorData *edata)
{
	if (lingering && edata->sqlerrcode == ERRCODE_IDLE_SESSION_TIMEOUT)
		edata->output_to_server = false;
}

static void
init_memory(void *memory)
{
	n_lingering = memory;
	pg_atomic_init_u32(n_lingering, 0);
}

/* ---- a setting that would lock everybody out ---- */

static GucStringCheckHook check_table_method = NULL;

/*
 * A default_table_access_method that has become one for indexes: PostgreSQL lets nobody
 * into the database then, workers included, where other wrong values get a warning.
 */
static bool
check_default_table_method(char **newval, void **extra, GucSource source)
{
	if (source <= PGC_S_DATABASE_USER && **newval != '\0' && IsTransactionState() &&
		OidIsValid(MyDatabaseId))
	{
		HeapTuple	tuple = SearchSysCache1(AMNAME, CStringGetDatum(*newval));
		char		type = AMTYPE_TABLE;

		if (HeapTupleIsValid(tuple))
		{
			type = ((Form_pg_am) GETSTRUCT(tuple))->amtype;
			ReleaseSysCache(tuple);
		}
		if (type != AMTYPE_TABLE)
		{
			GUC_check_errdetail("Access method \"%s\" is not of type TABLE.", *newval);
			return false;
		}
	}
	return check_table_method == NULL || check_table_method(newval, extra, source);
}

void
mtm_node_session_init(void)
{
	int			n;
	struct config_generic **all = mtm_guc_variables(&n);

	mtm_member_role_init();
	mtm_remote_init();
	mtm_shared_area_add("multimaster idle sessions", sizeof(*n_lingering), 0, init_memory);
	for (int i = 0; i < n; i++)
	{
		struct config_string *setting = (struct config_string *) all[i];

		if (strcmp(all[i]->name, "default_table_access_method") != 0)
			continue;
		check_table_method = setting->check_hook;
		setting->check_hook = check_default_table_method;
	}
}
