/* Implements the tokenizer for HCL and JSON text. */
#include "hcl/hcl.h"

#include "text/text.h"

struct hcl_lexer hcl_lexer_of(struct bytes text, struct arena *arena)
{
    return (struct hcl_lexer){.text = text, .arena = arena, .place = {1, 1}};
}

static uint8_t byte_at(const struct hcl_lexer *hcl, size_t at)
{
    return at < hcl->text.len ? hcl->text.data[at] : 0;
}

static enum err set_syntax_error(struct hcl_lexer *hcl, const char *why, struct bytes what)
{
    hcl->error = why;
    hcl->token_text = what;
    return ERR_BAD_INPUT;
}

static void update_line_and_column(struct hcl_lexer *hcl)
{
    for (; hcl->counted < hcl->at; hcl->counted++) {
        uint8_t c = hcl->text.data[hcl->counted];
        if (c == '\n') {
            hcl->place = (struct text_place){hcl->place.line + 1, 1};
        } else if (!text_is_utf8_continuation(c)) {
            hcl->place.column++;
        }
    }
}

/* Skips white space and comments. Returns false if it stops at an unterminated comment. */
static bool skip_space_and_comments(struct hcl_lexer *hcl)
{
    while (hcl->at < hcl->text.len) {
        struct bytes rest = bytes_from(hcl->text, hcl->at);
        uint8_t c = rest.data[0];
        if (c == '#' || bytes_has_prefix(rest, BYTES_LITERAL("//"))) {
            hcl->at += bytes_find(rest, '\n');
        } else if (bytes_has_prefix(rest, BYTES_LITERAL("/*"))) {
            size_t end = 2;
            while (end + 1 < rest.len && !(rest.data[end] == '*' && rest.data[end + 1] == '/')) {
                end++;
            }
            if (end + 1 >= rest.len) {
                return false;
            }
            hcl->at += end + 2;
        } else if (c == ' ' || c == '\t' || c == '\r' || c == '\n') {
            hcl->at++;
        } else {
            break;
        }
    }
    return true;
}

/* ---- strings --------------------------------------------------------------------------------- */

/* Reads four hexadecimal digits and returns their value, or 0 if they are invalid. */
static uint32_t read_hex_code_unit(struct reader *r)
{
    uint32_t unit = 0;
    for (size_t i = 0; i < 4; i++) {
        int digit = text_hex_digit(read_u8(r));
        if (digit < 0) {
            return 0;
        }
        unit = unit << 4 | (uint32_t)digit;
    }
    return unit;
}

/* Reads the escape sequence that follows a backslash. Returns its code point, or 0 if the sequence
 * is invalid. */
static uint32_t decode_escape(struct reader *r)
{
    static const char FROM[] = "\"\\/nrtbf";
    static const char INTO[] = "\"\\/\n\r\t\b\f";
    uint8_t c = read_u8(r);
    const char *found = c == 0 ? NULL : memchr(FROM, c, sizeof(FROM) - 1);
    if (c != 'u') {
        return found == NULL ? 0 : (uint8_t)INTO[found - FROM];
    }
    uint32_t high = read_hex_code_unit(r);
    if (high < 0xd800 || high >= 0xe000) {
        return high;
    }
    uint32_t low = bytes_eq_str(read_raw(r, 2), "\\u") ? read_hex_code_unit(r) : 0;
    bool pair = high < 0xdc00 && low >= 0xdc00 && low < 0xe000;
    return pair ? 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00) : 0;
}

/* Decodes the escapes in `raw` into `hcl->token_text`. No escape is shorter than the character it
 * encodes, so the buffer never has to grow. */
static enum err unescape_string(struct hcl_lexer *hcl, struct bytes raw)
{
    struct buf plain = {.data = arena_alloc(hcl->arena, raw.len), .cap = raw.len, .max = raw.len};
    enum err err = plain.data == NULL ? ERR_FULL : ERR_OK;
    for (struct reader r = reader_of(raw); reader_left(&r) > 0 && err == ERR_OK;) {
        uint8_t c = read_u8(&r);
        if (c != '\\') {
            err = buf_append(&plain, bytes_of(&c, 1));
            continue;
        }
        uint32_t code_point = decode_escape(&r);
        err = code_point == 0 ? set_syntax_error(hcl, "a string has a malformed escape:", raw)
                              : text_append_utf8(code_point, &plain);
    }
    hcl->token_text = err == ERR_OK ? buf_bytes(&plain) : raw;
    return err;
}

static enum err scan_quoted_string(struct hcl_lexer *hcl)
{
    size_t start = hcl->at + 1;
    size_t end = start;
    while (end < hcl->text.len && byte_at(hcl, end) != '"' && byte_at(hcl, end) != '\n') {
        end += byte_at(hcl, end) == '\\' ? 2 : 1;
    }
    if (byte_at(hcl, end) != '"') {
        return set_syntax_error(hcl, "unterminated string", BYTES_LITERAL(""));
    }
    hcl->token_text = bytes_of(hcl->text.data + start, end - start);
    hcl->at = end + 1;
    return bytes_find(hcl->token_text, '\\') < hcl->token_text.len
               ? unescape_string(hcl, hcl->token_text)
               : ERR_OK;
}

/* Removes the first line from `*text` and returns it, including its line feed. */
static struct bytes pop_line(struct bytes *text)
{
    size_t len = bytes_find(*text, '\n');
    struct bytes line = bytes_of(text->data, len < text->len ? len + 1 : len);
    *text = bytes_from(*text, line.len);
    return line;
}

/* Copies `lines` into `hcl->token_text`. Removes the CR of each CRLF, and up to `indent` leading
 * spaces or tabs from each line. */
static enum err copy_heredoc_lines(struct hcl_lexer *hcl, struct bytes lines, size_t indent)
{
    uint8_t *to = arena_alloc(hcl->arena, lines.len + 1);
    size_t len = 0;
    while (to != NULL && lines.len > 0) {
        struct bytes line = pop_line(&lines);
        size_t i = 0;
        while (i < indent && i < line.len && (line.data[i] == ' ' || line.data[i] == '\t')) {
            i++;
        }
        for (; i < line.len; i++) {
            to[len] = line.data[i];
            len += line.data[i] == '\r' && i + 2 == line.len ? 0 : 1;
        }
    }
    hcl->token_text = bytes_of(to, len);
    return to == NULL ? ERR_FULL : ERR_OK;
}

/* Scans a heredoc: "<<MARK", lines of text, then "MARK". With "<<-MARK", the indentation of the
 * closing marker is removed from every line. */
static enum err scan_heredoc(struct hcl_lexer *hcl)
{
    struct bytes rest = bytes_from(hcl->text, hcl->at + 2);
    bool indented = byte_at(hcl, hcl->at + 2) == '-';
    struct bytes mark = text_trim(bytes_from(pop_line(&rest), indented ? 1 : 0));
    const uint8_t *first = rest.data;
    while (rest.len > 0 && mark.len > 0) {
        struct bytes line = pop_line(&rest);
        struct bytes bare = text_trim(line);
        if (bytes_eq(bare, mark)) {
            hcl->at = hcl->text.len - rest.len;
            return copy_heredoc_lines(hcl, bytes_of(first, (size_t)(line.data - first)),
                                      indented ? (size_t)(bare.data - line.data) : 0);
        }
    }
    return set_syntax_error(hcl, "unterminated heredoc: the closing marker is missing", mark);
}

/* ---- tokens of any kind ---------------------------------------------------------------------- */

static bool hcl_is_word_byte(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
           c == '-' || c == '.';
}

static enum err scan_punctuation(struct hcl_lexer *hcl, struct bytes rest)
{
    static const char SIGNS[] = "{}[]=,";
    uint8_t c = rest.data[0] == ':' ? '=' : rest.data[0] == ';' ? ',' : rest.data[0];
    size_t len = text_letter_len(rest);
    hcl->token_text = bytes_of(rest.data, len > 0 ? len : 1);
    if (bytes_has_prefix(rest, BYTES_LITERAL("\xc2\xa0"))) {
        return set_syntax_error(hcl, "unexpected no-break space: use a regular space",
                                BYTES_LITERAL(""));
    }
    if (c == '\'' || bytes_has_prefix(rest, BYTES_LITERAL("\xe2\x80\x9c"))) {
        return set_syntax_error(hcl, "strings must use straight double quotes, not",
                                hcl->token_text);
    }
    if (c == 0 || memchr(SIGNS, c, sizeof(SIGNS) - 1) == NULL) {
        return set_syntax_error(hcl, "unexpected character", hcl->token_text);
    }
    hcl->token = (enum hcl_token_kind)c;
    hcl->at++;
    return ERR_OK;
}

enum err hcl_next_token(struct hcl_lexer *hcl)
{
    bool ended = skip_space_and_comments(hcl);
    struct bytes rest = bytes_from(hcl->text, hcl->at);
    update_line_and_column(hcl);
    hcl->token_text = BYTES_LITERAL("");
    hcl->token = HCL_END;
    if (!ended || rest.len == 0) {
        return ended ? ERR_OK : set_syntax_error(hcl, "unterminated comment", hcl->token_text);
    }
    if (rest.data[0] == '"' || bytes_has_prefix(rest, BYTES_LITERAL("<<"))) {
        hcl->token = HCL_STRING;
        return rest.data[0] == '"' ? scan_quoted_string(hcl) : scan_heredoc(hcl);
    }
    size_t len = 0;
    while (len < rest.len && hcl_is_word_byte(rest.data[len])) {
        len++;
    }
    if (len == 0) {
        return scan_punctuation(hcl, rest);
    }
    hcl->token = HCL_WORD;
    hcl->token_text = bytes_of(rest.data, len);
    hcl->at += len;
    return ERR_OK;
}
