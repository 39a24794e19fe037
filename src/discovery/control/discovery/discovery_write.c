/* Executes the steps of a planned command (discovery_plan.c) in sequence.
 *
 *   step for the replicated state:  node_propose
 *   step for the AP store:          controller thread --> discovery_apply_softly --> gossip_wait
 *                                   --> back to the edge thread
 *
 * The client gets the result of the first step of its own command that was not rejected, unless
 * some step could not be executed. */
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "level/level.h"
#include "machine/machine.h"
#include "mem/mem.h"
#include "registry/registry_node_command.h"

/* A write in progress. Its edge thread owns it, except while the controller thread runs a step for
 * the AP store. */
struct discovery_run {
    struct node_edge *edge;
    struct discovery_write *write; /* NULL if the write was cancelled */
    struct node_call call;
    struct discovery_plan plan;
    /* the step whose result goes to the client; NULL if there is none yet */
    const struct discovery_part *answering;
    struct node_result answer;

    /* The step that is in progress. */
    struct discovery_part *part;
    /* the step's command, in the form that is sent to the store */
    struct discovery_command command;
    struct buf aimed;
    struct node_proposal proposal;
    struct gossip_wait wait;
    enum err err;
    struct node_result result;
};

static enum err start_part(struct discovery_run *run);

/* ---- finishing a step ------------------------------------------------------------------------ */

static void free_run(struct discovery_run *run)
{
    discovery_plan_done(&run->plan);
    buf_done(&run->aimed);
    mem_free(run);
}

static enum err begin_lease(void *context, struct table_txn *txn)
{
    const struct discovery_run *run = context;
    const struct discovery_command *command = &run->answering->command;
    struct registry_instance instance;
    TRY(registry_instance_on(txn, command->node, command->id, &instance));
    return instance.origin == REGISTRY_ORIGIN_EUREKA ? discovery_renew(run->edge, &instance)
                                                     : ERR_OK;
}

static void end_run(struct discovery_run *run, enum err err)
{
    struct discovery_write *write = run->write;
    if (write != NULL) {
        write->run = NULL;
        write->mode = (err == ERR_OK ? run->answering : run->part)->map;
        if (err == ERR_OK && write->mode == REGISTRY_CP &&
            run->plan.origin == REGISTRY_ORIGIN_EUREKA &&
            run->answering->command.kind == REGISTRY_CMD_SERVICE_REGISTER) {
            enum err begun = node_peek(run->edge, CATALOG_GROUP, begin_lease, run);
            (void)begun; /* On failure, the first heartbeat or the leader starts the lease. */
        }
        /* ERR_NO_LEADER promises that nothing was done, so after the first step report ERR_UNKNOWN
         * instead. */
        err = err == ERR_NO_LEADER && run->part != run->plan.parts ? ERR_UNKNOWN : err;
        write->done(write, err, err == ERR_OK ? &run->answer : NULL);
    }
    free_run(run);
}

/* Adds a step for the other store if the mode has changed since the plan was made, because the
 * leader may have copied the instance without this write. If this node does not know of a mode
 * change yet, the leader has not copied the instance. */
static enum err follow_new_mode(void *context, struct table_txn *txn)
{
    struct discovery_run *run = context;
    const struct discovery_plan *plan = &run->plan;
    enum registry_mode mode = plan->mode;
    TRY(catalog_effective_mode(txn, bytes_of(plan->service, plan->service_len), plan->origin,
                               &mode));
    if (mode != plan->mode) {
        struct discovery_part *part = discovery_part_new(&run->part->command, DISCOVERY_TO, mode);
        part->answers = true;
        part->next = run->part->next;
        run->part->next = part;
    }
    return ERR_OK;
}

static bool has_succeeded(const struct discovery_run *run)
{
    return run->answering != NULL && run->answer.verdict.err == ERR_OK;
}

static void end_part(void *self)
{
    struct discovery_run *run = self;
    const struct discovery_part *part = run->part;
    enum err err = run->write != NULL ? run->err : ERR_STOPPING;
    if (err == ERR_OK && part->answers && !has_succeeded(run)) {
        run->answering = part;
        run->answer = run->result;
    }
    if (err == ERR_OK && part->answers && part->role == DISCOVERY_ALONE &&
        run->plan.service_len > 0) {
        err = node_peek(run->edge, CATALOG_GROUP, follow_new_mode, run);
        if (err != ERR_OK) {
            err = ERR_UNKNOWN;
        }
    }
    if (err == ERR_OK && part->next != NULL &&
        (part->next->role != DISCOVERY_ANEW || !has_succeeded(run))) {
        run->part = part->next;
        err = start_part(run);
        if (err == ERR_OK) {
            return;
        }
    }
    end_run(run, err);
}

static void on_part_proposed(struct node_proposal *proposal, enum err err,
                             const struct node_result *result)
{
    struct discovery_run *run = CONTAINER_OF(proposal, struct discovery_run, proposal);
    run->err = err;
    if (err == ERR_OK) {
        run->result = *result;
        run->result.reply = (struct bytes){NULL, 0};
    }
    end_part(run);
}

static void send_part_back(struct gossip_wait *wait)
{
    struct discovery_run *run = CONTAINER_OF(wait, struct discovery_run, wait);
    NODE_EDGE_MUST_POST(run->edge, end_part, run);
}

static void on_part_at_controller_thread(void *self)
{
    struct discovery_run *run = self;
    struct discovery *d = node_discovery(node_edge_node(run->edge));
    run->err = d == NULL ? ERR_STOPPING : discovery_apply_softly(d, &run->command, &run->result);
    run->wait.done = send_part_back;
    if (run->err == ERR_OK) {
        gossip_wait(d->gossip, &run->wait);
    } else {
        send_part_back(&run->wait);
    }
}

/* ---- starting a step ------------------------------------------------------------------------- */

/* True if the step must apply only to an existing instance on its node (registry_aim_encode). A
 * client's own command may refer to an instance that has since moved to another node. Without the
 * restriction, any other step could hit a different instance with the same id, or recreate the
 * instance without its maintenance state and added checks. */
static bool is_aimed(const struct discovery_part *part)
{
    if (part->role != DISCOVERY_ALONE) {
        return part->role != DISCOVERY_ANEW;
    }
    return !part->answers || (part->command.kind != REGISTRY_CMD_SERVICE_REGISTER &&
                              part->command.node > NODE_ID_MAX && part->command.id.len > 0);
}

static enum err start_part(struct discovery_run *run)
{
    struct discovery_command *command = &run->command;
    struct node *node = node_edge_node(run->edge);
    *command = run->part->command;
    command->moves_in = run->part->role == DISCOVERY_TO;
    if (is_aimed(run->part) && node_level(node) > LEVEL_FIRST) {
        buf_clear(&run->aimed);
        enum err err =
            registry_aim_encode(command->kind, command->body, command->node, &run->aimed);
        if (err != ERR_OK) {
            return err == ERR_FULL ? ERR_TOO_LARGE : err;
        }
        command->body = buf_bytes(&run->aimed);
    }
    if (run->part->map == REGISTRY_AP) {
        return lanes_call(node_lanes(run->edge), node_edge_number(node_duties(node)),
                          on_part_at_controller_thread, run);
    }
    run->proposal.done = on_part_proposed;
    return node_is_cut_off(node)
               ? ERR_NO_LEADER
               : node_propose(run->edge, &run->call, command->kind, command->body, &run->proposal);
}

enum err discovery_write(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                         struct bytes body, struct discovery_write *write)
{
    const struct discovery_command command = {.kind = kind, .body = body, .who = call->principal};
    CHECK(write->done != NULL);
    write->mode = REGISTRY_CP;
    if (machine_level(node_config(node_edge_node(edge))->machine, kind, body) >
        node_level(node_edge_node(edge))) {
        return ERR_UNSUPPORTED;
    }
    struct discovery_run *run = mem_alloc(sizeof(*run));
    run->edge = edge;
    run->write = write;
    buf_init(&run->aimed, MACHINE_COMMAND_MAX);
    enum err err = discovery_plan(edge, &command, &run->plan);
    if (err == ERR_OK) {
        run->part = run->plan.parts;
        run->call = *call;
        run->call.principal = run->part->command.who;
        write->mode = run->part->map;
        err = start_part(run);
    }
    if (err != ERR_OK) {
        free_run(run);
        return err;
    }
    write->run = run;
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
    /* An AP step belongs to the controller thread, and is freed when it returns. */
    if (run->part->map == REGISTRY_CP) {
        node_propose_cancel(run->edge, &run->proposal);
        free_run(run);
    }
}
