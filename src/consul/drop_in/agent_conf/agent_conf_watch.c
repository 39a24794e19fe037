/* Validates the `watches` of configuration files, and derives the query of each watch.
 *
 * Source: Consul's "Watches". */
#include "agent_conf/agent_conf_priv.h"

#include "http1/http1.h"
#include "json_in/json_member.h"
#include "text/text.h"
#include "url_fetch/url_fetch.h"

enum {
    /* Limit (bytes): The path and query that a Consul agent requests for a watch. */
    WATCH_TARGET_MAX = 1900, /* leaves space in a URL for the address and the index */
    HANDLER_TIMEOUT_MS = 10 * 1000,
    HANDLER_TIMEOUT_MAX_MS = 24 * 60 * 60 * 1000
};

#define COMMON_KEYS "type,datacenter,token,handler_type,handler,args,http_handler_config"

/* clang-format off */
static const struct watch_type {
    const char *name;
    const char *path;
    const char *subject; /* the required key whose value ends the path; NULL if there is none */
    const char *keys;    /* the keys that the type accepts in addition to COMMON_KEYS */
} WATCH_TYPES[] = {
    {"key",       "/v1/kv/",              "key",     "key,stale"},
    {"keyprefix", "/v1/kv/",              "prefix",  "prefix,stale"},
    {"services",  "/v1/catalog/services", NULL,      "stale,filter"},
    {"nodes",     "/v1/catalog/nodes",    NULL,      "stale,filter"},
    {"service",   "/v1/health/service/",  "service", "service,tag,passingonly,stale,filter"},
    {"checks",    "/v1/health/",          NULL,      "service,state,stale,filter"},
    {"event",     "/v1/event/list",       NULL,      "name"},
};

/* clang-format on */

static bool comma_list_contains(const char *list, struct bytes name)
{
    struct bytes rest = bytes_of_str(list);
    for (struct bytes one; text_next_item(&rest, &one);) {
        if (bytes_eq(one, name)) {
            return true;
        }
    }
    return false;
}

static enum err validate_watch_fields(json_t *watch, const struct watch_type *type,
                                      struct err_note *note)
{
    for (void *at = json_object_iter(watch); at != NULL; at = json_object_iter_next(watch, at)) {
        struct bytes key = bytes_of_str(json_object_iter_key(at));
        if (!comma_list_contains(COMMON_KEYS, key) && !comma_list_contains(type->keys, key)) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "a watch of type %s does not accept \"%.*s\": remove the key",
                                type->name, BYTES_PRINT(key));
        }
    }
    if (type->subject != NULL && json_member_text(watch, type->subject).len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "a watch of type %s requires \"%s\"", type->name,
                            type->subject);
    }
    return json_member_text(watch, "service").len > 0 && json_member_text(watch, "state").len > 0
               ? err_note_set(note, ERR_BAD_INPUT, "set \"service\" or \"state\", but not both")
               : ERR_OK;
}

/* Validates an http_handler_config block, and adds its "method" and "timeout_ms". */
static enum err validate_http_handler_config(json_t *http, struct err_note *note)
{
    struct bytes timeout = json_member_text(http, "timeout");
    uint64_t ms = HANDLER_TIMEOUT_MS;
    if (!url_fetch_is_valid_url(json_member_text(http, "path"))) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "http_handler_config.path must be an http or https URL of at most %d "
                            "bytes without a password; put credentials in \"header\"",
                            URL_FETCH_URL_MAX);
    }
    if (json_member_text(http, "method").len == 0) {
        (void)json_object_set_new(http, "method", json_string("POST"));
    }
    enum http1_method method = http1_method_of(json_member_text(http, "method"));
    if (method == HTTP1_METHOD_OTHER || method == HTTP1_METHOD_CONNECT) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "http_handler_config.method must be a method such as POST or PUT");
    }
    if (timeout.len > 0 && (text_parse_duration_ms(timeout, &ms) != ERR_OK || ms == 0 ||
                            ms > HANDLER_TIMEOUT_MAX_MS)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "http_handler_config.timeout must be a duration such as \"10s\", "
                            "above 0 and at most one day");
    }
    (void)json_object_set_new(http, "timeout_ms", json_integer((json_int_t)ms));
    return ERR_OK;
}

static enum err validate_watch_handler(json_t *watch, struct err_note *note)
{
    struct bytes kind = json_member_text(watch, "handler_type");
    json_t *http = json_object_get(watch, "http_handler_config");
    bool is_http = bytes_eq_str(kind, "http");
    int handlers = (json_member_text(watch, "handler").len > 0) +
                   (json_array_size(json_object_get(watch, "args")) > 0) + is_http;
    if (kind.len > 0 && !is_http && !bytes_eq_str(kind, "script")) {
        return err_note_set(note, ERR_BAD_INPUT, "handler_type must be \"script\" or \"http\"");
    }
    if (is_http != (http != NULL)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "handler_type \"http\" and http_handler_config require each other");
    }
    if (handlers != 1) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a watch requires exactly one of args, handler and handler_type "
                            "\"http\"");
    }
    return is_http ? validate_http_handler_config(http, note) : ERR_OK;
}

static enum err watch_write_path(const json_t *watch, const struct watch_type *type, struct buf *to)
{
    struct bytes last =
        type->subject != NULL ? json_member_text(watch, type->subject) : BYTES_LITERAL("");
    const char *middle = "";
    if (strcmp(type->name, "checks") == 0) {
        bool of_service = json_member_text(watch, "service").len > 0;
        middle = of_service ? "checks/" : "state/";
        last = json_member_text(watch, of_service ? "service" : "state");
        last = last.len > 0 ? last : BYTES_LITERAL("any");
    }
    TRY(buf_printf(to, "%s%s", type->path, middle));
    /* Consul's client drops the leading slash of a key, so the prefix "/" means all keys. */
    last = bytes_from(last, bytes_has_prefix(last, BYTES_LITERAL("/")) ? 1 : 0);
    return text_percent_encode(last, "/", to);
}

static enum err watch_write_parameter(const char *name, struct bytes value, struct buf *to)
{
    if (value.len == 0) {
        return ERR_OK;
    }
    TRY(buf_printf(to, "%s=", name));
    TRY(text_percent_encode(value, "", to));
    return buf_printf(to, "&");
}

static enum err write_watch_query_url(const json_t *watch, const struct watch_type *type,
                                      struct buf *to)
{
    TRY(watch_write_path(watch, type, to));
    TRY(buf_printf(to, "?%s%s%s", strcmp(type->name, "keyprefix") == 0 ? "recurse&" : "",
                   json_member_is_true(watch, "stale") ? "stale&" : "",
                   json_member_is_true(watch, "passingonly") ? "passing=1&" : ""));
    JSON_IN_FOREACH (tag, json_object_get(watch, "tag")) {
        TRY(watch_write_parameter("tag", json_in_text(tag), to));
    }
    TRY(watch_write_parameter("dc", json_member_text(watch, "datacenter"), to));
    TRY(watch_write_parameter("filter", json_member_text(watch, "filter"), to));
    return watch_write_parameter("name", json_member_text(watch, "name"), to);
}

enum err agent_conf_watch_add(struct agent_conf *conf, json_t *watch, struct err_note *note)
{
    struct bytes name = json_member_text(watch, "type");
    size_t row = 0;
    if (comma_list_contains("connect_roots,connect_leaf,agent_service", name)) {
        agent_conf_note_ignored(conf, name, "this type of watch is not supported");
        return ERR_OK;
    }
    while (row < COUNT_OF(WATCH_TYPES) && !bytes_eq_str(name, WATCH_TYPES[row].name)) {
        row++;
    }
    if (row == COUNT_OF(WATCH_TYPES)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the type of a watch must be key, keyprefix, services, nodes, service, "
                            "checks or event");
    }
    TRY(validate_watch_fields(watch, &WATCH_TYPES[row], note));
    TRY(validate_watch_handler(watch, note));
    struct buf target;
    buf_init(&target, WATCH_TARGET_MAX);
    enum err err = write_watch_query_url(watch, &WATCH_TYPES[row], &target);
    if (err == ERR_OK) {
        (void)json_object_set_new(watch, "target",
                                  json_stringn((const char *)target.data, target.len));
        (void)json_array_append(conf->watches, watch);
    }
    buf_done(&target);
    if (err != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "the query of a watch must not exceed %d bytes",
                            WATCH_TARGET_MAX);
    }
    return ERR_OK;
}
