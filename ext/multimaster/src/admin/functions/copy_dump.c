/*-------------------------------------------------------------------------
 *
 * copy_dump.c
 *		Runs pg_dump to get the definitions of a member's database.
 *
 * A service file tells it where to connect, because a password on the command line would
 * show in the list of processes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <ctype.h>
#include <signal.h>
#include <unistd.h>

#include "libpq-fe.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/latch.h"

#include "base/peer/peer.h"
#include "join.h"

#define COPY_NAME			"multimaster copy"
/* Only the end of its messages is kept */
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

/* The parameters of an open connection include those from a service, which a service cannot refer to */
static void
add_service(StringInfo text, MtmRemote *conn)
{
	PQconninfoOption *options = PQconninfo(mtm_remote_conn(conn));
	const char *bad = NULL;

	appendStringInfoString(text, "[source]\n");
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		size_t		len = o->val ? strlen(o->val) : 0;

		if (len == 0 || strcmp(o->keyword, "application_name") == 0 || strncmp(o->keyword, "service", strlen("service")) == 0)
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

/* Until the end of its messages; interruptible */
static void
read_output(FILE *pipe, StringInfo output)
{
	int			fd = fileno(pipe);

	for (;;)
	{
		char		buf[1024];
		ssize_t		n;
		int			events = mtm_wait(1000, MTM_WAIT_ADMIN,.socket = fd,.socket_events = WL_SOCKET_READABLE);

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

/* Returns the messages if it fails.  The shell prints the process ID first, so that we can stop it. */
static char *
run(const char *command)
{
	FILE	   *pipe = OpenPipeStream(psprintf("echo $$; %s 2>&1", command), "r");
	StringInfoData output;
	volatile pid_t pid = 0;
	char		c;

	if (pipe == NULL)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not run pg_dump: %m")));
	while (read(fileno(pipe), &c, 1) == 1 && isdigit((unsigned char) c))
		pid = pid * 10 + (c - '0');

	initStringInfo(&output);
	PG_TRY();
	{
		read_output(pipe, &output);
	}
	PG_CATCH();
	{
		if (pid > 0 && c == '\n')
			kill(pid, SIGTERM);
		PG_RE_THROW();
	}
	PG_END_TRY();
	return ClosePipeStream(pipe) != 0 ? output.data : NULL;
}

static char *
read_file(File file)
{
	StringInfoData text;
	int			n;

	initStringInfo(&text);
	do
	{
		enlargeStringInfo(&text, BLCKSZ);
		n = FileRead(file, text.data + text.len, BLCKSZ, text.len, mtm_wait_event(MTM_WAIT_ADMIN));
		if (n < 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not read file \"%s\": %m", FilePathName(file))));
		text.len += n;
	} while (n > 0);
	text.data[text.len] = '\0';
	return text.data;
}

/* Recent minor releases enclose the script in two commands for psql, with a random key */
static void
comment_out_restrict(char *script)
{
	char	   *first = strstr(script, "\n\\restrict ");
	char	   *settings = strstr(script, "\nSET ");
	char	   *last;

	if (first == NULL || settings == NULL || first > settings)
		return;
	last = strstr(first, psprintf("\n\\un%.*s", (int) strcspn(first + 2, "\n"), first + 2));
	first[1] = first[2] = '-';
	if (last != NULL)
		last[1] = last[2] = '-';
}

char *
mtm_dump_definitions(MtmRemote *source, const char *snapshot, char **error)
{
	File		services = OpenTemporaryFile(false);
	File		dump = OpenTemporaryFile(false);
	StringInfoData text;
	char	   *script;

	initStringInfo(&text);
	add_service(&text, source);
	if (FileWrite(services, text.data, text.len, 0, mtm_wait_event(MTM_WAIT_ADMIN)) != text.len)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write to file \"%s\": %m", FilePathName(services))));
	*error = run(psprintf("export PGSERVICEFILE=%s PGAPPNAME='" COPY_NAME "'; exec %s --schema-only --no-subscriptions"
						  " --no-sync --no-password --encoding=%s --snapshot=%s --file=%s --dbname=service=source",
						  quoted(FilePathName(services)), program("pg_dump"), GetDatabaseEncodingName(), quoted(snapshot),
						  quoted(FilePathName(dump))));
	script = read_file(dump);
	FileClose(services);
	FileClose(dump);
	comment_out_restrict(script);
	return *error == NULL ? script : NULL;
}
