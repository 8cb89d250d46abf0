/*-------------------------------------------------------------------------
 *
 * page_digests.c
 *		Computes a digest of each page of a file.  This file is also compiled into the mtm command.
 *
 * A rebuild reads the whole database once.  Data that is not in the kernel's page cache is read with
 * O_DIRECT if the file system supports that.  Caching it would evict pages that the server needs, and
 * pages that we have yet to compare.
 *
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

/* Size of a buffered read; small enough for the data to stay in the CPU cache until it is digested */
#define READ_BYTES	((int64_t) 32 * MTM_DIGEST_PAGE)

/*
 * Size of a direct read.  It is large because the kernel does no read-ahead for O_DIRECT, but limited
 * because a commit's flush may have to wait behind it.
 */
#define PIECE_BYTES	((int64_t) 256 * MTM_DIGEST_PAGE)
/* Lower bound on the size of a memory page on any platform */
#define SYSTEM_PAGE	4096

static int64_t
smaller(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

/*
 * Returns the process's buffer of PIECE_BYTES, which is never freed, or NULL if out of memory.  We ask
 * for a huge page, so that a direct read needs one I/O segment instead of hundreds, and the kernel pins
 * only one page.
 */
static unsigned char *
piece_buffer(void)
{
	static unsigned char *buf = NULL;

	if (buf == NULL && (buf = aligned_alloc(PIECE_BYTES, PIECE_BYTES)) != NULL)
		(void) madvise(buf, PIECE_BYTES, MADV_HUGEPAGE);
	return buf;
}

/* Reads len bytes, or fewer at the end of the file.  Returns the number read, or -1 on error. */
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

/* Is the whole range in the kernel's page cache?  If we cannot tell, we assume that it is. */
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

/*
 * Reads a range with O_DIRECT.  Returns false if that fails or is incomplete.  The data is not stale,
 * because the kernel first writes out any dirty cached pages of the range.
 */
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
	/* A constant IV is safe here, because the digests are shown only to a caller that already has the key. */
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

/* Digests up to PIECE_BYTES of the file.  Returns the number of bytes read, or -1 with errno set. */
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
	/* Clear OpenSSL's error queue, or a TLS connection of this process would mistake our errors for its own. */
	ERR_clear_error();
	errno = error;
	return error == 0 ? offset : -1;
}
