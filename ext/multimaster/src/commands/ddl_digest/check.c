/*-------------------------------------------------------------------------
 *
 * check.c
 *		Comparing this node's result of a statement with the origin's digest.
 *
 * A difference is an ordinary error of the replayed transaction.  Before the
 * commit, it makes the transaction fail on its origin.  Afterwards it stops this
 * node, and no other.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/compat/server_version.h"
#include "result_private.h"

/* Not translated, because the origin recognizes it */
#define MISMATCH	"the statement has a different result"

/*
 * Only the primary message is certain to reach the origin.  Whoever reports it adds the remedy.
 * The versions come first, because a long message is truncated.
 */
static void
raise_mismatch(const MtmDigest *origin, const char *what, const char *how)
{
	const char *versions = origin->server_version == mtm_server_version() ? "" :
		psprintf(" (PostgreSQL is %s on the origin node, and %s on node %d)", mtm_server_version_text(origin->server_version),
				 mtm_server_version_text(mtm_server_version()), mtm_my_id());

	ereport(ERROR,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg_internal(MISMATCH "%s for %s: %s", versions, what, how)));
}

bool
mtm_result_is_mismatch(const char *message)
{
	return message != NULL && strncmp(message, MISMATCH, strlen(MISMATCH)) == 0;
}

/* ---- sorted lists of facts ---- */

static const MtmFact *
fact_in(const ListCell *cell)
{
	return &((const MtmDigestFact *) lfirst(cell))->fact;
}

static int
compare_keys(const MtmFact *a, const MtmFact *b)
{
	int			order = strcmp(a->object, b->object);

	if (order == 0)
		order = strcmp(a->part, b->part);
	return order != 0 ? order : strcmp(a->property, b->property);
}

/* An object may be dropped and created again, so absence sorts last and is overridden */
static int
compare_facts(const ListCell *a, const ListCell *b)
{
	int			order = compare_keys(fact_in(a), fact_in(b));

	return order != 0 ? order : (fact_in(a)->value == NULL) - (fact_in(b)->value == NULL);
}

/* The position of the first fact that is not less than the key */
static int
lower_bound(const List *facts, const MtmFact *key)
{
	int			low = 0;
	int			high = list_length(facts);

	while (low < high)
	{
		int			middle = low + (high - low) / 2;

		if (compare_keys(fact_in(list_nth_cell(facts, middle)), key) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* A property such as "parent" can have several values.  Prefers the one that the key has. */
static const MtmFact *
find_fact(const List *facts, const MtmFact *key)
{
	const MtmFact *first = NULL;

	for (int i = lower_bound(facts, key); i < list_length(facts); i++)
	{
		const MtmFact *fact = fact_in(list_nth_cell(facts, i));

		if (compare_keys(fact, key) != 0)
			break;
		if (key->value != NULL && fact->value != NULL && strcmp(key->value, fact->value) == 0)
			return fact;
		if (first == NULL)
			first = fact;
	}
	return first;
}

static bool
mentions_object(const List *facts, const char *object)
{
	MtmFact		key = {object, "", ""};
	int			i = lower_bound(facts, &key);

	return i < list_length(facts) && strcmp(fact_in(list_nth_cell(facts, i))->object, object) == 0;
}

/* ---- definitions ---- */

/* R2 */
static bool
is_binding(const MtmFact *fact, const MtmDigest *digest, const MtmDigest *other)
{
	if (!fact->changed || (fact->value == NULL && find_fact(digest->facts, fact)->value != NULL))
		return false;
	/* it is left out by a node that has no rows which use it */
	if (strcmp(fact->property, MTM_FACT_MISSING_VALUE) == 0)
		return find_fact(other->facts, fact) != NULL;
	if (digest->server_version / 10000 != other->server_version / 10000)
		return false;
	return !fact->deparsed || digest->server_version == other->server_version;
}

/*
 * Where the origin has changed something and this node has not, it may have been that way
 * here already.  Such objects have to be searched by name, which is the exception to R3.
 */
static void
add_untouched(MtmDigest *here, const MtmDigest *origin)
{
	List	   *wanted = NIL;
	List	   *classes = NIL;
	HTAB	   *scopes = NULL;
	ListCell   *lc;

	foreach(lc, origin->facts)
	{
		if (is_binding(fact_in(lc), origin, here) && find_fact(here->facts, fact_in(lc)) == NULL)
		{
			wanted = lappend(wanted, lfirst(lc));
			classes = list_append_unique_oid(classes, ((MtmDigestFact *) lfirst(lc))->class_id);
		}
	}
	foreach(lc, classes)
	{
		Oid			class_id = lfirst_oid(lc);
		ListCell   *id;

		foreach(id, mtm_objects_of_class(class_id))
		{
			const char *name;

			CHECK_FOR_INTERRUPTS();
			if (mtm_object_is_local(&scopes, class_id, lfirst_oid(id)))
				continue;
			name = mtm_object_text(class_id, lfirst_oid(id));
			if (name != NULL && mentions_object(wanted, name))
				mtm_digest_add_object(here, class_id, lfirst_oid(id));
		}
		/* the settings of the database and of all roles */
		if (class_id == AuthIdRelationId)
			mtm_digest_add_object(here, class_id, InvalidOid);
	}
	if (wanted != NIL)
		list_sort(here->facts, compare_facts);
}

static const char *
state_text(const MtmFact *key, const MtmFact *fact, bool at_origin)
{
	if (fact == NULL && at_origin)
		return "not written";
	if (fact == NULL || fact->value == NULL)
		return "absent";
	return key->property[0] == '\0' ? "present" : psprintf("\"%s\"", fact->value);
}

/* Checks that the changes in one digest hold in the other */
static void
check_changes(const MtmDigest *digest, const MtmDigest *other, bool of_origin)
{
	ListCell   *lc;

	foreach(lc, digest->facts)
	{
		const MtmFact *fact = fact_in(lc);
		const MtmFact *match;
		bool		same;

		CHECK_FOR_INTERRUPTS();
		if (!is_binding(fact, digest, other))
			continue;
		match = find_fact(other->facts, fact);
		if (fact->value != NULL)
			same = match != NULL && match->value != NULL && strcmp(fact->value, match->value) == 0;
		else if (match != NULL)
			same = match->value == NULL;
		else
			same = of_origin || fact->part[0] != '\0' || fact->property[0] != '\0';	/* else dropped only here */
		if (!same)
			raise_mismatch(of_origin ? digest : other,
						   psprintf("%s%s%s", fact->object, fact->part[0] != '\0' ? ", " : "", fact->part),
						   psprintf("%s%s is %s on the origin node, but %s on node %d",
									fact->property[0] != '\0' ? "its " : "it", fact->property,
									state_text(fact, of_origin ? fact : match, true),
									state_text(fact, of_origin ? match : fact, false), mtm_my_id()));
	}
}

/* ---- rows ---- */

static void
raise_different_rows(const MtmDigest *origin, const char *schema, const char *name)
{
	raise_mismatch(origin, psprintf("table %s", quote_qualified_identifier(schema, name)),
				   psprintf("its rows on node %d differ from those on the origin node", mtm_my_id()));
}

static void
check_tables(const MtmDigest *origin)
{
	List	   *only_here = mtm_result_noted_tables();
	ListCell   *lc;

	foreach(lc, origin->tables)
	{
		const MtmDigestTable *table = lfirst(lc);
		Oid			relid = get_relname_relid(table->name, get_namespace_oid(table->schema, true));

		if (!mtm_has_replicated_rows(relid) ||
			(table->checksum[0] != '\0' && strcmp(table->checksum, mtm_digest_checksum(relid)) != 0))
			raise_different_rows(origin, table->schema, table->name);
		only_here = list_delete_oid(only_here, relid);
	}
	if (only_here != NIL)
		raise_different_rows(origin, get_namespace_name(get_rel_namespace(linitial_oid(only_here))),
							 get_rel_name(linitial_oid(only_here)));
}

void
mtm_result_check(const MtmChange *change)
{
	MtmDigest	origin = mtm_digest_decode(change);
	MtmDigest	here = {.server_version = mtm_server_version(),.salt = origin.salt};
	int			level;

	/* the statement was skipped on request, or only its rows were sent */
	if (mtm_collection == NULL)
		return;
	CommandCounterIncrement();
	level = mtm_digest_settings();
	mtm_digest_add_collected(&here);
	list_sort(origin.facts, compare_facts);
	list_sort(here.facts, compare_facts);
	add_untouched(&here, &origin);
	check_changes(&origin, &here, true);
	check_changes(&here, &origin, false);
	check_tables(&origin);
	AtEOXact_GUC(true, level);
	mtm_result_end();
}
