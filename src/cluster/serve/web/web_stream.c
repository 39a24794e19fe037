/* Streams large responses in slices, with back-pressure from the client. */
#include "web/web_stream.h"

static void on_client_writable(struct http_request *request)
{
    struct web_stream *stream = CONTAINER_OF(request->user, struct web_stream, op);
    web_slice_resume(&stream->slice);
}

static enum err send_buffered_piece(struct web_stream *stream)
{
    enum err err = http_respond_write(stream->op.request, buf_bytes(&stream->piece));
    if (err == ERR_FULL) {
        web_slice_rest(&stream->slice);
        http_respond_on_room(stream->op.request, on_client_writable);
        return ERR_INCOMPLETE;
    }
    buf_clear(&stream->piece);
    return err;
}

void web_stream_scans(struct web_stream *stream, struct arena *arena, enum table_id table)
{
    stream->mark = arena_alloc(arena, sizeof(*stream->mark));
    if (stream->mark != NULL) {
        table_mark_begin(stream->mark, table);
    }
}

static enum err write_next_rows(struct web_stream *stream, const struct node_snapshot *snapshot)
{
    snapshot->txn->mark = stream->mark;
    enum err err = stream->write(stream, snapshot);
    snapshot->txn->mark = NULL; /* other readers share this transaction */
    return err;
}

static void send_response_head(struct web_stream *stream)
{
    const struct http_answer answer = {
        .status = 200,
        .content_type = BYTES_LITERAL("application/json"),
        .fields = stream->fields,
        .field_count = stream->field_count,
    };
    stream->answers = true;
    stream->whole = stream->whole || stream->op.request->method == HTTP1_METHOD_HEAD;
    http_respond_begin(stream->op.request, &answer);
}

static enum err stream_next_part(struct web_slice *slice, const struct node_snapshot *snapshot)
{
    struct web_stream *stream = CONTAINER_OF(slice, struct web_stream, slice);
    if (!stream->begun) {
        return write_next_rows(stream, snapshot);
    }
    if (!stream->whole && stream->piece.len < WEB_PIECE_BYTES) {
        enum err err = write_next_rows(stream, snapshot);
        if (err != ERR_OK && err != ERR_INCOMPLETE) {
            return err;
        }
        stream->whole = err == ERR_OK;
        if (!stream->answers && (stream->whole || !stream->empty)) {
            send_response_head(stream);
        }
    }
    enum err err = ERR_OK;
    if (stream->whole || stream->piece.len >= WEB_PIECE_BYTES) {
        err = send_buffered_piece(stream);
    }
    return err == ERR_OK && !stream->whole ? ERR_INCOMPLETE : err;
}

static void on_stream_done(struct web_slice *slice, enum err err,
                           const struct node_snapshot *snapshot)
{
    (void)snapshot;
    struct web_stream *stream = CONTAINER_OF(slice, struct web_stream, slice);
    struct http_request *request = stream->op.request;
    buf_done(&stream->piece);
    web_op_end(&stream->op);
    if (err == ERR_NOT_FOUND && !stream->answers) {
        stream->missing(stream);
    } else if (err == ERR_OK) {
        http_respond_end(request);
    } else {
        http_request_cancel(request); /* the client can tell that the response is truncated */
    }
}

static void cancel_stream(struct web_op *op)
{
    struct web_stream *stream = CONTAINER_OF(op, struct web_stream, op);
    web_slice_cancel(&stream->slice);
    buf_done(&stream->piece);
}

/* Switches the response to streaming. The output written so far becomes the first piece. */
static void switch_to_streaming(struct web_stream *stream, const struct web_ask *request,
                                const struct http_field *fields, size_t field_count)
{
    struct buf *out = request->http->out;
    stream->piece = *out;
    buf_init(out, stream->piece.max);
    stream->out.to = &stream->piece;
    stream->begun = true;
    stream->fields = fields;
    stream->field_count = field_count;
    stream->op = (struct web_op){
        .frontend = request->frontend,
        .request = request->http,
        .cancel = cancel_stream,
        .for_client_only = true,
    };
    web_op_begin(&stream->op);
    if (!stream->empty) {
        send_response_head(stream);
    }
}

enum err web_stream_start(struct web_stream *stream, const struct web_ask *request,
                          const struct node_snapshot *snapshot, const struct http_field *fields,
                          size_t field_count)
{
    web_json_begin(request, &stream->out);
    stream->slice.part = stream_next_part;
    stream->slice.done = on_stream_done;
    enum err err = web_slice_start(request->frontend->web, &stream->slice, snapshot);
    if (err == ERR_INCOMPLETE) {
        switch_to_streaming(stream, request, fields, field_count);
        return ERR_OK;
    }
    if (err == ERR_OK || stream->out.err != ERR_OK) {
        web_answer_json(request, &stream->out, fields, field_count);
        return ERR_OK;
    }
    return err;
}
