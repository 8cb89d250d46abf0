/*-------------------------------------------------------------------------
 *
 * own_addresses.c
 *		Connection strings of other nodes that this node was told alone.
 *
 * Each stands in for one that the log has, and only for that: when the log has
 * another one, somebody with a majority knows better.  The file goes when none is
 * in use any more and what the log has is committed.
 *
 * The file is written and read with service_lock held.  A copy of the data
 * directory that is another node does not use it.
 *
 * A node that joins gets a log from before its time, in which the others may have
 * addresses, passwords and members that are gone.  Until that log has come to where the
 * node is a member itself, what counts is what it was told then: its node file.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "utils/builtins.h"
#include "utils/memutils.h"

#include "own_addresses.h"

#define ADDRESSES_FILE	MTM_DIRECTORY "/addresses"
#define FILE_VERSION	"1"

typedef struct OwnAddress
{
	char		conninfo[MTM_CONNINFO_MAX]; /* "": none */
	char		instead_of[MTM_CONNINFO_MAX];
} OwnAddress;

/* Of the consensus worker; others have it while they change the file */
static OwnAddress own[MTM_MAX_NODES + 1];
/* the log does not have it yet */
static bool in_use[MTM_MAX_NODES + 1];

/* Told when this node was made a member; -1: not looked yet, 0: of no use any more */
static MtmMember told[MTM_MAX_NODES];
static int	n_told = -1;

static char *
to_hex(const char *text)
{
	size_t		len = strlen(text);
	char	   *hex = palloc(len * 2 + 1);

	hex[hex_encode(text, len, hex)] = '\0';
	return hex;
}

static bool
from_hex(const char *hex, char *text)
{
	size_t		len = hex ? strlen(hex) : 0;

	if (len == 0 || len % 2 != 0 || len / 2 >= MTM_CONNINFO_MAX)
		return false;
	text[hex_decode(hex, len, text)] = '\0';
	return true;
}

/* With service_lock held */
static void
read_file(void)
{
	char	   *text = mtm_read_text_file(ADDRESSES_FILE);
	const char *version = text ? mtm_find_text_value(text, "version") : NULL;
	const char *id = text ? mtm_find_text_value(text, "node_id") : NULL;

	memset(own, 0, sizeof(own));
	if (text == NULL || version == NULL || strcmp(version, FILE_VERSION) != 0 ||
		id == NULL || atoi(id) != mtm_shared->my_id)
		return;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (!from_hex(mtm_find_text_value(text, psprintf("node_%d", i)), own[i].conninfo) ||
			!from_hex(mtm_find_text_value(text, psprintf("instead_%d", i)), own[i].instead_of))
			own[i].conninfo[0] = '\0';
	}
}

static void
remove_file(void)
{
	if (unlink(ADDRESSES_FILE) < 0 && errno != ENOENT)
		ereport(WARNING,
				(errcode_for_file_access(),
				 errmsg("could not remove file \"%s\": %m", ADDRESSES_FILE)));
}

/* With service_lock held */
static void
write_file(void)
{
	StringInfoData text;
	bool		any = false;

	initStringInfo(&text);
	appendStringInfo(&text, "version = " FILE_VERSION "\nnode_id = %d\n", mtm_shared->my_id);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (own[i].conninfo[0] == '\0')
			continue;
		any = true;
		appendStringInfo(&text, "node_%d = %s\n", i, to_hex(own[i].conninfo));
		appendStringInfo(&text, "instead_%d = %s\n", i, to_hex(own[i].instead_of));
	}
	if (any)
		mtm_write_text_file(ADDRESSES_FILE, text.data);
	else
		remove_file();
}

void
mtm_own_address_set(int node, const char *conninfo)
{
	char		logged[MTM_CONNINFO_MAX];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(logged, mtm_shared->logged_conninfo[node], sizeof(logged));
	LWLockRelease(mtm_shared->status_lock);

	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	read_file();
	strlcpy(own[node].instead_of, logged, MTM_CONNINFO_MAX);
	strlcpy(own[node].conninfo, strcmp(conninfo, logged) == 0 ? "" : conninfo, MTM_CONNINFO_MAX);
	write_file();
	pg_atomic_write_u32(&mtm_shared->addresses_changed, 1);
	LWLockRelease(mtm_shared->service_lock);
	mtm_wake_worker();
}

bool
mtm_own_addresses_changed(void)
{
	static bool first = true;
	MemoryContext context;
	MemoryContext old;

	/* without the barrier of an exchange: this is asked in every turn */
	if (!first && pg_atomic_read_u32(&mtm_shared->addresses_changed) == 0)
		return false;
	first = false;
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster addresses", ALLOCSET_SMALL_SIZES);
	old = MemoryContextSwitchTo(context);
	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	pg_atomic_write_u32(&mtm_shared->addresses_changed, 0);
	read_file();
	LWLockRelease(mtm_shared->service_lock);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return true;
}

static const MtmMember *
find_member(const MtmMember *members, int n, int id)
{
	for (int i = 0; i < n; i++)
	{
		if (members[i].id == id)
			return &members[i];
	}
	return NULL;
}

/* Are these the members of a time before this node was one? */
static bool
is_before_us(const MtmMember *members, int n)
{
	const MtmMember *self = find_member(members, n, mtm_shared->my_id);

	if (n_told < 0)
	{
		MtmNodeConfig config;

		n_told = mtm_node_file_load(&config) && config.joining && !config.eventual ?
			Max(mtm_config_parse(config.config, config.config_len, told), 0) : 0;
	}
	/* once it votes, a configuration without it means that it was taken out */
	if (self != NULL && self->kind == RAFT_VOTER)
		n_told = 0;
	return self == NULL && n_told > 0;
}

int
mtm_members_since(MtmMember *members, int n)
{
	if (!is_before_us(members, n))
		return n;
	for (int i = 0; i < n_told && n < MTM_MAX_NODES; i++)
	{
		if (find_member(members, n, told[i].id) == NULL)
			members[n++] = told[i];
	}
	return n;
}

void
mtm_own_addresses_replace(MtmMember *members, int n)
{
	if (is_before_us(members, n))
	{
		for (int i = 0; i < n; i++)
		{
			const MtmMember *now = find_member(told, n_told, members[i].id);

			if (now != NULL)
				strlcpy(members[i].conninfo, now->conninfo, MTM_CONNINFO_MAX);
		}
	}

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	memset(mtm_shared->logged_conninfo, 0, sizeof(mtm_shared->logged_conninfo));
	for (int i = 0; i < n; i++)
		strlcpy(mtm_shared->logged_conninfo[members[i].id], members[i].conninfo, MTM_CONNINFO_MAX);
	LWLockRelease(mtm_shared->status_lock);

	memset(in_use, 0, sizeof(in_use));
	for (int i = 0; i < n; i++)
	{
		int			id = members[i].id;

		in_use[id] = own[id].conninfo[0] != '\0' && strcmp(members[i].conninfo, own[id].instead_of) == 0;
		if (in_use[id])
			strlcpy(members[i].conninfo, own[id].conninfo, MTM_CONNINFO_MAX);
	}
}

bool
mtm_own_addresses_next(int *node, const char **conninfo)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (!in_use[i])
			continue;
		*node = i;
		*conninfo = own[i].conninfo;
		return true;
	}
	return false;
}

void
mtm_own_addresses_settle(void)
{
	bool		any = false;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (in_use[i])
			return;
		any |= own[i].conninfo[0] != '\0';
	}
	if (!any)
		return;
	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	if (pg_atomic_read_u32(&mtm_shared->addresses_changed) == 0)
	{
		remove_file();
		memset(own, 0, sizeof(own));
	}
	LWLockRelease(mtm_shared->service_lock);
}
