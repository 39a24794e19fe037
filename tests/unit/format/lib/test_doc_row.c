/* Tests the limits of rows, and which rows older feature levels support. */
#include "doc/doc_row.h"

#include "test.h"

#include <string.h>

struct inner {
    struct shape_list names;
};

struct object {
    struct bytes text;
    struct bytes word;
    struct shape_list names;
    struct shape_list pairs;
    struct shape_list parts;
    uint32_t count;
};

/* clang-format off */
#define FIELD(type, member, its_number, its_kind)                                                  \
    .name = #member, .number = (its_number), .kind = SHAPE_##its_kind,                             \
    .at = offsetof(struct type, member)

static const struct shape_field INNER_FIELDS[] = {
    {FIELD(inner, names, 1, TEXTS), .items = 2, .was_items = 1},
};
static const struct shape INNER = SHAPE_OF(INNER_FIELDS);

static const struct shape_field FIELDS[] = {
    {FIELD(object, text, 1, TEXT)},
    {FIELD(object, word, 2, TEXT), .most = 4, .was_most = 2},
    {FIELD(object, names, 3, TEXTS), .items = 3, .was_items = 2, .most = 4, .was_most = 2},
    {FIELD(object, pairs, 4, MAP), .of = SHAPE_TEXT, .items = 4, .most = 4, .was_most = 2},
    {FIELD(object, parts, 5, MAP), .of = SHAPE_PART, .part = &INNER, .items = 2},
    {FIELD(object, count, 6, COUNT), .most = 100, .was_most = 10},
};
static const struct shape OBJECT = SHAPE_OF(FIELDS);
/* clang-format on */

static struct arena arena;
static struct buf row;
static struct err_note note;

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, 4096, 4 * SHAPE_BYTES_MAX);
    buf_init(&row, SHAPE_BYTES_MAX);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    arena_done(&arena);
    buf_done(&row);
    return 0;
}

/* Reads a file into `row`. Returns the error message, which is empty on success. */
static const char *read_at(struct bytes file, uint32_t level)
{
    const struct doc *root = NULL;
    arena_reset(&arena);
    buf_clear(&row);
    note.text[0] = '\0';
    enum err err = doc_parse(file, &arena, &root, &note);
    if (err == ERR_OK) {
        err = doc_row(&OBJECT, root, NULL, &row, &note);
    }
    if (err == ERR_OK) {
        err = shape_check_level(&OBJECT, buf_bytes(&row), level, &note);
    }
    assert_true((err == ERR_OK) == (note.text[0] == '\0'));
    return note.text;
}

static const char *read_long_text(size_t len, uint32_t level)
{
    uint8_t *file = mem_alloc(len + 6);
    bytes_copy(file, BYTES_LITERAL("text: "));
    memset(file + 6, 'x', len);
    const char *message = read_at(bytes_of(file, len + 6), level);
    mem_free(file);
    return message;
}

static void assert_has(const char *message, const char *part)
{
    if (strstr(message, part) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", message, part);
    }
}

static void raised_limits_require_feature_version_4(void **state)
{
    (void)state;
    static const char *const files[][2] = {
        {"word: abc", "a value of \"word\" above 2 bytes requires feature version 4, but"},
        {"names: [a, b, c]", "\"names\" with more than 2 items requires feature version 4"},
        {"names: [a, abc]", "a value of \"names\" above 2 bytes"},
        {"pairs: {a: b, c: def}", "a value of \"pairs\" above 2 bytes"},
        {"parts: {p: {names: [a, b]}}", "\"names\" with more than 1 items"},
        {"count: 11", "a value of \"count\" above 10 requires"},
    };
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        assert_string_equal(read_at(bytes_of_str(files[i][0]), 4), "");
        assert_has(read_at(bytes_of_str(files[i][0]), 3), files[i][1]);
    }
    assert_string_equal(read_at(BYTES_LITERAL("{word: ab, names: [a, bc], pairs: {long: bc}, "
                                              "parts: {p: {names: a}}, count: 10}"),
                                3),
                        "");
}

static void errors_name_the_field_and_its_limit(void **state)
{
    (void)state;
    assert_has(read_at(BYTES_LITERAL("names: [a, b, c, d]"), 4),
               "\"names\" has too many items: the limit is 3");
    assert_has(read_at(BYTES_LITERAL("pairs: {a: abcde}"), 4),
               "a string of \"pairs\" is too long: it has 5 bytes, and the limit is 4 bytes");
    assert_has(read_at(BYTES_LITERAL("pairs: {b: 1, a: 2, B: 3, A: 4}"), 4),
               "column 21: \"B\" is set twice");
}

/* Tests the limit SHAPE_BYTES_MAX. */
static void the_size_of_a_row_depends_on_the_feature_version(void **state)
{
    (void)state;
    assert_string_equal(read_long_text(SHAPE_WAS_BYTES_MAX - 3, 3), "");
    assert_memory_equal(row.data, "\x01\xfd\xefxx", 5);
    assert_has(read_long_text(SHAPE_WAS_BYTES_MAX - 2, 3),
               "above 60 KiB (its largest setting is \"text\") requires feature version 4");
    assert_string_equal(read_long_text(SHAPE_BYTES_MAX - 7, 4), "");
    assert_int_equal(row.len, SHAPE_BYTES_MAX);
    assert_has(read_long_text(SHAPE_BYTES_MAX - 6, 4),
               "\"text\" makes this entry too large: the limit is 1048576 bytes");
}

static void long_fields_are_loaded_and_stored_unchanged(void **state)
{
    (void)state;
    for (size_t len = UINT16_MAX - 1; len <= UINT16_MAX + 1; len++) {
        struct object object = {.count = 0};
        struct buf stored;
        buf_init(&stored, SHAPE_BYTES_MAX);
        assert_string_equal(read_long_text(len, 4), "");
        assert_int_equal(shape_load(&OBJECT, buf_bytes(&row), &arena, &object), ERR_OK);
        assert_int_equal(object.text.len, len);
        assert_int_equal(shape_store(&OBJECT, &object, &stored), ERR_OK);
        assert_true(bytes_has_prefix(buf_bytes(&stored), buf_bytes(&row)));
        buf_done(&stored);
    }
}

static void a_short_length_in_the_long_form_is_malformed(void **state)
{
    (void)state;
    struct object object;
    assert_int_equal(shape_load(&OBJECT, BYTES_LITERAL("\x01\xff\xff\x01\0\0\0x"), &arena, &object),
                     ERR_BAD_INPUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(raised_limits_require_feature_version_4),
        cmocka_unit_test(errors_name_the_field_and_its_limit),
        cmocka_unit_test(the_size_of_a_row_depends_on_the_feature_version),
        cmocka_unit_test(long_fields_are_loaded_and_stored_unchanged),
        cmocka_unit_test(a_short_length_in_the_long_form_is_malformed),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
