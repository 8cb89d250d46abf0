/*-------------------------------------------------------------------------
 *
 * server_sql.h
 *		Runs SQL on one of several servers, and prints errors with that server's name.
 *
 */
#ifndef SERVER_SQL_H
#define SERVER_SQL_H

#include <libpq-fe.h>

#include "../base/exit_codes.h"

struct server
{
	PGconn	   *conn;			/* logged in as a superuser */
	const char *who;			/* name for messages, such as "node a" or "the primary" */
};

struct setting_change
{
	const char *name;
	const char *value;			/* quoted as needed for ALTER SYSTEM */
};

/* Runs a statement and discards its result.  Prints an error if it fails. */
extern enum mtm_exit server_execute(const struct server *s, const char *sql);

/*
 * Returns the first column of the first row.  Returns NULL for no rows or a null value, or after
 * printing an error.
 */
extern const char *server_value(const struct server *s, const char *sql);

/*
 * Reads a text file on the server's machine without any encoding conversion.  Returns NULL after
 * printing an error.
 */
extern const char *server_file(const struct server *s, const char *path);

/* Quotes the text as an SQL string literal */
extern const char *server_literal(const struct server *s, const char *text);

/* Quotes the text as an SQL identifier */
extern const char *server_name(const struct server *s, const char *text);

/*
 * Prepares a session for making changes.  Overrides default_transaction_read_only and statement_timeout,
 * which an administrator may have set for applications.
 */
extern enum mtm_exit server_allow_writes(const struct server *s);

/*
 * Like server_allow_writes(), but also disables lock_timeout and all logging of the session's
 * statements, which can contain passwords.
 */
extern enum mtm_exit server_prepare(const struct server *s);

/*
 * Disables ordinary triggers for the rest of the session.  A user's event trigger must not reject our
 * work on a copy, or run before the copy is ready.
 */
extern enum mtm_exit server_skip_triggers(const struct server *s);

/* ---- hba_file.c: a managed block at the top of pg_hba.conf ---- */

/* The marker lines that enclose a block, without newlines */
struct hba_block
{
	const char *begin;
	const char *end;
};

/*
 * Replaces the entries of the block that contain "owner" in double quotes with new_lines, and reloads
 * the configuration.  new_lines consists of newline-terminated lines, and may be "".  A block that
 * becomes empty is removed.
 */
extern enum mtm_exit hba_file_update(const struct server *s, const char *hba_file, const struct hba_block *block,
									 const char *owner, const char *new_lines);

/*
 * Returns the statement that sets a new cluster's consistency level, suppressing the notice about
 * existing sessions
 */
extern const char *set_consistency_sql(const char *level);

/* Makes the same edit as hba_file_update() in the given text, and returns the result */
extern const char *hba_text_edit(const char *text, const struct hba_block *marks, const char *owner, const char *new_lines);

/* The block of entries with which the nodes log in to each other */
extern const struct hba_block hba_nodes_block;
/* Adds any of the lines that the nodes' block lacks, creating the block if necessary */
extern const char *hba_text_admit(const char *text, const char *lines);

/*
 * Copies entries from the nodes' block in "other" to the one in "text".  Only entries whose connection
 * type, database and role already occur in the latter are copied.
 */
extern const char *hba_text_admit_like(const char *text, const char *other);

#endif							/* SERVER_SQL_H */
