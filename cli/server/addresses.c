/*-------------------------------------------------------------------------
 *
 * addresses.c
 *		The addresses to which a connection string leads, one by one.
 *
 *-------------------------------------------------------------------------
 */
#include "addresses.h"

#include <netdb.h>
#include <string.h>
#include <sys/socket.h>

#include "../base/text.h"

#define OPTIONS_MAX		64

static const char *
value_of(const PQconninfoOption *options, const char *keyword)
{
	for (; options->keyword != NULL; options++)
	{
		if (strcmp(options->keyword, keyword) == 0)
			return options->val ? options->val : "";
	}
	return "";
}

/* Part n of a list with commas; "" where it is shorter */
static const char *
part(const char *list, int n)
{
	char	   *copy;

	for (; n > 0; n--)
	{
		list = strchr(list, ',');
		if (list == NULL)
			return "";
		list++;
	}
	copy = text_copy(list);
	copy[strcspn(copy, ",")] = '\0';
	return copy;
}

static int
parts(const char *list)
{
	int			n = 1;

	for (; *list; list++)
		n += (*list == ',');
	return n;
}

static int
add_name(struct address *list, int n, const char *host, const char *port)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	char		text[NI_MAXHOST];

	/* libpq has the better words for a name that is not known */
	if (host[0] == '\0' || host[0] == '/' || host[0] == '@' || getaddrinfo(host, NULL, &hints, &found) != 0)
	{
		list[n++] = (struct address) {host, "", port};
		return n;
	}
	for (struct addrinfo *ai = found; ai != NULL && n < ADDRESSES_MAX; ai = ai->ai_next)
	{
		if (getnameinfo(ai->ai_addr, ai->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
			list[n++] = (struct address) {host, text_copy(text), port};
	}
	freeaddrinfo(found);
	return n;
}

int
addresses_of(PGconn *conn, struct address *list)
{
	PQconninfoOption *options = PQconninfo(conn);
	const char *hosts;
	const char *hostaddrs;
	const char *ports;
	int			n = 0;
	int			n_hosts;

	if (options == NULL)
		return 0;
	hosts = value_of(options, "host");
	hostaddrs = value_of(options, "hostaddr");
	ports = value_of(options, "port");
	n_hosts = hostaddrs[0] ? parts(hostaddrs) : parts(hosts);
	/* looks at all hosts before it decides */
	if (strcmp(value_of(options, "target_session_attrs"), "prefer-standby") == 0)
		n_hosts = 0;
	for (int i = 0; i < n_hosts && n < ADDRESSES_MAX; i++)
	{
		const char *port = part(ports, parts(ports) == 1 ? 0 : i);
		const char *hostaddr = part(hostaddrs, i);

		if (hostaddr[0])
			list[n++] = (struct address) {part(hosts, i), hostaddr, port};
		else
			n = add_name(list, n, part(hosts, i), port);
	}
	PQconninfoFree(options);
	return n;
}

PGconn *
address_connect(PQconninfoOption *options, const struct address *address)
{
	const char *keywords[OPTIONS_MAX + 4];
	const char *values[OPTIONS_MAX + 4];
	int			n = 0;

	for (; options->keyword != NULL && n < OPTIONS_MAX; options++)
	{
		if (options->val == NULL || strcmp(options->keyword, "host") == 0 ||
			strcmp(options->keyword, "hostaddr") == 0 || strcmp(options->keyword, "port") == 0 ||
			strcmp(options->keyword, "service") == 0)
			continue;
		keywords[n] = options->keyword;
		values[n++] = options->val;
	}
	keywords[n] = "host";
	values[n++] = address->host;
	keywords[n] = "hostaddr";
	values[n++] = address->hostaddr;
	keywords[n] = "port";
	values[n++] = address->port;
	keywords[n] = NULL;
	values[n] = NULL;
	return PQconnectStartParams(keywords, values, 0);
}
