/*-------------------------------------------------------------------------
 *
 * standby_options.c
 *		The options that mtm standby create and rejoin share.
 *
 *-------------------------------------------------------------------------
 */
#include "standby_options.h"

#include <ctype.h>
#include <libgen.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"

#define DEFAULT_TIMEOUT_S 60
#define LONGEST_NAME 63

/* The range that pg_basebackup accepts */
#define MIN_RATE_KB 32
#define MAX_RATE_KB (1024 * 1024)

/* A slot's name: letters in lower case, digits, underscores */
const char *
standby_default_name(const char *dir)
{
	char	   *name = text_format("standby_%s", basename(text_copy(dir)));

	for (char *p = name; *p != '\0'; p++)
		*p = isalnum((unsigned char) *p) ? (char) tolower((unsigned char) *p) : '_';
	name[strnlen(name, LONGEST_NAME)] = '\0';
	return name;
}

static enum mtm_exit
check_name(const char *name)
{
	size_t		len = strlen(name);

	if (len > 0 && len <= LONGEST_NAME && strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == len &&
		strncmp(name, "pg_", 3) != 0)
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_USAGE, "--name \"%s\" cannot be used: it must have 1 to %d lower-case letters, digits and "
				"underscores, and not begin with pg_", name, LONGEST_NAME);
}

static enum mtm_exit
check_archive(const char *dir)
{
	bool		good = dir[0] == '/';

	for (const char *p = dir; good && *p != '\0'; p++)
		good = !iscntrl((unsigned char) *p) && strchr("'\"\\%", *p) == NULL;
	return good ? MTM_EXIT_OK :
		fail(MTM_EXIT_USAGE, "--wal-archive \"%s\" is not an absolute path without quotes, backslashes and \"%%\"", dir);
}

/* "10.0.0.4/32"; the value goes into pg_hba.conf */
static enum mtm_exit
check_address(const char *address)
{
	size_t		len = strlen(address);

	if (len > 0 && strspn(address, "0123456789abcdefABCDEF.:/") == len && strchr(address, '/') != NULL)
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_USAGE, "--address \"%s\" is not an address with a mask, such as 10.0.0.4/32", address);
}

/*
 * Parses --max-rate in pg_basebackup's syntax.  Leaving the check to
 * pg_basebackup would report a typo only after the old data has been removed.
 */
static bool
parse_max_rate(const char *value, int *rate_kb)
{
	char	   *unit;
	double		rate = strtod(value, &unit);
	bool		decimal = unit == value + strspn(value, "0123456789.");

	if (strcmp(unit, "M") == 0 || strcmp(unit, "MB") == 0)
		rate *= 1024;
	else if (strcmp(unit, "k") != 0 && strcmp(unit, "kB") != 0 && unit[0] != '\0')
		rate = 0;
	if (!decimal || rate < MIN_RATE_KB || rate > MAX_RATE_KB)
	{
		fail(MTM_EXIT_USAGE, "--max-rate \"%s\" is not a rate from %dk to %dM", value, MIN_RATE_KB, MAX_RATE_KB / 1024);
		hint("Specify kilobytes or megabytes per second, for example 500k or 50M.");
		return false;
	}
	*rate_kb = (int) rate;
	return true;
}

enum mtm_exit
standby_check_options(const struct invocation *inv, struct standby *s, int *timeout_s)
{
	int			port;

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 86400, timeout_s) ||
		!option_int(inv, OPT_STANDBY_PORT, 0, 1, 65535, &port))
		return MTM_EXIT_USAGE;
	if (option_given(inv, OPT_MAX_RATE) && !parse_max_rate(inv->option[OPT_MAX_RATE], &s->max_rate_kb))
		return MTM_EXIT_USAGE;
	if (option_given(inv, OPT_CERT) != option_given(inv, OPT_KEY))
		return fail(MTM_EXIT_USAGE, "--cert and --key must be specified together");
	/* the server's user works in another directory */
	if (option_given(inv, OPT_CA))
		s->ca = path_resolved(inv->option[OPT_CA]);
	return option_given(inv, OPT_ADDRESS) ? check_address(inv->option[OPT_ADDRESS]) : MTM_EXIT_OK;
}

enum mtm_exit
standby_options(const struct invocation *inv, struct standby *s, int *timeout_s)
{
	enum mtm_exit rc = standby_check_options(inv, s, timeout_s);
	bool		found;

	s->port = 0;
	if (rc == MTM_EXIT_OK && s->dir == NULL)
		rc = standby_locate(inv, s);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (geteuid() != 0 && geteuid() != s->owner)
		return fail(MTM_EXIT_CONFIG, "%s belongs to another user", s->dir);
	rc = standby_conf_read(s, &found);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (!option_int(inv, OPT_STANDBY_PORT, s->port, 1, 65535, &s->port))
		return MTM_EXIT_USAGE;
	s->name = option_text(inv, OPT_STANDBY_NAME, found ? s->name : standby_default_name(s->dir));
	s->listen = option_text(inv, OPT_LISTEN, found ? s->listen : NULL);
	s->node_host = option_text(inv, OPT_NODE_HOST, NULL);
	s->archive = option_text(inv, OPT_WAL_ARCHIVE, s->archive);
	s->archive_command = option_text(inv, OPT_ARCHIVE_COMMAND, NULL);
	s->address = option_text(inv, OPT_ADDRESS, s->address);
	s->tls = s->tls || option_given(inv, OPT_TLS);
	if (option_given(inv, OPT_CA) && !s->tls)
		warning("--ca has no effect without --tls");
	s->slot = s->slot || option_given(inv, OPT_SLOT);
	s->sync = s->sync || option_given(inv, OPT_SYNC);
	if (option_given(inv, OPT_CERT))
	{
		s->cert = path_absolute(inv->option[OPT_CERT]);
		s->key = path_absolute(inv->option[OPT_KEY]);
		if (s->cert == NULL || s->key == NULL)
			return MTM_EXIT_CONFIG;
	}
	rc = check_name(s->name);
	if (rc == MTM_EXIT_OK && s->archive != NULL)
		rc = check_archive(s->archive);
	if (rc == MTM_EXIT_OK && s->address != NULL)
		rc = check_address(s->address);
	if (rc == MTM_EXIT_OK && (!found || option_given(inv, OPT_PGBIN)))
		rc = pgbin_find(option_text(inv, OPT_PGBIN, NULL), &s->pgbin);
	return rc;
}

static enum mtm_exit
check_port(int port)
{
	int			failed = port_error(port);

	if (failed == 0)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "port %d of this machine cannot be used for the new server: %s", port, strerror(failed));
	hint("Choose another one with --port.%s", !path_exists("/usr/bin/pg_lsclusters") ? "" : " If \"pg_lsclusters\" shows that it is taken by the "
		 "empty server which Debian's package has created, delete that one with \"pg_dropcluster --stop VERSION main\".");
	return MTM_EXIT_CONFIG;
}

/* Can a server on this machine listen there? */
static bool
is_ours(const char *host)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM,.ai_flags = AI_PASSIVE};
	struct addrinfo *found;
	bool		ours = false;

	if (strcmp(host, "*") == 0)
		return true;
	if (getaddrinfo(host, NULL, &hints, &found) != 0)
		return false;
	for (const struct addrinfo *ai = found; ai != NULL && !ours; ai = ai->ai_next)
	{
		int			fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);

		ours = fd >= 0 && bind(fd, ai->ai_addr, ai->ai_addrlen) == 0;
		if (fd >= 0)
			close(fd);
	}
	freeaddrinfo(found);
	return ours;
}

/*
 * Where the primary does: a standby that is promoted has to be reachable as it was.  An
 * address of the primary's machine becomes the one that this machine has towards it.
 */
static const char *
listen_as(const char *list, const char *here)
{
	const char *all = "";
	bool		added = false;

	for (const char *word = list + strspn(list, ", "); *word != '\0';)
	{
		const char *host = text_format("%.*s", (int) strcspn(word, ", "), word);

		word += strlen(host);
		word += strspn(word, ", ");
		if (!is_ours(host))
		{
			if (here == NULL || !is_ours(here))
				return "*";
			if (added)
				continue;
			added = true;
			host = here;
		}
		all = text_format("%s%s%s", all, all[0] ? "," : "", host);
	}
	return all;
}

/* The numeric addresses of a host, each between spaces */
static const char *
addresses_of(const char *host)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *found;
	const char *all = " ";
	char		text[NI_MAXHOST];

	if (getaddrinfo(host, NULL, &hints, &found) != 0)
		return all;
	for (const struct addrinfo *ai = found; ai != NULL; ai = ai->ai_next)
		if (getnameinfo(ai->ai_addr, ai->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
			all = text_format("%s%s ", all, text);
	freeaddrinfo(found);
	return all;
}

static bool
listens_on(const char *listen, const char *host)
{
	const char *wanted = addresses_of(host);
	char	   *entries = text_copy(listen);

	for (const char *entry; (entry = strsep(&entries, ", ")) != NULL;)
	{
		char	   *addresses;

		if (strcmp(entry, "*") == 0 || (strcmp(entry, "0.0.0.0") == 0 && strchr(wanted, '.') != NULL) ||
			(strcmp(entry, "::") == 0 && strchr(wanted, ':') != NULL))
			return true;
		addresses = text_copy(addresses_of(entry));
		for (const char *address; (address = strsep(&addresses, " ")) != NULL;)
			if (strstr(wanted, text_format(" %s ", address)) != NULL)
				return true;
	}
	return false;
}

/* Behind NAT, or with Debian's entry for the machine's own name, the interface is unknown. */
static bool
names_interface(const char *host)
{
	return is_ours(host) && strstr(addresses_of(host), " 127.0.1.1 ") == NULL;
}

const char *
standby_own_addresses(const struct standby *s, const struct primary *p, const char *list)
{
	return listen_as(list, s->node_host != NULL && names_interface(s->node_host) ? s->node_host : p->client_address);
}

/* A node must also listen where the others will connect */
static enum mtm_exit
listen_for_nodes(struct standby *s, bool chosen_by_user)
{
	const char *host = s->node_host;

	if (host[0] == '/')
		return MTM_EXIT_OK;

	if (!names_interface(host))
		s->listen = chosen_by_user ? s->listen : "*";
	else if (!listens_on(s->listen, host))
	{
		if (chosen_by_user)
			return fail(MTM_EXIT_USAGE, "--listen \"%s\" must include %s, where the other nodes will connect", s->listen, host);
		s->listen = text_format("%s%s%s", s->listen, s->listen[0] ? "," : "", host);
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
standby_settle(const struct invocation *inv, struct standby *s, const struct primary *p)
{
	const char *version = NULL;
	const char *argv[] = {text_format("%s/postgres", s->pgbin), "--version", NULL};
	const char *digits;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (s->port == 0)
		s->port = atoi(p->port);
	if (s->listen == NULL)
		s->listen = listen_as(p->listen, p->client_address);
	if (s->node_host != NULL && (rc = listen_for_nodes(s, option_given(inv, OPT_LISTEN))) != MTM_EXIT_OK)
		return rc;
	if (!option_given(inv, OPT_ADDRESS) && s->address == NULL && p->client_address != NULL)
		s->address = text_format("%s/%d", p->client_address, strchr(p->client_address, ':') ? 128 : 32);
	if (p->host[0] == '/')
		s->address = NULL;
	s->system_id = p->system_id;
	s->promoted = false;
	s->history = s->node_host == NULL && !s->interim_conf ? primary_history(p) : NULL;
	if (s->tls)
	{
		const char *ca = conninfo_option(s->primary, "sslrootcert");
		const char *own = text_format("%s/root.crt", s->side);

		/* a copy: the standby must not depend on somebody's home directory */
		if (strcmp(ca, own) != 0 && !file_copy(ca, own, 0644))
			return MTM_EXIT_CONFIG;
		s->primary = text_format("%s sslrootcert=%s", s->primary, conninfo_value(own));
	}
	if (process_capture(argv, &version) != 0 || (digits = strpbrk(version, "0123456789")) == NULL ||
		atoi(digits) != p->version_num / 10000)
	{
		fail(MTM_EXIT_CONFIG, "the primary is PostgreSQL %d, the programs in %s are: %s", p->version_num / 10000, s->pgbin, version);
		hint("Use --pgbin to specify programs of the same major version.");
		rc = MTM_EXIT_CONFIG;
	}
	/* a rebuild asks before it stops its server */
	return rc == MTM_EXIT_OK && !server_may_run(s->dir) ? check_port(s->port) : rc;
}
