/* Tests of base/text: what each form accepts, refuses, and gives. */
#include "text/real.h"
#include "text/text.h"

#include "rnd/rnd.h"
#include "test.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

enum {
    UNTOUCHED = 77
};

static void assert_parses(enum err (*parse)(struct bytes, uint64_t *), const char *text,
                          uint64_t expected)
{
    uint64_t value = UNTOUCHED;
    if (parse(bytes_of_str(text), &value) != ERR_OK || value != expected) {
        fail_msg("\"%s\" gave %ju", text, (uintmax_t)value);
    }
}

static void assert_refuses(enum err (*parse)(struct bytes, uint64_t *), const char *text,
                           enum err expected)
{
    uint64_t value = UNTOUCHED;
    enum err err = parse(bytes_of_str(text), &value);
    if (err != expected || value != UNTOUCHED) {
        fail_msg("\"%s\" gave %s and %ju", text, err_name(err), (uintmax_t)value);
    }
}

static void numbers_are_decimal_digits_only(void **state)
{
    (void)state;
    assert_parses(text_parse_u64, "0", 0);
    assert_parses(text_parse_u64, "007", 7);
    assert_parses(text_parse_u64, "18446744073709551615", UINT64_MAX);
    assert_refuses(text_parse_u64, "18446744073709551616", ERR_TOO_LARGE);
    assert_refuses(text_parse_u64, "99999999999999999999999", ERR_TOO_LARGE);
    static const char *const bad[] = {"",   " ",  "1 ",  " 1",  "+1",
                                      "-1", "1a", "0x1", "1.0", "99999999999999999999x"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_parse_u64, bad[i], ERR_BAD_INPUT);
    }
    uint64_t value;
    assert_int_equal(text_parse_u64((struct bytes){NULL, 0}, &value), ERR_BAD_INPUT);
}

static void durations_add_up_in_milliseconds(void **state)
{
    (void)state;
    assert_parses(text_parse_duration_ms, "0", 0);
    assert_parses(text_parse_duration_ms, "0s", 0);
    assert_parses(text_parse_duration_ms, "10s", 10000);
    assert_parses(text_parse_duration_ms, "1m30s", 90000);
    assert_parses(text_parse_duration_ms, "250ms", 250);
    assert_parses(text_parse_duration_ms, "1.5h", 5400000);
    assert_parses(text_parse_duration_ms, ".5s", 500);
    assert_parses(text_parse_duration_ms, "1.s", 1000);
    assert_parses(text_parse_duration_ms, "2h3m4s5ms", 7384005);
    assert_parses(text_parse_duration_ms, "0.000000000000000000000000001h", 0);
    assert_parses(text_parse_duration_ms, "0.3000000000000000000000000000s", 300);
    assert_parses(text_parse_duration_ms, "1s1s", 2000);
}

static void durations_under_a_millisecond_round_up(void **state)
{
    (void)state;
    assert_parses(text_parse_duration_ms, "1ns", 1);
    assert_parses(text_parse_duration_ms, "1us", 1);
    assert_parses(text_parse_duration_ms, "1000us", 1);
    assert_parses(text_parse_duration_ms, "1001\xc2\xb5s", 2);
    assert_parses(text_parse_duration_ms, "1001\xce\xbcs", 2);
    assert_parses(text_parse_duration_ms, "1.5ms", 2);
}

static void malformed_durations_are_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {"",
                                      "10",
                                      "s",
                                      "1x",
                                      "-1s",
                                      "+1s",
                                      "1s ",
                                      " 1s",
                                      ".s",
                                      "1.",
                                      ".",
                                      "00",
                                      "1S",
                                      "1d",
                                      "1.2.3s",
                                      "1s2",
                                      "1ms.",
                                      "1 s",
                                      "99999999999999999999999999999999x"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_parse_duration_ms, bad[i], ERR_BAD_INPUT);
    }
}

static void durations_end_at_292_years(void **state)
{
    (void)state;
    assert_parses(text_parse_duration_ms, "9223372036854775807ns", UINT64_C(9223372036855));
    assert_refuses(text_parse_duration_ms, "9223372036854775808ns", ERR_TOO_LARGE);
    assert_refuses(text_parse_duration_ms, "18446744073709551616ns", ERR_TOO_LARGE);
    assert_refuses(text_parse_duration_ms, "5124096h", ERR_TOO_LARGE);
    assert_refuses(text_parse_duration_ms, "2000000h2000000h2000000h", ERR_TOO_LARGE);
    assert_refuses(text_parse_duration_ms, "5124096hx", ERR_BAD_INPUT);
    assert_refuses(text_parse_duration_ms, "5124096h1", ERR_BAD_INPUT);
}

static void sizes_have_powers_of_1024(void **state)
{
    (void)state;

    static const struct {
        const char *text;
        uint64_t bytes;
    } good[] = {
        {"512", 512},
        {"1_000", 1000},
        {"512 B", 512},
        {"64KiB", 65536},
        {"64K", 65536},
        {"64Ki", 65536},
        {"1MiB", 1048576},
        {"10m", 10485760},
        {"10MB", 10485760},
        {"10 MiB", 10485760},
        {"1.5 kb", 1536},
        {"0.5G", UINT64_C(1) << 29},
        {"3G", UINT64_C(3) << 30},
        {"1T", UINT64_C(1) << 40},
        {"17179869183GiB", UINT64_C(17179869183) << 30},
        {"18446744073709551615", UINT64_MAX},
    };

    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_parses(text_read_size, good[i].text, good[i].bytes);
    }
    assert_refuses(text_read_size, "17179869184GiB", ERR_TOO_LARGE);
    assert_refuses(text_read_size, "18446744073709551616K", ERR_TOO_LARGE);
    static const char *const bad[] = {"",   "K",    "KiB",   "1KM",   "1 K 1",
                                      "-1", "1,5K", "1 000", "1_ 0K", "1K2"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_read_size, bad[i], ERR_BAD_INPUT);
    }
}

static void times_are_read_as_people_write_them(void **state)
{
    (void)state;

    static const struct {
        const char *text;
        uint64_t ms;
    } good[] = {
        {"5s", 5000},          {"5 s", 5000},           {"5S", 5000},     {"5 seconds", 5000},
        {"1 sec", 1000},       {"0.5s", 500},           {"250 ms", 250},  {"2min", 120000},
        {"1h 30min", 5400000}, {"1 h 30 min", 5400000}, {"1d", 86400000}, {"0", 0}};

    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        assert_parses(text_read_time_ms, good[i].text, good[i].ms);
    }
    static const char *const bad[] = {"", "5", "0.5", "5 s 3", "s", "5 parsecs", "1 0s", "5,5s"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_read_time_ms, bad[i], ERR_BAD_INPUT);
    }
}

static void a_share_has_a_percent_sign_or_a_point(void **state)
{
    (void)state;
    assert_parses(text_read_share, "20%", 200);
    assert_parses(text_read_share, "12.5 %", 125);
    assert_parses(text_read_share, "0.2", 200);
    assert_parses(text_read_share, ".05", 50);
    assert_parses(text_read_share, "1.0", 1000);
    assert_parses(text_read_share, "100%", 1000);
    assert_parses(text_read_share, "0", 0);
    static const char *const bad[] = {"", "1", "50", "101%", "1.1", "%", "20%%", "-5%"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_read_share, bad[i], ERR_BAD_INPUT);
    }
}

static void numbers_may_have_their_digits_in_groups(void **state)
{
    (void)state;
    assert_parses(text_read_count, "1000", 1000);
    assert_parses(text_read_count, "1_000_000", 1000000);
    static const char *const bad[] = {"", "_1", "1_", "1__0", "1,000", "1 000", "1.0", "+1"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_refuses(text_read_count, bad[i], ERR_BAD_INPUT);
    }
    assert_refuses(text_read_count, "1000000000000000000000000000000000000000", ERR_TOO_LARGE);
}

static void yes_and_no_have_many_names(void **state)
{
    (void)state;
    static const char *const yes[] = {"true", "True", "TRUE", "yes", "Yes", "on", "ON"};
    static const char *const no[] = {"false", "False", "no", "NO", "off", "Off"};
    for (size_t i = 0; i < sizeof(yes) / sizeof(yes[0]); i++) {
        bool on = false;
        assert_int_equal(text_read_flag(bytes_of_str(yes[i]), &on), ERR_OK);
        assert_true(on);
        assert_false(text_is_off(bytes_of_str(yes[i])));
    }
    for (size_t i = 0; i < sizeof(no) / sizeof(no[0]); i++) {
        assert_true(text_is_off(bytes_of_str(no[i])));
    }
    bool on = true;
    assert_int_equal(text_read_flag(BYTES_LITERAL("o"), &on), ERR_BAD_INPUT);
    assert_int_equal(text_read_flag(BYTES_LITERAL(""), &on), ERR_BAD_INPUT);
}

static void assert_reads(const char *text, const char *host, uint16_t port)
{
    char got[64];
    uint16_t got_port = 0;
    assert_int_equal(text_read_host_port(bytes_of_str(text), got, sizeof(got), &got_port), ERR_OK);
    assert_string_equal(got, host);
    assert_int_equal(got_port, port);
}

static void an_address_may_lack_its_host_or_be_a_url(void **state)
{
    (void)state;
    assert_reads("10.0.0.1:80", "10.0.0.1", 80);
    assert_reads(":8600", "", 8600);
    assert_reads("*:8600", "", 8600);
    assert_reads("http://shop.example:80/", "shop.example", 80);
    assert_reads("HTTP://[::1]:80", "::1", 80);
    char got[64];
    uint16_t port = 0;
    static const char *const bad[] = {"",  ":", "80", "http://", "http://a:1/b", "https://a:1",
                                      ":x"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(text_read_host_port(bytes_of_str(bad[i]), got, sizeof(got), &port),
                         ERR_BAD_INPUT);
    }
    assert_int_equal(text_read_host_port(BYTES_LITERAL(":65536"), got, sizeof(got), &port),
                     ERR_TOO_LARGE);
}

static void the_host_of_an_address_does_not_depend_on_a_port(void **state)
{
    (void)state;
    assert_true(bytes_eq_str(text_host_of(BYTES_LITERAL("shop:80")), "shop"));
    assert_true(bytes_eq_str(text_host_of(BYTES_LITERAL("shop")), "shop"));
    assert_true(bytes_eq_str(text_host_of(BYTES_LITERAL("[::1]:80")), "::1"));
    assert_true(bytes_eq_str(text_host_of(BYTES_LITERAL("[::1]")), "::1"));
}

static void lists_may_have_blanks_behind_their_commas(void **state)
{
    (void)state;
    struct bytes rest = BYTES_LITERAL("a, b ,,c");
    struct bytes item;
    static const char *const items[] = {"a", "b", "", "c"};
    for (size_t i = 0; i < 4; i++) {
        assert_true(text_next_item(&rest, &item));
        assert_true(bytes_eq_str(item, items[i]));
    }
    assert_false(text_next_item(&rest, &item));
    assert_true(text_same_name(BYTES_LITERAL("Try_Timeout"), BYTES_LITERAL("try-timeout")));
    assert_false(text_same_name(BYTES_LITERAL("try_time"), BYTES_LITERAL("try-timeout")));
}

/* ---- files as editors save them -------------------------------------------------------------- */

static void assert_utf8(struct bytes file, const char *expected)
{
    struct buf scratch;
    struct bytes text = {NULL, 0};
    struct text_place bad = {0, 0};
    buf_init(&scratch, 256);
    assert_int_equal(text_to_utf8(file, &scratch, &text, &bad), ERR_OK);
    assert_true(bytes_eq_str(text, expected));
    buf_done(&scratch);
}

static void every_way_to_save_a_text_is_one_text(void **state)
{
    (void)state;
    assert_utf8(BYTES_LITERAL("a\xc3\xa4\xf0\x9f\x9a\xa2"), "a\xc3\xa4\xf0\x9f\x9a\xa2");
    assert_utf8(BYTES_LITERAL("\xef\xbb\xbf"
                              "a"),
                "a");
    assert_utf8(BYTES_LITERAL("\xff\xfe"
                              "a\0\xe4\0\x3d\xd8\xa2\xde"),
                "a\xc3\xa4\xf0\x9f\x9a\xa2");
    assert_utf8(BYTES_LITERAL("\xfe\xff\0a\0\xe4\xd8\x3d\xde\xa2"), "a\xc3\xa4\xf0\x9f\x9a\xa2");
    assert_utf8(BYTES_LITERAL("a\0b\0"), "ab");
    assert_utf8(BYTES_LITERAL("\0a\0b"), "ab");
    assert_utf8(BYTES_LITERAL(""), "");
}

static void what_is_no_letter_is_refused_at_its_place(void **state)
{
    (void)state;
    const struct bytes bad[] = {
        BYTES_LITERAL("a\n\xc3\xa4\xe4 b"),       /* Latin-1 */
        BYTES_LITERAL("a\n\xc3\xa4\xc0\x80"),     /* too long a form */
        BYTES_LITERAL("a\n\xc3\xa4\xed\xa0\x80"), /* half a pair */
        BYTES_LITERAL("a\n\xc3\xa4\xf0\x9f\x9a"), /* cut */
        BYTES_LITERAL("a\n\xc3\xa4\0"),
        BYTES_LITERAL("\xff\xfe"
                      "a\0\n\0\xe4\0\x3d\xd8"), /* half a pair at the end */
        BYTES_LITERAL("\xff\xfe"
                      "a\0\n\0\xe4\0\xa2\xde"), /* the other half */
        BYTES_LITERAL("\xff\xfe"
                      "a\0\n\0\xe4\0b"),
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct buf scratch;
        struct bytes text = {NULL, 0};
        struct text_place place = {0, 0};
        buf_init(&scratch, 256);
        assert_int_equal(text_to_utf8(bad[i], &scratch, &text, &place), ERR_BAD_INPUT);
        assert_int_equal(place.line, 2);
        assert_int_equal(place.column, 2);
        buf_done(&scratch);
    }
}

static void assert_address(const char *text, const char *host, uint16_t port)
{
    char got[64] = "?";
    uint16_t got_port = UNTOUCHED;
    if (text_parse_host_port(bytes_of_str(text), got, sizeof(got), &got_port) != ERR_OK ||
        strcmp(got, host) != 0 || got_port != port) {
        fail_msg("\"%s\" gave %s and %u", text, got, (unsigned)got_port);
    }
}

static void assert_no_address(const char *text, size_t host_size, enum err expected)
{
    char got[64] = "?";
    uint16_t port = UNTOUCHED;
    enum err err = text_parse_host_port(bytes_of_str(text), got, host_size, &port);
    if (err != expected || strcmp(got, "?") != 0 || port != UNTOUCHED) {
        fail_msg("\"%s\" gave %s, %s and %u", text, err_name(err), got, (unsigned)port);
    }
}

static void addresses_are_split_at_their_port(void **state)
{
    (void)state;
    assert_address("localhost:8500", "localhost", 8500);
    assert_address("127.0.0.1:0", "127.0.0.1", 0);
    assert_address("a_b-c.example:65535", "a_b-c.example", 65535);
    assert_address("[::1]:80", "::1", 80);
    assert_address("[fe80::1%eth0]:80", "fe80::1%eth0", 80);
}

static void malformed_addresses_are_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {"",         ":80",     "host",      "host:",    "host:x",
                                      "host: 80", "::1:80",  "[::1]80",   "[::1",     "[]:80",
                                      "[::1]:",   "a b:80",  "a/b:80",    "host:+80", "[a]b:80",
                                      "host:80 ", "h\nt:80", "[::1]x:80", "h[:80",    "[a/b]:80"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_no_address(bad[i], 64, ERR_BAD_INPUT);
    }
    assert_no_address("host:65536", 64, ERR_TOO_LARGE);
    assert_no_address("host:80", 4, ERR_TOO_LARGE);
}

static void assert_coded(struct buf *b, enum err err, const char *expected)
{
    assert_int_equal(err, ERR_OK);
    if (!bytes_eq_str(buf_bytes(b), expected)) {
        fail_msg("got \"%.*s\" instead of \"%s\"", BYTES_PRINT(buf_bytes(b)), expected);
    }
    buf_clear(b);
}

static void percent_decoding_takes_escapes_and_perhaps_plus(void **state)
{
    (void)state;
    struct buf b;
    buf_init(&b, 100);
    assert_coded(&b, text_percent_decode(BYTES_LITERAL("a%20b%2Fc%2fd+e"), false, &b), "a b/c/d+e");
    assert_coded(&b, text_percent_decode(BYTES_LITERAL("a+b%2B"), true, &b), "a b+");
    assert_coded(&b, text_percent_decode((struct bytes){NULL, 0}, true, &b), "");
    assert_int_equal(text_percent_decode(BYTES_LITERAL("%00%ff"), false, &b), ERR_OK);
    assert_int_equal(b.len, 2);
    assert_memory_equal(b.data, "\x00\xff", 2);
    buf_done(&b);
}

static void bad_escapes_are_refused_and_append_nothing(void **state)
{
    (void)state;
    struct buf b;
    buf_init(&b, 100);
    static const char *const bad[] = {"%",   "ab%",   "%4",   "%zz", "%4g",
                                      "%g4", "abc%2", "%%41", "%+1"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(text_percent_decode(bytes_of_str(bad[i]), false, &b), ERR_BAD_INPUT);
        assert_int_equal(b.len, 0);
    }
    struct bytes cut = BYTES_LITERAL("a%41");
    cut.len = 3;
    assert_int_equal(text_percent_decode(cut, false, &b), ERR_BAD_INPUT);
    buf_done(&b);
}

static void percent_encoding_keeps_the_unreserved_and_the_named(void **state)
{
    (void)state;
    struct buf b;
    buf_init(&b, 100);
    assert_coded(&b, text_percent_encode(BYTES_LITERAL("aZ09-_.~"), "", &b), "aZ09-_.~");
    assert_coded(&b, text_percent_encode(BYTES_LITERAL("a/b c%\xff"), "", &b), "a%2Fb%20c%25%FF");
    assert_coded(&b, text_percent_encode(BYTES_LITERAL("a/b:c"), "/", &b), "a/b%3Ac");
    assert_coded(&b, text_percent_encode(bytes_of("\0", 1), "/", &b), "%00");
    buf_done(&b);
}

static void codings_fit_exactly_or_append_nothing(void **state)
{
    (void)state;
    struct buf b;
    buf_init(&b, 4);
    assert_coded(&b, text_percent_decode(BYTES_LITERAL("%41%42%43%44"), false, &b), "ABCD");
    assert_int_equal(text_percent_decode(BYTES_LITERAL("%41%42%43%44%45"), false, &b), ERR_FULL);
    assert_coded(&b, text_percent_encode(BYTES_LITERAL("/a"), "", &b), "%2Fa");
    assert_int_equal(text_percent_encode(BYTES_LITERAL("//"), "", &b), ERR_FULL);
    assert_coded(&b, text_base64_encode(BYTES_LITERAL("abc"), &b), "YWJj");
    assert_int_equal(text_base64_encode(BYTES_LITERAL("abcd"), &b), ERR_FULL);
    assert_coded(&b, text_base64_decode(BYTES_LITERAL("YWJjZA=="), &b), "abcd");
    assert_int_equal(text_base64_decode(BYTES_LITERAL("YWJjZGU="), &b), ERR_FULL);
    assert_int_equal(b.len, 0);
    buf_done(&b);
}

/* RFC 4648 section 10. */
static void base64_gives_the_published_texts(void **state)
{
    (void)state;
    static const char *const pairs[][2] = {{"", ""},
                                           {"f", "Zg=="},
                                           {"fo", "Zm8="},
                                           {"foo", "Zm9v"},
                                           {"foob", "Zm9vYg=="},
                                           {"fooba", "Zm9vYmE="},
                                           {"foobar", "Zm9vYmFy"},
                                           {"\xfb\xff", "+/8="}};
    struct buf b;
    buf_init(&b, 100);
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        assert_coded(&b, text_base64_encode(bytes_of_str(pairs[i][0]), &b), pairs[i][1]);
        assert_coded(&b, text_base64_decode(bytes_of_str(pairs[i][1]), &b), pairs[i][0]);
    }
    buf_done(&b);
}

static void base64_that_no_encoder_gives_is_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "Z",    "Zg",   "Zg=",   "Zm9",  "====", "=Zg=",     "Z===",
        "Zh==", "Zm9=", "Zm 8=", "Zm8-", "Zm_=", "Zg==Zg==", "Zm9v\n"};
    struct buf b;
    buf_init(&b, 100);
    assert_int_equal(buf_append(&b, BYTES_LITERAL("kept")), ERR_OK);
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (text_base64_decode(bytes_of_str(bad[i]), &b) != ERR_BAD_INPUT) {
            fail_msg("\"%s\" was accepted", bad[i]);
        }
        assert_true(bytes_eq_str(buf_bytes(&b), "kept"));
    }
    buf_done(&b);
}

static void random_bytes_survive_each_coding(void **state)
{
    (void)state;
    struct rnd rnd;
    rnd_init(&rnd, 3);
    struct buf coded;
    struct buf back;
    buf_init(&coded, 1000);
    buf_init(&back, 1000);
    for (int round = 0; round < 2000; round++) {
        uint8_t raw[50];
        size_t len = rnd_below(&rnd, sizeof(raw) + 1);
        for (size_t i = 0; i < len; i++) {
            raw[i] = (uint8_t)rnd_u64(&rnd);
        }
        assert_int_equal(text_base64_encode(bytes_of(raw, len), &coded), ERR_OK);
        assert_int_equal(text_base64_decode(buf_bytes(&coded), &back), ERR_OK);
        assert_true(bytes_eq(buf_bytes(&back), bytes_of(raw, len)));
        buf_clear(&coded);
        buf_clear(&back);
        assert_int_equal(text_percent_encode(bytes_of(raw, len), "/", &coded), ERR_OK);
        assert_int_equal(text_percent_decode(buf_bytes(&coded), true, &back), ERR_OK);
        assert_true(bytes_eq(buf_bytes(&back), bytes_of(raw, len)));
        buf_clear(&coded);
        buf_clear(&back);
    }
    buf_done(&coded);
    buf_done(&back);
}

static void decimal_has_no_leading_zeros(void **state)
{
    (void)state;
    char digits[TEXT_U64_MAX];
    assert_true(bytes_eq_str(text_u64(0, digits), "0"));
    assert_true(bytes_eq_str(text_u64(1090, digits), "1090"));
    assert_true(bytes_eq_str(text_u64(UINT64_MAX, digits), "18446744073709551615"));
}

static void hexadecimal_has_sixteen_digits(void **state)
{
    (void)state;
    char text[17];
    text_hex64(0, text);
    assert_string_equal(text, "0000000000000000");
    text_hex64(0x0123456789abcdef, text);
    assert_string_equal(text, "0123456789abcdef");
    text_hex64(UINT64_MAX, text);
    assert_string_equal(text, "ffffffffffffffff");
}

static void assert_utc(uint64_t unix_ms, const char *expected)
{
    char text[25];
    text_utc(unix_ms, text);
    assert_string_equal(text, expected);
    uint64_t again = 0;
    assert_int_equal(text_parse_utc(bytes_of_str(text), &again), ERR_OK);
    assert_true(again == unix_ms || unix_ms > UINT64_C(253402300799999));
}

static void times_are_read_with_their_zone(void **state)
{
    (void)state;
    static const char *const same[] = {"2026-11-23T04:33:43.1Z", "2026-11-23T05:33:43.10099+01:00",
                                       "2026-11-22T23:03:43.100-05:30"};
    static const char *const bad[] = {"",
                                      "2026-11-23",
                                      "2026-11-23T04:33:43",
                                      "2026-02-29T00:00:00Z",
                                      "2026-13-01T00:00:00Z",
                                      "2026-11-23T24:00:00Z",
                                      "2026-11-23T04:33:43.Z",
                                      "2026-11-23T04:33:43Zx",
                                      "2026-11-23T04:33:43+24:00",
                                      "1970-01-01T00:00:00+01:00"};
    uint64_t ms = 0;
    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        assert_int_equal(text_parse_utc(bytes_of_str(same[i]), &ms), ERR_OK);
        assert_int_equal(ms, UINT64_C(1795408423100));
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(text_parse_utc(bytes_of_str(bad[i]), &ms), ERR_BAD_INPUT);
    }
}

static void times_are_read_to_the_nanosecond(void **state)
{
    (void)state;
    uint64_t ns = 0;
    assert_int_equal(text_parse_utc_ns(BYTES_LITERAL("2026-11-23T05:33:43.1234567891+01:00"), &ns),
                     ERR_OK);
    assert_int_equal(ns, UINT64_C(1795408423123456789));
    assert_int_equal(text_parse_utc_ns(BYTES_LITERAL("2600-01-01T00:00:00Z"), &ns), ERR_TOO_LARGE);
    assert_int_equal(text_parse_utc_ns(BYTES_LITERAL("0001-01-01T00:00:00Z"), &ns), ERR_BAD_INPUT);
}

static void what_a_terminal_would_obey_is_hidden(void **state)
{
    (void)state;
    char text[] = "a\x1b[\x7f\xc2\x9b \xe4\xb8\xad\xc2\xa0\xff\xe2\x80\xae!\xe2\x80\xac\xe4\xb8";
    text_hide_controls((uint8_t *)text, sizeof(text) - 1);
    assert_string_equal(text, "a?[??? \xe4\xb8\xad\xc2\xa0?\??\?!?????");
    char marks[] = "a\xe2\x80\x8f,\xd8\x9c,\xe2\x80\xa8,\xe2\x80\x8d";
    text_hide_controls((uint8_t *)marks, sizeof(marks) - 1);
    assert_string_equal(marks, "a???,??,???,\xe2\x80\x8d"); /* the last one joins emoji */
}

static void times_are_utc_with_milliseconds(void **state)
{
    (void)state;
    assert_utc(0, "1970-01-01T00:00:00.000Z");
    assert_utc(UINT64_C(951782400000), "2000-02-29T00:00:00.000Z");
    assert_utc(UINT64_C(1795408423123), "2026-11-23T04:33:43.123Z");
    assert_utc(UINT64_C(253402300799999), "9999-12-31T23:59:59.999Z");
    assert_utc(UINT64_C(253402300800000), "9999-12-31T23:59:59.999Z");
    assert_utc(UINT64_MAX, "9999-12-31T23:59:59.999Z");
}

static void every_day_to_2500_agrees_with_the_c_library(void **state)
{
    (void)state;
    for (time_t day = 0; day < 530 * 366; day++) {
        time_t seconds = day * 86400 + day % 86400;
        struct tm tm;
        assert_non_null(gmtime_r(&seconds, &tm));
        char expected[64];
        assert_int_not_equal(strftime(expected, sizeof(expected), "%Y-%m-%dT%H:%M:%S.007Z", &tm),
                             0);
        assert_utc((uint64_t)seconds * 1000 + 7, expected);
    }
}

static unsigned distance(const char *a, const char *b)
{
    return text_distance(bytes_of_str(a), bytes_of_str(b));
}

static void distance_counts_letters(void **state)
{
    (void)state;
    assert_int_equal(distance("", ""), 0);
    assert_int_equal(distance("abc", ""), 3);
    assert_int_equal(distance("data", "dat"), 1);
    assert_int_equal(distance("data", "dtaa"), 1);
    assert_int_equal(distance("kitten", "sitting"), 3);
    assert_true(text_resembles(BYTES_LITERAL("srever"), BYTES_LITERAL("server")));
    assert_false(text_resembles(BYTES_LITERAL("xyz"), BYTES_LITERAL("server")));
    assert_true(distance("a-word-of-many-more-letters-than-32", "a") >= 32);
}

static void this_machine_is_told_from_others(void **state)
{
    (void)state;
    static const char *const own[] = {"127.0.0.1",  "127.0.1.1",        "localhost",
                                      "LocalHost.", "0.0.0.0",          "::1",
                                      "::",         "::ffff:127.0.0.1", "a.localhost"};
    static const char *const others[] = {
        "", "10.0.0.1", "localhost.example", "mylocalhost", "2001:db8::1", "::ffff:10.0.0.1"};
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++) {
        if (!text_is_this_machine(bytes_of_str(own[i]))) {
            fail_msg("%s", own[i]);
        }
    }
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        if (text_is_this_machine(bytes_of_str(others[i]))) {
            fail_msg("%s", others[i]);
        }
    }
}

static void doubles_are_formatted_as_by_the_c_library(void **state)
{
    (void)state;
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (uint64_t i = 0; i < 30000; i++) {
        const uint64_t mantissa = rnd_u64(&rnd) >> 12 >> i % 53 << i % 53;
        const uint64_t bits = i % 2 << 63 | (1005 + rnd_below(&rnd, 72)) << 52 | mantissa;
        double value = (double)rnd_below(&rnd, 1000) / 10000;
        if (i % 10 != 0) {
            memcpy(&value, &bits, sizeof(value));
        }
        char expected[REAL_TEXT_MAX];
        char text[REAL_TEXT_MAX];
        double parsed = 0;
        for (int digits = 15; digits <= 17 && (digits == 15 || parsed < value || parsed > value);
             digits++) {
            (void)snprintf(expected, sizeof(expected), "%.*g", digits, value);
            assert_int_equal(real_parse_double(bytes_of_str(expected), &parsed), ERR_OK);
        }
        assert_true(bytes_eq_str(real_format(value, text), expected));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(this_machine_is_told_from_others),
        cmocka_unit_test(distance_counts_letters),
        cmocka_unit_test(numbers_are_decimal_digits_only),
        cmocka_unit_test(durations_add_up_in_milliseconds),
        cmocka_unit_test(durations_under_a_millisecond_round_up),
        cmocka_unit_test(malformed_durations_are_refused),
        cmocka_unit_test(durations_end_at_292_years),
        cmocka_unit_test(sizes_have_powers_of_1024),
        cmocka_unit_test(times_are_read_as_people_write_them),
        cmocka_unit_test(a_share_has_a_percent_sign_or_a_point),
        cmocka_unit_test(numbers_may_have_their_digits_in_groups),
        cmocka_unit_test(yes_and_no_have_many_names),
        cmocka_unit_test(an_address_may_lack_its_host_or_be_a_url),
        cmocka_unit_test(the_host_of_an_address_does_not_depend_on_a_port),
        cmocka_unit_test(lists_may_have_blanks_behind_their_commas),
        cmocka_unit_test(every_way_to_save_a_text_is_one_text),
        cmocka_unit_test(what_is_no_letter_is_refused_at_its_place),
        cmocka_unit_test(addresses_are_split_at_their_port),
        cmocka_unit_test(malformed_addresses_are_refused),
        cmocka_unit_test(percent_decoding_takes_escapes_and_perhaps_plus),
        cmocka_unit_test(bad_escapes_are_refused_and_append_nothing),
        cmocka_unit_test(percent_encoding_keeps_the_unreserved_and_the_named),
        cmocka_unit_test(codings_fit_exactly_or_append_nothing),
        cmocka_unit_test(base64_gives_the_published_texts),
        cmocka_unit_test(base64_that_no_encoder_gives_is_refused),
        cmocka_unit_test(random_bytes_survive_each_coding),
        cmocka_unit_test(doubles_are_formatted_as_by_the_c_library),
        cmocka_unit_test(decimal_has_no_leading_zeros),
        cmocka_unit_test(hexadecimal_has_sixteen_digits),
        cmocka_unit_test(times_are_read_to_the_nanosecond),
        cmocka_unit_test(what_a_terminal_would_obey_is_hidden),
        cmocka_unit_test(times_are_utc_with_milliseconds),
        cmocka_unit_test(times_are_read_with_their_zone),
        cmocka_unit_test(every_day_to_2500_agrees_with_the_c_library),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
