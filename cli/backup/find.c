/*-------------------------------------------------------------------------
 *
 * find.c
 *		Finds the backup that restores the cluster to a given time.
 *
 * The stanza of a node that was down or behind restores without an error, but to an
 * older state.  So we read from each stanza's WAL which position in the commit order
 * recovery would reach (see base/node/position.c in the extension), and choose the
 * highest.  This needs only the repository, since the cluster may be lost.
 * If some node has no backup to compare with, a restart around the target makes the result uncertain.
 *
 * The target is compared with the time at a transaction's origin, which the commit record of every
 * node has.  So the clock of a node without clients does not matter, and neither does its apply lag.
 * If nodes with different clocks were writing, the times are not in commit order, and the result is uncertain.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <assert.h>
#include <fnmatch.h>
#include <string.h>
#include <sys/param.h>

#include "../base/files.h"
#include "../base/table.h"
#include "../server/sandbox.h"
#include "find.h"

#define FIRST_NOTE_ORIGIN 65533
#define STAMP_LEN		26		/* of a time in pg_waldump's format */
#define YEAR_2001_US	(INT64_C(978307200) * SECOND_US)	/* an entry that has no time shows the year 2000 */

#define SKEW_US			SECOND_US	/* clocks that are closer count as equal */
#define SLOW_COMMIT_US	(10 * SECOND_US)	/* with equal clocks, times are hardly further out of order */
#define MAX_SCAN_US		(600 * SECOND_US)

/* Drops the log lines that pgBackRest can print before a file's contents */
#define SKIP_LOG_LINES	"LC_ALL=C sed -E '/^([-0-9:. P]*WARN: |  )/d; :a; n; ba'"

/* What a segment has, relative to the target */
enum content
{
	NO_COMMIT, EARLIER_COMMIT, LATER_COMMIT
};

/* What follows the first occurrence of key, or "" */
static const char *
after(const char *text, const char *key)
{
	const char *found = strstr(text, key);

	return found ? found + strlen(key) : "";
}

/* A manual backup has no annotations, but the origin is the same throughout a stanza, and is usually the first. */
static void
choose_backup(const struct search *s, struct candidate *c)
{
	const json_t *backup;

	c->origin = 1;
	c->label = NULL;
	for (size_t i = 0; (backup = json_array_get(c->stanza->backups, i)) != NULL; i++)
	{
		const char *origin = text_at(backup, "annotation", "mtm-origin");

		c->origin = *origin ? strtoul(origin, NULL, 10) : c->origin;
		if (number_at(backup, "timestamp", "stop") >= (s->target_us + MIN(c->ahead_us, 0)) / SECOND_US || *text_at(backup, "archive", "start") == '\0')
			continue;
		c->label = text_at(backup, "label", NULL);
		c->active = number_at(backup, "timestamp", "stop");
		c->damaged = json_is_true(json_object_get(backup, "error"));
		c->unplaced = *origin == '\0';
		c->base = c->unplaced ? c->base : strtoull(text_at(backup, "annotation", "mtm-position"), NULL, 10);
		c->first_segment = text_at(backup, "archive", "start");
		c->last_segment = text_at(backup, "archive", "stop");
	}
}

const char *
backup_pgbin(const char *given, int version)
{
	const char *places[] = {given, getenv("PGBIN"), text_format("/usr/lib/postgresql/%d/bin", version),
							text_format("/usr/pgsql-%d/bin", version)};

	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
		if (places[i] != NULL && path_exists(text_format("%s/pg_waldump", places[i])) && pgbin_major(places[i]) == version)
			return path_resolved(places[i]);
	fail(MTM_EXIT_CONFIG, "pg_waldump of PostgreSQL %d was not found; specify its directory with --pgbin", version);
	return NULL;
}

/* A segment's size, then its records.  path is "VERSION-N/DIRECTORY/SEGMENT-CHECKSUM[.COMPRESSION]". */
static struct text_list
dump_segment(struct search *s, const struct candidate *c, const char *path)
{
	const char *suffix = after(path, ".");
	const char *expand = strcmp(suffix, "gz") == 0 ? "gzip -dc" : strcmp(suffix, "lz4") == 0 ? "lz4 -dc" :
		strcmp(suffix, "zst") == 0 ? "zstd -dc" : strcmp(suffix, "bz2") == 0 ? "bzip2 -dc" : "cat";
	const char *pgbin = backup_pgbin(s->pgbin, atoi(path));

	/* pg_waldump exits with 1 at a record that continues in the next segment, so only the checksum reveals damage */
	s->failed |= pgbin == NULL;
	return lines_of(text_format("d=$(mktemp -d) || exit; trap 'rm -r \"$d\"' EXIT; f=$d/%s;"
								" pgbackrest --log-level-console=off --log-level-stderr=error --repo=%d repo-get %s > \"$f.in\" && "
								SKIP_LOG_LINES " \"$f.in\" | %s > \"$f\" && echo %s \"$f\" | sha1sum --quiet -c && wc -c < \"$f\" &&"
								" { LC_ALL=C TZ=UTC %s/pg_waldump -r Transaction -r ReplicationOrigin -r XLOG \"$f\" 2> /dev/null;"
								" [ $? -le 1 ]; }",
								text_shell_word(text_format("%.*s", SEGMENT_LEN, strrchr(path, '/') + 1)),
								c->stanza->repo, text_shell_word(text_format("archive/%s/%s", c->stanza->name, path)), expand,
								text_shell_word(text_format("%.40s", strrchr(path, '-') + 1)), text_shell_word(pgbin ? pgbin : "")),
					&s->failed);
}

/* The position that a record of pg_waldump carries, or 0 */
static uint64_t
position_of(const struct candidate *c, const char *record)
{
	const char *origin = after(record, "; origin: node ");
	char	   *end;
	uint64_t	high = strtoull(after(record, " lsn "), &end, 16);
	int32_t		ahead = (int32_t) (uint32_t) (high - c->base);

	if (*end != '/')
		return 0;
	if (strtoul(after(record, "SET set "), NULL, 10) >= FIRST_NOTE_ORIGIN)
		return high != 0 && ahead > 0 ? c->base + (uint64_t) ahead : 0;
	return *origin != '\0' && strtoul(origin, NULL, 10) == c->origin ? high << 32 | strtoull(end + 1, NULL, 16) : 0;
}

/* Of the time at the start of the text; 0 if there is none */
static int64_t
stamp_at(const char *text)
{
	int64_t		time_us;

	return target_time_parse(text_format("%.*s UTC", STAMP_LEN, text), &time_us) && time_us > YEAR_2001_US ? time_us : 0;
}

/*
 * Fills in *commit if this line of pg_waldump is the end of a transaction.  *noted is the position of a preceding note, if any.
 * A transaction outside the commit order has only the node's own time, which is corrected by *ahead_us.
 */
static bool
parse_commit(const struct candidate *c, const char *line, uint64_t *noted, int64_t *ahead_us, struct commit *commit)
{
	const char *record = after(line, "desc: ");
	const char *zone = strstr(record, " UTC");
	const uint64_t position = position_of(c, record);
	char	   *low;

	if ((strncmp(record, "COMMIT", 6) != 0 && strncmp(record, "ABORT", 5) != 0) || zone == NULL || zone - record < STAMP_LEN)
	{
		*noted = MAX(*noted, position);
		return false;
	}
	commit->lsn = strtoull(after(line, "lsn: "), &low, 16) << 32;
	commit->lsn |= *low == '/' ? strtoull(low + 1, NULL, 16) : 0;
	commit->local_us = stamp_at(zone - STAMP_LEN);
	commit->position = record[0] == 'A' ? 0 : MAX(position, *noted);
	commit->time_us = position != 0 ? stamp_at(after(after(record, "; origin: node "), " at ")) : commit->position != 0 ? commit->local_us : 0;
	if (commit->time_us != 0)
		*ahead_us = commit->local_us - commit->time_us;
	else
		commit->time_us = commit->local_us - (llabs(*ahead_us) > SKEW_US ? *ahead_us : 0);
	*noted = record[0] == 'A' ? *noted : 0;
	return true;
}

/* Advances the candidate over a segment's transactions up to the target.  *placed: one of them had a position. */
static enum content
read_segment(struct search *s, struct candidate *c, const char *path, bool *placed)
{
	struct text_block *mark = text_mark();
	struct text_list records = dump_segment(s, c, path);
	enum content content = NO_COMMIT;
	uint64_t	noted = 0;
	bool		restarted = false;

	for (int i = 1; i < records.n && content != LATER_COMMIT; i++)
	{
		const char *record = after(records.item[i], "desc: ");
		struct commit commit;

		restarted |= strncmp(record, "CHECKPOINT_SHUTDOWN", 19) == 0;	/* also ends a crash recovery */
		if (!parse_commit(c, records.item[i], &noted, &c->ahead_us, &commit))
			continue;
		content = commit.time_us > s->target_us ? LATER_COMMIT : EARLIER_COMMIT;
		if (content == LATER_COMMIT && (c->stop.lsn == 0 || commit.lsn < c->stop.lsn))
			c->stop = commit;
		if (content == LATER_COMMIT || record[0] == 'A')
			continue;

		/* an asynchronous cluster has no positions */
		restarted &= commit.position == 0 && c->origin != 0;
		*placed |= commit.position != 0 || c->origin == 0;
		c->position = MAX(c->position, commit.position);
		if (commit.lsn > c->last.lsn)
			c->last = commit;
	}
	c->restarted |= restarted;
	text_release(mark);
	return content;
}

/* Advances the candidate as recovery from these segments would */
static void
replay(struct search *s, struct candidate *c, struct text_list segments)
{
	bool		placed = false;
	int			low = 0;

	/* Binary search for the segment in which recovery stops.  Those without a commit give no direction. */
	c->segments = segments;
	c->stop_segment = segments.n - 1;
	for (int high = segments.n; low < high && !s->failed;)
	{
		int			middle = (low + high) / 2;
		int			next = middle;
		enum content content = NO_COMMIT;

		while (content == NO_COMMIT && next < high && !s->failed)
			content = read_segment(s, c, segments.item[next++], &placed);
		if (content == EARLIER_COMMIT)
			low = next;
		else
			high = middle;
		if (content == LATER_COMMIT)
			c->stop_segment = next - 1;
	}

	/* Go back to the last commit with a position.  Only restarts since then matter. */
	c->restarted = placed = false;
	for (int i = c->stop_segment; i >= 0 && !placed && !s->failed; i--)
	{
		if (read_segment(s, c, segments.item[i], &placed) != LATER_COMMIT || i == c->stop_segment)
			continue;

		/* The search was misled by the times of local transactions.  Forget what it has seen, and read this segment again. */
		c->last = (struct commit) {0};
		c->position = 0;
		c->restarted = placed = false;
		c->stop_segment = i++;
	}
	c->reaches = c->stop.lsn != 0;
	c->active = MAX(c->active, c->last.time_us / SECOND_US);
	c->unplaced &= c->position == 0;
	if (c->position == 0)
		c->position = c->base;
	c->highest = c->position;
}

/*
 * Looks through a segment for a transaction that is on the wrong side of the stop by more than tolerance_us.
 * Returns false if the segment lies, in that direction, beyond the window around the stop.
 */
static bool
scan_for_disorder(struct search *s, struct candidate *c, int segment, int direction, int64_t window_us, int64_t tolerance_us)
{
	struct text_block *mark = text_mark();
	struct text_list records = dump_segment(s, c, c->segments.item[segment]);
	uint64_t	noted = 0;
	int64_t		ahead_us = c->ahead_us;
	bool		is_within = true;
	struct commit commit;

	for (int i = 1; i < records.n; i++)
	{
		if (!parse_commit(c, records.item[i], &noted, &ahead_us, &commit))
			continue;
		is_within &= (commit.local_us - c->stop.local_us) * direction <= window_us;
		if (commit.position != 0 && (commit.time_us - s->target_us) * (commit.lsn < c->stop.lsn ? 1 : -1) > tolerance_us)
			c->uncertain = true;
	}
	text_release(mark);
	return is_within && !c->uncertain && !s->failed;
}

/* A transaction that was applied before it was committed proves that the clocks differ.  The opposite may be apply lag. */
static void
check_clocks(struct search *s, struct candidate *best, const struct candidate *all)
{
	int64_t		window_us = 0;
	int64_t		tolerance_us = SLOW_COMMIT_US;

	assert(!best->uncertain);
	for (const struct candidate *c = all; c != NULL; c = c->next)
	{
		const int64_t at_stop_us = c->stop.local_us - c->stop.time_us;

		window_us = MAX(window_us, MAX(llabs(c->ahead_us), llabs(at_stop_us)));
		if (MIN(c->ahead_us, at_stop_us) < -SKEW_US)
			tolerance_us = SKEW_US;
	}
	if (window_us <= tolerance_us || !best->reaches)
		return;
	s->failed = false;
	for (int direction = -1; direction <= 1 && !best->uncertain; direction += 2)
		for (int i = best->stop_segment; i >= 0 && i < best->segments.n; i += direction)
			if (!scan_for_disorder(s, best, i, direction, MIN(window_us, MAX_SCAN_US), tolerance_us))
				break;
	s->incomplete |= s->failed;
	if (best->uncertain)
		warning("that time is ambiguous: the clocks of the nodes that were writing then differed by up to %lld s",
				(long long) (window_us / SECOND_US) + 1);
}

/* Cuts the list at its first gap, and returns the name of the next segment.  A stanza has only one timeline. */
static const char *
cut_at_gap(struct search *s, const struct candidate *c, struct text_list *segments)
{
	struct text_list dump = segments->n > 0 ? dump_segment(s, c, segments->item[0]) : (struct text_list) {0};
	uint64_t	size = dump.n > 0 ? strtoull(dump.item[0], NULL, 10) : 0;
	const char *next = text_format("%.*s", SEGMENT_LEN, c->first_segment);

	for (int i = 0; i < segments->n; i++)
	{
		int			order = strncmp(strrchr(segments->item[i], '/') + 1, next, SEGMENT_LEN);
		unsigned long long number = strtoull(next + 8, NULL, 16) + 1;

		if (order > 0)
			segments->n = i;
		else if (order == 0)	/* the last eight digits start again after 4 GB */
			next = text_format("%.8s%016llX", next, (number & UINT32_MAX) * size > UINT32_MAX ? (number | UINT32_MAX) + 1 : number);
	}
	return next;
}

/* Returns false if the backup cannot be restored at all */
static bool
examine_archive(struct search *s, struct candidate *c)
{
	json_t	   *files = repository_files(c->stanza->repo, text_format("archive/%s", c->stanza->name), &s->failed);
	json_t	   *file;
	const char *path;
	struct text_list segments = {0};
	struct text_list usable;
	struct candidate ignoring_gaps = *c;
	const char *missing;
	bool		consistent;

	json_object_foreach(files, path, file)
		if (fnmatch("*/*/[0-9A-F]*-*", path, FNM_PATHNAME) == 0 && strstr(path, ".tmp") == NULL &&
			strncmp(strrchr(path, '/') + 1, c->first_segment, SEGMENT_LEN) >= 0)
			text_list_add(&segments, path);
	usable = segments;
	missing = cut_at_gap(s, c, &usable);
	consistent = strncmp(missing, c->last_segment, SEGMENT_LEN) > 0;
	replay(s, c, usable);
	if (!s->failed && (!consistent || (!c->reaches && usable.n < segments.n)))
	{
		warning("stanza %s lacks WAL file %s, and cannot be restored beyond it in repository %d", c->stanza->name, missing,
				c->stanza->repo);
		replay(s, &ignoring_gaps, segments);
		c->older = c->origin == 0 && ignoring_gaps.last.time_us > c->last.time_us;
		c->highest = MAX(c->highest, ignoring_gaps.position);
	}
	return consistent && !s->failed;
}

/* NULL without a backup; the label is NULL if that cannot be restored.  Only its WAL tells how far its clock, which also dates its backups, was off. */
static struct candidate *
examine_stanza(struct search *s, const struct stanza *stanza)
{
	struct candidate *c = text_alloc(sizeof(*c));
	int64_t		assumed_us = 0;

	s->failed = false;
	for (int attempt = 0; attempt < 2 && (attempt == 0 || llabs(assumed_us) > SKEW_US); attempt++)
	{
		*c = (struct candidate) {.stanza = stanza,.ahead_us = assumed_us};
		choose_backup(s, c);
		if (c->label == NULL)
			return NULL;
		if (!examine_archive(s, c))
		{
			c->label = NULL;
			break;
		}
		assumed_us = c->ahead_us;
	}
	s->incomplete |= s->failed;
	return c;
}

static bool
is_better(const struct candidate *a, const struct candidate *b)
{
	if (b->label == NULL || a->unplaced || b->unplaced)
		return a->active > b->active;
	if (a->position != b->position)
		return a->position > b->position;
	if (a->reaches != b->reaches)
		return a->reaches;
	return a->damaged != b->damaged ? b->damaged : a->last.time_us > b->last.time_us;
}

/* Is the stanza of this cluster or of a successor?  Only backups record the descent, so a cluster without any might be one. */
static bool
may_continue(struct search *s, const char *cluster, const struct stanza *other)
{
	if (strcmp(other->cluster, cluster) == 0)
		return true;
	if (succeeded_at(other->ancestors, cluster) != 0)
		return succeeded_at(other->ancestors, cluster) < s->seconds;
	for (const struct stanza *sibling = s->stanzas; sibling != NULL; sibling = sibling->next)
		if (strcmp(sibling->cluster, other->cluster) == 0 && sibling->newest != 0)
			return false;
	return archive_times(other, &s->incomplete).first < s->seconds;
}

/* Does a stanza without a backup before the target go on after the candidate's archive has ended? */
static bool
went_on(struct search *s, const struct candidate *c, const struct stanza *other)
{
	if (c->reaches || c->stanza->newest >= s->seconds || !may_continue(s, c->stanza->cluster, other))
		return false;
	if (other->newest != 0)
		return number_at(json_array_get(other->backups, 0), "timestamp", "stop") >= s->seconds;
	return strcmp(other->name, c->stanza->name) != 0 &&
		archive_times(other, &s->incomplete).last > archive_times(c->stanza, &s->incomplete).last;
}

/* A node that is behind applies many transactions in one commit, which has the time of the last.  Others may precede the target. */
static bool
stops_in_backlog(const struct candidate *c)
{
	return c->stop.position > c->position + 1 && c->stop.local_us - c->stop.time_us > SKEW_US;
}

/* The state of the best stanza of a cluster; its label is NULL if there is none */
static struct candidate
search_cluster(struct search *s, const char *cluster)
{
	struct candidate best = {0};
	uint64_t	known = 0;		/* sets of node IDs */
	uint64_t	examined = 0;
	struct candidate *all = NULL;
	struct candidate **end = &all;
	uint64_t	too_late = UINT64_MAX;	/* the first position that is known to be after the target */
	uint64_t	highest = 0;
	bool		witnessed = false;	/* some node was running throughout, and keeping up */
	int			members = 1;

	for (const struct stanza *stanza = s->stanzas; stanza != NULL; stanza = stanza->next)
	{
		struct candidate *c;

		if (strcmp(stanza->cluster, cluster) != 0)
			continue;
		known |= UINT64_C(1) << (stanza->node % 64);
		if ((c = examine_stanza(s, stanza)) == NULL)
			continue;
		if (c->stop.position != 0)
			too_late = MIN(too_late, c->stop.position);
		*end = c;
		end = &c->next;
	}
	for (const struct candidate *c = all; c != NULL; c = c->next)
	{
		/* The backup of a node with a slow clock can be younger than its date. */
		if (c->position >= too_late)
			continue;
		highest = MAX(highest, MIN(c->highest, too_late - 1));
		if (c->label == NULL)
			continue;
		examined |= UINT64_C(1) << (c->stanza->node % 64);
		witnessed |= c->reaches && !c->restarted && !stops_in_backlog(c);
		if ((s->only == NULL || strcmp(s->only, c->stanza->name) == 0) && is_better(c, &best))
			best = *c;
	}
	if (best.label == NULL)
		return best;
	best.next = NULL;
	check_clocks(s, &best, all);
	for (const char *p = best.stanza->members; *p != '\0'; p++)
		members += *p == '\t';
	best.older |= !best.unplaced && best.position < highest;
	if (best.reaches && !witnessed && (examined != known || __builtin_popcountll(examined) < members))
	{
		warning("node %u may have been down or behind at that time, and not all other nodes have an earlier backup", best.stanza->node);
		best.uncertain = true;
	}
	for (const struct stanza *other = s->stanzas; other != NULL; other = other->next)
	{
		if (!went_on(s, &best, other))
			continue;
		warning("cluster %s may have gone on in stanza %s, which has no backup from before that time", cluster, other->name);
		best.uncertain = true;
	}
	return best;
}

enum mtm_exit
backup_search(const struct invocation *inv, struct search *s)
{
	const char *time = inv->argument[0];
	struct candidate **end = &s->found;

	s->pgbin = option_text(inv, OPT_PGBIN, NULL);
	s->only = option_text(inv, OPT_STANZA, NULL);
	s->is_latest = strcmp(time, "latest") == 0;
	if (!target_time_parse(s->is_latest ? "9999-01-01 00:00:00+00" : time, &s->target_us))
		return fail(MTM_EXIT_USAGE, "\"%s\" is not \"latest\" or a time with an offset from UTC, such as \"2026-12-30 12:00:00+01\"", time);
	s->seconds = s->target_us / SECOND_US;
	s->stanzas = repository_stanzas(NULL, &s->incomplete);
	for (const struct stanza *stanza = s->stanzas; stanza != NULL; stanza = stanza->next)
	{
		struct candidate best;

		/* once for each cluster, because the positions of different ones cannot be compared */
		if ((stanza->next != NULL && strcmp(stanza->next->cluster, stanza->cluster) == 0) ||
			strcmp(stanza->cluster, option_text(inv, OPT_BACKUP_CLUSTER, stanza->cluster)) != 0)
			continue;
		best = search_cluster(s, stanza->cluster);
		if (best.label == NULL)
			continue;
		*end = memcpy(text_alloc(sizeof(best)), &best, sizeof(best));
		end = &(*end)->next;
	}
	if (s->found != NULL)
		return MTM_EXIT_OK;
	return s->incomplete ? fail(MTM_EXIT_CONFIG, "could not read the repository; it may well contain a suitable backup") :
		fail(MTM_EXIT_CONFIG, "%s has no backup that can be restored to \"%s\"; see \"pgbackrest info\"", s->only ? "that stanza" : "the repository", time);
}

bool
backup_is_exact(const struct search *s, const struct candidate *c)
{
	const bool	ends_early = !c->reaches && !s->is_latest;

	if (c->older)
		warning("stanza %s restores an older state, because later transactions are archived only after a gap%s", c->stanza->name,
				s->only ? " or in other stanzas" : "");
	else if (ends_early)
		warning("stanza %s has no transaction after that time, so it restores all that was archived", c->stanza->name);
	if (c->damaged)
		warning("backup %s of stanza %s has pages with wrong checksums", c->label, c->stanza->name);
	return !c->older && !ends_early && !c->damaged && !c->uncertain;
}

/* Options for pgBackRest.  PostgreSQL would compare a time with the node's own clock. */
static const char *
target_options(const struct search *s, const struct candidate *c)
{
	if (!c->reaches)
		return "";
	if (c->last.local_us <= s->target_us && c->stop.local_us > s->target_us)
		return text_format(" --type=time --target='%s' --target-action=promote", target_time_text(s->target_us));
	return text_format(" --type=lsn --target=%X/%X --target-exclusive --target-action=promote", (unsigned) (c->stop.lsn >> 32), (unsigned) c->stop.lsn);
}

enum mtm_exit
run_backup_find(const struct invocation *inv)
{
	static const char *const columns[] = {"stanza", "backup", "last_commit", "command"};
	struct table *t = table_new(4, columns);
	struct search s = {0};
	bool		reached = false;
	enum mtm_exit rc = backup_search(inv, &s);

	if (rc != MTM_EXIT_OK)
		return rc;
	for (const struct candidate *c = s.found; c != NULL; c = c->next)
	{
		struct cell *row = table_row(t);

		row[0] = cell_text(c->stanza->name);
		row[1] = cell_text(c->label);
		if (c->last.lsn != 0)
			row[2] = cell_text(target_time_text(c->last.time_us));
		row[3] = cell_text(text_format("pgbackrest --stanza=%s%s --set=%s%s restore", c->stanza->name,
									   c->stanza->repo > 1 ? text_format(" --repo=%d", c->stanza->repo) : "", text_command_word(c->label),
									   target_options(&s, c)));
		reached |= backup_is_exact(&s, c);
	}
	table_print(stdout, t, table_format_of(inv));
	if (s.incomplete)
		return fail(MTM_EXIT_CONFIG, "some stanzas could not be read, and might restore a later state");
	return reached ? MTM_EXIT_OK : MTM_EXIT_DEGRADED;
}
