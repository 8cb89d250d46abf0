/*-------------------------------------------------------------------------
 *
 * restore.h
 *		mtm backup restore: from a repository to a cluster of one node, or to a scratch server.
 *
 * The server recovers in isolation: it has only a private socket, and neither archives nor runs
 * jobs or subscriptions.  A scratch server stays that way.  Any other is then adapted to this machine.
 * "mtm cluster clone" takes the same steps with a disk snapshot, whose record has the key snapshot.
 *
 * The command can be repeated, because it keeps a record in DIR.mtm/restore.  The plan writes the keys time,
 * scratch, cluster, major, source and set, and lsn and target for where recovery stops, the latter by the node's clock.
 * If it runs to the end of the archive, last has the LSN of the last commit instead.  The steps add copied, isolated, login and done when they
 * finish, and debian and eventual for what they find.  A function that returns false has printed an error.
 *
 *-------------------------------------------------------------------------
 */
#ifndef RESTORE_H
#define RESTORE_H

#include "../server/server_sql.h"
#include "../standby/standby.h"
#include "find.h"

#define IN_DATA(r, name)	text_format("%s/%s", (r)->s.dir, name)
#define IN_WORK(r, name)	text_format("%s/restore/%s", (r)->s.side, name)
#define NOTED(r, key)		text_line_value((r)->record, key)

struct restore
{
	const struct invocation *inv;
	struct standby s;
	bool		scratch;
	const char *record;			/* lines of "key = value" */
};

/* ---- restore.c ---- */
/* The options that describe the new server */
extern enum mtm_exit restore_read_options(struct restore *r);
/* DIR and DIR.mtm, before the change of user: only root may be able to create them */
extern enum mtm_exit restore_make_directories(const struct restore *r);

/* ---- restore_plan.c ---- */
/* Chooses the backup, prints the plan and sets r->record */
extern enum mtm_exit restore_plan(struct restore *r);
/* Refuses if one of these tab-separated connection strings may lead to a writable node of that cluster */
extern enum mtm_exit restore_check_gone(const struct restore *r, const char *cluster, const char *members);

/* ---- restore_configure.c; the server must be stopped ---- */
/* Configures the copied files for recovery in isolation */
extern bool restore_isolate(struct restore *r);
/* Ends the isolation, and sets the port, addresses, access rules and certificate for this machine */
extern bool restore_adapt(struct restore *r);
/* Only ends the isolation, and discards the record.  Can be repeated. */
extern bool restore_end_isolation(const struct standby *s);

/* ---- restore_steps.c ---- */
/* If this is set, the steps end by calling it on the recovered server, which is left running in isolation. */
extern enum mtm_exit (*restore_handover) (const struct server *home);
/* Runs the steps that r->record does not list as finished */
extern enum mtm_exit restore_run_steps(struct restore *r);

#endif							/* RESTORE_H */
