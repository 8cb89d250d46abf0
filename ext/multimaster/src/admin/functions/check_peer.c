/*-------------------------------------------------------------------------
 *
 * check_peer.c
 *		Can this server reach another one?  Of nodes and of the referee.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"

#include "base/node/node.h"
#include "base/peer/peer.h"

PG_FUNCTION_INFO_V1(mtm_check_peer);

/*
 * check_peer(conninfo): identity of the server that the string leads to from
 * here, or why it leads nowhere (a text with a space in it).
 */
Datum
mtm_check_peer(PG_FUNCTION_ARGS)
{
	char	   *error;
	char	   *identity = NULL;
	MtmRemote  *conn;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to check a peer")));
	conn = mtm_remote_connect(text_to_cstring(PG_GETARG_TEXT_PP(0)), &error);
	if (conn != NULL)
	{
		identity = mtm_remote_query(conn, MTM_IDENTITY_QUERY, 0, NULL, &error);
		mtm_remote_close(conn);
	}
	if (identity == NULL)
		identity = psprintf("connection failed: %s", error ? error : "no answer");
	PG_RETURN_TEXT_P(cstring_to_text(identity));
}

/* It will be late when the nodes notice */
static void
warn_of_end(MtmRemote *conn, const char *who)
{
	char	   *error;
	char	   *role = mtm_remote_query(conn,
										"SELECT rolname FROM pg_catalog.pg_roles"
										" WHERE rolname = session_user AND rolvaliduntil < 'infinity'",
										0, NULL, &error);

	if (role != NULL)
		ereport(WARNING,
				(errmsg("%s will accept connections from the other nodes only until the password of role \"%s\" expires", who, role),
				 errhint("ALTER ROLE %s VALID UNTIL 'infinity'.", quote_identifier(role))));
}

void
mtm_check_leads_to(int node, bool referee, const char *conninfo)
{
	const char *who = psprintf(referee ? "the referee" : "node %d", node);
	char	   *error;
	char	   *found;
	MtmRemote  *conn = mtm_remote_connect(conninfo, &error);

	if (conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_SQLCLIENT_UNABLE_TO_ESTABLISH_SQLCONNECTION),
				 errmsg("could not connect to %s", who),
				 errdetail("%s", error),
				 errhint("Check the connection string, that the server is running, and its pg_hba.conf.")));
	found = mtm_remote_ask(conn, who, referee ?
						   "SELECT node_id || ' ' || cluster_id FROM referee.status()" :
						   "SELECT my_node_id || ' ' || cluster_id FROM mtm.status()", 0, NULL);
	warn_of_end(conn, who);
	mtm_remote_close(conn);
	if (found == NULL || strcmp(found, psprintf("%d %s", node, mtm_shared->cluster_uuid)) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the connection string does not lead to %s", who),
				 found ? errdetail("It leads to node %d of cluster %s.", atoi(found), strchr(found, ' ') + 1) :
				 errdetail("It leads to a server that is not in a cluster.")));
}
