/* The Consul door: PUT /v1/snapshot, a backup on its way back into the running cluster.
 *
 * The body is a snapshot file of ours, that file in Consul's archive, or the archive of a real
 * Consul. It is taken in pieces, at the pace of this node's disk. Nothing changes before all of it
 * has come and was verified, nor by a client that leaves before.
 *
 * Ours: the answer comes when the state is the backup's, on a majority and here
 * (docs/adr/0010-restore-into-a-running-cluster.md). Consul's: a worker brings its estate here, by
 * this node's own API and as the caller (docs/adr/0037-consuls-snapshots.md).
 *
 * Source: Consul's HTTP API, "Snapshot". */
#include "archive/archive.h"
#include "callers/callers.h"
#include "consul/consul_estate.h"
#include "consul/consul_priv.h"
#include "jobs/jobs.h"
#include "log/log.h"
#include "node/node_ext.h"
#include "store/snapshot_file.h"

#define ASK_TIMEOUT CLK_S(60)

enum {
    LEFT_OUT_SAID_MAX = 100 /* in the log */
};

/* The estate of a real Consul, in a worker's hands. It outlives a client that leaves. */
struct estate_job {
    struct job job;
    struct snapshot_put *put; /* NULL: nobody waits any more */
    struct buf state;
    struct estate_side side;
    struct http_field vouched;
    char vouched_text[CALLERS_VOUCHED_MAX];
    struct estate_report report;
    size_t left_out;
    bool begun; /* something may have changed */
    enum err err;
    struct err_note note;
};

/* Made by web_op_new. */
struct snapshot_put {
    struct web_op op; /* first */
    struct node_restore restore;
    bool any;                       /* something has come */
    struct archive_reader *archive; /* NULL: it is the bare file */
    struct buf packed;              /* the piece that is being read */
    struct buf state;               /* until it is known to be ours; all of Consul's */
    bool is_ours;
    struct estate_job *job;
};

static void put_leave(struct snapshot_put *put)
{
    node_restore_cancel(&put->restore);
    archive_reader_free(put->archive);
    put->archive = NULL;
    buf_done(&put->packed);
    buf_done(&put->state);
    if (put->job != NULL) {
        put->job->put = NULL;
    }
}

static void on_cancel(struct web_op *op)
{
    put_leave(CONTAINER_OF(op, struct snapshot_put, op));
}

static void answer_done(struct http_request *request, uint64_t index, size_t left_out)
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
    struct web_door *door = put->op.door;
    struct http_request *request = put->op.request;
    put_leave(put);
    web_op_end(&put->op);
    if (err == ERR_CORRUPT || err == ERR_MISMATCH) {
        web_refuse_status(door, request, 400, "bad_snapshot", "nothing was changed: %s", why);
    } else if (err == ERR_NO_SPACE || err == ERR_TOO_LARGE) {
        web_refuse(door, request, err, "nothing was changed: %s", why);
    } else {
        web_refuse(door, request, err, why[0] != '\0' ? "%s" : NULL, why);
    }
}

static void put_end(struct snapshot_put *put, uint64_t index, size_t left_out)
{
    struct http_request *request = put->op.request;
    put_leave(put);
    web_op_end(&put->op);
    answer_done(request, index, left_out);
}

/* ---- a real Consul's ------------------------------------------------------------------------- */

static void estate_on_left_out(struct estate_report *report, const char *what, struct bytes name,
                               struct bytes why)
{
    struct estate_job *self = CONTAINER_OF(report, struct estate_job, report);
    const struct log_field fields[] = {
        {"what", bytes_of_str(what)}, {"name", name}, {"detail", why}};
    if (self->left_out++ < LEFT_OUT_SAID_MAX) {
        log_event_fields(LOG_RESTORE_LEFT_OUT, fields, sizeof(fields) / sizeof(fields[0]));
    }
}

/* Tokens come last, since the caller's may change. A snapshot without any leaves ours alone. */
static void estate_work(struct job *job)
{
    struct estate_job *self = CONTAINER_OF(job, struct estate_job, job);
    struct estate wanted;
    estate_init(&wanted);
    self->err = estate_of_state(buf_bytes(&self->state), &wanted, &self->report, &self->note);
    buf_done(&self->state);
    size_t areas = json_object_size(wanted.of[ESTATE_TOKEN]) > 0 ? ESTATE_AREAS : ESTATE_ACCESS;
    for (size_t area = 0; area < areas && self->err == ERR_OK; area++) {
        struct estate here;
        const struct estate_move move = {
            .wanted = &wanted, .before = &here, .report = &self->report};
        estate_init(&here);
        self->err = estate_read(&self->side, (enum estate_area)area, &here, &self->note);
        if (self->err == ERR_OK) {
            self->begun = true;
            self->err = estate_bring(&self->side, (enum estate_area)area, &move, &self->note);
        }
        estate_done(&here);
    }
    estate_done(&wanted);
}

static void estate_on_done(struct job *job)
{
    struct estate_job *self = CONTAINER_OF(job, struct estate_job, job);
    struct snapshot_put *put = self->put;
    if (put != NULL && self->err == ERR_OK) {
        struct node_status *status = mem_alloc(sizeof(*status));
        node_status_get(put->op.door->web->edge, status);
        put_end(put, status->applied, self->left_out);
        mem_free(status);
    } else if (put != NULL && self->begun) {
        (void)err_note_wrap(&self->note, self->err, "a part of it was restored; send it again");
        put_refuse(put, ERR_UNKNOWN, self->note.text);
    } else if (put != NULL) {
        put_refuse(put, self->err, self->note.text);
    }
    buf_done(&self->state);
    mem_free(self);
}

static void estate_start(struct snapshot_put *put)
{
    struct web *web = put->op.door->web;
    const struct access_holder *caller = web_caller(put->op.request);
    struct net_addr own;
    if (net_addr_parse(bytes_of_str(node_config(web->node)->http_addr), &own) != ERR_OK ||
        (net_addr_is_any(&own) &&
         net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&own), &own) != ERR_OK)) {
        put_refuse(put, ERR_UNSUPPORTED,
                   "a snapshot of Consul is for a node that has its plain HTTP port");
        return;
    }
    struct estate_job *self = mem_alloc(sizeof(*self));
    self->job = (struct job){
        .work = estate_work, .done = estate_on_done, .rank = JOB_RESTORE, .name = "restore"};
    self->put = put;
    self->state = put->state;
    self->err = ERR_CANCELED;
    self->report.left_out = estate_on_left_out;
    self->side = (struct estate_side){.call = {.addr = own, .timeout = ASK_TIMEOUT},
                                      .progress = &self->job.progress};
    if (caller != NULL) {
        callers_vouch(web->node, bytes_of_str(caller->text), self->vouched_text);
        self->vouched =
            (struct http_field){BYTES_LITERAL(CALLERS_VOUCHED), bytes_of_str(self->vouched_text)};
        self->side.call.fields = &self->vouched;
        self->side.call.field_count = 1;
    }
    buf_init(&put->state, 1);
    put->job = self;
    enum err err = jobs_run(node_jobs(web->edge), &self->job);
    if (err != ERR_OK) {
        self->err = err;
        estate_on_done(&self->job);
    }
}

/* ---- taking it ------------------------------------------------------------------------------- */

static void on_piece(struct http_request *request, struct bytes piece);

/* Of the archive. *ret_waits: for room(). */
static enum err take_state(struct snapshot_put *put, struct bytes state, bool *ret_waits,
                           struct err_note *note)
{
    if (!put->is_ours && buf_append(&put->state, state) != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE, "Consul's state has more than %d MiB",
                            ESTATE_STATE_MAX >> 20);
    }
    if (!put->is_ours && bytes_has_prefix(buf_bytes(&put->state), SNAPSHOT_MAGIC)) {
        put->is_ours = true;
        state = buf_bytes(&put->state);
    }
    *ret_waits = put->is_ours && !node_restore_write(&put->restore, state);
    return ERR_OK;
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
    } else if (put->archive == NULL || put->is_ours) {
        node_restore_end(&put->restore);
    } else {
        estate_start(put);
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
        put_end(put, index, 0);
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
        web_refuse_status(ask->door, ask->http, 400, "bad_snapshot", "there is no backup in it");
        return;
    }
    struct snapshot_put *put =
        web_refuse_data(ask) ? NULL : web_op_new(ask->door, ask->http, sizeof(*put));
    if (put == NULL) {
        return;
    }
    put->op.cancel = on_cancel;
    put->op.for_client_only = true;
    put->restore.room = on_room;
    put->restore.done = on_done;
    buf_init(&put->packed, SIZE_MAX / 2); /* the server's pieces are bounded */
    buf_init(&put->state, ESTATE_STATE_MAX);
    enum err err = node_restore_start(ask->door->web->edge, &put->restore);
    if (err != ERR_OK) {
        web_refuse(ask->door, ask->http, err, NULL);
        return;
    }
    web_op_begin(&put->op);
    go_on(put);
}
