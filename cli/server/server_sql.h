/*-------------------------------------------------------------------------
 *
 * server_sql.h
 *		SQL on one of several servers; errors are printed with its name.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SERVER_SQL_H
#define SERVER_SQL_H

#include <libpq-fe.h>

#include "../base/exit_codes.h"

struct server
{
	PGconn	   *conn;			/* of a superuser */
	const char *who;			/* "node a", "the primary" */
};

struct setting_change
{
	const char *name;
	const char *value;			/* as ALTER SYSTEM has it */
};

extern enum mtm_exit server_execute(const struct server *s, const char *sql);
/* First column of the first row; NULL: an error was printed, or SQL null */
extern const char *server_value(const struct server *s, const char *sql);
/* A file on its machine, byte by byte: it may be in any encoding */
extern const char *server_file(const struct server *s, const char *path);
extern const char *server_literal(const struct server *s, const char *text);
extern const char *server_name(const struct server *s, const char *text);
/* For a session that changes things: an administrator may have made the applications read-only, or limited their statements */
extern enum mtm_exit server_allow_writes(const struct server *s);
/*
 * Likewise.  Also, what follows in this session is in no log of the server, whatever it logs of statements, and
 * what is set for users does not end it.
 */
extern enum mtm_exit server_prepare(const struct server *s);

/* For the rest of the session.  Our work on a copy must not be refused by a user's event trigger, nor run its code too early. */
extern enum mtm_exit server_skip_triggers(const struct server *s);

/* ---- hba_file.c: a managed block at the top of pg_hba.conf ---- */

/* The lines that mark a block, without their ends */
struct hba_block
{
	const char *begin;
	const char *end;
};

/*
 * In the block, puts new_lines (each with its "\n", or "") in the place of those that
 * name "owner" in double quotes.  The block goes with its last line.
 */
extern enum mtm_exit hba_file_update(const struct server *s, const char *hba_file, const struct hba_block *block,
									 const char *owner, const char *new_lines);

/* The statement that sets the level of a new cluster, without the notice about existing sessions */
extern const char *set_consistency_sql(const char *level);

/* The same edit, applied to a file's text */
extern const char *hba_text_edit(const char *text, const struct hba_block *marks, const char *owner, const char *new_lines);

/* The rules with which the nodes log in to each other */
extern const struct hba_block hba_nodes_block;
/* Adds those of the lines that this block lacks; creates it if necessary */
extern const char *hba_text_admit(const char *text, const char *lines);
/* Adds the rules of another file's block whose type, database and role already occur in this one's */
extern const char *hba_text_admit_like(const char *text, const char *other);

#endif							/* SERVER_SQL_H */
