/*-------------------------------------------------------------------------
 *
 * catalog_text.c
 *		Text of catalog values that is the same wherever their meaning is the same.
 *
 * The text must not depend on OIDs, column numbers, the order of GRANTs or the
 * language of messages.  It must also survive a dump and restore, because that
 * is how a node joins an asynchronous cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/objectaddress.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_database.h"
#include "nodes/makefuncs.h"
#include "optimizer/optimizer.h"
#include "parser/parse_coerce.h"
#include "rewrite/rewriteManip.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/ruleutils.h"

#include "base/compat/tree_walkers.h"
#include "facts.h"

#define SECRET_HASH_BYTES	6

char *
mtm_object_text(Oid class_id, Oid id)
{
	ObjectAddress address = {class_id, id, 0};
	char	   *identity;

	/* the replicated database can have another name on each node */
	if (class_id == DatabaseRelationId)
		return pstrdup("database");
	if (class_id == AuthIdRelationId && !OidIsValid(id))
		return pstrdup("all roles");
	identity = getObjectIdentity(&address, true);
	return identity != NULL ? psprintf("%s %s", getObjectTypeDescription(&address, true), identity) : NULL;
}

char *
mtm_reference_text(Oid class_id, Oid id)
{
	ObjectAddress address = {class_id, id, 0};
	char	   *identity;

	if (!OidIsValid(id))
		return pstrdup(class_id == AuthIdRelationId ? "PUBLIC" : "-");
	identity = getObjectIdentity(&address, true);
	return identity != NULL ? identity : pstrdup("(dropped)");
}

static int
compare_strings(const ListCell *a, const ListCell *b)
{
	return strcmp(lfirst(a), lfirst(b));
}

char *
mtm_list_text(List *strings, bool sort)
{
	StringInfoData out;
	ListCell   *lc;

	if (sort)
		list_sort(strings, compare_strings);
	initStringInfo(&out);
	foreach(lc, strings)
		appendStringInfo(&out, "%s%s", foreach_current_index(lc) > 0 ? ", " : "", (char *) lfirst(lc));
	return out.data;
}

/* The owner is not named, since it is compared separately or not at all */
char *
mtm_acl_item_text(const AclItem *item, Oid owner)
{
	StringInfoData out;

	initStringInfo(&out);
	appendStringInfo(&out, "%s=", OidIsValid(owner) && item->ai_grantee == owner ? "OWNER" :
					 mtm_reference_text(AuthIdRelationId, item->ai_grantee));
	for (int bit = 0; bit < N_ACL_RIGHTS; bit++)
	{
		if (ACLITEM_GET_PRIVS(*item) & ((AclMode) 1 << bit))
			appendStringInfoChar(&out, ACL_ALL_RIGHTS_STR[bit]);
		if (ACLITEM_GET_GOPTIONS(*item) & ((AclMode) 1 << bit))
			appendStringInfoChar(&out, '*');
	}
	if (item->ai_grantor != owner)
		appendStringInfo(&out, "/%s", mtm_reference_text(AuthIdRelationId, item->ai_grantor));
	return out.data;
}

char *
mtm_acl_text(const Acl *acl, Oid owner)
{
	List	   *items = NIL;

	for (int i = 0; i < ACL_NUM(acl); i++)
		items = lappend(items, mtm_acl_item_text(&ACL_DAT(acl)[i], owner));
	return mtm_list_text(items, true);
}

/* The salt is not in the report, so a reader of the report cannot try out passwords */
char *
mtm_secret_text(const char *secret, const char *salt)
{
	Datum		hash = DirectFunctionCall1(sha256_bytea, CStringGetTextDatum(psprintf("%s:%s", salt, secret)));
	char		hex[2 * SECRET_HASH_BYTES + 1] = {0};

	hex_encode(VARDATA_ANY(DatumGetByteaPP(hash)), SECRET_HASH_BYTES, hex);
	return psprintf("hash %s", hex);
}

/* For output columns whose names have no effect, or are compared as the columns of a view */
static void
forget_column_names(Query *query)
{
	ListCell   *lc;

	foreach(lc, query->targetList)
		lfirst_node(TargetEntry, lc)->resname = NULL;
}

/* ARRAY[a, b]::t[], as made of "varchar_column IN (a, b)", is restored as ARRAY[a::t, b::t] */
static Node *
cast_elements(ArrayCoerceExpr *cast)
{
	ArrayExpr  *array = (ArrayExpr *) copyObject(cast->arg);
	ListCell   *lc;

	if (!IsA(array, ArrayExpr) || array->multidims)
		return (Node *) cast;
	array->array_typeid = cast->resulttype;
	array->element_typeid = exprType((Node *) cast->elemexpr);
	foreach(lc, array->elements)
	{
		lfirst(lc) = coerce_to_target_type(NULL, lfirst(lc), exprType(lfirst(lc)), array->element_typeid,
										   cast->resulttypmod, COERCION_EXPLICIT, COERCE_EXPLICIT_CAST, -1);
		if (lfirst(lc) == NULL)
			return (Node *) cast;
	}
	return (Node *) array;
}

/* Removes the differences between a tree and the result of parsing its text */
static Node *
normalize(Node *node, void *context)
{
	if (node == NULL || IsA(node, PartitionBoundSpec))
		return node;
	if (IsA(node, Query))
	{
		Query	   *query = query_tree_mutator((Query *) node, normalize, context, 0);
		ListCell   *lc;

		foreach(lc, query->rtable)
		{
			RangeTblEntry *rte = lfirst(lc);

			if (rte->rtekind == RTE_SUBQUERY && (query->setOperations != NULL || query->commandType == CMD_INSERT))
				forget_column_names(rte->subquery);
		}
		return (Node *) query;
	}

	node = expression_tree_mutator(node, normalize, context);
	if (IsA(node, SubLink))
		forget_column_names(castNode(Query, ((SubLink *) node)->subselect));
	else if (IsA(node, ArrayCoerceExpr))
		return cast_elements((ArrayCoerceExpr *) node);
	else if (is_andclause(node) || is_orclause(node))
	{
		/* (a AND b) AND c, as made of BETWEEN, is restored as a AND b AND c */
		BoolExpr   *outer = (BoolExpr *) node;
		BoolExpr   *first = linitial(outer->args);

		if (IsA(first, BoolExpr) && first->boolop == outer->boolop)
			outer->args = list_concat(first->args, list_delete_first(outer->args));
	}
	return node;
}

/* A query, or nested lists of queries */
static char *
queries_text(Node *node)
{
	List	   *texts = NIL;
	ListCell   *lc;

	if (node != NULL && IsA(node, Query))
	{
		char	   *text;

		forget_column_names((Query *) node);
		text = pg_get_querydef((Query *) node, false);
		return text + strspn(text, " ");
	}
	foreach(lc, castNode(List, node))
		texts = lappend(texts, queries_text(lfirst(lc)));
	return mtm_list_text(texts, false);
}

static RangeTblEntry *
row_variable(const char *name, Oid relid)
{
	RangeTblEntry *rte = makeNode(RangeTblEntry);

	rte->rtekind = RTE_RELATION;
	rte->relid = relid;
	rte->rellockmode = AccessShareLock;
	rte->alias = rte->eref = makeAlias(name, NIL);
	return rte;
}

/* ruleutils.c accepts two relations only as part of a query */
static char *
condition_text(Node *condition, Oid relid)
{
	Query	   *query = makeNode(Query);

	query->commandType = CMD_SELECT;
	query->rtable = list_make2(row_variable("old", relid), row_variable("new", relid));
	query->jointree = makeFromExpr(NIL, NULL);
	query->targetList = list_make1(makeTargetEntry((Expr *) condition, 1, NULL, false));
	query->hasSubLinks = checkExprHasSubLink(condition);
	return queries_text((Node *) query) + strlen("SELECT ");
}

/* May lock the tables that the tree refers to.  NULL for an empty tree. */
char *
mtm_tree_text(const char *tree, MtmColumnKind kind, Oid relid)
{
	Node	   *node = normalize(stringToNode(tree), NULL);
	List	   *context = NIL;

	if (node == NULL)
		return NULL;
	if (kind == MTM_COLUMN_QUERIES)
		return queries_text(node);
	if (kind == MTM_COLUMN_CONDITION)
		return condition_text(node, relid);
	if (OidIsValid(relid) && contain_vars_of_level(node, 0))
	{
		char	   *name = get_rel_name(relid);

		if (name == NULL)
			elog(ERROR, "cache lookup failed for relation %u", relid);
		context = deparse_context_for(name, relid);
	}
	return deparse_expression(node, context, false, true);
}
