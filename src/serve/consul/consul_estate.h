/* The estate: what Consul's API shows of a cluster, on its way from a Consul to this one. It is
 * read from a snapshot or from an API, Consul's or ours, and brought here by the requests that any
 * client could make.
 *
 * Place: serve/consul, for PUT /v1/snapshot and `flotilla import consul`. All calls block. Why:
 * docs/adr/0037-consuls-snapshots.md. */
#ifndef CONSUL_CONSUL_ESTATE_H
#define CONSUL_CONSUL_ESTATE_H

#include "http/http_call.h"
#include "progress/progress.h"

#include <jansson.h>

/* Each may need those before it. */
enum estate_kind {
    ESTATE_KEY,
    ESTATE_NODE,
    ESTATE_SERVICE,
    ESTATE_CHECK,
    ESTATE_POLICY,
    ESTATE_ROLE,
    ESTATE_TOKEN,
    ESTATE_KINDS
};

/* Kinds that are read and brought together. */
enum estate_area {
    ESTATE_KEYS,
    ESTATE_CATALOG,
    ESTATE_ACCESS,
    ESTATE_AREAS
};

enum {
    ESTATE_STATE_MAX = 512 * 1024 * 1024, /* of a snapshot's state.bin, and of one answer */
    ESTATE_MARK_MAX = 80
};

/* Objects of jansson: by its name (a key, "NODE/ID", an accessor), the body that makes it. */
struct estate {
    json_t *of[ESTATE_KINDS];
};

/* An API. */
struct estate_side {
    struct http_call call;     /* where, with which token; method, target and body are not used */
    struct progress *progress; /* may end the work with ERR_CANCELED; NULL: nothing does */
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
size_t estate_count(const struct estate *estate);
/* The area of `from` becomes that of `to`, which loses its own. */
void estate_move(struct estate *from, struct estate *to, enum estate_area area);

/* Adds what Consul's state.bin has. ERR_CORRUPT or ERR_TOO_LARGE, with a note. */
ERR_CHECKED enum err estate_of_state(struct bytes state, struct estate *estate,
                                     struct estate_report *report, struct err_note *note);
/* A text that changes with the area. Errors as the next. */
ERR_CHECKED enum err estate_mark(const struct estate_side *side, enum estate_area area,
                                 char dest[ESTATE_MARK_MAX], struct err_note *note);
/* Adds what the API shows of the area. ERR_DENIED: it refuses; ERR_BAD_INPUT: it is none of
 * Consul's kind; others as http_call; all with a note. */
ERR_CHECKED enum err estate_read(const struct estate_side *side, enum estate_area area,
                                 struct estate *estate, struct err_note *note);

struct estate_move {
    const struct estate *wanted;
    const struct estate *before; /* what differs from it is written; what it has more is removed */
    bool spares_members;         /* what is on the cluster's own nodes and agents is not touched */
    struct estate_report *report;
};

/* One that is refused for what it is, is left out. The caller's own token is never removed. Errors
 * as estate_read; then a part is done, and the same call does the rest. */
ERR_CHECKED enum err estate_bring(const struct estate_side *side, enum estate_area area,
                                  const struct estate_move *move, struct err_note *note);

#endif
