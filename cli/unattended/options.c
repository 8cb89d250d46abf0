/*-------------------------------------------------------------------------
 *
 * options.c
 *		Reads the configuration of "mtm node run" from options, the environment and --config-dir.
 *
 * That directory has one file per option, like a ConfigMap of Kubernetes.  Its files are polled with
 * stat(), which also notices a replaced symbolic link, and works on every file system.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "../server/sandbox.h"
#include "../standby/standby_options.h"
#include "../status/unreplicated.h"

#define DEFAULT_PORT	5432
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_."
#define PEER_SEPARATORS ", \t\r\n"
#define LONGEST_NAME	63
#define SETTLE_MS		250		/* an editor empties a file before it writes it */

/* ---- files ---- */

static const char *
file_stamp(const char *path)
{
	struct stat st;

	if (stat(path, &st) != 0)
		return "none;";
	return text_format("%llu %lld %lld.%ld;", (unsigned long long) st.st_ino, (long long) st.st_size,
					   (long long) st.st_ctim.tv_sec, st.st_ctim.tv_nsec);
}

static const char *
current_stamp(const struct node_run *r)
{
	const char *stamp = "";

	for (int i = 0; i < r->watched.n; i++)
		stamp = text_format("%s%s", stamp, file_stamp(r->watched.item[i]));
	return stamp;
}

/* Call it before the file is read, so that no change is missed */
static void
watch(struct node_run *r, const char *path)
{
	text_list_add(&r->watched, path);
	r->stamp = text_format("%s%s", r->stamp, file_stamp(path));
}

bool
node_run_files_changed(const struct node_run *r)
{
	struct text_block *mark = text_mark();
	const bool	changed = strcmp(current_stamp(r), r->stamp) != 0;

	text_release(mark);
	return changed;
}

/* *text is the option's value, or else its file without trailing white space, or NULL if both are missing or empty */
static enum mtm_exit
read_value(struct node_run *r, enum option_id id, const char **text)
{
	const char *path = r->config_dir ? text_format("%s/%s", r->config_dir, option_defs[id].name) : NULL;
	int			len;

	*text = option_text(r->inv, id, NULL);
	if (path == NULL)
		return MTM_EXIT_OK;
	watch(r, path);
	if (!path_exists(path))
		return MTM_EXIT_OK;
	if (*text != NULL)
		return fail(MTM_EXIT_USAGE, "--%s is given both in %s and as an option or variable", option_defs[id].name, path);
	if ((*text = file_read(path, false)) == NULL)
		return MTM_EXIT_CONFIG;
	for (len = (int) strlen(*text); len > 0 && isspace((unsigned char) (*text)[len - 1]);)
		len--;
	*text = len > 0 ? text_format("%.*s", len, *text) : NULL;
	return MTM_EXIT_OK;
}

/* ---- values ---- */

bool
peer_parse(const char *word, int default_port, struct peer *peer)
{
	bool		bracketed = word[0] == '[';
	size_t		len = strspn(word + bracketed, bracketed ? NAME_CHARACTERS ":" : NAME_CHARACTERS "-");
	const char *rest = word + bracketed + len;

	*peer = (struct peer) {.host = text_format("%.*s", (int) len, word + bracketed),.port = default_port};
	if (len == 0 || (bracketed && *rest++ != ']') ||
		(*rest != '\0' && (*rest != ':' || !text_to_int(rest + 1, 1, 65535, &peer->port))))
		return false;
	peer->name = text_format(bracketed ? "[%s]:%d" : "%s:%d", peer->host, peer->port);
	return true;
}

static enum mtm_exit
add_peer(struct node_run *r, const char *word)
{
	struct peer peer;

	if (!peer_parse(word, r->s.port, &peer))
		return fail(MTM_EXIT_USAGE, "\"%s\" in --peers is not HOST, HOST:PORT or [IPV6]:PORT", word);
	for (int i = 0; i < r->npeers; i++)
		if (strcmp(r->peer[i].name, peer.name) == 0)
			return fail(MTM_EXIT_USAGE, "--peers lists %s twice", peer.name);
	if (r->npeers == MAX_NODE_ID)
		return fail(MTM_EXIT_USAGE, "--peers lists more than %d nodes", MAX_NODE_ID);
	r->peer[r->npeers++] = peer;
	return MTM_EXIT_OK;
}

static enum mtm_exit
read_peers(struct node_run *r, const char *text)
{
	const struct invocation *inv = r->inv;
	char		hostname[HOST_NAME_MAX + 1] = "";
	const char *host = option_text(inv, OPT_NODE_HOST, hostname);
	char	   *list = text_copy(text ? text : "");
	const char *word;

	(void) gethostname(hostname, sizeof(hostname) - 1);
	r->npeers = 0;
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

/* The lines of the file "set", without empty ones and comments */
static int
setting_lines(const char *text, const char *const **settings)
{
	struct text_list lines = {0};
	char	   *rest = text_copy(text ? text : "");

	for (const char *line; (line = strsep(&rest, "\r\n")) != NULL;)
	{
		line += strspn(line, " \t");
		if (line[0] != '\0' && line[0] != '#')
			text_list_add(&lines, line);
	}
	*settings = lines.item;
	return lines.n;
}

static enum mtm_exit
read_settings(struct node_run *r, const char *text)
{
	static const char *const reloaded[] = {"hba_file", "ident_file", "ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", NULL};
	static const char *const reserved[] = {"port", "data_directory", "config_file", NULL};
	const char *const *settings;
	int			n = option_given(r->inv, OPT_RUN_SET) ? option_values(r->inv, OPT_RUN_SET, &settings) : setting_lines(text, &settings);
	const char *addresses = "*";

	r->settings = "";
	r->cert_file = r->key_file = r->archive_mode = r->archive_command = NULL;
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
		if (conf_is_one_of(name, reloaded) && value[0] != '\0')
			watch(r, value[0] == '/' ? value : text_format("%s/%s", r->s.dir, value));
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

/* All that can come from files.  After an error, only the watched files are updated. */
static enum mtm_exit
read_files(struct node_run *r)
{
	struct node_run new = *r;
	const char *peers = NULL;
	const char *settings = NULL;
	enum mtm_exit rc;

	new.watched = (struct text_list) {0};
	new.stamp = "";
	if ((rc = read_value(&new, OPT_PEERS, &peers)) == MTM_EXIT_OK &&
		(rc = read_value(&new, OPT_RUN_SET, &settings)) == MTM_EXIT_OK &&
		(rc = read_value(&new, OPT_RESTORE, &new.restore)) == MTM_EXIT_OK &&
		(rc = read_value(&new, OPT_RESTORE_OPTIONS, &new.restore_options)) == MTM_EXIT_OK &&
		(rc = read_peers(&new, peers)) == MTM_EXIT_OK &&
		(rc = read_settings(&new, settings)) == MTM_EXIT_OK)
		*r = new;
	r->watched = new.watched;
	r->stamp = new.stamp;
	return rc;
}

bool
node_run_reload(struct node_run *r)
{
	const char *before = r->stamp;

	if (!node_run_files_changed(r))
		return false;
	for (const char *now; strcmp(now = current_stamp(r), before) != 0 && !process_interrupted; before = now)
		sleep_ms(SETTLE_MS);
	if (read_files(r) == MTM_EXIT_OK)
		return true;
	warning("the changed configuration is not used");
	return false;
}

void
node_run_wait_for_files(struct node_run *r)
{
	progress("waiting: the files in %s must change", r->config_dir);
	while (!process_interrupted && !node_run_reload(r))
		sleep_ms(SETTLE_MS);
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
	static struct invocation inv;
	enum mtm_exit rc = MTM_EXIT_OK;

	inv = *given;
	r->inv = &inv;
	for (const enum option_id *id = inv.command->options; *id != OPT_HELP && rc == MTM_EXIT_OK; id++)
		if (!option_given(&inv, *id))
			rc = read_variable(&inv, *id);
	if (rc == MTM_EXIT_OK)
		rc = choices_from_options(&inv, &r->choices);
	if (rc == MTM_EXIT_OK && !option_int(&inv, OPT_RUN_PORT, DEFAULT_PORT, 1, 65535, &r->s.port))
		rc = MTM_EXIT_USAGE;
	if (rc == MTM_EXIT_OK)
		rc = read_login(&inv, r);
	if (rc == MTM_EXIT_OK)
		rc = standby_check_options(&inv, &r->s, &r->timeout_s);
	r->init_dir = option_text(&inv, OPT_INIT_DIR, NULL);
	r->after_restore = option_text(&inv, OPT_AFTER_RESTORE, NULL);
	r->config_dir = option_text(&inv, OPT_CONFIG_DIR, NULL);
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
	if (r->config_dir != NULL && access(r->config_dir, R_OK | X_OK) != 0)
		return fail(MTM_EXIT_CONFIG, "--config-dir %s is not a readable directory", r->config_dir);
	r->work = text_format("%s.run", r->s.dir);
	rc = read_files(r);
	if (rc != MTM_EXIT_OK && r->config_dir == NULL)
		return rc;

	/* A mounted list of peers can be older than this node. */
	if (rc != MTM_EXIT_OK)
		node_run_wait_for_files(r);
	return sandbox_find_pgbin(option_text(&inv, OPT_PGBIN, NULL), &r->s.pgbin);
}
