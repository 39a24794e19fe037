/* Runs a query on one log file (a segment or part) and writes the response. See
 * search_response.h. */
#include "part/part_purge.h"
#include "search/search_results.h"

/* A scan that passes everything but the deleted lines on to `inner`. */
struct hiding_scan {
    struct part_scan scan;
    struct part_scan *inner;
    struct deletion_filter *deletions;
};

static bool hiding_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct hiding_scan *self = CONTAINER_OF(scan, struct hiding_scan, scan);
    if (!self->inner->stream(self->inner, stream)) {
        return false;
    }
    if (deletion_filter_select(self->deletions, stream->labels)) {
        scan->hints.no_text = scan->hints.no_metadata = false;
    }
    return true;
}

static enum err hiding_line(struct part_scan *scan, const struct part_line *line)
{
    struct hiding_scan *self = CONTAINER_OF(scan, struct hiding_scan, scan);
    if (deletion_filter_covers(self->deletions, line->stream, line->labels, &line->line)) {
        return ERR_OK;
    }
    const enum err err = self->inner->line(self->inner, line);
    scan->from = self->inner->from;
    scan->to = self->inner->to;
    return err;
}

static bool hiding_template_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct hiding_scan *self = CONTAINER_OF(scan, struct hiding_scan, scan);
    return !deletion_filter_select(self->deletions, stream->labels) &&
           self->inner->stream(self->inner, stream);
}

static enum err hiding_template(struct part_scan *scan, const struct part_stream_stats *lines,
                                struct bytes text)
{
    struct part_scan *inner = CONTAINER_OF(scan, struct hiding_scan, scan)->inner;
    return inner->template(inner, lines, text);
}

/* A template can contain the text of a deleted line. Until a file is purged, the streams that a
 * deletion selects therefore report no templates from that file. */
static bool walk_hides_templates(const struct walk *walk)
{
    struct err_note ignored;
    bool has_deleted = true;
    return part_has_deleted_lines(&walk->source->file, walk->deletions, walk->source->progress,
                                  &has_deleted, &ignored) != ERR_OK ||
           has_deleted;
}

enum err walk_scan(struct walk *walk, struct part_scan *scan, struct times times)
{
    if (times_are_empty(times)) {
        return ERR_OK;
    }
    scan->from = times.from;
    scan->to = times.to;
    scan->backward = walk->query->backward;
    scan->progress = walk->source->progress;
    struct hiding_scan hiding = {.scan = *scan, .inner = scan, .deletions = walk->deletions};
    if (scan->line != NULL && walk->deletions->count > 0) {
        scan = &hiding.scan;
        scan->stream = hiding_stream;
        scan->line = hiding_line;
    } else if (scan->template != NULL && walk->deletions->count > 0 && walk_hides_templates(walk)) {
        scan = &hiding.scan;
        scan->stream = hiding_template_stream;
        scan->template = hiding_template;
    }
    struct err_note of_file = {{0}};
    enum err err = part_scan(walk->source->reader, &walk->source->file, scan, &of_file);
    walk->blocks_read += scan->blocks_read;
    walk->blocks_spared += scan->blocks_skipped;
    if (err == ERR_CORRUPT || err == ERR_IO || err == ERR_MISMATCH) {
        walk->damage = err;
        return ERR_OK;
    }
    walk->is_cut |= err == ERR_FULL;
    return err == ERR_FULL ? ERR_OK : err;
}

struct bytes answer_read_labels(struct reader *from)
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

static void answer_begin(enum answer_verdict verdict, struct buf *to)
{
    const uint8_t head[ANSWER_HEAD_BYTES] = {(uint8_t)verdict};
    buf_clear(to);
    CHECK_OK(buf_append(to, bytes_of(head, sizeof(head))));
}

void answer_unopened(enum err why, struct buf *to)
{
    answer_begin(why == ERR_NOT_FOUND ? ANSWER_GONE : ANSWER_DAMAGED, to);
}

static enum err walk_unit(struct walk *walk, const struct question *question)
{
    struct query *query = NULL;
    TRY(query_new(question, walk->source->seed, &query, &walk->note));
    walk->query = query;
    enum err err = deletion_filter_new(question->deletions, query->times.from, query->times.to,
                                       walk->source->progress, &walk->deletions, &walk->note);
    if (err == ERR_OK) {
        err = query->shape == QUERY_LINES    ? best_lines_scan(walk)
              : query->shape == QUERY_SERIES ? cells_scan(walk)
                                             : tallies_scan(walk);
    }
    deletion_filter_free(walk->deletions);
    query_free(query);
    return err;
}

/* Returns whether the file is a part that was sealed from a corrupt segment. Such a file is valid,
 * but some log lines are missing. */
static bool unit_has_lost_lines(const struct part_file *file)
{
    struct part_summary summary;
    struct err_note note = {{0}};
    return file->is_sealed && part_summary_read(file->file, &summary, &note) == ERR_OK &&
           summary.damaged_bytes > 0;
}

enum err answer_unit(const struct question *question, const struct unit_source *source,
                     struct buf *to)
{
    CHECK(to->max >= ANSWER_HEAD_BYTES + ERR_NOTE_MAX);
    struct walk walk = {.source = source, .to = to};
    answer_begin(ANSWER_SOUND, to);
    enum err err = walk_unit(&walk, question);
    if (err == ERR_CANCELED) {
        return err;
    }
    if (err != ERR_OK) {
        answer_begin(err == ERR_BAD_INPUT ? ANSWER_BAD_QUERY : ANSWER_TOO_COSTLY, to);
        err = buf_append(to, bytes_of_str(walk.note.text));
        CHECK(err == ERR_OK);
        return walk.damage;
    }
    bool is_damaged = walk.damage != ERR_OK || unit_has_lost_lines(&source->file);
    to->data[0] = is_damaged ? ANSWER_DAMAGED : ANSWER_SOUND;
    to->data[1] = walk.is_cut;
    put_u64(to->data + 2, atomic_load_explicit(&source->progress->bytes, memory_order_relaxed));
    put_u64(to->data + 10, walk.blocks_read);
    put_u64(to->data + 18, walk.blocks_spared);
    return walk.damage;
}
