/*-------------------------------------------------------------------------
 *
 * tasks.c
 *		Running long statements, several at a time.
 *
 * A scan can take hours, so there is no deadline.  Instead we check that a
 * silent server is still alive.  Statements are cancelled by closing their
 * connection, which also works when we are killed; the server notices it
 * through client_connection_check_interval.
 *
 *-------------------------------------------------------------------------
 */
#include <poll.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "verify.h"

#define POLL_MS		200
#define ATTEMPTS	3

struct worker
{
	int			node;
	PGconn	   *conn;
	bool		retired;		/* could not connect */
	struct task *task;			/* NULL: idle */
	int			attempts;
	double		fraction;		/* of the task that is done */
	int64_t		heard_at;
};

static bool
server_is_alive(const struct verify *v, const PGconn *conn, int64_t *heard_at)
{
	const char *keywords[] = {"host", "port", "user", "dbname", "application_name", "connect_timeout", NULL};
	char		seconds[16];
	const char *values[] = {PQhost(conn), PQport(conn), PQuser(conn), PQdb(conn), "mtm", seconds, NULL};

	if (clock_ms() - *heard_at < v->timeout_ms)
		return true;
	snprintf(seconds, sizeof(seconds), "%d", v->timeout_ms / 1000 + 1);
	if (PQpingParams(keywords, values, 0) == PQPING_NO_RESPONSE)
		return false;
	*heard_at = clock_ms();
	return true;
}

PGresult *
query_patiently(const struct verify *v, PGconn *conn, const char *sql)
{
	struct pollfd fd = {.fd = PQsocket(conn),.events = POLLIN};
	int64_t		heard_at = clock_ms();

	if (!connection_send(conn, sql))
		return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
	while (PQconsumeInput(conn) && PQisBusy(conn))
	{
		if (process_interrupted || !server_is_alive(v, conn, &heard_at))
			return PQmakeEmptyPGresult(conn, PGRES_FATAL_ERROR);
		(void) poll(&fd, 1, POLL_MS);
	}
	return connection_result(conn, v->timeout_ms);
}

static void
receive_notice(void *arg, const PGresult *notice)
{
	struct worker *worker = arg;
	const char *message = PQresultErrorField(notice, PG_DIAG_MESSAGE_PRIMARY);
	double		done;
	double		total;

	worker->heard_at = clock_ms();
	if (message == NULL)
		return;
	if (sscanf(message, "compared %lf of %lf bytes", &done, &total) == 2)
		worker->fraction = total > 0 ? done / total : 0;
	else
	{
		progress_bar_end();
		warning("node %d: %s", worker->node, printable(message));
	}
}

/* A failure to send shows when the result is read */
static void
send_task(struct worker *worker)
{
	worker->attempts++;
	worker->heard_at = clock_ms();
	(void) connection_send(worker->conn, worker->task->sql);
}

static void
start_next(const struct verify *v, struct worker *worker, struct task **queue)
{
	if (*queue == NULL || worker->retired)
		return;
	if (worker->conn == NULL && (worker->conn = verify_connect(v, worker->node)) == NULL)
	{
		worker->retired = true;
		return;
	}
	PQsetNoticeReceiver(worker->conn, receive_notice, worker);
	worker->task = *queue;
	worker->attempts = 0;
	worker->fraction = 0;
	*queue = worker->task->next;
	send_task(worker);
}

static void
disconnect(struct worker *worker)
{
	PQfinish(worker->conn);
	worker->conn = NULL;
}

static bool
prepare_retry(const struct verify *v, struct worker *worker, const PGresult *result)
{
	if (worker->attempts >= ATTEMPTS || PQstatus(worker->conn) != CONNECTION_OK)
		return false;

	/* a value that cannot be converted to UTF-8 is shown as bytes */
	if (verify_has_sqlstate(result, "22P05") || verify_has_sqlstate(result, "22021"))
	{
		PQclear(connection_command(worker->conn, USE_SERVER_ENCODING, v->timeout_ms));
		return true;
	}

	/* the statement was in the way of DDL */
	return verify_has_sqlstate(result, "40");
}

/* Returns true if the worker's task has ended */
static bool
collect(struct verify *v, struct worker *worker)
{
	const struct task *task = worker->task;
	PGresult   *result;
	bool		ok;

	if (PQconsumeInput(worker->conn) && PQisBusy(worker->conn))
	{
		if (server_is_alive(v, worker->conn, &worker->heard_at))
			return false;
		task->finish(v, task, NULL, text_format("node %d does not respond", worker->node));
		disconnect(worker);
		return true;
	}
	result = connection_result(worker->conn, v->timeout_ms);
	ok = PQresultStatus(result) == PGRES_TUPLES_OK;
	if (prepare_retry(v, worker, result))
	{
		PQclear(result);
		send_task(worker);
		return false;
	}
	task->finish(v, task, result, ok ? NULL : text_format("node %d: %s", worker->node, result_error(result, worker->conn)));
	PQclear(result);
	if (!ok || worker->attempts > 1)
		disconnect(worker);
	return true;
}

static void
run_workers(struct verify *v, struct worker *workers, int nworkers, struct task **queues)
{
	struct pollfd *fds = text_alloc(sizeof(struct pollfd) * nworkers);
	int64_t		finished = 0;

	while (!process_interrupted)
	{
		int64_t		running = 0;
		int			busy = 0;

		for (struct worker *worker = workers; worker < workers + nworkers && !process_interrupted; worker++)
		{
			if (worker->task != NULL && collect(v, worker))
			{
				finished += worker->task->bytes;
				worker->task = NULL;
			}
			if (worker->task == NULL)
				start_next(v, worker, &queues[worker->node]);
			if (worker->task == NULL)
				continue;
			running += (int64_t) (worker->fraction * worker->task->bytes);
			fds[busy++] = (struct pollfd) {.fd = PQsocket(worker->conn),.events = POLLIN};
		}
		if (busy == 0)
			break;
		progress_bar_show(finished + running);
		(void) poll(fds, busy, POLL_MS);
	}
}

void
tasks_run(struct verify *v, struct task *tasks, const char *activity)
{
	int			nworkers = v->jobs * MAX_NODE_ID;
	struct worker *workers = text_alloc(sizeof(struct worker) * nworkers);
	struct task *queues[MAX_NODE_ID + 1] = {NULL};
	int64_t		total = 0;

	for (struct task *task = tasks, *next; task != NULL; task = next)
	{
		next = task->next;
		task->next = queues[task->node];
		queues[task->node] = task;
		total += task->bytes;
	}
	for (int i = 0; i < nworkers; i++)
		workers[i].node = i % MAX_NODE_ID + 1;

	progress_bar_begin(activity, total, option_given(v->inv, OPT_QUIET));
	run_workers(v, workers, nworkers, queues);
	progress_bar_end();

	for (int i = 0; i < nworkers; i++)
	{
		disconnect(&workers[i]);
		if (workers[i].task != NULL)
			workers[i].task->finish(v, workers[i].task, NULL, "interrupted");
	}
	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		for (const struct task *task = queues[node]; task != NULL; task = task->next)
			task->finish(v, task, NULL, process_interrupted ? "interrupted" : text_format("could not connect to node %d", node));
	}
}
