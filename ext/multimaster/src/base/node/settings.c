/*-------------------------------------------------------------------------
 *
 * settings.c
 *		Settings of the consensus worker, which are the same on nodes and the referee,
 *		and the setting that marks a standard cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>

#include "utils/guc.h"

#include "process.h"
#include "settings.h"

int			mtm_heartbeat_send_timeout;
int			mtm_heartbeat_recv_timeout;
int			mtm_certification_memory;
int			mtm_log_keep_size;
int			mtm_max_log_size;
bool		mtm_standard = false;

void
mtm_define_standard_setting(void)
{
	DefineCustomBoolVariable("multimaster.standard", "Marks this server as a node of a standard cluster.",
							 "Some defaults differ there.  Use \"mtm cluster standardize\" to turn it on.",
							 &mtm_standard, false, PGC_SIGHUP, 0, NULL, NULL, NULL);
}

void
mtm_define_consensus_settings(void)
{
	DefineCustomIntVariable("multimaster.certification_memory",
							"Sets the memory that the leader uses to detect conflicts between recent transactions.",
							"A transaction older than the history that fits is checked against the Raft log.",
							&mtm_certification_memory,
							64, 1, 16384, PGC_POSTMASTER, GUC_UNIT_MB, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.heartbeat_recv_timeout",
							"Sets the time without messages after which a node is considered down.",
							NULL,
							&mtm_heartbeat_recv_timeout,
							1000, 50, 60000, PGC_POSTMASTER, GUC_UNIT_MS, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.heartbeat_send_timeout",
							"Sets the time between heartbeats.",
							NULL,
							&mtm_heartbeat_send_timeout,
							100, 5, 10000, PGC_POSTMASTER, GUC_UNIT_MS, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.log_keep_size",
							"Sets the minimum amount of Raft log retained for nodes that need to catch up.",
							NULL,
							&mtm_log_keep_size,
							256, 16, MAX_KILOBYTES, PGC_SIGHUP, GUC_UNIT_MB, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.max_log_size",
							"Sets the maximum amount of Raft log retained for a lagging member.",
							"A member that needs older entries must be rebuilt.",
							&mtm_max_log_size,
							4096, 64, MAX_KILOBYTES, PGC_SIGHUP, GUC_UNIT_MB, NULL, NULL, NULL);
}

void
mtm_check_consensus_settings(void)
{
	if (mtm_heartbeat_recv_timeout < 2 * mtm_heartbeat_send_timeout)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster.heartbeat_recv_timeout (%d ms) must be at least twice multimaster.heartbeat_send_timeout (%d ms)",
						mtm_heartbeat_recv_timeout, mtm_heartbeat_send_timeout)));
}
