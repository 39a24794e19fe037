/* Writes message payloads to backups and reads them back. payloads_backup.h describes the
 * format. */
#include "payloads/payloads_backup.h"

#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

enum {
    RECORDS_ENOUGH = 512 * 1024,
    RECORDS_MAX = RECORDS_ENOUGH + BLOCKS_RECORD_HEAD + BLOCKS_MESSAGE_MAX
};

/* ---- the live messages of a snapshot --------------------------------------------------------- */

struct backup_stream_entry {
    uint64_t id;
    uint64_t born;
    uint64_t row_generation;
    /* the stream's spans are live_message_list.spans[begin] up to, but excluding, [end] */
    size_t begin;
    size_t end;
};

/* The live messages of a snapshot. Streams and spans are in ascending order, like the rows. Spans
 * are aligned and never empty. */
struct live_message_list {
    uint8_t side;
    struct backup_stream_entry *streams;
    size_t stream_count;
    struct blocks_seq_mask *spans;
    size_t span_count;
};

struct live_list_cursor {
    size_t stream;
    size_t span;
    uint64_t done; /* bits of the current span's mask that were already visited */
};

/* Returns the array with capacity for one more element. The capacity doubles whenever `count` is a
 * power of two. */
static void *reserve_one_more_element(void *array, size_t count, size_t each)
{
    return (count & (count - 1)) == 0 ? mem_resize(array, (2 * count + 1) * each) : array;
}

/* Finds a stream in the list by ID. Returns NULL if the stream is not listed. */
static struct backup_stream_entry *find_listed_stream(const struct live_message_list *list,
                                                      uint64_t id)
{
    size_t low = 0;
    size_t high = list->stream_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (list->streams[middle].id == id) {
            return &list->streams[middle];
        }
        low = list->streams[middle].id < id ? middle + 1 : low;
        high = list->streams[middle].id > id ? middle : high;
    }
    return NULL;
}

static enum err live_list_add_row(void *context, enum table_id stored, struct bytes key,
                                  struct bytes value)
{
    struct live_message_list *list = context;
    struct table_applied applied;
    struct stream stream;
    struct stream_live_bitmap row;
    enum table_id table;
    if (stored == TABLE_META && table_applied_row(key, value, &applied)) {
        list->side = applied.side;
    }
    if (!table_in_state(stored, list->side, &table)) {
        return ERR_OK;
    }
    if (table == TABLE_STREAMS) {
        if (!stream_decode_from_row(key, value, &stream)) {
            return ERR_CORRUPT;
        }
        list->streams =
            reserve_one_more_element(list->streams, list->stream_count, sizeof(list->streams[0]));
        list->streams[list->stream_count++] = (struct backup_stream_entry){
            .id = stream.id, .born = stream.born, .row_generation = stream.row_generation};
    }
    bool is_range = table == TABLE_STREAM_PARTS && stream_live_bitmap_decode(key, value, &row);
    struct backup_stream_entry *listed = is_range ? find_listed_stream(list, row.id) : NULL;
    for (size_t i = 0;
         listed != NULL && listed->row_generation == row.row_generation && i < STREAM_RANGE / 64;
         i++) {
        if (row.live[i] != 0) {
            list->spans =
                reserve_one_more_element(list->spans, list->span_count, sizeof(list->spans[0]));
            listed->begin = listed->end == 0 ? list->span_count : listed->begin;
            list->spans[list->span_count++] =
                (struct blocks_seq_mask){row.first + 64 * i, row.live[i]};
            listed->end = list->span_count;
        }
    }
    return ERR_OK;
}

/* Stores the sequence number of the message at `place` and advances `place`. Returns false at the
 * end of the list. */
static bool live_list_next_seq(const struct live_message_list *list, struct live_list_cursor *place,
                               uint64_t *ret_seq)
{
    if (place->span == list->span_count) {
        return false;
    }
    while (list->streams[place->stream].end <= place->span) {
        place->stream++;
    }
    const struct blocks_seq_mask *span = &list->spans[place->span];
    int bit = __builtin_ctzll(span->mask & ~place->done);
    *ret_seq = span->first + (uint64_t)bit;
    place->done |= UINT64_C(1) << bit;
    if (place->done == span->mask) {
        place->done = 0;
        place->span++;
    }
    return true;
}

/* Returns the stream key of the message that live_list_next_seq returned last. */
static struct blocks_stream_key stream_key_at_cursor(const struct live_message_list *list,
                                                     const struct live_list_cursor *place,
                                                     raft_group_id group)
{
    return (struct blocks_stream_key){group, list->streams[place->stream].id,
                                      list->streams[place->stream].born};
}

/* Returns a span that starts at the stream's first listed message at or after `from`, like
 * blocks_needed_seq_iterator.next. Returns false if there is none. */
static bool live_list_next_seq_mask(const struct live_message_list *list,
                                    const struct blocks_stream_key *key, uint64_t from,
                                    struct blocks_seq_mask *ret_span)
{
    const struct backup_stream_entry *listed = find_listed_stream(list, key->stream);
    if (listed == NULL || listed->born != key->born) {
        return false;
    }
    size_t low = listed->begin;
    size_t high = listed->end;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct blocks_seq_mask span = list->spans[middle];
        bool before = span.first < from && blocks_seq_mask_rebase(span, from) == 0;
        low = before ? middle + 1 : low;
        high = before ? high : middle;
    }
    if (low == listed->end) {
        return false;
    }
    uint64_t first = list->spans[low].first > from ? list->spans[low].first : from;
    first += (uint64_t)__builtin_ctzll(blocks_seq_mask_rebase(list->spans[low], first));
    *ret_span = (struct blocks_seq_mask){first, blocks_seq_mask_rebase(list->spans[low], first)};
    ret_span->mask |=
        low + 1 < listed->end ? blocks_seq_mask_rebase(list->spans[low + 1], first) : 0;
    return true;
}

static void live_list_free(struct live_message_list *list)
{
    mem_free(list->streams);
    mem_free(list->spans);
}

/* ---- exporting to a backup ------------------------------------------------------------------- */

struct payloads_export {
    struct list link; /* in payloads->exports; payloads->lock guards this link and `chosen` */
    struct payloads *payloads;
    raft_group_id group;
    bool chosen;
    struct live_message_list list;
    struct live_list_cursor place;
    /* encoded records; the bytes from offset `given` have not been returned yet */
    struct buf records;
    size_t given;
    /* The following fields are used while reading from block files. */
    struct blocks_stream_key key;
    struct blocks_read_request reader;
    bool is_missing; /* the next message is missing on this node */
};

struct payloads_export *payloads_export_new(struct payloads *payloads, raft_group_id group)
{
    struct payloads_export *export = mem_alloc(sizeof(*export));
    export->payloads = payloads;
    export->group = group;
    buf_init(&export->records, RECORDS_MAX);
    mutex_lock(&payloads->lock);
    list_push_back(&payloads->exports, &export->link);
    payloads->export_count++;
    mutex_unlock(&payloads->lock);
    return export;
}

void payloads_export_free(struct payloads_export *export)
{
    if (export == NULL) {
        return;
    }
    mutex_lock(&export->payloads->lock);
    list_remove(&export->link);
    export->payloads->export_count--;
    mutex_unlock(&export->payloads->lock);
    live_list_free(&export->list);
    buf_done(&export->records);
    mem_free(export);
}

bool payloads_next_needed_by_backup(struct payloads *payloads, const struct blocks_stream_key *key,
                                    uint64_t from, bool any, struct blocks_seq_mask *span)
{
    mutex_lock(&payloads->lock);
    LIST_FOREACH_ENTRY (const struct payloads_export, export, &payloads->exports, link) {
        struct blocks_seq_mask kept = {from, UINT64_MAX};
        if (export->group != key->group ||
            (export->chosen && !live_list_next_seq_mask(&export->list, key, from, &kept))) {
            continue;
        }
        uint64_t first = any && span->first < kept.first ? span->first : kept.first;
        span->mask =
            (any ? blocks_seq_mask_rebase(*span, first) : 0) | blocks_seq_mask_rebase(kept, first);
        span->first = first;
        any = true;
    }
    mutex_unlock(&payloads->lock);
    return any;
}

enum err payloads_export_set_snapshot(struct payloads_export *export, struct snapshot_dir *dir,
                                      const char *name, bool *ret_any)
{
    const struct snapshot_rows rows = {.row = live_list_add_row, .context = &export->list};
    struct snapshot_info info;
    struct err_note note = {{0}};
    CHECK(!export->chosen);
    enum err err = snapshot_read_rows(dir, name, NULL, &rows, &info, &note);
    mutex_lock(&export->payloads->lock);
    export->chosen = true;
    mutex_unlock(&export->payloads->lock);
    *ret_any = export->list.span_count > 0;
    if (err != ERR_OK || !*ret_any) {
        return err;
    }
    /* Flush buffered messages to the block files. That has not happened yet if the snapshot came
     * from another node or was found at startup. */
    TRY(payloads_flush_buffers(export->payloads, export->group, UINT64_MAX, &note));
    return buf_append(&export->records, SNAPSHOT_MESSAGES_MAGIC);
}

static bool on_export_message(struct blocks_read_request *reader, size_t at,
                              const struct bytes *bytes)
{
    struct payloads_export *export = CONTAINER_OF(reader, struct payloads_export, reader);
    struct blocks_message message = {0};
    if (bytes == NULL && !export->is_missing) {
        log_event(LOG_MESSAGES_MISSING, "group=%u stream_id=%llu seq=%llu all_asked=no for=backup",
                  export->group, (unsigned long long)export->key.stream,
                  (unsigned long long)reader->seqs[at]);
        payloads_schedule_repair(export->payloads, export->group);
    }
    export->is_missing = bytes == NULL;
    if (export->is_missing) {
        return false;
    }
    (void)live_list_next_seq(&export->list, &export->place, &message.seq);
    message.bytes = *bytes;
    CHECK_OK(blocks_record_encode(&export->key, &message, &export->records));
    return export->records.len < RECORDS_ENOUGH;
}

static enum err export_next_batch(struct payloads_export *export)
{
    uint64_t seqs[PAYLOADS_READ_MAX];
    struct live_list_cursor ahead = export->place;
    size_t count = 0;
    size_t stream = 0;
    while (count < PAYLOADS_READ_MAX && live_list_next_seq(&export->list, &ahead, &seqs[count]) &&
           (count == 0 || ahead.stream == stream)) {
        stream = ahead.stream;
        export->key = stream_key_at_cursor(&export->list, &ahead, export->group);
        count++;
    }
    buf_clear(&export->records);
    export->given = 0;
    export->reader =
        (struct blocks_read_request){.seqs = seqs, .count = count, .on_message = on_export_message};
    enum err err =
        count > 0 ? blocks_read(export->payloads->blocks, &export->key, &export->reader) : ERR_OK;
    export->reader.seqs = NULL;
    return export->is_missing && export->records.len == 0 ? ERR_INCOMPLETE : err;
}

enum err payloads_export_read(struct payloads_export *export, uint8_t *dest, size_t len,
                              size_t *ret_len)
{
    size_t done = 0;
    enum err err = ERR_OK;
    while (done < len) {
        err = export->given == export->records.len ? export_next_batch(export) : ERR_OK;
        size_t part = export->records.len - export->given;
        if (err != ERR_OK || part == 0) {
            break;
        }
        part = part < len - done ? part : len - done;
        memcpy(dest + done, export->records.data + export->given, part);
        export->given += part;
        done += part;
    }
    *ret_len = done;
    return err == ERR_INCOMPLETE && done > 0 ? ERR_OK : err;
}

/* ---- importing from a backup ----------------------------------------------------------------- */

struct payloads_import {
    struct payloads_backup_file file;
    uint64_t offset; /* file offset of the next read */
    uint64_t end;
    struct live_message_list list;
    struct live_list_cursor place;
    struct buf records; /* read buffer; the bytes from offset `taken` are not consumed yet */
    size_t taken;
};

struct payloads_import *payloads_import_new(const struct payloads_backup_file *file,
                                            const struct snapshot_part *part)
{
    struct payloads_import *import = mem_alloc(sizeof(*import));
    import->file = *file;
    import->end = part->offset + part->size + part->messages;
    import->offset =
        part->messages > 0 ? part->offset + part->size + SNAPSHOT_MESSAGES_MAGIC.len : import->end;
    buf_init(&import->records, RECORDS_MAX);
    return import;
}

void payloads_import_free(struct payloads_import *import)
{
    if (import != NULL) {
        live_list_free(&import->list);
        buf_done(&import->records);
        mem_free(import);
    }
}

enum err payloads_import_note_live_messages(struct payloads_import *import, enum table_id stored,
                                            struct bytes key, struct bytes value)
{
    return live_list_add_row(&import->list, stored, key, value);
}

bool payloads_import_has_streams(const struct payloads_import *import)
{
    return import->list.stream_count > 0;
}

/* Ensures that at least `bytes` unconsumed bytes are buffered. Returns ERR_CORRUPT if the backup
 * part does not contain that many. */
static enum err import_fill_buffer(struct payloads_import *import, uint64_t bytes,
                                   struct err_note *note)
{
    size_t has = import->records.len - import->taken;
    uint64_t left = import->end - import->offset;
    if (has >= bytes) {
        return ERR_OK;
    }
    if (bytes > BLOCKS_RECORD_HEAD + STREAM_STORED_MAX || bytes - has > left) {
        return ERR_CORRUPT;
    }
    size_t len = (size_t)(bytes - has) + RECORDS_ENOUGH;
    len = len < left ? len : (size_t)left;
    buf_consume(&import->records, import->taken);
    import->taken = 0;
    enum err err =
        import->file.read(import->file.context, import->offset, len, &import->records, note);
    import->offset += len;
    return err == ERR_OK && import->records.len != has + len ? ERR_CORRUPT : err;
}

static enum err read_next_backup_message(struct payloads_import *import, raft_group_id group,
                                         struct blocks_stream_key *ret_key,
                                         struct blocks_message *ret_message, struct err_note *note)
{
    uint64_t seq = 0;
    if (!live_list_next_seq(&import->list, &import->place, &seq)) {
        return import->offset == import->end && import->taken == import->records.len
                   ? ERR_NOT_FOUND
                   : err_note_set(note, ERR_CORRUPT,
                                  "cannot restore the backup: group %u has messages that belong to "
                                  "no stream",
                                  group);
    }
    struct stream_message parts;
    *ret_key = stream_key_at_cursor(&import->list, &import->place, group);
    enum err err = import_fill_buffer(import, BLOCKS_RECORD_HEAD, note);
    uint64_t bytes = err == ERR_OK ? blocks_record_bytes(import->records.data + import->taken) : 0;
    if (err == ERR_OK) {
        err = import_fill_buffer(import, bytes, note);
    }
    if (err == ERR_OK &&
        blocks_record_decode(ret_key, bytes_of(import->records.data + import->taken, bytes),
                             ret_message) &&
        seq > 0 && ret_message->seq == seq && stream_message_decode(ret_message->bytes, &parts)) {
        import->taken += bytes;
        return ERR_OK;
    }
    TRY(err_ignore(err, ERR_CORRUPT));
    return err_note_set(note, ERR_CORRUPT,
                        "cannot restore the backup: message %llu of stream id %llu in group "
                        "%u is corrupt or missing",
                        (unsigned long long)seq, (unsigned long long)ret_key->stream, group);
}

enum err payloads_import_next(struct payloads_import *import, raft_group_id group,
                              struct apply_message *ret_message, struct err_note *note)
{
    struct blocks_stream_key key = {0};
    struct blocks_message message = {0};
    TRY(read_next_backup_message(import, group, &key, &message, note));
    *ret_message = (struct apply_message){key.stream, key.born, message.seq, message.bytes};
    return ERR_OK;
}

/* A batch of one stream's messages, collected for appending to block files. */
struct import_batch {
    struct block_store *blocks; /* NULL if the messages are only verified, not stored */
    struct blocks_stream_key key;
    struct arena bytes;
    size_t count;
    struct blocks_message messages[PAYLOADS_READ_MAX];
};

static enum err import_into_blocks(struct payloads_import *import, raft_group_id group,
                                   struct import_batch *g, struct err_note *note)
{
    for (;;) {
        struct blocks_stream_key key = {0};
        struct blocks_message message = {0};
        enum err err = read_next_backup_message(import, group, &key, &message, note);
        bool over = err == ERR_NOT_FOUND;
        if (g->count > 0 && (over || err == ERR_OK) &&
            (!blocks_key_eq(&key, &g->key) || g->count == PAYLOADS_READ_MAX ||
             g->bytes.used >= RECORDS_ENOUGH)) {
            err = blocks_append(g->blocks, &g->key, BLOCKS_OLD, g->messages, g->count, note);
            arena_reset(&g->bytes);
            g->count = 0;
        }
        if (over || err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (g->blocks != NULL) {
            message.bytes.data = arena_dup(&g->bytes, message.bytes);
            g->messages[g->count++] = message;
            g->key = key;
        }
    }
}

static enum err import_all_messages(struct payloads_import *import, raft_group_id group,
                                    const char *data_dir, struct err_note *note)
{
    struct import_batch *g = mem_alloc(sizeof(*g));
    struct disk_loop *disk = NULL;
    arena_init(&g->bytes, RECORDS_ENOUGH, 2 * (size_t)RECORDS_MAX);
    enum err err = data_dir != NULL ? payloads_dir_open(data_dir, &disk, note) : ERR_OK;
    if (disk != NULL) {
        err = payloads_blocks_open(disk, &g->blocks, note);
    }
    if (err == ERR_OK) {
        err = import_into_blocks(import, group, g, note);
    }
    if (err == ERR_OK && g->blocks != NULL) {
        err = blocks_sync(g->blocks, group, note);
    }
    blocks_close(g->blocks);
    disk_loop_close(disk);
    arena_done(&g->bytes);
    mem_free(g);
    return err;
}

struct backup_part_reader {
    const struct snapshot_rows *rows; /* the caller's row callback; NULL if there is none */
    struct payloads_import *import;
    struct snapshot_source *source;
};

static enum err on_backup_row(void *context, enum table_id stored, struct bytes key,
                              struct bytes value)
{
    const struct backup_part_reader *r = context;
    if (r->rows != NULL) {
        TRY(r->rows->row(r->rows->context, stored, key, value));
    }
    return payloads_import_note_live_messages(r->import, stored, key, value);
}

static enum err read_backup_bytes(void *context, uint64_t offset, size_t len, struct buf *to,
                                  struct err_note *note)
{
    const struct backup_part_reader *r = context;
    size_t got = 0;
    enum err err = buf_reserve(to, len);
    if (err == ERR_OK) {
        err = snapshot_source_read(r->source, offset, to->data + to->len, len, &got);
    }
    to->len += got;
    return err == ERR_OK ? ERR_OK
                         : err_note_set(note, err, "cannot read the backup: %s", err_text(err));
}

enum err payloads_backup_read(const struct payloads_backup_part *from,
                              const struct snapshot_rows *rows, const char *data_dir,
                              struct snapshot_info *ret_info, struct err_note *note)
{
    struct backup_part_reader r = {.rows = rows};
    r.import =
        payloads_import_new(&(struct payloads_backup_file){read_backup_bytes, &r}, from->part);
    enum err err = snapshot_read_rows(from->dir, from->name, from->part,
                                      &(struct snapshot_rows){on_backup_row, &r}, ret_info, note);
    if (err == ERR_OK && from->part->messages > 0) {
        err = snapshot_source_open(from->dir, from->name, &r.source);
    }
    if (err == ERR_OK) {
        err = import_all_messages(r.import, ret_info->group, data_dir, note);
    }
    snapshot_source_close(r.source);
    payloads_import_free(r.import);
    return err;
}
