/* Writes a search's warnings about members that did not respond, evicted data, and limits that were
 * reached. */
#include "logstore_controller/logstore_controller_evictions.h"
#include "search/search_priv.h"
#include "text/text.h"

#include <assert.h>
#include <stdio.h>

enum {
    WARNING_BYTES_MAX = 384
};

static_assert(READ_PLAN_HOLDERS_MAX + 5 <= SEARCH_WARNINGS_MAX,
              "members, voters, loss, eviction, time and memory");

/* Adds a warning to the result, marks the result as partial, and returns a buffer of
 * WARNING_BYTES_MAX bytes for the warning's text. */
static char *add_result_warning(struct search_coordinator_state *run)
{
    struct search_result *result = &run->result;
    if (run->warnings == NULL) {
        run->warnings = mem_alloc_array(SEARCH_WARNINGS_MAX, WARNING_BYTES_MAX);
    }
    char *text = run->warnings + result->warning_count * WARNING_BYTES_MAX;
    result->warnings[result->warning_count++] = text;
    result->is_partial = true;
    return text;
}

static const char *describe_failure(enum err failure)
{
    return failure == ERR_CLOSED    ? "is not connected"
           : failure == ERR_TIMEOUT ? "is not responding"
                                    : "sent an invalid response";
}

/* If this node is in a minority, the last reports of the other members prove nothing, because
 * those members probably continue to accept data. */
static void warn_if_member_data_is_missing(struct search_coordinator_state *run,
                                           const struct queried_member *holder,
                                           const struct logstore_query_scope *scope,
                                           bool is_in_minority)
{
    if (holder->failure != ERR_OK &&
        (is_in_minority || holder->failure == ERR_MISMATCH ||
         logstore_controller_may_lack_data_of(run->searches->logs, holder->node, scope))) {
        (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                       "node %s %s: replicas on other nodes were read, but %s stored only on that "
                       "node are missing; see flotilla status",
                       search_get_node_name(run->searches->controller.edge, holder->node).text,
                       describe_failure(holder->failure),
                       run->request.dialect == QL_DIALECT_PROMQL ? "samples" : "log entries");
    } else if (holder->has_damage && !run->must_be_complete) {
        (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                       "node %s has a corrupt or unreadable log file: replicas on other nodes were "
                       "read, but log entries may be missing; see flotilla status",
                       search_get_node_name(run->searches->controller.edge, holder->node).text);
    }
}

/* A member that is cut off still accepts data, and looks like one that has crashed. The result is
 * not partial, so that one failed node does not block releases and alerts (ADR 0167). */
static void warn_of_possible_partition(struct search_coordinator_state *run)
{
    for (uint8_t i = 0; i < run->members.count; i++) {
        const struct queried_member *holder = &run->members.holders[i];
        if (holder->failure != ERR_OK) {
            (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                           "node %s %s: replicas on other nodes were read, but if it is still "
                           "running, the data that it accepts now is missing; see flotilla status",
                           search_get_node_name(run->searches->controller.edge, holder->node).text,
                           describe_failure(holder->failure));
        }
    }
    run->result.is_partial = false;
}

/* `from` and `to` are the time range of the data that the search needs. */
static void warn_about_members_and_quorum(struct search_coordinator_state *run, int64_t from,
                                          int64_t to)
{
    const struct queried_members *members = &run->members;
    struct logstore_query_scope scope = {
        .from = from, .to = to, .only_samples = run->series != NULL};
    uint32_t there = members->old_voters_there;
    for (uint8_t i = 0; i < members->count; i++) {
        const struct queried_member *holder = &members->holders[i];
        scope.has_responded[holder->node] = holder->failure == ERR_OK;
        there += holder->votes && holder->failure == ERR_OK ? 1 : 0;
    }
    for (uint8_t i = 0; i < members->count; i++) {
        warn_if_member_data_is_missing(run, &members->holders[i], &scope,
                                       2 * there < members->voters);
    }
    if (members->voters > 0 && 2 * there <= members->voters) {
        (void)snprintf(
            add_result_warning(run), WARNING_BYTES_MAX,
            "this node cannot reach a quorum (%u of %u voters respond): logs are still accepted "
            "and queried, but both replicas of some entries may be on unreachable nodes",
            there, members->voters);
        /* A lost quorum alone does not make the result partial, because the missing voters may be
         * at feature level 1 and store no logs. */
        run->result.is_partial = run->result.warning_count > 1;
    }
    if (!run->result.is_partial) {
        warn_of_possible_partition(run);
    }
}

/* Deleting a corrupt file is how an operator gets metric queries, and so alerts and releases, to
 * work again. Their results therefore have the warning, but are not partial. */
static void warn_about_deleted_files(struct search_coordinator_state *run, enum news_topic topic,
                                     struct logstore_time_range times)
{
    struct node_edge *edge = run->searches->controller.edge;
    struct logstore_time_range lost;
    const raft_node_id node = lost_ranges_find(edge, topic, times, &lost);
    if (node == 0) {
        return;
    }
    struct search_result *result = &run->result;
    const bool was_partial = result->is_partial;
    char from[25];
    char to[25];
    text_utc((uint64_t)lost.oldest / CLK_MS(1), from);
    text_utc((uint64_t)lost.newest / CLK_MS(1), to);
    (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                   "a file is missing or corrupt on node %s, and no complete replica was found: "
                   "data from %s to %s may be missing",
                   search_get_node_name(edge, node).text,
                   lost.oldest > 0 ? from : "an unknown time", to);
    if (run->must_be_complete) {
        result->is_partial = was_partial;
    } else { /* Callers quote the first warning as the cause of a partial result. */
        const char *first = result->warnings[0];
        result->warnings[0] = result->warnings[result->warning_count - 1];
        result->warnings[result->warning_count - 1] = first;
    }
}

/* Finds the newest eviction of data that a query selects. */
struct eviction_search {
    const struct prepared_query *query;
    struct logql_pipeline *pipeline;      /* of the selector that is being compared */
    const struct ql_log_query *selection; /* from which `pipeline` is created on demand, or NULL */
    struct reported_eviction newest;      /* `node` is 0 if there is none */
    uint8_t labels[SENDER_LABELS_BYTES_MAX];
    bool has_other_senders;
};

static void track_newest_matching_eviction(void *context, const struct reported_eviction *eviction)
{
    struct eviction_search *self = context;
    struct err_note ignored;
    if (eviction->until < self->query->times.from ||
        eviction->labels.len > SENDER_LABELS_BYTES_MAX ||
        (self->pipeline == NULL && logql_pipeline_new(self->selection, LOGQL_PIPELINE_COUNT, NULL,
                                                      &self->pipeline, &ignored) != ERR_OK) ||
        (!bytes_eq(eviction->labels, SENDER_ALL) &&
         !logql_pipeline_selects_sender(self->pipeline, eviction->labels))) {
        return;
    }
    const bool is_first = self->newest.node == 0;
    self->has_other_senders |=
        !is_first && sender_id(eviction->labels) != sender_id(self->newest.labels);
    if (is_first || eviction->until > self->newest.until) {
        bytes_copy(self->labels, eviction->labels);
        self->newest = *eviction;
        self->newest.labels.data = self->labels;
    }
}

/* Like the end of the retention period, an eviction does not make the result partial. */
static void warn_about_eviction(struct search_coordinator_state *run)
{
    struct node_edge *edge = run->searches->controller.edge;
    struct eviction_search search = {.query = merger_query(run->merger)};
    const struct metric_eval_range_selector *leaf = NULL;
    if (search.query->kind == QUERY_LINES) {
        search.pipeline = search.query->pipelines[0];
        evictions_each(edge, track_newest_matching_eviction, &search);
    }
    for (size_t i = 0; search.query->kind == QUERY_SERIES &&
                       (leaf = metric_eval_get_leaf(search.query->evaluation, i)) != NULL;
         i++) {
        search.selection = leaf->log;
        search.pipeline = NULL;
        evictions_each(edge, track_newest_matching_eviction, &search);
        logql_pipeline_free(search.pipeline);
    }
    if (search.newest.node == 0) {
        return;
    }
    const struct sender_service_and_data_type sender = sender_from_labels(search.newest.labels);
    const bool was_partial = run->result.is_partial;
    char until[25];
    text_utc((uint64_t)search.newest.until / CLK_MS(1), until);
    (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                   "%s of \"%.*s\"%s up to %s were evicted from node %s, whose log storage is full "
                   "and deletes the largest sender first: send less, or raise --logs-disk",
                   sender.signal, BYTES_PRINT(sender.name.value),
                   search.has_other_senders ? " and of other senders" : "", until,
                   search_get_node_name(edge, search.newest.node).text);
    run->result.is_partial = was_partial;
}

void search_run_add_warnings(struct search_coordinator_state *run)
{
    bool hit_memory_limit = run->result.is_partial || run->cut.by == ERR_FULL;
    run->result.is_truncated = hit_memory_limit || run->cut.by == ERR_TIMEOUT;
    run->result.is_partial = false;
    const struct search_time_range times = merger_query(run->merger)->times;
    warn_about_members_and_quorum(run, times.from, times.to);
    warn_about_deleted_files(run, BROADCAST_LOST_LOGS,
                             (struct logstore_time_range){times.from, times.to});
    warn_about_eviction(run);
    if (run->cut.by == ERR_TIMEOUT) {
        (void)snprintf(
            add_result_warning(run), WARNING_BYTES_MAX,
            "the query reached its time limit while waiting for node %s, so the result "
            "is partial, %s entries first: use a shorter time range, select fewer "
            "streams, or put a line filter (|= \"text\") before the parsers",
            search_get_node_name(run->searches->controller.edge, run->cut.waits_for).text,
            merger_query(run->merger)->backward ? "newest" : "oldest");
    }
    if (hit_memory_limit) {
        (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                       "the query reached its memory limit, so the result is partial, %s entries "
                       "first: use a shorter time range, a lower limit or a longer step, select "
                       "fewer streams, or aggregate with sum by (...)",
                       merger_query(run->merger)->backward ? "newest" : "oldest");
    }
}

void search_run_add_series_warnings(struct search_coordinator_state *run,
                                    const struct series_query_result *found)
{
    for (uint8_t i = 0; i < run->members.count; i++) {
        run->members.holders[i].failure = found->failures[i];
    }
    warn_about_members_and_quorum(run, found->from, found->to);
    warn_about_deleted_files(run, BROADCAST_LOST_METRICS,
                             (struct logstore_time_range){found->from, found->to});
    if (found->evicted_until == 0) {
        return;
    }
    const raft_node_id node = run->members.holders[found->evicting_member].node;
    const bool was_partial = run->result.is_partial;
    char until[25];
    text_utc((uint64_t)found->evicted_until / CLK_MS(1), until);
    (void)snprintf(add_result_warning(run), WARNING_BYTES_MAX,
                   "samples up to %s were evicted from node %s, whose metric storage is full: "
                   "send fewer series, or raise --metrics-disk or --logs-disk",
                   until, search_get_node_name(run->searches->controller.edge, node).text);
    run->result.is_partial = was_partial;
}
