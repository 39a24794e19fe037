/* Stores published messages in JetStream streams and acknowledges them to their publishers.
 *
 * Runs on the publisher's edge thread. A response with a sequence number means that a quorum has
 * synced the message. An error response means that the message was not stored and never will be. If
 * the outcome is unknown, no response is sent: the client times out and resends the message with
 * the same Nats-Msg-Id. */
#ifndef JETSTREAM_RUNTIME_JS_PUBLISH_H
#define JETSTREAM_RUNTIME_JS_PUBLISH_H

#include "jetstream_runtime/js_edge.h"

/* The broker's callback for the subjects of streams (struct js_stream_sub). */
bool js_publish_on_message(struct broker_sub *sub, const struct broker_msg *msg);

/* Builds a publish operation, including the options that the message's headers request. */
struct stream_publish js_publish_build_op(struct bytes subject, struct bytes headers,
                                          struct bytes data);
/* Adds the publish to this loop turn's batch. The PubAck is sent to `reply` unless that is
 * empty. */
void js_publish_to_stream(const struct js_cached_stream *stream,
                          const struct stream_publish *publish, struct bytes reply);
/* True if the stream's replicas have disk space for more messages. */
bool js_has_disk_space(const struct js_cached_stream *stream);
/* Returns the subject under which the stream stores a message, after its subject transform. The
 * result may point into `dest`, and is empty if it would be too long. */
struct bytes js_apply_subject_transform(const struct js_cached_stream *stream, struct bytes subject,
                                        uint8_t dest[JS_MAPPING_MAX]);
/* Withdraws what this edge has reported about full streams. */
void js_withdraw_full_stream_report(struct js_thread_state *edge);

/* Handlers for `flotilla import nats`. Both respond with a PubAck, and requests keep their order.
 *   STREAM.COPY.stream.AFTER.SEQUENCE.TIME_NS.subject
 *       stores a message from another server, if the stream's last sequence is AFTER
 *   STREAM.SKIP.stream.LAST
 *       raises the stream's last sequence to at least LAST */
void js_on_import_message(const struct js_request *request);
void js_on_import_skip_sequences(const struct js_request *request);
/* True if the stream applies the header Nats-TTL. Otherwise a copy is stored without its TTL. */
bool js_accepts_msg_ttl(const struct js_cached_stream *stream);

#endif
