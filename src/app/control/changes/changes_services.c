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

struct instance_place {
    struct changes_service *service;
    uint32_t node;
    struct bytes id;
};

static uint64_t hash_place(const struct changes *c, const struct instance_place *place)
{
    return hash_bytes(c->seed, place->id) ^
           hash_u64((uint64_t)(uintptr_t)place->service + place->node);
}

static bool is_service(const struct map_node *node, const void *key)
{
    const struct changes_service *service =
        CONTAINER_OF_CONST(node, struct changes_service, by_name);
    return bytes_eq(bytes_of(service->name, service->len), *(const struct bytes *)key);
}

static bool is_instance(const struct map_node *node, const void *key)
{
    const struct changes_instance *instance =
        CONTAINER_OF_CONST(node, struct changes_instance, by_id);
    const struct instance_place *place = key;
    return instance->service == place->service && instance->node == place->node &&
           bytes_eq(bytes_of(instance->id, instance->len), place->id);
}

static struct changes_service *known_service(struct changes *c, struct bytes name)
{
    uint64_t hash = hash_bytes(c->seed, name);
    struct map_node *node = map_find(&c->known_services, hash, is_service, &name);
    if (node != NULL) {
        return CONTAINER_OF(node, struct changes_service, by_name);
    }
    struct changes_service *service = mem_alloc(sizeof(*service) + name.len);
    service->len = name.len;
    memcpy(service->name, name.data, name.len);
    list_init(&service->instances);
    map_insert(&c->known_services, &service->by_name, hash);
    return service;
}

/* Returns the tracked state of a service, like known_service, and marks the service as visited by
 * the current scan. */
static struct changes_service *meet_service(struct changes *c, struct bytes name)
{
    struct changes_service *service = known_service(c, name);
    if (service->look != c->look) {
        service->is_fresh = service->look == 0;
        service->was_usable = service->well > 0;
        service->look = c->look;
        list_push_back(&c->met_services, &service->met);
    }
    return service;
}

static struct changes_instance *known_instance(const struct changes *c,
                                               const struct instance_place *place)
{
    struct map_node *node = map_find(&c->known_instances, hash_place(c, place), is_instance, place);
    return node != NULL ? CONTAINER_OF(node, struct changes_instance, by_id) : NULL;
}

static void drop_instance(struct changes *c, struct changes_instance *instance)
{
    map_remove(&c->known_instances, &instance->by_id);
    list_remove(&instance->link);
    mem_free(instance->outside);
    mem_free(instance);
}

/* ---- the principal that removed or overrode an instance -------------------------------------- */

/* The principal that removed or overrode an instance. It is looked up by instance ID only, so if
 * two principals change instances with the same ID between two scans, neither is reported. */
struct author {
    struct map_node by_id; /* only the hash of the instance ID is stored */
    struct changes_who who;
};

static uint64_t hash_deed(const struct changes *c, enum table_id table, struct bytes id)
{
    return hash_bytes(c->seed, id) + (uint64_t)table;
}

static struct bytes author_of(const struct changes *c, enum table_id table, struct bytes id)
{
    struct map_node *node = map_find_hashed(&c->authors, hash_deed(c, table, id));
    return node != NULL ? CONTAINER_OF(node, struct author, by_id)->who.name : bytes_of(NULL, 0);
}

static void add_author(struct changes *c, const struct changes_noted *one)
{
    uint64_t hash = hash_deed(c, one->table, one->key);
    struct map_node *node = map_find_hashed(&c->authors, hash);
    struct author *author =
        node != NULL ? CONTAINER_OF(node, struct author, by_id) : mem_alloc(sizeof(*author));
    if (node == NULL) {
        map_insert(&c->authors, &author->by_id, hash);
    }
    changes_add_who(c, &author->who, one->who);
}

static void forget_authors(struct changes *c)
{
    struct map_node *next = map_next(&c->authors, NULL);
    while (next != NULL) {
        struct author *author = CONTAINER_OF(next, struct author, by_id);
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
struct sighting {
    const struct registry_instance *instance;
    enum registry_status status;
    struct catalog_where where;
    bool is_shown; /* false if the catalog hides the instance as a duplicate */
    unsigned marks;
    struct bytes override; /* the reason given for the status override */
    struct bytes held;     /* the reason why the instance is held back */
    uint8_t failure[256];  /* name and output of the first critical check */
    size_t failure_len;
};

static void note_failure(struct sighting *s, const struct registry_check *check)
{
    struct bytes output = text_trim(check->output);
    output.len = bytes_find(output, '\n');
    const struct bytes parts[] = {check->name, BYTES_LITERAL(": "), output};
    for (size_t i = 0; i < (output.len > 0 ? 3 : 1); i++) {
        size_t room = sizeof(s->failure) - s->failure_len;
        size_t len = parts[i].len < room ? parts[i].len : room;
        bytes_copy(s->failure + s->failure_len, bytes_of(parts[i].data, len));
        s->failure_len += len;
    }
}

static enum err sight_check(void *context, const struct registry_check *check)
{
    struct sighting *s = context;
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
        note_failure(s, check);
    }
    return ERR_OK;
}

static enum err sight_instance(struct table_txn *txn, struct sighting *s)
{
    enum err err = catalog_where_get(txn, s->instance->node, s->instance->id, &s->where);
    if (err == ERR_OK) {
        err = catalog_is_shown(txn, s->instance, &s->is_shown);
    }
    s->marks = s->where.lease == CATALOG_LEASE_KEPT ? MARK_KEPT : 0;
    TRY(err);
    if (s->status != REGISTRY_PASSING) {
        return registry_instance_checks(txn, s->instance, sight_check, s);
    }
    return ERR_OK;
}

static const char *const PART_NAMES[CHANGES_PARTS] = {"address", "tags", "meta", "weights"};

static void digest_parts(const struct changes *c, const struct registry_instance *instance,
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
static bool is_news(const struct changes *c, const struct changes_instance *known)
{
    return c->tells_services || (c->has_services && known->available);
}

/* Records an event about an instance, with the fields service, instance and protocol followed by
 * `more`. Fields with an empty value are omitted. */
static void tell_of(struct changes *c, const struct changes_instance *known, enum log_id event,
                    const struct log_field *more, size_t more_count)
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
    if (is_news(c, known)) {
        changes_add(c, event, fields, count);
    }
}

struct service_look {
    struct changes *changes;
    struct changes_service *service;
    struct table_txn *txn;
};

/* Records that an instance was registered, became critical or became healthy, depending on
 * `event`. */
static enum err tell_status(const struct service_look *look, const struct changes_instance *known,
                            enum log_id event, const struct sighting *s)
{
    static const struct bytes none = {NULL, 0};
    struct bytes address;
    char port[TEXT_U64_MAX];
    bool came = event == LOG_INSTANCE_CAME;
    enum err err = catalog_address(look->txn, s->instance, &address);
    const struct log_field fields[] = {
        {"address", address},
        {"port", text_u64(s->instance->port, port)},
        {"status", bytes_of_str(registry_status_name(s->status))},
        {"mode", came ? bytes_of_str(known->available ? "AP" : "CP") : none},
        {"who", came ? s->instance->who : none},
        {"reason", came ? none : bytes_of(s->failure, s->failure_len)},
    };
    TRY(err);
    tell_of(look->changes, known, event, FIELDS(fields));
    return ERR_OK;
}

static void tell_parts(struct changes *c, struct changes_instance *known,
                       const struct registry_instance *instance)
{
    uint32_t parts[CHANGES_PARTS];
    char what[64];
    int len = 0;
    digest_parts(c, instance, parts);
    for (size_t i = 0; i < CHANGES_PARTS; i++) {
        if (parts[i] != known->parts[i]) {
            len += snprintf(what + len, sizeof(what) - (size_t)len, ",%s", PART_NAMES[i]);
        }
    }
    if (instance->said != known->said) {
        len += snprintf(what + len, sizeof(what) - (size_t)len, ",status:%s",
                        registry_state_name(instance->said));
    }
    memcpy(known->parts, parts, sizeof(parts));
    known->said = (uint8_t)instance->said;
    known->modify_index = instance->modify_index;
    if (len > 0) {
        const struct log_field fields[] = {{"what", bytes_of(what + 1, (size_t)len - 1)},
                                           {"who", instance->who}};
        tell_of(c, known, LOG_INSTANCE_CHANGED, FIELDS(fields));
    }
}

static void tell_marks(struct changes *c, struct changes_instance *known, const struct sighting *s)
{
    unsigned gained = s->marks & ~(unsigned)known->marks;
    unsigned lost = known->marks & ~s->marks;
    uint32_t override = (uint32_t)hash_bytes(c->seed, s->override);
    if (override != known->override) {
        const struct log_field fields[] = {{"who", author_of(c, TABLE_CHECKS, s->instance->id)},
                                           {"reason", s->override}};
        tell_of(c, known, (lost & MARK_OVERRIDE) != 0 ? LOG_OVERRIDE_ENDED : LOG_OVERRIDE_SET,
                FIELDS(fields));
    }
    if (((gained | lost) & MARK_HELD) != 0) {
        const struct log_field fields[] = {{"reason", s->held}};
        tell_of(c, known, (lost & MARK_HELD) != 0 ? LOG_INSTANCE_RELEASED : LOG_INSTANCE_HELD,
                FIELDS(fields));
    }
    if (((gained | lost) & MARK_EJECTED) != 0) {
        tell_of(c, known, (lost & MARK_EJECTED) != 0 ? LOG_EJECTION_ENDED : LOG_INSTANCE_EJECTED,
                NULL, 0);
    }
    if ((gained & MARK_KEPT) != 0) {
        tell_of(c, known, LOG_INSTANCE_KEPT, NULL, 0);
    }
    known->override = override;
    known->marks = (uint8_t)s->marks;
}

/* ---- scanning -------------------------------------------------------------------------------- */

static struct changes_instance *add_known(struct changes *c, const struct instance_place *place,
                                          const struct registry_instance *instance)
{
    struct changes_instance *known = mem_alloc(sizeof(*known) + instance->id.len);
    known->service = place->service;
    known->node = place->node;
    known->said = (uint8_t)instance->said;
    known->modify_index = instance->modify_index;
    known->override = (uint32_t)hash_bytes(c->seed, bytes_of(NULL, 0));
    known->len = instance->id.len;
    memcpy(known->id, instance->id.data, instance->id.len);
    digest_parts(c, instance, known->parts);
    map_insert(&c->known_instances, &known->by_id, hash_place(c, place));
    list_push_back(&place->service->instances, &known->link);
    return known;
}

static enum err note_outside_node(struct table_txn *txn, struct changes_instance *known,
                                  uint32_t number)
{
    struct external_node_node node;
    char name[EXTERNAL_NODE_NAME_MAX + 1];
    enum err err =
        registry_is_outside(number) ? external_node_get(txn, number, &node, NULL) : ERR_NOT_FOUND;
    if (err == ERR_OK) {
        err = bytes_to_cstr(node.name, name, sizeof(name));
    }
    mem_free(known->outside);
    known->outside = err == ERR_OK ? mem_strdup(name) : NULL;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static bool is_well(unsigned marks)
{
    return (marks & MARK_CRITICAL) == 0;
}

static void count_anew(struct changes_instance *known, bool is_new, const struct sighting *s)
{
    if (!is_new) {
        service_summary_discount(&known->service->counts, &known->counted);
    }
    known->counted = (struct service_summary_instance){
        .status = s->is_shown ? (uint8_t)s->status : 0,
        .origin = (uint8_t)s->instance->origin,
        .mode = s->where.source == CATALOG_SOFT ? REGISTRY_AP : REGISTRY_CP};
    service_summary_count(&known->service->counts, &known->counted);
}

static enum err look_at_instance(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    struct service_look *look = context;
    struct changes *c = look->changes;
    const struct instance_place place = {look->service, catalog_apart(instance), instance->id};
    struct changes_instance *known = known_instance(c, &place);
    bool is_new = known == NULL;
    struct sighting s = {.instance = instance, .status = status};
    c->met++;
    enum err err = sight_instance(look->txn, &s);
    if (err != ERR_OK) {
        return err;
    }
    look->service->well -= !is_new && is_well(known->marks) ? 1 : 0;
    look->service->well += is_well(s.marks) ? 1 : 0;
    known = is_new ? add_known(c, &place, instance) : known;
    count_anew(known, is_new, &s);
    bool turned = is_well(known->marks) != is_well(s.marks);
    known->look = c->look;
    known->origin = (uint8_t)instance->origin;
    known->available = s.where.source == CATALOG_SOFT;
    if (is_new) {
        /* The index of an AP instance is a timestamp. An instance created before the history was
         * opened is new only to this node. */
        known->available =
            known->available && (c->tells_services || instance->create_index >= c->opened_ms);
        err = tell_status(look, known, LOG_INSTANCE_CAME, &s);
    } else if (known->modify_index != instance->modify_index) {
        tell_parts(c, known, instance);
    }
    tell_marks(c, known, &s);
    if (err == ERR_OK) {
        err = note_outside_node(look->txn, known, instance->node);
    }
    enum log_id event = status == REGISTRY_CRITICAL ? LOG_INSTANCE_CRITICAL : LOG_INSTANCE_WELL;
    return !is_new && turned ? tell_status(look, known, event, &s) : err;
}

/* Records the removal of an instance and stops tracking it. A removal by a system principal is
 * reported as "expired": the lease ran out, the instance was critical for too long, or the session
 * of its znode ended. */
static void tell_gone(struct changes *c, struct changes_instance *known)
{
    struct bytes who = author_of(c, TABLE_INSTANCES, bytes_of(known->id, known->len));
    bool expired = bytes_eq_str(who, "system:lease") || bytes_eq_str(who, "system:health") ||
                   bytes_eq_str(who, "system:sessions");
    const struct log_field fields[] = {
        {"how", bytes_of_str(expired       ? "expired"
                             : who.len > 0 ? "deregistered"
                                           : "")},
        {"who", who},
    };
    tell_of(c, known, LOG_INSTANCE_GONE, FIELDS(fields));
    known->service->well -= is_well(known->marks) ? 1 : 0;
    service_summary_discount(&known->service->counts, &known->counted);
    drop_instance(c, known);
}

static enum err look_at_instance_key(struct changes *c, struct table_txn *txn, struct bytes key)
{
    const struct catalog_instance_key instance_key = catalog_instance_key_of(key);
    struct service_look look = {
        .changes = c, .service = meet_service(c, instance_key.service), .txn = txn};
    struct changes_instance *known = known_instance(
        c, &(struct instance_place){look.service, instance_key.apart, instance_key.id});
    if (known != NULL && known->look == c->look) {
        return ERR_OK; /* already visited by this scan */
    }
    enum err err = catalog_instance_key_visit(txn, &instance_key, look_at_instance, &look);
    if (err == ERR_NOT_FOUND && known != NULL) {
        tell_gone(c, known);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Computes the current value of `changes_instance.node` for an instance on an external node, by
 * looking up the node's name. Returns ERR_NOT_FOUND if the node or the instance is gone. */
static enum err apart_by_name(struct table_txn *txn, const struct changes_instance *known,
                              uint32_t *ret_apart)
{
    struct registry_instance instance;
    uint32_t node = 0;
    TRY(external_node_number_by_name(txn, bytes_of_str(known->outside), &node));
    TRY(registry_instance_on(txn, node, bytes_of(known->id, known->len), &instance));
    *ret_apart = catalog_apart(&instance);
    return ERR_OK;
}

/* Updates the map keys of tracked instances on external nodes. A restore renumbers external nodes,
 * and may change which of several instances with the same ID is keyed by its node; these are still
 * the same instances. All old keys are removed before any new key is inserted. */
static enum err follow_outside_nodes(struct changes *c, struct table_txn *txn,
                                     struct changes_service *service)
{
    struct list moving;
    enum err err = ERR_OK;
    list_init(&moving);
    LIST_FOREACH_SAFE (link, after, &service->instances) {
        struct changes_instance *known = CONTAINER_OF(link, struct changes_instance, link);
        uint32_t apart = known->node;
        if (err == ERR_OK && known->outside != NULL) {
            err = apart_by_name(txn, known, &apart);
        }
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
        if (apart != known->node) {
            map_remove(&c->known_instances, &known->by_id);
            list_move_back(&moving, link);
            known->node = apart;
        }
    }
    for (struct list *link; (link = list_pop_front(&moving)) != NULL;) {
        struct changes_instance *known = CONTAINER_OF(link, struct changes_instance, link);
        const struct instance_place place = {service, known->node, bytes_of(known->id, known->len)};
        struct changes_instance *ousted = known_instance(c, &place);
        if (ousted != NULL) {
            tell_gone(c, ousted);
        }
        map_insert(&c->known_instances, &known->by_id, hash_place(c, &place));
        list_push_back(&service->instances, link);
    }
    return err;
}

static enum err look_at_service(void *context, const struct registry_service *service)
{
    struct service_look *look = context;
    look->service = meet_service(look->changes, service->key);
    TRY(follow_outside_nodes(look->changes, look->txn, look->service));
    return registry_service_instances(look->txn, service->key, false, look_at_instance, look);
}

static enum err look_at_services(struct changes *c, struct table_txn *txn)
{
    struct service_look look = {.changes = c, .txn = txn};
    TRY(registry_services(txn, look_at_service, &look));
    MAP_FOREACH (node, &c->known_services) {
        struct changes_service *service = CONTAINER_OF(node, struct changes_service, by_name);
        (void)meet_service(c, bytes_of(service->name, service->len));
        LIST_FOREACH_ENTRY_SAFE (struct changes_instance, known, &service->instances, link) {
            if (known->look != c->look) {
                tell_gone(c, known);
            }
        }
    }
    return ERR_OK;
}

/* Updates the summaries of the services that this scan visited. While the node is still catching
 * up, the time of a change is unknown and is stored as 0. */
static void put_into_census(struct changes *c)
{
    bool differs = false;
    LIST_FOREACH_ENTRY (const struct changes_service, service, &c->met_services, met) {
        differs = service_summary_put(c->service_summary, bytes_of(service->name, service->len),
                                      &service->counts, c->tells_services ? c->time_ms : 0) ||
                  differs;
    }
    if (differs) {
        change_notify_tell(c->controller.node, TOPIC_SERVICES);
    }
}

/* Records which of the visited services went up or down, and drops services without instances. A
 * new service gets no event, because the events of its instances are enough. */
static void tell_of_services(struct changes *c)
{
    LIST_DRAIN (struct changes_service, service, &c->met_services, met) {
        const struct log_field fields[] = {{"service", bytes_of(service->name, service->len)}};
        bool usable = service->well > 0;
        if (list_empty(&service->instances)) {
            map_remove(&c->known_services, &service->by_name);
            mem_free(service);
        } else if (!service->is_fresh && usable != service->was_usable && c->tells_services) {
            changes_add(c, usable ? LOG_SERVICE_UP : LOG_SERVICE_DOWN, FIELDS(fields));
        }
    }
}

enum err changes_look_at_catalog(void *context, struct table_txn *txn)
{
    struct changes *c = context;
    struct changes_noted one;
    struct reader notes = reader_of(buf_bytes(&c->noted));
    while (changes_next_noted(&notes, &one)) {
        if (one.table == TABLE_INSTANCES || one.table == TABLE_CHECKS) {
            add_author(c, &one);
        }
    }
    list_init(&c->met_services);
    enum err err = table_applied_time(txn, &c->time_ms);
    if (err == ERR_OK && c->all_changed) {
        err = look_at_services(c, txn);
    }
    notes = reader_of(buf_bytes(&c->noted));
    while (err == ERR_OK && !c->all_changed && changes_next_noted(&notes, &one)) {
        if (one.table == TABLE_PLACES) {
            err = look_at_instance_key(c, txn, one.key);
        }
    }
    put_into_census(c);
    tell_of_services(c);
    forget_authors(c);
    c->has_services = c->has_services || err == ERR_OK;
    return err;
}

void changes_forget(struct changes *c)
{
    struct map_node *node = NULL;
    while ((node = map_next(&c->known_instances, NULL)) != NULL) {
        drop_instance(c, CONTAINER_OF(node, struct changes_instance, by_id));
    }
    while ((node = map_next(&c->known_services, NULL)) != NULL) {
        map_remove(&c->known_services, node);
        mem_free(CONTAINER_OF(node, struct changes_service, by_name));
    }
    map_done(&c->known_instances);
    map_done(&c->known_services);
}
