/*-------------------------------------------------------------------------
 *
 * conninfo.c
 *		Rewrites connection strings without changing where they lead.
 *
 * A service name is only meaningful to the user who typed it.  It has to be expanded
 * before the string is inspected, stored, or used by the server's operating system user.
 *
 *-------------------------------------------------------------------------
 */
#include "conninfo.h"

#include <stdlib.h>
#include <string.h>

#include "../base/text.h"
#include "conf_text.h"
#include "connection.h"

static const char *
append(const char *conninfo, const PQconninfoOption *option)
{
	return text_format("%s%s%s=%s", conninfo, conninfo[0] ? " " : "", option->keyword, conninfo_value(option->val));
}

const char *
conninfo_omit(const char *conninfo, const char *const *keywords)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	const char *result = "";

	for (const PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
		if (o->val != NULL && !conf_is_one_of(o->keyword, keywords))
			result = append(result, o);
	PQconninfoFree(options);
	return result;
}

/*
 * PQconndefaults() ignores a missing or malformed service.  A connection attempt reports
 * it, and stores no options in that case.  The invalid port prevents an actual connection.
 */
static bool
check_service(const char *service)
{
	PGconn	   *conn = PQconnectStart(text_format("service=%s port=0", conninfo_value(service)));
	const char *error = PQerrorMessage(conn);
	bool		valid = PQdb(conn) != NULL;

	if (!valid)
		fail(MTM_EXIT_USAGE, "could not use service \"%s\": %.*s", service, (int) strcspn(error, "\n"), error);
	PQfinish(conn);
	return valid;
}

/* Returns the previous value; NULL stands for unset */
static const char *
swap_variable(const char *name, const char *value)
{
	const char *previous = getenv(name);

	previous = previous ? text_copy(previous) : NULL;
	if (value != NULL)
		setenv(name, value, 1);
	else
		unsetenv(name);
	return previous;
}

/* Without the default user name, which changes when we switch users */
static PQconninfoOption *
defaults_with(const char *service)
{
	const char *old_service = swap_variable("PGSERVICE", service);
	const char *old_user = swap_variable("PGUSER", "");
	PQconninfoOption *options = PQconndefaults();

	swap_variable("PGUSER", old_user);
	swap_variable("PGSERVICE", old_service);
	return options;
}

const char *
conninfo_expand_service(const char *conninfo)
{
	static const char *const service_keyword[] = {"service", NULL};
	const char *service = conninfo_option(conninfo, "service");
	const char *result = conninfo_omit(conninfo, service_keyword);
	PQconninfoOption *with;
	PQconninfoOption *without;

	if (service == NULL && (service = getenv("PGSERVICE")) == NULL)
		return result;
	if (!check_service(service))
		return NULL;
	with = defaults_with(text_copy(service));
	without = defaults_with(NULL);
	if (with == NULL || without == NULL)
		exit(fail(MTM_EXIT_INTERNAL, "out of memory"));
	for (int i = 0; with[i].keyword != NULL; i++)
		if (with[i].val != NULL && (without[i].val == NULL || strcmp(with[i].val, without[i].val) != 0) &&
			strcmp(with[i].keyword, "service") != 0 && conninfo_option(conninfo, with[i].keyword) == NULL)
			result = append(result, &with[i]);
	PQconninfoFree(with);
	PQconninfoFree(without);
	return result;
}

bool
sslmode_requires_tls(const char *mode)
{
	return mode != NULL && (strcmp(mode, "require") == 0 || strncmp(mode, "verify", 6) == 0);
}
