/*-------------------------------------------------------------------------
 *
 * own_extension.c
 *		CREATE EXTENSION multimaster, and ALTER EXTENSION multimaster UPDATE.
 *
 * Each server creates the extension for itself, before it is a node.  An update is
 * given once and carried out on all nodes, to the same version everywhere: so
 * every node must run a release that has it.  A node that is away needs no
 * connection, only to have said so when it was last heard.
 *
 * Nothing else changes its objects: the nodes call them on each other.  Who may use
 * them is replicated like other privileges.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/objectaccess.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_publication.h"
#include "catalog/pg_publication_rel.h"
#include "commands/defrem.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/value.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "capture/bypass/guard.h"
#include "base/node/node.h"
#include "base/peer/peer.h"
#include "commands/database/database.h"
#include "commands/xid/xid.h"
#include "ddl_private.h"

#define NAME	"multimaster"
#define RELEASE_TIMEOUT_S	5
#define POLL_MS				20

bool
mtm_own_extension_has(Oid class, Oid object)
{
	Oid			extension;

	if (class == NamespaceRelationId)
	{
		char	   *name = get_namespace_name(object);

		return name != NULL && strcmp(name, MTM_EXTENSION_SCHEMA) == 0;
	}
	extension = getExtensionOfObject(class, object);
	return OidIsValid(extension) && extension == get_extension_oid(NAME, true);
}

void
mtm_own_extension_refuse(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot change %s: the nodes of the cluster need it", what),
			 errhint("Such objects can only be changed by ALTER EXTENSION \"%s\" UPDATE.  Use GRANT and REVOKE to control access to them.",
					 NAME)));
}

/* Also CREATE OR REPLACE, and a new column.  PostgreSQL itself keeps them from being dropped. */
static bool
is_change(ObjectAccessType access, void *arg)
{
	return (access == OAT_POST_ALTER && !((ObjectAccessPostAlter *) arg)->is_internal) ||
		(access == OAT_POST_CREATE && !((ObjectAccessPostCreate *) arg)->is_internal);
}

static Oid
publication_of(Oid member)
{
	return GetSysCacheOid1(PUBLICATIONREL, Anum_pg_publication_rel_prpubid, ObjectIdGetDatum(member));
}

/*
 * PostgreSQL accepts a row filter or column list that does not fit the replica identity, and then
 * rejects every UPDATE and DELETE on the table.  For one of ours that would stop housekeeping,
 * DDL or sequences.  Other publications are harmless, since these tables have a replica identity.
 */
static void
check_publication(Oid class, Oid object)
{
	ListCell   *lc;

	CommandCounterIncrement();
	foreach(lc, GetPublicationRelations(class == PublicationRelationId ? object : publication_of(object), PUBLICATION_PART_ROOT))
	{
		Relation	rel;
		PublicationDesc desc;

		if (!mtm_own_extension_has(RelationRelationId, lfirst_oid(lc)))
			continue;
		rel = table_open(lfirst_oid(lc), AccessShareLock);
		RelationBuildPublicationDesc(rel, &desc);
		if (!desc.rf_valid_for_update || !desc.rf_valid_for_delete || !desc.cols_valid_for_update || !desc.cols_valid_for_delete)
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("publication would prevent multimaster from maintaining table \"%s.%s\"",
							MTM_EXTENSION_SCHEMA, RelationGetRelationName(rel)),
					 errdetail("The row filter or column list does not match the table's replica identity."),
					 errhint("Publish the whole table, or use publish = 'insert'.")));
		table_close(rel, AccessShareLock);
	}
}

void
mtm_own_extension_object_access(ObjectAccessType access, Oid class, Oid object, void *arg)
{
	if ((class == PublicationRelationId || class == PublicationRelRelationId) &&
		(access == OAT_POST_CREATE || access == OAT_POST_ALTER) && mtm_capture_active())
		check_publication(class, object);
	if (is_change(access, arg) && object >= FirstNormalObjectId && !creating_extension &&
		!allowSystemTableMods && !mtm_own_tables_allow_statement() && mtm_capture_active() &&
		mtm_own_extension_has(class, object))
	{
		ObjectAddress address;

		ObjectAddressSet(address, class, object);
		mtm_own_extension_refuse(getObjectDescription(&address, false));
	}
}

/* Tools such as Rails list every schema of a database in a file, and load that into a new one, which has ours already */
void
mtm_own_extension_accept_schema(MtmUtility *call)
{
	const CreateSchemaStmt *stmt = (const CreateSchemaStmt *) call->pstmt->utilityStmt;

	if (!IsA(stmt, CreateSchemaStmt) || stmt->schemaname == NULL || strcmp(stmt->schemaname, MTM_EXTENSION_SCHEMA) != 0 ||
		stmt->schemaElts != NIL || !OidIsValid(get_extension_oid(NAME, true)))
		return;
	call->pstmt = copyObject(call->pstmt);
	castNode(CreateSchemaStmt, call->pstmt->utilityStmt)->if_not_exists = true;
}

bool
mtm_own_extension_concerned(Node *stmt)
{
	const char *name = IsA(stmt, CreateExtensionStmt) ? ((CreateExtensionStmt *) stmt)->extname :
		IsA(stmt, AlterExtensionStmt) ? ((AlterExtensionStmt *) stmt)->extname : NULL;

	return name != NULL && mtm_ddl_is_our_extension(name) && superuser() && !creating_extension;
}

/*
 * The extension is the server's, and the owner of its objects the same role on every
 * node: what drops the things of another role must not find it on some of them.
 */
static void
run_as_owner(MtmUtility *call)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
	mtm_utility_next(call);
	SetUserIdAndSecContext(user, sec_context);
}

/* Which version the statement asks for, and which is there; palloc'd */
static void
read_versions(const AlterExtensionStmt *stmt, char **wanted, char **installed)
{
	MemoryContext context = CurrentMemoryContext;
	MemoryContext old;
	ListCell   *lc;

	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	if (SPI_execute("SELECT default_version, installed_version FROM pg_catalog.pg_available_extensions"
					" WHERE name OPERATOR(pg_catalog.=) '" NAME "'", true, 1) != SPI_OK_SELECT || SPI_processed != 1)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the files of extension \"%s\" are not installed on this server", NAME)));
	old = MemoryContextSwitchTo(context);
	*wanted = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	*installed = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 2);
	*wanted = pstrdup(*wanted ? *wanted : "");
	*installed = pstrdup(*installed ? *installed : "");
	MemoryContextSwitchTo(old);
	SPI_finish();
	foreach(lc, stmt->options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "new_version") == 0)
			*wanted = defGetString(option);
	}
}

/* Nodes of an asynchronous cluster know only their own; and all are needed for the statement anyway */
static void
ask_releases(MtmMemberStatus *members)
{
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		MtmMemberStatus *m = &members[id];
		MtmRemote  *conn;
		char	   *release;
		char	   *error;

		/* we either get a current answer or fail */
		m->connected = true;
		if (m->id == 0 || id == mtm_shared->my_id)
			continue;
		conn = mtm_remote_connect(m->conninfo, &error);
		if (conn == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot update extension \"%s\": node %d cannot be reached", NAME, id),
					 errdetail_internal("%s", error),
					 errhint("Retry the statement when it is back, or remove it with mtm.part_node().")));
		release = mtm_remote_ask(conn, psprintf("node %d", id), MTM_OWN_RELEASE_QUERY, 0, NULL);
		m->product_version = release != NULL ? mtm_release_of(release) : 0;
		mtm_remote_close(conn);
	}
}

/*
 * A member that was just restarted with the release is online as soon as it has the leader.
 * This node may hear of it a moment later.
 */
static void
await_releases(MtmMemberStatus *members, uint32 release)
{
	const TimestampTz deadline = mtm_remote_deadline_in(RELEASE_TIMEOUT_S);

	for (;;)
	{
		bool		in_doubt = false;

		for (int id = 1; id <= MTM_MAX_NODES; id++)
			in_doubt |= members[id].id != 0 && !members[id].connected && members[id].product_version < release;
		if (!in_doubt || mtm_steady_time() >= deadline)
			return;
		mtm_wait(POLL_MS, MTM_WAIT_DDL);
		mtm_members_copy(members);
	}
}

static void
require_release_everywhere(const char *version)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	uint32		release = mtm_release_of(version);

	mtm_members_copy(members);
	if (mtm_shared->eventual)
		ask_releases(members);
	else
		await_releases(members, release);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &members[id];

		if (m->id == 0 || m->product_version >= release)
			continue;
		if (m->product_version == 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot update extension \"%s\" to version %s: node %d has not connected since this server started",
							NAME, version, id),
					 errhint("Start that node with release %s, or remove it from the cluster with mtm.drop_node(%d).",
							 version, id)));
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot update extension \"%s\" to version %s: node %d runs release %s",
						NAME, version, id, mtm_release_text(m->product_version)),
				 m->connected ? 0 :
				 errdetail("That is the release it last reported.  This node has waited %d s for a connection to it.",
						   RELEASE_TIMEOUT_S),
				 errhint("Install release %s on that server and restart it, then retry the statement.",
						 version)));
	}
}

static void
update(AlterExtensionStmt *stmt, MtmUtility *call)
{
	char	   *wanted;
	char	   *installed;

	read_versions(stmt, &wanted, &installed);
	if (strcmp(wanted, installed) != 0)
	{
		AlterExtensionStmt *named = copyObject(stmt);

		if (!mtm_db_is_home())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("extension \"%s\" can only be updated in the cluster's home database", NAME),
					 errhint("Update it in database \"%s\".  The other replicated databases follow.", mtm_shared->database)));
		/* the default may be another one elsewhere */
		named->options = list_make1(makeDefElem("new_version", (Node *) makeString(wanted), -1));
		require_release_everywhere(wanted);
		mtm_check_peers_have((Node *) named, false);
		/* This caches the committed version, which cannot be read once the update has begun. */
		(void) mtm_objects_are_supported();
		mtm_writeset_allow_old_objects(true);
		/* rows may get other names: capture/writeset/row_key.c, K4 */
		mtm_agree_begin();
		mtm_ddl_record(psprintf("ALTER EXTENSION " NAME " UPDATE TO %s", quote_identifier(wanted)));
	}
	run_as_owner(call);
	mtm_writeset_allow_old_objects(false);
}

void
mtm_own_extension(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	const bool	updates_home = IsA(stmt, AlterExtensionStmt) && mtm_my_id() != 0 && mtm_db_is_home();
	const bool	lacked_epochs = updates_home && mtm_stored_tables_predate(MTM_STORED_XID_EPOCHS);

	if (updates_home)
		mtm_db_note_update();
	if (IsA(stmt, AlterExtensionStmt) && mtm_capture_active() &&
		strcmp(((AlterExtensionStmt *) stmt)->extname, NAME) == 0)
		update((AlterExtensionStmt *) stmt, call);
	else
	{
		mtm_writeset_note_local();
		run_as_owner(call);
	}
	if (lacked_epochs && !mtm_stored_tables_predate(MTM_STORED_XID_EPOCHS))
		mtm_xid_note_update();
}
