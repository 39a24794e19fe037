/* The estate: what Consul's API shows of a cluster, on its way from a Consul to this one. It is
 * read from a snapshot or from an API, Consul's or ours. An import brings it here by the requests
 * that any client could make; a restore makes a list of it (consul_estate_items.h).
 *
 * Place: serve/consul, for PUT /v1/snapshot and `flotilla import consul`. Calls of an API block.
 * Why: docs/adr/0037-consuls-snapshots.md. */
#ifndef CONSUL_CONSUL_ESTATE_H
#define CONSUL_CONSUL_ESTATE_H

#include "http/http_call.h"
#include "kv/kv.h"

#include <jansson.h>

/* Each may need those before it. */
enum estate_kind {
    ESTATE_KEY,
    ESTATE_NODE,
    ESTATE_SERVICE,
    ESTATE_CHECK,
    ESTATE_POLICY,
    ESTATE_ROLE,
    ESTATE_METHOD,
    ESTATE_BINDING,
    ESTATE_TOKEN,
    ESTATE_QUERY,
    ESTATE_KINDS,
    ESTATE_SESSION /* of a snapshot alone: no request makes one with its id */
};

/* Kinds that are read and brought together. */
enum estate_area {
    ESTATE_KEYS,
    ESTATE_CATALOG,
    ESTATE_ACCESS,
    ESTATE_QUERIES,
    ESTATE_AREAS
};

enum {
    ESTATE_STATE_MAX = 256 * 1024 * 1024, /* of a snapshot's state.bin */
    ESTATE_MARK_MAX = 96
};

/* Objects of jansson: by its name (a key, "NODE/ID", an accessor), the body that makes it. */
struct estate {
    json_t *of[ESTATE_KINDS];
};

struct estate_report {
    /* Something has no place here. what: "key"; name is raw. */
    void (*left_out)(struct estate_report *report, const char *what, struct bytes name,
                     struct bytes why);
    size_t copied;
    size_t removed;
};

void estate_init(struct estate *estate);
void estate_done(struct estate *estate);
size_t estate_count(const struct estate *estate, enum estate_area area);
/* "WHAT (COUNT of them)" are left out, if there are any. */
void estate_tell_many(struct estate_report *report, const char *what, size_t count,
                      const char *why);

/* ---- Consul's state.bin, piece by piece ------------------------------------------------------ */

/* All is borrowed during the call. */
struct estate_record {
    enum estate_kind kind;
    const json_t *thing; /* as its API has it; NULL: a key */
    const json_t *node;  /* of a service or check */
    struct bytes key;
    struct kv_record of_key;
    size_t values; /* that it is made of */
};

struct estate_sink {
    /* An error, with a note, ends the reading. */
    enum err (*take)(struct estate_sink *sink, const struct estate_record *record,
                     struct err_note *note);
};

/* It holds one record at a time, of at most 16 MiB. Owned by the caller; sink is borrowed. */
struct estate_reader *estate_reader_new(struct estate_sink *sink);
/* Both: ERR_CORRUPT or ERR_TOO_LARGE with a note, after which it is only freed. */
ERR_CHECKED enum err estate_reader_feed(struct estate_reader *reader, struct bytes piece,
                                        struct err_note *note);
ERR_CHECKED enum err estate_reader_end(struct estate_reader *reader, struct estate_report *report,
                                       struct err_note *note);
/* Accepts NULL. */
void estate_reader_free(struct estate_reader *reader);
/* Of any kind below ESTATE_KINDS. */
void estate_add_record(struct estate *estate, const struct estate_record *record);

/* ---- an API: a side is where it is, and with which token ------------------------------------- */

/* How many sessions it has. Errors as estate_read. */
ERR_CHECKED enum err estate_count_sessions(const struct http_call *side, size_t *ret_count,
                                           struct err_note *note);
/* A text that changes with the area. Errors as the next. */
ERR_CHECKED enum err estate_mark(const struct http_call *side, enum estate_area area,
                                 char dest[ESTATE_MARK_MAX], struct err_note *note);
/* Adds what the API shows of the area. ERR_DENIED: it refuses; ERR_BAD_INPUT: it is none of
 * Consul's kind; others as http_call; all with a note. */
ERR_CHECKED enum err estate_read(const struct http_call *side, enum estate_area area,
                                 struct estate *estate, struct err_note *note);

struct estate_move {
    const struct estate *wanted;
    /* What has arrived here, as it was then; follows each answer. What differs from it is written;
     * what it has more is removed. */
    struct estate *copied;
    struct estate *told; /* what was left out: it is tried again, and told again when it differs */
    struct estate_report *report;
};

/* One that is refused for what it is, is left out. What is on the cluster's own nodes and agents is
 * not touched, nor is the caller's own token removed. Errors as estate_read; then a part is done,
 * and the same call does the rest. */
ERR_CHECKED enum err estate_bring(const struct http_call *side, enum estate_area area,
                                  const struct estate_move *move, struct err_note *note);

#endif
