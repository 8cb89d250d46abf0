/*-------------------------------------------------------------------------
 *
 * choose.c
 *		Decides which OIDs the types of a statement get.
 *
 * Every node must count the same types for a seed.  The commands of an extension's script
 * therefore share the source of their statement, because every node runs them.  Any other nested
 * statement, such as an event trigger's, has its own, because it is replicated by itself or not at all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>

#include "catalog/namespace.h"
#include "commands/extension.h"
#include "common/hashfn.h"
#include "common/pg_prng.h"
#include "miscadmin.h"
#include "parser/parse_type.h"
#include "storage/lwlock.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"

#include "base/compat/oid_counter.h"
#include "base/util/util.h"
#include "type_oids.h"

#define SEEDS_SINCE			10700

/* The objects of our own extensions lie between this and twice as much; see "Joining" in README.md */
#define FIRST_OWN_OID		0x10000000

static bool equal_type_oids = true;
static MtmTypeSource *current = NULL;

static bool
may_define_types(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterExtensionStmt:
		case T_CompositeTypeStmt:
		case T_CreateDomainStmt:
		case T_CreateEnumStmt:
		case T_CreateExtensionStmt:
		case T_CreateFunctionStmt:
		case T_CreateRangeStmt:
		case T_DefineStmt:
			return true;
		default:
			return false;
	}
}

/* ltree, cube and others leave it to their input function to create the shell type */
static bool
creates_shell_type(const TypeName *result)
{
	return result != NULL && !result->pct_type && result->typmods == NIL && list_length(result->names) <= 2 &&
		superuser() && !OidIsValid(LookupTypeNameOid(NULL, result, true));
}

/* The possibly qualified name of the type that the statement itself defines, or NIL */
static List *
defined_type(const Node *stmt)
{
	const RangeVar *composite;
	const TypeName *result;

	switch (nodeTag(stmt))
	{
		case T_CompositeTypeStmt:
			composite = ((const CompositeTypeStmt *) stmt)->typevar;
			if (composite->schemaname == NULL)
				return list_make1(makeString(composite->relname));
			return list_make2(makeString(composite->schemaname), makeString(composite->relname));
		case T_CreateDomainStmt:
			return ((const CreateDomainStmt *) stmt)->domainname;
		case T_CreateEnumStmt:
			return ((const CreateEnumStmt *) stmt)->typeName;
		case T_CreateFunctionStmt:
			result = ((const CreateFunctionStmt *) stmt)->returnType;
			return creates_shell_type(result) ? result->names : NIL;
		case T_CreateRangeStmt:
			return ((const CreateRangeStmt *) stmt)->typeName;
		case T_DefineStmt:
			return ((const DefineStmt *) stmt)->kind == OBJECT_TYPE ? ((const DefineStmt *) stmt)->defnames : NIL;
		default:
			return NIL;
	}
}

uint64
mtm_type_seed_random(void)
{
	return pg_prng_uint64_range(&pg_global_prng_state, 1, PG_UINT64_MAX);
}

uint64
mtm_type_seed_draw(const Node *stmt)
{
	if (!may_define_types(stmt) || !equal_type_oids || !mtm_objects_stay_since(SEEDS_SINCE))
		return 0;
	Assert(current != NULL && current->in_statement && current->n_types == 0);
	current->seed = mtm_type_seed_random();
	return current->seed;
}

void
mtm_type_source_set(MtmTypeSource *source)
{
	Assert((current == NULL) != (source == NULL));
	current = source;
}

/* Sets the counter if it is below the limit.  Returns its old value in that case, else InvalidOid. */
static Oid
set_counter(Oid next, Oid limit)
{
	Oid			old = InvalidOid;

	LWLockAcquire(OidGenLock, LW_EXCLUSIVE);
	if (mtm_oid_counter->nextOid < limit)
	{
		old = mtm_oid_counter->nextOid;
		mtm_oid_counter->nextOid = next;
		/* makes the next allocation write the counter to the WAL */
		mtm_oid_counter->oidCount = 0;
	}
	LWLockRelease(OidGenLock);
	return old;
}

void
mtm_oid_counter_advance(Oid next)
{
	(void) set_counter(next, next);
}

/* To PostgreSQL, setting the counter back is a wraparound.  After an error it stays ahead, which is harmless too. */
static void
run_with_distant_oids(MtmUtility *call)
{
	Oid			old = set_counter(FIRST_OWN_OID + mtm_type_seed_random() % FIRST_OWN_OID, FIRST_OWN_OID);

	mtm_utility_next(call);
	if (OidIsValid(old))
		(void) set_counter(old, OID_MAX);
}

static bool
creates_own_extension(const Node *stmt)
{
	const char *name = IsA(stmt, CreateExtensionStmt) ? ((const CreateExtensionStmt *) stmt)->extname : "";

	return strcmp(name, "multimaster") == 0 || strcmp(name, "bdr") == 0;
}

void
mtm_type_source_utility(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;
	MtmTypeSource *outer = current;
	MtmTypeSource own = {0};

	if (!may_define_types(stmt) || creating_extension)
	{
		mtm_utility_next(call);
		return;
	}
	if (outer == NULL || outer->in_statement)
		current = &own;
	current->in_statement = true;
	PG_TRY();
	{
		if (creates_own_extension(stmt) && !mtm_shared->is_node && !XactReadOnly && superuser())
			run_with_distant_oids(call);
		else
			mtm_utility_next(call);
	}
	PG_FINALLY();
	{
		current->in_statement = false;
		current = outer;
	}
	PG_END_TRY();
}

void
mtm_type_oids_utility(MtmUtility *call)
{
	/* a read-only transaction is about to get its error */
	List	   *names = current != NULL && current->seed != 0 && !XactReadOnly ? defined_type(call->pstmt->utilityStmt) : NIL;
	Oid			oids[MTM_TYPE_OIDS];
	uint64		seed;

	if (names == NIL)
	{
		mtm_utility_next(call);
		return;
	}
	seed = hash_bytes_uint32_extended(current->n_types++, current->seed);
	for (int slot = 0; slot < MTM_TYPE_OIDS; slot++)
		oids[slot] = mtm_type_oid_derive(seed, 0, slot);
	if (current->lookup != NULL)
	{
		char	   *name;
		Oid			schema = QualifiedNameGetCreationNamespace(names, &name);

		current->lookup(get_namespace_name(schema), name, oids, current->arg);
	}
	mtm_type_window_run(call, NameListToString(names), oids, seed);
}

void
mtm_type_oids_init(void)
{
	DefineCustomBoolVariable("multimaster.equal_type_oids",
							 "Gives new types the same OIDs on all nodes.",
							 NULL,
							 &equal_type_oids, true, PGC_SUSET, 0, NULL, NULL, NULL);
}
