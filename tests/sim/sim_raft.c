/*-------------------------------------------------------------------------
 *
 * sim_raft.c
 *		Deterministic simulation of core/raft.
 *
 *		sim_raft [--seeds N] [--first-seed S] [--nodes 3|5] [--steps N]
 *				 [--trace] [--scripts] [--no-scripts]
 *
 * Runs the fixed scripts (only these with --scripts), then the seeds (without
 * --nodes, odd seeds have five members).  A seed that fails is run once more with its trace on standard
 * error, and ends the program with status 1.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "sim_raft.h"

#define DEFAULT_STEPS	8000

void
trace(struct world *w, const char *format,...)
{
	va_list		args;

	if (!w->trace)
		return;
	fprintf(stderr, "%10.3f ms  ", (double) w->now_us / 1000);
	va_start(args, format);
	vfprintf(stderr, format, args);
	va_end(args);
	fputc('\n', stderr);
}

/* The first failure is the one that counts */
void
fail(struct world *w, const char *format,...)
{
	va_list		args;

	if (w->failed)
		return;
	w->failed = true;
	va_start(args, format);
	vsnprintf(w->failure, sizeof(w->failure), format, args);
	va_end(args);
	trace(w, "FAILURE: %s", w->failure);
}

static uint64_t
number(const char *option, const char *text)
{
	char	   *end;
	uint64_t	value;

	if (text == NULL || (value = strtoull(text, &end, 10), *text == '\0' || *end != '\0'))
	{
		fprintf(stderr, "sim_raft: %s needs a number\n", option);
		exit(2);
	}
	return value;
}

static void
run(struct world *w, uint64_t seed, unsigned nodes, uint64_t steps)
{
	w->restores = seed % 5 == 0;
	world_init(w, seed, nodes > 0 ? nodes : seed % 2 == 0 ? 3 : 5);
	if (w->restores)
		restore_run(w);
	else
		world_run(w, steps);
}

int
main(int argc, char **argv)
{
	static struct world w;
	uint64_t	seeds = 1000;
	uint64_t	first = 1;
	uint64_t	steps = DEFAULT_STEPS;
	unsigned	nodes = 0;
	bool		tracing = false;
	bool		scripts = true;
	bool		scripts_only = false;
	uint64_t	acked = 0,
				on_follower = 0,
				reads = 0,
				elections = 0,
				changes = 0,
				transfers = 0,
				rebuilds = 0,
				diverged = 0,
				restarts = 0;
	struct timespec begin,
				end;
	double		seconds;

	for (int i = 1; i < argc; i++)
	{
		const char *value = i + 1 < argc ? argv[i + 1] : NULL;

		if (strcmp(argv[i], "--trace") == 0)
			tracing = true;
		else if (strcmp(argv[i], "--scripts") == 0)
			scripts_only = true;
		else if (strcmp(argv[i], "--no-scripts") == 0)
			scripts = false;
		else if (strcmp(argv[i], "--seeds") == 0)
			seeds = number(argv[i++], value);
		else if (strcmp(argv[i], "--first-seed") == 0)
			first = number(argv[i++], value);
		else if (strcmp(argv[i], "--steps") == 0)
			steps = number(argv[i++], value);
		else if (strcmp(argv[i], "--nodes") == 0)
			nodes = (unsigned) number(argv[i++], value);
		else
		{
			fprintf(stderr, "usage: sim_raft [--seeds N] [--first-seed S] [--nodes N] [--steps N] [--trace] [--scripts] [--no-scripts]\n");
			return 2;
		}
	}
	if (nodes > SIM_MAX_NODES - 2)
	{
		fprintf(stderr, "sim_raft: at most %d nodes\n", SIM_MAX_NODES - 2);
		return 2;
	}

	if (scripts && run_scripts(scripts_only) > 0)
		return 1;
	if (scripts_only)
		return 0;

	w.known_slots = 65536;
	while (w.known_slots < 16 * steps)
		w.known_slots *= 2;
	w.known = sim_xrealloc(NULL, w.known_slots * sizeof(*w.known));
	memset(w.known, 0, w.known_slots * sizeof(*w.known));

	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &begin);
	for (uint64_t seed = first; seed < first + seeds; seed++)
	{
		w.trace = tracing;
		run(&w, seed, nodes, steps);
		if (w.failed)
		{
			printf("sim_raft: seed %llu failed: %s\n", (unsigned long long) seed, w.failure);
			fflush(stdout);
			if (!tracing)
			{
				world_clear(&w);
				w.trace = true;
				run(&w, seed, nodes, steps);
			}
			return 1;
		}
		acked += w.n_acked;
		on_follower += w.n_first_on_follower;
		reads += w.n_reads;
		elections += w.n_elections;
		changes += w.n_changes;
		transfers += w.n_transfers;
		rebuilds += w.n_rebuilds;
		diverged += w.n_diverged;
		restarts += w.n_restarts;
		world_clear(&w);
	}
	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &end);
	seconds = (double) (end.tv_sec - begin.tv_sec) + (double) (end.tv_nsec - begin.tv_nsec) / 1e9;
	printf("sim_raft: %llu seeds ok, %.0f per minute of CPU time; %llu entries committed, %llu first on a follower, "
		   "%llu reads, %llu elections, %llu changes, %llu transfers, %llu restarts, %llu rebuilds, %llu diverged\n",
		   (unsigned long long) seeds, (double) seeds * 60 / seconds, (unsigned long long) acked,
		   (unsigned long long) on_follower,
		   (unsigned long long) reads, (unsigned long long) elections, (unsigned long long) changes,
		   (unsigned long long) transfers, (unsigned long long) restarts, (unsigned long long) rebuilds,
		   (unsigned long long) diverged);
	free(w.known);
	return 0;
}
