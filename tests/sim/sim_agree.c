/*-------------------------------------------------------------------------
 *
 * sim_agree.c
 *		Do servers that write without asking each other agree whether a statement
 *		that changes definitions has happened?
 *
 *	sim_agree [--seeds N] [--first-seed S] [--mutate NAME]
 *
 * The server where it was given (0) closes all servers to writers, by a session to each, runs
 * it, and has it stored everywhere: at itself first.  It has happened when all have stored
 * it.  A server that has stored it stays closed until it knows.  When the session is gone
 *
 *	 A1. server 0 asks all others, and these ask server 0, or each other while that can't be
 *		 reached;
 *	 A2. who is asked and has not stored it never will: it is refused;
 *	 A3. who has stored it says so, remembers whom he told, and passes on whom he knows to have
 *		 stored it.  Server 0 passes on nothing;
 *	 A4. who knows that all have stored it carries it out;
 *	 A5. while one can't be reached of whom nothing is known, server 0 asks the others to
 *		 refuse.  Who has told nobody else may do so;
 *	 A6. a server that has learned of a forced removal ignores the removed server, and A4 and A5.
 *		 It refuses the statement once all remaining servers, after learning of the same removals,
 *		 have said that they do not know the outcome;
 *	 A7. server 0 may write to other tables all the time.  Nobody stores the statement before
 *		 all have merged the earlier rows, and it keeps its place ahead of the later ones.
 *
 * Every step is one durable write of one server.  Servers crash, come back and are cut off at
 * any time.  Then
 *
 *	 G1. all come to the same answer, and are open when they reach each other;
 *	 G2. nobody writes by the old definition once somebody has the new one;
 *	 G3. if one server dies, and nothing else happens, it keeps nobody closed; of two servers,
 *		 only the second one does that, when it dies while it stores the statement;
 *	 G4. every server gets the statement at the same place among the rows of server 0.
 *
 * Nothing is promised to a removed server, which may still be running.
 *
 * A seed is 4000 histories.
 *
 *-------------------------------------------------------------------------
 */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim.h"

#define HISTORIES	4000
#define SERVERS		5
#define ME(x)		(1u << (x))

enum mistake
{
	NOTHING,
	STORED_LAST_AT_HOME,		/* by the server where it was given */
	NO_REFUSAL,					/* who has not stored it may still do so */
	TOLD_FORGOTTEN,				/* in a crash */
	ORIGIN_PASSES_ON,			/* what it knows */
	OPEN_AFTER_START,			/* though it is stored */
	MAJORITY,					/* is taken for all */
	ALWAYS_GIVEN_UP,			/* by who is asked, whomever he told */
	REMOVAL_NOT_AWAITED,		/* refused before the others know of the removal */
	REMOVED_COUNT_AS_STORED,
	ROWS_NOT_DELIVERED,			/* before the statement is stored */
	PLACED_LATE,				/* where server 0 learns the outcome */
	N_MISTAKES
};

static const char *const mistake_name[N_MISTAKES] = {
	"nothing", "stored-last-at-home", "no-refusal", "told-forgotten", "origin-passes-on",
	"open-after-start", "majority", "always-given-up", "removal-not-awaited", "removed-count-as-stored",
	"rows-not-delivered", "placed-late"
};

enum outcome
{
	UNKNOWN,
	DONE,
	REFUSED
};

struct server
{
	bool		up;
	bool		session;		/* closed by server 0 */
	/* on disk */
	bool		stored;
	enum outcome outcome;
	unsigned	told;			/* whom it told that it has stored the statement */
	unsigned	known;			/* who has stored it */
	unsigned	dropped;		/* the removals that it knows of */
	int			rows;			/* that server 0 wrote to other tables */
};

static struct sim_rng rng;
static enum mistake mistake;
static struct server server[SERVERS];
static int	n;
static bool cut[SERVERS][SERVERS];
static bool calm;				/* G3: one server dies, and no more */
static int	dead;				/* that one; -1: not yet */
static bool died_while_storing;
static unsigned doomed;			/* the servers that may be removed */
static unsigned removed;
static int	place;				/* G4: the rows before the statement */
static unsigned undecided[SERVERS];	/* A6: who has said so since the last removal */
static const char *failure;

/* Server 0's session that runs the statement */
static enum
{
	CLOSING, RUNNING, STORING, OVER
}			phase;
static int	next;				/* server for that */
static int	answers;			/* STORING */

static void
fail(const char *why)
{
	if (failure == NULL)
		failure = why;
}

static bool
reaches(int x, int y)
{
	return server[x].up && server[y].up && (x == y || !cut[x][y]) && (server[x].dropped & ME(y)) == 0;
}

static bool
is_open(int x)
{
	const struct server *s = &server[x];

	if (!s->up)
		return false;
	if (mistake == OPEN_AFTER_START && !s->session)
		return true;
	return !s->session && !(s->stored && s->outcome == UNKNOWN);
}

static void
settle(int x, enum outcome outcome)
{
	struct server *s = &server[x];

	if (s->outcome != UNKNOWN && s->outcome != outcome && (removed & ME(x)) == 0)
		fail("G1 two answers");
	if (x != 0 && s->outcome == UNKNOWN && outcome == DONE && s->rows != place && (removed & ME(x)) == 0)
		fail("G4 out of order");
	s->outcome = outcome;
}

/* G2 */
static void
write_row(int x)
{
	if (!is_open(x) || server[x].outcome == DONE || (removed & ME(x)) != 0)
		return;
	for (int i = 0; i < n; i++)
	{
		if (server[i].outcome == DONE && (removed & ME(i)) == 0)
			fail("G2 a row of the old definition");
	}
}

/* A7: x reads the journal of server 0, which ends before a statement with an unknown outcome */
static void
fetch(int x)
{
	struct server *s = &server[x];
	bool		held_back = phase == STORING || (server[0].stored && server[0].outcome == UNKNOWN);

	if (x == 0 || !reaches(x, 0))
		return;
	if (server[0].outcome == DONE && s->outcome == UNKNOWN)
	{
		s->rows = mistake == PLACED_LATE ? server[0].rows : place;
		settle(x, DONE);
	}
	s->rows = held_back ? place : server[0].rows;
}

static void
learn_removals(int x, unsigned servers)
{
	if ((servers & ~server[x].dropped) == 0 || (servers & ME(x)) != 0)
		return;
	server[x].dropped |= servers;
	undecided[x] = 0;
}

/* x asks y; give_up: to refuse it, if it may */
static void
ask(int x, int y, bool give_up)
{
	struct server *me = &server[x];
	struct server *s = &server[y];

	if (s->outcome == UNKNOWN && !s->stored)
	{
		/* A2 */
		if (mistake == NO_REFUSAL)
			return;
		settle(y, REFUSED);
	}
	/* A5 */
	if (s->outcome == UNKNOWN && give_up && ((s->told & ~ME(0)) == 0 || mistake == ALWAYS_GIVEN_UP))
		settle(y, REFUSED);
	if (s->outcome != UNKNOWN)
	{
		settle(x, s->outcome);
		return;
	}
	/* A3 */
	me->told |= ME(y);
	if (y == 0 && mistake != ORIGIN_PASSES_ON)
		return;
	s->told |= ME(x);
	s->known |= ME(x);
	me->known |= s->known | ME(y);
}

static unsigned
count(unsigned set)
{
	unsigned	c = 0;

	for (; set != 0; set &= set - 1)
		c++;
	return c;
}

/* A6 */
static void
resolve_after_removal(int x, int y)
{
	struct server *me = &server[x];

	if (y != x && reaches(x, y) && !(y == 0 && phase == STORING && server[0].dropped != 0))
	{
		ask(x, y, false);
		if ((me->dropped & ~server[y].dropped) == 0 || mistake == REMOVAL_NOT_AWAITED)
			undecided[x] |= ME(y);
	}
	if (me->outcome == UNKNOWN && (undecided[x] | me->dropped | ME(x)) == ME(n) - 1)
		settle(x, REFUSED);
}

/* What a server does by itself that has stored the statement and does not know */
static void
resolve(int x)
{
	struct server *me = &server[x];
	unsigned	all = (1u << n) - 1;
	int			y = (int) sim_below(&rng, (uint64_t) n);
	bool		missing = false;

	if (!me->up || me->session || !me->stored || me->outcome != UNKNOWN)
		return;
	if (me->dropped != 0 && mistake != REMOVED_COUNT_AS_STORED)
	{
		resolve_after_removal(x, y);
		return;
	}
	me->known |= ME(x) | ME(0) | me->dropped;
	/* A1 */
	if (x != 0 && reaches(x, 0))
		y = 0;
	for (int i = 0; i < n; i++)
		missing |= !reaches(x, i) && (me->known & ME(i)) == 0;
	if (y != x && reaches(x, y))
		ask(x, y, x == 0 && missing);
	/* A4 */
	if (me->outcome == UNKNOWN &&
		(me->known == all || (mistake == MAJORITY && count(me->known) > (unsigned) n / 2)))
		settle(x, DONE);
}

/*
 * The session ends, and those to the others.  It knows what happened if it has not asked all
 * to store the statement, or has the answers of all.
 */
static void
end_session(void)
{
	if (phase == STORING && server[0].up && server[0].stored && (next < n || answers == n))
		settle(0, next < n ? REFUSED : DONE);
	phase = OVER;
	for (int i = 0; i < n; i++)
		server[i].session = false;
}

static void
store(int x)
{
	struct server *s = &server[x];

	next++;

	if (s->outcome == REFUSED)
	{
		end_session();
		return;
	}
	s->stored = true;
	/* its answer tells server 0 */
	if (x != 0)
		s->told |= ME(0);
	if (x != 0 && sim_chance(&rng, 300) && (!calm || dead < 0))
	{
		/* ... and does not come */
		end_session();
		if (calm || sim_chance(&rng, 300))
		{
			s->up = false;
			dead = x;
			died_while_storing = true;
		}
		return;
	}
	answers++;
}

static void
step_session(void)
{
	int			x = next;

	if (phase == OVER)
		return;
	for (int i = 0; i < n; i++)
	{
		/* a session that broke is noticed before anything is stored, or while it is */
		if (i != 0 && (phase != CLOSING || i < next) && !(phase == STORING && i < next) &&
			(!server[i].session || !reaches(0, i)))
		{
			end_session();
			return;
		}
	}
	switch (phase)
	{
		case CLOSING:
			if (!reaches(0, x) || (server[x].stored && server[x].outcome == UNKNOWN))
			{
				end_session();
				return;
			}
			server[x].session = true;
			if (++next == n)
				phase = RUNNING;
			break;
		case RUNNING:
			if (sim_chance(&rng, 100))
				end_session();
			else if (sim_chance(&rng, 300))
			{
				phase = STORING;
				next = answers = 0;
				place = server[0].rows;
				/* A7: directly, or through another server */
				for (int i = 1; i < n && mistake != ROWS_NOT_DELIVERED; i++)
					server[i].rows = place;
			}
			break;
		case STORING:
			if (next == n)
			{
				for (int i = 1; i < n; i++)
				{
					if (reaches(i, 0) && sim_chance(&rng, 800))
						settle(i, DONE);
				}
				settle(0, DONE);
				end_session();
				return;
			}
			store(mistake == STORED_LAST_AT_HOME ? n - 1 - x : x);
			break;
		case OVER:
			break;
	}
}

static void
crash(int x)
{
	server[x].up = false;
	server[x].session = false;
	undecided[x] = 0;
	if (mistake == TOLD_FORGOTTEN)
		server[x].told = 0;
	if (x == 0)
		end_session();
}

static void
step(void)
{
	unsigned	what = (unsigned) sim_below(&rng, 1000);
	int			x = (int) sim_below(&rng, (uint64_t) n);
	int			y = (int) sim_below(&rng, (uint64_t) n);

	if (what < 30 && (!calm || dead < 0))
	{
		dead = x;
		crash(x);
	}
	else if (what < 80 && !calm)
		server[x].up = true;
	else if (what < 120 && x != y && !calm)
		cut[x][y] = cut[y][x] = !cut[x][y];
	else if (what < 450)
		step_session();
	else if (what < 750)
		resolve(x);
	else if (what < 780 && (doomed & ME(y)) != 0 && (doomed & ME(x)) == 0 && server[x].up && phase >= STORING)
	{
		removed |= ME(y);
		learn_removals(x, ME(y));
	}
	else if (what < 810 && reaches(x, y))
		learn_removals(x, server[y].dropped);
	else if (what < 850 && server[0].up)
		server[0].rows++;
	else if (what < 880)
		fetch(x);
	else
		write_row(x);
}

static void
resolve_all(void)
{
	if (phase != OVER)
		end_session();
	for (int i = 0; i < 800; i++)
		resolve((int) sim_below(&rng, (uint64_t) n));
}

static void
history(void)
{
	int			steps = (int) sim_between(&rng, 20, 150);
	int			survivor = 0;

	memset(server, 0, sizeof(server));
	memset(cut, 0, sizeof(cut));
	n = (int) sim_between(&rng, 2, SERVERS);
	phase = CLOSING;
	next = 0;
	calm = sim_chance(&rng, 300);
	doomed = !calm && sim_chance(&rng, 400) ? (unsigned) sim_below(&rng, ME(n) - 1) : 0;
	removed = 0;
	memset(undecided, 0, sizeof(undecided));
	dead = -1;
	died_while_storing = false;
	for (int i = 0; i < n; i++)
		server[i].up = true;
	while (steps-- > 0 && failure == NULL)
		step();
	if (calm)
	{
		resolve_all();
		for (int i = 0; i < n; i++)
		{
			if (server[i].up && !is_open(i) && !(n == 2 && died_while_storing))
				fail("G3 closed for one that is dead");
		}
	}
	memset(cut, 0, sizeof(cut));
	for (int i = 0; i < n; i++)
	{
		server[i].up = (removed & ME(i)) == 0;
		learn_removals(i, removed);
		if (server[i].up)
			survivor = i;
	}
	resolve_all();
	for (int i = 0; i < n; i++)
	{
		if (!server[i].up)
			continue;
		if (!is_open(i))
			fail("G1 closed for ever");
		if ((server[i].outcome == DONE) != (server[survivor].outcome == DONE))
			fail("G1 not all have it");
	}
}

static enum mistake
mistake_by_name(const char *name)
{
	for (int i = 0; i < N_MISTAKES; i++)
	{
		if (strcmp(name, mistake_name[i]) == 0)
			return (enum mistake) i;
	}
	fprintf(stderr, "sim_agree: there is no mistake \"%s\"\n", name);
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
			fprintf(stderr, "usage: sim_agree [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (uint64_t seed = first; seed < first + seeds; seed++)
	{
		rng.state = seed;
		for (int i = 0; i < HISTORIES; i++)
		{
			history();
			if (failure != NULL)
			{
				printf("sim_agree: seed %llu failed: %s (history %d, %d servers)\n",
					   (unsigned long long) seed, failure, i, n);
				return 1;
			}
		}
	}
	printf("sim_agree: %llu seeds passed\n", (unsigned long long) seeds);
	return 0;
}
