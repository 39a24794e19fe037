/* Encodes the record of the scheduled backups, and decides when they run. See backup_record.h. */
#include "backup_record/backup_record.h"

#include "cron/cron.h"

enum {
    RECORD_VERSION = 1
};

enum err backup_record_get(struct table_txn *txn, struct scheduled_backup_status *ret_record,
                           struct bytes *ret_stored)
{
    struct scheduled_backup_status record;
    struct bytes stored = {NULL, 0};
    TRY(err_ignore(setting_text(txn, BYTES_LITERAL(BACKUP_RECORD_SETTING), &stored),
                   ERR_NOT_FOUND));
    struct reader r = reader_of(stored);
    const uint8_t version = read_u8(&r);
    record.configured_ms = read_varint(&r);
    record.node = read_varint(&r);
    record.started_ms = read_varint(&r);
    record.next_ms = read_varint(&r);
    record.due_ms = read_varint(&r);
    record.succeeded_ms = read_varint(&r);
    record.took_ms = read_varint(&r);
    record.progress = read_blob(&r, BACKUP_TEXT_MAX);
    record.error = read_blob(&r, BACKUP_TEXT_MAX);
    *ret_record =
        reader_ok(&r) && version == RECORD_VERSION ? record : (struct scheduled_backup_status){0};
    *ret_stored = stored;
    return ERR_OK;
}

enum err backup_record_encode(const struct scheduled_backup_status *record, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, RECORD_VERSION);
    write_varint(&w, record->configured_ms);
    write_varint(&w, record->node);
    write_varint(&w, record->started_ms);
    write_varint(&w, record->next_ms);
    write_varint(&w, record->due_ms);
    write_varint(&w, record->succeeded_ms);
    write_varint(&w, record->took_ms);
    write_blob(&w, record->progress);
    write_blob(&w, record->error);
    return w.err;
}

bool backup_record_is_due(const struct scheduled_backup_status *record, clk_ms configured_ms,
                          clk_ms now_ms)
{
    /* After the clock was set back, `next_ms` may be years away. */
    const bool was_set_back = record->started_ms > now_ms + BACKUP_GRACE_MS;
    return record->node == 0 &&
           (record->configured_ms != configured_ms || now_ms >= record->next_ms || was_set_back);
}

bool backup_record_is_hourly_due(const struct scheduled_backup_status *record, clk_ms now_ms)
{
    return record->node == 0 && record->error.len == 0 && record->succeeded_ms > 0 &&
           record->took_ms <= BACKUP_CHEAP_MS && now_ms >= record->succeeded_ms + BACKUP_HOURLY_MS;
}

bool backup_record_is_overdue(const struct scheduled_backup_status *record, clk_ms now_ms)
{
    return record->due_ms > 0 && now_ms > record->due_ms + BACKUP_GRACE_MS + 2 * record->took_ms;
}

void backup_record_start(struct scheduled_backup_status *record, clk_ms configured_ms,
                         uint32_t node, clk_ms now_ms)
{
    if (record->configured_ms != configured_ms || record->due_ms > now_ms) {
        record->due_ms = now_ms;
    }
    if (record->configured_ms != configured_ms) {
        record->error = bytes_of(NULL, 0);
    }
    record->configured_ms = configured_ms;
    record->node = node;
    record->started_ms = now_ms;
    record->progress = bytes_of(NULL, 0);
}

void backup_record_finish(struct scheduled_backup_status *record, struct bytes cron,
                          struct bytes error, clk_ms now_ms)
{
    const clk_ms scheduled_ms = cron_next_run(cron, now_ms);
    const clk_ms retry_ms = now_ms + BACKUP_RETRY_MS;
    record->node = 0;
    record->progress = bytes_of(NULL, 0);
    record->error = error;
    record->next_ms =
        scheduled_ms == 0 || (error.len > 0 && retry_ms < scheduled_ms) ? retry_ms : scheduled_ms;
    if (error.len == 0) {
        record->succeeded_ms = record->started_ms;
        record->took_ms = now_ms > record->started_ms ? now_ms - record->started_ms : 0;
        record->due_ms = record->next_ms;
    }
}

void backup_location_redact(struct bytes location, char dest[BACKUP_LOCATION_MAX])
{
    const size_t slash = bytes_find(location, '/');
    size_t head = 0;
    size_t tail = 0;
    if (bytes_has_prefix(bytes_from(location, slash), BYTES_LITERAL("//"))) {
        for (size_t i = slash; i < location.len; i++) {
            head = location.data[i] == '@' ? slash + 2 : head;
            tail = location.data[i] == '@' ? i + 1 : tail;
        }
    }
    size_t len = 0;
    for (size_t i = 0; i < location.len && len + 1 < BACKUP_LOCATION_MAX; i++) {
        if (i < head || i >= tail) {
            dest[len++] = (char)location.data[i];
        }
    }
    dest[len] = '\0';
}
