/* Recognizes the scratch copies of services, which verify backups (ADR 0178). */
#ifndef MANIFEST_MANIFEST_SCRATCH_H
#define MANIFEST_MANIFEST_SCRATCH_H

#include "bytes/bytes.h"

/* True if `row`, a row of MANIFEST_SHAPE, sets backup.scratch. */
bool manifest_is_scratch(struct bytes row);

#endif
