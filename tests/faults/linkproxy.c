/*-------------------------------------------------------------------------
 *
 * linkproxy.c
 *		Stands between the nodes of a fault test and makes their links slow,
 *		shaky or dead: what the kernel could do with netem, if it had that.
 *
 *	linkproxy PORT[,PORT...] LISTEN=TARGET [LISTEN=TARGET ...]
 *
 * LISTEN and TARGET are IPv4 addresses; a link's ends are numbered by the last
 * byte of an address (TARGET's, and that of who connected).  Commands come on
 * standard input, one a line; FROM and TO are numbers of ends, 0 is any:
 *
 *	delay FROM TO MS JITTER_MS	everything takes so much longer; MS may be a fraction
 *	loss FROM TO PERCENT		that share of packets has to be sent again
 *	stall FROM TO				nothing passes, nobody is told
 *	reset FROM TO				the links there are break with a reset
 *	clear						all as it was
 *
 * TCP hides a lost packet and delivers late what follows it; so does this.  It
 * ends with its standard input.  One thread, no locks.
 *
 *-------------------------------------------------------------------------
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define MAX_ENDS		256
#define MAX_ROUTES		16
#define MAX_LINKS		256
#define CHUNK_BYTES		16384
/* held for one direction; more stays with the sender */
#define QUEUE_BYTES		(1024 * 1024)
/* TCP's shortest wait before it sends again */
#define RESEND_US		200000
#define MAX_WAIT_US		500000

struct rule
{
	int64_t		delay_us;
	int64_t		jitter_us;
	int			loss_percent;
	bool		stalled;
};

struct chunk
{
	struct chunk *next;
	int64_t		due_us;
	size_t		len;
	size_t		done;
	char		data[CHUNK_BYTES];
};

/* From in to out */
struct direction
{
	int			in;
	int			out;
	struct chunk *first;
	struct chunk *last;
	size_t		queued;
	bool		ended;			/* in said end of file */
	bool		told;			/* and so did we to out */
};

struct link
{
	bool		used;
	int			from;
	int			to;
	struct direction there;
	struct direction back;
};

struct route
{
	int			fd;
	struct sockaddr_in target;
};

static struct rule rules[MAX_ENDS][MAX_ENDS];
static struct route routes[MAX_ROUTES];
static int	route_count;
static struct link links[MAX_LINKS];

static void
die(const char *what)
{
	fprintf(stderr, "linkproxy: %s: %s\n", what, strerror(errno));
	exit(1);
}

static int64_t
now_us(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (int64_t) ts.tv_sec * 1000000 + ts.tv_nsec / 1000;
}

static int
end_of(const struct sockaddr_in *address)
{
	return (int) (ntohl(address->sin_addr.s_addr) & 0xff);
}

static void
set_options(int fd)
{
	const int	one = 1;

	fcntl(fd, F_SETFL, O_NONBLOCK);
	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
}

static void
drop_queue(struct direction *d)
{
	while (d->first != NULL)
	{
		struct chunk *c = d->first;

		d->first = c->next;
		free(c);
	}
	d->last = NULL;
	d->queued = 0;
}

static void
close_link(struct link *l, bool reset)
{
	const struct linger at_once = {.l_onoff = 1,.l_linger = 0};

	if (reset)
	{
		setsockopt(l->there.in, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
		setsockopt(l->there.out, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
	}
	close(l->there.in);
	close(l->there.out);
	drop_queue(&l->there);
	drop_queue(&l->back);
	l->used = false;
}

/* ---- commands ---- */

static void
for_rules(int from, int to, void (*change) (struct rule *rule, double a, int b), double a, int b)
{
	for (int f = from; f < (from == 0 ? MAX_ENDS : from + 1); f++)
		for (int t = to; t < (to == 0 ? MAX_ENDS : to + 1); t++)
			change(&rules[f][t], a, b);
}

static void
change_delay(struct rule *rule, double a, int b)
{
	rule->delay_us = (int64_t) (a * 1000);
	rule->jitter_us = (int64_t) b * 1000;
}

static void
change_loss(struct rule *rule, double a, int b)
{
	(void) b;
	rule->loss_percent = (int) a;
}

static void
change_stall(struct rule *rule, double a, int b)
{
	(void) a;
	(void) b;
	rule->stalled = true;
}

static void
run_command(const char *line)
{
	char		verb[16];
	int			from = 0;
	int			to = 0;
	double		a = 0;
	int			b = 0;
	const int	n = sscanf(line, "%15s %d %d %lf %d", verb, &from, &to, &a, &b);

	if (n < 1)
		return;
	if (from < 0 || from >= MAX_ENDS || to < 0 || to >= MAX_ENDS)
		fprintf(stderr, "linkproxy: no such ends: %s", line);
	else if (strcmp(verb, "delay") == 0 && n == 5)
		for_rules(from, to, change_delay, a, b);
	else if (strcmp(verb, "loss") == 0 && n == 4)
		for_rules(from, to, change_loss, a, 0);
	else if (strcmp(verb, "stall") == 0 && n == 3)
		for_rules(from, to, change_stall, 0, 0);
	else if (strcmp(verb, "clear") == 0)
		memset(rules, 0, sizeof(rules));
	else if (strcmp(verb, "reset") == 0 && n == 3)
	{
		for (int i = 0; i < MAX_LINKS; i++)
			if (links[i].used && (from == 0 || from == links[i].from) && (to == 0 || to == links[i].to))
				close_link(&links[i], true);
	}
	else
		fprintf(stderr, "linkproxy: not a command: %s", line);
}

/* False at the end of input */
static bool
read_commands(void)
{
	static char buf[4096];
	static size_t len;
	const ssize_t n = read(STDIN_FILENO, buf + len, sizeof(buf) - 1 - len);
	char	   *end;

	if (n <= 0)
		return false;
	len += (size_t) n;
	buf[len] = '\0';
	while ((end = strchr(buf, '\n')) != NULL)
	{
		char		line[256];
		const size_t size = (size_t) (end - buf) + 1;

		snprintf(line, sizeof(line), "%.*s", (int) size, buf);
		run_command(line);
		memmove(buf, end + 1, len - size + 1);
		len -= size;
	}
	if (len == sizeof(buf) - 1)
		len = 0;
	return true;
}

/* ---- links ---- */

static void
accept_link(const struct route *route)
{
	struct sockaddr_in peer;
	socklen_t	size = sizeof(peer);
	const int	in = accept4(route->fd, (struct sockaddr *) &peer, &size, SOCK_CLOEXEC);
	struct link *l = NULL;
	int			out;

	if (in < 0)
		return;
	for (int i = 0; i < MAX_LINKS && l == NULL; i++)
		if (!links[i].used)
			l = &links[i];
	out = l == NULL ? -1 : socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (out < 0)
	{
		close(in);
		return;
	}
	set_options(in);
	set_options(out);
	if (connect(out, (const struct sockaddr *) &route->target, sizeof(route->target)) != 0 &&
		errno != EINPROGRESS)
	{
		close(in);
		close(out);
		return;
	}
	*l = (struct link)
	{
		.used = true,.from = end_of(&peer),.to = end_of(&route->target),
		.there = {.in = in,.out = out},.back = {.in = out,.out = in}
	};
}

/* False: the link is broken */
static bool
take(struct direction *d, const struct rule *rule)
{
	struct chunk *c = malloc(sizeof(*c));
	ssize_t		n;

	if (c == NULL)
		return false;
	n = recv(d->in, c->data, sizeof(c->data), 0);
	if (n <= 0)
	{
		free(c);
		if (n == 0)
			d->ended = true;
		return n == 0 || errno == EAGAIN || errno == EINTR;
	}
	c->next = NULL;
	c->len = (size_t) n;
	c->done = 0;
	c->due_us = now_us() + rule->delay_us;
	if (rule->jitter_us > 0)
		c->due_us += random() % (rule->jitter_us + 1);
	if (rule->loss_percent > 0 && random() % 100 < rule->loss_percent)
		c->due_us += RESEND_US;
	/* nothing overtakes */
	if (d->last != NULL && c->due_us < d->last->due_us)
		c->due_us = d->last->due_us;
	if (d->last != NULL)
		d->last->next = c;
	else
		d->first = c;
	d->last = c;
	d->queued += c->len;
	return true;
}

static bool
give(struct direction *d, int64_t now)
{
	while (d->first != NULL && d->first->due_us <= now)
	{
		struct chunk *c = d->first;
		const ssize_t n = send(d->out, c->data + c->done, c->len - c->done, MSG_NOSIGNAL);

		if (n < 0)
			return errno == EAGAIN || errno == EINTR;
		c->done += (size_t) n;
		if (c->done < c->len)
			return true;
		d->queued -= c->len;
		d->first = c->next;
		if (d->first == NULL)
			d->last = NULL;
		free(c);
	}
	if (d->ended && d->first == NULL && !d->told)
	{
		shutdown(d->out, SHUT_WR);
		d->told = true;
	}
	return true;
}

static void
add_poll(struct pollfd *fds, int *n, const struct direction *d, int64_t now, int *wait_us)
{
	short		in = 0;
	short		out = 0;

	if (!d->ended && d->queued < QUEUE_BYTES)
		in = POLLIN;
	if (d->first != NULL)
	{
		if (d->first->due_us <= now)
			out = POLLOUT;
		else if (d->first->due_us - now < *wait_us)
			*wait_us = (int) (d->first->due_us - now);
	}
	if (in != 0)
		fds[(*n)++] = (struct pollfd) {.fd = d->in,.events = in};
	if (out != 0)
		fds[(*n)++] = (struct pollfd) {.fd = d->out,.events = out};
}

static bool
is_ready(const struct pollfd *fds, int n, int fd, short events)
{
	for (int i = 0; i < n; i++)
		if (fds[i].fd == fd && (fds[i].events & events) != 0 &&
			(fds[i].revents & (events | POLLERR | POLLHUP)) != 0)
			return true;
	return false;
}

static bool
serve(struct direction *d, const struct rule *rule, const struct pollfd *fds, int n)
{
	if (is_ready(fds, n, d->in, POLLIN) && !take(d, rule))
		return false;
	return give(d, now_us());
}

static void
run(void)
{
	static struct pollfd fds[1 + MAX_ROUTES + 4 * MAX_LINKS];

	for (;;)
	{
		const int64_t now = now_us();
		int			wait_us = MAX_WAIT_US;
		struct timespec timeout = {0};
		int			n = 0;

		fds[n++] = (struct pollfd) {.fd = STDIN_FILENO,.events = POLLIN};
		for (int i = 0; i < route_count; i++)
			fds[n++] = (struct pollfd) {.fd = routes[i].fd,.events = POLLIN};
		for (int i = 0; i < MAX_LINKS; i++)
		{
			if (!links[i].used || rules[links[i].from][links[i].to].stalled)
				continue;
			add_poll(fds, &n, &links[i].there, now, &wait_us);
			add_poll(fds, &n, &links[i].back, now, &wait_us);
		}
		timeout.tv_nsec = wait_us * 1000L;
		if (ppoll(fds, (nfds_t) n, &timeout, NULL) < 0 && errno != EINTR)
			die("poll");
		/* A command also applies to the traffic that the test has caused after sending it */
		if (fds[0].revents != 0)
		{
			if (!read_commands())
				return;
			continue;
		}
		for (int i = 0; i < MAX_LINKS; i++)
		{
			struct link *l = &links[i];
			const struct rule *rule = &rules[l->from][l->to];

			if (!l->used || rule->stalled)
				continue;
			if (!serve(&l->there, rule, fds, n) || !serve(&l->back, rule, fds, n))
				close_link(l, true);
			else if (l->there.told && l->back.told)
				close_link(l, false);
		}
		for (int i = 0; i < route_count; i++)
			if (fds[1 + i].revents != 0)
				accept_link(&routes[i]);
	}
}

static void
add_route(const char *text, uint16_t port)
{
	char		listen_on[32];
	char		target[32];
	struct sockaddr_in address = {.sin_family = AF_INET,.sin_port = htons(port)};
	struct route *route = &routes[route_count];
	const int	one = 1;

	route->target = address;
	if (route_count == MAX_ROUTES || sscanf(text, "%31[0-9.]=%31[0-9.]", listen_on, target) != 2 ||
		inet_pton(AF_INET, listen_on, &address.sin_addr) != 1 ||
		inet_pton(AF_INET, target, &route->target.sin_addr) != 1)
	{
		fprintf(stderr, "linkproxy: not LISTEN=TARGET: %s\n", text);
		exit(2);
	}
	route->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	setsockopt(route->fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
	if (bind(route->fd, (const struct sockaddr *) &address, sizeof(address)) != 0 ||
		listen(route->fd, 64) != 0)
		die(text);
	route_count++;
}

int
main(int argc, char **argv)
{
	if (argc < 3)
	{
		fputs("usage: linkproxy PORT[,PORT...] LISTEN=TARGET [LISTEN=TARGET ...]\n", stderr);
		return 2;
	}
	for (const char *port = strtok(argv[1], ","); port != NULL; port = strtok(NULL, ","))
		for (int i = 2; i < argc; i++)
			add_route(argv[i], (uint16_t) atoi(port));
	/* by default, every timeout may end 50 microseconds late */
	prctl(PR_SET_TIMERSLACK, 1UL);
	run();
	return 0;
}
