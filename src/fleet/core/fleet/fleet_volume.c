/* Encodes and applies the commands for volumes. See fleet_volume.h.
 *
 * The command body is: version u8 = 1 | verb u8 | name blob | node u32 | directory ID u64
 * In VOLUME_OF_PROJECT, a blob with the project follows. In VOLUMES, the last three fields
 * repeat. */
#include "fleet/fleet_volume.h"

#include "fleet/fleet_priv.h"
#include "fleet/fleet_project.h"
#include "level/level.h"
#include "manifest/manifest_database.h"
#include "manifest/manifest_project.h"

#define TARGET_REMOVED                                                                             \
    "the target node was removed during the copy, so the volume keeps its contents: choose "       \
    "another node"
#define USED_DURING_COPY                                                                           \
    "the volume was used or changed during the copy, so it keeps its contents: try again"

/* ---- the services that use a volume ---------------------------------------------------------- */

struct volume_claim_scan {
    struct table_txn *txn;
    fleet_volume_user_fn *visit;
    void *context;
    struct arena arena;
    bool is_stopped;
    bool is_paused;
    uint32_t release;
    struct manifest manifest;
    bool is_running;
};

static enum err detect_instance_using_volumes(void *context, const struct fleet_row *row)
{
    struct volume_claim_scan *walk = context;
    struct fleet_row node;
    struct fleet_row report;
    if (row->instance.release != walk->release ||
        !fleet_role_uses_real_volumes(&walk->manifest, row->instance.role, row->instance.task)) {
        return ERR_OK;
    }
    /* A removed node never reports the end of a task, and a task's row stays with its run. */
    enum err err =
        fleet_get_row(walk->txn, FLEET_NODE, BYTES_LITERAL(""), row->instance.node, &node);
    if (err != ERR_OK && row->instance.desired == FLEET_GONE) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    err = fleet_get_row(walk->txn, FLEET_REPORT, row->name, row->number, &report);
    walk->is_running = walk->is_running || !fleet_state_is_final(report.report.state);
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err visit_release_volumes(void *context, const struct fleet_row *row)
{
    struct volume_claim_scan *walk = context;
    const char *reason = NULL;
    arena_reset(&walk->arena);
    if (manifest_load(row->release.manifest, &walk->arena, &walk->manifest, &reason) != ERR_OK ||
        walk->manifest.volumes.count == 0 || walk->manifest.backup.scratch) {
        return ERR_OK;
    }
    walk->release = row->number;
    walk->is_running = false;
    TRY(fleet_each_row(walk->txn, FLEET_INSTANCE, row->name, detect_instance_using_volumes, walk));
    const bool is_current = row->release.phase <= FLEET_STABLE;
    for (uint32_t i = 0; i < walk->manifest.volumes.count && (is_current || walk->is_running);
         i++) {
        const struct fleet_service_volume_claim user = {
            manifest_volume_at(&walk->manifest, i).name,
            row->name,
            is_current && !walk->is_stopped,
            walk->is_running,
            is_current && walk->is_paused,
            walk->manifest.backup.skip,
            manifest_volume_at(&walk->manifest, i).is_read_only,
            i == 0 && manifest_archives_wal(&walk->manifest),
            walk->manifest.project,
            walk->manifest.place.replica_group,
            &walk->manifest};
        TRY(walk->visit(walk->context, &user));
    }
    return ERR_OK;
}

static enum err visit_service_volumes(void *context, const struct fleet_row *row)
{
    struct volume_claim_scan *walk = context;
    struct fleet_row pause;
    TRY(err_ignore(fleet_get_row(walk->txn, FLEET_PAUSE, row->name, 0, &pause), ERR_NOT_FOUND));
    walk->is_stopped = row->service.stopped;
    walk->is_paused = row->service.stopped && pause.paused_revision == row->service.revision;
    return fleet_each_row(walk->txn, FLEET_RELEASE, row->name, visit_release_volumes, walk);
}

enum err fleet_each_volume_user(struct table_txn *txn, fleet_volume_user_fn *visit, void *context)
{
    struct volume_claim_scan walk = {.txn = txn, .visit = visit, .context = context};
    manifest_arena_init(&walk.arena);
    enum err err =
        fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), visit_service_volumes, &walk);
    arena_done(&walk.arena);
    return err;
}

struct rival_search {
    const struct manifest *manifest;
    bool must_run;
    struct fleet_service_volume_claim *found;
};

static enum err stop_at_rival(void *context, const struct fleet_service_volume_claim *user)
{
    const struct rival_search *search = context;
    if ((search->must_run ? user->is_running : user->is_wanted || user->is_paused) &&
        bytes_eq(user->volume, manifest_find_contested_volume(search->manifest, user->manifest))) {
        *search->found = *user;
        return ERR_IN_USE;
    }
    return ERR_OK;
}

enum err fleet_find_rival(struct table_txn *txn, const struct manifest *manifest, bool must_run,
                          struct fleet_service_volume_claim *ret_rival)
{
    struct rival_search search = {manifest, must_run, ret_rival};
    return manifest_is_sole_writer(manifest) ? fleet_each_volume_user(txn, stop_at_rival, &search)
                                             : ERR_OK;
}

struct volume_claimant_search {
    struct bytes volume;
    struct bytes found;
};

static enum err find_service_using_volume(void *context,
                                          const struct fleet_service_volume_claim *user)
{
    struct volume_claimant_search *search = context;
    if (bytes_eq(user->volume, search->volume) && (user->is_wanted || user->is_running)) {
        search->found = user->service;
        return ERR_IN_USE;
    }
    return ERR_OK;
}

/* Rejects the command, and sets `*ret_is_idle` to false, if a service uses the volume. */
static enum err require_volume_unused(struct apply *a, struct bytes name, bool *ret_is_idle)
{
    struct volume_claimant_search search = {.volume = name};
    enum err err = fleet_each_volume_user(a->txn, find_service_using_volume, &search);
    *ret_is_idle = err == ERR_OK;
    return err != ERR_IN_USE
               ? err
               : apply_refuse_about(a, err,
                                    "the volume is in use; first stop or remove the service",
                                    search.found);
}

/* ---- owners ---------------------------------------------------------------------------------- */

static enum err stop_at_row(void *context, const struct fleet_row *row)
{
    (void)context;
    (void)row;
    return ERR_EXISTS;
}

enum err fleet_find_volume_name(struct table_txn *txn, struct bytes name)
{
    struct fleet_row row;
    enum err err = fleet_get_row(txn, FLEET_VOLUME, name, 0, &row);
    if (err != ERR_NOT_FOUND || name.len == 0) {
        return err;
    }
    err = fleet_each_row(txn, FLEET_KEPT, name, stop_at_row, NULL);
    return err == ERR_OK ? ERR_NOT_FOUND : err_ignore(err, ERR_EXISTS);
}

static enum err release_unused_name(struct apply *a, struct bytes name)
{
    const enum err err = fleet_find_volume_name(a->txn, name);
    return err == ERR_NOT_FOUND ? fleet_delete_row(a, FLEET_OWNER, name, 0) : err;
}

enum err fleet_claim_volume(struct apply *a, struct bytes name, struct bytes project)
{
    struct fleet_row row;
    enum err err = fleet_find_volume_name(a->txn, name);
    err = err == ERR_OK ? fleet_get_row(a->txn, FLEET_OWNER, name, 0, &row) : err;
    return err == ERR_NOT_FOUND
               ? fleet_store_row(a, &(struct fleet_row){FLEET_OWNER, name, .owner = project})
               : err;
}

enum err fleet_get_volume_owner(struct table_txn *txn, struct bytes name, struct bytes user,
                                struct bytes *ret_project)
{
    struct fleet_row row;
    struct fleet_membership membership = {.project = BYTES_LITERAL("")};
    enum err err = fleet_find_volume_name(txn, name);
    err = err == ERR_OK ? fleet_get_row(txn, FLEET_OWNER, name, 0, &row) : err;
    if (err != ERR_NOT_FOUND) {
        *ret_project = err == ERR_OK ? row.owner : BYTES_LITERAL("");
        return err;
    }
    err = user.len > 0 ? fleet_get_membership(txn, user, &membership) : ERR_OK;
    const bool is_own = manifest_strip_project(membership.project, name).len < name.len;
    *ret_project = is_own ? membership.project : BYTES_LITERAL("");
    return err_ignore(err, ERR_NOT_FOUND);
}

/* ---- commands -------------------------------------------------------------------------------- */

enum err fleet_volume_encode(enum fleet_volume_operation operation, struct bytes name,
                             struct fleet_volume_directory directory, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u8(&w, (uint8_t)operation);
    write_blob(&w, name);
    write_u32(&w, directory.node);
    write_u64(&w, directory.id);
    return w.err;
}

static uint32_t directory_row_number(uint64_t id)
{
    return (uint32_t)id | 1;
}

/* Returns ERR_NOT_FOUND unless the directory with this ID is kept. */
static enum err get_kept_row(struct table_txn *txn, struct bytes name, uint64_t id,
                             struct fleet_row *ret_row)
{
    TRY(fleet_get_row(txn, FLEET_KEPT, name, directory_row_number(id), ret_row));
    return ret_row->kept.directory.id == id ? ERR_OK : ERR_NOT_FOUND;
}

/* Asks the node of `old` to delete that directory. Does nothing if the node has left the cluster,
 * if the directory is kept, or if it is `home`: a machine that has joined again has a new node
 * ID. */
static enum err request_directory_deletion(struct apply *a, struct bytes name,
                                           struct fleet_volume_directory old,
                                           struct fleet_volume_directory home)
{
    struct fleet_row row;
    enum err err = get_kept_row(a->txn, name, old.id, &row);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), old.node, &row);
    if (err != ERR_OK || old.id == 0 || old.id == home.id) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    row = (struct fleet_row){FLEET_DISCARD, name, directory_row_number(old.id), .discard = old};
    return fleet_store_row(a, &row);
}

/* Discards the directory of an unfinished restore or move. The caller stores the row. */
static enum err cancel_volume_copy(struct apply *a, struct fleet_row *row)
{
    const struct fleet_volume_directory next = row->volume.next;
    row->volume.next = (struct fleet_volume_directory){0};
    return request_directory_deletion(a, row->name, next, row->volume.home);
}

/* Returns ERR_NOT_FOUND if the plan gives a member of a replica group a new volume in place of one
 * on a removed node. */
static enum err check_home_remains(struct apply *a, uint32_t home, uint32_t assigned)
{
    struct fleet_row node;
    uint32_t level = 0;
    TRY(level_read_active(a->txn, &level));
    return level < LEVEL_FIFTH || home == assigned
               ? ERR_OK
               : fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), home, &node);
}

enum err fleet_assign_volume(struct apply *a, struct bytes name, uint32_t node)
{
    struct fleet_row row;
    enum err err = fleet_get_row(a->txn, FLEET_VOLUME, name, 0, &row);
    err = err == ERR_OK ? check_home_remains(a, row.volume.home.node, node) : err;
    if (err == ERR_NOT_FOUND) {
        TRY(cancel_volume_copy(a, &row));
        row.volume = (struct fleet_volume){.home = {.node = node}, .created_ms = a->time_ms};
    } else if (err != ERR_OK || row.volume.next.id == 0) {
        return err;
    }
    TRY(cancel_volume_copy(a, &row));
    return fleet_store_row(a, &row);
}

static enum err begin_volume_copy(struct apply *a, struct fleet_row *row,
                                  struct fleet_volume_directory next)
{
    struct fleet_row node;
    bool is_idle = false;
    enum err err = fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), next.node, &node);
    if (err == ERR_NOT_FOUND) {
        return apply_refuse(a, err, "the node does not run services yet: deploy a service first");
    }
    TRY(err);
    err = require_volume_unused(a, row->name, &is_idle);
    if (!is_idle) {
        return err;
    }
    if (row->volume.home.node == 0) {
        row->volume = (struct fleet_volume){.home = {.node = next.node}, .created_ms = a->time_ms};
    }
    if (row->volume.next.id != next.id) {
        TRY(cancel_volume_copy(a, row));
    }
    row->volume.next = next;
    return fleet_store_row(a, row);
}

/* Replaces the volume's directory with `next`, or deletes the volume if next.id is 0. */
static enum err replace_volume_directory(struct apply *a, struct fleet_row *row,
                                         struct fleet_volume_directory next)
{
    TRY(request_directory_deletion(a, row->name, row->volume.home, next));
    /* A plan that is in progress may place an instance by the old row. Counting a plan here makes
     * that plan fail. */
    TRY(fleet_totals_add(a, 1, 0));
    row->volume.home = next;
    row->volume.next = (struct fleet_volume_directory){0};
    if (next.id != 0) {
        return fleet_store_row(a, row);
    }
    TRY(fleet_delete_row(a, FLEET_VOLUME, row->name, 0));
    return release_unused_name(a, row->name);
}

static enum err commit_volume_copy(struct apply *a, struct fleet_row *row)
{
    struct fleet_row node;
    enum err err =
        fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), row->volume.next.node, &node);
    if (err == ERR_NOT_FOUND) {
        return apply_refuse(a, ERR_CONFLICT, TARGET_REMOVED);
    }
    TRY(err);
    return replace_volume_directory(a, row, row->volume.next);
}

static enum err remove_volume(struct apply *a, struct fleet_row *row)
{
    bool is_idle = false;
    enum err err = require_volume_unused(a, row->name, &is_idle);
    if (!is_idle) {
        return err;
    }
    TRY(cancel_volume_copy(a, row));
    return replace_volume_directory(a, row, (struct fleet_volume_directory){0});
}

static bool is_same_directory(struct fleet_volume_directory a, struct fleet_volume_directory b)
{
    return a.node == b.node && a.id == b.id;
}

static enum err apply_volume_operation(struct apply *a, enum fleet_volume_operation operation,
                                       struct fleet_row *row, struct fleet_volume_directory given)
{
    struct fleet_volume *volume = &row->volume;
    const bool is_next = is_same_directory(given, volume->next);
    switch (operation) {
    case FLEET_VOLUME_CREATED:
        if (volume->home.id != 0 || volume->home.node != given.node) {
            return request_directory_deletion(a, row->name, given, volume->home);
        }
        volume->home = given;
        return fleet_store_row(a, row);
    case FLEET_VOLUME_BEGIN:
        return begin_volume_copy(a, row, given);
    case FLEET_VOLUME_COMMIT:
        if (!is_next && !is_same_directory(given, volume->home)) {
            return apply_refuse(a, ERR_CONFLICT, USED_DURING_COPY);
        }
        return is_next ? commit_volume_copy(a, row) : ERR_OK;
    case FLEET_VOLUME_ABORT:
        /* The copy was canceled earlier, and may have created its directory after the sweep. */
        if (!is_next) {
            return given.id == volume->next.id
                       ? ERR_OK
                       : request_directory_deletion(a, row->name, given, volume->home);
        }
        TRY(cancel_volume_copy(a, row));
        return volume->home.id == 0 ? replace_volume_directory(a, row, volume->next)
                                    : fleet_store_row(a, row);
    case FLEET_VOLUME_REMOVE:
        return volume->home.node == 0
                   ? apply_refuse_about(a, ERR_NOT_FOUND, "no such volume", row->name)
                   : remove_volume(a, row);
    case FLEET_VOLUME_DELETED:
        break;
    }
    return fleet_delete_row(a, FLEET_DISCARD, row->name, directory_row_number(given.id));
}

enum err fleet_apply_volume(struct apply *a, uint16_t kind, struct reader *r)
{
    struct fleet_row row;
    struct fleet_volume_directory given;
    const uint8_t operation = read_u8(r);
    const struct bytes name = read_blob(r, MANIFEST_NAME_MAX);
    given.node = read_u32(r);
    given.id = read_u64(r);
    const struct bytes project =
        kind == FLEET_CMD_VOLUME ? BYTES_LITERAL("") : read_blob(r, MANIFEST_NAME_MAX);
    if (!apply_body_whole(r) || operation > FLEET_VOLUME_DELETED ||
        manifest_validate_name(name) != NULL ||
        (operation != FLEET_VOLUME_REMOVE && (given.node == 0 || given.id == 0))) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    /* The row of a volume that does not exist is all zeros. */
    const enum err err = fleet_get_row(a->txn, FLEET_VOLUME, name, 0, &row);
    if (err == ERR_NOT_FOUND && project.len > 0) {
        TRY(fleet_claim_volume(a, name, project));
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return apply_volume_operation(a, operation, &row, given);
}

/* ---- kept directories ------------------------------------------------------------------------ */

struct volumes_entry {
    struct bytes name;
    struct fleet_volume_directory directory;
};

enum err fleet_volumes_encode(enum fleet_volumes_operation operation, struct bytes name,
                              struct fleet_volume_directory directory, struct buf *to)
{
    struct writer w = writer_of(to);
    if (to->len == 0) {
        w = apply_body_begin(to);
        write_u8(&w, (uint8_t)operation);
    }
    write_blob(&w, name);
    write_u32(&w, directory.node);
    write_u64(&w, directory.id);
    return w.err;
}

static bool read_entry(struct reader *r, struct volumes_entry *ret_entry)
{
    ret_entry->name = read_blob(r, MANIFEST_NAME_MAX);
    ret_entry->directory.node = read_u32(r);
    ret_entry->directory.id = read_u64(r);
    return reader_ok(r) && manifest_validate_name(ret_entry->name) == NULL;
}

/* Like replace_volume_directory, but keeps the old directory if its node is still a member. */
static enum err replace_and_keep_directory(struct apply *a, struct fleet_row *row,
                                           struct fleet_volume_directory next)
{
    const struct fleet_volume_directory old = row->volume.home;
    struct fleet_row node;
    const enum err err = fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), old.node, &node);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (row->volume.next.id != next.id) {
        TRY(cancel_volume_copy(a, row));
    }
    if (err == ERR_OK && old.id != 0 && old.id != next.id) {
        TRY(fleet_store_row(a,
                            &(struct fleet_row){FLEET_KEPT, row->name, directory_row_number(old.id),
                                                .kept = {old, a->time_ms}}));
    }
    return replace_volume_directory(a, row, next);
}

/* Rejects the command, and sets `*ret_is_possible` to false, unless the volume can be switched. */
static enum err check_switch(struct apply *a, const struct volumes_entry *entry,
                             bool *ret_is_possible)
{
    struct fleet_row row;
    struct fleet_row other;
    TRY(err_ignore(fleet_get_row(a->txn, FLEET_VOLUME, entry->name, 0, &row), ERR_NOT_FOUND));
    *ret_is_possible = false;
    enum err err =
        fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), entry->directory.node, &other);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? apply_refuse(a, ERR_CONFLICT, TARGET_REMOVED) : err;
    }
    if (entry->directory.id != 0 && (is_same_directory(entry->directory, row.volume.home) ||
                                     is_same_directory(entry->directory, row.volume.next))) {
        *ret_is_possible = true;
        return ERR_OK;
    }
    err = get_kept_row(a->txn, entry->name, entry->directory.id, &other);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return err == ERR_OK && is_same_directory(entry->directory, other.kept.directory)
               ? require_volume_unused(a, entry->name, ret_is_possible)
               : apply_refuse_about(a, ERR_CONFLICT, USED_DURING_COPY, entry->name);
}

static enum err switch_volume(struct apply *a, const struct volumes_entry *entry)
{
    struct fleet_row row;
    const enum err err = fleet_get_row(a->txn, FLEET_VOLUME, entry->name, 0, &row);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (is_same_directory(entry->directory, row.volume.home)) {
        return ERR_OK;
    }
    row.volume.created_ms = err == ERR_OK ? row.volume.created_ms : a->time_ms;
    TRY(fleet_delete_row(a, FLEET_KEPT, entry->name, directory_row_number(entry->directory.id)));
    return replace_and_keep_directory(a, &row, entry->directory);
}

static enum err switch_volumes(struct apply *a, struct reader entries)
{
    struct volumes_entry entry;
    for (struct reader r = entries; read_entry(&r, &entry);) {
        bool is_possible = false;
        const enum err err = check_switch(a, &entry, &is_possible);
        if (!is_possible) {
            return err;
        }
    }
    while (read_entry(&entries, &entry)) {
        TRY(switch_volume(a, &entry));
    }
    return ERR_OK;
}

struct kept_discard {
    struct apply *a;
    clk_ms kept_ms; /* selects the rows; 0 for all */
};

static enum err discard_kept_directory(void *context, const struct fleet_row *row)
{
    const struct kept_discard *discard = context;
    struct apply *a = discard->a;
    uint8_t copy[MANIFEST_NAME_MAX];
    struct fleet_row volume;
    if (discard->kept_ms != 0 && discard->kept_ms != row->kept.kept_ms) {
        return ERR_OK;
    }
    bytes_copy(copy, row->name);
    const struct bytes name = bytes_of(copy, row->name.len);
    TRY(err_ignore(fleet_get_row(a->txn, FLEET_VOLUME, name, 0, &volume), ERR_NOT_FOUND));
    TRY(fleet_delete_row(a, FLEET_KEPT, name, row->number));
    if (row->kept.directory.id != volume.volume.next.id) {
        TRY(request_directory_deletion(a, name, row->kept.directory, volume.volume.home));
    }
    return release_unused_name(a, name);
}

static enum err retire_or_purge_volume(struct apply *a, struct bytes name, bool purges)
{
    struct fleet_row row;
    bool is_idle = false;
    enum err err = fleet_get_row(a->txn, FLEET_VOLUME, name, 0, &row);
    if (err == ERR_OK) {
        err = require_volume_unused(a, name, &is_idle);
        if (!is_idle) {
            return err;
        }
        err = replace_and_keep_directory(a, &row, (struct fleet_volume_directory){0});
    } else if (err == ERR_NOT_FOUND && purges) {
        err = fleet_find_volume_name(a->txn, name);
    }
    if (err == ERR_NOT_FOUND) {
        return apply_refuse_about(a, err, "no such volume", name);
    }
    return err == ERR_OK && purges
               ? fleet_each_row(a->txn, FLEET_KEPT, name, discard_kept_directory,
                                &(struct kept_discard){a, 0})
               : err;
}

/* The directories of one restore go together, because a part of them would be mixed contents. */
static enum err expire_kept_directories(struct apply *a, const struct volumes_entry *entry)
{
    struct fleet_row row;
    const enum err err = get_kept_row(a->txn, entry->name, entry->directory.id, &row);
    return err != ERR_OK
               ? err_ignore(err, ERR_NOT_FOUND)
               : fleet_each_row(a->txn, FLEET_KEPT, BYTES_LITERAL(""), discard_kept_directory,
                                &(struct kept_discard){a, row.kept.kept_ms});
}

enum err fleet_apply_volumes(struct apply *a, struct reader *r)
{
    struct volumes_entry entry;
    const uint8_t operation = read_u8(r);
    const struct reader entries = *r;
    bool is_valid = read_entry(r, &entry) && operation <= FLEET_VOLUMES_EXPIRE;
    for (size_t count = 1; is_valid && reader_left(r) > 0; count++) {
        is_valid = operation == FLEET_VOLUMES_SWITCH && count < FLEET_SWITCHED_VOLUMES_MAX &&
                   read_entry(r, &entry);
    }
    if (!is_valid) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    return operation == FLEET_VOLUMES_SWITCH ? switch_volumes(a, entries)
           : operation == FLEET_VOLUMES_EXPIRE
               ? expire_kept_directories(a, &entry)
               : retire_or_purge_volume(a, entry.name, operation == FLEET_VOLUMES_PURGE);
}

/* ---- restoring a snapshot -------------------------------------------------------------------- */

static enum err keep_volume_on_restore(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    struct fleet_row saved;
    struct fleet_row kept = *live;
    if (live->volume.home.id == 0) {
        return ERR_OK;
    }
    /* The snapshot's instances start without a plan, so no copy may be committed afterwards. */
    kept.volume.next = (struct fleet_volume_directory){0};
    table_turn(staging->txn, true);
    enum err err =
        err_ignore(fleet_get_row(staging->txn, FLEET_VOLUME, live->name, 0, &saved), ERR_NOT_FOUND);
    /* If the snapshot has a different volume of this name, keep the snapshot's row, because its
     * services used that volume. */
    if (err == ERR_OK &&
        (saved.volume.home.id == 0 || saved.volume.created_ms == live->volume.created_ms)) {
        err = fleet_store_row(staging, &kept);
    }
    table_turn(staging->txn, false);
    return err;
}

/* Stores a kept directory and its owner, unless the snapshot uses the directory or gives its name
 * to another project. */
static enum err stage_kept_directory(struct apply *staging, const struct fleet_row *kept,
                                     const struct fleet_row *owner)
{
    struct fleet_row row;
    TRY(err_ignore(fleet_get_row(staging->txn, FLEET_VOLUME, kept->name, 0, &row), ERR_NOT_FOUND));
    if (row.volume.home.id == kept->kept.directory.id) {
        return ERR_OK;
    }
    const enum err err = fleet_get_row(staging->txn, FLEET_OWNER, kept->name, 0, &row);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK && !bytes_eq(row.owner, owner->owner)) {
        return ERR_OK;
    }
    TRY(owner->owner.len > 0 ? fleet_store_row(staging, owner) : ERR_OK);
    return fleet_store_row(staging, kept);
}

static enum err keep_kept_directory_on_restore(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    struct fleet_row owner;
    TRY(err_ignore(fleet_get_row(staging->txn, FLEET_OWNER, live->name, 0, &owner), ERR_NOT_FOUND));
    table_turn(staging->txn, true);
    const enum err err = stage_kept_directory(staging, live, &owner);
    table_turn(staging->txn, false);
    return err;
}

/* A volume that the snapshot lacks is kept, and so is its owner. */
static enum err keep_owner_on_restore(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    struct fleet_row saved;
    table_turn(staging->txn, true);
    enum err err = fleet_get_row(staging->txn, FLEET_VOLUME, live->name, 0, &saved);
    err = err == ERR_NOT_FOUND ? fleet_store_row(staging, live) : err;
    table_turn(staging->txn, false);
    return err;
}

enum err fleet_keep_volumes_on_restore(struct apply *a, bool spares_members)
{
    struct apply staging = *a;
    (void)spares_members;
    staging.changes = NULL;
    TRY(fleet_each_row(a->txn, FLEET_OWNER, BYTES_LITERAL(""), keep_owner_on_restore, &staging));
    TRY(fleet_each_row(a->txn, FLEET_VOLUME, BYTES_LITERAL(""), keep_volume_on_restore, &staging));
    return fleet_each_row(a->txn, FLEET_KEPT, BYTES_LITERAL(""), keep_kept_directory_on_restore,
                          &staging);
}

static enum err keep_deletion_on_restore(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    struct fleet_row restored;
    table_turn(staging->txn, true);
    enum err err = err_ignore(fleet_get_row(staging->txn, FLEET_VOLUME, live->name, 0, &restored),
                              ERR_NOT_FOUND);
    if (err == ERR_OK && restored.volume.home.id != live->discard.id) {
        err = fleet_store_row(staging, live);
    }
    table_turn(staging->txn, false);
    return err;
}

/* An earlier restore may have brought back a directory that the snapshot was about to delete. */
static enum err cancel_restored_deletion(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    const uint32_t number = directory_row_number(live->volume.home.id);
    table_turn(staging->txn, true);
    const enum err err = fleet_delete_row(staging, FLEET_DISCARD, live->name, number);
    table_turn(staging->txn, false);
    return err;
}

enum err fleet_keep_deletions_on_restore(struct apply *a)
{
    struct apply staging = *a;
    staging.changes = NULL;
    TRY(fleet_each_row(a->txn, FLEET_VOLUME, BYTES_LITERAL(""), cancel_restored_deletion,
                       &staging));
    return fleet_each_row(a->txn, FLEET_DISCARD, BYTES_LITERAL(""), keep_deletion_on_restore,
                          &staging);
}
