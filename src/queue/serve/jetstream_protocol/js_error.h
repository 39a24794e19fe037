/* Defines the errors of the JetStream API, with the numbers that NATS clients know.
 *
 * Each row is X(name, err_code, code, description). Source: NATS ADR-7, and the responses of
 * nats-server 2.9.10. */
#ifndef JETSTREAM_PROTOCOL_JS_ERROR_H
#define JETSTREAM_PROTOCOL_JS_ERROR_H

#include "json/json_out.h"

/* clang-format off */
#define JS_ERRORS(X)                                                                               \
    X(BAD_REQUEST,          10003, 400, "bad request")                                             \
    X(NO_PEERS,             10005, 400, "no suitable peers for placement")                         \
    X(UNAVAILABLE,          10008, 503, "JetStream system temporarily unavailable")                \
    X(NEEDS_CLUSTER,        10010, 503, "JetStream clustering support required")                   \
    X(CONSUMER_CREATE,      10012, 500, "could not create consumer")                               \
    X(CONSUMER_IN_USE,      10013, 400, "consumer name already in use")                            \
    X(CONSUMER_NOT_FOUND,   10014, 404, "consumer not found")                                      \
    X(SNAPSHOT_SUBJECT,     10015, 400, "deliver subject not valid")                               \
    X(DURABLE_MISMATCH,     10017, 400,                                                            \
      "consumer name in subject does not match durable name in request")                           \
    X(NOT_DURABLE,          10018, 400,                                                            \
      "consumer expected to be durable but a durable name was not set")                            \
    X(NOT_EPHEMERAL,        10020, 400,                                                            \
      "consumer expected to be ephemeral but a durable name was set in request")                   \
    X(NO_RESOURCES,         10023, 503, "insufficient resources")                                  \
    X(INVALID_JSON,         10025, 400, "invalid JSON")                                            \
    X(CONSUMERS_LIMIT,      10026, 400, "maximum consumers limit reached")                         \
    X(STREAMS_LIMIT,        10027, 400, "maximum number of streams reached")                       \
    X(NO_MEMORY,            10028, 500, "insufficient memory resources available")                 \
    X(NO_MESSAGE,           10037, 404, "no message found")                                        \
    X(NOT_EMPTY,            10038, 400, "expected an empty request payload")                       \
    X(SEQUENCE_NOT_FOUND,   10043, 400, "sequence not found")                                      \
    X(NO_STORAGE,           10047, 500, "insufficient storage resources available")                \
    X(STREAM_CONFIG,        10052, 500, "invalid stream configuration")                            \
    X(MESSAGE_TOO_LARGE,    10054, 400, "message size exceeds maximum allowed")                    \
    X(NAME_MISMATCH,        10056, 400, "stream name in subject does not match request")           \
    X(DELETE_FAILED,        10057, 500, "message delete not permitted")                            \
    X(STREAM_NAME_IN_USE,   10058, 400,                                                            \
      "stream name already in use with a different configuration")                                 \
    X(STREAM_NOT_FOUND,     10059, 404, "stream not found")                                        \
    X(WRONG_STREAM,         10060, 400, "expected stream does not match")                          \
    X(RESTORE_FAILED,       10062, 500, "restore failed")                                          \
    X(SNAPSHOT_FAILED,      10064, 500, "snapshot failed")                                         \
    X(SUBJECTS_OVERLAP,     10065, 400, "subjects overlap with an existing stream")                \
    X(WRONG_LAST_ID,        10070, 400, "wrong last msg ID")                                       \
    X(WRONG_LAST_SEQ,       10071, 400, "wrong last sequence")                                     \
    X(NOT_CLUSTERED,        10074, 500, "replicas > 1 not supported in non-clustered mode")        \
    X(NOT_ENABLED,          10076, 503, "JetStream not enabled")                                   \
    X(STORE_FAILED,         10077, 503, "the message was not stored")                              \
    X(DELIVER_WILDCARDS,    10079, 400, "consumer deliver subject has wildcards")                  \
    X(PUSH_MAX_WAITING,     10080, 400, "consumer in push mode can not set max waiting")           \
    X(DELIVER_CYCLE,        10081, 400, "consumer deliver subject forms a cycle")                  \
    X(PENDING_NEEDS_ACKS,   10082, 400, "consumer requires ack policy for max ack pending")        \
    X(SMALL_HEARTBEAT,      10083, 400, "consumer idle heartbeat needs to be >= 100ms")            \
    X(PULL_RATE_LIMIT,      10086, 400, "consumer in pull mode can not have rate limit set")       \
    X(MAX_WAITING_NEGATIVE, 10087, 400, "consumer max waiting needs to be positive")               \
    X(HEARTBEAT_NEEDS_PUSH, 10088, 400, "consumer idle heartbeat requires a push based consumer")  \
    X(FLOW_NEEDS_PUSH,      10089, 400, "consumer flow control requires a push based consumer")    \
    X(INVALID_POLICY,       10094, 400, "invalid delivery policy")                                 \
    X(INVALID_SAMPLING,     10095, 400, "failed to parse consumer sampling configuration")         \
    X(HEADERS_TOO_LARGE,    10097, 400, "header size exceeds maximum allowed of 64k")              \
    X(QUEUE_NEEDS_ACKS,     10098, 400, "workqueue stream requires explicit ack")                  \
    X(QUEUE_UNFILTERED,     10099, 400,                                                            \
      "multiple non-filtered consumers not allowed on workqueue stream")                           \
    X(QUEUE_OVERLAP,        10100, 400, "filtered consumer not unique on workqueue stream")        \
    X(QUEUE_NEEDS_ALL,      10101, 400, "consumer must be deliver all on workqueue stream")        \
    X(NAME_TOO_LONG,        10102, 400, "consumer name is too long, maximum allowed is 255")       \
    X(BAD_NAME,             10103, 400, "durable name can not contain '.', '*', '>'")              \
    X(DESCRIPTION_TOO_LONG, 10107, 400,                                                            \
      "consumer description is too long, maximum allowed is 4096")                                 \
    X(FLOW_NEEDS_HEARTBEAT, 10108, 400, "consumer with flow control also needs heartbeats")        \
    X(SEALED,               10109, 400, "invalid operation on sealed stream")                      \
    X(PURGE_FAILED,         10110, 500, "stream purge not permitted")                              \
    X(ROLLUP_FAILED,        10111, 500, "rollup not permitted")                                    \
    X(DELIVER_INVALID,      10112, 400, "invalid push consumer deliver subject")                   \
    X(MAX_BATCH_NEGATIVE,   10114, 400, "consumer max request batch needs to be > 0")              \
    X(MAX_EXPIRES_SMALL,    10115, 400, "consumer max request expires needs to be >= 1ms")         \
    X(BACKOFF_TOO_LONG,     10116, 400,                                                            \
      "max deliver is required to be > length of backoff values")                                  \
    X(PENDING_EXCEEDS,      10121, 400, "consumer max ack pending exceeds system limit")           \
    X(REPLICAS_EXCEED,      10126, 400, "consumer config replica count exceeds parent stream")     \
    X(CONSUMER_HAS_PATH,    10127, 400, "Consumer name can not contain path separators")           \
    X(NAME_HAS_PATH,        10128, 400, "Stream name can not contain path separators")             \
    X(RESTORE_NAME_IN_USE,  10130, 400, "stream name already in use, cannot restore")              \
    X(FILTER_MISMATCH,      10131, 400,                                                            \
      "Consumer create request did not match filtered subject from create subject")                \
    X(NAMES_DIFFER,         10132, 400,                                                            \
      "Consumer Durable and Name have to be equal if both are provided")                           \
    X(NEGATIVE_REPLICAS,    10133, 400, "replicas count cannot be negative")                       \
    X(METADATA_TOO_LARGE,   10135, 400, "consumer metadata exceeds maximum size of 128KB")         \
    X(FILTERS_TWICE,        10136, 400,                                                            \
      "consumer cannot have both FilterSubject and FilterSubjects specified")                      \
    X(FILTERS_IN_SUBJECT,   10137, 400,                                                            \
      "consumer with multiple subject filters cannot use subject based API")                       \
    X(FILTERS_OVERLAP,      10138, 400, "consumer subject filters cannot overlap")                 \
    X(FILTER_EMPTY,         10139, 400, "consumer filter in FilterSubjects cannot be empty")       \
    X(SOURCE_FILTER_TWICE,  10144, 400,                                                            \
      "source with multiple subject transforms cannot also have a single subject filter")          \
    X(SOURCE_FILTER,        10145, 400, "source transform source: invalid subject")                \
    X(SOURCE_DESTINATION,   10146, 400, "source transform: invalid mapping destination")           \
    X(SOURCE_OVERLAP,       10147, 400, "source filters can not overlap")                          \
    X(CONSUMER_EXISTS,      10148, 400, "consumer already exists")                                 \
    X(CONSUMER_MISSING,     10149, 400, "consumer does not exist")                                 \
    X(MIRROR_FILTER_TWICE,  10150, 400,                                                            \
      "mirror with multiple subject transforms cannot also have a single subject filter")          \
    X(MIRROR_FILTER,        10151, 400, "mirror transform source: invalid subject")                \
    X(MIRROR_OVERLAP,       10152, 400, "mirror subject filters can not overlap")                  \
    X(INACTIVE_EXCEEDS,     10153, 400, "consumer inactive threshold exceeds system limit")        \
    X(NO_ATOMIC_BATCH,      10174, 400, "atomic publish is disabled")                              \
    X(NO_FAST_BATCH,        10205, 400, "batch publish is disabled")                               \
    X(MIRROR_DESTINATION,   10154, 400, "mirror transform: invalid mapping destination")           \
    X(POLICY_WITHOUT_GROUP, 10159, 400,                                                            \
      "Setting PriorityPolicy requires at least one PriorityGroup to be set")                      \
    X(NO_SUCH_GROUP,        10160, 400,                                                            \
      "Provided priority group does not exist for this consumer")                                  \
    X(EMPTY_GROUP,          10161, 400, "Group name cannot be an empty string")                    \
    X(BAD_GROUP,            10162, 400,                                                            \
      "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 "          \
      "characters")                                                                                \
    X(BAD_MESSAGE_TTL,      10165, 400, "invalid per-message TTL")                                 \
    X(NO_MESSAGE_TTL,       10166, 400, "per-message TTL is disabled")                             \
    X(PUSH_WITH_GROUPS,     10178, 400, "priority groups can not be used with push consumers")

/* clang-format on */

/* The JetStream API errors. Each value is the `err_code` that clients receive. */
enum js_error {
#define JS_ERROR_ENUM(name, number, code, description) JS_ERR_##name = number,
    JS_ERRORS(JS_ERROR_ENUM)
#undef JS_ERROR_ENUM
};

/* Writes the JSON field "error":{"code":..,"err_code":..,"description":..}. If `description` is
 * NULL, the error's standard text is used. */
void js_out_error(struct json_out *out, enum js_error error, const char *description);
/* js_out_result_error writes the JSON field "error" for an operation that the state machine
 * rejected. */
struct stream_op_result;
void js_out_result_error(struct json_out *out, const struct stream_op_result *result);
/* Returns the API error to report for an operation that certainly failed with `err`. */
enum js_error js_error_from_err(enum err err);

#endif
