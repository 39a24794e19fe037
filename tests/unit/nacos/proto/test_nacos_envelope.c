/* Tests the envelope of Nacos's gRPC messages. */
#include "test.h"

#include "nacos_envelope/nacos_envelope.h"

/* The type "T", the header accessToken=s, the client's address and the body "{}". */
#define MESSAGE                                                                                    \
    "\x12\x18\x1a\x01T\x3a\x10\x0a\x0b"                                                            \
    "accessToken\x12\x01s\x42\x01x\x1a\x04\x12\x02{}"

static void type_headers_and_body_are_read(void **state)
{
    (void)state;
    struct nacos_envelope envelope;
    struct err_note note;
    assert_int_equal(nacos_envelope_read(BYTES_LITERAL(MESSAGE), &envelope, &note), ERR_OK);
    assert_true(bytes_eq_str(envelope.type, "T") && bytes_eq_str(envelope.body, "{}"));
    assert_true(bytes_eq_str(nacos_envelope_header(&envelope, BYTES_LITERAL("ACCESSTOKEN")), "s"));
    assert_null(nacos_envelope_header(&envelope, BYTES_LITERAL("access")).data);
}

static void a_truncated_or_untyped_message_is_rejected(void **state)
{
    (void)state;
    struct nacos_envelope envelope;
    struct err_note note;
    assert_int_equal(nacos_envelope_read(bytes_of(MESSAGE, sizeof(MESSAGE) - 2), &envelope, &note),
                     ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "protobuf"));
    assert_int_equal(nacos_envelope_read(BYTES_LITERAL("\x1a\x04\x12\x02{}"), &envelope, &note),
                     ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "no type"));
}

static void bodies_round_trip_where_their_length_needs_another_byte(void **state)
{
    (void)state;
    static const uint8_t body[20000];
    static const size_t sizes[] = {0, 125, 126, 127, 128, 16380, 16381, 16383, 16384};
    struct buf message;
    buf_init(&message, 2 * sizeof(body));
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        struct nacos_envelope envelope;
        struct err_note note;
        struct writer to = writer_of_cleared_buf(&message);
        nacos_envelope_write(&to, BYTES_LITERAL("T"), bytes_of(body, sizes[i]));
        assert_int_equal(nacos_envelope_read(buf_bytes(&message), &envelope, &note), ERR_OK);
        assert_int_equal(envelope.body.len, sizes[i]);
    }
    buf_done(&message);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(type_headers_and_body_are_read),
        cmocka_unit_test(a_truncated_or_untyped_message_is_rejected),
        cmocka_unit_test(bodies_round_trip_where_their_length_needs_another_byte),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
