/*-------------------------------------------------------------------------
 *
 * wire_entry.c
 *		Codec of log entries.
 *
 * Every entry begins with
 *
 *	kind u8 | flags u8 | origin u8 | version - 1 u8 | epoch u32 | number u64 | attempt u32
 *
 * then, by kind,
 *
 *	TXN			unused u64 | first_fragment u64 | seen u64 | commit_time i64
 *				| n_fragments u32 | n_keys u32 | data length u32 | keys | data
 *	FRAGMENT	fragment_no u32 | data length u32 | data
 *	EPOCH		settled_below u64
 *
 * Version 2 is for those whose data is compressed: plain length u32, which is greater,
 * follows the data length.  Version 3 is for those whose changes may contain records that
 * release 1.6 introduced.  It has the layout of version 2, with a plain length of 0 if the
 * data is not compressed.  Version 4 is for those of another database than the home.  It is
 * version 3 with that database's ID, which is not 0: a TXN has it in place of the unused word,
 * and a FRAGMENT as a u64 before fragment_no.  All others are written in version 1.
 *
 * With WIRE_TXN_SERIAL, the data is followed by marks length u32 | marks.  A proposal may go on
 * with snapshot u64 | reserve_ms u32 | reads up to its end, which the leader cuts off.
 *
 * A key is hash u64 | mode u8, with KEY_HAS_SEEN in mode when seen u64 follows,
 * which is so when it differs from the entry's.  There is one encoding for each
 * entry: whatever decodes, encodes to the same bytes, but for the unused ones.  These
 * are 0; the releases up to 1.2 have put an index there, which no release reads.
 *
 * The log keeps entries across upgrades: another layout, also of the changes in
 * them, needs another WIRE_ENTRY_VERSION.
 *
 *-------------------------------------------------------------------------
 */
#include "wire.h"

#include "../base/bytes.h"

#define PREFIX_SIZE			20
#define TXN_FIRST_FRAGMENT	(PREFIX_SIZE + 8)
#define TXN_SIZE			(PREFIX_SIZE + 44)
#define FRAGMENT_SIZE		(PREFIX_SIZE + 8)
#define PLAIN_LEN_SIZE		4

#define PLAIN_VERSION		1
#define COMPRESSED_VERSION	2
#define EXTENDED_VERSION	3
#define DATABASE_VERSION	4

#define KEY_HAS_SEEN		0x80

_Static_assert(TXN_SIZE + PLAIN_LEN_SIZE + WIRE_MAX_KEYS * WIRE_KEY_MAX_SIZE + WIRE_MAX_PAYLOAD <= WIRE_MAX_ENTRY,
			   "the largest entry must fit");
_Static_assert(TXN_SIZE + PLAIN_LEN_SIZE == WIRE_TXN_OVERHEAD, "origins budget their keys by this size");
_Static_assert(WIRE_TXN_OVERHEAD + WIRE_MAX_PAYLOAD <= WIRE_MAX_LOGGED, "an entry without keys must fit into the log");
_Static_assert(WIRE_MAX_LOGGED <= WIRE_MAX_ENTRY && WIRE_MAX_LOGGED / WIRE_KEY_SIZE <= WIRE_MAX_KEYS,
			   "the codec must accept every entry that fits into the log");

static bool
prefix_is_valid(const struct wire_entry *e)
{
	return e->kind >= WIRE_ENTRY_TXN && e->kind <= WIRE_ENTRY_EPOCH &&
		((e->flags & WIRE_TXN_SERIAL) ? e->extended && e->kind == WIRE_ENTRY_TXN : !(e->flags & WIRE_TXN_SOLO)) &&
		!((e->extended || e->database != 0) && e->kind == WIRE_ENTRY_EPOCH) &&
		(e->extended || (e->flags & WIRE_TXN_REPAIR) == 0) &&
		e->txid.origin >= 1 && e->txid.origin <= RAFT_MAX_MEMBERS;
}

static bool
lengths_are_valid(const struct wire_entry *e)
{
	if (e->plain_len == 0)
		return e->len <= WIRE_MAX_PAYLOAD;
	return e->kind != WIRE_ENTRY_EPOCH && e->len > 0 && e->len < e->plain_len && e->plain_len <= WIRE_MAX_PAYLOAD;
}

/* The oldest version that can express the entry */
static unsigned
version_for(const struct wire_entry *e)
{
	if (e->database != 0)
		return DATABASE_VERSION;
	if (e->extended)
		return EXTENDED_VERSION;
	return e->plain_len != 0 ? COMPRESSED_VERSION : PLAIN_VERSION;
}

static void
encode_lengths(struct bytes_out *out, const struct wire_entry *e)
{
	bytes_out32(out, e->len);
	if (version_for(e) != PLAIN_VERSION)
		bytes_out32(out, e->plain_len);
}

static bool
decode_lengths(struct bytes_in *in, struct wire_entry *e, unsigned version)
{
	e->len = bytes_in32(in);
	if (version != PLAIN_VERSION)
		e->plain_len = bytes_in32(in);
	return in->ok && version == version_for(e) && lengths_are_valid(e);
}

size_t
wire_entry_size(const struct wire_entry *e)
{
	return TXN_SIZE + PLAIN_LEN_SIZE + (size_t) e->n_keys * WIRE_KEY_MAX_SIZE + e->len +
		((e->flags & WIRE_TXN_SERIAL) ? (size_t) WIRE_SERIAL_OVERHEAD + e->marks_len + e->reads_len : 0);
}

static void
encode_serial(struct bytes_out *out, const struct wire_entry *e)
{
	bytes_out32(out, e->marks_len);
	bytes_out_raw(out, e->marks, e->marks_len);
	if (e->reads_len == 0)
		return;
	bytes_out64(out, e->snapshot);
	bytes_out32(out, e->reserve_ms);
	bytes_out_raw(out, e->reads, e->reads_len);
}

static bool
decode_serial(struct bytes_in *in, struct wire_entry *e)
{
	e->marks_len = bytes_in32(in);
	e->marks = bytes_in_raw(in, e->marks_len);
	if (bytes_in_done(in))
		return true;
	e->snapshot = bytes_in64(in);
	e->reserve_ms = bytes_in32(in);
	e->reads = in->p;
	e->reads_len = (uint32_t) (in->end - in->p);
	return in->ok && e->reads_len > 0;
}

static void
encode_key(struct bytes_out *out, const struct cert_key *key, uint64_t entry_seen)
{
	bool		has_seen = key->seen != entry_seen;

	if (key->mode > CERT_UPDATE)
		out->ok = false;
	bytes_out64(out, key->hash);
	bytes_out8(out, key->mode | (has_seen ? KEY_HAS_SEEN : 0));
	if (has_seen)
		bytes_out64(out, key->seen);
}

static bool
decode_key(struct bytes_in *in, struct cert_key *key, uint64_t entry_seen)
{
	uint8_t		mode;

	key->hash = bytes_in64(in);
	mode = bytes_in8(in);
	key->mode = mode & ~KEY_HAS_SEEN;
	key->seen = entry_seen;
	if (mode & KEY_HAS_SEEN)
	{
		key->seen = bytes_in64(in);
		if (key->seen == entry_seen)
			return false;
	}
	return in->ok && key->mode <= CERT_UPDATE;
}

size_t
wire_entry_encode(const struct wire_entry *e, const struct cert_key *keys, void *buf, size_t size)
{
	struct bytes_out out = bytes_out(buf, size);

	if (!prefix_is_valid(e) || e->n_keys > WIRE_MAX_KEYS || !lengths_are_valid(e))
		return 0;

	bytes_out8(&out, e->kind);
	bytes_out8(&out, e->flags);
	bytes_out8(&out, e->txid.origin);
	bytes_out8(&out, version_for(e) - 1);
	bytes_out32(&out, e->txid.epoch);
	bytes_out64(&out, e->txid.number);
	bytes_out32(&out, e->attempt);

	switch (e->kind)
	{
		case WIRE_ENTRY_TXN:
			bytes_out64(&out, e->database);
			bytes_out64(&out, e->first_fragment);
			bytes_out64(&out, e->seen);
			bytes_out64(&out, (uint64_t) e->commit_time_us);
			bytes_out32(&out, e->n_fragments);
			bytes_out32(&out, e->n_keys);
			encode_lengths(&out, e);
			for (uint32_t i = 0; i < e->n_keys; i++)
				encode_key(&out, &keys[i], e->seen);
			bytes_out_raw(&out, e->data, e->len);
			if (e->flags & WIRE_TXN_SERIAL)
				encode_serial(&out, e);
			break;
		case WIRE_ENTRY_FRAGMENT:
			if (e->database != 0)
				bytes_out64(&out, e->database);
			bytes_out32(&out, e->fragment_no);
			encode_lengths(&out, e);
			bytes_out_raw(&out, e->data, e->len);
			break;
		case WIRE_ENTRY_EPOCH:
			bytes_out64(&out, e->settled_below);
			break;
	}
	return out.ok ? (size_t) (out.p - (uint8_t *) buf) : 0;
}

bool
wire_entry_decode(struct wire_entry *e, const void *buf, size_t len)
{
	struct bytes_in in = bytes_in(buf, len);
	unsigned	version;

	memset(e, 0, sizeof(*e));
	e->kind = bytes_in8(&in);
	e->flags = bytes_in8(&in);
	e->txid.origin = bytes_in8(&in);
	version = bytes_in8(&in) + 1u;
	if (version > (e->kind == WIRE_ENTRY_EPOCH ? PLAIN_VERSION : DATABASE_VERSION))
		return false;
	e->extended = (version >= EXTENDED_VERSION);
	e->txid.epoch = bytes_in32(&in);
	e->txid.number = bytes_in64(&in);
	e->attempt = bytes_in32(&in);
	if (version == DATABASE_VERSION)
	{
		const uint64_t database = bytes_in64(&in);

		if (database > UINT32_MAX)
			return false;
		e->database = (uint32_t) database;
	}
	else if (e->kind == WIRE_ENTRY_TXN)
		(void) bytes_in64(&in);
	if (!in.ok || !prefix_is_valid(e))
		return false;

	switch (e->kind)
	{
		case WIRE_ENTRY_TXN:
			e->first_fragment = bytes_in64(&in);
			e->seen = bytes_in64(&in);
			e->commit_time_us = (int64_t) bytes_in64(&in);
			e->n_fragments = bytes_in32(&in);
			e->n_keys = bytes_in32(&in);
			if (!decode_lengths(&in, e, version) || e->n_keys > WIRE_MAX_KEYS)
				return false;
			e->keys = in.p;
			for (uint32_t i = 0; i < e->n_keys; i++)
			{
				struct cert_key key;

				if (!decode_key(&in, &key, e->seen))
					return false;
			}
			break;
		case WIRE_ENTRY_FRAGMENT:
			e->fragment_no = bytes_in32(&in);
			if (!decode_lengths(&in, e, version))
				return false;
			break;
		case WIRE_ENTRY_EPOCH:
			e->settled_below = bytes_in64(&in);
			break;
	}
	e->data = bytes_in_raw(&in, e->len);
	if (e->flags & WIRE_TXN_SERIAL)
		return decode_serial(&in, e);
	return bytes_in_done(&in);
}

bool
wire_entry_keys(const struct wire_entry *e, struct cert_key *out, size_t max)
{
	struct bytes_in in;

	if (e->n_keys > max)
		return false;
	if (e->n_keys == 0)
		return true;
	/* the changes follow the keys, also when there are none */
	in = bytes_in(e->keys, (size_t) ((const uint8_t *) e->data - e->keys));
	for (uint32_t i = 0; i < e->n_keys; i++)
	{
		if (!decode_key(&in, &out[i], e->seen))
			return false;
	}
	return bytes_in_done(&in);
}

bool
wire_entry_stamp(void *buf, size_t len, uint64_t first_fragment)
{
	uint8_t    *p = buf;

	if (len < TXN_SIZE || p[0] != WIRE_ENTRY_TXN)
		return false;
	bytes_put64(p + TXN_FIRST_FRAGMENT, first_fragment);
	return true;
}

unsigned
wire_entry_version(const void *buf, size_t len)
{
	return len < PREFIX_SIZE ? 0 : ((const uint8_t *) buf)[3] + 1u;
}

bool
wire_entry_peek(const void *buf, size_t len, uint8_t *kind, struct wire_txid *txid)
{
	const uint8_t *p = buf;

	if (len < PREFIX_SIZE)
		return false;
	*kind = p[0];
	txid->origin = p[2];
	txid->epoch = bytes_get32(p + 4);
	txid->number = bytes_get64(p + 8);
	return true;
}
