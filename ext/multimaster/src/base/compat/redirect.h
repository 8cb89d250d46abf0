/*-------------------------------------------------------------------------
 *
 * redirect.h
 *		Redirects other libraries' direct calls of server functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_REDIRECT_H
#define MTM_COMPAT_REDIRECT_H

/* In _PG_init(): other libraries are to call the replacement, which has the same signature */
extern void mtm_redirect_add(pg_funcptr_t original, pg_funcptr_t replacement);
/* Applies that to the libraries that the server has loaded since the last call */
extern void mtm_redirect_loaded(void);
/* Loads a library and applies it.  Does the library use any of the functions? */
extern bool mtm_redirect_library(const char *name);

#endif							/* MTM_COMPAT_REDIRECT_H */
