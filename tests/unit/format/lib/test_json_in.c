/* JSON from outside, as clients send it. */
#include "json_in/json_in.h"

#include "test.h"

static enum err parse(struct bytes text, struct err_note *note)
{
    json_t *root = NULL;
    enum err err = json_in_parse(text, 4, &root, note);
    json_decref(root);
    return err;
}

static void a_byte_order_mark_is_no_part_of_the_value(void **state)
{
    (void)state;
    struct err_note note = {{0}};
    assert_int_equal(parse(BYTES_LITERAL("\xef\xbb\xbf{\"a\": [1]}"), &note), ERR_OK);
    assert_int_equal(parse(BYTES_LITERAL("\xef\xbb\xbf"), &note), ERR_BAD_INPUT);
}

static void syntax_errors_have_a_position(void **state)
{
    (void)state;
    struct err_note note = {{0}};
    assert_int_equal(parse(BYTES_LITERAL("{\n  \"a\" 1}"), &note), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "line 2, column 7: "));
    assert_int_equal(parse(BYTES_LITERAL("[[[[[1]]]]]"), &note), ERR_BAD_INPUT);
    assert_string_equal(note.text, "the JSON is nested more than 4 levels deep");
}

static void the_array_loop_supports_continue_and_break(void **state)
{
    (void)state;
    struct err_note note = {{0}};
    json_t *root = NULL;
    assert_int_equal(json_in_parse(BYTES_LITERAL("[1, null, 2, true, 3]"), 4, &root, &note),
                     ERR_OK);
    json_int_t digits = 0;
    JSON_IN_FOREACH (item, root) {
        if (json_is_null(item)) {
            continue;
        }
        if (json_is_true(item)) {
            break;
        }
        digits = digits * 10 + json_integer_value(item);
    }
    assert_int_equal(digits, 12);
    JSON_IN_FOREACH (item, json_object_get(root, "missing")) {
        fail();
    }
    json_decref(root);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_byte_order_mark_is_no_part_of_the_value),
        cmocka_unit_test(syntax_errors_have_a_position),
        cmocka_unit_test(the_array_loop_supports_continue_and_break),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
