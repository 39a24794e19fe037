/* Defines the flags, listeners and components of the message queue. */
#include "queue_server/queue_server.h"

#include "broker/broker.h"
#include "jetstream/jetstream.h"
#include "nats/nats.h"
#include "payloads/payloads_node.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>

#define NATS_DEFAULT    "127.0.0.1:4222"
#define MONITOR_DEFAULT "127.0.0.1:8222"
#define RANGE(field)    limits->field, NATS_LIMITS_MIN.field, NATS_LIMITS_MAX.field
#define AT(field)       offsetof(struct queue_settings, field)
#define PLAN(field)     offsetof(struct queue_resolved_config, field)

/* ---- settings -------------------------------------------------------------------------------- */

static void set_defaults(void *settings)
{
    *(struct queue_settings *)settings =
        (struct queue_settings){.tls = "off", .limits = NATS_LIMITS_DEFAULT};
}

static enum listener_auth_method listener_auth_kind(const struct nats_cfg *cfg)
{
    return cfg->verifies ? PLANNER_CERTIFICATES : PLANNER_TOKENS;
}

static enum err check_nats_limits(const struct nats_limits *limits, struct planner *p)
{
    const struct {
        const char *flag;
        uint64_t value;
        uint64_t least;
        uint64_t most;
        const char *unit;
    } all[] = {
        {"max-payload", RANGE(payload_max), " bytes"},
        {"max-line", RANGE(line_max), " bytes"},
        {"max-pending", limits->pending_max, limits->payload_max, NATS_LIMITS_MAX.pending_max,
         " bytes"},
        {"memory", RANGE(memory_max), " bytes"},
        {"clients", RANGE(clients_max), ""},
        {"ping", RANGE(ping_ms), " milliseconds"},
        {"pings", RANGE(pings_max), ""},
        {"write-deadline", RANGE(write_ms), " milliseconds"},
        {"connect-timeout", RANGE(hello_ms), " milliseconds"},
        {"lame-duck", RANGE(lame_duck_ms), " milliseconds"},
    };

    for (size_t i = 0; i < COUNT_OF(all); i++) {
        if (all[i].value < all[i].least || all[i].value > all[i].most) {
            return PLANNER_REJECT(p, "--nats-%s: must be from %llu to %llu%s", all[i].flag,
                                  (unsigned long long)all[i].least, (unsigned long long)all[i].most,
                                  all[i].unit);
        }
    }
    return ERR_OK;
}

static enum err plan_nats_tls(const struct queue_settings *given, struct nats_cfg *cfg,
                              struct planner *p)
{
    struct bytes word = text_trim(bytes_of_str(given->tls));
    bool on = false;
    if (text_read_flag(word, &on) == ERR_OK) {
        cfg->tls = on ? NATS_TLS_REQUIRED : NATS_TLS_OFF;
    } else if (bytes_eq_nocase(word, BYTES_LITERAL("optional"))) {
        cfg->tls = NATS_TLS_OPTIONAL;
    } else if (bytes_eq_nocase(word, BYTES_LITERAL("first"))) {
        cfg->tls = NATS_TLS_FIRST;
    } else {
        return PLANNER_REJECT(p, "--nats-tls: \"%s\" is not off, on, optional or first",
                              given->tls);
    }
    cfg->monitor_tls = given->monitor_tls;
    cfg->verifies = p->given.tls_clients != NULL && cfg->tls != NATS_TLS_OFF;
    if (cfg->tls != NATS_TLS_OFF || cfg->monitor_tls) {
        TRY(planner_require_certificate(p, cfg->tls != NATS_TLS_OFF ? "nats-tls"
                                                                    : "nats-monitor-tls"));
    }
    if (cfg->verifies && cfg->tls == NATS_TLS_OPTIONAL) {
        return PLANNER_REJECT(p, "--nats-tls optional would let clients connect without the "
                                 "certificate that --tls-clients requires");
    }
    return ERR_OK;
}

static enum err plan_nats_websocket(const struct queue_settings *given, struct nats_cfg *cfg,
                                    struct planner *p)
{
    struct bytes origins = bytes_of_str(given->origins != NULL ? given->origins : "*");
    for (struct bytes item; text_next_item(&origins, &item);) {
        if (!bytes_eq_str(item, "*") && !bytes_eq_str(item, "same") &&
            bytes_find(item, '/') == item.len) {
            return PLANNER_REJECT(p,
                                  "--nats-websocket-origins: \"%.*s\" is not same, * or an origin "
                                  "such as https://shop.example",
                                  BYTES_PRINT(item));
        }
    }
    if (given->websocket_tls) {
        TRY(planner_require_certificate(p, "nats-websocket-tls"));
    }
    if (cfg->verifies && !given->websocket_tls) {
        return PLANNER_REJECT(p, "--nats-websocket without --nats-websocket-tls would let clients "
                                 "connect without the certificate that --tls-clients requires");
    }
    cfg->websocket_tls = given->websocket_tls;
    cfg->origins = given->origins;
    return planner_parse_listen_address(p, "nats-websocket", given->websocket,
                                        listener_auth_kind(cfg), &cfg->websocket);
}

static enum err plan_nats_listeners(const void *settings, void *dest, struct planner *p)
{
    const struct queue_settings *given = settings;
    struct queue_resolved_config *plan = dest;
    struct nats_cfg *cfg = &plan->nats;
    const char *text = given->addr != NULL ? given->addr : NATS_DEFAULT;
    const char *monitor = given->monitor != NULL ? given->monitor : MONITOR_DEFAULT;
    bool has_monitor = !text_is_off(bytes_of_str(monitor));
    bool has_websocket = given->websocket != NULL && !text_is_off(bytes_of_str(given->websocket));
    p->cluster->node.payloads = &PAYLOADS_HOOKS; /* needed whether or not NATS is enabled */
    cfg->file_store_max = given->file_store_max;
    cfg->memory_store_max = given->memory_store_max;
    if (text_is_off(bytes_of_str(text))) {
        return (given->monitor != NULL && has_monitor) || has_websocket
                   ? PLANNER_REJECT(p, "--nats-%s requires --nats",
                                    has_websocket ? "websocket" : "monitor")
                   : ERR_OK;
    }
    if (given->domain != NULL &&
        (!subject_is_literal(bytes_of_str(given->domain)) || strchr(given->domain, '.') != NULL ||
         strlen(given->domain) >= NODE_NAME_MAX)) {
        return PLANNER_REJECT(p, "--nats-domain: \"%s\" must be a single short word",
                              given->domain);
    }
    cfg->domain = given->domain;
    cfg->limits = given->limits;
    TRY(check_nats_limits(&cfg->limits, p));
    TRY(plan_nats_tls(given, cfg, p));
    TRY(planner_parse_listen_address(p, "nats", text, listener_auth_kind(cfg), &cfg->addr));
    /* The default monitoring port is opened only if the NATS listener also uses its default
     * address. */
    if (has_monitor && (given->monitor != NULL || given->addr == NULL)) {
        TRY(planner_parse_listen_address(p, "nats-monitor", monitor, PLANNER_TOKENS,
                                         &cfg->monitor));
    }
    plan->has_tls = cfg->tls != NATS_TLS_OFF;
    plan->monitor_unnamed = given->monitor == NULL;
    plan->unnamed = given->addr == NULL && given->advertise == NULL && !has_websocket &&
                    cfg->tls == NATS_TLS_OFF && (given->monitor == NULL || !has_monitor);
    return has_websocket ? plan_nats_websocket(given, cfg, p) : ERR_OK;
}

/* Sets the NATS address to advertise to clients, once it is known whether the listener is
 * enabled. */
static enum err plan_advertised_address(const void *settings, void *plan, struct planner *p)
{
    struct node_cfg *node = &p->cluster->node;
    const struct net_addr *peer = &p->cluster->peer;
    const struct net_addr *addr = &((struct queue_resolved_config *)plan)->nats.addr;
    const char *configured = ((const struct queue_settings *)settings)->advertise;
    char ip[NET_IP_TEXT_MAX];
    if (addr->len == 0) {
        return ERR_OK;
    }
    if (configured != NULL) {
        return text_is_off(bytes_of_str(configured))
                   ? ERR_OK
                   : planner_check_advertised_address(p, "nats-advertise", configured,
                                                      node->nats_advertised);
    }
    const char *host = !net_addr_is_any(addr)        ? net_ip_format(addr, ip)
                       : node->advertised[0] != '\0' ? node->advertised
                                                     : net_ip_format(peer, ip);
    /* Do not advertise a loopback host for a listener on all addresses: remote clients would try to
     * connect to their own machine. */
    bool misleads = net_addr_is_any(addr) && text_is_this_machine(bytes_of_str(host));
    bool is_v6 = strchr(host, ':') != NULL && host[0] != '[';
    if (!misleads && config_may_advertise(host, peer)) {
        (void)snprintf(node->nats_advertised, sizeof(node->nats_advertised), "%s%.245s%s:%u",
                       is_v6 ? "[" : "", host, is_v6 ? "]" : "", net_addr_port(addr));
    }
    return ERR_OK;
}

/* Without the NATS listener, disables monitoring and the advertised address too. */
static void disable_monitor_if_nats_is_off(void *plan, struct node_cfg *node)
{
    struct nats_cfg *cfg = &((struct queue_resolved_config *)plan)->nats;
    if (cfg->addr.len == 0) {
        cfg->monitor.len = 0;
        node->nats_advertised[0] = '\0';
    }
}

/* ---- components ------------------------------------------------------------------------------ */

static enum err start_jetstream(void *state, struct err_note *note)
{
    struct queue_server *self = state;
    const struct jetstream_cfg cfg = {
        .domain = self->cfg->domain,
        .account = self->cfg->account != NULL ? self->cfg->account : "$G",
        .is_disabled = self->cfg->no_jetstream,
        .store_max = {.storage = self->cfg->file_store_max, .memory = self->cfg->memory_store_max}};
    (void)note;
    self->jetstream = jetstream_start(self->cluster->node, &cfg);
    return ERR_OK;
}

static void stop_jetstream(void *state)
{
    jetstream_stop(((struct queue_server *)state)->jetstream);
}

static void mount_jetstream_monitoring(void *self, struct web *web, const char *server_id)
{
    jetstream_mount_monitoring(self, web, server_id);
}

static void report_jetstream(void *self, const struct json_out *begun, bool is_varz,
                             struct bytes options, struct bytes reply)
{
    jetstream_report(self, begun, is_varz, options, reply);
}

static void log_client_ports(const struct nats_cfg *cfg)
{
    listeners_log("nats", &cfg->addr);
    listeners_log("nats-websocket", &cfg->websocket);
}

static enum err start_nats(void *state, struct err_note *note)
{
    struct queue_server *self = state;
    const struct nats_dependencies extras = {.tls = self->cluster->certificates.serving,
                                             .mount = mount_jetstream_monitoring,
                                             .report_jetstream = report_jetstream,
                                             .self = self->jetstream};
    if (self->cfg->addr.len == 0) {
        return ERR_OK;
    }
    TRY(nats_start(self->cluster->node, self->cfg, &extras, &self->nats, note));
    if (!self->cfg->listens_late) {
        log_client_ports(self->cfg);
    }
    listeners_log("nats-monitor", &self->cfg->monitor);
    return ERR_OK;
}

static enum err open_deferred_nats_listeners(void *state, struct err_note *note)
{
    struct queue_server *self = state;
    if (self->nats != NULL && self->cfg->listens_late) {
        TRY(nats_open_deferred_listeners(self->nats, note));
        log_client_ports(self->cfg);
    }
    return ERR_OK;
}

static void reload_nats_users(void *state)
{
    struct queue_server *self = state;
    struct err_note note = {{0}};
    if (self->nats != NULL && nats_reload_users(self->nats, &note) != ERR_OK) {
        log_event(LOG_NATS_USERS_UNUSABLE, "detail=%s", note.text);
    }
}

void queue_server_drain(struct queue_server *server, void (*on_empty)(void *self), void *self)
{
    if (server->nats != NULL) {
        nats_drain(server->nats, on_empty, self);
    } else {
        on_empty(self);
    }
}

COMPONENT_STOP(queue_server, nats)
COMPONENT_RELEASE(queue_server, nats)
COMPONENT_RELEASE(queue_server, jetstream)
FRONTEND_OPEN_CLOSE(broker)

static bool has_nats_users(const void *nats, uint32_t edge)
{
    return nats != NULL && nats_has_users(nats, edge);
}

static void mount_queue_http_api(const struct frontend_instance *at)
{
    const struct queue_server *self = at->self;
    const struct jetstream_http_nats_settings port = {.payload_max = self->cfg->limits.payload_max,
                                                      .has_users = has_nats_users,
                                                      .self = self->nats};
    jetstream_mount_queues_http_api(self->jetstream, at->web, &port);
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* clang-format off */
static const struct flag FLAGS[] = {
    {"nats", FLAG_TEXT, "HOST:PORT", "NATS listener address, or off (default 127.0.0.1:4222)", AT(addr)},
    {"nats-monitor", FLAG_TEXT, "HOST:PORT", "NATS monitoring listener address (/varz, /connz, /jsz), or off (default 127.0.0.1:8222; none if --nats is set)", AT(monitor)},
    {"nats-monitor-tls", FLAG_SWITCH, NULL, "Use TLS on the NATS monitoring listener", AT(monitor_tls)},
    {"nats-websocket", FLAG_TEXT, "HOST:PORT", "NATS WebSocket listener address (default: none)", AT(websocket)},
    {"nats-websocket-tls", FLAG_SWITCH, NULL, "Use TLS on the NATS WebSocket listener", AT(websocket_tls)},
    {"nats-websocket-origins", FLAG_TEXT, "URL,...", "Allowed WebSocket origins; same for the listener's own address, * for all (default: localhost)", AT(origins)},
    {"nats-advertise", FLAG_TEXT, "HOST:PORT", "Address of this node that all nodes advertise to NATS clients, or off (default: the listener address)", AT(advertise)},
    {"nats-tls", FLAG_TEXT, "off|on|optional|first", "NATS TLS mode: on requires TLS after INFO, optional allows it, first starts it before INFO (default off)", AT(tls)},
    {"nats-domain", FLAG_TEXT, "NAME", "JetStream domain that clients may specify (default: none)", AT(domain)},
    {"nats-max-file-store", FLAG_BYTES, "SIZE", "Maximum size of all file streams together (default: no limit)", AT(file_store_max)},
    {"nats-max-memory-store", FLAG_BYTES, "SIZE", "Maximum size of all memory streams together (default: no limit)", AT(memory_store_max)},
    {"nats-max-payload", FLAG_BYTES, "SIZE", "Maximum message size, up to 64MiB (default 1MiB)", AT(limits.payload_max)},
    {"nats-max-line", FLAG_BYTES, "SIZE", "Maximum length of a protocol control line (default 4096)", AT(limits.line_max)},
    {"nats-max-pending", FLAG_BYTES, "SIZE", "Maximum pending bytes per client before it is disconnected (default 64MiB)", AT(limits.pending_max)},
    {"nats-memory", FLAG_BYTES, "SIZE", "Memory limit for all client buffers; the client that uses the most is disconnected (default 512MiB)", AT(limits.memory_max)},
    {"nats-clients", FLAG_NUMBER, "N", "Maximum NATS connections (default 65536)", AT(limits.clients_max)},
    {"nats-subscriptions", FLAG_NUMBER, "N", "Maximum subscriptions per connection, 0 for unlimited (default 0)",
     AT(limits.subscriptions_max)},
    {"nats-ping", FLAG_MS, "TIME", "Idle time before the server sends a PING (default 2min)", AT(limits.ping_ms)},
    {"nats-pings", FLAG_NUMBER, "N", "Unanswered PINGs before a connection is closed as stale (default 2)", AT(limits.pings_max)},
    {"nats-write-deadline", FLAG_MS, "TIME", "Time that a client may go without reading its pending data (default 10s)", AT(limits.write_ms)},
    {"nats-connect-timeout", FLAG_MS, "TIME", "Time that a client has to authenticate, and separately for the TLS handshake (default 2s)", AT(limits.hello_ms)},
    {"nats-lame-duck", FLAG_MS, "TIME", "Lame duck period: after SIGUSR2 the node disconnects clients over this time, then stops (default 2min)", AT(limits.lame_duck_ms)},
};

static const struct settings_section SECTIONS[] = {
    {600, plan_nats_listeners, FLAG_TABLE(FLAGS)},
    {910, .check = plan_advertised_address},
};

static const struct listener_spec LISTENERS[] = {
    {150, "nats", PLAN(nats.addr), LISTENER_API | LISTENER_YIELDS | LISTENER_PER_EDGE, PLAN(unnamed),
     offsetof(struct node_cfg, nats_addr), PLAN(has_tls), disable_monitor_if_nats_is_off},
    {140, "nats-websocket", PLAN(nats.websocket), LISTENER_API, .has_tls = PLAN(nats.websocket_tls)},
    {160, "nats-monitor", PLAN(nats.monitor), LISTENER_YIELDS, PLAN(monitor_unnamed), .has_tls = PLAN(nats.monitor_tls)},
};

static const struct server_component COMPONENTS[] = {
    {320, "jetstream", COMPONENT_FRONTEND, start_jetstream, stop_jetstream, .release = release_jetstream},
    {390, "nats", COMPONENT_FRONTEND, start_nats, stop_nats, release_nats, .reload = reload_nats_users},
    {910, "nats ports", COMPONENT_FRONTEND, .start = open_deferred_nats_listeners},
};

static const struct frontend_spec FRONTENDS[] = {
    {40, open_broker, .close = close_broker},
    {240, .open = mount_queue_http_api},
};
/* clang-format on */

const struct subsystem QUEUE_SUBSYSTEM = {set_defaults, SUBSYSTEM_TABLE(SECTIONS),
                                          SUBSYSTEM_TABLE(LISTENERS), SUBSYSTEM_TABLE(COMPONENTS),
                                          SUBSYSTEM_TABLE(FRONTENDS)};
