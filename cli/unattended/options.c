/*-------------------------------------------------------------------------
 *
 * options.c
 *		Reads the configuration of "mtm node run" from options and the environment.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../server/conf_text.h"
#include "../server/sandbox.h"
#include "../standby/standby_options.h"
#include "../status/unreplicated.h"

#define DEFAULT_PORT	5432
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_."
#define PEER_SEPARATORS ", \t\r\n"
#define LONGEST_NAME	63

static enum mtm_exit
add_peer(struct node_run *r, const char *word)
{
	bool		bracketed = word[0] == '[';
	size_t		len = strspn(word + bracketed, bracketed ? NAME_CHARACTERS ":" : NAME_CHARACTERS "-");
	const char *rest = word + bracketed + len;
	struct peer peer = {.host = text_format("%.*s", (int) len, word + bracketed),.port = r->s.port};

	if (len == 0 || (bracketed && *rest++ != ']') ||
		(*rest != '\0' && (*rest != ':' || !text_to_int(rest + 1, 1, 65535, &peer.port))))
		return fail(MTM_EXIT_USAGE, "\"%s\" in --peers is not HOST, HOST:PORT or [IPV6]:PORT", word);
	peer.name = text_format(bracketed ? "[%s]:%d" : "%s:%d", peer.host, peer.port);
	for (int i = 0; i < r->npeers; i++)
		if (strcmp(r->peer[i].name, peer.name) == 0)
			return fail(MTM_EXIT_USAGE, "--peers lists %s twice", peer.name);
	if (r->npeers == MAX_NODE_ID)
		return fail(MTM_EXIT_USAGE, "--peers lists more than %d nodes", MAX_NODE_ID);
	r->peer[r->npeers++] = peer;
	return MTM_EXIT_OK;
}

static enum mtm_exit
read_peers(const struct invocation *inv, struct node_run *r)
{
	char		hostname[HOST_NAME_MAX + 1] = "";
	const char *host = option_text(inv, OPT_NODE_HOST, hostname);
	char	   *list = text_copy(option_text(inv, OPT_PEERS, ""));
	const char *word;

	(void) gethostname(hostname, sizeof(hostname) - 1);
	if (!option_int(inv, OPT_RUN_PORT, DEFAULT_PORT, 1, 65535, &r->s.port))
		return MTM_EXIT_USAGE;
	while ((word = strsep(&list, PEER_SEPARATORS)) != NULL)
		if (word[0] != '\0' && add_peer(r, word) != MTM_EXIT_OK)
			return MTM_EXIT_USAGE;
	if (r->npeers == 0)
		return fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --peers: the addresses of all nodes", inv->path);
	for (r->self = 0; r->self < r->npeers; r->self++)
		if (strcmp(r->peer[r->self].host, host) == 0 && r->peer[r->self].port == r->s.port)
			return MTM_EXIT_OK;
	fail(MTM_EXIT_USAGE, "--peers does not list this node, which has host \"%s\" and port %d", host, r->s.port);
	hint("Set --host and --port to this node's entry in the list.");
	return MTM_EXIT_USAGE;
}

static enum mtm_exit
read_settings(const struct invocation *inv, struct node_run *r)
{
	static const char *const reserved[] = {"port", "data_directory", "config_file", NULL};
	const char *const *settings;
	int			n = option_values(inv, OPT_RUN_SET, &settings);
	const char *addresses = "*";

	r->settings = "";
	for (int i = 0; i < n; i++)
	{
		const char *name;
		const char *value;

		(void) conf_parse(settings[i], &name, &value);
		if (name == NULL || strpbrk(settings[i], "\r\n") != NULL)
			return fail(MTM_EXIT_USAGE, "--set \"%s\" is not NAME=VALUE on one line", settings[i]);
		if (conf_is_one_of(name, reserved))
			return fail(MTM_EXIT_USAGE, "--set cannot change %s, which follows from --dir and --port", name);
		if (conf_drops_library(name, value))
			return fail(MTM_EXIT_USAGE, "--set %s must list multimaster first", name);
		r->settings = text_format("%s%s", r->settings, conf_setting(name, value));
		if (strcasecmp(name, "listen_addresses") == 0)
			addresses = value;
		if (strcasecmp(name, "ssl_cert_file") == 0)
			r->cert_file = value;
		if (strcasecmp(name, "ssl_key_file") == 0)
			r->key_file = value;
		if (strcasecmp(name, "archive_command") == 0)
			r->archive_command = value;

		/* A copy may have archiving turned off regardless, which "mtm status" should report. */
		if (strcasecmp(name, "archive_mode") == 0)
		{
			r->archive_mode = value;
			r->settings = text_format("%s%s", r->settings, conf_setting(ARCHIVE_WANTED, value));
		}
	}

	/* first, so that --set overrides them */
	if (r->choices.standard)
		r->settings = text_format("multimaster.http_port = %d\n%s%s", standard_http_port(r->s.port),
								  conf_setting("multimaster.http_listen_address", addresses), r->settings);
	return MTM_EXIT_OK;
}

static enum mtm_exit
read_login(const struct invocation *inv, struct node_run *r)
{
	const char *file = option_text(inv, OPT_RUN_PASSWORD_FILE, NULL);
	const char *text = file ? file_read_password(file) : getenv("MTM_PASSWORD");

	if (file != NULL && text == NULL)
		return MTM_EXIT_CONFIG;
	r->password = text ? text_format("%.*s", (int) strcspn(text, "\r\n"), text) : "";
	unsetenv("MTM_PASSWORD");
	if (r->password[0] == '\0')
		return fail(MTM_EXIT_USAGE, "\"mtm %s\" needs a password, in the first line of --password-file or in MTM_PASSWORD", inv->path);
	r->database = option_text(inv, OPT_DATABASE, "mydb");
	if (r->database[0] == '\0' || strlen(r->database) > LONGEST_NAME)
		return fail(MTM_EXIT_USAGE, "--database must be a name of 1 to %d bytes", LONGEST_NAME);
	r->role = option_text(inv, OPT_NODES_ROLE, "mtmuser");
	if (r->role[0] == '\0' || strlen(r->role) > LONGEST_NAME || strchr(r->role, '"') != NULL)
		return fail(MTM_EXIT_USAGE, "--role must be a name of 1 to %d bytes without double quotes", LONGEST_NAME);
	if (strcmp(r->role, LINK_ROLE) == 0)
		return fail(MTM_EXIT_USAGE, "--role cannot be " LINK_ROLE ", which is reserved for the connections between the nodes");
	return MTM_EXIT_OK;
}

static enum mtm_exit
read_switch(struct invocation *inv, enum option_id id, const char *name, const char *value)
{
	static const char *const on[] = {"on", "true", "yes", "1", NULL};
	static const char *const off[] = {"off", "false", "no", "0", "", NULL};

	if (conf_is_one_of(value, on))
		return option_store(inv, id, "");
	return conf_is_one_of(value, off) ? MTM_EXIT_OK : fail(MTM_EXIT_USAGE, "%s must be on or off, not \"%s\"", name, value);
}

/* MTM_MAX_RATE stands for --max-rate.  A repeatable option takes one value per line. */
static enum mtm_exit
read_variable(struct invocation *inv, enum option_id id)
{
	char	   *name = text_format("MTM_%s", option_defs[id].name);
	char	   *values;
	const char *value;

	for (char *p = name; *p != '\0'; p++)
		*p = *p == '-' ? '_' : (char) toupper((unsigned char) *p);
	value = getenv(name);
	values = text_copy(value ? value : "");
	if (option_defs[id].value == NULL)
		return read_switch(inv, id, name, values);
	while ((value = strsep(&values, option_defs[id].repeatable ? "\r\n" : "")) != NULL)
		if (value[0] != '\0' && option_store(inv, id, value) != MTM_EXIT_OK)
			return MTM_EXIT_USAGE;
	return MTM_EXIT_OK;
}

enum mtm_exit
node_run_options(const struct invocation *given, struct node_run *r)
{
	struct invocation inv = *given;
	enum mtm_exit rc = MTM_EXIT_OK;

	for (const enum option_id *id = inv.command->options; *id != OPT_HELP && rc == MTM_EXIT_OK; id++)
		if (!option_given(&inv, *id))
			rc = read_variable(&inv, *id);
	if (rc == MTM_EXIT_OK)
		rc = choices_from_options(&inv, &r->choices);
	if (rc == MTM_EXIT_OK)
		rc = read_peers(&inv, r);
	if (rc == MTM_EXIT_OK)
		rc = read_settings(&inv, r);
	if (rc == MTM_EXIT_OK)
		rc = read_login(&inv, r);
	if (rc == MTM_EXIT_OK)
		rc = standby_check_options(&inv, &r->s, &r->timeout_s);
	r->init_dir = option_text(&inv, OPT_INIT_DIR, NULL);
	r->max_rate = option_text(&inv, OPT_MAX_RATE, NULL);

	/* We lock DIR.run instead of DIR, which can be replaced while we run. */
	r->s.read_only = true;
	if (rc == MTM_EXIT_OK)
		rc = standby_locate(&inv, &r->s);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (r->init_dir != NULL && access(r->init_dir, R_OK | X_OK) != 0)
		return fail(MTM_EXIT_CONFIG, "--init-dir %s is not a readable directory", r->init_dir);
	r->init_dir = r->init_dir ? path_resolved(r->init_dir) : NULL;
	r->work = text_format("%s.run", r->s.dir);
	return sandbox_find_pgbin(option_text(&inv, OPT_PGBIN, NULL), &r->s.pgbin);
}
