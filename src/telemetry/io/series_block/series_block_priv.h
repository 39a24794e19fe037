/* Private declarations of the series_block module.
 *
 * docs/internals/disk-format.md describes the byte layout, and ADR 0137 gives the reasons. A block
 * is a tree of compressed pages, in which each reference holds the checksum of its page:
 *
 *   header --> sources
 *          --> sections --> list of series pages --> series page --> data pages, with chunks
 *                       --> list of index pages  --> index page
 *
 * A section is a range of the sorted series, with an index of its own. Its size is limited, which
 * bounds the memory of writers and readers. Segments and parts are read by converting them to
 * blocks in memory. */
#ifndef SERIES_BLOCK_SERIES_BLOCK_PRIV_H
#define SERIES_BLOCK_SERIES_BLOCK_PRIV_H

#include "lines/batch.h"
#include "part/part_set.h"
#include "series_block/series_block.h"
#include "series_block/series_reader.h"

#include <zstd.h>

enum {
    BLOCK_HEAD_BYTES = 110,
    PAGE_REF_BYTES = 20,
    PAGE_BYTES_MAX = 16 * 1024 * 1024,
    SECTION_SERIES_MAX = 64 * 1024,
    CHUNK_SAMPLES_MAX = 1024,
    NS_PER_MS = 1000 * 1000
};

/* Reads a varint like read_varint, but without a call for one or two bytes. */
static inline uint64_t read_short_varint(struct reader *from)
{
    const uint8_t *at = from->at;
    if (reader_left(from) < 2 || (at[0] & at[1]) >= 0x80) {
        return read_varint(from);
    }
    const unsigned is_long = at[0] >> 7;
    from->at += 1 + is_long;
    return (at[0] & 0x7fU) | ((unsigned)at[1] << 7 & (0 - is_long));
}

/* ---- series_page.c: pages and the header ----------------------------------------------------- */

struct page_ref {
    uint64_t offset;
    uint32_t stored_bytes; /* equals `bytes` if the page is not compressed */
    uint32_t bytes;
    uint32_t crc;
};

struct block_header {
    struct series_block_summary summary;
    struct page_ref sources;
    struct page_ref sections;
};

void page_ref_write(struct writer *to, struct page_ref ref);
struct page_ref page_ref_read(struct reader *from);

/* Appends `key` as its difference from `*last`, and replaces `*last` with it. */
void sorted_key_write(struct writer *to, struct bytes key, struct buf *last);
/* Replaces `*key` with the next key. Returns false if that key is malformed or not greater. */
bool sorted_key_read(struct reader *from, struct buf *key);

/* Writes the pages of a block. The first error is kept in `err`, and later calls do nothing. */
struct block_output {
    struct disk_file *file; /* if NULL, the whole block stays in `pending` */
    struct err_note *note;
    enum err err;
    uint64_t offset; /* file offset at which `pending` will be written */
    struct buf pending;
    ZSTD_CCtx *zstd;
};

void block_output_init(struct block_output *output, struct disk_file *file, struct err_note *note);
void block_output_done(struct block_output *output);
struct page_ref block_output_page(struct block_output *output, struct bytes page);
ERR_CHECKED enum err block_output_finish(struct block_output *output,
                                         const struct block_header *header);

/* Memory that the blocks of one reader share. It holds nothing between calls. */
struct block_scratch {
    struct progress *progress;
    ZSTD_DCtx *zstd;
    struct buf stored;
    struct buf index_list;
    struct buf index_page;
    struct buf index_key;
};

void block_scratch_init(struct block_scratch *scratch, struct progress *progress);
void block_scratch_done(struct block_scratch *scratch);

struct block_input {
    struct disk_file *file; /* NULL if the block is in `memory` */
    struct bytes memory;
    struct block_scratch *scratch; /* not needed for the header */
    struct err_note *note;
    /* The fields below are set by block_input_read_header. */
    uint64_t size;
    struct block_header header;
};

ERR_CHECKED enum err block_input_read_header(struct block_input *input);
/* Replaces the contents of `to` with a page. Returns ERR_CORRUPT, ERR_IO or ERR_CANCELED. */
ERR_CHECKED enum err block_input_read_page(struct block_input *input, struct page_ref ref,
                                           struct buf *to);
/* Returns ERR_CORRUPT, and sets the input's note to say that `what` is corrupt. */
enum err block_input_corrupt_error(const struct block_input *input, const char *what);
/* Adds `bytes` to `progress`, which may be NULL. Returns ERR_CANCELED if the work was canceled. */
ERR_CHECKED enum err block_report_progress(struct progress *progress, uint64_t bytes);

/* ---- series_chunk.c: consecutive samples of a series ----------------------------------------- */

/* The description of a chunk in its series page. */
struct chunk_info {
    int64_t oldest;
    int64_t newest;
    uint32_t count;
    uint8_t encoding;
};

struct chunk_builder {
    uint32_t count;
    uint32_t after_exception; /* the position after the last sample in `exceptions` */
    struct buf exceptions;    /* staleness markers and native histograms */
    int64_t times[CHUNK_SAMPLES_MAX];
    double values[CHUNK_SAMPLES_MAX];
    int64_t decimals[CHUNK_SAMPLES_MAX];
};

/* Adds samples of `run` from position `*at` on, and advances `*at`. Returns true if the chunk is
 * full. */
bool chunk_builder_add(struct chunk_builder *chunk, const struct sample_run *run, size_t *at);
/* Appends the chunk, which must have a sample, to `to`, and empties the builder. */
struct chunk_info chunk_builder_finish(struct chunk_builder *chunk, struct buf *to);

/* Arrays for decoded samples. Initialize with zeros. */
struct chunk_samples {
    int64_t *times;
    double *values;
    struct bytes *histograms;
    uint32_t capacity;
};

void chunk_samples_done(struct chunk_samples *samples);
/* Returns false if the chunk is malformed. The run points into `samples` and `chunk`. */
bool chunk_decode(const struct chunk_info *info, struct bytes chunk, struct chunk_samples *samples,
                  struct sample_run *ret_run);

/* ---- series_selector.c: compiled label matchers ---------------------------------------------- */

struct label_matcher {
    struct bytes name;
    struct bytes value;
    struct regex_go *regex; /* NULL for = and != */
    bool is_negated;
    bool accepts_empty;
    /* A prefix of every encoded label for which the result differs from `accepts_empty`. */
    struct buf prefix;
    /* Those encoded labels in ascending order, if the regular expression lists them. */
    struct bytes *keys;
    size_t key_count;
    struct buf key_bytes;
};

struct series_selector {
    struct label_matcher *matchers; /* those without a regular expression come first */
    size_t count;
    /* The first OWNER_MATCHER, or NULL. It is not in `matchers`, so the index does not apply it. */
    const struct ql_matcher *owners;
};

/* The selector borrows `matchers`, and must be passed to series_selector_done even on failure. */
ERR_CHECKED enum err series_selector_init(struct series_selector *selector,
                                          const struct ql_matcher *matchers, struct err_note *note);
void series_selector_done(struct series_selector *selector);
/* These two return ERR_TOO_LARGE if a regular expression is too expensive. */
ERR_CHECKED enum err label_matcher_test(const struct label_matcher *matcher, struct bytes value,
                                        bool *ret_matches, struct err_note *note);
ERR_CHECKED enum err series_selector_test(const struct series_selector *selector,
                                          struct bytes labels, bool *ret_matches,
                                          struct err_note *note);

/* ---- series_index.c: the index of a section -------------------------------------------------- */

struct index_builder {
    struct part_string_set labels; /* each key is one encoded label */
    struct buf entries;            /* for each key */
    struct buf ranges;
    struct buf previous; /* the key numbers of the previous series' labels */
};

void index_builder_init(struct index_builder *index);
void index_builder_done(struct index_builder *index);
/* Adds the next series of the section, and returns true if the index can take no more. */
bool index_builder_add(struct index_builder *index, struct bytes labels, uint32_t series);
/* Writes the index pages and their list, returns the list's page, and empties the builder. */
struct page_ref index_builder_finish(struct index_builder *index, struct block_output *output);

/* A row of the table of sections. */
struct block_section {
    uint32_t series_count;
    struct page_ref series_list;
    struct page_ref index_list;
};

/* A set of a section's series is a bitmap with this many words. */
static inline size_t section_bitmap_length(const struct block_section *section)
{
    return section->series_count / 64 + 1;
}

/* Sets `bitmap` to the series that match the selector. */
ERR_CHECKED enum err index_select(struct block_input *input, const struct block_section *section,
                                  const struct series_selector *selector, uint64_t *bitmap);

/* The arguments of series_reader_list_labels. */
struct label_listing {
    struct bytes name;
    series_label_fn *each;
    void *context;
};

/* Lists the label names or values of the series in `bitmap`. */
ERR_CHECKED enum err index_list_labels(struct block_input *input,
                                       const struct block_section *section, const uint64_t *bitmap,
                                       const struct label_listing *listing);

/* ---- series_block_write.c -------------------------------------------------------------------- */

/* An immutable block in memory, which threads may share. */
struct memory_block {
    atomic_uint references;
    uint64_t samples;
    size_t size;
    uint8_t content[];
};

/* Writes the series of `from` as a block with one reference. Returns errors like
 * series_block_write. */
ERR_CHECKED enum err memory_block_new(struct series_cursor *from, struct progress *progress,
                                      struct memory_block **ret_block, struct err_note *note);
struct memory_block *memory_block_ref(struct memory_block *block);
/* Accepts NULL. */
void memory_block_unref(struct memory_block *block);

/* ---- series_block_cursor.c: the selected series of some blocks ------------------------------- */

/* Cursors over blocks that share a selection. */
struct block_set {
    struct series_selection selection;
    struct series_selector selector;
    struct block_scratch scratch;
    struct series_cursor **cursors;
    size_t count;
    struct series_cursor *merged;
    struct disk_file *failed_file;
};

/* The set must not move, and must be passed to block_set_done even on failure. */
ERR_CHECKED enum err block_set_init(struct block_set *set, const struct series_selection *selection,
                                    struct err_note *note);
void block_set_done(struct block_set *set);
/* Adds a block if it overlaps the time range, and returns its summary in any case. */
ERR_CHECKED enum err block_set_add_file(struct block_set *set, struct disk_file *file,
                                        struct series_block_summary *ret_summary,
                                        struct err_note *note);
/* Adds a block if it overlaps the time range. The set takes a reference of its own. */
void block_set_add_memory(struct block_set *set, struct memory_block *block);
/* Returns the cursor over all blocks. Call either this function or block_set_list_labels, once. */
struct series_cursor *block_set_merge(struct block_set *set);
ERR_CHECKED enum err block_set_list_labels(struct block_set *set,
                                           const struct label_listing *listing,
                                           struct err_note *note);

/* ---- series_table.c: samples that arrive in any order ---------------------------------------- */

struct series_table;

struct series_table *series_table_new(void);
/* Accepts NULL. */
void series_table_free(struct series_table *table);
/* Makes `labels` the series to which the following samples belong. */
void series_table_begin_series(struct series_table *table, struct bytes labels);
/* Adds a sample in any form of sample.h. Ignores other text. */
void series_table_add(struct series_table *table, int64_t time, struct bytes text);
/* Returns the memory that the table uses, or 0 if it is empty. Must stay below 1 GiB. */
size_t series_table_bytes(const struct series_table *table);
/* Returns the part of that memory that the samples use. */
size_t series_table_sample_bytes(const struct series_table *table);
/* Sorts the table, which then takes no more samples, and returns its cursor. */
struct series_cursor *series_table_sort(struct series_table *table);

/* ---- series_segment.c, series_segment_cache.c ------------------------------------------------ */

/* The position of a reader in a segment. */
struct segment_position {
    uint64_t offset;        /* the start of the next record */
    uint64_t damaged_bytes; /* corrupt bytes skipped so far */
};

/* Adds the samples of the records between `*position` and the segment's size to `table`, and
 * advances the position. Stops earlier once the table's samples take `full_bytes`. Returns ERR_IO
 * or ERR_CANCELED on failure. */
ERR_CHECKED enum err segment_collect_samples(const struct series_file *segment,
                                             struct segment_position *position,
                                             struct series_table *table, size_t full_bytes,
                                             struct progress *progress, struct err_note *note);
/* Adds a segment to `set` as blocks in memory, through the selection's cache if there is one.
 * Returns errors like series_reader_add. */
ERR_CHECKED enum err block_set_add_segment(struct block_set *set, const struct series_file *segment,
                                           struct err_note *note);

#endif
