/*-------------------------------------------------------------------------
 *
 * cert_install.c
 *		Installs a key and its certificate in a server: mtm cert install, and the option --install.
 *
 * The files become server.key, server.crt and root.crt in the data directory.  The CA's key is not needed.
 *
 *-------------------------------------------------------------------------
 */
#include "cert.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/conf_text.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "run.h"

/* Makes a running server read its certificate and settings again */
static void
reload_server(const char *data_dir)
{
	struct server_state state;

	server_inspect(data_dir, &state);
	if (state.postmaster != 0 && kill(state.postmaster, SIGHUP) == 0)
		progress("%s: reloading the server's certificate", data_dir);
	else
		progress("%s: the server is not running", data_dir);
}

/*
 * Points the server's settings to the installed files.  We do not overwrite the files that they
 * name now, because all of Debian's servers share those.
 */
static enum mtm_exit
set_use(const char *data_dir)
{
	static const char *const settings[][2] = {{"ssl_cert_file", "server.crt"}, {"ssl_key_file", "server.key"}};
	const char *path = in_dir(data_dir, "postgresql.auto", ".conf");
	const char *text = file_read(path, true);
	bool		changed = false;

	text = text ? text : "";
	for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++)
	{
		const char *const names[] = {settings[i][0], NULL};
		const char *used = server_setting(data_dir, settings[i][0]);

		if (used == NULL || strcmp(used, settings[i][1]) == 0 ||
			strcmp(used, text_format("%s/%s", data_dir, settings[i][1])) == 0)
			continue;
		progress("%s: changed %s from %s to %s", data_dir, settings[i][0], used, settings[i][1]);
		text = text_format("%s%s", conf_without(text, names), conf_setting(settings[i][0], settings[i][1]));
		changed = true;
	}
	if (!changed)
		return MTM_EXIT_OK;
	if (!conf_rewrite(path, text))
		return MTM_EXIT_CONFIG;
	give_to_owner_of(data_dir, path);
	return MTM_EXIT_OK;
}

/* An option on the server's command line overrides what set_use() has written. */
static enum mtm_exit
check_use(const char *data_dir)
{
	const char *used = server_setting(data_dir, "ssl_cert_file");

	if (used == NULL && path_exists(in_dir(data_dir, "postmaster", ".opts")))
		warning("could not read the server's settings; check that its ssl_cert_file is \"server.crt\"");
	if (used == NULL || strcmp(used, "server.crt") == 0 || strcmp(used, in_dir(data_dir, "server", ".crt")) == 0)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "the server does not use the installed files: its ssl_cert_file is \"%s\"", used);
	hint("Remove that setting from the server's command line.");
	return MTM_EXIT_CONFIG;
}

/* Saves a pair that this CA has not issued, because it could not be issued again. */
static bool
back_up_installed(const char *dir, const char *data_dir)
{
	const char *ca = in_dir(dir, "ca", ".crt");
	const char *crt = in_dir(data_dir, "server", ".crt");
	const char *key = in_dir(data_dir, "server", ".key");
	const char *verify[] = {"openssl", "verify", "-no_check_time", "-trusted", ca, crt, NULL};
	const char *output;

	return process_capture(verify, &output) == 0 || (file_back_up(crt, crt) && file_back_up(key, key));
}

/* Never removes an authority from root.crt, because other nodes or clients may still have its certificates. */
static bool
add_authority(const char *dir, const char *data_dir)
{
	const char *root = in_dir(data_dir, "root", ".crt");
	const char *ca = file_read(in_dir(dir, "ca", ".crt"), false);
	const char *trusted = path_exists(root) ? file_read(root, false) : "";
	struct cert_facts facts;

	if (ca == NULL || trusted == NULL)
		return false;
	if (strstr(trusted, ca) == NULL)
	{
		if (!file_back_up(root, root))
			return false;
		trusted = cert_parse(trusted, &facts) ? text_format("%s\n%s", trusted, ca) : ca;
	}
	if (!file_write(root, trusted, 0644))
		return false;
	give_to_owner_of(data_dir, root);
	if (strcmp(trusted, ca) != 0)
		progress("%s: its other authorities remain trusted until you remove them", root);
	return true;
}

/* Does that file of the server contain the text of the other one, and have the owner and mode that we would give it? */
static bool
has_copy(const char *path, const char *data_dir, const char *name, mode_t mode)
{
	const char *installed = in_dir(data_dir, name, "");
	struct stat dir;
	struct stat st;
	const char *text;
	const char *there;

	if (stat(data_dir, &dir) != 0 || stat(installed, &st) != 0 || st.st_uid != dir.st_uid || (st.st_mode & 0777) != mode)
		return false;
	text = file_read(path, true);
	there = file_read(installed, true);
	return text != NULL && there != NULL && strstr(there, text) != NULL;
}

static bool
is_installed(const char *dir, const char *name, const char *data_dir)
{
	const char *crt = server_setting(data_dir, "ssl_cert_file");
	const char *key = server_setting(data_dir, "ssl_key_file");

	/* like set_use(), which leaves the settings of a server alone if it cannot read them */
	return (crt == NULL || strcmp(crt, "server.crt") == 0) && (key == NULL || strcmp(key, "server.key") == 0) &&
		has_copy(in_dir(dir, name, ".crt"), data_dir, "server.crt", 0644) &&
		has_copy(in_dir(dir, name, ".key"), data_dir, "server.key", 0600) &&
		has_copy(in_dir(dir, "ca", ".crt"), data_dir, "root.crt", 0644);
}

enum mtm_exit
cert_install(const char *dir, const char *name, const char *data_dir)
{
	const struct
	{
		const char *from;
		const char *to;
		mode_t		mode;
	}			files[] = {
		/* the key last: a server that reloads in between keeps its old pair */
		{in_dir(dir, name, ".crt"), in_dir(data_dir, "server", ".crt"), 0644},
		{in_dir(dir, name, ".key"), in_dir(data_dir, "server", ".key"), 0600},
	};

	if (is_installed(dir, name, data_dir))
	{
		/* an earlier command may have been interrupted just before this step */
		reload_server(data_dir);
		return nothing_changed("%s already has the certificate %s", data_dir, name);
	}
	if (!back_up_installed(dir, data_dir) || !add_authority(dir, data_dir))
		return MTM_EXIT_CONFIG;
	/* With only one of the two files replaced, the server would not start again. */
	process_block_signals();
	for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
	{
		if (!file_copy(files[i].from, files[i].to, files[i].mode))
			return MTM_EXIT_CONFIG;
		give_to_owner_of(data_dir, files[i].to);
	}
	progress("%s: server.crt, server.key and root.crt installed, for a server with ssl = on", data_dir);
	if (set_use(data_dir) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	reload_server(data_dir);
	return check_use(data_dir);
}

enum mtm_exit
cert_check_data_dir(const char *data_dir)
{
	if (data_dir == NULL || path_exists(in_dir(data_dir, "PG_VERSION", "")))
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_CONFIG, "%s is not a data directory: it has no file PG_VERSION", data_dir);
}

enum mtm_exit
cert_check_issued(const char *dir, const char *name)
{
	const char *crt = in_dir(dir, name, ".crt");
	const char *key = in_dir(dir, name, ".key");
	const char *ca = in_dir(dir, "ca", ".crt");
	const char *files[] = {crt, key, ca};
	const char *verify[] = {"openssl", "verify", "-trusted", ca, crt, NULL};

	for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
		if (access(files[i], R_OK) != 0)
			return fail(MTM_EXIT_CONFIG, "could not read %s: %s", files[i], strerror(errno));
	if (!cert_has_key(crt, key))
		fail(MTM_EXIT_REFUSED, "%s is not the key of %s", key, crt);
	else if (openssl_run(verify))
		return MTM_EXIT_OK;
	hint("Renew the certificate with \"mtm cert rotate\" on the CA's machine, and use all three of %1$s.crt, %1$s.key and ca.crt from there.", name);
	return MTM_EXIT_REFUSED;
}

enum mtm_exit
run_cert_install(const struct invocation *inv)
{
	const char *dir = inv->argument[0];
	const char *name = inv->argument[1];
	enum mtm_exit rc;

	if (!cert_name_ok(name))
		return MTM_EXIT_USAGE;
	if (strcmp(name, "ca") == 0)
		return fail(MTM_EXIT_USAGE, "the name \"ca\" is reserved for the certificate authority");
	if ((rc = cert_check_data_dir(inv->argument[2])) != MTM_EXIT_OK || (rc = cert_check_issued(dir, name)) != MTM_EXIT_OK)
		return rc;
	return cert_install(dir, name, inv->argument[2]);
}
