/*-------------------------------------------------------------------------
 *
 * steps.c
 *		Ends a server at a step that a test names: a library that it loads behind
 *		multimaster, in shared_preload_libraries.
 *
 * A step is a call that multimaster, or for it the server, makes: each by which something
 * comes to be on disk, visible or known to another node.  They are counted for each of three
 * roles:
 *
 *	 commit		a session with the application name "writer", from its COMMIT until that is answered
 *	 fetch		a session of another node, which reads the journal here
 *	 merge		the process that fetches and merges
 *
 * The test reads and writes the file "steps" in the data directory, struct Steps.  At the step
 * that it has set there, before the call, all processes but the postmaster are killed at once.
 * That one starts them anew, and nobody is killed again.
 *
 * The tables through which calls go are changed, as in backend.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "access/xact.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/proc.h"

PG_MODULE_MAGIC;

void		_PG_init(void);

enum role
{
	ROLE_NONE, ROLE_COMMIT, ROLE_FETCH, ROLE_MERGE, ROLES
};

#define FILE_NAME		"steps"

static const struct
{
	const char *name;
	bool		of_server;		/* calls of the server itself, else those of the extension */
}			known[] = {
	{"pwrite", true},
	{"fdatasync", true},
	{"send", true},
	{"heap_insert", false},
	{"heap_update", false},
	{"index_insert", false},
	{"simple_table_tuple_delete", false},
	{"ExecInsertIndexTuples", false},
	{"CatalogTupleInsert", false},
	{"CatalogTupleUpdate", false},
	{"SPI_execute", false},
	{"SPI_execute_with_args", false},
	{"SPI_execute_plan_extended", false},
	{"GetLatestSnapshot", false},
	{"CommandCounterIncrement", false},
	{"StartTransactionCommand", false},
	{"CommitTransactionCommand", false},
	{"XLogFlush", false},
	{"pg_fsync", false},
	{"durable_rename", false},
	{"ConditionVariableBroadcast", false},
	{"PQsendQueryParams", false},
	{"PQgetResult", false},
	{"PQclear", false},
};

#define CALLS	lengthof(known)
/* No calls: the transaction is on disk, and visible, and the extension has not heard of it */
#define STEP_COMMITTED	CALLS
#define STEPS	(CALLS + 1)

typedef struct Steps
{
	uint32		role;			/* 0: nobody is killed */
	uint32		step;
	uint32		at;
	uint32		killed;			/* how often */
	struct
	{
		char		name[32];
		uint32		passed[ROLES];
	}			step_of[STEPS];
} Steps;

static Steps *steps;
static bool in_commit = false;	/* until it is answered */

static enum role
my_role(void)
{
	if (MyBackendType == B_BG_WORKER)
		return strcmp(MyBgworkerEntry->bgw_type, "multimaster applier") == 0 ? ROLE_MERGE : ROLE_NONE;
	if (MyBackendType != B_BACKEND || MyProcPort == NULL || MyProcPort->application_name == NULL)
		return ROLE_NONE;
	if (strcmp(MyProcPort->application_name, "multimaster") == 0)
		return ROLE_FETCH;
	return in_commit && strcmp(MyProcPort->application_name, "writer") == 0 ? ROLE_COMMIT : ROLE_NONE;
}

/* As if the power went off, but for the postmaster */
static void
end_all(void)
{
	steps->role = ROLE_NONE;
	steps->killed++;
	for (uint32 i = 0; i < ProcGlobal->allProcCount; i++)
	{
		int			pid = ProcGlobal->allProcs[i].pid;

		if (pid != 0 && pid != MyProcPid)
			kill(pid, SIGKILL);
	}
	kill(MyProcPid, SIGKILL);
	for (;;)
		pause();
}

static void
pass(uint32 step)
{
	enum role	role = my_role();

	if (role != ROLE_NONE && __atomic_add_fetch(&steps->step_of[step].passed[role], 1, __ATOMIC_SEQ_CST) == steps->at &&
		steps->role == role && steps->step == step)
		end_all();
	if (role == ROLE_COMMIT && strcmp(steps->step_of[step].name, "send") == 0)
		in_commit = false;
}

/* ---- calls ---- */

/*
 * One function stands for any whose arguments and result are numbers and pointers.  It passes on
 * more than there are, which does no harm by the calling conventions of 64-bit processors.
 */
typedef uintptr_t (*Call) (uintptr_t, uintptr_t, uintptr_t, uintptr_t, uintptr_t, uintptr_t, uintptr_t, uintptr_t,
						   uintptr_t);

static Call theirs[CALLS];

#define OURS(n) \
	static uintptr_t \
	call_##n(uintptr_t a, uintptr_t b, uintptr_t c, uintptr_t d, uintptr_t e, uintptr_t f, uintptr_t g, uintptr_t h, \
			 uintptr_t i) \
	{ \
		pass(n); \
		return theirs[n] (a, b, c, d, e, f, g, h, i); \
	}

OURS(0) OURS(1) OURS(2) OURS(3) OURS(4) OURS(5) OURS(6) OURS(7) OURS(8) OURS(9) OURS(10) OURS(11)
OURS(12) OURS(13) OURS(14) OURS(15) OURS(16) OURS(17) OURS(18) OURS(19) OURS(20) OURS(21) OURS(22) OURS(23)

static const Call ours[] = {
	call_0, call_1, call_2, call_3, call_4, call_5, call_6, call_7, call_8, call_9, call_10, call_11,
	call_12, call_13, call_14, call_15, call_16, call_17, call_18, call_19, call_20, call_21, call_22, call_23
};

StaticAssertDecl(lengthof(ours) == CALLS, "each call needs a function");

static void
replace(void **slot, size_t i)
{
	uintptr_t	page_size = (uintptr_t) sysconf(_SC_PAGESIZE);
	uintptr_t	first = (uintptr_t) slot & ~(page_size - 1);

	/* not *slot, which may lead to the function only after its first call */
	theirs[i] = (Call) dlsym(RTLD_DEFAULT, known[i].name);
	if (theirs[i] == NULL || mprotect((void *) first, page_size, PROT_READ | PROT_WRITE) != 0)
		elog(FATAL, "could not take the place of %s()", known[i].name);
	*slot = (void *) ours[i];
}

/* Of the server, which comes first, and of the extension */
static int
replace_calls(struct dl_phdr_info *info, size_t size, void *arg)
{
	const char *base_name = strrchr(info->dlpi_name, '/');
	bool		is_server = info->dlpi_name[0] == '\0';
	const ElfW(Sym) *symbols = NULL;
	const char *strings = NULL;
	const ElfW(Rela) *table[2] = {NULL, NULL};
	size_t		bytes[2] = {0, 0};
	int		   *n = arg;

	if (!is_server && (base_name == NULL || strcmp(base_name, "/multimaster.so") != 0))
		return 0;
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
	if (symbols == NULL || strings == NULL)
		return 0;
	for (int t = 0; t < 2; t++)
	{
		for (size_t i = 0; table[t] != NULL && i < bytes[t] / sizeof(ElfW(Rela)); i++)
		{
			const char *name = strings + symbols[table[t][i].r_info >> 32].st_name;

			for (size_t j = 0; j < CALLS; j++)
			{
				if (known[j].of_server == is_server && strcmp(name, known[j].name) == 0)
				{
					replace((void **) (info->dlpi_addr + table[t][i].r_offset), j);
					(*n)++;
				}
			}
		}
	}
	return 0;
}

/* ---- start ---- */

/* Called before multimaster's, which was registered before */
static void
xact_callback(XactEvent event, void *arg)
{
	if (event == XACT_EVENT_PRE_COMMIT && MyBackendType == B_BACKEND)
		in_commit = true;
	else if (event == XACT_EVENT_COMMIT)
		pass(STEP_COMMITTED);
	else if (event == XACT_EVENT_ABORT)
		in_commit = false;
}

void
_PG_init(void)
{
	int			fd = open(FILE_NAME, O_RDWR | O_CREAT, 0600);
	int			n = 0;

	if (!process_shared_preload_libraries_in_progress)
		elog(ERROR, "this library belongs into shared_preload_libraries");
	if (fd < 0 || ftruncate(fd, sizeof(Steps)) != 0)
		elog(FATAL, "could not make file \"%s\": %m", FILE_NAME);
	steps = mmap(NULL, sizeof(Steps), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (steps == MAP_FAILED)
		elog(FATAL, "could not map file \"%s\": %m", FILE_NAME);
	close(fd);
	for (size_t i = 0; i < STEPS; i++)
		strlcpy(steps->step_of[i].name, i == STEP_COMMITTED ? "committed" : known[i].name, sizeof(steps->step_of[i].name));
	RegisterXactCallback(xact_callback, NULL);
	dl_iterate_phdr(replace_calls, &n);
	if (n < (int) CALLS)
		elog(FATAL, "found %d of %zu functions to replace", n, CALLS);
}
