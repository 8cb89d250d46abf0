/*-------------------------------------------------------------------------
 *
 * key_hash.c
 *		Hashes of a row's keys.
 *
 * H1. Rows that are equal in a unique key hash equally on every node.  So a
 *	   hash starts from names, never from OIDs; values are hashed by their
 *	   type's default hash function (equal values hash equally: numeric 1.0 and
 *	   1.00, case-insensitive text and collations), enums by their label.
 * H2. Where that cannot be had (no hash function, one made from OIDs, an index
 *	   whose equality is not the type's default), all rows of the table have
 *	   the same key: a false conflict instead of a missed one.
 * H3. Nothing enters the hash that can be renamed without a lock which keeps
 *	   writers of the table out: relation and column names, not index names.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_enum.h"
#include "common/hashfn.h"
#include "executor/executor.h"
#include "utils/datum.h"
#include "utils/syscache.h"

#include "capture.h"

#define HASH_SEED			UINT64CONST(0x6d756c74696d7472)
#define HASH_SEED2			UINT64CONST(0x8f3d1c5b92e7a461)
#define NULL_HASH			UINT64CONST(0x9e3779b97f4a7c15)

uint64
mtm_relation_key(const char *nspname, const char *relname)
{
	StringInfoData name;
	uint64		hash;

	initStringInfo(&name);
	appendBinaryStringInfo(&name, nspname, strlen(nspname) + 1);
	appendBinaryStringInfo(&name, relname, strlen(relname) + 1);
	hash = hash_bytes_extended((unsigned char *) name.data, name.len, mtm_db_key(HASH_SEED));
	pfree(name.data);
	return hash;
}

static uint64
hash_enum(Oid label, uint64 seed)
{
	HeapTuple	tuple = SearchSysCache1(ENUMOID, ObjectIdGetDatum(label));
	Form_pg_enum form;
	uint64		hash;

	if (!HeapTupleIsValid(tuple))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_BINARY_REPRESENTATION),
				 errmsg("invalid internal value for enum: %u", label)));
	form = (Form_pg_enum) GETSTRUCT(tuple);
	hash = hash_bytes_extended((unsigned char *) NameStr(form->enumlabel),
							   strlen(NameStr(form->enumlabel)), seed);
	ReleaseSysCache(tuple);
	return hash;
}

static uint64
hash_image(const MtmColumnHash *h, Datum value, uint64 seed)
{
	if (h->typbyval)
	{
		uint64		image = (uint64) value;

		return hash_bytes_extended((unsigned char *) &image, sizeof(image), seed);
	}
	if (h->typlen == -1)
	{
		struct varlena *v = PG_DETOAST_DATUM_PACKED(value);

		return hash_bytes_extended((unsigned char *) VARDATA_ANY(v), VARSIZE_ANY_EXHDR(v),
								   seed);
	}
	return hash_bytes_extended((unsigned char *) DatumGetPointer(value), h->typlen, seed);
}

static uint64
hash_value(MtmColumnHash *h, Datum value, uint64 seed)
{
	switch (h->method)
	{
		case MTM_HASH_EXTENDED:
			return DatumGetUInt64(FunctionCall2Coll(&h->fn, h->collation, value,
													UInt64GetDatum(seed)));
		case MTM_HASH_PLAIN:
			return DatumGetUInt32(FunctionCall1Coll(&h->fn, h->collation, value));
		case MTM_HASH_ENUM:
			return hash_enum(DatumGetObjectId(value), seed);
		case MTM_HASH_IMAGE:
			return hash_image(h, value, seed);
		case MTM_HASH_OUTPUT:
			{
				char	   *text = OutputFunctionCall(&h->fn, value);

				return hash_bytes_extended((unsigned char *) text, strlen(text), seed);
			}
		case MTM_HASH_NONE:
			break;
	}
	return 0;
}

/*
 * Values of the index's columns, and whether the row is in the index at all.
 * Expressions are prepared for each row: they may call functions whose state
 * must not outlive the statement.
 */
static bool
form_index_row(const MtmUniqueKey *key, TupleTableSlot *slot, Datum *values, bool *isnull)
{
	EState	   *estate = NULL;
	ExprContext *econtext = NULL;
	ListCell   *cell;
	bool		member = true;

	if (key->expressions != NIL || key->predicate != NIL)
	{
		estate = CreateExecutorState();
		econtext = GetPerTupleExprContext(estate);
		econtext->ecxt_scantuple = slot;
	}
	if (key->predicate != NIL)
		member = ExecQual(ExecPrepareQual(key->predicate, estate), econtext);

	cell = list_head(key->expressions);
	for (int i = 0; member && i < key->n_columns; i++)
	{
		if (key->attnum[i] != 0)
			values[i] = slot_getattr(slot, key->attnum[i], &isnull[i]);
		else
		{
			Expr	   *expr = lfirst(cell);

			values[i] = ExecEvalExpr(ExecPrepareExpr(expr, estate), econtext, &isnull[i]);
			/* results live in the executor state, which goes away below */
			if (!isnull[i])
			{
				int16		typlen;
				bool		typbyval;

				typlen = key->hash[i].typlen;
				typbyval = key->hash[i].typbyval;
				values[i] = datumCopy(values[i], typbyval, typlen);
			}
			cell = lnext(key->expressions, cell);
		}
	}
	if (estate != NULL)
		FreeExecutorState(estate);
	return member;
}

bool
mtm_unique_values(const MtmUniqueKey *key, TupleTableSlot *slot, Datum *values, bool *isnull)
{
	if (!form_index_row(key, slot, values, isnull))
		return false;
	for (int i = 0; i < key->n_columns; i++)
	{
		if (isnull[i] && !key->nulls_not_distinct)
			return false;
	}
	return true;
}

bool
mtm_unique_hash(const MtmRelation *rel, const MtmUniqueKey *key, TupleTableSlot *slot,
				uint64 *hash)
{
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];
	uint64		h = key->seed;

	if (!mtm_unique_values(key, slot, values, isnull))
		return false;
	if (key->hashable)
	{
		for (int i = 0; i < key->n_columns; i++)
			h = hash_combine64(h, isnull[i] ? NULL_HASH : hash_value(&key->hash[i], values[i], HASH_SEED));
	}
	*hash = h;
	return true;
}

void
mtm_former_row_key(const MtmRelation *rel, TupleTableSlot *slot, MtmRowKey *row)
{
	MtmUniqueKey *key = &rel->unique[rel->identity];

	row->key = key->seed;
	row->key2 = ~key->seed;
	for (int i = 0; i < key->n_columns; i++)
	{
		bool		isnull;
		Datum		value = slot_getattr(slot, key->attnum[i], &isnull);

		row->key = hash_combine64(row->key, isnull ? NULL_HASH : hash_value(&key->hash[i], value, HASH_SEED));
		row->key2 = hash_combine64(row->key2, isnull ? NULL_HASH : hash_value(&key->hash[i], value, HASH_SEED2));
	}
}

uint64
mtm_row_hash(const MtmRelation *rel, TupleTableSlot *slot)
{
	uint64		h = rel->row_seed;

	for (int i = 0; i < rel->n_columns; i++)
	{
		bool		isnull;
		Datum		value = slot_getattr(slot, rel->columns[i].attnum, &isnull);

		/* they may differ between nodes */
		if (rel->columns[i].names_objects)
			continue;
		h = hash_combine64(h, isnull ? NULL_HASH : hash_value(&rel->columns[i].hash, value, HASH_SEED));
	}
	return h;
}

uint64
mtm_row_name(const MtmRelation *rel, TupleTableSlot *slot)
{
	uint64		h = rel->key;

	for (int i = 0; i < rel->n_columns; i++)
	{
		const MtmColumn *column = &rel->columns[i];
		const MtmColumnHash image = {.typlen = column->typlen,.typbyval = column->typbyval};
		bool		isnull;
		Datum		value;

		if (rel->identity >= 0 && !column->key)
			continue;
		value = slot_getattr(slot, column->attnum, &isnull);
		h = hash_combine64(h, isnull ? NULL_HASH : hash_image(&image, value, HASH_SEED));
	}
	return h;
}

/*
 * May the two rows differ in one of these columns?  Compares images, as
 * heap_update() does.
 */
bool
mtm_columns_differ(const MtmRelation *rel, const Bitmapset *attrs, TupleTableSlot *a,
				   TupleTableSlot *b)
{
	int			attnum = -1;

	while ((attnum = bms_next_member(attrs, attnum)) >= 0)
	{
		Form_pg_attribute att = TupleDescAttr(rel->desc, attnum - 1);
		bool		a_null;
		bool		b_null;
		Datum		a_value = slot_getattr(a, attnum, &a_null);
		Datum		b_value = slot_getattr(b, attnum, &b_null);

		if (a_null != b_null)
			return true;
		if (!a_null && !datumIsEqual(a_value, b_value, att->attbyval, att->attlen))
			return true;
	}
	return false;
}
