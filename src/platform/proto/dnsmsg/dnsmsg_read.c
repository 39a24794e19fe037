/* Parses DNS messages: names, records, and queries with their EDNS options. */
#include "dnsmsg/dnsmsg_priv.h"

enum {
    NAPTR = 35,
    NAPTR_TEXTS = 3,
    SOA_NUMBERS = 20,
    QUERY_RECORDS_MAX = 4 /* enough for OPT, a signature, and the SOA of a zone transfer request */
};

/* The data layout of the record types whose data may contain compressed names (RFC 3597 section
 * 4). */
/* clang-format off */
static const struct rdata_layout {
    uint8_t before; /* bytes of record data before the first name */
    uint8_t names;
} FORMS[] = {
    [DNSMSG_NS] = {0, 1}, [3] = {0, 1} /* MD */, [4] = {0, 1} /* MF */, [DNSMSG_CNAME] = {0, 1},
    [DNSMSG_SOA] = {0, 2}, [7] = {0, 1} /* MB */, [8] = {0, 1} /* MG */, [9] = {0, 1} /* MR */,
    [DNSMSG_PTR] = {0, 1}, [14] = {0, 2} /* MINFO */, [15] = {2, 1} /* MX */,
    [17] = {0, 2} /* RP */, [18] = {2, 1} /* AFSDB */, [21] = {2, 1} /* RT */,
    [24] = {18, 1} /* SIG */, [26] = {2, 2} /* PX */, [30] = {0, 1} /* NXT */,
    [DNSMSG_SRV] = {6, 1}, [NAPTR] = {4, 1},
};

/* clang-format on */

/* Reads the name at offset `*at`, following compression pointers, and advances `*at` past it.
 * Returns false if the name is malformed or extends beyond the end of `message`. */
static bool read_compressed_name(struct bytes message, size_t *at, struct dnsmsg_name *name)
{
    size_t from = *at;
    size_t floor = from;
    size_t len = 0;
    size_t jumps = 0;
    while (from < message.len) {
        size_t label = message.data[from];
        if (label >= DNSMSG_POINTER && from + 1 < message.len) {
            size_t to = dnsmsg_get_u16(message.data + from) & DNSMSG_POINTER_MAX;
            *at = jumps == 0 ? from + 2 : *at;
            if (to >= floor || to < DNSMSG_HEADER || ++jumps > DNSMSG_LABELS_MAX) {
                return false;
            }
            from = to;
            floor = to;
            continue;
        }
        if (label > DNSMSG_LABEL_MAX || label >= message.len - from ||
            label >= DNSMSG_NAME_MAX - len) {
            return false;
        }
        memcpy(name->wire + len, message.data + from, label + 1);
        len += label + 1;
        from += label + 1;
        if (label == 0) {
            *at = jumps == 0 ? from : *at;
            name->len = (uint8_t)len;
            return true;
        }
    }
    return false;
}

enum err dnsmsg_read_begin(struct bytes message, struct dnsmsg_reader *reader,
                           struct dnsmsg_question *question)
{
    const uint8_t *p = message.data;
    size_t at = DNSMSG_HEADER;
    if (message.len < DNSMSG_HEADER || dnsmsg_get_u16(p + 4) != 1 ||
        !read_compressed_name(message, &at, &question->name) || message.len - at < 4) {
        return ERR_BAD_INPUT;
    }
    question->type = dnsmsg_get_u16(p + at);
    question->class = dnsmsg_get_u16(p + at + 2);
    *reader = (struct dnsmsg_reader){
        .message = message,
        .at = at + 4,
        .id = dnsmsg_get_u16(p),
        .flags = dnsmsg_get_u16(p + 2),
        .left = {dnsmsg_get_u16(p + 6), dnsmsg_get_u16(p + 8), dnsmsg_get_u16(p + 10)}};
    return ERR_OK;
}

/* Parses a record's data into `record`. `upto` is the message truncated at the end of that data,
 * and `at` is the offset where the data begins. */
static bool parse_record_data(struct bytes upto, size_t at, struct dnsmsg_record *record)
{
    struct rdata_layout form = {0, 0};
    if (record->type < COUNT_OF(FORMS)) {
        form = FORMS[record->type];
    }
    size_t before = form.names == 0 ? upto.len - at : form.before;
    for (int i = 0; record->type == NAPTR && i < NAPTR_TEXTS && at + before < upto.len; i++) {
        before += 1u + upto.data[at + before];
    }
    if (before > upto.len - at) {
        return false;
    }
    record->before = bytes_of(upto.data + at, before);
    record->name_count = form.names;
    at += before;
    for (size_t i = 0; i < form.names; i++) {
        if (!read_compressed_name(upto, &at, &record->names[i])) {
            return false;
        }
    }
    record->after = bytes_from(upto, at);
    return record->type != DNSMSG_SOA || record->after.len == SOA_NUMBERS;
}

enum err dnsmsg_read_record(struct dnsmsg_reader *reader, struct dnsmsg_record *record)
{
    struct bytes message = reader->message;
    size_t section = 0;
    size_t at = reader->at;
    while (section < DNSMSG_SECTIONS && reader->left[section] == 0) {
        section++;
    }
    if (section == DNSMSG_SECTIONS) {
        return ERR_NOT_FOUND;
    }
    if (!read_compressed_name(message, &at, &record->owner) ||
        message.len - at < DNSMSG_RECORD_HEAD) {
        return ERR_BAD_INPUT;
    }
    record->section = (enum dnsmsg_section)section;
    record->type = dnsmsg_get_u16(message.data + at);
    record->class = dnsmsg_get_u16(message.data + at + 2);
    record->ttl_s = get_u32_be(message.data + at + 4);
    size_t len = dnsmsg_get_u16(message.data + at + 8);
    at += DNSMSG_RECORD_HEAD;
    if (len > message.len - at ||
        !parse_record_data(bytes_of(message.data, at + len), at, record)) {
        return ERR_BAD_INPUT;
    }
    reader->left[section]--;
    reader->at = at + len;
    return ERR_OK;
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Validates and stores an EDNS client subnet option (RFC 7871 section 6): address family, prefix
 * length, scope, and as many address bytes as the prefix needs. */
static bool parse_client_subnet(struct bytes option, struct dnsmsg_query *query)
{
    if (option.len < 4) {
        return false;
    }
    uint16_t family = dnsmsg_get_u16(option.data);
    size_t bits = option.data[2];
    size_t bits_max = family == 1 ? 32 : family == 2 ? 128 : 0;
    if (bits > bits_max || option.len != 4 + (bits + 7) / 8) {
        return false;
    }
    memcpy(query->subnet, option.data, option.len);
    query->subnet_len = (uint8_t)option.len;
    return true;
}

static enum dnsmsg_rcode parse_opt_record(const struct dnsmsg_record *opt,
                                          struct dnsmsg_query *query)
{
    if (query->has_edns || opt->owner.len != 1 || opt->section != DNSMSG_ADDITIONAL) {
        return DNSMSG_FORMERR;
    }
    query->has_edns = true;
    query->size = opt->class > DNSMSG_PLAIN_MAX ? opt->class : DNSMSG_PLAIN_MAX;
    query->wants_dnssec = (opt->ttl_s & DNSMSG_DO) != 0;
    if ((opt->ttl_s >> 16 & 0xff) != 0) {
        return DNSMSG_BADVERS;
    }
    for (struct reader r = reader_of(opt->before); reader_left(&r) > 0;) {
        uint16_t code = __builtin_bswap16(read_u16(&r));
        struct bytes option = read_raw(&r, __builtin_bswap16(read_u16(&r)));
        if (!reader_ok(&r) ||
            (code == DNSMSG_OPTION_SUBNET && !parse_client_subnet(option, query))) {
            return DNSMSG_FORMERR;
        }
    }
    return DNSMSG_NOERROR;
}

static enum dnsmsg_rcode parse_query_records(struct dnsmsg_reader *reader,
                                             struct dnsmsg_query *query)
{
    struct dnsmsg_record record;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    for (int i = 0; i <= QUERY_RECORDS_MAX && code == DNSMSG_NOERROR; i++) {
        enum err err = dnsmsg_read_record(reader, &record);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? DNSMSG_NOERROR : DNSMSG_FORMERR;
        }
        code = record.type == DNSMSG_OPT ? parse_opt_record(&record, query) : code;
    }
    return code == DNSMSG_NOERROR ? DNSMSG_FORMERR : code;
}

bool dnsmsg_read_query(struct bytes message, struct dnsmsg_query *query,
                       enum dnsmsg_rcode *ret_code)
{
    struct dnsmsg_reader reader;
    if (message.len < DNSMSG_HEADER || (dnsmsg_get_u16(message.data + 2) & DNSMSG_QR) != 0) {
        return false;
    }
    query->id = dnsmsg_get_u16(message.data);
    query->flags = dnsmsg_get_u16(message.data + 2);
    query->has_edns = false;
    query->wants_dnssec = false;
    query->size = DNSMSG_PLAIN_MAX;
    query->subnet_len = 0;
    query->has_question = dnsmsg_read_begin(message, &reader, &query->question) == ERR_OK;
    *ret_code = query->has_question ? parse_query_records(&reader, query) : DNSMSG_FORMERR;
    if ((query->flags & DNSMSG_OPCODE) != 0) {
        *ret_code = DNSMSG_NOTIMP;
    }
    return true;
}
