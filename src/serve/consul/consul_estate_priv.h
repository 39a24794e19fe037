/* The estate, inside.
 *
 * Place: serve/consul only. */
#ifndef CONSUL_CONSUL_ESTATE_PRIV_H
#define CONSUL_CONSUL_ESTATE_PRIV_H

#include "consul/consul_estate.h"

enum {
    ESTATE_BATCH = 64 /* requests under way together */
};

#define ESTATE_MANAGEMENT_ID "00000000-0000-0000-0000-000000000001"

/* The first kind of each area, and the end. */
static const uint8_t ESTATE_FIRST[ESTATE_AREAS + 1] = {ESTATE_KEY, ESTATE_NODE, ESTATE_POLICY,
                                                       ESTATE_KINDS};

/* A field that is a string; else "". Borrowed. */
const char *estate_text(const json_t *thing, const char *field);
/* Adds one, as Consul's API or its snapshot has it; what is the cluster's own is passed over. node:
 * of a service. A key's Flags are a string, its Value is base64. */
void estate_add(struct estate *estate, enum estate_kind kind, const json_t *thing,
                const json_t *node);

/* Requests that are made together. Zeroed, with a side and on_answer, to begin. */
struct estate_batch {
    const struct estate_side *side;
    /* Of a status below 500 but 429. Anything but ERR_OK ends the work. */
    enum err (*on_answer)(struct estate_batch *batch, struct bytes about,
                          const struct http_reply *reply);
    struct err_note *note;
    enum err err; /* the first one: nothing is asked after it */

    size_t count;
    struct http_call calls[ESTATE_BATCH];
    struct buf texts[ESTATE_BATCH];
    struct bytes about[ESTATE_BATCH];
};

struct estate_ask {
    enum http1_method method;
    const char *path;
    struct bytes rest;  /* of the path; is encoded */
    const char *query;  /* with its question mark; NULL: none */
    const json_t *json; /* the body; or */
    struct bytes base64;
    struct bytes about; /* for on_answer; borrowed until then */
};

void estate_batch_add(struct estate_batch *batch, const struct estate_ask *ask);
/* Makes those that wait. The batch's first error. */
ERR_CHECKED enum err estate_batch_end(struct estate_batch *batch);
/* One GET. *ret_json: the caller's; NULL for 404, and for 401, by which tokens are off. */
ERR_CHECKED enum err estate_get(const struct estate_side *side, const char *target,
                                json_t **ret_json, struct err_note *note);
/* ERR_DENIED, with the answer in the note. */
enum err estate_refused(const struct http_reply *reply, struct err_note *note);

#endif
