/* Transfers Raft leadership for an HTTP request, and explains failures in the response. */
#include "web_handlers/web_leader_transfer.h"

#include "node/node_ext.h"
#include "json/json_out.h"

/* A leadership transfer in progress for a request. Allocated by web_op_new. */
struct leader_transfer_op {
    struct web_op op; /* must be the first member */
    struct node_transfer transfer;
    struct node_ask remote; /* used instead of `transfer` if `is_forwarded` */
    bool is_forwarded;
    raft_node_id leader;
    raft_node_id to;
    const char *word;
};

static void cancel_leader_transfer(struct web_op *op)
{
    struct leader_transfer_op *lead = CONTAINER_OF(op, struct leader_transfer_op, op);
    if (lead->is_forwarded) {
        node_remote_cancel(&lead->remote);
    } else {
        node_transfer_cancel(op->frontend->web->edge, &lead->transfer);
    }
}

/* Returns the error message for a failed leadership transfer. `to` is the requested leader, or 0
 * for any voter. */
static const char *transfer_error_text(enum err err, raft_node_id to, raft_node_id leader)
{
    if (err == ERR_CONFLICT && to == 0) {
        return "no other voter is healthy and up to date";
    }
    if (err == ERR_BAD_INPUT && to == leader) {
        return "that node is already the leader";
    }

    static const struct {
        enum err err;
        const char *text;
    } reasons[] = {
        {ERR_NOT_LEADER,
         "this node is not the leader and cannot forward the request: try again, or send it to the "
         "leader (GET /v1/flotilla/status)"},
        {ERR_NOT_FOUND, "no such member"},
        {ERR_BAD_INPUT, "that node is not a voter"},
        {ERR_CONFLICT, "that node is not healthy, or too far behind"},
        {ERR_FULL,
         "a leadership transfer or membership change is in progress: try again in a moment"},
    };

    for (size_t i = 0; i < COUNT_OF(reasons); i++) {
        if (reasons[i].err == err) {
            return reasons[i].text;
        }
    }
    return err_text(err);
}

static void finish_transfer(struct leader_transfer_op *lead, enum err err)
{
    struct web_ask request = {.frontend = lead->op.frontend, .http = lead->op.request};
    web_op_end(&lead->op);
    if (err != ERR_OK) {
        web_refuse(request.frontend, request.http, err, "%s",
                   transfer_error_text(err, lead->to, lead->leader));
        return;
    }
    struct json_out out;
    web_json_object_begin(&request, &out);
    json_out_field_bool(&out, lead->word, true);
    web_send_json_object(&request, &out);
}

static void on_local_transfer_result(struct node_transfer *transfer, enum err err)
{
    finish_transfer(CONTAINER_OF(transfer, struct leader_transfer_op, transfer), err);
}

static void on_leader_response(struct node_ask *remote, enum err err, uint16_t status,
                               struct bytes body)
{
    (void)body;
    if (err == ERR_OK) {
        err = status < ERR_COUNT ? (enum err)status : ERR_UNKNOWN;
    } else if (err != ERR_TIMEOUT) {
        err = ERR_NOT_LEADER;
    }
    finish_transfer(CONTAINER_OF(remote, struct leader_transfer_op, remote), err);
}

void web_lead(const struct web_ask *request, raft_node_id to, const char *field_name)
{
    struct web *web = request->frontend->web;
    struct leader_transfer_op *lead = web_op_new(request->frontend, request->http, sizeof(*lead));
    if (lead == NULL) {
        return;
    }
    lead->op.cancel = cancel_leader_transfer;
    web_op_begin(&lead->op);
    lead->transfer.done = on_local_transfer_result;
    lead->remote.done = on_leader_response;
    lead->to = to;
    lead->word = field_name;
    lead->leader = node_leader(web->node);
    lead->is_forwarded = lead->leader != 0 && lead->leader != node_config(web->node)->id;
    enum err err = lead->is_forwarded ? node_forward_leadership_transfer(web->edge, lead->leader,
                                                                         to, &lead->remote)
                                      : node_transfer_start(web->edge, 1, to, &lead->transfer);
    if (err != ERR_OK) {
        web_op_end(&lead->op);
        web_refuse(request->frontend, request->http, err, NULL);
    }
}
