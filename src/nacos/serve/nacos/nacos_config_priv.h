/* Declares what the files of Nacos's configuration service share (ADR 0188).
 *
 * Every read is linearizable while the node has a quorum. A node without one serves the documents
 * that it has, but never reports a document as missing or a client's copy as outdated. */
#ifndef NACOS_NACOS_CONFIG_PRIV_H
#define NACOS_NACOS_CONFIG_PRIV_H

#include "nacos/nacos_priv.h"
#include "nacos_document/nacos_document.h"
#include "shared_config/shared_config.h"
#include "web/web_read.h"

enum {
    /* Limit (count): The Nacos documents that one connection or long poll listens to. */
    NACOS_CLIENT_LISTENERS_MAX = 10000,
    NACOS_DIGEST_SLOTS = 256
};

/* What the frontend derives from a document's content. */
struct nacos_digest {
    bool is_text; /* clients decode UTF-8, and encode it again to compute the MD5 */
    char md5[NACOS_MD5_TEXT];
};

struct nacos_config {
    struct nacos *nacos;
    struct hash_seed seed;
    struct buf key; /* scratch space for one key */

    /* Recent digests, so that a change is hashed once and not for each listener. */
    struct nacos_cached_digest {
        uint64_t key_hash;
        uint64_t modify_index;
        struct nacos_digest digest;
    } digests[NACOS_DIGEST_SLOTS];

    /* When each key was last changed, from the history up to `times_version`. */
    struct map times;
    uint64_t times_version;

    /* The remaining fields belong to nacos_config_listen.c. */
    struct map listeners;
    struct list unread; /* listeners that have not read a change yet, by `remind_at` */
    struct loop_timer reminder;
    struct node_watch releases;
    struct node_listener events;
};

/* A document as one client sees it, borrowed from a transaction. */
struct nacos_document {
    bool exists;
    struct kv_record record;
    struct nacos_digest digest;
    bool is_beta; /* a configuration release gives this client another value */
};

/* A document that a call names. The slices are valid until the call has ended. */
struct nacos_wanted {
    struct nacos_document_name name;
    struct bytes key;
    struct bytes md5; /* of the client's copy */
};

/* ---- nacos_config.c -------------------------------------------------------------------------- */

/* Returns the caller's project if that is isolated, or else an empty slice. */
struct bytes nacos_config_project(const struct nacos_call *call);
/* Sets `wanted->key` from its name. The errors are those of nacos_document_key. */
ERR_CHECKED enum err nacos_config_resolve(const struct nacos_call *call,
                                          struct nacos_wanted *wanted, struct err_note *note);
/* Reads a document, with the value of a configuration release if that selects the caller. */
ERR_CHECKED enum err nacos_config_get(const struct nacos_call *call, struct table_txn *txn,
                                      struct bytes key, struct nacos_document *ret_document);
/* Forgets the times of changes, which are read from the history again when they are needed. */
void nacos_config_forget_times(struct nacos_config *config);
/* True if a client whose copy has this MD5 must read the document. `is_local` says that the read
 * was not confirmed by a quorum, so the client's copy may be the newer one. */
bool nacos_config_differs(const struct nacos_document *document, struct bytes md5, bool is_local);

/* ---- nacos_config_listen.c ------------------------------------------------------------------- */

void nacos_config_listeners_open(struct nacos_config *config);
void nacos_config_listeners_close(struct nacos_config *config);
/* Records that the call's connection has read the document as of the log index `index`. */
void nacos_config_mark_read(const struct nacos_call *call, const struct nacos_wanted *wanted,
                            uint64_t index);

/* ---- handlers -------------------------------------------------------------------------------- */

void nacos_config_listen(struct nacos_call *call);
void nacos_config_poll(struct nacos_call *call);
void nacos_config_search(struct nacos_call *call);

#endif
