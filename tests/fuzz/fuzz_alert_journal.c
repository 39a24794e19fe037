/* Fuzz target of the readers of a rule's replicated alerts. The input is both a record and a row.
 * Whatever was read, the sender's next rows bring the journal up to date. */
#include "alert_rules/alert_journal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    ROWS_MAX = 100
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct rule rule = {.name = "r"};
    const struct bytes input = bytes_of(data, min_u64(size, SETTING_LARGE_MAX));
    struct alert_journal journal = {0};
    struct alert_set alerts = {0};
    alert_journal_read_record(&journal, input);
    alert_journal_end_read(&journal, &alerts, &rule, 1);
    alert_journal_read_row(&journal, "0123456789abcdef-1-2", input);
    alert_journal_end_read(&journal, &alerts, &rule, 1);
    alert_journal_drop_unclaimed(&journal);

    const struct alert_journal_writer writer = {&alerts, rule.name, 1, true, 2};
    char name[ALERT_NAME_MAX + 1];
    struct buf row;
    buf_init(&row, SETTING_LARGE_MAX);
    for (size_t count = 0; alert_journal_next_row(&journal, &writer, name, &row); count++) {
        CHECK(count < ROWS_MAX);
        alert_journal_read_row(&journal, name, buf_bytes(&row));
        alert_journal_end_read(&journal, &alerts, &rule, 1);
        buf_clear(&row);
    }
    buf_done(&row);
    alert_journal_free(&journal);
    alert_set_free(&alerts);
    return 0;
}
