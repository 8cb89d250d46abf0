/*-------------------------------------------------------------------------
 *
 * stream.c
 *		What has come of a peer's connection, cut into messages of PostgreSQL's
 *		protocol.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "port/pg_bswap.h"
#include "utils/memutils.h"

#include "base/node/node.h"
#include "stream.h"

#define READ_BYTES		(512 * 1024)
/* type and length of a message of PostgreSQL's protocol */
#define HEADER_BYTES	5

void
mtm_stream_init(MtmStream *s)
{
	s->size = READ_BYTES;
	s->buf = MemoryContextAlloc(TopMemoryContext, s->size);
	s->have = 0;
}

void
mtm_stream_free(MtmStream *s)
{
	pfree(s->buf);
	s->buf = NULL;
	s->have = 0;
}

MtmStreamState
mtm_stream_take(MtmStream *s, int from, MtmStreamTaker take, uint64 now_ms)
{
	size_t		pos = 0;
	size_t		need = 0;

	while (s->have - pos >= HEADER_BYTES)
	{
		char		type = s->buf[pos];
		uint32		len;

		memcpy(&len, s->buf + pos + 1, sizeof(len));
		len = pg_ntoh32(len);
		if (len < sizeof(len) || len > WIRE_MAX_FRAME + sizeof(len))
			return MTM_STREAM_MALFORMED;
		need = (size_t) len + 1;
		if (s->have - pos < need)
			break;
		if (type == 'd')
			take(from, s->buf + pos + HEADER_BYTES, len - sizeof(len), now_ms);
		else if (type == 'c' || type == 'f' || type == 'X')
			return MTM_STREAM_ENDED;
		pos += need;
		need = 0;
	}
	s->have -= pos;
	/* a large message comes in many parts */
	if (pos > 0)
		memmove(s->buf, s->buf + pos, s->have);
	need = Max(need, READ_BYTES);
	if (need > s->size || (need < s->size && s->have <= need))
	{
		s->buf = repalloc(s->buf, need);
		s->size = need;
	}
	return MTM_STREAM_OPEN;
}
