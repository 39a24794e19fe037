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

struct bytes consul_self_name(const struct web_ask *ask)
{
    struct bytes agent = consul_agent_of(ask->http);
    return agent.len > 0 ? agent : bytes_of_str(consul_cfg(ask)->name);
}

struct agent_lookup {
    struct bytes name;
    uint32_t node;
};

static enum err agent_find(void *context, struct table_txn *txn)
{
    struct agent_lookup *lookup = context;
    return external_node_number_by_name(txn, lookup->name, &lookup->node);
}

uint32_t consul_self(const struct web_ask *ask)
{
    struct agent_lookup lookup = {.name = consul_agent_of(ask->http)};
    if (lookup.name.len == 0) {
        return (uint32_t)consul_cfg(ask)->id;
    }
    return node_peek(ask->frontend->web->edge, CATALOG_GROUP, agent_find, &lookup) == ERR_OK
               ? lookup.node
               : CONSUL_NO_NODE;
}

bool consul_refuse_agent(const struct web_ask *ask)
{
    static const char *const NEED_NODE[] = {
        "/v1/agent/service",  "/v1/agent/check",   "/v1/agent/maintenance", "/v1/agent/health/",
        "/v1/session/create", CONSUL_AGENT_CHECKS, CONSUL_AGENT_REPORT};
    struct bytes name = consul_agent_of(ask->http);
    bool needs = false;
    for (size_t i = 0; i < COUNT_OF(NEED_NODE) && name.len > 0; i++) {
        needs = needs || bytes_has_prefix(ask->http->path, bytes_of_str(NEED_NODE[i]));
    }
    if (!needs || consul_self(ask) != CONSUL_NO_NODE) {
        return false;
    }
    if (!ask->caught_up) {
        web_catch_up(ask);
    } else {
        web_refuse_status(
            ask->frontend, ask->http, 503, CONSUL_AGENT_UNKNOWN,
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

static enum err agent_judge_claim(void *context, struct table_txn *txn)
{
    const struct web_ask *ask = context;
    struct bytes name = consul_agent_of(ask->http);
    struct member member;
    enum err err = external_node_any_find(txn, name, &member);
    if (err == ERR_OK && (!registry_is_outside(member.node) ||
                          (consul_agent_is_there(txn, &member) && member.state == MEMBER_ALIVE &&
                           !bytes_eq(member_host(&member), ask->rest)))) {
        return ERR_CONFLICT;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

void consul_agent_claim(const struct web_ask *ask)
{
    struct web_ask copy = *ask;
    struct bytes name = consul_self_name(ask);
    if (web_refuse_access(ask, ACCESS_NODE, ACCESS_WRITE, name)) {
        return;
    }
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, agent_judge_claim, &copy);
    if (err == ERR_OK) {
        web_answer_text(ask, 200, NULL, "");
    } else {
        web_refuse(ask->frontend, ask->http, err,
                   err == ERR_CONFLICT ? "the name \"%.*s\" is in use by a server or by a live "
                                         "agent at another address: choose a different -node"
                                       : NULL,
                   BYTES_PRINT(name));
    }
}

/* ---- an agent's checks ----------------------------------------------------------------------- */

/* Rejects the request unless it comes from an agent with write permission on its node. Returns true
 * if it was rejected. */
static bool agent_refuse_other(const struct web_ask *ask)
{
    if (web_refuse_access(ask, ACCESS_NODE, ACCESS_WRITE, consul_self_name(ask))) {
        return true;
    }
    if (consul_agent_of(ask->http).len == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "only client agents can use this endpoint");
        return true;
    }
    return false;
}

struct agent_listing {
    uint32_t node;
    struct writer names;
    struct buf entry;
};

static void agent_list_name(struct agent_listing *listing, struct bytes kind, struct bytes id)
{
    write_varint(&listing->names, kind.len + id.len);
    write_raw(&listing->names, kind);
    write_raw(&listing->names, id);
}

static enum err agent_list_service(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    (void)status;
    agent_list_name(context, BYTES_LITERAL("service/"), instance->id);
    return ERR_OK;
}

/* Adds a check to the agent's listing, without the fields that change often and are irrelevant to
 * the agent. */
static enum err agent_list_check(void *context, const struct registry_check *check)
{
    struct agent_listing *listing = context;
    struct registry_check bare = *check;
    bare.output = BYTES_LITERAL("");
    bare.owner = 0;
    bare.modify_index = 0;
    bare.critical_since_ms = 0;
    if ((check->instance_id.len == 0 || registry_is_maintenance(check->id)) &&
        !bytes_eq_str(check->id, CONSUL_AGENT_BEAT)) {
        agent_list_name(listing, BYTES_LITERAL("check/"), check->id);
    }
    return prober_runs(check->type) ? registry_entry_add(&bare, &listing->entry) : ERR_OK;
}

static enum err agent_list(void *context, struct table_txn *txn)
{
    struct agent_listing *listing = context;
    enum err err = registry_node_instances(txn, listing->node, agent_list_service, listing);
    if (err == ERR_OK) {
        err = registry_node_checks(txn, listing->node, agent_list_check, listing);
    }
    write_varint(&listing->names, 0);
    write_raw(&listing->names, buf_bytes(&listing->entry));
    TRY(err);
    return listing->names.err;
}

void consul_agent_definitions(const struct web_ask *ask)
{
    struct buf *out = ask->http->out;
    struct agent_listing listing = {.node = consul_self(ask), .names = writer_of(out)};
    struct bytes known = {NULL, 0};
    char hash[CONSUL_AGENT_HASH_MAX];
    if (agent_refuse_other(ask)) {
        return;
    }
    buf_init(&listing.entry, CONSUL_AGENT_CHECKS_BYTES_MAX / 2);
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, agent_list, &listing);
    buf_done(&listing.entry);
    text_hex64(hash_bytes((struct hash_seed){0, 0}, buf_bytes(out)), hash);
    bool same = web_param(ask, "known", &known) && bytes_eq_str(known, hash);
    if (err != ERR_OK || same) {
        buf_clear(out);
    }
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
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
                                           node_is_cut_off(ask->frontend->web->node) ? 2 : 1,
                                       .body = buf_bytes(out)};
    http_respond(ask->http, &answer);
}

static void agent_on_reported(struct web_renew *renew, enum err err)
{
    const struct web_ask ask = {.frontend = renew->op.frontend, .http = renew->op.request};
    if (err == ERR_OK) {
        web_answer_text(&ask, 200, NULL, "");
    } else {
        /* ERR_DENIED means that the check is not a TTL check. Such a serfHealth check was written
         * by another client, so report it as missing. */
        web_refuse(ask.frontend, ask.http, err == ERR_DENIED ? ERR_NOT_FOUND : err, NULL);
    }
}

void consul_agent_report(const struct web_ask *ask)
{
    struct bytes word = {NULL, 0};
    enum registry_status status = REGISTRY_CRITICAL;
    if (agent_refuse_other(ask) || consul_refuse_name(ask, "check ID")) {
        return;
    }
    if (!web_param(ask, "status", &word) || !registry_status_parse(word, &status)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "Invalid check status");
        return;
    }
    struct web_renew *renew = web_op_new(ask->frontend, ask->http, sizeof(*renew));
    if (renew != NULL) {
        renew->lease = (struct node_lease){.node = consul_self(ask),
                                           .check_id = ask->rest,
                                           .status = (int)status,
                                           .output = ask->http->body};
        renew->done = agent_on_reported;
        web_renew_start(renew);
    }
}

/* ---- an agent's service and check IDs -------------------------------------------------------- */

struct agent_owning {
    uint32_t node;
    struct bytes id;
    bool of_check;
    bool is_probed;
};

static enum err agent_look_at_id(void *context, struct table_txn *txn)
{
    struct agent_owning *owning = context;
    struct registry_instance instance;
    struct registry_check check;
    enum err err = owning->of_check
                       ? registry_check_get(txn, owning->node, owning->id, &check)
                       : registry_instance_on(txn, owning->node, owning->id, &instance);
    owning->is_probed = err == ERR_OK && owning->of_check && prober_runs(check.type);
    return owning->of_check && bytes_eq_str(owning->id, CONSUL_AGENT_BEAT) ? ERR_NOT_FOUND : err;
}

uint32_t consul_agent_node_of(const struct web_ask *ask, struct bytes id, enum consul_agent_id kind)
{
    struct agent_owning owning = {
        .node = consul_self(ask), .id = id, .of_check = kind != CONSUL_ID_OF_SERVICE};
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, agent_look_at_id, &owning);
    if (err == ERR_OK && kind == CONSUL_ID_OF_TTL && owning.is_probed) {
        web_refuse_status(ask->frontend, ask->http, 500, "no_ttl", CONSUL_NOT_TTL, BYTES_PRINT(id));
    } else if (err == ERR_OK) {
        return owning.node;
    } else if (err != ERR_NOT_FOUND) {
        web_refuse(ask->frontend, ask->http, err, NULL);
    } else if (!ask->caught_up && ask->route != NULL) {
        web_catch_up(ask);
    } else if (owning.of_check) {
        web_refuse(ask->frontend, ask->http, err, CONSUL_UNKNOWN_CHECK " " CONSUL_NOT_TTL,
                   BYTES_PRINT(id), BYTES_PRINT(id));
    } else {
        web_refuse(ask->frontend, ask->http, err, CONSUL_UNKNOWN_SERVICE, BYTES_PRINT(id));
    }
    return 0;
}
