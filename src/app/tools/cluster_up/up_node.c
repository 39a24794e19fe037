/* Implements `flotilla cluster inspect` and `flotilla cluster configure`, with which `cluster up`
 * reads and changes the configuration of a machine's node. */
#include "cluster_up/up_priv.h"

#include "local_node/local_node.h"
#include "text/text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    HTTP_TLS_PORT = 8501,
    GATEWAY_PORT = 80,
    GATEWAY_TLS_PORT = 443
};

static const char *const FIREWALL_MODES[] = {[PERIMETER_FIREWALL_OFF] = "off",
                                             [PERIMETER_SERVICE_PORTS] = "service-ports",
                                             [PERIMETER_ALL_PORTS] = "all-ports"};

static json_int_t port_or(const struct net_addr *addr, json_int_t fallback)
{
    return addr->len > 0 ? net_addr_port(addr) : fallback;
}

static json_t *describe_listeners(const struct server_plan *plan)
{
    const struct validated_cluster_settings *cluster = &plan->cluster;
    const struct gateway_cfg *gateway = &plan->gateway.cfg;
    struct net_addr peer;
    char peer_host[NET_IP_TEXT_MAX] = "";
    CHECK_OK(net_addr_parse(bytes_of_str(cluster->node.peer_addr), &peer));
    if (!net_addr_is_loopback(&peer)) {
        (void)net_ip_format(&peer, peer_host);
    }
    const struct net_addr *remote_gateway =
        gateway->public_addr.len > 0 || net_addr_is_loopback(&gateway->addr) ? &gateway->public_addr
                                                                             : &gateway->addr;
    return json_pack("{ss sI sI sb sb sI sI sI si si}", "peer_host", peer_host, "peer_port",
                     port_or(&peer, 0), "http_port", port_or(&cluster->http, 0), "has_http_tls",
                     cluster->http_tls.len > 0, "http_tls_is_loopback",
                     cluster->http_tls.len > 0 && net_addr_is_loopback(&cluster->http_tls),
                     "http_tls_port", port_or(&cluster->http_tls, HTTP_TLS_PORT), "gateway_port",
                     port_or(remote_gateway, GATEWAY_PORT), "gateway_tls_port",
                     port_or(&gateway->secure, GATEWAY_TLS_PORT), "first_service_port",
                     (int)plan->fleet.cfg.port_first, "last_service_port",
                     (int)plan->fleet.cfg.port_last);
}

static int inspect(const struct client *client, const struct local_node *node,
                   struct flag_words args)
{
    const struct raw_cluster_settings *given = &node->config.cluster;
    struct node_peers *peers = mem_alloc(sizeof(*peers));
    struct identity identity = {0};
    struct err_note note = {{0}};
    char cluster_id[17] = "";
    (void)args;
    if (local_node_read_identity(node, &identity, peers, &note) == ERR_OK) {
        text_hex64(identity.cluster_id, cluster_id);
    }
    mem_free(peers);
    json_t *json = describe_listeners(&node->plan);
    json_t *more = json_pack(
        "{ss ss ss* ss* ss* ss* sb}", "cluster_id", cluster_id, "firewall",
        FIREWALL_MODES[node->plan.fleet.cfg.perimeter.firewall], "data",
        local_node_is_half_cleared(node) ? NULL : local_node_describe_user_data(node),
        "secret_file", given->secret_file, "http_names", given->http_names, "tls_certificate",
        given->tls_certificate, "public", node->config.gateway.is_public);
    const char *user_data =
        json_object_get(more, "data") != NULL ? local_node_describe_data_beyond_setup(node) : NULL;
    (void)json_object_update_new(json, more);
    (void)json_object_update_new(json, json_pack("{ss ss*}", "user_data",
                                                 user_data != NULL ? user_data : "", "name",
                                                 given->name));
    const int code = client_print_json(client, json);
    json_decref(json);
    return code;
}

static enum err write_and_reload(const struct local_node *node, struct bytes text,
                                 struct err_note *note)
{
    struct err_note second = {{0}};
    TRY(local_node_settings_write(node, text, note));
    if (node->unit_pid == 0 || systemd_unit_control("reload", note) == ERR_OK) {
        return ERR_OK;
    }
    return local_node_settings_write(node, buf_bytes(&node->text), &second) == ERR_OK
               ? err_note_set(note, ERR_IO,
                              "the server has rejected the change, so the file was "
                              "restored; see journalctl -u flotilla")
               : err_note_set(note, ERR_IO, "the server has rejected the change, and %s",
                              second.text);
}

static void warn_if(const struct client *client, bool is_weakened, const char *effect)
{
    if (is_weakened) {
        (void)client_fail(client, CLIENT_OK, "warning: %s", effect);
    }
}

static void warn_of_shorter_retention(const struct client *client, const char *data,
                                      uint64_t before_ms, uint64_t after_ms)
{
    const uint64_t hour_ms = UINT64_C(3600) * 1000;
    if (after_ms < before_ms) {
        (void)client_fail(client, CLIENT_OK,
                          "warning: the retention of %s drops from %" PRIu64 " to %" PRIu64
                          " hours, and this node deletes older data",
                          data, before_ms / hour_ms, after_ms / hour_ms);
    }
}

static void warn_of_weaker_settings(const struct client *client, const struct local_node *before,
                                    const struct local_node *after)
{
    const struct config *old = &before->config;
    const struct config *new = &after->config;
    warn_if(client, !old->gateway.is_public && new->gateway.is_public,
            "everybody can now reach the gateway's routes on this node");
    warn_if(client, !old->cluster.insecure_clients && new->cluster.insecure_clients,
            "clients on other machines no longer need to authenticate");
    warn_if(client, !old->cluster.enable_script_checks && new->cluster.enable_script_checks,
            "everybody who may register a check can now run commands on this node");
    warn_if(client,
            after->plan.fleet.cfg.perimeter.firewall < before->plan.fleet.cfg.perimeter.firewall,
            "the firewall now leaves ports of this node's services open to everybody");
    warn_of_shorter_retention(client, "logs", before->plan.logs.store.retention_ms,
                              after->plan.logs.store.retention_ms);
    warn_of_shorter_retention(client, "metrics", before->plan.logs.store.metric_retention_ms,
                              after->plan.logs.store.metric_retention_ms);
}

static int configure(const struct client *client, const struct local_node *node,
                     struct flag_words args)
{
    const size_t count = args.count / 2;
    struct local_node_setting_change *changes = mem_alloc_array(count, sizeof(*changes));
    struct err_note note = {{0}};
    struct local_node *changed = NULL;
    struct buf text;
    for (size_t i = 0; i < count; i++) {
        changes[i] = (struct local_node_setting_change){args.at[2 * i], args.at[2 * i + 1]};
    }
    buf_init(&text, LOCAL_NODE_SETTINGS_MAX);
    enum err err = local_node_settings_edit(buf_bytes(&node->text), changes, count, &text, &note);
    if (err == ERR_OK) {
        err = write_and_reload(node, buf_bytes(&text), &note);
    }
    if (err == ERR_OK) {
        err = local_node_open(node->path, &changed, &note);
    }
    if (err == ERR_OK) {
        warn_of_weaker_settings(client, node, changed);
    }
    local_node_free(changed);
    buf_done(&text);
    mem_free(changes);
    return err == ERR_OK ? CLIENT_OK
                         : client_fail(client, CLIENT_FAILED, "%s: %s", node->path,
                                       note.text[0] != '\0' ? note.text : err_text(err));
}

static int run_with_node(const struct cli_call *call, size_t min_args, size_t max_args,
                         int (*action)(const struct client *client, const struct local_node *node,
                                       struct flag_words args))
{
    const struct client client = {.command = call->title};
    struct up_node_options options = {.config = LOCAL_NODE_SETTINGS};
    struct local_node *node = NULL;
    struct flag_words args;
    struct err_note note = {{0}};
    int code = CLIENT_OK;
    if (!cli_read(call, &options, min_args, max_args, &args, &code)) {
        return code;
    }
    if (args.count % 2 != 0) {
        return cli_usage(call, "the key \"%s\" has no value", args.at[args.count - 1]);
    }
    enum err err = local_node_open(options.config, &node, &note);
    if (err == ERR_OK && !node->has_unit) {
        err = err_note_set(&note, ERR_CONFLICT,
                           SYSTEMD_UNIT_NAME " does not start a server with %s: "
                                             "see docs/guides/install.md",
                           node->path);
    }
    if (err == ERR_OK) {
        err = local_node_lock_for_changes(node, &note);
    }
    code = err == ERR_OK ? action(&client, node, args)
                         : client_fail(&client, CLIENT_FAILED, "%s", note.text);
    local_node_free(node);
    return code;
}

int up_run_inspect(const struct cli_call *call)
{
    return run_with_node(call, 0, 0, inspect);
}

int up_run_configure(const struct cli_call *call)
{
    return run_with_node(call, 2, FLAGS_ANY_COUNT, configure);
}
