/* Loads and saves the file of the AP store. The file has a header followed by pieces
 * encoded by the ap_store module, each with checksums. docs/internals/disk-format.md describes the
 * format.
 *
 * Changes are appended. A new file is written under a temporary name and replaces the old file once
 * it is complete. That happens after startup, after a failure, when the old file is twice as large
 * as the store, and when records were dropped without a tombstone. The event loop encodes a few
 * megabytes at a time, and a background job writes and syncs them. Nothing waits for the file, and
 * a failure is not fatal, because the other nodes and the clients have all of its data. */
#include "crc/crc32c.h"
#include "gossip/gossip_priv.h"
#include "log/log.h"

#define NEW_NAME      GOSSIP_FILE ".tmp"
#define MAGIC         "FLTLSOFT"
#define SAVE_PAUSE    CLK_MS(500)
#define FAILURE_PAUSE CLK_S(5)

enum {
    FORMAT = 1,
    HEAD_BYTES = 24,
    FRAME_BYTES = 12,
    BATCH_BYTES = 2 * 1024 * 1024,
    RECORD_OVERHEAD = 48,   /* approximate extra bytes per record in a piece */
    SLACK_BYTES = 64 * 1024 /* keeps a small store's file from being rewritten constantly */
};

static void encode_file_header(uint8_t head[HEAD_BYTES], uint64_t cluster_id)
{
    memcpy(head, MAGIC, sizeof(MAGIC) - 1);
    put_u32(head + 8, FORMAT);
    put_u64(head + 12, cluster_id);
    put_u32(head + 20, crc32c(0, head, 20));
}

/* Fetches the cluster ID if it is still unknown. The nodes of a new cluster learn it only after
 * they have connected to each other. */
static void learn_cluster_id(struct gossip *gossip)
{
    struct node_status status;
    if (gossip->cluster_id == 0) {
        node_status_get(gossip->controller.edge, &status);
        gossip->cluster_id = status.cluster_id;
    }
}

static void close_store_file(struct gossip_store_file_state *file)
{
    disk_close(file->file);
    file->file = NULL;
}

void gossip_file_close(struct gossip_store_file_state *file)
{
    close_store_file(file);
    buf_done(&file->pieces);
}

enum err gossip_file_bequeath(struct disk *disk, uint64_t cluster_id, struct err_note *note)
{
    uint8_t head[HEAD_BYTES] = {0};
    uint8_t expected[HEAD_BYTES];
    struct disk_file *file = NULL;
    size_t got = 0;
    enum err err = disk_open(disk, GOSSIP_FILE, &file, note);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    encode_file_header(expected, cluster_id);
    /* An unreadable header is ignored here; the node reports it at startup. */
    if (disk_read(file, 0, head, sizeof(head), &got, note) == ERR_OK &&
        memcmp(head, expected, sizeof(head)) == 0) {
        encode_file_header(head, 0);
        err = disk_write(file, 0, bytes_of(head, sizeof(head)), note);
        if (err == ERR_OK) {
            err = disk_sync(file, note);
        }
    }
    disk_close(file);
    return err;
}

/* ---- loading --------------------------------------------------------------------------------- */

static void log_file_corruption(const struct gossip_store_file_state *file, const char *detail)
{
    log_event(LOG_SOFT_FILE_DAMAGED, "offset=%llu detail=%s", (unsigned long long)file->size,
              detail);
}

/* Reads the next `size` bytes of the file. Returns false on a read error, or if the file ends
 * early, as it does after a crash during a write. */
static bool read_from_file(struct gossip_store_file_state *file, void *dest, size_t size)
{
    size_t got = 0;
    if (disk_read(file->file, file->size, dest, size, &got, &file->note) != ERR_OK) {
        log_file_corruption(file, file->note.text);
        return false;
    }
    file->size += got;
    return got == size;
}

void gossip_file_open(struct gossip *gossip)
{
    struct gossip_store_file_state *file = &gossip->file;
    uint8_t head[HEAD_BYTES] = {0};
    uint8_t expected[HEAD_BYTES];
    buf_init(&file->pieces, HEAD_BYTES + BATCH_BYTES + FRAME_BYTES + AP_MESSAGE_MAX);
    learn_cluster_id(gossip);
    enum err err =
        disk_open(node_disk(gossip->controller.node), GOSSIP_FILE, &file->file, &file->note);
    if (err != ERR_OK) {
        if (err != ERR_NOT_FOUND) {
            log_file_corruption(file, file->note.text);
        }
        return;
    }
    bool has_head = read_from_file(file, head, sizeof(head));
    uint64_t cluster_id = get_u64(head + 12);
    encode_file_header(expected, cluster_id);
    if (!has_head || memcmp(head, expected, sizeof(head)) != 0) {
        log_file_corruption(file, "the header is corrupt or from another version");
        close_store_file(file);
    } else if (cluster_id != 0 && cluster_id != gossip->cluster_id) {
        log_file_corruption(file, "the file belongs to another cluster");
        close_store_file(file);
    }
}

/* Loads the next piece of the file into the AP store. Returns false if no further piece can be
 * read. */
static bool load_next_piece(struct gossip *gossip)
{
    static const uint8_t zeros[FRAME_BYTES];
    struct gossip_store_file_state *file = &gossip->file;
    uint8_t frame[FRAME_BYTES];
    if (!read_from_file(file, frame, sizeof(frame)) || memcmp(frame, zeros, sizeof(zeros)) == 0) {
        return false;
    }
    uint32_t len = get_u32(frame);
    buf_clear(&file->pieces);
    if (get_u32(frame + 8) != crc32c(0, frame, 8) || len == 0 ||
        buf_reserve(&file->pieces, len) != ERR_OK) {
        log_file_corruption(file,
                            "the length of a chunk is corrupt: the rest of the file is skipped");
        return false;
    }
    const struct bytes piece = bytes_of(file->pieces.data, len);
    if (!read_from_file(file, file->pieces.data, len)) {
        return false;
    }
    if (get_u32(frame + 4) != crc32c(0, piece.data, len) ||
        ap_store_load_piece(gossip->store, gossip_read_clocks(gossip), piece, file->after_gap) !=
            ERR_OK) {
        log_file_corruption(file, "the chunk that ends here is corrupt and is skipped");
        file->after_gap = true;
    }
    return true;
}

bool gossip_file_load(struct gossip *gossip)
{
    struct gossip_store_file_state *file = &gossip->file;
    const uint64_t end = file->size + BATCH_BYTES;
    while (file->file != NULL && file->size < end) {
        if (!load_next_piece(gossip)) {
            close_store_file(file);
        }
    }
    return file->file == NULL;
}

/* ---- saving ---------------------------------------------------------------------------------- */

static enum err create_temporary_file(struct disk *disk, struct gossip_store_file_state *file)
{
    close_store_file(file);
    TRY(err_ignore(disk_remove(disk, NEW_NAME, &file->note), ERR_NOT_FOUND));
    return disk_create(disk, NEW_NAME, &file->file, &file->note);
}

static void write_file_pieces(struct job *job)
{
    struct gossip *gossip = CONTAINER_OF(job, struct gossip, file.job);
    struct gossip_store_file_state *file = &gossip->file;
    struct disk *disk = node_disk(gossip->controller.node);
    enum err err = file->size == 0 ? create_temporary_file(disk, file) : ERR_OK;
    if (err == ERR_OK) {
        err = disk_write(file->file, file->size, buf_bytes(&file->pieces), &file->note);
    }
    if (err == ERR_OK) {
        err = disk_sync(file->file, &file->note);
    }
    if (err == ERR_OK && file->is_new && file->is_complete) {
        err = disk_rename(file->file, GOSSIP_FILE, &file->note);
        if (err == ERR_OK) {
            err = disk_sync_dir(disk, &file->note);
        }
    }
    if (err != ERR_OK) {
        struct err_note unused;
        /* frees space, as the disk may be full */
        enum err removed = disk_remove(disk, NEW_NAME, &unused);
        (void)removed;
        close_store_file(file);
    }
    file->err = err;
}

static void on_pieces_written(struct job *job)
{
    struct gossip *gossip = CONTAINER_OF(job, struct gossip, file.job);
    struct gossip_store_file_state *file = &gossip->file;
    file->is_busy = false;
    file->size += file->pieces.len;
    file->is_new = file->is_new && !file->is_complete;
    file->save_at = file->is_complete ? loop_now(gossip->controller.loop) + SAVE_PAUSE : 0;
    buf_recycle(&file->pieces, file->is_complete ? SLACK_BYTES : file->pieces.max);
    if (file->err != ERR_OK) {
        if (!file->has_failed) {
            log_event(LOG_SOFT_UNSAVED, "error=%s detail=%s", err_name(file->err), file->note.text);
        }
        file->save_at = loop_now(gossip->controller.loop) + FAILURE_PAUSE;
    }
    file->has_failed = file->err != ERR_OK || (file->has_failed && file->is_new);
    if (file->err != ERR_OK && gossip->is_stopping) {
        gossip_finish_stop(gossip);
    } else {
        gossip_file_save(gossip);
    }
}

static bool needs_file_rewrite(const struct gossip *gossip, bool has_lost_records)
{
    const struct gossip_store_file_state *file = &gossip->file;
    struct ap_store_stats counts;
    ap_store_get_counts(gossip->store, &counts);
    uint64_t map_bytes =
        counts.bytes + counts.removal_bytes + (counts.records + counts.removals) * RECORD_OVERHEAD;
    if (file->file == NULL || file->err != ERR_OK) {
        return true;
    }
    return !file->is_new && (has_lost_records || file->cluster_id != gossip->cluster_id ||
                             (file->size > 2 * map_bytes + SLACK_BYTES && !gossip->is_stopping));
}

static void encode_file_pieces(struct gossip *gossip, bool rewrite)
{
    struct gossip_store_file_state *file = &gossip->file;
    struct writer w = writer_of(&file->pieces);
    buf_clear(&file->pieces);
    if (rewrite) {
        ap_store_restart_save(gossip->store);
        file->is_new = true;
        file->size = 0;
        file->cluster_id = gossip->cluster_id;
        encode_file_header(writer_take(&w, HEAD_BYTES), file->cluster_id);
    }
    do {
        size_t at = file->pieces.len;
        (void)writer_take(&w, FRAME_BYTES);
        CHECK(w.err == ERR_OK);
        file->is_complete = ap_store_save_piece(gossip->store, &file->pieces);
        uint8_t *frame = file->pieces.data + at;
        size_t len = file->pieces.len - at - FRAME_BYTES;
        put_u32(frame, (uint32_t)len);
        put_u32(frame + 4, crc32c(0, frame + FRAME_BYTES, len));
        put_u32(frame + 8, crc32c(0, frame, 8));
    } while (!file->is_complete && file->pieces.len < BATCH_BYTES);
}

void gossip_file_save(struct gossip *gossip)
{
    struct gossip_store_file_state *file = &gossip->file;
    bool has_lost_records;
    if (file->is_busy ||
        (!gossip->is_stopping && loop_now(gossip->controller.loop) < file->save_at)) {
        return;
    }
    learn_cluster_id(gossip);
    if (!ap_store_is_unsaved(gossip->store, &has_lost_records) && file->err == ERR_OK &&
        (file->file == NULL || file->cluster_id == gossip->cluster_id)) {
        if (gossip->is_stopping) {
            gossip_finish_stop(gossip);
        }
        return;
    }
    encode_file_pieces(gossip, needs_file_rewrite(gossip, has_lost_records));
    file->job =
        (struct job){.work = write_file_pieces, .done = on_pieces_written, .rank = JOB_SHORT};
    file->is_busy = true;
    enum err err = jobs_run(node_jobs(gossip->controller.edge), &file->job);
    if (err != ERR_OK) {
        file->err = err_note_set(&file->note, err, "no thread is available to write the file");
        on_pieces_written(&file->job);
    }
}
