/*-------------------------------------------------------------------------
 *
 * copy.c
 *		A database's definitions and rows are copied into an empty one, by pg_dump
 *		and psql.
 *
 * Both are told where to connect by a service file, as the command line shows in the list
 * of processes.  psql has one transaction, which is committed only after pg_dump has come to
 * its end.
 *
 * A snapshot does not hold definitions still: a table that is rewritten before pg_dump has
 * locked it seems empty.  It has all its locks when it writes its first line.  The caller's
 * question is asked then, and nothing is copied unless the answer is yes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <ctype.h>
#include <unistd.h>

#include "libpq-fe.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/latch.h"

#include "../peer/peer.h"
#include "join.h"

#define COPY_NAME			"multimaster copy"
/* What psql says after COMMIT */
#define DONE				"multimaster: the copy is complete"
/* ... and the shell, if the answer is no */
#define OUTDATED			"multimaster: the snapshot is outdated"
/* Of what the programs say, the end */
#define OUTPUT_MAX			2000

static void
check_program(const char *path)
{
	if (access(path, X_OK) != 0)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not find program \"%s\": %m", path),
				 errhint("Install PostgreSQL's client programs on this server.")));
}

static void
add_service(StringInfo text, const char *name, const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	const char *bad = NULL;

	appendStringInfo(text, "[%s]\n", name);
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		size_t		len = o->val ? strlen(o->val) : 0;

		if (len == 0 || strcmp(o->keyword, "application_name") == 0)
			continue;
		if (strchr(o->val, '\n') != NULL || isspace((unsigned char) o->val[len - 1]))
			bad = o->keyword;
		appendStringInfo(text, "%s=%s\n", o->keyword, o->val);
	}
	PQconninfoFree(options);
	if (options == NULL || bad != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("the connection string cannot be used to copy a database"),
				 bad ? errdetail("The value of \"%s\" has a newline, or ends with a space.", bad) : 0));
}

/* With quotes for the shell */
static char *
quoted(const char *path)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfoChar(&text, '\'');
	for (const char *p = path; *p; p++)
	{
		if (*p == '\'')
			appendStringInfoString(&text, "'\\'");
		appendStringInfoChar(&text, *p);
	}
	appendStringInfoChar(&text, '\'');
	return text.data;
}

static char *
program(const char *name)
{
	char		path[MAXPGPATH];

	strlcpy(path, my_exec_path, sizeof(path));
	get_parent_directory(path);
	strlcat(path, "/", sizeof(path));
	strlcat(path, name, sizeof(path));
	check_program(path);
	return quoted(path);
}

/* The programs end when one of them loses its session */
static void
stop_programs(const char *to)
{
	static const char query[] =
	"SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity WHERE application_name = '"
	COPY_NAME "'";
	char	   *error;
	PGconn	   *conn = mtm_remote_connect(to, MTM_CONNECT_TIMEOUT_S, &error);

	if (conn == NULL)
		return;
	(void) mtm_remote_query(conn, query, 0, NULL, &error);
	PQfinish(conn);
}

/* Until the end of what they say; interruptible */
static void
read_output(FILE *pipe, StringInfo output)
{
	int			fd = fileno(pipe);

	for (;;)
	{
		char		buf[1024];
		ssize_t		n;
		int			events = WaitLatchOrSocket(MyLatch, WL_LATCH_SET | WL_SOCKET_READABLE | WL_EXIT_ON_PM_DEATH,
											   fd, -1L, PG_WAIT_EXTENSION);

		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
		if ((events & WL_SOCKET_READABLE) == 0)
			continue;
		n = read(fd, buf, sizeof(buf));
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			return;
		appendBinaryStringInfo(output, buf, (int) n);
		if (output->len > 2 * OUTPUT_MAX)
		{
			memmove(output->data, output->data + output->len - OUTPUT_MAX, OUTPUT_MAX);
			output->len = OUTPUT_MAX;
			output->data[output->len] = '\0';
		}
	}
}

bool
mtm_copy_database(const char *from, const char *to, const char *snapshot, const char *is_current)
{
	char	   *dump = program("pg_dump");
	char	   *psql = program("psql");
	File		services = OpenTemporaryFile(false);
	StringInfoData text;
	StringInfoData output;
	char	   *file = quoted(FilePathName(services));
	FILE	   *volatile pipe = NULL;
	int			status;

	initStringInfo(&text);
	add_service(&text, "from", from);
	add_service(&text, "to", to);
	if (FileWrite(services, text.data, text.len, 0, PG_WAIT_EXTENSION) != text.len)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write to file \"%s\": %m", FilePathName(services))));
	resetStringInfo(&text);
	/* snapshot: hexadecimal digits and dashes */
	appendStringInfo(&text, "{ export PGSERVICEFILE=%s PGAPPNAME='" COPY_NAME "'; unset PGOPTIONS;"
					 " { %s --no-subscriptions --snapshot=%s --dbname=service=from && echo 'COMMIT;' && printf '%%s\\n' '\\echo " DONE "'; } |"
					 " { IFS= read -r first && answer=$(%s -XqAt -c %s --dbname=service=from </dev/null) &&"
					 " if [ \"$answer\" = t ]; then printf '%%s\\n' 'SET synchronous_commit = off; BEGIN;' \"$first\"; cat;"
					 " else echo '" OUTDATED "' >&2; fi; } |"
					 " %s -XqAt -v ON_ERROR_STOP=1 -o /dev/null --dbname=service=to; } 2>&1",
					 file, dump, snapshot, psql, quoted(is_current), psql);

	initStringInfo(&output);
	PG_TRY();
	{
		pipe = OpenPipeStream(text.data, "r");
		if (pipe == NULL)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not run pg_dump: %m")));
		read_output(pipe, &output);
	}
	PG_CATCH();
	{
		if (pipe != NULL)
		{
			HOLD_INTERRUPTS();
			stop_programs(to);
			RESUME_INTERRUPTS();
		}
		PG_RE_THROW();
	}
	PG_END_TRY();
	status = ClosePipeStream(pipe);
	FileClose(services);
	if (strstr(output.data, OUTDATED) != NULL)
		return false;
	/* without COMMIT psql is content, too */
	if (status != 0 || strstr(output.data, DONE) == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_EXTERNAL_ROUTINE_EXCEPTION),
				 errmsg("could not copy the database"),
				 errdetail_internal("%s", output.data),
				 errhint("The partial copy was discarded.  Fix the cause and retry.")));
	return true;
}
