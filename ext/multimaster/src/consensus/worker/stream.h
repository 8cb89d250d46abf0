/*-------------------------------------------------------------------------
 *
 * stream.h
 *		What has come of a peer's connection, cut into messages of PostgreSQL's
 *		protocol.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STREAM_H
#define MTM_STREAM_H

#include "postgres.h"

typedef struct MtmStream
{
	char	   *buf;			/* in TopMemoryContext */
	size_t		size;
	size_t		have;
} MtmStream;

typedef enum MtmStreamState
{
	MTM_STREAM_OPEN,
	MTM_STREAM_ENDED,			/* the other end said so */
	MTM_STREAM_MALFORMED
} MtmStreamState;

/* One frame of peer from; valid during the call */
typedef void (*MtmStreamTaker) (int from, const char *frame, size_t len, uint64 now_ms);

extern void mtm_stream_init(MtmStream *s);
extern void mtm_stream_free(MtmStream *s);
/* Hand on the complete messages; there is room for more afterwards */
extern MtmStreamState mtm_stream_take(MtmStream *s, int from, MtmStreamTaker take, uint64 now_ms);

#endif							/* MTM_STREAM_H */
