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
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/command.h"
#include "../base/process.h"
#include "../base/table.h"
#include "../base/text.h"
#include "run.h"

#define DAY_S 86400

const char *
in_dir(const char *dir, const char *name, const char *ending)
{
	return text_format("%s/%s%s", dir, name, ending);
}

void
give_to_owner_of(const char *dir, const char *path)
{
	struct stat st;

	if (geteuid() == 0 && stat(dir, &st) == 0 && chown(path, st.st_uid, st.st_gid) != 0)
		warning("could not change the owner of %s to the owner of %s: %s", path, dir, strerror(errno));
}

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

static bool
read_time(const ASN1_TIME *asn1, time_t *value)
{
	struct tm	tm = {0};

	if (ASN1_TIME_to_tm(asn1, &tm) != 1)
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

/* Returns what was printed to a memory BIO, and empties it */
static const char *
take_text(BIO *out)
{
	char	   *data;
	long		len = BIO_get_mem_data(out, &data);
	char	   *text = text_format("%.*s", (int) len, len > 0 ? data : "");

	/* The text goes to the terminal, and on rotation into openssl's configuration. */
	for (char *p = text; *p != '\0'; p++)
		if (iscntrl((unsigned char) *p))
			*p = '?';
	(void) BIO_reset(out);
	return text;
}

static bool
describe(const X509 *cert, struct cert_facts *facts)
{
	BIO		   *out = BIO_new(BIO_s_mem());
	int			names = X509_get_ext_by_NID(cert, NID_subject_alt_name, -1);
	bool		ok = out != NULL &&
		read_time(X509_get0_notBefore(cert), &facts->not_before) &&
		read_time(X509_get0_notAfter(cert), &facts->not_after) &&
		X509_NAME_print_ex(out, X509_get_subject_name(cert), 0, XN_FLAG_RFC2253) >= 0;

	if (ok)
	{
		facts->subject = take_text(out);
		ok = names < 0 || X509V3_EXT_print(out, X509_get_ext(cert, names), X509V3_EXT_DEFAULT, 0) == 1;
		facts->names = take_text(out);
		facts->expires = time_text(facts->not_after);
	}
	BIO_free(out);
	return ok;
}

/* Reads the first certificate, in PEM or DER format, and closes the input */
static bool
read_first(BIO *in, struct cert_facts *facts)
{
	X509	   *cert = NULL;
	bool		ok;

	memset(facts, 0, sizeof(*facts));
	if (in != NULL)
	{
		/* The empty passphrase keeps libcrypto from prompting for one. */
		cert = PEM_read_bio_X509_AUX(in, NULL, NULL, "");
		if (cert == NULL && BIO_reset(in) >= 0)
			cert = d2i_X509_bio(in, NULL);
	}
	ok = cert != NULL && describe(cert, facts);
	X509_free(cert);
	BIO_free(in);
	/* libpq uses the same error queue. */
	ERR_clear_error();
	return ok;
}

bool
cert_parse(const char *text, struct cert_facts *facts)
{
	return read_first(BIO_new_mem_buf(text, -1), facts);
}

bool
cert_read(const char *path, struct cert_facts *facts, const char **error)
{
	if (read_first(BIO_new_file(path, "rb"), facts))
		return true;
	*error = text_format("%s is not a certificate that can be read", path);
	return false;
}

bool
cert_has_key(const char *crt_path, const char *key_path)
{
	BIO		   *crt_file = BIO_new_file(crt_path, "rb");
	BIO		   *key_file = BIO_new_file(key_path, "rb");
	X509	   *cert = crt_file ? PEM_read_bio_X509_AUX(crt_file, NULL, NULL, "") : NULL;
	EVP_PKEY   *key = key_file ? PEM_read_bio_PrivateKey(key_file, NULL, NULL, "") : NULL;
	const bool	matches = cert != NULL && key != NULL && X509_check_private_key(cert, key) == 1;

	EVP_PKEY_free(key);
	X509_free(cert);
	BIO_free(key_file);
	BIO_free(crt_file);
	ERR_clear_error();
	return matches;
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
