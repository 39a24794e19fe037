/* WebSocket's frames. The masked "Hello" and the long heads are RFC 6455's, section 5.7. */
#include "websocket/websocket.h"

#include "test.h"

#define NO_MASK "\0\0\0\0"

static enum err read_all(struct websocket_reader *reader, struct bytes input, const char *wanted)
{
    struct buf plain;
    buf_init(&plain, input.len + 1);
    enum err err = websocket_read(reader, input, &plain);
    assert_true(bytes_eq_str(buf_bytes(&plain), wanted));
    buf_done(&plain);
    return err;
}

static void unmasking_continues_across_split_input(void **state)
{
    struct websocket_reader reader = {0};
    (void)state;
    assert_int_equal(read_all(&reader, BYTES_LITERAL("\x81\x85\x37\xfa"), ""), ERR_OK);
    assert_int_equal(read_all(&reader, BYTES_LITERAL("\x21\x3d\x7f\x9f\x4d"), "Hel"), ERR_OK);
    assert_int_equal(read_all(&reader, BYTES_LITERAL("\x51\x58"), "lo"), ERR_OK);
}

static void control_frames_come_between_the_parts_of_a_message(void **state)
{
    struct websocket_reader reader = {0};
    struct bytes input = BYTES_LITERAL("\x02\x82" NO_MASK "PI"
                                       "\x89\x81" NO_MASK "x"
                                       "\x8a\x82" NO_MASK "yy"
                                       "\x80\xfe\0\2" NO_MASK "NG"
                                       "\x88\x80" NO_MASK "\x82\x81" NO_MASK "!");
    (void)state;
    assert_int_equal(read_all(&reader, input, "PING"), ERR_OK);
    assert_true(reader.is_pinged && reader.is_closed);
    assert_true(bytes_eq_str(bytes_of(reader.ping.data, reader.ping.len), "x"));
}

static void invalid_client_frames_are_rejected(void **state)
{
    const struct bytes wrong[] = {
        BYTES_LITERAL("\x82\x01"),                           /* not masked */
        BYTES_LITERAL("\xc2\x81"),                           /* compressed */
        BYTES_LITERAL("\x83\x80"),                           /* no such data */
        BYTES_LITERAL("\x8b\x80"),                           /* no such control */
        BYTES_LITERAL("\x09\x80"),                           /* a ping in parts */
        BYTES_LITERAL("\x89\xfe"),                           /* a long one */
        BYTES_LITERAL("\x80\x80"),                           /* goes on with nothing */
        BYTES_LITERAL("\x02\x80" NO_MASK "\x82\x80"),        /* begins inside of another */
        BYTES_LITERAL("\x82\xff\x80\0\0\0\0\0\0\0" NO_MASK), /* the highest bit */
    };
    (void)state;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        struct websocket_reader reader = {0};
        assert_int_equal(read_all(&reader, wrong[i], ""), ERR_BAD_INPUT);
    }
}

static void a_head_has_the_shortest_length(void **state)
{
    const struct {
        uint64_t len;
        struct bytes head;
    } rows[] = {{125, BYTES_LITERAL("\x82\x7d")},
                {126, BYTES_LITERAL("\x82\x7e\0\x7e")},
                {65535, BYTES_LITERAL("\x82\x7e\xff\xff")},
                {65536, BYTES_LITERAL("\x82\x7f\0\0\0\0\0\1\0\0")}};

    uint8_t head[WEBSOCKET_HEAD_MAX];
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        size_t len = websocket_write_head(WEBSOCKET_BINARY, rows[i].len, head);
        assert_true(bytes_eq(bytes_of(head, len), rows[i].head));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(unmasking_continues_across_split_input),
        cmocka_unit_test(control_frames_come_between_the_parts_of_a_message),
        cmocka_unit_test(invalid_client_frames_are_rejected),
        cmocka_unit_test(a_head_has_the_shortest_length),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
