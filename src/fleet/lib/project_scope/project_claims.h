/* Lists what the releases of projects use, and compares such claims (ADR 0177). */
#ifndef PROJECT_SCOPE_PROJECT_CLAIMS_H
#define PROJECT_SCOPE_PROJECT_CLAIMS_H

#include "project_scope/project_scope.h"

enum project_claim_kind {
    PROJECT_CLAIM_SERVICE, /* an entry of `needs` */
    PROJECT_CLAIM_SIDECAR,
    PROJECT_CLAIM_EXTERNAL, /* a service that is not deployed; all projects may name it */
    PROJECT_CLAIM_REGISTER, /* the service's own name, or a `register:` entry */
    PROJECT_CLAIM_SECRET,
    PROJECT_CLAIM_VOLUME,
    PROJECT_CLAIM_HOST, /* empty for a route that matches every host */
    PROJECT_CLAIM_PORT,
    PROJECT_CLAIM_QUEUE,
    PROJECT_CLAIM_SUBJECT,
    PROJECT_CLAIM_KEY,
    PROJECT_CLAIM_ZNODE
};

/* Something that a release uses, by its cluster-wide name. */
struct project_claim {
    enum project_claim_kind kind;
    struct bytes name;
    const struct manifest *of; /* with the project of its service; NULL for the gateway file */
    bool is_read_only;
};

/* The claims of the releases that are stable or being rolled out. Those of other projects are
 * included only if one side is isolated. Everything is borrowed from the transaction. */
struct project_claims {
    struct table_txn *txn;
    const struct manifest *deployed; /* the manifest for which the claims were collected */
    struct bytes name;               /* its cluster-wide name */
    struct buf own;                  /* array of struct project_claim */
    struct buf outside;              /* likewise */
    struct arena arena;
};

#define PROJECT_CLAIMS_FOREACH(claim, array)                                                       \
    for (const struct project_claim *(claim) = (const void *)(array)->data;                        \
         (claim) != NULL && (const uint8_t *)(claim) < (array)->data + (array)->len; (claim)++)

/* Call project_claims_free even after an error. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err project_claims_collect(struct table_txn *txn, const struct manifest *deployed,
                                            struct bytes name, struct project_claims *ret_claims);
void project_claims_free(struct project_claims *claims);
/* Converts an entry of `needs`. Returns false if the entry claims nothing. */
bool project_claim_of_need(struct bytes entry, const struct manifest *of,
                           struct project_claim *ret_claim);
/* Appends the claims of one manifest to an array. */
void project_claims_list(const struct manifest *manifest, struct buf *to);

/* Returns the word for the kind in `needs`, in `offer` and in messages. */
const char *project_claim_word(enum project_claim_kind kind);
/* True if `whole` includes everything that `part` names. */
bool project_claim_covers(const struct project_claim *whole, const struct project_claim *part);
/* True if the two name something in common. */
bool project_claims_overlap(const struct project_claim *a, const struct project_claim *b);
/* True if the name belongs to the project whoever uses it, such as the key LABEL/x. */
bool project_claim_is_named_after(const struct project_claim *claim, struct bytes project);

#endif
