/*-------------------------------------------------------------------------
 *
 * cluster_create_choices.c
 *		Decides what kind of cluster "mtm cluster create" makes, beyond what its options say.
 *
 * A restored backup or a promoted standby continues its former cluster.  The consistency level
 * and multimaster.standard are settings, which it still has.  Which databases were replicated is
 * stored in their labels, and mtm.init_cluster() removes those.  We therefore save the list in a
 * setting of the home until the databases have been added again, so that an interrupted command
 * can be repeated.  A database must allow connections while it is added, so those that did not are
 * saved too, and are closed again afterwards.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/connection.h"

#define ANSWER_MS	30000

/* An array of the policy for new databases, followed by the names */
#define INHERITED	"mtm.inherited_databases"
#define CLOSED		"mtm.closed_databases"

static const char inherited_query[] =
"SELECT coalesce(current_setting('" INHERITED "', true)::text[],"
" (SELECT CASE WHEN bool_or(label ~ '^replicated') THEN 'replicated' ELSE 'local' END"
"  || array_agg(datname::text ORDER BY datname) FILTER (WHERE datname <> current_database())"
"  FROM pg_database d JOIN pg_shseclabel ON objoid = d.oid AND provider = 'multimaster' AND label !~ 'dropped' HAVING count(*) > 0))";

/* Did "mtm cluster standardize" convert the former cluster, which has kept that level since? */
static const char was_standardized_query[] =
"SELECT 1 WHERE current_setting('" STANDARDIZED_SETTING "', true) = 'on' AND current_setting('multimaster.read_lease', true) <> '0'";

/* mtm.add_database() gives a database the home's level.  This yields the statements that restore a level of its own. */
#define OWN_LEVELS \
	"WITH s AS (SELECT datname, split_part(item, '=', 1) AS name, split_part(item, '=', 2) AS value" \
	"  FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) item" \
	"  WHERE setrole = 0 AND item ~ '^multimaster[.][a-z_]+=')" \
	" SELECT coalesce(string_agg(format('ALTER DATABASE %%I SET %%s = %%s', d.datname, home.name, coalesce(quote_literal(own.value), 'DEFAULT')), '; '), '')" \
	" FROM pg_database d JOIN s home ON home.datname = current_database() LEFT JOIN s own ON (own.datname, own.name) = (d.datname, home.name)" \
	" WHERE d.datname = ANY ((%s::text[])[2:]) AND own.value IS DISTINCT FROM home.value"

static bool
wants_standard(void)
{
	char		line[16];

	fputs("A standard cluster replicates all databases, and its locks and reads work across nodes as on one server.\n"
		  "Otherwise only one database is replicated, with relaxed consistency: applications must retry conflicts.\n", stderr);
	for (;;)
	{
		fputs("Create a standard cluster (recommended)? [Y/n] ", stderr);
		if (fgets(line, sizeof(line), stdin) == NULL || line[0] == 'n' || line[0] == 'N')
			return false;
		if (strchr("yY\n", line[0]) != NULL)
			return true;
	}
}

void
complete_choices(struct creation *c)
{
	const struct member *first = &c->member[0];
	const bool	has_chosen = c->choices.consistency != NULL || c->choices.all_databases;

	if (first->db != NULL && (c->nodes == 1 || c->joined))
		c->inherited = connection_value(first->db, c->joined ? "SELECT current_setting('" INHERITED "', true)" : inherited_query, 0, ANSWER_MS);
	if (c->joined || c->unreachable > 0)
		return;

	/* The copy may be older than the conversion.  Its level and databases need no change, but its own settings do. */
	if (c->inherited != NULL && connection_value(first->db, was_standardized_query, 0, ANSWER_MS) != NULL)
		c->choices.standard = true;

	/* A copy, or an earlier run of this command, has made the choice.  Only the former has labels and a cluster ID. */
	if (c->inherited == NULL && first->cluster_id == NULL && !has_chosen &&
		(cluster_is_standard(first->s.conn) || (c->may_ask && wants_standard())))
		c->choices = standard_choices;
}

void
tell_inheritance(const struct creation *c)
{
	const struct server home = {c->member[0].db, c->member[0].s.who};
	const char *array = c->inherited ? server_literal(&home, c->inherited) : NULL;
	const char *names;

	if (array == NULL)
		return;
	names = server_value(&home, text_format("SELECT concat_ws(' and ', nullif(array_to_string(ARRAY(SELECT format('\"%%s\"', unnest(a[2:]))), ', '), ''),"
											" CASE a[1] WHEN 'replicated' THEN 'new databases' END) FROM (SELECT %s::text[]) v (a)", array));
	if (names != NULL && names[0] != '\0')
		progress("like the %scluster that %s was copied from, the new one will also replicate %s",
				 c->choices.standard || cluster_is_standard(home.conn) ? "standard " : "", home.who, printable(names));
}

enum mtm_exit
save_inheritance(const struct creation *c)
{
	const struct server home = {c->member[0].db, c->member[0].s.who};

	if (c->nodes == 1 && !c->joined && c->member[0].cluster_id != NULL && record_ancestor(&home, c->member[0].cluster_id) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	if (c->inherited == NULL || c->joined)
		return MTM_EXIT_OK;
	return run_statements(&home, text_format("ALTER DATABASE %s SET " INHERITED " = %s", server_name(&home, c->database),
											 server_literal(&home, c->inherited)));
}

/* Lets the inherited databases be connected to.  *undo is a list of statements, which may be empty. */
static enum mtm_exit
open_databases(const struct server *home, const char *array, const char **undo)
{
	const char *closed = server_value(home, text_format(
		"SELECT ARRAY(SELECT datname FROM pg_database WHERE datname = ANY ((%s::text[])[2:])"
		" AND (NOT datallowconn OR datname = ANY (nullif(current_setting('" CLOSED "', true), '')::text[])))", array));
	const char *each = "SELECT string_agg(format('ALTER DATABASE %I ALLOW_CONNECTIONS %s;', name, '";
	const char *database = server_name(home, PQdb(home->conn));
	const char *open;

	*undo = "";
	if (closed == NULL || strcmp(closed, "{}") == 0)
		return closed ? MTM_EXIT_OK : MTM_EXIT_INTERNAL;
	closed = server_literal(home, closed);
	open = server_value(home, text_format("%strue'), '') FROM unnest(%s::text[]) name", each, closed));
	*undo = server_value(home, text_format("%sfalse'), '') FROM unnest(%s::text[]) name", each, closed));
	if (open == NULL || *undo == NULL)
		return MTM_EXIT_INTERNAL;

	/* separately, because the home is replicated already and the others are not */
	if (run_statements(home, text_format("ALTER DATABASE %s SET " CLOSED " = %s", database, closed)) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	return run_statements(home, open);
}

enum mtm_exit
inherit_databases(const struct creation *c)
{
	const struct server home = {c->member[0].db, c->member[0].s.who};
	const char *array = c->inherited ? server_literal(&home, c->inherited) : NULL;
	const char *levels = array ? server_value(&home, text_format(OWN_LEVELS, array)) : NULL;
	const char *close_again = NULL;
	enum mtm_exit rc = MTM_EXIT_INTERNAL;

	if (array == NULL)
		return MTM_EXIT_OK;
	progress("adding the databases of the former cluster");

	/* One transaction.  Each call logs in to template1 as a check, so that must be the last to be locked. */
	if (levels != NULL && (rc = open_databases(&home, array, &close_again)) == MTM_EXIT_OK)
		rc = run_statements(&home, text_format(
			"SET LOCAL client_min_messages = warning; SELECT mtm.set_new_databases((%1$s::text[])[1]);"
			" SELECT mtm.add_database(datname, force => true) FROM pg_database WHERE datname = ANY ((%1$s::text[])[2:])"
			" ORDER BY datname = 'template1'; %2$s; %4$s;"
			" ALTER DATABASE %3$s RESET " CLOSED "; ALTER DATABASE %3$s RESET " INHERITED,
			array, levels, server_name(&home, c->database), close_again));
	if (rc == MTM_EXIT_OK)
		return rc;
	(void) run_statements(&home, close_again);
	hint("The cluster exists, but replicates only its home. Remove the cause, and run the command again.");
	return rc;
}
