/*-------------------------------------------------------------------------
 *
 * data_unknown_files.c
 *		Unknown files in the directories that the server manages (D4).
 *
 * Such a file cannot be deleted, because it may be the user's.  Nor can it stay:
 * recovery fails on a plain file in pg_tblspc, for example, and a state file of a
 * release that we do not know must not be mixed with another server's data.
 *
 *-------------------------------------------------------------------------
 */
#include "data_directory.h"

#include <regex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "../base/files.h"

/* What PostgreSQL and the extension create in DATA_STATE_DIRECTORIES; checked by tests/lint/state_files.t */
static const char known_pattern[] =
	"^(pg_(commit_ts|notify|serial|subtrans|xact)/([0-9A-F]{4,6}|[0-9A-F]{15})"
	"|pg_multixact/(members|offsets)(/([0-9A-F]{4,6}|[0-9A-F]{15}))?"
	"|pg_twophase/([0-9A-F]{8}){1,2}"
	"|pg_dynshmem/mmap[.][0-9]+"
	"|pg_snapshots/[0-9A-F]{8}-[0-9A-F]{8}-[0-9]+([.]tmp)?"
	"|pg_stat(_tmp)?/(pgstat|pg_stat_statements|pgss_query_texts|multimaster_unconfirmed)([.]stat)?([.]tmp)?"
	"|pg_logical/(replorigin_checkpoint([.]tmp)?|multimaster_(anchor|node([.]new)?)|mappings(/map-[-_0-9A-Fa-f]+)?"
	"|snapshots(/[-0-9A-F]+[.]snap([.][0-9]+[.]tmp)?)?)"
	"|pg_replslot/[a-z0-9_]+([.]tmp)?(/((state|multimaster)([.]tmp)?|xid-[^/]*[.]spill))?"
	"|pg_multimaster/((addresses|clock|comparisons|copied_from|divergence|epoch|failures|former|node|node_rules|renewal|runs|service|settings|verifier)([.]new)?"
	"|log([.]next)?(/([0-9a-f]{16}[.](seg|spare)|(mark|vote|prepare)([.]new)?))?)"
	"|pg_multimaster/new_database[.][0-9]+([.]new)?"
	"|pg_multimaster/backup([.](lock|log|mtm-new|archived([.]mtm-new)?|conf(/.*)?))?"
	"|base/pgsql_tmp/pgsql_tmp.*"
	"|pg_wal/(archive_status/[^/]*[.](ready|done)|summaries/([0-9A-F]{40}|temp)[.]summary))$";

struct search
{
	const char *dir;
	regex_t		state;			/* below one of DATA_STATE_DIRECTORIES */
	regex_t		known;
	regex_t		no_file;		/* the server expects a directory here */
	struct text_list found;
};

static void
compile(regex_t *regex, const char *pattern)
{
	if (regcomp(regex, pattern, REG_EXTENDED | REG_NOSUB) != 0)
		exit(fail(MTM_EXIT_INTERNAL, "out of memory"));
}

static bool
matches(const regex_t *regex, const char *path)
{
	return regexec(regex, path, 0, NULL, 0) == 0;
}

static bool
is_stray(const struct search *s, const char *path)
{
	struct stat st;

	if (matches(&s->no_file, path) && stat(text_format("%s/%s", s->dir, path), &st) == 0 && !S_ISDIR(st.st_mode))
		return true;
	return matches(&s->state, path) && !matches(&s->known, path) && data_is_own(path);
}

/* below: "" or a relative path that ends with a slash */
static bool
search_below(struct search *s, const char *below)
{
	const char **name = directory_names(text_format("%s/%s", s->dir, below));

	for (; name != NULL && *name != NULL; name++)
	{
		const char *path = text_format("%s%s", below, *name);

		if (is_stray(s, path))
			text_list_add(&s->found, path);
		else if (data_is_directory(s->dir, path) && data_is_own(path) && !search_below(s, text_format("%s/", path)))
			return false;
	}
	return name != NULL;
}

const char **
data_strays(const char *dir)
{
	struct search s = {.dir = dir};
	bool		ok;

	compile(&s.state, "^(" DATA_STATE_DIRECTORIES ")/");
	compile(&s.known, known_pattern);
	compile(&s.no_file, "^(base/[0-9]+|pg_(tblspc|replslot)/[^/]+)$");
	ok = search_below(&s, "");
	regfree(&s.state);
	regfree(&s.known);
	regfree(&s.no_file);
	text_list_add(&s.found, NULL);
	return ok ? s.found.item : NULL;
}

bool
data_move(const char *dir, const char *path, const char *target)
{
	const char *to = text_format("%s/%s", target, path);

	for (const char *slash = to + strlen(target); slash != NULL; slash = strchr(slash + 1, '/'))
		if (!directory_make(text_format("%.*s", (int) (slash - to), to)))
			return false;
	return path_move(text_format("%s/%s", dir, path), to);
}

bool
data_move_strays(const char *dir, const char *target)
{
	const char **path = data_strays(dir);

	for (; path != NULL && *path != NULL; path++)
		if (!data_move(dir, *path, target))
			return false;
	return path != NULL;
}
