/*-------------------------------------------------------------------------
 *
 * statement.c
 *		A statement's text, and what it needs to mean the same elsewhere.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat/guc.h"
#include "base/node/node.h"
#include "base/type_oids/type_oids.h"
#include "consensus/commit_order/turn.h"
#include "capture.h"

#define CLOCK_SETTING		"multimaster.apply_clock"
#define DATABASE_SETTING	"multimaster.apply_database"

bool		mtm_statement_checked = false;

static char *apply_clock = NULL;
static char *apply_database = NULL;

/*
 * now() must give the same everywhere: ADD COLUMN ... DEFAULT now() evaluates
 * it when the statement runs.  The statement travels with the times of its
 * transaction and of itself, as a setting that sets them.
 */
static bool
check_apply_clock(char **value, void **extra, GucSource source)
{
	TimestampTz *times;
	long long	transaction;
	long long	statement;

	if (*value == NULL || **value == '\0')
		return true;
	if (sscanf(*value, "%lld %lld", &transaction, &statement) != 2)
		return false;
	times = mtm_guc_malloc(sizeof(*times) * 2);
	if (times == NULL)
		return false;
	times[0] = transaction;
	times[1] = statement;
	*extra = times;
	return true;
}

static void
assign_apply_clock(const char *value, void *extra)
{
	TimestampTz *times = extra;
	int			saved_worker_number = ParallelWorkerNumber;

	if (times == NULL || !mtm_am_applier)
		return;

	/*
	 * The only function that sets these timestamps asserts that it is called
	 * in a parallel worker.  It just assigns two variables and cannot fail.
	 */
	ParallelWorkerNumber = 0;
	SetParallelStartTimestamps(times[0], times[1]);
	ParallelWorkerNumber = saved_worker_number;
}

const char *
mtm_statement_database(void)
{
	return apply_database;
}

/* A query string may hold several statements */
char *
mtm_statement_text(const PlannedStmt *pstmt, const char *query_string)
{
	const char *start = query_string;

	if (pstmt->stmt_location < 0)
		return pstrdup(start);
	start += pstmt->stmt_location;
	return pstmt->stmt_len > 0 ? pnstrdup(start, pstmt->stmt_len) : pstrdup(start);
}

void
mtm_encode_with_settings(StringInfo out, const char *search_path, const char *query, List *settings)
{
	const char **names;
	const char **values;
	ListCell   *lc;

	names = palloc(sizeof(char *) * list_length(settings));
	values = palloc(sizeof(char *) * list_length(settings));
	foreach(lc, settings)
	{
		names[foreach_current_index(lc)] = lfirst_node(DefElem, lc)->defname;
		values[foreach_current_index(lc)] = strVal(lfirst_node(DefElem, lc)->arg);
	}
	mtm_encode_statement(out, query, search_path, GetUserNameFromId(GetUserId(), false),
						 list_length(settings), names, values);
}

static void
encode(StringInfo out, const char *search_path, const char *query, List *settings)
{
	/* bodies were checked here, and the user was warned here */
	settings = mtm_add_setting(settings, "check_function_bodies", "off");
	settings = mtm_add_setting(settings, "escape_string_warning", "off");
	settings = mtm_add_setting(settings, CLOCK_SETTING,
							   psprintf("%lld %lld", (long long) GetCurrentTransactionStartTimestamp(),
										(long long) GetCurrentStatementStartTimestamp()));
	settings = mtm_add_setting(settings, DATABASE_SETTING, get_database_name(mtm_shared->database_oid));
	/* who that is, where the statement or a script may name it; nobody may rename himself */
	if (strcasestr(query, "session_user") != NULL || strcasestr(query, "rename") != NULL ||
		strcasestr(query, "extension") != NULL)
		settings = mtm_add_setting(settings, "session_authorization", GetUserNameFromId(GetSessionUserId(), false));
	/* scripts of extensions add to what a new session would have */
	if (strcasestr(query, "extension") != NULL)
		settings = mtm_add_setting(settings, MTM_NEW_SESSIONS_PATH, GetConfigOptionResetString("search_path"));

	mtm_encode_with_settings(out, search_path, query, settings);
}

/* NOTIFY and LOCK TABLE are frequent, and we write them so that they depend on no setting */
void
mtm_ddl_encode(StringInfo out, const char *query)
{
	encode(out, namespace_search_path, query, NIL);
}

static void
record(const char *search_path, const char *query, const Node *stmt)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster statement", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	List	   *settings = mtm_statement_settings(stmt);
	uint64		type_seed = stmt != NULL ? mtm_type_seed_draw(stmt) : 0;
	StringInfoData change;

	if (type_seed != 0)
		settings = mtm_add_setting(settings, MTM_TYPE_SEED, psprintf(UINT64_FORMAT, type_seed));
	if (mtm_statement_checked)
		settings = mtm_add_setting(settings, MTM_STATEMENT_CHECKED, "");
	initStringInfo(&change);
	encode(&change, search_path, query, settings);
	MemoryContextSwitchTo(old);
	mtm_writeset_note_more_than_rows();
	mtm_writeset_append(&change);
	MemoryContextDelete(context);
}

void
mtm_statement_record_in(const char *search_path, const char *query)
{
	record(search_path, query, NULL);
}

void
mtm_statement_record_parsed(const Node *stmt, const char *query)
{
	record(namespace_search_path, query, stmt);
}

void
mtm_statement_record(const char *query)
{
	mtm_statement_record_in(namespace_search_path, query);
}

void
mtm_concurrent_ddl_record(const char *query)
{
	mtm_writeset_begin();
	mtm_writeset_note_ddl();
	mtm_key_set_add_concurrent_ddl(mtm_txn_seen_now());
	mtm_statement_record(query);
}

void
mtm_ddl_record(const char *query)
{
	uint64		seen = mtm_txn_seen_now();

	mtm_concurrent_ddl_record(query);
	mtm_key_set_add_ddl(seen);
}

void
mtm_statement_init(void)
{
	mtm_statement_settings_init();
	DefineCustomStringVariable(CLOCK_SETTING,
							   "Timestamps that the applier uses for a replicated statement.",
							   NULL,
							   &apply_clock, "", PGC_SUSET,
							   GUC_NO_SHOW_ALL | GUC_NO_RESET_ALL | GUC_NOT_IN_SAMPLE |
							   GUC_DISALLOW_IN_FILE,
							   check_apply_clock, assign_apply_clock, NULL);
	DefineCustomStringVariable(DATABASE_SETTING,
							   "Name of the database on the node where a replicated statement was issued.",
							   NULL,
							   &apply_database, "", PGC_SUSET,
							   GUC_NO_SHOW_ALL | GUC_NO_RESET_ALL | GUC_NOT_IN_SAMPLE |
							   GUC_DISALLOW_IN_FILE,
							   NULL, NULL, NULL);
}
