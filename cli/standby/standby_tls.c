/*-------------------------------------------------------------------------
 *
 * standby_tls.c
 *		Why a server's certificate was refused, or would be.
 *
 * libpq only says "certificate verify failed".  openssl s_client speaks
 * PostgreSQL's start of TLS and shows the certificate itself.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <string.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../cert/cert.h"
#include "../server/connection.h"
#include "../server/debian.h"

void
tls_explain(const char *host, const char *port, const char *ca_file)
{
	const char *argv[] = {"timeout", "10", "openssl", "s_client", "-starttls", "postgres",
		"-connect", text_format(strchr(host, ':') ? "[%s]:%s" : "%s:%s", host, port),
	"-CAfile", ca_file, NULL};
	struct cert_facts facts;
	struct cert_facts ca;
	const char *output;
	const char *verdict;
	const char *error;

	if (cert_read(ca_file, &ca, &error) && cert_days_left(&ca) < 0)
		hint("The CA certificate %s %s.", ca_file, cert_validity(&ca));
	(void) process_capture(argv, &output);
	if (!cert_parse(output, &facts))
		return;					/* no TLS at all: libpq's message says so */
	verdict = strstr(output, "Verify return code: ");
	verdict = verdict ? text_format("%.*s", (int) strcspn(verdict, "\n"), verdict) : "not verified";
	if (cert_days_left(&facts) < 0)
		hint("The server's certificate (%s) %s. Replace it with \"mtm cert rotate DIR NAME --install DATADIR\".",
			 facts.subject, cert_validity(&facts));
	else if (strstr(verdict, ": 0 (ok)") == NULL)
		hint("The server's certificate (%s) was not signed by the CA in %s. %s.", facts.subject, ca_file, verdict);
	else
		hint("The server's certificate (%s) is signed by the expected CA, %s, for these names: %s. Connect using "
			 "one of these names.",
			 facts.subject, cert_validity(&facts), facts.names[0] ? facts.names : "none");
}

/* Accepts at least what libpq does, which has the last word when the node joins */
static bool
names_host(const char *pem, const char *host)
{
	BIO		   *input = BIO_new_mem_buf(pem, -1);
	X509	   *cert = input ? PEM_read_bio_X509(input, NULL, NULL, NULL) : NULL;
	bool		matches = cert != NULL && (X509_check_ip_asc(cert, host, 0) == 1 ||
										   X509_check_host(cert, host, 0, X509_CHECK_FLAG_ALWAYS_CHECK_SUBJECT, NULL) == 1);

	X509_free(cert);
	BIO_free(input);
	return matches;
}

int
tls_check_new_node(const struct standby *s, const struct primary *p, const char *host)
{
	/* the new node's connection string is derived from this one */
	const char *conninfo = primary_value(p, "SELECT conninfo FROM mtm.nodes() WHERE is_self");
	const char *mode = conninfo ? conninfo_option(conninfo, "sslmode") : NULL;
	const char *run = file_read(text_format("%s.run/" NODE_RUN_SETTINGS, s->dir), true);
	bool		overridden = run != NULL && primary_value(p, "SELECT 1 FROM pg_settings WHERE name = 'ssl_cert_file' AND sourcefile ~ 'auto[.]conf$'");
	const char *own = s->cert != NULL || overridden ? s->cert : text_line_value(run, NODE_RUN_CERT);
	const char *path = own ? own : primary_value(p, "SHOW ssl_cert_file");
	const char *pem;
	struct debian_server debian;
	struct cert_facts facts;

	/* A configuration that Debian has kept may name another certificate */
	if (mode == NULL || strcmp(mode, "verify-full") != 0 || path == NULL || (s->cert == NULL && debian_find(s->dir, &debian)))
		return 0;
	pem = path[0] == '/' ? file_read(path, true) : primary_file(p, sql_literal(p, path));
	if (pem != NULL && names_host(pem, host) && cert_parse(pem, &facts) && facts.not_after > time(NULL))
		return 0;
	return complain(text_format("the nodes verify each other's certificates, but %s%s %s", own ? "" : "the inherited ", path,
								pem == NULL ? "cannot be read on this machine" :
								names_host(pem, host) ? "has expired" : text_format("is not valid for %s", host)),
					overridden ? "On the peers, set ssl_cert_file and ssl_key_file with --set instead of ALTER SYSTEM, which a copy inherits." :
					text_format("Specify a certificate for %s with %s; \"mtm cert issue\" creates one.", host,
								run ? "--set ssl_cert_file and ssl_key_file" : "--cert and --key"));
}
