/* Implements the read-only queries on streams: lookups, subject listings, cursors and counts. */
#include "mem/mem.h"
#include "stream/stream_priv.h"
#include "subject/subject.h"

/* ---- streams --------------------------------------------------------------------------------- */

enum err stream_get(struct table_txn *txn, uint64_t id, struct stream *ret_stream)
{
    struct stream_row row;
    TRY(stream_row_get(txn, id, &row));
    *ret_stream = row.stream;
    return ERR_OK;
}

enum err stream_get_dir_entry(struct table_txn *txn, uint64_t id,
                              struct stream_dir_entry *ret_entry)
{
    struct stream_row_key key;
    struct bytes row;
    TRY(table_get(txn, TABLE_STREAM_PARTS, stream_key_begin_with_id(&key, id, STREAM_OWN_ENTRY),
                  &row));
    return !stream_dir_entry_decode(row, ret_entry) ? ERR_CORRUPT : ERR_OK;
}

enum err stream_get_next_by_id(struct table_txn *txn, uint64_t id, struct stream *ret_stream)
{
    uint8_t from[sizeof(id) + 1] = {0};
    struct table_scan scan;
    struct stream_row row;
    put_u64_be(from, id);
    enum err err =
        table_scan_from(&scan, txn, TABLE_STREAMS, bytes_of(NULL, 0), bytes_of(from, sizeof(from)));
    err = err == ERR_OK && !stream_row_decode(scan.key, scan.value, &row) ? ERR_CORRUPT : err;
    table_scan_end(&scan);
    TRY(err);
    *ret_stream = row.stream;
    return ERR_OK;
}

enum err stream_each(struct table_txn *txn, stream_visit_fn *visit, void *context)
{
    struct stream stream = {.id = 0};
    for (;;) {
        enum err err = stream_get_next_by_id(txn, stream.id, &stream);
        if (err != ERR_OK) {
            return err_ignore(err, ERR_NOT_FOUND);
        }
        TRY(visit(context, &stream));
    }
}

/* ---- subjects -------------------------------------------------------------------------------- */

enum err stream_subject_name(struct table_txn *txn, const struct stream *stream, uint32_t subject,
                             struct bytes *ret_name)
{
    struct stream_row_key key;
    stream_key_begin_with_generation(&key, stream, STREAM_GEN_NAME);
    TRY(table_get(txn, TABLE_STREAM_PARTS, stream_key_add_u32(&key, subject), ret_name));
    return ret_name->len == 0 || ret_name->len > STREAM_SUBJECT_MAX ? ERR_CORRUPT : ERR_OK;
}

enum err stream_subject_get(struct table_txn *txn, const struct stream *stream, struct bytes name,
                            struct stream_subject_info *ret_subject)
{
    struct stream_row_key key;
    struct bytes row;
    if (name.len > STREAM_SUBJECT_MAX) {
        return ERR_NOT_FOUND;
    }
    stream_key_begin_with_generation(&key, stream, STREAM_GEN_SUBJECT);
    TRY(table_get(txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, name), &row));
    ret_subject->name = name;
    return stream_subject_decode(row, ret_subject) ? ERR_OK : ERR_CORRUPT;
}

struct subject_visitor {
    struct bytes filter;
    stream_subject_fn *visit;
    void *context;
};

static enum err visit_subject_row(void *context, struct bytes key, struct bytes value)
{
    const struct subject_visitor *walk = context;
    struct stream_subject_info subject = {.name = bytes_from(key, STREAM_GEN_BYTES)};
    if (walk->filter.len > 0 && !subject_matches(walk->filter, subject.name)) {
        return ERR_OK;
    }
    return stream_subject_decode(value, &subject) ? walk->visit(walk->context, &subject)
                                                  : ERR_CORRUPT;
}

enum err stream_subject_each(struct table_txn *txn, const struct stream *stream,
                             struct bytes filter, stream_subject_fn *visit, void *context)
{
    struct bytes stem = stream_filter_literal_prefix(filter);
    if (stem.len > STREAM_SUBJECT_MAX) {
        return ERR_OK;
    }
    if (filter.len > 0 && stem.len == filter.len) {
        struct stream_subject_info subject;
        enum err err = stream_subject_get(txn, stream, filter, &subject);
        if (err != ERR_OK) {
            return err_ignore(err, ERR_NOT_FOUND);
        }
        return visit(context, &subject);
    }
    struct stream_row_key key;
    struct subject_visitor walk = {filter, visit, context};
    stream_key_begin_with_generation(&key, stream, STREAM_GEN_SUBJECT);
    return table_each(txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, stem), visit_subject_row,
                      &walk);
}

static enum err track_highest_last_seq(void *context, const struct stream_subject_info *subject)
{
    struct stream_last_message_search *search = context;
    search->found = max_u64(search->found, subject->last);
    return ERR_OK;
}

enum err stream_subject_scan_step(struct table_txn *txn, const struct stream *stream,
                                  struct bytes filter, struct stream_last_message_search *search,
                                  stream_subject_fn *visit, void *context)
{
    struct bytes stem = stream_filter_literal_prefix(filter);
    if (stem.len > STREAM_SUBJECT_MAX || (filter.len > 0 && stem.len == filter.len)) {
        return stream_subject_each(txn, stream, filter, visit, context);
    }
    struct stream_row_key prefix;
    struct stream_row_key from;
    struct table_scan scan;
    struct subject_visitor walk = {filter, visit, context};
    stream_key_begin_with_generation(&prefix, stream, STREAM_GEN_SUBJECT);
    stream_key_begin_with_generation(&from, stream, STREAM_GEN_SUBJECT);
    struct bytes all = stream_key_add_bytes(&prefix, stem);
    enum err err =
        search->len == 0
            ? table_scan(&scan, txn, TABLE_STREAM_PARTS, all)
            : table_scan_from(&scan, txn, TABLE_STREAM_PARTS, all,
                              stream_key_add_bytes(&from, bytes_of(search->subject, search->len)));
    for (; err == ERR_OK && search->rows > 0; search->rows--) {
        err = visit_subject_row(&walk, scan.key, scan.value);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    search->len = 0;
    if (err == ERR_OK) {
        struct bytes next = bytes_from(scan.key, STREAM_GEN_BYTES);
        search->len = (uint32_t)min_u64(next.len, STREAM_SUBJECT_MAX);
        memcpy(search->subject, next.data, search->len);
        err = ERR_INCOMPLETE;
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err stream_search_last_seq(struct table_txn *txn, const struct stream *stream,
                                struct bytes filter, struct stream_last_message_search *search)
{
    struct stream_msg_meta item;
    size_t stem_len = stream_filter_literal_prefix(filter).len;
    enum err err = stream_filter_matches_all(stream, filter)
                       ? stream_msg_meta_get(txn, stream, stream->last, &item)
                       : ERR_NOT_FOUND;
    search->rows -= search->rows > 0 ? 1 : 0;
    if (err == ERR_NOT_FOUND && stem_len < filter.len && stem_len <= STREAM_SUBJECT_MAX) {
        return stream_subject_scan_step(txn, stream, filter, search, track_highest_last_seq,
                                        search);
    }
    search->len = 0;
    search->found = err == ERR_OK ? stream->last : search->found;
    return err == ERR_NOT_FOUND
               ? stream_subject_each(txn, stream, filter, track_highest_last_seq, search)
               : err;
}

enum err stream_get_last_msg(struct table_txn *txn, const struct stream *stream,
                             struct bytes filter, struct stream_last_message_search *search,
                             struct stream_msg_meta *ret_item)
{
    TRY(stream_search_last_seq(txn, stream, filter, search));
    if (search->found == 0) {
        return ERR_NOT_FOUND;
    }
    enum err err = stream_msg_meta_get(txn, stream, search->found, ret_item);
    if (err == ERR_NOT_FOUND) {
        /* The message was removed after an earlier step of the search found it. Look for a later
         * match: that message was published since then, and was the last at that time. */
        struct stream_cursor cursor;
        stream_cursor_init(
            &cursor, txn, stream,
            &(struct stream_message_filter){.filters = filter, .from = search->found});
        cursor.budget = STREAM_STEP_ROWS;
        err = stream_cursor_next(&cursor, ret_item);
    }
    search->found = 0; /* If neither message was found, the search restarts. */
    return err == ERR_NOT_FOUND ? ERR_INCOMPLETE : err;
}

/* ---- ranges ---------------------------------------------------------------------------------- */

static enum err read_meta_page_at_or_after(struct table_txn *txn, const struct stream *stream,
                                           uint64_t from, struct stream_meta_page *range)
{
    uint64_t number = 0;
    struct bytes row;
    TRY(stream_meta_page_seek(txn, stream, from, &number, &row));
    return stream_meta_page_decode(number, row, range) ? ERR_OK : ERR_CORRUPT;
}

enum err stream_msg_meta_get(struct table_txn *txn, const struct stream *stream, uint64_t sequence,
                             struct stream_msg_meta *ret_item)
{
    struct stream_meta_page range;
    TRY(read_meta_page_at_or_after(txn, stream, sequence / STREAM_RANGE, &range));
    if (range.number != sequence / STREAM_RANGE ||
        !stream_meta_page_msg_is_live(&range, sequence % STREAM_RANGE)) {
        return ERR_NOT_FOUND;
    }
    *ret_item = stream_meta_page_get_msg(&range, sequence % STREAM_RANGE);
    return ERR_OK;
}

enum err stream_first_seq_at_time(struct table_txn *txn, const struct stream *stream,
                                  uint64_t time_ns, uint64_t *ret_sequence)
{
    uint64_t found = stream->last + 1;
    uint64_t low = stream->first / STREAM_RANGE;
    uint64_t high = stream->last / STREAM_RANGE + 1;
    while (low < high) {
        struct stream_meta_page range;
        uint64_t middle = low + (high - low) / 2;
        enum err err = read_meta_page_at_or_after(txn, stream, middle, &range);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        uint64_t at = err == ERR_OK ? stream_meta_page_next_live(&range, 0) : STREAM_RANGE;
        while (at < STREAM_RANGE && range.times_ns[at] < time_ns) {
            at = stream_meta_page_next_live(&range, at + 1);
        }
        if (err == ERR_OK && at == STREAM_RANGE) {
            low = range.number + 1;
        } else {
            found = err == ERR_OK ? range.number * STREAM_RANGE + at : found;
            high = middle;
        }
    }
    *ret_sequence = found;
    return ERR_OK;
}

/* Callback that receives the live bitmap of the 64 sequence numbers starting at `begin`. Returns
 * false to stop the iteration. */
typedef bool bits_fn(void *context, uint64_t begin, uint64_t bits);

/* Calls `visit` for each 64-bit word of the stream's live bitmap, starting in the range that
 * contains `from`. Bits for sequence numbers below `from` are cleared. */
static enum err scan_live_bitmap(struct table_txn *txn, const struct stream *stream, uint64_t from,
                                 bits_fn *visit, void *context)
{
    struct stream_row_key key;
    struct table_scan scan;
    struct bytes prefix = stream_key_begin_with_generation(&key, stream, STREAM_GEN_RANGE);
    enum err err = table_scan_from(&scan, txn, TABLE_STREAM_PARTS, prefix,
                                   stream_key_add_u64(&key, from / STREAM_RANGE));
    while (err == ERR_OK) {
        if (scan.key.len != key.len || scan.value.len < STREAM_RANGE / 8) {
            err = ERR_CORRUPT;
        }
        for (uint64_t word = 0; word < STREAM_RANGE / 64 && err == ERR_OK; word++) {
            uint64_t begin = get_u64_be(scan.key.data + prefix.len) * STREAM_RANGE + word * 64;
            uint64_t below = max_u64(from, begin) - begin;
            uint64_t bits = below < 64 ? get_u64(scan.value.data + word * 8) >> below << below : 0;
            err = visit(context, begin, bits) ? ERR_OK : ERR_NOT_FOUND;
        }
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct live_message_mask {
    uint64_t first;
    uint64_t mask; /* 0 until a live message has been found */
};

static bool add_bits_to_live_msg_mask(void *context, uint64_t begin, uint64_t bits)
{
    struct live_message_mask *window = context;
    if (window->mask != 0) {
        window->mask |= begin - window->first < 64 ? bits << (begin - window->first) : 0;
        return false;
    }
    if (bits != 0) {
        window->first = begin + (uint64_t)__builtin_ctzll(bits);
        window->mask = bits >> (window->first - begin);
    }
    return true;
}

enum err stream_next_live_mask(struct table_txn *txn, const struct stream *stream, uint64_t from,
                               uint64_t *ret_first, uint64_t *ret_mask)
{
    struct live_message_mask window = {0, 0};
    TRY(scan_live_bitmap(txn, stream, from, add_bits_to_live_msg_mask, &window));
    if (window.mask == 0) {
        return ERR_NOT_FOUND;
    }
    *ret_first = window.first;
    *ret_mask = window.mask;
    return ERR_OK;
}

/* ---- cursors --------------------------------------------------------------------------------- */

/* Normalizes a selection: clamps its bounds to the stream, and drops the filters if they match
 * every message. */
static struct stream_message_filter
normalize_selection(const struct stream *stream, const struct stream_message_filter *requested)
{
    struct stream_message_filter selection = *requested;
    struct bytes list = requested->filters;
    struct bytes filter;
    selection.from = max_u64(max_u64(selection.from, stream->first), 1);
    selection.to = selection.to > 0 ? min_u64(selection.to, stream->last) : stream->last;
    selection.lasts_to = min_u64(selection.lasts_to, stream->last);
    if (selection.lasts_to < selection.from || stream->messages == stream->subjects) {
        selection.lasts_to = 0;
    }
    while (selection.filters.len > 0 && stream_filters_next(&list, &filter)) {
        selection.filters.len =
            stream_filter_matches_all(stream, filter) ? 0 : selection.filters.len;
    }
    return selection;
}

void stream_cursor_init(struct stream_cursor *cursor, struct table_txn *txn,
                        const struct stream *stream, const struct stream_message_filter *selection)
{
    cursor->selection = normalize_selection(stream, selection);
    cursor->next = cursor->selection.from;
    cursor->budget = UINT32_MAX;
    cursor->txn = txn;
    cursor->stream = stream;
    cursor->begun = cursor->loaded = false;
    cursor->only = 0;
    cursor->end = cursor->selection.to;
    memset(cursor->memo_subject, 0, sizeof(cursor->memo_subject));
}

enum {
    BOUNDING_SUBJECTS = 32
};

struct cursor_bounds {
    const struct stream_message_filter *selection;
    uint32_t rows_left;
    uint64_t first;
    uint64_t last;
};

static enum err widen_bounds_to_subject_seqs(void *context, struct bytes key, struct bytes value)
{
    struct cursor_bounds *bounds = context;
    struct stream_subject_info subject = {.name = bytes_from(key, STREAM_GEN_BYTES)};
    if (bounds->rows_left-- == 0) {
        return ERR_FULL;
    }
    if (!stream_subject_decode(value, &subject)) {
        return ERR_CORRUPT;
    }
    if (subject.last >= bounds->selection->from &&
        stream_filters_match(bounds->selection->filters, subject.name)) {
        bounds->first =
            min_u64(bounds->first, subject.messages == 1 ? subject.last : subject.first);
        bounds->last = max_u64(bounds->last, subject.last);
    }
    return ERR_OK;
}

/* If the filters cover only a few subjects, narrows the cursor to the sequence interval recorded in
 * those subjects' rows. This keeps thousands of consumers with a few subjects each from all
 * scanning each other's messages. */
static enum err cursor_narrow_by_filters(struct stream_cursor *cursor)
{
    const struct stream_message_filter *selection = &cursor->selection;
    if (selection->filters.len == 0 || selection->to < selection->from + STREAM_RANGE) {
        return ERR_OK;
    }
    struct cursor_bounds bounds = {selection, BOUNDING_SUBJECTS, selection->to + 1, 0};
    struct bytes list = selection->filters;
    struct bytes filter;
    enum err err = ERR_OK;
    while (err == ERR_OK && stream_filters_next(&list, &filter)) {
        struct stream_row_key key;
        struct bytes stem = stream_filter_literal_prefix(filter);
        stream_key_begin_with_generation(&key, cursor->stream, STREAM_GEN_SUBJECT);
        if (stem.len <= STREAM_SUBJECT_MAX) {
            err = table_each(cursor->txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, stem),
                             widen_bounds_to_subject_seqs, &bounds);
        }
    }
    if (err == ERR_OK) {
        cursor->next = max_u64(cursor->next, bounds.first);
        cursor->end = min_u64(cursor->end, bounds.last);
    }
    return err == ERR_FULL ? ERR_OK : err;
}

/* Narrows the cursor before its first read. If the filter is one literal subject, that subject's
 * row gives the sequence interval of its messages. */
static enum err cursor_narrow_range(struct stream_cursor *cursor)
{
    struct stream_message_filter *selection = &cursor->selection;
    struct stream_subject_info subject = {.last = 0};
    cursor->begun = true;
    if (!subject_is_literal(selection->filters)) {
        return cursor_narrow_by_filters(cursor);
    }
    enum err err = stream_subject_get(cursor->txn, cursor->stream, selection->filters, &subject);
    uint64_t lasts = selection->lasts_to > 0 ? min_u64(subject.last, selection->lasts_to + 1) : 0;
    uint64_t first = min_u64(max_u64(subject.first, lasts), selection->to + 1);
    cursor->only = subject.number;
    cursor->next = max_u64(cursor->next, first);
    cursor->end = min_u64(cursor->end, subject.last);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err cursor_cache_subject(struct stream_cursor *cursor, uint32_t number)
{
    const struct stream_message_filter *selection = &cursor->selection;
    struct stream_subject_info subject = {.last = 0};
    struct bytes name;
    if (cursor->budget == 0) {
        return ERR_INCOMPLETE;
    }
    cursor->budget--;
    enum err err = stream_subject_name(cursor->txn, cursor->stream, number, &name);
    bool matches = err == ERR_OK && stream_filters_match(selection->filters, name);
    if (matches && selection->lasts_to > 0) {
        err = stream_subject_get(cursor->txn, cursor->stream, name, &subject);
    }
    cursor->memo_subject[number % STREAM_MEMO] = number;
    cursor->memo_from[number % STREAM_MEMO] =
        matches ? min_u64(subject.last, selection->lasts_to + 1) : UINT64_MAX;
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* Determines whether the message at cursor->next, which has this subject number, is selected. */
static enum err cursor_selects_subject(struct stream_cursor *cursor, uint32_t subject,
                                       bool *ret_chosen)
{
    if (cursor->only != 0 ||
        (cursor->selection.filters.len == 0 && cursor->selection.lasts_to == 0)) {
        *ret_chosen = cursor->only == 0 || cursor->only == subject;
        return ERR_OK;
    }
    bool known = subject != 0 && cursor->memo_subject[subject % STREAM_MEMO] == subject;
    enum err err = known ? ERR_OK : cursor_cache_subject(cursor, subject);
    *ret_chosen = err == ERR_OK && cursor->next >= cursor->memo_from[subject % STREAM_MEMO];
    return err;
}

/* Advances cursor->next towards the next live message, loading at most one range row. Sets
 * *ret_there if cursor->next is now at a live message. */
static enum err cursor_advance_to_live_msg(struct stream_cursor *cursor, bool *ret_there)
{
    struct stream_meta_page *range = &cursor->range;
    if (!cursor->loaded || range->number < cursor->next / STREAM_RANGE) {
        if (cursor->budget == 0) {
            return ERR_INCOMPLETE;
        }
        cursor->budget--;
        enum err err = read_meta_page_at_or_after(cursor->txn, cursor->stream,
                                                  cursor->next / STREAM_RANGE, range);
        cursor->loaded = err == ERR_OK;
        TRY(err);
    }
    uint64_t begin = range->number * STREAM_RANGE;
    uint64_t at = stream_meta_page_next_live(range, max_u64(cursor->next, begin) - begin);
    cursor->next = min_u64(begin + at, cursor->end + 1);
    *ret_there = at < STREAM_RANGE && cursor->next <= cursor->end;
    return ERR_OK;
}

enum err stream_cursor_next(struct stream_cursor *cursor, struct stream_msg_meta *ret_item)
{
    enum err err = cursor->begun ? ERR_OK : cursor_narrow_range(cursor);
    while (err == ERR_OK && cursor->next <= cursor->end) {
        bool there = false;
        bool chosen = false;
        err = cursor_advance_to_live_msg(cursor, &there);
        uint64_t at = cursor->next % STREAM_RANGE;
        if (err == ERR_OK && there) {
            err = cursor_selects_subject(cursor, cursor->range.subjects[at], &chosen);
            cursor->next += err == ERR_OK ? 1 : 0;
        }
        if (chosen) {
            *ret_item = stream_meta_page_get_msg(&cursor->range, at);
            return ERR_OK;
        }
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    cursor->next = max_u64(cursor->next, cursor->selection.to + 1);
    return ERR_NOT_FOUND;
}

/* ---- counting -------------------------------------------------------------------------------- */

enum {
    ROWS_OF_LOOKUP = 4, /* rows that a scan reads in the time of one lookup */
    ROWS_OF_RANGE = 4,  /* subject rows that a scan reads in the time of one range row */
    MARKS_BYTES = 16 * 1024 * 1024
};

struct filtered_message_counter {
    struct stream_message_filter selection;
    uint64_t count;
};

static bool count_live_bits(void *context, uint64_t begin, uint64_t bits)
{
    struct filtered_message_counter *c = context;
    if (begin > c->selection.to) {
        return false;
    }
    uint64_t beyond = 63 - min_u64(c->selection.to - begin, 63);
    c->count += (uint64_t)__builtin_popcountll(bits << beyond);
    return true;
}

static enum err count_live_messages(struct table_txn *txn, const struct stream *stream,
                                    struct filtered_message_counter *c)
{
    uint64_t from = c->selection.from;
    uint64_t span = stream->last - stream->first + 1;
    if (span == stream->messages) {
        c->count = c->selection.to - from + 1;
        return ERR_OK;
    }
    if (c->selection.to - from < span / 2) {
        return scan_live_bitmap(txn, stream, from, count_live_bits, c);
    }
    struct filtered_message_counter before = {.selection.to = from - 1};
    struct filtered_message_counter after = {.selection.to = stream->last};
    enum err err = scan_live_bitmap(txn, stream, stream->first, count_live_bits, &before);
    if (err == ERR_OK) {
        err = scan_live_bitmap(txn, stream, c->selection.to + 1, count_live_bits, &after);
    }
    c->count = stream->messages - before.count - after.count;
    return err;
}

/* The subjects that may have messages both inside and outside the selected sequence interval. */
struct subjects_crossing_seq_bounds {
    struct buf numbers; /* subject numbers, as an array of u32 */
    uint32_t lowest;
    uint32_t highest;
    uint64_t messages;
    uint64_t first;
    uint64_t last;
};

struct message_count_from_subject_rows {
    const struct stream *stream;
    const struct stream_message_filter *selection;
    struct bytes earlier; /* the preceding filters, whose subjects are already counted */
    uint64_t count;
    struct subjects_crossing_seq_bounds rest;
    struct stream_last_message_search *search; /* holds the number of rows that may still be read */
};

static enum err add_subject_message_count(void *context, const struct stream_subject_info *subject)
{
    struct message_count_from_subject_rows *c = context;
    const struct stream_message_filter *selection = c->selection;
    struct subjects_crossing_seq_bounds *rest = &c->rest;
    bool alone = subject->messages == 1 || selection->lasts_to > 0;
    uint64_t first = alone ? subject->last : max_u64(subject->first, c->stream->first);
    if (subject->last < selection->from || first > selection->to ||
        (c->earlier.len > 0 && stream_filters_match(c->earlier, subject->name))) {
        return ERR_OK;
    }
    if (first >= selection->from && subject->last <= selection->to) {
        c->count += alone ? 1 : subject->messages;
        return ERR_OK;
    }
    rest->lowest = (uint32_t)min_u64(rest->lowest, subject->number);
    rest->highest = (uint32_t)max_u64(rest->highest, subject->number);
    rest->messages += subject->messages;
    rest->first = min_u64(rest->first, first);
    rest->last = max_u64(rest->last, subject->last);
    return buf_append(&rest->numbers, bytes_of(&subject->number, sizeof(subject->number)));
}

struct message_count_for_subject_set {
    uint32_t lowest;
    uint64_t width;  /* count of subject numbers, starting at `lowest`, that `marks` covers */
    uint64_t *marks; /* bitmap of `width` bits, plus one sentinel bit that is never set */
    uint64_t count;
};

/* Adds to c->count the messages in from..to whose subjects are set in c->marks. */
static enum err count_msgs_of_marked_subjects(struct table_txn *txn, const struct stream *stream,
                                              uint64_t from, uint64_t to,
                                              struct message_count_for_subject_set *c)
{
    struct stream_row_key key;
    struct table_scan scan;
    struct bytes prefix = stream_key_begin_with_generation(&key, stream, STREAM_GEN_RANGE);
    enum err err = table_scan_from(&scan, txn, TABLE_STREAM_PARTS, prefix,
                                   stream_key_add_u64(&key, from / STREAM_RANGE));
    while (err == ERR_OK) {
        struct stream_meta_page_subject_ids range;
        if (scan.key.len != key.len || !stream_meta_page_decode_subjects(scan.value, &range)) {
            err = ERR_CORRUPT;
            break;
        }
        uint64_t begin = get_u64_be(scan.key.data + prefix.len) * STREAM_RANGE;
        uint64_t count = 0;
        for (size_t i = 0; i < range.count; i++) {
            uint64_t sequence = begin + range.places[i];
            uint64_t bit = min_u64(range.subjects[i] - c->lowest, c->width);
            count += c->marks[bit / 64] >> bit % 64 & (sequence >= from) & (sequence <= to);
        }
        c->count += count;
        err = begin + STREAM_RANGE > to ? ERR_NOT_FOUND : table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Counts the selected messages of the subjects that straddle the selected interval. Scans the
 * interval itself, or the messages outside it and subtracts, whichever is shorter. Returns ERR_FULL
 * if the subject numbers are too far apart for a bitmap. */
static enum err count_partly_selected_subjects(struct table_txn *txn,
                                               struct message_count_from_subject_rows *c)
{
    const struct subjects_crossing_seq_bounds *rest = &c->rest;
    uint64_t from = max_u64(c->selection->from, rest->first);
    uint64_t to = min_u64(c->selection->to, rest->last);
    struct message_count_for_subject_set marked = {
        .lowest = rest->lowest, .width = (uint64_t)rest->highest - rest->lowest + 1};
    if (marked.width / 64 > min_u64(to - from + 1, MARKS_BYTES / sizeof(uint64_t))) {
        return ERR_FULL;
    }
    const uint64_t scanned = min_u64(to - from, rest->last - rest->first - (to - from));
    if (c->selection->max_rows > 0 && scanned / STREAM_RANGE > c->search->rows / ROWS_OF_RANGE) {
        return ERR_INCOMPLETE;
    }
    marked.marks = mem_alloc_array(marked.width / 64 + 1, sizeof(uint64_t));
    for (size_t at = 0; at < rest->numbers.len; at += sizeof(uint32_t)) {
        uint32_t bit = get_u32(rest->numbers.data + at) - rest->lowest;
        marked.marks[bit / 64] |= UINT64_C(1) << bit % 64;
    }
    enum err err = ERR_OK;
    if (to - from <= (rest->last - rest->first) / 2) {
        err = count_msgs_of_marked_subjects(txn, c->stream, from, to, &marked);
        c->count += marked.count;
    } else {
        err = count_msgs_of_marked_subjects(txn, c->stream, rest->first, from - 1, &marked);
        if (err == ERR_OK) {
            err = count_msgs_of_marked_subjects(txn, c->stream, to + 1, rest->last, &marked);
        }
        c->count += rest->messages - marked.count;
    }
    mem_free(marked.marks);
    return err;
}

/* Counts the selected messages using the per-subject rows. Returns ERR_FULL if counting with a
 * cursor would be cheaper. */
static enum err count_by_subjects(struct table_txn *txn, const struct stream *stream,
                                  struct filtered_message_counter *counting)
{
    const struct stream_message_filter *selection = &counting->selection;
    struct message_count_from_subject_rows c = {
        .stream = stream,
        .selection = selection,
        .rest = {.lowest = UINT32_MAX, .first = UINT64_MAX}};
    struct bytes all = selection->filters.len > 0 ? selection->filters : BYTES_LITERAL(">");
    struct bytes list = all;
    struct bytes filter;
    bool few = stream->subjects / ROWS_OF_LOOKUP <= selection->to - selection->from;
    enum err err = ERR_OK;
    buf_init(&c.rest.numbers, MARKS_BYTES);
    c.search = mem_alloc(sizeof(*c.search));
    c.search->rows = selection->max_rows > 0 ? selection->max_rows : UINT32_MAX;
    while (err == ERR_OK && stream_filters_next(&list, &filter)) {
        c.earlier = bytes_of(all.data, (size_t)(filter.data - all.data));
        err = few || subject_is_literal(filter)
                  ? stream_subject_scan_step(txn, stream, filter, c.search,
                                             add_subject_message_count, &c)
                  : ERR_FULL;
    }
    if (err == ERR_OK && c.rest.messages > 0) {
        err = count_partly_selected_subjects(txn, &c);
    }
    buf_done(&c.rest.numbers);
    mem_free(c.search);
    counting->count = c.count;
    return err;
}

static enum err count_by_cursor(struct table_txn *txn, const struct stream *stream,
                                struct filtered_message_counter *c)
{
    struct stream_cursor cursor;
    struct stream_msg_meta item;
    enum err err = ERR_OK;
    stream_cursor_init(&cursor, txn, stream, &c->selection);
    cursor.budget = c->selection.max_rows > 0 ? c->selection.max_rows / ROWS_OF_LOOKUP : UINT32_MAX;
    for (c->count = 0; (err = stream_cursor_next(&cursor, &item)) == ERR_OK;) {
        c->count++;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Adds the number of selected messages to *count. The interval in `selection` must select either
 * only each subject's last message or all messages, not a mix of both. */
static enum err count_msgs_in_seq_range(struct table_txn *txn, const struct stream *stream,
                                        struct stream_message_filter selection, uint64_t *count)
{
    struct filtered_message_counter c = {.selection = selection};
    if (stream->messages == 0 || selection.from > selection.to) {
        return ERR_OK;
    }
    bool all = selection.filters.len == 0 && selection.lasts_to == 0;
    enum err err = all ? count_live_messages(txn, stream, &c) : count_by_subjects(txn, stream, &c);
    if (err == ERR_FULL) {
        err = count_by_cursor(txn, stream, &c);
    }
    *count += c.count;
    return err;
}

enum err stream_count_messages(struct table_txn *txn, const struct stream *stream,
                               const struct stream_message_filter *selection, uint64_t *ret_count)
{
    struct stream_message_filter lasts = normalize_selection(stream, selection);
    struct stream_message_filter later = lasts;
    uint64_t count = 0;
    lasts.to = min_u64(lasts.to, lasts.lasts_to);
    later.from = max_u64(later.from, later.lasts_to + 1);
    later.lasts_to = 0;
    TRY(count_msgs_in_seq_range(txn, stream, lasts, &count));
    TRY(count_msgs_in_seq_range(txn, stream, later, &count));
    *ret_count = count;
    return ERR_OK;
}
