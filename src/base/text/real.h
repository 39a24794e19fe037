/* Parses and formats floating-point numbers without loss of precision. */
#ifndef TEXT_REAL_H
#define TEXT_REAL_H

#include "bytes/bytes.h"

enum {
    REAL_TEXT_MAX = 64,
    REAL_PARSED_MAX = 400 /* enough for any double that is printed with "%f" */
};

/* Parses the whole text as strtod does: "1.5", "-2e-3", "NaN", "Infinity". Returns ERR_BAD_INPUT if
 * the text is malformed or has REAL_PARSED_MAX bytes or more. */
ERR_CHECKED enum err real_parse_double(struct bytes text, double *ret_value);
/* Formats `value` with no more digits than are needed to parse back to the same value: "0.1",
 * "1e+21", or "NaN", "+Inf", "-Inf". The result points into `dest` or is a static string. */
struct bytes real_format(double value, char dest[REAL_TEXT_MAX]);

#endif
