/* Remembers which documents the services of isolated projects have read or listened to on this
 * node, whether or not the documents exist (ADR 0188).
 *
 * The set is only in this process's memory. Listeners fill it again when they reconnect. If it gets
 * crowded, a new key may replace an older one. */
#ifndef WANTED_DOCUMENTS_WANTED_DOCUMENTS_H
#define WANTED_DOCUMENTS_WANTED_DOCUMENTS_H

#include "bytes/bytes.h"

/* Only the thread of the Nacos frontend may add keys. Any thread may look them up. */
void wanted_documents_add(struct bytes key);
bool wanted_documents_have(struct bytes key);

#endif
