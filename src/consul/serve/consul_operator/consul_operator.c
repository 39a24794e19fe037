/* Handles Consul's /v1/operator, and the /v1/agent requests that concern cluster members.
 *
 * Source: Consul's HTTP API, "Operator" and "Agent". Responses are built from this node's copy of
 * the Raft configuration and the member table, so they do not need a leader. */
#include "consul_operator/consul_operator.h"
#include "clk/clk_now.h"
#include "consul_acl/consul_acl.h"
#include "external_node/external_node_departed.h"
#include "filter/filter.h"
#include "level/level.h"
#include "member/member_autopilot.h"
#include "process/process.h"
#include "text/text.h"
#include "txn/txn.h"
#include "web_handlers/web_leader_transfer.h"

#include <stdio.h>

enum {
    RELAY_FACTOR_MAX = 5,
    KEYRING_TEXT_MAX = 16 * 1024,
    CONSUL_GOSSIP_PORT = 8301,
    LEAVE_COMMAND_MAX = 1024
};

/* ---- the servers ----------------------------------------------------------------------------- */

struct raft_server_health_list {
    struct node_status status;
    struct consul_autopilot_summary autopilot;
    uint32_t count;

    struct raft_server_health {
        /* borrowed from the snapshot; only `node` is set if the member has no row yet */
        struct member member;
        char id[CONSUL_NODE_ID_TEXT];
        bool votes;
        bool leads;
        bool is_healthy;
    } rows[RAFT_MEMBERS_MAX];
};

static enum err collect_server_health(struct raft_server_health_list *servers,
                                      struct node_edge *edge, struct table_txn *txn)
{
    node_status_get(edge, &servers->status);
    const struct raft_view *meta = &servers->status.meta;
    bool is_led = meta->leader != 0;
    uint32_t voters = 0;
    uint32_t healthy_voters = 0;
    bool are_whole = true; /* if false, some queue messages may exist on only one disk */
    struct member_pilot config;
    TRY(member_pilot_get(txn, &config));
    servers->count = meta->config.count;
    servers->autopilot =
        (struct consul_autopilot_summary){.is_healthy = is_led, .servers = servers->count};
    enum err err = ERR_OK;
    for (uint32_t i = 0; i < servers->count; i++) {
        const struct raft_member *instance_key = &meta->config.members[i];
        struct raft_server_health *row = &servers->rows[i];
        row->member = (struct member){.node = instance_key->node, .state = MEMBER_UNSEEN};
        err = member_get(txn, instance_key->node, &row->member);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        consul_node_id_text(&row->member, row->id);
        row->votes = raft_member_votes(instance_key);
        row->leads = instance_key->node == meta->leader;
        const struct node *node = node_edge_node(edge);
        bool is_whole = node_config(node)->payloads->incomplete(node, instance_key->node) == 0;
        are_whole = are_whole && is_whole;
        row->is_healthy = is_led && is_whole && row->member.state == MEMBER_ALIVE &&
                          row->member.lag <= config.trailing_max;
        voters += row->votes ? 1 : 0;
        healthy_voters += row->votes && row->is_healthy ? 1 : 0;
        servers->autopilot.is_healthy = servers->autopilot.is_healthy && row->is_healthy;
    }
    uint32_t majority = voters / 2 + 1;
    servers->autopilot.failure_tolerance =
        are_whole && healthy_voters > majority ? healthy_voters - majority : 0;
    return ERR_OK;
}

struct server_health_read {
    struct node_edge *edge;
    const struct web_ask *request;
    /* may be NULL */
    void (*answer)(const struct web_ask *request, const struct raft_server_health_list *servers);
    struct consul_autopilot_summary autopilot;
};

static enum err read_server_health(void *context, struct table_txn *txn)
{
    struct server_health_read *read = context;
    struct raft_server_health_list *servers = mem_alloc(sizeof(*servers));
    enum err err = collect_server_health(servers, read->edge, txn);
    read->autopilot = servers->autopilot;
    if (err == ERR_OK && read->answer != NULL) {
        read->answer(read->request, servers);
    }
    mem_free(servers);
    return err;
}

enum err consul_autopilot_get(struct node_edge *edge,
                              struct consul_autopilot_summary *ret_autopilot)
{
    struct server_health_read read = {.edge = edge};
    enum err err = node_peek(edge, 0, read_server_health, &read);
    *ret_autopilot = read.autopilot;
    return err;
}

static void read_server_health_and_call(
    const struct web_ask *request,
    void (*answer)(const struct web_ask *request, const struct raft_server_health_list *servers))
{
    struct server_health_read read = {
        .edge = request->frontend->web->edge, .request = request, .answer = answer};
    enum err err =
        consul_refuse_scope(request) ? ERR_OK : node_peek(read.edge, 0, read_server_health, &read);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
}

/* ---- Raft ------------------------------------------------------------------------------------ */

static void respond_raft_configuration(const struct web_ask *request,
                                       const struct raft_server_health_list *servers)
{
    struct json_out out;
    web_json_object_begin(request, &out);
    json_out_field_array(&out, "Servers");
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        uint64_t last = servers->status.meta.last;
        json_out_object(&out);
        json_out_field_str(&out, "ID", row->id);
        json_out_field_bytes(&out, "Node", row->member.name);
        json_out_field_bytes(&out, "Address", row->member.peer_address);
        json_out_field_bool(&out, "Leader", row->leads);
        json_out_field_str(&out, "ProtocolVersion", "3");
        json_out_field_bool(&out, "Voter", row->votes);
        json_out_field_u64(&out, "LastIndex", last > row->member.lag ? last - row->member.lag : 0);
        json_out_object_end(&out);
    }
    json_out_array_end(&out);
    json_out_field_u64(&out, "Index", servers->status.meta.config_index);
    web_send_json_object(request, &out);
}

void consul_raft_configuration(const struct web_ask *request)
{
    read_server_health_and_call(request, respond_raft_configuration);
}

/* Finds a server by ID or address. If there is no such server, rejects the request as Consul does
 * and returns NULL. */
static const struct raft_server_health *
find_server_or_reject(const struct web_ask *request, const struct raft_server_health_list *servers,
                      bool by_id, struct bytes text)
{
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        if (bytes_eq(text, by_id ? bytes_of_str(row->id) : row->member.peer_address)) {
            return row;
        }
    }
    web_refuse_status(request->frontend, request->http, 500, "no_such_member",
                      "%s \"%.*s\" was not found in the Raft configuration",
                      by_id ? "id" : "address", BYTES_PRINT(text));
    return NULL;
}

static void respond_removed(struct web_write *write, const struct node_result *result)
{
    (void)result;
    http_respond(write->op.request, &(struct http_answer){.status = 200});
}

static void remove_server(const struct web_ask *request, uint32_t node)
{
    struct web_write *write = web_op_new(request->frontend, request->http, sizeof(*write));
    if (write != NULL) {
        struct buf body;
        buf_init(&body, LEAVE_COMMAND_MAX);
        write->done = respond_removed;
        enum err err = member_leave_encode(node, &body);
        web_write_start(write, err, MEMBER_CMD_LEAVE, buf_bytes(&body));
        buf_done(&body);
    }
}

static void remove_peer_by_id_or_address(const struct web_ask *request,
                                         const struct raft_server_health_list *servers)
{
    struct bytes id = {NULL, 0};
    struct bytes address = {NULL, 0};
    (void)web_param(request, "id", &id);
    (void)web_param(request, "address", &address);
    if ((id.len > 0) == (address.len > 0)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Must specify either ?id with the server's ID or ?address with IP:port of peer "
                   "to remove");
        return;
    }
    const struct raft_server_health *row =
        find_server_or_reject(request, servers, id.len > 0, id.len > 0 ? id : address);
    if (row != NULL) {
        remove_server(request, row->member.node);
    }
}

void consul_raft_peer(const struct web_ask *request)
{
    read_server_health_and_call(request, remove_peer_by_id_or_address);
}

/* Redirects the client to the leader, which may not accept a forwarded transfer below feature level
 * 4. Rejects the request if the client cannot reach the leader. */
static void redirect_to_leader(const struct web_ask *request, const struct member *leader,
                               const struct raft_server_health *to)
{
    char location[MEMBER_ADDRESS_MAX + 128];
    struct bytes at = leader->http_address;
    bool is_reached = at.len > 0 && http_request_tls(request->http) == NULL &&
                      (consul_is_one_machine(request) || !text_is_this_machine(text_host_of(at)));
    if (!is_reached) {
        web_refuse_status(request->frontend, request->http, 500, err_name(ERR_NOT_LEADER),
                          "only the leader can transfer leadership: send the request to %.*s",
                          BYTES_PRINT(leader->name));
        return;
    }
    (void)snprintf(location, sizeof(location), "http://%.*s/v1/operator/raft/transfer-leader?id=%s",
                   BYTES_PRINT(at), to == NULL ? "" : to->id);
    const struct http_field field = {BYTES_LITERAL("Location"), bytes_of_str(location)};
    http_respond(request->http,
                 &(struct http_answer){.status = 307, .fields = &field, .field_count = 1});
}

static void transfer_leadership(const struct web_ask *request,
                                const struct raft_server_health_list *servers)
{
    struct bytes id = {NULL, 0};
    (void)web_param(request, "id", &id);
    const struct raft_server_health *to =
        id.len > 0 ? find_server_or_reject(request, servers, true, id) : NULL;
    if (id.len > 0 && to == NULL) {
        return;
    }
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        if (row->leads && (row->member.node == consul_cfg(request)->id ||
                           node_level(request->frontend->web->node) >= LEVEL_FOURTH)) {
            web_lead(request, to == NULL ? 0 : to->member.node, "Success");
            return;
        }
        if (row->leads) {
            redirect_to_leader(request, &row->member, to);
            return;
        }
    }
    web_refuse(request->frontend, request->http, ERR_NO_LEADER, NULL);
}

void consul_raft_transfer(const struct web_ask *request)
{
    read_server_health_and_call(request, transfer_leadership);
}

/* ---- autopilot ------------------------------------------------------------------------------- */

static void on_autopilot_config_applied(struct web_write *write, const struct node_result *result)
{
    const struct web_ask request = {.frontend = write->op.frontend, .http = write->op.request};
    web_answer_text(&request, 200, "application/json",
                    result->verdict.value != 0 ? "true" : "false");
}

/* Replaces the autopilot configuration. As in Consul, omitted fields become zero. */
static void set_autopilot(const struct web_ask *request)
{
    struct member_pilot config = {.removes_dead = false};
    const struct web_field fields[] = {
        {"cleanupdeadservers", WEB_BOOL, &config.removes_dead},
        {"lastcontactthreshold", WEB_DURATION, &config.contact_ms},
        {"serverstabilizationtime", WEB_DURATION, &config.settling_ms},
        {"maxtrailinglogs", WEB_COUNT, &config.trailing_max},
        {"minquorum", WEB_COUNT, &config.voters_min},
        {"redundancyzonetag", WEB_STRING, &config.zone_tag},
        {"disableupgrademigration", WEB_BOOL, &config.no_migration},
        {"upgradeversiontag", WEB_STRING, &config.version_tag},
    };
    json_t *root = NULL;
    struct err_note note = {.text = "a tag is too long"};
    struct bytes cas = {NULL, 0};
    bool compares = web_param(request, "cas", &cas);
    if (compares && text_parse_u64(cas, &config.modify_index) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Error parsing cas value: \"%.*s\"", BYTES_PRINT(cas));
        return;
    }
    struct buf body;
    buf_init(&body, LEAVE_COMMAND_MAX);
    enum err err = web_json_parse(request->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, fields, COUNT_OF(fields), &note);
    }
    if (err == ERR_OK) {
        err = member_autopilot_encode(&config, compares, &body);
    }
    json_decref(root);
    struct web_write *write = NULL;
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "Error parsing autopilot config: %s", note.text);
    } else {
        write = web_op_new(request->frontend, request->http, sizeof(*write));
    }
    if (write != NULL) {
        write->done = on_autopilot_config_applied;
        web_write_start(write, ERR_OK, MEMBER_CMD_PILOT, buf_bytes(&body));
    }
    buf_done(&body);
}

static enum err render_autopilot(struct consul_read *read, struct consul_view *view)
{
    char duration[TEXT_DURATION_MAX];
    struct json_out *out = view->out;
    struct member_pilot config;
    (void)read;
    TRY(member_pilot_get(view->txn, &config));
    json_out_object(out);
    json_out_field_bool(out, "CleanupDeadServers", config.removes_dead);
    text_duration(config.contact_ms, duration);
    json_out_field_str(out, "LastContactThreshold", duration);
    json_out_field_u64(out, "MaxTrailingLogs", config.trailing_max);
    json_out_field_u64(out, "MinQuorum", config.voters_min);
    text_duration(config.settling_ms, duration);
    json_out_field_str(out, "ServerStabilizationTime", duration);
    json_out_field_bytes(out, "RedundancyZoneTag", config.zone_tag);
    json_out_field_bool(out, "DisableUpgradeMigration", config.no_migration);
    json_out_field_bytes(out, "UpgradeVersionTag", config.version_tag);
    json_out_field_u64(out, "CreateIndex", 1);
    json_out_field_u64(out, "ModifyIndex", config.modify_index);
    json_out_object_end(out);
    return ERR_OK;
}

void consul_autopilot_configuration(const struct web_ask *request)
{
    if (request->http->method == HTTP1_METHOD_PUT) {
        if (!consul_refuse_scope(request)) {
            set_autopilot(request);
        }
        return;
    }
    struct consul_read *read = consul_read_new(request);
    if (read != NULL) {
        read->read.falls_back = !http_query_has(request->http->query, "consistent");
        read->render = render_autopilot;
        consul_read_start(read);
    }
}

/* Writes a server's health fields and leaves the JSON object open. LastContact is the time since
 * this node's last contact with that server. */
static void write_server_health(struct json_out *out, const struct node_status *status,
                                const struct raft_server_health *row, const char *state_key)
{
    const struct member *member = &row->member;
    const struct node_peer_status *peer = node_status_peer(status, member->node);
    bool has_contact = peer != NULL && peer->last_heard_ms != UINT64_MAX && !row->leads;
    uint64_t last = status->meta.last;
    char contact[TEXT_DURATION_MAX];
    char since[25];
    text_duration(has_contact ? peer->last_heard_ms : 0, contact);
    text_utc(clk_meta_date(member->since_ms), since);
    json_out_object(out);
    json_out_field_str(out, "ID", row->id);
    json_out_field_bytes(out, "Name", member->name);
    json_out_field_bytes(out, "Address", member->peer_address);
    json_out_field_str(out, state_key,
                       member->state == MEMBER_UNSEEN ? "failed"
                                                      : member_state_name(member->state));
    json_out_field_str(out, "Version", CONSUL_API_VERSION);
    json_out_field_str(out, "LastContact", contact);
    json_out_field_u64(out, "LastTerm", status->meta.term);
    json_out_field_u64(out, "LastIndex", last > member->lag ? last - member->lag : 0);
    json_out_field_bool(out, "Healthy", row->is_healthy);
    json_out_field_str(out, "StableSince", since);
}

static void begin_autopilot_response(const struct web_ask *request,
                                     const struct raft_server_health_list *servers,
                                     struct json_out *out)
{
    web_json_object_begin(request, out);
    json_out_field_bool(out, "Healthy", servers->autopilot.is_healthy);
    json_out_field_u64(out, "FailureTolerance", servers->autopilot.failure_tolerance);
    json_out_key(out, "Servers");
}

static void respond_autopilot_health(const struct web_ask *request,
                                     const struct raft_server_health_list *servers)
{
    struct json_out out;
    begin_autopilot_response(request, servers, &out);
    json_out_array(&out);
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        write_server_health(&out, &servers->status, row, "SerfStatus");
        json_out_field_bool(&out, "Leader", row->leads);
        json_out_field_bool(&out, "Voter", row->votes);
        json_out_object_end(&out);
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    http_respond(request->http,
                 &(struct http_answer){.status = servers->autopilot.is_healthy ? 200 : 429,
                                       .content_type = BYTES_LITERAL("application/json"),
                                       .body = buf_bytes(out.to)});
}

void consul_autopilot_health(const struct web_ask *request)
{
    read_server_health_and_call(request, respond_autopilot_health);
}

static void respond_autopilot_state(const struct web_ask *request,
                                    const struct raft_server_health_list *servers)
{
    const struct raft_server_health *end = servers->rows + servers->count;
    const char *leader = "";
    struct json_out out;
    begin_autopilot_response(request, servers, &out);
    json_out_object(&out);
    for (const struct raft_server_health *row = servers->rows; row < end; row++) {
        leader = row->leads ? row->id : leader;
        json_out_key(&out, row->id);
        write_server_health(&out, &servers->status, row, "NodeStatus");
        json_out_field_bool(&out, "ReadReplica", row->member.wish == MEMBER_WORKER);
        json_out_field_str(&out, "Status",
                           row->leads   ? "leader"
                           : row->votes ? "voter"
                                        : "non-voter");
        json_out_field_raw(&out, "Meta", BYTES_LITERAL("{}"));
        json_out_field_str(&out, "NodeType",
                           row->member.wish == MEMBER_WORKER ? "read-replica" : "voter");
        json_out_object_end(&out);
    }
    json_out_object_end(&out);
    json_out_field_str(&out, "Leader", leader);
    json_out_field_array(&out, "Voters");
    for (const struct raft_server_health *row = servers->rows; row < end; row++) {
        if (row->votes) {
            json_out_str(&out, row->id);
        }
    }
    json_out_array_end(&out);
    web_send_json_object(request, &out);
}

void consul_autopilot_state(const struct web_ask *request)
{
    read_server_health_and_call(request, respond_autopilot_state);
}

/* ---- the keyring ----------------------------------------------------------------------------- */

static bool is_keyring_list_request(const struct web_ask *request)
{
    return request->http->method == HTTP1_METHOD_GET || request->http->method == HTTP1_METHOD_HEAD;
}

/* Responds for a node without the `encrypt` setting, with the exact error text of a Consul that has
 * no keys. */
static void respond_no_keyring(const struct web_ask *request,
                               const struct raft_server_health_list *servers)
{
    struct buf text;
    buf_init(&text, KEYRING_TEXT_MAX);
    enum err err = buf_printf(
        &text, "%u errors occurred:\n\t* %s (LAN) error: %u/%u nodes reported failure\n",
        servers->count + 1, consul_cfg(request)->datacenter, servers->count, servers->count);
    for (uint32_t i = 0; err == ERR_OK && i < servers->count; i++) {
        err = buf_printf(&text, "\t* %.*s: %s (encryption not enabled)\n",
                         BYTES_PRINT(servers->rows[i].member.name),
                         is_keyring_list_request(request) ? "Keyring is empty"
                                                          : "No keyring to modify");
    }
    web_refuse_status(request->frontend, request->http, 500, "no_keyring", "%.*s\n",
                      BYTES_PRINT(buf_bytes(&text)));
    buf_done(&text);
}

static enum err validate_keyring_request(const struct web_ask *request, bool *is_local,
                                         struct err_note *note)
{
    struct bytes text = {NULL, 0};
    uint64_t factor = 0;
    json_t *root = NULL;
    if (!is_keyring_list_request(request) &&
        web_json_parse(request->http->body, &root, note) != ERR_OK) {
        return err_note_wrap(note, ERR_BAD_INPUT, "Request decode failed");
    }
    json_decref(root);
    if (web_param(request, "relay-factor", &text) && text.len > 0 &&
        (text_parse_u64(text, &factor) != ERR_OK || factor > RELAY_FACTOR_MAX)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "Invalid relay-factor: Relay factor must be in range: [0, 5]");
    }
    if (web_param(request, "local-only", &text) && text.len > 0 && !filter_truth(text, is_local)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "Error parsing local-only: expected true or false");
    }
    return *is_local && !is_keyring_list_request(request)
               ? err_note_set(
                     note, ERR_BAD_INPUT,
                     "Invalid use of local-only: local-only can only be set for list requests")
               : ERR_OK;
}

bool consul_reject_bad_keyring_request(const struct web_ask *request, bool *ret_is_local)
{
    struct err_note note = {{0}};
    if (validate_keyring_request(request, ret_is_local, &note) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", note.text);
        return true;
    }
    return consul_refuse_scope(request);
}

void consul_keyring(const struct web_ask *request)
{
    bool is_local = false;
    if (!consul_reject_bad_keyring_request(request, &is_local)) {
        read_server_health_and_call(request, respond_no_keyring);
    }
}

/* ---- joining and leaving --------------------------------------------------------------------- */

/* Handles /v1/agent/join. A node chooses its cluster before it has a Raft log, so this request only
 * reports whether the address belongs to a member of this cluster. */
static void respond_to_join(const struct web_ask *request,
                            const struct raft_server_health_list *servers)
{
    struct bytes host = text_host_of(request->rest);
    uint16_t port = consul_port_of(request->rest);
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        const struct member *member = &row->member;
        bool is_its_host = bytes_eq_nocase(host, member_host(member)) ||
                           bytes_eq_nocase(host, text_host_of(member->peer_address)) ||
                           bytes_eq_nocase(host, member->name);
        if (is_its_host && !web_flag(request, "wan") &&
            (port == 0 || port == CONSUL_GOSSIP_PORT ||
             port == consul_port_of(member->peer_address))) {
            web_answer_text(request, 200, NULL, "");
            return;
        }
    }
    web_refuse_status(request->frontend, request->http, 500, "not_a_member",
                      "Failed to join %.*s: not a member of this cluster. To add a node, start it "
                      "with an empty data directory and --join",
                      BYTES_PRINT(request->rest));
}

void consul_agent_join(const struct web_ask *request)
{
    if (!consul_refuse_name(request, "address")) {
        read_server_health_and_call(request, respond_to_join);
    }
}

/* The removal of an agent's node, in progress. Allocated by web_op_new. */
struct agent_removal {
    struct web_write write; /* must be the first member */
    struct bytes name;
    bool prunes; /* a prune step follows, which deletes the record that the agent has left */
};

static void remove_agent(struct agent_removal *removal, enum txn_verb verb)
{
    const struct txn_op op = {.what = TXN_NODE, .verb = verb, .node = removal->name};
    struct buf body;
    buf_init(&body, LEAVE_COMMAND_MAX);
    enum err err = txn_encode_header(&body);
    if (err == ERR_OK) {
        err = txn_op_add(&op, &body);
    }
    web_write_start(&removal->write, err, TXN_CMD_RUN, buf_bytes(&body));
    buf_done(&body);
}

static void continue_agent_removal(struct web_write *write, const struct node_result *result)
{
    struct agent_removal *removal = CONTAINER_OF(write, struct agent_removal, write);
    if (result->verdict.value == TXN_UNFINISHED) {
        remove_agent(removal, TXN_DRAIN);
    } else if (result->verdict.value == TXN_FAILED) {
        web_refuse(write->op.frontend, write->op.request, ERR_CONFLICT, "the node was not removed");
    } else if (removal->prunes) {
        removal->prunes = false;
        remove_agent(removal, TXN_DELETE);
    } else {
        respond_removed(write, result);
    }
}

/* Handles force-leave for an agent, which is an external node with a "serfHealth" check. Returns
 * ERR_NOT_FOUND if no agent has that name. */
static enum err force_agent_to_leave(void *context, struct table_txn *txn)
{
    const struct web_ask *request = context;
    struct registry_check beat;
    uint32_t node = 0;
    enum err err = external_node_number_by_name(txn, request->rest, &node);
    bool is_there = err == ERR_OK;
    bool prunes = web_flag(request, "prune");
    if (is_there) {
        err = registry_check_get(txn, node, BYTES_LITERAL("serfHealth"), &beat);
    } else if (err == ERR_NOT_FOUND) {
        struct member left;
        err = external_node_find_departed(txn, request->rest, clk_meta_ms(), &left);
    }
    TRY(err);
    if (is_there ? beat.status != REGISTRY_CRITICAL : !prunes) {
        web_answer_text(request, 200, NULL, "");
        return ERR_OK;
    }
    struct agent_removal *removal = web_op_new(request->frontend, request->http, sizeof(*removal));
    if (removal != NULL) {
        removal->name = request->rest;
        removal->write.done = continue_agent_removal;
        removal->prunes = prunes && is_there;
        remove_agent(removal, is_there ? TXN_DRAIN : TXN_DELETE);
    }
    return ERR_OK;
}

/* Removes an unreachable member or agent. A live node stays in the cluster, as in Consul, where it
 * refutes the gossip that it has left. */
static void force_leave(const struct web_ask *request,
                        const struct raft_server_health_list *servers)
{
    for (const struct raft_server_health *row = servers->rows; row < servers->rows + servers->count;
         row++) {
        if (!bytes_eq_nocase(row->member.name, request->rest)) {
            continue;
        }
        if (row->member.state == MEMBER_UNSEEN) {
            remove_server(request, row->member.node);
        } else {
            web_answer_text(request, 200, NULL, "");
        }
        return;
    }
    struct web_ask own = *request;
    enum err err =
        node_peek(request->frontend->web->edge, CATALOG_GROUP, force_agent_to_leave, &own);
    if (err == ERR_NOT_FOUND) {
        web_refuse_status(request->frontend, request->http, 500, "no_such_member",
                          "agent: No node found with name '%.*s'", BYTES_PRINT(request->rest));
    } else if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
}

void consul_agent_force_leave(const struct web_ask *request)
{
    if (!consul_refuse_name(request, "node name")) {
        read_server_health_and_call(request, force_leave);
    }
}

void consul_agent_leave(const struct web_ask *request)
{
    web_answer_text(request, 200, NULL, "");
    process_tell_stop();
}

void consul_agent_reload(const struct web_ask *request)
{
    process_tell_reload();
    web_answer_text(request, 200, NULL, "");
}

/* Accepts and ignores agent and replication tokens, because nodes need no token for their own
 * work. */
void consul_agent_token(const struct web_ask *request)
{
    static const char *const needless[] = {"agent", "acl_agent_token",
                                           "config_file_service_registration", "replication",
                                           "acl_replication_token"};
    if (consul_acl_is_off(request)) {
        return;
    }
    for (size_t i = 0; i < COUNT_OF(needless); i++) {
        if (bytes_eq_str(request->rest, needless[i])) {
            web_answer_text(request, 200, NULL, "");
            return;
        }
    }
    web_refuse_status(request->frontend, request->http, 404, "not_built",
                      "Token \"%.*s\" is unknown: on every node, requests without a token use the "
                      "anonymous token",
                      BYTES_PRINT(request->rest));
}
