/* Stores and fetches the files of a volume, which are one tar archive in the repository.
 *
 * Restic cuts a stream into pieces of at least 512 KiB, and stores each distinct piece once. It
 * always cuts at a run of 64 zeros, which every tar header has, so one inserted file would move all
 * later cuts. At each boundary that the node marks (volume_live.h), this file therefore inserts
 * *padding*: 512 KiB without zeros, and then zeros. The padding is a pax comment, which tar ignores
 * and which compresses to a few bytes. */
#include "offsite/offsite_loader.h"

#include "archive/tar_reader.h"
#include "crc/crc32c.h"
#include "file/file.h"
#include "fleet_cli/fleet_cli.h"
#include "key_file/key_file.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "shutdown_evidence/shutdown_evidence.h"
#include "tunnel_client/tunnel_client.h"
#include "volume/volume_live.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#define PROGRESS_EVERY CLK_S(5)
/* Fields that exist only during a restore. */
#define REPLACED_KEYS    "replaced_keys"    /* of the files beside a dump: the keys that differed */
#define KEYS_BEFORE_LOAD "keys_before_load" /* of a dump: those files, with ONLY_KEYS */
#define ONLY_KEYS        "only_keys"        /* the paths to which a part is restricted */

enum {
    PADDING_BYTES = 512 * 1024 + 1,
    CHUNK_BYTES = 512 * 1024 + TAR_BLOCK,
    KEPT_FILES_NAMED = 20
};

/* Copies an archive member by member. */
struct archive_relay {
    struct offsite_filter filter;
    enum err (*pass_member)(struct archive_relay *r);
    struct offsite_command_context *o;
    const char *label;
    int from;
    int to;
    struct tar_reader tar;
    struct err_note note;
    struct buf headers; /* the blocks before the current member's content */
    bool is_in_content;
    bool has_input_ended;
    clk_ns report_at;
    uint8_t *chunk;
    uint64_t bytes;    /* of the whole archive, without padding and remarks */
    json_t *part;      /* receives the remarks while storing */
    const char *path;  /* the file or directory to fetch; "" for all */
    size_t selected;   /* the number of members in `path` */
    json_t *links;     /* the names in `path` of each file that is stored under a name outside it */
    bool is_link_pass; /* true while the contents of those files are fetched */
    uint32_t checksum; /* of the last content that was read */
    json_t *loaded;    /* the checksum of each file that exists after the load of a dump, by path */
    json_t *conflicts; /* those that differ in the backup, except the keys */
    json_t *keys;      /* the keys that differ */
};

static enum err read_input(void *self, uint8_t *dest, size_t max, size_t *ret_len)
{
    struct archive_relay *r = self;
    const ssize_t got = offsite_read_with_idle_timeout(r->o, r->from, dest, max);
    if (got < 0) {
        return err_note_set(&r->note, ERR_IO, "%s", offsite_read_error(r->o));
    }
    if (loop_clock() >= r->report_at) {
        r->report_at = loop_clock() + PROGRESS_EVERY;
        offsite_print("%s: %s so far", r->label, offsite_format_size(r->o, r->bytes));
    }
    r->has_input_ended = got == 0;
    *ret_len = (size_t)got;
    return r->is_in_content ? ERR_OK : buf_append(&r->headers, bytes_of(dest, (size_t)got));
}

static enum err write_output(struct archive_relay *r, struct bytes data)
{
    return file_write_fd(r->to, data) == ERR_OK
               ? ERR_OK
               : err_note_set(&r->note, ERR_IO, "cannot pass on the archive: %s",
                              strerrordesc_np(errno));
}

static enum err read_content(struct archive_relay *r, bool is_written)
{
    r->is_in_content = true;
    r->checksum = 0;
    for (uint64_t left = r->tar.member.size; left > 0;) {
        const size_t len = min_u64(left, CHUNK_BYTES);
        TRY(tar_reader_read(&r->tar, r->chunk, len));
        r->checksum = r->loaded != NULL ? crc32c(r->checksum, r->chunk, len) : 0;
        memset(r->chunk + len, 0, tar_padding(len));
        TRY(is_written ? write_output(r, bytes_of(r->chunk, len + tar_padding(len))) : ERR_OK);
        left -= len;
    }
    return ERR_OK;
}

static enum err copy_member(struct archive_relay *r, bool is_written)
{
    r->bytes += r->headers.len + r->tar.member.size + tar_padding(r->tar.member.size);
    TRY(is_written ? write_output(r, buf_bytes(&r->headers)) : ERR_OK);
    return read_content(r, is_written);
}

static enum err write_end_marker(struct archive_relay *r)
{
    return write_output(r, bytes_of(memset(r->chunk, 0, 2 * TAR_BLOCK), 2 * TAR_BLOCK));
}

static enum err pass_members(struct archive_relay *r)
{
    for (;;) {
        buf_clear(&r->headers);
        r->is_in_content = false;
        TRY(tar_reader_next(&r->tar));
        if (r->tar.is_at_end) {
            break;
        }
        TRY(r->pass_member(r));
    }
    TRY(tar_reader_read(&r->tar, r->chunk, TAR_BLOCK));
    r->bytes += 2 * (uint64_t)TAR_BLOCK;
    return json_object_size(r->links) > 0 && !r->is_link_pass ? ERR_OK : write_end_marker(r);
}

static bool relay_archive(struct offsite_filter *filter, int from, int to, uint64_t *ret_bytes)
{
    struct archive_relay *r = CONTAINER_OF(filter, struct archive_relay, filter);
    r->from = from;
    r->to = to;
    r->bytes = 0;
    r->chunk = mem_alloc(CHUNK_BYTES);
    r->report_at = loop_clock() + PROGRESS_EVERY;
    buf_init(&r->headers, SIZE_MAX);
    tar_reader_init(
        &r->tar, (struct tar_reader_options){
                     .read = read_input, .self = r, .path_bytes_max = PATH_MAX, .note = &r->note});
    const bool ok = pass_members(r) == ERR_OK;
    if (!ok) {
        (void)client_fail(r->o->client, CLIENT_FAILED, "%s: %s", r->label, r->note.text);
    }
    *ret_bytes = r->bytes;
    tar_reader_done(&r->tar);
    buf_done(&r->headers);
    mem_free(r->chunk);
    return ok;
}

/* Returns a member's name or link target without the leading "./". */
static const char *relative_path(struct bytes name)
{
    return (const char *)name.data + (bytes_has_prefix(name, BYTES_LITERAL("./")) ? 2 : 0);
}

static enum err write_header(struct archive_relay *r, struct tar_header head)
{
    uint8_t block[TAR_BLOCK];
    tar_header_encode(&head, block);
    return write_output(r, bytes_of(block, sizeof(block)));
}

/* Writes a member that has the first `len` bytes of the chunk, and extends the next header. */
static enum err write_extension(struct archive_relay *r, enum tar_type type, size_t len)
{
    memset(r->chunk + len, 0, tar_padding(len));
    TRY(write_header(r, (struct tar_header){.type = (uint8_t)type,
                                            .size = len,
                                            .name = BYTES_LITERAL("extension")}));
    return write_output(r, bytes_of(r->chunk, len + tar_padding(len)));
}

/* ---- storing --------------------------------------------------------------------------------- */

static enum err write_padding(struct archive_relay *r)
{
    const size_t len = (size_t)snprintf((char *)r->chunk, TAR_BLOCK, "%d comment=", PADDING_BYTES);
    memset(r->chunk + len, '-', PADDING_BYTES - len);
    r->chunk[PADDING_BYTES - 1] = '\n';
    return write_extension(r, TAR_PAX_GLOBAL, PADDING_BYTES);
}

static enum err store_member(struct archive_relay *r)
{
    const struct tar_header *member = &r->tar.member;
    const char *path = relative_path(member->name);
    if (member->type == VOLUME_REMARK_BOUNDARY) {
        return r->o->pads_archives ? write_padding(r) : ERR_OK;
    }
    if (member->type == VOLUME_REMARK_SQLITE) {
        (void)json_array_append_new(json_object_get(r->part, "sqlite"), json_string(path));
        return ERR_OK;
    }
    if (member->type == VOLUME_REMARK_UNSAFE || member->type == VOLUME_REMARK_LEFT_OUT) {
        (void)json_array_append_new(
            json_object_get(r->part, member->type == VOLUME_REMARK_UNSAFE ? "unsafe" : "left_out"),
            json_pack("{s:s,s:o?}", "system", (const char *)member->target.data, "path",
                      json_string(path)));
        return ERR_OK;
    }
    if (shutdown_evidence_is_open_file(bytes_of_str(path), member->size)) {
        (void)json_object_set(r->part, "open", json_true());
    }
    return copy_member(r, true);
}

static int open_volume_tunnel(struct offsite_command_context *o, uint32_t node, const char *action,
                              const char *directory, struct tunnel_client **ret_tunnel)
{
    return tunnel_client_open(o->client, node, "volume",
                              bytes_of_str(offsite_sprintf(o, "%s %s", action, directory)),
                              ret_tunnel);
}

/* True if the node lacks the actions of volume_live.h. The request names no directory, so every
 * node rejects it. */
static bool is_older_node(struct offsite_command_context *o, uint32_t node)
{
    const struct bytes rejection = BYTES_LITERAL("expected backup, restore or check");
    const char *target = offsite_sprintf(o, "/v1/fleet/tunnels/%u/volume", node);
    struct http_reply reply;
    struct err_note note = {{0}};
    if (client_try(o->client, HTTP1_METHOD_POST, bytes_of_str(target), BYTES_LITERAL("copy"),
                   &reply, &note) != ERR_OK) {
        return false;
    }
    const bool is_older = reply.body.len > 0 && memmem(reply.body.data, reply.body.len,
                                                       rejection.data, rejection.len) != NULL;
    http_reply_done(&reply);
    return is_older;
}

/* Sets `*ret_tunnel` to NULL if the node or its spawner is from an older version. Such a spawner
 * ends the tunnel without any output. */
static int request_live_copy(struct offsite_command_context *o, uint32_t node,
                             const char *directory, const char *request,
                             struct tunnel_client **ret_tunnel)
{
    const struct timespec timeout = {.tv_sec = (time_t)o->options->idle_timeout_s};
    uint8_t first = 0;
    if (open_volume_tunnel(o, node, "copy", directory, ret_tunnel) != CLIENT_OK) {
        return is_older_node(o, node) ? CLIENT_OK : CLIENT_FAILED;
    }
    struct pollfd input = {.fd = tunnel_client_fd(*ret_tunnel), .events = POLLIN};
    if (file_write_fd(input.fd, bytes_of_str(request)) != ERR_OK ||
        shutdown(input.fd, SHUT_WR) != 0 ||
        (ppoll(&input, 1, timeout.tv_sec > 0 ? &timeout : NULL, NULL) != 0 &&
         recv(input.fd, &first, 1, MSG_PEEK) == 0)) {
        (void)tunnel_client_finish(*ret_tunnel);
        *ret_tunnel = NULL;
    }
    return CLIENT_OK;
}

int offsite_store_files(struct offsite_command_context *o, const char *label, const json_t *volume,
                        const char *request, json_t *part)
{
    const uint32_t node = cli_fleet_uint_field(volume, "node_id");
    const char *directory = client_text(volume, "directory");
    struct archive_relay r = {{relay_archive}, store_member, o, label, .part = part};
    struct tunnel_client *tunnel = NULL;
    CLIENT_TRY(request_live_copy(o, node, directory, request, &tunnel));
    if (tunnel != NULL) {
        (void)json_object_update_new(part,
                                     json_pack("{s:[],s:[],s:[]}", "sqlite", "unsafe", "left_out"));
    } else {
        offsite_print("%s: copying all files as they are; an upgrade of node %s may fix this",
                      label, client_text(volume, "node"));
        CLIENT_TRY(open_volume_tunnel(o, node, "backup", directory, &tunnel));
    }
    (void)json_object_set_new(part, "padded", json_boolean(o->pads_archives));
    /* If the archive has ended early, the tunnel has the node's error. */
    if (offsite_store_stream(o, label, tunnel_client_fd(tunnel), &r.filter, part) != CLIENT_OK &&
        !r.has_input_ended) {
        tunnel_client_abort(tunnel);
        return CLIENT_FAILED;
    }
    CLIENT_TRY(tunnel_client_finish(tunnel));
    return json_object_get(part, "snapshot") != NULL ? CLIENT_OK : CLIENT_FAILED;
}

/* ---- fetching -------------------------------------------------------------------------------- */

static bool is_selected(const struct archive_relay *r, struct bytes name)
{
    const char *path = relative_path(name);
    const size_t len = strlen(r->path);
    return len == 0 ||
           (strncmp(path, r->path, len) == 0 && (path[len] == '\0' || path[len] == '/'));
}

static enum err write_long_name(struct archive_relay *r, enum tar_type type, const json_t *name)
{
    memcpy(r->chunk, json_string_value(name), json_string_length(name) + 1);
    return write_extension(r, type, json_string_length(name) + 1);
}

/* Writes the current member under the first of `names`, and the others as hard links to that. */
static enum err write_under_names(struct archive_relay *r, const json_t *names)
{
    struct tar_header head = r->tar.member;
    r->bytes += r->headers.len + head.size + tar_padding(head.size);
    for (size_t i = 0; i < json_array_size(names); i++) {
        TRY(i > 0 ? write_long_name(r, TAR_LONG_TARGET, json_array_get(names, 0)) : ERR_OK);
        TRY(write_long_name(r, TAR_LONG_NAME, json_array_get(names, i)));
        TRY(write_header(r, head));
        TRY(i == 0 ? read_content(r, true) : ERR_OK);
        head.type = TAR_HARD_LINK;
        head.size = 0;
    }
    return ERR_OK;
}

static enum err fetch_member(struct archive_relay *r)
{
    const struct tar_header *member = &r->tar.member;
    if (member->type == TAR_PAX_GLOBAL) {
        return read_content(r, false);
    }
    if (r->is_link_pass) {
        const json_t *names = json_object_get(r->links, (const char *)member->name.data);
        return names != NULL ? write_under_names(r, names) : copy_member(r, false);
    }
    if (!is_selected(r, member->name)) {
        return copy_member(r, false);
    }
    r->selected++;
    if (member->type != TAR_HARD_LINK || is_selected(r, member->target)) {
        return copy_member(r, true);
    }
    const char *target = (const char *)member->target.data;
    if (json_object_get(r->links, target) == NULL) {
        (void)json_object_set_new_nocheck(r->links, target, json_array());
    }
    (void)json_array_append_new(json_object_get(r->links, target),
                                json_string_nocheck((const char *)member->name.data));
    return copy_member(r, false);
}

int offsite_fetch_path(struct offsite_command_context *o, const char *label, const json_t *part,
                       const char *path, int to)
{
    char *normalized = offsite_alloc(o, strlen(path) + 1);
    path += strspn(path, "/");
    memcpy(normalized, path, strlen(path) + 1);
    struct archive_relay r = {{relay_archive},
                              fetch_member,
                              o,
                              label,
                              .path = normalized,
                              .links = offsite_keep_json_until_exit(o, json_object())};
    if (tar_confine_path(normalized, SIZE_MAX)) {
        CLIENT_TRY(offsite_fetch_stream(o, label, part, &r.filter, to));
    }
    if (r.selected == 0) {
        return client_fail(o->client, CLIENT_FAILED, "%s: the backup has no file %s", label, path);
    }
    r.is_link_pass = true;
    return json_object_size(r.links) > 0 ? offsite_fetch_stream(o, label, part, &r.filter, to)
                                         : CLIENT_OK;
}

static bool leads_to_key(const struct archive_relay *r, const char *directory)
{
    const size_t len = strlen(directory);
    OFFSITE_FOREACH_KEY (at, r->keys) {
        const char *key = json_object_iter_key(at);
        if (len == 0 ||
            (strncmp(key, directory, len) == 0 && (directory[len - 1] == '/' || key[len] == '/'))) {
            return true;
        }
    }
    return false;
}

/* The directories above a key pass too, so that they get their saved owners and modes. */
static enum err pass_saved_key(struct archive_relay *r)
{
    const struct tar_header *member = &r->tar.member;
    if (member->type == TAR_PAX_GLOBAL) {
        return read_content(r, false);
    }
    const char *path = relative_path(member->name);
    return copy_member(r, member->type == TAR_DIRECTORY ? leads_to_key(r, path)
                                                        : json_object_get(r->keys, path) != NULL);
}

int offsite_fetch_part(struct offsite_command_context *o, const char *label, const json_t *part,
                       int to)
{
    if (json_object_get(part, ONLY_KEYS) != NULL) {
        struct archive_relay r = {
            {relay_archive}, pass_saved_key, o, label, .keys = json_object_get(part, ONLY_KEYS)};
        return offsite_fetch_stream(o, label, part, &r.filter, to);
    }
    if (offsite_is_replay(part)) {
        return offsite_fetch_replay(o, label, part, to);
    }
    return json_is_true(json_object_get(part, "padded"))
               ? offsite_fetch_path(o, label, part, "", to)
               : offsite_fetch_stream(o, label, part, NULL, to);
}

const json_t *offsite_files_of(const json_t *part)
{
    return cli_fleet_field_is_truthy(part, "service") ? json_object_get(part, "files") : part;
}

const json_t *offsite_files_before_load(const json_t *part)
{
    const json_t *files = offsite_files_of(part);
    return files == part || json_is_true(json_object_get(files, "before_load"))
               ? files
               : json_object_get(part, KEYS_BEFORE_LOAD);
}

/* ---- adding files to a loaded dump ----------------------------------------------------------- */

static enum err note_loaded_member(struct archive_relay *r)
{
    TRY(copy_member(r, false));
    if (r->tar.member.type == TAR_FILE) {
        (void)json_object_set_new_nocheck(r->loaded, relative_path(r->tar.member.name),
                                          json_integer(r->checksum));
    }
    return ERR_OK;
}

static enum err compare_saved_member(struct archive_relay *r)
{
    const struct tar_header *member = &r->tar.member;
    if (member->type == TAR_PAX_GLOBAL) {
        return read_content(r, false);
    }
    TRY(copy_member(r, true));
    const char *path = relative_path(member->name);
    const json_t *loaded = json_object_get(r->loaded, path);
    if (member->type == TAR_FILE && loaded != NULL && json_integer_value(loaded) != r->checksum) {
        (void)json_object_set_nocheck(
            key_file_matches(bytes_of_str(path), member->size) ? r->keys : r->conflicts, path,
            json_true());
    }
    return ERR_OK;
}

static int list_loaded_files(struct archive_relay r, uint32_t node, const char *directory)
{
    struct tunnel_client *tunnel = NULL;
    uint64_t bytes = 0;
    CLIENT_TRY(open_volume_tunnel(r.o, node, "backup", directory, &tunnel));
    const int discard = open("/dev/null", O_WRONLY | O_CLOEXEC);
    r.pass_member = note_loaded_member;
    const bool is_read = relay_archive(&r.filter, tunnel_client_fd(tunnel), discard, &bytes);
    (void)close(discard);
    if (!is_read && !r.has_input_ended) {
        tunnel_client_abort(tunnel);
        return CLIENT_FAILED;
    }
    CLIENT_TRY(tunnel_client_finish(tunnel));
    return is_read ? CLIENT_OK : CLIENT_FAILED;
}

/* Unpacks what `r` passes on from the part `files`, and finishes the tunnel. */
static int unpack_through(struct archive_relay r, const json_t *files, struct tunnel_client *tunnel)
{
    const int code = offsite_fetch_stream(r.o, r.label, files, &r.filter, tunnel_client_fd(tunnel));
    const int merged = tunnel_client_finish(tunnel);
    return code != CLIENT_OK ? code : merged;
}

/* Names the files at the top of the volume first, where a database has the fewest. */
static void warn_of_kept_files(const struct archive_relay *r)
{
    const char *names = "";
    size_t count = 0;
    for (int pass = 0; pass < 2; pass++) {
        OFFSITE_FOREACH_KEY (at, r->conflicts) {
            const char *path = json_object_iter_key(at);
            if ((strchr(path, '/') == NULL) == (pass == 0) && count++ < KEPT_FILES_NAMED) {
                names = offsite_sprintf(r->o, "%s, %s", names, path);
            }
        }
    }
    if (count > 0) {
        (void)client_fail(
            r->o->client, CLIENT_OK,
            "warning: %s: the service has written these files while it loaded the dump, so their "
            "saved versions were not restored: %s%s. If one is not part of the database, get it "
            "with flotilla backups get, and list the database's paths in backup.covers",
            r->label, names + strlen(", "),
            count > KEPT_FILES_NAMED
                ? offsite_sprintf(r->o, " and %zu more", count - KEPT_FILES_NAMED)
                : "");
    }
}

/* Replaces the generated keys with the saved ones, after "fill" has found the conflicts. */
static int restore_saved_keys(struct archive_relay r, const json_t *files, uint32_t node,
                              const char *directory)
{
    struct tunnel_client *tunnel = NULL;
    if (json_object_size(r.keys) == 0) {
        return CLIENT_OK;
    }
    r.pass_member = pass_saved_key;
    CLIENT_TRY(open_volume_tunnel(r.o, node, "merge", directory, &tunnel));
    return unpack_through(r, files, tunnel);
}

int offsite_add_files_after_load(struct offsite_command_context *o, const char *label,
                                 const json_t *part, uint32_t node, const char *directory)
{
    const json_t *files = offsite_files_of(part);
    struct tunnel_client *tunnel = NULL;
    if (files == offsite_files_before_load(part) || offsite_is_empty_archive(files)) {
        return CLIENT_OK;
    }
    /* If the dump's database is unknown, any file that the loader has written may belong to it. */
    const bool replaces = json_array_size(json_object_get(files, "left_out")) > 0;
    const struct archive_relay r = {
        {relay_archive},
        compare_saved_member,
        o,
        label,
        .loaded = replaces ? NULL : offsite_keep_json_until_exit(o, json_object()),
        .conflicts = offsite_keep_json_until_exit(o, json_object()),
        .keys = offsite_keep_json_until_exit(o, json_object())};
    CLIENT_TRY(replaces ? CLIENT_OK : list_loaded_files(r, node, directory));
    if (open_volume_tunnel(o, node, replaces ? "merge" : "fill", directory, &tunnel) != CLIENT_OK) {
        return !is_older_node(o, node)
                   ? CLIENT_FAILED
                   : client_fail(o->client, CLIENT_OK,
                                 "warning: %s: only the dump is restored, because the node runs an "
                                 "older version. To restore the volume's other files too, upgrade "
                                 "the node and restore this backup again",
                                 label);
    }
    CLIENT_TRY(unpack_through(r, files, tunnel));
    warn_of_kept_files(&r);
    (void)json_object_set(json_object_get(part, "files"), REPLACED_KEYS, r.keys);
    return restore_saved_keys(r, files, node, directory);
}

static json_t *replaced_keys_of(const json_t *part)
{
    return json_object_get(json_object_get(part, "files"), REPLACED_KEYS);
}

/* Returns false if no key has been replaced. */
static bool plan_keys_before_load(json_t *targets)
{
    bool has_keys = false;
    OFFSITE_FOREACH_KEY (at, targets) {
        json_t *part = json_object_get(json_object_iter_value(at), "part");
        json_t *keys = replaced_keys_of(part);
        if (json_object_size(keys) > 0) {
            json_t *only = json_copy(json_object_get(part, "files"));
            (void)json_object_set(only, ONLY_KEYS, keys);
            (void)json_object_set_new(part, KEYS_BEFORE_LOAD, only);
            offsite_print("volume %s: the service has generated a new %s, so the dump is loaded "
                          "again with the saved one. Set backup.covers to avoid the second load",
                          json_object_iter_key(at), json_object_iter_key(json_object_iter(keys)));
            has_keys = true;
            (void)json_object_del(json_object_get(part, "files"), REPLACED_KEYS);
        }
    }
    return has_keys;
}

/* Some databases initialize only an empty directory. Returns false if the staging has failed for
 * another reason than a load with saved keys. */
static bool drop_keys_of_failed_load(json_t *targets)
{
    OFFSITE_FOREACH_KEY (at, targets) {
        json_t *target = json_object_iter_value(at);
        if (json_is_true(json_object_get(target, OFFSITE_LOAD_HAS_FAILED)) &&
            json_object_del(json_object_get(target, "part"), KEYS_BEFORE_LOAD) == 0) {
            offsite_print("volume %s: the load with the saved key has failed, so the dump is "
                          "loaded on an empty volume",
                          json_object_iter_key(at));
            return true;
        }
    }
    return false;
}

int offsite_stage_with_saved_keys(struct offsite_command_context *o, json_t *targets)
{
    CLIENT_TRY(offsite_stage_volumes(o, targets));
    for (bool is_due = plan_keys_before_load(targets);
         is_due && offsite_stage_volumes(o, targets) != CLIENT_OK;) {
        CLIENT_TRY(drop_keys_of_failed_load(targets) ? CLIENT_OK : CLIENT_FAILED);
    }
    OFFSITE_FOREACH_KEY (at, targets) {
        json_t *keys = replaced_keys_of(json_object_get(json_object_iter_value(at), "part"));
        OFFSITE_FOREACH_KEY (key, keys) {
            (void)client_fail(o->client, CLIENT_OK,
                              "warning: volume %s: the saved %s has replaced the key with which "
                              "the dump was loaded. If the database encrypts its files with that "
                              "key, they are unreadable: get the dump with flotilla backups get "
                              "--dump, and load it yourself",
                              json_object_iter_key(at), json_object_iter_key(key));
        }
    }
    return CLIENT_OK;
}
