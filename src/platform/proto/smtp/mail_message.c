/* Encodes the headers and the body of an email. See mail_message.h. */
#include "smtp/mail_message.h"

#include "http1/http1_write.h"
#include "text/text.h"

enum {
    ADDRESS_LEN_MAX = 254,     /* RFC 5321 section 4.5.3.1.3, without the brackets */
    SUBJECT_PLAIN_MAX = 900,   /* a line has at most 998 characters */
    ENCODED_WORD_BYTES = 39,   /* keeps a line of the subject within 76 characters */
    BODY_LINE_MAX = 75,        /* without the = of a soft line break */
    DATE_WITHOUT_ZONE_LEN = 26 /* of an HTTP date, which ends with GMT */
};

static bool is_address_part(struct bytes part, struct bytes punctuation)
{
    for (size_t i = 0; i < part.len; i++) {
        const uint8_t lower = part.data[i] | 0x20;
        if ((lower < 'a' || lower > 'z') && !text_is_digit(part.data[i]) &&
            bytes_find(punctuation, part.data[i]) == punctuation.len) {
            return false;
        }
    }
    return part.len > 0;
}

bool mail_address_is_valid(struct bytes address)
{
    const size_t at = bytes_find(address, '@');
    return address.len <= ADDRESS_LEN_MAX && at < address.len &&
           is_address_part(bytes_of(address.data, at), BYTES_LITERAL(".!#$%&'*+-/=?^_`{|}~")) &&
           is_address_part(bytes_from(address, at + 1), BYTES_LITERAL(".-"));
}

static bool is_plain_subject(struct bytes subject)
{
    for (size_t i = 0; i < subject.len; i++) {
        const uint8_t byte = subject.data[i];
        if (byte < ' ' || byte > '~' || (byte == '?' && i > 0 && subject.data[i - 1] == '=')) {
            return false;
        }
    }
    return subject.len <= SUBJECT_PLAIN_MAX;
}

static void write_subject(struct bytes subject, struct writer *to)
{
    write_raw(to, BYTES_LITERAL("\r\nSubject: "));
    if (is_plain_subject(subject)) {
        write_raw(to, subject);
        return;
    }
    while (subject.len > 0 && to->err == ERR_OK) {
        uint8_t piece[ENCODED_WORD_BYTES];
        const size_t len = max_u64(text_truncate(subject, sizeof(piece)).len, 1);
        memcpy(piece, subject.data, len);
        text_hide_controls(piece, len);
        subject = bytes_from(subject, len);
        write_raw(to, BYTES_LITERAL("=?utf-8?B?"));
        to->err = to->err != ERR_OK ? to->err : text_base64_encode(bytes_of(piece, len), to->to);
        write_raw(to, bytes_of_str(subject.len > 0 ? "?=\r\n " : "?="));
    }
}

static void write_quoted_printable(struct bytes text, struct writer *to)
{
    static const uint8_t HEX[] = "0123456789ABCDEF";
    size_t column = 0;
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t byte = text.data[i];
        if (byte == '\n') {
            write_raw(to, BYTES_LITERAL("\r\n"));
            column = 0;
            continue;
        }
        if (column + 3 > BODY_LINE_MAX) {
            write_raw(to, BYTES_LITERAL("=\r\n"));
            column = 0;
        }
        const bool ends_line = i + 1 == text.len || text.data[i + 1] == '\n';
        const bool is_escaped = byte < ' ' || byte > '~' || byte == '=' ||
                                (byte == ' ' && ends_line) || (byte == '.' && column == 0);
        const uint8_t escape[] = {'=', HEX[byte >> 4], HEX[byte & 15]};
        write_raw(to, is_escaped ? bytes_of(escape, sizeof(escape)) : bytes_of(&byte, 1));
        column += is_escaped ? sizeof(escape) : 1;
    }
    write_raw(to, BYTES_LITERAL("\r\n"));
}

static void write_date_and_id(const struct mail_message *message, struct writer *to)
{
    uint8_t date[HTTP1_DATE_LEN];
    char digits[TEXT_U64_MAX];
    http1_format_date(message->unix_ms / 1000, date);
    write_raw(to, BYTES_LITERAL("\r\nDate: "));
    write_raw(to, bytes_of(date, DATE_WITHOUT_ZONE_LEN));
    write_raw(to, BYTES_LITERAL("+0000\r\nMessage-ID: <"));
    write_raw(to, text_u64(message->unix_ms, digits));
    write_u8(to, '.');
    write_raw(to, text_u64(message->id, digits));
    write_raw(to, bytes_from(message->from, bytes_find(message->from, '@')));
    write_u8(to, '>');
}

enum err mail_message_write(const struct mail_message *message, struct buf *to)
{
    struct writer writer = writer_of(to);
    struct bytes rest = message->to;
    struct bytes address = {0};
    write_raw(&writer, BYTES_LITERAL("From: "));
    write_raw(&writer, message->from);
    for (bool is_first = true; text_next_item(&rest, &address); is_first = false) {
        write_raw(&writer, bytes_of_str(is_first ? "\r\nTo: " : ",\r\n "));
        write_raw(&writer, address);
    }
    write_subject(message->subject, &writer);
    write_date_and_id(message, &writer);
    write_raw(&writer, BYTES_LITERAL("\r\nAuto-Submitted: auto-generated"
                                     "\r\nMIME-Version: 1.0"
                                     "\r\nContent-Type: text/plain; charset=utf-8"
                                     "\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n"));
    write_quoted_printable(message->text, &writer);
    return writer.err;
}
