/* Parses and writes the NATS text protocol, for both clients and servers.
 *
 * The module is pure. The parser keeps no state and copies nothing: given the bytes received so
 * far, it returns either one operation that points into those bytes, or the number of bytes it
 * needs. natsmsg_header.h handles header blocks, and subject.h validates subjects.
 *
 *     client                                    server
 *     CONNECT {json}                            INFO {json}
 *     PUB subject [reply] size                  MSG subject sid [reply] size
 *     HPUB subject [reply] headers total        HMSG subject sid [reply] headers total
 *     SUB subject [queue] sid                   +OK
 *     UNSUB sid [max]                           -ERR 'text'
 *     PING, PONG                                PING, PONG
 *
 * A control line ends with LF or CRLF. Verbs are case-insensitive, and spaces or tabs separate the
 * fields. The payload of a message follows its control line and ends with CRLF.
 *
 * Invariant: the results do not depend on how the input is split into chunks.
 *
 * Sources: docs.nats.io, "Client Protocol"; the responses of nats-server 2.9.10. */
#ifndef NATSMSG_NATSMSG_H
#define NATSMSG_NATSMSG_H

#include "bytes/bytes.h"

enum {
    NATSMSG_LINE_MAX = 4096,       /* nats-server's default max_control_line */
    NATSMSG_PAYLOAD_MAX = 1 << 20, /* nats-server's default max_payload */
};

enum natsmsg_verb {
    NATSMSG_PUB, /* PUB or HPUB */
    NATSMSG_SUB,
    NATSMSG_UNSUB,
    NATSMSG_CONNECT,
    NATSMSG_PING,
    NATSMSG_PONG,
    NATSMSG_MSG, /* MSG or HMSG */
    NATSMSG_INFO,
    NATSMSG_OK,
    NATSMSG_ERR,
};

/* One protocol operation. Fields that do not apply to its verb are empty. */
struct natsmsg_op {
    enum natsmsg_verb verb;
    bool has_headers; /* true for HPUB and HMSG, even with 0 bytes of headers */
    struct bytes subject;
    struct bytes reply;
    struct bytes headers;
    struct bytes data; /* message body, JSON of CONNECT or INFO, or unquoted text of -ERR */
    struct bytes queue;
    struct bytes sid;
    uint64_t max; /* UNSUB: message count at which to unsubscribe; 0 means immediately */
};

struct natsmsg_limits {
    size_t line_max;    /* maximum bytes between the verb and the end of the control line */
    size_t payload_max; /* maximum bytes of headers plus data; must be below 1,000,000,000 */
};

enum natsmsg_parse_result {
    NATSMSG_WHOLE, /* a complete operation of *ret_size bytes was parsed */
    /* More input is needed. *ret_size is the total size of the operation, or 0 if its control line
     * is still incomplete. */
    NATSMSG_MORE,
    NATSMSG_UNKNOWN,       /* unknown verb, or a payload that does not end at its declared size */
    NATSMSG_BAD_ARGUMENTS, /* wrong number of fields, or a size that is not a number */
    NATSMSG_LONG_LINE,
    NATSMSG_LARGE_PAYLOAD, /* reported as soon as the control line is complete */
};

/* Parses the first operation in `input`. Accepts both client and server verbs, so the caller must
 * reject the verbs that its peer may not send. *ret_op is valid only after NATSMSG_WHOLE. After a
 * protocol error, the rest of the input cannot be parsed. */
enum natsmsg_parse_result natsmsg_parse(struct bytes input, const struct natsmsg_limits *limits,
                                        struct natsmsg_op *ret_op, size_t *ret_size);

/* natsmsg_put_msg writes a MSG (or an HMSG if op->headers is not empty) from the subject, sid,
 * reply, headers and data of `op`, and returns the end of the written bytes. natsmsg_msg_max_size
 * returns the buffer size that this requires. */
static inline size_t natsmsg_msg_max_size(const struct natsmsg_op *op)
{
    return op->subject.len + op->sid.len + op->reply.len + op->headers.len + op->data.len +
           sizeof("HMSG    999999999 999999999\r\n\r\n");
}

uint8_t *natsmsg_put_msg(uint8_t *at, const struct natsmsg_op *op);

/* Writes any operation, given in the form that natsmsg_parse returns. The caller must ensure that
 * the control line's fields contain no spaces or line breaks. */
void natsmsg_write(struct writer *w, const struct natsmsg_op *op);

#endif
