/*-------------------------------------------------------------------------
 *
 * init.c
 *		Loads multimaster when shared_preload_libraries names "bdr".
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"

PG_MODULE_MAGIC;

void		_PG_init(void);

void
_PG_init(void)
{
	if (process_shared_preload_libraries_in_progress)
		load_file("$libdir/multimaster", false);
}
