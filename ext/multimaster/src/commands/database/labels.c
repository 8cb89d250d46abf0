/*-------------------------------------------------------------------------
 *
 * labels.c
 *		The security labels that say which databases are replicated.
 *
 * A further database has its ID as its label (base/node/databases.h).  The home's label has the policy for new
 * databases and the last ID, as in "replicated 7", so that sessions of every database can read them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "commands/seclabel.h"
#include "utils/fmgroids.h"
#include "utils/memutils.h"
#include "utils/relcache.h"

#include "database_private.h"

#define REPLICATED	"replicated "
#define LOCAL		"local "

typedef struct NewLabel
{
	MtmDatabase database;
	TransactionId xid;			/* of the subtransaction */
} NewLabel;

/* What shared memory is to learn if this transaction commits */
static List *new_labels = NIL;

static char *
get_label(Oid database)
{
	return GetSecurityLabel(&(ObjectAddress) {DatabaseRelationId, database, 0}, MTM_DB_LABEL_PROVIDER);
}

static void
set_label(Oid database, const char *label)
{
	SetSecurityLabel(&(ObjectAddress) {DatabaseRelationId, database, 0}, MTM_DB_LABEL_PROVIDER, label);
	CommandCounterIncrement();
}

/* ---- names ---- */

Oid
mtm_db_lookup(const char *name)
{
	Relation	catalog = table_open(DatabaseRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	Oid			database;

	ScanKeyInit(&key, Anum_pg_database_datname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(name));
	scan = systable_beginscan(catalog, DatabaseNameIndexId, criticalSharedRelcachesBuilt, NULL, 1, &key);
	tuple = systable_getnext(scan);
	database = tuple != NULL ? ((Form_pg_database) GETSTRUCT(tuple))->oid : InvalidOid;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return database;
}

Oid
mtm_db_lock_by_name(const char *name, LOCKMODE mode)
{
	Oid			database;

	while (OidIsValid(database = mtm_db_lookup(name)))
	{
		LockSharedObject(DatabaseRelationId, database, 0, mode);
		if (mtm_db_lookup(name) == database)
			break;
		UnlockSharedObject(DatabaseRelationId, database, 0, mode);
	}
	return database;
}

bool
mtm_db_pin(const char *name)
{
	const MtmDatabase database = mtm_db_by_oid(mtm_db_lock_by_name(name, AccessShareLock));

	if (database.id == MTM_DB_LOCAL || database.state == MTM_DB_DROPPED)
		return false;
	if (database.id != MTM_DB_HOME && !mtm_am_applier)
		mtm_db_add_key(database.id, CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL);
	return true;
}

/* ---- the home ---- */

bool
mtm_db_have_been_enabled(void)
{
	return mtm_db_count() > 0 || get_label(mtm_shared->database_oid) != NULL;
}

bool
mtm_db_replicates_new(Oid home)
{
	const char *label = get_label(home);

	return label != NULL && strncmp(label, REPLICATED, strlen(REPLICATED)) == 0;
}

static MtmDatabaseId
last_id(void)
{
	const char *label = get_label(mtm_shared->database_oid);

	return label != NULL ? (MtmDatabaseId) strtoul(label + strcspn(label, " "), NULL, 10) : MTM_DB_HOME;
}

static void
label_home(bool replicated, MtmDatabaseId last)
{
	/* the first label is set in the home, where a prepared transaction may have updated the extension unnoticed */
	if (!mtm_db_have_been_enabled())
		mtm_db_note_update();
	set_label(mtm_shared->database_oid, psprintf("%s%u", replicated ? REPLICATED : LOCAL, last));
}

void
mtm_db_label_policy(bool replicated)
{
	label_home(replicated, last_id());
}

/* The caller has called mtm_db_lock_list() */
MtmDatabaseId
mtm_db_next_id(void)
{
	return last_id() + 1;
}

/* ---- further databases ---- */

MtmDatabaseId
mtm_db_labelled_id(Oid database)
{
	char	   *label = get_label(database);
	MtmDatabaseId id;

	if (label == NULL)
		return MTM_DB_LOCAL;
	id = (MtmDatabaseId) strtoul(label, &label, 10);
	return *label == '\0' ? id : MTM_DB_LOCAL;
}

const char	mtm_db_unlabel_query[] = "DELETE FROM pg_catalog.pg_shseclabel"
" WHERE provider OPERATOR(pg_catalog.=) '" MTM_DB_LABEL_PROVIDER "' AND label OPERATOR(pg_catalog.!~) '^[0-9]+$'";

/* The caller holds a lock that keeps new sessions out of the database */
void
mtm_db_label(Oid database, MtmDatabaseId id, MtmDatabaseState state)
{
	const NewLabel label = {{.id = id,.oid = database,.state = state}, GetCurrentTransactionId()};
	MemoryContext old;

	if (state != MTM_DB_DROPPED)
	{
		if (mtm_db_count() + list_length(new_labels) >= MTM_MAX_DATABASES || id == MTM_DB_LOCAL)
			ereport(ERROR,
					(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
					 errmsg("cannot replicate more than %d databases", MTM_MAX_DATABASES),
					 errhint("Drop databases that are no longer needed.")));
		label_home(mtm_db_replicates_new(mtm_shared->database_oid), id);
	}
	set_label(database, psprintf("%u%s", id, state == MTM_DB_DROPPED ? MTM_DB_LABEL_DROPPED : ""));

	old = MemoryContextSwitchTo(TopTransactionContext);
	new_labels = lappend(new_labels, memcpy(palloc(sizeof(label)), &label, sizeof(label)));
	MemoryContextSwitchTo(old);
}

void
mtm_db_unlabel(Oid database)
{
	if (get_label(database) != NULL)
		set_label(database, NULL);
}

/* At commit, this runs before the next transaction in the commit order can begin to commit */
void
mtm_db_transaction(XactEvent event)
{
	ListCell   *lc;

	foreach(lc, new_labels)
	{
		const NewLabel *label = lfirst(lc);

		if (event == XACT_EVENT_PRE_COMMIT && !TransactionIdIsCurrentTransactionId(label->xid))
			new_labels = foreach_delete_current(new_labels, lc);
		else if (event == XACT_EVENT_COMMIT)
		{
			mtm_db_set(label->database);
			if (label->database.state == MTM_DB_DROPPED)
				mtm_db_wake_cleaner();
			/* if its first transaction had to wait for the installation, all later ones would too */
			else
				mtm_launcher_wake(MTM_WORKER_APPLIER, label->database.oid);
		}
	}
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
		new_labels = NIL;

	mtm_db_keys_transaction(event);
	mtm_db_files_transaction(event);
	mtm_db_install_transaction(event);
}

void
mtm_db_commands_init(void)
{
	mtm_db_users_init();
	mtm_db_keys_init();
}
