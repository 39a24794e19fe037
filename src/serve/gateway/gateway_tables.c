/* Keeps one edge's services as the node's catalog has them.
 *
 * Place: serve/gateway. Changes come by the node's feed and are gathered; once per turn, in a
 * deferred call, one stale read brings those services whose instances or checks changed. An edge
 * that has lost changes reads everything. Routes and policies: gateway_traffic.c.
 *
 * An instance's address is its own, or its node's when it has none; a host name is followed by
 * service/names.c. */
#include "catalog/catalog.h"
#include "gateway/gateway_mount.h"
#include "log/log.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "names/names.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

enum {
    ENDPOINTS_MAX = 4096 /* per service */
};

/* --- services --- */

struct collector {
    struct table_txn *txn;
    struct gateway_endpoint_def *list;
    size_t count;
    size_t capacity;
    size_t unusable; /* instances without a port or an address */
};

static void collector_add(struct collector *c, const struct gateway_endpoint_def *def)
{
    if (c->count == ENDPOINTS_MAX) {
        return;
    }
    if (c->count == c->capacity) {
        c->capacity = c->capacity == 0 ? 16 : c->capacity * 2;
        c->list = mem_resize(c->list, c->capacity * sizeof(*c->list));
    }
    c->list[c->count++] = *def;
}

/* def: all but where it is. */
static void collector_add_at(struct collector *c, struct gateway_endpoint_def def,
                             struct bytes host, uint16_t port)
{
    if (port > 0 && net_addr_make(host, port, &def.addr) == ERR_OK) {
        def.other = net_addr_other(host, port);
        collector_add(c, &def);
    } else if (port > 0 && names_is_host(host)) {
        def.host = host;
        def.port = port;
        collector_add(c, &def);
    } else {
        c->unusable++;
    }
}

/* What the gateways say themselves does not count: they go on probing whom they have ejected. */
static enum err find_objection(void *context, const struct registry_check *check)
{
    bool *down = context;
    *down =
        *down || (check->status != REGISTRY_PASSING && !catalog_is_remark(check, CATALOG_EJECTED));
    return ERR_OK;
}

static enum err collect(void *context, const struct registry_instance *instance,
                        enum registry_status status)
{
    struct collector *c = context;
    struct bytes address = {NULL, 0};
    bool down = status == REGISTRY_CRITICAL;
    enum err err = catalog_address(c->txn, instance, &address);
    if (err == ERR_OK && status == REGISTRY_WARNING) {
        err = registry_instance_checks(c->txn, instance, find_objection, &down);
    }
    if (err != ERR_OK) {
        return err;
    }
    const struct gateway_endpoint_def def = {
        .id = instance->id, .down = down, .weight = instance->weight_passing};
    collector_add_at(c, def, address, instance->port);
    return ERR_OK;
}

/* The edge's, from now on. Frees the list. */
static void hand_over(struct gateway_mount *mount, struct bytes name, struct collector *c)
{
    gateway_edge_set_service(mount->proxy, name, c->list, c->count);
    if (gateway_edge_set_unusable(mount->proxy, name, c->unusable) && c->unusable > 0) {
        log_event(LOG_ENDPOINT_UNUSABLE, "service=%.*s instances=%zu", BYTES_PRINT(name),
                  c->unusable);
    }
    mem_free(c->list);
}

/* The fixed addresses of the configuration take the place of registered instances. */
static void read_fixed(struct gateway_mount *mount, const struct traffic_service *traffic)
{
    struct collector c = {.txn = NULL};
    for (uint32_t i = 0; i < traffic->policy.at.count; i++) {
        struct bytes at = traffic->policy.at.at[i].name;
        char host[NAMES_HOST_MAX + 1];
        uint16_t port = 0;
        if (text_parse_host_port(at, host, sizeof(host), &port) != ERR_OK) {
            port = 0;
        }
        collector_add_at(&c, (struct gateway_endpoint_def){.id = at}, text_host_of(at), port);
    }
    hand_over(mount, traffic->name, &c);
}

static bool is_fixed(const struct traffic_service *traffic)
{
    return traffic->policy.at.count > 0 && traffic->name.len > 0;
}

/* It need not be registered. One that a route names for its breaker may have no instances. */
static bool is_given(const struct traffic_service *traffic)
{
    return traffic->judges || is_fixed(traffic);
}

static enum err read_service(struct gateway_mount *mount, struct table_txn *txn, struct bytes name)
{
    const struct traffic_service *traffic =
        traffic_table_find(gateway_edge_traffic(mount->proxy), name);
    struct registry_service service;
    if (is_fixed(traffic)) {
        read_fixed(mount, traffic);
        return ERR_OK;
    }
    enum err err = registry_service_get(txn, name, &service);
    if (err == ERR_NOT_FOUND) {
        if (traffic->judges) {
            gateway_edge_set_service(mount->proxy, name, NULL, 0);
        } else {
            gateway_edge_drop_service(mount->proxy, name);
        }
        return ERR_OK;
    }
    struct collector c = {.txn = txn};
    const struct catalog_ask ask = {
        .service = name,
        .visit = collect,
        .context = &c,
    };
    if (err == ERR_OK) {
        err = catalog_instances(txn, &ask);
    }
    if (err == ERR_OK) {
        hand_over(mount, name, &c);
    } else {
        mem_free(c.list);
    }
    return err;
}

struct all_services {
    struct gateway_mount *mount;
    struct table_txn *txn;
};

static enum err read_one_of_all(void *context, const struct registry_service *service)
{
    const struct all_services *all = context;
    return read_service(all->mount, all->txn, service->key);
}

static bool is_there(void *context, struct bytes name)
{
    const struct all_services *all = context;
    struct registry_service service;
    const struct traffic_table *traffic = gateway_edge_traffic(all->mount->proxy);
    return is_given(traffic_table_find(traffic, name)) ||
           registry_service_get(all->txn, name, &service) != ERR_NOT_FOUND;
}

static enum err read_all_services(struct gateway_mount *mount, struct table_txn *txn)
{
    struct all_services all = {mount, txn};
    enum err err = registry_services(txn, read_one_of_all, &all);
    const struct traffic_table *traffic = gateway_edge_traffic(mount->proxy);
    for (uint32_t i = 0; i < traffic_table_services(traffic) && err == ERR_OK; i++) {
        const struct traffic_service *service = traffic_table_service(traffic, i);
        if (is_given(service)) {
            err = read_service(mount, txn, service->name);
        }
    }
    if (err == ERR_OK) {
        gateway_edge_sweep_services(mount->proxy, is_there, &all);
    }
    return err;
}

static enum err read_changed_services(struct gateway_mount *mount, struct table_txn *txn)
{
    enum err err = ERR_OK;
    for (size_t i = 0; i < mount->changed_count && err == ERR_OK; i++) {
        err = read_service(mount, txn, bytes_of_str(mount->changed[i]));
    }
    return err;
}

/* --- refreshing --- */

static void on_snapshot(struct node_reading *reading, enum err err,
                        const struct node_snapshot *snapshot)
{
    struct gateway_mount *mount = CONTAINER_OF(reading, struct gateway_mount, reading);
    if (err == ERR_OK && mount->all_changed) {
        err = read_all_services(mount, snapshot->txn);
    } else if (err == ERR_OK) {
        err = read_changed_services(mount, snapshot->txn);
    }
    if (err != ERR_OK) {
        /* What was not read stays marked and is read with the next change. */
        log_event(LOG_ROUTES_UNREADABLE, "error=%s", err_name(err));
        mount->all_changed = true;
        return;
    }
    mount->all_changed = false;
    mount->changed_count = 0;
    if (mount->caught_up) {
        gateway_edge_learned(mount->proxy);
    }
}

static void refresh(struct loop_call *call)
{
    struct gateway_mount *mount = CONTAINER_OF(call, struct gateway_mount, refresh);
    const struct node_call who = {.principal = BYTES_LITERAL("system:gateway"),
                                  .group = CATALOG_GROUP};
    mount->reading.done = on_snapshot;
    enum err err = node_read(mount->edge, &who, NODE_STALE, &mount->reading);
    if (err != ERR_OK) {
        on_snapshot(&mount->reading, err, NULL);
    }
}

static void refresh_later(struct gateway_mount *mount)
{
    loop_defer(node_edge_loop(mount->edge), &mount->refresh, refresh);
}

void gateway_tables_read_all(struct gateway_mount *mount)
{
    mount->all_changed = true;
    refresh_later(mount);
}

static void note_service(struct gateway_mount *mount, struct bytes name)
{
    for (size_t i = 0; i < mount->changed_count; i++) {
        if (bytes_eq_str(name, mount->changed[i])) {
            return;
        }
    }
    if (mount->changed_count == GATEWAY_CHANGED_MAX ||
        bytes_to_cstr(name, mount->changed[mount->changed_count], sizeof(mount->changed[0])) !=
            ERR_OK) {
        mount->all_changed = true;
        return;
    }
    mount->changed_count++;
}

static void on_services(struct node_watch *watch, const struct apply_change *change)
{
    struct gateway_mount *mount = CONTAINER_OF(watch, struct gateway_mount, services);
    note_service(mount, change->key);
    refresh_later(mount);
}

/* A node's address may be that of many instances. */
static void on_members(struct node_watch *watch, const struct apply_change *change)
{
    struct gateway_mount *mount = CONTAINER_OF(watch, struct gateway_mount, members);
    (void)change;
    gateway_tables_read_all(mount);
}

static void on_event(struct node_listener *listener, enum node_event event)
{
    struct gateway_mount *mount = CONTAINER_OF(listener, struct gateway_mount, listener);
    if (event == NODE_EVENT_LAGGED) {
        gateway_tables_read_all(mount);
    }
}

enum err gateway_tables_follow(struct gateway_mount *mount)
{
    list_init(&mount->refresh.link);
    mount->services = (struct node_watch){.changed = on_services, .group = CATALOG_GROUP};
    mount->members = (struct node_watch){.changed = on_members, .group = CATALOG_GROUP};
    mount->listener.event = on_event;
    const struct bytes all = {NULL, 0};
    enum err err = node_watch_add(mount->edge, &mount->services, TABLE_SERVICES, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(mount->edge, &mount->members, TABLE_MEMBERS, all, true);
    }
    node_listen(mount->edge, &mount->listener);
    gateway_tables_read_all(mount);
    return err;
}

void gateway_tables_leave(struct gateway_mount *mount)
{
    mount->left = true;
    loop_call_cancel(&mount->refresh);
    node_watch_remove(mount->edge, &mount->services);
    node_watch_remove(mount->edge, &mount->members);
    node_unlisten(mount->edge, &mount->listener);
}
