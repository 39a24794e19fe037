/* Converts international host names to the ASCII form that clients send in SNI and in the Host
 * header: "Bücher.example" becomes "xn--bcher-kva.example" (ADR 0106).
 *
 * Sources: RFC 5891, and the non-transitional processing of Unicode's UTS #46. */
#ifndef IDNA_IDNA_H
#define IDNA_IDNA_H

#include "bytes/bytes.h"

/* Appends `text`, which begins with a host name in UTF-8, with that name in ASCII form. The name
 * may follow a URL scheme or the "user@" of an email address, and "*.". It ends before the first
 * "/", ":" or ",". An ASCII name is left as it is, and is not validated. Errors: ERR_BAD_INPUT with
 * a note, ERR_FULL. */
ERR_CHECKED enum err idna_to_ascii(struct bytes text, struct buf *to, struct err_note *note);

#endif
