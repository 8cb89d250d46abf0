/*-------------------------------------------------------------------------
 *
 * cert.h
 *		Certificates: an authority in a directory.  They are created by the
 *		program openssl and read with libcrypto.
 *
 *	 DIR/ca.crt, DIR/ca.key			the authority; its key never leaves DIR
 *	 DIR/NAME.crt, DIR/NAME.key		one pair per server
 *
 * Keys are made with mode 0600 and stay so.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERT_H
#define CERT_H

#include <stdbool.h>
#include <time.h>

#include "../base/exit_codes.h"

#define CERT_WARN_DAYS 30		/* a certificate that ends sooner is named */

struct cert_facts
{
	const char *subject;
	const char *names;			/* subjectAltName: "DNS:db1, IP Address:10.0.0.1"; "" without */
	time_t		not_before;
	time_t		not_after;
	const char *expires;		/* not_after as "2027-11-22 06:05:53 UTC" */
};

/* DIR/NAME with that ending */
extern const char *in_dir(const char *dir, const char *name, const char *ending);
/* For root: gives a file to the owner of the directory, or warns */
extern void give_to_owner_of(const char *dir, const char *path);

/* Runs openssl with these words; false: an error was printed */
extern bool openssl_run(const char *const *argv);

/* Reads a certificate file.  false: *error tells why, in one line */
extern bool cert_read(const char *path, struct cert_facts *facts, const char **error);
/* Reads the first PEM certificate in a string.  false: there is none */
extern bool cert_parse(const char *text, struct cert_facts *facts);
/* Is this file the private key of that certificate? */
extern bool cert_has_key(const char *crt_path, const char *key_path);
/* "until DATE (N days)", "expired on DATE", "not valid before DATE" */
extern const char *cert_validity(const struct cert_facts *facts);
extern int	cert_days_left(const struct cert_facts *facts);	/* negative: expired */

/* A NAME of a certificate or an authority goes into file names and subjects */
extern bool cert_name_ok(const char *name);

/*
 * Makes key and certificate signed by the authority in dir, as NAME.key and
 * NAME.crt; names is a subjectAltName in openssl's syntax.
 */
extern enum mtm_exit cert_make(const char *dir, const char *name, const char *names, int days);

/* ---- cert_install.c; these print their errors ---- */
/* Is it a data directory?  NULL is accepted. */
extern enum mtm_exit cert_check_data_dir(const char *data_dir);
/* Do NAME.key, NAME.crt and ca.crt in dir belong together, and are they valid now? */
extern enum mtm_exit cert_check_issued(const char *dir, const char *name);
/* Copies those three into a data directory, and has its server read them */
extern enum mtm_exit cert_install(const char *dir, const char *name, const char *data_dir);

#endif							/* CERT_H */
