/* A migration, inside.
 *
 * Place: serve/consul only. */
#ifndef CONSUL_CONSUL_MIGRATION_PRIV_H
#define CONSUL_CONSUL_MIGRATION_PRIV_H

#include "consul/consul_migration.h"

enum {
    MIGRATION_BATCH = 64 /* requests under way together */
};

#define MIGRATION_MANAGEMENT_ID "00000000-0000-0000-0000-000000000001"

/* The first kind of each area, and the end. */
static const uint8_t MIGRATION_FIRST[MIGRATION_AREAS + 1] = {
    MIGRATION_KEY, MIGRATION_NODE, MIGRATION_POLICY, MIGRATION_QUERY, MIGRATION_KINDS};

/* A field that is a string; else "". Borrowed. */
const char *migration_text(const json_t *thing, const char *field);
/* Whether each cluster has it by itself. */
bool migration_is_own(enum migration_kind kind, const json_t *thing);
/* The fields of it that travel, without those that say nothing; owned by the caller. */
json_t *migration_pick(enum migration_kind kind, const json_t *thing);
/* Whether a policy or identity holds in this data center. */
bool migration_holds_in(const json_t *thing, const char *datacenter);
/* Notes in a policy that it did not hold where it comes from; datacenter "": that is not known. */
void migration_note_idle(json_t *policy, const char *datacenter);
/* Whether who has this policy might do more without it. */
bool migration_restricts(const json_t *policy);
/* A policy's or role's name as it is here; owned by the caller. */
json_t *migration_access_name(const char *name);
/* The same of a whole policy, role or token. *ret_why: why it cannot be here; NULL: it can. */
json_t *migration_access_here(enum migration_kind kind, const json_t *body, const char *datacenter,
                              const char **ret_why);

/* Requests that are made together. Zeroed, with a side and on_answer, to begin. */
struct migration_batch {
    const struct http_call *side;
    /* Of what was done or refused for good. Anything but ERR_OK ends the work. */
    enum err (*on_answer)(struct migration_batch *batch, struct bytes about,
                          const struct http_reply *reply);
    struct err_note *note;
    enum err err; /* the first one: nothing is asked after it */

    size_t count;
    struct http_call calls[MIGRATION_BATCH];
    struct buf texts[MIGRATION_BATCH];
    struct bytes about[MIGRATION_BATCH];
};

struct migration_ask {
    enum http1_method method;
    const char *path;
    struct bytes rest;  /* of the path; is encoded */
    const char *query;  /* with its question mark; NULL: none */
    const json_t *json; /* the body; or */
    struct bytes base64;
    struct bytes about; /* for on_answer; borrowed until then */
};

void migration_batch_add(struct migration_batch *batch, const struct migration_ask *ask);
/* Makes those that wait. The batch's first error. */
ERR_CHECKED enum err migration_batch_end(struct migration_batch *batch);
/* One GET. *ret_json: the caller's; NULL for 404, and for 401, by which tokens are off. */
ERR_CHECKED enum err migration_get(const struct http_call *side, const char *target,
                                   json_t **ret_json, struct err_note *note);
/* ERR_DENIED, with the answer in the note. */
enum err migration_refused(const struct http_reply *reply, struct err_note *note);

#endif
