/*-------------------------------------------------------------------------
 *
 * exit_codes.h
 *		The exit codes of mtm: the only table of them.
 *
 * "mtm help exit-codes" and docs/reference/exit-codes.md are printed from it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef EXIT_CODES_H
#define EXIT_CODES_H

/* X(name, number, meaning) */
#define MTM_EXIT_CODES(X) \
	X(OK, 0, "The command succeeded. For a status command, every node is online.") \
	X(USAGE, 1, "The command line is invalid. Nothing was changed.") \
	X(CONFIG, 2, "There is a problem with this machine or the configuration, such as a missing file or program, a port in use, insufficient permissions, a rejected setting, or a node or extension whose release is too old.") \
	X(CONNECT, 3, "No server could be reached, or authentication failed.") \
	X(DEGRADED, 4, "The cluster has a majority, but not every node is online. This code is also used when a trigger or index has failed, a disk, a backup, WAL archiving or a replication slot needs attention, a node could not be checked or has rejected a setting, a health endpoint is down, a standby is not replicating, a proxy check fails, a comparison of the nodes is incomplete, or a certificate is invalid or about to expire.") \
	X(NO_QUORUM, 5, "The cluster is reachable but has no majority (quorum), so it does not accept writes.") \
	X(REFUSED, 6, "A safety check refused the operation. Nothing was changed.") \
	X(TIMEOUT, 7, "The operation timed out. It might still complete.") \
	X(DIFFERENT, 8, "A comparison found differences: between nodes, from a configuration file, or from the settings that a cluster requires. This code is also used when a server is no longer a standby of its primary.") \
	X(INTERNAL, 9, "An unexpected error occurred, such as a failed query or system call, or lack of memory.")

enum mtm_exit
{
#define X(name, number, meaning) MTM_EXIT_##name = number,
	MTM_EXIT_CODES(X)
#undef X
};

#endif							/* EXIT_CODES_H */
