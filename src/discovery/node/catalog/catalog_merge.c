/* Merges the registrations of one process into one instance (ADR 0121).
 *
 * The registrations of a service at one place form a *group*. Each protocol has one *speaker* in
 * the group. A registration inherits the failures and the maintenance of the other protocols'
 * speakers as synthetic checks, and gets a *view*: the readers that list it, and the tags and
 * metadata of the whole group.
 *
 * Invariants:
 *   1. Nothing is derived from an inherited check, so a group settles in a few rounds.
 *   2. Only the newest GROUP_PER_PROTOCOL registrations of a protocol depend on the group, so the
 *      cost of a change does not grow with the number of registrations at one place. */
#include "catalog/catalog_priv.h"
#include "map/map.h"
#include "mem/mem.h"
#include "text/text.h"

enum {
    GROUP_PER_PROTOCOL = 8,
    /* A change needs three rounds at most. Two registrations that use one check id take the check
     * from each other in every round. */
    ROUNDS_MAX = 6,
    ORIGINS = REGISTRY_ORIGIN_LAST + 1,
    LISTS = ORIGINS + 1, /* a registration's own list, the speakers' and the other layout's */
    VIEW_KEY_MAX = 1 + sizeof(uint32_t) + REGISTRY_ID_MAX,
    QUOTED_MAX = 256 /* bytes of an id, a name or an output in an inherited check's output */
};

#define INHERITED_PREFIX "Inherited from "

/* ---- groups ---------------------------------------------------------------------------------- */

struct group_speaker {
    bool exists;
    bool is_critical; /* by its own checks */
    bool is_silent;   /* critical, but for no reason that other registrations inherit */
    struct registry_instance instance;
    uint16_t host_port;
};

/* The slices point into the transaction. */
struct registration_group {
    struct table_txn *txn;
    const struct registry_instance *self;
    struct catalog_location location;     /* of `self` */
    struct catalog_stored_process stored; /* valid if location.process.node is not 0 */
    bool is_self_among_newest;
    size_t visited; /* registrations of the protocol that is being read */
    /* The deployed instance is a speaker even if it has another service name. */
    struct group_speaker speakers[ORIGINS];
    /* Dubbo writes znodes in two layouts. This is the newest that has not the speaker's layout. */
    struct group_speaker other_layout;
};

static bool is_inherited(const struct registry_check *check)
{
    return check->type == REGISTRY_CHECK_NONE &&
           (bytes_has_prefix(check->output, BYTES_LITERAL(INHERITED_PREFIX)) ||
            catalog_is_remark(check, CATALOG_DEPLOYMENT));
}

static bool is_expired_ttl(const struct registry_check *check)
{
    return check->type == REGISTRY_CHECK_TTL &&
           bytes_has_prefix(check->output, BYTES_LITERAL(CATALOG_TTL_EXPIRED));
}

struct failure_search {
    const struct registry_instance *source;
    bool trusts_probes;
    bool is_critical;                  /* by any check that is not inherited */
    struct registry_check worst;       /* its status is 0 if no check fails */
    struct registry_check maintenance; /* its status is 0 if there is no maintenance */
};

/* True if a check that is not passing says something about the process. A missing heartbeat or
 * result does not: the registration may be left over, or may be new. */
static bool is_about_process(const struct failure_search *search,
                             const struct registry_check *check)
{
    if (check->type == REGISTRY_CHECK_NONE) {
        return catalog_is_reported_state(search->source, check) &&
               bytes_eq_str(check->output, registry_state_name(search->source->said));
    }
    if (check->owner == 0 || search->source->origin == REGISTRY_ORIGIN_FLEET) {
        return false;
    }
    return check->type == REGISTRY_CHECK_TTL ? !is_expired_ttl(check)
                                             : search->trusts_probes && check->output.len > 0;
}

static enum err note_failure(void *context, const struct registry_check *check)
{
    struct failure_search *search = context;
    if (check->status == REGISTRY_PASSING || is_inherited(check)) {
        return ERR_OK;
    }
    search->is_critical = search->is_critical || check->status == REGISTRY_CRITICAL;
    if (registry_is_maintenance(check->id) || bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE)) {
        search->maintenance = *check;
    } else if (check->instance_id.len > 0 && check->status > search->worst.status &&
               is_about_process(search, check)) {
        search->worst = *check;
    }
    return ERR_OK;
}

static enum err read_speaker(struct table_txn *txn, uint32_t node, struct bytes id,
                             struct group_speaker *ret_speaker)
{
    struct catalog_location location;
    *ret_speaker = (struct group_speaker){.exists = false};
    TRY(registry_instance_on(txn, node, id, &ret_speaker->instance));
    TRY(catalog_location_get(txn, node, id, &location));
    ret_speaker->exists = true;
    ret_speaker->host_port = location.process.host_port;
    struct failure_search search = {.source = &ret_speaker->instance, .trusts_probes = true};
    TRY(registry_instance_checks(txn, &ret_speaker->instance, note_failure, &search));
    ret_speaker->is_critical = search.is_critical;
    ret_speaker->is_silent = search.is_critical && search.worst.status != REGISTRY_CRITICAL &&
                             search.maintenance.status == 0;
    return ERR_OK;
}

/* The id of a znode instance is a path in Curator's layout, and a URL in Dubbo's. */
static bool has_same_layout(struct bytes id, struct bytes other_id)
{
    return (id.data[0] == '/') == (other_id.data[0] == '/');
}

/* The newest registration of a protocol speaks for it, since an older one may be left over from an
 * earlier process. Consul's checks show which registrations are alive, so there a healthy one is
 * preferred. */
static enum err consider_speaker(void *context, const struct catalog_instance_at_address *placed)
{
    struct registration_group *group = context;
    struct group_speaker *speaker = &group->speakers[placed->origin];
    struct group_speaker candidate;
    group->is_self_among_newest =
        group->is_self_among_newest ||
        (placed->node == group->self->node && bytes_eq(placed->id, group->self->id));
    if (!speaker->exists || (speaker->is_critical && placed->origin == REGISTRY_ORIGIN_CONSUL)) {
        TRY(err_ignore(read_speaker(group->txn, placed->node, placed->id, &candidate),
                       ERR_NOT_FOUND));
        if (candidate.exists && (!speaker->exists || !candidate.is_critical)) {
            *speaker = candidate;
        }
    }
    if (placed->origin == REGISTRY_ORIGIN_ZOOKEEPER && speaker->exists &&
        !group->other_layout.exists && !has_same_layout(placed->id, speaker->instance.id)) {
        TRY(err_ignore(read_speaker(group->txn, placed->node, placed->id, &group->other_layout),
                       ERR_NOT_FOUND));
    }
    return ++group->visited == GROUP_PER_PROTOCOL ? ERR_EXISTS : ERR_OK;
}

static enum err read_deployed_speaker(struct registration_group *group)
{
    const struct catalog_process_match *match = &group->location.process;
    struct group_speaker *speaker = &group->speakers[REGISTRY_ORIGIN_FLEET];
    TRY(catalog_process_get(group->txn, match->node, match->first_port, &group->stored));
    TRY(err_ignore(read_speaker(group->txn, match->node, group->stored.process.id, speaker),
                   ERR_NOT_FOUND));
    /* If `self` has taken the ID of the deployed instance, the stored row is about to be
     * replaced. */
    const bool is_replaced = group->self->origin != REGISTRY_ORIGIN_FLEET &&
                             group->self->node == match->node &&
                             bytes_eq(group->self->id, group->stored.process.id);
    speaker->exists = speaker->exists && !is_replaced &&
                      speaker->instance.origin == REGISTRY_ORIGIN_FLEET &&
                      speaker->instance.port == match->first_port;
    return ERR_OK;
}

static enum err read_group(struct table_txn *txn, const struct registry_instance *self,
                           struct registration_group *group)
{
    *group = (struct registration_group){.txn = txn, .self = self};
    TRY(catalog_location_get(txn, self->node, self->id, &group->location));
    for (unsigned origin = REGISTRY_ORIGIN_CONSUL; origin < ORIGINS; origin++) {
        group->visited = 0;
        TRY(err_ignore(catalog_each_of_protocol(txn, group->location.place,
                                                (enum registry_origin)origin, consider_speaker,
                                                group),
                       ERR_EXISTS));
    }
    return group->location.process.node != 0 ? read_deployed_speaker(group) : ERR_OK;
}

static bool has_deployed_name(const struct registration_group *group)
{
    return group->location.process.node == 0 ||
           bytes_eq_nocase(group->self->service, group->stored.process.service);
}

static enum err stop_at_lost_heartbeat(void *context, const struct registry_check *check)
{
    (void)context;
    const bool is_heartbeat = check->instance_id.len > 0 && check->type == REGISTRY_CHECK_TTL;
    return is_heartbeat && check->status == REGISTRY_CRITICAL ? ERR_EXISTS : ERR_OK;
}

/* A process receives requests only while its deployed instance is registered and alive. The short
 * lease of an ephemeral Nacos instance shows that by itself, even if the process's node is down. */
static enum err read_visibility(const struct registration_group *group,
                                enum catalog_visibility *ret_visibility)
{
    const struct group_speaker *deployed = &group->speakers[REGISTRY_ORIGIN_FLEET];
    const enum catalog_visibility recorded = group->stored.process.visibility;
    if (group->location.process.node == 0) {
        *ret_visibility = CATALOG_VISIBLE_TO_ALL;
        return ERR_OK;
    }
    enum err err = deployed->exists ? ERR_OK : ERR_EXISTS;
    const bool has_own_lease =
        group->self->origin == REGISTRY_ORIGIN_NACOS && !registry_is_persistent(group->self);
    if (err == ERR_OK && group->self->origin != REGISTRY_ORIGIN_FLEET && !has_own_lease) {
        err =
            registry_instance_checks(group->txn, &deployed->instance, stop_at_lost_heartbeat, NULL);
    }
    *ret_visibility = err == ERR_OK ? recorded : CATALOG_VISIBLE_TO_NOBODY;
    return err_ignore(err, ERR_EXISTS);
}

/* True if the speaker of `origin` passes on its checks, tags and metadata to group->self. */
static bool is_source(const struct registration_group *group, unsigned origin)
{
    return origin != (unsigned)group->self->origin && group->speakers[origin].exists &&
           (group->is_self_among_newest ||
            (origin == REGISTRY_ORIGIN_FLEET && group->location.process.node != 0));
}

/* ---- inherited checks ------------------------------------------------------------------------ */

/* Appends `check` to c->entry, with an output that names the check `original` of `source`. */
static enum err append_inherited_check(struct catalog *c, struct registry_check *check,
                                       const struct registry_instance *source,
                                       const struct registry_check *original)
{
    buf_clear(&c->text);
    TRY(buf_printf(&c->text, INHERITED_PREFIX "the %s registration %.*s: %.*s%s%.*s",
                   registry_origin_name(source->origin),
                   BYTES_PRINT(text_truncate(source->id, QUOTED_MAX)),
                   BYTES_PRINT(text_truncate(original->name, QUOTED_MAX)),
                   original->output.len > 0 ? ": " : "",
                   BYTES_PRINT(text_truncate(original->output, QUOTED_MAX))));
    check->status = original->status;
    check->output = buf_bytes(&c->text);
    return registry_entry_append_check(check, &c->entry);
}

static enum err inherit_from_speaker(struct catalog *c, const struct registration_group *group,
                                     const struct registry_instance *source, bool *has_maintenance)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    struct failure_search search = {.source = source, .trusts_probes = true};
    struct bytes address;
    if (group->location.process.node != 0) {
        /* A deployed process need not listen at the other addresses of its machine. */
        TRY(catalog_address(group->txn, source, &address));
        search.trusts_probes = bytes_eq_nocase(address, group->stored.process.address);
    }
    TRY(registry_instance_checks(group->txn, source, note_failure, &search));
    const bool has_it_from_node =
        search.maintenance.instance_id.len == 0 && source->node == group->self->node;
    if (search.maintenance.status != 0 && !*has_maintenance && !has_it_from_node) {
        struct registry_check check = catalog_synthetic_check(group->self);
        /* A token for this service may have no right to read the reason given for another. */
        const struct bytes reason = bytes_eq_nocase(source->service, group->self->service)
                                        ? search.maintenance.notes
                                        : BYTES_LITERAL("Set on the deployed instance");
        registry_maintenance_check(&check, group->self->id, reason, id);
        TRY(append_inherited_check(c, &check, source, &search.maintenance));
        *has_maintenance = true;
    }
    if (search.worst.status == 0) {
        return ERR_OK;
    }
    struct registry_check check = catalog_synthetic_check(group->self);
    check.name = source->origin == REGISTRY_ORIGIN_CONSUL  ? BYTES_LITERAL("consul-health")
                 : source->origin == REGISTRY_ORIGIN_NACOS ? BYTES_LITERAL("nacos-health")
                                                           : BYTES_LITERAL("eureka-health");
    check.id = registry_named_id(check.name, group->self->id, id);
    return append_inherited_check(c, &check, source, &search.worst);
}

static enum err append_deployment_check(struct catalog *c, const struct registration_group *group)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    struct registry_check check = catalog_synthetic_check(group->self);
    buf_clear(&c->text);
    TRY(buf_printf(&c->text, "The deployed instance %.*s %s",
                   BYTES_PRINT(text_truncate(group->stored.process.id, QUOTED_MAX)),
                   group->stored.has_ended ? "has stopped, or its node is unreachable"
                                           : "is not ready, is on standby or is stopping"));
    check.id = registry_named_id(CATALOG_DEPLOYMENT, group->self->id, id);
    check.name = CATALOG_DEPLOYMENT;
    check.status = REGISTRY_CRITICAL;
    check.output = buf_bytes(&c->text);
    return registry_entry_append_check(&check, &c->entry);
}

enum err catalog_inherit_checks(struct catalog *c, const struct registry_instance *instance,
                                bool has_maintenance)
{
    struct registration_group group;
    enum catalog_visibility visibility = CATALOG_VISIBLE_TO_ALL;
    TRY(read_group(c->a.txn, instance, &group));
    TRY(read_visibility(&group, &visibility));
    if (visibility == CATALOG_VISIBLE_TO_NOBODY && instance->origin != REGISTRY_ORIGIN_FLEET) {
        TRY(append_deployment_check(c, &group));
    }
    for (unsigned origin = REGISTRY_ORIGIN_CONSUL; origin < ORIGINS; origin++) {
        if (is_source(&group, origin)) {
            TRY(inherit_from_speaker(c, &group, &group.speakers[origin].instance,
                                     &has_maintenance));
        }
    }
    return ERR_OK;
}

/* ---- who lists a registration ---------------------------------------------------------------- */

static uint8_t reader_bit(enum catalog_audience audience, enum registry_origin by)
{
    if (audience != CATALOG_FOR_CLIENTS) {
        return (uint8_t)(1u << ((unsigned)REGISTRY_ORIGIN_ZOOKEEPER + (unsigned)audience));
    }
    return (uint8_t)(by == REGISTRY_ORIGIN_NACOS ? 1u : 1u << (unsigned)by);
}

/* Returns the registration that stands for the group where a reader has none of its own: the
 * deployed one, or else the first of the protocols' speakers that is not silent. */
static const struct group_speaker *choose_representative(const struct registration_group *group)
{
    const struct group_speaker *best = &group->speakers[REGISTRY_ORIGIN_FLEET];
    if (best->exists && has_deployed_name(group)) {
        return best;
    }
    best = NULL;
    for (unsigned origin = REGISTRY_ORIGIN_CONSUL; origin < ORIGINS; origin++) {
        const struct group_speaker *speaker = &group->speakers[origin];
        if (speaker->exists && origin != REGISTRY_ORIGIN_FLEET &&
            (best == NULL || (best->is_silent && !speaker->is_silent))) {
            best = speaker;
        }
    }
    return best;
}

static uint8_t choose_readers(const struct registration_group *group,
                              enum catalog_visibility visibility)
{
    const struct registry_instance *self = group->self;
    const struct group_speaker *chosen = choose_representative(group);
    const bool is_chosen = chosen != NULL && chosen->instance.node == self->node &&
                           bytes_eq(chosen->instance.id, self->id);
    const bool is_deployed = chosen == &group->speakers[REGISTRY_ORIGIN_FLEET];
    const bool is_in_rotation =
        is_chosen || (self->origin == REGISTRY_ORIGIN_CONSUL && !is_deployed);
    unsigned readers = is_in_rotation ? reader_bit(CATALOG_FOR_OPERATORS, self->origin) : 0;
    if (is_in_rotation && visibility != CATALOG_VISIBLE_TO_NOBODY) {
        readers |= reader_bit(CATALOG_FOR_MONITORING, self->origin);
        if (visibility == CATALOG_VISIBLE_TO_ALL || is_deployed) {
            readers |= reader_bit(CATALOG_FOR_GATEWAY, self->origin);
        }
    }
    for (unsigned by = REGISTRY_ORIGIN_CONSUL; by < ORIGINS && visibility == CATALOG_VISIBLE_TO_ALL;
         by++) {
        const struct group_speaker *own = &group->speakers[by];
        /* The znode of a Dubbo port is of no use to a client that looks for the HTTP port. */
        const bool has_own = own->exists && (by != REGISTRY_ORIGIN_ZOOKEEPER ||
                                             own->host_port == group->location.process.host_port);
        const bool is_left_to_client = by == REGISTRY_ORIGIN_NACOS && is_deployed &&
                                       catalog_process_has_nacos_mark(&group->stored.process);
        if (by != REGISTRY_ORIGIN_FLEET &&
            (by == (unsigned)self->origin || (is_chosen && !has_own && !is_left_to_client))) {
            readers |= reader_bit(CATALOG_FOR_CLIENTS, (enum registry_origin)by);
        }
    }
    return (uint8_t)readers;
}

/* ---- merged tags and metadata ---------------------------------------------------------------- */

/* Builds the union of lists of tags or of metadata pairs. The first pair with a key wins. */
struct list_union {
    struct hash_seed seed;
    uint64_t *seen; /* an open-addressed set of hashes; 0 is a free slot */
    size_t slots;
    struct registry_list list;
    struct buf items;
    /* if not NULL, metadata that names this process's container is redirected to its host ports */
    const struct catalog_process *process;
    struct buf value;
};

/* Returns false if `text` was added before. */
static bool add_to_seen(struct list_union *all, struct bytes text)
{
    const uint64_t hash = hash_bytes(all->seed, text) | 1;
    size_t at = (hash >> 1) % all->slots;
    while (all->seen[at] != 0 && all->seen[at] != hash) {
        at = (at + 1) % all->slots;
    }
    const bool is_new = all->seen[at] == 0;
    all->seen[at] = hash;
    return is_new;
}

static enum err add_list_to_union(struct list_union *all, struct registry_list list, bool is_meta)
{
    struct registry_pair pair;
    while (is_meta ? registry_pair_next(&list, &pair) : registry_tag_next(&list, &pair.key)) {
        if (!add_to_seen(all, pair.key)) {
            continue;
        }
        if (is_meta && all->process != NULL) {
            TRY(catalog_process_redirect_pair(all->process, &pair, &all->value));
        }
        TRY(is_meta ? registry_pair_add(&all->list, &pair, &all->items)
                    : registry_tag_add(&all->list, pair.key, &all->items));
    }
    return ERR_OK;
}

/* A container's own address leads nowhere on other machines. */
static bool is_listed_at_host_ports(const struct registration_group *group)
{
    return group->location.process.node != 0 && group->stored.process.container_address.len > 0 &&
           !text_is_this_machine(group->stored.process.address);
}

static bool is_at_wrong_address(const struct registration_group *group)
{
    return group->location.process.node != 0 &&
           catalog_process_is_wrong_address(&group->stored.process, group->self->address,
                                            group->self->port);
}

static enum err write_union(struct writer *w, struct hash_seed seed,
                            const struct registration_group *group,
                            const struct registry_list lists[LISTS], bool is_meta)
{
    struct list_union all = {.seed = seed,
                             .slots = 1,
                             .process = is_listed_at_host_ports(group) || is_at_wrong_address(group)
                                            ? &group->stored.process
                                            : NULL};
    enum err err = ERR_OK;
    for (size_t i = 0; i < LISTS; i++) {
        all.slots += 2 * (size_t)lists[i].count;
    }
    all.seen = mem_alloc_array(all.slots, sizeof(*all.seen));
    buf_init(&all.items, SIZE_MAX); /* bounded by the lists */
    buf_init(&all.value, SIZE_MAX);
    for (size_t i = 0; i < LISTS && err == ERR_OK; i++) {
        err = add_list_to_union(&all, lists[i], is_meta);
    }
    write_u32(w, all.list.count);
    write_blob(w, all.list.items);
    buf_done(&all.items);
    buf_done(&all.value);
    mem_free(all.seen);
    return err;
}

/* Tags and metadata describe a port, so only registrations of one service and port share them. */
static enum err write_merged_lists(struct catalog *c, const struct registration_group *group,
                                   struct writer *w)
{
    const struct registry_instance *self = group->self;
    struct registry_list tags[LISTS] = {self->tags};
    struct registry_list meta[LISTS] = {self->meta};
    for (unsigned i = REGISTRY_ORIGIN_CONSUL; i < LISTS; i++) {
        const struct group_speaker *speaker =
            i < ORIGINS ? &group->speakers[i] : &group->other_layout;
        const bool is_znode =
            speaker->exists && speaker->instance.origin == REGISTRY_ORIGIN_ZOOKEEPER;
        const bool shares = is_znode ? group->is_self_among_newest &&
                                           (self->origin != REGISTRY_ORIGIN_ZOOKEEPER ||
                                            !has_same_layout(self->id, speaker->instance.id))
                                     : i < ORIGINS && is_source(group, i);
        if (shares && speaker->host_port == group->location.process.host_port &&
            bytes_eq_nocase(speaker->instance.service, self->service)) {
            tags[i] = speaker->instance.tags;
            meta[i] = speaker->instance.meta;
        }
    }
    TRY(write_union(w, c->seed, group, tags, false));
    return write_union(w, c->seed, group, meta, true);
}

/* ---- views ----------------------------------------------------------------------------------- */

static struct bytes view_key(uint32_t node, struct bytes id, uint8_t dest[VIEW_KEY_MAX])
{
    CHECK(id.len <= REGISTRY_ID_MAX);
    dest[0] = CATALOG_VIEW;
    put_u32_be(dest + 1, node);
    bytes_copy(dest + 1 + sizeof(node), id);
    return bytes_of(dest, 1 + sizeof(node) + id.len);
}

/* `omitted` holds the bits of readers that must not list the registration. */
static enum err encode_view(struct catalog *c, const struct registry_instance *instance,
                            uint8_t omitted)
{
    struct registration_group group;
    enum catalog_visibility visibility = CATALOG_VISIBLE_TO_ALL;
    struct writer w = writer_of(&c->entry);
    TRY(read_group(c->a.txn, instance, &group));
    TRY(read_visibility(&group, &visibility));
    const bool is_moved =
        (group.location.process.is_in_container && is_listed_at_host_ports(&group)) ||
        is_at_wrong_address(&group);
    write_u8(&w, (uint8_t)(choose_readers(&group, visibility) & ~omitted));
    write_u16(&w, is_moved ? group.location.process.host_port : instance->port);
    write_blob(&w, is_moved ? group.stored.process.address : instance->address);
    TRY(write_merged_lists(c, &group, &w));
    return w.err;
}

enum err catalog_store_view(struct catalog *c, const struct registry_instance *instance,
                            bool is_merged)
{
    uint8_t buffer[VIEW_KEY_MAX];
    const struct bytes key = view_key(instance->node, instance->id, buffer);
    struct bytes old = {NULL, 0};
    const uint8_t http_callers = reader_bit(CATALOG_FOR_CLIENTS, REGISTRY_ORIGIN_CONSUL) |
                                 reader_bit(CATALOG_FOR_CLIENTS, REGISTRY_ORIGIN_EUREKA);
    bool is_shadowed = false;
    if (!is_merged) {
        TRY(catalog_is_shadowed_dubbo_port(c->a.txn, instance, &is_shadowed));
    }
    const bool has_view = is_merged || is_shadowed;
    buf_clear(&c->entry);
    if (has_view) {
        TRY(encode_view(c, instance, is_shadowed ? http_callers : 0));
    }
    TRY(err_ignore(table_get(c->a.txn, TABLE_PLACES, key, &old), ERR_NOT_FOUND));
    if (bytes_eq(old, buf_bytes(&c->entry))) {
        return ERR_OK;
    }
    c->change_count++;
    TRY(has_view ? table_put(c->a.txn, TABLE_PLACES, key, buf_bytes(&c->entry))
                 : table_delete(c->a.txn, TABLE_PLACES, key));
    return registry_report_instance_changed(&c->a, instance->service);
}

enum err catalog_remove_view(struct catalog *c, uint32_t node, struct bytes id)
{
    uint8_t key[VIEW_KEY_MAX];
    return err_ignore(table_delete(c->a.txn, TABLE_PLACES, view_key(node, id, key)), ERR_NOT_FOUND);
}

static struct registry_list read_list(struct reader *r)
{
    const uint32_t count = read_u32(r);
    return (struct registry_list){.items = read_blob(r, reader_left(r)), .count = count};
}

enum err catalog_apply_view(struct table_txn *txn, const struct catalog_ask *query,
                            struct registry_instance *instance, bool *ret_listed)
{
    uint8_t key[VIEW_KEY_MAX];
    struct bytes row;
    const enum err err =
        table_get(txn, TABLE_PLACES, view_key(instance->node, instance->id, key), &row);
    if (err != ERR_OK) {
        *ret_listed = true;
        return err_ignore(err, ERR_NOT_FOUND);
    }
    struct reader r = reader_of(row);
    const enum registry_origin by = query->by != 0 ? query->by : REGISTRY_ORIGIN_CONSUL;
    *ret_listed = (read_u8(&r) & reader_bit(query->audience, by)) != 0;
    instance->port = read_u16(&r);
    instance->address = read_blob(&r, REGISTRY_ADDRESS_MAX);
    instance->tags = read_list(&r);
    instance->meta = read_list(&r);
    return reader_ok(&r) ? ERR_OK : ERR_CORRUPT;
}

/* ---- rebuilding the registrations that a change affects -------------------------------------- */

struct affected_registrations {
    struct writer to; /* node u32 | id blob, for each registration */
    size_t left;
};

static enum err add_affected(void *context, const struct catalog_instance_at_address *placed)
{
    struct affected_registrations *affected = context;
    write_u32(&affected->to, placed->node);
    write_blob(&affected->to, placed->id);
    TRY(affected->to.err);
    return --affected->left == 0 ? ERR_EXISTS : ERR_OK;
}

/* `due` is the key of a 'q' row. */
static enum err list_affected(struct table_txn *txn, struct bytes due, struct buf *to)
{
    struct affected_registrations affected = {.to = writer_of_cleared_buf(to), .left = SIZE_MAX};
    const struct bytes prefix = bytes_from(due, 2);
    if (due.data[1] == CATALOG_DUE_ALL) {
        return catalog_each_at_address_key(txn, prefix, add_affected, &affected);
    }
    for (unsigned origin = REGISTRY_ORIGIN_CONSUL; origin < ORIGINS; origin++) {
        /* One more, because a new registration pushes the oldest one out. */
        affected.left = GROUP_PER_PROTOCOL + 1;
        TRY(err_ignore(catalog_each_of_protocol(txn, prefix, (enum registry_origin)origin,
                                                add_affected, &affected),
                       ERR_EXISTS));
    }
    return ERR_OK;
}

/* Returns ERR_NOT_FOUND if nothing is scheduled. */
static enum err rebuild_next_scheduled(struct catalog *c, struct buf *affected)
{
    static const uint8_t letter = CATALOG_DUE;
    struct table_scan scan;
    enum err err = table_scan(&scan, c->a.txn, TABLE_PLACES, bytes_of(&letter, 1));
    buf_clear(&c->key);
    err = err == ERR_OK ? buf_append(&c->key, scan.key) : err;
    c->round = err == ERR_OK && scan.value.len == 1 ? scan.value.data[0] : 0;
    table_scan_end(&scan);
    TRY(err);
    TRY(table_delete(c->a.txn, TABLE_PLACES, buf_bytes(&c->key)));
    if (c->round++ == ROUNDS_MAX) {
        return ERR_OK;
    }
    TRY(list_affected(c->a.txn, buf_bytes(&c->key), affected));
    c->seed.k0++; /* Some of them have been rebuilt in this update already. */
    for (struct reader r = reader_of(buf_bytes(affected)); reader_left(&r) > 0;) {
        const uint32_t node = read_u32(&r);
        err = catalog_rebuild_instance(c, node, read_blob(&r, REGISTRY_ID_MAX));
        TRY(err == ERR_NOT_FOUND ? ERR_CORRUPT : err);
    }
    return ERR_OK;
}

enum err catalog_rebuild_scheduled(struct catalog *c)
{
    struct buf affected;
    enum err err = ERR_OK;
    buf_init(&affected, SIZE_MAX); /* bounded by the catalog */
    while (c->places_due && err == ERR_OK) {
        err = rebuild_next_scheduled(c, &affected);
    }
    c->places_due = false;
    c->round = 0;
    buf_done(&affected);
    return err_ignore(err, ERR_NOT_FOUND);
}
