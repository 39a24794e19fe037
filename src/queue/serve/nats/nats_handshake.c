/* Implements the NATS handshake: builds INFO and parses CONNECT. */
#include "json_in/json_in.h"
#include "nats/nats_priv.h"
#include "json/json_out.h"

#include <strings.h>

enum {
    CONNECT_DEPTH_MAX = 8
};

void nats_describe(const struct nats_edge *edge, const struct nats_conn *conn, struct json_out *out)
{
    const struct nats *nats = edge->nats;
    const struct nats_cfg *cfg = &nats->cfg;
    bool is_websocket = conn != NULL && conn->websocket != NULL;
    const struct net_addr *addr = is_websocket ? &cfg->websocket : &cfg->addr;
    enum nats_tls tls = conn != NULL ? conn->tls : cfg->tls;
    char host[NET_IP_TEXT_MAX];
    json_out_field_str(out, "server_name",
                       cfg->name != NULL ? cfg->name : node_config(nats->node)->name);
    json_out_field_str(out, "version", NATS_VERSION);
    json_out_field_u64(out, "proto", 1);
    json_out_field_str(out, "go", "flotilla");
    json_out_field_str(out, "host", net_ip_format(addr, host));
    json_out_field_u64(out, "port", net_addr_port(addr));
    json_out_field_u64(out, "max_payload", cfg->limits.payload_max);
    if (nats_asks(edge)) {
        json_out_field_bool(out, "auth_required", true);
    }
    if (tls != NATS_TLS_OFF) {
        json_out_field_bool(out, tls == NATS_TLS_OPTIONAL ? "tls_available" : "tls_required", true);
    }
    if (tls != NATS_TLS_OFF && cfg->verifies) {
        json_out_field_bool(out, "tls_verify", true);
    }
    if (edge->urls.len > 0 && !is_websocket) { /* the URLs are not WebSocket addresses */
        json_out_field_raw(out, "connect_urls", buf_bytes(&edge->urls));
    }
}

void nats_tell_info(struct nats_conn *conn)
{
    struct nats_edge *edge = conn->edge;
    char ip[NET_IP_TEXT_MAX];
    struct json_out out;
    struct writer w = writer_from_start(&edge->line);
    write_raw(&w, BYTES_LITERAL("INFO "));
    json_out_init(&out, &edge->line, false);
    json_out_object(&out);
    json_out_field_str(&out, "server_id", edge->nats->id);
    nats_describe(edge, conn, &out);
    /* otherwise some clients do not send their credentials */
    if (conn->is_early && !nats_asks(edge)) {
        json_out_field_bool(&out, "auth_required", true);
    }
    json_out_field_bool(&out, "headers", true);
    if (!edge->nats->cfg.no_jetstream) {
        json_out_field_bool(&out, "jetstream", true);
    }
    json_out_field_u64(&out, "client_id", conn->facts.cid);
    if (conn->facts.peer.len > 0) {
        json_out_field_str(&out, "client_ip", net_ip_format(&conn->facts.peer, ip));
    }
    json_out_field_str(&out, "cluster", node_config(edge->nats->node)->datacenter);
    if (edge->nats->cfg.domain != NULL) {
        json_out_field_str(&out, "domain", edge->nats->cfg.domain);
    }
    if (!conn->who.is_in && conn->who.nonce[0] != '\0') {
        json_out_field_str(&out, "nonce", conn->who.nonce);
    }
    if (edge->is_lame) {
        json_out_field_bool(&out, "ldm", true);
    }
    json_out_object_end(&out);
    write_raw(&w, BYTES_LITERAL("\r\n"));
    CHECK(w.err == ERR_OK && out.err == ERR_OK);
    nats_say(conn, buf_bytes(&edge->line));
    conn->told_change = edge->changes;
}

void nats_tell_news(struct nats_conn *conn)
{
    if (conn->takes_info && conn->has_pong && conn->told_change != conn->edge->changes) {
        nats_tell_info(conn);
    }
}

/* ---- CONNECT --------------------------------------------------------------------------------- */

struct options {
    json_t *root;
    bool is_wrong; /* some option has the wrong JSON type */
};

/* Finds a CONNECT option the way Go's JSON decoder does: names are case-insensitive, and null
 * counts as absent. */
static const json_t *find_option(const struct options *options, const char *name)
{
    const char *key = NULL;
    json_t *value = json_object_get(options->root, name);
    if (value == NULL) {
        json_t *each = NULL;
        json_object_foreach(options->root, key, each)
        {
            value = strcasecmp(key, name) == 0 ? each : value;
        }
    }
    return json_is_null(value) ? NULL : value;
}

static bool switch_option(struct options *options, const char *name, bool otherwise)
{
    const json_t *value = find_option(options, name);
    options->is_wrong = options->is_wrong || (value != NULL && !json_is_boolean(value));
    return value == NULL ? otherwise : json_is_true(value);
}

static struct bytes text_option(struct options *options, const char *name)
{
    const json_t *value = find_option(options, name);
    options->is_wrong = options->is_wrong || (value != NULL && !json_is_string(value));
    return json_in_text(value);
}

static void keep_names(struct nats_conn *conn, struct options *options)
{
    static const char *const NAMES[] = {"name", "lang", "version"};
    buf_done(&conn->facts.texts);
    buf_init(&conn->facts.texts, SIZE_MAX); /* bounded by the length of a control line */
    struct writer w = writer_of(&conn->facts.texts);
    for (size_t i = 0; i < 3; i++) {
        write_blob(&w, text_option(options, NAMES[i]));
    }
}

static enum nats_end take_options(struct nats_conn *conn, struct options *options,
                                  struct nats_shown *ret_shown)
{
    const json_t *protocol = find_option(options, "protocol");
    conn->verbose = switch_option(options, "verbose", conn->verbose);
    conn->pedantic = switch_option(options, "pedantic", conn->pedantic);
    conn->client.no_echo = !switch_option(options, "echo", !conn->client.no_echo);
    conn->has_headers = switch_option(options, "headers", conn->has_headers);
    conn->no_responders = switch_option(options, "no_responders", conn->no_responders);
    conn->takes_info = json_integer_value(protocol) == 1;
    keep_names(conn, options);
    *ret_shown = (struct nats_shown){.user = text_option(options, "user"),
                                     .password = text_option(options, "pass"),
                                     .token = text_option(options, "auth_token"),
                                     .key = text_option(options, "nkey"),
                                     .signature = text_option(options, "sig")};
    if (options->is_wrong || (protocol != NULL && !json_is_integer(protocol))) {
        return NATS_END_ARGUMENTS;
    }
    if (text_option(options, "account").len > 0 || switch_option(options, "new_account", false)) {
        return NATS_END_DENIED;
    }
    if (json_integer_value(protocol) != 0 && !conn->takes_info) {
        return NATS_END_PROTOCOL;
    }
    return conn->no_responders && !conn->has_headers ? NATS_END_RESPONDERS : NATS_END_NONE;
}

void nats_connect(struct nats_conn *conn, struct bytes json)
{
    struct options options = {0};
    struct nats_shown shown;
    struct err_note note = {{0}};
    bool is_object = json_in_parse(json, CONNECT_DEPTH_MAX, &options.root, &note) == ERR_OK &&
                     json_is_object(options.root);
    enum nats_end end = is_object ? take_options(conn, &options, &shown) : NATS_END_ARGUMENTS;
    conn->has_connected = true;
    conn->hello_by = 0;
    if (end == NATS_END_NONE) {
        nats_login(conn, &shown);
    } else {
        nats_conn_leave(conn, end);
    }
    json_decref(options.root);
}
