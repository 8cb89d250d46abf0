/*-------------------------------------------------------------------------
 *
 * peer_address.c
 *		The addresses to which a peer's connection string leads.
 *
 * The thread calls nothing of the server and takes no signal.  Whoever is the
 * last to leave a lookup, the thread or its owner, frees it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <pthread.h>
#include <signal.h>

#include "libpq-fe.h"
#include "port/atomics.h"

#include "peer_address.h"

typedef enum LookupState
{
	LOOKUP_RUNNING,
	LOOKUP_FINISHED,
	LOOKUP_ABANDONED
} LookupState;

struct MtmLookup
{
	pg_atomic_uint32 state;
	PQconninfoOption *options;
	MtmAddresses addresses;
};

static void
free_lookup(MtmLookup *lookup)
{
	PQconninfoFree(lookup->options);
	free(lookup);
}

static void *
run_lookup(void *arg)
{
	MtmLookup  *lookup = arg;

	(void) mtm_host_list_expand(lookup->options, true, &lookup->addresses);
	if (pg_atomic_exchange_u32(&lookup->state, LOOKUP_FINISHED) == LOOKUP_ABANDONED)
		free_lookup(lookup);
	return NULL;
}

static bool
start_thread(MtmLookup *lookup)
{
	pthread_attr_t attr;
	pthread_t	thread;
	sigset_t	all;
	sigset_t	before;
	int			err;

	/* signals are the owner's business */
	sigfillset(&all);
	pthread_attr_init(&attr);
	pthread_attr_setdetachstate(&attr, PTHREAD_CREATE_DETACHED);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	err = pthread_create(&thread, &attr, run_lookup, lookup);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	pthread_attr_destroy(&attr);
	return err == 0;
}

MtmLookup *
mtm_lookup_start(const char *conninfo)
{
	MtmLookup  *lookup = calloc(1, sizeof(MtmLookup));

	if (lookup == NULL)
		return NULL;
	lookup->options = PQconninfoParse(conninfo, NULL);
	pg_atomic_init_u32(&lookup->state, LOOKUP_RUNNING);
	if (mtm_host_list_expand(lookup->options, false, &lookup->addresses))
		pg_atomic_write_u32(&lookup->state, LOOKUP_FINISHED);
	else if (!start_thread(lookup))
	{
		free_lookup(lookup);
		return NULL;
	}
	return lookup;
}

bool
mtm_lookup_finished(MtmLookup *lookup, MtmAddresses *addresses)
{
	if (pg_atomic_read_u32(&lookup->state) != LOOKUP_FINISHED)
		return false;
	pg_read_barrier();
	*addresses = lookup->addresses;
	free_lookup(lookup);
	return true;
}

void
mtm_lookup_abandon(MtmLookup *lookup)
{
	if (pg_atomic_exchange_u32(&lookup->state, LOOKUP_ABANDONED) == LOOKUP_FINISHED)
		free_lookup(lookup);
}
