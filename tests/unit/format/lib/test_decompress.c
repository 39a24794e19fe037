/* Compressed bodies: each form, at its bound, cut, and with bytes behind it. */
#include "decompress/decompress.h"

#include "test.h"

#include <snappy-c.h>
#define ZLIB_CONST
#include <zlib.h>
#include <zstd.h>

enum {
    PLAIN_BYTES = 128 * 1024, /* whole steps of the unpacking */
    PACKED_MAX = 2 * PLAIN_BYTES
};

static const struct compression_case {
    enum compression_format packing;
    int window; /* of zlib */
} FORMS[] = {{COMPRESSION_GZIP, 31},
             {COMPRESSION_DEFLATE, 15},
             {COMPRESSION_DEFLATE, -15},
             {COMPRESSION_ZSTD, 0},
             {COMPRESSION_SNAPPY, 0}};

static uint8_t plain[PLAIN_BYTES];
static uint8_t packed[PACKED_MAX];

static size_t pack(const struct compression_case *form)
{
    size_t len = sizeof(packed);
    for (size_t i = 0; i < sizeof(plain); i++) {
        plain[i] = (uint8_t)(i % 251);
    }
    if (form->packing == COMPRESSION_ZSTD) {
        return ZSTD_compress(packed, len, plain, sizeof(plain), 1);
    }
    if (form->packing == COMPRESSION_SNAPPY) {
        assert_int_equal(snappy_compress((char *)plain, sizeof(plain), (char *)packed, &len), 0);
        return len;
    }
    z_stream stream = {
        .next_in = plain, .avail_in = sizeof(plain), .next_out = packed, .avail_out = PACKED_MAX};
    assert_int_equal(deflateInit2(&stream, 1, Z_DEFLATED, form->window, 8, 0), Z_OK);
    assert_int_equal(deflate(&stream, Z_FINISH), Z_STREAM_END);
    assert_int_equal(deflateEnd(&stream), Z_OK);
    return stream.total_out;
}

/* What is unpacked is `plain`, once or several times, up to max. */
static enum err unpack_to(const struct compression_case *form, size_t len, size_t max)
{
    struct buf to;
    buf_init(&to, max);
    enum err err = decompress(form->packing, bytes_of(packed, len), max, &to);
    for (size_t at = 0; err == ERR_OK && at < max; at += sizeof(plain)) {
        assert_int_equal(to.len, max);
        assert_memory_equal(to.data + at, plain, sizeof(plain));
    }
    buf_done(&to);
    return err;
}

static void the_bound_is_exact(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(FORMS) / sizeof(FORMS[0]); i++) {
        size_t len = pack(&FORMS[i]);
        assert_int_equal(unpack_to(&FORMS[i], len, PLAIN_BYTES), ERR_OK);
        assert_int_equal(unpack_to(&FORMS[i], len, PLAIN_BYTES - 1), ERR_TOO_LARGE);
    }
}

static void truncated_or_trailing_data_is_rejected(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(FORMS) / sizeof(FORMS[0]); i++) {
        size_t len = pack(&FORMS[i]);
        memset(packed + len, 'x', 8);
        assert_int_equal(unpack_to(&FORMS[i], 0, PACKED_MAX), ERR_BAD_INPUT);
        assert_int_equal(unpack_to(&FORMS[i], len - 1, PACKED_MAX), ERR_BAD_INPUT);
        assert_int_equal(unpack_to(&FORMS[i], len + 8, PACKED_MAX), ERR_BAD_INPUT);
    }
}

static void no_member_of_gzip_is_lost(void **state)
{
    (void)state;
    size_t len = pack(&FORMS[0]);
    memcpy(packed + len, packed, len);
    assert_int_equal(unpack_to(&FORMS[0], 2 * len, PACKED_MAX), ERR_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_bound_is_exact),
        cmocka_unit_test(truncated_or_trailing_data_is_rejected),
        cmocka_unit_test(no_member_of_gzip_is_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
