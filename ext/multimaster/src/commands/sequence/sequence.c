/*-------------------------------------------------------------------------
 *
 * sequence.c
 *		Set-up of sequence/.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"

#include "sequence_private.h"

bool		mtm_monotonic_sequences = false;

void
mtm_sequence_init(void)
{
	DefineCustomBoolVariable("multimaster.monotonic_sequences",
							 "Keeps nextval() from returning a value lower than one this node has seen from another node.",
							 "A node allocates a new block of values when it sees that another node has allocated a later one.",
							 &mtm_monotonic_sequences,
							 false, PGC_USERSET, 0, NULL, NULL, NULL);
	mtm_requests_init();
	mtm_blocks_init();
	mtm_functions_init();
	mtm_readers_init();
}
