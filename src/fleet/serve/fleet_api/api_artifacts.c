/* Implements the API endpoints for artifacts, the packed files of releases.
 *
 *   POST /v1/fleet/artifacts/HASH   copies a stored artifact to the voters; 404 if no node has it
 *   PUT  /v1/fleet/artifacts/HASH   uploads the artifact in the body and copies it to the voters;
 *                                   with ?base=HASH the body is a patch (artifact_frames.h)
 *   GET  /v1/fleet/frames/SERVICE   returns the frame index of an artifact to base a patch on */
#include "api/api_look.h"
#include "artifact/artifact_frames.h"
#include "artifact_sync/artifact_sync.h"
#include "fleet_api/api_fleet.h"
#include "level/level.h"
#include "text/text.h"
#include "web/web_json.h"

/* State of one request to store an artifact. Allocated by web_op_new. */
struct artifact_ask {
    struct web_op op; /* must be the first member */
    struct web_ask ask;
    struct artifact_sync_put put;
};

static void on_artifact_piece(struct http_request *request, struct bytes piece);

static void take_artifact(struct artifact_sync_put *put)
{
    struct http_request *request = CONTAINER_OF(put, struct artifact_ask, put)->op.request;
    if (request->in_pieces) {
        http_request_take(request, on_artifact_piece);
    } else {
        artifact_sync_put_end(put);
    }
}

static void on_artifact_piece(struct http_request *request, struct bytes piece)
{
    struct artifact_ask *ask = CONTAINER_OF(request->user, struct artifact_ask, op);
    if (artifact_sync_put_write(&ask->put, piece)) {
        take_artifact(&ask->put);
    }
}

static void on_artifact_kept(struct artifact_sync_put *put, enum err err, const char *text)
{
    struct artifact_ask *ask = CONTAINER_OF(put, struct artifact_ask, put);
    struct json_out out;
    web_op_end(&ask->op);
    if (err != ERR_OK) {
        web_refuse(ask->op.frontend, ask->op.request, err, "%s", text);
        return;
    }
    web_object_begin(&ask->ask, &out);
    json_out_field_bytes(&out, "artifact", ask->ask.rest);
    web_answer_object(&ask->ask, &out);
}

static void cancel_artifact(struct web_op *op)
{
    artifact_sync_put_cancel(&CONTAINER_OF(op, struct artifact_ask, op)->put);
}

void api_artifact(const struct web_ask *ask)
{
    const struct fleet_api *api = api_context(ask);
    struct artifact_sync_upload_info offer = {.bytes = 0};
    struct err_note note = {{0}};
    struct bytes base = {NULL, 0};
    struct bytes size = http_request_header(ask->http, BYTES_LITERAL("Content-Length"));
    offer.is_patch = web_param(ask, "base", &base);
    if (!artifact_name_parse(ask->rest, &offer.hash) ||
        (offer.is_patch && !artifact_name_parse(base, &offer.base))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "an artifact name must be its SHA-256, as 64 lower-case hexadecimal digits");
        return;
    }
    if (node_level(ask->frontend->web->node) < LEVEL_SECOND) {
        web_refuse(ask->frontend, ask->http, ERR_UNSUPPORTED, WEB_NOT_YET);
        return;
    }
    if ((offer.is_patch && !web_param(ask, "size", &size)) ||
        text_parse_u64(size, &offer.bytes) != ERR_OK) {
        offer.bytes = 0;
    }
    struct artifact_ask *own = web_op_new(ask->frontend, ask->http, sizeof(*own));
    if (own == NULL) {
        return;
    }
    own->ask = *ask;
    own->put = (struct artifact_sync_put){.on_writable = take_artifact, .done = on_artifact_kept};
    enum err err =
        artifact_sync_put_start(api->artifacts, ask->frontend->web->edge, &offer, &own->put, &note);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
        return;
    }
    own->op.cancel = cancel_artifact;
    own->op.for_client_only = true;
    web_op_begin(&own->op);
    take_artifact(&own->put);
}

/* ---- the base of a patch --------------------------------------------------------------------- */

/* State of one request for a frame index. Allocated by web_op_new. */
struct frames_ask {
    struct api_look look; /* must be the first member */
    const struct artifact_sync *artifacts;
    struct artifact_hash hash;
    struct buf entries;
};

/* Finds the service's newest release whose artifact is on this node and has an index. */
static enum err find_base(struct api_look *look, struct table_txn *txn)
{
    struct frames_ask *self = CONTAINER_OF(look, struct frames_ask, look);
    struct fleet_row row;
    TRY(fleet_get_row(txn, FLEET_SERVICE, look->ask.rest, 0, &row));
    const uint32_t newest = row.service.last_release;
    for (uint32_t back = 0; back < newest && back < FLEET_RELEASES_KEPT; back++) {
        if (fleet_get_row(txn, FLEET_RELEASE, look->ask.rest, newest - back, &row) != ERR_OK ||
            row.release.artifact.len != ARTIFACT_HASH_BYTES) {
            continue;
        }
        bytes_copy(self->hash.bytes, row.release.artifact);
        if (artifact_sync_read_index(self->artifacts, &self->hash, &self->entries) == ERR_OK) {
            return ERR_OK;
        }
    }
    return ERR_NOT_FOUND;
}

static void free_frames(struct api_look *look)
{
    buf_done(&CONTAINER_OF(look, struct frames_ask, look)->entries);
}

static void answer_frames(struct api_look *look)
{
    const struct frames_ask *self = CONTAINER_OF(look, struct frames_ask, look);
    char name[ARTIFACT_NAME_MAX];
    struct json_out out;
    if (look->err != ERR_OK) {
        free_frames(look);
        web_refuse(look->ask.frontend, look->ask.http, look->err, "%s",
                   look->err == ERR_NOT_FOUND
                       ? "this node has no artifact of the service that can be patched"
                       : err_text(look->err));
        return;
    }
    web_object_begin(&look->ask, &out);
    json_out_field_str(&out, "artifact", artifact_format_name(&self->hash, name));
    json_out_field_base64(&out, "frames", buf_bytes(&self->entries));
    free_frames(look);
    web_answer_object(&look->ask, &out);
}

void api_artifact_frames(const struct web_ask *ask)
{
    const struct fleet_api *api = api_context(ask);
    const char *fault = manifest_name_fault(ask->rest);
    if (fault != NULL) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "%s", fault);
        return;
    }
    struct frames_ask *self = web_op_new(ask->frontend, ask->http, sizeof(*self));
    if (self != NULL) {
        self->artifacts = api->artifacts;
        buf_init(&self->entries, ARTIFACT_INDEX_MAX);
        self->look.ask = *ask;
        self->look.consistency = NODE_STALE;
        self->look.work = find_base;
        self->look.answer = answer_frames;
        self->look.done = free_frames;
        api_look_start(&self->look);
    }
}
