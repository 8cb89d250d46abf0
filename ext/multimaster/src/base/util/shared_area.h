/*-------------------------------------------------------------------------
 *
 * shared_area.h
 *		Pieces of shared memory that one module has for itself.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SHARED_AREA_H
#define MTM_SHARED_AREA_H

#include "postgres.h"

/*
 * While the library is loaded.  The area has size bytes, and per_process more for each
 * process and prepared transaction that the server may have.  init is called in the
 * postmaster, whose children inherit what it sets; the memory is zero.
 */
extern void mtm_shared_area_add(const char *name, Size size, Size per_process,
								void (*init) (void *memory));
/* Locks of GetNamedLWLockTranche(name), which init may ask for */
extern void mtm_shared_locks_add(const char *name, int n);

/* When the settings are known: so many processes and prepared transactions */
extern int	mtm_process_count(void);

/* From the hooks of these names */
extern void mtm_shared_areas_request(void);
extern void mtm_shared_areas_startup(void);

#endif							/* MTM_SHARED_AREA_H */
