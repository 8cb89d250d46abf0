/*-------------------------------------------------------------------------
 *
 * restart.c
 *		Rules about what would keep this node from returning after a restart.
 *
 * The checks behind them run in the background.  A command that is about to stop a node calls
 * mtm.restart_obstacle() to have them repeated, and then decides by the problem codes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid_d.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"

#include "admin/setup_check/match.h"
#include "base/compat/server_restart.h"
#include "diagnosis_private.h"

PG_FUNCTION_INFO_V1(mtm_restart_obstacle);

/* Called by the HTTP worker.  PgReloadTime would not do: it misses a reload that has found a syntax error. */
void
mtm_diagnosis_note_reload(void)
{
	mtm_logins_request();
	mtm_next_start_request();
}

/* After the rules about certificates, which know more about a rejected one */
void
mtm_diagnose_restart(Findings *f)
{
	const char *obstacle = mtm_next_start_obstacle();

	mtm_diagnose_logins(f);
	if (obstacle == NULL || mtm_problem_count(&f->result, "certificate_not_loaded") > 0)
		return;
	/* D3: the text can quote configuration files, and name slots */
	if (!f->logged_in || !has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_SETTINGS))
		obstacle = "not work with its configuration";
	mtm_problem(f, "start_obstacle", MTM_RISK, f->my_id, "After a restart, node %d would %s.", f->my_id, obstacle)->remedy =
		"Do not restart that node. Correct its configuration, then reload it with pg_ctl, or run there: SELECT pg_reload_conf()";
}

/* restart_obstacle(in_place bool) completes "this node would", or returns an empty string */
Datum
mtm_restart_obstacle(PG_FUNCTION_ARGS)
{
	const char *obstacle;
	const char *in_place;

	mtm_config_check_caller();
	mtm_logins_check();
	obstacle = mtm_next_start_check();
	in_place = PG_GETARG_BOOL(0) ? mtm_server_restart_obstacle() : NULL;
	if (in_place != NULL)
		obstacle = psprintf("not be able to restart itself, because %s; use --restart-command", in_place);
	PG_RETURN_TEXT_P(cstring_to_text(obstacle != NULL ? obstacle : ""));
}
