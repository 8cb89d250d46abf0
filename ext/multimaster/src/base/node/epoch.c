/*-------------------------------------------------------------------------
 *
 * epoch.c
 *		Records the starts of the consensus worker in the data directory.
 *
 * Every start has an epoch, which orders it, and a random nonce, which
 * identifies it.  Both go into the Raft log with an EPOCH entry.  If the log has
 * a start of this node that the data directory has not recorded, the directory
 * is an old copy.  The epoch alone cannot show that: two copies take the same
 * one if they start within a second, or after the clock was set back.
 *
 * The file has a line "epoch nonce" for each recent start, newest first.
 * Releases before 1.6 read and write only the first number; their nonce is 0.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <time.h>

#include "lib/stringinfo.h"

#include "identity.h"

#define EPOCHS_BEGIN	INT64CONST(1577836800)	/* 2020-01-01 */

/* An old copy may be restarted many times before it receives the log. */
#define MAX_STARTS		128

typedef struct Start
{
	uint32		epoch;
	uint32		nonce;
} Start;

/* Newest first; starts[0] is the current one */
static Start starts[MAX_STARTS];
static int	n_starts = 0;

static void
read_earlier_starts(void)
{
	char	   *text = mtm_read_text_file(MTM_EPOCH_FILE);

	for (n_starts = 1; text != NULL && n_starts < MAX_STARTS; n_starts++)
	{
		starts[n_starts].epoch = (uint32) strtoul(text, &text, 10);
		starts[n_starts].nonce = (uint32) strtoul(text, &text, 10);
		if (starts[n_starts].epoch == 0)
			break;
	}
}

static void
write_starts(int first)
{
	StringInfoData text;

	initStringInfo(&text);
	for (int i = first; i < n_starts; i++)
		appendStringInfo(&text, "%u %u\n", starts[i].epoch, starts[i].nonce);
	mtm_write_text_file(MTM_EPOCH_FILE, text.data);
	pfree(text.data);
}

/*
 * The leader ignores an epoch that it has seen.  A rebuilt node has no file, and a file can be lost or old, so
 * the epoch is also above highest_seen.  Sources before release 1.9 do not record that, and therefore an
 * epoch is also at least the number of seconds since 2020.
 */
uint32
mtm_next_epoch(uint32 highest_seen)
{
	int64		seconds = (int64) time(NULL) - EPOCHS_BEGIN;
	Start	   *current = &starts[0];

	read_earlier_starts();
	current->epoch = Max(n_starts > 1 ? starts[1].epoch : 0, highest_seen) + 1;
	if (seconds > current->epoch && seconds < PG_INT32_MAX)
		current->epoch = (uint32) seconds;
	if (!pg_strong_random(&current->nonce, sizeof(current->nonce)))
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("could not generate a random number for file \"%s\"", MTM_EPOCH_FILE)));
	write_starts(0);
	return current->epoch;
}

uint32
mtm_epoch_nonce(void)
{
	Assert(n_starts > 0);
	return starts[0].nonce;
}

bool
mtm_epoch_is_foreign(uint32 epoch, uint32 nonce)
{
	Assert(n_starts > 0);

	/* A new directory replaces the earlier ones, and old starts are forgotten. */
	if (n_starts == 1 || epoch < starts[n_starts - 1].epoch)
		return false;
	for (int i = 0; i < n_starts; i++)
	{
		if (starts[i].epoch == epoch && starts[i].nonce == nonce)
			return false;
	}
	return true;
}

/* Keeps the restarts of a known old copy from pushing the evidence out of the file. */
void
mtm_epoch_retract(void)
{
	Assert(n_starts > 1);
	write_starts(1);
}
