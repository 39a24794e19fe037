/* Tests of core/subject: what is valid, and all short filters against all short subjects. */
#include "subject/subject.h"

#include "rnd/rnd.h"
#include "test.h"

enum {
    NAMES_MAX = 400
};

struct names {
    char text[NAMES_MAX][12];
    size_t count;
};

static const struct hash_seed SEED = {1, 2};

/* All that are valid of up to so many of these tokens. */
static void spell(struct names *names, const char *tokens, size_t depth)
{
    size_t base = strlen(tokens);
    names->count = 0;
    for (size_t len = 1, all = base; len <= depth; len++, all *= base) {
        for (size_t number = 0; number < all; number++) {
            char *text = names->text[names->count];
            for (size_t i = 0, rest = number; i < len; i++, rest /= base) {
                text[2 * i] = tokens[rest % base];
                text[2 * i + 1] = i + 1 < len ? '.' : '\0';
            }
            names->count += subject_is_filter(bytes_of_str(text));
        }
    }
}

static struct bytes name(const struct names *names, size_t i)
{
    return bytes_of_str(names->text[i]);
}

static void wildcards_are_whole_tokens_and_no_token_is_empty(void **state)
{
    (void)state;
    const char *literal[] = {"a", "a.b", "a*.>b", "$JS.API", "\xc3\xa4"};
    const char *filters[] = {"*", ">", "a.*.b", "*.>"};
    const char *bad[] = {"", ".", "a.", ".a", "a..b", ">.a", "a b", "a\tb", "a\r", "a\n"};
    for (size_t i = 0; i < sizeof(literal) / sizeof(literal[0]); i++) {
        assert_true(subject_is_literal(bytes_of_str(literal[i])));
        assert_true(subject_is_filter(bytes_of_str(literal[i])));
    }
    for (size_t i = 0; i < sizeof(filters) / sizeof(filters[0]); i++) {
        assert_false(subject_is_literal(bytes_of_str(filters[i])));
        assert_true(subject_is_filter(bytes_of_str(filters[i])));
    }
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_false(subject_is_filter(bytes_of_str(bad[i])));
    }
}

static void a_star_is_one_token_and_the_rest_at_least_one(void **state)
{
    (void)state;
    assert_true(subject_matches(BYTES_LITERAL("a.*"), BYTES_LITERAL("a.bc")));
    assert_false(subject_matches(BYTES_LITERAL("a.*"), BYTES_LITERAL("a.b.c")));
    assert_true(subject_matches(BYTES_LITERAL("a.>"), BYTES_LITERAL("a.b.c")));
    assert_false(subject_matches(BYTES_LITERAL("a.>"), BYTES_LITERAL("a")));
    assert_false(subject_matches(BYTES_LITERAL("a.b"), BYTES_LITERAL("a.*")));
    assert_false(subject_matches(BYTES_LITERAL("a"), BYTES_LITERAL("a.")));
    assert_false(subject_matches(BYTES_LITERAL(">"), BYTES_LITERAL("a..b")));
}

static void overlap_and_subset_are_what_the_subjects_say(void **state)
{
    (void)state;
    static struct names filters;
    static struct names subjects;
    spell(&filters, "ab*>", 3);
    spell(&subjects, "abc", 4);
    for (size_t a = 0; a < filters.count; a++) {
        for (size_t b = 0; b < filters.count; b++) {
            bool both = false;
            bool only_a = false;
            for (size_t s = 0; s < subjects.count; s++) {
                bool in_a = subject_matches(name(&filters, a), name(&subjects, s));
                bool in_b = subject_matches(name(&filters, b), name(&subjects, s));
                both |= in_a && in_b;
                only_a |= in_a && !in_b;
            }
            assert_int_equal(subject_overlaps(name(&filters, a), name(&filters, b)), both);
            assert_int_equal(subject_is_subset(name(&filters, a), name(&filters, b)), !only_a);
        }
    }
}

/* Entries of `held` come and go, and the tree is searched for those of `queries`. */
static void compare_with_a_list(const struct names *held, const struct names *queries, bool under)
{
    struct subject_entry entries[NAMES_MAX] = {0};
    struct subject_tree *tree = subject_tree_new(SEED);
    subject_tree_enable_cache(tree);
    struct rnd rnd;
    rnd_init(&rnd, 7);
    for (int round = 0; round < 6000; round++) {
        size_t i = rnd_below(&rnd, held->count);
        if (round % 30 == 0 && entries[i].node != NULL) {
            subject_tree_remove(tree, &entries[i]);
        } else if (round % 30 == 0) {
            subject_tree_add(tree, &entries[i], name(held, i));
        }
        struct bytes text = name(queries, rnd_below(&rnd, queries->count));
        struct subject_match_list found =
            under ? subject_tree_select_by_filter(tree, text) : subject_tree_match(tree, text);
        int times[NAMES_MAX] = {0};
        for (i = 0; i < found.count; i++) {
            times[found.entries[i] - entries]++;
        }
        for (i = 0; i < held->count; i++) {
            bool matches =
                under ? subject_matches(text, name(held, i)) : subject_matches(name(held, i), text);
            assert_int_equal(times[i], entries[i].node != NULL && matches);
        }
    }
    for (size_t i = 0; i < held->count; i++) {
        if (entries[i].node != NULL) {
            subject_tree_remove(tree, &entries[i]);
        }
    }
    subject_tree_free(tree);
}

static void the_tree_finds_what_a_list_finds_in_both_directions(void **state)
{
    (void)state;
    static struct names filters;
    static struct names subjects;
    spell(&filters, "ab*>", 3);
    spell(&subjects, "abc", 4);
    compare_with_a_list(&filters, &subjects, false);
    compare_with_a_list(&subjects, &filters, true);
}

static void what_is_too_much_for_the_cache_is_found_each_time(void **state)
{
    (void)state;
    char deep[4000];
    for (size_t i = 0; i < sizeof(deep); i++) {
        deep[i] = i % 2 == 0 ? 'a' : '.';
    }
    struct subject_entry entries[41] = {0};
    struct subject_tree *tree = subject_tree_new(SEED);
    subject_tree_enable_cache(tree);
    for (size_t i = 0; i < 41; i++) {
        subject_tree_add(tree, &entries[i], i < 40 ? BYTES_LITERAL(">") : bytes_of(deep, 3999));
    }
    for (int again = 0; again < 2; again++) {
        assert_int_equal(subject_tree_match(tree, BYTES_LITERAL("a")).count, 40);
        assert_int_equal(subject_tree_match(tree, bytes_of(deep, 3999)).count, 41);
        assert_int_equal(subject_tree_match(tree, BYTES_LITERAL("a.")).count, 0);
    }
    for (size_t i = 0; i < 41; i++) {
        subject_tree_remove(tree, &entries[i]);
    }
    subject_tree_free(tree);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wildcards_are_whole_tokens_and_no_token_is_empty),
        cmocka_unit_test(a_star_is_one_token_and_the_rest_at_least_one),
        cmocka_unit_test(overlap_and_subset_are_what_the_subjects_say),
        cmocka_unit_test(the_tree_finds_what_a_list_finds_in_both_directions),
        cmocka_unit_test(what_is_too_much_for_the_cache_is_found_each_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
