/* From Consul's settings to those of a node or an agent. */
#include "persona/persona_priv.h"

#include "consul/consul_agents.h"
#include "member/member.h"
#include "secret/secret.h"
#include "text/text.h"
#include "json/json_in.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

enum {
    GOSSIP_KEY_MIN = 16,
    DNS_LIST_MAX = 32 * 1024,
    JOIN_HOST_MAX = 256
};

#define NO_GATEWAY "127.0.0.1:1" /* for config_plan, which knows no node without one */

static const char *persona_address_text(struct persona *persona, const struct net_addr *addr,
                                        int32_t port)
{
    char text[NET_ADDR_TEXT_MAX];
    struct net_addr whole = net_addr_with_port(addr, (uint16_t)port);
    return persona_keep(persona, bytes_of_str(net_addr_format(&whole, text)));
}

static enum err persona_one_address(const char *flag, const char *text, struct net_addr *ret_addr,
                                    struct err_note *note)
{
    size_t count = 0;
    enum err err = persona_addresses(text, ret_addr, 1, &count, note);
    return err == ERR_OK ? err : err_note_wrap(note, err, "-%s", flag);
}

enum err persona_resolve(const char *join, uint16_t port, struct net_addr *ret_addrs, size_t max,
                         size_t *ret_count, struct err_note *note)
{
    char host[JOIN_HOST_MAX];
    struct bytes text = text_trim(bytes_of_str(join));
    if (strstr(join, "provider=") != NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "clouds are not asked for their machines: give the servers' addresses, "
                            "or a name that leads to them");
    }
    *ret_count = 1;
    if (net_addr_make(text, port, ret_addrs) == ERR_OK) {
        return ERR_OK;
    }
    enum err err = bytes_find(text, ':') < text.len
                       ? text_parse_host_port(text, host, sizeof(host), &port)
                       : bytes_to_cstr(text, host, sizeof(host));
    if (err != ERR_OK || port == 0 || strpbrk(host, " ,{/") != NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "\"%s\" is not HOST or HOST:PORT", join);
    }
    return net_addr_make(bytes_of_str(host), port, ret_addrs) == ERR_OK
               ? ERR_OK
               : net_resolve(host, port, ret_addrs, max, ret_count, note);
}

/* ---- what it is ------------------------------------------------------------------------------ */

static enum err persona_plan_role(struct persona *persona, struct err_note *note)
{
    char host[HOST_NAME_MAX + 1] = "";
    persona->server = persona->server || persona->dev;
    if (!persona->server && (persona->bootstrap || persona->expects > 0)) {
        return err_note_set(note, ERR_BAD_INPUT, "-bootstrap and -bootstrap-expect need -server");
    }
    if (persona->bootstrap && persona->expects > 1) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "-bootstrap begins a cluster alone, -bootstrap-expect with others: give "
            "one of the two");
    }
    if (persona->server && persona->data_dir == NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "-data-dir is missing: where the server keeps everything");
    }
    if (persona->serf_port < 0 || persona->server_port < 0) {
        return err_note_set(note, ERR_BAD_INPUT, "ports.serf_lan and ports.server cannot be off");
    }
    persona->expects = persona->bootstrap || persona->dev ? 1 : persona->expects;
    persona->expects = persona->config.worker ? 0 : persona->expects;
    if (persona->config.name == NULL && gethostname(host, sizeof(host) - 1) == 0) {
        persona->config.name = persona_keep(persona, bytes_of_str(host));
    }
    return ERR_OK;
}

/* A first token that the cluster would refuse would leave it open to everybody. */
static enum err persona_plan_acl(struct persona *persona, struct err_note *note)
{
    if (persona->acl == PERSONA_UNSAID && persona->acl_datacenter != NULL) {
        persona->acl = PERSONA_YES;
    }
    if (persona->acl_default != NULL && strcmp(persona->acl_default, "allow") != 0 &&
        strcmp(persona->acl_default, "deny") != 0) {
        return err_note_set(note, ERR_BAD_INPUT, "acl.default_policy is allow or deny");
    }
    if (persona->server && persona->acl == PERSONA_YES && persona->first_token != NULL &&
        !consul_first_token_fits(bytes_of_str(persona->first_token))) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "acl.tokens.initial_management (master): " CONSUL_FIRST_TOKEN_RULE);
    }
    return ERR_OK;
}

static enum err persona_plan_meta(struct persona *persona, struct err_note *note)
{
    struct buf pairs;
    buf_init(&pairs, MEMBER_META_MAX);
    struct writer w = writer_of(&pairs);
    for (void *at = json_object_iter(persona->meta); at != NULL && persona->server;
         at = json_object_iter_next(persona->meta, at)) {
        write_blob(&w, bytes_of_str(json_object_iter_key(at)));
        write_blob(&w, json_in_text(json_object_iter_value(at)));
    }
    const void *kept = pairs.len > 0 ? arena_dup(&persona->config.texts, buf_bytes(&pairs)) : NULL;
    persona->member_meta = bytes_of(kept, kept != NULL ? pairs.len : 0);
    bool is_whole = w.err == ERR_OK && persona->member_meta.len == pairs.len;
    buf_done(&pairs);
    return is_whole ? ERR_OK
                    : err_note_set(note, ERR_BAD_INPUT,
                                   "node_meta of a server has at most %d bytes", MEMBER_META_MAX);
}

/* NULL: there is no such folder. */
static const char *persona_file(struct persona *persona, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", persona->data_dir != NULL ? persona->data_dir : "",
                   name);
    return persona->data_dir == NULL ? NULL : persona_keep(persona, bytes_of_str(path));
}

/* ---- the key of the agents' door ------------------------------------------------------------- */

/* What `consul keygen` makes is random, as a secret has to be. */
static enum err persona_gossip_key(const char *text, struct secret_ring *ret_ring,
                                   struct err_note *note)
{
    struct buf key = {.data = ret_ring->at[0].bytes, .cap = SECRET_BYTES, .max = SECRET_BYTES};
    if (text_base64_decode(text_trim(bytes_of_str(text)), &key) != ERR_OK ||
        key.len < GOSSIP_KEY_MIN || key.len % 8 != 0) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "-encrypt: 16, 24 or 32 random bytes in base64 are expected, as "
                            "\"consul keygen\" or \"openssl rand -base64 32\" makes them");
    }
    ret_ring->count = 1;
    return ERR_OK;
}

static enum err persona_plan_keys(struct persona *persona, struct tls_keys *keys,
                                  struct err_note *note)
{
    struct secret_ring ring = {.count = 0};
    struct config *config = &persona->config;
    const char *beside = persona_file(persona, "flotilla.secret");
    if (config->secret_file == NULL && beside != NULL && access(beside, F_OK) == 0) {
        config->secret_file = beside;
    }
    enum err err = persona->encrypt != NULL ? persona_gossip_key(persona->encrypt, &ring, note)
                   : config->secret_file != NULL
                       ? secret_file_read(config->secret_file, &ring, note)
                       : ERR_OK;
    keys->count = ring.count;
    for (uint32_t i = 0; i < ring.count; i++) {
        secret_derive(&ring.at[i], "flotilla 1 agents tls key", keys->at[i].key, TLS_KEY_BYTES);
        secret_derive(&ring.at[i], "flotilla 1 agents tls id", keys->at[i].id, TLS_ID_BYTES);
    }
    secret_forget(&ring);
    return err;
}

static enum err persona_needs_secret(const struct persona *persona, const char *flag,
                                     const struct net_addr *addr, struct err_note *note)
{
    char ip[NET_IP_TEXT_MAX];
    if (!persona->server) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "-%s: %s is not on loopback: give the servers' -encrypt key, or, if "
                            "they have none, their cluster secret with -secret-file FILE",
                            flag, net_ip_format(addr, ip));
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "-%s: %s is not on loopback: that needs a cluster secret; make it with "
                        "\"flotilla secret new %s/flotilla.secret\" and copy the file to the "
                        "-data-dir of each server",
                        flag, net_ip_format(addr, ip), persona->dev ? "DIR" : persona->data_dir);
}

/* ---- addresses ------------------------------------------------------------------------------- */

/* *ret_far: the first that is on another machine; len 0: none that is known by now. */
static enum err persona_plan_joins(const struct persona *persona, struct net_addr *ret_far,
                                   struct err_note *note)
{
    *ret_far = (struct net_addr){.len = 0};
    for (size_t i = 0; i < persona->joins.count; i++) {
        struct net_addr addr;
        size_t count = 0;
        enum err err = persona_resolve(persona->joins.at[i], (uint16_t)persona->serf_port, &addr, 1,
                                       &count, note);
        if (err == ERR_BAD_INPUT) {
            return err_note_wrap(note, err, "-retry-join");
        }
        if (err == ERR_OK && ret_far->len == 0 && !net_addr_is_loopback(&addr)) {
            *ret_far = addr;
        }
    }
    *note = (struct err_note){{0}}; /* a name may come later */
    return ERR_OK;
}

/* Consul takes the machine's private address when it is told none. So it is here for who may listen
 * beyond loopback, but the way to the others is the better guess. */
static enum err persona_guess_own(struct persona *persona, const struct net_addr *far, bool guarded,
                                  struct net_addr *ret_own, struct err_note *note)
{
    if (far->len > 0 && net_addr_toward(far, ret_own) == ERR_OK) {
        return ERR_OK;
    }
    if (guarded && !persona->dev &&
        persona_one_address("bind", "{{ GetPrivateIP }}", ret_own, NULL) == ERR_OK) {
        return ERR_OK;
    }
    if (persona->bind != NULL && !guarded) {
        persona_pass(persona, BYTES_LITERAL("bind_addr"),
                     "without a cluster secret it is 127.0.0.1");
    }
    return persona_one_address("bind", "127.0.0.1", ret_own, note);
}

static enum err persona_plan_own(struct persona *persona, struct persona_plan *plan,
                                 struct err_note *note)
{
    struct net_addr far;
    bool guarded = persona->server ? persona->config.secret_file != NULL : plan->keys.count > 0;
    enum err err = persona_plan_joins(persona, &far, note);
    if (err == ERR_OK) {
        err = persona_one_address("bind", persona->bind != NULL ? persona->bind : "0.0.0.0",
                                  &plan->door, note);
    }
    if (err != ERR_OK || (far.len > 0 && !guarded)) {
        return err != ERR_OK ? err : persona_needs_secret(persona, "retry-join", &far, note);
    }
    plan->own = plan->door;
    if (persona->advertise != NULL) {
        err = persona_one_address("advertise", persona->advertise, &plan->own, note);
    } else if (net_addr_is_any(&plan->door)) {
        err = persona_guess_own(persona, &far, guarded, &plan->own, note);
    }
    if (err == ERR_OK && net_addr_is_any(&plan->own)) {
        return err_note_set(note, ERR_BAD_INPUT, "-advertise: nobody reaches this machine there");
    }
    if (err == ERR_OK && persona->server && !guarded && !net_addr_is_loopback(&plan->own)) {
        return persona_needs_secret(persona, persona->advertise != NULL ? "advertise" : "bind",
                                    &plan->own, note);
    }
    plan->door = net_addr_is_loopback(&plan->own) ? plan->own : plan->door;
    persona->config.peer_everywhere = !net_addr_eq(&plan->door, &plan->own);
    persona->config.peer_listen = persona_address_text(persona, &plan->own, persona->server_port);
    plan->own = net_addr_with_port(&plan->own, (uint16_t)persona->serf_port);
    plan->door = net_addr_with_port(&plan->door, (uint16_t)persona->serf_port);
    return err;
}

/* host: of this door alone, or NULL. */
static enum err persona_client_addresses(const struct persona *persona, const char *host,
                                         struct net_addr *ret_addrs, size_t *ret_count,
                                         struct err_note *note)
{
    const char *text = host != NULL              ? host
                       : persona->client != NULL ? persona->client
                                                 : "127.0.0.1";
    enum err err = persona_addresses(text, ret_addrs, PERSONA_HTTP_MAX, ret_count, note);
    return err == ERR_OK ? err : err_note_wrap(note, err, host != NULL ? "addresses" : "-client");
}

static enum err persona_plan_http(struct persona *persona, struct persona_plan *plan,
                                  struct err_note *note)
{
    const struct config *config = &persona->config;
    char ip[NET_IP_TEXT_MAX];
    if (persona->http_port < 0) {
        return ERR_OK;
    }
    enum err err =
        persona_client_addresses(persona, persona->http_host, plan->http, &plan->http_count, note);
    bool guarded = persona->server ? config->secret_file != NULL : plan->keys.count > 0;
    for (size_t i = 0; err == ERR_OK && i < plan->http_count; i++) {
        plan->http[i] = net_addr_with_port(&plan->http[i], (uint16_t)persona->http_port);
        if (!net_addr_is_loopback(&plan->http[i]) && !guarded && !config->insecure_clients) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "-client: %s is not on loopback: give -insecure-clients to serve "
                                "whoever reaches it, or %s to serve other machines once there are "
                                "tokens",
                                net_ip_format(&plan->http[i], ip),
                                persona->server ? "-secret-file FILE (flotilla secret new FILE)"
                                                : "the servers' -encrypt key");
        }
    }
    if (err == ERR_OK) {
        persona->config.http = persona_address_text(persona, &plan->http[0], persona->http_port);
    }
    return err;
}

/* A door that has one address. *ret_text stays when the port is off. */
static enum err persona_plan_door(struct persona *persona, const char *host, int32_t port,
                                  const char **ret_text, struct err_note *note)
{
    struct net_addr addrs[PERSONA_HTTP_MAX];
    size_t count = 0;
    enum err err = port < 0 ? ERR_OK : persona_client_addresses(persona, host, addrs, &count, note);
    if (err == ERR_OK && count > 0) {
        *ret_text = persona_address_text(persona, &addrs[0], port);
    }
    if (count > 1) {
        persona_pass(persona, BYTES_LITERAL("client_addr"),
                     "HTTPS and DNS are at the first address");
    }
    return err;
}

static const char *persona_either(const char *first, const char *second)
{
    return first != NULL ? first : second;
}

static enum err persona_plan_tls(struct persona *persona, struct err_note *note)
{
    struct config *config = &persona->config;
    bool wanted = persona->https_port > 0;
    bool verifies = persona->https.verifies == PERSONA_UNSAID
                        ? persona->verifies || persona->verifies_https
                        : persona->https.verifies == PERSONA_YES;
    const char *clients = persona_either(persona->https.authorities, persona->authorities);
    config->tls_certificate = persona_either(persona->https.certificate, config->tls_certificate);
    config->tls_key = persona_either(persona->https.key, config->tls_key);
    /* So Consul's own test server is configured; nobody gets through that port of Consul. */
    if (wanted && !verifies && config->tls_certificate == NULL && config->tls_key == NULL) {
        persona_pass(persona, BYTES_LITERAL("ports.https"), "it stays shut without cert_file");
        persona->https_port = PERSONA_PORT_OFF;
        wanted = false;
    }
    if (wanted && (config->tls_certificate == NULL || config->tls_key == NULL)) {
        return err_note_set(note, ERR_BAD_INPUT, "ports.https needs cert_file and key_file");
    }
    if (wanted && verifies && clients == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "verify_incoming needs ca_file");
    }
    if (!wanted && (verifies || config->tls_certificate != NULL)) {
        persona_pass(persona, BYTES_LITERAL("certificates"),
                     "they are for ports.https: nodes know each other by their keys");
    }
    config->tls_clients = wanted && verifies ? clients : config->tls_clients;
    config->tls_servers = persona->checks_believe ? persona_either(persona->authorities, clients)
                                                  : config->tls_servers;
    return persona_plan_door(persona, persona->https_host, persona->https_port, &config->http_tls,
                             note);
}

/* What is in the buffer behind its first byte, a comma; the buffer is emptied. */
static void persona_take_list(struct persona *persona, struct buf *list, const char **ret_text)
{
    *ret_text = list->len > 0 ? persona_keep(persona, bytes_from(buf_bytes(list), 1)) : *ret_text;
    buf_clear(list);
}

static enum err persona_plan_dns(struct persona *persona, struct err_note *note)
{
    struct config_dns *dns = &persona->config.dns;
    struct buf list;
    enum err err = ERR_OK;
    buf_init(&list, DNS_LIST_MAX);
    if (persona->domain != NULL || persona->alt_domain != NULL) {
        err = buf_printf(&list, ",%s%s%s", persona->domain != NULL ? persona->domain : dns->domains,
                         persona->alt_domain != NULL ? "," : "",
                         persona->alt_domain != NULL ? persona->alt_domain : "");
    }
    persona_take_list(persona, &list, &dns->domains);
    for (size_t i = 0; i < persona->recursors.count && err == ERR_OK; i++) {
        err = buf_printf(&list, ",%s", persona->recursors.at[i]);
    }
    persona_take_list(persona, &list, &dns->recursors);
    for (void *at = json_object_iter(persona->service_ttls); at != NULL && err == ERR_OK;
         at = json_object_iter_next(persona->service_ttls, at)) {
        err = buf_printf(&list, ",%s=%s", json_object_iter_key(at),
                         json_string_value(json_object_iter_value(at)));
    }
    persona_take_list(persona, &list, &dns->service_ttls);
    buf_done(&list);
    dns->silent_cut = dns->silent_cut || !persona->truncates;
    dns->addr = dns->addr != NULL ? dns->addr : "off";
    persona->dns_token = persona->dns_token != NULL ? persona->dns_token : persona->default_token;
    return err == ERR_OK
               ? persona_plan_door(persona, persona->dns_host, persona->dns_port, &dns->addr, note)
               : err_note_set(note, ERR_BAD_INPUT, "the settings of DNS are too long");
}

/* What is read, and means something to the other role alone. */
static void persona_say_idle(struct persona *persona)
{
    const struct config_dns *dns = &persona->config.dns;
    if (!persona->server && (persona->domain != NULL || persona->alt_domain != NULL ||
                             dns->recursors != NULL || dns->service_ttls != NULL ||
                             dns->node_ttl > 0 || dns->only_passing || dns->addresses > 0)) {
        persona_pass(persona, BYTES_LITERAL("settings of DNS"), "those of the servers hold");
    }
    if (persona->server && persona->default_token != NULL) {
        persona_pass(
            persona, BYTES_LITERAL("acl.tokens.default"),
            "a server has it for DNS and its files: callers without a token are anonymous");
    }
    if (persona->server && persona->leaves) {
        persona_pass(persona, BYTES_LITERAL("leave_on_terminate"),
                     "a server stays a member until flotilla members remove");
    }
}

enum err persona_plan(struct persona *persona, struct persona_plan *ret_plan, struct err_note *note)
{
    struct persona_plan plan = {.http_count = 0};
    struct config *config = &persona->config;
    enum err err = persona_plan_role(persona, note);
    err = err == ERR_OK ? persona_plan_acl(persona, note) : err;
    err = err == ERR_OK ? persona_plan_meta(persona, note) : err;
    err = err == ERR_OK ? persona_plan_keys(persona, &plan.keys, note) : err;
    err = err == ERR_OK ? persona_plan_own(persona, &plan, note) : err;
    err = err == ERR_OK ? persona_plan_http(persona, &plan, note) : err;
    err = err == ERR_OK ? persona_plan_tls(persona, note) : err;
    err = err == ERR_OK ? persona_plan_dns(persona, note) : err;
    if (err != ERR_OK) {
        return err;
    }
    config->data = config->data != NULL ? config->data : persona_file(persona, "flotilla");
    config->zookeeper = config->zookeeper != NULL ? config->zookeeper : "off";
    config->eureka = config->eureka != NULL ? config->eureka : "off";
    persona_say_idle(persona);
    *ret_plan = plan;
    return ERR_OK;
}

enum err persona_server_plan(const struct persona *persona, struct server_plan *ret_plan,
                             struct err_note *note)
{
    struct config config = persona->config;
    /* An agent's doors beyond loopback were judged by its key. */
    config.secret_file = !persona->server && persona->encrypt != NULL ? "" : config.secret_file;
    config.gateway = config.gateway != NULL ? config.gateway : NO_GATEWAY;
    config.worker = config.worker && config.join != NULL;
    config.data = config.data != NULL ? config.data : "."; /* an agent has none */
    enum err err = config_plan(&config, ret_plan, note);
    if (err == ERR_OK && persona->config.gateway == NULL) {
        ret_plan->gateway.len = 0;
        ret_plan->node.gateway_addr[0] = '\0';
    }
    if (err == ERR_OK && persona->local_scripts && !config.enable_script_checks) {
        ret_plan->node.script_checks = true;
        ret_plan->node.scripts_of_files = true;
    }
    if (err == ERR_OK && persona->http_port < 0) {
        ret_plan->http.len = 0;
        ret_plan->node.http_addr[0] = '\0';
    }
    return err;
}
