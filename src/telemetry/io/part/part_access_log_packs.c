/* Indexes and expands the stored lines that are packs of access log entries (packed.h).
 *
 * Packs are not tokenized. Instead, the value filter of their block holds every ID: each run of
 * PART_ID_BYTES lower-case hexadecimal digits and hyphens in the rendered lines. Such a run can
 * only be a trace ID or lie inside one text of an entry, because the other values are shorter. */
#include "part/part_priv.h"

static bool contains_bytes(struct bytes whole, struct bytes piece)
{
    return memmem(whole.data, whole.len, piece.data, piece.len) != NULL;
}

/* Finds the next ID in `text` that ends after offset `*end`. `*run` is the number of ID characters
 * before that offset. Both start at 0. */
static bool find_next_hex_id(struct bytes text, size_t *end, size_t *run, struct bytes *ret_id)
{
    while (*run + text.len - *end >= PART_ID_BYTES && *end < text.len) {
        const uint8_t c = text.data[(*end)++];
        *run = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f') || c == '-' ? *run + 1 : 0;
        if (*run >= PART_ID_BYTES) {
            *ret_id = bytes_of(text.data + *end - PART_ID_BYTES, PART_ID_BYTES);
            return true;
        }
    }
    return false;
}

/* Returns whether `piece`, which has no quote, could be part of a rendered time, ID or number. */
static bool may_be_in_time_id_or_number(struct bytes piece)
{
    const struct bytes characters = BYTES_LITERAL("0123456789abcdef-:.TZ,}");
    size_t dots = 0;
    for (size_t i = 0; i < piece.len; i++) {
        dots += piece.data[i] == '.';
        if (dots > 1 || bytes_find(characters, piece.data[i]) == characters.len) {
            return false;
        }
    }
    return true;
}

/* Returns whether `piece` could be part of a field name or of the value of "sampled". */
static bool may_be_in_field_name(struct bytes piece)
{
    uint8_t scratch[REQUEST_LINE_BYTES_MAX];
    struct request_entry entry = {
        .texts = {[REQUEST_SUBJECT] = BYTES_LITERAL("0"), [REQUEST_BREAKER] = BYTES_LITERAL("0")},
        .flags = REQUEST_HAS_PARENT | REQUEST_HAS_GRPC_STATUS};
    const bool is_in_unsampled = contains_bytes(request_line_render(&entry, scratch), piece);
    entry.flags |= REQUEST_IS_SAMPLED;
    return is_in_unsampled || contains_bytes(request_line_render(&entry, scratch), piece);
}

struct access_log_search_hints part_derive_access_log_hints(const struct part_search_hints *hints)
{
    struct access_log_search_hints found = {.id = {NULL, 0}};
    for (size_t i = 0; i < hints->needle_count; i++) {
        struct bytes rest = hints->needles[i];
        size_t end = 0;
        size_t run = 0;
        if (found.id.len == 0) {
            (void)find_next_hex_id(rest, &end, &run, &found.id);
        }
        /* Quotes enclose each text, so a piece without quotes is either inside or outside it. */
        while (rest.len > 0) {
            const struct bytes piece = bytes_of(rest.data, bytes_find(rest, '"'));
            if (piece.len > found.text.len && !may_be_in_time_id_or_number(piece) &&
                !may_be_in_field_name(piece)) {
                found.text = piece;
            }
            rest = bytes_from(rest, piece.len + (piece.len < rest.len));
        }
    }
    return found;
}

bool part_parse_pack(const struct log_entry *line, struct request_pack *ret_pack)
{
    struct bytes rest = line->text;
    return request_pack_next(&rest, ret_pack) && rest.len == 0;
}

bool part_stream_count_packed_lines(struct part_stream_stats *stream, const struct log_entry *line)
{
    struct request_pack pack;
    if (!part_parse_pack(line, &pack)) {
        return false;
    }
    part_stream_count_line(stream,
                           &(struct log_entry){.time = line->time, .text.len = pack.line_bytes});
    stream->lines += pack.count - 1;
    return true;
}

static void add_entry_ids_to_filter(struct part_bloom_keys *values,
                                    const struct request_cursor *cursor)
{
    if ((cursor->entry.flags & REQUEST_HAS_TRACE) != 0) {
        uint8_t digits[PART_ID_BYTES];
        request_id_to_hex(cursor->entry.trace_id, REQUEST_TRACE_ID_BYTES, digits);
        part_bloom_keys_add_value(values, bytes_of(digits, sizeof(digits)));
    }
    for (unsigned rest = cursor->changed; rest != 0; rest &= rest - 1) {
        size_t end = 0;
        size_t run = 0;
        for (struct bytes id;
             find_next_hex_id(cursor->entry.texts[__builtin_ctz(rest)], &end, &run, &id);) {
            part_bloom_keys_add_value(values, id);
        }
    }
}

void part_pack_index_ids_and_templates(const struct log_entry *line,
                                       struct part_line_template_counts *templates,
                                       struct part_bloom_keys *values)
{
    uint8_t scratch[REQUEST_LINE_BYTES_MAX];
    /* A template hides all strings and numbers, so one line of each shape is enough to find it. */
    struct part_stream_stats *of_shape[REQUEST_SHAPES] = {NULL};
    struct request_pack pack;
    struct request_cursor cursor;
    CHECK(part_parse_pack(line, &pack));
    request_cursor_init(&cursor, &pack);
    while (request_cursor_next(&cursor)) {
        struct part_stream_stats **counts =
            &of_shape[request_line_optional_field_mask(&cursor.entry)];
        struct log_entry entry = {.time = line->time};
        if (*counts == NULL) {
            entry.text = request_line_render(&cursor.entry, scratch);
            *counts = part_templates_count_line(templates, &entry);
        } else {
            entry.text.len = request_line_json_size(&cursor.entry);
            part_stream_count_line(*counts, &entry);
        }
        if (values != NULL) {
            add_entry_ids_to_filter(values, &cursor);
        }
    }
}

static bool pack_may_match(struct bytes pack, const struct access_log_search_hints *hints)
{
    if (hints->id.len == 0) {
        return hints->text.len == 0 || contains_bytes(pack, hints->text);
    }
    uint8_t binary[REQUEST_TRACE_ID_BYTES];
    request_id_from_hex(hints->id.data, sizeof(binary), binary);
    return contains_bytes(pack, bytes_of(binary, sizeof(binary))) ||
           contains_bytes(pack, hints->id);
}

enum err part_scan_access_log_pack(struct part_reader *reader, struct part_scan *scan,
                                   const struct part_line *stored, bool *ret_is_malformed)
{
    uint8_t scratch[REQUEST_LINE_BYTES_MAX];
    struct request_pack pack;
    if (!part_parse_pack(&stored->line, &pack)) {
        *ret_is_malformed = true;
        return ERR_OK;
    }
    if (!part_scan_overlaps_time_range(scan, stored->line.time, stored->line.time) ||
        !pack_may_match(pack.whole, &reader->packs)) {
        return ERR_OK;
    }
    if (scan->keeps_packs) {
        return scan->line(scan, stored);
    }
    const bool has_text = !scan->hints.no_text || scan->hints.needle_count > 0;
    struct part_line line = *stored;
    line.order = stored->order * REQUEST_PACK_ENTRIES_MAX;
    struct request_cursor cursor;
    for (request_cursor_init(&cursor, &pack); request_cursor_next(&cursor); line.order++) {
        line.line.text = has_text ? request_line_render(&cursor.entry, scratch)
                                  : bytes_of(NULL, request_line_json_size(&cursor.entry));
        struct part_substring_matcher matcher;
        if (part_matcher_init(&matcher, scan, line.line.text) &&
            part_matcher_accepts(&matcher, &line)) {
            TRY(scan->line(scan, &line));
        }
    }
    *ret_is_malformed |= !request_cursor_is_at_end(&cursor);
    return ERR_OK;
}
