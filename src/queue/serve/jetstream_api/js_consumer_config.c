/* Parses, validates and writes the JSON form of a JetStream consumer configuration, and fills in
 * its defaults. */
#include "jetstream_api/js_consumer.h"

#include "jetstream_delivery/deliver.h"
#include "jetstream_runtime/js_edge.h"
#include "json_in/json_member.h"
#include "subject/subject.h"
#include "text/text.h"

#include <inttypes.h>
#include <stddef.h>

#define ACK_WAIT_NS       CLK_S(30)
#define EPHEMERAL_IDLE_NS CLK_S(5)
#define PIN_TIMEOUT_NS    CLK_S(120)
#define AT(field)         offsetof(struct consumer_config, field)

enum {
    MAX_WAITING = 512,
    MAX_ACK_PENDING = 1000,
    /* Limit (bytes): The description of a consumer, as in nats-server. */
    CONSUMER_DESCRIPTION_MAX = 4096,
    /* Limit (bytes): All filter subjects of a consumer, with one byte between them. */
    CONSUMER_FILTERS_BYTES_MAX = 64 * 1024,
    /* Limit (bytes): All priority groups of a consumer, with one byte between them. */
    CONSUMER_GROUPS_BYTES_MAX = 4096,
    KEY_TOKEN_MAX = 63
};

/* The fields that are read and written without conversion. Zero and empty values are omitted from
 * responses. */
static const struct consumer_config_field {
    const char *key;

    enum {
        CONFIG_FIELD_TEXT,
        CONFIG_FIELD_FLAG,
        CONFIG_FIELD_NUMBER
    } kind;

    size_t at;
} config_fields[] = {
    {"description", CONFIG_FIELD_TEXT, AT(description)},
    {"opt_start_seq", CONFIG_FIELD_NUMBER, AT(start_seq)},
    {"ack_wait", CONFIG_FIELD_NUMBER, AT(ack_wait_ns)},
    {"rate_limit_bps", CONFIG_FIELD_NUMBER, AT(rate_limit_bps)},
    {"sample_freq", CONFIG_FIELD_TEXT, AT(sample)},
    {"max_waiting", CONFIG_FIELD_NUMBER, AT(max_waiting)},
    {"idle_heartbeat", CONFIG_FIELD_NUMBER, AT(heartbeat_ns)},
    {"flow_control", CONFIG_FIELD_FLAG, AT(flow_control)},
    {"headers_only", CONFIG_FIELD_FLAG, AT(headers_only)},
    {"max_batch", CONFIG_FIELD_NUMBER, AT(max_batch)},
    {"max_expires", CONFIG_FIELD_NUMBER, AT(max_expires_ns)},
    {"max_bytes", CONFIG_FIELD_NUMBER, AT(max_bytes)},
    {"deliver_subject", CONFIG_FIELD_TEXT, AT(deliver_subject)},
    {"deliver_group", CONFIG_FIELD_TEXT, AT(deliver_group)},
    {"inactive_threshold", CONFIG_FIELD_NUMBER, AT(inactive_ns)},
    {"mem_storage", CONFIG_FIELD_FLAG, AT(mem_storage)},
};

/* JSON names of the policies, in the order of their enum values. */
static const char *const start_names[] = {
    "all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject", NULL};
static const char *const acks_names[] = {"none", "all", "explicit", NULL};
static const char *const replay_names[] = {"instant", "original", NULL};
static const char *const priority_names[] = {"none", "overflow", "pinned_client", NULL};

/* ---- reading --------------------------------------------------------------------------------- */

struct config_reader {
    json_t *object;
    bool ok; /* all fields read so far had the expected type */
};

static struct bytes read_config_string(struct config_reader *source, const char *key)
{
    struct bytes text = {0};
    js_read_string_field(source->object, key, &text, &source->ok);
    return text;
}

/* Reads an integer field. A negative value is kept in two's complement, so that is_below_zero can
 * detect it during validation. */
static uint64_t read_config_number(struct config_reader *source, const char *key)
{
    int64_t number = 0;
    js_read_int_field(source->object, key, &number, &source->ok);
    return (uint64_t)number;
}

static bool is_below_zero(uint64_t number)
{
    return number > INT64_MAX;
}

/* Reads a timestamp field, returning 0 if it is absent. No message predates 1970, so all earlier
 * times are equivalent and become 1. */
static uint64_t read_config_time(struct config_reader *source, const char *key)
{
    uint64_t time_ns = 0;
    js_read_time_field(source->object, key, &time_ns, &source->ok);
    return time_ns;
}

uint64_t js_read_pause_until(const json_t *object, bool *ok)
{
    struct bytes text = {0};
    uint64_t time_ns = 0;
    js_read_string_field(object, "pause_until", &text, ok);
    if (text.len == 0 || js_is_zero_time(text)) {
        return 0;
    }
    const enum err err = text_parse_utc_ns(text, &time_ns);
    *ok = *ok && (err == ERR_OK || err == ERR_TOO_LARGE);
    return err == ERR_OK ? min_u64(time_ns, INT64_MAX) : INT64_MAX;
}

static void read_scalar_config_fields(struct config_reader *source,
                                      struct js_consumer_config *draft)
{
    struct consumer_config *config = &draft->config;
    for (size_t i = 0; i < COUNT_OF(config_fields); i++) {
        const struct consumer_config_field *field = &config_fields[i];
        void *at = (char *)config + field->at;
        if (field->kind == CONFIG_FIELD_TEXT) {
            *(struct bytes *)at = read_config_string(source, field->key);
        } else if (field->kind == CONFIG_FIELD_FLAG) {
            js_read_bool_field(source->object, field->key, at, &source->ok);
        } else {
            *(uint64_t *)at = read_config_number(source, field->key);
        }
    }
    draft->durable_name = read_config_string(source, "durable_name");
    config->name = read_config_string(source, "name");
    config->is_durable = draft->durable_name.len > 0;
    config->start = (enum consumer_deliver_policy)js_read_enum_field(
        source->object, "deliver_policy", start_names, &source->ok);
    config->acks = (enum consumer_ack_policy)js_read_enum_field(source->object, "ack_policy",
                                                                acks_names, &source->ok);
    config->replay_original =
        js_read_enum_field(source->object, "replay_policy", replay_names, &source->ok) != 0;
    config->start_time_ns = read_config_time(source, "opt_start_time");
    draft->pause_until_ns = js_read_pause_until(source->object, &source->ok);
    config->max_deliver = read_config_number(source, "max_deliver");
    config->max_ack_pending = read_config_number(source, "max_ack_pending");
    config->replicas = read_config_number(source, "num_replicas");
    source->ok &= !is_below_zero(config->start_seq) && !is_below_zero(config->rate_limit_bps);
}

/* Rejects the request and returns false. The functions below also return false after rejecting the
 * request. */
static bool reject_consumer_config(const struct js_request *request, enum js_error error,
                                   const char *text)
{
    if (text == NULL) {
        js_reject(request, error, NULL);
    } else {
        js_reject(request, error, "%s", text);
    }
    return false;
}

static bool read_backoff(const struct js_request *request, const json_t *list,
                         struct consumer_config *config)
{
    if (json_array_size(list) > CONSUMER_BACKOFF_MAX) {
        js_reject(request, JS_ERR_CONSUMER_CREATE, "backoff has more than %d values",
                  CONSUMER_BACKOFF_MAX);
        return false;
    }
    JSON_IN_FOREACH (step, list) {
        if (!json_is_integer(step) || json_integer_value(step) < 0) {
            return reject_consumer_config(request, JS_ERR_INVALID_JSON, NULL);
        }
        config->backoff_ns[config->backoff_count++] = (uint64_t)json_integer_value(step);
    }
    return true;
}

static bool overlaps_any_subject(struct bytes list, struct bytes filter)
{
    struct bytes other;
    while (stream_filters_next(&list, &other)) {
        if (subject_overlaps(other, filter)) {
            return true;
        }
    }
    return false;
}

static bool add_filter_subject(const struct js_request *request, struct js_consumer_config *draft,
                               struct bytes filter)
{
    if (filter.len == 0) {
        return reject_consumer_config(request, JS_ERR_FILTER_EMPTY, NULL);
    }
    /* Since NATS 2.10 a filter need not match the stream's subjects, which may change or be
     * transformed. */
    if (!subject_is_filter(filter)) {
        return reject_consumer_config(request, JS_ERR_STREAM_CONFIG, "invalid subject");
    }
    struct bytes rest = buf_bytes(&draft->filters);
    struct bytes other;
    while (stream_filters_next(&rest, &other)) {
        if (subject_is_subset(filter, other) || subject_is_subset(other, filter)) {
            return reject_consumer_config(request, JS_ERR_FILTERS_OVERLAP, NULL);
        }
    }
    struct writer w = writer_of(&draft->filters);
    write_raw(&w, bytes_of(" ", draft->filters.len > 0));
    write_raw(&w, filter);
    draft->config.filters = buf_bytes(&draft->filters);
    return w.err == ERR_OK ||
           reject_consumer_config(request, JS_ERR_CONSUMER_CREATE, "filter subjects exceed 64 KiB");
}

static bool read_filters(const struct js_request *request, struct js_consumer_config *draft,
                         struct bytes one, const json_t *list)
{
    size_t count = json_array_size(list);
    draft->config.has_filter_list = count > 0;
    if (one.len > 0) {
        return count > 0 ? reject_consumer_config(request, JS_ERR_FILTERS_TWICE, NULL)
                         : add_filter_subject(request, draft, one);
    }
    if (count > CONSUMER_FILTERS_MAX) {
        js_reject(request, JS_ERR_CONSUMER_CREATE, "more than %d filter subjects",
                  CONSUMER_FILTERS_MAX);
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (!add_filter_subject(request, draft, json_in_text(json_array_get(list, i)))) {
            return false;
        }
    }
    return true;
}

/* Parses the key_shared value into a bit mask of subject tokens. Returns 0 unless `text` is
 * "subject" or a comma-separated list of token numbers. */
static uint64_t parse_key_shared_token_mask(struct bytes text)
{
    if (bytes_eq_str(text, "subject")) {
        return UINT64_MAX;
    }
    uint64_t tokens = 0;
    for (;;) {
        size_t len = bytes_find(text, ',');
        uint64_t number = 0;
        if (text_parse_u64(bytes_of(text.data, len), &number) != ERR_OK || number == 0 ||
            number > KEY_TOKEN_MAX) {
            return 0;
        }
        tokens |= UINT64_C(1) << (number - 1);
        if (len == text.len) {
            return tokens;
        }
        text = bytes_from(text, len + 1);
    }
}

/* Reads Flotilla's extensions (dead letters, key_shared) from the consumer's metadata. Returns NULL
 * on success, or an error text. */
static const char *read_metadata_extensions(const json_t *metadata,
                                            const struct js_cached_stream *stream,
                                            struct consumer_config *config)
{
    struct bytes dead = json_member_text(metadata, "dead_letter");
    struct bytes keys = json_member_text(metadata, "key_shared");
    config->dead_subject = json_member_text(metadata, "dead_letter_subject");
    config->key_tokens = keys.len > 0 ? parse_key_shared_token_mask(keys) : 0;
    config->dead = config->dead_subject.len > 0 ? CONSUMER_DEAD_SUBJECT
                   : bytes_eq_str(dead, "true") ? CONSUMER_DEAD_STREAM
                                                : CONSUMER_DEAD_NONE;
    if (dead.len > 0 && !bytes_eq_str(dead, "true") && !bytes_eq_str(dead, "false")) {
        return "metadata dead_letter must be \"true\" or \"false\"";
    }
    if (config->dead == CONSUMER_DEAD_STREAM &&
        stream->name.len + strlen("-dead") > STREAM_NAME_MAX) {
        return "the stream's name is too long for dead_letter: use dead_letter_subject";
    }
    if (config->dead == CONSUMER_DEAD_SUBJECT) {
        struct bytes to = config->dead_subject;
        if (!subject_is_literal(to) || to.len > STREAM_SUBJECT_MAX) {
            return "metadata dead_letter_subject must be a subject without wildcards";
        }
        if (overlaps_any_subject(stream->config.subjects, to) &&
            stream_filters_match(config->filters, to)) {
            return "metadata dead_letter_subject forms a cycle";
        }
    }
    if (keys.len > 0 && config->key_tokens == 0) {
        return "metadata key_shared must be \"subject\" or subject token positions up to 63, such "
               "as \"2,3\"";
    }
    bool needs_acks = config->dead != CONSUMER_DEAD_NONE || keys.len > 0;
    return needs_acks && config->acks != CONSUMER_ACKS_EXPLICIT
               ? "dead letters and key_shared require ack policy explicit"
               : NULL;
}

static bool read_consumer_metadata(const struct js_request *request,
                                   struct js_consumer_config *draft, const json_t *metadata)
{
    if (!js_metadata_write(metadata, &draft->metadata)) {
        return reject_consumer_config(request, JS_ERR_METADATA_TOO_LARGE, NULL);
    }
    draft->config.metadata = buf_bytes(&draft->metadata);
    const char *error_text = read_metadata_extensions(metadata, request->stream, &draft->config);
    return error_text == NULL ||
           reject_consumer_config(request, JS_ERR_CONSUMER_CREATE, error_text);
}

static bool check_options_supported(const struct js_request *request, json_t *config)
{
    return js_is_default_value(json_object_get(config, "direct")) ||
           reject_consumer_config(request, JS_ERR_CONSUMER_CREATE,
                                  "direct is not supported by this server");
}

static bool is_valid_group_name(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        const bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!is_letter && (c == '\0' || strchr("0123456789-_/=", c) == NULL)) {
            return false;
        }
    }
    return name.len <= PRIORITY_GROUP_MAX;
}

static bool read_priority_groups(const struct js_request *request, struct js_consumer_config *draft,
                                 const json_t *list)
{
    struct writer w = writer_of(&draft->priority_groups);
    JSON_IN_FOREACH (group, list) {
        const struct bytes name = json_in_text(group);
        if (name.len == 0 || !is_valid_group_name(name)) {
            return reject_consumer_config(
                request, name.len == 0 ? JS_ERR_EMPTY_GROUP : JS_ERR_BAD_GROUP, NULL);
        }
        write_raw(&w, bytes_of(" ", draft->priority_groups.len > 0));
        write_raw(&w, name);
    }
    draft->config.priority_groups = buf_bytes(&draft->priority_groups);
    return w.err == ERR_OK ||
           reject_consumer_config(request, JS_ERR_CONSUMER_CREATE, "priority groups exceed 4 KiB");
}

static bool read_priority(const struct js_request *request, struct js_consumer_config *draft,
                          json_t *object)
{
    struct consumer_config *config = &draft->config;
    bool ok = true;
    const json_t *groups = js_read_typed_field(object, "priority_groups", JSON_ARRAY, &ok);
    js_read_uint_field(object, "priority_timeout", &config->priority_timeout_ns, &ok);
    if (!ok) {
        return reject_consumer_config(request, JS_ERR_INVALID_JSON, NULL);
    }
    if (!js_is_default_value(json_object_get(object, "priority_policy"))) {
        config->priority = (enum consumer_priority_policy)js_read_enum_field(
            object, "priority_policy", priority_names, &ok);
    }
    if (!ok || (config->priority == CONSUMER_PRIORITY_NONE && json_array_size(groups) > 0)) {
        return reject_consumer_config(request, JS_ERR_CONSUMER_CREATE,
                                      "priority_policy must be overflow or pinned_client");
    }
    if (config->priority == CONSUMER_PRIORITY_NONE) {
        return true;
    }
    if (config->deliver_subject.len > 0 || json_array_size(groups) == 0) {
        return reject_consumer_config(request,
                                      config->deliver_subject.len > 0 ? JS_ERR_PUSH_WITH_GROUPS
                                                                      : JS_ERR_POLICY_WITHOUT_GROUP,
                                      NULL);
    }
    if (config->priority == CONSUMER_PRIORITY_PINNED && config->priority_timeout_ns == 0) {
        config->priority_timeout_ns = PIN_TIMEOUT_NS;
    }
    return read_priority_groups(request, draft, groups);
}

/* ---- validation (each function returns the error, or 0) -------------------------------------- */

static enum js_error validate_push_config(const struct consumer_config *config,
                                          const struct js_cached_stream *stream)
{
    struct bytes to = config->deliver_subject;
    if (!subject_is_filter(to) || to.len > STREAM_SUBJECT_MAX) {
        return JS_ERR_DELIVER_INVALID;
    }
    if (!subject_is_literal(to)) {
        return JS_ERR_DELIVER_WILDCARDS;
    }
    if (overlaps_any_subject(stream->config.subjects, to)) {
        return JS_ERR_DELIVER_CYCLE;
    }
    if (config->max_waiting != 0) {
        return JS_ERR_PUSH_MAX_WAITING;
    }
    if (config->acks == CONSUMER_ACKS_NONE && (int64_t)config->max_ack_pending > 0) {
        return JS_ERR_PENDING_NEEDS_ACKS;
    }
    if (config->heartbeat_ns != 0 && (int64_t)config->heartbeat_ns < (int64_t)CLK_MS(100)) {
        return JS_ERR_SMALL_HEARTBEAT;
    }
    return config->flow_control && config->heartbeat_ns == 0 ? JS_ERR_FLOW_NEEDS_HEARTBEAT : 0;
}

static enum js_error validate_pull_config(const struct consumer_config *config)
{
    if (config->rate_limit_bps != 0) {
        return JS_ERR_PULL_RATE_LIMIT;
    }
    if (is_below_zero(config->max_waiting)) {
        return JS_ERR_MAX_WAITING_NEGATIVE;
    }
    if (config->heartbeat_ns != 0) {
        return JS_ERR_HEARTBEAT_NEEDS_PUSH;
    }
    if (config->flow_control) {
        return JS_ERR_FLOW_NEEDS_PUSH;
    }
    if (is_below_zero(config->max_batch)) {
        return JS_ERR_MAX_BATCH_NEGATIVE;
    }
    bool is_short =
        config->max_expires_ns != 0 && (int64_t)config->max_expires_ns < (int64_t)CLK_MS(1);
    return is_short ? JS_ERR_MAX_EXPIRES_SMALL : 0;
}

static enum js_error validate_consumer_config(const struct js_request *request,
                                              const struct consumer_config *config)
{
    const struct stream_config *stream = &request->stream->config;
    if (is_below_zero(config->replicas)) {
        return JS_ERR_NEGATIVE_REPLICAS;
    }
    if (config->replicas > 1 && request->edge->directory.members <= 1) {
        return JS_ERR_NOT_CLUSTERED;
    }
    if (config->replicas > stream->replicas) {
        return JS_ERR_REPLICAS_EXCEED;
    }
    if ((int64_t)config->max_deliver > 0 && config->max_deliver < config->backoff_count) {
        return JS_ERR_BACKOFF_TOO_LONG;
    }
    if (config->description.len > CONSUMER_DESCRIPTION_MAX) {
        return JS_ERR_DESCRIPTION_TOO_LONG;
    }
    return config->deliver_subject.len > 0 ? validate_push_config(config, request->stream)
                                           : validate_pull_config(config);
}

static bool check_deliver_policy(const struct js_request *request,
                                 const struct consumer_config *config)
{
    static const char *const policies[] = {
        "all", "last", "new", "by start sequence", "by start time", "last per subject"};
    bool by_seq = config->start == CONSUMER_START_SEQUENCE;
    bool by_time = config->start == CONSUMER_START_TIME;
    const char *error_text = NULL;
    if (by_time && config->start_time_ns == 0) {
        error_text = "start time is not set";
    } else if (by_seq && config->start_seq == 0) {
        error_text = "start sequence is not set";
    } else if (!by_seq && config->start_seq != 0) {
        error_text = by_time ? "start start sequence is also set" : "start sequence is also set";
    } else if (!by_time && config->start_time_ns != 0) {
        error_text = "start time is also set";
    } else if (config->start == CONSUMER_START_LAST_PER_SUBJECT && config->filters.len == 0) {
        error_text = "filter subject is not set";
    }
    if (error_text != NULL) {
        js_reject(request, JS_ERR_INVALID_POLICY,
                  "consumer delivery policy is deliver %s, but optional %s",
                  policies[config->start], error_text);
    }
    return error_text == NULL;
}

static bool parse_sample_frequency(const struct js_request *request, struct consumer_config *config)
{
    struct bytes number = config->sample;
    number.len -= number.len > 0 && number.data[number.len - 1] == '%';
    if (config->sample.len == 0 || text_parse_u64(number, &config->sample_percent) == ERR_OK) {
        return true;
    }
    js_reject(request, JS_ERR_INVALID_SAMPLING,
              "failed to parse consumer sampling configuration: strconv.Atoi: parsing \"%.*s\": "
              "invalid syntax",
              BYTES_PRINT(number));
    return false;
}

static bool check_stream_consumer_limits(const struct js_request *request,
                                         const struct consumer_config *config)
{
    const struct js_frontend_only_stream_config *most = &request->stream->extra;
    if (most->max_ack_pending > 0 && config->max_ack_pending > most->max_ack_pending) {
        js_reject(request, JS_ERR_PENDING_EXCEEDS,
                  "consumer max ack pending exceeds system limit of %" PRIu64,
                  most->max_ack_pending);
        return false;
    }
    if (most->inactive_ns > 0 && config->inactive_ns > most->inactive_ns) {
        char limit[TEXT_DURATION_MAX];
        text_duration(most->inactive_ns / CLK_MS(1), limit);
        js_reject(request, JS_ERR_INACTIVE_EXCEEDS,
                  "consumer inactive threshold exceeds system limit of %s", limit);
        return false;
    }
    return true;
}

static void fill_in_defaults(struct consumer_config *config,
                             const struct js_frontend_only_stream_config *stream)
{
    bool has_acks = config->acks != CONSUMER_ACKS_NONE;
    /* A push consumer without acks must not have max_ack_pending (see validate_push_config). */
    if (config->max_ack_pending == 0 && (has_acks || config->deliver_subject.len == 0)) {
        config->max_ack_pending = stream->max_ack_pending;
    }
    if (config->max_ack_pending == 0 && has_acks) {
        config->max_ack_pending = MAX_ACK_PENDING;
    }
    uint64_t *const limits[] = {&config->max_deliver,   &config->max_ack_pending,
                                &config->ack_wait_ns,   &config->inactive_ns,
                                &config->max_bytes,     &config->max_batch,
                                &config->max_expires_ns};
    for (size_t i = 0; i < COUNT_OF(limits); i++) {
        *limits[i] = is_below_zero(*limits[i]) ? 0 : *limits[i];
    }
    if (config->backoff_count > 0) {
        config->ack_wait_ns = config->backoff_ns[0];
    } else if (has_acks && config->ack_wait_ns == 0) {
        config->ack_wait_ns = ACK_WAIT_NS;
    }
    if (config->deliver_subject.len == 0 && config->max_waiting == 0) {
        config->max_waiting = MAX_WAITING;
    }
    if (config->inactive_ns == 0) {
        config->inactive_ns = stream->inactive_ns;
    }
    if (!config->is_durable && config->inactive_ns == 0) {
        config->inactive_ns = EPHEMERAL_IDLE_NS;
    }
}

bool js_consumer_config_read(struct js_consumer_config *draft, const struct js_request *request,
                             json_t *config)
{
    *draft = (struct js_consumer_config){0};
    buf_init(&draft->filters, CONSUMER_FILTERS_BYTES_MAX);
    buf_init(&draft->metadata, JS_METADATA_MAX);
    buf_init(&draft->priority_groups, CONSUMER_GROUPS_BYTES_MAX);
    struct config_reader source = {config, config == NULL || json_is_null(config) ||
                                               json_is_object(config)};
    read_scalar_config_fields(&source, draft);
    struct bytes filter = read_config_string(&source, "filter_subject");
    const json_t *filters = js_read_typed_field(config, "filter_subjects", JSON_ARRAY, &source.ok);
    const json_t *backoff = js_read_typed_field(config, "backoff", JSON_ARRAY, &source.ok);
    const json_t *metadata = js_read_metadata_field(config, &source.ok);
    if (!source.ok) {
        return reject_consumer_config(request, JS_ERR_INVALID_JSON, NULL);
    }
    if (!check_options_supported(request, config) || !read_priority(request, draft, config) ||
        !read_backoff(request, backoff, &draft->config)) {
        return false;
    }
    enum js_error error = validate_consumer_config(request, &draft->config);
    if (error != 0) {
        return reject_consumer_config(request, error, NULL);
    }
    if (!read_filters(request, draft, filter, filters) ||
        !check_deliver_policy(request, &draft->config) ||
        !parse_sample_frequency(request, &draft->config) ||
        !read_consumer_metadata(request, draft, metadata)) {
        return false;
    }
    fill_in_defaults(&draft->config, &request->stream->extra);
    return check_stream_consumer_limits(request, &draft->config);
}

void js_consumer_config_done(struct js_consumer_config *draft)
{
    buf_done(&draft->filters);
    buf_done(&draft->metadata);
    buf_done(&draft->priority_groups);
}

/* ---- writing --------------------------------------------------------------------------------- */

static void out_scalar_config_fields(struct json_out *out, const struct consumer_config *config)
{
    for (size_t i = 0; i < COUNT_OF(config_fields); i++) {
        const struct consumer_config_field *field = &config_fields[i];
        const void *at = (const char *)config + field->at;
        if (field->kind == CONFIG_FIELD_TEXT && ((const struct bytes *)at)->len > 0) {
            json_out_field_bytes(out, field->key, *(const struct bytes *)at);
        } else if (field->kind == CONFIG_FIELD_FLAG && *(const bool *)at) {
            json_out_field_bool(out, field->key, true);
        } else if (field->kind == CONFIG_FIELD_NUMBER && *(const uint64_t *)at != 0) {
            json_out_field_u64(out, field->key, *(const uint64_t *)at);
        }
    }
}

static void out_backoff_and_filters(struct json_out *out, const struct consumer_config *config)
{
    if (config->backoff_count > 0) {
        json_out_field_array(out, "backoff");
        for (uint32_t i = 0; i < config->backoff_count; i++) {
            json_out_u64(out, config->backoff_ns[i]);
        }
        json_out_array_end(out);
    }
    if (config->has_filter_list) {
        struct bytes rest = config->filters;
        struct bytes filter;
        json_out_field_array(out, "filter_subjects");
        while (stream_filters_next(&rest, &filter)) {
            json_out_bytes(out, filter);
        }
        json_out_array_end(out);
    } else if (config->filters.len > 0) {
        json_out_field_bytes(out, "filter_subject", config->filters);
    }
}

static void out_priority(struct json_out *out, const struct consumer_config *config)
{
    struct bytes group;
    if (config->priority == CONSUMER_PRIORITY_NONE) {
        return;
    }
    json_out_field_array(out, "priority_groups");
    for (struct bytes list = config->priority_groups; stream_filters_next(&list, &group);) {
        json_out_bytes(out, group);
    }
    json_out_array_end(out);
    json_out_field_str(out, "priority_policy", priority_names[config->priority]);
    if (config->priority_timeout_ns > 0) {
        json_out_field_u64(out, "priority_timeout", config->priority_timeout_ns);
    }
}

void js_out_consumer_config(struct json_out *out, const struct consumer_config *config,
                            uint64_t pause_until_ns)
{
    json_out_field_object(out, "config");
    if (config->is_durable) {
        json_out_field_bytes(out, "durable_name", config->name);
    }
    if (config->is_named) {
        json_out_field_bytes(out, "name", config->name);
    }
    json_out_field_str(out, "deliver_policy", start_names[config->start]);
    if (config->start_time_ns != 0) {
        js_out_time(out, "opt_start_time", config->start_time_ns);
    }
    json_out_field_str(out, "ack_policy", acks_names[config->acks]);
    json_out_field_i64(out, "max_deliver",
                       config->max_deliver == 0 ? -1 : (int64_t)config->max_deliver);
    out_backoff_and_filters(out, config);
    json_out_field_str(out, "replay_policy", replay_names[config->replay_original]);
    if (config->acks != CONSUMER_ACKS_NONE || config->max_ack_pending != 0) {
        json_out_field_i64(out, "max_ack_pending",
                           config->max_ack_pending == 0 ? -1 : (int64_t)config->max_ack_pending);
    }
    out_scalar_config_fields(out, config);
    out_priority(out, config);
    if (pause_until_ns != 0) {
        js_out_time(out, "pause_until", pause_until_ns);
    }
    json_out_field_u64(out, "num_replicas", config->replicas);
    if (config->metadata.len > 0) {
        json_out_field_raw(out, "metadata", config->metadata);
    }
    json_out_object_end(out);
}
