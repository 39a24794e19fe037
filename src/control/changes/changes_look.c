/* Changes: what differs from the last look. See changes.h. */
#include "changes/changes_priv.h"

#include "catalog/catalog.h"
#include "mem/mem.h"
#include "setting/setting.h"
#include "text/text.h"
#include "traffic/traffic.h"

#define COUNT(fields)  (sizeof(fields) / sizeof((fields)[0]))
#define FIELDS(fields) fields, COUNT(fields)
/* Without the last one when that is not known. */
#define FIELDS_KNOWN(fields) fields, COUNT(fields) - ((fields)[COUNT(fields) - 1].value.len == 0)

void changes_tell(struct changes *c, enum log_id event, const struct log_field *fields,
                  size_t count)
{
    if (c->looked) {
        log_event_fields(event, fields, count);
        changes_lines_add(&c->lines, &(struct changes_event){c->time_ms, event, fields, count});
    }
}

/* ---- who ------------------------------------------------------------------------------------- */

static void add_who(const struct changes *c, struct changes_who *who, struct bytes name)
{
    bool alone = who->look != c->look || bytes_eq(who->name, name);
    who->look = c->look;
    who->name = alone ? name : (struct bytes){NULL, 0};
}

static struct bytes name_of(const struct changes *c, const struct changes_who *who)
{
    return who->look == c->look ? who->name : (struct bytes){NULL, 0};
}

/* ---- services -------------------------------------------------------------------------------- */

struct instance_place {
    const struct changes_service *service;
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

static struct changes_service *service_of(struct changes *c, struct bytes name)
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

static void drop_instance(struct changes *c, struct changes_instance *instance)
{
    map_remove(&c->known_instances, &instance->by_id);
    list_remove(&instance->link);
    mem_free(instance);
}

/* What an instance's worst check says. */
struct reason {
    uint8_t text[256];
    size_t len;
};

static enum err note_reason(void *context, const struct registry_check *check)
{
    struct reason *reason = context;
    if (check->status != REGISTRY_CRITICAL || reason->len > 0) {
        return ERR_OK;
    }
    struct bytes output = text_trim(check->output);
    output.len = bytes_find(output, '\n');
    const struct bytes parts[] = {check->name, BYTES_LITERAL(": "), output};
    for (size_t i = 0; i < (output.len > 0 ? 3 : 1); i++) {
        size_t room = sizeof(reason->text) - reason->len;
        size_t len = parts[i].len < room ? parts[i].len : room;
        if (len > 0) {
            memcpy(reason->text + reason->len, parts[i].data, len);
        }
        reason->len += len;
    }
    return ERR_OK;
}

struct service_look {
    struct changes *changes;
    struct changes_service *service;
    struct table_txn *txn;
    bool usable;
};

static enum err tell_instance(const struct service_look *look, enum log_id event,
                              const struct registry_instance *instance, enum registry_status status)
{
    struct changes *c = look->changes;
    struct reason reason = {.len = 0};
    struct bytes address;
    char port[TEXT_U64_MAX];
    enum err err = catalog_address(look->txn, instance, &address);
    if (err == ERR_OK && event == LOG_INSTANCE_CRITICAL) {
        err = registry_instance_checks(look->txn, instance, note_reason, &reason);
    }
    const struct log_field fields[] = {
        {"service", bytes_of(look->service->name, look->service->len)},
        {"instance", instance->id},
        {"address", address},
        {"port", text_u64(instance->port, port)},
        {"status", bytes_of_str(registry_status_name(status))},
        event == LOG_INSTANCE_CAME
            ? (struct log_field){"who", name_of(c, &look->service->who)}
            : (struct log_field){"reason", bytes_of(reason.text, reason.len)},
    };
    if (err == ERR_OK) {
        changes_tell(c, event, FIELDS_KNOWN(fields));
    }
    return err;
}

static enum err look_at_instance(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    struct service_look *look = context;
    struct changes *c = look->changes;
    const struct instance_place place = {look->service, instance->apart ? instance->node : 0,
                                         instance->id};
    uint64_t hash = hash_place(c, &place);
    struct map_node *node = map_find(&c->known_instances, hash, is_instance, &place);
    bool critical = status == REGISTRY_CRITICAL;
    look->usable = look->usable || !critical;
    c->met++;
    if (node != NULL) {
        struct changes_instance *known = CONTAINER_OF(node, struct changes_instance, by_id);
        bool changed = known->critical != critical;
        known->look = c->look;
        known->critical = critical;
        enum log_id event = critical ? LOG_INSTANCE_CRITICAL : LOG_INSTANCE_WELL;
        return changed && c->looked ? tell_instance(look, event, instance, status) : ERR_OK;
    }
    if (c->known_instances.count == CHANGES_INSTANCES_MAX) {
        return ERR_OK;
    }
    struct changes_instance *known = mem_alloc(sizeof(*known) + instance->id.len);
    known->service = look->service;
    known->node = place.node;
    known->look = c->look;
    known->critical = critical;
    known->len = instance->id.len;
    memcpy(known->id, instance->id.data, instance->id.len);
    map_insert(&c->known_instances, &known->by_id, hash);
    list_push_back(&look->service->instances, &known->link);
    return c->looked ? tell_instance(look, LOG_INSTANCE_CAME, instance, status) : ERR_OK;
}

/* Those that this look has not met. */
static void tell_gone(struct changes *c, struct changes_service *service)
{
    for (struct list *link = service->instances.next; link != &service->instances;) {
        struct changes_instance *known = CONTAINER_OF(link, struct changes_instance, link);
        link = link->next;
        if (known->look != c->look) {
            const struct log_field fields[] = {
                {"service", bytes_of(service->name, service->len)},
                {"instance", bytes_of(known->id, known->len)},
                {"who", name_of(c, &service->who)},
            };
            changes_tell(c, LOG_INSTANCE_GONE, FIELDS_KNOWN(fields));
            drop_instance(c, known);
        }
    }
}

static enum err look_at_service(struct changes *c, struct table_txn *txn, struct bytes name)
{
    struct service_look look = {.changes = c, .service = service_of(c, name), .txn = txn};
    struct changes_service *service = look.service;
    if (service->look == c->look) {
        return ERR_OK; /* noted more than once */
    }
    const struct catalog_ask ask = {
        .service = bytes_of(service->name, service->len),
        .visit = look_at_instance,
        .context = &look,
    };
    bool fresh = service->look == 0; /* what its instances say is enough */
    service->look = c->look;
    enum err err = catalog_instances(txn, &ask);
    if (err != ERR_OK) {
        return err;
    }
    tell_gone(c, service);
    const struct log_field fields[] = {{"service", bytes_of(service->name, service->len)}};
    bool there = !list_empty(&service->instances);
    if (there && !fresh && look.usable != service->usable) {
        changes_tell(c, look.usable ? LOG_SERVICE_UP : LOG_SERVICE_DOWN, FIELDS(fields));
    }
    service->usable = look.usable;
    if (!there) {
        map_remove(&c->known_services, &service->by_name);
        mem_free(service);
    }
    return ERR_OK;
}

static enum err visit_service(void *context, const struct registry_service *service)
{
    const struct service_look *all = context;
    return look_at_service(all->changes, all->txn, service->key);
}

static enum err look_at_services(struct changes *c, struct table_txn *txn)
{
    struct service_look all = {.changes = c, .txn = txn};
    enum err err = registry_services(txn, visit_service, &all);
    struct map_node *node = map_next(&c->known_services, NULL);
    while (node != NULL && err == ERR_OK) {
        struct changes_service *service = CONTAINER_OF(node, struct changes_service, by_name);
        if (service->look != c->look) { /* it has gone, and the map changes */
            err = look_at_service(c, txn, bytes_of(service->name, service->len));
            node = NULL;
        }
        node = map_next(&c->known_services, node);
    }
    return err;
}

static enum err look_at_mode(struct changes *c, struct table_txn *txn, struct bytes service,
                             struct bytes who)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    enum err err = registry_mode_get(txn, service, &mode);
    const struct log_field fields[] = {
        {"service", service},
        {"mode", bytes_of_str(mode == REGISTRY_MODE_NONE ? "default" : registry_mode_name(mode))},
        {"who", who},
    };
    if (err == ERR_OK) {
        changes_tell(c, LOG_MODE_CHANGED, FIELDS_KNOWN(fields));
    }
    return err;
}

/* ---- members --------------------------------------------------------------------------------- */

static enum log_id member_event(const struct changes_member *was, const struct member *is)
{
    if (is->state != MEMBER_LEFT && (!was->there || was->state == MEMBER_LEFT)) {
        return LOG_MEMBER_JOINED;
    }
    if (is->state != was->state) {
        return is->state == MEMBER_LEFT     ? LOG_MEMBER_LEFT
               : is->state == MEMBER_UNSEEN ? LOG_MEMBER_UNSEEN
                                            : LOG_MEMBER_BACK;
    }
    return is->boot_count != was->boot_count ? LOG_MEMBER_RESTARTED : LOG_ID_COUNT;
}

static enum err look_at_member(void *context, const struct member *member)
{
    struct changes *c = context;
    struct changes_member *known =
        &c->known_members[member->node <= NODE_ID_MAX ? member->node : 0];
    enum log_id event = member_event(known, member);
    char id[TEXT_U64_MAX];
    bool same = bytes_eq_str(member->version, known->version);
    struct bytes other = same ? (struct bytes){NULL, 0} : bytes_of_str(known->version);
    bool asked = event == LOG_MEMBER_JOINED || event == LOG_MEMBER_LEFT; /* else it is the leader */
    struct bytes who = asked ? name_of(c, &c->members_who) : (struct bytes){NULL, 0};
    const struct log_field fields[] = {
        {"member", member->name},
        {"id", text_u64(member->node, id)},
        {"version", member->version},
        event == LOG_MEMBER_RESTARTED ? (struct log_field){"was", other}
                                      : (struct log_field){"who", who},
    };
    if (event != LOG_ID_COUNT) {
        changes_tell(c, event, FIELDS_KNOWN(fields));
    }
    *known = (struct changes_member){
        .there = true, .state = member->state, .boot_count = member->boot_count};
    return bytes_to_cstr(member->version, known->version, sizeof(known->version)) == ERR_OK
               ? ERR_OK
               : ERR_CORRUPT;
}

static void look_at_leader(struct changes *c, struct table_txn *txn)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    struct member member;
    char term[TEXT_U64_MAX];
    node_status_get(c->edge, status);
    raft_node_id leader = status->meta.leader;
    if (leader != 0 && leader != c->leader) {
        enum err err = member_get(txn, leader, &member);
        const struct log_field fields[] = {
            {"member", err == ERR_OK ? member.name : BYTES_LITERAL("?")},
            {"term", text_u64(status->meta.term, term)},
        };
        if (c->looked) { /* the log has it from the core */
            const struct changes_event event = {loop_wall_ms(node_edge_loop(c->edge)),
                                                LOG_LEADER_ELECTED, FIELDS(fields)};
            changes_lines_add(&c->lines, &event);
        }
        c->leader = leader;
    }
    mem_free(status);
}

/* ---- settings and the gateway's configuration ------------------------------------------------ */

static enum err look_at_setting(struct changes *c, struct table_txn *txn, struct bytes name,
                                struct bytes who)
{
    char digits[TEXT_U64_MAX];
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        const struct setting_info *info = setting_info((enum setting_id)i);
        if (!bytes_eq_str(name, info->name)) {
            continue;
        }
        struct bytes value = {NULL, 0};
        uint64_t number = 0;
        enum err err = info->path != NULL ? setting_path(txn, (enum setting_id)i, &value)
                                          : setting_u64(txn, (enum setting_id)i, &number);
        const struct log_field fields[] = {
            {"setting", name},
            {"value", info->path != NULL ? value : text_u64(number, digits)},
            {"who", who},
        };
        if (err == ERR_OK) {
            changes_tell(c, LOG_SETTING_CHANGED, FIELDS_KNOWN(fields));
        }
        return err;
    }
    return ERR_OK; /* the cluster's own */
}

static enum err look_at_version(void *context, const struct traffic_version *version)
{
    struct changes *c = context;
    char number[TEXT_U64_MAX];
    char rows[TEXT_U64_MAX];
    const struct log_field fields[] = {
        {"version", text_u64(version->number, number)},
        {"changes", text_u64(version->rows, rows)},
        {"who", version->who},
        {"note", version->note},
    };
    if (version->number > c->version) {
        c->version = version->number;
        changes_tell(c, LOG_ROUTES_CHANGED, FIELDS(fields));
    }
    return ERR_OK;
}

/* ---- all ------------------------------------------------------------------------------------- */

struct noted {
    enum table_id table;
    struct bytes key;
    struct bytes who;
};

static bool next_noted(struct reader *notes, struct noted *ret_noted)
{
    if (reader_left(notes) == 0) {
        return false;
    }
    ret_noted->table = (enum table_id)read_u8(notes);
    ret_noted->key = read_blob(notes, reader_left(notes));
    ret_noted->who = read_blob(notes, reader_left(notes));
    return true;
}

static enum err look_at_noted_services(struct changes *c, struct table_txn *txn)
{
    struct noted one;
    enum err err = ERR_OK;
    for (struct reader notes = reader_of(buf_bytes(&c->noted)); next_noted(&notes, &one);) {
        if (one.table == TABLE_SERVICES) {
            add_who(c, &service_of(c, one.key)->who, one.who);
        }
    }
    struct reader notes = reader_of(buf_bytes(&c->noted));
    while (err == ERR_OK && next_noted(&notes, &one)) {
        err = one.table == TABLE_SERVICES ? look_at_service(c, txn, one.key) : ERR_OK;
    }
    return err;
}

static enum err look_at_catalog(void *context, struct table_txn *txn)
{
    struct changes *c = context;
    enum err err = table_applied_time(txn, &c->time_ms);
    if (err != ERR_OK) {
        return err;
    }
    return c->all_changed ? look_at_services(c, txn) : look_at_noted_services(c, txn);
}

static enum err look_at_noted(struct changes *c, struct table_txn *txn)
{
    struct noted one;
    for (struct reader notes = reader_of(buf_bytes(&c->noted)); next_noted(&notes, &one);) {
        if (one.table == TABLE_MEMBERS) {
            add_who(c, &c->members_who, one.who);
        }
    }
    enum err err = ERR_OK;
    struct reader notes = reader_of(buf_bytes(&c->noted));
    while (err == ERR_OK && next_noted(&notes, &one)) {
        err = one.table == TABLE_SERVICES   ? ERR_OK
              : one.table == TABLE_MODES    ? look_at_mode(c, txn, one.key, one.who)
              : one.table == TABLE_SETTINGS ? look_at_setting(c, txn, one.key, one.who)
              : one.table == TABLE_MEMBERS  ? member_each_row(txn, look_at_member, c)
                                            : traffic_versions(txn, look_at_version, c);
    }
    return err;
}

static enum err look_at_all(struct changes *c, struct table_txn *txn)
{
    enum err err = member_each_row(txn, look_at_member, c);
    return err == ERR_OK ? traffic_versions(txn, look_at_version, c) : err;
}

enum err changes_look(struct changes *c, struct table_txn *txn)
{
    enum err err = table_applied_time(txn, &c->time_ms);
    c->look++;
    if (err == ERR_OK) {
        err = c->all_changed ? look_at_all(c, txn) : look_at_noted(c, txn);
    }
    if (err == ERR_OK) {
        look_at_leader(c, txn);
        err = node_peek(c->edge, CATALOG_GROUP, look_at_catalog, c);
    }
    buf_clear(&c->noted);
    c->all_changed = err != ERR_OK;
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
