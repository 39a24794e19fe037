/* Verifies a bearer JWT, and turns its claims into an identity.
 *
 * A policy has either a shared secret or a key set, and that alone decides whether HMAC is allowed.
 *
 * Sources: RFC 7519, RFC 7518 section 3.2, RFC 8725, RFC 9068 section 4. */
#include "auth/auth_priv.h"
#include "json_in/json_member.h"
#include "jwt/jwt.h"
#include "text/text.h"

#include <openssl/core_names.h>
#include <openssl/evp.h>

/* The end of the year 9999. Later expiry dates are treated like this one. */
#define LATEST_MS 253402300800000.0

/* ---- signatures ------------------------------------------------------------------------------ */

static EVP_MAC_CTX *new_hmac(const char *digest)
{
    const OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, (char *)(uintptr_t)digest, 0),
        OSSL_PARAM_construct_end()};
    EVP_MAC *method = EVP_MAC_fetch(NULL, OSSL_MAC_NAME_HMAC, NULL);
    EVP_MAC_CTX *hmac = method != NULL ? EVP_MAC_CTX_new(method) : NULL;
    EVP_MAC_free(method);
    if (hmac != NULL && EVP_MAC_CTX_set_params(hmac, parameters) != 1) {
        EVP_MAC_CTX_free(hmac);
        return NULL;
    }
    return hmac;
}

/* Returns the thread's context for the algorithm `name`, or NULL. OpenSSL needs longer to create a
 * context than to compute a token's HMAC. */
static EVP_MAC_CTX *find_hmac(struct gw_auth_thread_state *auth, struct bytes name)
{
    static const char *const names[GW_AUTH_HMACS] = {"HS256", "HS384", "HS512"};
    static const char *const digests[GW_AUTH_HMACS] = {"SHA256", "SHA384", "SHA512"};
    for (size_t i = 0; i < GW_AUTH_HMACS; i++) {
        if (bytes_eq_str(name, names[i])) {
            auth->hmacs[i] = auth->hmacs[i] != NULL ? auth->hmacs[i] : new_hmac(digests[i]);
            return auth->hmacs[i];
        }
    }
    return NULL;
}

static bool has_valid_hmac(struct gw_auth_thread_state *auth, const struct jwt *jwt,
                           struct bytes key)
{
    CHECK(key.data != NULL); /* without a key, OpenSSL would use that of the previous token */
    EVP_MAC_CTX *hmac = find_hmac(auth, json_member_text(jwt->header, "alg"));
    uint8_t mac[EVP_MAX_MD_SIZE];
    size_t len = 0;
    return hmac != NULL && EVP_MAC_init(hmac, key.data, key.len, NULL) == 1 &&
           EVP_MAC_update(hmac, jwt->signed_text.data, jwt->signed_text.len) == 1 &&
           EVP_MAC_final(hmac, mac, &len, sizeof(mac)) == 1 &&
           gw_auth_constant_time_eq(bytes_of(mac, len), buf_bytes(&jwt->signature));
}

void gw_token_verifiers_free(struct gw_auth_thread_state *auth)
{
    jwt_key_cache_clear(&auth->public_keys);
    for (size_t i = 0; i < GW_AUTH_HMACS; i++) {
        EVP_MAC_CTX_free(auth->hmacs[i]);
    }
}

/* Returns false if the request was rejected or waits for keys. */
static bool check_signature(const struct gw_auth_request *request, const struct jwt *jwt,
                            const struct auth_issuer *issuer)
{
    const struct auth_policy *policy = request->policy;
    struct gw_auth_thread_state *auth = request->ex->edge->auth;
    const char *fault = "the token's signature is wrong";
    uint32_t tried = 0;
    if (policy->jwt.secret.len > 0) {
        if (has_valid_hmac(auth, jwt, policy->hmac_key)) {
            return true;
        }
    } else if (!jwt_supports_algorithm(json_member_text(jwt->header, "alg"))) {
        fault = "the token's algorithm (alg) is not a supported public-key signature";
    } else if (jwt_verify_signature(jwt, gw_issuer_keys(request, issuer), &auth->public_keys,
                                    &tried)) {
        return true;
    } else if (tried == 0) {
        gw_issuer_on_unknown_key(request, issuer);
        return false;
    } else if (tried == JWT_KEYS_MAX) {
        _Static_assert(JWT_KEYS_MAX == 16, "the message has the number");
        fault = "none of the first 16 keys verifies the token, and no more are tried: the issuer "
                "must name the key (kid)";
    }
    gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_INVALID, fault);
    return false;
}

/* ---- claims ---------------------------------------------------------------------------------- */

/* True if `claim`, a string or a list of strings, is or contains `wanted`. */
static bool claim_contains(const json_t *claim, struct bytes wanted)
{
    JSON_IN_FOREACH (item, claim) {
        if (bytes_eq(json_in_text(item), wanted)) {
            return true;
        }
    }
    return bytes_eq(json_in_text(claim), wanted);
}

/* The claim is not verified yet: it only selects the keys that must have signed the token. */
static const struct auth_issuer *find_token_issuer(const struct jwt *jwt,
                                                   const struct auth_jwt *rules)
{
    const struct bytes name = json_member_text(jwt->claims, "iss");
    for (uint32_t i = 0; i < rules->accepted_count; i++) {
        if (rules->accepted[i].name.len == 0 || bytes_eq(rules->accepted[i].name, name)) {
            return &rules->accepted[i];
        }
    }
    return NULL;
}

/* RFC 7519 section 4.1.3: a token with an audience is only for a recipient that it names. A token
 * without one, such as an access token of Amazon Cognito, is for the client that requested it. */
static bool has_audience(const json_t *claims, const struct shape_list *accepted)
{
    const json_t *claim = json_object_get(claims, "aud");
    const json_t *recipient = claim != NULL ? claim : json_object_get(claims, "client_id");
    for (uint32_t i = 0; i < accepted->count; i++) {
        if (claim_contains(recipient, accepted->at[i].name)) {
            return true;
        }
    }
    return accepted->count == 0 && claim == NULL;
}

/* Scopes are a list, or a string in which spaces separate them. */
static bool has_scope(const json_t *claim, struct bytes wanted)
{
    for (struct bytes rest = json_in_text(claim); rest.len > 0;) {
        size_t end = bytes_find(rest, ' ');
        if (bytes_eq(bytes_of(rest.data, end), wanted)) {
            return true;
        }
        rest = bytes_from(rest, end < rest.len ? end + 1 : end);
    }
    return claim_contains(claim, wanted);
}

static bool has_scopes(const json_t *claims, const struct shape_list *wanted)
{
    for (uint32_t i = 0; i < wanted->count; i++) {
        if (!has_scope(json_object_get(claims, "scope"), wanted->at[i].name) &&
            !has_scope(json_object_get(claims, "scp"), wanted->at[i].name)) {
            return false;
        }
    }
    return true;
}

/* Returns the date in the claim `name` in milliseconds, or 0 if it is not a positive number. */
static clk_ms claim_time_ms(const json_t *claims, const char *name)
{
    const double ms = json_number_value(json_object_get(claims, name)) * 1000;
    return ms > 0 ? (clk_ms)(ms < LATEST_MS ? ms : LATEST_MS) : 0;
}

/* Returns why the claims are invalid, apart from their expiry and scopes, or NULL. */
static const char *validate_claims(const json_t *claims, const struct auth_jwt *rules,
                                   const struct auth_issuer *issuer, clk_ms now_ms)
{
    const json_t *begins = json_object_get(claims, "nbf");
    if (!has_audience(claims, &issuer->audience)) {
        return json_object_get(claims, "aud") != NULL ? "the token is for another audience (aud)"
                                                      : "the token has no audience (aud), and its "
                                                        "client_id is not the policy's audience";
    }
    if (!json_is_number(json_object_get(claims, "exp"))) {
        return "the token has no expiry time (exp)";
    }
    return (begins != NULL && !json_is_number(begins)) ||
                   claim_time_ms(claims, "nbf") > now_ms + rules->leeway / CLK_MS(1)
               ? "the token is not valid yet (nbf)"
               : NULL;
}

/* Writes the header line for a claim. Claims may contain line breaks, so every value other than a
 * plain string is written as JSON. */
static void write_claim_header(struct writer *w, struct bytes header, const json_t *claim)
{
    write_raw(w, header);
    write_raw(w, BYTES_LITERAL(": "));
    const size_t begin = w->to->len;
    if (json_is_string(claim) && gw_auth_is_header_value(json_in_text(claim))) {
        write_raw(w, json_in_text(claim));
    } else if (w->err == ERR_OK) {
        w->err = json_in_write(claim, w->to);
    }
    if (w->err == ERR_OK && !gw_auth_is_header_value(bytes_from(buf_bytes(w->to), begin))) {
        w->err = ERR_BAD_INPUT;
    }
    write_raw(w, HTTP1_CRLF);
}

static struct gw_identity *
identity_from_claims(const struct jwt *jwt, const struct auth_policy *policy, struct err_note *note)
{
    const struct shape_list *headers = &policy->jwt.headers;
    const json_t *named = jwt_claim(jwt, policy->jwt.subject);
    struct bytes subject = json_in_text(named);
    char digits[TEXT_U64_MAX];
    struct buf lines;
    buf_init(&lines, GW_IDENTITY_MAX);
    struct writer w = writer_of(&lines);
    if (json_is_integer(named) && json_integer_value(named) >= 0) {
        subject = text_u64((uint64_t)json_integer_value(named), digits);
    }
    for (uint32_t i = 0; i < headers->count; i++) {
        const json_t *claim = jwt_claim(jwt, headers->at[i].text);
        if (claim != NULL && !json_is_null(claim)) {
            write_claim_header(&w, headers->at[i].name, claim);
        }
    }
    struct gw_identity *identity = gw_auth_new_identity(policy, subject, &w, note);
    buf_done(&lines);
    return identity;
}

static struct gw_identity *identity_from_valid_claims(const struct gw_auth_request *request,
                                                      const struct jwt *jwt,
                                                      const struct auth_issuer *issuer)
{
    const struct auth_jwt *rules = &request->policy->jwt;
    const clk_ms now_ms = loop_wall_ms(request->ex->edge->loop);
    const clk_ms until_ms = claim_time_ms(jwt->claims, "exp") + rules->leeway / CLK_MS(1);
    const char *fault = validate_claims(jwt->claims, rules, issuer, now_ms);
    struct err_note note = {{0}};
    struct gw_identity *identity = NULL;
    if (fault != NULL) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_INVALID, fault);
    } else if (now_ms >= until_ms) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_EXPIRED, NULL);
    } else if (!has_scopes(jwt->claims, &rules->scopes)) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_SCOPE_MISSING, NULL);
    } else if ((identity = identity_from_claims(jwt, request->policy, &note)) == NULL) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_INVALID, note.text);
    } else {
        gw_auth_cache_add(request, identity, until_ms);
    }
    return identity;
}

struct gw_identity *gw_token_verify(const struct gw_auth_request *request)
{
    if (auth_policy_secret_missing(request->policy)) {
        gw_auth_reject_unless_optional(
            request, GATEWAY_REASON_AUTH_MISCONFIGURED,
            "the policy's secret is missing, unreadable or shorter than 32 bytes; "
            "store it with \"flotilla secret set\"");
        return NULL;
    }
    struct jwt jwt;
    struct err_note note = {{0}};
    struct gw_identity *identity = NULL;
    const struct auth_issuer *issuer = NULL;
    if (jwt_parse(request->credential, &jwt, &note) != ERR_OK) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_MALFORMED, note.text);
    } else if ((issuer = find_token_issuer(&jwt, &request->policy->jwt)) == NULL) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_TOKEN_INVALID,
                                       "the token is from another issuer (iss)");
    } else if (check_signature(request, &jwt, issuer)) {
        identity = identity_from_valid_claims(request, &jwt, issuer);
    }
    jwt_done(&jwt);
    return identity;
}
