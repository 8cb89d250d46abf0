/*-------------------------------------------------------------------------
 *
 * check.h
 *		Judges a list-append history.
 *
 * check_items looks at single reads and at the end states; check_graph looks
 * for cycles of dependencies.  Both print what they find as sentences and
 * count it under the anomaly's name:
 *
 *	lost-acknowledged-write	told ok, on no node at the end
 *	lost-observed-write		outcome unknown, read by somebody, gone at the end
 *	partial-transaction		outcome unknown, only a part of it is there
 *	divergence				the end states of two nodes differ
 *	incompatible-order		two reads show one key's appends in different orders
 *	duplicate				an append is there twice
 *	garbage-read			a value that nobody appended
 *	G1a						a read of a failed transaction's append
 *	G1b						a read of a state inside a transaction
 *	internal				a transaction contradicts its own earlier operations
 *	lost-update				two transactions read the same state and both changed it
 *	G0						cycle of writes
 *	G1c						cycle of writes and reads
 *	G-single				cycle with one missed write (read skew)
 *	G-nonadjacent			cycle with several missed writes, no two in a row (long fork)
 *	G2						any other cycle (write skew); only for LEVEL_SERIALIZABLE
 *
 * A cycle that needs "the same session" or "ended before the other began" to
 * close has -session or -realtime appended.  A cycle with two missed writes in
 * a row (write skew) is no anomaly under snapshot isolation.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CHECK_H
#define CHECK_H

#include "history.h"

enum check_level
{
	LEVEL_READ_COMMITTED,
	LEVEL_REPEATABLE_READ,
	LEVEL_SERIALIZABLE
};

#define MAX_KINDS	32

struct findings
{
	struct
	{
		char		name[48];
		size_t		count;
	}			kinds[MAX_KINDS];
	size_t		kind_count;
	size_t		max_printed;	/* of each kind */
};

/*
 * Counts one anomaly; true when its description is to be printed, whose first
 * line (up to the colon and a blank) is then already out.
 */
extern bool finding(struct findings *findings, const char *kind, const char *suffix);

extern void check_items(struct history *history, enum check_level level,
						struct findings *findings);

/* After check_items, which finds the order of each key's appends */
extern void check_graph(const struct history *history, enum check_level level,
						bool with_realtime, struct findings *findings);

#endif							/* CHECK_H */
