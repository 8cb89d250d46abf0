/*-------------------------------------------------------------------------
 *
 * standby_self.c
 *		Keeps a node's standby replaying, and tells when it does not.
 *
 * Five settings must be at least as high on a standby as on its source.  When replay meets a higher value,
 * PostgreSQL stores it in pg_control and pauses for good.  A registered standby then restarts, and takes
 * the values from there.  They are never lowered, because a restart replays some WAL again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"
#include "access/xlogrecovery.h"
#include "common/controldata_utils.h"
#include "miscadmin.h"
#include "replication/walreceiver.h"
#include "utils/guc.h"

#include "base/node/node.h"
#include "base/compat/server_restart.h"
#include "standbys.h"

#define POLL_MS 1000

static MtmStandby self;

/* Returns lines for a configuration file, or "" if all settings suffice.  With "apply", they also take effect. */
static const char *
missing_settings(bool apply)
{
	static const char *const names[] = {"max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions", "max_locks_per_transaction"};
	bool		valid;
	const ControlFileData *c = get_controlfile(DataDir, &valid);
	const int	needed[] = {c->MaxConnections, c->max_worker_processes, c->max_wal_senders, c->max_prepared_xacts, c->max_locks_per_xact};
	const char *lines = "";

	for (int i = 0; valid && i < lengthof(names); i++)
	{
		if (atoi(GetConfigOption(names[i], false, false)) >= needed[i])
			continue;
		lines = psprintf("%s%s = '%d'\n", lines, names[i], needed[i]);
		if (!apply)
			continue;
		ereport(LOG, (errmsg("raising %s to %d, as on the source of this standby", names[i], needed[i])));
		SetConfigOption(names[i], psprintf("%d", needed[i]), PGC_POSTMASTER, PGC_S_FILE);
		if (atoi(GetConfigOption(names[i], false, false)) < needed[i])
			SetConfigOption(names[i], psprintf("%d", needed[i]), PGC_POSTMASTER, PGC_S_ARGV);
	}
	return lines;
}

static bool
is_registered(void)
{
	return strstr(PrimaryConnInfo, MTM_HISTORY_OPTION) != NULL;
}

void
mtm_standby_raise_settings(void)
{
	const char *lines = is_registered() && access(STANDBY_SIGNAL_FILE, F_OK) == 0 ? missing_settings(true) : "";
	const char *text = lines[0] ? mtm_read_text_file(PG_AUTOCONF_FILENAME) : NULL;

	if (lines[0] != '\0')
		mtm_write_text_file(PG_AUTOCONF_FILENAME, psprintf("%s\n%s", text ? text : "", lines));
}

void
mtm_standby_poll(void)
{
	static uint64 due_ms = 0;
	static pid_t previous = 0;
	static bool restarting = false;
	XLogRecPtr	end;
	pid_t		receiver;

	if (!RecoveryInProgress() || !is_registered() || mtm_lease_clock_ms() < due_ms)
		return;
	due_ms = mtm_lease_clock_ms() + POLL_MS;
	SpinLockAcquire(&WalRcv->mutex);
	receiver = WalRcv->walRcvState == WALRCV_STREAMING && WalRcv->ready_to_display ? WalRcv->pid : 0;
	end = WalRcv->latestWalEnd;
	SpinLockRelease(&WalRcv->mutex);

	/* A receiver that cannot get its WAL also looks connected for a moment. */
	self.delay_ms = recovery_min_apply_delay;
	mtm_standby_observe(&self, receiver != 0 && receiver == previous, end, GetXLogReplayRecPtr(NULL));
	previous = receiver;
	if (!restarting && GetRecoveryPauseState() == RECOVERY_PAUSED && missing_settings(false)[0] != '\0' && mtm_server_restart_obstacle() == NULL)
	{
		ereport(LOG, (errmsg("restarting this standby in order to raise its settings")));
		mtm_server_restart();
		restarting = true;
	}
}

const char *
mtm_standby_trouble(void)
{
	return !is_registered() || self.state == MTM_STANDBY_FOLLOWS ? NULL :
		self.state == MTM_STANDBY_FROZEN ? "the standby has stopped replaying" :
		self.state == MTM_STANDBY_BEHIND ? "the standby lags too far behind" : "the standby is not connected to its source";
}
