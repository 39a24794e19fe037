/* Subscribes to the JetStream API subjects and routes requests to their handlers. */
#ifndef JETSTREAM_API_JS_API_H
#define JETSTREAM_API_JS_API_H

#include "jetstream_runtime/js_request.h"

void js_api_open(struct js_thread_state *edge);
void js_api_close(struct js_thread_state *edge);

/* Builds a request from `msg`, using the route that matches its subject. Returns false if no route
 * matches. */
bool js_request_from_msg(struct js_thread_state *edge, const struct js_msg *msg,
                         struct js_request *ret_request);

/* Returns true, after sending an error response, if the client lacks a permission that the request
 * needs. Call it inside the broker's delivery callback for the request. */
bool js_reject_if_forbidden(const struct js_request *request);
/* True if the client may publish to the dead_letter_subject of the consumer "config" in the
 * request's body. Call it like js_reject_if_forbidden. */
bool js_may_publish_dead_letters(const struct js_request *request);

#endif
