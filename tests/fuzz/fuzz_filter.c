/* Fuzz target of filters: any text is refused with a sentence, or judges any bytes within its
 * steps, and its negation judges the other way. The input: a filter; behind a zero byte a row. */
#include "filter_rows.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    STEPS = 200000,
    ARENA_MAX = 4 * 1024 * 1024
};

static enum err evaluate_filter(struct bytes text, struct bytes row, bool *ret_fits)
{
    struct arena arena;
    struct err_note note = {{0}};
    struct filter *filter = NULL;
    uint64_t steps = STEPS;
    arena_init(&arena, 4096, ARENA_MAX);
    enum err err = compile_filter(text, &arena, &filter, &note);
    CHECK(err == ERR_OK || err == ERR_FULL || (err == ERR_BAD_INPUT && note.text[0] != '\0'));
    if (err == ERR_OK) {
        err = filter_evaluate(filter, row, &steps, ret_fits);
    }
    CHECK(steps <= STEPS);
    arena_done(&arena);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes all = bytes_of(data, size);
    struct bytes text = bytes_of(data, bytes_find(all, 0));
    struct bytes row = text.len < size ? bytes_from(all, text.len + 1) : bytes_of_str(FILTER_ROW);
    bool fits = false;
    bool other = false;
    if (evaluate_filter(text, row, &fits) != ERR_OK) {
        return 0;
    }
    struct buf negated;
    buf_init(&negated, size + 16);
    CHECK(buf_printf(&negated, "not (%.*s)", BYTES_PRINT(text)) == ERR_OK);
    CHECK(evaluate_filter(buf_bytes(&negated), row, &other) != ERR_OK || other != fits);
    buf_done(&negated);
    return 0;
}
