/*-------------------------------------------------------------------------
 *
 * members.c
 *		Publishes the members of an asynchronous cluster, from mtm.members, in shared memory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "utils/snapmgr.h"

#include "merge_private.h"

static void
publish(const MtmMember *members, int n, uint32 parted)
{
	MtmShared  *s = mtm_shared;

	LWLockAcquire(s->status_lock, LW_EXCLUSIVE);
	s->retired = parted;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMember *found = NULL;

		for (int i = 0; i < n; i++)
		{
			if (members[i].id == id)
				found = &members[i];
		}
		if (found == NULL)
		{
			s->member[id].id = 0;
			continue;
		}
		s->member[id].kind = found->kind;
		s->member[id].referee = false;
		if (id == s->my_id)
		{
			s->member[id].connected = s->member[id].status_known = true;
			s->member[id].state = ORDER_NODE_ONLINE;
			s->member[id].product_version = MTM_PRODUCT_VERSION;
		}
		strlcpy(s->member[id].conninfo, found->conninfo, MTM_CONNINFO_MAX);
		strlcpy(s->logged_conninfo[id], found->conninfo, MTM_CONNINFO_MAX);
		s->member[id].id = id;
	}
	LWLockRelease(s->status_lock);
}

/* Copies the members' names to shared memory for the status page, which cannot read tables */
static void
publish_names(void)
{
	char		names[MTM_MAX_NODES + 1][NAMEDATALEN] = {{0}};

	PushActiveSnapshot(GetTransactionSnapshot());
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute("SELECT id::int4, name FROM mtm.members", true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the names of the members");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	tuple = SPI_tuptable->vals[i];
		bool		isnull;
		int			id = DatumGetInt32(SPI_getbinval(tuple, SPI_tuptable->tupdesc, 1, &isnull));
		char	   *name = SPI_getvalue(tuple, SPI_tuptable->tupdesc, 2);

		if (id >= 1 && id <= MTM_MAX_NODES && name != NULL)
			strlcpy(names[id], name, NAMEDATALEN);
	}
	SPI_finish();
	PopActiveSnapshot();
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	memcpy(mtm_shared->member_name, names, sizeof(names));
	LWLockRelease(mtm_shared->status_lock);
}

int
mtm_members_load(MtmMember *members)
{
	uint32		parted;
	int			n;

	StartTransactionCommand();
	n = mtm_members_read(members, &parted);
	publish_names();
	CommitTransactionCommand();
	publish(members, n, parted);
	/* Wake the worker, since this node may have become active and can now accept clients */
	mtm_wake_worker();
	return n;
}

/* Last value of members_changed that the exchange process has seen */
static uint32 seen = 0;

bool
mtm_members_have_changed(void)
{
	uint32		now = pg_atomic_read_u32(&mtm_journal->members_changed);
	bool		result = now != seen;

	seen = now;
	return result;
}
