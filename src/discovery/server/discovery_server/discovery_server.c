/* Defines the flags, listeners and components of service discovery. */
#include "discovery_server/discovery_server.h"

#include "catalog/catalog_builder.h"
#include "config_release/config_release.h"
#include "coordinate_controller/coordinate_controller.h"
#include "curator_mirror/curator_mirror.h"
#include "discovery/discovery.h"
#include "discovery_api/discovery_api.h"
#include "dns/dns.h"
#include "host_check/host_check.h"
#include "text/text.h"

#define EUREKA_DEFAULT "127.0.0.1:8761"
#define DNS_DEFAULT    "127.0.0.1:8600"
#define AT(field)      offsetof(struct discovery_flag_values, field)
#define PLAN(field)    offsetof(struct discovery_resolved_config, field)

/* ---- settings -------------------------------------------------------------------------------- */

static void set_defaults(void *settings)
{
    *(struct discovery_flag_values *)settings = (struct discovery_flag_values){
        .dns = {.domains = "consul", .udp_answers = DNS_UDP_ANSWERS_DEFAULT}};
}

static enum err resolve_eureka_settings(const void *settings, void *dest, struct planner *p)
{
    const struct discovery_flag_values *given = settings;
    struct discovery_resolved_config *plan = dest;
    struct eureka_server_url *servers = NULL;
    size_t count = 0;
    const char *text = given->eureka != NULL ? given->eureka : EUREKA_DEFAULT;
    p->cluster->node.catalog = &CATALOG_HOOKS; /* needed whether or not Eureka is enabled */
    plan->eureka.peers = given->eureka_peers;
    plan->eureka_unnamed = given->eureka == NULL && given->eureka_peers == NULL;
    TRY(planner_parse_tls_api_listener(p, "eureka-tls", given->eureka_tls, &plan->eureka.secure));
    if (!text_is_off(bytes_of_str(text))) {
        TRY(planner_parse_listen_address(p, "eureka", text, PLANNER_TOKENS, &plan->eureka.addr));
    }
    if (given->eureka_peers == NULL) {
        return ERR_OK;
    }
    enum err err =
        plan->eureka.addr.len == 0 && plan->eureka.secure.len == 0
            ? PLANNER_REJECT(p, "requires --eureka or --eureka-tls")
            : eureka_servers_parse(bytes_of_str(given->eureka_peers), &servers, &count, p->note);
    mem_free(servers);
    if (err != ERR_OK) {
        return err_note_wrap(p->note, err, "--eureka-peers");
    }
    return ERR_OK;
}

static enum err validate_dns_numeric_settings(const struct dns_flag_values *given,
                                              struct dns_cfg *cfg, struct planner *p)
{
    if (given->node_ttl > DNS_TTL_MAX_S) {
        return PLANNER_REJECT(p, "--dns-node-ttl: must be at most %d seconds", DNS_TTL_MAX_S);
    }
    if (given->udp_answers == 0 || given->udp_answers > UINT16_MAX) {
        return PLANNER_REJECT(p, "--dns-udp-answers: must be from 1 to %d", UINT16_MAX);
    }
    if (given->addresses > UINT16_MAX) {
        return PLANNER_REJECT(p, "--dns-addresses: must be at most %d", UINT16_MAX);
    }
    cfg->node_ttl_s = (uint32_t)given->node_ttl;
    cfg->udp_answers = (uint32_t)given->udp_answers;
    cfg->addresses = (uint32_t)given->addresses;
    return ERR_OK;
}

static enum err parse_dns_list_settings(const struct dns_flag_values *given, struct dns_cfg *cfg,
                                        struct planner *p)
{
    uint32_t ttl_s = 0;
    if (dns_domains_parse(bytes_of_str(given->domains), cfg, p->note) != ERR_OK) {
        return err_note_wrap(p->note, ERR_BAD_INPUT, "--dns-domain");
    }
    if (given->recursors != NULL &&
        dns_recursors_parse(bytes_of_str(given->recursors), cfg, p->note) != ERR_OK) {
        return err_note_wrap(p->note, ERR_BAD_INPUT, "--dns-recursors");
    }
    if (given->service_ttls != NULL &&
        dns_ttl_from_rules(bytes_of_str(given->service_ttls), BYTES_LITERAL(""), &ttl_s, p->note) !=
            ERR_OK) {
        return err_note_wrap(p->note, ERR_BAD_INPUT, "--dns-service-ttl");
    }
    cfg->clients = given->clients;
    return planner_check_cidr_list(p, "dns-clients", given->clients);
}

static enum err resolve_dns_settings(const void *settings, void *dest, struct planner *p)
{
    const struct dns_flag_values *given = &((const struct discovery_flag_values *)settings)->dns;
    struct discovery_resolved_config *plan = dest;
    const char *text = given->addr != NULL ? given->addr : DNS_DEFAULT;
    plan->dns = (struct dns_cfg){.token_file = given->token_file,
                                 .service_ttls = given->service_ttls,
                                 .only_passing = given->only_passing,
                                 .never_truncates = given->silent_cut};
    /* If recursors are configured, applications depend on this listener for all name resolution, so
     * it must not be skipped when its port is in use. */
    plan->dns_unnamed = given->addr == NULL && given->recursors == NULL;
    if (!text_is_off(bytes_of_str(text))) {
        TRY(planner_parse_listen_address(p, "dns", text, PLANNER_TOKENS, &plan->dns.addr));
    }
    TRY(validate_dns_numeric_settings(given, &plan->dns, p));
    return parse_dns_list_settings(given, &plan->dns, p);
}

/* ---- components ------------------------------------------------------------------------------ */

COMPONENT_START_STOP(discovery_subsystem_state, discovery, self->cluster->gossip, &self->discovery)
COMPONENT_START_STOP(discovery_subsystem_state, coordinate_controller, &self->coordinate_controller)
COMPONENT_START_STOP(discovery_subsystem_state, health,
                     self->cluster->certificates.outgoing[node_edge_count(self->cluster->node)],
                     self->plan->check_files, &self->health)
COMPONENT_START_STOP(discovery_subsystem_state, curator_mirror, &self->curator_mirror)
COMPONENT_START_STOP(discovery_subsystem_state, config_release, &self->config_release)
COMPONENT_START_STOP(discovery_subsystem_state, host_check, &self->host_check)
COMPONENT_STOP(discovery_subsystem_state, eureka)
COMPONENT_RELEASE(discovery_subsystem_state, eureka)
COMPONENT_STOP(discovery_subsystem_state, dns)
COMPONENT_RELEASE(discovery_subsystem_state, dns)

static enum err start_eureka(void *state, struct err_note *note)
{
    struct discovery_subsystem_state *self = state;
    struct eureka_cfg cfg = self->plan->eureka;
    cfg.tls = self->cluster->certificates.serving;
    cfg.trust = self->cluster->certificates.outgoing;
    TRY(eureka_start(self->cluster->node, &cfg, &self->eureka, note));
    listeners_log("eureka", &cfg.addr);
    listeners_log("eureka-tls", &cfg.secure);
    return ERR_OK;
}

static enum err start_dns(void *state, struct err_note *note)
{
    struct discovery_subsystem_state *self = state;
    const struct dns_cfg *cfg = &self->plan->dns;
    if (cfg->addr.len > 0) {
        TRY(dns_start(self->cluster->node, cfg, &self->dns, note));
    }
    listeners_log("dns", &cfg->addr);
    return ERR_OK;
}

static void mount_eureka(const struct frontend_instance *at)
{
    eureka_mount_import_route(((struct discovery_subsystem_state *)at->self)->eureka, at->web);
}

static void mount_api(const struct frontend_instance *at)
{
    discovery_api_mount(at->web);
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* clang-format off */
static const struct flag EUREKA_FLAGS[] = {
    {"eureka", FLAG_TEXT, "HOST:PORT", "Eureka listener address, or off (default 127.0.0.1:8761)", AT(eureka)},
    {"eureka-tls", FLAG_TEXT, "HOST:PORT", "Eureka TLS listener address (default: none)", AT(eureka_tls)},
    {"eureka-peers", FLAG_LIST, "URL,...", "Eureka servers to which this node replicates its Eureka clients' changes (default: none)", AT(eureka_peers)},
};

static const struct flag DNS_FLAGS[] = {
    {"dns", FLAG_TEXT, "HOST:PORT", "DNS listener address (UDP and TCP), or off (default 127.0.0.1:8600)", AT(dns.addr)},
    {"dns-domain", FLAG_LIST, "NAME,...", "DNS domains; services resolve as NAME.service.DOMAIN (default consul)", AT(dns.domains)},
    {"dns-recursors", FLAG_LIST, "ADDR[:PORT],...", "Upstream DNS servers for all other names (default: reject those queries)", AT(dns.recursors)},
    {"dns-clients", FLAG_LIST, "ADDR[/BITS],...", "Clients exempt from UDP size and rate limits, in addition to this machine (default: none)", AT(dns.clients)},
    {"dns-token-file", FLAG_TEXT, "FILE", "File with the secret of the ACL token for DNS queries (default: the anonymous token)", AT(dns.token_file)},
    {"dns-service-ttl", FLAG_PAIRS, "NAME=TIME,...", "TTL of service records, such as web=5s,db*=1m,*=1s (default 0)", AT(dns.service_ttls)},
    {"dns-node-ttl", FLAG_SECONDS, "SECONDS", "TTL of node records (default 0)", AT(dns.node_ttl)},
    {"dns-only-passing", FLAG_SWITCH, NULL, "Also omit instances in warning state from DNS responses", AT(dns.only_passing)},
    {"dns-addresses", FLAG_NUMBER, "N", "Maximum addresses of a service in one response, 0 for all (default 0)",
     AT(dns.addresses)},
    {"dns-udp-answers", FLAG_NUMBER, "N", "Maximum records of a service in a UDP response without EDNS (default 3)",
     AT(dns.udp_answers)},
    {"dns-no-truncate", FLAG_SWITCH, NULL, "Do not set the truncated (TC) flag on UDP responses that omit instances", AT(dns.silent_cut)},
    FLAG_ALIAS("dns-silent-cut", "dns-no-truncate"),
};

static const struct settings_section SECTIONS[] = {
    {500, resolve_eureka_settings, FLAG_TABLE(EUREKA_FLAGS)},
    {550, resolve_dns_settings, FLAG_TABLE(DNS_FLAGS)},
};

static const struct listener_spec LISTENERS[] = {
    {120, "eureka", PLAN(eureka.addr), LISTENER_API | LISTENER_YIELDS, PLAN(eureka_unnamed),
     .published = offsetof(struct node_cfg, eureka_addr)},
    {110, "eureka-tls", PLAN(eureka.secure), .traits = LISTENER_API | LISTENER_TLS},
    {130, "dns", PLAN(dns.addr), LISTENER_UDP | LISTENER_YIELDS, .unnamed = PLAN(dns_unnamed)},
};

static const struct server_component COMPONENTS[] = {
    {140, "discovery", COMPONENT_BASE, start_discovery, .stop = stop_discovery},
    {160, "coordinates", COMPONENT_BASE, start_coordinate_controller, .stop = stop_coordinate_controller},
    {360, "eureka", COMPONENT_FRONTEND, start_eureka, stop_eureka, .release = release_eureka},
    {380, "dns", COMPONENT_FRONTEND, start_dns, stop_dns, .release = release_dns},
    {500, "health", COMPONENT_CONTROLLER, start_health, .stop = stop_health},
    {540, "mirror", COMPONENT_CONTROLLER, start_curator_mirror, .stop = stop_curator_mirror},
    {550, "releases", COMPONENT_CONTROLLER, start_config_release, .stop = stop_config_release},
    {553, "hosts", COMPONENT_CONTROLLER, start_host_check, .stop = stop_host_check},
};

static const struct frontend_spec FRONTENDS[] = {
    {120, .open = mount_api},
    {220, .open = mount_eureka},
};
/* clang-format on */

const struct subsystem DISCOVERY_SUBSYSTEM = {
    set_defaults, SUBSYSTEM_TABLE(SECTIONS), SUBSYSTEM_TABLE(LISTENERS),
    SUBSYSTEM_TABLE(COMPONENTS), SUBSYSTEM_TABLE(FRONTENDS)};
