/*-------------------------------------------------------------------------
 *
 * describe.c
 *		Turning the collected objects into the facts of a digest.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_class.h"
#include "common/hashfn.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "result_private.h"

/* A longer value is represented by its beginning and a hash.  This is part of the format. */
#define VALUE_BYTES		64

typedef struct Target
{
	MtmDigest  *digest;
	MemoryContext context;		/* of the digest */
	Oid			class_id;
	bool		binding;		/* false: no fact counts as changed */
	bool		missing_values; /* do they matter? */
} Target;

int
mtm_digest_settings(void)
{
	static const MtmBackgroundSetting settings[] = {
		{"search_path", "pg_catalog, pg_temp"},
		{"DateStyle", "ISO, YMD"},
		{"IntervalStyle", "postgres"},
		{"TimeZone", "GMT"},
		{"bytea_output", "hex"},
		{"extra_float_digits", "3"},
		{"lc_monetary", "C"},
		{"quote_all_identifiers", "off"},
		{"standard_conforming_strings", "on"},
	};
	int			level = NewGUCNestLevel();

	for (int i = 0; i < lengthof(settings); i++)
		(void) set_config_option(settings[i].name, settings[i].value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE,
								 true, 0, false);
	return level;
}

static char *
abbreviate(const char *value)
{
	int			length = strlen(value);

	if (length <= VALUE_BYTES)
		return pstrdup(value);
	return psprintf("%.*s... (hash %016llx)", pg_mbcliplen(value, length, VALUE_BYTES), value,
					(unsigned long long) hash_bytes_extended((const unsigned char *) value, length, 0));
}

/* Consecutive facts are mostly about the same thing */
static const char *
share(const char *text, const char *last)
{
	return last != NULL && strcmp(text, last) == 0 ? last : pstrdup(text);
}

static void
add_fact(const MtmFact *fact, void *arg)
{
	const Target *target = arg;
	MtmDigest  *digest = target->digest;
	MtmFact		last = digest->facts != NIL ? ((MtmDigestFact *) llast(digest->facts))->fact : (MtmFact) {0};
	MemoryContext old;
	MtmDigestFact *copy;

	if (!target->missing_values && strcmp(fact->property, MTM_FACT_MISSING_VALUE) == 0)
		return;
	old = MemoryContextSwitchTo(target->context);
	copy = palloc(sizeof(MtmDigestFact));
	copy->class_id = target->class_id;
	copy->fact = (MtmFact) {
		.object = share(fact->object, last.object),
		.part = share(fact->part, last.part),
		.property = pstrdup(fact->property),
		.value = fact->value != NULL ? abbreviate(fact->value) : NULL,
		.changed = fact->changed && target->binding,
		.deparsed = fact->deparsed
	};
	digest->facts = lappend(digest->facts, copy);
	if (digest->names != NULL)
		appendStringInfo(digest->names, "%s %s %s ", copy->fact.object != last.object ? fact->object : "",
						 fact->property, fact->value != NULL ? fact->value : "");
	MemoryContextSwitchTo(old);
}

static void
add_facts(Target *target, Oid id, CommandId since)
{
	MtmFactSink sink = {add_fact, target, target->digest->salt};
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster object", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);

	/* for values that are stored out of line */
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_object_facts(&sink, target->class_id, id, since);
	PopActiveSnapshot();
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

void
mtm_digest_add_object(MtmDigest *digest, Oid class_id, Oid id)
{
	Target		target = {digest, CurrentMemoryContext, class_id};

	add_facts(&target, id, InvalidCommandId);
}

/* Are there replicated rows that take the value of a new column from the catalog? */
static bool
uses_missing_values(const MtmTouchedObject *object)
{
	Relation	rel;
	bool		has_pages;

	if (!object->columns || object->sent || !mtm_has_replicated_rows(object->id))
		return false;
	rel = table_open(object->id, AccessShareLock);
	has_pages = RelationGetNumberOfBlocks(rel) > 0;
	table_close(rel, AccessShareLock);
	return has_pages;
}

/* It may be the remains of a concurrent build, which other nodes need not have */
static bool
is_invalid_index(const MtmTouchedObject *object)
{
	return object->class_id == RelationRelationId && get_rel_relkind(object->id) == RELKIND_INDEX &&
		!get_index_isvalid(object->id);
}

void
mtm_digest_add_collected(MtmDigest *digest)
{
	HTAB	   *scopes = NULL;
	ListCell   *lc;

	foreach(lc, mtm_collection->objects)
	{
		const MtmTouchedObject *object = lfirst(lc);
		Target		target = {digest, CurrentMemoryContext, object->class_id};

		CHECK_FOR_INTERRUPTS();
		if (object->dropped != NULL && mtm_object_text(object->class_id, object->id) == NULL)
		{
			MtmFact		gone = {object->dropped, "", "", NULL,.changed = true};

			/* IF EXISTS and CASCADE may remove something here that the origin never had */
			target.binding = !mtm_am_applier || object->by_script;
			add_fact(&gone, &target);
		}
		else if (!mtm_object_is_local(&scopes, object->class_id, object->id))
		{
			target.binding = !is_invalid_index(object);
			target.missing_values = uses_missing_values(object);
			add_facts(&target, object->id, mtm_collection->since);
		}
	}
}

/* The lock is kept, so that no other writer can be ordered before this transaction */
char *
mtm_digest_checksum(Oid relid)
{
	Relation	rel = table_open(relid, ExclusiveLock);
	int64		checksum = mtm_table_checksum(rel, NIL);

	table_close(rel, NoLock);
	return psprintf("%016llx", (unsigned long long) checksum);
}
