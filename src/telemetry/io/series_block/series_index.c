/* Builds and searches the inverted index of a section, which maps each label to the numbers of the
 * series that have it.
 *
 *   list     = { last key of the page blob | page reference }
 *   page     = { sorted key | postings blob }
 *   postings = { 2 * gap + (length > 1) varint | [ length varint ] }
 *
 * A key is one encoded label (labels.h), so the values of a name are adjacent. Postings are ranges
 * of series numbers, because sorted series share most labels with their neighbours. */
#include "series_block/series_block_priv.h"

#include <stdlib.h>

enum {
    INDEX_PAGE_FULL_BYTES = 4 * 1024,
    KEYS_FULL_BYTES = 2 * 1024 * 1024,
    KEYS_FULL_COUNT = 128 * 1024,
    RANGES_FULL_COUNT = 512 * 1024
};

/* ---- building -------------------------------------------------------------------------------- */

/* Consecutive series that have a label. */
struct series_range {
    uint32_t next; /* the label's next range, or 0 */
    uint16_t first;
    uint16_t last;
};

_Static_assert(SECTION_SERIES_MAX - 1 <= UINT16_MAX, "a series number fits in a range");

struct index_entry {
    uint32_t key;
    uint32_t first_range;
    uint32_t last_range;
};

void index_builder_init(struct index_builder *index)
{
    part_string_set_init(&index->labels, UINT32_MAX,
                         KEYS_FULL_BYTES + BATCH_SERIES_LABELS_BYTES_MAX);
    buf_init(&index->entries, SIZE_MAX / 4);
    buf_init(&index->ranges, SIZE_MAX / 4);
    buf_init(&index->previous, SIZE_MAX / 4);
}

void index_builder_done(struct index_builder *index)
{
    part_string_set_done(&index->labels);
    buf_done(&index->entries);
    buf_done(&index->ranges);
    buf_done(&index->previous);
}

static void add_posting(struct index_builder *index, uint32_t key, uint16_t series)
{
    struct series_range *ranges = (void *)index->ranges.data;
    const uint32_t added = (uint32_t)(index->ranges.len / sizeof(*ranges));
    if (key == index->entries.len / sizeof(struct index_entry)) {
        const struct index_entry entry = {key, added, added};
        CHECK_OK(buf_append(&index->entries, bytes_of(&entry, sizeof(entry))));
    } else {
        struct index_entry *entry = (struct index_entry *)(void *)index->entries.data + key;
        struct series_range *last = &ranges[entry->last_range];
        if (last->last + 1 >= series) {
            last->last = series;
            return;
        }
        last->next = entry->last_range = added;
    }
    const struct series_range range = {0, series, series};
    CHECK_OK(buf_append(&index->ranges, bytes_of(&range, sizeof(range))));
}

/* Returns the number of the key at this position of a series. The previous series usually has the
 * same label there, which saves hashing it. */
static uint32_t intern_label(struct index_builder *index, struct bytes key, size_t position)
{
    struct buf *previous = &index->previous;
    const size_t at = position * sizeof(uint32_t);
    uint32_t number = 0;
    if (at == previous->len) {
        CHECK_OK(buf_append(previous, bytes_of(&number, sizeof(number))));
    } else if (bytes_eq(key, part_string_set_get(&index->labels, get_u32(previous->data + at)))) {
        return get_u32(previous->data + at);
    }
    CHECK(part_string_set_intern(&index->labels, key, &number));
    put_u32(previous->data + at, number);
    return number;
}

bool index_builder_add(struct index_builder *index, struct bytes labels, uint32_t series)
{
    struct label label;
    const uint8_t *start = labels.data;
    for (size_t position = 0; labels_next(&labels, &label); position++) {
        const struct bytes key = bytes_of(start, (size_t)(labels.data - start));
        add_posting(index, intern_label(index, key, position), (uint16_t)series);
        start = labels.data;
    }
    return series + 1 == SECTION_SERIES_MAX || index->labels.keys.len >= KEYS_FULL_BYTES ||
           index->labels.count >= KEYS_FULL_COUNT ||
           index->ranges.len >= RANGES_FULL_COUNT * sizeof(struct series_range);
}

static int compare_entries(const void *left, const void *right, void *keys)
{
    return bytes_cmp(part_string_set_get(keys, ((const struct index_entry *)left)->key),
                     part_string_set_get(keys, ((const struct index_entry *)right)->key));
}

static void encode_postings(const struct index_builder *index, const struct index_entry *entry,
                            struct buf *postings)
{
    const struct series_range *ranges = (const void *)index->ranges.data;
    struct writer to = writer_of_cleared_buf(postings);
    uint32_t end = 0;
    uint32_t at = entry->first_range;
    do {
        const uint32_t length = ranges[at].last + 1U - ranges[at].first;
        write_varint(&to, 2 * (ranges[at].first - end) + (length > 1 ? 1 : 0));
        if (length > 1) {
            write_varint(&to, length);
        }
        end = ranges[at].last + 1U;
        at = ranges[at].next;
    } while (at != 0);
    CHECK_OK(to.err);
}

struct page_ref index_builder_finish(struct index_builder *index, struct block_output *output)
{
    struct index_entry *entries = (void *)index->entries.data;
    const uint32_t count = index->labels.count;
    if (count > 0) {
        qsort_r(entries, count, sizeof(*entries), compare_entries, &index->labels);
    }
    struct buf list = {.max = PAGE_BYTES_MAX};
    struct buf page = {.max = PAGE_BYTES_MAX};
    struct buf postings = {.max = PAGE_BYTES_MAX};
    struct buf last_key = {.max = BATCH_SERIES_LABELS_BYTES_MAX};
    struct writer to_list = writer_of(&list);
    struct writer to_page = writer_of(&page);
    for (uint32_t i = 0; i < count; i++) {
        encode_postings(index, &entries[i], &postings);
        sorted_key_write(&to_page, part_string_set_get(&index->labels, entries[i].key), &last_key);
        write_blob(&to_page, buf_bytes(&postings));
        if (page.len >= INDEX_PAGE_FULL_BYTES || i + 1 == count) {
            write_blob(&to_list, buf_bytes(&last_key));
            page_ref_write(&to_list, block_output_page(output, buf_bytes(&page)));
            page.len = last_key.len = 0;
        }
    }
    CHECK(to_list.err == ERR_OK && to_page.err == ERR_OK);
    const struct page_ref ref = block_output_page(output, buf_bytes(&list));
    buf_done(&list);
    buf_done(&page);
    buf_done(&postings);
    buf_done(&last_key);
    part_string_set_clear(&index->labels);
    index->entries.len = index->ranges.len = index->previous.len = 0;
    return ref;
}

/* ---- searching ------------------------------------------------------------------------------- */

/* Iterates over the keys that have a prefix. The section's list must be in the scratch memory. */
struct index_scan {
    struct block_input *input;
    uint32_t series_count;
    struct bytes prefix;
    struct bytes least; /* smaller keys are skipped */
    struct reader list;
    struct reader page;
    /* The fields below describe the current key. */
    struct label label;
    struct reader postings;
    uint64_t end; /* the end of the range that was read last */
};

static struct index_scan begin_index_scan(struct block_input *input,
                                          const struct block_section *section, struct bytes prefix)
{
    return (struct index_scan){.input = input,
                               .series_count = section->series_count,
                               .prefix = prefix,
                               .least = prefix,
                               .list = reader_of(buf_bytes(&input->scratch->index_list))};
}

/* Reads the next page that may have keys with the prefix, if there is one. */
static enum err read_next_index_page(struct index_scan *scan)
{
    struct block_scratch *scratch = scan->input->scratch;
    while (reader_left(&scan->page) == 0 && reader_left(&scan->list) > 0) {
        const struct bytes last_key = read_blob(&scan->list, BATCH_SERIES_LABELS_BYTES_MAX);
        const struct page_ref ref = page_ref_read(&scan->list);
        if (!reader_ok(&scan->list)) {
            return block_input_corrupt_error(scan->input, "the index");
        }
        if (bytes_cmp(last_key, scan->least) >= 0) {
            TRY(block_input_read_page(scan->input, ref, &scratch->index_page));
            scan->page = reader_of(buf_bytes(&scratch->index_page));
            buf_clear(&scratch->index_key);
        }
    }
    return ERR_OK;
}

static enum err next_index_key(struct index_scan *scan, bool *ret_found)
{
    struct buf *key = &scan->input->scratch->index_key;
    if (!reader_ok(&scan->postings)) {
        return block_input_corrupt_error(scan->input, "the index");
    }
    *ret_found = false;
    do {
        TRY(read_next_index_page(scan));
        if (reader_left(&scan->page) == 0) {
            return ERR_OK;
        }
        const bool has_key = sorted_key_read(&scan->page, key);
        scan->postings = reader_of(read_blob(&scan->page, PAGE_BYTES_MAX));
        if (!has_key || !reader_ok(&scan->page)) {
            return block_input_corrupt_error(scan->input, "the index");
        }
    } while (bytes_cmp(buf_bytes(key), scan->least) < 0);
    struct bytes encoded = buf_bytes(key);
    scan->end = 0;
    *ret_found = bytes_has_prefix(encoded, scan->prefix);
    return labels_next(&encoded, &scan->label)
               ? ERR_OK
               : block_input_corrupt_error(scan->input, "the index");
}

/* Reads the current key's next range, which ends at `scan->end`. Returns false after the last
 * range. The next call of next_index_key reports malformed postings. */
static bool next_series_range(struct index_scan *scan, uint64_t *ret_first)
{
    struct reader *from = &scan->postings;
    if (reader_left(from) == 0) {
        return false;
    }
    const uint64_t code = read_short_varint(from);
    const uint64_t length = code % 2 == 1 ? read_short_varint(from) : 1;
    *ret_first = scan->end + code / 2;
    if (*ret_first >= scan->series_count || length > scan->series_count - *ret_first) {
        (void)reader_take(from, SIZE_MAX);
    }
    scan->end = *ret_first + length;
    return reader_ok(from);
}

/* Returns the bits of the range [first, end) that are in the same word as `first`. */
static uint64_t range_mask(uint64_t first, uint64_t end)
{
    const uint64_t from_first = UINT64_MAX << first % 64;
    return end / 64 == first / 64 ? from_first & ~(UINT64_MAX << end % 64) : from_first;
}

static void set_range(uint64_t *bitmap, uint64_t first, uint64_t end)
{
    for (uint64_t at = first; at < end; at = (at | 63) + 1) {
        bitmap[at / 64] |= range_mask(at, end);
    }
}

/* Adds to `bitmap` the series for which the matcher's result differs from `accepts_empty`. */
static enum err find_deciding_series(struct index_scan scan, const struct label_matcher *matcher,
                                     uint64_t *bitmap)
{
    for (size_t next = 0;;) {
        bool is_found = false;
        bool matches = false;
        if (next < matcher->key_count) {
            scan.least = matcher->keys[next];
        } else if (matcher->key_count > 0) {
            scan.list = scan.page = (struct reader){0};
        }
        TRY(next_index_key(&scan, &is_found));
        if (!is_found) {
            return ERR_OK;
        }
        const struct bytes key = buf_bytes(&scan.input->scratch->index_key);
        while (next < matcher->key_count && bytes_cmp(matcher->keys[next], key) <= 0) {
            next++;
        }
        TRY(label_matcher_test(matcher, scan.label.value, &matches, scan.input->note));
        for (uint64_t first = 0;
             matches != matcher->accepts_empty && next_series_range(&scan, &first);) {
            set_range(bitmap, first, scan.end);
        }
    }
}

enum err index_select(struct block_input *input, const struct block_section *section,
                      const struct series_selector *selector, uint64_t *bitmap)
{
    const size_t word_count = section_bitmap_length(section);
    memset(bitmap, 0, word_count * sizeof(*bitmap));
    set_range(bitmap, 0, section->series_count);
    if (selector->count == 0) {
        return ERR_OK;
    }
    TRY(block_input_read_page(input, section->index_list, &input->scratch->index_list));
    uint64_t *deciding = mem_alloc_array(word_count, sizeof(*deciding));
    uint64_t remaining = 1;
    enum err err = ERR_OK;
    for (size_t i = 0; i < selector->count && remaining != 0 && err == ERR_OK; i++) {
        const struct label_matcher *matcher = &selector->matchers[i];
        err = find_deciding_series(begin_index_scan(input, section, buf_bytes(&matcher->prefix)),
                                   matcher, deciding);
        remaining = 0;
        for (size_t word = 0; word < word_count; word++) {
            bitmap[word] &= matcher->accepts_empty ? ~deciding[word] : deciding[word];
            remaining |= bitmap[word];
            deciding[word] = 0;
        }
    }
    mem_free(deciding);
    return err;
}

/* True if a series in `bitmap` has the current key. */
static bool key_is_in_use(struct index_scan *scan, const uint64_t *bitmap)
{
    uint64_t common = 0;
    for (uint64_t at = 0; next_series_range(scan, &at);) {
        for (; at < scan->end; at = (at | 63) + 1) {
            common |= bitmap[at / 64] & range_mask(at, scan->end);
        }
    }
    return common != 0;
}

static enum err list_keys_in_use(struct index_scan scan, const uint64_t *bitmap,
                                 const struct label_listing *listing, struct buf *last_text)
{
    for (;;) {
        bool is_found = false;
        TRY(next_index_key(&scan, &is_found));
        if (!is_found) {
            return ERR_OK;
        }
        const struct bytes text = listing->name.len > 0 ? scan.label.value : scan.label.name;
        if (key_is_in_use(&scan, bitmap) && !bytes_eq(text, buf_bytes(last_text))) {
            buf_clear(last_text);
            CHECK_OK(buf_append(last_text, text));
            TRY(listing->each(listing->context, text));
        }
    }
}

enum err index_list_labels(struct block_input *input, const struct block_section *section,
                           const uint64_t *bitmap, const struct label_listing *listing)
{
    TRY(block_input_read_page(input, section->index_list, &input->scratch->index_list));
    struct buf last_text = {.max = BATCH_SERIES_LABELS_BYTES_MAX};
    struct buf prefix = {.max = SIZE_MAX / 4};
    struct writer to = writer_of(&prefix);
    if (listing->name.len > 0) {
        write_blob(&to, listing->name);
    }
    CHECK_OK(to.err);
    const enum err err = list_keys_in_use(begin_index_scan(input, section, buf_bytes(&prefix)),
                                          bitmap, listing, &last_text);
    buf_done(&prefix);
    buf_done(&last_text);
    return err;
}
