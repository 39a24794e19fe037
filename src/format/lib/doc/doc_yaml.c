/* Builds a document tree from the events of LibYAML, and expands aliases and merge keys. */
#include "doc/doc_priv.h"
#include "list/list.h"
#include "map/map.h"
#include "text/text.h"

#include <stdio.h>
#include <yaml.h>

enum {
    WHY_MAX = 200,
    IMPLICIT_KEY_MAX = 1024, /* characters of a key without "? " (YAML 1.2, section 7.4.2) */
    SHOWN_MAX = 60           /* bytes of an anchor's name in an error message */
};

#define NO_BREAK         "\xc2\xa0"
#define NO_BREAK_MESSAGE "unexpected no-break space: use a regular space"

struct yaml_anchor {
    struct map_node link;
    struct bytes name;
    const struct doc *node;
};

struct yaml_tree_builder {
    struct arena *arena;
    struct err_note *note;
    yaml_parser_t parser;
    struct doc *root;
    struct doc *open[DOC_DEPTH_MAX];
    struct doc *last[DOC_DEPTH_MAX];   /* child of each */
    struct doc *name;                  /* waits for its value */
    struct doc *merged[DOC_DEPTH_MAX]; /* for each open mapping, the value of its merge key */
    bool is_merge_next;                /* `name` is a merge key */
    struct map anchors;
    size_t expansion; /* counted against DOC_EXPANSION_MAX */
    bool is_expanded;
    uint32_t depth;
    bool ended; /* the document */
};

static enum err add_error_position(struct yaml_tree_builder *builder, const yaml_mark_t *mark)
{
    const struct doc at = {.line = (uint32_t)mark->line + 1, .column = (uint32_t)mark->column + 1};
    (void)doc_refuse(&at, builder->note);
    return ERR_BAD_INPUT;
}

static enum err report_error_at(struct yaml_tree_builder *builder, const yaml_mark_t *mark,
                                const char *text)
{
    (void)err_note_set(builder->note, ERR_BAD_INPUT, "%s", text);
    return add_error_position(builder, mark);
}

static struct doc *node_new(struct yaml_tree_builder *builder, const yaml_event_t *event,
                            enum doc_node_kind kind)
{
    struct doc *node = arena_alloc(builder->arena, sizeof(*node));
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
static enum err append_node(struct yaml_tree_builder *builder, struct doc *node)
{
    if (builder->depth == 0) {
        builder->root = node;
        return ERR_OK;
    }
    struct doc *open = builder->open[builder->depth - 1];
    if (open->kind == DOC_MAP && builder->name == NULL) {
        if (node->kind != DOC_TEXT) {
            (void)err_note_set(builder->note, ERR_BAD_INPUT, "expected a key");
            return doc_refuse(node, builder->note);
        }
        builder->name = node;
        return ERR_OK;
    }
    if (builder->is_merge_next) {
        builder->merged[builder->depth - 1] = node;
        builder->is_merge_next = false;
        builder->name = NULL;
        return ERR_OK;
    }
    struct doc *last = builder->last[builder->depth - 1];
    node->name = builder->name;
    builder->name = NULL;
    *(last != NULL ? &last->next : &open->first) = node;
    builder->last[builder->depth - 1] = node;
    open->count++;
    return ERR_OK;
}

/* ---- anchors, aliases and merge keys --------------------------------------------------------- */

static bool is_anchor_named(const struct map_node *link, const void *name)
{
    return bytes_eq(CONTAINER_OF_CONST(link, struct yaml_anchor, link)->name,
                    *(const struct bytes *)name);
}

static struct yaml_anchor *find_anchor(const struct yaml_tree_builder *builder, struct bytes name)
{
    struct map_node *link = map_find(&builder->anchors, hash_bytes((struct hash_seed){0}, name),
                                     is_anchor_named, &name);
    return link != NULL ? CONTAINER_OF(link, struct yaml_anchor, link) : NULL;
}

/* Gives `node` the anchor `given`, unless that is NULL. The name may be reused for a later node. */
static enum err set_anchor(struct yaml_tree_builder *builder, const yaml_char_t *given,
                           struct doc *node)
{
    if (given == NULL) {
        return ERR_OK;
    }
    const struct bytes name = bytes_of_str((const char *)given);
    struct yaml_anchor *anchor = find_anchor(builder, name);
    if (anchor == NULL) {
        anchor = arena_alloc(builder->arena, sizeof(*anchor));
        const uint8_t *copy = arena_dup(builder->arena, name);
        if (anchor == NULL || copy == NULL) {
            return ERR_TOO_LARGE;
        }
        *anchor = (struct yaml_anchor){.name = bytes_of(copy, name.len)};
        map_insert(&builder->anchors, &anchor->link, hash_bytes((struct hash_seed){0}, name));
    }
    anchor->node = node;
    node->has_anchor = true;
    builder->is_expanded = true;
    return ERR_OK;
}

/* Copies the tree `from` for the alias at `alias`. `depth` is the number of lists and mappings that
 * will enclose the copy. Keys and texts are shared. */
static enum err copy_tree(struct yaml_tree_builder *builder, const yaml_mark_t *alias,
                          const struct doc *from, uint32_t depth, struct doc **ret_copy)
{
    builder->expansion += DOC_EXPANSION_PER_VALUE + from->text.len;
    if (builder->expansion > DOC_EXPANSION_MAX) {
        (void)err_note_set(builder->note, ERR_BAD_INPUT,
                           "the aliases copy too much data: the limit is %d MiB",
                           DOC_EXPANSION_MAX >> 20);
        return add_error_position(builder, alias);
    }
    if (from->kind != DOC_TEXT && depth == DOC_DEPTH_MAX) {
        return report_error_at(builder, alias, DOC_TOO_DEEP);
    }
    struct doc *copy = arena_alloc(builder->arena, sizeof(*copy));
    if (copy == NULL) {
        return ERR_TOO_LARGE;
    }
    *copy = *from;
    copy->next = NULL;
    copy->has_anchor = false;
    struct doc **end = &copy->first;
    for (const struct doc *child = from->first; child != NULL; child = child->next) {
        builder->expansion += child->name != NULL ? child->name->text.len : 0;
        TRY(copy_tree(builder, alias, child, depth + 1, end));
        end = &(*end)->next;
    }
    *ret_copy = copy;
    return ERR_OK;
}

static enum err add_alias(struct yaml_tree_builder *builder, const yaml_event_t *event)
{
    const char *name = (const char *)event->data.alias.anchor;
    const struct yaml_anchor *anchor = find_anchor(builder, bytes_of_str(name));
    if (anchor == NULL) {
        (void)err_note_set(builder->note, ERR_BAD_INPUT,
                           "unknown alias *%.*s: define its anchor above, or quote a string that "
                           "begins with *",
                           SHOWN_MAX, name);
        return add_error_position(builder, &event->start_mark);
    }
    for (uint32_t i = 0; i < builder->depth; i++) {
        if (builder->open[i] == anchor->node) {
            return report_error_at(builder, &event->start_mark,
                                   "an alias cannot be inside its own anchor");
        }
    }
    struct doc *copy = NULL;
    TRY(copy_tree(builder, &event->start_mark, anchor->node, builder->depth, &copy));
    copy->name = NULL;
    copy->line = (uint32_t)event->start_mark.line + 1;
    copy->column = (uint32_t)event->start_mark.column + 1;
    return append_node(builder, copy);
}

/* Applies the merge key of a finished mapping. `value` is a mapping or a list of mappings. */
static enum err apply_merge_key(struct yaml_tree_builder *builder, struct doc *map,
                                struct doc *value)
{
    bool has_anchor = value->has_anchor;
    for (const struct doc *item = value->first; item != NULL; item = item->next) {
        has_anchor |= value->kind == DOC_LIST && item->has_anchor;
    }
    if (has_anchor) { /* Merging takes the mappings apart, but a later alias may need them. */
        const yaml_mark_t mark = {.line = value->line - 1, .column = value->column - 1};
        TRY(copy_tree(builder, &mark, value, 0, &value));
    }
    struct doc *sources = value->kind == DOC_LIST ? value->first : value;
    for (const struct doc *source = sources; source != NULL; source = source->next) {
        if (source->kind != DOC_MAP) {
            (void)err_note_set(builder->note, ERR_BAD_INPUT,
                               "the merge key << takes a mapping or a list of mappings");
            return doc_refuse(source, builder->note);
        }
    }
    doc_merge(map, sources);
    return ERR_OK;
}

/* ---- events ---------------------------------------------------------------------------------- */

static enum err begin_list_or_mapping(struct yaml_tree_builder *builder, const yaml_event_t *event,
                                      enum doc_node_kind kind, const yaml_char_t *anchor)
{
    struct doc *node = node_new(builder, event, kind);
    if (node == NULL) {
        return ERR_TOO_LARGE;
    }
    TRY(append_node(builder, node));
    if (builder->depth == DOC_DEPTH_MAX) {
        return report_error_at(builder, &event->start_mark, DOC_TOO_DEEP);
    }
    builder->open[builder->depth] = node;
    builder->last[builder->depth] = NULL;
    builder->merged[builder->depth] = NULL;
    builder->depth++;
    return set_anchor(builder, anchor, node);
}

static enum err end_list_or_mapping(struct yaml_tree_builder *builder)
{
    builder->depth--;
    struct doc *merged = builder->merged[builder->depth];
    return merged != NULL ? apply_merge_key(builder, builder->open[builder->depth], merged)
                          : ERR_OK;
}

/* Text that was copied from a web page may have no-break spaces where YAML wants blanks. In bytes;
 * as long as the text: there is none. */
static size_t find_no_break_space(struct bytes text)
{
    const uint8_t *at = memmem(text.data, text.len, ":" NO_BREAK, 3);
    if (bytes_has_prefix(text, BYTES_LITERAL(NO_BREAK))) {
        return 0;
    }
    return at != NULL ? (size_t)(at - text.data) + 1 : text.len;
}

static enum err add_scalar(struct yaml_tree_builder *builder, const yaml_event_t *event)
{
    const struct bytes text = bytes_of(event->data.scalar.value, event->data.scalar.length);
    const bool is_plain = event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    const bool is_key = builder->name == NULL && builder->depth > 0 &&
                        builder->open[builder->depth - 1]->kind == DOC_MAP;
    const bool is_merge = is_plain && is_key && bytes_eq_str(text, "<<");
    if (is_plain && find_no_break_space(text) < text.len) {
        return report_error_at(builder, &event->start_mark, NO_BREAK_MESSAGE);
    }
    /* Otherwise a password such as &abc123 would silently become an empty string. */
    if (is_plain && text.len == 0 && event->data.scalar.anchor != NULL) {
        return report_error_at(builder, &event->start_mark,
                               "the anchor has no value: quote a string that begins with &");
    }
    if (is_merge && builder->merged[builder->depth - 1] != NULL) {
        return report_error_at(builder, &event->start_mark,
                               "the merge key is set twice: write <<: [*first, *second]");
    }
    struct doc *node = node_new(builder, event, DOC_TEXT);
    uint8_t *copy = node != NULL ? arena_dup(builder->arena, text) : NULL;
    if (copy == NULL) {
        return ERR_TOO_LARGE;
    }
    const bool is_null = is_plain && !is_key &&
                         (bytes_eq_str(text, "~") || bytes_eq_nocase(text, BYTES_LITERAL("null")));
    *(is_null ? &node->null : &node->text) = bytes_of(copy, text.len);
    TRY(append_node(builder, node));
    builder->is_merge_next = is_merge;
    builder->is_expanded |= is_merge;
    return set_anchor(builder, event->data.scalar.anchor, node);
}

/* True for "!!merge <<", which is how yq and other programs that use go-yaml write a merge key. */
static bool is_tagged_merge_key(const yaml_event_t *event)
{
    return strcmp((const char *)event->data.scalar.tag, "tag:yaml.org,2002:merge") == 0 &&
           event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           bytes_eq_str(bytes_of(event->data.scalar.value, event->data.scalar.length), "<<");
}

static bool has_unsupported_tag(const yaml_event_t *event)
{
    return (event->type == YAML_SCALAR_EVENT && event->data.scalar.tag != NULL &&
            !is_tagged_merge_key(event)) ||
           (event->type == YAML_SEQUENCE_START_EVENT && event->data.sequence_start.tag != NULL) ||
           (event->type == YAML_MAPPING_START_EVENT && event->data.mapping_start.tag != NULL);
}

static enum err handle_yaml_event(struct yaml_tree_builder *builder, const yaml_event_t *event)
{
    if (has_unsupported_tag(event)) {
        return report_error_at(builder, &event->start_mark,
                               "YAML tags are not supported: quote a string that begins with !");
    }
    switch ((int)event->type) {
    case YAML_DOCUMENT_START_EVENT:
        return builder->ended ? report_error_at(builder, &event->start_mark,
                                                "only one YAML document is allowed")
                              : ERR_OK;
    case YAML_DOCUMENT_END_EVENT:
        builder->ended = true;
        return ERR_OK;
    case YAML_SCALAR_EVENT:
        return add_scalar(builder, event);
    case YAML_SEQUENCE_START_EVENT:
        return begin_list_or_mapping(builder, event, DOC_LIST, event->data.sequence_start.anchor);
    case YAML_MAPPING_START_EVENT:
        return begin_list_or_mapping(builder, event, DOC_MAP, event->data.mapping_start.anchor);
    case YAML_SEQUENCE_END_EVENT:
    case YAML_MAPPING_END_EVENT:
        return end_list_or_mapping(builder);
    case YAML_ALIAS_EVENT:
        return add_alias(builder, event);
    default:
        return ERR_OK;
    }
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* The text from here on (line and column from 0, in letters). */
static struct bytes text_from_position(struct bytes text, size_t line, size_t column)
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
static bool find_indent_tab(struct bytes line, size_t *ret_column)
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
static enum err report_parser_error(struct yaml_tree_builder *builder, struct bytes text)
{
    yaml_mark_t mark = builder->parser.problem_mark;
    const char *problem = builder->parser.problem != NULL ? builder->parser.problem : "";
    const bool is_scanning = builder->parser.error == YAML_SCANNER_ERROR;
    const bool is_in_token = is_scanning && builder->parser.context != NULL;
    const yaml_mark_t *begin = is_in_token ? &builder->parser.context_mark : &mark;
    struct bytes at = text_from_position(text, begin->line, begin->column);
    uint8_t sign = at.len > 0 ? at.data[0] : 0;
    char why[WHY_MAX];
    for (size_t back = 0; back < 2 && back <= mark.line; back++) {
        yaml_mark_t cause = {.line = mark.line - back};
        struct bytes line = text_from_position(text, cause.line, 0);
        line.len = bytes_find(line, '\n');
        if (find_indent_tab(line, &cause.column)) {
            return report_error_at(builder, &cause, "unexpected tab: indent with spaces only");
        }
        if (find_no_break_space(line) < line.len) {
            return report_error_at(builder, &cause, NO_BREAK_MESSAGE);
        }
    }
    if (sign == ':' && begin->column > IMPLICIT_KEY_MAX) {
        return report_error_at(
            builder, begin,
            "unexpected \":\": if the key has more than 1024 characters with its "
            "quotes, write \"? \" before it");
    }
    if (is_scanning && !is_in_token && sign == ':') {
        return report_error_at(
            builder, &mark,
            "unexpected key and value: check the indentation, and quote a string that "
            "contains \": \"");
    }
    if (sign != 0 && strchr("%@`*&!|>", sign) != NULL) {
        (void)snprintf(why, sizeof(why), "a string that begins with %c must be quoted", sign);
        return report_error_at(builder, begin, why);
    }
    return report_error_at(builder, &mark, problem[0] != '\0' ? problem : "invalid YAML");
}

static enum err build_tree_from_yaml_events(struct yaml_tree_builder *builder, struct bytes text)
{
    enum err err = ERR_OK;
    bool more = true;
    while (err == ERR_OK && more) {
        yaml_event_t event;
        if (yaml_parser_parse(&builder->parser, &event) == 0) {
            return report_parser_error(builder, text);
        }
        err = handle_yaml_event(builder, &event);
        more = event.type != YAML_STREAM_END_EVENT;
        yaml_event_delete(&event);
    }
    return err;
}

static enum err parse_utf8_yaml_text(struct yaml_tree_builder *builder, struct bytes text)
{
    if (yaml_parser_initialize(&builder->parser) == 0) {
        return err_note_set(builder->note, ERR_FULL, "not enough memory to parse the document");
    }
    yaml_parser_set_encoding(&builder->parser, YAML_UTF8_ENCODING);
    yaml_parser_set_input_string(&builder->parser, text.data, text.len);
    enum err err = build_tree_from_yaml_events(builder, text);
    yaml_parser_delete(&builder->parser);
    map_done(&builder->anchors);
    return err;
}

static enum err parse_file(struct bytes file, struct arena *arena, struct doc **ret_root,
                           struct err_note *note)
{
    struct yaml_tree_builder builder = {.arena = arena, .note = note};
    struct bytes text = {NULL, 0};
    struct buf scratch;
    buf_init(&scratch, file.len * 2 + 1); /* three bytes for two at most */
    enum err err = doc_utf8(file, &scratch, &text, note);
    if (err == ERR_OK && text.len > 0) { /* the library wants an address */
        err = parse_utf8_yaml_text(&builder, text);
        err = err == ERR_TOO_LARGE ? doc_refuse_size(arena, note) : err;
    }
    buf_done(&scratch);
    if (err == ERR_OK && builder.root != NULL) {
        builder.root->is_expanded = builder.is_expanded;
        *ret_root = builder.root;
    }
    return err;
}

enum err doc_parse(struct bytes file, struct arena *arena, const struct doc **ret_root,
                   struct err_note *note)
{
    struct doc *root = NULL;
    TRY(parse_file(file, arena, &root, note));
    *ret_root = root;
    return ERR_OK;
}

enum err doc_parse_settings(struct bytes file, struct arena *arena, const struct doc **ret_root,
                            struct err_note *note)
{
    struct doc *root = NULL;
    TRY(parse_file(file, arena, &root, note));
    *ret_root = root;
    if (root == NULL || root->kind != DOC_MAP) {
        return ERR_OK;
    }
    for (struct doc **at = &root->first; *at != NULL;) {
        if (bytes_has_prefix((*at)->name->text, BYTES_LITERAL("x-"))) {
            *at = (*at)->next;
            root->count--;
            root->is_expanded = true;
        } else {
            at = &(*at)->next;
        }
    }
    return ERR_OK;
}
