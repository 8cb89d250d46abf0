/*-------------------------------------------------------------------------
 *
 * custom_settings.c
 *		Settings of users' own names (app.tenant) that this session has set.
 *
 * Defaults, triggers and index expressions may read them with current_setting(),
 * which is an error where nobody has set them.  So they travel: with DDL, and
 * before rows whose writing evaluates something.
 *
 * What a configuration file or the command line sets is this node's own, and so
 * is what belongs to a library that is loaded here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/compat/guc.h"
#include "capture.h"

static bool
is_custom(const struct config_generic *setting)
{
	return (setting->flags & GUC_CUSTOM_PLACEHOLDER) != 0 && setting->vartype == PGC_STRING &&
		(setting->source == PGC_S_DEFAULT || setting->source >= PGC_S_GLOBAL);
}

static bool
has_placeholder(struct config_generic **all, int n_all)
{
	for (int i = 0; i < n_all; i++)
	{
		if ((all[i]->flags & GUC_CUSTOM_PLACEHOLDER) != 0)
			return true;
	}
	return false;
}

int
mtm_custom_settings(const char ***names, const char ***values)
{
	static uint64 known_generation = 0;
	static bool any = false;
	uint64		generation = mtm_guc_generation();
	struct config_generic **all;
	int			n_all;
	int			n = 0;

	/* nearly no session has one, and this is asked for every row */
	if (generation == known_generation && !any)
		return 0;
	all = mtm_guc_variables(&n_all);
	if (generation != known_generation)
	{
		any = has_placeholder(all, n_all);
		known_generation = generation;
		if (!any)
			return 0;
	}
	*names = palloc(sizeof(char *) * n_all);
	*values = palloc(sizeof(char *) * n_all);
	for (int i = 0; i < n_all; i++)
	{
		const char *value;

		if (!is_custom(all[i]))
			continue;
		value = *((struct config_string *) all[i])->variable;
		(*names)[n] = all[i]->name;
		(*values)[n++] = value != NULL ? value : "";
	}
	return n;
}
