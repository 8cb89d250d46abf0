/*-------------------------------------------------------------------------
 *
 * password.c
 *		Applies a changed password of "mtm node run" to the cluster.
 *
 * The password is replaced only by a node whose previous password is still the cluster's.
 * A node that restarts with an outdated configuration therefore cannot undo a rotation.
 *
 * The nodes connect to each other as LINK_ROLE, with a generated password, so a rotation
 * does not lock out one that is down.  The stored volumes of release 1.6, and clusters made by
 * "mtm cluster create", are switched to that role at their first rotation.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <stdlib.h>
#include <string.h>

#include "../base/files.h"
#include "../server/connection.h"
#include "../server/conninfo.h"

#define RECORD_FILE "last-password"

const char *
password_recorded(const struct node_run *r)
{
	return file_read(setup_path(r, RECORD_FILE), true);
}

bool
password_record(const struct node_run *r)
{
	return file_write(setup_path(r, RECORD_FILE), r->password, 0600);
}

bool
password_set(const struct server *s, const char *role, const char *second_role, const char *password)
{
	char	   *verifier = password ? PQencryptPasswordConn(s->conn, password, role, "scram-sha-256") : NULL;
	const char *roles[] = {role, second_role, NULL};
	bool		ok;

	if (verifier == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not generate a password: %s", PQerrorMessage(s->conn)) == MTM_EXIT_OK;
	ok = server_execute(s, "BEGIN") == MTM_EXIT_OK;
	for (int i = 0; ok && roles[i] != NULL; i++)
		ok = server_execute(s, text_format("ALTER ROLE %s PASSWORD '%s'", server_name(s, roles[i]), verifier)) == MTM_EXIT_OK;
	PQfreemem(verifier);
	return ok && server_execute(s, "COMMIT") == MTM_EXIT_OK;
}

/* Returns its new password, or NULL after an error */
static const char *
make_link_role(const struct server *s)
{
	const char *password = make_password();

	if (peer_value(s->conn, "SELECT to_regrole('" LINK_ROLE "')") == NULL &&
		server_execute(s, "CREATE ROLE " LINK_ROLE " SUPERUSER LOGIN") != MTM_EXIT_OK)
		return NULL;
	return password_set(s, LINK_ROLE, NULL, password) ? password : NULL;
}

static bool
connects_as(const char *conninfo, const char *role)
{
	const char *user = conninfo_option(conninfo, "user");

	return user != NULL && strcmp(user, role) == 0;
}

/* Only the node with the lowest ID does this, so that two passwords are never generated at once */
bool
password_separate_links(const struct node_run *r, const struct server *s)
{
	static const char *const login[] = {"user", "password", NULL};
	PGresult   *members = connection_query(s->conn, "SELECT id, conninfo, is_self AND mtm.ping() FROM mtm.nodes()"
										   " WHERE kind <> 'referee' ORDER BY id", 0, NULL, PEER_ANSWER_MS);
	const char *password = NULL;
	bool		ok = PQntuples(members) > 0 && server_prepare(s) == MTM_EXIT_OK;

	/* After an interruption, mtm.alter_node() resolves the masked password. */
	for (int i = 0; i < PQntuples(members); i++)
		if (connects_as(PQgetvalue(members, i, 1), LINK_ROLE))
			password = conninfo_option(PQgetvalue(members, i, 1), "password");
	for (int i = 0; i < PQntuples(members) && ok; i++)
	{
		const char *conninfo = PQgetvalue(members, i, 1);

		if (!connects_as(conninfo, r->role))
			continue;
		ok = PQgetvalue(members, 0, 2)[0] == 't';
		if (!ok)
			warning("the old password stays valid until all members are online and node %s has the new one", PQgetvalue(members, 0, 0));
		else if (password == NULL)
			ok = (password = make_link_role(s)) != NULL;
		ok = ok && peer_alter(s, atoi(PQgetvalue(members, i, 0)),
							  text_format("%s user=" LINK_ROLE " password=%s", conninfo_omit(conninfo, login), conninfo_value(password)));
	}
	PQclear(members);
	return ok;
}

/* The administrator may have given it a password of its own */
static bool
superuser_shares_password(const struct node_run *r)
{
	const char *error;
	PGconn	   *conn = peer_login(r, r->self, SUPERUSER, r->previous_password, r->database, &error);
	bool		shares = conn != NULL || !connection_wanted_password();

	PQfinish(conn);
	return shares;
}

bool
password_follow(const struct node_run *r)
{
	const char *error;
	struct server s = {peer_connect(r, r->self, r->database, &error), "this node"};
	bool		ok = s.conn != NULL;

	if (ok && strcmp(PQpass(s.conn), r->password) != 0)
	{
		ok = password_separate_links(r, &s) && password_set(&s, r->role, superuser_shares_password(r) ? SUPERUSER : NULL, r->password);
		if (ok)
			progress("the password was changed in the whole cluster");
	}
	PQfinish(s.conn);
	return ok && password_record(r);
}
