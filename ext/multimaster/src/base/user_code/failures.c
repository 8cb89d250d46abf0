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
 *	   there are none.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/pg_index.h"
#include "mb/pg_wchar.h"
#include "port/pg_crc32c.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "shield_private.h"

#define AREA_NAME		"multimaster apply failures"
#define STATE_FILE		MTM_DIRECTORY "/failures"
#define FILE_VERSION	1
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
	MtmShielded	exited_in;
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
used_size(const FailureList *list)
{
	return offsetof(FailureList, item) + list->n * sizeof(Failure);
}

static pg_crc32c
checksum(const FailureList *list)
{
	pg_crc32c	crc;

	INIT_CRC32C(crc);
	COMP_CRC32C(crc, list->item, list->n * sizeof(Failure));
	FIN_CRC32C(crc);
	return crc;
}

/* With the lock held exclusively */
static void
save(int elevel)
{
	shared->unsaved = true;
	shared->list.version = FILE_VERSION;
	shared->list.crc = checksum(&shared->list);
	if (mtm_write_file(STATE_FILE, &shared->list, used_size(&shared->list), elevel))
		shared->unsaved = false;
}

static void
load(FailureList *list)
{
	FILE	   *file = AllocateFile(STATE_FILE, PG_BINARY_R);
	size_t		size = 0;

	if (file == NULL && errno == ENOENT)
		return;
	if (file != NULL)
	{
		size = fread(list, 1, sizeof(*list), file);
		FreeFile(file);
	}
	if (list->version != FILE_VERSION || list->n < 0 || list->n > MAX_FAILURES || size != used_size(list) ||
		!EQ_CRC32C(list->crc, checksum(list)))
	{
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("ignoring file \"%s\", which is damaged or cannot be read", STATE_FILE),
				 errhint("Drop any invalid indexes.  Earlier failures of triggers are in the server log.")));
		list->n = 0;
		list->lost_indexes = true;
	}
	for (int i = 0; i < list->n; i++)
		list->item[i].quiet_until_ms = list->item[i].suspended_until_ms = 0;
}

static void
area_init(void *memory)
{
	shared = memset(memory, 0, sizeof(Shared));
	shared->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	load(&shared->list);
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
	for (int i = 0; i < shared->list.n; i++)
	{
		if (is_same(&shared->list.item[i].object, object))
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

static bool
forget_oldest_trigger(void)
{
	for (int i = 0; i < shared->list.n; i++)
	{
		if (shared->list.item[i].object.kind != MTM_SHIELDED_INDEX)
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
	if (shared->list.n == MAX_FAILURES && !forget_oldest_trigger())
	{
		shared->list.lost_indexes = true;
		forget(&shared->list.item[0]);
	}
	Assert(shared->list.n < MAX_FAILURES);
	shared->list.item[shared->list.n] = (Failure) {.first_at = GetCurrentTimestamp()};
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
	bool		is_news;

	if (message == NULL)
		message = "unknown error";
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	failure = find(object);
	if (failure == NULL)
		failure = add();
	failure->object = *object;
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
		failure->suspended_until_ms = mtm_lease_clock_ms() + ms;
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
	if (!is_same(&shared->exited_in, object) || now_ms > shared->exited_ms + REPEAT_MS)
		shared->exits = 0;
	shared->exited_in = *object;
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

char *
mtm_index_failure(Oid index)
{
	MtmShielded	object = {.kind = MTM_SHIELDED_INDEX,.oid = index};
	Failure    *failure;
	char	   *message;

	LWLockAcquire(shared->lock, LW_SHARED);
	failure = find(&object);
	message = failure != NULL ? pstrdup(failure->message) :
		shared->list.lost_indexes ? pstrdup("the list of failed indexes is incomplete until all invalid indexes are dropped") : NULL;
	LWLockRelease(shared->lock);
	return message;
}

/* ---- for the administrator ---- */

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
is_obsolete(const Failure *failure)
{
	HeapTuple	tuple;
	bool		valid;

	if (failure->object.kind != MTM_SHIELDED_INDEX)
		return failure->node != mtm_my_id();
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

void
mtm_failures_publish(void)
{
	FailureList *list;
	bool		complete_again = shared->list.lost_indexes && !has_invalid_indexes();

	if (shared->list.n == 0 && !shared->unsaved && !complete_again)
		return;
	list = copy_list();
	AcceptInvalidationMessages();
	for (int i = 0; i < list->n; i++)
	{
		Failure    *failure;

		if (!is_obsolete(&list->item[i]))
			continue;
		LWLockAcquire(shared->lock, LW_EXCLUSIVE);
		failure = find(&list->item[i].object);
		if (failure != NULL)
			forget(failure);
		LWLockRelease(shared->lock);
	}
	pfree(list);
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	if (complete_again)
		shared->list.lost_indexes = false;
	if (shared->unsaved || complete_again)
		save(DEBUG1);
	mtm_divergence_set_apply_failures(shared->list.n);
	LWLockRelease(shared->lock);
}

Datum
mtm_apply_failures(PG_FUNCTION_ARGS)
{
	FailureList *list;
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	list = copy_list();
	for (const Failure *f = list->item; f < list->item + list->n; f++)
	{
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
	return (Datum) 0;
}

Datum
mtm_clear_apply_failures(PG_FUNCTION_ARGS)
{
	int			n = 0;

	mtm_require_loaded();
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	while (forget_oldest_trigger())
		n++;
	mtm_divergence_set_apply_failures(shared->list.n);
	if (shared->unsaved)
		save(ERROR);
	LWLockRelease(shared->lock);
	PG_RETURN_INT32(n);
}
