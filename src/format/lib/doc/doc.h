/* Parses untrusted YAML, HCL and JSON documents into a small tree in which every node has a line
 * and column. Both the YAML and the HCL parser accept JSON.
 *
 * The tree has only what configuration needs: strings, lists, and mappings with string keys. YAML
 * aliases are replaced by copies and merge keys are applied, so readers see neither and may modify
 * any node. Tags and multiple documents are rejected. All scalars are strings: the caller decides
 * whether "10" is a number, and parses it with text/text.h. Null becomes an empty string.
 *
 * Source: YAML 1.1 as libyaml reads it, and https://yaml.org/type/merge.html; HCL, version 1. */
#ifndef DOC_DOC_H
#define DOC_DOC_H

#include "bytes/bytes.h"
#include "mem/mem.h"

enum {
    /* Limit (count): The nesting depth of lists and mappings in a YAML or HCL file. */
    DOC_DEPTH_MAX = 64,
    /* Limit (bytes): The data that the aliases of one YAML file copy. Each copied value counts as
     * its key and text plus 64 bytes. */
    DOC_EXPANSION_MAX = 16 * 1024 * 1024,
    DOC_EXPANSION_PER_VALUE = 64
};

enum doc_node_kind {
    DOC_TEXT,
    DOC_LIST,
    DOC_MAP
};

struct doc {
    uint8_t kind; /* enum doc_node_kind */
    uint32_t line;
    uint32_t column;   /* line and column start at 1 */
    struct bytes text; /* value of a DOC_TEXT node */
    /* for a null (whose `text` is empty), its spelling in the file; used where any string is a
     * valid value */
    struct bytes null;
    const struct doc *name; /* key of this node, if it is a value in a mapping */
    struct doc *next;       /* next sibling in the enclosing list or mapping */
    struct doc *first;      /* first child of a DOC_LIST or DOC_MAP node */
    uint32_t count;
    bool has_anchor;
    /* in the root: the file has anchors, merge keys or extension keys, which versions before 0.4.0
     * reject */
    bool is_expanded;
};

/* Converts a file's contents to UTF-8 with text_to_utf8. Returns ERR_BAD_INPUT with a note such as
 * "line 3, column 7: ...", or ERR_TOO_LARGE. */
ERR_CHECKED enum err doc_utf8(struct bytes file, struct buf *scratch, struct bytes *ret_text,
                              struct err_note *note);
/* Parses a YAML or JSON file into a tree that is allocated entirely in the arena. Sets `*ret_root`
 * to NULL if the document is empty. Returns ERR_BAD_INPUT with a note such as "line 3, column 7:
 * ...", or ERR_TOO_LARGE if the arena is full. */
ERR_CHECKED enum err doc_parse(struct bytes file, struct arena *arena, const struct doc **ret_root,
                               struct err_note *note);
/* Like doc_parse, but removes the extension keys: the top-level keys that begin with "x-". As in
 * Docker Compose, they only serve to hold anchors. */
ERR_CHECKED enum err doc_parse_settings(struct bytes file, struct arena *arena,
                                        const struct doc **ret_root, struct err_note *note);
/* Like doc_parse, but for HCL or JSON as used in Consul's files. The root is a mapping, in which a
 * key may appear several times. `a "b" { ... }` is read as `a { b { ... } }`. */
ERR_CHECKED enum err doc_parse_hcl(struct bytes file, struct arena *arena,
                                   const struct doc **ret_root, struct err_note *note);
/* Prepends the line and column of `at` to the note, and returns ERR_BAD_INPUT. */
enum err doc_refuse(const struct doc *at, struct err_note *note);
/* Returns the value of the key `name` in a mapping, or NULL if the key is missing. Keys are
 * compared with text_same_name. */
const struct doc *doc_find(const struct doc *map, const char *name);
/* Returns the first value of a mapping whose key equals an earlier key. Returns NULL if there is
 * none, or if `map` is not a mapping. */
const struct doc *doc_find_repeated(const struct doc *map, bool ignore_case);

#endif
