/* Compiles the label matchers of a selector, and tests label values and label sets with them. */
#include "lines/owner.h"
#include "regex/regex_go.h"
#include "series_block/series_block_priv.h"

#include <stdlib.h>

enum {
    LISTED_NAME_BYTES_MAX = 64 /* each key repeats the name, so this bounds their memory */
};

static bool has_regex(const struct ql_matcher *matcher)
{
    return matcher->op == QL_RE || matcher->op == QL_NRE;
}

static int compare_keys(const void *left, const void *right)
{
    return bytes_cmp(*(const struct bytes *)left, *(const struct bytes *)right);
}

static void list_deciding_keys(struct label_matcher *matcher)
{
    const struct bytes *values = NULL;
    const size_t count = regex_go_exact_values(matcher->regex, &values);
    if (count == 0 || values[0].len == 0 || matcher->name.len > LISTED_NAME_BYTES_MAX) {
        return;
    }
    matcher->keys = mem_alloc_array(count, sizeof(*matcher->keys));
    matcher->key_count = count;
    buf_init(&matcher->key_bytes, SIZE_MAX / 4);
    struct writer to = writer_of(&matcher->key_bytes);
    for (size_t i = 0; i < count; i++) {
        const size_t start = matcher->key_bytes.len;
        write_blob(&to, matcher->name);
        write_blob(&to, values[i]);
        matcher->keys[i].len = matcher->key_bytes.len - start;
    }
    CHECK_OK(to.err);
    for (size_t i = 0, at = 0; i < count; at += matcher->keys[i++].len) {
        matcher->keys[i].data = matcher->key_bytes.data + at;
    }
    qsort(matcher->keys, count, sizeof(*matcher->keys), compare_keys);
}

static enum err compile_matcher(const struct ql_matcher *from, struct label_matcher *matcher,
                                struct err_note *note)
{
    *matcher = (struct label_matcher){.name = from->name,
                                      .value = from->value,
                                      .is_negated = from->op == QL_NE || from->op == QL_NRE};
    buf_init(&matcher->prefix, SIZE_MAX / 4);
    struct writer prefix = writer_of(&matcher->prefix);
    write_blob(&prefix, from->name);
    if (has_regex(from)) {
        TRY(regex_go_new(from->value, REGEX_GO_WHOLE, &matcher->regex, note));
        list_deciding_keys(matcher);
    } else if (from->value.len > 0) {
        write_blob(&prefix, from->value);
    }
    CHECK_OK(prefix.err);
    return label_matcher_test(matcher, BYTES_LITERAL(""), &matcher->accepts_empty, note);
}

enum err series_selector_init(struct series_selector *selector, const struct ql_matcher *matchers,
                              struct err_note *note)
{
    size_t count = 0;
    const struct ql_matcher *owners = NULL;
    for (const struct ql_matcher *each = matchers; each != NULL; each = each->next) {
        count++;
        owners = owners == NULL && bytes_eq_str(each->name, OWNER_MATCHER) ? each : owners;
    }
    *selector =
        (struct series_selector){mem_alloc_array(count, sizeof(struct label_matcher)), 0, owners};
    for (int pass = 0; pass < 2; pass++) {
        for (const struct ql_matcher *each = matchers; each != NULL; each = each->next) {
            if (each != owners && has_regex(each) == (pass == 1)) {
                TRY(compile_matcher(each, &selector->matchers[selector->count++], note));
            }
        }
    }
    return ERR_OK;
}

void series_selector_done(struct series_selector *selector)
{
    for (size_t i = 0; i < selector->count; i++) {
        regex_go_free(selector->matchers[i].regex);
        buf_done(&selector->matchers[i].prefix);
        buf_done(&selector->matchers[i].key_bytes);
        mem_free(selector->matchers[i].keys);
    }
    mem_free(selector->matchers);
}

enum err label_matcher_test(const struct label_matcher *matcher, struct bytes value,
                            bool *ret_matches, struct err_note *note)
{
    bool is_found = false;
    if (matcher->regex != NULL) {
        TRY(regex_go_matches(matcher->regex, value, &is_found, note));
    } else {
        is_found = bytes_eq(value, matcher->value);
    }
    *ret_matches = is_found != matcher->is_negated;
    return ERR_OK;
}

enum err series_selector_test(const struct series_selector *selector, struct bytes labels,
                              bool *ret_matches, struct err_note *note)
{
    bool matches = true;
    for (size_t i = 0; matches && i < selector->count; i++) {
        const struct label_matcher *matcher = &selector->matchers[i];
        TRY(label_matcher_test(matcher, labels_get(labels, matcher->name), &matches, note));
    }
    *ret_matches =
        matches && (selector->owners == NULL || owner_matches(selector->owners->value, labels));
    return ERR_OK;
}
