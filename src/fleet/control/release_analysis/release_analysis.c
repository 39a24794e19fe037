/* Keeps the table of analyzed services, and passes the nodes' load reports to autoscaling and
 * canary analysis. */
#include "release_analysis/release_analysis.h"

#include "process/process.h"
#include "release_analysis/release_analysis_priv.h"

static bool advised_has_name(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct advised, node)->name,
                    *(const struct bytes *)key);
}

static struct advised *find_advised(const struct release_analysis *advice, struct bytes name)
{
    struct map_node *node =
        map_find(&advice->services, hash_bytes(advice->seed, name), advised_has_name, &name);
    return node != NULL ? CONTAINER_OF(node, struct advised, node) : NULL;
}

static void free_advised(struct advised *advised)
{
    release_analysis_count_end(advised);
    release_analysis_trial_end(advised);
    mem_free(advised->lately);
    mem_free(advised);
}

void advised_has_changed(struct advised *advised)
{
    const struct release_analysis_cfg *cfg = &advised->advice->cfg;
    cfg->changed(cfg->self, advised->name);
}

void release_analysis_give(struct release_analysis *advice, const struct rollout_subject *subject,
                           struct rollout_advice *ret_advice)
{
    struct advised *advised = find_advised(advice, subject->name);
    if (advised == NULL) {
        CHECK(subject->name.len <= MANIFEST_NAME_MAX);
        advised = mem_alloc(sizeof(*advised));
        advised->advice = advice;
        advised->name = bytes_of(memcpy(advised->name_data, subject->name.data, subject->name.len),
                                 subject->name.len);
        map_insert(&advice->services, &advised->node, hash_bytes(advice->seed, advised->name));
    }
    *ret_advice = (struct rollout_advice){0};
    release_analysis_count_give(advised, subject, ret_advice);
    release_analysis_trial_give(advised, subject, ret_advice);
}

void release_analysis_forget(struct release_analysis *advice, struct bytes name)
{
    struct advised *advised = find_advised(advice, name);
    if (advised != NULL) {
        map_remove(&advice->services, &advised->node);
        free_advised(advised);
    }
}

void release_analysis_tick(struct release_analysis *advice, bool is_whole)
{
    advice->is_whole = is_whole;
    MAP_FOREACH (node, &advice->services) {
        release_analysis_count_tick(CONTAINER_OF(node, struct advised, node));
        release_analysis_trial_tick(CONTAINER_OF(node, struct advised, node));
    }
    for (size_t node = 0; node <= NODE_ID_MAX; node++) {
        advice->spans[node] =
            release_analysis_span_tells(advice->spans[node]) ? 0 : advice->spans[node];
    }
    release_analysis_queries_take_turns(advice);
}

void release_analysis_take_backlog(struct release_analysis *advice, struct bytes name,
                                   const struct backlog_counts *backlog)
{
    struct advised *advised = find_advised(advice, name);
    if (advised != NULL) {
        release_analysis_count_backlog(advised, backlog);
    }
}

/* ---- load reports ---------------------------------------------------------------------------- */

static void on_advice_counts(struct load_report_listener *listener, raft_node_id node,
                             struct bytes service, uint32_t release, const struct counts *counts)
{
    struct advised *advised =
        find_advised(CONTAINER_OF(listener, struct release_analysis, listener), service);
    if (advised != NULL && node <= NODE_ID_MAX) {
        release_analysis_count_add(advised, node, &counts->load);
        release_analysis_trial_add(advised, release, &counts->answers);
    }
}

static void on_advice_wanted(struct load_report_listener *listener, struct bytes service)
{
    struct advised *advised =
        find_advised(CONTAINER_OF(listener, struct release_analysis, listener), service);
    if (advised != NULL) {
        release_analysis_count_wake(advised);
    }
}

static void on_advice_report(struct load_report_listener *listener, raft_node_id node, clk_ns span)
{
    struct release_analysis *advice = CONTAINER_OF(listener, struct release_analysis, listener);
    if (node <= NODE_ID_MAX) {
        advice->spans[node] += span;
    }
}

/* ---- creation and destruction ---------------------------------------------------------------- */

struct release_analysis *release_analysis_new(const struct release_analysis_cfg *cfg)
{
    struct release_analysis *advice = mem_alloc(sizeof(*advice));
    advice->cfg = *cfg;
    advice->listener = (struct load_report_listener){
        .counted = on_advice_counts, .wanted = on_advice_wanted, .reported = on_advice_report};
    list_init(&advice->queries);
    process_random(&advice->seed, sizeof(advice->seed));
    load_report_listen(cfg->gauges, &advice->listener);
    return advice;
}

void release_analysis_free(struct release_analysis *advice)
{
    if (advice == NULL) {
        return;
    }
    load_report_listen(advice->cfg.gauges, NULL);
    struct map_node *node = map_next(&advice->services, NULL);
    while (node != NULL) {
        struct map_node *next = map_next(&advice->services, node);
        free_advised(CONTAINER_OF(node, struct advised, node));
        node = next;
    }
    map_done(&advice->services);
    mem_free(advice);
}
