/*-------------------------------------------------------------------------
 *
 * page_digests.c
 *		A digest of each page of a file.  Also a part of the command mtm.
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
#include <unistd.h>

/* Still in the processor's cache when it is digested */
#define READ_BYTES	((int64_t) 32 * MTM_DIGEST_PAGE)

static int64_t
smaller(int64_t a, int64_t b)
{
	return a < b ? a : b;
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

int64_t
mtm_digest_file(int fd, int64_t offset, int64_t end, const unsigned char *key, unsigned char *digests)
{
	EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
	unsigned char *buf = malloc(READ_BYTES);
	int			error = 0;

	if (cipher == NULL || buf == NULL)
		error = ENOMEM;
	else if (EVP_EncryptInit_ex(cipher, EVP_aes_128_gcm(), NULL, key, NULL) != 1)
		error = ENOTSUP;
	/* the disk is to read while we count */
	(void) posix_fadvise(fd, 0, 0, POSIX_FADV_SEQUENTIAL);
	while (error == 0 && offset < end)
	{
		int64_t		len = read_fully(fd, buf, smaller(end - offset, READ_BYTES), offset);

		if (len < 0)
			error = errno;
		else if (!digest_pages(cipher, buf, len, digests + offset / MTM_DIGEST_PAGE * MTM_DIGEST_BYTES))
			error = ENOTSUP;
		offset += len;
		if (len < READ_BYTES)
			break;
	}
	free(buf);
	EVP_CIPHER_CTX_free(cipher);
	/* a connection with TLS would take them for its own */
	ERR_clear_error();
	errno = error;
	return error == 0 ? offset : -1;
}
