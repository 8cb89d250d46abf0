/*-------------------------------------------------------------------------
 *
 * row_settings.c
 *		Settings under which a row's expressions are evaluated.
 *
 * An immutable expression may obey a setting: float8 and bytea as text do, and
 * so does what calls itself immutable and turns a time into a date.  On one
 * server the sessions agree about it; the applier is a session of its own, whose
 * index would hold other values.  What large values are compressed with decides
 * whether they fit into an index at all.
 *
 * So these settings travel with the search_path, before rows whose writing
 * evaluates something, unless they are what the applier has by itself.
 *
 * In an asynchronous cluster session_replication_role = replica travels the same way, though
 * the applier has it: it tells that no foreign key was checked (replication/async_merge/foreign.c, F5).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/trigger.h"
#include "utils/guc.h"

#include "base/compat/guc.h"
#include "capture.h"

/* In the applier */
const MtmBackgroundSetting mtm_row_defaults[MTM_ROW_DEFAULTS] = {
	{"DateStyle", "ISO, MDY"},
	{"IntervalStyle", "postgres"},
	{"TimeZone", "GMT"},
	{"array_nulls", "on"},
	{"backslash_quote", "safe_encoding"},
	{"bytea_output", "hex"},
	{"default_text_search_config", "pg_catalog.simple"},
	{"default_toast_compression", "pglz"},
	{"extra_float_digits", "1"},
	{"quote_all_identifiers", "off"},
	{"row_security", "on"},
	{"standard_conforming_strings", "on"},
	{"timezone_abbreviations", "Default"},
	{"transform_null_equals", "off"},
	{"xmlbinary", "base64"},
	{"xmloption", "content"}
};

/* These are always sent, so that the applier can keep its server's values for rows from older releases */
static const char *const locale_settings[] = {"lc_monetary", "lc_numeric", "lc_time"};

/* A longer one is not a name that another node would know */
#define MAX_VALUE	256

/* Once that was told, its end has to be told, too */
static bool told_replica = false;

static bool
is_replica(void)
{
	return SessionReplicationRole == SESSION_REPLICATION_ROLE_REPLICA && mtm_shared->eventual && !mtm_am_merging;
}

bool
mtm_row_settings_tell_role(void)
{
	return told_replica || is_replica();
}

int
mtm_row_settings(const char ***names, const char ***values)
{
	static char text[MTM_ROW_DEFAULTS][MAX_VALUE];
	static struct config_generic *settings[MTM_ROW_DEFAULTS];
	static struct config_generic *locales[lengthof(locale_settings)];
	const char **custom_names = NULL;
	const char **custom_values = NULL;
	int			n_custom = mtm_custom_settings(&custom_names, &custom_values);
	int			n = 0;

	*names = palloc(sizeof(char *) * (MTM_ROW_DEFAULTS + lengthof(locale_settings) + 1 + n_custom));
	*values = palloc(sizeof(char *) * (MTM_ROW_DEFAULTS + lengthof(locale_settings) + 1 + n_custom));
	for (int i = 0; i < MTM_ROW_DEFAULTS; i++)
	{
		const char *value = mtm_guc_value(mtm_row_defaults[i].name, &settings[i]);

		if (strcmp(value, mtm_row_defaults[i].value) == 0)
			continue;
		/* some are printed into one and the same buffer */
		strlcpy(text[i], value, MAX_VALUE);
		(*names)[n] = mtm_row_defaults[i].name;
		(*values)[n++] = text[i];
	}
	for (size_t i = 0; i < lengthof(locale_settings); i++)
	{
		(*names)[n] = locale_settings[i];
		(*values)[n++] = mtm_guc_value(locale_settings[i], &locales[i]);
	}
	if (is_replica())
	{
		told_replica = true;
		(*names)[n] = "session_replication_role";
		(*values)[n++] = "replica";
	}
	for (int i = 0; i < n_custom; i++)
	{
		(*names)[n] = custom_names[i];
		(*values)[n++] = custom_values[i];
	}
	if (custom_names != NULL)
	{
		pfree(custom_names);
		pfree(custom_values);
	}
	return n;
}
