/*-------------------------------------------------------------------------
 *
 * plot.c
 *		The pictures of the status page, as SVG: one lane a node for its state,
 *		and plots with one line a node.
 *
 * All have the same time axis, so that what lies below each other happened at
 * the same time.  Where a node was not online, the plots are shaded.  Only
 * classes and plain attributes are used: the page's policy allows no inline
 * style.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <math.h>

#include "utils/timestamp.h"

#include "http_private.h"

/* In the units of the viewBox */
#define LANE_HEIGHT		26
#define LANE_GAP		6
#define LANES_TOP		4
#define PLOT_TOP		30
#define PLOT_HEIGHT		110
#define AXIS_HEIGHT		20

#define MAX_POINTS		300
/* samples further apart than this have a hole between them */
#define HOLE_US			(3 * USECS_PER_SEC)

/* On a phone a unit is a pixel, too: the same letters, and a shorter axis */
HttpSpan
mtm_http_span(int minutes, bool narrow)
{
	TimestampTz now = mtm_http_snapshot.taken_at;
	HttpSpan	span = {now - minutes * USECS_PER_MINUTE, now, narrow};

	span.width = narrow ? 370 : 1000;
	span.left = narrow ? 58 : 70;
	span.right = narrow ? 364 : 985;
	return span;
}

static double
x_of(const HttpSpan *span, TimestampTz at)
{
	double		x = span->left + (double) (at - span->from) / (span->to - span->from) * (span->right - span->left);

	return Max(span->left, Min(x, span->right));
}

static void
clock_text(char *text, size_t size, TimestampTz at, bool seconds)
{
	pg_time_t	t = timestamptz_to_time_t(at);

	pg_strftime(text, size, seconds ? "%H:%M:%S" : "%H:%M", pg_localtime(&t, log_timezone));
}

static void
time_axis(StringInfo to, const HttpSpan *span, int top, int bottom)
{
	static const int steps_s[] = {5, 10, 15, 30, 60, 120, 300, 600};
	int			seconds = (int) ((span->to - span->from) / USECS_PER_SEC);
	int			step = steps_s[lengthof(steps_s) - 1];
	int			i;
	TimestampTz at;

	for (i = 0; i < lengthof(steps_s); i++)
	{
		if (seconds / steps_s[i] <= (span->narrow ? 4 : 8))
		{
			step = steps_s[i];
			break;
		}
	}
	for (at = span->from - span->from % (step * USECS_PER_SEC) + step * USECS_PER_SEC; at < span->to;
		 at += step * USECS_PER_SEC)
	{
		char		text[32];
		double		x = x_of(span, at);

		clock_text(text, sizeof(text), at, step < 60);
		appendStringInfo(to, "<line class=\"grid\" x1=\"%.1f\" x2=\"%.1f\" y1=\"%d\" y2=\"%d\"/>", x, x, top, bottom);
		/* half a time says nothing */
		if (x + 24 > span->width)
			continue;
		appendStringInfo(to, "<text class=\"tick\" text-anchor=\"middle\" x=\"%.1f\" y=\"%d\">%s</text>",
						 x, bottom + 14, text);
	}
}

static void
svg_begin(StringInfo to, const HttpSpan *span, int height, const char *label)
{
	appendStringInfo(to, "<svg viewBox=\"0 0 %d %d\" class=\"%s\" role=\"img\" aria-label=\"", span->width, height,
					 span->narrow ? "narrow" : "wide");
	mtm_http_html(to, label);
	appendStringInfoString(to, "\">");
}

/* Age of the oldest sample within the span, -1 if there is none */
static int
oldest_within(const HttpSpan *span)
{
	int			age = 0;

	while (age < mtm_http_samples_count() && mtm_http_sample(age)->at >= span->from)
		age++;
	return age - 1;
}

/* Until when a sample holds: the next one's time, or now; not across a hole */
static TimestampTz
holds_until(int age, const HttpSpan *span)
{
	TimestampTz at = mtm_http_sample(age)->at;
	TimestampTz next = age > 0 ? mtm_http_sample(age - 1)->at : span->to;

	return next > at + HOLE_US || next < at ? at + USECS_PER_SEC : next;
}

/* ---- lanes ---- */

typedef struct Run
{
	HttpMemberState state;
	TimestampTz from;
	TimestampTz to;
	bool		open;			/* it lasts */
} Run;

static void
draw_run(StringInfo to, const HttpSpan *span, int top, const Run *run)
{
	double		x1 = x_of(span, run->from);
	double		x2 = x_of(span, run->to);
	const char *name = run->state == HTTP_UNREACHABLE ? "unknown" : mtm_http_state_name(run->state);
	char		text[64];
	bool		inside;

	if (run->state == HTTP_NONE || x2 <= x1)
		return;
	appendStringInfo(to, "<rect class=\"s-%s\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\"/>",
					 mtm_http_state_name(run->state), x1, top, Max(x2 - x1, 2), LANE_HEIGHT);
	if (run->state == HTTP_ONLINE)
		return;

	/* how long it took, if there is room for it; else the name alone */
	snprintf(text, sizeof(text), "%s %d s%s", name, (int) ((run->to - run->from + USECS_PER_SEC / 2) / USECS_PER_SEC),
			 run->open ? " so far" : "");
	inside = x2 - x1 > 7.5 * strlen(text);
	if (!inside && x2 - x1 > 7.5 * strlen(name))
	{
		strlcpy(text, name, sizeof(text));
		inside = true;
	}
	if (inside)
		appendStringInfo(to, "<text class=\"in-lane\" text-anchor=\"middle\" x=\"%.1f\" y=\"%d\">%s</text>",
						 (x1 + x2) / 2, top + 17, text);
}

static void
draw_lane(StringInfo to, const HttpSpan *span, int id, int top)
{
	Run			run = {HTTP_NONE, 0, 0, false};
	double		led_from = -1;
	int			age;

	appendStringInfo(to, "<text class=\"lane\" x=\"4\" y=\"%d\">%s %d</text>"
					 "<rect class=\"empty\" x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\"/>",
					 top + 17, mtm_http_snapshot.member[id].referee ? "referee" : "node", id,
					 span->left, top, span->right - span->left, LANE_HEIGHT);
	for (age = oldest_within(span); age >= 0; age--)
	{
		const HttpSample *s = mtm_http_sample(age);

		if (s->node[id].state != run.state || s->at > run.to)
		{
			draw_run(to, span, top, &run);
			run.state = s->node[id].state;
			run.from = s->at;
		}
		run.to = holds_until(age, span);
	}
	run.open = true;
	draw_run(to, span, top, &run);

	/* who was the writer, as a line along the lane */
	for (age = oldest_within(span); age >= 0; age--)
	{
		const HttpSample *s = mtm_http_sample(age);
		bool		writes = (s->writer == id);

		if (writes && led_from < 0)
			led_from = x_of(span, s->at);
		if (led_from >= 0 && (!writes || age == 0))
		{
			appendStringInfo(to, "<rect class=\"writer\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"5\"/>",
							 led_from, top + LANE_HEIGHT - 5,
							 Max(x_of(span, writes ? span->to : s->at) - led_from, 1));
			led_from = -1;
		}
	}
}

/* An empty beginning has a reason, too */
static void
draw_unrecorded(StringInfo to, const HttpSpan *span)
{
	int			oldest = oldest_within(span);
	char		text[32];
	double		x;

	if (oldest < 0 || oldest + 1 < mtm_http_samples_count())
		return;
	x = x_of(span, mtm_http_sample(oldest)->at);
	if (x < span->left + 230)
		return;
	clock_text(text, sizeof(text), mtm_http_sample(oldest)->at, true);
	appendStringInfo(to, "<text class=\"tick\" text-anchor=\"end\" x=\"%.1f\" y=\"%d\">"
					 "this node started at %s</text>", x - 8, LANES_TOP + 17, text);
}

void
mtm_http_lanes(StringInfo to, const HttpSpan *span)
{
	int			n = mtm_http_snapshot.n_members;
	int			bottom = LANES_TOP + n * (LANE_HEIGHT + LANE_GAP);
	int			top = LANES_TOP;
	int			id;

	svg_begin(to, span, bottom + AXIS_HEIGHT, "State of each node over time");
	time_axis(to, span, LANES_TOP, bottom);
	for (id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_http_snapshot.member[id].id == 0)
			continue;
		draw_lane(to, span, id, top);
		top += LANE_HEIGHT + LANE_GAP;
	}
	draw_unrecorded(to, span);
	appendStringInfoString(to, "</svg>\n");
}

/* ---- plots ---- */

/* Means over equal parts of the span; NaN where nothing is known */
typedef struct Points
{
	int			n;
	float		value[MAX_POINTS];
} Points;

static void
gather(Points *p, const HttpSpan *span, int id, HttpFigure figure)
{
	int			count[MAX_POINTS] = {0};
	int			age;
	int			i;

	/* no finer than the samples, or there would be holes */
	p->n = (int) Min(span->narrow ? MAX_POINTS / 3 : MAX_POINTS, (span->to - span->from) / USECS_PER_SEC);
	p->n = Max(p->n, 1);
	for (i = 0; i < p->n; i++)
		p->value[i] = 0;
	for (age = oldest_within(span); age >= 0; age--)
	{
		const HttpSample *s = mtm_http_sample(age);
		float		v = figure(&s->node[id]);

		i = (int) ((double) (s->at - span->from) / (span->to - span->from) * p->n);
		if (isnan(v) || i < 0 || i >= p->n)
			continue;
		p->value[i] += v;
		count[i]++;
	}
	for (i = 0; i < p->n; i++)
		p->value[i] = count[i] > 0 ? p->value[i] / count[i] : NAN;
}

/* The end of an axis that reaches v, and into how many parts it goes evenly */
static double
axis_end(double v, int *parts)
{
	static const struct
	{
		double		end;
		int			parts;
	}			ends[] = {{1, 5}, {1.5, 3}, {2, 4}, {3, 3}, {4, 4}, {5, 5}, {10, 5}};
	double		base = v <= 1 ? 1 : pow(10, floor(log10(v)));
	int			i = 0;

	while (i < lengthof(ends) - 1 && v > ends[i].end * base)
		i++;
	*parts = ends[i].parts;
	return ends[i].end * base;
}

static double
y_of(double value, double top_value)
{
	return PLOT_TOP + PLOT_HEIGHT * (1 - Min(value, top_value) / top_value);
}

/* A value now and then missing (a sample fell next to a boundary) is no hole */
static bool
is_hole(const Points *p, int i)
{
	return isnan(p->value[i]) && (i + 1 >= p->n || isnan(p->value[i + 1]));
}

static void
draw_line(StringInfo to, const HttpSpan *span, const Points *p, int id, double top_value)
{
	bool		down = false;	/* the pen */
	int			i;

	appendStringInfo(to, "<path class=\"line c%d%s\" d=\"", (id - 1) % 8 + 1, id > 8 ? " dashed" : "");
	for (i = 0; i < p->n; i++)
	{
		double		x = span->left + (i + 0.5) * (span->right - span->left) / p->n;

		if (!isnan(p->value[i]))
		{
			appendStringInfo(to, "%c%.1f %.1f", down ? 'L' : 'M', x, y_of(p->value[i], top_value));
			/* a lonely point is a dot */
			if (!down && is_hole(p, Min(i + 1, p->n - 1)))
				appendStringInfoString(to, "h0.1");
			down = true;
		}
		else if (is_hole(p, i))
			down = false;
	}
	appendStringInfoString(to, "\"/>");
}

/* Where some node was not online */
static void
draw_shade(StringInfo to, const HttpSpan *span)
{
	TimestampTz from = 0;
	TimestampTz upto = 0;
	int			age;

	for (age = oldest_within(span); age >= -1; age--)
	{
		bool		bad = false;
		int			id;

		for (id = 1; age >= 0 && id <= MTM_MAX_NODES; id++)
		{
			HttpMemberState state = mtm_http_sample(age)->node[id].state;

			if (state != HTTP_NONE && state < HTTP_OUT)
				bad = true;
		}
		if (bad && from == 0)
			from = mtm_http_sample(age)->at;
		if (bad)
			upto = holds_until(age, span);
		else if (from != 0)
		{
			appendStringInfo(to, "<rect class=\"shade\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\"/>",
							 x_of(span, from), PLOT_TOP, Max(x_of(span, upto) - x_of(span, from), 1), PLOT_HEIGHT);
			from = 0;
		}
	}
}

static void
draw_legend(StringInfo to, const HttpSpan *span, HttpFigure figure, const char *unit)
{
	double		x = span->right;
	int			id;

	for (id = MTM_MAX_NODES; id >= 1; id--)
	{
		char		text[64];
		float		now = NAN;

		if (mtm_http_snapshot.member[id].id == 0 || mtm_http_snapshot.member[id].referee)
			continue;
		if (mtm_http_samples_count() > 0)
			now = figure(&mtm_http_sample(0)->node[id]);
		if (isnan(now))
			snprintf(text, sizeof(text), "node %d: -", id);
		else
			snprintf(text, sizeof(text), now < 10 ? "node %d: %.1f%s" : "node %d: %.0f%s", id, now, unit);
		appendStringInfo(to, "<text class=\"legend\" text-anchor=\"end\" x=\"%.0f\" y=\"18\">%s</text>", x, text);
		x -= 7.2 * strlen(text) + 8;
		appendStringInfo(to, "<line class=\"line c%d%s\" x1=\"%.0f\" x2=\"%.0f\" y1=\"14\" y2=\"14\"/>",
						 (id - 1) % 8 + 1, id > 8 ? " dashed" : "", x - 12, x + 4);
		x -= 28;
	}
}

void
mtm_http_plot(StringInfo to, const HttpSpan *span, const char *title, const char *unit, HttpFigure figure)
{
	Points	   *points = palloc(sizeof(Points) * (MTM_MAX_NODES + 1));
	double		highest = 0;
	double		top_value;
	int			parts;
	int			bottom = PLOT_TOP + PLOT_HEIGHT;
	int			id;
	int			i;

	for (id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_http_snapshot.member[id].id == 0)
			continue;
		gather(&points[id], span, id, figure);
		for (i = 0; i < points[id].n; i++)
			highest = isnan(points[id].value[i]) ? highest : Max(highest, points[id].value[i]);
	}
	top_value = axis_end(highest, &parts);

	svg_begin(to, span, bottom + AXIS_HEIGHT, title);
	appendStringInfoString(to, "<text class=\"title\" x=\"4\" y=\"18\">");
	mtm_http_html(to, title);
	appendStringInfoString(to, "</text>");
	draw_shade(to, span);
	for (i = 0; i <= parts; i++)
	{
		double		v = top_value * i / parts;
		double		y = y_of(v, top_value);

		appendStringInfo(to, "<line class=\"grid\" x1=\"%d\" x2=\"%d\" y1=\"%.1f\" y2=\"%.1f\"/>"
						 "<text class=\"tick\" text-anchor=\"end\" x=\"%d\" y=\"%.1f\">%g</text>",
						 span->left, span->right, y, y, span->left - 6, y + 4, v);
	}
	time_axis(to, span, PLOT_TOP, bottom);
	for (id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_http_snapshot.member[id].id != 0 && !mtm_http_snapshot.member[id].referee)
			draw_line(to, span, &points[id], id, top_value);
	}
	/* on a phone there is no room for it; the colours stand beside the nodes */
	if (!span->narrow)
		draw_legend(to, span, figure, unit);
	appendStringInfoString(to, "</svg>\n");
	pfree(points);
}
