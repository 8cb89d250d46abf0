/*-------------------------------------------------------------------------
 *
 * tablespace.c
 *		Tablespaces that another node has named in its statement.
 *
 * Where a relation's files lie is each node's own affair.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_tablespace.h"
#include "commands/defrem.h"
#include "commands/tablespace.h"
#include "miscadmin.h"

#include "base/node/node.h"
#include "base/compat/ownership.h"
#include "concurrent.h"

char *
mtm_known_tablespace(char *name)
{
	Oid			tablespace;

	if (name == NULL)
		return NULL;
	tablespace = get_tablespace_oid(name, true);
	/* a partitioned relation must not name the default, which may be another one on the origin */
	if (tablespace == MyDatabaseTableSpace && mtm_apply_position.lasting)
		return NULL;
	if (tablespace == MyDatabaseTableSpace ||
		(OidIsValid(tablespace) && mtm_may_use_tablespace(tablespace, GetUserId())))
		return name;
	ereport(LOG,
			(errmsg("cannot use tablespace \"%s\" on this node, using the default tablespace", name)));
	return NULL;
}

/* REINDEX (TABLESPACE ...) */
static List *
adapt_options(List *options)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "tablespace") == 0 &&
			mtm_known_tablespace(defGetString(option)) == NULL)
			options = foreach_delete_current(options, lc);
	}
	return options;
}

void
mtm_adapt_index_statement(Node *stmt)
{
	if (IsA(stmt, IndexStmt))
		((IndexStmt *) stmt)->tableSpace = mtm_known_tablespace(((IndexStmt *) stmt)->tableSpace);
	else if (IsA(stmt, ReindexStmt))
		((ReindexStmt *) stmt)->params = adapt_options(((ReindexStmt *) stmt)->params);
}
