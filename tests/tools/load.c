/*-------------------------------------------------------------------------
 *
 * load.c
 *		mtmload: runs a workload with clients on every node and judges it.
 *
 * Usage: mtmload WORKLOAD -d CONNINFO [-d CONNINFO ...] [options]
 *		  mtmload verify -d CONNINFO -d CONNINFO ... [--settle S]
 *
 * Workloads: append, bank, counter, set, fk, unique, forupdate, advisory,
 *		sequence.
 *
 *	-d CONNINFO				a node; repeated
 *	--clients-per-node N	default 2
 *	--seconds S				default 5; SIGTERM ends the load before
 *	--seed N				default from the clock; always printed
 *	--isolation ser|rr|rc	default rr
 *	--set STATEMENT			run on every connection (SET multimaster... = ...)
 *	--reconnect				connections may get lost; clients go on
 *	--strict				errors must be of the few that clients are to expect, and say what to do
 *	--history FILE			append: where the history goes
 *	--settle S				all nodes must be equal after S seconds (default 60)
 *	--answer S				a statement without an answer for S seconds is lost (default 30)
 *	--blocks				append: no transaction is a single statement
 *	--readers N				append: N of each node's clients only read
 *	--one-writer			append: the clients of all nodes but the first only read
 *	--no-setup				use the tables that are there
 *	--plain					the nodes are stock servers (one, as a control)
 *
 * Says "clients start" on stderr, prints a summary as JSON.  Exit code 0: as it must be; 1: an anomaly, a
 * difference between nodes or an unexpected SQLSTATE; 2: could not run.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <getopt.h>
#include <inttypes.h>
#include <math.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MAX_ANOMALIES_PRINTED	20

static const struct workload *const workloads[] = {
	&work_append, &work_bank, &work_counter, &work_set, &work_fk, &work_unique, &work_forupdate,
	&work_advisory, &work_sequence
};

int64_t
now_ns(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (int64_t) ts.tv_sec * 1000000000 + ts.tv_nsec;
}

/*
 * ------------------------------------------------------------------------
 * What happened
 * ------------------------------------------------------------------------
 */

void
load_anomaly(struct load *load, const char *format,...)
{
	char		text[1000];
	va_list		args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);

	pthread_mutex_lock(&load->lock);
	if (load->anomaly_count++ < MAX_ANOMALIES_PRINTED)
		json_array_append_new(load->anomalies, json_string(text));
	pthread_mutex_unlock(&load->lock);
}

void
load_detail(struct load *load, const char *name, int64_t value)
{
	json_object_set_new(load->details, name, json_integer(value));
}

int64_t
load_commits(struct load *load)
{
	int64_t		commits = 0;

	for (int n = 0; n < load->node_count; n++)
		commits += load->nodes[n].commits;
	return commits;
}

static void
count_in(json_t *counts, const char *name)
{
	json_object_set_new(counts, name,
						json_integer(json_integer_value(json_object_get(counts, name)) + 1));
}

static bool
is_expected(const struct load *load, const char *state)
{
	if (strcmp(state, "40001") == 0 || strcmp(state, "40P01") == 0)
		return true;
	if (load->workload->expected != NULL && strstr(load->workload->expected, state) != NULL)
		return true;

	/* Whether it may be, error_is_clear() has judged */
	if (load->options.is_strict && strcmp(state, STATE_LOST) != 0)
		return true;

	/* Servers die: lost connections, shutdown, start-up, outcome unknown */
	return load->options.may_reconnect &&
		(strcmp(state, STATE_LOST) == 0 || strncmp(state, "08", 2) == 0 ||
		 strncmp(state, "57P0", 4) == 0 || strcmp(state, "40003") == 0);
}

/* A commit ends a gap; the end of the run does, too. */
static void
end_gap(struct node *node, int64_t at_ns)
{
	if (at_ns - node->last_commit_ns > node->longest_gap_ns)
		node->longest_gap_ns = at_ns - node->last_commit_ns;
	node->last_commit_ns = at_ns;
}

static void
record(struct client *client, enum outcome outcome)
{
	struct load *load = client->load;

	if (outcome == COMMITTED)
	{
		pthread_mutex_lock(&client->node->lock);
		client->node->commits++;
		end_gap(client->node, now_ns());
		pthread_mutex_unlock(&client->node->lock);
		return;
	}
	pthread_mutex_lock(&load->lock);
	if (outcome == READ_ONLY)
		load->reads++;
	else
	{
		load->unknown += outcome == UNKNOWN;
		count_in(load->failures, client->sqlstate);
		if (!is_expected(load, client->sqlstate))
			count_in(load->unexpected, client->sqlstate);
	}
	pthread_mutex_unlock(&load->lock);
}

/*
 * ------------------------------------------------------------------------
 * Clients
 * ------------------------------------------------------------------------
 */

/* SIGTERM: the time is over */
static atomic_bool is_told_to_end;

static void
end_early(int signum)
{
	is_told_to_end = true;
}

static bool
time_is_over(const struct load *load)
{
	return is_told_to_end || now_ns() >= load->deadline_ns;
}

/* Steps of all clients together; the last one to arrive judges the round. */
static bool
begin_round(struct client *client)
{
	struct load *load = client->load;

	if (load->workload->max_rounds == 0)
		return !time_is_over(load);
	if (pthread_barrier_wait(&load->round_barrier) == PTHREAD_BARRIER_SERIAL_THREAD)
	{
		if (client->round > 0 && load->workload->judge_round != NULL)
			load->workload->judge_round(load, client->round);
		if (time_is_over(load) || client->round == load->workload->max_rounds)
			load->stop = true;
	}
	pthread_barrier_wait(&load->round_barrier);
	if (load->stop)
		return false;
	client->round++;
	return true;
}

static void *
run_client(void *argument)
{
	struct client *client = argument;

	while (begin_round(client))
	{
		if (client->is_dead && client->load->workload->max_rounds == 0)
			break;
		if (client->is_dead || !client_connect(client))
			continue;
		record(client, client->load->workload->step(client));
		if (client->conn == NULL && !client->load->options.may_reconnect)
			client->is_dead = true;
	}
	client_disconnect(client);
	return NULL;
}

static void
run_clients(struct load *load)
{
	int			per_node = load->options.clients_per_node + load->workload->extra_per_node;
	sigset_t	sigterm;

	load->client_count = load->node_count * per_node;
	load->clients = xcalloc((size_t) load->client_count, sizeof *load->clients);
	pthread_barrier_init(&load->round_barrier, NULL, (unsigned) load->client_count);
	for (int c = 0; c < load->client_count; c++)
	{
		struct client *client = &load->clients[c];

		client->load = load;
		client->number = c;
		client->node = &load->nodes[c % load->node_count];
		client->place = c / load->node_count;
		client->random = load->options.seed * 1000003 + (uint64_t) c;
	}
	if (load->workload->start != NULL)
		load->workload->start(load);

	signal(SIGTERM, end_early);

	/* Whoever wants to do harm under load waits for this line */
	fputs("mtmload: clients start\n", stderr);
	load->start_ns = now_ns();
	load->deadline_ns = load->start_ns + (int64_t) (load->options.seconds * 1e9);
	for (int n = 0; n < load->node_count; n++)
		load->nodes[n].last_commit_ns = load->start_ns;
	/* The main thread takes the signal, so that it interrupts no client's poll() */
	sigemptyset(&sigterm);
	sigaddset(&sigterm, SIGTERM);
	pthread_sigmask(SIG_BLOCK, &sigterm, NULL);
	for (int c = 0; c < load->client_count; c++)
		if (pthread_create(&load->clients[c].thread, NULL, run_client, &load->clients[c]) != 0)
			die("mtmload: could not start a thread");
	pthread_sigmask(SIG_UNBLOCK, &sigterm, NULL);
	for (int c = 0; c < load->client_count; c++)
		pthread_join(load->clients[c].thread, NULL);
	for (int n = 0; n < load->node_count; n++)
		end_gap(&load->nodes[n], now_ns());
}

/* Tables are made on the first node and must be on all before clients start. */
static void
set_up(struct load *load)
{
	PGconn	  **conns = nodes_catch_up(load->nodes, load->node_count, load->options.settle_seconds);

	if (conns == NULL)
		exit(EXIT_TROUBLE);
	if (!load->options.skip_setup)
	{
		PQclear(node_query(conns[0], "SET client_min_messages = warning", true));
		PQclear(node_query(conns[0], load->workload->setup, true));
	}
	nodes_close(conns, load->node_count);
	conns = nodes_catch_up(load->nodes, load->node_count, load->options.settle_seconds);
	if (conns == NULL)
		exit(EXIT_TROUBLE);
	nodes_close(conns, load->node_count);
}

static int
print_summary(struct load *load, double seconds)
{
	int64_t		commits = load_commits(load);
	json_t	   *summary;
	json_t	   *nodes = json_array();
	bool		is_bad = load->anomaly_count > 0 || json_object_size(load->unexpected) > 0;

	if (commits == 0)
	{
		is_bad = true;
		load_anomaly(load, "nothing was committed");
	}
	for (int n = 0; n < load->node_count; n++)
		json_array_append_new(nodes, json_pack("{s:i, s:I, s:I, s:I}",
											   "node", load->nodes[n].number,
											   "commits", (json_int_t) load->nodes[n].commits,
											   "longest_gap_ms", (json_int_t) (load->nodes[n].longest_gap_ns / 1000000),
											   "connect_failures", (json_int_t) load->nodes[n].connect_failures));
	summary = json_pack("{s:s, s:I, s:f, s:s, s:I, s:f, s:I, s:O, s:I, s:O, s:o, s:O, s:I, s:O}",
						"workload", load->workload->name,
						"seed", (json_int_t) load->options.seed,
						"seconds", round(seconds * 1000) / 1000,
						"isolation", load->options.isolation,
						"commits", (json_int_t) commits,
						"commits_per_second", round((double) commits / seconds * 10) / 10,
						"reads", (json_int_t) load->reads,
						"failures", load->failures,
						"unknown", (json_int_t) load->unknown,
						"unexpected", load->unexpected,
						"nodes", nodes,
						"details", load->details,
						"anomaly_count", (json_int_t) load->anomaly_count,
						"anomalies", load->anomalies);
	if (summary == NULL || json_dumpf(summary, stdout, JSON_INDENT(2) | JSON_REAL_PRECISION(10)) != 0)
		die("mtmload: could not write the summary");
	putchar('\n');
	json_decref(summary);
	return is_bad ? EXIT_ANOMALY : 0;
}

static int
run_workload(struct load *load)
{
	double		seconds;

	pthread_mutex_init(&load->lock, NULL);
	for (int n = 0; n < load->node_count; n++)
		pthread_mutex_init(&load->nodes[n].lock, NULL);
	load->failures = json_object();
	load->unexpected = json_object();
	load->details = json_object();
	load->anomalies = json_array();

	set_up(load);
	run_clients(load);
	seconds = (double) (now_ns() - load->start_ns) / 1e9;
	load->workload->finish(load);
	return print_summary(load, seconds);
}

/*
 * ------------------------------------------------------------------------
 * Command line
 * ------------------------------------------------------------------------
 */

static void
usage(void)
{
	fputs("usage: mtmload WORKLOAD|verify -d CONNINFO [-d CONNINFO ...] [options]\nworkloads:", stderr);
	for (size_t i = 0; i < sizeof workloads / sizeof *workloads; i++)
		fprintf(stderr, " %s", workloads[i]->name);
	die("\noptions: --clients-per-node N, --seconds S, --seed N, --isolation ser|rr|rc, --set STATEMENT, "
		"--reconnect, --strict, --history FILE, --settle S, --answer S, --blocks, --readers N, --one-writer, --no-setup, --plain");
}

static double
get_number(const char *text, double lowest)
{
	char	   *end;
	double		number = strtod(text, &end);

	if (end == text || *end != '\0' || !(number >= lowest))
		die("mtmload: \"%s\" is not a number from %g on", text, lowest);
	return number;
}

static const char *
get_isolation(const char *word)
{
	if (strcmp(word, "ser") == 0)
		return "serializable";
	if (strcmp(word, "rr") == 0)
		return "repeatable read";
	if (strcmp(word, "rc") != 0)
		die("mtmload: isolation is ser, rr or rc, not \"%s\"", word);
	return "read committed";
}

static void
parse_options(struct load *load, int argc, char **argv)
{
	static const struct option names[] = {
		{"clients-per-node", required_argument, NULL, 'c'},
		{"seconds", required_argument, NULL, 'T'},
		{"seed", required_argument, NULL, 's'},
		{"isolation", required_argument, NULL, 'i'},
		{"set", required_argument, NULL, 'S'},
		{"reconnect", no_argument, NULL, 'r'},
		{"strict", no_argument, NULL, 'x'},
		{"history", required_argument, NULL, 'h'},
		{"settle", required_argument, NULL, 'w'},
		{"answer", required_argument, NULL, 'a'},
		{"blocks", no_argument, NULL, 'b'},
		{"readers", required_argument, NULL, 'R'},
		{"one-writer", no_argument, NULL, 'W'},
		{"no-setup", no_argument, NULL, 'n'},
		{"plain", no_argument, NULL, 'p'},
		{NULL, 0, NULL, 0}
	};
	struct options *options = &load->options;
	bool		is_plain = false;
	size_t		count = 0;
	size_t		room = 0;
	int			c;

	while ((c = getopt_long(argc, argv, "d:", names, NULL)) != -1)
		switch (c)
		{
			case 'd':
				*VEC_PUSH(load->nodes, count, room) =
					(struct node) {.conninfo = optarg};
				break;
			case 'c':
				options->clients_per_node = (int) get_number(optarg, 1);
				break;
			case 'T':
				options->seconds = get_number(optarg, 0.1);
				break;
			case 's':
				options->seed = (uint64_t) get_number(optarg, 0);
				break;
			case 'i':
				options->isolation = get_isolation(optarg);
				break;
			case 'S':
				options->settings = optarg;
				break;
			case 'r':
				options->may_reconnect = true;
				break;
			case 'x':
				options->is_strict = true;
				break;
			case 'h':
				options->history = optarg;
				break;
			case 'w':
				options->settle_seconds = get_number(optarg, 0);
				break;
			case 'a':
				options->answer_seconds = get_number(optarg, 0.1);
				break;
			case 'b':
				options->only_blocks = true;
				break;
			case 'W':
				options->one_writer = true;
				break;
			case 'R':
				options->readers = (int) get_number(optarg, 0);
				break;
			case 'n':
				options->skip_setup = true;
				break;
			case 'p':
				is_plain = true;
				break;
			default:
				usage();
		}
	if (optind != argc || count == 0)
		usage();
	load->node_count = (int) count;
	for (int n = 0; n < load->node_count; n++)
	{
		load->nodes[n].number = n + 1;
		load->nodes[n].is_plain = is_plain;
	}
}

int
main(int argc, char **argv)
{
	struct load load = {
		.options = {.clients_per_node = 2,.seconds = 5,.isolation = "repeatable read",
			.settle_seconds = 60,.answer_seconds = 30,.seed = (uint64_t) time(NULL)}
	};

	if (argc < 2 || argv[1][0] == '-')
		usage();
	parse_options(&load, argc - 1, argv + 1);
	if (strcmp(argv[1], "verify") == 0)
		return verify_nodes(load.nodes, load.node_count, load.options.settle_seconds);
	for (size_t i = 0; i < sizeof workloads / sizeof *workloads; i++)
		if (strcmp(argv[1], workloads[i]->name) == 0)
			load.workload = workloads[i];
	if (load.workload == NULL)
		usage();
	return run_workload(&load);
}
