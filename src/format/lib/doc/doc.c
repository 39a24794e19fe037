/* Documents: the tree, built off libyaml's events. */
#include "doc/doc.h"

#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <yaml.h>

enum {
    WHY_MAX = 200
};

#define NO_BREAK      "\xc2\xa0"
#define SAYS_NO_BREAK "unexpected no-break space: use a regular space"

struct build {
    struct arena *arena;
    struct err_note *note;
    yaml_parser_t parser;
    struct doc *root;
    struct doc *open[DOC_DEPTH_MAX];
    struct doc *last[DOC_DEPTH_MAX]; /* child of each */
    struct doc *name;                /* waits for its value */
    uint32_t depth;
    bool ended; /* the document */
};

enum err doc_refuse(const struct doc *at, struct err_note *note)
{
    return err_note_wrap(note, ERR_BAD_INPUT, "line %u, column %u", at->line, at->column);
}

const struct doc *doc_find(const struct doc *map, const char *name)
{
    for (const struct doc *at = map->kind == DOC_MAP ? map->first : NULL; at != NULL;
         at = at->next) {
        if (text_same_name(at->name->text, bytes_of_str(name))) {
            return at;
        }
    }
    return NULL;
}

struct sorted_key {
    const struct doc *value;
    size_t position;
    bool ignore_case;
};

static int lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static int compare_names(const struct sorted_key *a, const struct sorted_key *b)
{
    const struct bytes x = a->value->name->text;
    const struct bytes y = b->value->name->text;
    int order = (x.len > y.len) - (x.len < y.len);
    for (size_t i = 0; i < x.len && order == 0; i++) {
        order = a->ignore_case ? lower(x.data[i]) - lower(y.data[i]) : x.data[i] - y.data[i];
    }
    return order;
}

static int compare_keys(const void *left, const void *right)
{
    const struct sorted_key *a = left;
    const struct sorted_key *b = right;
    const int order = compare_names(a, b);
    return order != 0 ? order : (a->position > b->position) - (a->position < b->position);
}

/* Returns the keys of a mapping sorted by name and then by position. The caller frees them. */
static struct sorted_key *sort_keys(const struct doc *map, bool ignore_case, size_t *ret_count)
{
    size_t count = 0;
    for (const struct doc *at = map->first; at != NULL; at = at->next) {
        count++;
    }
    struct sorted_key *keys = mem_alloc_array(count, sizeof(*keys));
    size_t position = 0;
    for (const struct doc *at = map->first; at != NULL; at = at->next, position++) {
        keys[position] = (struct sorted_key){at, position, ignore_case};
    }
    qsort(keys, count, sizeof(*keys), compare_keys);
    *ret_count = count;
    return keys;
}

const struct doc *doc_find_repeated(const struct doc *map, bool ignore_case)
{
    if (map->kind != DOC_MAP) {
        return NULL;
    }
    size_t count = 0;
    struct sorted_key *keys = sort_keys(map, ignore_case, &count);
    struct sorted_key first = {.position = SIZE_MAX};
    for (size_t i = 1; i < count; i++) {
        if (keys[i].position < first.position && compare_names(&keys[i - 1], &keys[i]) == 0) {
            first = keys[i];
        }
    }
    mem_free(keys);
    return first.value;
}

static enum err refuse_at(struct build *build, const yaml_mark_t *mark, const char *text)
{
    const struct doc at = {.line = (uint32_t)mark->line + 1, .column = (uint32_t)mark->column + 1};
    (void)err_note_set(build->note, ERR_BAD_INPUT, "%s", text);
    return doc_refuse(&at, build->note);
}

static struct doc *node_new(struct build *build, const yaml_event_t *event, enum doc_kind kind)
{
    struct doc *node = arena_alloc(build->arena, sizeof(*node));
    if (node != NULL) {
        *node = (struct doc){
            .kind = (uint8_t)kind,
            .line = (uint32_t)event->start_mark.line + 1,
            .column = (uint32_t)event->start_mark.column + 1,
        };
    }
    return node;
}

/* Into the list or mapping that is open; in a mapping every other node is a name. */
static enum err add(struct build *build, struct doc *node)
{
    if (build->depth == 0) {
        build->root = node;
        return ERR_OK;
    }
    struct doc *open = build->open[build->depth - 1];
    if (open->kind == DOC_MAP && build->name == NULL) {
        if (node->kind != DOC_TEXT) {
            (void)err_note_set(build->note, ERR_BAD_INPUT, "expected a key");
            return doc_refuse(node, build->note);
        }
        build->name = node;
        return ERR_OK;
    }
    struct doc *last = build->last[build->depth - 1];
    node->name = build->name;
    build->name = NULL;
    *(last != NULL ? &last->next : &open->first) = node;
    build->last[build->depth - 1] = node;
    open->count++;
    return ERR_OK;
}

static enum err open_node(struct build *build, const yaml_event_t *event, enum doc_kind kind)
{
    struct doc *node = node_new(build, event, kind);
    enum err err = node != NULL ? add(build, node) : ERR_TOO_LARGE;
    if (err == ERR_OK && build->depth == DOC_DEPTH_MAX) {
        return refuse_at(build, &event->start_mark, "values are nested too deeply");
    }
    if (err == ERR_OK) {
        build->open[build->depth] = node;
        build->last[build->depth] = NULL;
        build->depth++;
    }
    return err;
}

/* Text that was copied from a web page may have no-break spaces where YAML wants blanks. In bytes;
 * as long as the text: there is none. */
static size_t find_no_break(struct bytes text)
{
    const uint8_t *at = memmem(text.data, text.len, ":" NO_BREAK, 3);
    if (bytes_has_prefix(text, BYTES_LITERAL(NO_BREAK))) {
        return 0;
    }
    return at != NULL ? (size_t)(at - text.data) + 1 : text.len;
}

/* YAML 1.1, "null", as a value: nothing is said. */
static bool is_null(const struct build *build, const yaml_event_t *event, struct bytes text)
{
    bool name =
        build->name == NULL && build->depth > 0 && build->open[build->depth - 1]->kind == DOC_MAP;
    return !name && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           (bytes_eq_str(text, "~") || bytes_eq_nocase(text, BYTES_LITERAL("null")));
}

static enum err add_text(struct build *build, const yaml_event_t *event)
{
    struct doc *node = node_new(build, event, DOC_TEXT);
    struct bytes text = bytes_of(event->data.scalar.value, event->data.scalar.length);
    if (event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && find_no_break(text) < text.len) {
        return refuse_at(build, &event->start_mark, SAYS_NO_BREAK);
    }
    uint8_t *copy = node != NULL ? arena_dup(build->arena, text) : NULL;
    if (copy == NULL) {
        return ERR_TOO_LARGE;
    }
    bool null = is_null(build, event, text);
    *(null ? &node->null : &node->text) = bytes_of(copy, text.len);
    return add(build, node);
}

static bool is_marked(const yaml_event_t *event)
{
    if (event->type == YAML_SCALAR_EVENT) {
        return event->data.scalar.anchor != NULL || event->data.scalar.tag != NULL;
    }
    if (event->type == YAML_SEQUENCE_START_EVENT) {
        return event->data.sequence_start.anchor != NULL || event->data.sequence_start.tag != NULL;
    }
    if (event->type == YAML_MAPPING_START_EVENT) {
        return event->data.mapping_start.anchor != NULL || event->data.mapping_start.tag != NULL;
    }
    return event->type == YAML_ALIAS_EVENT;
}

static enum err take(struct build *build, const yaml_event_t *event)
{
    if (is_marked(event)) {
        return refuse_at(build, &event->start_mark,
                         "YAML anchors, aliases and tags are not supported; quote a string that "
                         "begins with *, & or !");
    }
    switch ((int)event->type) {
    case YAML_DOCUMENT_START_EVENT:
        return build->ended
                   ? refuse_at(build, &event->start_mark, "only one YAML document is allowed")
                   : ERR_OK;
    case YAML_DOCUMENT_END_EVENT:
        build->ended = true;
        return ERR_OK;
    case YAML_SCALAR_EVENT:
        return add_text(build, event);
    case YAML_SEQUENCE_START_EVENT:
        return open_node(build, event, DOC_LIST);
    case YAML_MAPPING_START_EVENT:
        return open_node(build, event, DOC_MAP);
    case YAML_SEQUENCE_END_EVENT:
    case YAML_MAPPING_END_EVENT:
        build->depth--;
        return ERR_OK;
    default:
        return ERR_OK;
    }
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* The text from here on (line and column from 0, in letters). */
static struct bytes text_at(struct bytes text, size_t line, size_t column)
{
    size_t at = 0;
    for (; line > 0 && at < text.len; line--) {
        at += bytes_find(bytes_from(text, at), '\n');
        at += at < text.len ? 1 : 0;
    }
    for (; column > 0 && at < text.len; column--) {
        at++;
        while (at < text.len && (text.data[at] & 0xc0) == 0x80) {
            at++;
        }
    }
    return bytes_from(text, at);
}

/* The first tab among the blanks with which a line begins. */
static bool find_tab(struct bytes line, size_t *ret_column)
{
    for (size_t i = 0; i < line.len && (line.data[i] == ' ' || line.data[i] == '\t'); i++) {
        if (line.data[i] == '\t') {
            *ret_column = i;
            return true;
        }
    }
    return false;
}

/* What the library could not read, in words that say what to write instead: it has no word for tabs
 * and for texts that begin or go on with YAML's own signs. */
static enum err refuse_problem(struct build *build, struct bytes text)
{
    yaml_mark_t mark = build->parser.problem_mark;
    const char *problem = build->parser.problem != NULL ? build->parser.problem : "";
    const yaml_mark_t *begin =
        build->parser.context != NULL && strstr(build->parser.context, "while scanning a") != NULL
            ? &build->parser.context_mark
            : &mark;
    struct bytes at = text_at(text, begin->line, begin->column);
    uint8_t sign = at.len > 0 ? at.data[0] : 0;
    char why[WHY_MAX];
    for (size_t back = 0; back < 2 && back <= mark.line; back++) {
        yaml_mark_t cause = {.line = mark.line - back};
        struct bytes line = text_at(text, cause.line, 0);
        line.len = bytes_find(line, '\n');
        if (find_tab(line, &cause.column)) {
            return refuse_at(build, &cause, "unexpected tab: indent with spaces only");
        }
        if (find_no_break(line) < line.len) {
            return refuse_at(build, &cause, SAYS_NO_BREAK);
        }
    }
    if (strstr(problem, "mapping values are not allowed") != NULL) {
        return refuse_at(build, &mark,
                         "unexpected key and value: check the indentation, and quote a string that "
                         "contains \": \"");
    }
    if (sign != 0 && strchr("%@`*&!|>", sign) != NULL) {
        (void)snprintf(why, sizeof(why), "a string that begins with %c must be quoted", sign);
        return refuse_at(build, begin, why);
    }
    return refuse_at(build, &mark, problem[0] != '\0' ? problem : "invalid YAML");
}

static enum err read_events(struct build *build, struct bytes text)
{
    enum err err = ERR_OK;
    bool more = true;
    while (err == ERR_OK && more) {
        yaml_event_t event;
        if (yaml_parser_parse(&build->parser, &event) == 0) {
            return refuse_problem(build, text);
        }
        err = take(build, &event);
        more = event.type != YAML_STREAM_END_EVENT;
        yaml_event_delete(&event);
    }
    return err;
}

static enum err parse_utf8(struct build *build, struct bytes text)
{
    if (yaml_parser_initialize(&build->parser) == 0) {
        return err_note_set(build->note, ERR_FULL, "not enough memory to parse the document");
    }
    yaml_parser_set_encoding(&build->parser, YAML_UTF8_ENCODING);
    yaml_parser_set_input_string(&build->parser, text.data, text.len);
    enum err err = read_events(build, text);
    yaml_parser_delete(&build->parser);
    return err;
}

enum err doc_utf8(struct bytes file, struct buf *scratch, struct bytes *ret_text,
                  struct err_note *note)
{
    struct text_place place = {0, 0};
    enum err err = text_to_utf8(file, scratch, ret_text, &place);
    if (err != ERR_BAD_INPUT) {
        return err == ERR_OK ? ERR_OK
                             : err_note_set(note, ERR_TOO_LARGE, "the document is too large");
    }
    const struct doc at = {.line = place.line, .column = place.column};
    (void)err_note_set(note, err, "invalid UTF-8 character: save the file as UTF-8");
    return doc_refuse(&at, note);
}

enum err doc_parse(struct bytes file, struct arena *arena, const struct doc **ret_root,
                   struct err_note *note)
{
    struct build build = {.arena = arena, .note = note};
    struct bytes text = {NULL, 0};
    struct buf scratch;
    buf_init(&scratch, file.len * 2 + 1); /* three bytes for two at most */
    enum err err = doc_utf8(file, &scratch, &text, note);
    if (err == ERR_OK && text.len > 0) { /* the library wants an address */
        err = parse_utf8(&build, text);
        err = err == ERR_TOO_LARGE ? err_note_set(note, err, "the document is too large") : err;
    }
    buf_done(&scratch);
    if (err == ERR_OK) {
        *ret_root = build.root;
    }
    return err;
}
