/* Implements the API endpoints for the cluster's ACL state. Tokens, policies and roles are under
 * /v1/acl.
 *
 *   GET access          {"on", "default", "tokens", "policies", "roles"}
 *   PUT access          {"default": "allow" | "deny"}: the policy when no rule matches
 *   GET /v1/fleet/key   {"directory"}: location of the key file that proves ownership */
#include "access/access.h"
#include "cluster_api/cluster_api.h"
#include "log/log.h"
#include "web/web_json.h"

#include <limits.h>

static enum err render_acl_state(struct api_read *read, struct json_out *out,
                                 const struct node_snapshot *snapshot, uint64_t index)
{
    struct access_state state;
    enum err err = access_state_get(snapshot->txn, &state);
    (void)read;
    (void)index;
    TRY(err);
    json_out_object(out);
    json_out_field_bool(out, "on", state.on);
    json_out_field_str(out, "default", state.on && !state.allow ? "deny" : "allow");
    json_out_field_u64(out, "tokens", state.tokens);
    json_out_field_u64(out, "policies", state.policies);
    json_out_field_u64(out, "roles", state.roles);
    json_out_object_end(out);
    return ERR_OK;
}

/* State of a request to set the default ACL policy, while the current state is read. Allocated by
 * web_op_new. */
struct set_default_policy_request {
    struct web_read read; /* must be the first member */
    struct web_ask request;
    bool allow;
};

/* State of the write that sets the default ACL policy. Allocated by web_op_new. */
struct default_policy_write {
    struct web_write write; /* must be the first member */
    bool allow;
};

static void on_default_policy_set(struct web_write *write, const struct node_result *result)
{
    char from[NET_IP_TEXT_MAX] = "";
    const struct node_call call = web_call(write->op.request);
    struct net_addr peer = http_request_peer(write->op.request);
    log_event(LOG_ACCESS_CHANGED, "change=default_%s who=%.*s from=%s",
              CONTAINER_OF(write, struct default_policy_write, write)->allow ? "allow" : "deny",
              BYTES_PRINT(call.principal), peer.len > 0 ? net_ip_format(&peer, from) : "");
    web_answer_index(write, result);
}

static void on_acl_state_read(struct web_read *read, const struct node_snapshot *snapshot,
                              uint64_t index)
{
    struct set_default_policy_request *policy_change =
        CONTAINER_OF(read, struct set_default_policy_request, read);
    struct access_state state;
    struct buf body;
    (void)index;
    enum err err = access_state_get(snapshot->txn, &state);
    if (err != ERR_OK || !state.on) {
        web_refuse(policy_change->request.frontend, policy_change->request.http,
                   err == ERR_OK ? ERR_CONFLICT : err,
                   err == ERR_OK ? "ACLs are not enabled yet: run flotilla access init" : NULL);
        return;
    }
    struct default_policy_write *write =
        web_op_new(policy_change->request.frontend, policy_change->request.http, sizeof(*write));
    if (write == NULL) {
        return;
    }
    write->write.done = on_default_policy_set;
    write->allow = policy_change->allow;
    state.allow = policy_change->allow;
    buf_init(&body, 64);
    err = access_set_state_encode(&state, &body);
    web_write_start(&write->write, err, ACCESS_CMD_SET, buf_bytes(&body));
    buf_done(&body);
}

static void set_default_policy(const struct web_ask *request)
{
    json_t *root = NULL;
    struct err_note note = {{0}};
    struct bytes word = {NULL, 0};
    const struct web_field field = {"default", WEB_STRING, &word};
    enum err err = web_json_parse(request->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, &field, 1, &note);
    }
    bool allow = bytes_eq_str(word, "allow");
    if (err == ERR_OK && !allow && !bytes_eq_str(word, "deny")) {
        err = err_note_set(&note, ERR_BAD_INPUT, "\"default\" must be \"allow\" or \"deny\"");
    }
    json_decref(root);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
        return;
    }
    struct set_default_policy_request *policy_change =
        web_op_new(request->frontend, request->http, sizeof(*policy_change));
    if (policy_change != NULL) {
        policy_change->request = *request;
        policy_change->allow = allow;
        policy_change->read.consistency = NODE_CONSISTENT;
        policy_change->read.answer = on_acl_state_read;
        web_read_start(&policy_change->read);
    }
}

void api_get_or_set_acl_state(const struct web_ask *request)
{
    if (request->http->method == HTTP1_METHOD_PUT) {
        set_default_policy(request);
        return;
    }
    api_read_render(request, render_acl_state);
}
