/* Computes until when direct callers may call an instance that is stopping. */
#include "direct_callers/direct_callers.h"

#include "text/text.h"

#include <stdio.h>

/* A stop does not wait longer than this for the instance to leave the lists. */
#define UNLISTING_TIME CLK_S(30)

void direct_callers_init(struct direct_callers *callers, struct node_edge *edge,
                         struct bytes service, struct bytes id)
{
    *callers = (struct direct_callers){.edge = edge, .service = service, .id = id};
}

/* ---- the fleet table ------------------------------------------------------------------------- */

static enum err fail_if_wanted_server(void *context, const struct fleet_row *row)
{
    (void)context;
    const bool is_wanted =
        row->instance.role == FLEET_SERVER && row->instance.desired != FLEET_GONE;
    return is_wanted ? ERR_EXISTS : ERR_OK;
}

/* The leader stops the last instance of a running service only if the successor needs its volumes
 * or its capacity. A wait would then prolong the outage. */
static bool blocks_successor(const struct direct_callers *callers, struct table_txn *txn,
                             const struct fleet_rollout_state *deployment)
{
    struct fleet_row row;
    return deployment->count > 0 &&
           fleet_get_row(txn, FLEET_SERVICE, callers->service, 0, &row) == ERR_OK &&
           !row.service.stopped &&
           fleet_each_row(txn, FLEET_INSTANCE, callers->service, fail_if_wanted_server, NULL) ==
               ERR_OK;
}

void direct_callers_read_rows(struct direct_callers *callers, struct table_txn *txn,
                              const struct fleet_instance *instance,
                              const struct fleet_instance_report *report)
{
    struct fleet_row row;
    if (fleet_get_row(txn, FLEET_DEPLOYMENT, callers->service, 0, &row) != ERR_OK) {
        return;
    }
    callers->blocks_successor =
        instance->desired == FLEET_GONE && blocks_successor(callers, txn, &row.deployment);
    /* A restarted server may not know the reads that its predecessor was waiting for. */
    if (callers->listed_at == 0 && report != NULL && fleet_awaits_callers(report)) {
        callers->listed_at = loop_now(node_edge_loop(callers->edge));
        callers->resumed_until = callers->listed_at + LIST_READS_EUREKA_CACHE;
    }
}

/* ---- the wait -------------------------------------------------------------------------------- */

static bool has_fixed_delay(const struct instance_lifecycle *lifecycle)
{
    return lifecycle->manifest != NULL && lifecycle->manifest->stop.delay != CLK_NEVER;
}

static clk_ns end_of_calls(struct direct_callers *callers,
                           const struct instance_lifecycle *lifecycle)
{
    if (has_fixed_delay(lifecycle)) {
        const clk_ns delay = lifecycle->manifest->stop.delay;
        return delay > 0 ? callers->listed_at + delay : 0;
    }
    /* The lease of an exclusive instance is not renewed once the instance is to stop. */
    if (callers->blocks_successor ||
        (lifecycle->manifest != NULL && lifecycle->manifest->exclusive)) {
        return 0;
    }
    struct list_reads *reads = list_reads_of(node_edge_node(callers->edge));
    callers->expiry = (struct list_cache_expiry){callers->resumed_until, LIST_PROTOCOLS};
    list_reads_raise_expiry(reads, list_reads_key(callers->service), callers->listed_at,
                            &callers->expiry);
    return callers->expiry.at;
}

void direct_callers_update(struct direct_callers *callers, struct instance_lifecycle *lifecycle,
                           bool is_listed)
{
    const clk_ns now = loop_now(node_edge_loop(callers->edge));
    const bool is_stopping = lifecycle->desired == FLEET_GONE;
    if (is_listed || callers->is_listed) {
        callers->listed_at = is_stopping ? min_u64(now, lifecycle->gone_at + UNLISTING_TIME) : now;
    }
    callers->is_listed = is_listed;
    lifecycle->called_until =
        is_stopping && callers->listed_at != 0 ? end_of_calls(callers, lifecycle) : 0;
}

struct bytes direct_callers_describe_wait(const struct direct_callers *callers,
                                          const struct instance_lifecycle *lifecycle,
                                          char dest[DIRECT_CALLERS_TEXT_MAX])
{
    static const char *const CLIENTS[LIST_PROTOCOLS + 1] = {"Eureka", "Consul", "DNS", "ZooKeeper",
                                                            "discovery"};
    char time[TEXT_DURATION_MAX];
    const clk_ns wait =
        lifecycle->called_until - min_u64(lifecycle->called_until, callers->listed_at);
    text_duration((wait + CLK_S(1) - 1) / CLK_S(1) * 1000, time);
    if (has_fixed_delay(lifecycle)) {
        text_duration(lifecycle->manifest->stop.delay / CLK_MS(1), time);
        (void)snprintf(dest, DIRECT_CALLERS_TEXT_MAX, FLEET_AWAITS_CALLERS "stop.delay is %s",
                       time);
    } else {
        (void)snprintf(dest, DIRECT_CALLERS_TEXT_MAX,
                       FLEET_AWAITS_CALLERS "%s clients may keep the instance in their cached "
                                            "lists for %s (stop.delay sets this time)",
                       CLIENTS[callers->expiry.protocol], time);
    }
    return bytes_of_str(dest);
}
