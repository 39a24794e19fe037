/* Manifests for tests that do not link the reader of files. */
#ifndef MANIFEST_TEXT_H
#define MANIFEST_TEXT_H

#include "bytes/bytes.h"

/* Appends the row of "name=shop;scale.min=3;rollout.steps=5% for 1m,25% for 2m": fields by their
 * paths, of which the last counts; no maps. A path that is none fails a CHECK. */
void manifest_text(const char *text, struct buf *to);

#endif
