/* Compares services and their instances with the previous scan, and records the differences in the
 * change history. */
#include "changes/changes_priv.h"

#include "catalog/catalog_instance_key.h"
#include "change_notify/change_notify.h"
#include "check/check.h"
#include "external_node/external_node.h"
#include "map/map_hashed.h"
#include "mem/mem.h"
#include "text/text.h"

#include <stdio.h>

enum {
    FIELDS_MAX = 9
};

/* ---- known services and instances ------------------------------------------------------------ */

struct tracked_instance_key {
    struct changes_tracked_service *service;
    uint32_t node;
    struct bytes id;
};

static uint64_t hash_instance_key(const struct changes *c, const struct tracked_instance_key *key)
{
    return hash_bytes(c->seed, key->id) ^ hash_u64((uint64_t)(uintptr_t)key->service + key->node);
}

static bool service_has_name(const struct map_node *node, const void *key)
{
    const struct changes_tracked_service *service =
        CONTAINER_OF_CONST(node, struct changes_tracked_service, by_name);
    return bytes_eq(bytes_of(service->name, service->len), *(const struct bytes *)key);
}

static bool instance_has_key(const struct map_node *node, const void *key)
{
    const struct changes_tracked_instance *instance =
        CONTAINER_OF_CONST(node, struct changes_tracked_instance, by_id);
    const struct tracked_instance_key *wanted = key;
    return instance->service == wanted->service && instance->node == wanted->node &&
           bytes_eq(bytes_of(instance->id, instance->len), wanted->id);
}

static struct changes_tracked_service *find_or_add_service(struct changes *c, struct bytes name)
{
    uint64_t hash = hash_bytes(c->seed, name);
    struct map_node *node = map_find(&c->known_services, hash, service_has_name, &name);
    if (node != NULL) {
        return CONTAINER_OF(node, struct changes_tracked_service, by_name);
    }
    struct changes_tracked_service *service = mem_alloc(sizeof(*service) + name.len);
    service->len = name.len;
    memcpy(service->name, name.data, name.len);
    list_init(&service->instances);
    map_insert(&c->known_services, &service->by_name, hash);
    return service;
}

/* Returns the tracked state of a service, like find_or_add_service, and marks the service as
 * visited by the current scan. */
static struct changes_tracked_service *mark_service_visited(struct changes *c, struct bytes name)
{
    struct changes_tracked_service *service = find_or_add_service(c, name);
    if (service->scan_number != c->scan_number) {
        service->is_fresh = service->scan_number == 0;
        service->was_usable = service->healthy_count > 0;
        service->scan_number = c->scan_number;
        list_push_back(&c->visited_services, &service->visited_link);
    }
    return service;
}

static struct changes_tracked_instance *
find_tracked_instance(const struct changes *c, const struct tracked_instance_key *key)
{
    struct map_node *node =
        map_find(&c->known_instances, hash_instance_key(c, key), instance_has_key, key);
    return node != NULL ? CONTAINER_OF(node, struct changes_tracked_instance, by_id) : NULL;
}

static void untrack_instance(struct changes *c, struct changes_tracked_instance *instance)
{
    map_remove(&c->known_instances, &instance->by_id);
    list_remove(&instance->link);
    mem_free(instance->external_node);
    mem_free(instance);
}

/* ---- the principal that removed or overrode an instance -------------------------------------- */

/* The principal that removed or overrode an instance. It is looked up by instance ID only, so if
 * two principals change instances with the same ID between two scans, neither is reported. */
struct instance_change_principal {
    struct map_node by_id; /* only the hash of the instance ID is stored */
    struct changes_author who;
};

static uint64_t hash_author_key(const struct changes *c, enum table_id table, struct bytes id)
{
    return hash_bytes(c->seed, id) + (uint64_t)table;
}

static struct bytes find_change_author(const struct changes *c, enum table_id table,
                                       struct bytes id)
{
    struct map_node *node = map_find_by_hash_only(&c->authors, hash_author_key(c, table, id));
    return node != NULL ? CONTAINER_OF(node, struct instance_change_principal, by_id)->who.name
                        : bytes_of(NULL, 0);
}

static void add_author(struct changes *c, const struct changes_dirty_row *one)
{
    uint64_t hash = hash_author_key(c, one->table, one->key);
    struct map_node *node = map_find_by_hash_only(&c->authors, hash);
    struct instance_change_principal *author =
        node != NULL ? CONTAINER_OF(node, struct instance_change_principal, by_id)
                     : mem_alloc(sizeof(*author));
    if (node == NULL) {
        map_insert(&c->authors, &author->by_id, hash);
    }
    changes_merge_author(c, &author->who, one->who);
}

static void free_authors(struct changes *c)
{
    struct map_node *next = map_next(&c->authors, NULL);
    while (next != NULL) {
        struct instance_change_principal *author =
            CONTAINER_OF(next, struct instance_change_principal, by_id);
        next = map_next(&c->authors, next);
        map_remove(&c->authors, &author->by_id);
        mem_free(author);
    }
    map_done(&c->authors);
}

/* ---- reading an instance's state ------------------------------------------------------------- */

enum {
    MARK_CRITICAL = 1,
    MARK_OVERRIDE = 2,
    MARK_HELD = 4,
    MARK_EJECTED = 8,
    MARK_KEPT = 16
};

/* The state of an instance as the current scan found it. Strings are borrowed from the
 * transaction. */
struct observed_instance {
    const struct registry_instance *instance;
    enum registry_status status;
    struct catalog_where where;
    bool is_shown; /* false if the catalog does not list the registration as an instance */
    unsigned marks;
    struct bytes override; /* the reason given for the status override */
    struct bytes held;     /* the reason why the instance is held back */
    uint8_t failure[256];  /* name and output of the first critical check */
    size_t failure_len;
};

static void note_failed_check(struct observed_instance *s, const struct registry_check *check)
{
    struct bytes output = text_trim(check->output);
    output.len = bytes_find(output, '\n');
    const struct bytes parts[] = {check->name, BYTES_LITERAL(": "), output};
    for (size_t i = 0; i < (output.len > 0 ? 3 : 1); i++) {
        size_t free_bytes = sizeof(s->failure) - s->failure_len;
        size_t len = parts[i].len < free_bytes ? parts[i].len : free_bytes;
        bytes_copy(s->failure + s->failure_len, bytes_of(parts[i].data, len));
        s->failure_len += len;
    }
}

static enum err observe_check(void *context, const struct registry_check *check)
{
    struct observed_instance *s = context;
    if (registry_is_maintenance(check->id)) {
        s->marks |= MARK_OVERRIDE;
        s->override = check->notes;
    } else if (catalog_is_remark(check, CATALOG_FLAPPING)) {
        s->marks |= MARK_HELD;
        s->held = check->output;
    } else if (catalog_is_remark(check, CATALOG_EJECTED)) {
        s->marks |= MARK_EJECTED;
    }
    if (check->status == REGISTRY_CRITICAL && s->failure_len == 0) {
        s->marks |= MARK_CRITICAL;
        note_failed_check(s, check);
    }
    return ERR_OK;
}

static enum err observe_instance(struct table_txn *txn, struct observed_instance *s)
{
    enum err err = catalog_where_get(txn, s->instance->node, s->instance->id, &s->where);
    if (err == ERR_OK) {
        const struct catalog_ask query = {.audience = CATALOG_FOR_MONITORING};
        struct registry_instance merged = *s->instance;
        err = catalog_apply_view(txn, &query, &merged, &s->is_shown);
    }
    s->marks = s->where.lease == CATALOG_LEASE_KEPT ? MARK_KEPT : 0;
    TRY(err);
    if (s->status != REGISTRY_PASSING) {
        return registry_instance_checks(txn, s->instance, observe_check, s);
    }
    return ERR_OK;
}

static const char *const PART_NAMES[CHANGES_PARTS] = {"address", "tags", "meta", "weights"};

static void hash_instance_fields(const struct changes *c, const struct registry_instance *instance,
                                 uint32_t dest[CHANGES_PARTS])
{
    dest[0] = (uint32_t)(hash_bytes(c->seed, instance->address) + instance->port) ^
              (uint32_t)hash_u64(hash_bytes(c->seed, instance->tagged.items));
    dest[1] = (uint32_t)hash_bytes(c->seed, instance->tags.items);
    dest[2] = (uint32_t)hash_bytes(c->seed, instance->meta.items);
    dest[3] = instance->weight_passing << 16 | instance->weight_warning;
}

/* ---- recording events ------------------------------------------------------------------------ */

/* True if a change of this instance should be reported. Until the node has caught up, or knows that
 * it cannot, changes in the replicated state are only a replay of old log entries. Instances in the
 * AP store are not affected by that replay. */
static bool should_report_instance(const struct changes *c,
                                   const struct changes_tracked_instance *known)
{
    return c->reports_services || (c->has_services && known->is_ap);
}

/* Records an event about an instance, with the fields service, instance and protocol followed by
 * `more`. Fields with an empty value are omitted. */
static void record_instance_event(struct changes *c, const struct changes_tracked_instance *known,
                                  enum log_id event, const struct log_field *more,
                                  size_t more_count)
{
    struct log_field fields[FIELDS_MAX] = {
        {"service", bytes_of(known->service->name, known->service->len)},
        {"instance", bytes_of(known->id, known->len)},
        {"protocol", bytes_of_str(registry_origin_name((enum registry_origin)known->origin))},
    };
    size_t count = 3;
    for (size_t i = 0; i < more_count; i++) {
        CHECK(count < FIELDS_MAX);
        fields[count] = more[i];
        count += more[i].value.len > 0 ? 1 : 0;
    }
    if (should_report_instance(c, known)) {
        changes_log_and_record(c, event, fields, count);
    }
}

struct service_change_scan {
    struct changes *changes;
    struct changes_tracked_service *service;
    struct table_txn *txn;
};

/* Records that an instance was registered, became critical or became healthy, depending on
 * `event`. */
static enum err record_instance_status(const struct service_change_scan *scan,
                                       const struct changes_tracked_instance *known,
                                       enum log_id event, const struct observed_instance *s)
{
    static const struct bytes none = {NULL, 0};
    struct bytes address;
    char port[TEXT_U64_MAX];
    bool came = event == LOG_INSTANCE_CAME;
    enum err err = catalog_address(scan->txn, s->instance, &address);
    const struct log_field fields[] = {
        {"address", address},
        {"port", text_u64(s->instance->port, port)},
        {"status", bytes_of_str(registry_status_name(s->status))},
        {"mode", came ? bytes_of_str(known->is_ap ? "AP" : "CP") : none},
        {"who", came ? s->instance->who : none},
        {"reason", came ? none : bytes_of(s->failure, s->failure_len)},
    };
    TRY(err);
    record_instance_event(scan->changes, known, event, FIELDS(fields));
    return ERR_OK;
}

static void record_changed_fields(struct changes *c, struct changes_tracked_instance *known,
                                  const struct registry_instance *instance)
{
    uint32_t parts[CHANGES_PARTS];
    char what[64];
    int len = 0;
    hash_instance_fields(c, instance, parts);
    for (size_t i = 0; i < CHANGES_PARTS; i++) {
        if (parts[i] != known->parts[i]) {
            len += snprintf(what + len, sizeof(what) - (size_t)len, ",%s", PART_NAMES[i]);
        }
    }
    if (instance->said != known->reported_state) {
        len += snprintf(what + len, sizeof(what) - (size_t)len, ",status:%s",
                        registry_state_name(instance->said));
    }
    memcpy(known->parts, parts, sizeof(parts));
    known->reported_state = (uint8_t)instance->said;
    known->modify_index = instance->modify_index;
    if (len > 0) {
        const struct log_field fields[] = {{"what", bytes_of(what + 1, (size_t)len - 1)},
                                           {"who", instance->who}};
        record_instance_event(c, known, LOG_INSTANCE_CHANGED, FIELDS(fields));
    }
}

static void record_changed_flags(struct changes *c, struct changes_tracked_instance *known,
                                 const struct observed_instance *s)
{
    unsigned gained = s->marks & ~(unsigned)known->flags;
    unsigned lost = known->flags & ~s->marks;
    uint32_t override = (uint32_t)hash_bytes(c->seed, s->override);
    if (override != known->override) {
        const struct log_field fields[] = {
            {"who", find_change_author(c, TABLE_CHECKS, s->instance->id)}, {"reason", s->override}};
        record_instance_event(c, known,
                              (lost & MARK_OVERRIDE) != 0 ? LOG_OVERRIDE_ENDED : LOG_OVERRIDE_SET,
                              FIELDS(fields));
    }
    if (((gained | lost) & MARK_HELD) != 0) {
        const struct log_field fields[] = {{"reason", s->held}};
        record_instance_event(c, known,
                              (lost & MARK_HELD) != 0 ? LOG_INSTANCE_RELEASED : LOG_INSTANCE_HELD,
                              FIELDS(fields));
    }
    if (((gained | lost) & MARK_EJECTED) != 0) {
        record_instance_event(
            c, known, (lost & MARK_EJECTED) != 0 ? LOG_EJECTION_ENDED : LOG_INSTANCE_EJECTED, NULL,
            0);
    }
    if ((gained & MARK_KEPT) != 0) {
        record_instance_event(c, known, LOG_INSTANCE_KEPT, NULL, 0);
    }
    known->override = override;
    known->flags = (uint8_t)s->marks;
}

/* ---- scanning -------------------------------------------------------------------------------- */

static struct changes_tracked_instance *track_instance(struct changes *c,
                                                       const struct tracked_instance_key *key,
                                                       const struct registry_instance *instance)
{
    struct changes_tracked_instance *known = mem_alloc(sizeof(*known) + instance->id.len);
    known->service = key->service;
    known->node = key->node;
    known->reported_state = (uint8_t)instance->said;
    known->modify_index = instance->modify_index;
    known->override = (uint32_t)hash_bytes(c->seed, bytes_of(NULL, 0));
    known->len = instance->id.len;
    memcpy(known->id, instance->id.data, instance->id.len);
    hash_instance_fields(c, instance, known->parts);
    map_insert(&c->known_instances, &known->by_id, hash_instance_key(c, key));
    list_push_back(&key->service->instances, &known->link);
    return known;
}

static enum err update_external_node_name(struct table_txn *txn,
                                          struct changes_tracked_instance *known, uint32_t number)
{
    struct external_node_node node;
    char name[EXTERNAL_NODE_NAME_MAX + 1];
    enum err err =
        registry_is_outside(number) ? external_node_get(txn, number, &node, NULL) : ERR_NOT_FOUND;
    if (err == ERR_OK) {
        err = bytes_to_cstr(node.name, name, sizeof(name));
    }
    mem_free(known->external_node);
    known->external_node = err == ERR_OK ? mem_strdup(name) : NULL;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static bool is_healthy(unsigned marks)
{
    return (marks & MARK_CRITICAL) == 0;
}

static void update_service_instance_counts(struct changes_tracked_instance *known, bool is_new,
                                           const struct observed_instance *s)
{
    if (!is_new) {
        service_summary_uncount_instance(&known->service->counts, &known->counted);
    }
    known->counted = (struct service_summary_instance_traits){
        .status = s->is_shown ? (uint8_t)s->status : 0,
        .origin = (uint8_t)s->instance->origin,
        .mode = s->where.source == CATALOG_SOFT ? REGISTRY_AP : REGISTRY_CP};
    service_summary_count_instance(&known->service->counts, &known->counted);
}

static enum err scan_instance(void *context, const struct registry_instance *instance,
                              enum registry_status status)
{
    struct service_change_scan *scan = context;
    struct changes *c = scan->changes;
    const struct tracked_instance_key key = {scan->service, catalog_apart(instance), instance->id};
    struct changes_tracked_instance *known = find_tracked_instance(c, &key);
    bool is_new = known == NULL;
    struct observed_instance s = {.instance = instance, .status = status};
    c->visited_count++;
    enum err err = observe_instance(scan->txn, &s);
    if (err != ERR_OK) {
        return err;
    }
    scan->service->healthy_count -= !is_new && is_healthy(known->flags) ? 1 : 0;
    scan->service->healthy_count += is_healthy(s.marks) ? 1 : 0;
    known = is_new ? track_instance(c, &key, instance) : known;
    update_service_instance_counts(known, is_new, &s);
    bool turned = is_healthy(known->flags) != is_healthy(s.marks);
    known->scan_number = c->scan_number;
    known->origin = (uint8_t)instance->origin;
    known->is_ap = s.where.source == CATALOG_SOFT;
    if (is_new) {
        /* The index of an AP instance is a timestamp. An instance created before the history was
         * opened is new only to this node. */
        known->is_ap =
            known->is_ap && (c->reports_services || instance->create_index >= c->opened_ms);
        err = record_instance_status(scan, known, LOG_INSTANCE_CAME, &s);
    } else if (known->modify_index != instance->modify_index) {
        record_changed_fields(c, known, instance);
    }
    record_changed_flags(c, known, &s);
    if (err == ERR_OK) {
        err = update_external_node_name(scan->txn, known, instance->node);
    }
    enum log_id event = status == REGISTRY_CRITICAL ? LOG_INSTANCE_CRITICAL : LOG_INSTANCE_WELL;
    return !is_new && turned ? record_instance_status(scan, known, event, &s) : err;
}

/* Records the removal of an instance and stops tracking it. A removal by a system principal is
 * reported as "expired": the lease ran out, the instance was critical for too long, or the session
 * of its znode ended. */
static void record_instance_removal(struct changes *c, struct changes_tracked_instance *known)
{
    struct bytes who = find_change_author(c, TABLE_INSTANCES, bytes_of(known->id, known->len));
    bool expired = bytes_eq_str(who, "system:lease") || bytes_eq_str(who, "system:health") ||
                   bytes_eq_str(who, "system:sessions");
    const struct log_field fields[] = {
        {"how", bytes_of_str(expired       ? "expired"
                             : who.len > 0 ? "deregistered"
                                           : "")},
        {"who", who},
    };
    record_instance_event(c, known, LOG_INSTANCE_GONE, FIELDS(fields));
    known->service->healthy_count -= is_healthy(known->flags) ? 1 : 0;
    service_summary_uncount_instance(&known->service->counts, &known->counted);
    untrack_instance(c, known);
}

static enum err scan_instance_key(struct changes *c, struct table_txn *txn, struct bytes key)
{
    const struct catalog_instance_key instance_key = catalog_instance_key_parse(key);
    struct service_change_scan scan = {
        .changes = c, .service = mark_service_visited(c, instance_key.service), .txn = txn};
    struct changes_tracked_instance *known = find_tracked_instance(
        c, &(struct tracked_instance_key){scan.service, instance_key.apart, instance_key.id});
    if (known != NULL && known->scan_number == c->scan_number) {
        return ERR_OK; /* already visited by this scan */
    }
    enum err err = catalog_visit_instance_by_key(txn, &instance_key, scan_instance, &scan);
    if (err == ERR_NOT_FOUND && known != NULL) {
        record_instance_removal(c, known);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Computes the current value of `changes_tracked_instance.node` for an instance on an external
 * node, by looking up the node's name. Returns ERR_NOT_FOUND if the node or the instance is
 * gone. */
static enum err current_external_node_number(struct table_txn *txn,
                                             const struct changes_tracked_instance *known,
                                             uint32_t *ret_apart)
{
    struct registry_instance instance;
    uint32_t node = 0;
    TRY(external_node_number_by_name(txn, bytes_of_str(known->external_node), &node));
    TRY(registry_instance_on(txn, node, bytes_of(known->id, known->len), &instance));
    *ret_apart = catalog_apart(&instance);
    return ERR_OK;
}

/* Updates the map keys of tracked instances on external nodes. A restore renumbers external nodes,
 * and may change which of several instances with the same ID is keyed by its node; these are still
 * the same instances. All old keys are removed before any new key is inserted. */
static enum err rekey_external_instances(struct changes *c, struct table_txn *txn,
                                         struct changes_tracked_service *service)
{
    struct list moving;
    enum err err = ERR_OK;
    list_init(&moving);
    LIST_FOREACH_SAFE (link, after, &service->instances) {
        struct changes_tracked_instance *known =
            CONTAINER_OF(link, struct changes_tracked_instance, link);
        uint32_t apart = known->node;
        if (err == ERR_OK && known->external_node != NULL) {
            err = current_external_node_number(txn, known, &apart);
        }
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
        if (apart != known->node) {
            map_remove(&c->known_instances, &known->by_id);
            list_move_to_tail(&moving, link);
            known->node = apart;
        }
    }
    for (struct list *link; (link = list_pop_front(&moving)) != NULL;) {
        struct changes_tracked_instance *known =
            CONTAINER_OF(link, struct changes_tracked_instance, link);
        const struct tracked_instance_key key = {service, known->node,
                                                 bytes_of(known->id, known->len)};
        struct changes_tracked_instance *ousted = find_tracked_instance(c, &key);
        if (ousted != NULL) {
            record_instance_removal(c, ousted);
        }
        map_insert(&c->known_instances, &known->by_id, hash_instance_key(c, &key));
        list_push_back(&service->instances, link);
    }
    return err;
}

static enum err scan_service(void *context, const struct registry_service *service)
{
    struct service_change_scan *scan = context;
    scan->service = mark_service_visited(scan->changes, service->key);
    TRY(rekey_external_instances(scan->changes, scan->txn, scan->service));
    return registry_service_instances(scan->txn, service->key, false, scan_instance, scan);
}

static enum err scan_all_services(struct changes *c, struct table_txn *txn)
{
    struct service_change_scan scan = {.changes = c, .txn = txn};
    TRY(registry_services(txn, scan_service, &scan));
    MAP_FOREACH (node, &c->known_services) {
        struct changes_tracked_service *service =
            CONTAINER_OF(node, struct changes_tracked_service, by_name);
        (void)mark_service_visited(c, bytes_of(service->name, service->len));
        LIST_FOREACH_ENTRY_SAFE (struct changes_tracked_instance, known, &service->instances,
                                 link) {
            if (known->scan_number != c->scan_number) {
                record_instance_removal(c, known);
            }
        }
    }
    return ERR_OK;
}

/* Updates the summaries of the services that this scan visited. While the node is still catching
 * up, the time of a change is unknown and is stored as 0. */
static void update_service_summaries(struct changes *c)
{
    bool differs = false;
    LIST_FOREACH_ENTRY (const struct changes_tracked_service, service, &c->visited_services,
                        visited_link) {
        differs = service_summary_put(c->service_summary, bytes_of(service->name, service->len),
                                      &service->counts, c->reports_services ? c->time_ms : 0) ||
                  differs;
    }
    if (differs) {
        change_notify_publish(c->controller.node, TOPIC_SERVICES);
    }
}

/* Records which of the visited services went up or down, and drops services without instances. A
 * new service gets no event, because the events of its instances are enough. */
static void record_services_up_or_down(struct changes *c)
{
    LIST_DRAIN (struct changes_tracked_service, service, &c->visited_services, visited_link) {
        const struct log_field fields[] = {{"service", bytes_of(service->name, service->len)}};
        bool usable = service->healthy_count > 0;
        if (list_empty(&service->instances)) {
            map_remove(&c->known_services, &service->by_name);
            mem_free(service);
        } else if (!service->is_fresh && usable != service->was_usable && c->reports_services) {
            changes_log_and_record(c, usable ? LOG_SERVICE_UP : LOG_SERVICE_DOWN, FIELDS(fields));
        }
    }
}

enum err changes_scan_catalog(void *context, struct table_txn *txn)
{
    struct changes *c = context;
    struct changes_dirty_row one;
    struct reader notes = reader_of(buf_bytes(&c->dirty_rows));
    while (changes_next_dirty_row(&notes, &one)) {
        if (one.table == TABLE_INSTANCES || one.table == TABLE_CHECKS) {
            add_author(c, &one);
        }
    }
    list_init(&c->visited_services);
    enum err err = table_applied_time(txn, &c->time_ms);
    if (err == ERR_OK && c->all_changed) {
        err = scan_all_services(c, txn);
    }
    notes = reader_of(buf_bytes(&c->dirty_rows));
    while (err == ERR_OK && !c->all_changed && changes_next_dirty_row(&notes, &one)) {
        if (one.table == TABLE_PLACES) {
            err = scan_instance_key(c, txn, one.key);
        }
    }
    update_service_summaries(c);
    record_services_up_or_down(c);
    free_authors(c);
    c->has_services = c->has_services || err == ERR_OK;
    return err;
}

void changes_free_services(struct changes *c)
{
    struct map_node *node = NULL;
    while ((node = map_next(&c->known_instances, NULL)) != NULL) {
        untrack_instance(c, CONTAINER_OF(node, struct changes_tracked_instance, by_id));
    }
    while ((node = map_next(&c->known_services, NULL)) != NULL) {
        map_remove(&c->known_services, node);
        mem_free(CONTAINER_OF(node, struct changes_tracked_service, by_name));
    }
    map_done(&c->known_instances);
    map_done(&c->known_services);
}
