/*-------------------------------------------------------------------------
 *
 * entries.c
 *		The applier's view of the log: transactions, and the changes of large
 *		ones streamed out of their fragments.
 *
 * Four readers: one stands at the entry being applied, whose bytes must stay
 * valid while the others walk over the fragments that precede it, and the entries
 * that follow.  Memory is bounded by one log entry each, however large the
 * transaction.  A process reads one stream at a time: what is expanded has one buffer.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "consensus/raft_log/log.h"
#include "apply_private.h"

/* A reader and the entry that it stands at: one entry is often looked at twice, and going
 * back costs the reader a walk over the segment */
typedef struct Cursor
{
	struct log_reader *reader;
	uint64		index;
	uint64		term;
	struct wire_entry entry;
} Cursor;

static Cursor applying;
static Cursor planning;

static struct log_reader *fragment_reader = NULL;
static struct log_reader *ahead_reader = NULL;

/* of all four */
static uint64 read_cluster = 0;
static struct log_bookmark hint;

static void
report_log_error(enum log_status status, const struct log_error *error, uint64 index,
				 uint64 first)
{
	int			code;

	switch (status)
	{
		case LOG_NO_MEMORY:
			code = ERRCODE_OUT_OF_MEMORY;
			break;
		case LOG_CORRUPT:
			code = ERRCODE_DATA_CORRUPTED;
			break;
		case LOG_NOT_THERE:
			if (index < first)
				ereport(ERROR,
						(errcode(ERRCODE_DATA_CORRUPTED),
						 errmsg("log entry %llu is no longer on this node",
								(unsigned long long) index),
						 errdetail("The log starts at entry %llu.", (unsigned long long) first)));
			code = ERRCODE_IO_ERROR;
			break;
		default:
			code = ERRCODE_IO_ERROR;
			break;
	}
	ereport(ERROR,
			(errcode(code),
			 errmsg("could not read log entry %llu: %s", (unsigned long long) index,
					error->message[0] != '\0' ? error->message : "not there")));
}

static bool
read_raw(struct log_reader **reader, uint64 index, struct raft_entry *raw)
{
	struct log_error error = {0};
	enum log_status status;

	if (*reader == NULL)
	{
		*reader = log_reader_open(mtm_log_directory(), mtm_cluster_id(), &error);
		if (*reader == NULL)
			report_log_error(error.status, &error, index, 0);
		log_reader_watch(*reader, mtm_log_epoch);
	}
	if (index == hint.index)
		log_reader_seek(*reader, &hint);
	status = log_reader_read(*reader, index, raw, &error);
	if (status != LOG_OK)
		report_log_error(status, &error, index, log_reader_first(*reader));
	return raw->type == RAFT_ENTRY_DATA;
}

static void
malformed(uint64 index)
{
	ereport(ERROR,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("log entry %llu is malformed", (unsigned long long) index)));
}

static bool
read_at(Cursor *cursor, uint64 index, struct wire_entry *entry, uint64 *term)
{
	struct raft_entry raw;

	if (read_cluster != mtm_cluster_id())
	{
		/* the node went on in a new cluster, with files of its own */
		mtm_entries_close();
		read_cluster = mtm_cluster_id();
	}
	if (index != cursor->index)
	{
		cursor->index = 0;
		memset(&cursor->entry, 0, sizeof(cursor->entry));
		if (read_raw(&cursor->reader, index, &raw) &&
			!wire_entry_decode(&cursor->entry, raw.data, raw.len))
			malformed(index);
		cursor->term = raw.term;
		cursor->index = index;
	}
	*entry = cursor->entry;
	*term = cursor->term;
	return entry->kind == WIRE_ENTRY_TXN;
}

bool
mtm_entries_read(uint64 index, struct wire_entry *entry, uint64 *term)
{
	return read_at(&applying, index, entry, term);
}

struct log_bookmark
mtm_entries_bookmark(void)
{
	return log_reader_bookmark(applying.reader);
}

void
mtm_entries_seek(const struct log_bookmark *bookmark)
{
	hint = *bookmark;
}

bool
mtm_entries_read_to_plan(uint64 index, struct wire_entry *entry, uint64 *term)
{
	return read_at(&planning, index, entry, term);
}

bool
mtm_entries_read_ahead(uint64 index, struct wire_entry *entry)
{
	struct raft_entry raw;

	return read_raw(&ahead_reader, index, &raw) && wire_entry_decode(entry, raw.data, raw.len) &&
		entry->kind == WIRE_ENTRY_TXN;
}

void
mtm_entries_stream(MtmEntryStream *stream, const struct wire_entry *entry, uint64 index)
{
	memset(stream, 0, sizeof(*stream));
	stream->txid = entry->txid;
	stream->attempt = entry->attempt;
	stream->next_index = entry->first_fragment;
	mtm_entries_stream_end(stream, entry, index);
}

void
mtm_entries_stream_early(MtmEntryStream *stream, const struct wire_txid *txid, uint32 attempt,
						 uint64 first)
{
	memset(stream, 0, sizeof(*stream));
	stream->txid = *txid;
	stream->attempt = attempt;
	stream->next_index = first;
}

void
mtm_entries_stream_end(MtmEntryStream *stream, const struct wire_entry *entry, uint64 index)
{
	stream->entry = entry;
	stream->index = index;
}

static void
begin_piece(MtmEntryStream *stream, const struct wire_entry *entry, uint64 index)
{
	stream->data = mtm_plain_changes(entry);
	if (stream->data == NULL)
		malformed(index);
	stream->len = wire_entry_plain_len(entry);
}

bool
mtm_entries_next_fragment(MtmEntryStream *stream, uint64 limit)
{
	while (stream->next_index < limit)
	{
		uint64		index = stream->next_index++;
		struct raft_entry raw;
		struct wire_entry fragment;
		struct wire_txid txid;
		uint8_t		kind;

		if (!read_raw(&fragment_reader, index, &raw))
			continue;
		if (!wire_entry_peek(raw.data, raw.len, &kind, &txid))
			malformed(index);
		if (kind != WIRE_ENTRY_FRAGMENT ||
			txid.origin != stream->txid.origin ||
			txid.epoch != stream->txid.epoch ||
			txid.number != stream->txid.number)
			continue;
		if (!wire_entry_decode(&fragment, raw.data, raw.len))
			malformed(index);
		if (fragment.attempt != stream->attempt ||
			fragment.fragment_no != stream->next_fragment)
			continue;
		stream->next_fragment++;
		begin_piece(stream, &fragment, index);
		return true;
	}
	return false;
}

/* Move on to the next fragment, or to the entry's own data */
void
mtm_entries_next_piece(MtmEntryStream *stream)
{
	const struct wire_entry *entry = stream->entry;

	if ((entry->flags & WIRE_TXN_LARGE) == 0 || stream->next_fragment == entry->n_fragments)
	{
		begin_piece(stream, entry, stream->index);
		stream->own = true;
	}
	else if (!mtm_entries_next_fragment(stream, stream->index))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("fragment %u of log entry %llu is missing", stream->next_fragment,
						(unsigned long long) stream->index)));
}

size_t
mtm_entries_stream_read(void *arg, void *buf, size_t size)
{
	MtmEntryStream *stream = arg;

	while (stream->len == 0)
	{
		if (stream->own)
			return 0;
		if (stream->wait)
			stream->wait(stream);
		else
			mtm_entries_next_piece(stream);
	}
	size = Min(size, stream->len);
	memcpy(buf, stream->data, size);
	stream->data += size;
	stream->len -= size;
	return size;
}

void
mtm_entries_close(void)
{
	if (applying.reader)
		log_reader_close(applying.reader);
	if (planning.reader)
		log_reader_close(planning.reader);
	if (fragment_reader)
		log_reader_close(fragment_reader);
	if (ahead_reader)
		log_reader_close(ahead_reader);
	ahead_reader = NULL;
	fragment_reader = NULL;
	applying = planning = (Cursor) {0};
}
