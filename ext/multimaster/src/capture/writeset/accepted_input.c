/*-------------------------------------------------------------------------
 *
 * accepted_input.c
 *		Reads the text of a value that its origin has accepted.
 *
 * The input functions of domains, and of arrays, ranges and composite types that
 * contain domains, check constraints.  A row that is there may not satisfy them:
 * they were added NOT VALID, or depend on the time or on a setting.  The origin
 * does not look at them when another column of the row is updated, so neither
 * may we.
 *
 * There is no switch for it.  Domain input functions take the constraints from
 * the type cache; so they are taken out of it for the time of the call.
 *
 * A1. The call is made with an FmgrInfo of its own, which remembers nothing.
 * A2. An invalidation during the call loads the constraints again.  Then the new
 *	   ones stay, the old ones are not freed, and the value may be refused: the
 *	   applier tries again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/typcache.h"

#include "capture.h"

typedef struct Suspended
{
	TypeCacheEntry *entry;
	struct DomainConstraintCache *constraints;
} Suspended;

/* Domains whose input functions that of the type calls */
static List *
add_domains(List *domains, Oid type)
{
	Oid			element;

	check_stack_depth();
	element = get_element_type(type);
	if (OidIsValid(element))
		return add_domains(domains, element);
	switch (get_typtype(type))
	{
		case TYPTYPE_DOMAIN:
			return add_domains(list_append_unique_oid(domains, type), getBaseType(type));
		case TYPTYPE_RANGE:
			return add_domains(domains, get_range_subtype(type));
		case TYPTYPE_MULTIRANGE:
			return add_domains(domains, get_multirange_range(type));
		case TYPTYPE_COMPOSITE:
			{
				TupleDesc	desc = lookup_rowtype_tupdesc_copy(type, -1);

				for (int i = 0; i < desc->natts; i++)
				{
					Form_pg_attribute att = TupleDescAttr(desc, i);

					if (!att->attisdropped)
						domains = add_domains(domains, att->atttypid);
				}
				FreeTupleDesc(desc);
				return domains;
			}
		default:
			return domains;
	}
}

static Suspended *
suspend(List *domains)
{
	Suspended  *suspended = palloc(sizeof(Suspended) * list_length(domains));
	ListCell   *lc;

	/* all are loaded before the first is suspended (A2) */
	foreach(lc, domains)
		(void) lookup_type_cache(lfirst_oid(lc), TYPECACHE_DOMAIN_CONSTR_INFO);
	foreach(lc, domains)
	{
		Suspended  *s = &suspended[foreach_current_index(lc)];

		s->entry = lookup_type_cache(lfirst_oid(lc), TYPECACHE_DOMAIN_CONSTR_INFO);
		s->constraints = s->entry->domainData;
	}
	for (int i = 0; i < list_length(domains); i++)
		suspended[i].entry->domainData = NULL;
	return suspended;
}

static void
resume(Suspended *suspended, int n)
{
	for (int i = 0; i < n; i++)
	{
		if (suspended[i].entry->domainData == NULL)
			suspended[i].entry->domainData = suspended[i].constraints;
	}
}

Datum
mtm_accepted_input(Oid type, int32 typmod, char *text)
{
	List	   *domains = add_domains(NIL, type);
	Suspended  *suspended;
	Datum		value;
	Oid			input;
	Oid			ioparam;

	getTypeInputInfo(type, &input, &ioparam);
	if (domains == NIL)
		return OidInputFunctionCall(input, text, ioparam, typmod);

	suspended = suspend(domains);
	PG_TRY();
	{
		value = OidInputFunctionCall(input, text, ioparam, typmod);
	}
	PG_FINALLY();
	{
		resume(suspended, list_length(domains));
	}
	PG_END_TRY();
	pfree(suspended);
	list_free(domains);
	return value;
}
