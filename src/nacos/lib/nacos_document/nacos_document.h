/* Maps Nacos's configuration documents to keys of the key/value store (ADR 0188).
 *
 * The key is [PROJECT/]nacos/NAMESPACE/GROUP/DATAID, without any escapes. Only the data ID may
 * contain slashes, so two documents never have the same key. The value is the content, and the
 * key's flags are the type. */
#ifndef NACOS_DOCUMENT_NACOS_DOCUMENT_H
#define NACOS_DOCUMENT_NACOS_DOCUMENT_H

#include "bytes/bytes.h"

enum {
    NACOS_MD5_TEXT = 33 /* hexadecimal, with the terminating zero */
};

/* A document's name, as a client spells it. */
struct nacos_document_name {
    /* NAMESPACE in the caller's project, or PROJECT/NAMESPACE. An empty namespace is "public". */
    struct bytes tenant;
    struct bytes group;
    struct bytes data_id;
};

/* These two write the key of a namespace's folder, with its final slash, and of a document.
 * `project` is the caller's isolated project, or empty. They fail with ERR_BAD_INPUT or
 * ERR_TOO_LARGE and a note. `to` must be empty, with the limit KV_KEY_MAX. */
ERR_CHECKED enum err nacos_document_folder(struct bytes project, struct bytes tenant,
                                           struct buf *to, struct err_note *note);
ERR_CHECKED enum err nacos_document_key(struct bytes project,
                                        const struct nacos_document_name *name, struct buf *to,
                                        struct err_note *note);

/* Removes the first entry from the parameter Listening-Configs of a long poll. An entry is
 * DATAID 2 GROUP 2 MD5 [2 TENANT] 1, where 1 and 2 are bytes. The results borrow from `list`.
 * Returns ERR_BAD_INPUT for anything else. */
ERR_CHECKED enum err nacos_document_next_polled(struct bytes *list,
                                                struct nacos_document_name *ret_name,
                                                struct bytes *ret_md5);

/* Returns the type of the document with this key and these flags. Flags that name no type, such as
 * 0, stand for the type of the key's extension, or else for "text". */
const char *nacos_document_type(struct bytes key, uint64_t flags);
/* Finds the flags that give the document this type. Returns false if Nacos has no such type. */
bool nacos_document_flags(struct bytes key, struct bytes type, uint64_t *ret_flags);

/* Returns ERR_UNSUPPORTED if OpenSSL has no MD5, as in FIPS mode. */
ERR_CHECKED enum err nacos_document_md5(struct bytes content, char dest[NACOS_MD5_TEXT]);

#endif
