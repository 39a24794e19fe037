/* Converts the services and checks in configuration files into request bodies for /v1/agent, and
 * the watches into JSON. Scalars in a parsed document are untyped, so tables give each field's
 * type. */
#include "agent_conf/agent_conf_priv.h"

#include "consul/consul.h"
#include "registry/registry.h"
#include "text/text.h"

enum {
    /* Limit (count): The services and checks in the configuration files of a Consul agent. */
    DEFINED_MAX = 4096,
    DURATION_MAX_H = 366 * 24
};

enum part_kind {
    PART_TEXT,
    PART_DURATION,
    PART_NOTES,
    PART_NUMBER,
    PART_SWITCH,
    PART_TEXTS,
    PART_PAIRS,
    PART_HEADERS, /* a map from header names to lists of strings */
    PART_WEIGHTS,
    PART_ADDRESSES,
    PART_CHECKS,
    PART_HANDLER,
    PART_NOTHING
};

struct part {
    const char *name; /* NULL marks the end of a table */
    enum part_kind kind;
};

/* clang-format off */
static const struct part SERVICE_PARTS[] = {
    {"id", PART_TEXT}, {"name", PART_TEXT}, {"address", PART_TEXT}, {"port", PART_NUMBER},
    {"kind", PART_TEXT}, {"token", PART_TEXT}, {"tags", PART_TEXTS}, {"meta", PART_PAIRS},
    {"enable_tag_override", PART_SWITCH}, {"weights", PART_WEIGHTS},
    {"tagged_addresses", PART_ADDRESSES}, {"check", PART_CHECKS}, {"checks", PART_CHECKS},
    {"connect", PART_NOTHING}, {"proxy", PART_NOTHING}, {"namespace", PART_NOTHING},
    {"partition", PART_NOTHING}, {"locality", PART_NOTHING}, {"socket_path", PART_NOTHING},
    {NULL, PART_TEXT}};
static const struct part CHECK_PARTS[] = {
    {"id", PART_TEXT}, {"check_id", PART_TEXT}, {"name", PART_TEXT}, {"notes", PART_NOTES},
    {"service_id", PART_TEXT}, {"token", PART_TEXT}, {"status", PART_TEXT}, {"ttl", PART_DURATION},
    {"interval", PART_DURATION}, {"timeout", PART_DURATION}, {"http", PART_TEXT},
    {"method", PART_TEXT},
    {"header", PART_HEADERS}, {"body", PART_TEXT}, {"disable_redirects", PART_SWITCH},
    {"tcp", PART_TEXT}, {"tcp_use_tls", PART_SWITCH}, {"udp", PART_TEXT}, {"grpc", PART_TEXT},
    {"grpc_use_tls", PART_SWITCH}, {"h2ping", PART_TEXT}, {"h2ping_use_tls", PART_SWITCH},
    {"tls_server_name", PART_TEXT}, {"tls_skip_verify", PART_SWITCH}, {"alias_node", PART_TEXT},
    {"alias_service", PART_TEXT}, {"args", PART_TEXTS}, {"script_args", PART_TEXTS},
    {"script", PART_TEXT}, {"docker_container_id", PART_TEXT}, {"shell", PART_TEXT},
    {"os_service", PART_TEXT}, {"output_max_size", PART_NUMBER},
    {"success_before_passing", PART_NUMBER}, {"failures_before_warning", PART_NUMBER},
    {"failures_before_critical", PART_NUMBER},
    {"deregister_critical_service_after", PART_DURATION},
    {"namespace", PART_NOTHING}, {"partition", PART_NOTHING},
    {NULL, PART_TEXT}};
static const struct part WEIGHT_PARTS[] = {
    {"passing", PART_NUMBER}, {"warning", PART_NUMBER}, {NULL, PART_TEXT}};
static const struct part ADDRESS_PARTS[] = {
    {"address", PART_TEXT}, {"port", PART_NUMBER}, {NULL, PART_TEXT}};
static const struct part WATCH_PARTS[] = {
    {"type", PART_TEXT}, {"datacenter", PART_TEXT}, {"token", PART_TEXT}, {"key", PART_TEXT},
    {"prefix", PART_TEXT}, {"service", PART_TEXT}, {"tag", PART_TEXTS}, {"state", PART_TEXT},
    {"passingonly", PART_SWITCH}, {"stale", PART_SWITCH}, {"filter", PART_TEXT},
    {"name", PART_TEXT}, {"service_id", PART_TEXT}, {"handler_type", PART_TEXT},
    {"handler", PART_TEXT}, {"args", PART_TEXTS}, {"http_handler_config", PART_HANDLER},
    {NULL, PART_TEXT}};
static const struct part HANDLER_PARTS[] = {
    {"path", PART_TEXT}, {"method", PART_TEXT}, {"header", PART_HEADERS}, {"timeout", PART_TEXT},
    {"tls_skip_verify", PART_SWITCH}, {NULL, PART_TEXT}};

/* clang-format on */

struct defining {
    struct agent_conf *conf;
    struct err_note *note;
};

static enum err define_expected(const struct doc *at, const char *what, struct err_note *note)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "expected %s", what);
    return doc_refuse(at, note);
}

/* Iterates over the items of a list, treating any other value as a list of one. Returns the item
 * after `before` (the first item if `before` is NULL), or NULL at the end. */
static const struct doc *define_item(const struct doc *value, const struct doc *before)
{
    if (value->kind == DOC_LIST) {
        return before == NULL ? value->first : before->next;
    }
    return before == NULL && value->null.len == 0 ? value : NULL;
}

static json_t *define_string(const struct doc *value)
{
    return json_stringn(value->text.len > 0 ? (const char *)value->text.data : "", value->text.len);
}

/* Returns a borrowed reference to the member `name` of `object`, creating it as an empty array or
 * object if it is missing. */
static json_t *define_inside(json_t *object, struct bytes name, bool is_list)
{
    const char *key = name.len > 0 ? (const char *)name.data : "";
    if (json_object_getn(object, key, name.len) == NULL) {
        int rc =
            json_object_setn_new(object, key, name.len, is_list ? json_array() : json_object());
        CHECK(rc == 0);
    }
    return json_object_getn(object, key, name.len);
}

static enum err define_texts(const struct doc *value, json_t *to, struct err_note *note)
{
    for (const struct doc *one = NULL; (one = define_item(value, one)) != NULL;) {
        if (one->kind != DOC_TEXT || json_array_append_new(to, define_string(one)) != 0) {
            return define_expected(one, "a string", note);
        }
    }
    return ERR_OK;
}

enum err agent_conf_pairs(const struct doc *value, json_t *to, struct err_note *note)
{
    for (const struct doc *block = NULL; (block = define_item(value, block)) != NULL;) {
        if (block->kind != DOC_MAP) {
            return define_expected(block, "a block { ... }", note);
        }
        for (const struct doc *one = block->first; one != NULL; one = one->next) {
            if (one->kind != DOC_TEXT ||
                json_object_setn_new(to, (const char *)one->name->text.data, one->name->text.len,
                                     define_string(one)) != 0) {
                return define_expected(one, "a string", note);
            }
        }
    }
    return ERR_OK;
}

static enum err define_scalar(const struct part *part, const struct doc *value, json_t *to,
                              struct err_note *note)
{
    uint64_t number = 0;
    bool on = false;
    if (part->kind == PART_NUMBER &&
        (text_read_count(value->text, &number) != ERR_OK || number > UINT32_MAX)) {
        return define_expected(value, "a whole number", note);
    }
    if (part->kind == PART_SWITCH && text_read_flag(value->text, &on) != ERR_OK) {
        return define_expected(value, "true or false", note);
    }
    json_t *made = part->kind == PART_NUMBER   ? json_integer((json_int_t)number)
                   : part->kind == PART_SWITCH ? json_boolean(on)
                   : value->kind == DOC_TEXT   ? define_string(value)
                                               : NULL;
    return json_object_set_new(to, part->name, made) == 0
               ? ERR_OK
               : define_expected(value, "a string", note);
}

/* Caps a duration or the notes of a check, which define_scalar has stored in `to`. */
static void define_cap(struct agent_conf *conf, const struct part *part, const struct doc *value,
                       json_t *to)
{
    uint64_t ms = 0;
    if (part->kind == PART_DURATION && text_parse_duration_ms(value->text, &ms) == ERR_OK &&
        ms > DURATION_MAX_H * UINT64_C(3600000)) {
        agent_conf_locate(conf, part->name, value->line);
        agent_conf_warn(conf, part->name, "%.*s is above the limit; using %dh",
                        BYTES_PRINT(value->text), DURATION_MAX_H);
        (void)json_object_set_new(to, part->name, json_sprintf("%dh", DURATION_MAX_H));
    } else if (part->kind == PART_NOTES && value->text.len > REGISTRY_NOTES_MAX) {
        struct bytes kept = text_truncate(value->text, REGISTRY_NOTES_MAX);
        agent_conf_locate(conf, part->name, value->line);
        agent_conf_warn(conf, part->name, "only the first %d bytes are used", REGISTRY_NOTES_MAX);
        (void)json_string_setn(json_object_get(to, part->name), (const char *)kept.data, kept.len);
    }
}

static enum err define_block(struct defining *self, const struct doc *block,
                             const struct part *parts, json_t *to);

/* Converts one nested block of a definition (a check, a handler, weights, headers or tagged
 * addresses) into `to`. */
static enum err define_nested(struct defining *self, const struct part *part,
                              const struct doc *block, json_t *to)
{
    if (part->kind == PART_CHECKS) {
        json_t *check = json_object();
        enum err err = define_block(self, block, CHECK_PARTS, check);
        if (json_object_size(check) > 0) {
            int rc = json_array_append(define_inside(to, BYTES_LITERAL("checks"), true), check);
            CHECK(rc == 0);
        }
        json_decref(check);
        return err;
    }
    json_t *inside = define_inside(to, bytes_of_str(part->name), false);
    if (part->kind == PART_HANDLER) {
        return define_block(self, block, HANDLER_PARTS, inside);
    }
    if (part->kind == PART_WEIGHTS || block->kind != DOC_MAP) {
        return define_block(self, block, WEIGHT_PARTS, inside);
    }
    for (const struct doc *one = block->first; one != NULL; one = one->next) {
        json_t *named = define_inside(inside, one->name->text, part->kind == PART_HEADERS);
        if (part->kind == PART_HEADERS) {
            TRY(define_texts(one, named, self->note));
        } else {
            TRY(define_block(self, one, ADDRESS_PARTS, named));
        }
    }
    return ERR_OK;
}

static enum err define_part(struct defining *self, const struct part *part, const struct doc *value,
                            json_t *to)
{
    struct bytes name = bytes_of_str(part->name);
    if (part->kind == PART_NOTHING) {
        agent_conf_pass(self->conf, name, "in a service");
    } else if (part->kind == PART_TEXTS) {
        TRY(define_texts(value, define_inside(to, name, true), self->note));
    } else if (part->kind == PART_PAIRS) {
        TRY(agent_conf_pairs(value, define_inside(to, name, false), self->note));
    } else if (part->kind < PART_TEXTS) {
        TRY(define_scalar(part, value, to, self->note));
        define_cap(self->conf, part, value, to);
    } else {
        for (const struct doc *one = NULL; (one = define_item(value, one)) != NULL;) {
            TRY(define_nested(self, part, one, to));
        }
    }
    return ERR_OK;
}

static enum err define_unknown(const struct doc *name, const struct part *parts,
                               struct err_note *note)
{
    while (parts->name != NULL && !text_resembles(name->text, bytes_of_str(parts->name))) {
        parts++;
    }
    bool near = parts->name != NULL;
    (void)err_note_set(note, ERR_BAD_INPUT, "unknown key \"%.*s\"%s%s%s", BYTES_PRINT(name->text),
                       near ? ": did you mean \"" : "", near ? parts->name : "", near ? "\"?" : "");
    return doc_refuse(name, note);
}

/* Converts a block into the JSON object `to`, using the field table `fields`. The tables bound the
 * recursion: service, check, header. */
static enum err define_block(struct defining *self, const struct doc *block,
                             const struct part *parts, json_t *to)
{
    block = block->kind == DOC_LIST && block->count == 1 ? block->first : block;
    if (block->kind != DOC_MAP) {
        return define_expected(block, "a block { ... }", self->note);
    }
    for (const struct doc *value = block->first; value != NULL; value = value->next) {
        const struct part *part = parts;
        while (part->name != NULL && !agent_conf_same_name(value->name->text, part->name)) {
            part++;
        }
        if (part->name == NULL) {
            TRY(define_unknown(value->name, parts, self->note));
        } else if (value->null.len == 0) {

            TRY(define_part(self, part, value, to));
        }
    }
    return ERR_OK;
}

/* Returns the first of the fields `a`, `b` and `c` that is a non-empty string in `object`, or
 * NULL. */
static const char *define_first(const json_t *object, const char *a, const char *b, const char *c)
{
    const char *names[] = {a, b, c};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (json_string_length(json_object_get(object, names[i])) > 0) {
            return json_string_value(json_object_get(object, names[i]));
        }
    }
    return NULL;
}

/* Validates a service or check and stores it in conf->defined. As in Consul, the last definition of
 * an ID wins. Returns ERR_TOO_LARGE if the definition exceeds a limit. */
static enum err define_keep(struct defining *self, json_t *body, bool is_check)
{
    const char *id = define_first(body, "check_id", "id", "name");
    if (is_check && id != NULL && define_first(body, "name", "", "") == NULL) {
        /* a file may omit the check's name */
        int rc = json_object_set_new(body, "name", json_string(id));
        CHECK(rc == 0);
    }
    TRY(consul_judge_definition(body, is_check, self->note));
    if (id == NULL) {
        return err_note_set(self->note, ERR_BAD_INPUT, "Missing check name");
    }
    if (!is_check && strcmp(define_first(body, "name", "id", ""), "consul") == 0) {
        agent_conf_pass(self->conf, BYTES_LITERAL("service consul"),
                        "the servers register it automatically");
        return ERR_OK;
    }
    if (json_object_size(self->conf->defined) == DEFINED_MAX) {
        return err_note_set(self->note, ERR_TOO_LARGE,
                            "at most %d services and checks can be defined in the configuration",
                            DEFINED_MAX);
    }
    json_t *key = json_sprintf("%s/%s", is_check ? "check" : "service", id);
    json_t *entry =
        json_pack("{sOss*}", "body", body, "token", define_first(body, "token", "", ""));
    int rc = json_object_set_new(self->conf->defined, json_string_value(key), entry);
    CHECK(rc == 0);
    /* Remove tokens, because the cluster stores the body verbatim. */
    (void)json_object_del(body, "token");
    for (size_t i = 0; i < json_array_size(json_object_get(body, "checks")); i++) {
        (void)json_object_del(json_array_get(json_object_get(body, "checks"), i), "token");
    }
    json_decref(key);
    return ERR_OK;
}

enum err agent_conf_define(struct agent_conf *conf, const struct doc *value, bool is_check,
                           struct err_note *note)
{
    struct defining self = {conf, note};
    enum err err = ERR_OK;
    for (const struct doc *one = NULL; err == ERR_OK && (one = define_item(value, one)) != NULL;) {
        json_t *body = json_object();
        err = define_block(&self, one, is_check ? CHECK_PARTS : SERVICE_PARTS, body);
        enum err kept = err == ERR_OK ? define_keep(&self, body, is_check) : ERR_OK;
        if (kept == ERR_TOO_LARGE) {
            const char *key = is_check ? "check" : "service";
            agent_conf_locate(conf, key, one->line);
            agent_conf_warn(conf, key, "the definition is ignored: %s", note->text);
            note->text[0] = '\0';
        } else if (kept != ERR_OK) {
            err = doc_refuse(one, note);
        }
        json_decref(body);
    }
    return err;
}

void agent_conf_define_watches(struct agent_conf *conf, const struct doc *value)
{
    for (const struct doc *one = NULL; (one = define_item(value, one)) != NULL;) {
        struct err_note note = {{0}};
        struct defining self = {.conf = conf, .note = &note};
        json_t *watch = json_object();
        if (define_block(&self, one, WATCH_PARTS, watch) != ERR_OK ||
            agent_conf_watch_add(conf, watch, &note) != ERR_OK) {
            agent_conf_locate(conf, "watches", one->line);
            agent_conf_warn(conf, "watches", "the watch is ignored: %s", note.text);
        }
        json_decref(watch);
    }
}
