/*-------------------------------------------------------------------------
 *
 * standby_tls.c
 *		Why a server's certificate was refused.
 *
 * libpq only says "certificate verify failed".  openssl s_client speaks
 * PostgreSQL's start of TLS and shows the certificate itself.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <string.h>

#include "../base/process.h"
#include "../base/text.h"
#include "../cert/cert.h"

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
