/* Removes possibly wrong messages from the block files at startup.
 *
 * A sequence number must always identify the same payload. Block files can break that rule if the
 * Raft log lost its last entries, or if a diverged state assigned the sequence numbers. A marker
 * file in the block directory records this until a start has truncated the files:
 *
 *   doubted          empty. The state built at startup is correct; later messages are removed.
 *   doubted-GROUP    index u64. The same applies if that state is no newer than the index;
 *                    otherwise all messages of the group are removed.
 *
 * Messages that are still in the Raft log are applied again, and the rest are fetched from other
 * replicas. */
#include "log/log.h"
#include "payloads/payloads_priv.h"

#include <stdio.h>
#include <stdlib.h>

#define DOUBTED "doubted"

/* Returns the name of the marker file for `group`. Group 0 gives the marker that covers all
 * groups. */
static const char *marker_file_name(char to[DISK_NAME_MAX], raft_group_id group)
{
    (void)snprintf(to, DISK_NAME_MAX, DOUBTED "-%x", group);
    return group == 0 ? DOUBTED : to;
}

/* ---- marker files ---------------------------------------------------------------------------- */

enum err payloads_doubt(const char *data_dir, struct err_note *note)
{
    struct disk_loop *disk = NULL;
    enum err err = payloads_dir_open(data_dir, &disk, note);
    if (err == ERR_OK) {
        err = disk_replace(disk_loop_base(disk), DOUBTED, bytes_of(NULL, 0), note);
    }
    disk_loop_close(disk);
    return err;
}

void payloads_mark_diverged(struct payloads *payloads, raft_group_id group,
                            raft_index trusted_index)
{
    char name[DISK_NAME_MAX];
    uint8_t index[sizeof(trusted_index)];
    struct err_note note = {{0}};
    put_u64(index, trusted_index);
    enum err err = disk_replace(disk_loop_base(payloads->disk), marker_file_name(name, group),
                                bytes_of(index, group == 0 ? 0 : sizeof(index)), &note);
    if (err != ERR_OK) {
        log_event(LOG_BLOCKS_FAILED, "what=distrust error=%s detail=%s", err_name(err), note.text);
    }
}

bool payloads_are_diverged(struct payloads *payloads, raft_group_id group)
{
    char name[DISK_NAME_MAX];
    struct disk_file *mark = NULL;
    enum err err =
        disk_open(disk_loop_base(payloads->disk), marker_file_name(name, group), &mark, NULL);
    disk_close(mark);
    return err == ERR_OK;
}

/* ---- truncating block files ------------------------------------------------------------------ */

struct truncate_request {
    struct block_store *blocks;
    const struct blocks_stream_key *key;
    raft_index trusted_index;
    struct err_note *note;
};

static enum err truncate_stream_files(void *context, struct table_txn *txn)
{
    const struct truncate_request *cut = context;
    struct payloads_needed_seq_iterator rows;
    uint64_t applied = 0;
    enum err err = table_applied(txn, &applied);
    payloads_needed_seqs_init(&rows, txn, cut->key);
    bool is_sound = applied <= cut->trusted_index;
    if (err != ERR_OK ||
        (is_sound && rows.status != PAYLOADS_PRESENT && applied >= cut->key->born)) {
        return err;
    }
    return blocks_truncate(cut->blocks, cut->key,
                           is_sound && rows.status == PAYLOADS_PRESENT ? rows.stream.last : 0,
                           cut->note);
}

/* Returns the Raft index stored in a marker file, up to which the state is correct. Returns 0
 * (trust nothing) if the marker cannot be read. */
static raft_index read_divergence_marker_index(struct disk *disk, const char *name)
{
    struct buf content;
    buf_init(&content, 2 * sizeof(raft_index));
    bool ok = disk_read_all(disk, name, &content, NULL) == ERR_OK;
    raft_index trusted_index =
        ok && content.len == sizeof(trusted_index) ? get_u64(content.data) : 0;
    buf_done(&content);
    return trusted_index;
}

static enum err truncate_group(struct payloads *payloads, raft_group_id group,
                               struct err_note *note)
{
    char name_buffer[DISK_NAME_MAX];
    const char *name = marker_file_name(name_buffer, group);
    struct disk *disk = disk_loop_base(payloads->disk);
    raft_index trusted_index = group == 0 ? UINT64_MAX : read_divergence_marker_index(disk, name);
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(payloads->blocks, &count);
    enum err err = ERR_OK;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        struct truncate_request cut = {payloads->blocks, &keys[i], trusted_index, note};
        if (group == 0 || keys[i].group == group) {
            err = store_look(payloads->store, keys[i].group, truncate_stream_files, &cut);
        }
    }
    mem_free(keys);
    TRY(err);
    TRY(blocks_sync(payloads->blocks, 0, note));
    TRY(disk_remove(disk, name, note));
    return disk_sync_dir(disk, note);
}

struct diverged_replica_search {
    bool found;
    raft_group_id group;
};

static void find_marker_file(void *context, const char *name)
{
    struct diverged_replica_search *search = context;
    char same[DISK_NAME_MAX];
    const char *number = strchr(name, '-');
    raft_group_id group = number == NULL ? 0 : (raft_group_id)strtoul(number + 1, NULL, 16);
    if (strcmp(name, marker_file_name(same, group)) == 0) {
        *search = (struct diverged_replica_search){true, group};
    }
}

enum err payloads_truncate_diverged(struct payloads *payloads, struct err_note *note)
{
    for (;;) {
        struct diverged_replica_search search = {0};
        TRY(disk_list(disk_loop_base(payloads->disk), find_marker_file, &search, note));
        if (!search.found) {
            return ERR_OK;
        }
        TRY(truncate_group(payloads, search.group, note));
    }
}
