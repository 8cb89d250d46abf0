/*-------------------------------------------------------------------------
 *
 * release.h
 *		The check that a cluster has at least the minimum release, and the update of older SQL objects.
 *
 *-------------------------------------------------------------------------
 */
#ifndef RELEASE_H
#define RELEASE_H

#include "../../core/base/version.h"
#include "server_sql.h"

enum release_verdict
{
	RELEASE_SUPPORTED,			/* also if the server is not a node, or does not answer */
	RELEASE_OLD_OBJECTS,
	RELEASE_OLD_PEER,			/* old objects, and another member's library prevents their update */
	RELEASE_OLD_LIBRARY
};

struct release_check
{
	enum release_verdict verdict;
	const char *text;			/* both are NULL for RELEASE_SUPPORTED */
	const char *remedy;
};

/* Examines the node that conn leads to.  Prints nothing. */
[[nodiscard]] extern struct release_check release_check(PGconn *conn, int timeout_ms);

/* Prints an error if the verdict is worse than "tolerated" */
[[nodiscard]] extern enum mtm_exit release_require(PGconn *conn, int timeout_ms, enum release_verdict tolerated);

/* For a server that is to become a node: the version of its extension files if that is too old; else NULL */
extern const char *release_old_files(PGconn *conn);
/* Prints an error in that case */
[[nodiscard]] extern enum mtm_exit release_require_files(const struct server *s);

/* The version of the SQL objects in the session's database if that is too old; else NULL */
extern const char *release_old_objects(PGconn *conn);

/* Updates them if they are too old.  Returns an error message or NULL.  A node needs all members for that. */
[[nodiscard]] extern const char *release_update_node(PGconn *conn);
/* The same for a server that is not a member, such as a restored backup.  Prints an error. */
[[nodiscard]] extern enum mtm_exit release_update_copy(const struct server *s);

#endif							/* RELEASE_H */
