/* Builds a document tree from the tokens of an HCL or JSON file. The grammar is:
 *
 *   body  = { name ( "=" value | { label } "{" body "}" ) [ "," ] }
 *   value = text | "{" body "}" | "[" { value "," } [ value ] "]" */
#include "doc/doc_priv.h"
#include "hcl/hcl.h"
#include "text/text.h"

enum {
    SHOWN_MAX = 40 /* maximum bytes of a token quoted in an error message */
};

struct hcl_parser {
    struct hcl_lexer hcl;
    struct arena *arena;
    struct err_note *note;

    struct open_container {
        struct doc *doc;
        struct doc *last;
        /* the mapping comes from a block label and has no braces of its own, so it closes together
         * with its content */
        bool labelled;
    } open[DOC_DEPTH_MAX];

    uint32_t depth;
    bool in_braces; /* the root is enclosed in braces, as in JSON */
};

static enum err report_syntax_error(struct hcl_parser *parser, const struct doc *at,
                                    const char *why, struct bytes what)
{
    const struct doc here = {.line = parser->hcl.place.line, .column = parser->hcl.place.column};
    size_t len = 0;
    while (len < what.len && what.data[len] >= ' ' && what.data[len] != 0x7f &&
           (len < SHOWN_MAX || text_is_utf8_continuation(what.data[len]))) {
        len++;
    }
    (void)err_note_set(parser->note, ERR_BAD_INPUT, "%s%s%.*s%s", why, len > 0 ? " \"" : "",
                       (int)len, len > 0 ? (const char *)what.data : "", len > 0 ? "\"" : "");
    return doc_refuse(at != NULL ? at : &here, parser->note);
}

static enum err next_token(struct hcl_parser *parser)
{
    enum err err = hcl_next_token(&parser->hcl);
    return err == ERR_BAD_INPUT
               ? report_syntax_error(parser, NULL, parser->hcl.error, parser->hcl.token_text)
               : err;
}

/* Allocates a tree node for the current token. Returns NULL if the arena is full. */
static struct doc *new_token_node(struct hcl_parser *parser, enum doc_node_kind kind)
{
    struct doc *node = arena_alloc(parser->arena, sizeof(*node));
    struct bytes text = kind == DOC_TEXT ? parser->hcl.token_text : BYTES_LITERAL("");
    uint8_t *copy = arena_dup(parser->arena, text);
    if (node == NULL || copy == NULL) {
        return NULL;
    }
    *node = (struct doc){.kind = (uint8_t)kind,
                         .line = parser->hcl.place.line,
                         .column = parser->hcl.place.column,
                         .text = bytes_of(copy, text.len)};
    return node;
}

/* Appends a node to the innermost open list or mapping. If the new node is a list or mapping, it
 * becomes the innermost open one. */
static enum err append_node(struct hcl_parser *parser, const struct doc *name,
                            enum doc_node_kind kind)
{
    struct doc *node = new_token_node(parser, kind);
    if (node == NULL) {
        return ERR_FULL;
    }
    if (kind != DOC_TEXT && parser->depth == DOC_DEPTH_MAX) {
        return report_syntax_error(parser, NULL, DOC_TOO_DEEP, BYTES_LITERAL(""));
    }
    if (parser->hcl.token == HCL_WORD && bytes_eq_str(node->text, "null")) {
        node->null = node->text;
        node->text.len = 0;
    }
    node->name = name;
    if (parser->depth > 0) {
        struct open_container *level = &parser->open[parser->depth - 1];
        *(level->last != NULL ? &level->last->next : &level->doc->first) = node;
        level->last = node;
        level->doc->count++;
    }
    if (kind != DOC_TEXT) {
        parser->open[parser->depth++] = (struct open_container){.doc = node};
    }
    return ERR_OK;
}

/* Advances past the end of a value and its optional comma. Between list items, the comma is
 * required. */
static enum err advance_past_value_and_comma(struct hcl_parser *parser)
{
    enum err err = next_token(parser);
    while (parser->depth > 0 && parser->open[parser->depth - 1].labelled) {
        parser->depth--;
    }
    if (err != ERR_OK || parser->depth == 0) {
        return err;
    }
    if (parser->hcl.token == HCL_COMMA) {
        return next_token(parser);
    }
    bool in_list = parser->open[parser->depth - 1].doc->kind == DOC_LIST;
    return in_list && parser->hcl.token != HCL_LIST_END && parser->hcl.token != HCL_END
               ? report_syntax_error(parser, NULL, "expected a comma or ] before",
                                     parser->hcl.token_text)
               : ERR_OK;
}

static enum err parse_value(struct hcl_parser *parser, const struct doc *name)
{
    enum hcl_token_kind sign = parser->hcl.token;
    if (sign == HCL_OPEN || sign == HCL_LIST) {
        TRY(append_node(parser, name, sign == HCL_OPEN ? DOC_MAP : DOC_LIST));
        return next_token(parser);
    }
    /* A bare word on a later line than the key is the next key, not this key's value. */
    bool apart = name != NULL && sign == HCL_WORD && parser->hcl.place.line > name->line;
    if (name != NULL && (!hcl_is_word_or_string(&parser->hcl) || (apart && !parser->in_braces))) {
        return report_syntax_error(parser, name, "expected a value after", name->text);
    }
    if (!hcl_is_word_or_string(&parser->hcl)) {
        return report_syntax_error(parser, NULL, "expected a value, found", parser->hcl.token_text);
    }
    TRY(append_node(parser, name, DOC_TEXT));
    return advance_past_value_and_comma(parser);
}

static enum err parse_member(struct hcl_parser *parser)
{
    if (!hcl_is_word_or_string(&parser->hcl)) {
        return report_syntax_error(parser, NULL, "expected a key, found", parser->hcl.token_text);
    }
    for (size_t i = 0; i < parser->hcl.token_text.len; i++) {
        /* Keys are quoted in error messages, so they must be printable. */
        if (parser->hcl.token_text.data[i] < ' ') {
            return report_syntax_error(parser, NULL, "the key contains a control character",
                                       BYTES_LITERAL(""));
        }
    }
    const struct doc *first = new_token_node(parser, DOC_TEXT);
    const struct doc *name = first;
    if (name == NULL) {
        return ERR_FULL;
    }
    TRY(next_token(parser));
    if (parser->hcl.token == HCL_EQUALS) {
        TRY(next_token(parser));
        return parse_value(parser, name);
    }
    while (hcl_is_word_or_string(&parser->hcl)) {
        TRY(append_node(parser, name, DOC_MAP));
        parser->open[parser->depth - 1].labelled = true;
        name = new_token_node(parser, DOC_TEXT);
        if (name == NULL) {
            return ERR_FULL;
        }
        TRY(next_token(parser));
    }
    if (parser->hcl.token != HCL_OPEN) {
        return report_syntax_error(
            parser, first, parser->in_braces ? "expected a colon after" : "expected = or { after",
            first->text);
    }
    return parse_value(parser, name);
}

static enum err parse_next_element(struct hcl_parser *parser)
{
    const struct doc *open = parser->open[parser->depth - 1].doc;
    bool bare = parser->depth == 1 && !parser->in_braces;
    enum hcl_token_kind end = bare ? HCL_END : open->kind == DOC_LIST ? HCL_LIST_END : HCL_CLOSE;
    if (parser->hcl.token == end) {
        parser->depth--;
        return advance_past_value_and_comma(parser);
    }
    if (parser->hcl.token == HCL_END) {
        return report_syntax_error(parser, open, "this bracket is never closed", BYTES_LITERAL(""));
    }
    return open->kind == DOC_LIST ? parse_value(parser, NULL) : parse_member(parser);
}

static enum err parse_document(struct hcl_parser *parser)
{
    TRY(next_token(parser));
    parser->in_braces = parser->hcl.token == HCL_OPEN;
    TRY(append_node(parser, NULL, DOC_MAP));
    if (parser->in_braces) {
        TRY(next_token(parser));
    }
    while (parser->depth > 0) {
        TRY(parse_next_element(parser));
    }
    if (parser->hcl.token != HCL_END) {
        return report_syntax_error(
            parser, NULL, "unexpected text after the closing bracket:", parser->hcl.token_text);
    }
    return ERR_OK;
}

enum err doc_parse_hcl(struct bytes file, struct arena *arena, const struct doc **ret_root,
                       struct err_note *note)
{
    struct hcl_parser parser = {.arena = arena, .note = note};
    struct bytes text = {NULL, 0};
    struct buf scratch;
    buf_init(&scratch, file.len * 2 + 1);
    enum err err = doc_utf8(file, &scratch, &text, note);
    if (err == ERR_OK) {
        /* Reject files whose lines end in CR only: a line comment would extend over the rest of the
         * file. */
        bool is_one_line = bytes_find(text, '\n') == text.len;
        parser.hcl = hcl_lexer_of(text, arena);
        err = is_one_line && bytes_find(text, '\r') < text.len
                  ? report_syntax_error(&parser, NULL,
                                        "CR line endings are not supported: save the file with LF",
                                        BYTES_LITERAL(""))
                  : parse_document(&parser);
    }
    buf_done(&scratch);
    if (err == ERR_OK) {
        *ret_root = parser.open[0].doc;
    }
    return err == ERR_FULL ? doc_refuse_size(arena, note) : err;
}
