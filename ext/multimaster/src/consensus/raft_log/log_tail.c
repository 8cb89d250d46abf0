/*-------------------------------------------------------------------------
 *
 * log_tail.c
 *		The newest records, in memory, as they are (to be) on disk.
 *
 * Records lie one after the other in blocks, so that a batch is written from
 * where it lies.  A block is freed as a whole, or kept for the next ones: the
 * C library would give it back to the system, and every page of the next one
 * would be a fault again.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <stdlib.h>
#include <string.h>

#define BLOCK_BYTES		(256 * 1024)
#define FIRST_ENTRIES	1024
#define MAX_UNUSED		16		/* blocks kept */

struct log_tail_block
{
	struct log_tail_block *newer;
	uint64_t	first;			/* index of its first record */
	uint32_t	size;
	uint32_t	used;
	_Alignas(8) char data[];
};

bool
log_tail_has(const struct log_tail *tail, uint64_t index)
{
	return index >= tail->first && index <= tail->last;
}

static struct log_tail_entry *
entry_of(const struct log_tail *tail, uint64_t index)
{
	return &tail->entries[index & (tail->max - 1)];
}

struct log_record *
log_tail_get(const struct log_tail *tail, uint64_t index)
{
	return entry_of(tail, index)->rec;
}

uint64_t
log_tail_bytes_from(const struct log_tail *tail, uint64_t from)
{
	return from > tail->last ? 0 : tail->pos - entry_of(tail, from)->pos;
}

static bool
grow_entries(struct log_tail *tail)
{
	uint64_t	max = tail->max == 0 ? FIRST_ENTRIES : tail->max * 2;
	struct log_tail_entry *entries = malloc(max * sizeof(*entries));

	if (entries == NULL)
		return false;
	for (uint64_t i = tail->first; i <= tail->last; i++)
		entries[i & (max - 1)] = *entry_of(tail, i);
	free(tail->entries);
	tail->entries = entries;
	tail->max = max;
	return true;
}

enum log_status
log_tail_add(struct log_tail *tail, const struct raft_entry *entry)
{
	uint32_t	bytes = log_record_bytes(entry->len);
	uint64_t	index = tail->last + 1;
	struct log_tail_block *block = tail->newest;
	struct log_record *rec;

	if (index - tail->first >= tail->max && !grow_entries(tail))
		return LOG_NO_MEMORY;
	if (block == NULL || block->size - block->used < bytes)
	{
		uint32_t	size = bytes > BLOCK_BYTES ? bytes : BLOCK_BYTES;

		if (size == BLOCK_BYTES && tail->unused != NULL)
		{
			block = tail->unused;
			tail->unused = block->newer;
			tail->n_unused--;
		}
		else
			block = malloc(sizeof(*block) + size);
		if (block == NULL)
			return LOG_NO_MEMORY;
		block->newer = NULL;
		block->first = index;
		block->size = size;
		block->used = 0;
		if (tail->newest != NULL)
			tail->newest->newer = block;
		else
			tail->oldest = block;
		tail->newest = block;
		tail->block_bytes += size;
	}

	rec = (struct log_record *) (block->data + block->used);
	memset(rec, 0, sizeof(*rec));
	rec->len = entry->len;
	rec->index = index;
	rec->term = entry->term;
	rec->type = entry->type;
	if (entry->len > 0)
		memcpy(rec + 1, entry->data, entry->len);
	memset((char *) (rec + 1) + entry->len, 0, bytes - sizeof(*rec) - entry->len);
	block->used += bytes;

	tail->last = index;
	entry_of(tail, index)->rec = rec;
	entry_of(tail, index)->pos = tail->pos;
	tail->pos += bytes;
	return LOG_OK;
}

static void
free_block(struct log_tail *tail, struct log_tail_block *block)
{
	tail->block_bytes -= block->size;
	if (block->size != BLOCK_BYTES || tail->n_unused >= MAX_UNUSED)
	{
		free(block);
		return;
	}
	block->newer = tail->unused;
	tail->unused = block;
	tail->n_unused++;
}

static void
free_oldest(struct log_tail *tail)
{
	struct log_tail_block *block = tail->oldest;

	tail->oldest = block->newer;
	if (tail->oldest == NULL)
		tail->newest = NULL;
	free_block(tail, block);
}

void
log_tail_cut(struct log_tail *tail, uint64_t from)
{
	struct log_tail_block *keep = NULL;
	struct log_tail_block *block = tail->oldest;

	if (from > tail->last)
		return;
	if (from <= tail->first)
	{
		while (tail->oldest != NULL)
			free_oldest(tail);
		tail->first = from;
		tail->last = from - 1;
		return;
	}
	while (block != NULL && block->first < from)
	{
		keep = block;
		block = block->newer;
	}

	/* keep holds record from - 1; what follows that in it goes too */
	keep->newer = NULL;
	tail->newest = keep;
	while (block != NULL)
	{
		struct log_tail_block *newer = block->newer;

		free_block(tail, block);
		block = newer;
	}
	keep->used = (uint32_t) ((char *) log_tail_get(tail, from - 1) - keep->data) +
		log_record_bytes(log_tail_get(tail, from - 1)->len);
	tail->pos = entry_of(tail, from)->pos;
	tail->last = from - 1;
}

void
log_tail_shrink(struct log_tail *tail, uint64_t upto, size_t bytes)
{
	while (tail->block_bytes > bytes && tail->oldest != tail->newest &&
		   tail->oldest->newer->first <= upto + 1)
	{
		tail->first = tail->oldest->newer->first;
		free_oldest(tail);
	}
}

void
log_tail_free(struct log_tail *tail)
{
	while (tail->oldest != NULL)
		free_oldest(tail);
	while (tail->unused != NULL)
	{
		struct log_tail_block *block = tail->unused;

		tail->unused = block->newer;
		free(block);
	}
	free(tail->entries);
}
