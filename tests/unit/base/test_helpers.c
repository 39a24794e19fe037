/* Tests of the inline helpers of base/clk, base/list and base/text. */
#include "clk/clk.h"
#include "list/list.h"
#include "text/text.h"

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
        cmocka_unit_test(rounds_fall_on_multiples_of_their_period),
        cmocka_unit_test(a_slightly_early_round_is_not_repeated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
