/* Normalizes gateway configuration files and service files before they are validated: rewrites
 * shorthand and alternative spellings into the canonical form that the schemas expect.
 *
 * Used by the parsers of these two file types. Only unambiguous shorthand is rewritten. Anything
 * else is left unchanged, and is rejected later with its line and column. */
#ifndef GATEWAY_FILE_DOC_SHORTHAND_H
#define GATEWAY_FILE_DOC_SHORTHAND_H

#include "doc/doc.h"

/* Like doc_parse, but returns a mutable tree and rejects an empty file. */
ERR_CHECKED enum err doc_written_parse(struct bytes text, struct arena *tree, struct doc **ret_root,
                                       struct err_note *note);
/* Normalize, in place, the values of a route, a gateway service or a service file. `tree` is the
 * arena that holds the document. They return ERR_TOO_LARGE if the arena is full, and ERR_BAD_INPUT
 * with a note for an invalid international host name. */
ERR_CHECKED enum err doc_written_route(struct doc *route, struct arena *tree,
                                       struct err_note *note);
ERR_CHECKED enum err doc_written_service(struct doc *service, struct arena *tree,
                                         struct err_note *note);
ERR_CHECKED enum err doc_normalize_service_file(struct doc *file, struct arena *tree,
                                                struct err_note *note);
/* True if a route or a service file, before it is normalized, has a URL scheme in the patterns
 * under `key`, but no key `scheme`. */
bool doc_written_drops_scheme(const struct doc *route, const char *key);

#endif
