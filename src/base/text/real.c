/* Implements lossless parsing and formatting of floating-point numbers. */
#include "text/real.h"

#include "text/text.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

__extension__ typedef unsigned __int128 real_u128;

#define DIGITS_17_MIN UINT64_C(10000000000000000)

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

/* Writes digits / 10^decimals without trailing zeros. */
static struct bytes write_decimal(uint64_t digits, size_t decimals, bool is_negative, char *dest)
{
    for (; decimals > 0 && digits % 10 == 0; decimals--) {
        digits /= 10;
    }
    char scratch[TEXT_U64_MAX];
    const struct bytes text = text_u64(digits, scratch);
    size_t len = 0;
    if (is_negative) {
        dest[len++] = '-';
    }
    for (size_t place = max_u64(text.len, decimals + 1); place > 0; place--) {
        if (place == decimals) {
            dest[len++] = '.';
        }
        dest[len++] = (char)(place > text.len ? '0' : text.data[text.len - place]);
    }
    dest[len] = '\0';
    return bytes_of(dest, len);
}

/* Gives the same text as the loop in real_format, in exact integer arithmetic and many times
 * faster. The magnitude must be one that %g prints without an exponent. */
static struct bytes format_without_exponent(double value, char dest[REAL_TEXT_MAX])
{
    uint64_t bits = 0;
    memcpy(&bits, &value, sizeof(bits));
    const uint64_t mantissa = (bits & ((UINT64_C(1) << 52) - 1)) | UINT64_C(1) << 52;
    const unsigned shift = 1075 - (unsigned)(bits >> 52 & 0x7ff);
    /* The magnitude times 10^decimals is exact / 2^shift, and has 17 digits before the point. On
     * that scale, the next double is `scale` away. */
    real_u128 scale = 1;
    size_t decimals = 0;
    for (; mantissa * scale >> shift < DIGITS_17_MIN; decimals++) {
        scale *= 10;
    }
    const real_u128 exact = mantissa * scale;
    for (uint64_t unit = 100;; unit /= 10) {
        const real_u128 step = (real_u128)unit << shift;
        uint64_t digits = (uint64_t)(exact >> shift) / unit;
        const real_u128 below = exact - digits * step;
        const bool rounds_up = 2 * below > step || (2 * below == step && digits % 2 == 1);
        /* Below a power of two, the doubles are twice as dense. */
        const real_u128 error = rounds_up                       ? 2 * (step - below)
                                : mantissa == UINT64_C(1) << 52 ? 4 * below
                                                                : 2 * below;
        digits += rounds_up ? 1 : 0;
        if (unit == 1 || error < scale || (error == scale && mantissa % 2 == 0)) {
            return write_decimal(digits * unit, decimals, value < 0, dest);
        }
    }
}

struct bytes real_format(double value, char dest[REAL_TEXT_MAX])
{
    if (!isfinite(value)) {
        return bytes_of_str(isnan(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf");
    }
    if ((value >= 1e-4 && value < 1e15) || (value <= -1e-4 && value > -1e15)) {
        return format_without_exponent(value, dest);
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
