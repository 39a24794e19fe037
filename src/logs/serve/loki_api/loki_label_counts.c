/* Collects distinct pairs of a name and a value in bounded memory. See loki_api_priv.h. */
#include "loki_api/loki_api_priv.h"

#include <stdlib.h>

enum {
    CENSUS_DISTINCT_MAX = 100000,
    CENSUS_UNSORTED_MIN = 1024,
    CENSUS_CHUNK_BYTES = 64 * 1024,
    CENSUS_COPIES_BYTES_MAX = 16 * 1024 * 1024
};

void census_init(struct census *census)
{
    *census = (struct census){.is_full = false};
    buf_init(&census->rows,
             (2 * (size_t)CENSUS_DISTINCT_MAX + CENSUS_UNSORTED_MIN) * sizeof(struct census_row));
    arena_init(&census->copies, CENSUS_CHUNK_BYTES, CENSUS_COPIES_BYTES_MAX);
}

void census_done(struct census *census)
{
    buf_done(&census->rows);
    arena_done(&census->copies);
}

struct bytes census_keep(struct census *census, struct bytes text)
{
    const uint8_t *copy = arena_dup(&census->copies, text);
    census->is_full |= copy == NULL;
    return copy != NULL ? bytes_of(copy, text.len) : BYTES_LITERAL("");
}

void census_add(struct census *census, struct census_row row)
{
    if (census->is_full) {
        return;
    }
    CHECK_OK(buf_append(&census->rows, bytes_of(&row, sizeof(row))));
    if (census->rows.len / sizeof(row) >= 2 * census->count + CENSUS_UNSORTED_MIN) {
        (void)census_settle(census);
    }
}

static int compare_census_keys(const void *left, const void *right)
{
    const struct census_row *a = left;
    const struct census_row *b = right;
    const int sign = bytes_cmp(a->key.name, b->key.name);
    return sign != 0 ? sign : bytes_cmp(a->key.value, b->key.value);
}

struct census_row *census_settle(struct census *census)
{
    struct census_row *rows = (struct census_row *)(void *)census->rows.data;
    const size_t count = census->rows.len / sizeof(*rows);
    size_t kept = 0;
    if (count > 0) {
        qsort(rows, count, sizeof(*rows), compare_census_keys);
    }
    for (size_t i = 0; i < count; i++) {
        if (kept > 0 && compare_census_keys(&rows[kept - 1], &rows[i]) == 0) {
            rows[kept - 1].sum += rows[i].sum;
            rows[kept - 1].flags |= rows[i].flags;
        } else {
            rows[kept++] = rows[i];
        }
    }
    census->is_full |= kept > CENSUS_DISTINCT_MAX;
    census->count = kept;
    census->rows.len = kept * sizeof(*rows);
    return rows;
}
