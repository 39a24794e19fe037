/* Tracks the instances of each service, and keeps the addresses of instances with a host name up to
 * date.
 *
 * Each address of a name is an endpoint. When the addresses change, the endpoints of all instances
 * with that name are updated.
 *
 * A name is resolved again when its TTL expires, but at most every PAUSE_MIN and at least every
 * PAUSE_MAX. The upper bound exists because clients are waiting when a container restarts at a new
 * address, and some name servers set a TTL of ten minutes. A name is resolved sooner if an instance
 * is unreachable. If the name no longer exists, its addresses are kept only for NAME_KEPT, because
 * they may soon be reassigned. If no name server responds, they are kept for ANSWER_KEPT. */
#include "upstream/names.h"

#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "proxy_state/edge.h"
#include "proxy_state/state.h"
#include "resolver/resolver.h"
#include "upstream/service.h"

enum {
    NAMES_MAX = 16384 /* host names per edge thread; instances with further names are unusable */
};

#define PAUSE_MIN   CLK_S(2)
#define PAUSE_MAX   CLK_S(10)
#define NAME_KEPT   CLK_S(60)
#define ANSWER_KEPT CLK_S(3600)

/* The addresses of one endpoint of a host name. */
struct gw_place {
    struct net_addr addr;
    /* address of the other IP family, tried if `addr` is unreachable; may be empty */
    struct net_addr other;
};

/* A host name that the edge thread keeps resolved. It is freed with its last user. */
struct gw_name {
    struct map_node by_host;
    struct gateway_edge *edge;
    struct list users; /* instances with this host name (struct gw_given) */
    struct resolver_ask ask;
    struct loop_timer again;
    clk_ns due;    /* when the refresh timer fires */
    clk_ns looked; /* when the name was last looked up */
    clk_ns found;  /* when a lookup last returned addresses */
    bool lost;     /* the lack of addresses has been reported */
    size_t count;
    struct gw_place *places; /* owned */
    struct bytes host;
    char text[];
};

/* An instance of a service. It has one endpoint, or one for each address of its host name. */
struct gw_given {
    struct map_node by_id;
    struct gw_service *service;
    struct list endpoints;
    struct gw_name *name; /* NULL if the instance has a fixed address, or no address at all */
    struct list of_name;
    /* `unusable` and `unresolved`: the instance is included in the service's count of that name */
    bool unusable;
    bool unresolved;
    bool met; /* already seen in the current gateway_edge_set_service call */
    bool down;
    uint16_t port;
    uint32_t weight;
    uint32_t release;
    uint32_t apart;
    size_t len;
    uint8_t id[];
};

static void look_up(struct gw_name *name);

/* --- endpoints -------------------------------------------------------------------------------- */

static void recount(size_t *count, bool *counts, bool is)
{
    *count -= *counts ? 1 : 0;
    *count += is ? 1 : 0;
    *counts = is;
}

static void place_named(struct gw_given *given)
{
    const struct gw_name *name = given->name;
    struct gateway_endpoint_def *defs = mem_alloc_array(name->count, sizeof(*defs));
    for (size_t i = 0; i < name->count; i++) {
        defs[i] = (struct gateway_endpoint_def){
            .id = bytes_of(given->id, given->len),
            .addr = net_addr_with_port(&name->places[i].addr, given->port),
            .other = net_addr_with_port(&name->places[i].other, given->port),
            .host = name->host,
            .down = given->down,
            .weight = given->weight,
            .release = given->release};
    }
    recount(&given->service->unresolved, &given->unresolved, name->count == 0);
    gw_service_place(given->service, &given->endpoints, defs, name->count);
    mem_free(defs);
}

/* ---- resolving host names -------------------------------------------------------------------- */

static void on_again(struct loop_timer *timer)
{
    look_up(CONTAINER_OF(timer, struct gw_name, again));
}

static void look_at(struct gw_name *name, clk_ns due)
{
    name->due = due;
    loop_timer_set(name->edge->loop, &name->again, due, on_again);
}

void gw_names_doubt(struct gw_service *service)
{
    if (service->named == 0) {
        return;
    }
    MAP_FOREACH (node, &service->given) {
        struct gw_name *name = CONTAINER_OF(node, struct gw_given, by_id)->name;
        if (name != NULL && loop_timer_is_set(&name->again) &&
            name->due > name->looked + PAUSE_MIN) {
            look_at(name, name->looked + PAUSE_MIN);
        }
    }
}

static void look_again(struct gw_name *name, clk_ns pause)
{
    struct loop *loop = name->edge->loop;
    pause = pause < PAUSE_MIN ? PAUSE_MIN : pause < PAUSE_MAX ? pause : PAUSE_MAX;
    /* Add jitter, because all names may have been added at the same time. */
    look_at(name, loop_now(loop) + pause - rnd_below(loop_rnd(loop), pause / 4));
}

/* Returns the addresses for endpoint `i` of a name. IPv4 and IPv6 addresses are paired so that
 * every address belongs to an endpoint. */
static struct gw_place place_of(const struct resolver_found *found, size_t i)
{
    CHECK(found->count > 0);
    if (i >= found->count) {
        return (struct gw_place){found->others[i], found->addrs[i % found->count]};
    }
    return found->other_count > 0
               ? (struct gw_place){found->addrs[i], found->others[i % found->other_count]}
               : (struct gw_place){.addr = found->addrs[i]};
}

static void set_addrs(struct gw_name *name, const struct resolver_found *found)
{
    size_t count = found->count > found->other_count ? found->count : found->other_count;
    bool same = name->count == count;
    for (size_t i = 0; same && i < count; i++) {
        const struct gw_place place = place_of(found, i);
        same = net_addr_eq(&name->places[i].addr, &place.addr) &&
               net_addr_eq(&name->places[i].other, &place.other);
    }
    if (same) {
        return;
    }
    mem_free(name->places);
    name->places = mem_alloc_array(count, sizeof(*name->places));
    name->count = count;
    for (size_t i = 0; i < count; i++) {
        name->places[i] = place_of(found, i);
    }
    LIST_FOREACH (link, &name->users) {
        place_named(CONTAINER_OF(link, struct gw_given, of_name));
    }
}

static void note_lost(struct gw_name *name, enum err err)
{
    clk_ns kept = err == ERR_NOT_FOUND ? NAME_KEPT : ANSWER_KEPT;
    if (!name->lost) {
        log_event(LOG_NAME_LOST, "name=%s reason=%s kept_s=%llu", name->text,
                  err == ERR_NOT_FOUND ? "unknown" : "no_answer",
                  name->count > 0 ? (unsigned long long)(kept / CLK_S(1)) : 0);
    }
    name->lost = true;
    if (loop_now(name->edge->loop) - name->found >= kept) {
        set_addrs(name, &(struct resolver_found){.count = 0});
    }
}

static void on_found(struct resolver_ask *ask, enum err err, const struct resolver_found *found)
{
    struct gw_name *name = CONTAINER_OF(ask, struct gw_name, ask);
    if (err != ERR_OK) {
        look_again(name, PAUSE_MIN);
        if (err != ERR_FULL) {
            note_lost(name, err);
        }
        return;
    }
    if (name->lost) {
        log_event(LOG_NAME_FOUND, "name=%s addresses=%zu", name->text, found->count);
    }
    name->lost = false;
    name->found = loop_now(name->edge->loop);
    look_again(name, found->valid);
    set_addrs(name, found);
}

static void look_up(struct gw_name *name)
{
    struct gateway_edge *edge = name->edge;
    if (edge->stopping) {
        return;
    }
    if (edge->resolver == NULL) {
        edge->resolver = resolver_new(edge->loop);
    }
    name->looked = loop_now(edge->loop);
    resolver_look_up(edge->resolver, name->text, &name->ask, on_found);
}

static bool host_eq(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct gw_name, by_host)->host,
                    *(const struct bytes *)key);
}

/* Returns the entry for `host`, creating it and starting a lookup if necessary. Returns NULL if
 * NAMES_MAX is reached. */
static struct gw_name *name_get(struct gateway_edge *edge, struct bytes host)
{
    uint64_t hash = hash_bytes(edge->seed, host);
    struct map_node *node = map_find(&edge->names, hash, host_eq, &host);
    if (node != NULL) {
        return CONTAINER_OF(node, struct gw_name, by_host);
    }
    if (edge->names.count >= NAMES_MAX) {
        return NULL;
    }
    struct gw_name *name = mem_alloc(sizeof(*name) + host.len + 1);
    name->edge = edge;
    list_init(&name->users);
    memcpy(name->text, host.data, host.len);
    name->host = bytes_of(name->text, host.len);
    map_insert(&edge->names, &name->by_host, hash);
    look_up(name);
    return name;
}

/* Sets the instance's host name, or clears it if `name` is NULL. Frees the previous name if no
 * other instance uses it. */
static void name_as(struct gw_given *given, struct gw_name *name)
{
    struct gw_name *before = given->name;
    list_remove(&given->of_name);
    given->name = name;
    given->service->named += name != NULL ? 1 : 0;
    given->service->named -= before != NULL ? 1 : 0;
    if (name != NULL) {
        list_push_back(&name->users, &given->of_name);
    } else {
        recount(&given->service->unresolved, &given->unresolved, false);
    }
    if (before != NULL && list_empty(&before->users)) {
        loop_timer_cancel(before->edge->loop, &before->again);
        resolver_cancel(&before->ask);
        map_remove(&before->edge->names, &before->by_host);
        mem_free(before->places);
        mem_free(before);
    }
}

/* ---- adding and removing instances ----------------------------------------------------------- */

static bool given_eq(const struct map_node *node, const void *key)
{
    const struct gw_given *given = CONTAINER_OF_CONST(node, struct gw_given, by_id);
    const struct gateway_endpoint_def *def = key;
    return given->apart == def->apart && !given->met &&
           bytes_eq(bytes_of(given->id, given->len), def->id);
}

/* Finds the instance that `def` describes, or returns NULL. Instances already seen in the current
 * update are skipped, because a list may contain the same address twice. */
static struct gw_given *given_find(const struct gw_service *service,
                                   const struct gateway_endpoint_def *def)
{
    struct map_node *node =
        map_find(&service->given, hash_bytes(service->edge->seed, def->id), given_eq, def);
    return node != NULL ? CONTAINER_OF(node, struct gw_given, by_id) : NULL;
}

static struct gw_given *given_new(struct gw_service *service,
                                  const struct gateway_endpoint_def *def)
{
    struct gw_given *given = mem_alloc(sizeof(*given) + def->id.len);
    given->service = service;
    given->apart = def->apart;
    given->len = def->id.len;
    bytes_copy(given->id, def->id);
    list_init(&given->endpoints);
    list_init(&given->of_name);
    map_insert(&service->given, &given->by_id, hash_bytes(service->edge->seed, def->id));
    return given;
}

static struct gw_given *give(struct gw_service *service, const struct gateway_endpoint_def *def)
{
    struct gw_given *given = given_find(service, def);
    given = given != NULL ? given : given_new(service, def);
    given->down = def->down;
    given->port = def->port;
    given->weight = def->weight;
    given->release = def->release;
    name_as(given, def->host.len > 0 ? name_get(service->edge, def->host) : NULL);
    recount(&service->unusable, &given->unusable, given->name == NULL && def->addr.len == 0);
    if (given->name != NULL) {
        place_named(given);
    } else {
        gw_service_place(service, &given->endpoints, def, given->unusable ? 0 : 1);
    }
    return given;
}

static void given_drop(struct gw_given *given)
{
    struct gw_service *service = given->service;
    gw_service_place(service, &given->endpoints, NULL, 0);
    name_as(given, NULL);
    recount(&service->unusable, &given->unusable, false);
    map_remove(&service->given, &given->by_id);
    mem_free(given);
}

static void drop_unmet(struct gw_service *service)
{
    for (struct map_node *node = map_next(&service->given, NULL); node != NULL;) {
        struct gw_given *given = CONTAINER_OF(node, struct gw_given, by_id);
        node = map_next(&service->given, node);
        if (given->met) {
            given->met = false;
        } else {
            given_drop(given);
        }
    }
}

void gw_given_drop_all(struct gw_service *service)
{
    drop_unmet(service);
    map_done(&service->given);
}

bool gw_given_has(const struct gw_service *service, struct bytes host, uint16_t port)
{
    if (service->named == 0) {
        return false;
    }
    MAP_FOREACH (node, &service->given) {
        const struct gw_given *given = CONTAINER_OF(node, struct gw_given, by_id);
        if (given->name != NULL && given->port == port &&
            bytes_eq_nocase(given->name->host, host)) {
            return true;
        }
    }
    return false;
}

void gateway_edge_set_service(struct gateway_edge *edge, struct bytes name,
                              const struct gateway_endpoint_def *endpoints, size_t count)
{
    CHECK(name.len > 0 && (count == 0 || endpoints != NULL));
    struct gw_service *service = gw_service_get(edge, name);
    for (size_t i = 0; i < count; i++) {
        give(service, &endpoints[i])->met = true;
    }
    drop_unmet(service);
}

void gateway_edge_set_instance(struct gateway_edge *edge, struct bytes name,
                               const struct gateway_endpoint_def *def)
{
    CHECK(name.len > 0);
    (void)give(gw_service_get(edge, name), def);
}

void gateway_edge_drop_instance(struct gateway_edge *edge, struct bytes name, struct bytes id,
                                uint32_t apart)
{
    const struct gateway_endpoint_def def = {.id = id, .apart = apart};
    const struct gw_service *service = gw_service_find(edge, name);
    struct gw_given *given = service != NULL ? given_find(service, &def) : NULL;
    if (given != NULL) {
        given_drop(given);
    }
}

/* ---- shutdown -------------------------------------------------------------------------------- */

static void on_closed(void *self)
{
    struct gateway_edge *edge = self;
    edge->resolver = NULL;
    gw_edge_check_end(edge);
}

void gw_names_stop(struct gateway_edge *edge)
{
    MAP_FOREACH (node, &edge->names) {
        struct gw_name *name = CONTAINER_OF(node, struct gw_name, by_host);
        loop_timer_cancel(edge->loop, &name->again);
        resolver_cancel(&name->ask);
    }
    if (edge->resolver != NULL) {
        resolver_close(edge->resolver, on_closed, edge);
    }
}
