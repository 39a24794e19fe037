/* Encodes lists of deletions, and applies their queries to log lines. */
#include "deletion/deletion.h"

enum {
    DELETION_TREE_CHUNK_BYTES = 4096,
    DELETION_TREES_BYTES_MAX = 32 * 1024 * 1024
};

void deletion_write(const struct deletion_request *deletion, struct writer *to)
{
    write_u64(to, (uint64_t)deletion->from);
    write_u64(to, (uint64_t)deletion->to);
    write_u64(to, deletion->created);
    write_blob(to, deletion->query);
}

bool deletion_next(struct bytes *list, struct deletion_request *ret_deletion)
{
    struct reader from = reader_of(*list);
    struct deletion_request deletion = {.from = (int64_t)read_u64(&from)};
    deletion.to = (int64_t)read_u64(&from);
    deletion.created = read_u64(&from);
    deletion.query = read_blob(&from, DELETION_QUERY_MAX);
    if (!reader_ok(&from)) {
        return false;
    }
    *list = bytes_of(from.at, reader_left(&from));
    *ret_deletion = deletion;
    return true;
}

bool deletion_list_has(struct bytes list, const struct deletion_request *deletion)
{
    for (struct deletion_request other; deletion_next(&list, &other);) {
        if (other.created == deletion->created && other.from == deletion->from &&
            other.to == deletion->to && bytes_eq(other.query, deletion->query)) {
            return true;
        }
    }
    return false;
}

bool deletion_list_overlaps(struct bytes list, int64_t from, int64_t to)
{
    for (struct deletion_request deletion; deletion_next(&list, &deletion);) {
        if (deletion.from <= to && deletion.to >= from) {
            return true;
        }
    }
    return false;
}

static enum err deletion_filter_add(struct deletion_filter *filter,
                                    const struct deletion_request *deletion, struct err_note *note)
{
    struct ql_query tree;
    TRY(ql_parse(deletion->query, QL_DIALECT_LOGQL, &filter->arena, &tree, note));
    if (tree.expr != NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a deletion requires a log query, such as {service_name=\"login\"} |= "
                            "\"password\"");
    }
    for (const struct ql_matcher *each = tree.log->matchers; each != NULL; each = each->next) {
        if (bytes_eq(each->name, LABEL_METRIC)) {
            return err_note_set(
                note, ERR_BAD_INPUT,
                "the selector has the label __name__, but metric samples cannot be deleted");
        }
    }
    struct deletion_matcher *matcher = &filter->matchers[filter->count];
    *matcher = (struct deletion_matcher){.from = deletion->from, .to = deletion->to};
    TRY(logql_pipeline_new(tree.log, LOGQL_PIPELINE_LINES, NULL, &matcher->pipeline, note));
    filter->count++;
    return ERR_OK;
}

enum err deletion_filter_new(struct bytes list, int64_t from, int64_t to,
                             const struct progress *progress, struct deletion_filter **ret_filter,
                             struct err_note *note)
{
    struct deletion_filter *filter = mem_alloc(sizeof(*filter));
    arena_init(&filter->arena, DELETION_TREE_CHUNK_BYTES, DELETION_TREES_BYTES_MAX);
    enum err err = ERR_OK;
    for (struct deletion_request next;
         err == ERR_OK && filter->count < DELETIONS_READ_MAX && deletion_next(&list, &next);) {
        if (next.from <= to && next.to >= from) {
            err = deletion_filter_add(filter, &next, note);
        }
    }
    if (err != ERR_OK) {
        deletion_filter_free(filter);
        return err;
    }
    for (size_t i = 0; progress != NULL && i < filter->count; i++) {
        logql_pipeline_watch_cancel(filter->matchers[i].pipeline, progress);
    }
    *ret_filter = filter;
    return ERR_OK;
}

void deletion_filter_free(struct deletion_filter *filter)
{
    if (filter == NULL) {
        return;
    }
    for (size_t i = 0; i < filter->count; i++) {
        logql_pipeline_free(filter->matchers[i].pipeline);
    }
    arena_done(&filter->arena);
    mem_free(filter);
}

bool deletion_filter_select_stream(struct deletion_filter *filter, struct bytes labels)
{
    bool is_selected = false;
    filter->stream = 0;
    for (size_t i = 0; i < filter->count; i++) {
        struct deletion_matcher *matcher = &filter->matchers[i];
        struct err_note ignored;
        bool takes = false;
        matcher->selects =
            logql_pipeline_match_stream(matcher->pipeline, labels, &takes, &ignored) == ERR_OK &&
            takes;
        is_selected |= matcher->selects;
    }
    return is_selected;
}

bool deletion_filter_line_is_deleted(struct deletion_filter *filter, uint32_t stream,
                                     struct bytes labels, const struct log_entry *line)
{
    if (filter->stream != (uint64_t)stream + 1) {
        (void)deletion_filter_select_stream(filter, labels);
        filter->stream = (uint64_t)stream + 1;
    }
    for (size_t i = 0; i < filter->count; i++) {
        const struct deletion_matcher *matcher = &filter->matchers[i];
        struct logql_pipeline_result out;
        struct err_note ignored;
        if (matcher->selects && line->time >= matcher->from && line->time <= matcher->to &&
            logql_pipeline_run(matcher->pipeline, labels, line, &out, &ignored) == ERR_OK &&
            out.passes && !out.has_error) {
            return true;
        }
    }
    return false;
}
