/* Parses and validates the `volumes` and `writable` keys of a service file. See
 * manifest_volume.h. */
#include "manifest/manifest_volume.h"

#include "manifest/manifest_project.h"
#include "manifest/manifest_scratch.h"

#define LISTED_TWICE "\"volumes\" lists a name or a path twice"

/* Returns the text up to `separator`, and removes both from `*rest`. */
static struct bytes take_until(struct bytes *rest, uint8_t separator)
{
    const struct bytes part = bytes_of(rest->data, bytes_find(*rest, separator));
    *rest = bytes_from(*rest, min_u64(part.len + 1, rest->len));
    return part;
}

struct manifest_volume manifest_parse_volume(struct bytes text)
{
    struct manifest_volume volume = {.subpath = take_until(&text, ':')};
    volume.name = take_until(&volume.subpath, '/');
    volume.path = take_until(&text, ':');
    while (text.len > 0) {
        const struct bytes option = take_until(&text, ':');
        volume.is_read_only = volume.is_read_only || bytes_eq_str(option, "ro");
        volume.skips_copy = volume.skips_copy || bytes_eq_str(option, "nocopy");
    }
    return volume;
}

static bool has_mount_options(const struct manifest_volume *volume)
{
    return volume->subpath.len > 0 || volume->is_read_only || volume->skips_copy;
}

struct manifest_volume manifest_volume_at(const struct manifest *manifest, uint32_t index)
{
    return manifest_parse_volume(manifest->volumes.at[index].name);
}

bool manifest_is_volume_repeated(const struct manifest *manifest, uint32_t index)
{
    const struct bytes name = manifest_volume_at(manifest, index).name;
    for (uint32_t i = 0; i < index; i++) {
        if (bytes_eq(manifest_volume_at(manifest, i).name, name)) {
            return true;
        }
    }
    return false;
}

/* Returns the reason for which older nodes reject the first entry of an encoded list. */
static const char *find_released_fault_of_first(struct reader *list)
{
    const struct manifest_volume volume = manifest_parse_volume(read_blob(list, reader_left(list)));
    for (struct reader rest = *list; reader_ok(&rest) && reader_left(&rest) > 0;) {
        if (bytes_eq(manifest_parse_volume(read_blob(&rest, reader_left(&rest))).name,
                     volume.name)) {
            return LISTED_TWICE;
        }
    }
    return has_mount_options(&volume) ? MANIFEST_INVALID : NULL;
}

const char *manifest_released_volume_fault(struct bytes fields)
{
    const struct shape_field *field = NULL;
    const char *fault = NULL;
    struct bytes value;
    for (struct reader r = reader_of(fields); shape_next(&MANIFEST_SHAPE, &r, &field, &value);) {
        struct reader list = reader_of(value);
        for (size_t i = 0;
             field->at == offsetof(struct manifest, volumes) && i < MANIFEST_VOLUMES_MAX &&
             fault == NULL && reader_ok(&list) && reader_left(&list) > 0;
             i++) {
            fault = find_released_fault_of_first(&list);
        }
    }
    return fault;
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

/* True if the entry `index` of `volumes` is the volume that the file calls `name`. */
static bool is_volume_named(const struct manifest *m, uint32_t index, struct bytes name)
{
    const struct bytes volume = manifest_volume_at(m, index).name;
    return bytes_eq(volume, name) || bytes_eq(manifest_short_volume(m, volume), name);
}

/* True if the entry `index` is writable, and `shareable_volumes` does not list its volume. */
static bool is_unshareable(const struct manifest *m, uint32_t index)
{
    bool is_safe = manifest_volume_at(m, index).is_read_only;
    for (uint32_t k = 0; k < m->shareable_volumes.count; k++) {
        is_safe = is_safe || is_volume_named(m, index, m->shareable_volumes.at[k].name);
    }
    return !is_safe;
}

static bool writes_to_unshareable_volume(const struct manifest *m)
{
    bool found = false;
    for (uint32_t i = 0; i < m->volumes.count && !found; i++) {
        found = is_unshareable(m, i);
    }
    return found;
}

bool manifest_stops_first(const struct manifest *manifest)
{
    /* Two instances of a sidecar would compete for the same ports. */
    if (manifest->sidecar_of.len > 0) {
        return true;
    }
    return manifest->rollout.order == MANIFEST_ORDER_UNSET
               ? manifest->exclusive || writes_to_unshareable_volume(manifest)
               : manifest->rollout.order != MANIFEST_START_FIRST;
}

bool manifest_is_sole_writer(const struct manifest *manifest)
{
    return writes_to_unshareable_volume(manifest) && manifest_stops_first(manifest) &&
           (manifest->sidecar_of.len == 0 || manifest->rollout.order != MANIFEST_START_FIRST) &&
           manifest->scale.max <= 1;
}

bool manifest_keeps_volume_to_itself(const struct manifest *manifest, uint32_t index)
{
    return !manifest->job.given && !manifest->backup.scratch && is_unshareable(manifest, index) &&
           manifest_is_sole_writer(manifest) &&
           !manifest_is_volume_staged(manifest, manifest_volume_at(manifest, index).name);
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
    const struct manifest_volume volume = manifest_parse_volume(text);
    if (manifest_validate_name(volume.name) != NULL) {
        return "expected NAME or NAME:PATH, with a name of a-z, 0-9 and hyphens (directories of "
               "the host cannot be mounted)";
    }
    if (volume.name.len == text.len) {
        return NULL;
    }
    if (text.data[volume.name.len] == '/' &&
        (!is_normalized_path(volume.subpath) || volume.subpath.data[0] == '/')) {
        return "expected a subpath such as data/uploads, without \".\", \"..\" or a trailing slash";
    }
    if (!is_normalized_path(volume.path)) {
        return "expected a path such as /var/lib/data, without \".\", \"..\" or a trailing slash";
    }
    const size_t options_len =
        (volume.is_read_only ? strlen(":ro") : 0) + (volume.skips_copy ? strlen(":nocopy") : 0);
    return volume.path.data + volume.path.len + options_len == text.data + text.len
               ? NULL
               : "expected only :ro or :nocopy after the path";
}

const char *manifest_validate_writable(struct bytes text)
{
    return is_normalized_path(text) && text.data[0] != '/'
               ? NULL
               : "expected a relative path such as tmp or .next/cache, without \".\", \"..\" or a "
                 "trailing slash";
}

const char *manifest_validate_covered_path(struct bytes text)
{
    return bytes_eq_str(text, ".") || (is_normalized_path(text) && text.data[0] != '/')
               ? NULL
               : "expected \".\" for the whole volume, or a path inside it such as pgdata or "
                 "db/app.sqlite, without \"..\" or a trailing slash";
}

const char *manifest_validate_disposable(struct bytes text)
{
    return is_normalized_path(text) && bytes_find(text, '*') + 1 >= text.len
               ? NULL
               : "expected a file or a directory such as /tmp/cache.db or var/cache, without "
                 "\".\", \"..\" or a trailing slash; \"*\" may only be the last character";
}

bool manifest_disposable_covers(struct bytes entry, struct bytes path)
{
    const struct bytes fixed = bytes_of(entry.data, bytes_find(entry, '*'));
    return bytes_has_prefix(path, fixed) &&
           (fixed.len < entry.len || path.len == fixed.len || path.data[fixed.len] == '/');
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

static bool shares_only_own_volumes(const struct manifest *m)
{
    bool found = true;
    for (uint32_t i = 0; i < m->shareable_volumes.count && found; i++) {
        found = false;
        for (uint32_t k = 0; k < m->volumes.count; k++) {
            found = found || is_volume_named(m, k, m->shareable_volumes.at[i].name);
        }
    }
    return found;
}

static const char *validate_volume_entry(const struct manifest *m, uint32_t index)
{
    const struct manifest_volume volume = manifest_volume_at(m, index);
    if (has_mount_options(&volume) && !manifest_is_container(m)) {
        return "only a container can mount a volume with a subpath, :ro or :nocopy";
    }
    if (index == 0 && m->backup.dump.len > 0 && (volume.subpath.len > 0 || volume.is_read_only)) {
        return "backup.dump replaces the first volume, which must be mounted whole and writable";
    }
    const char *fault = validate_volume_path(m, volume.path);
    for (uint32_t k = 0; k < index && fault == NULL; k++) {
        const struct manifest_volume other = manifest_volume_at(m, k);
        if ((bytes_eq(other.name, volume.name) && !manifest_is_container(m)) ||
            (volume.path.len > 0 && bytes_eq(other.path, volume.path))) {
            fault = LISTED_TWICE;
        }
    }
    return fault;
}

const char *manifest_validate_volumes(const struct manifest *m)
{
    if (!seeds_only_own_volumes(m)) {
        return "\"seed\" must map names from \"volumes\" to directories, as in seed: {data: "
               "./data}";
    }
    if (!shares_only_own_volumes(m)) {
        return "\"shareable_volumes\" must list names from \"volumes\"";
    }
    if (writes_to_unshareable_volume(m) && m->scale.max > 1 &&
        m->rollout.order == MANIFEST_ORDER_UNSET) {
        return "a service with volumes has one instance: scale.min and scale.max must be at most 1";
    }
    if (m->volumes.count > 0 && m->job.each_node) {
        return "a volume is on one node, so a job with volumes cannot set job.each_node";
    }
    if (m->backup.given && !m->backup.skip && (m->volumes.count == 0 || m->job.given)) {
        return "\"backup\" is for a service with volumes";
    }
    if ((m->backup.dump.len > 0) != (m->backup.restore.len > 0)) {
        return "backup.dump and backup.restore are required together: the second command reads the "
               "output of the first";
    }
    if (m->backup.dump.len == 0 && (m->backup.verify.len > 0 || m->backup.covers.count > 0)) {
        return "backup.verify and backup.covers describe a dump, so they need backup.dump";
    }
    if (m->backup.scratch &&
        (m->listen != MANIFEST_LISTEN_NONE || m->exclusive ||
         m->needs.count + m->offer.count + m->aliases.count + m->backup.staged.count > 0 ||
         m->release.len + m->test.gate.len + m->sidecar_of.len > 0)) {
        return "backup.scratch requires \"listen: none\", and excludes needs, offer, aliases, "
               "exclusive, release, test, sidecar_of and backup.staged";
    }
    if (m->rollout.order == MANIFEST_ORDER_AUTO && !manifest_is_container(m)) {
        return "\"rollout.order: auto\" needs an image: choose start-first or stop-first";
    }
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        const char *fault = validate_volume_entry(m, i);
        if (fault != NULL) {
            return fault;
        }
    }
    return validate_writable_dirs(m);
}

bool manifest_is_scratch(struct bytes row)
{
    struct arena arena;
    struct manifest manifest;
    const char *reason = NULL;
    manifest_arena_init(&arena);
    const bool is_scratch = manifest_row_has(row, offsetof(struct manifest, backup), NULL) &&
                            manifest_load(row, &arena, &manifest, &reason) == ERR_OK &&
                            manifest.backup.scratch;
    arena_done(&arena);
    return is_scratch;
}
