/* Tests of proto/request_pack: the lines of the access log, and their binary form. */
#include "request_pack/request_pack.h"

#include "mem/mem.h"
#include "rnd/rnd.h"
#include "test.h"

enum {
    ENTRIES = 2000
};

static uint8_t line_buffer[REQUEST_LINE_BYTES_MAX];

static void assert_line(const struct request_entry *entry, const char *expected)
{
    line_buffer[request_line_render(entry, line_buffer).len] = '\0';
    assert_string_equal((const char *)line_buffer, expected);
    assert_int_equal(request_line_json_size(entry), strlen(expected));
}

static void lines_have_the_released_format(void **state)
{
    (void)state;
    assert_line(
        &(struct request_entry){.time_ms = 0},
        "{\"time\":\"1970-01-01T00:00:00.000Z\",\"request_id\":\"\",\"trace_id\":\"\","
        "\"span_id\":\"\",\"sampled\":false,\"client\":\"\",\"method\":\"\",\"host\":\"\","
        "\"path\":\"\",\"status\":0,\"reason\":\"\",\"route\":\"\",\"service\":\"\","
        "\"endpoint\":\"\",\"attempts\":0,\"duration_us\":0,\"first_byte_us\":0,\"upstream_us\":0,"
        "\"bytes_in\":0,\"bytes_out\":0}");
    static const char *const texts[REQUEST_TEXTS] = {
        "r-1", "::1", "GET", "shop", "/a\\\"", "timeout", "u7", "r", "s", "[::1]:80", "open"};
    struct request_entry entry = {.time_ms = 1700000000123,
                                  .numbers = {504, 4, 2, 99999, 10000, 9999, 100, UINT64_MAX},
                                  .flags = REQUEST_HAS_TRACE | REQUEST_HAS_PARENT |
                                           REQUEST_IS_SAMPLED | REQUEST_HAS_GRPC_STATUS};
    for (size_t i = 0; i < REQUEST_TEXTS; i++) {
        entry.texts[i] = bytes_of_str(texts[i]);
    }
    request_id_from_hex("4bf92f3577b34da6a3ce929d0e0e4736", sizeof(entry.trace_id), entry.trace_id);
    request_id_from_hex("0123456789abcdef", sizeof(entry.span_id), entry.span_id);
    request_id_from_hex("00f067aa0ba902b7", sizeof(entry.parent_id), entry.parent_id);
    assert_memory_equal(entry.span_id, "\x01\x23\x45\x67\x89\xab\xcd\xef", sizeof(entry.span_id));
    assert_line(&entry,
                "{\"time\":\"2023-11-14T22:13:20.123Z\",\"request_id\":\"r-1\","
                "\"trace_id\":\"4bf92f3577b34da6a3ce929d0e0e4736\","
                "\"span_id\":\"0123456789abcdef\",\"parent_id\":\"00f067aa0ba902b7\","
                "\"sampled\":true,\"client\":\"::1\",\"method\":\"GET\",\"host\":\"shop\","
                "\"path\":\"/a\\\"\",\"status\":504,\"grpc_status\":4,\"reason\":\"timeout\","
                "\"subject\":\"u7\",\"route\":\"r\",\"service\":\"s\",\"endpoint\":\"[::1]:80\","
                "\"attempts\":2,\"breaker\":\"open\",\"duration_us\":99999,"
                "\"first_byte_us\":10000,\"upstream_us\":9999,\"bytes_in\":100,"
                "\"bytes_out\":18446744073709551615}");
}

/* The first 600 entries have the same time, which is more than one pack holds. */
static struct request_entry random_entry(struct rnd *rnd, size_t number)
{
    static const char *const texts[] = {"",         "a",         "b",         "12345678",
                                        "12345679", "123456789", "x23456789", "/orders/17/items/4"};
    struct request_entry entry = {.time_ms = number < 600 ? 1 : number / 7,
                                  .flags = (unsigned)rnd_below(rnd, 32)};
    entry.flags |= (entry.flags & REQUEST_ID_IS_TRACE_ID) != 0 ? REQUEST_HAS_TRACE : 0u;
    for (size_t i = 0; i < REQUEST_TEXTS; i++) {
        entry.texts[i] = bytes_of_str(texts[rnd_below(rnd, COUNT_OF(texts))]);
    }
    for (size_t i = 0; i < REQUEST_NUMBERS; i++) {
        const uint64_t shift = rnd_below(rnd, 64);
        entry.numbers[i] = rnd_u64(rnd) >> shift;
    }
    put_u64(entry.trace_id + rnd_below(rnd, 9), UINT64_C(0x0123456789abcdef) * number);
    put_u64(entry.span_id, rnd_u64(rnd));
    put_u64(entry.parent_id, rnd_u64(rnd));
    return entry;
}

static void packs_give_back_the_lines_of_their_entries(void **state)
{
    (void)state;
    static uint8_t expected[REQUEST_LINE_BYTES_MAX];
    uint8_t *stored = mem_alloc_array(ENTRIES, 512);
    struct access_log_pack_writer packer = request_packer_at(stored);
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (size_t i = 0; i < ENTRIES; i++) {
        const struct request_entry entry = random_entry(&rnd, i);
        request_packer_add(&packer, &entry);
    }
    rnd_init(&rnd, 1);
    size_t count = 0;
    struct bytes packs = bytes_of(stored, (size_t)(packer.end - stored));
    for (struct request_pack pack; request_pack_next(&packs, &pack);) {
        assert_true(count > 0 || pack.count == REQUEST_PACK_ENTRIES_MAX);
        size_t line_bytes = 0;
        struct request_cursor cursor;
        for (request_cursor_init(&cursor, &pack); request_cursor_next(&cursor); count++) {
            const struct request_entry entry = random_entry(&rnd, count);
            const struct bytes line = request_line_render(&cursor.entry, line_buffer);
            assert_true(bytes_eq(line, request_line_render(&entry, expected)));
            line_bytes += line.len;
        }
        assert_true(request_cursor_is_at_end(&cursor));
        assert_int_equal(line_bytes, pack.line_bytes);
    }
    assert_int_equal(count, ENTRIES);
    assert_int_equal(packs.len, 0);
    mem_free(stored);
}

static void a_repeated_text_is_stored_once_and_a_truncated_pack_is_rejected(void **state)
{
    (void)state;
    uint8_t stored[256];
    const struct request_entry entry = {.texts[REQUEST_PATH] = BYTES_LITERAL("/orders"),
                                        .flags = REQUEST_HAS_TRACE};
    struct access_log_pack_writer packer = request_packer_at(stored);
    request_packer_add(&packer, &entry);
    const uint8_t *second = packer.end;
    request_packer_add(&packer, &entry);
    assert_int_equal(packer.end - second, 2 + 24 + REQUEST_NUMBERS);
    for (size_t size = 0; size < (size_t)(packer.end - stored); size++) {
        put_u32(stored, (uint32_t)size);
        struct bytes packs = bytes_of(stored, size);
        struct request_pack pack;
        if (request_pack_next(&packs, &pack)) {
            struct request_cursor cursor;
            request_cursor_init(&cursor, &pack);
            assert_false(request_cursor_next(&cursor) && request_cursor_next(&cursor));
            assert_false(request_cursor_is_at_end(&cursor));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_have_the_released_format),
        cmocka_unit_test(packs_give_back_the_lines_of_their_entries),
        cmocka_unit_test(a_repeated_text_is_stored_once_and_a_truncated_pack_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
