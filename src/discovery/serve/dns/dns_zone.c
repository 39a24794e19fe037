/* Renders the catalog into cached sets of DNS targets, and follows catalog changes to keep these
 * sets current. dns_zone.h lists the invariants. */
#include "dns/dns_zone.h"

#include "query_controller/query_controller.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

/* Maximum accumulated cooldown at which a set may still be built for a new name of a large prepared
 * query. */
#define NEW_BURST CLK_S(1)
/* Maximum accumulated cooldown at which an existing set of a large prepared query may be rebuilt.
 * Only the oldest sets get this full allowance. */
#define KNOWN_BURST CLK_S(4)

enum {
    SETS_BYTES = 16 * 1024 * 1024,
    /* Limit for each of a builder's two buffers (targets and texts); enough for half a million
     * instances. */
    DRAFT_BYTES = 64 * 1024 * 1024,
    LARGE_SET = 256, /* a set with this many targets or instances counts as large */
    COOLDOWN_FACTOR = 10,
    AGE_PER_OWED = 8,
    QUERY_CHUNK = 16 * 1024,
    QUERY_BYTES = 2 * 1024 * 1024,
    TEXT_PIECE = 255, /* maximum length of one TXT string (RFC 1035 section 3.3) */
    /* Maximum bytes of a node's metadata that are included in responses for a service. */
    SERVICE_METADATA_MAX = 1024
};

/* A set of DNS targets that is being built. */
struct target_set_builder {
    struct dns_zone_cache *zone;
    struct writer targets;
    struct writer texts;
    uint32_t ttl_s;
    struct dns_prepared_query_info query;
    bool is_known;    /* true when rebuilding an existing set of a large prepared query */
    bool has_service; /* true if the service has instances, healthy or not */
    bool is_of_members;
    /* Number of instances examined; a prepared query may select only a few of many. */
    uint64_t instances;
};

/* ---- targets --------------------------------------------------------------------------------- */

static struct dns_ip parse_host_ip(struct bytes host)
{
    struct net_addr addr;
    struct dns_ip ip = {.len = 0};
    if (net_addr_make(host, 1, &addr) == ERR_OK) {
        net_addr_unmap(&addr);
        bool is_v4 = addr.sa.any.sa_family == AF_INET;
        ip.len = is_v4 ? 4 : 16;
        memcpy(ip.bytes, is_v4 ? (void *)&addr.sa.v4.sin_addr : (void *)&addr.sa.v6.sin6_addr,
               ip.len);
    }
    return ip;
}

static struct dns_text_span append_set_text(struct target_set_builder *builder, struct bytes text)
{
    struct dns_text_span span = {(uint32_t)builder->texts.to->len, (uint32_t)text.len};
    write_raw(&builder->texts, text);
    return span;
}

/* Sets the target's name to "NAME.KIND.DC". Returns false if that is not a valid DNS name. */
static bool set_target_name(struct target_set_builder *builder, struct bytes name, const char *kind,
                            struct dns_target *target)
{
    char text[2 * DNSMSG_NAME_MAX];
    struct dnsmsg_name wire;
    int len = snprintf(text, sizeof(text), "%.*s.%s.%s", BYTES_PRINT(name), kind,
                       node_config(node_edge_node(builder->zone->edge))->datacenter);
    if (len >= (int)sizeof(text) || !dnsmsg_name_from_text(bytes_of(text, (size_t)len), &wire)) {
        return false;
    }
    dnsmsg_name_lower(&wire, &wire);
    target->name = append_set_text(builder, dnsmsg_name_bytes(&wire));
    return true;
}

/* Sets the target's IP address and DNS name from `host`. `node` names the node that has this
 * address; it is empty if the address is not a node's. */
static bool set_target_host(struct target_set_builder *builder, struct bytes host,
                            struct bytes node, struct dns_target *target)
{
    static const char digits[] = "0123456789abcdef";
    struct dnsmsg_name wire;
    char hex[2 * sizeof(target->ip.bytes)];
    target->ip = parse_host_ip(host);
    if (target->ip.len == 0) {
        bool is_name = dnsmsg_name_from_text(host, &wire);
        target->name =
            append_set_text(builder, is_name ? dnsmsg_name_bytes(&wire) : bytes_of(NULL, 0));
        return is_name;
    }
    if (node.len > 0 && set_target_name(builder, node, "node", target)) {
        return true;
    }
    for (size_t i = 0; i < target->ip.len; i++) {
        hex[2 * i] = digits[target->ip.bytes[i] >> 4];
        hex[2 * i + 1] = digits[target->ip.bytes[i] & 15];
    }
    return set_target_name(builder, bytes_of(hex, 2u * target->ip.len), "addr", target);
}

/* Appends one metadata pair as TXT data, in the "key=value" form of RFC 1464. For a key that starts
 * with "rfc1035-", only the value is written. */
static void append_txt_pair(struct target_set_builder *builder, const struct registry_pair *pair,
                            struct buf *text)
{
    bool is_plain = bytes_has_prefix(pair->key, BYTES_LITERAL("rfc1035-"));
    struct writer w = writer_of(text);
    buf_clear(text);
    if (!is_plain) {
        write_raw(&w, pair->key);
        write_u8(&w, '=');
    }
    for (size_t i = 0; i < pair->value.len; i++) {
        write_raw(&w, bytes_of("`", !is_plain && pair->value.data[i] == '`' ? 1 : 0));
        write_u8(&w, pair->value.data[i]);
    }
    size_t pieces = text->len == 0 ? 1 : (text->len + TEXT_PIECE - 1) / TEXT_PIECE;
    write_varint(&builder->texts, text->len + pieces);
    for (struct bytes rest = buf_bytes(text); pieces > 0; pieces--) {
        size_t len = rest.len < TEXT_PIECE ? rest.len : TEXT_PIECE;
        write_u8(&builder->texts, (uint8_t)len);
        write_raw(&builder->texts, bytes_of(rest.data, len));
        rest = bytes_from(rest, len);
    }
}

/* Appends a node's metadata as TXT data and returns its span. The span is empty if the metadata
 * exceeds `max` bytes. */
static struct dns_text_span append_node_metadata(struct target_set_builder *builder,
                                                 const struct member *member, size_t max)
{
    struct dns_text_span span = {.at = (uint32_t)builder->texts.to->len};
    struct external_node_node node;
    struct buf text;
    (void)external_node_of_member(member, &node);
    if (node.meta.count == 0 || node.meta.items.len > max) {
        return span;
    }
    buf_init(&text, 2 * EXTERNAL_NODE_LIST_BYTES_MAX);
    for (struct registry_pair pair; registry_pair_next(&node.meta, &pair);) {
        append_txt_pair(builder, &pair, &text);
    }
    buf_done(&text);
    span.len = (uint32_t)builder->texts.to->len - span.at;
    return span;
}

static enum err append_target(struct target_set_builder *builder, const struct dns_target *target)
{
    write_raw(&builder->targets, bytes_of(target, sizeof(*target)));
    return builder->targets.err != ERR_OK ? builder->targets.err : builder->texts.err;
}

/* Adds a second target for a dual-stack instance, whose address in the other IP family is among its
 * tagged addresses. */
static enum err add_dual_stack_target(struct target_set_builder *builder,
                                      struct registry_list tagged, struct dns_target target)
{
    const char *tag = target.ip.len == 4 ? "lan_ipv6" : "lan_ipv4";
    for (struct registry_tagged one; target.ip.len > 0 && registry_tagged_next(&tagged, &one);) {
        if (bytes_eq_str(one.tag, tag)) {
            target.ip = parse_host_ip(one.address);
            target.is_second = true;
            return target.ip.len > 0 ? append_target(builder, &target) : ERR_OK;
        }
    }
    return ERR_OK;
}

static enum err add_instance_target(void *context, const struct catalog_healthy_instance *healthy)
{
    struct target_set_builder *builder = context;
    const struct registry_instance *instance = healthy->instance;
    bool has_own = instance->address.len > 0;
    struct dns_target target = {.port = instance->port,
                                .node = instance->node,
                                .weight = (uint16_t)(healthy->status == REGISTRY_PASSING
                                                         ? instance->weight_passing
                                                         : instance->weight_warning)};
    if (!set_target_host(builder, has_own ? instance->address : member_host(healthy->member),
                         has_own ? bytes_of(NULL, 0) : healthy->member->name, &target)) {
        return ERR_OK;
    }
    target.owner = append_set_text(builder, healthy->member->name);
    if (!has_own && target.ip.len > 0) {
        target.metas = append_node_metadata(builder, healthy->member, SERVICE_METADATA_MAX);
    }
    target.tags.at = (uint32_t)builder->texts.to->len;
    struct registry_list tags = instance->tags;
    for (struct bytes tag; registry_tag_next(&tags, &tag);) {
        if (tag.len < DNSMSG_NAME_MAX) {
            write_u64(&builder->texts, dns_zone_hash_tag(builder->zone, tag));
            target.tags.len += sizeof(uint64_t);
        }
    }
    TRY(append_target(builder, &target));
    return add_dual_stack_target(builder, instance->tagged, target);
}

static enum err add_member_target(struct target_set_builder *builder, const struct member *member,
                                  size_t metas_max)
{
    struct dns_target target = {.owner = append_set_text(builder, member->name)};
    target.metas = append_node_metadata(builder, member, metas_max);
    bool has_host = set_target_host(builder, member_host(member), member->name, &target);
    return has_host ? append_target(builder, &target) : ERR_OK;
}

static enum err add_node_ptr_target(void *context, const struct member *member)
{
    return add_member_target(context, member, 0);
}

static enum err add_instance_ptr_target(void *context, const struct registry_instance *instance,
                                        enum registry_status status)
{
    (void)status;
    struct target_set_builder *builder = context;
    struct dns_target target = {.ip = parse_host_ip(instance->address), .is_service = true};
    if (target.ip.len == 0 || !set_target_name(builder, instance->service, "service", &target)) {
        return ERR_OK;
    }
    target.owner = append_set_text(builder, instance->service);
    return append_target(builder, &target);
}

static void read_service_size(struct target_set_builder *builder, struct bytes name)
{
    struct registry_service service;
    builder->has_service =
        registry_service_get(builder->zone->snapshot->txn, name, &service) == ERR_OK;
    struct catalog_ap_cp_instance_counts count;
    if (builder->has_service &&
        catalog_count_instances(builder->zone->snapshot->txn, name, &count) == ERR_OK) {
        builder->instances = count.available + count.consistent;
    }
    builder->is_of_members =
        !builder->has_service && bytes_eq_nocase(name, BYTES_LITERAL("consul"));
}

static enum err add_prepared_query_targets(struct target_set_builder *builder, struct bytes name)
{
    struct dns_zone_cache *zone = builder->zone;
    struct prepared_query query;
    struct err_note note;
    uint64_t ttl_ms = 0;
    enum err err = query_controller_resolve(zone->edge, name, &zone->arena, &query, &note);
    if (err == ERR_OK) {
        builder->query.service = append_set_text(builder, query.service);
        builder->query.near = append_set_text(builder, query.near);
        builder->query.has_token = query.has_token;
        memcpy(builder->query.token, query.token, sizeof(query.token));
        builder->query.has_ttl = text_parse_duration_ms(query.ttl, &ttl_ms) == ERR_OK;
        builder->ttl_s = !builder->query.has_ttl
                             ? dns_service_ttl_s(zone->cfg, query.service)
                             : (uint32_t)(ttl_ms / 1000 < INT32_MAX ? ttl_ms / 1000 : INT32_MAX);
        read_service_size(builder, query.service);
        bool must_rest = !builder->is_known && zone->new_cooldown_until > loop_clock() + NEW_BURST;
        err = builder->instances >= LARGE_SET && must_rest
                  ? ERR_TIMEOUT
                  : query_controller_run(zone->snapshot->txn, &query, add_instance_target, builder);
    }
    arena_reset(&zone->arena);
    return err == ERR_BAD_INPUT || err == ERR_TOO_LARGE ? ERR_NOT_FOUND : err;
}

static enum err add_targets_for_name(struct target_set_builder *builder, enum dns_name_kind kind,
                                     struct bytes name)
{
    struct table_txn *txn = builder->zone->snapshot->txn;
    if (kind == DNS_QUERY) {
        return add_prepared_query_targets(builder, name);
    }
    if (kind == DNS_SERVICE || kind == DNS_PASSING) {
        builder->ttl_s = dns_service_ttl_s(builder->zone->cfg, name);
        const struct catalog_healthy_query choice = {.service = name,
                                                     .only_passing = kind == DNS_PASSING,
                                                     .visit = add_instance_target,
                                                     .context = builder};
        read_service_size(builder, name);
        return catalog_each_healthy(txn, &choice);
    }
    if (kind == DNS_NODE) {
        struct member member;
        builder->ttl_s = builder->zone->cfg->node_ttl_s;
        TRY(external_node_any_find(txn, name, &member));
        return !member_is_gone(&member) ? add_member_target(builder, &member, SIZE_MAX) : ERR_OK;
    }
    TRY(external_node_any_each(txn, add_node_ptr_target, builder));
    return registry_instances(txn, add_instance_ptr_target, builder);
}

/* ---- sets ------------------------------------------------------------------------------------ */

static int compare_by_address(const struct dns_target_set *set, const struct dns_target *a,
                              const struct dns_target *b)
{
    int order = memcmp(&a->ip, &b->ip, sizeof(a->ip));
    return order != 0 || a->ip.len > 0 ? order
                                       : bytes_cmp(dns_target_set_text_at(set, a->name),
                                                   dns_target_set_text_at(set, b->name));
}

static int compare_by_host(const struct dns_target_set *set, const struct dns_target *a,
                           const struct dns_target *b)
{
    int order = compare_by_address(set, a, b);
    /* nodes sort before services */
    order = order != 0 ? order : (int)a->is_service - (int)b->is_service;
    return order != 0 ? order
                      : bytes_cmp(dns_target_set_text_at(set, a->name),
                                  dns_target_set_text_at(set, b->name));
}

static int compare_by_host_and_port(const void *left, const void *right, void *set)
{
    const struct dns_target *a = left;
    const struct dns_target *b = right;
    int order = compare_by_host(set, a, b);
    return order != 0 ? order : (int)a->port - (int)b->port;
}

static void sort_and_group_targets(struct dns_target_set *set)
{
    qsort_r(set->targets, set->count, sizeof(*set->targets), compare_by_host_and_port, set);
    for (uint32_t i = 1; i < set->count; i++) {
        const struct dns_target *last = &set->targets[i - 1];
        struct dns_target *target = &set->targets[i];
        const bool same[DNS_SAMES] = {compare_by_address(set, last, target) == 0,
                                      compare_by_host(set, last, target) == 0,
                                      compare_by_host_and_port(last, target, set) == 0};
        for (size_t k = 0; k < DNS_SAMES; k++) {
            target->first[k] = same[k] ? last->first[k] : i;
        }
    }
}

void dns_set_filter_targets(struct dns_target_set *set, enum dns_target_address_kind choice,
                            dns_target_filter_fn *fits, void *context,
                            struct dns_target_index_list *list)
{
    static const uint8_t ip_lens[] = {[DNS_NAMED] = 0, [DNS_V4] = 4, [DNS_V6] = 16};
    set->marks++;
    list->count = 0;
    for (uint32_t i = 0; i < set->count; i++) {
        const struct dns_target *target = &set->targets[i];
        bool is_kind =
            choice == DNS_SRV_TARGETS ? !target->is_second : target->ip.len == ip_lens[choice];
        if (is_kind && (fits == NULL || fits(context, set, target)) &&
            dns_mark_target_if_new(
                set, i, choice == DNS_SRV_TARGETS ? DNS_SAME_HOST_PORT : DNS_SAME_ADDRESS)) {
            list->at[list->count++] = i;
        }
    }
}

/* Creates a cached set from the builder, as a single allocation that holds the set, its targets,
 * its index lists and its texts. */
static struct dns_target_set *pack_and_cache_target_set(struct target_set_builder *builder,
                                                        struct bytes key)
{
    struct bytes targets = buf_bytes(builder->targets.to);
    struct bytes texts = buf_bytes(builder->texts.to);
    size_t count = targets.len / sizeof(struct dns_target);
    /* Each target appears in the DNS_SRV_TARGETS list and in at most one other list. */
    size_t lists = 2 * count * sizeof(uint32_t);
    struct dns_target_set *set =
        dns_lru_add(&builder->zone->sets, key, sizeof(*set) + targets.len + lists + texts.len);
    set->count = (uint32_t)count;
    set->targets = (void *)(set + 1);
    uint32_t *numbers = (void *)(set->targets + count);
    set->texts = (void *)(numbers + 2 * count);
    bytes_copy(numbers + 2 * count, texts);
    if (count > 0) {
        memcpy(set->targets, targets.data, targets.len);
    }
    sort_and_group_targets(set);
    for (size_t i = 0; i < DNS_CHOICES; i++) {
        set->lists[i].at = numbers;
        dns_set_filter_targets(set, (enum dns_target_address_kind)i, NULL, NULL, &set->lists[i]);
        numbers += set->lists[i].count;
    }
    return set;
}

/* Builds and caches the set for `key`, which is one byte of enum dns_name_kind followed by the
 * name. Nothing is cached for a name that does not exist. An empty set is cached for a service
 * without usable instances, because building it examined every instance, and clients query most
 * often in that situation. */
static enum err build_target_set(struct dns_zone_cache *zone, struct bytes key, uint64_t of_queries,
                                 bool is_known, struct dns_target_set **ret_set)
{
    enum dns_name_kind kind = (enum dns_name_kind)key.data[0];
    struct buf targets;
    struct buf texts;
    buf_init(&targets, DRAFT_BYTES);
    buf_init(&texts, DRAFT_BYTES);
    struct target_set_builder builder = {.zone = zone,
                                         .targets = writer_of(&targets),
                                         .texts = writer_of(&texts),
                                         .query = {.index = of_queries},
                                         .is_known = is_known};
    clk_ns began = loop_clock();
    enum err err = add_targets_for_name(&builder, kind, bytes_from(key, 1));
    if (err == ERR_OK && targets.len == 0 && !builder.has_service) {
        err = ERR_NOT_FOUND;
    }
    if (err == ERR_OK) {
        struct dns_target_set *set = pack_and_cache_target_set(&builder, key);
        clk_ns now = loop_clock();
        set->built_from_index = zone->snapshot->index;
        set->changed_index = zone->changed_index;
        set->built_at = now;
        bool is_large = set->count >= LARGE_SET || builder.instances >= LARGE_SET;
        set->cooldown_until = is_large ? now + COOLDOWN_FACTOR * (now - began) : 0;
        if (is_large && kind == DNS_QUERY) {
            clk_ns *until = is_known ? &zone->known_cooldown_until : &zone->new_cooldown_until;
            *until = (*until > now ? *until : now) + (set->cooldown_until - now);
        }
        set->is_of_members = builder.is_of_members;
        set->ttl_s = builder.ttl_s;
        set->query = builder.query;
        zone->sets_built++;
        *ret_set = set;
    }
    buf_done(&targets);
    buf_done(&texts);
    return err;
}

static struct bytes target_set_key(enum dns_name_kind kind, struct bytes name,
                                   uint8_t dest[1 + DNSMSG_NAME_MAX])
{
    size_t len = name.len < DNSMSG_NAME_MAX ? name.len : DNSMSG_NAME_MAX;
    dest[0] = (uint8_t)kind;
    bytes_copy(dest + 1, bytes_of(name.data, len));
    return bytes_of(dest, 1 + len);
}

static struct dns_target_set *find_cached_set(struct dns_zone_cache *zone, struct bytes key)
{
    struct dns_lru_item *item = dns_lru_find(&zone->sets, key);
    return item == NULL ? NULL : CONTAINER_OF(item, struct dns_target_set, item);
}

static bool is_large_prepared_query_set(const struct dns_target_set *set)
{
    return set->cooldown_until > 0 && set->item.key.data[0] == DNS_QUERY;
}

/* True if the rebuild of a large prepared query's set must wait for the shared cooldown. The older
 * the set is, the more outstanding cooldown is tolerated, so the oldest sets are rebuilt first. */
static bool must_delay_query_set_rebuild(const struct dns_zone_cache *zone,
                                         const struct dns_target_set *set)
{
    clk_ns now = loop_clock();
    clk_ns owed = (now - set->built_at) / AGE_PER_OWED;
    return zone->known_cooldown_until > now + (owed < KNOWN_BURST ? owed : KNOWN_BURST);
}

static bool is_cached_set_usable(const struct dns_zone_cache *zone,
                                 const struct dns_target_set *set)
{
    uint8_t kind = set->item.key.data[0];
    uint64_t changed_index =
        kind == DNS_SERVICE || kind == DNS_PASSING ? set->changed_index : zone->changed_index;
    return (!set->is_of_members && set->built_from_index >= changed_index &&
            set->built_from_index >= zone->nodes_changed_index) ||
           zone->snapshot == NULL || set->built_from_index == zone->snapshot->index ||
           loop_now(node_edge_loop(zone->edge)) < set->cooldown_until ||
           (is_large_prepared_query_set(set) && must_delay_query_set_rebuild(zone, set));
}

static enum err read_prepared_query_index(void *context, struct table_txn *txn)
{
    return prepared_query_modify_index(txn, context);
}

enum err dns_zone_get_target_set(struct dns_zone_cache *zone, enum dns_name_kind kind,
                                 struct bytes name, struct dns_target_set **ret_set)
{
    uint8_t dest[1 + DNSMSG_NAME_MAX];
    struct bytes key = target_set_key(kind, name, dest);
    struct dns_target_set *set = find_cached_set(zone, key);
    uint64_t of_queries = 0;
    enum err err = kind == DNS_QUERY
                       ? node_peek(zone->edge, 0, read_prepared_query_index, &of_queries)
                       : ERR_OK;
    if (set != NULL && is_cached_set_usable(zone, set) &&
        (err != ERR_OK || set->query.index == of_queries)) {
        *ret_set = set;
        return ERR_OK;
    }
    /* After a prepared query has changed, its old set must not be used. The rebuild is charged to
     * the budget for known names as long as that budget has time left. */
    bool is_known = set != NULL && is_large_prepared_query_set(set) &&
                    zone->known_cooldown_until <= loop_clock() + KNOWN_BURST;
    if (set != NULL) {
        dns_lru_remove(&zone->sets, &set->item);
    }
    return zone->snapshot == NULL ? ERR_FULL
                                  : build_target_set(zone, key, of_queries, is_known, ret_set);
}

uint64_t dns_zone_hash_tag(const struct dns_zone_cache *zone, struct bytes tag)
{
    struct dnsmsg_name text = {.len = (uint8_t)tag.len};
    CHECK(tag.len <= sizeof(text.wire));
    bytes_copy(text.wire, tag);
    dnsmsg_name_lower(&text, &text);
    return hash_bytes(zone->sets.seed, dnsmsg_name_bytes(&text));
}

/* ---- following catalog changes --------------------------------------------------------------- */

static void on_service_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct dns_zone_cache *zone = CONTAINER_OF(watch, struct dns_zone_cache, services);
    uint8_t dest[1 + DNSMSG_NAME_MAX];
    zone->changed_index = change->index;
    if (change->below) {
        zone->nodes_changed_index = change->index;
        return;
    }
    for (enum dns_name_kind kind = DNS_SERVICE; kind <= DNS_PASSING; kind++) {
        struct dns_target_set *set = find_cached_set(zone, target_set_key(kind, change->key, dest));
        if (set != NULL) {
            set->changed_index = change->index;
        }
    }
}

static void on_member_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct dns_zone_cache *zone = CONTAINER_OF(watch, struct dns_zone_cache, members);
    zone->changed_index = change->index;
    if (!external_node_is_changed(change)) {
        zone->nodes_changed_index = change->index;
    }
}

static void on_zone_event(struct node_listener *listener, enum node_event event)
{
    struct dns_zone_cache *zone = CONTAINER_OF(listener, struct dns_zone_cache, listener);
    zone->missed_changes = zone->missed_changes || event == NODE_EVENT_LAGGED;
}

struct zone_snapshot_read {
    struct node_reading reading;
    struct dns_zone_cache *zone;
    void (*fn)(void *self);
    void *self;
};

static void on_zone_snapshot(struct node_reading *reading, enum err err,
                             const struct node_snapshot *snapshot)
{
    struct zone_snapshot_read *read = CONTAINER_OF(reading, struct zone_snapshot_read, reading);
    struct dns_zone_cache *zone = read->zone;
    node_deliver_changes(zone->edge, snapshot);
    zone->snapshot = err == ERR_OK ? snapshot : NULL;
    if (zone->snapshot != NULL && zone->missed_changes) {
        dns_lru_clear(&zone->sets);
        zone->missed_changes = false;
        zone->nodes_changed_index = 0;
        /* the snapshot may not include the lost changes yet */
        zone->changed_index = snapshot->index + 1;
    }
    read->fn(read->self);
    zone->snapshot = NULL;
}

void dns_zone_with_snapshot(struct dns_zone_cache *zone, void (*fn)(void *self), void *self)
{
    static const struct node_call call = {.group = CATALOG_GROUP};
    struct zone_snapshot_read read = {{.done = on_zone_snapshot}, zone, fn, self};
    if (node_read(zone->edge, &call, NODE_STALE, &read.reading) != ERR_OK) {
        fn(self);
    }
}

enum err dns_zone_open(struct dns_zone_cache *zone, struct node_edge *edge,
                       const struct dns_cfg *cfg)
{
    const struct bytes all = {NULL, 0};
    *zone =
        (struct dns_zone_cache){.edge = edge,
                                .cfg = cfg,
                                /* changes made before the watches were added count as lost */
                                .missed_changes = true,
                                .services = {.changed = on_service_changed, .group = CATALOG_GROUP},
                                .members = {.changed = on_member_changed, .group = CATALOG_GROUP},
                                .listener = {.event = on_zone_event}};
    dns_lru_init(&zone->sets, SETS_BYTES);
    arena_init(&zone->arena, QUERY_CHUNK, QUERY_BYTES);
    node_listen(edge, &zone->listener);
    TRY(node_watch_add(edge, &zone->services, TABLE_SERVICES, all, true));
    return node_watch_add(edge, &zone->members, TABLE_MEMBERS, all, true);
}

void dns_zone_close(struct dns_zone_cache *zone)
{
    node_watch_remove(zone->edge, &zone->services);
    node_watch_remove(zone->edge, &zone->members);
    arena_done(&zone->arena);
    node_unlisten(zone->edge, &zone->listener);
    dns_lru_clear(&zone->sets);
}
