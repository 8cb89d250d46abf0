/*-------------------------------------------------------------------------
 *
 * proxies.c
 *		Talking with HAProxy, PgBouncer and the health endpoint.
 *
 *-------------------------------------------------------------------------
 */
#include "proxies.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"

#define MAX_ANSWER_BYTES (4 * 1024 * 1024)

/* ---- sockets with a deadline ---- */

static bool
wait_fd(int fd, short events, int64_t deadline)
{
	struct pollfd p = {.fd = fd, .events = events};

	for (;;)
	{
		int64_t		left = deadline - clock_ms();
		int			n;

		if (left <= 0)
		{
			errno = ETIMEDOUT;
			return false;
		}
		n = poll(&p, 1, (int) left);
		if (n > 0)
			return true;
		if (n < 0 && (errno != EINTR || process_interrupted))
			return false;
	}
}

/* -1, with errno set */
static int
open_socket(const struct sockaddr *address, socklen_t len, int64_t deadline)
{
	int			fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	int			failed = 0;
	socklen_t	failed_len = sizeof(failed);

	if (fd < 0)
		return -1;
	if (connect(fd, address, len) != 0)
	{
		failed = errno;
		if (failed == EINPROGRESS)
		{
			failed = 0;
			if (!wait_fd(fd, POLLOUT, deadline))
				failed = errno;
			else
				getsockopt(fd, SOL_SOCKET, SO_ERROR, &failed, &failed_len);
		}
	}
	if (failed == 0)
		return fd;
	close(fd);
	errno = failed;
	return -1;
}

static bool
send_all(int fd, const char *text, int64_t deadline)
{
	size_t		left = strlen(text);

	while (left > 0)
	{
		ssize_t		n = send(fd, text, left, MSG_NOSIGNAL);

		if (n >= 0)
		{
			text += n;
			left -= (size_t) n;
		}
		else if (errno != EINTR && (errno != EAGAIN || !wait_fd(fd, POLLOUT, deadline)))
			return false;
	}
	return true;
}

/* Up to the end of the stream; NULL, with errno set */
static const char *
receive_all(int fd, int64_t deadline)
{
	struct text_buffer text = {0};
	char		chunk[16384];

	while (text.len < MAX_ANSWER_BYTES)
	{
		ssize_t		n = recv(fd, chunk, sizeof(chunk), 0);

		if (n == 0)
			return text.len > 0 ? text.data : "";
		if (n > 0)
			text_add(&text, chunk, (size_t) n);
		else if (errno != EINTR && (errno != EAGAIN || !wait_fd(fd, POLLIN, deadline)))
			return NULL;
	}
	errno = EMSGSIZE;
	return NULL;
}

/* ---- HAProxy ---- */

const char *
haproxy_command(const char *socket_path, const char *command, int timeout_ms, const char **error)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	int64_t		deadline = clock_ms() + timeout_ms;
	const char *answer = NULL;
	int			fd = -1;

	if (strlen(socket_path) >= sizeof(address.sun_path))
		errno = ENAMETOOLONG;
	else
	{
		memcpy(address.sun_path, socket_path, strlen(socket_path) + 1);
		fd = open_socket((const struct sockaddr *) &address, sizeof(address), deadline);
	}
	if (fd >= 0 && send_all(fd, text_format("%s\n", command), deadline))
		answer = receive_all(fd, deadline);
	if (answer == NULL)
		*error = text_format("HAProxy does not answer on %s: %s", socket_path, strerror(errno));
	if (fd >= 0)
		close(fd);
	return answer;
}

const char *
haproxy_server_name(int node_id)
{
	return text_format("node%d", node_id);
}

/* The next field of a CSV line; *line moves behind it */
static const char *
csv_field(const char **line)
{
	const char *p = *line;
	char	   *out;
	char	   *o;

	if (*p != '"')
	{
		size_t		len = strcspn(p, ",\n");

		*line = p[len] == ',' ? p + len + 1 : p + len;
		return text_format("%.*s", (int) len, p);
	}
	out = o = text_alloc(strcspn(p, "\n") + 1);
	for (p++; *p != '\0' && *p != '\n'; p++)
	{
		if (*p == '"' && *++p != '"')
			break;
		*o++ = *p;
	}
	*line = *p == ',' ? p + 1 : p;
	return out;
}

#define MAX_STAT_FIELDS 160

static const char *
stat_value(const char *const *names, const char *const *fields, const char *name)
{
	for (int i = 0; i < MAX_STAT_FIELDS && names[i] != NULL && fields[i] != NULL; i++)
		if (strcmp(names[i], name) == 0)
			return fields[i];
	return "";
}

static void
split_line(const char *line, const char **fields)
{
	for (int n = 0; n < MAX_STAT_FIELDS; n++)
		fields[n] = *line != '\0' && *line != '\n' ? csv_field(&line) : NULL;
}

bool
haproxy_list(const char *socket_path, int timeout_ms, struct haproxy_servers *list, const char **error)
{
	const char *answer = haproxy_command(socket_path, "show stat -1 4 -1", timeout_ms, error);
	const char *names[MAX_STAT_FIELDS];
	int			first = list->n;

	if (answer == NULL)
		return false;
	if (strncmp(answer, "# ", 2) != 0)
	{
		*error = text_format("%s is not an HAProxy admin socket", socket_path);
		return false;
	}
	split_line(answer + 2, names);
	for (const char *line = strchr(answer, '\n'); line != NULL && line[1] != '\0' && line[1] != '\n';
		 line = strchr(line + 1, '\n'))
	{
		const char *fields[MAX_STAT_FIELDS];
		const char *code;
		struct haproxy_server *server = &list->server[list->n];

		if (list->n == MAX_HAPROXY_SERVERS)
		{
			*error = text_format("the HAProxy instances have more than %d servers", MAX_HAPROXY_SERVERS);
			return false;
		}
		list->n++;
		split_line(line + 1, fields);
		code = stat_value(names, fields, "check_code");
		server->socket_path = socket_path;
		server->backend = stat_value(names, fields, "pxname");
		server->name = stat_value(names, fields, "svname");
		server->status = stat_value(names, fields, "status");
		server->address = stat_value(names, fields, "addr");
		server->id = atoi(stat_value(names, fields, "sid"));
		server->sessions = atoi(stat_value(names, fields, "scur"));
		server->check = text_format("%s%s%s", stat_value(names, fields, "check_status"), code[0] ? "/" : "", code);
		server->http_check = atoi(code) >= 100;
	}
	/* a server shows no code unless its last check was answered, but a backend checks all in the same way */
	for (int i = first; i < list->n; i++)
		for (int j = first; j < list->n && !list->server[i].http_check; j++)
			list->server[i].http_check = list->server[j].http_check && strcmp(list->server[i].backend, list->server[j].backend) == 0;
	return true;
}

/* Does the numeric "address:port" belong to host? */
static bool
address_is(const char *address, const char *host, int port)
{
	struct addrinfo want = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	bool		same = false;

	if (address[0] == '\0' || host[0] == '\0' || host[0] == '/' ||
		getaddrinfo(host, text_format("%d", port), &want, &found) != 0)
		return false;
	for (const struct addrinfo *a = found; a != NULL && !same; a = a->ai_next)
	{
		char		name[128];

		if (getnameinfo(a->ai_addr, a->ai_addrlen, name, sizeof(name), NULL, 0, NI_NUMERICHOST) == 0)
			same = strcmp(address, text_format("%s:%d", name, port)) == 0 ||
				strcmp(address, text_format("[%s]:%d", name, port)) == 0;
	}
	freeaddrinfo(found);
	return same;
}

bool
haproxy_server_is(const struct haproxy_server *server, const struct cluster_node *node)
{
	if (server->address[0] != '\0')
		return address_is(server->address, node->host, node->port) ||
			(strcmp(server->address, "unix") == 0 && strcmp(server->name, haproxy_server_name(node->id)) == 0);
	return strcmp(server->name, haproxy_server_name(node->id)) == 0;
}

bool
haproxy_is_writers(const struct haproxy_server *server)
{
	return server->http_check && strstr(server->backend, "writer") != NULL;
}

/* ---- PgBouncer ---- */

PGconn *
pgbouncer_open(const char *conninfo, int timeout_ms, const char **error)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);

	if (options == NULL)
	{
		*error = "not a connection string";
		return NULL;
	}
	PQconninfoFree(options);
	/* a database in the string comes later, and so takes precedence */
	return connection_open_bare(text_format("dbname=pgbouncer %s", conninfo_omit(conninfo, (const char *[]) {NULL})), timeout_ms, error);
}

const char *
pgbouncer_name(const char *conninfo)
{
	const char *host = conninfo_option(conninfo, "host");
	const char *port = conninfo_option(conninfo, "port");

	return text_format("%s:%s", host ? host : "localhost", port ? port : "6432");
}

/* ---- the health endpoint ---- */

int
http_status(const char *host, int port, const char *path, int timeout_ms, const char **error)
{
	struct addrinfo want = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found = NULL;
	int64_t		deadline = clock_ms() + timeout_ms;
	const char *answer = NULL;
	int			failed = getaddrinfo(host[0] != '\0' && host[0] != '/' ? host : "localhost",
									 text_format("%d", port), &want, &found);
	int			status = 0;
	int			fd = -1;

	if (failed != 0)
	{
		*error = gai_strerror(failed);
		return 0;
	}
	for (const struct addrinfo *a = found; a != NULL && fd < 0; a = a->ai_next)
		fd = open_socket(a->ai_addr, a->ai_addrlen, deadline);
	freeaddrinfo(found);
	if (fd >= 0 && send_all(fd, text_format("GET %s HTTP/1.0\r\nHost: %s\r\n\r\n", path, host), deadline))
		answer = receive_all(fd, deadline);
	if (answer == NULL)
		*error = strerror(errno);
	else if (sscanf(answer, "HTTP/1.%*1[01] %3d", &status) != 1)
	{
		*error = "the answer is not HTTP";
		status = 0;
	}
	if (fd >= 0)
		close(fd);
	return status;
}
