/* Writes a manifest as JSON or YAML, with all default values filled in. The output is a service
 * file equivalent to the original. */
#ifndef MANIFEST_MANIFEST_SHOW_H
#define MANIFEST_MANIFEST_SHOW_H

#include "manifest/manifest.h"
#include "json/json_out.h"

enum {
    MANIFEST_KEY_MAX = 64
};

/* Writes the manifest as one JSON object. Returns ERR_FULL if the output does not fit. */
ERR_CHECKED enum err manifest_show(const struct manifest *manifest, struct json_out *out);
/* Likewise, without the keys that require a feature level above `level`. */
ERR_CHECKED enum err manifest_show_up_to_level(const struct manifest *manifest, uint32_t level,
                                               struct json_out *out);
/* Likewise, also with placeholders for the values of variables and, if `hides_commands`, for
 * commands and the query strings of probes. They say whether `other` has another value. */
ERR_CHECKED enum err manifest_show_hidden(const struct manifest *manifest,
                                          const struct manifest *other, bool hides_commands,
                                          uint32_t level, struct json_out *out);
/* Appends the manifest as YAML. `fields` is the row that the manifest was loaded from; values
 * missing from that row are marked as defaults. Returns ERR_FULL if the output does not fit. */
ERR_CHECKED enum err manifest_show_yaml(const struct manifest *manifest, struct bytes fields,
                                        struct buf *to);
/* Returns true if the row `fields` has a key that feature level `level` lacks, and then writes the
 * key's full name, such as "limit.files". */
bool manifest_find_unsupported_key(struct bytes fields, uint32_t level,
                                   char dest[MANIFEST_KEY_MAX]);

#endif
