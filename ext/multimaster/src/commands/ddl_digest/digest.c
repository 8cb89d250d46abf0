/*-------------------------------------------------------------------------
 *
 * digest.c
 *		Writing the digest of a statement to the write set, and reading it.
 *
 * A digest is encoded as a statement whose text is MTM_RESULT_QUERY.  In place of
 * settings it has these pairs of strings.  The first character is a tag.
 *
 *	V server version	salt for the hashes of secrets
 *	O class OID			object that the following facts are about
 *	P					part of that object
 *	0 to 7 property		value; the digit holds the FLAG_ bits
 *	S					schema of the following table
 *	T table				checksum of its rows, or empty
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_class.h"
#include "common/pg_prng.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "base/compat/server_version.h"
#include "result_private.h"

#define FLAG_CHANGED	1
#define FLAG_DEPARSED	2
#define FLAG_ABSENT		4

typedef struct Pairs
{
	const char **names;
	const char **values;
	int			n;
} Pairs;

static void
add_pair(Pairs *pairs, char tag, const char *name, const char *value)
{
	char	   *tagged = palloc(strlen(name) + 2);

	tagged[0] = tag;
	memcpy(tagged + 1, name, strlen(name) + 1);
	pairs->names[pairs->n] = tagged;
	pairs->values[pairs->n++] = value;
}

static void
encode(StringInfo out, const MtmDigest *digest)
{
	Size		size = sizeof(char *) * (1 + 3 * (Size) list_length(digest->facts) + 2 * list_length(digest->tables));
	Pairs		pairs = {palloc(size), palloc(size)};
	MtmDigestFact last = {.fact = {"", ""}};
	ListCell   *lc;

	add_pair(&pairs, 'V', psprintf("%d", digest->server_version), digest->salt);
	foreach(lc, digest->facts)
	{
		const MtmDigestFact *next = lfirst(lc);
		const MtmFact *fact = &next->fact;
		int			flags = (fact->changed ? FLAG_CHANGED : 0) | (fact->deparsed ? FLAG_DEPARSED : 0) |
			(fact->value == NULL ? FLAG_ABSENT : 0);

		if (next->class_id != last.class_id || strcmp(fact->object, last.fact.object) != 0)
			add_pair(&pairs, 'O', psprintf("%u", next->class_id), fact->object);
		if (strcmp(fact->part, last.fact.part) != 0)
			add_pair(&pairs, 'P', "", fact->part);
		add_pair(&pairs, (char) ('0' + flags), fact->property, fact->value != NULL ? fact->value : "");
		last = *next;
	}
	foreach(lc, digest->tables)
	{
		const MtmDigestTable *table = lfirst(lc);

		add_pair(&pairs, 'S', "", table->schema);
		add_pair(&pairs, 'T', table->name, table->checksum);
	}
	mtm_encode_statement(out, MTM_RESULT_QUERY, "", "", pairs.n, pairs.names, pairs.values);
}

MtmDigest
mtm_digest_decode(const MtmChange *change)
{
	MtmDigest	digest = {.salt = ""};
	MtmDigestFact next = {.fact = {"", ""}};
	MtmDigestTable table = {""};

	for (int i = 0; i < change->n_settings; i++)
	{
		char		tag = change->setting_name[i][0];
		const char *name = change->setting_name[i] + 1;
		const char *value = change->setting_value[i];

		switch (tag)
		{
			case 'V':
				digest.server_version = atoi(name);
				digest.salt = value;
				break;
			case 'O':
				next.class_id = atooid(name);
				next.fact.object = value;
				break;
			case 'P':
				next.fact.part = value;
				break;
			case 'S':
				table.schema = value;
				break;
			case 'T':
				table.name = name;
				table.checksum = value;
				digest.tables = lappend(digest.tables, memcpy(palloc(sizeof(table)), &table, sizeof(table)));
				break;
			default:
				if (tag < '0' || tag > '7')
					ereport(ERROR,
							(errcode(ERRCODE_DATA_CORRUPTED),
							 errmsg("malformed digest in a replicated transaction")));
				next.fact.property = name;
				next.fact.value = ((tag - '0') & FLAG_ABSENT) != 0 ? NULL : value;
				next.fact.changed = ((tag - '0') & FLAG_CHANGED) != 0;
				next.fact.deparsed = ((tag - '0') & FLAG_DEPARSED) != 0;
				digest.facts = lappend(digest.facts, memcpy(palloc(sizeof(next)), &next, sizeof(next)));
				break;
		}
	}
	return digest;
}

static void
add_tables(MtmDigest *digest)
{
	ListCell   *lc;

	foreach(lc, list_union_oid(mtm_result_rewritten_tables(), mtm_result_noted_tables()))
	{
		Oid			relid = lfirst_oid(lc);
		MtmDigestTable *table = palloc(sizeof(MtmDigestTable));

		table->schema = get_namespace_name(get_rel_namespace(relid));
		table->name = get_rel_name(relid);
		table->checksum = mtm_row_checksums && !mtm_touched_object(RelationRelationId, relid)->sent ?
			mtm_digest_checksum(relid) : "";
		digest->tables = lappend(digest->tables, table);
	}
}

char *
mtm_result_record(void)
{
	MtmDigest	digest = {.server_version = mtm_server_version(),.names = makeStringInfo()};
	MemoryContext context;
	MemoryContext old;
	StringInfoData change;
	int			level;

	Assert(mtm_collection != NULL && !mtm_am_applier);
	if (!mtm_statement_checked)
		return digest.names->data;
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster digest", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	digest.salt = psprintf("%016llx", (unsigned long long) pg_prng_uint64(&pg_global_prng_state));
	CommandCounterIncrement();
	level = mtm_digest_settings();
	mtm_digest_add_collected(&digest);
	add_tables(&digest);
	AtEOXact_GUC(true, level);

	initStringInfo(&change);
	encode(&change, &digest);
	mtm_writeset_append(&change);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return digest.names->data;
}
