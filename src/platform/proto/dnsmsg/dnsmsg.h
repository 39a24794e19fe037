/* Encodes and decodes DNS messages: handles names, reads a query or the records of any message, and
 * writes a response.
 *
 * Nothing is allocated: a message is read in place and written into the caller's memory
 * (docs/adr/0034-dns.md).
 *
 * Invariants:
 *   1. A name is held in wire format, without compression pointers and with its final zero byte. It
 *      has at most 255 bytes.
 *   2. A compression pointer must point before the start of the name that contains it, so reading
 *      always terminates.
 *   3. A writer holds a complete message after every call: a record is written entirely or not at
 *      all.
 *
 * Source: RFC 1035 section 4, RFC 3597 section 4 (names inside record data), RFC 6891 (EDNS), RFC
 * 7871 (client subnet), RFC 8914 (extended errors). */
#ifndef DNSMSG_DNSMSG_H
#define DNSMSG_DNSMSG_H

#include "bytes/bytes.h"

enum {
    DNSMSG_HEADER = 12,
    DNSMSG_NAME_MAX = 255,
    DNSMSG_LABEL_MAX = 63,
    DNSMSG_LABELS_MAX = 127,
    DNSMSG_RECORD_HEAD = 10, /* bytes between a record's owner name and its data */
    DNSMSG_PLAIN_MAX = 512,  /* maximum size of a datagram without EDNS */
    /* UDP payload size that we advertise; small enough to avoid IP fragmentation */
    DNSMSG_EDNS_SIZE = 1232,
    DNSMSG_MESSAGE_MAX = 65535
};

enum {
    DNSMSG_A = 1,
    DNSMSG_NS = 2,
    DNSMSG_CNAME = 5,
    DNSMSG_SOA = 6,
    DNSMSG_PTR = 12,
    DNSMSG_TXT = 16,
    DNSMSG_AAAA = 28,
    DNSMSG_SRV = 33,
    DNSMSG_OPT = 41,
    DNSMSG_IXFR = 251,
    DNSMSG_AXFR = 252,
    DNSMSG_ANY = 255, /* "any type", and also "any class" */
    DNSMSG_CLASS_IN = 1
};

/* Bits of the header's second word. */
enum {
    DNSMSG_QR = 0x8000,
    DNSMSG_OPCODE = 0x7800,
    DNSMSG_AA = 0x0400,
    DNSMSG_TC = 0x0200,
    DNSMSG_RD = 0x0100,
    DNSMSG_RA = 0x0080,
    DNSMSG_CD = 0x0010,
    DNSMSG_RCODE = 0x000f
};

enum dnsmsg_rcode {
    DNSMSG_NOERROR = 0,
    DNSMSG_FORMERR = 1,
    DNSMSG_SERVFAIL = 2,
    DNSMSG_NXDOMAIN = 3,
    DNSMSG_NOTIMP = 4,
    DNSMSG_REFUSED = 5,
    DNSMSG_BADVERS = 16
};

enum dnsmsg_section {
    DNSMSG_ANSWER,
    DNSMSG_AUTHORITY,
    DNSMSG_ADDITIONAL,
    DNSMSG_SECTIONS
};

static inline uint16_t dnsmsg_get_u16(const uint8_t *p)
{
    return __builtin_bswap16(get_u16(p));
}

static inline void dnsmsg_put_u16(uint8_t *p, uint16_t v)
{
    put_u16(p, __builtin_bswap16(v));
}

/* ---- names ----------------------------------------------------------------------------------- */

struct dnsmsg_name {
    uint8_t len;
    uint8_t wire[DNSMSG_NAME_MAX];
};

static inline struct bytes dnsmsg_name_bytes(const struct dnsmsg_name *name)
{
    return bytes_of(name->wire, name->len);
}

/* Converts a name such as "db.example.com", with or without a trailing dot, to wire format. Returns
 * false if the name is empty, has an empty label, or is too long; *ret_name is then undefined. */
bool dnsmsg_name_from_text(struct bytes text, struct dnsmsg_name *ret_name);
/* Concatenates two wire-format names: the labels of `front`, then those of `back`. Returns false if
 * the result is too long. */
bool dnsmsg_name_join(struct bytes front, struct bytes back, struct dnsmsg_name *ret_name);
/* Copies `name` to `*ret_name`, converting ASCII letters to lower case (RFC 4343). */
void dnsmsg_name_lower(const struct dnsmsg_name *name, struct dnsmsg_name *ret_name);
/* True if `name` equals `zone` or is a subdomain of it; the comparison is case-sensitive. If true,
 * stores the labels that precede the zone in `ret_labels` (pointing into `name`) and their number
 * in `*ret_count`. */
bool dnsmsg_name_is_in_zone(const struct dnsmsg_name *name, struct bytes zone,
                            struct bytes ret_labels[DNSMSG_LABELS_MAX], size_t *ret_count);

/* ---- reading --------------------------------------------------------------------------------- */

struct dnsmsg_question {
    struct dnsmsg_name name;
    uint16_t type;
    uint16_t class;
};

/* A cursor over the records of a DNS message. The members are read-only for callers. */
struct dnsmsg_reader {
    struct bytes message;
    size_t at;
    uint16_t id;
    uint16_t flags;
    uint16_t left[DNSMSG_SECTIONS]; /* records not yet read, per section */
};

struct dnsmsg_record {
    enum dnsmsg_section section;
    struct dnsmsg_name owner;
    uint16_t type;
    uint16_t class;
    uint32_t ttl_s;
    /* The record's data, split into the bytes `before` its embedded names, the `names`, and the
     * bytes `after` them. The two slices point into the message. */
    struct bytes before;
    uint8_t name_count;
    struct dnsmsg_name names[2];
    struct bytes after;
};

/* Reads the message header and its single question. Returns ERR_BAD_INPUT if they are malformed. */
ERR_CHECKED enum err dnsmsg_read_begin(struct bytes message, struct dnsmsg_reader *reader,
                                       struct dnsmsg_question *question);
/* Reads the next record. Returns ERR_NOT_FOUND if there are no more, or ERR_BAD_INPUT if the record
 * is malformed. */
ERR_CHECKED enum err dnsmsg_read_record(struct dnsmsg_reader *reader, struct dnsmsg_record *record);

enum {
    DNSMSG_SUBNET_MAX = 20
};

struct dnsmsg_query {
    uint16_t id;
    uint16_t flags;
    bool has_question;
    bool has_edns;
    bool wants_dnssec;
    uint16_t size;      /* largest datagram that the client accepts; at least DNSMSG_PLAIN_MAX */
    uint8_t subnet_len; /* length of the EDNS client subnet option; 0 if absent */
    uint8_t subnet[DNSMSG_SUBNET_MAX];
    struct dnsmsg_question question;
};

/* Parses a query. Returns false if the message must get no response, because it has no complete
 * header or is itself a response. Otherwise sets *ret_code to NOERROR, or to the error code to
 * respond with: FORMERR, NOTIMP or BADVERS. */
bool dnsmsg_read_query(struct bytes message, struct dnsmsg_query *query,
                       enum dnsmsg_rcode *ret_code);

/* ---- writing --------------------------------------------------------------------------------- */

enum {
    DNSMSG_KNOWN_MAX = 24,      /* most offsets that are remembered for name compression */
    DNSMSG_POINTER_MAX = 0x3fff /* highest offset that a compression pointer can hold */
};

struct dnsmsg_writer {
    uint8_t *data;
    size_t len;
    /* offset up to which records may be written; callers may lower it to reserve space */
    size_t records_limit;
    uint16_t counts[DNSMSG_SECTIONS];
    /* Private. */
    const struct dnsmsg_query *query;
    size_t max;
    uint8_t known_count;
    uint8_t known_len[DNSMSG_KNOWN_MAX];
    uint16_t known_at[DNSMSG_KNOWN_MAX];
};

/* A record to write. Its data is split into `before`, `names` and `after`, as in struct
 * dnsmsg_record. */
struct dnsmsg_record_to_write {
    enum dnsmsg_section section;
    uint16_t type;
    uint16_t class; /* 0 means class IN */
    uint32_t ttl_s;
    struct bytes owner;
    size_t owner_at; /* offset at which the message already contains the owner name; 0 if unknown */
    struct bytes before;
    struct bytes names[2]; /* names in the record's data; empty if unused */
    struct bytes after;
};

/* Starts a response by writing the header and the question of `query`. `max` is the size of `dest`,
 * from DNSMSG_PLAIN_MAX to DNSMSG_MESSAGE_MAX bytes. `query` must stay valid until
 * dnsmsg_write_end. */
void dnsmsg_write_begin(struct dnsmsg_writer *w, uint8_t *dest, size_t max,
                        const struct dnsmsg_query *query);
/* Appends a record. Records must be written in section order. Returns false if the record does not
 * fit. */
bool dnsmsg_write_record(struct dnsmsg_writer *w, const struct dnsmsg_record_to_write *record);
/* Like dnsmsg_write_record, but for a record that was read from another message. */
bool dnsmsg_copy_record(struct dnsmsg_writer *w, const struct dnsmsg_record *record);

struct dnsmsg_response_rcode_and_flags {
    uint16_t flags; /* header flags to set in addition to the query's opcode, RD and CD */
    enum dnsmsg_rcode code;
    /* The members below are sent only if the query used EDNS, and only if they fit. */
    const char *why; /* text of the extended DNS error; NULL for none */
    uint16_t why_code;
    bool is_for_subnet; /* the response depends on the client subnet in the query */
};

/* Finishes the response, and adds an OPT record if the query had one. Returns the message's
 * length. */
size_t dnsmsg_write_end(struct dnsmsg_writer *w, const struct dnsmsg_response_rcode_and_flags *end);

#endif
