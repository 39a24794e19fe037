/* Obtains the files, volumes and ports that an instance needs before it can start. */
#include "mem/mem.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_volume.h"

#include <fcntl.h>

#define PRIMARY_RETRY_DELAY CLK_MS(50)

static void on_release_files_status(struct artifact_sync_unpacked_dir_request *request,
                                    enum err err, const char *text)
{
    struct supervised_instance *it =
        CONTAINER_OF(request, struct supervised_instance, files_request);
    const bool waits = it->lifecycle.process == LIFECYCLE_NO_SHIM;
    if (err == ERR_OK) {
        it->dir = mem_strdup(text);
        supervised_schedule_evaluation(it);
    } else if (waits && err == ERR_INCOMPLETE) {
        supervised_set_status_message(it, bytes_of_str(text));
    } else if (waits) {
        supervised_fail_permanently(it, text);
    }
}

size_t supervised_count_ports(const struct supervised_instance *it)
{
    return it->lifecycle.runs_once && it->memo.role != FLEET_GATE ? 0
           : it->manifest.listen == MANIFEST_LISTEN_NONE          ? 0
                                                                  : 1 + it->manifest.ports.count;
}

void supervised_retry_or_give_up(struct supervised_instance *it, enum err err,
                                 const struct err_note *note)
{
    if (err == ERR_FULL || err == ERR_IN_USE || err == ERR_EXISTS || err == ERR_INCOMPLETE) {
        it->retry_at = supervised_loop_time(it) + SUPERVISOR_RETRY_DELAY;
        supervised_set_status_message(
            it, bytes_of_str(note->text[0] != '\0' ? note->text : err_text(err)));
    } else {
        supervised_fail_permanently(it, note->text[0] != '\0' ? note->text : err_text(err));
    }
}

static bool has_started_primary(const struct supervised_instance *it)
{
    const struct supervised_instance *primary = supervised_primary(it);
    return primary != NULL && shim_status(primary->shim)->shim_pid != 0 &&
           (!it->manifest.sidecar_waits || primary->lifecycle.has_served ||
            primary->lifecycle.was_ready);
}

/* The network plan must have a port before the process listens on it. */
static enum err allocate_process_ports(struct supervised_instance *it, size_t count,
                                       struct err_note *note)
{
    struct supervisor *s = it->supervisor;
    for (size_t i = 0; i < count; i++) {
        /* If the previous shim died, another process may have taken its ports since. */
        if (it->ports[i].number != 0 && !port_is_free(&it->ports[i], &s->host)) {
            ports_release(&s->ports, &it->ports[i]);
        }
        if (it->ports[i].number == 0) {
            it->awaited_plan = 0;
            TRY(ports_allocate(&s->ports, &s->host, &it->ports[i], note));
        }
    }
    return ERR_OK;
}

void supervised_acquire_resources(struct supervised_instance *it)
{
    struct supervisor *s = it->supervisor;
    struct err_note note = {{0}};
    if (s->cfg.is_off) {
        supervised_fail_permanently(it, "deployments are disabled on this node (--fleet off)");
        return;
    }
    if (it->artifact.len > 0 && it->dir == NULL) {
        if (!it->has_requested_files) {
            it->has_requested_files = true;
            it->files_request.on_status = on_release_files_status;
            artifact_sync_request_unpacked_dir(s->deps.artifacts, it->artifact, &it->files_request);
        }
        return;
    }
    if (!supervised_image_prepare(it) || !supervised_static_await_old_releases(it) ||
        !supervised_volumes_prepare(it) || !supervised_container_prepare_volumes(it)) {
        return;
    }
    if (it->manifest.sidecar_of.len > 0 && !it->lifecycle.runs_once && !has_started_primary(it)) {
        it->retry_at = supervised_loop_time(it) + PRIMARY_RETRY_DELAY;
        supervised_set_status_message(it, BYTES_LITERAL(SUPERVISED_AWAITS_PRIMARY));
        return;
    }
    const size_t count = supervised_count_ports(it);
    const enum err err =
        manifest_is_container(&it->manifest) ? ERR_OK : allocate_process_ports(it, count, &note);
    if (err != ERR_OK) {
        supervised_retry_or_give_up(it, err, &note);
        return;
    }
    if (!supervised_network_prepare(it, count)) {
        return;
    }
    it->lifecycle.is_prepared = true;
    supervised_set_status_message(it, bytes_of(NULL, 0));
}

void supervised_release_resources(struct supervised_instance *it)
{
    artifact_sync_cancel_request(&it->files_request);
    supervised_image_release(it);
    anonymous_volumes_done(&it->anonymous);
    supervised_static_free_old_releases(it);
    mem_free(it->dir);
    supervised_network_release(it);
    for (size_t i = 0; i < MANIFEST_PORTS_MAX; i++) {
        ports_release(&it->supervisor->ports, &it->ports[i]);
    }
}

uint64_t supervisor_read_disk_reserve(const struct supervisor *s)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(s->controller.edge, status);
    const uint64_t bytes = status->room.reserve_bytes;
    mem_free(status);
    return bytes;
}

enum err supervised_open_sockets(const struct supervised_instance *it,
                                 struct shim_inherited_socket *sockets, size_t *count,
                                 struct err_note *note)
{
    if (it->lifecycle.runs_once || it->manifest.listen != MANIFEST_LISTEN_INHERIT) {
        return ERR_OK;
    }
    for (size_t i = 0; i < supervised_count_ports(it); i++) {
        const struct net_addr addr = net_addr_with_port(&it->supervisor->host, it->ports[i].number);
        struct shim_inherited_socket *socket = &sockets[i];
        TRY(net_listen(&addr, false, &socket->fd, note));
        *count = i + 1;
        socket->name = i > 0 ? it->manifest.ports.at[i - 1].name : bytes_of_str(it->key.name);
        /* inherited sockets are blocking, as with systemd.socket(5) */
        (void)fcntl(socket->fd, F_SETFL, 0);
    }
    return ERR_OK;
}
