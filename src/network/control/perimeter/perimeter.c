/* Opens and closes the perimeter, and lists the members that it protects. See perimeter.h. */
#include "perimeter/perimeter.h"

#include "mem/mem.h"
#include "member/member.h"
#include "perimeter/perimeter_priv.h"
#include "setting/setting.h"
#include "text/text.h"
#include "text/url.h"

#include <stdio.h>

static enum err add_member(void *context, const struct member *member)
{
    struct perimeter *perimeter = context;
    const struct perimeter_env *env = &perimeter->env;
    if (member->state == MEMBER_LEFT && member->role == RAFT_NOT_A_MEMBER) {
        return ERR_OK;
    }
    struct perimeter_member added = {
        .host = env->resolve(env->self, member_host(member)),
        .peer = env->resolve(env->self, text_host_of(member->peer_address)),
        .tunnel = {.node = (uint8_t)member->node}};
    char host[PERIMETER_NAME_MAX];
    if (text_parse_host_port(member->peer_address, host, sizeof(host), &added.tunnel.peer_port) !=
            ERR_OK ||
        member->node > UINT8_MAX) {
        return ERR_OK;
    }
    (void)snprintf(added.name, sizeof(added.name), "%.*s", BYTES_PRINT(member->name));
    return buf_append(&perimeter->members, bytes_of(&added, sizeof(added)));
}

enum err perimeter_write_plan(struct perimeter *perimeter, struct table_txn *txn, bool is_removed,
                              struct writer *plan)
{
    uint64_t encryption = 0;
    char before[PERIMETER_LABELS_MAX];
    char after[PERIMETER_LABELS_MAX];
    perimeter_format_labels(perimeter, before);
    TRY(setting_u64(txn, SETTING_ENCRYPTION, &encryption));
    perimeter->encryption = is_removed ? PERIMETER_CLEAR : (enum perimeter_encryption)encryption;
    buf_clear(&perimeter->members);
    TRY(member_each(txn, add_member, perimeter));
    perimeter_write_firewall(perimeter, plan);
    perimeter_write_tunnel(perimeter, txn, plan);
    perimeter_format_labels(perimeter, after);
    if (strcmp(before, after) != 0) {
        perimeter->env.on_change(perimeter->env.self);
    }
    return ERR_OK;
}

bool perimeter_is_required(const struct perimeter *perimeter)
{
    return perimeter->cfg.firewall != PERIMETER_FIREWALL_OFF ||
           (perimeter->encryption == PERIMETER_ENCRYPTED && perimeter->has_peers);
}

static enum err collect_problems(struct problem_source *source, struct problem_list *found)
{
    struct perimeter *perimeter = CONTAINER_OF(source, struct perimeter, problem_source);
    perimeter_list_firewall_problems(perimeter, found);
    perimeter_list_tunnel_problems(perimeter, found);
    return ERR_OK;
}

struct perimeter *perimeter_open(struct controller *controller, const struct perimeter_cfg *cfg,
                                 const struct perimeter_env *env)
{
    struct perimeter *perimeter = mem_alloc(sizeof(*perimeter));
    perimeter->controller = controller;
    perimeter->cfg = *cfg;
    perimeter->env = *env;
    perimeter->problem_source =
        (struct problem_source){.name = "the service network", .collect = collect_problems};
    buf_init(&perimeter->members, SIZE_MAX);
    buf_init(&perimeter->firewall_entries, SIZE_MAX);
    buf_init(&perimeter->exposed_ports, SIZE_MAX);
    problem_source_register(controller->node, &perimeter->problem_source);
    return perimeter;
}

void perimeter_close(struct perimeter *perimeter)
{
    problem_source_remove(perimeter->controller->node, &perimeter->problem_source);
    loop_timer_cancel(perimeter->controller->loop, &perimeter->switch_timer);
    if (perimeter->is_switching) {
        node_propose_cancel(perimeter->controller->edge, &perimeter->switch_proposal);
    }
    buf_done(&perimeter->members);
    buf_done(&perimeter->firewall_entries);
    buf_done(&perimeter->exposed_ports);
    explicit_bzero(perimeter->private_key, sizeof(perimeter->private_key));
    mem_free(perimeter);
}
