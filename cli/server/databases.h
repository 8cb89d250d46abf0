/*-------------------------------------------------------------------------
 *
 * databases.h
 *		Which databases of a node are replicated, and sessions in them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef DATABASES_H
#define DATABASES_H

#include "../base/text.h"
#include "server_sql.h"

/*
 * The ID of a replicated database other than the home, as text; else null.  Unlike mtm.databases,
 * this also works in single-user mode and binary upgrade mode.
 */
#define DATABASE_ID(oid) \
	"(SELECT substring(label, '^[0-9]+') FROM pg_shseclabel WHERE provider = 'multimaster'" \
	" AND classoid = 'pg_database'::regclass AND objoid = " oid ")"

struct databases
{
	const char *home;
	const char *current;		/* of the session that asked; PQdb() may be a pooler's alias */
	struct text_list others;	/* replicated besides the home, sorted */
	struct text_list local;		/* without template0 and template1, sorted */
	bool		replicates_new;
};

/*
 * Without the view mtm.databases, the session's database counts as the home; so it does if the server did
 * not answer, and false is returned.  Prints nothing.
 */
extern bool databases_read(PGconn *conn, struct databases *d, int timeout_ms);
extern bool databases_current_is_local(const struct databases *d);

/* Prints an error if it is */
extern enum mtm_exit databases_refuse_local(const struct databases *d);

/* Has the cluster further replicated databases, or will it have? */
extern bool databases_are_several(const struct databases *d);

/* The first few names, quoted and printable */
extern const char *database_names(const struct text_list *names);

/* A session with the same address and login in another database.  NULL: *error tells why. */
extern PGconn *database_connect(PGconn *like, const char *name, int timeout_ms, const char **error);

/* Replaces a session in a further replicated database by one in the home.  Returns an error message or NULL. */
extern const char *databases_enter_home(PGconn **conn, const struct databases *d, int timeout_ms);

/* Implements --all-databases, and terminates their sessions.  Fails, and prints the reasons, if any database stays local. */
extern enum mtm_exit databases_replicate_all(const struct server *home, int timeout_ms);

#endif							/* DATABASES_H */
