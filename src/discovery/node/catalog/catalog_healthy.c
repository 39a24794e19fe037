/* Filters the catalog's instances by health, to list those that clients may be sent to. */
#include "catalog/catalog_healthy.h"

#include "text/text.h"

struct health_filter {
    struct table_txn *txn;
    const struct catalog_healthy_query *choice;
    enum registry_status status; /* worst status so far among the checks of the current instance */
};

static bool is_ignored_check(const struct health_filter *s, struct bytes check_id)
{
    struct registry_list ignored = s->choice->ignored;
    for (struct bytes id; registry_tag_next(&ignored, &id);) {
        if (bytes_eq(id, check_id)) {
            return true;
        }
    }
    return false;
}

static enum err merge_check_status(void *context, const struct registry_check *check)
{
    struct health_filter *s = context;
    if (check->status > s->status && !is_ignored_check(s, check->id)) {
        s->status = check->status;
    }
    return ERR_OK;
}

static enum err visit_instance_if_healthy(void *context, const struct registry_instance *instance,
                                          enum registry_status status)
{
    const struct health_filter *all = context;
    struct health_filter s = {.txn = all->txn, .choice = all->choice, .status = status};
    struct member member = {.node = instance->node, .state = MEMBER_UNSEEN};
    enum err err = catalog_member(s.txn, instance->node, &member);
    err = err == ERR_NOT_FOUND ? ERR_OK : err;
    if (err == ERR_OK && s.choice->ignored.count > 0) {
        s.status = REGISTRY_PASSING;
        err = registry_instance_checks(s.txn, instance, merge_check_status, &s);
    }
    struct catalog_healthy_instance healthy = {instance, &member, s.status, false};
    if (err == ERR_OK && member.state != MEMBER_ALIVE) {
        err = catalog_is_watched(s.txn, instance, &healthy.watched);
    }
    bool is_there = member.state == MEMBER_ALIVE || healthy.watched ||
                    is_ignored_check(&s, BYTES_LITERAL("serfHealth"));
    if (err != ERR_OK || !is_there ||
        s.status > (s.choice->only_passing ? REGISTRY_PASSING : REGISTRY_WARNING)) {
        return err;
    }
    return s.choice->visit(s.choice->context, &healthy);
}

struct registry_instance catalog_member_as_instance(const struct member *member)
{
    char host[MEMBER_ADDRESS_MAX + 1];
    uint16_t port = 0;
    bool has_port = text_parse_host_port(member->peer_address, host, sizeof(host), &port) == ERR_OK;
    return (struct registry_instance){.service = BYTES_LITERAL("consul"),
                                      .id = BYTES_LITERAL("consul"),
                                      .node = member->node,
                                      .port = has_port ? port : 0,
                                      .weight_passing = 1,
                                      .weight_warning = 1,
                                      .origin = REGISTRY_ORIGIN_CONSUL,
                                      .said = REGISTRY_UP,
                                      .create_index = member->create_index,
                                      .modify_index = member->modify_index};
}

static enum err visit_member_if_healthy(void *context, const struct member *member)
{
    const struct health_filter *s = context;
    const struct registry_instance instance = catalog_member_as_instance(member);
    enum registry_status status = REGISTRY_PASSING;
    TRY(registry_instance_status(s->txn, &instance, &status));
    return visit_instance_if_healthy(context, &instance, status);
}

enum err catalog_each_healthy(struct table_txn *txn, const struct catalog_healthy_query *choice)
{
    struct health_filter s = {.txn = txn, .choice = choice};
    const struct catalog_ask query = {
        .service = choice->service, .visit = visit_instance_if_healthy, .context = &s};
    struct registry_service service;
    if (bytes_eq_nocase(choice->service, BYTES_LITERAL("consul")) &&
        registry_service_get(txn, choice->service, &service) == ERR_NOT_FOUND) {
        return member_each(txn, visit_member_if_healthy, &s);
    }
    return catalog_instances(txn, &query);
}
