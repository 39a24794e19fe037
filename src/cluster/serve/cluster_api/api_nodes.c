/* Relays API reads to any node over the cluster's peer connections. This works even if that node's
 * HTTP port is unreachable.
 *
 *   GET nodes/ID/PATH?QUERY   that node's response to GET /PATH?QUERY; PATH begins with
 *                             v1/flotilla/ */
#include "cluster_api/cluster_api.h"

#include "api/api_group.h"
#include "text/text.h"

#include <string.h>

/* State of one request that is relayed to another node. Allocated by web_op_new. */
struct relayed_read {
    struct web_op op; /* must be the first member */
    struct node_ask remote;
};

static void cancel_relayed_read(struct web_op *op)
{
    node_remote_cancel(&CONTAINER_OF(op, struct relayed_read, op)->remote);
}

static void on_remote_response(struct node_ask *remote, enum err err, uint16_t status,
                               struct bytes body)
{
    struct relayed_read *relayed = CONTAINER_OF(remote, struct relayed_read, remote);
    struct web_frontend *frontend = relayed->op.frontend;
    struct http_request *http = relayed->op.request;
    web_op_end(&relayed->op);
    if (err != ERR_OK) {
        const char *why = err == ERR_NOT_FOUND ? "there is no such node"
                          : err == ERR_CLOSED  ? "that node is unreachable"
                          : err == ERR_UNSUPPORTED
                              ? "that node's version is too old for this request"
                              : err_text(err);
        web_refuse(frontend, http, err, "%s", why);
    } else if (status == 0) {
        web_refuse(frontend, http, ERR_IO, "%.*s", BYTES_PRINT(body));
    } else {
        http_respond(http, &(struct http_answer){.status = status,
                                                 .content_type = BYTES_LITERAL("application/json"),
                                                 .body = body});
    }
}

void api_relay_to_node(const struct web_ask *request)
{
    static const char PREFIX[] = "/v1/flotilla/nodes/";
    static const char BEGIN[] = "v1/flotilla/";
    /* Use the path as it was sent, because the other node decodes it. */
    struct bytes rest = bytes_from(request->http->path, sizeof(PREFIX) - 1);
    const uint8_t *slash = memchr(rest.data, '/', rest.len);
    size_t digits = slash != NULL ? (size_t)(slash - rest.data) : rest.len;
    struct bytes path = bytes_from(rest, digits < rest.len ? digits + 1 : digits);
    uint64_t id = 0;
    if (text_parse_u64(bytes_of(rest.data, digits), &id) != ERR_OK || id == 0 || id > NODE_ID_MAX ||
        !bytes_has_prefix(path, bytes_of_str(BEGIN)) ||
        bytes_has_prefix(path, BYTES_LITERAL("v1/flotilla/nodes/"))) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "the path must have the form nodes/ID/%s...", BEGIN);
        return;
    }
    struct buf target;
    buf_init(&target, NODE_RELAY_TARGET_MAX);
    struct bytes query = request->http->query.text;
    enum err err = buf_printf(&target, "/%.*s%s%.*s", BYTES_PRINT(path), query.len > 0 ? "?" : "",
                              BYTES_PRINT(query));
    if (err == ERR_OK) {
        err = api_append_caller_identity(request->http, &target);
    }
    struct relayed_read *relayed = NULL;
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_TOO_LARGE,
                   "the path is too long: the limit is %d bytes, including the query and the "
                   "parameters that the node adds",
                   NODE_RELAY_TARGET_MAX);
    } else {
        relayed = web_op_new(request->frontend, request->http, sizeof(*relayed));
    }
    if (relayed != NULL) {
        relayed->op.cancel = cancel_relayed_read;
        relayed->remote.done = on_remote_response;
        err = node_ask_start(request->frontend->web->edge, (raft_node_id)id, buf_bytes(&target),
                             &relayed->remote);
        if (err == ERR_OK) {
            web_op_begin(&relayed->op);
        } else {
            web_refuse(request->frontend, request->http, err, NULL);
        }
    }
    buf_done(&target);
}
