/* Loads public keys and verifies the signatures of JSON Web Tokens, using OpenSSL. */
#include "jwt/jwt_priv.h"

#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

enum {
    RSA_BITS_MIN = 2048, /* minimum required by RFC 7518 section 3.3 */
    RSA_BITS_MAX = 8192,
    NUMBER_BYTES_MAX = RSA_BITS_MAX / 8 + 1,
    CURVE_NAME_MAX = 32
};

struct signature_algorithm {
    const char *name;
    const char *type; /* OpenSSL's name for the key type */
    const char *digest;
    const char *curve;
    size_t half_bytes; /* size of each half (R and S) of an ECDSA signature */
    int padding;
};

/* clang-format off */
static const struct signature_algorithm algorithms[] = {
    {"RS256", "RSA",     "SHA256", NULL,         0,  RSA_PKCS1_PADDING},
    {"RS384", "RSA",     "SHA384", NULL,         0,  RSA_PKCS1_PADDING},
    {"RS512", "RSA",     "SHA512", NULL,         0,  RSA_PKCS1_PADDING},
    {"PS256", "RSA",     "SHA256", NULL,         0,  RSA_PKCS1_PSS_PADDING},
    {"PS384", "RSA",     "SHA384", NULL,         0,  RSA_PKCS1_PSS_PADDING},
    {"PS512", "RSA",     "SHA512", NULL,         0,  RSA_PKCS1_PSS_PADDING},
    {"ES256", "EC",      "SHA256", "prime256v1", 32, 0},
    {"ES384", "EC",      "SHA384", "secp384r1",  48, 0},
    {"ES512", "EC",      "SHA512", "secp521r1",  66, 0},
    {"EdDSA", "ED25519", NULL,     NULL,         0,  0},
};
/* clang-format on */

#define ALGORITHMS_END (algorithms + COUNT_OF(algorithms))

static const struct signature_algorithm *find_algorithm(struct bytes name)
{
    for (const struct signature_algorithm *one = algorithms; one < ALGORITHMS_END; one++) {
        if (bytes_eq_str(name, one->name)) {
            return one;
        }
    }
    return NULL;
}

bool jwt_supports_algorithm(struct bytes name)
{
    return find_algorithm(name) != NULL;
}

/* True if the key's type, curve and size suit the algorithm, as RFC 8725 section 3.1 requires. */
static bool key_fits_algorithm(const EVP_PKEY *key, const struct signature_algorithm *algorithm)
{
    char curve[CURVE_NAME_MAX] = "";
    if (key == NULL || EVP_PKEY_is_a(key, algorithm->type) != 1) {
        return false;
    }
    if (algorithm->curve != NULL) {
        return EVP_PKEY_get_group_name(key, curve, sizeof(curve), NULL) == 1 &&
               strcmp(curve, algorithm->curve) == 0;
    }
    int bits = EVP_PKEY_get_bits(key);
    return algorithm->padding == 0 || (bits >= RSA_BITS_MIN && bits <= RSA_BITS_MAX);
}

/* ---- keys in PEM ----------------------------------------------------------------------------- */

/* Returns the public key in the first PEM block, or NULL if that block holds none. With
 * `certified_only`, the block must be a certificate. */
static EVP_PKEY *parse_pem_public_key(struct bytes pem, bool certified_only)
{
    BIO *text = pem.len > 0 ? BIO_new_mem_buf(pem.data, (int)pem.len) : NULL;
    char *name = NULL;
    char *header = NULL;
    unsigned char *der = NULL;
    long len = 0;
    EVP_PKEY *key = NULL;
    if (text != NULL && PEM_read_bio(text, &name, &header, &der, &len) == 1) {
        const unsigned char *at = der;
        if (strcmp(name, PEM_STRING_X509) == 0) {
            X509 *certificate = d2i_X509(NULL, &at, len);
            key = certificate != NULL ? X509_get_pubkey(certificate) : NULL;
            X509_free(certificate);
        } else if (!certified_only) {
            key = d2i_PUBKEY(NULL, &at, len);
        }
    }
    OPENSSL_free(name);
    OPENSSL_free(header);
    OPENSSL_free(der);
    (void)BIO_free(text);
    ERR_clear_error();
    return key;
}

bool jwt_is_supported_key(struct bytes pem)
{
    EVP_PKEY *key = parse_pem_public_key(pem, false);
    bool serves = false;
    for (const struct signature_algorithm *one = algorithms; one < ALGORITHMS_END; one++) {
        serves = serves || key_fits_algorithm(key, one);
    }
    EVP_PKEY_free(key);
    ERR_clear_error();
    return serves;
}

bool jwt_is_pem_certificate(struct bytes pem)
{
    EVP_PKEY *key = parse_pem_public_key(pem, true);
    bool is_one = key != NULL;
    EVP_PKEY_free(key);
    return is_one;
}

/* ---- JSON Web Keys --------------------------------------------------------------------------- */

static EVP_PKEY *build_public_key(const char *type, OSSL_PARAM *parameters)
{
    EVP_PKEY *key = NULL;
    EVP_PKEY_CTX *maker = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    if (maker != NULL && parameters != NULL && EVP_PKEY_fromdata_init(maker) == 1) {
        (void)EVP_PKEY_fromdata(maker, &key, EVP_PKEY_PUBLIC_KEY, parameters);
    }
    EVP_PKEY_CTX_free(maker);
    return key;
}

static BIGNUM *decode_jwk_bignum(const json_t *jwk, const char *name)
{
    struct buf raw;
    buf_init(&raw, NUMBER_BYTES_MAX);
    bool ok = jwt_base64url_decode(json_member_text(jwk, name), &raw) && raw.len > 0;
    BIGNUM *number = ok ? BN_bin2bn(raw.data, (int)raw.len, NULL) : NULL;
    buf_done(&raw);
    return number;
}

static EVP_PKEY *parse_rsa_jwk(const json_t *jwk)
{
    BIGNUM *modulus = decode_jwk_bignum(jwk, "n");
    BIGNUM *exponent = decode_jwk_bignum(jwk, "e");
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    /* An exponent of 1 would let anyone forge signatures, and a very large exponent makes
     * verification too slow. */
    bool ok = modulus != NULL && exponent != NULL && builder != NULL &&
              BN_num_bits(exponent) >= 2 && BN_num_bits(exponent) <= 64 &&
              OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_N, modulus) == 1 &&
              OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_RSA_E, exponent) == 1;
    OSSL_PARAM *parameters = ok ? OSSL_PARAM_BLD_to_param(builder) : NULL;
    EVP_PKEY *key = build_public_key("RSA", parameters);
    OSSL_PARAM_free(parameters);
    OSSL_PARAM_BLD_free(builder);
    BN_free(modulus);
    BN_free(exponent);
    return key;
}

/* Builds an EC or Ed25519 public key from a JSON Web Key; returns NULL if it is invalid. OpenSSL
 * accepts the JWK curve names, and rejects a point that is not on the curve. */
static EVP_PKEY *parse_curve_jwk(const json_t *jwk, bool is_edwards)
{
    char curve[CURVE_NAME_MAX];
    struct buf point;
    EVP_PKEY *key = NULL;
    buf_init(&point, NUMBER_BYTES_MAX);
    bool ok = bytes_to_cstr(json_member_text(jwk, "crv"), curve, sizeof(curve)) == ERR_OK &&
              (is_edwards || buf_append(&point, BYTES_LITERAL("\x04")) == ERR_OK) &&
              jwt_base64url_decode(json_member_text(jwk, "x"), &point);
    if (ok && is_edwards && strcmp(curve, "Ed25519") == 0) {
        key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, point.data, point.len);
    } else if (ok && !is_edwards && jwt_base64url_decode(json_member_text(jwk, "y"), &point)) {
        OSSL_PARAM parameters[] = {
            OSSL_PARAM_construct_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME, curve, 0),
            OSSL_PARAM_construct_octet_string(OSSL_PKEY_PARAM_PUB_KEY, point.data, point.len),
            OSSL_PARAM_construct_end()};
        key = build_public_key("EC", parameters);
    }
    buf_done(&point);
    return key;
}

static EVP_PKEY *parse_jwk(const json_t *jwk)
{
    struct bytes type = json_member_text(jwk, "kty");
    bool is_edwards = bytes_eq_str(type, "OKP");
    return bytes_eq_str(type, "RSA")                ? parse_rsa_jwk(jwk)
           : is_edwards || bytes_eq_str(type, "EC") ? parse_curve_jwk(jwk, is_edwards)
                                                    : NULL;
}

/* True if the key's "use", "alg" and "kid" parameters allow verifying this token with it (RFC 7517
 * section 4). */
static bool jwk_matches_token(const json_t *jwk, const struct jwt *jwt)
{
    struct bytes use = json_member_text(jwk, "use");
    struct bytes algorithm = json_member_text(jwk, "alg");
    struct bytes id = json_member_text(jwt->header, "kid");
    return (use.len == 0 || bytes_eq_str(use, "sig")) &&
           (algorithm.len == 0 || bytes_eq(algorithm, json_member_text(jwt->header, "alg"))) &&
           (id.len == 0 || bytes_eq(id, json_member_text(jwk, "kid")));
}

/* ---- signatures ------------------------------------------------------------------------------ */

/* Returns a context that is ready to verify with the key, or NULL if the key is invalid or does not
 * suit the algorithm. */
static EVP_MD_CTX *new_verifier(const json_t *given, const struct signature_algorithm *algorithm)
{
    EVP_PKEY *key =
        json_is_string(given) ? parse_pem_public_key(json_in_text(given), false) : parse_jwk(given);
    EVP_MD_CTX *verifier = key_fits_algorithm(key, algorithm) ? EVP_MD_CTX_new() : NULL;
    EVP_PKEY_CTX *options = NULL;
    if (verifier != NULL && (EVP_DigestVerifyInit_ex(verifier, &options, algorithm->digest, NULL,
                                                     NULL, key, NULL) != 1 ||
                             (algorithm->padding != 0 &&
                              EVP_PKEY_CTX_set_rsa_padding(options, algorithm->padding) != 1))) {
        EVP_MD_CTX_free(verifier);
        verifier = NULL;
    }
    EVP_PKEY_free(key);
    return verifier;
}

static void clear_loaded_key(struct jwt_loaded_key *loaded)
{
    json_decref(loaded->given);
    EVP_MD_CTX_free(loaded->verifier);
    *loaded = (struct jwt_loaded_key){.given = NULL};
}

/* Like new_verifier, but the cache owns the result. */
static const EVP_MD_CTX *find_or_load_verifier(struct jwt_key_cache *cache, json_t *given,
                                               const struct signature_algorithm *algorithm)
{
    for (size_t i = 0; i < COUNT_OF(cache->keys); i++) {
        if (cache->keys[i].given == given && cache->keys[i].algorithm == algorithm) {
            return cache->keys[i].verifier;
        }
    }
    EVP_MD_CTX *verifier = new_verifier(given, algorithm);
    if (verifier != NULL) {
        struct jwt_loaded_key *oldest = &cache->keys[cache->loads++ % COUNT_OF(cache->keys)];
        clear_loaded_key(oldest);
        *oldest = (struct jwt_loaded_key){json_incref(given), algorithm, verifier};
    }
    return verifier;
}

void jwt_key_cache_clear(struct jwt_key_cache *cache)
{
    for (size_t i = 0; i < COUNT_OF(cache->keys); i++) {
        clear_loaded_key(&cache->keys[i]);
    }
}

static bool verify_signature(const EVP_MD_CTX *verifier, struct bytes text, struct bytes signature)
{
    EVP_MD_CTX *copy = EVP_MD_CTX_new();
    bool ok = copy != NULL && signature.len > 0 && EVP_MD_CTX_copy_ex(copy, verifier) == 1;
    if (ok) {
        EVP_MD_CTX_set_flags(copy, EVP_MD_CTX_FLAG_FINALISE); /* saves OpenSSL another copy */
        ok = EVP_DigestVerify(copy, signature.data, signature.len, text.data, text.len) == 1;
    }
    EVP_MD_CTX_free(copy);
    return ok;
}

/* Verifies an ECDSA signature. The token has R and S concatenated (RFC 7518 section 3.4), so they
 * are first converted to the DER form that OpenSSL needs. */
static bool verify_ecdsa_signature(const EVP_MD_CTX *verifier,
                                   const struct signature_algorithm *algorithm,
                                   const struct jwt *jwt)
{
    size_t half = algorithm->half_bytes;
    if (jwt->signature.len != 2 * half) {
        return false;
    }
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(jwt->signature.data, (int)half, NULL);
    BIGNUM *s = BN_bin2bn(jwt->signature.data + half, (int)half, NULL);
    unsigned char *der = NULL;
    int len = 0;
    if (pair != NULL && ECDSA_SIG_set0(pair, r, s) == 1) {
        len = i2d_ECDSA_SIG(pair, &der);
    } else {
        BN_free(r);
        BN_free(s);
    }
    bool ok = len > 0 && verify_signature(verifier, jwt->signed_text, bytes_of(der, (size_t)len));
    OPENSSL_free(der);
    ECDSA_SIG_free(pair);
    return ok;
}

bool jwt_verify_signature(const struct jwt *jwt, const json_t *keys, struct jwt_key_cache *cache,
                          uint32_t *tried)
{
    const struct signature_algorithm *algorithm =
        find_algorithm(json_member_text(jwt->header, "alg"));
    uint32_t count = 0;
    bool is_signed = false;
    for (size_t i = 0;
         algorithm != NULL && !is_signed && count < JWT_KEYS_MAX && i < json_array_size(keys);
         i++) {
        json_t *given = json_array_get(keys, i);
        if (!json_is_string(given) && !jwk_matches_token(given, jwt)) {
            continue;
        }
        const EVP_MD_CTX *verifier = find_or_load_verifier(cache, given, algorithm);
        count++;
        is_signed = verifier != NULL &&
                    (algorithm->curve != NULL ? verify_ecdsa_signature(verifier, algorithm, jwt)
                                              : verify_signature(verifier, jwt->signed_text,
                                                                 buf_bytes(&jwt->signature)));
    }
    ERR_clear_error();
    *tried += count;
    return is_signed;
}
