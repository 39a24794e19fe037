/* Parses, validates and writes the JSON form of a JetStream stream configuration. */
#include "jetstream_runtime/js_config.h"

#include "jetstream_runtime/js_edge.h"
#include "level/level.h"
#include "node/node_ext.h"
#include "subject/subject.h"
#include "text/text.h"

enum {
    /* Limit (bytes): The description of a stream, as in nats-server. */
    STREAM_DESCRIPTION_MAX = 4096,
    EXTRA_NUMBERS = 3, /* numeric fields that follow the blobs in `extra` */
    EXTRA_BLOBS = 6,
    EXTRA_RESTORING = 128,
    EXTRA_HEADERS_ONLY = 1,
    EXTRA_COMPRESSED = 2
};

#define CONFIG_AT(field) offsetof(struct stream_config, field)

/* The numeric limits of a stream. In JSON, -1 means unlimited. */
static const struct stream_limit_field {
    const char *key;
    size_t offset;
} STREAM_LIMIT_FIELDS[] = {
    {"max_consumers", CONFIG_AT(max_consumers)},
    {"max_msgs", CONFIG_AT(max_messages)},
    {"max_bytes", CONFIG_AT(max_bytes)},
    {"max_msgs_per_subject", CONFIG_AT(max_per_subject)},
    {"max_msg_size", CONFIG_AT(max_message_size)},
};

static const struct stream_flag_field {
    const char *key;
    size_t offset;
    bool is_always_written;
} STREAM_FLAG_FIELDS[] = {
    {"no_ack", CONFIG_AT(no_ack), false},
    {"allow_direct", CONFIG_AT(allow_direct), true},
    {"discard_new_per_subject", CONFIG_AT(discard_new_per_subject), false},
    {"sealed", CONFIG_AT(sealed), true},
    {"deny_delete", CONFIG_AT(deny_delete), true},
    {"deny_purge", CONFIG_AT(deny_purge), true},
    {"allow_rollup_hdrs", CONFIG_AT(allow_rollup), true},
};

/* Settings that nats-server supports and Flotilla rejects unless they have their default
 * value. */
static const char *const UNSUPPORTED_STREAM_FIELDS[] = {"template_owner", "allow_msg_counter",
                                                        "allow_msg_schedules"};

static const char *const RETENTION_NAMES[] = {"limits", "interest", "workqueue", NULL};
static const char *const DISCARD_NAMES[] = {"old", "new", NULL};
static const char *const STORAGE_NAMES[] = {"file", "memory", NULL};
static const char *const COMPRESSION_NAMES[] = {"none", "s2", NULL};

#define ROWS_OF(table) (COUNT_OF(table))

/* ---- fields ---------------------------------------------------------------------------------- */

const json_t *js_read_typed_field(const json_t *object, const char *key, json_type type, bool *ok)
{
    const json_t *value = json_object_get(object, key);
    if (value == NULL || json_is_null(value)) {
        return NULL;
    }
    bool fits = json_typeof(value) == type || (type == JSON_TRUE && json_is_false(value));
    *ok = *ok && fits;
    return fits ? value : NULL;
}

void js_read_string_field(const json_t *object, const char *key, struct bytes *value, bool *ok)
{
    const json_t *field = js_read_typed_field(object, key, JSON_STRING, ok);
    *value = field != NULL ? json_in_text(field) : *value;
}

void js_read_bool_field(const json_t *object, const char *key, bool *value, bool *ok)
{
    const json_t *field = js_read_typed_field(object, key, JSON_TRUE, ok);
    *value = field != NULL ? json_is_true(field) : *value;
}

void js_read_int_field(const json_t *object, const char *key, int64_t *value, bool *ok)
{
    const json_t *field = js_read_typed_field(object, key, JSON_INTEGER, ok);
    *value = field != NULL ? json_integer_value(field) : *value;
}

void js_read_uint_field(const json_t *object, const char *key, uint64_t *value, bool *ok)
{
    int64_t number = (int64_t)*value;
    js_read_int_field(object, key, &number, ok);
    *ok = *ok && number >= 0;
    *value = (uint64_t)number;
}

bool js_is_zero_time(struct bytes text)
{
    return text.len >= sizeof("1970-01-01T00:00:00Z") - 1 && text.data[4] == '-' &&
           bytes_cmp(text, BYTES_LITERAL("1970-01-02")) < 0;
}

void js_read_time_field(const json_t *object, const char *key, uint64_t *value, bool *ok)
{
    struct bytes text = {NULL, 0};
    uint64_t time_ns = 0;
    js_read_string_field(object, key, &text, ok);
    if (text.len == 0) {
        return;
    }
    *ok &= text_parse_utc_ns(text, &time_ns) == ERR_OK || js_is_zero_time(text);
    *value = time_ns == 0 ? 1 : time_ns;
}

unsigned js_read_enum_field(const json_t *object, const char *key, const char *const *names,
                            bool *ok)
{
    struct bytes text = bytes_of_str(names[0]);
    js_read_string_field(object, key, &text, ok);
    for (unsigned i = 0; names[i] != NULL; i++) {
        if (bytes_eq_str(text, names[i])) {
            return i;
        }
    }
    *ok = false;
    return 0;
}

const json_t *js_read_metadata_field(json_t *object, bool *ok)
{
    if (json_object_size(js_read_typed_field(object, "metadata", JSON_OBJECT, ok)) == 0) {
        return NULL;
    }
    json_t *metadata = json_object_get(object, "metadata");
    for (void *at = json_object_iter(metadata); at != NULL;
         at = json_object_iter_next(metadata, at)) {
        *ok = *ok && json_is_string(json_object_iter_value(at));
    }
    return metadata;
}

static int append_metadata_json(const char *text, size_t size, void *to)
{
    return buf_append(to, bytes_of(text, size)) == ERR_OK ? 0 : -1;
}

bool js_metadata_write(const json_t *metadata, struct buf *to)
{
    return metadata == NULL || json_dump_callback(metadata, append_metadata_json, to,
                                                  JSON_COMPACT | JSON_SORT_KEYS) == 0;
}

static bool is_zero_value(const json_t *value)
{
    return value == NULL || json_is_null(value) || json_is_false(value) ||
           (json_is_integer(value) && json_integer_value(value) == 0) ||
           (json_is_string(value) && json_string_length(value) == 0) ||
           (json_is_array(value) && json_array_size(value) == 0);
}

/* An object of default values also counts, because clients send whole objects of zeros. */
bool js_is_default_value(json_t *value)
{
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        if (!is_zero_value(json_object_iter_value(at))) {
            return false;
        }
    }
    return json_is_object(value) || is_zero_value(value);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Fields that are parsed but not yet validated. */
struct unvalidated_config {
    struct js_frontend_only_stream_config extra;
    const json_t *metadata;
    int64_t max_age;
    int64_t window;
    int64_t marker_ttl;
    int64_t replicas;
    struct js_mirror_source_config_error origins_error;
    bool has_long_subjects;
    bool has_bad_subject;
    bool has_placement_tags;
};

static void read_stream_subjects(struct js_parsed_stream_config *read,
                                 struct unvalidated_config *draft, bool *ok)
{
    const json_t *list = js_read_typed_field(read->root, "subjects", JSON_ARRAY, ok);
    struct writer w = writer_of(&read->subjects);
    for (size_t i = 0; i < json_array_size(list); i++) {
        struct bytes subject = json_in_text(json_array_get(list, i));
        *ok = *ok && json_is_string(json_array_get(list, i));
        draft->has_bad_subject = draft->has_bad_subject || !subject_is_filter(subject);
        draft->has_long_subjects = draft->has_long_subjects || subject.len > STREAM_SUBJECT_MAX;
        write_raw(&w, bytes_of(" ", i > 0 ? 1 : 0));
        write_raw(&w, subject);
    }
    draft->has_long_subjects = draft->has_long_subjects || w.err != ERR_OK;
    read->config.subjects = buf_bytes(&read->subjects);
}

void js_read_mapping_fields(const json_t *object, struct js_subject_mapping *mapping, bool *ok)
{
    js_read_string_field(object, "src", &mapping->from, ok);
    js_read_string_field(object, "dest", &mapping->to, ok);
    if (mapping->from.len == 0 && mapping->to.len > 0) {
        mapping->from = BYTES_LITERAL(">");
    }
}

static uint64_t read_stream_limit(const json_t *object, const char *key, bool *ok)
{
    int64_t limit = 0;
    js_read_int_field(object, key, &limit, ok);
    return limit > 0 ? (uint64_t)limit : 0;
}

static void read_extra_stream_config(json_t *root, struct unvalidated_config *draft, bool *ok)
{
    const json_t *republish = js_read_typed_field(root, "republish", JSON_OBJECT, ok);
    js_read_mapping_fields(republish, &draft->extra.republish, ok);
    js_read_bool_field(republish, "headers_only", &draft->extra.headers_only, ok);
    js_read_mapping_fields(js_read_typed_field(root, "subject_transform", JSON_OBJECT, ok),
                           &draft->extra.transform, ok);
    js_read_string_field(root, "description", &draft->extra.description, ok);
    draft->extra.compressed = js_read_enum_field(root, "compression", COMPRESSION_NAMES, ok) == 1;
    draft->metadata = js_read_metadata_field(root, ok);
    const json_t *placement = js_read_typed_field(root, "placement", JSON_OBJECT, ok);
    js_read_string_field(placement, "cluster", &draft->extra.cluster, ok);
    draft->has_placement_tags = !js_is_default_value(json_object_get(placement, "tags"));
    const json_t *limits = js_read_typed_field(root, "consumer_limits", JSON_OBJECT, ok);
    draft->extra.max_ack_pending = read_stream_limit(limits, "max_ack_pending", ok);
    draft->extra.inactive_ns = read_stream_limit(limits, "inactive_threshold", ok);
}

static bool read_stream_fields(struct js_parsed_stream_config *read,
                               struct unvalidated_config *draft)
{
    struct stream_config *config = &read->config;
    json_t *root = read->root;
    bool ok = true;
    js_read_string_field(root, "name", &config->name, &ok);
    read_stream_subjects(read, draft, &ok);
    for (size_t i = 0; i < ROWS_OF(STREAM_LIMIT_FIELDS); i++) {
        put_u64((uint8_t *)config + STREAM_LIMIT_FIELDS[i].offset,
                read_stream_limit(root, STREAM_LIMIT_FIELDS[i].key, &ok));
    }
    for (size_t i = 0; i < ROWS_OF(STREAM_FLAG_FIELDS); i++) {
        js_read_bool_field(root, STREAM_FLAG_FIELDS[i].key,
                           (bool *)((char *)config + STREAM_FLAG_FIELDS[i].offset), &ok);
    }
    config->retention =
        (enum stream_retention)js_read_enum_field(root, "retention", RETENTION_NAMES, &ok);
    config->discard_new = js_read_enum_field(root, "discard", DISCARD_NAMES, &ok) == 1;
    config->in_memory = js_read_enum_field(root, "storage", STORAGE_NAMES, &ok) == 1;
    js_read_uint_field(root, "first_seq", &config->first_sequence, &ok);
    js_read_int_field(root, "max_age", &draft->max_age, &ok);
    js_read_int_field(root, "duplicate_window", &draft->window, &ok);
    js_read_int_field(root, "num_replicas", &draft->replicas, &ok);
    draft->origins_error = js_parse_mirror_and_sources(read, &ok);
    js_read_int_field(root, "subject_delete_marker_ttl", &draft->marker_ttl, &ok);
    config->marker_ttl_ns = (uint64_t)draft->marker_ttl;
    js_read_bool_field(root, "allow_msg_ttl", &config->allow_msg_ttl, &ok);
    /* The Python client sets allow_msg_ttl on every bucket, so lower levels ignore it. Delete
     * markers imply it, which keeps such a configuration readable at feature level 3. */
    config->allow_msg_ttl &= config->is_level_4 && config->marker_ttl_ns == 0;
    config->max_age_ns = (uint64_t)draft->max_age;
    config->duplicate_window_ns = (uint64_t)draft->window;
    config->replicas = (uint32_t)draft->replicas;
    read_extra_stream_config(root, draft, &ok);
    return ok;
}

static bool overlaps_stream_subjects(const struct stream_config *config, struct bytes filter)
{
    struct bytes subject;
    struct bytes list = config->subjects.len > 0 ? config->subjects : config->name;
    while (stream_filters_next(&list, &subject)) {
        if (subject_overlaps(subject, filter)) {
            return true;
        }
    }
    return false;
}

/* Validates the transform and republish mappings. Returns an error text, or NULL if they are
 * valid. */
static const char *validate_mappings(const struct stream_config *config,
                                     const struct js_frontend_only_stream_config *extra)
{
    const struct js_subject_mapping *republish = &extra->republish;
    const struct js_subject_mapping *transform = &extra->transform;
    if (js_mapping_is_too_large(transform) || js_mapping_is_too_large(republish)) {
        return "the src and dest of a subject transform or republish can have at most 4096 bytes "
               "each, and src at most 32 wildcards";
    }
    if (transform->from.len > 0 && !js_mapping_is_valid(transform, config->is_level_4)) {
        return "stream configuration for subject transform not valid";
    }
    if (transform->from.len > 0 && config->is_mirror && !config->is_level_4) {
        return "subject_transform on a mirror requires feature version 4";
    }
    if (republish->from.len == 0) {
        return NULL;
    }
    if (config->origins.len > 0) {
        return "republish with a mirror or sources is not supported by this server";
    }
    if (!js_mapping_is_valid(republish, config->is_level_4)) {
        return "stream configuration for republish not valid";
    }
    uint8_t shape[JS_MAPPING_MAX];
    if (overlaps_stream_subjects(config, js_mapping_output_filter(republish, shape))) {
        return "stream configuration for republish destination forms a cycle";
    }
    return NULL;
}

static const char *validate_stream_config(const struct stream_config *config,
                                          const struct unvalidated_config *draft)
{
    if (config->name.len > STREAM_NAME_MAX) {
        return "stream name is too long, maximum allowed is 255";
    }
    if (draft->has_long_subjects) {
        return "stream subjects are too long, maximum allowed is 4096 bytes each and 64 KiB in "
               "total";
    }
    if (draft->extra.description.len > STREAM_DESCRIPTION_MAX) {
        return "stream description is too long, maximum allowed is 4096";
    }
    if (draft->replicas > STREAM_REPLICAS_MAX) {
        return "maximum replicas is 5";
    }
    if (draft->window < 0 || (draft->max_age < 0 && draft->window == 0)) {
        return "duplicates window can not be negative";
    }
    if (draft->max_age < 0) {
        return "max age can not be negative";
    }
    if (draft->has_placement_tags) {
        return "placement by tags is not supported by this server";
    }
    if (draft->marker_ttl < 0) {
        return "subject delete marker TTL must not be negative";
    }
    return draft->has_bad_subject ? "invalid subject" : validate_mappings(config, &draft->extra);
}

/* Encodes the settings that are stored in config.extra. Returns false if the metadata is too
 * large. */
static bool encode_extra_config(struct js_parsed_stream_config *read,
                                const struct unvalidated_config *draft)
{
    const struct js_frontend_only_stream_config *extra = &draft->extra;
    struct buf metadata;
    buf_init(&metadata, JS_METADATA_MAX);
    bool fits = js_metadata_write(draft->metadata, &metadata);
    const struct bytes blobs[] = {extra->description,  buf_bytes(&metadata),  extra->republish.from,
                                  extra->republish.to, extra->transform.from, extra->transform.to};
    uint8_t flags =
        (extra->headers_only ? EXTRA_HEADERS_ONLY : 0) | (extra->compressed ? EXTRA_COMPRESSED : 0);
    struct writer w = writer_of(&read->extra);
    for (size_t i = 0; i < ROWS_OF(blobs); i++) {
        write_blob(&w, blobs[i]);
    }
    write_u8(&w, flags);
    write_varint(&w, extra->max_ack_pending);
    write_varint(&w, extra->inactive_ns);
    if (extra->cluster.len > 0) {
        write_blob(&w, extra->cluster);
    }
    buf_done(&metadata);
    if ((flags | extra->max_ack_pending | extra->inactive_ns) != 0 ||
        read->extra.len > ROWS_OF(blobs) + EXTRA_NUMBERS) {
        read->config.extra = buf_bytes(&read->extra);
    }
    return fits && w.err == ERR_OK;
}

static bool reject_unsupported_fields(const struct js_request *request, json_t *root)
{
    for (size_t i = 0; i < ROWS_OF(UNSUPPORTED_STREAM_FIELDS); i++) {
        if (!js_is_default_value(json_object_get(root, UNSUPPORTED_STREAM_FIELDS[i]))) {
            js_reject(request, JS_ERR_STREAM_CONFIG, "%s is not supported by this server",
                      UNSUPPORTED_STREAM_FIELDS[i]);
            return true;
        }
    }
    return false;
}

static bool reject_other_cluster(const struct js_request *request, struct bytes cluster)
{
    const char *own = node_config(request->edge->node)->datacenter;
    const bool is_other = cluster.len > 0 && !bytes_eq_str(cluster, own);
    if (is_other) {
        js_reject(request, JS_ERR_NO_PEERS,
                  "no suitable peers for placement: the only cluster is named %s", own);
    }
    return is_other;
}

bool js_stream_config_read(const struct js_request *request,
                           struct js_parsed_stream_config *ret_config)
{
    struct unvalidated_config draft = {.metadata = NULL};
    const struct stream_config *config = &ret_config->config;
    *ret_config = (struct js_parsed_stream_config){.root = js_body_parse(request->msg.data)};
    ret_config->config.is_level_4 = node_level(request->edge->node) >= LEVEL_FOURTH;
    buf_init(&ret_config->subjects, STREAM_SUBJECTS_BYTES);
    buf_init(&ret_config->origins, STREAM_ORIGINS_BYTES);
    buf_init(&ret_config->extra, STREAM_EXTRA_MAX);
    if (ret_config->root == NULL || text_trim(request->msg.data).len == 0 ||
        !read_stream_fields(ret_config, &draft)) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
        return false;
    }
    struct bytes name = config->name;
    const char *fault = validate_stream_config(config, &draft);
    if (!bytes_eq(name, request->stream_name)) {
        js_reject(request, JS_ERR_NAME_MISMATCH, NULL);
    } else if (bytes_find(name, '/') < name.len || bytes_find(name, '\\') < name.len) {
        js_reject(request, JS_ERR_NAME_HAS_PATH, NULL);
    } else if (draft.replicas < 0) {
        js_reject(request, JS_ERR_NEGATIVE_REPLICAS, NULL);
    } else if (reject_unsupported_fields(request, ret_config->root) ||
               reject_other_cluster(request, draft.extra.cluster)) {
        return false;
    } else if (draft.origins_error.text != NULL) {
        js_reject(request, draft.origins_error.error, "%s", draft.origins_error.text);
    } else if (draft.origins_error.error != 0) {
        js_reject(request, draft.origins_error.error, NULL);
    } else if (fault != NULL) {
        js_reject(request, JS_ERR_STREAM_CONFIG, "%s", fault);
    } else if (!encode_extra_config(ret_config, &draft)) {
        js_reject(request, JS_ERR_STREAM_CONFIG, "stream metadata exceeds maximum size of 128KB");
    } else {
        return true;
    }
    return false;
}

void js_stream_config_mark_restoring(struct js_parsed_stream_config *read)
{
    struct reader r = reader_of(buf_bytes(&read->extra));
    for (size_t i = 0; i < EXTRA_BLOBS; i++) {
        (void)read_blob(&r, STREAM_EXTRA_MAX);
    }
    read->extra.data[read->extra.len - reader_left(&r)] |= EXTRA_RESTORING;
    read->config.extra = buf_bytes(&read->extra);
}

void js_stream_config_done(struct js_parsed_stream_config *config)
{
    json_decref(config->root);
    buf_done(&config->subjects);
    buf_done(&config->extra);
    buf_done(&config->origins);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct js_frontend_only_stream_config js_extra_config_decode(const struct stream_config *config)
{
    struct reader r = reader_of(config->extra);
    struct js_frontend_only_stream_config extra;
    struct bytes *const blobs[] = {&extra.description,    &extra.metadata,
                                   &extra.republish.from, &extra.republish.to,
                                   &extra.transform.from, &extra.transform.to};
    for (size_t i = 0; i < ROWS_OF(blobs); i++) {
        *blobs[i] = read_blob(&r, STREAM_EXTRA_MAX);
    }
    uint8_t flags = read_u8(&r);
    extra.headers_only = (flags & EXTRA_HEADERS_ONLY) != 0;
    extra.is_restoring = (flags & EXTRA_RESTORING) != 0;
    extra.compressed = (flags & EXTRA_COMPRESSED) != 0;
    extra.max_ack_pending = read_varint(&r);
    extra.inactive_ns = read_varint(&r);
    extra.cluster = read_blob(&r, STREAM_EXTRA_MAX);
    return extra;
}

static void out_stream_mapping(struct json_out *out, const char *key,
                               const struct js_subject_mapping *mapping, bool headers_only)
{
    if (mapping->from.len == 0) {
        return;
    }
    json_out_field_object(out, key);
    json_out_field_bytes(out, "src", mapping->from);
    json_out_field_bytes(out, "dest", mapping->to);
    if (headers_only) {
        json_out_field_bool(out, "headers_only", true);
    }
    json_out_object_end(out);
}

static void out_consumer_limits(struct json_out *out,
                                const struct js_frontend_only_stream_config *extra)
{
    json_out_field_object(out, "consumer_limits");
    if (extra->inactive_ns > 0) {
        json_out_field_u64(out, "inactive_threshold", extra->inactive_ns);
    }
    if (extra->max_ack_pending > 0) {
        json_out_field_u64(out, "max_ack_pending", extra->max_ack_pending);
    }
    json_out_object_end(out);
}

static void out_extra_stream_config(struct json_out *out, const struct stream_config *config)
{
    const struct js_frontend_only_stream_config extra = js_extra_config_decode(config);
    if (extra.description.len > 0) {
        json_out_field_bytes(out, "description", extra.description);
    }
    json_out_field_str(out, "compression", COMPRESSION_NAMES[extra.compressed]);
    out_stream_mapping(out, "republish", &extra.republish, extra.headers_only);
    out_stream_mapping(out, "subject_transform", &extra.transform, false);
    if (extra.inactive_ns > 0 || extra.max_ack_pending > 0) {
        out_consumer_limits(out, &extra);
    }
    if (extra.cluster.len > 0) {
        json_out_field_object(out, "placement");
        json_out_field_bytes(out, "cluster", extra.cluster);
        json_out_object_end(out);
    }
    if (extra.metadata.len > 0) {
        json_out_field_raw(out, "metadata", extra.metadata);
    }
}

void js_out_stream_config(struct json_out *out, const struct stream_config *config)
{
    struct bytes subject;
    json_out_field_object(out, "config");
    json_out_field_bytes(out, "name", config->name);
    if (config->subjects.len > 0) {
        json_out_field_array(out, "subjects");
        for (struct bytes list = config->subjects; stream_filters_next(&list, &subject);) {
            json_out_bytes(out, subject);
        }
        json_out_array_end(out);
    }
    js_out_mirror_and_sources(out, config);
    json_out_field_str(out, "retention", RETENTION_NAMES[config->retention]);
    for (size_t i = 0; i < ROWS_OF(STREAM_LIMIT_FIELDS); i++) {
        uint64_t limit = get_u64((const uint8_t *)config + STREAM_LIMIT_FIELDS[i].offset);
        json_out_field_i64(out, STREAM_LIMIT_FIELDS[i].key, limit > 0 ? (int64_t)limit : -1);
    }
    json_out_field_u64(out, "max_age", config->max_age_ns);
    json_out_field_str(out, "discard", DISCARD_NAMES[config->discard_new]);
    json_out_field_str(out, "storage", STORAGE_NAMES[config->in_memory]);
    json_out_field_u64(out, "num_replicas", config->replicas);
    json_out_field_u64(out, "duplicate_window", config->duplicate_window_ns);
    if (config->marker_ttl_ns > 0) {
        json_out_field_u64(out, "subject_delete_marker_ttl", config->marker_ttl_ns);
    }
    if (stream_allows_msg_ttl(config)) {
        json_out_field_bool(out, "allow_msg_ttl", true);
    }
    if (config->first_sequence > 1) {
        json_out_field_u64(out, "first_seq", config->first_sequence);
    }
    json_out_field_bool(out, "mirror_direct", config->mirror_direct);
    for (size_t i = 0; i < ROWS_OF(STREAM_FLAG_FIELDS); i++) {
        bool is_set = *(const bool *)((const char *)config + STREAM_FLAG_FIELDS[i].offset);
        if (is_set || STREAM_FLAG_FIELDS[i].is_always_written) {
            json_out_field_bool(out, STREAM_FLAG_FIELDS[i].key, is_set);
        }
    }
    out_extra_stream_config(out, config);
    json_out_object_end(out);
}
