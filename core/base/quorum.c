/*-------------------------------------------------------------------------
 *
 * quorum.c
 *		Finds fully connected majorities, for the extension and for mtm.
 *
 *-------------------------------------------------------------------------
 */
#include "quorum.h"

/*
 * Returns the size of the largest group, and sets *weakest to the size of the largest subset
 * that has no group of "needed".  Each subset's result follows from those of two smaller ones.
 */
static int
search(uint32_t members, const uint32_t *missing, int needed, int *weakest)
{
	uint8_t		group[1 << QUORUM_MAX_ID];	/* by subset, without the unused bit 0 */
	uint32_t	apart[QUORUM_MAX_ID + 1] = {0};

	members &= (UINT32_C(2) << QUORUM_MAX_ID) - 2;
	for (int a = 1; a <= QUORUM_MAX_ID; a++)
		for (int b = 1; b <= QUORUM_MAX_ID; b++)
			apart[a] |= ((missing[a] >> b | missing[b] >> a) & 1) << b;
	group[0] = 0;
	*weakest = 0;
	for (uint32_t set = 0; set != members;)
	{
		uint32_t	rest;
		int			with_first;

		set = (set - members) & members;	/* the next subset in ascending order */
		rest = set & (set - 1);
		with_first = 1 + group[(rest & ~apart[__builtin_ctz(set)]) >> 1];
		group[set >> 1] = with_first > group[rest >> 1] ? with_first : group[rest >> 1];
		if (group[set >> 1] < needed && __builtin_popcount(set) > *weakest)
			*weakest = __builtin_popcount(set);
	}
	return group[members >> 1];
}

int
quorum_largest_group(uint32_t members, const uint32_t *missing)
{
	int			weakest;

	return search(members, missing, 0, &weakest);
}

int
quorum_tolerance(uint32_t online, int n_voters, const uint32_t *missing)
{
	int			weakest;

	(void) search(online, missing, n_voters / 2 + 1, &weakest);
	return __builtin_popcount(online) - weakest - 1;
}
