/* The gateway's configuration out of a text: what the API does with a file, in memory. */
#include "traffic_text.h"

#include "gateway_file/doc_traffic.h"
#include "level/level.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    BODY_MAX = 8 * 1024 * 1024
};

static enum err add_difference(void *context, const struct traffic_difference *difference)
{
    struct buf *body = context;
    return difference->after != NULL
               ? traffic_change_put(difference->table, difference->key, *difference->after, body)
               : traffic_change_remove(difference->table, difference->key, body);
}

enum err traffic_text_apply(struct table_txn *txn, uint64_t index, const char *text,
                            struct err_note *note)
{
    struct traffic_plan plan;
    struct buf body;
    struct buf record;
    struct apply_result result = {.err = ERR_OK};
    struct apply apply = {.txn = txn,
                          .index = index,
                          .time_ms = index,
                          .principal = BYTES_LITERAL("test"),
                          .record = &record,
                          .result = &result};
    buf_init(&body, BODY_MAX);
    buf_init(&record, BODY_MAX);
    traffic_plan_init(&plan);
    enum err err = doc_traffic(bytes_of_str(text), LEVEL_NEWEST, &plan, note);
    if (err == ERR_OK) {
        err = traffic_change_begin(0, BYTES_LITERAL("a text"), &body);
    }
    if (err == ERR_OK) {
        err = traffic_plan_compare(&plan, txn, add_difference, &body);
    }
    if (err == ERR_OK) {
        err = traffic_apply(&apply, TRAFFIC_CMD_CHANGE, buf_bytes(&body));
    }
    if (err == ERR_OK && result.err != ERR_OK) {
        err = err_note_set(note, result.err, "%s", result.reason);
    }
    traffic_plan_done(&plan);
    buf_done(&body);
    buf_done(&record);
    return err;
}

void traffic_text_spoil(struct table_txn *txn, const char *id)
{
    static const uint8_t unknown[] = {200, 0, 0}; /* a field, empty */
    struct bytes row;
    struct buf copy;
    buf_init(&copy, BODY_MAX);
    bool ok = table_get(txn, TABLE_ROUTES, bytes_of_str(id), &row) == ERR_OK &&
              buf_append(&copy, row) == ERR_OK &&
              buf_append(&copy, bytes_of(unknown, sizeof(unknown))) == ERR_OK &&
              table_put(txn, TABLE_ROUTES, bytes_of_str(id), buf_bytes(&copy)) == ERR_OK;
    CHECK(ok);
    buf_done(&copy);
}

struct traffic_table *traffic_text_table(const char *text)
{
    struct table_mem *mem = table_mem_new();
    struct table_txn txn;
    struct err_note note = {{0}};
    struct traffic_table *table = NULL;
    table_txn_init(&txn, table_mem_backend(), mem, 1, false);
    enum err err = traffic_text_apply(&txn, 1, text, &note);
    if (err == ERR_OK) {
        err = traffic_table_build(&txn, &table);
    }
    if (err != ERR_OK) {
        (void)fprintf(stderr, "%s: %s\n", err_name(err), note.text);
        abort();
    }
    table_mem_free(mem);
    return table;
}
