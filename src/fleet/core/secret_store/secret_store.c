/* Reads and writes the rows of encrypted secrets, and applies the commands that change them.
 *
 * Command bodies, after version u8 = 1 (a pin is: path blob | version varint):
 *   SECRET_STORE_CMD_PUT:     pin | boxes blob
 *   SECRET_STORE_CMD_REMOVE:  path blob
 *   SECRET_STORE_CMD_ANEW:    {pin | first bytes of the old boxes, as a blob | new boxes blob} ...
 *   SECRET_STORE_CMD_AGAIN:   pin | the row's value without its version byte */
#include "secret_store/secret_store.h"

#include "fleet/fleet.h"
#include "manifest/manifest_project.h"
#include "receiver_secrets/receiver_secrets.h"
#include "text/text.h"
#include "traffic/traffic_secret.h"

#define SECRET_STORE_MALFORMED "the command about a secret is malformed"

enum {
    SECRET_STORE_ROW_VERSION = 1,
    SECRET_STORE_KEY_MAX = SECRET_STORE_PATH_MAX + 1 + sizeof(uint32_t),
    SECRET_STORE_WHO_MAX = 256,
    SMALL_BOXES_MAX = 2 * SECRET_STORE_SMALL_MAX + 256, /* in the commands of feature level 2 */
    /* length of the ciphertext prefix that is compared to detect a change; it always includes a
     * random nonce */
    CIPHERTEXT_PREFIX_BYTES = 32
};

/* ---- rows ------------------------------------------------------------------------------------ */

static struct bytes encode_secret_row_key(struct secret_reference name,
                                          uint8_t dest[SECRET_STORE_KEY_MAX])
{
    CHECK(name.path.len <= SECRET_STORE_PATH_MAX);
    bytes_copy(dest, name.path);
    dest[name.path.len] = 0;
    put_u32_be(dest + name.path.len + 1, name.version);
    return bytes_of(dest, name.path.len + 1 + sizeof(uint32_t));
}

size_t secret_store_plaintext_size(struct bytes boxes)
{
    const size_t box = boxes.len > 0 && boxes.data[0] > 0 ? (boxes.len - 1) / boxes.data[0] : 0;
    return box - min_u64(box, SECRET_STORE_BOX_OVERHEAD);
}

static void secret_store_fields_read(struct reader *r, size_t boxes_max,
                                     struct encrypted_secret *secret)
{
    secret->created_ms = read_varint(r);
    secret->who = read_blob(r, SECRET_STORE_WHO_MAX);
    secret->boxes = read_blob(r, boxes_max);
}

static enum err decode_secret_row(struct bytes key, struct bytes value,
                                  struct encrypted_secret *ret_secret)
{
    const struct bytes path = bytes_of(key.data, bytes_find(key, 0));
    struct reader r = reader_of(value);
    if (!secret_reference_path_is_valid(path) || key.len != path.len + 1 + sizeof(uint32_t) ||
        read_u8(&r) != SECRET_STORE_ROW_VERSION) {
        return ERR_CORRUPT;
    }
    ret_secret->name = (struct secret_reference){path, get_u32_be(key.data + path.len + 1)};
    secret_store_fields_read(&r, SECRET_STORE_BOXES_MAX, ret_secret);
    return apply_body_whole(&r) && ret_secret->name.version > 0 ? ERR_OK : ERR_CORRUPT;
}

static enum err store_secret_row(struct apply *a, const struct encrypted_secret *secret)
{
    uint8_t key[SECRET_STORE_KEY_MAX];
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, SECRET_STORE_ROW_VERSION);
    write_varint(&w, secret->created_ms);
    write_blob(&w, secret->who);
    write_blob(&w, secret->boxes);
    TRY(w.err);
    return apply_put(a, TABLE_SEALED, encode_secret_row_key(secret->name, key),
                     buf_bytes(a->record));
}

enum err secret_store_each(struct table_txn *txn, struct secret_reference from,
                           secret_store_visit_fn *visit, void *context)
{
    uint8_t key[SECRET_STORE_KEY_MAX];
    struct table_scan scan;
    struct encrypted_secret secret;
    enum err err = table_scan_from(&scan, txn, TABLE_SEALED, bytes_of(NULL, 0),
                                   encode_secret_row_key(from, key));
    enum err visited = ERR_OK;
    while (err == ERR_OK && visited == ERR_OK) {
        visited = decode_secret_row(scan.key, scan.value, &secret);
        if (visited == ERR_OK) {
            visited = visit(context, &secret);
        }
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return visited != ERR_OK || err == ERR_NOT_FOUND ? visited : err;
}

/* The stored versions of one secret, in ascending order. */
struct secret_store_versions {
    struct bytes path;
    uint32_t count;
    uint32_t at[SECRET_STORE_VERSIONS_MAX];
    bool is_referenced[SECRET_STORE_VERSIONS_MAX];
    struct bytes referenced_by; /* the name of a service that references this secret */
};

static enum err collect_version(void *context, const struct encrypted_secret *secret)
{
    struct secret_store_versions *versions = context;
    if (!bytes_eq(secret->name.path, versions->path) ||
        versions->count == SECRET_STORE_VERSIONS_MAX) {
        return ERR_CANCELED;
    }
    versions->at[versions->count++] = secret->name.version;
    return ERR_OK;
}

static enum err secret_store_versions_get(struct table_txn *txn, struct bytes path,
                                          struct secret_store_versions *ret_versions)
{
    *ret_versions = (struct secret_store_versions){.path = path};
    enum err err =
        secret_store_each(txn, (struct secret_reference){path, 0}, collect_version, ret_versions);
    return err == ERR_CANCELED ? ERR_OK : err;
}

static uint32_t newest_version(const struct secret_store_versions *versions)
{
    return versions->count == 0 ? 0 : versions->at[versions->count - 1];
}

enum err secret_store_get(struct table_txn *txn, struct secret_reference name,
                          struct encrypted_secret *ret_secret)
{
    uint8_t key_buffer[SECRET_STORE_KEY_MAX];
    struct secret_store_versions versions;
    struct bytes value = {NULL, 0};
    enum err err = secret_reference_path_is_valid(name.path) ? ERR_OK : ERR_NOT_FOUND;
    if (err == ERR_OK && name.version == 0) {
        err = secret_store_versions_get(txn, name.path, &versions);
        name.version = newest_version(&versions);
    }
    if (err == ERR_OK) {
        err = table_get(txn, TABLE_SEALED, encode_secret_row_key(name, key_buffer), &value);
    }
    if (err == ERR_OK) {
        err = decode_secret_row(encode_secret_row_key(name, key_buffer), value, ret_secret);
    }
    ret_secret->name = name;
    return err;
}

static enum err mark_referenced_versions(void *context, const struct fleet_row *row)
{
    struct secret_store_versions *versions = context;
    struct reader r = reader_of(row->release.secrets);
    struct secret_reference pin;
    while (secret_reference_read(&r, &pin)) {
        for (uint32_t i = 0; i < versions->count && bytes_eq(pin.path, versions->path); i++) {
            versions->is_referenced[i] |= versions->at[i] == pin.version;
            versions->referenced_by = row->name;
        }
    }
    return ERR_OK;
}

/* Deletes those of the first `oldest` versions that no release references. */
static enum err delete_unreferenced_versions(struct apply *a,
                                             const struct secret_store_versions *versions,
                                             uint32_t oldest)
{
    uint8_t key[SECRET_STORE_KEY_MAX];
    enum err err = ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < oldest; i++) {
        if (!versions->is_referenced[i]) {
            err =
                apply_delete(a, TABLE_SEALED,
                             encode_secret_row_key(
                                 (struct secret_reference){versions->path, versions->at[i]}, key));
        }
    }
    return err;
}

/* ---- commands -------------------------------------------------------------------------------- */

enum err secret_store_put_encode(const struct encrypted_secret *secret, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    secret_reference_write(&w, secret->name);
    write_blob(&w, secret->boxes);
    return w.err;
}

struct secret_path_counter {
    struct bytes last;
    uint32_t paths;
};

static enum err count_secret_path(void *context, const struct encrypted_secret *secret)
{
    struct secret_path_counter *count = context;
    count->paths += bytes_eq(secret->name.path, count->last) ? 0 : 1;
    count->last = secret->name.path;
    return ERR_OK;
}

static enum err apply_secret_put(struct apply *a, struct reader *r, size_t boxes_max)
{
    struct encrypted_secret secret = {.created_ms = a->time_ms, .who = a->principal};
    struct secret_store_versions versions;
    struct secret_path_counter count = {.paths = 0};
    const bool is_named = secret_reference_read(r, &secret.name);
    secret.boxes = read_blob(r, boxes_max);
    if (!is_named || !apply_body_whole(r) || secret.who.len > SECRET_STORE_WHO_MAX) {
        return apply_refuse(a, ERR_BAD_INPUT, SECRET_STORE_MALFORMED);
    }
    TRY(secret_store_versions_get(a->txn, secret.name.path, &versions));
    const uint32_t old = versions.count < SECRET_STORE_VERSIONS_KEPT
                             ? 0
                             : versions.count + 1 - SECRET_STORE_VERSIONS_KEPT;
    if (versions.count == 0) {
        TRY(secret_store_each(a->txn, (struct secret_reference){.version = 0}, count_secret_path,
                              &count));
    } else if (old > 0) {
        TRY(fleet_each_row(a->txn, FLEET_RELEASE, bytes_of(NULL, 0), mark_referenced_versions,
                           &versions));
    }
    if (secret.name.version - 1 != newest_version(&versions)) {
        return apply_refuse(a, ERR_CONFLICT, "somebody else has set this secret meanwhile");
    }
    if (count.paths >= SECRET_STORE_PATHS_MAX) {
        return apply_refuse(a, ERR_FULL, "a cluster has at most 4096 secrets: remove some");
    }
    if (versions.count == SECRET_STORE_VERSIONS_MAX &&
        memchr(versions.is_referenced, false, old) == NULL) {
        return apply_refuse(a, ERR_FULL,
                            "releases name too many versions of this secret: use another path");
    }
    a->result->value = secret.name.version;
    TRY(delete_unreferenced_versions(a, &versions, old));
    return store_secret_row(a, &secret);
}

enum err secret_store_remove_encode(struct bytes path, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_blob(&w, path);
    return w.err;
}

/* A rollback of the second edition replaces a release's variables, so an ended release needs only
 * the secrets that the rest of its manifest names. */
static enum err mark_needed_versions(void *context, const struct fleet_row *row)
{
    const struct bytes path = ((const struct secret_store_versions *)context)->path;
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(row->release.manifest);
    bool is_needed = row->release.phase <= FLEET_STABLE ||
                     !manifest_row_is_second_edition(row->release.manifest);
    while (!is_needed && shape_next(&MANIFEST_SHAPE, &r, &field, &value)) {
        is_needed = field->at != offsetof(struct manifest, variables) &&
                    memmem(value.data, value.len, path.data, path.len) != NULL;
    }
    return is_needed ? mark_referenced_versions(context, row) : ERR_OK;
}

static enum err apply_secret_remove(struct apply *a, struct reader *r)
{
    struct secret_store_versions versions;
    const struct bytes path = read_blob(r, SECRET_STORE_PATH_MAX);
    if (!apply_body_whole(r) || !secret_reference_path_is_valid(path)) {
        return apply_refuse(a, ERR_BAD_INPUT, SECRET_STORE_MALFORMED);
    }
    TRY(secret_store_versions_get(a->txn, path, &versions));
    TRY(fleet_each_row(a->txn, FLEET_RELEASE, bytes_of(NULL, 0), mark_needed_versions, &versions));
    if (versions.count == 0) {
        return apply_refuse_about(a, ERR_NOT_FOUND, "there is no such secret", path);
    }
    if (versions.referenced_by.len > 0) {
        return apply_refuse_about(a, ERR_CONFLICT,
                                  "a release that is kept names this secret; it goes with its "
                                  "service, or after 20 newer ones",
                                  versions.referenced_by);
    }
    /* Only a cluster at feature level 5 has such routes and receivers. */
    struct bytes route;
    char receiver[SETTING_NAME_MAX];
    TRY(traffic_find_route_with_secret(a->txn, path, &route));
    TRY(receiver_find_with_secret(a->txn, path, receiver));
    if (route.len > 0) {
        return apply_refuse_about(a, ERR_CONFLICT,
                                  "a route refers to this secret; change or remove the route first",
                                  route);
    }
    if (receiver[0] != '\0') {
        return apply_refuse_about(
            a, ERR_CONFLICT,
            "a receiver refers to this secret; change or remove the receiver first",
            bytes_of_str(receiver));
    }
    return delete_unreferenced_versions(a, &versions, versions.count);
}

static struct bytes ciphertext_prefix(struct bytes boxes)
{
    return bytes_of(boxes.data,
                    boxes.len < CIPHERTEXT_PREFIX_BYTES ? boxes.len : CIPHERTEXT_PREFIX_BYTES);
}

enum err secret_store_reencrypt_encode(const struct encrypted_secret *read, struct bytes boxes,
                                       struct buf *to)
{
    struct writer w = writer_of(to);
    if (to->len == 0) {
        write_u8(&w, APPLY_BODY_VERSION);
    }
    secret_reference_write(&w, read->name);
    write_blob(&w, ciphertext_prefix(read->boxes));
    write_blob(&w, boxes);
    return w.err;
}

static bool read_reencrypted_secret(struct reader *r, size_t boxes_max,
                                    struct encrypted_secret *ret_replacement,
                                    struct bytes *ret_old_prefix)
{
    const bool is_named = secret_reference_read(r, &ret_replacement->name);
    *ret_old_prefix = read_blob(r, CIPHERTEXT_PREFIX_BYTES);
    ret_replacement->boxes = read_blob(r, boxes_max);
    return is_named && reader_ok(r);
}

static enum err apply_secret_reencrypt(struct apply *a, struct reader *r, size_t boxes_max)
{
    struct encrypted_secret replacement;
    struct encrypted_secret stored;
    struct bytes old_prefix;
    struct reader ahead = *r;
    do {
        if (!read_reencrypted_secret(&ahead, boxes_max, &replacement, &old_prefix)) {
            return apply_refuse(a, ERR_BAD_INPUT, SECRET_STORE_MALFORMED);
        }
    } while (reader_left(&ahead) > 0);
    enum err err = ERR_OK;
    while (err == ERR_OK && read_reencrypted_secret(r, boxes_max, &replacement, &old_prefix)) {
        err = secret_store_get(a->txn, replacement.name, &stored);
        if (err == ERR_OK && bytes_eq(ciphertext_prefix(stored.boxes), old_prefix)) {
            stored.boxes = replacement.boxes;
            err = store_secret_row(a, &stored);
        }
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return err;
}

enum err secret_store_restore_encode(struct bytes key, struct bytes value, struct buf *to)
{
    struct encrypted_secret secret;
    struct writer w = writer_of(to);
    if (decode_secret_row(key, value, &secret) != ERR_OK) {
        return ERR_CORRUPT;
    }
    write_u8(&w, APPLY_BODY_VERSION);
    secret_reference_write(&w, secret.name);
    write_raw(&w, bytes_from(value, 1));
    return w.err;
}

uint16_t secret_store_restore_command_kind(struct bytes key, struct bytes value)
{
    struct encrypted_secret secret;
    return decode_secret_row(key, value, &secret) == ERR_OK &&
                   secret_store_plaintext_size(secret.boxes) > SECRET_STORE_SMALL_MAX
               ? SECRET_STORE_CMD_AGAIN_LARGE
               : SECRET_STORE_CMD_AGAIN;
}

static enum err apply_secret_restore(struct apply *a, struct reader *r, size_t boxes_max)
{
    struct encrypted_secret secret;
    struct secret_store_versions versions;
    const bool is_named = secret_reference_read(r, &secret.name);
    secret_store_fields_read(r, boxes_max, &secret);
    if (!is_named || !apply_body_whole(r)) {
        return apply_refuse(a, ERR_BAD_INPUT, SECRET_STORE_MALFORMED);
    }
    TRY(secret_store_versions_get(a->txn, secret.name.path, &versions));
    if (versions.count == SECRET_STORE_VERSIONS_MAX) {
        return apply_refuse(a, ERR_FULL, "a secret has too many versions");
    }
    return store_secret_row(a, &secret);
}

enum err secret_store_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    TRY(apply_body_open(body, &r));
    const size_t boxes_max =
        kind < SECRET_STORE_CMD_PUT_LARGE ? SMALL_BOXES_MAX : SECRET_STORE_BOXES_MAX;
    switch (kind) {
    case SECRET_STORE_CMD_PUT:
    case SECRET_STORE_CMD_PUT_LARGE:
        return apply_secret_put(a, &r, boxes_max);
    case SECRET_STORE_CMD_REMOVE:
        return apply_secret_remove(a, &r);
    case SECRET_STORE_CMD_ANEW:
    case SECRET_STORE_CMD_ANEW_LARGE:
        return apply_secret_reencrypt(a, &r, boxes_max);
    case SECRET_STORE_CMD_AGAIN:
    case SECRET_STORE_CMD_AGAIN_LARGE:
        return apply_secret_restore(a, &r, boxes_max);
    default:
        return ERR_UNSUPPORTED;
    }
}
