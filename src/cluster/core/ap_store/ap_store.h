/* The AP store: records that every node may write, with or without a quorum, and that
 * converge on all nodes soon after a partition heals.
 *
 * The code is pure: each call passes the time, and struct ap_host_callbacks sends messages and
 * reports changes. The gossip controller runs it on a node, and tests/sim/ap_store on a virtual
 * network.
 *
 * It is a delta-state CRDT (Almeida, Shoker, Baquero: "Delta State Replicated Data Types", 2018).
 * Each write has a unique id, its dot {owner, incarnation, counter}. A node's version vector says
 * which dots the node has seen. If the vector covers a dot that no record has, that write was
 * replaced and is never accepted again.
 *
 * A record is written by a client, or by a node that maintains it on its own initiative. Of
 * two records with the same key, the record with the greater (stamp, seen, term, dot) wins:
 *
 *   event                                   stamp   seen    term
 *   a client writes or removes              now     0       0
 *   a node knows the record is alive        same    now     0       "confirmed"
 *   a node takes over, amends, retires      same    same    + 1
 *
 * So a client's write overrides everything that nodes did in the meantime, and the side of a
 * partition that gets an instance's heartbeats overrides the side where its lease expired
 * ("lapsed"). "now" is in milliseconds: the most advanced wall clock that this node has seen, plus
 * the time since then, and always above the key's previous value.
 *
 * Rules:
 *   1. A record's owner is the node that wrote it last. Only the owner monitors its lease.
 *   2. A renewal is not a write: it is forwarded to the owner. If the owner is unreachable, or
 *      the record is not confirmed (term > 0), the node that received the renewal confirms the
 *      record and becomes its owner.
 *   3. When a member becomes unreachable, each owner confirms its confirmed records again.
 *   4. A record of a dead owner, or of an earlier incarnation, is taken over with a new full
 *      lease: by the same node if it is alive, else by the next live member after it. A starting
 *      node takes nothing over until it has caught up with the members that it can reach.
 *   5. If a node received a renewal less than one lease ago and learns that another node let the
 *      record lapse, it confirms the received record for the rest of that lease. If a node has
 *      retired a record and learns that another node still keeps it as lapsed, it retires the
 *      record again if `due` says so.
 *   6. A member is dead when this node has received nothing from it for AP_SILENCE and all
 *      reachable members report the same. So at least two nodes agree, unless this node is
 *      isolated.
 *   7. A removal is remembered until every member has had it for longer than a save takes, or
 *      until space runs out. Per-owner digests detect nodes that still hold a record whose
 *      removal was forgotten. Confirming such a record or taking it over does not resurrect it
 *      elsewhere: the record still names its origin (the write that set its value), which the
 *      other nodes have seen but no longer hold. By then an origin beyond a gap in the vector
 *      also counts as seen, whether its writer has restarted or has left.
 *   8. While a node's process is paused, its lease timers and failure detection do not advance.
 *      Leases and the verdict that a member is dead also follow the suspicion clock (suspicion.h).
 *   9. If many leases are about to expire together, or several members have just become
 *      unreachable, an expiring lease is extended once, by one to two lease periods and at most
 *      30 s.
 *  10. Slow nodes keep losing contact and falling behind, and repairing that would keep them slow.
 *      While its suspicion clock lags, a node therefore pulls from one member at a time, sends no
 *      heartbeats between rounds, and starts an audit or rule 3 at most once per AP_SILENCE of
 *      that clock.
 *  11. The host can keep an expired lease running for up to AP_HOLD_MAX while the fault is probably
 *      not the client's: if the node that received the last renewal is lost, or if most leases of
 *      that length are about to expire. A client may wait for minutes on a lost node before it
 *      tries another. TCP retransmits at doubling intervals, so a node that has returned counts as
 *      lost for as long again as it was away. */
#ifndef AP_STORE_AP_STORE_H
#define AP_STORE_AP_STORE_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "map/map.h"

enum {
    AP_NODE_MAX = 255,
    AP_KEY_MAX = 4096, /* nodes that do not support feature level 4 decode at most 2048 */
    AP_VALUE_MAX = 2 * 1024 * 1024,
    AP_MESSAGE_MAX = 3 * 1024 * 1024,
    AP_RECORDS_MAX = 500000,          /* this and AP_BYTES_MAX are the defaults for struct ap_cfg */
    AP_BYTES_MAX = 256 * 1024 * 1024, /* total size of keys and values */
    /* Incarnations that a version vector tracks per owner, not counting those that it covers
     * completely. */
    AP_INCARNATIONS = 8
};

#define AP_ROUND      CLK_MS(250) /* interval between heartbeats to each member */
#define AP_SILENCE    CLK_S(2)
#define AP_HOLD_MAX   CLK_S(600)
#define SOFT_FOR_EVER UINT64_MAX

struct ap_store;

struct ap_clock_readings {
    clk_ns ns;
    clk_ms wall;
    clk_ns lag; /* how far the suspicion clock is behind `ns` */
};

struct ap_write_id {
    uint32_t owner;
    uint64_t incarnation;
    uint64_t counter;
};

/* One record of the AP store. It is borrowed until the next call that changes the store. */
struct soft_record {
    struct bytes key;
    struct bytes value; /* empty for a removed record, unless the record has lapsed */
    struct ap_write_id dot;
    struct ap_write_id origin; /* id of the write that set the value (rule 7 in ap_store.h) */
    uint64_t stamp;
    uint64_t seen;
    uint32_t term;
    uint64_t lease_ms; /* 0 if the record has no lease */
    /* The lease has expired. Together with `gone`: a node, not a client, removed the record. */
    bool lapsed;
    bool gone;
};

/* The key, value and lease of a write. */
struct ap_write_request {
    struct bytes key;
    struct bytes value;
    uint64_t lease_ms;
};

/* Why the AP store offers to postpone the expiry of a lease. */
struct ap_postponement {
    enum ap_postponement_cause {
        AP_MASS_FAILURE,    /* rule 9 */
        AP_LOST_NODE,       /* rule 11: `node` received the last renewal */
        AP_SILENT_MAJORITY, /* rule 11: `lease_count` leases are about to expire */
    } cause;

    uint32_t node;
    uint32_t lease_count;
};

/* Callbacks from the AP store to its host. They must not change the store. */
struct ap_host_callbacks {
    void *self;
    /* Sends a message to node `to`. Messages to one node arrive in order, but some may be lost.
     * Returns false if the message cannot be accepted now. */
    bool (*send)(void *self, uint32_t to, struct bytes message);
    /* Called when a key changes visibly: its value, `lapsed` or `gone`. `was` is NULL if the key
     * did not exist or had been removed. */
    void (*changed)(void *self, const struct soft_record *is, const struct soft_record *was);
    /* Decides what happens to an expired record. Called when the lease of a record owned by this
     * node ends, or when the grace period that this callback granted ends. Also called for a record
     * that is retired here but only lapsed on another node, to decide whether the grace period
     * there should end. Returns 0 to retire (remove) the record; otherwise the milliseconds for
     * which it stays as lapsed, or SOFT_FOR_EVER. */
    uint64_t (*due)(void *self, const struct soft_record *record);
    /* Returns whether to postpone the record's expiry. For rule 11 it is called again every second.
     * If NULL, no expiry is postponed. */
    bool (*may_postpone)(void *self, const struct soft_record *record,
                         const struct ap_postponement *reason);
};

struct ap_cfg {
    uint32_t node;
    struct hash_seed seed; /* must be random */
    uint32_t records_max;  /* 0 selects the default, here and in `bytes_max` */
    uint64_t bytes_max;
};

/* Creates an AP store. Its incarnation number is derived from the wall clock, and is raised above
 * any incarnation of this node that the store later loads or receives. The store accepts local
 * writes up to the configured limits, and records from other nodes up to twice the limits. Removals
 * have a separate limit. */
struct ap_store *ap_store_new(const struct ap_cfg *cfg, const struct ap_host_callbacks *env,
                              struct ap_clock_readings now);
/* Accepts NULL. */
void ap_store_free(struct ap_store *store);

/* ---- records --------------------------------------------------------------------------------- */

/* Returns the record for `key`, or NULL if the key does not exist or was removed. */
const struct soft_record *ap_store_get(const struct ap_store *store, struct bytes key);
/* Iterates over the records in order of arrival, skipping removed records. Returns the first record
 * after *cursor (start with 0), or NULL at the end. The store may change between calls. */
const struct soft_record *ap_store_next_record(struct ap_store *store, uint64_t *cursor);
/* Returns the cursor position after all records that have arrived so far. */
uint64_t ap_store_end_cursor(const struct ap_store *store);

/* Writes a record on behalf of a client. Errors: ERR_TOO_LARGE, ERR_FULL. */
ERR_CHECKED enum err ap_store_put(struct ap_store *store, struct ap_clock_readings now,
                                  const struct ap_write_request *write);
/* Removes a key on behalf of a client, even if this node does not know the key. Error:
 * ERR_TOO_LARGE. */
ERR_CHECKED enum err ap_store_remove(struct ap_store *store, struct ap_clock_readings now,
                                     struct bytes key);
/* Writes a record on the node's own initiative, so that any newer client write overrides it. The
 * record is no longer lapsed and starts a full lease. An unknown key gets stamp 0. Errors:
 * ERR_TOO_LARGE, ERR_FULL. */
ERR_CHECKED enum err ap_store_put_keeping_stamp(struct ap_store *store,
                                                struct ap_clock_readings now,
                                                const struct ap_write_request *write);
/* Removes a record on the node's own initiative; does nothing if the key does not exist. A recent
 * renewal on another node can undo the removal (rule 5) only if the record had lapsed. */
void ap_store_remove_keeping_stamp(struct ap_store *store, struct ap_clock_readings now,
                                   struct bytes key);
/* Renews a record: restarts its lease, if it has one, and clears `lapsed`. Error: ERR_NOT_FOUND. */
ERR_CHECKED enum err ap_store_renew_lease(struct ap_store *store, struct ap_clock_readings now,
                                          struct bytes key);

/* ---- members --------------------------------------------------------------------------------- */

enum ap_reachability {
    AP_UNKNOWN,   /* not a member, or this node has only just started */
    AP_REACHABLE, /* reachable from this node; also this node itself */
    AP_SILENT,    /* unreachable from here, but another node reaches it or this node is slow */
    AP_DEAD
};

/* Sets the list of cluster members. This node is always a member, even if it is not listed. */
void ap_store_set_members(struct ap_store *store, struct ap_clock_readings now,
                          const uint32_t *nodes, size_t count);
/* Lets this node send short heartbeats to the members that are in the same state. Call it only when
 * all members understand them (feature level 3). Every node accepts them without this call. */
void ap_store_allow_short_heartbeats(struct ap_store *store);
/* Returns the reachability of `node` as of the last ap_store_run_due_work. */
enum ap_reachability ap_store_reachability(const struct ap_store *store, uint32_t node);
/* Records this node's position in a sequence that all members go through, such as a log. A mark
 * that is not higher than the previous mark is ignored. */
void ap_store_set_own_log_position(struct ap_store *store, uint64_t mark);
/* Returns another member whose records, as of the time when that member reached `mark`, may not all
 * have arrived here. Returns 0 if there is no such member. */
uint32_t ap_store_find_lagging_member(const struct ap_store *store, uint64_t mark);
/* Sets the busy flag. While it is set, records from other nodes are ignored; they are pulled
 * afterwards. */
void ap_store_set_backpressure(struct ap_store *store, bool is_busy);
/* Processes a message from node `from`. Messages from non-members are ignored. Returns
 * ERR_BAD_INPUT if the message is malformed. */
ERR_CHECKED enum err ap_store_receive(struct ap_store *store, struct ap_clock_readings now,
                                      uint32_t from, struct bytes message);
/* Sends buffered messages and runs the work that is due. Call it after each batch of other calls to
 * the store. Returns the time at which it must be called next. */
clk_ns ap_store_run_due_work(struct ap_store *store, struct ap_clock_readings now);

/* ---- saving and loading ---------------------------------------------------------------------- */

/* True if there are changes that ap_store_save_piece has not written yet. Sets `*ret_rewrite` if
 * records were dropped without a removal marker, which can only be saved by rewriting the file from
 * the start. */
bool ap_store_is_unsaved(const struct ap_store *store, bool *ret_rewrite);
/* Restarts saving, so that the next ap_store_save_piece begins with the first record. */
void ap_store_restart_save(struct ap_store *store);
/* Appends one piece of the file to `to`, with the changes since the previous piece. The buffer must
 * have space for AP_MESSAGE_MAX bytes, the maximum size of a piece. Returns true if everything
 * has now been saved. The store may change between calls. */
bool ap_store_save_piece(struct ap_store *store, struct buf *to);
/* Loads one saved piece. Load the pieces in order, before anything is written or received.
 * `after_gap` means that an earlier piece is missing. Error: ERR_BAD_INPUT. */
ERR_CHECKED enum err ap_store_load_piece(struct ap_store *store, struct ap_clock_readings now,
                                         struct bytes piece, bool after_gap);

/* ---- inspection ------------------------------------------------------------------------------ */

/* Returns the id (dot) of this node's last write. Its counter is 0 before the first write. */
struct ap_write_id ap_store_last_local_write_id(const struct ap_store *store);
/* True if this node has received the write `dot` and all earlier writes of the same owner and
 * incarnation. */
bool ap_store_has_write(const struct ap_store *store, struct ap_write_id dot);

struct ap_store_stats {
    uint64_t records; /* records that are not removed */
    uint64_t bytes;
    uint64_t removals; /* removals that are still remembered */
    uint64_t removal_bytes;
    uint64_t leases; /* leases that this node monitors */
    uint64_t digest; /* digest of the records; equal on nodes with equal contents */
    /* The following counters are totals since the start. */
    uint64_t writes;
    uint64_t renewals;
    uint64_t lapses;
    uint64_t take_overs;
    uint64_t pulls;
    uint64_t audits;
    uint64_t dropped; /* records dropped because other nodes had removed and forgotten them */
    uint64_t forgotten_early; /* removals forgotten early because of the size limits */
    uint64_t refused;         /* records from other nodes rejected because of the size limits */
    uint64_t pauses;
};

void ap_store_get_counts(const struct ap_store *store, struct ap_store_stats *ret_counts);
bool ap_store_is_member(const struct ap_store *store, uint32_t node);
/* Return what `node` (which may be this node) reported in its last heartbeat: whether it can reach
 * `other`, and the digest of its records. They return false and 0 if no heartbeat has arrived. */
bool ap_store_member_reaches(const struct ap_store *store, uint32_t node, uint32_t other);
uint64_t ap_store_member_digest(const struct ap_store *store, uint32_t node);
/* Returns when the last message from a member arrived or, if none has, when the node became a
 * member. */
clk_ns ap_store_last_contact(const struct ap_store *store, uint32_t node);

#endif
