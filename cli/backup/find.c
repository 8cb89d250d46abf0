/*-------------------------------------------------------------------------
 *
 * find.c
 *		mtm backup find: the backup that restores the cluster to a given time.
 *
 * The stanza of a node that was down or behind restores without an error, but to an
 * older state.  So we read from each stanza's WAL which position in the commit order
 * recovery would reach (see base/node/position.c in the extension), and choose the
 * highest.  This needs only the repository, since the cluster may be lost.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <fnmatch.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/table.h"
#include "../base/text.h"
#include "../server/sandbox.h"

#define CLUSTER_LEN		12		/* of "mtm-1a2b3c4d", with which a stanza's name begins */
#define SEGMENT_LEN		24		/* of a WAL file's name */
#define STAMP_LEN		26		/* of a time in pg_waldump's format, which sorts as text */
#define FIRST_NOTE_ORIGIN 65533

struct search
{
	time_t		seconds;
	const char *stamp;			/* the same, exactly and in UTC */
	const char *pgbin;			/* or NULL */
	const char *scratch;
	uint64_t	highest;		/* position at the target in this cluster, even beyond a gap */
	bool		failed;			/* an error was printed */
};

struct candidate
{
	const char *stanza;
	const char *label;			/* of its last backup before the target, or NULL */
	const char *first_segment;
	const char *last_segment;	/* that the backup needs to become consistent */
	unsigned long origin;
	uint64_t	base;			/* position when that backup began */
	uint64_t	position;		/* at the target */
	char		last_commit[STAMP_LEN + 1];
	bool		reaches;		/* has a later transaction, at which recovery can stop */
};

/* What a segment has, relative to the target */
enum content
{
	NO_COMMIT, EARLIER_COMMIT, LATER_COMMIT
};

static bool
parse_time(const char *text, struct search *s)
{
	struct tm	tm = {0};
	const char *rest = strptime(text, strchr(text, 'T') ? "%Y-%m-%dT%H:%M:%S" : "%Y-%m-%d %H:%M:%S", &tm);
	const char *fraction = "";
	char		utc[32];
	int			day = tm.tm_mday;

	if (rest != NULL && *rest == '.')
	{
		fraction = text_format("%.*s", (int) strspn(rest + 1, "0123456789"), rest + 1);
		rest += 1 + strlen(fraction);
	}
	s->seconds = timegm(&tm);
	if (rest == NULL || tm.tm_mday != day || (rest = strptime(rest, "%z", &tm)) == NULL || *rest != '\0')
		return false;
	s->seconds -= tm.tm_gmtoff;
	strftime(utc, sizeof(utc), "%Y-%m-%d %H:%M:%S", gmtime_r(&s->seconds, &tm));
	s->stamp = text_format("%s.%.6s", utc, text_format("%s000000", fraction));
	return true;
}

/* The output of a shell command, which can be too long for process_capture() */
static struct text_list
lines_of(struct search *s, const char *command)
{
	FILE	   *in = s->failed ? NULL : popen(command, "r");
	struct text_list lines = {0};
	char	   *line = NULL;
	size_t		size = 0;

	while (in != NULL && getline(&line, &size, in) > 0)
		text_list_add(&lines, text_format("%.*s", (int) strcspn(line, "\n"), line));
	free(line);
	if (!s->failed && (in == NULL || pclose(in) != 0))
	{
		fail(MTM_EXIT_CONFIG, "could not read the repository with: %s", command);
		s->failed = true;
	}
	return lines;
}

/* What follows the first occurrence of key, or "" */
static const char *
after(const char *text, const char *key)
{
	const char *found = strstr(text, key);

	return found ? found + strlen(key) : "";
}

/* pgBackRest prints one line, with the backups in order and their keys sorted */
static void
choose_backup(struct search *s, struct candidate *c)
{
	struct text_list info = lines_of(s, text_format("pgbackrest --log-level-console=off --stanza=%s --output=json info", text_shell_word(c->stanza)));
	const char *backup = info.n > 0 ? info.item[0] : "";

	while (*(backup = after(backup, "\"mtm-origin\":\"")) != '\0' &&
		   strtoll(after(after(backup, "\"timestamp\":{"), "\"stop\":"), NULL, 10) < s->seconds)
	{
		const char *label = after(backup, "\"label\":\"");

		c->label = text_format("%.*s", (int) strcspn(label, "\""), label);
		c->origin = strtoul(backup, NULL, 10);
		c->base = strtoull(after(backup, "\"mtm-position\":\""), NULL, 10);
		c->first_segment = after(backup, "\"archive\":{\"start\":\"");
		c->last_segment = after(c->first_segment, "\"stop\":\"");
	}
}

static const char *
waldump_program(struct search *s, int version)
{
	const char *places[] = {s->pgbin, getenv("PGBIN"), text_format("/usr/lib/postgresql/%d/bin", version), text_format("/usr/pgsql-%d/bin", version)};

	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
		if (places[i] != NULL && path_exists(text_format("%s/pg_waldump", places[i])) && pgbin_major(places[i]) == version)
			return text_format("%s/pg_waldump", places[i]);
	fail(MTM_EXIT_CONFIG, "pg_waldump of PostgreSQL %d was not found; specify its directory with --pgbin", version);
	s->failed = true;
	return "";
}

/* A segment's size, then its records.  path is "VERSION-N/DIRECTORY/SEGMENT-CHECKSUM[.COMPRESSION]". */
static struct text_list
dump_segment(struct search *s, const struct candidate *c, const char *path)
{
	const char *suffix = after(path, ".");
	const char *expand = strcmp(suffix, "gz") == 0 ? "gzip -dc" : strcmp(suffix, "lz4") == 0 ? "lz4 -dc" :
		strcmp(suffix, "zst") == 0 ? "zstd -dc" : strcmp(suffix, "bz2") == 0 ? "bzip2 -dc" : "cat";
	const char *file = text_shell_word(text_format("%s/%.*s", s->scratch, SEGMENT_LEN, strrchr(path, '/') + 1));

	/* pg_waldump fails at a record that continues in the next segment */
	return lines_of(s, text_format("f=%s; pgbackrest repo-get %s > \"$f.in\" && %s < \"$f.in\" > \"$f\" && wc -c < \"$f\" &&"
								   " { LC_ALL=C TZ=UTC %s -r Transaction -r ReplicationOrigin \"$f\" 2> /dev/null; rm \"$f\" \"$f.in\"; }",
								   file, text_shell_word(text_format("archive/%s/%s", c->stanza, path)), expand,
								   text_shell_word(waldump_program(s, atoi(path)))));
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

/* Advances the candidate over a segment's transactions up to the target.  *placed: one of them had a position. */
static enum content
read_segment(struct search *s, struct candidate *c, const char *path, bool *placed)
{
	struct text_block *mark = text_mark();
	struct text_list records = dump_segment(s, c, path);
	enum content content = NO_COMMIT;
	uint64_t	position = 0;

	for (int i = 1; i < records.n && content != LATER_COMMIT; i++)
	{
		const char *record = after(records.item[i], "desc: ");
		const char *zone = strstr(record, " UTC");
		uint64_t	carried = position_of(c, record);

		position = carried > position ? carried : position;
		if ((strncmp(record, "COMMIT", 6) != 0 && strncmp(record, "ABORT", 5) != 0) || zone == NULL || zone - record < STAMP_LEN)
			continue;
		content = strncmp(zone - STAMP_LEN, s->stamp, STAMP_LEN) > 0 ? LATER_COMMIT : EARLIER_COMMIT;
		if (content == LATER_COMMIT || record[0] == 'A')
			continue;
		*placed |= position != 0 || c->origin == 0; /* an asynchronous cluster has no positions */
		c->position = position > c->position ? position : c->position;
		if (strncmp(zone - STAMP_LEN, c->last_commit, STAMP_LEN) > 0)
			memcpy(c->last_commit, zone - STAMP_LEN, STAMP_LEN);
	}
	text_release(mark);
	return content;
}

/* Advances the candidate as recovery from these segments would */
static void
replay(struct search *s, struct candidate *c, struct text_list segments)
{
	bool		placed = false;
	int			low = 0;
	int			last = segments.n - 1;

	/* Binary search for the segment in which recovery stops.  Those without a commit give no direction. */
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
		{
			c->reaches = true;
			last = next - 1;
		}
	}
	for (placed = false; last >= 0 && !placed && !s->failed; last--)
		(void) read_segment(s, c, segments.item[last], &placed);
	if (c->position == 0)
		c->position = c->base;
	s->highest = c->position > s->highest ? c->position : s->highest;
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
	struct text_list files = lines_of(s, text_format("pgbackrest --recurse --sort=asc repo-ls archive/%s", text_shell_word(c->stanza)));
	struct text_list segments = {0};
	struct text_list usable;
	struct candidate ignoring_gaps = *c;
	const char *missing;
	bool		consistent;

	for (int i = 0; i < files.n; i++)
		if (fnmatch("*/*/[0-9A-F]*-*", files.item[i], FNM_PATHNAME) == 0 && strstr(files.item[i], ".tmp") == NULL &&
			strncmp(strrchr(files.item[i], '/') + 1, c->first_segment, SEGMENT_LEN) >= 0)
			text_list_add(&segments, files.item[i]);
	usable = segments;
	missing = cut_at_gap(s, c, &usable);
	consistent = strncmp(missing, c->last_segment, SEGMENT_LEN) > 0;
	replay(s, c, usable);
	if (!s->failed && (!consistent || (!c->reaches && usable.n < segments.n)))
	{
		warning("stanza %s lacks WAL file %s, and cannot be restored beyond it", c->stanza, missing);
		replay(s, &ignoring_gaps, segments);
	}
	return consistent;
}

static bool
is_better(const struct candidate *a, const struct candidate *b)
{
	if (a->position != b->position)
		return a->position > b->position;
	return a->reaches != b->reaches ? a->reaches : strcmp(a->last_commit, b->last_commit) >= 0;
}

static void
add_result(struct table *t, const struct search *s, const struct candidate *c)
{
	struct cell *row = table_row(t);

	row[0] = cell_text(c->stanza);
	row[1] = cell_text(c->label);
	if (c->last_commit[0] != '\0')
		row[2] = cell_text(text_format("%s+00", c->last_commit));
	row[3] = cell_text(text_format("pgbackrest --stanza=%s --set=%s%s restore", text_command_word(c->stanza), text_command_word(c->label),
								   c->reaches ? text_format(" --type=time --target='%s+00' --target-action=promote", s->stamp) : ""));
	if (c->position < s->highest)
		warning("the command for stanza %s restores an older state, because later transactions are archived only after a gap", c->stanza);
	else if (!c->reaches)
		warning("stanza %s has no transaction after that time, so its command restores all that was archived", c->stanza);
}

enum mtm_exit
run_backup_find(const struct invocation *inv)
{
	static const char *const columns[] = {"stanza", "backup", "last_commit", "command"};
	const char *temp = getenv("TMPDIR");
	struct table *t = table_new(4, columns);
	struct search s = {.pgbin = option_text(inv, OPT_PGBIN, NULL)};
	struct candidate best = {0};
	struct text_list stanzas;
	bool		reached = false;

	if (!parse_time(inv->argument[0], &s))
		return fail(MTM_EXIT_USAGE, "\"%s\" is not a time with an offset from UTC, such as \"2026-12-30 12:00:00+01\"", inv->argument[0]);
	if ((s.scratch = mkdtemp(text_format("%s/mtm-wal.XXXXXX", temp ? temp : "/tmp"))) == NULL)
		return fail(MTM_EXIT_CONFIG, "could not create a temporary directory; check TMPDIR");
	stanzas = lines_of(&s, "pgbackrest --sort=asc --filter='^mtm-[0-9a-f]{8}-node' repo-ls backup");
	for (int i = 0; i < stanzas.n && !s.failed; i++)
	{
		struct candidate c = {.stanza = stanzas.item[i]};

		if (i > 0 && strncmp(c.stanza, stanzas.item[i - 1], CLUSTER_LEN) != 0)
			s.highest = 0;
		choose_backup(&s, &c);
		if (c.label != NULL && examine_archive(&s, &c) && is_better(&c, &best))
			best = c;
		/* the positions of different clusters cannot be compared */
		if (!s.failed && best.label != NULL && (i + 1 == stanzas.n || strncmp(c.stanza, stanzas.item[i + 1], CLUSTER_LEN) != 0))
		{
			add_result(t, &s, &best);
			reached |= best.reaches && best.position == s.highest;
			best = (struct candidate) {0};
		}
	}
	if (!path_remove(s.scratch) || s.failed)
		return MTM_EXIT_CONFIG;
	if (t->nrows == 0)
		return fail(MTM_EXIT_CONFIG, "the repository has no backup that mtm finished before %s UTC; see \"pgbackrest info\"", s.stamp);
	table_print(stdout, t, table_format_of(inv));
	return reached ? MTM_EXIT_OK : MTM_EXIT_DEGRADED;
}
