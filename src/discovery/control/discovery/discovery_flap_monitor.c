/* Adds system checks to instances that flap (flap.h) or that the gateways have ejected.
 *
 *   an instance changes --> is this node responsible for its service? --> check its health
 *   it flaps or is ejected, or the service has system checks --> check health and ejection of all
 *   instances --> count the other instances that serve --> add or remove system checks
 *
 * Among the nodes that can reach each other, one node is responsible for each service. So each side
 * of a partition has such a node, and that node knows all held instances of the service. It renews
 * its system checks every second, and they expire if it dies. Its successor starts counting from
 * zero. */
#include "catalog_watch/catalog_watch.h"
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "flap/flap.h"
#include "level/level.h"
#include "mem/mem.h"
#include "setting/setting.h"
#include "text/text.h"

#include <stdio.h>

/* The pause after a scan, per instance examined. About twenty times the time needed to examine an
 * instance. */
#define PAUSE_PER_INSTANCE CLK_US(100)

enum {
    /* The most failing or ejected instances that a node tracks. Further instances get no extra
     * health check that reports their flapping or ejection. */
    SUSPECTS_MAX = 32768,
    REMARK_LEASE_MS = 5000,
    REMARK_TEXT_MAX = 160
};

/* An instance that has failed recently or is ejected. */
struct suspect {
    struct map_node by_id;
    struct list link;
    struct flap flap;
    clk_ms held_until_ms;
    enum discovery_ejected ejected;
    bool said_held;
    bool said_ejected;
    bool met; /* the current scan has seen the instance */
    uint64_t life;
    uint32_t node;
    size_t len;
    uint8_t id[];
};

/* A service that is due for a scan of its instances, or has unstable (failing or ejected)
 * instances. */
struct watched {
    struct map_node by_key;
    struct list due;
    struct list suspects;
    bool accuses; /* the last scan found a flapping or ejected instance */
    size_t len;
    uint8_t key[];
};

/* The services and unstable instances that this node monitors. Owned by the controller thread. */
struct discovery_watch {
    struct discovery *discovery;
    struct catalog_watch catalog_watch;
    struct loop_timer timer;
    clk_ns rest_until;
    struct map services; /* map of struct watched */
    struct list due;
    struct map suspects;
    struct discovery_ejections ejections;
    /* The fields below are refreshed every second. */
    struct flap_cfg cfg;
    bool tells_ejected;
    uint32_t alive[MEMBER_COUNT_MAX];
    size_t alive_count;
};

/* ---- services and unstable instances --------------------------------------------------------- */

static bool watched_has_key(const struct map_node *node, const void *key)
{
    const struct watched *service = CONTAINER_OF_CONST(node, struct watched, by_key);
    return bytes_eq(bytes_of(service->key, service->len), *(const struct bytes *)key);
}

static bool suspect_is_of(const struct map_node *node, const void *key)
{
    const struct suspect *suspect = CONTAINER_OF_CONST(node, struct suspect, by_id);
    const struct registry_instance *instance = key;
    return suspect->node == instance->node && suspect->life == instance->create_index &&
           bytes_eq(bytes_of(suspect->id, suspect->len), instance->id);
}

static uint64_t hash_suspect(const struct discovery_watch *w, const struct registry_instance *of)
{
    return hash_bytes(w->discovery->seed, of->id) ^ hash_u64(of->node);
}

static struct suspect *find_suspect(const struct discovery_watch *w,
                                    const struct registry_instance *instance)
{
    struct map_node *node =
        map_find(&w->suspects, hash_suspect(w, instance), suspect_is_of, instance);
    return node == NULL ? NULL : CONTAINER_OF(node, struct suspect, by_id);
}

static struct suspect *add_suspect(struct discovery_watch *w, struct watched *service,
                                   const struct registry_instance *instance)
{
    struct suspect *suspect = mem_alloc(sizeof(*suspect) + instance->id.len);
    suspect->node = instance->node;
    suspect->life = instance->create_index;
    suspect->len = instance->id.len;
    memcpy(suspect->id, instance->id.data, instance->id.len);
    map_insert(&w->suspects, &suspect->by_id, hash_suspect(w, instance));
    list_push_back(&service->suspects, &suspect->link);
    return suspect;
}

static void drop_suspect(struct discovery_watch *w, struct suspect *suspect)
{
    map_remove(&w->suspects, &suspect->by_id);
    list_remove(&suspect->link);
    mem_free(suspect);
}

static void drop_if_idle(struct discovery_watch *w, struct watched *service)
{
    if (list_empty(&service->suspects) && !list_linked(&service->due)) {
        map_remove(&w->services, &service->by_key);
        mem_free(service);
    }
}

/* True if this node is responsible for the service's system checks. Uses rendezvous hashing, so
 * that when a node joins or leaves, only that node's services are reassigned. */
static bool watches_over(const struct discovery_watch *w, struct bytes key)
{
    /* fixed seed: the hash must be the same on all nodes */
    uint64_t hash = hash_bytes((struct hash_seed){0, 0}, key);
    uint64_t own = hash_u64(hash + node_config(w->discovery->node)->id);
    for (size_t i = 0; i < w->alive_count; i++) {
        if (hash_u64(hash + w->alive[i]) > own) {
            return false;
        }
    }
    return w->cfg.falls > 0 || w->tells_ejected;
}

/* ---- system checks --------------------------------------------------------------------------- */

/* Sets the instance's system check for flapping (if `held`) or for ejection to `text`. Removes the
 * check if `text` is NULL. */
static void remark_on(const struct discovery_watch *w, const struct watched *service,
                      struct suspect *suspect, bool held, const char *text)
{
    bool *said = held ? &suspect->said_held : &suspect->said_ejected;
    const struct discovery_remark remark = {.node = suspect->node,
                                            .id = bytes_of(suspect->id, suspect->len),
                                            .service = bytes_of(service->key, service->len),
                                            .name = held ? CATALOG_FLAPPING : CATALOG_EJECTED,
                                            .status = held ? REGISTRY_CRITICAL : REGISTRY_WARNING,
                                            .output = bytes_of_str(text == NULL ? "" : text),
                                            .lease_ms = REMARK_LEASE_MS};
    if (text != NULL) {
        *said = discovery_remark(w->discovery->node, &remark) == ERR_OK || *said;
    } else if (*said) {
        discovery_unremark(w->discovery->node, &remark);
        *said = false;
    }
}

static const char *why_held(const struct discovery_watch *w, const struct suspect *suspect,
                            char dest[REMARK_TEXT_MAX])
{
    char until[25];
    unsigned long long span_s = suspect->flap.span / CLK_S(1) + 1;
    text_utc(suspect->held_until_ms, until);
    (void)snprintf(dest, REMARK_TEXT_MAX, "Failed %u times within %llu s; held until %s",
                   w->cfg.falls, span_s, until);
    return dest;
}

static const char *why_ejected(const struct suspect *suspect)
{
    return suspect->ejected == DISCOVERY_EJECTED_BY_ORDER
               ? "Ejected from the gateways by an operator"
               : "Ejected from the gateways because requests to it fail";
}

/* ---- scanning a service ---------------------------------------------------------------------- */

struct survey {
    struct discovery_watch *watch;
    struct watched *service;
    struct table_txn *txn;
    clk_ns now;
    bool is_whole; /* the scan visits all instances of the service */
    size_t met;
    size_t accused; /* number of unstable instances that qualify for a system check */
    size_t serving; /* number of other instances that serve requests */
};

static bool is_accused(const struct discovery_watch *w, const struct suspect *suspect, clk_ns now)
{
    return suspect->ejected != DISCOVERY_NOT_EJECTED || flap_is_held(&suspect->flap, &w->cfg, now);
}

/* Sets the bool at `context` if the check is critical. Maintenance checks and this module's own
 * flapping system check do not count as failures. */
static enum err find_failure(void *context, const struct registry_check *check)
{
    bool *failing = context;
    *failing =
        *failing ||
        (check->status == REGISTRY_CRITICAL && !catalog_is_remark(check, CATALOG_FLAPPING) &&
         !registry_is_maintenance(check->id) && !bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE));
    return ERR_OK;
}

static enum err survey_instance(void *context, const struct registry_instance *instance,
                                enum registry_status status)
{
    struct survey *s = context;
    struct discovery_watch *w = s->watch;
    enum discovery_ejected ejected = DISCOVERY_NOT_EJECTED;
    struct bytes host;
    bool failing = false;
    enum err err = status == REGISTRY_CRITICAL && w->cfg.falls > 0
                       ? registry_instance_checks(s->txn, instance, find_failure, &failing)
                       : ERR_OK;
    if (err == ERR_OK && w->ejections.places.count > 0) {
        const struct bytes key = bytes_of(s->service->key, s->service->len);
        err = catalog_address(s->txn, instance, &host);
        ejected = discovery_ejected_at(&w->ejections, key, host, instance->port);
    }
    s->met++;
    struct suspect *suspect = find_suspect(w, instance);
    if (suspect == NULL && (failing || ejected != DISCOVERY_NOT_EJECTED) &&
        w->suspects.count < SUSPECTS_MAX) {
        suspect = add_suspect(w, s->service, instance);
    }
    if (suspect == NULL) {
        return err;
    }
    suspect->met = s->is_whole;
    suspect->ejected = ejected;
    if (flap_see(&suspect->flap, &w->cfg, failing, s->now)) {
        suspect->held_until_ms =
            loop_wall_ms(w->discovery->loop) + (suspect->flap.until - s->now) / CLK_MS(1);
    }
    s->accused += is_accused(w, suspect, s->now) ? 1 : 0;
    return err;
}

/* Counts the healthy instances that are neither flapping nor ejected. Returns ERR_EXISTS to stop
 * once they are as many as the flapping and ejected instances. */
static enum err count_serving(void *context, const struct registry_instance *instance,
                              enum registry_status status)
{
    struct survey *s = context;
    const struct suspect *suspect = find_suspect(s->watch, instance);
    struct catalog_state state = {.state = REGISTRY_DOWN};
    bool free = suspect == NULL || !is_accused(s->watch, suspect, s->now);
    enum err err =
        free && status == REGISTRY_PASSING ? catalog_state_of(s->txn, instance, &state) : ERR_OK;
    s->serving += state.state == REGISTRY_UP ? 1 : 0;
    return err == ERR_OK && s->serving == s->accused ? ERR_EXISTS : err;
}

/* Counts the serving instances for each protocol, and keeps the smallest count. The counts can
 * differ, because clients see their own protocol's registration of a process that is registered
 * twice. */
static enum err survey_serving(struct survey *s)
{
    size_t fewest = SIZE_MAX;
    for (int by = REGISTRY_ORIGIN_CONSUL; by <= REGISTRY_ORIGIN_ZOOKEEPER; by++) {
        const struct catalog_ask ask = {bytes_of(s->service->key, s->service->len),
                                        (enum registry_origin)by, count_serving, s};
        s->serving = 0;
        enum err err = catalog_instances(s->txn, &ask);
        if (err != ERR_OK && err != ERR_EXISTS) {
            return err;
        }
        fewest = s->serving < fewest ? s->serving : fewest;
    }
    s->serving = fewest;
    return ERR_OK;
}

/* Adds or removes the system checks of the service's unstable instances after a scan. Instances
 * that the scan did not see are dropped: they no longer exist, or another node is now responsible
 * for them. */
static void pass_sentence(const struct survey *s)
{
    struct discovery_watch *w = s->watch;
    size_t held = 0;
    LIST_FOREACH_SAFE (link, after, &s->service->suspects) {
        char text[REMARK_TEXT_MAX];
        struct suspect *suspect = CONTAINER_OF(link, struct suspect, link);
        bool holds = suspect->met && flap_is_held(&suspect->flap, &w->cfg, s->now) &&
                     flap_may_hold(held, s->serving);
        bool ejects = suspect->met && suspect->ejected != DISCOVERY_NOT_EJECTED && s->serving > 0;
        held += holds ? 1 : 0;
        remark_on(w, s->service, suspect, true, holds ? why_held(w, suspect, text) : NULL);
        remark_on(w, s->service, suspect, false, ejects ? why_ejected(suspect) : NULL);
        if (suspect->met) {
            suspect->met = false;
        } else {
            drop_suspect(w, suspect);
        }
    }
}

/* Finds or creates the tracking state of a service. Returns NULL if no state exists and this node
 * is not responsible for the service. */
static struct watched *watched_of(struct discovery_watch *w, struct bytes key)
{
    uint64_t hash = hash_bytes(w->discovery->seed, key);
    struct map_node *node = map_find(&w->services, hash, watched_has_key, &key);
    if (node != NULL || key.len == 0 || !watches_over(w, key)) {
        return node != NULL ? CONTAINER_OF(node, struct watched, by_key) : NULL;
    }
    struct watched *service = mem_alloc(sizeof(*service) + key.len);
    service->len = key.len;
    memcpy(service->key, key.data, key.len);
    list_init(&service->due);
    list_init(&service->suspects);
    map_insert(&w->services, &service->by_key, hash);
    return service;
}

static void queue_for_survey(struct discovery_watch *w, struct watched *service)
{
    if (!list_linked(&service->due)) {
        list_push_back(&w->due, &service->due);
    }
}

static enum err queue_service(void *context, const struct registry_service *service)
{
    struct watched *watched = watched_of(context, service->key);
    if (watched != NULL) {
        queue_for_survey(context, watched);
    }
    return ERR_OK;
}

/* Examines the instances that have changed. As long as no instance of a service is flapping or
 * ejected, the rest of the service need not be scanned. */
static enum err survey_instance_keys(struct survey *s)
{
    struct discovery_watch *w = s->watch;
    struct list due;
    list_init(&due);
    enum err err = catalog_watch_take(&w->catalog_watch, &due)
                       ? registry_services(s->txn, queue_service, w)
                       : ERR_OK;
    for (struct list *link = due.next; link != &due && err == ERR_OK; link = link->next) {
        const struct catalog_instance_key *instance_key =
            &CONTAINER_OF(link, struct catalog_watch_due, link)->instance_key;
        s->service = watched_of(w, instance_key->service);
        s->accused = 0;
        if (s->service == NULL) {
            continue;
        }
        err = catalog_instance_key_visit(s->txn, instance_key, survey_instance, s);
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
        if (s->accused > 0 || s->service->accuses) {
            queue_for_survey(w, s->service);
        }
        drop_if_idle(w, s->service);
    }
    catalog_watch_drop(&due);
    return err;
}

static enum err survey_due(void *context, struct table_txn *txn)
{
    struct discovery_watch *w = context;
    struct survey s = {.watch = w, .txn = txn, .now = loop_now(w->discovery->loop)};
    enum err err = survey_instance_keys(&s);
    s.is_whole = true;
    LIST_FOREACH_SAFE (link, after, &w->due) {
        s.service = CONTAINER_OF(link, struct watched, due);
        s.accused = 0;
        const struct bytes key = bytes_of(s.service->key, s.service->len);
        if (err == ERR_OK && watches_over(w, key)) {
            err = registry_service_instances(txn, key, false, survey_instance, &s);
        }
        if (err == ERR_OK && s.accused > 0) {
            err = survey_serving(&s);
        }
        if (err != ERR_OK) {
            break;
        }
        pass_sentence(&s);
        s.service->accuses = s.accused > 0;
        list_remove(link);
        drop_if_idle(w, s.service);
    }
    w->rest_until = s.now + s.met * PAUSE_PER_INSTANCE;
    return err;
}

static void on_survey(struct loop_timer *timer)
{
    struct discovery_watch *w = CONTAINER_OF(timer, struct discovery_watch, timer);
    enum err err = node_peek(w->discovery->edge, CATALOG_GROUP, survey_due, w);
    (void)err; /* Unprocessed services stay due, and system checks expire automatically. */
}

static void survey_soon(struct discovery_watch *w)
{
    if (!loop_timer_is_set(&w->timer)) {
        loop_timer_set(w->discovery->loop, &w->timer, w->rest_until, on_survey);
    }
}

static void make_due(struct discovery_watch *w, struct watched *service)
{
    queue_for_survey(w, service);
    survey_soon(w);
}

static void on_watched_change(struct catalog_watch *catalog_watch)
{
    survey_soon(CONTAINER_OF(catalog_watch, struct discovery_watch, catalog_watch));
}

static void on_ejection(struct discovery_ejections *ejections, struct bytes service_key)
{
    struct discovery_watch *w = CONTAINER_OF(ejections, struct discovery_watch, ejections);
    struct watched *service = watched_of(w, service_key);
    if (service != NULL) {
        make_due(w, service);
    }
}

/* ---- work done every second ------------------------------------------------------------------ */

static enum err read_damping(void *context, struct table_txn *strong)
{
    struct discovery_watch *w = context;
    uint64_t falls = 0;
    uint64_t window_ms = 0;
    uint64_t hold_ms = 0;
    uint64_t tells = 0;
    TRY(setting_u64(strong, SETTING_FLAP_FAILURES, &falls));
    TRY(setting_u64(strong, SETTING_FLAP_WINDOW_MS, &window_ms));
    TRY(setting_u64(strong, SETTING_FLAP_HOLD_MS, &hold_ms));
    TRY(setting_u64(strong, SETTING_SHOW_EJECTED, &tells));
    /* Binaries of feature level 1 would not show the system checks. */
    if (node_level(w->discovery->node) > LEVEL_FIRST) {
        w->cfg = (struct flap_cfg){(uint32_t)falls, CLK_MS(window_ms), CLK_MS(hold_ms)};
        w->tells_ejected = tells != 0;
    }
    return ERR_OK;
}

static enum err count_alive(void *context, const struct member *member)
{
    struct discovery_watch *w = context;
    if (member->state == MEMBER_ALIVE && w->alive_count < MEMBER_COUNT_MAX) {
        w->alive[w->alive_count++] = member->node;
        w->ejections.gateways += member->gateway_address.len > 0 ? 1 : 0;
    }
    return ERR_OK;
}

static enum err read_alive(void *context, struct table_txn *catalog)
{
    struct discovery_watch *w = context;
    w->alive_count = 0;
    w->ejections.gateways = 0;
    return member_each(catalog, count_alive, w);
}

static void review_service(struct discovery_watch *w, struct watched *service, bool closing)
{
    clk_ns now = loop_now(w->discovery->loop);
    LIST_FOREACH_ENTRY_SAFE (struct suspect, suspect, &service->suspects, link) {
        if (!closing &&
            (suspect->said_held || suspect->said_ejected || is_accused(w, suspect, now))) {
            make_due(w, service);
        } else if (closing || flap_is_calm(&suspect->flap, &w->cfg, now)) {
            drop_suspect(w, suspect);
        }
    }
    if (closing && list_linked(&service->due)) {
        list_remove(&service->due);
    }
    drop_if_idle(w, service);
}

static void review_services(struct discovery_watch *w, bool closing)
{
    struct map_node *next = map_next(&w->services, NULL);
    while (next != NULL) {
        struct watched *service = CONTAINER_OF(next, struct watched, by_key);
        next = map_next(&w->services, next);
        review_service(w, service, closing);
    }
}

void discovery_watch_tick(struct discovery *d)
{
    struct discovery_watch *w = d->watch;
    enum err err = node_peek(d->edge, 0, read_damping, w);
    if (err == ERR_OK) {
        err = node_peek(d->edge, CATALOG_GROUP, read_alive, w);
    }
    discovery_ejections_forget(&w->ejections);
    if (err == ERR_OK && w->tells_ejected) {
        discovery_ejections_hear(&w->ejections, d->edge);
    }
    review_services(w, false);
}

/* ---- start and stop -------------------------------------------------------------------------- */

void discovery_watch_open(struct discovery *d)
{
    struct discovery_watch *w = mem_alloc(sizeof(*w));
    d->watch = w;
    w->discovery = d;
    w->ejections.seed = d->seed;
    w->ejections.found = on_ejection;
    w->catalog_watch.due = on_watched_change;
    list_init(&w->due);
    /* The controller thread stays far below the limit on watches. */
    CHECK_OK(catalog_watch_open(&w->catalog_watch, d->edge));
}

void discovery_watch_close(struct discovery *d)
{
    struct discovery_watch *w = d->watch;
    loop_timer_cancel(d->loop, &w->timer);
    catalog_watch_close(&w->catalog_watch);
    review_services(w, true);
    discovery_ejections_forget(&w->ejections);
    map_done(&w->services);
    map_done(&w->suspects);
    mem_free(w);
}
