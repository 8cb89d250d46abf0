/*-------------------------------------------------------------------------
 *
 * restore_plan.c
 *		Decides what to restore, and whether that is safe.  Nothing here changes anything.
 *
 *-------------------------------------------------------------------------
 */
#include "restore.h"

#include <libgen.h>
#include <string.h>
#include <unistd.h>

#include "../base/confirm.h"
#include "../base/files.h"
#include "../server/connection.h"
#include "../server/conninfo.h"

enum mtm_exit
restore_check_gone(const struct restore *r, const char *cluster, const char *members)
{
	static struct text_list silent; /* many stanzas list the same members */
	struct text_list isolated = {0};
	char	   *rest = text_copy(members);

	if (r->scratch || NOTED(r, "snapshot") || option_overrides(r->inv, OPT_BESIDE_CLUSTER))
		return MTM_EXIT_OK;
	while (rest != NULL)
	{
		const char *member = strsep(&rest, "\t");
		const char *error;
		PGconn	   *conn;

		if (*member == '\0' || text_list_has(&silent, conninfo_without_secrets(member)))
			continue;
		if (member_may_accept_writes(member, cluster, &isolated, &conn, &error))
		{
			fail(MTM_EXIT_REFUSED, "cluster %s may still accept writes at \"%s\": %s", cluster, conninfo_to_show(member),
				 conn ? "the node is running" : error);
			hint("Stop all its nodes. To recover only some data, use --scratch; to rehearse a restore, use --allow-online.");
			PQfinish(conn);
			return MTM_EXIT_REFUSED;
		}
		if (conn == NULL)
			text_list_add(&silent, conninfo_without_secrets(member));
		PQfinish(conn);
	}
	return MTM_EXIT_OK;
}

/* Had a cluster of the same descent replaced this one at the target?  Beside a test restore, the original goes on. */
static bool
is_replaced(const struct candidate *c, const struct candidate *other)
{
	for (; other != NULL && !c->reaches; other = other->next)
	{
		const char *ancestors = other->stanza->ancestors;
		const char *began = strrchr(ancestors, '@');

		if (other != c && began != NULL && c->active <= strtoll(began + 1, NULL, 10) &&
			(succeeded_at(ancestors, c->stanza->cluster) != 0 || strncmp(ancestors, c->stanza->ancestors, strlen(c->stanza->cluster)) == 0))
			return true;
	}
	return false;
}

static const struct candidate *
choose_cluster(const struct search *s)
{
	const struct candidate *chosen = NULL;
	int			n = 0;

	for (const struct candidate *c = s->found; c != NULL; c = c->next)
		if (!is_replaced(c, s->found) && n++ == 0)
			chosen = c;
	if (n == 1)
		return chosen;
	fail(MTM_EXIT_REFUSED, "the repository has several clusters for that time");
	for (const struct candidate *c = s->found; c != NULL; c = c->next)
		hint("Use --cluster %s for backup %s, last commit %s. %s", c->stanza->cluster, c->label,
			 c->last.lsn != 0 ? target_time_text(c->last.time_us) : "before it", c->stanza->members);
	return NULL;
}

/* A tablespace keeps its location if that is free.  Returns options for pgBackRest. */
static const char *
place_tablespaces(const struct restore *r, const json_t *tablespaces)
{
	const char *options = "";
	const json_t *t;

	for (size_t i = 0; (t = json_array_get(tablespaces, i)) != NULL; i++)
	{
		const char *path = text_at(t, "destination", NULL);
		const bool	is_free = path_exists(path) ? directory_is_empty(path) && access(path, W_OK) == 0 :
			access(dirname(text_copy(path)), W_OK) == 0;

		if (r->scratch || !is_free)
			path = text_format("%s/tablespace_%lld", r->s.side, number_at(t, "oid", NULL));
		progress("tablespace \"%s\" will be in %s", text_at(t, "name", NULL), path);
		options = text_format("%s --tablespace-map=%lld=%s", options, number_at(t, "oid", NULL), text_shell_word(path));
	}
	return options;
}

/* Returns false if the backup's description cannot be read */
static bool
describe(struct restore *r, const struct candidate *c)
{
	bool		failed = false;
	const char *source = text_format("--stanza=%s --repo=%d", c->stanza->name, c->stanza->repo);
	const json_t *info = repository_ask(text_format("%s --set=%s info", source, text_shell_word(c->label)), &failed);
	const json_t *backup = json_array_get(json_object_get(json_array_get(info, 0), "backup"), 0);

	progress("backup %s of stanza %s in repository %d (%lld MB) will be restored into %s", c->label, c->stanza->name, c->stanza->repo,
			 number_at(backup, "info", "size") >> 20, r->s.dir);
	progress("the last commit will be %s%s", c->last.lsn != 0 ? text_format("that of %s", target_time_text(c->last.time_us)) : "the backup's",
			 c->reaches ? "" : ", where the archive ends");
	r->record = text_format("time = %s\nscratch = %d\ncluster = %s\nmajor = %d\nsource = %s\nset = %s%s\n",
							r->inv->argument[0], r->scratch, c->stanza->cluster, c->stanza->version, source,
							text_shell_word(c->label), place_tablespaces(r, json_object_get(backup, "tablespace")));
	if (c->reaches)
		r->record = text_format("%starget = %s\nlsn = %X/%X\n", r->record, target_time_text(c->stop.local_us - 1),
								(unsigned) (c->stop.lsn >> 32), (unsigned) c->stop.lsn);
	else
		r->record = text_format("%slast = %X/%X\n", r->record, (unsigned) (c->last.lsn >> 32), (unsigned) c->last.lsn);
	return backup != NULL;
}

enum mtm_exit
restore_plan(struct restore *r)
{
	struct search s = {0};
	enum mtm_exit rc = backup_search(r->inv, &s);
	const struct candidate *c;

	if (rc != MTM_EXIT_OK)
		return rc;
	if ((c = choose_cluster(&s)) == NULL)
		return MTM_EXIT_REFUSED;
	for (const struct stanza *other = s.stanzas; other != NULL; other = other->next)
	{
		/* only this cluster and its successors */
		if (strcmp(other->cluster, c->stanza->cluster) != 0 && succeeded_at(other->ancestors, c->stanza->cluster) == 0)
			continue;
		if ((rc = restore_check_gone(r, other->cluster, other->members)) != MTM_EXIT_OK)
			return rc;
	}
	if (!describe(r, c))
		return MTM_EXIT_CONFIG;
	if ((backup_is_exact(&s, c) && !s.incomplete) || option_overrides(r->inv, OPT_ALLOW_INCOMPLETE))
		return MTM_EXIT_OK;
	fail(MTM_EXIT_REFUSED, "this may be an older state than you asked for; remove the causes above, or accept it with --allow-incomplete");
	if (!c->reaches && !s.is_latest)
		hint("If the cluster is running, commit a transaction there, call pg_switch_wal(), and retry when that WAL has been archived.");
	return MTM_EXIT_REFUSED;
}
