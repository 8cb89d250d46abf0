/*-------------------------------------------------------------------------
 *
 * patch.h
 *		Changing constant tables of the server while the library is loaded.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_PATCH_H
#define MTM_COMPAT_PATCH_H

#include "fmgr.h"

#include "noreturn.h"

/* FATAL: multimaster cannot work with this server */
pg_noreturn extern void mtm_patch_refuse(const char *detail, const char *hint);
/* Replace size bytes of read-only data.  what: for messages */
extern void mtm_patch(const void *target, const void *content, size_t size, const char *what);
/* Replace a built-in function.  expected: what must be there now */
extern void mtm_patch_builtin(Oid function, PGFunction expected, PGFunction replacement);
/* The same for one that has a second SQL name */
extern void mtm_patch_builtin_pair(Oid function, Oid alias, PGFunction expected, PGFunction replacement);

/* Those that it has replaced */
#define MTM_MAX_PATCHED		100
extern Oid	mtm_patched[MTM_MAX_PATCHED] pg_attribute_aligned(sizeof(Oid));
extern int	mtm_n_patched;

static inline bool
mtm_is_patched(Oid function)
{
	for (int i = 0; i < mtm_n_patched; i++)
	{
		if (mtm_patched[i] == function)
			return true;
	}
	return false;
}

#endif							/* MTM_COMPAT_PATCH_H */
