/*-------------------------------------------------------------------------
 *
 * service.c
 *		The node's service state: active, draining, out.
 *
 * service_lock (an LWLock) is held by whoever changes the state, file and
 * shared memory together; it may be held while the file is flushed.  Readers
 * take no lock.  The file comes first: a state that somebody was shown is one
 * that a crash does not undo.
 *
 * The file names the node, because a copy of a data directory is not the node
 * that was taken out of service.  "mtm cluster restart" appends a line to it,
 * and relies on mtm.set_service() to remove that line.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "fmgr.h"
#include "storage/fd.h"
#include "utils/acl.h"
#include "utils/builtins.h"

#include "base/util/util.h"
#include "identity.h"
#include "members.h"
#include "service.h"
#include "unstarted.h"

#define LOOK_MS			100

PG_FUNCTION_INFO_V1(mtm_set_service);
PG_FUNCTION_INFO_V1(mtm_refuse_clients);

static const char *const service_names[] = {
	[MTM_SERVICE_ACTIVE] = "active",
	[MTM_SERVICE_DRAINING] = "draining",
	[MTM_SERVICE_OUT] = "out",
};

const char *
mtm_service_name(int service)
{
	if (service < 0 || service >= lengthof(service_names))
		return "unknown";
	return service_names[service];
}

static bool
parse_service(const char *name, MtmService *service)
{
	int			i;

	for (i = 0; i < lengthof(service_names); i++)
	{
		if (strcmp(name, service_names[i]) == 0)
		{
			*service = (MtmService) i;
			return true;
		}
	}
	return false;
}

/* As somebody set it */
static MtmService
set_service(void)
{
	return (MtmService) pg_atomic_read_u32(&mtm_shared->service);
}

MtmService
mtm_service(void)
{
	MtmService	service;

	if (mtm_shared == NULL || mtm_shared->my_id == 0)
		return MTM_SERVICE_ACTIVE;
	service = set_service();
	if (service == MTM_SERVICE_ACTIVE &&
		(mtm_shared->stopping || mtm_shared->collations_restrict || mtm_shared->upgrade_drains || (mtm_shared->disk_full && mtm_shared->disk_drains)))
		return MTM_SERVICE_DRAINING;
	return service;
}

void
mtm_service_tick(uint64 now_ms)
{
	static uint64 due_ms = 0;

	if (mtm_shared->stopping || now_ms < due_ms)
		return;
	due_ms = now_ms + LOOK_MS;
	if (!mtm_server_is_stopping())
		return;
	mtm_shared->stopping = true;
	ereport(LOG,
			(errmsg("node service: %s until the server has shut down", mtm_service_name(mtm_service()))));
}

bool
mtm_writer_is_me(void)
{
	return mtm_lease_clock_ms() < pg_atomic_read_u64(&mtm_shared->writer_until_ms);
}

int
mtm_preferred_writer(void)
{
	int			writer = 0;
	int			i;

	if (mtm_shared == NULL || mtm_shared->my_id == 0)
		return 0;
	if (mtm_writer_is_me())
		return mtm_service() == MTM_SERVICE_ACTIVE && mtm_shared->node_state == ORDER_NODE_ONLINE ?
			mtm_shared->my_id : 0;
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[i];

		if (i != mtm_shared->my_id && mtm_member_is_online(m) &&
			m->writer && m->service == MTM_SERVICE_ACTIVE)
			writer = i;
	}
	LWLockRelease(mtm_shared->status_lock);
	return writer;
}

/* What the file says about node_id; without a file, or with another node's: active */
static MtmService
read_service_file(int node_id)
{
	char	   *text = mtm_read_text_file(MTM_SERVICE_FILE);
	const char *id;
	const char *name;
	MtmService	service;

	if (text == NULL)
		return MTM_SERVICE_ACTIVE;
	id = mtm_find_text_value(text, "node_id");
	name = mtm_find_text_value(text, "service");
	if (id == NULL || name == NULL || !parse_service(name, &service))
	{
		/* somebody had said something: better no client than one at the wrong time */
		ereport(LOG,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("file \"%s\" is damaged, this node stays out of service", MTM_SERVICE_FILE),
				 errhint("Set the service state with mtm.set_service().")));
		return MTM_SERVICE_OUT;
	}
	return atoi(id) == node_id ? service : MTM_SERVICE_ACTIVE;
}

/*
 * Without room for a new file, overwrites the one that mtm_service_load() has provided.  The text fits
 * into one sector, and is padded to cover the old one, so a crash leaves one or the other.
 */
static void
write_service_file(const char *text)
{
	const size_t len = strlen(text);
	char		sector[512];
	int			fd;

	if (mtm_write_file(MTM_SERVICE_FILE, text, len, len > sizeof(sector) || access(MTM_SERVICE_FILE, F_OK) != 0 ? ERROR : LOG))
		return;
	for (size_t i = 0; i < sizeof(sector); i++)
		sector[i] = (char) (i < len ? text[i] : '\n');
	fd = OpenTransientFile(MTM_SERVICE_FILE, O_WRONLY | PG_BINARY);
	if (fd < 0 || write(fd, sector, sizeof(sector)) != sizeof(sector) || pg_fsync(fd) != 0 ||
		ftruncate(fd, (off_t) len) != 0 || CloseTransientFile(fd) != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", MTM_SERVICE_FILE)));
}

void
mtm_service_load(int node_id)
{
	const char *initial = psprintf("node_id = %d\nservice = active\n", node_id);
	MtmService	service;

	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	if (access(MTM_SERVICE_FILE, F_OK) != 0 && errno == ENOENT)
		(void) mtm_write_file(MTM_SERVICE_FILE, initial, strlen(initial), LOG);
	service = read_service_file(node_id);
	pg_atomic_write_u32(&mtm_shared->service, service);
	LWLockRelease(mtm_shared->service_lock);
	if (service != MTM_SERVICE_ACTIVE)
		ereport(LOG,
				(errmsg("node service: %s", mtm_service_name(service)),
				 errhint("mtm.set_service('active') brings the node back into service.")));
}

/* set_service(text) returns the state before.  Takes effect at once and stays,
 * whatever becomes of the transaction. */
Datum
mtm_set_service(PG_FUNCTION_ARGS)
{
	char	   *name = text_to_cstring(PG_GETARG_TEXT_PP(0));
	MtmService	service;
	MtmService	before;

	if (!parse_service(name, &service))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid service state: \"%s\"", name),
				 errhint("Valid states are \"active\", \"draining\" and \"out\".")));
	mtm_require_node();

	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	before = set_service();
	write_service_file(psprintf("node_id = %d\nservice = %s\n", mtm_my_id(), name));
	pg_atomic_write_u32(&mtm_shared->service, service);
	LWLockRelease(mtm_shared->service_lock);
	if (service != before)
		ereport(LOG,
				(errmsg("node service: %s", name)));
	PG_RETURN_TEXT_P(cstring_to_text(mtm_service_name(before)));
}

/* refuse_clients() returns whether the node is draining or out of service.  If not, it has no effect. */
Datum
mtm_refuse_clients(PG_FUNCTION_ARGS)
{
	const char *text;
	bool		applies;

	if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_name, CStringGetTextDatum("mtm.set_service(pg_catalog.text)"),
										  CStringGetTextDatum("EXECUTE"))))
		aclcheck_error(ACLCHECK_NO_PRIV, OBJECT_FUNCTION, "set_service");
	mtm_require_node();
	LWLockAcquire(mtm_shared->service_lock, LW_EXCLUSIVE);
	text = mtm_read_text_file(MTM_SERVICE_FILE);
	applies = text != NULL && set_service() != MTM_SERVICE_ACTIVE;
	if (applies && strstr(text, MTM_REFUSES_LINE) == NULL)
		write_service_file(psprintf("%s" MTM_REFUSES_LINE, text));
	LWLockRelease(mtm_shared->service_lock);
	PG_RETURN_BOOL(applies);
}
