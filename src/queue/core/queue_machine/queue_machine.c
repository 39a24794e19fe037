/* Lists the replicated commands (machine_table.h) and the hooks (machine_hooks.h) of the queue
 * subsystem. */
#include "queue_machine/queue_machine.h"

#include "consumer/consumer.h"
#include "level/level.h"
#include "machine_hooks/machine_hooks.h"
#include "restore/restore_rows.h"

static const struct machine_kind STREAMS[] = {
    {STREAM_CMD_CREATE, 2, "stream_create", consumer_apply, NULL},
    {STREAM_CMD_UPDATE, 2, "stream_update", consumer_apply, NULL},
    {STREAM_CMD_DELETE, 2, "stream_delete", consumer_apply, NULL},
    {STREAM_CMD_FORGET, 2, "stream_forget", consumer_apply, NULL},
    {STREAM_CMD_BATCH, 2, "stream_batch", consumer_apply, NULL},
    {STREAM_CMD_AGAIN, 2, "stream_again", consumer_apply, consumer_apply},
    {STREAM_CMD_RESTORE_MESSAGE, 2, "stream_message_again", consumer_apply, consumer_apply},
    {STREAM_CMD_IF_NEW, 4, "stream_if_new", consumer_apply, NULL},
};

_Static_assert(STREAM_STORED_MAX + 64 <= RESTORE_BODY_MAX, "the largest message can be restored");

static enum err encode_restore_command_for_row(struct restore_rows *rows, enum table_id table,
                                               struct bytes key, struct bytes value,
                                               uint16_t *ret_kind)
{
    uint32_t weight = 0;
    if (table >= TABLE_STREAM_NAMES && table <= TABLE_CONSUMERS) {
        TRY(stream_restore_row_encode(table, key, value, &rows->body, &weight));
    }
    if (weight > 0) {
        rows->count += weight - 1; /* the caller counts the command as one more row */
        *ret_kind = STREAM_CMD_AGAIN;
        if (stream_row_needs_level_4(table, key, value) ||
            consumer_row_needs_level_4(table, key, value)) {
            rows->body.data[0] = LEVEL_FOURTH; /* the body's version; see machine_level */
        } else if (stream_row_needs_level_3(table, key, value) ||
                   consumer_row_needs_level_3(table, key, value)) {
            rows->body.data[0] = LEVEL_THIRD;
        }
    }
    return ERR_OK;
}

static const struct machine_hooks HOOKS = {
    .encode_row = encode_restore_command_for_row,
    .encode_message = stream_restore_message_encode,
    .message_kind = STREAM_CMD_RESTORE_MESSAGE,
    .count_streams = stream_directory_count,
};

const struct machine_subsystem_commands QUEUE_MACHINE = {
    .families[STREAM_CMD_CREATE >> 8] = {STREAMS, COUNT_OF(STREAMS)},
    .hooks = &HOOKS,
};
