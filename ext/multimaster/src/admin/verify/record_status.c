/*-------------------------------------------------------------------------
 *
 * record_status.c
 *		The SQL functions and the summary of the record of comparisons.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "admin/setup_check/match.h"
#include "record_private.h"

PG_FUNCTION_INFO_V1(mtm_comparison_status);
PG_FUNCTION_INFO_V1(mtm_unresolved_differences);
PG_FUNCTION_INFO_V1(mtm_comparison_clock);
PG_FUNCTION_INFO_V1(mtm_record_comparison);
PG_FUNCTION_INFO_V1(mtm_merge_comparisons);

MtmComparisonSummary
mtm_comparison_summary(void)
{
	MtmComparisonSummary summary = {0};
	MtmRecord	record;

	if (mtm_my_id() == 0)
		return summary;
	mtm_record_read(&record);
	summary.mismatches = mtm_mismatch_count();
	summary.last_equal = record.equal.time;
	summary.last_checked = record.checked.time;
	for (int i = 0; i < record.n_findings; i++)
		summary.unresolved += !record.findings[i].resolved;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *member = &mtm_shared->member[id];

		if (member->id != 0 && member->connected)
			summary.unacknowledged += (int) member->figures.divergence.unacknowledged;
	}
	LWLockRelease(mtm_shared->status_lock);
	return summary;
}

/* For nodes without mtm.problems(), the mtm command recognizes "  Unresolved differences", and prints its own list instead */
char *
mtm_comparison_sentences(void)
{
	MtmComparisonSummary summary = mtm_comparison_summary();

	return psprintf("%s%s%s",
					summary.mismatches == 0 ? "" :
					"  Unresolved differences exist in how the nodes are set up: see mtm.mismatches().",
					summary.unresolved == 0 ? "" :
					"  Unresolved differences between the nodes were found by a comparison: see mtm.unresolved_differences(), and run \"mtm cluster verify\".",
					summary.unacknowledged == 0 ? "" :
					"  Unresolved differences or conflicts were recorded by replication: review mtm.differences on each node, then call mtm.acknowledge_differences() there.");
}

Datum
mtm_comparison_status(PG_FUNCTION_ARGS)
{
	MtmComparisonSummary summary;
	MtmRow		row;
	const char *state;
	int			node;

	mtm_require_loaded();
	mtm_row_begin(&row, fcinfo);
	summary = mtm_comparison_summary();
	if (summary.last_equal != 0)
		mtm_row_set(&row, "last_equal", TimestampTzGetDatum(summary.last_equal));
	if (summary.last_checked != 0)
		mtm_row_set(&row, "last_checked", TimestampTzGetDatum(summary.last_checked));
	mtm_row_int(&row, "unresolved", summary.unresolved);
	mtm_row_int(&row, "unacknowledged", summary.unacknowledged);
	node = mtm_verifier_state(&state);
	if (node != 0)
		mtm_row_int(&row, "background_node", node);
	if (state != NULL)
		mtm_row_text(&row, "background_state", state);
	return mtm_row_result(&row);
}

/* Users of another database may not see the names of tables, and might use another encoding */
static const char *
visible_subject(const MtmFinding *finding)
{
	const Oid	database = mtm_db_oid(finding->database);
	const char *name;

	if (database == MyDatabaseId)
		return OidIsValid(database) ? pstrdup(finding->subject) : NULL;
	name = mtm_db_count() > 0 && IsTransactionState() ? get_database_name(database) : NULL;
	return name != NULL && pg_verifymbstr(name, (int) strlen(name), true) ? psprintf("database \"%s\"", name) : NULL;
}

List *
mtm_visible_findings(void)
{
	MtmRecord	record;
	List	   *list = NIL;

	mtm_record_read(&record);
	for (const MtmFinding *finding = record.findings; finding < record.findings + record.n_findings; finding++)
	{
		MtmUnresolved *copy;

		if (finding->resolved)
			continue;
		copy = palloc(sizeof(MtmUnresolved));
		*copy = (MtmUnresolved) {visible_subject(finding), finding->found.time, finding->odd_nodes, finding->differences};
		copy->of_indexes = strcmp(finding->subject, MTM_SUBJECT_INDEXES) == 0;
		copy->of_rows = !copy->of_indexes && strcmp(finding->subject, MTM_SUBJECT_DEFINITIONS) != 0;
		copy->database = mtm_db_oid(finding->database);
		list = lappend(list, copy);
	}
	return list;
}

Datum
mtm_unresolved_differences(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_visible_findings())
	{
		const MtmUnresolved *finding = lfirst(lc);
		int			ids[MTM_MAX_NODES];
		int			n = 0;

		mtm_foreach_node(id, finding->odd_nodes)
			ids[n++] = id;
		if (finding->subject != NULL)
			mtm_row_text(&row, "subject", finding->subject);
		mtm_row_set(&row, "found_at", TimestampTzGetDatum(finding->found_at));
		mtm_row_ints(&row, "odd_nodes", ids, n);
		if (finding->differences > 0)
			mtm_row_bigint(&row, "differences", finding->differences);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

Datum
mtm_comparison_clock(PG_FUNCTION_ARGS)
{
	mtm_verify_check_caller();
	PG_RETURN_TIMESTAMPTZ(mtm_record_clock());
}

static void
check_argument(bool valid, const char *name, const char *hint)
{
	if (!valid)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid value for argument \"%s\"", name),
				 errhint("%s", hint)));
}

static MtmVerdict
verdict_argument(const char *name)
{
	MtmVerdict	verdict = MTM_VERDICT_SAME;

	while (verdict < MTM_VERDICT_NOT_COMPARED && strcmp(name, mtm_verdict_name(verdict)) != 0)
		verdict++;
	check_argument(strcmp(name, mtm_verdict_name(verdict)) == 0, "verdict",
				   "Valid verdicts are \"same\", \"differs\" and \"not compared\".");
	return verdict;
}

static MtmNodeSet
odd_nodes_argument(Datum array)
{
	MtmNodeSet	nodes = 0;
	Datum	   *elements;
	int			n;

	deconstruct_array(DatumGetArrayTypeP(array), INT4OID, sizeof(int32), true, TYPALIGN_INT, &elements, NULL, &n);
	for (int i = 0; i < n; i++)
	{
		int			id = DatumGetInt32(elements[i]);

		check_argument(id >= 1 && id <= MTM_MAX_NODES, "odd_nodes", "See mtm.nodes() for the node IDs.");
		nodes |= MTM_NODE_BIT(id);
	}
	return nodes;
}

/* record_comparison(started timestamptz, subject text, verdict text, odd_nodes int[], differences int8) */
Datum
mtm_record_comparison(PG_FUNCTION_ARGS)
{
	TimestampTz started = PG_GETARG_TIMESTAMPTZ(0);
	const char *subject = text_to_cstring(PG_GETARG_TEXT_PP(1));
	MtmVerdict	verdict = verdict_argument(text_to_cstring(PG_GETARG_TEXT_PP(2)));
	MtmNodeSet	odd_nodes = odd_nodes_argument(PG_GETARG_DATUM(3));
	int64		differences = PG_GETARG_INT64(4);
	bool		all_databases = strcmp(subject, "all databases") == 0;
	bool		everything = all_databases || strcmp(subject, "everything") == 0;

	mtm_verify_check_caller();
	check_argument(started > 0 && started <= mtm_record_clock(), "started",
				   "Use the value that mtm.comparison_clock() returned on this node before the comparison.");
	check_argument(everything || strcmp(subject, MTM_SUBJECT_DEFINITIONS) == 0 || strcmp(subject, MTM_SUBJECT_INDEXES) == 0,
				   "subject", "Valid subjects are \"definitions\", \"indexes\", \"everything\" and \"all databases\".");
	check_argument(differences >= 0, "differences", "The number must not be negative.");

	if (!everything)
		mtm_record_result(started, subject, verdict, odd_nodes, differences);
	else if (all_databases || mtm_db_count() == 0)
		mtm_record_full_result(started, verdict == MTM_VERDICT_SAME);
	else if (verdict == MTM_VERDICT_SAME)
		mtm_record_database_equal(started);
	mtm_record_publish();
	PG_RETURN_VOID();
}

/* merge_comparisons(record text) */
Datum
mtm_merge_comparisons(PG_FUNCTION_ARGS)
{
	MtmRecord	record;

	mtm_verify_check_caller();
	check_argument(mtm_record_decode(text_to_cstring(PG_GETARG_TEXT_PP(0)), &record) && record.cluster == mtm_cluster_id(),
				   "record", "This function is only called by other nodes of the same cluster.");
	mtm_record_merge(&record);
	PG_RETURN_VOID();
}
