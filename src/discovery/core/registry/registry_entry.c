/* Encodes, decodes and stores registry entries: an instance with its checks as one value. */
#include "registry/registry_entry.h"

#include "registry/registry_priv.h"

/* Starts a row whose length is not yet known, by reserving a u32 that end_length_prefixed_row fills
 * in. Returns the offset at which the row begins. */
static size_t begin_length_prefixed_row(struct buf *to, enum err *ret_err)
{
    struct writer w = writer_of(to);
    write_u32(&w, 0);
    *ret_err = w.err;
    return to->len;
}

static enum err end_length_prefixed_row(struct buf *to, size_t begin, enum err err)
{
    if (err == ERR_OK) {
        put_u32(to->data + begin - sizeof(uint32_t), (uint32_t)(to->len - begin));
    }
    return err;
}

static struct bytes read_length_prefixed_row(struct reader *r)
{
    uint32_t len = read_u32(r);
    return read_raw(r, len);
}

enum err registry_entry_encode_instance(const struct registry_instance *instance, struct buf *to)
{
    enum err err = ERR_OK;
    buf_clear(to);
    size_t begin = begin_length_prefixed_row(to, &err);
    TRY(err);
    return end_length_prefixed_row(to, begin, registry_instance_row(instance, to));
}

enum err registry_entry_append_check(const struct registry_check *check, struct buf *to)
{
    struct writer w = writer_of(to);
    write_blob(&w, check->id);
    TRY(w.err);
    enum err err = ERR_OK;
    size_t begin = begin_length_prefixed_row(to, &err);
    TRY(err);
    return end_length_prefixed_row(to, begin, registry_check_row(check, to));
}

static enum err append_check_unless_node_check(void *context, const struct registry_check *check)
{
    return check->instance_id.len > 0 ? registry_entry_append_check(check, context) : ERR_OK;
}

enum err registry_entry_encode_from_table(struct table_txn *txn, uint32_t node, struct bytes id,
                                          struct buf *to)
{
    struct registry_instance instance;
    TRY(registry_instance_on(txn, node, id, &instance));
    TRY(registry_entry_encode_instance(&instance, to));
    return registry_instance_checks(txn, &instance, append_check_unless_node_check, to);
}

enum err registry_entry_read_check(struct reader *from, uint32_t node,
                                   struct registry_check *ret_check)
{
    struct registry_key key;
    struct bytes id = read_blob(from, REGISTRY_CHECK_ID_MAX);
    struct bytes row = read_length_prefixed_row(from);
    registry_key_check(&key, node, id);
    return registry_check_row_decode(registry_key_bytes(&key), row, ret_check);
}

static enum err read_entry_check(struct registry_instance_with_checks *entry,
                                 struct registry_check *ret_check)
{
    enum err err = registry_entry_read_check(&entry->checks, entry->instance.node, ret_check);
    bool is_its = err == ERR_OK && bytes_eq(ret_check->instance_id, entry->instance.id) &&
                  bytes_eq_nocase(ret_check->service, entry->instance.service);
    return is_its ? ERR_OK : ERR_CORRUPT;
}

enum err registry_entry_decode(struct bytes from, struct registry_instance_with_checks *ret_entry)
{
    struct registry_instance_with_checks entry = {.checks = reader_of(from)};
    TRY(registry_instance_row_decode(read_length_prefixed_row(&entry.checks), &entry.instance));
    struct registry_instance_with_checks walk = entry;
    while (reader_left(&walk.checks) > 0) {
        struct registry_check check;
        TRY(read_entry_check(&walk, &check));
    }
    *ret_entry = entry;
    return ERR_OK;
}

bool registry_entry_next_check(struct registry_instance_with_checks *entry,
                               struct registry_check *ret_check)
{
    return reader_left(&entry->checks) > 0 && read_entry_check(entry, ret_check) == ERR_OK;
}

enum err registry_check_copy_to_buf(struct registry_check *check, struct buf *to)
{
    struct registry_key key;
    buf_clear(to);
    registry_key_check(&key, check->node, check->id);
    TRY(registry_check_row(check, to));
    return registry_check_row_decode(registry_key_bytes(&key), buf_bytes(to), check);
}

/* ---- writing --------------------------------------------------------------------------------- */

enum err registry_check_set(struct apply *a, const struct registry_check *given)
{
    struct registry_check check = *given;
    struct registry_check old;
    struct registry_place place;
    bool same = false;
    check.modify_index = check.modify_index != 0 ? check.modify_index : a->index;
    enum err err = registry_check_get(a->txn, check.node, check.id, &old);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? registry_check_changed(a, &check, NULL) : err;
    }
    registry_place_of(&place, &old);
    TRY(registry_check_is_stored(a, &check, &same));
    if (same) {
        return ERR_OK;
    }
    /* The check may have belonged to another instance. */
    TRY(registry_touch_check(a, &place));
    return registry_check_changed(a, &check, &place);
}

enum err registry_check_unset(struct apply *a, uint32_t node, struct bytes check_id)
{
    struct registry_check old;
    struct registry_place place;
    enum err err = registry_check_get(a->txn, node, check_id, &old);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    registry_place_of(&place, &old);
    TRY(registry_check_remove(a, &place));
    return registry_touch_check(a, &place);
}

enum err registry_entry_remove(struct apply *a, uint32_t node, struct bytes id)
{
    struct registry_instance old;
    struct registry_part service_key;
    enum err err = registry_instance_on(a->txn, node, id, &old);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    bool fits = registry_service_key(old.service, &service_key);
    CHECK(fits);
    return registry_instance_remove(a, &service_key, id, node);
}

enum err registry_report_instance_changed(struct apply *a, struct bytes service)
{
    struct registry_part service_key;
    bool fits = registry_service_key(service, &service_key);
    CHECK(fits);
    TRY(registry_touch_service(a, &service_key, service));
    return apply_area_bump(a, APPLY_AREA_SERVICES);
}

/* Determines the instance's key (its `apart` flag), and writes the instance unless the same row is
 * already stored. */
static enum err store_instance_if_changed(struct apply *a, struct registry_instance *instance,
                                          const struct registry_part *service_key)
{
    struct registry_instance old;
    struct registry_was was = {.node = 0};
    bool same = false;
    enum err err = registry_instance_on(a->txn, instance->node, instance->id, &old);
    if (err == ERR_OK && bytes_eq_nocase(old.service, instance->service)) {
        was = (struct registry_was){.node = old.node, .apart = old.apart};
        instance->apart = old.apart;
        err = registry_instance_is_stored(a, instance, &same);
    } else if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = registry_entry_remove(a, instance->node, instance->id);
        if (err == ERR_OK) {
            err = registry_instance_first(a->txn, registry_part_bytes(service_key), instance->id,
                                          &old);
            instance->apart = err == ERR_OK;
            err = err == ERR_NOT_FOUND ? ERR_OK : err;
        }
    }
    if (err != ERR_OK || same) {
        return err;
    }
    TRY(registry_instance_store(a, instance, &was));
    return registry_touch_service(a, service_key, instance->service);
}

static enum err count_stored_check(struct apply *a, const struct registry_place *place,
                                   void *context)
{
    (void)a;
    (void)place;
    (*(size_t *)context)++;
    return ERR_OK;
}

/* Removes the check unless the entry lists it. `context` is the struct
 * registry_instance_with_checks. */
static enum err remove_check_unless_listed(struct apply *a, const struct registry_place *place,
                                           void *context)
{
    struct reader listed = ((const struct registry_instance_with_checks *)context)->checks;
    struct bytes id = registry_part_bytes(&place->check_id);
    while (reader_left(&listed) > 0) {
        if (bytes_eq(read_blob(&listed, REGISTRY_CHECK_ID_MAX), id)) {
            return ERR_OK;
        }
        (void)read_length_prefixed_row(&listed);
    }
    return registry_check_unset(a, place->node, id);
}

enum err registry_entry_store(struct apply *a, struct bytes from)
{
    struct registry_instance_with_checks entry;
    struct registry_part service_key;
    struct registry_part instance_key;
    struct registry_check check;
    size_t listed = 0;
    size_t stored = 0;
    TRY(registry_entry_decode(from, &entry));
    bool fits = registry_service_key(entry.instance.service, &service_key);
    CHECK(fits);
    enum err err = store_instance_if_changed(a, &entry.instance, &service_key);
    for (struct registry_instance_with_checks walk = entry;
         err == ERR_OK && registry_entry_next_check(&walk, &check);) {
        check.apart = entry.instance.apart;
        err = registry_check_set(a, &check);
        listed++;
    }
    registry_key_seat(&instance_key, entry.instance.id, entry.instance.node, entry.instance.apart);
    const struct bytes where = registry_part_bytes(&instance_key);
    TRY(err);
    TRY(registry_instance_places(a, &service_key, where, count_stored_check, &stored));
    return stored > listed ? registry_instance_places(a, &service_key, where,
                                                      remove_check_unless_listed, &entry)
                           : ERR_OK;
}
