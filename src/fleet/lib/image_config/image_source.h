/* Parses what tells the CLI where an image and its parts are: the `image` key of a service file,
 * and the image's manifest.
 *
 * Sources: containers-transports(5); the OCI image format specification 1.0, manifest.md. */
#ifndef IMAGE_CONFIG_IMAGE_SOURCE_H
#define IMAGE_CONFIG_IMAGE_SOURCE_H

#include "json_in/json_in.h"
#include "manifest/manifest.h"

enum {
    IMAGE_SOURCE_MAX = 4096 + 16,
    IMAGE_NAME_PART_MAX = 256 + 16,
    IMAGE_DIGEST_MAX = 64 + 1
};

struct image_source {
    char text[IMAGE_SOURCE_MAX]; /* the image's name for skopeo */
    struct bytes registry;       /* HOST or HOST:PORT; empty for a local file or directory */
    bool is_archive;
};

/* Parses the value of `image`. `registry` is borrowed from it. Returns false if it is not valid. */
bool image_source_parse(struct bytes image, struct image_source *ret_source);

/* The name of an image in a registry, with Docker's defaults filled in. */
struct image_name {
    char registry[IMAGE_NAME_PART_MAX];
    char repository[IMAGE_NAME_PART_MAX];
    char reference[IMAGE_NAME_PART_MAX]; /* a tag, or a digest such as sha256:HEX */
};

/* Parses the value of `image`. Returns false unless it names an image in a registry. */
bool image_name_parse(struct bytes image, struct image_name *ret_name);

/* The hexadecimal SHA-256 of an image's configuration, then of its layers from the bottom up. */
struct image_blob_digests {
    char digests[MANIFEST_BLOBS_MAX][IMAGE_DIGEST_MAX];
    size_t count;
};

/* Appends the string `digest`, which has the form sha256:HEX. Errors, explained in `note`:
 * ERR_BAD_INPUT, ERR_FULL. */
ERR_CHECKED enum err image_blobs_add(struct image_blob_digests *blobs, const json_t *digest,
                                     struct err_note *note);
/* Replaces `blobs` with those of an OCI or Docker manifest. Has the errors of image_blobs_add. */
ERR_CHECKED enum err image_blobs_parse(struct bytes manifest, struct image_blob_digests *blobs,
                                       struct err_note *note);

#endif
