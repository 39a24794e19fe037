/* Parses and validates the `volumes` and `writable` keys of a service file. See
 * manifest_volume.h. */
#include "manifest/manifest_volume.h"

static struct manifest_volume parse_volume(struct bytes text)
{
    const size_t colon = bytes_find(text, ':');
    return (struct manifest_volume){bytes_of(text.data, colon),
                                    bytes_from(text, min_u64(colon + 1, text.len))};
}

struct manifest_volume manifest_volume_at(const struct manifest *manifest, uint32_t index)
{
    return parse_volume(manifest->volumes.at[index].name);
}

bool manifest_is_volume_staged(const struct manifest *manifest, struct bytes name)
{
    for (uint32_t i = 0; i < manifest->backup.staged.count; i++) {
        if (bytes_eq(manifest->backup.staged.at[i].name, name)) {
            return true;
        }
    }
    return false;
}

bool manifest_stops_first(const struct manifest *manifest)
{
    return manifest->rollout.order == MANIFEST_ORDER_UNSET
               ? manifest->exclusive || manifest->volumes.count > 0
               : manifest->rollout.order != MANIFEST_START_FIRST;
}

bool manifest_is_sole_writer(const struct manifest *manifest)
{
    return manifest->volumes.count > 0 && manifest_stops_first(manifest) &&
           manifest->scale.max <= 1;
}

static bool is_normalized_path(struct bytes path)
{
    for (size_t i = 0; i < path.len; i++) {
        if (path.data[i] < ' ' || path.data[i] == ':') {
            return false;
        }
    }
    struct bytes rest = bytes_from(path, path.len > 0 && path.data[0] == '/');
    for (;;) {
        const struct bytes part = bytes_of(rest.data, bytes_find(rest, '/'));
        if (part.len == 0 || bytes_eq_str(part, ".") || bytes_eq_str(part, "..")) {
            return false;
        }
        if (part.len == rest.len) {
            return true;
        }
        rest = bytes_from(rest, part.len + 1);
    }
}

const char *manifest_validate_volume(struct bytes text)
{
    const struct manifest_volume volume = parse_volume(text);
    if (manifest_validate_name(volume.name) != NULL) {
        return "expected NAME or NAME:PATH, with a name of a-z, 0-9 and hyphens (directories of "
               "the host cannot be mounted)";
    }
    return volume.name.len == text.len || is_normalized_path(volume.path)
               ? NULL
               : "expected a path such as /var/lib/data, without \".\", \"..\", a trailing slash "
                 "or options such as :ro";
}

const char *manifest_validate_writable(struct bytes text)
{
    return is_normalized_path(text) && text.data[0] != '/'
               ? NULL
               : "expected a relative path such as tmp or .next/cache, without \".\", \"..\" or a "
                 "trailing slash";
}

static const char *validate_writable_dirs(const struct manifest *m)
{
    if (m->writable.count > 0 && manifest_is_container(m)) {
        return "\"writable\" is for plain processes: with an image, use \"container.tmpfs\"";
    }
    for (uint32_t i = 0; i < m->writable.count; i++) {
        const struct bytes path = m->writable.at[i].name;
        for (uint32_t k = 0; k < m->volumes.count; k++) {
            const struct bytes volume = manifest_volume_at(m, k).path;
            if (bytes_has_prefix(path, volume) &&
                (path.len == volume.len || path.data[volume.len] == '/')) {
                return "\"writable\" lists a directory of a volume, which is writable already";
            }
        }
    }
    return m->writable.count > 0 && m->dir.len == 0
               ? "\"writable\" lists directories below \"dir\", which is not set"
               : NULL;
}

static const char *validate_volume_path(const struct manifest *m, struct bytes path)
{
    const bool is_absolute = path.len > 0 && path.data[0] == '/';
    if (manifest_is_container(m)) {
        return is_absolute ? NULL
                           : "a container's volume needs an absolute path, as in "
                             "\"data:/var/lib/data\"";
    }
    if (is_absolute) {
        return "only a container's volume has an absolute path: use $VOLUME_NAME, or a path "
               "relative to \"dir\"";
    }
    return path.len > 0 && m->dir.len == 0
               ? "a volume's path is relative to \"dir\", which is not set: use $VOLUME_NAME"
               : NULL;
}

static bool seeds_only_own_volumes(const struct manifest *m)
{
    bool found = true;
    for (uint32_t i = 0; i < m->seed.count && found; i++) {
        found = false;
        for (uint32_t k = 0; k < m->volumes.count && m->seed.at[i].text.len > 0; k++) {
            found = found || bytes_eq(manifest_volume_at(m, k).name, m->seed.at[i].name);
        }
    }
    return found;
}

const char *manifest_validate_volumes(const struct manifest *m)
{
    if (!seeds_only_own_volumes(m)) {
        return "\"seed\" must map names from \"volumes\" to directories, as in seed: {data: "
               "./data}";
    }
    if (m->volumes.count > 0 && m->scale.max > 1 && m->rollout.order == MANIFEST_ORDER_UNSET) {
        return "a service with volumes has one instance: scale.min and scale.max must be at most 1";
    }
    if (m->volumes.count > 0 && m->job.each_node) {
        return "a volume is on one node, so a job with volumes cannot set job.each_node";
    }
    if (m->backup.given && (m->volumes.count == 0 || m->job.given)) {
        return "\"backup\" is for a service with volumes";
    }
    if ((m->backup.dump.len > 0) != (m->backup.restore.len > 0)) {
        return "backup.dump and backup.restore are required together: the second command reads the "
               "output of the first";
    }
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        const struct manifest_volume volume = manifest_volume_at(m, i);
        const char *fault = validate_volume_path(m, volume.path);
        for (uint32_t k = 0; k < i && fault == NULL; k++) {
            const struct manifest_volume other = manifest_volume_at(m, k);
            if (bytes_eq(other.name, volume.name) ||
                (volume.path.len > 0 && bytes_eq(other.path, volume.path))) {
                fault = "\"volumes\" lists a name or a path twice";
            }
        }
        if (fault != NULL) {
            return fault;
        }
    }
    return validate_writable_dirs(m);
}
