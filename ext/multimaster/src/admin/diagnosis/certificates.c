/*-------------------------------------------------------------------------
 *
 * certificates.c
 *		Rules about the expiry of TLS certificates.
 *
 * A node presents chains (ssl_cert_file, and sslcert of the members' connection strings) and
 * trusts bundles (ssl_ca_file and sslrootcert).  Bundles often contain authorities that nobody
 * needs any more.  So an authority counts only if one of this node's chains depends on it, or
 * if it is the last of its bundle to expire.  Every node checks its own chains.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "common/hashfn.h"
#include "libpq-fe.h"
#include "libpq/libpq.h"
#include "postmaster/postmaster.h"

#include "base/peer/peer.h"
#include "diagnosis_private.h"

#define WARNING_DAYS	30
/* Authorities can sign each other in a cycle. */
#define MAX_DEPTH		6

typedef STACK_OF(X509) Certificates;

const char *const mtm_certificate_kinds[] = {"server", "client", "authority"};

/* ---- which files libpq uses ---- */

static const char *
option(const PQconninfoOption *options, const char *keyword, const char *variable)
{
	const char *value = mtm_conninfo_value(options, keyword);
	const char *fallback = getenv(variable);

	return value[0] == '\0' && fallback != NULL ? fallback : value;
}

static bool
uses_tls(const PQconninfoOption *options)
{
	const char *mode = option(options, "sslmode", "PGSSLMODE");

	if (strcmp(mode, "disable") == 0 || option(options, "host", "PGHOST")[0] == '/')
		return false;
	/* where TLS is optional, assume that the other server is set up like this one */
	return EnableSSL || strcmp(mode, "require") == 0 || strncmp(mode, "verify", 6) == 0;
}

static void
want_file(FileCopy *files, int id, const char *path, const char *default_name)
{
	static char home[MAXPGPATH];

	if (path[0] == '\0' && (home[0] != '\0' || get_home_path(home)))
		path = psprintf("%s/.postgresql/%s", home, default_name);
	for (int i = 1; i < id; i++)
		if (strcmp(files[i].path, path) == 0)
			return;
	strlcpy(files[id].path, path, MAXPGPATH);
}

/* Sets the paths of the files to be sampled */
void
mtm_certificates_list(TlsFiles *files)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	strlcpy(files->chain[0].path, EnableSSL ? ssl_cert_file : "", MAXPGPATH);
	strlcpy(files->bundle[0].path, EnableSSL ? ssl_ca_file : "", MAXPGPATH);
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		PQconninfoOption *options = members[id].id != 0 ? PQconninfoParse(members[id].conninfo, NULL) : NULL;

		files->chain[id].path[0] = files->bundle[id].path[0] = '\0';
		if (options != NULL && uses_tls(options))
		{
			const char *roots = option(options, "sslrootcert", "PGSSLROOTCERT");

			want_file(files->bundle, id, strcmp(roots, "system") == 0 ? X509_get_default_cert_file() : roots, "root.crt");
			if (strcmp(option(options, "sslcertmode", "PGSSLCERTMODE"), "disable") != 0)
				want_file(files->chain, id, option(options, "sslcert", "PGSSLCERT"), "postgresql.crt");
		}
		PQconninfoFree(options);
	}
}

/* ---- which certificates matter ---- */

static Certificates *
parse(const FileCopy *file)
{
	Certificates *all = sk_X509_new_null();
	BIO		   *bio = file->text ? BIO_new_mem_buf(file->text, -1) : NULL;
	X509	   *cert;

	/* the empty passphrase keeps OpenSSL from prompting */
	while (all != NULL && bio != NULL && (cert = PEM_read_bio_X509_AUX(bio, NULL, NULL, "")) != NULL)
		sk_X509_push(all, cert);
	BIO_free(bio);
	return all;
}

/* Returns 0 for NULL */
static pg_time_t
expiry(const X509 *cert)
{
	struct tm	tm;

	return cert != NULL && ASN1_TIME_to_tm(X509_get0_notAfter(cert), &tm) ? timegm(&tm) : 0;
}

/* Names are not enough: a new authority often has the name of the old one. */
static bool
has_signed(X509 *issuer, X509 *cert)
{
	return X509_NAME_cmp(X509_get_subject_name(issuer), X509_get_issuer_name(cert)) == 0 &&
		X509_verify(cert, X509_get0_pubkey(issuer)) == 1;
}

/* Of the longest-lived path from cert's issuer upwards, returns the member that expires first; NULL if there is no issuer. */
static X509 *
limiting_issuer(X509 *cert, Certificates *pool, int depth)
{
	X509	   *best = NULL;

	for (int i = 0; depth < MAX_DEPTH && i < sk_X509_num(pool); i++)
	{
		X509	   *issuer = sk_X509_value(pool, i);
		X509	   *above;

		if (expiry(issuer) <= expiry(best) || !has_signed(issuer, cert))
			continue;
		above = has_signed(issuer, issuer) ? NULL : limiting_issuer(issuer, pool, depth + 1);
		if (above != NULL && expiry(above) < expiry(issuer))
			issuer = above;
		if (expiry(issuer) > expiry(best))
			best = issuer;
	}
	return best;
}

static void
keep_earliest(MtmCertificate *earliest, const X509 *cert, const FileCopy *files, int i)
{
	if (expiry(cert) == 0 || (earliest->expires != 0 && earliest->expires <= expiry(cert)))
		return;
	earliest->expires = expiry(cert);
	earliest->needs_reload = i == 0;
	X509_NAME_oneline(X509_get_subject_name(cert), earliest->subject, sizeof(earliest->subject));
	strlcpy(earliest->file, files[i].path, MAXPGPATH);
}

static void
assess_bundle(MtmCertificate *earliest, const TlsFiles *files, int b, Certificates **chains)
{
	Certificates *bundle = parse(&files->bundle[b]);
	X509	   *last = NULL;

	for (int i = 0; i < sk_X509_num(bundle); i++)
		if (expiry(sk_X509_value(bundle, i)) > expiry(last))
			last = sk_X509_value(bundle, i);
	keep_earliest(earliest, last, files->bundle, b);

	/* ssl_ca_file verifies clients and completes the server's chain; sslrootcert only verifies servers */
	for (int c = 0; c <= (b == 0 ? MTM_MAX_NODES : 0); c++)
	{
		X509	   *needed = NULL;

		for (int i = 0; needed == NULL && i < sk_X509_num(chains[c]); i++)
			needed = limiting_issuer(sk_X509_value(chains[c], i), bundle, 0);
		keep_earliest(earliest, needed, files->bundle, b);
	}
	sk_X509_pop_free(bundle, X509_free);
}

static uint64
hash_files(const FileCopy *files, uint64 hash)
{
	for (int i = 0; i <= MTM_MAX_NODES; i++)
	{
		const char *all = psprintf("%s\n%s", files[i].path, files[i].text ? files[i].text : "");

		hash = hash_bytes_extended((const unsigned char *) all, (int) strlen(all), hash);
	}
	return hash;
}

/* Finds the certificate of each kind that expires first.  Parsing is slow, so it is done only after a change. */
void
mtm_certificates_assess(MtmCertificate *certificates, TlsFiles *files)
{
	static uint64 assessed = 0;
	Certificates *chains[MTM_MAX_NODES + 1];
	uint64		hash;

	if (!mtm_loaded_tls(&files->chain[0], &files->bundle[0]))
		return;
	hash = hash_files(files->chain, hash_files(files->bundle, 0));
	if (hash == assessed)
		return;
	assessed = hash;
	memset(certificates, 0, MTM_CERT_KINDS * sizeof(MtmCertificate));
	for (int i = 0; i <= MTM_MAX_NODES; i++)
	{
		MtmCertificate *earliest = &certificates[i == 0 ? MTM_CERT_SERVER : MTM_CERT_CLIENT];
		X509	   *leaf;

		chains[i] = parse(&files->chain[i]);
		leaf = sk_X509_value(chains[i], 0);
		keep_earliest(earliest, leaf, files->chain, i);
		keep_earliest(earliest, limiting_issuer(leaf, chains[i], 0), files->chain, i);
	}
	for (int i = 0; i <= MTM_MAX_NODES; i++)
		assess_bundle(&certificates[MTM_CERT_AUTHORITY], files, i, chains);
	for (int i = 0; i <= MTM_MAX_NODES; i++)
		sk_X509_pop_free(chains[i], X509_free);
	ERR_clear_error();
}

/* ---- the rule ---- */

bool
mtm_certificate_is_due(const MtmCertificate *certificate)
{
	return certificate->expires != 0 && certificate->expires - time(NULL) < (pg_time_t) WARNING_DAYS * SECS_PER_DAY;
}

void
mtm_diagnose_certificates(Findings *f)
{
	static const char *const titles[] = {"The server certificate", "The client certificate", "A certificate authority"};
	static const char *const remedies[] = {
		"Renew it, for example with mtm cert rotate.",
		"Renew the file that the node uses as sslcert to connect to the others.",
		"Add its successor to ssl_ca_file and sslrootcert on all nodes, then replace the certificates that it has issued."
	};

	if (mtm_tls_reload_failed())
		mtm_problem(f, "certificate_not_loaded", MTM_RISK, f->my_id,
					"Node %d could not reload its TLS certificate, key or settings, and would not start with them.", f->my_id)->remedy =
			"Do not restart it. Fix the cause, which is in its server log, then run there: SELECT pg_reload_conf()";
	for (int kind = 0; kind < MTM_CERT_KINDS; kind++)
	{
		const MtmCertificate *cert = &f->result.resources.certificate[kind];
		const char *which;
		char		date[64];
		MtmProblem *problem;

		if (!mtm_certificate_is_due(cert))
			continue;
		/* D3: a client's subject is a role */
		which = psprintf("%s of node %d%s", titles[kind], f->my_id, f->logged_in ? psprintf(" (%s in \"%s\")", cert->subject, cert->file) : "");
		pg_strftime(date, sizeof(date), "%Y-%m-%d %H:%M UTC", pg_gmtime(&cert->expires));
		if (cert->expires <= time(NULL))
			problem = mtm_problem(f, "certificate_expired", MTM_RISK, f->my_id, "%s expired on %s. New connections that verify it fail.", which, date);
		else
			problem = mtm_problem(f, "certificate_expiring", MTM_RISK, f->my_id, "%s expires on %s.", which, date);
		problem->remedy = psprintf("%s%s", remedies[kind],
								   cert->needs_reload ? " A new file takes effect only after a successful reload: SELECT pg_reload_conf()" : "");
	}
}
