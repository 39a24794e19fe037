/* Writes an email message with a plain text body.
 *
 * The output has only printable ASCII in short lines, and no line begins with a dot, so every SMTP
 * server accepts it as it is. No input can add a header.
 *
 * Sources: RFC 5322, RFC 2045 section 6.7 (quoted-printable), RFC 2047 (non-ASCII headers). */
#ifndef SMTP_MAIL_MESSAGE_H
#define SMTP_MAIL_MESSAGE_H

#include "bytes/bytes.h"

/* All slices are borrowed. */
struct mail_message {
    struct bytes from;
    struct bytes to; /* a comma-separated list */
    struct bytes subject;
    struct bytes text; /* UTF-8, with \n between lines */
    uint64_t unix_ms;
    uint64_t id; /* makes the Message-ID unique among messages of the same millisecond */
};

/* True for an ASCII address such as ops@example.com, without a display name or quotes. */
bool mail_address_is_valid(struct bytes address);
/* Appends the message, whose addresses must be valid. Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err mail_message_write(const struct mail_message *message, struct buf *to);

#endif
