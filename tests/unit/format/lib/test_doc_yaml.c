/* Tests YAML anchors, aliases, merge keys and extension keys, and the limits of documents. */
#include "doc/doc.h"

#include "test.h"

#include <string.h>

static struct arena arena;
static struct buf file;
static struct buf shown;

static int set_up(void **state)
{
    (void)state;
    arena_init(&arena, 64 * 1024, 64 * 1024 * 1024);
    buf_init(&file, 2 * DOC_EXPANSION_MAX);
    buf_init(&shown, 2 * DOC_EXPANSION_MAX);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    arena_done(&arena);
    buf_done(&file);
    buf_done(&shown);
    return 0;
}

static void show(const struct doc *node, struct writer *w)
{
    uint32_t count = 0;
    if (node->kind == DOC_TEXT) {
        write_raw(w, node->text);
        return;
    }
    write_u8(w, node->kind == DOC_MAP ? '{' : '[');
    for (const struct doc *at = node->first; at != NULL; at = at->next, count++) {
        write_raw(w, bytes_of_str(count > 0 ? " " : ""));
        assert_true((at->name != NULL) == (node->kind == DOC_MAP));
        if (at->name != NULL) {
            write_raw(w, at->name->text);
            write_u8(w, '=');
        }
        show(at, w);
    }
    write_u8(w, node->kind == DOC_MAP ? '}' : ']');
    assert_int_equal(count, node->count);
}

/* Returns the tree of a document as text, or the error message. */
static const char *parsed(struct bytes text)
{
    const struct doc *root = NULL;
    struct err_note note = {{0}};
    struct writer w = writer_of_cleared_buf(&shown);
    arena_reset(&arena);
    if (doc_parse_settings(text, &arena, &root, &note) == ERR_OK) {
        show(root, &w);
    } else {
        write_raw(&w, bytes_of_str(note.text));
    }
    write_u8(&w, 0);
    assert_int_equal(w.err, ERR_OK);
    return (const char *)shown.data;
}

static void add(const char *text, size_t times)
{
    for (size_t i = 0; i < times; i++) {
        assert_int_equal(buf_append(&file, bytes_of_str(text)), ERR_OK);
    }
}

static void aliases_and_merge_keys_are_expanded(void **state)
{
    (void)state;
    static const char *const files[][2] = {
        {"a: &x 1\nb: *x", "{a=1 b=1}"},
        {"a: &x [1, {b: 2}]\nc: [*x, *x]", "{a=[1 {b=2}] c=[[1 {b=2}] [1 {b=2}]]}"},
        {"[&x 1, *x, &x 2, *x]", "[1 1 2 2]"},
        {"&k a: 1\nb: {*k : *k}", "{a=1 b={a=a}}"},
        {"x-a: &x {a: 1, b: 2}\nc: {b: 3, <<: *x, d: 4}\ne: *x", "{c={b=3 d=4 a=1} e={a=1 b=2}}"},
        {"x-a: &x {a: 1}\nx-b: &y {a: 2, b: 2}\n<<: [*x, *y]", "{a=1 b=2}"},
        {"x-a: &x {a: 1}\nx-b: &y {<<: *x, b: 2}\nc: {<<: *y}", "{c={b=2 a=1}}"},
        {"x-a: &x {a: {b: 1}}\nc: {<<: *x, a: {d: 2}}", "{c={a={d=2}}}"},
        {"a: {<<: &x {b: 1, c: 2}, b: 3}\nd: *x", "{a={b=3 c=2} d={b=1 c=2}}"},
        {"a: {<<: [&x {b: 1}, {c: 2}]}\nd: *x", "{a={b=1 c=2} d={b=1}}"},
        {"{<<: {A: 1, b: 2, b: 3}, a: 4}", "{a=4 A=1 b=2 b=3}"},
        {"{<<: [], '<<': 1, a: <<, b: {x-c: 2}}", "{<<=1 a=<< b={x-c=2}}"},
        {"x-a: &x {a: 1}\nb:\n  !!merge <<: *x\n  c: 2", "{b={c=2 a=1}}"},
        {"!!merge a: {b: 1}",
         "line 1, column 1: YAML tags are not supported: quote a string that begins with !"},
        {"a: *x", "line 1, column 4: unknown alias *x: define its anchor above, or quote a string "
                  "that begins with *"},
        {"a: &x [*x]", "line 1, column 8: an alias cannot be inside its own anchor"},
        {"password: &abc123\nb: 1",
         "line 1, column 11: the anchor has no value: quote a string that begins with &"},
        {"a: &x 1\nb: {<<: *x}",
         "line 2, column 9: the merge key << takes a mapping or a list of mappings"},
        {"<<: {a: 1}\n<<: {b: 1}",
         "line 2, column 1: the merge key is set twice: write <<: [*first, *second]"},
        {"a: !x 1",
         "line 1, column 4: YAML tags are not supported: quote a string that begins with !"},
    };
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        assert_string_equal(parsed(bytes_of_str(files[i][0])), files[i][1]);
    }
}

/* Tests the limit DOC_EXPANSION_MAX. */
static void expansion_is_limited(void **state)
{
    (void)state;
    const size_t aliases = 1024;
    for (size_t extra = 0; extra <= 1; extra++) {
        buf_clear(&file);
        add("x-a: &a ", 1);
        add("a", DOC_EXPANSION_MAX / aliases - DOC_EXPANSION_PER_VALUE);
        add("\nx-b: &b ", 1);
        add("b", DOC_EXPANSION_MAX / aliases - DOC_EXPANSION_PER_VALUE + extra);
        add("\nx-c: [", 1);
        add("*a, ", aliases - 1);
        add("\n  *b]", 1);
        assert_string_equal(
            parsed(buf_bytes(&file)),
            extra == 0 ? "{}"
                       : "line 4, column 3: the aliases copy too much data: the limit is 16 MiB");
    }
}

static void exponential_expansion_is_refused(void **state)
{
    (void)state;
    buf_clear(&file);
    add("- &a [x]\n", 1);
    add("- &b [*a, *a, *a]\n- &a [*b, *b, *b]\n", 20);
    assert_non_null(strstr(parsed(buf_bytes(&file)), "the aliases copy too much data"));
}

/* Tests the limit DOC_DEPTH_MAX. */
static void nesting_is_limited_with_and_without_aliases(void **state)
{
    (void)state;
    for (size_t depth = DOC_DEPTH_MAX; depth <= DOC_DEPTH_MAX + 1; depth++) {
        for (int aliased = 0; aliased <= 1; aliased++) {
            buf_clear(&file);
            add("- &a []\n- ", 1);
            add("[", depth - 2);
            add(aliased ? "*a" : "[]", 1);
            add("]", depth - 2);
            const char *error = strstr(parsed(buf_bytes(&file)), "the limit is 64 levels");
            assert_true((error != NULL) == (depth > DOC_DEPTH_MAX));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(aliases_and_merge_keys_are_expanded),
        cmocka_unit_test(expansion_is_limited),
        cmocka_unit_test(exponential_expansion_is_refused),
        cmocka_unit_test(nesting_is_limited_with_and_without_aliases),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
