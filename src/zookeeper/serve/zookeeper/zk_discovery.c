/* The rules for the discovery roots, the subtrees in which Curator, Spring Cloud ZooKeeper and
 * Dubbo register services (docs/adr/0012-instances-in-znodes.md).
 *
 *   1. Below both roots, a client's token decides and the ACLs of znodes do not apply. Dubbo gives
 *      even the shared parents an ACL that admits only their creator.
 *   2. Below the root of instances, ROOT/NAME/ID, the token's permissions for the service NAME also
 *      grant what a discovery client needs. A `znode` rule that denies access takes precedence.
 *
 * Neither rule applies to the anonymous token. A deployed service may also test for and create the
 * ancestors of the znodes in its `needs`, as clients do before they use a path. */
#include "access/access_isolation.h"
#include "access/access_needs.h"
#include "catalog/instance.h"
#include "missed_lookups/missed_lookups.h"
#include "zookeeper/zk_priv.h"

static bool is_at_or_below(struct bytes path, struct bytes root)
{
    return root.len > 0 && bytes_has_prefix(path, root) &&
           (path.len == root.len || path.data[root.len] == '/');
}

static struct bytes instances_root(const struct zk_discovery_roots *roots)
{
    return bytes_of(roots->instances, roots->instances_len);
}

enum err zk_discovery_roots_read(struct table_txn *txn, struct zk_discovery_roots *ret_roots)
{
    struct bytes instances;
    struct bytes providers;
    TRY(setting_path(txn, SETTING_INSTANCES_ROOT, &instances));
    TRY(setting_path(txn, SETTING_PROVIDERS_ROOT, &providers));
    if (instances.len > SETTING_VALUE_MAX || providers.len > SETTING_VALUE_MAX) {
        return ERR_CORRUPT;
    }
    ret_roots->instances_len = instances.len;
    ret_roots->providers_len = providers.len;
    bytes_copy(ret_roots->instances, instances);
    bytes_copy(ret_roots->providers, providers);
    return ERR_OK;
}

static bool is_named_token(const struct access_holder *who)
{
    return who != NULL && !access_id_eq(&who->id, &ACCESS_ANONYMOUS);
}

bool zk_discovery_token_decides(const struct zk_discovery_roots *roots,
                                const struct access_holder *who, struct bytes path)
{
    return is_named_token(who) &&
           (is_at_or_below(path, instances_root(roots)) ||
            is_at_or_below(path, bytes_of(roots->providers, roots->providers_len)));
}

/* ---- permissions that follow from services --------------------------------------------------- */

/* The position of a path relative to ROOT/NAME/ID. */
struct discovery_path {
    enum {
        PATH_UNRELATED,
        PATH_ABOVE_ROOT,
        PATH_ROOT,
        PATH_SERVICE,
        PATH_INSTANCE
    } level;

    struct bytes service;
};

static struct discovery_path classify_path(const struct zk_discovery_roots *roots,
                                           struct bytes path)
{
    const struct bytes root = instances_root(roots);
    if (!is_at_or_below(path, root)) {
        const bool is_above =
            root.len > 0 && (bytes_eq_str(path, "/") || is_at_or_below(root, path));
        return (struct discovery_path){.level = is_above ? PATH_ABOVE_ROOT : PATH_UNRELATED};
    }
    if (path.len == root.len) {
        return (struct discovery_path){.level = PATH_ROOT};
    }
    const struct bytes rest = bytes_from(path, root.len + 1);
    const struct bytes service = bytes_of(rest.data, bytes_find(rest, '/'));
    if (service.len == rest.len) {
        return (struct discovery_path){PATH_SERVICE, service};
    }
    const struct bytes id = bytes_from(rest, service.len + 1);
    return (struct discovery_path){bytes_find(id, '/') == id.len ? PATH_INSTANCE : PATH_UNRELATED,
                                   service};
}

bool zk_discovery_is_hidden(const struct zk_discovery_roots *roots, const struct access_holder *who,
                            struct bytes path)
{
    const struct discovery_path at = classify_path(roots, path);
    return access_is_isolated(who) && at.level >= PATH_SERVICE &&
           !access_may(who, ACCESS_SERVICE, ACCESS_READ, at.service);
}

static bool may_inherit_from_services(const struct access_holder *who, struct bytes path)
{
    return is_named_token(who) && !access_has_explicit_deny_rule(who, ACCESS_ZNODE, path);
}

bool zk_discovery_may_see(const struct zk_discovery_roots *roots, const struct access_holder *who,
                          struct bytes path)
{
    if (!may_inherit_from_services(who, path)) {
        return false;
    }
    const struct discovery_path at = classify_path(roots, path);
    if (at.level >= PATH_SERVICE) {
        return access_may(who, ACCESS_SERVICE, ACCESS_READ, at.service);
    }
    /* Curator follows the list of servers in /zookeeper/config. */
    return (at.level == PATH_ROOT || bytes_eq_str(path, "/zookeeper/config")) &&
           access_allows_any_name(who, ACCESS_SERVICE);
}

static bool is_instance_document(struct bytes data)
{
    struct instance_document doc;
    if (data.len == 0 || instance_document_read(data, &doc) != ERR_OK) {
        return false;
    }
    instance_document_done(&doc);
    return true;
}

/* True if the znode is an instance or does not exist. Other znodes at the depth of instances may
 * hold anything, and need a `znode` rule. */
static bool is_instance_or_absent(struct table_txn *txn, struct bytes path)
{
    struct tree_node node;
    enum err err = tree_get(txn, path, &node);
    return err == ERR_NOT_FOUND || (err == ERR_OK && is_instance_document(node.data));
}

/* True for the data of a parent that a discovery client has created: nothing, or the client's IP
 * address, which is Curator's default. */
static bool is_parent_data(struct bytes data)
{
    struct net_addr addr;
    return data.len == 0 ||
           (data.len <= NET_ADDR_TEXT_MAX &&
            net_addr_make(bytes_of(data.data, bytes_find(data, '%')), 0, &addr) == ERR_OK);
}

/* True if the znode does not exist or has only the data of a parent. */
static bool is_parent_or_absent(struct table_txn *txn, struct bytes path)
{
    struct tree_node node;
    enum err err = tree_get(txn, path, &node);
    return err == ERR_NOT_FOUND || (err == ERR_OK && is_parent_data(node.data));
}

bool zk_discovery_may_read(const struct zk_discovery_roots *roots, const struct access_holder *who,
                           struct table_txn *txn, const struct jute_request *request)
{
    const struct discovery_path at = classify_path(roots, request->path);
    if (request->op == JUTE_EXISTS && who->service.len > 0 &&
        (bytes_eq_str(request->path, "/config") ||
         access_needs_allow_znode_below(who->needs, ACCESS_READ, request->path))) {
        return true;
    }
    if (at.level == PATH_ABOVE_ROOT) {
        /* Spring's health indicator tests whether "/" exists. */
        return request->op == JUTE_EXISTS && may_inherit_from_services(who, request->path) &&
               access_allows_any_name(who, ACCESS_SERVICE);
    }
    if (!zk_discovery_may_see(roots, who, request->path)) {
        return false;
    }
    if (at.level == PATH_INSTANCE) {
        return request->op == JUTE_EXISTS || is_instance_or_absent(txn, request->path);
    }
    return at.level == PATH_UNRELATED || request->op != JUTE_GET_DATA ||
           is_parent_or_absent(txn, request->path);
}

bool zk_discovery_may_write(const struct zk_discovery_roots *roots, const struct access_holder *who,
                            struct table_txn *txn, const struct tree_op *op)
{
    const struct discovery_path at = classify_path(roots, op->path);
    const bool creates_parent =
        op->kind == TREE_OP_CREATE && !op->sequential &&
        (op->node_kind == TREE_PERSISTENT || op->node_kind == TREE_CONTAINER) &&
        is_parent_data(op->data);
    if (creates_parent && access_needs_allow_znode_below(who->needs, ACCESS_WRITE, op->path)) {
        return true;
    }
    if (at.level == PATH_UNRELATED || bytes_eq_str(op->path, "/") || op->sequential ||
        !may_inherit_from_services(who, op->path)) {
        return false;
    }
    if (at.level == PATH_INSTANCE) {
        return access_may(who, ACCESS_SERVICE, ACCESS_WRITE, at.service) &&
               (op->kind == TREE_OP_CREATE || is_instance_or_absent(txn, op->path)) &&
               (op->kind == TREE_OP_DELETE || is_instance_document(op->data));
    }
    /* Consumers also create the parent of the service that they watch. An ephemeral parent could
     * have no children. */
    return creates_parent && access_may_write_any_name(who, ACCESS_SERVICE) &&
           (at.level != PATH_SERVICE || access_may(who, ACCESS_SERVICE, ACCESS_READ, at.service));
}

struct access_rule zk_discovery_missing_permission(const struct zk_discovery_roots *roots,
                                                   const struct access_holder *who,
                                                   struct bytes path, enum access_level level,
                                                   struct buf *text)
{
    const struct discovery_path at = classify_path(roots, path);
    const uint8_t *slash = path.len > 0 ? memrchr(path.data, '/', path.len) : NULL;
    struct access_rule service = {ACCESS_SERVICE, at.level == PATH_INSTANCE ? level : ACCESS_READ,
                                  false, at.service};
    struct instance_provider provider;
    if (slash != NULL && level == ACCESS_WRITE && access_may(who, ACCESS_ZNODE, level, path) &&
        instance_provider_read(bytes_from(path, (size_t)(slash - path.data) + 1), text,
                               &provider) == ERR_OK) {
        service = (struct access_rule){ACCESS_SERVICE, level, false, provider.application};
    }
    return service.name.len > 0 && !denial_is_granted(who, &service)
               ? service
               : (struct access_rule){ACCESS_ZNODE, level, false, path};
}

/* ---- lookups without a result ---------------------------------------------------------------- */

void zk_discovery_note_lookup(const struct zk_read *read)
{
    const struct jute_request *request = read->request;
    struct tree_node node;
    if (request->op != JUTE_GET_CHILDREN && request->op != JUTE_GET_CHILDREN2 &&
        request->op != JUTE_ADD_WATCH) {
        return;
    }
    const struct discovery_path at = classify_path(&read->conn->edge->roots, request->path);
    if (at.level == PATH_SERVICE &&
        (tree_get(read->txn, request->path, &node) != ERR_OK || node.stat.children == 0)) {
        missed_lookups_note(read->conn->edge->node, at.service);
    }
}
