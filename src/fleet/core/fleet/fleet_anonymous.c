/* Encodes and applies the changes to anonymous volumes. See fleet_anonymous.h.
 *
 * The command body is version u8 = 1, followed by one of:
 *   'c' | previous holder u32 | row     claims a set
 *   'r' | service blob | ID u64         removes a volume */
#include "fleet/fleet_anonymous.h"

#include "fleet/fleet_priv.h"
#include "mem/mem.h"

enum {
    VERB_CLAIM = 'c',
    VERB_REMOVE = 'r'
};

/* ---- paths ----------------------------------------------------------------------------------- */

bool fleet_anonymous_next(const struct fleet_anonymous_set *set,
                          struct fleet_anonymous_volume *volume)
{
    while (volume->end < set->paths.len) {
        const struct bytes rest = bytes_from(set->paths, volume->end);
        volume->path = bytes_of(rest.data, bytes_find(rest, 0));
        volume->end += volume->path.len + 1;
        /* The number of a FLEET_DISCARD row ignores the lowest bit of the ID. */
        volume->id = set->id + 2 * volume->index++;
        if (volume->path.len > 0) {
            return true;
        }
    }
    return false;
}

bool fleet_path_is_within(struct bytes path, struct bytes directory)
{
    return bytes_has_prefix(path, directory) &&
           (path.len == directory.len || path.data[directory.len] == '/');
}

bool fleet_path_has_data(struct bytes path)
{
    static const char *const TREES[] = {"/run", "/var/run", "/var/cache", "/var/log"};
    const struct bytes modules = BYTES_LITERAL("/node_modules");
    for (size_t i = 0; i < COUNT_OF(TREES); i++) {
        if (fleet_path_is_within(path, bytes_of_str(TREES[i]))) {
            return false;
        }
    }
    /* Directories below /tmp count as data, because Kafka and ZooKeeper keep theirs there. */
    return !bytes_eq_str(path, "/tmp") && !bytes_eq_str(path, "/var/tmp") &&
           (path.len < modules.len || !bytes_eq(bytes_from(path, path.len - modules.len), modules));
}

bool fleet_anonymous_has_data(const struct fleet_anonymous_set *set)
{
    for (struct fleet_anonymous_volume volume = {0}; fleet_anonymous_next(set, &volume);) {
        if (fleet_path_has_data(volume.path)) {
            return true;
        }
    }
    return false;
}

/* ---- changing sets --------------------------------------------------------------------------- */

/* A copy of a row, which stays valid while the table changes. */
struct owned_set {
    struct fleet_row row;
    uint8_t name[MANIFEST_NAME_MAX];
    uint8_t paths[];
};

static struct owned_set *copy_set(const struct fleet_row *row)
{
    struct owned_set *copy = mem_alloc(sizeof(*copy) + row->anonymous.paths.len);
    copy->row = *row;
    copy->row.name.data = copy->name;
    copy->row.anonymous.paths.data = copy->paths;
    bytes_copy(copy->name, row->name);
    bytes_copy(copy->paths, row->anonymous.paths);
    return copy;
}

static enum err discard_directory(struct apply *a, const struct fleet_row *set, uint64_t id)
{
    struct fleet_row node;
    const enum err err =
        fleet_get_row(a->txn, FLEET_NODE, BYTES_LITERAL(""), set->anonymous.node, &node);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND); /* a removed node deletes nothing */
    }
    return fleet_store_row(a, &(struct fleet_row){FLEET_DISCARD, set->name,
                                                  fleet_anonymous_row_number(id),
                                                  .discard = {set->anonymous.node, id}});
}

/* `set` must not be borrowed from the transaction, here and in detach_set. */
static enum err delete_set(struct apply *a, const struct fleet_row *set)
{
    for (struct fleet_anonymous_volume volume = {0};
         fleet_anonymous_next(&set->anonymous, &volume);) {
        TRY(discard_directory(a, set, volume.id));
    }
    return fleet_delete_row(a, FLEET_ANONYMOUS, set->name, set->number);
}

static enum err detach_set(struct apply *a, struct fleet_row *set)
{
    set->anonymous.detached_ms = max_u64(a->time_ms, 1);
    return fleet_anonymous_has_data(&set->anonymous) ? fleet_store_row(a, set) : delete_set(a, set);
}

enum err fleet_apply_planned_set(struct apply *a, const struct fleet_row *planned)
{
    struct fleet_row row;
    enum err err = fleet_get_row(a->txn, FLEET_ANONYMOUS, planned->name, planned->number, &row);
    if (planned->anonymous.detached_ms == 0) {
        return err == ERR_NOT_FOUND ? fleet_store_row(a, planned) : err;
    }
    if (err != ERR_OK || row.anonymous.detached_ms != 0 ||
        row.anonymous.holder != planned->anonymous.holder) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    row.anonymous.is_stranded = planned->anonymous.is_stranded;
    struct owned_set *copy = copy_set(&row);
    err = detach_set(a, &copy->row);
    mem_free(copy);
    return err;
}

static enum err sweep_set(void *context, const struct fleet_row *row)
{
    struct apply *a = context;
    struct fleet_row service;
    const clk_ms detached_ms = row->anonymous.detached_ms;
    if (detached_ms == 0) {
        const enum err err = fleet_get_row(a->txn, FLEET_SERVICE, row->name, 0, &service);
        if (err != ERR_NOT_FOUND) {
            return err;
        }
    } else if (row->anonymous.is_stranded || a->time_ms < detached_ms + FLEET_DETACHED_KEPT_MS) {
        return ERR_OK;
    }
    struct owned_set *copy = copy_set(row);
    const enum err err = detached_ms == 0 ? detach_set(a, &copy->row) : delete_set(a, &copy->row);
    mem_free(copy);
    return err;
}

enum err fleet_sweep_anonymous(struct apply *a)
{
    return fleet_each_row(a->txn, FLEET_ANONYMOUS, BYTES_LITERAL(""), sweep_set, a);
}

struct node_removal {
    struct apply *apply;
    uint32_t node;
};

/* Data that was in use stays listed, so that its loss is reported. */
static enum err release_set_of_node(void *context, const struct fleet_row *row)
{
    const struct node_removal *removal = context;
    if (row->anonymous.node != removal->node) {
        return ERR_OK;
    }
    if (row->anonymous.detached_ms != 0 || !fleet_anonymous_has_data(&row->anonymous)) {
        return fleet_delete_row(removal->apply, FLEET_ANONYMOUS, row->name, row->number);
    }
    struct owned_set *copy = copy_set(row);
    copy->row.anonymous.is_stranded = true;
    const enum err err = detach_set(removal->apply, &copy->row);
    mem_free(copy);
    return err;
}

enum err fleet_release_anonymous_of_node(struct apply *a, uint32_t node)
{
    return fleet_each_row(a->txn, FLEET_ANONYMOUS, BYTES_LITERAL(""), release_set_of_node,
                          &(struct node_removal){a, node});
}

/* ---- claiming a set -------------------------------------------------------------------------- */

enum err fleet_anonymous_claim_encode(const struct fleet_row *row, uint32_t previous,
                                      struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u8(&w, VERB_CLAIM);
    write_u32(&w, previous);
    fleet_row_write(&w, row);
    return w.err;
}

/* Sets `*ret_state` to the state of a set's holder, or to FLEET_ENDED if it has no row. */
static enum err read_holder(struct apply *a, const struct fleet_row *set, bool *ret_is_wanted,
                            uint32_t *ret_state)
{
    struct fleet_row row;
    *ret_is_wanted = false;
    *ret_state = FLEET_ENDED;
    enum err err = fleet_get_row(a->txn, FLEET_INSTANCE, set->name, set->anonymous.holder, &row);
    if (err == ERR_OK && row.instance.node == set->anonymous.node) {
        *ret_is_wanted = row.instance.desired != FLEET_GONE;
        err = fleet_get_row(a->txn, FLEET_REPORT, set->name, set->anonymous.holder, &row);
        *ret_state = row.report.state;
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err fail_if_holder_has_other_set(void *context, const struct fleet_row *row)
{
    const struct fleet_row *claimed = context;
    return row->number != claimed->number && row->anonymous.detached_ms == 0 &&
                   row->anonymous.node == claimed->anonymous.node &&
                   row->anonymous.holder == claimed->anonymous.holder
               ? ERR_CONFLICT
               : ERR_OK;
}

/* Returns ERR_CONFLICT unless `claimed` may replace `old`. */
static enum err check_takeover(struct apply *a, const struct fleet_row *old,
                               const struct fleet_anonymous_set *claimed, uint32_t previous)
{
    bool is_wanted = false;
    uint32_t state = 0;
    const struct fleet_anonymous_set *set = &old->anonymous;
    if (set->detached_ms != 0 || set->holder != previous || set->id != claimed->id ||
        set->node != claimed->node || !bytes_has_prefix(claimed->paths, set->paths)) {
        return ERR_CONFLICT;
    }
    TRY(read_holder(a, old, &is_wanted, &state));
    return previous == claimed->holder || fleet_state_is_final(state) ? ERR_OK : ERR_CONFLICT;
}

static enum err apply_claim(struct apply *a, struct reader *r)
{
    struct fleet_row row;
    struct fleet_row old;
    const uint32_t previous = read_u32(r);
    fleet_row_read(r, &row);
    const struct fleet_anonymous_set *set = &row.anonymous;
    if (!apply_body_whole(r) || row.kind != FLEET_ANONYMOUS || set->holder == 0 || set->host == 0 ||
        set->detached_ms != 0 || row.number != fleet_anonymous_row_number(set->id) ||
        (set->paths.len > 0 && set->paths.data[set->paths.len - 1] != 0)) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    bool is_wanted = false;
    uint32_t state = 0;
    TRY(read_holder(a, &row, &is_wanted, &state));
    enum err err = fleet_get_row(a->txn, FLEET_ANONYMOUS, row.name, row.number, &old);
    if (err == ERR_NOT_FOUND && previous == 0 && !is_wanted) {
        return delete_set(a, &row); /* the node has already created the directories */
    }
    if (err == ERR_OK) {
        err = check_takeover(a, &old, set, previous);
    } else if (err == ERR_NOT_FOUND) {
        err = previous == 0 ? ERR_OK : ERR_CONFLICT;
    }
    if (err == ERR_OK) {
        err = is_wanted ? fleet_each_row(a->txn, FLEET_ANONYMOUS, row.name,
                                         fail_if_holder_has_other_set, &row)
                        : ERR_CONFLICT;
    }
    if (err == ERR_CONFLICT) {
        return apply_refuse(a, err, "the anonymous volumes or their instance have changed");
    }
    TRY(err);
    return fleet_store_row(a, &row);
}

/* ---- removing a volume ----------------------------------------------------------------------- */

enum err fleet_anonymous_remove_encode(struct bytes service, uint64_t id, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u8(&w, VERB_REMOVE);
    write_blob(&w, service);
    write_u64(&w, id);
    return w.err;
}

struct volume_search {
    uint64_t id;
    struct owned_set *set; /* NULL until the volume is found */
    struct fleet_anonymous_volume volume;
};

static enum err find_volume(void *context, const struct fleet_row *row)
{
    struct volume_search *search = context;
    for (struct fleet_anonymous_volume volume = {0};
         search->set == NULL && fleet_anonymous_next(&row->anonymous, &volume);) {
        if (volume.id == search->id) {
            search->set = copy_set(row);
            search->volume = volume;
        }
    }
    return ERR_OK;
}

/* Leaves an empty path in the set, so that the other volumes keep their IDs. */
static enum err remove_volume(struct apply *a, struct owned_set *copy,
                              struct fleet_anonymous_volume volume)
{
    struct fleet_anonymous_set *set = &copy->row.anonymous;
    bool is_wanted = false;
    uint32_t state = 0;
    TRY(read_holder(a, &copy->row, &is_wanted, &state));
    if (set->detached_ms == 0 && is_wanted && state != FLEET_FETCHING &&
        !fleet_state_is_final(state)) {
        return apply_refuse_about(a, ERR_IN_USE,
                                  "the volume is in use; first stop or remove the service",
                                  copy->row.name);
    }
    const size_t zero = min_u64(volume.end - 1, set->paths.len);
    memmove(copy->paths + zero - volume.path.len, copy->paths + zero, set->paths.len - zero);
    set->paths.len -= volume.path.len;
    TRY(discard_directory(a, &copy->row, volume.id));
    return set->detached_ms != 0 && !fleet_anonymous_has_data(set) ? delete_set(a, &copy->row)
                                                                   : fleet_store_row(a, &copy->row);
}

static enum err apply_remove(struct apply *a, struct reader *r)
{
    const struct bytes service = read_blob(r, MANIFEST_NAME_MAX);
    struct volume_search search = {.id = read_u64(r)};
    if (!apply_body_whole(r) || manifest_validate_name(service) != NULL) {
        return apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
    }
    enum err err = fleet_each_row(a->txn, FLEET_ANONYMOUS, service, find_volume, &search);
    if (err == ERR_OK) {
        err = search.set != NULL ? remove_volume(a, search.set, search.volume)
                                 : apply_refuse(a, ERR_NOT_FOUND, "no such volume");
    }
    mem_free(search.set);
    return err;
}

enum err fleet_apply_anonymous(struct apply *a, struct reader *r)
{
    const uint8_t verb = read_u8(r);
    return verb == VERB_CLAIM    ? apply_claim(a, r)
           : verb == VERB_REMOVE ? apply_remove(a, r)
                                 : apply_refuse(a, ERR_BAD_INPUT, FLEET_MALFORMED);
}

/* ---- restoring a snapshot -------------------------------------------------------------------- */

static enum err keep_set_on_restore(void *context, const struct fleet_row *live)
{
    struct apply *staging = context;
    struct fleet_row saved;
    struct owned_set *kept = copy_set(live);
    table_turn(staging->txn, true);
    enum err err =
        fleet_get_row(staging->txn, FLEET_ANONYMOUS, kept->row.name, kept->row.number, &saved);
    /* The snapshot's instance gets its set back. */
    if (err == ERR_OK && saved.anonymous.detached_ms == 0) {
        saved.anonymous.paths = kept->row.anonymous.paths;
        kept->row.anonymous = saved.anonymous;
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = fleet_store_row(staging, &kept->row);
    }
    table_turn(staging->txn, false);
    mem_free(kept);
    return err;
}

enum err fleet_keep_anonymous_on_restore(struct apply *a)
{
    struct apply staging = *a;
    staging.changes = NULL;
    return fleet_each_row(a->txn, FLEET_ANONYMOUS, BYTES_LITERAL(""), keep_set_on_restore,
                          &staging);
}
