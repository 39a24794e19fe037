/* Combines a service file and its image's configuration into what a shim needs for a container. */
#include "container/container.h"
#include "image_config/image_volumes.h"
#include "level/level.h"
#include "lifecycle/lifecycle_worker.h"
#include "manifest/manifest_container.h"
#include "manifest/manifest_project.h"
#include "place/place.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_volume.h"
#include "text/text.h"

#include <signal.h>

#define SIDECAR_HEAD_START CLK_S(1)  /* time for a sidecar without a probe to open its ports */
#define SIDECAR_WAIT_MAX   CLK_S(60) /* after which an instance is ready without its sidecars */

#define VOLUMES_POLL CLK_MS(20)

enum {
    HOSTNAME_BYTES_MAX = 63
};

/* Builds the string lists of container_spec.h in an arena. */
struct string_list_builder {
    struct arena *arena;
    struct buf list;
    struct writer writer;
};

static void init_list_builder(struct string_list_builder *lists, struct arena *arena)
{
    lists->arena = arena;
    buf_init(&lists->list, IMAGE_CONFIG_BYTES_MAX);
    lists->writer = writer_of(&lists->list);
}

static void append_list_string(struct string_list_builder *lists, struct bytes word)
{
    write_raw(&lists->writer, word);
    write_u8(&lists->writer, 0);
}

/* Returns the strings that were added since the last call. A failure is left in the writer. */
static struct bytes finish_string_list(struct string_list_builder *lists)
{
    const uint8_t *copy = arena_dup(lists->arena, buf_bytes(&lists->list));
    const struct bytes list = {copy, copy != NULL ? lists->list.len : 0};
    lists->writer.err = copy != NULL ? lists->writer.err : ERR_FULL;
    buf_done(&lists->list);
    return list;
}

static struct bytes string_list_from_manifest(struct string_list_builder *lists,
                                              struct shape_list items)
{
    for (uint32_t i = 0; i < items.count; i++) {
        if (items.at[i].text.len > 0) {
            write_raw(&lists->writer, items.at[i].name);
            write_u8(&lists->writer, '=');
        }
        append_list_string(lists, items.at[i].text.len > 0 ? items.at[i].text : items.at[i].name);
    }
    return finish_string_list(lists);
}

static struct bytes string_list_from_image(struct string_list_builder *lists,
                                           struct image_string_list items)
{
    for (size_t i = 0; i < items.count; i++) {
        append_list_string(lists, items.items[i]);
    }
    return finish_string_list(lists);
}

/* As under Docker, an instance's own service name and aliases resolve to its own address, so that
 * it can bind to them, and probe them before it is ready. */
static struct bytes list_hosts_entries(const struct supervised_instance *it,
                                       struct string_list_builder *lists)
{
    const struct manifest *m = &it->manifest;
    for (uint32_t i = 0; it->memo.role == FLEET_SERVER && i <= m->aliases.count; i++) {
        append_list_string(lists, i == 0 ? m->name : m->aliases.at[i - 1].name);
    }
    const struct supervised_instance *primary = supervised_primary(it);
    if (primary != NULL && primary->lifecycle.manifest != NULL) {
        const struct shape_list aliases = primary->manifest.aliases;
        append_list_string(lists, manifest_short_name(&primary->manifest));
        for (uint32_t i = 0; i < aliases.count; i++) {
            append_list_string(lists, aliases.at[i].name);
        }
    }
    if (it->memo.role == FLEET_SERVER && m->short_name.len > 0) {
        append_list_string(lists, m->short_name);
    }
    /* Erlang, and so RabbitMQ, resolves the first label of a qualified host name. */
    const struct manifest_text_pair name = manifest_split_at_separator(m->container.hostname, '.');
    for (size_t i = 0; name.second.len > 0 && i <= name.first.len; i++) {
        const uint8_t c = i < name.first.len ? name.first.data[i] : 0;
        write_u8(&lists->writer, c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c);
    }
    return string_list_from_manifest(lists, m->container.hosts);
}

/* Chooses the command as Docker does: a new entrypoint discards the image's Cmd. Tests and the
 * release command bypass the entrypoint, which may be the application itself. */
static void choose_container_command(const struct supervised_instance *it,
                                     const struct image_config *image,
                                     struct string_list_builder *lists, struct container_spec *spec)
{
    const struct manifest_container *given = &it->manifest.container;
    if (it->memo.role == FLEET_GATE || it->memo.role == FLEET_SMOKE) {
        return;
    }
    const bool is_replaced = given->entrypoint.count > 0;
    spec->entrypoint = is_replaced ? string_list_from_manifest(lists, given->entrypoint)
                                   : string_list_from_image(lists, image->entrypoint);
    if (spec->entrypoint.len == 1) { /* [""] */
        spec->entrypoint.len = 0;
    }
    spec->args = given->args.count > 0 || spec->entrypoint.len * is_replaced > 0
                     ? string_list_from_manifest(lists, given->args)
                     : string_list_from_image(lists, image->cmd);
}

/* Returns the number of a signal such as "SIGQUIT", "QUIT" or "3", or 0 if it is not supported. */
static int parse_signal(struct bytes name)
{
    uint64_t number = 0;
    name = bytes_from(name, bytes_has_prefix(name, BYTES_LITERAL("SIG")) ? 3 : 0);
    const bool is_number = text_parse_u64(name, &number) == ERR_OK;
    for (int signal = 1; sigabbrev_np(signal) != NULL; signal++) {
        if (is_number ? number == (uint64_t)signal
                      : bytes_eq_nocase(name, bytes_of_str(sigabbrev_np(signal)))) {
            return signal;
        }
    }
    return 0;
}

/* A long ID keeps its end, which has the instance's number. A host name must not begin with "-". */
struct bytes supervised_container_hostname(const struct supervised_instance *it,
                                           char dest[FLEET_ID_MAX])
{
    const uint32_t number = it->anonymous.host != 0 ? it->anonymous.host : it->key.number;
    return it->manifest.container.hostname.len > 0
               ? it->manifest.container.hostname
               : supervisor_default_hostname(bytes_of_str(it->key.name), number, dest);
}

struct bytes supervisor_default_hostname(struct bytes service, uint32_t number,
                                         char dest[FLEET_ID_MAX])
{
    struct bytes id = fleet_instance_id(service, number, dest);
    while (id.len > HOSTNAME_BYTES_MAX || id.data[0] == '-') {
        id = bytes_from(id, 1);
    }
    return id;
}

/* ---- anonymous volumes ----------------------------------------------------------------------- */

/* Initializes `paths` with the list of image_list_anonymous_volumes. */
static enum err list_anonymous_volumes(struct supervised_instance *it, struct buf *paths,
                                       struct err_note *note)
{
    const struct image_config *image = supervised_image_config(it);
    buf_init(paths, FLEET_ANONYMOUS_PATHS_MAX);
    return image == NULL || image_list_anonymous_volumes(image, &it->manifest, paths) == ERR_OK
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE,
                              "the paths in the image's VOLUME and in container.volumes exceed the "
                              "limit of %d bytes: mount a common parent directory",
                              FLEET_ANONYMOUS_PATHS_MAX);
}

static bool is_sibling_running(const void *self, uint32_t number)
{
    const struct supervised_instance *it = self;
    struct supervised_instance_key key = it->key;
    key.number = number;
    const struct supervised_instance *other = supervised_find(it->supervisor, &key);
    return other != NULL && other->shim != NULL && shim_status(other->shim)->state < SHIM_ENDED;
}

bool supervised_container_prepare_volumes(struct supervised_instance *it)
{
    struct supervisor *s = it->supervisor;
    const struct node_cfg *cfg = node_config(s->controller.node);
    if (it->memo.role != FLEET_SERVER || !manifest_is_container(&it->manifest) ||
        it->manifest.backup.scratch || node_level(s->controller.node) < LEVEL_FOURTH) {
        return true;
    }
    struct err_note note = {{0}};
    struct buf paths;
    bool in_data = false;
    enum err err = list_anonymous_volumes(it, &paths, &note);
    if (err == ERR_OK && paths.len > 0) {
        err = supervisor_choose_volume_location(s, &in_data, &note);
    }
    const struct anonymous_volumes_request request = {.edge = s->controller.edge,
                                                      .shims = s->shims,
                                                      .principal = SUPERVISOR_PRINCIPAL,
                                                      .node = cfg->id,
                                                      .data_dir = in_data ? cfg->data_dir : NULL,
                                                      .service = bytes_of_str(it->key.name),
                                                      .number = it->key.number,
                                                      .manifest = &it->manifest,
                                                      .paths = buf_bytes(&paths),
                                                      .was_started = it->lifecycle.was_started ||
                                                                     it->memo.was_lost,
                                                      .has_quorum = s->trust == LIFECYCLE_CONFIRMED,
                                                      .is_running = is_sibling_running,
                                                      .self = it};
    if (err == ERR_OK) {
        err = anonymous_volumes_prepare(&it->anonymous, &request, &note);
    }
    buf_done(&paths);
    if (err == ERR_TOO_LARGE) {
        supervised_fail_permanently(it, note.text);
    } else if (err != ERR_OK) {
        it->retry_at = supervised_loop_time(it) +
                       (err == ERR_INCOMPLETE ? VOLUMES_POLL : SUPERVISOR_RETRY_DELAY);
        supervised_set_status_message(it, bytes_of_str(note.text));
    }
    return err == ERR_OK;
}

/* Adds the anonymous volumes to `spec`, and sets its tmpfs mounts. A task or a test has no such
 * volumes, but must be able to write to their paths even if its image is read-only. */
static enum err add_volumes_and_tmpfs(struct supervised_instance *it,
                                      struct string_list_builder *lists, struct shim_spec *spec,
                                      struct err_note *note)
{
    struct buf paths;
    enum err err = list_anonymous_volumes(it, &paths, note);
    const struct bytes all = bytes_of(paths.data, err == ERR_OK ? paths.len : 0);
    const bool has_named = spec->volume_count > 0;
    if (all.len > 0 && anonymous_volumes_fill_spec(&it->anonymous, all, lists->arena, spec)) {
        spec->volume_writer = has_named ? spec->volume_writer : bytes_of_str(it->key.name);
        err = supervisor_choose_volume_location(it->supervisor, &spec->volumes_in_data, note);
    } else if (it->manifest.container.read_only &&
               (it->memo.role != FLEET_SERVER || spec->is_scratch)) {
        write_raw(&lists->writer, all);
    }
    buf_done(&paths);
    spec->container.tmpfs = string_list_from_manifest(lists, it->manifest.container.tmpfs);
    return err;
}

/* ---- the spec -------------------------------------------------------------------------------- */

enum err supervised_container_fill_spec(struct supervised_instance *it, struct arena *arena,
                                        struct shim_spec *spec, struct err_note *note)
{
    const struct image_config *image = supervised_image_config(it);
    const struct manifest *m = &it->manifest;
    const struct manifest_container *given = &m->container;
    if (image == NULL) {
        return manifest_is_container(m) ? err_note_set(note, ERR_NOT_FOUND,
                                                       "the release has no image: deploy it with "
                                                       "flotilla deploy, which uploads the image")
                                        : ERR_OK;
    }
    struct string_list_builder lists;
    init_list_builder(&lists, arena);
    spec->container = (struct container_spec){
        .user = given->user.len > 0 ? given->user : image->user,
        .workdir = given->workdir.len > 0 ? given->workdir : image->workdir,
        .hostname = supervised_container_hostname(it, arena_alloc(arena, FLEET_ID_MAX)),
        .capabilities = manifest_effective_capabilities(given),
        .shm_size = given->shm_size,
        .read_only = given->read_only};
    spec->container.layers = string_list_from_manifest(
        &lists, (struct shape_list){m->image_blobs.at + 1, m->image_blobs.count - 1});
    spec->container.hosts = list_hosts_entries(it, &lists);
    TRY(add_volumes_and_tmpfs(it, &lists, spec, note));
    spec->container.mounts = string_list_from_manifest(&lists, given->mounts);
    spec->container.permissions = string_list_from_manifest(&lists, given->permissions);
    spec->container.secrets = string_list_from_manifest(&lists, given->secrets);
    spec->container.allows_new_privileges = given->no_new_privileges == MANIFEST_PRIVILEGES_ALLOWED;
    spec->container.allows_file_capabilities =
        given->no_new_privileges == MANIFEST_PRIVILEGES_AUTO && m->image_capabilities;
    spec->container.ulimits = string_list_from_manifest(&lists, given->ulimits);
    choose_container_command(it, image, &lists, &spec->container);
    spec->container.has_no_init =
        given->init == MANIFEST_INIT_NEVER ||
        (given->init == MANIFEST_INIT_AUTO && spec->container.entrypoint.len > 0);
    spec->container.has_no_secret_variables = !given->port_variables && m->files.count > 0;
    spec->container.has_open_stdin = given->stdin_open;
    if (!m->stop.has_signal && image->stop_signal.len > 0) {
        spec->stop_signal = parse_signal(image->stop_signal);
    }
    const char *fault =
        lists.writer.err != ERR_OK ? "the image's command is too large: set container.args"
        /* without layers, the shim would run the command as a plain process */
        : !container_spec_is_set(&spec->container) ? "the image has no layers: use another image"
        : spec->command.len + spec->container.entrypoint.len + spec->container.args.len == 0
            ? "the image has no command: set \"run\" or \"container.args\""
        : spec->stop_signal == 0 ? "the image's STOPSIGNAL is not supported: set stop.signal"
        : supervised_container_set_probes(it) != ERR_OK
            ? "the image's HEALTHCHECK exceeds the limit of 8192 bytes: set health.ready"
            : NULL;
    return fault == NULL ? ERR_OK : err_note_set(note, ERR_BAD_INPUT, "%s", fault);
}

static bool is_probe_empty(const struct manifest_probe *probe)
{
    return probe->get.len == 0 && probe->run.len == 0 && !probe->grpc;
}

enum err supervised_container_set_probes(struct supervised_instance *it)
{
    struct manifest_probe *ready = &it->manifest.health.ready;
    struct manifest_probe *live = &it->manifest.health.live;
    const struct image_config *image = supervised_image_config(it);
    if (image == NULL) {
        return ERR_OK;
    }
    const struct image_healthcheck *health = &image->health;
    struct string_list_builder lists;
    init_list_builder(&lists, &it->arena);
    if (is_probe_empty(live) && live->exec.count > 0) {
        live->run = string_list_from_manifest(&lists, live->exec);
    }
    if (is_probe_empty(ready) && ready->exec.count > 0) {
        ready->run = string_list_from_manifest(&lists, ready->exec);
    }
    if (!is_probe_empty(ready) || health->command.count == 0 ||
        !it->manifest.container.healthcheck) {
        return lists.writer.err;
    }
    const struct bytes command = string_list_from_image(&lists, health->command);
    if (command.len > SHIM_PROBE_MAX) {
        return ERR_TOO_LARGE;
    }
    ready->run = command;
    it->uses_image_healthcheck = true;
    if (!ready->given) {
        /* Docker's defaults, except that its interval of 30 s would keep a failed instance in
         * rotation for too long. */
        ready->given = true;
        ready->every = health->interval > 0 ? max_u64(health->interval, CLK_MS(50)) : ready->every;
        ready->timeout = health->timeout > 0 ? health->timeout : CLK_S(30);
        ready->fails = health->retries > 0 ? health->retries : ready->fails;
    }
    return lists.writer.err;
}

/* ---- sidecars -------------------------------------------------------------------------------- */

static bool is_sidecar_instance(const struct supervised_instance *it)
{
    return it->lifecycle.manifest != NULL && it->manifest.sidecar_of.len > 0 &&
           it->memo.role == FLEET_SERVER;
}

const struct supervised_instance *supervised_primary(const struct supervised_instance *it)
{
    struct supervised_instance_key key = {.number = it->memo.run};
    if (!is_sidecar_instance(it) ||
        bytes_to_cstr(it->manifest.sidecar_of, key.name, sizeof(key.name)) != ERR_OK) {
        return NULL;
    }
    const struct supervised_instance *primary = supervised_find(it->supervisor, &key);
    return primary != NULL && primary->shim != NULL && primary->memo.mapped_count > 0 ? primary
                                                                                      : NULL;
}

/* A sidecar that has crashed is not awaited, so that it cannot keep its service down. */
static bool is_starting_sidecar(const struct supervised_instance *it, clk_ns now)
{
    const struct instance_lifecycle *lifecycle = &it->lifecycle;
    const bool is_up = lifecycle->is_ready &&
                       (lifecycle->has_served || now >= lifecycle->process_at + SIDECAR_HEAD_START);
    return !is_up && lifecycle->desired != FLEET_GONE && lifecycle->process < LIFECYCLE_BACKING_OFF;
}

bool supervised_awaits_sidecars(const struct supervised_instance *it)
{
    const clk_ns now = supervised_loop_time(it);
    if (it->lifecycle.was_ready || now >= it->lifecycle.process_at + SIDECAR_WAIT_MAX) {
        return false;
    }
    MAP_FOREACH (node, &it->supervisor->instances) {
        const struct supervised_instance *other =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (supervised_primary(other) == it && is_starting_sidecar(other, now)) {
            return true;
        }
    }
    return false;
}

enum err supervised_sidecar_fill_spec(const struct supervised_instance *it, struct shim_spec *spec,
                                      struct err_note *note)
{
    const struct supervised_instance *primary = supervised_primary(it);
    if (!is_sidecar_instance(it)) {
        return ERR_OK;
    }
    if (primary == NULL || shim_status(primary->shim)->shim_pid == 0) {
        return err_note_set(note, ERR_INCOMPLETE, SUPERVISED_AWAITS_PRIMARY);
    }
    spec->container.network_pid = shim_status(primary->shim)->shim_pid;
    spec->network_slot = primary->memo.mapped[0].node_port;
    return ERR_OK;
}

/* ---- workers --------------------------------------------------------------------------------- */

struct serving_peer_search {
    const struct supervised_instance_key *key;
    bool is_undeclared;
};

static enum err find_serving_peer(void *context, struct table_txn *txn)
{
    const struct serving_peer_search *search = context;
    return lifecycle_has_serving_peer(txn, bytes_of_str(search->key->name), search->key->number,
                                      search->is_undeclared)
               ? ERR_EXISTS
               : ERR_OK;
}

static bool has_serving_peer(const struct supervised_instance *it, bool is_undeclared)
{
    struct serving_peer_search search = {&it->key, is_undeclared};
    return node_peek(it->supervisor->controller.edge, 0, find_serving_peer, &search) != ERR_OK;
}

static bool has_default_probe(const struct supervised_instance *it)
{
    return lifecycle_probe_method(&it->lifecycle, LIFECYCLE_READY) == LIFECYCLE_METHOD_CONNECT;
}

/* True if the readiness probe connects to a port that neither the file nor the image names. */
static bool probes_guessed_port(const struct supervised_instance *it)
{
    return it->memo.may_be_worker && has_default_probe(it);
}

/* True if the container may be a worker, and has had its time to pass the readiness probe. */
static bool is_past_worker_delay(const struct supervised_instance *it)
{
    const struct instance_lifecycle *lifecycle = &it->lifecycle;
    const clk_ns after = it->manifest.health.worker_after;
    if (probes_guessed_port(it) && (lifecycle->was_ready || supervised_is_portless_worker(it))) {
        return true;
    }
    return after != 0 && (has_default_probe(it) || it->uses_image_healthcheck) &&
           (lifecycle->was_ready || supervised_loop_time(it) >= lifecycle->process_at + after);
}

bool supervised_is_worker(const struct supervised_instance *it)
{
    return !it->lifecycle.has_served && is_past_worker_delay(it) &&
           (it->lifecycle.was_ready || !has_serving_peer(it, probes_guessed_port(it)));
}

bool supervised_accepts_any_port(const struct supervised_instance *it)
{
    return probes_guessed_port(it) && lifecycle_watches_workers(&it->manifest);
}

/* The delay keeps a debug port that opens first from making the instance ready at once. */
bool supervised_has_other_listener(const struct supervised_instance *it)
{
    return supervised_accepts_any_port(it) && is_past_worker_delay(it) &&
           shim_status(it->shim)->has_listener;
}

bool supervised_has_completed(const struct supervised_instance *it)
{
    const struct instance_lifecycle *lifecycle = &it->lifecycle;
    const struct shim_status *status = shim_status(it->shim);
    return status->state == SHIM_ENDED && status->cause == SHIM_EXITED && status->exit_code == 0 &&
           manifest_is_container(&it->manifest) && !lifecycle->runs_once &&
           !lifecycle->is_stopped && !lifecycle->has_served && !has_serving_peer(it, false);
}

/* ---- the node -------------------------------------------------------------------------------- */

void supervisor_detect_container_runtime(struct supervisor *s)
{
    const struct spawner *spawner = s->deps.spawner;
    const enum place_container_support state = spawner_container_support(spawner);
    *s->deps.container_gap = PLACE_CONTAINERS[state].advice;
    s->containers = state == PLACE_CONTAINERS_READY
                        ? container_check_required_binaries(spawner->runtime)
                        : state;
}

static enum err stop_scan_if_waiting_for_runtime(void *context, const struct fleet_row *row)
{
    const char *advice = PLACE_CONTAINERS[((const struct supervisor *)context)->containers].advice;
    const struct bytes waiting = row->deployment.waiting;
    return waiting.len > 0 && memmem(waiting.data, waiting.len, advice, strlen(advice)) != NULL
               ? ERR_EXISTS
               : ERR_OK;
}

static enum err find_deployment_needing_runtime(void *context, struct table_txn *txn)
{
    return fleet_each_row(txn, FLEET_DEPLOYMENT, bytes_of(NULL, 0),
                          stop_scan_if_waiting_for_runtime, context);
}

bool supervisor_deploy_waits_for_runtime(struct supervisor *s)
{
    return s->containers >= PLACE_CONTAINERS_NO_RUNTIME &&
           node_peek(s->controller.edge, 0, find_deployment_needing_runtime, s) == ERR_EXISTS;
}
