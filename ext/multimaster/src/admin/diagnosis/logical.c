/*-------------------------------------------------------------------------
 *
 * logical.c
 *		Rules about failover slots and subscriptions.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "utils/guc.h"

#include "commands/slots/slots.h"
#include "commands/subscription/subscription.h"
#include "diagnosis_private.h"

/* wal.c reports the WAL that it retains */
static void
diagnose_slot(Findings *f, const MtmSlot *slot)
{
	const char *what = f->logged_in ? psprintf("failover slot \"%s\"", NameStr(slot->name)) : "a failover slot";

	if (slot->nodes == 0)
	{
		mtm_problem(f, "slot_unavailable", MTM_RISK, 0, "No node can serve %s.", what)->remedy =
			psprintf("Unless a node is restarting, drop the slot and then initialize its consumer again: SELECT pg_drop_replication_slot('%s')",
					 f->logged_in ? NameStr(slot->name) : "...");
		return;
	}
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_member_is_online(&f->members[id]) && !f->members[id].referee && (slot->nodes & (1U << id)) == 0)
			mtm_problem(f, "slot_copy_missing", MTM_RISK, id, "Node %d cannot serve %s.", id, what)->remedy =
				"Let the consumer catch up on another node. Each node needs multimaster.failover_slots = on and a free replication slot.";
	}
}

static void
diagnose_subscription(Findings *f, const MtmSubscriptionReport *report)
{
	const char *what = f->logged_in ?
		psprintf("subscription \"%s\" in database \"%s\"", NameStr(report->name), NameStr(report->database)) : "a subscription";

	if (report->has_stopped)
		mtm_problem(f, "subscription_stopped", MTM_RISK, f->my_id, "Node %d no longer has a worker for %s.", f->my_id, what)->remedy =
			"If it is disabled, enable or drop it, because its publisher retains WAL. Otherwise, see that node's server log.";
	else if (!report->slot_found)
		mtm_problem(f, "publisher_unreachable", MTM_RISK, f->my_id, "Node %d cannot reach the publisher or the slot of %s.", f->my_id, what)->remedy =
			"See that node's server log. Every node must be able to log in to the publisher.";
	else if (mtm_writer_is_me() && (report->keeps_failing || report->lag_bytes > (int64) max_wal_size_mb * 1024 * 1024))
		mtm_problem(f, "subscription_stalled", MTM_RISK, f->my_id, "On node %d, %s %s, and its publisher retains %s of WAL.", f->my_id, what,
					report->keeps_failing ? "keeps failing" : "is lagging", mtm_size_text(report->retained_bytes))->remedy =
			"See that node's server log.";
}

/* PostgreSQL 17 and later have that setting */
static void
diagnose_standby_slots(Findings *f)
{
	const char *names = GetConfigOption("synchronized_standby_slots", true, false);

	if (names != NULL && names[0] != '\0' && mtm_slots_list() != NIL)
		mtm_problem(f, "setting_ignored", MTM_RISK, f->my_id,
					"On node %d, synchronized_standby_slots has no effect on failover slots: their consumers can be ahead of a standby.", f->my_id)->remedy =
			"Reset it. Failover slots do not survive the promotion of a standby, so their consumers must be initialized again in any case.";
}

void
mtm_diagnose_logical(Findings *f)
{
	ListCell   *lc;

	/* the information of such a node is out of date */
	if (!mtm_serves())
		return;
	f->local = false;
	foreach(lc, mtm_slots_list())
		diagnose_slot(f, lfirst(lc));
	f->local = true;
	diagnose_standby_slots(f);
	foreach(lc, mtm_subscription_reports())
		diagnose_subscription(f, lfirst(lc));
}
