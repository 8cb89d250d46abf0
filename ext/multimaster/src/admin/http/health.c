/*-------------------------------------------------------------------------
 *
 * health.c
 *		The health paths: shall this node get traffic?
 *
 * Decided at the moment of the question, from what shared memory says without
 * a lock: the node's state, its service, the writer's lease and whether the
 * consensus worker is alive.  How far the node lags comes from the snapshot,
 * hence is up to a tenth of a second old, and so is whether it has stalled.
 *
 * 200 take traffic; 404 draining: keep what you have, nothing new; 503 out.
 * A smart shutdown is that: clients finish, and nobody else gets in.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "utils/guc.h"

#include "admin/functions/admin.h"
#include "admin/setup_check/match.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "http_private.h"

#define LIVENESS_MS			30000

/* A limit as in ?lag=16MB or ?lag=10s */
typedef struct LagLimit
{
	double		bytes;			/* -1: none */
	double		ms;				/* -1: none */
} LagLimit;

/* Strong reads time out until this node has applied this entry */
static uint64 stalled_upto = 0;

/* Notices when the applier has stood still for longer than a strong read waits.  Mere lag does not count. */
void
mtm_http_health_tick(void)
{
	const MtmStall stall = mtm_stall();

	if (mtm_http_snapshot.my_id == 0)
		stalled_upto = 0;
	else if (stall.since_ms != 0 && !stall.is_ddl && mtm_lease_clock_ms() >= stall.since_ms + mtm_read_timeout && mtm_has_strong_readers())
		stalled_upto = mtm_http_snapshot.commit_index;
}

static HttpTraffic
reads(const char **why)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	if (s->applied >= stalled_upto)
		return HTTP_TAKE;
	*why = "strong reads time out because the applier has stalled";
	for (const HttpMember *m = &s->member[1]; m <= &s->member[MTM_MAX_NODES]; m++)
	{
		if (m->id != 0 && m->id != s->my_id && !m->referee && m->connected && m->applied > s->applied)
			return HTTP_REFUSE;
	}
	/* no node is any better, so a proxy would gain nothing by ending the sessions here */
	return HTTP_KEEP;
}

static bool
parse_lag(const char *text, LagLimit *limit)
{
	limit->bytes = limit->ms = -1;
	if (text == NULL)
		return true;
	if (parse_real(text, &limit->bytes, GUC_UNIT_BYTE, NULL) && limit->bytes >= 0)
		return true;
	limit->bytes = -1;
	return parse_real(text, &limit->ms, GUC_UNIT_MS, NULL) && limit->ms >= 0;
}

static bool
within(const LagLimit *limit, uint64 bytes, int64 us)
{
	return (limit->bytes < 0 || (double) bytes <= limit->bytes) &&
		(limit->ms < 0 || us / 1000.0 <= limit->ms);
}

static bool
is_stopping(const char **why)
{
	if (mtm_http_snapshot.stopping)
		*why = "the server is being shut down";
	return mtm_http_snapshot.stopping;
}

/* May a node of the cluster have clients at all? */
static HttpTraffic
node_traffic(const char **why)
{
	HttpTraffic traffic;

	if (RecoveryInProgress())
	{
		*why = "the server is a physical standby";
		return HTTP_REFUSE;
	}
	if (mtm_shared->my_id == 0)
	{
		*why = mtm_unstarted(NULL) ? mtm_unstarted_why() : "the server is not in a cluster";
		return HTTP_REFUSE;
	}
	if (!mtm_worker_is_alive())
	{
		*why = "the consensus worker does not answer";
		return HTTP_REFUSE;
	}
	if (mtm_shared->disabled || mtm_shared->node_state == ORDER_NODE_DISABLED)
	{
		*why = "the node has left consensus";
		return HTTP_REFUSE;
	}
	switch ((enum order_node_state) mtm_shared->node_state)
	{
		case ORDER_NODE_ISOLATED:
			*why = "the node has no connection to a majority";
			return HTTP_REFUSE;
		case ORDER_NODE_STUCK:
			*why = psprintf("an error keeps the node from applying replicated transactions: %s",
							mtm_stuck_cause().public_error);
			return HTTP_REFUSE;
		case ORDER_NODE_ONLINE:
			break;
		default:
			*why = "the node is not up to date yet";
			return HTTP_REFUSE;
	}
	if (mtm_service() != MTM_SERVICE_OUT && (traffic = reads(why)) != HTTP_TAKE)
		return traffic;
	if (mtm_service() != MTM_SERVICE_OUT && is_stopping(why))
		return HTTP_KEEP;
	switch (mtm_service())
	{
		case MTM_SERVICE_OUT:
			*why = "the node was taken out of service";
			return HTTP_REFUSE;
		case MTM_SERVICE_DRAINING:
			*why = "the node is draining";
			return HTTP_KEEP;
		case MTM_SERVICE_ACTIVE:
			break;
	}
	*why = "the node is online";
	return HTTP_TAKE;
}

static HttpTraffic
primary(const char **why)
{
	HttpTraffic traffic = node_traffic(why);

	if (traffic != HTTP_REFUSE && DefaultXactReadOnly)
	{
		*why = "default_transaction_read_only is on";
		return HTTP_REFUSE;
	}
	return traffic;
}

static HttpTraffic
writer(const char **why)
{
	HttpTraffic traffic = primary(why);

	if (traffic == HTTP_TAKE && !mtm_writer_is_me())
	{
		/* the part moves also from a node that is well: its clients may finish */
		*why = "another node is the writer, or none is yet";
		return HTTP_KEEP;
	}
	return traffic;
}

static HttpTraffic
standby(const LagLimit *limit, const char **why)
{
	const HttpSnapshot *s = &mtm_http_snapshot;

	if (!RecoveryInProgress())
	{
		*why = "the server is not a physical standby";
		return HTTP_REFUSE;
	}
	if (mtm_is_future_node())
	{
		*why = "the server is joining a cluster";
		return HTTP_REFUSE;
	}
	if ((*why = mtm_standby_trouble()) != NULL)
		return HTTP_REFUSE;
	if (!within(limit, s->receive_lsn - s->replay_lsn, s->replay_lag_us))
	{
		*why = "the standby lags too far behind";
		return HTTP_REFUSE;
	}
	if (is_stopping(why))
		return HTTP_KEEP;
	*why = "the standby is replicating";
	return HTTP_TAKE;
}

static HttpTraffic
readable(const LagLimit *limit, const char **why)
{
	const HttpMember *m = &mtm_http_snapshot.member[mtm_http_snapshot.my_id];
	HttpTraffic traffic = node_traffic(why);

	if (traffic == HTTP_REFUSE)
		return traffic;
	if (!within(limit, m->lag_bytes, m->lag_us))
	{
		*why = "the node lags too far behind";
		return HTTP_REFUSE;
	}
	return traffic;
}

static bool
is_one_of(const char *path, const char *const *list)
{
	for (; *list != NULL; list++)
	{
		if (strcmp(path, *list) == 0)
			return true;
	}
	return false;
}

bool
mtm_http_health(const char *path, const char *lag, const char *mode,
				HttpTraffic *traffic, StringInfo body)
{
	static const char *const primary_paths[] = {"/", "/primary", "/master", "/read-write", NULL};
	static const char *const writer_paths[] = {"/writer", "/leader", NULL};
	static const char *const standby_paths[] = {"/replica", "/asynchronous", "/async", NULL};
	static const char *const read_paths[] = {"/read-only", NULL};
	static const char *const node_read_paths[] = {"/read-only-sync", "/read-only-quorum", NULL};
	static const char *const never_paths[] = {"/standby-leader", "/standby_leader", "/synchronous", "/sync", "/quorum", NULL};
	const HttpSnapshot *s = &mtm_http_snapshot;
	LagLimit	limit;
	const char *why = "";

	if (!parse_lag(lag, &limit))
	{
		*traffic = HTTP_BAD;
		why = "lag must be a size such as 16MB or a time such as 10s";
	}
	else if (mode != NULL && strcmp(mode, "apply") != 0 && strcmp(mode, "write") != 0)
	{
		*traffic = HTTP_BAD;
		why = "mode must be apply or write";
	}
	else if (is_one_of(path, primary_paths))
		*traffic = primary(&why);
	else if (is_one_of(path, writer_paths))
		*traffic = writer(&why);
	else if (is_one_of(path, standby_paths))
		*traffic = standby(&limit, &why);
	else if (is_one_of(path, read_paths))
		*traffic = RecoveryInProgress() ? standby(&limit, &why) : readable(&limit, &why);
	else if (is_one_of(path, node_read_paths))
		*traffic = readable(&limit, &why);
	else if (strcmp(path, "/readiness") == 0)
	{
		/* an online node has written whatever was committed: only applying may lag */
		if (mode != NULL && strcmp(mode, "write") == 0)
			limit.bytes = limit.ms = -1;
		*traffic = RecoveryInProgress() ? standby(&limit, &why) : readable(&limit, &why);
	}
	else if (is_one_of(path, never_paths))
	{
		*traffic = HTTP_REFUSE;
		why = "this role does not exist in a multi-master cluster";
	}
	else if (strcmp(path, "/health") == 0)
	{
		why = "PostgreSQL runs";
		*traffic = is_stopping(&why) ? HTTP_KEEP : reads(&why);
	}
	else if (strcmp(path, "/liveness") == 0)
	{
		bool		alive = RecoveryInProgress() || mtm_shared->my_id == 0 ||
			mtm_worker_silence_ms() <= LIVENESS_MS;

		*traffic = alive ? HTTP_TAKE : HTTP_REFUSE;
		why = alive ? "the server's workers are running" : "the consensus worker does not answer";
	}
	else
		return false;

	appendStringInfoChar(body, '{');
	mtm_http_json_text(body, "traffic", *traffic == HTTP_TAKE ? "take" : *traffic == HTTP_KEEP ? "draining" :
					   *traffic == HTTP_BAD ? "bad request" : "out");
	mtm_http_json_text(body, "reason", why);
	if (s->my_id != 0)
	{
		mtm_http_json_u64(body, "node", s->my_id);
		mtm_http_json_text(body, "state", mtm_http_state_name(s->member[s->my_id].state));
		mtm_http_json_text(body, "service", mtm_service_name(mtm_service()));
		mtm_http_json_bool(body, "writer", mtm_writer_is_me());
		mtm_http_json_u64(body, "lag_bytes", s->member[s->my_id].lag_bytes);
		mtm_http_json_ms(body, "lag_ms", s->member[s->my_id].lag_us);
	}
	appendStringInfoString(body, "}\n");
	return true;
}
