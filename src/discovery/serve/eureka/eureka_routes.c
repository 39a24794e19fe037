/* Routes Eureka's HTTP paths to their handlers, and handles the requests that change one instance.
 *
 * A path is split into segments before it is percent-decoded, because a name may contain an escaped
 * slash. Empty segments are ignored, because clients join their base URL and the rest of the path
 * in many different ways. */
#include "eureka/eureka_priv.h"

#include "text/text.h"
#include "web/web_access.h"

#include <stdio.h>

enum {
    SEGMENTS_MAX = 6 /* the longest path is /eureka/v2/apps/APP/ID/status */
};

/* ---- changes --------------------------------------------------------------------------------- */

/* The values of a path's placeholders (APP and NAME), percent-decoded and stored in the request's
 * memory. */
struct path_params {
    struct bytes app; /* the app name as the client spelled it */
    struct bytes key; /* the cluster-wide name in lower case */
    struct bytes name;
};

/* A client's change request in progress, allocated in the request's arena. */
struct instance_operation_request {
    struct web_op op;
    struct web_ask request;
    struct node_call call;
    struct eureka_instance_operation change;
};

struct conflict_response {
    const struct web_ask *request;
    const struct eureka_instance_operation *change;
    struct eureka_response *answer;
};

static enum err render_instance_for_conflict(void *self, struct table_txn *txn)
{
    const struct conflict_response *conflict = self;
    struct eureka_instance ours;
    TRY(eureka_get_native_instance(txn, conflict->change->app, conflict->change->id, &ours));
    return eureka_set_instance_body(conflict->request, &ours, conflict->answer);
}

static void respond_to_change(const struct web_ask *request,
                              const struct eureka_instance_operation *change)
{
    char text[DISCOVERY_CONSISTENCY_MAX];
    struct node_edge *edge = request->frontend->web->edge;
    enum registry_mode mode = change->mode != REGISTRY_MODE_NONE ? change->mode : REGISTRY_AP;
    struct eureka_response answer = {.status = change->action == EUREKA_REGISTER ? 204 : 200,
                                     .consistency = discovery_header_for_write(edge, mode, text)};
    if (change->err != ERR_OK) {
        answer.status = eureka_http_status_for_error(change->err);
        answer.reason = err_name(change->err);
    }
    /* Send no error text in a heartbeat response: the Java client parses any such body as an
     * instance, and after a plain text body it never registers again. */
    if (change->err != ERR_OK && change->action != EUREKA_HEARTBEAT) {
        answer.body = bytes_of_str(change->text);
    } else if (change->err == ERR_CONFLICT) {
        struct conflict_response conflict = {request, change, &answer};
        enum err err = node_peek(edge, CATALOG_GROUP, render_instance_for_conflict, &conflict);
        answer.status = err == ERR_OK ? answer.status : eureka_http_status_for_error(err);
    }
    eureka_respond(request, &answer);
}

static void on_change_request_done(struct eureka_instance_operation *change)
{
    struct instance_operation_request *pending =
        CONTAINER_OF(change, struct instance_operation_request, change);
    struct web_ask request = pending->request;
    web_op_end(&pending->op);
    respond_to_change(&request, change);
}

static void cancel_change_request(struct web_op *op)
{
    eureka_change_cancel(&CONTAINER_OF(op, struct instance_operation_request, op)->change);
}

static struct eureka_instance_operation change_from_request(const struct web_ask *request,
                                                            const struct path_params *names,
                                                            enum eureka_instance_op_kind action)
{
    struct bytes mark =
        http_request_header(request->http, BYTES_LITERAL("x-netflix-discovery-replication"));
    return (struct eureka_instance_operation){.frontend = eureka_frontend_of(request),
                                              .action = action,
                                              .app = names->key,
                                              .id = names->name,
                                              .replicated = bytes_eq_str(mark, "true")};
}

/* Starts a copy of `change`, and responds to the request when the change ends. */
static void start_change_and_respond(const struct web_ask *request,
                                     const struct eureka_instance_operation *change)
{
    struct instance_operation_request *pending =
        web_op_new(request->frontend, request->http, sizeof(*pending));
    if (pending == NULL) {
        return;
    }
    pending->request = *request;
    pending->call = web_registrar(request->http);
    pending->change = *change;
    pending->change.call = &pending->call;
    pending->change.request = &pending->request;
    pending->change.done = on_change_request_done;
    pending->op.cancel = cancel_change_request;
    web_op_begin(&pending->op);
    if (eureka_change_start(&pending->change)) {
        on_change_request_done(&pending->change);
    }
}

/* Returns the request's lastDirtyTimestamp, or 0 if that is absent or not a Java long. Clients send
 * values such as "None" or "undefined", and their requests must still succeed. */
static uint64_t parse_last_dirty_timestamp(const struct web_ask *request)
{
    struct bytes text;
    uint64_t dirty_ms = 0;
    const bool is_valid = web_param(request, "lastDirtyTimestamp", &text) &&
                          text_parse_u64(text, &dirty_ms) == ERR_OK && dirty_ms <= INT64_MAX;
    return is_valid ? dirty_ms : 0;
}

/* Handles a heartbeat. The `status` query parameter is ignored, because a client whose status has
 * changed also sends a newer timestamp. */
static void put_heartbeat(const struct web_ask *request, const struct path_params *names)
{
    struct eureka_instance_operation change = change_from_request(request, names, EUREKA_HEARTBEAT);
    change.dirty_ms = parse_last_dirty_timestamp(request);
    start_change_and_respond(request, &change);
}

static void post_instance(const struct web_ask *request, const struct path_params *names)
{
    struct eureka_instance_operation change = change_from_request(request, names, EUREKA_REGISTER);
    struct eureka_scratch_buffers scratch;
    struct eureka_instance instance;
    struct err_note note = {{0}};
    struct bytes body;
    if (!eureka_decompressed_request_body(request, &body)) {
        return;
    }
    struct buf vips;
    buf_init(&vips, EUREKA_DERIVED_MAX);
    eureka_scratch_init(&scratch);
    enum err err = eureka_parse_registration(body, names->app, &scratch, &instance, &note);
    if (err == ERR_OK) {
        err = eureka_rename(&instance, web_calling_service(request->http), access_cluster_name,
                            &vips);
    }
    if (err == ERR_OK) {
        struct bytes id = instance.texts[EUREKA_ID];
        change.id = bytes_of(arena_dup(request->http->arena, id), id.len);
        change.instance = &instance;
        err =
            change.id.data != NULL ? err : err_note_set(&note, ERR_TOO_LARGE, "the id is too long");
    }
    const struct bytes vip =
        err == ERR_OK ? eureka_find_denied_vip(request, &instance) : bytes_of(NULL, 0);
    if (err != ERR_OK) {
        eureka_respond_error(request, err, "%s", note.text);
    } else if (vip.len == 0 || !web_refuse_access(request, ACCESS_SERVICE, ACCESS_WRITE, vip)) {
        start_change_and_respond(request, &change);
    }
    eureka_scratch_done(&scratch);
    buf_done(&vips);
}

static void delete_instance(const struct web_ask *request, const struct path_params *names)
{
    struct eureka_instance_operation change = change_from_request(request, names, EUREKA_CANCEL);
    start_change_and_respond(request, &change);
}

/* Sets or removes a status override. The `value` parameter is optional only for a removal. */
static void set_or_remove_status_override(const struct web_ask *request,
                                          const struct path_params *names,
                                          enum eureka_instance_op_kind action)
{
    struct eureka_instance_operation change = change_from_request(request, names, action);
    struct bytes value;
    const bool has_value = web_param(request, "value", &value) && value.len > 0;
    if (has_value ? !registry_state_parse(value, &change.state) : action == EUREKA_OVERRIDE) {
        eureka_respond_error(request, ERR_BAD_INPUT,
                             "?value= must be UP, DOWN, STARTING, OUT_OF_SERVICE or UNKNOWN");
        return;
    }
    change.dirty_ms = parse_last_dirty_timestamp(request);
    start_change_and_respond(request, &change);
}

static void put_status(const struct web_ask *request, const struct path_params *names)
{
    set_or_remove_status_override(request, names, EUREKA_OVERRIDE);
}

static void delete_status(const struct web_ask *request, const struct path_params *names)
{
    set_or_remove_status_override(request, names, EUREKA_RELEASE);
}

static enum err parse_metadata_query(const struct http_request *request,
                                     struct registry_list *pairs, struct buf *to)
{
    struct bytes query = request->query.text;
    struct http_param param;
    while (http_query_next(&query, &param)) {
        struct registry_pair pair;
        TRY(http_percent_decode(param.name, HTTP_PLUS_IS_SPACE, request->arena, &pair.key));
        TRY(http_percent_decode(param.value, HTTP_PLUS_IS_SPACE, request->arena, &pair.value));
        if (eureka_is_allowed_metadata_key(pair.key)) {
            if (pairs->count >= EUREKA_PAIRS_MAX) {
                return ERR_TOO_LARGE;
            }
            TRY(registry_pair_add(pairs, &pair, to));
        }
    }
    return ERR_OK;
}

static void put_metadata(const struct web_ask *request, const struct path_params *names)
{
    struct eureka_instance_operation change = change_from_request(request, names, EUREKA_METADATA);
    enum err err = parse_metadata_query(request->http, &change.metadata, request->http->out);
    if (err == ERR_OK) {
        start_change_and_respond(request, &change);
    } else {
        eureka_respond_error(
            request, err,
            "the query has a malformed escape, or too many pairs: the limit is %d pairs",
            EUREKA_PAIRS_MAX);
    }
}

/* ---- the route table ------------------------------------------------------------------------- */

static void post_batch(const struct web_ask *request, const struct path_params *names)
{
    (void)names;
    eureka_handle_batch(request);
}

/* Serves the Spring health endpoint that container and load balancer probes request. */
static void get_health(const struct web_ask *request)
{
    const struct eureka_response answer = {.status = 200,
                                           .type = EUREKA_TYPES[EUREKA_JSON],
                                           .body = BYTES_LITERAL("{\"status\":\"UP\"}")};
    eureka_respond(request, &answer);
}

#define APP  "<app>"
#define NAME "<name>"

/* The route table; the first matching row is used. A row with a handler modifies the app in its
 * path, if the path names an app. */
static const struct eureka_route {
    const char *method;
    enum eureka_fetch_endpoint read_kind; /* the read operation, for rows without a handler */
    const char *segments[SEGMENTS_MAX - 1];
    void (*handle)(const struct web_ask *request, const struct path_params *names);
} PATHS[] = {
    /* clang-format off */
    {"PUT",    0,                   {"apps", APP, NAME},             put_heartbeat},
    {"GET",    EUREKA_DELTA,        {"apps", "delta"},               NULL},
    {"GET",    EUREKA_LIST,         {"apps"},                        NULL},
    {"GET",    EUREKA_ONE_APP,      {"apps", APP},                   NULL},
    {"POST",   0,                   {"apps", APP},                   post_instance},
    {"GET",    EUREKA_ONE_INSTANCE, {"apps", APP, NAME},             NULL},
    {"DELETE", 0,                   {"apps", APP, NAME},             delete_instance},
    {"PUT",    0,                   {"apps", APP, NAME, "status"},   put_status},
    {"DELETE", 0,                   {"apps", APP, NAME, "status"},   delete_status},
    {"PUT",    0,                   {"apps", APP, NAME, "metadata"}, put_metadata},
    {"GET",    EUREKA_ONE_INSTANCE, {"instances", NAME},             NULL},
    {"GET",    EUREKA_VIPS,         {"vips", NAME},                  NULL},
    {"GET",    EUREKA_SECURE_VIPS,  {"svips", NAME},                 NULL},
    {"POST",   0,                   {"peerreplication", "batch"},    post_batch},
    {"GET",    EUREKA_PAGE,         {NULL},                          NULL},
    /* clang-format on */
};

/* The path segments after the "/eureka/v2" prefix, not yet percent-decoded. */
struct path_segments {
    struct bytes at[SEGMENTS_MAX];
    size_t count;
};

/* True if `segment` is a further part of the instance ID in /apps/APP/ID, because the client did
 * not escape a slash in the ID. `rest` is the path after the segment. */
static bool is_segment_part_of_instance_id(const struct path_segments *before, struct bytes segment,
                                           struct bytes rest)
{
    if (before->count != 3 || !bytes_eq_str(before->at[0], "apps")) {
        return false;
    }
    while (bytes_has_prefix(rest, BYTES_LITERAL("/"))) {
        rest = bytes_from(rest, 1);
    }
    return rest.len > 0 || !(bytes_eq_str(segment, "status") || bytes_eq_str(segment, "metadata"));
}

/* Splits a path into segments and strips the "/eureka/v2" prefix. Returns false if it is not a
 * Eureka path. */
static bool split_path(struct bytes path, struct path_segments *ret_segments)
{
    static const char *const prefix[] = {"eureka", "v2"};
    struct path_segments segments = {.count = 0};
    struct bytes segment;
    /* Position reached in `prefix`; either of its two segments may be missing. */
    size_t passed = 0;
    while (http_path_next(&path, &segment) && segments.count < SEGMENTS_MAX) {
        size_t part = passed;
        while (segments.count == 0 && part < 2 && !bytes_eq_str(segment, prefix[part])) {
            part++;
        }
        if (segments.count == 0 && part < 2) {
            passed = part + 1;
        } else if (segment.len > 0 && is_segment_part_of_instance_id(&segments, segment, path)) {
            segments.at[2].len = (size_t)(segment.data - segments.at[2].data) + segment.len;
        } else if (segment.len > 0) {
            segments.at[segments.count++] = segment;
        }
    }
    *ret_segments = segments;
    return passed > 0 || segments.count == 0;
}

static bool match_route(const struct eureka_route *row, const struct path_segments *segments,
                        struct path_params *ret_names)
{
    struct path_params names = {.app = {NULL, 0}};
    size_t i = 0;
    for (; row->segments[i] != NULL; i++) {
        const char *wanted = row->segments[i];
        if (i == segments->count || (wanted[0] != '<' && !bytes_eq_str(segments->at[i], wanted))) {
            return false;
        }
        if (wanted[0] == '<') {
            *(strcmp(wanted, APP) == 0 ? &names.app : &names.name) = segments->at[i];
        }
    }
    *ret_names = names;
    return i == segments->count;
}

static void serve_route(const struct web_ask *request, const struct eureka_route *row,
                        struct path_params *names)
{
    struct arena *arena = request->http->arena;
    uint8_t *key = arena_alloc(arena, REGISTRY_NAME_MAX);
    enum err err = http_percent_decode(names->app, HTTP_PLUS_IS_PLUS, arena, &names->app);
    if (err == ERR_OK) {
        err = http_percent_decode(names->name, HTTP_PLUS_IS_PLUS, arena, &names->name);
    }
    const struct access_holder *who = web_calling_service(request->http);
    if (err == ERR_OK && (row->read_kind == EUREKA_VIPS || row->read_kind == EUREKA_SECURE_VIPS)) {
        const struct bytes vip = access_cluster_name(who, names->name);
        names->name = bytes_of(arena_dup(arena, vip), vip.len);
        err = names->name.data != NULL ? ERR_OK : ERR_FULL;
    }
    const struct bytes app = access_cluster_name(who, names->app);
    const char *too_long =
        registry_name_length_fault(app.len, node_level(request->frontend->web->node));
    if (err != ERR_OK || key == NULL) {
        eureka_respond_error(request, err != ERR_OK ? err : ERR_FULL, NULL);
    } else if (too_long != NULL ||
               (app.len > 0 && !eureka_app_to_service_key(app, key, &names->key))) {
        eureka_respond_error(request, ERR_BAD_INPUT, "%s", too_long);
    } else if (row->handle == NULL) {
        eureka_handle_read(request, row->read_kind, names->key, names->name);
    } else if (names->key.len == 0 ||
               !web_refuse_access(request, ACCESS_SERVICE, ACCESS_WRITE, names->key)) {
        row->handle(request, names);
    }
}

static void dispatch_request(const struct web_ask *request)
{
    struct bytes method = request->http->method == HTTP1_METHOD_HEAD ? BYTES_LITERAL("GET")
                                                                     : request->http->method_name;
    struct path_segments segments;
    struct path_params names;
    char allow[32] = "";
    bool is_ours = split_path(request->http->path, &segments);
    for (size_t i = 0; is_ours && i < COUNT_OF(PATHS); i++) {
        if (!match_route(&PATHS[i], &segments, &names)) {
            continue;
        }
        if (bytes_eq_str(method, PATHS[i].method)) {
            serve_route(request, &PATHS[i], &names);
            return;
        }
        size_t used = strlen(allow);
        (void)snprintf(allow + used, sizeof(allow) - used, "%s%s", used > 0 ? "," : "",
                       PATHS[i].method);
    }
    if (allow[0] != '\0') {
        web_refuse_method(request->frontend, request->http, allow);
    } else {
        web_refuse_path(request->frontend, request->http);
    }
}

static const struct web_route routes[] = {
    {"/actuator/health", WEB_GET, ACCESS_SERVICE, WEB_OPEN, get_health},
    {"/*", WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE, ACCESS_SERVICE, WEB_ASKS, dispatch_request},
};

static struct http_field make_consistency_header(const struct web_frontend *frontend,
                                                 struct http_request *request)
{
    char *text = arena_alloc(request->arena, DISCOVERY_CONSISTENCY_MAX);
    return (struct http_field){
        DISCOVERY_CONSISTENCY_FIELD,
        text != NULL ? discovery_header_for_write(frontend->web->edge, REGISTRY_AP, text)
                     : BYTES_LITERAL("AP")};
}

void eureka_frontend_mount(struct eureka_frontend *frontend, struct web *web)
{
    frontend->frontend = (struct web_frontend){.errors = WEB_ERRORS_JSON,
                                               .routes = routes,
                                               .route_count = COUNT_OF(routes),
                                               .refusal_field = make_consistency_header};
    web_mount(web, BYTES_LITERAL("/"), &frontend->frontend);
}
