/*-------------------------------------------------------------------------
 *
 * peer_address.c
 *		The addresses to which a peer's connection string leads.
 *
 * The thread calls nothing of PostgreSQL and takes no signal.  Whoever is the
 * last to leave a lookup, the thread or its owner, frees it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>

#include "libpq-fe.h"
#include "port/atomics.h"

#include "../node/node.h"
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
	/* lists with commas, as in the connection string */
	char		hosts[MTM_CONNINFO_MAX];
	char		hostaddrs[MTM_CONNINFO_MAX];
	char		ports[MTM_CONNINFO_MAX];
	MtmAddresses addresses;
};

/* The next part of a list; "" and *rest is NULL after the last one */
static void
next_part(const char **rest, char *part, size_t size)
{
	size_t		len;

	part[0] = '\0';
	if (*rest == NULL)
		return;
	len = strcspn(*rest, ",");
	strlcpy(part, *rest, Min(len + 1, size));
	*rest = (*rest)[len] == ',' ? *rest + len + 1 : NULL;
}

static struct addrinfo *
look_up(const char *host, int flags, int *error)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM,.ai_flags = flags};
	struct addrinfo *list = NULL;

	*error = getaddrinfo(host, NULL, &hints, &list);
	return *error == 0 ? list : NULL;
}

/* Neither an address nor the directory of a socket nor left out */
static bool
is_name(const char *host)
{
	struct addrinfo *list;
	int			error;

	if (host[0] == '\0' || host[0] == '/' || host[0] == '@')
		return false;
	list = look_up(host, AI_NUMERICHOST, &error);
	if (list == NULL)
		return true;
	freeaddrinfo(list);
	return false;
}

static void
add(MtmAddresses *a, const char *host, const char *hostaddr, const char *port)
{
	MtmAddress *address = &a->list[a->n];

	if (a->n == MTM_ADDRESSES_MAX)
		return;
	strlcpy(address->host, host, sizeof(address->host));
	strlcpy(address->hostaddr, hostaddr, sizeof(address->hostaddr));
	strlcpy(address->port, port, sizeof(address->port));
	a->n++;
}

static void
add_name(MtmAddresses *a, const char *host, const char *port)
{
	int			error;
	struct addrinfo *list = look_up(host, 0, &error);
	struct addrinfo *ai;
	char		text[NI_MAXHOST];

	if (error != 0)
		snprintf(a->error, sizeof(a->error), "could not translate host name \"%s\" to address: %s",
				 host, gai_strerror(error));
	for (ai = list; ai != NULL; ai = ai->ai_next)
	{
		if (getnameinfo(ai->ai_addr, ai->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
			add(a, host, text, port);
	}
	if (list != NULL)
		freeaddrinfo(list);
}

static int
parts(const char *list)
{
	int			n = 1;

	for (; *list; list++)
		n += (*list == ',');
	return n;
}

/* Lists of different lengths mean nothing, to libpq neither */
static bool
lists_match(MtmLookup *lookup)
{
	int			n = parts(lookup->hostaddrs[0] ? lookup->hostaddrs : lookup->hosts);

	if (lookup->hostaddrs[0] && lookup->hosts[0] && parts(lookup->hosts) != n)
		snprintf(lookup->addresses.error, sizeof(lookup->addresses.error),
				 "could not match %d host names to %d hostaddr values", parts(lookup->hosts), n);
	else if (parts(lookup->ports) != 1 && parts(lookup->ports) != n)
		snprintf(lookup->addresses.error, sizeof(lookup->addresses.error),
				 "could not match %d port numbers to %d hosts", parts(lookup->ports), n);
	else
		return true;
	return false;
}

/* names: look them up, too; false: there is one, and it was not asked for */
static bool
list_addresses(MtmLookup *lookup, bool names)
{
	const char *hosts = lookup->hosts;
	const char *hostaddrs = lookup->hostaddrs[0] ? lookup->hostaddrs : NULL;
	const char *ports = lookup->ports;
	char		host[NI_MAXHOST];
	char		hostaddr[NI_MAXHOST];
	char		port[NI_MAXSERV] = "";
	bool		one_port = parts(ports) == 1;

	lookup->addresses.n = 0;
	while (hosts != NULL || hostaddrs != NULL)
	{
		next_part(&hosts, host, sizeof(host));
		next_part(&hostaddrs, hostaddr, sizeof(hostaddr));
		if (ports != NULL || !one_port)
			next_part(&ports, port, sizeof(port));
		if (hostaddr[0] != '\0' || !is_name(host))
			add(&lookup->addresses, host, hostaddr, port);
		else if (names)
			add_name(&lookup->addresses, host, port);
		else
			return false;
	}
	if (lookup->addresses.n > 0)
		lookup->addresses.error[0] = '\0';
	return true;
}

static void *
run_lookup(void *arg)
{
	MtmLookup  *lookup = arg;

	(void) list_addresses(lookup, true);
	if (pg_atomic_exchange_u32(&lookup->state, LOOKUP_FINISHED) == LOOKUP_ABANDONED)
		free(lookup);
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
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	MtmLookup  *lookup = calloc(1, sizeof(MtmLookup));
	PQconninfoOption *o;

	for (o = options; lookup != NULL && o != NULL && o->keyword != NULL; o++)
	{
		if (o->val == NULL)
			continue;
		if (strcmp(o->keyword, "host") == 0)
			strlcpy(lookup->hosts, o->val, sizeof(lookup->hosts));
		else if (strcmp(o->keyword, "port") == 0)
			strlcpy(lookup->ports, o->val, sizeof(lookup->ports));
		else if (strcmp(o->keyword, "hostaddr") == 0)
			strlcpy(lookup->hostaddrs, o->val, sizeof(lookup->hostaddrs));
	}
	PQconninfoFree(options);
	if (lookup == NULL)
		return NULL;
	pg_atomic_init_u32(&lookup->state, LOOKUP_RUNNING);
	if (!lists_match(lookup) || list_addresses(lookup, false))
		pg_atomic_write_u32(&lookup->state, LOOKUP_FINISHED);
	else if (!start_thread(lookup))
	{
		free(lookup);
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
	free(lookup);
	return true;
}

void
mtm_lookup_abandon(MtmLookup *lookup)
{
	if (pg_atomic_exchange_u32(&lookup->state, LOOKUP_ABANDONED) == LOOKUP_FINISHED)
		free(lookup);
}
