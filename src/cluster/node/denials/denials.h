/* Records the requests that ACLs deny, or would deny under the default policy deny (ADR 0150).
 *
 * A record stands for one client, protocol and kind of permission, and holds the latest such
 * request. A deployed service has one record for each entry that its `needs` lack. Records exist
 * only in this node's memory. Any thread may call these functions. A request that repeats a record
 * within a second takes no lock. */
#ifndef DENIALS_DENIALS_H
#define DENIALS_DENIALS_H

#include "access/access_needs.h"
#include "access/access_table.h"
#include "net/net.h"

#include <pthread.h>

enum {
    /* Limit (count): The denied requests that a node remembers. A further one replaces the oldest,
     * and `access init` then says that its list is incomplete. */
    DENIALS_MAX = 1024,
    /* Limit (count): The missing `needs` that a node remembers for one service. A further one
     * replaces the oldest. */
    DENIALS_PER_SERVICE_MAX = 16,
    /* Limit (seconds): The time for which a node remembers a denied request, unless its connection
     * stays open. */
    DENIAL_KEPT_S = 25 * 3600,
    DENIAL_TEXT_MAX = 256, /* with the terminating zero; longer names and paths are cut */
    DENIAL_REMEDY_MAX = 1024
};

struct denied_request {
    const struct access_holder *who;
    /* An empty name that is no prefix means any name of the resource. */
    struct access_rule wanted;
    bool is_enforced;     /* the request was rejected, or its result was filtered */
    const char *protocol; /* a static string */
    struct net_addr peer;
    struct bytes agent; /* how the client describes itself; may be empty */
    struct bytes verb;  /* with `target`, describes the request; neither may contain a secret */
    struct bytes target;
    /* For a lasting connection, a field of it that starts as 0; otherwise NULL. The connection's
     * first record is then kept until denials_release. */
    uint64_t *hold;
};

struct denial {
    uint64_t serial;
    clk_ns last;
    uint32_t connections; /* that are still open */
    bool is_enforced;
    const char *protocol;
    struct access_id token;
    enum access_resource resource;
    enum access_level level;
    bool is_prefix;
    char name[DENIAL_TEXT_MAX];
    char operation[DENIAL_TEXT_MAX];
    char agent[DENIAL_TEXT_MAX / 2];
    char address[NET_IP_TEXT_MAX];
    /* These fields are empty unless the client is a deployed service. */
    char service[DENIAL_TEXT_MAX / 2];
    char need[ACCESS_NEED_MAX + 1]; /* also empty if no entry grants the permission */
    uint32_t stream_count;          /* the "queue:" entries that its `needs` had */
};

/* All fields are private. Initialize `lock`, and zero the others. */
struct denials {
    pthread_mutex_t lock;
    _Atomic uint64_t recent[DENIALS_MAX]; /* keys, each mixed with the second of its last use */
    _Atomic clk_ns overflow_until;
    _Atomic uint64_t next_addition; /* counts the uses of the lock; each second has a range */
    uint64_t last_serial;
    size_t count;
    uint64_t keys[DENIALS_MAX];
    struct denial at[DENIALS_MAX];
};

/* Returns the records of this process's node. */
struct denials *denials_of_process(void);

/* True if `who` has the permission, which has the form of denied_request.wanted. */
bool denial_is_granted(const struct access_holder *who, const struct access_rule *wanted);
/* Writes a suffix for an error message, which names the entry of `needs` that `who` lacks. It is
 * empty unless `who` is a deployed service and such an entry exists. `who` may be NULL. */
void denial_format_hint(const struct access_holder *who, const struct access_rule *wanted,
                        char dest[DENIAL_REMEDY_MAX]);

void denials_add(struct denials *denials, const struct denied_request *request, clk_ns now);
/* Notes that the connection with this `hold` has closed. */
void denials_release(struct denials *denials, uint64_t hold, clk_ns now);
/* Calls `visit` for each record, with the lock held. If it returns false, the record is deleted.
 * Returns false if records that would still be kept were dropped for lack of space or time. */
bool denials_visit(struct denials *denials, clk_ns now,
                   bool (*visit)(void *context, const struct denial *denial), void *context);

/* Returns the missing permission, whose name is borrowed from `denial`. */
struct access_rule denial_permission(const struct denial *denial);
/* Writes a sentence that says how to give the client the permission. */
void denial_remedy(const struct denial *denial, char dest[DENIAL_REMEDY_MAX]);
/* True if an isolated service has looked up a name that no deployed service had at that time. */
bool denial_is_external(const struct denial *denial);
/* True if a service that now has these needs no longer lacks the permission. */
bool denial_is_resolved_by(const struct denial *denial, struct bytes needs);

#endif
