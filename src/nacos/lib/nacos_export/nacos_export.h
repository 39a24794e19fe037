/* Reads the documents that `flotilla import nacos` copies: the zip file that Nacos's console
 * exports for one namespace, a folder with the same layout, or an SQL dump (nacos_dump.c).
 *
 * The archive has a file GROUP/DATAID for each document. Newer exports list the documents and their
 * types in .metadata.yml; older ones may name applications in .meta.yml. An archive that a person
 * has unpacked and zipped again may also have an enclosing folder, backslashes and system files.
 *
 * Source: ConfigController.exportConfig and exportConfigV2 in Nacos. */
#ifndef NACOS_EXPORT_NACOS_EXPORT_H
#define NACOS_EXPORT_NACOS_EXPORT_H

#include "mem/mem.h"
#include "nacos_document/nacos_document.h"

enum {
    /* Limit (bytes): A file for `flotilla import nacos`, packed and unpacked. */
    NACOS_EXPORT_MAX = 256 * 1024 * 1024,
    /* Limit (count): The files and folders, or the rows, that `flotilla import nacos` reads. */
    NACOS_EXPORT_ENTRIES_MAX = 200000
};

struct nacos_exported {
    struct bytes path;   /* GROUP/DATAID, after NAMESPACE/ if `tenant` is set */
    struct bytes tenant; /* empty if the source has one namespace, and does not name it */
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
    struct bytes only_tenant; /* if set, nacos_export_add leaves out the other namespaces */

    /* The results, valid until nacos_export_done. */
    struct nacos_exported *documents; /* sorted by path */
    size_t count;
    bool has_list;       /* the archive has .metadata.yml */
    size_t listed;       /* the documents in that file */
    size_t labelled;     /* documents with a description, tags or an application's name */
    size_t system_files; /* such as .DS_Store, which are ignored */

    size_t of_other_tenants;

    /* The remaining fields are private. */
    struct arena arena;
    struct buf added; /* array of struct nacos_exported */
};

/* Fails with ERR_BAD_INPUT or ERR_TOO_LARGE and a note if the archive or its metadata is unusable.
 * Call nacos_export_done afterwards in any case. */
ERR_CHECKED enum err nacos_export_read(struct nacos_export *self, struct bytes file,
                                       struct err_note *note);
/* Like nacos_export_read, for a dump of Nacos's MySQL database. */
ERR_CHECKED enum err nacos_export_read_dump(struct nacos_export *self, struct bytes file,
                                            struct err_note *note);

/* A file of a folder. The slices are borrowed. */
struct nacos_loose_file {
    struct bytes path; /* GROUP/DATAID, or the name of a metadata file */
    struct bytes content;
    const char *fault; /* why the file could not be read, or NULL */
};

/* Like nacos_export_read, for the files of a folder. */
ERR_CHECKED enum err nacos_export_read_files(struct nacos_export *self,
                                             const struct nacos_loose_file *files, size_t count,
                                             struct err_note *note);

/* These three collect the documents of a source that names their namespaces. nacos_export_add
 * copies its arguments. Both fallible functions fail as nacos_export_read does. */
void nacos_export_begin(struct nacos_export *self);
ERR_CHECKED enum err nacos_export_add(struct nacos_export *self, struct nacos_document_name name,
                                      struct bytes content, struct bytes type,
                                      struct err_note *note);
ERR_CHECKED enum err nacos_export_finish(struct nacos_export *self, struct err_note *note);

/* Returns the document with this path, or NULL. */
struct nacos_exported *nacos_export_find(const struct nacos_export *self, struct bytes path);
void nacos_export_done(struct nacos_export *self);

#endif
