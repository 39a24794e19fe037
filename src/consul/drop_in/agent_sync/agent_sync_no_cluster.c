/* Responds to /v1/agent/self and /v1/agent/members for a server or client agent that has no cluster
 * yet. The responses contain only the fields that need no cluster. */
#include "agent_sync/agent_sync.h"

#include "consul_common/consul_agents.h"
#include "text/text.h"

#define SELF_PATH "/v1/agent/self"

enum {
    STATUS_ALIVE = 1,
    SERF_PROTOCOL = 2
};

bool agent_sync_is_self_or_members_get(const struct http_request *request)
{
    /* Accept only localhost or an IP address as Host, to block DNS rebinding by web pages. */
    struct bytes host = text_host_of(http1_span_bytes(request->head->host, request->head_data));
    struct net_addr addr;
    return request->method == HTTP1_METHOD_GET &&
           (text_is_localhost(host) || net_addr_make(host, 1, &addr) == ERR_OK) &&
           http_request_header(request, BYTES_LITERAL("Origin")).len == 0 &&
           (bytes_eq_str(request->path, SELF_PATH) ||
            bytes_eq_str(request->path, "/v1/agent/members"));
}

static json_t *build_member_json(const struct agent_conf *conf,
                                 const struct agent_conf_addresses_and_keys *plan)
{
    char ip[NET_IP_TEXT_MAX];
    return json_pack("{ss ss si si si s{ss ss ss ss}}", "Name", conf->config.cluster.name, "Addr",
                     net_ip_format(&plan->own, ip), "Port", conf->serf_port, "Status", STATUS_ALIVE,
                     "ProtocolCur", SERF_PROTOCOL, "Tags", "role", conf->server ? "consul" : "node",
                     "dc", conf->config.cluster.datacenter, "vsn", "2", "build", CONSUL_BUILD_TAG);
}

/* Builds the response of /v1/agent/self. Takes over the reference to `member`. */
static json_t *build_self_json(const struct agent_conf *conf,
                               const struct agent_conf_addresses_and_keys *plan, json_t *member)
{
    const struct config *config = &conf->config;
    return json_pack("{s{ss ss ss ss sb ss ss} so sn so s{s{ss ss}} so}", "Config", "Datacenter",
                     config->cluster.datacenter, "PrimaryDatacenter", config->cluster.datacenter,
                     "NodeName", config->cluster.name, "NodeID", "", "Server", conf->server,
                     "Revision", "", "Version", CONSUL_API_VERSION "+flotilla", "DebugConfig",
                     agent_sync_debug_config_json(conf, plan), "Coord", "Member", member, "Stats",
                     "consul", "server", conf->server ? "true" : "false", "known_servers", "0",
                     "Meta", json_deep_copy(conf->meta));
}

void agent_sync_serve_self_or_members(const struct agent_conf *conf,
                                      const struct agent_conf_addresses_and_keys *plan,
                                      struct http_request *request)
{
    if (!agent_sync_authorize_locally(conf, request)) {
        agent_sync_respond_error(request, 403, err_name(ERR_DENIED), AGENT_SYNC_NOT_ADMITTED);
        return;
    }
    json_t *member = build_member_json(conf, plan);
    json_t *root = bytes_eq_str(request->path, SELF_PATH) ? build_self_json(conf, plan, member)
                                                          : json_pack("[o]", member);
    size_t len = json_dumpb(root, NULL, 0, JSON_COMPACT);
    char *text = len > 0 ? arena_alloc(request->arena, len) : NULL;
    if (text == NULL) {
        agent_sync_respond_error(request, 500, err_name(ERR_TOO_LARGE),
                                 "the agent's name or node_meta cannot be encoded");
    } else {
        const struct http_answer answer = {
            .status = 200,
            .content_type = BYTES_LITERAL("application/json"),
            .body = bytes_of(text, json_dumpb(root, text, len, JSON_COMPACT))};
        http_respond(request, &answer);
    }
    json_decref(root);
}
