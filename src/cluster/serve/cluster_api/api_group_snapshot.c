/* Serves the state of a data group as a snapshot file, for `flotilla snapshot save`.
 *
 *   GET groups/ID/snapshot                  the first bytes; X-Flotilla-Index identifies the file
 *   GET groups/ID/snapshot?file=N&offset=M  the next bytes of that file; empty at the end
 *
 * The file is served in pieces, so that a node without a replica can relay it. If the file is
 * deleted in the meantime (because two newer snapshots were written), the response is 409 and the
 * client must start again. Offsets from the file's size (X-Flotilla-Size) onward return the
 * messages of the group's streams, if there are any. In that case a pause of 30 s between requests
 * also causes a 409. */
#include "api/api_group.h"
#include "cluster_api/cluster_api.h"
#include "text/text.h"

/* State of one request for a piece of a snapshot file. Allocated by web_op_new. */
struct snapshot_chunk_request {
    struct web_op op; /* must be the first member */
    struct node_reading reading;
    struct node_backup backup;
    bool reads;
    bool started;
};

static void cancel_node_calls(struct snapshot_chunk_request *piece)
{
    struct node_edge *edge = piece->op.frontend->web->edge;
    if (piece->reads) {
        node_read_cancel(edge, &piece->reading);
    }
    if (piece->started) {
        node_backup_cancel(edge, &piece->backup);
    }
}

static void cancel_piece_request(struct web_op *op)
{
    cancel_node_calls(CONTAINER_OF(op, struct snapshot_chunk_request, op));
}

static void reject_piece_request(struct snapshot_chunk_request *piece, enum err err)
{
    cancel_node_calls(piece);
    web_op_end(&piece->op);
    if (err == ERR_INCOMPLETE) {
        web_refuse(piece->op.frontend, piece->op.request, ERR_FULL,
                   "this replica is missing messages (see messages_missing in its log): try again "
                   "when it has fetched them, or use another node");
    } else {
        web_refuse(piece->op.frontend, piece->op.request, err, NULL);
    }
}

static void on_snapshot_piece(struct node_backup *backup, enum err err, struct bytes bytes)
{
    struct snapshot_chunk_request *piece =
        CONTAINER_OF(backup, struct snapshot_chunk_request, backup);
    if (err != ERR_OK) {
        reject_piece_request(piece, err);
        return;
    }
    char digits[TEXT_U64_MAX];
    char size[TEXT_U64_MAX];
    const struct http_field fields[] = {
        {BYTES_LITERAL("X-Flotilla-Index"), text_u64(backup->index, digits)},
        {BYTES_LITERAL("X-Flotilla-Size"), text_u64(backup->size, size)}};
    cancel_node_calls(piece);
    web_op_end(&piece->op);
    http_respond(piece->op.request,
                 &(struct http_answer){.status = 200,
                                       .content_type = BYTES_LITERAL("application/octet-stream"),
                                       .fields = fields,
                                       .field_count = 2,
                                       .body = bytes});
}

static void start_group_backup(struct snapshot_chunk_request *piece, uint64_t at_least)
{
    enum err err = node_backup_start(piece->op.frontend->web->edge, at_least, &piece->backup);
    piece->started = err == ERR_OK;
    if (err != ERR_OK) {
        reject_piece_request(piece, err);
    }
}

static void on_group_read(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct snapshot_chunk_request *piece =
        CONTAINER_OF(reading, struct snapshot_chunk_request, reading);
    piece->reads = false;
    if (err != ERR_OK) {
        reject_piece_request(piece, err == ERR_NOT_FOUND ? ERR_NO_LEADER : err);
        return;
    }
    start_group_backup(piece, snapshot->index);
}

static bool parse_number_param(const struct web_ask *request, const char *name,
                               uint64_t *ret_number)
{
    struct bytes value;
    if (web_param(request, name, &value) && text_parse_u64(value, ret_number) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s must be a whole number",
                   name);
        return false;
    }
    return true;
}

void api_group_snapshot(const struct web_ask *request, raft_group_id group)
{
    struct api_group_place place;
    uint64_t file = 0;
    uint64_t offset = 0;
    if (request->http->method != HTTP1_METHOD_GET) {
        web_refuse_method(request->frontend, request->http, "GET");
        return;
    }
    if (!parse_number_param(request, "file", &file) ||
        !parse_number_param(request, "offset", &offset) ||
        !api_group_find(request, group, &place)) {
        return;
    }
    api_group_pick_replica_with_space(request, &place);
    if (place.via != 0) {
        api_group_read_far(NULL, request, &place);
        return;
    }
    struct snapshot_chunk_request *piece =
        web_op_new(request->frontend, request->http, sizeof(*piece));
    if (piece == NULL) {
        return;
    }
    piece->op.cancel = cancel_piece_request;
    piece->op.for_client_only = true;
    piece->reading.done = on_group_read;
    piece->backup = (struct node_backup){
        .piece = on_snapshot_piece, .group = group, .index = file, .offset = offset};
    web_op_begin(&piece->op);
    if (file != 0) {
        start_group_backup(piece, 0);
        return;
    }
    struct node_call call = web_call(request->http);
    call.group = group;
    piece->reads = true;
    enum err err =
        node_read(request->frontend->web->edge, &call,
                  web_flag(request, "stale") ? NODE_STALE : NODE_CONSISTENT, &piece->reading);
    if (err != ERR_OK) {
        piece->reads = false;
        reject_piece_request(piece, err);
    }
}
