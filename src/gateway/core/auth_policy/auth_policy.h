/* Authentication policies: how the gateway verifies the client of a route (ADR 0077).
 *
 * The gateway's file defines each policy once, under a name. The policies are stored in the row of
 * the defaults (policy.h), and routes refer to them by name. A row never contains a key or a
 * password: only a hash, or a reference to a stored secret. */
#ifndef AUTH_POLICY_AUTH_POLICY_H
#define AUTH_POLICY_AUTH_POLICY_H

#include "shape/shape.h"

enum {
    AUTH_POLICIES_MAX = 64,
    AUTH_HEADERS_MAX = 16,      /* headers that one policy sets */
    AUTH_CREDENTIALS_MAX = 256, /* API keys or users of one policy */
    AUTH_SUBJECT_MAX = 256,     /* bytes of a subject */
    AUTH_HMAC_KEY_MIN = 32,     /* RFC 7518 section 3.2, for HS256 */
    AUTH_BCRYPT_LEN = 60
};

#define AUTH_SECRET BYTES_LITERAL("secret:")
#define AUTH_SHA256 BYTES_LITERAL("sha256:")

/* The headers in which the gateway tells a service who the client is. */
#define AUTH_SUBJECT_HEADER             "X-Auth-Subject"
#define AUTH_CERTIFICATE_HEADER         "Client-Cert"
#define AUTH_CERTIFICATE_SUBJECT_HEADER "X-Client-Subject"

enum auth_kind {
    AUTH_NONE, /* the policy has only an allow list */
    AUTH_JWT,
    AUTH_KEY,
    AUTH_BASIC,
    AUTH_FORWARD
};

struct auth_jwt {
    bool given;
    struct bytes issuer;
    struct bytes jwks;        /* URL of the key set; if empty, OIDC discovery finds it */
    struct bytes secret;      /* reference to the HMAC key; excludes a key set */
    struct bytes authorities; /* CA certificates (PEM) for the issuer; empty for the system's */
    struct shape_list audience;
    struct shape_list scopes;  /* a token needs all of them */
    struct shape_list headers; /* header names, each with the name of a claim */
    struct bytes subject;      /* the claim that names the subject */
    clk_ns leeway;             /* tolerated clock skew */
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
    struct shape_list allow; /* networks; empty allows every address */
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
const struct shape_list *auth_policy_headers(const struct auth_policy *policy);
/* True if the policy verifies tokens with a secret that is unreadable or too short. */
bool auth_policy_lacks_secret(const struct auth_policy *policy);
/* True if `text` is a bcrypt hash with a cost of 4 to 14. */
bool auth_is_bcrypt(struct bytes text);

#endif
