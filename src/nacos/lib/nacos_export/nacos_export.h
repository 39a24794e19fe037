/* Reads the zip file that Nacos's console exports: the documents of one namespace.
 *
 * The archive has a file GROUP/DATAID for each document. Newer exports list the documents and their
 * types in .metadata.yml; older ones may name applications in .meta.yml. An archive that a person
 * has unpacked and zipped again may also have an enclosing folder, backslashes and system files.
 *
 * Source: ConfigController.exportConfig and exportConfigV2 in Nacos. */
#ifndef NACOS_EXPORT_NACOS_EXPORT_H
#define NACOS_EXPORT_NACOS_EXPORT_H

#include "mem/mem.h"

enum {
    /* Limit (bytes): A file for `flotilla import nacos`, packed and unpacked. */
    NACOS_EXPORT_MAX = 256 * 1024 * 1024,
    /* Limit (count): The files and folders in a file for `flotilla import nacos`. */
    NACOS_EXPORT_ENTRIES_MAX = 200000
};

struct nacos_exported {
    struct bytes path; /* GROUP/DATAID */
    struct bytes group;
    struct bytes data_id;
    struct bytes content; /* UTF-8 */
    struct bytes type;    /* empty if the metadata has none */
    bool is_listed;       /* the metadata names the document */
    bool is_skipped;      /* the file has been reported as unusable */
};

struct nacos_export {
    /* Set by the caller. Called for a file or a listed document that cannot be imported, and for
     * one that can but that the user must know about. */
    void (*report)(struct nacos_export *self, bool is_skipped, struct bytes path, const char *why);

    /* The results, valid until nacos_export_done. */
    struct nacos_exported *documents; /* sorted by path */
    size_t count;
    bool has_list;       /* the archive has .metadata.yml */
    size_t listed;       /* the documents in that file */
    size_t labelled;     /* documents with a description, tags or an application's name */
    size_t system_files; /* such as .DS_Store, which are ignored */

    struct arena arena; /* private */
};

/* Fails with ERR_BAD_INPUT or ERR_TOO_LARGE and a note if the archive or its metadata is unusable.
 * Call nacos_export_done afterwards in any case. */
ERR_CHECKED enum err nacos_export_read(struct nacos_export *self, struct bytes file,
                                       struct err_note *note);
/* Returns the document with this path, or NULL. */
struct nacos_exported *nacos_export_find(const struct nacos_export *self, struct bytes path);
void nacos_export_done(struct nacos_export *self);

#endif
