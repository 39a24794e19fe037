/* Parses and writes the JSON of a stream's mirror and sources, and reports their progress. */
#include "jetstream_runtime/js_config.h"
#include "jetstream_runtime/js_publish.h"
#include "node/node_ext.h"
#include "stream/stream_origin.h"

enum {
    ALTERNATE_MIRRORS_MAX = 256
};

/* ---- the configuration ----------------------------------------------------------------------- */

static const char *read_origin(json_t *object, struct writer *w, bool *ok)
{
    struct stream_origin origin = {.start_sequence = 0};
    *ok = *ok && json_is_object(object);
    js_field_text(object, "name", &origin.name, ok);
    js_field_text(object, "filter_subject", &origin.filter, ok);
    js_field_count(object, "opt_start_seq", &origin.start_sequence, ok);
    js_field_time(object, "opt_start_time", &origin.start_time_ns, ok);
    stream_origin_write(w, &origin);
    if (!js_is_default(json_object_get(object, "external")) ||
        !js_is_default(json_object_get(object, "domain"))) {
        return "a mirror or source in another domain or account is not supported by this server";
    }
    if (!js_is_default(json_object_get(object, "subject_transforms"))) {
        return "subject_transforms of a mirror or source is not supported by this server";
    }
    if (origin.name.len > STREAM_NAME_MAX || origin.filter.len > STREAM_ORIGIN_FILTER_MAX) {
        return "a mirror or source can have a name of 255 bytes and a filter of 1024 bytes at most";
    }
    return w->err != ERR_OK ? "stream sources exceed the maximum size of 64KB" : NULL;
}

const char *js_origins_read(struct js_config *read, bool *ok)
{
    struct stream_config *config = &read->config;
    json_t *mirror = json_object_get(read->root, "mirror");
    const json_t *sources = js_field_of_type(read->root, "sources", JSON_ARRAY, ok);
    struct writer w = writer_of(&read->origins);
    js_field_flag(read->root, "mirror_direct", &config->mirror_direct, ok);
    config->is_mirror = !js_is_default(mirror);
    const char *fault = config->is_mirror ? read_origin(mirror, &w, ok) : NULL;
    for (size_t i = 0; i < json_array_size(sources) && fault == NULL; i++) {
        fault = read_origin(json_array_get(sources, i), &w, ok);
    }
    config->origins = buf_bytes(&read->origins);
    return config->mirror_direct && !config->is_mirror
               ? "stream has no mirror but does have mirror direct"
               : fault;
}

/* Opens the field "mirror" or "sources". Returns false if the stream has no origins. */
static bool begin_origins(struct json_out *out, const struct stream_config *config)
{
    if (config->is_mirror) {
        json_out_key(out, "mirror");
    } else if (config->origins.len > 0) {
        json_out_field_array(out, "sources");
    }
    return config->origins.len > 0;
}

static void end_origins(struct json_out *out, const struct stream_config *config)
{
    if (!config->is_mirror) {
        json_out_array_end(out);
    }
}

/* Opens an origin's object and writes the fields that identify the origin. */
static void begin_origin(struct json_out *out, const struct stream_origin *origin)
{
    json_out_object(out);
    json_out_field_bytes(out, "name", origin->name);
    if (origin->filter.len > 0) {
        json_out_field_bytes(out, "filter_subject", origin->filter);
    }
}

void js_out_origins(struct json_out *out, const struct stream_config *config)
{
    struct stream_origin origin;
    if (!begin_origins(out, config)) {
        return;
    }
    for (struct bytes list = config->origins; stream_origin_next(&list, &origin);) {
        begin_origin(out, &origin);
        if (origin.start_sequence > 0) {
            json_out_field_u64(out, "opt_start_seq", origin.start_sequence);
        }
        if (origin.start_time_ns > 0) {
            js_out_time(out, "opt_start_time", origin.start_time_ns);
        }
        json_out_object_end(out);
    }
    end_origins(out, config);
}

/* ---- the state ------------------------------------------------------------------------------- */

/* Returns the nanoseconds since this node heard from the origin's leader, or -1 if it never did. */
static int64_t origin_silence_ns(const struct js_edge *edge, const struct js_stream *origin)
{
    raft_node_id leader = origin != NULL ? origin->place->row.seen.leader : 0;
    if (leader == 0 || leader == edge->self.node) {
        return leader == 0 ? -1 : 0;
    }
    uint64_t silence_ms = node_peer_silence_ms(edge->node, leader);
    return silence_ms == UINT64_MAX ? -1 : (int64_t)CLK_MS(silence_ms);
}

static void out_origin_state(struct json_out *out, const struct js_request *request, uint64_t id,
                             const struct stream_origin *origin)
{
    const struct js_stream *stream = js_stream_named(request->edge, origin->name);
    struct stream_position position;
    enum err err = stream_position_get(request->txn, id, origin, &position);
    bool is_current = err == ERR_OK && stream != NULL && position.origin == stream->id;
    begin_origin(out, origin);
    json_out_field_u64(out, "lag", is_current ? position.lag : 0);
    json_out_field_i64(out, "active", is_current ? origin_silence_ns(request->edge, stream) : -1);
    if (stream == NULL) {
        js_out_error(out, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if (stream->config.retention != STREAM_LIMITS) {
        js_out_error(out, JS_ERR_STREAM_CONFIG, STREAM_ORIGIN_NEEDS_LIMITS);
    } else if (err != ERR_OK || !js_group_is_there(request->edge, &stream->place->row)) {
        js_out_error(out, JS_ERR_UNAVAILABLE, NULL);
    } else if (!js_has_room(request->stream) || js_usage_is_exceeded(request->stream)) {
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

void js_out_origin_states(struct json_out *out, const struct js_request *request,
                          const struct stream_entry *entry)
{
    struct stream_origin origin;
    if (!begin_origins(out, &entry->config)) {
        return;
    }
    for (struct bytes list = entry->config.origins; stream_origin_next(&list, &origin);) {
        out_origin_state(out, request, entry->id, &origin);
    }
    end_origins(out, &entry->config);
}

/* ---- a stream's mirrors ---------------------------------------------------------------------- */

static void out_alternate(struct json_out *out, const struct js_edge *edge, struct bytes name)
{
    json_out_object(out);
    json_out_field_bytes(out, "name", name);
    json_out_field_str(out, "cluster", node_config(edge->node)->datacenter);
    json_out_object_end(out);
}

void js_out_alternates(struct json_out *out, const struct js_request *request)
{
    struct js_edge *edge = request->edge;
    size_t count = 0;
    if (edge->directory.members <= 1) {
        return;
    }
    LIST_FOREACH_ENTRY (struct js_stream, mirror, &edge->directory.mirrors, in_mirrors) {
        struct stream_origin origin;
        if (count == ALTERNATE_MIRRORS_MAX ||
            !stream_origin_at(mirror->config.origins, 0, &origin) ||
            !bytes_eq(origin.name, request->stream->name)) {
            continue;
        }
        if (count++ == 0) {
            json_out_field_array(out, "alternates");
            out_alternate(out, edge, origin.name);
        }
        out_alternate(out, edge, mirror->name);
    }
    if (count > 0) {
        json_out_array_end(out);
    }
}
