/* Defines a JetStream API request, its route, and the functions that send responses and errors.
 *
 * A request is received on the edge thread of the client that published it. A request about a
 * stream is forwarded to the home edge of the stream's group (js_home.h). The response returns to
 * the receiving edge and is published there, so it can never arrive before the client's
 * subscription to the reply subject is known.
 *
 *   client --> edge: js_api.c -----lane--> home: [newest state] --> route handler --> response
 *   client <-- edge: broker <---------lane------------------------------------------------+
 */
#ifndef JETSTREAM_RUNTIME_JS_REQUEST_H
#define JETSTREAM_RUNTIME_JS_REQUEST_H

#include "jetstream_protocol/js_error.h"
#include "json_in/json_in.h"
#include "lanes/lanes.h"
#include "json/json_out.h"

struct js_thread_state;
struct js_group_owner_state;
struct js_cached_stream;
struct stream_op_result;
struct table_txn;

#define JS_RESTORE_SUBJECTS "$JS.SNAPSHOT.RESTORE." /* prefix of the subjects for chunks */

enum {
    JS_RESPONSE_MAX = 8 * 1024 * 1024,
    JS_NAME_MAX = 255, /* longest stream or consumer name */
    JS_TIME_MAX = 32
};

/* A NATS message. All fields are borrowed. */
struct js_msg {
    struct bytes subject;
    struct bytes reply;
    struct bytes headers;
    struct bytes data;
};

struct js_api_route;

struct js_request {
    struct js_thread_state *edge;
    const struct js_api_route *route;
    struct lanes_node_thread_address from; /* the edge that received the request from the client */
    struct js_msg msg;
    /* Parts of the subject, as captured by the route's pattern. A part is empty if the pattern
     * lacks it. */
    struct bytes stream_name;
    struct bytes consumer_name;
    struct bytes rest;
    uint64_t memo;         /* value that the handler carries between its steps; initially 0 */
    struct bytes progress; /* more state between steps; not forwarded to another edge */
    clk_ns until; /* deadline for waiting for a home edge, or for a group to place a stream in */
    uint8_t hops; /* how often the request was forwarded */
    /* These fields are set only inside the handler of a JS_AT_HOME route, and are NULL
     * otherwise. */
    const struct js_cached_stream *stream;
    struct js_group_owner_state *home;
    /* with JS_LINEARIZABLE: a snapshot of the group that shows all acknowledged writes */
    struct table_txn *txn;
};

enum js_route_flag {
    /* the handler runs on the stream's home edge; a missing stream gives error 10059 */
    JS_AT_HOME = 1,
    /* runs after this edge's earlier operations and after a linearizable read */
    JS_LINEARIZABLE = 2,
    JS_NO_REPLY_OK = 4, /* handled even without a reply subject */
    JS_INTERNAL = 8     /* internal request between edges; clients cannot send it */
};

/* One route in the table in js_api.c: a subject pattern and its handler. */
struct js_api_route {
    /* The subject pattern. The token "%s" captures the stream name, "%c" the consumer name, and a
     * final ">" the remaining tokens (at least one). */
    const char *pattern;
    /* The response's "type", such as "stream_info_response". NULL if responses are not JSON; a
     * request for a missing stream, or for a stream without a home edge, then gets "no
     * responders". */
    const char *type;
    unsigned flags;
    /* Handles the request, which is borrowed. Use js_request_copy to respond later. */
    void (*handle)(const struct js_request *request);
};

/* Copies `from` to `*at`, which must have enough space, and advances `*at`. Returns the copy. */
struct bytes js_append_bytes(uint8_t **at, struct bytes from);
/* Returns the number of bytes that js_request_copy allocates for the request. */
size_t js_request_copy_size(const struct js_request *request);
/* Returns a copy of the request in a single allocation, which the caller frees with mem_free.
 * `stream`, `home` and `txn` are not copied. */
struct js_request *js_request_copy(const struct js_request *request);

/* Parses the request's body as a JSON object, which the caller releases with json_decref. An empty
 * body gives an empty object. If the body is not an object, rejects the request with error 10025
 * and returns NULL. */
json_t *js_request_parse_json(const struct js_request *request);
/* Like js_request_parse_json, but sends no error response. */
json_t *js_body_parse(struct bytes body);

/* Opens the response's JSON object and writes its "type". The edge has only one response buffer, so
 * no other response may be started until js_response_end closes and sends this one. */
struct json_out *js_response_begin(const struct js_request *request);
void js_response_end(const struct js_request *request);
/* Sends the response {"type":..., "success":true}. */
void js_respond_success(const struct js_request *request);
/* Sends the response {"type":..., "error":{...}}. If `description` is NULL, the error's standard
 * text is used. */
void js_reject(const struct js_request *request, enum js_error error, const char *description, ...)
    __attribute__((format(printf, 3, 4)));
/* Sends the API error (10008, 10047, ...) for a node failure. Sends nothing for ERR_UNKNOWN,
 * because the protocol cannot express an unknown outcome. */
void js_reject_with_err(const struct js_request *request, enum err err);
/* Sends the error with which the state machine rejected the operation, using its text. */
void js_reject_with_op_result(const struct js_request *request,
                              const struct stream_op_result *result);
/* Sends a response with arbitrary headers and data. Does nothing if the request has no reply
 * subject. */
void js_respond_raw(const struct js_request *request, struct bytes headers, struct bytes data);

/* Makes edge `via`, which may be this edge, publish `msg` to the subscribers of `to`. They see
 * msg->subject as its subject. Returns ERR_FULL or ERR_CLOSED if the lane did not accept the
 * message. */
ERR_CHECKED enum err js_publish_via_edge(struct js_thread_state *edge,
                                         struct lanes_node_thread_address via, struct bytes to,
                                         const struct js_msg *msg);

/* Writes a JSON time field in Go's format, such as "key":"2026-01-02T03:04:05.678Z". A `time_ns` of
 * 0 is written as "0001-01-01T00:00:00Z". */
void js_out_time(struct json_out *out, const char *key, uint64_t time_ns);
/* Formats a time like js_out_time, but without a key. The result may point into `dest`. */
struct bytes js_format_time(uint64_t time_ns, char dest[JS_TIME_MAX]);
/* Writes the JSON field "cluster":{name, leader, replicas} for a group. Writes nothing in a
 * single-node cluster. */
void js_out_cluster(struct json_out *out, struct js_thread_state *edge, raft_group_id group);

#endif
