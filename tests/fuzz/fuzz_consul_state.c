/* Fuzz target of Consul's state.bin: it is refused, or becomes the same list wherever it is cut;
 * and that list is merged into a state, twice, without an error that would stop every node.
 *
 * Input: the size of the pieces u8, then the file. */
#include "access/access_table.h"
#include "app_machine/app_machine.h"
#include "check/check.h"
#include "consul_migration/consul_migration_items.h"
#include "level/level.h"
#include "machine/machine.h"
#include "restore/restore.h"
#include "restore_merge/restore_merge.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    CAPACITY = 8 * 1024 * 1024,
    PIECE = 700 /* items lie across them */
};

struct test_machine {
    struct table_txn txn;
    struct machine machine;
    struct buf body;
    struct buf command;
    uint64_t index;
};

static void on_left_out(struct migration_report *report, const char *what, struct bytes name,
                        struct bytes why)
{
    (void)report;
    (void)name;
    CHECK(what != NULL && why.len > 0);
}

static enum err convert_snapshot(struct bytes state, size_t step, struct buf *list)
{
    struct migration_report report = {.left_out = on_left_out};
    struct migration_items *items =
        migration_items_new("dc1", &ACCESS_MANAGEMENT, LEVEL_NEWEST, &report);
    struct err_note note = {{0}};
    enum err err = ERR_OK;
    for (bool ended = false; err == ERR_OK && !ended;) {
        struct bytes piece = bytes_of(state.data, step < state.len ? step : state.len);
        state = bytes_from(state, piece.len);
        ended = piece.len == 0;
        err = migration_items_feed(items, piece, list, &note);
    }
    CHECK(err == ERR_OK || ((err == ERR_CORRUPT || err == ERR_TOO_LARGE) && note.text[0] != '\0'));
    migration_items_free(items);
    return err;
}

/* Its body was encoded with that result; it is not refused. */
static uint64_t apply_command(struct test_machine *run, enum err encoded, uint16_t kind)
{
    const struct machine_command command = {
        .kind = kind,
        .proposer = {.node = 1, .incarnation = 1, .sequence = run->index + 1},
        .body = buf_bytes(&run->body)};
    struct machine_result result;
    buf_clear(&run->command);
    CHECK(encoded == ERR_OK &&
          machine_command_encode(&APP_MACHINE, &command, &run->command) == ERR_OK);
    run->index++;
    const struct machine_entry entry = {
        .index = run->index, .time_ms = run->index, .command = buf_bytes(&run->command)};
    CHECK(machine_apply(&run->machine, &run->txn, &entry, NULL, &result) == ERR_OK);
    CHECK(result.result.err == ERR_OK);
    buf_clear(&run->body);
    return result.result.value;
}

static void merge_item_list(struct test_machine *run, uint64_t id, struct bytes list)
{
    struct access_table *table = NULL;
    struct buf rows;
    uint64_t count = 0;
    buf_init(&rows, CAPACITY);
    (void)apply_command(run, restore_begin_encode(id, &run->body), RESTORE_CMD_BEGIN);
    for (; list.len > 0; count++) {
        struct bytes piece = bytes_of(list.data, PIECE < list.len ? PIECE : list.len);
        list = bytes_from(list, piece.len);
        buf_clear(&rows);
        CHECK(restore_piece_encode(count, piece, &rows) == ERR_OK);
        (void)apply_command(run, restore_rows_encode(id, count, buf_bytes(&rows), &run->body),
                            RESTORE_CMD_ROWS);
    }
    (void)apply_command(run, restore_commit_encode(id, count, &run->body), RESTORE_CMD_MERGE);
    while (apply_command(run, restore_clear_encode(&run->body), RESTORE_CMD_CLEAR) == 1) {
    }
    CHECK(access_table_build(&run->txn, "dc1", &table) == ERR_OK);
    access_table_free(table);
    buf_done(&rows);
}

static void merge_twice(struct bytes list)
{
    const struct access_object first = {
        .kind = ACCESS_TOKEN, .id = ACCESS_MANAGEMENT, .secret = {1}};
    struct table_mem *mem = table_mem_new();
    struct test_machine run = {.index = 0};
    table_txn_init(&run.txn, table_mem_backend(), mem, 1, false);
    machine_init(&run.machine, &APP_MACHINE);
    buf_init(&run.body, CAPACITY);
    buf_init(&run.command, CAPACITY);
    (void)apply_command(&run, access_begin_encode(&first, false, 0, &run.body), ACCESS_CMD_BEGIN);
    merge_item_list(&run, 1, list);
    merge_item_list(&run, 2, list);
    buf_done(&run.body);
    buf_done(&run.command);
    machine_done(&run.machine);
    table_mem_free(mem);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    struct bytes state = bytes_of(data + 1, size - 1);
    struct buf whole;
    struct buf cut;
    buf_init(&whole, CAPACITY);
    buf_init(&cut, CAPACITY);
    enum err err = convert_snapshot(state, SIZE_MAX, &whole);
    CHECK(convert_snapshot(state, 1 + (size_t)data[0], &cut) == err);
    CHECK(bytes_eq(buf_bytes(&whole), buf_bytes(&cut)));
    merge_twice(buf_bytes(&whole)); /* also what came before the damage */
    buf_done(&whole);
    buf_done(&cut);
    return 0;
}
