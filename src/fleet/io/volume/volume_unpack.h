/* Unpacks an untrusted tar archive into a volume. */
#ifndef VOLUME_VOLUME_UNPACK_H
#define VOLUME_VOLUME_UNPACK_H

#include "err/err.h"

/* Unpacks into `dir`, replacing files of the same names, and reads `from` to its end. */
ERR_CHECKED enum err volume_unpack(int dir, int from, struct err_note *note);

#endif
