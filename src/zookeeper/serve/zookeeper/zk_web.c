/* Serves the znode tree over HTTP at /v1/flotilla/tree (docs/reference/stores-api.md), also on
 * nodes without a ZooKeeper listener.
 *
 * A caller is treated as a client without a session, authenticated as the user in
 * X-Flotilla-Digest. Its IP address is not used as an identity, because proxies and health checks
 * make requests on behalf of others. ACL tokens are checked as in zk_access.c. Znode ACLs are
 * checked as in zk_read.c for reads, and by the tree itself for writes. */
#include "clk/clk_now.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_params.h"
#include "web/web_read.h"
#include "web/web_write.h"
#include "web_instances/web_instances.h"
#include "zookeeper/zk_priv.h"
#include "zookeeper/zookeeper_tree.h"
#include "json/json_out.h"

#include <stdio.h>

enum {
    CHILDREN_LISTED_DEFAULT = 100,
    CHILDREN_LISTED_MAX = 1000,
    WEB_IDS_MAX = 2
};

/* ---- parsing the caller and the path --------------------------------------------------------- */

struct tree_caller {
    struct bytes path;
    struct tree_client client;
    struct tree_id ids[WEB_IDS_MAX];
    uint8_t digest[TREE_ID_MAX];
};

static void add_caller_id(struct tree_caller *caller, const char *scheme, struct bytes id)
{
    caller->ids[caller->client.id_count++] = (struct tree_id){bytes_of_str(scheme), id};
}

static enum err add_caller_digest(struct tree_caller *caller, struct bytes coded, const char *super)
{
    struct buf proof;
    struct buf id;
    buf_init(&proof, coded.len);
    buf_init(&id, sizeof(caller->digest));
    enum err err = text_base64_decode(coded, &proof);
    if (err == ERR_OK) {
        err = zk_digest_id(buf_bytes(&proof), &id);
    }
    if (err == ERR_OK) {
        memcpy(caller->digest, id.data, id.len);
        add_caller_id(caller, "digest", bytes_of(caller->digest, id.len));
    }
    if (err == ERR_OK && super != NULL && bytes_eq_str(buf_bytes(&id), super)) {
        add_caller_id(caller, "super", BYTES_LITERAL(""));
    }
    buf_done(&proof);
    buf_done(&id);
    return err;
}

/* Parses the path and the caller's identity, and checks the caller's token. Returns false after
 * sending an error response. */
static bool read_tree_caller(const struct web_ask *ask, enum access_level need,
                             struct tree_caller *caller)
{
    const struct zookeeper_tree *tree =
        CONTAINER_OF(ask->frontend, struct zookeeper_tree, frontend);
    struct bytes coded = http_request_header(ask->http, BYTES_LITERAL("X-Flotilla-Digest"));
    if (!web_params_text(ask, "path", TREE_PATH_MAX, &caller->path)) {
        return false;
    }
    if (!tree_path_is_valid(caller->path, false)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "path must look like /app/config: UTF-8 without control characters, and without "
                   "empty, . or .. segments");
        return false;
    }
    caller->client.ids = caller->ids;
    if (coded.len > 0 && add_caller_digest(caller, coded, tree->super_digest) != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "X-Flotilla-Digest must be USER:PASSWORD in base64");
        return false;
    }
    return !web_refuse_access(ask, ACCESS_ZNODE, need, caller->path);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* State of one HTTP request that reads a znode. Allocated by web_op_new. */
struct tree_look {
    struct web_read read; /* must be the first member */
    struct web_ask ask;
    struct tree_caller caller;
    struct bytes from;
    uint64_t left;
    struct table_txn *txn;
    struct json_out out;
    struct bytes next;
};

static void out_tree_hex(struct json_out *out, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "0x%llx", (unsigned long long)value);
    json_out_field_str(out, key, text);
}

static void out_tree_facts(struct json_out *out, const struct tree_node *node)
{
    json_out_field_u64(out, "size", node->stat.data_length);
    json_out_field_u64(out, "child_count", node->stat.children);
    json_out_field_u64(out, "mtime_ms", clk_meta_date(node->stat.mtime_ms));
    json_out_field_i64(out, "version", node->stat.version);
    json_out_field_str(out, "kind",
                       node->kind == TREE_PERSISTENT  ? "persistent"
                       : node->kind == TREE_EPHEMERAL ? "ephemeral"
                       : node->kind == TREE_CONTAINER ? "container"
                                                      : "ttl");
}

static void out_tree_stat(struct json_out *out, const struct tree_node *node)
{
    out_tree_facts(out, node);
    json_out_field_u64(out, "ctime_ms", clk_meta_date(node->stat.ctime_ms));
    json_out_field_i64(out, "cversion", node->stat.cversion);
    json_out_field_i64(out, "aversion", node->stat.aversion);
    out_tree_hex(out, "czxid", node->stat.czxid);
    out_tree_hex(out, "mzxid", node->stat.mzxid);
    out_tree_hex(out, "pzxid", node->stat.pzxid);
    if (node->kind == TREE_EPHEMERAL) {
        out_tree_hex(out, "owner", node->stat.owner);
        json_out_field_bool(out, "mirrored", tree_is_mirrored(node->stat.owner));
    } else if (node->kind == TREE_TTL) {
        json_out_field_u64(out, "ttl_ms", node->ttl_ms);
    }
}

static void out_tree_acl(struct json_out *out, struct bytes acl, bool may_change)
{
    struct reader list = reader_of(acl);
    uint32_t perms = 0;
    struct tree_id id;
    json_out_field_array(out, "acl");
    while (tree_acl_next(&list, &perms, &id)) {
        char letters[] = "rwcda"; /* in the bit order of enum tree_perm */
        size_t count = 0;
        for (size_t bit = 0; letters[bit] != '\0'; bit++) {
            letters[count] = letters[bit];
            count += perms >> bit & 1;
        }
        json_out_object(out);
        json_out_field_bytes(out, "scheme", id.scheme);
        json_out_field_bytes(out, "id", zk_shown_id(&id, may_change));
        json_out_field_bytes(out, "perms", bytes_of(letters, count));
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

/* Writes one child of a znode as JSON. Permission on the parent suffices for the child's name; the
 * other fields need the same permission as an `exists` request. */
static enum err list_one_child(void *context, struct bytes name)
{
    struct tree_look *look = context;
    struct bytes parent = look->caller.path;
    struct tree_node node;
    TREE_TEXT(path);
    if (look->left-- == 0) {
        look->next = name;
        return ERR_CANCELED;
    }
    size_t at = parent.len > 1 ? parent.len : 0;
    uint8_t *text = tree_text_room(&path, at + 1 + name.len);
    memcpy(text, parent.data, at);
    text[at] = '/';
    memcpy(text + at + 1, name.data, name.len);
    bool may = web_may(&look->ask, ACCESS_ZNODE, ACCESS_READ, tree_text_bytes(&path));
    enum err err = may ? tree_get(look->txn, tree_text_bytes(&path), &node) : ERR_OK;
    json_out_object(&look->out);
    json_out_field_bytes(&look->out, "name", name);
    if (may && err == ERR_OK) {
        out_tree_facts(&look->out, &node);
    }
    json_out_object_end(&look->out);
    return err;
}

static enum err out_tree_contents(struct tree_look *look, const struct tree_node *node)
{
    struct json_out *out = &look->out;
    json_out_key(out, "data");
    if (node->data.data == NULL) {
        json_out_null(out);
    } else {
        json_out_base64(out, node->data);
    }
    json_out_field_array(out, "children");
    enum err err =
        tree_children_from(look->txn, look->caller.path, look->from, list_one_child, look);
    json_out_array_end(out);
    if (look->next.len > 0) {
        json_out_field_bytes(out, "next", look->next);
        return ERR_OK;
    }
    return err;
}

static void answer_tree_look(struct web_read *read, const struct node_snapshot *snapshot,
                             uint64_t index)
{
    struct tree_look *look = CONTAINER_OF(read, struct tree_look, read);
    const struct tree_client *client = &look->caller.client;
    struct json_out *out = &look->out;
    struct tree_node node;
    (void)index;
    look->txn = snapshot->txn;
    enum err err = tree_get(look->txn, look->caller.path, &node);
    if (err == ERR_OK) {
        web_object_begin(&look->ask, out);
        json_out_field_bytes(out, "path", look->caller.path);
        out_tree_stat(out, &node);
        if (tree_may(node.acl, client, TREE_READ | TREE_ADMIN)) {
            out_tree_acl(out, node.acl, tree_may(node.acl, client, TREE_ADMIN));
        }
        err = tree_may(node.acl, client, TREE_READ) ? out_tree_contents(look, &node) : ERR_OK;
        json_out_object_end(out);
    }
    if (err == ERR_OK) {
        web_answer_json(&look->ask, out, NULL, 0);
    } else {
        web_refuse(look->ask.frontend, look->ask.http, err, "%s",
                   err == ERR_NOT_FOUND ? "the znode does not exist" : err_text(err));
    }
}

static void on_tree_look(const struct web_ask *ask)
{
    struct tree_look *look = web_op_new(ask->frontend, ask->http, sizeof(*look));
    if (look == NULL) {
        return;
    }
    look->left = CHILDREN_LISTED_DEFAULT;
    if (read_tree_caller(ask, ACCESS_READ, &look->caller) &&
        web_params_text(ask, "from", TREE_PATH_MAX, &look->from) &&
        web_params_count(ask, "limit", CHILDREN_LISTED_MAX, &look->left)) {
        look->ask = *ask;
        look->read.consistency = web_flag(ask, "stale") ? NODE_STALE : NODE_CONSISTENT;
        look->read.answer = answer_tree_look;
        web_read_start(&look->read);
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

static void on_tree_refused(struct web_write *write, const struct node_result *result)
{
    static const struct {
        uint16_t status;
        const char *reason;
        const char *text;
    } WORDS[TREE_TOO_LARGE + 1] = {
        [TREE_BAD_ARGUMENTS] = {400, "bad_input", "this operation is not allowed on this path"},
        [TREE_NO_NODE] = {404, "not_found", "the znode or its parent does not exist"},
        [TREE_NODE_EXISTS] = {409, "exists", "the znode already exists: set its data instead"},
        [TREE_NOT_EMPTY] = {409, "not_empty", "the znode has children: delete them first"},
        [TREE_BAD_VERSION] = {409, "conflict", "the znode's version does not match: read it again"},
        [TREE_NO_AUTH] = {403, "no_auth",
                          "the ACL of the znode or its parent denies this operation: authenticate "
                          "as a user that the ACL allows"},
        [TREE_NO_CHILDREN_FOR_EPHEMERALS] = {409, "ephemeral_parent",
                                             "an ephemeral znode cannot have children"},
        [TREE_QUOTA_EXCEEDED] = {507, "quota", "a quota is exceeded: see /zookeeper/quota"},
        [TREE_TOO_LARGE] = {413, "too_large", "the path or the data is too large for this znode"}};

    enum tree_refusal why = tree_refused_why(result->verdict.value);
    if (why > TREE_TOO_LARGE || WORDS[why].status == 0) {
        web_refuse(write->op.frontend, write->op.request, result->verdict.err, NULL);
    } else {
        web_refuse_status(write->op.frontend, write->op.request, WORDS[why].status,
                          WORDS[why].reason, "%s", WORDS[why].text);
    }
}

/* Parses the required `version` parameter, where -1 means any version. Returns false after sending
 * an error response. */
static bool read_tree_version(const struct web_ask *ask, int32_t *ret_version)
{
    struct bytes text = {NULL, 0};
    uint64_t version = 0;
    (void)web_param(ask, "version", &text);
    bool is_any = bytes_eq_str(text, "-1");
    if (!is_any && (text_parse_u64(text, &version) != ERR_OK || version > INT32_MAX)) {
        web_refuse(
            ask->frontend, ask->http, ERR_BAD_INPUT,
            "version is required: pass version=N as last read, or version=-1 for any version");
        return false;
    }
    *ret_version = is_any ? -1 : (int32_t)version;
    return true;
}

static enum err encode_tree_op(const struct node *node, const struct tree_client *client,
                               const struct tree_op *op, struct buf *to)
{
    struct tree_change_writer change;
    tree_change_begin(&change, client, to);
    if (node_level(node) >= TREE_BODY_NEWEST) {
        tree_change_newest(&change);
    }
    tree_change_add(&change, op);
    return tree_change_end(&change);
}

static void on_tree_change(const struct web_ask *ask)
{
    enum http1_method method = ask->http->method;
    struct tree_caller caller = {.path = {NULL, 0}};
    struct tree_op op = {.kind = method == HTTP1_METHOD_POST  ? TREE_OP_CREATE
                                 : method == HTTP1_METHOD_PUT ? TREE_OP_SET
                                                              : TREE_OP_DELETE,
                         .data = ask->http->body.len > 0 ? ask->http->body : BYTES_LITERAL(""),
                         .acl = tree_acl_open()};
    if (!read_tree_caller(ask, ACCESS_WRITE, &caller) ||
        (op.kind != TREE_OP_CREATE && !read_tree_version(ask, &op.version)) ||
        (op.kind != TREE_OP_DELETE && op.data.len > 0 && web_refuse_data(ask))) {
        return;
    }
    op.path = caller.path;
    struct web_write *write = web_refuse_instance_op(ask, &op)
                                  ? NULL
                                  : web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    struct buf body;
    buf_init(&body, 2 * (size_t)TREE_DATA_MAX);
    write->done = web_answer_index;
    write->refused = on_tree_refused;
    enum err err = encode_tree_op(ask->frontend->web->node, &caller.client, &op, &body);
    web_write_start(write, err, TREE_CMD_CHANGE, buf_bytes(&body));
    buf_done(&body);
}

static void on_tree(const struct web_ask *ask)
{
    if (ask->http->method == HTTP1_METHOD_GET || ask->http->method == HTTP1_METHOD_HEAD) {
        on_tree_look(ask);
    } else {
        on_tree_change(ask);
    }
}

void zookeeper_mount_tree(struct zookeeper_tree *tree, struct web *web, const char *super_digest)
{
    static const struct web_route routes[] = {{"/v1/flotilla/tree",
                                               WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE,
                                               ACCESS_ZNODE, WEB_ASKS, on_tree}};
    *tree = (struct zookeeper_tree){
        .frontend = {.errors = WEB_ERRORS_JSON, .routes = routes, .route_count = 1},
        .super_digest = super_digest};
    web_mount(web, BYTES_LITERAL("/v1/flotilla/tree"), &tree->frontend);
}
