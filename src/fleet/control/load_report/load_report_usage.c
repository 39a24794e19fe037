/* Exchanges, looks up and prints the usage of nodes and instances. See load_report_usage.h. */
#include "load_report/load_report_usage.h"

#include "clk/clk_now.h"
#include "level/level.h"
#include "load_report/load_report_priv.h"
#include "mutex/mutex.h"
#include "process/machine.h"

#include <inttypes.h>
#include <stdlib.h>

enum {
    USAGE_KEPT_US = 3 * LOAD_REPORT_USAGE_ROUNDS * 1000000,
    USAGE_INSTANCES_MAX = 16384 /* of one node; further instances have no known usage */
};

static int compare_instance_usage(const void *a, const void *b)
{
    const struct instance_usage *one = a;
    const struct instance_usage *other = b;
    const int order = strcmp(one->service, other->service);
    return order != 0 ? order : (one->number > other->number) - (one->number < other->number);
}

/* ---- messages -------------------------------------------------------------------------------- */

static enum err read_instance_usages(struct reader *r, bool has_disk, struct buf *to)
{
    while (reader_left(r) > 0) {
        struct instance_usage usage = {.number = 0};
        const struct bytes service = read_blob(r, MANIFEST_NAME_MAX);
        usage.number = (uint32_t)read_varint(r);
        usage.release = (uint32_t)read_varint(r);
        usage.restarts = (uint32_t)read_varint(r);
        usage.cpu_ms = read_varint(r);
        usage.cpu = read_varint(r);
        usage.memory = read_varint(r);
        usage.disk = has_disk ? read_varint(r) : 0;
        if (!reader_ok(r) || service.len == 0) {
            return ERR_BAD_INPUT;
        }
        memcpy(usage.service, service.data, service.len);
        TRY(buf_append(to, bytes_of(&usage, sizeof(usage))));
    }
    return ERR_OK;
}

void load_report_usage_receive(struct load_report *reporter, raft_node_id from, bool has_disk,
                               struct reader *r)
{
    struct published_node_resource_usage usage = {.until_us = clk_uptime_us() + USAGE_KEPT_US};
    usage.machine.cpu = read_varint(r);
    usage.machine.cores = read_varint(r);
    usage.machine.memory = read_varint(r);
    usage.machine.memory_total = read_varint(r);
    buf_init(&usage.instances, USAGE_INSTANCES_MAX * sizeof(struct instance_usage));
    if (!reader_ok(r) || read_instance_usages(r, has_disk, &usage.instances) != ERR_OK) {
        buf_done(&usage.instances);
        return;
    }
    if (usage.instances.len > 0) {
        qsort(usage.instances.data, usage.instances.len / sizeof(struct instance_usage),
              sizeof(struct instance_usage), compare_instance_usage);
    }
    mutex_lock(&reporter->usage_lock);
    buf_done(&reporter->usage[from].instances);
    reporter->usage[from] = usage;
    mutex_unlock(&reporter->usage_lock);
}

/* The CPU use is the average since the previous call, or since boot for the first call. */
static void write_machine_usage(struct load_report *reporter, struct writer *w)
{
    struct machine_resources machine;
    process_machine_resources("/", &machine);
    const uint64_t now_ms = (uint64_t)clk_uptime_us() / 1000;
    const uint64_t busy_ms = machine.cpu_ms - min_u64(reporter->machine_cpu_ms, machine.cpu_ms);
    const uint64_t cpu = busy_ms * 1000 / max_u64(now_ms - reporter->machine_measured_ms, 1);
    reporter->machine_cpu_ms = machine.cpu_ms;
    reporter->machine_measured_ms = now_ms;
    write_varint(w, min_u64(cpu, machine.processors * 1000));
    write_varint(w, machine.processors);
    write_varint(w, machine.memory_used_bytes);
    write_varint(w, machine.memory_bytes);
}

void load_report_usage_publish(struct load_report *reporter, const struct instance_usage *instances,
                               size_t count)
{
    struct controller_live_nodes live_nodes;
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    const bool has_disk = node_level(reporter->controller.node) >= LEVEL_FOURTH;
    write_u8(&w, has_disk ? LOAD_REPORT_USAGE_DISK : LOAD_REPORT_USAGE);
    write_machine_usage(reporter, &w);
    for (size_t i = 0; i < min_u64(count, USAGE_INSTANCES_MAX); i++) {
        write_blob(&w, bytes_of_str(instances[i].service));
        write_varint(&w, instances[i].number);
        write_varint(&w, instances[i].release);
        write_varint(&w, instances[i].restarts);
        write_varint(&w, instances[i].cpu_ms);
        write_varint(&w, instances[i].cpu);
        write_varint(&w, instances[i].memory);
        if (has_disk) {
            write_varint(&w, instances[i].disk);
        }
    }
    controller_live_nodes_get(&reporter->controller, &live_nodes);
    for (size_t i = 0; i < live_nodes.count; i++) {
        if (live_nodes.ids[i] == live_nodes.self ||
            node_level(reporter->controller.node) >= LEVEL_THIRD) {
            load_report_send_message(reporter, live_nodes.ids[i], &w);
        }
    }
    buf_done(&body);
}

void load_report_usage_close(struct load_report *reporter)
{
    mutex_lock(&reporter->usage_lock);
    for (size_t i = 0; i < COUNT_OF(reporter->usage); i++) {
        buf_done(&reporter->usage[i].instances);
        reporter->usage[i].until_us = 0;
    }
    mutex_unlock(&reporter->usage_lock);
}

/* ---- lookup ---------------------------------------------------------------------------------- */

/* Returns NULL if the node's usage is unknown. The caller holds the lock. */
static const struct published_node_resource_usage *
find_node_usage(const struct load_report *reporter, raft_node_id node)
{
    const bool is_known = node <= NODE_ID_MAX && clk_uptime_us() < reporter->usage[node].until_us;
    return is_known ? &reporter->usage[node] : NULL;
}

bool load_report_usage_of_node(struct load_report *reporter, raft_node_id node,
                               struct machine_usage *ret_usage)
{
    if (reporter == NULL) {
        return false;
    }
    mutex_lock(&reporter->usage_lock);
    const struct published_node_resource_usage *usage = find_node_usage(reporter, node);
    if (usage != NULL) {
        *ret_usage = usage->machine;
    }
    mutex_unlock(&reporter->usage_lock);
    return usage != NULL;
}

bool load_report_usage_of_instance(struct load_report *reporter, raft_node_id node,
                                   struct bytes service, uint32_t number,
                                   struct instance_usage *ret_usage)
{
    struct instance_usage key = {.number = number};
    const struct instance_usage *found = NULL;
    if (reporter == NULL || service.len > MANIFEST_NAME_MAX) {
        return false;
    }
    memcpy(key.service, service.data, service.len);
    mutex_lock(&reporter->usage_lock);
    const struct published_node_resource_usage *usage = find_node_usage(reporter, node);
    if (usage != NULL && usage->instances.len > 0) {
        found = bsearch(&key, usage->instances.data, usage->instances.len / sizeof(key),
                        sizeof(key), compare_instance_usage);
    }
    if (found != NULL) {
        *ret_usage = *found;
    }
    mutex_unlock(&reporter->usage_lock);
    return found != NULL;
}

/* ---- metrics --------------------------------------------------------------------------------- */

static enum err print_metric_for_each_instance(const struct buf *instances, enum metric_id id,
                                               struct buf *to)
{
    const struct metric_entry entry = metric_of(id);
    const struct instance_usage *all = (const void *)instances->data;
    TRY(metrics_print_head(&entry, to));
    for (size_t i = 0; i < instances->len / sizeof(*all); i++) {
        const struct instance_usage *it = &all[i];
        char text[FLEET_ID_MAX];
        const struct bytes name = fleet_instance_id(bytes_of_str(it->service), it->number, text);
        TRY(buf_printf(to, "%s{service=\"%s\",id=\"%.*s\",release=\"%u\"} ", entry.name,
                       it->service, BYTES_PRINT(name), it->release));
        if (id == METRIC_INSTANCE_CPU) {
            TRY(buf_printf(to, "%" PRIu64 ".%03" PRIu64 "\n", it->cpu_ms / 1000,
                           it->cpu_ms % 1000));
        } else {
            const uint64_t value = id == METRIC_INSTANCE_MEMORY ? it->memory
                                   : id == METRIC_INSTANCE_DISK ? it->disk
                                                                : it->restarts;
            TRY(buf_printf(to, "%" PRIu64 "\n", value));
        }
    }
    return ERR_OK;
}

static enum err print_usage_metrics(struct metrics_source *source, struct buf *to)
{
    static const enum metric_id IDS[] = {METRIC_INSTANCE_CPU, METRIC_INSTANCE_MEMORY,
                                         METRIC_INSTANCE_DISK, METRIC_INSTANCE_RESTARTS};
    struct load_report *reporter = CONTAINER_OF(source, struct load_report, usage_metrics);
    enum err err = ERR_OK;
    mutex_lock(&reporter->usage_lock);
    const struct published_node_resource_usage *usage =
        find_node_usage(reporter, node_config(reporter->controller.node)->id);
    const bool has_instances = usage != NULL && usage->instances.len > 0;
    for (size_t i = 0; has_instances && err == ERR_OK && i < COUNT_OF(IDS); i++) {
        err = print_metric_for_each_instance(&usage->instances, IDS[i], to);
    }
    mutex_unlock(&reporter->usage_lock);
    return err;
}

void load_report_register_usage_metrics(struct load_report *reporter, struct metrics_set *set)
{
    reporter->usage_metrics.print = print_usage_metrics;
    metrics_add_source(set, &reporter->usage_metrics);
}
