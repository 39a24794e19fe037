/* Tests when a scheduled off-site backup is due or overdue. */
#include "backup_record/backup_record.h"

#include "test.h"

#define MINUTE_MS  (60 * UINT64_C(1000))
#define HOUR_MS    (60 * MINUTE_MS)
#define DAY_MS     (24 * HOUR_MS)
#define MIDNIGHT   (20000 * DAY_MS)
#define CONFIGURED 7
#define DAILY      BYTES_LITERAL("@daily")

/* Returns the record after a backup that began at MIDNIGHT and took ten minutes. */
static struct scheduled_backup_status after_backup(const char *error)
{
    struct scheduled_backup_status record = {0};
    backup_record_start(&record, CONFIGURED, 1, MIDNIGHT);
    assert_false(backup_record_is_due(&record, CONFIGURED, MIDNIGHT + DAY_MS));
    backup_record_finish(&record, DAILY, bytes_of_str(error), MIDNIGHT + 10 * MINUTE_MS);
    return record;
}

static void backup_is_due_on_schedule_or_when_the_schedule_is_new(void **state)
{
    (void)state;
    const struct scheduled_backup_status record = after_backup("");
    assert_false(backup_record_is_due(&record, CONFIGURED, MIDNIGHT + DAY_MS - 1));
    assert_true(backup_record_is_due(&record, CONFIGURED, MIDNIGHT + DAY_MS));
    assert_true(backup_record_is_due(&record, CONFIGURED + 1, MIDNIGHT + HOUR_MS));
    assert_true(backup_record_is_due(&record, CONFIGURED, MIDNIGHT - 365 * DAY_MS));
}

static void only_a_cheap_and_complete_backup_is_repeated_hourly(void **state)
{
    (void)state;
    struct scheduled_backup_status record = after_backup("");
    assert_false(backup_record_is_hourly_due(&record, MIDNIGHT + 2 * HOUR_MS));
    record.took_ms = BACKUP_CHEAP_MS;
    assert_false(backup_record_is_hourly_due(&record, MIDNIGHT + HOUR_MS - 1));
    assert_true(backup_record_is_hourly_due(&record, MIDNIGHT + HOUR_MS));
    record.error = BYTES_LITERAL("no space");
    assert_false(backup_record_is_hourly_due(&record, MIDNIGHT + HOUR_MS));
}

static void failed_backup_is_retried_and_becomes_overdue(void **state)
{
    (void)state;
    struct scheduled_backup_status record = after_backup("no space");
    const clk_ms retry_ms = MIDNIGHT + 70 * MINUTE_MS;
    assert_false(backup_record_is_due(&record, CONFIGURED, retry_ms - 1));
    assert_true(backup_record_is_due(&record, CONFIGURED, retry_ms));
    assert_false(backup_record_is_overdue(&record, MIDNIGHT + HOUR_MS));
    backup_record_start(&record, CONFIGURED, 2, retry_ms);
    assert_true(backup_record_is_overdue(&record, retry_ms));
    backup_record_finish(&record, DAILY, bytes_of(NULL, 0), retry_ms + MINUTE_MS);
    assert_false(backup_record_is_overdue(&record, retry_ms + MINUTE_MS));
}

static void backup_that_never_starts_becomes_overdue(void **state)
{
    (void)state;
    const struct scheduled_backup_status record = after_backup("");
    assert_false(backup_record_is_overdue(&record, MIDNIGHT + DAY_MS + 80 * MINUTE_MS));
    assert_true(backup_record_is_overdue(&record, MIDNIGHT + DAY_MS + 81 * MINUTE_MS));
}

static void location_is_shown_without_its_password(void **state)
{
    (void)state;
    char shown[BACKUP_LOCATION_MAX];
    backup_location_redact(BYTES_LITERAL("rest:https://me:p@ss@vault.test/shop"), shown);
    assert_string_equal(shown, "rest:https://vault.test/shop");
    backup_location_redact(BYTES_LITERAL("sftp:me@vault.test:/shop"), shown);
    assert_string_equal(shown, "sftp:me@vault.test:/shop");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(backup_is_due_on_schedule_or_when_the_schedule_is_new),
        cmocka_unit_test(only_a_cheap_and_complete_backup_is_repeated_hourly),
        cmocka_unit_test(failed_backup_is_retried_and_becomes_overdue),
        cmocka_unit_test(backup_that_never_starts_becomes_overdue),
        cmocka_unit_test(location_is_shown_without_its_password),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
