/* Builds DNS responses, with name compression and EDNS options. */
#include "dnsmsg/dnsmsg_priv.h"

static size_t opt_record_size(const struct dnsmsg_query *query)
{
    size_t subnet = query->subnet_len == 0 ? 0 : DNSMSG_OPTION_HEAD + (size_t)query->subnet_len;
    return query->has_edns ? 1 + DNSMSG_RECORD_HEAD + subnet : 0;
}

/* Remembers where each label in the first `len` bytes of `name` was written (starting at offset
 * `at`), so that later names with the same suffix can be compressed. */
static void remember_label_offsets(struct dnsmsg_writer *w, struct bytes name, size_t len,
                                   size_t at)
{
    for (size_t i = 0; i < len && name.data[i] != 0; i += 1u + name.data[i]) {
        if (w->known_count < DNSMSG_KNOWN_MAX && at + i <= DNSMSG_POINTER_MAX) {
            w->known_len[w->known_count] = (uint8_t)(name.len - i);
            w->known_at[w->known_count++] = (uint16_t)(at + i);
        }
    }
}

/* True if the message contains `name` at offset `at`, following compression pointers. The
 * comparison is case-sensitive, so that compression preserves the case of a name. */
static bool is_name_at_offset(const struct dnsmsg_writer *w, size_t at, const uint8_t *name)
{
    for (;;) {
        size_t label = w->data[at];
        if (label >= DNSMSG_POINTER) {
            at = dnsmsg_get_u16(w->data + at) & DNSMSG_POINTER_MAX;
        } else if (label != *name || memcmp(w->data + at, name, label + 1) != 0) {
            return false;
        } else if (label == 0) {
            return true;
        } else {
            at += label + 1;
            name += label + 1;
        }
    }
}

/* Returns the offset at which `name` was already written, or 0 if no such offset is known. */
static size_t find_written_name(const struct dnsmsg_writer *w, struct bytes name)
{
    for (size_t i = 0; i < w->known_count; i++) {
        if (w->known_len[i] == name.len && is_name_at_offset(w, w->known_at[i], name.data)) {
            return w->known_at[i];
        }
    }
    return 0;
}

static bool append_bytes(struct dnsmsg_writer *w, struct bytes part)
{
    if (w->len + part.len > w->records_limit) {
        return false;
    }
    if (part.len > 0) {
        memcpy(w->data + w->len, part.data, part.len);
        w->len += part.len;
    }
    return true;
}

static bool append_name_pointer(struct dnsmsg_writer *w, size_t to)
{
    uint8_t pointer[2];
    dnsmsg_put_u16(pointer, (uint16_t)(DNSMSG_POINTER << 8 | to));
    return append_bytes(w, bytes_of(pointer, sizeof(pointer)));
}

/* Writes `name` with compression (RFC 1035 section 4.1.4). Returns false if it does not fit. */
static bool append_compressed_name(struct dnsmsg_writer *w, struct bytes name)
{
    size_t at = w->len;
    size_t own = 0;
    size_t to = 0;
    while (name.data[own] != 0 && (to = find_written_name(w, bytes_from(name, own))) == 0) {
        own += 1u + name.data[own];
    }
    bool fits = to == 0 ? append_bytes(w, name)
                        : append_bytes(w, bytes_of(name.data, own)) && append_name_pointer(w, to);
    if (fits) {
        remember_label_offsets(w, name, own, at);
    }
    return fits;
}

void dnsmsg_write_begin(struct dnsmsg_writer *w, uint8_t *dest, size_t max,
                        const struct dnsmsg_query *query)
{
    CHECK(max >= DNSMSG_PLAIN_MAX && max <= DNSMSG_MESSAGE_MAX);
    const struct dnsmsg_question *question = &query->question;
    w->data = dest;
    w->len = DNSMSG_HEADER;
    w->max = max;
    w->records_limit = max - opt_record_size(query);
    w->query = query;
    w->known_count = 0;
    memset(w->counts, 0, sizeof(w->counts));
    if (query->has_question) {
        memcpy(dest + w->len, question->name.wire, question->name.len);
        remember_label_offsets(w, dnsmsg_name_bytes(&question->name), question->name.len, w->len);
        w->len += question->name.len;
        dnsmsg_put_u16(dest + w->len, question->type);
        dnsmsg_put_u16(dest + w->len + 2, question->class);
        w->len += 4;
    }
}

static bool append_record_fields(struct dnsmsg_writer *w,
                                 const struct dnsmsg_record_to_write *record)
{
    bool is_known = record->owner_at != 0 && record->owner_at <= DNSMSG_POINTER_MAX;
    if (!(is_known ? append_name_pointer(w, record->owner_at)
                   : append_compressed_name(w, record->owner)) ||
        w->len + DNSMSG_RECORD_HEAD > w->records_limit) {
        return false;
    }
    uint8_t *head = w->data + w->len;
    w->len += DNSMSG_RECORD_HEAD;
    size_t begin = w->len;
    bool fits = append_bytes(w, record->before);
    for (size_t i = 0; i < 2 && fits && record->names[i].len > 0; i++) {
        fits = record->type > DNSMSG_LAST_OF_1035 ? append_bytes(w, record->names[i])
                                                  : append_compressed_name(w, record->names[i]);
    }
    fits = fits && append_bytes(w, record->after);
    dnsmsg_put_u16(head, record->type);
    dnsmsg_put_u16(head + 2, record->class == 0 ? DNSMSG_CLASS_IN : record->class);
    put_u32_be(head + 4, record->ttl_s);
    dnsmsg_put_u16(head + 8, (uint16_t)(w->len - begin));
    return fits;
}

bool dnsmsg_write_record(struct dnsmsg_writer *w, const struct dnsmsg_record_to_write *record)
{
    size_t len = w->len;
    uint8_t known_count = w->known_count;
    if (!append_record_fields(w, record)) {
        w->len = len;
        w->known_count = known_count;
        return false;
    }
    w->counts[record->section]++;
    return true;
}

bool dnsmsg_copy_record(struct dnsmsg_writer *w, const struct dnsmsg_record *record)
{
    struct dnsmsg_record_to_write out = {.section = record->section,
                                         .type = record->type,
                                         .class = record->class,
                                         .ttl_s = record->ttl_s,
                                         .owner = dnsmsg_name_bytes(&record->owner),
                                         .before = record->before,
                                         .after = record->after};
    for (size_t i = 0; i < record->name_count; i++) {
        out.names[i] = dnsmsg_name_bytes(&record->names[i]);
    }
    return dnsmsg_write_record(w, &out);
}

/* Appends the header of an EDNS option and reserves `len` bytes for its content. Returns a pointer
 * to these bytes. */
static uint8_t *append_edns_option(struct dnsmsg_writer *w, uint16_t code, size_t len)
{
    uint8_t *p = w->data + w->len;
    dnsmsg_put_u16(p, code);
    dnsmsg_put_u16(p + 2, (uint16_t)len);
    w->len += DNSMSG_OPTION_HEAD + len;
    return p + DNSMSG_OPTION_HEAD;
}

/* Appends the OPT record and its options (RFC 6891 section 6.1.2). */
static void append_opt_record(struct dnsmsg_writer *w,
                              const struct dnsmsg_response_rcode_and_flags *end)
{
    const struct dnsmsg_query *query = w->query;
    uint8_t *p = w->data + w->len;
    p[0] = 0;
    dnsmsg_put_u16(p + 1, DNSMSG_OPT);
    dnsmsg_put_u16(p + 3, DNSMSG_EDNS_SIZE);
    put_u32_be(p + 5, (uint32_t)end->code >> 4 << 24 | (query->wants_dnssec ? DNSMSG_DO : 0u));
    w->len += 1 + DNSMSG_RECORD_HEAD;
    size_t begin = w->len;
    if (query->subnet_len > 0) {
        uint8_t *subnet = append_edns_option(w, DNSMSG_OPTION_SUBNET, query->subnet_len);
        memcpy(subnet, query->subnet, query->subnet_len);
        subnet[3] = end->is_for_subnet ? subnet[2] : 0;
    }
    size_t len = end->why == NULL ? 0 : strlen(end->why);
    if (len > 0 && w->len + DNSMSG_OPTION_HEAD + 2 + len <= w->max) {
        uint8_t *why = append_edns_option(w, DNSMSG_OPTION_ERROR, 2 + len);
        dnsmsg_put_u16(why, end->why_code);
        memcpy(why + 2, end->why, len);
    }
    dnsmsg_put_u16(p + 9, (uint16_t)(w->len - begin));
}

size_t dnsmsg_write_end(struct dnsmsg_writer *w, const struct dnsmsg_response_rcode_and_flags *end)
{
    const struct dnsmsg_query *query = w->query;
    unsigned kept = query->flags & (unsigned)(DNSMSG_OPCODE | DNSMSG_RD | DNSMSG_CD);
    if (query->has_edns) {
        append_opt_record(w, end);
    }
    dnsmsg_put_u16(w->data, query->id);
    dnsmsg_put_u16(w->data + 2, (uint16_t)(kept | end->flags | (end->code & DNSMSG_RCODE)));
    dnsmsg_put_u16(w->data + 4, query->has_question ? 1 : 0);
    dnsmsg_put_u16(w->data + 6, w->counts[DNSMSG_ANSWER]);
    dnsmsg_put_u16(w->data + 8, w->counts[DNSMSG_AUTHORITY]);
    dnsmsg_put_u16(w->data + 10, (uint16_t)(w->counts[DNSMSG_ADDITIONAL] + query->has_edns));
    return w->len;
}
