/* Tests the languages, versions and limits of stored rules. */
#include "alert_rules/alerts.h"
#include "level/level.h"
#include "test.h"

#define EITHER BYTES_LITERAL("absent_over_time({job=\"mailer\"}[10m])")

static enum err put_rule(const struct rule *rule, uint32_t level)
{
    struct err_note note = {""};
    struct buf command;
    buf_init(&command, ALERT_COMMAND_MAX);
    const enum err err = rule_put_encode(BYTES_LITERAL("r"), rule, level, &command, &note);
    buf_done(&command);
    return err;
}

static void a_stored_rule_keeps_its_language(void **state)
{
    (void)state;
    for (enum rule_language language = RULE_LANGUAGE_DETECTED; language <= RULE_LANGUAGE_PROMQL;
         language++) {
        struct rule rule = {.every_ms = 1000, .query = EITHER, .language = language};
        struct buf value;
        buf_init(&value, SETTING_LARGE_MAX);
        assert_int_equal(rule_encode(&rule, &value), ERR_OK);
        assert_int_equal(value.data[0], language == RULE_LANGUAGE_DETECTED ? 1 : 4);
        assert_true(rule_decode("r", buf_bytes(&value), &rule));
        const bool is_promql = language == RULE_LANGUAGE_PROMQL;
        assert_int_equal(rule_dialect(&rule) == QL_DIALECT_PROMQL, is_promql);
        assert_int_equal(rule_choose_language(EITHER, &rule) == RULE_LANGUAGE_PROMQL, is_promql);
        buf_done(&value);
    }
    assert_int_equal(
        rule_choose_language(BYTES_LITERAL("count_over_time({__name__=\"up\"}[1m]) > 1"), NULL),
        RULE_LANGUAGE_PROMQL);
}

static void a_rule_that_an_older_node_would_misread_needs_level_four(void **state)
{
    (void)state;
    const struct bytes query = BYTES_LITERAL("abs(sin{a=\"pi(\", \"b.c\"=\"d\"} offset -5m) == 07");
    const struct rule rules[] = {
        {.every_ms = 1000, .query = EITHER, .language = RULE_LANGUAGE_PROMQL},
        {.every_ms = 1000, .query = query, .record = BYTES_LITERAL("job:up")},
        {.every_ms = 1000, .query = BYTES_LITERAL("day_of_year () > 1")},
        {.every_ms = 1000, .query = BYTES_LITERAL("up atan2 up")},
        {.every_ms = 1000, .query = BYTES_LITERAL("up </ 1")},
        {.every_ms = 1000, .query = BYTES_LITERAL("up > 010")},
        {.every_ms = 1000, .query = BYTES_LITERAL("up > 1_000")},
        {.every_ms = 1000, .query = BYTES_LITERAL("rate(up[5m * 2])")},
        {.every_ms = 1000, .query = BYTES_LITERAL("rate(up[5m] anchored)")},
        {.every_ms = 1000, .query = query, .for_ms = 86400001},
        {.every_ms = 1000, .query = query, .keep_firing_ms = 1},
        {.every_ms = 1000, .query = query, .offset_ms = 1},
        {.every_ms = 1000, .query = query, .limit = 1},
        {.every_ms = 1000, .query = query, .group = BYTES_LITERAL("shop")}};
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        assert_int_equal(put_rule(&rules[i], LEVEL_THIRD), ERR_UNSUPPORTED);
        assert_int_equal(put_rule(&rules[i], LEVEL_FOURTH), ERR_OK);
    }
    assert_int_equal(
        put_rule(&(struct rule){.every_ms = 1000, .query = query, .language = RULE_LANGUAGE_PROMQL},
                 LEVEL_THIRD),
        ERR_OK);
}

static void a_query_in_quotation_marks_is_rejected(void **state)
{
    (void)state;
    const struct rule rule = {.every_ms = 1000, .query = BYTES_LITERAL("\"up == 0\"")};
    assert_int_equal(put_rule(&rule, LEVEL_FOURTH), ERR_BAD_INPUT);
}

/* Tests the limit RULE_QUERY_MAX. */
static void the_size_of_a_query_is_limited(void **state)
{
    (void)state;
    char *text = mem_alloc(RULE_QUERY_MAX + 1);
    memset(text, ' ', RULE_QUERY_MAX + 1);
    text[0] = 'a';
    struct rule rule = {.every_ms = 1000, .query = bytes_of(text, RULE_QUERY_MAX)};
    assert_int_equal(put_rule(&rule, LEVEL_FOURTH), ERR_OK);
    rule.query.len++;
    assert_int_equal(put_rule(&rule, LEVEL_FOURTH), ERR_TOO_LARGE);
    mem_free(text);
}

/* Tests the limit ALERTS_MAX. */
static void a_result_beyond_a_limit_is_an_error(void **state)
{
    (void)state;
    assert_int_equal(alerts_check_count(&(struct rule){0}, ALERTS_MAX, NULL), ERR_OK);
    assert_int_equal(alerts_check_count(&(struct rule){0}, ALERTS_MAX + 1, NULL), ERR_TOO_LARGE);
    assert_int_equal(alerts_check_count(&(struct rule){.limit = 2}, 2, NULL), ERR_OK);
    assert_int_equal(alerts_check_count(&(struct rule){.limit = 2}, 3, NULL), ERR_TOO_LARGE);
}

/* Tests the limit ALERT_RULES_MAX. */
static void the_number_of_rules_is_limited(void **state)
{
    (void)state;
    assert_int_equal(rule_count_max(LEVEL_FOURTH), ALERT_RULES_MAX);
    assert_int_equal(rule_count_max(LEVEL_THIRD), 200);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stored_rule_keeps_its_language),
        cmocka_unit_test(a_rule_that_an_older_node_would_misread_needs_level_four),
        cmocka_unit_test(a_query_in_quotation_marks_is_rejected),
        cmocka_unit_test(the_size_of_a_query_is_limited),
        cmocka_unit_test(a_result_beyond_a_limit_is_an_error),
        cmocka_unit_test(the_number_of_rules_is_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
