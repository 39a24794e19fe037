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
    RIGHT_KEPT = 256,
    KEY_TEXT_LEN = 56,
    KEY_BYTES = 32,
    USER_KEY = 0xa0
};

/* A bcrypt hash and the password to check against it, both NUL-terminated. */
struct attempt {
    char hashed[HASHED_LEN + 1];
    char password[PASSWORD_MAX + 1];
};

struct nats_password {
    struct list link;
    struct nats_conn *conn;
    struct attempt attempt;
    struct net_addr from; /* the client's address without the port */
};

struct nats_passwords {
    struct job job;
    bool works;
    struct attempt attempt; /* the attempt that the running job checks */
    struct net_addr from;   /* client address of the running job's attempt */
    bool is_right;
    struct list waiting;
    uint8_t right[RIGHT_KEPT][ACCESS_HASH_BYTES];
};

bool nats_is_hashed(struct bytes secret)
{
    return secret.len == HASHED_LEN && secret.data[0] == '$' && secret.data[1] == '2' &&
           secret.data[3] == '$' && secret.data[6] == '$';
}

bool nats_is_same_secret(struct bytes known, struct bytes shown)
{
    return known.len == shown.len &&
           (known.len == 0 || CRYPTO_memcmp(known.data, shown.data, known.len) == 0);
}

/* ---- bcrypt ---------------------------------------------------------------------------------- */

/* True if this hash and password were verified before. The cache is indexed by the first byte of
 * their digest. */
static bool was_right(struct nats_passwords *all, const struct attempt *attempt,
                      uint8_t ret_digest[ACCESS_HASH_BYTES])
{
    token_cache_hash(bytes_of(attempt, sizeof(*attempt)), ret_digest);
    return CRYPTO_memcmp(all->right[ret_digest[0]], ret_digest, ACCESS_HASH_BYTES) == 0;
}

static void run_bcrypt(struct job *job)
{
    struct nats_passwords *all = CONTAINER_OF(job, struct nats_passwords, job);
    struct crypt_data *room = mem_alloc(sizeof(*room));
    const char *hashed = crypt_rn(all->attempt.password, all->attempt.hashed, room, sizeof(*room));
    all->is_right = hashed != NULL &&
                    nats_is_same_secret(bytes_of_str(all->attempt.hashed), bytes_of_str(hashed));
    OPENSSL_cleanse(room, sizeof(*room));
    mem_free(room);
}

void nats_password_forget(struct nats_conn *conn)
{
    if (conn->password != NULL) {
        list_remove(&conn->password->link);
        OPENSSL_cleanse(conn->password, sizeof(*conn->password));
        mem_free(conn->password);
        conn->password = NULL;
    }
}

static void try_next_password(struct nats_passwords *all)
{
    while (!all->works && !list_empty(&all->waiting)) {
        struct nats_password *next = CONTAINER_OF(all->waiting.next, struct nats_password, link);
        struct nats_conn *conn = next->conn;
        all->attempt = next->attempt;
        all->from = next->from;
        all->works =
            conn->state == NATS_OPEN && jobs_run(node_jobs(conn->edge->node), &all->job) == ERR_OK;
        if (!all->works) {
            nats_password_forget(conn);
            nats_conn_leave(conn, NATS_END_BUSY);
        }
    }
}

/* Moves the attempts from the machine whose attempt just failed to the back of the queue. With
 * `of_user`, moves only its attempts for the same user. */
static void send_to_the_end(struct nats_passwords *all, bool of_user)
{
    struct list last;
    list_init(&last);
    LIST_FOREACH_SAFE (link, after, &all->waiting) {
        const struct nats_password *each = CONTAINER_OF(link, struct nats_password, link);
        if (net_addr_eq(&each->from, &all->from) &&
            (!of_user || strcmp(each->attempt.hashed, all->attempt.hashed) == 0)) {
            list_move_back(&last, link);
        }
    }
    struct list *link = NULL;
    while ((link = list_pop_front(&last)) != NULL) {
        list_push_back(&all->waiting, link);
    }
}

/* Completes the login of every client that waits with the same hash and password as the finished
 * job. */
static void on_bcrypt_done(struct job *job)
{
    struct nats_passwords *all = CONTAINER_OF(job, struct nats_passwords, job);
    uint8_t digest[ACCESS_HASH_BYTES];
    all->works = false;
    if (all->is_right && !was_right(all, &all->attempt, digest)) {
        memcpy(all->right[digest[0]], digest, sizeof(digest));
    }
    LIST_FOREACH_ENTRY_SAFE (struct nats_password, each, &all->waiting, link) {
        struct nats_conn *conn = each->conn;
        if (CRYPTO_memcmp(&each->attempt, &all->attempt, sizeof(all->attempt)) == 0) {
            nats_password_forget(conn);
            nats_login_end(conn, all->is_right && conn->state == NATS_OPEN);
        }
    }
    if (!all->is_right) {
        send_to_the_end(all, false);
        send_to_the_end(all, true);
    }
    OPENSSL_cleanse(&all->attempt, sizeof(all->attempt));
    try_next_password(all);
}

void nats_try_password(struct nats_conn *conn, struct bytes password)
{
    struct nats_edge *edge = conn->edge;
    uint8_t digest[ACCESS_HASH_BYTES];
    if (edge->passwords == NULL) {
        edge->passwords = mem_alloc(sizeof(*edge->passwords));
        edge->passwords->job =
            (struct job){.work = run_bcrypt, .done = on_bcrypt_done, .rank = JOB_LOOK};
        list_init(&edge->passwords->waiting);
    }
    struct nats_password *mine = conn->password = mem_alloc(sizeof(*mine));
    mine->conn = conn;
    mine->from = net_addr_with_port(&conn->facts.peer, 0);
    list_init(&mine->link);
    memcpy(mine->attempt.hashed, conn->who.user->secret.data, HASHED_LEN);
    if (password.len > 0) {
        memcpy(mine->attempt.password, password.data,
               password.len < PASSWORD_MAX ? password.len : PASSWORD_MAX);
    }
    if (was_right(edge->passwords, &mine->attempt, digest)) {
        nats_password_forget(conn);
        nats_login_end(conn, true);
        return;
    }
    list_push_back(&edge->passwords->waiting, &mine->link);
    try_next_password(edge->passwords);
}

void nats_passwords_end(struct nats_edge *edge)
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
static bool decode_key(struct bytes text, uint8_t ret_raw[KEY_BYTES + 3])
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

bool nats_is_key(struct bytes text)
{
    uint8_t raw[KEY_BYTES + 3] = {0};
    return decode_key(text, raw);
}

bool nats_is_signed(struct bytes key, struct bytes nonce, struct bytes signature)
{
    uint8_t raw[KEY_BYTES + 3] = {0};
    struct buf decoded;
    buf_init(&decoded, signature.len + 1);
    bool is_read =
        nonce.len > 0 && decode_key(key, raw) &&
        (jwt_decode(signature, &decoded) || text_base64_decode(signature, &decoded) == ERR_OK);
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
