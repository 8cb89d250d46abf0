/*-------------------------------------------------------------------------
 *
 * redirect.c
 *		Redirects other libraries' direct calls of server functions.
 *
 * C code that calls nextval() does not consult the table of built-in functions (patch.c).  It
 * uses an address that the dynamic linker has stored in the library's global offset table.
 * PostgreSQL loads libraries with RTLD_NOW, so all those addresses are final, and they can be
 * recognized by their values on any architecture.  No machine code is changed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dlfcn.h>
#include <link.h>

#include "nodes/pg_list.h"
#include "utils/memutils.h"

#include "patch.h"
#include "redirect.h"

#define MAX_REDIRECTS	(MTM_MAX_PATCHED + 8)

typedef struct Library
{
	bool		redirected;
	char		name[FLEXIBLE_ARRAY_MEMBER];
} Library;

static pg_funcptr_t originals[MAX_REDIRECTS];
static pg_funcptr_t replacements[MAX_REDIRECTS];
static int	n_redirects = 0;
static List *libraries = NIL;

void
mtm_redirect_add(pg_funcptr_t original, pg_funcptr_t replacement)
{
	if (n_redirects >= MAX_REDIRECTS)
		elog(FATAL, "more than %d functions are redirected", MAX_REDIRECTS);
	originals[n_redirects] = original;
	replacements[n_redirects++] = replacement;
}

static uintptr_t
dynamic_entry(const struct link_map *map, int tag)
{
	for (const ElfW(Dyn) *entry = map->l_ld; entry->d_tag != DT_NULL; entry++)
	{
		if (entry->d_tag == tag)
			return entry->d_un.d_val;
	}
	return 0;
}

/* Handles one table of relocations */
static bool
redirect_table(const struct link_map *map, int table_tag, int size_tag, bool with_addends)
{
	uintptr_t	table = dynamic_entry(map, table_tag);
	size_t		size = dynamic_entry(map, size_tag);
	bool		redirected = false;

	if (table == 0)
		return false;
	/* some dynamic linkers leave it relative */
	if (table < map->l_addr)
		table += map->l_addr;
	for (size_t at = 0; at < size; at += with_addends ? sizeof(ElfW(Rela)) : sizeof(ElfW(Rel)))
	{
		const void *slot = (const void *) (map->l_addr + ((const ElfW(Rel) *) (table + at))->r_offset);
		pg_funcptr_t target;

		memcpy(&target, slot, sizeof(target));
		for (int i = 0; i < n_redirects; i++)
		{
			if (target == originals[i])
				mtm_patch(slot, &replacements[i], sizeof(target), map->l_name);
			redirected |= target == originals[i] || target == replacements[i];
		}
	}
	return redirected;
}

static bool
redirect_handle(void *handle)
{
	struct link_map *map;
	bool		redirected;

	if (dlinfo(handle, RTLD_DI_LINKMAP, &map) != 0)
		elog(ERROR, "could not inspect a loaded library: %s", dlerror());
	/* the replacements call the originals */
	if (map->l_ld == _DYNAMIC)
		return false;
	redirected = redirect_table(map, DT_RELA, DT_RELASZ, true);
	redirected |= redirect_table(map, DT_REL, DT_RELSZ, false);
	redirected |= redirect_table(map, DT_JMPREL, DT_PLTRELSZ, dynamic_entry(map, DT_PLTREL) == DT_RELA);
	return redirected;
}

bool
mtm_redirect_library(const char *name)
{
	Library    *library;
	MemoryContext old;
	void	   *handle;
	bool		redirected;
	ListCell   *lc;

	foreach(lc, libraries)
	{
		library = lfirst(lc);
		if (strcmp(library->name, name) == 0)
			return library->redirected;
	}
	(void) load_external_function(name, PG_MAGIC_FUNCTION_NAME_STRING, false, &handle);
	redirected = redirect_handle(handle);

	old = MemoryContextSwitchTo(TopMemoryContext);
	library = palloc(offsetof(Library, name) + strlen(name) + 1);
	library->redirected = redirected;
	memcpy(library->name, name, strlen(name) + 1);
	libraries = lappend(libraries, library);
	MemoryContextSwitchTo(old);
	return redirected;
}

void
mtm_redirect_loaded(void)
{
	static Size known = 1;		/* libraries are only ever appended to the server's list */
	Size		size = EstimateLibraryStateSpace();
	char	   *names;

	if (size == known)
		return;
	names = palloc(size);
	SerializeLibraryState(size, names);
	for (const char *name = names + known - 1; *name != '\0'; name += strlen(name) + 1)
		(void) mtm_redirect_library(name);
	pfree(names);
	known = size;
}
