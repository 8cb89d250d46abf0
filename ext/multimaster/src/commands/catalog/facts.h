/*-------------------------------------------------------------------------
 *
 * facts.h
 *		How a node describes its system catalogs for a comparison.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_FACTS_H
#define MTM_FACTS_H

#include "postgres.h"

#include "nodes/parsenodes.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/hsearch.h"
#include "utils/relcache.h"
#include "utils/snapshot.h"
#include "utils/snapshot.h"

/* ---- what is compared (catalog_rules.c) ---- */

typedef struct MtmCatalogRule
{
	const char *name;
	const char *omitted;		/* why it is not compared; or NULL */
	const char *indirect;		/* how it is compared, if not by a scan of its own */

	/* The columns that identify the object which a row describes; by default its own OID */
	const char *id;
	const char *class_id;		/* if "id" can refer to any catalog */
	const char *attnum;

	const char *owner;			/* column */
	ObjectType	acl_type;		/* for the default privileges; 0: there are none */
} MtmCatalogRule;

typedef enum MtmColumnKind
{
	MTM_COLUMN_BY_TYPE,			/* OIDs by name, privileges sorted, the rest as text */
	MTM_COLUMN_OMITTED,
	MTM_COLUMN_SYNCHRONOUS,		/* omitted in an asynchronous cluster */
	MTM_COLUMN_PLAIN,			/* as text, although the type suggests otherwise */
	MTM_COLUMN_SET,				/* an array whose order is immaterial */
	MTM_COLUMN_ATTNUMS,
	MTM_COLUMN_EXPRESSION,
	MTM_COLUMN_CONDITION,		/* an expression over OLD and NEW */
	MTM_COLUMN_QUERIES,
	MTM_COLUMN_OPTIONS,			/* an array of name=value */
	MTM_COLUMN_SECRET			/* a value or options, shown as hashes only */
} MtmColumnKind;

typedef struct MtmColumnRule
{
	const char *name;
	MtmColumnKind kind;
	const char *label;			/* in reports; by default the name */
	const char *relation;		/* column with the table that the value refers to */
} MtmColumnRule;

extern const MtmCatalogRule mtm_catalog_rules[];	/* ends with a NULL name */
extern MtmColumnRule mtm_column_rule(const char *name);

/* Can one statement rightly store different values in this column on different nodes? */
extern bool mtm_column_is_per_node(const char *name);

/* The catalog that an OID column refers to, or InvalidOid */
extern Oid	mtm_referenced_catalog(Oid catalog, const char *column);

/* ---- which objects (catalog_scope.c) ---- */

/* In descending order of what is compared */
typedef enum MtmObjectScope
{
	MTM_SCOPE_ALL,
	MTM_SCOPE_NO_OWNER,
	MTM_SCOPE_PRIVILEGES,
	MTM_SCOPE_LOCAL
} MtmObjectScope;

extern HTAB *mtm_object_scopes(void);
extern MtmObjectScope mtm_object_scope(HTAB *scopes, Oid class_id, Oid id);

/*
 * Is the object one that each node has for itself, or one that follows from another?  Unlike
 * mtm_object_scopes(), this reads only what the object depends on.  *known is a cache, initially NULL.
 */
extern bool mtm_object_is_local(HTAB **known, Oid class_id, Oid id);

/* ---- canonical text (catalog_text.c) ---- */

/* "table public.t"; NULL if it does not exist */
extern char *mtm_object_text(Oid class_id, Oid id);
extern char *mtm_reference_text(Oid class_id, Oid id);
extern char *mtm_list_text(List *strings, bool sort);
extern char *mtm_acl_item_text(const AclItem *item, Oid owner);
extern char *mtm_acl_text(const Acl *acl, Oid owner);
extern char *mtm_secret_text(const char *secret, const char *salt);
extern char *mtm_tree_text(const char *tree, MtmColumnKind kind, Oid relid);

/* ---- facts (catalog_facts.c) ---- */

typedef struct MtmFact
{
	const char *object;
	const char *part;			/* "column a"; empty for the object itself */
	const char *property;		/* empty: the fact is that the object or part exists */
	const char *value;
	TransactionId version;		/* xmin of the catalog row */

	/* Only from mtm_object_facts(), where a NULL value means that the property was removed */
	bool		changed;
	bool		deparsed;		/* the text may depend on PostgreSQL's minor release */
} MtmFact;

typedef struct MtmFactSink
{
	void		(*put) (const MtmFact *fact, void *arg);
	void	   *arg;
	const char *salt;			/* for the hashes of secrets */
} MtmFactSink;

/* Of the whole database.  Catalog lookups must use the same snapshot; see verify/catalog_snapshot.c. */
extern void mtm_catalog_facts(const MtmFactSink *sink, Snapshot snapshot);

typedef struct MtmCatalogRow
{
	HeapTuple	tuple;
	HeapTuple	previous;		/* NULL if the row is new; "tuple" if it is unchanged */
	bool		removed;		/* "tuple" was deleted, so its facts have no value */
} MtmCatalogRow;

/* Of a list of MtmCatalogRow */
extern void mtm_row_facts(const MtmFactSink *sink, const MtmCatalogRule *rule, Relation catalog, List *rows);

/* The value of a new column in the rows that existed before it.  The next rewrite removes it. */
#define MTM_FACT_MISSING_VALUE	"value in existing rows"

/* ---- single objects (object_rows.c) ---- */

/* The class of the objects that a catalog describes; InvalidOid if there is none, or several */
extern Oid	mtm_described_class(Oid catalog);

/*
 * The facts in those catalog rows of an object that this transaction has written since the
 * given command began.  With InvalidCommandId, the facts in all of its rows.
 */
extern void mtm_object_facts(const MtmFactSink *sink, Oid class_id, Oid id, CommandId since);

/* Has this transaction replaced the relation's file since the given command began?  first_file is for one created since. */
extern bool mtm_file_was_replaced(Oid relid, Oid first_file, CommandId since);

/* The OIDs of all objects of a class */
extern List *mtm_objects_of_class(Oid class_id);

#endif							/* MTM_FACTS_H */
