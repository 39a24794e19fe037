/* Settings of the NATS frontend: addresses, limits, and the users from a nats-server configuration
 * file.
 *
 * These are plain values, filled in by the config and nats_conf modules. */
#ifndef NATS_NATS_SETTINGS_H
#define NATS_NATS_SETTINGS_H

#include "mem/mem.h"
#include "net/net.h"

/* The nats-server version reported to clients, which use it to decide which features to request. */
#define NATS_VERSION "2.10.29"

struct nats_limits {
    uint64_t payload_max; /* most bytes of a message's headers and data */
    uint64_t line_max;    /* most bytes of a control line */
    uint64_t pending_max; /* most bytes of pending output for one client */
    uint64_t memory_max;  /* bytes of all clients' buffers together */
    uint64_t clients_max;
    uint64_t subscriptions_max; /* per client; 0 for no limit */
    uint64_t ping_ms;           /* idle time before the server sends a PING */
    uint64_t pings_max;         /* most unanswered PINGs */
    uint64_t write_ms;     /* time within which a client with pending output must read some of it */
    uint64_t hello_ms;     /* timeout for CONNECT, where required; doubled with TLS */
    uint64_t lame_duck_ms; /* period over which nats_drain disconnects the clients */
};

extern const struct nats_limits NATS_LIMITS_DEFAULT;
/* The supported range of each limit. In addition, pending_max must be at least payload_max. */
extern const struct nats_limits NATS_LIMITS_MIN;
extern const struct nats_limits NATS_LIMITS_MAX;

enum nats_tls_mode {
    NATS_TLS_OFF,
    NATS_TLS_REQUIRED, /* the TLS handshake follows INFO */
    NATS_TLS_OPTIONAL,
    NATS_TLS_FIRST /* the TLS handshake comes first, and INFO is encrypted */
};

/* A permission rule, such as "orders.>". The form "orders.> workers" applies only to members of
 * matching queue groups. */
struct nats_permission_rule {
    struct bytes filter;
    struct bytes queue;
    const struct nats_permission_rule *next;
};

struct nats_permissions {
    bool is_listed; /* if true, only subjects in `allow` are allowed; otherwise all are */
    const struct nats_permission_rule *allow;
    const struct nats_permission_rule *deny;
};

/* A user, identified by name and password, by a token, or by a public key. */
struct nats_user {
    struct bytes name;   /* if empty, `secret` is a token */
    struct bytes secret; /* plain text or a bcrypt hash */
    bool is_key;         /* the name is an nkey, and there is no secret */
    bool is_system;      /* belongs to the system account */
    struct nats_permissions publish;
    struct nats_permissions subscribe;
    uint64_t replies_max; /* replies allowed per received request, regardless of `publish` */
    uint64_t reply_ttl_ms;
    const struct nats_user *next;
};

struct nats_users {
    const struct nats_user *first;
    /* user for clients without credentials; if NULL, they are rejected */
    const struct nats_user *default_user;
    bool has_application_users; /* some user is outside the system account */
    bool by_certificate;        /* a name in the client's certificate selects the user */
    struct arena arena;         /* owns the memory of all fields above */
};

/* Frees the users. Accepts NULL. */
void nats_users_free(struct nats_users *users);
/* True if `text` is a public user nkey with a valid checksum. */
bool nats_is_user_nkey(struct bytes text);

/* A source of users that only this node knows, in addition to the cluster's tokens. */
struct nats_users_loader {
    /* Loads the users, at startup and for nats_reload_users. The caller owns `*ret_users`, which is
     * NULL if there are no users. */
    enum err (*read)(struct nats_users_loader *source, struct nats_users **ret_users,
                     struct err_note *note);
};

struct nats_cfg {
    struct net_addr addr;    /* client port; length 0 disables the NATS frontend */
    struct net_addr monitor; /* monitoring port; length 0 disables it */
    bool monitor_tls;
    struct net_addr websocket; /* WebSocket port; length 0 disables it */
    bool websocket_tls;
    /* nats_open_deferred_listeners opens the client ports, instead of nats_start */
    bool listens_late;
    /* Origins whose pages may open a WebSocket, in the format of --nats-websocket-origins. NULL
     * allows only pages from this machine. Borrowed. */
    const char *origins;
    enum nats_tls_mode tls;
    bool verifies;      /* clients must present certificates */
    const char *name;   /* server name shown to clients; NULL for the node's name. Borrowed. */
    const char *domain; /* makes $JS.DOMAIN.API an alias of $JS.API; NULL for none. Borrowed. */
    /* name of the one account, for monitoring; NULL for "$G". Borrowed. */
    const char *account;
    const char *system_account; /* its name; NULL for "$SYS". Borrowed. */
    bool no_jetstream;          /* clients cannot use JetStream */
    uint64_t file_store_max;    /* most bytes in all file streams together; 0 for no limit */
    uint64_t memory_store_max;  /* the same for memory streams */
    struct nats_limits limits;
    struct nats_users_loader *users; /* NULL if there are no local users. Borrowed. */
};

#endif
