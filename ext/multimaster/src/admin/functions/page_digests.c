/*-------------------------------------------------------------------------
 *
 * page_digests.c
 *		A digest of each page of a file.  Also a part of the command mtm.
 *
 * All of a database is read once.  What the system's cache does not have goes past it, where
 * the file system can do that: it would push out what the server needs, and what is to be
 * compared next.
 *
 *-------------------------------------------------------------------------
 */
#include "page_digests.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* Still in the processor's cache when it is digested */
#define READ_BYTES	((int64_t) 32 * MTM_DIGEST_PAGE)
/* Nobody reads ahead past the cache; and a commit may have to wait for that much */
#define PIECE_BYTES	((int64_t) 256 * MTM_DIGEST_PAGE)
/* No system has smaller pages */
#define SYSTEM_PAGE	4096

static int64_t
smaller(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

/*
 * For a piece; NULL: no memory.  A process has one, and keeps it.  In a huge page it is one
 * segment for the disk instead of hundreds, and one page for the kernel to pin.
 */
static unsigned char *
piece_buffer(void)
{
	static unsigned char *buf = NULL;

	if (buf == NULL && (buf = aligned_alloc(PIECE_BYTES, PIECE_BYTES)) != NULL)
		(void) madvise(buf, PIECE_BYTES, MADV_HUGEPAGE);
	return buf;
}

/* Less than len only where the file ends */
static int64_t
read_fully(int fd, unsigned char *buf, int64_t len, int64_t offset)
{
	int64_t		have = 0;

	while (have < len)
	{
		ssize_t		n = pread(fd, buf + have, (size_t) (len - have), offset + have);

		if (n == 0)
			break;
		if (n > 0)
			have += n;
		else if (errno != EINTR)
			return -1;
	}
	return have;
}

/* In doubt it is */
static bool
is_cached(int fd, int64_t offset, int64_t len)
{
	unsigned char there[PIECE_BYTES / SYSTEM_PAGE];
	int64_t		page = sysconf(_SC_PAGESIZE);
	void	   *map = mmap(NULL, (size_t) len, PROT_NONE, MAP_SHARED, fd, offset);
	bool		cached = true;

	if (map == MAP_FAILED)
		return true;
	if (mincore(map, (size_t) len, there) == 0)
	{
		for (int64_t i = 0; cached && i * page < len; i++)
			cached = (there[i] & 1) != 0;
	}
	(void) munmap(map, (size_t) len);
	return cached;
}

/* False: not in this way.  The kernel writes out first what has changed in its cache */
static bool
read_past_cache(int fd, unsigned char *buf, int64_t len, int64_t offset)
{
	int			flags = fcntl(fd, F_GETFL);
	bool		done;

	if (flags < 0 || fcntl(fd, F_SETFL, flags | O_DIRECT) != 0)
		return false;
	done = pread(fd, buf, (size_t) len, offset) == len;
	(void) fcntl(fd, F_SETFL, flags);
	return done;
}

static bool
digest_pages(EVP_CIPHER_CTX *cipher, const unsigned char *data, int64_t len, unsigned char *digests)
{
	/* always the same: nobody sees a digest who does not have the key */
	static const unsigned char iv[12] = {0};

	for (int64_t at = 0; at < len; at += MTM_DIGEST_PAGE, digests += MTM_DIGEST_BYTES)
	{
		int			n;

		if (EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, iv) != 1 ||
			EVP_EncryptUpdate(cipher, NULL, &n, data + at, (int) smaller(len - at, MTM_DIGEST_PAGE)) != 1 ||
			EVP_EncryptFinal_ex(cipher, digests, &n) != 1 ||
			EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, MTM_DIGEST_BYTES, digests) != 1)
			return false;
	}
	return true;
}

/* Returns how many bytes the file had of it; -1: see errno */
static int64_t
digest_piece(EVP_CIPHER_CTX *cipher, int fd, unsigned char *buf, int64_t offset, int64_t len, unsigned char *digests)
{
	bool		is_read = !is_cached(fd, offset, len) && read_past_cache(fd, buf, len, offset);
	int64_t		done = 0;

	while (done < len)
	{
		int64_t		n = is_read ? len : read_fully(fd, buf, smaller(len - done, READ_BYTES), offset + done);

		if (n < 0)
			return -1;
		if (!digest_pages(cipher, buf, n, digests + (offset + done) / MTM_DIGEST_PAGE * MTM_DIGEST_BYTES))
		{
			errno = ENOTSUP;
			return -1;
		}
		done += n;
		if (n < READ_BYTES)
			break;
	}
	return done;
}

int64_t
mtm_digest_file(int fd, int64_t offset, int64_t end, const unsigned char *key, unsigned char *digests)
{
	EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
	unsigned char *buf = piece_buffer();
	int			error = 0;

	if (cipher == NULL || buf == NULL)
		error = ENOMEM;
	else if (EVP_EncryptInit_ex(cipher, EVP_aes_128_gcm(), NULL, key, NULL) != 1)
		error = ENOTSUP;
	while (error == 0 && offset < end)
	{
		int64_t		len = digest_piece(cipher, fd, buf, offset, smaller(end - offset, PIECE_BYTES), digests);

		if (len < 0)
			error = errno;
		offset += len;
		if (len < PIECE_BYTES)
			break;
	}
	EVP_CIPHER_CTX_free(cipher);
	/* a connection with TLS would take them for its own */
	ERR_clear_error();
	errno = error;
	return error == 0 ? offset : -1;
}
