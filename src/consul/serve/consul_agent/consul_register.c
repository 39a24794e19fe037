/* The Consul door: what /v1/agent changes: services, checks, maintenance, and leases. */
#include "check/check.h"
#include "consul_agent/consul_agent.h"
#include "consul_agent/consul_reregister.h"
#include "consul_common/consul_names.h"
#include "http/http_query.h"
#include "level/level.h"
#include "machine/machine.h"
#include "registry/registry_node_command.h"
#include "token_cache/token_cache.h"

enum {
    COMMAND_MAX = 1024 * 1024
};

/* What a command is about, where it was seen. */
struct agent_target {
    uint16_t kind;   /* of the command */
    struct bytes id; /* of a check that is removed, else of an instance; empty: the node itself */
    uint32_t node;
    struct bytes service; /* in the request's memory; empty: it is the node's */
};

struct agent_write {
    struct web_registration registration; /* first: it begins with the operation */
    struct web_ask ask;
    struct agent_target target;
};

static struct agent_write *agent_write_of(struct web_write *write)
{
    return CONTAINER_OF(write, struct agent_write, registration.write);
}

static void answer_empty(struct web_write *write, const struct node_result *result)
{
    (void)result;
    struct web_ask ask = {.frontend = write->op.frontend, .http = write->op.request};
    web_answer_text(&ask, 200, NULL, "");
}

static void answer_registered(struct web_write *write, const struct node_result *result)
{
    node_checks_again(write->op.frontend->web->edge, agent_write_of(write)->target.id);
    answer_empty(write, result);
}

/* NULL: refused. */
static struct agent_write *agent_write_new(const struct web_ask *ask)
{
    struct agent_write *write = web_op_new(ask->frontend, ask->http, sizeof(*write));
    if (write != NULL) {
        write->ask = *ask;
        write->registration.write.done = answer_empty;
    }
    return write;
}

/* Parses the body; false: refused. */
static bool parse_body(const struct web_ask *ask, json_t **ret_root)
{
    struct err_note note = {0};
    enum err err = web_json_parse(ask->http->body, ret_root, &note);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "Request decode failed: %s", note.text);
        return false;
    }
    return true;
}

/* The node that would run a script looks at its own flag, too. True: refused. */
static bool refuse_scripts(const struct web_ask *ask, const struct registry_check *checks,
                           uint32_t count)
{
    struct access_id unused;
    struct bytes vouched = http_request_header(ask->http, BYTES_LITERAL(TOKEN_CACHE_VOUCHED));
    bool may = consul_cfg(ask)->scripts_of_files
                   ? token_cache_vouched(ask->frontend->web->node, vouched, &unused)
                   : consul_cfg(ask)->script_checks;
    if (consul_agent_of(ask->http).len > 0) {
        may = http_request_header(ask->http, BYTES_LITERAL(CONSUL_AGENT_SCRIPTS)).len > 0;
    }
    for (uint32_t i = 0; i < count && !may; i++) {
        if (checks[i].type == REGISTRY_CHECK_SCRIPT) {
            web_refuse_status(ask->frontend, ask->http, 500, "scripts_disabled",
                              "Scripts are disabled on this agent from remote calls; to enable, "
                              "configure 'enable_script_checks' to true");
            return true;
        }
    }
    return false;
}

/* ---- commands that name an ID ---------------------------------------------------------------- */

struct target_look {
    struct agent_target target;
    struct arena *arena;
};

/* On the target's node, or else the only one that has its ID. */
static enum err find_target(void *context, struct table_txn *txn)
{
    struct target_look *look = context;
    struct agent_target *target = &look->target;
    struct registry_check check = {.node = 0};
    struct registry_instance instance = {.node = 0};
    const bool of_check = target->kind == REGISTRY_CMD_CHECK_DEREGISTER;
    enum err err = of_check ? registry_check_find(txn, target->node, target->id, &check)
                            : registry_instance_find(txn, target->node, target->id, &instance);
    if (err != ERR_OK) {
        return err == ERR_CONFLICT ? ERR_NOT_FOUND : err;
    }
    const struct bytes service = of_check ? check.service : instance.service;
    target->node = of_check ? check.node : instance.node;
    target->service = bytes_of(arena_dup(look->arena, service), service.len);
    return service.len > 0 && target->service.data == NULL ? ERR_FULL : ERR_OK;
}

static void refuse_unknown_target(const struct web_ask *ask, const struct agent_target *target)
{
    if (target->kind == REGISTRY_CMD_CHECK_REGISTER) {
        web_refuse(ask->frontend, ask->http, ERR_NOT_FOUND, "ServiceID \"%.*s\" does not exist",
                   BYTES_PRINT(target->id));
    } else if (target->kind == REGISTRY_CMD_CHECK_DEREGISTER) {
        web_refuse(ask->frontend, ask->http, ERR_NOT_FOUND, CONSUL_UNKNOWN_CHECK,
                   BYTES_PRINT(target->id));
    } else {
        web_refuse(ask->frontend, ask->http, ERR_NOT_FOUND, CONSUL_UNKNOWN_SERVICE,
                   BYTES_PRINT(target->id));
    }
}

/* Finds what has the target's ID, if the caller may change it. False: refused, or asked again
 * later. */
static bool choose_target(const struct web_ask *ask, struct agent_target *target)
{
    const bool of_check = target->kind == REGISTRY_CMD_CHECK_DEREGISTER;
    target->node = consul_node_of(ask, target->id, of_check);
    if (target->node == 0) {
        return false;
    }
    struct target_look look = {*target, ask->http->arena};
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, find_target, &look);
    if (err == ERR_OK && look.target.node == target->node) {
        *target = look.target;
        return !consul_refuse_id(ask, target->node, target->id, of_check, ACCESS_WRITE);
    }
    const bool is_cut_off = node_is_cut_off(ask->frontend->web->node);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        web_refuse(ask->frontend, ask->http, err, NULL);
    } else if (is_cut_off && (target->node != consul_self(ask) ||
                              consul_id_is_portable(ask, target->id, of_check))) {
        web_refuse(ask->frontend, ask->http, ERR_NO_LEADER, NULL); /* the others may know it */
    } else if (!is_cut_off && !ask->caught_up) {
        web_catch_up(ask);
    } else {
        refuse_unknown_target(ask, target);
    }
    return false;
}

/* Whether its service has the ID on another node now: this one may have been behind. */
static bool has_target_moved(const struct agent_write *write)
{
    struct target_look look = {write->target, write->ask.http->arena};
    return write->target.service.len > 0 &&
           node_peek(write->ask.frontend->web->edge, CATALOG_GROUP, find_target, &look) == ERR_OK &&
           bytes_eq_nocase(look.target.service, write->target.service);
}

static void refuse_targeted(struct web_write *write, const struct node_result *result)
{
    const struct agent_write *self = agent_write_of(write);
    if (result->verdict.err != ERR_NOT_FOUND) {
        web_refuse(write->op.frontend, write->op.request, result->verdict.err, "%s",
                   result->verdict.reason);
    } else if (!self->ask.caught_up && has_target_moved(self)) {
        web_catch_up(&self->ask);
    } else {
        refuse_unknown_target(&self->ask, &self->target);
    }
}

/* err: of encoding the body. The target may be gone before this is applied: from level 2 on no
 * namesake on another node is taken in its place. */
static void propose_targeted(const struct web_ask *ask, const struct agent_target *target,
                             enum err err, struct bytes body)
{
    struct agent_write *write = agent_write_new(ask);
    if (write == NULL) {
        return;
    }
    write->target = *target;
    write->registration.write.refused = refuse_targeted;
    if (target->kind == REGISTRY_CMD_CHECK_REGISTER) {
        write->registration.write.done = answer_registered;
    }
    struct buf aimed;
    buf_init(&aimed, COMMAND_MAX);
    if (err == ERR_OK && target->id.len > 0 && node_level(ask->frontend->web->node) > LEVEL_FIRST) {
        err = registry_aim_encode(target->kind, body, target->node, &aimed);
        body = buf_bytes(&aimed);
    }
    web_registration_start(&write->registration, err, target->kind, body);
    buf_done(&aimed);
}

/* ---- services -------------------------------------------------------------------------------- */

static void end_maintenance(struct web_write *write, const struct node_result *result)
{
    (void)result;
    struct agent_write *self = agent_write_of(write);
    const struct registry_maintenance maintenance = {.node = consul_self(&self->ask),
                                                     .instance_id = self->target.id};
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    write->done = answer_registered;
    enum err err = registry_maintenance_encode(&maintenance, &body);
    web_registration_start(&self->registration, err, REGISTRY_CMD_MAINTENANCE, buf_bytes(&body));
    buf_done(&body);
}

static void propose_registration(const struct web_ask *ask,
                                 const struct consul_registration *registration)
{
    struct agent_write *write = agent_write_new(ask);
    if (write == NULL) {
        return;
    }
    struct bytes id = registration->instance.id;
    const uint8_t *subject = arena_dup(ask->http->arena, id);
    write->target.id = bytes_of(subject, subject == NULL ? 0 : id.len);
    write->registration.write.done =
        consul_registration_ends_maintenance(ask, id) ? end_maintenance : answer_registered;
    struct registry_register reg = {
        .level = registration->level,
        .instance = &registration->instance,
        .checks = registration->checks,
        .check_count = registration->check_count,
        .replace_checks = web_flag(ask, "replace-existing-checks"),
        .one_machine = consul_is_one_machine(ask),
    };
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = registry_register_encode(&reg, &body);
    web_registration_start(&write->registration, err, REGISTRY_CMD_SERVICE_REGISTER,
                           buf_bytes(&body));
    buf_done(&body);
}

static void convert_to_cluster_names(const struct web_ask *ask,
                                     struct consul_registration *registration)
{
    struct registry_instance *instance = &registration->instance;
    instance->service = consul_cluster_name(ask, instance->service);
    instance->id = consul_cluster_id(ask, instance->id);
    for (uint32_t i = 0; i < registration->check_count; i++) {
        registration->checks[i].id = consul_cluster_id(ask, registration->checks[i].id);
        registration->checks[i].instance_id = instance->id;
    }
}

void consul_service_register(const struct web_ask *ask)
{
    json_t *root = NULL;
    struct err_note note = {0};
    if (consul_refuse_scope(ask) || !parse_body(ask, &root)) {
        return;
    }
    struct consul_registration registration = {.arena = ask->http->arena,
                                               .level = consul_level(ask)};
    enum err err = consul_decode_service(root, &registration, &note);
    if (err == ERR_OK) {
        convert_to_cluster_names(ask, &registration);
        registration.instance.node = consul_self(ask);
        registration.instance.document = ask->http->body;
        const char *reason = NULL;
        err = registry_instance_check(&registration.instance, registration.level, &reason);
        (void)(err == ERR_OK ? ERR_OK : err_note_set(&note, err, "%s", reason));
    }
    if (err == ERR_OK) {
        const struct registry_instance *instance = &registration.instance;
        if (!consul_refuse_registration(ask, instance) &&
            !consul_refuse_checks(ask, instance->node, instance->id, registration.checks,
                                  registration.check_count) &&
            !refuse_scripts(ask, registration.checks, registration.check_count) &&
            consul_keep_overridden_tags(ask, &registration.instance)) {
            consul_lend_token(ask, registration.checks, registration.check_count);
            propose_registration(ask, &registration);
        }
    } else {
        web_refuse(ask->frontend, ask->http, err, note.text[0] == '\0' ? NULL : "%s", note.text);
    }
    json_decref(root);
}

void consul_service_deregister(const struct web_ask *ask)
{
    if (consul_refuse_scope(ask) || consul_refuse_name(ask, "service ID")) {
        return;
    }
    struct agent_target target = {.kind = REGISTRY_CMD_SERVICE_DEREGISTER, .id = ask->rest};
    if (!choose_target(ask, &target)) {
        return;
    }
    if (consul_is_other_machines_instance(ask, target.node, target.id)) {
        web_refuse(ask->frontend, ask->http, ERR_NOT_FOUND,
                   CONSUL_UNKNOWN_SERVICE " Another machine has this ID: add ?node=NAME to "
                                          "deregister that instance.",
                   BYTES_PRINT(target.id));
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = registry_deregister_encode(target.node, target.id, &body);
    propose_targeted(ask, &target, err, buf_bytes(&body));
    buf_done(&body);
}

/* ---- maintenance ----------------------------------------------------------------------------- */

/* False: refused. */
static bool parse_enable(const struct web_ask *ask, bool *ret_enable)
{
    struct bytes value;
    if (!web_param(ask, "enable", &value) || value.len == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Missing value for enable");
        return false;
    }
    *ret_enable = bytes_eq_nocase(value, BYTES_LITERAL("true")) || bytes_eq_str(value, "1");
    if (*ret_enable || bytes_eq_nocase(value, BYTES_LITERAL("false")) || bytes_eq_str(value, "0")) {
        return true;
    }
    web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid value for enable: \"%.*s\"",
               BYTES_PRINT(value));
    return false;
}

struct standing_reason {
    struct registry_maintenance *maintenance;
    struct arena *arena;
};

/* Who asks for it again keeps the first reason, as in Consul. The name of a state is an override of
 * Eureka's and no reason: the last one counts. */
static enum err keep_first_reason(void *context, struct table_txn *txn)
{
    const struct standing_reason *standing = context;
    struct registry_maintenance *maintenance = standing->maintenance;
    struct registry_check check;
    enum registry_state state;
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    registry_maintenance_check(&check, maintenance->instance_id, maintenance->reason, id);
    enum err err = registry_check_get(txn, maintenance->node, check.id, &check);
    if (err == ERR_OK && !registry_state_parse(check.notes, &state) &&
        !registry_state_parse(maintenance->reason, &state)) {
        const uint8_t *first = arena_dup(standing->arena, check.notes);
        maintenance->reason =
            first != NULL ? bytes_of(first, check.notes.len) : maintenance->reason;
    }
    return err;
}

#define NO_REASON(of)                                                                              \
    "Maintenance mode is enabled for this " of                                                     \
    ", but no reason was provided. This is a default message."

/* An empty rest: of the node. */
static void set_maintenance(const struct web_ask *ask)
{
    struct registry_maintenance maintenance = {.instance_id = ask->rest};
    if (consul_refuse_scope(ask) || !parse_enable(ask, &maintenance.enable)) {
        return;
    }
    (void)web_param(ask, "reason", &maintenance.reason);
    if (maintenance.reason.len == 0) {
        maintenance.reason = ask->rest.len > 0 ? BYTES_LITERAL(NO_REASON("service"))
                                               : BYTES_LITERAL(NO_REASON("node"));
    }
    if (maintenance.reason.len > REGISTRY_NOTES_MAX) {
        web_refuse(ask->frontend, ask->http, ERR_TOO_LARGE, "the reason exceeds %d bytes",
                   REGISTRY_NOTES_MAX);
        return;
    }
    struct agent_target target = {
        .kind = REGISTRY_CMD_MAINTENANCE, .id = ask->rest, .node = consul_self(ask)};
    if (target.id.len > 0 && !choose_target(ask, &target)) {
        return;
    }
    maintenance.node = target.node;
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    if (maintenance.enable && ask->rest.len <= REGISTRY_ID_MAX) {
        struct standing_reason standing = {&maintenance, ask->http->arena};
        enum err found =
            node_peek(ask->frontend->web->edge, CATALOG_GROUP, keep_first_reason, &standing);
        (void)found; /* mostly it is the first time */
    }
    enum err err = registry_maintenance_encode(&maintenance, &body);
    if (err == ERR_OK && machine_level(consul_cfg(ask)->machine, REGISTRY_CMD_MAINTENANCE,
                                       buf_bytes(&body)) > node_level(ask->frontend->web->node)) {
        err = ERR_TOO_LARGE; /* only the next level's limits take it */
    }
    propose_targeted(ask, &target, err, buf_bytes(&body));
    buf_done(&body);
}

void consul_service_maintenance(const struct web_ask *ask)
{
    if (!consul_refuse_name(ask, "service ID")) {
        set_maintenance(ask);
    }
}

void consul_node_maintenance(const struct web_ask *ask)
{
    if (!web_refuse_access(ask, ACCESS_NODE, ACCESS_WRITE, consul_self_name(ask))) {
        set_maintenance(ask);
    }
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* The whole check, or a note. */
static enum err decode_agent_check(const struct web_ask *ask, const json_t *root,
                                   struct registry_check *check, struct err_note *note)
{
    enum err err = consul_decode_check(root, true, ask->http->arena, check, note);
    if (err == ERR_OK) {
        err = consul_fit_level(check, consul_level(ask), note);
    }
    if (err != ERR_OK) {
        return err;
    }
    if (check->name.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "Missing check name");
    }
    check->id = consul_cluster_id(ask, check->id.len == 0 ? check->name : check->id);
    check->instance_id = consul_cluster_id(ask, check->instance_id);
    check->node = consul_self(ask);
    const char *reason = NULL;
    err = registry_check_check(check, consul_level(ask), &reason);
    return err == ERR_OK ? ERR_OK : err_note_set(note, err, "%s", reason);
}

void consul_check_register(const struct web_ask *ask)
{
    json_t *root = NULL;
    struct registry_check check;
    struct err_note note = {0};
    if (consul_refuse_scope(ask) || !parse_body(ask, &root)) {
        return;
    }
    enum err err = decode_agent_check(ask, root, &check, &note);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
        json_decref(root);
        return;
    }
    const uint8_t *id = arena_dup(ask->http->arena, check.instance_id);
    struct agent_target target = {.kind = REGISTRY_CMD_CHECK_REGISTER,
                                  .id = bytes_of(id, id == NULL ? 0 : check.instance_id.len),
                                  .node = check.node};
    bool may = false;
    if (target.id.len != check.instance_id.len) {
        web_refuse(ask->frontend, ask->http, ERR_FULL, NULL);
    } else {
        may = target.id.len > 0
                  ? choose_target(ask, &target)
                  : !web_refuse_access(ask, ACCESS_NODE, ACCESS_WRITE, consul_self_name(ask));
    }
    if (may && !consul_refuse_checks(ask, target.node, target.id, &check, 1) &&
        !refuse_scripts(ask, &check, 1)) {
        struct buf body;
        buf_init(&body, COMMAND_MAX);
        check.node = target.node;
        consul_lend_token(ask, &check, 1);
        err = registry_check_register_encode(&check, &body);
        propose_targeted(ask, &target, err, buf_bytes(&body));
        buf_done(&body);
    }
    json_decref(root);
}

void consul_check_deregister(const struct web_ask *ask)
{
    if (consul_refuse_scope(ask) || consul_refuse_name(ask, "check ID")) {
        return;
    }
    struct agent_target target = {.kind = REGISTRY_CMD_CHECK_DEREGISTER, .id = ask->rest};
    if (!choose_target(ask, &target)) {
        return;
    }
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = registry_check_deregister_encode(target.node, target.id, &body);
    propose_targeted(ask, &target, err, buf_bytes(&body));
    buf_done(&body);
}

/* ---- leases ---------------------------------------------------------------------------------- */

static void renew_lease(const struct web_ask *ask, const struct node_lease *lease);

/* 404 makes clients register again, so it is said only when it is certain. */
static void on_renewed(struct web_renew *renew, enum err err)
{
    struct web_ask ask = {.frontend = renew->op.frontend, .http = renew->op.request};
    if (err == ERR_CONFLICT && renew->lease.node == 0) {
        struct node_lease lease = renew->lease;
        lease.node = consul_node_of(&ask, lease.check_id, true);
        if (lease.node != 0) {
            renew_lease(&ask, &lease);
        }
    } else if (err == ERR_OK) {
        web_answer_text(&ask, 200, NULL, "");
    } else if (err == ERR_NOT_FOUND) {
        web_refuse(ask.frontend, ask.http, err, CONSUL_UNKNOWN_CHECK " " CONSUL_NOT_TTL,
                   BYTES_PRINT(renew->lease.check_id), BYTES_PRINT(renew->lease.check_id));
    } else if (err == ERR_DENIED) {
        web_refuse_status(ask.frontend, ask.http, 500, "no_ttl", CONSUL_NOT_TTL,
                          BYTES_PRINT(renew->lease.check_id));
    } else {
        web_refuse(ask.frontend, ask.http, err, NULL);
    }
}

static void renew_lease(const struct web_ask *ask, const struct node_lease *lease)
{
    uint32_t node = lease->node != 0 ? lease->node : consul_self(ask);
    if (consul_refuse_id(ask, node, lease->check_id, true, ACCESS_WRITE)) {
        return;
    }
    struct web_renew *renew = web_op_new(ask->frontend, ask->http, sizeof(*renew));
    if (renew != NULL) {
        renew->lease = *lease;
        renew->done = on_renewed;
        web_renew_start(renew);
    }
}

static void renew_check(const struct web_ask *ask, enum registry_status status, struct bytes output)
{
    struct node_lease lease = {.check_id = ask->rest, .status = (int)status, .output = output};
    if (!consul_id_is_portable(ask, ask->rest, true)) {
        lease.node = consul_agent_of(ask->http).len > 0
                         ? consul_agent_node_of(ask, ask->rest, CONSUL_ID_OF_TTL)
                         : consul_node_of(ask, ask->rest, true);
        if (lease.node == 0) {
            return;
        }
    }
    renew_lease(ask, &lease);
}

static void renew_with_note(const struct web_ask *ask, enum registry_status status)
{
    struct bytes note = {NULL, 0};
    if (consul_refuse_scope(ask) || consul_refuse_name(ask, "check ID")) {
        return;
    }
    (void)web_param(ask, "note", &note);
    renew_check(ask, status, note);
}

void consul_check_pass(const struct web_ask *ask)
{
    renew_with_note(ask, REGISTRY_PASSING);
}

void consul_check_warn(const struct web_ask *ask)
{
    renew_with_note(ask, REGISTRY_WARNING);
}

void consul_check_fail(const struct web_ask *ask)
{
    renew_with_note(ask, REGISTRY_CRITICAL);
}

void consul_check_update(const struct web_ask *ask)
{
    json_t *root = NULL;
    struct err_note note = {0};
    struct bytes status = {NULL, 0};
    struct bytes output = {NULL, 0};
    enum registry_status parsed = REGISTRY_CRITICAL;
    if (consul_refuse_scope(ask) || consul_refuse_name(ask, "check ID") ||
        !parse_body(ask, &root)) {
        return;
    }
    const struct web_field fields[] = {
        {"status", WEB_STRING, &status},
        {"output", WEB_STRING, &output},
    };
    enum err err = web_json_fields(root, fields, sizeof(fields) / sizeof(fields[0]), &note);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "Request decode failed: %s", note.text);
    } else if (!registry_status_parse(status, &parsed)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid check status: '%.*s'",
                   BYTES_PRINT(status));
    } else {
        uint8_t *copy = arena_dup(ask->http->arena, output);
        renew_check(ask, parsed, bytes_of(copy, copy == NULL ? 0 : output.len));
    }
    json_decref(root);
}
