/* Builds "DebugConfig" of /v1/agent/self. It contains the Consul settings that apply to Flotilla
 * and that applications read to find an agent's ports and role. It contains no secrets, and a
 * reload does not change it. */
#include "agent_sync/agent_sync.h"

#include "consul_common/consul_agents.h"
#include "json/json_out.h"

#include <limits.h>
#include <stdio.h>

static void write_address_url(struct json_out *out, const char *scheme, const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    char url[sizeof("tcp://") + NET_ADDR_TEXT_MAX];
    (void)snprintf(url, sizeof(url), "%s://%s", scheme, net_addr_format(addr, text));
    json_out_str(out, url);
}

/* Writes the field `key` as a tcp:// URL with the host of `addr` and `port` (the agent port or the
 * server port). */
static void write_address_field(struct json_out *out, const char *key, const struct net_addr *addr,
                                int32_t port)
{
    const struct net_addr whole = net_addr_with_port(addr, (uint16_t)port);
    json_out_key(out, key);
    write_address_url(out, "tcp", &whole);
}

static void write_port_field(struct json_out *out, const char *key, int32_t port)
{
    json_out_field_i64(out, key, port);
}

static void write_client_settings(struct json_out *out, const struct agent_conf *conf,
                                  const struct agent_conf_addresses_and_keys *plan)
{
    const char *dns_text = conf->config.discovery.dns.addr;
    const char *https_text = conf->config.cluster.http_tls;
    struct net_addr dns;
    struct net_addr https;
    bool has_dns = net_addr_parse(bytes_of_str(dns_text), &dns) == ERR_OK;
    bool has_https =
        https_text != NULL && net_addr_parse(bytes_of_str(https_text), &https) == ERR_OK;
    json_out_field_array(out, "HTTPAddrs");
    for (size_t i = 0; i < plan->http_count; i++) {
        write_address_url(out, "tcp", &plan->http[i]);
    }
    json_out_array_end(out);
    json_out_field_array(out, "HTTPSAddrs");
    if (has_https) {
        write_address_url(out, "tcp", &https);
    }
    json_out_array_end(out);
    json_out_field_array(out, "DNSAddrs");
    if (has_dns) {
        write_address_url(out, "tcp", &dns);
        write_address_url(out, "udp", &dns);
    }
    json_out_array_end(out);
    write_port_field(out, "HTTPPort", conf->http_port);
    write_port_field(out, "HTTPSPort", has_https ? net_addr_port(&https) : AGENT_CONF_PORT_OFF);
    write_port_field(out, "DNSPort", has_dns ? net_addr_port(&dns) : AGENT_CONF_PORT_OFF);
    write_port_field(out, "GRPCPort", AGENT_CONF_PORT_OFF);
    write_port_field(out, "GRPCTLSPort", AGENT_CONF_PORT_OFF);
}

static void write_cluster_settings(struct json_out *out, const struct agent_conf *conf,
                                   const struct agent_conf_addresses_and_keys *plan)
{
    char ip[NET_IP_TEXT_MAX];
    json_out_field_str(out, "BindAddr", net_ip_format(&plan->frontend, ip));
    json_out_field_str(out, "AdvertiseAddrLAN", net_ip_format(&plan->own, ip));
    json_out_field_str(out, "AdvertiseAddrWAN", ip);
    write_address_field(out, "SerfBindAddrLAN", &plan->frontend, conf->serf_port);
    write_address_field(out, "SerfAdvertiseAddrLAN", &plan->own, conf->serf_port);
    write_address_field(out, "RPCBindAddr", &plan->frontend, conf->server_port);
    write_address_field(out, "RPCAdvertiseAddr", &plan->own, conf->server_port);
    write_port_field(out, "SerfPortLAN", conf->serf_port);
    write_port_field(out, "SerfPortWAN", AGENT_CONF_PORT_OFF);
    write_port_field(out, "ServerPort", conf->server_port);
    json_out_field_bool(out, "ServerMode", conf->server);
    json_out_field_bool(out, "DevMode", conf->dev);
    /* Consul reports -bootstrap-expect 1 as -bootstrap. */
    json_out_field_bool(out, "Bootstrap", conf->expects == 1 && !conf->dev);
    json_out_field_u64(out, "BootstrapExpect", conf->expects > 1 ? conf->expects : 0);
}

void agent_sync_write_debug_config(const struct agent_conf *conf,
                                   const struct agent_conf_addresses_and_keys *plan, struct buf *to)
{
    const struct config *config = &conf->config;
    struct json_out out;
    char domain[NAME_MAX + sizeof(".")];
    int len = (int)strcspn(config->discovery.dns.domains, ",");
    len -= len > 0 && config->discovery.dns.domains[len - 1] == '.' ? 1 : 0;
    (void)snprintf(domain, sizeof(domain), "%.*s.", len, config->discovery.dns.domains);
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "NodeName", config->cluster.name);
    json_out_field_str(&out, "Datacenter", config->cluster.datacenter);
    json_out_field_str(&out, "PrimaryDatacenter", config->cluster.datacenter);
    json_out_field_str(&out, "Version", CONSUL_API_VERSION);
    json_out_field_str(&out, "DataDir", conf->data_dir != NULL ? conf->data_dir : "");
    json_out_field_str(&out, "DNSDomain", domain);
    json_out_field_bool(&out, "ACLsEnabled", conf->acl == AGENT_CONF_YES);
    json_out_field_str(&out, "ACLDefaultPolicy",
                       conf->acl_default != NULL ? conf->acl_default : "allow");
    json_out_field_bool(&out, "EnableRemoteScriptChecks", config->cluster.enable_script_checks);
    json_out_field_bool(&out, "EnableLocalScriptChecks",
                        config->cluster.enable_script_checks || conf->local_scripts);
    json_out_field_bool(&out, "EnableDebug", false);
    json_out_field_bool(&out, "ConnectEnabled", false);
    write_client_settings(&out, conf, plan);
    write_cluster_settings(&out, conf, plan);
    json_out_object_end(&out);
}

json_t *agent_sync_debug_config_json(const struct agent_conf *conf,
                                     const struct agent_conf_addresses_and_keys *plan)
{
    struct buf text;
    buf_init(&text, AGENT_SYNC_SETTINGS_MAX);
    agent_sync_write_debug_config(conf, plan, &text);
    json_t *json = json_loadb((const char *)text.data, text.len, 0, NULL);
    buf_done(&text);
    return json;
}
