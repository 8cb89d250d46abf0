/*-------------------------------------------------------------------------
 *
 * queue.c
 *		mtm.builds: what this node has to do outside of the order, has done,
 *		and how that went.
 *
 * The table is this node's own.  A row is written by the transaction that
 * brings the work here, so both are there after a crash, or neither.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"

#include "base/peer/peer.h"
#include "capture/writeset/capture.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "concurrent_private.h"

PG_FUNCTION_INFO_V1(mtm_build_state);
PG_FUNCTION_INFO_V1(mtm_apply_analyze);

#define MAX_PARAMETERS	8

typedef struct Parameters
{
	int			n;
	Oid			type[MAX_PARAMETERS];
	Datum		value[MAX_PARAMETERS];
	char		null[MAX_PARAMETERS];
} Parameters;

static void
add_int8(Parameters *p, int64 value)
{
	p->type[p->n] = INT8OID;
	p->value[p->n] = Int64GetDatum(value);
	p->null[p->n++] = ' ';
}

static void
add_oid(Parameters *p, Oid value)
{
	p->type[p->n] = OIDOID;
	p->value[p->n] = ObjectIdGetDatum(value);
	p->null[p->n++] = OidIsValid(value) ? ' ' : 'n';
}

static void
add_text(Parameters *p, const char *value)
{
	p->type[p->n] = TEXTOID;
	p->value[p->n] = value ? CStringGetTextDatum(value) : (Datum) 0;
	p->null[p->n++] = value ? ' ' : 'n';
}

/*
 * As superuser; whoever gives the statement need not have rights on the table.
 * latest: what is committed by now, whatever the isolation level.
 */
static void
run(const char *query, Parameters *p, int expected, bool latest)
{
	MtmOwnRights rights;
	bool		push_snapshot = latest || !ActiveSnapshotSet();
	bool		read_only = XactReadOnly;
	int			rc;

	/* between the commits of a statement there is none */
	if (push_snapshot)
		PushActiveSnapshot(latest ? GetLatestSnapshot() : GetTransactionSnapshot());
	mtm_own_rights_begin(&rights);
	/* VACUUM and the like may be given in a transaction that is read-only */
	XactReadOnly = false;
	rc = SPI_execute_with_args(query, p->n, p->type, p->value, p->null, latest, 0);
	XactReadOnly = read_only;
	mtm_own_rights_end(&rights);
	if (push_snapshot)
		PopActiveSnapshot();
	if (rc != expected)
		elog(ERROR, "could not run \"%s\": %s", query, SPI_result_code_string(rc));
}

static void
write_queue(const char *query, Parameters *p, int expected)
{
	SPI_connect();
	run(query, p, expected, false);
	SPI_finish();
	CommandCounterIncrement();
}

int64
mtm_build_new_id(void)
{
	uint64		id;

	if (!pg_strong_random(&id, sizeof(id)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate random values")));
	/* the last byte is for MTM_BUILD_ORIGIN() */
	return (int64) (id >> 9) * 256 + mtm_my_id();
}

char *
mtm_build_settings(void)
{
	const char **names;
	const char **values;
	int			n = mtm_row_settings(&names, &values);
	List	   *maintenance = mtm_maintenance_settings();
	Datum	   *items = palloc(sizeof(Datum) * 2 * (n + 1 + list_length(maintenance)));
	ListCell   *lc;

	items[0] = CStringGetTextDatum("search_path");
	items[1] = CStringGetTextDatum(namespace_search_path);
	for (int i = 0; i < n; i++)
	{
		items[2 * i + 2] = CStringGetTextDatum(names[i]);
		items[2 * i + 3] = CStringGetTextDatum(values[i]);
	}
	foreach(lc, maintenance)
	{
		n++;
		items[2 * n] = CStringGetTextDatum(lfirst_node(DefElem, lc)->defname);
		items[2 * n + 1] = CStringGetTextDatum(strVal(lfirst_node(DefElem, lc)->arg));
	}
	return OidOutputFunctionCall(F_ARRAY_OUT,
								 PointerGetDatum(construct_array(items, 2 * (n + 1), TEXTOID, -1,
																 false, TYPALIGN_INT)));
}

void
mtm_queue_add(const MtmBuild *build, bool wake)
{
	Parameters	p = {0};

	add_int8(&p, build->id);
	add_text(&p, build->what);
	add_oid(&p, build->relation);
	add_text(&p, build->name);
	add_text(&p, build->role);
	add_text(&p, build->settings);
	add_text(&p, build->state);
	add_int8(&p, strcmp(build->state, MTM_STATE_SESSION) == 0 ? MyProcPid : 0);
	/* what is long over is of no interest any more */
	write_queue("DELETE FROM mtm.builds WHERE ended_at < pg_catalog.now() - interval '7 days'",
				&(Parameters) {0}, SPI_OK_DELETE);
	write_queue("INSERT INTO mtm.builds (id, what, relation, name, role, settings, state, pid)"
				" VALUES ($1, $2, $3, $4, $5, $6::pg_catalog.text[], $7, nullif($8, 0))", &p, SPI_OK_INSERT);
	/* outside the home, no builder would be there to notice a session that fails */
	if (wake || !mtm_db_is_home())
		mtm_worker_wake_at_commit();
}

/* apply_analyze(requests json): see analyze.c.  A table that was dropped has a number for a name. */
Datum
mtm_apply_analyze(PG_FUNCTION_ARGS)
{
	Parameters	p = {0};

	if (!mtm_applier_take_step())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("this function is called by the applier only")));
	add_text(&p, text_to_cstring(PG_GETARG_TEXT_PP(0)));
	write_queue("INSERT INTO mtm.analyze_queue SELECT false, relation, id, attname, target, search_path"
				" FROM json_to_recordset($1::json) r (name text, id int8, attname text, target int, search_path text), to_regclass(name) relation"
				" WHERE relation IS NOT NULL AND name !~ '^[0-9]' ON CONFLICT DO NOTHING", &p, SPI_OK_INSERT);
	mtm_worker_wake_at_commit();
	PG_RETURN_VOID();
}

static char *
column(int number, MemoryContext context)
{
	char	   *value = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, number);

	return value ? MemoryContextStrdup(context, value) : NULL;
}

#define COLUMNS "id, what, relation, name, role, settings, state, attempts, error"

static bool
get(const char *query, Parameters *p, MtmBuild *build, bool latest)
{
	MemoryContext context = CurrentMemoryContext;
	bool		found;

	SPI_connect();
	run(query, p, SPI_OK_SELECT, latest);
	found = SPI_processed > 0;
	if (found)
	{
		char	   *relation = column(3, context);

		build->id = strtoll(column(1, context), NULL, 10);
		build->what = column(2, context);
		build->relation = relation ? atooid(relation) : InvalidOid;
		build->name = column(4, context);
		build->role = column(5, context);
		build->settings = column(6, context);
		build->state = column(7, context);
		build->attempts = atoi(column(8, context));
		build->error = column(9, context);
	}
	SPI_finish();
	return found;
}

bool
mtm_queue_get(int64 id, MtmBuild *build)
{
	Parameters	p = {0};

	add_int8(&p, id);
	return get("SELECT " COLUMNS " FROM mtm.builds WHERE id = $1", &p, build, false);
}

bool
mtm_queue_lock(int64 id, MtmBuild *build)
{
	Parameters	p = {0};

	add_int8(&p, id);
	return get("SELECT " COLUMNS " FROM mtm.builds WHERE id = $1 FOR UPDATE", &p, build, false);
}

/* What has been tried in vain lets the others go first */
bool
mtm_queue_next(MtmBuild *build)
{
	return get("SELECT " COLUMNS " FROM mtm.builds WHERE state = 'queued'"
			   " ORDER BY attempts, queued_at, id LIMIT 1", &(Parameters) {0}, build, false);
}

void
mtm_queue_set_state(int64 id, const char *state, const char *error)
{
	Parameters	p = {0};

	add_int8(&p, id);
	add_text(&p, state);
	add_text(&p, error);
	write_queue("UPDATE mtm.builds SET state = $2, error = $3,"
				" started_at = CASE WHEN $2 = 'running' THEN pg_catalog.clock_timestamp() ELSE started_at END,"
				" ended_at = CASE WHEN $2 IN ('done', 'failed') THEN pg_catalog.clock_timestamp() END"
				" WHERE id = $1 AND (ended_at IS NULL OR $2 = 'done' OR (state = 'failed' AND what = '" MTM_BUILD_DROP "'))", &p, SPI_OK_UPDATE);
}

char *
mtm_build_error_text(const ErrorData *error)
{
	return psprintf("%s%s%s (SQLSTATE %s)", error->message, error->detail ? ": " : "", error->detail ? error->detail : "",
					unpack_sql_state(error->sqlerrcode));
}

int
mtm_build_error_code(const char *text)
{
	const char *last = strrchr(text, '(');
	char		code[6] = "";

	if (last == NULL || sscanf(last, "(SQLSTATE %5[0-9A-Z])", code) != 1 || strlen(code) != 5)
		return ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE;
	return MAKE_SQLSTATE(code[0], code[1], code[2], code[3], code[4]);
}

void
mtm_queue_count_attempt(int64 id)
{
	Parameters	p = {0};

	add_int8(&p, id);
	write_queue("UPDATE mtm.builds SET attempts = attempts + 1 WHERE id = $1", &p, SPI_OK_UPDATE);
}

bool
mtm_queue_has_statement(void)
{
	MtmBuild	build;

	/* asked again and again in one transaction */
	return get("SELECT " COLUMNS " FROM mtm.builds WHERE what = '" MTM_BUILD_STATEMENT "'"
			   " AND state IN ('queued', 'running') LIMIT 1", &(Parameters) {0}, &build, true);
}

bool
mtm_queue_awaits_session(void)
{
	MtmBuild	build;

	return get("SELECT " COLUMNS " FROM mtm.builds WHERE state IN ('session', 'announced', 'built') LIMIT 1", &(Parameters) {0}, &build, true);
}

bool
mtm_queue_next_waiting(int64 after, MtmBuild *build)
{
	Parameters	p = {0};

	add_int8(&p, after);
	return get("SELECT " COLUMNS " FROM mtm.builds WHERE state IN ('announced', 'built') AND id > $1"
			   " AND queued_at < pg_catalog.clock_timestamp() - interval '5 s' ORDER BY id LIMIT 1", &p, build, true);
}

/* This is always safe: if the last step comes after all, the applier does without the builder's work. */
bool
mtm_queue_abandon(int64 id)
{
	MtmBuild	build;

	if (!mtm_queue_lock(id, &build) || strcmp(build.state, MTM_STATE_SESSION) == 0 ||
		(strcmp(build.what, MTM_BUILD_DROP) == 0 && strcmp(build.state, MTM_STATE_ANNOUNCED) != 0))
		return false;
	mtm_queue_set_state(id, MTM_STATE_FAILED, "the statement was cancelled");
	return strcmp(build.state, MTM_STATE_RUNNING) == 0;
}

void
mtm_queue_note_restart(void)
{
	write_queue("UPDATE mtm.builds SET interruptions = interruptions + 1,"
				" state = CASE WHEN interruptions < 5 THEN 'queued' ELSE 'failed' END,"
				" error = 'the server stopped while it ran',"
				" ended_at = CASE WHEN interruptions < 5 THEN NULL ELSE pg_catalog.clock_timestamp() END"
				" WHERE state = 'running'", &(Parameters) {0}, SPI_OK_UPDATE);
}

/*
 * Takes over the builds of sessions on the node that was copied, which wait for this one too.  An ID from before release 1.7
 * does not name its node, so the caller says if all sessions are such.
 */
void
mtm_queue_note_copy(bool all)
{
	Parameters	p = {0};

	add_int8(&p, all ? -1 : mtm_my_id());
	write_queue("UPDATE mtm.builds SET state = 'queued', pid = NULL WHERE state = 'session'"
				" AND what IN ('" MTM_BUILD_CREATE "', '" MTM_BUILD_REINDEX "') AND id % 256 <> $1", &p, SPI_OK_UPDATE);
}

void
mtm_queue_note_lost_sessions(void)
{
	write_queue("UPDATE mtm.builds b SET state = 'failed', ended_at = pg_catalog.clock_timestamp(),"
				" error = 'the statement did not come to its end'"
				" WHERE state = 'session' AND NOT EXISTS ("
				"SELECT FROM pg_catalog.pg_stat_activity a WHERE a.pid = b.pid"
				" AND CASE a.state WHEN 'active' THEN a.query_start <= b.queued_at"
				/* track_activities is off: nothing better is known */
				" WHEN 'disabled' THEN a.backend_start <= b.queued_at END)",
				&(Parameters) {0}, SPI_OK_UPDATE);
}

/*
 * build_state(id int8) returns text: "state applied error".  What the node had
 * applied when it was in that state is at most what it has applied now.
 */
Datum
mtm_build_state(PG_FUNCTION_ARGS)
{
	MtmBuild	build;

	mtm_require_member();
	if (!mtm_queue_get(PG_GETARG_INT64(0), &build))
		PG_RETURN_NULL();
	if (strcmp(build.state, MTM_STATE_QUEUED) == 0)
		mtm_worker_yield(build.attempts == 0);
	if (strcmp(build.state, MTM_STATE_BUILT) == 0 && mtm_index_writers_may_hide_duplicate(build.relation))
		build.state = MTM_STATE_RUNNING;
	PG_RETURN_TEXT_P(cstring_to_text(psprintf("%s " UINT64_FORMAT " %s", build.state,
											  mtm_turn_applied(), build.error ? build.error : "")));
}
