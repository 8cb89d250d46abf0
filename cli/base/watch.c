/*-------------------------------------------------------------------------
 *
 * watch.c
 *		Runs a command periodically, and redraws its output in place on a terminal.
 *
 * The output of each run is collected in memory before it is drawn, so that the screen does not flicker
 * while we wait for a slow server.
 *
 */
#include "watch.h"

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "clock.h"
#include "process.h"
#include "table.h"
#include "text.h"

/* ANSI escape sequences: move the cursor home, erase to the end of the line, erase to the end of the screen */
#define HOME			"\033[H"
#define REST_OF_LINE	"\033[K"
#define REST_OF_SCREEN	"\033[J"

/* Returns the number of screen rows that a line of UTF-8 text occupies on a terminal of the given width */
static int
rows_of(const char *line, size_t len, int width)
{
	int			characters = 0;

	for (size_t i = 0; i < len; i++)
		characters += ((unsigned char) line[i] & 0xC0) != 0x80;
	return characters == 0 ? 1 : (characters + width - 1) / width;
}

/* Redraws the screen.  If the text is too long, its end is cut off, because the summary comes first. */
static void
draw(const char *picture)
{
	struct winsize size = {0};
	int			left;

	if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_row == 0 || size.ws_col == 0)
		size = (struct winsize) {.ws_row = 24,.ws_col = 80};
	left = size.ws_row - 1;
	fputs(HOME, stdout);
	while (*picture != '\0')
	{
		size_t		len = strcspn(picture, "\n");

		left -= rows_of(picture, len, size.ws_col);
		if (left < 0)
			break;
		printf("%.*s%s\n", (int) len, picture, REST_OF_LINE);
		picture += len + (picture[len] == '\n');
	}
	fputs(REST_OF_SCREEN, stdout);
}

static const char *
time_of_day(void)
{
	time_t		now = time(NULL);
	struct tm	local;
	char		text[64] = "";

	if (localtime_r(&now, &local) != NULL)
		strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S %Z", &local);
	return text_copy(text);
}

enum mtm_exit
watch(const struct invocation *inv, enum mtm_exit (*look) (const struct invocation *inv, FILE *out), int seconds)
{
	bool		terminal = isatty(STDOUT_FILENO);
	bool		first = true;
	enum mtm_exit rc = MTM_EXIT_OK;

	process_catch_signals();
	while (!process_interrupted)
	{
		struct text_block *mark = text_mark();
		int64_t		due = clock_ms() + (int64_t) seconds * 1000;
		char	   *picture = NULL;
		size_t		len = 0;
		FILE	   *out = open_memstream(&picture, &len);
		enum mtm_exit now;

		if (out == NULL)
			return fail(MTM_EXIT_INTERNAL, "out of memory");
		if (terminal)
		{
			fprintf(out, "%s, every %d s; press Ctrl-C to quit\n\n", time_of_day(), seconds);
			message_set_output(out);
		}
		now = look(inv, out);
		message_set_output(NULL);
		fclose(out);
		/* Discard an interrupted run, whose errors were caused by the signal and not by the cluster. */
		if (!process_interrupted)
		{
			rc = now;
			if (terminal)
				draw(picture);
			else
				printf("%s%s", first || table_format_of(inv) != TABLE_ALIGNED ? "" : "\n", picture);
			first = false;
		}
		free(picture);
		text_release(mark);
		if (fflush(stdout) != 0 || rc == MTM_EXIT_USAGE)
			break;
		while (!process_interrupted && clock_ms() < due)
			sleep_ms((int) (due - clock_ms()));
	}
	return rc;
}
