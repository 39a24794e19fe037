/* Maps each nats-server setting to its Flotilla equivalent. Users are handled in
 * nats_conf_users.c. */
#include "nats_conf/nats_conf_priv.h"
#include "text/text.h"

#include <stdio.h>

enum setting_kind {
    AS_TEXT,
    AS_SWITCH,
    AS_SIZE,    /* a number of bytes without a range; 0 and -1 mean no limit */
    AS_NUMBER,  /* a field of struct nats_limits; 0 and -1 keep the default */
    AS_TIME,    /* a duration; 0 keeps the default */
    AS_ADDRESS, /* "HOST:PORT" or a port; stored in two consecutive string fields */
    AS_TLS_ADDRESS,
    AS_ROUTES,
    AS_SECTION,
    AS_USERS,
    AS_IGNORED,
    AS_UNSUPPORTED
};

#define AT(field) offsetof(struct nats_conf, field)
#define ORIGINS   "allowed_origins|allowed_origin|allow_origins|allow_origin|origins|origin"

static const struct known_setting {
    const char *section;
    const char *names;
    enum setting_kind kind;
    size_t offset;
} KEYS[] = {
    /* clang-format off */
    {"", "listen|port",                        AS_ADDRESS,  AT(host)},
    {"", "host|net",                           AS_TEXT,   AT(host)},
    {"", "http|http_port|monitor_port",        AS_ADDRESS,  AT(monitor_host)},
    {"", "https|https_port",            AS_TLS_ADDRESS,  AT(monitor_host)},
    {"", "server_name",                        AS_TEXT,   AT(name)},
    {"", "client_advertise",                   AS_TEXT,   AT(config.queue.advertise)},
    {"", "max_payload",                        AS_NUMBER, AT(config.queue.limits.payload_max)},
    {"", "max_pending",                        AS_NUMBER, AT(config.queue.limits.pending_max)},
    {"", "max_control_line",                   AS_NUMBER, AT(config.queue.limits.line_max)},
    {"", "max_connections|max_conn",           AS_NUMBER, AT(config.queue.limits.clients_max)},
    {"", "max_subscriptions|max_subs",         AS_NUMBER, AT(config.queue.limits.subscriptions_max)},
    {"", "ping_max",                           AS_NUMBER, AT(config.queue.limits.pings_max)},
    {"", "ping_interval",                      AS_TIME,   AT(config.queue.limits.ping_ms)},
    {"", "write_deadline",                     AS_TIME,   AT(config.queue.limits.write_ms)},
    {"", "lame_duck_duration",                 AS_TIME,   AT(config.queue.limits.lame_duck_ms)},
    {"", "debug",                              AS_SWITCH, AT(debug)},
    {"", "log_file|logfile",                   AS_TEXT,   AT(log_file)},
    {"", "pid_file|pidfile",                   AS_TEXT,   AT(pid_file)},
    {"", "ports_file_dir",                     AS_TEXT,   AT(ports_dir)},
    {"", "store_dir|storedir",                 AS_TEXT,   AT(store_dir)},
    {"", "allow_non_tls",                      AS_SWITCH, AT(allows_plain)},
    {"", "jetstream|tls|cluster|flotilla|websocket|ws", AS_SECTION, 0},
    {"", "authorization|accounts|no_auth_user|system_account|system", AS_USERS, 0},
    {"", "trace|trace_verbose|trace_headers|logtime|logtime_utc|syslog|remote_syslog|"
         "logfile_size_limit|log_size_limit|logfile_max_num|log_max_num|max_traced_msg_len|prof_port|"
         "prof_block_rate|lame_duck_grace_period|server_tags|server_metadata|disable_sublist_cache|"
         "no_sublist_cache|connect_error_reports|reconnect_error_reports|no_system_account|"
         "no_system|no_sys_acc|no_header_support|max_closed_clients|max_subscription_tokens|"
         "max_sub_tokens|no_fast_producer_stall|http_base_path|default_js_domain|ocsp|ocsp_cache|"
         "mqtt|leafnodes|leaf|gateway", AS_IGNORED, 0},
    {"", "operator|operators|roots|root|root_operators|root_operator|resolver|account_resolver|"
         "accounts_resolver|resolver_tls|resolver_preload|resolver_pinned_accounts|trusted|"
         "trusted_keys|mappings|maps|proxies", AS_UNSUPPORTED, 0},

    {"jetstream", "store_dir|store|storedir",  AS_TEXT,   AT(store_dir)},
    {"jetstream", "domain",                    AS_TEXT,   AT(config.queue.domain)},
    {"jetstream", "enabled|enable",            AS_SWITCH, AT(jetstream)},
    {"jetstream", "max_file_store|max_file",   AS_SIZE,   AT(config.queue.file_store_max)},
    {"jetstream", "max_memory_store|max_mem_store|max_mem", AS_SIZE, AT(config.queue.memory_store_max)},
    {"jetstream", "sync|sync_interval|strict|limits|unique_tag|extension_hint|max_outstanding_catchup|"
                  "max_buffered_size|max_buffered_msgs|request_queue_limit", AS_IGNORED, 0},
    {"jetstream", "key|ek|encryption_key|prev_key|prev_ek|prev_encryption_key|cipher|tpm",
     AS_UNSUPPORTED, 0},

    {"tls", "cert_file",                       AS_TEXT,   AT(config.cluster.tls_certificate)},
    {"tls", "key_file",                        AS_TEXT,   AT(config.cluster.tls_key)},
    {"tls", "ca_file",                         AS_TEXT,   AT(ca_file)},
    {"tls", "verify",                          AS_SWITCH, AT(verifies)},
    {"tls", "handshake_first|first|immediate", AS_SWITCH, AT(tls_first)},
    {"tls", "verify_and_map",                  AS_USERS,  0},
    {"tls", "timeout|cipher_suites|curve_preferences|min_version|insecure|connection_rate_limit",
     AS_IGNORED, 0},
    {"tls", "pinned_certs|ocsp_peer|cert_store|certs|certificates", AS_UNSUPPORTED, 0},

    {"websocket", "listen|port",               AS_ADDRESS,  AT(websocket_host)},
    {"websocket", "host|net",                  AS_TEXT,   AT(websocket_host)},
    {"websocket", "no_tls",                    AS_SWITCH, AT(websocket_is_plain)},
    {"websocket", "same_origin",               AS_SWITCH, AT(is_same_origin)},
    {"websocket", "tls|" ORIGINS,              AS_SECTION, 0},
    {"websocket", "advertise|compress|compression|handshake_timeout|headers|ping_interval",
     AS_IGNORED, 0},

    {"cluster", "name",                        AS_TEXT,   AT(cluster_name)},
    {"cluster", "listen|port",                 AS_ADDRESS,  AT(cluster_host)},
    {"cluster", "host|net",                    AS_TEXT,   AT(cluster_host)},
    {"cluster", "advertise|cluster_advertise", AS_TEXT,   AT(cluster_advertise)},
    {"cluster", "no_advertise",                AS_SWITCH, AT(no_advertise)},
    {"cluster", "routes",                      AS_ROUTES, 0},
    {"cluster", "authorization|tls|connect_retries|connect_backoff|pool_size|accounts|compression|"
                "ping_interval|ping_max|write_deadline", AS_IGNORED, 0},
    {"cluster", "permissions",                 AS_UNSUPPORTED, 0},
    /* clang-format on */
};

enum {
    KEY_COUNT = COUNT_OF(KEYS),
    /* Limit (bytes): The `server_name` of a nats-server configuration. A longer name is shortened,
     * with a warning. */
    NATS_CONF_NAME_MAX = 256
};

/* ---- values ---------------------------------------------------------------------------------- */

enum err conf_expect_kind(const struct conf_value *value, enum conf_value_kind kind,
                          struct err_note *note)
{
    static const char *const KINDS[] = {"a single value", "a list in [ ]", "a block in { }"};
    return value->kind == kind ? ERR_OK
                               : conf_report_error(value, note, "expected %s, not %s", KINDS[kind],
                                                   KINDS[value->kind]);
}

enum err conf_parse_bool(const struct conf_value *value, bool *ret_on, struct err_note *note)
{
    return text_read_flag(text_trim(bytes_of_str(value->text)), ret_on) == ERR_OK
               ? ERR_OK
               : conf_report_error(value, note, "\"%s\" is not true or false", value->text);
}

enum err conf_parse_number(const struct conf_value *value, uint64_t *ret_number,
                           struct err_note *note)
{
    struct bytes text = text_trim(bytes_of_str(value->text));
    const char *unit = text.len < 2 ? NULL : strchr("kmgt", text.data[text.len - 1] | 0x20);
    uint64_t number = 0;
    enum err err = bytes_eq_str(text, "-1") ? ERR_OK
                   : unit != NULL ? text_parse_u64(bytes_of(text.data, text.len - 1), &number)
                                  : text_read_size(text, &number);
    for (size_t steps = unit == NULL ? 0 : 5 - strlen(unit); steps > 0 && err == ERR_OK; steps--) {
        err = __builtin_mul_overflow(number, 1000, &number) ? ERR_TOO_LARGE : ERR_OK;
    }
    if (err != ERR_OK) {
        return conf_report_error(value, note, "\"%s\" is not a number such as 1000 or 8MB",
                                 value->text);
    }
    *ret_number = number;
    return ERR_OK;
}

enum err conf_parse_duration(const struct conf_value *value, uint64_t *ret_ms,
                             struct err_note *note)
{
    char seconds[64];
    struct bytes text = text_trim(bytes_of_str(value->text));
    (void)snprintf(seconds, sizeof(seconds), "%.*ss", BYTES_PRINT(text));
    bool is_bare = text.len > 0 && text.data[text.len - 1] >= '0' && text.data[text.len - 1] <= '9';
    return text_read_time_ms(is_bare ? bytes_of_str(seconds) : text, ret_ms) == ERR_OK
               ? ERR_OK
               : conf_report_error(value, note, "\"%s\" is not a duration such as \"10s\"",
                                   value->text);
}

void conf_record_ignored_setting(struct nats_conf *conf, const char *section,
                                 const struct conf_value *value)
{
    CHECK_OK(buf_printf(&conf->ignored, "%s%s%s%s", conf->ignored.len > 0 ? ", " : "", section,
                        section[0] != '\0' ? "." : "", value->name));
}

/* Parses "HOST:PORT", a port or a URL, and stores the host in texts[0] and the port in texts[1]. */
static enum err parse_host_and_port(struct nats_conf *conf, const struct conf_value *value,
                                    const char **texts, struct err_note *note)
{
    const char *scheme = strstr(value->text, "://");
    const char *text = scheme != NULL ? scheme + 3 : value->text;
    const char *user = strrchr(text, '@');
    text = user != NULL ? user + 1 : text;
    const char *colon = strrchr(text, ':');
    struct bytes port = text_trim(bytes_of_str(colon != NULL ? colon + 1 : text));
    uint64_t number = 0;
    if (!bytes_eq_str(port, "-1") && (text_parse_u64(port, &number) != ERR_OK || number > 65535)) {
        return conf_report_error(value, note,
                                 "\"%s\" is neither a port nor an address like 0.0.0.0:4222", text);
    }
    if (colon != NULL) {
        texts[0] = conf_copy_string(conf, text_trim(bytes_of(text, (size_t)(colon - text))));
    }
    texts[1] = number == 0 && port.data[0] != '-' ? NULL : conf_copy_string(conf, port);
    return ERR_OK;
}

static void warn_of_capped_value(struct nats_conf *conf, const struct conf_value *value,
                                 uint64_t used, const char *unit)
{
    struct err_note note = {{0}};
    (void)conf_report_error(value, &note, "the value is outside the supported range; using %llu%s",
                            (unsigned long long)used, unit);
    CHECK_OK(buf_printf(&conf->warnings, "warning: %s\n", note.text));
}

void conf_cap_limit(struct nats_conf *conf, const struct conf_value *value, uint64_t *limit,
                    const char *unit)
{
    size_t offset = (size_t)((char *)limit - (char *)&conf->config.queue.limits);
    CHECK(offset < sizeof(conf->config.queue.limits));
    uint64_t least = *(const uint64_t *)(const void *)((const char *)&NATS_LIMITS_MIN + offset);
    uint64_t most = *(const uint64_t *)(const void *)((const char *)&NATS_LIMITS_MAX + offset);
    if (*limit < least || *limit > most) {
        *limit = *limit < least ? least : most;
        warn_of_capped_value(conf, value, *limit, unit);
    }
}

/* Shortens a long server_name at a character boundary. */
static void cap_server_name(struct nats_conf *conf)
{
    size_t len = NATS_CONF_NAME_MAX;
    if (conf->name == NULL || strlen(conf->name) <= len) {
        return;
    }
    while (len > 0 && (conf->name[len] & 0xc0) == 0x80) {
        len--;
    }
    conf->name = conf_copy_string(conf, bytes_of(conf->name, len));
    warn_of_capped_value(conf, conf_map_find(conf->root, "server_name"), len, " bytes of it");
}

static enum err apply_limit(struct nats_conf *conf, const struct known_setting *key,
                            const struct conf_value *value, uint64_t *limit, struct err_note *note)
{
    uint64_t number = 0;
    enum err err = key->kind == AS_TIME ? conf_parse_duration(value, &number, note)
                                        : conf_parse_number(value, &number, note);
    if (number > 0) {
        *limit = number;
        conf_cap_limit(conf, value, limit, key->kind == AS_TIME ? " ms" : "");
    }
    return err;
}

/* ---- settings -------------------------------------------------------------------------------- */

static enum err reject_unknown_setting(const char *section, const struct conf_value *value,
                                       struct err_note *note)
{
    for (size_t i = 0; i < KEY_COUNT; i++) {
        struct bytes names =
            bytes_of_str(strcmp(KEYS[i].section, section) == 0 ? KEYS[i].names : "");
        while (names.len > 0) {
            struct bytes name = bytes_of(names.data, bytes_find(names, '|'));
            if (text_resembles(bytes_of_str(value->name), name)) {
                return conf_report_error(value, note, "unknown setting: did you mean %.*s?",
                                         BYTES_PRINT(name));
            }
            names = bytes_from(names, name.len < names.len ? name.len + 1 : name.len);
        }
    }
    return conf_report_error(value, note, "unknown setting");
}

/* Returns the KEYS entry for the setting `value` in `section`, or NULL if the setting is
 * unknown. */
static const struct known_setting *find_known_setting(const char *section,
                                                      const struct conf_value *value)
{
    for (const struct known_setting *key = KEYS; key < KEYS + KEY_COUNT; key++) {
        if (strcmp(key->section, section) == 0 && conf_name_matches(value, key->names)) {
            return key;
        }
    }
    return NULL;
}

static enum err apply_setting(struct nats_conf *conf, const char *section,
                              const struct conf_value *value, struct err_note *note)
{
    const struct known_setting *key = find_known_setting(section, value);
    if (key == NULL) {
        return value->is_variable ? ERR_OK : reject_unknown_setting(section, value, note);
    }
    void *field = (char *)conf + key->offset;
    if (key->kind < AS_ROUTES && value->kind != CONF_TEXT) {
        return conf_expect_kind(value, CONF_TEXT, note);
    }
    switch (key->kind) {
    case AS_TEXT:
        *(const char **)field = value->text[0] != '\0' ? value->text : NULL;
        return ERR_OK;
    case AS_SWITCH:
        return conf_parse_bool(value, field, note);
    case AS_SIZE:
        return conf_parse_number(value, field, note);
    case AS_NUMBER:
    case AS_TIME:
        return apply_limit(conf, key, value, field, note);
    case AS_TLS_ADDRESS:
    case AS_ADDRESS:
        if (key->offset == AT(monitor_host)) {
            conf->config.queue.monitor_tls = key->kind == AS_TLS_ADDRESS;
        }
        return parse_host_and_port(conf, value, field, note);
    case AS_ROUTES:
        conf->routes = value;
        return value->kind == CONF_MAP ? conf_expect_kind(value, CONF_LIST, note) : ERR_OK;
    case AS_IGNORED:
        if (value->kind != CONF_TEXT || !text_is_off(bytes_of_str(value->text))) {
            conf_record_ignored_setting(conf, section, value);
        }
        return ERR_OK;
    case AS_UNSUPPORTED:
        (void)conf_report_error(
            value, note,
            "not supported, and ignoring it would allow more access than this file intends");
        return ERR_UNSUPPORTED;
    case AS_SECTION:
    case AS_USERS:
        break;
    }
    return ERR_OK;
}

static enum err apply_flotilla_setting(struct nats_conf *conf, const struct conf_value *value,
                                       struct err_note *note)
{
    struct err_note why = {{0}};
    TRY(conf_expect_kind(value, CONF_TEXT, note));
    if (conf_name_matches(value, "config|nats|nats-monitor|nats_monitor")) {
        return conf_report_error(value, note, "use the corresponding nats-server setting instead");
    }
    if (flags_set(CONFIG_FLAGS, value->name, value->text, &conf->config, &why) != ERR_OK) {
        return conf_report_error(value, note, "%s", why.text);
    }
    return ERR_OK;
}

static enum err apply_section(struct nats_conf *conf, const char *name, struct err_note *note)
{
    const struct conf_value *section = conf_map_find(conf->root, name);
    bool is_jetstream = strcmp(name, "jetstream") == 0;
    if (section == NULL) {
        return ERR_OK;
    }
    if (is_jetstream && section->kind == CONF_TEXT) {
        const struct conf_value word = {.name = section->text};
        conf->jetstream = conf_name_matches(&word, "enabled|enable");
        return conf_name_matches(&word, "enabled|enable|disabled|disable")
                   ? ERR_OK
                   : conf_parse_bool(section, &conf->jetstream, note);
    }
    conf->jetstream = conf->jetstream || is_jetstream;
    TRY(conf_expect_kind(section, CONF_MAP, note));
    for (const struct conf_value *each = section->first; each != NULL; each = each->next) {
        if (strcmp(name, "flotilla") == 0) {
            TRY(apply_flotilla_setting(conf, each, note));
        } else {
            TRY(apply_setting(conf, name, each, note));
        }
    }
    return ERR_OK;
}

/* Returns whether the node's single certificate can serve a port with this `tls` block. If the node
 * has no certificate yet, it adopts the block's certificate. */
static bool adopt_or_match_node_certificate(struct nats_conf *conf, const struct conf_value *tls)
{
    struct config *config = &conf->config;
    const struct conf_value *certificate = conf_map_find(tls, "cert_file");
    const struct conf_value *key = conf_map_find(tls, "key_file");
    if (certificate == NULL || key == NULL ||
        conf_map_find(tls, "verify|verify_and_map|pinned_certs") != NULL) {
        return false;
    }
    if (config->cluster.tls_certificate != NULL) {
        return strcmp(config->cluster.tls_certificate, certificate->text) == 0;
    }
    config->cluster.tls_certificate = certificate->text;
    config->cluster.tls_key = key->text;
    return true;
}

static const char *join_allowed_origins(struct nats_conf *conf, const struct conf_value *origins)
{
    struct buf list;
    buf_init(&list, SIZE_MAX); /* bounded by the size of the configuration file */
    struct writer w = writer_of(&list);
    write_raw(&w, bytes_of_str(origins->text));
    for (const struct conf_value *each = origins->first; each != NULL; each = each->next) {
        write_raw(&w, bytes_of_str(list.len > 0 ? "," : ""));
        write_raw(&w, bytes_of_str(each->text));
    }
    const char *kept = conf_copy_string(conf, buf_bytes(&list));
    buf_done(&list);
    return kept;
}

/* Applies the `websocket` block. The port is disabled entirely if it has its own users or
 * certificate, since ignoring those would admit more clients than the file intends. */
static enum err apply_websocket(struct nats_conf *conf, struct err_note *note)
{
    const struct conf_value *section = conf_map_find(conf->root, "websocket|ws");
    if (section == NULL || section->kind != CONF_MAP) {
        return section == NULL ? ERR_OK : conf_expect_kind(section, CONF_MAP, note);
    }
    const struct conf_value *tls = conf_map_find(section, "tls");
    const struct conf_value *origins = conf_map_find(section, ORIGINS);
    bool is_known = true;
    enum err err = ERR_OK;
    for (const struct conf_value *each = section->first; each != NULL && err == ERR_OK;
         each = each->next) {
        is_known = is_known && find_known_setting("websocket", each) != NULL;
        err = is_known ? apply_setting(conf, "websocket", each, note) : ERR_OK;
    }
    origins =
        origins != NULL && (origins->first != NULL || origins->text[0] != '\0') ? origins : NULL;
    if (!is_known || conf->websocket_port == NULL || (origins != NULL && conf->is_same_origin) ||
        !(tls != NULL ? adopt_or_match_node_certificate(conf, tls)
                      : conf->websocket_is_plain && !conf->verifies)) {
        conf->websocket_port = NULL;
        conf_record_ignored_setting(conf, "", section);
        return err;
    }
    conf->config.queue.websocket_tls = tls != NULL;
    conf->config.queue.origins = origins != NULL        ? join_allowed_origins(conf, origins)
                                 : conf->is_same_origin ? "same"
                                                        : "*";
    return err;
}

/* Warns a leaf node's operator that its clients are cut off from the servers that it names. */
static void warn_of_leaf_remotes(struct nats_conf *conf)
{
    const struct conf_value *remotes =
        conf_map_find(conf_map_find(conf->root, "leafnodes|leaf"), "remotes");
    struct err_note note = {{0}};
    if (remotes != NULL && remotes->first != NULL) {
        (void)conf_report_error(
            remotes, &note,
            "leaf nodes are not supported, so this server runs without them: connect "
            "clients to the remote servers directly");
        CHECK_OK(buf_printf(&conf->warnings, "warning: %s\n", note.text));
    }
}

/* Applies an explicit `jetstream: disabled`. A cluster member ignores the setting, because the
 * clients of such a nats-server still reach JetStream through the other servers. */
static void apply_disabled_jetstream(struct nats_conf *conf)
{
    const struct conf_value *section = conf_map_find(conf->root, "jetstream");
    if (section == NULL || conf->jetstream) {
        return;
    }
    if (conf->cluster_port != NULL) {
        conf_record_ignored_setting(conf, "", section);
    } else {
        conf->no_jetstream = true;
    }
}

enum err conf_apply_settings(struct nats_conf *conf, struct err_note *note)
{
    bool has_flag = conf->jetstream;
    /* Read this block first, so that -sd overrides its store_dir. */
    enum err err = apply_section(conf, "jetstream", note);
    conf->jetstream = conf->jetstream || has_flag;
    for (const struct conf_value *each = conf->root->first; each != NULL && err == ERR_OK;
         each = each->next) {
        err = apply_setting(conf, "", each, note);
    }
    warn_of_leaf_remotes(conf);
    if (err == ERR_OK) {
        err = apply_section(conf, "tls", note);
    }
    if (err == ERR_OK) {
        err = apply_section(conf, "cluster", note);
    }
    if (err == ERR_OK) {
        err = conf_apply_users(conf, note);
    }
    if (err == ERR_OK) {
        err = apply_websocket(conf, note);
    }
    cap_server_name(conf);
    apply_disabled_jetstream(conf);
    conf->has_tls = conf->has_tls || conf_map_find(conf->root, "tls") != NULL;
    conf->config.cluster.log_level = conf->debug ? "debug" : conf->config.cluster.log_level;
    TRY(err);
    return apply_section(conf, "flotilla", note);
}
