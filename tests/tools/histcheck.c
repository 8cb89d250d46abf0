/*-------------------------------------------------------------------------
 *
 * histcheck.c
 *		Judges a list-append history: is it what the cluster promises?
 *
 * Usage: histcheck [--level ser|rr|rc] [--realtime] [--no-final] [--max N] [FILE]
 *
 *	--level ser	no cycle of any kind
 *	--level rr	snapshot isolation over all nodes, with session order (default)
 *	--level rc	what read committed forbids, and nothing acknowledged is lost
 *	--realtime	a transaction that ended is seen by all that start later
 *	--no-final	the history has no end states: durability can't be checked
 *	--max N		print at most N of each kind of anomaly (default 5)
 *
 * Exit code 0: no anomaly; 1: anomalies, printed as sentences; 2: the history
 * can't be judged (malformed, no end state, nothing committed).
 *
 *-------------------------------------------------------------------------
 */
#include "check.h"

#include <getopt.h>
#include <stdlib.h>
#include <string.h>

struct options
{
	enum check_level level;
	bool		with_realtime;
	bool		has_final;
	size_t		max_printed;
};

static void
usage(void)
{
	die("usage: histcheck [--level ser|rr|rc] [--realtime] [--no-final] [--max N] [FILE]");
}

static enum check_level
parse_level(const char *word)
{
	if (strcmp(word, "ser") == 0)
		return LEVEL_SERIALIZABLE;
	if (strcmp(word, "rc") == 0)
		return LEVEL_READ_COMMITTED;
	if (strcmp(word, "rr") != 0)
		die("histcheck: level is ser, rr or rc, not \"%s\"", word);
	return LEVEL_REPEATABLE_READ;
}

static const char *
parse_options(int argc, char **argv, struct options *options)
{
	static const struct option names[] = {
		{"level", required_argument, NULL, 'l'},
		{"realtime", no_argument, NULL, 'r'},
		{"no-final", no_argument, NULL, 'n'},
		{"max", required_argument, NULL, 'm'},
		{NULL, 0, NULL, 0}
	};
	int			c;

	while ((c = getopt_long(argc, argv, "", names, NULL)) != -1)
		switch (c)
		{
			case 'l':
				options->level = parse_level(optarg);
				break;
			case 'r':
				options->with_realtime = true;
				break;
			case 'n':
				options->has_final = false;
				break;
			case 'm':
				options->max_printed = strtoul(optarg, NULL, 10);
				break;
			default:
				usage();
		}
	if (argc - optind > 1)
		usage();
	return argc > optind ? argv[optind] : NULL;
}

/* A history in which nothing happened must not pass as a good one. */
static void
check_substance(const struct history *history, const struct options *options)
{
	size_t		outcomes[3] = {0};
	size_t		finals = 0;
	size_t		reads = 0;

	for (size_t t = 0; t < history->txn_count; t++)
		if (history->txns[t].is_final)
			finals++;
		else
			outcomes[history->txns[t].outcome]++;
	for (size_t i = 0; i < history->op_count; i++)
		reads += !history->ops[i].is_append;
	printf("%zu transactions ok, %zu failed, %zu unknown; %zu reads, %zu appends to %zu keys; "
		   "end states of %zu nodes\n",
		   outcomes[HIST_OK], outcomes[HIST_FAIL], outcomes[HIST_INFO], reads,
		   history->value_count, history->key_count, finals);
	if (outcomes[HIST_OK] == 0)
		die("histcheck: no transaction committed, so there is nothing to judge");
	if (options->has_final && finals == 0)
		die("histcheck: no end state, so lost writes would go unseen (--no-final if that is meant)");
}

int
main(int argc, char **argv)
{
	struct options options = {.level = LEVEL_REPEATABLE_READ,.has_final = true,.max_printed = 5};
	struct findings findings = {0};
	struct history history;
	const char *name = parse_options(argc, argv, &options);
	FILE	   *file = stdin;

	if (name != NULL && (file = fopen(name, "r")) == NULL)
		die("histcheck: could not open \"%s\": %m", name);
	history_read(&history, file, name != NULL ? name : "stdin");
	if (file != stdin)
		fclose(file);
	check_substance(&history, &options);

	findings.max_printed = options.max_printed;
	check_items(&history, options.level, &findings);
	check_graph(&history, options.level, options.with_realtime, &findings);

	for (size_t i = 0; i < findings.kind_count; i++)
		printf("%s %zu\n", findings.kinds[i].name, findings.kinds[i].count);
	if (findings.kind_count == 0)
		puts("no anomaly");
	else if (history.meta != NULL)
		printf("run: %s\n", history.meta);
	history_free(&history);
	return findings.kind_count == 0 ? 0 : EXIT_ANOMALY;
}
