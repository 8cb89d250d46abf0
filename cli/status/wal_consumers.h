/*-------------------------------------------------------------------------
 *
 * wal_consumers.h
 *		The readers of each node's WAL: its archiver, replication slots and standbys.
 *
 *-------------------------------------------------------------------------
 */
#ifndef WAL_CONSUMERS_H
#define WAL_CONSUMERS_H

#include <libpq-fe.h>
#include <stdio.h>

#include "../base/table.h"
#include "problems.h"

/* Set by a rebuild that had to turn archiving off, so that "mtm status" can report it */
#define ARCHIVE_WANTED "mtm.archive_wanted"

/* The archive_command that all nodes can share, and its record of the last backup (backup/backup.c) */
#define BACKUP_COMMAND "mtm backup pgbackrest-push "
#define BACKUP_RECORD "pg_multimaster/backup"

#define WAL_CONCERN "WAL archiving or a replication slot needs attention"

struct wal_consumers
{
	struct table *table;		/* node, kind, name, state */
	struct table *logical;		/* the failover slots and subscriptions of the cluster */
};

extern struct wal_consumers wal_consumers_new(void);
extern void wal_consumers_read_logical(struct wal_consumers *w, PGconn *conn);

/* Reads one node, and reports slots whose names are in use on an earlier one */
extern void wal_consumers_read(struct wal_consumers *w, PGconn *conn, int node, struct problems *problems);
extern void wal_consumers_print(FILE *out, const struct wal_consumers *w);

#endif							/* WAL_CONSUMERS_H */
