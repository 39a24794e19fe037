/* Splits a query into tokens and records parse errors. String literals use Go's escape
 * sequences. */
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/text.h"

enum {
    SHOWN_MAX = 40 /* maximum bytes of a token in an error message */
};

static uint8_t query_byte(const struct logql_parser *p, size_t at)
{
    return at < p->text.len ? p->text.data[at] : 0;
}

static bool is_query_letter(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_';
}

static bool is_in_query_name(const struct logql_parser *p, uint8_t c)
{
    return is_query_letter(c) || text_is_digit(c) || (c == ':' && p->dialect == LOGQL_OF_SAMPLES);
}

static size_t behind_blanks(const struct logql_parser *p, size_t at)
{
    for (;;) {
        uint8_t c = query_byte(p, at);
        if (c == '#') {
            at += bytes_find(bytes_from(p->text, at), '\n');
        } else if (c == ' ' || (c >= '\t' && c <= '\r')) {
            at++;
        } else {
            return at;
        }
    }
}

static size_t behind_number(const struct logql_parser *p, size_t at)
{
    while (text_is_digit(query_byte(p, at)) || query_byte(p, at) == '.') {
        at++;
    }
    uint8_t sign = query_byte(p, at + 1);
    if ((query_byte(p, at) | 0x20) == 'e' && (sign == '+' || sign == '-')) {
        at += 2;
    }
    for (uint8_t c = query_byte(p, at);
         text_is_digit(c) || is_query_letter(c) || c == '.' || c >= 0x80;) {
        c = query_byte(p, ++at);
    }
    return at;
}

static size_t behind_string(struct logql_parser *p, size_t start)
{
    uint8_t quote = query_byte(p, start);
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
    LOGQL_FAIL(p, ERR_BAD_INPUT, start, "this string has no closing %c", quote);
    return start;
}

static size_t behind_sign(const struct logql_parser *p, size_t at)
{
    static const char pairs[] = "|=|~|>!=!~!>===~>=<=";
    uint8_t first = query_byte(p, at);
    uint8_t second = query_byte(p, at + 1);
    if (p->dialect == LOGQL_OF_LINES && first == '-' && second == '-' &&
        is_query_letter(query_byte(p, at + 2))) {
        while (query_byte(p, at) == '-' || is_query_letter(query_byte(p, at))) {
            at++;
        }
        return at;
    }
    for (const char *pair = pairs; *pair != '\0'; pair += 2) {
        if (first == (uint8_t)pair[0] && second == (uint8_t)pair[1]) {
            return at + 2;
        }
    }
    return at + text_letter_len(bytes_from(p->text, at));
}

void logql_return(struct logql_parser *p, size_t at)
{
    if (p->err != ERR_OK) {
        return;
    }
    at = behind_blanks(p, at);
    uint8_t c = query_byte(p, at);
    size_t end = at;
    if (at == p->text.len) {
        p->kind = LOGQL_WORD_END;
    } else if (text_is_digit(c) || (c == '.' && text_is_digit(query_byte(p, at + 1)))) {
        p->kind = LOGQL_WORD_NUMBER;
        end = behind_number(p, at);
    } else if (is_in_query_name(p, c)) {
        p->kind = LOGQL_WORD_NAME;
        while (is_in_query_name(p, query_byte(p, end))) {
            end++;
        }
    } else if (c == '"' || c == '`' || (c == '\'' && p->dialect == LOGQL_OF_SAMPLES)) {
        p->kind = LOGQL_WORD_STRING;
        end = behind_string(p, at);
    } else {
        p->kind = LOGQL_WORD_SIGN;
        end = behind_sign(p, at);
    }
    p->at = at;
    p->word = bytes_of(bytes_from(p->text, at).data, end - at);
}

void logql_advance(struct logql_parser *p)
{
    logql_return(p, p->at + p->word.len);
}

void logql_begin(struct logql_parser *p, struct bytes text, enum logql_dialect dialect,
                 struct arena *arena, struct err_note *note)
{
    *p = (struct logql_parser){.text = text, .dialect = dialect, .arena = arena, .note = note};
    if (text.len > LOGQL_TEXT_MAX) {
        p->err = err_note_set(note, ERR_TOO_LARGE, "the query exceeds %d bytes", LOGQL_TEXT_MAX);
    }
    for (size_t at = 0; at < text.len && p->err == ERR_OK;) {
        size_t len = text_letter_len(bytes_from(text, at));
        if (len == 0) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, at, "invalid UTF-8");
        }
        at += len;
    }
    logql_return(p, 0);
}

void logql_fail(struct logql_parser *p, enum err err, size_t at)
{
    if (p->err != ERR_OK) {
        return;
    }
    struct text_place place = {1, 1};
    for (size_t i = 0; i < at; i++) {
        uint8_t c = p->text.data[i];
        place.line += c == '\n';
        place.column = c == '\n' ? 1 : place.column + (!text_is_continuation(c));
    }
    p->err = err_note_set(p->note, err, "parse error at line %u, col %u: %s", place.line,
                          place.column, p->sentence.text);
    p->kind = LOGQL_WORD_END;
    p->word.len = 0;
}

void logql_miss(struct logql_parser *p, const char *expected)
{
    struct bytes shown = {p->word.data, 0};
    while (shown.len < p->word.len && shown.len < SHOWN_MAX) {
        size_t len = text_shown_len(bytes_from(p->word, shown.len));
        if (len == 0) {
            break;
        }
        shown.len += len;
    }
    if (shown.len == 0) {
        shown = bytes_of_str(p->kind == LOGQL_WORD_END ? "the end" : "a control character");
    }
    LOGQL_FAIL(p, ERR_BAD_INPUT, p->at, "expected %s, found %.*s", expected, BYTES_PRINT(shown));
}

static void *query_room(struct logql_parser *p, size_t size)
{
    void *room = p->err == ERR_OK ? arena_alloc(p->arena, size) : NULL;
    if (room == NULL) {
        LOGQL_FAIL(p, ERR_TOO_LARGE, p->at, "the query is too complex: shorten it");
    }
    return room;
}

void *logql_make(struct logql_parser *p, void *spare, size_t size)
{
    void *made = query_room(p, size);
    return memset(made != NULL ? made : spare, 0, size);
}

bool logql_sees(const struct logql_parser *p, const char *word)
{
    return bytes_eq_nocase(p->word, bytes_of_str(word));
}

bool logql_takes(struct logql_parser *p, const char *word)
{
    bool sees = logql_sees(p, word);
    if (sees) {
        logql_advance(p);
    }
    return sees;
}

void logql_expect(struct logql_parser *p, const char *word)
{
    if (!logql_takes(p, word)) {
        logql_miss(p, word);
    }
}

void logql_limit_depth(struct logql_parser *p, unsigned depth)
{
    if (depth > LOGQL_DEPTH_MAX) {
        LOGQL_FAIL(p, ERR_TOO_LARGE, p->at, "more than %d operations are nested or chained here",
                   LOGQL_DEPTH_MAX);
    }
}

bool logql_enter(struct logql_parser *p)
{
    logql_limit_depth(p, ++p->nesting);
    return p->err == ERR_OK;
}

void logql_leave(struct logql_parser *p)
{
    p->nesting--;
}

struct bytes logql_name(struct logql_parser *p, const char *expected)
{
    if (p->kind != LOGQL_WORD_NAME) {
        logql_miss(p, expected);
    }
    uint8_t *copy = query_room(p, p->word.len);
    if (copy == NULL) {
        return BYTES_LITERAL("");
    }
    struct bytes name = bytes_of(memcpy(copy, p->word.data, p->word.len), p->word.len);
    logql_advance(p);
    return name;
}

/* Reads a number of exactly `count` digits in `base`. Returns UINT32_MAX if a digit is invalid. */
static uint32_t escaped_number(struct reader *from, size_t count, uint32_t base)
{
    uint32_t number = 0;
    for (size_t i = 0; i < count; i++) {
        int digit = text_hex_digit(read_u8(from));
        if (digit < 0 || (uint32_t)digit >= base) {
            return UINT32_MAX;
        }
        number = number * base + (uint32_t)digit;
    }
    return number;
}

/* Decodes the escape sequence that follows a backslash and appends the result to `to`. Returns
 * false if the sequence is invalid. */
static bool unescape_in_query(struct reader *from, struct buf *to)
{
    static const char meanings[] = "\a\b\f\n\r\t\v\\\"'";
    uint8_t c = *from->at;
    size_t known = bytes_find(BYTES_LITERAL("abfnrtv\\\"'"), c);
    from->at += !text_is_digit(c);
    uint32_t number = UINT32_MAX;
    if (known < sizeof(meanings) - 1) {
        number = (uint8_t)meanings[known];
    } else if (c == 'u' || c == 'U') {
        number = escaped_number(from, c == 'u' ? 4 : 8, 16);
        return number <= 0x10ffff && (number < 0xd800 || number > 0xdfff) &&
               text_put_letter(number, to) == ERR_OK;
    } else if (c == 'x') {
        number = escaped_number(from, 2, 16);
    } else if (text_is_digit(c)) {
        number = escaped_number(from, 3, 8);
    }
    to->data[to->len++] = (uint8_t)number;
    return number <= UINT8_MAX;
}

struct bytes logql_string(struct logql_parser *p)
{
    if (p->kind != LOGQL_WORD_STRING) {
        logql_miss(p, "a string in quotes");
    }
    /* Decoding an escape never makes the string longer, so this buffer never needs to grow. */
    struct buf text = {query_room(p, p->word.len), 0, p->word.len, p->word.len};
    if (text.data == NULL) {
        return BYTES_LITERAL("");
    }
    bool is_raw = p->word.data[0] == '`';
    struct reader from = reader_of(bytes_of(p->word.data + 1, p->word.len - 2));
    while (reader_left(&from) > 0 && p->err == ERR_OK) {
        size_t at = (size_t)(from.at - p->text.data);
        uint8_t c = read_u8(&from);
        if (c != '\\' || is_raw) {
            text.data[text.len++] = c;
        } else if (!unescape_in_query(&from, &text)) {
            LOGQL_FAIL(p, ERR_BAD_INPUT, at,
                       "invalid escape: double the backslash, or put the string in `backticks`");
        }
    }
    logql_advance(p);
    return buf_bytes(&text);
}
