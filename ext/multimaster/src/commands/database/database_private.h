/*-------------------------------------------------------------------------
 *
 * database_private.h
 *		What the files of database/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DATABASE_PRIVATE_H
#define MTM_DATABASE_PRIVATE_H

#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"

#include "base/launcher/launcher.h"
#include "catalog/pg_database.h"

#include "database.h"

/* What to do about the clients of a database */
typedef enum MtmClients
{
	MTM_CLIENTS_AWAIT,			/* wait briefly, then fail */
	MTM_CLIENTS_FORCE,			/* terminate them if the current user may */
	MTM_CLIENTS_EVICT			/* terminate them, because the cluster has decided */
} MtmClients;

/* labels.c */
extern MtmDatabaseId mtm_db_next_id(void);
extern void mtm_db_label(Oid database, MtmDatabaseId id, MtmDatabaseState state);
extern void mtm_db_label_policy(bool replicated);
extern void mtm_db_unlabel(Oid database);
extern Oid	mtm_db_lock_by_name(const char *name, LOCKMODE mode);

/* users.c.  is_source: it is about to be copied. */
extern void mtm_db_users_init(void);
extern void mtm_db_await_clients(Oid database, MtmClients clients, bool is_source);
extern void mtm_db_vacate(Oid database, MtmClients clients, bool is_source);
extern int	mtm_db_errcode_in_use(void);

/* actions.c.  An action is a list of DefElem with string values. */
extern List *mtm_db_action(const char *kind, MtmDatabaseId id);
extern List *mtm_db_add_options(List *action, const FormData_pg_database *form);
extern void mtm_db_record(List *action);
extern void mtm_db_perform(List *action);
extern void mtm_db_record_creation(const CreatedbStmt *stmt, MtmDatabaseId template);

/* inspect.c */
extern HeapTuple mtm_db_tuple(Oid database);
extern List *mtm_db_locale_options(Oid database);
extern bool mtm_db_is_pristine(Oid database);

/* keys.c */
extern void mtm_db_keys_init(void);
extern void mtm_db_keys_transaction(XactEvent event);
extern void mtm_db_lock_list(void);
extern void mtm_db_add_key(MtmDatabaseId id, uint8 mode, uint64 seen);

/* cleaner.c */
extern void mtm_db_expect_files(void);
extern void mtm_db_files_transaction(XactEvent event);
extern void mtm_db_wake_cleaner(void);

/* restore.c.  Returns false if the statement is not one of those. */
#define MTM_LOCAL_TABLE_LABEL	"local"
extern bool mtm_db_restore_statement(MtmUtility *call);

/* install.c */
extern void mtm_db_install_transaction(XactEvent event);

#endif							/* MTM_DATABASE_PRIVATE_H */
