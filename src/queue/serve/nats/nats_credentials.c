/* Verifies the credentials of users from the configuration file: plain passwords, bcrypt hashes and
 * public keys.
 *
 * bcrypt deliberately takes about a tenth of a second. It therefore runs on a worker thread, one
 * check at a time per edge thread. The edge caches digests of correct passwords, so all instances
 * of a service cost one check. After a wrong password, other attempts from that machine, and last
 * of all those for the same user, move to the back of the queue, so that they delay other clients
 * little.
 *
 * Source: NATS's "NKeys": a user's key is base32 of 0xa0 | 32 bytes of Ed25519 | CRC-16. */
#include "jobs/jobs.h"
#include "jwt/jwt.h"
#include "nats/nats_priv.h"
#include "node/node_ext.h"
#include "text/text.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

enum {
    PASSWORD_MAX = 72, /* bcrypt ignores further bytes */
    HASHED_LEN = 60,
    VERIFIED_CACHE_SIZE = 256,
    KEY_TEXT_LEN = 56,
    KEY_BYTES = 32,
    USER_KEY = 0xa0
};

/* A bcrypt hash and the password to check against it, both NUL-terminated. */
struct bcrypt_hash_and_password {
    char hashed[HASHED_LEN + 1];
    char password[PASSWORD_MAX + 1];
};

struct nats_bcrypt_request {
    struct list link;
    struct nats_conn *conn;
    struct bcrypt_hash_and_password attempt;
    struct net_addr from; /* the client's address without the port */
};

struct nats_bcrypt_verifier {
    struct job job;
    bool is_running;
    struct bcrypt_hash_and_password attempt; /* the attempt that the running job checks */
    struct net_addr from;                    /* client address of the running job's attempt */
    bool is_correct;
    struct list waiting;
    uint8_t verified[VERIFIED_CACHE_SIZE][ACCESS_HASH_BYTES];
};

bool nats_is_bcrypt_hash(struct bytes secret)
{
    return secret.len == HASHED_LEN && secret.data[0] == '$' && secret.data[1] == '2' &&
           secret.data[3] == '$' && secret.data[6] == '$';
}

bool nats_is_same_secret(struct bytes known, struct bytes given)
{
    return known.len == given.len &&
           (known.len == 0 || CRYPTO_memcmp(known.data, given.data, known.len) == 0);
}

/* ---- bcrypt ---------------------------------------------------------------------------------- */

/* True if this hash and password were verified before. The cache is indexed by the first byte of
 * their digest. */
static bool is_cached_as_correct(struct nats_bcrypt_verifier *verifier,
                                 const struct bcrypt_hash_and_password *attempt,
                                 uint8_t ret_digest[ACCESS_HASH_BYTES])
{
    token_cache_hash_secret(bytes_of(attempt, sizeof(*attempt)), ret_digest);
    return CRYPTO_memcmp(verifier->verified[ret_digest[0]], ret_digest, ACCESS_HASH_BYTES) == 0;
}

static void run_bcrypt(struct job *job)
{
    struct nats_bcrypt_verifier *verifier = CONTAINER_OF(job, struct nats_bcrypt_verifier, job);
    struct crypt_data *scratch = mem_alloc(sizeof(*scratch));
    const char *hashed =
        crypt_rn(verifier->attempt.password, verifier->attempt.hashed, scratch, sizeof(*scratch));
    verifier->is_correct =
        hashed != NULL &&
        nats_is_same_secret(bytes_of_str(verifier->attempt.hashed), bytes_of_str(hashed));
    OPENSSL_cleanse(scratch, sizeof(*scratch));
    mem_free(scratch);
}

void nats_bcrypt_request_free(struct nats_conn *conn)
{
    if (conn->password != NULL) {
        list_remove(&conn->password->link);
        OPENSSL_cleanse(conn->password, sizeof(*conn->password));
        mem_free(conn->password);
        conn->password = NULL;
    }
}

static void start_next_bcrypt_job(struct nats_bcrypt_verifier *verifier)
{
    while (!verifier->is_running && !list_empty(&verifier->waiting)) {
        struct nats_bcrypt_request *next =
            CONTAINER_OF(verifier->waiting.next, struct nats_bcrypt_request, link);
        struct nats_conn *conn = next->conn;
        verifier->attempt = next->attempt;
        verifier->from = next->from;
        verifier->is_running = conn->state == NATS_OPEN &&
                               jobs_run(node_jobs(conn->edge->node), &verifier->job) == ERR_OK;
        if (!verifier->is_running) {
            nats_bcrypt_request_free(conn);
            nats_conn_close(conn, NATS_END_BUSY);
        }
    }
}

/* Moves the attempts from the machine whose attempt just failed to the back of the queue. With
 * `of_user`, moves only its attempts for the same user. */
static void deprioritize_failed_client(struct nats_bcrypt_verifier *verifier, bool of_user)
{
    struct list last;
    list_init(&last);
    LIST_FOREACH_SAFE (link, after, &verifier->waiting) {
        const struct nats_bcrypt_request *each =
            CONTAINER_OF(link, struct nats_bcrypt_request, link);
        if (net_addr_eq(&each->from, &verifier->from) &&
            (!of_user || strcmp(each->attempt.hashed, verifier->attempt.hashed) == 0)) {
            list_move_to_tail(&last, link);
        }
    }
    struct list *link = NULL;
    while ((link = list_pop_front(&last)) != NULL) {
        list_push_back(&verifier->waiting, link);
    }
}

/* Completes the login of every client that waits with the same hash and password as the finished
 * job. */
static void on_bcrypt_done(struct job *job)
{
    struct nats_bcrypt_verifier *verifier = CONTAINER_OF(job, struct nats_bcrypt_verifier, job);
    uint8_t digest[ACCESS_HASH_BYTES];
    verifier->is_running = false;
    if (verifier->is_correct && !is_cached_as_correct(verifier, &verifier->attempt, digest)) {
        memcpy(verifier->verified[digest[0]], digest, sizeof(digest));
    }
    LIST_FOREACH_ENTRY_SAFE (struct nats_bcrypt_request, each, &verifier->waiting, link) {
        struct nats_conn *conn = each->conn;
        if (CRYPTO_memcmp(&each->attempt, &verifier->attempt, sizeof(verifier->attempt)) == 0) {
            nats_bcrypt_request_free(conn);
            nats_login_accept_or_deny(conn, verifier->is_correct && conn->state == NATS_OPEN);
        }
    }
    if (!verifier->is_correct) {
        deprioritize_failed_client(verifier, false);
        deprioritize_failed_client(verifier, true);
    }
    OPENSSL_cleanse(&verifier->attempt, sizeof(verifier->attempt));
    start_next_bcrypt_job(verifier);
}

void nats_verify_bcrypt_password(struct nats_conn *conn, struct bytes password)
{
    struct nats_thread_state *edge = conn->edge;
    uint8_t digest[ACCESS_HASH_BYTES];
    if (edge->passwords == NULL) {
        edge->passwords = mem_alloc(sizeof(*edge->passwords));
        edge->passwords->job =
            (struct job){.work = run_bcrypt, .done = on_bcrypt_done, .rank = JOB_LOOK};
        list_init(&edge->passwords->waiting);
    }
    struct nats_bcrypt_request *pending = conn->password = mem_alloc(sizeof(*pending));
    pending->conn = conn;
    pending->from = net_addr_with_port(&conn->stats.peer, 0);
    list_init(&pending->link);
    memcpy(pending->attempt.hashed, conn->identity.user->secret.data, HASHED_LEN);
    if (password.len > 0) {
        memcpy(pending->attempt.password, password.data,
               password.len < PASSWORD_MAX ? password.len : PASSWORD_MAX);
    }
    if (is_cached_as_correct(edge->passwords, &pending->attempt, digest)) {
        nats_bcrypt_request_free(conn);
        nats_login_accept_or_deny(conn, true);
        return;
    }
    list_push_back(&edge->passwords->waiting, &pending->link);
    start_next_bcrypt_job(edge->passwords);
}

void nats_bcrypt_verifier_free(struct nats_thread_state *edge)
{
    if (edge->passwords != NULL) {
        jobs_stop(&edge->passwords->job);
        mem_free(edge->passwords);
        edge->passwords = NULL;
    }
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Decodes and validates a public user nkey. The encoding is base32 (RFC 4648 section 6), and the
 * checksum is CRC-16/XMODEM, low byte first. */
static bool decode_user_nkey(struct bytes text, uint8_t ret_raw[KEY_BYTES + 3])
{
    uint32_t bits = 0;
    size_t len = 0;
    uint16_t crc = 0;
    for (size_t i = 0; i < text.len && text.len == KEY_TEXT_LEN; i++) {
        uint8_t c = text.data[i];
        if ((c < 'A' || c > 'Z') && (c < '2' || c > '7')) {
            return false;
        }
        bits = (bits & 0xffff) << 5 | (uint32_t)(c >= 'A' ? c - 'A' : c - '2' + 26);
        if ((i + 1) * 5 >= (len + 1) * 8) {
            ret_raw[len] = (uint8_t)(bits >> ((i + 1) * 5 - (len + 1) * 8));
            len++;
        }
    }
    for (size_t i = 0; len > 0 && i < 8 * (size_t)(KEY_BYTES + 1); i++) {
        bool is_set = ((crc >> 15) ^ ((ret_raw[i / 8] >> (7 - i % 8)) & 1)) != 0;
        crc = (uint16_t)((crc << 1) ^ (is_set ? 0x1021 : 0));
    }
    return len > 0 && ret_raw[0] == USER_KEY && get_u16(ret_raw + KEY_BYTES + 1) == crc;
}

bool nats_is_user_nkey(struct bytes text)
{
    uint8_t raw[KEY_BYTES + 3] = {0};
    return decode_user_nkey(text, raw);
}

bool nats_verify_nkey_signature(struct bytes key, struct bytes nonce, struct bytes signature)
{
    uint8_t raw[KEY_BYTES + 3] = {0};
    struct buf decoded;
    buf_init(&decoded, signature.len + 1);
    bool is_read = nonce.len > 0 && decode_user_nkey(key, raw) &&
                   (jwt_base64url_decode(signature, &decoded) ||
                    text_base64_decode(signature, &decoded) == ERR_OK);
    EVP_PKEY *public =
        is_read ? EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, raw + 1, KEY_BYTES) : NULL;
    EVP_MD_CTX *check = EVP_MD_CTX_new();
    bool is_signed = public != NULL && check != NULL && decoded.len > 0 &&
                     EVP_DigestVerifyInit(check, NULL, NULL, NULL, public) == 1 &&
                     EVP_DigestVerify(check, decoded.data, decoded.len, nonce.data, nonce.len) == 1;
    EVP_MD_CTX_free(check);
    EVP_PKEY_free(public);
    buf_done(&decoded);
    return is_signed;
}
