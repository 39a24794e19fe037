/* Handles the requests that change Nacos instances.
 *
 *   request --> plan: compare with the catalog, encode commands --> discovery --> response
 *
 * A whole request is validated before its first command is submitted. As in Nacos, a connection has
 * one instance or one batch of each service. The instances that a request replaces are released
 * after its own are stored, so that no subscriber sees a list without either. */
#include "bytes/buf_local.h"
#include "level/level.h"
#include "nacos/nacos_naming_priv.h"
#include "rnd/rnd.h"
#include "web/web_write.h"

enum {
    WRITES_IN_FLIGHT = 16, /* for one request */
    /* Nacos's NamingResponseCode */
    HEARTBEAT_OK = 10200,
    HEARTBEAT_UNKNOWN_INSTANCE = 20404
};

/* What a request will write. */
struct write_plan {
    struct nacos_call *call;
    struct nacos_target target;
    struct nacos_instance instance; /* the one that is being planned */
    const json_t *batch;
    uint64_t holder;
    bool may_register; /* a heartbeat that describes its instance */
    uint16_t kind;
    struct buf commands;            /* blobs */
    const char *type;               /* the field of a gRPC response; static */
    uint64_t heartbeat_interval_ms; /* 0 unless the request is a heartbeat */
    struct err_note note;
};

/* ---- writing --------------------------------------------------------------------------------- */

struct write_slot {
    struct discovery_pending_write pending;
    struct instance_write *write; /* NULL while the slot is free */
};

struct instance_write {
    struct web_op op;
    struct node_call caller;
    uint16_t kind;
    struct buf commands;
    size_t submitted_bytes;
    bool is_held;
    struct nacos_held *replaced;
    const char *type;
    uint64_t heartbeat_interval_ms;
    enum err err; /* the first failure */
    size_t in_flight;
    struct write_slot slots[WRITES_IN_FLIGHT];
};

static void send_heartbeat_response(struct nacos_call *call, uint64_t code, uint64_t interval_ms)
{
    struct json_out out;
    if (call->open_api == 3 && code == HEARTBEAT_OK) {
        nacos_respond_ok(call, "ok");
        return;
    }
    if (call->open_api == 3) {
        nacos_result_begin(call, NACOS_RESULT_NO_INSTANCE, &out);
        json_out_null(&out);
        nacos_result_send(call, &out);
        return;
    }
    call->open_api = 0; /* version 2 responds to a heartbeat as version 1 does */
    nacos_response_begin(call, &out);
    json_out_field_u64(&out, "code", code);
    json_out_field_u64(&out, "clientBeatInterval", interval_ms);
    json_out_field_bool(&out, "lightBeatEnabled", true);
    nacos_response_send(call, &out);
}

static void send_success(struct nacos_call *call, const char *type, uint64_t heartbeat_interval_ms)
{
    struct json_out out;
    if (heartbeat_interval_ms > 0) {
        send_heartbeat_response(call, HEARTBEAT_OK, heartbeat_interval_ms);
    } else if (call->is_grpc) {
        nacos_response_begin(call, &out);
        json_out_field_str(&out, "type", type);
        nacos_response_send(call, &out);
    } else {
        nacos_respond_ok(call, "ok");
    }
}

static void cancel_write(struct web_op *op)
{
    struct instance_write *write = CONTAINER_OF(op, struct instance_write, op);
    for (size_t i = 0; i < WRITES_IN_FLIGHT; i++) {
        discovery_write_cancel(&write->slots[i].pending);
    }
    nacos_held_release(CONTAINER_OF(op->frontend, struct nacos, frontend)->naming, write->replaced);
    buf_done(&write->commands);
}

static void finish_write(struct instance_write *write)
{
    struct nacos_call *call = nacos_call_of(write->op.request);
    cancel_write(&write->op);
    web_op_end(&write->op);
    if (write->err == ERR_OK) {
        send_success(call, write->type, write->heartbeat_interval_ms);
    } else {
        web_refuse(write->op.frontend, write->op.request, write->err,
                   write->err == ERR_NO_LEADER
                       ? "a persistent instance needs a quorum, and this node cannot reach one"
                       : NULL);
    }
}

static void submit_next_commands(struct instance_write *write);

static void on_command_done(struct discovery_pending_write *pending, enum err err,
                            const struct node_result *result)
{
    struct write_slot *slot = CONTAINER_OF(pending, struct write_slot, pending);
    struct instance_write *write = slot->write;
    slot->write = NULL;
    write->in_flight--;
    if (err == ERR_OK) {
        err = result->duplicate ? ERR_UNKNOWN : result->verdict.err;
        if (write->kind == REGISTRY_CMD_SERVICE_DEREGISTER) {
            err = err_ignore(err, ERR_NOT_FOUND);
        }
    }
    write->err = write->err != ERR_OK ? write->err : err;
    submit_next_commands(write);
}

static void submit_next_commands(struct instance_write *write)
{
    /* The end of the connection has released the instances, so no more may follow. */
    if (write->is_held && nacos_call_connection(nacos_call_of(write->op.request)) == NULL) {
        write->err = ERR_CLOSED;
    }
    for (size_t i = 0; i < WRITES_IN_FLIGHT && write->err == ERR_OK &&
                       write->submitted_bytes < write->commands.len;
         i++) {
        struct write_slot *slot = &write->slots[i];
        if (slot->write != NULL) {
            continue;
        }
        struct reader r =
            reader_of(bytes_from(buf_bytes(&write->commands), write->submitted_bytes));
        const struct bytes body = read_blob(&r, reader_left(&r));
        write->submitted_bytes = write->commands.len - reader_left(&r);
        slot->pending.done = on_command_done;
        write->err = discovery_submit_write(write->op.frontend->web->edge, &write->caller,
                                            write->kind, body, &slot->pending);
        if (write->err == ERR_OK) {
            slot->write = write;
            write->in_flight++;
        }
    }
    if (write->in_flight == 0) {
        finish_write(write);
    }
}

/* Submits the plan's commands, and takes their buffer. With `replaces_held`, they replace what the
 * connection holds for the service. */
static void start_write(struct write_plan *plan, bool replaces_held)
{
    struct nacos_call *call = plan->call;
    struct nacos_naming *naming = call->nacos->naming;
    struct instance_write *write = web_op_new(call->ask.frontend, call->ask.http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    write->caller = web_registrar(call->ask.http);
    write->kind = plan->kind;
    write->type = plan->type;
    write->heartbeat_interval_ms = plan->heartbeat_interval_ms;
    write->commands = plan->commands;
    buf_init(&plan->commands, NACOS_NAMING_BYTES_MAX);
    write->is_held = plan->holder != 0 && write->commands.len > 0;
    if (replaces_held) {
        write->replaced =
            nacos_held_take(naming, nacos_naming_client_of(call), plan->target.service);
    }
    if (write->is_held) {
        nacos_held_add(naming, nacos_naming_client_of(call), plan->target.service,
                       buf_bytes(&write->commands), plan->holder);
    }
    write->op.cancel = cancel_write;
    web_op_begin(&write->op);
    submit_next_commands(write);
}

/* ---- planning -------------------------------------------------------------------------------- */

static enum err find_stored(struct write_plan *plan, struct table_txn *txn,
                            struct registry_instance *ret_stored)
{
    uint8_t buffer[REGISTRY_ID_MAX];
    plan->instance.service = plan->target.service;
    const struct bytes id = nacos_instance_id(&plan->instance, buffer);
    return id.len > 0 ? registry_instance_on(txn, CATALOG_NACOS_NODE, id, ret_stored)
                      : ERR_NOT_FOUND;
}

static enum err add_command(struct write_plan *plan, uint16_t kind, struct bytes body)
{
    struct writer w = writer_of(&plan->commands);
    plan->kind = kind;
    write_blob(&w, body);
    return w.err;
}

static enum err add_registration(struct write_plan *plan, const struct nacos_instance *instance,
                                 bool only_known)
{
    BUF_LOCAL(body, CATALOG_ENTRY_MAX / 2);
    const struct nacos *nacos = plan->call->nacos;
    const enum node_lack lack = node_refuses_data(nacos->web.node);
    const char *reason = "an instance with its metadata has at most 512 KiB";
    if (node_level(nacos->web.node) < LEVEL_FIFTH) {
        return err_note_set(&plan->note, ERR_UNSUPPORTED, WEB_NOT_YET);
    }
    if (lack != NODE_LACKS_NOTHING && !instance->is_ephemeral) {
        return err_note_set(&plan->note, ERR_NO_SPACE, "%s", node_lack_text(lack));
    }
    if (nacos_instance_encode(instance, CATALOG_NACOS_NODE, &body, &reason) != ERR_OK) {
        return err_note_set(&plan->note, ERR_BAD_INPUT, "%s", reason);
    }
    if (only_known) {
        registry_register_only_known(body.data);
    }
    if (nacos->naming->held_bytes + plan->commands.len + body.len > NACOS_NAMING_BYTES_MAX) {
        return err_note_set(&plan->note, ERR_FULL,
                            "the instances of this node's connections have reached 256 MiB");
    }
    return add_command(plan, REGISTRY_CMD_SERVICE_REGISTER, buf_bytes(&body));
}

static enum err plan_registration(void *context, struct table_txn *txn)
{
    struct write_plan *plan = context;
    struct nacos_instance *instance = &plan->instance;
    struct registry_instance stored;
    struct nacos_instance previous;
    const enum err err = find_stored(plan, txn, &stored);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (err == ERR_OK) {
        TRY(nacos_instance_decode(&stored, &previous));
        if (previous.is_ephemeral != instance->is_ephemeral) {
            return err_note_set(&plan->note, ERR_BAD_INPUT,
                                "the instance %.*s:%u is registered as %s: deregister it first",
                                BYTES_PRINT(instance->ip), instance->port,
                                previous.is_ephemeral ? "ephemeral" : "persistent");
        }
        nacos_instance_keep_operator_values(instance, &previous);
    }
    instance->holder = plan->holder;
    /* Heartbeats decide about health, and the registration is the first one. */
    instance->is_healthy = instance->is_healthy || (instance->is_ephemeral && plan->holder == 0);
    return add_registration(plan, instance, false);
}

static enum err plan_batch(void *context, struct table_txn *txn)
{
    struct write_plan *plan = context;
    BUF_LOCAL(meta, NACOS_REQUEST_MAX);
    JSON_IN_FOREACH (item, plan->batch) {
        TRY(nacos_input_json(item, &meta, &plan->instance, &plan->note));
        if (!plan->instance.is_ephemeral) {
            return err_note_set(&plan->note, ERR_BAD_INPUT,
                                "a batch can register only ephemeral instances");
        }
        TRY(plan_registration(plan, txn));
    }
    return ERR_OK;
}

/* True if the caller's connection has registered for the service, but `stored` is the registration
 * of another client, such as the process that has taken over the caller's address. */
static bool is_of_another_client(const struct write_plan *plan,
                                 const struct registry_instance *stored)
{
    const struct nacos_call *call = plan->call;
    if (!call->is_grpc || !plan->instance.is_ephemeral) {
        return false;
    }
    const uint64_t own =
        nacos_held_holder(call->nacos->naming, nacos_naming_client_of(call), plan->target.service);
    return own != 0 && own != stored->holder;
}

static enum err plan_deregistration(void *context, struct table_txn *txn)
{
    struct write_plan *plan = context;
    uint8_t buffer[REGISTRY_ID_MAX];
    BUF_LOCAL(body, 2 * (size_t)REGISTRY_ID_MAX);
    struct registry_instance stored;
    const enum err err = find_stored(plan, txn, &stored);
    const struct bytes id = nacos_instance_id(&plan->instance, buffer);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    /* A persistent instance may be in a log entry that this node has not applied yet. */
    if (err == ERR_NOT_FOUND && (plan->instance.is_ephemeral || id.len == 0)) {
        return ERR_OK;
    }
    if (err == ERR_OK && is_of_another_client(plan, &stored)) {
        return ERR_OK;
    }
    if (err == ERR_OK && stored.holder != 0 && !plan->call->is_grpc) {
        return err_note_set(&plan->note, ERR_CONFLICT,
                            "the instance lasts as long as its client's connection: stop the "
                            "client, or update the instance with enabled=false");
    }
    TRY(registry_deregister_here_encode(CATALOG_NACOS_NODE, id, &body));
    return add_command(plan, REGISTRY_CMD_SERVICE_DEREGISTER, buf_bytes(&body));
}

static enum err plan_update(void *context, struct table_txn *txn)
{
    struct write_plan *plan = context;
    const struct nacos_call *call = plan->call;
    struct registry_instance stored;
    struct nacos_instance updated;
    const enum err err = find_stored(plan, txn, &stored);
    if (err == ERR_NOT_FOUND) {
        return err_note_set(&plan->note, err,
                            "no Nacos client has registered %.*s:%u in this service and cluster",
                            BYTES_PRINT(plan->instance.ip), plan->instance.port);
    }
    TRY(err);
    TRY(nacos_instance_decode(&stored, &updated));
    if (nacos_param(call, "weight").len > 0) {
        updated.weight = plan->instance.weight;
        updated.has_operator_weight = true;
    }
    if (nacos_param(call, "enabled").len + nacos_param(call, "enable").len > 0) {
        updated.is_enabled = plan->instance.is_enabled;
        updated.has_operator_enabled = true;
    }
    if (nacos_param(call, "metadata").len > 0) {
        updated.operator_meta = plan->instance.meta;
    }
    /* Nacos does not apply it either. The Go SDK always sends it, so it cannot be an error. */
    if (nacos_param(call, "healthy").len > 0 && plan->instance.is_healthy != updated.is_healthy) {
        nacos_warn_unsupported(call, BYTES_LITERAL("healthy in an update; use enabled"));
    }
    return add_registration(plan, &updated, true);
}

static enum err plan_heartbeat(void *context, struct table_txn *txn)
{
    struct write_plan *plan = context;
    struct registry_instance stored;
    const enum err err = find_stored(plan, txn, &stored);
    plan->heartbeat_interval_ms =
        nacos_instance_heartbeat_interval_ms(err == ERR_OK ? stored.meta : plan->instance.meta);
    if (err == ERR_NOT_FOUND && plan->may_register) {
        return plan_registration(plan, txn);
    }
    TRY(err);
    return stored.lease_ms > 0 ? discovery_renew_lease(plan->call->nacos->web.edge, &stored)
                               : ERR_OK;
}

/* Plans and writes a request, unless `err`, the result of reading it, is a failure. */
static void run_plan(struct write_plan *plan, enum err err, node_peek_fn *make_plan,
                     bool replaces_held)
{
    struct nacos_call *call = plan->call;
    buf_init(&plan->commands, NACOS_NAMING_BYTES_MAX);
    if (err == ERR_OK) {
        err = node_peek(call->nacos->web.edge, CATALOG_GROUP, make_plan, plan);
    }
    if (err == ERR_OK) {
        start_write(plan, replaces_held);
    } else if (err == ERR_NOT_FOUND && plan->heartbeat_interval_ms > 0) {
        send_heartbeat_response(call, HEARTBEAT_UNKNOWN_INSTANCE, plan->heartbeat_interval_ms);
    } else {
        web_refuse(call->ask.frontend, call->ask.http, err, "%s",
                   plan->note.text[0] != '\0' ? plan->note.text : err_text(err));
    }
    buf_done(&plan->commands);
}

/* ---- gRPC ------------------------------------------------------------------------------------ */

static uint64_t new_holder(const struct nacos_call *call)
{
    return rnd_u64(loop_rnd(call->nacos->web.loop)) | 1;
}

static void handle_single_instance(struct nacos_call *call, bool is_persistent)
{
    BUF_LOCAL(meta, NACOS_REQUEST_MAX);
    struct write_plan plan = {.call = call};
    const struct bytes type = nacos_param(call, "type");
    const bool registers = bytes_eq_str(type, "registerInstance");
    if (!nacos_target_read(call, ACCESS_WRITE, BYTES_LITERAL(""), &plan.target)) {
        return;
    }
    if (!registers && !bytes_eq_str(type, "deregisterInstance")) {
        nacos_fail(call, NACOS_INVALID_PARAM,
                   "type must be registerInstance or deregisterInstance");
        return;
    }
    const enum err err = nacos_input_json(json_object_get(call->json, "instance"), &meta,
                                          &plan.instance, &plan.note);
    plan.instance.is_ephemeral = plan.instance.is_ephemeral && !is_persistent;
    plan.type = registers ? "registerInstance" : "deregisterInstance";
    plan.holder = registers && plan.instance.is_ephemeral ? new_holder(call) : 0;
    run_plan(&plan, err, registers ? plan_registration : plan_deregistration,
             plan.instance.is_ephemeral);
}

void nacos_handle_instance(struct nacos_call *call)
{
    handle_single_instance(call, false);
}

void nacos_handle_persistent_instance(struct nacos_call *call)
{
    handle_single_instance(call, true);
}

void nacos_handle_batch(struct nacos_call *call)
{
    struct write_plan plan = {.call = call,
                              .batch = json_object_get(call->json, "instances"),
                              .holder = new_holder(call),
                              .type = "batchRegisterInstance"};
    if (!nacos_target_read(call, ACCESS_WRITE, BYTES_LITERAL(""), &plan.target)) {
        return;
    }
    if (!bytes_eq_str(nacos_param(call, "type"), plan.type) ||
        !(json_is_array(plan.batch) || json_is_null(plan.batch))) {
        nacos_fail(call, NACOS_INVALID_PARAM,
                   "type must be batchRegisterInstance, and instances must be an array");
        return;
    }
    run_plan(&plan, ERR_OK, plan_batch, true);
}

/* ---- HTTP ------------------------------------------------------------------------------------ */

static void handle_http_instance(struct nacos_call *call, node_peek_fn *make_plan)
{
    BUF_LOCAL(meta, NACOS_REQUEST_MAX);
    struct write_plan plan = {.call = call};
    if (nacos_target_read(call, ACCESS_WRITE, BYTES_LITERAL(""), &plan.target)) {
        run_plan(&plan, nacos_input_params(&call->params, &meta, &plan.instance, &plan.note),
                 make_plan, false);
    }
}

void nacos_handle_http_register(struct nacos_call *call)
{
    struct err_note note;
    bool is_heartbeat = false;
    if (call->open_api == 3 &&
        nacos_input_bool(&call->params, "heartBeat", &is_heartbeat, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return;
    }
    handle_http_instance(call, is_heartbeat ? plan_heartbeat : plan_registration);
}

void nacos_handle_http_update(struct nacos_call *call)
{
    handle_http_instance(call, plan_update);
}

void nacos_handle_http_deregister(struct nacos_call *call)
{
    handle_http_instance(call, plan_deregistration);
}

/* Takes the parts of the instance's identity that `beat` lacks from the call's parameters. */
static void complete_heartbeat(const struct nacos_call *call, json_t *beat)
{
    static const char *const NAMES[][2] = {
        {"ip", "ip"}, {"port", "port"}, {"cluster", "clusterName"}};
    for (size_t i = 0; i < COUNT_OF(NAMES) && json_is_object(beat); i++) {
        const json_t *field = json_object_get(beat, NAMES[i][0]);
        const struct bytes param = nacos_param(call, NAMES[i][1]);
        if (param.len > 0 && !json_is_number(field) && json_in_text(field).len == 0) {
            json_t *value = json_stringn_nocheck((const char *)param.data, param.len);
            check_allocated(json_object_set_new(beat, NAMES[i][0], value) == 0);
        }
    }
}

/* The Go and Node.js clients never register again, and rely on a heartbeat that describes its
 * instance to do so. */
void nacos_handle_http_heartbeat(struct nacos_call *call)
{
    enum {
        DEPTH_MAX = 4
    };

    BUF_LOCAL(meta, NACOS_REQUEST_MAX);
    struct write_plan plan = {.call = call, .may_register = true};
    const struct bytes text = nacos_param(call, "beat");
    json_t *beat = NULL;
    if (text.len == 0) {
        handle_http_instance(call, plan_heartbeat);
        return;
    }
    if (json_in_parse(text, DEPTH_MAX, &beat, &plan.note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "beat is not valid JSON: %s", plan.note.text);
        return;
    }
    complete_heartbeat(call, beat);
    if (nacos_target_read(call, ACCESS_WRITE, json_in_text(json_object_get(beat, "serviceName")),
                          &plan.target)) {
        run_plan(&plan, nacos_input_json(beat, &meta, &plan.instance, &plan.note), plan_heartbeat,
                 false);
    }
    json_decref(beat);
}
