/* Tells from the names of a database's files whether its server has shut down. */
#ifndef SHUTDOWN_EVIDENCE_SHUTDOWN_EVIDENCE_H
#define SHUTDOWN_EVIDENCE_SHUTDOWN_EVIDENCE_H

#include "bytes/bytes.h"

/* True if the database system, named as in volume_live.h, has a file that shows this. */
bool shutdown_evidence_exists(struct bytes system);
/* True for a file that a server deletes or empties when it shuts down. */
bool shutdown_evidence_is_open_file(struct bytes path, uint64_t size);

#endif
