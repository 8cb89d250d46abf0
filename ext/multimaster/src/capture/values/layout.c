/*-------------------------------------------------------------------------
 *
 * layout.c
 *		Decides how the values of a type are packed.
 *
 * An image can be copied only if it contains no OID of an object that users created.  The
 * catalogs do not say that of a base type, so it is inferred from the input function.  The
 * reader does not depend on this decision, so the list of libraries can grow in any release.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "value_private.h"

/* Libraries whose types contain only numbers and strings */
static const char *const portable_libraries[] = {
	"_int", "cube", "hstore", "isn", "ltree", "seg",
	"hll", "ip4r", "pg_sphere", "postgis-3", "postgis_raster-3", "semver", "tdigest", "unit", "vector"
};

static HTAB *layouts = NULL;
static bool layouts_valid = false;

bool
mtm_type_is_object_name(Oid type)
{
	switch (type)
	{
		case REGPROCOID:
		case REGPROCEDUREOID:
		case REGOPEROID:
		case REGOPERATOROID:
		case REGCLASSOID:
		case REGTYPEOID:
		case REGROLEOID:
		case REGNAMESPACEOID:
		case REGCONFIGOID:
		case REGDICTIONARYOID:
		case REGCOLLATIONOID:
		case ACLITEMOID:
			return true;
		default:
			return false;
	}
}

static bool
is_portable_builtin(Oid type)
{
	return type < FirstUnpinnedObjectId && get_typtype(type) == TYPTYPE_BASE && !mtm_type_is_object_name(type);
}

static bool
is_portable_library(const char *path)
{
	const char *slash = strrchr(path, '/');

	for (size_t i = 0; i < lengthof(portable_libraries); i++)
	{
		if (strcmp(slash != NULL ? slash + 1 : path, portable_libraries[i]) == 0)
			return true;
	}
	return false;
}

static bool
makes_portable_images(Oid input)
{
	HeapTuple	tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(input));
	bool		portable = false;
	bool		isnull;
	Oid			language;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for function %u", input);
	language = ((Form_pg_proc) GETSTRUCT(tuple))->prolang;
	if (language == INTERNALlanguageId)
	{
		/* a built-in type under another name, such as citext */
		Datum		name = SysCacheGetAttr(PROCOID, tuple, Anum_pg_proc_prosrc, &isnull);
		Oid			builtin = fmgr_internal_function(TextDatumGetCString(name));

		portable = OidIsValid(builtin) && is_portable_builtin(get_func_rettype(builtin));
	}
	else if (language == ClanguageId)
	{
		Datum		path = SysCacheGetAttr(PROCOID, tuple, Anum_pg_proc_probin, &isnull);

		portable = !isnull && is_portable_library(TextDatumGetCString(path));
	}
	ReleaseSysCache(tuple);
	return portable;
}

static MtmPart
choose_part(Form_pg_type form, Oid *inner)
{
	switch (form->typtype)
	{
		case TYPTYPE_ENUM:
			return MTM_PART_TEXT;
		case TYPTYPE_COMPOSITE:
			return MTM_PART_ROW;
		case TYPTYPE_RANGE:
			*inner = get_range_subtype(form->oid);
			return MTM_PART_RANGE;
		case TYPTYPE_MULTIRANGE:
			*inner = get_multirange_range(form->oid);
			return MTM_PART_MULTIRANGE;
		default:
			break;
	}
	if (mtm_type_is_object_name(form->oid))
		return MTM_PART_NAME;
	if (OidIsValid(form->typelem) && get_array_type(form->typelem) == form->oid)
	{
		*inner = form->typelem;
		return is_portable_builtin(*inner) ? MTM_PART_IMAGE : MTM_PART_ARRAY;
	}
	return form->typlen >= -1 && makes_portable_images(form->typinput) ? MTM_PART_IMAGE : MTM_PART_TEXT;
}

static MtmTypeLayout
look_up(Oid type)
{
	MtmTypeLayout layout = {.type = type,.base = getBaseType(type)};
	HeapTuple	tuple = SearchSysCache1(TYPEOID, ObjectIdGetDatum(layout.base));
	Form_pg_type form;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for type %u", layout.base);
	form = (Form_pg_type) GETSTRUCT(tuple);
	layout.part = choose_part(form, &layout.inner);
	layout.is_enum = form->typtype == TYPTYPE_ENUM;
	layout.len = form->typlen;
	layout.byval = form->typbyval;
	layout.align = form->typalign;
	layout.input = form->typinput;
	layout.output = form->typoutput;
	layout.send = form->typsend;
	layout.ioparam = getTypeIOParam(tuple);
	ReleaseSysCache(tuple);
	return layout;
}

static void
invalidate(Datum arg, int cacheid, uint32 hashvalue)
{
	layouts_valid = false;
}

/* Returns a copy, because the cache can be discarded while the caller recurses */
MtmTypeLayout
mtm_type_layout(Oid type)
{
	MtmTypeLayout *cached;
	MtmTypeLayout layout;

	if (!layouts_valid)
	{
		HASHCTL		ctl = {.keysize = sizeof(Oid),.entrysize = sizeof(MtmTypeLayout)};
		HTAB	   *empty = hash_create("multimaster type layouts", 16, &ctl, HASH_ELEM | HASH_BLOBS);

		if (layouts == NULL)
			CacheRegisterSyscacheCallback(TYPEOID, invalidate, (Datum) 0);
		else
			hash_destroy(layouts);
		layouts = empty;
		layouts_valid = true;
	}
	cached = hash_search(layouts, &type, HASH_FIND, NULL);
	if (cached != NULL)
		return *cached;
	layout = look_up(type);
	*(MtmTypeLayout *) hash_search(layouts, &type, HASH_ENTER, NULL) = layout;
	return layout;
}
