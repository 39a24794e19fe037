/* Manages this node's volumes. See supervisor_volume.h. The spawner's children do all file work. */
#include "supervisor/supervisor_volume.h"

#include "fleet/fleet_volume.h"
#include "log/log.h"
#include "mem/mem.h"
#include "process/process.h"
#include "shim/spawner.h"
#include "text/text.h"
#include "tunnel/tunnel.h"

#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#define CREATION_POLL CLK_MS(50)

/* A request to the spawner whose result is awaited. */
struct volume_job {
    struct list link;
    struct supervisor *supervisor;
    struct loop_watch watch;
    int fd;
    bool is_stopping;
    struct volume_chore *chore; /* at most one of `task` and `tunnel` gets the result */
    struct tunnel *tunnel;
};

/* Creates or deletes one directory at a time, and then records that in the rows. */
struct volume_chore {
    struct supervisor *supervisor;
    enum fleet_volume_operation verb; /* FLEET_VOLUME_CREATED or FLEET_VOLUME_DELETED */

    enum {
        CHORE_IDLE,
        CHORE_WORKING,
        CHORE_DONE, /* the command has yet to be proposed */
        CHORE_PROPOSING
    } state;

    char name[MANIFEST_NAME_MAX + 1];
    uint64_t id;
    uint32_t failures; /* so many due rows are skipped, so that one of them cannot block the rest */
    uint32_t seen;
    uint64_t index; /* Raft index of the last command, which the rows must include */
    struct err_note failure;
    struct node_proposal proposal;
    struct loop_timer timer;
};

struct supervisor_volumes {
    struct supervisor *supervisor;
    struct volume_chore making;
    struct volume_chore sweeping;
    struct list jobs;
    struct tunnel_handler handler;
};

static const struct node_cfg *config_of(const struct supervisor *s)
{
    return node_config(s->controller.node);
}

/* Decides where this node keeps volumes. Only `flotilla dev` has a cuts file. */
static enum err choose_site(const struct supervisor *s, bool *ret_in_data, struct err_note *note)
{
    const struct spawner *spawner = s->beside.spawner;
    if (spawner_has_lost_root(spawner)) {
        return err_note_set(note, ERR_DENIED,
                            "the spawner has no root privileges any more: restart the server");
    }
    *ret_in_data =
        !spawner_has_root(spawner) || (geteuid() == 0 && config_of(s)->cuts_file != NULL);
    return ERR_OK;
}

static enum err check_directory(const struct supervisor *s, struct bytes directory,
                                struct err_note *note)
{
    char path[PATH_MAX];
    bool in_data = false;
    TRY(choose_site(s, &in_data, note));
    TRY(volume_locate(geteuid(), in_data ? config_of(s)->data_dir : NULL, directory, path, note));
    return volume_check(path, note);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void end_chore_job(struct volume_chore *chore, enum err err, const struct err_note *note);

static void stop_job(struct volume_job *job)
{
    job->chore = NULL;
    if (!job->is_stopping) {
        job->is_stopping = true;
        loop_watch_stop(&job->watch);
    }
}

static void on_job_ready(struct loop_watch *watch, enum err ended)
{
    struct volume_job *job = CONTAINER_OF(watch, struct volume_job, watch);
    struct supervisor *s = job->supervisor;
    struct err_note note = {"cannot wait for the process that handles the volume"};
    if (!job->is_stopping) {
        enum err err = ended;
        if (err == ERR_OK) {
            err = shim_volume_result(job->fd, &note);
        }
        if (err == ERR_INCOMPLETE) {
            return;
        }
        job->is_stopping = ended != ERR_OK;
        if (job->chore != NULL) {
            end_chore_job(job->chore, err, &note);
        } else if (job->tunnel != NULL) {
            tunnel_report(job->tunnel, err, note.text);
        }
        stop_job(job);
    }
    if (ended == ERR_OK) {
        return;
    }
    (void)close(job->fd);
    job->fd = -1;
    list_remove(&job->link);
    if (job->tunnel == NULL) {
        mem_free(job);
    }
    if (s->volumes == NULL) {
        supervisor_closed(s);
    }
}

static enum err start_job(struct supervisor *s, struct shim_volume_job request, int archive,
                          struct volume_job **ret_job, struct err_note *note)
{
    int fd = -1;
    if (s->shims == NULL) {
        return err_note_set(note, ERR_IO, "%s", s->broken.text);
    }
    TRY(choose_site(s, &request.in_data, note));
    TRY(shims_start_volume_job(s->shims, &request, archive, &fd, note));
    struct volume_job *job = mem_alloc(sizeof(*job));
    job->supervisor = s;
    job->fd = fd;
    list_init(&job->link);
    list_push_back(&s->volumes->jobs, &job->link);
    loop_watch_start(s->controller.loop, &job->watch, fd, on_job_ready);
    *ret_job = job;
    return ERR_OK;
}

/* ---- creating and deleting directories ------------------------------------------------------- */

static void on_chore_due(struct loop_timer *timer);

static void resume_chore(struct volume_chore *chore, clk_ns pause)
{
    loop_timer_after(chore->supervisor->controller.loop, &chore->timer, pause, on_chore_due);
}

static void end_chore_job(struct volume_chore *chore, enum err err, const struct err_note *note)
{
    if (err != ERR_OK && err != ERR_IN_USE && strcmp(chore->failure.text, note->text) != 0) {
        log_event(LOG_VOLUME_FAILED, "volume=%s error=%s", chore->name, note->text);
        chore->failure = *note;
    }
    chore->failures += err != ERR_OK;
    chore->state = err == ERR_OK ? CHORE_DONE : CHORE_IDLE;
    resume_chore(chore, err == ERR_OK ? 0 : SUPERVISOR_AGAIN);
}

static void on_chore_proposed(struct node_proposal *proposal, enum err err,
                              const struct node_result *result)
{
    struct volume_chore *chore = CONTAINER_OF(proposal, struct volume_chore, proposal);
    chore->state = err == ERR_OK ? CHORE_IDLE : CHORE_DONE;
    if (err == ERR_OK) {
        chore->index = result->index;
        chore->failure.text[0] = '\0';
    }
    resume_chore(chore, err == ERR_OK ? 0 : SUPERVISOR_AGAIN);
}

static void propose_chore(struct volume_chore *chore)
{
    const struct supervisor *s = chore->supervisor;
    const struct fleet_directory directory = {config_of(s)->id, chore->id};
    struct buf body;
    buf_init(&body, FLEET_VOLUME_COMMAND_MAX);
    CHECK_OK(fleet_volume_encode(chore->verb, bytes_of_str(chore->name), directory, &body));
    chore->state = CHORE_PROPOSING;
    chore->proposal.done = on_chore_proposed;
    enum err err =
        node_propose(s->controller.edge, &(struct node_call){.principal = SUPERVISOR_WHO},
                     FLEET_CMD_VOLUME, buf_bytes(&body), &chore->proposal);
    buf_done(&body);
    if (err != ERR_OK) {
        on_chore_proposed(&chore->proposal, err, NULL);
    }
}

static enum err consider_row(void *context, const struct fleet_row *row)
{
    struct volume_chore *chore = context;
    const bool makes = row->kind == FLEET_VOLUME;
    const struct fleet_directory directory = makes ? row->volume.home : row->discard;
    if (directory.node != config_of(chore->supervisor)->id ||
        (makes && (directory.id != 0 || row->volume.next.id != 0)) ||
        chore->seen++ > chore->failures) {
        return ERR_OK;
    }
    chore->id = directory.id;
    return bytes_to_cstr(row->name, chore->name, sizeof(chore->name));
}

static enum err find_chore(void *context, struct table_txn *txn)
{
    struct volume_chore *chore = context;
    uint64_t index = 0;
    TRY(table_applied(txn, &index));
    chore->seen = 0;
    return index < max_u64(chore->index, chore->supervisor->rows.index)
               ? ERR_INCOMPLETE
               : fleet_each_row(txn,
                                chore->verb == FLEET_VOLUME_CREATED ? FLEET_VOLUME : FLEET_DISCARD,
                                BYTES_LITERAL(""), consider_row, chore);
}

static void begin_chore(struct volume_chore *chore)
{
    char name[VOLUME_DIRECTORY_MAX];
    struct err_note note = {{0}};
    struct volume_job *job = NULL;
    const bool makes = chore->verb == FLEET_VOLUME_CREATED;
    chore->failures %= chore->seen;
    while (chore->id == 0) {
        process_random(&chore->id, sizeof(chore->id));
    }
    const struct shim_volume_job request = {
        .action = makes ? SHIM_VOLUME_CREATE : SHIM_VOLUME_REMOVE,
        .directory = volume_directory(bytes_of_str(chore->name), chore->id, name)};
    enum err err = start_job(chore->supervisor, request, -1, &job, &note);
    if (job == NULL) {
        end_chore_job(chore, err, &note);
        return;
    }
    job->chore = chore;
    chore->state = CHORE_WORKING;
}

static void on_chore_due(struct loop_timer *timer)
{
    struct volume_chore *chore = CONTAINER_OF(timer, struct volume_chore, timer);
    if (chore->state == CHORE_DONE) {
        propose_chore(chore);
    } else if (chore->state == CHORE_IDLE) {
        enum err err = node_peek(chore->supervisor->controller.edge, 0, find_chore, chore);
        if (err != ERR_OK) {
            resume_chore(chore, err == ERR_INCOMPLETE ? CLK_MS(1) : SUPERVISOR_AGAIN);
        } else if (chore->seen > 0) {
            begin_chore(chore);
        }
    }
}

void supervisor_volumes_look(struct supervisor *s)
{
    resume_chore(&s->volumes->making, 0);
    resume_chore(&s->volumes->sweeping, 0);
}

/* ---- backups and restores -------------------------------------------------------------------- */

static void on_tunnel_closed(void *self)
{
    struct volume_job *job = self;
    job->tunnel = NULL;
    if (job->fd < 0) {
        mem_free(job);
    }
}

/* The argument is "backup DIRECTORY", "restore DIRECTORY" or "check DIRECTORY". A restore never
 * replaces a directory, so none of these can harm a volume. */
static enum err open_volume_tunnel(struct tunnel_handler *handler,
                                   const struct tunnel_request *request, int *ret_fd,
                                   struct err_note *note)
{
    struct supervisor *s = CONTAINER_OF(handler, struct supervisor_volumes, handler)->supervisor;
    const struct bytes word = bytes_of(request->argument.data, bytes_find(request->argument, ' '));
    const bool restores = bytes_eq_str(word, "restore");
    const bool checks = bytes_eq_str(word, "check");
    const struct shim_volume_job wanted = {
        .action = restores ? SHIM_VOLUME_RESTORE : SHIM_VOLUME_BACKUP,
        .directory = bytes_from(request->argument, min_u64(word.len + 1, request->argument.len))};
    struct volume_job *job = NULL;
    int pair[2];
    if (!restores && !checks && !bytes_eq_str(word, "backup")) {
        return err_note_set(note, ERR_BAD_INPUT, "expected backup, restore or check");
    }
    enum err err = check_directory(s, wanted.directory, note);
    if (restores) {
        err = err_ignore(err, ERR_NOT_FOUND);
    }
    TRY(err);
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return err_note_set(note, ERR_FULL, "the node has too many open files");
    }
    if (!checks) {
        err = start_job(s, wanted, pair[1], &job, note);
    }
    (void)close(pair[1]);
    if (err != ERR_OK) {
        (void)close(pair[0]);
        return err;
    }
    if (job != NULL) {
        log_event(LOG_VOLUME_COPY, "action=%.*s directory=%.*s who=%.*s", BYTES_PRINT(word),
                  BYTES_PRINT(wanted.directory), BYTES_PRINT(request->principal));
        job->tunnel = request->tunnel;
        tunnel_follow(job->tunnel, on_tunnel_closed, job);
    }
    *ret_fd = pair[0];
    return ERR_OK;
}

void supervisor_volumes_open(struct supervisor *s)
{
    s->volumes = mem_alloc(sizeof(*s->volumes));
    *s->volumes =
        (struct supervisor_volumes){.supervisor = s,
                                    .making = {.supervisor = s, .verb = FLEET_VOLUME_CREATED},
                                    .sweeping = {.supervisor = s, .verb = FLEET_VOLUME_DELETED},
                                    .handler = {.kind = "volume", .open = open_volume_tunnel}};
    list_init(&s->volumes->jobs);
    tunnel_handler_add(s->beside.tunnels, &s->volumes->handler);
}

void supervisor_volumes_close(struct supervisor *s)
{
    struct volume_chore *chores[] = {&s->volumes->making, &s->volumes->sweeping};
    tunnel_handler_remove(s->beside.tunnels, &s->volumes->handler);
    while (!list_empty(&s->volumes->jobs)) {
        stop_job(CONTAINER_OF(list_pop_front(&s->volumes->jobs), struct volume_job, link));
        s->closing++;
    }
    for (size_t i = 0; i < COUNT_OF(chores); i++) {
        loop_timer_cancel(s->controller.loop, &chores[i]->timer);
        if (chores[i]->state == CHORE_PROPOSING) {
            node_propose_cancel(s->controller.edge, &chores[i]->proposal);
        }
    }
    mem_free(s->volumes);
    s->volumes = NULL;
}

/* ---- the volumes of an instance -------------------------------------------------------------- */

static enum err read_volume(void *context, struct table_txn *txn)
{
    struct fleet_row *row = context;
    return fleet_get_row(txn, FLEET_VOLUME, row->name, 0, row);
}

/* Returns ERR_INCOMPLETE while the directory is being created. */
static enum err find_directory(const struct supervisor *s, struct bytes name,
                               char dest[VOLUME_DIRECTORY_MAX], struct err_note *note)
{
    const struct volume_chore *making = &s->volumes->making;
    struct fleet_row row = {.name = name};
    if (node_peek(s->controller.edge, 0, read_volume, &row) != ERR_OK ||
        row.volume.home.node != config_of(s)->id) {
        return err_note_set(note, ERR_NOT_FOUND, "the volume is not on this node");
    }
    if (row.volume.home.id != 0) {
        return check_directory(s, volume_directory(name, row.volume.home.id, dest), note);
    }
    return making->failure.text[0] != '\0'
               ? err_note_set(note, ERR_IO, "%s", making->failure.text)
               : err_note_set(note, ERR_INCOMPLETE, "creating its directory");
}

static struct bytes variable_of(struct bytes name, char dest[MANIFEST_NAME_MAX + 8])
{
    (void)snprintf(dest, MANIFEST_NAME_MAX + 8, "VOLUME_%.*s", BYTES_PRINT(name));
    for (char *at = dest; *at != '\0'; at++) {
        *at = (char)(*at == '-' ? '_' : *at >= 'a' ? *at - 'a' + 'A' : *at);
    }
    return bytes_of_str(dest);
}

static enum err add_volumes(const struct supervised *it, struct supervised_volumes *texts,
                            struct shim_spec *spec, struct err_note *note)
{
    const struct manifest *m = &it->manifest;
    const bool are_real = fleet_uses_volumes(m, it->memo.role, it->memo.task);
    spec->volumes = texts->volumes;
    /* A test in a container sees the image's own directory. */
    spec->volume_count = are_real || !manifest_is_container(m) ? m->volumes.count : 0;
    for (uint32_t i = 0; i < spec->volume_count; i++) {
        const struct manifest_volume volume = manifest_volume_at(m, i);
        texts->directories[i][0] = '\0';
        enum err err =
            are_real ? find_directory(it->supervisor, volume.name, texts->directories[i], note)
                     : ERR_OK;
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "waiting for volume %.*s", BYTES_PRINT(volume.name));
        }
        texts->volumes[i] =
            (struct shim_volume){volume.name, bytes_of_str(texts->directories[i]), volume.path,
                                 variable_of(volume.name, texts->variables[i])};
    }
    if (!are_real) {
        return ERR_OK;
    }
    /* Services that share a volume need the same user. No service has a dot in its name. */
    if (spec->service.len > 0) {
        (void)snprintf(texts->account, sizeof(texts->account), "volume.%.*s",
                       BYTES_PRINT(spec->volumes[0].name));
        spec->service = bytes_of_str(texts->account);
    }
    spec->volume_writer = bytes_of_str(it->memo.role == FLEET_SERVER ? it->key.name : "");
    return choose_site(it->supervisor, &spec->volumes_in_data, note);
}

enum err supervised_volumes_find(const struct supervised *it, struct supervised_volumes *texts,
                                 struct shim_spec *spec, struct err_note *note)
{
    return add_volumes(it, texts, spec, note) == ERR_OK ? ERR_OK : ERR_INCOMPLETE;
}

bool supervised_volumes_equip(struct supervised *it)
{
    struct supervised_volumes *texts = mem_alloc(sizeof(*texts));
    struct shim_spec spec = {.volume_count = 0};
    struct err_note note = {{0}};
    enum err err = add_volumes(it, texts, &spec, &note);
    mem_free(texts);
    if (err != ERR_OK) {
        it->again_at =
            supervised_now(it) + (err == ERR_INCOMPLETE ? CREATION_POLL : SUPERVISOR_AGAIN);
        supervised_say(it, bytes_of_str(note.text));
    }
    return err == ERR_OK;
}
