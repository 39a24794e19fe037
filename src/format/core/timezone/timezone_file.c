/* Extracts the rules of a time zone from a TZif file of version 2 or later (RFC 8536 section 3). */
#include "timezone/timezone.h"

#include <inttypes.h>

/* 2026-01-01. A fixed date keeps the rules independent of when they are extracted. */
#define EXACT_SINCE_S INT64_C(1767225600)

enum {
    TZIF_HEADER_BYTES = 44,
    TZIF_COUNTS_AT = 20,
    TZIF_TYPE_BYTES = 6
};

/* A header and its data block. */
struct tzif_block {
    struct bytes times;   /* when each transition occurs */
    struct bytes indices; /* the local time type after each transition */
    struct bytes types;
};

/* Reads a block whose times have `time_bytes` bytes. A malformed block fails the reader. */
static struct tzif_block read_tzif_block(struct reader *r, size_t time_bytes)
{
    enum {
        IS_UT,
        IS_STD,
        LEAPS,
        TIMES,
        TYPES,
        CHARS,
        COUNTS
    };
    struct tzif_block block;
    size_t counts[COUNTS] = {0};
    const struct bytes header = read_raw(r, TZIF_HEADER_BYTES);
    for (size_t i = 0; i < COUNTS && bytes_has_prefix(header, BYTES_LITERAL("TZif")); i++) {
        counts[i] = get_u32_be(header.data + TZIF_COUNTS_AT + 4 * i);
    }
    bool is_valid = counts[TYPES] > 0 && counts[LEAPS] == 0;
    block.times = read_raw(r, counts[TIMES] * time_bytes);
    block.indices = read_raw(r, counts[TIMES]);
    block.types = read_raw(r, counts[TYPES] * TZIF_TYPE_BYTES);
    for (size_t i = 0; i < block.indices.len; i++) {
        is_valid = is_valid && block.indices.data[i] < counts[TYPES];
    }
    (void)reader_take(r, is_valid ? counts[CHARS] + counts[IS_STD] + counts[IS_UT] : SIZE_MAX);
    return block;
}

/* Returns the period that ends with transition `i`. */
static struct timezone_period period_before_transition(const struct tzif_block *block, size_t i)
{
    const size_t type = i > 0 ? block->indices.data[i - 1] : 0;
    return (struct timezone_period){(int32_t)get_u32_be(block->types.data + type * TZIF_TYPE_BYTES),
                                    (int64_t)get_u64_be(block->times.data + i * 8)};
}

/* Appends the periods up to the last one that the TZ string `rule` does not describe. */
static enum err write_periods_not_covered_by_rule(const struct tzif_block *block, struct bytes rule,
                                                  struct buf *to)
{
    size_t needed = to->len;
    int64_t start_s = EXACT_SINCE_S;
    for (size_t i = 0; i < block->indices.len; i++) {
        const struct timezone_period period = period_before_transition(block, i);
        if (period.end_s <= start_s || period.end_s > UINT32_MAX) {
            continue;
        }
        const int64_t size_s = period.offset_s < 0 ? -period.offset_s : period.offset_s;
        TRY(buf_printf(to, "%" PRId64 "=%c%02" PRId64 ":%02" PRId64 ":%02" PRId64 " ", period.end_s,
                       period.offset_s < 0 ? '-' : '+', size_s / 3600, size_s / 60 % 60,
                       size_s % 60));
        const struct timezone_period by_rule = timezone_period_at(rule, start_s);
        if (by_rule.offset_s != period.offset_s || by_rule.end_s < period.end_s) {
            needed = to->len;
        }
        start_s = period.end_s;
    }
    to->len = needed;
    return ERR_OK;
}

enum err timezone_rules_of_file(struct bytes file, struct buf *to)
{
    struct reader r = reader_of(file);
    const size_t start = to->len;
    (void)read_tzif_block(&r, 4);
    const struct tzif_block block = read_tzif_block(&r, 8);
    const bool has_footer = read_u8(&r) == '\n';
    const struct bytes footer = read_raw(&r, reader_left(&r));
    const struct bytes rule = bytes_of(footer.data, bytes_find(footer, '\n'));
    if (!has_footer || rule.len == footer.len) {
        return ERR_BAD_INPUT;
    }
    TRY(write_periods_not_covered_by_rule(&block, rule, to));
    TRY(buf_append(to, rule));
    return timezone_validation_error(bytes_from(buf_bytes(to), start)) == NULL ? ERR_OK
                                                                               : ERR_BAD_INPUT;
}
