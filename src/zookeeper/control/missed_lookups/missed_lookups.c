/* Remembers the services for which ZooKeeper clients recently found no znodes, and compares them
 * with the catalog. */
#include "missed_lookups/missed_lookups.h"

#include "catalog/catalog.h"
#include "catalog/catalog_with_state.h"
#include "controller/controller.h"
#include "lanes/lanes.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "problem_monitor/problem_monitor.h"
#include "setting/setting.h"

/* A client with a watch reads only once, so a lookup counts long after it was made. */
#define LOOKUP_VALID_FOR CLK_S(3600)

enum {
    LOOKUPS_MAX = 256 /* a further name replaces the oldest */
};

struct missed_lookups {
    struct controller controller;
    struct lanes_handler handler;
    struct problem_source source;

    struct missed_lookup {
        clk_ns valid_until;
        size_t len;
        uint8_t service[REGISTRY_NAME_MAX];
    } at[LOOKUPS_MAX];
};

void missed_lookups_note(struct node_edge *edge, struct bytes service)
{
    const struct lanes_node_thread_address controller_thread = {
        node_config(node_edge_node(edge))->id, LANES_CONTROLLER_THREAD};
    enum err err = lanes_send(node_lanes(edge), controller_thread, LANES_MISSED_LOOKUP, service);
    (void)err; /* the client's next lookup is noted again */
}

static void on_missed_lookup(struct lanes_handler *handler, struct lanes_node_thread_address from,
                             struct bytes service)
{
    struct missed_lookups *lookups = CONTAINER_OF(handler, struct missed_lookups, handler);
    struct missed_lookup *slot = lookups->at;
    (void)from;
    if (service.len == 0 || service.len > REGISTRY_NAME_MAX) {
        return;
    }
    for (struct missed_lookup *other = lookups->at; other < lookups->at + LOOKUPS_MAX; other++) {
        if (bytes_eq_nocase(bytes_of(other->service, other->len), service)) {
            slot = other;
            break;
        }
        slot = other->valid_until < slot->valid_until ? other : slot;
    }
    slot->valid_until = loop_now(lookups->controller.loop) + LOOKUP_VALID_FOR;
    slot->len = service.len;
    bytes_copy(slot->service, service);
}

/* Counts the instances that the mirror would show. Returns ERR_EXISTS at an instance that has its
 * own znode. */
static enum err count_unmirrored(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    uint64_t *count = context;
    *count += status != REGISTRY_CRITICAL && instance->port != 0;
    return instance->origin == REGISTRY_ORIGIN_ZOOKEEPER ? ERR_EXISTS : ERR_OK;
}

/* Reads the root at which ZooKeeper clients discover services. The result is empty if there is no
 * such root, or if the mirror already writes there. */
static enum err read_unmirrored_root(struct table_txn *txn, struct bytes *ret_root)
{
    static const enum setting_id MIRRORS[] = {SETTING_MIRROR_SPRING, SETTING_MIRROR_DUBBO,
                                              SETTING_MIRROR_PLAIN};
    struct bytes root;
    TRY(setting_path(txn, SETTING_INSTANCES_ROOT, &root));
    for (size_t i = 0; i < COUNT_OF(MIRRORS); i++) {
        struct bytes mirror;
        TRY(setting_path(txn, MIRRORS[i], &mirror));
        root.len = bytes_eq(mirror, root) ? 0 : root.len;
    }
    *ret_root = root;
    return ERR_OK;
}

struct lookup_scan {
    struct missed_lookups *lookups;
    struct problem_list *found;
};

static enum err add_unmirrored_services(void *context, const struct node_snapshot *replicated,
                                        const struct node_snapshot *catalog)
{
    const struct lookup_scan *scan = context;
    struct bytes root;
    TRY(read_unmirrored_root(replicated->txn, &root));
    for (size_t i = 0; i < LOOKUPS_MAX && root.len > 0; i++) {
        struct missed_lookup *lookup = &scan->lookups->at[i];
        if (lookup->valid_until <= loop_now(scan->lookups->controller.loop)) {
            continue;
        }
        uint64_t count = 0;
        const struct catalog_ask query = {.service = bytes_of(lookup->service, lookup->len),
                                          .by = REGISTRY_ORIGIN_ZOOKEEPER,
                                          .visit = count_unmirrored,
                                          .context = &count};
        enum err err = catalog_instances(catalog->txn, &query);
        TRY(err_ignore(err, ERR_EXISTS));
        if (err == ERR_EXISTS) {
            lookup->valid_until = 0; /* the clients have what they were waiting for */
        } else if (count > 0) {
            problem_add(scan->found,
                        &(struct problem){.code = PROBLEM_MIRROR_OFF,
                                          .subject = query.service,
                                          .params = {PROBLEM_NUMBER("instances", count),
                                                     PROBLEM_BYTES("root", root)}});
        }
    }
    return ERR_OK;
}

static enum err collect_problems(struct problem_source *source, struct problem_list *found)
{
    struct lookup_scan scan = {CONTAINER_OF(source, struct missed_lookups, source), found};
    return catalog_read_with_raft_state(scan.lookups->controller.edge, add_unmirrored_services,
                                        &scan);
}

static void open_controller(struct controller *controller)
{
    struct missed_lookups *lookups = CONTAINER_OF(controller, struct missed_lookups, controller);
    lookups->handler.message = on_missed_lookup;
    lookups->source =
        (struct problem_source){.name = "ZooKeeper lookups", .collect = collect_problems};
    lanes_set_handler(node_lanes(controller->edge), LANES_MISSED_LOOKUP, &lookups->handler);
    problem_source_register(controller->node, &lookups->source);
}

static void close_controller(struct controller *controller)
{
    struct missed_lookups *lookups = CONTAINER_OF(controller, struct missed_lookups, controller);
    problem_source_remove(controller->node, &lookups->source);
    lanes_set_handler(node_lanes(controller->edge), LANES_MISSED_LOOKUP, NULL);
    controller_end(controller);
}

enum err missed_lookups_start(struct node *node, struct missed_lookups **ret_lookups)
{
    static const struct controller_kind KIND = {.open = open_controller, .close = close_controller};
    struct missed_lookups *lookups = mem_alloc(sizeof(*lookups));
    TRY(controller_start(&lookups->controller, node, &KIND));
    *ret_lookups = lookups;
    return ERR_OK;
}

void missed_lookups_stop(struct missed_lookups *lookups, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&lookups->controller, on_stopped, self);
}
