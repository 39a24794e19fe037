/* Serves a gRPC service that has unary methods and one bidirectional stream per connection.
 *
 * A unary call reaches on_request as a POST with `is_grpc` set, once its message is complete;
 * `body` is that message. The handler ends it as described at http_server_grpc. The size of a
 * message is limited by `body_max_bytes`, and unfinished messages count against the loop's memory
 * budget (inflow.h).
 *
 * The stream is not a request, so an idle stream holds no exchange. The server pulls its outgoing
 * messages only as fast as the client reads them. */
#ifndef HTTP_HTTP_GRPC_H
#define HTTP_HTTP_GRPC_H

#include "http/http_server.h"

struct http_grpc_call;

/* A response with this content type is sent as the call's message, whatever its status is. */
#define HTTP_GRPC_CONTENT_TYPE "application/grpc"

enum {
    /* Limit (bytes): A message that a Nacos client sends on its bidirectional gRPC stream. */
    HTTP_GRPC_STREAM_MESSAGE_MAX = 16 * 1024
};

/* The stream's method and its callbacks, which run from the loop. */
struct http_grpc_service {
    const char *stream_path;
    /* Returns the stream's owner, which the other callbacks get. `request` has only a head, is
     * valid only during the call, and must not be ended. */
    void *(*on_open)(struct http_request *request, struct http_grpc_call *stream);
    /* `message` is valid only during the call. */
    void (*on_message)(void *owner, struct bytes message);
    /* Returns the next message to send, which is copied, or an empty slice. */
    struct bytes (*next_message)(void *owner);
    /* The stream or its connection has ended. Called once; the stream is invalid afterwards. */
    void (*on_end)(void *owner);
};

/* Use in place of http_server_grpc. `service` is borrowed. */
void http_server_grpc_service(struct http_server *server, const struct http_grpc_service *service);
/* Returns the owner of the open stream on the request's connection, or NULL. */
void *http_grpc_stream_owner(const struct http_request *request);
/* Has next_message called soon. */
void http_grpc_stream_wake(struct http_grpc_call *stream);
/* Closes the stream's connection. on_end follows from the loop. */
void http_grpc_stream_abort(struct http_grpc_call *stream);

#endif
