/* Tests of core/access: what rules say, who may do what, and the commands that change it. */
#include "access/access_table.h"

#include "level/level.h"
#include "mem/mem.h"
#include "world.h"

#include <stdio.h>

enum {
    SECRET = 7 /* first byte of the hash of the first token's secret */
};

static struct access_id id_of(uint8_t n)
{
    return (struct access_id){{n}};
}

static struct access_object token_of(uint8_t n)
{
    struct access_object token = {.kind = ACCESS_TOKEN, .id = id_of(n)};
    token.secret[0] = n;
    return token;
}

static enum err bootstrap_acls(struct world *w, uint8_t n, uint64_t proof)
{
    struct access_object token = token_of(n);
    assert_int_equal(access_begin_encode(&token, false, proof, &w->body), ERR_OK);
    return world_run(w, ACCESS_CMD_BEGIN);
}

static enum err put_object(struct world *w, enum access_put_mode mode,
                           const struct access_object *object)
{
    assert_int_equal(access_put_encode(mode, object, &w->body), ERR_OK);
    return world_run(w, ACCESS_CMD_PUT);
}

static enum err put_policy(struct world *w, uint8_t n, const char *name, const char *rules)
{
    const struct access_object policy = {.kind = ACCESS_POLICY,
                                         .id = id_of(n),
                                         .name = bytes_of_str(name),
                                         .rules = bytes_of_str(rules)};
    return put_object(w, ACCESS_CREATE, &policy);
}

/* Creates the token or role with these grants. */
static enum err put_with_grants(struct world *w, const struct access_object *object,
                                const struct access_grant *grants, size_t count)
{
    struct buf list;
    struct access_object copy = *object;
    buf_init(&list, ACCESS_RULES_MAX);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(access_grant_add(&list, &grants[i]), ERR_OK);
    }
    copy.grants = buf_bytes(&list);
    enum err err = put_object(w, ACCESS_CREATE, &copy);
    buf_done(&list);
    return err;
}

static struct access_table *build_table(struct world *w)
{
    struct access_table *table = NULL;
    assert_int_equal(access_table_build(&w->txn, "dc1", &table), ERR_OK);
    return table;
}

static const struct access_holder *find_holder(const struct access_table *table, uint8_t n)
{
    const uint8_t secret[ACCESS_HASH_BYTES] = {n};
    return access_by_secret(table, secret, 1000);
}

/* ---- rules ----------------------------------------------------------------------------------- */

struct rules_text {
    char text[1024];
};

static enum err append_rule_text(void *context, const struct access_rule *rule)
{
    struct rules_text *parsed = context;
    size_t used = strlen(parsed->text);
    (void)snprintf(parsed->text + used, sizeof(parsed->text) - used, "%s%s %.*s:%s\n",
                   access_resource_name(rule->resource), rule->is_prefix ? "_prefix" : "",
                   BYTES_PRINT(rule->name), access_level_name(rule->level));
    return ERR_OK;
}

/* What is read, or why it is not, as one text. */
static void read_rules(const char *text, struct rules_text *parsed)
{
    struct err_note note = {{0}};
    struct arena arena;
    arena_init(&arena, 4096, 65536);
    *parsed = (struct rules_text){{0}};
    enum err err = access_rules_parse(bytes_of_str(text), &arena, append_rule_text, parsed, &note);
    size_t used = strlen(parsed->text);
    if (err != ERR_OK) {
        (void)snprintf(parsed->text + used, sizeof(parsed->text) - used, "%s: %s\n", err_name(err),
                       note.text);
    }
    arena_done(&arena);
}

static void rules_are_read_as_hcl_and_as_json(void **state)
{
    static const struct {
        const char *text;
        const char *expected;
    } rows[] = {
        {"", ""},
        {"# nothing\n", ""},
        {"operator = \"read\" acl=\"write\"", "operator :read\nacl :write\n"},
        {"key_prefix \"\" { policy = \"list\" }\nkey \"a/b\" {\n  policy = \"deny\"\n}",
         "key_prefix :list\nkey a/b:deny\n"},
        {"service \"web\" { policy = \"write\" intentions = \"read\" } // more\n/* x */",
         "service web:write\n"},
        {"{\"key\": {\"a\": {\"policy\": \"read\"}}, \"operator\": \"write\"}",
         "key a:read\noperator :write\n"},
        {"{\"key_prefix\": [{\"a\": [{\"policy\": \"read\"}]}, {\"b\": {\"policy\": \"deny\"}}]}",
         "key_prefix a:read\nkey_prefix b:deny\n"},
        {"\"znode_prefix\" \"/a\" { \"policy\" = \"READ\" }", "znode_prefix /a:read\n"},
        {"key \"a\\\"\\u00e9\" { policy = \"read\" }", "key a\"\xc3\xa9:read\n"},
        {"operator { policy = \"read\" }", "operator :read\n"},
        {"identity_prefix \"\" { policy = \"read\" intentions = \"read\" }\n"
         "identity \"web\" { policy = \"deny\" }\nmesh = \"read\"",
         "mesh :read\n"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rules_text parsed;
        read_rules(rows[i].text, &parsed);
        assert_string_equal(parsed.text, rows[i].expected);
    }
}

static void rule_errors_name_their_line(void **state)
{
    static const struct {
        const char *text;
        const char *expected;
    } rows[] = {
        {"key \"a\" { policy = \"write\" }\nkeys \"b\" { policy = \"read\" }\noperator = \"read\"",
         "key a:write\noperator :read\nunsupported: line 2: unknown resource \"keys\"\n"},
        {"\n\noperator = \"all\"", "bad_input: line 3: policy must be read, write or deny (or "
                                   "list, for keys), not \"all\"\n"},
        {"service \"a\" { policy = \"list\" }", "bad_input: line 1: policy must be read, write or "
                                                "deny (or list, for keys), not \"list\"\n"},
        {"key = \"read\"",
         "bad_input: line 1: this resource requires a name and a block with a policy: \"key\"\n"},
        {"key \"a\" { }", "bad_input: line 1: this block has no policy: \"a\"\n"},
        {"keys \"a\" { }", "unsupported: line 1: unknown resource \"keys\"\n"},
        {"key \"a\" { policy = \"read\"", "key a:read\nbad_input: line 1: expected a name\n"},
        {"key \"a { policy", "bad_input: line 1: unterminated string\n"},
        {"operator \"x\" { policy = \"read\" }",
         "bad_input: line 1: this resource does not take a name: \"operator\"\n"},
        {"{\"operator\": \"read\"} x",
         "operator :read\nbad_input: line 1: unexpected text after the closing brace\n"},
        {"acl = ", "bad_input: line 1: expected a value after \"acl\"\n"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rules_text parsed;
        read_rules(rows[i].text, &parsed);
        assert_string_equal(parsed.text, rows[i].expected);
    }
}

/* ---- decisions ------------------------------------------------------------------------------- */

static void the_exact_rule_counts_else_the_longest_prefix_and_deny_before_write(void **state)
{
    struct world *w = *state;

    static const struct {
        enum access_resource resource;
        enum access_level need;
        const char *name;
        bool may;
    } rows[] = {
        {ACCESS_KEY, ACCESS_READ, "other", false},
        {ACCESS_KEY, ACCESS_READ, "shop/a", true},
        {ACCESS_KEY, ACCESS_WRITE, "shop/a", true},
        {ACCESS_KEY, ACCESS_READ, "shop/secret", false},
        {ACCESS_KEY, ACCESS_READ, "shop/secret/more", true},
        {ACCESS_KEY, ACCESS_WRITE, "shop/public/x", false}, /* read-only by the other policy */
        {ACCESS_KEY, ACCESS_READ, "shop/public/x", true},
        {ACCESS_KEY, ACCESS_READ, "shop/both", false}, /* write in one, deny in the other */
        {ACCESS_SERVICE, ACCESS_WRITE, "Web", true},
        {ACCESS_SERVICE, ACCESS_WRITE, "web2", false},
        {ACCESS_OPERATOR, ACCESS_READ, "", true},
        {ACCESS_OPERATOR, ACCESS_WRITE, "", false},
        {ACCESS_ACL, ACCESS_READ, "", false},
    };

    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_policy(w, 20, "one",
                                "key_prefix \"shop/\" {policy=\"write\"} key \"shop/secret\" "
                                "{policy=\"deny\"} key \"shop/both\" {policy=\"write\"} service "
                                "\"web\" {policy=\"write\"}"),
                     ERR_OK);
    assert_int_equal(put_policy(w, 21, "two",
                                "operator=\"read\" key_prefix \"shop/public\" {policy=\"read\"} "
                                "key \"shop/both\" {policy=\"deny\"}"),
                     ERR_OK);
    const struct access_grant grants[] = {{ACCESS_GRANT_POLICY_BY_NAME, BYTES_LITERAL("one")},
                                          {ACCESS_GRANT_POLICY_BY_NAME, BYTES_LITERAL("TWO")}};
    const struct access_object token = token_of(9);
    assert_int_equal(put_with_grants(w, &token, grants, 2), ERR_OK);
    struct access_table *table = build_table(w);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(access_may(find_holder(table, 9), rows[i].resource, rows[i].need,
                                    bytes_of_str(rows[i].name)),
                         rows[i].may);
        assert_true(access_may(find_holder(table, SECRET), rows[i].resource, rows[i].need,
                               bytes_of_str(rows[i].name)));
        assert_false(access_may(access_anonymous_token(table), rows[i].resource, rows[i].need,
                                bytes_of_str(rows[i].name)));
    }
    assert_null(find_holder(table, 8));
    access_table_free(table);
}

static void prefix_access_requires_every_rule_under_it(void **state)
{
    struct world *w = *state;
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_policy(w, 20, "one",
                                "key_prefix \"a/\" {policy=\"write\"} key \"a/b/c\" "
                                "{policy=\"read\"} key_prefix \"a/w\" {policy=\"write\"}"),
                     ERR_OK);
    const struct access_grant grant = {ACCESS_GRANT_POLICY_BY_NAME, BYTES_LITERAL("one")};
    const struct access_object token = token_of(9);
    assert_int_equal(put_with_grants(w, &token, &grant, 1), ERR_OK);
    struct access_table *table = build_table(w);
    const struct access_holder *who = find_holder(table, 9);
    assert_true(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_WRITE, BYTES_LITERAL("a/x")));
    assert_true(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_WRITE, BYTES_LITERAL("a/w")));
    assert_true(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_READ, BYTES_LITERAL("a/")));
    assert_false(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_WRITE, BYTES_LITERAL("a/")));
    assert_false(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_WRITE, BYTES_LITERAL("a/b/c")));
    assert_false(access_allows_whole_prefix(who, ACCESS_KEY, ACCESS_READ, BYTES_LITERAL("")));
    access_table_free(table);
}

static void roles_and_identities_give_what_they_stand_for(void **state)
{
    struct world *w = *state;
    const struct access_object role = {
        .kind = ACCESS_ROLE, .id = id_of(30), .name = BYTES_LITERAL("ops")};
    const struct access_grant of_role = {ACCESS_GRANT_POLICY_BY_NAME, BYTES_LITERAL("one")};
    const struct access_grant of_token[] = {{ACCESS_GRANT_ROLE_BY_NAME, BYTES_LITERAL("ops")},
                                            {ACCESS_GRANT_SERVICE, BYTES_LITERAL("web")},
                                            {ACCESS_GRANT_NODE, BYTES_LITERAL("m1")}};
    const struct access_object token = token_of(9);
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_with_grants(w, &token, of_token, 1), ERR_NOT_FOUND);
    assert_string_equal(w->result.result.reason, "No such ACL role: \"ops\"");
    assert_int_equal(put_policy(w, 20, "one", "gateway=\"write\""), ERR_OK);
    assert_int_equal(put_with_grants(w, &role, &of_role, 1), ERR_OK);
    assert_int_equal(put_with_grants(w, &token, of_token, 3), ERR_OK);
    struct access_table *table = build_table(w);
    const struct access_holder *who = find_holder(table, 9);
    const struct bytes none = {NULL, 0};
    assert_true(access_may(who, ACCESS_GATEWAY, ACCESS_WRITE, none));
    assert_true(access_may(who, ACCESS_SERVICE, ACCESS_WRITE, BYTES_LITERAL("web")));
    assert_true(access_may(who, ACCESS_SERVICE, ACCESS_READ, BYTES_LITERAL("db")));
    assert_false(access_may(who, ACCESS_SERVICE, ACCESS_WRITE, BYTES_LITERAL("db")));
    assert_true(access_may(who, ACCESS_NODE, ACCESS_WRITE, BYTES_LITERAL("m1")));
    access_table_free(table);
    const struct access_id gone = id_of(20);
    assert_int_equal(access_remove_encode(ACCESS_POLICY, &gone, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_REMOVE), ERR_OK);
    table = build_table(w);
    assert_false(access_may(find_holder(table, 9), ACCESS_GATEWAY, ACCESS_READ, none));
    access_table_free(table);
}

/* Else each login would compile the identities of a role for all who have it. */
static void holders_of_a_role_share_what_it_gives(void **state)
{
    struct world *w = *state;
    const struct access_object inner = {
        .kind = ACCESS_ROLE, .id = id_of(1), .name = BYTES_LITERAL("inner")};
    const struct access_object role = {
        .kind = ACCESS_ROLE, .id = id_of(2), .name = BYTES_LITERAL("ops")};
    const struct access_grant of_inner = {ACCESS_GRANT_SERVICE, BYTES_LITERAL("db")};
    const struct access_grant of_role[] = {{ACCESS_GRANT_SERVICE, BYTES_LITERAL("web")},
                                           {ACCESS_GRANT_ROLE_BY_NAME, inner.name}};
    const struct access_grant of_token = {ACCESS_GRANT_ROLE_BY_NAME, role.name};
    const struct access_object tokens[] = {token_of(8), token_of(9)};
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_with_grants(w, &inner, &of_inner, 1), ERR_OK);
    assert_int_equal(put_with_grants(w, &role, of_role, 2), ERR_OK);
    assert_int_equal(put_with_grants(w, &tokens[0], &of_token, 1), ERR_OK);
    assert_int_equal(put_with_grants(w, &tokens[1], &of_token, 1), ERR_OK);
    struct access_table *table = build_table(w);
    assert_int_equal(find_holder(table, 8)->policy_count, 1); /* a role in a role gives nothing */
    assert_ptr_equal(find_holder(table, 8)->policies[0], find_holder(table, 9)->policies[0]);
    access_table_free(table);
}

/* Else a token that is removed would go on working. These take more than 256 MiB. */
static void tokens_within_the_limits_make_a_table(void **state)
{
    struct world *w = *state;
    struct access_grant grants[ACCESS_RELEASED_GRANTS_MAX];
    uint8_t names[ACCESS_RELEASED_GRANTS_MAX][128];
    for (size_t i = 0; i < ACCESS_RELEASED_GRANTS_MAX; i++) {
        memset(names[i], 'a', sizeof(names[i]));
        names[i][0] = (uint8_t)('a' + i / 8);
        names[i][1] = (uint8_t)('a' + i % 8);
        grants[i] = (struct access_grant){ACCESS_GRANT_SERVICE, bytes_of(names[i], 128)};
    }
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    for (uint32_t n = 1; n <= ACCESS_LOGINS_UP_TO; n++) {
        struct access_object token = {.kind = ACCESS_TOKEN};
        put_u32_be(token.id.bytes + 4, n);
        put_u32_be(token.secret + 4, n);
        assert_int_equal(put_with_grants(w, &token, grants, ACCESS_RELEASED_GRANTS_MAX), ERR_OK);
    }
    access_table_free(build_table(w));
}

static void an_expired_token_is_not_found(void **state)
{
    struct world *w = *state;
    struct access_object token = token_of(9);
    const uint8_t *secret = token.secret;
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    token.expires_ms = 5000;
    assert_int_equal(put_object(w, ACCESS_CREATE, &token), ERR_OK);
    struct access_table *table = build_table(w);
    assert_non_null(access_by_secret(table, secret, 4999));
    assert_null(access_by_secret(table, secret, 5000));
    assert_null(access_token_by_id(table, &token.id, 5000));
    access_table_free(table);
}

static void acls_are_disabled_before_bootstrap(void **state)
{
    struct access_table *table = build_table(*state);
    assert_false(access_is_on(table));
    access_table_free(table);
}

/* ---- commands -------------------------------------------------------------------------------- */

static void a_second_bootstrap_requires_a_newer_proof(void **state)
{
    struct world *w = *state;
    struct access_object first;
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(access_decode_object_from_reply(w->result.reply, &first), ERR_OK);
    assert_int_equal(first.id.bytes[0], SECRET);
    assert_int_equal(first.create_index, w->index);
    assert_int_equal(bootstrap_acls(w, 8, 0), ERR_DENIED);
    assert_int_equal(bootstrap_acls(w, 8, 100), ERR_OK);
    assert_int_equal(bootstrap_acls(w, 9, 100), ERR_DENIED);
    assert_int_equal(bootstrap_acls(w, 8, 101), ERR_EXISTS);
    struct access_table *table = build_table(w);
    assert_true(
        access_may(find_holder(table, 8), ACCESS_ACL, ACCESS_WRITE, (struct bytes){NULL, 0}));
    access_table_free(table);
}

static void a_rejected_bootstrap_leaves_acls_disabled(void **state)
{
    struct world *w = *state;
    struct access_object firsts[] = {token_of(SECRET), token_of(SECRET)};
    firsts[0].name = BYTES_LITERAL("method");
    firsts[1].id = ACCESS_ANONYMOUS;
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(access_begin_encode(&firsts[i], false, 0, &w->body), ERR_OK);
        assert_int_equal(world_run(w, ACCESS_CMD_BEGIN), ERR_BAD_INPUT);
    }
    acls_are_disabled_before_bootstrap(state);
}

static void only_the_first_of_two_updates_with_the_same_index_succeeds(void **state)
{
    struct world *w = *state;
    struct access_object token = token_of(9);
    struct access_object stored;
    struct err_note note = {{0}};
    assert_int_equal(put_object(w, ACCESS_UPDATE_CAS, &token), ERR_NOT_FOUND);
    assert_int_equal(put_object(w, ACCESS_CREATE, &token), ERR_OK);
    token.modify_index = w->index;
    token.secret[0] = 0;
    token.description = BYTES_LITERAL("first");
    assert_int_equal(put_object(w, ACCESS_UPDATE_CAS, &token), ERR_OK);
    token.description = BYTES_LITERAL("second");
    assert_int_equal(put_object(w, ACCESS_UPDATE_CAS, &token), ERR_CONFLICT);
    assert_int_equal(access_get(&w->txn, ACCESS_TOKEN, &token.id, &stored), ERR_OK);
    assert_true(bytes_eq_str(stored.description, "first"));
    assert_int_equal(stored.secret[0], 9);

    /* A released node cannot apply the command. */
    assert_int_equal(access_put_encode(ACCESS_UPDATE_CAS, &token, &w->body), ERR_OK);
    assert_int_equal(access_fit_command_to_feature_level(&w->body, LEVEL_FOURTH, &note),
                     ERR_UNSUPPORTED);
}

static void an_update_keeps_secret_and_times(void **state)
{
    struct world *w = *state;
    struct access_object token = token_of(9);
    struct access_object stored;
    token.expires_ms = 5000;
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_object(w, ACCESS_UPDATE, &token), ERR_NOT_FOUND);
    assert_int_equal(put_object(w, ACCESS_CREATE, &token), ERR_OK);
    uint64_t created = w->index;
    assert_int_equal(put_object(w, ACCESS_CREATE, &token), ERR_EXISTS);
    struct access_object other = token_of(9);
    other.id = id_of(10);
    assert_int_equal(put_object(w, ACCESS_CREATE, &other), ERR_EXISTS); /* the same secret */
    const struct access_object changed = {
        .kind = ACCESS_TOKEN, .id = id_of(9), .description = BYTES_LITERAL("new")};
    assert_int_equal(put_object(w, ACCESS_UPDATE, &changed), ERR_OK);
    assert_int_equal(access_get(&w->txn, ACCESS_TOKEN, &token.id, &stored), ERR_OK);
    assert_int_equal(stored.create_index, created);
    assert_int_equal(stored.modify_index, w->index);
    assert_int_equal(stored.expires_ms, 5000);
    assert_int_equal(stored.secret[0], 9);
    assert_true(bytes_eq_str(stored.description, "new"));
}

static void built_in_objects_are_protected(void **state)
{
    struct world *w = *state;
    const struct access_object all = {.kind = ACCESS_POLICY,
                                      .id = ACCESS_MANAGEMENT,
                                      .name = BYTES_LITERAL(ACCESS_MANAGEMENT_NAME)};
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_object(w, ACCESS_UPDATE, &all), ERR_DENIED);
    assert_int_equal(access_remove_encode(ACCESS_POLICY, &ACCESS_MANAGEMENT, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_REMOVE), ERR_DENIED);
    assert_int_equal(access_remove_encode(ACCESS_TOKEN, &ACCESS_ANONYMOUS, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_REMOVE), ERR_DENIED);
    assert_int_equal(put_policy(w, 20, "Global-Management", ""), ERR_EXISTS);
}

static void a_removed_tokens_secret_can_be_reused(void **state)
{
    struct world *w = *state;
    struct access_object token = token_of(9);
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(put_object(w, ACCESS_CREATE, &token), ERR_OK);
        assert_int_equal(access_remove_encode(ACCESS_TOKEN, &token.id, &w->body), ERR_OK);
        assert_int_equal(world_run(w, ACCESS_CMD_REMOVE), ERR_OK);
    }
    struct access_state now;
    assert_int_equal(access_state_get(&w->txn, &now), ERR_OK);
    assert_int_equal(now.tokens, 2); /* the first one and the anonymous one */
}

static enum err log_in(struct world *w, uint32_t n, uint64_t method_index)
{
    struct access_object token = {.kind = ACCESS_TOKEN, .name = BYTES_LITERAL("pods")};
    put_u32_be(token.id.bytes + 4, n);
    put_u32_be(token.secret + 4, n);
    assert_int_equal(access_login_encode(&token, method_index, &w->body), ERR_OK);
    return world_run(w, ACCESS_CMD_LOGIN);
}

static void logins_are_limited_and_removed_with_their_method(void **state)
{
    struct world *w = *state;
    struct access_object method = {
        .kind = ACCESS_METHOD, .id = id_of(1), .name = BYTES_LITERAL("pods")};
    struct access_object rule = {.kind = ACCESS_BINDING, .id = id_of(2), .name = method.name};
    const struct access_object by_hand = token_of(9);
    struct access_state now;
    uint64_t index = 0;
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    assert_int_equal(put_object(w, ACCESS_CREATE, &rule), ERR_NOT_FOUND);
    assert_int_equal(put_object(w, ACCESS_CREATE, &method), ERR_OK);
    assert_int_equal(apply_area_index(&w->txn, APPLY_AREA_ACCESS, &index), ERR_OK);
    assert_int_equal(put_object(w, ACCESS_CREATE, &rule), ERR_OK);
    assert_int_equal(log_in(w, 1, index - 1), ERR_CONFLICT);
    for (uint32_t n = 2; n < ACCESS_LOGINS_UP_TO; n++) {
        assert_int_equal(log_in(w, n, index), ERR_OK);
    }
    assert_int_equal(log_in(w, 1, index), ERR_FULL);
    assert_int_equal(put_object(w, ACCESS_CREATE, &by_hand), ERR_OK);
    assert_int_equal(access_remove_encode(ACCESS_METHOD, &method.id, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_REMOVE), ERR_OK);
    assert_int_equal(access_state_get(&w->txn, &now), ERR_OK);
    assert_int_equal(now.tokens, 3);
    assert_int_equal(access_get(&w->txn, ACCESS_BINDING, &rule.id, &rule), ERR_NOT_FOUND);
    assert_int_equal(put_object(w, ACCESS_CREATE, &method), ERR_OK);
    assert_int_equal(apply_area_index(&w->txn, APPLY_AREA_ACCESS, &index), ERR_OK);
    assert_int_equal(log_in(w, 2, index), ERR_OK);
}

/* ---- limits ---------------------------------------------------------------------------------- */

/* Creates the object number `n` of this kind, as a cluster at the feature level does. */
static enum err create_numbered(struct world *w, enum access_object_kind kind, uint32_t n,
                                uint32_t level)
{
    char name[16];
    struct err_note note = {{0}};
    (void)snprintf(name, sizeof(name), "n%u", kind == ACCESS_BINDING ? 0 : n);
    struct access_object object = {.kind = kind,
                                   .name = bytes_of_str(kind == ACCESS_TOKEN ? "" : name)};
    put_u32_be(object.id.bytes + 4, n + 1);
    assert_int_equal(access_put_encode(ACCESS_CREATE, &object, &w->body), ERR_OK);
    assert_int_equal(access_fit_command_to_feature_level(&w->body, level, &note), ERR_OK);
    return world_run(w, ACCESS_CMD_PUT);
}

/* Tests the limit ACCESS_TOKENS_MAX. */
/* Tests the limit ACCESS_METHODS_MAX. */
/* Tests the limit ACCESS_BINDINGS_MAX. */
static void tokens_methods_and_binding_rules_fit_up_to_their_limits(void **state)
{
    struct world *w = *state;
    static const uint32_t limits[][2] = {{ACCESS_TOKEN, ACCESS_TOKENS_MAX},
                                         {ACCESS_METHOD, ACCESS_METHODS_MAX},
                                         {ACCESS_BINDING, ACCESS_BINDINGS_MAX}};
    for (size_t i = 0; i < COUNT_OF(limits); i++) {
        for (uint32_t n = 0; n <= limits[i][1]; n++) {
            assert_int_equal(create_numbered(w, limits[i][0], n, LEVEL_NEWEST),
                             n < limits[i][1] ? ERR_OK : ERR_FULL);
        }
    }
}

/* Overwrites the counts of policies and roles, which end the state row. */
static void set_named_counts(struct world *w, uint32_t count)
{
    uint8_t copy[64];
    struct bytes row;
    assert_int_equal(table_get(&w->txn, TABLE_ACCESS, BYTES_LITERAL("s"), &row), ERR_OK);
    bytes_copy(copy, row);
    put_u32(copy + row.len - 8, count);
    put_u32(copy + row.len - 4, count);
    assert_int_equal(table_put(&w->txn, TABLE_ACCESS, BYTES_LITERAL("s"), bytes_of(copy, row.len)),
                     ERR_OK);
}

/* Tests the limit ACCESS_POLICIES_MAX. */
/* Tests the limit ACCESS_ROLES_MAX. */
static void more_policies_and_roles_fit_from_the_fourth_level_on(void **state)
{
    struct world *w = *state;
    static const uint32_t limits[][3] = {{ACCESS_POLICY, LEVEL_THIRD, ACCESS_RELEASED_NAMED_MAX},
                                         {ACCESS_ROLE, LEVEL_THIRD, ACCESS_RELEASED_NAMED_MAX},
                                         {ACCESS_POLICY, LEVEL_FOURTH, ACCESS_POLICIES_MAX},
                                         {ACCESS_ROLE, LEVEL_FOURTH, ACCESS_ROLES_MAX}};
    assert_int_equal(bootstrap_acls(w, SECRET, 0), ERR_OK);
    for (uint32_t i = 0; i < COUNT_OF(limits); i++) {
        set_named_counts(w, limits[i][2] - 1);
        assert_int_equal(create_numbered(w, limits[i][0], 2 * i, limits[i][1]), ERR_OK);
        assert_int_equal(create_numbered(w, limits[i][0], 2 * i + 1, limits[i][1]), ERR_FULL);
    }
}

static void a_backup_with_many_policies_needs_the_fourth_level(void **state)
{
    struct world *w = *state;
    uint8_t key[1 + ACCESS_ID_BYTES] = {ACCESS_POLICY, 1};
    uint32_t named[2] = {0};
    struct bytes row;
    uint16_t kind = 0;
    assert_int_equal(put_policy(w, 1, "one", ""), ERR_OK);
    assert_int_equal(table_get(&w->txn, TABLE_ACCESS, bytes_of(key, sizeof(key)), &row), ERR_OK);
    for (uint32_t n = 1; n <= ACCESS_RELEASED_NAMED_MAX + 1; n++) {
        buf_clear(&w->body);
        assert_int_equal(
            access_restore_row_encode(bytes_of(key, sizeof(key)), row, named, &w->body, &kind),
            ERR_OK);
        assert_int_equal(w->body.data[0],
                         n <= ACCESS_RELEASED_NAMED_MAX ? APPLY_BODY_VERSION : LEVEL_FOURTH);
    }
}

/* A released node rejects these commands, so a new node must too. */
static void commands_of_the_first_version_keep_their_limits(void **state)
{
    struct world *w = *state;
    struct access_object policy = {
        .kind = ACCESS_POLICY, .id = id_of(1), .name = BYTES_LITERAL("p")};
    uint8_t *spaces = mem_alloc(ACCESS_RELEASED_RULES_MAX + 1);
    memset(spaces, ' ', ACCESS_RELEASED_RULES_MAX + 1);
    policy.rules = bytes_of(spaces, ACCESS_RELEASED_RULES_MAX + 1);
    assert_int_equal(access_put_encode(ACCESS_CREATE, &policy, &w->body), ERR_OK);
    w->body.data[0] = APPLY_BODY_VERSION;
    assert_int_equal(world_run(w, ACCESS_CMD_PUT), ERR_BAD_INPUT);
    assert_string_equal(w->result.result.reason, "the access command is malformed");
    mem_free(spaces);

    struct buf grants;
    struct access_object token = token_of(9);
    buf_init(&grants, ACCESS_GRANTS_BYTES_MAX);
    for (size_t i = 0; i <= ACCESS_RELEASED_GRANTS_MAX; i++) {
        assert_int_equal(
            access_grant_add(&grants, &(struct access_grant){ACCESS_GRANT_NODE, policy.name}),
            ERR_OK);
    }
    token.grants = buf_bytes(&grants);
    assert_int_equal(access_put_encode(ACCESS_CREATE, &token, &w->body), ERR_OK);
    w->body.data[0] = APPLY_BODY_VERSION;
    assert_int_equal(world_run(w, ACCESS_CMD_PUT), ERR_BAD_INPUT);
    assert_string_equal(w->result.result.reason, "at most 64 policies, roles and identities each");
    buf_done(&grants);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(rules_are_read_as_hcl_and_as_json),
        cmocka_unit_test(rule_errors_name_their_line),
        WORLD_TEST(the_exact_rule_counts_else_the_longest_prefix_and_deny_before_write),
        WORLD_TEST(prefix_access_requires_every_rule_under_it),
        WORLD_TEST(roles_and_identities_give_what_they_stand_for),
        WORLD_TEST(holders_of_a_role_share_what_it_gives),
        WORLD_TEST(tokens_within_the_limits_make_a_table),
        WORLD_TEST(an_expired_token_is_not_found),
        WORLD_TEST(acls_are_disabled_before_bootstrap),
        WORLD_TEST(a_second_bootstrap_requires_a_newer_proof),
        WORLD_TEST(a_rejected_bootstrap_leaves_acls_disabled),
        WORLD_TEST(an_update_keeps_secret_and_times),
        WORLD_TEST(only_the_first_of_two_updates_with_the_same_index_succeeds),
        WORLD_TEST(built_in_objects_are_protected),
        WORLD_TEST(a_removed_tokens_secret_can_be_reused),
        WORLD_TEST(logins_are_limited_and_removed_with_their_method),
        WORLD_TEST(tokens_methods_and_binding_rules_fit_up_to_their_limits),
        WORLD_TEST(more_policies_and_roles_fit_from_the_fourth_level_on),
        WORLD_TEST(a_backup_with_many_policies_needs_the_fourth_level),
        WORLD_TEST(commands_of_the_first_version_keep_their_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
