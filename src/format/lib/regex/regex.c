/* Implements cost-limited regular expressions with PCRE2.
 *
 * PCRE2's own match limit restarts at each position in the text, and ignores how much text a single
 * pattern item scans. So this file counts steps itself, in a callout before every item. Features
 * whose work no callout can observe are rejected; Go supports none of them. */
#include "regex/regex.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

enum {
    ITEM_STEPS = 32,
    /* pattern bytes of an item per extra step: a character class may compare a character with each
     * of its members */
    BYTES_PER_STEP = 4,
    /* PCRE2 grows its heap by doubling, and the arena does not free the smaller blocks */
    HEAP_MAX_KIB = 256
};

struct regex {
    pcre2_code *code;
    pcre2_match_context *context;
    pcre2_match_data *data;
    struct bytes pattern;
    uint64_t weight; /* steps charged per byte of text that the previous pattern item scanned */
    uint64_t steps;  /* remaining budget of the current search */
    size_t at;       /* position in the text at the previous callout */
    size_t groups;   /* number of groups set by the last search, including the whole match */
};

static void *pcre_arena_alloc(size_t size, void *arena)
{
    return arena_alloc(arena, size);
}

static void pcre_arena_free(void *memory, void *arena)
{
    (void)memory;
    (void)arena;
}

/* Returns the largest repeat count ("{N") in a pattern item, capped at `left`. The item may scan
 * that many characters and then fail, without any callout seeing how far it got. */
static uint64_t max_repeat_count(struct bytes item, uint64_t left)
{
    uint64_t most = 0;
    uint64_t count = 0;
    bool counts = false;
    for (size_t i = 0; i < item.len && most < left; i++) {
        uint8_t c = item.data[i];
        bool is_digit = counts && c >= '0' && c <= '9';
        count = is_digit ? 10 * count + (uint64_t)(c - '0') : 0;
        counts = is_digit || c == '{' || (counts && (c == ' ' || c == '\t'));
        most = count > most ? count : most;
    }
    return most < left ? most : left;
}

static int charge_match_steps(pcre2_callout_block *block, void *context)
{
    struct regex *regex = context;
    size_t at = block->current_position;
    struct bytes item = bytes_from(regex->pattern, block->pattern_position);
    item.len = block->next_item_length < item.len ? block->next_item_length : item.len;
    uint64_t cost =
        ITEM_STEPS + (at > regex->at ? (at - regex->at) * regex->weight : regex->at - at);
    regex->weight = 1 + item.len / BYTES_PER_STEP;
    cost += regex->weight * (1 + max_repeat_count(item, block->subject_length - at));
    if (cost > regex->steps || bytes_has_prefix(item, BYTES_LITERAL("(*"))) {
        regex->steps = 0;
        return PCRE2_ERROR_CALLOUT;
    }
    regex->steps -= cost;
    regex->at = at;
    return 0;
}

static const uint8_t *non_null_data(struct bytes text)
{
    return text.len > 0 ? text.data : (const uint8_t *)"";
}

static enum err report_compile_error(int code, size_t offset, struct err_note *note)
{
    uint8_t text[ERR_NOTE_MAX];
    if (code == PCRE2_ERROR_HEAP_FAILED || pcre2_get_error_message(code, text, sizeof(text)) < 0) {
        return ERR_FULL;
    }
    return err_note_set(note, ERR_BAD_INPUT, "%s at byte %zu", (const char *)text, offset);
}

/* True if the pattern uses backreferences or lookbehind. A lookbehind of one character is allowed,
 * because \b needs it. */
static bool has_backref_or_lookbehind(const pcre2_code *code)
{
    uint32_t group = 0;
    uint32_t letters = 0;
    (void)pcre2_pattern_info(code, PCRE2_INFO_BACKREFMAX, &group);
    (void)pcre2_pattern_info(code, PCRE2_INFO_MAXLOOKBEHIND, &letters);
    return group > 0 || letters > 1;
}

enum err regex_compile(struct bytes pattern, struct arena *arena, struct regex **ret_regex,
                       struct err_note *note)
{
    /* Auto-possessification is disabled, because an item that never backtracks would hide the text
     * that it scanned from the step count. */
    const uint32_t options = PCRE2_UTF | PCRE2_MATCH_INVALID_UTF | PCRE2_DOLLAR_ENDONLY |
                             PCRE2_NEVER_BACKSLASH_C | PCRE2_AUTO_CALLOUT | PCRE2_NO_AUTO_POSSESS;
    if (pattern.len > REGEX_PATTERN_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the pattern is longer than %d bytes",
                            REGEX_PATTERN_MAX);
    }
    struct regex *regex = arena_alloc(arena, sizeof(*regex));
    pcre2_general_context *memory =
        pcre2_general_context_create(pcre_arena_alloc, pcre_arena_free, arena);
    pcre2_compile_context *how = memory == NULL ? NULL : pcre2_compile_context_create(memory);
    if (regex == NULL || how == NULL) {
        return ERR_FULL;
    }
    int code = 0;
    size_t offset = 0;
    *regex = (struct regex){
        .code = pcre2_compile(non_null_data(pattern), pattern.len, options, &code, &offset, how),
        .context = pcre2_match_context_create(memory),
        .data = pcre2_match_data_create(REGEX_GROUPS_MAX, memory),
        .pattern = {arena_dup(arena, pattern), pattern.len},
    };
    if (regex->code == NULL) {
        return report_compile_error(code, offset, note);
    }
    if (regex->context == NULL || regex->data == NULL || regex->pattern.data == NULL) {
        return ERR_FULL;
    }
    if (has_backref_or_lookbehind(regex->code)) {
        return err_note_set(note, ERR_BAD_INPUT, "backreferences and lookbehind are not supported");
    }
    (void)pcre2_set_callout(regex->context, charge_match_steps, regex);
    (void)pcre2_set_heap_limit(regex->context, HEAP_MAX_KIB);
    *ret_regex = regex;
    return ERR_OK;
}

enum err regex_search(struct regex *regex, struct bytes text, uint64_t *steps, bool *ret_found)
{
    regex->steps = *steps;
    regex->at = 0;
    regex->weight = 1;
    int found =
        pcre2_match(regex->code, non_null_data(text), text.len, 0, 0, regex->data, regex->context);
    *steps = regex->steps;
    if (found < 0 && found != PCRE2_ERROR_NOMATCH) {
        return ERR_TOO_LARGE;
    }
    regex->groups = found == 0 ? REGEX_GROUPS_MAX : found < 0 ? 0 : (size_t)found;
    *ret_found = found >= 0;
    return ERR_OK;
}

struct bytes regex_group(const struct regex *regex, struct bytes text, size_t group)
{
    const size_t *at = pcre2_get_ovector_pointer(regex->data);
    bool is_set = group < regex->groups && at[2 * group] < at[2 * group + 1];
    return is_set ? bytes_of(text.data + at[2 * group], at[2 * group + 1] - at[2 * group])
                  : bytes_of(NULL, 0);
}
