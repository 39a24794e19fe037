/* Declares the steps of parsing a service file that the files of this module share. */
#ifndef SERVICE_FILE_DOC_MANIFEST_PRIV_H
#define SERVICE_FILE_DOC_MANIFEST_PRIV_H

#include "service_file/doc_manifest.h"

/* Returns ERR_BAD_INPUT if the file has a key that is known from another tool. The note then names
 * the equivalent key. */
ERR_CHECKED enum err doc_manifest_reject_other_tool_keys(const struct doc *root,
                                                         struct err_note *note);
/* Renames scale.stabilization_window to the schema's name for it. Returns ERR_BAD_INPUT if the file
 * has both names or an unknown key under "scale", or ERR_FULL. */
ERR_CHECKED enum err doc_manifest_rename_window_key(struct doc *root, struct arena *arena,
                                                    struct err_note *note);
/* Like doc_manifest, for a parsed mapping, which it rewrites. */
ERR_CHECKED enum err doc_manifest_from_tree(struct doc *root, struct arena *arena,
                                            struct bytes *ret_fields, struct manifest *ret_manifest,
                                            struct err_note *note);
/* Returns ERR_BAD_INPUT with a note that quotes the text of `at`, and gives its position. */
enum err doc_reject_key(const struct doc *at, struct err_note *note, const char *why);

/* Removes `key` from the mapping, and returns its value or NULL. */
struct doc *doc_remove_key(struct doc *map, const char *key);

#endif
