/* Converts a JetStream stream configuration from and to the JSON that clients use.
 *
 * The stream state machine validates the settings that it depends on. The other settings are
 * validated here and stored in the configuration's `extra` field:
 *
 *   description, metadata, republish from and to, transform from and to: blobs | flags u8 |
 *   the consumers' max_ack_pending | their inactive_threshold | if set: the placement's cluster
 *   blob
 *
 * `extra` is empty if none of these is set. Source: the schemas of nats-io/jsm.go, and the
 * responses of nats-server 2.9.10. */
#ifndef JETSTREAM_RUNTIME_JS_CONFIG_H
#define JETSTREAM_RUNTIME_JS_CONFIG_H

#include "jetstream_protocol/js_mapping.h"
#include "jetstream_runtime/js_request.h"
#include "stream/stream.h"

enum {
    /* Limit (bytes): The metadata of a stream or consumer, written as JSON. */
    JS_METADATA_MAX = 128 * 1024
};

struct js_frontend_only_stream_config {
    struct bytes description;
    struct bytes metadata; /* a JSON object with sorted keys, or empty */
    struct bytes cluster;  /* the cluster that `placement` names; only stored and reported */
    struct js_subject_mapping republish;
    struct js_subject_mapping transform;
    bool headers_only; /* republish only the headers of messages */
    bool compressed;   /* the client requested compression; only stored and reported */
    bool is_restoring; /* a restore has not finished; clients do not see the stream */
    /* Defaults and upper limits for the stream's consumers. 0 means not set. */
    uint64_t max_ack_pending;
    uint64_t inactive_ns;
};

/* Decodes config->extra. The result borrows from `config`. */
struct js_frontend_only_stream_config js_extra_config_decode(const struct stream_config *config);

/* A parsed stream configuration and the memory that it points into. */
struct js_parsed_stream_config {
    struct stream_config config;
    json_t *root;
    struct buf subjects;
    struct buf extra;
    struct buf origins;
};

/* Parses the configuration in a STREAM.CREATE or STREAM.UPDATE request. Returns false after
 * rejecting the request. Call js_stream_config_done in either case. */
bool js_stream_config_read(const struct js_request *request,
                           struct js_parsed_stream_config *ret_config);
void js_stream_config_done(struct js_parsed_stream_config *config);
/* Sets is_restoring in a configuration that was parsed successfully. */
void js_stream_config_mark_restoring(struct js_parsed_stream_config *read);

/* Writes the stream's configuration as the JSON field "config". */
void js_out_stream_config(struct json_out *out, const struct stream_config *config);

/* These functions read one field of a JSON request. A missing or null field leaves `*value`
 * unchanged. A field of the wrong type sets `*ok` to false. */
void js_read_string_field(const json_t *object, const char *key, struct bytes *value, bool *ok);
void js_read_bool_field(const json_t *object, const char *key, bool *value, bool *ok);
void js_read_int_field(const json_t *object, const char *key, int64_t *value, bool *ok);
void js_read_uint_field(const json_t *object, const char *key, uint64_t *value, bool *ok);
/* True if the RFC 3339 time is before 1970-01-02, as the zero time of clients is. */
bool js_is_zero_time(struct bytes text);
/* Reads an RFC 3339 time as Unix nanoseconds. A time up to the epoch reads as 1. */
void js_read_time_field(const json_t *object, const char *key, uint64_t *value, bool *ok);
/* Returns the field `key` if it exists and has the given type, else NULL. A field of another type
 * sets `*ok` to false. */
const json_t *js_read_typed_field(const json_t *object, const char *key, json_type type, bool *ok);
/* Reads the fields "src" and "dest". If only "dest" is set, "src" is ">". */
void js_read_mapping_fields(const json_t *object, struct js_subject_mapping *mapping, bool *ok);
/* Returns the index of the field's value in the NULL-terminated list `names`, or 0 if the field is
 * missing. */
unsigned js_read_enum_field(const json_t *object, const char *key, const char *const *names,
                            bool *ok);
/* Returns the "metadata" field, which must be an object of strings, or NULL if there is no
 * metadata. */
const json_t *js_read_metadata_field(json_t *object, bool *ok);
/* Serializes metadata with sorted keys, so that equal objects give equal bytes. Writes nothing if
 * `metadata` is NULL. Returns false if `to` is full. */
bool js_metadata_write(const json_t *metadata, struct buf *to);
/* True if `value` is missing, null, false, 0 or empty, or is an object with only such values. */
bool js_is_default_value(json_t *value);

/* ---- mirrors and sources (js_mirror_config.c) ------------------------------------------------ */

/* The reason why a stream's origins cannot be used. */
struct js_mirror_source_config_error {
    enum js_error error; /* 0 if they can be used */
    const char *text;    /* NULL means the error's standard text */
};

/* Reads the origins in read->root into read->config. A field of the wrong type sets `*ok` to
 * false. */
struct js_mirror_source_config_error
js_parse_mirror_and_sources(struct js_parsed_stream_config *read, bool *ok);
/* Applies the origin's first matching subject transform. Returns `subject` if there is none or the
 * result is not a usable subject, an empty slice if the result is too long, and otherwise a slice
 * of `dest`. */
struct stream_mirror_or_source;
struct bytes js_origin_transform_subject(const struct stream_mirror_or_source *origin,
                                         struct bytes subject, uint8_t dest[JS_MAPPING_MAX]);
/* Writes the configuration's JSON field "mirror" or "sources", if the stream has origins. */
void js_out_mirror_and_sources(struct json_out *out, const struct stream_config *config);
/* Writes the stream info's JSON field "mirror" or "sources", if the stream has origins.
 * request->txn must be a snapshot of the stream's group. */
void js_out_mirror_source_progress(struct json_out *out, const struct js_request *request,
                                   const struct stream_dir_entry *entry);
/* Writes the stream info's JSON field "alternates", if the stream has mirrors and the cluster has
 * more than one node. */
void js_out_stream_alternates(struct json_out *out, const struct js_request *request);

#endif
