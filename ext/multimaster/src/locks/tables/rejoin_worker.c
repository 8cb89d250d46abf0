/*-------------------------------------------------------------------------
 *
 * rejoin_worker.c
 *		Holds the table locks that the sessions of one other node took while this node was away.
 *
 * It polls that node's list of locks, and is the client of one local proxy for each of these sessions.  Appliers and the
 * deadlock check therefore treat the locks like any others.  When the worker ends, for whatever reason, so do the proxies.
 *
 * The list of the home names the other databases that have locks.  One that refuses connections is skipped.
 *
 * It never waits for a lock, but tries again.  The holder is either the session's own proxy, or a local transaction
 * that is left to certification.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include "base/peer/peer.h"
#include "table_lock_private.h"

#define POLL_MS				50
#define LIST_QUERY			"SELECT mtm.held_table_locks()"

extern PGDLLEXPORT void mtm_rejoin_main(Datum arg);

/* A transaction of the other node.  All strings are parts of mtm_table_locks_describe(), with their delimiters. */
typedef struct Holder
{
	char	   *prefix;			/* of its lines */
	List	   *lines;			/* the proxy's stack */
	MtmRemote  *proxy;
} Holder;

/* A session on the other node, in a database other than the home */
typedef struct Source
{
	NameData	database;
	MtmRemote  *conn;			/* NULL if it has failed */
	bool		listed;
} Source;

static int	origin;
static List *sources = NIL;
static List *holders = NIL;

/* An empty name means the home.  For any other database, a failure returns NULL. */
static MtmRemote *
connect_to(int node, const char *database)
{
	char		conninfo[MTM_CONNINFO_MAX];
	char	   *error;
	MtmRemote  *conn;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(conninfo, mtm_shared->member[node].conninfo, sizeof(conninfo));
	LWLockRelease(mtm_shared->status_lock);
	conn = mtm_remote_open((MtmRemoteOptions) {.conninfo = conninfo,.dbname = database,.context = TopMemoryContext}, &error);
	if (conn != NULL)
		(void) mtm_remote_query(conn, "SET multimaster.read_consistency = local", 0, NULL, &error);
	if (error != NULL)
		ereport(database[0] == '\0' ? ERROR : WARNING,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("could not connect to node %d to take the table locks of node %d: %s", node, origin, error)));
	return conn;
}

static bool
proxy_succeeds(const Holder *holder, const char *query, int n_params, const char *const *params)
{
	char	   *error;

	/* the end of one proxy, which pg_terminate_backend() can cause, must not release the locks of other databases */
	const char *answer = mtm_db_count() > 0 ? mtm_remote_query(holder->proxy, query, n_params, params, &error) :
		mtm_remote_ask(holder->proxy, "this node", query, n_params, params);

	return answer != NULL && answer[0] != '-';
}

static void
release(Holder *holder, int keep, uint64 index)
{
	(void) proxy_succeeds(holder, psprintf("SELECT mtm.proxy_unlock(%d, " UINT64_FORMAT ")", keep, index), 0, NULL);
	while (list_length(holder->lines) > keep)
	{
		pfree(llast(holder->lines));
		holder->lines = list_delete_last(holder->lines);
	}
}

static void
release_unlisted(const char *list, uint64 index)
{
	ListCell   *lc;

	foreach(lc, holders)
	{
		Holder	   *holder = lfirst(lc);
		int			keep = 0;

		while (keep < list_length(holder->lines) && strstr(list, list_nth(holder->lines, keep)) != NULL)
			keep++;
		if (keep < list_length(holder->lines))
			release(holder, keep, index);
		if (strstr(list, holder->prefix) != NULL)
			continue;
		mtm_remote_close(holder->proxy);
		pfree(holder->prefix);
		pfree(holder);
		holders = foreach_delete_current(holders, lc);
	}
}

static List *
append_lasting(List *list, void *item)
{
	MemoryContext old = MemoryContextSwitchTo(TopMemoryContext);

	list = lappend(list, item);
	MemoryContextSwitchTo(old);
	return list;
}

static Holder *
find_holder(const char *prefix, const char *database, bool add)
{
	Holder	   *holder;
	ListCell   *lc;

	foreach(lc, holders)
	{
		if (strcmp(((Holder *) lfirst(lc))->prefix, prefix) == 0)
			return lfirst(lc);
	}
	if (!add)
		return NULL;
	holder = MemoryContextAlloc(TopMemoryContext, sizeof(*holder));
	*holder = (Holder) {MemoryContextStrdup(TopMemoryContext, prefix), NIL, connect_to(mtm_my_id(), database)};
	holders = append_lasting(holders, holder);
	return holder;
}

static char *
next_field(const char **text)
{
	const char *start = *text + strspn(*text, " \n");

	*text = start + strcspn(start, " \n");
	return pnstrdup(start, *text - start);
}

static char *
from_hex(const char *hex)
{
	char	   *name = palloc0(strlen(hex) + 1);

	(void) hex_decode(hex, strlen(hex), name);
	return name;
}

static void
take(const char *line, uint64 index, bool add)
{
	const char *rest = line;
	const char *owner = next_field(&rest);
	const char *prefix = psprintf("\n%s %s ", owner, next_field(&rest));
	const char *mode = next_field(&rest);
	const char *schema = from_hex(next_field(&rest));
	const char *const params[] = {owner, schema, from_hex(next_field(&rest)), mode};
	Holder	   *holder = find_holder(prefix, from_hex(next_field(&rest)), add);
	ListCell   *lc;

	if (holder == NULL || holder->proxy == NULL)
		return;
	foreach(lc, holder->lines)
	{
		if (strcmp(lfirst(lc), line) == 0)
			return;
	}
	if (proxy_succeeds(holder, psprintf("SELECT mtm.proxy_lock(%d, $1, %d, $2, $3, $4, true, " UINT64_FORMAT ", %d)",
										origin, list_length(holder->lines), index, DeadlockTimeout), lengthof(params), params) &&
		proxy_succeeds(holder, "SELECT mtm.proxy_confirm()", 0, NULL))
		holder->lines = append_lasting(holder->lines, MemoryContextStrdup(TopMemoryContext, line));
	else
		release(holder, list_length(holder->lines), 0);
}

static Source *
find_source(const char *database)
{
	Source	   *source;
	ListCell   *lc;

	foreach(lc, sources)
	{
		if (namestrcmp(&((Source *) lfirst(lc))->database, database) == 0)
			return lfirst(lc);
	}
	source = MemoryContextAlloc(TopMemoryContext, sizeof(*source));
	namestrcpy(&source->database, database);
	source->conn = connect_to(origin, database);
	sources = append_lasting(sources, source);
	return source;
}

/* Appends the lines of the databases that the home's list names, and returns the highest index in *index */
static const char *
add_other_databases(const char *list, uint64 *index)
{
	const char *header = list;
	ListCell   *lc;

	*index = strtou64(next_field(&header), NULL, 10);
	while (*header == ' ')
	{
		Source	   *source = find_source(from_hex(next_field(&header)));
		char	   *error = NULL;
		const char *more = source->conn != NULL ? mtm_remote_query(source->conn, LIST_QUERY, 0, NULL, &error) : NULL;
		const char *lines = more != NULL ? strchr(more, '\n') : NULL;

		source->listed = error == NULL;
		if (lines == NULL)
			continue;
		*index = Max(*index, strtou64(more, NULL, 10));
		list = psprintf("%s%s", list, lines + 1);
	}
	/* a session that stayed would keep its database from being copied or dropped */
	foreach(lc, sources)
	{
		Source	   *source = lfirst(lc);

		if (source->listed)
			source->listed = false;
		else
		{
			mtm_remote_close(source->conn);
			pfree(source);
			sources = foreach_delete_current(sources, lc);
		}
	}
	return list;
}

void
mtm_rejoin_main(Datum arg)
{
	MtmRemote  *conn;

	pqsignal(SIGTERM, die);
	BackgroundWorkerUnblockSignals();
	origin = DatumGetInt32(arg);
	conn = connect_to(origin, "");
	MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "multimaster table locks", ALLOCSET_DEFAULT_SIZES));
	/* the transactions that begin later have their own proxies */
	for (bool add = true; add || holders != NIL; add = mtm_rejoin_is_recent(origin))
	{
		const char *list = mtm_remote_ask(conn, psprintf("node %d", origin), LIST_QUERY, 0, NULL);
		const char *end;
		uint64		index;

		if (list == NULL)
			elog(ERROR, "node %d has not listed its table locks", origin);
		list = add_other_databases(list, &index);
		release_unlisted(list, index);
		for (const char *line = strchr(list, '\n'); line != NULL && (end = strchr(line + 1, '\n')) != NULL; line = end)
			take(pnstrdup(line, end - line + 1), index, add);
		mtm_rejoin_note_taken(origin);
		MemoryContextReset(CurrentMemoryContext);
		mtm_wait(POLL_MS, MTM_WAIT_LOCK,.node = origin);
	}
	mtm_remote_close(conn);
	proc_exit(0);
}
