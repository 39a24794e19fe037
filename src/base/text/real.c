/* Implements lossless parsing and formatting of floating-point numbers. */
#include "text/real.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum err real_parse_double(struct bytes text, double *ret_value)
{
    char copy[REAL_PARSED_MAX];
    if (text.len == 0 || text.data[0] <= ' ' || bytes_to_cstr(text, copy, sizeof(copy)) != ERR_OK) {
        return ERR_BAD_INPUT;
    }
    char *end = NULL;
    const double value = strtod(copy, &end);
    if (end != copy + text.len) {
        return ERR_BAD_INPUT;
    }
    *ret_value = value;
    return ERR_OK;
}

struct bytes real_format(double value, char dest[REAL_TEXT_MAX])
{
    if (!isfinite(value)) {
        return bytes_of_str(isnan(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf");
    }
    for (int digits = DBL_DIG; digits <= DBL_DECIMAL_DIG; digits++) {
        (void)snprintf(dest, REAL_TEXT_MAX, "%.*g", digits, value);
        const double again = strtod(dest, NULL);
        if (again <= value && again >= value) {
            break;
        }
    }
    return bytes_of_str(dest);
}
