/* Chooses the instances that get a service's new connections. See backends.h. */
#include "backends/backends.h"

#include "registry/registry.h"
#include "text/text.h"
#include "text/url.h"

struct backend_search {
    const struct backend_query *query;
    bool has_stable_release;
    bool takes_starting; /* selects group 3 instead of group 2 */
    size_t found;
};

static enum err choose_instance(struct backend_search *search,
                                const struct backend_instance *instance)
{
    search->found++;
    return search->query->visit(search->query->context, instance);
}

/* Only deployed instances count. Anybody who may register an instance could otherwise open a
 * loopback port to containers. */
static enum err consider_registered(void *context, const struct registry_instance *registered,
                                    enum registry_status status)
{
    struct backend_instance instance = {
        .node = registered->node, .host = registered->address, .port = registered->port};
    struct registry_pair pair;
    if (registered->origin != REGISTRY_ORIGIN_FLEET || status == REGISTRY_CRITICAL) {
        return ERR_OK;
    }
    for (struct registry_list meta = registered->meta; registry_pair_next(&meta, &pair);) {
        instance.ports = bytes_eq_str(pair.key, BACKENDS_META_PORTS) ? pair.value : instance.ports;
    }
    return choose_instance(context, &instance);
}

static bool is_in_maintenance(struct table_txn *catalog, const struct fleet_row *row)
{
    char id[FLEET_ID_MAX];
    uint8_t check_id[REGISTRY_CHECK_ID_MAX];
    struct registry_check check;
    const struct bytes own = registry_named_id(
        REGISTRY_SERVICE_MAINTENANCE, fleet_instance_id(row->name, row->number, id), check_id);
    return registry_check_get(catalog, row->instance.node, own, &check) == ERR_OK ||
           registry_check_get(catalog, row->instance.node, REGISTRY_NODE_MAINTENANCE, &check) ==
               ERR_OK;
}

/* A hidden instance of the first release waits for its smoke test, which may need its peers. */
static bool is_in_wanted_group(const struct backend_search *search, uint32_t desired,
                               uint32_t state)
{
    if (!search->takes_starting) {
        return desired == FLEET_SERVING && state == FLEET_READY;
    }
    return (desired == FLEET_SERVING || (desired == FLEET_HIDDEN && !search->has_stable_release)) &&
           (state == FLEET_STARTING || state == FLEET_READY ||
            (state == FLEET_UNREADY && search->query->is_in_project));
}

/* Returns 0 if the report names no port. */
static uint16_t first_reported_port(const struct fleet_instance_report *report)
{
    struct bytes digits = bytes_of(report->ports.data, bytes_find(report->ports, ':'));
    uint64_t port = 0;
    if (digits.len == 0) {
        digits = report->address;
        while (bytes_find(digits, ':') < digits.len) {
            digits = bytes_from(digits, bytes_find(digits, ':') + 1);
        }
    }
    return text_parse_u64(digits, &port) == ERR_OK && port <= UINT16_MAX ? (uint16_t)port : 0;
}

/* Below feature level 4, the report of a container lacks its ports. */
static bool may_be_container(struct table_txn *fleet, const struct fleet_row *row)
{
    struct fleet_row release;
    struct manifest manifest;
    struct arena arena;
    const char *why = NULL;
    manifest_arena_init(&arena);
    const bool is_process =
        fleet_get_row(fleet, FLEET_RELEASE, row->name, row->instance.release, &release) == ERR_OK &&
        manifest_load(release.release.manifest, &arena, &manifest, &why) == ERR_OK &&
        !manifest_is_container(&manifest);
    arena_done(&arena);
    return !is_process;
}

static enum err consider_reported(void *context, const struct fleet_row *row)
{
    struct backend_search *search = context;
    const struct backend_query *query = search->query;
    struct fleet_row reported;
    const enum err err =
        fleet_get_row(query->fleet, FLEET_REPORT, row->name, row->number, &reported);
    if (err != ERR_OK || row->instance.role != FLEET_SERVER ||
        !is_in_wanted_group(search, row->instance.desired, reported.report.state)) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    const struct backend_instance instance = {.node = row->instance.node,
                                              .host = text_host_of(reported.report.address),
                                              .port = first_reported_port(&reported.report),
                                              .ports = reported.report.ports};
    if (instance.port == 0 || is_in_maintenance(query->catalog, row) ||
        (instance.ports.len == 0 && may_be_container(query->fleet, row))) {
        return ERR_OK;
    }
    return choose_instance(search, &instance);
}

enum err backends_choose(const struct backend_query *query)
{
    struct backend_search search = {.query = query};
    struct fleet_row row;
    TRY(registry_service_instances(query->catalog, query->service, false, consider_registered,
                                   &search));
    if (search.found == 0) {
        TRY(fleet_each_row(query->fleet, FLEET_INSTANCE, query->service, consider_reported,
                           &search));
    }
    if (search.found > 0) {
        return ERR_OK;
    }
    search.takes_starting = true;
    search.has_stable_release =
        fleet_get_row(query->fleet, FLEET_DEPLOYMENT, query->service, 0, &row) == ERR_OK &&
        row.deployment.stable != 0;
    return fleet_each_row(query->fleet, FLEET_INSTANCE, query->service, consider_reported, &search);
}
