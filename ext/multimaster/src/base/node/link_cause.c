/*-------------------------------------------------------------------------
 *
 * link_cause.c
 *		Tracks which links between members are broken, and why this node's links are down.
 *
 */
#include "postgres.h"

#include "utils/timestamp.h"

#include "link_cause.h"
#include "settings.h"
#include "shared.h"

/* A running member reports its links at least this often, and reconnects within this time */
#define REPORT_MS	(2000 + 2 * (uint64) mtm_heartbeat_send_timeout)

/* Copies a message as a single line, collapsing white space. libpq's messages can span several lines. */
static void
copy_line(char *to, size_t size, const char *from)
{
	size_t		n = 0;

	for (; *from != '\0' && n + 1 < size; from++)
	{
		bool		blank = strchr(" \t\n", *from) != NULL;

		if (!blank)
			to[n++] = *from;
		else if (n > 0 && to[n - 1] != ' ')
			to[n++] = ' ';
	}
	/* If the message was truncated inside a UTF-8 character, remove the partial character. */
	if (*from != '\0' && ((unsigned char) *from & 0xC0) == 0x80)
	{
		while (n > 0 && ((unsigned char) to[n - 1] & 0xC0) == 0x80)
			n--;
		if (n > 0)
			n--;
	}
	if (n > 0 && to[n - 1] == ' ')
		n--;
	to[n] = '\0';
}

void
mtm_link_failed(int id, MtmLinkFault fault, MtmCause refusal, const char *error)
{
	MtmLinkCause *cause = &mtm_shared->link_cause[id];

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	if (cause->fault == MTM_LINK_FINE)
		cause->since = GetCurrentTimestamp();
	cause->fault = fault;
	cause->cause = refusal;
	copy_line(cause->error, sizeof(cause->error), error);
	LWLockRelease(mtm_shared->status_lock);
}

void
mtm_link_works(int id)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	memset(&mtm_shared->link_cause[id], 0, sizeof(MtmLinkCause));
	LWLockRelease(mtm_shared->status_lock);
}

/*
 * Returns the set of links that this node reports: itself, the members that it is connected to, and
 * those from which it has deliberately disconnected.
 */
static uint32
own_links(void)
{
	uint32		links = 1U << mtm_shared->my_id;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (mtm_shared->member[id].id != 0 &&
			(mtm_shared->member[id].connected || mtm_shared->link_cause[id].fault == MTM_LINK_OWN_ERROR))
			links |= 1U << id;
	return links;
}

/*
 * Sets each online member's broken_links to the voters that are running but that it is not connected to.
 *
 * Members do not all notice a start or a stop at the same moment.  A link therefore counts as broken
 * only if there is evidence that both ends were running well after it was first reported missing.
 */
void
mtm_links_review(void)
{
	static uint64 missed_ms[MTM_MAX_NODES + 1][MTM_MAX_NODES + 1];
	uint64		running_ms[MTM_MAX_NODES + 1] = {0};
	MtmMemberStatus *members = mtm_shared->member;
	const uint64 now_ms = mtm_lease_clock_ms();

	Assert(LWLockHeldByMeInMode(mtm_shared->status_lock, LW_EXCLUSIVE));
	members[mtm_shared->my_id].figures.links = own_links();
	members[mtm_shared->my_id].links_ms = now_ms;
	for (int a = 1; a <= MTM_MAX_NODES; a++)
		for (int b = 1; b <= MTM_MAX_NODES && members[a].id != 0; b++)
			if ((members[a].figures.links >> b & 1) && members[b].id != 0 && members[b].kind != RAFT_LEARNER)
				running_ms[b] = Max(running_ms[b], members[a].links_ms);
	for (int a = 1; a <= MTM_MAX_NODES; a++)
	{
		MtmMemberStatus *m = &members[a];
		const uint32 missing = m->state == ORDER_NODE_ONLINE && m->figures.links != 0 ? ~m->figures.links : 0;

		m->broken_links = 0;
		for (int b = 1; b <= MTM_MAX_NODES && m->id != 0; b++)
		{
			const uint64 evidence_ms = Min(m->links_ms, running_ms[b]);

			if (!(missing >> b & 1) || evidence_ms + REPORT_MS < now_ms)
				missed_ms[a][b] = 0;
			else if (missed_ms[a][b] == 0)
				missed_ms[a][b] = now_ms;
			else if (evidence_ms > missed_ms[a][b] + 2 * REPORT_MS)
				m->broken_links |= 1U << b;
		}
	}
}

void
mtm_link_causes_copy(MtmLinkCause *causes)
{
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	memcpy(causes, mtm_shared->link_cause, sizeof(mtm_shared->link_cause));
	LWLockRelease(mtm_shared->status_lock);
}

const char *
mtm_link_fault_name(MtmLinkFault fault)
{
	switch (fault)
	{
		case MTM_LINK_FINE:
			break;
		case MTM_LINK_UNREACHABLE:
		case MTM_LINK_OWN_ERROR:
			return "unreachable";
		case MTM_LINK_NOT_LET_IN:
		case MTM_LINK_DUPLICATE:
			return "not let in";
		case MTM_LINK_NO_MEMBER:
			return "no member";
	}
	return NULL;
}

static bool
has_fault(MtmLinkFault fault)
{
	MtmLinkCause causes[MTM_MAX_NODES + 1];

	mtm_link_causes_copy(causes);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (causes[i].fault == fault)
			return true;
	}
	return false;
}

bool
mtm_was_dropped(void)
{
	return has_fault(MTM_LINK_NO_MEMBER);
}

bool
mtm_is_second_server(void)
{
	return has_fault(MTM_LINK_DUPLICATE);
}
