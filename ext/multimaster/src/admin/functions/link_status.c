/*-------------------------------------------------------------------------
 *
 * link_status.c
 *		mtm.stat_links(): why this node has no connection to another one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/timestamp.h"

#include "base/node/node.h"

PG_FUNCTION_INFO_V1(mtm_stat_links);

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
