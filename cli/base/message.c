/*-------------------------------------------------------------------------
 *
 * message.c
 *		What mtm tells a person: all of it goes to stderr.
 *
 *-------------------------------------------------------------------------
 */
#include "message.h"

#include <stdarg.h>
#include <stdio.h>

#include "escape.h"

static bool quiet_mode = false;
static FILE *message_output = NULL;

void
message_set_quiet(bool quiet)
{
	quiet_mode = quiet;
}

void
message_set_output(FILE *output)
{
	message_output = output;
}

/*
 * One write per message: lines of several processes that share stderr (make,
 * CI) do not get mixed up.
 */
static void
print_message(const char *prefix, const char *fmt, va_list args)
{
	char		line[8192];

	vsnprintf(line, sizeof(line), fmt, args);
	fflush(stdout);
	fprintf(message_output ? message_output : stderr, "%s%s\n", prefix, printable_lines(line));
}

void
progress(const char *fmt,...)
{
	va_list		args;

	if (quiet_mode)
		return;
	va_start(args, fmt);
	print_message("", fmt, args);
	va_end(args);
}

enum mtm_exit
nothing_changed(const char *fmt,...)
{
	va_list		args;

	va_start(args, fmt);
	if (!quiet_mode)
		print_message("nothing changed: ", fmt, args);
	va_end(args);
	return MTM_EXIT_OK;
}

void
warning(const char *fmt,...)
{
	va_list		args;

	va_start(args, fmt);
	print_message("mtm: warning: ", fmt, args);
	va_end(args);
}

void
hint(const char *fmt,...)
{
	va_list		args;

	va_start(args, fmt);
	print_message("mtm: hint: ", fmt, args);
	va_end(args);
}

enum mtm_exit
fail(enum mtm_exit code, const char *fmt,...)
{
	va_list		args;

	va_start(args, fmt);
	print_message("mtm: error: ", fmt, args);
	va_end(args);
	return code;
}
