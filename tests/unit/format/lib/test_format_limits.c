/* Tests the limits of the XML and regular expression parsers. */
#include "regex/regex.h"
#include "test.h"
#include "xml/xml_in.h"

#include <string.h>

/* Tests the limit XML_DEPTH_MAX. */
static void xml_nesting_is_limited(void **state)
{
    (void)state;
    for (size_t depth = XML_DEPTH_MAX; depth <= XML_DEPTH_MAX + 1; depth++) {
        struct err_note note = {{0}};
        struct buf text;
        json_t *root = NULL;
        buf_init(&text, 1024);
        for (size_t i = 0; i < 2 * depth; i++) {
            assert_int_equal(buf_append(&text, bytes_of_str(i < depth ? "<a>" : "</a>")), ERR_OK);
        }
        const enum err err = xml_in_parse(buf_bytes(&text), &root, &note);
        assert_int_equal(err, depth == XML_DEPTH_MAX ? ERR_OK : ERR_BAD_INPUT);
        assert_true(err == ERR_OK || strstr(note.text, "the limit is 16 levels") != NULL);
        json_decref(root);
        buf_done(&text);
    }
}

/* Tests the limit REGEX_PATTERN_MAX. */
static void the_length_of_a_pattern_is_limited(void **state)
{
    (void)state;
    char pattern[REGEX_PATTERN_MAX + 1];
    struct err_note note = {{0}};
    struct regex *regex = NULL;
    struct arena arena;
    memset(pattern, 'a', sizeof(pattern));
    arena_init(&arena, 4096, 1024 * 1024);
    assert_int_equal(regex_compile(bytes_of(pattern, REGEX_PATTERN_MAX), &arena, &regex, &note),
                     ERR_OK);
    assert_int_equal(regex_compile(bytes_of(pattern, sizeof(pattern)), &arena, &regex, &note),
                     ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, "4096"));
    arena_done(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(xml_nesting_is_limited),
        cmocka_unit_test(the_length_of_a_pattern_is_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
