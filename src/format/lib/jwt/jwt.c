/* Parses JSON Web Tokens and validates their claims. */
#include "jwt/jwt.h"

#include "jwt/jwt_priv.h"
#include "text/text.h"

enum {
    CLAIMS_DEPTH_MAX = 16,
    CLAIM_NAME_MAX = 1024
};

/* ---- reading --------------------------------------------------------------------------------- */

bool jwt_base64url_decode(struct bytes text, struct buf *to)
{
    /* Only the characters that differ from base64. "!" is not a digit there. */
    static const uint8_t standard_digits[256] = {
        ['-'] = '+', ['_'] = '/', ['+'] = '!', ['/'] = '!', ['='] = '!'};
    struct buf plain;
    buf_init(&plain, text.len + 4);
    bool ok = buf_append(&plain, text) == ERR_OK &&
              buf_append(&plain, bytes_of("===", (4 - text.len % 4) % 4)) == ERR_OK;
    for (size_t i = 0; ok && i < text.len; i++) {
        const uint8_t standard = standard_digits[text.data[i]];
        plain.data[i] = standard != 0 ? standard : text.data[i];
    }
    ok = ok && text_base64_decode(buf_bytes(&plain), to) == ERR_OK;
    buf_done(&plain);
    return ok;
}

static bool decode_json_part(struct bytes coded, json_t **ret_object)
{
    struct err_note unused;
    struct buf text;
    buf_init(&text, JWT_TEXT_MAX);
    bool ok = jwt_base64url_decode(coded, &text) && text.len > 0 &&
              json_in_parse(buf_bytes(&text), CLAIMS_DEPTH_MAX, ret_object, &unused) == ERR_OK;
    buf_done(&text);
    return ok && json_is_object(*ret_object);
}

enum err jwt_parse(struct bytes text, struct jwt *jwt, struct err_note *note)
{
    *jwt = (struct jwt){.header = NULL};
    buf_init(&jwt->signature, JWT_TEXT_MAX);
    if (text.len > JWT_TEXT_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the token is longer than %d bytes", JWT_TEXT_MAX);
    }
    size_t first = bytes_find(text, '.');
    size_t second =
        first < text.len ? first + 1 + bytes_find(bytes_from(text, first + 1), '.') : first;
    if (second >= text.len) {
        return err_note_set(note, ERR_BAD_INPUT, "compact JWS format must have three parts");
    }
    jwt->signed_text = bytes_of(text.data, second);
    if (!decode_json_part(bytes_of(text.data, first), &jwt->header) ||
        !decode_json_part(bytes_from(jwt->signed_text, first + 1), &jwt->claims) ||
        !jwt_base64url_decode(bytes_from(text, second + 1), &jwt->signature)) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "the token's parts must be two JSON objects and a signature in base64url");
    }
    /* RFC 7515 section 4.1.11 requires critical extensions to be understood, and this module
     * supports none. */
    return json_object_get(jwt->header, "crit") != NULL
               ? err_note_set(note, ERR_BAD_INPUT,
                              "the token has unsupported critical extensions (crit)")
               : ERR_OK;
}

void jwt_done(struct jwt *jwt)
{
    json_decref(jwt->header);
    json_decref(jwt->claims);
    buf_done(&jwt->signature);
}

/* ---- claims ---------------------------------------------------------------------------------- */

static const json_t *json_pointer_step(const json_t *value, struct bytes step)
{
    char name[CLAIM_NAME_MAX];
    size_t len = 0;
    uint64_t index = 0;
    if (json_is_array(value)) {
        return text_parse_u64(step, &index) == ERR_OK ? json_array_get(value, index) : NULL;
    }
    if (step.len > sizeof(name)) {
        return NULL;
    }
    for (size_t i = 0; i < step.len; i++) {
        bool escapes = step.data[i] == '~' && i + 1 < step.len;
        i += escapes ? 1 : 0;
        name[len++] = (char)(!escapes ? step.data[i] : step.data[i] == '1' ? '/' : '~');
    }
    return json_object_getn(value, name, len);
}

const json_t *jwt_claim(const struct jwt *jwt, struct bytes name)
{
    const json_t *value = jwt->claims;
    if (!bytes_has_prefix(name, BYTES_LITERAL("/"))) {
        return json_object_getn(value, (const char *)name.data, name.len);
    }
    while (name.len > 0 && value != NULL) {
        name = bytes_from(name, 1);
        size_t end = bytes_find(name, '/');
        value = json_pointer_step(value, bytes_of(name.data, end));
        name = bytes_from(name, end);
    }
    return value;
}

static bool array_contains_string(const json_t *value, const json_t *list)
{
    for (size_t i = 0; json_is_string(value) && i < json_array_size(list); i++) {
        if (json_equal(value, json_array_get(list, i))) {
            return true;
        }
    }
    return false;
}

/* Validates the "aud" claim, which is a string or a list (RFC 7519 section 4.1.3). Returns an error
 * message, or NULL if the claim is acceptable. */
static const char *audience_error(const json_t *named, const struct jwt_requirements *requirements)
{
    if (json_array_size(requirements->audiences) == 0) {
        bool names_none = named == NULL || json_is_null(named) ||
                          (json_is_array(named) && json_array_size(named) == 0);
        return names_none || requirements->any_audience
                   ? NULL
                   : "audience claim found in JWT but no audiences are bound";
    }
    bool fits = array_contains_string(named, requirements->audiences);
    for (size_t i = 0; i < json_array_size(named); i++) {
        fits = fits || array_contains_string(json_array_get(named, i), requirements->audiences);
    }
    return fits ? NULL : "aud claim does not match any bound audience";
}

static const char *time_claims_error(const json_t *claims,
                                     const struct jwt_requirements *requirements, clk_ms now_ms)
{
    const json_t *issued = json_object_get(claims, "iat");
    const json_t *begins = json_object_get(claims, "nbf");
    const json_t *ends = json_object_get(claims, "exp");
    if ((issued != NULL && !json_is_number(issued)) ||
        (begins != NULL && !json_is_number(begins)) || (ends != NULL && !json_is_number(ends))) {
        return "a time claim is not a number";
    }
    if (issued == NULL && begins == NULL && ends == NULL) {
        return "no issue time, notbefore, or expiration time encoded in token";
    }
    double issued_ms = json_number_value(issued) * 1000;
    double begins_ms = json_number_value(begins) * 1000;
    double from_ms = begins_ms > issued_ms ? begins_ms : issued_ms;
    double until_ms = ends != NULL ? json_number_value(ends) * 1000
                                   : from_ms + (double)requirements->default_lifetime_ms;
    if (issued == NULL && begins == NULL) {
        from_ms = until_ms - (double)requirements->lead_ms;
    }
    if ((double)now_ms + (double)requirements->skew_ms < from_ms) {
        return "token not valid yet (nbf)";
    }
    return (double)now_ms - (double)requirements->skew_ms > until_ms ? "token is expired (exp)"
                                                                     : NULL;
}

enum err jwt_validate_claims(const struct jwt *jwt, const struct jwt_requirements *requirements,
                             clk_ms now_ms, struct err_note *note)
{
    const char *fault = time_claims_error(jwt->claims, requirements, now_ms);
    if (json_array_size(requirements->algorithms) > 0 &&
        !array_contains_string(json_object_get(jwt->header, "alg"), requirements->algorithms)) {
        fault = "unsupported signing algorithm (alg)";
    } else if (requirements->issuer.len > 0 &&
               !bytes_eq(json_member_text(jwt->claims, "iss"), requirements->issuer)) {
        fault = "invalid issuer claim (iss)";
    } else if (fault == NULL) {
        fault = audience_error(json_object_get(jwt->claims, "aud"), requirements);
    }
    return fault == NULL ? ERR_OK : err_note_set(note, ERR_DENIED, "%s", fault);
}
