/* Validates stream names, subject lists and configurations, and encodes and decodes configurations.
 *
 * The error messages are those that JetStream clients expect.
 *
 *   configuration:   name blob | subjects blob | extra blob | retention u8 | replicas |
 *                    the limits in config_limits | one bit for each of config_switches |
 *                    with the bit HAS_MARKER_TTL: marker_ttl_ns |
 *                    with the bit HAS_ORIGINS: origins blob, kind u8
 *   directory entry: version u8 = 1 | id | group | version | created | deleting u8 |
 *   configuration */
#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    CONFIG_WEIGHT = 512,
    SUBJECT_WEIGHT = 192,
    ORIGIN_WEIGHT = 512
};

enum {
    HAS_ORIGINS = 1 << 19, /* among the switch bits */
    KIND_SOURCES = 0,
    KIND_MIRROR = 1,
    KIND_MIRROR_DIRECT = 2
};

#include <stddef.h>

#define WINDOW_DEFAULT_NS CLK_S(120)
#define AGE_MIN_NS        CLK_MS(100)

enum {
    SHOWN_MAX = 100 /* maximum bytes of a subject quoted in an error message */
};

bool stream_name_is_valid(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        if (c <= ' ' || c == 0x7f || c == '.' || c == '*' || c == '>' || c == '/' || c == '\\') {
            return false;
        }
    }
    return name.len > 0 && name.len <= STREAM_NAME_MAX;
}

bool stream_filters_next(struct bytes *list, struct bytes *ret_subject)
{
    if (list->len == 0) {
        return false;
    }
    size_t end = bytes_find(*list, ' ');
    *ret_subject = bytes_of(list->data, end);
    *list = bytes_from(*list, end < list->len ? end + 1 : end);
    return true;
}

uint64_t stream_filters_memory_cost(struct bytes list)
{
    uint64_t weight = 0;
    for (struct bytes subject; stream_filters_next(&list, &subject);) {
        weight += SUBJECT_WEIGHT + 2 * subject.len + subject_tree_memory_cost(subject);
    }
    return weight;
}

uint64_t stream_config_memory_cost(const struct stream_config *config)
{
    uint64_t weight = CONFIG_WEIGHT + config->origins.len;
    struct stream_mirror_or_source origin;
    for (struct bytes list = config->origins; stream_origin_next(&list, &origin);) {
        weight += ORIGIN_WEIGHT;
    }
    return weight + config->name.len + config->extra.len +
           stream_filters_memory_cost(config->subjects);
}

bool stream_filters_match(struct bytes filters, struct bytes subject)
{
    struct bytes filter;
    bool matches = filters.len == 0;
    while (!matches && stream_filters_next(&filters, &filter)) {
        matches = subject_matches(filter, subject);
    }
    return matches;
}

bool stream_captures_subject(const struct stream_config *config, struct bytes subject)
{
    return config->subjects.len > 0 && stream_filters_match(config->subjects, subject);
}

struct bytes stream_filter_literal_prefix(struct bytes filter)
{
    struct bytes rest = filter;
    struct bytes token;
    while (subject_next_token(&rest, &token)) {
        if (bytes_eq_str(token, "*") || bytes_eq_str(token, ">")) {
            return bytes_of(filter.data, (size_t)(token.data - filter.data));
        }
    }
    return filter;
}

bool stream_filter_matches_all(const struct stream *stream, struct bytes filter)
{
    struct bytes stem = stream_filter_literal_prefix(filter);
    return filter.len == 0 ||
           (bytes_eq_str(bytes_from(filter, stem.len), ">") &&
            bytes_has_prefix(bytes_of(stream->common, stream->common_len), stem));
}

/* ---- encoding and decoding ------------------------------------------------------------------- */

static const size_t config_limits[] = {
    offsetof(struct stream_config, max_consumers),
    offsetof(struct stream_config, max_messages),
    offsetof(struct stream_config, max_bytes),
    offsetof(struct stream_config, max_age_ns),
    offsetof(struct stream_config, max_per_subject),
    offsetof(struct stream_config, max_message_size),
    offsetof(struct stream_config, duplicate_window_ns),
    offsetof(struct stream_config, first_sequence),
};

static const size_t config_switches[] = {
    offsetof(struct stream_config, in_memory),
    offsetof(struct stream_config, discard_new),
    offsetof(struct stream_config, discard_new_per_subject),
    offsetof(struct stream_config, no_ack),
    offsetof(struct stream_config, sealed),
    offsetof(struct stream_config, deny_delete),
    offsetof(struct stream_config, deny_purge),
    offsetof(struct stream_config, allow_rollup),
    offsetof(struct stream_config, allow_direct),
};

enum {
    LIMIT_COUNT = COUNT_OF(config_limits),
    SWITCH_COUNT = COUNT_OF(config_switches),
    HAS_MARKER_TTL = 1 << 20, /* since feature level 3 */
    ALLOWS_MSG_TTL = 1 << 21  /* since feature level 4 */
};

void stream_config_write(struct writer *w, const struct stream_config *config)
{
    const uint8_t *base = (const uint8_t *)config;
    uint64_t bits = (config->marker_ttl_ns > 0 ? HAS_MARKER_TTL : 0u) |
                    (config->origins.len > 0 ? HAS_ORIGINS : 0u) |
                    (config->allow_msg_ttl ? ALLOWS_MSG_TTL : 0u);
    write_blob(w, config->name);
    write_blob(w, config->subjects);
    write_blob(w, config->extra);
    write_u8(w, (uint8_t)config->retention);
    write_varint(w, config->replicas);
    for (size_t i = 0; i < LIMIT_COUNT; i++) {
        write_varint(w, get_u64(base + config_limits[i]));
    }
    for (size_t i = 0; i < SWITCH_COUNT; i++) {
        bits |= (uint64_t)base[config_switches[i]] << i;
    }
    write_varint(w, bits);
    if (config->marker_ttl_ns > 0) {
        write_varint(w, config->marker_ttl_ns);
    }
    if (config->origins.len > 0) {
        write_blob(w, config->origins);
        write_u8(w, !config->is_mirror      ? KIND_SOURCES
                    : config->mirror_direct ? KIND_MIRROR_DIRECT
                                            : KIND_MIRROR);
    }
}

static void read_mirror_and_sources(struct reader *r, struct stream_config *config)
{
    config->origins = read_blob(r, STREAM_ORIGINS_BYTES);
    uint8_t kind = read_u8(r);
    config->is_mirror = kind != KIND_SOURCES;
    config->mirror_direct = kind == KIND_MIRROR_DIRECT;
    if (config->origins.len == 0 || kind > KIND_MIRROR_DIRECT) {
        (void)reader_take(r, SIZE_MAX);
    }
}

struct stream_config stream_config_read(struct reader *r)
{
    struct stream_config config = {.name = read_blob(r, STREAM_NAME_MAX)};
    uint8_t *base = (uint8_t *)&config;
    config.subjects = read_blob(r, STREAM_SUBJECTS_BYTES);
    config.extra = read_blob(r, STREAM_EXTRA_MAX);
    uint8_t retention = read_u8(r);
    config.replicas = (uint32_t)min_u64(read_varint(r), UINT32_MAX);
    for (size_t i = 0; i < LIMIT_COUNT; i++) {
        put_u64(base + config_limits[i], read_varint(r));
    }
    uint64_t bits = read_varint(r);
    config.marker_ttl_ns = (bits & HAS_MARKER_TTL) != 0 ? read_varint(r) : 0;
    config.allow_msg_ttl = (bits & ALLOWS_MSG_TTL) != 0;
    bits &= ~(uint64_t)(HAS_MARKER_TTL | ALLOWS_MSG_TTL);
    for (size_t i = 0; i < SWITCH_COUNT; i++) {
        base[config_switches[i]] = (uint8_t)(bits >> i & 1);
    }
    if ((bits & HAS_ORIGINS) != 0) {
        read_mirror_and_sources(r, &config);
        bits -= HAS_ORIGINS;
    }
    if (retention > STREAM_WORK_QUEUE || bits >> SWITCH_COUNT != 0) {
        (void)reader_take(r, SIZE_MAX);
    } else {
        config.retention = (enum stream_retention)retention;
    }
    return config;
}

void stream_dir_entry_write(struct writer *w, const struct stream_dir_entry *entry)
{
    write_u8(w, STREAM_ROW_VERSION);
    write_varint(w, entry->id);
    write_u32(w, entry->group);
    write_varint(w, entry->version);
    write_varint(w, entry->created_ms);
    write_u8(w, entry->deleting ? 1 : 0);
    stream_config_write(w, &entry->config);
}

bool stream_dir_entry_decode(struct bytes from, struct stream_dir_entry *ret_entry)
{
    struct reader r = reader_of(from);
    uint8_t version = read_u8(&r);
    struct stream_dir_entry entry = {.id = read_varint(&r)};
    entry.group = read_u32(&r);
    entry.version = read_varint(&r);
    entry.created_ms = read_varint(&r);
    entry.deleting = read_u8(&r) != 0;
    entry.config = stream_config_read(&r);
    if (version != STREAM_ROW_VERSION || !apply_body_whole(&r) || entry.id == 0 ||
        entry.id > STREAM_SEQUENCE_MAX || entry.config.name.len == 0 ||
        entry.config.first_sequence > STREAM_SEQUENCE_MAX) {
        return false;
    }
    *ret_entry = entry;
    return true;
}

/* ---- validation ------------------------------------------------------------------------------ */

static const char *validate_name_and_limits(const struct stream_config *config)
{
    if (!stream_name_is_valid(config->name)) {
        return "stream name is required and can not contain '.', '*', '>'";
    }
    if (config->replicas > STREAM_REPLICAS_MAX) {
        return "maximum replicas is 5";
    }
    if (config->max_age_ns > 0 && config->max_age_ns < AGE_MIN_NS) {
        return "max age needs to be >= 100ms";
    }
    if (config->max_age_ns > 0 && config->duplicate_window_ns > config->max_age_ns) {
        return "duplicates window can not be larger then max age";
    }
    if (config->marker_ttl_ns > 0 && config->marker_ttl_ns < CLK_S(1)) {
        return "subject delete marker TTL must be at least 1 second";
    }
    if (config->is_mirror && config->marker_ttl_ns > 0) {
        return "subject delete markers forbidden on mirrors";
    }
    if (config->deny_purge && config->allow_rollup) {
        return "roll-ups require the purge permission";
    }
    if (config->discard_new_per_subject && !config->discard_new) {
        return "discard new per subject requires discard new policy to be set";
    }
    if (config->discard_new_per_subject && config->max_per_subject == 0) {
        return "discard new per subject requires max msgs per subject > 0";
    }
    return config->first_sequence > STREAM_SEQUENCE_MAX ? "first sequence is too high" : NULL;
}

static const char *check_config_subjects(struct bytes subjects)
{
    struct bytes subject;
    for (size_t count = 1; stream_filters_next(&subjects, &subject); count++) {
        if (count > STREAM_SUBJECTS_MAX) {
            return "a stream can have at most 1024 subjects";
        }
        if (subject.len > STREAM_SUBJECT_MAX || !subject_is_filter(subject)) {
            return "invalid subject";
        }
        if (subject_is_subset(subject, BYTES_LITERAL("$JS.API.>"))) {
            return "subjects overlap with jetstream api";
        }
    }
    return NULL;
}

static enum err describe_subject_overlap(struct bytes subjects, struct buf *why)
{
    struct bytes one;
    struct bytes other;
    while (stream_filters_next(&subjects, &one)) {
        for (struct bytes rest = subjects; stream_filters_next(&rest, &other);) {
            if (bytes_eq(one, other)) {
                return buf_append(why, BYTES_LITERAL("duplicate subjects detected"));
            }
            if (subject_overlaps(one, other)) {
                one.len = min_u64(one.len, SHOWN_MAX);
                other.len = min_u64(other.len, SHOWN_MAX);
                return buf_printf(why, "subject \"%.*s\" overlaps with \"%.*s\"", BYTES_PRINT(one),
                                  BYTES_PRINT(other));
            }
        }
    }
    return ERR_OK;
}

bool stream_config_normalize_and_validate(struct stream_config *config, struct buf *why)
{
    if (config->subjects.len == 0 && config->origins.len == 0) {
        config->subjects = config->name;
    }
    config->replicas = config->replicas > 0 ? config->replicas : 1;
    if (config->duplicate_window_ns == 0) {
        config->duplicate_window_ns = config->max_age_ns > 0
                                          ? min_u64(config->max_age_ns, WINDOW_DEFAULT_NS)
                                          : WINDOW_DEFAULT_NS;
    }
    if (config->marker_ttl_ns > 0 && !config->allow_rollup) {
        /* A marker is a rollup, so nats-server adjusts these two settings. */
        config->allow_rollup = true;
        config->deny_purge = false;
    }
    const char *fault = validate_name_and_limits(config);
    fault = fault != NULL ? fault : check_config_subjects(config->subjects);
    buf_clear(why);
    /* Every error message fits in STREAM_TEXT_MAX bytes. */
    CHECK_OK(fault != NULL ? buf_append(why, bytes_of_str(fault))
                           : describe_subject_overlap(config->subjects, why));
    return why->len == 0;
}

const char *stream_config_update_error(const struct stream_config *old,
                                       const struct stream_config *config)
{
    if (config->max_consumers != old->max_consumers && !config->is_level_4) {
        return "stream configuration update can not change MaxConsumers";
    }
    if (config->in_memory != old->in_memory) {
        return "stream configuration update can not change storage type";
    }
    if (config->retention != old->retention && !config->is_level_4) {
        return "stream configuration update can not change retention policy";
    }
    if ((config->retention == STREAM_WORK_QUEUE) != (old->retention == STREAM_WORK_QUEUE)) {
        return "stream configuration update can not change retention policy to/from workqueue";
    }
    if (old->sealed && !config->sealed) {
        return "stream configuration update can not unseal a sealed stream";
    }
    if (old->deny_delete && !config->deny_delete) {
        return "stream configuration update can not cancel deny message deletes";
    }
    if (old->deny_purge && !config->deny_purge) {
        return "stream configuration update can not cancel deny purge";
    }
    if (old->allow_msg_ttl && !stream_allows_msg_ttl(config)) {
        return "message TTL status can not be disabled";
    }
    bool limited = config->max_messages != old->max_messages ||
                   config->max_bytes != old->max_bytes ||
                   config->max_per_subject != old->max_per_subject;
    return old->sealed && limited
               ? "stream configuration update can not change a sealed stream's limits"
               : NULL;
}
