/* Applies attribution.h to the data that a deployed service sends. Any thread may call these
 * functions, unless their comment names one. */
#ifndef INGEST_INGEST_SERVICE_H
#define INGEST_INGEST_SERVICE_H

#include "lines/batch.h"

struct node_edge;

/* The deployed service from which data comes. */
struct ingest_service {
    struct bytes name;
    /* Not empty if the sender's credential says that it is isolated in this project. Otherwise the
     * published members decide. */
    struct bytes isolated_project;
    bool protects_all_projects; /* the result of ingest_protects_all_projects */
};

/* True if projects that are not isolated are also protected from each other's telemetry. That
 * requires ACLs, and a cluster that was founded at LEVEL_FIFTH or later: in an older cluster, a
 * deployed collector may rely on forwarding the data of other projects. Call it on `edge`'s
 * thread. */
bool ingest_protects_all_projects(struct node_edge *edge);

/* True if the spans of the service's instances get the service's name in place of their own. That
 * holds for isolated services, and in clusters that were founded at LEVEL_FIFTH or later: queries
 * in an older cluster may select the application's name. Call it on `edge`'s thread. */
bool ingest_renames_spans(struct node_edge *edge, const struct ingest_service *service);

/* Rewrites the streams that `writer` has written from offset `start` on. */
void ingest_attribute_batch(const struct ingest_service *service, struct batch_writer *writer,
                            size_t start);

/* Searches texts for secrets. `find` is as in struct attribution_sender. */
struct ingest_secret_finder {
    void *(*create)(const struct bytes *values, size_t count); /* borrows the values */
    bool *(*find)(const void *finder, struct bytes text);
    void (*destroy)(void *finder);
};

struct ingest_secrets;

/* Masks these values in the data of `service` until the result is passed to ingest_remove_secrets.
 * `values` is a sequence of blobs, and is copied. */
struct ingest_secrets *ingest_add_secrets(struct bytes service, struct bytes values,
                                          const struct ingest_secret_finder *finder);
/* Overwrites each byte of these values in `text` with a star. */
void ingest_mask_secrets(const struct ingest_secrets *secrets, uint8_t *text, size_t len);
/* Accepts NULL. */
void ingest_remove_secrets(struct ingest_secrets *secrets);

#endif
