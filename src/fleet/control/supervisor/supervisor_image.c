/* Gets an instance's container image ready on this node: first its configuration, then its layers.
 * The layers stay on the node for as long as the instance is assigned to it. */
#include "file/file.h"
#include "image_config/image_config.h"
#include "mem/mem.h"
#include "supervisor/supervisor_priv.h"
#include "text/text.h"

#include <sys/utsname.h>

enum {
    CONFIG_CHUNK_BYTES = 1024,
    SHORT_DIGEST = 12
};

struct image_blob_request {
    struct artifact_sync_unpacked_dir_request request;
    struct supervised_instance *instance;
    bool is_ready;
};

struct supervised_image {
    struct arena arena; /* memory for `config` */
    struct image_config config;
    bool has_config;
    size_t count;
    size_t wanted;                     /* number of blobs that have been requested */
    struct image_blob_request blobs[]; /* in the order of the manifest's image_blobs */
};

static struct supervised_image *get_or_create_image(struct supervised_instance *it)
{
    const size_t count = it->manifest.image_blobs.count;
    if (it->image == NULL) {
        it->image = mem_alloc(sizeof(*it->image) + count * sizeof(it->image->blobs[0]));
        it->image->count = count;
        arena_init(&it->image->arena, CONFIG_CHUNK_BYTES, IMAGE_CONFIG_ARENA_BYTES);
    }
    return it->image;
}

static struct artifact_hash blob_hash(const struct supervised_instance *it, size_t index)
{
    struct artifact_hash hash;
    const bool is_digest = artifact_name_parse(it->manifest.image_blobs.at[index].name, &hash);
    CHECK(is_digest); /* manifest_load has checked it */
    return hash;
}

static enum err load_image_config(struct supervised_instance *it, struct err_note *note)
{
    struct supervised_image *image = get_or_create_image(it);
    const struct artifact_hash hash = blob_hash(it, 0);
    char path[ARTIFACT_STORE_PATH_MAX];
    struct buf json;
    if (image->has_config) {
        return ERR_OK;
    }
    buf_init(&json, IMAGE_CONFIG_BYTES_MAX);
    arena_reset(&image->arena);
    enum err err = file_read(
        artifact_sync_packed_file_path(it->supervisor->deps.artifacts, &hash, path), &json, note);
    if (err == ERR_OK) {
        err = image_config_parse(buf_bytes(&json), &image->arena, &image->config, note);
    } else {
        err = err_note_wrap(note, err, "cannot read the image's configuration");
    }
    buf_done(&json);
    image->has_config = err == ERR_OK;
    return err;
}

static enum err check_image_platform(const struct image_config *config, struct err_note *note)
{
    struct utsname system = {.machine = ""};
    (void)uname(&system);
    const struct bytes own = image_architecture(bytes_of_str(system.machine));
    if (bytes_eq_str(config->os, "linux") && bytes_eq(config->architecture, own)) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_UNSUPPORTED,
                        "the image is for %.*s/%.*s, but this node is linux/%.*s. Deploy an image "
                        "for this architecture",
                        BYTES_PRINT(text_truncate(config->os, 32)),
                        BYTES_PRINT(text_truncate(config->architecture, 32)), BYTES_PRINT(own));
}

static void on_blob_status(struct artifact_sync_unpacked_dir_request *request, enum err err,
                           const char *text)
{
    struct image_blob_request *blob = CONTAINER_OF(request, struct image_blob_request, request);
    struct supervised_instance *it = blob->instance;
    const size_t index = (size_t)(blob - it->image->blobs);
    struct err_note note = {{0}};
    if (err == ERR_OK && index == 0) {
        err = load_image_config(it, &note);
        if (err == ERR_OK) {
            err = check_image_platform(&it->image->config, &note);
        }
    } else if (index == 0) {
        (void)err_note_set(&note, err, "image configuration: %s", text);
    } else {
        (void)err_note_set(&note, err, "image layer %.*s: %s", SHORT_DIGEST,
                           (const char *)it->manifest.image_blobs.at[index].name.data, text);
    }
    text_hide_controls((uint8_t *)note.text, strlen(note.text));
    blob->is_ready = err == ERR_OK;
    if (err == ERR_OK) {
        supervised_schedule_evaluation(it);
    } else if (it->lifecycle.process == LIFECYCLE_NO_SHIM && err == ERR_INCOMPLETE) {
        supervised_set_status_message(it, bytes_of_str(note.text));
    } else if (it->lifecycle.process == LIFECYCLE_NO_SHIM) {
        supervised_fail_permanently(it, note.text);
    }
}

bool supervised_image_prepare(struct supervised_instance *it)
{
    if (it->manifest.image_blobs.count == 0) {
        return true;
    }
    struct supervised_image *image = get_or_create_image(it);
    for (; image->wanted < (image->blobs[0].is_ready ? image->count : 1); image->wanted++) {
        struct image_blob_request *blob = &image->blobs[image->wanted];
        const struct artifact_hash hash = blob_hash(it, image->wanted);
        blob->instance = it;
        blob->request.on_status = on_blob_status;
        artifact_sync_request_local_copy(it->supervisor->deps.artifacts, &hash,
                                         image->wanted == 0 ? ARTIFACT_PACKED : ARTIFACT_LAYER,
                                         &blob->request);
    }
    for (size_t i = 0; i < image->count; i++) {
        if (!image->blobs[i].is_ready) {
            return false;
        }
    }
    return true;
}

const struct image_config *supervised_image_config(struct supervised_instance *it)
{
    return it->manifest.image_blobs.count > 0 && load_image_config(it, NULL) == ERR_OK
               ? &it->image->config
               : NULL;
}

void supervised_image_release(struct supervised_instance *it)
{
    if (it->image != NULL) {
        for (size_t i = 0; i < it->image->wanted; i++) {
            artifact_sync_cancel_request(&it->image->blobs[i].request);
        }
        arena_done(&it->image->arena);
        mem_free(it->image);
        it->image = NULL;
    }
}
