/* JetStream: the errors of the API, by the numbers that clients know.
 *
 * Place: serve/jetstream. X(name, err_code, code, description). Source: NATS ADR-7, and the answers
 * of nats-server 2.9.10. */
#ifndef JETSTREAM_JS_ERROR_H
#define JETSTREAM_JS_ERROR_H

#include "json/json_out.h"

/* clang-format off */
#define JS_ERRORS(X)                                                                               \
    X(BAD_REQUEST,        10003, 400, "bad request")                                               \
    X(UNAVAILABLE,        10008, 503, "JetStream system temporarily unavailable")                  \
    X(NEEDS_CLUSTER,      10010, 503, "JetStream clustering support required")                     \
    X(CONSUMER_NOT_FOUND, 10014, 404, "consumer not found")                                        \
    X(NO_RESOURCES,       10023, 503, "insufficient resources")                                    \
    X(INVALID_JSON,       10025, 400, "invalid JSON")                                              \
    X(STREAMS_LIMIT,      10027, 400, "maximum number of streams reached")                         \
    X(NO_MESSAGE,         10037, 404, "no message found")                                          \
    X(NOT_EMPTY,          10038, 400, "expected an empty request payload")                         \
    X(SEQUENCE_NOT_FOUND, 10043, 400, "sequence not found")                                        \
    X(NO_STORAGE,         10047, 500, "insufficient storage resources available")                  \
    X(STREAM_CONFIG,      10052, 500, "invalid stream configuration")                              \
    X(MESSAGE_TOO_LARGE,  10054, 400, "message size exceeds maximum allowed")                      \
    X(NAME_MISMATCH,      10056, 400, "stream name in subject does not match request")             \
    X(DELETE_FAILED,      10057, 500, "message delete not permitted")                              \
    X(STREAM_NAME_IN_USE, 10058, 400, "stream name already in use with a different configuration") \
    X(STREAM_NOT_FOUND,   10059, 404, "stream not found")                                          \
    X(WRONG_STREAM,       10060, 400, "expected stream does not match")                            \
    X(SUBJECTS_OVERLAP,   10065, 400, "subjects overlap with an existing stream")                  \
    X(WRONG_LAST_ID,      10070, 400, "wrong last msg ID")                                         \
    X(WRONG_LAST_SEQ,     10071, 400, "wrong last sequence")                                       \
    X(NOT_CLUSTERED,      10074, 500, "replicas > 1 not supported in non-clustered mode")          \
    X(NOT_ENABLED,        10076, 503, "JetStream not enabled")                                     \
    X(STORE_FAILED,       10077, 503, "the message was not stored")                                \
    X(HEADERS_TOO_LARGE,  10097, 400, "header size exceeds maximum allowed of 64k")                \
    X(SEALED,             10109, 400, "invalid operation on sealed stream")                        \
    X(PURGE_FAILED,       10110, 500, "stream purge not permitted")                                \
    X(ROLLUP_FAILED,      10111, 500, "rollup not permitted")                                      \
    X(NAME_HAS_PATH,      10128, 400, "Stream name can not contain path separators")               \
    X(NEGATIVE_REPLICAS,  10133, 400, "replicas count cannot be negative")

/* clang-format on */

/* The value is the err_code. */
enum js_error {
#define JS_ERROR_ENUM(name, number, code, description) JS_ERR_##name = number,
    JS_ERRORS(JS_ERROR_ENUM)
#undef JS_ERROR_ENUM
};

/* "error":{"code":..,"err_code":..,"description":..}; description: NULL for its own. */
void js_out_error(struct json_out *out, enum js_error error, const char *description);
/* The same of an operation that was refused. */
struct stream_result;
void js_out_refusal(struct json_out *out, const struct stream_result *result);
/* What clients are told when the node certainly could not do it. */
enum js_error js_error_of(enum err err);

#endif
