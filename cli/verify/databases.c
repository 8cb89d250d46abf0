/*-------------------------------------------------------------------------
 *
 * databases.c
 *		Repeats a step of a comparison in every replicated database.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/process.h"
#include "verify.h"

static void
not_compared(struct verify *v, const char *database, const char *reason)
{
	verify_add(v, (struct finding) {.kind = "database",.name = database ? "all objects" : "other databases",.database = database,
			   .verdict = VERDICT_NOT_COMPARED,.detail = process_interrupted ? "interrupted" : reason});
}

static void
run_step(struct verify *v, PGconn *conn, const char *database, verify_step step, void *arg)
{
	struct verify part = *v;

	part.conn = conn;
	part.findings = NULL;
	part.nfindings = part.capacity = 0;
	step(&part, arg);
	for (int i = 0; i < part.nfindings; i++)
	{
		part.findings[i].database = database;
		verify_add(v, part.findings[i]);
	}
}

/* Adds the names that the list lacks */
static bool
extend_list(struct verify *v, struct text_list *names)
{
	if (!verify_read_databases(v))
		return false;
	for (int i = 0; i < v->databases.others.n; i++)
		if (!text_list_has(names, v->databases.others.item[i]))
			text_list_add(names, v->databases.others.item[i]);
	return true;
}

void
verify_each_database(struct verify *v, verify_step step, void *arg)
{
	struct text_list names = {0};

	run_step(v, v->conn, v->databases.current, step, arg);

	/* Only now has a lagging node caught up, and knows all databases. */
	if (!extend_list(v, &names) && (v->all_databases || verify_total(v, NULL, NULL).verdict == VERDICT_SAME))
		not_compared(v, NULL, "could not list them");
	for (int i = 0; v->all_databases && i < names.n; i++)
	{
		const char *name = names.item[i];
		const char *error = NULL;
		PGconn	   *conn;

		if (text_list_has(&v->unreachable, name))
			continue;
		conn = process_interrupted ? NULL : verify_connect_database(v, name, &error);
		if (conn != NULL)
			run_step(v, conn, name, step, arg);
		/* It may have been dropped, or have a new name. */
		else if (process_interrupted || !extend_list(v, &names) || text_list_has(&v->databases.others, name))
		{
			not_compared(v, name, error);
			text_list_add(&v->unreachable, name);
		}
		PQfinish(conn);
	}
}
