/* Verifies API keys, and the passwords of basic authentication.
 *
 * bcrypt deliberately takes about a tenth of a second. It runs on a worker thread of the edge
 * thread's own, one check at a time, so it delays neither other requests nor the node's jobs, and
 * outlives the node during an upgrade. One check answers all requests with the same credential. */
#include "auth/auth_priv.h"
#include "jobs/jobs.h"
#include "text/text.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>

enum {
    PASSWORD_MAX = 72, /* bcrypt ignores further bytes */
    CHECKS_MAX = 64,   /* different credentials in the queue */
    CHECKS_PER_CLIENT_MAX = 8
};

/* A check, queued or running, and the requests that wait for it. */
struct password_check {
    struct list link;
    struct list waiting; /* struct gw_auth_waiter */
    uint64_t policy;
    uint64_t client; /* hash of the address that asked first */
    uint8_t credential[SHA256_DIGEST_LENGTH];
    char hash[AUTH_BCRYPT_LEN + 1];
    char password[PASSWORD_MAX + 1];
    struct gw_identity *identity; /* what the right password proves; NULL for an unknown user */
    bool is_right;
};

struct gw_bcrypt_queue {
    struct workers *workers;
    struct jobs *jobs;
    struct job job;
    struct list checks;
    struct password_check *running; /* the first of `checks`, or NULL */
};

static struct gw_identity *identity_from_subject(const struct auth_policy *policy,
                                                 struct bytes subject)
{
    struct buf lines;
    buf_init(&lines, GW_IDENTITY_MAX);
    struct writer w = writer_of(&lines);
    struct err_note unused; /* a name in a policy is a valid subject */
    struct gw_identity *identity = gw_auth_new_identity(policy, subject, &w, &unused);
    buf_done(&lines);
    return identity;
}

/* Accepts the credential as that of `item`, or rejects the request if `item` is NULL. */
static struct gw_identity *cache_identity_or_reject(const struct gw_auth_request *request,
                                                    const struct shape_item *item)
{
    struct gw_identity *identity =
        item != NULL ? identity_from_subject(request->policy, item->name) : NULL;
    if (identity != NULL) {
        gw_auth_cache_add(request, identity, UINT64_MAX);
    } else {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_CREDENTIALS_INVALID, NULL);
    }
    return identity;
}

/* ---- API keys -------------------------------------------------------------------------------- */

static bool matches_hex_digest(struct bytes known, const uint8_t digest[SHA256_DIGEST_LENGTH])
{
    bool same = known.len == AUTH_SHA256.len + 2 * (size_t)SHA256_DIGEST_LENGTH;
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH && same; i++) {
        const uint8_t *digits = known.data + AUTH_SHA256.len + 2 * i;
        same = text_hex_digit(digits[0]) == digest[i] >> 4 &&
               text_hex_digit(digits[1]) == (digest[i] & 15);
    }
    return same;
}

struct gw_identity *gw_api_key_verify(const struct gw_auth_request *request)
{
    const struct shape_list *keys = &request->policy->key.list;
    uint8_t digest[SHA256_DIGEST_LENGTH];
    bool hashed = SHA256(request->credential.data, request->credential.len, digest) != NULL;
    for (uint32_t i = 0; i < keys->count; i++) {
        const struct bytes known = keys->at[i].text;
        if (bytes_has_prefix(known, AUTH_SHA256)
                ? hashed && matches_hex_digest(known, digest)
                : gw_auth_constant_time_eq(known, request->credential)) {
            return cache_identity_or_reject(request, &keys->at[i]);
        }
    }
    return cache_identity_or_reject(request, NULL);
}

/* ---- bcrypt ---------------------------------------------------------------------------------- */

static void run_bcrypt(struct job *job)
{
    struct password_check *check = CONTAINER_OF(job, struct gw_bcrypt_queue, job)->running;
    struct crypt_data *scratch = mem_alloc(sizeof(*scratch));
    const char *hash = crypt_rn(check->password, check->hash, scratch, sizeof(*scratch));
    check->is_right =
        hash != NULL && gw_auth_constant_time_eq(bytes_of_str(hash), bytes_of_str(check->hash));
    OPENSSL_cleanse(scratch, sizeof(*scratch));
    mem_free(scratch);
}

/* Rejects the waiting requests with `reason`, or resumes them if it is GATEWAY_REASON_NONE. */
static void finish_password_check(struct password_check *check, enum gateway_reason reason)
{
    bool is_cached = false;
    list_remove(&check->link);
    LIST_DRAIN (struct gw_auth_waiter, wait, &check->waiting, link) {
        if (reason != GATEWAY_REASON_NONE) {
            gw_auth_reject_unless_optional(&wait->request, reason, NULL);
            continue;
        }
        if (!is_cached) {
            gw_auth_cache_add(&wait->request, check->identity, UINT64_MAX);
            is_cached = true;
        }
        check->identity->refs++;
        wait->request.ex->awaited = check->identity;
        gw_auth_wait_resume(wait);
    }
    gw_identity_unref(check->identity);
    OPENSSL_cleanse(check, sizeof(*check));
    mem_free(check);
}

static void start_next_check(struct gw_bcrypt_queue *all)
{
    while (all->running == NULL && !list_empty(&all->checks)) {
        struct password_check *check = CONTAINER_OF(all->checks.next, struct password_check, link);
        all->running = check;
        if (list_empty(&check->waiting) || jobs_run(all->jobs, &all->job) != ERR_OK) {
            all->running = NULL;
            finish_password_check(check, GATEWAY_REASON_OVERLOAD);
        }
    }
}

static void on_bcrypt_done(struct job *job)
{
    struct gw_bcrypt_queue *all = CONTAINER_OF(job, struct gw_bcrypt_queue, job);
    struct password_check *check = all->running;
    finish_password_check(check, check->is_right && check->identity != NULL
                                     ? GATEWAY_REASON_NONE
                                     : GATEWAY_REASON_CREDENTIALS_INVALID);
    all->running = NULL;
    start_next_check(all);
}

static struct gw_bcrypt_queue *get_bcrypt_queue(struct gateway_edge *edge)
{
    struct gw_bcrypt_queue *all = edge->auth->passwords;
    if (all == NULL) {
        all = edge->auth->passwords = mem_alloc(sizeof(*all));
        all->workers = workers_new();
        all->jobs = jobs_new(all->workers, edge->loop);
        all->job = (struct job){.work = run_bcrypt, .done = on_bcrypt_done, .rank = JOB_LOOK};
        list_init(&all->checks);
    }
    return all;
}

void gw_bcrypt_queue_free(struct gw_bcrypt_queue *all)
{
    if (all != NULL) {
        jobs_free(all->jobs); /* no request waits, so on_bcrypt_done empties the queue */
        workers_free(all->workers);
        mem_free(all);
    }
}

/* Returns the queued check that equals `wanted`, or queues a copy. Returns NULL at a limit. */
static struct password_check *find_or_queue_check(struct gw_bcrypt_queue *all,
                                                  const struct password_check *wanted)
{
    size_t count = 0;
    size_t of_client = 0;
    LIST_FOREACH_ENTRY (struct password_check, check, &all->checks, link) {
        if (check->policy == wanted->policy &&
            memcmp(check->credential, wanted->credential, sizeof(wanted->credential)) == 0) {
            return check;
        }
        count++;
        of_client += check->client == wanted->client ? 1 : 0;
    }
    if (count >= CHECKS_MAX || of_client >= CHECKS_PER_CLIENT_MAX) {
        return NULL;
    }
    struct password_check *check = mem_alloc(sizeof(*check));
    *check = *wanted;
    list_init(&check->waiting);
    list_push_back(&all->checks, &check->link);
    return check;
}

/* `user` is NULL for an unknown user, who costs the same time as a known one. */
static void queue_request_for_bcrypt(const struct gw_auth_request *request,
                                     const struct shape_item *user, struct bytes hash,
                                     struct bytes password)
{
    struct gw_exchange *ex = request->ex;
    struct gw_bcrypt_queue *all = get_bcrypt_queue(ex->edge);
    struct gw_auth_waiter *wait = gw_auth_wait_begin(request);
    if (wait == NULL) {
        return;
    }
    struct password_check wanted = {.policy = request->policy->digest,
                                    .client = hash_bytes(ex->edge->seed, ex->ip)};
    bytes_copy(wanted.hash, hash);
    bytes_copy(wanted.password, bytes_of(password.data, min_u64(password.len, PASSWORD_MAX)));
    bool hashed =
        SHA256(request->credential.data, request->credential.len, wanted.credential) != NULL;
    struct password_check *check = hashed ? find_or_queue_check(all, &wanted) : NULL;
    OPENSSL_cleanse(&wanted, sizeof(wanted));
    if (check == NULL) {
        gw_auth_reject_unless_optional(&wait->request, GATEWAY_REASON_OVERLOAD,
                                       "too many passwords are being checked; try again later");
        return;
    }
    if (user != NULL && check->identity == NULL) {
        check->identity = identity_from_subject(request->policy, user->name);
    }
    list_push_back(&check->waiting, &wait->link);
    start_next_check(all);
}

/* ---- basic authentication -------------------------------------------------------------------- */

static struct gw_identity *verify_login(const struct gw_auth_request *request, struct bytes name,
                                        struct bytes password)
{
    const struct shape_list *users = &request->policy->basic.list;
    const struct shape_item *user = NULL;
    for (uint32_t i = 0; i < users->count; i++) {
        user = bytes_eq(users->at[i].name, name) ? &users->at[i] : user;
    }
    const struct shape_item *like = user != NULL || users->count == 0 ? user : &users->at[0];
    if (like != NULL && auth_is_bcrypt(like->text)) {
        queue_request_for_bcrypt(request, user, like->text, password);
        return NULL;
    }
    return cache_identity_or_reject(
        request, user != NULL && gw_auth_constant_time_eq(user->text, password) ? user : NULL);
}

struct gw_identity *gw_password_verify(const struct gw_auth_request *request)
{
    struct buf plain;
    buf_init(&plain, request->credential.len);
    const bool decoded = text_base64_decode(request->credential, &plain) == ERR_OK;
    const struct bytes login = buf_bytes(&plain);
    const size_t colon = bytes_find(login, ':');
    /* An empty password would match an unreadable secret, and a zero byte would end it early. */
    struct gw_identity *identity =
        decoded && colon + 1 < login.len && bytes_find(login, 0) == login.len
            ? verify_login(request, bytes_of(login.data, colon), bytes_from(login, colon + 1))
            : cache_identity_or_reject(request, NULL);
    if (plain.len > 0) {
        OPENSSL_cleanse(plain.data, plain.len);
    }
    buf_done(&plain);
    return identity;
}
