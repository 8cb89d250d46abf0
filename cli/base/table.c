/*-------------------------------------------------------------------------
 *
 * table.c
 *		Data for stdout: an aligned table, JSON, or tab-separated values.
 *
 *-------------------------------------------------------------------------
 */
#include "table.h"

#include <string.h>

#include "escape.h"
#include "text.h"

enum table_format
table_format_of(const struct invocation *inv)
{
	const char *format = option_text(inv, OPT_FORMAT, "table");

	if (option_given(inv, OPT_JSON) || strcmp(format, "json") == 0)
		return TABLE_JSON;
	return strcmp(format, "tsv") == 0 ? TABLE_TSV : TABLE_ALIGNED;
}

struct table *
table_new(int ncolumns, const char *const *columns)
{
	struct table *t = text_alloc(sizeof(*t));

	t->ncolumns = ncolumns;
	t->columns = columns;
	return t;
}

struct cell *
table_row(struct table *t)
{
	if (t->nrows == t->capacity)
	{
		struct cell *larger;

		t->capacity = t->capacity ? t->capacity * 2 : 16;
		larger = text_alloc(sizeof(struct cell) * (size_t) t->capacity * (size_t) t->ncolumns);
		if (t->nrows > 0)
			memcpy(larger, t->cells,
				   sizeof(struct cell) * (size_t) t->nrows * (size_t) t->ncolumns);
		t->cells = larger;
	}
	return &t->cells[t->nrows++ * t->ncolumns];
}

struct cell
cell_text(const char *text)
{
	return (struct cell) {text ? CELL_TEXT : CELL_NULL, text};
}

struct cell
cell_raw(const char *text)
{
	return (struct cell) {text ? CELL_RAW : CELL_NULL, text};
}

struct cell
cell_bool(bool value)
{
	return cell_raw(value ? "true" : "false");
}

struct cell
cell_int(int value)
{
	return cell_raw(text_format("%d", value));
}

/* Characters, not bytes, of a UTF-8 string */
static int
width(const char *s)
{
	int			n = 0;

	for (; *s != '\0'; s++)
		n += ((unsigned char) *s & 0xC0) != 0x80;
	return n;
}

static const char *
shown(const struct cell *c)
{
	if (c->kind == CELL_NULL)
		return "";
	if (c->kind == CELL_RAW && strcmp(c->text, "true") == 0)
		return "yes";
	if (c->kind == CELL_RAW && strcmp(c->text, "false") == 0)
		return "no";
	return printable(c->text);
}

static bool
is_number(const struct cell *c)
{
	return c->kind == CELL_RAW && strspn(c->text, "-0123456789.") == strlen(c->text);
}

static void
print_aligned(FILE *out, const struct table *t)
{
	int		   *widths = text_alloc(sizeof(int) * (size_t) t->ncolumns);

	for (int c = 0; c < t->ncolumns; c++)
	{
		widths[c] = width(t->columns[c]);
		for (int r = 0; r < t->nrows; r++)
		{
			int			w = width(shown(&t->cells[r * t->ncolumns + c]));

			if (w > widths[c])
				widths[c] = w;
		}
	}
	for (int r = -1; r < t->nrows; r++)
	{
		int			gap = 0;	/* blanks owed before the next text: none at a line's end */

		for (int c = 0; c < t->ncolumns; c++)
		{
			const struct cell *cell = r < 0 ? NULL : &t->cells[r * t->ncolumns + c];
			const char *text = cell ? shown(cell) : t->columns[c];
			int			pad = widths[c] - width(text);
			bool		right = t->nrows > 0 && is_number(&t->cells[c]) && (cell == NULL || is_number(cell));

			if (text[0] != '\0')
			{
				fprintf(out, "%*s%s", gap + (right ? pad : 0), "", text);
				gap = right ? 0 : pad;
			}
			else
				gap += widths[c];
			gap += 2;
		}
		fputc('\n', out);
	}
}

static void
print_tsv(FILE *out, const struct table *t)
{
	for (int c = 0; c < t->ncolumns; c++)
		fprintf(out, "%s%s", c ? "\t" : "", t->columns[c]);
	fputc('\n', out);
	for (int i = 0; i < t->nrows * t->ncolumns; i++)
	{
		const struct cell *cell = &t->cells[i];

		if (i % t->ncolumns > 0)
			fputc('\t', out);
		for (const char *p = cell->kind == CELL_NULL ? "" : printable_lines(cell->text); *p != '\0'; p++)
		{
			if (*p == '\t')
				fputs("\\t", out);
			else if (*p == '\n')
				fputs("\\n", out);
			else if (*p == '\\')
				fputs("\\\\", out);
			else
				fputc(*p, out);
		}
		if (i % t->ncolumns == t->ncolumns - 1)
			fputc('\n', out);
	}
}

void
json_print_string(FILE *out, const char *s)
{
	fputs(cell_escaped(s, TABLE_JSON).text, out);
}

void
json_rows(FILE *out, const struct table *t, int indent)
{
	fputc('[', out);
	for (int r = 0; r < t->nrows; r++)
	{
		fprintf(out, "%s\n%*s{", r ? "," : "", indent + 2, "");
		for (int c = 0; c < t->ncolumns; c++)
		{
			const struct cell *cell = &t->cells[r * t->ncolumns + c];

			if (c > 0)
				fputs(", ", out);
			json_print_string(out, t->columns[c]);
			fputs(": ", out);
			if (cell->kind == CELL_TEXT)
				json_print_string(out, cell->text);
			else
				fputs(cell->kind == CELL_NULL ? "null" : cell->text, out);
		}
		fputc('}', out);
	}
	if (t->nrows > 0)
		fprintf(out, "\n%*s", indent, "");
	fputc(']', out);
}

void
table_print(FILE *out, const struct table *t, enum table_format format)
{
	if (format == TABLE_JSON)
	{
		json_rows(out, t, 0);
		fputc('\n', out);
	}
	else if (format == TABLE_TSV)
		print_tsv(out, t);
	else
		print_aligned(out, t);
}
