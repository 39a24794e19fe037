/* Defines the supported Consul settings, and applies them from configuration file keys and from
 * flags. */
#include "agent_conf/agent_conf_priv.h"

#include "text/text.h"

#include <stdio.h>
#include <strings.h>

enum {
    KEY_PATH_MAX = 128,
    FILE_TREE_MAX = 32 * 1024 * 1024
};

enum setting_kind {
    AS_TEXT,
    AS_SWITCH,
    AS_TRISTATE, /* a boolean with a third state for "not set" */
    AS_NUMBER,
    AS_SECONDS,
    AS_PORT,
    AS_LIST,
    AS_PAIRS,
    AS_SERVICE,
    AS_CHECK,
    AS_WATCH,
    AS_IGNORED, /* ignored, and listed in the warning together with `why` */
    AS_REFUSED  /* rejected with the message `why` if any value is given */
};

struct setting_spec {
    const char *key;  /* dotted key in configuration files; NULL for a flag-only setting */
    const char *flag; /* NULL for a setting that exists only in files */
    enum setting_kind kind;
    size_t offset;
    const char *why;
};

#define AT(field) offsetof(struct agent_conf, field), NULL
#define WHY(text) 0, text

/* clang-format off */
static const struct setting_spec SETTINGS[] = {
    {NULL,                         "dev",                 AS_SWITCH, AT(dev)},
    {"server",                     "server",              AS_SWITCH, AT(server)},
    {"bootstrap",                  "bootstrap",           AS_SWITCH, AT(bootstrap)},
    {"bootstrap_expect",           "bootstrap-expect",    AS_NUMBER, AT(expects)},
    {"non_voting_server",          "non-voting-server",   AS_SWITCH, AT(config.cluster.worker)},
    {"read_replica",               "read-replica",        AS_SWITCH, AT(config.cluster.worker)},
    {"data_dir",                   "data-dir",            AS_TEXT,   AT(data_dir)},
    {"node_name",                  "node",                AS_TEXT,   AT(config.cluster.name)},
    {"node_meta",                  "node-meta",           AS_PAIRS,  AT(meta)},
    {"datacenter",                 "datacenter",          AS_TEXT,   AT(config.cluster.datacenter)},
    {"log_level",                  "log-level",           AS_TEXT,   AT(config.cluster.log_level)},
    {"pid_file",                   "pid-file",            AS_TEXT,   AT(pid_file)},
    {"bind_addr",                  "bind",                AS_TEXT,   AT(bind)},
    {"advertise_addr",             "advertise",           AS_TEXT,   AT(advertise)},
    {"client_addr",                "client",              AS_TEXT,   AT(client)},
    {"addresses.http",             NULL,                  AS_TEXT,   AT(http_host)},
    {"addresses.https",            NULL,                  AS_TEXT,   AT(https_host)},
    {"addresses.dns",              NULL,                  AS_TEXT,   AT(dns_host)},
    {"ports.http",                 "http-port",           AS_PORT,   AT(http_port)},
    {"ports.https",                "https-port",          AS_PORT,   AT(https_port)},
    {"ports.dns",                  "dns-port",            AS_PORT,   AT(dns_port)},
    {"ports.serf_lan",             "serf-lan-port",       AS_PORT,   AT(serf_port)},
    {"ports.server",               "server-port",         AS_PORT,   AT(server_port)},
    {"retry_join",                 "retry-join",          AS_LIST,   AT(joins)},
    {"start_join",                 "join",                AS_LIST,   AT(joins)},
    {"encrypt",                    "encrypt",             AS_TEXT,   AT(encrypt)},
    {"leave_on_terminate",         NULL,                  AS_SWITCH, AT(leaves)},
    {"enable_script_checks",       "enable-script-checks", AS_SWITCH, AT(config.cluster.enable_script_checks)},
    {"enable_local_script_checks", "enable-local-script-checks", AS_SWITCH, AT(local_scripts)},
    {"service",                    NULL,                  AS_SERVICE, 0, NULL},
    {"services",                   NULL,                  AS_SERVICE, 0, NULL},
    {"check",                      NULL,                  AS_CHECK,  0, NULL},
    {"checks",                     NULL,                  AS_CHECK,  0, NULL},
    {"watches",                    NULL,                  AS_WATCH,  0, NULL},

    {"domain",                     "domain",              AS_TEXT,   AT(domain)},
    {"alt_domain",                 "alt-domain",          AS_TEXT,   AT(alt_domain)},
    {"recursors",                  "recursor",            AS_LIST,   AT(recursors)},
    {"dns_config.service_ttl",     NULL,                  AS_PAIRS,  AT(service_ttls)},
    {"dns_config.node_ttl",        NULL,                  AS_SECONDS, AT(config.discovery.dns.node_ttl)},
    {"dns_config.only_passing",    NULL,                  AS_SWITCH, AT(config.discovery.dns.only_passing)},
    {"dns_config.a_record_limit",  NULL,                  AS_NUMBER, AT(config.discovery.dns.addresses)},
    {"dns_config.udp_answer_limit", NULL,                 AS_NUMBER, AT(config.discovery.dns.udp_answers)},
    {"dns_config.enable_truncate", NULL,                  AS_SWITCH, AT(truncates)},
    {"acl.tokens.dns",             NULL,                  AS_TEXT,   AT(dns_token)},

    {"cert_file",                  NULL,                  AS_TEXT,   AT(config.cluster.tls_certificate)},
    {"tls.defaults.cert_file",     NULL,                  AS_TEXT,   AT(config.cluster.tls_certificate)},
    {"tls.https.cert_file",        NULL,                  AS_TEXT,   AT(https.certificate)},
    {"key_file",                   NULL,                  AS_TEXT,   AT(config.cluster.tls_key)},
    {"tls.defaults.key_file",      NULL,                  AS_TEXT,   AT(config.cluster.tls_key)},
    {"tls.https.key_file",         NULL,                  AS_TEXT,   AT(https.key)},
    {"ca_file",                    NULL,                  AS_TEXT,   AT(ca_file)},
    {"tls.defaults.ca_file",       NULL,                  AS_TEXT,   AT(ca_file)},
    {"tls.https.ca_file",          NULL,                  AS_TEXT,   AT(https.ca_file)},
    {"verify_incoming",            NULL,                  AS_SWITCH, AT(verifies)},
    {"verify_incoming_https",      NULL,                  AS_SWITCH, AT(verifies_https)},
    {"tls.defaults.verify_incoming", NULL,                AS_SWITCH, AT(verifies)},
    {"tls.https.verify_incoming",  NULL,                  AS_TRISTATE,   AT(https.verifies)},
    {"enable_agent_tls_for_checks", NULL,                 AS_SWITCH, AT(checks_trust_ca)},

    {"acl.enabled",                NULL,                  AS_TRISTATE,   AT(acl)},
    {"acl_datacenter",             NULL,                  AS_TEXT,   AT(acl_datacenter)},
    {"acl.default_policy",         NULL,                  AS_TEXT,   AT(acl_default)},
    {"acl_default_policy",         NULL,                  AS_TEXT,   AT(acl_default)},
    {"acl.tokens.initial_management", NULL,               AS_TEXT,   AT(first_token)},
    {"acl.tokens.master",          NULL,                  AS_TEXT,   AT(first_token)},
    {"acl_master_token",           NULL,                  AS_TEXT,   AT(first_token)},
    {"acl.tokens.default",         NULL,                  AS_TEXT,   AT(default_token)},
    {"acl_token",                  NULL,                  AS_TEXT,   AT(default_token)},
    {"acl.tokens.agent",           NULL,                  AS_TEXT,   AT(agent_token)},
    {"acl_agent_token",            NULL,                  AS_TEXT,   AT(agent_token)},
    {"acl.tokens.agent_recovery",  NULL,                  AS_TEXT,   AT(recovery_token)},
    {"acl.tokens.agent_master",    NULL,                  AS_TEXT,   AT(recovery_token)},
    {"acl_agent_master_token",     NULL,                  AS_TEXT,   AT(recovery_token)},
    {"acl.tokens.config_file_service_registration", NULL, AS_TEXT,   AT(files_token)},

    {"http_config.block_endpoints", NULL, AS_REFUSED, WHY("the blocked endpoints would be served")},
    {"http_config.allow_write_http_from", "allow-write-http-from", AS_REFUSED,
                                          WHY("other clients could still write; use tokens")},
    {"log_file",         "log-file",       AS_IGNORED, WHY("logs go to standard error")},
    {"retry_join_wan",   "retry-join-wan", AS_IGNORED, WHY("only one datacenter is supported")},
    {"start_join_wan",   "join-wan",       AS_IGNORED, WHY("only one datacenter is supported")},
    {"ports.serf_wan",   "serf-wan-port",  AS_IGNORED, 0, NULL},
};

/* Consul flags that are accepted but have no effect. A trailing "=" marks a flag that takes a
 * value. */
static const char *const IGNORED_FLAGS[] = {
    "advertise-wan=", "auto-reload-config", "check_output_max_size=",
    "default-query-time=", "disable-host-node-id", "disable-keyring-file", "grpc-port=",
    "grpc-tls-port=", "log-json", "log-rotate-bytes=", "log-rotate-duration=",
    "log-rotate-max-files=", "max-query-time=", "node-id=", "primary-gateway=", "protocol=",
    "raft-protocol=", "rejoin", "retry-interval=", "retry-interval-wan=", "retry-max=",
    "retry-max-wan=", "segment=", "serf-lan-allowed-cidrs=", "serf-lan-bind=",
    "serf-wan-allowed-cidrs=", "serf-wan-bind=", "syslog", "ui", "ui-content-path=", "ui-dir=",
};

/* clang-format on */

#define SETTING_COUNT (COUNT_OF(SETTINGS))

/* ---- parsing a single value ------------------------------------------------------------------ */

static enum err parse_port(struct bytes text, int32_t *ret_port, struct err_note *note)
{
    uint64_t port = 0;
    bool off = text.len > 0 && text.data[0] == '-';
    if (text_parse_u64(bytes_from(text, off ? 1 : 0), &port) != ERR_OK || port > UINT16_MAX) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the port must be from 1 to 65535, or -1 to disable it");
    }
    *ret_port = off || port == 0 ? AGENT_CONF_PORT_OFF : (int32_t)port;
    return ERR_OK;
}

static enum err parse_boolean(struct bytes text, bool *ret_on, struct err_note *note)
{
    *ret_on = bytes_eq_str(text, "1");
    return *ret_on || bytes_eq_str(text, "0") || text_read_flag(text, ret_on) == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "expected true or false");
}

static enum err parse_tristate(struct bytes text, enum agent_conf_tristate *ret_value,
                               struct err_note *note)
{
    bool on = false;
    enum err err = parse_boolean(text, &on, note);
    *ret_value = on ? AGENT_CONF_YES : AGENT_CONF_NO;
    return err;
}

static enum err parse_seconds(struct bytes text, uint64_t *ret_seconds, struct err_note *note)
{
    uint64_t ms = 0;
    if (text_read_time_ms(text, &ms) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "expected a duration such as \"30s\"");
    }
    *ret_seconds = ms / 1000;
    return ERR_OK;
}

static enum err store_string_setting(struct agent_conf *conf, const struct setting_spec *row,
                                     struct bytes text, struct err_note *note)
{
    void *field = (uint8_t *)conf + row->offset;
    if (text.len == 0) {
        return ERR_OK; /* as in Consul, an empty string keeps the default */
    }
    if (row->kind == AS_LIST) {
        return agent_conf_add_addresses(conf, row->key, text, field, note);
    }
    const char *copy = agent_conf_copy_string(conf, text);
    if (copy == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "the value is too large");
    }
    *(const char **)field = copy;
    return ERR_OK;
}

/* Adds a "KEY:VALUE" pair from the -node-meta flag to the node metadata. */
static enum err add_node_meta(struct agent_conf *conf, struct bytes text, struct err_note *note)
{
    size_t colon = bytes_find(text, ':');
    struct bytes value = bytes_from(text, colon < text.len ? colon + 1 : colon);
    json_t *string = json_stringn((const char *)value.data, value.len);
    return json_object_setn_new(conf->meta, (const char *)text.data, colon, string) == 0
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "the value is not valid UTF-8");
}

static enum err parse_setting_value(struct agent_conf *conf, const struct setting_spec *row,
                                    struct bytes text, struct err_note *note)
{
    void *field = (uint8_t *)conf + row->offset;
    switch ((int)row->kind) {
    case AS_SWITCH:
        return parse_boolean(text, field, note);
    case AS_TRISTATE:
        return parse_tristate(text, field, note);
    case AS_NUMBER:
        return text_read_count(text, field) == ERR_OK
                   ? ERR_OK
                   : err_note_set(note, ERR_BAD_INPUT, "expected a whole number");
    case AS_PORT:
        return parse_port(text, field, note);
    case AS_SECONDS:
        return parse_seconds(text, field, note);
    case AS_PAIRS:
        return add_node_meta(conf, text, note);
    case AS_REFUSED:
        return err_note_set(note, ERR_BAD_INPUT, "not supported: %s", row->why);
    default:
        return store_string_setting(conf, row, text, note);
    }
}

/* Applies a single value from `line` of the current file, or from a flag if `line` is 0. */
static enum err setting_apply(struct agent_conf *conf, const struct setting_spec *row,
                              struct bytes text, uint32_t line, struct err_note *note)
{
    const char *key = row->key != NULL ? row->key : row->flag;
    agent_conf_record_source_line(conf, key, line);
    TRY(parse_setting_value(conf, row, text, note));
    agent_conf_clamp_value(conf, key);
    return ERR_OK;
}

static enum err apply_flotilla_setting(struct agent_conf *conf, const char *name, struct bytes text,
                                       struct err_note *note)
{
    const char *copy = agent_conf_copy_string(conf, text);
    if (strcmp(name, "config") == 0 || strcmp(name, "peers") == 0 || strcmp(name, "join") == 0 ||
        strcmp(name, "http") == 0 || strcmp(name, "peer-listen") == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "use the corresponding Consul setting instead");
    }
    return copy == NULL ? err_note_set(note, ERR_BAD_INPUT, "the value is too large")
                        : flags_set(CONFIG_FLAGS, name, copy, &conf->config, note);
}

/* ---- flags ----------------------------------------------------------------------------------- */

static const struct setting_spec *find_setting_by_flag(const char *name)
{
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        if (SETTINGS[i].flag != NULL && strcmp(SETTINGS[i].flag, name) == 0) {
            return &SETTINGS[i];
        }
    }
    return NULL;
}

/* Looks up `name` in IGNORED_FLAGS. Returns "=" if the flag takes a value, "" if it does not, and
 * NULL if it is not listed. */
static const char *find_ignored_flag(const char *name)
{
    size_t len = strlen(name);
    for (size_t i = 0; i < COUNT_OF(IGNORED_FLAGS); i++) {
        if (strcspn(IGNORED_FLAGS[i], "=") == len && strncmp(IGNORED_FLAGS[i], name, len) == 0) {
            return IGNORED_FLAGS[i] + len;
        }
    }
    return NULL;
}

enum err agent_conf_flag_find(const char *name, bool *ret_has_value, struct err_note *note)
{
    const struct setting_spec *row = find_setting_by_flag(name);
    const char *idle = find_ignored_flag(name);
    const struct flag *native_flag = flags_find(CONFIG_FLAGS, name, NULL);
    if (row != NULL || idle != NULL || native_flag != NULL) {
        *ret_has_value = row != NULL    ? row->kind != AS_SWITCH
                         : idle != NULL ? idle[0] == '='
                                        : native_flag->kind != FLAG_SWITCH;
        return ERR_OK;
    }
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        const char *known = SETTINGS[i].flag;
        if (known != NULL && text_resembles(bytes_of_str(name), bytes_of_str(known))) {
            return err_note_set(note, ERR_NOT_FOUND, "unknown flag -%s: did you mean -%s?", name,
                                known);
        }
    }
    return err_note_set(note, ERR_NOT_FOUND, "unknown flag -%s", name);
}

enum err agent_conf_flag_set(struct agent_conf *conf, const char *name, const char *value,
                             struct err_note *note)
{
    const struct setting_spec *row = find_setting_by_flag(name);
    enum err err = ERR_OK;
    if (row != NULL ? row->kind == AS_IGNORED : find_ignored_flag(name) != NULL) {
        char shown[KEY_PATH_MAX];
        (void)snprintf(shown, sizeof(shown), "-%s", name);
        agent_conf_note_ignored(conf, bytes_of_str(shown), row != NULL ? row->why : NULL);
    } else {
        err = row != NULL ? setting_apply(conf, row, bytes_of_str(value), 0, note)
                          : apply_flotilla_setting(conf, name, bytes_of_str(value), note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, ERR_BAD_INPUT, "-%s", name);
    }
    return ERR_OK;
}

/* ---- files ----------------------------------------------------------------------------------- */

static enum err fail_at_key(const struct doc *at, const char *path, struct err_note *note)
{
    (void)err_note_wrap(note, ERR_BAD_INPUT, "%s", path);
    return doc_refuse(at, note);
}

static enum err apply_file_setting(struct agent_conf *conf, const struct setting_spec *row,
                                   const struct doc *value, struct err_note *note)
{
    if (row->kind == AS_SERVICE || row->kind == AS_CHECK) {
        return agent_conf_add_definitions(conf, value, row->kind == AS_CHECK, note);
    }
    if (row->kind == AS_WATCH) {
        agent_conf_define_watches(conf, value);
        return ERR_OK;
    }
    if (bytes_has_prefix(bytes_of_str(row->key), BYTES_LITERAL("dns_config."))) {
        conf->has_dns_settings = true;
    }
    if (row->kind == AS_PAIRS) {
        void *field = (uint8_t *)conf + row->offset;
        agent_conf_record_source_line(conf, row->key, value->line);
        TRY(agent_conf_read_string_map(value, *(json_t **)field, note));
        agent_conf_clamp_value(conf, row->key);
        return ERR_OK;
    }
    if (row->kind == AS_IGNORED) {
        agent_conf_note_ignored(conf, bytes_of_str(row->key), row->why);
        return ERR_OK;
    }
    bool several = value->kind == DOC_LIST && (row->kind == AS_LIST || row->kind == AS_REFUSED);
    for (const struct doc *one = several ? value->first : value; one != NULL;
         one = several ? one->next : NULL) {
        enum err err = one->kind == DOC_TEXT
                           ? setting_apply(conf, row, one->text, one->line, note)
                           : err_note_set(note, ERR_BAD_INPUT, "expected a single value");
        if (err != ERR_OK) {
            return fail_at_key(one, row->key, note);
        }
    }
    return ERR_OK;
}

static enum err apply_flotilla_block(struct agent_conf *conf, const struct doc *block,
                                     struct err_note *note)
{
    for (const struct doc *value = block->first; value != NULL; value = value->next) {
        char name[KEY_PATH_MAX];
        (void)snprintf(name, sizeof(name), "%.*s", BYTES_PRINT(value->name->text));
        const struct flag *flag = flags_find(CONFIG_FLAGS, name, note);
        enum err err =
            flag == NULL ? ERR_BAD_INPUT
            : value->kind == DOC_TEXT
                ? apply_flotilla_setting(conf, flag->name, value->text, note)
                : err_note_set(note, ERR_BAD_INPUT, "write the list as one comma-separated string");
        if (err != ERR_OK) {
            return fail_at_key(value->name, "flotilla", note);
        }
    }
    return ERR_OK;
}

/* Handles an unknown key. Consul has hundreds of keys and adds more in each version, so the key is
 * ignored with a warning, unless it is one typo away from a supported key. */
static enum err ignore_key_or_reject_typo(struct agent_conf *conf, const struct doc *value,
                                          const char *path, struct err_note *note)
{
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        const char *known = SETTINGS[i].key;
        if (known != NULL && text_distance(bytes_of_str(path), bytes_of_str(known)) == 1) {
            (void)err_note_set(note, ERR_BAD_INPUT, "unknown key: did you mean \"%s\"?", known);
            return fail_at_key(value->name, path, note);
        }
    }
    agent_conf_note_ignored(conf, bytes_of_str(path), NULL);
    return ERR_OK;
}

/* Returns the table row for the key `path`, or NULL. If there is no row, `*ret_block` says whether
 * `path` is a block that contains supported keys. */
static const struct setting_spec *find_setting_by_key(const char *path, bool *ret_block)
{
    size_t len = strlen(path);
    *ret_block = strcmp(path, "flotilla") == 0;
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        const char *key = SETTINGS[i].key;
        if (key != NULL && agent_conf_key_matches_loosely(bytes_of_str(path), key)) {
            return &SETTINGS[i];
        }
        *ret_block =
            *ret_block || (key != NULL && strncasecmp(key, path, len) == 0 && key[len] == '.');
    }
    return NULL;
}

/* Applies the settings in a block, or in a list of blocks as tools generate for JSON. `above` is
 * the block's dotted key. Recursion goes only as deep as the keys in SETTINGS. */
static enum err apply_settings_block(struct agent_conf *conf, const struct doc *block,
                                     const char *above, struct err_note *note)
{
    if (block->kind == DOC_TEXT) {
        (void)err_note_set(note, ERR_BAD_INPUT, "expected a block { ... }");
        return fail_at_key(block, above, note);
    }
    if (block->kind == DOC_MAP && strcmp(above, "flotilla") == 0) {
        return apply_flotilla_block(conf, block, note);
    }
    enum err err = ERR_OK;
    for (const struct doc *value = block->first; value != NULL && err == ERR_OK;
         value = value->next) {
        char path[KEY_PATH_MAX];
        bool is_block = false;
        if (block->kind == DOC_LIST) {
            err = apply_settings_block(conf, value, above, note);
            continue;
        }
        (void)snprintf(path, sizeof(path), "%s%s%.*s", above, above[0] == '\0' ? "" : ".",
                       BYTES_PRINT(value->name->text));
        const struct setting_spec *row = find_setting_by_key(path, &is_block);
        err = value->null.len > 0 ? ERR_OK
              : row != NULL       ? apply_file_setting(conf, row, value, note)
              : is_block          ? apply_settings_block(conf, value, path, note)
                                  : ignore_key_or_reject_typo(conf, value, path, note);
    }
    return err;
}

enum err agent_conf_read_text(struct agent_conf *conf, struct bytes text, struct err_note *note)
{
    struct arena arena;
    const struct doc *root = NULL;
    arena_init(&arena, 16 * 1024, FILE_TREE_MAX);
    enum err err = doc_parse_hcl(text, &arena, &root, note);
    if (err == ERR_OK) {
        err = apply_settings_block(conf, root, "", note);
    }
    arena_done(&arena);
    return err;
}
