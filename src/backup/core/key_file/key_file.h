/* Tells from its name and size whether a volume's file is a key that a service generates once.
 *
 * A service that loads a dump on an empty volume generates a new key, which does not fit the loaded
 * data. A restore therefore loads the dump again with the saved key. Any other file that exists
 * after the load may be part of the loaded database, and must stay. */
#ifndef KEY_FILE_KEY_FILE_H
#define KEY_FILE_KEY_FILE_H

#include "bytes/bytes.h"

enum {
    KEY_FILE_BYTES_MAX = 16 * 1024 /* an RSA key of 16,384 bits has about 13 KB as PEM */
};

/* `path` is relative to the volume. */
bool key_file_matches(struct bytes path, uint64_t size);

#endif
