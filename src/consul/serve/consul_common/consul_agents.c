/* Implements the Consul frontend's support for agents: identifying the agent of a request, claiming
 * names, and listing and reporting checks. */
#include "consul_common/consul_agents.h"

#include "consul_common/consul_common.h"
#include "external_node/external_node.h"
#include "prober/prober.h"
#include "registry/registry_entry.h"
#include "tls/tls.h"

/* ---- identifying the agent ------------------------------------------------------------------- */

struct bytes consul_agent_of(struct http_request *request)
{
    struct bytes name = http_request_header(request, BYTES_LITERAL(CONSUL_AGENT_NAME));
    const struct tls *tls = name.len > 0 ? http_request_tls(request) : NULL;
    bool believed = name.len == 0 || (tls != NULL && tls_key_id(tls) != NULL) ||
                    !http_request_is_from_afar(request);
    return believed ? name : BYTES_LITERAL("");
}

struct bytes consul_self_name(const struct web_ask *request)
{
    struct bytes agent = consul_agent_of(request->http);
    return agent.len > 0 ? agent : bytes_of_str(consul_cfg(request)->name);
}

struct agent_node_lookup {
    struct bytes name;
    uint32_t node;
};

static enum err find_agent_node(void *context, struct table_txn *txn)
{
    struct agent_node_lookup *lookup = context;
    return external_node_number_by_name(txn, lookup->name, &lookup->node);
}

uint32_t consul_self(const struct web_ask *request)
{
    struct agent_node_lookup lookup = {.name = consul_agent_of(request->http)};
    if (lookup.name.len == 0) {
        return (uint32_t)consul_cfg(request)->id;
    }
    return node_peek(request->frontend->web->edge, CATALOG_GROUP, find_agent_node, &lookup) ==
                   ERR_OK
               ? lookup.node
               : CONSUL_NO_NODE;
}

bool consul_refuse_agent(const struct web_ask *request)
{
    static const char *const NEED_NODE[] = {
        "/v1/agent/service",  "/v1/agent/check",   "/v1/agent/maintenance", "/v1/agent/health/",
        "/v1/session/create", CONSUL_AGENT_CHECKS, CONSUL_AGENT_REPORT};
    struct bytes name = consul_agent_of(request->http);
    bool needs = false;
    for (size_t i = 0; i < COUNT_OF(NEED_NODE) && name.len > 0; i++) {
        needs = needs || bytes_has_prefix(request->http->path, bytes_of_str(NEED_NODE[i]));
    }
    if (!needs || consul_self(request) != CONSUL_NO_NODE) {
        return false;
    }
    if (!request->caught_up) {
        web_catch_up(request);
    } else {
        web_refuse_status(
            request->frontend, request->http, 503, CONSUL_AGENT_UNKNOWN,
            "agent \"%.*s\" is not registered as a node of the cluster: see the agent's log",
            BYTES_PRINT(name));
    }
    return true;
}

bool consul_agent_is_there(struct table_txn *txn, struct member *member)
{
    struct registry_check beat;
    bool is =
        registry_is_outside(member->node) &&
        registry_check_get(txn, member->node, BYTES_LITERAL(CONSUL_AGENT_BEAT), &beat) == ERR_OK &&
        beat.type == REGISTRY_CHECK_TTL;
    if (is) {
        member->state = beat.status == REGISTRY_CRITICAL ? MEMBER_UNSEEN : MEMBER_ALIVE;
    }
    return is;
}

/* ---- claiming an agent name ------------------------------------------------------------------ */

static enum err check_agent_name_is_free(void *context, struct table_txn *txn)
{
    const struct web_ask *request = context;
    struct bytes name = consul_agent_of(request->http);
    struct member member;
    enum err err = external_node_any_find(txn, name, &member);
    if (err == ERR_OK && (!registry_is_outside(member.node) ||
                          (consul_agent_is_there(txn, &member) && member.state == MEMBER_ALIVE &&
                           !bytes_eq(member_host(&member), request->rest)))) {
        return ERR_CONFLICT;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

void consul_agent_claim(const struct web_ask *request)
{
    struct web_ask copy = *request;
    struct bytes name = consul_self_name(request);
    if (web_refuse_access(request, ACCESS_NODE, ACCESS_WRITE, name)) {
        return;
    }
    enum err err =
        node_peek(request->frontend->web->edge, CATALOG_GROUP, check_agent_name_is_free, &copy);
    if (err == ERR_OK) {
        web_answer_text(request, 200, NULL, "");
    } else {
        web_refuse(request->frontend, request->http, err,
                   err == ERR_CONFLICT ? "the name \"%.*s\" is in use by a server or by a live "
                                         "agent at another address: choose a different -node"
                                       : NULL,
                   BYTES_PRINT(name));
    }
}

/* ---- an agent's checks ----------------------------------------------------------------------- */

/* Rejects the request unless it comes from an agent with write permission on its node. Returns true
 * if it was rejected. */
static bool reject_non_agent(const struct web_ask *request)
{
    if (web_refuse_access(request, ACCESS_NODE, ACCESS_WRITE, consul_self_name(request))) {
        return true;
    }
    if (consul_agent_of(request->http).len == 0) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "only client agents can use this endpoint");
        return true;
    }
    return false;
}

struct agent_registration_list {
    uint32_t node;
    struct writer names;
    struct buf entry;
};

static void append_registration_name(struct agent_registration_list *listing, struct bytes kind,
                                     struct bytes id)
{
    write_varint(&listing->names, kind.len + id.len);
    write_raw(&listing->names, kind);
    write_raw(&listing->names, id);
}

static enum err add_service_to_agent_listing(void *context,
                                             const struct registry_instance *instance,
                                             enum registry_status status)
{
    (void)status;
    append_registration_name(context, BYTES_LITERAL("service/"), instance->id);
    return ERR_OK;
}

/* Adds a check to the agent's listing, without the fields that change often and are irrelevant to
 * the agent. */
static enum err add_check_to_agent_listing(void *context, const struct registry_check *check)
{
    struct agent_registration_list *listing = context;
    struct registry_check bare = *check;
    bare.output = BYTES_LITERAL("");
    bare.owner = 0;
    bare.modify_index = 0;
    bare.critical_since_ms = 0;
    if ((check->instance_id.len == 0 || registry_is_maintenance(check->id)) &&
        !bytes_eq_str(check->id, CONSUL_AGENT_BEAT)) {
        append_registration_name(listing, BYTES_LITERAL("check/"), check->id);
    }
    return prober_runs(check->type) ? registry_entry_append_check(&bare, &listing->entry) : ERR_OK;
}

static enum err build_agent_listing(void *context, struct table_txn *txn)
{
    struct agent_registration_list *listing = context;
    enum err err =
        registry_node_instances(txn, listing->node, add_service_to_agent_listing, listing);
    if (err == ERR_OK) {
        err = registry_node_checks(txn, listing->node, add_check_to_agent_listing, listing);
    }
    write_varint(&listing->names, 0);
    write_raw(&listing->names, buf_bytes(&listing->entry));
    TRY(err);
    return listing->names.err;
}

void consul_agent_definitions(const struct web_ask *request)
{
    struct buf *out = request->http->out;
    struct agent_registration_list listing = {.node = consul_self(request),
                                              .names = writer_of(out)};
    struct bytes known = {NULL, 0};
    char hash[CONSUL_AGENT_HASH_MAX];
    if (reject_non_agent(request)) {
        return;
    }
    buf_init(&listing.entry, CONSUL_AGENT_CHECKS_BYTES_MAX / 2);
    enum err err =
        node_peek(request->frontend->web->edge, CATALOG_GROUP, build_agent_listing, &listing);
    buf_done(&listing.entry);
    text_hex64(hash_bytes((struct hash_seed){0, 0}, buf_bytes(out)), hash);
    bool same = web_param(request, "known", &known) && bytes_eq_str(known, hash);
    if (err != ERR_OK || same) {
        buf_clear(out);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
        return;
    }
    /* A server that is partitioned from the cluster adds X-Consul-KnownLeader: false, so that the
     * agent switches servers. Otherwise the other nodes would not receive the agent's
     * heartbeats. */
    const struct http_field fields[] = {
        {BYTES_LITERAL("ETag"), bytes_of_str(hash)},
        {BYTES_LITERAL("X-Consul-KnownLeader"), BYTES_LITERAL("false")}};
    const struct http_answer answer = {.status = same ? 304 : 200,
                                       .fields = fields,
                                       .field_count =
                                           node_is_cut_off(request->frontend->web->node) ? 2 : 1,
                                       .body = buf_bytes(out)};
    http_respond(request->http, &answer);
}

static void respond_to_check_status_report(struct web_renew *renew, enum err err)
{
    const struct web_ask request = {.frontend = renew->op.frontend, .http = renew->op.request};
    if (err == ERR_OK) {
        web_answer_text(&request, 200, NULL, "");
    } else {
        /* ERR_DENIED means that the check is not a TTL check. Such a serfHealth check was written
         * by another client, so report it as missing. */
        web_refuse(request.frontend, request.http, err == ERR_DENIED ? ERR_NOT_FOUND : err, NULL);
    }
}

void consul_agent_report(const struct web_ask *request)
{
    struct bytes word = {NULL, 0};
    enum registry_status status = REGISTRY_CRITICAL;
    if (reject_non_agent(request) || consul_refuse_name(request, "check ID")) {
        return;
    }
    if (!web_param(request, "status", &word) || !registry_status_parse(word, &status)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Invalid check status");
        return;
    }
    struct web_renew *renew = web_op_new(request->frontend, request->http, sizeof(*renew));
    if (renew != NULL) {
        renew->lease = (struct node_lease){.node = consul_self(request),
                                           .check_id = request->rest,
                                           .status = (int)status,
                                           .output = request->http->body};
        renew->done = respond_to_check_status_report;
        web_renew_start(renew);
    }
}

/* ---- an agent's service and check IDs -------------------------------------------------------- */

struct agent_service_or_check_lookup {
    uint32_t node;
    struct bytes id;
    bool of_check;
    bool is_probed;
};

static enum err find_agent_service_or_check(void *context, struct table_txn *txn)
{
    struct agent_service_or_check_lookup *owning = context;
    struct registry_instance instance;
    struct registry_check check;
    enum err err = owning->of_check
                       ? registry_check_get(txn, owning->node, owning->id, &check)
                       : registry_instance_on(txn, owning->node, owning->id, &instance);
    owning->is_probed = err == ERR_OK && owning->of_check && prober_runs(check.type);
    return owning->of_check && bytes_eq_str(owning->id, CONSUL_AGENT_BEAT) ? ERR_NOT_FOUND : err;
}

uint32_t consul_agent_node_of(const struct web_ask *request, struct bytes id,
                              enum consul_service_or_check_id_kind kind)
{
    struct agent_service_or_check_lookup owning = {
        .node = consul_self(request), .id = id, .of_check = kind != CONSUL_ID_OF_SERVICE};
    enum err err = node_peek(request->frontend->web->edge, CATALOG_GROUP,
                             find_agent_service_or_check, &owning);
    if (err == ERR_OK && kind == CONSUL_ID_OF_TTL && owning.is_probed) {
        web_refuse_status(request->frontend, request->http, 500, "no_ttl", CONSUL_NOT_TTL,
                          BYTES_PRINT(id));
    } else if (err == ERR_OK) {
        return owning.node;
    } else if (err != ERR_NOT_FOUND) {
        web_refuse(request->frontend, request->http, err, NULL);
    } else if (!request->caught_up && request->route != NULL) {
        web_catch_up(request);
    } else if (owning.of_check) {
        web_refuse(request->frontend, request->http, err, CONSUL_UNKNOWN_CHECK " " CONSUL_NOT_TTL,
                   BYTES_PRINT(id), BYTES_PRINT(id));
    } else {
        web_refuse(request->frontend, request->http, err, CONSUL_UNKNOWN_SERVICE, BYTES_PRINT(id));
    }
    return 0;
}
