/*-------------------------------------------------------------------------
 *
 * test_formats.c
 *		The layouts of all released versions, byte by byte.
 *
 * Nodes of different releases work in one cluster, and a node reads what an
 * earlier release has stored.  So a released layout never changes: when a test
 * here fails, the change wants a new version (core/wire/wire.h, V1 to V3;
 * consensus/raft_log/log_format.h, F5) and a line of its own here.
 *
 *-------------------------------------------------------------------------
 */
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <setjmp.h>
#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "consensus/raft_log/log_format.h"
#include "log_test.h"
#include "../fuzz/wire_samples.h"
#include "wire/wire.h"

static void
assert_bytes(const char *what, const void *buf, size_t len, const char *expected)
{
	const uint8_t *p = buf;
	char	   *hex = malloc(2 * len + 1);

	assert_non_null(hex);
	hex[0] = '\0';
	for (size_t i = 0; i < len; i++)
		sprintf(hex + 2 * i, "%02x", p[i]);
	if (strcmp(hex, expected) != 0)
		print_error("The layout of %s has changed.  Released layouts stay; a new one gets a new version.\n"
					"expected %s\nis       %s\n", what, expected, hex);
	assert_int_equal(strcmp(hex, expected), 0);
	free(hex);
}

static const struct raft_entry entries[] = {
	{.term = 5,.type = RAFT_ENTRY_DATA,.len = 3,.data = "abc"},
	{.term = 6,.type = RAFT_ENTRY_CONFIG,.len = 1,.data = "d"}
};

#define RAFT(...)	.u.raft = {__VA_ARGS__}

/* Every type of message, with another value in each field */
static const struct
{
	const char *name;
	struct wire_msg msg;
	const char *bytes;
}			messages[] = {
#include "formats_messages.h"
};

static void
test_messages(void **state)
{
	uint8_t		buf[4096];

	for (unsigned i = 0; i < sizeof(messages) / sizeof(messages[0]); i++)
	{
		struct wire_msg m = messages[i].msg;
		struct wire_msg back;
		struct raft_entry room[8];
		size_t		len;

		m.from = 2;
		m.to = 3;
		m.cluster = UINT64_C(0x0807060504030201);
		len = wire_msg_encode(&m, buf, sizeof(buf));
		assert_true(len > 0);
		assert_bytes(messages[i].name, buf, len, messages[i].bytes);
		assert_true(wire_msg_decode(&back, room, 8, buf, len));
	}
}

/* None is missing above */
static void
test_all_messages(void **state)
{
	static struct msg_sample sample;
	static uint8_t buf[WIRE_MAX_FRAME];
	uint64_t	rng = 1;

	for (unsigned i = 0; i < 40 * sample_n_msg_types; i++)
	{
		bool		found = false;

		sample_msg(&rng, sample_msg_types[i % sample_n_msg_types], &sample);
		assert_true(wire_msg_encode(&sample.msg, buf, sizeof(buf)) > 0);
		for (unsigned n = 0; n < sizeof(messages) / sizeof(messages[0]); n++)
			found |= messages[n].msg.type == buf[3];
		if (!found)
			print_error("formats_messages.h lacks type %u\n", buf[3]);
		assert_true(found);
	}
}

/* Frames of other versions are refused, and told from damage */
static void
test_versions(void **state)
{
	static struct wire_msg m = {.type = WIRE_STATUS,.from = 1,.to = 2};
	static struct wire_msg back;
	uint8_t		buf[1024];
	const size_t len = wire_msg_encode(&m, buf, sizeof(buf));

	assert_false(wire_frame_is_outdated(buf));
	buf[2] = 8;
	sample_mend_frame(buf, len);
	assert_true(wire_frame_is_outdated(buf));
	assert_false(wire_msg_decode(&back, NULL, 0, buf, len));

	buf[2] = WIRE_VERSION + 1;
	sample_mend_frame(buf, len);
	assert_false(wire_frame_is_outdated(buf));
	assert_int_equal(wire_frame_length(buf, len), len);
	assert_int_equal(wire_frame_version(buf), WIRE_VERSION + 1);
	assert_false(wire_msg_decode(&back, NULL, 0, buf, len));
}

static void
test_entries(void **state)
{
	static const struct cert_key keys[] = {
		{.hash = 0x21,.mode = CERT_NO_KEY_UPDATE,.seen = 7},
		{.hash = 0x22,.mode = CERT_UPDATE,.seen = 1}
	};
	const struct wire_entry txn = {
		.kind = WIRE_ENTRY_TXN,.flags = WIRE_TXN_DDL | WIRE_TXN_LARGE | WIRE_TXN_PREPARE,
		.txid = {.origin = 3,.epoch = 4,.number = 5},.attempt = 6,.n_fragments = 1,.seen = 7,
		.first_fragment = 9,.commit_time_us = -2,.n_keys = 2,.len = 3,.data = "xyz"
	};
	const struct wire_entry fragment = {
		.kind = WIRE_ENTRY_FRAGMENT,.txid = {.origin = 3,.epoch = 4,.number = 5},.attempt = 6,
		.fragment_no = 7,.len = 3,.data = "xyz"
	};
	const struct wire_entry epoch = {
		.kind = WIRE_ENTRY_EPOCH,.txid = {.origin = 3,.epoch = 4,.number = 5},.settled_below = 7
	};
	struct wire_entry back;
	uint8_t		buf[256];
	size_t		len;

	len = wire_entry_encode(&txn, keys, buf, sizeof(buf));
	assert_bytes("a transaction in the log", buf, len,
				 "010e0300040000000500000000000000060000000000000000000000090000000000000007000000"
				 "00000000feffffffffffffff01000000020000000300000021000000000000000222000000000000"
				 "0083010000000000000078797a");
	assert_int_equal(wire_entry_version(buf, len), 1);
	/* as the releases up to 1.2 wrote it */
	buf[20] = 8;
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(back.first_fragment, 9);
	assert_int_equal(back.seen, 7);
	assert_int_equal(back.n_keys, 2);
	assert_memory_equal(back.data, "xyz", 3);
	len = wire_entry_encode(&fragment, NULL, buf, sizeof(buf));
	assert_bytes("a fragment in the log", buf, len,
				 "0200030004000000050000000000000006000000070000000300000078797a");
	len = wire_entry_encode(&epoch, NULL, buf, sizeof(buf));
	assert_bytes("an epoch in the log", buf, len,
				 "03000300040000000500000000000000000000000700000000000000");

	buf[3]++;
	assert_int_equal(wire_entry_version(buf, len), 2);
	assert_int_equal(wire_entry_version(buf, 10), 0);
	assert_false(wire_entry_decode(&back, buf, len));
}

/* Version 4 */
static void
test_entries_of_other_databases(void **state)
{
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.database = 0xdb,.txid = {.origin = 3,.epoch = 4,.number = 5},.attempt = 6,.seen = 7,
		.commit_time_us = -2,.len = 3,.data = "xyz"
	};
	struct wire_entry back;
	uint8_t		buf[256];
	size_t		len;

	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	assert_bytes("a transaction of another database", buf, len,
				 "0100030304000000050000000000000006000000db00000000000000000000000000000007000000"
				 "00000000feffffffffffffff0000000000000000030000000000000078797a");
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(back.database, 0xdb);
	/* in earlier versions, that word has no meaning */
	buf[3] = 2;
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(back.database, 0);

	e.kind = WIRE_ENTRY_FRAGMENT;
	e.fragment_no = 7;
	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	assert_bytes("a fragment of another database", buf, len,
				 "0200030304000000050000000000000006000000db0000000000000007000000030000000000000078797a");
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(back.database, 0xdb);
	bytes_put64(buf + 20, 0);
	assert_false(wire_entry_decode(&back, buf, len));
	bytes_put64(buf + 20, UINT64_C(0x1000000db));
	assert_false(wire_entry_decode(&back, buf, len));

	e.kind = WIRE_ENTRY_EPOCH;
	assert_int_equal(wire_entry_encode(&e, NULL, buf, sizeof(buf)), 0);
}

/* Version 2 */
static void
test_compressed_entries(void **state)
{
	static const struct cert_key key = {.hash = 0x21,.mode = CERT_NO_KEY_UPDATE,.seen = 7};
	static const uint32_t bad[] = {0, 2, 3, WIRE_MAX_PAYLOAD + 1};
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {.origin = 3,.epoch = 4,.number = 5},.attempt = 6,.seen = 7,
		.commit_time_us = -2,.n_keys = 1,.len = 3,.plain_len = 0x108,.data = "xyz"
	};
	struct wire_entry back;
	uint8_t		buf[256];
	size_t		len;

	len = wire_entry_encode(&e, &key, buf, sizeof(buf));
	assert_bytes("a compressed transaction", buf, len,
				 "01000301040000000500000000000000060000000000000000000000000000000000000007000000"
				 "00000000feffffffffffffff0000000001000000030000000801000021000000000000000278797a");
	e.kind = WIRE_ENTRY_FRAGMENT;
	e.fragment_no = 7;
	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	assert_bytes("a compressed fragment", buf, len,
				 "020003010400000005000000000000000600000007000000030000000801000078797a");
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(wire_entry_plain_len(&back), 0x108);

	buf[3] = WIRE_ENTRY_VERSION;
	assert_false(wire_entry_decode(&back, buf, len));
	buf[3] = 1;
	for (unsigned i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
	{
		bytes_put32(buf + 28, bad[i]);
		assert_false(wire_entry_decode(&back, buf, len));
	}
	e.plain_len = e.len;
	assert_int_equal(wire_entry_encode(&e, NULL, buf, sizeof(buf)), 0);
}

/* Version 3 */
static void
test_extended_entries(void **state)
{
	struct wire_entry e = {
		.kind = WIRE_ENTRY_FRAGMENT,.extended = true,.txid = {.origin = 3,.epoch = 4,.number = 5},
		.attempt = 6,.fragment_no = 7,.len = 3,.data = "xyz"
	};
	struct wire_entry back;
	uint8_t		buf[256];
	size_t		len;

	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	assert_bytes("an extended fragment", buf, len,
				 "020003020400000005000000000000000600000007000000030000000000000078797a");
	assert_true(wire_entry_decode(&back, buf, len));
	assert_true(back.extended);
	assert_int_equal(wire_entry_plain_len(&back), 3);

	e.plain_len = 0x108;
	len = wire_entry_encode(&e, NULL, buf, sizeof(buf));
	assert_bytes("an extended, compressed fragment", buf, len,
				 "020003020400000005000000000000000600000007000000030000000801000078797a");
	assert_true(wire_entry_decode(&back, buf, len));
	assert_int_equal(wire_entry_plain_len(&back), 0x108);
}

static void
test_members(void **state)
{
	const struct raft_config config = {
		.n = 2,.member = {{.id = 1,.kind = RAFT_VOTER},{.id = 3,.kind = RAFT_LEARNER}}
	};
	uint8_t		buf[64];

	assert_bytes("the list of members", buf, raft_config_encode(&config, buf, sizeof(buf)), "0201010302");
}

/* The files, in the order of bytes of this machine */
static void
test_log_files(void **state)
{
	struct log_segment_header header = {
		.cluster = 1,.first = 2,.gen = 3,.prev_gen = 4,.prev_term = 5,.config_index = 6,
		.prev_crc = 7,.prev_end = 8,.config_len = 4,.segment_bytes = 8192
	};
	struct log_mark mark = {.magic = LOG_MARK_MAGIC,.version = 1,.gen = 2,.index = 3,.epoch = 4};
	struct log_vote vote = {.magic = LOG_VOTE_MAGIC,.version = 1,.cluster = 2,.term = 3,.vote = 4};
	struct
	{
		struct log_record head;
		char		data[8];
	}			record = {.head = {.len = 3,.gen = 2,.index = 3,.term = 4,.synced = 5,.prev_crc = 6,.type = 2}};
	char	   *built = log_header_build(&header, "conf");

	if ((*(const char *) &(int) {1}) != 1)
		skip();
	assert_int_equal(header.data_off, 4096);
	assert_bytes("a log file's header", built, sizeof(header) + 4,
				 "316d6765536d746d01000000ce8ba734010000000000000002000000000000000300000000000000"
				 "04000000000000000500000000000000060000000000000007000000080000000400000000100000"
				 "0020000000000000636f6e66");
	free(built);
	mark.crc = log_mark_crc(&mark);
	assert_bytes("the log's mark", &mark, sizeof(mark),
				 "316b72614d6d746d010000009dfd6dc7020000000000000003000000000000000400000000000000");
	vote.crc = log_vote_crc(&vote);
	assert_bytes("the vote", &vote, sizeof(vote),
				 "3165746f566d746d010000009dfd6dc7020000000000000003000000000000000400000000000000");
	memcpy(record.data, "xyz", 3);
	log_record_seal(&record.head);
	assert_bytes("a record of the log", &record, sizeof(record),
				 "abcc2a19030000000200000000000000030000000000000004000000000000000500000000000000"
				 "060000000200000078797a0000000000");
}

static char dir[100];

/* Files of a later version: the error names both versions and no damage */
static void
newer_file(const char *suffix)
{
	static const uint32_t version_and_crc[] = {7, 12345};
	struct log_options opt = {.segment_bytes = 8192,.cluster = CLUSTER};
	struct log_error error;
	struct log_store *ls;
	DIR		   *d;
	const struct dirent *entry;
	char		path[512] = "";
	int			fd;

	remove_tree(dir);
	ls = log_open(dir, &opt, 0, 0, "c", 1, &error);
	assert_non_null(ls);
	log_close(ls);
	d = opendir(dir);
	assert_non_null(d);
	while ((entry = readdir(d)) != NULL)
	{
		size_t		len = strlen(entry->d_name);

		if (len >= strlen(suffix) && strcmp(entry->d_name + len - strlen(suffix), suffix) == 0)
			snprintf(path, sizeof(path), "%s/%s", dir, entry->d_name);
	}
	closedir(d);
	fd = open(path, O_WRONLY);
	assert_true(fd >= 0);
	assert_int_equal(pwrite(fd, version_and_crc, sizeof(version_and_crc), 8), sizeof(version_and_crc));
	close(fd);
	assert_null(log_open(dir, &opt, 0, 0, NULL, 0, &error));
	assert_int_equal(error.status, LOG_NEWER);
	assert_non_null(strstr(error.message, "written by version 7"));
	assert_non_null(strstr(error.message, "reads up to 1"));
	assert_non_null(strstr(error.message, strrchr(path, '/') + 1));
	remove_tree(dir);
}

static void
test_newer_files(void **state)
{
	name_test_dir(dir, sizeof(dir), "test_formats");
	newer_file(".seg");
	newer_file(LOG_VOTE_NAME);
	newer_file(LOG_MARK_NAME);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_messages),
		cmocka_unit_test(test_all_messages),
		cmocka_unit_test(test_versions),
		cmocka_unit_test(test_entries),
		cmocka_unit_test(test_compressed_entries),
		cmocka_unit_test(test_entries_of_other_databases),
		cmocka_unit_test(test_extended_entries),
		cmocka_unit_test(test_members),
		cmocka_unit_test(test_log_files),
		cmocka_unit_test(test_newer_files),
	};

	return cmocka_run_group_tests_name("formats", tests, NULL, NULL);
}
