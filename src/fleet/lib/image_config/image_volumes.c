/* Lists the anonymous volumes of a container. See image_volumes.h. */
#include "image_config/image_volumes.h"

#include "fleet/fleet_anonymous.h"
#include "manifest/manifest_container.h"
#include "manifest/manifest_volume.h"

enum {
    PATH_BYTES_MAX = 4096
};

bool image_next_volume_path(struct bytes *list, struct bytes *ret_path)
{
    const struct manifest_text_pair pair = manifest_split_at_separator(*list, 0);
    *ret_path = pair.first;
    *list = pair.second;
    return pair.first.len > 0;
}

/* Returns the simplest form of `path` in `dest`. The result is empty for "/", and for a path that
 * is too long. */
static struct bytes normalize(struct bytes path, uint8_t dest[PATH_BYTES_MAX])
{
    size_t len = 0;
    for (struct manifest_text_pair step = {.second = path};
         step.second.len > 0 && path.len < PATH_BYTES_MAX - 1;) {
        step = manifest_split_at_separator(step.second, '/');
        if (bytes_eq_str(step.first, "..")) {
            while (len > 0 && dest[--len] != '/') {
            }
        } else if (step.first.len > 0 && !bytes_eq_str(step.first, ".")) {
            dest[len] = '/';
            bytes_copy(dest + len + 1, step.first);
            len += 1 + step.first.len;
        }
    }
    return bytes_of(dest, len);
}

static bool is_covered_by(struct bytes path, struct bytes target, bool may_nest)
{
    uint8_t text[PATH_BYTES_MAX];
    target = normalize(target, text);
    return may_nest ? bytes_eq(path, target) : target.len > 0 && fleet_path_is_within(path, target);
}

static bool is_mounted_otherwise(const struct manifest *m, struct bytes path, bool may_nest)
{
    static const char *const RESERVED[] = {"/proc", "/sys", "/dev", "/run/state", "/run/secrets"};
    const struct manifest_container *container = &m->container;
    bool is_covered = false;
    for (size_t i = 0; i < COUNT_OF(RESERVED); i++) {
        is_covered |= fleet_path_is_within(path, bytes_of_str(RESERVED[i]));
    }
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        is_covered |= is_covered_by(path, manifest_volume_at(m, i).path, may_nest);
    }
    for (uint32_t i = 0; i < container->tmpfs.count; i++) {
        const struct bytes entry = container->tmpfs.at[i].name;
        is_covered |= is_covered_by(path, manifest_split_at_separator(entry, ':').first, may_nest);
    }
    for (uint32_t i = 0; i < container->mounts.count; i++) {
        const struct bytes entry =
            manifest_split_at_separator(container->mounts.at[i].name, ':').second;
        is_covered |= is_covered_by(path, manifest_split_at_separator(entry, ':').first, may_nest);
    }
    return is_covered;
}

static enum err add_path(const struct manifest *m, struct bytes given, bool may_nest,
                         struct buf *to)
{
    uint8_t text[PATH_BYTES_MAX];
    const struct bytes path = normalize(given, text);
    bool is_needed = path.len > 0 && !is_mounted_otherwise(m, path, may_nest);
    for (size_t i = 0; i < path.len; i++) {
        is_needed = is_needed && path.data[i] >= ' '; /* messages show the path */
    }
    for (struct bytes list = buf_bytes(to), other; image_next_volume_path(&list, &other);) {
        is_needed = is_needed && !bytes_eq(other, path);
    }
    text[path.len] = 0;
    return is_needed ? buf_append(to, bytes_of(text, path.len + 1)) : ERR_OK;
}

enum err image_list_anonymous_volumes(const struct image_config *image,
                                      const struct manifest *manifest, struct buf *to)
{
    for (uint32_t i = 0; i < manifest->container.volumes.count; i++) {
        TRY(add_path(manifest, manifest->container.volumes.at[i].name, true, to));
    }
    /* Docker also mounts a VOLUME inside another mount. Here that would hide the data that a
     * service has already written to a named volume. */
    for (size_t i = 0; i < image->volumes.count; i++) {
        TRY(add_path(manifest, image->volumes.items[i], false, to));
    }
    return ERR_OK;
}
