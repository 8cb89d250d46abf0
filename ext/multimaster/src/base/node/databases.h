/*-------------------------------------------------------------------------
 *
 * databases.h
 *		Which databases of this server are replicated.
 *
 * The database in which the cluster was created is its home.  Each further one has an ID that is the same on all
 * nodes, because names change and OIDs differ.  The ID is stored as a security label of the database, and shared
 * memory has a copy of all labels.  Unless noted, these functions need no transaction and raise no error.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DATABASES_H
#define MTM_DATABASES_H

#include "miscadmin.h"
#include "nodes/pg_list.h"

#include "shared.h"

typedef uint32 MtmDatabaseId;

#define MTM_DB_HOME			((MtmDatabaseId) 0)
#define MTM_DB_LOCAL		((MtmDatabaseId) PG_UINT32_MAX) /* not replicated */

/* Besides the home */
#define MTM_MAX_DATABASES	10000

/* A label is the ID in decimal.  The suffix is added when the cluster has dropped the database. */
#define MTM_DB_LABEL_PROVIDER	"multimaster"
#define MTM_DB_LABEL_DROPPED	" dropped"

typedef enum MtmDatabaseState
{
	MTM_DB_UNPREPARED,			/* its applier has yet to check the extension and the collations */
	MTM_DB_READY,
	MTM_DB_DROPPED				/* by the cluster; this node has yet to remove it */
} MtmDatabaseState;

typedef struct MtmDatabase
{
	MtmDatabaseId id;
	Oid			oid;
	MtmDatabaseState state;
} MtmDatabase;

extern void mtm_db_init(void);

/* Reads the labels, in a transaction of its own, before the server is known as a node.  Can raise errors. */
extern void mtm_db_load(Oid home);

/* Adds or changes a database, when its label commits.  The caller has checked that there is room. */
extern void mtm_db_set(MtmDatabase database);

/* Removes one database, or all with InvalidOid */
extern void mtm_db_forget(Oid oid);

/* Changes its state from unprepared to ready */
extern void mtm_db_set_ready(Oid oid);

/* The reverse, for all */
extern void mtm_db_set_all_unprepared(void);

/* The ID is MTM_DB_LOCAL if it is not replicated.  Such a database and the home are always ready. */
extern MtmDatabase mtm_db_by_oid(Oid oid);

/* The same for the current database, from a cache */
extern MtmDatabase mtm_db_current(void);

/* InvalidOid if there is no such database, or it was dropped */
extern Oid	mtm_db_oid(MtmDatabaseId id);

/* The OIDs of the home and of all others that were not dropped, or of those that were.  Allocates memory. */
extern List *mtm_db_list(void);
extern List *mtm_db_list_dropped(void);

/* The number of replicated databases besides the home */
static inline int
mtm_db_count(void)
{
	return mtm_shared->n_databases;
}

static inline bool
mtm_db_is_home(void)
{
	return MyDatabaseId == mtm_shared->database_oid;
}

/* On a node: is the current database replicated? */
static inline bool
mtm_db_is_replicated(void)
{
	return mtm_db_is_home() || (mtm_db_count() != 0 && mtm_db_current().id != MTM_DB_LOCAL);
}

/* The current database's ID in keys and log entries.  What is replicated from a local database belongs to the home. */
extern MtmDatabaseId mtm_db_id(void);

/* Makes a key or hash seed specific to the current database.  In the home it stays as it is. */
extern uint64 mtm_db_key(uint64 key);

/* The same for any database */
static inline uint64
mtm_db_key_of(MtmDatabaseId id, uint64 key)
{
	return key + id * UINT64CONST(0x9e3779b97f4a7c15);
}

#endif							/* MTM_DATABASES_H */
