/* Tests of the small helpers of base/clk, base/list and base/text. */
#include "bytes/buf_local.h"
#include "clk/clk.h"
#include "list/list.h"
#include "text/quote.h"
#include "text/utf8.h"

#include "test.h"

struct item {
    int value;
    struct list link;
};

static void draining_also_visits_objects_that_the_body_adds(void **state)
{
    (void)state;
    struct list head;
    list_init(&head);
    struct item first = {.value = 1};
    struct item second = {.value = 2};
    list_push_back(&head, &first.link);
    int digits = 0;
    LIST_DRAIN (struct item, item, &head, link) {
        assert_false(list_linked(&item->link));
        digits = digits * 10 + item->value;
        if (item == &first) {
            list_push_back(&head, &second.link);
        }
    }
    assert_int_equal(digits, 12);
}

static void truncation_does_not_split_a_character(void **state)
{
    (void)state;
    const struct bytes text = BYTES_LITERAL("a\xc3\xa9");
    assert_int_equal(text_truncate(text, 0).len, 0);
    assert_int_equal(text_truncate(text, 2).len, 1);
    assert_int_equal(text_truncate(text, 3).len, 3);
    assert_int_equal(text_truncate(text, 4).len, 3);
}

static void go_escapes_decode_completely_or_not_at_all(void **state)
{
    (void)state;

    static const struct {
        const char *rest;
        size_t len;
        const char *decoded;
    } CASES[] = {
        {"nx", 1, "\n"},
        {"\"", 1, "\""},
        {"x414", 3, "A"},
        {"3777", 3, "\xff"},
        {"u00e9", 5, "\xc3\xa9"},
        {"ue000", 5, "\xee\x80\x80"},
        {"U0010ffff", 9, "\xf4\x8f\xbf\xbf"},
    };

    static const char *const INVALID[] = {"",          "q",     "'",     "x4",
                                          "400",       "018",   "u00e",  "U00110000",
                                          "Uffffffff", "ud800", "udfff", "U0000d800"};
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        BUF_LOCAL(to, 4);
        assert_int_equal(text_decode_go_escape(bytes_of_str(CASES[i].rest), &to), CASES[i].len);
        assert_true(bytes_eq_str(buf_bytes(&to), CASES[i].decoded));
    }
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        BUF_LOCAL(to, 4);
        assert_int_equal(text_decode_go_escape(bytes_of_str(INVALID[i]), &to), 0);
        assert_int_equal(to.len, 0);
    }
}

static void shell_args_are_quoted_if_they_are_empty_or_special(void **state)
{
    (void)state;
    static const char *const CASES[][2] = {
        {"", "''"}, {"me@n1:/a-b_c.d", "me@n1:/a-b_c.d"}, {"a=b", "'a=b'"}, {"it's", "'it'\\''s'"}};
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        BUF_LOCAL(to, 64);
        assert_int_equal(text_append_shell_word(bytes_of_str(CASES[i][0]), &to), ERR_OK);
        assert_true(bytes_eq_str(buf_bytes(&to), CASES[i][1]));
    }
}

static void plain_utf8_has_no_zero_byte_and_no_byte_order_mark(void **state)
{
    (void)state;
    assert_true(text_is_plain_utf8(BYTES_LITERAL("")));
    assert_true(text_is_plain_utf8(BYTES_LITERAL("more than eight bytes \xc3\xa9")));
    assert_false(text_is_plain_utf8(BYTES_LITERAL("more than eight bytes \xc3")));
    assert_false(text_is_plain_utf8(BYTES_LITERAL("a\0")));
    assert_false(text_is_plain_utf8(BYTES_LITERAL("\xef\xbb\xbfx")));
    assert_true(text_is_utf8(BYTES_LITERAL("\xef\xbb\xbfx\0")));
}

static void rounds_fall_on_multiples_of_their_period(void **state)
{
    (void)state;
    assert_int_equal(clk_until_next_period(7000, CLK_MS(250)), CLK_MS(250));
    assert_int_equal(clk_until_next_period(7003, CLK_MS(250)), CLK_MS(247));
    assert_int_equal(clk_until_next_period(7200, CLK_MS(250)), CLK_MS(50));
    assert_int_equal(clk_until_next_period(7200, CLK_S(1)), CLK_MS(800));
}

static void a_slightly_early_round_is_not_repeated(void **state)
{
    (void)state;
    assert_int_equal(clk_until_next_period(7249, CLK_MS(250)), CLK_MS(250));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(draining_also_visits_objects_that_the_body_adds),
        cmocka_unit_test(truncation_does_not_split_a_character),
        cmocka_unit_test(go_escapes_decode_completely_or_not_at_all),
        cmocka_unit_test(shell_args_are_quoted_if_they_are_empty_or_special),
        cmocka_unit_test(plain_utf8_has_no_zero_byte_and_no_byte_order_mark),
        cmocka_unit_test(rounds_fall_on_multiples_of_their_period),
        cmocka_unit_test(a_slightly_early_round_is_not_repeated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
