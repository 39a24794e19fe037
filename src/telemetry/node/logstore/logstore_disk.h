/* What the host of a log store (logstore.h) tells it about the use of its disk. */
#ifndef LOGSTORE_LOGSTORE_DISK_H
#define LOGSTORE_LOGSTORE_DISK_H

#include "logstore/logstore.h"

/* While the disk is full, the store accepts no data. It keeps the newest files that fit its disk
 * limit, and deletes the others without rewriting any. */
void logstore_set_disk_full(struct logstore *store, bool is_full);
/* Makes the store keep a list of its files from now on, so that a start notices missing ones. Call
 * it only if no version that would leave the list outdated can run on this directory again. */
void logstore_keep_file_list(struct logstore *store);

#endif
