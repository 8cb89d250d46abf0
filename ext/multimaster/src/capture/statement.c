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

#include "../compat/guc.h"
#include "../node/node.h"
#include "../turn/turn.h"
#include "capture.h"

#define CLOCK_SETTING		"multimaster.apply_clock"
#define DATABASE_SETTING	"multimaster.apply_database"

/* How literals are read, and what goes into the catalogs or into rows from a setting */
static const char *const settings[] = {
	"DateStyle",
	"IntervalStyle",
	"TimeZone",
	"array_nulls",
	"backslash_quote",
	"bytea_output",
	"createrole_self_grant",
	"default_table_access_method",
	"default_text_search_config",
	"default_toast_compression",
	"extra_float_digits",
	"lc_monetary",
	"lc_numeric",
	"lc_time",
	"standard_conforming_strings",
	"transform_null_equals",
	"xmloption"
};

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

static void
encode(StringInfo out, const char *search_path, const char *query)
{
	const char **custom_names = NULL;
	const char **custom_values = NULL;
	int			n_custom = mtm_custom_settings(&custom_names, &custom_values);
	const char **names = palloc(sizeof(char *) * (lengthof(settings) + 6 + n_custom));
	const char **values = palloc(sizeof(char *) * (lengthof(settings) + 6 + n_custom));
	int			n = 0;

	for (size_t i = 0; i < lengthof(settings); i++)
	{
		const char *value = GetConfigOption(settings[i], true, false);

		if (value == NULL)
			continue;			/* not in this version */
		names[n] = settings[i];
		values[n] = pstrdup(value);
		n++;
	}
	/* bodies were checked here, and the user was warned here */
	names[n] = "check_function_bodies";
	values[n++] = "off";
	names[n] = "escape_string_warning";
	values[n++] = "off";
	names[n] = CLOCK_SETTING;
	values[n++] = psprintf("%lld %lld", (long long) GetCurrentTransactionStartTimestamp(),
						   (long long) GetCurrentStatementStartTimestamp());
	names[n] = DATABASE_SETTING;
	values[n++] = get_database_name(mtm_shared->database_oid);
	/* who that is, where the statement names it; nobody may rename himself */
	if (strcasestr(query, "session_user") != NULL || strcasestr(query, "rename") != NULL)
	{
		names[n] = "session_authorization";
		values[n++] = GetUserNameFromId(GetSessionUserId(), false);
	}

	/* scripts of extensions add to what a new session would have */
	if (strcasestr(query, "extension") != NULL)
	{
		names[n] = MTM_NEW_SESSIONS_PATH;
		values[n++] = pstrdup(GetConfigOptionResetString("search_path"));
	}

	for (int i = 0; i < n_custom; i++)
	{
		names[n] = custom_names[i];
		values[n++] = custom_values[i];
	}

	mtm_encode_statement(out, query, search_path,
						 GetUserNameFromId(GetUserId(), false), n, names, values);
}

void
mtm_ddl_encode(StringInfo out, const char *query)
{
	encode(out, namespace_search_path, query);
}

void
mtm_statement_record_in(const char *search_path, const char *query)
{
	StringInfoData change;

	initStringInfo(&change);
	encode(&change, search_path, query);
	mtm_writeset_append(&change);
	pfree(change.data);
}

void
mtm_statement_record(const char *query)
{
	mtm_statement_record_in(namespace_search_path, query);
}

void
mtm_ddl_record(const char *query)
{
	mtm_writeset_begin();
	mtm_writeset_note_ddl();
	mtm_key_set_add_ddl(mtm_txn_seen_now());
	mtm_statement_record(query);
}

void
mtm_statement_init(void)
{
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
