/* Tests of core/timezone and of cron schedules in local time. The C library is the reference. */
#include "timezone/timezone.h"

#include "cron/cron.h"
#include "test.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define BERLIN   "CET-1CEST,M3.5.0,M10.5.0/3"
#define FROM_S   INT64_C(1767225600) /* 2026 */
#define UNTIL_S  INT64_C(4102444800) /* 2100 */
#define ZONEINFO "/usr/share/zoneinfo/"

static void read_zone(const char *name, struct buf *file)
{
    char path[256];
    (void)snprintf(path, sizeof(path), ZONEINFO "%s", name);
    buf_init(file, 1 << 16);
    FILE *from = fopen(path, "rb");
    assert_non_null(from);
    assert_int_equal(buf_reserve(file, file->max), ERR_OK);
    file->len = fread(file->data, 1, file->max, from);
    (void)fclose(from);
}

static int64_t offset_by_libc(time_t time_s)
{
    struct tm local;
    assert_non_null(localtime_r(&time_s, &local));
    return local.tm_gmtoff;
}

static void check_zone(const char *name)
{
    struct buf file;
    struct buf rules;
    read_zone(name, &file);
    buf_init(&rules, TIMEZONE_RULES_MAX);
    assert_int_equal(timezone_rules_of_file(buf_bytes(&file), &rules), ERR_OK);
    assert_int_equal(setenv("TZ", name, 1), 0);
    tzset();
    for (int64_t time_s = FROM_S; time_s < UNTIL_S;) {
        const struct timezone_period period = timezone_period_at(buf_bytes(&rules), time_s);
        const int64_t end_s = period.end_s < UNTIL_S ? period.end_s : UNTIL_S;
        if (period.offset_s != offset_by_libc(time_s) ||
            period.offset_s != offset_by_libc(time_s + (end_s - time_s) / 2) ||
            period.offset_s != offset_by_libc(end_s - 1)) {
            fail_msg("%s differs from %lld on", name, (long long)time_s);
        }
        time_s = end_s;
    }
    buf_done(&rules);
    buf_done(&file);
}

static void every_zone_has_the_offsets_that_the_c_library_gives(void **state)
{
    (void)state;
    char line[512];
    char name[128];
    size_t zones = 0;
    FILE *list = fopen(ZONEINFO "zone1970.tab", "r");
    assert_non_null(list);
    while (fgets(line, sizeof(line), list) != NULL) {
        if (line[0] != '#' && sscanf(line, "%*s %*s %127s", name) == 1) {
            check_zone(name);
            zones++;
        }
    }
    (void)fclose(list);
    assert_true(zones > 300);
}

static void truncated_files_and_malformed_rules_are_rejected(void **state)
{
    (void)state;
    static const char *const malformed[] = {"",
                                            "CET",
                                            "1",
                                            "<+01-1",
                                            "CET-25",
                                            "CET-1CEST",
                                            "CET-1CEST,J60,J300",
                                            "5=+1",
                                            "5=+1 ",
                                            "CET-1CEST,M13.5.0,M10.5.0",
                                            "CET-1CEST,M3.5.0,M10.5.0/3x",
                                            "99999999999999999999=1 UTC0"};
    struct buf file;
    struct buf rules;
    read_zone("Europe/Berlin", &file);
    buf_init(&rules, TIMEZONE_RULES_MAX);
    for (size_t len = 0; len < file.len; len++) {
        assert_int_equal(timezone_rules_of_file(bytes_of(file.data, len), &rules), ERR_BAD_INPUT);
    }
    for (size_t i = 0; i < COUNT_OF(malformed); i++) {
        assert_non_null(timezone_validation_error(bytes_of_str(malformed[i])));
    }
    buf_done(&rules);
    buf_done(&file);
}

/* In 2027 Berlin skips 02:00 to 03:00 on March 28, and repeats that hour on October 31. Both
 * changes are at 01:00 UTC. */
static void a_fixed_time_is_due_once_on_the_days_when_the_clocks_change(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        {"0 6 * * *", BERLIN, "2027-03-26T05:00:00Z", "2027-03-27T05:00"},
        {"0 6 * * *", BERLIN, "2027-03-27T05:00:00Z", "2027-03-28T04:00"},
        {"30 2 * * *", BERLIN, "2027-03-27T01:30:00Z", "2027-03-28T01:00"},
        {"30 2 * * *", BERLIN, "2027-03-28T01:00:00Z", "2027-03-29T00:30"},
        {"30 2 * * *", BERLIN, "2027-10-30T00:30:00Z", "2027-10-31T00:30"},
        {"30 2 * * *", BERLIN, "2027-10-31T00:30:00Z", "2027-11-01T01:30"},
        {"30 2 * * *", BERLIN, "2027-10-31T01:10:00Z", "2027-11-01T01:30"},
        {"30 * * * *", BERLIN, "2027-10-31T00:30:00Z", "2027-10-31T01:30"},
        {"30 * * * *", BERLIN, "2027-03-28T00:30:00Z", "2027-03-28T01:30"},
        {"0 0 29 2 *", BERLIN, "2028-03-01T00:00:00Z", "2032-02-28T23:00"},
        {"0 0 * * mon", "IST-5:30", "2027-01-15T08:00:00Z", "2027-01-17T18:30"},
        {"* * * * *", "", "2027-01-15T08:00:59.999Z", "2027-01-15T08:01"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char when[25];
        uint64_t after_ms = 0;
        assert_int_equal(text_parse_utc(bytes_of_str(cases[i][2]), &after_ms), ERR_OK);
        text_utc(
            cron_next_local_run(bytes_of_str(cases[i][0]), bytes_of_str(cases[i][1]), after_ms),
            when);
        when[strlen(cases[i][3])] = '\0';
        assert_string_equal(when, cases[i][3]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_zone_has_the_offsets_that_the_c_library_gives),
        cmocka_unit_test(truncated_files_and_malformed_rules_are_rejected),
        cmocka_unit_test(a_fixed_time_is_due_once_on_the_days_when_the_clocks_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
