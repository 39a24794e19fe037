/* Implements the download of artifacts for backups, and of the configurations of images.
 *
 *   GET /v1/fleet/archives/HASH?offset=N   returns the bytes from N on, or the first part of them;
 *                                          X-Flotilla-Size is the size of the whole artifact
 *   GET /v1/fleet/images/HASH              returns an artifact only if it is an image's
 *   configuration
 *
 * A request for offset 0 first makes this node verify its copy, or fetch one from another node. */
#include "api/api_look.h"
#include "artifact_sync/artifact_sync.h"
#include "audit/audit.h"
#include "fleet_api/api_fleet.h"
#include "image_config/image_config.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_owner.h"

enum {
    PIECE_BYTES = 2 * 1024 * 1024
};

/* State of a request while this node obtains the artifact. Allocated by web_op_new. */
struct artifact_fetch_from_peers {
    struct web_op op; /* must be the first member */
    struct web_ask request;
    struct artifact_hash hash;
    struct artifact_sync_replicated_put put;
};

/* State of a request while its piece is read. Allocated by web_op_new. */
struct archive_chunk_request {
    struct api_look job; /* must be the first member */
    const struct artifact_sync *artifacts;
    struct artifact_store_op task;
    uint64_t offset;
    struct buf piece;
};

static bool is_image_config(struct bytes text)
{
    struct arena arena;
    struct image_config config;
    struct err_note note = {{0}};
    arena_init(&arena, MANIFEST_CHUNK_BYTES, IMAGE_CONFIG_ARENA_BYTES);
    const bool ok = image_config_parse(text, &arena, &config, &note) == ERR_OK;
    arena_done(&arena);
    return ok;
}

static enum err read_artifact_chunk(struct api_look *job, struct table_txn *txn)
{
    struct archive_chunk_request *self = CONTAINER_OF(job, struct archive_chunk_request, job);
    (void)txn;
    self->task.store = artifact_sync_get_store(self->artifacts);
    TRY(artifact_store_read(&self->task, self->offset, PIECE_BYTES, &self->piece));
    return job->ask.route->handle == api_archive_download ||
                   is_image_config(buf_bytes(&self->piece))
               ? ERR_OK
               : ERR_NOT_FOUND;
}

static void free_artifact_chunk(struct api_look *job)
{
    buf_done(&CONTAINER_OF(job, struct archive_chunk_request, job)->piece);
}

static void respond_with_artifact_chunk(struct api_look *job)
{
    struct archive_chunk_request *self = CONTAINER_OF(job, struct archive_chunk_request, job);
    char digits[TEXT_U64_MAX];
    if (job->err != ERR_OK) {
        free_artifact_chunk(job);
        web_refuse(job->ask.frontend, job->ask.http, job->err, "cannot read the archive: %s",
                   err_text(job->err));
        return;
    }
    const struct http_field size = {BYTES_LITERAL("X-Flotilla-Size"),
                                    text_u64(self->task.bytes, digits)};
    struct buf piece = self->piece; /* the response frees `self` */
    http_respond(job->ask.http,
                 &(struct http_answer){.status = 200,
                                       .content_type = BYTES_LITERAL("application/octet-stream"),
                                       .fields = &size,
                                       .field_count = 1,
                                       .body = buf_bytes(&piece)});
    buf_done(&piece);
}

static void start_reading_artifact_chunk(const struct web_ask *request,
                                         const struct artifact_hash *hash, uint64_t offset)
{
    const struct fleet_api *api = api_context(request);
    struct archive_chunk_request *self =
        web_op_new(request->frontend, request->http, sizeof(*self));
    if (self == NULL) {
        return;
    }
    self->artifacts = api->artifacts;
    self->task.hash = *hash;
    self->offset = offset;
    buf_init(&self->piece, PIECE_BYTES);
    self->job.ask = *request;
    self->job.consistency = NODE_STALE;
    self->job.work = read_artifact_chunk;
    self->job.answer = respond_with_artifact_chunk;
    self->job.done = free_artifact_chunk;
    api_look_start(&self->job);
}

static void on_archive_fetched(struct artifact_sync_replicated_put *put, enum err err,
                               const char *text)
{
    struct artifact_fetch_from_peers *self =
        CONTAINER_OF(put, struct artifact_fetch_from_peers, put);
    const struct web_ask request = self->request;
    const struct artifact_hash hash = self->hash;
    web_op_end(&self->op);
    if (err == ERR_OK) {
        start_reading_artifact_chunk(&request, &hash, 0);
    } else {
        web_refuse(request.frontend, request.http, err, "%s",
                   err == ERR_NOT_FOUND ? "no reachable node has this archive" : text);
    }
}

static void cancel_fetch(struct web_op *op)
{
    artifact_sync_put_cancel(&CONTAINER_OF(op, struct artifact_fetch_from_peers, op)->put);
}

static void start_fetch_from_peers(const struct web_ask *request, const struct artifact_hash *hash)
{
    const struct fleet_api *api = api_context(request);
    const struct artifact_sync_upload_info info = {.hash = *hash, .is_for_this_node = true};
    struct err_note note = {{0}};
    struct artifact_fetch_from_peers *self =
        web_op_new(request->frontend, request->http, sizeof(*self));
    if (self == NULL) {
        return;
    }
    self->request = *request;
    self->hash = *hash;
    self->put.done = on_archive_fetched;
    const enum err err = artifact_sync_put_start(api->artifacts, request->frontend->web->edge,
                                                 &info, &self->put, &note);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s", note.text);
        return;
    }
    self->op.cancel = cancel_fetch;
    self->op.for_client_only = true;
    web_op_begin(&self->op);
    artifact_sync_put_end(&self->put);
}

void api_image_config_download(const struct web_ask *request)
{
    struct artifact_hash hash;
    if (artifact_name_parse(request->rest, &hash)) {
        start_fetch_from_peers(request, &hash);
    } else {
        web_refuse_path(request->frontend, request->http);
    }
}

void api_archive_download(const struct web_ask *request)
{
    if (web_flag(request, "offset")) {
        audit_omit_request(request->http);
    }
    struct artifact_hash hash;
    struct bytes text;
    uint64_t offset = 0;
    /* Without ACLs any client may download the state, but not the code of the services. */
    if (!web_asks(request) && !web_has_node_key_or_cluster_secret(request)) {
        web_refuse_status(request->frontend, request->http, 403, "may_not_deploy",
                          "only the cluster's owner may back up release archives: " WEB_AS_OWNER);
    } else if (!artifact_name_parse(request->rest, &hash)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "an archive name must be its SHA-256, as 64 lower-case hexadecimal digits");
    } else if (web_param(request, "offset", &text) &&
               (text_parse_u64(text, &offset) != ERR_OK || offset > ARTIFACT_BYTES_MAX)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "offset must be a position in the archive, in bytes");
    } else if (offset == 0) {
        start_fetch_from_peers(request, &hash);
    } else {
        start_reading_artifact_chunk(request, &hash, offset);
    }
}
