/*-------------------------------------------------------------------------
 *
 * words.c
 *		Reduces statements, function bodies and the names of objects to hashes of words.
 *
 * Text that contains the first word of a name is assumed to refer to that object.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_statistic_ext.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "overlap_private.h"

/* Of a word: a long name is cut, wherever a character ends */
#define WORD_BYTES		48

static bool
is_in_word(unsigned char c)
{
	return c == '_' || IS_HIGHBIT_SET(c) || (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

/*
 * The hash of the next one, and *text behind it; MTM_WORD_ALL: there is none.  Quotes do not count, for a
 * string may hold a name; nor does the case, which beyond ASCII depends on the encoding.
 */
uint32
mtm_next_word(const char **text)
{
	const unsigned char *p = (const unsigned char *) *text;
	uint32		hash = 2166136261U;

	while (*p != '\0' && !is_in_word(*p))
		p++;
	if (*p == '\0')
		return MTM_WORD_ALL;
	for (int n = 0; is_in_word(*p); n++, p++)
	{
		if (n < WORD_BYTES && (!IS_HIGHBIT_SET(*p) || pg_database_encoding_max_length() > 1))
			hash = (hash ^ pg_ascii_tolower(*p)) * 16777619U;
	}
	*text = (const char *) p;
	return hash > MTM_WORD_NOTHING ? hash : MTM_WORD_NOTHING + 1;
}

uint32
mtm_first_word(const char *name)
{
	return name != NULL ? mtm_next_word(&name) : MTM_WORD_ALL;
}

bool
mtm_class_has_words(Oid class)
{
	return class == AuthIdRelationId || class == CollationRelationId || class == NamespaceRelationId ||
		class == ProcedureRelationId || class == RelationRelationId || class == StatisticExtRelationId || class == TypeRelationId;
}

bool
mtm_words_of_object(const ObjectAddress *object, MtmChangedName *name)
{
	int			cache;
	AttrNumber	schema;
	HeapTuple	tuple;
	bool		isnull;

	if (!mtm_class_has_words(object->classId))
		return false;
	cache = get_object_catcache_oid(object->classId);
	schema = get_object_attnum_namespace(object->classId);
	tuple = SearchSysCache1(cache, ObjectIdGetDatum(object->objectId));
	if (!HeapTupleIsValid(tuple))
		return false;
	name->name = mtm_first_word(DatumGetCString(SysCacheGetAttr(cache, tuple, get_object_attnum_name(object->classId), &isnull)));
	name->schema = schema == InvalidAttrNumber ? MTM_WORD_ALL :
		mtm_first_word(get_namespace_name(DatumGetObjectId(SysCacheGetAttr(cache, tuple, schema, &isnull))));
	ReleaseSysCache(tuple);
	return true;
}
