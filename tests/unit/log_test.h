/*-------------------------------------------------------------------------
 *
 * log_test.h
 *		What the tests of the log store share: entries whose contents follow
 *		from their index and term, and a directory to work in.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_TEST_H
#define LOG_TEST_H

#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <setjmp.h>
#include <cmocka.h>

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "consensus/raft_log/log_reader.h"
#include "consensus/raft_log/log_store.h"

#define CLUSTER	UINT64_C(0x1122334455667788)

/* Payload of an entry: any length, every byte depends on index and term */
static inline void
make_payload(uint64_t index, uint64_t term, void *buf, uint32_t len)
{
	uint64_t	x = index * UINT64_C(0x9e3779b97f4a7c15) ^ (term << 32) ^ len;
	unsigned char *p = buf;

	for (uint32_t i = 0; i < len; i++)
	{
		x = x * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
		p[i] = (unsigned char) (x >> 56);
	}
}

/* Many small files come and go: in memory if possible */
static inline void
name_test_dir(char *dir, size_t size, const char *test)
{
	snprintf(dir, size, "%s/%s.%d", access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp", test,
			 (int) getpid());
}

/*
 * Avoids opendir(): its buffers would fill AddressSanitizer's quarantine, which makes each
 * of the crash test's thousands of forks slower.
 */
static inline void
remove_tree(const char *dir)
{
	int			fd = open(dir, O_RDONLY | O_DIRECTORY);
	struct dirent64 buffer[16];
	ssize_t		len;

	if (fd < 0)
		return;
	while ((len = getdents64(fd, buffer, sizeof(buffer))) > 0)
	{
		for (ssize_t at = 0; at < len;)
		{
			const struct dirent64 *entry = (const struct dirent64 *) ((char *) buffer + at);

			if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
				unlinkat(fd, entry->d_name, 0);
			at += entry->d_reclen;
		}
	}
	close(fd);
	rmdir(dir);
}

static inline unsigned
count_files(const char *dir, const char *suffix)
{
	DIR		   *d = opendir(dir);
	const struct dirent *entry;
	unsigned	n = 0;

	assert_non_null(d);
	while ((entry = readdir(d)) != NULL)
	{
		size_t		len = strlen(entry->d_name);

		if (len > strlen(suffix) && strcmp(entry->d_name + len - strlen(suffix), suffix) == 0)
			n++;
	}
	closedir(d);
	return n;
}

/* Whole file into malloc'ed memory */
static inline char *
read_whole(const char *dir, const char *name, size_t *len)
{
	char		path[4096];
	struct stat st;
	char	   *buf;
	int			fd;

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	fd = open(path, O_RDONLY);
	if (fd < 0 || fstat(fd, &st) != 0)
		fail_msg("cannot read %s", path);
	buf = malloc((size_t) st.st_size + 1);
	*len = (size_t) read(fd, buf, (size_t) st.st_size);
	assert_int_equal(*len, st.st_size);
	close(fd);
	return buf;
}

/* Overwrite part of a file in place */
static inline void
poke(const char *dir, const char *name, const void *buf, size_t len, size_t off)
{
	char		path[4096];
	int			fd;

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	fd = open(path, O_WRONLY | O_CREAT, 0600);
	if (fd < 0 || lseek(fd, (off_t) off, SEEK_SET) != (off_t) off ||
		write(fd, buf, len) != (ssize_t) len)
		fail_msg("cannot write %s", path);
	close(fd);
}

/* Every file of a directory, to put it back as it was */
struct saved_file
{
	char		name[64];
	char	   *bytes;
	size_t		len;
};

struct saved_dir
{
	struct saved_file file[64];
	unsigned	n;
};

static inline int
compare_saved(const void *a, const void *b)
{
	return strcmp(((const struct saved_file *) a)->name, ((const struct saved_file *) b)->name);
}

static inline void
save_dir(const char *dir, struct saved_dir *saved)
{
	DIR		   *d = opendir(dir);
	const struct dirent *entry;

	assert_non_null(d);
	saved->n = 0;
	while ((entry = readdir(d)) != NULL)
	{
		struct saved_file *file = &saved->file[saved->n];

		if (entry->d_name[0] == '.')
			continue;
		assert_true(saved->n < 64);
		snprintf(file->name, sizeof(file->name), "%.63s", entry->d_name);
		file->bytes = read_whole(dir, file->name, &file->len);
		saved->n++;
	}
	closedir(d);
	qsort(saved->file, saved->n, sizeof(saved->file[0]), compare_saved);
}

static inline void
restore_dir(const char *dir, const struct saved_dir *saved)
{
	remove_tree(dir);
	assert_int_equal(mkdir(dir, 0700), 0);
	for (unsigned i = 0; i < saved->n; i++)
		poke(dir, saved->file[i].name, saved->file[i].bytes, saved->file[i].len, 0);
}

static inline void
free_saved(struct saved_dir *saved)
{
	for (unsigned i = 0; i < saved->n; i++)
		free(saved->file[i].bytes);
}

static inline const struct saved_file *
saved_file(const struct saved_dir *saved, const char *name)
{
	for (unsigned i = 0; i < saved->n; i++)
	{
		if (strcmp(saved->file[i].name, name) == 0)
			return &saved->file[i];
	}
	fail_msg("no file %s", name);
	return NULL;
}

#define assert_ok(ls, call) \
	do { \
		enum log_status status_ = (call); \
		if (status_ != LOG_OK) \
			fail_msg("%s: %d: %s", #call, status_, log_last_error(ls)->message); \
	} while (0)

#endif							/* LOG_TEST_H */
