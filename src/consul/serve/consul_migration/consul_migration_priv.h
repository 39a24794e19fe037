/* Declares the helpers that the source files of the Consul migration share. */
#ifndef CONSUL_MIGRATION_CONSUL_MIGRATION_PRIV_H
#define CONSUL_MIGRATION_CONSUL_MIGRATION_PRIV_H

#include "consul_migration/consul_migration.h"
#include "json_in/json_member.h"

enum {
    MIGRATION_BATCH = 64 /* maximum number of concurrent requests */
};

#define MIGRATION_MANAGEMENT_ID "00000000-0000-0000-0000-000000000001"
#define MIGRATION_READ_ONLY_ID  "00000000-0000-0000-0000-000000000002"
#define MIGRATION_ANONYMOUS_ID  "00000000-0000-0000-0000-000000000002"

/* The first object kind of each area. The last entry marks the end of the last area. */
static const uint8_t MIGRATION_FIRST[MIGRATION_AREAS + 1] = {
    MIGRATION_KEY, MIGRATION_NODE, MIGRATION_POLICY, MIGRATION_QUERY, MIGRATION_KINDS};

/* Returns the name of an object kind as a static string, such as "key" or "auth method". */
const char *migration_kind_name(enum migration_object_kind kind);
/* Adds an object in the JSON form of Consul's API. `node` is the node of a service or check. For a
 * key, Flags is a string and Value is base64. */
void migration_add(struct migration_object_set *migration, enum migration_object_kind kind,
                   const json_t *object, const json_t *node);
/* True for the built-in objects that every cluster has: the service "consul" and the management
 * policy. */
bool migration_is_builtin(enum migration_object_kind kind, const json_t *object);
/* Returns a new JSON object with the fields of `object` that are migrated, omitting empty and zero
 * values. The caller owns the result. */
json_t *migration_copy_migrated_fields(enum migration_object_kind kind, const json_t *object);
/* Returns whether a policy or identity applies in `datacenter`. */
bool migration_applies_in_dc(const json_t *object, const char *datacenter);
/* Sets the policy's "Idle" field to whether the policy did not apply in its source data center.
 * Pass "" if that data center is unknown. */
void migration_mark_if_for_other_dc(json_t *policy, const char *datacenter);
/* Returns whether removing this policy from a token could give the token more permissions. */
bool migration_policy_has_nonwrite_rule(const json_t *policy);
/* Returns the name that a Consul policy or role gets in Flotilla. The caller owns the result. */
json_t *migration_convert_acl_name(const char *name);
/* Returns a copy of a policy, role or token, adapted for Flotilla; the caller owns the copy. Sets
 * `*ret_why` to the reason why the object cannot be migrated, or to NULL if it can. */
json_t *migration_convert_acl_object(enum migration_object_kind kind, const json_t *body,
                                     const char *datacenter, const char **ret_why);

/* A batch of requests that are sent concurrently. To initialize it, zero it and set `api` and
 * `on_answer`. */
struct migration_http_batch {
    const struct http_call *api;
    /* Called for each response that is a success or a permanent rejection. Returning an error
     * aborts the batch. */
    enum err (*on_answer)(struct migration_http_batch *batch, struct bytes about,
                          const struct http_reply *reply);
    struct err_note *note;
    enum err err; /* the first error; no requests are sent after it */

    size_t count;
    struct http_call calls[MIGRATION_BATCH];
    struct buf texts[MIGRATION_BATCH];
    struct bytes about[MIGRATION_BATCH];
};

struct migration_http_request {
    enum http1_method method;
    const char *path;
    struct bytes rest;  /* appended to `path`, percent-encoded */
    const char *query;  /* includes the "?"; NULL if there is no query */
    const json_t *json; /* the request body; if NULL, `base64` is decoded and sent */
    struct bytes base64;
    struct bytes about; /* passed to on_answer; must stay valid until then */
};

void migration_batch_add(struct migration_http_batch *batch,
                         const struct migration_http_request *request);
/* Sends the queued requests and handles their responses. Returns the batch's first error. */
ERR_CHECKED enum err migration_batch_send_all(struct migration_http_batch *batch);

/* A batch of GET requests that are sent concurrently. */
struct migration_get_batch {
    struct migration_http_batch batch;
    json_t *answers;   /* array of the parsed responses; JSON null for "not found" */
    char *fingerprint; /* if not NULL, receives hashes of the responses instead of `answers` */
    struct migration_source *source; /* updated from the response headers; may be NULL */
    bool of_lists;                   /* each path is a list endpoint of the source */
    bool is_optional;                /* a rejected request counts as not found */
};

struct migration_get_batch *migration_get_batch_new(const struct http_call *api,
                                                    struct err_note *note);
/* Queues a GET request. `path` must stay valid until migration_get_batch_send_and_free. `rest` is
 * percent-encoded and appended to the path. `query` may be NULL. */
void migration_get_batch_add(struct migration_get_batch *batch, const char *path, struct bytes rest,
                             const char *query);
/* Sends the remaining requests and frees `batch`. The caller owns `*ret_answers`, even after an
 * error. */
ERR_CHECKED enum err migration_get_batch_send_and_free(struct migration_get_batch *batch,
                                                       json_t **ret_answers);
/* Performs one GET request. The caller owns `*ret_json`, which is NULL for status 404, and for 401
 * (ACLs are disabled). */
ERR_CHECKED enum err migration_http_get_json(const struct http_call *api, const char *target,
                                             json_t **ret_json, struct err_note *note);
/* Returns ERR_DENIED and puts the response's status and text into `note`. */
enum err migration_error_from_reply(const struct http_reply *reply, struct err_note *note);

/* Writes to `*gap` why a read is incomplete, unless `*gap` already has a message. */
void migration_set_incomplete_reason(struct err_note *gap, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Adds the entries of /v1/kv/?recurse, each under the exact bytes of its key. Errors as
 * migration_read_category. */
ERR_CHECKED enum err migration_add_keys(struct migration_source *source, const json_t *entries,
                                        struct migration_object_set *migration,
                                        struct err_note *note);
/* Sets `source->gap` if the token's ACL rules may hide part of the area. Returns the same errors as
 * migration_read_category. */
ERR_CHECKED enum err migration_check_token(struct migration_source *source,
                                           enum migration_data_category area,
                                           struct err_note *note);
/* Calls migration_mark_if_for_other_dc for each policy in the array, with the data center of `api`.
 * Returns the same errors as migration_read_category. */
ERR_CHECKED enum err migration_mark_other_dc_policies(const struct http_call *api, json_t *policies,
                                                      struct err_note *note);

#endif
