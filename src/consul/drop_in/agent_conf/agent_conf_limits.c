/* Caps the values that Consul accepts but that are outside Flotilla's limits, and records a warning
 * with the file and line of each. */
#include "agent_conf/agent_conf_priv.h"

#include "dns/dns_settings.h"
#include "external_node/external_node.h"
#include "json_in/json_in.h"
#include "log/log.h"
#include "map/map.h"
#include "member/member.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    SERVERS_MAX = 32,                    /* the largest supported cluster */
    LOGGED_NAMES_MAX = LOG_LINE_MAX / 2, /* bytes of setting names in one log line */
    WARNING_MAX = 512,
    HASH_SUFFIX_LEN = 9
};

#define NAME_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

void agent_conf_record_source_line(struct agent_conf *conf, const char *key, uint32_t line)
{
    json_t *place = line > 0 ? json_sprintf("%s:%u", conf->source, line) : json_string("flags");
    /* A path that is not UTF-8 cannot be stored, but the line still can. */
    (void)json_object_set_new(conf->places, key,
                              place != NULL ? place : json_sprintf("line %u", line));
}

void agent_conf_warn(struct agent_conf *conf, const char *key, const char *format, ...)
{
    char text[WARNING_MAX];
    const char *place = json_string_value(json_object_get(conf->places, key));
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    text_hide_controls((uint8_t *)text, strlen(text));
    size_t count = json_array_size(conf->warnings);
    json_t *warning = json_sprintf("%s: %s: %s", place != NULL ? place : "default", key, text);
    if (json_equal(warning, json_array_get(conf->warnings, count - 1))) {
        json_decref(warning);
    } else {
        (void)json_array_append_new(conf->warnings, warning);
    }
}

void agent_conf_log_warnings(const struct agent_conf *conf)
{
    for (struct bytes rest = buf_bytes(&conf->ignored); rest.len > 0;) {
        size_t len = rest.len < LOGGED_NAMES_MAX ? rest.len : LOGGED_NAMES_MAX;
        len += bytes_find(bytes_from(rest, len), ',');
        log_event(LOG_SETTINGS_PASSED_OVER, "names=%.*s", BYTES_PRINT(bytes_of(rest.data, len)));
        rest = text_trim(bytes_from(rest, len < rest.len ? len + 1 : len));
    }
    for (size_t i = 0; i < json_array_size(conf->warnings); i++) {
        log_event(LOG_SETTINGS_PASSED_OVER, "names=%s",
                  json_string_value(json_array_get(conf->warnings, i)));
    }
}

/* ---- values that are capped as they are read ------------------------------------------------- */

static void clamp_number(struct agent_conf *conf, const char *key, uint64_t *value, uint64_t least,
                         uint64_t most)
{
    uint64_t capped = min_u64(max_u64(*value, least), most);
    if (capped != *value) {
        agent_conf_warn(conf, key, "%llu is outside the supported range; using %llu",
                        (unsigned long long)*value, (unsigned long long)capped);
        *value = capped;
    }
}

static void drop_overlong_domain(struct agent_conf *conf, const char *key, const char **domain)
{
    if (*domain != NULL && strlen(*domain) > DNS_DOMAIN_MAX) {
        agent_conf_warn(conf, key, "ignored, because it is longer than %d bytes", DNS_DOMAIN_MAX);
        *domain = NULL;
    }
}

static void clamp_service_ttls(struct agent_conf *conf, const char *key)
{
    for (void *at = json_object_iter(conf->service_ttls); at != NULL;
         at = json_object_iter_next(conf->service_ttls, at)) {
        json_t *ttl = json_object_iter_value(at);
        uint64_t ms = 0;
        if (text_read_time_ms(json_in_text(ttl), &ms) == ERR_OK && ms / 1000 > DNS_TTL_MAX_S) {
            agent_conf_warn(conf, key, "%s of \"%s\" is above the limit; using 24h",
                            json_string_value(ttl), json_object_iter_key(at));
            (void)json_string_set(ttl, "24h");
        }
    }
}

void agent_conf_clamp_value(struct agent_conf *conf, const char *key)
{
    struct dns_flag_values *dns = &conf->config.discovery.dns;
    if (strcmp(key, "bootstrap_expect") == 0) {
        clamp_number(conf, key, &conf->expects, 0, SERVERS_MAX);
    } else if (strcmp(key, "dns_config.node_ttl") == 0) {
        clamp_number(conf, key, &dns->node_ttl, 0, DNS_TTL_MAX_S);
    } else if (strcmp(key, "dns_config.a_record_limit") == 0) {
        clamp_number(conf, key, &dns->addresses, 0, UINT16_MAX);
    } else if (strcmp(key, "dns_config.udp_answer_limit") == 0) {
        clamp_number(conf, key, &dns->udp_answers, 1, UINT16_MAX);
    } else if (strcmp(key, "dns_config.service_ttl") == 0) {
        clamp_service_ttls(conf, key);
    } else if (strcmp(key, "domain") == 0 || strcmp(key, "alt_domain") == 0) {
        drop_overlong_domain(conf, key, key[0] == 'd' ? &conf->domain : &conf->alt_domain);
    }
}

enum err agent_conf_add_addresses(struct agent_conf *conf, const char *key, struct bytes text,
                                  struct agent_conf_string_list *list, struct err_note *note)
{
    size_t most = list == &conf->recursors ? DNS_RECURSORS_MAX : AGENT_CONF_LIST_MAX;
    struct buf expanded;
    buf_init(&expanded, AGENT_CONF_EXPANDED_MAX);
    enum err err = agent_conf_expand_template(text, &expanded, note);
    struct bytes rest = buf_bytes(&expanded);
    bool is_template = !bytes_eq(rest, text);
    for (struct bytes word; err == ERR_OK && agent_conf_next_address(&rest, &word);) {
        if (list->count == most) {
            agent_conf_warn(conf, key, "only the first %zu addresses are used", most);
            break;
        }
        const char *copy = agent_conf_copy_string(conf, is_template ? word : text);
        err = copy != NULL ? ERR_OK : err_note_set(note, ERR_BAD_INPUT, "the value is too large");
        list->at[list->count] = copy;
        list->count += copy != NULL ? 1 : 0;
        rest.len = is_template ? rest.len : 0;
    }
    buf_done(&expanded);
    return err;
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Shortens a name to `most` bytes. The result ends in a hash of the whole name, so that different
 * names stay different and every start gives the same result. */
static enum err shorten_name(struct agent_conf *conf, const char *key, const char **name, int most,
                             struct err_note *note)
{
    char text[EXTERNAL_NODE_NAME_MAX + 1];
    struct bytes whole = bytes_of_str(*name != NULL ? *name : "");
    if (whole.len > MEMBER_NAME_MAX && strspn(*name, NAME_CHARS) < whole.len) {
        return err_note_set(note, ERR_BAD_INPUT, "%s: only letters, digits, - _ and . are allowed",
                            key);
    }
    if (whole.len <= (size_t)most) {
        return ERR_OK;
    }
    size_t kept = (size_t)most - HASH_SUFFIX_LEN;
    memcpy(text, whole.data, kept);
    (void)snprintf(text + kept, HASH_SUFFIX_LEN + 1, "-%08x",
                   (uint32_t)hash_bytes((struct hash_seed){0, 0}, whole));
    agent_conf_warn(conf, key, "the name is longer than %d bytes; using \"%s\"", most, text);
    *name = agent_conf_copy_string(conf, bytes_of_str(text));
    return *name != NULL ? ERR_OK
                         : err_note_set(note, ERR_BAD_INPUT, "the configuration is too large");
}

enum err agent_conf_shorten_names(struct agent_conf *conf, struct err_note *note)
{
    struct raw_cluster_settings *cluster = &conf->config.cluster;
    TRY(shorten_name(conf, "datacenter", &cluster->datacenter, MEMBER_NAME_MAX, note));
    return shorten_name(conf, "node_name", &cluster->name,
                        conf->server ? MEMBER_NAME_MAX : EXTERNAL_NODE_NAME_MAX, note);
}
