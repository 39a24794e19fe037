/* What the host of a log store (logstore.h) tells it about the use of its disk. */
#ifndef LOGSTORE_LOGSTORE_DISK_H
#define LOGSTORE_LOGSTORE_DISK_H

#include "logstore/logstore.h"

/* While the disk is full, the store accepts no data. It keeps the newest files that fit its disk
 * limit, and deletes the others without rewriting any. */
void logstore_set_disk_full(struct logstore *store, bool is_full);

#endif
