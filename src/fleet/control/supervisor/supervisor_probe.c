/* Runs the readiness and liveness probes of instances. The state machine in lifecycle.h decides
 * which probes run and when.
 *
 * The checks of the prober module start within half a second and keep a fixed interval, whereas
 * these probes start immediately. */
#include "loop/tcp.h"
#include "mem/mem.h"
#include "prober/prober.h"
#include "route/route.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "text/text.h"

#include <stdio.h>

/* minimum probe interval per starting instance; bounds the node's probe rate when many start
 * together */
#define PAUSE_PER_START CLK_US(200)
/* time after a start before the reason for not being ready is reported */
#define START_PATIENCE CLK_S(1)

enum {
    PROBE_SAYS_MAX = 512
};

/* A TCP, HTTP or gRPC request of a probe. The request may outlive the probe. */
struct supervised_asking {
    struct supervisor *supervisor;
    struct supervised_probe *probe; /* NULL if the probe was cancelled */
    enum lifecycle_probe_method kind;
    struct net_addr addr;
    enum err result;
    struct loop_timer timer;
    struct tcp_conn conn;
    struct http_fetch fetch;
    struct probe *call; /* the gRPC health check */
    struct bytes said;  /* its output, while the verdict is handled */
    char path[];        /* followed by a zero byte and the Host header's value */
};

static enum lifecycle_probe_kind which_probe(const struct supervised_probe *probe)
{
    return probe == &probe->of->probes[LIFECYCLE_READY] ? LIFECYCLE_READY : LIFECYCLE_LIVE;
}

void supervised_probed(struct supervised *it, enum lifecycle_probe_kind probe, bool passes,
                       struct bytes text)
{
    struct lifecycle *life = &it->life;
    const bool was_ready = life->is_ready;
    it->probes[probe].is_asked = false;
    passes = passes || (probe == LIFECYCLE_READY && supervised_is_worker(it) &&
                        lifecycle_probe_method(life, probe) == LIFECYCLE_METHOD_CONNECT);
    lifecycle_record_probe(life, probe, passes);
    if (passes && life->is_ready && (!was_ready || it->text != NULL)) {
        supervised_say(it, bytes_of(NULL, 0));
    }
    const bool matters =
        probe == LIFECYCLE_LIVE ? life->live_fails >= it->manifest.health.live.fails
        : life->was_ready       ? !life->is_ready
                                : supervised_now(it) >= life->process_at + START_PATIENCE;
    if (!passes && matters) {
        char said[PROBE_SAYS_MAX];
        (void)snprintf(said, sizeof(said), "%s: %.*s", probe == LIFECYCLE_LIVE ? "live" : "ready",
                       BYTES_PRINT(text));
        supervised_say(it, bytes_of_str(said));
    }
    supervised_probes_tend(it);
}

/* ---- TCP, HTTP and gRPC probes --------------------------------------------------------------- */

/* True for the statuses with which Django, Rails and web servers reject an unknown Host. */
static bool is_host_suspect(unsigned status)
{
    return status == 400 || status == 403 || status == 421;
}

static void word_asking(const struct supervised_asking *asking, char dest[PROBE_SAYS_MAX])
{
    char addr[NET_ADDR_TEXT_MAX];
    (void)net_addr_format(&asking->addr, addr);
    if (asking->kind == LIFECYCLE_METHOD_GRPC) {
        (void)snprintf(dest, PROBE_SAYS_MAX, "%.*s", BYTES_PRINT(asking->said));
    } else if (asking->result == ERR_REFUSED) {
        (void)snprintf(dest, PROBE_SAYS_MAX, "nothing is listening on %s ($HOST:$PORT)", addr);
    } else if (asking->kind == LIFECYCLE_METHOD_GET && asking->result == ERR_OK &&
               is_host_suspect(asking->fetch.status)) {
        const struct bytes host =
            asking->fetch.host.len > 0 ? asking->fetch.host : bytes_of_str(addr);
        (void)snprintf(dest, PROBE_SAYS_MAX,
                       "GET %.200s returned status %u (Host: %.*s; to change it, set the probe's "
                       "\"host\")",
                       asking->path, asking->fetch.status, BYTES_PRINT(text_truncate(host, 128)));
    } else if (asking->kind == LIFECYCLE_METHOD_GET && asking->result == ERR_OK) {
        (void)snprintf(dest, PROBE_SAYS_MAX, "GET %.200s returned status %u", asking->path,
                       asking->fetch.status);
    } else if (asking->kind == LIFECYCLE_METHOD_GET) {
        (void)snprintf(dest, PROBE_SAYS_MAX, "GET %.200s at %s: %s", asking->path, addr,
                       err_text(asking->result));
    } else {
        (void)snprintf(dest, PROBE_SAYS_MAX, "cannot connect to %s: %s", addr,
                       err_text(asking->result));
    }
}

static void end_asking(struct supervised_asking *asking, bool passes)
{
    struct supervised_probe *probe = asking->probe;
    if (probe != NULL) {
        char text[PROBE_SAYS_MAX] = "";
        if (!passes) {
            word_asking(asking, text);
        }
        probe->asking = NULL;
        /* ERR_FULL means that this node ran out of descriptors, which does not count against the
         * instance. */
        if (asking->result == ERR_FULL) {
            probe->is_asked = false;
            supervised_probes_tend(probe->of);
        } else {
            supervised_probed(probe->of, which_probe(probe), passes, bytes_of_str(text));
        }
    }
    asking->supervisor->askings--;
    mem_free(asking);
}

static void on_probe_answered(struct http_fetch *fetch, enum err err)
{
    struct supervised_asking *asking = CONTAINER_OF(fetch, struct supervised_asking, fetch);
    asking->result = err;
    end_asking(asking, err == ERR_OK && fetch->status >= 200 && fetch->status < 400);
}

static void on_probe_closed(struct tcp_conn *conn)
{
    struct supervised_asking *asking = CONTAINER_OF(conn, struct supervised_asking, conn);
    end_asking(asking, asking->result == ERR_OK);
}

static void close_asking(struct supervised_asking *asking, enum err result)
{
    if (!tcp_is_closing(&asking->conn)) {
        asking->result = result;
        loop_timer_cancel(asking->supervisor->controller.loop, &asking->timer);
        tcp_close(&asking->conn, on_probe_closed);
    }
}

static void on_probe_accepted(struct tcp_conn *conn, enum err err, struct bytes data)
{
    (void)data;
    close_asking(CONTAINER_OF(conn, struct supervised_asking, conn),
                 err == ERR_CLOSED ? ERR_OK : err);
}

static void on_probe_connected(struct tcp_conn *conn, enum err err)
{
    struct supervised_asking *asking = CONTAINER_OF(conn, struct supervised_asking, conn);
    if (err != ERR_OK || asking->kind == LIFECYCLE_METHOD_CONNECT) {
        close_asking(asking, err);
    } else if (!tcp_is_closing(conn)) {
        tcp_shutdown(conn);
        tcp_recv_start(conn, on_probe_accepted);
    }
}

static void on_probe_late(struct loop_timer *timer)
{
    close_asking(CONTAINER_OF(timer, struct supervised_asking, timer), ERR_TIMEOUT);
}

static void on_health_verdict(void *self, enum registry_status status, struct bytes output)
{
    struct supervised_asking *asking = self;
    probe_stop(asking->call);
    asking->said = output;
    end_asking(asking, status == REGISTRY_PASSING);
}

/* Runs one gRPC health check. A check without an interval starts at once. */
static void call_health_service(struct supervised_asking *asking,
                                const struct manifest_probe *given)
{
    char addr[NET_ADDR_TEXT_MAX];
    char target[PROBE_SAYS_MAX];
    (void)snprintf(target, sizeof(target), "%s%s%.*s", net_addr_format(&asking->addr, addr),
                   given->service.len > 0 ? "/" : "", BYTES_PRINT(given->service));
    const struct registry_check check = {
        .type = REGISTRY_CHECK_GRPC,
        .status = REGISTRY_CRITICAL,
        .def = {.target = bytes_of_str(target), .timeout_ms = given->timeout / CLK_MS(1)}};
    const struct probe_cfg cfg = {.check = &check, .on_verdict = on_health_verdict, .self = asking};
    asking->call = probe_start(asking->supervisor->prober, &cfg);
}

/* Returns the Host header of a probe: its own `host`, or else the first host without a wildcard in
 * the service's routes. If the result is empty, the instance's address is sent. */
static struct bytes host_of_probe(const struct manifest *m, const struct manifest_probe *given)
{
    struct bytes host = given->host;
    for (uint32_t i = 0; i < m->route.count && host.len == 0; i++) {
        host = route_place_of(m->route.at[i].name).host;
        host.len = bytes_has_prefix(host, BYTES_LITERAL("*")) ? 0 : host.len;
    }
    return host;
}

static void ask_over_network(struct supervised_probe *probe, const struct manifest_probe *given,
                             enum lifecycle_probe_method kind)
{
    static const struct http_field agent = {{(const uint8_t *)"User-Agent", 10},
                                            {(const uint8_t *)"flotilla-probe", 14}};
    struct supervisor *s = probe->of->supervisor;
    const struct bytes host = host_of_probe(&probe->of->manifest, given);
    struct supervised_asking *asking = mem_alloc(sizeof(*asking) + given->get.len + 1 + host.len);
    asking->supervisor = s;
    asking->probe = probe;
    asking->kind = kind;
    asking->addr = net_addr_with_port(&s->probed, probe->of->ports[0].number);
    probe->asking = asking;
    s->askings++;
    if (kind == LIFECYCLE_METHOD_GRPC) {
        call_health_service(asking, given);
        return;
    }
    if (kind != LIFECYCLE_METHOD_GET) {
        loop_timer_after(s->controller.loop, &asking->timer, given->timeout, on_probe_late);
        tcp_connect(&asking->conn, s->controller.loop, &asking->addr, CLK_NEVER,
                    on_probe_connected);
        return;
    }
    memcpy(asking->path, given->get.data, given->get.len);
    char *host_copy = asking->path + given->get.len + 1;
    bytes_copy(host_copy, host);
    asking->fetch = (struct http_fetch){.addr = asking->addr,
                                        .host = bytes_of(host_copy, host.len),
                                        .method = HTTP1_METHOD_GET,
                                        .target = bytes_of_str(asking->path),
                                        .fields = &agent,
                                        .field_count = 1,
                                        .timeout = given->timeout,
                                        .body_max = 1,
                                        .cut_body = true,
                                        .fresh = true,
                                        .on_done = on_probe_answered};
    http_fetch_start(&s->client, &asking->fetch);
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static void on_probe_due(struct loop_timer *timer)
{
    struct supervised_probe *probe = CONTAINER_OF(timer, struct supervised_probe, timer);
    struct supervised *it = probe->of;
    const enum lifecycle_probe_kind which = which_probe(probe);
    const enum lifecycle_probe_method kind = lifecycle_probe_method(&it->life, which);
    const struct manifest_probe *given =
        which == LIFECYCLE_READY ? &it->manifest.health.ready : &it->manifest.health.live;
    probe->is_asked = true;
    if (kind == LIFECYCLE_METHOD_RUN) {
        shim_run_probe(it->shim, which, given->run, given->timeout);
    } else {
        ask_over_network(probe, given, kind);
    }
}

static void cancel_instances_probe(struct supervised_probe *probe)
{
    struct supervised_asking *asking = probe->asking;
    loop_timer_cancel(probe->of->supervisor->controller.loop, &probe->timer);
    probe->is_asked = false;
    probe->asking = NULL;
    if (asking == NULL) {
        return;
    }
    asking->probe = NULL;
    if (asking->kind == LIFECYCLE_METHOD_GET) {
        http_fetch_cancel(&asking->fetch);
    } else if (asking->kind == LIFECYCLE_METHOD_GRPC) {
        probe_stop(asking->call);
        end_asking(asking, false);
    } else {
        close_asking(asking, ERR_CANCELED);
    }
}

static void count_as_starting(struct supervised *it, bool is_starting)
{
    it->supervisor->starting += (uint32_t)is_starting - (uint32_t)it->is_starting;
    it->is_starting = is_starting;
}

void supervised_probes_cancel(struct supervised *it)
{
    cancel_instances_probe(&it->probes[LIFECYCLE_READY]);
    cancel_instances_probe(&it->probes[LIFECYCLE_LIVE]);
    count_as_starting(it, false);
}

void supervised_probes_look(struct supervised *it)
{
    if (it->life.manifest == NULL || it->life.process != LIFECYCLE_RUNNING || it->life.was_ready) {
        return;
    }
    const enum lifecycle_probe_method kind = lifecycle_probe_method(&it->life, LIFECYCLE_READY);
    if (kind == LIFECYCLE_METHOD_NONE ||
        (kind == LIFECYCLE_METHOD_NOTIFY && shim_status(it->shim)->ready)) {
        lifecycle_record_probe(&it->life, LIFECYCLE_READY, true);
    }
}

void supervised_probes_tend(struct supervised *it)
{
    const clk_ns now = supervised_now(it);
    count_as_starting(it, it->life.process == LIFECYCLE_RUNNING && !it->life.was_ready);
    const clk_ns least = it->is_starting ? it->supervisor->starting * PAUSE_PER_START : 0;
    for (enum lifecycle_probe_kind which = 0; which < LIFECYCLE_PROBES; which++) {
        struct supervised_probe *probe = &it->probes[which];
        const clk_ns pause = lifecycle_probe_interval(&it->life, which, now);
        if (pause == CLK_NEVER) {
            cancel_instances_probe(probe);
        } else if (!probe->is_asked && !loop_timer_is_set(&probe->timer)) {
            loop_timer_set(it->supervisor->controller.loop, &probe->timer,
                           now + (pause > least ? pause : least), on_probe_due);
        }
    }
}
