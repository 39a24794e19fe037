/* Declarations that the parsers of the doc module share. */
#ifndef DOC_DOC_PRIV_H
#define DOC_DOC_PRIV_H

#include "doc/doc.h"

#define DOC_TOO_DEEP "values are nested too deeply: the limit is 64 levels"
_Static_assert(DOC_DEPTH_MAX == 64, "DOC_TOO_DEEP names the limit");

/* Moves the entries of the mapping `sources` and of its later siblings into `map`. An entry is
 * dropped if `map` or an earlier source has its key. */
void doc_merge(struct doc *map, struct doc *sources);
/* Reports that the tree does not fit into its arena. Returns ERR_TOO_LARGE. */
enum err doc_refuse_size(const struct arena *arena, struct err_note *note);

#endif
