/* Translates a regular expression from Go's syntax to PCRE2's, item by item.
 *
 * The two syntaxes agree except for a few escapes. Features that only PCRE2 has are rejected here.
 * Errors that are invalid in both are left for PCRE2 to report. */
#include "regex/regex_priv.h"

#include "text/text.h"

#include <ctype.h>

enum {
    REPEAT_MAX = 1000,
    DEPTH_MAX = 100
};

#define CALLOUT BYTES_LITERAL("(?C)")

struct regex_translator {
    struct bytes rest;
    struct writer out;
    const char *error;
    bool for_automaton;
    bool is_quoted; /* between \Q and \E */
    unsigned depth;
    bool has_choice[DEPTH_MAX + 1]; /* for each open group, whether it contains a | */
    bool folds;                     /* the case-insensitive flag (i) has been seen */
    struct regex_required_literals *literals;
    size_t run_at; /* offset in `literals->text` where the current literal substring starts */
};

/* A pattern element that a repetition operator may follow. */
struct regex_atom {
    /* the literal character that the atom matches; empty if it is not a literal */
    struct bytes letter;
    bool is_single; /* the atom is a single item, not a group */
    bool repeats;   /* a repetition operator may follow the atom */
    bool branches;  /* the atom closes a group that contains a | */
};

static uint8_t peek_byte(const struct regex_translator *t, size_t at)
{
    return at < t->rest.len ? t->rest.data[at] : 0;
}

static bool is_one_of(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

static struct bytes consume_input(struct regex_translator *t, size_t len)
{
    struct bytes taken = bytes_of(t->rest.data, len < t->rest.len ? len : t->rest.len);
    t->rest = bytes_from(t->rest, taken.len);
    return taken;
}

static void copy_input(struct regex_translator *t, size_t len)
{
    write_raw(&t->out, consume_input(t, len));
}

static void finish_required_literal(struct regex_translator *t)
{
    struct regex_required_literals *literals = t->literals;
    if (literals == NULL) {
        return;
    }
    struct bytes run = bytes_from(buf_bytes(&literals->text), t->run_at);
    t->run_at = literals->text.len;
    for (size_t i = 0; i < REGEX_GO_LITERALS_MAX && run.len > 0; i++) {
        if (run.len > literals->list[i].len) {
            struct bytes shorter = literals->list[i];
            literals->list[i] = run;
            literals->count += shorter.len == 0;
            run = shorter;
        }
    }
}

static struct regex_atom translate_literal(struct regex_translator *t)
{
    size_t len = text_letter_len(t->rest);
    struct bytes letter = consume_input(t, len > 0 ? len : 1);
    if (len == 1 && ispunct(letter.data[0])) {
        write_u8(&t->out, '\\');
    }
    write_raw(&t->out, letter);
    return (struct regex_atom){.letter = letter, .is_single = true, .repeats = true};
}

/* Translates an octal escape, \0 to \777. A single nonzero digit such as \1 would be a
 * backreference, and is rejected. */
static void translate_octal(struct regex_translator *t)
{
    size_t digits = 0;
    while (digits < 3 && is_one_of(peek_byte(t, 1 + digits), "01234567")) {
        digits++;
    }
    if (digits < 2 && peek_byte(t, 1) != '0') {
        t->error = "backreferences are not supported";
    }
    write_raw(&t->out, BYTES_LITERAL("\\o{"));
    write_raw(&t->out, bytes_from(consume_input(t, 1 + digits), 1));
    write_u8(&t->out, '}');
}

static struct regex_atom translate_escape(struct regex_translator *t, bool in_class)
{
    uint8_t c = peek_byte(t, 1);
    const char *other = NULL;
    if (c > 0 && c < 0x80 && !isalnum(c)) {
        (void)consume_input(t, 1);
        return translate_literal(t);
    }
    if (isdigit(c)) {
        translate_octal(t);
    } else if (is_one_of(c, "pPx") && peek_byte(t, 2) == '{') {
        copy_input(t, bytes_find(t->rest, '}') + 1);
    } else if (c == 'x' && isxdigit(peek_byte(t, 2)) && isxdigit(peek_byte(t, 3))) {
        copy_input(t, 4);
    } else if (is_one_of(c, "pP")) {
        copy_input(t, 3);
    } else if (is_one_of(c, in_class ? "afnrtdDwW" : "afnrtdDwWAzbB")) {
        copy_input(t, 2);
    } else if (c == 'v') {
        other = "\\x0b";
    } else if (c == 's') { /* Go's \s does not match a vertical tab. */
        other = in_class ? "\\t\\n\\f\\r\\x20" : "[\\t\\n\\f\\r ]";
    } else if (c == 'S') {
        other = in_class ? "\\x0b\\S" : "[^\\t\\n\\f\\r ]";
    } else {
        t->error = "invalid escape sequence";
    }
    if (other != NULL) {
        (void)consume_input(t, 2);
        write_raw(&t->out, bytes_of_str(other));
    }
    return (struct regex_atom){.is_single = true, .repeats = true};
}

/* Returns the length of the [:name:] class at the current position, or 0 if there is none. */
static size_t named_class_len(const struct regex_translator *t)
{
    size_t len = peek_byte(t, 2) == '^' ? 3 : 2;
    while (islower(peek_byte(t, len))) {
        len++;
    }
    bool is_one = peek_byte(t, 0) == '[' && peek_byte(t, 1) == ':' && peek_byte(t, len) == ':' &&
                  peek_byte(t, len + 1) == ']';
    return is_one ? len + 2 : 0;
}

/* Translates one member of a character class. Returns false if the member is itself a class (such
 * as \d), which cannot start a range. */
static bool translate_class_member(struct regex_translator *t)
{
    size_t named = named_class_len(t);
    bool is_escape = peek_byte(t, 0) == '\\';
    bool is_class = named > 0 || (is_escape && is_one_of(peek_byte(t, 1), "dDsSwWpP"));
    if (named > 0) {
        copy_input(t, named);
    } else {
        (void)(is_escape ? translate_escape(t, true) : translate_literal(t));
    }
    return !is_class;
}

static struct regex_atom translate_char_class(struct regex_translator *t)
{
    copy_input(t, peek_byte(t, 1) == '^' ? 2 : 1);
    for (bool is_first = true;
         t->rest.len > 0 && t->error == NULL && (is_first || peek_byte(t, 0) != ']');
         is_first = false) {
        if (translate_class_member(t) && t->rest.len > 2 && peek_byte(t, 0) == '-' &&
            peek_byte(t, 1) != ']') {
            copy_input(t, 1);
            t->error =
                translate_class_member(t) ? t->error : "a character range cannot end in a class";
        }
    }
    t->error = t->rest.len == 0 ? "missing closing ]" : t->error;
    copy_input(t, 1);
    return (struct regex_atom){.is_single = true, .repeats = true};
}

static void translate_group_start(struct regex_translator *t)
{
    size_t len = 1;
    size_t name_at = peek_byte(t, 2) == 'P' ? 4 : 3;
    if (peek_byte(t, 1) == '?' && peek_byte(t, name_at - 1) == '<' &&
        !is_one_of(peek_byte(t, name_at), "=!*")) {
        len = bytes_find(t->rest, '>') + 1;
    } else if (peek_byte(t, 1) == '?') {
        for (len = 2; is_one_of(peek_byte(t, len), "imsU-"); len++) {
            t->folds |= peek_byte(t, len) == 'i';
        }
        if (!is_one_of(peek_byte(t, len++), ":)")) {
            t->error = "(? must be followed by flags or a name: lookaround is not supported";
        }
    }
    bool opens = peek_byte(t, len - 1) != ')';
    copy_input(t, len);
    if (opens && t->depth == DEPTH_MAX) {
        t->error = "groups are nested too deeply: the limit is 100 levels";
    } else if (opens) {
        t->has_choice[++t->depth] = false;
    }
}

static struct regex_atom translate_atom(struct regex_translator *t)
{
    uint8_t c = t->is_quoted ? 0 : peek_byte(t, 0);
    switch (c) {
    case '\\':
        return translate_escape(t, false);
    case '[':
        return translate_char_class(t);
    case '(':
        translate_group_start(t);
        return (struct regex_atom){.repeats = false};
    case ')':
        t->error = t->depth == 0 ? "unexpected closing )" : t->error;
        copy_input(t, 1);
        return (struct regex_atom){.repeats = true,
                                   .branches = t->depth > 0 && t->has_choice[t->depth--]};
    case '|':
        t->has_choice[t->depth] = true;
        copy_input(t, 1);
        return (struct regex_atom){.repeats = false};
    case '.':
    case '^':
    case '$':
        copy_input(t, 1);
        return (struct regex_atom){.is_single = true, .repeats = true};
    default:
        return translate_literal(t);
    }
}

static void skip_quote_escapes(struct regex_translator *t)
{
    while (peek_byte(t, 0) == '\\' && peek_byte(t, 1) == (t->is_quoted ? 'E' : 'Q')) {
        t->is_quoted = !t->is_quoted;
        (void)consume_input(t, 2);
    }
}

/* Returns the length of the repetition operator at the current position, or 0 if there is none. A
 * brace that does not start a valid repetition is a literal. */
static size_t repeat_operator_len(struct regex_translator *t)
{
    skip_quote_escapes(t);
    if (t->is_quoted || peek_byte(t, 0) != '{' || !isdigit(peek_byte(t, 1))) {
        return !t->is_quoted && is_one_of(peek_byte(t, 0), "*+?");
    }
    size_t len = 1;
    bool is_large = false;
    unsigned count = 0;
    for (unsigned commas = 0;
         isdigit(peek_byte(t, len)) || (peek_byte(t, len) == ',' && commas++ == 0); len++) {
        count = peek_byte(t, len) == ',' ? 0 : 10 * count + (unsigned)(peek_byte(t, len) - '0');
        is_large |= count > REPEAT_MAX;
    }
    if (peek_byte(t, len) != '}') {
        return 0;
    }
    t->error = is_large ? "a repeat count must not exceed 1000" : t->error;
    return len + 1;
}

/* Wraps the output written since offset `at` in a non-capturing group. */
static void wrap_in_group(struct regex_translator *t, size_t at)
{
    size_t len = t->out.to->len - at;
    if (writer_take(&t->out, 3) != NULL) {
        memmove(t->out.to->data + at + 3, t->out.to->data + at, len);
        memcpy(t->out.to->data + at, "(?:", 3);
        write_u8(&t->out, ')');
    }
}

static void translate_item(struct regex_translator *t)
{
    size_t at = t->out.to->len;
    struct regex_atom atom = translate_atom(t);
    size_t repeat = atom.repeats ? repeat_operator_len(t) : 0;
    bool is_needed = atom.letter.len > 0 && repeat == 0 && t->depth == 0 && !t->folds &&
                     !bytes_eq_str(atom.letter, "\xef\xbf\xbd");
    if (!is_needed || t->literals == NULL ||
        buf_append(&t->literals->text, atom.letter) != ERR_OK) {
        finish_required_literal(t);
    }
    if (repeat > 0 && !atom.is_single && t->out.err == ERR_OK) {
        /* Insert a callout before the group's ")" so that every iteration is counted. */
        t->out.to->len--;
        write_raw(&t->out, BYTES_LITERAL("(?C))"));
    } else if (repeat > 0 && t->for_automaton) {
        wrap_in_group(t, at);
    }
    copy_input(t, repeat + (repeat > 0 && peek_byte(t, repeat) == '?'));
    if (repeat > 0 || atom.branches) {
        write_raw(&t->out, CALLOUT);
    }
}

enum err regex_translate(struct bytes pattern, bool for_automaton, struct buf *to,
                         struct regex_required_literals *literals, struct err_note *note)
{
    struct regex_translator t = {.rest = pattern,
                                 .out = writer_of(to),
                                 .for_automaton = for_automaton,
                                 .literals = literals};
    /* Reserve all the space at once, because `literals->list` points into the buffer. */
    if (literals != NULL) {
        buf_init(&literals->text, pattern.len + 1);
        t.out.err = buf_reserve(&literals->text, pattern.len + 1);
    }
    while (t.error == NULL) {
        if (repeat_operator_len(&t) > 0) {
            t.error = "a repetition operator has nothing to repeat";
        } else if (t.rest.len == 0) {
            break;
        } else {
            translate_item(&t);
        }
    }
    finish_required_literal(&t);
    if (literals != NULL && t.has_choice[0]) {
        literals->count = 0;
    }
    t.error = t.error == NULL && t.depth > 0 ? "missing closing )" : t.error;
    t.error = t.error == NULL && t.out.err != ERR_OK ? "the pattern is too long" : t.error;
    return t.error == NULL ? ERR_OK
                           : err_note_set(note, ERR_BAD_INPUT, "%s (at byte %zu)", t.error,
                                          pattern.len - t.rest.len);
}
