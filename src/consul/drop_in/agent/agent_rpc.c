/* Sends the client agent's requests to one server, and fails over to another server on errors. A
 * write that is not idempotent is retried only if it was certainly not executed. */
#include "agent/agent_priv.h"

#include "text/text.h"

#define CONNECT_TIMEOUT CLK_S(2)
#define CALL_TIMEOUT    CLK_MS(2500)
#define ASK_PAUSE       CLK_MS(100)

/* Chooses a server at random, so that agents spread across the servers. Avoids the current server
 * if there is an alternative. */
static void link_choose(struct agent *agent)
{
    struct net_addr doors[ROSTER_SERVERS_MAX];
    size_t count = roster_frontends(&agent->roster, true, doors);
    size_t at = count > 0 ? rnd_below(loop_rnd(agent->loop), count) : 0;
    if (count > 1 && net_addr_eq(&doors[at], &agent->server)) {
        at = (at + 1) % count;
    }
    agent->server = count > 0 ? doors[at] : (struct net_addr){.len = 0};
    agent->choices = count;
}

/* Retries the idempotent requests that are pending at a server which the agent no longer uses.
 * Blocking queries would otherwise not notice that the machine is gone. Other requests finish at
 * that server unless it has failed. */
static void link_leave(struct agent *agent, const struct net_addr *frontend, bool has_failed)
{
    LIST_FOREACH_ENTRY (struct agent_ask, ask, &agent->asks, link) {
        if (ask->is_out && ask->repeatable && net_addr_eq(&ask->fetch.addr, frontend) &&
            (has_failed || ask->began < ask->waits_until)) {
            http_fetch_cancel(&ask->fetch);
        }
    }
}

/* Marks the current server as failed, and moves to another. */
static void link_lose(struct agent *agent, const struct net_addr *frontend)
{
    if (!net_addr_eq(frontend, &agent->server)) {
        return;
    }
    CHECK_OK(roster_hear(&agent->roster, frontend, BYTES_LITERAL(""), loop_now(agent->loop), NULL));
    link_choose(agent);
    /* Wake the syncer only if no server is left, so that slow servers are not flooded with
     * greetings from all agents. */
    if (agent->server.len == 0) {
        agent_sync_wake(agent->syncer);
    }
    link_leave(agent, frontend, true);
}

void agent_link_spread(struct agent *agent)
{
    struct net_addr doors[ROSTER_SERVERS_MAX];
    const size_t count = roster_frontends(&agent->roster, true, doors);
    if (count > agent->choices && agent->server.len > 0) {
        const struct net_addr old = agent->server;
        agent->server = doors[rnd_below(loop_rnd(agent->loop), count)];
        if (!net_addr_eq(&old, &agent->server)) {
            link_leave(agent, &old, false);
        }
    }
    agent->choices = count;
}

static void link_end(struct agent_ask *ask, enum err err)
{
    list_remove(&ask->link);
    ask->agent = NULL;
    ask->on_done(ask, err);
}

static void link_try(struct loop_timer *timer);

/* Returns whether the server rejected the request without executing it, so that it can be retried.
 * May also switch to another server or register the agent's node again. */
static bool link_is_turned_away(struct agent *agent, const struct http_fetch *fetch)
{
    struct bytes reason = http_fetch_header(fetch, BYTES_LITERAL("X-Flotilla-Reason"));
    bool away = bytes_eq_str(reason, err_name(ERR_NO_LEADER)) ||
                bytes_eq_str(reason, err_name(ERR_STOPPING));
    bool alone =
        bytes_eq_str(http_fetch_header(fetch, BYTES_LITERAL("X-Consul-KnownLeader")), "false");
    if ((away || alone) && net_addr_eq(&fetch->addr, &agent->server)) {
        link_choose(agent);
    }
    if (bytes_eq_str(reason, CONSUL_AGENT_UNKNOWN)) {
        agent_rejoin(agent);
        return true;
    }
    return away;
}

static void link_on_done(struct http_fetch *fetch, enum err err)
{
    struct agent_ask *ask = CONTAINER_OF(fetch, struct agent_ask, fetch);
    struct agent *agent = ask->agent;
    clk_ns now = loop_now(agent->loop);
    bool own_fault =
        err == ERR_TOO_LARGE || err == ERR_FULL ||
        (err == ERR_BAD_INPUT && fetch->reason == HTTP1_REASON_NONE && fetch->refusal[0] == '\0');
    ask->is_out = false;
    agent->has_met = agent->has_met || err == ERR_OK;
    if (ask->canceled || own_fault) {
        link_end(ask, ask->canceled ? ERR_CANCELED : err);
        return;
    }
    struct net_addr doors[ROSTER_SERVERS_MAX];
    bool is_slow_and_last = err == ERR_TIMEOUT && fetch->connected &&
                            roster_frontends(&agent->roster, true, doors) == 1;
    if (err != ERR_OK && err != ERR_CANCELED && !is_slow_and_last) {
        link_lose(agent, &fetch->addr);
    }
    if (fetch->connected && ask->began < ask->waits_until) {
        /* time spent in a blocking query does not count toward the retry deadline */
        ask->until += now - ask->began;
    }
    bool doubt = err != ERR_OK && fetch->connected && !ask->repeatable;
    if (doubt || (err == ERR_OK && !link_is_turned_away(agent, fetch)) || now >= ask->until) {
        link_end(ask, err == ERR_OK ? err : doubt ? ERR_UNKNOWN : ERR_REFUSED);
        return;
    }
    if (ask->on_again != NULL) {
        ask->on_again(ask);
    }
    loop_timer_set(agent->loop, &ask->pause, now + (err == ERR_OK ? ASK_PAUSE : 0), link_try);
}

static void link_try(struct loop_timer *timer)
{
    struct agent_ask *ask = CONTAINER_OF(timer, struct agent_ask, pause);
    struct agent *agent = ask->agent;
    clk_ns now = loop_now(agent->loop);
    if (agent->server.len == 0) {
        link_choose(agent);
    }
    if (ask->canceled || (agent->server.len == 0 && now >= ask->until)) {
        link_end(ask, ask->canceled ? ERR_CANCELED : ERR_REFUSED);
    } else if (agent->server.len == 0) {
        loop_timer_set(agent->loop, timer, now + ASK_PAUSE, link_try);
    } else {
        ask->fetch.addr = agent->server;
        ask->began = now;
        ask->is_out = true;
        http_fetch_start(&agent->client, &ask->fetch);
    }
}

void agent_ask_start(struct agent *agent, struct agent_ask *ask)
{
    CHECK(!agent_ask_is_on(ask));
    ask->agent = agent;
    ask->canceled = false;
    ask->until = loop_now(agent->loop) + ask->patience;
    if (agent->keys != NULL) {
        const struct tls_keys keys = keyring_keys(agent->keyring);
        tls_context_set_keys(agent->keys, &keys);
    }
    ask->fetch.tls = agent->keys;
    ask->fetch.keyed = agent->keys != NULL;
    ask->fetch.once = !ask->repeatable;
    ask->fetch.connect_timeout = CONNECT_TIMEOUT;
    ask->fetch.on_done = link_on_done;
    list_push_back(&agent->asks, &ask->link);
    loop_timer_set(agent->loop, &ask->pause, 0, link_try);
}

void agent_ask_cancel(struct agent_ask *ask)
{
    if (!agent_ask_is_on(ask) || ask->canceled) {
        return;
    }
    ask->canceled = true;
    if (ask->is_out) {
        http_fetch_cancel(&ask->fetch);
    } else {
        loop_timer_set(ask->agent->loop, &ask->pause, 0, link_try);
    }
}

void agent_call_start(struct agent *agent, struct agent_call *call, enum http1_method method,
                      size_t target_len, void (*on_done)(struct agent_ask *ask, enum err err))
{
    call->ask =
        (struct agent_ask){.fetch = {.method = method,
                                     .target = bytes_of(call->text.data, target_len),
                                     .body = bytes_from(buf_bytes(&call->text), target_len),
                                     .fields = agent->own_fields,
                                     .field_count = agent->own_fields[1].value.len > 0 ? 2 : 1,
                                     .timeout = CALL_TIMEOUT,
                                     .body_max = CONSUL_AGENT_CHECKS_BYTES_MAX},
                           .repeatable = true,
                           .patience = CALL_TIMEOUT + CLK_MS(500),
                           .on_done = on_done};
    agent_ask_start(agent, &call->ask);
}

void agent_call_report(struct agent *agent, struct agent_call *call, struct bytes id,
                       enum registry_status status, struct bytes output,
                       void (*on_done)(struct agent_ask *ask, enum err err))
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
    agent_call_start(agent, call, HTTP1_METHOD_PUT, target_len, on_done);
}
