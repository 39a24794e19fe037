/* Evaluates alias checks. An alias takes the worst status among the checks of an instance and its
 * node, or of a node alone, as shown by this node's catalog.
 *
 * All aliases are evaluated together, shortly after a change; the delay grows with the number of
 * aliases. An alias ignores its own status.
 *
 * An alias shows names and outputs only if the token that registered it may currently read them. As
 * in Consul, an alias without AliasNode follows the status of its target whatever the token, and an
 * alias of a node that the token may not read has no checks to follow. The controller thread loads
 * the tokens only while there are aliases that have a token. */
#include "catalog/catalog.h"
#include "clk/clk_now.h"
#include "health/health_priv.h"
#include "node/node_ext.h"
#include "token_cache/token_cache.h"

#include <stdio.h>

#define EVALUATION_DELAY CLK_MS(20)
#define DELAY_PER_ALIAS  (CLK_MS(1) / 4)

struct alias_evaluation {
    const struct registry_check *alias;
    bool checks_acl;                 /* true if ACLs must be checked for this alias */
    const struct access_holder *who; /* the alias's token; NULL if that token no longer exists */
    bool may_read_node;
    bool hides_service; /* the token may not read the aliased service */
    bool any;
    enum registry_status status;
    char output[REGISTRY_OUTPUT_MAX + 1];
};

static bool alias_may_read(const struct alias_evaluation *evaluation, enum access_resource resource,
                           struct bytes name)
{
    return !evaluation->checks_acl ||
           (evaluation->who != NULL && access_may(evaluation->who, resource, ACCESS_READ, name));
}

static void keep_worst_status(struct alias_evaluation *evaluation, struct bytes name,
                              enum registry_status status, struct bytes output)
{
    evaluation->any = true;
    if (status > evaluation->status) {
        evaluation->status = status;
        (void)snprintf(evaluation->output, sizeof(evaluation->output),
                       "Aliased check \"%.*s\" failing: %.*s", BYTES_PRINT(name),
                       BYTES_PRINT(output));
    }
}

/* Includes one check in the alias's status. The output of another alias is not copied, only its
 * name, because outputs would grow forever in a cycle of aliases. */
static enum err merge_aliased_check(void *context, const struct registry_check *check)
{
    struct alias_evaluation *evaluation = context;
    bool is_itself =
        check->node == evaluation->alias->node && bytes_eq(check->id, evaluation->alias->id);
    if (!is_itself && check->instance_id.len > 0 && evaluation->hides_service) {
        keep_worst_status(evaluation, BYTES_LITERAL("hidden"), check->status,
                          BYTES_LITERAL("the token of the alias may not read the service"));
    } else if (!is_itself && (check->instance_id.len > 0 || evaluation->may_read_node)) {
        keep_worst_status(evaluation, check->name, check->status,
                          check->type == REGISTRY_CHECK_ALIAS ? BYTES_LITERAL("an alias")
                                                              : check->output);
    }
    return ERR_OK;
}

static enum err merge_aliased_node_check(void *context, const struct registry_check *check)
{
    return check->instance_id.len == 0 ? merge_aliased_check(context, check) : ERR_OK;
}

static enum err compute_alias_status(struct table_txn *txn, struct alias_evaluation *evaluation)
{
    const struct registry_check_def *def = &evaluation->alias->def;
    struct registry_instance instance;
    struct member member = {.name = def->alias_node};
    enum err err = def->alias_node.len > 0 ? external_node_any_find(txn, def->alias_node, &member)
                                           : catalog_member(txn, evaluation->alias->node, &member);
    evaluation->may_read_node = alias_may_read(evaluation, ACCESS_NODE, member.name);
    if (def->alias_service.len == 0 && evaluation->who != NULL &&
        !alias_may_read(evaluation, ACCESS_NODE, def->alias_node)) {
        return ERR_OK;
    }
    if (err == ERR_OK && def->alias_node.len > 0 && !evaluation->may_read_node) {
        err = ERR_NOT_FOUND;
    }
    if (err == ERR_OK && def->alias_service.len > 0) {
        err = registry_instance_on(txn, member.node, def->alias_service, &instance);
        evaluation->hides_service =
            err == ERR_OK && !alias_may_read(evaluation, ACCESS_SERVICE, instance.service);
        if (evaluation->hides_service && def->alias_node.len > 0) {
            err = ERR_NOT_FOUND;
        }
    }
    if (err == ERR_NOT_FOUND) {
        evaluation->status = REGISTRY_CRITICAL;
        (void)snprintf(evaluation->output, sizeof(evaluation->output),
                       def->alias_service.len > 0 ? "Service %.*s could not be found on node %.*s%s"
                                                  : "Node %.*s%.*s could not be found%s",
                       BYTES_PRINT(def->alias_service),
                       BYTES_PRINT(def->alias_node.len > 0 ? def->alias_node : member.name),
                       evaluation->checks_acl && def->alias_node.len > 0
                           ? " with the token that registered this check"
                           : "");
        return ERR_OK;
    }
    TRY(err);
    if (def->alias_node.len > 0 && !registry_is_outside(member.node)) {
        keep_worst_status(evaluation, BYTES_LITERAL("Serf Health Status"),
                          member.state == MEMBER_ALIVE ? REGISTRY_PASSING : REGISTRY_CRITICAL,
                          BYTES_LITERAL("Agent not live or unreachable"));
    }
    return def->alias_service.len > 0
               ? registry_instance_checks(txn, &instance, merge_aliased_check, evaluation)
               : registry_node_checks(txn, member.node, merge_aliased_node_check, evaluation);
}

/* Looks up the permissions of the alias's token. Returns false if the tokens are not loaded yet. */
static bool load_alias_permissions(struct health *health, struct alias_evaluation *evaluation)
{
    struct bytes token = evaluation->alias->def.alias_token;
    struct access_id id = {{0}};
    if (token.len == 0) {
        return true;
    }
    health->aliases_need_tokens = true;
    const struct access_table *table =
        node_callers(health->edge) == NULL ? NULL : token_cache_acl_table(health->edge);
    memcpy(id.bytes, token.data, token.len < sizeof(id.bytes) ? token.len : sizeof(id.bytes));
    evaluation->checks_acl = table != NULL && access_is_on(table);
    evaluation->who =
        evaluation->checks_acl ? access_token_by_id(table, &id, clk_cluster_ms()) : NULL;
    if (table == NULL) {
        health_alias_look(health);
    }
    return table != NULL;
}

static enum err evaluate_aliases(void *context, struct table_txn *txn)
{
    struct health *health = context;
    LIST_FOREACH_ENTRY (struct owned, owned, &health->aliases, as_alias) {
        struct registry_check alias;
        struct alias_evaluation evaluation = {.alias = &alias, .status = REGISTRY_PASSING};
        if (registry_check_get(txn, owned->node, bytes_of_str(owned->id), &alias) != ERR_OK ||
            alias.type != REGISTRY_CHECK_ALIAS || !load_alias_permissions(health, &evaluation) ||
            compute_alias_status(txn, &evaluation) != ERR_OK) {
            continue; /* The alias is about to be removed, or will be evaluated again. */
        }
        struct bytes output = bytes_of_str(evaluation.status != REGISTRY_PASSING ? evaluation.output
                                           : evaluation.any ? "All checks passing."
                                                            : "No checks found.");
        if (alias.status != evaluation.status || !bytes_eq(alias.output, output) ||
            owned->status != evaluation.status) {
            (void)health_verdict(owned, evaluation.status, output, NULL, NULL);
        }
        /* The AP store did not accept the result, so retry. */
        if (owned->status != evaluation.status) {
            health_alias_look(health);
        }
    }
    return ERR_OK;
}

static enum err clear_token_change_if_applied(void *context, struct table_txn *txn)
{
    struct health *health = context;
    uint64_t applied = 0;
    enum err err = table_applied(txn, &applied);
    health->token_change_index =
        applied >= health->token_change_index ? 0 : health->token_change_index;
    return err;
}

static void on_alias_timer(struct loop_timer *timer)
{
    struct health *health = CONTAINER_OF(timer, struct health, alias_timer);
    /* A token change may become visible late, and the token table is compiled only after that, so
     * evaluate the aliases once more afterwards. */
    bool again = health->token_change_index > 0;
    enum err err =
        again ? node_peek(health->edge, 0, clear_token_change_if_applied, health) : ERR_OK;
    if (err == ERR_OK) {
        err = node_peek(health->edge, CATALOG_GROUP, evaluate_aliases, health);
    }
    if (health->aliases_need_tokens && node_callers(health->edge) == NULL) {
        token_cache_open(health->edge);
    }
    if (err != ERR_OK || again) {
        health_alias_look(health);
    }
}

void health_alias_look(struct health *health)
{
    if (health->alias_count > 0 && !loop_timer_is_set(&health->alias_timer)) {
        clk_ns pause = EVALUATION_DELAY + DELAY_PER_ALIAS * health->alias_count;
        loop_timer_after(health->loop, &health->alias_timer, pause, on_alias_timer);
    }
}

static void schedule_alias_reevaluation(struct node_watch *watch, const struct apply_change *change)
{
    struct health *health = CONTAINER_OF(watch, struct alias_watch, watch)->health;
    health->token_change_index =
        change->table == TABLE_ACCESS ? change->index : health->token_change_index;
    health_alias_look(health);
}

void health_alias_add(struct owned *owned)
{
    static const enum table_id tables[] = {TABLE_INSTANCES, TABLE_MEMBERS, TABLE_ACCESS};
    struct health *health = owned->health;
    for (size_t i = 0; health->alias_count == 0 && i < COUNT_OF(tables); i++) {
        struct alias_watch *own = &health->alias_watches[i];
        raft_group_id group = tables[i] == TABLE_ACCESS ? 0 : CATALOG_GROUP;
        *own =
            (struct alias_watch){{.changed = schedule_alias_reevaluation, .group = group}, health};
        /* No client adds watches on this thread, so the limit is not reached. */
        CHECK_OK(node_watch_add(health->edge, &own->watch, tables[i], bytes_of(NULL, 0), true));
    }
    list_push_back(&health->aliases, &owned->as_alias);
    health->alias_count++;
    health_alias_look(health);
}

void health_alias_remove(struct owned *owned)
{
    struct health *health = owned->health;
    list_remove(&owned->as_alias);
    if (--health->alias_count == 0) {
        node_watch_remove(health->edge, &health->alias_watches[0].watch);
        node_watch_remove(health->edge, &health->alias_watches[1].watch);
        node_watch_remove(health->edge, &health->alias_watches[2].watch);
        token_cache_close(health->edge);
        health->aliases_need_tokens = false;
        loop_timer_cancel(health->loop, &health->alias_timer);
    }
}
