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
	X(OK, 0, "Done. For a status command: every node is online.") \
	X(USAGE, 1, "The command line is wrong; nothing was done.") \
	X(CONFIG, 2, "Something on this machine or in the configuration stands in the way: a file, a program, a port, a permission, a rejected setting.") \
	X(CONNECT, 3, "No server could be reached, or it refused the login.") \
	X(DEGRADED, 4, "The cluster answers and has a majority, but not every node is online. A standby does not follow, or a certificate is near its end.") \
	X(NO_QUORUM, 5, "The cluster answers but has no majority: it accepts no writes.") \
	X(REFUSED, 6, "A safety check refused; nothing was done.") \
	X(TIMEOUT, 7, "It did not finish in time. The outcome may still change.") \
	X(DIFFERENT, 8, "A comparison found differences: with a file, or between servers and what a cluster needs. A standby is none of that primary any more.") \
	X(INTERNAL, 9, "An unexpected failure: a rejected query, no memory, a failed system call.")

enum mtm_exit
{
#define X(name, number, meaning) MTM_EXIT_##name = number,
	MTM_EXIT_CODES(X)
#undef X
};

#endif							/* EXIT_CODES_H */
