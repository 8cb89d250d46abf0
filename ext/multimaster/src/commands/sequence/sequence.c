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
							 "Makes nextval() continue from the last value returned on any node.",
							 "With strong reads, the values of a sequence then ascend in real time.",
							 &mtm_monotonic_sequences,
							 false, PGC_USERSET, 0, NULL, NULL, NULL);
	mtm_requests_init();
	mtm_blocks_init();
	mtm_loan_queues_init();
	mtm_functions_init();
	mtm_readers_init();
}
