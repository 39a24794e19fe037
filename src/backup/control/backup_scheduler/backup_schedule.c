/* Reads the schedule of off-site backups from its secret. */
#include "backup_scheduler/backup_scheduler.h"

#include "cron/cron.h"

struct bytes backup_schedule_string_field(const json_t *schedule, const char *key)
{
    const char *text = json_string_value(json_object_get(schedule, key));
    return bytes_of_str(text != NULL ? text : "");
}

enum err backup_schedule_get(struct secret_manager *secrets, struct table_txn *txn,
                             json_t **ret_schedule, struct err_note *note)
{
    struct buf text;
    buf_init(&text, BACKUP_SCHEDULE_MAX);
    const enum err err = secret_manager_get_backup_secret(secrets, txn, &text, note);
    json_t *schedule = NULL;
    if (err == ERR_OK && text.len > 0) {
        schedule = json_loadb((const char *)text.data, text.len, 0, NULL);
        explicit_bzero(text.data, text.len);
    }
    buf_done(&text);
    TRY(err);
    if (cron_validation_error(backup_schedule_string_field(schedule, "schedule")) != NULL) {
        json_decref(schedule);
        return err_note_set(note, ERR_BAD_INPUT,
                            "the schedule is invalid: run flotilla offsite schedule again");
    }
    *ret_schedule = schedule;
    return ERR_OK;
}
