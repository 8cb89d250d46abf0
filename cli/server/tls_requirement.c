/*-------------------------------------------------------------------------
 *
 * tls_requirement.c
 *		The TLS that a cluster's clients should insist on.
 *
 * File names come only from our own connection.  Those in the nodes' connection
 * strings belong to other machines.
 *
 *-------------------------------------------------------------------------
 */
#include "tls_requirement.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "connection.h"

enum strictness
{
	TLS_OPTIONAL, TLS_REQUIRE, TLS_VERIFY_CA, TLS_VERIFY_FULL
};

static const char *const modes[] = {NULL, "require", "verify-ca", "verify-full"};

static enum strictness
strictness(const char *mode)
{
	for (enum strictness s = TLS_REQUIRE; mode != NULL && s <= TLS_VERIFY_FULL; s++)
		if (strcmp(mode, modes[s]) == 0)
			return s;
	return TLS_OPTIONAL;
}

const char *
connection_option(PGconn *conn, const char *keyword)
{
	PQconninfoOption *options = PQconninfo(conn);
	const char *value = NULL;

	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (strcmp(o->keyword, keyword) == 0 && o->val != NULL && o->val[0] != '\0')
			value = text_copy(o->val);
	PQconninfoFree(options);
	return value;
}

const char *
tls_root_certificate(PGconn *conn)
{
	const char *path = connection_option(conn, "sslrootcert");

	if (path == NULL && getenv("HOME") != NULL)
		path = text_format("%s/.postgresql/root.crt", getenv("HOME"));
	return path == NULL || access(path, R_OK) != 0 ? NULL : path[0] == '/' ? path : path_absolute(path);
}

const char *
tls_required_mode(const struct cluster_view *view)
{
	PGresult   *nodes = connection_query(view->conn, "SELECT conninfo FROM mtm.nodes()", 0, NULL, view->timeout_ms);
	enum strictness ours = strictness(connection_option(view->conn, "sslmode"));
	enum strictness strictest = ours;
	bool		has_root = tls_root_certificate(view->conn) != NULL;

	for (int row = 0; row < PQntuples(nodes); row++)
	{
		enum strictness theirs = strictness(conninfo_option(PQgetvalue(nodes, row, 0), "sslmode"));

		strictest = theirs > strictest ? theirs : strictest;
	}
	PQclear(nodes);

	/* This is what libpq makes of "require" when it finds a root certificate; other programs do not. */
	if (strictest == TLS_REQUIRE && ours == TLS_REQUIRE && has_root)
		return modes[TLS_VERIFY_CA];
	if (strictest >= TLS_VERIFY_CA && ours < TLS_VERIFY_CA && !has_root)
	{
		warning("the nodes use sslmode=%s, but no root certificate was given: clients will require TLS without verifying the server",
				modes[strictest]);
		hint("Add sslrootcert=FILE to the connection string of this command.");
		return modes[TLS_REQUIRE];
	}
	return modes[strictest];
}
