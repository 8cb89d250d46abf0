/*-------------------------------------------------------------------------
 *
 * process.h
 *		Running programs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PROCESS_H
#define PROCESS_H

#include <stdbool.h>
#include <sys/types.h>

#include "exit_codes.h"

/* Set by SIGINT, SIGTERM and SIGHUP once process_catch_signals() was called */
extern volatile bool process_interrupted;
extern void process_catch_signals(void);
/* For cleaning up at the end, where each wait has a short deadline: from now on they cut nothing short */
extern void process_block_signals(void);

/*
 * Starts a program with stdin from /dev/null and stdout and stderr appended to
 * output_path, no other file open.  -1: an error was printed.
 */
extern pid_t process_start(const char *const *argv, const char *output_path);
/* The same for a program that outlives us: in a session of its own, working in dir */
extern pid_t process_start_daemon(const char *const *argv, const char *dir, const char *output_path);
/* Runs work() in a child, which is killed when we end.  -1: there is none */
extern pid_t process_start_worker(int (*work) (void *arg), void *arg);
/* Is the child gone?  Does not wait.  *code, unless NULL: as of process_wait() */
extern bool process_ended(pid_t pid, int *code);
/* Exit code of the program; 128 + signal when a signal ended it */
extern int	process_wait(pid_t pid);

/*
 * Runs a program without input and returns its exit code as process_wait()
 * does; *output is what it wrote on stdout and stderr, cut off after 64 kB.
 */
extern int	process_capture(const char *const *argv, const char **output);

/* The last lines of a file, for an error message; "" when there are none */
extern const char *file_tail(const char *path, int lines);

#define ROOTS_USER "postgres"	/* runs the servers when root gives the command */

/* Whom new servers belong to: us, or for root the user ROOTS_USER */
extern enum mtm_exit process_server_user(uid_t *uid);

/* Gives up root privileges permanently */
extern enum mtm_exit process_become_user(uid_t uid);

/*
 * Runs work() in a child that has become user uid for good, if it was another one, and
 * returns its exit code.  What work() changes in memory and environment ends with it.
 */
extern int	process_as_user(uid_t uid, int (*work) (void *arg), void *arg);

#endif							/* PROCESS_H */
