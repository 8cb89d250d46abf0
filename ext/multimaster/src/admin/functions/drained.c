/*-------------------------------------------------------------------------
 *
 * drained.c
 *		Makes clients with several hosts pass over a node that is out of service.
 *
 * Applications are refused with 57P03, as long as another node can take them.  A draining node begins to do that only when
 * it is told, because proxies send it connections until their next health check.
 *
 * A superuser may be an administrator or an application.  Its session is read-only until the first statement other than SHOW.
 * That is enough for target_session_attrs=read-write to move on, and does not hinder a session that stays.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "libpq/libpq-be.h"
#include "replication/walsender.h"
#include "utils/acl.h"
#include "utils/guc.h"

#include "admin/major_upgrade/major.h"
#include "admin.h"

static bool made_read_only = false;

void
mtm_set_default_read_only(bool on)
{
	(void) set_config_option_ext("default_transaction_read_only", on ? "on" : "off", PGC_USERSET, PGC_S_ARGV,
								 BOOTSTRAP_SUPERUSERID, GUC_ACTION_SET, true, 0, false);
}

static bool
another_node_serves(void)
{
	bool		found = false;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[id];

		found |= id != mtm_my_id() && !m->referee && mtm_member_is_online(m) && m->service == MTM_SERVICE_ACTIVE;
	}
	LWLockRelease(mtm_shared->status_lock);
	return found;
}

static bool
is_drained(void)
{
	const char *text = mtm_read_text_file(MTM_SERVICE_FILE);

	return (mtm_service() == MTM_SERVICE_OUT || (text != NULL && strstr(text, MTM_REFUSES_LINE) != NULL)) && another_node_serves();
}

void
mtm_drained_authentication(const Port *port)
{
	const bool	held_back = mtm_major_is_held_back();

	/* a slot may exist only here */
	if (!held_back && (am_walsender || !is_drained()))
		return;
	if (superuser_arg(get_role_oid(port->user_name, true)))
	{
		made_read_only = !DefaultXactReadOnly;
		if (made_read_only)
			mtm_set_default_read_only(true);
	}
	else if (held_back)
		mtm_major_refuse_session();
	else
		ereport(FATAL,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("node %d is drained for maintenance", mtm_my_id()),
				 errhint("Connect to another node, or run \"mtm node undrain %d\".", mtm_my_id())));
}

void
mtm_drained_first_statement(void)
{
	if (!made_read_only)
		return;
	made_read_only = false;
	mtm_set_default_read_only(false);
	XactReadOnly = DefaultXactReadOnly;
}
