/* Rewrites the tar archive of an image layer for layers_extract. */
#ifndef LAYERS_LAYERS_FILTER_H
#define LAYERS_LAYERS_FILTER_H

#include "err/err.h"

/* Copies an uncompressed archive from `from` to `to`. Returns ERR_BAD_INPUT with a note, or the
 * error of a read or a write. */
ERR_CHECKED enum err layers_filter_archive(int from, int to, struct err_note *note);

#endif
