/* Reads the schedule of backups from its secret, and passes it to child processes. */
#include "backup_scheduler/backup_scheduler.h"

#include "clk/clk_now.h"
#include "cron/cron.h"
#include "json_in/json_in.h"
#include "node/node_ext.h"
#include "text/text.h"
#include "token_cache/token_cache_offsite.h"

#include <stdio.h>

/* The `version` 0 is the newest one. */
static enum err read_schedule(struct secret_manager *secrets, struct table_txn *txn,
                              uint32_t version, json_t **ret_schedule, struct err_note *note)
{
    struct buf text;
    char reference[SECRET_STORE_PATH_MAX] = "secret:" SECRET_STORE_BACKUP_PATH;
    if (version > 0) {
        (void)snprintf(reference, sizeof(reference), "secret:" SECRET_STORE_BACKUP_PATH "#%u",
                       version);
    }
    buf_init(&text, BACKUP_SCHEDULE_MAX);
    const enum err err = secret_manager_get_backup_secret(secrets, txn, reference, &text, note);
    json_t *schedule = NULL;
    if (err == ERR_OK && text.len > 0) {
        schedule = json_loadb((const char *)text.data, text.len, 0, NULL);
        explicit_bzero(text.data, text.len);
    }
    buf_done(&text);
    TRY(err);
    if (cron_validation_error(json_member_text(schedule, "schedule")) != NULL) {
        json_decref(schedule);
        return err_note_set(note, ERR_BAD_INPUT,
                            "the schedule is invalid: run flotilla backups schedule again");
    }
    *ret_schedule = schedule;
    return ERR_OK;
}

enum err backup_schedule_get(struct secret_manager *secrets, struct table_txn *txn,
                             json_t **ret_schedule, struct err_note *note)
{
    return read_schedule(secrets, txn, 0, ret_schedule, note);
}

/* The newest schedule of a location comes first, and counts. All must fit into a schedule. */
static void add_earlier_schedule(json_t *earlier, json_t *schedule, const json_t *current)
{
    const json_t *location = json_object_get(schedule, "repository");
    json_t *carried = json_incref(json_object_get(schedule, "earlier"));
    (void)json_object_del(schedule, "earlier");
    if (!json_equal(location, json_object_get(current, "repository")) &&
        json_object_get(earlier, json_string_value(location)) == NULL &&
        json_dumpb(earlier, NULL, 0, 0) + json_dumpb(schedule, NULL, 0, 0) <
            BACKUP_SCHEDULE_MAX / 2) {
        (void)json_object_set(earlier, json_string_value(location), schedule);
    }
    for (size_t i = 0; i < json_array_size(carried); i++) {
        add_earlier_schedule(earlier, json_array_get(carried, i), current);
    }
    json_decref(carried);
}

/* Returns the last schedule of each other location in the secret's older versions, by location. The
 * field "replaced" has the time of the next version. */
static json_t *read_earlier_schedules(struct secret_manager *secrets, struct table_txn *txn,
                                      json_t *current)
{
    struct secret_reference name = {BYTES_LITERAL(SECRET_STORE_BACKUP_PATH), 0};
    struct encrypted_secret next;
    struct err_note note = {{0}};
    json_t *earlier = json_object();
    for (json_t *schedule = NULL;
         secret_store_get(txn, name, &next) == ERR_OK && next.name.version > 1 &&
         read_schedule(secrets, txn, next.name.version - 1, &schedule, &note) == ERR_OK;
         json_decref(schedule)) {
        char replaced[25];
        name.version = next.name.version - 1;
        text_utc(clk_meta_date(next.created_ms), replaced);
        (void)json_object_set_new(schedule, "replaced", json_string(replaced));
        add_earlier_schedule(earlier, schedule, current);
    }
    add_earlier_schedule(earlier, current, current); /* for those that it carries */
    return earlier;
}

static enum err add_node_object(const struct node *node, struct secret_manager *secrets,
                                struct table_txn *txn, json_t *schedule, struct err_note *note)
{
    const struct node_cfg *cfg = node_config(node);
    struct buf password;
    buf_init(&password, BACKUP_SCHEDULE_MAX);
    const enum err err = secret_manager_get_backup_secret(
        secrets, txn, "secret:" SECRET_STORE_COPIES_PATH, &password, note);
    /* The token's file exists, and nothing else locks it. */
    json_t *object = json_pack("{s:s*,s:s+,s:o*}", "secret_file", cfg->secret_file, "lock_file",
                               cfg->data_dir, "/offsite.token", "copies_password",
                               json_stringn((const char *)password.data, password.len));
    buf_done(&password);
    (void)json_object_set_new(object, "earlier", read_earlier_schedules(secrets, txn, schedule));
    TRY(json_object_set_new(schedule, "node", object) == 0 ? ERR_OK : ERR_BAD_INPUT);
    return err_ignore(err, ERR_NOT_FOUND);
}

enum err backup_variables_get(const struct node *node, const struct backup_scheduler_cfg *cfg,
                              struct table_txn *txn, struct backup_variables *ret_variables,
                              struct err_note *note)
{
    char token[SECRET_TEXT_MAX];
    char address[NET_ADDR_TEXT_MAX];
    struct net_addr http = cfg->http;
    struct buf *to = &ret_variables->text;
    json_t *schedule = NULL;
    *ret_variables = (struct backup_variables){0};
    buf_init(to, 3 * (size_t)BACKUP_SCHEDULE_MAX);
    if (http.len == 0) {
        return err_note_set(note, ERR_UNSUPPORTED, "the node has no HTTP API without TLS");
    }
    if (net_addr_is_any(&http)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&http), &http));
    }
    TRY(token_cache_offsite_token(node_config(node)->data_dir, token, note));
    TRY(buf_printf(to, "FLOTILLA_ADDR=%s%cFLOTILLA_TOKEN=%s%c" BACKUP_SCHEDULE_VARIABLE "=",
                   net_addr_format(&http, address), 0, token, 0));
    TRY(err_ignore(backup_schedule_get(cfg->secrets, txn, &schedule, note), ERR_NOT_FOUND));
    schedule = schedule != NULL ? schedule : json_object();
    enum err err = add_node_object(node, cfg->secrets, txn, schedule, note);
    err = err == ERR_OK ? json_in_write(schedule, to) : err;
    json_decref(schedule);
    TRY(err);
    TRY(buf_append(to, bytes_of("", 1)));
    const char *at = (const char *)to->data;
    for (size_t i = 0; i + 1 < COUNT_OF(ret_variables->list); i++, at += strlen(at) + 1) {
        ret_variables->list[i] = at;
    }
    return ERR_OK;
}
