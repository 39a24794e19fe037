/* Resolves a container's user in the image's own /etc/passwd and /etc/group, which are untrusted.
 *
 * Source: the OCI image format specification 1.0, config.md, "User". */
#include "container/container_priv.h"

#include "file/file.h"
#include "text/text.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    DATABASE_BYTES_MAX = 4 * 1024 * 1024
};

/* The fields of a line in passwd(5) and group(5). */
enum {
    FIELD_NAME,
    FIELD_ID = 2,
    FIELD_GROUP = 3,
    FIELD_MEMBERS = 3,
    FIELD_HOME = 5
};

/* Reads a database. A file that is missing, too large or not a regular file counts as empty. */
static void read_account_file(int root, const char *path, struct buf *ret_text)
{
    struct stat status;
    const int fd = container_open_in_root(root, path, O_RDONLY | O_NONBLOCK | O_NOCTTY);
    buf_init(ret_text, DATABASE_BYTES_MAX);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode) ||
        file_read_fd(fd, ret_text, NULL) != ERR_OK) {
        buf_clear(ret_text);
    }
    (void)close(fd);
}

static struct bytes get_colon_field(struct bytes line, int index)
{
    for (int i = 0; i < index; i++) {
        line = manifest_split_at_separator(line, ':').second;
    }
    return manifest_split_at_separator(line, ':').first;
}

static bool parse_account_id(struct bytes text, uint32_t *ret_id)
{
    uint64_t id = 0;
    const bool ok = text_parse_u64(text, &id) == ERR_OK && id < CONTAINER_IDS;
    *ret_id = ok ? (uint32_t)id : 0;
    return ok;
}

/* Looks up a name or a number, which needs no entry. `*ret_line` is empty if there is no entry. */
static enum err find_account_entry(struct bytes database, struct bytes wanted, const char *path,
                                   struct bytes *ret_line, uint32_t *ret_id, struct err_note *note)
{
    uint64_t number = 0;
    const int key = text_parse_u64(wanted, &number) == ERR_OK ? FIELD_ID : FIELD_NAME;
    *ret_line = bytes_of(NULL, 0);
    for (struct manifest_text_pair at = {.second = database};
         at.second.len > 0 && ret_line->len == 0;) {
        at = manifest_split_at_separator(at.second, '\n');
        *ret_line = bytes_eq(get_colon_field(at.first, key), wanted) ? at.first : *ret_line;
    }
    if (key == FIELD_NAME && ret_line->len == 0 && !bytes_eq_str(wanted, "root")) {
        return err_note_set(
            note, ERR_NOT_FOUND,
            "\"%.*s\" is not in the image's %s: use a name from that file, or a number, "
            "in container.user or --user",
            BYTES_PRINT(text_truncate(wanted, 64)), path);
    }
    const struct bytes id = ret_line->len > 0 ? get_colon_field(*ret_line, FIELD_ID)
                            : key == FIELD_ID ? wanted
                                              : BYTES_LITERAL("0");
    return parse_account_id(id, ret_id)
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT,
                              "the ID of \"%.*s\" is not between 0 and %d: set "
                              "container.user to another user",
                              BYTES_PRINT(text_truncate(wanted, 64)), CONTAINER_IDS - 1);
}

static enum err add_supplementary_groups(struct container_user *user, struct bytes name,
                                         struct bytes groups, struct err_note *note)
{
    for (struct manifest_text_pair at = {.second = groups}; at.second.len > 0 && name.len > 0;) {
        at = manifest_split_at_separator(at.second, '\n');
        uint32_t id = 0;
        struct bytes members = get_colon_field(at.first, FIELD_MEMBERS);
        for (struct bytes member; text_next_item(&members, &member);) {
            if (!bytes_eq(member, name) ||
                !parse_account_id(get_colon_field(at.first, FIELD_ID), &id) || id == user->gid) {
                continue;
            }
            if (user->group_count == CONTAINER_GROUPS_MAX) {
                return err_note_set(note, ERR_TOO_LARGE,
                                    "the user's groups in the image's /etc/group exceed the limit "
                                    "of %d: set container.user to USER:GROUP",
                                    CONTAINER_GROUPS_MAX);
            }
            user->groups[user->group_count++] = id;
        }
    }
    return ERR_OK;
}

static enum err resolve_user(struct bytes users, struct bytes groups,
                             struct manifest_text_pair wanted, struct container_user *user,
                             struct err_note *note)
{
    struct bytes line;
    TRY(find_account_entry(users, wanted.first.len > 0 ? wanted.first : BYTES_LITERAL("0"),
                           "/etc/passwd", &line, &user->uid, note));
    const struct bytes home = get_colon_field(line, FIELD_HOME);
    if (snprintf(user->home, sizeof(user->home), "%.*s",
                 BYTES_PRINT(home.len > 0 ? home : BYTES_LITERAL("/"))) >= PATH_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the user's home directory in the image's /etc/passwd exceeds the "
                            "limit of %d bytes: correct that file",
                            PATH_MAX - 1);
    }
    const struct bytes group = wanted.second.len > 0 ? wanted.second
                               : line.len > 0        ? get_colon_field(line, FIELD_GROUP)
                                                     : BYTES_LITERAL("0");
    struct bytes group_line;
    TRY(find_account_entry(groups, group, "/etc/group", &group_line, &user->gid, note));
    user->groups[0] = user->gid;
    user->group_count = 1;
    return wanted.second.len == 0
               ? add_supplementary_groups(user, get_colon_field(line, FIELD_NAME), groups, note)
               : ERR_OK;
}

enum err container_user_resolve(int root, struct bytes wanted, struct container_user *ret_user,
                                struct err_note *note)
{
    struct buf users;
    struct buf groups;
    read_account_file(root, "/etc/passwd", &users);
    read_account_file(root, "/etc/group", &groups);
    const enum err err = resolve_user(buf_bytes(&users), buf_bytes(&groups),
                                      manifest_split_at_separator(wanted, ':'), ret_user, note);
    buf_done(&users);
    buf_done(&groups);
    return err;
}
