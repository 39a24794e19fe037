/* Access control data: tokens, policies and roles. They are replicated, so permissions are the same
 * on every node.
 *
 * The state machine (machine.h) applies this module's commands. Permission checks use the compiled
 * form (access_table.h), never these rows. Apply itself checks no permissions: a request that is
 * denied never becomes a log entry.
 *
 * The model is Consul's: a token has policies, directly and through roles. An auth method defines
 * which identity provider is trusted at login, and its binding rules define what the resulting
 * token is granted. This module treats both as named texts; removing a method also removes its
 * binding rules and tokens.
 *
 * Secrets are never stored here. A token is identified by the hash of its secret, which the
 * proposer computes.
 *
 * Rows of TABLE_ACCESS:
 *   's'                       -> the state: see access_apply.c
 *   kind u8 | id              -> version u8 = 1 | create u64 | modify u64 | the object's fields
 *   'h' | hash of the secret  -> id of the token */
#ifndef ACCESS_ACCESS_H
#define ACCESS_ACCESS_H

#include "apply/apply.h"

/* Command kinds. */
enum {
    ACCESS_CMD_BEGIN = 0x0b01,
    ACCESS_CMD_SET = 0x0b02,
    ACCESS_CMD_PUT = 0x0b03,
    ACCESS_CMD_REMOVE = 0x0b04,
    ACCESS_CMD_LOGIN = 0x0b05
};

enum {
    ACCESS_ID_BYTES = 16,
    ACCESS_HASH_BYTES = 32,
    /* Limit (bytes): The name of an ACL policy, role, identity or auth method. */
    ACCESS_NAME_MAX = 256,
    /* Limit (bytes): The description of an ACL token, policy or role. */
    ACCESS_TEXT_MAX = 1024,
    /* Limit (bytes): The rules of an ACL policy, or the settings of an auth method. */
    ACCESS_RULES_MAX = 512 * 1024,
    /* Limit (count): The policies, roles and identities of one ACL token or role. */
    ACCESS_GRANTS_MAX = 1024,
    /* Limit (count): The data centers that one ACL token, policy or role names. */
    ACCESS_DATACENTERS_MAX = 256,
    /* Limit (bytes): The name of a data center in an ACL token, policy or role. */
    ACCESS_DATACENTER_MAX = 64,
    ACCESS_GRANTS_BYTES_MAX = ACCESS_GRANTS_MAX * (ACCESS_NAME_MAX + 3) +
                              ACCESS_DATACENTERS_MAX * (ACCESS_DATACENTER_MAX + 2),
    /* Limit (count): The ACL tokens of a cluster. */
    ACCESS_TOKENS_MAX = 16384,
    /* Limit (count): The ACL policies of a cluster. */
    ACCESS_POLICIES_MAX = 8192,
    /* Limit (count): The ACL roles of a cluster. */
    ACCESS_ROLES_MAX = 8192,
    /* Limit (count): The ACL auth methods of a cluster. */
    ACCESS_METHODS_MAX = 256,
    /* Limit (count): The ACL binding rules of a cluster. */
    ACCESS_BINDINGS_MAX = 1024,
    /* The lower limits of commands below LEVEL_FOURTH. */
    ACCESS_RELEASED_RULES_MAX = 32 * 1024,
    ACCESS_RELEASED_GRANTS_MAX = 64,
    ACCESS_RELEASED_NAMED_MAX = 1024, /* policies, and roles */
    /* Logins are rejected once there are this many tokens of any kind. The remaining capacity is
     * reserved for callers with permission to write tokens. */
    ACCESS_LOGINS_UP_TO = 12288
};

#define ACCESS_LOGINS_FULL "there are too many tokens for a login: log out, or set a MaxTokenTTL"

enum access_object_kind {
    ACCESS_TOKEN = 't',
    ACCESS_POLICY = 'p',
    ACCESS_ROLE = 'r',
    ACCESS_METHOD = 'm',
    ACCESS_BINDING = 'b'
};

struct access_id {
    uint8_t bytes[ACCESS_ID_BYTES];
};

/* Ids of the two built-in objects, the same as in Consul: the policy that allows everything, and
 * the token used for requests without a token. */
extern const struct access_id ACCESS_MANAGEMENT;
extern const struct access_id ACCESS_ANONYMOUS;
#define ACCESS_MANAGEMENT_NAME "global-management"

bool access_id_eq(const struct access_id *a, const struct access_id *b);

/* The kinds of grant that a token or role can hold. The meaning of a grant's `text` depends on the
 * kind. */
enum access_grant_kind {
    ACCESS_GRANT_POLICY = 1,         /* `text` is the policy's id */
    ACCESS_GRANT_ROLE = 2,           /* `text` is the role's id */
    ACCESS_GRANT_SERVICE = 3,        /* service identity; `text` is the service's name */
    ACCESS_GRANT_NODE = 4,           /* node identity, for agents; `text` is the machine's name */
    ACCESS_GRANT_POLICY_BY_NAME = 5, /* `text` is the policy's name; used in commands only */
    ACCESS_GRANT_ROLE_BY_NAME = 6,
    /* `text` is template number u8 | name to fill in; see access_template.h */
    ACCESS_GRANT_TEMPLATE = 7,
    /* `text` is a data center. A run of these grants restricts the preceding identity or template
     * to the listed data centers. A policy can be restricted in the same way, and has no other
     * grants. */
    ACCESS_GRANT_ONLY_IN = 8
};

struct access_grant {
    enum access_grant_kind kind;
    struct bytes text;
};

/* Appends `grant` to an encoded list of grants. Errors: ERR_TOO_LARGE, ERR_FULL (buffer). */
ERR_CHECKED enum err access_grant_add(struct buf *grants, const struct access_grant *grant);
/* Removes and returns the first grant of an encoded list. Returns false if the list is empty or
 * malformed. */
bool access_grant_next(struct bytes *grants, struct access_grant *ret_grant);

/* If the list's first grant is ACCESS_GRANT_ONLY_IN, removes it, stores its data center in
 * *ret_datacenter and returns true. */
bool access_next_datacenter_restriction(struct bytes *grants, struct bytes *ret_datacenter);
/* True if the list does not start with ACCESS_GRANT_ONLY_IN grants, or if one of those leading
 * grants names `datacenter`. */
bool access_applies_in_datacenter(struct bytes grants, const char *datacenter);

/* A token, policy, role, auth method or binding rule. Slices are borrowed. */
struct access_object {
    enum access_object_kind kind;
    struct access_id id;
    /* for a binding rule, or a token created by a login: the auth method's name */
    struct bytes name;
    struct bytes description;
    /* a policy's rules (access_rules.h), or the JSON of an auth method or binding rule */
    struct bytes rules;
    struct bytes grants;               /* encoded list of grants, for a token, role or policy */
    uint8_t secret[ACCESS_HASH_BYTES]; /* hash of the secret; tokens only */
    bool local; /* tokens only: Consul's flag for a token that is local to one data center */
    clk_ms created_ms;
    clk_ms expires_ms; /* tokens only; 0 if the token never expires */
    uint64_t create_index;
    uint64_t modify_index;
};

/* True if `name` is a valid name for a policy, role or auth method. */
bool access_name_ok(struct bytes name);
/* Validates the object. Returns a sentence that says why it cannot be stored, or NULL if it is
 * valid. */
const char *access_validate(const struct access_object *object);

/* ---- commands -------------------------------------------------------------------------------- */

enum access_put_mode {
    ACCESS_CREATE = 1, /* rejected if the object exists */
    /* rejected if the object does not exist; a token keeps its secret, times and auth method */
    ACCESS_UPDATE = 2,
    ACCESS_AGAIN = 3, /* stores the object exactly as given; used by restores */
    /* an update that is rejected with ERR_CONFLICT unless the stored object has the given object's
     * `modify_index`; requires LEVEL_FIFTH */
    ACCESS_UPDATE_CAS = 4
};

/* Encodes the body of ACCESS_CMD_PUT; the object's indices are not stored. It can be rejected
 * with ERR_BAD_INPUT, ERR_EXISTS, ERR_NOT_FOUND (also if a referenced policy, role or auth method
 * is missing), ERR_FULL (too many objects) or ERR_DENIED (ACCESS_MANAGEMENT cannot be changed).
 * PUT, LOGIN and BEGIN reply with the stored row; see access_decode_object_from_reply. */
ERR_CHECKED enum err access_put_encode(enum access_put_mode mode,
                                       const struct access_object *object, struct buf *to);
/* Adapts an encoded PUT or LOGIN to the cluster's feature level. From LEVEL_FOURTH on, the command
 * gets the current limits. Below it, returns ERR_TOO_LARGE with a note if the object needs them.
 * Returns ERR_UNSUPPORTED with a note for ACCESS_UPDATE_CAS below LEVEL_FIFTH. */
ERR_CHECKED enum err access_fit_command_to_feature_level(struct buf *body, uint32_t level,
                                                         struct err_note *note);
/* Returns how many objects of this kind a cluster at this feature level can have. */
uint32_t access_max_objects_of_kind(enum access_object_kind kind, uint32_t level);
/* Encodes a login, which creates a token as ACCESS_CREATE does. The command succeeds only if the
 * auth method still has the modify index `method_index` (else ERR_CONFLICT) and there are fewer
 * than ACCESS_LOGINS_UP_TO tokens. `token` must be valid according to access_validate. */
ERR_CHECKED enum err access_login_encode(const struct access_object *token, uint64_t method_index,
                                         struct buf *to);
/* Encodes a command that removes an object. Removing an auth method also removes its binding rules
 * and tokens; one change is reported for each kind. The command can be rejected with ERR_NOT_FOUND,
 * or with ERR_DENIED for ACCESS_MANAGEMENT and ACCESS_ANONYMOUS. */
ERR_CHECKED enum err access_remove_encode(enum access_object_kind kind, const struct access_id *id,
                                          struct buf *to);

/* The cluster-wide state of access control. `on` is true if callers must authenticate. */
struct access_state {
    bool on;
    bool allow;     /* true to allow what no rule covers (Consul's default_policy) */
    uint64_t since; /* log index at which access control was enabled */
    /* proof number of the last ACCESS_CMD_BEGIN that had one; the next must be higher */
    uint64_t proof;
    uint32_t tokens; /* this and the following fields count rows */
    uint32_t policies;
    uint32_t roles;
};

/* Encodes the bootstrap command, which enables access control and creates the first token, with all
 * permissions. If access control is already enabled, the command is rejected with ERR_DENIED unless
 * `proof` is higher than the last proof number. A `proof` of 0 means that the caller gave no
 * proof. */
ERR_CHECKED enum err access_begin_encode(const struct access_object *token, bool allow,
                                         uint64_t proof, struct buf *to);
/* Encodes a command that stores `state`, except for the counts. It is used to change `allow`, and
 * by a restore to set the other fields too. */
ERR_CHECKED enum err access_set_state_encode(const struct access_state *state, struct buf *to);

/* Encodes the command that recreates a backup's row during a restore. `named` counts the backup's
 * policies and roles so far, and starts with zeros. Sets *ret_kind to 0 if no
 * command is needed because the row is derived from another row. Errors: ERR_CORRUPT, ERR_FULL
 * (buffer). */
ERR_CHECKED enum err access_restore_row_encode(struct bytes key, struct bytes row,
                                               uint32_t named[2], struct buf *to,
                                               uint16_t *ret_kind);
/* Reports whether a restore must keep the current access control rows. This is the case if access
 * control is enabled now but disabled in the backup, so that restoring an old backup does not open
 * the cluster. */
ERR_CHECKED enum err access_outlives_restore(struct table_txn *txn, bool *ret_stays);

ERR_CHECKED enum err access_apply(struct apply *a, uint16_t kind, struct bytes body);

/* ---- reading --------------------------------------------------------------------------------- */

ERR_CHECKED enum err access_state_get(struct table_txn *txn, struct access_state *ret_state);
/* Decodes a row of TABLE_ACCESS, in the form that BEGIN and PUT also reply with. Error:
 * ERR_CORRUPT. */
ERR_CHECKED enum err access_row_decode(struct bytes key, struct bytes row,
                                       struct access_object *ret_object);
/* Decodes the reply of a BEGIN or PUT command, which is the key followed by the row. */
ERR_CHECKED enum err access_decode_object_from_reply(struct bytes reply,
                                                     struct access_object *ret_object);
/* Reads an object by id, or returns ERR_NOT_FOUND. Slices are borrowed from the transaction. */
ERR_CHECKED enum err access_get(struct table_txn *txn, enum access_object_kind kind,
                                const struct access_id *id, struct access_object *ret_object);
/* Finds a policy, role or auth method by name, ignoring case. */
ERR_CHECKED enum err access_find_by_name(struct table_txn *txn, enum access_object_kind kind,
                                         struct bytes name, struct access_object *ret_object);
typedef enum err access_visit_fn(void *context, const struct access_object *object);
/* Calls `visit` for each object of this kind, in order of id. The scan is incremental if the
 * transaction has a table_mark for TABLE_ACCESS. */
ERR_CHECKED enum err access_each(struct table_txn *txn, enum access_object_kind kind,
                                 access_visit_fn *visit, void *context);

#endif
