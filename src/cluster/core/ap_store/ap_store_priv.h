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
 * There are three clocks: `real` always runs, `now` stops while the process is paused, and
 * `lease_now` also slows down with the suspicion clock. On all of them,
 * time 0 is further in the past than any lease lasts. */
#ifndef AP_STORE_AP_STORE_PRIV_H
#define AP_STORE_AP_STORE_PRIV_H

#include "ap_store/ap_version_vector_priv.h"
#include "heap/heap.h"
#include "list/list.h"
#include "rnd/rnd.h"

enum {
    AP_PAGE_BYTES = 128 * 1024, /* no more records are added to a message once it has this size */
    AP_LEASE_CLASSES = 64,
    AP_PAGE_SCAN_MAX = 8192 /* maximum number of records examined in one step of a scan */
};

#define AP_EPOCH           (UINT64_C(1) << 60) /* offset of `store->real` from the caller's clock */
#define AP_REQUEST_TIMEOUT CLK_S(1) /* timeout after which a request to a peer counts as lost */

/* Message types. The numbers are part of the wire format: never change their meaning. */
enum ap_message_type {
    AP_MSG_HEARTBEAT = 1,
    AP_MSG_PUSH,
    AP_MSG_PULL,
    AP_MSG_PAGE,
    AP_MSG_TOUCH,
    AP_MSG_AUDIT,
    AP_MSG_AUDIT_REPLY,
    /* a heartbeat that begins with a summary, and may omit what the summary covers */
    AP_MSG_SUMMARY
};

/* A stored record, with its index links and its lease timer. `bytes` holds the key and value. */
struct ap_stored_record {
    struct map_node by_key;
    struct soft_record record;
    uint64_t arrival;
    clk_ns renewed; /* time of the last renewal known to this node, on the `real` clock */
    /* When to call the `due` callback, if this node monitors the record's lease. A renewal changes
     * only this field; `timer` is rescheduled when it fires too early. */
    clk_ns until;
    clk_ns grace_end; /* replaces `until` if it is later (rule 9); both use `lease_now` */
    /* The node that received the client's last write or renewal, or 0 if it is unknown. Only the
     * owner learns of forwarded renewals; other nodes assume the last owner that confirmed. */
    uint32_t renewed_through;
    struct heap_node timer;
    struct list removal; /* link in the list of removals, if the record is removed */
    uint8_t bytes[];
};

/* The records in memory, indexed by key, by arrival number and by the end of their lease. */
struct ap_index {
    struct map by_key;

    struct ap_arrival_order_entry {
        uint64_t arrival;
        struct ap_stored_record *entry; /* NULL if the entry was replaced or dropped */
    } *slots;                           /* sorted by arrival number */

    size_t slot_count;
    size_t slot_capacity;
    uint64_t arrival; /* the last arrival number assigned */
    struct list removals;
    struct heap timers;
    /* digest of each owner's records, excluding removed records */
    uint64_t digests[AP_NODE_MAX + 1];
};

/* What this node knows about another member, and the exchanges in progress with that member. */
struct ap_peer {
    uint32_t node;
    uint64_t incarnation; /* 0 if no message has arrived from the peer */
    clk_ns since;         /* when the peer became a member */
    clk_ns received_at;   /* time of the peer's last message, on the `store->now` clock */
    clk_ns received_real;
    clk_ns dead_from; /* the earliest verdict of death, on the `store->lease_now` clock */
    bool in_touch;    /* the peer was reachable and is not known to have become unreachable */

    /* The contents of the peer's last heartbeat. */
    bool has_heartbeat;
    struct ap_version_vector vector;
    struct ap_node_set reachable;
    /* nodes that the peer has not yet had time to receive a message from */
    struct ap_node_set unsure;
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
    struct ap_node_set agreed; /* owners whose records have matched on both nodes at least once */
    struct ap_node_set mismatched; /* owners whose digests differed in the last heartbeat */
    uint32_t mismatch_count;       /* number of consecutive heartbeats with differing digests */
    struct ap_node_set audited;    /* owners covered by the audit in progress */
    /* this node's records up to this arrival number have been sent for audit */
    uint64_t audit_cursor;
    uint64_t audit_end;
    clk_ns audit_after;

    struct buf touches;
};

/* The numbers of running leases and of suspects among them, by a hash of the lease's length. */
struct ap_active_and_suspect_lease_counts {
    clk_ns valid_until;
    uint32_t leases[AP_LEASE_CLASSES];
    uint32_t suspects[AP_LEASE_CLASSES];
};

/* Progress of the background maintenance (ap_maintenance.c), as cursors over arrival numbers. */
struct ap_maintenance {
    bool may_take_over;
    struct ap_node_set dead_owners; /* dead owners whose records this node must take over */
    uint64_t orphans;
    uint64_t confirmed;   /* cursor of the scan that confirms records again (rule 3) */
    uint64_t confirm_end; /* arrival number at which that scan ends */
    clk_ns confirm_after; /* a slow node's earliest start of that scan, on `lease_now` */
    uint64_t strays;
    uint64_t stray_end; /* the last arrival number at the time `stray_since` */
    clk_ns stray_since;
    clk_ns step_at;
    clk_ns leases_held_until;
    struct ap_active_and_suspect_lease_counts lease_counts;

    /* Removals up to this arrival number are the next to be forgotten (rule 7 in ap_store.h). */
    uint64_t forget_end;
    /* this node's vector at the time when those removals had all arrived */
    struct ap_version_vector forget_vector;
    clk_ns forget_at; /* when to forget the removals; 0 until every member has them */
    bool is_sealed;   /* earlier incarnations have been sealed during the wait for `forget_at` */
};

/* One node's replica of the AP store. It has no lock: its host calls it from one thread. */
struct ap_store {
    struct ap_cfg cfg;
    struct ap_host_callbacks env;
    struct rnd rnd;
    struct ap_write_id last;
    struct ap_index index;
    struct ap_version_vector vector;
    struct ap_version_vector received_vector; /* the vector in the message that is being read */
    struct ap_store_stats counts;
    struct ap_maintenance maintenance;

    clk_ns real;
    clk_ns now;
    clk_ns lease_now;
    clk_ns lag;         /* the part of the suspicion clock's lag that `lease_now` has made up for */
    clk_ns slow_until;  /* rule 10 in ap_store.h applies until this time */
    clk_ns audit_after; /* a slow node's earliest start of any audit, on `lease_now` */
    clk_ns started;
    clk_ms clock; /* value of the clock for record stamps at the time `clock_real` */
    clk_ns clock_real;

    /* by node id; NULL for non-members and for this node */
    struct ap_peer *peers[AP_NODE_MAX + 1];
    uint8_t members[AP_NODE_MAX]; /* ids of the other members */
    uint32_t member_count;
    uint8_t reachability[AP_NODE_MAX + 1];
    struct ap_node_set reachable;
    struct ap_node_set unsure;
    uint64_t mark;

    /* Each node's last outage, on the `now` clock. `end` is 0 while the outage lasts. */
    struct ap_outage {
        clk_ns start;
        clk_ns end;
    } outages[AP_NODE_MAX + 1];

    /* Signs of life, relayed over any number of nodes: each node's latest known clock value, and
     * when that value last rose. */
    struct ap_node_last_seen {
        clk_ms clock;
        clk_ns rose;
    } liveness[AP_NODE_MAX + 1];

    clk_ns detect_at;
    clk_ns beat_at;
    uint32_t paging_from; /* the peer of a pull that has several pages, or of a slow node's pull */
    clk_ns paging_until;  /* pulls from other peers wait until this time */
    bool is_busy;
    bool has_short_beats;
    bool has_touches;
    struct buf outbox; /* the push message that is being filled */
    struct buf message;

    uint64_t saved; /* arrival number up to which records have been saved */
    bool vector_unsaved;
    bool must_rewrite;
    bool load_refused;
};

/* ---- ap_store.c ------------------------------------------------------------------------------ */

void ap_advance_clocks(struct ap_store *store, struct ap_clock_readings now);
/* True if the suspicion clock has recently lagged (rule 10 in ap_store.h). */
bool ap_was_recently_slow(const struct ap_store *store);
/* Returns whether a kind of repair may start now, and if so sets *after to the time before which a
 * slow node does not start it again. */
bool ap_try_start_repair(const struct ap_store *store, clk_ns *after);
clk_ms ap_current_write_timestamp(const struct ap_store *store);
void ap_advance_write_timestamp(struct ap_store *store, clk_ms clock);
/* Call before accepting a dot or vector from a peer or from the file. If it shows a write by this
 * node that is newer than this node's last write, the node starts a new incarnation above it. */
void ap_new_incarnation_if_write_ahead(struct ap_store *store, struct ap_write_id dot);
void ap_new_incarnation_if_vector_ahead(struct ap_store *store,
                                        const struct ap_version_vector *vector);
bool ap_owns_record(const struct ap_store *store, const struct soft_record *record);
clk_ns ap_lease_ms_to_ns(uint64_t ms);

/* The next two functions write `record` with this node's next dot, replacing `old`, which may be
 * NULL. */
/* Writes the record as a maintenance change (take-over, amendment or retirement), which increments
 * its term. */
void ap_rewrite_record_with_next_term(struct ap_store *store, struct ap_stored_record *old,
                                      struct soft_record record, clk_ns until);
/* Writes the record as confirmed alive, with a lease that ends at `until`. */
void ap_rewrite_record_as_alive(struct ap_store *store, struct ap_stored_record *old,
                                struct soft_record record, clk_ns until);
/* Returns when the lease that started at old->renewed ends, on the `lease_now` clock. Returns 0 if
 * the lease has already ended. */
clk_ns ap_lease_expiry_time(const struct ap_store *store, const struct ap_stored_record *old,
                            uint64_t lease_ms);
/* Renews the entry on this node, without forwarding the renewal to its owner. `through` is the node
 * that received the renewal from the client. */
void ap_renew_locally(struct ap_store *store, struct ap_stored_record *entry, uint32_t through);

/* ---- ap_record.c --------------------------------------------------------------------------- */

bool ap_write_id_eq(struct ap_write_id a, struct ap_write_id b);
bool ap_record_supersedes(const struct soft_record *a, const struct soft_record *b);
void ap_write_id_encode(struct writer *w, struct ap_write_id dot);
/* Reads a dot. Like ap_record_read, returns false if the input is malformed. */
bool ap_write_id_decode(struct reader *r, struct ap_write_id *ret_dot);
void ap_record_write(struct writer *w, const struct soft_record *record);
bool ap_record_read(struct reader *r, struct soft_record *ret_record);

/* ---- ap_index.c ---------------------------------------------------------------------------- */

/* Returns the entry for `key`, even if its record is marked as removed; NULL if there is none. */
struct ap_stored_record *ap_index_find(const struct ap_store *store, struct bytes key);
/* Returns the first entry that arrived after *cursor and advances the cursor to it. Returns NULL at
 * the end. */
struct ap_stored_record *ap_index_next(const struct ap_store *store, uint64_t *cursor);
/* True if replacing `old` with `record` keeps the store within `times` times its configured
 * limits. */
bool ap_index_has_capacity(const struct ap_store *store, const struct ap_stored_record *old,
                           const struct soft_record *record, uint32_t times);
/* Stores a copy of `record` in place of `old` (which may be NULL), keeping the old entry's
 * `renewed` time. `until` is the end of the lease, or CLK_NEVER if this node monitors no lease for
 * the record. May free other entries that are marked as removed. */
void ap_index_insert_or_replace(struct ap_store *store, struct ap_stored_record *old,
                                const struct soft_record *record, clk_ns until);
/* Deletes and frees the entry without leaving a removal marker. */
void ap_index_drop(struct ap_store *store, struct ap_stored_record *entry);
void ap_index_free(struct ap_index *records);

/* ---- ap_failure_detector.c ------------------------------------------------------------------- */

void ap_peer_free(struct ap_peer *peer);
void ap_peer_record_contact(struct ap_store *store, struct ap_peer *peer, uint64_t incarnation);
bool ap_can_reach_owner(const struct ap_store *store, struct ap_write_id dot);
bool ap_receive_heartbeat(struct ap_store *store, struct ap_peer *peer, struct reader *r);
/* Like ap_receive_heartbeat, for AP_MSG_SUMMARY. `clock` is from the message's header. */
bool ap_receive_short_heartbeat(struct ap_store *store, struct ap_peer *peer, clk_ms clock,
                                struct reader *r);
/* Updates the members' reachability and sends heartbeats, when these are due. */
void ap_run_failure_detector(struct ap_store *store);

/* ---- ap_replication.c ------------------------------------------------------------------------ */

/* Starts a message of the given type in the buffer `to`. */
struct writer ap_message_begin(struct ap_store *store, struct buf *to, enum ap_message_type type);
void ap_message_send(struct ap_store *store, const struct ap_peer *peer, const struct writer *w);
void ap_queue_record_for_peers(struct ap_store *store, const struct soft_record *record);
/* Queues a lease message for `peer`. If `age_ms` is UINT64_MAX, it is a renewal. Otherwise the peer
 * takes over a lease that started `age_ms` ago. */
void ap_buffer_lease_renewal(struct ap_store *store, struct ap_peer *peer, struct bytes key,
                             uint64_t age_ms);
/* Sends the buffered pushes and lease messages (touches). */
void ap_flush_messages(struct ap_store *store);
/* Starts a pull if the peer has writes that this node lacks. Call after the peer's heartbeat;
 * `before` is the vector from its previous heartbeat. */
void ap_pull_if_behind(struct ap_store *store, struct ap_peer *peer,
                       const struct ap_version_vector *before);
/* Writes one page: as many records as fit that follow *cursor and are not covered by `known`, then
 * the new cursor. The last page also carries this node's vector. Returns true for the last page. */
bool ap_encode_page_of_missing_records(struct ap_store *store, struct writer *w,
                                       const struct ap_version_vector *known, uint64_t *cursor);
/* Reads the next record of a page. Returns false after the last record, or if the reader has
 * failed. */
bool ap_page_read_record(struct reader *r, struct soft_record *ret_record);
/* Reads the trailer that follows a page's records. The vector of a last page is stored in
 * store->received_vector. Returns false if the trailer is malformed. */
bool ap_page_read_trailer(struct ap_store *store, struct reader *r, uint64_t *ret_cursor,
                          bool *ret_is_last);
/* Merges the received vector store->received_vector into this node's vector. Call only when this
 * node has all the writes that store->received_vector covers. */
void ap_merge_received_vector(struct ap_store *store);

/* ---- ap_audit.c ---------------------------------------------------------------------------- */

/* Starts an audit of this node's records against `peer` if their digests keep differing. Call after
 * the peer's heartbeat; `differing` holds the owners whose digests differed. */
void ap_audit_if_digests_differ(struct ap_store *store, struct ap_peer *peer,
                                const struct ap_node_set *differing);
bool ap_receive_audit(struct ap_store *store, struct ap_peer *peer, struct reader *r);
bool ap_receive_audit_reply(struct ap_store *store, struct ap_peer *peer, struct reader *r);

/* ---- ap_mass_failure.c --- */

/* Records the start or end of an outage. Call it whenever the node's reachability is updated. */
void ap_track_outage(struct ap_store *store, uint32_t node);
/* Returns when the entry's lease ends or must be examined again. Extends a lease that is due if
 * rule 9 or 11 applies. */
clk_ns ap_lease_end_with_grace(struct ap_store *store, struct ap_stored_record *entry);

/* ---- ap_maintenance.c ---------------------------------------------------------------------- */

/* Restarts the scans for records to take over. Call when the vector gains an incarnation, since any
 * record may then be orphaned or no longer covered. */
void ap_restart_takeover_scans(struct ap_store *store);
/* Runs one step of background maintenance. Returns when to call it next, on the `store->now`
 * clock. */
clk_ns ap_run_maintenance(struct ap_store *store);

#endif
