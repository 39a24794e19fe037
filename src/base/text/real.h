/* Numbers with a fraction, read from text and written as text without loss. Place: base. */
#ifndef TEXT_REAL_H
#define TEXT_REAL_H

#include "bytes/bytes.h"

enum {
    REAL_TEXT_MAX = 64
};

/* The whole text, as strtod reads it: "1.5", "-2e-3", "NaN", "Infinity". ERR_BAD_INPUT, also for
 * one of REAL_TEXT_MAX bytes or more. */
ERR_CHECKED enum err real_parse(struct bytes text, double *ret_value);
/* With no more digits than bring it back: "0.1", "1e+21"; "NaN", "+Inf", "-Inf". The result
 * borrows from dest, or is constant. */
struct bytes real_text(double value, char dest[REAL_TEXT_MAX]);

#endif
