/* Merges the tables of several subsystems. */
#include "subsystem/subsystem.h"

#include "check/check.h"

#include <stdlib.h>

void subsystem_merge_tables(const struct subsystem_entry *list, enum subsystem_table_kind table,
                            struct subsystem_merge *ret_rows)
{
    ret_rows->count = 0;
    for (; list->subsystem != NULL; list++) {
        const struct subsystem_spec_array *rows = &list->subsystem->tables[table];
        CHECK(ret_rows->count + rows->count <= SUBSYSTEM_ROWS_MAX);
        for (size_t i = 0; i < rows->count; i++) {
            ret_rows->at[ret_rows->count++] =
                (struct subsystem_spec_ref){(const char *)rows->first + i * rows->size, list};
        }
    }
}

static int compare_ranks(const void *a, const void *b)
{
    const uint32_t *left = ((const struct subsystem_spec_ref *)a)->row;
    const uint32_t *right = ((const struct subsystem_spec_ref *)b)->row;
    CHECK(left == right || *left != *right); /* equal ranks would leave the order to chance */
    return (*left > *right) - (*left < *right);
}

void subsystem_rank(const struct subsystem_entry *list, enum subsystem_table_kind table,
                    struct subsystem_merge *ret_rows)
{
    subsystem_merge_tables(list, table, ret_rows);
    qsort(ret_rows->at, ret_rows->count, sizeof(ret_rows->at[0]), compare_ranks);
}
