/* Applies the commands that open a configuration release, set its readers, and end it.
 *
 * Row of TABLE_RELEASES, keyed by prefix:
 *   version u8 = 1 | revision u32 | has readers u8 | time u64 | principal blob | label blob |
 *   service blob | items blob | marks blob | {reader} ...
 *   mark:    key blob | revision u32 | index u64; newest first
 *   reader:  address blob | reads u8 | since u64 | index u64; current readers first, then
 *            former readers, starting with the most recent to leave
 *
 * Command bodies, after version u8 = 1:
 *   release:  prefix blob | label blob | service blob | items
 *   readers:  prefix blob | revision u32 | {address blob} ... */
#include "shared_config/shared_config_priv.h"

enum {
    /* former readers remembered in addition to the current ones */
    FORMER_MAX = SHARED_CONFIG_READERS_MAX,
    READERS_BYTES = (SHARED_CONFIG_READERS_MAX + FORMER_MAX) * (SHARED_CONFIG_ADDRESS_MAX + 24),
    /* formerly released keys that keep their own marks */
    FORMER_KEYS_MAX = SHARED_CONFIG_RELEASE_KEYS,
    MARKS_BYTES = (SHARED_CONFIG_RELEASE_KEYS + FORMER_KEYS_MAX + 1) * (KV_KEY_MAX + 16),
    KEYS_BYTES = 2 * SHARED_CONFIG_RELEASE_KEYS * (KV_KEY_MAX + 4)
};

enum err shared_config_release_encode(const struct shared_config_canary_release *release,
                                      struct buf *to)
{
    enum err err = shared_config_prefix_encode(release->prefix, to);
    struct writer w = writer_of(to);
    write_blob(&w, release->label);
    write_blob(&w, release->service);
    write_raw(&w, release->items);
    TRY(err);
    return w.err;
}

enum err shared_config_readers_encode(struct bytes prefix, uint32_t revision,
                                      struct bytes addresses, struct buf *to)
{
    enum err err = shared_config_prefix_encode(prefix, to);
    struct writer w = writer_of(to);
    write_u32(&w, revision);
    write_raw(&w, addresses);
    TRY(err);
    return w.err;
}

/* ---- editing one release row ----------------------------------------------------------------- */

struct canary_release_update {
    struct apply *a;
    /* the new state of the release; borrows from `old` */
    struct shared_config_canary_release release;
    struct buf old;       /* copy of the existing row; empty if there is none */
    struct buf readers;   /* the new list of readers */
    struct buf marks;     /* the new list of marks, if they change */
    struct buf addresses; /* addresses of the readers whose view changes */
    struct buf keys;      /* the keys that change for those readers */
};

/* Starts editing the release row of `prefix`. Always call release_edit_free_buffers afterwards,
 * even after an error. */
static enum err release_edit_begin(struct canary_release_update *edit, struct apply *a,
                                   struct bytes prefix)
{
    struct bytes row;
    *edit = (struct canary_release_update){.a = a, .release = {.prefix = prefix}};
    buf_init(&edit->old, TABLE_VALUE_MAX);
    buf_init(&edit->readers, READERS_BYTES);
    buf_init(&edit->marks, MARKS_BYTES);
    buf_init(&edit->addresses, READERS_BYTES);
    buf_init(&edit->keys, KEYS_BYTES);
    enum err err = table_get(a->txn, TABLE_RELEASES, prefix, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    TRY(buf_append(&edit->old, row));
    return shared_config_release_decode(prefix, buf_bytes(&edit->old), &edit->release);
}

static enum err release_edit_free_buffers(struct canary_release_update *edit, enum err err)
{
    buf_done(&edit->old);
    buf_done(&edit->readers);
    buf_done(&edit->marks);
    buf_done(&edit->addresses);
    buf_done(&edit->keys);
    return err;
}

/* Appends a reader to the new list of readers. `view_changes` means that this log entry changes the
 * reader's view. */
static void append_reader(struct canary_release_update *edit,
                          const struct shared_config_canary_client *reader, bool view_changes)
{
    struct writer readers = writer_of(&edit->readers);
    struct writer addresses = writer_of(&edit->addresses);
    write_blob(&readers, reader->address);
    write_u8(&readers, reader->reads ? 1 : 0);
    write_u64(&readers, reader->since);
    write_u64(&readers, view_changes ? edit->a->index : reader->index);
    if (view_changes) {
        write_blob(&addresses, reader->address);
    }
    /* fits, since the number of readers is limited */
    CHECK(readers.err == ERR_OK && addresses.err == ERR_OK);
}

/* Appends the existing readers that are not in `addresses` as former readers. If `notifies` is
 * true, readers that leave now are notified of the change. */
static void append_former_readers(struct canary_release_update *edit, struct bytes addresses,
                                  bool notifies)
{
    struct shared_config_canary_client reader;
    struct reader r = reader_of(edit->release.readers);
    for (uint32_t count = 0; count < FORMER_MAX && shared_config_reader_next(&r, &reader);) {
        if (!shared_config_list_has(addresses, reader.address)) {
            bool leaves = reader.reads;
            reader.reads = false;
            append_reader(edit, &reader, leaves && notifies);
            count++;
        }
    }
}

/* Adds the keys of `items` that exist in the KV store to `edit->keys`. Skips keys that `unless`
 * contains with the same value or, if `any` is true, with any value. */
static enum err collect_changed_keys(struct canary_release_update *edit, struct bytes items,
                                     struct bytes unless, bool any)
{
    struct shared_config_key_write item;
    struct shared_config_key_write other;
    struct writer w = writer_of(&edit->keys);
    enum err err = ERR_OK;
    for (struct reader r = reader_of(items);
         err == ERR_OK && shared_config_key_write_next(&r, &item);) {
        struct shared_config_value value;
        uint64_t index = 0;
        bool stays = shared_config_key_write_find(unless, item.key, &other) &&
                     (any || bytes_eq(other.value.data, item.value.data));
        err = shared_config_value_get(edit->a->txn, item.key, &value, &index);
        if (value.exists && !stays) {
            write_blob(&w, item.key);
        }
    }
    TRY(err);
    return w.err;
}

static void append_key_revision(struct canary_release_update *edit,
                                const struct shared_config_key_revision *mark)
{
    struct writer w = writer_of(&edit->marks);
    write_blob(&w, mark->key);
    write_u32(&w, mark->revision);
    write_u64(&w, mark->index);
    CHECK(w.err == ERR_OK); /* fits, since the number of marks is limited */
}

/* Builds the new list of marks: new marks for `edit->keys`, followed by the old marks. The first
 * old mark that exceeds FORMER_KEYS_MAX and all marks after it are merged into one mark with an
 * empty key. */
static struct bytes build_key_revisions(struct canary_release_update *edit,
                                        const struct shared_config_canary_release *release)
{
    struct shared_config_key_revision mark = {.revision = release->revision,
                                              .index = edit->a->index};
    struct shared_config_key_write item;
    uint32_t former = 0;
    for (struct reader r = reader_of(buf_bytes(&edit->keys));
         shared_config_next_name(&r, &mark.key);) {
        former += shared_config_key_write_find(release->items, mark.key, &item) ? 0 : 1;
        append_key_revision(edit, &mark);
    }
    for (struct reader r = reader_of(edit->release.marks);
         shared_config_key_revision_next(&r, &mark);) {
        if (shared_config_list_has(buf_bytes(&edit->keys), mark.key)) {
            continue;
        }
        bool stays = shared_config_key_write_find(release->items, mark.key, &item) ||
                     former++ < FORMER_KEYS_MAX;
        mark.key.len = stays ? mark.key.len : 0;
        append_key_revision(edit, &mark);
        if (mark.key.len == 0) {
            break;
        }
    }
    return buf_bytes(&edit->marks);
}

static enum err store_release(struct canary_release_update *edit)
{
    struct apply *a = edit->a;
    const struct shared_config_canary_release *release = &edit->release;
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, SHARED_CONFIG_ROW_VERSION);
    write_u32(&w, release->revision);
    write_u8(&w, release->has_readers ? 1 : 0);
    write_u64(&w, release->time_ms);
    write_blob(&w, release->who);
    write_blob(&w, release->label);
    write_blob(&w, release->service);
    write_blob(&w, release->items);
    write_blob(&w, release->marks);
    write_raw(&w, buf_bytes(&edit->readers));
    enum err err = w.err;
    if (err == ERR_OK) {
        err = table_put(a->txn, TABLE_RELEASES, release->prefix, buf_bytes(a->record));
    }
    buf_clear(a->record);
    write_blob(&w, buf_bytes(&edit->addresses));
    write_blob(&w, buf_bytes(&edit->keys));
    TRY(err);
    apply_report(a, &(struct apply_change){.table = TABLE_RELEASES,
                                           .key = release->prefix,
                                           .more = buf_bytes(a->record)});
    return w.err;
}

/* ---- scanning all releases ------------------------------------------------------------------- */

struct existing_releases_summary {
    struct bytes prefix;
    bool others;
    bool overlaps;
    uint32_t count;
    /* the oldest ended release; its prefix is empty if there is none */
    struct shared_config_canary_release oldest;
};

static enum err tally_release_overlap_and_age(void *context,
                                              const struct shared_config_canary_release *release)
{
    struct existing_releases_summary *scan = context;
    bool counts = !scan->others || !bytes_eq(release->prefix, scan->prefix);
    scan->count++;
    if (release->items.len > 0) {
        scan->overlaps |= counts && shared_config_prefixes_overlap(release->prefix, scan->prefix);
    } else if (scan->oldest.prefix.len == 0 || release->time_ms < scan->oldest.time_ms) {
        scan->oldest = *release;
    }
    return ERR_OK;
}

enum err shared_config_release_overlaps(struct table_txn *txn, struct bytes prefix, bool others,
                                        bool *ret_overlaps)
{
    struct existing_releases_summary scan = {.prefix = prefix, .others = others};
    enum err err = shared_config_each_release(txn, tally_release_overlap_and_age, &scan);
    *ret_overlaps = scan.overlaps;
    return err;
}

/* Frees a slot for one more release, if necessary by deleting the oldest ended release. Rejects the
 * command if all releases are open. */
static enum err evict_ended_release_if_full(struct apply *a)
{
    struct existing_releases_summary scan = {.count = 0};
    struct shared_config_key_and_znode_path oldest;
    enum err err = shared_config_each_release(a->txn, tally_release_overlap_and_age, &scan);
    if (err != ERR_OK || scan.count < SHARED_CONFIG_RELEASES_MAX) {
        return err;
    }
    if (scan.oldest.prefix.len == 0) {
        return apply_refuse(a, ERR_TOO_LARGE,
                            "at most 32 releases can be open: promote or withdraw one first");
    }
    /* only copies the prefix, which need not be a valid path */
    (void)shared_config_name_from_key(scan.oldest.prefix, &oldest);
    return table_delete(a->txn, TABLE_RELEASES, shared_config_key(&oldest));
}

/* ---- opening a release ----------------------------------------------------------------------- */

/* True if `items` is valid for a release: each item has a value, no CAS index and a unique key
 * under `prefix`, and the list is within the limits. */
static bool release_values_are_valid(struct bytes items, struct bytes prefix)
{
    struct shared_config_key_write item;
    struct shared_config_key_write first;
    struct reader r = reader_of(items);
    uint32_t count = 0;
    while (shared_config_key_write_next(&r, &item)) {
        if (!item.value.exists || item.has_cas || !bytes_has_prefix(item.key, prefix) ||
            ++count > SHARED_CONFIG_RELEASE_KEYS ||
            !shared_config_key_write_find(items, item.key, &first) ||
            first.key.data != item.key.data) {
            return false;
        }
    }
    return reader_ok(&r) && items.len <= SHARED_CONFIG_RELEASE_BYTES;
}

static enum err check_released_keys(struct apply *a,
                                    const struct shared_config_canary_release *release)
{
    struct shared_config_key_write item;
    size_t prefix_len = 0;
    bool is_document = false;
    TRY(shared_config_prefix_len_of_key(a->txn, release->prefix, &prefix_len));
    TRY(shared_config_is_document(a->txn, release->prefix, &is_document));
    if (prefix_len == 0 && !is_document) {
        return apply_refuse_about(a, ERR_NOT_FOUND, "the path is not under a shared prefix",
                                  release->prefix);
    }
    for (struct reader r = reader_of(release->items); shared_config_key_write_next(&r, &item);) {
        struct shared_config_key_and_znode_path name;
        struct shared_config_value value;
        uint64_t index = 0;
        TRY(shared_config_value_get(a->txn, item.key, &value, &index));
        if (!value.exists || !shared_config_name_from_key(item.key, &name)) {
            return apply_refuse_about(
                a, ERR_NOT_FOUND,
                "the shared key does not exist, so set its value for all instances first",
                item.key);
        }
    }
    return ERR_OK;
}

static enum err validate_release(struct canary_release_update *edit,
                                 const struct shared_config_canary_release *release)
{
    struct apply *a = edit->a;
    const struct shared_config_canary_release *open = &edit->release;
    bool overlaps = false;
    if (open->items.len > 0 &&
        (!bytes_eq(open->label, release->label) || !bytes_eq(open->service, release->service))) {
        return apply_refuse_about(a, ERR_CONFLICT,
                                  "a release for other instances is already open under this prefix",
                                  open->label);
    }
    TRY(shared_config_release_overlaps(a->txn, release->prefix, true, &overlaps));
    if (overlaps) {
        return apply_refuse(a, ERR_CONFLICT, "the prefix overlaps the prefix of an open release");
    }
    TRY(check_released_keys(a, release));
    if (a->result->err == ERR_OK && edit->old.len == 0) {
        return evict_ended_release_if_full(a);
    }
    return ERR_OK;
}

static enum err start_or_update_release(struct canary_release_update *edit,
                                        struct shared_config_canary_release *release)
{
    struct shared_config_canary_client reader;
    const struct shared_config_canary_release *old = &edit->release;
    TRY(collect_changed_keys(edit, release->items, old->items, false));
    TRY(collect_changed_keys(edit, old->items, release->items, true));
    if (bytes_eq(release->items, old->items)) {
        return ERR_OK;
    }
    for (struct reader r = reader_of(old->readers); shared_config_reader_next(&r, &reader);) {
        append_reader(edit, &reader, reader.reads && edit->keys.len > 0);
    }
    release->revision = old->revision + 1;
    release->has_readers = old->items.len > 0 && old->has_readers;
    release->time_ms = edit->a->time_ms;
    release->who = edit->a->principal;
    release->marks = build_key_revisions(edit, release);
    edit->release = *release;
    return store_release(edit);
}

static enum err apply_open_release(struct canary_release_update *edit, struct reader *r)
{
    struct shared_config_canary_release release = {.prefix = edit->release.prefix};
    release.label = read_blob(r, SHARED_CONFIG_LABEL_MAX);
    release.service = read_blob(r, SHARED_CONFIG_LABEL_MAX);
    release.items = read_raw(r, reader_left(r));
    if (!reader_ok(r) || release.label.len == 0 || release.items.len == 0 ||
        !release_values_are_valid(release.items, release.prefix)) {
        return apply_refuse(edit->a, ERR_BAD_INPUT,
                            "a release needs a label of 1 to 256 bytes and 1 to 256 values, at "
                            "most 1 MiB in total");
    }
    TRY(validate_release(edit, &release));
    if (edit->a->result->err == ERR_OK) {
        return start_or_update_release(edit, &release);
    }
    return ERR_OK;
}

static bool addresses_are_valid(struct bytes addresses)
{
    struct bytes address;
    struct reader r = reader_of(addresses);
    uint32_t count = 0;
    while (shared_config_next_name(&r, &address)) {
        if (address.len > SHARED_CONFIG_ADDRESS_MAX || ++count > SHARED_CONFIG_READERS_MAX) {
            return false;
        }
    }
    return reader_ok(&r);
}

static enum err apply_set_readers(struct canary_release_update *edit, struct reader *r)
{
    struct bytes address;
    uint32_t revision = read_u32(r);
    struct bytes addresses = read_raw(r, reader_left(r));
    if (!reader_ok(r) || !addresses_are_valid(addresses)) {
        return shared_config_reject_malformed(edit->a);
    }
    if (revision != edit->release.revision) {
        return apply_refuse(edit->a, ERR_NOT_FOUND, "the release was changed concurrently");
    }
    for (struct reader list = reader_of(addresses); shared_config_next_name(&list, &address);) {
        struct shared_config_canary_client reader;
        bool did =
            shared_config_reader_find(edit->release.readers, address, &reader) && reader.reads;
        reader =
            did ? reader : (struct shared_config_canary_client){address, true, edit->a->index, 0};
        append_reader(edit, &reader, !did);
    }
    append_former_readers(edit, addresses, true);
    edit->release.has_readers = true;
    TRY(collect_changed_keys(edit, edit->release.items, (struct bytes){NULL, 0}, true));
    return store_release(edit);
}

/* ---- ending a release ------------------------------------------------------------------------ */

static enum err end_release(struct canary_release_update *edit, bool notifies)
{
    const struct bytes none = {NULL, 0};
    append_former_readers(edit, none, notifies);
    enum err err = notifies ? collect_changed_keys(edit, edit->release.items, none, true) : ERR_OK;
    edit->release.items = none;
    edit->release.time_ms = edit->a->time_ms;
    TRY(err);
    return store_release(edit);
}

/* Writes a release's values to the real keys and ends the release. Its readers need no separate
 * notification, because the key changes notify all clients. */
static enum err promote_release(struct canary_release_update *edit)
{
    struct shared_config_apply_ctx w;
    shared_config_update_begin(&w, edit->a, SHARED_CONFIG_BY_PROMOTE);
    shared_config_enable_undo(&w);
    enum err err = shared_config_apply_key_writes(&w, edit->release.items);
    if (err == ERR_OK && edit->a->result->err == ERR_OK) {
        err = end_release(edit, false);
    }
    return shared_config_update_end(&w, err);
}

static enum err dispatch_release_command(struct canary_release_update *edit, uint16_t kind,
                                         struct reader *r)
{
    if (kind == SHARED_CONFIG_CMD_RELEASE) {
        return apply_open_release(edit, r);
    }
    if (edit->release.items.len == 0) {
        return apply_refuse_about(edit->a, ERR_NOT_FOUND, "no release is open for this prefix",
                                  edit->release.prefix);
    }
    if (kind == SHARED_CONFIG_CMD_READERS) {
        return apply_set_readers(edit, r);
    }
    if (!apply_body_whole(r)) {
        return shared_config_reject_malformed(edit->a);
    }
    return kind == SHARED_CONFIG_CMD_PROMOTE ? promote_release(edit) : end_release(edit, true);
}

enum err shared_config_release_apply(struct apply *a, uint16_t kind, struct reader *r)
{
    struct canary_release_update edit;
    if (kind < SHARED_CONFIG_CMD_RELEASE || kind > SHARED_CONFIG_CMD_WITHDRAW) {
        return ERR_UNSUPPORTED;
    }
    struct bytes prefix = read_blob(r, KV_KEY_MAX);
    if (prefix.len == 0) {
        return shared_config_reject_malformed(a);
    }
    enum err err = release_edit_begin(&edit, a, prefix);
    if (err == ERR_OK) {
        err = dispatch_release_command(&edit, kind, r);
    }
    return release_edit_free_buffers(&edit, err);
}

/* ---- restoring from a backup ----------------------------------------------------------------- */

/* Stores a release from a backup. Its indexes refer to another Raft log, so they are all replaced
 * with the current index, as if every reader's view changed with the restore. */
static enum err store_restored_release(struct canary_release_update *edit)
{
    struct shared_config_canary_client reader;
    struct shared_config_key_revision mark = {.revision = edit->release.revision,
                                              .index = edit->a->index};
    struct shared_config_key_write item;
    for (struct reader r = reader_of(edit->release.items);
         shared_config_key_write_next(&r, &item);) {
        mark.key = item.key;
        append_key_revision(edit, &mark);
    }
    edit->release.marks = buf_bytes(&edit->marks);
    struct reader r = reader_of(edit->release.readers);
    for (uint32_t i = 0; i < SHARED_CONFIG_READERS_MAX && shared_config_reader_next(&r, &reader);
         i++) {
        if (reader.reads) {
            reader.since = edit->a->index;
            append_reader(edit, &reader, true);
        }
    }
    TRY(evict_ended_release_if_full(edit->a));
    if (edit->a->result->err == ERR_OK) {
        return store_release(edit);
    }
    return ERR_OK;
}

enum err shared_config_release_restore_row(struct apply *a, struct bytes prefix, struct bytes row)
{
    struct shared_config_canary_release release;
    struct canary_release_update edit;
    if (shared_config_release_decode(prefix, row, &release) != ERR_OK ||
        !release_values_are_valid(release.items, prefix)) {
        return shared_config_reject_malformed(a);
    }
    enum err err = release_edit_begin(&edit, a, prefix);
    edit.release = release;
    if (err == ERR_OK) {
        err = store_restored_release(&edit);
    }
    return release_edit_free_buffers(&edit, err);
}
