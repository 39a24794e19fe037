/* The Consul door: PUT /v1/snapshot, a backup on its way back into the running cluster.
 *
 * The body is a snapshot file of ours, that file in Consul's archive, or the archive of a real
 * Consul. It is taken in pieces, at the pace of this node's disk. Nothing changes before all of it
 * has come and was verified, nor by a client that leaves before.
 *
 * The answer comes when the state is the snapshot's, on a majority and here: all of it by ours
 * (docs/adr/0010-restore-into-a-running-cluster.md), what Consul's API shows by Consul's
 * (docs/adr/0037-consuls-snapshots.md).
 *
 * Source: Consul's HTTP API, "Snapshot". */
#include "archive/archive.h"
#include "consul_common/consul_state.h"
#include "consul_migration/consul_migration_items.h"
#include "consul_snapshot/consul_snapshot.h"
#include "level/level.h"
#include "log/log.h"
#include "node/node_merge.h"
#include "restore_merge/restore_merge.h"
#include "store/snapshot_file.h"
#include "web/web_owner.h"

enum {
    LEFT_OUT_SAID_MAX = 100, /* in the log */
    LEFT_OUT_NAME_MAX = 256
};

/* The state of a real Consul. It is the node's, and outlives a client that leaves. */
struct foreign_state {
    struct node_merge merge;
    struct migration_items *items;
    struct migration_report report;
    uint64_t left_out;
};

/* Made by web_op_new. */
struct snapshot_put {
    struct web_op op; /* first */
    struct node_restore restore;
    bool any;                       /* something has come */
    struct archive_reader *archive; /* NULL: it is the bare file */
    struct buf packed;              /* the piece that is being read */
    bool has_state;
    struct foreign_state *foreign; /* NULL: it is ours; borrowed until the restore is done */
};

static void put_leave(struct snapshot_put *put)
{
    node_restore_cancel(&put->restore);
    archive_reader_free(put->archive);
    put->archive = NULL;
    buf_done(&put->packed);
}

static void on_cancel(struct web_op *op)
{
    put_leave(CONTAINER_OF(op, struct snapshot_put, op));
}

static void answer_done(struct http_request *request, uint64_t index, uint64_t left_out)
{
    char texts[2][TEXT_U64_MAX];
    const struct http_field fields[] = {
        {BYTES_LITERAL("X-Consul-Index"), text_u64(index, texts[0])},
        {BYTES_LITERAL("X-Flotilla-Left-Out"), text_u64(left_out, texts[1])}};
    const struct http_answer answer = {
        .status = 200, .fields = fields, .field_count = left_out > 0 ? 2 : 1};
    http_respond(request, &answer);
}

static void put_refuse(struct snapshot_put *put, enum err err, const char *why)
{
    struct web_frontend *door = put->op.frontend;
    struct http_request *request = put->op.request;
    put_leave(put);
    web_op_end(&put->op);
    if (err == ERR_CORRUPT || err == ERR_MISMATCH) {
        web_refuse_status(door, request, 400, "bad_snapshot", "nothing was changed: %s", why);
    } else if (err == ERR_NO_SPACE || err == ERR_TOO_LARGE) {
        web_refuse(door, request, err, "nothing was changed: %s", why);
    } else if (why[0] != '\0') {
        web_refuse_by_rule(door, request, err, why);
    } else {
        web_refuse(door, request, err, NULL);
    }
}

static void put_end(struct snapshot_put *put, uint64_t index, uint64_t left_out)
{
    struct http_request *request = put->op.request;
    put_leave(put);
    web_op_end(&put->op);
    answer_done(request, index, left_out);
}

/* ---- a real Consul's ------------------------------------------------------------------------- */

static void foreign_on_left_out(struct migration_report *report, const char *what,
                                struct bytes name, struct bytes why)
{
    struct foreign_state *self = CONTAINER_OF(report, struct foreign_state, report);
    name.len = name.len < LEFT_OUT_NAME_MAX ? name.len : LEFT_OUT_NAME_MAX;
    const struct log_field fields[] = {
        {"what", bytes_of_str(what)}, {"name", name}, {"detail", why}};
    if (self->left_out++ < LEFT_OUT_SAID_MAX) {
        log_event_fields(LOG_RESTORE_LEFT_OUT, fields, sizeof(fields) / sizeof(fields[0]));
    }
}

static enum err foreign_translate(struct node_merge *merge, struct bytes piece, struct buf *list,
                                  struct err_note *note)
{
    return migration_items_feed(CONTAINER_OF(merge, struct foreign_state, merge)->items, piece,
                                list, note);
}

static void foreign_on_replied(struct node_merge *merge, struct bytes reply)
{
    struct foreign_state *self = CONTAINER_OF(merge, struct foreign_state, merge);
    struct reader told;
    uint64_t left_out = self->left_out + restore_reply_open(reply, &told);
    for (struct restore_item item; restore_told_next(&told, &item);) {
        foreign_on_left_out(&self->report, restore_thing_name(item.thing), item.name, item.body);
    }
    self->left_out = left_out;
}

static void foreign_release(struct node_merge *merge)
{
    struct foreign_state *self = CONTAINER_OF(merge, struct foreign_state, merge);
    migration_items_free(self->items);
    mem_free(self);
}

static enum err foreign_begin(struct snapshot_put *put, struct err_note *note)
{
    struct node *node = put->op.frontend->web->node;
    const struct access_holder *caller = web_caller(put->op.request);
    if (node_level(node) == LEVEL_FIRST) {
        return err_note_set(note, ERR_MISMATCH,
                            "restoring a Consul snapshot requires feature version 2: run "
                            "\"flotilla cluster members level --raise\" first");
    }
    struct foreign_state *self = mem_alloc(sizeof(*self));
    self->merge = (struct node_merge){foreign_translate, restore_piece_encode, foreign_on_replied,
                                      foreign_release};
    self->report.left_out = foreign_on_left_out;
    self->items =
        migration_items_new(node_config(node)->datacenter, caller != NULL ? &caller->id : NULL,
                            node_level(node), &self->report);
    put->foreign = self;
    node_restore_merge(&put->restore, &self->merge);
    return ERR_OK;
}

/* ---- taking it ------------------------------------------------------------------------------- */

static void on_piece(struct http_request *request, struct bytes piece);

/* Of the archive. *ret_waits: for room(). */
static enum err take_state(struct snapshot_put *put, struct bytes state, bool *ret_waits,
                           struct err_note *note)
{
    /* Consul's begins with a map, which no letter does. */
    bool is_foreign = !put->has_state && state.len > 0 && state.data[0] != SNAPSHOT_MAGIC.data[0];
    enum err err = is_foreign ? foreign_begin(put, note) : ERR_OK;
    put->has_state = put->has_state || state.len > 0;
    *ret_waits = err == ERR_OK && !node_restore_write(&put->restore, state);
    return err;
}

static void go_on(struct snapshot_put *put)
{
    struct err_note note = {{0}};
    enum err err = put->archive != NULL ? ERR_OK : ERR_INCOMPLETE;
    bool waits = false;
    while (err == ERR_OK && !waits) {
        struct bytes state = {NULL, 0};
        err = archive_read(put->archive, &state, &note);
        err = err == ERR_OK ? take_state(put, state, &waits, &note) : err;
    }
    if (waits) {
        return;
    }
    if (err == ERR_INCOMPLETE && put->op.request->in_pieces) {
        http_request_take(put->op.request, on_piece);
        return;
    }
    if (err == ERR_INCOMPLETE) {
        err = put->archive != NULL ? archive_end(put->archive, &note) : ERR_OK;
    }
    if (err != ERR_OK) {
        put_refuse(put, err, note.text);
    } else {
        node_restore_end(&put->restore);
    }
}

static void on_room(struct node_restore *restore)
{
    go_on(CONTAINER_OF(restore, struct snapshot_put, restore));
}

static void on_piece(struct http_request *request, struct bytes piece)
{
    struct snapshot_put *put = CONTAINER_OF(request->user, struct snapshot_put, op);
    if (!put->any && archive_begins(piece)) {
        put->archive = archive_reader_new();
    }
    put->any = put->any || piece.len > 0;
    if (put->archive != NULL) {
        buf_clear(&put->packed);
        enum err err = buf_append(&put->packed, piece);
        CHECK(err == ERR_OK);
        archive_feed(put->archive, buf_bytes(&put->packed));
    }
    if (put->archive != NULL || node_restore_write(&put->restore, piece)) {
        go_on(put);
    }
}

static void on_done(struct node_restore *restore, enum err err, uint64_t index, const char *why)
{
    struct snapshot_put *put = CONTAINER_OF(restore, struct snapshot_put, restore);
    if (err == ERR_OK) {
        put_end(put, index, put->foreign != NULL ? put->foreign->left_out : 0);
    } else {
        put_refuse(put, err, why);
    }
}

bool consul_wants_pieces(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_PUT && bytes_eq_str(request->path, "/v1/snapshot");
}

void consul_restore(const struct web_ask *ask)
{
    if (!ask->http->in_pieces) {
        web_refuse_status(
            ask->frontend, ask->http, 400, "bad_snapshot",
            "the request body does not contain a backup: send the snapshot file as the body");
        return;
    }
    struct snapshot_put *put = web_refuse_takeover(ask) || web_refuse_data(ask)
                                   ? NULL
                                   : web_op_new(ask->frontend, ask->http, sizeof(*put));
    if (put == NULL) {
        return;
    }
    put->op.cancel = on_cancel;
    put->op.for_client_only = true;
    put->restore.room = on_room;
    put->restore.done = on_done;
    buf_init(&put->packed, SIZE_MAX / 2); /* the server's pieces are bounded */
    enum err err = node_restore_start(ask->frontend->web->edge, &put->restore);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
        return;
    }
    if (CONTAINER_OF(ask->frontend, struct consul, frontend)->is_agent &&
        consul_level(ask) > LEVEL_FIRST) {
        node_restore_spare_members(&put->restore);
    }
    node_restore_admit(&put->restore, web_admitted_as(ask));
    if (!web_may_bring_services(ask)) {
        node_restore_bar_services(&put->restore);
    }
    web_op_begin(&put->op);
    go_on(put);
}
