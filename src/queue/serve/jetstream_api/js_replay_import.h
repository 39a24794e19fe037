/* Handles two JetStream requests that NATS does not have, used by `flotilla queue replay` and
 * `flotilla import nats`.
 *
 * The route table in js_api.c calls these handlers. */
#ifndef JETSTREAM_API_JS_REPLAY_IMPORT_H
#define JETSTREAM_API_JS_REPLAY_IMPORT_H

#include "jetstream_runtime/js_request.h"

/* Handles STREAM.REPLAY.stream.LETTER.subject. Atomically stores the request's headers and data as
 * a message of the stream, and deletes message number LETTER from its dead-letter stream. Headers
 * are not interpreted, because the message was checked when it was first published. The response is
 * a PubAck; error 10043 or 10057 means that the dead letter no longer exists. */
void js_on_dead_letter_replay(const struct js_request *request);
/* Handles CONSUMER.PLACE.stream.consumer with the body {"stream_seq", "consumer_seq"}. A consumer
 * that has not delivered anything yet then treats all messages up to that position as done. */
void js_on_consumer_set_position(const struct js_request *request);

#endif
