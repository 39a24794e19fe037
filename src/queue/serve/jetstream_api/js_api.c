/* Maps JetStream API subjects to their handlers. Each route is a local broker subscription of the
 * edge thread.
 *
 * A client may use a route if it may publish to the route's subject, which the NATS frontend
 * checks. Some routes need further permissions; see js_permissions.c. */
#include "jetstream_api/js_api.h"

#include "jetstream_api/js_consumer.h"
#include "jetstream_api/js_replay_import.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_delivery/deliver.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_publish.h"
#include "jetstream_runtime/js_state_query.h"
#include "jetstream_runtime/js_suspend.h"
#include "level/level.h"
#include "mem/mem.h"
#include "subject/subject.h"

#define API "$JS.API."

enum {
    HOME_READ = JS_AT_HOME | JS_LINEARIZABLE,
    ROUTE_FILTER_MAX = 64
};

/* clang-format off */
static const struct js_api_route JS_ROUTES[] = {
    {"$JS.ACK.>",                      NULL,                        JS_NO_REPLY_OK, deliver_on_ack},
    {"$JS.FC.%s.%c.>",                 NULL,           JS_AT_HOME | JS_NO_REPLY_OK, deliver_on_flow_control},
    {API "CONSUMER.MSG.NEXT.%s.%c",    NULL,                              0,        deliver_on_pull},
    {API "DIRECT.GET.%s.>",            NULL,                              HOME_READ,    js_on_direct_get},
    {API "DIRECT.GET.%s",              NULL,                              HOME_READ,    js_on_direct_get},
    {API "INFO",                       "account_info_response",           0,        js_on_account_info},
    {API "STREAM.CREATE.%s",           "stream_create_response",          JS_LINEARIZABLE, js_on_stream_create},
    {API "STREAM.UPDATE.%s",           "stream_update_response",          JS_LINEARIZABLE, js_on_stream_update},
    {API "STREAM.DELETE.%s",           "stream_delete_response",          0,        js_on_stream_delete},
    {API "STREAM.INFO.%s",             "stream_info_response",            HOME_READ,    js_on_stream_info},
    {API "STREAM.NAMES",               "stream_names_response",           0,        js_on_stream_names},
    {API "STREAM.LIST",                "stream_list_response",            0,        js_on_stream_list},
    {API "STREAM.PURGE.%s",            "stream_purge_response",           HOME_READ,    js_on_stream_purge},
    {API "STREAM.MSG.GET.%s",          "stream_msg_get_response",         HOME_READ,    js_on_message_get},
    {API "STREAM.MSG.DELETE.%s",       "stream_msg_delete_response",      HOME_READ,    js_on_message_delete},
    {API "STREAM.LEADER.STEPDOWN.%s",  "stream_leader_stepdown_response", HOME_READ,    js_on_leader_step_down},
    {API "STREAM.SNAPSHOT.%s",         "stream_snapshot_response",        HOME_READ,    js_on_stream_snapshot},
    {API "STREAM.RESTORE.%s",          "stream_restore_response",         0,        js_on_stream_restore},
    {API "STREAM.COPY.%s.>",           "pub_ack_response",                0,        js_on_import_message},
    {API "STREAM.SKIP.%s.>",           "pub_ack_response",                0,        js_on_import_skip_sequences},
    {API "CONSUMER.CREATE.%s",         "consumer_create_response",        HOME_READ,    js_consumer_on_create},
    {API "CONSUMER.CREATE.%s.%c",      "consumer_create_response",        HOME_READ,    js_consumer_on_create},
    {API "CONSUMER.CREATE.%s.%c.>",    "consumer_create_response",        HOME_READ,    js_consumer_on_create},
    {API "CONSUMER.DURABLE.CREATE.%s.%c", "consumer_create_response",     HOME_READ,    js_consumer_on_create_durable},
    {API "CONSUMER.INFO.%s.%c",        "consumer_info_response",          HOME_READ,    js_consumer_on_info},
    {API "CONSUMER.NAMES.%s",          "consumer_names_response",         HOME_READ,    js_consumer_on_names},
    {API "CONSUMER.LIST.%s",           "consumer_list_response",          HOME_READ,    js_consumer_on_list},
    {API "CONSUMER.DELETE.%s.%c",      "consumer_delete_response",        HOME_READ,    js_consumer_on_delete},
    {API "CONSUMER.PAUSE.%s.%c",       "consumer_pause_response",         HOME_READ,    js_consumer_on_pause},
    {API "CONSUMER.UNPIN.%s.%c",       "consumer_unpin_response",         HOME_READ,    js_consumer_on_unpin},
    {API "STREAM.REPLAY.%s.>",         "pub_ack_response",                0,        js_on_dead_letter_replay},
    {API "CONSUMER.PLACE.%s.%c",       "consumer_place_response",         HOME_READ,    js_on_consumer_set_position},
    {JS_CATCH_UP_SUBJECT,              NULL,                JS_INTERNAL,            js_handle_directory_sync_request},
    {JS_STATES_SUBJECT,                NULL,                HOME_READ | JS_INTERNAL,    js_handle_stream_states_request},
};

/* clang-format on */

enum {
    JS_ROUTE_COUNT = COUNT_OF(JS_ROUTES),
    REQUEST_BYTES_MAX = 8 * 1024 * 1024 /* a request must fit into a lane to be forwarded */
};

struct js_api_route_subscription {
    struct broker_sub sub;
    struct js_thread_state *edge;
    const struct js_api_route *route;
    struct bytes filter;
    struct bytes head; /* the part of `filter` before its first wildcard */
    uint8_t text[ROUTE_FILTER_MAX];
};

/* Builds a request by splitting the subject according to the route's pattern. The route's filter
 * must match the subject. */
static struct js_request request_from_route(const struct js_api_route_subscription *route_sub,
                                            const struct js_msg *msg)
{
    struct js_thread_state *edge = route_sub->edge;
    struct js_request request = {.edge = edge,
                                 .route = route_sub->route,
                                 .from = edge->self,
                                 .msg = *msg,
                                 .until = loop_now(edge->loop) + JS_REQUEST_TIMEOUT};
    struct bytes rest = bytes_from(msg->subject, route_sub->head.len);
    for (const char *at = route_sub->route->pattern + route_sub->head.len; *at != '\0';) {
        if (*at == '>') {
            request.rest = rest;
            break;
        }
        size_t len = bytes_find(rest, '.');
        if (at[0] == '%') {
            *(at[1] == 's' ? &request.stream_name : &request.consumer_name) =
                bytes_of(rest.data, len);
        }
        rest = bytes_from(rest, len < rest.len ? len + 1 : len);
        at += strcspn(at, ".");
        at += *at == '.';
    }
    return request;
}

bool js_request_from_msg(struct js_thread_state *edge, const struct js_msg *msg,
                         struct js_request *ret_request)
{
    for (size_t i = 0; i < JS_ROUTE_COUNT; i++) {
        const struct js_api_route_subscription *route_sub = &edge->route_subs[i];
        if (bytes_has_prefix(msg->subject, route_sub->head) &&
            subject_matches(route_sub->filter, msg->subject)) {
            *ret_request = request_from_route(route_sub, msg);
            return true;
        }
    }
    return false;
}

/* A new push consumer starts its deliveries after the response to its creation. */
static void arm_barrier_on_consumer_create(const struct js_request *request)
{
    if (request->route->handle != js_consumer_on_create &&
        request->route->handle != js_consumer_on_create_durable) {
        return;
    }
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    if (stream != NULL) {
        broker_arm_publisher_barrier(request->edge->broker, stream->id);
    }
}

/* True if the request concerns a stream that is being restored, and must not find it. */
static bool is_for_hidden_stream(const struct js_request *request)
{
    void (*handle)(const struct js_request *request) = request->route->handle;
    const struct js_cached_stream *stream =
        request->stream_name.len > 0 ? js_stream_by_name(request->edge, request->stream_name)
                                     : NULL;
    return stream != NULL && stream->extra.is_restoring && handle != js_on_stream_restore &&
           handle != js_on_stream_create && handle != js_on_stream_delete;
}

static bool on_api_message(struct broker_sub *sub, const struct broker_msg *received)
{
    const struct js_api_route_subscription *route_sub =
        CONTAINER_OF(sub, struct js_api_route_subscription, sub);
    const struct js_api_route *route = route_sub->route;
    const struct js_msg msg = {received->subject, received->reply, received->headers,
                               received->data};
    if (msg.reply.len == 0 && (route->flags & JS_NO_REPLY_OK) == 0) {
        return false;
    }
    const struct js_request request = request_from_route(route_sub, &msg);
    if (route->type != NULL) {
        metric_add(&route_sub->edge->counts.api_requests, 1);
    }
    if (js_reject_if_forbidden(&request)) {
        return true;
    }
    /* The stream's home could be a node of an earlier version, which would not respond. */
    if (route->handle == js_on_stream_snapshot &&
        js_reject_below_feature_level(&request, LEVEL_FOURTH, JS_ERR_SNAPSHOT_FAILED,
                                      "backing up a stream")) {
        return true;
    }
    if (msg.headers.len + msg.data.len > REQUEST_BYTES_MAX) {
        js_reject_with_err(&request, ERR_TOO_LARGE);
    } else if (is_for_hidden_stream(&request)) {
        js_reject(&request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if ((route->flags & JS_AT_HOME) != 0) {
        arm_barrier_on_consumer_create(&request);
        js_forward_by_stream_name(&request);
    } else {
        route->handle(&request);
    }
    return true;
}

static void make_route_filter(struct js_api_route_subscription *route_sub)
{
    const char *pattern = route_sub->route->pattern;
    size_t len = 0;
    CHECK(strlen(pattern) <= ROUTE_FILTER_MAX);
    for (const char *at = pattern; *at != '\0'; at += *at == '%' ? 2 : 1) {
        route_sub->text[len++] = *at == '%' ? '*' : (uint8_t)*at;
    }
    route_sub->filter = bytes_of(route_sub->text, len);
    route_sub->head = bytes_of(route_sub->text, strcspn(pattern, "%*>"));
}

void js_api_open(struct js_thread_state *edge)
{
    edge->route_subs = mem_alloc_array(JS_ROUTE_COUNT, sizeof(*edge->route_subs));
    for (size_t i = 0; i < JS_ROUTE_COUNT; i++) {
        struct js_api_route_subscription *route_sub = &edge->route_subs[i];
        route_sub->edge = edge;
        route_sub->route = &JS_ROUTES[i];
        route_sub->sub.deliver = on_api_message;
        route_sub->sub.client = &edge->client;
        route_sub->sub.local = true;
        make_route_filter(route_sub);
        if ((route_sub->route->flags & JS_INTERNAL) == 0 && !edge->is_disabled) {
            /* cannot be full: no client has subscribed yet */
            CHECK_OK(broker_subscribe(edge->broker, &route_sub->sub, route_sub->filter,
                                      bytes_of(NULL, 0)));
        }
    }
}

void js_api_close(struct js_thread_state *edge)
{
    for (size_t i = 0; i < JS_ROUTE_COUNT; i++) {
        broker_unsubscribe(edge->broker, &edge->route_subs[i].sub);
    }
    mem_free(edge->route_subs);
}
