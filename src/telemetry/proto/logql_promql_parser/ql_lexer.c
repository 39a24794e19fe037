/* Splits a query into tokens and records parse errors. String literals use Go's escape
 * sequences. */
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/quote.h"
#include "text/text.h"

enum {
    SHOWN_MAX = 40 /* maximum bytes of a token in an error message */
};

static uint8_t query_byte_at(const struct ql_parser *p, size_t at)
{
    return at < p->text.len ? p->text.data[at] : 0;
}

static bool is_query_letter(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_';
}

static bool is_name_char(const struct ql_parser *p, uint8_t c)
{
    return is_query_letter(c) || text_is_digit(c) || (c == ':' && p->dialect == QL_DIALECT_PROMQL);
}

static size_t skip_whitespace_and_comments(const struct ql_parser *p, size_t at)
{
    for (;;) {
        uint8_t c = query_byte_at(p, at);
        if (c == '#') {
            at += bytes_find(bytes_from(p->text, at), '\n');
        } else if (c == ' ' || (c >= '\t' && c <= '\r')) {
            at++;
        } else {
            return at;
        }
    }
}

static size_t find_number_end(const struct ql_parser *p, size_t at)
{
    while (text_is_digit(query_byte_at(p, at)) || query_byte_at(p, at) == '.' ||
           query_byte_at(p, at) == '_') {
        at++;
    }
    uint8_t sign = query_byte_at(p, at + 1);
    if ((query_byte_at(p, at) | 0x20) == 'e' && (sign == '+' || sign == '-')) {
        at += 2;
    }
    for (uint8_t c = query_byte_at(p, at);
         text_is_digit(c) || is_query_letter(c) || c == '.' || c >= 0x80;) {
        c = query_byte_at(p, ++at);
    }
    return at;
}

static size_t find_string_end(struct ql_parser *p, size_t start)
{
    uint8_t quote = query_byte_at(p, start);
    for (size_t at = start + 1; at < p->text.len; at++) {
        uint8_t c = p->text.data[at];
        if (c == quote) {
            return at + 1;
        }
        if (quote != '`' && c == '\n') {
            break;
        }
        at += quote != '`' && c == '\\';
    }
    QL_FAIL(p, ERR_BAD_INPUT, start, "this string has no closing %c", quote);
    return start;
}

static size_t find_operator_end(const struct ql_parser *p, size_t at)
{
    static const char pairs[] = "|=|~|>!=!~!>===~>=<=";
    uint8_t first = query_byte_at(p, at);
    uint8_t second = query_byte_at(p, at + 1);
    if (p->dialect == QL_DIALECT_LOGQL && first == '-' && second == '-' &&
        is_query_letter(query_byte_at(p, at + 2))) {
        while (query_byte_at(p, at) == '-' || is_query_letter(query_byte_at(p, at))) {
            at++;
        }
        return at;
    }
    if (p->dialect == QL_DIALECT_PROMQL && (first == '<' || first == '>') && second == '/') {
        return at + 2;
    }
    for (const char *pair = pairs; *pair != '\0'; pair += 2) {
        if (first == (uint8_t)pair[0] && second == (uint8_t)pair[1]) {
            return at + 2;
        }
    }
    return at + text_letter_len(bytes_from(p->text, at));
}

void ql_seek_token(struct ql_parser *p, size_t at)
{
    if (p->err != ERR_OK) {
        return;
    }
    at = skip_whitespace_and_comments(p, at);
    uint8_t c = query_byte_at(p, at);
    size_t end = at;
    if (at == p->text.len) {
        p->kind = QL_TOKEN_END;
    } else if (text_is_digit(c) || (c == '.' && text_is_digit(query_byte_at(p, at + 1)))) {
        p->kind = QL_TOKEN_NUMBER;
        end = find_number_end(p, at);
    } else if (is_name_char(p, c)) {
        p->kind = QL_TOKEN_NAME;
        while (is_name_char(p, query_byte_at(p, end))) {
            end++;
        }
    } else if (c == '"' || c == '`' || (c == '\'' && p->dialect == QL_DIALECT_PROMQL)) {
        p->kind = QL_TOKEN_STRING;
        end = find_string_end(p, at);
    } else {
        p->kind = QL_TOKEN_SIGN;
        end = find_operator_end(p, at);
    }
    p->at = at;
    p->token = bytes_of(bytes_from(p->text, at).data, end - at);
}

void ql_next_token(struct ql_parser *p)
{
    ql_seek_token(p, p->at + p->token.len);
}

void ql_parser_init(struct ql_parser *p, struct bytes text, enum ql_dialect dialect,
                    struct arena *arena, struct err_note *note)
{
    *p = (struct ql_parser){.text = text, .dialect = dialect, .arena = arena, .note = note};
    if (text.len > QL_TEXT_MAX) {
        p->err = err_note_set(note, ERR_TOO_LARGE, "the query exceeds %d bytes", QL_TEXT_MAX);
    }
    for (size_t at = 0; at < text.len && p->err == ERR_OK;) {
        size_t len = text_letter_len(bytes_from(text, at));
        if (len == 0) {
            QL_FAIL(p, ERR_BAD_INPUT, at, "invalid UTF-8");
        }
        at += len;
    }
    ql_seek_token(p, 0);
}

void ql_fail(struct ql_parser *p, enum err err, size_t at)
{
    if (p->err != ERR_OK) {
        return;
    }
    struct text_place place = {1, 1};
    for (size_t i = 0; i < at; i++) {
        uint8_t c = p->text.data[i];
        place.line += c == '\n';
        place.column = c == '\n' ? 1 : place.column + (!text_is_utf8_continuation(c));
    }
    p->err = err_note_set(p->note, err, "parse error at line %u, col %u: %s", place.line,
                          place.column, p->message.text);
    p->kind = QL_TOKEN_END;
    p->token.len = 0;
}

void ql_fail_expected(struct ql_parser *p, const char *expected)
{
    struct bytes shown = {p->token.data, 0};
    while (shown.len < p->token.len && shown.len < SHOWN_MAX) {
        size_t len = text_shown_len(bytes_from(p->token, shown.len));
        if (len == 0) {
            break;
        }
        shown.len += len;
    }
    if (shown.len == 0) {
        shown = bytes_of_str(p->kind == QL_TOKEN_END ? "the end" : "a control character");
    }
    QL_FAIL(p, ERR_BAD_INPUT, p->at, "expected %s, found %.*s", expected, BYTES_PRINT(shown));
}

static void *parser_alloc(struct ql_parser *p, size_t size)
{
    void *memory = p->err == ERR_OK ? arena_alloc(p->arena, size) : NULL;
    if (memory == NULL) {
        QL_FAIL(p, ERR_TOO_LARGE, p->at, "the query is too complex: shorten it");
    }
    return memory;
}

void *ql_new_node(struct ql_parser *p, void *spare, size_t size)
{
    void *made = parser_alloc(p, size);
    return memset(made != NULL ? made : spare, 0, size);
}

bool ql_token_is(const struct ql_parser *p, const char *word)
{
    return bytes_eq_nocase(p->token, bytes_of_str(word));
}

bool ql_accept(struct ql_parser *p, const char *word)
{
    bool sees = ql_token_is(p, word);
    if (sees) {
        ql_next_token(p);
    }
    return sees;
}

void ql_expect(struct ql_parser *p, const char *word)
{
    if (!ql_accept(p, word)) {
        ql_fail_expected(p, word);
    }
}

void ql_fail_if_too_deep(struct ql_parser *p, unsigned depth)
{
    if (depth > QL_DEPTH_MAX) {
        QL_FAIL(p, ERR_TOO_LARGE, p->at, "more than %d operations are nested or chained here",
                QL_DEPTH_MAX);
    }
}

bool ql_enter_nesting(struct ql_parser *p)
{
    ql_fail_if_too_deep(p, ++p->nesting);
    return p->err == ERR_OK;
}

void ql_leave_nesting(struct ql_parser *p)
{
    p->nesting--;
}

struct bytes ql_parse_name(struct ql_parser *p, const char *expected)
{
    if (p->kind != QL_TOKEN_NAME) {
        ql_fail_expected(p, expected);
    }
    uint8_t *copy = parser_alloc(p, p->token.len);
    if (copy == NULL) {
        return BYTES_LITERAL("");
    }
    struct bytes name = bytes_of(memcpy(copy, p->token.data, p->token.len), p->token.len);
    ql_next_token(p);
    return name;
}

struct bytes ql_parse_string(struct ql_parser *p)
{
    if (p->kind != QL_TOKEN_STRING) {
        ql_fail_expected(p, "a string in quotes");
    }
    /* Decoding an escape never makes the string longer, so this buffer never needs to grow. */
    struct buf text = {parser_alloc(p, p->token.len), 0, p->token.len, p->token.len};
    if (text.data == NULL) {
        return BYTES_LITERAL("");
    }
    bool is_raw = p->token.data[0] == '`';
    struct bytes rest = bytes_of(p->token.data + 1, p->token.len - 2);
    while (rest.len > 0 && p->err == ERR_OK) {
        size_t len = 1;
        if (rest.data[0] != '\\' || is_raw) {
            text.data[text.len++] = rest.data[0];
        } else if (bytes_has_prefix(rest, BYTES_LITERAL("\\'"))) {
            text.data[text.len++] = rest.data[len++];
        } else if ((len += text_decode_go_escape(bytes_from(rest, 1), &text)) == 1) {
            QL_FAIL(p, ERR_BAD_INPUT, (size_t)(rest.data - p->text.data),
                    "invalid escape: double the backslash, or put the string in `backticks`");
        }
        rest = bytes_from(rest, len);
    }
    ql_next_token(p);
    return buf_bytes(&text);
}
