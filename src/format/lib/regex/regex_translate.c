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

struct translation {
    struct bytes rest;
    struct writer out;
    const char *wrong;
    bool for_automaton;
    bool is_quoted; /* between \Q and \E */
    unsigned depth;
    bool has_choice[DEPTH_MAX + 1]; /* for each open group, whether it contains a | */
    bool folds;                     /* the case-insensitive flag (i) has been seen */
    struct regex_needles *needles;
    size_t run_at; /* offset in `literals->text` where the current literal substring starts */
};

/* A pattern element that a repetition operator may follow. */
struct atom {
    /* the literal character that the atom matches; empty if it is not a literal */
    struct bytes letter;
    bool is_single; /* the atom is a single item, not a group */
    bool repeats;   /* a repetition operator may follow the atom */
    bool branches;  /* the atom closes a group that contains a | */
};

static uint8_t byte_ahead(const struct translation *t, size_t at)
{
    return at < t->rest.len ? t->rest.data[at] : 0;
}

static bool is_among(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

static struct bytes pass_over(struct translation *t, size_t len)
{
    struct bytes taken = bytes_of(t->rest.data, len < t->rest.len ? len : t->rest.len);
    t->rest = bytes_from(t->rest, taken.len);
    return taken;
}

static void copy_over(struct translation *t, size_t len)
{
    write_raw(&t->out, pass_over(t, len));
}

static void end_needle(struct translation *t)
{
    struct regex_needles *needles = t->needles;
    if (needles == NULL) {
        return;
    }
    struct bytes run = bytes_from(buf_bytes(&needles->letters), t->run_at);
    t->run_at = needles->letters.len;
    for (size_t i = 0; i < REGEX_GO_NEEDLES_MAX && run.len > 0; i++) {
        if (run.len > needles->list[i].len) {
            struct bytes shorter = needles->list[i];
            needles->list[i] = run;
            needles->count += shorter.len == 0;
            run = shorter;
        }
    }
}

static struct atom translate_letter(struct translation *t)
{
    size_t len = text_letter_len(t->rest);
    struct bytes letter = pass_over(t, len > 0 ? len : 1);
    if (len == 1 && ispunct(letter.data[0])) {
        write_u8(&t->out, '\\');
    }
    write_raw(&t->out, letter);
    return (struct atom){.letter = letter, .is_single = true, .repeats = true};
}

/* Translates an octal escape, \0 to \777. A single nonzero digit such as \1 would be a
 * backreference, and is rejected. */
static void translate_octal(struct translation *t)
{
    size_t digits = 0;
    while (digits < 3 && is_among(byte_ahead(t, 1 + digits), "01234567")) {
        digits++;
    }
    if (digits < 2 && byte_ahead(t, 1) != '0') {
        t->wrong = "backreferences are not supported";
    }
    write_raw(&t->out, BYTES_LITERAL("\\o{"));
    write_raw(&t->out, bytes_from(pass_over(t, 1 + digits), 1));
    write_u8(&t->out, '}');
}

static struct atom translate_escape(struct translation *t, bool in_class)
{
    uint8_t c = byte_ahead(t, 1);
    const char *other = NULL;
    if (c > 0 && c < 0x80 && !isalnum(c)) {
        (void)pass_over(t, 1);
        return translate_letter(t);
    }
    if (isdigit(c)) {
        translate_octal(t);
    } else if (is_among(c, "pPx") && byte_ahead(t, 2) == '{') {
        copy_over(t, bytes_find(t->rest, '}') + 1);
    } else if (c == 'x' && isxdigit(byte_ahead(t, 2)) && isxdigit(byte_ahead(t, 3))) {
        copy_over(t, 4);
    } else if (is_among(c, "pP")) {
        copy_over(t, 3);
    } else if (is_among(c, in_class ? "afnrtdDwW" : "afnrtdDwWAzbB")) {
        copy_over(t, 2);
    } else if (c == 'v') {
        other = "\\x0b";
    } else if (c == 's') { /* Go's \s does not match a vertical tab. */
        other = in_class ? "\\t\\n\\f\\r\\x20" : "[\\t\\n\\f\\r ]";
    } else if (c == 'S') {
        other = in_class ? "\\x0b\\S" : "[^\\t\\n\\f\\r ]";
    } else {
        t->wrong = "invalid escape sequence";
    }
    if (other != NULL) {
        (void)pass_over(t, 2);
        write_raw(&t->out, bytes_of_str(other));
    }
    return (struct atom){.is_single = true, .repeats = true};
}

/* Returns the length of the [:name:] class at the current position, or 0 if there is none. */
static size_t named_class_len(const struct translation *t)
{
    size_t len = byte_ahead(t, 2) == '^' ? 3 : 2;
    while (islower(byte_ahead(t, len))) {
        len++;
    }
    bool is_one = byte_ahead(t, 0) == '[' && byte_ahead(t, 1) == ':' && byte_ahead(t, len) == ':' &&
                  byte_ahead(t, len + 1) == ']';
    return is_one ? len + 2 : 0;
}

/* Translates one member of a character class. Returns false if the member is itself a class (such
 * as \d), which cannot start a range. */
static bool translate_member(struct translation *t)
{
    size_t named = named_class_len(t);
    bool is_escape = byte_ahead(t, 0) == '\\';
    bool is_class = named > 0 || (is_escape && is_among(byte_ahead(t, 1), "dDsSwWpP"));
    if (named > 0) {
        copy_over(t, named);
    } else {
        (void)(is_escape ? translate_escape(t, true) : translate_letter(t));
    }
    return !is_class;
}

static struct atom translate_class(struct translation *t)
{
    copy_over(t, byte_ahead(t, 1) == '^' ? 2 : 1);
    for (bool is_first = true;
         t->rest.len > 0 && t->wrong == NULL && (is_first || byte_ahead(t, 0) != ']');
         is_first = false) {
        if (translate_member(t) && t->rest.len > 2 && byte_ahead(t, 0) == '-' &&
            byte_ahead(t, 1) != ']') {
            copy_over(t, 1);
            t->wrong = translate_member(t) ? t->wrong : "a character range cannot end in a class";
        }
    }
    t->wrong = t->rest.len == 0 ? "missing closing ]" : t->wrong;
    copy_over(t, 1);
    return (struct atom){.is_single = true, .repeats = true};
}

static void translate_opening(struct translation *t)
{
    size_t len = 1;
    size_t name_at = byte_ahead(t, 2) == 'P' ? 4 : 3;
    if (byte_ahead(t, 1) == '?' && byte_ahead(t, name_at - 1) == '<' &&
        !is_among(byte_ahead(t, name_at), "=!*")) {
        len = bytes_find(t->rest, '>') + 1;
    } else if (byte_ahead(t, 1) == '?') {
        for (len = 2; is_among(byte_ahead(t, len), "imsU-"); len++) {
            t->folds |= byte_ahead(t, len) == 'i';
        }
        if (!is_among(byte_ahead(t, len++), ":)")) {
            t->wrong = "(? must be followed by flags or a name: lookaround is not supported";
        }
    }
    bool opens = byte_ahead(t, len - 1) != ')';
    copy_over(t, len);
    if (opens && t->depth == DEPTH_MAX) {
        t->wrong = "groups are nested too deeply: the limit is 100 levels";
    } else if (opens) {
        t->has_choice[++t->depth] = false;
    }
}

static struct atom translate_atom(struct translation *t)
{
    uint8_t c = t->is_quoted ? 0 : byte_ahead(t, 0);
    switch (c) {
    case '\\':
        return translate_escape(t, false);
    case '[':
        return translate_class(t);
    case '(':
        translate_opening(t);
        return (struct atom){.repeats = false};
    case ')':
        t->wrong = t->depth == 0 ? "unexpected closing )" : t->wrong;
        copy_over(t, 1);
        return (struct atom){.repeats = true,
                             .branches = t->depth > 0 && t->has_choice[t->depth--]};
    case '|':
        t->has_choice[t->depth] = true;
        copy_over(t, 1);
        return (struct atom){.repeats = false};
    case '.':
    case '^':
    case '$':
        copy_over(t, 1);
        return (struct atom){.is_single = true, .repeats = true};
    default:
        return translate_letter(t);
    }
}

static void pass_quote_marks(struct translation *t)
{
    while (byte_ahead(t, 0) == '\\' && byte_ahead(t, 1) == (t->is_quoted ? 'E' : 'Q')) {
        t->is_quoted = !t->is_quoted;
        (void)pass_over(t, 2);
    }
}

/* Returns the length of the repetition operator at the current position, or 0 if there is none. A
 * brace that does not start a valid repetition is a literal. */
static size_t repeat_len(struct translation *t)
{
    pass_quote_marks(t);
    if (t->is_quoted || byte_ahead(t, 0) != '{' || !isdigit(byte_ahead(t, 1))) {
        return !t->is_quoted && is_among(byte_ahead(t, 0), "*+?");
    }
    size_t len = 1;
    bool is_large = false;
    unsigned count = 0;
    for (unsigned commas = 0;
         isdigit(byte_ahead(t, len)) || (byte_ahead(t, len) == ',' && commas++ == 0); len++) {
        count = byte_ahead(t, len) == ',' ? 0 : 10 * count + (unsigned)(byte_ahead(t, len) - '0');
        is_large |= count > REPEAT_MAX;
    }
    if (byte_ahead(t, len) != '}') {
        return 0;
    }
    t->wrong = is_large ? "a repeat count must not exceed 1000" : t->wrong;
    return len + 1;
}

/* Wraps the output written since offset `at` in a non-capturing group. */
static void wrap_from(struct translation *t, size_t at)
{
    size_t len = t->out.to->len - at;
    if (writer_take(&t->out, 3) != NULL) {
        memmove(t->out.to->data + at + 3, t->out.to->data + at, len);
        memcpy(t->out.to->data + at, "(?:", 3);
        write_u8(&t->out, ')');
    }
}

static void translate_item(struct translation *t)
{
    size_t at = t->out.to->len;
    struct atom atom = translate_atom(t);
    size_t repeat = atom.repeats ? repeat_len(t) : 0;
    bool is_needed = atom.letter.len > 0 && repeat == 0 && t->depth == 0 && !t->folds &&
                     !bytes_eq_str(atom.letter, "\xef\xbf\xbd");
    if (!is_needed || t->needles == NULL ||
        buf_append(&t->needles->letters, atom.letter) != ERR_OK) {
        end_needle(t);
    }
    if (repeat > 0 && !atom.is_single && t->out.err == ERR_OK) {
        /* Insert a callout before the group's ")" so that every iteration is counted. */
        t->out.to->len--;
        write_raw(&t->out, BYTES_LITERAL("(?C))"));
    } else if (repeat > 0 && t->for_automaton) {
        wrap_from(t, at);
    }
    copy_over(t, repeat + (repeat > 0 && byte_ahead(t, repeat) == '?'));
    if (repeat > 0 || atom.branches) {
        write_raw(&t->out, CALLOUT);
    }
}

enum err regex_translate(struct bytes pattern, bool for_automaton, struct buf *to,
                         struct regex_needles *needles, struct err_note *note)
{
    struct translation t = {
        .rest = pattern, .out = writer_of(to), .for_automaton = for_automaton, .needles = needles};
    /* Reserve all the space at once, because `literals->list` points into the buffer. */
    if (needles != NULL) {
        buf_init(&needles->letters, pattern.len + 1);
        t.out.err = buf_reserve(&needles->letters, pattern.len + 1);
    }
    while (t.wrong == NULL) {
        if (repeat_len(&t) > 0) {
            t.wrong = "a repetition operator has nothing to repeat";
        } else if (t.rest.len == 0) {
            break;
        } else {
            translate_item(&t);
        }
    }
    end_needle(&t);
    if (needles != NULL && t.has_choice[0]) {
        needles->count = 0;
    }
    t.wrong = t.wrong == NULL && t.depth > 0 ? "missing closing )" : t.wrong;
    t.wrong = t.wrong == NULL && t.out.err != ERR_OK ? "the pattern is too long" : t.wrong;
    return t.wrong == NULL ? ERR_OK
                           : err_note_set(note, ERR_BAD_INPUT, "%s (at byte %zu)", t.wrong,
                                          pattern.len - t.rest.len);
}
