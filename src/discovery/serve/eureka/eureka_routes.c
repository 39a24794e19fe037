/* Routes Eureka's HTTP paths to their handlers, and handles the requests that change one instance.
 *
 * A path is split into segments before it is percent-decoded, because an instance ID may contain a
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
struct names_of_path {
    struct bytes app; /* the app name as the client spelled it */
    struct bytes key;
    struct bytes name;
};

/* A client's change request in progress, allocated in the request's arena. */
struct asked_change {
    struct web_op op;
    struct web_ask ask;
    struct node_call call;
    struct eureka_change change;
};

struct conflict {
    const struct web_ask *ask;
    const struct eureka_change *change;
    struct eureka_answer *answer;
};

static enum err show_ours(void *self, struct table_txn *txn)
{
    const struct conflict *conflict = self;
    struct eureka_instance ours;
    TRY(eureka_own(txn, conflict->change->app, conflict->change->id, &ours));
    return eureka_answer_instance(conflict->ask, &ours, conflict->answer);
}

static void answer_change(const struct web_ask *ask, const struct eureka_change *change)
{
    char text[DISCOVERY_CONSISTENCY_MAX];
    struct node_edge *edge = ask->frontend->web->edge;
    enum registry_mode mode = change->mode != REGISTRY_MODE_NONE ? change->mode : REGISTRY_AP;
    struct eureka_answer answer = {.status = change->action == EUREKA_REGISTER ? 204 : 200,
                                   .consistency = discovery_write_consistency(edge, mode, text)};
    if (change->err != ERR_OK) {
        answer.status = eureka_status_of(change->err);
        answer.reason = err_name(change->err);
    }
    /* Send no error text in a heartbeat response: the Java client parses any such body as an
     * instance, and after a plain text body it never registers again. */
    if (change->err != ERR_OK && change->action != EUREKA_HEARTBEAT) {
        answer.body = bytes_of_str(change->text);
    } else if (change->err == ERR_CONFLICT) {
        struct conflict conflict = {ask, change, &answer};
        enum err err = node_peek(edge, CATALOG_GROUP, show_ours, &conflict);
        answer.status = err == ERR_OK ? answer.status : eureka_status_of(err);
    }
    eureka_respond(ask, &answer);
}

static void on_asked_change(struct eureka_change *change)
{
    struct asked_change *asked = CONTAINER_OF(change, struct asked_change, change);
    struct web_ask ask = asked->ask;
    web_op_end(&asked->op);
    answer_change(&ask, change);
}

static void cancel_asked_change(struct web_op *op)
{
    eureka_change_cancel(&CONTAINER_OF(op, struct asked_change, op)->change);
}

static struct eureka_change change_of(const struct web_ask *ask, const struct names_of_path *names,
                                      enum eureka_action action)
{
    struct bytes mark =
        http_request_header(ask->http, BYTES_LITERAL("x-netflix-discovery-replication"));
    return (struct eureka_change){.frontend = eureka_frontend_of(ask),
                                  .action = action,
                                  .app = names->key,
                                  .id = names->name,
                                  .replicated = bytes_eq_str(mark, "true")};
}

/* Starts a copy of `change`, and responds to the request when the change ends. */
static void run_change(const struct web_ask *ask, const struct eureka_change *change)
{
    struct asked_change *asked = web_op_new(ask->frontend, ask->http, sizeof(*asked));
    if (asked == NULL) {
        return;
    }
    asked->ask = *ask;
    asked->call = web_registrar(ask->http);
    asked->change = *change;
    asked->change.call = &asked->call;
    asked->change.done = on_asked_change;
    asked->op.cancel = cancel_asked_change;
    web_op_begin(&asked->op);
    if (eureka_change_start(&asked->change)) {
        on_asked_change(&asked->change);
    }
}

/* Returns the request's lastDirtyTimestamp, or 0 if that is absent or not a Java long. Clients send
 * values such as "None" or "undefined", and their requests must still succeed. */
static uint64_t dirty_ms_of(const struct web_ask *ask)
{
    struct bytes text;
    uint64_t dirty_ms = 0;
    const bool is_valid = web_param(ask, "lastDirtyTimestamp", &text) &&
                          text_parse_u64(text, &dirty_ms) == ERR_OK && dirty_ms <= INT64_MAX;
    return is_valid ? dirty_ms : 0;
}

/* Handles a heartbeat. The `status` query parameter is ignored, because a client whose status has
 * changed also sends a newer timestamp. */
static void put_heartbeat(const struct web_ask *ask, const struct names_of_path *names)
{
    struct eureka_change change = change_of(ask, names, EUREKA_HEARTBEAT);
    change.dirty_ms = dirty_ms_of(ask);
    run_change(ask, &change);
}

static void post_instance(const struct web_ask *ask, const struct names_of_path *names)
{
    struct eureka_change change = change_of(ask, names, EUREKA_REGISTER);
    struct eureka_room room;
    struct eureka_instance instance;
    struct err_note note = {{0}};
    struct bytes body;
    if (!eureka_request_body(ask, &body)) {
        return;
    }
    eureka_room_init(&room);
    enum err err = eureka_read(body, names->app, &room, &instance, &note);
    if (err == ERR_OK) {
        struct bytes id = instance.texts[EUREKA_ID];
        change.id = bytes_of(arena_dup(ask->http->arena, id), id.len);
        change.instance = &instance;
        err =
            change.id.data != NULL ? err : err_note_set(&note, ERR_TOO_LARGE, "the id is too long");
    }
    const struct bytes vip = err == ERR_OK ? eureka_denied_vip(ask, &instance) : bytes_of(NULL, 0);
    if (err != ERR_OK) {
        eureka_refuse(ask, err, "%s", note.text);
    } else if (vip.len == 0 || !web_refuse_access(ask, ACCESS_SERVICE, ACCESS_WRITE, vip)) {
        run_change(ask, &change);
    }
    eureka_room_done(&room);
}

static void delete_instance(const struct web_ask *ask, const struct names_of_path *names)
{
    struct eureka_change change = change_of(ask, names, EUREKA_CANCEL);
    run_change(ask, &change);
}

/* Sets or removes a status override. The `value` parameter is optional only for a removal. */
static void change_status(const struct web_ask *ask, const struct names_of_path *names,
                          enum eureka_action action)
{
    struct eureka_change change = change_of(ask, names, action);
    struct bytes value;
    const bool has_value = web_param(ask, "value", &value) && value.len > 0;
    if (has_value ? !registry_state_parse(value, &change.state) : action == EUREKA_OVERRIDE) {
        eureka_refuse(ask, ERR_BAD_INPUT,
                      "?value= must be UP, DOWN, STARTING, OUT_OF_SERVICE or UNKNOWN");
        return;
    }
    change.dirty_ms = dirty_ms_of(ask);
    run_change(ask, &change);
}

static void put_status(const struct web_ask *ask, const struct names_of_path *names)
{
    change_status(ask, names, EUREKA_OVERRIDE);
}

static void delete_status(const struct web_ask *ask, const struct names_of_path *names)
{
    change_status(ask, names, EUREKA_RELEASE);
}

static enum err read_pairs_asked(const struct http_request *request, struct registry_list *pairs,
                                 struct buf *to)
{
    struct bytes query = request->query.text;
    struct http_param param;
    while (http_query_next(&query, &param)) {
        struct registry_pair pair;
        TRY(http_percent_decode(param.name, HTTP_PLUS_IS_SPACE, request->arena, &pair.key));
        TRY(http_percent_decode(param.value, HTTP_PLUS_IS_SPACE, request->arena, &pair.value));
        if (eureka_takes_key(pair.key)) {
            if (pairs->count >= EUREKA_PAIRS_MAX) {
                return ERR_TOO_LARGE;
            }
            TRY(registry_pair_add(pairs, &pair, to));
        }
    }
    return ERR_OK;
}

static void put_metadata(const struct web_ask *ask, const struct names_of_path *names)
{
    struct eureka_change change = change_of(ask, names, EUREKA_METADATA);
    enum err err = read_pairs_asked(ask->http, &change.metadata, ask->http->out);
    if (err == ERR_OK) {
        run_change(ask, &change);
    } else {
        eureka_refuse(ask, err,
                      "the query has a malformed escape, or too many pairs: the limit is %d pairs",
                      EUREKA_PAIRS_MAX);
    }
}

/* ---- the route table ------------------------------------------------------------------------- */

static void post_batch(const struct web_ask *ask, const struct names_of_path *names)
{
    (void)names;
    eureka_batch(ask);
}

/* Serves the Spring health endpoint that container and load balancer probes request. */
static void get_health(const struct web_ask *ask)
{
    const struct eureka_answer answer = {.status = 200,
                                         .type = EUREKA_TYPES[EUREKA_JSON],
                                         .body = BYTES_LITERAL("{\"status\":\"UP\"}")};
    eureka_respond(ask, &answer);
}

#define APP  "<app>"
#define NAME "<name>"

/* The route table; the first matching row is used. A row with a handler modifies the app in its
 * path, if the path names an app. */
static const struct path_row {
    const char *method;
    enum eureka_wish wish; /* the read operation, for rows without a handler */
    const char *segments[SEGMENTS_MAX - 1];
    void (*handle)(const struct web_ask *ask, const struct names_of_path *names);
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
struct segments {
    struct bytes at[SEGMENTS_MAX];
    size_t count;
};

/* Splits a path into segments and strips the "/eureka/v2" prefix. Returns false if it is not a
 * Eureka path. */
static bool split_path(struct bytes path, struct segments *ret_segments)
{
    static const char *const prefix[] = {"eureka", "v2"};
    struct segments segments = {.count = 0};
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
        } else if (segment.len > 0) {
            segments.at[segments.count++] = segment;
        }
    }
    *ret_segments = segments;
    return passed > 0 || segments.count == 0;
}

static bool path_fits(const struct path_row *row, const struct segments *segments,
                      struct names_of_path *ret_names)
{
    struct names_of_path names = {.app = {NULL, 0}};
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

static void serve_row(const struct web_ask *ask, const struct path_row *row,
                      struct names_of_path *names)
{
    struct arena *arena = ask->http->arena;
    uint8_t *key = arena_alloc(arena, REGISTRY_NAME_MAX);
    enum err err = http_percent_decode(names->app, HTTP_PLUS_IS_PLUS, arena, &names->app);
    if (err == ERR_OK) {
        err = http_percent_decode(names->name, HTTP_PLUS_IS_PLUS, arena, &names->name);
    }
    const char *too_long =
        registry_name_length_fault(names->app.len, node_level(ask->frontend->web->node));
    if (err != ERR_OK || key == NULL) {
        eureka_refuse(ask, err != ERR_OK ? err : ERR_FULL, NULL);
    } else if (too_long != NULL ||
               (names->app.len > 0 && !eureka_key(names->app, key, &names->key))) {
        eureka_refuse(ask, ERR_BAD_INPUT, "%s", too_long);
    } else if (row->handle == NULL) {
        eureka_list(ask, row->wish, names->key, names->name);
    } else if (names->key.len == 0 ||
               !web_refuse_access(ask, ACCESS_SERVICE, ACCESS_WRITE, names->key)) {
        row->handle(ask, names);
    }
}

static void serve_path(const struct web_ask *ask)
{
    struct bytes method =
        ask->http->method == HTTP1_METHOD_HEAD ? BYTES_LITERAL("GET") : ask->http->method_name;
    struct segments segments;
    struct names_of_path names;
    char allow[32] = "";
    bool is_ours = split_path(ask->http->path, &segments);
    for (size_t i = 0; is_ours && i < COUNT_OF(PATHS); i++) {
        if (!path_fits(&PATHS[i], &segments, &names)) {
            continue;
        }
        if (bytes_eq_str(method, PATHS[i].method)) {
            serve_row(ask, &PATHS[i], &names);
            return;
        }
        size_t used = strlen(allow);
        (void)snprintf(allow + used, sizeof(allow) - used, "%s%s", used > 0 ? "," : "",
                       PATHS[i].method);
    }
    if (allow[0] != '\0') {
        web_refuse_method(ask->frontend, ask->http, allow);
    } else {
        web_refuse_path(ask->frontend, ask->http);
    }
}

static const struct web_route routes[] = {
    {"/actuator/health", WEB_GET, ACCESS_SERVICE, WEB_OPEN, get_health},
    {"/*", WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE, ACCESS_SERVICE, WEB_ASKS, serve_path},
};

static struct http_field tell_side(const struct web_frontend *frontend,
                                   struct http_request *request)
{
    char *text = arena_alloc(request->arena, DISCOVERY_CONSISTENCY_MAX);
    return (struct http_field){
        DISCOVERY_CONSISTENCY_FIELD,
        text != NULL ? discovery_write_consistency(frontend->web->edge, REGISTRY_AP, text)
                     : BYTES_LITERAL("AP")};
}

void eureka_frontend_mount(struct eureka_frontend *frontend, struct web *web)
{
    frontend->frontend = (struct web_frontend){.errors = WEB_ERRORS_JSON,
                                               .routes = routes,
                                               .route_count = COUNT_OF(routes),
                                               .refusal_field = tell_side};
    web_mount(web, BYTES_LITERAL("/"), &frontend->frontend);
}
