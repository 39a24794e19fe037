/* Fuzz target of the rules of access: whatever a policy's text is, it is refused with a sentence,
 * or the compiled form decides as a look at one rule after the other does. */
#include "access/access_table.h"
#include "app_machine/app_machine.h"
#include "check/check.h"
#include "machine/machine.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    RULES_MAX = 64,
    GROUP = 1
};

struct rules {
    struct access_rule list[RULES_MAX];
    size_t count;
};

static enum err collect_rule(void *context, const struct access_rule *rule)
{
    struct rules *rules = context;
    if (rules->count == RULES_MAX) {
        return ERR_FULL;
    }
    rules->list[rules->count++] = *rule;
    return ERR_OK;
}

static bool rule_matches(const struct access_rule *rule, enum access_resource resource,
                         struct bytes name)
{
    if (rule->resource != resource || name.len < rule->name.len ||
        (!rule->is_prefix && name.len != rule->name.len)) {
        return false;
    }
    struct bytes begin = bytes_of(name.data, rule->name.len);
    return access_resource_ignores_case(resource) ? bytes_eq_nocase(begin, rule->name)
                                                  : bytes_eq(begin, rule->name);
}

static bool has_precedence(const struct access_rule *a, const struct access_rule *b)
{
    if (a->is_prefix != b->is_prefix) {
        return b->is_prefix;
    }
    return a->name.len != b->name.len ? a->name.len > b->name.len : a->level > b->level;
}

static bool may_by_linear_scan(const struct rules *rules, enum access_resource resource,
                               enum access_level need, struct bytes name)
{
    const struct access_rule *best = NULL;
    for (size_t i = 0; i < rules->count; i++) {
        const struct access_rule *rule = &rules->list[i];
        if (rule_matches(rule, resource, name) && (best == NULL || has_precedence(rule, best))) {
            best = rule;
        }
    }
    return best != NULL && best->level != ACCESS_DENY && best->level >= need;
}

static void compare_with_linear_scan(const struct rules *rules, const struct access_table *table)
{
    const struct access_holder *who = access_anonymous_token(table);
    for (size_t i = 0; i < rules->count; i++) {
        struct bytes name = rules->list[i].name;
        for (size_t len = name.len; len + 2 > name.len && len <= name.len; len--) {
            for (unsigned need = ACCESS_READ; need <= ACCESS_WRITE; need++) {
                struct bytes part = bytes_of(name.data, len);
                enum access_resource resource = rules->list[i].resource;
                CHECK(access_may(who, resource, (enum access_level)need, part) ==
                      may_by_linear_scan(rules, resource, (enum access_level)need, part));
            }
        }
    }
}

static void apply_command(struct table_txn *txn, struct machine *machine, uint16_t kind,
                          struct buf *body)
{
    static const uint32_t node = 1;
    uint64_t applied = 0;
    struct machine_result result;
    struct buf command;
    CHECK(table_applied(txn, &applied) == ERR_OK);
    buf_init(&command, MACHINE_COMMAND_MAX);
    const struct machine_command envelope = {
        .kind = kind, .proposer = {node, 1, applied + 1}, .body = buf_bytes(body)};
    CHECK(machine_command_encode(&APP_MACHINE, &envelope, &command) == ERR_OK);
    const struct machine_entry entry = {applied + 1, 1, buf_bytes(&command)};
    CHECK(machine_apply(machine, txn, &entry, NULL, &result) == ERR_OK);
    CHECK(result.result.err == ERR_OK);
    buf_done(&command);
    buf_clear(body);
}

/* The text as the policy of whoever shows no token. */
static void check_anonymous_policy(const struct rules *rules, struct bytes text)
{
    struct table_mem *mem = table_mem_new();
    struct access_table *table = NULL;
    struct table_txn txn;
    struct machine machine = {0};
    struct buf body;
    struct buf grants;
    const struct access_object first = {.kind = ACCESS_TOKEN, .id = {{1}}, .secret = {1}};
    const struct access_object policy = {
        .kind = ACCESS_POLICY, .id = {{2}}, .name = BYTES_LITERAL("p"), .rules = text};
    const struct access_grant grant = {ACCESS_GRANT_POLICY_BY_NAME, policy.name};
    struct access_object anonymous = {.kind = ACCESS_TOKEN, .id = ACCESS_ANONYMOUS};
    buf_init(&body, MACHINE_COMMAND_MAX);
    buf_init(&grants, 64);
    machine_init(&machine, &APP_MACHINE);
    table_txn_init(&txn, table_mem_backend(), mem, GROUP, false);
    CHECK(access_begin_encode(&first, false, 0, &body) == ERR_OK);
    apply_command(&txn, &machine, ACCESS_CMD_BEGIN, &body);
    CHECK(access_put_encode(ACCESS_CREATE, &policy, &body) == ERR_OK);
    apply_command(&txn, &machine, ACCESS_CMD_PUT, &body);
    CHECK(access_grant_add(&grants, &grant) == ERR_OK);
    anonymous.grants = buf_bytes(&grants);
    CHECK(access_put_encode(ACCESS_UPDATE, &anonymous, &body) == ERR_OK);
    apply_command(&txn, &machine, ACCESS_CMD_PUT, &body);
    CHECK(access_table_build(&txn, "dc1", &table) == ERR_OK);
    compare_with_linear_scan(rules, table);
    access_table_free(table);
    machine_done(&machine);
    buf_done(&grants);
    buf_done(&body);
    table_mem_free(mem);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rules rules = {.count = 0};
    struct err_note note = {{0}};
    struct arena arena;
    struct bytes text = bytes_of(data, size);
    if (size > ACCESS_RULES_MAX) {
        return 0;
    }
    arena_init(&arena, 4096, 4 * ACCESS_RULES_MAX);
    enum err err = access_rules_parse(text, &arena, collect_rule, &rules, &note);
    CHECK(err == ERR_OK || err == ERR_FULL || note.text[0] != '\0');
    if (err == ERR_OK) {
        check_anonymous_policy(&rules, text);
    }
    arena_done(&arena);
    return 0;
}
