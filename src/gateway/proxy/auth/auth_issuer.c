/* Fetches and keeps the public keys of token issuers, on each edge thread.
 *
 * Keys are fetched when a policy appears, every few minutes, and when a token names an unknown key.
 * A failed fetch never removes keys, so tokens stay verifiable while their issuer is down.
 *
 * Sources: RFC 7517 section 5; OpenID Connect Discovery 1.0 section 4. */
#include "auth/auth_priv.h"
#include "json_in/json_in.h"
#include "log/log.h"
#include "proxy_io/pen.h"
#include "url_fetch/url_fetch.h"

#define REFRESH_EVERY CLK_S(300)
#define RETRY_AFTER   CLK_S(5)
#define PAUSE_LEAST   CLK_S(1) /* between two fetches, however many unknown keys clients name */
#define QUEUE_PAUSE   CLK_MS(50)
#define FETCH_TIMEOUT CLK_S(5)

enum {
    /* Limit (bytes): The discovery document or the key set of a token issuer. */
    AUTH_KEY_SET_MAX = 1024 * 1024,
    FETCHES_MAX = URL_FETCHES_MAX - 1, /* one fetch may start while its predecessor ends */
    DOCUMENT_DEPTH_MAX = 16
};

/* The public keys of one issuer. Either a fetch is running or `timer` is set for the next fetch.
 * The end of a fetch resumes all waiting requests, whether or not it has succeeded. */
struct gw_issuer_key_cache {
    struct list link;
    struct map_node by_source;
    struct gw_auth_thread_state *auth;
    struct list waiting; /* struct gw_auth_waiter */
    struct url_fetch fetch;
    struct loop_timer timer;
    json_t *keys;
    clk_ns ended; /* when the last fetch ended */
    bool fetching;
    bool failed; /* the last fetch */
    bool used;   /* by a policy of the newest table */
    /* Copies of the policy's settings, in `text`. */
    struct bytes policy;
    struct bytes name;
    struct bytes jwks;
    struct bytes authorities;
    uint8_t text[];
};

static void resume_waiting_requests(struct gw_issuer_key_cache *issuer)
{
    struct list due;
    list_init(&due);
    LIST_DRAIN (struct gw_auth_waiter, wait, &issuer->waiting, link) {
        list_push_back(&due, &wait->link);
    }
    LIST_DRAIN (struct gw_auth_waiter, wait, &due, link) {
        gw_auth_wait_resume(wait);
    }
}

/* ---- fetching -------------------------------------------------------------------------------- */

static void on_refresh_timer(struct loop_timer *timer);

/* `fault` is NULL after a success. */
static void end_fetch_and_schedule_refresh(struct gw_issuer_key_cache *issuer, const char *fault)
{
    struct loop *loop = issuer->auth->edge->loop;
    if (fault != NULL && !issuer->failed) {
        log_event(LOG_AUTH_UNAVAILABLE, "policy=%.*s issuer=%.*s error=%s",
                  BYTES_PRINT(issuer->policy), BYTES_PRINT(issuer->name), fault);
    }
    issuer->fetching = false;
    issuer->auth->fetches--;
    issuer->failed = fault != NULL;
    issuer->ended = loop_now(loop);
    loop_timer_set(loop, &issuer->timer,
                   issuer->ended + (issuer->failed ? RETRY_AFTER : REFRESH_EVERY),
                   on_refresh_timer);
    resume_waiting_requests(issuer);
}

static void start_fetch(struct gw_issuer_key_cache *issuer, struct bytes url)
{
    url_fetch_start(issuer->auth->fetcher, &issuer->fetch,
                    &(struct url_fetch_request){.url = url,
                                                .authorities = issuer->authorities,
                                                .accept = BYTES_LITERAL("application/json, */*"),
                                                .answer_max = AUTH_KEY_SET_MAX,
                                                .timeout = FETCH_TIMEOUT,
                                                .trust = issuer->auth->edge->trust,
                                                .adds_system_cas = true});
}

/* Returns the fetched JSON document, or NULL after ending the fetch. */
static json_t *parse_fetched_json(struct gw_issuer_key_cache *issuer, enum err err,
                                  struct bytes answer, const struct err_note *note)
{
    struct err_note unused;
    json_t *document = NULL;
    if (err == ERR_TOO_LARGE) {
        struct err_note fault;
        (void)err_note_set(&fault, err, "the response is too large: the limit is %d bytes",
                           AUTH_KEY_SET_MAX);
        end_fetch_and_schedule_refresh(issuer, fault.text);
    } else if (err != ERR_OK) {
        end_fetch_and_schedule_refresh(issuer, note->text[0] != '\0' ? note->text : err_name(err));
    } else if (json_in_parse(answer, DOCUMENT_DEPTH_MAX, &document, &unused) != ERR_OK) {
        end_fetch_and_schedule_refresh(issuer, "the response is not JSON");
    }
    return document;
}

static void on_key_set_fetched(struct url_fetch *fetch, enum err err, struct bytes answer,
                               struct err_note *note)
{
    struct gw_issuer_key_cache *issuer = CONTAINER_OF(fetch, struct gw_issuer_key_cache, fetch);
    json_t *document = parse_fetched_json(issuer, err, answer, note);
    json_t *keys = json_object_get(document, "keys");
    if (json_array_size(keys) > 0) {
        if (issuer->keys != NULL && !json_equal(keys, issuer->keys)) {
            gw_auth_cache_clear(&issuer->auth->cache); /* a key may have been withdrawn */
        }
        json_decref(issuer->keys);
        issuer->keys = json_incref(keys);
        end_fetch_and_schedule_refresh(issuer, NULL);
    } else if (document != NULL) {
        end_fetch_and_schedule_refresh(issuer, "the key set has no keys");
    }
    json_decref(document);
}

static void on_discovery_fetched(struct url_fetch *fetch, enum err err, struct bytes answer,
                                 struct err_note *note)
{
    const struct bytes https = BYTES_LITERAL("https://");
    struct gw_issuer_key_cache *issuer = CONTAINER_OF(fetch, struct gw_issuer_key_cache, fetch);
    json_t *document = parse_fetched_json(issuer, err, answer, note);
    const struct bytes url = json_in_text(json_object_get(document, "jwks_uri"));
    if (document == NULL) {
        return;
    }
    if (!bytes_eq(json_in_text(json_object_get(document, "issuer")), issuer->name)) {
        end_fetch_and_schedule_refresh(
            issuer, "the discovery document names another issuer; the names must be equal");
    } else if (!url_fetch_is_valid_url(url) ||
               (bytes_has_prefix(issuer->name, https) && !bytes_has_prefix(url, https))) {
        end_fetch_and_schedule_refresh(
            issuer, "the discovery document has no usable jwks_uri of at most 2048 bytes; "
                    "set \"jwks\"");
    } else {
        issuer->fetch.done = on_key_set_fetched;
        start_fetch(issuer, url);
    }
    json_decref(document);
}

static void on_refresh_timer(struct loop_timer *timer)
{
    struct gw_issuer_key_cache *issuer = CONTAINER_OF(timer, struct gw_issuer_key_cache, timer);
    struct loop *loop = issuer->auth->edge->loop;
    if (issuer->auth->fetches >= FETCHES_MAX) {
        loop_timer_set(loop, timer, loop_now(loop) + QUEUE_PAUSE, on_refresh_timer);
        return;
    }
    issuer->fetching = true;
    issuer->auth->fetches++;
    if (issuer->jwks.len > 0) {
        issuer->fetch.done = on_key_set_fetched;
        start_fetch(issuer, issuer->jwks);
        return;
    }
    struct bytes base = issuer->name;
    struct buf url;
    base.len -= base.data[base.len - 1] == '/' ? 1 : 0;
    buf_init(&url, URL_FETCH_URL_MAX); /* twice the longest issuer */
    CHECK_OK(buf_printf(&url, "%.*s/.well-known/openid-configuration", BYTES_PRINT(base)));
    issuer->fetch.done = on_discovery_fetched;
    start_fetch(issuer, buf_bytes(&url));
    buf_done(&url);
}

/* ---- following the configuration ------------------------------------------------------------- */

static uint64_t hash_issuer(const struct gw_auth_thread_state *auth,
                            const struct auth_issuer *source)
{
    return hash_bytes(auth->edge->seed, source->name);
}

static bool issuer_matches(const struct map_node *node, const void *key)
{
    const struct gw_issuer_key_cache *issuer =
        CONTAINER_OF_CONST(node, struct gw_issuer_key_cache, by_source);
    const struct auth_issuer *source = key;
    return bytes_eq(issuer->name, source->name) && bytes_eq(issuer->jwks, source->jwks) &&
           bytes_eq(issuer->authorities, source->authorities);
}

static struct gw_issuer_key_cache *find_issuer(struct gw_auth_thread_state *auth,
                                               const struct auth_issuer *source)
{
    struct map_node *node =
        map_find(&auth->issuers_by_source, hash_issuer(auth, source), issuer_matches, source);
    return node != NULL ? CONTAINER_OF(node, struct gw_issuer_key_cache, by_source) : NULL;
}

static struct gw_issuer_key_cache *add_issuer(struct gw_auth_thread_state *auth,
                                              const struct auth_policy *policy,
                                              const struct auth_issuer *source)
{
    size_t len = policy->name.len + source->name.len + source->jwks.len + source->authorities.len;
    struct gw_issuer_key_cache *issuer = mem_alloc(sizeof(*issuer) + len);
    struct pen pen = {issuer->text, issuer->text + len};
    issuer->auth = auth;
    issuer->policy = pen_keep(&pen, policy->name);
    issuer->name = pen_keep(&pen, source->name);
    issuer->jwks = pen_keep(&pen, source->jwks);
    issuer->authorities = pen_keep(&pen, source->authorities);
    list_init(&issuer->waiting);
    list_push_back(&auth->issuers, &issuer->link);
    map_insert(&auth->issuers_by_source, &issuer->by_source, hash_issuer(auth, source));
    loop_timer_set(auth->edge->loop, &issuer->timer, loop_now(auth->edge->loop), on_refresh_timer);
    return issuer;
}

static void remove_issuer(struct gw_issuer_key_cache *issuer)
{
    list_remove(&issuer->link);
    map_remove(&issuer->auth->issuers_by_source, &issuer->by_source);
    loop_timer_cancel(issuer->auth->edge->loop, &issuer->timer);
    if (issuer->fetching) {
        url_fetch_cancel(&issuer->fetch);
        issuer->auth->fetches--;
    }
    gw_auth_cache_clear(&issuer->auth->cache); /* nothing would notice a withdrawn key now */
    LIST_FOREACH_ENTRY (struct gw_auth_waiter, wait, &issuer->waiting, link) {
        wait->request.ex->awaited_keys = false;
    }
    resume_waiting_requests(issuer);
    json_decref(issuer->keys);
    mem_free(issuer);
}

void gw_issuers_reload(struct gw_auth_thread_state *auth)
{
    const struct auth_set *set = auth->edge->auth_set;
    for (uint32_t i = 0; i < set->count && !auth->closing; i++) {
        const struct auth_policy *policy = &set->policies[i];
        for (uint32_t k = 0; k < policy->jwt.accepted_count && policy->jwt.secret.len == 0; k++) {
            const struct auth_issuer *source = &policy->jwt.accepted[k];
            struct gw_issuer_key_cache *issuer = find_issuer(auth, source);
            (issuer != NULL ? issuer : add_issuer(auth, policy, source))->used = true;
        }
    }
    LIST_FOREACH_ENTRY_SAFE (struct gw_issuer_key_cache, issuer, &auth->issuers, link) {
        if (issuer->used) {
            issuer->used = false;
        } else {
            remove_issuer(issuer);
        }
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* A request is authenticated in the newest table, so its issuer exists. */
static struct gw_issuer_key_cache *find_request_issuer(const struct gw_auth_request *request,
                                                       const struct auth_issuer *source)
{
    struct gw_issuer_key_cache *issuer = find_issuer(request->ex->edge->auth, source);
    CHECK(issuer != NULL);
    return issuer;
}

const json_t *gw_issuer_keys(const struct gw_auth_request *request,
                             const struct auth_issuer *source)
{
    return find_request_issuer(request, source)->keys;
}

void gw_issuer_on_unknown_key(const struct gw_auth_request *request,
                              const struct auth_issuer *source)
{
    struct gw_exchange *ex = request->ex;
    struct gw_issuer_key_cache *issuer = find_request_issuer(request, source);
    struct loop *loop = ex->edge->loop;
    const clk_ns earliest = issuer->ended > 0 ? issuer->ended + PAUSE_LEAST : 0;
    if (issuer->keys != NULL && !issuer->failed && ex->awaited_keys) {
        gw_auth_reject_unless_optional(
            request, GATEWAY_REASON_TOKEN_INVALID,
            "the issuer has no key for the token's key ID (kid) and algorithm");
        return;
    }
    if (ex->awaited_keys) {
        gw_auth_reject_unless_optional(
            request, GATEWAY_REASON_AUTH_UNAVAILABLE,
            "the issuer's keys cannot be fetched; try again later. The node's event "
            "auth_unavailable has the cause");
        return;
    }
    struct gw_auth_waiter *wait = gw_auth_wait_begin(request);
    if (wait == NULL) {
        return;
    }
    ex->awaited_keys = true;
    list_push_back(&issuer->waiting, &wait->link);
    if (!issuer->fetching) {
        loop_timer_set(loop, &issuer->timer, max_u64(earliest, loop_now(loop)), on_refresh_timer);
    }
}
