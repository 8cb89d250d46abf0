/*-------------------------------------------------------------------------
 *
 * fuzz_wire.c
 *		The codec must survive arbitrary bytes.
 *
 * The first byte of an input chooses what the rest is given to; see enum
 * target.  Besides the sanitizers' checks: what decodes, encodes to the same
 * bytes, and keeps the limits that wire.h promises.
 *
 * For libFuzzer, or with standalone.c for machines without it.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include "raft/raft.h"
#include "wire_samples.h"

enum target
{
	ENTRY,						/* a log entry */
	FRAME,						/* a frame as it is */
	MENDED_FRAME,				/* a frame whose length and CRC are put right */
	STAMP,						/* a log entry to stamp */
	CONFIG,						/* a configuration */
	N_TARGETS
};

static void
demand(bool condition, const char *what)
{
	if (condition)
		return;
	fprintf(stderr, "property violated: %s\n", what);
	abort();
}

static void *
reserve(size_t size)
{
	void	   *p = malloc(size > 0 ? size : 1);

	if (p == NULL)
		exit(2);
	return p;
}

/* wire_entry.c has the layout */
#define TXN_UNUSED	20

static void
try_entry(const uint8_t *data, size_t len)
{
	struct wire_entry e;
	struct cert_key *keys;
	uint8_t    *again;

	if (!wire_entry_decode(&e, data, len))
		return;
	demand(e.n_keys <= WIRE_MAX_KEYS && e.len <= WIRE_MAX_PAYLOAD, "limits of an entry");
	demand(wire_entry_plain_len(&e) >= e.len && wire_entry_plain_len(&e) <= WIRE_MAX_PAYLOAD, "plain length");
	keys = reserve(e.n_keys * sizeof(*keys));
	again = reserve(len);
	demand(wire_entry_keys(&e, keys, e.n_keys), "keys of a decoded entry");
	demand(wire_entry_size(&e) >= len, "size of an entry");
	demand(wire_entry_encode(&e, keys, again, len) == len, "length of an entry");
	/* what earlier releases wrote there is not read */
	if (e.kind == WIRE_ENTRY_TXN)
		memcpy(again + TXN_UNUSED, data + TXN_UNUSED, 8);
	demand(memcmp(again, data, len) == 0, "bytes of an entry");
	free(keys);
	free(again);
}

static void
try_frame(const uint8_t *data, size_t len)
{
	static struct wire_msg m;
	static struct raft_entry entries[WIRE_MAX_ENTRIES];
	uint8_t    *again;

	demand(wire_frame_length(data, len) <= WIRE_MAX_FRAME, "length of a frame");
	if (!wire_msg_decode(&m, entries, WIRE_MAX_ENTRIES, data, len))
		return;
	again = reserve(len);
	demand(wire_msg_size(&m) >= len, "size of a message");
	demand(wire_msg_encode(&m, again, len) == len, "length of a message");
	demand(memcmp(again, data, len) == 0, "bytes of a message");
	free(again);
	if (m.type == WIRE_PROPOSE)
		try_entry(m.u.propose.data, m.u.propose.len);
}

static void
try_mended_frame(const uint8_t *data, size_t len)
{
	uint8_t    *frame;

	if (len < WIRE_HEADER_SIZE)
		return;
	frame = reserve(len);
	memcpy(frame, data, len);
	sample_mend_frame(frame, len);
	try_frame(frame, len);
	free(frame);
}

static void
try_stamp(const uint8_t *data, size_t len)
{
	struct wire_entry before,
				after;
	struct wire_txid txid;
	uint8_t		kind;
	uint8_t    *copy = reserve(len);
	bool		is_txn;

	if (len > 0)
		memcpy(copy, data, len);
	(void) wire_entry_peek(copy, len, &kind, &txid);
	is_txn = wire_entry_decode(&before, copy, len) && before.kind == WIRE_ENTRY_TXN;
	if (wire_entry_stamp(copy, len, 2) && is_txn)
	{
		demand(wire_entry_decode(&after, copy, len), "decoding of a stamped entry");
		demand(after.first_fragment == 2, "stamp of an entry");
		demand(after.seen == before.seen && after.n_keys == before.n_keys, "rest of an entry");
	}
	else
		demand(!is_txn, "stamping of a transaction");
	free(copy);
}

static void
try_config(const uint8_t *data, size_t len)
{
	struct raft_config config;
	uint8_t		again[256];
	size_t		used = raft_config_decode(&config, data, len);

	if (used == 0)
		return;
	demand(used <= len && config.n <= RAFT_MAX_MEMBERS, "limits of a configuration");
	demand(raft_config_encode(&config, again, sizeof(again)) == used, "length of a configuration");
	demand(memcmp(again, data, used) == 0, "bytes of a configuration");
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	uint8_t    *input;
	size_t		len;

	if (size == 0)
		return 0;
	/* a block of its own, so that the first byte beyond it is poisoned */
	len = size - 1;
	input = reserve(len);
	if (len > 0)
		memcpy(input, data + 1, len);
	switch (data[0] % N_TARGETS)
	{
		case ENTRY:
			try_entry(input, len);
			break;
		case FRAME:
			try_frame(input, len);
			break;
		case MENDED_FRAME:
			try_mended_frame(input, len);
			break;
		case STAMP:
			try_stamp(input, len);
			break;
		case CONFIG:
			try_config(input, len);
			break;
	}
	free(input);
	return 0;
}

size_t
fuzz_sample(uint64_t *rng, uint8_t *buf, size_t size)
{
	static struct entry_sample entry;
	static struct msg_sample msg;
	struct raft_config config = {.n = 1 + sample_below(rng, RAFT_MAX_MEMBERS)};

	buf[0] = (uint8_t) sample_below(rng, N_TARGETS);
	switch (buf[0])
	{
		case ENTRY:
		case STAMP:
			sample_entry(rng, (uint8_t) (1 + sample_below(rng, 3)), &entry);
			return 1 + wire_entry_encode(&entry.entry, entry.keys, buf + 1, size - 1);
		case CONFIG:
			for (unsigned i = 0; i < config.n; i++)
			{
				config.member[i].id = (uint8_t) (i + 1);
				config.member[i].kind = (uint8_t) (1 + sample_below(rng, 3));
			}
			return 1 + raft_config_encode(&config, buf + 1, size - 1);
		default:
			sample_msg(rng, sample_msg_types[sample_below(rng, sample_n_msg_types)], &msg);
			return 1 + wire_msg_encode(&msg.msg, buf + 1, size - 1);
	}
}
