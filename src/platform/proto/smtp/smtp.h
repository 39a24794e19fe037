/* Implements the client's side of an SMTP session that submits one message.
 *
 *   greeting -> EHLO [-> STARTTLS -> EHLO] [-> AUTH] -> MAIL -> RCPT ... -> DATA -> message
 *
 * Invariants:
 *   1. A password is written only after TLS has started, or to a server on this machine.
 *   2. A reply that arrived before STARTTLS is never used after it (RFC 3207 section 4.2).
 *   3. Errors contain the server's reply code, but none of its text.
 *
 * Sources: RFC 5321, RFC 3207 (STARTTLS), RFC 4954 (AUTH), RFC 4616 (PLAIN), RFC 8314 (TLS). */
#ifndef SMTP_SMTP_H
#define SMTP_SMTP_H

#include "bytes/bytes.h"

enum {
    SMTP_CREDENTIAL_MAX = 1024, /* bytes of a user name, and of a password */
    SMTP_REPLY_MAX = 64 * 1024  /* bytes of one reply, with all its lines */
};

enum smtp_security {
    SMTP_STARTTLS, /* smtp://: STARTTLS is required, unless a server on this machine lacks it */
    SMTP_TLS,      /* smtps://: the connection begins with TLS */
    SMTP_PLAIN     /* smtp+insecure://: TLS is not used */
};

struct smtp_url {
    enum smtp_security security;
    struct bytes authority; /* HOST or HOST:PORT; borrowed */
    uint16_t default_port;
};

/* Splits a URL with one of the three schemes and no path. Returns false for any other text. */
bool smtp_url_split(struct bytes text, struct smtp_url *ret_url);

/* All slices are borrowed. The addresses have passed mail_address_is_valid. */
struct smtp_mail {
    struct bytes from;
    struct bytes to;       /* a comma-separated list of at least one address */
    struct bytes username; /* empty for no authentication */
    struct bytes password;
    struct bytes message; /* from mail_message_write */
    /* If false, the session fails when the server defers a recipient, so that a later attempt can
     * reach all recipients. If true, that recipient is skipped like a rejected one. */
    bool skips_deferred;
};

enum smtp_step {
    SMTP_STEP_GREETING,
    SMTP_STEP_EHLO,
    SMTP_STEP_STARTTLS,
    SMTP_STEP_USERNAME,
    SMTP_STEP_PASSWORD,
    SMTP_STEP_AUTH,
    SMTP_STEP_MAIL,
    SMTP_STEP_RCPT,
    SMTP_STEP_DATA,
    SMTP_STEP_MESSAGE
};

/* The caller sets the first four fields, and zeroes the others. */
struct smtp_session {
    struct smtp_mail mail;
    enum smtp_security security;
    bool is_local;            /* the server has a loopback address */
    struct bytes client_name; /* for EHLO; borrowed */

    enum smtp_step step; /* whose reply is expected */
    bool has_started_tls;
    uint32_t recipients; /* the number of RCPT commands so far */
    uint32_t accepted;
};

/* What the caller must do next. */
enum smtp_action {
    SMTP_RECEIVE,   /* wait for more input */
    SMTP_SEND,      /* send the output */
    SMTP_START_TLS, /* start TLS, and then send the output */
    SMTP_ACCEPTED,  /* send the output and close; the note is set if a recipient was skipped */
    SMTP_FAILED     /* close; the note has the reason */
};

/* Removes one complete reply from `input`, and appends the next command to `output`, whose limit
 * must exceed the message's size by 8 KiB. Pass the same `note` in every call of a session. */
enum smtp_action smtp_session_advance(struct smtp_session *session, struct buf *input,
                                      struct buf *output, struct err_note *note);

#endif
