/*-------------------------------------------------------------------------
 *
 * write_behind.h
 *		What another program writes goes to the disk little by little.
 *
 *-------------------------------------------------------------------------
 */
#ifndef WRITE_BEHIND_H
#define WRITE_BEHIND_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define WRITE_BEHIND_FILES	128

/* Begins as zeros, with pid and clock_ms */
struct write_behind
{
	pid_t		pid;			/* of the program, which appends to its files; see
								 * process_start_stoppable() */
	int64_t		(*clock_ms) (void);
	int			error;			/* errno of a write that has failed */
	bool		is_stopped;		/* the program, by us */
	int			n;
	struct followed_file
	{
		int			fd;
		dev_t		device;
		ino_t		inode;
		off_t		written;
		bool		in_use;		/* by the program, at the last look */
	}			file[WRITE_BEHIND_FILES];	/* the oldest first */
	int			pieces;			/* that usual_ms is the mean of */
	double		usual_ms;
	int64_t		began_ms;
	int64_t		rested_ms;		/* in all */
	int64_t		rests_until_ms;
};

/* Waits until one more piece is written.  false: there was none, or the disk has a rest. */
extern bool write_behind_step(struct write_behind *w);
extern void write_behind_end(struct write_behind *w);

/* sync_file_range(), where the system has it.  false: a write has failed, see errno */
extern bool write_behind_range(int fd, off_t offset, off_t len, unsigned flags);

#endif							/* WRITE_BEHIND_H */
