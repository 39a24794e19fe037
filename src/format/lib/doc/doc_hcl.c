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

struct hcl_tree {
    struct hcl hcl;
    struct arena *arena;
    struct err_note *note;

    struct hcl_level {
        struct doc *doc;
        struct doc *last;
        /* the mapping comes from a block label and has no braces of its own, so it closes together
         * with its content */
        bool labelled;
    } open[DOC_DEPTH_MAX];

    uint32_t depth;
    bool in_braces; /* the root is enclosed in braces, as in JSON */
};

static enum err tree_refuse(struct hcl_tree *tree, const struct doc *at, const char *why,
                            struct bytes what)
{
    const struct doc here = {.line = tree->hcl.place.line, .column = tree->hcl.place.column};
    size_t len = 0;
    while (len < what.len && what.data[len] >= ' ' && what.data[len] != 0x7f &&
           (len < SHOWN_MAX || text_is_continuation(what.data[len]))) {
        len++;
    }
    (void)err_note_set(tree->note, ERR_BAD_INPUT, "%s%s%.*s%s", why, len > 0 ? " \"" : "", (int)len,
                       len > 0 ? (const char *)what.data : "", len > 0 ? "\"" : "");
    return doc_refuse(at != NULL ? at : &here, tree->note);
}

static enum err tree_next(struct hcl_tree *tree)
{
    enum err err = hcl_next(&tree->hcl);
    return err == ERR_BAD_INPUT ? tree_refuse(tree, NULL, tree->hcl.why, tree->hcl.word) : err;
}

/* Allocates a tree node for the current token. Returns NULL if the arena is full. */
static struct doc *tree_node(struct hcl_tree *tree, enum doc_kind kind)
{
    struct doc *node = arena_alloc(tree->arena, sizeof(*node));
    struct bytes text = kind == DOC_TEXT ? tree->hcl.word : BYTES_LITERAL("");
    uint8_t *copy = arena_dup(tree->arena, text);
    if (node == NULL || copy == NULL) {
        return NULL;
    }
    *node = (struct doc){.kind = (uint8_t)kind,
                         .line = tree->hcl.place.line,
                         .column = tree->hcl.place.column,
                         .text = bytes_of(copy, text.len)};
    return node;
}

/* Appends a node to the innermost open list or mapping. If the new node is a list or mapping, it
 * becomes the innermost open one. */
static enum err tree_add(struct hcl_tree *tree, const struct doc *name, enum doc_kind kind)
{
    struct doc *node = tree_node(tree, kind);
    if (node == NULL) {
        return ERR_FULL;
    }
    if (kind != DOC_TEXT && tree->depth == DOC_DEPTH_MAX) {
        return tree_refuse(tree, NULL, DOC_TOO_DEEP, BYTES_LITERAL(""));
    }
    if (tree->hcl.sign == HCL_WORD && bytes_eq_str(node->text, "null")) {
        node->null = node->text;
        node->text.len = 0;
    }
    node->name = name;
    if (tree->depth > 0) {
        struct hcl_level *level = &tree->open[tree->depth - 1];
        *(level->last != NULL ? &level->last->next : &level->doc->first) = node;
        level->last = node;
        level->doc->count++;
    }
    if (kind != DOC_TEXT) {
        tree->open[tree->depth++] = (struct hcl_level){.doc = node};
    }
    return ERR_OK;
}

/* Advances past the end of a value and its optional comma. Between list items, the comma is
 * required. */
static enum err tree_end_value(struct hcl_tree *tree)
{
    enum err err = tree_next(tree);
    while (tree->depth > 0 && tree->open[tree->depth - 1].labelled) {
        tree->depth--;
    }
    if (err != ERR_OK || tree->depth == 0) {
        return err;
    }
    if (tree->hcl.sign == HCL_COMMA) {
        return tree_next(tree);
    }
    bool in_list = tree->open[tree->depth - 1].doc->kind == DOC_LIST;
    return in_list && tree->hcl.sign != HCL_LIST_END && tree->hcl.sign != HCL_END
               ? tree_refuse(tree, NULL, "expected a comma or ] before", tree->hcl.word)
               : ERR_OK;
}

static enum err tree_value(struct hcl_tree *tree, const struct doc *name)
{
    enum hcl_sign sign = tree->hcl.sign;
    if (sign == HCL_OPEN || sign == HCL_LIST) {
        TRY(tree_add(tree, name, sign == HCL_OPEN ? DOC_MAP : DOC_LIST));
        return tree_next(tree);
    }
    /* A bare word on a later line than the key is the next key, not this key's value. */
    bool apart = name != NULL && sign == HCL_WORD && tree->hcl.place.line > name->line;
    if (name != NULL && (!hcl_is_text(&tree->hcl) || (apart && !tree->in_braces))) {
        return tree_refuse(tree, name, "expected a value after", name->text);
    }
    if (!hcl_is_text(&tree->hcl)) {
        return tree_refuse(tree, NULL, "expected a value, found", tree->hcl.word);
    }
    TRY(tree_add(tree, name, DOC_TEXT));
    return tree_end_value(tree);
}

static enum err tree_member(struct hcl_tree *tree)
{
    if (!hcl_is_text(&tree->hcl)) {
        return tree_refuse(tree, NULL, "expected a key, found", tree->hcl.word);
    }
    for (size_t i = 0; i < tree->hcl.word.len; i++) {
        /* Keys are quoted in error messages, so they must be printable. */
        if (tree->hcl.word.data[i] < ' ') {
            return tree_refuse(tree, NULL, "the key contains a control character",
                               BYTES_LITERAL(""));
        }
    }
    const struct doc *first = tree_node(tree, DOC_TEXT);
    const struct doc *name = first;
    if (name == NULL) {
        return ERR_FULL;
    }
    TRY(tree_next(tree));
    if (tree->hcl.sign == HCL_IS) {
        TRY(tree_next(tree));
        return tree_value(tree, name);
    }
    while (hcl_is_text(&tree->hcl)) {
        TRY(tree_add(tree, name, DOC_MAP));
        tree->open[tree->depth - 1].labelled = true;
        name = tree_node(tree, DOC_TEXT);
        if (name == NULL) {
            return ERR_FULL;
        }
        TRY(tree_next(tree));
    }
    if (tree->hcl.sign != HCL_OPEN) {
        return tree_refuse(tree, first,
                           tree->in_braces ? "expected a colon after" : "expected = or { after",
                           first->text);
    }
    return tree_value(tree, name);
}

static enum err tree_step(struct hcl_tree *tree)
{
    const struct doc *open = tree->open[tree->depth - 1].doc;
    bool bare = tree->depth == 1 && !tree->in_braces;
    enum hcl_sign end = bare ? HCL_END : open->kind == DOC_LIST ? HCL_LIST_END : HCL_CLOSE;
    if (tree->hcl.sign == end) {
        tree->depth--;
        return tree_end_value(tree);
    }
    if (tree->hcl.sign == HCL_END) {
        return tree_refuse(tree, open, "this bracket is never closed", BYTES_LITERAL(""));
    }
    return open->kind == DOC_LIST ? tree_value(tree, NULL) : tree_member(tree);
}

static enum err tree_read(struct hcl_tree *tree)
{
    TRY(tree_next(tree));
    tree->in_braces = tree->hcl.sign == HCL_OPEN;
    TRY(tree_add(tree, NULL, DOC_MAP));
    if (tree->in_braces) {
        TRY(tree_next(tree));
    }
    while (tree->depth > 0) {
        TRY(tree_step(tree));
    }
    if (tree->hcl.sign != HCL_END) {
        return tree_refuse(tree, NULL,
                           "unexpected text after the closing bracket:", tree->hcl.word);
    }
    return ERR_OK;
}

enum err doc_parse_hcl(struct bytes file, struct arena *arena, const struct doc **ret_root,
                       struct err_note *note)
{
    struct hcl_tree tree = {.arena = arena, .note = note};
    struct bytes text = {NULL, 0};
    struct buf scratch;
    buf_init(&scratch, file.len * 2 + 1);
    enum err err = doc_utf8(file, &scratch, &text, note);
    if (err == ERR_OK) {
        /* Reject files whose lines end in CR only: a line comment would extend over the rest of the
         * file. */
        bool is_one_line = bytes_find(text, '\n') == text.len;
        tree.hcl = hcl_of(text, arena);
        err = is_one_line && bytes_find(text, '\r') < text.len
                  ? tree_refuse(&tree, NULL,
                                "CR line endings are not supported: save the file with LF",
                                BYTES_LITERAL(""))
                  : tree_read(&tree);
    }
    buf_done(&scratch);
    if (err == ERR_OK) {
        *ret_root = tree.open[0].doc;
    }
    return err == ERR_FULL ? doc_refuse_size(arena, note) : err;
}
