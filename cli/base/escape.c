/*-------------------------------------------------------------------------
 *
 * escape.c
 *		Printing names and values that can contain any bytes.
 *
 * Whoever can insert a row chooses what the administrator's terminal receives,
 * and a damaged value need not be valid in any encoding.
 *
 *-------------------------------------------------------------------------
 */
#include "escape.h"

#include <string.h>

#include "text.h"

enum style
{
	STYLE_LINE,
	STYLE_LINES,				/* keeps tabs and newlines, which table.c escapes for TSV */
	STYLE_JSON_STRING,			/* the contents of a string */
	STYLE_JSON					/* a document whose strings are escaped already */
};

/* The length of the UTF-8 character at s, or 0 if it is invalid */
static int
decode(const unsigned char *s, unsigned *code)
{
	static const unsigned smallest[] = {0, 0, 0x80, 0x800, 0x10000};
	int			length = *s < 0x80 ? 1 : *s < 0xC0 ? 0 : *s < 0xE0 ? 2 : *s < 0xF0 ? 3 : *s < 0xF8 ? 4 : 0;

	*code = length == 1 ? *s : *s & (0x7Fu >> length);
	for (int i = 1; i < length; i++)
	{
		if ((s[i] & 0xC0) != 0x80)
			return 0;
		*code = *code << 6 | (s[i] & 0x3F);
	}
	return *code < smallest[length] || *code > 0x10FFFF || (*code >= 0xD800 && *code <= 0xDFFF) ? 0 : length;
}

/* Including Unicode's line separators, and the characters that reorder a line */
static bool
is_control(unsigned code)
{
	return code < 0x20 || (code >= 0x7F && code <= 0x9F) || (code >= 0x2028 && code <= 0x202E) ||
		(code >= 0x2066 && code <= 0x2069);
}

static const char *
escape(const char *text, enum style style)
{
	bool		json = style == STYLE_JSON || style == STYLE_JSON_STRING;
	struct text_buffer out = {0};
	const char *plain = text;

	/* most text needs no copy, which matters to commands that run for a long time */
	while (*plain >= ' ' && *plain <= '~')
		plain++;
	if (*plain == '\0' && style == STYLE_LINES)
		return text;
	while (*text != '\0')
	{
		unsigned	code;
		int			length = decode((const unsigned char *) text, &code);
		char		shown[16];

		if (length == 0)
			snprintf(shown, sizeof(shown), "%sx%02x", json ? "\\\\" : "\\", (unsigned char) *text);
		else if (style == STYLE_JSON_STRING && (code == '"' || code == '\\'))
			snprintf(shown, sizeof(shown), "\\%c", *text);
		else if (!is_control(code) || (style == STYLE_LINES && (code == '\t' || code == '\n')))
			snprintf(shown, sizeof(shown), "%.*s", length, text);
		else if (code == '\t' || code == '\n')
			snprintf(shown, sizeof(shown), "\\%c", code == '\t' ? 't' : 'n');
		else
			snprintf(shown, sizeof(shown), "\\u%04x", code);
		text_add(&out, shown, strlen(shown));
		text += length > 0 ? length : 1;
	}
	return out.data != NULL ? out.data : "";
}

const char *
printable(const char *text)
{
	return escape(text, STYLE_LINE);
}

const char *
printable_lines(const char *text)
{
	return escape(text, STYLE_LINES);
}

struct cell
cell_escaped(const char *text, enum table_format format)
{
	if (text == NULL)
		return cell_text(NULL);
	if (format == TABLE_JSON)
		return cell_raw(text_format("\"%s\"", escape(text, STYLE_JSON_STRING)));
	return cell_text(text_copy(text));
}

struct cell
cell_escaped_json(const char *json)
{
	return cell_raw(json != NULL ? escape(json, STYLE_JSON) : NULL);
}
