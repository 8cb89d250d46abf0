/*-------------------------------------------------------------------------
 *
 * duplicate.c
 *		Keeps out a second server that has a member's identity.
 *
 * A cloned machine has all the files of its node, and connects to the members like a node that has
 * restarted.  It differs in two ways: the first server is still sending, and the members' own links
 * do not reach the clone, since they lead to the node's address.  So a call of peer_link() names
 * the start of the caller's worker, and says whether members reach the caller.
 *
 * D1. A call from another start does not replace a link on which the member was heard a moment ago,
 *	   unless members reach the caller.  A node that has restarted or moved therefore gets in as soon as
 *	   its former link is closed or silent, and a clone that came first loses its link to the node.
 * D2. A refused caller is known to be a second server if the first is heard after the refusal.  It
 *	   then stays out even while the first is down, until members reach it.
 * D3. After a start, "mtm backup pgbackrest-push" waits until a member has reached this server, or
 *	   else a clone would write to the node's archive.  MTM_UNCONFIRMED_FILE exists until then.
 *
 * A caller without that comment is let in only to be named and refused by its HELLO (core/order/order.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "libpq/libpq-be.h"
#include "storage/fd.h"

#include "duplicate.h"
#include "received.h"

/* Where backups leave it out, and where no disk that is mounted later can hide it */
#define MTM_UNCONFIRMED_FILE "pg_stat_tmp/multimaster_unconfirmed"

#define COMMENT_START	" /* start "
#define COMMENT_FORMAT	COMMENT_START "%u %d */"

/* A running member sends at least once in this time */
#define HEARD_MS		(1000 + 2 * (uint64) mtm_heartbeat_send_timeout)
/* A refused caller tries again well within this time */
#define RETRY_MS		5000

typedef struct Callers
{
	uint32		admitted;		/* the nonce of the present link's start; 0 if unknown */
	uint32		refused;		/* that of the last start that was refused, or 0 */
	uint64		first_refused_ms;
	uint64		last_refused_ms;
	bool		is_second;		/* D2 */
	char		address[64];
} Callers;

/* Protected by status_lock.  Times are those of mtm_lease_clock_ms(). */
static struct
{
	uint64		called_ms;		/* when a member last reached this server; 0 if none has */
	Callers		member[MTM_MAX_NODES + 1];
}		   *shared = NULL;

static void
init_memory(void *memory)
{
	shared = memory;
}

void
mtm_duplicate_init(void)
{
	mtm_shared_area_add("multimaster duplicates", sizeof(*shared), 0, init_memory);
}

/* ---- this server's identity ---- */

/* A failure must not keep the node from starting */
void
mtm_duplicate_hold_archive(void)
{
	const int	fd = BasicOpenFile(MTM_UNCONFIRMED_FILE, O_WRONLY | O_CREAT);

	if (fd >= 0)
		close(fd);
}

void
mtm_duplicate_release_archive(void)
{
	if (unlink(MTM_UNCONFIRMED_FILE) != 0 && errno != ENOENT)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("could not remove file \"%s\": %m", MTM_UNCONFIRMED_FILE)));
}

void
mtm_duplicate_note_call(void)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	shared->called_ms = mtm_lease_clock_ms();
	LWLockRelease(mtm_shared->status_lock);
	mtm_duplicate_release_archive();
}

const char *
mtm_duplicate_comment(int callee)
{
	static char comment[64];
	bool		is_reached;

	/* A refused call counts too, or two nodes whose clones came first would keep each other out. */
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	is_reached = mtm_peer_links->receiver_pid[callee] != 0 || (shared->called_ms != 0 && mtm_lease_clock_ms() < shared->called_ms + RETRY_MS);
	LWLockRelease(mtm_shared->status_lock);
	snprintf(comment, sizeof(comment), COMMENT_FORMAT, mtm_epoch_nonce(), is_reached);
	return comment;
}

/* ---- the members' identities ---- */

/* D1.  Measured against the worker's last report, so that our own stall does not look like the member's silence. */
static bool
is_heard(int id)
{
	const MtmMemberStatus *m = &mtm_shared->member[id];

	return mtm_peer_links->receiver_pid[id] != 0 && m->status_known && m->links_ms + HEARD_MS > pg_atomic_read_u64(&mtm_shared->published_ms);
}

static void
note_refusal(Callers *callers, int from, uint32 nonce)
{
	const uint64 now_ms = mtm_lease_clock_ms();

	Assert(LWLockHeldByMeInMode(mtm_shared->status_lock, LW_EXCLUSIVE));
	/* One is reported at a time */
	if (callers->refused != nonce && callers->is_second && now_ms < callers->last_refused_ms + RETRY_MS)
		return;
	callers->last_refused_ms = now_ms;
	if (callers->refused != nonce)
	{
		callers->refused = nonce;
		callers->first_refused_ms = now_ms;
		callers->is_second = false;
	}
	/* D2, with a margin for what was in transit */
	callers->is_second |= mtm_shared->member[from].links_ms > callers->first_refused_ms + (uint64) mtm_heartbeat_send_timeout;
	strlcpy(callers->address, MyProcPort ? MyProcPort->remote_host : "", sizeof(callers->address));
}

void
mtm_duplicate_check_caller(int from, const char *call)
{
	const char *comment = call ? strstr(call, COMMENT_START) : NULL;
	Callers    *callers = &shared->member[from];
	uint32		nonce = 0;
	int			is_reached = 0;
	bool		refuse;
	bool		is_second;

	Assert(from >= 1 && from <= MTM_MAX_NODES);
	if (comment == NULL || sscanf(comment, COMMENT_FORMAT, &nonce, &is_reached) != 2)
		nonce = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	refuse = nonce != 0 && !is_reached && nonce != callers->admitted &&
		((callers->admitted != 0 && is_heard(from)) || (nonce == callers->refused && callers->is_second));
	if (refuse)
		note_refusal(callers, from, nonce);
	else if (nonce == callers->refused)
		*callers = (Callers) {.admitted = nonce};
	else
		callers->admitted = nonce;
	is_second = callers->is_second && nonce == callers->refused;
	LWLockRelease(mtm_shared->status_lock);

	if (refuse && is_second)
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("there are two servers with the identity of node %d", from),
				 errdetail("This connection comes from the one that is not at the address of node %d.", from),
				 errhint("Stop that server, and disable its service."),
				 errhidestmt(true)));
	if (refuse)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("an earlier link of node %d is still active", from),
				 errhidestmt(true)));
}

uint32
mtm_duplicates(void)
{
	const uint64 now_ms = mtm_lease_clock_ms();
	uint32		ids = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (shared->member[id].is_second && now_ms < shared->member[id].last_refused_ms + RETRY_MS)
			ids |= 1U << id;
	LWLockRelease(mtm_shared->status_lock);
	return ids;
}

const char *
mtm_duplicate_address(int id)
{
	Callers		callers;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	callers = shared->member[id];
	LWLockRelease(mtm_shared->status_lock);
	return pstrdup(callers.address);
}
