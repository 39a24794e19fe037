/* Runs the client agent's health checks. The servers list the checks of the agent's node, and the
 * prober runs them. Results that differ from the status on the servers are reported, one at a
 * time. */
#include "agent/agent_store.h"

#include "discovery/discovery.h"
#include "log/log.h"
#include "registry/registry_entry.h"

struct agent_check {
    struct list link;
    struct agent *agent;
    struct probe *probe;
    char *id;
    /* the check's create index, which changes if it is recreated; 0 if unknown */
    uint64_t create_index;
    bool may_run_script;
    enum registry_status server_status; /* last known status on the servers */
    enum registry_status probe_status;  /* result of the latest probe; 0 before the first result */
    struct buf output;
    bool output_is_new;
    clk_ns reported_at;
};

static void free_check(struct agent_check *check)
{
    list_remove(&check->link);
    probe_stop(check->probe);
    buf_done(&check->output);
    mem_free(check->id);
    mem_free(check);
}

static void free_all_checks(struct list *checks)
{
    while (!list_empty(checks)) {
        free_check(CONTAINER_OF(checks->next, struct agent_check, link));
    }
}

void agent_checks_stop(struct agent *agent)
{
    free_all_checks(&agent->checks);
}

/* ---- reports --------------------------------------------------------------------------------- */

static void report_next_check_result(struct agent *agent);

/* Handles the result of a status report. After a failed report, the next fetch of the checks
 * retrieves the status that the servers really have. */
static void on_report_response(struct agent_rpc *rpc, enum err err)
{
    struct agent *agent = CONTAINER_OF(rpc, struct agent, report.rpc);
    if (err != ERR_OK || rpc->fetch.status != 200) {
        agent->listing_etag[0] = '\0';
    }
    if (err == ERR_OK) {
        report_next_check_result(agent);
    }
}

static void report_next_check_result(struct agent *agent)
{
    clk_ns now = loop_now(agent->loop);
    if (agent_rpc_in_flight(&agent->report.rpc) || agent->stopping) {
        return;
    }
    LIST_FOREACH_ENTRY (struct agent_check, check, &agent->checks, link) {
        bool reports_output =
            check->output_is_new &&
            (check->reported_at == 0 ||
             now >= check->reported_at + discovery_output_pause(check->probe_status));
        if (check->probe_status != 0 &&
            (check->probe_status != check->server_status || reports_output)) {
            check->server_status = check->probe_status;
            check->output_is_new = false;
            check->reported_at = now;
            /* Force a full fetch, or a status that changed and changed back would look
             * unchanged. */
            agent->listing_etag[0] = '\0';
            agent_report_check_status(agent, &agent->report, bytes_of_str(check->id),
                                      check->probe_status, buf_bytes(&check->output),
                                      on_report_response);
            return;
        }
    }
}

static void on_probe_result(void *self, enum registry_status status, struct bytes output)
{
    struct agent_check *check = self;
    char text[REGISTRY_OUTPUT_MAX + 1];
    if (output.len > REGISTRY_OUTPUT_MAX) {
        output = registry_output_shorten(output, PROBER_OUTPUT_KEPT, text);
    }
    check->probe_status = status;
    agent_store_set_check_status(check->agent, bytes_of_str(check->id), status, output);
    check->output_is_new = check->output_is_new || !bytes_eq(output, buf_bytes(&check->output));
    buf_clear(&check->output);
    CHECK_OK(buf_append(&check->output, output));
    if (status != check->server_status || check->output_is_new) {
        report_next_check_result(check->agent);
    }
}

/* ---- tracking the list of checks ------------------------------------------------------------- */

/* Returns whether `row` is a script check that may run here. Regardless of what the servers send,
 * this machine's own settings must allow either all scripts or this exact command. */
static bool may_run_script_check(struct agent *agent, const struct registry_check *row)
{
    const struct agent_conf *conf = agent->conf;
    if (row->type != REGISTRY_CHECK_SCRIPT || conf->config.cluster.enable_script_checks ||
        !conf->local_scripts) {
        return row->type == REGISTRY_CHECK_SCRIPT && conf->config.cluster.enable_script_checks;
    }
    return agent_sync_defines_script(agent->syncer, row->def.args);
}

/* Adds the check `row` to the agent's list, reusing the matching running check from `before` if
 * possible. Checks arrive in the same order each time, so the match is usually the first entry of
 * `before`. */
static void start_or_reuse_check(struct agent *agent, struct list *before,
                                 const struct registry_check *row)
{
    struct agent_check *check = NULL;
    bool may_run_script = may_run_script_check(agent, row);
    for (struct list *link = before->next; link != before && check == NULL; link = link->next) {
        struct agent_check *old = CONTAINER_OF(link, struct agent_check, link);
        check = bytes_eq_str(row->id, old->id) ? old : NULL;
    }
    if (check != NULL && (check->create_index == row->create_index || row->create_index == 0) &&
        check->may_run_script == may_run_script && probe_is_like(check->probe, row)) {
        list_remove(&check->link);
        probe_adjust(check->probe, row);
    } else {
        check = mem_alloc(sizeof(*check));
        *check = (struct agent_check){.agent = agent,
                                      .id = mem_dup_bytes(row->id),
                                      .create_index = row->create_index,
                                      .may_run_script = may_run_script};
        buf_init(&check->output, REGISTRY_OUTPUT_MAX);
        const struct probe_cfg cfg = {.check = row,
                                      .may_run_script = may_run_script,
                                      .on_verdict = on_probe_result,
                                      .self = check};
        check->probe = probe_start(agent->prober, &cfg);
    }
    check->server_status = row->status;
    list_push_back(&agent->checks, &check->link);
}

static void move_checks_to_list(struct agent *agent, struct list *to)
{
    list_init(to);
    while (!list_empty(&agent->checks)) {
        list_move_to_tail(to, agent->checks.next);
    }
}

void agent_checks_start_from_store(struct agent *agent)
{
    struct list before;
    struct arena arena;
    move_checks_to_list(agent, &before);
    arena_init(&arena, 4096, AGENT_DECODED_MAX);
    AGENT_STORE_FOREACH (&agent->store, key, entry) {
        struct registry_check row;
        if (agent_key_is_check(key) && agent_entry_decode_check(entry, &arena, &row) &&
            prober_runs(row.type)) {
            start_or_reuse_check(agent, &before, &row);
        }
        arena_reset(&arena);
    }
    arena_done(&arena);
    free_all_checks(&before);
}

static enum err apply_check_listing(struct agent *agent, struct bytes answer)
{
    struct reader r = reader_of(answer);
    struct registry_check row;
    struct list before;
    bool all_of_files = true;
    for (struct bytes name; (name = read_blob(&r, reader_left(&r))).len > 0;) {
        all_of_files = all_of_files && agent_sync_has_definition(agent->syncer, name);
    }
    for (struct reader walk = r; reader_left(&walk) > 0 || !reader_ok(&walk);) {
        if (registry_entry_read_check(&walk, REGISTRY_OUTSIDE_FIRST, &row) != ERR_OK ||
            !reader_ok(&walk) || !prober_runs(row.type)) {
            return ERR_CORRUPT;
        }
    }
    agent->all_of_files = all_of_files && !agent->listing_due;
    move_checks_to_list(agent, &before);
    while (reader_left(&r) > 0 &&
           registry_entry_read_check(&r, REGISTRY_OUTSIDE_FIRST, &row) == ERR_OK) {
        start_or_reuse_check(agent, &before, &row);
    }
    free_all_checks(&before);
    agent_reconcile_with_catalog(agent, answer);
    return ERR_OK;
}

static void on_check_list_response(struct agent_rpc *rpc, enum err err)
{
    struct agent *agent = CONTAINER_OF(rpc, struct agent, listing.rpc);
    if (agent->stopping) {
        return;
    }
    if (err == ERR_OK && rpc->fetch.status == 200) {
        struct bytes hash = http_fetch_header(&rpc->fetch, BYTES_LITERAL("ETag"));
        if (apply_check_listing(agent, rpc->fetch.answer) != ERR_OK) {
            log_event(LOG_CHECK_NOT_RUN, "check=%s reason=%s", "all", "servers_are_newer");
        }
        if (agent->listing_due ||
            bytes_to_cstr(hash, agent->listing_etag, sizeof(agent->listing_etag)) != ERR_OK) {
            agent->listing_etag[0] = '\0';
        }
    }
    report_next_check_result(agent);
    if (agent->listing_due) {
        agent_checks_fetch(agent);
    }
}

void agent_checks_fetch(struct agent *agent)
{
    struct buf *text = &agent->listing.text;
    agent->listing_due = agent_rpc_in_flight(&agent->listing.rpc);
    if (agent->listing_due || agent->stopping || !agent->is_known) {
        return;
    }
    buf_clear(text);
    CHECK_OK(buf_printf(text, "%s?known=%s", CONSUL_AGENT_CHECKS, agent->listing_etag));
    agent_own_rpc_start(agent, &agent->listing, HTTP1_METHOD_GET, text->len,
                        on_check_list_response);
}
