/* Lists the owners and modes of mounted files. See upload_permissions.h. */
#include "upload/upload_permissions.h"

#include "manifest/manifest_container.h"

#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

/* As in an image, a file with an ID that containers do not have belongs to root. */
static struct manifest_permissions permissions_of(const struct stat *status)
{
    return (struct manifest_permissions){.uid = status->st_uid <= UINT16_MAX ? status->st_uid : 0,
                                         .gid = status->st_gid <= UINT16_MAX ? status->st_gid : 0,
                                         .mode = status->st_mode & ACCESSPERMS};
}

static bool inherits_permissions(const FTSENT *entry)
{
    const mode_t mode = entry->fts_statp->st_mode;
    const struct manifest_permissions own = permissions_of(entry->fts_statp);
    const struct manifest_permissions above = permissions_of(entry->fts_parent->fts_statp);
    return own.uid == above.uid && own.gid == above.gid &&
           own.mode == manifest_inherited_mode(above.mode, S_ISDIR(mode) || (mode & S_IXUSR) != 0);
}

static struct bytes target_of(const struct shape_item *mount)
{
    struct bytes target = manifest_split_at_separator(mount->name, ':').second;
    while (target.data[target.len - 1] == '/') {
        target.len--;
    }
    return target;
}

static bool is_a_target(const struct shape_list *mounts, struct bytes path)
{
    bool found = false;
    for (uint32_t i = 0; i < mounts->count && !found; i++) {
        found = bytes_eq(target_of(&mounts->at[i]), path);
    }
    return found;
}

/* A fixed order keeps an unchanged directory from causing a new release. */
static int compare_names(const FTSENT **a, const FTSENT **b)
{
    return strcmp((*a)->fts_name, (*b)->fts_name);
}

static void list_mount(char *source, struct bytes target, const struct shape_list *mounts,
                       json_t *list)
{
    FTS *walk = fts_open((char *[]){source, NULL}, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR,
                         compare_names);
    char path[2 * PATH_MAX];
    for (FTSENT *entry = NULL; walk != NULL && (entry = fts_read(walk)) != NULL;) {
        if (entry->fts_info != FTS_D && entry->fts_info != FTS_F) {
            continue;
        }
        const bool is_top = entry->fts_level == FTS_ROOTLEVEL;
        (void)snprintf(path, sizeof(path), "%.*s%s", BYTES_PRINT(target),
                       is_top ? "" : entry->fts_path + strlen(source));
        if (!is_top &&
            (strcmp(entry->fts_name, ".git") == 0 || is_a_target(mounts, bytes_of_str(path)))) {
            (void)fts_set(walk, entry, FTS_SKIP);
        } else if (is_top || !inherits_permissions(entry)) {
            const struct manifest_permissions own = permissions_of(entry->fts_statp);
            (void)json_array_append_new(
                list, json_sprintf("%s:uid=%u,gid=%u,mode=%04o", path, own.uid, own.gid, own.mode));
        }
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
}

json_t *upload_list_permissions(const char *dir, const struct shape_list *mounts)
{
    json_t *list = json_array();
    char source[PATH_MAX];
    for (uint32_t i = 0; i < mounts->count; i++) {
        struct bytes path = manifest_split_at_separator(mounts->at[i].name, ':').first;
        while (path.data[path.len - 1] == '/') {
            path.len--;
        }
        (void)snprintf(source, sizeof(source), "%s/%.*s", dir, BYTES_PRINT(path));
        list_mount(source, target_of(&mounts->at[i]), mounts, list);
    }
    return list;
}
