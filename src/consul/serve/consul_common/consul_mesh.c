/* Decodes, stores and writes the service mesh fields of a Consul service registration. */
#include "consul_common/consul_mesh.h"

#include "level/level.h"

enum {
    FIELD_NAME_MAX = 64
};

/* Writes a field name in CamelCase: "local_service_port" becomes LocalServicePort, and
 * "destination_service_id" becomes DestinationServiceID. */
static void write_camel_case_key(struct json_out *out, const char *name)
{
    char to[FIELD_NAME_MAX];
    size_t len = 0;
    if (strlen(name) >= sizeof(to)) {
        json_out_key(out, name);
        return;
    }
    for (const char *at = name; *at != '\0'; at++) {
        bool begins = at == name || at[-1] == '_';
        bool ends_id = at - name >= 2 && strcmp(at - 2, "_id") == 0;
        if (*at != '_') {
            bool is_lower = *at >= 'a' && *at <= 'z';
            to[len++] = (char)(is_lower && (begins || ends_id) ? *at - 'a' + 'A' : *at);
        }
    }
    json_out_key_bytes(out, bytes_of(to, len));
}

/* Writes a proxy definition recursively; web_json_parse has already limited its depth. Field names
 * below Config belong to the proxy and are not converted. */
static void write_proxy_value(struct json_out *out, json_t *value, bool is_opaque)
{
    const char *name;
    json_t *item;
    if (json_is_object(value)) {
        json_out_object(out);
        json_object_foreach(value, name, item)
        {
            if (is_opaque) {
                json_out_key(out, name);
            } else {
                write_camel_case_key(out, name);
            }
            write_proxy_value(out, item,
                              is_opaque ||
                                  bytes_eq_nocase(bytes_of_str(name), BYTES_LITERAL("config")));
        }
        json_out_object_end(out);
    } else if (json_is_array(value)) {
        json_out_array(out);
        for (size_t i = 0; i < json_array_size(value); i++) {
            write_proxy_value(out, json_array_get(value, i), is_opaque);
        }
        json_out_array_end(out);
    } else if (json_is_string(value)) {
        json_out_bytes(out, web_json_text(value));
    } else if (json_is_integer(value)) {
        json_out_i64(out, json_integer_value(value));
    } else if (json_is_real(value)) {
        json_out_double(out, json_real_value(value));
    } else if (json_is_boolean(value)) {
        json_out_bool(out, json_is_true(value));
    } else {
        json_out_null(out);
    }
}

static enum err store_proxy_json(const json_t *proxy, struct consul_registration *registration,
                                 struct err_note *note)
{
    struct buf text;
    struct json_out out;
    buf_init(&text, REGISTRY_DOCUMENT_MAX);
    json_out_init(&out, &text, false);
    write_proxy_value(&out, (json_t *)(uintptr_t)proxy, false);
    const uint8_t *kept =
        out.err == ERR_OK ? arena_dup(registration->arena, buf_bytes(&text)) : NULL;
    registration->instance.proxy = bytes_of(kept, kept == NULL ? 0 : text.len);
    buf_done(&text);
    return kept != NULL ? ERR_OK
                        : err_note_set(note, ERR_TOO_LARGE,
                                       "Proxy is too large: the limit is %d KiB of JSON",
                                       REGISTRY_DOCUMENT_MAX / 1024);
}

enum err consul_decode_mesh(const json_t *root, struct consul_registration *registration,
                            struct err_note *note)
{
    struct registry_instance decoded = {.is_native = false};
    const json_t *proxy = NULL;
    const json_t *connect = NULL;
    const json_t *sidecar = NULL;
    const struct web_field fields[] = {
        {"socketpath", WEB_STRING, &decoded.socket_path},
        {"proxy", WEB_OBJECT, &proxy},
        {"connect", WEB_OBJECT, &connect},
    };
    const struct web_field connect_fields[] = {
        {"native", WEB_BOOL, &decoded.is_native},
        {"sidecarservice", WEB_OBJECT, &sidecar},
    };
    enum err err = web_json_fields(root, fields, COUNT_OF(fields), note);
    if (err == ERR_OK && connect != NULL) {
        err = web_json_fields(connect, connect_fields, COUNT_OF(connect_fields), note);
    }
    /* At the first feature level all mesh fields are ignored, as older versions ignore them. */
    if (err != ERR_OK || registration->level == LEVEL_FIRST) {
        return registration->level == LEVEL_FIRST ? ERR_OK : err;
    }
    if (sidecar != NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "Connect.SidecarService requires Consul's service mesh, which Flotilla "
                            "does not support: register the service without it");
    }
    registration->instance.socket_path = decoded.socket_path;
    registration->instance.is_native = decoded.is_native;
    return json_object_size(proxy) > 0 ? store_proxy_json(proxy, registration, note) : ERR_OK;
}

void consul_write_mesh(struct json_out *out, const struct registry_instance *instance,
                       enum consul_mesh_json_variant form)
{
    bool is_row = form == CONSUL_MESH_ROW;
    if (instance->socket_path.len > 0) {
        json_out_field_bytes(out, is_row ? "ServiceSocketPath" : "SocketPath",
                             instance->socket_path);
    }
    if (form != CONSUL_MESH_AGENT || instance->proxy.len > 0) {
        json_out_field_raw(out, is_row ? "ServiceProxy" : "Proxy",
                           instance->proxy.len > 0 ? instance->proxy : BYTES_LITERAL("{}"));
    }
    if (form != CONSUL_MESH_AGENT || instance->is_native) {
        json_out_field_raw(out, is_row ? "ServiceConnect" : "Connect",
                           bytes_of_str(instance->is_native ? "{\"Native\":true}" : "{}"));
    }
}
