/* Handles Consul's /v1/acl/templated-policies, which shows the templates of access_template.h as
 * text.
 *
 * Source: Consul's HTTP API, "ACL Templated Policies". */
#include "access/access_template.h"
#include "consul_acl/consul_acl.h"

#define SCHEMA_OF_NAME                                                                             \
    "{\"type\":\"object\",\"properties\":{\"name\":{\"type\":\"string\",\"minLength\":1}},"        \
    "\"required\":[\"name\"]}"

enum err consul_acl_append_rule_text(const struct access_rule *rule, struct buf *to)
{
    struct json_out name;
    const char *resource = access_resource_name(rule->resource);
    const char *level = access_level_name(rule->level);
    if (!access_resource_has_names(rule->resource)) {
        return buf_printf(to, "%s = \"%s\"\n", resource, level);
    }
    enum err err = buf_printf(to, "%s%s ", resource, rule->is_prefix ? "_prefix" : "");
    json_out_init(&name, to, false);
    json_out_bytes(&name, rule->name);
    TRY(err);
    TRY(name.err);
    return buf_printf(to, " { policy = \"%s\" }\n", level);
}

static void write_template_rules(struct json_out *out, const char *key,
                                 enum access_template template, struct bytes name)
{
    struct access_rule rules[ACCESS_TEMPLATE_RULES_MAX];
    struct buf text;
    size_t count = access_template_rules(template, name, rules);
    buf_init(&text, ACCESS_RULES_MAX);
    for (size_t i = 0; i < count && out->err == ERR_OK; i++) {
        out->err = consul_acl_append_rule_text(&rules[i], &text);
    }
    json_out_field_bytes(out, key, buf_bytes(&text));
    buf_done(&text);
}

static void write_template(struct json_out *out, enum access_template template)
{
    const struct access_template_info *info = access_template_info(template);
    json_out_object(out);
    json_out_field_str(out, "TemplateName", info->name);
    json_out_field_str(out, "Schema", info->needs_name ? SCHEMA_OF_NAME : "");
    write_template_rules(out, "Template", template, BYTES_LITERAL("{{.Name}}"));
    json_out_field_str(out, "Description", info->description);
    json_out_object_end(out);
}

/* Returns the template named in the request path, or ACCESS_TEMPLATE_NONE if the request was
 * rejected. */
static enum access_template requested_template(const struct web_ask *request)
{
    enum access_template template = access_template_by_name(request->rest);
    if (consul_acl_is_off(request)) {
        return ACCESS_TEMPLATE_NONE;
    }
    if (template == ACCESS_TEMPLATE_NONE) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Invalid templated policy Name: %.*s", BYTES_PRINT(request->rest));
    }
    return template;
}

void consul_acl_templates(const struct web_ask *request)
{
    struct json_out out;
    if (consul_acl_is_off(request)) {
        return;
    }
    web_json_object_begin(request, &out);
    for (size_t i = ACCESS_TEMPLATE_SERVICE; i < ACCESS_TEMPLATES_END; i++) {
        json_out_key(&out, access_template_info((enum access_template)i)->name);
        write_template(&out, (enum access_template)i);
    }
    web_send_json_object(request, &out);
}

void consul_acl_template(const struct web_ask *request)
{
    struct json_out out;
    enum access_template template = requested_template(request);
    if (template != ACCESS_TEMPLATE_NONE) {
        web_json_begin(request, &out);
        write_template(&out, template);
        web_answer_json(request, &out, NULL, 0);
    }
}

static void respond_with_preview(const struct web_ask *request, enum access_template template,
                                 struct bytes name)
{
    struct json_out out;
    struct err_note title;
    char id[17];
    text_hex64(hash_bytes((struct hash_seed){template, 0}, name), id);
    (void)err_note_set(&title, ERR_OK, "synthetic-policy-%s", id);
    web_json_object_begin(request, &out);
    json_out_field_str(&out, "ID", id);
    json_out_field_str(&out, "Name", title.text);
    json_out_field_str(&out, "Description", access_template_info(template)->description);
    write_template_rules(&out, "Rules", template, name);
    json_out_field_u64(&out, "CreateIndex", 0);
    json_out_field_u64(&out, "ModifyIndex", 0);
    web_send_json_object(request, &out);
}

void consul_acl_template_preview(const struct web_ask *request)
{
    struct bytes name = {NULL, 0};
    const struct web_field field = {"name", WEB_STRING, &name};
    struct err_note note = {{0}};
    json_t *root = NULL;
    enum access_template template = requested_template(request);
    if (template == ACCESS_TEMPLATE_NONE) {
        return;
    }
    enum err err =
        request->http->body.len > 0 ? web_json_parse(request->http->body, &root, &note) : ERR_OK;
    if (err == ERR_OK && root != NULL && !json_is_null(root)) {
        err = web_json_fields(root, &field, 1, &note);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "Failed to decode request body: %s",
                   note.text);
    } else if (access_template_info(template)->needs_name && !access_identity_name_is_valid(name)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, CONSUL_TEMPLATE_NEEDS_NAME,
                   BYTES_PRINT(request->rest));
    } else {
        respond_with_preview(request, template, name);
    }
    json_decref(root);
}
