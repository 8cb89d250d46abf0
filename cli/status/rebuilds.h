/*-------------------------------------------------------------------------
 *
 * rebuilds.h
 *		The cluster's record of unfinished rebuilds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef REBUILDS_H
#define REBUILDS_H

#include <libpq-fe.h>

#define REBUILD_CONCERN "a rebuild has not finished"

#define REBUILD_SETTING_PREFIX "mtm.rebuilding_node_"
#define REBUILD_RECORDS \
	"(SELECT m[1] AS id, m[2] AS address, m[1]::int IN (SELECT id FROM mtm.nodes() WHERE kind = 'node') AS obsolete," \
	"  format('ALTER DATABASE %I RESET " REBUILD_SETTING_PREFIX "%s', datname, m[1]) AS removal" \
	" FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) c," \
	"  regexp_match(c, '^" REBUILD_SETTING_PREFIX "([0-9]{1,2})=(.*)') m" \
	" WHERE datname = current_database() AND setrole = 0 AND m IS NOT NULL) records"

/*
 * Call the first before a node is dropped in order to be rebuilt, and the second after a
 * node has joined.  They only warn if they fail, because the rebuild matters more.
 */
extern void rebuilds_begin(PGconn *conn, int node, const char *host, int port);
extern void rebuilds_end(PGconn *conn, const char *host, int port);

#endif							/* REBUILDS_H */
