/* Loads a part from the archive of the write-ahead log. See offsite_loader.h. */
#include "offsite/offsite_loader.h"

#include "json_in/json_member.h"
#include "manifest/manifest_database.h"

#include <limits.h>
#include <unistd.h>

/* Drops the beginning of a piece, which the previous piece already has. */
struct overlap_filter {
    struct offsite_filter filter;
    struct offsite_command_context *o;
    const char *label;
    uint64_t skip;
};

bool offsite_is_replay(const json_t *part)
{
    return json_object_get(part, "replay") != NULL;
}

void offsite_disable_server(struct offsite_loader *loader)
{
    json_t *container = json_member_get_or_add(loader->file, "container", json_object);
    (void)json_object_del(container, "args");
    (void)json_object_del(loader->file, "run");
    (void)json_object_set_new(container, "entrypoint",
                              json_pack("[s,s,s]", "sh", "-c", "trap exit INT; sleep 999d & wait"));
    (void)json_object_set_new(loader->file, "health", json_pack("{s:{s:s}}", "ready", "run", ":"));
    loader->has_no_server = true;
}

static bool copy_without_overlap(struct offsite_filter *filter, int from, int to,
                                 uint64_t *ret_bytes)
{
    const struct overlap_filter *overlap = CONTAINER_OF(filter, struct overlap_filter, filter);
    uint8_t chunk[PIPE_BUF];
    for (uint64_t left = overlap->skip; left > 0;) {
        const ssize_t got =
            offsite_read_with_idle_timeout(overlap->o, from, chunk, min_u64(left, sizeof(chunk)));
        if (got <= 0) {
            return false;
        }
        left -= (uint64_t)got;
    }
    const bool ok = offsite_copy_fd_with_progress(overlap->o, overlap->label, from, to, ret_bytes);
    *ret_bytes += overlap->skip;
    return ok;
}

/* Writes the streams in order. The next one is opened while the current one is copied. */
static int write_streams(struct offsite_command_context *o, const char *label,
                         const json_t *streams, int to)
{
    struct offsite_command_context archive = *o;
    struct offsite_stream next = {0};
    const size_t count = json_array_size(streams);
    archive.is_archive = true;
    if (count > 0) {
        CLIENT_TRY(offsite_open_stream(&archive, json_array_get(streams, 0), &next));
    }
    for (size_t i = 1; i <= count; i++) {
        const struct offsite_stream current = next;
        struct overlap_filter overlap = {
            {copy_without_overlap}, o, label, client_number(current.part, "skip")};
        if (i < count &&
            offsite_open_stream(&archive, json_array_get(streams, i), &next) != CLIENT_OK) {
            offsite_discard_stream(current);
            return CLIENT_FAILED;
        }
        if (offsite_copy_stream(&archive, label, current, &overlap.filter, to) != CLIENT_OK) {
            if (i < count) {
                offsite_discard_stream(next);
            }
            return CLIENT_FAILED;
        }
    }
    return CLIENT_OK;
}

static json_t *list_base(struct offsite_command_context *o, const json_t *part)
{
    return offsite_keep_json_until_exit(o, json_pack("[O]", json_object_get(part, "base")));
}

int offsite_fetch_replay(struct offsite_command_context *o, const char *label, const json_t *part,
                         int to)
{
    CLIENT_TRY(write_streams(o, label, list_base(o, part), to));
    return write_streams(o, label, json_object_get(part, "pieces"), to);
}

static struct offsite_child_process_spec operation_spec(struct offsite_command_context *o,
                                                        const struct offsite_loader *loader,
                                                        const char *operation)
{
    return offsite_service_command_spec(
        o, loader->name,
        offsite_sprintf(o, MANIFEST_ARCHIVE_RECIPE "%s%s",
                        loader->has_no_server ? "" : "beside_server ", operation),
        OFFSITE_NO_STAGES);
}

static int pipe_to_operation(struct offsite_command_context *o, const struct offsite_loader *loader,
                             const char *label, const json_t *streams, const char *operation)
{
    struct offsite_child_process_spec consumer = operation_spec(o, loader, operation);
    int ends[2];
    CLIENT_TRY(offsite_make_pipe(o, ends));
    consumer.input = ends[0];
    consumer.activity = offsite_sprintf(o, "recovering %s", label);
    const pid_t pid = offsite_spawn_child(o, &consumer);
    (void)close(ends[0]);
    const int code = write_streams(o, label, streams, ends[1]);
    (void)close(ends[1]);
    return offsite_wait_with_progress(o, &consumer, pid) == CLIENT_OK ? code : CLIENT_FAILED;
}

static int load_replayed_data(struct offsite_command_context *o,
                              const struct offsite_loader *loader, const char *label)
{
    const json_t *backup = json_object_get(json_object_get(loader->release, "file"), "backup");
    struct offsite_child_process_spec dump = operation_spec(o, loader, "dump_replayed");
    struct offsite_child_process_spec restore = offsite_service_command_spec(
        o, loader->name, client_text(backup, "restore"), OFFSITE_INNER_STAGES);
    int ends[2];
    CLIENT_TRY(offsite_make_pipe(o, ends));
    dump.output = ends[1];
    restore.input = ends[0];
    restore.activity = offsite_sprintf(o, "loading the recovered data of %s", label);
    const pid_t dumper = offsite_spawn_child(o, &dump);
    (void)close(ends[1]);
    const pid_t restorer = offsite_spawn_child(o, &restore);
    (void)close(ends[0]);
    const int code = offsite_wait_with_progress(o, &restore, restorer);
    return offsite_wait_for_child(dumper) == CLIENT_OK ? code : CLIENT_FAILED;
}

int offsite_replay(struct offsite_command_context *o, const struct offsite_loader *loader,
                   const char *label, const json_t *part)
{
    const char *replay = offsite_sprintf(o, "replay %s", client_text(part, "replay"));
    return pipe_to_operation(o, loader, label, list_base(o, part), "unpack_base") == CLIENT_OK &&
                   pipe_to_operation(o, loader, label, json_object_get(part, "pieces"), replay) ==
                       CLIENT_OK &&
                   (loader->has_no_server || load_replayed_data(o, loader, label) == CLIENT_OK)
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "the replay of the archive in %s has failed",
                             loader->service);
}
