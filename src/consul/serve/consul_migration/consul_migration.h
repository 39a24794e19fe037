/* Migrates data from Consul to this cluster. A migration holds the data that Consul's API exposes,
 * read from a snapshot or from a running API (Consul's or Flotilla's). An import writes the data to
 * this cluster with ordinary client requests. A restore converts it to a list of items
 * (consul_migration_items.h).
 *
 * Used by PUT /v1/snapshot and `flotilla import consul`. Functions that call an API block.
 * Rationale: docs/adr/0037-consuls-snapshots.md. */
#ifndef CONSUL_MIGRATION_CONSUL_MIGRATION_H
#define CONSUL_MIGRATION_CONSUL_MIGRATION_H

#include "http/http_call.h"
#include "kv/kv.h"

#include <jansson.h>

/* The kinds of migrated objects. A kind may depend on the kinds listed before it. */
enum migration_object_kind {
    MIGRATION_KEY,
    MIGRATION_NODE,
    MIGRATION_SERVICE,
    MIGRATION_CHECK,
    MIGRATION_POLICY,
    MIGRATION_ROLE,
    MIGRATION_METHOD,
    MIGRATION_BINDING,
    MIGRATION_TOKEN,
    MIGRATION_QUERY,
    MIGRATION_KINDS,
    MIGRATION_SESSION /* only from snapshots: no request can create a session with a given ID */
};

/* Groups of object kinds that are read and imported together. */
enum migration_data_category {
    MIGRATION_KEYS,
    MIGRATION_CATALOG,
    MIGRATION_ACCESS,
    MIGRATION_QUERIES,
    MIGRATION_AREAS
};

enum {
    MIGRATION_STATE_MAX = 256 * 1024 * 1024, /* maximum size of a snapshot's state.bin */
    MIGRATION_FINGERPRINT_MAX = 96
};

/* A set of objects to migrate. For each kind, a jansson object maps the object's name (a key,
 * "NODE/ID", an accessor ID) to the request body that creates the object. */
struct migration_object_set {
    json_t *of[MIGRATION_KINDS];
    /* number of entries added under a name that was already in use */
    size_t merged[MIGRATION_KINDS];
};

struct migration_report {
    /* Called for an object that cannot be migrated. `what` is its kind, for example "key". `name`
     * is raw, unescaped bytes. */
    void (*left_out)(struct migration_report *report, const char *what, struct bytes name,
                     struct bytes why);
    size_t copied;
    size_t removed;
};

void migration_init(struct migration_object_set *migration);
void migration_done(struct migration_object_set *migration);
size_t migration_count_objects(const struct migration_object_set *migration,
                               enum migration_data_category area);
/* Describes the problem in `*gap` if entries of the area were merged because they had the same
 * name. Keeps an existing message. */
void migration_flag_duplicate_names(const struct migration_object_set *migration,
                                    enum migration_data_category area, struct err_note *gap);
/* Reports `count` skipped objects of one kind in a single entry, "WHAT (COUNT of them)". Does
 * nothing if `count` is 0. */
void migration_report_skipped_count(struct migration_report *report, const char *what, size_t count,
                                    const char *why);

/* ---- incremental parsing of Consul's state.bin ----------------------------------------------- */

/* One record of state.bin. All of its data is borrowed and valid only during the callback. */
struct migration_snapshot_record {
    enum migration_object_kind kind;
    const json_t *object; /* the object as in Consul's API; NULL for a KV key */
    const json_t *node;   /* the node of a service or check */
    struct bytes key;
    struct kv_record of_key;
    size_t values; /* number of MessagePack values in the record */
};

struct migration_record_sink {
    /* Receives one record. To stop the reader, return an error with a message in `note`. */
    enum err (*take)(struct migration_record_sink *sink,
                     const struct migration_snapshot_record *record, struct err_note *note);
};

/* Creates a parser for state.bin that buffers one record of at most 16 MiB at a time. The caller
 * owns the parser; `sink` is borrowed. */
struct migration_snapshot_parser *migration_reader_new(struct migration_record_sink *sink);
/* Parse the next piece of state.bin, and finish parsing. Both return ERR_CORRUPT or ERR_TOO_LARGE
 * with a message in `note`; after an error the reader may only be freed. */
ERR_CHECKED enum err migration_reader_feed(struct migration_snapshot_parser *reader,
                                           struct bytes piece, struct err_note *note);
ERR_CHECKED enum err migration_reader_end(struct migration_snapshot_parser *reader,
                                          struct migration_report *report, struct err_note *note);
/* Frees the reader. Accepts NULL. */
void migration_reader_free(struct migration_snapshot_parser *reader);
/* Adds a snapshot record to the migration. The record's kind must be below MIGRATION_KINDS. */
void migration_add_record(struct migration_object_set *migration,
                          const struct migration_snapshot_record *record);

/* ---- calling an API (`api` holds its address and the token to use) --------------------------- */

/* Counts the sessions of the cluster at `api`. Returns the same errors as
 * migration_read_category. */
ERR_CHECKED enum err migration_count_sessions(const struct http_call *api, size_t *ret_count,
                                              struct err_note *note);

/* A running Consul, and what earlier responses have shown of it. See docs/adr/0064. */
struct migration_source {
    struct http_call api;
    /* Set if the source's data is older than before, or belongs to another cluster. The caller
     * resets this flag. */
    bool was_rolled_back;
    /* Why the last migration_read_category may have missed data. Empty if the read was complete. */
    struct err_note gap;

    /* The remaining fields are private. */
    json_t *indexes;  /* the last X-Consul-Index of each list endpoint */
    json_t *servers;  /* node IDs of the source's servers, as keys */
    json_t *raw_keys; /* maps a KV key as JSON shows it to the exact keys found for it */
    size_t probes;    /* requests made so far to find exact keys */
};

/* The slices of `api` are borrowed until migration_source_done. */
void migration_source_init(struct migration_source *source, const struct http_call *api);
void migration_source_done(struct migration_source *source);
/* Writes a fingerprint to `dest` that changes whenever the area's data changes. Returns the same
 * errors as migration_read_category. */
ERR_CHECKED enum err migration_fingerprint_category(struct migration_source *source,
                                                    enum migration_data_category area,
                                                    char dest[MIGRATION_FINGERPRINT_MAX],
                                                    struct err_note *note);
/* Reads one area from the source's API into an empty migration, and sets `source->gap`. Returns
 * ERR_DENIED if the API rejects a request, ERR_BAD_INPUT if it is not a Consul-compatible API, or
 * an error of http_call. Every error sets `note`. */
ERR_CHECKED enum err migration_read_category(struct migration_source *source,
                                             enum migration_data_category area,
                                             struct migration_object_set *migration,
                                             struct err_note *note);
/* Call after migration_read_category. Sets source->gap if the source still returns an ACL object or
 * a query that is in `copied` but was not `listed`. Errors as migration_read_category. */
ERR_CHECKED enum err migration_confirm_deletions(struct migration_source *source,
                                                 enum migration_data_category area,
                                                 const struct migration_object_set *listed,
                                                 const struct migration_object_set *copied,
                                                 struct err_note *note);
/* Reports the namespaces and partitions of Consul Enterprise that the token does not belong to.
 * Errors as migration_read_category. */
ERR_CHECKED enum err migration_report_namespaces(const struct http_call *api,
                                                 struct migration_report *report,
                                                 struct err_note *note);
/* Reports each key, node, service and check of the area that is in `copied` but is not listed by
 * the cluster at `api`. Returns the same errors as migration_read_category. */
ERR_CHECKED enum err migration_report_missing_copies(const struct http_call *api,
                                                     enum migration_data_category area,
                                                     const struct migration_object_set *copied,
                                                     struct migration_report *report,
                                                     struct err_note *note);

struct migration_import_params {
    const struct migration_object_set *wanted;
    bool is_partial; /* the source may have more than `wanted`, so nothing is removed */
    /* `wanted` is from one point in time, so a dangling link refers to a deleted object */
    bool is_point_in_time;
    /* The objects copied to this cluster so far, as they were when copied; updated after each
     * response. Objects of `wanted` that differ from it are written, and objects that are only in
     * `copied` are removed. */
    struct migration_object_set *copied;
    /* objects reported as skipped; they are retried, but reported again only if they change */
    struct migration_object_set *reported;
    struct migration_report *report;
};

/* Writes one area of `import->wanted` to the cluster at `api`. Skips and reports any object that is
 * rejected because of its content. Does not touch registrations on the cluster's own nodes and
 * agents, and never removes the caller's own token. Returns the same errors as
 * migration_read_category; after an error the work is partly done, and repeating the call completes
 * it. */
ERR_CHECKED enum err migration_import_category(const struct http_call *api,
                                               enum migration_data_category area,
                                               const struct migration_import_params *import,
                                               struct err_note *note);

#endif
