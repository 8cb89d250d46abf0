/*-------------------------------------------------------------------------
 *
 * link_status.c
 *		mtm.stat_links() and mtm.links, which show the connections between members.
 *
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/timestamp.h"

#include "base/node/node.h"

PG_FUNCTION_INFO_V1(mtm_stat_links);
PG_FUNCTION_INFO_V1(mtm_get_links);

/* Returns a row for each of this node's links to another member, with the reason if it is down */
Datum
mtm_stat_links(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmLinkCause causes[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	mtm_link_causes_copy(causes);
	for (int i = 1; i <= MTM_MAX_NODES && mtm_shared->my_id != 0; i++)
	{
		if (members[i].id == 0 || i == mtm_shared->my_id)
			continue;
		mtm_row_int(&row, "node", i);
		mtm_row_bool(&row, "connected", members[i].connected);
		if (!members[i].connected && causes[i].fault != MTM_LINK_FINE)
		{
			mtm_row_set(&row, "since", TimestampTzGetDatum(causes[i].since));
			mtm_row_text(&row, "fault", mtm_link_fault_name(causes[i].fault));
			mtm_row_text(&row, "error", causes[i].error);
		}
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

/* Returns a row for each ordered pair of members.  "connected" is null if we have no report from the first. */
Datum
mtm_get_links(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int a = 1; a <= MTM_MAX_NODES && mtm_shared->my_id != 0; a++)
	{
		for (int b = 1; b <= MTM_MAX_NODES; b++)
		{
			if (a == b || members[a].id == 0 || members[b].id == 0)
				continue;
			mtm_row_int(&row, "node", a);
			mtm_row_int(&row, "peer", b);
			if (members[a].connected && members[a].figures.links != 0)
				mtm_row_bool(&row, "connected", members[a].figures.links >> b & 1);
			mtm_rows_add(&row);
		}
	}
	return (Datum) 0;
}
