/*-------------------------------------------------------------------------
 *
 * report.c
 *		Collecting and printing the results of a comparison.
 *
 *-------------------------------------------------------------------------
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "verify.h"

/* Of the things that were not compared for the same reason, so many are named */
#define NAMES_SHOWN		5

const char *
verdict_name(enum verdict verdict)
{
	return verdict == VERDICT_SAME ? "same" : verdict == VERDICT_DIFFERS ? "differs" :
		verdict == VERDICT_NEEDS_REVIEW ? "needs review" : "not compared";
}

static enum mtm_exit
exit_code(enum verdict verdict)
{
	return verdict == VERDICT_SAME ? MTM_EXIT_OK : verdict == VERDICT_NOT_COMPARED ? MTM_EXIT_DEGRADED : MTM_EXIT_DIFFERENT;
}

static bool
is(const struct finding *finding, const char *kind)
{
	return strcmp(finding->kind, kind) == 0;
}

/* As opposed to one of the differences that precede a verdict */
static bool
is_verdict(const struct finding *finding)
{
	return is(finding, "table") || is(finding, "definitions") || is(finding, "index") || is(finding, "database");
}

static bool
is_review(const struct finding *finding)
{
	return is(finding, "unacknowledged") || is(finding, "foreign key");
}

static bool
spans_databases(const struct verify *v)
{
	return v->all_databases && v->databases.others.n > 0;
}

static const char *
full_name(const struct verify *v, const struct finding *finding)
{
	return printable(spans_databases(v) && finding->database != NULL ?
					 text_format("%s in database \"%s\"", finding->name, finding->database) : finding->name);
}

void
verify_add(struct verify *v, struct finding finding)
{
	if (v->nfindings == v->capacity)
	{
		struct finding *larger;

		v->capacity = 2 * v->capacity + 64;
		larger = text_alloc(sizeof(struct finding) * v->capacity);
		if (v->nfindings > 0)
			memcpy(larger, v->findings, sizeof(struct finding) * v->nfindings);
		v->findings = larger;
	}
	if (finding.name == NULL)
		finding.name = finding.kind;
	v->findings[v->nfindings++] = finding;
}

static const char *
field(const PGresult *result, int row, const char *name, const char *otherwise)
{
	int			column = PQfnumber(result, name);

	return column < 0 || PQgetisnull(result, row, column) ? otherwise : text_copy(PQgetvalue(result, row, column));
}

static uint32_t
parse_nodes(const char *array)
{
	uint32_t	nodes = 0;

	for (const char *p = array; p != NULL; p = strchr(p + 1, ','))
	{
		int			node = atoi(p + 1);

		if (node >= 1 && node <= MAX_NODE_ID)
			nodes |= 1u << node;
	}
	return nodes;
}

void
verify_add_result(struct verify *v, const PGresult *result)
{
	for (int row = 0; row < PQntuples(result); row++)
	{
		const char *verdict = field(result, row, "verdict", "");
		struct finding finding = {
			.kind = field(result, row, "kind", ""),
			.name = field(result, row, "name", NULL),
			.verdict = strcmp(verdict, "same") == 0 ? VERDICT_SAME :
			strcmp(verdict, "differs") == 0 ? VERDICT_DIFFERS : VERDICT_NOT_COMPARED,
			.nodes = parse_nodes(field(result, row, "nodes", "{}")),
			.odd_nodes = parse_nodes(field(result, row, "odd_nodes", "{}")),
			.rows = atoll(field(result, row, "rows", "0")),
			.differences = atoll(field(result, row, "differences", "0")),
			.key = field(result, row, "key", NULL),
			.property = field(result, row, "property", NULL),
			.values = field(result, row, "node_values", NULL),
			.detail = field(result, row, "detail", NULL)
		};

		verify_add(v, finding);
	}
}

struct finding
verify_total(const struct verify *v, const char *kind, int *count)
{
	struct finding total = {.kind = kind,.verdict = VERDICT_SAME};
	int			n = 0;

	for (int i = 0; i < v->nfindings; i++)
	{
		const struct finding *finding = &v->findings[i];

		if (kind != NULL && !is(finding, kind))
			continue;
		if (finding->verdict > total.verdict)
			total.verdict = finding->verdict;
		total.nodes |= finding->nodes;
		total.odd_nodes |= finding->odd_nodes;
		total.rows += finding->rows;
		total.differences += finding->differences;
		n++;
	}
	if (count != NULL)
		*count = n;
	return total;
}

static const char *
join_nodes(uint32_t nodes, const char *separator, const char *last_separator)
{
	const char *text = "";

	for (int node = 1; node <= MAX_NODE_ID; node++)
	{
		if (nodes & 1u << node)
			text = text_format("%s%s%d", text, text[0] == '\0' ? "" : nodes >> node == 1 ? last_separator : separator, node);
	}
	return text;
}

const char *
node_list(uint32_t nodes)
{
	return join_nodes(nodes, ",", ",");
}

static const char *
nodes_text(uint32_t nodes)
{
	return text_format("node%s %s", count_nodes(nodes) == 1 ? "" : "s", join_nodes(nodes, ", ", " and "));
}

static const char *
counted(int64_t n, const char *one, const char *many)
{
	return text_format("%" PRId64 " %s", n, n == 1 ? one : many);
}

/* "the definitions, 3 tables and 1 index": what has that verdict */
static const char *
subjects(const struct verify *v, enum verdict verdict)
{
	const char *text = "";
	int64_t		rows = 0;
	int			tables = 0;
	int			indexes = 0;

	for (int i = 0; i < v->nfindings; i++)
	{
		const struct finding *finding = &v->findings[i];

		if (finding->verdict != verdict)
			continue;
		if (is(finding, "definitions"))
			text = "the definitions";
		tables += is(finding, "table");
		indexes += is(finding, "index");
		rows += finding->rows;
	}
	if (tables > 0)
		text = text_format("%s%s%s", text, text[0] == '\0' ? "" : indexes > 0 ? ", " : " and ", counted(tables, "table", "tables"));
	if (tables > 0 && verdict == VERDICT_SAME)
		text = text_format("%s with %s", text, counted(rows, "row", "rows"));
	if (indexes > 0)
		text = text_format("%s%s%s", text, text[0] == '\0' ? "" : " and ", counted(indexes, "index", "indexes"));
	return text;
}

/* Empty in a cluster with one database */
static const char *
scope(const struct verify *v)
{
	int			databases;

	if (v->databases.others.n == 0)
		return "";
	(void) verify_total(v, "definitions", &databases);
	return v->all_databases ? text_format(" in %d databases", databases) : text_format(" in database \"%s\"", printable(v->databases.current));
}

static const char *
summary(const struct verify *v)
{
	struct finding total = verify_total(v, NULL, NULL);
	uint32_t	always_compared = total.nodes;
	bool		incomplete = false;

	for (int i = 0; i < v->nfindings; i++)
	{
		incomplete |= v->findings[i].verdict == VERDICT_NOT_COMPARED;
		if (!is(&v->findings[i], "index") && !is_review(&v->findings[i]))
			always_compared &= v->findings[i].nodes;
	}
	if (v->nfindings == 0)
		return "There is nothing to compare: the named tables have no replicated partitions.";
	if (total.verdict == VERDICT_SAME)
		return text_format("The nodes are the same%s. Checked on %s: %s.", scope(v), nodes_text(total.nodes), subjects(v, VERDICT_SAME));
	if (total.verdict == VERDICT_NEEDS_REVIEW)
		return text_format("No difference was found between the nodes, but %s.",
						   verify_total(v, "foreign key", NULL).nodes != 0 ? "foreign keys are violated" :
						   "changes that were forced or omitted need review");
	if (total.verdict == VERDICT_DIFFERS)
		return text_format("The nodes differ. Found %s on %s, in %s.%s", counted(total.differences, "difference", "differences"),
						   nodes_text(total.odd_nodes), subjects(v, VERDICT_DIFFERS),
						   incomplete ? " Some things were not compared." : "");
	return text_format("The comparison is incomplete.%s", count_nodes(always_compared) < 2 ? "" :
					   text_format(" No difference was found between %s.", nodes_text(always_compared)));
}

static void
print_differences(const struct verify *v)
{
	int64_t		shown = 0;

	for (int i = 0; i < v->nfindings; i++)
	{
		const struct finding *finding = &v->findings[i];
		const char *detail = printable(finding->detail != NULL ? finding->detail : "");
		const char *name = full_name(v, finding);

		if (is_review(finding) && finding->verdict == VERDICT_NOT_COMPARED)
			continue;
		if (!is_verdict(finding))
			printf("%s%s%s: %s\n", name, finding->key ? " " : "", finding->key ? printable(finding->key) : "", detail);
		else if (finding->verdict == VERDICT_DIFFERS && is(finding, "index"))
			printf("index %s: corrupt on %s\n", name, detail);
		else if (finding->verdict == VERDICT_DIFFERS)
		{
			if (detail[0] != '\0')
				printf("%s: %s\n", name, detail);
			if (finding->differences > shown && shown >= v->max_rows)
				printf("%s: %s not shown (see --max-rows)\n", name, counted(finding->differences - shown, "difference", "differences"));
		}
		shown = is_verdict(finding) ? 0 : shown + 1;
	}
}

static const char *
reason(const struct finding *finding)
{
	return finding->detail != NULL ? finding->detail : "no reason was given";
}

/* A node that is down would otherwise produce the same line for every table */
static void
print_not_compared(const struct verify *v)
{
	bool	   *printed = text_alloc(v->nfindings + 1);

	for (int i = 0; i < v->nfindings; i++)
	{
		int			n = 0;

		if (v->findings[i].verdict != VERDICT_NOT_COMPARED || printed[i])
			continue;
		for (int j = i; j < v->nfindings; j++)
		{
			if (v->findings[j].verdict != VERDICT_NOT_COMPARED || strcmp(reason(&v->findings[i]), reason(&v->findings[j])) != 0)
				continue;
			printed[j] = true;
			if (n++ < NAMES_SHOWN)
				printf("%s%s", j > i ? ", " : "", full_name(v, &v->findings[j]));
		}
		if (n > NAMES_SHOWN)
			printf(" and %d more", n - NAMES_SHOWN);
		printf(": not compared: %s\n", printable(reason(&v->findings[i])));
	}
}

static void
print_hints(const struct verify *v)
{
	const char *hinted = NULL;

	if (verify_total(v, "definitions", NULL).verdict == VERDICT_DIFFERS)
		hint("To correct a definition, run the ALTER, GRANT or COMMENT that sets it on a node that has the wrong value. "
			 "If a node lacks an object or has an extra one, it has to be rebuilt.");
	for (int i = 0; i < v->nfindings; i++)
	{
		const struct finding *finding = &v->findings[i];

		if (!is(finding, "table") || finding->verdict != VERDICT_DIFFERS || finding->database == hinted)
			continue;
		hinted = finding->database;
		hint("To review and repair the rows, run: mtm cluster repair%s",
			 spans_databases(v) ? target_words_in(v->inv, v->conn, hinted) : target_words(v->inv));
	}
	if (verify_total(v, "foreign key", NULL).nodes != 0)
		hint("If a foreign key is still violated when both tables are repaired, insert the missing rows "
			 "(see local_row in mtm.differences), or update or delete the rows that refer to them.");
	if (verify_total(v, "unacknowledged", NULL).nodes != 0)
		hint("Review mtm.differences on %s and restore what is needed. Then run: mtm cluster verify --acknowledge%s%s",
			 nodes_text(verify_total(v, "unacknowledged", NULL).nodes), spans_databases(v) ? " --all-databases" : "", target_words(v->inv));
	if (verify_total(v, "index", NULL).verdict == VERDICT_DIFFERS)
		hint("Rebuild a corrupt index with REINDEX INDEX on the node that has it.");
	if (!v->all_databases && v->tables == NULL && v->databases.others.n > 0)
		progress("to compare the other databases too, run: mtm cluster verify --all-databases%s", target_words(v->inv));
}

static struct table *
findings_table(const struct verify *v, enum table_format format)
{
	static const char *const columns[] = {
		"kind", "name", "verdict", "nodes", "odd_nodes", "rows", "differences", "key", "property", "values", "detail", "database"
	};
	struct table *table = table_new(sizeof(columns) / sizeof(columns[0]) - !v->all_databases, columns);

	for (int i = 0; i < v->nfindings; i++)
	{
		const struct finding *finding = &v->findings[i];
		struct cell *cell = table_row(table);

		*cell++ = cell_text(finding->kind);
		*cell++ = cell_escaped(finding->name, format);
		*cell++ = cell_text(verdict_name(finding->verdict));
		*cell++ = cell_raw(text_format("[%s]", node_list(finding->nodes)));
		*cell++ = cell_raw(text_format("[%s]", node_list(finding->odd_nodes)));
		*cell++ = cell_raw(is(finding, "table") ? text_format("%" PRId64, finding->rows) : NULL);
		*cell++ = cell_raw(is_verdict(finding) ? text_format("%" PRId64, finding->differences) : NULL);
		*cell++ = cell_escaped(finding->key, format);
		*cell++ = cell_escaped(finding->property, format);
		*cell++ = cell_escaped_json(finding->values);
		*cell++ = cell_escaped(finding->detail, format);
		if (v->all_databases)
			*cell = cell_escaped(finding->database, format);
	}
	return table;
}

enum mtm_exit
verify_print(const struct verify *v)
{
	enum table_format format = table_format_of(v->inv);
	enum verdict verdict = verify_total(v, NULL, NULL).verdict;

	if (format == TABLE_JSON)
	{
		printf("{\n \"verdict\": \"%s\",\n \"summary\": ", verdict_name(verdict));
		json_print_string(stdout, summary(v));
		printf(",\n \"results\": ");
		json_rows(stdout, findings_table(v, format), 1);
		printf("\n}\n");
	}
	else if (format == TABLE_TSV)
		table_print(stdout, findings_table(v, format), format);
	else
	{
		print_differences(v);
		print_not_compared(v);
		printf("%s\n", summary(v));
		print_hints(v);
	}
	return v->quarantine_stays ? MTM_EXIT_DEGRADED : exit_code(verdict);
}

enum mtm_exit
verify_print_review(const struct verify *v)
{
	print_differences(v);
	print_not_compared(v);
	print_hints(v);
	return exit_code(verify_total(v, NULL, NULL).verdict);
}
