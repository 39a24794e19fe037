/* Checks whether a ZooKeeper client's ACL token permits a request, when ACLs are enabled (`flotilla
 * access`).
 *
 * The ZooKeeper protocol has no field for a token. A client therefore sends the token as the
 * password of a digest user (add_auth) or SASL user, or presents a certificate whose name is bound
 * to a token. The user name is ignored. The ACLs of znodes still apply in addition to these
 * checks, except below the discovery roots (zk_discovery.c). */
#include "access/access_isolation.h"
#include "audit/audit.h"
#include "catalog/instance_access.h"
#include "clk/clk_now.h"
#include "token_cache/token_cache_service.h"
#include "token_use/token_use.h"
#include "zookeeper/zk_priv.h"

/* Stores a credential hash as the client's token. The latest credential that matches a token wins.
 * If none has matched, the first credential is kept, because its token may be created later. */
static void store_token_hash(struct zk_conn *conn, const uint8_t hash[ACCESS_HASH_BYTES])
{
    const struct access_table *table = token_cache_table_unconfirmed(conn->edge->node);
    clk_ms now_ms = clk_cluster_ms();
    struct zk_ids *ids = conn->ids;
    if (ids != NULL && (!ids->has_token || access_by_secret(table, hash, now_ms) != NULL)) {
        ids->has_token = true;
        memcpy(ids->token, hash, sizeof(ids->token));
    }
}

void zk_token_shown(struct zk_conn *conn, struct bytes secret)
{
    uint8_t hash[ACCESS_HASH_BYTES];
    if (secret.len > 0 && secret.data[0] != 0) {
        token_cache_hash_secret(secret, hash);
        store_token_hash(conn, hash);
    }
}

void zk_token_named(struct zk_conn *conn, struct bytes name)
{
    uint8_t hash[ACCESS_HASH_BYTES];
    if (name.len <= ACCESS_NAME_MAX) { /* no token has a longer name */
        token_cache_hash_certificate_name(name, hash);
        store_token_hash(conn, hash);
    }
}

/* Returns the client's token. Without a valid one, returns that of the deployed service that has
 * connected, or else the anonymous token. While ACLs are disabled, returns only an isolated
 * service, and otherwise NULL. */
static const struct access_holder *client_token(const struct zk_conn *conn)
{
    const struct access_table *table = token_cache_table_unconfirmed(conn->edge->node);
    const struct access_holder *who = NULL;
    const uint8_t *hash = conn->ids != NULL && conn->ids->has_token ? conn->ids->token : NULL;
    if (!access_is_on(table)) {
        who = token_cache_service_for_isolation(conn->edge->node, &conn->net, hash);
        return access_is_isolated(who) ? who : NULL;
    }
    if (hash != NULL) {
        who = access_by_secret(table, hash, clk_cluster_ms());
        token_use_note(who, &conn->net);
    }
    if (who == NULL) {
        who = token_cache_service_of_connection(conn->edge->node, &conn->net);
    }
    return who != NULL ? who : access_anonymous_token(table);
}

static void on_services_known(struct token_cache_catch_up_wait *wait, enum err err)
{
    (void)err;
    struct zk_conn *conn = CONTAINER_OF(wait, struct zk_conn, services);
    conn->has_awaited_services = true;
    zk_conn_wake(conn);
}

bool zk_awaits_services(struct zk_conn *conn)
{
    struct node_edge *edge = conn->edge->node;
    if (conn->has_awaited_services || !token_cache_services_are_pending(edge)) {
        return false;
    }
    if (!list_linked(&conn->services.link)) {
        conn->services.done = on_services_known;
        token_cache_await_services(edge, &conn->services);
    }
    return true;
}

struct bytes zk_principal(const struct zk_conn *conn)
{
    const struct access_holder *who = client_token(conn);
    return who == NULL ? BYTES_LITERAL("anonymous") : bytes_of_str(who->text);
}

static bool may_see(const struct zk_conn *conn, const struct access_holder *who, struct bytes path)
{
    return !zk_discovery_is_hidden(&conn->edge->roots, who, path) &&
           (access_may(who, ACCESS_ZNODE, ACCESS_READ, path) ||
            zk_discovery_may_see(&conn->edge->roots, who, path));
}

bool zk_may_see(const struct zk_conn *conn, struct bytes path)
{
    const struct access_holder *who = client_token(conn);
    return who == NULL || may_see(conn, who, path);
}

bool zk_lists_only_own_services(const struct zk_read *read)
{
    const struct zk_discovery_roots *roots = &read->conn->edge->roots;
    const struct access_holder *who = client_token(read->conn);
    return who != NULL &&
           bytes_eq(read->request->path, bytes_of(roots->instances, roots->instances_len)) &&
           (access_is_isolated(who) ||
            !access_may(who, ACCESS_ZNODE, ACCESS_READ, read->request->path));
}

bool zk_may_see_service(const struct zk_conn *conn, struct bytes name)
{
    return access_may(client_token(conn), ACCESS_SERVICE, ACCESS_READ, name);
}

bool zk_token_decides(const struct zk_conn *conn, struct bytes path)
{
    return zk_discovery_token_decides(&conn->edge->roots, client_token(conn), path);
}

static bool token_decides_write(const struct zk_conn *conn, const struct jute_request *request)
{
    const struct bytes path = request->path;
    if (!zk_token_decides(conn, path)) {
        return false;
    }
    /* With a sequence number, the path of a root names a znode next to that root. */
    const uint8_t *slash = memrchr(path.data, '/', path.len);
    return !zk_tree_op(conn->edge, request).sequential ||
           zk_token_decides(conn, bytes_of(path.data, (size_t)(slash - path.data)));
}

struct tree_client zk_writing_client(const struct zk_conn *conn, const struct jute_request *request,
                                     struct tree_id *ids)
{
    struct tree_client client = zk_client(conn, ids);
    struct reader r = reader_of(request->multi);
    struct jute_request part;
    bool decides = request->op == JUTE_MULTI || token_decides_write(conn, request);
    while (decides && request->op == JUTE_MULTI && jute_multi_next(&r, &part) == ERR_OK) {
        decides = token_decides_write(conn, &part);
    }
    if (decides && client.id_count < ZK_IDS_MAX) {
        ids[client.id_count++] = (struct tree_id){BYTES_LITERAL("super"), BYTES_LITERAL("")};
    }
    return client;
}

/* Returns whether the request is a read of a single path. */
static bool is_single_path_read(const struct jute_request *request)
{
    switch (request->op) {
    case JUTE_EXISTS:
    case JUTE_GET_DATA:
    case JUTE_GET_CHILDREN:
    case JUTE_GET_CHILDREN2:
    case JUTE_GET_ACL:
    case JUTE_GET_EPHEMERALS:
    case JUTE_GET_ALL_CHILDREN_NUMBER:
    case JUTE_ADD_WATCH:
        return true;
    default:
        return false;
    }
}

static bool begin_probe(struct zk_conn *conn, bool is_denied, struct denial_probe *probe)
{
    struct node_edge *edge = conn->edge->node;
    if (!is_denied && !token_cache_predicts_denials(edge)) {
        return false;
    }
    *probe =
        (struct denial_probe){.edge = edge,
                              .conn = &conn->net,
                              .memo = &conn->denials,
                              .caller = client_token(conn),
                              .is_denied = is_denied,
                              .request = {.protocol = "ZooKeeper", .hold = &conn->denials.hold}};
    if (probe->caller == NULL && conn->ids != NULL && conn->ids->has_token) {
        probe->caller = access_by_secret(token_cache_table_unconfirmed(edge), conn->ids->token, 0);
    }
    return denial_probe_begin(probe);
}

static void record_denial(const struct zk_conn *conn, struct denial_probe *probe,
                          enum access_level level, struct bytes path)
{
    struct buf text;
    buf_init(&text, path.len + 1); /* the path may be empty */
    probe->request.wanted =
        zk_discovery_missing_permission(&conn->edge->roots, &probe->strict, path, level, &text);
    probe->request.verb = bytes_of_str(access_level_name(level));
    probe->request.target = path;
    denial_probe_record(probe);
    buf_done(&text);
}

void zk_note_idle_client(struct zk_conn *conn)
{
    struct denial_probe probe;
    if (conn->denials.hold == 0 && begin_probe(conn, false, &probe) &&
        access_id_eq(&probe.strict.id, &ACCESS_ANONYMOUS) &&
        !access_allows_any_name(&probe.strict, ACCESS_ZNODE)) {
        probe.request.wanted = (struct access_rule){.resource = ACCESS_ZNODE, .level = ACCESS_READ};
        probe.request.verb = BYTES_LITERAL("ping");
        denial_probe_record(&probe);
    }
}

static bool may_read(const struct zk_read *read, const struct access_holder *who)
{
    const struct jute_request *request = read->request;
    const bool is_recursive =
        request->op == JUTE_ADD_WATCH && request->number == JUTE_WATCH_RECURSIVE;
    if (zk_discovery_is_hidden(&read->conn->edge->roots, who, request->path)) {
        return false;
    }
    return (is_recursive ? access_allows_whole_prefix(who, ACCESS_ZNODE, ACCESS_READ, request->path)
                         : access_may(who, ACCESS_ZNODE, ACCESS_READ, request->path)) ||
           zk_discovery_may_read(&read->conn->edge->roots, who, read->txn, request);
}

static bool is_hidden_configuration(const struct access_holder *who, struct bytes path)
{
    return access_isolation_hides_configuration(
        who, &(struct access_rule){ACCESS_ZNODE, ACCESS_READ, false, path});
}

enum jute_error zk_authorize_read(const struct zk_read *read)
{
    if (!is_single_path_read(read->request)) {
        return JUTE_OK;
    }
    const struct access_holder *who = client_token(read->conn);
    /* A watch does no harm, because zk_may_see withholds its events. */
    if (is_hidden_configuration(who, read->request->path)) {
        return read->request->op == JUTE_ADD_WATCH ? JUTE_OK : JUTE_NO_NODE;
    }
    const bool may = who == NULL || may_read(read, who);
    struct denial_probe probe;
    if (begin_probe(read->conn, !may, &probe) && !may_read(read, &probe.strict)) {
        record_denial(read->conn, &probe, ACCESS_READ, read->request->path);
    }
    return may ? JUTE_OK : JUTE_NO_AUTH;
}

struct znode_write_permission_check {
    const struct zk_discovery_roots *roots;
    const struct access_holder *who;
    struct tree_op op;
};

static enum err check_write_access(void *context, struct table_txn *txn)
{
    const struct znode_write_permission_check *check = context;
    if (!access_may(check->who, ACCESS_ZNODE, ACCESS_WRITE, check->op.path) &&
        !zk_discovery_may_write(check->roots, check->who, txn, &check->op)) {
        return ERR_DENIED;
    }
    return instance_access_check_znode_op(txn, check->who, &check->op, NULL);
}

static bool may_write(const struct zk_conn *conn, const struct access_holder *who,
                      const struct jute_request *request)
{
    /* The anonymous token needs a znode rule, so this saves reading the state. */
    if (access_id_eq(&who->id, &ACCESS_ANONYMOUS) &&
        !access_may(who, ACCESS_ZNODE, ACCESS_WRITE, request->path)) {
        return false;
    }
    struct znode_write_permission_check check = {&conn->edge->roots, who,
                                                 zk_tree_op(conn->edge, request)};
    return node_peek(conn->edge->node, 0, check_write_access, &check) == ERR_OK;
}

static bool may_apply(const struct zk_conn *conn, const struct access_holder *who,
                      const struct jute_request *request, bool only_reads)
{
    return only_reads ? may_see(conn, who, request->path) : may_write(conn, who, request);
}

static bool check_and_record(struct zk_conn *conn, const struct jute_request *request,
                             bool only_reads)
{
    const struct access_holder *who = client_token(conn);
    const bool may = who == NULL || may_apply(conn, who, request, only_reads);
    struct denial_probe probe;
    if (request->path.len > 0 && begin_probe(conn, !may, &probe) &&
        !may_apply(conn, &probe.strict, request, only_reads)) {
        record_denial(conn, &probe, only_reads ? ACCESS_READ : ACCESS_WRITE, request->path);
    }
    struct net_addr peer;
    if (may && request->op == JUTE_DELETE && audit_is_operator(who)) {
        const struct audit_caller caller = audit_caller_of(
            who, conn_peer_addr(&conn->net, &peer) == ERR_OK ? peer : (struct net_addr){.len = 0});
        audit_record(&caller, BYTES_LITERAL("ZooKeeper"), request->path);
    }
    return may;
}

bool zk_may_write(struct zk_conn *conn, const struct jute_request *request)
{
    struct reader r = reader_of(request->multi);
    struct jute_request part;
    if (request->op != JUTE_MULTI) {
        return check_and_record(conn, request, false);
    }
    while (jute_multi_next(&r, &part) == ERR_OK) {
        if (!check_and_record(conn, &part, part.op == JUTE_CHECK)) {
            return false;
        }
    }
    return true;
}

bool zk_may_rewatch(struct zk_conn *conn, struct bytes path)
{
    return !is_hidden_configuration(client_token(conn), path) &&
           check_and_record(conn, &(struct jute_request){.path = path}, true);
}
