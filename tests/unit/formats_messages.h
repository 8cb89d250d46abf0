/* Frames of all released layouts, for test_formats.c: name, message, bytes */
{"PREVOTE of version 1", {.version = 1, .type = RAFT_MSG_PREVOTE,
		RAFT(.term = 0x11, .last_index = 0x12, .last_term = 0x13, .transfer = true)},
	 "4d4d01010203000001020304050607081900000044e46a6b110000000000000012000000000000001300000000000000"
	 "01"},
{"PREVOTE_REPLY of version 1", {.version = 1, .type = RAFT_MSG_PREVOTE_REPLY,
		RAFT(.term = 0x11, .granted = true)},
	 "4d4d0102020300000102030405060708090000004ee1cc20110000000000000001"},
{"VOTE of version 1", {.version = 1, .type = RAFT_MSG_VOTE,
		RAFT(.term = 0x11, .last_index = 0x12, .last_term = 0x13, .transfer = true)},
	 "4d4d01030203000001020304050607081900000098274aeb110000000000000012000000000000001300000000000000"
	 "01"},
{"VOTE_REPLY of version 1", {.version = 1, .type = RAFT_MSG_VOTE_REPLY,
		RAFT(.term = 0x11, .granted = true)},
	 "4d4d0104020300000102030405060708090000007867575d110000000000000001"},
{"APPEND of version 1", {.version = 1, .type = RAFT_MSG_APPEND,
		RAFT(.term = 0x11, .prev_index = 0x12, .prev_term = 0x13, .commit = 0x14, .round = 0x15,
							 .entries = (struct raft_entry *) entries, .n_entries = 2)},
	 "4d4d01050203000001020304050607084a000000c2b8fc17110000000000000012000000000000001300000000000000"
	 "140000000000000015000000000000000200000005000000000000000203000000616263060000000000000001010000"
	 "0064"},
{"APPEND_REPLY of version 1", {.version = 1, .type = RAFT_MSG_APPEND_REPLY,
		RAFT(.term = 0x11, .round = 0x12, .success = true, .match = 0x13, .hint = 0x14)},
	 "4d4d0106020300000102030405060708210000000181f71a110000000000000012000000000000000113000000000000"
	 "001400000000000000"},
{"TIMEOUT_NOW of version 1", {.version = 1, .type = RAFT_MSG_TIMEOUT_NOW,
		RAFT(.term = 0x11)},
	 "4d4d0107020300000102030405060708080000003ef85ef31100000000000000"},
{"REBUILD of version 1", {.version = 1, .type = RAFT_MSG_REBUILD,
		RAFT(.term = 0x11, .first_index = 0x12)},
	 "4d4d010802030000010203040506070810000000eb2a039011000000000000001200000000000000"},
{"PROPOSE of version 1", {.version = 1, .type = WIRE_PROPOSE,
		.u.propose = {.term = 0x11, .epoch = 0x12, .seq = 0x13, .acked_seq = 0x14, .len = 3, .data = "xyz"}},
	 "4d4d01200203000001020304050607082300000030323349110000000000000012000000130000000000000014000000"
	 "000000000300000078797a"},
{"PROPOSE_ACK of version 1", {.version = 1, .type = WIRE_PROPOSE_ACK,
		.u.propose_ack = {.term = 0x11, .epoch = 0x12, .seq = 0x13, .n_rejects = 1,
					 .reject = {{.seq = 0x14, .reason = 3, .index = 0x15, .hash = 0x16}}}},
	 "4d4d012102030000010203040506070831000000026ba1d9110000000000000012000000130000000000000001000000"
	 "14000000000000000315000000000000001600000000000000"},
{"READ of version 1", {.version = 1, .type = WIRE_READ,
		.u.read = {.term = 0x11, .ctx = 0x12}},
	 "4d4d01220203000001020304050607081000000096de040d11000000000000001200000000000000"},
{"READ_REPLY of version 1", {.version = 1, .type = WIRE_READ_REPLY,
		.u.read = {.term = 0x11, .ctx = 0x12, .ok = true, .index = 0x13}},
	 "4d4d012302030000010203040506070819000000b0e9e6f3110000000000000012000000000000000113000000000000"
	 "00"},
{"HELLO of version 1", {.version = 1, .type = WIRE_HELLO,
		.u.hello = {.epoch = 0x11, .server_version = 0x12, .product_version = 0x13}},
	 "4d4d01250203000001020304050607080c00000085e3a2e7110000001200000013000000"},
{"FENCE of version 1", {.version = 1, .type = WIRE_FENCE,
		.u.fence = {.term = 0x11, .holder = 0x12, .ctx = 0x13, .timeout_ms = 0x14, .n_keys = 2, .key = {0x15, 0x16}}},
	 "4d4d01260203000001020304050607083000000014479f81110000000000000012000000000000001300000000000000"
	 "140000000200000015000000000000001600000000000000"},
{"FENCE_REPLY of version 1", {.version = 1, .type = WIRE_FENCE_REPLY,
		.u.fence_reply = {.term = 0x11, .ctx = 0x12, .ok = true, .index = 0x13}},
	 "4d4d012702030000010203040506070819000000f9184bf6110000000000000012000000000000000113000000000000"
	 "00"},
{"STATUS of version 1", {.version = 1, .type = WIRE_STATUS,
		.u.status = {.state = 0x11, .service = 0x12, .epoch = 0x13, .applied = 0x14, .durable_applied = 0x15,
					 .log_first = 0x16, .log_last = 0x17, .needed_seen = 0x18, .log_bytes = 0x19,
					 .server_version = 0x1a, .product_version = 0x1b, .apply_lag_us = 0x1c, .writer = true,
					 .early = 0x1d, .figures = {0x1e, 0x1f, 0x20, 0x21, 0x22, 0x23, 0x24, 3}, .problem = "full"}},
	 "4d4d01240203000001020304050607086f000000ab63c0c8111213000000140000000000000015000000000000001600"
	 "0000000000001700000000000000180000000000000019000000000000001a0000001b0000001c00000000000000011d"
	 "000000000000001e000000000000001f0000000000000020000000000000002100000000000000"},
{"STATUS of version 2", {.version = 2, .type = WIRE_STATUS,
		.u.status = {.state = 0x11, .service = 0x12, .epoch = 0x13, .applied = 0x14, .durable_applied = 0x15,
					 .log_first = 0x16, .log_last = 0x17, .needed_seen = 0x18, .log_bytes = 0x19,
					 .server_version = 0x1a, .product_version = 0x1b, .apply_lag_us = 0x1c, .writer = true,
					 .early = 0x1d, .figures = {0x1e, 0x1f, 0x20, 0x21, 0x22, 0x23, 0x24, 3}, .problem = "full"}},
	 "4d4d022402030000010203040506070874000000580fe18f111213000000140000000000000015000000000000001600"
	 "0000000000001700000000000000180000000000000019000000000000001a0000001b0000001c00000000000000011d"
	 "000000000000001e000000000000001f00000000000000200000000000000021000000000000000466756c6c"},
{"PREVOTE_REPLY of version 6", {.version = 6, .type = RAFT_MSG_PREVOTE_REPLY,
		RAFT(.term = 0x11, .granted = true, .commit = 0x12, .commit_term = 0x13)},
	 "4d4d060202030000010203040506070819000000adff9c7911000000000000000112000000000000001300000000000000"},
{"VOTE_REPLY of version 6", {.version = 6, .type = RAFT_MSG_VOTE_REPLY,
		RAFT(.term = 0x11, .granted = true, .commit = 0x12, .commit_term = 0x13)},
	 "4d4d06040203000001020304050607081900000038cd11fc11000000000000000112000000000000001300000000000000"},
{"STATUS of version 6", {.version = 6, .type = WIRE_STATUS,
		.u.status = {.state = 0x11, .service = 0x12, .epoch = 0x13, .applied = 0x14, .durable_applied = 0x15,
					 .log_first = 0x16, .log_last = 0x17, .needed_seen = 0x18, .log_bytes = 0x19,
					 .server_version = 0x1a, .product_version = 0x1b, .apply_lag_us = 0x1c, .writer = true,
					 .early = 0x1d, .problem = "full",
					 .figures = {0x1e, 0x1f, 0x20, 0x21, 0x22, 0x23, 0x24, 3, {0x25, 0x26, 0x27, 0x2a, true, 1, {{0x28, 0x29, 2}}}}}},
	 "4d4d0624020300000102030405060708ad0000002f0e1a70111213000000140000000000000015000000000000001600"
	 "0000000000001700000000000000180000000000000019000000000000001a0000001b0000001c00000000000000011d"
	 "000000000000001e000000000000001f00000000000000200000000000000021000000000000000466756c6c22000000"
	 "0000000023000000000000002400000003250000000000000026000000270000002a0101280000000000000029000000"
	 "0000000002"},
{"TRIAL of version 2", {.version = 2, .type = WIRE_TRIAL,
		.u.trial = {.what = 5, .txid = {.origin = 2, .epoch = 0x11, .number = 0x12}, .attempt = 0x13,
					.index = 0x14, .sqlstate = 0x15, .message = "no", .detail = "why"}},
	 "4d4d02280203000001020304050607082b00000067e16957050211000000120000000000000013000000140000000000"
	 "000015000000020000006e6f03000000776879"},
{"COMMIT_IF of version 3", {.version = 3, .type = RAFT_MSG_COMMIT_IF,
		RAFT(.term = 0x11, .commit = 0x12)},
	 "4d4d030902030000010203040506070810000000091b79e811000000000000001200000000000000"},
{"ROW_FENCE of version 4", {.version = 4, .type = WIRE_ROW_FENCE,
		.u.fence = {.term = 0x11, .holder = 0x12, .ctx = 0x13, .timeout_ms = 0x14, .n_keys = 2, .key = {0x15, 0x16}}},
	 "4d4d0429020300000102030405060708300000009ac3f2bc110000000000000012000000000000001300000000000000"
	 "140000000200000015000000000000001600000000000000"},
{"ROW_FENCE of version 5", {.version = 5, .type = WIRE_ROW_FENCE,
		.u.fence = {.term = 0x11, .holder = 0x12, .ctx = 0x13, .timeout_ms = 0x14, .n_keys = 2, .key = {0x15, 0x16},
			.mode = CERT_SHARE}},
	 "4d4d052902030000010203040506070831000000906dbd3a110000000000000012000000000000001300000000000000"
	 "14000000020000001500000000000000160000000000000001"},
