/*-------------------------------------------------------------------------
 *
 * conninfo.h
 *		Rewrites connection strings without changing where they lead.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONNINFO_H
#define CONNINFO_H

#include <stdbool.h>

/* Keyword form of a valid string or URI, without the options in a NULL-terminated list */
extern const char *conninfo_omit(const char *conninfo, const char *const *keywords);

/*
 * Keyword form, with the service (or PGSERVICE) replaced by its options, which can
 * include a password.  NULL: an error was printed.
 */
extern const char *conninfo_expand_service(const char *conninfo);

/* Accepts NULL */
extern bool sslmode_requires_tls(const char *mode);

#endif							/* CONNINFO_H */
