/* Keeps the telemetry of projects apart (ADR 0177): confines queries to the data of some projects,
 * and attributes the data that a deployed service sends. lines/owner.h says who owns a stream. */
#ifndef ATTRIBUTION_ATTRIBUTION_H
#define ATTRIBUTION_ATTRIBUTION_H

#include "access/access_project.h"
#include "lines/batch.h"
#include "logql_promql_parser/ql_parser.h"

/* ---- reading --------------------------------------------------------------------------------- */

/* The data that a query may read. */
struct attribution_scope {
    struct access_members members; /* only those of the readable projects */
    /* If true, a matcher such as service="orders" means the member with that short name. */
    bool has_short_names;
};

/* Appends `text` with a matcher for the scope in each of its selectors. `is_selector` says that the
 * text is a single selector. Returns the errors of ql_parse. */
ERR_CHECKED enum err attribution_confine_query(const struct attribution_scope *scope,
                                               struct bytes text, enum ql_dialect dialect,
                                               bool is_selector, struct buf *to,
                                               struct err_note *note);

/* ---- writing --------------------------------------------------------------------------------- */

/* The deployed service from which a batch comes. */
struct attribution_sender {
    struct access_member service;
    struct access_members members;
    /* If false, a service that is not isolated may use the names of other such services. */
    bool protects_all_projects;
    /* Returns a flag for each byte of `text` that is true within a secret, or NULL if there is no
     * secret. The caller frees the flags. The function is NULL if the service has no secrets. */
    bool *(*find_secrets)(const void *secrets, struct bytes text);
    const void *secrets;
};

/* Returns the name, or BATCH_NO_SERVICE if Flotilla stores its own data under that name. */
struct bytes attribution_unreserved_name(struct bytes name);
/* Rewrites the streams that `writer` has written from offset `start` on. Names that the sender may
 * not use are replaced, and its secrets are masked. Errors are left in `writer`. */
void attribution_rewrite_batch(const struct attribution_sender *sender, struct batch_writer *writer,
                               size_t start);

#endif
