/* Checks a token's service permissions for changes to znodes that represent service instances. */
#include "catalog/instance_access.h"

#include "catalog/instance.h"
#include "setting/setting.h"
#include "shared_config/shared_config.h"

/* A placeholder for the counter that is appended to the name of a sequential znode. */
#define SEQUENCE BYTES_LITERAL("0000000000")

static enum err require_service_write(const struct access_holder *who, struct bytes service,
                                      struct err_note *note)
{
    return access_may(who, ACCESS_SERVICE, ACCESS_WRITE, service)
               ? ERR_OK
               : err_note_set(note, ERR_DENIED,
                              "Permission denied: the znode is an instance of a service, and the "
                              "token lacks permission 'service:write' on \"%.*s\"",
                              BYTES_PRINT(service));
}

static bool is_curator_document(struct bytes data)
{
    struct instance_document doc;
    if (data.len == 0 || instance_document_read(data, &doc) != ERR_OK) {
        return false;
    }
    instance_document_done(&doc);
    return true;
}

/* True if the operation writes, replaces or deletes a Curator instance document. Other znodes at
 * the same depth, such as locks, do not require access to a service. */
static bool changes_curator_document(struct table_txn *txn, const struct tree_op *op)
{
    struct tree_node node;
    return ((op->kind == TREE_OP_CREATE || op->kind == TREE_OP_SET) &&
            is_curator_document(op->data)) ||
           (op->kind != TREE_OP_CREATE && tree_get(txn, op->path, &node) == ERR_OK &&
            is_curator_document(node.data));
}

static enum err check_dubbo_provider_access(const struct access_holder *who, struct bytes url,
                                            struct err_note *note)
{
    struct instance_provider provider;
    struct buf text;
    buf_init(&text, url.len);
    enum err err = instance_provider_read(url, &text, &provider) == ERR_OK
                       ? require_service_write(who, provider.application, note)
                       : ERR_OK;
    buf_done(&text);
    return err;
}

static enum err read_curator_and_dubbo_roots(struct table_txn *txn, struct bytes *ret_curator,
                                             struct bytes *ret_dubbo)
{
    TRY(setting_path(txn, SETTING_INSTANCES_ROOT, ret_curator));
    return setting_path(txn, SETTING_PROVIDERS_ROOT, ret_dubbo);
}

static bool is_path_below_root(struct bytes path, struct bytes root)
{
    return root.len > 0 && path.len > root.len && bytes_has_prefix(path, root) &&
           path.data[root.len] == '/';
}

enum err instance_access_check_znode_op(struct table_txn *txn, const struct access_holder *who,
                                        const struct tree_op *op, struct err_note *note)
{
    struct bytes curator;
    struct bytes dubbo;
    enum err err = read_curator_and_dubbo_roots(txn, &curator, &dubbo);
    if (err != ERR_OK || op->kind == TREE_OP_CHECK ||
        !(is_path_below_root(op->path, curator) || is_path_below_root(op->path, dubbo))) {
        return err;
    }
    struct buf key; /* the path in the key format of TABLE_ZNODES */
    struct instance_place place;
    buf_init(&key, op->path.len + SEQUENCE.len);
    struct writer w = writer_of(&key);
    write_raw(&w, op->path);
    write_raw(&w, op->sequential ? SEQUENCE : BYTES_LITERAL(""));
    CHECK(w.err == ERR_OK);
    uint8_t *last_slash = memrchr(key.data, '/', key.len);
    *last_slash = 0;
    if (instance_place_curator(buf_bytes(&key), &place) && curator.len > 0 &&
        bytes_eq(place.root, curator) && changes_curator_document(txn, op)) {
        err = require_service_write(who, place.service, note);
    }
    if (err == ERR_OK && instance_place_dubbo(buf_bytes(&key), &place) && dubbo.len > 0 &&
        bytes_eq(place.root, dubbo)) {
        err = check_dubbo_provider_access(who, place.name, note);
    }
    buf_done(&key);
    return err;
}

enum err instance_access_check_subtree(struct table_txn *txn, const struct access_holder *who,
                                       struct bytes prefix, struct err_note *note)
{
    struct bytes roots[2];
    enum err err = read_curator_and_dubbo_roots(txn, &roots[0], &roots[1]);
    for (size_t i = 0; i < 2 && err == ERR_OK; i++) {
        if ((is_path_below_root(prefix, roots[i]) || bytes_has_prefix(roots[i], prefix)) &&
            !access_allows_whole_prefix(who, ACCESS_SERVICE, ACCESS_WRITE, bytes_of(NULL, 0))) {
            err = err_note_set(note, ERR_DENIED,
                               "Permission denied: znodes below %.*s are instances of services, so "
                               "the token needs 'service:write' on all services",
                               BYTES_PRINT(roots[i]));
        }
    }
    return err;
}

/* ---- keys that are also znodes --------------------------------------------------------------- */

/* Checks the key's znode and all of its ancestors. Writing the key also creates the ancestors, and
 * an ancestor without data can be a Dubbo provider. */
static enum err check_znode_access_for_kv_key(struct table_txn *txn,
                                              const struct access_holder *who, struct bytes key,
                                              struct bytes value, struct err_note *note)
{
    uint8_t path[1 + KV_KEY_MAX] = {'/'};
    memcpy(path + 1, key.data, key.len);
    struct tree_op op = {.kind = TREE_OP_SET, .path = bytes_of(path, 1 + key.len), .data = value};
    enum err err = instance_access_check_znode_op(txn, who, &op, note);
    for (size_t len = 1; len < key.len && err == ERR_OK; len++) {
        if (key.data[len] == '/') {
            op = (struct tree_op){.kind = TREE_OP_CREATE, .path = bytes_of(path, 1 + len)};
            err = instance_access_check_znode_op(txn, who, &op, note);
        }
    }
    return err;
}

enum err instance_access_check_key(struct table_txn *txn, const struct access_holder *who,
                                   struct bytes key, struct bytes value, struct err_note *note)
{
    struct bytes list = {NULL, 0};
    struct bytes shared;
    enum err err = key.len <= KV_KEY_MAX ? shared_config_get_prefixes(txn, &list) : ERR_OK;
    for (struct reader r = reader_of(list);
         err == ERR_OK && shared_config_next_name(&r, &shared);) {
        if (bytes_has_prefix(key, shared)) {
            return check_znode_access_for_kv_key(txn, who, key, value, note);
        }
    }
    return err;
}

enum err instance_access_check_key_batch(struct table_txn *txn, const struct access_holder *who,
                                         struct bytes items, struct err_note *note)
{
    struct shared_config_key_write item;
    for (struct reader r = reader_of(items); shared_config_key_write_next(&r, &item);) {
        TRY(instance_access_check_key(txn, who, item.key, item.value.data, note));
    }
    return ERR_OK;
}

struct key_removal_access_check {
    struct table_txn *txn;
    const struct access_holder *who;
    struct err_note *note;
};

static enum err check_removed_key_access(void *context, struct bytes key,
                                         const struct kv_record *record)
{
    const struct key_removal_access_check *check = context;
    return instance_access_check_key(check->txn, check->who, key, record->value, check->note);
}

/* Narrows `*prefix` to the keys that also begin with `other`. Returns false if no key can have both
 * prefixes. */
static bool intersect_prefixes(struct bytes *prefix, struct bytes other)
{
    if (bytes_has_prefix(other, *prefix)) {
        *prefix = other;
    }
    return bytes_has_prefix(*prefix, other);
}

enum err instance_access_check_keys_below(struct table_txn *txn, const struct access_holder *who,
                                          struct bytes prefix, struct err_note *note)
{
    struct key_removal_access_check check = {txn, who, note};
    struct bytes roots[2];
    struct bytes list = {NULL, 0};
    struct bytes shared;
    TRY(read_curator_and_dubbo_roots(txn, &roots[0], &roots[1]));
    TRY(shared_config_get_prefixes(txn, &list));
    for (struct reader r = reader_of(list); shared_config_next_name(&r, &shared);) {
        for (size_t i = 0; i < 2; i++) {
            struct bytes both = prefix;
            if (roots[i].len > 0 && intersect_prefixes(&both, shared) &&
                intersect_prefixes(&both, bytes_from(roots[i], 1))) {
                TRY(kv_scan(txn, both, check_removed_key_access, &check));
            }
        }
    }
    return ERR_OK;
}
