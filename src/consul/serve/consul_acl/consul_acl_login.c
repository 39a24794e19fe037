/* Handles Consul's /v1/acl/login and /v1/acl/logout.
 *
 * Sources: Consul's HTTP API, "Login to Auth Method"; Kubernetes' TokenReview and ServiceAccount;
 * OpenID Connect Discovery 1.0, section 4.
 *
 *   method --> jwt:        [discovery doc -->] [key set -->] signature, claims --> rules --> log
 *          --> kubernetes: review --> service account ---------------------------^
 *
 * Login needs no authentication, so the cost of each step is counted, and an edge thread rejects
 * logins once they have used their share of its time. A login can be canceled at any step, so
 * between steps it keeps only strings in the request's arena. The bearer token never appears in a
 * response or a log. */
#include "check/check.h"
#include "clk/clk_now.h"
#include "consul_acl/consul_acl_auth.h"
#include "consul_common/consul_state.h"
#include "json_in/json_in.h"
#include "web/web_url_cache.h"

#include <stdio.h>

/* The costs charged to a login: about the time that each step takes on a slow CPU core. */
#define COST_OF_CALL  (CLK_MS(1) / 2)
#define COST_OF_KEY   CLK_MS(1)
#define COST_OF_VISIT CLK_MS(3)
/* ns per existing token, because a new token causes the access table to be recompiled */
#define COST_OF_TOKEN 1000
#define COST_OF_BYTE  20 /* ns per byte of JSON */
#define COSTS_AHEAD   CLK_S(8)
/* login cost per loop turn, after which other clients are served */
#define COSTS_OF_TURN CLK_MS(10)
#define KEYS_AGE_MAX  CLK_S(300)
/* cache age limit after cached data failed, since the issuer may have updated it */
#define KEYS_AGE_MIN CLK_S(1)

#define ACCOUNT_PREFIX "system:serviceaccount:"

enum {
    SHARE_OF_ALL = 4, /* all logins together may use 1/N of the time */
    SHARE_OF_ONE = 8, /* logins from one address may use 1/N of the time */
    IDENTITY_MAX = 64 * 1024
};

/* A login in progress. Allocated by web_op_new. */
struct login {
    struct web_read read; /* must be the first member */
    struct web_fetch visit;
    struct web_ask ask;
    struct bytes bearer;
    struct bytes description; /* description for the new token */
    struct bytes method_name;
    struct bytes method_text; /* the stored auth method as it was when the login began */
    uint64_t method_index;
    bool used_kept;  /* a cached response from before this login was used */
    bool asks_again; /* retrying with fresh data because the cached response failed */
    struct bytes identity;
    /* Handles the response of the external server. It either completes the request or starts the
     * next step. */
    void (*next)(struct login *login, const struct consul_method *method, const json_t *answer);
};

/* ---- rate limiting --------------------------------------------------------------------------- */

static struct consul *consul_of_login(const struct web_ask *ask)
{
    return CONTAINER_OF(ask->frontend, struct consul, frontend);
}

static clk_ns *account_of_caller(const struct web_ask *ask)
{
    char ip[NET_IP_TEXT_MAX] = "";
    struct consul *consul = consul_of_login(ask);
    struct net_addr peer = http_request_peer(ask->http);
    struct bytes from = bytes_of_str(peer.len > 0 ? net_ip_format(&peer, ip) : ip);
    return &consul->logins_paid_by[hash_bytes(consul->seed, from) % CONSUL_LOGIN_ACCOUNTS];
}

static void charge_login(const struct web_ask *ask, clk_ns cost)
{
    clk_ns now = loop_now(ask->frontend->web->loop);
    struct consul *consul = consul_of_login(ask);
    clk_ns *all = &consul->logins_paid;
    clk_ns *one = account_of_caller(ask);
    *all = (*all > now ? *all : now) + cost * SHARE_OF_ALL;
    *one = (*one > now ? *one : now) + cost * SHARE_OF_ONE;
    consul->login_turn_cost = cost + (consul->login_turn == now ? consul->login_turn_cost : 0);
    consul->login_turn = now;
}

static bool is_turn_spent(const struct web_ask *ask)
{
    const struct consul *consul = consul_of_login(ask);
    return consul->login_turn == loop_now(ask->frontend->web->loop) &&
           consul->login_turn_cost > COSTS_OF_TURN;
}

static void refuse_busy(const struct web_ask *ask)
{
    web_refuse(ask->frontend, ask->http, ERR_FULL,
               "too many logins are in progress: retry shortly");
}

/* Rejects the login if all logins together, or the logins from the caller's address, have exceeded
 * their time budget. Returns true if it was rejected. */
static bool refuse_in_debt(const struct web_ask *ask)
{
    clk_ns latest = loop_now(ask->frontend->web->loop) + COSTS_AHEAD;
    bool owes = consul_of_login(ask)->logins_paid > latest || *account_of_caller(ask) > latest;
    if (owes) {
        refuse_busy(ask);
    }
    return owes;
}

/* ---- completing a login ---------------------------------------------------------------------- */

static void refuse_login(const struct login *login, const char *step, const char *why)
{
    web_refuse_status(login->ask.frontend, login->ask.http, 500, "login_refused", "%s: %s", step,
                      why);
}

/* Copies `text` into the request's arena. If memory runs out, rejects the request and returns
 * false. */
static bool keep_for_login(const struct login *login, struct bytes text, struct bytes *ret_kept)
{
    *ret_kept = bytes_of(arena_dup(login->ask.http->arena, text), text.len);
    if (ret_kept->data == NULL) {
        web_refuse(login->ask.frontend, login->ask.http, ERR_TOO_LARGE,
                   "the request needs too much memory");
    }
    return ret_kept->data != NULL;
}

static void make_login_token(const struct login *login, const struct consul_method *method,
                             struct table_txn *txn)
{
    const struct web_ask *ask = &login->ask;
    struct access_state state = {.on = false};
    struct buf grants;
    struct consul_binder binder = {.txn = txn,
                                   .method_name = login->method_name,
                                   .method = method,
                                   .identity = login->identity,
                                   .grants = &grants};
    buf_init(&grants, (size_t)ACCESS_GRANTS_MAX * (ACCESS_NAME_MAX + 3));
    enum err err = consul_bind(&binder);
    if (err == ERR_OK) {
        err = access_state_get(txn, &state);
    }
    charge_login(ask, binder.cost_ns + (grants.len > 0 ? (clk_ns)state.tokens * COST_OF_TOKEN : 0));
    struct access_object token = {
        .kind = ACCESS_TOKEN,
        .name = login->method_name,
        .description = login->description,
        .grants = buf_bytes(&grants),
        .local = !bytes_eq_str(method->locality, "global"),
        .expires_ms = method->ttl_ms > 0 ? clk_cluster_ms() + method->ttl_ms : 0,
    };
    if (err == ERR_BAD_INPUT) {
        refuse_login(login, "binding rules failed", binder.note.text);
    } else if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
    } else if (grants.len == 0) {
        web_refuse(ask->frontend, ask->http, ERR_DENIED, "Permission denied");
    } else if (state.tokens >= ACCESS_LOGINS_UP_TO) {
        web_refuse(ask->frontend, ask->http, ERR_FULL, ACCESS_LOGINS_FULL);
    } else if (access_validate(&token) != NULL) {
        refuse_login(login, "binding rules failed", access_validate(&token));
    } else {
        consul_acl_log_in(ask, &token, login->method_index);
    }
    buf_done(&grants);
}

/* Decodes the login's auth method. Returns false if the request was rejected. The caller must call
 * json_decref(method->root) in either case. */
static bool method_of_login(const struct login *login, struct consul_method *method)
{
    struct err_note note = {{0}};
    charge_login(&login->ask, login->method_text.len * COST_OF_BYTE);
    bool ok = consul_method_read(login->method_text, method, &note) == ERR_OK;
    if (!ok) {
        refuse_login(login, "the auth method cannot be read", note.text);
    }
    return ok;
}

static void on_rules_state(struct web_read *read, const struct node_snapshot *snapshot,
                           uint64_t index)
{
    const struct login *login = CONTAINER_OF(read, struct login, read);
    struct consul_method method;
    (void)index;
    if (method_of_login(login, &method)) {
        make_login_token(login, &method, snapshot->txn);
    }
    json_decref(method.root);
}

/* Takes the identity JSON from `out` and continues the login with the binding rules. */
static void go_on_as(struct login *login, const struct json_out *out)
{
    if (out->err != ERR_OK) {
        struct err_note note = {{0}};
        (void)err_note_set(&note, ERR_TOO_LARGE,
                           "the mapped claims are too long: the limit is %d bytes", IDENTITY_MAX);
        refuse_login(login, "error mapping claims", note.text);
    } else if (keep_for_login(login, buf_bytes(out->to), &login->identity)) {
        login->read =
            (struct web_read){.op = {.frontend = login->ask.frontend, .request = login->ask.http},
                              .consistency = NODE_STALE,
                              .answer = on_rules_state};
        web_read_start(&login->read);
    }
}

/* ---- requests to external servers ------------------------------------------------------------ */

static void find_keys(struct login *login, const struct consul_method *method);

/* Restarts the key lookup with fresh data if the login used a cached response and has not retried
 * yet. Otherwise returns false, and the caller must reject the login. */
static bool begins_anew(struct login *login, const struct consul_method *method)
{
    if (!login->used_kept || login->asks_again) {
        return false;
    }
    login->asks_again = true;
    find_keys(login, method);
    return true;
}

static clk_ns age_that_does(const struct login *login)
{
    return login->asks_again ? KEYS_AGE_MIN : KEYS_AGE_MAX;
}

static void on_login_visit(struct web_fetch *visit, enum err err, struct bytes answer,
                           struct err_note *note)
{
    struct login *login = CONTAINER_OF(visit, struct login, visit);
    struct consul_method method = {.root = NULL};
    json_t *root = NULL;
    charge_login(&login->ask, answer.len * COST_OF_BYTE);
    login->used_kept = login->used_kept || visit->was_cached;
    if (err == ERR_FULL) {
        refuse_busy(&login->ask);
    } else if (method_of_login(login, &method)) {
        if (err == ERR_OK && web_json_parse(answer, &root, note) == ERR_OK) {
            login->next(login, &method, root);
        } else if (!begins_anew(login, &method)) {
            web_refuse_status(login->ask.frontend, login->ask.http, 500, "login_unchecked",
                              "the request to the auth method's server failed: %s",
                              err != ERR_OK ? note->text : "the response is not JSON");
        }
    }
    json_decref(method.root);
    json_decref(root);
}

static void visit_for_login(struct login *login, const struct web_fetch_request *request)
{
    /* Charge the cost first, because the request may already be finished when web_fetch_start
     * returns. */
    if (!web_fetch_is_cached(login->ask.frontend->web, request)) {
        charge_login(&login->ask, COST_OF_VISIT);
    }
    login->visit =
        (struct web_fetch){.op = {.frontend = login->ask.frontend, .request = login->ask.http},
                           .done = on_login_visit};
    web_fetch_start(&login->visit, request);
}

/* Sends a request to `path` below the auth method's URL. */
static void visit_below(struct login *login, const struct consul_method *method, struct bytes path,
                        struct bytes body)
{
    struct buf url;
    buf_init(&url, URL_FETCH_URL_MAX);
    if (consul_method_url(method, &url) == ERR_OK && buf_append(&url, path) == ERR_OK) {
        visit_for_login(login, &(struct web_fetch_request){
                                   .url = buf_bytes(&url),
                                   .authorities = method->authorities,
                                   .bearer = method->account,
                                   .body = body,
                                   .age_max = method->is_jwt ? age_that_does(login) : 0});
    } else {
        struct err_note note = {{0}};
        (void)err_note_set(&note, ERR_TOO_LARGE, "the URL is too long: the limit is %d bytes",
                           URL_FETCH_URL_MAX);
        refuse_login(login, "lookup failed", note.text);
    }
    buf_done(&url);
}

static struct bytes text_at(const json_t *object, const char *name)
{
    return json_in_text(json_object_get(object, name));
}

/* ---- kubernetes ------------------------------------------------------------------------------ */

static void take_account(struct login *login, const struct consul_method *method,
                         const json_t *answer)
{
    const json_t *about = json_object_get(answer, "metadata");
    struct bytes name =
        text_at(json_object_get(about, "annotations"), "consul.hashicorp.com/service-name");
    struct json_out out;
    struct buf identity;
    (void)method;
    if (text_at(about, "name").len == 0 || text_at(about, "namespace").len == 0) {
        refuse_login(login, "annotation lookup failed", "the response is not a service account");
        return;
    }
    buf_init(&identity, IDENTITY_MAX);
    json_out_init(&out, &identity, false);
    json_out_object(&out);
    json_out_field_object(&out, "serviceaccount");
    json_out_field_bytes(&out, "namespace", text_at(about, "namespace"));
    json_out_field_bytes(&out, "name", name.len > 0 ? name : text_at(about, "name"));
    json_out_field_bytes(&out, "uid", text_at(about, "uid"));
    json_out_object_end(&out);
    json_out_object_end(&out);
    go_on_as(login, &out);
    buf_done(&identity);
}

/* True if `name` is a valid Kubernetes name, which makes it safe to use in a URL path. */
static bool is_account_name(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        if (!(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') &&
            (i == 0 || (c != '-' && c != '.'))) {
            return false;
        }
    }
    return name.len > 0 && name.len <= ACCESS_NAME_MAX;
}

static void take_review(struct login *login, const struct consul_method *method,
                        const json_t *answer)
{
    const json_t *status = json_object_get(answer, "status");
    struct bytes user = text_at(json_object_get(status, "user"), "username");
    bool is_account = bytes_has_prefix(user, BYTES_LITERAL(ACCOUNT_PREFIX));
    struct bytes both = bytes_from(user, is_account ? strlen(ACCOUNT_PREFIX) : user.len);
    struct bytes space = bytes_of(both.data, bytes_find(both, ':'));
    struct bytes name = bytes_from(both, space.len < both.len ? space.len + 1 : space.len);
    char path[URL_FETCH_URL_MAX];
    if (!json_is_true(json_object_get(status, "authenticated")) ||
        text_at(status, "error").len > 0) {
        refuse_login(login, "lookup failed", "service account jwt not valid");
    } else if (!is_account_name(space) || !is_account_name(name)) {
        refuse_login(login, "lookup failed", "username returned is not a service account");
    } else {
        (void)snprintf(path, sizeof(path), "/api/v1/namespaces/%.*s/serviceaccounts/%.*s",
                       BYTES_PRINT(space), BYTES_PRINT(name));
        login->next = take_account;
        visit_below(login, method, bytes_of_str(path), bytes_of(NULL, 0));
    }
}

static void ask_for_review(struct login *login, const struct consul_method *method)
{
    struct buf body;
    buf_init(&body, 2 * (size_t)JWT_TEXT_MAX);
    /* jwt_read has verified that the bearer token has no characters that need escaping in JSON. */
    CHECK_OK(buf_printf(&body,
                        "{\"kind\":\"TokenReview\",\"apiVersion\":\"authentication.k8s.io/"
                        "v1\",\"spec\":{\"token\":\"%.*s\"}}",
                        (int)login->bearer.len, (const char *)login->bearer.data));
    login->next = take_review;
    visit_below(login, method, BYTES_LITERAL("/apis/authentication.k8s.io/v1/tokenreviews"),
                buf_bytes(&body));
    buf_done(&body);
}

/* ---- jwt ------------------------------------------------------------------------------------- */

/* Writes a claim as a JSON string. Returns false if the claim is not a string, boolean or
 * number. */
static bool write_claim(struct json_out *out, const json_t *claim)
{
    char number[32];
    double value = json_number_value(claim);
    if (json_is_number(claim) && value > -9e18 && value < 9e18) {
        (void)snprintf(number, sizeof(number), "%lld",
                       json_is_integer(claim) ? json_integer_value(claim) : (long long)value);
        json_out_str(out, number);
    } else if (json_is_boolean(claim)) {
        json_out_str(out, json_is_true(claim) ? "true" : "false");
    } else {
        json_out_bytes(out, json_in_text(claim));
        return json_is_string(claim);
    }
    return true;
}

/* Writes a claim as a list of strings. A single value becomes a list with one item. */
static bool write_claim_list(struct json_out *out, const json_t *claim)
{
    json_out_array(out);
    bool ok = json_is_array(claim) || write_claim(out, claim);
    for (size_t i = 0; ok && i < json_array_size(claim); i++) {
        ok = write_claim(out, json_array_get(claim, i));
    }
    json_out_array_end(out);
    return ok;
}

/* Writes the mapped claims as a JSON object. Missing claims are omitted, so that selectors can test
 * for them with `NAME in value`. */
static bool write_mapped(struct json_out *out, const struct jwt *jwt, const json_t *mappings,
                         bool (*write)(struct json_out *out, const json_t *claim))
{
    json_t *own = json_deep_copy(mappings);
    bool ok = true;
    json_out_object(out);
    for (void *at = json_object_iter(own); ok && at != NULL; at = json_object_iter_next(own, at)) {
        const json_t *claim = jwt_claim(jwt, bytes_of_str(json_object_iter_key(at)));
        if (claim != NULL && !json_is_null(claim)) {
            json_out_key_bytes(out, json_in_text(json_object_iter_value(at)));
            ok = write(out, claim);
        }
    }
    json_out_object_end(out);
    json_decref(own);
    return ok;
}

static void take_claims(struct login *login, const struct consul_method *method,
                        const struct jwt *jwt)
{
    struct err_note note = {{0}};
    struct json_out out;
    struct buf identity;
    if (jwt_judge(jwt, &method->demands, loop_wall_ms(login->ask.frontend->web->loop), &note) !=
        ERR_OK) {
        refuse_login(login, "error validating claims", note.text);
        return;
    }
    buf_init(&identity, IDENTITY_MAX);
    json_out_init(&out, &identity, false);
    json_out_object(&out);
    json_out_key(&out, "value");
    bool ok = write_mapped(&out, jwt, method->values, write_claim);
    json_out_key(&out, "list");
    ok = write_mapped(&out, jwt, method->lists, write_claim_list) && ok;
    json_out_object_end(&out);
    if (ok) {
        go_on_as(login, &out);
    } else {
        refuse_login(login, "error mapping claims",
                     "a mapped claim is not a string, boolean or number");
    }
    buf_done(&identity);
}

static void check_by_keys(struct login *login, const struct consul_method *method,
                          const json_t *keys)
{
    struct err_note unused;
    struct jwt jwt;
    uint32_t tried = 0;
    bool is_signed =
        jwt_read(login->bearer, &jwt, &unused) == ERR_OK && jwt_is_signed(&jwt, keys, &tried);
    charge_login(&login->ask, tried * COST_OF_KEY);
    if (is_signed) {
        take_claims(login, method, &jwt);
    } else if (!begins_anew(login, method)) {
        refuse_login(login, "error verifying token",
                     "no known key successfully validated the token signature");
    }
    jwt_done(&jwt);
}

static void take_keys(struct login *login, const struct consul_method *method, const json_t *answer)
{
    check_by_keys(login, method, json_object_get(answer, "keys"));
}

static void ask_for_keys(struct login *login, const struct consul_method *method, struct bytes url)
{
    login->next = take_keys;
    visit_for_login(login, &(struct web_fetch_request){.url = url,
                                                       .authorities = method->authorities,
                                                       .age_max = age_that_does(login)});
}

static void take_issuer(struct login *login, const struct consul_method *method,
                        const json_t *answer)
{
    const struct bytes secure = BYTES_LITERAL("https://");
    struct bytes url = text_at(answer, "jwks_uri");
    const char *fault = NULL;
    if (!bytes_eq(text_at(answer, "issuer"), method->url)) {
        fault = "the discovery document names a different issuer";
    } else if (bytes_has_prefix(method->url, secure) && !bytes_has_prefix(url, secure)) {
        fault = "the discovery document's jwks_uri is not an https URL";
    }
    if (fault == NULL) {
        ask_for_keys(login, method, url);
    } else if (!begins_anew(login, method)) {
        refuse_login(login, "error checking OIDCDiscoveryURL", fault);
    }
}

static void find_keys(struct login *login, const struct consul_method *method)
{
    if (method->discovers) {
        login->next = take_issuer;
        visit_below(login, method, BYTES_LITERAL("/.well-known/openid-configuration"),
                    bytes_of(NULL, 0));
    } else if (method->url.len > 0) {
        ask_for_keys(login, method, method->url);
    } else {
        check_by_keys(login, method, method->keys);
    }
}

/* ---- starting a login ------------------------------------------------------------------------ */

static void begin_checking(struct login *login, const struct consul_method *method)
{
    struct err_note note = {{0}};
    struct jwt jwt;
    enum err err = jwt_read(login->bearer, &jwt, &note);
    jwt_done(&jwt);
    if (err != ERR_OK) {
        refuse_login(login, "failed to parse and validate JWT", note.text);
    } else if (!method->is_jwt) {
        ask_for_review(login, method);
    } else {
        find_keys(login, method);
    }
}

static void on_method_state(struct web_read *read, const struct node_snapshot *snapshot,
                            uint64_t index)
{
    struct login *login = CONTAINER_OF(read, struct login, read);
    struct consul_method method = {.root = NULL};
    struct access_object stored;
    (void)index;
    /* Check the budget again, because many logins may have arrived together before any was charged
     * much. */
    if (refuse_in_debt(&login->ask)) {
        return;
    }
    if (is_turn_spent(&login->ask)) {
        web_read_start(read); /* a consistent read completes in a later loop turn */
        return;
    }
    enum err err = access_find(snapshot->txn, ACCESS_METHOD, login->method_name, &stored);
    if (err != ERR_OK) {
        web_refuse(login->ask.frontend, login->ask.http, err == ERR_NOT_FOUND ? ERR_DENIED : err,
                   err == ERR_NOT_FOUND ? "ACL not found" : NULL);
    } else if (keep_for_login(login, stored.name, &login->method_name) &&
               keep_for_login(login, stored.rules, &login->method_text) &&
               method_of_login(login, &method)) {
        login->method_index = stored.modify_index;
        begin_checking(login, &method);
    }
    json_decref(method.root);
}

/* Writes the new token's description to `dest`: Consul's fixed text, followed by `meta` as JSON.
 * Returns the length, or 0 if the description is too long. */
static size_t describe_login(const json_t *meta, char dest[ACCESS_TEXT_MAX])
{
    static const char words[] = "token created via login: ";
    size_t len = sizeof(words) - 1;
    memcpy(dest, words, len);
    if (json_object_size(meta) == 0) {
        return len - 2;
    }
    size_t more =
        json_dumpb(meta, dest + len, ACCESS_TEXT_MAX - len, JSON_COMPACT | JSON_SORT_KEYS);
    return more <= ACCESS_TEXT_MAX - len ? len + more : 0;
}

/* Decodes the body of a login request. Returns false if the request was rejected. */
static bool read_login(struct login *login)
{
    const struct web_ask *ask = &login->ask;
    char description[ACCESS_TEXT_MAX];
    struct bytes name = BYTES_LITERAL("");
    struct bytes bearer = BYTES_LITERAL("");
    const json_t *meta = NULL;
    const struct web_field fields[] = {{"authmethod", WEB_STRING, &name},
                                       {"bearertoken", WEB_STRING, &bearer},
                                       {"meta", WEB_OBJECT, &meta}};
    struct err_note note = {{0}};
    json_t *root = NULL;
    (void)err_note_set(&note, ERR_TOO_LARGE,
                       "the request body is too long: the limit is %d bytes, and %d bytes for the "
                       "token description, which contains Meta",
                       2 * JWT_TEXT_MAX, ACCESS_TEXT_MAX);
    enum err err = ask->http->body.len > 2 * (size_t)JWT_TEXT_MAX
                       ? ERR_TOO_LARGE
                       : web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, fields, COUNT_OF(fields), &note);
    }
    size_t len = err == ERR_OK ? describe_login(meta, description) : 0;
    if (len == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Failed to decode request body: %s",
                   note.text);
    }
    bool ok = len > 0 && keep_for_login(login, name, &login->method_name) &&
              keep_for_login(login, text_trim(bearer), &login->bearer) &&
              keep_for_login(login, bytes_of(description, len), &login->description);
    json_decref(root);
    return ok;
}

void consul_acl_login(const struct web_ask *ask)
{
    if (consul_acl_is_off(ask) || consul_refuse_scope(ask) || refuse_in_debt(ask)) {
        return;
    }
    charge_login(ask, COST_OF_CALL);
    struct login *login = web_op_new(ask->frontend, ask->http, sizeof(*login));
    if (login == NULL) {
        return;
    }
    login->ask = *ask;
    if (read_login(login)) {
        login->read.consistency = NODE_CONSISTENT;
        login->read.answer = on_method_state;
        web_read_start(&login->read);
    }
}

static void log_out(const struct web_ask *ask, struct table_txn *txn)
{
    const struct access_holder *who = web_caller(ask->http);
    struct access_object token;
    enum err err = who == NULL || access_id_eq(&who->id, &ACCESS_ANONYMOUS)
                       ? ERR_NOT_FOUND
                       : access_get(txn, ACCESS_TOKEN, &who->id, &token);
    if (err == ERR_OK && token.name.len > 0) {
        consul_acl_remove(ask, ACCESS_TOKEN, &token.id);
    } else if (err == ERR_OK || err == ERR_NOT_FOUND) {
        web_refuse(ask->frontend, ask->http, ERR_DENIED,
                   err == ERR_OK ? "Permission denied" : "ACL not found");
    } else {
        web_refuse(ask->frontend, ask->http, err, NULL);
    }
}

void consul_acl_logout(const struct web_ask *ask)
{
    consul_auth_look(ask, log_out);
}
