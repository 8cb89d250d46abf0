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

#include <openssl/err.h>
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

static STACK_OF(X509) *
read_certificates(const char *pem)
{
	BIO		   *input = BIO_new_mem_buf(pem ? pem : "", -1);
	STACK_OF(X509) *all = sk_X509_new_null();

	for (X509 *cert; input != NULL && (cert = PEM_read_bio_X509_AUX(input, NULL, NULL, NULL)) != NULL;)
		sk_X509_push(all, cert);
	BIO_free(input);
	ERR_clear_error();
	return all;
}

/* A key that needs a passphrase is left to the server */
static bool
is_wrong_key(const char *cert_path, const char *key_path)
{
	STACK_OF(X509) *chain = read_certificates(file_read(cert_path, true));
	BIO		   *input = BIO_new_file(key_path, "r");
	EVP_PKEY   *key = input ? PEM_read_bio_PrivateKey(input, NULL, NULL, text_copy("")) : NULL;
	bool		wrong = key != NULL && sk_X509_num(chain) > 0 && X509_check_private_key(sk_X509_value(chain, 0), key) != 1;

	EVP_PKEY_free(key);
	BIO_free(input);
	sk_X509_pop_free(chain, X509_free);
	return wrong;
}

/* path is an SQL expression.  Returns "" if there is no such file. */
static const char *
optional_file(const struct primary *p, const char *path)
{
	const char *text = primary_value(p, text_format("SELECT encode(pg_read_binary_file(nullif(%s, ''), 0, 10000000, true), 'escape')", path));

	return text ? text : "";
}

/*
 * Why the source would refuse a certificate, or NULL.  host and ca are checked unless NULL.
 * Accepts at least what libpq does, which has the last word when the node joins.
 */
static const char *
refusal(const struct primary *p, const char *pem, const char *host, const char *ca)
{
	/* a server completes its chain from ssl_ca_file */
	STACK_OF(X509) *chain = read_certificates(text_format("%s\n%s", pem, optional_file(p, "current_setting('ssl_ca_file')")));
	STACK_OF(X509) *roots = read_certificates(ca ? optional_file(p, sql_literal(p, ca)) : NULL);
	X509	   *cert = sk_X509_value(chain, 0);
	X509_STORE_CTX *context = X509_STORE_CTX_new();
	struct cert_facts facts;
	const char *why = NULL;

	if (cert == NULL || !cert_parse(pem, &facts))
		why = "is not a certificate";
	else if (host != NULL && X509_check_ip_asc(cert, host, 0) != 1 && X509_check_host(cert, host, 0, X509_CHECK_FLAG_ALWAYS_CHECK_SUBJECT, NULL) != 1)
		why = text_format("is not valid for %s", host);
	else if (facts.not_after <= time(NULL))
		why = "has expired";
	else if (sk_X509_num(roots) > 0 && context != NULL && X509_STORE_CTX_init(context, NULL, cert, chain) == 1)
	{
		X509_STORE_CTX_set0_trusted_stack(context, roots);
		if (X509_verify_cert(context) != 1)
			why = text_format("cannot be verified with the CA in %s: %s", ca, X509_verify_cert_error_string(X509_STORE_CTX_get_error(context)));
	}
	X509_STORE_CTX_free(context);
	sk_X509_pop_free(roots, X509_free);
	sk_X509_pop_free(chain, X509_free);
	return why;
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
	const char *key = s->cert != NULL ? s->key : text_line_value(run, NODE_RUN_CERT "_key");
	const char *pem;
	const char *why;
	struct debian_server debian;

	if (own != NULL && key != NULL && is_wrong_key(own, key))
		return complain(text_format("%s is not the key of the certificate %s", key, own), "Specify the key that the certificate was issued for.");

	/* A configuration that Debian has kept may name another certificate */
	if (mode == NULL || strncmp(mode, "verify-", 7) != 0 || path == NULL || (s->cert == NULL && debian_find(s->dir, &debian)))
		return 0;
	pem = path[0] == '/' ? file_read(path, true) : primary_file(p, sql_literal(p, path));
	why = pem == NULL ? "cannot be read on this machine" :
		refusal(p, pem, strcmp(mode, "verify-full") == 0 ? host : NULL, conninfo_option(conninfo, "sslrootcert"));
	if (why == NULL)
		return 0;
	return complain(text_format("the nodes verify each other's certificates, but %s%s %s", own ? "" : "the inherited ", path, why),
					overridden ? "On the peers, set ssl_cert_file and ssl_key_file with --set instead of ALTER SYSTEM, which a copy inherits." :
					text_format("Specify a certificate for %s with %s; \"mtm cert issue\" creates one.", host,
								run ? "--set ssl_cert_file and ssl_key_file" : "--cert and --key"));
}
