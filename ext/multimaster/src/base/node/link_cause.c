/*-------------------------------------------------------------------------
 *
 * link_cause.c
 *		Why this node has no connection to another member.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/timestamp.h"

#include "link_cause.h"
#include "shared.h"

/* libpq's messages have several lines */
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
	/* no half character of UTF-8 where it was cut */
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
mtm_link_failed(int id, MtmLinkFault fault, const char *error)
{
	MtmLinkCause *cause = &mtm_shared->link_cause[id];

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	if (cause->fault == MTM_LINK_FINE)
		cause->since = GetCurrentTimestamp();
	cause->fault = fault;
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
			return "unreachable";
		case MTM_LINK_NOT_LET_IN:
			return "not let in";
		case MTM_LINK_NO_MEMBER:
			return "no member";
	}
	return NULL;
}
