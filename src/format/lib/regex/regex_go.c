/* Implements Go-style regular expressions with PCRE2.
 *
 * As in regex.c, callouts count the steps of a search. Here there is a callout only after each
 * repetition and each alternation. The work between two callouts is charged in proportion to the
 * pattern's length. */
#include "regex/regex_go.h"

#include "mem/mem.h"
#include "regex/regex_priv.h"
#include "text/utf8.h"

#include <ctype.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

enum {
    CALLOUT_STEPS = 8, /* base cost of a callout; a step is about a nanosecond */
    PATTERN_BYTES_PER_STEP = 16,
    STEPS_AT_LEAST = 200 * 1000,
    /* backtracking budget when no groups are needed, so that the automaton can take over */
    TEST_STEPS_PER_BYTE = 100,
    STEPS_PER_BYTE = 1000,
    AUTOMATON_CALLOUT_STEPS = 64,
    AUTOMATON_INTS = 3000, /* workspace size of the DFA matcher; six ints per state */
    HEAP_MAX_KIB = 4096,
    HEAP_KEPT = 64 * 1024,    /* bytes of PCRE2 heap kept between searches */
    GROUP_NAME_MAX = 128,     /* PCRE2's limit on the length of group names */
    SEARCHES_BEFORE_JIT = 16, /* most expressions in label selectors are used fewer times */
    TRANSLATION_MAX = 16 * REGEX_GO_PATTERN_MAX,
    PIECE_LIST_BYTES = REGEX_GO_PATTERN_MAX / 2,
    REPAIRED_MAX = 16 * 1024 * 1024,
    REPAIRED_KEPT = 4096
};

struct regex_go {
    struct bytes pattern; /* copy of the pattern, owned by this struct */
    enum regex_go_match_mode mode;
    struct regex_required_literals literals;
    struct regex_literal_set set; /* if not empty, regex_go_matches needs nothing else */
    /* A pattern beyond REGEX_GO_PATTERN_MAX has no `code`. Unless it is a set, it is a chain of
     * shorter expressions that begins here, each with a part of its alternatives. */
    struct regex_go *next_piece;
    pcre2_general_context *memory;
    pcre2_match_context *context;
    pcre2_match_data *data;
    pcre2_code *code;
    pcre2_code *automaton; /* pattern compiled for the DFA matcher; NULL until first needed */
    uint64_t searches;
    bool has_grown; /* a search has allocated more than HEAP_KEPT bytes, which `data` still holds */
    struct buf repaired;
    /* State of the current search. */
    struct bytes text;
    uint64_t steps;
    uint64_t callout_steps;
    size_t start;            /* start offset of the match attempt that made the last callout */
    size_t at;               /* position in the text at the last callout */
    size_t from;             /* offset where the previous match ended */
    bool has_previous_match; /* there was a previous match in this text */
    size_t groups;           /* number of groups set by the previous match */
    struct bytes skipped;
};

static void *pcre_heap_alloc(size_t size, void *context)
{
    struct regex_go *regex = context;
    regex->has_grown |= size > HEAP_KEPT;
    return mem_resize(NULL, size > 0 ? size : 1);
}

static void pcre_heap_free(void *memory, void *context)
{
    (void)context;
    mem_free(memory);
}

static int charge_match_steps(pcre2_callout_block *block, void *context)
{
    struct regex_go *regex = context;
    size_t at = block->current_position;
    if (block->start_match != regex->start) {
        regex->start = regex->at = block->start_match;
    }
    uint64_t cost = regex->callout_steps + (at > regex->at ? at - regex->at : regex->at - at);
    if (cost > regex->steps) {
        return PCRE2_ERROR_CALLOUT;
    }
    regex->steps -= cost;
    regex->at = at;
    return 0;
}

static enum err compile_translated(struct regex_go *regex, struct bytes text, uint32_t options,
                                   pcre2_code **ret_code, struct err_note *note)
{
    options |= PCRE2_UTF | PCRE2_DOLLAR_ENDONLY | PCRE2_ALT_CIRCUMFLEX |
               (regex->mode == REGEX_GO_PLAIN ? 0 : PCRE2_DOTALL);
    pcre2_compile_context *how = pcre2_compile_context_create(regex->memory);
    (void)pcre2_set_newline(how, PCRE2_NEWLINE_LF);
    int code = 0;
    size_t offset = 0;
    *ret_code = pcre2_compile(text.data, text.len, options, &code, &offset, how);
    pcre2_compile_context_free(how);
    if (*ret_code != NULL) {
        return ERR_OK;
    }
    uint8_t why[ERR_NOTE_MAX] = {0};
    (void)pcre2_get_error_message(code, why, sizeof(why));
    return err_note_set(note, ERR_BAD_INPUT, "%s", (const char *)why);
}

static enum err compile_go_pattern(struct regex_go *regex, bool is_automaton, struct err_note *note)
{
    bool is_whole = regex->mode == REGEX_GO_WHOLE;
    struct buf text;
    buf_init(&text, TRANSLATION_MAX);
    /* For the automaton, a prefix that matches any text makes it try all start positions in one
     * pass. PCRE2 would otherwise make one pass per position. */
    enum err err = buf_printf(&text, "%s(?:", is_whole ? "\\A" : is_automaton ? "\\A(?s:.)*" : "");
    if (err == ERR_OK) {
        err = regex_translate(regex->pattern, is_automaton, &text,
                              is_automaton ? NULL : &regex->literals, note);
    }
    if (err == ERR_OK) {
        err = buf_printf(&text, ")%s", is_whole ? "\\z" : "");
    }
    if (err == ERR_OK) {
        err = compile_translated(regex, buf_bytes(&text), is_automaton ? PCRE2_NO_AUTO_POSSESS : 0,
                                 is_automaton ? &regex->automaton : &regex->code, note);
    }
    buf_done(&text);
    return err;
}

static struct regex_go *regex_go_alloc(struct bytes pattern, enum regex_go_match_mode mode)
{
    struct regex_go *regex = mem_alloc(sizeof(*regex));
    regex->pattern = bytes_of(mem_dup_bytes(pattern), pattern.len);
    regex->mode = mode;
    buf_init(&regex->repaired, REPAIRED_MAX);
    return regex;
}

static enum err compile_for_matching(struct regex_go *regex, struct err_note *note)
{
    regex->memory = pcre2_general_context_create(pcre_heap_alloc, pcre_heap_free, regex);
    TRY(compile_go_pattern(regex, false, note));
    regex->data = pcre2_match_data_create_from_pattern(regex->code, regex->memory);
    regex->context = pcre2_match_context_create(regex->memory);
    (void)pcre2_set_callout(regex->context, charge_match_steps, regex);
    (void)pcre2_set_heap_limit(regex->context, HEAP_MAX_KIB);
    return ERR_OK;
}

static enum err report_too_long(struct err_note *note)
{
    return err_note_set(note, ERR_BAD_INPUT,
                        "apart from one list of alternatives, it must not be longer than %d bytes",
                        REGEX_GO_PATTERN_MAX);
}

/* PCRE2 limits the size of compiled code, so a long list is compiled in pieces. */
static enum err compile_pieces(struct regex_go *regex, const struct regex_alternation *alternation,
                               struct err_note *note)
{
    struct buf text;
    buf_init(&text, REGEX_GO_PATTERN_MAX);
    enum err err = ERR_OK;
    for (size_t at = 0; err == ERR_OK && at <= alternation->list.len;) {
        const struct bytes rest = bytes_from(alternation->list, at);
        const size_t len = regex_alternatives_len(rest, PIECE_LIST_BYTES);
        at += len + 1;
        buf_clear(&text);
        struct writer to = writer_of(&text);
        write_raw(&to, alternation->before);
        write_raw(&to, bytes_of(rest.data, len));
        write_raw(&to, alternation->after);
        struct regex_go *piece = regex_go_alloc(buf_bytes(&text), regex->mode);
        piece->next_piece = regex->next_piece;
        regex->next_piece = piece;
        err = to.err == ERR_OK ? compile_for_matching(piece, note) : report_too_long(note);
    }
    buf_done(&text);
    return err;
}

enum err regex_go_new(struct bytes pattern, enum regex_go_match_mode mode,
                      struct regex_go **ret_regex, struct err_note *note)
{
    struct regex_go *regex = regex_go_alloc(pattern, mode);
    struct regex_alternation alternation = {0};
    const bool is_list = mode != REGEX_GO_PLAIN && regex_find_alternation(pattern, &alternation);
    const bool is_set = is_list && mode == REGEX_GO_WHOLE && text_is_utf8(pattern) &&
                        regex_literal_set_init(&alternation, &regex->set);
    enum err err = ERR_OK;
    if (pattern.len <= REGEX_GO_PATTERN_MAX) {
        err = compile_for_matching(regex, note);
    } else if (!is_set) {
        err = is_list ? compile_pieces(regex, &alternation, note) : report_too_long(note);
    }
    if (err != ERR_OK) {
        regex_go_free(regex);
        pattern.len = pattern.len < 60 ? pattern.len : 60;
        return err_note_wrap(note, ERR_BAD_INPUT, "invalid regular expression `%.*s`",
                             BYTES_PRINT(pattern));
    }
    *ret_regex = regex;
    return ERR_OK;
}

void regex_go_free(struct regex_go *regex)
{
    if (regex == NULL) {
        return;
    }
    while (regex->next_piece != NULL) {
        struct regex_go *piece = regex->next_piece;
        regex->next_piece = piece->next_piece;
        piece->next_piece = NULL;
        regex_go_free(piece);
    }
    mem_free(regex->set.values);
    pcre2_code_free(regex->code);
    pcre2_code_free(regex->automaton);
    pcre2_match_data_free(regex->data);
    pcre2_match_context_free(regex->context);
    pcre2_general_context_free(regex->memory);
    buf_done(&regex->literals.text);
    buf_done(&regex->repaired);
    mem_free((void *)(uintptr_t)regex->pattern.data);
    mem_free(regex);
}

size_t regex_go_required_literals(const struct regex_go *regex, const struct bytes **ret_literals)
{
    *ret_literals = regex->literals.list;
    return regex->literals.count;
}

size_t regex_go_exact_values(const struct regex_go *regex, const struct bytes **ret_values)
{
    *ret_values = regex->set.values;
    return regex->set.count;
}

size_t regex_go_group_count(const struct regex_go *regex)
{
    return regex->code == NULL ? 0 : pcre2_get_ovector_count(regex->data) - 1;
}

struct bytes regex_go_group_name(const struct regex_go *regex, size_t group)
{
    uint32_t count = 0;
    uint32_t size = 0;
    const uint8_t *entry = NULL;
    (void)pcre2_pattern_info(regex->code, PCRE2_INFO_NAMECOUNT, &count);
    (void)pcre2_pattern_info(regex->code, PCRE2_INFO_NAMEENTRYSIZE, &size);
    (void)pcre2_pattern_info(regex->code, PCRE2_INFO_NAMETABLE, &entry);
    for (; count > 0; count--, entry += size) {
        if ((size_t)(entry[0] << 8 | entry[1]) == group) {
            return bytes_of_str((const char *)entry + 2);
        }
    }
    return bytes_of(NULL, 0);
}

/* ---- searching ------------------------------------------------------------------------------- */

static uint64_t step_budget(struct bytes text, uint64_t steps_per_byte)
{
    return STEPS_AT_LEAST + steps_per_byte * text.len;
}

static enum err set_search_text_as_valid_utf8(struct regex_go *regex, struct bytes text,
                                              uint64_t steps_per_byte)
{
    buf_recycle(&regex->repaired, REPAIRED_KEPT);
    struct writer out = writer_of(&regex->repaired);
    for (size_t len; (len = text_utf8_prefix_len(text)) < text.len;
         text = bytes_from(text, len + 1)) {
        write_raw(&out, bytes_of(text.data, len));
        write_raw(&out, BYTES_LITERAL("\xef\xbf\xbd"));
    }
    if (regex->repaired.len > 0) {
        write_raw(&out, text);
        text = buf_bytes(&regex->repaired);
    }
    regex->text = text.len > 0 ? text : BYTES_LITERAL("");
    regex->steps = step_budget(text, steps_per_byte);
    regex->from = 0;
    regex->has_previous_match = false;
    return out.err;
}

/* Replaces the match data with a fresh copy to free memory. PCRE2 keeps the heap of its deepest
 * search in the match data, and a query can have many expressions. */
static void shrink_match_data(struct regex_go *regex)
{
    pcre2_match_data *data = pcre2_match_data_create_from_pattern(regex->code, regex->memory);
    memcpy(pcre2_get_ovector_pointer(data), pcre2_get_ovector_pointer(regex->data),
           2 * sizeof(size_t) * pcre2_get_ovector_count(data));
    pcre2_match_data_free(regex->data);
    regex->data = data;
    regex->has_grown = false;
}

static int run_backtracking_match(struct regex_go *regex, size_t from)
{
    if (++regex->searches == SEARCHES_BEFORE_JIT) {
        /* If the system forbids JIT compilation, PCRE2 keeps interpreting the pattern. */
        (void)pcre2_jit_compile(regex->code, PCRE2_JIT_COMPLETE);
    }
    regex->callout_steps = CALLOUT_STEPS + regex->pattern.len / PATTERN_BYTES_PER_STEP;
    regex->start = regex->at = from;
    struct bytes text = regex->text;
    int found = pcre2_match(regex->code, text.data, text.len, from, PCRE2_NO_UTF_CHECK, regex->data,
                            regex->context);
    if (found == PCRE2_ERROR_JIT_STACKLIMIT) {
        found = pcre2_match(regex->code, text.data, text.len, from,
                            PCRE2_NO_UTF_CHECK | PCRE2_NO_JIT, regex->data, regex->context);
    }
    if (regex->has_grown) {
        shrink_match_data(regex);
    }
    return found;
}

static int run_dfa_match(struct regex_go *regex)
{
    if (regex->automaton == NULL && compile_go_pattern(regex, true, NULL) != ERR_OK) {
        return PCRE2_ERROR_CALLOUT;
    }
    int states[AUTOMATON_INTS];
    regex->callout_steps = AUTOMATON_CALLOUT_STEPS;
    regex->steps = step_budget(regex->text, STEPS_PER_BYTE);
    regex->start = regex->at = 0;
    return pcre2_dfa_match(regex->automaton, regex->text.data, regex->text.len, 0,
                           PCRE2_NO_UTF_CHECK | PCRE2_DFA_SHORTEST, regex->data, regex->context,
                           states, AUTOMATON_INTS);
}

static bool is_match_aborted(int found)
{
    return found < 0 && found != PCRE2_ERROR_NOMATCH;
}

static enum err report_too_expensive(const struct regex_go *regex, struct err_note *note)
{
    return err_note_set(note, ERR_TOO_LARGE,
                        "the regular expression `%.*s` is too expensive to match against %zu "
                        "bytes: narrow its repetitions, or anchor it with ^",
                        regex->pattern.len < 60 ? (int)regex->pattern.len : 60,
                        (const char *)regex->pattern.data, regex->text.len);
}

static bool misses_required_literal(const struct regex_go *regex, struct bytes text)
{
    struct bytes literal = regex->literals.list[0];
    return regex->literals.count > 0 &&
           (text.len < literal.len ||
            memmem(text.data, text.len, literal.data, literal.len) == NULL);
}

static enum err match_compiled(struct regex_go *regex, struct bytes text, bool *ret_found,
                               struct err_note *note)
{
    int found = PCRE2_ERROR_NOMATCH;
    if (!misses_required_literal(regex, text)) {
        if (set_search_text_as_valid_utf8(regex, text, TEST_STEPS_PER_BYTE) != ERR_OK) {
            return report_too_expensive(regex, note);
        }
        found = run_backtracking_match(regex, 0);
        found = is_match_aborted(found) ? run_dfa_match(regex) : found;
        /* Counted repetitions need many automaton states but are cheap to backtrack, so retry with
         * a larger budget. */
        if (is_match_aborted(found)) {
            regex->steps = step_budget(regex->text, STEPS_PER_BYTE);
            found = run_backtracking_match(regex, 0);
        }
        buf_recycle(&regex->repaired, REPAIRED_KEPT);
    }
    if (is_match_aborted(found)) {
        return report_too_expensive(regex, note);
    }
    *ret_found = found >= 0;
    return ERR_OK;
}

enum err regex_go_matches(struct regex_go *regex, struct bytes text, bool *ret_found,
                          struct err_note *note)
{
    bool found = false;
    if (regex->set.count > 0) {
        found = regex_literal_set_contains(&regex->set, text);
    } else if (regex->code != NULL) {
        TRY(match_compiled(regex, text, &found, note));
    }
    for (struct regex_go *piece = regex->next_piece; piece != NULL && !found;
         piece = piece->next_piece) {
        TRY(match_compiled(piece, text, &found, note));
    }
    *ret_found = found;
    return ERR_OK;
}

enum err regex_go_find_first(struct regex_go *regex, struct bytes text, bool *ret_found,
                             struct err_note *note)
{
    if (regex->code == NULL) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a regular expression that captures text must not be longer than %d "
                            "bytes",
                            REGEX_GO_PATTERN_MAX);
    }
    if (set_search_text_as_valid_utf8(regex, text, STEPS_PER_BYTE) != ERR_OK) {
        return report_too_expensive(regex, note);
    }
    return regex_go_find_next(regex, ret_found, note);
}

enum err regex_go_find_next(struct regex_go *regex, bool *ret_found, struct err_note *note)
{
    struct bytes rest = bytes_from(regex->text, regex->from);
    int found = misses_required_literal(regex, rest) ? PCRE2_ERROR_NOMATCH
                                                     : run_backtracking_match(regex, regex->from);
    if (found >= 0 && regex->has_previous_match &&
        pcre2_get_ovector_pointer(regex->data)[1] == regex->from) {
        /* An empty match directly after the previous match is skipped. */
        size_t letter = rest.len == 0 ? 0 : rest.data[0] < 0x80 ? 1 : text_letter_len(rest);
        found =
            letter == 0 ? PCRE2_ERROR_NOMATCH : run_backtracking_match(regex, regex->from + letter);
    }
    if (is_match_aborted(found) && run_dfa_match(regex) != PCRE2_ERROR_NOMATCH) {
        return report_too_expensive(regex, note);
    }
    const size_t *at = pcre2_get_ovector_pointer(regex->data);
    regex->groups = found > 0 ? (size_t)found : 0;
    regex->skipped = found > 0 ? bytes_of(rest.data, at[0] - regex->from) : rest;
    regex->from = found > 0 ? at[1] : regex->text.len;
    regex->has_previous_match = true;
    *ret_found = found > 0;
    return ERR_OK;
}

struct bytes regex_go_group(const struct regex_go *regex, size_t group)
{
    const size_t *at = pcre2_get_ovector_pointer(regex->data);
    bool is_set = group < regex->groups && at[2 * group] < at[2 * group + 1];
    return is_set ? bytes_of(regex->text.data + at[2 * group], at[2 * group + 1] - at[2 * group])
                  : bytes_of(NULL, 0);
}

static struct bytes group_by_name_or_number(const struct regex_go *regex, struct bytes name)
{
    uint64_t group = UINT64_MAX;
    char copy[GROUP_NAME_MAX + 1];
    if (text_parse_u64(name, &group) != ERR_OK) {
        int number = bytes_to_cstr(name, copy, sizeof(copy)) == ERR_OK
                         ? pcre2_substring_number_from_name(regex->code, (const uint8_t *)copy)
                         : -1;
        group = number > 0 ? (uint64_t)number : UINT64_MAX;
    }
    return regex_go_group(regex, group);
}

struct bytes regex_go_next_replacement_piece(const struct regex_go *regex,
                                             struct bytes *replacement)
{
    struct bytes text = *replacement;
    size_t dollar = bytes_find(text, '$');
    if (dollar > 0) {
        *replacement = bytes_from(text, dollar);
        return bytes_of(text.data, dollar);
    }
    size_t brace = bytes_has_prefix(text, BYTES_LITERAL("${"));
    size_t start = 1 + brace;
    size_t end = start;
    while (end < text.len && (isalnum(text.data[end]) || text.data[end] == '_')) {
        end++;
    }
    if (end == start || (brace > 0 && (end == text.len || text.data[end] != '}'))) {
        *replacement = bytes_from(text, bytes_has_prefix(text, BYTES_LITERAL("$$")) ? 2 : 1);
        return BYTES_LITERAL("$");
    }
    *replacement = bytes_from(text, end + brace);
    return group_by_name_or_number(regex, bytes_of(text.data + start, end - start));
}

struct bytes regex_go_text_before_match(const struct regex_go *regex)
{
    return regex->skipped;
}
