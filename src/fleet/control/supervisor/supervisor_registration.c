/* Keeps this node's instances registered in the service registry.
 *
 * The supervisor compares its instances with what the catalog actually contains. So an instance
 * that was deregistered during a network partition or by hand is registered again, and an entry
 * left over from a crash of the machine is removed.
 *
 * The supervisor also describes each process to the catalog (catalog_process.h), which then applies
 * the instance's state to the registrations that the process makes itself. */
#include "catalog/instance.h"
#include "catalog_watch/catalog_watch.h"
#include "deployment_source/deployment_source.h"
#include "level/level.h"
#include "mem/mem.h"
#include "net/net_machine_names.h"
#include "network/sockets.h"
#include "resolver/resolver.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_telemetry.h"
#include "text/text.h"

#include <stdio.h>

#define CHECK_NAME         BYTES_LITERAL(DEPLOYMENT_HEARTBEAT)
#define CHECK_PREFIX       BYTES_LITERAL(DEPLOYMENT_HEARTBEAT ":")
#define NOTES_PREFIX       "process "
#define HEARTBEAT_INTERVAL CLK_S(1)
/* interval between registry writes that keep failing or being undone */
#define WRITE_PAUSE      CLK_MS(100)
#define PUBLISH_INTERVAL CLK_MS(CATALOG_PROCESS_LEASE_MS / 3)

enum {
    /* starts when the other nodes consider this node dead, that is, after AP_SILENCE */
    REGISTRATION_TTL_MS = 3000,
    REGISTRATION_REAP_MS = 60000,
    REGISTRATION_BYTES_MAX = 2 * SHAPE_BYTES_MAX
};

/* ---- heartbeats ------------------------------------------------------------------------------ */

static struct registry_check build_ttl_check(const struct supervised_instance *it,
                                             uint8_t id[REGISTRY_CHECK_ID_MAX])
{
    return (struct registry_check){.node = node_config(it->supervisor->controller.node)->id,
                                   .id = registry_named_id(CHECK_NAME, it->id, id),
                                   .name = BYTES_LITERAL("Node heartbeat"),
                                   .type = REGISTRY_CHECK_TTL,
                                   .instance_id = it->id,
                                   .status = REGISTRY_PASSING,
                                   .def = {.ttl_ms = REGISTRATION_TTL_MS,
                                           .deregister_critical_after_ms = REGISTRATION_REAP_MS},
                                   .epoch = it->epoch};
}

static void send_instance_heartbeat(const struct supervised_instance *it)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    const struct registry_check check = build_ttl_check(it, id);
    enum err err = discovery_judge(it->supervisor->controller.node, &check);
    (void)err; /* a lost heartbeat is harmless: the TTL covers three heartbeat intervals */
}

static void on_heartbeat_due(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, heartbeat_timer);
    LIST_FOREACH (link, &s->registered) {
        send_instance_heartbeat(CONTAINER_OF(link, struct supervised_instance, registered));
    }
    if (!list_empty(&s->registered)) {
        loop_timer_after(s->controller.loop, timer, HEARTBEAT_INTERVAL, on_heartbeat_due);
    }
}

/* ---- reading the catalog --------------------------------------------------------------------- */

/* Parses a decimal number from a registry entry. Returns 0 if `text` is not a number. */
static uint32_t parse_number_or_zero(struct bytes text)
{
    uint64_t number = 0;
    return text_parse_u64(text, &number) == ERR_OK ? (uint32_t)number : 0;
}

static void cache_registry_entry(struct supervised_instance *it,
                                 const struct registry_instance *instance,
                                 const struct registry_check *check)
{
    struct supervisor *s = it->supervisor;
    const struct bytes prefix = BYTES_LITERAL(NOTES_PREFIX);
    struct registry_pair pair;
    it->epoch = check->epoch;
    it->registration = (struct supervised_registration){.port = instance->port};
    if (bytes_has_prefix(check->notes, prefix) &&
        bytes_eq_str(instance->address, s->advertised_host)) {
        it->registration.pid = parse_number_or_zero(bytes_from(check->notes, prefix.len));
    }
    for (struct registry_list meta = instance->meta; registry_pair_next(&meta, &pair);) {
        if (bytes_eq(pair.key, DEPLOYMENT_META_RELEASE)) {
            it->registration.release = parse_number_or_zero(pair.value);
        }
    }
    list_push_back(&s->registered, &it->registered);
    if (check->status != REGISTRY_PASSING && it->lifecycle.is_ready) {
        send_instance_heartbeat(it);
    }
    loop_timer_after_if_unset(s->controller.loop, &s->heartbeat_timer, HEARTBEAT_INTERVAL,
                              on_heartbeat_due);
}

static enum err refresh_cached_registration(void *context, struct table_txn *txn)
{
    struct supervised_instance *it = context;
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    struct registry_check check = build_ttl_check(it, id);
    struct registry_instance instance;
    enum err err = registry_instance_on(txn, check.node, it->id, &instance);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    list_remove(&it->registered);
    supervised_schedule_evaluation(it);
    if (err == ERR_OK && instance.origin == REGISTRY_ORIGIN_FLEET) {
        err = registry_check_get(txn, check.node, check.id, &check);
        cache_registry_entry(it, &instance, &check);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct registry_scan {
    struct supervisor *supervisor;
    struct table_txn *txn;
};

/* Handles a registry entry of a deployed instance that the supervisor does not know. Creates an
 * instance record without a shim, whose next step removes the entry. */
static enum err adopt_stray_registration(void *context, const struct registry_instance *instance,
                                         enum registry_status status)
{
    (void)status;
    const struct registry_scan *scan = context;
    struct supervised_instance_key key;
    if (instance->origin != REGISTRY_ORIGIN_FLEET || !supervised_key_parse(instance->id, &key) ||
        supervised_find(scan->supervisor, &key) != NULL) {
        return ERR_OK;
    }
    supervisor_reread_desired_state(scan->supervisor, &key);
    return refresh_cached_registration(supervised_add(scan->supervisor, &key), scan->txn);
}

static enum err refresh_or_adopt_registration(struct registry_scan *scan,
                                              const struct supervised_instance_key *key)
{
    char text[FLEET_ID_MAX];
    struct registry_instance instance;
    struct supervised_instance *it = supervised_find(scan->supervisor, key);
    if (it != NULL) {
        return refresh_cached_registration(it, scan->txn);
    }
    const struct bytes id = fleet_instance_id(bytes_of_str(key->name), key->number, text);
    enum err err = registry_instance_on(
        scan->txn, node_config(scan->supervisor->controller.node)->id, id, &instance);
    if (err == ERR_OK) {
        err = adopt_stray_registration(scan, &instance, REGISTRY_PASSING);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err refresh_changed_registrations(void *context, struct table_txn *txn)
{
    struct supervisor *s = context;
    struct registry_scan scan = {s, txn};
    if (s->catalog.all) {
        MAP_FOREACH (node, &s->instances) {
            struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
            TRY(refresh_cached_registration(it, txn));
        }
        return registry_node_instances(txn, node_config(s->controller.node)->id,
                                       adopt_stray_registration, &scan);
    }
    struct supervised_instance_key key;
    for (size_t at = 0; at < s->catalog.list.len; at += sizeof(key)) {
        memcpy(&key, s->catalog.list.data + at, sizeof(key));
        TRY(refresh_or_adopt_registration(&scan, &key));
    }
    return ERR_OK;
}

static void on_registry_read_due(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, catalog.timer);
    if (node_peek(s->controller.edge, CATALOG_GROUP, refresh_changed_registrations, s) == ERR_OK) {
        changed_keys_clear(s, &s->catalog);
    } else {
        loop_timer_after(s->controller.loop, timer, WRITE_PAUSE, on_registry_read_due);
    }
}

void supervisor_reread_registry(struct supervisor *s)
{
    if (s->shims != NULL) {
        changed_keys_add(s, &s->catalog, NULL, on_registry_read_due);
    }
}

void supervisor_on_registry_change(struct controller *controller, const struct apply_change *change)
{
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    struct supervised_instance_key key;
    struct bytes id;
    uint32_t node = 0;
    if (s->shims != NULL && registry_check_key_parse(change->key, &node, &id) &&
        node == node_config(controller->node)->id && bytes_has_prefix(id, CHECK_PREFIX) &&
        supervised_key_parse(bytes_from(id, CHECK_PREFIX.len), &key)) {
        changed_keys_add(s, &s->catalog, &key, on_registry_read_due);
    }
}

/* ---- the names of this machine --------------------------------------------------------------- */

#define READ_DELAY       CLK_MS(10)
#define RETRY_INTERVAL   CLK_S(2)
#define LIST_VALID       CLK_S(10)
#define RESOLVE_INTERVAL CLK_S(60)

enum {
    LIST_BYTES_MAX = 4096,
    DNS_NAMES_MAX = 256
};

/* The kernel and /etc/hosts provide most names. Only DNS knows the others, so the supervisor
 * resolves each unknown host name that is registered with a port of one of its processes. This is a
 * name that is being resolved, or that resolves to this machine only. */
struct dns_name {
    struct list link;
    struct supervisor_names *names;
    struct resolver_lookup lookup;
    struct loop_timer timer;
    bool is_own;
    char text[RESOLVER_HOST_MAX + 1];
};

struct supervisor_names {
    struct supervisor *supervisor;
    struct buf all;
    clk_ns valid_until; /* of `all` */
    struct catalog_watch watch;
    struct loop_timer read_timer;
    struct resolver *resolver; /* NULL until it is first needed */
    struct list dns_names;
    size_t dns_name_count;
};

/* Returns the host names and IP addresses of this machine as blobs, valid until the next call. */
static struct bytes current_machine_names(struct supervisor *s)
{
    struct supervisor_names *names = s->names;
    if (loop_now(s->controller.loop) >= names->valid_until) {
        net_list_machine_names(&names->all);
        LIST_FOREACH_ENTRY (struct dns_name, name, &names->dns_names, link) {
            if (name->is_own) {
                net_add_machine_name(&names->all, bytes_of_str(name->text));
            }
        }
        names->valid_until = loop_now(s->controller.loop) + LIST_VALID;
    }
    return buf_bytes(&names->all);
}

static void free_dns_name(struct dns_name *name)
{
    resolver_cancel(&name->lookup);
    loop_timer_cancel(name->names->supervisor->controller.loop, &name->timer);
    list_remove(&name->link);
    name->names->dns_name_count--;
    mem_free(name);
}

/* A name that also leads to other machines stands for a service, and not for this machine. */
static bool has_only_own_addresses(struct supervisor *s, const struct resolver_result *found)
{
    (void)current_machine_names(s);
    for (size_t i = 0; i < found->count; i++) {
        char text[NET_IP_TEXT_MAX];
        const struct bytes ip = bytes_of_str(net_ip_format(&found->addrs[i], text));
        if (!net_has_machine_name(&s->names->all, ip) && !bytes_eq_str(ip, s->advertised_host)) {
            return false;
        }
    }
    return true;
}

static void on_lookup_due(struct loop_timer *timer);

static void on_name_resolved(struct resolver_lookup *lookup, enum err err,
                             const struct resolver_result *found)
{
    struct dns_name *name = CONTAINER_OF(lookup, struct dns_name, lookup);
    struct supervisor *s = name->names->supervisor;
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        loop_timer_after(s->controller.loop, &name->timer, RETRY_INTERVAL, on_lookup_due);
        return;
    }
    const bool is_own = err == ERR_OK && has_only_own_addresses(s, found);
    if (is_own != name->is_own) {
        name->is_own = is_own;
        s->names->valid_until = 0;
        MAP_FOREACH (node, &s->instances) {
            supervised_schedule_evaluation(CONTAINER_OF(node, struct supervised_instance, by_key));
        }
    }
    if (is_own) {
        loop_timer_after(s->controller.loop, &name->timer, RESOLVE_INTERVAL, on_lookup_due);
    } else {
        free_dns_name(name);
    }
}

static void on_lookup_due(struct loop_timer *timer)
{
    struct dns_name *name = CONTAINER_OF(timer, struct dns_name, timer);
    struct supervisor_names *names = name->names;
    if (names->resolver == NULL) {
        names->resolver = resolver_new(names->supervisor->controller.loop);
    }
    resolver_start_lookup(names->resolver, name->text, &name->lookup, on_name_resolved);
}

static void add_dns_name(struct supervisor_names *names, struct bytes host)
{
    LIST_FOREACH_ENTRY (struct dns_name, name, &names->dns_names, link) {
        if (bytes_eq_nocase(host, bytes_of_str(name->text))) {
            return;
        }
    }
    if (names->dns_name_count < DNS_NAMES_MAX && host.len <= RESOLVER_HOST_MAX) {
        struct dns_name *name = mem_alloc(sizeof(*name));
        name->names = names;
        CHECK_OK(bytes_to_cstr(host, name->text, sizeof(name->text)));
        list_push_back(&names->dns_names, &name->link);
        names->dns_name_count++;
        loop_timer_after(names->supervisor->controller.loop, &name->timer, 0, on_lookup_due);
    }
}

struct name_search {
    struct supervisor_names *names;
    struct table_txn *txn;
};

/* True if a Nacos registration contradicts the listing of the deployed instance: it has the
 * deployed name, and either takes that listing's place or is in another namespace. Its `service` is
 * then NAME or NAMESPACE##GROUP@@NAME, and neither qualifier can contain '@' or '#'. */
static bool replaces_deployed_listing(struct bytes service, const char *deployed)
{
    const size_t at = bytes_find(service, '@');
    const bool has_namespace = bytes_find(service, '#') < at && at + 2 < service.len;
    return bytes_eq_nocase(has_namespace ? bytes_from(service, at + 2) : service,
                           bytes_of_str(deployed));
}

/* Makes the instance whose process has made such a registration write its record again. */
static enum err note_nacos_registration(const struct name_search *search,
                                        const struct registry_instance *instance)
{
    struct bytes id;
    TRY(catalog_process_id_of(search->txn, instance, &id));
    MAP_FOREACH (node, &search->names->supervisor->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        if (!it->uses_nacos && bytes_eq(it->id, id) &&
            replaces_deployed_listing(instance->service, it->key.name)) {
            it->uses_nacos = true;
            supervised_schedule_evaluation(it);
        }
    }
    return ERR_OK;
}

static enum err consider_definition(void *context, const struct registry_instance *instance)
{
    const struct name_search *search = context;
    const uint32_t self = node_config(search->names->supervisor->controller.node)->id;
    struct catalog_where where;
    bool has_port = false;
    if (instance->origin == REGISTRY_ORIGIN_NACOS) {
        TRY(err_ignore(note_nacos_registration(search, instance), ERR_NOT_FOUND));
    }
    if (resolver_is_host(instance->address)) {
        TRY(catalog_process_has_port(search->txn, self, instance->port, &has_port));
    }
    if (has_port) {
        TRY(catalog_where_get(search->txn, instance->node, instance->id, &where));
        if (!where.is_deployed) {
            add_dns_name(search->names, instance->address);
        }
    }
    return ERR_OK;
}

static enum err consider_registration(void *context, const struct registry_instance *instance,
                                      enum registry_status status)
{
    (void)status;
    return consider_definition(context, instance);
}

static enum err find_unknown_names(void *context, struct table_txn *txn)
{
    struct name_search search = {context, txn};
    struct list due;
    list_init(&due);
    const bool is_all_due = catalog_watch_take(&search.names->watch, &due);
    enum err err = is_all_due ? registry_definitions(txn, consider_definition, &search) : ERR_OK;
    for (struct list *link = due.next; link != &due && err == ERR_OK; link = link->next) {
        const struct catalog_watch_due *changed =
            CONTAINER_OF(link, struct catalog_watch_due, link);
        err = err_ignore(catalog_visit_instance_by_key(txn, &changed->instance_key,
                                                       consider_registration, &search),
                         ERR_NOT_FOUND);
    }
    catalog_watch_drop(&due);
    return err;
}

static void on_catalog_read_due(struct loop_timer *timer)
{
    struct supervisor_names *names = CONTAINER_OF(timer, struct supervisor_names, read_timer);
    const struct controller *controller = &names->supervisor->controller;
    if (node_peek(controller->edge, CATALOG_GROUP, find_unknown_names, names) != ERR_OK) {
        names->watch.all_due = true;
        loop_timer_after(controller->loop, timer, RETRY_INTERVAL, on_catalog_read_due);
    }
}

static void on_registrations_changed(struct catalog_watch *watch)
{
    struct supervisor_names *names = CONTAINER_OF(watch, struct supervisor_names, watch);
    loop_timer_after_if_unset(names->supervisor->controller.loop, &names->read_timer, READ_DELAY,
                              on_catalog_read_due);
}

/* Only a node with processes calls this, so other nodes do no work for each registration. */
static void watch_registered_names(struct supervisor *s)
{
    struct catalog_watch *watch = &s->names->watch;
    if (watch->due == NULL) {
        watch->due = on_registrations_changed;
        CHECK_OK(catalog_watch_open(watch, s->controller.edge));
        on_registrations_changed(watch);
    }
}

void supervisor_names_open(struct supervisor *s)
{
    s->names = mem_alloc(sizeof(*s->names));
    s->names->supervisor = s;
    buf_init(&s->names->all, LIST_BYTES_MAX);
    list_init(&s->names->dns_names);
}

static void on_names_resolver_closed(void *self)
{
    supervisor_component_closed(self);
}

void supervisor_names_close(struct supervisor *s)
{
    struct supervisor_names *names = s->names;
    LIST_FOREACH_SAFE (link, after, &names->dns_names) {
        free_dns_name(CONTAINER_OF(link, struct dns_name, link));
    }
    if (names->resolver != NULL) {
        s->closing++;
        resolver_close(names->resolver, on_names_resolver_closed, s);
    }
    if (names->watch.due != NULL) {
        catalog_watch_close(&names->watch);
    }
    loop_timer_cancel(s->controller.loop, &names->read_timer);
    buf_done(&names->all);
    mem_free(names);
    s->names = NULL;
}

/* ---- describing the process ------------------------------------------------------------------ */

enum catalog_visibility supervised_visibility(const struct supervised_instance *it, bool is_listed)
{
    if (!is_listed) {
        return CATALOG_VISIBLE_TO_NOBODY;
    }
    return it->callers.is_over_share ? CATALOG_VISIBLE_TO_GATEWAY : CATALOG_VISIBLE_TO_ALL;
}

struct listener_search {
    struct net_addr own;
    bool has_own;
    bool has_other;
};

static void note_listener(void *context, const struct listening_socket *socket)
{
    struct listener_search *search = context;
    if (!socket->is_udp && net_addr_port(&socket->addr) == net_addr_port(&search->own)) {
        *(net_addr_eq(&socket->addr, &search->own) ? &search->has_own : &search->has_other) = true;
    }
}

/* Finds out, once for each process, whether it listens at $HOST alone. */
static void inspect_listeners(struct supervised_instance *it)
{
    const struct net_addr *host = &it->supervisor->host;
    const uint32_t pid = it->shim != NULL ? shim_status(it->shim)->pid : 0;
    if (it->state == FLEET_READY && it->inspected_pid != pid && it->memo.mapped_count == 0 &&
        !net_addr_is_any(host) && !net_addr_is_loopback(host)) {
        struct listener_search search = {.own = net_addr_with_port(host, it->ports[0].number)};
        sockets_each_listener(note_listener, &search);
        it->inspected_pid = pid;
        it->is_bound_to_host = search.has_own && !search.has_other;
    }
}

static enum err encode_process(const struct supervised_instance *it,
                               enum catalog_visibility visibility, struct buf *to)
{
    const struct instance_saved_state *memo = &it->memo;
    char ip[NET_IP_TEXT_MAX];
    char hostname[FLEET_ID_MAX];
    uint8_t storage[SUPERVISED_MAPPED_MAX * sizeof(struct catalog_process_port)];
    struct buf ports = {.data = storage, .cap = sizeof(storage), .max = sizeof(storage)};
    struct writer w = writer_of(&ports);
    struct catalog_process process = {.visibility = visibility,
                                      .service = bytes_of_str(it->key.name),
                                      .id = it->id,
                                      .address = bytes_of_str(it->supervisor->advertised_host),
                                      .machine_names = current_machine_names(it->supervisor)};
    if (memo->mapped_count > 0) {
        const uint32_t address = NETPLAN_CONTAINERS | memo->mapped[0].node_port;
        (void)snprintf(ip, sizeof(ip), NETPLAN_IP, NETPLAN_IP_PRINT(address));
        process.container_address = bytes_of_str(ip);
        process.container_name = supervised_container_hostname(it, hostname);
    }
    for (size_t i = 0; i < memo->mapped_count; i++) {
        const struct manifest_port *port = &memo->mapped[i];
        catalog_process_write_port(
            &w, (struct catalog_process_port){port->node_port, port->is_udp ? 0 : port->number});
    }
    for (size_t i = 0;
         memo->mapped_count == 0 && i < MANIFEST_PORTS_MAX && it->ports[i].number != 0; i++) {
        catalog_process_write_port(&w, (struct catalog_process_port){it->ports[i].number, 0});
    }
    TRY(w.err);
    process.ports = buf_bytes(&ports);
    struct buf names;
    buf_init(&names, SIZE_MAX);
    w = writer_of(&names);
    write_raw(&w, process.machine_names);
    if (it->uses_nacos) {
        write_blob(&w, BYTES_LITERAL(CATALOG_PROCESS_NACOS));
    }
    if (it->is_bound_to_host) {
        write_blob(&w, BYTES_LITERAL(CATALOG_PROCESS_BOUND));
    }
    process.machine_names = buf_bytes(&names);
    const enum err err = catalog_process_encode(&process, to);
    buf_done(&names);
    return err;
}

/* True from just before the process starts until it has ended. After a restart of the server, the
 * previous record stays until the instance's rows and its shim are known. */
static bool has_process_to_publish(const struct supervised_instance *it)
{
    const enum lifecycle_process_state process = it->lifecycle.process;
    return it->ports[0].number != 0 && it->lifecycle.manifest != NULL && !it->lifecycle.runs_once &&
           process != LIFECYCLE_FOUND && process != LIFECYCLE_ENDED &&
           process != LIFECYCLE_GIVEN_UP;
}

/* After a restart of the server, only the previous record knows of an earlier registration. */
static enum err detect_nacos(void *context, struct table_txn *txn)
{
    struct supervised_instance *it = context;
    const struct supervisor *s = it->supervisor;
    it->uses_nacos = it->uses_nacos || (manifest_is_second_edition(&it->manifest) &&
                                        supervised_needs_listener(it, &s->deps.nacos));
    return it->uses_nacos || it->published_hash != 0
               ? ERR_OK
               : catalog_process_uses_nacos(txn, node_config(s->controller.node)->id,
                                            it->ports[0].number, it->id, &it->uses_nacos);
}

/* Writes the record of the process if it has changed, or if its lease must be renewed. */
static void publish_process(struct supervised_instance *it, enum catalog_visibility visibility)
{
    struct supervisor *s = it->supervisor;
    const clk_ns now = supervised_loop_time(it);
    struct buf value;
    if (!has_process_to_publish(it)) {
        return;
    }
    if (node_level(s->controller.node) < LEVEL_FOURTH) {
        supervised_schedule_evaluation_at(it, now + PUBLISH_INTERVAL);
        return;
    }
    watch_registered_names(s);
    inspect_listeners(it);
    buf_init(&value, REGISTRATION_BYTES_MAX);
    enum err err = node_peek(s->controller.edge, CATALOG_GROUP, detect_nacos, it);
    if (err == ERR_OK) {
        err = encode_process(it, visibility, &value);
    }
    const uint64_t hash = hash_bytes(s->seed, buf_bytes(&value));
    if (err == ERR_OK && (hash != it->published_hash || now >= it->publish_at)) {
        err = discovery_publish_process(s->controller.node, it->ports[0].number, buf_bytes(&value));
        it->published_hash = err == ERR_OK ? hash : 0;
        it->publish_at = now + PUBLISH_INTERVAL;
    }
    buf_done(&value);
    supervised_schedule_evaluation_at(it, err == ERR_OK ? it->publish_at : now + WRITE_PAUSE);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Adds the URL of the readiness probe, for clients that monitor the instance themselves. */
static enum err add_health_url(struct registry_instance *instance, struct bytes path,
                               struct buf *meta)
{
    char url[REGISTRY_URL_MAX];
    const bool is_v6 = bytes_find(instance->address, ':') < instance->address.len;
    const int len = snprintf(url, sizeof(url), "http://%s%.*s%s:%u%.*s", is_v6 ? "[" : "",
                             BYTES_PRINT(instance->address), is_v6 ? "]" : "", instance->port,
                             BYTES_PRINT(path));
    struct buf shown;
    buf_init(&shown, sizeof(url));
    const struct registry_pair pair = {INSTANCE_META_HEALTH_URL,
                                       registry_url_shown(bytes_of_str(url), &shown)};
    const enum err err = path.len > 0 && len < (int)sizeof(url)
                             ? registry_pair_add(&instance->meta, &pair, meta)
                             : ERR_OK;
    buf_done(&shown);
    return err;
}

static enum err add_named_ports(const struct supervised_instance *it,
                                struct registry_instance *instance, struct buf *meta)
{
    char number[TEXT_U64_MAX];
    struct buf key;
    enum err err = ERR_OK;
    buf_init(&key, REGISTRATION_BYTES_MAX);
    for (uint32_t i = 0; i < it->manifest.ports.count && err == ERR_OK; i++) {
        buf_clear(&key);
        err = buf_printf(&key, "%.*s_port", BYTES_PRINT(it->manifest.ports.at[i].name));
        const struct registry_pair port = {buf_bytes(&key),
                                           text_u64(it->ports[i + 1].number, number)};
        err = err == ERR_OK ? registry_pair_add(&instance->meta, &port, meta) : err;
    }
    buf_done(&key);
    return err;
}

static enum err encode_registration(const struct supervised_instance *it, struct buf *to)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    char number[TEXT_U64_MAX];
    char notes[sizeof(NOTES_PREFIX) + TEXT_U64_MAX];
    struct registry_check check = build_ttl_check(it, id);
    struct registry_instance instance = {.service = bytes_of_str(it->key.name),
                                         .id = it->id,
                                         .node = check.node,
                                         .address = bytes_of_str(it->supervisor->advertised_host),
                                         .port = it->ports[0].number,
                                         .weight_passing = 1,
                                         .weight_warning = 1,
                                         .origin = REGISTRY_ORIGIN_FLEET};
    const struct registry_register reg = {
        .level = LEVEL_SECOND, .instance = &instance, .checks = &check, .check_count = 1};
    const struct registry_pair release = {DEPLOYMENT_META_RELEASE,
                                          text_u64(it->memo.release, number)};
    struct buf tags;
    struct buf meta;
    buf_init(&tags, REGISTRATION_BYTES_MAX);
    buf_init(&meta, REGISTRATION_BYTES_MAX);
    (void)snprintf(notes, sizeof(notes), NOTES_PREFIX "%u", shim_status(it->shim)->pid);
    check.notes = bytes_of_str(notes);
    enum err err = registry_pair_add(&instance.meta, &release, &meta);
    err = err == ERR_OK ? add_named_ports(it, &instance, &meta) : err;
    err = err == ERR_OK ? add_health_url(&instance, it->manifest.health.ready.get, &meta) : err;
    if (err == ERR_OK && manifest_declares_http(&it->manifest)) {
        const struct registry_pair protocol = {
            DEPLOYMENT_META_PROTOCOL,
            bytes_of_str(it->manifest.protocol == MANIFEST_H2 ? "h2" : "http")};
        err = registry_pair_add(&instance.meta, &protocol, &meta);
    }
    if (err == ERR_OK && it->memo.mapped_count > 0) {
        char text[NETWORK_PORTS_TEXT_MAX];
        const struct registry_pair ports = {DEPLOYMENT_META_PORTS, supervised_ports_text(it, text)};
        err = registry_pair_add(&instance.meta, &ports, &meta);
    }
    err = err == ERR_OK ? supervised_add_file_meta(it, &instance.meta, &meta) : err;
    for (uint32_t i = 0; i < it->manifest.tags.count && err == ERR_OK; i++) {
        err = registry_tag_add(&instance.tags, it->manifest.tags.at[i].name, &tags);
    }
    if (err == ERR_OK) {
        err = registry_register_encode(&reg, to);
    }
    buf_done(&tags);
    buf_done(&meta);
    return err;
}

/* Called when a registry write has finished. Reads the actual outcome from the catalog, regardless
 * of the write's result. */
static void on_registration_written(struct discovery_pending_write *write, enum err err,
                                    const struct node_result *result)
{
    struct supervised_instance *it = CONTAINER_OF(write, struct supervised_instance, write);
    (void)result;
    it->is_writing = false;
    err =
        node_peek(it->supervisor->controller.edge, CATALOG_GROUP, refresh_cached_registration, it);
    if (err != ERR_OK) {
        supervisor_reread_registry(it->supervisor);
    }
}

static bool is_registration_current(const struct supervised_instance *it)
{
    return list_linked(&it->registered) && it->shim != NULL &&
           it->registration.release == it->memo.release &&
           it->registration.pid == shim_status(it->shim)->pid &&
           it->registration.port == it->ports[0].number;
}

void supervised_sync_registration(struct supervised_instance *it, bool is_listed)
{
    const struct node_call call = {.principal = SUPERVISOR_PRINCIPAL};
    const bool may_register = it->lifecycle.is_ready && it->lifecycle.manifest != NULL;
    publish_process(it, supervised_visibility(it, is_listed));
    if (it->is_writing || (is_listed ? !may_register || is_registration_current(it)
                                     : !list_linked(&it->registered))) {
        return;
    }
    const clk_ns paced = rate_limiter_next_at(&it->writes, WRITE_PAUSE);
    if (supervised_loop_time(it) < paced) {
        supervised_schedule_evaluation_at(it, paced);
        return;
    }
    rate_limiter_consume(&it->writes, WRITE_PAUSE, supervised_loop_time(it));
    struct buf body;
    buf_init(&body, REGISTRATION_BYTES_MAX);
    it->write.done = on_registration_written;
    enum err err = is_listed ? encode_registration(it, &body)
                             : registry_deregister_here_encode(
                                   node_config(it->supervisor->controller.node)->id, it->id, &body);
    if (err == ERR_OK) {
        const uint16_t kind =
            is_listed ? REGISTRY_CMD_SERVICE_REGISTER : REGISTRY_CMD_SERVICE_DEREGISTER;
        err = discovery_submit_write(it->supervisor->controller.edge, &call, kind, buf_bytes(&body),
                                     &it->write);
    }
    buf_done(&body);
    it->is_writing = err == ERR_OK;
    if (err != ERR_OK) {
        supervised_schedule_evaluation_at(it, supervised_loop_time(it) + WRITE_PAUSE);
    }
}

bool supervised_is_ready_and_registered(const struct supervised_instance *it)
{
    return it->state == FLEET_READY && it->lifecycle.desired == FLEET_SERVING &&
           is_registration_current(it);
}
