/*-------------------------------------------------------------------------
 *
 * config_file.c
 *		Generated files: print, write or compare them, and recognize edits.
 *
 * A file is replaced only when the program it is for accepts the new text.  What
 * happens to the old one depends on where it comes from:
 *
 *		generated, and its checksum matches			replaced
 *		Debian's default file, unchanged			replaced, with a copy
 *		no checksum, but no edit is visible			replaced, with a copy
 *		anything else								needs --overwrite; with a copy
 *
 * Files without a checksum are stored data of releases before 1.8.  In them, first_edited_line() notices added
 * and changed lines, but not removed ones, nor changes to a line that an option controls.
 *
 *-------------------------------------------------------------------------
 */
#include "config_file.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../base/escape.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/package_file.h"

#define MADE_BY "Made by \"mtm proxy config"
#define CHECKSUM " Checksum, by which mtm notices edits: "
#define COMMENT_CHARS "#;-"
#define BYTE_ORDER_MARK "\xEF\xBB\xBF"

/* How lines begin that depend on the options, the cluster or the release, in files without a checksum */
static const char *const variable_lines[] = {
	"server node", "bind ", "peer", "localpeer ", "stats socket ", "stick", "balance ", "hash-type ", "set-var proc.",
	"option httpchk GET /", "option pgsql-check ", "http-check ", "tcp-request inspect-delay 1s",
	"tcp-request content accept if { var(proc.", "tcp-request content accept if { nbsrv(writer_nodes)",
	"tcp-request content use-service lua.mtm_cancel ", "backend active_nodes", "lua-load \"", ".",
	"server-state-file ", "load-server-state-from-file ",
	"listen_addr =", "listen_port =", "unix_socket_dir =", "logfile =", "pidfile =", "auth_file =", "admin_users =",
	"pool_mode =", "max_client_conn = 1000", "default_pool_size = 20", "server_tls_sslmode = prefer",
};

static bool
is_haproxy_cfg(const struct config_file *file)
{
	return strcmp(file->program, "haproxy") == 0 && !file->is_script;
}

/* Absolute; NULL: it is in none of the places where programs are */
static const char *
find_program(const char *name)
{
	static const char *const places[] = {"/usr/sbin", "/usr/bin", "/usr/local/sbin", "/usr/local/bin", "/bin"};

	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
	{
		const char *path = text_format("%s/%s", places[i], name);

		if (access(path, X_OK) == 0)
			return path;
	}
	return NULL;
}

/* A new file of our own next to path, with that text; NULL: an error was printed */
static const char *
write_beside(const char *path, const char *text, mode_t mode)
{
	const char *temp = text_format("%s" TEMP_SUFFIX, path);
	int			fd = open(temp, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	bool		ok = fd >= 0 && fchmod(fd, mode) == 0 && dprintf(fd, "%s", text) >= 0 && fsync(fd) == 0;

	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not write %s: %s", temp, strerror(errno));
	if (fd >= 0)
		close(fd);
	if (!ok && fd >= 0)
		unlink(temp);
	return ok ? temp : NULL;
}

/* NULL: there is none, or it cannot be read */
static const char *
file_text(const char *path)
{
	FILE	   *file = fopen(path, "r");
	struct text_buffer text = {0};
	char		chunk[4096];

	if (file == NULL)
		return NULL;
	text_add(&text, "", 0);
	while (!feof(file) && !ferror(file))
		text_add(&text, chunk, fread(chunk, 1, sizeof(chunk), file));
	if (ferror(file))
		text.data = NULL;
	fclose(file);
	return text.data;
}

/* ---- recognizing edits ---- */

/* The text with plain line ends and without its checksum, which is stored in *checksum (NULL: it has none) */
static const char *
content(const char *text, const char **checksum)
{
	struct text_buffer out = {0};

	*checksum = NULL;
	text_add(&out, "", 0);
	while (*text != '\0')
	{
		size_t		len;
		size_t		next = text_line(text, &len);
		const char *comment = text + strspn(text, COMMENT_CHARS);

		if (*checksum == NULL && strncmp(comment, CHECKSUM, strlen(CHECKSUM)) == 0)
			*checksum = text_format("%.*s", (int) (text + len - comment - strlen(CHECKSUM)), comment + strlen(CHECKSUM));
		else
		{
			text_add(&out, text, len);
			text_add(&out, "\n", 1);
		}
		text += next;
	}
	return out.data;
}

static const char *
checksum_of(const char *text)
{
	unsigned char digest[SHA256_DIGEST_LENGTH];
	const char *hex = "";

	SHA256((const unsigned char *) text, strlen(text), digest);
	for (int i = 0; i < 8; i++)
		hex = text_format("%s%02x", hex, digest[i]);
	return hex;
}

const char *
config_with_checksum(const char *text)
{
	int			first = (int) strcspn(text, "\n") + 1;

	return text_format("%.*s%.*s" CHECKSUM "%s\n%s", first, text, (int) strspn(text, COMMENT_CHARS), text,
					   checksum_of(text), text + first);
}

/* Both programs read lines that end in CR LF.  Only PgBouncer accepts a last line without an end. */
static bool
is_up_to_date(const char *old, const char *text, bool haproxy)
{
	const char *checksum;

	return strcmp(content(old, &checksum), content(text, &checksum)) == 0 && (!haproxy || old[strlen(old) - 1] == '\n');
}

/* The first line of a file without a checksum that mtm cannot have written, or NULL */
static const char *
first_edited_line(const char *old, const char *text)
{
	for (char *line = strtok(text_copy(old), "\n"); line != NULL; line = strtok(NULL, "\n"))
	{
		const char *words = line + strspn(line, " \t");
		bool		known = strchr(COMMENT_CHARS, words[0]) != NULL || strstr(text, text_format("\n%s\n", line)) != NULL;
		int			end = 0;

		/* an entry of PgBouncer's [databases] */
		(void) sscanf(words, "%*s = host=%*s port=%*[0-9]%n dbname=%*s%n", &end, &end);
		known = known || words[end] == '\0';
		for (size_t i = 0; i < sizeof(variable_lines) / sizeof(variable_lines[0]) && !known; i++)
			known = strncmp(words, variable_lines[i], strlen(variable_lines[i])) == 0;
		if (!known)
			return words;
	}
	return NULL;
}

enum replacement
{
	REPLACE_NOT_NEEDED,
	REPLACE_REFUSED,			/* an error was printed */
	REPLACE,
	REPLACE_WITH_COPY,
	REPLACE_UNVERIFIED			/* with a copy, and a warning */
};

static enum replacement
choose_replacement(const struct invocation *inv, const struct config_file *file)
{
	const char *old = file_text(file->path);
	const char *reason = "was not made by mtm";

	if (old == NULL ? access(file->path, F_OK) != 0 : old[0] == '\0')
		return REPLACE;
	if (old != NULL && is_up_to_date(old, file->text, is_haproxy_cfg(file)))
		return REPLACE_NOT_NEEDED;
	if (old != NULL && strstr(old, MADE_BY) != NULL)
	{
		const char *checksum;
		const char *line;

		old = content(strncmp(old, BYTE_ORDER_MARK, 3) == 0 ? old + 3 : old, &checksum);
		if (checksum != NULL && strcmp(checksum, checksum_of(old)) == 0)
			return REPLACE;
		line = checksum == NULL ? first_edited_line(old, file->text) : NULL;
		if (checksum == NULL && line == NULL)
			return REPLACE_UNVERIFIED;
		/* only the keyword: the rest may be a password */
		reason = line == NULL ? "has been edited since mtm generated it" :
			text_format("has an edited line that begins with \"%s\"", printable(text_format("%.*s", (int) strcspn(line, " \t="), line)));
	}
	if (option_overrides(inv, OPT_OVERWRITE) || package_file_untouched(file->program, file->path))
		return REPLACE_WITH_COPY;
	fail(MTM_EXIT_REFUSED, "%s %s, and is not overwritten", file->path, reason);
	hint("Use --diff instead of --write to see what would change. --overwrite replaces the file, and keeps it beside the new one.");
	return REPLACE_REFUSED;
}

/* ---- writing and comparing ---- */

/* haproxy -c of a file */
static enum mtm_exit
haproxy_accepts(const char *path)
{
	const char *program = find_program("haproxy");
	const char *log = text_format("%s.check", path);
	const char *argv[] = {program, "-c", "-q", "-f", path, NULL};
	pid_t		pid;
	int			code;

	if (program == NULL)
	{
		warning("haproxy is not installed here, so the file was not checked");
		return MTM_EXIT_OK;
	}
	pid = process_start(argv, log);
	code = pid > 0 ? process_wait(pid) : 127;
	if (code != 0)
		fail(MTM_EXIT_CONFIG, "HAProxy does not accept the file, which was not written: %s", file_tail(log, 4));
	unlink(log);
	return code == 0 ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* A second name for a file that is about to be replaced; NULL: an error was printed */
static const char *
keep_file(const char *path)
{
	const char *kept = path_for_backup(path);

	if (link(path, kept) == 0)
		return kept;
	fail(MTM_EXIT_CONFIG, "could not keep %s as %s, so it is not replaced: %s", path, kept, strerror(errno));
	return NULL;
}

static enum mtm_exit
write_config(const struct config_file *file, enum replacement how)
{
	/* a symbolic link stays one */
	char	   *real = realpath(file->path, NULL);
	const char *path = text_copy(real != NULL ? real : file->path);
	const char *temp;
	const char *kept = NULL;
	struct stat st;
	bool		exists;
	enum mtm_exit rc = MTM_EXIT_OK;

	free(real);
	if (how == REPLACE_NOT_NEEDED)
		return nothing_changed("%s is up to date", path);
	exists = stat(path, &st) == 0;
	if (!exists && errno != ENOENT)
		return fail(MTM_EXIT_CONFIG, "%s cannot be used: %s", path, strerror(errno));
	temp = write_beside(path, file->text, exists ? st.st_mode & 07777 : file->mode);
	if (temp == NULL)
		return MTM_EXIT_CONFIG;
	/* the file keeps its owner, such as the user that PgBouncer runs as */
	if (exists && chown(temp, st.st_uid, st.st_gid) != 0 && geteuid() == 0)
		rc = fail(MTM_EXIT_CONFIG, "could not change the owner of %s: %s", temp, strerror(errno));
	if (rc == MTM_EXIT_OK && is_haproxy_cfg(file))
		rc = haproxy_accepts(temp);
	if (rc == MTM_EXIT_OK && how != REPLACE && (kept = keep_file(path)) == NULL)
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && rename(temp, path) != 0)
	{
		rc = fail(MTM_EXIT_CONFIG, "could not replace %s: %s", path, strerror(errno));
		if (kept != NULL)
			unlink(kept);
	}
	if (rc != MTM_EXIT_OK)
	{
		unlink(temp);
		return rc;
	}
	if (how == REPLACE_UNVERIFIED)
	{
		warning("%s had no checksum, so an edit may have gone unnoticed; the previous file is kept as %s", path, kept);
		hint("If you had edited it, compare the two files before you reload %s.", file->program);
	}
	else if (kept != NULL)
		progress("%s: the previous file is kept as %s", path, kept);
	progress("%s written; run \"systemctl reload %s\" to apply it", path, file->program);
	return MTM_EXIT_OK;
}

/* diff -u of the file and the text, on stdout */
static enum mtm_exit
diff_config(const char *path, const char *text, bool haproxy)
{
	const char *old = file_text(path);
	FILE	   *diff;
	int			status;

	if (old == NULL)
		return fail(MTM_EXIT_CONFIG, "could not read %s: %s", path, strerror(errno));
	if (is_up_to_date(old, text, haproxy))
		return MTM_EXIT_OK;
	if (strncmp(old, BYTE_ORDER_MARK, 3) == 0)
		warning("%s begins with a byte-order mark, which %s refuses", path, haproxy ? "HAProxy" : "PgBouncer");
	if (haproxy && old[0] != '\0' && old[strlen(old) - 1] != '\n')
		warning("the last line of %s has no trailing newline, which HAProxy requires", path);
	fflush(stdout);
	/* the name goes through the environment, so that no character of it means anything to the shell */
	setenv("MTM_DIFF_FILE", path, 1);
	diff = popen("exec diff -u --strip-trailing-cr --label \"$MTM_DIFF_FILE\" --label \"the cluster, now\" -- \"$MTM_DIFF_FILE\" -", "w");
	if (diff == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not run diff: %s", strerror(errno));
	fputs(text, diff);
	status = pclose(diff);
	if (!WIFEXITED(status) || WEXITSTATUS(status) > 1)
		return fail(MTM_EXIT_INTERNAL, "diff failed");
	return MTM_EXIT_DIFFERENT;
}

const char *
config_path(const struct invocation *inv)
{
	return option_text(inv, OPT_WRITE, option_text(inv, OPT_DIFF, NULL));
}

const char *
config_previous(const struct invocation *inv)
{
	const char *path = config_path(inv);
	struct stat st;

	/* a pipe can be read only once */
	const char *old = path != NULL && stat(path, &st) == 0 && S_ISREG(st.st_mode) ? file_text(path) : NULL;

	return old != NULL && strstr(old, MADE_BY) != NULL ? old : NULL;
}

enum mtm_exit
config_output(const struct invocation *inv, const struct config_file *files, int n)
{
	enum replacement *how = text_alloc(sizeof(*how) * (size_t) n);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (option_given(inv, OPT_WRITE) && option_given(inv, OPT_DIFF))
		return fail(MTM_EXIT_USAGE, "--write and --diff cannot be used together");
	if (option_given(inv, OPT_DIFF))
	{
		/* the configuration first: it tells whether a missing script is needed yet */
		for (int i = n - 1; i >= 0 && rc == MTM_EXIT_OK; i--)
			rc = diff_config(files[i].path, files[i].text, strcmp(files[i].program, "haproxy") == 0);
		return rc;
	}
	/* If one file is refused, none is written. */
	for (int i = 0; i < n; i++)
		if (files[i].path != NULL && (how[i] = choose_replacement(inv, &files[i])) == REPLACE_REFUSED)
			return MTM_EXIT_REFUSED;
	for (int i = 0; i < n && rc == MTM_EXIT_OK; i++)
	{
		if (files[i].path == NULL)
			fputs(files[i].text, stdout);
		else
			rc = write_config(&files[i], how[i]);
	}
	return rc;
}
