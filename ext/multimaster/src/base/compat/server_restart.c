/*-------------------------------------------------------------------------
 *
 * server_restart.c
 *		Restarts this server in place.
 *
 * A restart is requested by a SIGINT that carries a value.  PostgreSQL performs its fast shutdown, and an exit
 * callback then executes the program again, with the arguments, environment and files that it began with.
 * That happens before postmaster.pid is removed, so the data directory stays locked and pg_ctl can still stop the server.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <unistd.h>

#include "libpq/pqsignal.h"
#include "miscadmin.h"
#include "nodes/pg_list.h"
#include "postmaster/syslogger.h"
#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "server_restart.h"

#define RESTART_VALUE	0x6d746d
#define MAX_FILES		1024	/* the postmaster opens far fewer */

static const char *obstacle = "it has no postmaster";
static List *arguments;
static List *environment;
static bool inherited[MAX_FILES];	/* such as the lock of "mtm node run" */
static int	outputs[] = {-1, -1, -1};	/* by descriptor, what the logging collector has replaced */
static char *notify_socket;

static void (*stock_handlers[NSIG]) (int signo);
static volatile sig_atomic_t restart_requested = false;
static volatile sig_atomic_t stop_requested = false;

/* The strings in a file of /proc.  Only the postmaster's children overwrite theirs, with the process title. */
static List *
read_strings(const char *path)
{
	FILE	   *file = fopen(path, "r");
	List	   *strings = NIL;
	char	   *string = NULL;
	size_t		size = 0;

	if (file == NULL)
	{
		obstacle = psprintf("it could not read \"%s\": %m", path);
		return NIL;
	}
	while (getdelim(&string, &size, '\0', file) > 0)
		strings = lappend(strings, pstrdup(string));
	free(string);
	fclose(file);
	return strings;
}

/* PostgreSQL has already left the directory from which relative paths were meant */
static void
make_directory_absolute(void)
{
	const char *given = getenv("PGDATA");
	char	   *absolute = pstrdup(ConfigFileName);

	get_parent_directory(absolute);
	for (int i = 1; i < list_length(arguments); i++)
	{
		const char *word = list_nth(arguments, i);

		if (strncmp(word, "-D", 2) == 0)
			given = word[2] != '\0' || i + 1 == list_length(arguments) ? word + 2 : list_nth(arguments, i + 1);
		else if (fnmatch("*config[-_]file=/*", word, 0) == 0)
			absolute = pstrdup(DataDir);
		else if (fnmatch("*ssl[-_]*=*", word, 0) != 0 && (fnmatch("*[-_]file=[!/]*", word, 0) == 0 || fnmatch("*data[-_]directory=[!/]*", word, 0) == 0))
			obstacle = psprintf("its command line has a relative path in \"%s\"", word);
	}
	if (given == NULL ? strcmp(absolute, DataDir) != 0 : !is_absolute_path(given))
		arguments = lappend(lappend(arguments, "-D"), absolute);
}

static void
handle_shutdown(int signo, siginfo_t *info, void *context)
{
	if (info->si_code != SI_QUEUE || info->si_value.sival_int != RESTART_VALUE)
		stop_requested = true;
	else if (stop_requested)
		return;
	else
	{
		restart_requested = true;
		/* After "STOPPING=1", systemd would kill a service that does not exit.  unsetenv() is not safe here. */
		if (notify_socket != NULL)
			notify_socket[0] = '\0';
	}
	stock_handlers[signo] (signo);
}

static void
start_again(int code, Datum arg)
{
	/* From here on, a request to stop stays pending until the new program handles it. */
	sigprocmask(SIG_SETMASK, &BlockSig, NULL);
	if (!restart_requested || stop_requested)
		return;
	Assert(!IsUnderPostmaster);
	ereport(LOG, (errmsg("restarting the server in place")));
	fflush(NULL);
	/* the old logging collector exits when its pipe is closed */
	for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++)
		if (outputs[fd] >= 0)
			(void) dup2(outputs[fd], fd);
	for (int fd = STDERR_FILENO + 1; fd < MAX_FILES; fd++)
		if (!inherited[fd])
			(void) fcntl(fd, F_SETFD, FD_CLOEXEC);
	linitial(arguments) = my_exec_path;
	StaticAssertStmt(sizeof(ListCell) == sizeof(char *), "the cells of a list must form an array of pointers");
	execve(my_exec_path, (char **) list_head(lappend(arguments, NULL)), (char **) list_head(lappend(environment, NULL)));
	ereport(FATAL, (errcode_for_file_access(), errmsg("could not execute \"%s\": %m", my_exec_path)));
}

void
mtm_server_restart_init(void)
{
	static const int signals[] = {SIGINT, SIGTERM, SIGQUIT};
	MemoryContext caller;

	if (!IsPostmasterEnvironment)
		return;
	caller = MemoryContextSwitchTo(TopMemoryContext);
	obstacle = NULL;
	arguments = read_strings("/proc/self/cmdline");
	environment = read_strings("/proc/self/environ");
	make_directory_absolute();
	MemoryContextSwitchTo(caller);
	notify_socket = getenv("NOTIFY_SOCKET");
	for (int fd = 0; fd < MAX_FILES; fd++)
		inherited[fd] = fcntl(fd, F_GETFD) >= 0;
	for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO && Logging_collector; fd++)
		outputs[fd] = fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	for (size_t i = 0; i < lengthof(signals); i++)
	{
		struct sigaction action;

		if (sigaction(signals[i], NULL, &action) != 0 || (action.sa_flags & SA_SIGINFO) != 0)
		{
			obstacle = "another library handles the postmaster's signals";
			return;
		}
		stock_handlers[signals[i]] = action.sa_handler;
		action.sa_sigaction = handle_shutdown;
		action.sa_flags |= SA_SIGINFO;
		(void) sigaction(signals[i], &action, NULL);
	}
	on_proc_exit(start_again, 0);
}

const char *
mtm_server_restart_obstacle(void)
{
	return access(my_exec_path, X_OK) != 0 ? psprintf("it cannot execute \"%s\": %m", my_exec_path) : obstacle;
}

void
mtm_server_restart(void)
{
	const char *cause = mtm_server_restart_obstacle();

	if (cause == NULL && sigqueue(PostmasterPid, SIGINT, (union sigval) {.sival_int = RESTART_VALUE}) != 0)
		cause = strerror(errno);
	if (cause != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the server cannot restart itself: %s", cause),
				 errhint("Restart it on its machine.")));
}
