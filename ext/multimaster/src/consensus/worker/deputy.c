/*-------------------------------------------------------------------------
 *
 * deputy.c
 *		Somebody who goes on with the worker's loop while a disk does not answer.
 *
 * To hand each sync of the log to another thread and to be woken by it costs a
 * commit two changes of process on each node, more than a quick disk takes.  So the
 * worker syncs by itself.  When that takes longer than a moment, a second thread
 * carries on with the worker's loop: heartbeats go out, and others' transactions
 * commit.  The sync is then what the log's own thread would do: a job under way, whose
 * end the loop learns.
 *
 * D1. One thread at a time runs the loop and whatever it calls, all of PostgreSQL
 *	   included: the worker, unless it is between mtm_deputy_watch() and the end of
 *	   mtm_deputy_take_back() and the deputy has stepped in.  Between the first and
 *	   mtm_deputy_dismiss() the worker touches nothing but the log store, which has
 *	   a lock for that.
 * D2. Both claim the loop by changing "claim" from WATCHED, so only one gets it.
 * D3. PostgreSQL allows a second thread if there is one at a time: set_stack_base()
 *	   is there for that.  An error has to find a place to jump to on the stack of the
 *	   thread where it happens; it ends the process, as it does in the worker.
 * D4. A signal of the process may be meant for the worker's thread, which does not
 *	   see it while it waits for a disk.  The deputy looks for those in each turn.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <pthread.h>
#include <signal.h>
#include <time.h>

#include "libpq/pqsignal.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/ipc.h"
#include "utils/memutils.h"

#include "deputy.h"

/* Looks so often; a wait that it meets twice is long */
#define LOOK_MS			10
/* Without anything to watch it goes to sleep after that */
#define IDLE_LOOKS		100

enum
{
	CLAIM_NONE,
	CLAIM_WATCHED,
	CLAIM_DEPUTY
};

static void (*take_turn) (void);
static pg_atomic_uint32 claim;
static pg_atomic_uint32 watches;	/* how many there were */
static pg_atomic_uint32 asleep;
static pg_atomic_uint32 wanted_back;

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t wake = PTHREAD_COND_INITIALIZER;	/* asleep */
static pthread_cond_t returned = PTHREAD_COND_INITIALIZER;	/* claim is NONE again */

/* D3 */
static void
run_loop(void)
{
	sigjmp_buf	on_error;
	sigjmp_buf *worker_on_error = PG_exception_stack;
	ErrorContextCallback *worker_context = error_context_stack;
	pg_stack_base_t worker_stack = set_stack_base();
	sigset_t	before;

	if (sigsetjmp(on_error, 1) != 0)
	{
		error_context_stack = NULL;
		HOLD_INTERRUPTS();
		EmitErrorReport();
		proc_exit(1);
	}
	PG_exception_stack = &on_error;
	error_context_stack = NULL;
	pthread_sigmask(SIG_SETMASK, NULL, &before);
	elog(DEBUG1, "the consensus worker's deputy thread takes over while the disk is not responding");
	while (pg_atomic_read_u32(&wanted_back) == 0)
	{
		/* D4: setting the mask makes the kernel look for signals */
		pthread_sigmask(SIG_SETMASK, &UnBlockSig, NULL);
		take_turn();
	}
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	PG_exception_stack = worker_on_error;
	error_context_stack = worker_context;
	restore_stack_base(worker_stack);
}

static void
sleep_until_needed(void)
{
	pthread_mutex_lock(&mutex);
	pg_atomic_write_u32(&asleep, 1);
	pg_memory_barrier();
	if (pg_atomic_read_u32(&claim) == CLAIM_WATCHED)
		pg_atomic_write_u32(&asleep, 0);
	while (pg_atomic_read_u32(&asleep) != 0)
		pthread_cond_wait(&wake, &mutex);
	pthread_mutex_unlock(&mutex);
}

static void *
deputy(void *arg)
{
	const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000L};
	uint32		seen = 0;
	int			idle = 0;

	for (;;)
	{
		uint32		now = pg_atomic_read_u32(&watches);
		uint32		watched = CLAIM_WATCHED;

		if (now != seen)
			idle = 0;
		else if (pg_atomic_compare_exchange_u32(&claim, &watched, CLAIM_DEPUTY))
		{
			/* what the worker did before is seen here, and the other way round */
			pthread_mutex_lock(&mutex);
			pthread_mutex_unlock(&mutex);
			run_loop();
			pthread_mutex_lock(&mutex);
			pg_atomic_write_u32(&wanted_back, 0);
			pg_atomic_write_u32(&claim, CLAIM_NONE);
			pthread_cond_signal(&returned);
			pthread_mutex_unlock(&mutex);
		}
		else if (++idle > IDLE_LOOKS)
		{
			idle = 0;
			sleep_until_needed();
		}
		seen = now;
		(void) clock_nanosleep(CLOCK_MONOTONIC, 0, &pause, NULL);
	}
	return NULL;
}

bool
mtm_deputy_start(void (*turn) (void))
{
	pthread_t	thread;
	sigset_t	all;
	sigset_t	before;
	int			err;

	take_turn = turn;
	pg_atomic_init_u32(&claim, CLAIM_NONE);
	pg_atomic_init_u32(&watches, 0);
	pg_atomic_init_u32(&asleep, 0);
	pg_atomic_init_u32(&wanted_back, 0);
	/* signals are the worker's business, but for D4 */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	err = pthread_create(&thread, NULL, deputy, NULL);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return err == 0;
}

void
mtm_deputy_watch(void)
{
	pg_atomic_fetch_add_u32(&watches, 1);
	pg_atomic_write_u32(&claim, CLAIM_WATCHED);
	pg_memory_barrier();
	if (pg_atomic_read_u32(&asleep) == 0)
		return;
	pthread_mutex_lock(&mutex);
	pg_atomic_write_u32(&asleep, 0);
	pthread_cond_signal(&wake);
	pthread_mutex_unlock(&mutex);
}

/* D2 */
bool
mtm_deputy_dismiss(void)
{
	uint32		watched = CLAIM_WATCHED;

	return pg_atomic_compare_exchange_u32(&claim, &watched, CLAIM_NONE);
}

void
mtm_deputy_take_back(void)
{
	pthread_mutex_lock(&mutex);
	pg_atomic_write_u32(&wanted_back, 1);
	while (pg_atomic_read_u32(&claim) == CLAIM_DEPUTY)
		pthread_cond_wait(&returned, &mutex);
	pthread_mutex_unlock(&mutex);
}
