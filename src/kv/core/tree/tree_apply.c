/* Tree: the commands. See tree.h. */
#include "tree/tree_priv.h"

/* Nobody has seen a higher one: a real server's are far below it for ages. */
#define ZXID_MAX (UINT64_C(1) << 62)

/* ---- beginning and end ----------------------------------------------------------------------- */

enum err work_begin(struct tree_work *w, struct apply *a, const struct tree_client *client)
{
    *w = (struct tree_work){.a = a, .client = client};
    buf_init(&w->acl, TREE_ACL_BYTES_MAX);
    buf_init(&w->audience, UNDO_CHANGES_MAX); /* more than any two rows have */
    enum err err = totals_get(a->txn, &w->totals);
    w->zxid = a->index + w->totals.zxid_base;
    return err;
}

static const struct {
    enum err err;
    const char *reason;
} refusals[] = {
    [TREE_BAD_ARGUMENTS] = {ERR_BAD_INPUT, "the path or the TTL is invalid"},
    [TREE_NO_NODE] = {ERR_NOT_FOUND, "there is no such node"},
    [TREE_NODE_EXISTS] = {ERR_EXISTS, "the node exists already"},
    [TREE_NOT_EMPTY] = {ERR_CONFLICT, "the node has children"},
    [TREE_BAD_VERSION] = {ERR_CONFLICT, "the node's version does not match"},
    [TREE_NO_AUTH] = {ERR_DENIED, "the node's ACL does not allow the operation"},
    [TREE_INVALID_ACL] = {ERR_BAD_INPUT, "the ACL is invalid"},
    [TREE_NO_CHILDREN_FOR_EPHEMERALS] = {ERR_CONFLICT, "an ephemeral node has no children"},
    [TREE_SESSION_EXPIRED] = {ERR_NOT_FOUND, "the session has ended"},
    [TREE_SESSION_MOVED] = {ERR_CONFLICT, "the session has moved to another connection"},
    [TREE_QUOTA_EXCEEDED] = {ERR_FULL, "a quota does not allow it"},
    [TREE_TOO_LARGE] = {ERR_TOO_LARGE,
                        "the path, the data or the whole of the changes is too large"},
};

static enum err refuse(struct apply *a, enum tree_refusal why, uint32_t op)
{
    enum err err = apply_refuse(a, refusals[why].err, refusals[why].reason);
    a->result->value = tree_refused_value(why, op);
    return err;
}

enum err work_end(struct tree_work *w, enum err err, uint32_t op)
{
    /* Memory for what could be taken back, or be told, has a limit of its own. */
    if (err == ERR_FULL && w->many) {
        err = work_refuse(w, TREE_TOO_LARGE);
    }
    bool done = err == ERR_OK && w->refused == TREE_OK;
    if (w->many) {
        enum err undone = undo_end(&w->undo, w->a, done);
        err = err == ERR_OK ? undone : err;
    }
    if (done) {
        err = w->totals_changed ? totals_put(w->a->txn, &w->totals) : ERR_OK;
    } else if (err == ERR_OK) {
        err = refuse(w->a, w->refused, op);
    }
    buf_done(&w->acl);
    buf_done(&w->audience);
    return err;
}

static enum err refuse_malformed(struct apply *a)
{
    return apply_refuse(a, ERR_BAD_INPUT, "the tree's command is malformed");
}

/* ---- changes of a client --------------------------------------------------------------------- */

static enum err check_session(struct tree_work *w)
{
    struct session session;
    if (w->client->session == 0) {
        return ERR_OK;
    }
    enum err err = session_get(w->a->txn, w->client->session, &session);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && session.epoch == SESSION_ENDING)) {
        return work_refuse(w, TREE_SESSION_EXPIRED);
    }
    return err == ERR_OK && session.epoch != w->client->epoch ? work_refuse(w, TREE_SESSION_MOVED)
                                                              : err;
}

/* All operations must be readable before the first is done. */
static bool ops_are_whole(struct reader r)
{
    struct tree_op op;
    while (reader_left(&r) > 0) {
        if (!op_read(&r, &op)) {
            return false;
        }
    }
    return true;
}

static enum err apply_change(struct apply *a, size_t path_max, struct reader *r)
{
    struct tree_id ids[TREE_IDS_MAX];
    struct tree_client client;
    struct tree_work w;
    struct tree_op op;
    if (!client_read(r, &client, ids) || !ops_are_whole(*r)) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &client);
    w.path_max = path_max;
    w.counts_later = path_max > TREE_PATH_FIRST_MAX;
    bool mirrors = path_max > TREE_PATH_FIRST_MAX && tree_is_mirrored(client.session);
    if (err == ERR_OK && !mirrors) {
        err = check_session(&w);
    }
    uint32_t number = 0;
    while (err == ERR_OK && w.refused == TREE_OK && op_read(r, &op)) {
        if (!w.many && reader_left(r) > 0) {
            w.many = true;
            undo_begin(&w.undo, a);
        }
        err = op_apply(&w, &op);
        number++;
    }
    return work_end(&w, err, number > 0 ? number - 1 : 0);
}

enum err tree_do(const struct apply *a, const struct tree_client *client, const struct tree_op *op,
                 enum tree_refusal *ret_refusal)
{
    struct apply_result result = {.err = ERR_OK};
    struct apply part = *a;
    struct tree_work w;
    part.twin = NULL;
    part.reply = NULL;
    part.result = &result;
    enum err err = work_begin(&w, &part, client);
    w.path_max = TREE_PATH_MAX;
    w.counts_later = true;
    err = work_end(&w, err == ERR_OK ? op_apply(&w, op) : err, 0);
    *ret_refusal = w.refused;
    return err;
}

/* ---- the end of a session -------------------------------------------------------------------- */

static enum err apply_end_session(struct apply *a, struct reader *r)
{
    struct tree_work w;
    struct tree_client client = {.session = read_u64(r)};
    client.epoch = read_u64(r);
    if (!apply_body_whole(r) || client.session == 0) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &client);
    if (err == ERR_OK) {
        err = check_session(&w);
    }
    if (err == ERR_OK && w.refused == TREE_OK) {
        err = work_end_session(&w, client.session);
    }
    return work_end(&w, err, 0);
}

/* Whoever began it, anybody may go on. */
static enum err apply_close_session(struct apply *a, struct reader *r)
{
    struct tree_work w;
    struct session session;
    struct tree_client client = {.session = read_u64(r)};
    client.epoch = read_u64(r);
    uint32_t at_once = read_u32(r);
    if (!apply_body_whole(r) || client.session == 0) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &client);
    if (err == ERR_OK) {
        err = session_get(a->txn, client.session, &session);
    }
    if (err == ERR_NOT_FOUND || (err == ERR_OK && session.epoch != SESSION_ENDING)) {
        err = check_session(&w);
    }
    if (err == ERR_OK && w.refused == TREE_OK) {
        err = work_close_session(&w, &session, at_once);
    }
    return work_end(&w, err, 0);
}

/* ---- containers, and times to live ----------------------------------------------------------- */

static enum err apply_reap(struct apply *a, struct reader *r)
{
    struct tree_work w;
    struct node_row row;
    struct children_row children;
    struct tree_client nobody = {0};
    struct bytes path = read_blob(r, reader_left(r));
    if (!apply_body_whole(r)) {
        return refuse_malformed(a);
    }
    enum err err = node_row_get(a->txn, path, &row);
    if (err == ERR_OK) {
        err = children_row_get(a->txn, path, &children);
    }
    if (err != ERR_OK || !is_reapable(&row, &children, a->time_ms)) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    err = work_begin(&w, a, &nobody);
    if (err == ERR_OK) {
        err = work_audience_of(&w, path, row.acl);
    }
    if (err == ERR_OK) {
        err = work_delete_node(&w, path, &row, &children);
        a->result->value = 1;
    }
    return work_end(&w, err, 0);
}

/* ---- as it was elsewhere --------------------------------------------------------------------- */

/* No zxid from now on is below this one. */
static void raise_base(struct tree_work *w, uint64_t zxid)
{
    if (zxid > w->zxid) {
        w->totals.zxid_base += zxid - w->zxid;
        w->totals_changed = true;
        w->zxid = zxid;
    }
}

/* One child more, but of those that it ever had. */
static enum err adopt_child(struct tree_work *w, struct bytes parent)
{
    struct children_row row;
    enum err err = children_row_get(w->a->txn, parent, &row);
    row.count++;
    return err == ERR_OK ? work_put_children(w, parent, &row, (struct marks){0, 0}) : err;
}

/* And no larger than one that a client could have given. */
static bool acl_is_whole(struct bytes acl)
{
    uint32_t perms = 0;
    struct tree_id id;
    struct reader r = reader_of(acl);
    while (tree_acl_next(&r, &perms, &id)) {
    }
    return reader_ok(&r) && acl.len <= TREE_ACL_BYTES_MAX;
}

/* A restore brings nodes in the order of their keys, which long ones do not have. */
static enum err check_parent(struct tree_work *w, struct bytes parent)
{
    struct node_row row;
    if (w->a->txn->other) {
        return ERR_OK;
    }
    enum err err = node_row_get(w->a->txn, parent, &row);
    if (err == ERR_NOT_FOUND) {
        return work_refuse(w, TREE_NO_NODE);
    }
    return err == ERR_OK && row.kind == TREE_EPHEMERAL
               ? work_refuse(w, TREE_NO_CHILDREN_FOR_EPHEMERALS)
               : err;
}

static enum err put_again(struct tree_work *w, struct bytes path, const struct node_row *row)
{
    struct node_row old;
    bool is_left = false;
    size_t bytes = 0;
    enum err err = node_row_find(w->a->txn, path, &old, &is_left);
    bool exists = err == ERR_OK && !is_left;
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return err;
    }
    if (exists && old.kind != row->kind) {
        return work_refuse(w, TREE_NODE_EXISTS);
    }
    err = exists ? ERR_OK : check_parent(w, tree_parent(path));
    if (err != ERR_OK || w->refused != TREE_OK) {
        return err;
    }
    raise_base(w, row->czxid > row->mzxid ? row->czxid : row->mzxid);
    err = is_left ? work_bury(w, path, old.owner, &bytes) : ERR_OK;
    if (err == ERR_OK && path.len > 1) {
        err = work_audience_of(w, path, row->acl);
    }
    if (err == ERR_OK) {
        err = work_put_node(w, path, row, exists ? &old : NULL);
    }
    if (err == ERR_OK && !exists) {
        err = adopt_child(w, tree_parent(path));
    }
    return err == ERR_OK ? work_tell(w, exists ? TREE_EVENT_DATA : TREE_EVENT_CREATED, path) : err;
}

static enum err apply_again(struct apply *a, size_t path_max, struct reader *r)
{
    struct tree_work w;
    struct node_row row;
    struct tree_client nobody = {0};
    struct bytes path = read_blob(r, reader_left(r));
    if (!reader_ok(r) || path.len > path_max || !tree_path_is_valid(path, false) ||
        node_row_decode(read_raw(r, reader_left(r)), &row) != ERR_OK ||
        row.kind == TREE_EPHEMERAL || !acl_is_whole(row.acl) || row.data.len > TREE_DATA_MAX ||
        row.czxid > ZXID_MAX || row.mzxid > ZXID_MAX) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &nobody);
    return work_end(&w, err == ERR_OK ? put_again(&w, path, &row) : err, 0);
}

static enum err put_children_again(struct tree_work *w, struct bytes path,
                                   const struct children_row *again)
{
    struct children_row row;
    enum err err = check_parent(w, path);
    if (err != ERR_OK || w->refused != TREE_OK) {
        return err;
    }
    err = children_row_get(w->a->txn, path, &row);
    row.made = again->made > row.made ? again->made : row.made; /* no number comes twice */
    row.pzxid = again->pzxid;
    raise_base(w, again->pzxid);
    return err == ERR_OK ? work_put_children(w, path, &row, (struct marks){0, 0}) : err;
}

static enum err apply_children_again(struct apply *a, size_t path_max, struct reader *r)
{
    struct tree_work w;
    struct tree_client nobody = {0};
    struct bytes path = read_blob(r, reader_left(r));
    struct children_row row = {.made = read_u32(r)};
    row.pzxid = read_u64(r);
    if (!apply_body_whole(r) || path.len > path_max || !tree_path_is_valid(path, false) ||
        row.pzxid > ZXID_MAX) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &nobody);
    return work_end(&w, err == ERR_OK ? put_children_again(&w, path, &row) : err, 0);
}

static enum err apply_seen(struct apply *a, struct reader *r)
{
    struct tree_work w;
    struct tree_client nobody = {0};
    uint64_t zxid = read_u64(r);
    if (!apply_body_whole(r) || zxid > ZXID_MAX) {
        return refuse_malformed(a);
    }
    enum err err = work_begin(&w, a, &nobody);
    raise_base(&w, zxid);
    return work_end(&w, err, 0);
}

enum err tree_keep_zxid(struct apply *a)
{
    struct totals_row now;
    struct totals_row next;
    enum err err = totals_get(a->txn, &now);
    if (err != ERR_OK) {
        return err;
    }
    table_turn(a->txn, true);
    err = totals_get(a->txn, &next);
    if (err == ERR_OK && next.zxid_base < now.zxid_base) {
        next.zxid_base = now.zxid_base;
        err = totals_put(a->txn, &next);
    }
    table_turn(a->txn, false);
    return err;
}

/* ---- dispatch -------------------------------------------------------------------------------- */

enum err tree_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    uint8_t version = 0;
    bool makes =
        kind == TREE_CMD_CHANGE || kind == TREE_CMD_AGAIN || kind == TREE_CMD_CHILDREN_AGAIN;
    enum err err =
        apply_body_open_up_to(makes ? TREE_BODY_NEWEST : APPLY_BODY_VERSION, body, &r, &version);
    size_t path_max = version == APPLY_BODY_VERSION ? TREE_PATH_FIRST_MAX : TREE_PATH_MAX;
    if (err != ERR_OK) {
        return err;
    }
    switch (kind) {
    case TREE_CMD_CHANGE:
        return apply_change(a, path_max, &r);
    case TREE_CMD_END_SESSION:
        return apply_end_session(a, &r);
    case TREE_CMD_CLOSE_SESSION:
        return apply_close_session(a, &r);
    case TREE_CMD_REAP:
        return apply_reap(a, &r);
    case TREE_CMD_AGAIN:
        return apply_again(a, path_max, &r);
    case TREE_CMD_CHILDREN_AGAIN:
        return apply_children_again(a, path_max, &r);
    case TREE_CMD_SEEN:
        return apply_seen(a, &r);
    default:
        return ERR_UNSUPPORTED;
    }
}
