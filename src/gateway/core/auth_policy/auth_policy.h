/* Authentication policies: how the gateway verifies the client of a route (ADR 0077).
 *
 * The gateway's file defines each policy once, under a name. The policies are stored in the row of
 * the defaults (policy.h), and routes refer to them by name. A row never contains a key or a
 * password: only a hash, or a reference to a stored secret. */
#ifndef AUTH_POLICY_AUTH_POLICY_H
#define AUTH_POLICY_AUTH_POLICY_H

#include "map/ip_set.h"
#include "shape/shape.h"

enum {
    /* Limit (count): Authentication policies. */
    AUTH_POLICIES_MAX = 1024,
    /* Limit (count): Headers that one authentication policy sets. */
    AUTH_HEADERS_MAX = 64,
    /* Limit (count): API keys or users of one authentication policy. */
    AUTH_CREDENTIALS_MAX = 8192,
    /* Limit (count): Token issuers of one authentication policy. */
    AUTH_ISSUERS_MAX = 256,
    /* Limit (count): Values in `audience` or `scopes` of an authentication policy. */
    AUTH_VALUES_MAX = 1024,
    /* Limit (bytes): The CA certificates in one `ca_pem` of an authentication policy. */
    AUTH_AUTHORITIES_MAX = 256 * 1024,
    /* Limit (bytes): A URL, a path or the name of a claim in an authentication policy. */
    AUTH_TEXT_MAX = 1024,
    /* Limit (bytes): The name of a user, an API key, a header or a cookie in an authentication
     * policy. */
    AUTH_NAME_MAX = 128,
    /* Limit (bytes): The subject of an authenticated client. */
    AUTH_SUBJECT_MAX = 4096,
    AUTH_HMAC_KEY_MIN = 32, /* RFC 7518 section 3.2, for HS256 */
    AUTH_BCRYPT_LEN = 60
};

#define AUTH_SECRET BYTES_LITERAL("secret:")
#define AUTH_SHA256 BYTES_LITERAL("sha256:")

/* The headers in which the gateway tells a service who the client is. */
#define AUTH_SUBJECT_HEADER             "X-Auth-Subject"
#define AUTH_CERTIFICATE_HEADER         "Client-Cert"
#define AUTH_CERTIFICATE_SUBJECT_HEADER "X-Client-Subject"

enum auth_kind {
    AUTH_NONE, /* the policy has only address lists */
    AUTH_JWT,
    AUTH_KEY,
    AUTH_BASIC,
    AUTH_FORWARD,
    AUTH_CERTIFICATE
};

enum auth_ip_and_credential_mode {
    AUTH_SATISFY_ALL, /* a client needs both an allowed address and credentials */
    AUTH_SATISFY_ANY
};

/* A source of tokens. Settings that the issuer does not have itself are those of its policy. */
struct auth_issuer {
    struct bytes name; /* the value of "iss"; empty accepts any, for a policy with a secret */
    struct bytes jwks;
    struct bytes authorities;
    struct shape_list audience;
};

struct auth_jwt {
    bool given;
    struct bytes issuer;
    struct shape_list issuers; /* instead of `issuer`: names, each with the row of its settings */
    struct bytes jwks;         /* URL of the key set; if empty, OIDC discovery finds it */
    struct bytes secret;       /* reference to the HMAC key; excludes a key set */
    struct bytes authorities;  /* CA certificates (PEM) for the issuer; empty for the system's */
    struct shape_list audience;
    struct shape_list scopes;  /* a token needs all of them */
    struct shape_list headers; /* header names, each with the name of a claim */
    struct bytes subject;      /* the claim that names the subject */
    clk_ns leeway;             /* tolerated clock skew */
    struct bytes cookie; /* the cookie that has the token if Authorization has none; may be empty */
    /* All issuers, from `issuer` or `issuers`. There is at least one. */
    const struct auth_issuer *accepted;
    uint32_t accepted_count;
};

struct auth_certificate {
    bool given;
    struct bytes authorities; /* PEM */
};

/* API keys or passwords. */
struct auth_credentials {
    bool given;
    struct bytes header;    /* API keys only: the request header that has the key */
    struct shape_list list; /* subjects, each with a hash or a reference to a secret */
};

struct auth_forward {
    bool given;
    struct bytes service;
    struct bytes path;
    struct shape_list headers; /* response headers that are copied to the request */
    struct bytes subject;      /* the response header that names the subject */
    clk_ns timeout;
};

/* A decoded policy. Slices and lists are borrowed from the row and the arena. */
struct auth_policy {
    struct bytes name;
    enum auth_kind kind;
    struct auth_jwt jwt;
    struct auth_credentials key;
    struct auth_credentials basic;
    struct auth_forward forward;
    struct auth_certificate certificate;
    struct shape_list allow; /* networks; empty allows every address */
    struct shape_list deny;
    struct ip_set allowed; /* `allow`, compiled */
    struct ip_set denied;  /* `deny`, compiled */
    uint8_t satisfy;       /* enum auth_ip_and_credential_mode */
    /* The members below are set by auth_set.h. */
    struct bytes hmac_key; /* the value of `jwt.secret`; empty if it cannot be read */
    uint64_t digest;       /* changes with the settings and with the values of the secrets */
};

extern const struct shape AUTH_POLICY_SHAPE;

/* Decodes and fully validates a row of AUTH_POLICY_SHAPE. Returns ERR_BAD_INPUT with a static
 * message in `*ret_reason`, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err auth_policy_load(struct bytes fields, struct arena *arena,
                                      struct auth_policy *ret_policy, const char **ret_reason);
/* Returns the key that selects the kind in files, or "allow" for AUTH_NONE. */
const char *auth_kind_name(enum auth_kind kind);
/* Returns the headers that the policy sets, besides the subject's. */
const struct shape_list *auth_policy_identity_headers(const struct auth_policy *policy);
/* True if the policy verifies tokens with a secret that is unreadable or too short. */
bool auth_policy_secret_missing(const struct auth_policy *policy);
/* True if the gateway itself reads or writes the header `name`, so that a policy cannot set it. */
bool auth_header_is_gateway_managed(struct bytes name);
/* True if `text` is a bcrypt hash with a cost of 4 to 14. */
bool auth_is_bcrypt(struct bytes text);

#endif
