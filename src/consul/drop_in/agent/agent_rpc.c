/* Sends the client agent's requests to one server, and fails over to another server on errors. A
 * write that is not idempotent is retried only if it was certainly not executed. */
#include "agent/agent_priv.h"

#include "text/text.h"

#define CONNECT_TIMEOUT CLK_S(2)
#define CALL_TIMEOUT    CLK_MS(2500)
#define RETRY_PAUSE     CLK_MS(100)

enum {
    TIMEOUT_FACTOR_MAX = 4
};

/* Returns the factor for the timeouts of the agent's own requests. One timeout suggests a failed
 * server. More suggest overload, which each new connection and each repeated request adds to. */
static uint32_t overload_timeout_factor(const struct agent *agent)
{
    return agent->slow_heartbeats > 1 ? agent->slow_heartbeats : 1;
}

static void track_slow_server_attempts(struct agent_rpc *rpc, enum err err, clk_ns took)
{
    struct agent *agent = rpc->agent;
    const bool is_slow = err == ERR_TIMEOUT && rpc->fetch.connected;
    rpc->met_slow_server = rpc->met_slow_server || is_slow;
    if (rpc != &agent->heartbeat.rpc) {
        return;
    }
    /* A joined agent must pass over dead servers quickly, so its connect timeouts do not count. */
    const bool counts = is_slow || (err == ERR_TIMEOUT && !agent->is_known);
    if (counts && agent->slow_heartbeats < TIMEOUT_FACTOR_MAX) {
        agent->slow_heartbeats++;
    } else if (err == ERR_OK && took < CALL_TIMEOUT / 4 && agent->slow_heartbeats > 0) {
        agent->slow_heartbeats--;
    }
}

/* Chooses a server at random, so that agents spread across the servers. Avoids the current server
 * if there is an alternative. */
static void choose_server(struct agent *agent)
{
    struct net_addr addresses[SERVER_LIST_MAX];
    size_t count = server_list_addresses(&agent->servers, true, addresses);
    size_t at = count > 0 ? rnd_below(loop_rnd(agent->loop), count) : 0;
    if (count > 1 && net_addr_eq(&addresses[at], &agent->server)) {
        at = (at + 1) % count;
    }
    agent->server = count > 0 ? addresses[at] : (struct net_addr){.len = 0};
    agent->choices = count;
}

/* Retries the idempotent requests that are pending at a server which the agent no longer uses.
 * Blocking queries would otherwise not notice that the machine is gone. Other requests finish at
 * that server unless it has failed. */
static void retry_rpcs_of_server(struct agent *agent, const struct net_addr *frontend,
                                 bool has_failed)
{
    LIST_FOREACH_ENTRY (struct agent_rpc, rpc, &agent->rpcs, link) {
        if (rpc->is_sent && rpc->idempotent && net_addr_eq(&rpc->fetch.addr, frontend) &&
            (has_failed || rpc->began < rpc->waits_until)) {
            http_fetch_cancel(&rpc->fetch);
        }
    }
}

/* Marks the current server as failed, and moves to another. */
static void fail_over_from_server(struct agent *agent, const struct net_addr *frontend)
{
    if (!net_addr_eq(frontend, &agent->server)) {
        return;
    }
    CHECK_OK(server_list_apply_discovery_reply(&agent->servers, frontend, BYTES_LITERAL(""),
                                               loop_now(agent->loop), NULL));
    choose_server(agent);
    /* Wake the syncer only if no server is left, so that slow servers are not flooded with
     * greetings from all agents. */
    if (agent->server.len == 0) {
        agent_sync_wake(agent->syncer);
    }
    retry_rpcs_of_server(agent, frontend, true);
}

void agent_rpc_rebalance(struct agent *agent)
{
    struct net_addr addresses[SERVER_LIST_MAX];
    const size_t count = server_list_addresses(&agent->servers, true, addresses);
    if (count > agent->choices && agent->server.len > 0) {
        const struct net_addr old = agent->server;
        agent->server = addresses[rnd_below(loop_rnd(agent->loop), count)];
        if (!net_addr_eq(&old, &agent->server)) {
            retry_rpcs_of_server(agent, &old, false);
        }
    }
    agent->choices = count;
}

static void finish_rpc(struct agent_rpc *rpc, enum err err)
{
    list_remove(&rpc->link);
    rpc->agent = NULL;
    rpc->on_done(rpc, err);
}

static void attempt_rpc(struct loop_timer *timer);

/* Returns whether the server rejected the request without executing it, so that it can be retried.
 * May also switch to another server or register the agent's node again. */
static bool is_retryable_rejection(struct agent *agent, const struct http_fetch *fetch)
{
    struct bytes reason = http_fetch_header(fetch, BYTES_LITERAL("X-Flotilla-Reason"));
    bool away = bytes_eq_str(reason, err_name(ERR_NO_LEADER)) ||
                bytes_eq_str(reason, err_name(ERR_STOPPING));
    bool alone =
        bytes_eq_str(http_fetch_header(fetch, BYTES_LITERAL("X-Consul-KnownLeader")), "false");
    if ((away || alone) && net_addr_eq(&fetch->addr, &agent->server)) {
        choose_server(agent);
    }
    if (bytes_eq_str(reason, CONSUL_AGENT_UNKNOWN)) {
        agent_rejoin(agent);
        return true;
    }
    return away;
}

static void on_attempt_done(struct http_fetch *fetch, enum err err)
{
    struct agent_rpc *rpc = CONTAINER_OF(fetch, struct agent_rpc, fetch);
    struct agent *agent = rpc->agent;
    clk_ns now = loop_now(agent->loop);
    bool own_fault =
        err == ERR_TOO_LARGE || err == ERR_FULL ||
        (err == ERR_BAD_INPUT && fetch->reason == HTTP1_REASON_NONE && fetch->refusal[0] == '\0');
    rpc->is_sent = false;
    track_slow_server_attempts(rpc, err, now - rpc->began);
    agent->reached_server = agent->reached_server || err == ERR_OK;
    if (rpc->canceled || own_fault) {
        finish_rpc(rpc, rpc->canceled ? ERR_CANCELED : err);
        return;
    }
    struct net_addr addresses[SERVER_LIST_MAX];
    bool is_slow_and_last = err == ERR_TIMEOUT && fetch->connected &&
                            server_list_addresses(&agent->servers, true, addresses) == 1;
    if (err != ERR_OK && err != ERR_CANCELED && !is_slow_and_last) {
        fail_over_from_server(agent, &fetch->addr);
    }
    if (fetch->connected && rpc->began < rpc->waits_until) {
        /* time spent in a blocking query does not count toward the retry deadline */
        rpc->until += now - rpc->began;
    }
    bool outcome_unknown = err != ERR_OK && fetch->connected && !rpc->idempotent;
    if (outcome_unknown || (err == ERR_OK && !is_retryable_rejection(agent, fetch)) ||
        now >= rpc->until) {
        finish_rpc(rpc, err == ERR_OK ? err : outcome_unknown ? ERR_UNKNOWN : ERR_REFUSED);
        return;
    }
    if (rpc->on_retry != NULL) {
        rpc->on_retry(rpc);
    }
    loop_timer_set(agent->loop, &rpc->pause, now + (err == ERR_OK ? RETRY_PAUSE : 0), attempt_rpc);
}

static void attempt_rpc(struct loop_timer *timer)
{
    struct agent_rpc *rpc = CONTAINER_OF(timer, struct agent_rpc, pause);
    struct agent *agent = rpc->agent;
    clk_ns now = loop_now(agent->loop);
    if (agent->server.len == 0) {
        choose_server(agent);
    }
    if (rpc->canceled || (agent->server.len == 0 && now >= rpc->until)) {
        finish_rpc(rpc, rpc->canceled ? ERR_CANCELED : ERR_REFUSED);
    } else if (agent->server.len == 0) {
        loop_timer_set(agent->loop, timer, now + RETRY_PAUSE, attempt_rpc);
    } else {
        rpc->fetch.addr = agent->server;
        rpc->began = now;
        rpc->is_sent = true;
        http_fetch_start(&agent->client, &rpc->fetch);
    }
}

void agent_rpc_start(struct agent *agent, struct agent_rpc *rpc)
{
    CHECK(!agent_rpc_in_flight(rpc));
    rpc->agent = agent;
    rpc->canceled = false;
    rpc->met_slow_server = false;
    rpc->until = loop_now(agent->loop) + rpc->retry_timeout;
    if (agent->keys != NULL) {
        const struct tls_keys keys = keyring_keys(agent->keyring);
        tls_context_set_keys(agent->keys, &keys);
    }
    rpc->fetch.tls = agent->keys;
    rpc->fetch.keyed = agent->keys != NULL;
    rpc->fetch.once = !rpc->idempotent;
    rpc->fetch.connect_timeout = CONNECT_TIMEOUT * overload_timeout_factor(agent);
    rpc->fetch.on_done = on_attempt_done;
    list_push_back(&agent->rpcs, &rpc->link);
    loop_timer_set(agent->loop, &rpc->pause, 0, attempt_rpc);
}

void agent_rpc_cancel(struct agent_rpc *rpc)
{
    if (!agent_rpc_in_flight(rpc) || rpc->canceled) {
        return;
    }
    rpc->canceled = true;
    if (rpc->is_sent) {
        http_fetch_cancel(&rpc->fetch);
    } else {
        loop_timer_set(rpc->agent->loop, &rpc->pause, 0, attempt_rpc);
    }
}

void agent_own_rpc_start(struct agent *agent, struct agent_internal_rpc *call,
                         enum http1_method method, size_t target_len,
                         void (*on_done)(struct agent_rpc *rpc, enum err err))
{
    const clk_ns timeout = CALL_TIMEOUT * overload_timeout_factor(agent);
    call->rpc =
        (struct agent_rpc){.fetch = {.method = method,
                                     .target = bytes_of(call->text.data, target_len),
                                     .body = bytes_from(buf_bytes(&call->text), target_len),
                                     .fields = agent->own_fields,
                                     .field_count = agent->own_fields[1].value.len > 0 ? 2 : 1,
                                     .timeout = timeout,
                                     .body_max = CONSUL_AGENT_CHECKS_BYTES_MAX},
                           .idempotent = true,
                           .retry_timeout = timeout + CLK_MS(500),
                           .on_done = on_done};
    agent_rpc_start(agent, &call->rpc);
}

void agent_report_check_status(struct agent *agent, struct agent_internal_rpc *call,
                               struct bytes id, enum registry_status status, struct bytes output,
                               void (*on_done)(struct agent_rpc *rpc, enum err err))
{
    struct buf *text = &call->text;
    buf_clear(text);
    enum err err = buf_append(text, BYTES_LITERAL(CONSUL_AGENT_REPORT));
    if (err == ERR_OK) {
        err = text_percent_encode(id, "", text);
    }
    if (err == ERR_OK) {
        err = buf_printf(text, "?status=%s", registry_status_name(status));
    }
    size_t target_len = text->len;
    if (err == ERR_OK) {
        err = buf_append(text, output);
    }
    CHECK(err == ERR_OK);
    agent_own_rpc_start(agent, call, HTTP1_METHOD_PUT, target_len, on_done);
}
