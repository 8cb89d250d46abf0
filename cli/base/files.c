/*-------------------------------------------------------------------------
 *
 * files.c
 *		Files and directories.
 *
 *-------------------------------------------------------------------------
 */
#include "files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "clock.h"
#include "process.h"
#include "text.h"

#define LOCK_TIMEOUT_MS 30000
#define LOCK_POLL_MS	50
#define MAX_LOCKS		8
#define MAX_PASSWORD_FILE 65536
#define UTF8_MARK		"\xEF\xBB\xBF"

const char *
path_absolute(const char *path)
{
	char	   *real = realpath(path, NULL);
	const char *parent;
	const char *base;
	const char *result;

	if (real != NULL)
	{
		result = text_copy(real);
		free(real);
		return result;
	}
	if (errno != ENOENT)
	{
		fail(MTM_EXIT_CONFIG, "%s cannot be used: %s", path, strerror(errno));
		return NULL;
	}

	/* not there yet: its parent must be */
	parent = dirname(text_copy(path));
	base = basename(text_copy(path));
	real = realpath(parent, NULL);
	if (real == NULL)
	{
		fail(MTM_EXIT_CONFIG, "the directory %s, which would contain %s, cannot be used: %s",
			 parent, base, strerror(errno));
		return NULL;
	}
	result = text_format("%s%s%s", real, strcmp(real, "/") == 0 ? "" : "/", base);
	free(real);
	return result;
}

static bool
is_dots(const char *name)
{
	return strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

const char *
path_for_directory(const char *path)
{
	const char *parent = dirname(text_copy(path));
	const char *base = basename(text_copy(path));
	struct stat st;

	/* ".." has no meaning below a directory that does not exist */
	if (lstat(parent, &st) == 0 || errno != ENOENT || is_dots(base))
		return path_absolute(path);
	parent = path_for_directory(parent);
	return parent ? text_format("%s/%s", parent, base) : NULL;
}

const char *
path_resolved(const char *path)
{
	char	   *real = path[0] != '/' ? realpath(path, NULL) : NULL;
	const char *result = text_copy(real ? real : path);

	free(real);
	return result;
}

bool
directory_is_empty(const char *path)
{
	DIR		   *dir = opendir(path);
	const struct dirent *entry;
	bool		empty = true;

	if (dir == NULL)
		return false;
	while (empty && (entry = readdir(dir)) != NULL)
		empty = is_dots(entry->d_name);
	closedir(dir);
	return empty;
}

/* Closes fd.  spared, unless NULL: a name that stays */
static bool
clear_directory_at(int fd, const char *shown, const char *spared)
{
	DIR		   *dir = fdopendir(fd);
	const struct dirent *entry;
	bool		ok = true;

	if (dir == NULL)
	{
		fail(MTM_EXIT_CONFIG, "could not read the directory %s: %s", shown, strerror(errno));
		close(fd);
		return false;
	}
	while (ok && (entry = readdir(dir)) != NULL)
	{
		const char *child;
		int			child_fd;

		if (is_dots(entry->d_name) || (spared != NULL && strcmp(entry->d_name, spared) == 0) ||
			unlinkat(fd, entry->d_name, 0) == 0)
			continue;
		child = text_format("%s/%s", shown, entry->d_name);
		/* Linux says EISDIR, POSIX EPERM */
		if (errno == EISDIR || errno == EPERM)
		{
			child_fd = openat(fd, entry->d_name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
			if (child_fd >= 0)
			{
				ok = clear_directory_at(child_fd, child, NULL);
				if (!ok || unlinkat(fd, entry->d_name, AT_REMOVEDIR) == 0)
					continue;
			}
		}
		if (errno != ENOENT)
		{
			fail(MTM_EXIT_CONFIG, "could not remove %s: %s", child, strerror(errno));
			ok = false;
		}
	}
	closedir(dir);
	return ok;
}

static bool
clear_directory(const char *path, const char *spared)
{
	int			fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
	{
		fail(MTM_EXIT_CONFIG, "could not open the directory %s: %s", path, strerror(errno));
		return false;
	}
	return clear_directory_at(fd, path, spared);
}

bool
directory_clear(const char *path)
{
	return clear_directory(path, NULL);
}

bool
directory_clear_last(const char *path, const char *last)
{
	return clear_directory(path, last) && clear_directory(path, NULL);
}

static bool
is_open_as(const char *path, int fd)
{
	struct stat named;
	struct stat opened;

	return stat(path, &named) == 0 && fstat(fd, &opened) == 0 &&
		named.st_dev == opened.st_dev && named.st_ino == opened.st_ino;
}

enum mtm_exit
directory_lock(const char *path)
{
	static int	held[MAX_LOCKS];
	static int	nheld = 0;
	int64_t		deadline = clock_ms() + LOCK_TIMEOUT_MS;
	bool		told = false;

	for (int i = 0; i < nheld; i++)
		if (is_open_as(path, held[i]))
			return MTM_EXIT_OK;
	if (nheld == MAX_LOCKS)
		return fail(MTM_EXIT_INTERNAL, "could not lock %s: too many locks", path);
	for (;;)
	{
		int			fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
		int			error;

		if (fd < 0)
			return MTM_EXIT_OK;
		error = flock(fd, LOCK_EX | LOCK_NB) == 0 ? 0 : errno;
		/* who had it may have removed it */
		if (error == 0 && is_open_as(path, fd))
		{
			held[nheld++] = fd;
			return MTM_EXIT_OK;
		}
		close(fd);
		if (error != 0 && error != EWOULDBLOCK)
			return fail(MTM_EXIT_CONFIG, "could not lock %s: %s", path, strerror(error));
		if (clock_ms() >= deadline)
		{
			fail(MTM_EXIT_REFUSED, "another command is using %s", path);
			hint("Retry when that command has finished.");
			return MTM_EXIT_REFUSED;
		}
		if (!told)
			progress("another command is using %s: waiting for it", path);
		told = true;
		sleep_ms(LOCK_POLL_MS);
	}
}

bool
file_append(const char *path, const char *text)
{
	FILE	   *file = fopen(path, "a");
	bool		ok = file != NULL && fputs(text, file) >= 0;

	if (file != NULL && fclose(file) != 0)
		ok = false;
	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not write %s: %s", path, strerror(errno));
	return ok;
}

bool
file_write(const char *path, const char *text, mode_t mode)
{
	const char *temp = text_format("%s" TEMP_SUFFIX, path);
	size_t		len = strlen(text);
	int			fd;
	bool		ok;

	unlink(temp);				/* of an interrupted run */
	fd = open(temp, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
	ok = fd >= 0;
	while (ok && len > 0)
	{
		ssize_t		n = write(fd, text, len);

		if (n < 0 && errno == EINTR)
			continue;
		ok = n > 0;
		text += ok ? n : 0;
		len -= ok ? (size_t) n : 0;
	}
	ok = ok && fchmod(fd, mode) == 0 && fsync(fd) == 0;
	if (fd >= 0 && close(fd) != 0)
		ok = false;
	if (ok && rename(temp, path) == 0)
	{
		/* Callers record a step before they take it.  We may lack the right to read the directory. */
		if ((fd = open(dirname(text_copy(path)), O_RDONLY | O_DIRECTORY | O_CLOEXEC)) >= 0)
		{
			(void) fsync(fd);
			close(fd);
		}
		return true;
	}
	fail(MTM_EXIT_CONFIG, "could not write %s: %s", path, strerror(errno));
	if (fd >= 0)
		unlink(temp);
	return false;
}

const char *
file_read(const char *path, bool may_miss)
{
	FILE	   *file = fopen(path, "re");
	struct stat st;
	char	   *text = NULL;

	if (file == NULL && may_miss && errno == ENOENT)
		return NULL;
	if (file != NULL && fstat(fileno(file), &st) == 0)
	{
		text = text_alloc((size_t) st.st_size + 1);
		if (fread(text, 1, (size_t) st.st_size, file) != (size_t) st.st_size || ferror(file))
			text = NULL;
	}
	if (text == NULL)
		fail(MTM_EXIT_CONFIG, "could not read %s: %s", path, strerror(errno));
	if (file != NULL)
		fclose(file);
	return text;
}

/* Why these bytes, which are followed by a zero, cannot be a password file; NULL if they can */
static const char *
password_flaw(const char *text, size_t len)
{
	bool		binary = strlen(text) != len;

	if (len > MAX_PASSWORD_FILE)
		return text_format("it is larger than %d kB", MAX_PASSWORD_FILE / 1024);
	if (strncmp(text, "\xFF\xFE", 2) == 0 || strncmp(text, "\xFE\xFF", 2) == 0)
		return "it is in UTF-16; save it as UTF-8";
	/* a CR ends the line only before an LF or the end of the file */
	for (; strchr("\n", text[*text == '\r']) == NULL; text++)
		binary |= (unsigned char) *text < ' ' && *text != '\t';
	return binary ? "it contains zero bytes or control characters; save it as UTF-8 text" : NULL;
}

const char *
file_read_password(const char *path)
{
	/* a pipe of another user cannot be opened again under its name */
	const bool	is_input = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0;
	FILE	   *file = is_input ? stdin : fopen(path, "re");
	char	   *text = text_alloc(MAX_PASSWORD_FILE + 2);
	size_t		len = file ? fread(text, 1, MAX_PASSWORD_FILE + 1, file) : 0;
	const char *flaw = file == NULL || ferror(file) ? strerror(errno) : password_flaw(text, len);

	if (file != NULL && !is_input)
		fclose(file);
	if (flaw != NULL)
	{
		fail(MTM_EXIT_CONFIG, "could not read a password from %s: %s", is_input ? "the standard input" : path, flaw);
		return NULL;
	}
	if (strncmp(text, UTF8_MARK, strlen(UTF8_MARK)) == 0)
		text += strlen(UTF8_MARK);
	text[strcspn(text, "\r\n")] = '\0';
	return text;
}

bool
file_copy(const char *from, const char *to, mode_t mode)
{
	const char *text = file_read(from, false);

	return text != NULL && file_write(to, text, mode);
}

bool
path_exists(const char *path)
{
	struct stat st;

	return lstat(path, &st) == 0;
}

const char **
directory_names(const char *path)
{
	struct dirent **entries = NULL;
	int			n = scandir(path, &entries, NULL, alphasort);
	int			used = 0;
	const char **names;

	if (n < 0 && errno != ENOENT && errno != ENOTDIR)
	{
		fail(MTM_EXIT_CONFIG, "could not read the directory %s: %s", path, strerror(errno));
		return NULL;
	}
	names = text_alloc(sizeof(*names) * (size_t) (n + 2));
	for (int i = 0; i < n; i++)
	{
		if (!is_dots(entries[i]->d_name))
			names[used++] = text_copy(entries[i]->d_name);
		free(entries[i]);
	}
	free(entries);
	return names;
}

const char *
path_for_backup(const char *path)
{
	const char *name = text_format("%s.before-mtm", path);

	for (int n = 2; path_exists(name); n++)
		name = text_format("%s.before-mtm.%d", path, n);
	return name;
}

bool
directory_make(const char *path)
{
	if (mkdir(path, 0700) == 0 || errno == EEXIST)
		return true;
	fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", path, strerror(errno));
	return false;
}

bool
directory_make_parents(const char *path)
{
	const char *parent = dirname(text_copy(path));
	struct stat above;
	int			fd;
	bool		ok;

	if (stat(parent, &above) == 0 || errno != ENOENT)
		return true;
	if (!directory_make_parents(parent))
		return false;
	if (mkdir(parent, 0755) != 0)
		ok = errno == EEXIST;
	else
	{
		/* The server's user must be able to pass through it, whatever root's umask is. */
		fd = open(parent, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		ok = fd >= 0 && fchmod(fd, 0755) == 0 &&
			(geteuid() != 0 || (fstatat(fd, "..", &above, 0) == 0 && fchown(fd, above.st_uid, above.st_gid) == 0));
		if (fd >= 0)
			close(fd);
	}
	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", parent, strerror(errno));
	return ok;
}

bool
path_remove(const char *path)
{
	struct stat st;

	if (lstat(path, &st) == 0)
	{
		if (S_ISDIR(st.st_mode) && !directory_clear(path))
			return false;
		if ((S_ISDIR(st.st_mode) ? rmdir(path) : unlink(path)) == 0)
			return true;
	}
	if (errno == ENOENT)
		return true;
	fail(MTM_EXIT_CONFIG, "could not remove %s: %s", path, strerror(errno));
	return false;
}

bool
path_move(const char *from, const char *to)
{
	const char *argv[] = {"mv", "-T", "--backup=numbered", "--", from, to, NULL};
	const char *output;

	if ((!path_exists(to) && rename(from, to) == 0) || process_capture(argv, &output) == 0)
		return true;
	fail(MTM_EXIT_CONFIG, "could not move %s to %s: %s", from, to, output);
	return false;
}

bool
file_back_up(const char *path, const char *name)
{
	const char *backup = path_for_backup(name);
	const char *argv[] = {"cp", "-pT", "--", path, backup, NULL};
	const char *output;

	if (access(path, F_OK) != 0)
		return true;
	if (process_capture(argv, &output) != 0)
	{
		fail(MTM_EXIT_CONFIG, "could not keep a copy of %s, so it is not replaced: %s", path, output);
		return false;
	}
	progress("the previous %s is kept as %s", path, backup);
	return true;
}

void
directory_retire(const char *path)
{
	const char *backup = path_for_backup(path);

	if (rmdir(path) == 0 || errno == ENOENT)
		return;
	if (errno == ENOTEMPTY)
		warning("files that might not belong to mtm are kept in %s", rename(path, backup) == 0 ? backup : path);
	else
		warning("could not remove the directory %s: %s", path, strerror(errno));
}
