/* Implements the NATS handshake: builds INFO and parses CONNECT. */
#include "json_in/json_in.h"
#include "nats/nats_priv.h"
#include "json/json_out.h"

#include <strings.h>

enum {
    CONNECT_DEPTH_MAX = 8
};

void nats_write_server_info(const struct nats_thread_state *edge, const struct nats_conn *conn,
                            struct json_out *out)
{
    const struct nats_frontend *nats = edge->nats;
    const struct nats_cfg *cfg = &nats->cfg;
    bool is_websocket = conn != NULL && conn->websocket != NULL;
    const struct net_addr *addr = is_websocket ? &cfg->websocket : &cfg->addr;
    enum nats_tls_mode tls = conn != NULL ? conn->tls : cfg->tls;
    char host[NET_IP_TEXT_MAX];
    json_out_field_str(out, "server_name",
                       cfg->name != NULL ? cfg->name : node_config(nats->node)->name);
    json_out_field_str(out, "version", NATS_VERSION);
    json_out_field_u64(out, "proto", 1);
    json_out_field_str(out, "go", "flotilla");
    json_out_field_str(out, "host", net_ip_format(addr, host));
    json_out_field_u64(out, "port", net_addr_port(addr));
    json_out_field_u64(out, "max_payload", cfg->limits.payload_max);
    if (nats_requires_auth(edge)) {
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

void nats_send_info(struct nats_conn *conn)
{
    struct nats_thread_state *edge = conn->edge;
    char ip[NET_IP_TEXT_MAX];
    struct json_out out;
    struct writer w = writer_of_cleared_buf(&edge->line);
    write_raw(&w, BYTES_LITERAL("INFO "));
    json_out_init(&out, &edge->line, false);
    json_out_object(&out);
    json_out_field_str(&out, "server_id", edge->nats->id);
    nats_write_server_info(edge, conn, &out);
    /* otherwise some clients do not send their credentials */
    if ((conn->is_early || edge->users != NULL) && !nats_requires_auth(edge)) {
        json_out_field_bool(&out, "auth_required", true);
    }
    json_out_field_bool(&out, "headers", true);
    if (!edge->nats->cfg.no_jetstream) {
        json_out_field_bool(&out, "jetstream", true);
    }
    json_out_field_u64(&out, "client_id", conn->stats.cid);
    if (conn->stats.peer.len > 0) {
        json_out_field_str(&out, "client_ip", net_ip_format(&conn->stats.peer, ip));
    }
    json_out_field_str(&out, "cluster", node_config(edge->nats->node)->datacenter);
    if (edge->nats->cfg.domain != NULL) {
        json_out_field_str(&out, "domain", edge->nats->cfg.domain);
    }
    if (!conn->identity.is_admitted && conn->identity.nonce[0] != '\0') {
        json_out_field_str(&out, "nonce", conn->identity.nonce);
    }
    if (edge->is_lame) {
        json_out_field_bool(&out, "ldm", true);
    }
    json_out_object_end(&out);
    write_raw(&w, BYTES_LITERAL("\r\n"));
    CHECK(w.err == ERR_OK && out.err == ERR_OK);
    nats_send(conn, buf_bytes(&edge->line));
    conn->info_version = edge->info_version;
}

void nats_send_info_if_changed(struct nats_conn *conn)
{
    if (conn->accepts_info && conn->has_pong && conn->info_version != conn->edge->info_version) {
        nats_send_info(conn);
    }
}

/* ---- CONNECT --------------------------------------------------------------------------------- */

struct connect_options {
    json_t *root;
    bool is_wrong; /* some option has the wrong JSON type */
};

/* Finds a CONNECT option the way Go's JSON decoder does: names are case-insensitive, and null
 * counts as absent. */
static const json_t *find_option(const struct connect_options *options, const char *name)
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

static bool read_bool_option(struct connect_options *options, const char *name, bool otherwise)
{
    const json_t *value = find_option(options, name);
    options->is_wrong = options->is_wrong || (value != NULL && !json_is_boolean(value));
    return value == NULL ? otherwise : json_is_true(value);
}

static struct bytes read_string_option(struct connect_options *options, const char *name)
{
    const json_t *value = find_option(options, name);
    options->is_wrong = options->is_wrong || (value != NULL && !json_is_string(value));
    return json_in_text(value);
}

static void store_client_name_lang_version(struct nats_conn *conn, struct connect_options *options)
{
    static const char *const NAMES[] = {"name", "lang", "version"};
    buf_done(&conn->stats.texts);
    buf_init(&conn->stats.texts, SIZE_MAX); /* bounded by the length of a control line */
    struct writer w = writer_of(&conn->stats.texts);
    for (size_t i = 0; i < 3; i++) {
        write_blob(&w, read_string_option(options, NAMES[i]));
    }
}

static enum nats_close_reason apply_connect_options(struct nats_conn *conn,
                                                    struct connect_options *options,
                                                    struct nats_credentials *ret_credentials)
{
    const json_t *protocol = find_option(options, "protocol");
    conn->verbose = read_bool_option(options, "verbose", conn->verbose);
    conn->pedantic = read_bool_option(options, "pedantic", conn->pedantic);
    conn->client.no_echo = !read_bool_option(options, "echo", !conn->client.no_echo);
    conn->has_headers = read_bool_option(options, "headers", conn->has_headers);
    conn->no_responders = read_bool_option(options, "no_responders", conn->no_responders);
    conn->accepts_info = json_integer_value(protocol) == 1;
    store_client_name_lang_version(conn, options);
    *ret_credentials = (struct nats_credentials){.user = read_string_option(options, "user"),
                                                 .password = read_string_option(options, "pass"),
                                                 .token = read_string_option(options, "auth_token"),
                                                 .key = read_string_option(options, "nkey"),
                                                 .signature = read_string_option(options, "sig")};
    if (options->is_wrong || (protocol != NULL && !json_is_integer(protocol))) {
        return NATS_END_ARGUMENTS;
    }
    if (read_string_option(options, "account").len > 0 ||
        read_bool_option(options, "new_account", false)) {
        return NATS_END_DENIED;
    }
    if (json_integer_value(protocol) != 0 && !conn->accepts_info) {
        return NATS_END_PROTOCOL;
    }
    return conn->no_responders && !conn->has_headers ? NATS_END_RESPONDERS : NATS_END_NONE;
}

void nats_handle_connect(struct nats_conn *conn, struct bytes json)
{
    struct connect_options options = {0};
    struct nats_credentials credentials;
    struct err_note note = {{0}};
    nats_publish_disconnect_event(conn); /* a second CONNECT may change the identity */
    bool is_object = json_in_parse(json, CONNECT_DEPTH_MAX, &options.root, &note) == ERR_OK &&
                     json_is_object(options.root);
    enum nats_close_reason end =
        is_object ? apply_connect_options(conn, &options, &credentials) : NATS_END_ARGUMENTS;
    conn->has_connected = true;
    conn->connect_deadline = 0;
    if (end == NATS_END_NONE) {
        nats_login(conn, &credentials);
    } else {
        nats_conn_close(conn, end);
    }
    json_decref(options.root);
}
