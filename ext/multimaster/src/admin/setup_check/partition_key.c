/*-------------------------------------------------------------------------
 *
 * partition_key.c
 *		Refuses partition keys that might place a row differently on another node.
 *
 * A row is replicated into the partition that its origin chose.  A node that would choose
 * another one does not find the row, and accepts its key a second time.
 *
 * Enums, the reg* types and containers of user-defined types are stored with OIDs, which
 * differ between nodes.  Such a value may only be passed to operations that are known to
 * ignore the OIDs.  For other values, a function that is declared IMMUTABLE is trusted, as it
 * is by PostgreSQL.  Collations are the subject of M2.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/hash.h"
#include "access/htup_details.h"
#include "access/nbtree.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_partitioned_table.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "match_private.h"

/* A composite type counts, since it can get an enum attribute later */
static bool
might_hold_oids(Oid type)
{
	Oid			base = getBaseType(type);

	check_stack_depth();
	if (type_is_array(base))
		return might_hold_oids(get_element_type(base));
	if (type_is_multirange(base))
		return might_hold_oids(get_multirange_range(base));
	if (type_is_range(base))
		return might_hold_oids(get_range_subtype(base));
	return type_is_rowtype(base) || !mtm_type_hash_portable(base);
}

/* These compare enums by their declared order, also inside a container, or do not look at the values */
static bool
ignores_oids(Oid function)
{
	static const Oid known[] = {
		F_ENUM_EQ, F_ENUM_NE, F_ENUM_LT, F_ENUM_LE, F_ENUM_GT, F_ENUM_GE, F_ENUM_CMP,
		F_BTARRAYCMP, F_ARRAY_EQ, F_ARRAY_NE, F_ARRAY_LENGTH, F_CARDINALITY,
		F_BTRECORDCMP, F_RECORD_EQ, F_RECORD_NE,
		F_RANGE_CMP, F_MULTIRANGE_CMP, F_LOWER_ANYRANGE, F_UPPER_ANYRANGE
	};

	for (int i = 0; i < lengthof(known); i++)
	{
		if (function == known[i])
			return true;
	}
	return false;
}

static bool
might_read_oids(Oid function, void *context)
{
	return !ignores_oids(function);
}

/* Looks at the direct arguments of an expression, and stores the type of one that might hold OIDs */
static bool
find_oid_argument(Node *node, void *type)
{
	if (node == NULL)
		return false;
	if (IsA(node, List))
		return expression_tree_walker(node, find_oid_argument, type);
	*(Oid *) type = exprType(node);
	return might_hold_oids(exprType(node));
}

/* Stores the type whose OIDs the expression might expose */
static bool
exposes_oids(Node *node, void *type)
{
	if (node == NULL)
		return false;
	switch (nodeTag(node))
	{
		case T_List:
		case T_CaseExpr:
		case T_CaseWhen:
		case T_CoalesceExpr:
		case T_NullTest:
		case T_FieldSelect:
		case T_SubscriptingRef:
		case T_ArrayExpr:
		case T_RowExpr:
			/* these only pass values on */
			break;
		default:
			if (expression_tree_walker(node, find_oid_argument, type))
			{
				bool		is_call = IsA(node, FuncExpr) || IsA(node, OpExpr) || IsA(node, ScalarArrayOpExpr) ||
					IsA(node, DistinctExpr) || IsA(node, NullIfExpr);

				if (is_call ? check_functions_in_node(node, might_read_oids, NULL) :
					!IsA(node, RelabelType) || !might_hold_oids(exprType(node)))
					return true;
				if (*(Oid *) type != RECORDOID && mtm_type_names_objects(*(Oid *) type))
					return true;
			}
			break;
	}
	return expression_tree_walker(node, exposes_oids, type);
}

/* A hash function in C sees the stored bytes, and an extension's type might keep anything there */
static bool
is_known_hash(Oid function, Oid type)
{
	static const char *const known[] = {"citext_hash_extended", "hstore_hash_extended", "hash_ltree_extended"};
	Oid			base = getBaseType(type);
	Oid			part = type_is_range(base) ? get_range_subtype(base) :
		type_is_multirange(base) ? get_multirange_range(base) : get_element_type(base);
	const char *symbol;

	if (base < FirstNormalObjectId)
		return true;
	if (OidIsValid(part))
		return function < FirstNormalObjectId &&
			is_known_hash(lookup_type_cache(part, TYPECACHE_HASH_EXTENDED_PROC)->hash_extended_proc, part);

	symbol = mtm_match_value("SELECT prosrc FROM pg_proc WHERE oid = $1::oid", psprintf("%u", function));
	for (int i = 0; symbol != NULL && i < lengthof(known); i++)
	{
		if (strcmp(symbol, known[i]) == 0)
			return true;
	}
	return false;
}

static char *
oid_problem(Oid type)
{
	return psprintf("The key can depend on OIDs in values of type %s, and OIDs differ between nodes.", format_type_be(type));
}

static char *
column_problem(bool hash, Oid type, Oid opclass, Oid collation)
{
	Oid			input = get_opclass_input_type(opclass);
	Oid			function = get_opfamily_proc(get_opclass_family(opclass), input, input, hash ? HASHEXTENDED_PROC : BTORDER_PROC);

	if (might_hold_oids(type) && (!ignores_oids(function) || mtm_type_names_objects(type)))
		return oid_problem(type);
	if (hash && !is_known_hash(function, type))
		return psprintf("The hash function of type %s is not known to give the same results on all nodes.", format_type_be(type));
	if (hash && OidIsValid(collation) && !get_collation_isdeterministic(collation))
		return psprintf("Hashes under the nondeterministic collation \"%s\" change with every version of ICU.",
						get_collation_name(collation));
	return NULL;
}

/* NULL if the key is safe.  The relation cache is of no use: it has folded OIDs into plain constants. */
static char *
key_problem(Oid relid)
{
	HeapTuple	tuple = SearchSysCacheCopy1(PARTRELID, ObjectIdGetDatum(relid));
	Form_pg_partitioned_table key;
	oidvector  *opclasses;
	oidvector  *collations;
	List	   *expressions;
	char	   *problem = NULL;
	Datum		datum;
	bool		isnull;
	Oid			type;

	if (!HeapTupleIsValid(tuple))
		return NULL;
	key = (Form_pg_partitioned_table) GETSTRUCT(tuple);
	opclasses = (oidvector *) DatumGetPointer(SysCacheGetAttr(PARTRELID, tuple, Anum_pg_partitioned_table_partclass, &isnull));
	collations = (oidvector *) DatumGetPointer(SysCacheGetAttr(PARTRELID, tuple, Anum_pg_partitioned_table_partcollation, &isnull));
	datum = SysCacheGetAttr(PARTRELID, tuple, Anum_pg_partitioned_table_partexprs, &isnull);
	expressions = isnull ? NIL : stringToNode(TextDatumGetCString(datum));

	if (exposes_oids((Node *) expressions, &type))
		return oid_problem(type);
	for (int i = 0, next = 0; i < key->partnatts && problem == NULL; i++)
	{
		AttrNumber	attnum = key->partattrs.values[i];

		if (attnum == 0 && next >= list_length(expressions))
			elog(ERROR, "wrong number of partition key expressions");
		type = attnum != 0 ? get_atttype(relid, attnum) : exprType(list_nth(expressions, next++));
		problem = column_problem(key->partstrat == PARTITION_STRATEGY_HASH, type, opclasses->values[i], collations->values[i]);
	}
	return problem;
}

List *
mtm_unsafe_partition_keys(void)
{
	List	   *sentences = NIL;
	ListCell   *lc;

	foreach(lc, mtm_match_oids("SELECT oid FROM pg_class WHERE relkind = 'p' AND relpersistence <> 't' ORDER BY oid"))
	{
		char	   *problem = key_problem(lfirst_oid(lc));

		if (problem != NULL)
			sentences = lappend(sentences, psprintf("Table %s has an unsafe partition key.  %s",
													mtm_match_value("SELECT $1::oid::regclass", psprintf("%u", lfirst_oid(lc))),
													problem));
	}
	return sentences;
}

void
mtm_warn_of_partition_keys(void)
{
	ListCell   *lc;

	foreach(lc, mtm_unsafe_partition_keys())
		ereport(WARNING,
				(errmsg("a partitioned table cannot be used safely on more than one node"),
				 errdetail_internal("%s", (char *) lfirst(lc)),
				 errhint(MTM_PARTITION_KEY_HINT)));
}

/* The applier accepts any key, because the statement may come from an older release */
void
mtm_partition_key_utility(MtmUtility *call)
{
	CreateStmt *stmt = (CreateStmt *) call->pstmt->utilityStmt;
	RangeVar   *name;
	char	   *problem;
	bool		existed;
	Oid			relid;

	if (!IsA(stmt, CreateStmt) || stmt->partspec == NULL || !mtm_capture_active())
	{
		mtm_utility_next(call);
		return;
	}

	name = copyObject(stmt->relation);
	existed = stmt->if_not_exists && OidIsValid(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)));
	mtm_utility_next(call);
	CommandCounterIncrement();
	relid = get_relname_relid(name->relname, RangeVarGetCreationNamespace(name));

	problem = existed ? NULL : key_problem(relid);
	if (problem != NULL && get_rel_persistence(relid) != RELPERSISTENCE_TEMP)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("partition key of table \"%s\" might place rows differently on other nodes", name->relname),
				 errdetail_internal("%s", problem),
				 errhint(MTM_PARTITION_KEY_HINT)));
}
