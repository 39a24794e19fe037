/* Keeps `flotilla deploy` from reporting success for a service that its clients cannot reach.
 *
 * A port that another service publishes, or on which the contacted node listens, is rejected before
 * any release. Only a node can find out that another program has the port, or that a firewall is
 * closed, so the nodes' warnings are read after the rollout. A node's label shows which ports its
 * warning covers. */
#include "fleet_cli/cli_deploy.h"
#include "json_in/json_in.h"
#include "manifest/manifest_network.h"
#include "network/router.h"
#include "text/url.h"

#include <stdio.h>

#define RETRY_TIME CLK_S(5) /* a node tries again after 3 s, and then reports */

enum {
    POLL_MS = 100
};

static struct manifest_port parse_published_port(struct bytes text)
{
    struct manifest_port port;
    (void)manifest_parse_port(text, &port);
    port.node_port = port.node_port != 0 ? port.node_port : port.number;
    return port;
}

static bool is_same_node_port(struct manifest_port port, struct bytes text)
{
    const struct manifest_port other = parse_published_port(text);
    return other.node_port == port.node_port && other.is_udp == port.is_udp;
}

static bool is_deployed_now(const struct deploy_command *d, const char *name)
{
    for (size_t i = 0; i < d->count; i++) {
        if (d->services[i].is_chosen && strcmp(d->services[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

static bool publishes(const json_t *service, struct manifest_port port)
{
    const json_t *entries = json_object_get(service, "publish");
    JSON_IN_FOREACH (entry, entries) {
        if (is_same_node_port(port, json_in_text(entry))) {
            return true;
        }
    }
    return false;
}

/* Returns the name of another service that will publish the port, or NULL. */
static const char *find_rival(const struct deploy_command *d,
                              const struct deploy_service_definition *s, const json_t *services,
                              struct manifest_port port)
{
    for (const struct deploy_service_definition *other = d->services; other < s; other++) {
        if (other->is_chosen && publishes(other->json, port)) {
            return other->name;
        }
    }
    JSON_IN_FOREACH (service, services) {
        if (publishes(service, port) && !cli_fleet_field_is(service, "state", "removing") &&
            !is_deployed_now(d, client_text(service, "name")) &&
            !cli_deploy_removes_first(d, client_text(service, "name"))) {
            return client_text(service, "name");
        }
    }
    return NULL;
}

static bool is_published_by(const json_t *services, const char *name, struct manifest_port port)
{
    JSON_IN_FOREACH (service, services) {
        if (cli_fleet_field_is(service, "name", name)) {
            return publishes(service, port);
        }
    }
    return false;
}

/* With --detach a conflict is only a warning, because the command does not wait for the ports. */
static int check_node_listeners(const struct deploy_service_definition *s, const json_t *node,
                                struct manifest_port port)
{
    bool is_loopback = false;
    struct net_addr addr;
    for (uint32_t i = 0; i < s->manifest.loopback_ports.count; i++) {
        is_loopback = is_loopback || is_same_node_port(port, s->manifest.loopback_ports.at[i].name);
    }
    JSON_IN_FOREACH (text, json_object_get(node, "reserved_addresses")) {
        if (!port.is_udp && net_addr_parse(json_in_text(text), &addr) == ERR_OK &&
            net_addr_port(&addr) == port.node_port &&
            (!is_loopback || net_addr_is_any(&addr) || net_addr_is_loopback(&addr))) {
            return client_fail(&s->work.client, s->options.detach ? CLIENT_OK : CLIENT_FAILED,
                               "%scannot publish port %u: Flotilla itself listens on it on %s; "
                               "publish another port, or use \"route\" for HTTP",
                               s->options.detach ? "warning: " : "", port.node_port,
                               client_text(node, "name"));
        }
    }
    return CLIENT_OK;
}

int cli_deploy_check_published_ports(const struct deploy_command *d,
                                     struct deploy_service_definition *s)
{
    const struct shape_list *ports = &s->manifest.publish;
    json_t *answer =
        ports->count > 0 ? cli_fleet_try_get(&s->work.client, CLI_FLEET_SERVICES) : NULL;
    const json_t *services = json_object_get(answer, "services");
    json_t *status =
        ports->count > 0 ? cli_fleet_try_get(&s->work.client, "/v1/flotilla/status") : NULL;
    int code = CLIENT_OK;
    for (uint32_t i = 0; i < ports->count; i++) {
        const struct manifest_port port = parse_published_port(ports->at[i].name);
        const char *rival = find_rival(d, s, services, port);
        const bool is_new = !is_published_by(services, s->name, port);
        s->opens_port = s->opens_port || is_new;
        if (rival != NULL) {
            code = client_next(client_fail(&s->work.client, CLIENT_FAILED,
                                           "cannot publish port %u: the service %s publishes it",
                                           port.node_port, rival),
                               "change \"publish\" in one of the two services");
        } else if (is_new &&
                   check_node_listeners(s, json_object_get(status, "node"), port) != CLIENT_OK) {
            code = CLIENT_FAILED;
        }
    }
    json_decref(status);
    json_decref(answer);
    return code;
}

static bool names_published_port(const char *warning, const struct deploy_service_definition *s)
{
    for (uint32_t i = 0; i < s->manifest.publish.count; i++) {
        char part[2 * CLI_FLEET_TEXT_MAX];
        (void)snprintf(part, sizeof(part), ROUTER_PORT_FORMAT,
                       parse_published_port(s->manifest.publish.at[i].name).node_port,
                       BYTES_PRINT(bytes_of_str(s->name)));
        if (strstr(warning, part) != NULL) {
            return true;
        }
    }
    return false;
}

/* Nodes on one machine, as under `flotilla dev`, cannot all open the same port. */
static bool is_on_one_machine(const json_t *members)
{
    const struct bytes first =
        text_host_of(bytes_of_str(client_text(json_array_get(members, 0), "peer_address")));
    JSON_IN_FOREACH (member, members) {
        if (!bytes_eq(text_host_of(bytes_of_str(client_text(member, "peer_address"))), first)) {
            return false;
        }
    }
    return true;
}

/* The warning of an unreachable node is out of date. */
static bool is_unreachable(const json_t *members, const json_t *node)
{
    JSON_IN_FOREACH (member, members) {
        if (client_number(member, "id") == client_number(node, "id")) {
            return json_is_false(json_object_get(member, "connected")) &&
                   client_number(member, "via") == 0;
        }
    }
    return false;
}

/* An older router, which the warning then names, does not open a port with the PROXY protocol. */
static bool is_port_closed(const json_t *node, const struct deploy_service_definition *s)
{
    const char *warning = client_text(node, "warning");
    return names_published_port(warning, s) ||
           (s->manifest.proxy_protocol.count > 0 && strstr(warning, ROUTER_NAME) != NULL);
}

static bool is_network_closed(const json_t *node, const struct deploy_service_definition *s)
{
    const char *warning = client_text(node, "warning");
    return manifest_is_container(&s->manifest) &&
           (strstr(warning, ROUTER_FIREWALL_DROPS) != NULL ||
            (s->manifest.project.len > 0 && strstr(warning, ROUTER_NO_OVERLAY) != NULL));
}

/* Returns a node whose warning shows that the service is unreachable, or NULL. */
static const json_t *find_blocked_node(const struct client *client,
                                       const struct deploy_service_definition *s,
                                       const json_t *nodes)
{
    json_t *status = NULL;
    const json_t *blocked = NULL;
    bool is_open_somewhere = false;
    JSON_IN_FOREACH (node, nodes) {
        if (!is_port_closed(node, s) && !is_network_closed(node, s)) {
            is_open_somewhere = true;
            continue;
        }
        status = status != NULL ? status : cli_fleet_try_get(client, "/v1/flotilla/status");
        if (blocked == NULL && !is_unreachable(json_object_get(status, "members"), node)) {
            blocked = node;
        }
    }
    const bool is_harmless = blocked != NULL && is_open_somewhere &&
                             !is_network_closed(blocked, s) &&
                             is_on_one_machine(json_object_get(status, "members"));
    json_decref(status);
    return is_harmless ? NULL : blocked;
}

static bool has_reported_ports(const json_t *node, const struct deploy_service_definition *s)
{
    const char *label = strstr(client_text(node, "labels"), "," ROUTER_PORTS_LABEL);
    for (uint32_t i = 0; label != NULL && i < s->manifest.publish.count; i++) {
        const struct manifest_port port = parse_published_port(s->manifest.publish.at[i].name);
        char item[sizeof("=65535/tcp")];
        (void)snprintf(item, sizeof(item), "=%u/%s", port.node_port, port.is_udp ? "udp" : "tcp");
        const bool is_first = strstr(label, item) != NULL;
        item[0] = '+';
        if (!is_first && strstr(label, item) == NULL) {
            return false;
        }
    }
    return label != NULL;
}

/* Returns a node that has not yet reported whether it could open the service's ports, or NULL. */
static const json_t *find_pending_node(const struct client *client,
                                       const struct deploy_service_definition *s,
                                       const json_t *nodes)
{
    json_t *status = NULL;
    const json_t *pending = NULL;
    JSON_IN_FOREACH (node, nodes) {
        if (pending == NULL && client_text(node, "refusal")[0] == '\0' &&
            !has_reported_ports(node, s)) {
            status = status != NULL ? status : cli_fleet_try_get(client, "/v1/flotilla/status");
            pending = is_unreachable(json_object_get(status, "members"), node) ? NULL : node;
        }
    }
    json_decref(status);
    return pending;
}

int cli_deploy_check_network(const struct client *client, const struct deploy_service_definition *s,
                             int code)
{
    if (s->manifest.publish.count == 0 && !manifest_is_container(&s->manifest)) {
        return code;
    }
    const clk_ns until = loop_clock() + RETRY_TIME;
    for (;; cli_pause_ms(POLL_MS)) {
        json_t *answer = cli_fleet_try_get(client, "/v1/fleet/nodes");
        const json_t *nodes = json_object_get(answer, "nodes");
        const json_t *blocked = find_blocked_node(client, s, nodes);
        const json_t *pending =
            s->opens_port && code == CLIENT_OK ? find_pending_node(client, s, nodes) : NULL;
        const bool is_final = (blocked == NULL && pending == NULL) || loop_clock() >= until;
        if (is_final && blocked != NULL) {
            code = client_next(
                client_fail(&s->work.client, code != CLIENT_OK ? code : CLIENT_FAILED,
                            "the service is unreachable on %s: %s", client_text(blocked, "name"),
                            client_text(blocked, "warning")),
                "fix that; the release stays deployed, and the node tries again");
        } else if (is_final && pending != NULL) {
            (void)client_fail(&s->work.client, CLIENT_OK,
                              "warning: %s has not confirmed that the published ports are open; "
                              "check flotilla ps for a warning",
                              client_text(pending, "name"));
        }
        json_decref(answer);
        if (is_final) {
            return code;
        }
    }
}
