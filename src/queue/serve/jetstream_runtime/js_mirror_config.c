/* Parses and writes the JSON of a stream's mirror and sources, and reports their progress. */
#include "jetstream_runtime/js_config.h"
#include "jetstream_runtime/js_mirror_relay.h"
#include "jetstream_runtime/js_publish.h"
#include "node/node_ext.h"
#include "stream/stream_origin.h"
#include "subject/subject.h"

enum {
    /* Limit (count): The subject transforms of a mirror or source. */
    ORIGIN_TRANSFORMS_MAX = 64
};

/* ---- subject transforms ---------------------------------------------------------------------- */

/* Removes the first transform from *rest. Its `to` is empty if the transform only filters. Returns
 * false if there is none. */
static bool next_transform(struct stream_mirror_or_source *rest,
                           struct js_subject_mapping *ret_mapping)
{
    struct reader r = reader_of(rest->destinations);
    ret_mapping->to = read_blob(&r, STREAM_ORIGIN_DESTINATIONS_MAX);
    if (!reader_ok(&r)) {
        return false;
    }
    rest->destinations = read_raw(&r, reader_left(&r));
    return stream_filters_next(&rest->filter, &ret_mapping->from);
}

struct bytes js_origin_transform_subject(const struct stream_mirror_or_source *origin,
                                         struct bytes subject, uint8_t dest[JS_MAPPING_MAX])
{
    struct js_subject_mapping mapping;
    for (struct stream_mirror_or_source rest = *origin; next_transform(&rest, &mapping);) {
        if (subject_matches(mapping.from, subject)) {
            struct bytes mapped = js_mapping_apply(&mapping, subject, dest);
            bool is_too_long = mapped.len == 0 && mapping.to.len > 0;
            return is_too_long || subject_is_filter(mapped) ? mapped : subject;
        }
    }
    return subject;
}

static struct js_mirror_source_config_error origins_error_from_code(enum js_error error)
{
    return (struct js_mirror_source_config_error){.error = error};
}

/* Validates a transform against the filters of the earlier ones. */
static struct js_mirror_source_config_error
check_transform(const struct js_subject_mapping *mapping, struct bytes earlier, bool is_mirror,
                bool is_level_4)
{
    if (!subject_is_filter(mapping->from)) {
        return origins_error_from_code(is_mirror ? JS_ERR_MIRROR_FILTER : JS_ERR_SOURCE_FILTER);
    }
    if (mapping->to.len > 0 && !js_mapping_is_valid(mapping, is_level_4)) {
        return origins_error_from_code(is_mirror ? JS_ERR_MIRROR_DESTINATION
                                                 : JS_ERR_SOURCE_DESTINATION);
    }
    for (struct bytes other; stream_filters_next(&earlier, &other);) {
        if (subject_is_subset(other, mapping->from) || subject_is_subset(mapping->from, other)) {
            return origins_error_from_code(is_mirror ? JS_ERR_MIRROR_OVERLAP
                                                     : JS_ERR_SOURCE_OVERLAP);
        }
    }
    return (struct js_mirror_source_config_error){.text = NULL};
}

static struct js_mirror_source_config_error invalid_config_error(const char *text)
{
    return (struct js_mirror_source_config_error){.error = JS_ERR_STREAM_CONFIG, .text = text};
}

/* Appends an origin that has the subject transforms in `list`. */
static struct js_mirror_source_config_error
write_origin_with_transforms(struct writer *w, struct stream_mirror_or_source origin,
                             const json_t *list, bool is_mirror, bool is_level_4, bool *ok)
{
    struct js_mirror_source_config_error fault = {.text = NULL};
    struct buf filters;
    struct buf destinations;
    buf_init(&filters, STREAM_ORIGIN_FILTER_MAX);
    buf_init(&destinations, STREAM_ORIGIN_DESTINATIONS_MAX);
    struct writer from = writer_of(&filters);
    struct writer to = writer_of(&destinations);
    if (origin.filter.len > 0) {
        fault.error = is_mirror ? JS_ERR_MIRROR_FILTER_TWICE : JS_ERR_SOURCE_FILTER_TWICE;
    }
    for (size_t i = 0; i < json_array_size(list) && fault.error == 0; i++) {
        struct js_subject_mapping mapping = {.from = {NULL, 0}};
        *ok = *ok && json_is_object(json_array_get(list, i));
        js_read_mapping_fields(json_array_get(list, i), &mapping, ok);
        mapping.from = mapping.from.len > 0 ? mapping.from : BYTES_LITERAL(">");
        fault = check_transform(&mapping, buf_bytes(&filters), is_mirror, is_level_4);
        write_raw(&from, bytes_of(" ", i > 0 ? 1 : 0));
        write_raw(&from, mapping.from);
        write_blob(&to, mapping.to);
        if (i == ORIGIN_TRANSFORMS_MAX || from.err != ERR_OK || to.err != ERR_OK) {
            fault = invalid_config_error(
                "a mirror or source can have at most 64 subject_transforms, with "
                "1 KiB of src and 2 KiB of dest in total");
        }
    }
    origin.filter = buf_bytes(&filters);
    origin.destinations = buf_bytes(&destinations);
    stream_origin_write(w, &origin);
    buf_done(&filters);
    buf_done(&destinations);
    return fault;
}

static void out_transforms(struct json_out *out, const struct stream_mirror_or_source *origin)
{
    struct js_subject_mapping mapping;
    json_out_field_array(out, "subject_transforms");
    for (struct stream_mirror_or_source rest = *origin; next_transform(&rest, &mapping);) {
        json_out_object(out);
        json_out_field_bytes(out, "src", mapping.from);
        json_out_field_bytes(out, "dest", mapping.to);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

/* ---- the configuration ----------------------------------------------------------------------- */

static struct js_mirror_source_config_error
parse_mirror_or_source(json_t *object, bool is_mirror, bool is_level_4, struct writer *w, bool *ok)
{
    struct stream_mirror_or_source origin = {.start_sequence = 0};
    struct js_mirror_source_config_error fault = {.text = NULL};
    *ok = *ok && json_is_object(object);
    js_read_string_field(object, "name", &origin.name, ok);
    js_read_string_field(object, "filter_subject", &origin.filter, ok);
    js_read_uint_field(object, "opt_start_seq", &origin.start_sequence, ok);
    js_read_time_field(object, "opt_start_time", &origin.start_time_ns, ok);
    const json_t *transforms = js_read_typed_field(object, "subject_transforms", JSON_ARRAY, ok);
    if (!js_is_default_value(json_object_get(object, "external")) ||
        !js_is_default_value(json_object_get(object, "domain"))) {
        return invalid_config_error(
            "a mirror or source in another domain or account is not supported by this server");
    }
    if (origin.name.len > STREAM_NAME_MAX || origin.filter.len > STREAM_ORIGIN_FILTER_MAX) {
        return invalid_config_error(
            "a mirror or source can have a name of 255 bytes and a filter of 1024 bytes at most");
    }
    if (json_array_size(transforms) > 0) {
        fault = write_origin_with_transforms(w, origin, transforms, is_mirror, is_level_4, ok);
    } else {
        stream_origin_write(w, &origin);
    }
    return w->err != ERR_OK ? invalid_config_error("stream sources exceed the maximum size of 64KB")
                            : fault;
}

struct js_mirror_source_config_error
js_parse_mirror_and_sources(struct js_parsed_stream_config *read, bool *ok)
{
    struct stream_config *config = &read->config;
    struct js_mirror_source_config_error fault = {.text = NULL};
    json_t *mirror = json_object_get(read->root, "mirror");
    const json_t *sources = js_read_typed_field(read->root, "sources", JSON_ARRAY, ok);
    struct writer w = writer_of(&read->origins);
    js_read_bool_field(read->root, "mirror_direct", &config->mirror_direct, ok);
    config->is_mirror = !js_is_default_value(mirror);
    if (config->is_mirror) {
        fault = parse_mirror_or_source(mirror, true, config->is_level_4, &w, ok);
    }
    for (size_t i = 0; i < json_array_size(sources) && fault.error == 0; i++) {
        fault =
            parse_mirror_or_source(json_array_get(sources, i), false, config->is_level_4, &w, ok);
    }
    config->origins = buf_bytes(&read->origins);
    return config->mirror_direct && !config->is_mirror
               ? invalid_config_error("stream has no mirror but does have mirror direct")
               : fault;
}

/* Opens the field "mirror" or "sources". Returns false if the stream has no origins. */
static bool out_origins_begin(struct json_out *out, const struct stream_config *config)
{
    if (config->is_mirror) {
        json_out_key(out, "mirror");
    } else if (config->origins.len > 0) {
        json_out_field_array(out, "sources");
    }
    return config->origins.len > 0;
}

static void out_origins_end(struct json_out *out, const struct stream_config *config)
{
    if (!config->is_mirror) {
        json_out_array_end(out);
    }
}

/* Opens an origin's object and writes the fields that identify the origin. */
static void out_origin_begin(struct json_out *out, const struct stream_mirror_or_source *origin)
{
    json_out_object(out);
    json_out_field_bytes(out, "name", origin->name);
    if (origin->destinations.len > 0) {
        out_transforms(out, origin);
    } else if (origin->filter.len > 0) {
        json_out_field_bytes(out, "filter_subject", origin->filter);
    }
}

void js_out_mirror_and_sources(struct json_out *out, const struct stream_config *config)
{
    struct stream_mirror_or_source origin;
    if (!out_origins_begin(out, config)) {
        return;
    }
    for (struct bytes list = config->origins; stream_origin_next(&list, &origin);) {
        out_origin_begin(out, &origin);
        if (origin.start_sequence > 0) {
            json_out_field_u64(out, "opt_start_seq", origin.start_sequence);
        }
        if (origin.start_time_ns > 0) {
            js_out_time(out, "opt_start_time", origin.start_time_ns);
        }
        json_out_object_end(out);
    }
    out_origins_end(out, config);
}

/* ---- the state ------------------------------------------------------------------------------- */

/* Returns the nanoseconds since the last contact with the origin's leader, or -1 if none. */
static int64_t ns_since_origin_leader_contact(const struct js_thread_state *edge,
                                              const struct js_cached_stream *origin)
{
    raft_node_id leader = origin != NULL ? origin->group_state->row.seen.leader : 0;
    if (leader == 0 || leader == edge->self.node) {
        return leader == 0 ? -1 : 0;
    }
    uint64_t silence_ms = node_peer_silence_ms(edge->node, leader);
    return silence_ms == UINT64_MAX ? -1 : (int64_t)CLK_MS(silence_ms);
}

static void out_origin_progress(struct json_out *out, const struct js_request *request, uint64_t id,
                                const struct stream_mirror_or_source *origin)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, origin->name);
    struct stream_source_copy_position position;
    enum err err = stream_source_position_get(request->txn, id, origin, &position);
    bool is_current = err == ERR_OK && stream != NULL && position.origin == stream->id;
    out_origin_begin(out, origin);
    json_out_field_u64(out, "lag", is_current ? position.lag : 0);
    json_out_field_i64(out, "active",
                       is_current ? ns_since_origin_leader_contact(request->edge, stream) : -1);
    if (stream == NULL) {
        js_out_error(out, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if (!js_can_be_origin(stream)) {
        js_out_error(out, JS_ERR_STREAM_CONFIG, STREAM_ORIGIN_NEEDS_LIMITS);
    } else if (err != ERR_OK ||
               !js_group_has_reachable_quorum(request->edge, &stream->group_state->row)) {
        js_out_error(out, JS_ERR_UNAVAILABLE, NULL);
    } else if (!js_has_disk_space(request->stream) || js_usage_is_exceeded(request->stream)) {
        js_out_error(out, JS_ERR_NO_STORAGE, NULL);
    } else if (is_current && position.is_blocked) {
        js_out_error(out, JS_ERR_STORE_FAILED, "the stream's limits reject the next message");
    } else if (position.origin > stream->id) {
        js_out_error(out, JS_ERR_STORE_FAILED,
                     "copying has stopped, because a restore brought back an earlier origin of "
                     "this name; create this stream again");
    } else if (is_current && position.is_rewound && request->stream->config.is_mirror) {
        js_out_error(out, JS_ERR_STORE_FAILED,
                     "copying continues, but sequence numbers differ from the origin's since a "
                     "restore; create the mirror again to align them");
    }
    json_out_object_end(out);
}

void js_out_mirror_source_progress(struct json_out *out, const struct js_request *request,
                                   const struct stream_dir_entry *entry)
{
    struct stream_mirror_or_source origin;
    if (!out_origins_begin(out, &entry->config)) {
        return;
    }
    for (struct bytes list = entry->config.origins; stream_origin_next(&list, &origin);) {
        out_origin_progress(out, request, entry->id, &origin);
    }
    out_origins_end(out, &entry->config);
}

/* ---- a stream's mirrors ---------------------------------------------------------------------- */

static void out_stream_alternate(struct json_out *out, const struct js_thread_state *edge,
                                 struct bytes name)
{
    json_out_object(out);
    json_out_field_bytes(out, "name", name);
    json_out_field_str(out, "cluster", node_config(edge->node)->datacenter);
    json_out_object_end(out);
}

void js_out_stream_alternates(struct json_out *out, const struct js_request *request)
{
    struct js_thread_state *edge = request->edge;
    size_t count = 0;
    if (edge->directory.members <= 1) {
        return;
    }
    LIST_FOREACH_ENTRY (struct js_cached_stream, mirror, &edge->directory.mirrors, in_mirrors) {
        struct stream_mirror_or_source origin;
        if (!stream_origin_at_index(mirror->config.origins, 0, &origin) ||
            !bytes_eq(origin.name, request->stream->name)) {
            continue;
        }
        if (count++ == 0) {
            json_out_field_array(out, "alternates");
            out_stream_alternate(out, edge, origin.name);
        }
        out_stream_alternate(out, edge, mirror->name);
    }
    if (count > 0) {
        json_out_array_end(out);
    }
}
