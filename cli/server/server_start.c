/*-------------------------------------------------------------------------
 *
 * server_start.c
 *		Starts a PostgreSQL server with pg_ctl, whatever state it is in.
 *
 * The existence of a postmaster is not enough, because a command that was just interrupted may have left
 * it starting or shutting down.  A server counts as running only if it accepts connections.
 *
 * pg_ctl runs in a separate process session.  Otherwise it would react to Ctrl-C by shutting the server
 * down, and exit before the shutdown is complete.
 *
 */
#include "server_start.h"

#include <signal.h>
#include <stddef.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../base/text.h"
#include "server_processes.h"

#define LOOK_MS 20
#define KILL_MS 10000

/* Waits until the server is neither starting nor stopping.  Returns false after a timeout or a signal. */
static bool
wait_until_up_or_down(const struct server_start *s, struct server_state *state)
{
	for (;;)
	{
		struct text_block *mark = text_mark();

		server_inspect(s->data_dir, state);
		text_release(mark);
		if (!state->starting && !state->stopping)
			return true;
		if (process_interrupted || clock_ms() >= s->deadline)
			return false;
		sleep_ms(LOOK_MS);
	}
}

static enum mtm_exit
not_at_rest(const struct server_start *s, const struct server_state *state)
{
	const char *doing = state->stopping ? "shutting down" : "starting";

	if (process_interrupted)
		fail(MTM_EXIT_TIMEOUT, "interrupted; %s is still %s", s->name, doing);
	else
		fail(MTM_EXIT_TIMEOUT, "%s is still %s after %d s; see %s", s->name, doing, s->timeout_s, s->log);
	return MTM_EXIT_TIMEOUT;
}

enum mtm_exit
server_start_begin(struct server_start *s)
{
	const char *argv[] = {
		text_format("%s/pg_ctl", s->pgbin), "start", "-s", "-w", "-t", text_format("%d", s->timeout_s),
		"-D", s->conf_dir, "-l", s->log, s->options ? "-o" : NULL, s->options, NULL
	};
	struct server_state state;

	s->deadline = clock_ms() + (int64_t) s->timeout_s * 1000;
	s->pg_ctl = 0;
	server_inspect(s->data_dir, &state);
	if (state.stopping)
		progress("%s is shutting down: waiting for it to exit before starting it", s->name);
	if (!wait_until_up_or_down(s, &state))
		return not_at_rest(s, &state);
	s->was_running = state.postmaster != 0;
	if (s->was_running)
		return MTM_EXIT_OK;
	/* If only the postmaster was killed, its remaining children would prevent a new one from starting. */
	if (state.processes > 0 && !server_signal(s->data_dir, SIGKILL, KILL_MS))
		return fail(MTM_EXIT_TIMEOUT, "old processes of %s did not exit", s->name);
	server_forget_zombie(s->data_dir);
	s->pg_ctl = process_start_daemon(argv, "/", s->log);
	return s->pg_ctl < 0 ? MTM_EXIT_INTERNAL : MTM_EXIT_OK;
}

enum mtm_exit
server_start_wait(const struct server_start *s)
{
	struct server_state state = {0};
	int			code;

	if (s->was_running)
		return MTM_EXIT_OK;
	while (!process_ended(s->pg_ctl, &code))
	{
		/*
		 * After a signal, kill pg_ctl, but not before the postmaster exists.  The code that cleans up
		 * after us must be able to find the server and stop it.
		 */
		if (process_interrupted)
			server_inspect(s->data_dir, &state);
		if (state.postmaster != 0)
			kill(s->pg_ctl, SIGKILL);
		sleep_ms(LOOK_MS);
	}
	if (code == 0)
		return MTM_EXIT_OK;
	/* pg_ctl also fails if another process started the server just before we did. */
	if (wait_until_up_or_down(s, &state) && state.postmaster != 0)
		return MTM_EXIT_OK;
	if (state.postmaster != 0 && process_interrupted)
		return not_at_rest(s, &state);
	if (state.starting)
		return fail(MTM_EXIT_CONFIG, "%s did not start within %d s", s->name, s->timeout_s);
	return fail(MTM_EXIT_CONFIG, "%s did not start", s->name);
}
