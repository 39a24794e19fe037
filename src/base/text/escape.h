/* Removes terminal escape sequences, such as colour codes, from a program's output. */
#ifndef TEXT_ESCAPE_H
#define TEXT_ESCAPE_H

#include "bytes/bytes.h"

/* Copies `text` without its escape sequences to `dest`, and returns the copy. `dest` needs
 * `text.len` bytes, and may be `text.data`. An incomplete sequence stays. */
struct bytes text_strip_escapes(struct bytes text, uint8_t *dest);

#endif
