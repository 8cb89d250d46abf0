/*-------------------------------------------------------------------------
 *
 * cluster_create_prepare.c
 *		Makes the changes that preflight.c has planned on each server, using only SQL.
 *
 * Every change is idempotent, so an interrupted command can simply be run again.  By default the
 * password of the nodes' role is generated here, and the administrator never needs to know it.  All
 * servers store the same SCRAM verifier, and the password itself goes into the nodes' connection
 * strings.
 *
 */
#include "cluster_create.h"

#include <string.h>

#include "../base/escape.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../standby/standby.h"

static const char *
find_password(const struct creation *c)
{
	const char *text;

	if (c->given_password != NULL)
		return c->given_password;

	/*
	 * If the administrator logged in as the nodes' role, keep the password, which they will want to use
	 * again.
	 */
	if (is_nodes_role(c, &c->member[0]) && c->member[0].password != NULL)
		return c->member[0].password;
	text = make_password();
	if (text == NULL)
		fail(MTM_EXIT_INTERNAL, "could not get random bytes");
	return text;
}

static enum mtm_exit
change_settings(struct member *m)
{
	enum mtm_exit rc = MTM_EXIT_OK;

	if (m->nchanges == 0)
		return rc;
	m->old_settings = server_file(&m->s, text_format("%s/postgresql.auto.conf", m->data_directory));
	if (m->old_settings == NULL)
		return MTM_EXIT_CONFIG;
	for (int i = 0; i < m->nchanges && rc == MTM_EXIT_OK; i++)
	{
		const char *name = m->changes[i].name;

		/* Until the library is loaded, ALTER SYSTEM accepts its settings only if the session has placeholders for them. */
		rc = server_execute(&m->s, text_format("SELECT set_config('%1$s', '', true) WHERE current_setting('%1$s', true) IS NULL", name));
		if (rc == MTM_EXIT_OK)
			rc = server_execute(&m->s, text_format("ALTER SYSTEM SET %s = %s", name, m->changes[i].value));
	}
	return rc;
}

/*
 * Creates or alters the nodes' role.  If we are logged in as that role, our later connections need the
 * new password.
 */
static enum mtm_exit
set_role(const struct creation *c, struct member *m, const char *password, const char *verifier)
{
	bool		exists = server_value(&m->s, text_format("SELECT 1 FROM pg_roles WHERE rolname = %s",
														 server_literal(&m->s, c->role))) != NULL;

	if (is_nodes_role(c, m))
		m->password = password;
	return server_execute(&m->s, text_format("%s ROLE %s WITH SUPERUSER LOGIN VALID UNTIL 'infinity' PASSWORD %s",
											 exists ? "ALTER" : "CREATE", server_name(&m->s, c->role),
											 server_literal(&m->s, verifier)));
}

static enum mtm_exit
make_database(const struct creation *c, struct member *m)
{
	const char *error;
	enum mtm_exit rc = server_execute(&m->s, text_format("CREATE DATABASE %s%s", server_name(&m->s, c->database),
														 c->model->create_options));

	if (rc != MTM_EXIT_OK)
		return rc;
	member_disconnect(m);
	if (!member_connect(c, m, &error))
	{
		rc = fail(MTM_EXIT_CONNECT, "could not connect to the new database of %s: %s", m->s.who, error);
		hint("Remove the cause, drop the new database, and run the command again.");
	}
	else if (m != c->model && (rc = copy_database(c->model, m)) != MTM_EXIT_OK)
	{
		/*
		 * Drop the incomplete database.  The next run would assume that the administrator created it,
		 * and not fix it.
		 */
		PQfinish(m->db);
		m->db = NULL;
		(void) run_statements(&m->s, text_format("DROP DATABASE %s", server_name(&m->s, c->database)));
	}
	return rc;
}

static enum mtm_exit
mend_server(const struct creation *c, struct member *m, const char *password, const char *verifier)
{
	bool		is_node = c->joined && !m->referee;
	enum mtm_exit rc = server_prepare(&m->s);

	if (rc == MTM_EXIT_OK && !is_node)
		rc = change_settings(m);
	if (rc == MTM_EXIT_OK && !is_node && !c->keeps_role)
		rc = set_role(c, m, password, verifier);
	if (rc == MTM_EXIT_OK && m->hba)
		rc = hba_file_update(&m->s, m->hba_file, &hba_nodes_block, c->role, login_lines(c, m));
	if (rc == MTM_EXIT_OK)
		rc = server_execute(&m->s, "SELECT pg_reload_conf()");
	if (rc == MTM_EXIT_OK && !m->db_exists && !m->referee)
		rc = make_database(c, m);
	return rc;
}

/*
 * Copies what differs between objects that already existed: the database's extensions and the roles'
 * passwords
 */
static enum mtm_exit
copy_shared(const struct creation *c, const struct member *from, const struct member *to)
{
	const char *roles = other_passwords(c, from, to, false);
	enum mtm_exit rc = copy_extensions(from, to);

	if (rc != MTM_EXIT_OK || roles == NULL)
		return rc;
	progress("%s: copying stored passwords from %s: %s", to->name, from->name, printable(roles));
	return run_statements(&to->s, other_passwords(c, from, to, true));
}

/*
 * Calls copy() for each ordered pair of nodes.  The first server is the first target, so it has
 * everything by the time it is the source for the others.
 */
static enum mtm_exit
between_nodes(const struct creation *c,
			  enum mtm_exit (*copy) (const struct creation *, const struct member *, const struct member *))
{
	enum mtm_exit rc = MTM_EXIT_OK;

	for (int to = 0; to < c->nodes && !c->joined; to++)
		for (int from = 0; from < c->nodes && rc == MTM_EXIT_OK && !process_interrupted; from++)
			if (from != to)
				rc = copy(c, &c->member[from], &c->member[to]);
	return rc;
}

enum mtm_exit
mend(struct creation *c, const char **password)
{
	char	   *verifier;
	const char *copy;
	enum mtm_exit rc = MTM_EXIT_OK;

	*password = find_password(c);
	if (*password == NULL)
		return MTM_EXIT_CONFIG;
	verifier = PQencryptPasswordConn(c->member[0].s.conn, *password, c->role, "scram-sha-256");
	if (verifier == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not generate a password: %s", PQerrorMessage(c->member[0].s.conn));
	copy = text_copy(verifier);
	PQfreemem(verifier);
	rc = between_nodes(c, copy_roles);
	for (int i = 0; i < c->n && rc == MTM_EXIT_OK && !process_interrupted; i++)
	{
		if (c->joined && !c->member[i].referee)
			progress("%s: pg_hba.conf", c->member[i].name);
		else
			progress("%s: settings, role %s, pg_hba.conf%s", c->member[i].name, c->role,
					 c->member[i].db_exists || c->member[i].referee ? "" : ", database");
		rc = mend_server(c, &c->member[i], *password, copy);
	}
	if (rc == MTM_EXIT_OK)
		rc = between_nodes(c, copy_shared);
	if (rc == MTM_EXIT_OK && process_interrupted)
	{
		rc = fail(MTM_EXIT_TIMEOUT, "interrupted: no server was restarted, and there is no cluster yet");
		hint("Run the command again to resume.");
	}
	return rc;
}
