/*-------------------------------------------------------------------------
 *
 * cert.c
 *		Runs openssl, reads certificates; mtm cert list.
 *
 *-------------------------------------------------------------------------
 */
#include "cert.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "../base/command.h"
#include "../base/process.h"
#include "../base/table.h"
#include "../base/text.h"
#include "run.h"

#define DAY_S 86400

bool
openssl_run(const char *const *argv)
{
	const char *output;
	int			rc = process_capture(argv, &output);

	if (rc == 0)
		return true;
	if (rc == 127)
	{
		fail(MTM_EXIT_CONFIG, "the program openssl was not found");
		hint("Install it (Debian: the package openssl).");
	}
	else
		fail(MTM_EXIT_CONFIG, "openssl %s failed: %s", argv[1], output);
	return false;
}

/* "notAfter=Nov 22 06:05:53 2026 GMT" in the output; false: no such line */
static bool
find_time(const char *output, const char *key, time_t *value)
{
	const char *line = strstr(output, key);
	struct tm	tm = {0};

	if (line == NULL || strptime(line + strlen(key), "%b %e %H:%M:%S %Y", &tm) == NULL)
		return false;
	*value = timegm(&tm);
	return true;
}

static const char *
time_text(time_t t)
{
	struct tm	tm;
	char		text[64];

	gmtime_r(&t, &tm);
	strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S UTC", &tm);
	return text_copy(text);
}

/* What follows key on its line, without blanks around it */
static const char *
rest_of_line(const char *output, const char *key)
{
	const char *start = strstr(output, key);

	if (start == NULL)
		return "";
	start += strlen(key);
	start += strspn(start, " \t\n");
	return text_format("%.*s", (int) strcspn(start, "\n"), start);
}

bool
cert_read(const char *path, struct cert_facts *facts, const char **error)
{
	const char *argv[] = {"openssl", "x509", "-in", path, "-noout", "-subject", "-nameopt", "RFC2253",
	"-startdate", "-enddate", "-ext", "subjectAltName", NULL};
	const char *output;
	int			rc = process_capture(argv, &output);

	memset(facts, 0, sizeof(*facts));
	if (rc == 127)
		*error = "the program openssl was not found";
	else if (!find_time(output, "notBefore=", &facts->not_before) ||
			 !find_time(output, "notAfter=", &facts->not_after))
		*error = text_format("%s is not a certificate that can be read", path);
	else
	{
		facts->subject = rest_of_line(output, "subject=");
		facts->names = rest_of_line(output, "Subject Alternative Name:");
		facts->expires = time_text(facts->not_after);
		return true;
	}
	return false;
}

int
cert_days_left(const struct cert_facts *facts)
{
	double		left = difftime(facts->not_after, time(NULL));

	return left < 0 ? -1 : (int) (left / DAY_S);
}

const char *
cert_validity(const struct cert_facts *facts)
{
	if (time(NULL) < facts->not_before)
		return text_format("not valid before %s", time_text(facts->not_before));
	if (cert_days_left(facts) < 0)
		return text_format("expired on %s", facts->expires);
	return text_format("valid until %s (%d days)", facts->expires, cert_days_left(facts));
}

bool
cert_name_ok(const char *name)
{
	size_t		len = strlen(name);

	for (size_t i = 0; i < len; i++)
		if (!isalnum((unsigned char) name[i]) && strchr("._-", name[i]) == NULL)
			len = 0;
	if (len > 0 && len <= 64 && name[0] != '.' && name[0] != '-')
		return true;
	fail(MTM_EXIT_USAGE, "the name \"%s\" cannot be used: it must have 1 to 64 letters, digits, \".\", \"_\" or "
		 "\"-\", and not begin with \".\" or \"-\"", name);
	return false;
}

static int
is_certificate(const struct dirent *entry)
{
	size_t		len = strlen(entry->d_name);

	return len > 4 && strcmp(entry->d_name + len - 4, ".crt") == 0;
}

enum mtm_exit
run_cert_list(const struct invocation *inv)
{
	static const char *const columns[] = {"certificate", "subject", "names", "expires", "days_left", "state"};
	struct table *t = table_new(6, columns);
	const char *dir = inv->argument[0];
	struct dirent **entries;
	int			n = scandir(dir, &entries, is_certificate, alphasort);
	int			bad = 0;

	if (n < 0)
		return fail(MTM_EXIT_CONFIG, "could not read the directory %s: %s", dir, strerror(errno));
	if (n == 0)
	{
		free(entries);
		fail(MTM_EXIT_CONFIG, "there is no certificate in %s", dir);
		hint("Use \"mtm cert init-ca %s\" to create a certificate authority there.", dir);
		return MTM_EXIT_CONFIG;
	}
	for (int i = 0; i < n; i++)
	{
		struct cell *row = table_row(t);
		struct cert_facts facts;
		const char *error;
		int			days;

		row[0] = cell_text(text_copy(entries[i]->d_name));
		if (cert_read(text_format("%s/%s", dir, entries[i]->d_name), &facts, &error))
		{
			days = cert_days_left(&facts);
			row[1] = cell_text(facts.subject);
			row[2] = cell_text(facts.names);
			row[3] = cell_text(facts.expires);
			row[4] = cell_int(days);
			row[5] = cell_text(days < 0 ? "expired" : time(NULL) < facts.not_before ? "not yet valid" :
							   days < CERT_WARN_DAYS ? "expires soon" : "ok");
			bad += strcmp(row[5].text, "ok") != 0;
		}
		else
		{
			row[5] = cell_text(error);
			bad++;
		}
		free(entries[i]);
	}
	free(entries);
	table_print(stdout, t, table_format_of(inv));
	if (bad > 0)
		hint("Use \"mtm cert rotate %s NAME\" to replace a server's key and certificate.", dir);
	return bad > 0 ? MTM_EXIT_DEGRADED : MTM_EXIT_OK;
}
