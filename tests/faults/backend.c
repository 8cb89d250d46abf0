/*-------------------------------------------------------------------------
 *
 * backend.c
 *		Lets one call fail in one session: a library that tests LOAD.
 *
 *	 SET mtm_faults.kind = 'memory';	what fails, see below
 *	 SET mtm_faults.lasts = 1;			so many such calls in a row fail
 *	 SET mtm_faults.at = 17;			beginning with the 17th; 0: none, they are counted
 *	 <MARK> COMMIT;						in statements that begin with MARK, a comment
 *	 SHOW mtm_faults.calls;				how many there were
 *	 SHOW mtm_faults.hit;				where the first was: functions, the innermost first
 *
 *	 memory		palloc() and its kin: out of memory
 *	 file		temporary files, and those of NOTIFY: open, read, write, close, truncate
 *	 wait		waits (latch, lock, condition variable): the system call returns an error
 *	 cancel		... during which a cancel comes
 *	 terminate	... during which the session is terminated
 *
 * What counts is what multimaster does: calls with the library on the stack and not
 * PostgreSQL's own execution of a statement above it; and from the decision of the
 * cluster on all that may still make the local commit fail.  Left alone are error
 * messages, reserves for as long as they suffice, critical sections, where
 * PostgreSQL expects no failure itself, and two places that break by one without
 * multimaster, too: its statistics, and see is_new_lock().
 *
 * The server's tables of functions are changed in this one process.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <unistd.h>

#include "access/xact.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "nodes/memnodes.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#if PG_VERSION_NUM >= 170000
#include "utils/memutils_internal.h"
#endif

PG_MODULE_MAGIC;

void		_PG_init(void);

typedef enum Kind
{
	KIND_MEMORY,
	KIND_FILE,
	KIND_WAIT,
	KIND_CANCEL,
	KIND_TERMINATE
} Kind;

static const struct config_enum_entry kinds[] = {
	{"memory", KIND_MEMORY, false},
	{"file", KIND_FILE, false},
	{"wait", KIND_WAIT, false},
	{"cancel", KIND_CANCEL, false},
	{"terminate", KIND_TERMINATE, false},
	{NULL, 0, false}
};

#define MAX_FRAMES	64

#define MARK		"/* faults */"

static int	kind = KIND_MEMORY;
static int	at = 0;
static int	lasts = 1;
static int	calls = 0;
static char *hit = NULL;
static char hit_text[1024];

static bool deciding = false;	/* between the PRE_COMMIT callbacks and the next ones */
static uintptr_t library_from = 0;
static uintptr_t library_to = 0;

/* ---- whose call is it ---- */

typedef enum Side
{
	SIDE_UNKNOWN = 0,
	SIDE_OURS,
	SIDE_STATEMENT,				/* PostgreSQL executes one, called by a hook of ours */
	SIDE_OTHER
} Side;

static int
find_library(struct dl_phdr_info *info, size_t size, void *arg)
{
	const char *name = strrchr(info->dlpi_name, '/');

	if (name == NULL || strcmp(name, "/multimaster.so") != 0)
		return 0;
	for (int i = 0; i < info->dlpi_phnum; i++)
	{
		const ElfW(Phdr) *segment = &info->dlpi_phdr[i];

		if (segment->p_type == PT_LOAD && (segment->p_flags & PF_X) != 0)
		{
			library_from = info->dlpi_addr + segment->p_vaddr;
			library_to = library_from + segment->p_memsz;
		}
	}
	return 1;
}

static Side
look_up_side(void *frame)
{
	static const char *const statement[] = {
		"standard_ProcessUtility", "standard_ExecutorStart", "standard_ExecutorRun",
		"standard_ExecutorFinish", "standard_ExecutorEnd", "standard_planner"
	};
	Dl_info		info;

	if ((uintptr_t) frame >= library_from && (uintptr_t) frame < library_to)
		return SIDE_OURS;
	if (dladdr(frame, &info) == 0 || info.dli_sname == NULL)
		return SIDE_OTHER;
	for (size_t i = 0; i < lengthof(statement); i++)
	{
		if (strcmp(info.dli_sname, statement[i]) == 0)
			return SIDE_STATEMENT;
	}
	return SIDE_OTHER;
}

/* Looking up a name takes longer than all the rest */
static Side
side_of(void *frame)
{
	static struct
	{
		void	   *frame;
		Side		side;
	}			known[8192];
	int			i = ((uintptr_t) frame ^ ((uintptr_t) frame >> 13)) % lengthof(known);

	if (known[i].frame != frame)
	{
		known[i].side = look_up_side(frame);
		known[i].frame = frame;
	}
	return known[i].side;
}

static bool
is_ours(void *const *frames, int n)
{
	for (int i = 0; i < n; i++)
	{
		Side		side = side_of(frames[i]);

		if (side != SIDE_OTHER)
			return side == SIDE_OURS;
	}
	return false;
}

static void
note_hit(void *const *frames, int n)
{
	size_t		len = 0;

	hit_text[0] = '\0';
	for (int i = 0; i < n && len < sizeof(hit_text) - 80; i++)
	{
		Dl_info		info;

		if (dladdr(frames[i], &info) == 0)
			continue;
		if (info.dli_sname != NULL && strcmp(info.dli_sname, "PostgresMain") == 0)
			break;
		len += snprintf(hit_text + len, 80, "%s%.60s+%lx", len > 0 ? " < " : "",
						info.dli_sname ? info.dli_sname : "?",
						(unsigned long) ((char *) frames[i] - (char *) info.dli_fbase));
	}
}

/* In a statement with the mark, and what comes after its error */
static bool
is_armed(void)
{
	static bool armed = false;

	if (debug_query_string != NULL)
		armed = strncmp(debug_query_string, MARK, strlen(MARK)) == 0;
	return armed;
}

/* Counts the call if it is one of ours; true if it is to fail */
static bool
is_hit(void)
{
	static bool busy = false;
	void	   *frames[MAX_FRAMES];
	int			n;
	bool		ours;

	if (busy || CritSectionCount > 0 || !is_armed())
		return false;
	busy = true;
	n = backtrace(frames, MAX_FRAMES);
	ours = deciding || is_ours(frames, n);
	if (ours && ++calls == at)
	{
		note_hit(frames + 2, n - 2);
		deciding = false;		/* what fails is undone: by PostgreSQL as it can */
	}
	busy = false;
	return ours && at > 0 && calls >= at && calls - at < lasts;
}

/* ---- memory ---- */

static MemoryContextMethods real_methods;

#if PG_VERSION_NUM >= 170000
#define FLAGS				, int flags
#define PASS_FLAGS			, flags
#define out_of_memory(context, size)	MemoryContextAllocationFailure(context, size, flags)
#else
#define FLAGS
#define PASS_FLAGS
#define out_of_memory(context, size)	NULL
#endif

/* Has some memory of its own for the moment in which there is no other */
static bool
is_reserve(MemoryContext context)
{
	return strcmp(context->name, "TransactionAbortContext") == 0 ||
		strcmp(context->name, "multimaster reserve") == 0;
}

static bool
is_memory_hit(MemoryContext context)
{
	return kind == KIND_MEMORY && context != ErrorContext &&
		strncmp(context->name, "PgStat", 6) != 0 && is_hit();
}

/*
 * LockAcquireExtended() enters a lock before it has memory for its owners.  Only the end of the
 * whole transaction clears that away: after a caught error, taking the same lock is a crash.
 */
static bool
is_new_lock(MemoryContext context)
{
	void	   *frames[5];
	Dl_info		info;

	if (context != TopMemoryContext || !IsSubTransaction())
		return false;
	for (int n = backtrace(frames, lengthof(frames)); n > 0; n--)
	{
		if (dladdr(frames[n - 1], &info) != 0 && info.dli_sname != NULL &&
			strcmp(info.dli_sname, "LockAcquireExtended") == 0)
			return true;
	}
	return false;
}

static void *
our_alloc(MemoryContext context, Size size FLAGS)
{
	Size		before = context->mem_allocated;
	void	   *result;

	if (!is_reserve(context))
		return !is_new_lock(context) && is_memory_hit(context) ? out_of_memory(context, size) :
			real_methods.alloc(context, size PASS_FLAGS);

	result = real_methods.alloc(context, size PASS_FLAGS);
	if (context->mem_allocated > before && is_memory_hit(context))
		return out_of_memory(context, size);	/* it was not enough */
	return result;
}

#if PG_VERSION_NUM >= 160000
static void *
our_realloc(void *pointer, Size size FLAGS)
{
	MemoryContext context = GetMemoryChunkContext(pointer);

	return is_memory_hit(context) ? out_of_memory(context, size) :
		real_methods.realloc(pointer, size PASS_FLAGS);
}
#else
static void *
our_realloc(MemoryContext context, void *pointer, Size size)
{
	return is_memory_hit(context) ? NULL : real_methods.realloc(context, pointer, size);
}
#endif

/* ---- files and waits ---- */

static bool
is_path_hit(const char *path)
{
	return (strstr(path, "pgsql_tmp") != NULL || strstr(path, "pg_notify/") != NULL) && is_hit();
}

static bool
is_file_hit(int fd, int error)
{
	char		link[64];
	char		path[MAXPGPATH];
	ssize_t		len;

	if (kind != KIND_FILE || !is_armed())
		return false;
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	len = readlink(link, path, sizeof(path) - 1);
	path[Max(len, 0)] = '\0';
	if (!is_path_hit(path))
		return false;
	errno = error;
	return true;
}

static int
our_open(const char *path, int flags,...)
{
	va_list		args;
	int			mode;

	va_start(args, flags);
	mode = va_arg(args, int);
	va_end(args);
	if (kind == KIND_FILE && is_path_hit(path))
	{
		errno = ENOSPC;
		return -1;
	}
	return open(path, flags, mode);
}

static int
our_close(int fd)
{
	if (!is_file_hit(fd, EIO))
		return close(fd);
	close(fd);					/* as it is on Linux */
	errno = EIO;
	return -1;
}

static ssize_t
our_pread(int fd, void *buf, size_t size, off_t offset)
{
	return is_file_hit(fd, EIO) ? -1 : pread(fd, buf, size, offset);
}

static ssize_t
our_pwrite(int fd, const void *buf, size_t size, off_t offset)
{
	return is_file_hit(fd, ENOSPC) ? -1 : pwrite(fd, buf, size, offset);
}

static int
our_ftruncate(int fd, off_t size)
{
	return is_file_hit(fd, EIO) ? -1 : ftruncate(fd, size);
}

static int
our_epoll_wait(int epoll, struct epoll_event *events, int n, int timeout)
{
	if (kind >= KIND_WAIT && is_hit())
	{
		if (kind == KIND_WAIT)
		{
			errno = ENOMEM;
			return -1;
		}
		raise(kind == KIND_CANCEL ? SIGINT : SIGTERM);
	}
	return epoll_wait(epoll, events, n, timeout);
}

static const struct
{
	const char *name;
	void	   *ours;
}			replaced[] = {
	{"open", our_open},
	{"close", our_close},
	{"pread", our_pread},
	{"pwrite", our_pwrite},
	{"ftruncate", our_ftruncate},
	{"epoll_wait", our_epoll_wait},
};

/* ---- putting ours in place of theirs ---- */

static void
overwrite(void *target, const void *content, size_t size)
{
	uintptr_t	page_size = (uintptr_t) sysconf(_SC_PAGESIZE);
	uintptr_t	first = (uintptr_t) target & ~(page_size - 1);
	uintptr_t	end = (uintptr_t) target + size;

	if (mprotect((void *) first, end - first, PROT_READ | PROT_WRITE) != 0)
		elog(ERROR, "could not make the server's tables writable: %m");
	memcpy(target, content, size);
}

/* The server's calls of the C library go through a table that its relocations name */
static int
replace_calls(struct dl_phdr_info *info, size_t size, void *arg)
{
	const ElfW(Sym) *symbols = NULL;
	const char *strings = NULL;
	const ElfW(Rela) *table[2] = {NULL, NULL};
	size_t		bytes[2] = {0, 0};
	int		   *n = arg;

	for (int i = 0; i < info->dlpi_phnum; i++)
	{
		const ElfW(Dyn) *d;

		if (info->dlpi_phdr[i].p_type != PT_DYNAMIC)
			continue;
		for (d = (const void *) (info->dlpi_addr + info->dlpi_phdr[i].p_vaddr); d->d_tag != DT_NULL; d++)
		{
			if (d->d_tag == DT_SYMTAB)
				symbols = (const void *) d->d_un.d_ptr;
			else if (d->d_tag == DT_STRTAB)
				strings = (const void *) d->d_un.d_ptr;
			else if (d->d_tag == DT_JMPREL)
				table[0] = (const void *) d->d_un.d_ptr;
			else if (d->d_tag == DT_PLTRELSZ)
				bytes[0] = d->d_un.d_val;
			else if (d->d_tag == DT_RELA)
				table[1] = (const void *) d->d_un.d_ptr;
			else if (d->d_tag == DT_RELASZ)
				bytes[1] = d->d_un.d_val;
		}
	}
	for (int t = 0; t < 2; t++)
	{
		for (size_t i = 0; table[t] != NULL && symbols != NULL && strings != NULL &&
			 i < bytes[t] / sizeof(ElfW(Rela)); i++)
		{
			const char *name = strings + symbols[table[t][i].r_info >> 32].st_name;

			for (size_t j = 0; j < lengthof(replaced); j++)
			{
				if (strcmp(name, replaced[j].name) != 0)
					continue;
				overwrite((void *) (info->dlpi_addr + table[t][i].r_offset), &replaced[j].ours,
						  sizeof(void *));
				(*n)++;
			}
		}
	}
	return 1;					/* the first one is the program itself */
}

/* ---- start ---- */

/* Called before multimaster's, which was registered before */
static void
xact_callback(XactEvent event, void *arg)
{
	deciding = event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE;
}

static void
begin_to_count(int value, void *extra)
{
	calls = 0;
	hit_text[0] = '\0';
}

static const char *
show_hit(void)
{
	return hit_text;
}

void
_PG_init(void)
{
	MemoryContextMethods *methods = unconstify(MemoryContextMethods *, TopMemoryContext->methods);
	MemoryContextMethods changed = *methods;
	void	   *frames[2];
	int			n = 0;

	DefineCustomEnumVariable("mtm_faults.kind", "What fails.", NULL, &kind,
							 KIND_MEMORY, kinds, PGC_SUSET, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("mtm_faults.at", "Which call fails.", NULL, &at,
							0, 0, INT_MAX, PGC_SUSET, 0, NULL, begin_to_count, NULL);
	DefineCustomIntVariable("mtm_faults.lasts", "How many fail.", NULL, &lasts,
							1, 1, INT_MAX, PGC_SUSET, 0, NULL, NULL, NULL);
	DefineCustomIntVariable("mtm_faults.calls", "How many calls there were.", NULL, &calls,
							0, 0, INT_MAX, PGC_INTERNAL, 0, NULL, NULL, NULL);
	DefineCustomStringVariable("mtm_faults.hit", "Where it failed.", NULL, &hit,
							   "", PGC_INTERNAL, 0, NULL, NULL, show_hit);
	RegisterXactCallback(xact_callback, NULL);

	dl_iterate_phdr(find_library, NULL);
	if (library_from == 0)
		elog(ERROR, "multimaster is not loaded");
	(void) backtrace(frames, lengthof(frames)); /* loads a library the first time */

	real_methods = *methods;
	changed.alloc = our_alloc;
	changed.realloc = our_realloc;
	overwrite(methods, &changed, sizeof(changed));
	dl_iterate_phdr(replace_calls, &n);
	if (n < (int) lengthof(replaced))
		elog(ERROR, "found %d of %zu functions to replace", n, lengthof(replaced));
}
