/* Computes the network plan again after each change, and sends it to the router. See
 * supervisor_network.h. No timer runs while the plan is empty. */
#include "log/log.h"
#include "mem/mem.h"
#include "network/router.h"
#include "supervisor/supervisor_network.h"

#include <errno.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#define CHECK_EVERY CLK_MS(500) /* interval for noticing that the router has died */
#define RETRY_EVERY CLK_S(3)    /* interval for repeating a plan that has partly failed */
#define REPLY_TIME  CLK_S(60)
#define TABLES_WAIT CLK_MS(5)
#define IDLE_EVERY  CLK_S(5) /* interval for checking whether an outdated router is idle */

enum {
    LOSSES_MAX = 3,
    /* the pause after computing a plan, as a multiple of the time that the computation took */
    PLANNING_PAUSE = 4
};

static void disconnect_router(struct supervisor_network *network)
{
    if (network->router >= 0) {
        (void)close(network->router);
    }
    network->router = -1;
    network->router_pid = 0;
    network->is_router_outdated = false;
}

/* Records the outcome of the current plan, and wakes the instances that wait for it. */
static void record_plan_outcome(struct supervisor_network *network, bool has_failed,
                                const char *warning)
{
    struct supervisor *s = network->supervisor;
    network->is_sending = false;
    network->has_failed = has_failed;
    network->settled = network->planned;
    if (!bytes_eq(buf_bytes(&network->settled_ports), buf_bytes(&network->planned_ports))) {
        buf_clear(&network->settled_ports);
        CHECK_OK(buf_append(&network->settled_ports, buf_bytes(&network->planned_ports)));
        supervisor_schedule_offer(s);
    }
    if (strcmp(warning, network->warning.text) != 0) {
        (void)err_note_set(&network->warning, ERR_OK, "%s", warning);
        supervisor_schedule_offer(s);
        if (warning[0] != '\0') {
            log_event(LOG_FLEET_LIMITED, "detail=%s", warning);
        }
    }
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->awaited_plan != 0) {
            supervised_schedule_evaluation(it);
        }
    }
}

static void start_sending_plan(struct supervisor_network *network)
{
    network->is_sending = true;
    network->must_repeat = false;
    network->sent = 0;
    network->sent_at = loop_now(network->supervisor->controller.loop);
}

static void resend_plan_or_give_up(struct supervisor_network *network)
{
    disconnect_router(network);
    if (++network->losses < LOSSES_MAX) {
        start_sending_plan(network);
        return;
    }
    record_plan_outcome(network, true,
                        "cannot start " ROUTER_NAME
                        ", which containers, published ports and the _HOST and "
                        "_PORT variables need. If the spawner is from an older version, run "
                        "flotilla upgrade as root");
}

/* Sends as much of the plan as the socket takes. Returns false if the router is gone. */
static bool send_plan(struct supervisor_network *network)
{
    while (network->sent != SIZE_MAX) {
        const struct bytes rest = bytes_from(buf_bytes(&network->plan), network->sent);
        uint8_t is_last = rest.len <= ROUTER_PART_MAX;
        struct iovec parts[] = {{&is_last, 1},
                                {(void *)(uintptr_t)rest.data, min_u64(rest.len, ROUTER_PART_MAX)}};
        const struct msghdr message = {.msg_iov = parts, .msg_iovlen = COUNT_OF(parts)};
        if (sendmsg(network->router, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0) {
            return errno == EAGAIN;
        }
        network->sent = is_last ? SIZE_MAX : network->sent + ROUTER_PART_MAX;
    }
    return true;
}

/* Reads the node IDs that follow the text of a reply. */
static void record_lost_machines(struct supervisor_network *network, struct bytes reply)
{
    bool is_lost[NODE_ID_MAX + 1] = {false};
    for (size_t i = bytes_find(reply, '\0') + 1; i < reply.len; i++) {
        is_lost[reply.data[i]] = true;
    }
    if (memcmp(is_lost, network->is_lost, sizeof(is_lost)) != 0) {
        memcpy(network->is_lost, is_lost, sizeof(is_lost));
        network->is_stale = true;
    }
}

/* Like recv. The first message of a connection also shows which process the router is. */
static ssize_t receive_from_router(struct supervisor_network *network, char *dest, size_t size)
{
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(struct ucred))];
    } control = {0};

    struct ucred sender = {0};
    struct msghdr message = {.msg_iov = &(struct iovec){dest, size},
                             .msg_iovlen = 1,
                             .msg_control = control.bytes,
                             .msg_controllen = sizeof(control.bytes)};
    const ssize_t got = recvmsg(network->router, &message, MSG_DONTWAIT);
    if (got > 0 && network->router_pid == 0 && control.header.cmsg_type == SCM_CREDENTIALS) {
        memcpy(&sender, CMSG_DATA(&control.header), sizeof(sender));
        network->router_pid = sender.pid;
        network->is_router_outdated =
            sender.pid > 0 && !network->has_replaced_router &&
            shims_router_can_be_upgraded(network->supervisor->shims, sender.pid);
    }
    return got;
}

/* Ends an outdated router, and returns whether it did. Its table and links stay in the kernel. The
 * plan is sent again, so the next router starts as soon as this one has exited. */
static bool replace_outdated_router(struct supervisor_network *network)
{
    if (!network->is_router_outdated) {
        return false;
    }
    network->is_router_outdated = false;
    network->has_replaced_router = true;
    if (kill(network->router_pid, SIGKILL) != 0) {
        return false;
    }
    log_event(LOG_ROUTER_REPLACED, "pid=%d", (int)network->router_pid);
    start_sending_plan(network);
    return true;
}

/* An outdated router that carries out the whole plan stays for as long as it relays connections. */
static void replace_router_if_idle(struct supervisor_network *network, clk_ns now)
{
    if (network->is_router_outdated && !network->is_sending && now >= network->replace_at) {
        network->replace_at = now + IDLE_EVERY;
        if (!router_may_have_connections(buf_bytes(&network->plan))) {
            (void)replace_outdated_router(network);
        }
    }
}

static void exchange_with_router(struct supervisor_network *network)
{
    struct supervisor *s = network->supervisor;
    char reply[ROUTER_REPLY_MAX + 1] = "";
    if (network->is_sending && network->router < 0) {
        network->router = shims_router_connect(s->shims, network->plan.len > 0);
        if (network->router < 0 && network->plan.len == 0) {
            record_plan_outcome(network, false, "");
            return;
        }
    }
    if (network->is_sending && (network->router < 0 || !send_plan(network))) {
        resend_plan_or_give_up(network);
        return;
    }
    if (network->router < 0) {
        return;
    }
    const ssize_t got = receive_from_router(network, reply, sizeof(reply) - 1);
    const bool is_rejected =
        got > 0 && reply[0] >= ROUTER_FAILED &&
        bytes_has_prefix(bytes_of_str(reply + 1), BYTES_LITERAL(ROUTER_IS_OLDER));
    if (is_rejected && replace_outdated_router(network)) {
        return;
    }
    if (got == 1 && reply[0] == ROUTER_PORT_FAILED) {
        network->must_repeat = true;
        network->is_stale = true;
    } else if (is_rejected && netplan_remove_newer_entries(&network->plan)) {
        /* An older router still carries out the rest of the plan. */
        (void)err_note_set(&network->rejection, ERR_UNSUPPORTED,
                           ROUTER_IS_OLDER ": run flotilla upgrade as root");
        network->is_reduced = true;
        start_sending_plan(network);
    } else if (got > 0) {
        network->losses = 0;
        record_lost_machines(network, bytes_of(reply + 1, (size_t)got - 1));
        if (!network->is_reduced) {
            network->rejection.text[0] = '\0';
        }
        record_plan_outcome(network, reply[0] >= ROUTER_FAILED,
                            reply[1] != '\0' ? reply + 1 : network->rejection.text);
        if (network->plan.len == 0) {
            disconnect_router(network);
        }
    } else if (got == 0 || errno != EAGAIN ||
               (network->is_sending &&
                loop_now(s->controller.loop) > network->sent_at + REPLY_TIME)) {
        resend_plan_or_give_up(network);
    }
}

static void compute_plan(struct supervisor_network *network, bool must_send)
{
    const clk_ns began = loop_clock();
    struct buf plan;
    struct buf ports;
    buf_init(&plan, NETPLAN_BYTES_MAX);
    buf_init(&ports, SIZE_MAX);
    network->is_stale = false; /* reading the tables may deliver further changes */
    const enum err err = supervisor_build_network_plan(network->supervisor, &plan, &ports);
    const clk_ns ended = loop_clock();
    network->plan_at = ended + (err == ERR_OK ? (ended - began) * PLANNING_PAUSE : TABLES_WAIT);
    if (err != ERR_OK && err != ERR_TOO_LARGE) {
        network->is_stale = true;
        buf_done(&plan);
        buf_done(&ports);
        return;
    }
    network->planned++;
    must_send = must_send || network->planned == 1 ||
                !bytes_eq(buf_bytes(&plan), buf_bytes(&network->plan));
    if (err == ERR_TOO_LARGE) {
        buf_done(&plan);
        buf_done(&ports);
        record_plan_outcome(network, true, "the network plan exceeds 8 MiB: expose fewer ports");
        return;
    }
    buf_done(&network->plan);
    buf_done(&network->planned_ports);
    network->plan = plan;
    network->planned_ports = ports;
    network->is_reduced = false;
    if (must_send) {
        start_sending_plan(network);
    } else {
        record_plan_outcome(network, false, "");
    }
}

static bool has_silence_changed(const struct supervisor_network *network)
{
    for (raft_node_id id = 1; id <= NODE_ID_MAX; id++) {
        if (network->is_remote[id] &&
            network->is_silent[id] != supervisor_is_node_silent(network->supervisor, id)) {
            return true;
        }
    }
    return false;
}

static void on_network_timer(struct loop_timer *timer)
{
    struct supervisor_network *network = CONTAINER_OF(timer, struct supervisor_network, timer);
    struct loop *loop = network->supervisor->controller.loop;
    const clk_ns now = loop_now(loop);
    exchange_with_router(network);
    replace_router_if_idle(network, now);
    const bool has_warning = network->warning.text[0] != '\0';
    if ((has_warning || network->has_unknown_address) && now >= network->plan_at + RETRY_EVERY) {
        network->is_stale = true;
    }
    network->is_stale = network->is_stale || has_silence_changed(network);
    if (network->is_stale && !network->is_sending && now >= network->plan_at) {
        compute_plan(network, has_warning || network->must_repeat);
        exchange_with_router(network);
    }
    if (network->is_sending) {
        loop_timer_after(loop, timer, CLK_MS(1) + (now - min_u64(now, network->sent_at)) / 8,
                         on_network_timer);
    } else if (network->is_stale) {
        loop_timer_set(loop, timer, network->plan_at, on_network_timer);
    } else if (network->plan.len > 0 || network->warning.text[0] != '\0') {
        loop_timer_after(loop, timer, CHECK_EVERY, on_network_timer);
    }
}

void supervisor_schedule_network_plan(struct supervisor *s)
{
    if (s->network != NULL && s->shims != NULL) {
        s->network->is_stale = true;
        loop_timer_set(s->controller.loop, &s->network->timer, 0, on_network_timer);
    }
}

static bool affects_plan(const struct supervisor_network *network, enum fleet_row_kind kind)
{
    return kind == FLEET_DEPLOYMENT || kind == FLEET_SERVICE ||
           (network->plan.len > 0 &&
            (kind == FLEET_INSTANCE || kind == FLEET_REPORT || kind == FLEET_NODE));
}

static void on_routing_changed(struct controller *controller, const struct apply_change *change)
{
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    struct fleet_row row;
    struct bytes id;
    uint32_t node = 0;
    if (s->network == NULL) {
        return;
    }
    const bool matters =
        change->table == TABLE_FLEET
            ? fleet_key_decode(change->key, &row) && affects_plan(s->network, row.kind)
            : s->network->plan.len > 0 && registry_check_key_parse(change->key, &node, &id);
    s->network->index = change->table == TABLE_FLEET ? change->index : s->network->index;
    if (matters || change->below) {
        supervisor_schedule_network_plan(s);
    }
}

void supervisor_network_open(struct supervisor *s)
{
    struct supervisor_network *network = mem_alloc(sizeof(*network));
    network->supervisor = s;
    network->router = -1;
    buf_init(&network->stable_ports, (FLEET_SERVICES_MAX + 1) * sizeof(struct service_relay_port));
    buf_init(&network->plan, NETPLAN_BYTES_MAX);
    buf_init(&network->planned_ports, SIZE_MAX);
    buf_init(&network->settled_ports, SIZE_MAX);
    s->network = network;
    supervisor_stable_ports_load(s);
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        const uint32_t count = it->memo.mapped_count;
        it->held = count > 0 ? mem_alloc_array(count, sizeof(*it->held)) : NULL;
        for (uint32_t i = 0; i < count; i++) {
            it->held[i] = ports_reserve_after_restart(it->memo.mapped[i].node_port);
        }
    }
    controller_watch(&s->controller, 0, TABLE_FLEET, bytes_of(NULL, 0), on_routing_changed);
    controller_watch(&s->controller, CATALOG_GROUP, TABLE_CHECKS, bytes_of(NULL, 0),
                     on_routing_changed);
}

static void on_resolver_closed(void *self)
{
    supervisor_component_closed(self);
}

void supervisor_network_close(struct supervisor *s)
{
    struct supervisor_network *network = s->network;
    struct service_relay_port *links = (void *)network->stable_ports.data;
    for (size_t i = 0; i < network->stable_ports.len / sizeof(*links); i++) {
        ports_release(&s->ports, &links[i].port);
    }
    if (network->resolver != NULL) {
        for (size_t i = 0; i < NETWORK_HOSTS_MAX; i++) {
            resolver_cancel(&network->hosts[i].lookup);
        }
        s->closing++;
        resolver_close(network->resolver, on_resolver_closed, s);
    }
    disconnect_router(network);
    loop_timer_cancel(s->controller.loop, &network->timer);
    buf_done(&network->stable_ports);
    buf_done(&network->plan);
    buf_done(&network->planned_ports);
    buf_done(&network->settled_ports);
    mem_free(network->hosts);
    mem_free(network);
    s->network = NULL;
}
