/* Removes repeated entries from one batch. */
#ifndef INGEST_INGEST_DEDUP_H
#define INGEST_INGEST_DEDUP_H

#include "lines/batch.h"
#include "map/map.h"

/* Keeps the first of the entries that are equal in stream, timestamp, text and metadata. `batch` is
 * the output of a batch writer, with `lines` lines, and is compacted in place. Returns its new
 * size. */
size_t ingest_dedup_batch(uint8_t *batch, size_t size, uint32_t lines, struct hash_seed seed);

#endif
