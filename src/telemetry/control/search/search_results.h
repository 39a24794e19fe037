/* Declares the three kinds of search response: log lines, tallies and time series. For
 * each kind, a *_scan function reads one log file into a response body (search_response.h), and a
 * *_merge function merges such bodies.
 *
 * A *_scan function appends the body. It fails with ERR_CANCELED, or with ERR_BAD_INPUT or
 * ERR_TOO_LARGE and the reason in `search->note`. A *_merge function returns ERR_MISMATCH for a
 * malformed body, and then merges none of it. It returns ERR_FULL if only a portion of the body fit
 * in memory. Each struct here is valid and empty when zeroed. */
#ifndef SEARCH_SEARCH_RESULTS_H
#define SEARCH_SEARCH_RESULTS_H

#include "search/search_response.h"

/* State for reading one log file (a segment or part) for a query. */
struct walk {
    const struct query *query;
    const struct unit_source *source;
    struct deletion_filter *deletions;
    struct buf *to;
    bool is_cut; /* true if the output was truncated because the buffer was full */
    enum err damage;
    uint64_t blocks_read;
    uint64_t blocks_spared;
    struct err_note note;
};

/* Runs `scan`, whose callbacks must be set, over the file. ERR_FULL from a callback and corruption
 * of the file are recorded in `search` instead of being returned as errors. */
ERR_CHECKED enum err walk_scan(struct walk *walk, struct part_scan *scan, struct times times);
/* Reads a blob that must be a valid label set. If the blob is invalid, puts the reader into its
 * error state. */
struct bytes answer_read_labels(struct reader *from);

/* Returns a hash of the stream, timestamp, text and metadata of an entry. */
uint64_t entry_fingerprint(struct hash_seed seed, struct bytes labels,
                           const struct log_entry *line);

/* ---- lines ----------------------------------------------------------------------------------- */

struct best_line;

struct best_lines {
    struct best_line **lines; /* in the requested order */
    size_t count;
    size_t bytes;
    /* true if the list was truncated for lack of memory, so the lines after the last are unknown */
    bool is_cut;
    struct search_line *shown;
};

ERR_CHECKED enum err best_lines_scan(struct walk *walk);
ERR_CHECKED enum err best_lines_merge(struct best_lines *best, const struct query *query,
                                      struct bytes body, bool is_cut);
struct times best_lines_times(const struct best_lines *best, const struct query *query);
void best_lines_show(struct best_lines *best, struct search_result *result);
void best_lines_done(struct best_lines *best);

/* ---- tallies --------------------------------------------------------------------------------- */

struct tally {
    struct map_node node;
    uint32_t number; /* index of this tally in order of insertion */
    struct search_tally shown;
    uint8_t key[];
};

struct tallies {
    struct map map;
    size_t bytes;
    struct search_tally *shown;
};

/* Returns the tally (the counters) for `key`, creating it with zero counts if necessary. Returns
 * NULL if a new tally would make all tallies use more than `bytes_max` bytes. */
struct tally *tallies_get(struct tallies *tallies, struct hash_seed seed, struct bytes key,
                          size_t bytes_max);
ERR_CHECKED enum err tallies_scan(struct walk *walk);
/* Merges the tallies of a response body into `tallies`. If `is_again` is true (the body may repeat
 * data that is already merged), only keys not seen before are counted. */
ERR_CHECKED enum err tallies_merge(struct tallies *tallies, const struct query *query,
                                   struct bytes body, bool is_again);
void tallies_show(struct tallies *tallies, struct search_result *result);
void tallies_done(struct tallies *tallies);

/* ---- series ---------------------------------------------------------------------------------- */

/* The time range of the entries that one batch has in one stream. */
struct extent {
    struct times times;
    uint32_t stream; /* hash of the stream's labels and the query's leaf */
};

/* Collects extents, and finds the time ranges in which two extents of one stream overlap. */
struct overlaps {
    struct extent *extents;
    size_t extent_count;
    size_t extent_cap;
    struct times *ranges; /* sorted and disjoint; complete after overlaps_finish */
    size_t range_count;
    bool is_full; /* true if a limit was reached, so that overlaps may be missing */
};

/* Adds an extent. No extent that is still to be added ends after `horizon`. */
void overlaps_add(struct overlaps *self, struct extent extent, int64_t horizon);
void overlaps_finish(struct overlaps *self);
size_t overlaps_memory(const struct overlaps *self);
void overlaps_done(struct overlaps *self);

struct seen_slot;

/* The set of batches that a search has already counted, limited to those that can still appear in
 * another file. */
struct seen {
    struct seen_slot *slots;
    size_t size;
    size_t count;
    /* A batch may be removed from the set if it has a line that is newer than `horizon` and outside
     * the range `kept`. */
    int64_t horizon;
    struct times kept;
    struct overlaps *overlaps; /* receives the extents of the counted batches */
};

/* Adds a batch to the set. `time` is the timestamp of any line of the batch. Returns ERR_EXISTS if
 * the batch is already in the set, and ERR_FULL if the set is full. */
ERR_CHECKED enum err seen_add(struct seen *seen, struct hash_seed seed, const struct batch_id *id,
                              int64_t time);
size_t seen_memory(const struct seen *seen);
void seen_done(struct seen *seen);

ERR_CHECKED enum err cells_scan(struct walk *walk);
/* Merges the cells (partial aggregates) of a response body into `query->evaluation`, skipping the
 * batches that are already in `seen`. */
ERR_CHECKED enum err cells_merge(struct seen *seen, const struct query *query, struct bytes body);

#endif
