/* Keeps the records of locks, and plans the recovery of volumes. See restore_recovery.h. */
#include "restore_recovery/restore_recovery.h"

#include "bytes/buf_local.h"
#include "fleet/fleet_volume.h"
#include "text/text.h"

/* The node's ID follows. */
#define RECORD_PREFIX SETTING_OF_CLUSTER "restore_locks."

enum {
    RECORD_VERSION = 1
};

/* ---- lists of names -------------------------------------------------------------------------- */

static bool next_name(struct bytes *names, struct bytes *ret_name)
{
    const size_t end = bytes_find(*names, 0);
    if (end == names->len) {
        return false;
    }
    *ret_name = bytes_of(names->data, end);
    *names = bytes_from(*names, end + 1);
    return true;
}

static bool has_name(struct bytes names, struct bytes wanted)
{
    for (struct bytes name; next_name(&names, &name);) {
        if (bytes_eq(name, wanted)) {
            return true;
        }
    }
    return false;
}

bool restore_names_overlap(struct bytes names, struct bytes others)
{
    for (struct bytes name; next_name(&names, &name);) {
        if (has_name(others, name)) {
            return true;
        }
    }
    return false;
}

/* Adds each of `names` that is neither in `except` nor in `to`. */
static enum err add_names(struct buf *to, struct bytes names, struct bytes except)
{
    for (struct bytes name; next_name(&names, &name);) {
        if (!has_name(except, name) && !has_name(buf_bytes(to), name)) {
            TRY(buf_append(to, bytes_of(name.data, name.len + 1)));
        }
    }
    return ERR_OK;
}

/* ---- what an interrupted command has left ---------------------------------------------------- */

struct leftovers {
    struct table_txn *txn;
    struct bytes volumes;
    struct bytes busy_services; /* those that a live command may have stopped */
    struct bytes loader;        /* one that has yet to be removed */
    struct bytes copied_volume; /* one with an unfinished directory */
    struct fleet_volume_directory unfinished;
    bool is_loading; /* a loader still runs on that directory */
    struct bytes paused_service;
};

/* A loader whose release has failed claims no volume, so its file is read. */
static enum err find_loader(void *context, const struct fleet_row *row)
{
    struct leftovers *found = context;
    struct fleet_row newest;
    struct manifest manifest;
    struct arena arena;
    const char *reason = NULL;
    if (row->service.removed ||
        !bytes_has_prefix(row->name, BYTES_LITERAL(RESTORE_LOADER_PREFIX))) {
        return ERR_OK;
    }
    TRY(fleet_get_row(found->txn, FLEET_RELEASE, row->name, row->service.last_release, &newest));
    manifest_arena_init(&arena);
    const enum err err = manifest_load(newest.release.manifest, &arena, &manifest, &reason);
    for (uint32_t i = 0; err == ERR_OK && i < manifest.backup.staged.count; i++) {
        if (has_name(found->volumes, manifest.backup.staged.at[i].name)) {
            found->loader = row->name;
        }
    }
    arena_done(&arena);
    return err;
}

static enum err find_user(void *context, const struct fleet_service_volume_claim *claim)
{
    struct leftovers *found = context;
    if (claim->is_paused && has_name(found->volumes, claim->volume) &&
        !has_name(found->busy_services, claim->service)) {
        found->paused_service = claim->service;
    }
    if (claim->is_running && manifest_is_volume_staged(claim->manifest, claim->volume) &&
        bytes_eq(claim->volume, found->copied_volume)) {
        found->is_loading = true;
    }
    return ERR_OK;
}

static enum err find_unfinished_directory(void *context, const struct fleet_row *row)
{
    struct leftovers *found = context;
    if (row->volume.next.id != 0 && has_name(found->volumes, row->name)) {
        found->copied_volume = row->name;
        found->unfinished = row->volume.next;
    }
    return ERR_OK;
}

/* The slices of the result are borrowed from the transaction. */
static enum err find_leftovers(struct table_txn *txn, struct bytes volumes,
                               struct bytes busy_services, struct leftovers *ret_found)
{
    const struct bytes all = BYTES_LITERAL("");
    struct leftovers found = {.txn = txn, .volumes = volumes, .busy_services = busy_services};
    if (volumes.len > 0) {
        TRY(fleet_each_row(txn, FLEET_SERVICE, all, find_loader, &found));
        TRY(fleet_each_row(txn, FLEET_VOLUME, all, find_unfinished_directory, &found));
        TRY(fleet_each_volume_user(txn, find_user, &found));
    }
    *ret_found = found;
    return ERR_OK;
}

static bool has_leftovers(const struct leftovers *found)
{
    return found->loader.len > 0 || found->copied_volume.len > 0 || found->paused_service.len > 0;
}

/* ---- the records ----------------------------------------------------------------------------- */

struct lock_record {
    struct bytes stored; /* empty if there is no record */
    uint64_t cluster;
    struct bytes held;
    struct bytes released;
};

/* A record has no names if it is missing, malformed or from another cluster. */
static enum err read_record(struct table_txn *txn, struct bytes key, uint64_t cluster,
                            struct lock_record *ret_record)
{
    struct bytes stored = {NULL, 0};
    TRY(err_ignore(setting_text(txn, key, &stored), ERR_NOT_FOUND));
    struct reader r = reader_of(stored);
    const uint8_t version = read_u8(&r);
    const uint64_t writer = read_u64(&r);
    const struct bytes held = read_blob(&r, SETTING_LARGE_MAX);
    const struct bytes released = read_blob(&r, SETTING_LARGE_MAX);
    *ret_record = reader_ok(&r) && version == RECORD_VERSION && writer == cluster
                      ? (struct lock_record){stored, cluster, held, released}
                      : (struct lock_record){.stored = stored, .cluster = cluster};
    return ERR_OK;
}

/* A node that has just started may read an outdated record, so the record is only replaced if it
 * has not changed. */
static enum err plan_record_change(struct bytes key, const struct lock_record *old,
                                   struct bytes held, struct bytes released,
                                   struct restore_step *step)
{
    BUF_LOCAL(value, SIZE_MAX);
    struct writer w = writer_of(&value);
    write_u8(&w, RECORD_VERSION);
    write_u64(&w, old->cluster);
    write_blob(&w, held);
    write_blob(&w, released);
    TRY(w.err);
    TRY(old->stored.len > 0
            ? setting_replace_encode(key, old->stored, buf_bytes(&value), &step->body)
            : setting_put_large_encode(key, buf_bytes(&value), &step->body));
    step->kind = SETTING_CMD_PUT;
    return ERR_OK;
}

enum err restore_plan_lock_record(struct table_txn *txn, const struct restore_view *view,
                                  struct bytes held, struct restore_step *step,
                                  bool *ret_is_recorded)
{
    struct lock_record old;
    struct leftovers found;
    BUF_LOCAL(key, SETTING_NAME_MAX);
    BUF_LOCAL(released, SIZE_MAX);
    TRY(buf_printf(&key, RECORD_PREFIX "%u", view->node));
    TRY(read_record(txn, buf_bytes(&key), view->cluster, &old));
    TRY(add_names(&released, old.released, held));
    TRY(find_leftovers(txn, buf_bytes(&released), BYTES_LITERAL(""), &found));
    if (!has_leftovers(&found)) {
        buf_clear(&released);
    }
    TRY(add_names(&released, old.held, held));
    if (!bytes_eq(held, old.held) || !bytes_eq(buf_bytes(&released), old.released)) {
        TRY(plan_record_change(buf_bytes(&key), &old, held, buf_bytes(&released), step));
    }
    *ret_is_recorded = bytes_eq(held, old.held);
    return ERR_OK;
}

/* ---- the leader ------------------------------------------------------------------------------ */

struct record_walk {
    struct table_txn *txn;
    const struct restore_view *view;
    struct buf *held;
    struct buf *released;
    struct buf *busy_services;
    struct bytes key_of_lost_node;
};

static enum err collect_names(void *context, struct bytes key, struct bytes row)
{
    struct record_walk *walk = context;
    struct lock_record record;
    uint64_t node = 0;
    (void)row;
    TRY(text_parse_u64(bytes_from(key, strlen(RECORD_PREFIX)), &node));
    TRY(read_record(walk->txn, key, walk->view->cluster, &record));
    const bool is_lost = walk->view->is_lost(walk->view, (uint32_t)node);
    if (is_lost) {
        walk->key_of_lost_node = key;
    }
    TRY(buf_append(is_lost ? walk->released : walk->held, record.held));
    return buf_append(walk->released, record.released);
}

static enum err collect_busy_service(void *context, const struct fleet_service_volume_claim *claim)
{
    const struct record_walk *walk = context;
    return has_name(buf_bytes(walk->held), claim->volume)
               ? buf_printf(walk->busy_services, "%.*s%c", BYTES_PRINT(claim->service), 0)
               : ERR_OK;
}

/* The order is that of a command that has failed: a directory is discarded only after its loader
 * has ended, and a service starts last, so that it never runs beside its loader. */
static enum err plan_cleanup(const struct leftovers *found, const struct restore_view *view,
                             struct restore_step *step)
{
    if (found->loader.len > 0) {
        TRY(fleet_operation_encode(FLEET_REMOVE, found->loader, 0, &step->body));
        step->kind = FLEET_CMD_ORDER;
    } else if (found->copied_volume.len == 0) {
        TRY(fleet_operation_encode(FLEET_START, found->paused_service, 0, &step->body));
        TRY(bytes_to_cstr(found->paused_service, step->started_service,
                          sizeof(step->started_service)));
        step->kind = FLEET_CMD_ORDER;
    } else if (!found->is_loading || view->is_lost(view, found->unfinished.node)) {
        TRY(fleet_volume_encode(FLEET_VOLUME_ABORT, found->copied_volume, found->unfinished,
                                &step->body));
        step->kind = FLEET_CMD_VOLUME;
    }
    return ERR_OK;
}

enum err restore_plan_recovery(struct table_txn *txn, const struct restore_view *view,
                               struct restore_step *step)
{
    struct leftovers found;
    BUF_LOCAL(held, SIZE_MAX);
    BUF_LOCAL(released, SIZE_MAX);
    BUF_LOCAL(abandoned, SIZE_MAX);
    BUF_LOCAL(busy_services, SIZE_MAX);
    struct record_walk walk = {.txn = txn,
                               .view = view,
                               .held = &held,
                               .released = &released,
                               .busy_services = &busy_services};
    TRY(table_each(txn, TABLE_SETTINGS, BYTES_LITERAL(RECORD_PREFIX), collect_names, &walk));
    TRY(add_names(&abandoned, buf_bytes(&released), buf_bytes(&held)));
    if (abandoned.len > 0) {
        TRY(fleet_each_volume_user(txn, collect_busy_service, &walk));
    }
    TRY(find_leftovers(txn, buf_bytes(&abandoned), buf_bytes(&busy_services), &found));
    if (has_leftovers(&found)) {
        return plan_cleanup(&found, view, step);
    }
    if (walk.key_of_lost_node.len > 0) {
        TRY(setting_remove_encode(walk.key_of_lost_node, &step->body));
        step->kind = SETTING_CMD_REMOVE;
    }
    return ERR_OK;
}
