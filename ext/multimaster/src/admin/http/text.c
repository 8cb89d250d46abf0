/*-------------------------------------------------------------------------
 *
 * text.c
 *		Small pieces of JSON and HTML.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/json.h"
#include "utils/timestamp.h"

#include "http_private.h"

/* A key, after a comma unless it is the first of its object */
void
mtm_http_json_key(StringInfo to, const char *key)
{
	if (to->len > 0 && to->data[to->len - 1] != '{' && to->data[to->len - 1] != '[')
		appendStringInfoString(to, ", ");
	if (key == NULL)
		return;
	escape_json(to, key);
	appendStringInfoString(to, ": ");
}

void
mtm_http_json_text(StringInfo to, const char *key, const char *value)
{
	mtm_http_json_key(to, key);
	if (value == NULL)
		appendStringInfoString(to, "null");
	else
		escape_json(to, value);
}

void
mtm_http_json_u64(StringInfo to, const char *key, uint64 value)
{
	mtm_http_json_key(to, key);
	appendStringInfo(to, UINT64_FORMAT, value);
}

void
mtm_http_json_bool(StringInfo to, const char *key, bool value)
{
	mtm_http_json_key(to, key);
	appendStringInfoString(to, value ? "true" : "false");
}

void
mtm_http_json_ms(StringInfo to, const char *key, int64 us)
{
	mtm_http_json_key(to, key);
	appendStringInfo(to, "%.3f", us / 1000.0);
}

/* ISO 8601 in UTC: the worker follows no session's settings */
void
mtm_http_json_time(StringInfo to, const char *key, TimestampTz at)
{
	char		text[64];
	pg_time_t	t = timestamptz_to_time_t(at);

	mtm_http_json_key(to, key);
	if (at == 0)
	{
		appendStringInfoString(to, "null");
		return;
	}
	pg_strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", pg_gmtime(&t));
	appendStringInfo(to, "\"%s.%03dZ\"", text, (int) ((at % USECS_PER_SEC + USECS_PER_SEC) % USECS_PER_SEC / 1000));
}

void
mtm_http_html(StringInfo to, const char *text)
{
	for (; *text; text++)
	{
		switch (*text)
		{
			case '&':
				appendStringInfoString(to, "&amp;");
				break;
			case '<':
				appendStringInfoString(to, "&lt;");
				break;
			case '>':
				appendStringInfoString(to, "&gt;");
				break;
			case '"':
				appendStringInfoString(to, "&quot;");
				break;
			default:
				appendStringInfoChar(to, *text);
		}
	}
}
