/* Implements table_each, which scans a table either at once or in resumable chunks. */
#include "check/check.h"
#include "table/table.h"

void table_mark_begin(struct table_mark *mark, enum table_id table)
{
    mark->table = table;
    mark->rows = 0;
    mark->len = 0;
}

void table_mark_set(struct table_mark *mark, struct bytes key)
{
    CHECK(key.len <= sizeof(mark->key));
    memcpy(mark->key, key.data, key.len);
    mark->len = key.len;
    mark->rows = 0;
}

bool table_mark_is_due(struct table_mark *mark, struct bytes key)
{
    return mark->rows++ >= TABLE_CHUNK_ROWS && key.len <= sizeof(mark->key);
}

struct table_mark *table_mark_of(const struct table_txn *txn, enum table_id table)
{
    bool is = txn->mark != NULL && txn->mark->table == table && txn->cursors_in_use == 0;
    return is ? txn->mark : NULL;
}

enum err table_each(struct table_txn *txn, enum table_id table, struct bytes prefix,
                    table_visit_fn *visit, void *context)
{
    struct table_mark *mark = table_mark_of(txn, table);
    struct bytes from = mark == NULL ? bytes_of(NULL, 0) : bytes_of(mark->key, mark->len);
    struct table_scan scan;
    enum err err = table_scan_from(&scan, txn, table, prefix, from);
    bool more = err == ERR_OK;
    while (more) {
        bool due = mark != NULL && table_mark_is_due(mark, scan.key);
        err = due ? ERR_INCOMPLETE : visit(context, scan.key, scan.value);
        if (err != ERR_OK) {
            break;
        }
        err = table_scan_next(&scan);
        more = err == ERR_OK;
    }
    if (err == ERR_INCOMPLETE && mark != NULL) {
        table_mark_set(mark, scan.key);
    }
    table_scan_end(&scan);
    return !more && err == ERR_NOT_FOUND ? ERR_OK : err;
}
