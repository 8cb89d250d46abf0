/*-------------------------------------------------------------------------
 *
 * survey.c
 *		Compares this node with the other online nodes, and words the results.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/snapmgr.h"

#include "admin/major_upgrade/major.h"
#include "base/peer/peer.h"
#include "match_private.h"

#define ANSWER_TIMEOUT_S	10
#define MAX_LAG_US			USECS_PER_SEC

/* The collations that deviate on a node, and how; "" if none does */
#define DEVIATION_QUERY \
	"SELECT coalesce(string_agg(d, '; ' ORDER BY d COLLATE \"C\"), '') FROM " MTM_LISTED_COLLATIONS " l," \
	" concat(collid::regcollation, ' ', indexed) d WHERE indexed <> expected"

typedef struct Answer
{
	MtmProfile	profile;
	const char *deviation;		/* NULL if the node did not answer */
	int			major_version;
} Answer;

static void
copy_clipped(char *to, const char *from, int size)
{
	int			length = strlen(from);

	if (length < size)
		strlcpy(to, from, size);
	else
		snprintf(to, size, "%.*s...", pg_mbcliplen(from, length, size - (int) sizeof("...")), from);
}

/* "certain" means that concurrent DDL cannot be the cause */
static void
add_mismatch(MtmSurvey *survey, int node, bool certain, const char *problem, const char *remedy)
{
	MtmMismatch *mismatch = palloc0(sizeof(MtmMismatch));

	mismatch->node = node;
	mismatch->database = MyDatabaseId;
	mismatch->confirmed = certain;
	copy_clipped(mismatch->problem, problem, sizeof(mismatch->problem));
	copy_clipped(mismatch->remedy, remedy, sizeof(mismatch->remedy));
	survey->mismatches = lappend(survey->mismatches, mismatch);
}

/* A node that hangs must not hold up the check of the others */
static void
ask_node(const MtmMemberStatus *member, Answer *answer)
{
	char	   *error;
	MtmRemote  *conn = mtm_remote_open((MtmRemoteOptions) {.member = member->id,.timeout_s = ANSWER_TIMEOUT_S}, &error);
	const char *query;

	if (conn == NULL)
		return;
	answer->major_version = PQserverVersion(mtm_remote_conn(conn)) / 10000;
	if (mtm_remote_query(conn, mtm_profile_settings, 0, NULL, &error) != NULL &&
		(query = mtm_remote_query(conn, MTM_PROFILE_GENERATOR, 0, NULL, &error)) != NULL &&
		(answer->profile.facts = mtm_remote_query(conn, query, 0, NULL, &error)) != NULL)
		answer->deviation = mtm_remote_query(conn, DEVIATION_QUERY, 0, NULL, &error);
	mtm_remote_close(conn);
}

static void
compare_node(MtmSurvey *survey, const MtmMemberStatus *member, const Answer *theirs, const Answer *mine, bool lagging)
{
	for (int aspect = 1; aspect < MTM_ASPECT_ALL; aspect <<= 1)
	{
		char	   *differences = mtm_profile_differences(theirs->profile, mine->profile, aspect);
		const char *remedy = mtm_aspect_remedy(aspect);
		bool		certain = (aspect & (MTM_ASPECT_PLATFORM | MTM_ASPECT_LOCALE | MTM_ASPECT_COLLATIONS)) != 0;

		if (differences == NULL)
			continue;
		/* built-in roles and privileges differ between major versions */
		if (theirs->major_version != PG_MAJORVERSION_NUM && mtm_major_is_upgrading() &&
			aspect != MTM_ASPECT_LOCALE && aspect != MTM_ASPECT_COLLATIONS)
			continue;
		if (lagging && !certain)
		{
			survey->incomplete = true;
			continue;
		}
		if (aspect == MTM_ASPECT_PLATFORM || aspect == MTM_ASPECT_LOCALE)
			remedy = "Write on only one of these nodes, and replace the other with a copy of it on a machine of the same architecture.";
		else if (aspect == MTM_ASPECT_COLLATIONS && theirs->deviation[0] == '\0' && mine->deviation[0] == '\0')
			remedy = psprintf("%s  Both nodes still accept all writes.  To prevent duplicate keys meanwhile, "
							  "run SELECT mtm.adopt_collations() on the one that should continue to do so.", remedy);
		add_mismatch(survey, member->id, certain,
					 psprintf("Node %d has %s than node %d: %s.", member->id, mtm_aspect_name(aspect), mtm_my_id(), differences),
					 remedy);
	}
}

static void
check_collations(MtmSurvey *survey, const Answer *answers, int n_nodes)
{
	const char *mine = answers[mtm_my_id()].deviation;
	bool		has_writer = false;
	int			first_alike = 0;
	int			n_alike = 0;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const char *deviation = answers[id].deviation;

		if (deviation == NULL)
			continue;
		if (deviation[0] == '\0')
		{
			has_writer = true;
			continue;
		}
		if (strcmp(deviation, mine) == 0 && n_alike++ == 0)
			first_alike = id;
		add_mismatch(survey, id, true,
					 psprintf("Node %d has other collations than the cluster expects.  If the unique keys or partitions of a table "
							  "depend on them, it refuses writes to that table and is drained.", id),
					 psprintf("Finish upgrading the C library and ICU on all nodes.  The cluster adopts the collations of the majority "
							  "automatically.  To adopt those of node %d now, or to see what prevents it, run SELECT mtm.adopt_collations() there.", id));
	}

	/* without a node that accepts all writes, clients are better served here than nowhere */
	survey->should_drain = has_writer && mtm_collation_tables(mtm_collations_deviating()) != NIL;
	survey->should_adopt = first_alike == mtm_my_id() && 2 * n_alike > n_nodes;

	if (mtm_collations_changed() != NIL)
		add_mismatch(survey, mtm_my_id(), true,
					 psprintf("The indexes of node %d were not built with its current collations.", mtm_my_id()),
					 "Finish any prepared transactions, and restart that node.  It then rebuilds the indexes.");
}

MtmSurvey
mtm_survey_nodes(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	Answer		answers[MTM_MAX_NODES + 1] = {0};
	int			me = mtm_my_id();
	MtmSurvey	survey = {0};
	int			n_nodes = 0;
	ListCell   *lc;

	/* the other nodes come first, so that we wait for them without a snapshot */
	InvalidateCatalogSnapshot();
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (members[id].id == 0 || members[id].referee || members[id].kind != RAFT_VOTER)
			continue;
		n_nodes++;
		answers[id].profile.who = psprintf("node %d", id);
		if (id != me && mtm_member_is_online(&members[id]))
		{
			ask_node(&members[id], &answers[id]);
			survey.incomplete |= answers[id].deviation == NULL;
		}
	}
	answers[me].profile.who = psprintf("node %d", me);
	answers[me].profile.facts = mtm_match_value(mtm_match_value(MTM_PROFILE_GENERATOR, NULL), NULL);
	answers[me].deviation = mtm_match_value(DEVIATION_QUERY, NULL);

	check_collations(&survey, answers, n_nodes);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (id != me && answers[id].deviation != NULL)
			compare_node(&survey, &members[id], &answers[id], &answers[me], Max(members[id].lag_us, members[me].lag_us) > MAX_LAG_US);
	}
	foreach(lc, mtm_unsafe_partition_keys())
		add_mismatch(&survey, 0, true, lfirst(lc),
					 "Use the table on one node only, until you have moved its rows to a new table.  " MTM_PARTITION_KEY_HINT);
	return survey;
}

/* In a session of its own, so that a failure does not end the worker */
void
mtm_survey_adopt(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	char	   *error;
	MtmRemote  *conn;

	mtm_members_copy(members);
	conn = mtm_remote_open((MtmRemoteOptions) {.conninfo = members[mtm_my_id()].conninfo,.database = MyDatabaseId}, &error);
	if (conn != NULL)
		(void) mtm_remote_query(conn, "SELECT mtm.adopt_collations()", 0, NULL, &error);
	mtm_remote_close(conn);
	ereport(LOG,
			(error == NULL ? errmsg("the cluster has adopted the collations of this node") :
			 errmsg("could not adopt the collations of this node: %s", error)));
}
