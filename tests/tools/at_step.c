/*-------------------------------------------------------------------------
 *
 * at_step.c
 *		For LD_PRELOAD: sends the process group a signal just before the program
 *		takes a certain step.
 *
 * A step is a call that makes, renames or removes a file, runs a program or sends a
 * query.  Children count with their parent, until they run another program.
 *
 *	AT_STEP			"SIGNAL N": before step N, from 1
 *	AT_STEP_ONLY	an extended regular expression: the calls that are steps
 *	AT_STEP_SKIP	another one: but for these
 *	AT_STEP_LOG		a file that gets a line for each step
 *
 *-------------------------------------------------------------------------
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <libpq-fe.h>
#include <limits.h>
#include <regex.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define NEXT(function) ((__typeof__(&function)) dlsym(RTLD_NEXT, #function))

static atomic_int *taken;
static int	signum;
static int	chosen;
static regex_t only;
static regex_t skip;
static char *log_path;

static bool
compile(regex_t *pattern, const char *variable)
{
	const char *text = getenv(variable);

	return text != NULL && regcomp(pattern, text, REG_EXTENDED | REG_NOSUB) == 0;
}

static void __attribute__((constructor))
begin(void)
{
	const char *at = getenv("AT_STEP");
	const char *path = getenv("AT_STEP_LOG");

	taken = mmap(NULL, sizeof(*taken), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (taken == MAP_FAILED || at == NULL || path == NULL || sscanf(at, "%d %d", &signum, &chosen) != 2 ||
		!compile(&only, "AT_STEP_ONLY") || !compile(&skip, "AT_STEP_SKIP"))
	{
		fprintf(stderr, "at_step: one of the variables AT_STEP* is missing or wrong\n");
		_exit(125);
	}
	log_path = strdup(path);
	unsetenv("LD_PRELOAD");
}

static void
step(const char *verb, const char *object)
{
	char		line[1024];
	int			fd;

	snprintf(line, sizeof(line), "%s %s", verb, object);
	for (char *p = line; (p = strchr(p, '\n')) != NULL;)
		*p = ' ';
	if (regexec(&only, line, 0, NULL, 0) != 0 || regexec(&skip, line, 0, NULL, 0) == 0)
		return;
	fd = open(log_path, O_WRONLY | O_APPEND | O_CLOEXEC);
	if (fd < 0 || dprintf(fd, "%s\n", line) < 0)
		_exit(125);
	close(fd);
	if (atomic_fetch_add(taken, 1) + 1 == chosen)
		kill(0, signum);
}

/* What is not there is not removed */
static void
removal(const char *directory, const char *name)
{
	char		path[PATH_MAX * 2];
	struct stat st;

	snprintf(path, sizeof(path), "%s%s%s", directory, directory[0] ? "/" : "", name);
	if (lstat(path, &st) == 0)
		step("remove", path);
}

int
mkdir(const char *path, mode_t mode)
{
	step("mkdir", path);
	return NEXT(mkdir) (path, mode);
}

int
rename(const char *from, const char *to)
{
	step("rename to", to);
	return NEXT(rename) (from, to);
}

int
rmdir(const char *path)
{
	removal("", path);
	return NEXT(rmdir) (path);
}

int
unlink(const char *path)
{
	removal("", path);
	return NEXT(unlink) (path);
}

int
unlinkat(int fd, const char *name, int flags)
{
	char		link[64];
	char		directory[PATH_MAX] = "";
	struct stat st;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	/* one that only finds out that it is a directory changes nothing */
	if (fstatat(fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode) == ((flags & AT_REMOVEDIR) != 0) &&
		(name[0] == '/' || readlink(link, directory, sizeof(directory) - 1) > 0))
		removal(directory, name);
	return NEXT(unlinkat) (fd, name, flags);
}

/* Before the fork: afterwards the child may be in a group of its own */
pid_t
fork(void)
{
	step("fork", "");
	return NEXT(fork) ();
}

int
PQsendQuery(PGconn *conn, const char *query)
{
	step("query", query);
	return NEXT(PQsendQuery) (conn, query);
}

int
PQsendQueryParams(PGconn *conn, const char *command, int nParams, const Oid *paramTypes, const char *const *paramValues,
				  const int *paramLengths, const int *paramFormats, int resultFormat)
{
	step("query", command);
	return NEXT(PQsendQueryParams) (conn, command, nParams, paramTypes, paramValues, paramLengths, paramFormats, resultFormat);
}
