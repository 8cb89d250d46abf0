/*-------------------------------------------------------------------------
 *
 * release.c
 *		The check that a cluster has at least the minimum release, and the update of older SQL objects.
 *
 * The commands use the SQL objects of MTM_MINIMUM_VERSION without asking whether they exist.  That is safe
 * because each passes release_require() when it connects: in connect_named() for -d, and in primary_open()
 * for --from.  One node answers for all, since the extension is updated only when every member has the library.
 *
 * A restored backup or a promoted standby can have the objects of any release.  It is not a member, so it is
 * not refused.  We update it locally before it becomes a node.
 *
 * The queries in this file must work with the SQL objects of every release.
 *
 *-------------------------------------------------------------------------
 */
#include "release.h"

#include <stdio.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "connection.h"
#include "databases.h"

#define ANSWER_MS	30000
#define UPDATE_MS	3600000		/* an update may rewrite large tables */

#define UPDATE_SQL		"ALTER EXTENSION multimaster UPDATE"
#define TO_MINIMUM		" TO '" MTM_MINIMUM_VERSION "'"
#define OBJECTS_QUERY	"SELECT extversion FROM pg_extension WHERE extname = 'multimaster'"

/* Is a version such as "1.8" or "1.8.2" older than that release?  NULL is not. */
static bool
is_before(const char *version, unsigned release)
{
	unsigned	major;
	unsigned	minor;

	return version != NULL && sscanf(version, "%u.%u", &major, &minor) == 2 &&
		major * 100 + minor < release / 100;
}

static const char *
if_too_old(const char *version)
{
	return is_before(version, MTM_MINIMUM_RELEASE) ? version : NULL;
}

const char *
release_old_files(PGconn *conn)
{
	const char *sql = "SELECT default_version FROM pg_available_extensions WHERE name = 'multimaster'";

	return if_too_old(connection_value(conn, sql, 0, ANSWER_MS));
}

const char *
release_old_objects(PGconn *conn)
{
	return if_too_old(connection_value(conn, OBJECTS_QUERY, 0, ANSWER_MS));
}

static struct release_check
old_library(enum release_verdict verdict, const char *node, const char *version)
{
	return (struct release_check)
	{
		verdict,
		text_format("node %s runs multimaster %s, but this mtm requires " MTM_MINIMUM_VERSION " or later",
					node, printable(version)),
		"Upgrade the cluster to " MTM_MINIMUM_VERSION " with the mtm of that release. "
		"Or stop all nodes, install release " MTM_VERSION " where it is missing, and start them again."
	};
}

/* to_minimum: some member lacks the library of this release, so the latest objects would be refused */
static struct release_check
old_objects(PGconn *conn, int timeout_ms, const char *version, bool to_minimum)
{
	const char *absent = connection_value(conn, "SELECT string_agg(id::text, ', ' ORDER BY id) FROM mtm.nodes()"
										  " WHERE state <> 'online'", 0, timeout_ms);
	const char *remedy;
	struct databases d;

	(void) databases_read(conn, &d, timeout_ms);
	remedy = text_format("Run this as a superuser in database \"%s\" on any one node: " UPDATE_SQL "%s;",
						 printable(databases_current_is_local(&d) ? d.current : d.home), to_minimum ? TO_MINIMUM : "");
	if (absent != NULL)
	{
		/* With the objects of 1.0, only this text tells a member that is refused from one that is down. */
		const char *status = connection_value(conn, "SELECT status_text FROM mtm.status()", 0, timeout_ms);

		remedy = text_format("%s\nThat may fail because these members are not online: %s. %s\n"
							 "Remove a member that is lost for good with mtm.drop_node(), or a lost majority with "
							 "\"mtm cluster force-quorum\".", remedy, absent, status ? printable(status) : "");
	}
	return (struct release_check)
	{
		RELEASE_OLD_OBJECTS,
		text_format("the extension multimaster has version %s, and must be updated to " MTM_MINIMUM_VERSION " or later",
					printable(version)),
		remedy
	};
}

struct release_check
release_check(PGconn *conn, int timeout_ms)
{
	struct release_check check = {RELEASE_SUPPORTED, NULL, NULL};
	const char *objects = if_too_old(connection_value(conn, OBJECTS_QUERY, 0, timeout_ms));
	const char *self = objects ? connection_value(conn, "SELECT mtm.my_node_id()", 0, timeout_ms) : NULL;
	const char *own = NULL;
	bool		to_minimum = false;
	PGresult   *members = NULL;

	/* An old library cannot have newer objects. */
	if (self == NULL)
		return check;

	/* The objects of 1.0 lack this function.  It reports nothing before the node's worker has started. */
	if (!is_before(objects, 10100))
		members = connection_query(conn, "SELECT id, release, id = mtm.my_node_id() FROM mtm.releases()"
								   " WHERE release IS NOT NULL ORDER BY id DESC", 0, NULL, timeout_ms);
	for (int row = 0; row < PQntuples(members); row++)
	{
		const char *release = PQgetvalue(members, row, 1);

		if (PQgetvalue(members, row, 2)[0] == 't')
			own = text_copy(release);
		else if (if_too_old(release) != NULL)
			check = old_library(RELEASE_OLD_PEER, PQgetvalue(members, row, 0), release);
		to_minimum |= is_before(release, MTM_PRODUCT_VERSION);
	}
	PQclear(members);
	own = own ? if_too_old(own) : release_old_files(conn);
	if (own != NULL)
		return old_library(RELEASE_OLD_LIBRARY, self, own);
	return check.verdict == RELEASE_OLD_PEER ? check : old_objects(conn, timeout_ms, objects, to_minimum);
}

enum mtm_exit
release_require(PGconn *conn, int timeout_ms, enum release_verdict tolerated)
{
	const struct release_check check = release_check(conn, timeout_ms);

	if (check.verdict <= tolerated)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "%s", check.text);
	hint("%s", check.remedy);
	return MTM_EXIT_CONFIG;
}

enum mtm_exit
release_require_files(const struct server *s)
{
	const char *version = release_old_files(s->conn);

	if (version == NULL)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "%s has multimaster %s, but this mtm requires " MTM_MINIMUM_VERSION " or later",
		 s->who, printable(version));
	hint("Install release " MTM_VERSION " there and restart the server, or use the mtm of release %s.",
		 printable(version));
	return MTM_EXIT_CONFIG;
}

/* Users' event triggers and defaults must not make it fail, nor a prepared transaction block it for good */
static const char *
update(PGconn *conn, const char *target)
{
	const char *version = release_old_objects(conn);
	const char *error;
	PGresult   *result;

	if (version == NULL)
		return NULL;
	result = connection_command(conn, text_format(
		"SET TRANSACTION READ WRITE; SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = '1min';"
		" SET LOCAL session_replication_role = replica; SET LOCAL client_min_messages = warning;"
		" SET LOCAL default_tablespace = ''; SET LOCAL default_table_access_method = heap; " UPDATE_SQL "%s", target),
								UPDATE_MS);
	error = PQresultStatus(result) == PGRES_COMMAND_OK ? NULL : result_error(result, conn);
	PQclear(result);
	if (error == NULL)
		progress("updated the extension multimaster from version %s", printable(version));
	return error;
}

/* Going no further than necessary works during a rolling upgrade, and leaves a downgrade possible. */
const char *
release_update_node(PGconn *conn)
{
	return update(conn, TO_MINIMUM);
}

enum mtm_exit
release_update_copy(const struct server *s)
{
	const char *error;

	if (release_require_files(s) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	if ((error = update(s->conn, "")) == NULL)
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_CONFIG, "could not update the extension multimaster on %s: %s", s->who, printable(error));
}
