/* Generates P-256 keys, signs ACME requests with them, and checks issued certificate chains. */
#include "acme/acme_key.h"

#include "mem/mem.h"
#include "text/text.h"
#include "json/json_out.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

enum {
    NUMBER_BYTES = 32, /* a coordinate, a half of a signature, or a SHA-256 digest */
    SIGNATURE_DER_MAX = 80,
    JWK_MAX = 160,
    SIGNED_MAX = 16 * 1024,
    SECONDS_PER_DAY = 86400
};

struct acme_key {
    EVP_PKEY *pair;
    struct buf jwk; /* the public key, in the canonical form of RFC 7638 section 3 */
    struct buf thumbprint;
};

/* Converts the success of OpenSSL calls to an error code, and empties this thread's error queue. */
static enum err openssl_result(bool ok)
{
    ERR_clear_error();
    return ok ? ERR_OK : ERR_IO;
}

/* Writes `before`, and then `raw` in base64url without padding (RFC 7515 section 2). */
static void write_base64url(struct writer *w, const char *before, struct bytes raw)
{
    write_raw(w, bytes_of_str(before));
    struct buf *to = w->to;
    size_t start = to->len;
    if (w->err == ERR_OK) {
        w->err = text_base64_encode(raw, to);
    }
    while (to->len > start && to->data[to->len - 1] == '=') {
        to->len--;
    }
    for (size_t i = start; i < to->len; i++) {
        to->data[i] = to->data[i] == '+' ? '-' : to->data[i] == '/' ? '_' : to->data[i];
    }
}

/* Appends the contents of a memory BIO if it was written successfully, and frees the BIO. */
static enum err append_bio(BIO *bio, bool written, struct buf *to)
{
    char *data = NULL;
    long len = BIO_get_mem_data(bio, &data);
    enum err err = openssl_result(written && len > 0);
    if (err == ERR_OK) {
        err = buf_append(to, bytes_of(data, (size_t)len));
    }
    (void)BIO_free(bio);
    return err;
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool get_coordinate(const EVP_PKEY *pair, const char *name, uint8_t dest[NUMBER_BYTES])
{
    BIGNUM *number = NULL;
    bool ok = EVP_PKEY_get_bn_param(pair, name, &number) == 1 &&
              BN_bn2binpad(number, dest, NUMBER_BYTES) == NUMBER_BYTES;
    BN_free(number);
    return ok;
}

static enum err compute_jwk_and_thumbprint(struct acme_key *key)
{
    uint8_t x[NUMBER_BYTES];
    uint8_t y[NUMBER_BYTES];
    uint8_t digest[NUMBER_BYTES];
    char curve[sizeof(SN_X9_62_prime256v1)];
    TRY(openssl_result(key->pair != NULL &&
                       EVP_PKEY_get_group_name(key->pair, curve, sizeof(curve), NULL) == 1 &&
                       strcmp(curve, SN_X9_62_prime256v1) == 0 &&
                       get_coordinate(key->pair, OSSL_PKEY_PARAM_EC_PUB_X, x) &&
                       get_coordinate(key->pair, OSSL_PKEY_PARAM_EC_PUB_Y, y)));
    struct writer w = writer_of(&key->jwk);
    write_base64url(&w, "{\"crv\":\"P-256\",\"kty\":\"EC\",\"x\":\"", bytes_of(x, sizeof(x)));
    write_base64url(&w, "\",\"y\":\"", bytes_of(y, sizeof(y)));
    write_raw(&w, BYTES_LITERAL("\"}"));
    TRY(w.err);
    TRY(openssl_result(EVP_Digest(key->jwk.data, key->jwk.len, digest, NULL, EVP_sha256(), NULL) ==
                       1));
    w = writer_of(&key->thumbprint);
    write_base64url(&w, "", bytes_of(digest, sizeof(digest)));
    return w.err;
}

/* Takes ownership of `pair`, which may be NULL. */
static enum err new_key_from_pair(EVP_PKEY *pair, struct acme_key **ret_key)
{
    struct acme_key *key = mem_alloc(sizeof(*key));
    key->pair = pair;
    buf_init(&key->jwk, JWK_MAX);
    buf_init(&key->thumbprint, JWK_MAX);
    enum err err = compute_jwk_and_thumbprint(key);
    if (err != ERR_OK) {
        acme_key_free(key);
        return err;
    }
    *ret_key = key;
    return ERR_OK;
}

enum err acme_key_new(struct acme_key **ret_key)
{
    return new_key_from_pair(EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256"), ret_key);
}

/* Without a password, OpenSSL would prompt on the terminal when PEM text claims to be encrypted. */
#define NO_PASSWORD ((char[]){""})

enum err acme_key_parse_pem(struct bytes pem, struct acme_key **ret_key)
{
    BIO *text = BIO_new_mem_buf(pem.data, (int)pem.len);
    EVP_PKEY *pair = text != NULL ? PEM_read_bio_PrivateKey(text, NULL, NULL, NO_PASSWORD) : NULL;
    (void)BIO_free(text);
    return new_key_from_pair(pair, ret_key) == ERR_OK ? ERR_OK : ERR_BAD_INPUT;
}

struct acme_key *acme_key_copy(const struct acme_key *key)
{
    struct acme_key *copy = NULL;
    return key != NULL && new_key_from_pair(EVP_PKEY_dup(key->pair), &copy) == ERR_OK ? copy : NULL;
}

void acme_key_free(struct acme_key *key)
{
    if (key != NULL) {
        EVP_PKEY_free(key->pair);
        buf_done(&key->jwk);
        buf_done(&key->thumbprint);
        mem_free(key);
    }
}

enum err acme_key_write_pem(const struct acme_key *key, struct buf *to)
{
    BIO *text = BIO_new(BIO_s_secmem());
    check_allocated(text != NULL);
    return append_bio(
        text, PEM_write_bio_PrivateKey(text, key->pair, NULL, NULL, 0, NULL, NULL) == 1, to);
}

struct bytes acme_key_thumbprint(const struct acme_key *key)
{
    return buf_bytes(&key->thumbprint);
}

/* ---- signing --------------------------------------------------------------------------------- */

/* An ES256 signature is the numbers r and s with 32 bytes each, but OpenSSL produces DER. */
static enum err sign_es256(EVP_PKEY *pair, struct bytes text, uint8_t dest[2 * NUMBER_BYTES])
{
    uint8_t der[SIGNATURE_DER_MAX];
    size_t len = sizeof(der);
    const uint8_t *at = der;
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool ok = context != NULL && EVP_DigestSignInit(context, NULL, EVP_sha256(), NULL, pair) == 1 &&
              EVP_DigestSign(context, der, &len, text.data, text.len) == 1;
    ECDSA_SIG *numbers = ok ? d2i_ECDSA_SIG(NULL, &at, (long)len) : NULL;
    ok = numbers != NULL && BN_bn2binpad(ECDSA_SIG_get0_r(numbers), dest, NUMBER_BYTES) > 0 &&
         BN_bn2binpad(ECDSA_SIG_get0_s(numbers), dest + NUMBER_BYTES, NUMBER_BYTES) > 0;
    ECDSA_SIG_free(numbers);
    EVP_MD_CTX_free(context);
    return openssl_result(ok);
}

static enum err write_jws_header(const struct acme_key *key,
                                 const struct acme_request_to_sign *message, struct buf *to)
{
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "alg", "ES256");
    json_out_field_str(&out, "nonce", message->nonce);
    json_out_field_str(&out, "url", message->url);
    if (message->account[0] != '\0') {
        json_out_field_str(&out, "kid", message->account);
    } else {
        json_out_field_raw(&out, "jwk", buf_bytes(&key->jwk));
    }
    json_out_object_end(&out);
    return out.err;
}

/* Appends a flattened JWS. It is signed with `pair`, or with `mac_key` if `pair` is NULL. */
static enum err write_jws(EVP_PKEY *pair, struct bytes mac_key, struct bytes header,
                          struct bytes payload, struct buf *to)
{
    uint8_t signature[2 * NUMBER_BYTES] = {0};
    size_t len = sizeof(signature);
    struct buf input;
    buf_init(&input, SIGNED_MAX);
    struct writer w = writer_of(&input);
    write_base64url(&w, "", header);
    write_base64url(&w, ".", payload);
    enum err err = w.err;
    if (err == ERR_OK && pair != NULL) {
        err = sign_es256(pair, buf_bytes(&input), signature);
    } else if (err == ERR_OK) {
        err =
            openssl_result(EVP_Q_mac(NULL, "HMAC", NULL, "SHA256", NULL, mac_key.data, mac_key.len,
                                     input.data, input.len, signature, len, &len) != NULL);
    }
    buf_done(&input);
    TRY(err);
    w = writer_of(to);
    write_base64url(&w, "{\"protected\":\"", header);
    write_base64url(&w, "\",\"payload\":\"", payload);
    write_base64url(&w, "\",\"signature\":\"", bytes_of(signature, len));
    write_raw(&w, BYTES_LITERAL("\"}"));
    return w.err;
}

enum err acme_key_sign(const struct acme_key *key, const struct acme_request_to_sign *message,
                       struct buf *to)
{
    struct buf header;
    buf_init(&header, SIGNED_MAX);
    enum err err = write_jws_header(key, message, &header);
    if (err == ERR_OK) {
        err = write_jws(key->pair, bytes_of(NULL, 0), buf_bytes(&header), message->payload, to);
    }
    buf_done(&header);
    return err;
}

enum err acme_key_write_eab_jws(const struct acme_key *key,
                                const struct acme_external_account_binding *binding,
                                const char *url, struct buf *to)
{
    struct buf header;
    struct json_out out;
    buf_init(&header, SIGNED_MAX);
    json_out_init(&out, &header, false);
    json_out_object(&out);
    json_out_field_str(&out, "alg", "HS256");
    json_out_field_bytes(&out, "kid", binding->key_id);
    json_out_field_str(&out, "url", url);
    json_out_object_end(&out);
    enum err err = out.err;
    if (err == ERR_OK) {
        err = write_jws(NULL, binding->mac_key, buf_bytes(&header), buf_bytes(&key->jwk), to);
    }
    buf_done(&header);
    return err;
}

enum err acme_key_dns01_txt_value(const struct acme_key *key, struct bytes token,
                                  char dest[ACME_THUMBPRINT_LEN + 1])
{
    uint8_t digest[NUMBER_BYTES] = {0};
    struct buf text;
    buf_init(&text, SIGNED_MAX);
    enum err err =
        buf_printf(&text, "%.*s.%.*s", BYTES_PRINT(token), BYTES_PRINT(acme_key_thumbprint(key)));
    if (err == ERR_OK) {
        err =
            openssl_result(EVP_Digest(text.data, text.len, digest, NULL, EVP_sha256(), NULL) == 1);
    }
    buf_clear(&text);
    struct writer w = {&text, err};
    write_base64url(&w, "", bytes_of(digest, sizeof(digest)));
    err = w.err;
    if (err == ERR_OK) {
        err = bytes_to_cstr(buf_bytes(&text), dest, ACME_THUMBPRINT_LEN + 1);
    }
    buf_done(&text);
    return err;
}

/* The request has no subject, because a common name is limited to 64 bytes. The alternative name
 * must then be critical (RFC 5280 section 4.2.1.6). */
static bool add_subject_alt_name(X509_REQ *request, const char *host)
{
    STACK_OF(X509_EXTENSION) *extensions = NULL;
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, GEN_DNS, host, 0);
    check_allocated(names != NULL && name != NULL && sk_GENERAL_NAME_push(names, name) > 0);
    bool ok = X509V3_add1_i2d(&extensions, NID_subject_alt_name, names, 1, 0) == 1 &&
              X509_REQ_add_extensions(request, extensions) == 1;
    sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
    GENERAL_NAMES_free(names);
    return ok;
}

enum err acme_key_write_csr(const struct acme_key *key, const char *host, struct buf *to)
{
    uint8_t *der = NULL;
    X509_REQ *request = X509_REQ_new();
    bool ok = request != NULL && X509_REQ_set_pubkey(request, key->pair) == 1 &&
              add_subject_alt_name(request, host) &&
              X509_REQ_sign(request, key->pair, EVP_sha256()) > 0;
    int len = ok ? i2d_X509_REQ(request, &der) : 0;
    struct writer w = {to, openssl_result(len > 0)};
    write_base64url(&w, "", bytes_of(der, len > 0 ? (size_t)len : 0));
    OPENSSL_free(der);
    X509_REQ_free(request);
    return w.err;
}

/* ---- checking a chain ------------------------------------------------------------------------ */

/* Returns 0 if the time is malformed or before 1970. */
static clk_ms asn1_time_to_unix_ms(const ASN1_TIME *date)
{
    const struct tm epoch = {.tm_year = 70, .tm_mday = 1};
    struct tm parts;
    int days = 0;
    int seconds = 0;
    bool ok = ASN1_TIME_to_tm(date, &parts) == 1 &&
              OPENSSL_gmtime_diff(&days, &seconds, &epoch, &parts) == 1 && days >= 0 &&
              seconds >= 0;
    return ok ? ((clk_ms)days * SECONDS_PER_DAY + (clk_ms)seconds) * 1000 : 0;
}

/* Returns why the certificates cannot be served for `host` with `key`, or NULL. */
static const char *validate_chain(const struct acme_key *key, const char *host,
                                  X509 *const *certificates, size_t count)
{
    if (count == 0 || count > ACME_CHAIN_LENGTH_MAX) {
        return count == 0 ? "is not a PEM certificate chain" : "has a chain that is too long";
    }
    if (X509_check_private_key(certificates[0], key->pair) != 1) {
        return "is for a different key";
    }
    if (X509_check_host(certificates[0], host, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) != 1) {
        return "is for a different host";
    }
    for (size_t i = 1; i < count; i++) {
        if (X509_verify(certificates[i - 1], X509_get0_pubkey(certificates[i])) != 1) {
            return "is not signed by the next certificate in its chain";
        }
    }
    return NULL;
}

enum err acme_key_validate_and_copy_chain(const struct acme_key *key, const char *host,
                                          struct bytes chain, struct buf *to,
                                          struct acme_validity *ret_validity, struct err_note *note)
{
    X509 *certificates[ACME_CHAIN_LENGTH_MAX + 1];
    size_t count = 0;
    BIO *in = BIO_new_mem_buf(chain.len > 0 ? chain.data : (const uint8_t *)"", (int)chain.len);
    BIO *out = BIO_new(BIO_s_mem());
    check_allocated(in != NULL && out != NULL);
    ERR_clear_error();
    bool written = true;
    while (count < COUNT_OF(certificates) &&
           (certificates[count] = PEM_read_bio_X509(in, NULL, NULL, NO_PASSWORD)) != NULL) {
        written = PEM_write_bio_X509(out, certificates[count++]) == 1 && written;
    }
    bool is_whole = count == COUNT_OF(certificates) ||
                    ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    const char *fault = validate_chain(key, host, certificates, is_whole ? count : 0);
    if (append_bio(out, written && fault == NULL, to) != ERR_OK && fault == NULL) {
        fault = "is too large";
    }
    if (fault == NULL) {
        *ret_validity =
            (struct acme_validity){asn1_time_to_unix_ms(X509_get0_notBefore(certificates[0])),
                                   asn1_time_to_unix_ms(X509_get0_notAfter(certificates[0]))};
    }
    while (count > 0) {
        X509_free(certificates[--count]);
    }
    (void)BIO_free(in);
    ERR_clear_error();
    return fault == NULL ? ERR_OK
                         : err_note_set(note, ERR_BAD_INPUT, "the issued certificate %s", fault);
}
