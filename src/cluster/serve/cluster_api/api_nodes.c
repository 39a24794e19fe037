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
struct asking {
    struct web_op op; /* must be the first member */
    struct node_ask ask;
};

static void on_cancel(struct web_op *op)
{
    node_ask_cancel(&CONTAINER_OF(op, struct asking, op)->ask);
}

static void on_answer(struct node_ask *ask, enum err err, uint16_t status, struct bytes body)
{
    struct asking *asking = CONTAINER_OF(ask, struct asking, ask);
    struct web_frontend *frontend = asking->op.frontend;
    struct http_request *http = asking->op.request;
    web_op_end(&asking->op);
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

void api_node(const struct web_ask *ask)
{
    static const char PREFIX[] = "/v1/flotilla/nodes/";
    static const char BEGIN[] = "v1/flotilla/";
    /* Use the path as it was sent, because the other node decodes it. */
    struct bytes rest = bytes_from(ask->http->path, sizeof(PREFIX) - 1);
    const uint8_t *slash = memchr(rest.data, '/', rest.len);
    size_t digits = slash != NULL ? (size_t)(slash - rest.data) : rest.len;
    struct bytes path = bytes_from(rest, digits < rest.len ? digits + 1 : digits);
    uint64_t id = 0;
    if (text_parse_u64(bytes_of(rest.data, digits), &id) != ERR_OK || id == 0 || id > NODE_ID_MAX ||
        !bytes_has_prefix(path, bytes_of_str(BEGIN)) ||
        bytes_has_prefix(path, BYTES_LITERAL("v1/flotilla/nodes/"))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "the path must have the form nodes/ID/%s...", BEGIN);
        return;
    }
    struct buf target;
    buf_init(&target, NODE_ASK_TARGET_MAX);
    struct bytes query = ask->http->query.text;
    enum err err = buf_printf(&target, "/%.*s%s%.*s", BYTES_PRINT(path), query.len > 0 ? "?" : "",
                              BYTES_PRINT(query));
    if (err == ERR_OK) {
        err = api_add_caller(ask->http, &target);
    }
    struct asking *asking = NULL;
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_TOO_LARGE,
                   "the path is too long: the limit is %d bytes, including the query and the "
                   "parameters that the node adds",
                   NODE_ASK_TARGET_MAX);
    } else {
        asking = web_op_new(ask->frontend, ask->http, sizeof(*asking));
    }
    if (asking != NULL) {
        asking->op.cancel = on_cancel;
        asking->ask.done = on_answer;
        err = node_ask_start(ask->frontend->web->edge, (raft_node_id)id, buf_bytes(&target),
                             &asking->ask);
        if (err == ERR_OK) {
            web_op_begin(&asking->op);
        } else {
            web_refuse(ask->frontend, ask->http, err, NULL);
        }
    }
    buf_done(&target);
}
