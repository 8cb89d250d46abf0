/*-------------------------------------------------------------------------
 *
 * conf_text.h
 *		Parses and edits postgresql.conf and postgresql.auto.conf.
 *
 */
#ifndef CONF_TEXT_H
#define CONF_TEXT_H

#include <stdbool.h>

/* Quotes and escapes a value for a configuration file */
extern const char *conf_quoted(const char *value);

/* Returns the line "name = 'value'", including the newline */
extern const char *conf_setting(const char *name, const char *value);

/*
 * Splits NAME=VALUE.  If the value is written as in postgresql.conf, its quotes, escapes and comment are
 * removed; any other value is taken literally.  *name is NULL if the text has another form.  Returns
 * false if the value begins with a quote but is not a valid quoted string.
 */
extern bool conf_parse(const char *text, const char **name, const char **value);

/*
 * Is this a shared_preload_libraries that does not begin with "multimaster"?  A node without our library
 * would accept writes without replicating them.
 */
extern bool conf_drops_library(const char *name, const char *value);

/* Is the name in the NULL-terminated array?  The comparison ignores case. */
extern bool conf_is_one_of(const char *name, const char *const *names);

/* Returns the text without the lines that assign one of the named settings */
extern const char *conf_without(const char *text, const char *const *names);

/*
 * Returns the text with "lines" in a marked block at its end.  An earlier block loses its markers and
 * its assignments to the same settings; its other lines are kept.  Such assignments elsewhere are
 * commented out, because programs that edit the file use the first one they find.
 */
extern const char *conf_with_block(const char *text, const char *lines);

/* Like file_write(), but preserves the file's permissions */
extern bool conf_rewrite(const char *path, const char *text);

/* Inserts lines at the top of a file, unless it already contains them */
extern bool file_prepend(const char *path, const char *lines);

/* Returns the last line of the output of "postgres -C".  That is the value; warnings may precede it. */
extern const char *conf_answer(const char *output);

/*
 * Returns the value that a setting would have if the server were started with these command-line
 * options.  If the configuration is invalid, returns NULL and sets *error to the server's message.
 */
extern const char *conf_ask(const char *pgbin, const char *conf_dir, const char *options, const char *name, const char **error);

#endif							/* CONF_TEXT_H */
