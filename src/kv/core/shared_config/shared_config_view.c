/* Reads configuration releases, and computes what a given reader sees under them.
 *
 * Clients detect changes by comparing numbers, so the numbers of a view change whenever the view
 * does. The numbers that clients compare for "newer" (Consul's index, mzxid) never decrease. The
 * numbers that clients send back for a conditional write (ModifyIndex, version) differ from the
 * stored numbers whenever the value shown differs from the stored value. */
#include "shared_config/shared_config_priv.h"

enum {
    VERSION_STEP = 1000000, /* added to a released znode's version for each revision */
    VERSION_STEPS = 1000
};

enum err shared_config_release_decode(struct bytes prefix, struct bytes row,
                                      struct shared_config_canary_release *ret_release)
{
    struct reader r = shared_config_row_reader(row);
    struct shared_config_canary_release release = {.prefix = prefix, .revision = read_u32(&r)};
    release.has_readers = read_u8(&r) != 0;
    release.time_ms = read_u64(&r);
    release.who = read_blob(&r, SHARED_CONFIG_WHO_MAX);
    release.label = read_blob(&r, SHARED_CONFIG_LABEL_MAX);
    release.service = read_blob(&r, SHARED_CONFIG_LABEL_MAX);
    release.items = read_blob(&r, SHARED_CONFIG_RELEASE_BYTES);
    release.marks = read_blob(&r, reader_left(&r));
    release.readers = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || prefix.len == 0 || prefix.len > KV_KEY_MAX) {
        return ERR_CORRUPT;
    }
    *ret_release = release;
    return ERR_OK;
}

struct release_visitor {
    shared_config_release_fn *visit;
    void *context;
};

static enum err visit_release(void *context, struct bytes key, struct bytes row)
{
    const struct release_visitor *all = context;
    struct shared_config_canary_release release;
    TRY(shared_config_release_decode(key, row, &release));
    return all->visit(all->context, &release);
}

enum err shared_config_each_release(struct table_txn *txn, shared_config_release_fn *visit,
                                    void *context)
{
    struct release_visitor all = {visit, context};
    return table_may_have_rows(txn, TABLE_RELEASES)
               ? table_each(txn, TABLE_RELEASES, (struct bytes){NULL, 0}, visit_release, &all)
               : ERR_OK;
}

bool shared_config_reader_next(struct reader *list, struct shared_config_canary_client *ret_reader)
{
    if (reader_left(list) == 0) {
        return false;
    }
    ret_reader->address = read_blob(list, SHARED_CONFIG_ADDRESS_MAX);
    ret_reader->reads = read_u8(list) != 0;
    ret_reader->since = read_u64(list);
    ret_reader->index = read_u64(list);
    return reader_ok(list);
}

bool shared_config_key_revision_next(struct reader *list,
                                     struct shared_config_key_revision *ret_mark)
{
    if (reader_left(list) == 0) {
        return false;
    }
    ret_mark->key = read_blob(list, KV_KEY_MAX);
    ret_mark->revision = read_u32(list);
    ret_mark->index = read_u64(list);
    return reader_ok(list);
}

bool shared_config_reader_find(struct bytes readers, struct bytes address,
                               struct shared_config_canary_client *ret_reader)
{
    for (struct reader r = reader_of(readers); shared_config_reader_next(&r, ret_reader);) {
        if (bytes_eq(ret_reader->address, address)) {
            return true;
        }
    }
    return false;
}

bool shared_config_key_write_find(struct bytes items, struct bytes key,
                                  struct shared_config_key_write *ret_item)
{
    for (struct reader r = reader_of(items); shared_config_key_write_next(&r, ret_item);) {
        if (bytes_eq(ret_item->key, key)) {
            return true;
        }
    }
    return false;
}

struct shared_config_canary_change shared_config_news(struct bytes more)
{
    struct reader r = reader_of(more);
    struct shared_config_canary_change change = {.addresses = read_blob(&r, more.len)};
    change.keys = read_blob(&r, more.len);
    return change;
}

/* ---- views ----------------------------------------------------------------------------------- */

bool shared_config_concerns(const struct shared_config_ask *query, struct bytes prefix)
{
    return query->is_prefix ? shared_config_prefixes_overlap(query->name, prefix)
                            : bytes_has_prefix(query->name, prefix);
}

struct client_config_view_builder {
    const struct shared_config_ask *query;
    struct shared_config_view *view;
};

/* Finds the newest mark that applies to the key or prefix in `query`. Returns false if there is
 * none. */
static bool find_key_revision(const struct shared_config_ask *query, struct bytes marks,
                              struct shared_config_key_revision *ret_mark)
{
    for (struct reader r = reader_of(marks); shared_config_key_revision_next(&r, ret_mark);) {
        if (ret_mark->key.len == 0 ||
            (query->is_prefix ? bytes_has_prefix(ret_mark->key, query->name)
                              : bytes_eq(ret_mark->key, query->name))) {
            return true;
        }
    }
    return false;
}

static enum err add_release_to_view(void *context,
                                    const struct shared_config_canary_release *release)
{
    const struct client_config_view_builder *builder = context;
    const struct shared_config_ask *query = builder->query;
    struct shared_config_view *view = builder->view;
    struct shared_config_canary_client reader;
    struct shared_config_key_revision mark;
    if (release->readers.len == 0 || !shared_config_concerns(query, release->prefix) ||
        !find_key_revision(query, release->marks, &mark) ||
        !shared_config_reader_find(release->readers, query->address(query->context), &reader)) {
        return ERR_OK;
    }
    if (view->count == SHARED_CONFIG_RELEASES_MAX) {
        return ERR_CORRUPT;
    }
    uint64_t index = !reader.reads               ? reader.index
                     : mark.index > reader.since ? mark.index
                                                 : reader.since;
    view->index = index > view->index ? index : view->index;
    if (reader.reads) {
        view->overlays[view->count++] = (struct shared_config_release_overlay){
            release->prefix, release->items, index, mark.revision};
    }
    return ERR_OK;
}

enum err shared_config_view_get(struct table_txn *txn, const struct shared_config_ask *query,
                                struct shared_config_view *ret_view)
{
    ret_view->index = 0;
    ret_view->count = 0;
    return shared_config_each_release(txn, add_release_to_view,
                                      &(struct client_config_view_builder){query, ret_view});
}

/* Returns the release in `view` that overrides `key`, and sets `*ret_data` to its value. Returns
 * NULL if the reader sees the normal value. */
static const struct shared_config_release_overlay *
find_overlay(const struct shared_config_view *view, struct bytes key, struct bytes *ret_data)
{
    for (size_t i = 0; i < view->count; i++) {
        const struct shared_config_release_overlay *overlay = &view->overlays[i];
        struct shared_config_key_write item;
        if (bytes_has_prefix(key, overlay->prefix) &&
            shared_config_key_write_find(overlay->items, key, &item)) {
            *ret_data = item.value.data;
            return overlay;
        }
    }
    return NULL;
}

void shared_config_view_key(const struct shared_config_view *view, struct bytes key,
                            struct kv_record *record)
{
    const struct shared_config_release_overlay *overlay = find_overlay(view, key, &record->value);
    if (overlay != NULL) {
        record->modify_index = overlay->index;
    }
}

enum err shared_config_overlay_znode(struct table_txn *txn, const struct shared_config_ask *query,
                                     struct tree_node *node)
{
    const struct shared_config_ask of_key = {bytes_from(query->name, 1), false, query->address,
                                             query->context};
    struct shared_config_view view;
    struct shared_config_value value = {0};
    struct bytes data;
    uint64_t index = 0;
    uint64_t zxid = 0;
    enum err err = shared_config_view_get(txn, &of_key, &view);
    if (err != ERR_OK || view.index == 0) {
        return err;
    }
    err = tree_zxid(txn, view.index, &zxid);
    node->stat.mzxid = zxid > node->stat.mzxid ? zxid : node->stat.mzxid;
    const struct shared_config_release_overlay *overlay = find_overlay(&view, of_key.name, &data);
    if (err == ERR_OK && overlay != NULL) {
        err = shared_config_value_get(txn, of_key.name, &value, &index);
    }
    if (overlay != NULL && value.exists) {
        uint32_t higher = VERSION_STEP * (1 + overlay->revision % VERSION_STEPS);
        node->data = data;
        node->stat.data_length = (uint32_t)data.len;
        node->stat.version = (int32_t)(((uint32_t)node->stat.version + higher) & INT32_MAX);
    }
    return err;
}
