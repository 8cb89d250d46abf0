/*-------------------------------------------------------------------------
 *
 * failures.c
 *		The list of triggers and indexes that have failed in this node's appliers.
 *
 * It is kept in shared memory and in a file, not in a table: it must survive the abort of the
 * transaction, be writable by a process that is exiting, and never make an applier wait for a lock.
 *
 * F1. A trigger stays in the list until the administrator clears it, or the list overflows.
 * F2. An index that lacks a row must not become valid.  Its entry is therefore on disk before the
 *	   row commits, and stays until the index is dropped or rebuilt.
 * F3. If indexes alone overflow the list, every invalid index is assumed to lack a row until
 *	   its database has none.
 * F4. There is one list, but a process sees and changes only the entries of its own database.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/pg_index.h"
#include "commands/dbcommands.h"
#include "mb/pg_wchar.h"
#include "port/pg_crc32c.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "base/launcher/launcher.h"
#include "shield_private.h"

#define AREA_NAME		"multimaster apply failures"
#define STATE_FILE		MTM_DIRECTORY "/failures"
/* Items have no database in the first version, which is written as long as all belong to the home */
#define HOME_VERSION	1
#define FILE_VERSION	2
#define MAX_FAILURES	200
/* Repeated failures of an object are logged and saved only this often */
#define REPEAT_MS		60000

PG_FUNCTION_INFO_V1(mtm_apply_failures);
PG_FUNCTION_INFO_V1(mtm_clear_apply_failures);

typedef struct Failure
{
	MtmShielded	object;
	int			node;			/* a copy of a node has the file of its source */
	int			sqlerrcode;
	int64		failed;
	int64		skipped;
	TimestampTz first_at;
	TimestampTz last_at;
	char		message[256];
	/* On the lease clock; reset by a restart */
	uint64		quiet_until_ms;
	uint64		suspended_until_ms;

	MtmDatabaseId database;
} Failure;

/* The file holds this up to the last item in use */
typedef struct FailureList
{
	uint32		version;
	pg_crc32c	crc;			/* of the items */
	int			n;
	bool		lost_indexes;	/* F3 */
	Failure		item[MAX_FAILURES]; /* oldest first */
} FailureList;

typedef struct Shared
{
	LWLock	   *lock;			/* protects all; reads without it are only hints */
	FailureList list;
	bool		unsaved;
	FailureList image;			/* of the file; an exiting process could not allocate it */
	int			n_complete;		/* F3: the databases that have had no invalid index since the overflow */
	MtmDatabaseId complete[MTM_MAX_DATABASES + 1];
	MtmShielded	exited_in;
	Oid			exited_database;
	uint64		exited_ms;
	int			exits;
} Shared;

static Shared *shared = NULL;

static const char *const kind_names[] = {
	[MTM_SHIELDED_TRIGGER] = "trigger",
	[MTM_SHIELDED_EVENT_TRIGGER] = "event trigger",
	[MTM_SHIELDED_INDEX] = "index",
};

/* ---- the file ---- */

static size_t
item_size(const FailureList *list)
{
	return list->version == HOME_VERSION ? offsetof(Failure, database) : sizeof(Failure);
}

static size_t
used_size(const FailureList *list)
{
	return offsetof(FailureList, item) + list->n * item_size(list);
}

static pg_crc32c
checksum(const FailureList *list)
{
	pg_crc32c	crc;

	INIT_CRC32C(crc);
	COMP_CRC32C(crc, list->item, list->n * item_size(list));
	FIN_CRC32C(crc);
	return crc;
}

/* With the lock held exclusively */
static void
save(int elevel)
{
	const FailureList *list = &shared->list;
	FailureList *image = &shared->image;

	shared->unsaved = true;
	image->version = HOME_VERSION;
	image->n = list->n;
	image->lost_indexes = list->lost_indexes;
	for (int i = 0; i < list->n; i++)
	{
		if (list->item[i].database != MTM_DB_HOME)
			image->version = FILE_VERSION;
	}
	for (int i = 0; i < list->n; i++)
		memcpy((char *) image->item + i * item_size(image), &list->item[i], item_size(image));
	image->crc = checksum(image);
	if (mtm_write_file(STATE_FILE, image, used_size(image), elevel))
		shared->unsaved = false;
}

static void
load(void)
{
	FailureList *list = &shared->image;
	FILE	   *file = AllocateFile(STATE_FILE, PG_BINARY_R);
	size_t		size = 0;

	if (file == NULL && errno == ENOENT)
		return;
	if (file != NULL)
	{
		size = fread(list, 1, sizeof(*list), file);
		FreeFile(file);
	}
	if ((list->version != HOME_VERSION && list->version != FILE_VERSION) || list->n < 0 || list->n > MAX_FAILURES ||
		size != used_size(list) || !EQ_CRC32C(list->crc, checksum(list)))
	{
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("ignoring file \"%s\", which is damaged or cannot be read", STATE_FILE),
				 errhint("Drop any invalid indexes.  Earlier failures of triggers are in the server log.")));
		list->n = 0;
		list->lost_indexes = true;
	}
	shared->list.n = list->n;
	shared->list.lost_indexes = list->lost_indexes;
	for (int i = 0; i < list->n; i++)
	{
		Failure    *failure = memcpy(&shared->list.item[i], (char *) list->item + i * item_size(list), item_size(list));

		failure->quiet_until_ms = failure->suspended_until_ms = 0;
	}
}

static void
area_init(void *memory)
{
	shared = memset(memory, 0, sizeof(Shared));
	shared->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	shared->list.version = FILE_VERSION;
	load();
}

void
mtm_failures_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Shared), 0, area_init);
	mtm_shared_locks_add(AREA_NAME, 1);
}

/* ---- the list; these need the lock ---- */

static bool
is_same(const MtmShielded *a, const MtmShielded *b)
{
	return a->kind == b->kind && a->oid == b->oid;
}

static Failure *
find(const MtmShielded *object)
{
	const MtmDatabaseId database = mtm_db_id();

	for (int i = 0; i < shared->list.n; i++)
	{
		if (is_same(&shared->list.item[i].object, object) && shared->list.item[i].database == database)
			return &shared->list.item[i];
	}
	return NULL;
}

static void
forget(Failure *failure)
{
	shared->list.n--;
	memmove(failure, failure + 1, (shared->list.item + shared->list.n - failure) * sizeof(Failure));
	shared->unsaved = true;
}

/* F3 */
static bool
has_lost_indexes(MtmDatabaseId database)
{
	for (int i = 0; i < shared->n_complete; i++)
	{
		if (shared->complete[i] == database)
			return false;
	}
	return shared->list.lost_indexes;
}

static bool
forget_oldest_trigger(bool any_database)
{
	for (int i = 0; i < shared->list.n; i++)
	{
		if (shared->list.item[i].object.kind != MTM_SHIELDED_INDEX && (any_database || shared->list.item[i].database == mtm_db_id()))
		{
			forget(&shared->list.item[i]);
			return true;
		}
	}
	return false;
}

static Failure *
add(void)
{
	if (shared->list.n == MAX_FAILURES && !forget_oldest_trigger(true))
	{
		shared->n_complete = 0;
		shared->list.lost_indexes = true;
		forget(&shared->list.item[0]);
	}
	Assert(shared->list.n < MAX_FAILURES);
	shared->list.item[shared->list.n] = (Failure) {.first_at = GetCurrentTimestamp(),.database = mtm_db_id()};
	return &shared->list.item[shared->list.n++];
}

/* ---- for the appliers ---- */

static const char *
table_name(const MtmShielded *object)
{
	return quote_qualified_identifier(NameStr(object->nspname), NameStr(object->relname));
}

void
mtm_failure_report(const MtmShielded *object, int sqlerrcode, const char *message)
{
	bool		is_index = object->kind == MTM_SHIELDED_INDEX;
	uint64		now_ms = mtm_lease_clock_ms();
	Failure    *failure;
	bool		was_given_up;
	bool		is_news;

	if (message == NULL)
		message = "unknown error";
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	failure = find(object);
	if (failure == NULL)
		failure = add();
	was_given_up = is_index && failure->object.ran_on_origin;
	failure->object = *object;
	failure->object.ran_on_origin |= was_given_up;
	shared->unsaved |= is_index && object->ran_on_origin;
	failure->node = mtm_my_id();
	failure->sqlerrcode = sqlerrcode;
	failure->failed++;
	failure->last_at = GetCurrentTimestamp();
	strlcpy(failure->message, message, pg_mbcliplen(message, strlen(message), sizeof(failure->message) - 1) + 1);
	is_news = now_ms >= failure->quiet_until_ms;
	if (is_news)
		failure->quiet_until_ms = now_ms + REPEAT_MS;
	if (is_news || (is_index && shared->unsaved))
		save(is_index ? ERROR : LOG);	/* F2 */
	mtm_divergence_set_apply_failures(shared->list.n);
	LWLockRelease(shared->lock);

	if (is_news)
		ereport(WARNING,
				(errcode(sqlerrcode),
				 errmsg("%s \"%s\" failed for a transaction from another node: %s",
						kind_names[object->kind], NameStr(object->name), message),
				 errdetail("The transaction is applied without it."),
				 is_index ? errhint("The index is invalid on this node.  Drop or rebuild it.") :
				 errhint("See mtm.apply_failures() on this node.")));
}

void
mtm_failure_suspend(const MtmShielded *object, uint64 ms)
{
	Failure    *failure;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	failure = find(object);
	if (failure != NULL)
		failure->suspended_until_ms = object->kind == MTM_SHIELDED_INDEX ? PG_UINT64_MAX : mtm_lease_clock_ms() + ms;
	LWLockRelease(shared->lock);
}

bool
mtm_failure_skips(const MtmShielded *object)
{
	Failure    *failure;
	bool		skips;

	if (shared->list.n == 0)
		return false;
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	failure = find(object);
	skips = failure != NULL && mtm_lease_clock_ms() < failure->suspended_until_ms;
	if (skips)
		failure->skipped++;
	LWLockRelease(shared->lock);
	return skips;
}

int
mtm_failure_count_exit(const MtmShielded *object)
{
	uint64		now_ms = mtm_lease_clock_ms();
	int			exits;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	if (!is_same(&shared->exited_in, object) || shared->exited_database != MyDatabaseId || now_ms > shared->exited_ms + REPEAT_MS)
		shared->exits = 0;
	shared->exited_in = *object;
	shared->exited_database = MyDatabaseId;
	shared->exited_ms = now_ms;
	exits = ++shared->exits;
	LWLockRelease(shared->lock);
	return exits;
}

/* ---- indexes ---- */

void
mtm_failure_report_index(Oid index, const ErrorData *error)
{
	MtmShielded	object;

	mtm_shield_describe(&object, MTM_SHIELDED_INDEX, index, get_rel_name(index), IndexGetRelation(index, false));
	mtm_failure_report(&object, error->sqlerrcode, error->message);
}

/* Reports a valid index that the current transaction marks invalid */
void
mtm_failure_give_up_index(const MtmFailingIndex *suspect, const ErrorData *error)
{
	MtmShielded	object;

	mtm_shield_describe(&object, MTM_SHIELDED_INDEX, suspect->index, get_rel_name(suspect->index), suspect->table);
	object.ran_on_origin = true;
	mtm_failure_report(&object, error->sqlerrcode, error->message);
	if (suspect->struck_out)
		mtm_failure_suspend(&object, 0);
}

/* Has an applier marked the index invalid?  Other nodes may then still rely on it, unlike on one that is being built or dropped. */
bool
mtm_index_is_given_up(Relation index)
{
	const MtmShielded object = {.kind = MTM_SHIELDED_INDEX,.oid = RelationGetRelid(index)};
	Form_pg_index form = index->rd_index;
	Failure    *failure;
	bool		given_up;

	if (form->indisvalid || index->rd_rel->relkind != RELKIND_INDEX)
		return false;
	/* these are never invalid otherwise, which holds even if the list was lost */
	if (form->indisprimary || form->indisreplident || form->indisexclusion)
		return true;
	LWLockAcquire(shared->lock, LW_SHARED);
	failure = find(&object);
	given_up = failure != NULL && failure->object.ran_on_origin;
	LWLockRelease(shared->lock);
	return given_up;
}

char *
mtm_index_failure(Oid index)
{
	MtmShielded	object = {.kind = MTM_SHIELDED_INDEX,.oid = index};
	Failure    *failure;
	char	   *message;

	LWLockAcquire(shared->lock, LW_SHARED);
	failure = find(&object);
	message = failure != NULL ? pstrdup(failure->message) :
		has_lost_indexes(mtm_db_id()) ? pstrdup("the list of failed indexes is incomplete until all invalid indexes are dropped") : NULL;
	LWLockRelease(shared->lock);
	return message;
}

/* ---- for the administrator ---- */

/* Finds the index in the list that has n others before it, in any database */
bool
mtm_failed_index(int n, MtmShielded *index, Oid *database)
{
	MtmDatabaseId id = MTM_DB_HOME;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < shared->list.n && n >= 0; i++)
	{
		*index = shared->list.item[i].object;
		id = shared->list.item[i].database;
		n -= index->kind == MTM_SHIELDED_INDEX;
	}
	LWLockRelease(shared->lock);
	*database = mtm_db_oid(id);
	return n < 0;
}

static FailureList *
copy_list(void)
{
	FailureList *list = palloc(sizeof(FailureList));

	LWLockAcquire(shared->lock, LW_SHARED);
	memcpy(list, &shared->list, used_size(&shared->list));
	LWLockRelease(shared->lock);
	return list;
}

static bool
is_obsolete_index(const Failure *failure)
{
	HeapTuple	tuple;
	bool		valid;

	if (failure->database != mtm_db_id() || failure->object.kind != MTM_SHIELDED_INDEX)
		return false;
	tuple = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(failure->object.oid));
	if (!HeapTupleIsValid(tuple))
		return true;
	valid = ((Form_pg_index) GETSTRUCT(tuple))->indisvalid;
	ReleaseSysCache(tuple);
	return valid;
}

static bool
has_invalid_indexes(void)
{
	Relation	catalog = table_open(IndexRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;
	bool		found = false;

	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
		found = !((Form_pg_index) GETSTRUCT(tuple))->indisvalid;
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

/* Only its own applier can examine a database's indexes, and it may not be running */
static void
have_examined(MtmDatabaseId database)
{
	if (mtm_db_is_home() && database != MTM_DB_HOME)
		mtm_launcher_wake(MTM_WORKER_APPLIER, mtm_db_oid(database));
}

/* What needs no catalog.  With the lock held exclusively. */
static void
review_all_databases(void)
{
	bool		lost_indexes = false;
	ListCell   *lc;

	for (int i = shared->list.n - 1; i >= 0; i--)
	{
		Failure    *failure = &shared->list.item[i];
		const bool	is_index = failure->object.kind == MTM_SHIELDED_INDEX;

		if (!OidIsValid(mtm_db_oid(failure->database)) || (!is_index && failure->node != mtm_my_id()))
			forget(failure);
		else if (is_index)
			have_examined(failure->database);
	}
	foreach(lc, shared->list.lost_indexes ? mtm_db_list() : NIL)
	{
		const MtmDatabaseId database = mtm_db_by_oid(lfirst_oid(lc)).id;

		if (has_lost_indexes(database))
		{
			lost_indexes = true;
			have_examined(database);
		}
	}
	shared->unsaved |= shared->list.lost_indexes != lost_indexes;
	shared->list.lost_indexes = lost_indexes;
}

void
mtm_failures_publish(void)
{
	FailureList *list;
	bool		complete_again = has_lost_indexes(mtm_db_id()) && !has_invalid_indexes();

	if (shared->list.n == 0 && !shared->unsaved && !shared->list.lost_indexes)
		return;
	list = copy_list();
	AcceptInvalidationMessages();
	for (int i = 0; i < list->n; i++)
	{
		Failure    *failure;

		if (!is_obsolete_index(&list->item[i]))
			continue;
		LWLockAcquire(shared->lock, LW_EXCLUSIVE);
		failure = find(&list->item[i].object);
		if (failure != NULL)
			forget(failure);
		LWLockRelease(shared->lock);
	}
	pfree(list);
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	if (complete_again && shared->n_complete < lengthof(shared->complete))
		shared->complete[shared->n_complete++] = mtm_db_id();
	review_all_databases();
	if (shared->unsaved)
		save(DEBUG1);
	mtm_divergence_set_apply_failures(shared->list.n);
	LWLockRelease(shared->lock);
}

Datum
mtm_apply_failures(PG_FUNCTION_ARGS)
{
	FailureList *list;
	List	   *others = NIL;
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	list = copy_list();
	for (const Failure *f = list->item; f < list->item + list->n; f++)
	{
		/* its texts may be in another encoding */
		if (f->database != mtm_db_id())
		{
			others = list_append_unique_oid(others, mtm_db_oid(f->database));
			continue;
		}
		mtm_row_text(&row, "kind", kind_names[f->object.kind]);
		mtm_row_text(&row, "name", NameStr(f->object.name));
		if (f->object.kind != MTM_SHIELDED_EVENT_TRIGGER)
			mtm_row_text(&row, "relation", table_name(&f->object));
		mtm_row_bigint(&row, "failed", f->failed);
		mtm_row_bigint(&row, "skipped", f->skipped);
		mtm_row_bool(&row, "suspended", mtm_lease_clock_ms() < f->suspended_until_ms);
		mtm_row_set(&row, "first_failed_at", TimestampTzGetDatum(f->first_at));
		mtm_row_set(&row, "last_failed_at", TimestampTzGetDatum(f->last_at));
		mtm_row_text(&row, "sqlstate", unpack_sql_state(f->sqlerrcode));
		mtm_row_text(&row, "message", f->message);
		mtm_rows_add(&row);
	}
	foreach(lc, others)
	{
		const char *name = get_database_name(lfirst_oid(lc));

		if (name != NULL)
			ereport(NOTICE,
					(errmsg("triggers or indexes have failed in database \"%s\"", name),
					 errhint("Call mtm.apply_failures() in that database.")));
	}
	return (Datum) 0;
}

Datum
mtm_clear_apply_failures(PG_FUNCTION_ARGS)
{
	int			n = 0;

	mtm_require_loaded();
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	while (forget_oldest_trigger(false))
		n++;
	mtm_divergence_set_apply_failures(shared->list.n);
	if (shared->unsaved)
		save(ERROR);
	LWLockRelease(shared->lock);
	PG_RETURN_INT32(n);
}
