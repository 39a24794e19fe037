/* Shortens a log line to the limits of a batch, and marks it. */
#include "lines/batch.h"

#include "text/text.h"

enum {
    LENGTHS_BYTES = 6, /* the two lengths of an encoded label, and a prefix for its name */
    VALUE_KEPT_MIN = 256
};

_Static_assert(BATCH_METADATA_MAX *(VALUE_KEPT_MIN + LENGTHS_BYTES) + BATCH_LABELS_BYTES_MAX <=
                   BATCH_METADATA_BYTES_MAX,
               "metadata with the shortest values fits");

/* Returns an upper bound on the encoded size of metadata whose values are cut to `value_max`. */
static size_t metadata_bytes_bound(const struct label *metadata, size_t count, size_t value_max)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += metadata[i].name.len + min_u64(metadata[i].value.len, value_max) + LENGTHS_BYTES;
    }
    return bytes;
}

/* Fills `kept` with the marker and the first entries of `metadata`, and shortens the longest values
 * until the list fits. Returns the number of entries. */
static size_t truncate_metadata(const struct label *metadata, size_t count,
                                struct label kept[BATCH_METADATA_MAX])
{
    kept[0] = (struct label){BATCH_TRUNCATED, BYTES_LITERAL("true")};
    size_t kept_count = 1;
    size_t name_bytes = kept[0].name.len;
    for (size_t i = 0; i < min_u64(count, BATCH_METADATA_MAX - 1); i++) {
        if (name_bytes + metadata[i].name.len < BATCH_LABELS_BYTES_MAX) {
            name_bytes += metadata[i].name.len + 1;
            kept[kept_count++] = metadata[i];
        }
    }
    size_t value_max = BATCH_METADATA_BYTES_MAX;
    while (metadata_bytes_bound(kept, kept_count, value_max) > BATCH_METADATA_BYTES_MAX) {
        value_max -= value_max / 8;
    }
    for (size_t i = 0; i < kept_count; i++) {
        kept[i].value = text_truncate(kept[i].value, value_max);
    }
    return kept_count;
}

void batch_add_truncated_line(struct batch_writer *writer, int64_t time, struct bytes text,
                              const struct label *metadata, size_t count)
{
    struct label kept[BATCH_METADATA_MAX];
    const size_t kept_count = truncate_metadata(metadata, count, kept);
    batch_add_line(writer, time, text_truncate(text, BATCH_TEXT_MAX), kept, kept_count);
}

void batch_add_line_or_truncate(struct batch_writer *writer, int64_t time, struct bytes text,
                                struct label *metadata, size_t count)
{
    if (!batch_add_line_if_it_fits(writer, time, text, metadata, count)) {
        batch_add_truncated_line(writer, time, text, metadata, count);
    }
}
