/*-------------------------------------------------------------------------
 *
 * certify.c
 *		The key table: newest entries by hash and mode, with a sliding window.
 *
 * An open-addressing table with one slot per (hash, mode); the modes of a hash
 * share a home, so one walk along the cluster meets them all.  A queue of
 * (index, hash) in index order drives forgetting.
 *
 * Invariants
 *
 * C1. slot->newest is at least the newest index of (hash, mode) in the log, if
 *	   that is in the window; slot->other at least the newest one whose origin
 *	   is not slot->origin.  newest >= other.
 * C2. Each slot has an element in the queue whose index is >= slot->newest.
 *	   (Hence an empty queue means an empty table.)
 * C3. Indexes in the queue never decrease, and are <= last.
 * C4. low <= last + 1.  Nothing in the queue is below low.
 * C5. Memory, counting both tables while growing, stays within the limit.
 *
 * Values above what is true cost an abort; values below would miss a conflict.
 * Whatever happens here, err upwards.
 *
 *-------------------------------------------------------------------------
 */
#include "certify.h"

#include <stdlib.h>
#include <string.h>

#include "bulk.h"

#define MIN_BITS		10		/* smallest table: 1024 slots */
#define CHUNK_ITEMS		1023

struct slot
{
	uint64_t	hash;
	uint64_t	newest;			/* 0: slot is free; an index is never 0 */
	uint64_t	other;
	uint16_t	origin;			/* of newest */
	uint8_t		mode;
};

struct item
{
	uint64_t	index;
	uint64_t	hash;
};

struct chunk
{
	struct chunk *next;
	struct item item[CHUNK_ITEMS];
};

struct cert
{
	size_t		memory_limit;
	uint64_t	low;
	uint64_t	last;			/* highest index that was added */

	struct slot *slots;
	unsigned	bits;			/* 1 << bits slots */
	size_t		count;

	struct chunk *oldest;		/* queue: popped here .. */
	struct chunk *newest;		/* .. pushed here; both never NULL */
	unsigned	oldest_pos;
	unsigned	newest_pos;
	struct chunk *spare;		/* a chunk that was just emptied */
	size_t		n_chunks;		/* spare included */
	bool		malloc_failed;	/* during this cert_add() */
};

/* Bit per mode that conflicts */
static const uint8_t conflicting_modes[4] = {
	[CERT_KEY_SHARE] = 1 << CERT_UPDATE,
	[CERT_SHARE] = 1 << CERT_NO_KEY_UPDATE | 1 << CERT_UPDATE,
	[CERT_NO_KEY_UPDATE] = 1 << CERT_SHARE | 1 << CERT_NO_KEY_UPDATE | 1 << CERT_UPDATE,
	[CERT_UPDATE] = 1 << CERT_KEY_SHARE | 1 << CERT_SHARE | 1 << CERT_NO_KEY_UPDATE | 1 << CERT_UPDATE,
};

/* A mode that does not exist counts as the strongest */
static uint8_t
valid_mode(uint8_t mode)
{
	return mode <= CERT_UPDATE ? mode : CERT_UPDATE;
}

bool
cert_modes_conflict(uint8_t a, uint8_t b)
{
	return (conflicting_modes[valid_mode(a)] >> valid_mode(b) & 1) != 0;
}

/* ---- the table ---- */

static size_t
home_of(uint64_t hash, unsigned bits)
{
	return (size_t) (hash * UINT64_C(0x9E3779B97F4A7C15) >> (64 - bits));
}

static size_t
slot_mask(const struct cert *c)
{
	return ((size_t) 1 << c->bits) - 1;
}

/* The slot of (hash, mode), or the free one where it belongs */
static struct slot *
find_slot(struct slot *slots, unsigned bits, uint64_t hash, uint8_t mode)
{
	size_t		mask = ((size_t) 1 << bits) - 1;
	size_t		i = home_of(hash, bits);

	while (slots[i].newest != 0 && (slots[i].hash != hash || slots[i].mode != mode))
		i = (i + 1) & mask;
	return &slots[i];
}

/* Free slot i and close the gap, so that no walk ends early */
static void
remove_slot(struct cert *c, size_t i)
{
	size_t		mask = slot_mask(c);
	size_t		j = i;

	for (;;)
	{
		size_t		home;

		j = (j + 1) & mask;
		if (c->slots[j].newest == 0)
			break;
		home = home_of(c->slots[j].hash, c->bits);
		/* j may move to i unless its home lies after i */
		if (((j - home) & mask) >= ((j - i) & mask))
		{
			c->slots[i] = c->slots[j];
			i = j;
		}
	}
	c->slots[i].newest = 0;
	c->count--;
}

/* Drop what the window has passed, all modes of the hash */
static void
remove_passed(struct cert *c, uint64_t hash)
{
	size_t		mask = slot_mask(c);
	size_t		i = home_of(hash, c->bits);

	while (c->slots[i].newest != 0)
	{
		if (c->slots[i].hash == hash && c->slots[i].newest < c->low)
			remove_slot(c, i);	/* another may be at i now */
		else
			i = (i + 1) & mask;
	}
}

/* At most three quarters full, so walks stay short and always end */
static bool
table_is_full(const struct cert *c)
{
	size_t		size = (size_t) 1 << c->bits;

	return c->count >= size - size / 4;
}

/* false: not within the memory limit, or out of memory */
static bool
grow_table(struct cert *c)
{
	size_t		old_size = (size_t) 1 << c->bits;
	struct slot *bigger;

	if (cert_memory(c) + 2 * old_size * sizeof(struct slot) > c->memory_limit)
		return false;
	bigger = calloc(2 * old_size, sizeof(struct slot));
	if (bigger == NULL)
	{
		c->malloc_failed = true;
		return false;
	}
	for (size_t i = 0; i < old_size; i++)
	{
		const struct slot *s = &c->slots[i];

		if (s->newest != 0)
			*find_slot(bigger, c->bits + 1, s->hash, s->mode) = *s;
	}
	free(c->slots);
	c->slots = bigger;
	c->bits++;
	return true;
}

/* ---- the queue ---- */

static const struct item *
oldest_item(const struct cert *c)
{
	if (c->oldest == c->newest && c->oldest_pos == c->newest_pos)
		return NULL;
	return &c->oldest->item[c->oldest_pos];
}

static void
drop_chunk(struct cert *c, struct chunk *chunk)
{
	if (c->spare == NULL)
	{
		c->spare = chunk;
		return;
	}
	free(chunk);
	c->n_chunks--;
}

static void
pop_item(struct cert *c)
{
	struct chunk *emptied = c->oldest;

	c->oldest_pos++;
	if (emptied == c->newest)
	{
		if (c->oldest_pos == c->newest_pos)
			c->oldest_pos = c->newest_pos = 0;
	}
	else if (c->oldest_pos == CHUNK_ITEMS)
	{
		c->oldest = emptied->next;
		c->oldest_pos = 0;
		drop_chunk(c, emptied);
	}
}

/* false: no room and no right to more memory */
static bool
push_item(struct cert *c, uint64_t index, uint64_t hash)
{
	if (c->newest_pos == CHUNK_ITEMS)
	{
		struct chunk *chunk = c->spare;

		if (chunk != NULL)
			c->spare = NULL;
		else
		{
			if (cert_memory(c) + sizeof(struct chunk) > c->memory_limit)
				return false;
			chunk = malloc(sizeof(struct chunk));
			if (chunk == NULL)
			{
				c->malloc_failed = true;
				return false;
			}
			c->n_chunks++;
		}
		chunk->next = NULL;
		c->newest->next = chunk;
		c->newest = chunk;
		c->newest_pos = 0;
	}
	c->newest->item[c->newest_pos++] = (struct item) {.index = index,.hash = hash};
	return true;
}

/* ---- the window ---- */

static void
raise_low(struct cert *c, uint64_t low)
{
	const struct item *item;

	if (low <= c->low)
		return;
	c->low = low;
	while ((item = oldest_item(c)) != NULL && item->index < low)
	{
		uint64_t	hash = item->hash;

		pop_item(c);
		remove_passed(c, hash);
	}
}

/* Forget the oldest index, unless that is keep or newer */
static bool
forget_oldest(struct cert *c, uint64_t keep)
{
	const struct item *item = oldest_item(c);

	if (item == NULL || item->index >= keep)
		return false;
	raise_low(c, item->index + 1);
	return true;
}

/* Know nothing; the window starts at low */
static void
forget_all(struct cert *c, uint64_t low)
{
	while (c->oldest != c->newest)
	{
		struct chunk *chunk = c->oldest;

		c->oldest = chunk->next;
		drop_chunk(c, chunk);
	}
	c->oldest_pos = c->newest_pos = 0;
	memset(c->slots, 0, sizeof(struct slot) << c->bits);
	c->count = 0;
	c->low = low;
	c->last = low - 1;
}

/* ---- the interface ---- */

struct cert *
cert_create(size_t memory_limit, uint64_t next_index)
{
	struct cert *c = calloc(1, sizeof(struct cert));

	if (c == NULL)
		return NULL;
	c->memory_limit = memory_limit > CERT_MIN_MEMORY ? memory_limit : CERT_MIN_MEMORY;
	c->low = next_index > 0 ? next_index : 1;
	c->last = c->low - 1;
	c->bits = MIN_BITS;
	c->slots = calloc((size_t) 1 << c->bits, sizeof(struct slot));
	c->oldest = c->newest = calloc(1, sizeof(struct chunk));
	if (c->slots == NULL || c->newest == NULL)
	{
		cert_free(c);
		return NULL;
	}
	c->n_chunks = 1;
	return c;
}

void
cert_free(struct cert *c)
{
	if (c == NULL)
		return;
	while (c->oldest != NULL)
	{
		struct chunk *chunk = c->oldest;

		c->oldest = chunk->next;
		free(chunk);
	}
	free(c->spare);
	free(c->slots);
	free(c);
}

struct cert_verdict
cert_check(const struct cert *c, uint16_t origin, const struct cert_key *keys, unsigned n)
{
	size_t		mask = slot_mask(c);

	for (unsigned k = 0; k < n; k++)
	{
		const struct cert_key *key = &keys[k];
		uint8_t		mode = valid_mode(bulk_mode(keys, n, k));
		uint8_t		modes = conflicting_modes[mode];

		if (key->seen < c->low - 1)
			return (struct cert_verdict) {.result = CERT_TOO_OLD,.key = k,.index = c->low - 1};

		for (size_t i = home_of(key->hash, c->bits); c->slots[i].newest != 0; i = (i + 1) & mask)
		{
			const struct slot *s = &c->slots[i];
			uint64_t	foreign;

			if (s->hash != key->hash || (modes >> s->mode & 1) == 0)
				continue;
			foreign = s->origin == origin ? s->other : s->newest;
			if (cert_is_one_way(key->hash))
				foreign = mode == CERT_KEY_SHARE ? s->newest : 0;
			if (foreign > key->seen)
				return (struct cert_verdict) {.result = CERT_CONFLICT,.key = k,.index = foreign};
		}
	}
	return (struct cert_verdict) {.result = CERT_PASS};
}

/* Enter one key.  false: there is no room for it even in an empty window */
static bool
add_key(struct cert *c, uint64_t index, uint16_t origin, const struct cert_key *key, uint8_t mode)
{
	struct slot *s = find_slot(c->slots, c->bits, key->hash, mode);
	bool		is_new = s->newest == 0;

	if (!is_new && (origin == s->origin || index < s->newest))
	{
		if (origin != s->origin)
		{
			/* older than a truncated entry that is still here */
			if (index > s->other)
				s->other = index;
			return true;
		}
		if (index <= s->newest)
			return true;		/* C2 holds already */
	}

	/* Room first: this may forget and grow, so s points nowhere from here on */
	while (is_new && table_is_full(c))
	{
		if (!grow_table(c) && !forget_oldest(c, c->last))
			return false;
	}
	while (!push_item(c, c->last, key->hash))
	{
		if (!forget_oldest(c, c->last))
			return false;
	}

	s = find_slot(c->slots, c->bits, key->hash, mode);
	if (s->newest == 0)
	{
		*s = (struct slot) {.hash = key->hash,.origin = origin,.mode = mode};
		c->count++;
	}
	else if (s->origin != origin)
	{
		s->other = s->newest;
		s->origin = origin;
	}
	s->newest = index;
	return true;
}

bool
cert_add(struct cert *c, uint64_t index, uint16_t origin, const struct cert_key *keys, unsigned n)
{
	if (index > c->last)
		c->last = index;
	c->malloc_failed = false;
	for (unsigned k = 0; k < n; k++)
	{
		/* What the window has passed, no check can ask for */
		if (index < c->low)
			break;
		if (!add_key(c, index, origin, &keys[k], valid_mode(bulk_mode(keys, n, k))))
		{
			forget_all(c, c->last + 1);
			return !c->malloc_failed;
		}
	}
	return true;
}

void
cert_truncate(struct cert *c, uint64_t from)
{
	uint64_t	newest_left;

	if (from == 0)
		from = 1;
	if (from > c->last)
		return;
	if (from <= c->low)
	{
		forget_all(c, from);
		return;
	}

	/*
	 * Which entry was the newest before is not known any more; it was at most
	 * the newest that is left.
	 */
	newest_left = from - 1;
	for (size_t i = 0; i <= slot_mask(c); i++)
	{
		struct slot *s = &c->slots[i];

		if (s->newest > newest_left)
			s->newest = newest_left;
		if (s->other > newest_left)
			s->other = newest_left;
	}
	for (struct chunk *chunk = c->oldest; chunk != NULL; chunk = chunk->next)
	{
		unsigned	begin = chunk == c->oldest ? c->oldest_pos : 0;
		unsigned	end = chunk == c->newest ? c->newest_pos : CHUNK_ITEMS;

		for (unsigned i = begin; i < end; i++)
		{
			if (chunk->item[i].index > newest_left)
				chunk->item[i].index = newest_left;
		}
	}
	c->last = newest_left;
}

void
cert_forget_below(struct cert *c, uint64_t index)
{
	raise_low(c, index);
	if (c->last < c->low - 1)
		c->last = c->low - 1;
}

uint64_t
cert_low(const struct cert *c)
{
	return c->low;
}

size_t
cert_memory(const struct cert *c)
{
	return sizeof(struct cert) + (sizeof(struct slot) << c->bits) + c->n_chunks * sizeof(struct chunk);
}
