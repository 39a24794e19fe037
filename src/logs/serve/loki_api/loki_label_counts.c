/* Collects distinct pairs of a name and a value in bounded memory. See loki_api_priv.h. */
#include "loki_api/loki_api_priv.h"

#include <stdlib.h>

enum {
    COUNTS_DISTINCT_MAX = 100000,
    COUNTS_UNSORTED_MIN = 1024,
    COUNTS_CHUNK_BYTES = 64 * 1024,
    COUNTS_COPIES_BYTES_MAX = 16 * 1024 * 1024
};

void label_counts_init(struct label_counts *counts)
{
    *counts = (struct label_counts){.is_full = false};
    buf_init(&counts->rows, (2 * (size_t)COUNTS_DISTINCT_MAX + COUNTS_UNSORTED_MIN) *
                                sizeof(struct label_pair_count));
    arena_init(&counts->copies, COUNTS_CHUNK_BYTES, COUNTS_COPIES_BYTES_MAX);
}

void label_counts_done(struct label_counts *counts)
{
    buf_done(&counts->rows);
    arena_done(&counts->copies);
}

struct bytes label_counts_copy_text(struct label_counts *counts, struct bytes text)
{
    const uint8_t *copy = arena_dup(&counts->copies, text);
    counts->is_full |= copy == NULL;
    return copy != NULL ? bytes_of(copy, text.len) : BYTES_LITERAL("");
}

void label_counts_add(struct label_counts *counts, struct label_pair_count row)
{
    if (counts->is_full) {
        return;
    }
    CHECK_OK(buf_append(&counts->rows, bytes_of(&row, sizeof(row))));
    if (counts->rows.len / sizeof(row) >= 2 * counts->count + COUNTS_UNSORTED_MIN) {
        (void)label_counts_sort_and_merge(counts);
    }
}

static int compare_label_count_keys(const void *left, const void *right)
{
    const struct label_pair_count *a = left;
    const struct label_pair_count *b = right;
    const int sign = bytes_cmp(a->key.name, b->key.name);
    return sign != 0 ? sign : bytes_cmp(a->key.value, b->key.value);
}

struct label_pair_count *label_counts_sort_and_merge(struct label_counts *counts)
{
    struct label_pair_count *rows = (struct label_pair_count *)(void *)counts->rows.data;
    const size_t count = counts->rows.len / sizeof(*rows);
    size_t kept = 0;
    if (count > 0) {
        qsort(rows, count, sizeof(*rows), compare_label_count_keys);
    }
    for (size_t i = 0; i < count; i++) {
        if (kept > 0 && compare_label_count_keys(&rows[kept - 1], &rows[i]) == 0) {
            rows[kept - 1].sum += rows[i].sum;
            rows[kept - 1].flags |= rows[i].flags;
        } else {
            rows[kept++] = rows[i];
        }
    }
    counts->is_full |= kept > COUNTS_DISTINCT_MAX;
    counts->count = kept;
    counts->rows.len = kept * sizeof(*rows);
    return rows;
}
