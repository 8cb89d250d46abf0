/*-------------------------------------------------------------------------
 *
 * unreplicated.h
 *		What each server has for itself: other databases, replication slots and its WAL archive.
 *
 *-------------------------------------------------------------------------
 */
#ifndef UNREPLICATED_H
#define UNREPLICATED_H

#include <stdio.h>

#include "../server/databases.h"
#include "../config/settings.h"
#include "cluster_state.h"
#include "consistency.h"
#include "wal_consumers.h"

struct unreplicated
{
	struct databases replicated;	/* as one node has them */
	struct table *databases;	/* all others: node, database */
	struct wal_consumers wal;
	struct consistency consistency; /* read over the same connections */
	struct settings settings;	/* likewise */
};

extern struct unreplicated unreplicated_new(const char *home);

/* Adds the databases of one node; false: it did not answer */
extern bool unreplicated_add(struct unreplicated *u, PGconn *conn, int node);

/* Asks every connected node, and completes the problems of the state.  Types are compared in "database". */
extern struct unreplicated unreplicated_read(PGconn *conn, const char *database, struct cluster_state *state);
extern void unreplicated_print(FILE *out, const struct unreplicated *u);

/* Further members of a JSON object, each preceded by a comma */
extern void unreplicated_print_json(FILE *out, const struct unreplicated *u);

/*
 * Warns if users have created local databases on this server.  "replicated" is the
 * home of a future cluster, or NULL on a node; "consequence" is printed as the hint.
 */
extern void unreplicated_warn(PGconn *conn, const char *who, const char *replicated, const char *consequence);

#endif							/* UNREPLICATED_H */
