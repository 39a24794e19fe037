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

enum definition_field_type {
    FIELD_TEXT,
    FIELD_DURATION,
    FIELD_NOTES,
    FIELD_NUMBER,
    FIELD_SWITCH,
    FIELD_TEXTS,
    FIELD_PAIRS,
    FIELD_HEADERS, /* a map from header names to lists of strings */
    FIELD_WEIGHTS,
    FIELD_ADDRESSES,
    FIELD_CHECKS,
    FIELD_HANDLER,
    FIELD_IGNORED
};

struct definition_field {
    const char *name; /* NULL marks the end of a table */
    enum definition_field_type kind;
};

/* clang-format off */
static const struct definition_field SERVICE_FIELDS[] = {
    {"id", FIELD_TEXT}, {"name", FIELD_TEXT}, {"address", FIELD_TEXT}, {"port", FIELD_NUMBER},
    {"kind", FIELD_TEXT}, {"token", FIELD_TEXT}, {"tags", FIELD_TEXTS}, {"meta", FIELD_PAIRS},
    {"enable_tag_override", FIELD_SWITCH}, {"weights", FIELD_WEIGHTS},
    {"tagged_addresses", FIELD_ADDRESSES}, {"check", FIELD_CHECKS}, {"checks", FIELD_CHECKS},
    {"connect", FIELD_IGNORED}, {"proxy", FIELD_IGNORED}, {"namespace", FIELD_IGNORED},
    {"partition", FIELD_IGNORED}, {"locality", FIELD_IGNORED}, {"socket_path", FIELD_IGNORED},
    {NULL, FIELD_TEXT}};
static const struct definition_field CHECK_FIELDS[] = {
    {"id", FIELD_TEXT}, {"check_id", FIELD_TEXT}, {"name", FIELD_TEXT}, {"notes", FIELD_NOTES},
    {"service_id", FIELD_TEXT}, {"token", FIELD_TEXT}, {"status", FIELD_TEXT}, {"ttl", FIELD_DURATION},
    {"interval", FIELD_DURATION}, {"timeout", FIELD_DURATION}, {"http", FIELD_TEXT},
    {"method", FIELD_TEXT},
    {"header", FIELD_HEADERS}, {"body", FIELD_TEXT}, {"disable_redirects", FIELD_SWITCH},
    {"tcp", FIELD_TEXT}, {"tcp_use_tls", FIELD_SWITCH}, {"udp", FIELD_TEXT}, {"grpc", FIELD_TEXT},
    {"grpc_use_tls", FIELD_SWITCH}, {"h2ping", FIELD_TEXT}, {"h2ping_use_tls", FIELD_SWITCH},
    {"tls_server_name", FIELD_TEXT}, {"tls_skip_verify", FIELD_SWITCH}, {"alias_node", FIELD_TEXT},
    {"alias_service", FIELD_TEXT}, {"args", FIELD_TEXTS}, {"script_args", FIELD_TEXTS},
    {"script", FIELD_TEXT}, {"docker_container_id", FIELD_TEXT}, {"shell", FIELD_TEXT},
    {"os_service", FIELD_TEXT}, {"output_max_size", FIELD_NUMBER},
    {"success_before_passing", FIELD_NUMBER}, {"failures_before_warning", FIELD_NUMBER},
    {"failures_before_critical", FIELD_NUMBER},
    {"deregister_critical_service_after", FIELD_DURATION},
    {"namespace", FIELD_IGNORED}, {"partition", FIELD_IGNORED},
    {NULL, FIELD_TEXT}};
static const struct definition_field WEIGHT_FIELDS[] = {
    {"passing", FIELD_NUMBER}, {"warning", FIELD_NUMBER}, {NULL, FIELD_TEXT}};
static const struct definition_field ADDRESS_FIELDS[] = {
    {"address", FIELD_TEXT}, {"port", FIELD_NUMBER}, {NULL, FIELD_TEXT}};
static const struct definition_field WATCH_FIELDS[] = {
    {"type", FIELD_TEXT}, {"datacenter", FIELD_TEXT}, {"token", FIELD_TEXT}, {"key", FIELD_TEXT},
    {"prefix", FIELD_TEXT}, {"service", FIELD_TEXT}, {"tag", FIELD_TEXTS}, {"state", FIELD_TEXT},
    {"passingonly", FIELD_SWITCH}, {"stale", FIELD_SWITCH}, {"filter", FIELD_TEXT},
    {"name", FIELD_TEXT}, {"service_id", FIELD_TEXT}, {"handler_type", FIELD_TEXT},
    {"handler", FIELD_TEXT}, {"args", FIELD_TEXTS}, {"http_handler_config", FIELD_HANDLER},
    {NULL, FIELD_TEXT}};
static const struct definition_field HANDLER_FIELDS[] = {
    {"path", FIELD_TEXT}, {"method", FIELD_TEXT}, {"header", FIELD_HEADERS}, {"timeout", FIELD_TEXT},
    {"tls_skip_verify", FIELD_SWITCH}, {NULL, FIELD_TEXT}};

/* clang-format on */

struct definition_parser {
    struct agent_conf *conf;
    struct err_note *note;
};

static enum err fail_expected_type(const struct doc *at, const char *what, struct err_note *note)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "expected %s", what);
    return doc_refuse(at, note);
}

/* Iterates over the items of a list, treating any other value as a list of one. Returns the item
 * after `before` (the first item if `before` is NULL), or NULL at the end. */
static const struct doc *next_list_item(const struct doc *value, const struct doc *before)
{
    if (value->kind == DOC_LIST) {
        return before == NULL ? value->first : before->next;
    }
    return before == NULL && value->null.len == 0 ? value : NULL;
}

static json_t *doc_to_json_string(const struct doc *value)
{
    return json_stringn(value->text.len > 0 ? (const char *)value->text.data : "", value->text.len);
}

/* Returns a borrowed reference to the member `name` of `object`, creating it as an empty array or
 * object if it is missing. */
static json_t *get_or_create_member(json_t *object, struct bytes name, bool is_list)
{
    const char *key = name.len > 0 ? (const char *)name.data : "";
    if (json_object_getn(object, key, name.len) == NULL) {
        int rc =
            json_object_setn_new(object, key, name.len, is_list ? json_array() : json_object());
        CHECK(rc == 0);
    }
    return json_object_getn(object, key, name.len);
}

static enum err convert_string_list(const struct doc *value, json_t *to, struct err_note *note)
{
    for (const struct doc *one = NULL; (one = next_list_item(value, one)) != NULL;) {
        if (one->kind != DOC_TEXT || json_array_append_new(to, doc_to_json_string(one)) != 0) {
            return fail_expected_type(one, "a string", note);
        }
    }
    return ERR_OK;
}

enum err agent_conf_read_string_map(const struct doc *value, json_t *to, struct err_note *note)
{
    for (const struct doc *block = NULL; (block = next_list_item(value, block)) != NULL;) {
        if (block->kind != DOC_MAP) {
            return fail_expected_type(block, "a block { ... }", note);
        }
        for (const struct doc *one = block->first; one != NULL; one = one->next) {
            if (one->kind != DOC_TEXT ||
                json_object_setn_new(to, (const char *)one->name->text.data, one->name->text.len,
                                     doc_to_json_string(one)) != 0) {
                return fail_expected_type(one, "a string", note);
            }
        }
    }
    return ERR_OK;
}

static enum err convert_scalar(const struct definition_field *field, const struct doc *value,
                               json_t *to, struct err_note *note)
{
    uint64_t number = 0;
    bool on = false;
    if (field->kind == FIELD_NUMBER &&
        (text_read_count(value->text, &number) != ERR_OK || number > UINT32_MAX)) {
        return fail_expected_type(value, "a whole number", note);
    }
    if (field->kind == FIELD_SWITCH && text_read_flag(value->text, &on) != ERR_OK) {
        return fail_expected_type(value, "true or false", note);
    }
    json_t *made = field->kind == FIELD_NUMBER   ? json_integer((json_int_t)number)
                   : field->kind == FIELD_SWITCH ? json_boolean(on)
                   : value->kind == DOC_TEXT     ? doc_to_json_string(value)
                                                 : NULL;
    return json_object_set_new(to, field->name, made) == 0
               ? ERR_OK
               : fail_expected_type(value, "a string", note);
}

/* Caps a duration or the notes of a check, which convert_scalar has stored in `to`. */
static void clamp_check_field(struct agent_conf *conf, const struct definition_field *field,
                              const struct doc *value, json_t *to)
{
    uint64_t ms = 0;
    if (field->kind == FIELD_DURATION && text_parse_duration_ms(value->text, &ms) == ERR_OK &&
        ms > DURATION_MAX_H * UINT64_C(3600000)) {
        agent_conf_record_source_line(conf, field->name, value->line);
        agent_conf_warn(conf, field->name, "%.*s is above the limit; using %dh",
                        BYTES_PRINT(value->text), DURATION_MAX_H);
        (void)json_object_set_new(to, field->name, json_sprintf("%dh", DURATION_MAX_H));
    } else if (field->kind == FIELD_NOTES && value->text.len > REGISTRY_NOTES_MAX) {
        struct bytes kept = text_truncate(value->text, REGISTRY_NOTES_MAX);
        agent_conf_record_source_line(conf, field->name, value->line);
        agent_conf_warn(conf, field->name, "only the first %d bytes are used", REGISTRY_NOTES_MAX);
        (void)json_string_setn(json_object_get(to, field->name), (const char *)kept.data, kept.len);
    }
}

static enum err convert_block(struct definition_parser *self, const struct doc *block,
                              const struct definition_field *fields, json_t *to);

/* Converts one nested block of a definition (a check, a handler, weights, headers or tagged
 * addresses) into `to`. */
static enum err convert_nested_block(struct definition_parser *self,
                                     const struct definition_field *field, const struct doc *block,
                                     json_t *to)
{
    if (field->kind == FIELD_CHECKS) {
        json_t *check = json_object();
        enum err err = convert_block(self, block, CHECK_FIELDS, check);
        if (json_object_size(check) > 0) {
            int rc =
                json_array_append(get_or_create_member(to, BYTES_LITERAL("checks"), true), check);
            CHECK(rc == 0);
        }
        json_decref(check);
        return err;
    }
    json_t *inside = get_or_create_member(to, bytes_of_str(field->name), false);
    if (field->kind == FIELD_HANDLER) {
        return convert_block(self, block, HANDLER_FIELDS, inside);
    }
    if (field->kind == FIELD_WEIGHTS || block->kind != DOC_MAP) {
        return convert_block(self, block, WEIGHT_FIELDS, inside);
    }
    for (const struct doc *one = block->first; one != NULL; one = one->next) {
        json_t *named = get_or_create_member(inside, one->name->text, field->kind == FIELD_HEADERS);
        if (field->kind == FIELD_HEADERS) {
            TRY(convert_string_list(one, named, self->note));
        } else {
            TRY(convert_block(self, one, ADDRESS_FIELDS, named));
        }
    }
    return ERR_OK;
}

static enum err convert_field(struct definition_parser *self, const struct definition_field *field,
                              const struct doc *value, json_t *to)
{
    struct bytes name = bytes_of_str(field->name);
    if (field->kind == FIELD_IGNORED) {
        agent_conf_note_ignored(self->conf, name, "in a service");
    } else if (field->kind == FIELD_TEXTS) {
        TRY(convert_string_list(value, get_or_create_member(to, name, true), self->note));
    } else if (field->kind == FIELD_PAIRS) {
        TRY(agent_conf_read_string_map(value, get_or_create_member(to, name, false), self->note));
    } else if (field->kind < FIELD_TEXTS) {
        TRY(convert_scalar(field, value, to, self->note));
        clamp_check_field(self->conf, field, value, to);
    } else {
        for (const struct doc *one = NULL; (one = next_list_item(value, one)) != NULL;) {
            TRY(convert_nested_block(self, field, one, to));
        }
    }
    return ERR_OK;
}

static enum err reject_unknown_key(const struct doc *name, const struct definition_field *fields,
                                   struct err_note *note)
{
    while (fields->name != NULL && !text_resembles(name->text, bytes_of_str(fields->name))) {
        fields++;
    }
    bool near = fields->name != NULL;
    (void)err_note_set(note, ERR_BAD_INPUT, "unknown key \"%.*s\"%s%s%s", BYTES_PRINT(name->text),
                       near ? ": did you mean \"" : "", near ? fields->name : "",
                       near ? "\"?" : "");
    return doc_refuse(name, note);
}

/* Converts a block into the JSON object `to`, using the field table `fields`. The tables bound the
 * recursion: service, check, header. */
static enum err convert_block(struct definition_parser *self, const struct doc *block,
                              const struct definition_field *fields, json_t *to)
{
    block = block->kind == DOC_LIST && block->count == 1 ? block->first : block;
    if (block->kind != DOC_MAP) {
        return fail_expected_type(block, "a block { ... }", self->note);
    }
    for (const struct doc *value = block->first; value != NULL; value = value->next) {
        const struct definition_field *field = fields;
        while (field->name != NULL &&
               !agent_conf_key_matches_loosely(value->name->text, field->name)) {
            field++;
        }
        if (field->name == NULL) {
            TRY(reject_unknown_key(value->name, fields, self->note));
        } else if (value->null.len == 0) {

            TRY(convert_field(self, field, value, to));
        }
    }
    return ERR_OK;
}

/* Returns the first of the fields `a`, `b` and `c` that is a non-empty string in `object`, or
 * NULL. */
static const char *first_nonempty_field(const json_t *object, const char *a, const char *b,
                                        const char *c)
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
static enum err store_definition(struct definition_parser *self, json_t *body, bool is_check)
{
    const char *id = first_nonempty_field(body, "check_id", "id", "name");
    if (is_check && id != NULL && first_nonempty_field(body, "name", "", "") == NULL) {
        /* a file may omit the check's name */
        int rc = json_object_set_new(body, "name", json_string(id));
        CHECK(rc == 0);
    }
    TRY(consul_validate_definition(body, is_check, self->note));
    if (id == NULL) {
        return err_note_set(self->note, ERR_BAD_INPUT, "Missing check name");
    }
    if (!is_check && strcmp(first_nonempty_field(body, "name", "id", ""), "consul") == 0) {
        agent_conf_note_ignored(self->conf, BYTES_LITERAL("service consul"),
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
        json_pack("{sOss*}", "body", body, "token", first_nonempty_field(body, "token", "", ""));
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

enum err agent_conf_add_definitions(struct agent_conf *conf, const struct doc *value, bool is_check,
                                    struct err_note *note)
{
    struct definition_parser self = {conf, note};
    enum err err = ERR_OK;
    for (const struct doc *one = NULL;
         err == ERR_OK && (one = next_list_item(value, one)) != NULL;) {
        json_t *body = json_object();
        err = convert_block(&self, one, is_check ? CHECK_FIELDS : SERVICE_FIELDS, body);
        enum err kept = err == ERR_OK ? store_definition(&self, body, is_check) : ERR_OK;
        if (kept == ERR_TOO_LARGE) {
            const char *key = is_check ? "check" : "service";
            agent_conf_record_source_line(conf, key, one->line);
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
    for (const struct doc *one = NULL; (one = next_list_item(value, one)) != NULL;) {
        struct err_note note = {{0}};
        struct definition_parser self = {.conf = conf, .note = &note};
        json_t *watch = json_object();
        if (convert_block(&self, one, WATCH_FIELDS, watch) != ERR_OK ||
            agent_conf_watch_add(conf, watch, &note) != ERR_OK) {
            agent_conf_record_source_line(conf, "watches", one->line);
            agent_conf_warn(conf, "watches", "the watch is ignored: %s", note.text);
        }
        json_decref(watch);
    }
}
