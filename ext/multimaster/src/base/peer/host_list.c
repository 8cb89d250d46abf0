/*-------------------------------------------------------------------------
 *
 * host_list.c
 *		Expands libpq's host, hostaddr and port lists into single addresses.
 *
 *-------------------------------------------------------------------------
 */
#include "host_list.h"

#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

/* Far more than any version of libpq has */
#define OPTIONS_MAX		128

/* The next part of a list; "" and *rest is NULL after the last one */
static void
next_part(const char **rest, char *part, size_t size)
{
	size_t		len;

	part[0] = '\0';
	if (*rest == NULL)
		return;
	len = strcspn(*rest, ",");
	snprintf(part, size, "%.*s", (int) len, *rest);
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
	snprintf(address->host, sizeof(address->host), "%.*s", (int) sizeof(address->host) - 1, host);
	snprintf(address->hostaddr, sizeof(address->hostaddr), "%.*s", (int) sizeof(address->hostaddr) - 1, hostaddr);
	snprintf(address->port, sizeof(address->port), "%.*s", (int) sizeof(address->port) - 1, port);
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
		snprintf(a->error, sizeof(a->error), "could not translate host name \"%.128s\" to address: %s",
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
lists_match(const char *hosts, const char *hostaddrs, const char *ports, MtmAddresses *addresses)
{
	int			n = parts(hostaddrs[0] ? hostaddrs : hosts);

	if (hostaddrs[0] && hosts[0] && parts(hosts) != n)
		snprintf(addresses->error, sizeof(addresses->error),
				 "could not match %d host names to %d hostaddr values", parts(hosts), n);
	else if (parts(ports) != 1 && parts(ports) != n)
		snprintf(addresses->error, sizeof(addresses->error),
				 "could not match %d port numbers to %d hosts", parts(ports), n);
	else
		return true;
	return false;
}

const char *
mtm_conninfo_value(const PQconninfoOption *options, const char *keyword)
{
	for (; options != NULL && options->keyword != NULL; options++)
	{
		if (strcmp(options->keyword, keyword) == 0 && options->val != NULL)
			return options->val;
	}
	return "";
}

bool
mtm_host_list_expand(const PQconninfoOption *options, bool resolve, MtmAddresses *addresses)
{
	const char *hosts = mtm_conninfo_value(options, "host");
	const char *hostaddrs = mtm_conninfo_value(options, "hostaddr");
	const char *ports = mtm_conninfo_value(options, "port");
	char		host[NI_MAXHOST];
	char		hostaddr[NI_MAXHOST];
	char		port[NI_MAXSERV] = "";
	bool		one_port = parts(ports) == 1;

	addresses->n = 0;
	addresses->error[0] = '\0';
	if (!lists_match(hosts, hostaddrs, ports, addresses))
		return true;
	while (hosts != NULL || hostaddrs != NULL)
	{
		next_part(&hosts, host, sizeof(host));
		next_part(&hostaddrs, hostaddr, sizeof(hostaddr));
		if (ports != NULL || !one_port)
			next_part(&ports, port, sizeof(port));
		if (hostaddr[0] != '\0' || !is_name(host))
			add(addresses, host, hostaddr, port);
		else if (resolve)
			add_name(addresses, host, port);
		else
			return false;
	}
	if (addresses->n > 0)
		addresses->error[0] = '\0';
	return true;
}

PGconn *
mtm_address_connect(const PQconninfoOption *options, const MtmAddress *address, const char *const *overrides)
{
	const char *keywords[OPTIONS_MAX + 1] = {"host", "hostaddr", "port"};
	const char *values[OPTIONS_MAX + 1] = {address->host, address->hostaddr, address->port};
	int			n = 3;

	for (; overrides[0] != NULL && n < OPTIONS_MAX; overrides += 2)
	{
		keywords[n] = overrides[0];
		values[n++] = overrides[1];
	}
	for (; options != NULL && options->keyword != NULL && n < OPTIONS_MAX; options++)
	{
		bool		skip = options->val == NULL;

		for (int i = 0; i < n && !skip; i++)
			skip = strcmp(keywords[i], options->keyword) == 0;
		if (skip)
			continue;
		keywords[n] = options->keyword;
		values[n++] = options->val;
	}
	return PQconnectStartParams(keywords, values, false);
}
