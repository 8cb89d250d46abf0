/*-------------------------------------------------------------------------
 *
 * libraries.c
 *		Finds multimaster in a list of libraries such as shared_preload_libraries.
 *
 */
#include "postgres.h"

#include "utils/varlena.h"

#include "libraries.h"

List *
mtm_libraries_of(const char *setting)
{
	List	   *names = NIL;
	ListCell   *lc;

	if (!SplitDirectoriesString(pstrdup(setting), ',', &names))
		return NIL;
	foreach(lc, names)
	{
		char	   *separator = last_dir_separator((char *) lfirst(lc));

		if (separator != NULL)
			lfirst(lc) = separator + 1;
	}
	return names;
}

const char *
mtm_libraries_find_ours(const List *names)
{
	const ListCell *lc;

	foreach(lc, names)
	{
		const char *name = lfirst(lc);

		if (strcmp(name, "multimaster") == 0 || strcmp(name, "multimaster.so") == 0 ||
			strcmp(name, "bdr") == 0 || strcmp(name, "bdr.so") == 0)
			return name;
	}
	return NULL;
}
