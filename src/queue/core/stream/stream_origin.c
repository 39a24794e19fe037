/* Encodes and validates the origins in a stream's configuration. The errors are nats-server's. */
#include "stream/stream_origin.h"

#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    E_MIRROR_SIZE = 10030,
    E_MIRROR_SOURCES = 10031,
    E_MIRROR_SUBJECTS = 10034,
    E_SOURCE_SIZE = 10046,
    E_MIRROR_UPDATE = 10055,
    E_SOURCE_TWICE = 10140,
    E_SOURCE_NAME = 10141,
    E_MIRROR_NAME = 10142,
    E_MIRROR_FIRST = 10143
};

/* The most origins that the search for a cycle visits. */
enum {
    CHAIN_LOOKUPS = 8192
};

void stream_origin_write(struct writer *w, const struct stream_mirror_or_source *origin)
{
    write_blob(w, origin->name);
    write_blob(w, origin->filter);
    write_blob(w, origin->destinations);
    write_varint(w, origin->start_sequence);
    write_varint(w, origin->start_time_ns);
}

bool stream_origin_next(struct bytes *list, struct stream_mirror_or_source *ret_origin)
{
    struct reader r = reader_of(*list);
    struct stream_mirror_or_source origin = {.name = read_blob(&r, STREAM_NAME_MAX)};
    origin.filter = read_blob(&r, STREAM_ORIGIN_FILTER_MAX);
    origin.destinations = read_blob(&r, STREAM_ORIGIN_DESTINATIONS_MAX);
    origin.start_sequence = read_varint(&r);
    origin.start_time_ns = read_varint(&r);
    if (!reader_ok(&r)) {
        return false;
    }
    *list = bytes_from(*list, list->len - reader_left(&r));
    *ret_origin = origin;
    return true;
}

bool stream_origin_at_index(struct bytes list, uint64_t index,
                            struct stream_mirror_or_source *ret_origin)
{
    for (uint64_t i = 0; stream_origin_next(&list, ret_origin); i++) {
        if (i == index) {
            return true;
        }
    }
    return false;
}

bool stream_origins_contain(struct bytes list, const struct stream_mirror_or_source *wanted)
{
    for (struct stream_mirror_or_source origin; stream_origin_next(&list, &origin);) {
        if (bytes_eq(origin.name, wanted->name) && bytes_eq(origin.filter, wanted->filter) &&
            bytes_eq(origin.destinations, wanted->destinations)) {
            return true;
        }
    }
    return false;
}

/* ---- validation (a passing check leaves the result unchanged) -------------------------------- */

static enum err validate_mirror(const struct stream_config *config, struct stream_op_result *result)
{
    struct stream_mirror_or_source second;
    if (config->first_sequence > 0) {
        return stream_reject(result, 400, E_MIRROR_FIRST,
                             "stream mirrors can not have first sequence configured");
    }
    if (config->subjects.len > 0) {
        return stream_reject(result, 400, E_MIRROR_SUBJECTS,
                             "stream mirrors can not contain subjects");
    }
    return stream_origin_at_index(config->origins, 1, &second)
               ? stream_reject(result, 400, E_MIRROR_SOURCES,
                               "stream mirrors can not also contain other sources")
               : ERR_OK;
}

static bool has_valid_filters(const struct stream_mirror_or_source *origin)
{
    if (origin->destinations.len == 0) {
        return origin->filter.len == 0 || subject_is_filter(origin->filter);
    }
    struct bytes filter;
    for (struct bytes list = origin->filter; stream_filters_next(&list, &filter);) {
        if (!subject_is_filter(filter)) {
            return false;
        }
    }
    return true;
}

/* Checks one origin, which does not have to exist yet. */
static enum err validate_origin(struct table_txn *txn, const struct stream_config *config,
                                const struct stream_mirror_or_source *origin,
                                struct stream_op_result *result)
{
    struct stream_dir_entry entry;
    if (!stream_name_is_valid(origin->name)) {
        return config->is_mirror
                   ? stream_reject(result, 400, E_MIRROR_NAME, "mirrored stream name is invalid")
                   : stream_reject(result, 400, E_SOURCE_NAME, "sourced stream name is invalid");
    }
    if (!has_valid_filters(origin)) {
        return stream_reject(result, 500, STREAM_E_CONFIG,
                             "the filter_subject of a mirror or source is not a valid subject");
    }
    enum err err = stream_directory_get(txn, origin->name, &entry);
    if (err != ERR_OK || entry.deleting) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    if (entry.config.retention != STREAM_LIMITS && !config->is_level_4) {
        return stream_reject(result, 500, STREAM_E_CONFIG, STREAM_ORIGIN_NEEDS_LIMITS);
    }
    if (config->max_message_size == 0 ||
        config->max_message_size >= entry.config.max_message_size) {
        return ERR_OK;
    }
    return config->is_mirror ? stream_reject(result, 400, E_MIRROR_SIZE,
                                             "stream mirror must have max message size >= source")
                             : stream_reject(result, 400, E_SOURCE_SIZE,
                                             "stream source must have max message size >= target");
}

/* Searches depth first for a chain of origins that leads back to the configured stream. */
static enum err check_origin_cycles(struct table_txn *txn, const struct stream_config *config,
                                    struct stream_op_result *result)
{
    struct bytes lists[STREAM_CHAIN_MAX + 1] = {config->origins};
    uint32_t lookups = 0;
    for (size_t depth = 1; depth > 0;) {
        struct stream_mirror_or_source origin;
        struct stream_dir_entry entry;
        if (!stream_origin_next(&lists[depth - 1], &origin)) {
            depth--;
            continue;
        }
        if (bytes_eq(origin.name, config->name)) {
            return stream_reject(result, 500, STREAM_E_CONFIG, "detected cycle");
        }
        if (depth > STREAM_CHAIN_MAX || ++lookups > CHAIN_LOOKUPS) {
            return stream_reject(result, 500, STREAM_E_CONFIG,
                                 "the chains of mirrors and sources are too long or too many");
        }
        enum err err = stream_directory_get(txn, origin.name, &entry);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_OK && !entry.deleting) {
            lists[depth++] = entry.config.origins;
        }
    }
    return ERR_OK;
}

enum err stream_origins_validate(struct table_txn *txn, const struct stream_config *old,
                                 const struct stream_config *config,
                                 struct stream_op_result *result)
{
    if (old != NULL && (old->is_mirror != config->is_mirror ||
                        (old->is_mirror && !bytes_eq(old->origins, config->origins)))) {
        return stream_reject(result, 400, E_MIRROR_UPDATE,
                             "stream mirror configuration can not be updated");
    }
    if (config->is_mirror) {
        TRY(validate_mirror(config, result));
    }
    struct bytes list = config->origins;
    struct stream_mirror_or_source origin;
    for (size_t i = 0;
         result->error == 0 && i < STREAM_ORIGINS_MAX && stream_origin_next(&list, &origin); i++) {
        if (stream_origins_contain(list, &origin)) {
            return stream_reject(result, 400, E_SOURCE_TWICE,
                                 "duplicate source configuration detected");
        }
        TRY(validate_origin(txn, config, &origin, result));
    }
    if (result->error != 0) {
        return ERR_OK;
    }
    return list.len > 0 ? stream_reject(result, 500, STREAM_E_CONFIG,
                                        "a stream can have at most 256 sources")
                        : check_origin_cycles(txn, config, result);
}
