/* Runs a query on one log file (a segment or part) and writes the response. See
 * search_response.h. */
#include "part/part_purge.h"
#include "search/search_results.h"

/* A scan that passes everything but the deleted lines on to `inner`. */
struct scan_skipping_deleted_lines {
    struct part_scan scan;
    struct part_scan *inner;
    struct deletion_filter *deletions;
};

static bool select_stream_and_its_deletions(struct part_scan *scan,
                                            const struct part_stream_stats *stream)
{
    struct scan_skipping_deleted_lines *self =
        CONTAINER_OF(scan, struct scan_skipping_deleted_lines, scan);
    if (!self->inner->stream(self->inner, stream)) {
        return false;
    }
    if (deletion_filter_select_stream(self->deletions, stream->labels)) {
        scan->hints.no_text = scan->hints.no_metadata = false;
    }
    return true;
}

static enum err forward_undeleted_line(struct part_scan *scan, const struct part_line *line)
{
    struct scan_skipping_deleted_lines *self =
        CONTAINER_OF(scan, struct scan_skipping_deleted_lines, scan);
    if (deletion_filter_line_is_deleted(self->deletions, line->stream, line->labels, &line->line)) {
        return ERR_OK;
    }
    const enum err err = self->inner->line(self->inner, line);
    scan->from = self->inner->from;
    scan->to = self->inner->to;
    return err;
}

static bool select_undeleted_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct scan_skipping_deleted_lines *self =
        CONTAINER_OF(scan, struct scan_skipping_deleted_lines, scan);
    return !deletion_filter_select_stream(self->deletions, stream->labels) &&
           self->inner->stream(self->inner, stream);
}

static enum err pass_template_to_inner_scan(struct part_scan *scan,
                                            const struct part_stream_stats *lines,
                                            struct bytes text)
{
    struct part_scan *inner = CONTAINER_OF(scan, struct scan_skipping_deleted_lines, scan)->inner;
    return inner->template(inner, lines, text);
}

/* A template can contain the text of a deleted line. Until a file is purged, the streams that a
 * deletion selects therefore report no templates from that file. */
static bool must_hide_templates(const struct single_file_query_state *search)
{
    struct err_note ignored;
    bool has_deleted = true;
    return part_has_deleted_lines(&search->source->file, search->deletions,
                                  search->source->progress, &has_deleted, &ignored) != ERR_OK ||
           has_deleted;
}

enum err scan_log_file_hiding_deleted(struct single_file_query_state *search,
                                      struct part_scan *scan, struct search_time_range times)
{
    if (time_range_is_empty(times)) {
        return ERR_OK;
    }
    scan->from = times.from;
    scan->to = times.to;
    scan->backward = search->query->backward;
    scan->progress = search->source->progress;
    struct scan_skipping_deleted_lines hiding = {
        .scan = *scan, .inner = scan, .deletions = search->deletions};
    if (scan->line != NULL && search->deletions->count > 0) {
        scan = &hiding.scan;
        scan->stream = select_stream_and_its_deletions;
        scan->line = forward_undeleted_line;
    } else if (scan->template != NULL && search->deletions->count > 0 &&
               must_hide_templates(search)) {
        scan = &hiding.scan;
        scan->stream = select_undeleted_stream;
        scan->template = pass_template_to_inner_scan;
    }
    struct err_note of_file = {{0}};
    enum err err = part_scan(search->source->reader, &search->source->file, scan, &of_file);
    search->blocks_read += scan->blocks_read;
    search->blocks_skipped += scan->blocks_skipped;
    if (err == ERR_CORRUPT || err == ERR_IO || err == ERR_MISMATCH) {
        search->damage = err;
        return ERR_OK;
    }
    search->is_truncated |= err == ERR_FULL;
    return err == ERR_FULL ? ERR_OK : err;
}

struct bytes search_read_labels(struct reader *from)
{
    struct bytes labels = read_blob(from, reader_left(from));
    struct bytes rest = labels;
    struct label label;
    while (labels_next(&rest, &label)) {
    }
    if (rest.len > 0) {
        (void)reader_take(from, SIZE_MAX);
    }
    return labels;
}

static void begin_log_file_response(enum file_search_status status, struct buf *to)
{
    const uint8_t head[UNIT_RESPONSE_HEAD_BYTES] = {(uint8_t)status};
    buf_clear(to);
    CHECK_OK(buf_append(to, bytes_of(head, sizeof(head))));
}

void search_write_open_error(enum err why, struct buf *to)
{
    begin_log_file_response(why == ERR_NOT_FOUND ? UNIT_RESPONSE_GONE : UNIT_RESPONSE_CORRUPT, to);
}

static enum err run_query_on_log_file(struct single_file_query_state *search,
                                      const struct search_request *request)
{
    struct prepared_query *query = NULL;
    TRY(prepared_query_new(request, search->source->seed, &query, &search->note));
    search->query = query;
    if (query->kind == QUERY_LINES || query->of_templates) {
        search->to->max = min_u64(search->to->max, UNIT_RESPONSE_LINES_BYTES_MAX);
    }
    enum err err = deletion_filter_new(request->deletions, query->times.from, query->times.to,
                                       search->source->progress, &search->deletions, &search->note);
    if (err == ERR_OK) {
        err = query->kind == QUERY_LINES    ? top_lines_scan(search)
              : query->kind == QUERY_SERIES ? scan_metric_aggregates(search)
                                            : count_lines_per_stream_or_template(search);
    }
    deletion_filter_free(search->deletions);
    prepared_query_free(query);
    return err;
}

/* Returns whether the file is a part that was sealed from a corrupt segment. Such a file is valid,
 * but some log lines are missing. */
static bool part_has_lost_lines(const struct part_or_segment_file *file)
{
    struct part_summary summary;
    struct err_note note = {{0}};
    return file->is_sealed && part_summary_read(file->file, &summary, &note) == ERR_OK &&
           summary.damaged_bytes > 0;
}

enum err search_log_file(const struct search_request *request,
                         const struct log_file_with_reader *source, struct buf *to)
{
    CHECK(to->max >= UNIT_RESPONSE_HEAD_BYTES + ERR_NOTE_MAX);
    struct single_file_query_state search = {.source = source, .to = to};
    begin_log_file_response(UNIT_RESPONSE_OK, to);
    enum err err = run_query_on_log_file(&search, request);
    if (err == ERR_CANCELED) {
        return err;
    }
    if (err != ERR_OK) {
        begin_log_file_response(
            err == ERR_BAD_INPUT ? UNIT_RESPONSE_BAD_QUERY : UNIT_RESPONSE_TOO_COSTLY, to);
        err = buf_append(to, bytes_of_str(search.note.text));
        CHECK(err == ERR_OK);
        return search.damage;
    }
    bool is_damaged = search.damage != ERR_OK || part_has_lost_lines(&source->file);
    to->data[0] = is_damaged ? UNIT_RESPONSE_CORRUPT : UNIT_RESPONSE_OK;
    to->data[1] = search.is_truncated;
    put_u64(to->data + 2, atomic_load_explicit(&source->progress->bytes, memory_order_relaxed));
    put_u64(to->data + 10, search.blocks_read);
    put_u64(to->data + 18, search.blocks_skipped);
    return search.damage;
}
