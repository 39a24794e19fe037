/* Private declarations of the part module: the file format, and the helpers for sealing and
 * scanning.
 *
 * docs/internals/disk-format.md describes the byte layout, and ADR 0048 gives the reasons.
 *
 *   part    = header | { section } | [ samples ] | ids | directory of all these chunks
 *   section = { the columns of a block } | for each kind { the filter of a block } |
 *             templates and vocabulary | streams | blocks
 *   samples = { filter | series | times | batches | values } | a row for each of these sections
 *
 * A section holds only as many streams as fit in one table, so no buffer grows with the total
 * number of streams. The lines of a section are numbered in order of stream and time. Each stream
 * and each block covers a range of these numbers.
 *
 * Metric samples in the binary form (sample.h) are stored in sample sections. That form needs
 * feature level 3, so a part with such sections never reaches a node that cannot read them. */
#ifndef PART_PART_PRIV_H
#define PART_PART_PRIV_H

#include "lines/packed.h"
#include "part/part.h"
#include "part/part_set.h"
#include "request_pack/request_pack.h"
#include "segment/segment.h"

#include <zstd.h>

enum part_column {
    PART_TIMES,
    PART_BATCHES,
    PART_LENGTHS,
    PART_TEXT,
    PART_METADATA,
    PART_COLUMNS
};

enum part_bloom_filter_kind {
    PART_TOKENS,
    PART_GRAMS,
    PART_VALUES,
    PART_FILTERS
};

enum part_table_kind {
    PART_TEMPLATES,
    PART_STREAMS,
    PART_BLOCKS,
    PART_TABLES
};

enum part_sample_chunk_kind {
    PART_SAMPLE_FILTER,
    PART_SAMPLE_SERIES,
    PART_SAMPLE_TIMES,
    PART_SAMPLE_BATCHES,
    PART_SAMPLE_VALUES,
    PART_SAMPLE_CHUNKS
};

enum {
    PART_HEAD_BYTES = 72,
    PART_LINE_BYTES_MIN = 10, /* smallest encoded size of a line in a segment */
    PART_CHUNKS_MAX = 16 * 1024,
    /* a block takes no more lines once it has this much text and metadata */
    PART_BLOCK_FULL_BYTES = 256 * 1024,
    PART_BLOCK_LINES_MAX = 16 * 1024,
    PART_BLOCK_ENTRY_BYTES = 24,
    /* The table of blocks ends with the vocabulary's size (u32) and the number of blocks that the
     * vocabulary covers (u16). Versions without vocabularies ignore less than a whole entry. */
    PART_BLOCKS_TRAILER_BYTES = 6,
    PART_VOCABULARY_BYTES_MAX = 192 * 1024,
    /* a section takes no more streams once any of its tables is this large */
    PART_TABLE_FULL_BYTES = 256 * 1024,
    PART_CHUNK_BYTES_MAX = 640 * 1024, /* size limit for every chunk except the batch IDs */
    PART_IDS_BYTES_MAX = SEGMENT_BYTES_MAX / SEGMENT_HEAD_BYTES * BATCH_ID_BYTES,
    PART_FILTER_BYTES_MAX = 32 * 1024,
    /* total label bytes of the distinct streams tracked at one time */
    PART_LABELS_BYTES_MAX = 4 * 1024 * 1024,
    PART_STREAMS_MAX = 64 * 1024,
    PART_TEMPLATES_RECENT = 1024,
    PART_TEMPLATES_MAX = 256 /* templates per stream, not counting the catch-all template */
};

/* Returns the statistics of a stream that has these labels and no lines yet. */
static inline struct part_stream_stats part_empty_stream_stats(struct bytes labels)
{
    return (struct part_stream_stats){.labels = labels, .oldest = INT64_MAX};
}

static inline void part_stream_count_line(struct part_stream_stats *stream,
                                          const struct log_entry *line)
{
    stream->oldest = line->time < stream->oldest ? line->time : stream->oldest;
    stream->newest = line->time > stream->newest ? line->time : stream->newest;
    stream->lines++;
    stream->text_bytes += line->text.len;
}

static inline bool part_scan_overlaps_time_range(const struct part_scan *scan, int64_t oldest,
                                                 int64_t newest)
{
    return oldest <= scan->to && newest >= scan->from;
}

/* Adds `bytes` to the progress counter, if there is one. Returns ERR_CANCELED if the operation was
 * canceled. */
static inline enum err part_report_progress(struct progress *progress, uint64_t bytes)
{
    if (progress == NULL) {
        return ERR_OK;
    }
    progress_add(progress, bytes);
    return progress_is_canceled(progress) ? ERR_CANCELED : ERR_OK;
}

/* ---- part_chunks.c: the file as a sequence of numbered chunks -------------------------------- */

/* Writes the chunks of a part file. The first error is kept in `err`, and later calls do
 * nothing. */
struct part_file_output {
    struct disk_file *file;
    struct err_note *note;
    enum err err;
    uint64_t offset;    /* file offset at which `pending` will be written */
    struct buf pending; /* buffered bytes that are not yet written */
    struct buf directory;
    bool has_samples; /* the part has sample sections */
    ZSTD_CCtx *zstd;
};

void part_output_init(struct part_file_output *output, struct disk_file *file,
                      struct err_note *note);
void part_output_done(struct part_file_output *output);
/* These two append the next chunk: part_output_compressed compresses it, and
 * part_output_uncompressed stores it uncompressed. */
void part_output_compressed(struct part_file_output *output, struct bytes chunk);
void part_output_uncompressed(struct part_file_output *output, struct bytes chunk);
ERR_CHECKED enum err part_output_finish(struct part_file_output *output,
                                        const struct part_summary *summary);
/* Overwrites the summary in the header of a part that has just been written. */
ERR_CHECKED enum err part_summary_replace(struct disk_file *part,
                                          const struct part_summary *summary,
                                          struct err_note *note);

struct part_file_input {
    struct disk_file *file;
    struct err_note *note;
    struct part_summary summary;
    uint32_t chunk_count;
    bool has_samples; /* the part has sample sections */
    /* The fields below are private to part_chunks.c. */
    uint32_t directory_at;
    uint32_t directory_crc;
    struct buf directory;
    struct buf stored;
    ZSTD_DCtx *zstd;
};

void part_input_init(struct part_file_input *input);
void part_input_done(struct part_file_input *input);
/* part_input_open switches the input to `file` and reads its header. part_input_read_directory then
 * reads the chunk directory, which part_input_read_chunk requires. */
ERR_CHECKED enum err part_input_open(struct part_file_input *input, struct disk_file *file,
                                     struct err_note *note);
ERR_CHECKED enum err part_input_read_directory(struct part_file_input *input);
/* Reads chunk `number` into `to`, replacing the buffer's contents. Returns ERR_IO, or ERR_CORRUPT
 * if the chunk is corrupt or exceeds the buffer's size limit. */
ERR_CHECKED enum err part_input_read_chunk(struct part_file_input *input, uint32_t number,
                                           struct buf *to);
/* Returns ERR_CORRUPT, and sets the input's error message to say that `what` is corrupt. */
enum err part_input_corrupt_error(const struct part_file_input *input, const char *what);

/* ---- part_bloom_filter.c: Bloom filters for blocks, and vocabularies for sections ------------ */

/* Collects the distinct words of a section, each followed by a line feed. */
struct part_vocabulary {
    struct buf text;
    uint32_t covered_blocks; /* all words of this many leading blocks are in `text` */
    /* The fields below are private to part_bloom_filter.c. */
    uint32_t blocks;
    uint32_t *slots;
};

void part_vocabulary_init(struct part_vocabulary *vocabulary);
void part_vocabulary_done(struct part_vocabulary *vocabulary);
/* Collects the keys of one Bloom filter while the filter is being built. */
struct part_bloom_keys;
/* Creates a collector for at most `keys_max` keys per block, including duplicates. */
struct part_bloom_keys *part_bloom_keys_new(size_t keys_max);
void part_bloom_keys_free(struct part_bloom_keys *keys);
/* Adds the tokens and words of a section's next block to `keys`, which is indexed by the kind of
 * filter, and adds the words to the vocabulary. Packs have words, but no tokens. */
void part_bloom_keys_add_text(struct part_bloom_keys **keys, struct part_vocabulary *vocabulary,
                              struct bytes text, bool is_packed);
void part_bloom_keys_add_value(struct part_bloom_keys *values, struct bytes value);
void part_bloom_keys_add_metadata_values(struct part_bloom_keys *values, struct bytes metadata);
/* Builds the Bloom filter, appends it to `to` as a blob, and clears the keys. */
void part_bloom_keys_build_filter(struct part_bloom_keys *keys, enum part_bloom_filter_kind kind,
                                  struct writer *to);

/* part_bloom_is_useful_for_text returns whether a filter of this kind (PART_TOKENS or PART_GRAMS)
 * can ever exclude `needle`. The other two functions return false if `filter` proves that the block
 * does not contain the text or value. */
bool part_bloom_is_useful_for_text(enum part_bloom_filter_kind kind, struct bytes needle);
bool part_bloom_may_have_text(enum part_bloom_filter_kind kind, struct bytes filter,
                              struct bytes needle);
bool part_bloom_may_have_value(struct bytes filter, struct bytes value);

enum {
    PART_WORD_KEYS_MAX = 16
};

/* A word of a needle, and the keys of the words in a section's vocabulary that contain it. */
struct part_needle_word {
    struct bytes text;
    bool applies_to_packs;
    uint32_t key_count;
    uint32_t keys[PART_WORD_KEYS_MAX];
};

/* Removes the next word from the front of `*needle`. Returns false if no word is left. `in_packs`
 * is a text that every matching pack contains. */
bool part_needle_next_word(struct bytes *needle, struct bytes in_packs,
                           struct part_needle_word *ret_word);
/* Sets the keys of `word`. Returns false if there are more than PART_WORD_KEYS_MAX. */
bool part_vocabulary_find(struct bytes vocabulary, struct part_needle_word *word);
/* Returns false if a token filter lacks all keys of the word, or a gram filter lacks one of its
 * grams. */
bool part_bloom_may_have_word(enum part_bloom_filter_kind kind, struct bytes filter,
                              const struct part_needle_word *word);

/* ---- part_template.c: the templates of one stream -------------------------------------------- */

struct part_line_template_counts {
    struct part_string_set texts;
    struct part_stream_stats lines[PART_TEMPLATES_MAX + 1];
    uint8_t recent[PART_TEMPLATES_RECENT]; /* by CRC: the probable number of a template */
    bool is_of_samples;
    struct bytes labels;
};

void part_templates_init(struct part_line_template_counts *templates);
void part_templates_done(struct part_line_template_counts *templates);
/* Discards the previous stream's templates and starts a new stream. `labels` is not copied and must
 * stay valid. */
void part_templates_begin_stream(struct part_line_template_counts *templates, struct bytes labels);
/* Counts the line, and returns the counts of its template; NULL in a stream of samples. */
struct part_stream_stats *part_templates_count_line(struct part_line_template_counts *templates,
                                                    const struct log_entry *line);

/* ---- part_walk.c: iterating over a segment's intact lines, without duplicate batches --------- */

/* Consecutive, well-formed lines of one batch and stream. The data is valid only during the
 * callback. With the walk's `keeps_all`, `lines` stays valid as long as the window does. */
struct part_consecutive_lines {
    struct part_stream_stats stream;
    struct bytes lines;
    const struct batch_id *id;
    uint32_t batch; /* the batch's number in the walk's `ids` */
};

struct part_segment_walk {
    struct disk_file *file;
    uint64_t size;
    /* time range and direction; NULL visits all records from the start */
    const struct part_scan *times;
    struct buf *window; /* read buffer; its size limit must be at least PART_WINDOW_BYTES */
    size_t ahead_bytes; /* minimum size of a read */
    /* Keeps all that was read in `window`, at its file offset and without moving it. The window's
     * size limit must be SEGMENT_BYTES_MAX. */
    bool keeps_all;
    enum err (*run)(struct part_segment_walk *walk, const struct part_consecutive_lines *run);
    struct err_note *note;
    /* IDs of the batches delivered so far; must be empty at the start */
    struct part_string_set *ids;
    uint64_t damaged_bytes; /* corrupt bytes skipped; a backward walk may count some twice */
    /* Private: the file offset of the data in `window`. */
    uint64_t window_at;
};

enum {
    PART_WINDOW_BYTES = 1024 * 1024
};

/* Calls `walk->run` for each run of lines in the segment. Returns ERR_IO or the callback's error on
 * failure. */
ERR_CHECKED enum err part_walk_segment(struct part_segment_walk *walk);
/* Repeats a forward walk that has `keeps_all`, without reading the file. */
ERR_CHECKED enum err part_rewalk_segment(struct part_segment_walk *walk);

/* ---- part_block.c: writing and reading the blocks of a section ------------------------------- */

struct part_block_writer;
struct part_block_writer *part_block_writer_new(struct part_file_output *output,
                                                uint64_t segment_bytes);
void part_block_writer_free(struct part_block_writer *blocks);
/* Starts a stream. Packs and other lines never share a block. Returns the keys of the current
 * block's value filter, which stay valid until the blocks are freed. */
struct part_bloom_keys *part_blocks_begin_stream(struct part_block_writer *blocks, bool is_packed);
void part_blocks_add_line(struct part_block_writer *blocks, const struct log_entry *line,
                          uint32_t batch);
/* Flushes the last block, then writes the filters of all blocks, the given template and stream
 * tables, and the block table. Appends the section's vocabulary to `templates`. */
void part_blocks_end_section(struct part_block_writer *blocks, struct buf *templates,
                             struct bytes streams);

/* A row of the table of blocks. */
struct part_block_header {
    int64_t oldest;
    int64_t newest;
    uint32_t lines;
    uint32_t unit_ns; /* unit of the stored timestamp deltas, in ns */
};

/* Appends `count` timestamps to `column`, and the row that describes them to `table`. */
void part_write_times_and_block_header(const int64_t *times, uint32_t count, struct buf *column,
                                       struct buf *table);
/* Reads the next row of the block table. Returns false if the row is malformed. */
bool part_read_block_header(struct reader *table, struct part_block_header *ret_block);

/* An iterator over the lines of a block. */
struct part_block_cursor {
    struct part_block_header block;
    struct reader columns[PART_COLUMNS];
    bool has_text; /* whether the text column was read; `has_metadata` likewise */
    bool has_metadata;
    /* The previous line's time, in ns since `block.oldest`; `batch` is its batch number. Both start
     * at 0. */
    uint64_t time;
    uint64_t batch;
};

/* Decodes the block's next line. Returns false if the data is malformed. */
bool part_cursor_next(struct part_block_cursor *cursor, struct log_entry *ret_line);

/* ---- part_scan.c, part_read.c: scanning a segment or a part ---------------------------------- */

/* Pieces of a scan's needles that exclude a pack without rendering it. Either may be empty. */
struct access_log_search_hints {
    struct bytes id;   /* an ID that every matching line contains */
    struct bytes text; /* bytes that every matching entry has in one of its stored texts */
};

struct part_reader {
    struct part_file_input input;
    struct buf columns[PART_COLUMNS];
    struct buf tables[PART_TABLES];
    struct buf filter;
    struct buf ids;
    struct buf sample_table;
    struct access_log_search_hints packs; /* of the current scan */
    /* The fields below are used only to scan segments. */
    struct buf window;
    struct part_string_set batches;
    struct part_string_set streams;
    struct part_line_template_counts templates;
};

/* Searches a buffer of many lines for the first needle (search string) in one pass, instead of line
 * by line. The lines must be tested in buffer order. */
struct part_substring_matcher {
    const struct part_scan *scan;
    const uint8_t *hit; /* next occurrence of the needle, or `end` if there is none */
    const uint8_t *end;
};

/* Prepares the search in `all`, a buffer of many lines. Returns false if some needle does not occur
 * in the buffer at all. */
bool part_matcher_init(struct part_substring_matcher *matcher, const struct part_scan *scan,
                       struct bytes all);
/* True if the line is within the scan's time range and satisfies its hints. */
bool part_matcher_accepts(struct part_substring_matcher *matcher, const struct part_line *line);
bool part_any_label_has_value(struct bytes labels, struct bytes value);

/* Scans a sealed part. If `with_filters` is set, reads all Bloom filters and text columns, even
 * those that the scan does not need. */
ERR_CHECKED enum err part_read(struct part_reader *reader, struct disk_file *file,
                               struct part_scan *scan, bool with_filters, struct err_note *note);

/* ---- part_access_log_packs.c: the stored lines of a packed stream ---------------------------- */

enum {
    PART_ID_BYTES = 2 * REQUEST_TRACE_ID_BYTES
};

struct access_log_search_hints part_derive_access_log_hints(const struct part_search_hints *hints);
/* These two return false if the line is not exactly one pack. Neither reads the entries. */
bool part_parse_pack(const struct log_entry *line, struct request_pack *ret_pack);
bool part_stream_count_packed_lines(struct part_stream_stats *stream, const struct log_entry *line);
/* Adds the entries of a pack to `templates`, and their IDs to `values`, which may be NULL. */
void part_pack_index_ids_and_templates(const struct log_entry *line,
                                       struct part_line_template_counts *templates,
                                       struct part_bloom_keys *values);
/* Passes the entries of a pack that match the scan to its line callback, and returns that
 * callback's error. Sets `*ret_is_malformed` if some entries cannot be read. */
ERR_CHECKED enum err part_scan_access_log_pack(struct part_reader *reader, struct part_scan *scan,
                                               const struct part_line *stored,
                                               bool *ret_is_malformed);

/* Returns the labels of a stream as the scan's callbacks get them. */
static inline struct bytes part_labels_for_scan_callback(const struct part_scan *scan,
                                                         struct bytes stored)
{
    return scan->keeps_packs ? stored : labels_without_pack_mark(stored);
}

/* ---- part_samples_write.c, part_samples_read.c: the sample sections -------------------------- */

enum {
    /* A series' values are stored as integers with fewer decimal places than this, or else raw. */
    PART_DIGITS_RAW = 10
};

static inline double part_power_of_ten(uint8_t digits)
{
    static const double powers[PART_DIGITS_RAW] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};
    return powers[digits];
}

static inline double part_decimal_to_double(int64_t whole, uint8_t digits)
{
    return (double)whole / part_power_of_ten(digits);
}

/* True if the run belongs in a sample section: its stream is a metric, and all its lines are binary
 * samples without metadata. */
bool part_lines_are_metric_samples(const struct part_consecutive_lines *run);

struct part_sample_writer;
/* Creates a writer for at most `sample_count` samples. Call after the last section of lines. */
struct part_sample_writer *part_sample_writer_new(struct part_file_output *output,
                                                  uint64_t sample_count);
void part_sample_writer_free(struct part_sample_writer *samples);
/* Adds a run for which part_lines_are_metric_samples is true. */
void part_samples_add(struct part_sample_writer *samples, const struct part_consecutive_lines *run);
void part_samples_finish(struct part_sample_writer *samples);

/* Reads the table of sample sections of the open part, and finds their first chunk. Returns
 * ERR_CORRUPT or ERR_IO on failure. */
ERR_CHECKED enum err part_samples_locate(struct part_reader *reader, uint32_t *ret_first_chunk);
/* Scans the sections that part_samples_locate has found, and returns errors like part_scan. Always
 * sets `*ret_streams_wanted` to the count of stream numbers that it has used. */
ERR_CHECKED enum err part_scan_samples(struct part_reader *reader, struct part_scan *scan,
                                       bool with_filters, uint32_t first_chunk,
                                       uint32_t *ret_streams_wanted);

#endif
