/* Authenticates NATS clients: as a user from this node's configuration file, otherwise as a token
 * holder, otherwise as anonymous.
 *
 * A token's secret is sent as auth_token or as the password of any user name. Alternatively, the
 * token names the client's certificate. The connection keeps the secret's hash, so it can be
 * reauthorized whenever the tokens change, including when tokens first become required. */
#include "nats/nats_priv.h"

#include "clk/clk_now.h"
#include "process/process.h"
#include "text/text.h"

#define LOGIN_PATIENCE CLK_S(15)

/* ---- users from the configuration file ------------------------------------------------------- */

static const struct nats_user *user_called(const struct nats_users *users, struct bytes name,
                                           bool is_key)
{
    const struct nats_user *user = users == NULL ? NULL : users->first;
    while (user != NULL && (user->is_key != is_key || !bytes_eq(user->name, name))) {
        user = user->next;
    }
    return user;
}

struct certified {
    const struct nats_conn *conn;
    const struct access_table *table; /* tokens to search; if NULL, the file's users are searched */
    const struct nats_user *user;
    const struct access_holder *holder;
};

static void on_certified_name(void *self, enum tls_name kind, struct bytes name)
{
    struct certified *found = self;
    const struct nats_edge *edge = found->conn->edge;
    uint8_t hash[ACCESS_HASH_BYTES];
    (void)kind;
    if (found->table == NULL && found->user == NULL && name.len > 0) {
        found->user = user_called(edge->users, name, false);
    } else if (found->table != NULL && found->holder == NULL && name.len <= ACCESS_NAME_MAX) {
        token_cache_hash_name(name, hash);
        found->holder = access_by_secret(found->table, hash, clk_cluster_ms());
    }
}

static struct certified by_certificate(const struct nats_conn *conn,
                                       const struct access_table *table)
{
    struct certified found = {.conn = conn, .table = table};
    if (conn_tls(&conn->net) != NULL) {
        tls_names(conn_tls(&conn->net), on_certified_name, &found);
    }
    return found;
}

/* Returns the user that the client's credentials identify, or NULL. Sets `*ret_slow` if the
 * password still has to be checked with bcrypt. */
static const struct nats_user *user_shown(const struct nats_conn *conn,
                                          const struct nats_shown *shown, bool *ret_slow)
{
    const struct nats_users *users = conn->edge->users;
    const struct nats_user *user = NULL;
    if (users->by_certificate) {
        return by_certificate(conn, NULL).user;
    }
    if (shown->key.len > 0) {
        user = user_called(users, shown->key, true);
        struct bytes nonce = bytes_of_str(conn->who.nonce);
        return user != NULL && nats_is_signed(shown->key, nonce, shown->signature) ? user : NULL;
    }
    if (shown->user.len == 0 && shown->token.len == 0) {
        return shown->password.len == 0 ? users->nameless : NULL;
    }
    user = user_called(users, shown->token.len > 0 ? bytes_of(NULL, 0) : shown->user, false);
    *ret_slow = user != NULL && nats_is_hashed(user->secret);
    struct bytes secret = shown->token.len > 0 ? shown->token : shown->password;
    return user != NULL && (*ret_slow || nats_is_same_secret(user->secret, secret)) ? user : NULL;
}

/* ---- tokens ---------------------------------------------------------------------------------- */

/* True if the client connects from another machine and this node rejects remote clients until
 * tokens are required. */
static bool is_nats_stranger(const struct nats_conn *conn)
{
    const struct nats_cfg *cfg = &conn->edge->nats->cfg;
    const struct net_addr *peer = &conn->facts.peer;
    struct net_addr here;
    if (!node_config(conn->edge->nats->node)->http_closed || cfg->verifies ||
        (peer->len > 0 && net_addr_is_loopback(peer))) {
        return false;
    }
    if (peer->len == 0 || conn_local_addr(&conn->net, &here) != ERR_OK) {
        return true;
    }
    here = net_addr_with_port(&here, net_addr_port(peer));
    return !net_addr_eq(&here, peer);
}

static const struct access_holder *holder_shown(const struct nats_conn *conn,
                                                const struct access_table *table)
{
    if (conn->who.has_secret) {
        return access_by_secret(table, conn->who.secret, clk_cluster_ms());
    }
    const struct access_holder *holder = by_certificate(conn, table).holder;
    if (holder != NULL || conn->edge->users != NULL) {
        return holder;
    }
    holder = access_anonymous(table);
    return access_may_some(holder, ACCESS_SUBJECT) ? holder : NULL;
}

/* Authenticates the client by token, or anonymously if no credentials are required. Returns false
 * if the client is rejected. */
static bool take_token(struct nats_conn *conn)
{
    const struct nats_edge *edge = conn->edge;
    const struct access_table *table = token_cache_table_here(edge->node);
    bool is_on = access_is_on(table);
    const struct access_holder *holder = is_on ? holder_shown(conn, table) : NULL;
    if ((!is_on || token_cache_unmet(edge->node) != NULL) && is_nats_stranger(conn)) {
        return false;
    }
    if (holder == NULL && (is_on || edge->users != NULL)) {
        return false;
    }
    conn->who.has_token = holder != NULL;
    conn->who.expires_ms = holder != NULL ? holder->expires_ms : 0;
    if (holder != NULL) {
        conn->who.token = holder->id;
    }
    return true;
}

const struct access_holder *nats_holder(const struct nats_conn *conn)
{
    const struct nats_edge *edge = conn->edge;
    return conn->who.has_token ? access_by_id(token_cache_table_here(edge->node), &conn->who.token,
                                              clk_cluster_ms())
                               : NULL;
}

struct bytes nats_principal(const struct nats_conn *conn)
{
    const struct access_holder *holder = nats_holder(conn);
    if (conn->who.user != NULL && conn->who.is_in) {
        return conn->who.user->name;
    }
    return bytes_of_str(holder != NULL ? holder->text : "");
}

/* ---- logging in ------------------------------------------------------------------------------ */

bool nats_asks(const struct nats_edge *edge)
{
    return edge->users != NULL || access_is_on(token_cache_table_here(edge->node));
}

bool nats_has_users(const struct nats *nats, uint32_t edge)
{
    return nats->edges[edge].users != NULL;
}

static void make_nonce(struct nats_conn *conn)
{
    uint64_t random = 0;
    const struct nats_user *user = conn->edge->users == NULL ? NULL : conn->edge->users->first;
    while (user != NULL && !user->is_key) {
        user = user->next;
    }
    if (user != NULL && conn->who.nonce[0] == '\0') {
        process_random(&random, sizeof(random));
        text_hex64(random, conn->who.nonce);
    }
}

void nats_access_begin(struct nats_conn *conn)
{
    const struct nats_edge *edge = conn->edge;
    enum nats_tls tls = conn->tls;
    clk_ns time = CLK_MS(edge->limits->hello_ms);
    conn->who.is_in = conn->who.publishes_all =
        !conn->is_early && !nats_asks(edge) && !is_nats_stranger(conn);
    bool needs_hello = !conn->who.is_in || tls == NATS_TLS_REQUIRED || tls == NATS_TLS_FIRST;
    if (needs_hello && !conn->is_early) {
        conn->hello_by = loop_now(edge->loop) + (tls == NATS_TLS_OFF ? time : 2 * time);
    }
    make_nonce(conn);
}

void nats_access_catch_up(struct nats_conn *conn)
{
    conn->is_early = false;
    if (conn->has_connected) {
        nats_judge_anew(conn);
    } else {
        nats_access_begin(conn);
    }
    nats_conn_set_timer(conn);
    nats_conn_resume(conn);
}

void nats_login_end(struct nats_conn *conn, bool is_in)
{
    if (conn->is_waiting) {
        nats_conn_resume(conn);
    }
    conn->is_waiting = false;
    conn->hello_by = 0;
    if (!is_in) {
        nats_conn_leave(conn, NATS_END_DENIED);
        return;
    }
    conn->who.is_in = true;
    conn->who.publishes_all = nats_publishes_all(conn);
    nats_conn_set_timer(conn);
    if (conn->verbose) {
        nats_say(conn, BYTES_LITERAL("+OK\r\n"));
    }
}

static void on_tokens_known(struct token_cache_wait *wait, enum err err)
{
    struct nats_conn *conn = CONTAINER_OF(wait, struct nats_conn, wait);
    bool is_in = conn->state == NATS_OPEN && take_token(conn);
    if (!is_in && err != ERR_OK) {
        nats_conn_leave(conn, NATS_END_NO_LEADER);
    } else {
        nats_login_end(conn, is_in);
    }
}

static void let_login_wait(struct nats_conn *conn)
{
    conn->is_waiting = true;
    conn->hello_by = loop_now(conn->edge->loop) + LOGIN_PATIENCE;
    nats_conn_set_timer(conn);
}

void nats_login(struct nats_conn *conn, const struct nats_shown *shown)
{
    const struct nats_users *users = conn->edge->users;
    const struct access_table *table = token_cache_table_here(conn->edge->node);
    struct nats_who *who = &conn->who;
    struct bytes secret = shown->token.len > 0 ? shown->token : shown->password;
    bool is_slow = false;
    if (nats_asks(conn->edge)) { /* the client's identity may change */
        nats_subs_end(conn);
        nats_answers_forget(conn);
    }
    who->is_in = who->has_token = false;
    who->expires_ms = 0;
    /* a leading zero byte is reserved for token_cache_hash_name */
    who->has_secret = secret.len > 0 && secret.data[0] != 0;
    if (who->has_secret) {
        token_cache_hash(secret, who->secret);
    }
    who->user = users == NULL ? NULL : user_shown(conn, shown, &is_slow);
    who->is_nameless = who->user != NULL && !users->by_certificate &&
                       secret.len + shown->user.len + shown->key.len == 0;
    if (is_slow && who->has_secret && access_is_on(table) && holder_shown(conn, table) != NULL) {
        who->user = NULL; /* the secret belongs to a token, not to the file's user */
        is_slow = false;
    }
    bool may_have_token = users == NULL || who->has_secret;
    if (is_slow) {
        let_login_wait(conn);
        nats_try_password(conn, secret);
    } else if (who->user != NULL || (conn->is_early ? may_have_token : take_token(conn))) {
        nats_login_end(conn, true);
    } else if (conn->is_early) {
        nats_conn_leave(conn, NATS_END_NO_LEADER);
    } else if (access_is_on(table)) {
        let_login_wait(conn); /* another node may have just created the token */
        conn->wait.done = on_tokens_known;
        token_cache_catch_up(conn->edge->node, &conn->wait);
    } else {
        nats_login_end(conn, false);
    }
}

/* ---- reauthorizing open connections ---------------------------------------------------------- */

static void judge_subscriptions(struct nats_conn *conn)
{
    LIST_FOREACH_ENTRY_SAFE (struct nats_sub, sub, &conn->subs, link) {
        struct bytes filter = broker_sub_filter(&sub->sub);
        struct bytes queue = broker_sub_queue(&sub->sub);
        enum nats_sight sight = nats_may_subscribe(conn, filter, queue);
        sub->is_sifted = sight == NATS_SEES_SOME;
        if (sight == NATS_SEES_NONE) {
            nats_refuse_sub(conn, filter, queue, bytes_of(sub->sid, sub->sid_len));
            nats_sub_end(conn, sub);
        }
    }
}

/* Looks up the connection's user in the reloaded users. Returns false if the user was removed, has
 * a different secret, or is no longer the default for clients without credentials. */
static bool follow_user(struct nats_conn *conn)
{
    const struct nats_users *users = conn->edge->users;
    const struct nats_user *was = conn->who.user;
    if (was == NULL) {
        bool shows_none =
            users != NULL && conn->who.is_in && !conn->who.has_secret && !conn->who.has_token;
        conn->who.user = shows_none ? users->nameless : NULL;
        conn->who.is_nameless = conn->who.user != NULL;
        return true;
    }
    const struct nats_user *user = user_called(users, was->name, was->is_key);
    bool is_same = user != NULL && (conn->who.is_nameless ? user == users->nameless
                                                          : bytes_eq(user->secret, was->secret));
    conn->who.user = is_same ? user : NULL;
    return conn->who.user != NULL || (users == NULL && conn->who.is_in);
}

void nats_judge_anew(struct nats_conn *conn)
{
    struct nats_who *who = &conn->who;
    if (!follow_user(conn)) {
        nats_conn_leave(conn, NATS_END_DENIED);
    }
    if (conn->state != NATS_OPEN || !who->is_in || conn->is_early) {
        return;
    }
    if (who->user == NULL && !take_token(conn)) {
        bool is_over = who->expires_ms > 0 && who->expires_ms <= clk_cluster_ms();
        enum nats_end end = is_over ? NATS_END_EXPIRED : NATS_END_REVOKED;
        nats_conn_leave(conn, who->has_token ? end : NATS_END_DENIED);
        return;
    }
    who->publishes_all = nats_publishes_all(conn);
    judge_subscriptions(conn);
}

void nats_access_end(struct nats_conn *conn)
{
    token_cache_cancel(&conn->wait);
    nats_password_forget(conn);
    nats_answers_forget(conn);
}
