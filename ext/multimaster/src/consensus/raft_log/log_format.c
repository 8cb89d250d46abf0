/*-------------------------------------------------------------------------
 *
 * log_format.c
 *		Building and checking what log_format.h describes.
 *
 *-------------------------------------------------------------------------
 */
#include "log_format.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/crc32c.h"
#include "log_io.h"

#define CRC_AFTER(p, field, total) \
	crc32c(0, (const char *) (p) + offsetof(__typeof__(*(p)), field) + sizeof((p)->field), \
		   (total) - offsetof(__typeof__(*(p)), field) - sizeof((p)->field))

void
log_record_seal(struct log_record *rec)
{
	rec->crc = CRC_AFTER(rec, crc, sizeof(*rec) + rec->len);
}

bool
log_record_plausible(const struct log_record *rec, uint64_t gen, uint64_t index, uint32_t room)
{
	return room >= sizeof(*rec) && rec->gen == gen && rec->index == index &&
		rec->len <= LOG_MAX_PAYLOAD && log_record_bytes(rec->len) <= room;
}

bool
log_record_intact(const struct log_record *rec)
{
	return rec->crc == CRC_AFTER(rec, crc, sizeof(*rec) + rec->len);
}

uint32_t
log_mark_crc(const struct log_mark *mark)
{
	return CRC_AFTER(mark, crc, sizeof(*mark));
}

uint32_t
log_vote_crc(const struct log_vote *vote)
{
	return CRC_AFTER(vote, crc, sizeof(*vote));
}

/* F5; intact: the CRC fits as this build computes it */
static enum log_status
judge(uint32_t version, bool intact)
{
	if (intact && version == LOG_FORMAT_VERSION)
		return LOG_OK;
	return !intact && version > LOG_FORMAT_VERSION ? LOG_NEWER : LOG_CORRUPT;
}

enum log_status
log_mark_check(const struct log_mark *mark)
{
	if (mark->magic != LOG_MARK_MAGIC)
		return LOG_CORRUPT;
	return judge(mark->version, mark->crc == log_mark_crc(mark));
}

enum log_status
log_vote_check(const struct log_vote *vote)
{
	if (vote->magic != LOG_VOTE_MAGIC)
		return LOG_CORRUPT;
	return judge(vote->version, vote->crc == log_vote_crc(vote));
}

char *
log_header_build(struct log_segment_header *header, const void *config)
{
	char	   *buf;

	header->magic = LOG_SEGMENT_MAGIC;
	header->version = LOG_FORMAT_VERSION;
	header->zero = 0;
	header->data_off = log_data_off(header->config_len);
	buf = calloc(1, header->data_off);
	if (buf == NULL)
		return NULL;
	memcpy(buf, header, sizeof(*header));
	if (header->config_len > 0)
		memcpy(buf + sizeof(*header), config, header->config_len);
	header->crc = CRC_AFTER((struct log_segment_header *) buf, crc,
							sizeof(*header) + header->config_len);
	memcpy(buf, header, sizeof(*header));
	return buf;
}

enum log_status
log_header_read(int fd, struct log_segment_header *header, void **config, int *os_errno)
{
	char	   *buf;
	size_t		len;
	int			err;
	enum log_status status;

	if (config != NULL)
		*config = NULL;
	err = log_pread(fd, header, sizeof(*header), 0, &len);
	if (err != 0)
	{
		*os_errno = err;
		return LOG_IO;
	}
	if (len < sizeof(*header) || header->magic != LOG_SEGMENT_MAGIC)
		return LOG_CORRUPT;
	if (header->config_len > LOG_MAX_PAYLOAD ||
		header->data_off != log_data_off(header->config_len) ||
		header->segment_bytes < header->data_off)
		return judge(header->version, false);
	buf = malloc(sizeof(*header) + header->config_len);
	if (buf == NULL)
		return LOG_NO_MEMORY;
	err = log_pread(fd, buf, sizeof(*header) + header->config_len, 0, &len);
	if (err != 0)
	{
		free(buf);
		*os_errno = err;
		return LOG_IO;
	}
	memcpy(header, buf, sizeof(*header));
	status = judge(header->version, len == sizeof(*header) + header->config_len &&
				   header->crc == CRC_AFTER((struct log_segment_header *) buf, crc, len));
	if (status == LOG_OK && config != NULL && header->config_len > 0)
	{
		/* the configuration moves to the front of the same piece of memory */
		memmove(buf, buf + sizeof(*header), header->config_len);
		*config = buf;
	}
	else
		free(buf);
	return status;
}

void
log_segment_name(char name[LOG_NAME_BYTES], uint64_t first)
{
	snprintf(name, LOG_NAME_BYTES, "%016" PRIx64 LOG_SEGMENT_SUFFIX, first);
}

void
log_spare_name(char name[LOG_NAME_BYTES], uint64_t number)
{
	snprintf(name, LOG_NAME_BYTES, "%016" PRIx64 LOG_SPARE_SUFFIX, number);
}

bool
log_parse_name(const char *name, const char *suffix, uint64_t *number)
{
	uint64_t	n = 0;

	for (int i = 0; i < 16; i++)
	{
		char		c = name[i];

		if (c >= '0' && c <= '9')
			n = n << 4 | (uint64_t) (c - '0');
		else if (c >= 'a' && c <= 'f')
			n = n << 4 | (uint64_t) (c - 'a' + 10);
		else
			return false;
	}
	*number = n;
	return strcmp(name + 16, suffix) == 0;
}
