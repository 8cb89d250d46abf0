/*-------------------------------------------------------------------------
 *
 * cert_issue.c
 *		mtm cert init-ca, issue and rotate
 *
 *-------------------------------------------------------------------------
 */
#include "cert.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/command.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "run.h"

#define CA_DAYS 3650
#define SERVER_DAYS 365
#define MAX_DAYS 36500

static bool
exists(const char *path)
{
	return access(path, F_OK) == 0;
}

/*
 * One configuration file for requests and extensions: nothing depends on the
 * machine's openssl.cnf.
 */
static bool
write_config(const char *path, const char *name, const char *names)
{
	return file_write(path, text_format(
										"[req]\n"
										"distinguished_name = dn\n"
										"prompt = no\n"
										"[dn]\n"
										"CN = %s\n"
										"[ca]\n"
										"basicConstraints = critical, CA:TRUE, pathlen:0\n"
										"keyUsage = critical, keyCertSign, cRLSign\n"
										"subjectKeyIdentifier = hash\n"
										"[server]\n"
										"basicConstraints = critical, CA:FALSE\n"
										"keyUsage = critical, digitalSignature\n"
										"extendedKeyUsage = serverAuth, clientAuth\n"
										"subjectKeyIdentifier = hash\n"
										"authorityKeyIdentifier = keyid\n"
										"%s%s\n",
										name, names ? "subjectAltName = " : "", names ? names : ""), 0600);
}

static bool
make_key(const char *path)
{
	const char *argv[] = {"openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256",
	"-out", path, NULL};

	umask(0077);
	unlink(path);
	return openssl_run(argv) && chmod(path, 0600) == 0;
}

/*
 * A pair gets its names one after the other, the key first.  A key whose certificate still has
 * the other name is that of an interrupted command, and of no use to anybody.
 */
static void
remove_half_pair(const char *key, const char *crt, const char *new_key, const char *new_crt)
{
	if (!exists(crt) && exists(new_crt) && !exists(new_key))
		unlink(key);
}

enum mtm_exit
run_cert_init_ca(const struct invocation *inv)
{
	const char *dir = inv->argument[0];
	const char *name = option_text(inv, OPT_CA_NAME, "multimaster-ca");
	const char *key = in_dir(dir, "ca", ".key");
	const char *crt = in_dir(dir, "ca", ".crt");
	const char *config = in_dir(dir, ".ca", ".cnf");

	/* under other names: what an interruption leaves must not pass for an authority */
	const char *new_key = in_dir(dir, ".ca", ".key.new");
	const char *new_crt = in_dir(dir, ".ca", ".crt.new");
	const char *error;
	struct cert_facts facts;
	int			days;

	if (!option_int(inv, OPT_DAYS, CA_DAYS, 1, MAX_DAYS, &days) || !cert_name_ok(name))
		return MTM_EXIT_USAGE;
	if (!directory_make_parents(dir))
		return MTM_EXIT_CONFIG;
	if (mkdir(dir, 0755) != 0 && errno != EEXIST)
		return fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", dir, strerror(errno));
	remove_half_pair(key, crt, new_key, new_crt);
	if (option_given(inv, OPT_IF_NOT_EXISTS) && cert_has_key(crt, key) && cert_read(crt, &facts, &error))
		return nothing_changed("%s is already the certificate authority %s, %s", crt, facts.subject, cert_validity(&facts));
	if (exists(key) || exists(crt))
	{
		fail(MTM_EXIT_REFUSED, "a certificate authority already exists in %s", dir);
		hint("Replacing it would invalidate every certificate it has signed. Use another directory.");
		return MTM_EXIT_REFUSED;
	}
	{
		const char *days_text = text_format("%d", days);
		const char *argv[] = {"openssl", "req", "-x509", "-new", "-sha256", "-key", new_key, "-days", days_text,
		"-config", config, "-extensions", "ca", "-out", new_crt, NULL};
		bool		ok = write_config(config, name, NULL) && make_key(new_key) && openssl_run(argv) &&
			chmod(new_crt, 0644) == 0;

		unlink(config);
		if (ok && (rename(new_key, key) != 0 || rename(new_crt, crt) != 0))
		{
			fail(MTM_EXIT_CONFIG, "could not store the certificate authority in %s: %s", dir, strerror(errno));
			ok = false;
		}
		if (!ok)
		{
			unlink(new_key);
			unlink(new_crt);
			unlink(key);
			unlink(crt);
			return MTM_EXIT_CONFIG;
		}
	}
	give_to_owner_of(dir, key);
	give_to_owner_of(dir, crt);
	if (!cert_read(crt, &facts, &error))
		return fail(MTM_EXIT_INTERNAL, "%s", error);
	progress("%s: certificate authority %s, %s", crt, facts.subject, cert_validity(&facts));
	progress("%s: private key of the CA. Anyone who has it can impersonate any server, so do not store it on the servers.", key);
	return MTM_EXIT_OK;
}

/* The authority must be there, and live as long as what it signs */
static enum mtm_exit
check_authority(const char *dir, int days)
{
	const char *crt = in_dir(dir, "ca", ".crt");
	struct cert_facts facts;
	const char *error;

	if (!exists(crt) || !exists(in_dir(dir, "ca", ".key")))
	{
		fail(MTM_EXIT_CONFIG, "there is no certificate authority in %s: ca.crt or ca.key is missing", dir);
		hint("Use \"mtm cert init-ca %s\" to create one.", dir);
		return MTM_EXIT_CONFIG;
	}
	if (!cert_read(crt, &facts, &error))
		return fail(MTM_EXIT_CONFIG, "%s", error);
	if (cert_days_left(&facts) < days)
	{
		fail(MTM_EXIT_REFUSED, "the CA certificate %s is %s, and a certificate for %d days would outlive it",
			 crt, cert_validity(&facts), days);
		hint(cert_days_left(&facts) < 1 ? "Create a new CA in another directory, and distribute its ca.crt to all "
			 "servers and clients first." :
			 "Choose fewer days with --days.");
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
cert_make(const char *dir, const char *name, const char *names, int days)
{
	const char *key = in_dir(dir, name, ".key.tmp");
	const char *crt = in_dir(dir, name, ".crt.tmp");
	const char *csr = in_dir(dir, name, ".csr.tmp");
	const char *config = in_dir(dir, name, ".cnf.tmp");
	uint64_t	serial;
	enum mtm_exit rc = check_authority(dir, days);
	bool		ok;

	if (rc != MTM_EXIT_OK)
		return rc;
	if (getrandom(&serial, sizeof(serial), 0) != sizeof(serial))
		return fail(MTM_EXIT_INTERNAL, "could not get random bytes: %s", strerror(errno));
	{
		const char *request[] = {"openssl", "req", "-new", "-sha256", "-key", key, "-config", config,
		"-out", csr, NULL};
		const char *sign[] = {"openssl", "x509", "-req", "-sha256", "-in", csr,
			"-CA", in_dir(dir, "ca", ".crt"), "-CAkey", in_dir(dir, "ca", ".key"),
			"-set_serial", text_format("0x%016llx", (unsigned long long) (serial >> 1) | 1),
			"-days", text_format("%d", days), "-extfile", config, "-extensions", "server",
		"-out", crt, NULL};

		ok = write_config(config, name, names) && make_key(key) && openssl_run(request) &&
			openssl_run(sign) && chmod(crt, 0644) == 0;
	}
	unlink(config);
	unlink(csr);
	give_to_owner_of(dir, key);
	give_to_owner_of(dir, crt);
	if (ok && (rename(key, in_dir(dir, name, ".key")) != 0 || rename(crt, in_dir(dir, name, ".crt")) != 0))
		ok = fail(MTM_EXIT_CONFIG, "could not rename %s or %s: %s", key, crt, strerror(errno)) == MTM_EXIT_OK;
	if (!ok)
	{
		unlink(key);
		unlink(crt);
	}
	return ok ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static enum mtm_exit
report_and_install(const struct invocation *inv)
{
	const char *crt = in_dir(inv->argument[0], inv->argument[1], ".crt");
	struct cert_facts facts;
	const char *error;

	if (!cert_read(crt, &facts, &error))
		return fail(MTM_EXIT_INTERNAL, "%s", error);
	progress("%s: for %s, %s", crt, facts.names, cert_validity(&facts));
	if (option_given(inv, OPT_INSTALL))
		return cert_install(inv->argument[0], inv->argument[1], inv->option[OPT_INSTALL]);
	return MTM_EXIT_OK;
}

/* One --host in openssl's syntax; NULL: an error was printed */
static const char *
alternative_name(const char *host)
{
	unsigned char address[16];
	size_t		len = strlen(host);

	if (inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1)
		return text_format("IP:%s", host);
	for (size_t i = 0; i < len; i++)
		if (!isalnum((unsigned char) host[i]) && strchr(".-", host[i]) == NULL && !(i == 0 && host[i] == '*'))
			len = 0;
	if (len > 0 && len < 254)
		return text_format("DNS:%s", host);
	fail(MTM_EXIT_USAGE, "--host \"%s\" is neither a host name nor an address", host);
	return NULL;
}

/* "DNS:db1, IP Address:10.0.0.1" as openssl prints it, in the syntax that it reads */
static const char *
names_as_read(const char *printed)
{
	static const char address[] = "IP Address:";
	const char *names = "";

	while (*printed != '\0')
	{
		size_t		len = strcspn(printed, ",");

		if (strncmp(printed, address, sizeof(address) - 1) == 0)
			names = text_format("%s%sIP:%.*s", names, names[0] ? "," : "",
								(int) (len - sizeof(address) + 1), printed + sizeof(address) - 1);
		else
			names = text_format("%s%s%.*s", names, names[0] ? "," : "", (int) len, printed);
		printed += len;
		printed += strspn(printed, ", ");
	}
	return names;
}

/* Lists in openssl's syntax.  It prints an IPv6 address in another form than it was given. */
static bool
same_names(const char *a, const char *b)
{
	while (*a != '\0' && *b != '\0')
	{
		const char *one = text_format("%.*s", (int) strcspn(a, ","), a);
		const char *other = text_format("%.*s", (int) strcspn(b, ","), b);
		struct in6_addr x;
		struct in6_addr y;

		if (strcasecmp(one, other) != 0 &&
			!(strncmp(one, "IP:", 3) == 0 && strncmp(other, "IP:", 3) == 0 && inet_pton(AF_INET6, one + 3, &x) == 1 &&
			  inet_pton(AF_INET6, other + 3, &y) == 1 && IN6_ARE_ADDR_EQUAL(&x, &y)))
			return false;
		a += strlen(one) + (a[strlen(one)] == ',');
		b += strlen(other) + (b[strlen(other)] == ',');
	}
	return *a == *b;
}

/* --if-not-exists */
static enum mtm_exit
use_existing(const struct invocation *inv, const char *names)
{
	const char *dir = inv->argument[0];
	const char *name = inv->argument[1];
	const char *crt = in_dir(dir, name, ".crt");
	struct cert_facts facts;
	const char *error;
	enum mtm_exit rc = cert_check_issued(dir, name);

	if (rc != MTM_EXIT_OK || (rc = cert_check_data_dir(inv->option[OPT_INSTALL])) != MTM_EXIT_OK)
		return rc;
	if (!cert_read(crt, &facts, &error))
		return fail(MTM_EXIT_CONFIG, "%s", error);
	if (!same_names(names, names_as_read(facts.names)))
	{
		fail(MTM_EXIT_REFUSED, "certificate %s already exists in %s, but for other names: %s", name, dir, facts.names);
		hint("To issue it for the new names, remove %1$s.crt and %1$s.key first.", name);
		return MTM_EXIT_REFUSED;
	}
	if (option_given(inv, OPT_INSTALL))
		return cert_install(dir, name, inv->option[OPT_INSTALL]);
	return nothing_changed("%s already exists, %s", crt, cert_validity(&facts));
}

enum mtm_exit
run_cert_issue(const struct invocation *inv)
{
	const char *dir = inv->argument[0];
	const char *name = inv->argument[1];
	const char *const *alternatives;
	const char *names = NULL;
	enum mtm_exit rc;
	int			n_alternatives;
	int			days;

	if (!option_int(inv, OPT_DAYS, SERVER_DAYS, 1, MAX_DAYS, &days) || !cert_name_ok(name))
		return MTM_EXIT_USAGE;
	if (strcmp(name, "ca") == 0)
		return fail(MTM_EXIT_USAGE, "the name \"ca\" is reserved for the certificate authority");
	n_alternatives = option_values(inv, OPT_HOST, &alternatives);
	if (n_alternatives == 0)
		names = alternative_name(name);
	for (int i = 0; i < n_alternatives; i++)
	{
		const char *one = alternative_name(alternatives[i]);

		if (one == NULL)
			return MTM_EXIT_USAGE;
		names = names ? text_format("%s,%s", names, one) : one;
	}
	if (names == NULL)
		return MTM_EXIT_USAGE;
	remove_half_pair(in_dir(dir, name, ".key"), in_dir(dir, name, ".crt"),
					 in_dir(dir, name, ".key.tmp"), in_dir(dir, name, ".crt.tmp"));
	if (option_given(inv, OPT_IF_NOT_EXISTS) && exists(in_dir(dir, name, ".crt")))
		return use_existing(inv, names);
	if (exists(in_dir(dir, name, ".crt")) || exists(in_dir(dir, name, ".key")))
	{
		fail(MTM_EXIT_REFUSED, "certificate %s already exists in %s", name, dir);
		hint("\"mtm cert rotate %s %s\" replaces it.", dir, name);
		return MTM_EXIT_REFUSED;
	}
	rc = cert_check_data_dir(inv->option[OPT_INSTALL]);
	if (rc == MTM_EXIT_OK)
		rc = cert_make(dir, name, names, days);
	return rc == MTM_EXIT_OK ? report_and_install(inv) : rc;
}

enum mtm_exit
run_cert_rotate(const struct invocation *inv)
{
	const char *dir = inv->argument[0];
	const char *name = inv->argument[1];
	const char *crt = in_dir(dir, name, ".crt");
	struct cert_facts facts;
	const char *error;
	enum mtm_exit rc;
	int			days;

	if (!option_int(inv, OPT_DAYS, SERVER_DAYS, 1, MAX_DAYS, &days) || !cert_name_ok(name))
		return MTM_EXIT_USAGE;
	if (strcmp(name, "ca") == 0)
	{
		fail(MTM_EXIT_REFUSED, "cannot rotate a certificate authority in place: every certificate it signed would become invalid");
		hint("Create a new CA in another directory, append its ca.crt to every root.crt, then issue new certificates from it.");
		return MTM_EXIT_REFUSED;
	}
	if (!exists(crt))
	{
		fail(MTM_EXIT_CONFIG, "there is no certificate %s in %s", name, dir);
		hint("Use \"mtm cert issue %s %s --host HOST\" to create it.", dir, name);
		return MTM_EXIT_CONFIG;
	}
	if (!cert_read(crt, &facts, &error))
		return fail(MTM_EXIT_CONFIG, "%s", error);
	if (facts.names[0] == '\0')
		return fail(MTM_EXIT_CONFIG, "%s contains no host names, so sslmode=verify-full would reject it", crt);
	progress("%s: the old one is %s", crt, cert_validity(&facts));
	rc = cert_check_data_dir(inv->option[OPT_INSTALL]);
	if (rc == MTM_EXIT_OK)
		rc = cert_make(dir, name, names_as_read(facts.names), days);
	return rc == MTM_EXIT_OK ? report_and_install(inv) : rc;
}
