/* The names of secrets, as service files refer to them and as releases pin their versions. */
#ifndef MANIFEST_SECRET_REFERENCE_H
#define MANIFEST_SECRET_REFERENCE_H

#include "manifest/manifest.h"

enum {
    /* Limit (bytes): The path of a secret. */
    SECRET_STORE_PATH_MAX = 200
};

struct secret_reference {
    struct bytes path;
    uint32_t version; /* counted from 1; 0 means the newest version */
};

bool secret_reference_path_is_valid(struct bytes path);
/* Parses a manifest's reference to a secret, such as "secret:shop/db" or "secret:shop/db#3".
 * Returns false if the text is malformed or does not refer to a secret. */
bool secret_reference_parse(struct bytes text, struct secret_reference *ret_name);

/* Writes a pin: a secret's path and version. A release's `secrets` field is a sequence of pins. */
void secret_reference_write(struct writer *w, struct secret_reference pin);
/* Reads the next pin (a secret's path and version). Returns false if there are no more pins. */
bool secret_reference_read(struct reader *r, struct secret_reference *ret_pin);
/* Returns how many of the pins are for `path`. */
size_t secret_reference_count_pins(struct bytes pins, struct bytes path);
/* Returns the highest version of `path` in `pins`, or 0 if `pins` does not contain the path. */
uint32_t secret_reference_pinned_version(struct bytes pins, struct bytes path);

#endif
