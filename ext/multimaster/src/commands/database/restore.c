/*-------------------------------------------------------------------------
 *
 * restore.c
 *		The statements that pg_dump writes for our labels, our extension and the read lease.
 *
 * The owner of a further database has asked for none of these, so they must not make a restore fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "utils/acl.h"
#include "utils/guc.h"

#include "base/compat/ownership.h"
#include "database_private.h"

#define READ_LEASE	"multimaster.read_lease"

/* The provider can be left out if there is only one. */
static bool
sets_our_label(const Node *node)
{
	const SecLabelStmt *stmt = (const SecLabelStmt *) node;

	return IsA(node, SecLabelStmt) && stmt->objtype == OBJECT_DATABASE &&
		(stmt->provider != NULL ? strcmp(stmt->provider, MTM_DB_LABEL_PROVIDER) == 0 : stmt->label == NULL);
}

/* See dump.c */
static bool
labels_table_as_local(const Node *node)
{
	const SecLabelStmt *stmt = (const SecLabelStmt *) node;

	return IsA(node, SecLabelStmt) && stmt->objtype == OBJECT_TABLE && stmt->provider != NULL && stmt->label != NULL &&
		strcmp(stmt->provider, MTM_DB_LABEL_PROVIDER) == 0 && strcmp(stmt->label, MTM_LOCAL_TABLE_LABEL) == 0;
}

/* The label is not stored.  In a database without the extension, every table is local. */
static void
make_table_local(const SecLabelStmt *stmt)
{
	const Oid	table = RangeVarGetRelid(makeRangeVarFromNameList(castNode(List, stmt->object)), NoLock, false);

	PreventCommandIfReadOnly("SECURITY LABEL");
	if (!OidIsValid(get_extension_oid("multimaster", true)))
		return;
	SPI_connect();
	if (SPI_execute(psprintf("SELECT mtm.make_table_local('%u')", table), false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not make table %u local", table);
	SPI_finish();
}

static bool
comments_on_extension(const Node *node)
{
	const CommentStmt *stmt = (const CommentStmt *) node;

	return IsA(node, CommentStmt) && stmt->objtype == OBJECT_EXTENSION && strcmp(strVal(stmt->object), "multimaster") == 0;
}

/* Only a superuser can set it, but a new database has inherited it from the home */
static bool
repeats_read_lease(const Node *node)
{
	const AlterDatabaseSetStmt *stmt = (const AlterDatabaseSetStmt *) node;
	const char *stored;
	Oid			database;

	if (!IsA(node, AlterDatabaseSetStmt) || stmt->setstmt->kind != VAR_SET_VALUE || pg_strcasecmp(stmt->setstmt->name, READ_LEASE) != 0)
		return false;
	database = get_database_oid(stmt->dbname, false);
	stored = mtm_db_setting(database, READ_LEASE);
	return !superuser() && mtm_owns_database(database, GetUserId()) &&
		stored != NULL && strcmp(stored, ExtractSetVariableArgs(stmt->setstmt)) == 0;
}

static bool
loads_local_tables(const Node *node)
{
	const CopyStmt *stmt = (const CopyStmt *) node;

	return IsA(node, CopyStmt) && stmt->is_from && stmt->filename == NULL && stmt->whereClause == NULL && stmt->options == NIL &&
		stmt->relation->schemaname != NULL && strcmp(stmt->relation->schemaname, MTM_EXTENSION_SCHEMA) == 0 &&
		strcmp(stmt->relation->relname, "local_tables") == 0 &&
		pg_class_aclcheck(RangeVarGetRelid(stmt->relation, NoLock, false), GetUserId(), ACL_INSERT) != ACLCHECK_OK;
}

/* The user may not write that table, but it is usually empty */
static void
load_no_rows(MtmUtility *call)
{
	MtmOwnRights rights;

	mtm_own_rights_begin(&rights);
	mtm_utility_next(call);
	mtm_own_rights_end(&rights);
	if (call->qc->nprocessed > 0)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied for table %s", "local_tables"),
				 errhint("Restore the dump as a superuser, or call mtm.make_table_local() for these tables afterwards.")));
}

bool
mtm_db_restore_statement(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;

	if (sets_our_label(stmt))
		ereport(NOTICE, (errmsg("security labels of provider \"%s\" on databases are maintained by the cluster, skipping", MTM_DB_LABEL_PROVIDER)));
	else if (labels_table_as_local(stmt))
		make_table_local((const SecLabelStmt *) stmt);
	else if (repeats_read_lease(stmt))
		return true;
	else if (!mtm_capture_active() || mtm_db_is_home())
		return false;
	else if (comments_on_extension(stmt) && !superuser())
		ereport(NOTICE, (errmsg("extension \"multimaster\" is maintained by the cluster, skipping")));
	else if (call->qc != NULL && loads_local_tables(stmt))
		load_no_rows(call);
	else
		return false;
	return true;
}
