/* The query engine for logql_witness.py and promql_witness.py, without a node around it. Requests
 * on the standard input:
 *
 *   request = size u32 | kind u8 | rest
 *   'c'  forget all lines
 *   'l'  time u64 | labels blob | metadata blob | text blob
 *   'q'  dialect u8 | is_backward u8 | start u64 | end u64 | step u64 | query blob
 *   's'  query blob
 *
 * A query is answered by a row "FAILED SIZE", and so many bytes of logql_rig_query, or of
 * promql_rig_query for PromQL, or of logql_rig_select for 's'. */
#include "promql_rig.h"

#include <stdio.h>

enum {
    MEMORY_MAX = 256 * 1024 * 1024
};

static void add_line(struct reader *from, struct buf *lines)
{
    struct logql_rig_line line = {.line.time = (int64_t)read_u64(from)};
    line.labels = read_blob(from, MEMORY_MAX);
    line.line.metadata = read_blob(from, MEMORY_MAX);
    line.line.text = read_blob(from, MEMORY_MAX);
    CHECK(buf_append(lines, bytes_of(&line, sizeof(line))) == ERR_OK);
}

static void send_answer(enum err err, struct buf *text)
{
    printf("%d %zu\n", err != ERR_OK, text->len);
    CHECK(text->len == 0 || fwrite(text->data, text->len, 1, stdout) == 1);
    CHECK(fflush(stdout) == 0);
    buf_done(text);
}

static void answer_selection(struct reader *from, const struct buf *lines)
{
    const struct logql_rig rig = {.lines = (const void *)lines->data,
                                  .count = lines->len / sizeof(struct logql_rig_line)};
    struct buf text;
    buf_init(&text, MEMORY_MAX);
    send_answer(logql_rig_select(&rig, read_blob(from, MEMORY_MAX), &text), &text);
}

static void answer_query(struct reader *from, const struct buf *lines)
{
    struct logql_rig rig = {.lines = (const void *)lines->data,
                            .count = lines->len / sizeof(struct logql_rig_line),
                            .memory_max = MEMORY_MAX};
    rig.dialect = (enum ql_dialect)read_u8(from);
    rig.is_backward = read_u8(from) != 0;
    rig.grid.start = (int64_t)read_u64(from);
    rig.grid.end = (int64_t)read_u64(from);
    rig.grid.step = (int64_t)read_u64(from);
    struct buf text;
    buf_init(&text, MEMORY_MAX);
    enum err err = (rig.dialect == QL_DIALECT_PROMQL ? promql_rig_query : logql_rig_query)(
        &rig, read_blob(from, MEMORY_MAX), &text);
    send_answer(err, &text);
}

int main(void)
{
    struct arena requests;
    struct buf lines;
    arena_init(&requests, 65536, MEMORY_MAX);
    buf_init(&lines, MEMORY_MAX);
    for (uint32_t size = 0; fread(&size, sizeof(size), 1, stdin) == 1;) {
        uint8_t *request = arena_alloc(&requests, size);
        CHECK(request != NULL && fread(request, size, 1, stdin) == 1);
        struct reader from = reader_of(bytes_of(request, size));
        uint8_t kind = read_u8(&from);
        if (kind == 'l') {
            add_line(&from, &lines);
        } else if (kind == 'q') {
            answer_query(&from, &lines);
        } else if (kind == 's') {
            answer_selection(&from, &lines);
        } else {
            buf_clear(&lines);
            arena_reset(&requests);
        }
    }
    buf_done(&lines);
    arena_done(&requests);
    return 0;
}
