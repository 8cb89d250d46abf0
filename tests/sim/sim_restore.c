/*-------------------------------------------------------------------------
 *
 * sim_restore.c
 *		Nodes of an asynchronous cluster crash, and one has its disk set back.
 *
 *	sim_restore [--seeds N] [--first-seed S] [--mutate NAME]
 *
 * Two to five nodes write, fetch each other's journals over links that are cut for long, crash
 * and restart.  Transactions commit out of order and asynchronously.  In most histories one
 * node's disk is copied at some moment and put back later, maybe several times.  The nodes judge
 * by core/merge/timeline.c; the checks use only what the simulator itself has recorded:
 *
 *	- without a restore, no node is disabled
 *	- a node that lost a commit after reporting it is disabled in the end
 *	- no other node is, unless it fetched a change that the restored node sent
 *	- the nodes that stay online hold the same changes, each once
 *
 * A seed is 20 histories.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "merge/timeline.h"
#include "sim.h"

#define HISTORIES	20
#define NODES		5
#define STEPS		150			/* also bounds the numbers of changes and runs */
#define AHEAD		20			/* of the clock's bound */
#define VICTIM		0			/* the node that is restored */
#define MAX(a, b)	((a) > (b) ? (a) : (b))
#define MIN(a, b)	((a) < (b) ? (a) : (b))

enum mistake
{
	NOTHING, REPORT_UNFLUSHED, END_TOO_LATE, NO_GOSSIP, NO_SELF_CHECK, PROMISES_KEPT, ALWAYS_ADOPT, NEVER_ADOPT,
	N_MISTAKES
};

static const char *const mistake_name[N_MISTAKES] = {
	"nothing", "report-unflushed", "end-too-late", "no-gossip", "no-self-check", "promises-kept", "always-adopt",
	"never-adopt"
};

struct change
{
	int			id;				/* for the checks: versions may repeat after a restore */
	int			origin;
	merge_version version;
};

struct view
{
	int			skipped;
	int			n;
	struct timeline_run run[STEPS + 1];
};

/* What the WAL protects.  The position in the WAL is the number of commits. */
struct database
{
	int			n;
	struct change commit[STEPS];
	merge_version upto[NODES];
	merge_version horizon;
	struct view view[NODES];
};

struct disk
{
	struct database db;
	struct view own;
	merge_version bound;
};

struct node
{
	struct disk disk;
	struct database db;
	merge_version clock;
	struct change in_commit;	/* version 0: none */
	merge_version has_all[NODES];	/* the lowest upto in that node's last answer */
	bool		disabled;
};

static struct sim_rng rng;
static enum mistake mistake;
static struct node node[NODES];
static int	n_nodes;
static int64_t now;

/* For the checks */
static struct
{
	int			changes;
	bool		restored;
	bool		reported[STEPS];	/* the victim had it when another node accepted its answer */
	bool		lost_reported;
	bool		sent[STEPS];	/* the victim's, fetched from it after a restore */
	bool		followed[NODES];	/* has merged such a change */
}			truth;

static struct timeline
timeline_of(struct view *view)
{
	return (struct timeline) {view->skipped, view->n, view->run};
}

static void
store(struct view *view, const struct timeline *timeline, merge_version horizon)
{
	struct timeline recent = timeline_since(timeline, horizon);

	memmove(view->run, recent.run, sizeof(struct timeline_run) * recent.n);
	view->skipped = recent.skipped;
	view->n = recent.n;
}

static int
copies(const struct database *db, int id)
{
	int			n = 0;

	for (int i = 0; i < db->n; i++)
		n += db->commit[i].id == id;
	return n;
}

static merge_version
advance_clock(struct node *n, merge_version seen)
{
	n->clock = MAX(MAX(n->clock + 1, now), seen);
	if (n->clock >= n->disk.bound)
		n->disk.bound = n->clock + AHEAD;
	return n->clock;
}

static void
restart(struct node *n)
{
	struct view *own = &n->disk.own;

	n->db = n->disk.db;
	n->in_commit.version = n->clock = 0;
	memset(n->has_all, 0, sizeof(n->has_all));
	if (own->n > 0)
		own->run[own->n - 1].lsn = n->db.n + (mistake == END_TOO_LATE);
	own->run[own->n++] = (struct timeline_run) {.started = now,.first = advance_clock(n, n->disk.bound)};
}

static void
finish_commit(struct node *n)
{
	if (n->in_commit.version != 0)
		n->db.commit[n->db.n++] = n->in_commit;
	n->in_commit.version = 0;
}

static void
write_change(int id)
{
	struct node *n = &node[id];
	struct change change = {truth.changes++, id, advance_clock(n, 0)};

	if (n->in_commit.version == 0 && sim_chance(&rng, 300))
		n->in_commit = change;
	else
		n->db.commit[n->db.n++] = change;
	if (sim_chance(&rng, 500))
		n->disk.db = n->db;
}

static void
own_view(const struct node *n, merge_version promised, struct view *view)
{
	*view = n->disk.own;
	view->run[view->n - 1].lsn = n->db.n;
	view->run[view->n - 1].promised = promised;
}

/* T4 */
static bool
check_self(struct node *n, struct timeline known)
{
	struct view view;
	struct timeline own;

	own_view(n, n->clock, &view);
	own = timeline_of(&view);
	if (mistake != NO_SELF_CHECK && !timeline_includes(&own, &known))
		n->disabled = true;
	return !n->disabled;
}

/* T5 */
static void
give_way(struct node *n, int origin, const struct timeline *theirs, merge_version common)
{
	merge_version newest = n->db.horizon;

	for (int i = 0; i < n->db.n; i++)
	{
		if (n->db.commit[i].origin == origin)
			newest = MAX(newest, n->db.commit[i].version);
	}
	if ((newest > common && mistake != ALWAYS_ADOPT) || mistake == NEVER_ADOPT)
	{
		n->disabled = true;
		return;
	}
	if (mistake != PROMISES_KEPT)
		n->db.upto[origin] = newest;
	memset(n->has_all, 0, sizeof(n->has_all));
	store(&n->db.view[origin], theirs, n->db.horizon);
}

/* T3, as replication/async_merge/timeline_check.c does it */
static bool
accept_timelines(int me, int sender, struct view *answer)
{
	struct node *n = &node[me];
	struct timeline ours[NODES];
	struct timeline theirs[NODES];

	for (int i = 0; i < NODES; i++)
	{
		ours[i] = timeline_of(&n->db.view[i]);
		theirs[i] = mistake == NO_GOSSIP && i != sender ? (struct timeline) {0} : timeline_of(&answer[i]);
	}
	if (!check_self(n, theirs[me]) || !timeline_continues(&theirs[sender], &ours[sender]))
		return false;
	for (int i = 0; i < n_nodes; i++)
	{
		merge_version common;
		enum timeline_verdict verdict = timeline_compare(&ours[i], &theirs[i], &common);

		if (verdict == TIMELINE_OURS_RESTORED)
			give_way(n, i, &theirs[i], common);
		if (verdict != TIMELINE_CONSISTENT)
			return false;
	}
	for (int i = 0; i < n_nodes; i++)
	{
		const struct timeline *combined = timeline_combine(&ours[i], &theirs[i]);

		if (combined != NULL && i != me)
			store(&n->db.view[i], combined, n->db.horizon);
	}
	return true;
}

static void
merge_answer(int me, int sender, const struct database *answer)
{
	struct node *n = &node[me];
	merge_version horizon = INT64_MAX;

	for (int i = 0; i < answer->n; i++)
	{
		struct change c = answer->commit[i];

		/* The journal is cut at the horizon */
		if (c.origin == me || c.version <= MAX(n->db.upto[c.origin], answer->horizon) ||
			c.version > answer->upto[c.origin] || n->db.n == STEPS)
			continue;
		advance_clock(n, c.version);
		n->db.commit[n->db.n++] = c;
		truth.sent[c.id] |= truth.restored && sender == VICTIM && c.origin == VICTIM;
		truth.followed[me] |= truth.sent[c.id];
	}
	n->has_all[sender] = INT64_MAX;
	for (int i = 0; i < n_nodes; i++)
	{
		n->db.upto[i] = MAX(n->db.upto[i], answer->upto[i]);
		n->has_all[sender] = MIN(n->has_all[sender], answer->upto[i]);
	}
	for (int i = 0; i < n_nodes; i++)
	{
		if (i != me)
			horizon = MIN(horizon, n->has_all[i]);
	}
	if (horizon <= n->db.horizon && sim_chance(&rng, 500))
		return;
	n->db.horizon = MAX(n->db.horizon, horizon);
	n->disk.db = n->db;
	for (int i = 0; i < answer->n && sender == VICTIM; i++)
		truth.reported[answer->commit[i].id] = true;
}

static void
fetch(int me, int sender)
{
	static struct database answer;
	struct node *from = &node[sender];
	struct timeline known = timeline_of(&node[me].db.view[sender]);
	struct timeline own;

	if (me == sender || node[me].disabled || !check_self(from, timeline_since(&known, INT64_MAX)))
		return;
	if (mistake != REPORT_UNFLUSHED)
		from->disk.db = from->db;
	answer = from->db;
	answer.upto[sender] = from->in_commit.version != 0 ? from->in_commit.version - 1 : advance_clock(from, 0);
	own_view(from, answer.upto[sender], &answer.view[sender]);
	own = timeline_of(&answer.view[sender]);
	store(&answer.view[sender], &own, answer.horizon);
	if (accept_timelines(me, sender, answer.view))
		merge_answer(me, sender, &answer);
}

static void
restore(const struct disk *backup)
{
	for (int id = 0; id < truth.changes; id++)
		truth.lost_reported |= truth.reported[id] && copies(&backup->db, id) == 0;
	truth.restored = true;
	node[VICTIM].disk = *backup;
	node[VICTIM].disabled = false;
	restart(&node[VICTIM]);
}

static const char *
find_violation(void)
{
	const struct node *online = NULL;

	if (truth.lost_reported && !node[VICTIM].disabled)
		return "a restored node stays online";
	for (int i = 0; i < n_nodes; i++)
	{
		bool		has_cause = i == VICTIM ? truth.restored : truth.followed[i];

		if (node[i].disabled && !has_cause)
			return "a node is disabled without cause";
		if (node[i].disabled)
			continue;
		if (online == NULL)
			online = &node[i];
		for (int id = 0; id < truth.changes; id++)
		{
			if (copies(&node[i].db, id) > 1 || copies(&node[i].db, id) != copies(&online->db, id))
				return "online nodes differ";
		}
	}
	return online == NULL ? "no node stays online" : NULL;
}

static const char *
history(void)
{
	static struct disk backup;
	int			backup_at = (int) sim_below(&rng, STEPS);
	bool		cut[NODES][NODES] = {{false}};

	n_nodes = (int) sim_between(&rng, 2, NODES);
	now = 1;
	memset(node, 0, sizeof(node));
	memset(&truth, 0, sizeof(truth));
	for (int i = 0; i < n_nodes; i++)
		restart(&node[i]);
	for (int step = 0; step < STEPS; step++)
	{
		int			what = (int) sim_below(&rng, 100);
		int			a = (int) sim_below(&rng, n_nodes);
		int			b = (int) sim_below(&rng, n_nodes);

		now += (int64_t) sim_between(&rng, 1, 3);
		if (step == backup_at)
			backup = node[VICTIM].disk;
		if (what < 4 && step >= backup_at)
			restore(&backup);
		else if (what < 12)
			restart(&node[a]);
		else if (what < 25)
			cut[a][b] = !cut[a][b];
		else if (what < 35)
			finish_commit(&node[a]);
		else if (what < 55 && !node[a].disabled)
			write_change(a);
		else if (!cut[a][b])
			fetch(a, b);
	}
	for (int i = 0; i < n_nodes; i++)
		finish_commit(&node[i]);
	for (int i = 0; i < 4 * n_nodes * n_nodes; i++)
		fetch(i % n_nodes, i / n_nodes % n_nodes);
	return find_violation();
}

static enum mistake
mistake_by_name(const char *name)
{
	for (int i = 0; i < N_MISTAKES; i++)
	{
		if (strcmp(name, mistake_name[i]) == 0)
			return (enum mistake) i;
	}
	fprintf(stderr, "sim_restore: there is no mistake \"%s\"\n", name);
	exit(2);
}

int
main(int argc, char **argv)
{
	uint64_t	seeds = 100;
	uint64_t	first = 1;

	for (int i = 1; i < argc; i++)
	{
		if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc)
			seeds = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--first-seed") == 0 && i + 1 < argc)
			first = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--mutate") == 0 && i + 1 < argc)
			mistake = mistake_by_name(argv[++i]);
		else
		{
			fprintf(stderr, "usage: sim_restore [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (uint64_t seed = first; seed < first + seeds; seed++)
	{
		rng.state = seed;
		for (int i = 0; i < HISTORIES; i++)
		{
			const char *violation = history();

			if (violation != NULL)
			{
				printf("sim_restore: seed %llu failed: history %d: %s\n", (unsigned long long) seed, i, violation);
				return 1;
			}
		}
	}
	printf("sim_restore: %llu seeds passed\n", (unsigned long long) seeds);
	return 0;
}
