/*-------------------------------------------------------------------------
 *
 * log_syncer.c
 *		The thread that waits for the disk while the owner goes on.
 *
 * A disk may take seconds over a sync.  The owner must not: it answers
 * heartbeats, and a leader's followers can commit without the leader's disk.
 *
 * The thread runs what log_sync(), log_trim() and log_save_vote() run, holds the store's lock as
 * they do, and lets it go while it waits for the disk (log_disk_begin() ..
 * log_disk_end()).  Meanwhile the owner may append and read; what would change
 * the segments under the thread's feet waits for it (log_syncer_wait()).  The
 * thread calls nothing of PostgreSQL and takes no signal.
 *
 *	 idle --log_*_start()--> asked --the thread--> working --> done
 *	   --log_job_finished()--> idle
 *
 * The next job may be asked for while the thread still prepares a spare segment
 * after a sync that is done: it begins after that.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

void
log_lock(struct log_store *ls)
{
	pthread_mutex_lock(&ls->lock);
}

void
log_unlock(struct log_store *ls)
{
	pthread_mutex_unlock(&ls->lock);
}

void
log_disk_begin(struct log_store *ls)
{
	pthread_mutex_unlock(&ls->lock);
}

void
log_disk_end(struct log_store *ls)
{
	pthread_mutex_lock(&ls->lock);
}

/* With the lock, which it lets go: who is woken wants it */
static void
tell_done(struct log_store *ls, enum log_status status)
{
	const uint64_t one = 1;

	ls->syncer.status = status;
	ls->syncer.state = LOG_JOB_DONE;
	log_unlock(ls);
	while (write(ls->syncer.event_fd, &one, sizeof(one)) < 0 && errno == EINTR)
		;
	log_lock(ls);
}

static void *
run_jobs(void *arg)
{
	struct log_store *ls = arg;
	struct log_syncer *s = &ls->syncer;

	log_lock(ls);
	for (;;)
	{
		while (s->state != LOG_JOB_ASKED && !s->quit)
			pthread_cond_wait(&s->asked, &ls->lock);
		if (s->quit)
			break;
		s->state = LOG_JOB_WORKING;
		s->busy = true;
		if (s->job == LOG_JOB_SYNC)
		{
			uint64_t	bytes;
			enum log_status status = log_sync_locked(ls, s->index, &bytes);

			tell_done(ls, status);
			if (status == LOG_OK)
				log_segment_prepare(ls, bytes);
		}
		else if (s->job == LOG_JOB_TRIM)
			tell_done(ls, log_trim_locked(ls, s->index));
		else
			tell_done(ls, log_write_vote(ls, s->term, s->vote));
		s->busy = false;
		pthread_cond_signal(&s->rested);
	}
	log_unlock(ls);
	return NULL;
}

bool
log_syncer_init(struct log_store *ls)
{
	pthread_mutex_init(&ls->lock, NULL);
	pthread_cond_init(&ls->syncer.asked, NULL);
	pthread_cond_init(&ls->syncer.rested, NULL);
	ls->syncer.event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	return ls->syncer.event_fd >= 0;
}

void
log_syncer_end(struct log_store *ls)
{
	struct log_syncer *s = &ls->syncer;

	if (s->started)
	{
		log_lock(ls);
		s->quit = true;
		pthread_cond_signal(&s->asked);
		log_unlock(ls);
		pthread_join(s->thread, NULL);
	}
	if (s->event_fd >= 0)
		close(s->event_fd);
	pthread_cond_destroy(&s->asked);
	pthread_cond_destroy(&s->rested);
	pthread_mutex_destroy(&ls->lock);
}

void
log_syncer_wait(struct log_store *ls)
{
	struct log_syncer *s = &ls->syncer;

	while (s->busy || s->state == LOG_JOB_ASKED)
		pthread_cond_wait(&s->rested, &ls->lock);
}

static enum log_status
start_thread(struct log_store *ls)
{
	sigset_t	all;
	sigset_t	before;
	int			err;

	/* signals are the owner's business */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	err = pthread_create(&ls->syncer.thread, NULL, run_jobs, ls);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (err != 0)
		return log_fail(ls, LOG_NO_MEMORY, err, "could not start a thread for the log \"%s\": %s",
						ls->dir, strerror(err));
	ls->syncer.started = true;
	return LOG_OK;
}

/* With the lock, which it lets go */
static enum log_status
ask(struct log_store *ls, enum log_job job)
{
	struct log_syncer *s = &ls->syncer;
	enum log_status status = LOG_OK;

	if (ls->poisoned)
		status = LOG_IO;
	else if (!s->started)
		status = start_thread(ls);
	if (status == LOG_OK)
	{
		s->job = job;
		s->state = LOG_JOB_ASKED;
	}
	log_unlock(ls);
	/* only now: the thread wants the lock */
	if (status == LOG_OK)
		pthread_cond_signal(&s->asked);
	return status;
}

enum log_status
log_sync_start(struct log_store *ls)
{
	log_lock(ls);
	ls->syncer.index = ls->last;
	return ask(ls, LOG_JOB_SYNC);
}

enum log_status
log_trim_start(struct log_store *ls, uint64_t keep_from)
{
	log_lock(ls);
	ls->syncer.index = keep_from;
	return ask(ls, LOG_JOB_TRIM);
}

enum log_status
log_vote_start(struct log_store *ls, uint64_t term, uint8_t vote)
{
	log_lock(ls);
	ls->syncer.term = term;
	ls->syncer.vote = vote;
	return ask(ls, LOG_JOB_VOTE);
}

bool
log_job_finished(struct log_store *ls, enum log_status *status)
{
	struct log_syncer *s = &ls->syncer;
	bool		finished;

	log_lock(ls);
	finished = s->state == LOG_JOB_DONE;
	if (finished)
	{
		*status = s->status;
		s->state = LOG_JOB_IDLE;
		/* here, where nobody holds a pointer into it */
		log_tail_shrink(&ls->tail, ls->flushed, ls->opt.tail_bytes);
	}
	log_unlock(ls);
	return finished;
}

uint64_t
log_epoch(struct log_store *ls)
{
	uint64_t	epoch;

	log_lock(ls);
	epoch = ls->epoch;
	log_unlock(ls);
	return epoch;
}

void
log_job_clear(struct log_store *ls)
{
	uint64_t	count;

	while (read(ls->syncer.event_fd, &count, sizeof(count)) < 0 && errno == EINTR)
		;
}

int
log_job_fd(const struct log_store *ls)
{
	return ls->syncer.event_fd;
}
