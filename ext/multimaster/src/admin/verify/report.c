/*-------------------------------------------------------------------------
 *
 * report.c
 *		The wording of a comparison's results.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "port/pg_bitutils.h"
#include "utils/builtins.h"

#include "verify.h"

/* Without a primary key, any value can be part of the key */
#define KEY_VALUE_BYTES	200

const char *
mtm_verdict_name(MtmVerdict verdict)
{
	static const char *const names[] = {
		[MTM_VERDICT_SAME] = "same",
		[MTM_VERDICT_DIFFERS] = "differs",
		[MTM_VERDICT_NOT_COMPARED] = "not compared"
	};

	return names[verdict];
}

char *
mtm_node_set_text(MtmNodeSet nodes)
{
	int			left = pg_popcount32(nodes);
	StringInfoData out;

	initStringInfo(&out);
	appendStringInfoString(&out, left == 0 ? "no node" : left == 1 ? "node " : "nodes ");
	mtm_foreach_node(id, nodes)
	{
		left--;
		appendStringInfo(&out, "%d%s", id, left > 1 ? ", " : left == 1 ? " and " : "");
	}
	return out.data;
}

char *
mtm_describe_by_node(const char *const *phrases, MtmNodeSet nodes, MtmNodeSet odd)
{
	StringInfoData out;

	initStringInfo(&out);
	while (nodes != 0)
	{
		const char *phrase = phrases[pg_rightmost_one_pos32((nodes & odd) != 0 ? nodes & odd : nodes)];
		MtmNodeSet	alike = 0;

		mtm_foreach_node(id, nodes)
		{
			if (strcmp(phrases[id], phrase) == 0)
				alike |= MTM_NODE_BIT(id);
		}
		appendStringInfo(&out, "%s%s on %s", out.len > 0 ? ", " : "", phrase, mtm_node_set_text(alike));
		nodes &= ~alike;
	}
	return out.data;
}

char *
mtm_difference_key(const MtmRowDifference *difference)
{
	StringInfoData out;

	initStringInfo(&out);
	appendStringInfoChar(&out, '(');
	for (int i = 0; i < difference->n_keys; i++)
		appendStringInfo(&out, "%s%s", i > 0 ? ", " : "", quote_identifier(difference->key_columns[i]));
	appendStringInfoString(&out, ")=(");
	for (int i = 0; i < difference->n_keys; i++)
	{
		const char *value = difference->key_values[i] != NULL ? difference->key_values[i] : "null";
		int			shown = pg_mbcliplen(value, strlen(value), KEY_VALUE_BYTES);

		appendStringInfo(&out, "%s%.*s%s", i > 0 ? ", " : "", shown, value, value[shown] != '\0' ? "..." : "");
	}
	appendStringInfoChar(&out, ')');
	return out.data;
}

char *
mtm_difference_text(const MtmRowDifference *difference)
{
	const char *phrases[MTM_MAX_NODES + 1];
	MtmNodeSet	holders = 0;
	bool		once_everywhere = true;
	StringInfoData out;

	if (difference->misplaced)
		return psprintf("the row violates the partition constraint on %s", mtm_node_set_text(difference->odd_nodes));

	initStringInfo(&out);
	mtm_foreach_node(id, difference->nodes)
	{
		int64		copies = difference->copies[id];

		phrases[id] = copies == 0 ? "missing" : copies == 1 ? "present" : psprintf("present " INT64_FORMAT " times", copies);
		once_everywhere &= copies == 1;
		if (copies > 0)
			holders |= MTM_NODE_BIT(id);
	}
	if (!once_everywhere)
		appendStringInfo(&out, "the row is %s", mtm_describe_by_node(phrases, difference->nodes, difference->odd_nodes));
	for (int i = 0; i < difference->n_columns; i++)
	{
		mtm_foreach_node(id, holders)
			phrases[id] = difference->values[id][i] != NULL ? quote_literal_cstr(difference->values[id][i]) : "NULL";
		appendStringInfo(&out, "%s%s is %s", out.len > 0 ? "; " : "", quote_identifier(difference->columns[i]),
						 mtm_describe_by_node(phrases, holders, difference->odd_nodes));
	}

	/* the column can have been dropped after the scan */
	if (out.len == 0)
		appendStringInfo(&out, "the row differs on %s", mtm_node_set_text(difference->odd_nodes));
	return out.data;
}
