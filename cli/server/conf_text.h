/*-------------------------------------------------------------------------
 *
 * conf_text.h
 *		The text of postgresql.conf and postgresql.auto.conf.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONF_TEXT_H
#define CONF_TEXT_H

#include <stdbool.h>

/* In quotes, as a value there */
extern const char *conf_quoted(const char *value);
/* A line, with its end */
extern const char *conf_setting(const char *name, const char *value);
/*
 * Splits NAME=VALUE.  A value that is written as in postgresql.conf loses its quotes, escapes and comment; any other is taken
 * literally.  *name is NULL if the text has another form.  Returns false for a literal value that begins with a quote.
 */
extern bool conf_parse(const char *text, const char **name, const char **value);
/* Would a node with this setting start without our library, and so accept writes without replicating them? */
extern bool conf_drops_library(const char *name, const char *value);
/* names: ends with NULL; case does not matter */
extern bool conf_is_one_of(const char *name, const char *const *names);
/* Without the lines that set one of them */
extern const char *conf_without(const char *text, const char *const *names);
/*
 * With these settings in a marked block at its end, in place of an earlier one.  Other
 * lines that set the same become comments: programs that edit the file take the first.
 */
extern const char *conf_with_block(const char *text, const char *lines);
/* file_write() that leaves the file's mode */
extern bool conf_rewrite(const char *path, const char *text);
/* Puts lines at the top of a file, unless it has them */
extern bool file_prepend(const char *path, const char *lines);
/* What "postgres -C" has answered: the last line, as warnings may come before it */
extern const char *conf_answer(const char *output);
/* The value that the server would start with, given that command line.  NULL: the configuration is invalid, as *error explains. */
extern const char *conf_ask(const char *pgbin, const char *conf_dir, const char *options, const char *name, const char **error);

#endif							/* CONF_TEXT_H */
