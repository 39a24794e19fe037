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
    WEB_IDS_MAX = 3
};

/* ---- parsing the caller and the path --------------------------------------------------------- */

struct znode_http_caller {
    struct bytes path;
    struct tree_client client;
    struct tree_id ids[WEB_IDS_MAX];
    uint32_t own_id_count; /* without the identity that replaces the ACL of a discovery root */
    uint8_t digest[TREE_ID_MAX];
};

static void add_caller_acl_identity(struct znode_http_caller *caller, const char *scheme,
                                    struct bytes id)
{
    caller->ids[caller->client.id_count++] = (struct tree_id){bytes_of_str(scheme), id};
}

static enum err add_caller_digest(struct znode_http_caller *caller, struct bytes coded,
                                  const char *super)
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
        add_caller_acl_identity(caller, "digest", bytes_of(caller->digest, id.len));
    }
    if (err == ERR_OK && super != NULL && bytes_eq_str(buf_bytes(&id), super)) {
        add_caller_acl_identity(caller, "super", BYTES_LITERAL(""));
    }
    buf_done(&proof);
    buf_done(&id);
    return err;
}

struct token_decision {
    const struct access_holder *who;
    struct znode_http_caller *caller;
};

static enum err bypass_acl_if_token_decides(void *context, struct table_txn *txn)
{
    const struct token_decision *decision = context;
    struct zk_discovery_roots roots;
    TRY(zk_discovery_roots_read(txn, &roots));
    if (zk_discovery_token_decides(&roots, decision->who, decision->caller->path)) {
        add_caller_acl_identity(decision->caller, "super", BYTES_LITERAL(""));
    }
    return ERR_OK;
}

/* Parses the path and the caller's identity, and checks the caller's token. Returns false after
 * sending an error response. */
static bool parse_path_and_caller(const struct web_ask *request, enum access_level need,
                                  struct znode_http_caller *caller)
{
    const struct zookeeper_tree_http_handler *tree =
        CONTAINER_OF(request->frontend, struct zookeeper_tree_http_handler, frontend);
    struct bytes coded = http_request_header(request->http, BYTES_LITERAL("X-Flotilla-Digest"));
    if (!web_params_parse_text(request, "path", TREE_PATH_MAX, &caller->path)) {
        return false;
    }
    if (!tree_path_is_valid(caller->path, false)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "path must look like /app/config: UTF-8 without control characters, and without "
                   "empty, . or .. segments");
        return false;
    }
    caller->client.ids = caller->ids;
    if (coded.len > 0 && add_caller_digest(caller, coded, tree->super_digest) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "X-Flotilla-Digest must be USER:PASSWORD in base64");
        return false;
    }
    if (web_refuse_access(request, ACCESS_ZNODE, need, caller->path)) {
        return false;
    }
    caller->own_id_count = caller->client.id_count;
    struct token_decision decision = {web_asks(request) ? web_caller(request->http) : NULL, caller};
    enum err err =
        node_peek(request->frontend->web->edge, 0, bypass_acl_if_token_decides, &decision);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", err_text(err));
    }
    return err == ERR_OK;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* State of one HTTP request that reads a znode. Allocated by web_op_new. */
struct znode_http_read_request {
    struct web_read read; /* must be the first member */
    struct web_ask request;
    struct znode_http_caller caller;
    struct bytes from;
    uint64_t left;
    struct table_txn *txn;
    struct json_out out;
    struct bytes next;
};

static void write_hex_field(struct json_out *out, const char *key, uint64_t value)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "0x%llx", (unsigned long long)value);
    json_out_field_str(out, key, text);
}

static void write_znode_summary(struct json_out *out, const struct tree_node *node)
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

static void write_znode_stat(struct json_out *out, const struct tree_node *node)
{
    write_znode_summary(out, node);
    json_out_field_u64(out, "ctime_ms", clk_meta_date(node->stat.ctime_ms));
    json_out_field_i64(out, "cversion", node->stat.cversion);
    json_out_field_i64(out, "aversion", node->stat.aversion);
    write_hex_field(out, "czxid", node->stat.czxid);
    write_hex_field(out, "mzxid", node->stat.mzxid);
    write_hex_field(out, "pzxid", node->stat.pzxid);
    if (node->kind == TREE_EPHEMERAL) {
        write_hex_field(out, "owner", node->stat.owner);
        json_out_field_bool(out, "mirrored", tree_is_mirrored(node->stat.owner));
    } else if (node->kind == TREE_TTL) {
        json_out_field_u64(out, "ttl_ms", node->ttl_ms);
    }
}

static void write_znode_acl(struct json_out *out, struct bytes acl, bool may_change)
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
static enum err write_child_znode_json(void *context, struct bytes name)
{
    struct znode_http_read_request *znode_read = context;
    struct bytes parent = znode_read->caller.path;
    struct tree_node node;
    TREE_TEXT(path);
    if (znode_read->left-- == 0) {
        znode_read->next = name;
        return ERR_CANCELED;
    }
    size_t at = parent.len > 1 ? parent.len : 0;
    uint8_t *text = tree_text_room(&path, at + 1 + name.len);
    memcpy(text, parent.data, at);
    text[at] = '/';
    memcpy(text + at + 1, name.data, name.len);
    bool may = web_may(&znode_read->request, ACCESS_ZNODE, ACCESS_READ, tree_text_bytes(&path));
    enum err err = may ? tree_get(znode_read->txn, tree_text_bytes(&path), &node) : ERR_OK;
    json_out_object(&znode_read->out);
    json_out_field_bytes(&znode_read->out, "name", name);
    if (may && err == ERR_OK) {
        write_znode_summary(&znode_read->out, &node);
    }
    json_out_object_end(&znode_read->out);
    return err;
}

static enum err write_data_and_children(struct znode_http_read_request *znode_read,
                                        const struct tree_node *node)
{
    struct json_out *out = &znode_read->out;
    json_out_key(out, "data");
    if (node->data.data == NULL) {
        json_out_null(out);
    } else {
        json_out_base64(out, node->data);
    }
    json_out_field_array(out, "children");
    enum err err = tree_children_from(znode_read->txn, znode_read->caller.path, znode_read->from,
                                      write_child_znode_json, znode_read);
    json_out_array_end(out);
    if (znode_read->next.len > 0) {
        json_out_field_bytes(out, "next", znode_read->next);
        return ERR_OK;
    }
    return err;
}

static void respond_with_znode(struct web_read *read, const struct node_snapshot *snapshot,
                               uint64_t index)
{
    struct znode_http_read_request *znode_read =
        CONTAINER_OF(read, struct znode_http_read_request, read);
    const struct tree_client *client = &znode_read->caller.client;
    struct json_out *out = &znode_read->out;
    struct tree_node node;
    (void)index;
    znode_read->txn = snapshot->txn;
    enum err err = tree_get(znode_read->txn, znode_read->caller.path, &node);
    if (err == ERR_OK) {
        web_json_object_begin(&znode_read->request, out);
        json_out_field_bytes(out, "path", znode_read->caller.path);
        write_znode_stat(out, &node);
        if (tree_may(node.acl, client, TREE_READ | TREE_ADMIN)) {
            /* A password's hash may also protect znodes outside the discovery roots. */
            const struct tree_client own = {.id_count = znode_read->caller.own_id_count,
                                            .ids = client->ids};
            write_znode_acl(out, node.acl, tree_may(node.acl, &own, TREE_ADMIN));
        }
        err = tree_may(node.acl, client, TREE_READ) ? write_data_and_children(znode_read, &node)
                                                    : ERR_OK;
        json_out_object_end(out);
    }
    if (err == ERR_OK) {
        web_answer_json(&znode_read->request, out, NULL, 0);
    } else {
        web_refuse(znode_read->request.frontend, znode_read->request.http, err, "%s",
                   err == ERR_NOT_FOUND ? "the znode does not exist" : err_text(err));
    }
}

static void handle_znode_read(const struct web_ask *request)
{
    struct znode_http_read_request *znode_read =
        web_op_new(request->frontend, request->http, sizeof(*znode_read));
    if (znode_read == NULL) {
        return;
    }
    znode_read->left = CHILDREN_LISTED_DEFAULT;
    if (parse_path_and_caller(request, ACCESS_READ, &znode_read->caller) &&
        web_params_parse_text(request, "from", TREE_PATH_MAX, &znode_read->from) &&
        web_params_parse_number(request, "limit", CHILDREN_LISTED_MAX, &znode_read->left)) {
        znode_read->request = *request;
        znode_read->read.consistency = web_flag(request, "stale") ? NODE_STALE : NODE_CONSISTENT;
        znode_read->read.answer = respond_with_znode;
        web_read_start(&znode_read->read);
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

static void on_znode_write_rejected(struct web_write *write, const struct node_result *result)
{
    static const struct {
        uint16_t status;
        const char *reason;
        const char *text;
    } ERRORS[TREE_TOO_LARGE + 1] = {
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
    if (why > TREE_TOO_LARGE || ERRORS[why].status == 0) {
        web_refuse(write->op.frontend, write->op.request, result->verdict.err, NULL);
    } else {
        web_refuse_status(write->op.frontend, write->op.request, ERRORS[why].status,
                          ERRORS[why].reason, "%s", ERRORS[why].text);
    }
}

/* Parses the required `version` parameter, where -1 means any version. Returns false after sending
 * an error response. */
static bool parse_version_param(const struct web_ask *request, int32_t *ret_version)
{
    struct bytes text = {NULL, 0};
    uint64_t version = 0;
    (void)web_param(request, "version", &text);
    bool is_any = bytes_eq_str(text, "-1");
    if (!is_any && (text_parse_u64(text, &version) != ERR_OK || version > INT32_MAX)) {
        web_refuse(
            request->frontend, request->http, ERR_BAD_INPUT,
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

static void handle_znode_write(const struct web_ask *request)
{
    enum http1_method method = request->http->method;
    struct znode_http_caller caller = {.path = {NULL, 0}};
    struct tree_op op = {.kind = method == HTTP1_METHOD_POST  ? TREE_OP_CREATE
                                 : method == HTTP1_METHOD_PUT ? TREE_OP_SET
                                                              : TREE_OP_DELETE,
                         .data =
                             request->http->body.len > 0 ? request->http->body : BYTES_LITERAL(""),
                         .acl = tree_acl_open()};
    if (!parse_path_and_caller(request, ACCESS_WRITE, &caller) ||
        (op.kind != TREE_OP_CREATE && !parse_version_param(request, &op.version)) ||
        (op.kind != TREE_OP_DELETE && op.data.len > 0 && web_refuse_data(request))) {
        return;
    }
    op.path = caller.path;
    struct web_write *write = web_reject_znode_op_if_denied(request, &op)
                                  ? NULL
                                  : web_op_new(request->frontend, request->http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    struct buf body;
    buf_init(&body, 2 * (size_t)TREE_DATA_MAX);
    write->done = web_answer_index;
    write->refused = on_znode_write_rejected;
    enum err err = encode_tree_op(request->frontend->web->node, &caller.client, &op, &body);
    web_write_start(write, err, TREE_CMD_CHANGE, buf_bytes(&body));
    buf_done(&body);
}

static void handle_tree_request(const struct web_ask *request)
{
    if (request->http->method == HTTP1_METHOD_GET || request->http->method == HTTP1_METHOD_HEAD) {
        handle_znode_read(request);
    } else {
        handle_znode_write(request);
    }
}

void zookeeper_mount_tree_http_api(struct zookeeper_tree_http_handler *tree, struct web *web,
                                   const char *super_digest)
{
    static const struct web_route routes[] = {{"/v1/flotilla/tree",
                                               WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE,
                                               ACCESS_ZNODE, WEB_ASKS, handle_tree_request}};
    *tree = (struct zookeeper_tree_http_handler){
        .frontend = {.errors = WEB_ERRORS_JSON, .routes = routes, .route_count = 1},
        .super_digest = super_digest};
    web_mount(web, BYTES_LITERAL("/v1/flotilla/tree"), &tree->frontend);
}
