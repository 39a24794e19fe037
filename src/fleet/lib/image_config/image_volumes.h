/* Decides which directories of a container get anonymous volumes (ADR 0130). */
#ifndef IMAGE_CONFIG_IMAGE_VOLUMES_H
#define IMAGE_CONFIG_IMAGE_VOLUMES_H

#include "image_config/image_config.h"
#include "manifest/manifest.h"

/* Appends the directories in `container.volumes` and in the image's VOLUME, except for those that
 * the service file mounts otherwise. Each path is absolute, normalized, distinct, and followed by a
 * zero byte. Error: ERR_FULL. */
ERR_CHECKED enum err image_list_anonymous_volumes(const struct image_config *image,
                                                  const struct manifest *manifest, struct buf *to);

/* Removes the first path from such a list. Returns false if the list is empty. */
bool image_next_volume_path(struct bytes *list, struct bytes *ret_path);

#endif
