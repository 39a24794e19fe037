/* Serves the NATS monitoring port: /varz, /healthz, /routez and the index page. /connz and /subsz
 * are in nats_connz.c. The system account gets the same reports (nats_system.c).
 *
 * Source: the responses of nats-server 2.9.10. Fields that have no meaning in Flotilla are
 * omitted. */
#include "member/member.h"
#include "nats/nats_priv.h"
#include "text/text.h"
#include "web/web_route.h"
#include "json/json_out.h"

#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

static struct nats_frontend *nats_frontend_of_request(const struct web_ask *request)
{
    return CONTAINER_OF(request->frontend, struct nats_frontend, monitor.frontend);
}

void nats_write_time_field(struct json_out *out, const char *key, clk_ms time_ms)
{
    char text[25];
    text_utc(time_ms, text);
    json_out_field_str(out, key, text);
}

void nats_write_duration_field(struct json_out *out, const char *key, clk_ms from_ms, clk_ms to_ms)
{
    unsigned long long seconds = to_ms > from_ms ? (to_ms - from_ms) / 1000 : 0;
    char full[64];
    (void)snprintf(full, sizeof(full), "%llud%lluh%llum%llus", seconds / 86400, seconds / 3600 % 24,
                   seconds / 60 % 60, seconds % 60);
    const char *text = full;
    while (text[0] == '0' && text[1] != 's') {
        text += 2;
    }
    json_out_field_str(out, key, text);
}

/* ---- the other nodes ------------------------------------------------------------------------- */

struct routez_listing {
    struct node *node;
    struct json_out *out; /* if NULL, the routes are only counted */
    uint64_t count;
};

static enum err write_routez_entry(void *context, const struct member *member)
{
    struct routez_listing *routing = context;
    char host[MEMBER_ADDRESS_MAX + 1];
    uint16_t port = 0;
    if (member->node == node_config(routing->node)->id || member->state != MEMBER_ALIVE ||
        text_parse_host_port(member->peer_address, host, sizeof(host), &port) != ERR_OK) {
        return ERR_OK;
    }
    routing->count++;
    if (routing->out != NULL) {
        json_out_object(routing->out);
        json_out_field_u64(routing->out, "rid", member->node);
        json_out_field_bytes(routing->out, "remote_id", member->name);
        json_out_field_bytes(routing->out, "remote_name", member->name);
        json_out_field_bytes(routing->out, "name", member->name);
        json_out_field_str(routing->out, "ip", host);
        json_out_field_u64(routing->out, "port", port);
        json_out_object_end(routing->out);
    }
    return ERR_OK;
}

static enum err write_routez_entries(void *context, struct table_txn *txn)
{
    return member_each(txn, write_routez_entry, context);
}

static uint64_t count_and_write_routes(const struct nats_frontend *nats, struct json_out *out)
{
    struct routez_listing routing = {.node = nats->node, .out = out};
    return node_peek(nats->edges[0].node, 0, write_routez_entries, &routing) == ERR_OK
               ? routing.count
               : 0;
}

void nats_write_routez(struct nats_frontend *nats, struct json_out *out)
{
    json_out_field_array(out, "routes");
    uint64_t count = count_and_write_routes(nats, out);
    json_out_array_end(out);
    json_out_field_u64(out, "num_routes", count);
}

static void handle_routez(const struct web_ask *request)
{
    struct json_out out;
    nats_monitor_response_begin(request, &out);
    nats_write_routez(nats_frontend_of_request(request), &out);
    web_send_json_object(request, &out);
}

/* ---- /varz ----------------------------------------------------------------------------------- */

void nats_monitor_response_begin(const struct web_ask *request, struct json_out *ret_out)
{
    json_out_init(ret_out, request->http->out, true);
    json_out_object(ret_out);
    json_out_field_str(ret_out, "server_id", nats_frontend_of_request(request)->id);
    nats_write_time_field(ret_out, "now", loop_wall_ms(request->frontend->web->loop));
}

static uint64_t resident_bytes(void)
{
    char text[128] = "";
    uint64_t pages = 0;
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL) {
        return 0;
    }
    const char *second = fgets(text, sizeof(text), file) == NULL ? NULL : strchr(text, ' ');
    (void)fclose(file);
    if (second == NULL ||
        text_parse_u64(bytes_of(second + 1, strcspn(second + 1, " ")), &pages) != ERR_OK) {
        return 0;
    }
    return pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* Returns CPU use as a percentage of one core, averaged since the previous sample. Samples are at
 * least a second apart. */
static double cpu_percent(struct nats_monitor *monitor, clk_ns now)
{
    struct rusage usage;
    if (now - monitor->cpu_at >= CLK_S(1) && getrusage(RUSAGE_SELF, &usage) == 0) {
        clk_ns used = CLK_S(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
                      CLK_US(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
        monitor->cpu = 100.0 * (double)(used - monitor->cpu_used) / (double)(now - monitor->cpu_at);
        monitor->cpu_used = used;
        monitor->cpu_at = now;
    }
    return monitor->cpu;
}

static void write_frontend_limits(const struct nats_cfg *cfg, struct json_out *out)
{
    const struct nats_limits *limits = &cfg->limits;
    char host[NET_IP_TEXT_MAX];
    json_out_field_u64(out, "max_connections", limits->clients_max);
    if (limits->subscriptions_max > 0) {
        json_out_field_u64(out, "max_subscriptions", limits->subscriptions_max);
    }
    json_out_field_u64(out, "ping_interval", CLK_MS(limits->ping_ms));
    json_out_field_u64(out, "ping_max", limits->pings_max);
    const uint16_t port = cfg->monitor.len > 0 ? net_addr_port(&cfg->monitor) : 0;
    json_out_field_str(out, "http_host", port > 0 ? net_ip_format(&cfg->monitor, host) : "");
    json_out_field_u64(out, "http_port", cfg->monitor_tls ? 0 : port);
    json_out_field_str(out, "http_base_path", "");
    json_out_field_u64(out, "https_port", cfg->monitor_tls ? port : 0);
    json_out_field_double(out, "auth_timeout", (double)limits->hello_ms / 1000);
    json_out_field_double(out, "tls_timeout", (double)limits->hello_ms / 1000);
    json_out_field_u64(out, "max_control_line", limits->line_max);
    json_out_field_u64(out, "max_pending", limits->pending_max);
    json_out_field_u64(out, "write_deadline", CLK_MS(limits->write_ms));
}

/* Returns the sum over all edge threads of the counter at `offset` in struct nats_metrics. */
static uint64_t sum_counter(const struct nats_frontend *nats, size_t offset)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < nats->count; i++) {
        const void *counter = (const char *)&nats->edges[i].metrics + offset;
        sum += metric_get(counter);
    }
    return sum;
}

static uint64_t count_subscriptions(const struct nats_frontend *nats)
{
    int64_t subscriptions = 0;
    for (uint32_t i = 0; i < nats->count; i++) {
        subscriptions += metric_gauge_get(&nats->edges[i].metrics.subscriptions);
    }
    return (uint64_t)subscriptions;
}

static void write_frontend_counts(const struct nats_frontend *nats, struct json_out *out)
{
    static const struct {
        const char *name;
        size_t offset;
    } COUNTERS[] = {
        {"total_connections", offsetof(struct nats_metrics, accepted)},
        {"in_msgs", offsetof(struct nats_metrics, in_msgs)},
        {"out_msgs", offsetof(struct nats_metrics, out_msgs)},
        {"in_bytes", offsetof(struct nats_metrics, in_bytes)},
        {"out_bytes", offsetof(struct nats_metrics, out_bytes)},
        {"slow_consumers", offsetof(struct nats_metrics, slow)},
    };

    for (size_t k = 0; k < COUNT_OF(COUNTERS); k++) {
        json_out_field_u64(out, COUNTERS[k].name, sum_counter(nats, COUNTERS[k].offset));
    }
    json_out_field_u64(out, "connections", atomic_load(&nats->clients));
    json_out_field_u64(out, "subscriptions", count_subscriptions(nats));
}

static void write_process_usage(struct nats_frontend *nats, struct json_out *out)
{
    json_out_field_u64(out, "mem", resident_bytes());
    json_out_field_u64(out, "cores", (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
    json_out_field_double(out, "cpu", cpu_percent(&nats->monitor, loop_now(nats->edges[0].loop)));
}

void nats_write_varz(struct nats_frontend *nats, struct json_out *out)
{
    uint64_t routes = count_and_write_routes(nats, NULL);
    nats_write_server_info(&nats->edges[0], NULL, out);
    write_frontend_limits(&nats->cfg, out);
    json_out_field_object(out, "cluster");
    json_out_field_str(out, "name", node_config(nats->node)->datacenter);
    json_out_object_end(out);
    nats_write_time_field(out, "start", nats->start_ms);
    nats_write_time_field(out, "config_load_time", nats->edges[0].users_ms);
    nats_write_duration_field(out, "uptime", nats->start_ms, loop_wall_ms(nats->edges[0].loop));
    write_process_usage(nats, out);
    json_out_field_u64(out, "routes", routes);
    json_out_field_u64(out, "remotes", routes);
    json_out_field_u64(out, "leafnodes", 0);
    write_frontend_counts(nats, out);
}

static void handle_varz(const struct web_ask *request)
{
    struct nats_frontend *nats = nats_frontend_of_request(request);
    struct json_out out;
    nats_monitor_response_begin(request, &out);
    nats_write_varz(nats, &out);
    json_out_field_object(&out, "jetstream");
    json_out_field_object(&out, "config");
    json_out_field_str(&out, "store_dir", node_config(nats->node)->data_dir);
    json_out_field_bool(&out, "sync_always", true);
    json_out_object_end(&out);
    json_out_object_end(&out);
    web_send_json_object(request, &out);
}

/* ---- statistics for the system account ------------------------------------------------------- */

static void write_traffic(const struct nats_frontend *nats, struct json_out *out)
{
    json_out_field_object(out, "sent");
    json_out_field_u64(out, "msgs", sum_counter(nats, offsetof(struct nats_metrics, out_msgs)));
    json_out_field_u64(out, "bytes", sum_counter(nats, offsetof(struct nats_metrics, out_bytes)));
    json_out_object_end(out);
    json_out_field_object(out, "received");
    json_out_field_u64(out, "msgs", sum_counter(nats, offsetof(struct nats_metrics, in_msgs)));
    json_out_field_u64(out, "bytes", sum_counter(nats, offsetof(struct nats_metrics, in_bytes)));
    json_out_object_end(out);
    json_out_field_u64(out, "slow_consumers",
                       sum_counter(nats, offsetof(struct nats_metrics, slow)));
}

void nats_write_statsz(struct nats_frontend *nats, struct json_out *out)
{
    nats_write_time_field(out, "start", nats->start_ms);
    write_process_usage(nats, out);
    json_out_field_u64(out, "connections", atomic_load(&nats->clients));
    json_out_field_u64(out, "total_connections",
                       sum_counter(nats, offsetof(struct nats_metrics, accepted)));
    json_out_field_u64(out, "active_accounts", 2);
    json_out_field_u64(out, "subscriptions", count_subscriptions(nats));
    write_traffic(nats, out);
    json_out_field_array(out, "routes");
    uint64_t routes = count_and_write_routes(nats, out);
    json_out_array_end(out);
    json_out_field_u64(out, "active_servers", routes + 1);
}

void nats_write_account_statz(struct nats_frontend *nats, struct json_out *out)
{
    const uint64_t all = atomic_load(&nats->clients);
    const uint64_t clients = all - min_u64(all, atomic_load(&nats->system.clients));
    json_out_field_array(out, "account_statz");
    json_out_object(out);
    json_out_field_str(out, "acc", nats_account_name(nats, false));
    json_out_field_str(out, "name", nats_account_name(nats, false));
    json_out_field_u64(out, "conns", clients);
    json_out_field_u64(out, "total_conns", clients);
    json_out_field_u64(out, "num_subscriptions", count_subscriptions(nats));
    write_traffic(nats, out);
    json_out_object_end(out);
    json_out_array_end(out);
}

/* ---- other endpoints ------------------------------------------------------------------------- */

/* Returns why this node cannot serve clients, or NULL if it can. */
static const char *find_health_error(const struct nats_frontend *nats)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(nats->edges[0].node, status);
    const bool has_leader = status->meta.leader != 0;
    mem_free(status);
    if (nats->edges[0].is_lame) {
        return "the server is in lame duck mode";
    }
    return has_leader ? NULL : "JetStream has not established contact with a meta leader";
}

void nats_write_healthz(struct nats_frontend *nats, struct json_out *out)
{
    const char *error = find_health_error(nats);
    json_out_field_str(out, "status", error == NULL ? "ok" : "unavailable");
    json_out_field_u64(out, "status_code", error == NULL ? 200 : 503);
    if (error != NULL) {
        json_out_field_str(out, "error", error);
    }
}

/* Serves /healthz. A liveness probe passes one of the js-* parameters below, and then only this
 * process is checked, not the cluster. */
static void handle_healthz(const struct web_ask *request)
{
    const bool is_liveness = web_flag(request, "js-enabled-only") ||
                             web_flag(request, "js-enabled") || web_flag(request, "js-server-only");
    const char *error = is_liveness ? NULL : find_health_error(nats_frontend_of_request(request));
    char text[128] = "{\"status\":\"ok\"}";
    if (error != NULL) {
        (void)snprintf(text, sizeof(text), "{\"status\":\"unavailable\",\"error\":\"%s\"}", error);
    }
    web_answer_text(request, error == NULL ? 200 : 503, "application/json", text);
}

static void handle_monitor_index(const struct web_ask *request)
{
    web_answer_text(request, 200, "text/plain", "/varz\n/connz\n/subsz\n/routez\n/jsz\n/healthz\n");
}

enum err nats_monitor_open(struct nats_frontend *nats, struct err_note *note)
{
    static const struct web_route ROUTES[] = {
        {"/varz", WEB_GET, ACCESS_AGENT, WEB_READS, handle_varz},
        {"/connz", WEB_GET, ACCESS_AGENT, WEB_READS, nats_handle_connz},
        {"/subsz", WEB_GET, ACCESS_AGENT, WEB_READS, nats_handle_subsz},
        {"/subscriptionsz", WEB_GET, ACCESS_AGENT, WEB_READS, nats_handle_subsz},
        {"/routez", WEB_GET, ACCESS_AGENT, WEB_READS, handle_routez},
        {"/healthz", WEB_GET, ACCESS_AGENT, WEB_OPEN, handle_healthz},
        {"/", WEB_GET, ACCESS_AGENT, WEB_OPEN, handle_monitor_index},
    };
    struct nats_monitor *monitor = &nats->monitor;
    struct web_config config = WEB_CONFIG_DEFAULT;
    config.passwords = true; /* NATS tools can pass credentials only in the URL */
    web_open(&monitor->web, nats->edges[0].node, &config);
    monitor->is_open = true;
    monitor->frontend = (struct web_frontend){
        .errors = WEB_ERRORS_PLAIN, .routes = ROUTES, .route_count = COUNT_OF(ROUTES)};
    web_mount(&monitor->web, BYTES_LITERAL("/"), &monitor->frontend);
    if (nats->dependencies.mount != NULL) {
        nats->dependencies.mount(nats->dependencies.self, &monitor->web, nats->id);
    }
    struct tls_context *tls = nats->cfg.monitor_tls ? nats->dependencies.tls[0] : NULL;
    return http_server_listen(&monitor->web.server, &nats->cfg.monitor, tls, false, note);
}

static void on_monitor_closed(struct web *web)
{
    struct nats_frontend *nats = CONTAINER_OF(web, struct nats_frontend, monitor.web);
    nats->monitor.is_open = false;
    nats_edge_finish_drain_if_empty(&nats->edges[0]);
}

void nats_monitor_close(struct nats_frontend *nats)
{
    if (nats->monitor.is_open) {
        web_drain(&nats->monitor.web, on_monitor_closed);
    }
}
