/*-------------------------------------------------------------------------
 *
 * progress_bar.c
 *		Progress on stderr: a bar on a terminal, otherwise an occasional line.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "../base/clock.h"
#include "verify.h"

#define BAR_WIDTH		20
#define REDRAW_MS		200
#define LOG_LINE_MS		10000
/* An earlier estimate would mostly reflect the time it takes to connect */
#define ESTIMATE_MS		2000

static struct
{
	const char *activity;
	int64_t		total;
	int64_t		began;
	int64_t		shown_at;
	bool		quiet;
	bool		terminal;
	bool		visible;
}			bar;

void
progress_bar_begin(const char *activity, int64_t total_bytes, bool quiet)
{
	const char *term = getenv("TERM");

	bar.activity = activity;
	bar.total = total_bytes;
	bar.began = bar.shown_at = clock_ms();
	bar.quiet = quiet;
	bar.terminal = isatty(STDERR_FILENO) && (term == NULL || strcmp(term, "dumb") != 0);
}

static const char *
duration_text(int64_t ms)
{
	int			s = (int) (ms / 1000);

	return s >= 3600 ? text_format("%d:%02d:%02d", s / 3600, s / 60 % 60, s % 60) : text_format("%d:%02d", s / 60, s % 60);
}

static const char *
figures(int64_t bytes, int64_t elapsed)
{
	double		fraction = (double) bytes / bar.total;
	bool		large = bar.total >= INT64_C(1) << 30;
	double		unit = large ? 1 << 30 : 1 << 20;
	char		cells[BAR_WIDTH + 1] = {0};

	for (int i = 0; i < BAR_WIDTH; i++)
		cells[i] = i < (int) (fraction * BAR_WIDTH) ? '#' : '.';
	return text_format("[%s] %3d%%  %.1f of %.1f %s%s", cells, (int) (100 * fraction), bytes / unit, bar.total / unit,
					   large ? "GB" : "MB", elapsed < ESTIMATE_MS || fraction < 0.001 || bytes == bar.total ? "" :
					   text_format(", %s left", duration_text((int64_t) (elapsed / fraction) - elapsed)));
}

void
progress_bar_show(int64_t bytes)
{
	int64_t		now = clock_ms();
	struct text_block *mark = text_mark();
	struct winsize size;
	const char *line;

	if (bar.quiet || now - bar.shown_at < (bar.terminal ? REDRAW_MS : LOG_LINE_MS))
		return;
	bar.shown_at = now;
	line = text_format("%s %s", bar.activity, bar.total > 0 ? figures(bytes, now - bar.began) : duration_text(now - bar.began));
	if (bar.terminal)
	{
		/* a line that wraps could not be overwritten */
		int			columns = ioctl(STDERR_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : 80;

		fprintf(stderr, "\r%.*s\033[K", columns - 1, line);
		bar.visible = true;
	}
	else
		progress("%s", line);
	text_release(mark);
}

void
progress_bar_end(void)
{
	if (bar.visible)
		fputs("\r\033[K", stderr);
	bar.visible = false;
}
