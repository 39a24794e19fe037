/* Checks the syntax of every rule of `flotilla init`. The interpreter aborts at a faulty rule, but
 * only if a project reaches it. */
#include "test.h"

#include "doc/doc.h"
#include "project_init/project_template.h"

#include <regex.h>
#include <stdio.h>

static struct arena arena;
static const char *table;
static size_t patterns;

static bool is_one_of(struct bytes name, const char *names)
{
    char word[32];
    (void)snprintf(word, sizeof(word), " %.*s ", BYTES_PRINT(name));
    return strstr(names, word) != NULL;
}

/* Each placeholder stands for a letter. */
static void check_pattern(const struct doc *pattern)
{
    char *text = mem_alloc(pattern->text.len + 1);
    size_t len = 0;
    for (struct bytes rest = pattern->text; rest.len > 0;) {
        const bool is_placeholder = bytes_has_prefix(rest, BYTES_LITERAL("{{"));
        text[len++] = (char)(is_placeholder ? 'x' : rest.data[0]);
        rest = bytes_from(rest, is_placeholder ? bytes_find(rest, '}') + 2 : 1);
    }
    regex_t regex;
    if (regcomp(&regex, text, REG_EXTENDED) != 0 || regex.re_nsub > 9) {
        fail_msg("%s:%u: the pattern is invalid, or has over nine groups", table, pattern->line);
    }
    regfree(&regex);
    mem_free(text);
    patterns++;
}

static void check_patterns(const struct doc *parent)
{
    for (const struct doc *at = parent->first; at != NULL; at = at->next) {
        if (at->kind == DOC_TEXT) {
            check_pattern(at);
        }
        check_patterns(at);
    }
}

static void check_rules(const struct doc *rules);

static void check_step(const struct doc *step)
{
    const struct bytes name = step->name->text;
    if (is_one_of(name, " then first ")) {
        assert_int_equal(step->kind, DOC_LIST);
        check_rules(step);
    } else if (is_one_of(name, " replace ")) {
        assert_int_equal(step->count, 3);
        check_pattern(step->first->next);
    } else if (is_one_of(name, " when unless file no_file each ")) {
        if (step->kind == DOC_MAP) {
            check_patterns(step);
        }
        /* A mapping inside a list would never be true. */
        for (const struct doc *at = step->first; at != NULL; at = at->next) {
            if (at->kind == DOC_MAP) {
                fail_msg("%s:%u: an item cannot be a mapping", table, at->line);
            }
        }
    } else if (!is_one_of(name, " program load set default unset add why expand group each_file "
                                "copy module ")) {
        fail_msg("%s:%u: the step is unknown", table, step->name->line);
    }
}

static void check_table(const char *name)
{
    const struct doc *root = NULL;
    struct err_note note = {{0}};
    if (doc_parse(project_template_content(name), &arena, &root, &note) != ERR_OK) {
        fail_msg("%s: %s", name, note.text);
    }
    table = name;
    check_rules(root);
}

static void check_rules(const struct doc *rules)
{
    for (const struct doc *rule = rules->first; rule != NULL; rule = rule->next) {
        for (const struct doc *step = rule->first; step != NULL; step = step->next) {
            check_step(step);
        }
    }
}

static void all_steps_are_known_and_all_patterns_compile(void **state)
{
    (void)state;
    arena_init(&arena, 65536, 16 * 1024 * 1024);
    for (size_t i = 0; i < PROJECT_TEMPLATE_COUNT; i++) {
        if (strncmp(PROJECT_TEMPLATES[i].name, "rules", strlen("rules")) == 0) {
            check_table(PROJECT_TEMPLATES[i].name);
        }
    }
    arena_done(&arena);
    assert_true(patterns > 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_steps_are_known_and_all_patterns_compile),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
