/* Parses the rules of an access policy (access_rules.h).
 *
 * One grammar reads both HCL and JSON. Each value has a path of names, which are either the labels
 * of a block (key "a" { policy = ...}) or the keys of nested objects ({"key": {"a": {"policy":
 * ...}}}). A list of one or more objects is accepted in place of an object.
 *
 *   body  = { name { name } [ "=" | ":" ] value [ "," ] }
 *   value = text | "{" body "}" | "[" { value [ "," ] } "]" */
#include "access/access_rules.h"

#include "check/check.h"
#include "hcl/hcl.h"

enum {
    PATH_MAX_NAMES = 4,
    DEPTH_MAX = 8
};

#define NOTHING BYTES_LITERAL("")

static const struct {
    const char *name;
    bool has_names;
    bool has_no_case;
} resources[ACCESS_RESOURCES] = {
    [ACCESS_ACL] = {"acl", false, false},
    [ACCESS_FLEET] = {"fleet", false, false},
    [ACCESS_GATEWAY] = {"gateway", false, false},
    [ACCESS_KEYRING] = {"keyring", false, false},
    [ACCESS_LOGS] = {"logs", false, false},
    [ACCESS_LOGS_INTAKE] = {"logs_intake", false, false},
    [ACCESS_MESH] = {"mesh", false, false},
    [ACCESS_OPERATOR] = {"operator", false, false},
    [ACCESS_PEERING] = {"peering", false, false},
    [ACCESS_AGENT] = {"agent", true, true},
    [ACCESS_EVENT] = {"event", true, false},
    [ACCESS_KEY] = {"key", true, false},
    [ACCESS_NODE] = {"node", true, true},
    [ACCESS_QUERY] = {"query", true, false},
    [ACCESS_SERVICE] = {"service", true, true},
    [ACCESS_SESSION] = {"session", true, true},
    [ACCESS_SUBJECT] = {"subject", true, false},
    [ACCESS_ZNODE] = {"znode", true, false},
    [ACCESS_HOST_USER] = {"host_user", true, false},
    [ACCESS_PROJECT] = {"project", true, false},
};

static const char *const levels[] = {
    [ACCESS_NONE] = "none",   [ACCESS_READ] = "read", [ACCESS_LIST] = "list",
    [ACCESS_WRITE] = "write", [ACCESS_DENY] = "deny",
};

const char *access_resource_name(enum access_resource resource)
{
    CHECK(resource < ACCESS_RESOURCES);
    return resources[resource].name;
}

const char *access_level_name(enum access_level level)
{
    CHECK(level <= ACCESS_DENY);
    return levels[level];
}

bool access_resource_has_names(enum access_resource resource)
{
    return resources[resource].has_names;
}

bool access_resource_ignores_case(enum access_resource resource)
{
    return resources[resource].has_no_case;
}

/* ---- parser state and lexical tokens --------------------------------------------------------- */

/* An open object or list, with the number of names that the path had when it was opened. */
struct nesting_level {
    bool is_list;
    uint8_t names;
};

struct rules_parser {
    struct hcl_lexer hcl;
    struct err_note *note;
    enum err unknown; /* ERR_UNSUPPORTED once a resource unknown to this version was seen */
    struct bytes path[PATH_MAX_NAMES];
    size_t names;
    bool has_level; /* the open block has set its `policy` */
    struct nesting_level open[DEPTH_MAX];
    size_t depth;
    access_rule_fn *visit;
    void *context;
};

static enum err syntax_error(struct rules_parser *p, const char *why, struct bytes what)
{
    return err_note_set(p->note, ERR_BAD_INPUT, "line %u: %s%s%.*s%s", p->hcl.place.line, why,
                        what.len > 0 ? " \"" : "", BYTES_PRINT(what), what.len > 0 ? "\"" : "");
}

/* Advances to the next lexical token. */
static enum err next_token(struct rules_parser *p)
{
    enum err err = hcl_next_token(&p->hcl);
    if (err == ERR_BAD_INPUT) {
        return syntax_error(p, p->hcl.error, p->hcl.token_text);
    }
    return err;
}

/* ---- turning paths and values into rules ----------------------------------------------------- */

/* Looks up a resource by its name in a rule, such as "key" or "key_prefix". Returns false if the
 * resource is unknown. */
static bool find_resource(struct bytes word, enum access_resource *ret_resource, bool *ret_prefix)
{
    for (unsigned i = 0; i < ACCESS_RESOURCES; i++) {
        struct bytes name = bytes_of_str(resources[i].name);
        if (!bytes_has_prefix(word, name)) {
            continue;
        }
        struct bytes end = bytes_from(word, name.len);
        if (end.len == 0 || (resources[i].has_names && bytes_eq_str(end, "_prefix"))) {
            *ret_resource = (enum access_resource)i;
            *ret_prefix = end.len > 0;
            return true;
        }
    }
    return false;
}

static enum err parse_access_level(struct rules_parser *p, enum access_resource resource,
                                   struct bytes word, enum access_level *ret_level)
{
    for (unsigned i = ACCESS_READ; i <= ACCESS_DENY; i++) {
        bool fits = i != ACCESS_LIST || resource == ACCESS_KEY;
        if (fits && bytes_eq_nocase(word, bytes_of_str(levels[i]))) {
            *ret_level = (enum access_level)i;
            return ERR_OK;
        }
    }
    return syntax_error(p, "policy must be read, write or deny (or list, for keys), not", word);
}

/* Records that a rule names an unknown resource, and lets parsing continue: the other rules still
 * apply, and a newer version may know the resource. Workload identities belong to Consul's service
 * mesh, so their rules are ignored without an error. */
static enum err note_unknown_resource(struct rules_parser *p)
{
    bool is_ignored =
        bytes_eq_str(p->path[0], "identity") || bytes_eq_str(p->path[0], "identity_prefix");
    if (p->unknown == ERR_OK && !is_ignored) {
        p->unknown = ERR_UNSUPPORTED;
        (void)syntax_error(p, "unknown resource", p->path[0]);
    }
    return ERR_OK;
}

/* Handles the string value `word` at the current path, and passes the resulting rule to the
 * visitor. */
static enum err emit_rule(struct rules_parser *p, struct bytes word)
{
    struct access_rule rule = {.resource = ACCESS_ACL};
    if (!find_resource(p->path[0], &rule.resource, &rule.is_prefix)) {
        return note_unknown_resource(p);
    }
    if (!resources[rule.resource].has_names) {
        /* A resource without names may also be written as a block: operator { policy = "read" } */
        if (p->names > 2 || (p->names == 2 && !bytes_eq_str(p->path[1], "policy"))) {
            return syntax_error(p, "this resource does not take a name:", p->path[0]);
        }
    } else if (p->names != 3) {
        return syntax_error(p,
                            p->names < 3
                                ? "this resource requires a name and a block with a policy:"
                                : "too many nested blocks in",
                            p->path[0]);
    } else if (bytes_eq_str(p->path[2], "intentions")) {
        return ERR_OK;
    } else if (!bytes_eq_str(p->path[2], "policy")) {
        return syntax_error(p, "expected policy in this block, found", p->path[2]);
    }
    rule.name = p->names == 3 ? p->path[1] : NOTHING;
    p->has_level = true;
    TRY(parse_access_level(p, rule.resource, word, &rule.level));
    return p->visit(p->context, &rule);
}

/* ---- the grammar ----------------------------------------------------------------------------- */

static enum err open_bracket(struct rules_parser *p, bool is_list)
{
    if (p->depth == DEPTH_MAX) {
        return syntax_error(p, "brackets are nested too deeply", NOTHING);
    }
    p->open[p->depth++] = (struct nesting_level){is_list, (uint8_t)p->names};
    p->has_level = p->has_level && p->names != 2;
    return next_token(p);
}

/* Resets the path to that of the enclosing object or list, after a value has ended. */
static void restore_path_of_enclosing_block(struct rules_parser *p)
{
    const struct nesting_level *level = p->depth == 0 ? NULL : &p->open[p->depth - 1];
    p->names = level == NULL ? 0 : level->names;
}

static enum err close_bracket(struct rules_parser *p)
{
    CHECK(p->depth > 0);
    enum access_resource resource = ACCESS_ACL;
    bool is_prefix = false;
    const struct nesting_level *level = &p->open[--p->depth];
    bool is_block = !level->is_list && level->names == 2;
    if (is_block && !p->has_level) {
        if (find_resource(p->path[0], &resource, &is_prefix)) {
            return syntax_error(p, "this block has no policy:", p->path[1]);
        }
        TRY(note_unknown_resource(p));
    }
    restore_path_of_enclosing_block(p);
    return next_token(p);
}

static enum err parse_value(struct rules_parser *p)
{
    struct bytes word = p->hcl.token_text;
    if (p->hcl.token == HCL_OPEN || p->hcl.token == HCL_LIST) {
        return open_bracket(p, p->hcl.token == HCL_LIST);
    }
    if (!hcl_is_word_or_string(&p->hcl)) {
        return syntax_error(p, "expected a value after", p->path[p->names - 1]);
    }
    enum err err = emit_rule(p, word);
    restore_path_of_enclosing_block(p);
    TRY(err);
    return next_token(p);
}

/* Appends names to the path until the first token of the value is reached. */
static enum err parse_path_names(struct rules_parser *p)
{
    while (hcl_is_word_or_string(&p->hcl)) {
        if (p->names == PATH_MAX_NAMES) {
            return syntax_error(p, "too many nested blocks in", p->path[0]);
        }
        p->path[p->names++] = p->hcl.token_text;
        TRY(next_token(p));
    }
    if (p->hcl.token == HCL_EQUALS) {
        return next_token(p);
    }
    return ERR_OK;
}

static enum err parse_next_item(struct rules_parser *p)
{
    bool in_list = p->depth > 0 && p->open[p->depth - 1].is_list;
    if (p->hcl.token == HCL_COMMA) {
        return next_token(p);
    }
    if (p->depth > 0 && p->hcl.token == (in_list ? HCL_LIST_END : HCL_CLOSE)) {
        return close_bracket(p);
    }
    if (in_list) {
        return parse_value(p);
    }
    if (!hcl_is_word_or_string(&p->hcl)) {
        return syntax_error(p, "expected a name", p->hcl.token_text);
    }
    TRY(parse_path_names(p));
    return parse_value(p);
}

enum err access_rules_parse(struct bytes text, struct arena *arena, access_rule_fn *visit,
                            void *context, struct err_note *note)
{
    struct rules_parser p = {
        .hcl = hcl_lexer_of(text, arena), .note = note, .visit = visit, .context = context};
    enum err err = next_token(&p);
    bool is_json = err == ERR_OK && p.hcl.token == HCL_OPEN;
    if (is_json) {
        err = open_bracket(&p, false);
    }
    while (err == ERR_OK && !(p.hcl.token == HCL_END && p.depth == 0)) {
        if (is_json && p.depth == 0) {
            return syntax_error(&p, "unexpected text after the closing brace", NOTHING);
        }
        err = parse_next_item(&p);
    }
    TRY(err);
    return p.unknown;
}
