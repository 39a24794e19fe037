/* Discovery: where a command goes. One command of a client may be several *parts*, done one after
 * the other: an instance is in both maps while its mode changes, its id may go to a service of the
 * other mode, and an override is for all that are at its place.
 *
 *   a part for the strong map: node_propose
 *   a part for the soft map:   the duties --> discovery_apply_softly --> gossip_wait --> back
 *
 * The answer is the main part's, unless another could not be done. */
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
    bool is_followed;    /* by the same command for the map that the instance moves to */
    bool is_last_resort; /* is done only when those that it follows were refused */
    enum err err;
    struct node_result result;
    uint8_t bytes[];
};

struct discovery_run {
    struct node_edge *edge;
    struct discovery_write *write; /* NULL: cancelled */
    struct node_call call;
    struct write_part *parts[PARTS_MAX];
    size_t count;
    size_t at; /* the part that is under way */
    size_t main_part;
    bool needs_both; /* maps: without a majority nothing of it is done */
    bool renews;     /* a registration of Eureka in the strong map: its lease begins */
};

static enum err start_part(struct write_part *part);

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

/* The main part, or one that follows it when that was refused: the instance may have moved on. */
static struct write_part *answering_part(const struct discovery_run *run)
{
    size_t at = run->main_part;
    while (run->parts[at]->is_followed && run->parts[at]->result.verdict.err != ERR_OK) {
        at++;
    }
    return run->parts[at];
}

static void end_run(struct discovery_run *run, enum err err)
{
    struct write_part *part = answering_part(run);
    if (run->renews && err == ERR_OK) {
        enum err begun = node_peek(run->edge, CATALOG_GROUP, begin_lease, part);
        (void)begun; /* else with its first heartbeat, or by the leader */
    }
    if (run->write != NULL) {
        run->write->run = NULL;
        run->write->done(run->write, err, err == ERR_OK ? &part->result : NULL);
    }
    free_run(run);
}

static void end_part(struct write_part *part)
{
    struct discovery_run *run = part->run;
    enum err err = part->err;
    const struct write_part *next = ++run->at < run->count ? run->parts[run->at] : NULL;
    if (err == ERR_OK && run->write != NULL && next != NULL &&
        (!next->is_last_resort || answering_part(run) == next)) {
        err = start_part(run->parts[run->at]);
        if (err == ERR_OK) {
            return;
        }
    }
    end_run(run, err);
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

/* Where an instance is, and where it belongs. */
struct whereabouts {
    struct bytes service; /* borrowed from the transaction */
    struct catalog_where where;
    bool belongs_softly;
    bool moves;
};

static enum err find_whereabouts(struct table_txn *txn, uint32_t node, struct bytes id,
                                 struct whereabouts *ret_it)
{
    struct registry_instance instance = {.node = node};
    enum registry_mode mode = REGISTRY_CP;
    *ret_it = (struct whereabouts){.moves = false};
    enum err err = registry_instance_on(txn, node, id, &instance);
    err = err == ERR_OK ? catalog_mode_for(txn, instance.service, instance.origin, &mode) : err;
    err = err == ERR_OK ? catalog_where_get(txn, node, id, &ret_it->where) : err;
    ret_it->service = instance.service;
    ret_it->belongs_softly = mode == REGISTRY_AP;
    ret_it->moves =
        err == ERR_OK &&
        (ret_it->where.in_both || (ret_it->where.source == CATALOG_SOFT) != ret_it->belongs_softly);
    return err;
}

/* The leader may be copying it this moment. So it changes in the map that it comes from first: a
 * later copy has the change. An earlier one the second part finds in the log; in the soft map it
 * may still be on its way, and loses to the copy that this part makes then. */
static void add_moving_parts(struct discovery_run *run, const struct discovery_command *command,
                             const struct whereabouts *it)
{
    if (run->count + 2 > PARTS_MAX) {
        return;
    }
    add_part(run, command, !it->belongs_softly);
    run->parts[run->count - 1]->is_followed = true;
    add_part(run, command, it->belongs_softly);
    run->parts[run->count - 1]->command.moves_in = it->belongs_softly;
}

/* Made anew in a map that it has left or not reached, it would lack its maintenance and the checks
 * that were added. That is right only when somebody has just removed it. */
static void add_moving_registration(struct discovery_run *run,
                                    const struct discovery_command *command,
                                    const struct whereabouts *it)
{
    add_moving_parts(run, command, it);
    registry_register_only_known(run->parts[0]->bytes);
    registry_register_only_known(run->parts[1]->bytes);
    run->parts[1]->is_followed = true;
    add_part(run, command, it->belongs_softly);
    run->parts[2]->is_last_resort = true;
}

/* A side without a leader has nobody who copies. */
static bool may_be_copied(const struct discovery_run *run, const struct whereabouts *it)
{
    return it->moves && !node_is_cut_off(node_edge_node(run->edge));
}

/* Of an instance in znodes only the override can be set; of the rest the log says that it does not
 * know it. */
static enum err add_parts_for(struct discovery_run *run, struct table_txn *txn,
                              const struct discovery_command *command)
{
    struct whereabouts it;
    enum err err = find_whereabouts(txn, command->node, command->id, &it);
    if (err == ERR_OK && may_be_copied(run, &it)) {
        add_moving_parts(run, command, &it);
    } else if (err == ERR_OK) {
        add_part(run, command,
                 it.where.source == CATALOG_SOFT || (it.where.source == CATALOG_ZNODE &&
                                                     command->kind == REGISTRY_CMD_MAINTENANCE));
    }
    return err;
}

/* Of the instance on this very node: when that is not there, a namesake is not meant instead. */
static enum err add_removal(struct discovery_run *run, struct discovery_command command,
                            bool is_soft)
{
    struct buf body;
    buf_init(&body, SMALL_BODY_MAX);
    enum err err = registry_deregister_here_encode(command.node, command.id, &body);
    command.kind = REGISTRY_CMD_SERVICE_DEREGISTER;
    command.body = buf_bytes(&body);
    if (err == ERR_OK) {
        add_part(run, &command, is_soft);
    }
    buf_done(&body);
    return err;
}

/* One that moves leaves both maps, in the order of add_moving_parts. */
static enum err plan_removal(struct discovery_run *run, struct table_txn *txn,
                             const struct discovery_command *command)
{
    struct whereabouts it;
    enum err err = find_whereabouts(txn, command->node, command->id, &it);
    run->needs_both = it.moves;
    if (err == ERR_OK && !it.moves && command->node <= NODE_ID_MAX) {
        return add_parts_for(run, txn, command); /* it may have come to another node by then */
    }
    if (err == ERR_OK && it.moves) {
        err = add_removal(run, *command, !it.belongs_softly);
    }
    err = err == ERR_OK ? add_removal(run, *command, it.belongs_softly) : err;
    if (err == ERR_OK) {
        run->parts[0]->is_followed = it.moves;
    }
    return err;
}

/* It takes the place of another service's instance with its id, also in the other map. */
static enum err plan_registration(const struct planning *plan, struct table_txn *txn)
{
    struct discovery_run *run = plan->run;
    const struct registry_subject *subject = &plan->subject;
    struct whereabouts it = {.moves = false};
    enum registry_mode mode = REGISTRY_CP;
    enum err err = catalog_mode_for(txn, subject->service, subject->origin, &mode);
    bool is_soft = mode == REGISTRY_AP;
    run->renews = !is_soft && subject->origin == REGISTRY_ORIGIN_EUREKA;
    err = err == ERR_OK ? find_whereabouts(txn, subject->node, subject->instance_id, &it) : err;
    if (err == ERR_OK && !bytes_eq_nocase(it.service, subject->service)) {
        run->needs_both = it.where.in_both || (it.where.source == CATALOG_SOFT) != is_soft;
        err = run->needs_both ? add_removal(run, plan->command, !is_soft) : err;
    } else if (err == ERR_OK && may_be_copied(run, &it)) {
        add_moving_registration(run, &plan->command, &it);
        return ERR_OK;
    }
    run->main_part = run->count;
    add_part(run, &plan->command, is_soft);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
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
    if (subject->check_id.len == 0 && subject->node > NODE_ID_MAX) {
        return registry_instance_on(txn, subject->node, subject->instance_id, ret_instance);
    }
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
    bool removes = command.kind == REGISTRY_CMD_SERVICE_DEREGISTER;
    if (command.kind == REGISTRY_CMD_SERVICE_REGISTER) {
        return plan_registration(plan, txn);
    }
    enum err err = find_meant(txn, subject, &instance);
    if (err == ERR_NOT_FOUND && removes && command.node > NODE_ID_MAX) {
        return add_removal(plan->run, command, false);
    }
    if (err == ERR_NOT_FOUND || err == ERR_CONFLICT) {
        add_part(plan->run, &command, false); /* about a node; or the log knows more, or refuses */
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return err;
    }
    command.node = instance.node;
    command.id = instance.id;
    err =
        removes ? plan_removal(plan->run, txn, &command) : add_parts_for(plan->run, txn, &command);
    if (err == ERR_OK && command.kind == REGISTRY_CMD_MAINTENANCE) {
        err = catalog_doubles(txn, &instance, add_override, &(struct doubling){plan, txn});
    }
    return err;
}

/* ---- the start ------------------------------------------------------------------------------- */

static enum err start_part(struct write_part *part)
{
    const struct node_call *call = &part->run->call;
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

static enum err start_run(struct discovery_run *run)
{
    if (run->needs_both && node_is_cut_off(node_edge_node(run->edge))) {
        return ERR_NO_LEADER;
    }
    run->write->mode = run->parts[run->main_part]->is_soft ? REGISTRY_AP : REGISTRY_CP;
    return start_part(run->parts[0]);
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
        plan.run->call = *call;
        plan.run->call.principal = plan.run->parts[0]->command.who;
        err = start_run(plan.run);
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
    if (!run->parts[run->at]->is_soft) { /* else it is the duties', and comes back */
        node_propose_cancel(run->edge, &run->parts[run->at]->proposal);
        free_run(run);
    }
}
