/* Tests of core/filter with io/regex: what holds of a row, what is refused, what it may cost. */
#include "filter_rows.h"
#include "test.h"

enum {
    STEPS = 1000000,
    ARENA_MAX = 4 * 1024 * 1024
};

static struct arena arena;
static struct err_note note;

static enum err evaluate_filter(const char *text, struct bytes row, bool *ret_fits)
{
    struct filter *filter = NULL;
    uint64_t steps = STEPS;
    enum err err = compile_filter(bytes_of_str(text), &arena, &filter, &note);
    if (err == ERR_OK) {
        err = filter_evaluate(filter, row, &steps, ret_fits);
    }
    arena_done(&arena);
    return err;
}

static void expect_match_result(const char *text, bool wanted)
{
    bool fits = !wanted;
    if (evaluate_filter(text, bytes_of_str(FILTER_ROW), &fits) != ERR_OK || fits != wanted) {
        fail_msg("%s is not %s (%s)", text, wanted ? "true" : "false", note.text);
    }
}

static void expect_refusal(const char *text, const char *message)
{
    bool fits = false;
    if (evaluate_filter(text, bytes_of_str(FILTER_ROW), &fits) != ERR_BAD_INPUT ||
        strstr(note.text, message) == NULL) {
        fail_msg("%.80s is not refused with %s (%s)", text, message, note.text);
    }
}

static void every_operator_works_on_its_types(void **state)
{
    (void)state;
    expect_match_result("Port == 80 and Port != 81 and Port == \"0x50\" and Port == `0120`", true);
    expect_match_result("On == true and On != F and On == 1", true);
    expect_match_result(
        "a in Tags and Tags contains `b,]` and c not in Tags and Tags not contains b", true);
    expect_match_result("k in Meta and v not in Meta and Meta.k == v and Meta[`k`] != w", true);
    expect_match_result("eb in Name and Name not contains bw and \"\" in Name", true);
    expect_match_result("Tags is not empty and Meta is not empty and Meta.none is empty", true);
    expect_match_result("Name matches `^w.b` and Name not matches `b$` and Name matches `\\x01.$`",
                        true);
    expect_match_result("Named.n.Size == 3 and Parts.Size == -2", true);
    expect_match_result(
        "Port == 8 or On == false or Tags is empty or Name == web or Parts is empty", false);
}

static void escapes_mean_the_same_on_both_sides(void **state)
{
    (void)state;
    expect_match_result("Name == \"web \\\"}\\n\\001\\u00e9\"", true);
    expect_match_result("Name == \"w\\x65b \\x22}\\012\\x01\xc3\xa9\"", true);
    expect_match_result(
        "Meta[ \"a-\\\\b\" ] == x.y and `a-\\b` in Meta and Meta[`a-\\b`] == x[\"y\"]", true);
}

static void not_binds_before_and_before_or(void **state)
{
    (void)state;
    expect_match_result("Port == 80 or Port == 1 and Port == 2", true);
    expect_match_result("(Port == 80 or Port == 1) and Port == 2", false);
    expect_match_result("not Port == 80 or Port == 80", true);
    expect_match_result("not (Port == 1 or Port == 80)", false);
    expect_match_result("\tnot not\n( (Port==80) ) ", true);
    expect_match_result("nothing in Tags or order in Tags", false);
}

static void list_of_records_holds_when_any_does(void **state)
{
    (void)state;
    expect_match_result("Parts.Name == q and Parts.Name != q", true);
    expect_match_result("not Parts.Name == q", false);
}

static void missing_key_is_not_an_empty_text_but_a_missing_field_is(void **state)
{
    (void)state;
    expect_match_result("Meta.z == `` or Meta.z matches `` or `` in Meta.z or Meta.z is not empty",
                        false);
    expect_match_result(
        "Meta.z != `` and Meta.z not matches `` and a not in Meta.z and Meta.z is empty", true);
    expect_match_result(
        "Named.z.Size != 0 and Kind == `` and Main.Size == 0 and Named.n.Name == ``", true);
}

static void type_errors_use_consul_messages(void **state)
{
    (void)state;
    expect_refusal("Main.Nope.x == 1", "Selector \"Main.Nope\" is not valid");
    expect_refusal("Tags.a == 1", "Selector \"Tags.a\" is not valid");
    expect_refusal("Tags != a", "Invalid match operator \"Not Equal\" for selector \"Tags\"");
    expect_refusal("a in Parts", "Invalid match operator \"In\" for selector \"Parts\"");
    expect_refusal("Port == 1.5", "strconv.ParseInt: parsing \"1.5\": invalid syntax");
    expect_refusal("Port == 9223372036854775808", "value out of range");
    expect_refusal("On == yes", "Failed to coerce value \"yes\" for selector \"On\"");
    expect_refusal("Name matches `(`", "Failed to compile regular expression \"(\": missing");
}

static void syntax_errors_report_their_position(void **state)
{
    (void)state;
    expect_refusal(" ", "1:2 (1): no match found");
    expect_refusal("Port == 1\nand (Port == 2", "2:15 (24): rule \"grouping\": Unmatched");
    expect_refusal("Port == 0x50", "1:10 (9): rule \"number\": Invalid number literal");
    expect_refusal("Name == \"a\\", "Unterminated string literal");
    expect_refusal("Name == \"\\d\"", "invalid syntax");
    expect_refusal("Meta[k] == 1", "Invalid index");
    expect_refusal("a in 1", "Invalid selector");
    expect_refusal("Name == a-b", "expected: \"and\", \"or\" or EOF");
    expect_refusal("a.b.c.d.e.f.g.h.i == 1", "too many components");
}

static void expect_too_many(const char *part, size_t count, const char *message)
{
    struct buf text;
    buf_init(&text, ARENA_MAX);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(buf_append(&text, bytes_of_str(part)), ERR_OK);
    }
    assert_int_equal(buf_printf(&text, "Name matches a%c", 0), ERR_OK);
    expect_refusal((const char *)text.data, message);
    buf_done(&text);
}

static void size_has_limits(void **state)
{
    (void)state;
    expect_too_many("(", 100000, "nested too deeply");
    expect_too_many("Name matches a or ", FILTER_PATTERNS_MAX, "more than 128 regular");
}

static void evaluation_stops_at_the_step_budget(void **state)
{
    (void)state;
    static char row[8192] = "{\"Name\":\"";
    bool fits = false;
    memset(row + strlen(row), 'a', 8000);
    memcpy(row + strlen(row), "!b\"}", 4);
    assert_int_equal(evaluate_filter("Name matches `^a+!b$`", bytes_of_str(row), &fits), ERR_OK);
    assert_true(fits);
    assert_int_equal(evaluate_filter("Name matches `(a+)+b`", bytes_of_str(row), &fits),
                     ERR_TOO_LARGE);
    assert_int_equal(evaluate_filter("Name matches `a*+b`", bytes_of_str(row), &fits),
                     ERR_TOO_LARGE);
}

static void skipped_json_counts_toward_the_budget(void **state)
{
    (void)state;
    static const char *const costly[] = {
        "Name matches `.{9000}|\\s`",
        "Name matches `[^\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{Nd}\\p{Nl}\\p{No}]{1,100}+\\s`",
        "Name matches `^(*sr:.*)\\s`"};
    static char row[4096] = "{\"Name\":\"";
    bool fits = false;
    memset(row + strlen(row), 'a', 3000);
    memcpy(row + strlen(row), "\"}", 2);
    for (size_t i = 0; i < sizeof(costly) / sizeof(costly[0]); i++) {
        assert_int_equal(evaluate_filter(costly[i], bytes_of_str(row), &fits), ERR_TOO_LARGE);
    }
    assert_int_equal(evaluate_filter("Name matches `[a-f]{16}\\b`", bytes_of_str(row), &fits),
                     ERR_OK);
    assert_true(fits);
    expect_refusal("Name matches `(a*)\\1`", "backreferences");
    expect_refusal("Name matches `(?<=.{9000})`", "lookbehind are not supported");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_operator_works_on_its_types),
        cmocka_unit_test(escapes_mean_the_same_on_both_sides),
        cmocka_unit_test(not_binds_before_and_before_or),
        cmocka_unit_test(list_of_records_holds_when_any_does),
        cmocka_unit_test(missing_key_is_not_an_empty_text_but_a_missing_field_is),
        cmocka_unit_test(type_errors_use_consul_messages),
        cmocka_unit_test(syntax_errors_report_their_position),
        cmocka_unit_test(size_has_limits),
        cmocka_unit_test(evaluation_stops_at_the_step_budget),
        cmocka_unit_test(skipped_json_counts_toward_the_budget),
    };
    arena_init(&arena, 4096, ARENA_MAX);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
