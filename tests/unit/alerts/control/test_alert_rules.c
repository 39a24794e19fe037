/* What the parts around the log store decide by themselves: the values of labels, and alerts. */
#include "alert_rules/alerts.h"
#include "alert_template/alert_template.h"
#include "ingest/ingest_label_limit.h"
#include "test.h"

#include <stdio.h>

#define NOON UINT64_C(1798286400000)

/* ---- values of labels ------------------------------------------------------------------------ */

static enum err admit_label_set(struct ingest_label_limiter *values, struct bytes labels,
                                clk_ms now_ms, struct err_note *note)
{
    struct ingest_kept_and_rejected_labels verdict;
    ingest_label_limiter_admit(values, 0, labels, now_ms, &verdict);
    assert_int_equal(verdict.kept_count + verdict.refused_count,
                     2 + (bytes_eq(verdict.kept[0].value, BATCH_NO_SERVICE) ? 1 : 0));
    return verdict.refused_count == 0 ? ERR_OK
                                      : err_note_set(note, ERR_TOO_LARGE, "%s", verdict.why.text);
}

static enum err admit_service_and_user(struct ingest_label_limiter *values, unsigned service,
                                       unsigned user, clk_ms now_ms, struct err_note *note)
{
    char texts[2][16];
    struct buf set;
    (void)snprintf(texts[0], sizeof(texts[0]), "s%u", service);
    (void)snprintf(texts[1], sizeof(texts[1]), "u%u", user);
    struct label list[] = {{LABEL_SERVICE, bytes_of_str(texts[0])},
                           {BYTES_LITERAL("user"), bytes_of_str(texts[1])}};
    buf_init(&set, 256);
    assert_int_equal(labels_encode(list, 2, &set), ERR_OK);
    enum err err = admit_label_set(values, buf_bytes(&set), now_ms, note);
    buf_done(&set);
    return err;
}

static void a_label_with_too_many_values_gets_no_new_ones_for_an_hour(void **state)
{
    (void)state;
    struct ingest_label_limiter values = {.seed = {1, 2}};
    struct err_note note;
    for (unsigned i = 0; i < INGEST_VALUES_MAX; i++) {
        assert_int_equal(admit_service_and_user(&values, 1, i, NOON, &note), ERR_OK);
    }
    assert_int_equal(admit_service_and_user(&values, 1, INGEST_VALUES_MAX, NOON, &note),
                     ERR_TOO_LARGE);
    assert_non_null(strstr(note.text, "the label user of service s1 reached 1000 values"));
    assert_non_null(strstr(note.text, "structured metadata"));
    assert_int_equal(admit_service_and_user(&values, 1, 7, NOON, &note), ERR_OK);
    assert_int_equal(admit_service_and_user(&values, 2, INGEST_VALUES_MAX, NOON, &note), ERR_OK);
    assert_int_equal(
        admit_service_and_user(&values, 1, INGEST_VALUES_MAX, NOON + INGEST_VALUES_TIME_MS, &note),
        ERR_OK);
    ingest_label_limiter_done(&values);
}

static void the_table_of_values_is_bounded(void **state)
{
    (void)state;
    struct ingest_label_limiter values = {.seed = {3, 4}};
    struct err_note note;
    unsigned count = 0;
    while (admit_service_and_user(&values, count / 500, count, NOON, &note) == ERR_OK) {
        count++;
    }
    assert_in_range(count, INGEST_KNOWN_MAX - 1000, INGEST_KNOWN_MAX);
    assert_non_null(strstr(note.text, "or of all services, had too many values"));
    assert_int_equal(admit_service_and_user(&values, 0, 0, NOON, &note), ERR_OK);
    ingest_label_limiter_done(&values);
}

static void a_service_with_many_label_names_does_not_block_others(void **state)
{
    (void)state;
    struct ingest_label_limiter values = {.seed = {5, 6}};
    struct err_note note;
    char set[32];
    unsigned count = 0;
    do {
        (void)snprintf(set, sizeof(set), "\7a%06u\1x\14service_name\2s1", count++);
    } while (admit_label_set(&values, bytes_of_str(set), NOON, &note) == ERR_OK);
    assert_int_equal(admit_service_and_user(&values, 2, 1, NOON, &note), ERR_OK);
    assert_int_equal(count, INGEST_OF_SERVICE_MAX + 1);
    ingest_label_limiter_done(&values);
}

/* ---- alerts ---------------------------------------------------------------------------------- */

enum {
    FOR_MS = 60000
};

static const struct rule RULE = {.name = "r", .for_ms = FOR_MS, .query = {(const uint8_t *)"q", 1}};

/* A look that finds a series {s="X"} for each letter. */
static bool apply_found_series(struct alert_set *alerts, const char *letters, clk_ms after_ms)
{
    static const struct metric_eval_point point = {0, 7};
    uint8_t labels[128][4];
    struct metric_eval_series series[128];
    struct metric_eval_result found = {.series = series, .count = strlen(letters)};
    for (size_t i = 0; i < found.count; i++) {
        memcpy(labels[i], (uint8_t[]){1, 's', 1, (uint8_t)letters[i]}, 4);
        series[i] = (struct metric_eval_series){bytes_of(labels[i], 4), &point, 1};
    }
    return alerts_apply_evaluation(
        alerts,
        &(struct alert_evaluation){.found = &found, .rule = &RULE, .now_ms = NOON + after_ms});
}

static void an_alert_fires_after_its_series_has_matched_long_enough(void **state)
{
    (void)state;
    struct alert_set alerts = {0};
    assert_false(apply_found_series(&alerts, "ab", 0));
    assert_false(apply_found_series(&alerts, "a", FOR_MS / 2));
    assert_false(apply_found_series(&alerts, "ab", FOR_MS - 1));
    assert_true(apply_found_series(&alerts, "ab", FOR_MS));
    assert_int_equal(alerts_count_firing(&alerts), 1);
    assert_true(apply_found_series(&alerts, "", FOR_MS + 1));
    assert_int_equal(alerts.count, 1);
    assert_int_equal(alerts.at[0].state, ALERT_RESOLVED);
    alert_set_free(&alerts);
}

static void templates_expand_as_in_prometheus(void **state)
{
    (void)state;

    static const struct {
        const char *text;
        double value;
        const char *expanded;
    } CASES[] = {
        {"$value {{ $value }} {{ .Value }}", 0.5, "$value 0.5 0.5"},
        {"{{ $labels.job }} {{ .Labels.job | toUpper }} {{ $labels.none }}", 0, "shop SHOP "},
        {"{{ index $labels \"job\" }} {{ $labels }} {{ \"$value}}\" }}", 0,
         "shop map[__name__:up job:shop] $value}}"},
        {"{{ printf \"%.1f\" $value }} {{ $value | humanize }}", 1234567, "1234567.0 1.235M"},
        {"{{ humanize $value }} {{ humanizeDuration $value }}", 0.012, "12m 12ms"},
        {"{{ humanize1024 $value }} {{ humanizeDuration $value }}", 90061, "87.95ki 1d 1h 1m 1s"},
        {"{{ humanizePercentage $value }}", 0.12345, "12.35%"},
        {"{{ humanizeTimestamp $value }}", 86400.5, "1970-01-02 00:00:00.5 +0000 UTC"},
        {"{{ query \"up\" }}", 0, "{{ query \"up\" }}"},
    };

    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        struct buf text;
        buf_init(&text, 256);
        struct alert_template *compiled = alert_template_new(bytes_of_str(CASES[i].text));
        alert_template_expand(compiled, BYTES_LITERAL("\10__name__\2up\3job\4shop"), CASES[i].value,
                              &text);
        alert_template_free(compiled);
        assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
        assert_string_equal((const char *)text.data, CASES[i].expanded);
        buf_done(&text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_label_with_too_many_values_gets_no_new_ones_for_an_hour),
        cmocka_unit_test(the_table_of_values_is_bounded),
        cmocka_unit_test(a_service_with_many_label_names_does_not_block_others),
        cmocka_unit_test(an_alert_fires_after_its_series_has_matched_long_enough),
        cmocka_unit_test(templates_expand_as_in_prometheus),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
