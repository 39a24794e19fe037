/* Renders the node's metrics as Prometheus text. Besides the metrics that modules have registered
 * (metrics.h), it reports status values for Raft, members, services and memory. */
#include "metrics_export/metrics_export.h"

#include "loop/inflow.h"
#include "mem/mem.h"
#include "member/member.h"
#include "metrics/metrics.h"
#include "net/fd_share.h"
#include "process/machine.h"
#include "process/process.h"
#include "token_cache/token_cache_dependencies.h"

#include <stdio.h>

enum {
    LABELS_MAX = 1024
};

struct metrics_page {
    struct node_reading reading;
    struct node_edge *edge;
    struct buf *out;
    enum err err; /* the first failure */
};

/* ---- writing values -------------------------------------------------------------------------- */

static void write_metric_header(struct metrics_page *page, enum metric_id id)
{
    const struct metric_entry entry = metric_of(id);
    if (page->err == ERR_OK) {
        page->err = metrics_print_head(&entry, page->out);
    }
}

/* Writes one sample of a metric whose header write_metric_header has written. */
static void write_metric_sample(struct metrics_page *page, enum metric_id id, const char *labels,
                                uint64_t value)
{
    const struct metric_gauge gauge = {(int64_t)value};
    struct metric_entry entry = metric_of(id);
    entry.kind = METRIC_GAUGE; /* prints the value as a plain number */
    entry.labels = labels;
    entry.metric = &gauge;
    if (page->err == ERR_OK) {
        page->err = metrics_print_entry(&entry, page->out);
    }
}

static void write_metric(struct metrics_page *page, enum metric_id id, uint64_t value)
{
    write_metric_header(page, id);
    write_metric_sample(page, id, "", value);
}

static void write_seconds_metric(struct metrics_page *page, enum metric_id id, uint64_t ms)
{
    write_metric_header(page, id);
    if (page->err == ERR_OK) {
        page->err = buf_printf(page->out, "%s %llu.%03llu\n", metric_of(id).name,
                               (unsigned long long)(ms / 1000), (unsigned long long)(ms % 1000));
    }
}

/* ---- process, Raft and member metrics -------------------------------------------------------- */

static void write_process_metrics(struct metrics_page *page)
{
    struct process_usage usage;
    process_usage_get(&usage);
    write_seconds_metric(page, METRIC_NODE_START, usage.start_ms);
    write_seconds_metric(page, METRIC_NODE_CPU, usage.cpu_ms);
    write_metric(page, METRIC_NODE_MEMORY, usage.resident_bytes);
    write_metric(page, METRIC_NODE_MEMORY_OWN, usage.private_bytes);
}

static void write_machine_metrics(struct metrics_page *page)
{
    struct machine_resources machine;
    process_machine_resources("/", &machine);
    write_seconds_metric(page, METRIC_MACHINE_CPU, machine.cpu_ms);
    write_metric(page, METRIC_MACHINE_CORES, machine.processors);
    write_metric(page, METRIC_MACHINE_MEMORY_USED, machine.memory_used_bytes);
    write_metric(page, METRIC_MACHINE_MEMORY, machine.memory_bytes);
}

static void write_overload_metrics(struct metrics_page *page)
{
    struct fd_share_connection_stats shares[FD_SHARES_MAX];
    char labels[FD_SHARES_MAX][sizeof("listener=\"\"") + NET_ADDR_TEXT_MAX];
    size_t count = fd_shares_stats(shares);
    write_metric_header(page, METRIC_LISTENER_OPEN);
    for (size_t i = 0; i < count; i++) {
        (void)snprintf(labels[i], sizeof(labels[i]), "listener=\"%s\"", shares[i].name);
        write_metric_sample(page, METRIC_LISTENER_OPEN, labels[i], shares[i].open);
    }
    write_metric_header(page, METRIC_LISTENER_REJECTED);
    for (size_t i = 0; i < count; i++) {
        write_metric_sample(page, METRIC_LISTENER_REJECTED, labels[i], shares[i].rejected);
    }
    const struct inflow_partial_request_stats inflow = inflow_stats();
    write_metric(page, METRIC_UNFINISHED_BYTES, inflow.held_bytes);
    write_metric(page, METRIC_UNFINISHED_EVICTED, inflow.evicted);
}

static void write_raft_metrics(struct metrics_page *page, const struct node_status *status,
                               const struct node_snapshot *snapshot)
{
    const struct raft_view *meta = &status->meta;
    write_metric(page, METRIC_RAFT_LEADS, meta->role == RAFT_LEADER ? 1 : 0);
    write_metric(page, METRIC_RAFT_LEADER, meta->leader);
    write_metric(page, METRIC_RAFT_TERM, meta->term);
    write_metric(page, METRIC_RAFT_COMMIT, meta->commit);
    write_metric(page, METRIC_RAFT_APPLIED, status->applied);
    write_metric(page, METRIC_RAFT_LAG,
                 meta->commit > status->applied ? meta->commit - status->applied : 0);
    write_metric(page, METRIC_WAL_SYNCS, status->wal_syncs);
    write_metric(page, METRIC_WAL_BYTES, status->wal_bytes);
    if (snapshot->had_leader) {
        write_seconds_metric(page, METRIC_RAFT_CONTACT, snapshot->last_contact_ms);
    }
}

static enum err count_member_by_state(void *context, const struct member *member)
{
    uint32_t *counts = context;
    counts[member->state]++;
    return ERR_OK;
}

static void write_member_metrics(struct metrics_page *page, struct table_txn *txn)
{
    const struct node_cfg *cfg = node_config(node_edge_node(page->edge));
    uint32_t counts[MEMBER_LEFT + 1] = {0};
    char labels[LABELS_MAX];
    (void)snprintf(labels, sizeof(labels), "name=\"%s\",version=\"%s\"", cfg->name,
                   FLOTILLA_VERSION);
    write_metric_header(page, METRIC_NODE_INFO);
    write_metric_sample(page, METRIC_NODE_INFO, labels, 1);
    if (page->err == ERR_OK) {
        page->err = member_each(txn, count_member_by_state, counts);
    }
    write_metric_header(page, METRIC_MEMBERS);
    for (enum member_state state = MEMBER_ALIVE; state <= MEMBER_LEFT; state++) {
        (void)snprintf(labels, sizeof(labels), "state=\"%s\"", member_state_name(state));
        write_metric_sample(page, METRIC_MEMBERS, labels, counts[state]);
    }
}

/* ---- the complete metrics page --------------------------------------------------------------- */

static void write_replicated_state_metrics(struct node_reading *reading, enum err err,
                                           const struct node_snapshot *snapshot)
{
    struct metrics_page *page = CONTAINER_OF(reading, struct metrics_page, reading);
    if (err != ERR_OK || page->err != ERR_OK) {
        return; /* the other metrics are still useful */
    }
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(page->edge, status);
    write_raft_metrics(page, status, snapshot);
    mem_free(status);
    write_member_metrics(page, snapshot->txn);
}

static void write_service_metrics(struct node_reading *reading, enum err err,
                                  const struct node_snapshot *snapshot)
{
    struct metrics_page *page = CONTAINER_OF(reading, struct metrics_page, reading);
    if (err == ERR_OK && page->err == ERR_OK) {
        page->err = node_config(node_edge_node(page->edge))
                        ->catalog->print_metrics(snapshot->txn, page->out);
    }
}

enum err metrics_export_print(struct node_edge *edge, struct buf *to)
{
    struct metrics_page page = {.edge = edge, .out = to};
    struct node_call call = {.principal = BYTES_LITERAL("system:metrics")};
    page.reading.done = write_replicated_state_metrics;
    page.err = metrics_print(node_metrics(node_edge_node(edge)), page.out);
    if (page.err == ERR_OK) {
        page.err = dependencies_print(to, loop_now(node_edge_loop(edge)));
    }
    write_process_metrics(&page);
    write_machine_metrics(&page);
    write_overload_metrics(&page);
    /* A stale read invokes its callback before node_read returns. */
    enum err err = node_read(edge, &call, NODE_STALE, &page.reading);
    if (err == ERR_OK) {
        call.group = CATALOG_GROUP;
        page.reading.done = write_service_metrics;
        err = node_read(edge, &call, NODE_STALE, &page.reading);
    }
    (void)err; /* if the state cannot be read now, its metrics are omitted */
    return page.err;
}
