/* Builds the request that replays a dead letter into its original stream. */
#include "natsmsg/natsmsg_dead_letter.h"

#include "natsmsg/natsmsg_header.h"
#include "text/text.h"

/* Returns the value of the dead letter's header `name`, or an empty slice if the header is
 * absent. */
static struct bytes dead_letter_header(const struct natsmsg_dead_letter *letter, const char *name)
{
    struct bytes value = {NULL, 0};
    (void)natsmsg_find_field(letter->headers, bytes_of_str(name), &value);
    return value;
}

struct bytes natsmsg_dead_letter_orig_subject(const struct natsmsg_dead_letter *letter)
{
    return bytes_eq(dead_letter_header(letter, NATSMSG_LETTER_HEADER "Stream"), letter->stream)
               ? dead_letter_header(letter, NATSMSG_LETTER_HEADER "Subject")
               : bytes_of(NULL, 0);
}

enum err natsmsg_build_replay(const struct natsmsg_dead_letter *letter, struct buf *scratch,
                              struct bytes *ret_subject, struct bytes *ret_headers)
{
    char digits[TEXT_U64_MAX];
    struct natsmsg_header_pair field;
    struct writer w = writer_of(scratch);
    buf_clear(scratch);
    write_raw(&w, BYTES_LITERAL("$JS.API.STREAM.REPLAY."));
    write_raw(&w, letter->stream);
    write_u8(&w, '.');
    write_raw(&w, text_u64(letter->sequence, digits));
    write_u8(&w, '.');
    write_raw(&w, natsmsg_dead_letter_orig_subject(letter));
    size_t subject_len = scratch->len;
    natsmsg_header_begin(&w, 0, "");
    if (natsmsg_find_field(letter->headers, BYTES_LITERAL(NATSMSG_LETTER_HEADER "Msg-Id"),
                           &field.value)) {
        natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Msg-Id"), field.value);
    }
    natsmsg_header_copy(&w, letter->headers, BYTES_LITERAL(NATSMSG_LETTER_HEADER));
    natsmsg_header_end(&w);
    if (w.err == ERR_OK) {
        struct bytes headers = bytes_from(buf_bytes(scratch), subject_len);
        size_t at = 0;
        *ret_subject = bytes_of(scratch->data, subject_len);
        *ret_headers =
            natsmsg_header_next_field(headers, &at, &field) ? headers : bytes_of(NULL, 0);
    }
    return w.err;
}
