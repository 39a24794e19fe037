/* Ends a session that has any number of ephemeral znodes.
 *
 * An ephemeral znode exists as long as its session has a row. So all of a session's znodes
 * disappear, with one zxid, at the log entry that deletes that row. A session with few znodes is
 * ended by one command that deletes them. With many znodes it takes several short commands:
 *   1. The session becomes *ending* (session.h), and no more commands are accepted on its behalf.
 *      Each step *marks* some of its znodes: a znode's index row records which clients may be
 *      notified of its deletion, and its parent's row records how many children will disappear with
 *      which session. Readers see no change yet.
 *   2. When all znodes are marked, the session's row is deleted and the znodes' watchers are
 *      notified. Readers of a parent's row exclude the children of ended sessions.
 *   3. The znodes' rows are *left* behind until tree_gc_step deletes them or a new znode replaces
 *      them.
 *
 * TABLE_INDEXES:
 *   'e' session path -> empty; for a marked znode, 1 | the ACLs for its event (tree_audience)
 *   'p' session      -> the path at which marking resumes
 *   'q' session      -> the zxid of the session's end; present while it has rows left behind */
#include "tree/tree_priv.h"

enum {
    AT_ONCE_BYTES = 1024 * 1024,
    NODE_ROWS = 2, /* rows per ephemeral znode: the znode's row and its index row */
    MARKED = 1
};

static void build_session_key(enum apply_index_prefix prefix, uint64_t session,
                              uint8_t dest[EPHEMERAL_HEAD])
{
    dest[0] = (uint8_t)prefix;
    put_u64_be(dest + 1, session);
}

/* Gets the first ended session that still has rows to delete. Returns ERR_NOT_FOUND if there is
 * none. */
static enum err find_first_ended_session(struct table_txn *txn, uint64_t *ret_session)
{
    static const uint8_t prefix = APPLY_INDEX_ENDED;
    struct table_scan scan;
    enum err err = table_scan(&scan, txn, TABLE_INDEXES, bytes_of(&prefix, 1));
    if (err == ERR_OK && scan.key.len != EPHEMERAL_HEAD) {
        err = ERR_CORRUPT;
    }
    if (err == ERR_OK) {
        *ret_session = get_u64_be(scan.key.data + 1);
    }
    table_scan_end(&scan);
    return err;
}

/* ---- skipping leftover rows in scans --------------------------------------------------------- */

enum err leavings_look(struct leavings *leavings, struct table_txn *txn)
{
    uint64_t session = 0;
    enum err err = find_first_ended_session(txn, &session);
    *leavings = (struct leavings){.txn = txn, .any = err == ERR_OK};
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err leavings_has(struct leavings *leavings, uint64_t owner, bool *ret_left)
{
    struct session session;
    enum err err = ERR_OK;
    owner = tree_is_mirrored(owner) ? 0 : owner;
    if (leavings->any && owner != leavings->owner) {
        err = session_get(leavings->txn, owner, &session);
        leavings->has_left = err == ERR_NOT_FOUND;
        leavings->owner = owner;
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    *ret_left = leavings->any && owner != 0 && leavings->has_left;
    return err;
}

/* ---- deleting a session's znodes in one step ------------------------------------------------- */

/* Deletes the znode that a scan is positioned on. Copies `path` first, because the deletion
 * invalidates the scan's byte slices. */
static enum err delete_scanned_znode(struct tree_work *w, struct bytes path)
{
    TREE_TEXT(copy);
    struct node_row row;
    if (path.len == 0 || path.len > TREE_PATH_MAX) {
        return ERR_CORRUPT;
    }
    memcpy(tree_text_room(&copy, path.len), path.data, path.len);
    path = tree_text_bytes(&copy);
    TRY(node_row_get(w->a->txn, path, &row));
    TRY(work_audience_of(w, path, row.acl));
    return work_delete_node(w, path, &row, NULL);
}

enum err work_end_session(struct tree_work *w, uint64_t session)
{
    TREE_TEXT(prefix);
    struct table_scan scan;
    key_of_ephemeral(session, (struct bytes){NULL, 0}, &prefix);
    enum err err = table_scan(&scan, w->a->txn, TABLE_INDEXES, tree_text_bytes(&prefix));
    while (err == ERR_OK) {
        err = delete_scanned_znode(w, bytes_from(scan.key, prefix.len));
        if (err == ERR_OK) {
            w->a->result->value++;
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? session_delete(w->a, session) : err;
}

/* ---- marked children in a parent's row ------------------------------------------------------- */

/* Gets the zxid at which a session ended. Returns ERR_NOT_FOUND if it has not ended. */
static enum err get_session_end_zxid(struct table_txn *txn, uint64_t session, uint64_t *ret_zxid)
{
    uint8_t key[EPHEMERAL_HEAD];
    struct bytes value;
    build_session_key(APPLY_INDEX_ENDED, session, key);
    TRY(table_get(txn, TABLE_INDEXES, bytes_of(key, sizeof(key)), &value));
    if (value.len != sizeof(*ret_zxid)) {
        return ERR_CORRUPT;
    }
    *ret_zxid = get_u64(value.data);
    return ERR_OK;
}

enum err marked_leave_out(struct table_txn *txn, struct children_row *row)
{
    struct reader r = reader_of(row->marked);
    while (reader_left(&r) > 0) {
        uint64_t zxid = 0;
        uint64_t session = read_u64(&r);
        uint32_t count = read_u32(&r);
        enum err err = get_session_end_zxid(txn, session, &zxid);
        if (err == ERR_OK && (!reader_ok(&r) || count > row->count)) {
            err = ERR_CORRUPT;
        }
        if (err == ERR_OK) {
            row->count -= count;
            row->pzxid = zxid > row->pzxid ? zxid : row->pzxid;
        } else if (err != ERR_NOT_FOUND) {
            return err;
        }
    }
    return ERR_OK;
}

enum err marked_write(struct table_txn *txn, struct bytes marked, struct marks change,
                      struct writer *w)
{
    struct reader r = reader_of(marked);
    while (reader_left(&r) > 0) {
        uint64_t zxid = 0;
        struct marks marks = {.session = read_u64(&r)};
        marks.count = read_u32(&r);
        enum err err = get_session_end_zxid(txn, marks.session, &zxid);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (marks.session == change.session) {
            marks.count += change.count;
            change.count = 0;
        }
        if (err == ERR_NOT_FOUND && marks.count > 0) {
            write_u64(w, marks.session);
            write_u32(w, marks.count);
        }
    }
    if (change.count > 0) {
        write_u64(w, change.session);
        write_u32(w, change.count);
    }
    return w->err;
}

enum err work_is_marked(struct tree_work *w, struct bytes index_key, bool *ret_marked)
{
    struct bytes value;
    TRY(table_get(w->a->txn, TABLE_INDEXES, index_key, &value));
    *ret_marked = value.len > 0;
    return ERR_OK;
}

/* ---- marking znodes -------------------------------------------------------------------------- */

static enum err mark_znode_for_deletion(struct tree_work *w, uint64_t session, struct bytes path)
{
    TREE_TEXT(index);
    struct node_row row;
    struct children_row siblings;
    if (path.len == 0 || path.len > TREE_PATH_MAX) {
        return ERR_CORRUPT;
    }
    key_of_ephemeral(session, path, &index);
    path = bytes_from(tree_text_bytes(&index), EPHEMERAL_HEAD);
    enum err err = node_row_get(w->a->txn, path, &row);
    if (err == ERR_OK) {
        err = work_audience_of(w, path, row.acl);
    }
    if (err == ERR_OK) {
        err = children_row_get(w->a->txn, tree_parent(path), &siblings);
    }
    if (err == ERR_OK) {
        err = work_put_children(w, tree_parent(path), &siblings, (struct marks){session, 1});
    }
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    struct writer value = writer_of_cleared_buf(w->a->record);
    write_u8(&value, MARKED);
    write_raw(&value, buf_bytes(&w->audience));
    buf_clear(&w->audience);
    TRY(value.err);
    return table_put(w->a->txn, TABLE_INDEXES, tree_text_bytes(&index), buf_bytes(w->a->record));
}

/* Ends a session whose znodes are all marked: reports their deletion and deletes the session's row.
 * The znodes' rows remain for later cleanup. */
static enum err finish_marked_session(struct tree_work *w, uint64_t session)
{
    TREE_TEXT(prefix);
    TREE_TEXT(key);
    struct table_scan scan;
    uint8_t zxid[sizeof(w->zxid)];
    uint8_t row[EPHEMERAL_HEAD];
    key_of_ephemeral(session, (struct bytes){NULL, 0}, &prefix);
    enum err err = table_scan(&scan, w->a->txn, TABLE_INDEXES, tree_text_bytes(&prefix));
    while (err == ERR_OK) {
        key_of_node(bytes_from(scan.key, EPHEMERAL_HEAD), &key);
        apply_report(w->a, &(struct apply_change){.table = TABLE_ZNODES,
                                                  .deleted = true,
                                                  .what = TREE_EVENT_DELETED,
                                                  .key = tree_text_bytes(&key),
                                                  .more = bytes_from(scan.value, 1)});
        w->a->result->value++;
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    build_session_key(APPLY_INDEX_ENDING, session, row);
    if (err == ERR_NOT_FOUND) {
        err = table_delete(w->a->txn, TABLE_INDEXES, bytes_of(row, sizeof(row)));
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    put_u64(zxid, w->zxid);
    build_session_key(APPLY_INDEX_ENDED, session, row);
    TRY(table_put(w->a->txn, TABLE_INDEXES, bytes_of(row, sizeof(row)),
                  bytes_of(zxid, sizeof(zxid))));
    return session_delete(w->a, session);
}

/* Gets the TABLE_INDEXES key at which marking the session's znodes resumes. */
static enum err load_marking_cursor(struct tree_work *w, uint64_t session,
                                    struct tree_text *ret_key)
{
    uint8_t key[EPHEMERAL_HEAD];
    struct bytes path = {NULL, 0};
    build_session_key(APPLY_INDEX_ENDING, session, key);
    enum err err = table_get(w->a->txn, TABLE_INDEXES, bytes_of(key, sizeof(key)), &path);
    key_of_ephemeral(session, path, ret_key);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err store_marking_cursor(struct tree_work *w, uint64_t session, struct bytes path)
{
    TREE_TEXT(copy);
    uint8_t key[EPHEMERAL_HEAD];
    build_session_key(APPLY_INDEX_ENDING, session, key);
    memcpy(tree_text_room(&copy, path.len), path.data, path.len);
    w->a->result->value = TREE_UNFINISHED;
    return table_put(w->a->txn, TABLE_INDEXES, bytes_of(key, sizeof(key)), tree_text_bytes(&copy));
}

static enum err mark_znode_batch(struct tree_work *w, uint64_t session, uint32_t count)
{
    TREE_TEXT(prefix);
    TREE_TEXT(from);
    struct table_scan scan;
    key_of_ephemeral(session, (struct bytes){NULL, 0}, &prefix);
    TRY(load_marking_cursor(w, session, &from));
    enum err err = table_scan_from(&scan, w->a->txn, TABLE_INDEXES, tree_text_bytes(&prefix),
                                   tree_text_bytes(&from));
    for (uint32_t i = 0; err == ERR_OK && i < count; i++) {
        err = mark_znode_for_deletion(w, session, bytes_from(scan.key, EPHEMERAL_HEAD));
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    if (err == ERR_OK) {
        err = store_marking_cursor(w, session, bytes_from(scan.key, EPHEMERAL_HEAD));
    } else if (err == ERR_NOT_FOUND) {
        err = finish_marked_session(w, session);
    }
    table_scan_end(&scan);
    return err;
}

/* ---- ending a session ------------------------------------------------------------------------ */

/* Sets `*ret_few` if the session has so few znodes that deleting them takes no longer than marking
 * `marks` znodes would. */
static enum err session_has_few_znodes(struct tree_work *w, uint64_t session, uint32_t marks,
                                       bool *ret_few)
{
    TREE_TEXT(prefix);
    TREE_TEXT(key);
    struct table_scan scan;
    struct table_allowance left = {marks / 4, AT_ONCE_BYTES};
    key_of_ephemeral(session, (struct bytes){NULL, 0}, &prefix);
    enum err err = table_scan(&scan, w->a->txn, TABLE_INDEXES, tree_text_bytes(&prefix));
    while (err == ERR_OK && !table_is_spent(&left)) {
        struct bytes value;
        key_of_node(bytes_from(scan.key, EPHEMERAL_HEAD), &key);
        err = table_get(w->a->txn, TABLE_ZNODES, tree_text_bytes(&key), &value);
        if (err != ERR_OK) {
            err = err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
            break;
        }
        table_spend(&left, NODE_ROWS, value.len);
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    *ret_few = err == ERR_NOT_FOUND;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err work_close_session(struct tree_work *w, const struct session *session, uint32_t at_once)
{
    bool few = false;
    if (session->epoch != SESSION_ENDING) {
        TRY(session_has_few_znodes(w, session->id, at_once, &few));
        if (!few) {
            TRY(session_begin_end(w->a, session));
        }
    }
    return few ? work_end_session(w, session->id)
               : mark_znode_batch(w, session->id, at_once > 0 ? at_once : 1);
}

/* ---- deleting leftover rows ------------------------------------------------------------------ */

enum err work_bury(struct tree_work *w, struct bytes path, uint64_t session, size_t *ret_bytes)
{
    TREE_TEXT(key);
    TREE_TEXT(index);
    struct bytes value;
    struct node_row row;
    struct children_row siblings;
    key_of_node(path, &key);
    key_of_ephemeral(session, path, &index);
    enum err err = table_get(w->a->txn, TABLE_ZNODES, tree_text_bytes(&key), &value);
    if (err == ERR_OK) {
        err = node_row_decode(value, &row);
    }
    if (err != ERR_OK || row.owner != session) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    size_t bytes = row.data.len;
    *ret_bytes = value.len;
    w->totals_changed = true;
    w->totals.nodes--;
    w->totals.ephemerals--;
    w->totals.bytes -= path.len + bytes;
    TRY(table_delete(w->a->txn, TABLE_ZNODES, tree_text_bytes(&key)));
    TRY(table_delete(w->a->txn, TABLE_INDEXES, tree_text_bytes(&index)));
    TRY(children_row_get(w->a->txn, tree_parent(path), &siblings));
    if (siblings.marked.len > 0) {
        TRY(work_put_children(w, tree_parent(path), &siblings, (struct marks){0, 0}));
    }
    TRY(quota_node_deleted(w, path));
    return quota_count(w, path, -1, -(int64_t)bytes);
}

static enum err delete_ended_session_rows(struct tree_work *w, uint64_t session,
                                          struct table_allowance *left)
{
    TREE_TEXT(prefix);
    struct table_scan scan;
    key_of_ephemeral(session, (struct bytes){NULL, 0}, &prefix);
    enum err err = table_scan(&scan, w->a->txn, TABLE_INDEXES, tree_text_bytes(&prefix));
    while (err == ERR_OK && !table_is_spent(left)) {
        TREE_TEXT(path);
        size_t bytes = 0;
        size_t len = scan.key.len - EPHEMERAL_HEAD;
        memcpy(tree_text_room(&path, len), scan.key.data + EPHEMERAL_HEAD, len);
        err = work_bury(w, tree_text_bytes(&path), session, &bytes);
        table_spend(left, NODE_ROWS, bytes);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    uint8_t key[EPHEMERAL_HEAD];
    build_session_key(APPLY_INDEX_ENDED, session, key);
    return table_delete(w->a->txn, TABLE_INDEXES, bytes_of(key, sizeof(key)));
}

enum err tree_needs_gc(struct table_txn *txn, bool *ret_untidy)
{
    uint64_t session = 0;
    struct totals_row totals = {0};
    enum err err = find_first_ended_session(txn, &session);
    *ret_untidy = err == ERR_OK;
    if (err == ERR_NOT_FOUND) {
        err = totals_get(txn, &totals);
        *ret_untidy = totals.counts > 0;
    }
    return err;
}

enum err tree_gc_step(struct apply *a, struct table_allowance *left)
{
    struct tree_work w;
    struct tree_client nobody = {0};
    uint64_t session = 0;
    enum err err = work_begin(&w, a, &nobody);
    while (err == ERR_OK && !table_is_spent(left)) {
        err = find_first_ended_session(a->txn, &session);
        if (err == ERR_OK) {
            err = delete_ended_session_rows(&w, session, left);
        }
    }
    if (err == ERR_NOT_FOUND) {
        err = continue_quota_counts(&w, left);
    }
    return work_end(&w, err, 0);
}
