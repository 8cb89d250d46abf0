/*-------------------------------------------------------------------------
 *
 * patch.c
 *		Changing constant tables of the server while the library is loaded.
 *
 * The tables are read-only from the moment the server is loaded; they are
 * made writable for as long as it takes.  In the postmaster, before there is
 * another process.  Only redirect.c does it later, for a library that a backend loads.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "utils/fmgrtab.h"

#include "patch.h"
#include "redirect.h"

/* Aligned as the small variables are, so that the linker puts it with them */
Oid			mtm_patched[MTM_MAX_PATCHED] pg_attribute_aligned(sizeof(Oid));
int			mtm_n_patched = 0;

void
mtm_patch_refuse(const char *detail, const char *hint)
{
	ereport(FATAL,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("multimaster cannot capture changes on this server"),
			 errdetail("%s", detail),
			 errhint("%s", hint)));
}

/* Address ranges with their protection, from /proc/self/maps */
static int
page_protection(uintptr_t address)
{
	FILE	   *maps = fopen("/proc/self/maps", "r");
	char		line[1024];
	int			protection = -1;

	if (maps == NULL)
		return -1;
	while (protection < 0 && fgets(line, sizeof(line), maps) != NULL)
	{
		unsigned long long from;
		unsigned long long to;
		char		flags[5];

		if (sscanf(line, "%llx-%llx %4s", &from, &to, flags) == 3 &&
			address >= from && address < to)
			protection = (flags[0] == 'r' ? PROT_READ : 0) |
				(flags[1] == 'w' ? PROT_WRITE : 0) |
				(flags[2] == 'x' ? PROT_EXEC : 0);
	}
	fclose(maps);
	return protection;
}

void
mtm_patch(const void *target, const void *content, size_t size, const char *what)
{
	uintptr_t	page_size = (uintptr_t) sysconf(_SC_PAGESIZE);
	uintptr_t	first = (uintptr_t) target & ~(page_size - 1);
	uintptr_t	end = (uintptr_t) target + size;
	int			protection[4];
	int			n = 0;
	const char *hint = "Allow the server to change the protection of its own memory, for example in the SELinux or seccomp policy that it runs under.";

	/* it may lie across a page boundary */
	for (uintptr_t page = first; page < end; page += page_size)
	{
		protection[n] = page_protection(page);
		if (protection[n] < 0 || n + 1 == lengthof(protection))
			mtm_patch_refuse(psprintf("The protection of %s is not known.", what), hint);
		if (mprotect((void *) page, page_size, protection[n] | PROT_WRITE) != 0)
			mtm_patch_refuse(psprintf("The memory of %s cannot be made writable: %s.", what,
									  strerror(errno)), hint);
		n++;
	}
	memcpy(unconstify(void *, target), content, size);
	for (int i = 0; i < n; i++)
	{
		if (mprotect((void *) (first + i * page_size), page_size, protection[i]) != 0)
			mtm_patch_refuse(psprintf("The memory of %s cannot be made read-only again: %s.", what,
									  strerror(errno)), hint);
	}
	if (memcmp(target, content, size) != 0)
		mtm_patch_refuse(psprintf("The memory of %s could not be changed.", what), hint);
}

static void
patch_entry(Oid function, Oid alias, PGFunction expected, PGFunction replacement)
{
	uint16		i = InvalidOidBuiltinMapping;
	FmgrBuiltin changed;

	if (function <= fmgr_last_builtin_oid)
		i = fmgr_builtin_oid_index[function];
	if (i == InvalidOidBuiltinMapping || fmgr_builtins[i].foid != function ||
		fmgr_builtins[i].func != expected)
		mtm_patch_refuse(psprintf("Built-in function %u has been replaced by another library.", function),
						 "Remove that library from shared_preload_libraries.");
#ifdef USE_ASSERT_CHECKING
	/* a second entry for the same code would bypass the replacement */
	for (int other = 0; other < fmgr_nbuiltins; other++)
		Assert(other == i || fmgr_builtins[other].foid == alias || strcmp(fmgr_builtins[other].funcName, fmgr_builtins[i].funcName) != 0);
#endif
	changed = fmgr_builtins[i];
	changed.func = replacement;
	mtm_patch(&fmgr_builtins[i], &changed, sizeof(changed), "the table of built-in functions");
	if (mtm_n_patched >= MTM_MAX_PATCHED)
		elog(FATAL, "more than %d functions are replaced", MTM_MAX_PATCHED);
	mtm_patched[mtm_n_patched++] = function;
}

void
mtm_patch_builtin_pair(Oid function, Oid alias, PGFunction expected, PGFunction replacement)
{
	patch_entry(function, alias, expected, replacement);
	if (OidIsValid(alias))
		patch_entry(alias, function, expected, replacement);
	mtm_redirect_add((pg_funcptr_t) expected, (pg_funcptr_t) replacement);
}

void
mtm_patch_builtin(Oid function, PGFunction expected, PGFunction replacement)
{
	mtm_patch_builtin_pair(function, InvalidOid, expected, replacement);
}
