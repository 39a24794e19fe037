/* Finds an image of a given name among the cluster's releases, so that it need not be pulled. */
#include "file/file.h"
#include "image/image_priv.h"
#include "upload/upload.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVICES "/v1/fleet/services"

enum {
    CANDIDATES_MAX = 16, /* each costs a request */
    TARGET_MAX = 256
};

/* Returns false after any failure, such as a missing permission or an older node. The caller frees
 * the reply in either case. */
static bool try_get(const struct image *image, const char *target, struct http_reply *reply)
{
    struct err_note note = {{0}};
    return client_try(image->request.client, HTTP1_METHOD_GET, bytes_of_str(target),
                      bytes_of(NULL, 0), reply, &note) == ERR_OK &&
           reply->status == 200;
}

static json_t *try_get_json(const struct image *image, const char *target)
{
    struct http_reply reply = {.status = 0};
    json_t *answer = NULL;
    const bool ok =
        try_get(image, target, &reply) && client_parse(buf_bytes(&reply.body), &answer) == ERR_OK;
    http_reply_done(&reply);
    return ok ? answer : NULL;
}

/* True if the member `image` of `object` is `wanted`, in any spelling. */
static bool names_image(const json_t *object, const struct image_name *wanted)
{
    struct image_name name;
    return image_name_parse(bytes_of_str(client_text(object, "image")), &name) &&
           strcmp(name.registry, wanted->registry) == 0 &&
           strcmp(name.repository, wanted->repository) == 0 &&
           (wanted->reference[0] == '\0' || strcmp(name.reference, wanted->reference) == 0);
}

static void add_file(json_t *file, const struct image_name *name, json_t *candidates)
{
    if (names_image(file, name) && json_object_get(file, "build") == NULL &&
        json_array_size(json_object_get(file, "image_blobs")) > 1) {
        (void)json_array_append(candidates, file);
    }
}

static void add_release(const struct image *image, const char *service, const json_t *release,
                        const struct image_name *name, json_t *candidates)
{
    char target[TARGET_MAX];
    if (names_image(release, name) && json_array_size(candidates) < CANDIDATES_MAX) {
        (void)snprintf(target, sizeof(target), SERVICES "/%s/releases/%u", service,
                       (unsigned)client_number(release, "number"));
        json_t *answer = try_get_json(image, target);
        add_file(json_object_get(answer, "file"), name, candidates);
        json_decref(answer);
    }
}

static bool has_failed(const json_t *release)
{
    const char *phase = client_text(release, "phase");
    return strcmp(phase, "failed") == 0 || strcmp(phase, "rolled_back") == 0;
}

json_t *image_list_candidates(const struct image *image, const struct image_name *name)
{
    const char *own = image->request.service;
    json_t *candidates = json_array();
    char target[TARGET_MAX];
    size_t index = 0;
    json_t *file = NULL;
    (void)snprintf(target, sizeof(target), SERVICES "/%s", own);
    json_t *answer = try_get_json(image, target);
    const json_t *releases = json_object_get(answer, "releases");
    for (int pass = 0; pass < 2; pass++) { /* the image that runs precedes one that has failed */
        for (size_t i = json_array_size(releases); i-- > 0;) {
            const json_t *release = json_array_get(releases, i);
            if (has_failed(release) == (pass == 1)) {
                add_release(image, own, release, name, candidates);
            }
        }
    }
    json_decref(answer);
    json_array_foreach(image->request.siblings, index, file)
    {
        add_file(file, name, candidates);
    }
    answer = try_get_json(image, SERVICES);
    JSON_IN_FOREACH (service, json_object_get(answer, "services")) {
        if (strcmp(client_text(service, "name"), own) != 0) {
            add_release(image, client_text(service, "name"), json_object_get(service, "release"),
                        name, candidates);
        }
    }
    json_decref(answer);
    return candidates;
}

static bool is_for_architecture(const struct image *image, struct bytes text)
{
    json_t *config = NULL;
    const bool ok = client_parse(text, &config) == ERR_OK &&
                    strcmp(client_text(config, "architecture"), image->request.architecture) == 0;
    json_decref(config);
    return ok;
}

/* Stores the image's configuration where skopeo would, unless it is for another architecture. */
static bool download_config(const struct image *image, const char *digest)
{
    struct http_reply reply = {.status = 0};
    char name[TARGET_MAX];
    char path[IMAGE_PATH_MAX];
    int fd = -1;
    (void)snprintf(name, sizeof(name), "/v1/fleet/images/%s", digest);
    if (try_get(image, name, &reply) && is_for_architecture(image, buf_bytes(&reply.body))) {
        (void)mkdir(image_temp_path(image, "", IMAGE_BLOBS, path), 0700);
        (void)snprintf(name, sizeof(name), IMAGE_BLOBS "/%s", digest);
        fd = open(image_temp_path(image, "", name, path), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
                  0600);
    }
    const bool ok = fd >= 0 && file_write_fd(fd, buf_bytes(&reply.body)) == ERR_OK;
    if (fd >= 0) {
        (void)close(fd);
    }
    http_reply_done(&reply);
    return ok;
}

static int try_candidate(struct image *image, const json_t *file)
{
    struct image_blob_digests *blobs = &image->blobs;
    bool has_all = json_array_size(json_object_get(file, "image_blobs")) <= MANIFEST_BLOBS_MAX;
    blobs->count = 0;
    JSON_IN_FOREACH (blob, json_object_get(file, "image_blobs")) {
        struct artifact_hash hash;
        if (!has_all || !artifact_name_parse(json_in_text(blob), &hash)) {
            return CLIENT_OK;
        }
        (void)artifact_format_name(&hash, blobs->digests[blobs->count++]);
        CLIENT_TRY(upload_check_stored(image->request.client, &hash, ARTIFACT_BYTES_MAX, &has_all));
    }
    image->has_layers = has_all && download_config(image, blobs->digests[0]);
    (void)snprintf(image->digest, sizeof(image->digest), "%s",
                   image->has_layers ? client_text(file, "image_digest") : "");
    return CLIENT_OK;
}

int image_reuse_candidate(struct image *image, const json_t *candidates, const char *digest)
{
    JSON_IN_FOREACH (file, candidates) {
        if (!image->has_layers &&
            (digest == NULL || strcmp(client_text(file, "image_digest"), digest) == 0)) {
            CLIENT_TRY(try_candidate(image, file));
        }
    }
    return CLIENT_OK;
}
