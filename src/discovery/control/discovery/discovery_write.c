/* Executes the steps of a planned command (discovery_plan.c) in sequence.
 *
 *   step for the replicated state:  node_propose
 *   step for the AP store:          controller thread --> discovery_apply_to_ap_store
 *                                   --> gossip_wait --> back to the edge thread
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
struct discovery_write_state {
    struct node_edge *edge;
    struct discovery_pending_write *write; /* NULL if the write was cancelled */
    struct node_call call;
    struct discovery_write_plan plan;
    /* the step whose result goes to the client; NULL if there is none yet */
    const struct discovery_write_step *result_step;
    struct node_result client_result;

    /* The step that is in progress. */
    struct discovery_write_step *step;
    /* the step's command, in the form that is sent to the store */
    struct discovery_command command;
    struct buf pinned_body;
    struct node_proposal proposal;
    struct gossip_wait wait;
    enum err err;
    struct node_result result;
};

static enum err start_write_step(struct discovery_write_state *run);

/* ---- finishing a step ------------------------------------------------------------------------ */

static void free_write_state(struct discovery_write_state *run)
{
    discovery_plan_free_steps(&run->plan);
    buf_done(&run->pinned_body);
    mem_free(run);
}

static enum err start_eureka_lease(void *context, struct table_txn *txn)
{
    const struct discovery_write_state *run = context;
    const struct discovery_command *command = &run->result_step->command;
    struct registry_instance instance;
    TRY(registry_instance_on(txn, command->node, command->id, &instance));
    return instance.origin == REGISTRY_ORIGIN_EUREKA ? discovery_renew_lease(run->edge, &instance)
                                                     : ERR_OK;
}

static void finish_write(struct discovery_write_state *run, enum err err)
{
    struct discovery_pending_write *write = run->write;
    if (write != NULL) {
        write->run = NULL;
        write->mode = (err == ERR_OK ? run->result_step : run->step)->store;
        if (err == ERR_OK && write->mode == REGISTRY_CP &&
            run->plan.origin == REGISTRY_ORIGIN_EUREKA &&
            run->result_step->command.kind == REGISTRY_CMD_SERVICE_REGISTER) {
            enum err begun = node_peek(run->edge, CATALOG_GROUP, start_eureka_lease, run);
            (void)begun; /* On failure, the first heartbeat or the leader starts the lease. */
        }
        /* ERR_NO_LEADER promises that nothing was done, so after the first step report ERR_UNKNOWN
         * instead. */
        err = err == ERR_NO_LEADER && run->step != run->plan.steps ? ERR_UNKNOWN : err;
        write->done(write, err, err == ERR_OK ? &run->client_result : NULL);
    }
    free_write_state(run);
}

/* Adds a step for the other store if the mode has changed since the plan was made, because the
 * leader may have copied the instance without this write. If this node does not know of a mode
 * change yet, the leader has not copied the instance. */
static enum err add_step_if_mode_changed(void *context, struct table_txn *txn)
{
    struct discovery_write_state *run = context;
    const struct discovery_write_plan *plan = &run->plan;
    enum registry_mode mode = plan->mode;
    TRY(catalog_effective_mode(txn, bytes_of(plan->service, plan->service_len), plan->origin,
                               &mode));
    if (mode != plan->mode) {
        struct discovery_write_step *step =
            discovery_step_new(&run->step->command, DISCOVERY_NEW_STORE, mode);
        step->is_client_command = true;
        step->next = run->step->next;
        run->step->next = step;
    }
    return ERR_OK;
}

static bool has_write_succeeded(const struct discovery_write_state *run)
{
    return run->result_step != NULL && run->client_result.verdict.err == ERR_OK;
}

static void finish_write_step(void *self)
{
    struct discovery_write_state *run = self;
    const struct discovery_write_step *step = run->step;
    enum err err = run->write != NULL ? run->err : ERR_STOPPING;
    if (err == ERR_OK && step->is_client_command && !has_write_succeeded(run)) {
        run->result_step = step;
        run->client_result = run->result;
    }
    if (err == ERR_OK && step->is_client_command && step->role == DISCOVERY_ONLY_STORE &&
        run->plan.service_len > 0) {
        err = node_peek(run->edge, CATALOG_GROUP, add_step_if_mode_changed, run);
        if (err != ERR_OK) {
            err = ERR_UNKNOWN;
        }
    }
    if (err == ERR_OK && step->next != NULL &&
        (step->next->role != DISCOVERY_REREGISTER || !has_write_succeeded(run))) {
        run->step = step->next;
        err = start_write_step(run);
        if (err == ERR_OK) {
            return;
        }
    }
    finish_write(run, err);
}

static void on_cp_step_applied(struct node_proposal *proposal, enum err err,
                               const struct node_result *result)
{
    struct discovery_write_state *run =
        CONTAINER_OF(proposal, struct discovery_write_state, proposal);
    run->err = err;
    if (err == ERR_OK) {
        run->result = *result;
        run->result.reply = (struct bytes){NULL, 0};
    }
    finish_write_step(run);
}

static void finish_ap_step_on_io_thread(struct gossip_wait *wait)
{
    struct discovery_write_state *run = CONTAINER_OF(wait, struct discovery_write_state, wait);
    NODE_EDGE_MUST_POST(run->edge, finish_write_step, run);
}

static void apply_ap_step(void *self)
{
    struct discovery_write_state *run = self;
    struct discovery *d = node_discovery(node_edge_node(run->edge));
    run->err =
        d == NULL ? ERR_STOPPING : discovery_apply_to_ap_store(d, &run->command, &run->result);
    run->wait.done = finish_ap_step_on_io_thread;
    if (run->err == ERR_OK) {
        gossip_wait_for_write_acks(d->gossip, &run->wait);
    } else {
        finish_ap_step_on_io_thread(&run->wait);
    }
}

/* ---- starting a step ------------------------------------------------------------------------- */

/* True if the step must apply only to an existing instance on its node (registry_aim_encode). A
 * client's own command may refer to an instance that has since moved to another node. Without the
 * restriction, any other step could hit a different instance with the same id, or recreate the
 * instance without its maintenance state and added checks. */
static bool must_pin_step_to_node(const struct discovery_write_step *step)
{
    if (step->role != DISCOVERY_ONLY_STORE) {
        return step->role != DISCOVERY_REREGISTER;
    }
    return !step->is_client_command ||
           (step->command.kind != REGISTRY_CMD_SERVICE_REGISTER &&
            step->command.node > NODE_ID_MAX && step->command.id.len > 0);
}

static enum err start_write_step(struct discovery_write_state *run)
{
    struct discovery_command *command = &run->command;
    struct node *node = node_edge_node(run->edge);
    *command = run->step->command;
    command->loads_from_cp = run->step->role == DISCOVERY_NEW_STORE;
    if (must_pin_step_to_node(run->step) && node_level(node) > LEVEL_FIRST) {
        buf_clear(&run->pinned_body);
        enum err err =
            registry_aim_encode(command->kind, command->body, command->node, &run->pinned_body);
        if (err != ERR_OK) {
            return err == ERR_FULL ? ERR_TOO_LARGE : err;
        }
        command->body = buf_bytes(&run->pinned_body);
    }
    if (run->step->store == REGISTRY_AP) {
        return lanes_call(node_lanes(run->edge), node_edge_number(node_duties(node)), apply_ap_step,
                          run);
    }
    run->proposal.done = on_cp_step_applied;
    return node_is_cut_off(node)
               ? ERR_NO_LEADER
               : node_propose(run->edge, &run->call, command->kind, command->body, &run->proposal);
}

enum err discovery_submit_write(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                                struct bytes body, struct discovery_pending_write *write)
{
    const struct discovery_command command = {.kind = kind, .body = body, .who = call->principal};
    CHECK(write->done != NULL);
    write->mode = REGISTRY_CP;
    if (machine_level(node_config(node_edge_node(edge))->machine, kind, body) >
        node_level(node_edge_node(edge))) {
        return ERR_UNSUPPORTED;
    }
    struct discovery_write_state *run = mem_alloc(sizeof(*run));
    run->edge = edge;
    run->write = write;
    buf_init(&run->pinned_body, MACHINE_COMMAND_MAX);
    enum err err = discovery_plan_write(edge, &command, write, &run->plan);
    if (err == ERR_OK) {
        run->step = run->plan.steps;
        run->call = *call;
        run->call.principal = run->step->command.who;
        write->mode = run->step->store;
        err = start_write_step(run);
    }
    if (err != ERR_OK) {
        free_write_state(run);
        return err;
    }
    write->run = run;
    return ERR_OK;
}

void discovery_write_cancel(struct discovery_pending_write *write)
{
    struct discovery_write_state *run = write->run;
    if (run == NULL) {
        return;
    }
    write->run = NULL;
    run->write = NULL;
    /* An AP step belongs to the controller thread, and is freed when it returns. */
    if (run->step->store == REGISTRY_CP) {
        node_propose_cancel(run->edge, &run->proposal);
        free_write_state(run);
    }
}
