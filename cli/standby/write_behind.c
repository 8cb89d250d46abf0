/*-------------------------------------------------------------------------
 *
 * write_behind.c
 *		What another program writes goes to the disk little by little.
 *
 * Left alone, the kernel keeps gigabytes of a base backup in memory and then hands them to
 * the disk at once.  Each commit of a server on that disk waits behind them.  PostgreSQL has
 * checkpoint_flush_after for the same reason; pg_basebackup has nothing of the kind.  A program
 * that is quicker than the disk is stopped until that has caught up.
 *
 * A disk may have a cache of its own, as virtual ones do.  When that is full, single pieces take
 * many times as long as usual, and soon every write waits for seconds.  So the copy rests after
 * such a piece, but in all for no longer than it has worked.
 *
 * This makes nothing durable: the program syncs its files itself.  But a failed write of which
 * the kernel has told us, it does not tell again to who opens the file later.  So the caller
 * has to take our error for the program's.
 *
 *-------------------------------------------------------------------------
 */
#include "write_behind.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"

/* Two of them are what a commit may find before it */
#define PIECE_BYTES	((off_t) 512 * 1024)
/* The program is stopped when it is that far ahead, and goes on at half of it */
#define AHEAD_BYTES	((off_t) 32 * 1024 * 1024)
/* A piece is slow that takes this long, and so many times as long as about the last USUAL_PIECES */
#define SLOW_MS			10
#define SLOW_FACTOR		4
#define USUAL_PIECES	256
/* The rest after it: so many times its time */
#define REST_FACTOR		10
#define LONGEST_REST_MS	3000

static void
follow(struct write_behind *w, int dir, const char *name)
{
	struct stat st;
	int			fd;

	if (fstatat(dir, name, &st, 0) != 0 || !S_ISREG(st.st_mode))
		return;
	for (int i = 0; i < w->n; i++)
	{
		if (w->file[i].device == st.st_dev && w->file[i].inode == st.st_ino)
		{
			w->file[i].in_use = true;
			return;
		}
	}
	fd = w->n < WRITE_BEHIND_FILES ? openat(dir, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
	if (fd >= 0)
		w->file[w->n++] = (struct followed_file) {.fd = fd,.device = st.st_dev,.inode = st.st_ino,.in_use = true};
}

/* A file that comes and goes between two looks is small */
static void
look_at_program(struct write_behind *w)
{
	char		path[64];
	DIR		   *d;
	const struct dirent *entry;

	for (int i = 0; i < w->n; i++)
		w->file[i].in_use = false;
	snprintf(path, sizeof(path), "/proc/%d/fd", (int) w->pid);
	d = opendir(path);
	if (d == NULL)
		return;
	while ((entry = readdir(d)) != NULL)
		follow(w, dirfd(d), entry->d_name);
	closedir(d);
}

bool
write_behind_range(int fd, off_t offset, off_t len, unsigned flags)
{
	return sync_file_range(fd, offset, len, flags) == 0 ||
		errno == ENOSYS || errno == EINVAL || errno == EOPNOTSUPP || errno == EPERM;
}

static void
note_piece(struct write_behind *w, int64_t began_ms)
{
	int64_t		now_ms = w->clock_ms();
	int64_t		took_ms = now_ms - began_ms;
	int64_t		rest_ms = took_ms * REST_FACTOR < LONGEST_REST_MS ? took_ms * REST_FACTOR : LONGEST_REST_MS;

	if (w->pieces == 0)
		w->began_ms = began_ms;
	if (took_ms >= SLOW_MS && (double) took_ms > SLOW_FACTOR * w->usual_ms &&
		2 * w->rested_ms + rest_ms <= now_ms - w->began_ms)
	{
		w->rests_until_ms = now_ms + rest_ms;
		w->rested_ms += rest_ms;
	}
	if (w->pieces < USUAL_PIECES)
		w->pieces++;
	w->usual_ms += ((double) took_ms - w->usual_ms) / w->pieces;
}

/* Begins a piece, and waits for the one before: the disk always has something to do */
static void
write_piece(struct write_behind *w, struct followed_file *f)
{
	int64_t		began_ms = w->clock_ms();

	if (!write_behind_range(f->fd, f->written, PIECE_BYTES, SYNC_FILE_RANGE_WRITE) ||
		(f->written > 0 && !write_behind_range(f->fd, 0, f->written, SYNC_FILE_RANGE_WAIT_BEFORE)))
		w->error = errno;
	f->written += PIECE_BYTES;
	note_piece(w, began_ms);
}

static void
hold_back(struct write_behind *w)
{
	off_t		ahead = 0;
	struct stat st;

	for (int i = 0; i < w->n; i++)
	{
		/* less than a piece has to wait for more */
		if (fstat(w->file[i].fd, &st) == 0 && st.st_size >= w->file[i].written + PIECE_BYTES)
			ahead += st.st_size - w->file[i].written;
	}
	/* each time: a shell's "fg" lets it go on, too */
	if (ahead > AHEAD_BYTES)
		w->is_stopped = kill(w->pid, SIGSTOP) == 0;
	else if (w->is_stopped && ahead <= AHEAD_BYTES / 2)
		w->is_stopped = kill(w->pid, SIGCONT) != 0;
}

bool
write_behind_step(struct write_behind *w)
{
	look_at_program(w);
	hold_back(w);
	if (w->clock_ms() < w->rests_until_ms)
		return false;
	for (int i = 0; i < w->n;)
	{
		struct followed_file *f = &w->file[i];
		struct stat st;

		if (fstat(f->fd, &st) == 0 && st.st_size >= f->written + (f->in_use ? PIECE_BYTES : 1))
		{
			write_piece(w, f);
			return true;
		}
		if (f->in_use)
			i++;
		else
		{
			close(f->fd);
			memmove(f, f + 1, (size_t) (--w->n - i) * sizeof(*f));
		}
	}
	return false;
}

void
write_behind_end(struct write_behind *w)
{
	while (w->n > 0)
		close(w->file[--w->n].fd);
}
