/*-------------------------------------------------------------------------
 *
 * target_time.c
 *		Reads and prints the times of a restore.
 *
 * People copy the target from a server log, from psql or from "date".  It must have a zone, and an
 * abbreviation such as CST or IST, which several countries use, is accepted only for this machine's zone.
 *
 *-------------------------------------------------------------------------
 */
#include "target_time.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "../base/text.h"

#define DIGITS "0123456789"

/* What remains without the zone and the fraction of a second.  A space matches any number of them. */
static const char *const formats[] = {
	"%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S", "%Y-%m-%d %H:%M", "%Y-%m-%dT%H:%M",
	"%a %b %d %H:%M:%S %Y", "%a %b %d %I:%M:%S %p %Y", "%a %d %b %H:%M:%S %Y", "%a %d %b %Y %H:%M:%S", "%a %d %b %Y %I:%M:%S %p",
	"%a, %d %b %Y %H:%M:%S", NULL
};

static const struct
{
	const char *name;
	int			minutes;
}			zones[] = {
	{"UTC", 0}, {"GMT", 0}, {"Z", 0}, {"WET", 0}, {"WEST", 60}, {"BST", 60}, {"CET", 60}, {"CEST", 120}, {"EET", 120}, {"EEST", 180},
	{"MSK", 180}, {"SAST", 120}, {"HKT", 480}, {"JST", 540}, {"KST", 540}, {"AEST", 600}, {"AEDT", 660}, {"NZST", 720}, {"NZDT", 780},
	{"EST", -300}, {"EDT", -240}, {"MST", -420}, {"MDT", -360}, {"PDT", -420}
};

/* Returns the first len characters, and overwrites them with spaces */
static const char *
take(char *at, size_t len)
{
	const char *part = text_format("%.*s", (int) len, at);

	memset(at, ' ', len);
	return part;
}

static bool
parse_date(const char *text, struct tm *tm)
{
	for (const char *const *format = formats; *format != NULL; format++)
	{
		const char *rest;
		int			day;

		*tm = (struct tm) {0};
		rest = strptime(text, text_format(" %s ", *format), tm);
		day = tm->tm_mday;
		/* timegm() turns February 30 into a day in March */
		if (rest != NULL && *rest == '\0')
			return timegm(tm) != -1 && tm->tm_mday == day;
	}
	return false;
}

/* Finds the seconds east of UTC that the zone has at that local time */
static bool
parse_zone(const char *zone, struct tm local, long *offset)
{
	struct tm	tm = {0};
	const char *rest = isalpha((unsigned char) zone[0]) ? NULL : strptime(zone, "%z", &tm);

	*offset = tm.tm_gmtoff;
	if (rest != NULL)
		return *rest == '\0';
	for (int is_dst = 0; is_dst <= 1; is_dst++)
	{
		tm = local;
		tm.tm_isdst = is_dst;
		*offset = mktime(&tm) != -1 ? tm.tm_gmtoff : 0;
		if (tm.tm_zone != NULL && strcasecmp(tm.tm_zone, zone) == 0)
			return true;
	}
	for (size_t i = 0; i < sizeof(zones) / sizeof(zones[0]); i++)
	{
		*offset = zones[i].minutes * 60L;
		if (strcasecmp(zones[i].name, zone) == 0)
			return true;
	}
	return false;
}

bool
target_time_parse(const char *text, int64_t *time_us)
{
	char	   *copy = text_copy(text);
	char	   *p = strchr(copy, ':');
	const char *fraction = ".";
	const char *zone;
	struct tm	tm;
	long		offset;

	/* In all formats the zone follows the time of day */
	if (p == NULL)
		return false;
	p += strspn(p, ":" DIGITS);
	if (*p == '.' || *p == ',')
		fraction = take(p, 1 + strspn(p + 1, DIGITS));
	p += strspn(p, " ");
	if (strncasecmp(p, "AM ", 3) == 0 || strncasecmp(p, "PM ", 3) == 0)
		p += 3;
	zone = take(p, strcspn(p, " "));
	if (!parse_date(copy, &tm) || !parse_zone(zone, tm, &offset))
		return false;
	*time_us = (timegm(&tm) - offset) * SECOND_US + strtol(text_format("%.6s", text_format("%s000000", fraction + 1)), NULL, 10);
	return true;
}

const char *
target_time_text(int64_t time_us)
{
	const time_t seconds = time_us / SECOND_US;
	struct tm	tm;
	char		text[32];

	strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", gmtime_r(&seconds, &tm));
	return text_format("%s.%06d+00", text, (int) (time_us % SECOND_US));
}
