/*-------------------------------------------------------------------------
 *
 * listen.c
 *		The sockets that the endpoint listens on.
 *
 * One libmicrohttpd server for each address, in its external polling mode: it
 * has no thread, and runs when the worker's loop finds its epoll descriptor
 * readable.  An address that cannot be used is tried again and again; the
 * cause is told once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include "utils/guc.h"
#include "utils/varlena.h"

#include "http_private.h"
#include "serve.h"

char	   *mtm_http_listen_address;
int			mtm_http_port;

#define MAX_LISTENERS	16
#define BACKLOG			512

typedef struct Listener
{
	struct MHD_Daemon *daemon;
	int			epoll_fd;
	char		address[128];	/* "host:port", numeric */
} Listener;

static Listener listeners[MAX_LISTENERS];
static int	n_listeners = 0;
static char told[512];			/* the last trouble that was logged */

/* Once for each cause */
static void
tell(const char *trouble, const char *detail)
{
	if (strcmp(told, trouble) == 0)
		return;
	strlcpy(told, trouble, sizeof(told));
	ereport(LOG,
			(errmsg("the HTTP endpoint cannot listen on %s", trouble),
			 errdetail("%s", detail),
			 errhint("Free the address, or change multimaster.http_port or multimaster.http_listen_address and reload.  It is tried again every few seconds.")));
}

static bool
is_open(const char *address)
{
	int			i;

	for (i = 0; i < n_listeners; i++)
	{
		if (strcmp(listeners[i].address, address) == 0)
			return true;
	}
	return false;
}

/* A listening socket, -1 with errno set */
static int
listening_socket(const struct addrinfo *ai)
{
	int			fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	int			one = 1;
	int			save;

	if (fd < 0)
		return -1;
	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)) == 0 &&
		(ai->ai_family != AF_INET6 || setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &one, sizeof(one)) == 0) &&
		bind(fd, ai->ai_addr, ai->ai_addrlen) == 0 && listen(fd, BACKLOG) == 0)
		return fd;
	save = errno;
	close(fd);
	errno = save;
	return -1;
}

/* One address of a name.  *absent: this machine has no such address */
static bool
open_address(const struct addrinfo *ai, bool *absent)
{
	Listener   *l = &listeners[n_listeners];
	char		host[96];
	char		port[16];
	char		address[128];
	int			fd;

	*absent = false;
	if (getnameinfo(ai->ai_addr, ai->ai_addrlen, host, sizeof(host), port, sizeof(port),
					NI_NUMERICHOST | NI_NUMERICSERV) != 0)
		return false;
	snprintf(address, sizeof(address), ai->ai_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port);
	if (is_open(address))
		return true;
	if (n_listeners == MAX_LISTENERS)
	{
		tell(address, "There are too many addresses.");
		return false;
	}
	fd = listening_socket(ai);
	if (fd < 0)
	{
		*absent = (errno == EADDRNOTAVAIL || errno == EAFNOSUPPORT);
		if (!*absent)
			tell(address, strerror(errno));
		return false;
	}
	l->daemon = mtm_http_serve_start(fd);
	if (l->daemon == NULL)
	{
		close(fd);
		tell(address, "libmicrohttpd could not start.");
		return false;
	}
	l->epoll_fd = MHD_get_daemon_info(l->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
	strlcpy(l->address, address, sizeof(l->address));
	n_listeners++;
	told[0] = '\0';
	ereport(LOG,
			(errmsg("the HTTP endpoint listens on %s", address)));
	return true;
}

/* All addresses of a name; those that the machine does not have don't count if there is another */
static bool
open_name(const char *name)
{
	struct addrinfo hints = {.ai_family = AF_UNSPEC,.ai_socktype = SOCK_STREAM,.ai_flags = AI_PASSIVE};
	struct addrinfo *list;
	struct addrinfo *ai;
	char		port[16];
	bool		ok = true;
	int			n_open = 0;
	int			error;

	snprintf(port, sizeof(port), "%d", mtm_http_port);
	error = getaddrinfo(strcmp(name, "*") == 0 ? NULL : name, port, &hints, &list);
	if (error != 0)
	{
		tell(name, gai_strerror(error));
		return false;
	}
	for (ai = list; ai != NULL; ai = ai->ai_next)
	{
		bool		absent;

		if (ai->ai_family != AF_INET && ai->ai_family != AF_INET6)
			continue;
		if (open_address(ai, &absent))
			n_open++;
		else if (!absent)
			ok = false;
	}
	freeaddrinfo(list);
	if (ok && n_open == 0)
	{
		tell(name, "This machine has no such address.");
		return false;
	}
	return ok;
}

bool
mtm_http_listen(void)
{
	char	   *text = pstrdup(mtm_http_listen_address);
	List	   *names = NIL;
	ListCell   *cell;
	bool		ok = true;

	if (!SplitGUCList(text, ',', &names) || names == NIL)
	{
		tell(mtm_http_listen_address, "It is not a list of addresses.");
		return false;
	}
	foreach(cell, names)
	{
		if (!open_name((const char *) lfirst(cell)))
			ok = false;
	}
	list_free(names);
	pfree(text);
	return ok;
}

void
mtm_http_listen_stop(void)
{
	while (n_listeners > 0)
	{
		n_listeners--;
		ereport(LOG,
				(errmsg("the HTTP endpoint stops listening on %s", listeners[n_listeners].address)));
		MHD_stop_daemon(listeners[n_listeners].daemon);
	}
	told[0] = '\0';
}

int
mtm_http_listen_count(void)
{
	return n_listeners;
}

int
mtm_http_listen_epoll_fd(int i)
{
	return listeners[i].epoll_fd;
}

void
mtm_http_listen_run(void)
{
	int			i;

	for (i = 0; i < n_listeners; i++)
		(void) MHD_run(listeners[i].daemon);
}

long
mtm_http_listen_timeout(void)
{
	long		shortest = -1;
	int			i;

	for (i = 0; i < n_listeners; i++)
	{
		MHD_UNSIGNED_LONG_LONG ms;

		if (MHD_get_timeout(listeners[i].daemon, &ms) == MHD_YES && (shortest < 0 || (long) ms < shortest))
			shortest = (long) Min(ms, 1000);
	}
	return shortest;
}

static bool
check_node_names(char **value, void **extra, GucSource source)
{
	for (const char *p = *value + strspn(*value, " "); *p != '\0'; p += strspn(p, " "))
	{
		char	   *end;
		long		id = strtol(p, &end, 10);

		if (*p < '1' || *p > '9' || id > MTM_MAX_NODES || *end != '=' || strcspn(end, " ") < 2)
		{
			GUC_check_errdetail("Expected node IDs and names, as in \"1=east 2=west\".");
			return false;
		}
		p = end + strcspn(end, " ");
	}
	return true;
}

void
mtm_http_init(void)
{
	DefineCustomStringVariable("multimaster.http_listen_address",
							   "Sets the addresses that the HTTP endpoint listens on.",
							   "A comma-separated list; \"*\" means all addresses.  The endpoint is read-only and has no authentication.",
							   &mtm_http_listen_address,
							   "localhost", PGC_SIGHUP, GUC_LIST_INPUT, NULL, NULL, NULL);
	DefineCustomStringVariable("multimaster.node_names",
							   "Sets the node names shown by \"mtm status\" and the status page.",
							   "A list of ID=NAME pairs, separated by spaces.",
							   &mtm_node_names,
							   "", PGC_SIGHUP, 0, check_node_names, NULL, NULL);
	DefineCustomIntVariable("multimaster.http_port",
							"Sets the TCP port of the HTTP endpoint.",
							"0 disables the endpoint.",
							&mtm_http_port,
							0, 0, 65535, PGC_SIGHUP, 0, NULL, NULL, NULL);
}
