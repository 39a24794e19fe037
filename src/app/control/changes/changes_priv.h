/* Internal declarations of the change history: its stored entries, and the previous cluster state
 * with which each scan is compared. */
#ifndef CHANGES_CHANGES_PRIV_H
#define CHANGES_CHANGES_PRIV_H

#include "changes/changes.h"

#include "controller/controller.h"
#include "list/list.h"
#include "log/log.h"
#include "loop/file.h"
#include "map/map.h"
#include "member/member.h"
#include "service_summary/service_summary.h"

#include <pthread.h>
#include <stdatomic.h>

#define FIELD_COUNT(fields) (COUNT_OF(fields))
#define FIELDS(fields)      fields, FIELD_COUNT(fields)
/* Like FIELDS, but omits the last field if its value is empty. */
#define FIELDS_KNOWN(fields) FIELDS(fields) - ((fields)[FIELD_COUNT(fields) - 1].value.len == 0)

/* ---- history entries (changes_store.c) ------------------------------------------------------- */

struct changes_event_to_record {
    clk_ms time_ms;
    enum log_id id;
    const struct log_field *fields;
    size_t count;
};

enum {
    CHANGES_TIME_LEN = 24, /* length of a timestamp */
    CHANGES_OWNERS = 4096,
    CHANGES_IO_ENTRIES = 16 /* entries per file read or write; must divide CHANGES_SLOTS */
};

struct changes_history_slot {
    char *text;      /* a JSON object; NULL if the slot is free */
    uint64_t number; /* sequence number, starting at 1; 0 if the slot is free */
    uint64_t serial; /* like `number`, but does not count key writes */
    /* hash of the entry's service name or first path segment; an index into `owned` */
    uint16_t owner;
    bool unsaved;
};

/* The slots for history entries, in memory and in a file. In the file each slot takes
 * CHANGES_ENTRY_BYTES: the JSON object, padding spaces and a line feed. A slot that was never used
 * is all zeros. */
struct changes_store {
    pthread_mutex_t lock; /* the controller thread writes; any thread may read */
    struct changes_history_slot at[CHANGES_SLOTS]; /* the slots for key writes come last */
    uint16_t owned[2 * CHANGES_OWNERS]; /* number of entries per owner; services come first */
    uint64_t next;                      /* sequence number of the next entry */
    uint64_t next_serial;
    /* No evicted entry is newer than this timestamp; zeros if none was evicted. The second
     * timestamp is for key writes. */
    char evicted[2][CHANGES_TIME_LEN];
    size_t unsaved; /* number of entries not yet written to the file */
    struct loop *loop;
    int fd; /* -1 if there is no file */
    bool saving;
    struct file_op op;
    struct iovec iov;
    /* buffer for the file I/O in progress */
    uint8_t piece[CHANGES_IO_ENTRIES][CHANGES_ENTRY_BYTES];
    /* Set by changes_store_close; called once no save is in progress. */
    void (*closed)(void *self);
    void *self;
};

/* Loads the history entries from the file at `path`. If the file cannot be used, entries are kept
 * in memory only. `*store` must be zeroed. */
void changes_store_open(struct changes_store *store, struct loop *loop, const char *path);
void changes_store_close(struct changes_store *store, void (*closed)(void *self), void *self);
/* Adds an event to the history. Values that are too long are truncated. */
void changes_store_add(struct changes_store *store, const struct changes_event_to_record *event);
/* Returns the slot for a new key write, below CHANGES_KEY_ENTRIES, whose entry counts as
 * evicted. */
size_t changes_store_allocate_key_slot(struct changes_store *store);
/* Replaces the entry in a slot for key writes. The entry becomes the newest of the history. */
void changes_store_put_key_write(struct changes_store *store, size_t slot,
                                 const struct changes_event_to_record *event);
ERR_CHECKED enum err changes_store_read(struct changes_store *store,
                                        const struct changes_filter *filter, struct buf *to,
                                        bool *ret_has_evicted);

/* Returns a string field of an entry, JSON-escaped and without quotes, or an empty slice if there
 * is no such field (changes_filter.c). */
struct bytes changes_entry_field(const char *line, const char *name);
/* Applies the conditions of `filter` other than time and service to an entry. */
bool changes_filter_matches(const struct changes_filter *filter, const char *line);

/* ---- key writes (changes_keys.c) ------------------------------------------------------------- */

enum {
    CHANGES_KEY_NAME_MAX = 160, /* a longer key is recorded as a prefix */
    CHANGES_PENDING_MAX = 128
};

/* Writes, or deletions, of one key or prefix by one principal. */
struct changes_coalesced_key_writes {
    uint64_t id; /* hash of the name, the principal and the operation */
    uint64_t count;
    clk_ms first_ms;
    clk_ms last_ms;
};

struct changes_key_write {
    struct changes_coalesced_key_writes series;
    uint64_t index;  /* log index of the last write */
    uint64_t folder; /* hash of the name's first path segment */
    bool deleted;
    bool is_prefix;
    char name[CHANGES_KEY_NAME_MAX + 1];
    char who[64];
};

/* Key writes on their way from the edge thread to the history. */
struct changes_key_write_collector {
    struct hash_seed seed;
    /* writes up to this log index happened before the node had caught up, and are not recorded */
    _Atomic uint64_t after_index;
    /* Used by the edge thread. */
    struct node_watch watch;
    struct loop *loop;
    /* Guarded by `lock`. Two further rows count the writes and deletions beyond the limit. */
    pthread_mutex_t lock;
    size_t pending_count;
    struct changes_key_write pending[CHANGES_PENDING_MAX + 2];
    /* Used by the controller thread. */
    struct changes_key_write collected[CHANGES_PENDING_MAX + 2];
    struct changes_coalesced_key_writes series[CHANGES_KEY_ENTRIES]; /* by slot */
};

/* Returns the first path segment of a key with its slash, or an empty slice if it has no slash. */
struct bytes changes_key_first_segment(struct bytes key);
/* Moves the writes that the edge thread has seen into the history. */
void changes_record_pending_key_writes(struct changes *changes);

/* ---- the state at the last scan (changes_scan.c) --------------------------------------------- */

/* The principal that made a change since the last scan. */
struct changes_author {
    uint32_t scan_number; /* number of the scan for which `name` is valid */
    /* the principal, pointing into `changes.dirty_rows`; empty if unknown or if there were
     * several */
    struct bytes name;
};

/* A service as the last scan found it. */
struct changes_tracked_service {
    struct map_node by_name;
    struct list instances;    /* list of struct changes_tracked_instance */
    struct list visited_link; /* link in the list of services visited by the current scan */
    uint32_t scan_number;     /* number of the last scan that visited this service */
    size_t healthy_count;     /* number of instances that are not critical */
    bool was_usable;          /* the service had a non-critical instance before that scan */
    bool is_fresh;            /* that scan was the first to find the service */
    struct service_summary_counts counts;
    size_t len;
    uint8_t name[];
};

enum {
    /* aspects of an instance whose changes are reported by name: address, tags, meta, weights */
    CHANGES_PARTS = 4
};

/* An instance as the last scan found it. */
struct changes_tracked_instance {
    struct map_node by_id;
    struct list link;
    struct changes_tracked_service *service;
    /* name of the instance's node if that is an external node; otherwise NULL */
    char *external_node;
    uint32_t node; /* the instance's node if another instance had the same ID first; otherwise 0 */
    uint32_t scan_number;
    uint64_t modify_index;
    /* hashes of address, tags, meta and weights; `override` is also a hash */
    uint32_t parts[CHANGES_PARTS];
    uint32_t override;
    uint8_t reported_state; /* enum registry_state */
    uint8_t origin;         /* enum registry_origin */
    uint8_t flags;
    bool is_ap; /* the instance is in the AP store */
    struct service_summary_instance_traits counted;
    size_t len;
    uint8_t id[];
};

struct changes_tracked_member {
    bool exists;
    enum member_state state;
    uint64_t boot_count;
    char version[MEMBER_VERSION_MAX + 1];
};

/* The change history of one node. The controller thread owns it; other threads use only `store`,
 * `keys` and `service_summary`.
 *
 * A table change adds a row to `dirty_rows` and schedules a scan, which compares the row with
 * the tracked state and records the difference. If changes were missed or a scan failed,
 * `all_changed` makes the next scan cover everything. Most differences are recorded only after
 * the first consistent read has set `has_caught_up`. */
struct changes {
    struct controller controller;
    struct changes_store store;
    struct changes_key_write_collector keys;
    struct loop_timer tick;  /* collects key writes and conditions once a second */
    uint64_t notified_entry; /* value of `store.next` when TOPIC_CHANGES was last notified */
    struct loop_timer timer; /* starts the next scan */
    bool is_scan_scheduled;  /* a scan is scheduled */
    clk_ns next_scan_at; /* no scan before this time, which limits CPU use however much changes */
    uint32_t visited_count; /* instances visited by the current scan */
    struct node_reading reading;
    /* changes since the last scan, each as {table u8, key blob, principal blob} */
    struct buf dirty_rows;
    bool all_changed;
    /* an up-to-date state was scanned; before that, most differences are not reported */
    bool has_caught_up;
    bool has_services; /* a baseline of the services is known, possibly outdated */
    /* service changes are reported: `has_caught_up` is set, or there is no quorum */
    bool reports_services;
    bool has_start_entry;
    bool is_reading; /* the read for the first scan is in progress */
    struct loop_timer first_scan_timer;
    clk_ms opened_ms;
    /* The cluster state known from earlier scans. */
    struct hash_seed seed;
    struct service_summary_table *service_summary;
    struct map known_services;
    struct map known_instances;
    struct map deployments; /* see changes_deployments.c */
    struct map conditions;  /* see changes_conditions.c */
    /* principals of the changes; like `visited_services`, used only during a scan */
    struct map authors;
    struct list visited_services;
    uint32_t scan_number;
    struct changes_tracked_member known_members[NODE_ID_MAX + 1];
    struct changes_author members_who;
    raft_node_id leader;
    uint64_t version; /* version of the gateway configuration */
    clk_ms time_ms;   /* timestamp of the state being scanned */
};

/* ---- recording and scanning (changes_record.c, changes_scan.c) ------------------------------- */

/* Logs an event and adds it to the change history. */
void changes_log_and_record(struct changes *changes, enum log_id event,
                            const struct log_field *fields, size_t count);
/* Adds an event to the change history without logging it. */
void changes_record_event(struct changes *changes, clk_ms time_ms, enum log_id event,
                          const struct log_field *fields, size_t count);
/* Adds the "node_started" entry to the history, unless it was already added. */
void changes_record_node_start(struct changes *changes);
void changes_merge_author(const struct changes *changes, struct changes_author *who,
                          struct bytes name);

/* A change recorded since the last scan. For an instance or an override, `key` is the instance ID.
 * For TABLE_PLACES it is an instance key of the catalog. */
struct changes_dirty_row {
    enum table_id table;
    struct bytes key;
    struct bytes who;
};

bool changes_next_dirty_row(struct reader *notes, struct changes_dirty_row *ret_noted);
/* Scans the rows that changed since the last scan, or everything if `all_changed` is set, and
 * records the differences. */
ERR_CHECKED enum err changes_scan(struct changes *changes, struct table_txn *txn);
/* Records this node's restart if the first scan already finds it in the state. Otherwise a later
 * scan finds it as a difference. */
void changes_record_own_restart(struct changes *changes, struct table_txn *txn);
/* Scans the catalog for changed services and instances (changes_services.c). `context` is the
 * struct changes. */
ERR_CHECKED enum err changes_scan_catalog(void *context, struct table_txn *txn);
void changes_free_services(struct changes *changes);

/* True if a change to this key of TABLE_FLEET may lead to an entry (changes_deployments.c). */
bool changes_is_deployment_row(struct bytes key);
/* Scan the deployed service that a noted row belongs to, or all deployed services. */
ERR_CHECKED enum err changes_scan_deployment(struct changes *changes, struct table_txn *txn,
                                             const struct changes_dirty_row *dirty_row);
ERR_CHECKED enum err changes_scan_deployments(struct changes *changes, struct table_txn *txn);
void changes_free_deployments(struct changes *changes);

/* Records the conditions that have started or ended since the last call (changes_conditions.c). */
void changes_scan_conditions(struct changes *changes);
void changes_free_conditions(struct changes *changes);

#endif
