/* Private data structures and functions of the AP store.
 *
 * Invariants:
 *   1. For each dot that the vector covers, the store has a record for that key that is at least
 *      as new, or has forgotten the key's removal.
 *   2. A record's dot need not be covered: the record arrived after a gap, or in a page of an
 *      unfinished pull, or its incarnation does not fit in the vector. Such a record is a "stray"
 *      until the vector catches up or this node takes the record over (ap_maintenance.c).
 *   3. A record is never modified. It is replaced by a new record with the next arrival number.
 *
 * There are two clocks: `real` always runs, and `now` stops while the process is paused. On both,
 * time 0 is further in the past than any lease lasts. */
#ifndef AP_STORE_AP_STORE_PRIV_H
#define AP_STORE_AP_STORE_PRIV_H

#include "ap_store/ap_version_vector_priv.h"
#include "heap/heap.h"
#include "list/list.h"
#include "rnd/rnd.h"

enum {
    SOFT_PAGE_BYTES = 128 * 1024, /* no more records are added to a message once it has this size */
    SOFT_PAGE_LOOKS = 8192        /* maximum number of records examined in one step of a scan */
};

#define SOFT_EPOCH   (UINT64_C(1) << 60) /* offset of `store->real` from the caller's clock */
#define SOFT_ASK_FOR CLK_S(1) /* timeout after which a request to a peer counts as lost */

/* Message types. The numbers are part of the wire format: never change their meaning. */
enum soft_message {
    SOFT_BEAT = 1,
    SOFT_PUSH,
    SOFT_WANT,
    SOFT_PAGE,
    SOFT_TOUCH,
    SOFT_AUDIT,
    SOFT_VERDICT,
    SOFT_SUMMARY /* a heartbeat that begins with a summary, and may omit what the summary covers */
};

/* A stored record, with its index links and its lease timer. `bytes` holds the key and value. */
struct soft_entry {
    struct map_node by_key;
    struct soft_record record;
    uint64_t arrival;
    clk_ns renewed; /* time of the last renewal known to this node, on the `real` clock */
    /* When to call the `due` callback, if this node monitors the record's lease. A renewal changes
     * only this field; `timer` is rescheduled when it fires too early. */
    clk_ns until;
    struct heap_node timer;
    struct list removal; /* link in the list of removals, if the record is removed */
    uint8_t bytes[];
};

/* The records in memory, indexed by key, by arrival number and by the end of their lease. */
struct soft_store {
    struct map by_key;

    struct soft_slot {
        uint64_t arrival;
        struct soft_entry *entry; /* NULL if the entry was replaced or dropped */
    } * slots;                    /* sorted by arrival number */

    size_t slot_count;
    size_t slot_room;
    uint64_t arrival; /* the last arrival number assigned */
    struct list removals;
    struct heap timers;
    /* digest of each owner's records, excluding removed records */
    uint64_t digests[SOFT_NODE_MAX + 1];
};

/* What this node knows about another member, and the exchanges in progress with that member. */
struct soft_peer {
    uint32_t node;
    uint64_t incarnation; /* 0 if no message has arrived from the peer */
    clk_ns since;         /* when the peer became a member */
    clk_ns heard;         /* time of the peer's last message, on the `store->now` clock */
    clk_ns heard_real;
    bool in_touch; /* the peer was reachable and is not known to have become unreachable */

    /* The contents of the peer's last heartbeat. */
    bool has_beaten;
    struct soft_vector vector;
    struct soft_set hears;
    struct soft_set unsure; /* nodes that the peer has not yet had time to receive a message from */
    uint64_t digest;
    uint64_t summary; /* 0 if the peer needs full heartbeats */
    uint64_t mark;
    /* `mark` of the peer's last heartbeat whose vector this node is known to cover */
    uint64_t mark_had;

    /* State of pulling records from the peer. */
    uint64_t cursor;     /* the peer's records up to this arrival number need not be pulled again */
    clk_ns pull_after;   /* earliest start of the next pull */
    bool has_refused;    /* a record of this pull was rejected because the store was full */
    uint64_t refused_at; /* cursor of the page that held the first rejected record */

    /* State of audits, which compare this node's records with the peer's. */
    struct soft_set agreed;  /* owners whose records have matched on both nodes at least once */
    struct soft_set doubted; /* owners whose digests differed in the last heartbeat */
    uint32_t doubts;         /* number of consecutive heartbeats with differing digests */
    struct soft_set audited; /* owners covered by the audit in progress */
    /* this node's records up to this arrival number have been sent for audit */
    uint64_t audit_cursor;
    uint64_t audit_end;
    clk_ns audit_after;

    struct buf touches;
};

/* Progress of the background maintenance (ap_maintenance.c), as cursors over arrival numbers. */
struct soft_keeping {
    bool may_take_over;
    struct soft_set wards; /* dead owners whose records this node must take over */
    uint64_t orphans;
    uint64_t confirmed;   /* cursor of the scan that confirms records again (rule 3) */
    uint64_t confirm_end; /* arrival number at which that scan ends */
    uint64_t strays;
    uint64_t stray_end; /* the last arrival number at the time `stray_since` */
    clk_ns stray_since;
    clk_ns step_at;
    clk_ns leases_held_until;

    /* Removals up to this arrival number are the next to be forgotten (rule 7 in ap_store.h). */
    uint64_t forget_end;
    /* this node's vector at the time when those removals had all arrived */
    struct soft_vector forget_vector;
    clk_ns forget_at; /* when to forget the removals; 0 until every member has them */
    bool is_sealed;   /* earlier incarnations have been sealed during the wait for `forget_at` */
};

/* One node's replica of the AP store. It has no lock: its host calls it from one thread. */
struct soft {
    struct soft_cfg cfg;
    struct soft_env env;
    struct rnd rnd;
    struct soft_dot last;
    struct soft_store store;
    struct soft_vector vector;
    struct soft_vector said; /* the vector in the message that is being read */
    struct soft_counts counts;
    struct soft_keeping keeping;

    clk_ns real;
    clk_ns now;
    clk_ns started;
    clk_ms clock; /* value of the clock for record stamps at the time `clock_real` */
    clk_ns clock_real;

    /* by node id; NULL for non-members and for this node */
    struct soft_peer *peers[SOFT_NODE_MAX + 1];
    uint8_t members[SOFT_NODE_MAX]; /* ids of the other members */
    uint32_t member_count;
    uint8_t sights[SOFT_NODE_MAX + 1];
    struct soft_set hears;
    struct soft_set unsure;
    uint64_t mark;

    /* Signs of life, relayed over any number of nodes: each node's latest known clock value, and
     * when that value last rose. */
    struct soft_pulse {
        clk_ms clock;
        clk_ns rose;
    } pulses[SOFT_NODE_MAX + 1];

    clk_ns look_at;
    clk_ns beat_at;
    uint32_t paging_from; /* the peer from which a multi-page pull is in progress */
    clk_ns paging_until;  /* pulls from other peers wait until this time */
    bool is_busy;
    bool has_short_beats;
    bool has_touches;
    struct buf outbox; /* the push message that is being filled */
    struct buf message;

    uint64_t saved; /* arrival number up to which records have been saved */
    bool vector_unsaved;
    bool must_save_anew;
    bool load_refused;
};

/* ---- ap_store.c ------------------------------------------------------------------------------ */

void soft_tick(struct soft *soft, struct soft_now now);
clk_ms soft_clock(const struct soft *soft);
void soft_clock_meet(struct soft *soft, clk_ms clock);
/* Call before accepting a dot or vector from a peer or from the file. If it shows a write by this
 * node that is newer than this node's last write, the node starts a new incarnation above it. */
void soft_outlive_dot(struct soft *soft, struct soft_dot dot);
void soft_outlive_vector(struct soft *soft, const struct soft_vector *vector);
bool soft_owns(const struct soft *soft, const struct soft_record *record);
clk_ns soft_lease_ns(uint64_t ms);

/* The next two functions write `record` with this node's next dot, replacing `old`, which may be
 * NULL. */
/* Writes the record as a maintenance change (take-over, amendment or retirement), which increments
 * its term. */
void soft_write_kept(struct soft *soft, struct soft_entry *old, struct soft_record record,
                     clk_ns until);
/* Writes the record as confirmed alive, with a lease that ends at `until`. */
void soft_write_confirmed(struct soft *soft, struct soft_entry *old, struct soft_record record,
                          clk_ns until);
/* Returns when the lease that started at old->renewed ends, on the `store->now` clock. Returns 0 if
 * the lease has already ended. */
clk_ns soft_alive_until(const struct soft *soft, const struct soft_entry *old, uint64_t lease_ms);
/* Renews the entry on this node, without forwarding the renewal to its owner. */
void soft_renew_here(struct soft *soft, struct soft_entry *entry);

/* ---- ap_record.c --------------------------------------------------------------------------- */

bool soft_dot_eq(struct soft_dot a, struct soft_dot b);
bool soft_record_beats(const struct soft_record *a, const struct soft_record *b);
void soft_dot_write(struct writer *w, struct soft_dot dot);
/* Reads a dot. Like soft_record_read, returns false if the input is malformed. */
bool soft_dot_read(struct reader *r, struct soft_dot *ret_dot);
void soft_record_write(struct writer *w, const struct soft_record *record);
bool soft_record_read(struct reader *r, struct soft_record *ret_record);

/* ---- ap_index.c ---------------------------------------------------------------------------- */

/* Returns the entry for `key`, even if its record is marked as removed; NULL if there is none. */
struct soft_entry *soft_find(const struct soft *soft, struct bytes key);
/* Returns the first entry that arrived after *cursor and advances the cursor to it. Returns NULL at
 * the end. */
struct soft_entry *soft_after(const struct soft *soft, uint64_t *cursor);
/* True if replacing `old` with `record` keeps the store within `times` times its configured
 * limits. */
bool soft_has_room(const struct soft *soft, const struct soft_entry *old,
                   const struct soft_record *record, uint32_t times);
/* Stores a copy of `record` in place of `old` (which may be NULL), keeping the old entry's
 * `renewed` time. `until` is the end of the lease, or CLK_NEVER if this node monitors no lease for
 * the record. May free other entries that are marked as removed. */
void soft_install(struct soft *soft, struct soft_entry *old, const struct soft_record *record,
                  clk_ns until);
/* Deletes and frees the entry without leaving a removal marker. */
void soft_drop(struct soft *soft, struct soft_entry *entry);
void soft_store_done(struct soft_store *store);

/* ---- ap_failure_detector.c ------------------------------------------------------------------- */

void soft_peer_free(struct soft_peer *peer);
void soft_peer_heard(struct soft *soft, struct soft_peer *peer, uint64_t incarnation);
bool soft_can_reach(const struct soft *soft, struct soft_dot dot);
bool soft_take_beat(struct soft *soft, struct soft_peer *peer, struct reader *r);
/* Like soft_take_beat, for SOFT_SUMMARY. `clock` is from the message's header. */
bool soft_take_summary(struct soft *soft, struct soft_peer *peer, clk_ms clock, struct reader *r);
/* Updates the members' reachability and sends heartbeats, when these are due. */
void soft_members_turn(struct soft *soft);

/* ---- ap_replication.c ------------------------------------------------------------------------ */

/* Starts a message of the given type in the buffer `to`. */
struct writer soft_begin(struct soft *soft, struct buf *to, enum soft_message type);
void soft_send(struct soft *soft, const struct soft_peer *peer, const struct writer *w);
void soft_push(struct soft *soft, const struct soft_record *record);
/* Queues a lease message for `peer`. If `age_ms` is UINT64_MAX, it is a renewal. Otherwise the peer
 * takes over a lease that started `age_ms` ago. */
void soft_touch(struct soft *soft, struct soft_peer *peer, struct bytes key, uint64_t age_ms);
/* Sends the buffered pushes and lease messages (touches). */
void soft_flush(struct soft *soft);
/* Starts a pull if the peer has writes that this node lacks. Call after the peer's heartbeat;
 * `before` is the vector from its previous heartbeat. */
void soft_pull_if_behind(struct soft *soft, struct soft_peer *peer,
                         const struct soft_vector *before);
/* Writes one page: as many records as fit that follow *cursor and are not covered by `known`, then
 * the new cursor. The last page also carries this node's vector. Returns true for the last page. */
bool soft_page_write(struct soft *soft, struct writer *w, const struct soft_vector *known,
                     uint64_t *cursor);
/* Reads the next record of a page. Returns false after the last record, or if the reader has
 * failed. */
bool soft_page_next(struct reader *r, struct soft_record *ret_record);
/* Reads the trailer that follows a page's records. The vector of a last page is stored in
 * store->received_vector. Returns false if the trailer is malformed. */
bool soft_page_end(struct soft *soft, struct reader *r, uint64_t *ret_cursor, bool *ret_is_last);
/* Merges the received vector store->received_vector into this node's vector. Call only when this
 * node has all the writes that store->received_vector covers. */
void soft_join_said(struct soft *soft);

/* ---- ap_audit.c ---------------------------------------------------------------------------- */

/* Starts an audit of this node's records against `peer` if their digests keep differing. Call after
 * the peer's heartbeat; `odd` holds the owners whose digests differed. */
void soft_audit_if_odd(struct soft *soft, struct soft_peer *peer, const struct soft_set *odd);
bool soft_take_audit(struct soft *soft, struct soft_peer *peer, struct reader *r);
bool soft_take_verdict(struct soft *soft, struct soft_peer *peer, struct reader *r);

/* ---- ap_maintenance.c ---------------------------------------------------------------------- */

/* Restarts the scans for records to take over. Call when the vector gains an incarnation, since any
 * record may then be orphaned or no longer covered. */
void soft_keep_look_again(struct soft *soft);
/* Runs one step of background maintenance. Returns when to call it next, on the `store->now`
 * clock. */
clk_ns soft_keep_turn(struct soft *soft);

#endif
