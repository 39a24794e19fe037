/* Implements the API endpoints for artifacts, the packed files of releases.
 *
 *   POST /v1/fleet/artifacts/HASH   copies a stored artifact to the voters; 404 if no node has it
 *   PUT  /v1/fleet/artifacts/HASH   uploads the artifact in the body and copies it to the voters;
 *                                   with ?base=HASH the body is a patch (artifact_patch.h)
 *   GET  /v1/fleet/frames/SERVICE   returns the frame index of an artifact to base a patch on */
#include "api/api_look.h"
#include "artifact/artifact_patch.h"
#include "artifact_sync/artifact_sync.h"
#include "fleet_api/api_fleet.h"
#include "level/level.h"
#include "text/text.h"
#include "web/web_json.h"

/* State of one request to store an artifact. Allocated by web_op_new. */
struct artifact_upload_request {
    struct web_op op; /* must be the first member */
    struct web_ask request;
    struct artifact_sync_replicated_put put;
};

static void on_artifact_piece(struct http_request *request, struct bytes piece);

static void read_next_body_piece(struct artifact_sync_replicated_put *put)
{
    struct http_request *request =
        CONTAINER_OF(put, struct artifact_upload_request, put)->op.request;
    if (request->in_pieces) {
        http_request_take(request, on_artifact_piece);
    } else {
        artifact_sync_put_end(put);
    }
}

static void on_artifact_piece(struct http_request *request, struct bytes piece)
{
    struct artifact_upload_request *upload =
        CONTAINER_OF(request->user, struct artifact_upload_request, op);
    if (artifact_sync_put_write(&upload->put, piece)) {
        read_next_body_piece(&upload->put);
    }
}

static void on_artifact_stored(struct artifact_sync_replicated_put *put, enum err err,
                               const char *text)
{
    struct artifact_upload_request *upload = CONTAINER_OF(put, struct artifact_upload_request, put);
    struct json_out out;
    web_op_end(&upload->op);
    if (err != ERR_OK) {
        web_refuse(upload->op.frontend, upload->op.request, err, "%s", text);
        return;
    }
    web_json_object_begin(&upload->request, &out);
    json_out_field_bytes(&out, "artifact", upload->request.rest);
    web_send_json_object(&upload->request, &out);
}

static void cancel_artifact_upload(struct web_op *op)
{
    artifact_sync_put_cancel(&CONTAINER_OF(op, struct artifact_upload_request, op)->put);
}

void api_artifact_upload(const struct web_ask *request)
{
    const struct fleet_api *api = api_context(request);
    struct artifact_sync_upload_info offer = {.bytes = 0};
    struct err_note note = {{0}};
    struct bytes base = {NULL, 0};
    struct bytes size = http_request_header(request->http, BYTES_LITERAL("Content-Length"));
    offer.is_patch = web_param(request, "base", &base);
    if (!artifact_name_parse(request->rest, &offer.hash) ||
        (offer.is_patch && !artifact_name_parse(base, &offer.base))) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "an artifact name must be its SHA-256, as 64 lower-case hexadecimal digits");
        return;
    }
    if (node_level(request->frontend->web->node) < LEVEL_SECOND) {
        web_refuse(request->frontend, request->http, ERR_UNSUPPORTED, WEB_NOT_YET);
        return;
    }
    if ((offer.is_patch && !web_param(request, "size", &size)) ||
        text_parse_u64(size, &offer.bytes) != ERR_OK) {
        offer.bytes = 0;
    }
    struct artifact_upload_request *own =
        web_op_new(request->frontend, request->http, sizeof(*own));
    if (own == NULL) {
        return;
    }
    own->request = *request;
    own->put = (struct artifact_sync_replicated_put){.on_writable = read_next_body_piece,
                                                     .done = on_artifact_stored};
    enum err err = artifact_sync_put_start(api->artifacts, request->frontend->web->edge, &offer,
                                           &own->put, &note);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
        return;
    }
    own->op.cancel = cancel_artifact_upload;
    own->op.for_client_only = true;
    web_op_begin(&own->op);
    read_next_body_piece(&own->put);
}

/* ---- the base of a patch --------------------------------------------------------------------- */

/* State of one request for a frame index. Allocated by web_op_new. */
struct frame_index_request {
    struct api_look job; /* must be the first member */
    const struct artifact_sync *artifacts;
    struct artifact_hash hash;
    struct buf entries;
};

/* Finds the service's newest release whose artifact is on this node and has an index. */
static enum err find_patch_base(struct api_look *read_job, struct table_txn *txn)
{
    struct frame_index_request *self = CONTAINER_OF(read_job, struct frame_index_request, job);
    struct fleet_row row;
    TRY(fleet_get_row(txn, FLEET_SERVICE, read_job->ask.rest, 0, &row));
    const uint32_t newest = row.service.last_release;
    for (uint32_t back = 0; back < newest && back < FLEET_RELEASES_KEPT; back++) {
        if (fleet_get_row(txn, FLEET_RELEASE, read_job->ask.rest, newest - back, &row) != ERR_OK ||
            row.release.artifact.len != ARTIFACT_HASH_BYTES) {
            continue;
        }
        bytes_copy(self->hash.bytes, row.release.artifact);
        if (artifact_sync_read_frame_index(self->artifacts, &self->hash, &self->entries) ==
            ERR_OK) {
            return ERR_OK;
        }
    }
    return ERR_NOT_FOUND;
}

static void free_frame_index(struct api_look *read_job)
{
    buf_done(&CONTAINER_OF(read_job, struct frame_index_request, job)->entries);
}

static void respond_with_frame_index(struct api_look *read_job)
{
    const struct frame_index_request *self =
        CONTAINER_OF(read_job, struct frame_index_request, job);
    char name[ARTIFACT_NAME_MAX];
    struct json_out out;
    if (read_job->err != ERR_OK) {
        free_frame_index(read_job);
        web_refuse(read_job->ask.frontend, read_job->ask.http, read_job->err, "%s",
                   read_job->err == ERR_NOT_FOUND
                       ? "this node has no artifact of the service that can be patched"
                       : err_text(read_job->err));
        return;
    }
    web_json_object_begin(&read_job->ask, &out);
    json_out_field_str(&out, "artifact", artifact_format_name(&self->hash, name));
    json_out_field_base64(&out, "frames", buf_bytes(&self->entries));
    free_frame_index(read_job);
    web_send_json_object(&read_job->ask, &out);
}

void api_artifact_get_patch_base_index(const struct web_ask *request)
{
    const struct fleet_api *api = api_context(request);
    const char *fault = manifest_validate_name(request->rest);
    if (fault != NULL) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", fault);
        return;
    }
    if (api_fleet_guard_service(request, request->rest, false)) {
        return;
    }
    struct frame_index_request *self = web_op_new(request->frontend, request->http, sizeof(*self));
    if (self != NULL) {
        self->artifacts = api->artifacts;
        buf_init(&self->entries, ARTIFACT_INDEX_MAX);
        self->job.ask = *request;
        self->job.consistency = NODE_STALE;
        self->job.work = find_patch_base;
        self->job.answer = respond_with_frame_index;
        self->job.done = free_frame_index;
        api_look_start(&self->job);
    }
}
