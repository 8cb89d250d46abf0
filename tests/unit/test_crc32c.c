/*-------------------------------------------------------------------------
 *
 * test_crc32c.c
 *		CRC-32C against the published vectors and against long division.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/crc32c.h"

#define POLYNOMIAL	0x82f63b78	/* 0x1edc6f41 reflected */

/* By the definition, a bit at a time */
static uint32_t
slow_crc(uint32_t crc, const uint8_t *p, size_t len)
{
	crc = ~crc;
	for (size_t i = 0; i < len; i++)
	{
		crc ^= p[i];
		for (int bit = 0; bit < 8; bit++)
			crc = crc >> 1 ^ (crc & 1 ? POLYNOMIAL : 0);
	}
	return ~crc;
}

static void
check_vector(const uint8_t *p, size_t len, uint32_t expected)
{
	assert_int_equal(crc32c(0, p, len), expected);
	assert_int_equal(slow_crc(0, p, len), expected);
}

/* RFC 3720 appendix B.4, and the check value of the catalogues */
static void
test_vectors(void **state)
{
	uint8_t		buf[48];
	static const uint8_t read_pdu[48] = {
		0x01, 0xc0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
		0x14, 0, 0, 0, 0, 0, 0x04, 0, 0, 0, 0, 0x14, 0, 0, 0, 0x18,
		0x28, 0, 0, 0, 0, 0, 0, 0, 0x02, 0, 0, 0, 0, 0, 0, 0
	};

	memset(buf, 0, sizeof(buf));
	check_vector(buf, 32, 0x8a9136aa);
	memset(buf, 0xff, sizeof(buf));
	check_vector(buf, 32, 0x62a8ab43);
	for (int i = 0; i < 32; i++)
		buf[i] = (uint8_t) i;
	check_vector(buf, 32, 0x46dd794e);
	for (int i = 0; i < 32; i++)
		buf[i] = (uint8_t) (31 - i);
	check_vector(buf, 32, 0x113fdb5c);
	check_vector(read_pdu, sizeof(read_pdu), 0xd9963a56);
	check_vector((const uint8_t *) "123456789", 9, 0xe3069283);
	check_vector(buf, 0, 0);
}

/* Every length and alignment, in exact buffers so that an overread shows */
static void
test_lengths(void **state)
{
	for (size_t len = 0; len < 100; len++)
	{
		for (size_t offset = 0; offset < 8; offset++)
		{
			uint8_t    *block = malloc(offset + len + 1);
			uint8_t    *p = block + offset + 1;
			uint32_t	start = (uint32_t) (len * 2654435761u + offset);
			uint32_t	expected;

			assert_non_null(block);
			for (size_t i = 0; i < len; i++)
				p[i] = (uint8_t) (i * 167 + len * 31 + offset);
			expected = slow_crc(start, p, len);
			assert_int_equal(crc32c(start, p, len), expected);
			free(block);
		}
	}
}

static void
test_pieces(void **state)
{
	uint8_t		buf[300];
	uint32_t	whole;

	for (size_t i = 0; i < sizeof(buf); i++)
		buf[i] = (uint8_t) (i * i + 7);
	whole = slow_crc(0, buf, sizeof(buf));
	for (size_t cut = 0; cut <= sizeof(buf); cut++)
	{
		assert_int_equal(crc32c(crc32c(0, buf, cut), buf + cut, sizeof(buf) - cut), whole);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_vectors),
		cmocka_unit_test(test_lengths),
		cmocka_unit_test(test_pieces),
	};

	return cmocka_run_group_tests_name("crc32c", tests, NULL, NULL);
}
