/* Interprets the rules of `flotilla init`, which templates/README.md describes. This file knows no
 * language and no framework. A fault in a rule is a programmer error; text from a project's files
 * gets into a pattern only after a rule has restricted its characters. */
#include "doc/doc.h"
#include "image/image.h"
#include "project_init/project_init_priv.h"
#include "project_init/project_template.h"
#include "service_file/doc_services.h"

#include <limits.h>
#include <regex.h>
#include <stdio.h>
#include <sys/stat.h>

enum {
    PROJECT_SOURCES_MAX = 64 * 1024 * 1024,
    RULES_TREE_MAX = 16 * 1024 * 1024,
    LARGE_FILE_BYTES = 64 * 1024,
    GROUPS_MAX = 10
};

struct interpreter {
    const struct detected_project *top;
    struct detected_project module; /* the current module; `values` has its variables */
    char dir[PATH_MAX + PROJECT_WORD_MAX + 1];
    json_t *modules;  /* the variables of each module */
    size_t insert_at; /* where a new module goes */
    json_t *groups;
    json_t *searches; /* the results of file_matches for large files */
    struct arena arena;
};

/* ---- variables ------------------------------------------------------------------------------- */

static const char *value_of(const struct interpreter *in, struct bytes key)
{
    return project_template_value(in->module.values, key);
}

/* A `value` of NULL removes the variable. */
static void assign(json_t *values, struct bytes key, const struct bytes *value)
{
    const size_t dot = bytes_find(key, '.');
    if (dot < key.len) {
        values = json_object_getn(values, (const char *)key.data, dot);
        key = bytes_from(key, dot + 1);
    }
    if (value == NULL) {
        (void)json_object_deln(values, (const char *)key.data, key.len);
        return;
    }
    json_t *text =
        json_stringn_nocheck(value->len > 0 ? (const char *)value->data : "", value->len);
    check_allocated(json_object_setn_new(values, (const char *)key.data, key.len, text) == 0);
}

static void assign_buffer(const struct interpreter *in, struct bytes key, struct buf *text)
{
    const struct bytes value = buf_bytes(text);
    assign(in->module.values, key, &value);
    buf_done(text);
}

/* The caller frees the result. */
static char *expand(const struct interpreter *in, struct bytes text)
{
    struct buf expanded = {.max = SIZE_MAX};
    CHECK_OK(project_template_expand_text(text, in->module.values, &expanded));
    char *copy = mem_alloc(expanded.len + 1);
    bytes_copy(copy, buf_bytes(&expanded));
    buf_done(&expanded);
    return copy;
}

static bool has_stopped(const struct interpreter *in)
{
    return json_object_get(in->top->values, "error") != NULL;
}

/* ---- regular expressions --------------------------------------------------------------------- */

struct search {
    regex_t regex;
    const char *text;
    size_t len;
    size_t start;  /* of the last match */
    size_t offset; /* of its end */
};

/* In a pattern, \n is a line break. The search ends with regfree. */
static void begin_search(struct search *s, const char *pattern, const char *text)
{
    char *converted = mem_alloc(strlen(pattern) + 1);
    for (char *to = converted; *pattern != '\0'; to++) {
        const bool is_break = strncmp(pattern, "\\n", 2) == 0;
        *to = (char)(is_break ? '\n' : *pattern);
        pattern += is_break ? 2 : 1;
    }
    *s = (struct search){.text = text, .len = strlen(text)};
    const int result = regcomp(&s->regex, converted, REG_EXTENDED | REG_NEWLINE);
    check_allocated(result != REG_ESPACE);
    CHECK(result == 0 && s->regex.re_nsub < GROUPS_MAX);
    mem_free(converted);
}

/* Finds the next match, and sets the variables 1 to 9 to its groups. */
static bool find_next(const struct interpreter *in, struct search *s)
{
    const char *rest = s->text + s->offset;
    const int flags = s->offset > 0 && rest[-1] != '\n' ? REG_NOTBOL : 0;
    /* Without REG_STARTEND, each call would measure the rest of the text again. */
    regmatch_t groups[GROUPS_MAX] = {{.rm_eo = (regoff_t)(s->len - s->offset)}};
    if (regexec(&s->regex, rest, s->regex.re_nsub + 1, groups, flags | REG_STARTEND) != 0) {
        return false;
    }
    for (size_t i = 1; i <= s->regex.re_nsub; i++) {
        const struct bytes text = bytes_of(groups[i].rm_so > 0 ? rest + groups[i].rm_so : rest,
                                           (size_t)(groups[i].rm_eo - groups[i].rm_so));
        assign(in->module.values, bytes_of(&"0123456789"[i], 1), &text);
    }
    s->start = s->offset + (size_t)groups[0].rm_so;
    s->offset += (size_t)groups[0].rm_eo;
    return true;
}

/* A search for all matches would not end after an empty one. */
static bool find_next_text(const struct interpreter *in, struct search *s)
{
    return find_next(in, s) && s->offset > s->start;
}

static bool matches(const struct interpreter *in, const char *text, const char *pattern)
{
    struct search s;
    begin_search(&s, pattern, text);
    const bool is_found = find_next(in, &s);
    regfree(&s.regex);
    return is_found;
}

/* ---- steps with items ------------------------------------------------------------------------ */

/* An item is the text of a step, an element of its list, or an entry of its mapping. `key` is empty
 * unless it is an entry. Both texts are expanded. Returns false to end the rule. */
typedef bool item_function(struct interpreter *in, const char *key, const char *text);

static bool step_when(struct interpreter *in, const char *key, const char *text)
{
    const char *value = value_of(in, bytes_of_str(key[0] != '\0' ? key : text));
    if (value == NULL || key[0] == '\0') {
        return value != NULL;
    }
    char *copy = mem_alloc(strlen(value) + 1); /* the search can replace the variable */
    bytes_copy(copy, bytes_of_str(value));
    const bool is_found = matches(in, copy, text);
    mem_free(copy);
    return is_found;
}

static bool step_unless(struct interpreter *in, const char *key, const char *text)
{
    return !step_when(in, key, text);
}

/* All members of a workspace search its lock file, so a result without groups is remembered. */
static bool file_matches(struct interpreter *in, const char *name, const char *pattern)
{
    char key[sizeof(in->dir) + PROJECT_WORD_MAX];
    struct stat file;
    (void)snprintf(key, sizeof(key), "%s/%s", in->dir, name);
    const bool is_remembered =
        strchr(pattern, '(') == NULL && stat(key, &file) == 0 && file.st_size > LARGE_FILE_BYTES;
    if (is_remembered) {
        (void)snprintf(key, sizeof(key), "%ju %ju %s", (uintmax_t)file.st_dev,
                       (uintmax_t)file.st_ino, pattern);
        if (json_object_get(in->searches, key) != NULL) {
            return json_is_true(json_object_get(in->searches, key));
        }
    }
    struct buf text = {.max = PROJECT_SOURCES_MAX};
    const bool is_found = project_load_file(&in->module, name, &text) == ERR_OK &&
                          buf_printf(&text, "%c", '\0') == ERR_OK &&
                          matches(in, (const char *)text.data, pattern);
    buf_done(&text);
    if (is_remembered) {
        (void)json_object_set_new(in->searches, key, json_boolean(is_found));
    }
    return is_found;
}

static bool step_file(struct interpreter *in, const char *key, const char *text)
{
    json_t *files = project_list_files(&in->module, key[0] != '\0' ? key : text);
    bool is_found = false;
    for (size_t i = 0; i < json_array_size(files) && !is_found; i++) {
        const char *name = json_string_value(json_array_get(files, i));
        is_found = project_is_safe_word(bytes_of_str(name)) &&
                   (key[0] == '\0' || file_matches(in, name, text));
        if (is_found) {
            project_set(&in->module, "file", "%s", name);
        }
    }
    json_decref(files);
    return is_found;
}

static bool step_no_file(struct interpreter *in, const char *key, const char *text)
{
    return !step_file(in, key, text);
}

static bool step_program(struct interpreter *in, const char *key, const char *text)
{
    (void)in, (void)key;
    return image_tool_exists(text);
}

static bool step_load(struct interpreter *in, const char *key, const char *text)
{
    json_t *files = project_list_files(&in->module, text);
    struct buf all = {.max = PROJECT_SOURCES_MAX};
    for (size_t i = 0; i < json_array_size(files); i++) {
        const char *name = json_string_value(json_array_get(files, i));
        if (project_load_file(&in->module, name, &all) != ERR_OK) {
            project_warn_of_file(&in->module, name,
                                 "it is nested too deeply, or the module's files exceed the limit "
                                 "of 64 MiB; the remaining files are not searched");
            break;
        }
    }
    assign_buffer(in, bytes_of_str(key), &all);
    json_decref(files);
    return true;
}

static bool step_set(struct interpreter *in, const char *key, const char *text)
{
    const struct bytes value = bytes_of_str(text);
    assign(in->module.values, bytes_of_str(key), &value);
    return true;
}

static bool step_default(struct interpreter *in, const char *key, const char *text)
{
    return value_of(in, bytes_of_str(key)) != NULL || step_set(in, key, text);
}

static bool step_unset(struct interpreter *in, const char *key, const char *text)
{
    (void)key;
    assign(in->module.values, bytes_of_str(text), NULL);
    return true;
}

static bool has_line(struct bytes lines, struct bytes line)
{
    while (lines.len > 0) {
        if (bytes_eq(project_take_line(&lines), line)) {
            return true;
        }
    }
    return false;
}

static bool step_add(struct interpreter *in, const char *key, const char *text)
{
    for (struct bytes rest = bytes_of_str(text); rest.len > 0;) {
        const struct bytes line = project_take_line(&rest);
        const char *old = value_of(in, bytes_of_str(key));
        struct buf lines = {.max = SIZE_MAX};
        if (line.len > 0 && (old == NULL || !has_line(bytes_of_str(old), line))) {
            CHECK_OK(buf_printf(&lines, "%s%s%.*s", old != NULL ? old : "", old != NULL ? "\n" : "",
                                BYTES_PRINT(line)));
            assign_buffer(in, bytes_of_str(key), &lines);
        }
    }
    return true;
}

static bool step_why(struct interpreter *in, const char *key, const char *text)
{
    (void)key;
    return step_add(in, "reasons", text);
}

static bool step_expand(struct interpreter *in, const char *key, const char *text)
{
    struct buf expanded = {.max = SIZE_MAX};
    CHECK_OK(project_template_expand(text, in->module.values, &expanded));
    assign_buffer(in, bytes_of_str(key), &expanded);
    return true;
}

static bool step_group(struct interpreter *in, const char *key, const char *text)
{
    (void)key;
    if (json_object_get(in->groups, text) == NULL) {
        check_allocated(json_object_set_new_nocheck(in->groups, text, json_object()) == 0);
    }
    check_allocated(
        json_object_set(in->module.values, "group", json_object_get(in->groups, text)) == 0);
    return true;
}

static bool run_items(struct interpreter *in, const struct doc *step, item_function *run)
{
    const bool is_text = step->kind == DOC_TEXT;
    bool goes_on = true;
    for (const struct doc *at = is_text ? step : step->first; at != NULL && goes_on;
         at = is_text ? NULL : at->next) {
        char *key = expand(in, step->kind == DOC_MAP ? at->name->text : BYTES_LITERAL(""));
        const bool is_list = at->kind == DOC_LIST; /* each of its texts has the key */
        for (const struct doc *item = is_list ? at->first : at; item != NULL && goes_on;
             item = is_list ? item->next : NULL) {
            char *text = expand(in, item->text);
            goes_on = run(in, key, text);
            mem_free(text);
        }
        mem_free(key);
    }
    return goes_on;
}

/* ---- other steps ----------------------------------------------------------------------------- */

static bool run_steps(struct interpreter *in, const struct doc *step);

/* Replaces each match of a pattern in a variable. The step is a list of these three. */
static bool step_replace(struct interpreter *in, const struct doc *step)
{
    const struct bytes key = step->first->text;
    const char *value = value_of(in, key);
    if (value == NULL) {
        return true;
    }
    char *pattern = expand(in, step->first->next->text);
    struct buf result = {.max = SIZE_MAX};
    struct search s;
    size_t done = 0;
    for (begin_search(&s, pattern, value); find_next_text(in, &s); done = s.offset) {
        CHECK_OK(buf_append(&result, bytes_of(value + done, s.start - done)));
        CHECK_OK(project_template_expand_text(step->first->next->next->text, in->module.values,
                                              &result));
    }
    CHECK_OK(buf_append(&result, bytes_of_str(value + done)));
    regfree(&s.regex);
    mem_free(pattern);
    assign_buffer(in, key, &result);
    return true;
}

/* Runs the remaining steps for each match in a variable, and ends the rule. */
static bool step_each(struct interpreter *in, const struct doc *step)
{
    const char *value = value_of(in, step->first->name->text);
    json_t *copy = json_string_nocheck(value != NULL ? value : "");
    char *pattern = expand(in, step->first->text);
    struct search s;
    for (begin_search(&s, pattern, json_string_value(copy)); find_next_text(in, &s);) {
        (void)run_steps(in, step->next);
    }
    regfree(&s.regex);
    mem_free(pattern);
    json_decref(copy);
    return false;
}

/* Runs the remaining steps for each file, and ends the rule. The steps use the path as a glob,
 * where each pair of braces would double the work. */
static bool step_each_file(struct interpreter *in, const struct doc *step)
{
    char *pattern = expand(in, step->text);
    json_t *files = project_list_files(&in->module, pattern);
    for (size_t i = 0; i < json_array_size(files); i++) {
        const char *name = json_string_value(json_array_get(files, i));
        if (strchr(name, '{') == NULL && step_set(in, "file", name)) {
            (void)run_steps(in, step->next);
        }
    }
    json_decref(files);
    mem_free(pattern);
    return false;
}

/* Takes `values`, and gives it the variables of the step. */
static void insert_module(struct interpreter *in, const struct doc *step, json_t *values)
{
    for (const struct doc *at = step->first; at != NULL; at = at->next) {
        char *text = expand(in, at->text);
        const struct bytes value = bytes_of_str(text);
        assign(values, at->name->text, &value);
        mem_free(text);
    }
    check_allocated(json_array_insert_new(in->modules, in->insert_at++, values) == 0);
    if (json_array_size(in->modules) > 4 * (size_t)DOC_SERVICES_MAX) {
        (void)step_set(in, "project.error",
                       "The project has too many modules. Run flotilla init "
                       "in the directory of each service.");
    }
}

static bool step_copy(struct interpreter *in, const struct doc *step)
{
    insert_module(in, step, json_copy(in->module.values));
    return true;
}

/* Ends the rule if the directory is a module already, or cannot be one. */
static bool step_module(struct interpreter *in, const struct doc *step)
{
    char *dir = expand(in, doc_find(step, "dir")->text);
    bool is_new = project_is_safe_word(bytes_of_str(dir)) &&
                  !project_text_matches(bytes_of_str(dir), "\\.\\.|(^|/)\\.?/");
    if (!is_new) {
        project_warn_of_file(in->top, dir,
                             "the path of a module must be inside the project, and consist of "
                             "letters, digits and the characters - _ . /");
    }
    for (size_t i = 0; i < json_array_size(in->modules) && is_new; i++) {
        is_new = strcmp(client_text(json_array_get(in->modules, i), "dir"), dir) != 0;
    }
    mem_free(dir);
    if (is_new) {
        insert_module(in, step, json_pack("{sO}", "project", in->top->values));
    }
    return is_new;
}

static bool step_then(struct interpreter *in, const struct doc *step)
{
    for (const struct doc *rule = step->first; rule != NULL; rule = rule->next) {
        (void)run_steps(in, rule->first);
    }
    return true;
}

static bool step_first(struct interpreter *in, const struct doc *step)
{
    const struct doc *rule = step->first;
    while (rule != NULL && !run_steps(in, rule->first)) {
        rule = rule->next;
    }
    return true;
}

/* Returns true if the rule ran to its end. */
static bool run_steps(struct interpreter *in, const struct doc *step)
{
    /* clang-format off */
    static const struct {
        const char *name;
        item_function *run_item;
        bool (*run)(struct interpreter *in, const struct doc *step);
    } STEPS[] = {
        {"when", step_when, NULL}, {"unless", step_unless, NULL}, {"file", step_file, NULL},
        {"no_file", step_no_file, NULL}, {"program", step_program, NULL}, {"load", step_load, NULL},
        {"set", step_set, NULL}, {"default", step_default, NULL}, {"unset", step_unset, NULL},
        {"add", step_add, NULL}, {"why", step_why, NULL}, {"expand", step_expand, NULL},
        {"group", step_group, NULL}, {"replace", NULL, step_replace}, {"each", NULL, step_each},
        {"each_file", NULL, step_each_file}, {"copy", NULL, step_copy}, {"module", NULL, step_module},
        {"then", NULL, step_then}, {"first", NULL, step_first}};

    /* clang-format on */
    for (; step != NULL; step = step->next) {
        size_t i = 0;
        while (i < COUNT_OF(STEPS) && !bytes_eq_str(step->name->text, STEPS[i].name)) {
            i++;
        }
        CHECK(i < COUNT_OF(STEPS));
        if (has_stopped(in) || !(STEPS[i].run != NULL ? STEPS[i].run(in, step)
                                                      : run_items(in, step, STEPS[i].run_item))) {
            return false;
        }
    }
    return true;
}

/* Runs each rule of the file for all modules before the next rule. */
static void run_table(struct interpreter *in, const char *name)
{
    const struct doc *root = NULL;
    CHECK_OK(doc_parse(project_template_content(name), &in->arena, &root, &(struct err_note){{0}}));
    for (const struct doc *rule = root->first; rule != NULL; rule = rule->next) {
        if (rule->kind == DOC_TEXT) {
            char other[NAME_MAX];
            CHECK_OK(bytes_to_cstr(rule->text, other, sizeof(other)));
            run_table(in, other);
            continue;
        }
        for (size_t i = 0; i < json_array_size(in->modules); i++) {
            in->module.values = json_array_get(in->modules, i);
            in->insert_at = i + 1;
            (void)snprintf(in->dir, sizeof(in->dir), "%s/%s", in->top->dir,
                           client_text(in->module.values, "dir"));
            (void)run_steps(in, rule->first);
        }
    }
}

void project_run_rules(struct detected_project *p)
{
    struct interpreter in = {.top = p,
                             .modules = json_pack("[{sOss}]", "project", p->values, "dir", ""),
                             .groups = json_object(),
                             .searches = json_object()};
    in.module =
        (struct detected_project){.client = p->client, .dir = in.dir, .warnings = p->warnings};
    buf_init(&in.module.scratch, p->scratch.max);
    arena_init(&in.arena, MANIFEST_CHUNK_BYTES, RULES_TREE_MAX);
    run_table(&in, "rules.yaml");
    arena_done(&in.arena);
    buf_done(&in.module.scratch);
    json_decref(in.searches);
    json_decref(in.groups);
    json_decref(in.modules);
}
