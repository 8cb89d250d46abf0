/*-------------------------------------------------------------------------
 *
 * profile.c
 *		Compares the profiles of two servers (profile_queries.h).
 *
 * Every way of creating or joining a cluster uses this, and so does the monitor.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "port/pg_bitutils.h"

#include "base/peer/peer.h"
#include "match_private.h"

const char *const mtm_profile_settings = "SELECT set_config('jit', 'off', false), set_config('quote_all_identifiers', 'off', false)";

typedef struct Aspect
{
	const char *classes;		/* of facts */
	const char *name;
	const char *remedy;
} Aspect;

/* In the order of MtmAspect */
static const Aspect all_aspects[] = {
	{"{platform}", "a different PostgreSQL version or architecture",
	"Use the same major version of PostgreSQL, build options and CPU architecture for all nodes."},
	{"{locale}", "a different encoding or locale",
	"Create the databases with the same ENCODING, LOCALE_PROVIDER, LC_COLLATE, LC_CTYPE and ICU_LOCALE."},
	{"{collation}", "different collation behavior",
	"Install the same versions of the C library, its locales and ICU on all nodes."},
	{"{role,membership}", "different roles",
	"Create, alter or drop these roles on the server where they are wrong.  \"pg_dumpall --roles-only\" prints their definitions."},
	{"{extension}", "different extensions",
	"Create, update or drop these extensions on the server where they are wrong."},
	{"{database}", "a different database owner, settings or privileges",
	"Run the ALTER, GRANT or REVOKE command that sets the right value on the server where it is wrong."},
};

StaticAssertDecl(MTM_ASPECT_ALL + 1 == 1 << lengthof(all_aspects), "every aspect needs an entry");

static const Aspect *
find_aspect(MtmAspect aspect)
{
	Assert(pg_popcount32(aspect) == 1);
	return &all_aspects[pg_rightmost_one_pos32(aspect)];
}

const char *
mtm_aspect_name(MtmAspect aspect)
{
	return find_aspect(aspect)->name;
}

const char *
mtm_aspect_remedy(MtmAspect aspect)
{
	return find_aspect(aspect)->remedy;
}

MtmProfile
mtm_profile_read(MtmRemote *conn, const char *who)
{
	const char *query;

	(void) mtm_remote_ask(conn, who, mtm_profile_settings, 0, NULL);
	query = mtm_remote_ask(conn, who, MTM_PROFILE_GENERATOR, 0, NULL);
	return (MtmProfile) {who, mtm_remote_ask(conn, who, query, 0, NULL)};
}

char *
mtm_profile_differences(MtmProfile a, MtmProfile b, MtmAspect aspect)
{
	const char *params[] = {a.facts, b.facts, a.who, b.who, find_aspect(aspect)->classes};
	List	   *result;

	if (strcmp(a.facts, b.facts) == 0)
		return NULL;
	result = mtm_match_query(MTM_PROFILE_DIFFERENCES("class = ANY ($5::text[])"), lengthof(params), params);
	return result != NIL ? linitial(result) : NULL;
}

void
mtm_profile_require(MtmProfile newcomer, MtmProfile member, int aspects)
{
	for (int aspect = 1; aspect <= aspects; aspect <<= 1)
	{
		char	   *differences = (aspects & aspect) ? mtm_profile_differences(newcomer, member, aspect) : NULL;

		if (differences != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("%s has %s than %s", newcomer.who, mtm_aspect_name(aspect), member.who),
					 errdetail("%c%s.", pg_ascii_toupper(differences[0]), differences + 1),
					 errhint("%s", mtm_aspect_remedy(aspect))));
	}
}
