/*-------------------------------------------------------------------------
 *
 * depend.c
 *		The table of dependencies between log entries; see depend.h.
 *
 * The table is set-associative, with one cell for each hash and mode.  A cell is free once its last
 * entry is visible.  Keys that find no free cell share their bucket's overflow cell, which conflicts
 * with every key.  The marker of bulk.h gets no special treatment (B3).
 *
 *-------------------------------------------------------------------------
 */
#include "depend.h"

#include <assert.h>
#include <string.h>

#define WAYS	7

struct cell
{
	uint64_t	hash;
	uint64_t	last;			/* newest entry with this key */
	uint64_t	after;			/* what a conflicting entry in the run of "last" must wait for */
	uint8_t		mode;
};

struct bucket
{
	struct cell overflow;
	struct cell cells[WAYS];
};

struct depend
{
	uint32_t	mask;
	struct bucket buckets[];
};

size_t
depend_size(uint32_t n_buckets)
{
	return sizeof(struct depend) + n_buckets * sizeof(struct bucket);
}

struct depend *
depend_init(void *memory, uint32_t n_buckets)
{
	struct depend *table = memset(memory, 0, depend_size(n_buckets));

	assert(n_buckets > 0 && (n_buckets & (n_buckets - 1)) == 0);
	table->mask = n_buckets - 1;
	return table;
}

/* Raises after to cover all entries that the cell stands for */
static uint64_t
cover(uint64_t after, const struct cell *cell, uint64_t run_first)
{
	const uint64_t needed = cell->last >= run_first ? cell->after : cell->last;

	return needed > after ? needed : after;
}

static struct cell *
cell_for(struct bucket *bucket, const struct cert_key *key, uint64_t visible)
{
	struct cell *unused = NULL;

	for (struct cell *cell = bucket->cells; cell < bucket->cells + WAYS; cell++)
	{
		if (cell->hash == key->hash && cell->mode == key->mode)
			return cell;
		if (unused == NULL && cell->last <= visible)
			unused = cell;
	}
	if (unused == NULL)
		return &bucket->overflow;
	*unused = (struct cell) {.hash = key->hash,.mode = key->mode};
	return unused;
}

uint64_t
depend_add(struct depend *table, uint64_t index, uint64_t run_first, uint64_t visible,
		   const struct cert_key *keys, unsigned n)
{
	uint64_t	after = 0;

	assert(visible < run_first && run_first <= index);
	for (unsigned k = 0; k < n; k++)
	{
		const struct bucket *bucket = &table->buckets[keys[k].hash & table->mask];

		after = cover(after, &bucket->overflow, run_first);
		for (const struct cell *cell = bucket->cells; cell < bucket->cells + WAYS; cell++)
		{
			if (cell->hash == keys[k].hash && cert_modes_conflict(cell->mode, keys[k].mode))
				after = cover(after, cell, run_first);
		}
	}
	for (unsigned k = 0; k < n; k++)
	{
		struct cell *cell = cell_for(&table->buckets[keys[k].hash & table->mask], &keys[k], visible);

		/* with a shared mode, the cell must keep standing for the earlier entries too */
		cell->after = cover(after, cell, run_first);
		cell->last = index;
	}
	assert(after < run_first);	/* D1 */
	return after;
}
