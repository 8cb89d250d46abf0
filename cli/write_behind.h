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
#include <sys/types.h>

#define WRITE_BEHIND_FILES	128

/* Begins as zeros, with pid */
struct write_behind
{
	pid_t		pid;			/* of the program, which appends to its files; see
								 * process_start_stoppable() */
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
};

/* Waits until one more piece is written.  false: there was none. */
extern bool write_behind_step(struct write_behind *w);
extern void write_behind_end(struct write_behind *w);

/* sync_file_range(), where the system has it.  false: a write has failed, see errno */
extern bool write_behind_range(int fd, off_t offset, off_t len, unsigned flags);

#endif							/* WRITE_BEHIND_H */
