/*-------------------------------------------------------------------------
 *
 * space.c
 *		The shared memory of space.h.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/util/util.h"
#include "space.h"

MtmSpace   *mtm_space;

static void
init_area(void *memory)
{
	mtm_space = memory;
}

void
mtm_space_init(void)
{
	mtm_shared_area_add("multimaster space", sizeof(MtmSpace), 0, init_area);
}
