/* Discovery: where a command goes. One command of a client may be several *parts*: an instance is
 * in both maps while its mode changes, and an override is for all that are at its place.
 *
 *   a part for the strong map: node_propose
 *   a part for the soft map:   the duties --> discovery_apply_softly --> gossip_wait --> back
 *
 * The answer is the first part's, unless another could not be done. */
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "machine/machine.h"
#include "mem/mem.h"

enum {
    PARTS_MAX = 16,
    SMALL_BODY_MAX = 64 + REGISTRY_ID_MAX + REGISTRY_NOTES_MAX
};

struct write_part {
    struct discovery_run *run;
    struct node_proposal proposal;
    struct gossip_wait wait;
    struct discovery_command command; /* borrows from `bytes` */
    bool is_soft;
    bool under_way;
    enum err err;
    struct node_result result;
    uint8_t bytes[];
};

struct discovery_run {
    struct node_edge *edge;
    struct discovery_write *write; /* NULL: cancelled */
    struct write_part *parts[PARTS_MAX];
    size_t count;
    size_t under_way;
    bool renews; /* a registration of Eureka in the strong map: its lease begins */
};

/* ---- the end --------------------------------------------------------------------------------- */

static void free_run(struct discovery_run *run)
{
    for (size_t i = 0; i < run->count; i++) {
        mem_free(run->parts[i]);
    }
    mem_free(run);
}

static enum err begin_lease(void *context, struct table_txn *txn)
{
    const struct write_part *part = context;
    struct registry_instance instance;
    enum err err = registry_instance_on(txn, part->command.node, part->command.id, &instance);
    return err == ERR_OK ? discovery_renew(part->run->edge, &instance) : err;
}

static void end_part(struct write_part *part)
{
    struct discovery_run *run = part->run;
    struct write_part *first = run->parts[0];
    part->under_way = false;
    if (--run->under_way > 0) {
        return;
    }
    enum err err = ERR_OK;
    for (size_t i = 0; i < run->count && err == ERR_OK; i++) {
        err = run->parts[i]->err;
    }
    if (run->renews && err == ERR_OK) {
        enum err begun = node_peek(run->edge, CATALOG_GROUP, begin_lease, first);
        (void)begun; /* else with its first heartbeat, or by the leader */
    }
    if (run->write != NULL) {
        run->write->run = NULL;
        run->write->done(run->write, err, err == ERR_OK ? &first->result : NULL);
    }
    free_run(run);
}

static void on_part_proposed(struct node_proposal *proposal, enum err err,
                             const struct node_result *result)
{
    struct write_part *part = CONTAINER_OF(proposal, struct write_part, proposal);
    part->err = err;
    if (err == ERR_OK) {
        part->result = *result;
        part->result.reply = (struct bytes){NULL, 0};
    }
    end_part(part);
}

static void on_part_back(void *self)
{
    end_part(self);
}

static void send_part_back(struct gossip_wait *wait)
{
    struct write_part *part = CONTAINER_OF(wait, struct write_part, wait);
    enum err err = node_edge_post(part->run->edge, on_part_back, part);
    CHECK(err == ERR_OK);
}

static void on_part_at_duties(void *self)
{
    struct write_part *part = self;
    struct discovery *d = node_discovery(node_edge_node(part->run->edge));
    part->err = d == NULL ? ERR_STOPPING : discovery_apply_softly(d, &part->command, &part->result);
    part->wait.done = send_part_back;
    if (part->err == ERR_OK) {
        gossip_wait(d->gossip, &part->wait);
    } else {
        send_part_back(&part->wait);
    }
}

/* ---- the plan -------------------------------------------------------------------------------- */

struct planning {
    struct discovery_run *run;
    struct discovery_command command; /* as it was given */
    struct registry_subject subject;
};

static struct bytes copy_behind(uint8_t **at, struct bytes slice)
{
    uint8_t *begin = *at;
    if (slice.len > 0) {
        memcpy(begin, slice.data, slice.len);
    }
    *at += slice.len;
    return bytes_of(begin, slice.len);
}

/* What is beyond PARTS_MAX, doubles that nobody has, is left out. */
static void add_part(struct discovery_run *run, const struct discovery_command *command,
                     bool is_soft)
{
    if (run->count == PARTS_MAX) {
        return;
    }
    struct write_part *part =
        mem_alloc(sizeof(*part) + command->body.len + command->who.len + command->id.len);
    uint8_t *at = part->bytes;
    part->run = run;
    part->is_soft = is_soft;
    part->command = *command;
    part->command.body = copy_behind(&at, command->body);
    part->command.who = copy_behind(&at, command->who);
    part->command.id = copy_behind(&at, command->id);
    run->parts[run->count++] = part;
}

/* Of an instance in znodes only the override can be set; of the rest the log says that it does not
 * know it. */
static enum err add_parts_for(struct discovery_run *run, struct table_txn *txn,
                              const struct discovery_command *command)
{
    struct catalog_where where;
    enum err err = catalog_where_get(txn, command->node, command->id, &where);
    if (err != ERR_OK) {
        return err;
    }
    bool is_soft = where.source == CATALOG_SOFT ||
                   (where.source == CATALOG_ZNODE && command->kind == REGISTRY_CMD_MAINTENANCE);
    add_part(run, command, is_soft);
    if (where.in_both && command->kind == REGISTRY_CMD_SERVICE_DEREGISTER) {
        add_part(run, command, !is_soft);
    }
    return ERR_OK;
}

struct doubling {
    const struct planning *plan;
    struct table_txn *txn;
};

static enum err add_override(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    (void)status;
    const struct doubling *doubling = context;
    const struct planning *plan = doubling->plan;
    const struct discovery_command *first = &plan->run->parts[0]->command;
    struct registry_maintenance maintenance = plan->subject.maintenance;
    struct discovery_command command = plan->command;
    struct registry_instance named;
    struct buf body;
    /* Several of one protocol are instances of their own for its clients. */
    enum err err = registry_instance_on(doubling->txn, first->node, first->id, &named);
    if (err != ERR_OK || instance->origin == named.origin) {
        return err;
    }
    maintenance.node = command.node = instance->node;
    maintenance.instance_id = command.id = instance->id;
    buf_init(&body, SMALL_BODY_MAX);
    err = registry_maintenance_encode(&maintenance, &body);
    command.body = buf_bytes(&body);
    err = err == ERR_OK ? add_parts_for(plan->run, doubling->txn, &command) : err;
    buf_done(&body);
    return err;
}

/* The instance that a command other than a registration means. */
static enum err find_meant(struct table_txn *txn, const struct registry_subject *subject,
                           struct registry_instance *ret_instance)
{
    struct registry_check check;
    if (subject->check_id.len == 0) {
        return registry_instance_find(txn, subject->node, subject->instance_id, ret_instance);
    }
    enum err err = registry_check_find(txn, subject->node, subject->check_id, &check);
    return err == ERR_OK ? registry_instance_on(txn, check.node, check.instance_id, ret_instance)
                         : err;
}

static enum err make_plan(void *context, struct table_txn *txn)
{
    struct planning *plan = context;
    const struct registry_subject *subject = &plan->subject;
    struct discovery_command command = plan->command;
    struct registry_instance instance;
    if (command.kind == REGISTRY_CMD_SERVICE_REGISTER) {
        enum registry_mode mode = REGISTRY_CP;
        enum err err = catalog_mode_for(txn, subject->service, subject->origin, &mode);
        plan->run->renews = mode == REGISTRY_CP && subject->origin == REGISTRY_ORIGIN_EUREKA;
        add_part(plan->run, &command, mode == REGISTRY_AP);
        return err;
    }
    enum err err = find_meant(txn, subject, &instance);
    if (err == ERR_NOT_FOUND || err == ERR_CONFLICT) {
        add_part(plan->run, &command, false); /* about a node; or the log knows more, or refuses */
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return err;
    }
    command.node = instance.node;
    command.id = instance.id;
    err = add_parts_for(plan->run, txn, &command);
    if (err == ERR_OK && command.kind == REGISTRY_CMD_MAINTENANCE) {
        err = catalog_doubles(txn, &instance, add_override, &(struct doubling){plan, txn});
    }
    return err;
}

/* ---- the start ------------------------------------------------------------------------------- */

static enum err start_part(struct write_part *part, const struct node_call *call)
{
    struct node_edge *edge = part->run->edge;
    struct node *node = node_edge_node(edge);
    if (part->is_soft) {
        return lanes_call(node_lanes(edge), node_edge_number(node_duties(node)), on_part_at_duties,
                          part);
    }
    part->proposal.done = on_part_proposed;
    return node_is_cut_off(node)
               ? ERR_NO_LEADER
               : node_propose(edge, call, part->command.kind, part->command.body, &part->proposal);
}

static enum err start_parts(struct discovery_run *run, const struct node_call *call)
{
    for (size_t i = 0; i < run->count; i++) {
        struct write_part *part = run->parts[i];
        enum err err = start_part(part, call);
        if (err != ERR_OK && i == 0) {
            return err;
        }
        if (err != ERR_OK) {
            part->err = err; /* one that is under way is the duties' to write */
        }
        part->under_way = err == ERR_OK;
        run->under_way += err == ERR_OK ? 1 : 0;
    }
    return ERR_OK;
}

enum err discovery_write(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                         struct bytes body, struct discovery_write *write)
{
    struct planning plan = {.command = {.kind = kind, .body = body, .who = call->principal}};
    CHECK(write->done != NULL);
    write->mode = REGISTRY_CP;
    if (machine_level(kind, body) > node_level(node_edge_node(edge))) {
        return ERR_UNSUPPORTED;
    }
    enum err err = registry_subject_of(kind, body, &plan.subject);
    if (err != ERR_OK) {
        return err;
    }
    plan.command.node = plan.subject.node;
    plan.command.id = plan.subject.instance_id;
    plan.run = mem_alloc(sizeof(*plan.run));
    plan.run->edge = edge;
    plan.run->write = write;
    err = node_peek(edge, CATALOG_GROUP, make_plan, &plan);
    if (err == ERR_OK) {
        write->mode = plan.run->parts[0]->is_soft ? REGISTRY_AP : REGISTRY_CP;
        err = start_parts(plan.run, call);
    }
    if (err != ERR_OK) {
        free_run(plan.run);
        return err;
    }
    write->run = plan.run;
    return ERR_OK;
}

void discovery_write_cancel(struct discovery_write *write)
{
    struct discovery_run *run = write->run;
    if (run == NULL) {
        return;
    }
    write->run = NULL;
    run->write = NULL;
    run->renews = false;
    for (size_t i = 0; i < run->count; i++) {
        struct write_part *part = run->parts[i];
        if (part->under_way && !part->is_soft) {
            node_propose_cancel(run->edge, &part->proposal);
            run->under_way--;
        }
    }
    if (run->under_way == 0) {
        free_run(run);
    }
}
