/* Access to instances in znodes: see instance_access.h. */
#include "catalog/instance_access.h"

#include "catalog/instance.h"
#include "setting/setting.h"

/* Stands for the counter that the tree appends to a sequential znode's name. */
#define SEQUENCE BYTES_LITERAL("0000000000")

static enum err check_service(const struct access_holder *who, struct bytes service,
                              struct err_note *note)
{
    return access_may(who, ACCESS_SERVICE, ACCESS_WRITE, service)
               ? ERR_OK
               : err_note_set(note, ERR_DENIED,
                              "Permission denied: the znode is an instance of a service, and the "
                              "token lacks permission 'service:write' on \"%.*s\"",
                              BYTES_PRINT(service));
}

static bool is_document(struct bytes data)
{
    struct instance_document doc;
    if (data.len == 0 || instance_document_read(data, &doc) != ERR_OK) {
        return false;
    }
    instance_document_done(&doc);
    return true;
}

/* Other znodes at the same depth, such as locks, need no access to a service. */
static bool touches_document(struct table_txn *txn, const struct tree_op *op)
{
    struct tree_node node;
    return ((op->kind == TREE_OP_CREATE || op->kind == TREE_OP_SET) && is_document(op->data)) ||
           (op->kind != TREE_OP_CREATE && tree_get(txn, op->path, &node) == ERR_OK &&
            is_document(node.data));
}

static enum err check_provider(const struct access_holder *who, struct bytes url,
                               struct err_note *note)
{
    struct instance_provider provider;
    struct buf text;
    buf_init(&text, url.len);
    enum err err = instance_provider_read(url, &text, &provider) == ERR_OK
                       ? check_service(who, provider.application, note)
                       : ERR_OK;
    buf_done(&text);
    return err;
}

static enum err read_roots(struct table_txn *txn, struct bytes *ret_curator,
                           struct bytes *ret_dubbo)
{
    enum err err = setting_path(txn, SETTING_INSTANCES_ROOT, ret_curator);
    return err == ERR_OK ? setting_path(txn, SETTING_PROVIDERS_ROOT, ret_dubbo) : err;
}

static bool is_below(struct bytes path, struct bytes root)
{
    return root.len > 0 && path.len > root.len && bytes_has_prefix(path, root) &&
           path.data[root.len] == '/';
}

enum err instance_access_check(struct table_txn *txn, const struct access_holder *who,
                               const struct tree_op *op, struct err_note *note)
{
    struct bytes curator;
    struct bytes dubbo;
    enum err err = read_roots(txn, &curator, &dubbo);
    if (err != ERR_OK || op->kind == TREE_OP_CHECK ||
        !(is_below(op->path, curator) || is_below(op->path, dubbo))) {
        return err;
    }
    struct buf key; /* as in TABLE_ZNODES */
    struct instance_place place;
    buf_init(&key, op->path.len + SEQUENCE.len);
    struct writer w = writer_of(&key);
    write_raw(&w, op->path);
    write_raw(&w, op->sequential ? SEQUENCE : BYTES_LITERAL(""));
    CHECK(w.err == ERR_OK);
    uint8_t *last_slash = memrchr(key.data, '/', key.len);
    *last_slash = 0;
    if (instance_place_curator(buf_bytes(&key), &place) && curator.len > 0 &&
        bytes_eq(place.root, curator) && touches_document(txn, op)) {
        err = check_service(who, place.service, note);
    }
    if (err == ERR_OK && instance_place_dubbo(buf_bytes(&key), &place) && dubbo.len > 0 &&
        bytes_eq(place.root, dubbo)) {
        err = check_provider(who, place.name, note);
    }
    buf_done(&key);
    return err;
}

enum err instance_access_check_below(struct table_txn *txn, const struct access_holder *who,
                                     struct bytes prefix, struct err_note *note)
{
    struct bytes roots[2];
    enum err err = read_roots(txn, &roots[0], &roots[1]);
    for (size_t i = 0; i < 2 && err == ERR_OK; i++) {
        if ((is_below(prefix, roots[i]) || bytes_has_prefix(roots[i], prefix)) &&
            !access_may_all(who, ACCESS_SERVICE, ACCESS_WRITE, bytes_of(NULL, 0))) {
            err = err_note_set(note, ERR_DENIED,
                               "Permission denied: znodes below %.*s are instances of services, so "
                               "the token needs 'service:write' on all services",
                               BYTES_PRINT(roots[i]));
        }
    }
    return err;
}
