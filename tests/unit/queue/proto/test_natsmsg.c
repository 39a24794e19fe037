/* The text protocol of NATS: operations, their faults, and header blocks. */
#include "natsmsg/natsmsg.h"
#include "natsmsg/natsmsg_header.h"
#include "test.h"

static const struct natsmsg_limits LIMITS = {.line_max = 40, .payload_max = 30};

static void assert_bytes_are(struct bytes got, const char *want)
{
    if (!bytes_eq_str(got, want)) {
        fail_msg("\"%.*s\" is not \"%s\"", BYTES_PRINT(got), want);
    }
}

static void operations_are_read_whole_and_written_in_one_form(void **state)
{
    static const char *const cases[][2] = {
        {"PUB a.b 2\r\nhi\r\n", NULL},
        {"PUB a.long.subject to.me 0\r\n\r\n", NULL},
        {"pUb\t a  b \t04 \n\r\n\r\n\r\n", "PUB a b 4\r\n\r\n\r\n\r\n"},
        {"PUB \xc3\xa4\x01z 1\r\nx\r\n", NULL},
        {"HPUB a r 12 14\r\nNATS/1.0\r\n\r\nhi\r\n", NULL},
        {"HPUB a 0 2\r\nhi\r\n", "PUB a 2\r\nhi\r\n"},
        {"MSG a 7  2\r\nhi\r\n", "MSG a 7 2\r\nhi\r\n"},
        {"HMSG a 7 r 12 12\r\nNATS/1.0\r\n\r\n\r\n", NULL},
        {"SUB a.* 1\r\n", NULL},
        {"sub a.> workers x\n", "SUB a.> workers x\r\n"},
        {"UNSUB 1 25\r\n", NULL},
        {"UNSUB 1 many\r\n", "UNSUB 1\r\n"},
        {"CONNECT{\"name\": \"a b\"} \r\n", "CONNECT {\"name\": \"a b\"}\r\n"},
        {"INFO {}\r\n", NULL},
        {"ping and more\r\n", "PING\r\n"},
        {"PONG\r\n", NULL},
        {"+OK\r\n", NULL},
        {"-ERR 'Stale Connection'\r\n", NULL},
    };
    struct natsmsg_op op;
    struct buf out;
    size_t size = 0;
    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct bytes text = bytes_of_str(cases[i][0]);
        for (size_t len = 0; len < text.len; len++) {
            assert_int_equal(natsmsg_parse(bytes_of(text.data, len), &LIMITS, &op, &size),
                             NATSMSG_MORE);
            assert_int_equal(size, len > bytes_find(text, '\n') ? text.len : 0);
        }
        assert_int_equal(natsmsg_parse(text, &LIMITS, &op, &size), NATSMSG_WHOLE);
        assert_int_equal(size, text.len);
        buf_init(&out, 1000);
        struct writer w = writer_of(&out);
        natsmsg_write(&w, &op);
        assert_bytes_are(buf_bytes(&out), cases[i][cases[i][1] == NULL ? 0 : 1]);
        buf_done(&out);
    }
}

static void each_protocol_error_is_reported_as_early_as_possible(void **state)
{
    static const struct {
        const char *text;
        enum natsmsg_parse_result result;
    } cases[] = {
        {"G", NATSMSG_UNKNOWN},
        {"\r", NATSMSG_UNKNOWN},
        {"PUBL", NATSMSG_UNKNOWN},
        {"PUB a 1\r\nxy", NATSMSG_UNKNOWN},
        {"PUB a 1\r\nx\rx", NATSMSG_UNKNOWN},
        {"PUB a\r\n", NATSMSG_BAD_ARGUMENTS},
        {"PUB a b c 1\r\n", NATSMSG_BAD_ARGUMENTS},
        {"HMSG a b c d e f 1 1\r\n", NATSMSG_BAD_ARGUMENTS},
        {"PUB a -1\r\n", NATSMSG_BAD_ARGUMENTS},
        {"PUB a 18446744073709551617\r\n", NATSMSG_BAD_ARGUMENTS},
        {"HPUB a 3 2\r\n", NATSMSG_BAD_ARGUMENTS},
        {"SUB a\r\n", NATSMSG_BAD_ARGUMENTS},
        {"UNSUB \r\n", NATSMSG_BAD_ARGUMENTS},
        {"PUB a 31\r\n", NATSMSG_LARGE_PAYLOAD},
        {"SUB 012345678901234567890123456789012345678 1\r", NATSMSG_LONG_LINE},
        {"SUB 01234567890123456789012345678901234567 1\r\n", NATSMSG_WHOLE},
    };
    struct natsmsg_op op;
    size_t size = 0;
    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct bytes text = bytes_of_str(cases[i].text);
        assert_int_equal(natsmsg_parse(text, &LIMITS, &op, &size), cases[i].result);
        text.len--;
        assert_int_equal(natsmsg_parse(text, &LIMITS, &op, &size), NATSMSG_MORE);
    }
}

static void a_block_gives_its_status_and_its_fields(void **state)
{
    const struct bytes block = BYTES_LITERAL("NATS/1.0 409 No: more \r\nA:1\r\nno field\r\n"
                                             "a:  2: 3 \r\nA: 4\r\nEmpty:\r\n\r\nB: data\r\n");
    struct bytes value;
    (void)state;
    assert_int_equal(natsmsg_header_status(block, &value), 409);
    assert_bytes_are(value, "No: more");
    assert_int_equal(natsmsg_header_status(NATSMSG_NO_RESPONDERS, NULL), 503);
    assert_int_equal(natsmsg_header_status(BYTES_LITERAL("NATS/1.0\r\n404: x\r\n\r\n"), NULL), 0);
    assert_int_equal(natsmsg_header_status(BYTES_LITERAL("NATS/1.0 4040\r\n\r\n"), NULL), 0);
    assert_int_equal(natsmsg_header_status((struct bytes){0}, NULL), 0);
    assert_true(natsmsg_find_field(block, BYTES_LITERAL("A"), &value));
    assert_bytes_are(value, "1");
    assert_true(natsmsg_find_field(block, BYTES_LITERAL("a"), &value));
    assert_bytes_are(value, "2: 3");
    assert_true(natsmsg_find_field(block, BYTES_LITERAL("Empty"), &value));
    assert_int_equal(value.len, 0);
    assert_false(natsmsg_find_field(block, BYTES_LITERAL("B"), &value));
    assert_false(natsmsg_find_field(block, BYTES_LITERAL("NATS/1.0 409 No"), &value));
    assert_false(natsmsg_find_field((struct bytes){0}, BYTES_LITERAL("A"), &value));
}

static void no_text_makes_a_line_of_its_own_in_a_block(void **state)
{
    struct buf out;
    (void)state;
    buf_init(&out, 1000);
    struct writer w = writer_of(&out);
    natsmsg_header_begin(&w, 408, "Request\nTimeout");
    natsmsg_header_write_field(&w, BYTES_LITERAL("A"), BYTES_LITERAL("1\r\nB: 2"));
    natsmsg_header_write_number(&w, BYTES_LITERAL("N"), 12);
    natsmsg_header_copy(&w, BYTES_LITERAL("NATS/1.0\r\nNats-X: 1\r\nC:3\r\n\r\n"),
                        BYTES_LITERAL("Nats-"));
    natsmsg_header_end(&w);
    assert_bytes_are(buf_bytes(&out),
                     "NATS/1.0 408 Request Timeout\r\nA: 1  B: 2\r\nN: 12\r\nC: 3\r\n\r\n");
    buf_done(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(operations_are_read_whole_and_written_in_one_form),
        cmocka_unit_test(each_protocol_error_is_reported_as_early_as_possible),
        cmocka_unit_test(a_block_gives_its_status_and_its_fields),
        cmocka_unit_test(no_text_makes_a_line_of_its_own_in_a_block),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
