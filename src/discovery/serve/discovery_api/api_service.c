/* Implements the API endpoints for a single service.
 *
 *   GET    services/NAME           the service's instances, with all their details
 *   GET    services/NAME/history   like GET changes, for this service; by default all kept changes
 *   PUT    services/NAME/mode      {"mode": "AP"} or {"mode": "CP"}
 *   DELETE services/NAME/mode      restores each protocol's default mode
 *
 * A slash in a name is written %2F. */
#include "catalog/catalog.h"
#include "discovery_api/discovery_api.h"
#include "web/web_json.h"

enum {
    MODE_COMMAND_MAX = REGISTRY_NAME_MAX + 16
};

/* Parses the consistency mode ("AP" or "CP") from the request body. Returns false after sending an
 * error response. */
static bool parse_mode_request(const struct web_ask *request, enum registry_mode *ret_mode)
{
    json_t *root = NULL;
    struct err_note note = {{0}};
    struct bytes word = {NULL, 0};
    const struct web_field fields[] = {{"mode", WEB_STRING, &word}};
    enum err err = web_json_parse(request->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, fields, 1, &note);
    }
    bool available = bytes_eq_nocase(word, BYTES_LITERAL("AP"));
    bool known = available || bytes_eq_nocase(word, BYTES_LITERAL("CP"));
    json_decref(root);
    if (err != ERR_OK || !known) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s",
                   err != ERR_OK ? note.text : "\"mode\" must be \"AP\" or \"CP\"");
        return false;
    }
    *ret_mode = available ? REGISTRY_AP : REGISTRY_CP;
    return true;
}

static void set_service_mode(const struct web_ask *request, struct bytes name)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    if (request->http->method == HTTP1_METHOD_PUT && !parse_mode_request(request, &mode)) {
        return;
    }
    struct buf body;
    buf_init(&body, MODE_COMMAND_MAX);
    enum err err = registry_mode_encode(name, mode, &body);
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        write->done = web_answer_index;
        write->is_change = write->is_registration = true;
        web_write_start(write, err, REGISTRY_CMD_MODE, buf_bytes(&body));
    }
    buf_done(&body);
}

static bool path_ends_in(struct bytes path, struct bytes end)
{
    return path.len >= end.len && bytes_eq(bytes_from(path, path.len - end.len), end);
}

/* If both the request path and `*name` end with `end`, removes that suffix from `*name` and returns
 * true. */
static bool strip_path_suffix(const struct web_ask *request, const char *end, struct bytes *name)
{
    struct bytes wanted = bytes_of_str(end);
    if (!path_ends_in(request->http->path, wanted) || !path_ends_in(*name, wanted)) {
        return false;
    }
    name->len -= wanted.len;
    return true;
}

void api_handle_service(const struct web_ask *request)
{
    struct bytes name = request->rest;
    bool writes =
        request->http->method == HTTP1_METHOD_PUT || request->http->method == HTTP1_METHOD_DELETE;
    bool mode = strip_path_suffix(request, "/mode", &name);
    bool history = !mode && strip_path_suffix(request, "/history", &name);
    const char *too_long =
        registry_name_length_fault(name.len, node_level(request->frontend->web->node));
    if (mode != writes) {
        web_refuse_method(request->frontend, request->http, mode ? "PUT, DELETE" : "GET");
    } else if (too_long != NULL) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", too_long);
    } else if (!registry_id_ok(name, REGISTRY_NAME_MAX)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "a service name must be 1 to %d bytes long, without control characters",
                   REGISTRY_NAME_MAX);
    } else if (web_refuse_access(request, ACCESS_SERVICE, writes ? ACCESS_WRITE : ACCESS_READ,
                                 name)) {
        return;
    } else if (mode) {
        set_service_mode(request, name);
    } else if (history) {
        request->frontend->web->api->answer_changes(request, name, UINT64_MAX);
    } else {
        api_service_read(request, name);
    }
}
