/* Parses the names and the manifests of images. See image_source.h. */
#include "image_config/image_source.h"

#include <stdio.h>

enum {
    IMAGE_MANIFEST_DEPTH_MAX = 32
};

static bool has_only_chars(struct bytes text, const char *allowed)
{
    for (size_t i = 0; i < text.len; i++) {
        if (bytes_find(bytes_of_str(allowed), text.data[i]) == strlen(allowed)) {
            return false;
        }
    }
    return text.len > 0;
}

/* As in Docker, the first part of a name is a registry only if it looks like a host. */
static struct bytes parse_registry_host(struct bytes name)
{
    const struct bytes first = bytes_of(name.data, bytes_find(name, '/'));
    const bool is_host = bytes_find(first, '.') < first.len || bytes_find(first, ':') < first.len ||
                         bytes_eq_str(first, "localhost");
    return is_host && first.len < name.len ? first : BYTES_LITERAL("docker.io");
}

bool image_source_parse(struct bytes image, struct image_source *ret_source)
{
    const bool is_archive = bytes_has_prefix(image, BYTES_LITERAL("docker-archive:"));
    if (is_archive || bytes_has_prefix(image, BYTES_LITERAL("oci:"))) {
        *ret_source = (struct image_source){.is_archive = is_archive};
        return bytes_find(image, ':') + 1 < image.len &&
               bytes_to_cstr(image, ret_source->text, sizeof(ret_source->text)) == ERR_OK;
    }
    const struct bytes digest = bytes_from(image, bytes_find(image, '@'));
    struct bytes name = bytes_of(image.data, image.len - digest.len);
    /* skopeo rejects a name with both a tag and a digest. The digest decides. */
    for (size_t i = name.len; digest.len > 0 && i-- > 0 && name.data[i] != '/';) {
        name.len = name.data[i] == ':' ? i : name.len;
    }
    *ret_source = (struct image_source){.registry = parse_registry_host(name)};
    return has_only_chars(image,
                          "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:@") &&
           name.len > 0 && memmem(name.data, name.len, "//", 2) == NULL &&
           snprintf(ret_source->text, sizeof(ret_source->text), "docker://%.*s%.*s",
                    BYTES_PRINT(name), BYTES_PRINT(digest)) < (int)sizeof(ret_source->text);
}

bool image_name_parse(struct bytes image, struct image_name *ret_name)
{
    struct image_source source;
    if (!image_source_parse(image, &source) || source.registry.len == 0) {
        return false;
    }
    struct bytes path = bytes_from(bytes_of_str(source.text), strlen("docker://"));
    path = bytes_from(path, source.registry.data == image.data ? source.registry.len + 1 : 0);
    const size_t end = min_u64(bytes_find(path, '@'), bytes_find(path, ':'));
    const bool is_hub = bytes_eq_str(source.registry, "docker.io") ||
                        bytes_eq_str(source.registry, "index.docker.io");
    return bytes_to_cstr(is_hub ? BYTES_LITERAL("docker.io") : source.registry, ret_name->registry,
                         IMAGE_NAME_PART_MAX) == ERR_OK &&
           bytes_to_cstr(end < path.len ? bytes_from(path, end + 1) : BYTES_LITERAL("latest"),
                         ret_name->reference, IMAGE_NAME_PART_MAX) == ERR_OK &&
           snprintf(ret_name->repository, IMAGE_NAME_PART_MAX, "%s%.*s",
                    is_hub && bytes_find(path, '/') == path.len ? "library/" : "", (int)end,
                    (const char *)path.data) < IMAGE_NAME_PART_MAX;
}

enum err image_blobs_add(struct image_blob_digests *blobs, const json_t *digest,
                         struct err_note *note)
{
    const struct bytes prefix = BYTES_LITERAL("sha256:");
    const struct bytes text = json_in_text(digest);
    if (!bytes_has_prefix(text, prefix) || text.len != prefix.len + IMAGE_DIGEST_MAX - 1 ||
        !has_only_chars(bytes_from(text, prefix.len), "0123456789abcdef")) {
        return err_note_set(note, ERR_BAD_INPUT, "the image has a digest that is not a SHA-256");
    }
    if (blobs->count == MANIFEST_BLOBS_MAX) {
        return err_note_set(note, ERR_FULL, "the image has more than %d layers",
                            MANIFEST_LAYERS_MAX);
    }
    return bytes_to_cstr(bytes_from(text, prefix.len), blobs->digests[blobs->count++],
                         IMAGE_DIGEST_MAX);
}

enum err image_blobs_parse(struct bytes manifest, struct image_blob_digests *blobs,
                           struct err_note *note)
{
    json_t *root = NULL;
    enum err err = json_in_parse(manifest, IMAGE_MANIFEST_DEPTH_MAX, &root, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "the image's manifest is invalid");
    }
    const json_t *config = json_object_get(json_object_get(root, "config"), "digest");
    const json_t *layers = json_object_get(root, "layers");
    blobs->count = 0;
    if (json_integer_value(json_object_get(root, "schemaVersion")) != 2) {
        err = err_note_set(note, ERR_BAD_INPUT, "the image's manifest is not of schema version 2");
    } else if (json_array_size(layers) == 0) {
        err = err_note_set(note, ERR_BAD_INPUT, "the image has no layers");
    } else {
        err = image_blobs_add(blobs, config, note);
    }
    JSON_IN_FOREACH (layer, layers) {
        if (err == ERR_OK) {
            err = image_blobs_add(blobs, json_object_get(layer, "digest"), note);
        }
    }
    json_decref(root);
    return err;
}
