/* Parses a service file into a serialized row with the schema MANIFEST_SHAPE, which the manifest
 * module defines.
 *
 * docs/reference/service-file.md describes the file format. */
#ifndef SERVICE_FILE_DOC_MANIFEST_H
#define SERVICE_FILE_DOC_MANIFEST_H

#include "doc/doc.h"
#include "manifest/manifest.h"

/* Parses a service file into its serialized row (`*ret_fields`) and the loaded struct
 * (`*ret_manifest`). Both point into the arena, which must also have space for the document tree.
 * Returns ERR_BAD_INPUT with a note such as "line 12, column 5: ...", or ERR_TOO_LARGE. */
ERR_CHECKED enum err doc_manifest(struct bytes text, struct arena *arena, struct bytes *ret_fields,
                                  struct manifest *ret_manifest, struct err_note *note);
/* True if nodes set $PORT for the service, so that `env` must not set it. */
bool doc_manifest_assigns_port(const struct manifest *manifest);
/* Older nodes know scale.stabilization_window only by its old name. If the service file `file`
 * has that key, writes an equivalent file with the old name to `to` and returns true. */
bool doc_manifest_rewrite_for_old_nodes(struct bytes file, struct buf *to);

#endif
