/* The JetStream consumer API, and the JSON form of a consumer's configuration.
 *
 * The handlers run on the stream's home edge (js_home.h) after a linearizable read. This module
 * validates a configuration on its own; the consumer state machine checks what depends on other
 * consumers. Source: the responses of nats-server 2.9.10, and NATS ADR-33, 34 and 37 for the
 * features of 2.10. */
#ifndef JETSTREAM_API_JS_CONSUMER_H
#define JETSTREAM_API_JS_CONSUMER_H

#include "consumer/consumer.h"
#include "jetstream_runtime/js_request.h"

/* Handles CONSUMER.CREATE.stream, optionally followed by a consumer name, or by a name and a
 * filter. */
void js_consumer_on_create(const struct js_request *request);
/* Handles CONSUMER.DURABLE.CREATE.stream.name. */
void js_consumer_on_create_durable(const struct js_request *request);
void js_consumer_on_info(const struct js_request *request);
void js_consumer_on_names(const struct js_request *request);
void js_consumer_on_list(const struct js_request *request);
void js_consumer_on_delete(const struct js_request *request);
void js_consumer_on_pause(const struct js_request *request);
void js_consumer_on_unpin(const struct js_request *request);

/* A consumer configuration that is parsed from JSON but not yet proposed. It borrows from the
 * JSON. */
struct js_consumer_config {
    struct consumer_config config;
    struct bytes durable_name;
    uint64_t pause_until_ns; /* a date; 0 if not set */
    struct buf filters;
    struct buf metadata;
    struct buf priority_groups;
};

/* Parses and validates a consumer configuration and fills in defaults. The caller validates the
 * names. Returns false after rejecting the request. Call js_consumer_config_done in either case. */
bool js_consumer_config_read(struct js_consumer_config *draft, const struct js_request *request,
                             json_t *config);
void js_consumer_config_done(struct js_consumer_config *draft);
/* Reads the field "pause_until" as a date. Returns 0 if the field is absent or before 1970, like
 * the zero time of Go. A date after April 2262 is capped. A malformed field sets `*ok` to false. */
uint64_t js_read_pause_until(const json_t *object, bool *ok);
/* Writes the consumer's configuration as the JSON field "config". `pause_until_ns` is a date, or
 * 0. */
void js_out_consumer_config(struct json_out *out, const struct consumer_config *config,
                            uint64_t pause_until_ns);

#endif
