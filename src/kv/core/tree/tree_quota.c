/* Tree: quotas. See tree_priv.h.
 *
 * A quota on /a is two nodes, which clients make and read as any other (ZooKeeper administrator's
 * guide, "Quotas"): /zookeeper/quota/a/zookeeper_limits says what may be, and zookeeper_stats
 * beside it is kept up to date here: how many nodes there are from /a down and how many bytes they
 * hold. Of quotas within each other the innermost counts. Only hard limits refuse anything. A path
 * of more than 32 parts has no quota of its own.
 *
 * Text of both: "count=5,bytes=-1", then further "name=value" behind ";" or ","; -1 is no limit. */
#include "text/text.h"
#include "tree/tree_priv.h"

#define LIMITS BYTES_LITERAL("zookeeper_limits")
#define STATS  BYTES_LITERAL("zookeeper_stats")

enum {
    STATS_TEXT_MAX = 64
};

/* Clients write these texts: no sum of such numbers may overflow. */
#define NUMBER_MAX (UINT64_C(1) << 62)

/* ---- texts ----------------------------------------------------------------------------------- */

/* The number behind `name=`; -1 when there is none, or none that anything could reach. */
static int64_t field(struct bytes text, const char *name)
{
    while (text.len > 0) {
        size_t end = 0;
        while (end < text.len && text.data[end] != ',' && text.data[end] != ';') {
            end++;
        }
        struct bytes pair = bytes_of(text.data, end);
        size_t equals = bytes_find(pair, '=');
        uint64_t value = 0;
        if (equals < pair.len && bytes_eq_str(bytes_of(pair.data, equals), name)) {
            return text_parse_u64(bytes_from(pair, equals + 1), &value) == ERR_OK &&
                           value <= NUMBER_MAX
                       ? (int64_t)value
                       : -1;
        }
        text = bytes_from(text, end < text.len ? end + 1 : end);
    }
    return -1;
}

static struct bytes stats_text(const struct quota_sum *stats, char dest[STATS_TEXT_MAX])
{
    char digits[TEXT_U64_MAX];
    size_t len = 0;
    struct bytes parts[] = {
        BYTES_LITERAL("count="),
        text_u64(stats->nodes > 0 ? (uint64_t)stats->nodes : 0, digits),
        BYTES_LITERAL(",bytes="),
    };
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        memcpy(dest + len, parts[i].data, parts[i].len);
        len += parts[i].len;
    }
    struct bytes bytes = text_u64(stats->bytes > 0 ? (uint64_t)stats->bytes : 0, digits);
    memcpy(dest + len, bytes.data, bytes.len);
    return bytes_of(dest, len + bytes.len);
}

/* ---- where they are -------------------------------------------------------------------------- */

/* The path of one of the two nodes of a quota on `path`. ERR_TOO_LARGE. */
static enum err quota_path(struct bytes path, struct bytes name, struct tree_text *ret_path)
{
    struct bytes parts[] = {PATH_QUOTA, path, PATH_ROOT, name};
    size_t len = PATH_QUOTA.len + path.len + 1 + name.len;
    if (len > TREE_PATH_FIRST_MAX) { /* as it was when paths had no more */
        return ERR_TOO_LARGE;
    }
    uint8_t *at = tree_text_room(ret_path, len);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        memcpy(at, parts[i].data, parts[i].len);
        at += parts[i].len;
    }
    return ERR_OK;
}

struct bytes quota_parts(struct bytes path)
{
    size_t parts = 0;
    for (size_t i = 0; i < path.len; i++) {
        parts += path.data[i] == '/' ? 1 : 0;
        if (parts > TREE_QUOTA_DEPTH_MAX) {
            return bytes_of(path.data, i);
        }
    }
    return path;
}

/* The innermost quota that the path belongs to. ERR_NOT_FOUND. */
static enum err find(struct tree_work *w, struct bytes path, struct bytes *ret_path,
                     struct node_row *ret_limits)
{
    for (path = quota_parts(path); path.len > 1; path = tree_parent(path)) {
        TREE_TEXT(limits);
        if (quota_path(path, LIMITS, &limits) != ERR_OK) {
            continue; /* too long for a quota of its own */
        }
        enum err err = node_row_get(w->a->txn, tree_text_bytes(&limits), ret_limits);
        if (err != ERR_NOT_FOUND) {
            *ret_path = path;
            return err;
        }
    }
    return ERR_NOT_FOUND;
}

/* Whose quota this node is one of the two nodes of; false: it is none. */
static bool is_quota_node(struct bytes path, struct bytes name, struct bytes *ret_of)
{
    size_t around = PATH_QUOTA.len + 1 + name.len;
    if (path.len <= around + 1 || !bytes_has_prefix(path, PATH_QUOTA) ||
        path.data[PATH_QUOTA.len] != '/' || !bytes_eq(path_name(path), name)) {
        return false;
    }
    *ret_of = bytes_of(path.data + PATH_QUOTA.len, path.len - around);
    return true;
}

/* ---- keeping the stats ----------------------------------------------------------------------- */

/* Clients see other data in the node, and nothing else of it changes. */
static enum err store_stats(struct tree_work *w, struct bytes path, struct node_row *row,
                            const struct quota_sum *stats)
{
    char text[STATS_TEXT_MAX];
    TREE_TEXT(key);
    uint64_t before = row->data.len;
    struct bytes old = row->raw;
    row->data = stats_text(stats, text);
    w->totals.bytes += row->data.len - before;
    w->totals_changed = true;
    buf_clear(w->a->record);
    enum err err = node_row_encode(row, w->a->record);
    key_of_node(path, &key);
    return err == ERR_OK
               ? work_put(w, TABLE_ZNODES, tree_text_bytes(&key), buf_bytes(w->a->record), old)
               : err;
}

/* The stats of the quota on this path. ERR_NOT_FOUND: there are none. */
static enum err get_stats(struct tree_work *w, struct bytes of, struct tree_text *ret_path,
                          struct node_row *ret_row)
{
    enum err err = quota_path(of, STATS, ret_path);
    if (err == ERR_OK) {
        err = node_row_get(w->a->txn, tree_text_bytes(ret_path), ret_row);
    }
    return err == ERR_TOO_LARGE ? ERR_NOT_FOUND : err;
}

enum err quota_store(struct tree_work *w, struct bytes path, const struct quota_sum *sum)
{
    struct node_row row;
    TREE_TEXT(stats);
    enum err err = get_stats(w, path, &stats, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return store_stats(w, tree_text_bytes(&stats), &row, sum);
}

static enum err add(struct tree_work *w, struct bytes of, const struct quota_sum *change)
{
    struct node_row row;
    TREE_TEXT(stats);
    enum err err = get_stats(w, of, &stats, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    struct quota_sum now = {field(row.data, "count") + change->nodes,
                            field(row.data, "bytes") + change->bytes};
    return store_stats(w, tree_text_bytes(&stats), &row, &now);
}

enum err quota_count(struct tree_work *w, struct bytes path, int64_t nodes, int64_t bytes)
{
    const struct quota_sum change = {nodes, bytes};
    struct bytes of = {NULL, 0};
    struct node_row limits;
    bool taken = false;
    if ((w->totals.quotas == 0 && w->totals.counts == 0) || (nodes == 0 && bytes == 0)) {
        return ERR_OK;
    }
    enum err err = find(w, path, &of, &limits);
    bool has_quota = err == ERR_OK;
    if (has_quota || err == ERR_NOT_FOUND) {
        err = count_change(w, path, of, &change, &taken);
    }
    return err == ERR_OK && has_quota && !taken ? add(w, of, &change) : err;
}

/* Everything from `path` down, for stats that were just made: a command does it once. */
static enum err count_anew(struct tree_work *w, struct bytes path)
{
    if (w->counted) {
        return work_refuse(w, TREE_TOO_LARGE);
    }
    w->counted = true;
    return count_begin(w, path);
}

enum err quota_node_made(struct tree_work *w, struct bytes path)
{
    struct bytes of;
    if (is_quota_node(path, LIMITS, &of)) {
        w->totals.quotas++;
        w->totals_changed = true;
        return ERR_OK;
    }
    return is_quota_node(path, STATS, &of) ? count_anew(w, of) : ERR_OK;
}

enum err quota_node_set(struct tree_work *w, struct bytes path)
{
    struct bytes of;
    return is_quota_node(path, STATS, &of) ? count_drop(w, of) : ERR_OK;
}

enum err quota_node_deleted(struct tree_work *w, struct bytes path)
{
    struct bytes of;
    if (is_quota_node(path, LIMITS, &of)) {
        w->totals.quotas--;
        w->totals_changed = true;
        return ERR_OK;
    }
    return quota_node_set(w, path);
}

/* ---- limits ---------------------------------------------------------------------------------- */

static bool passes(int64_t used, int64_t more, int64_t limit)
{
    return more != 0 && limit >= 0 && used + more > limit;
}

enum err quota_check(struct tree_work *w, struct bytes path, int64_t nodes, int64_t bytes)
{
    struct bytes of;
    struct node_row row;
    TREE_TEXT(stats);
    if (w->totals.quotas == 0) {
        return ERR_OK;
    }
    enum err err = find(w, path, &of, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    struct quota_sum limits = {field(row.data, "countHardLimit"), field(row.data, "byteHardLimit")};
    err = get_stats(w, of, &stats, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    bool over = passes(field(row.data, "count"), nodes, limits.nodes) ||
                passes(field(row.data, "bytes"), bytes, limits.bytes);
    return over ? work_refuse(w, TREE_QUOTA_EXCEEDED) : ERR_OK;
}
