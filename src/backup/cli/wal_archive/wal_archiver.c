/* The archiver: starts a worker process whenever a database's log or base backup is due.
 *
 * Each database has its own workers, so a slow or hung one delays no other. The archiver keeps no
 * durable state: the replication slots, the repository and the volumes' records have it all. */
#include "wal_archive/wal_archive_priv.h"

#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "loop/loop.h"
#include "mem/mem.h"

#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

/* With the time that a piece takes, and a change of leader, this must stay below a minute. */
#define PIECE_EVERY      CLK_S(20)
#define PIECE_RETRY      CLK_S(5)
#define PIECE_TIMEOUT    CLK_S(600)
#define BASE_CHECK_EVERY CLK_S(1200)
#define BASE_RETRY_MIN   CLK_S(10)
#define BASE_TIMEOUT     CLK_S(24 * 3600)
#define RELEASE_EVERY    CLK_S(60)
#define SURVEY_EVERY     CLK_S(5)
#define EXPIRY_DELAY     CLK_S(60) /* a new leader first stores the newest commits */

enum {
    TICK_MS = 250,
    WORKERS_PER_DATABASE = 3,
    ERRORS_READ_MAX = 4096,
    EXPIRY_EVERY_MS = 3600 * 1000
};

/* The memory that a worker shares with the archiver. */
struct worker_outcome {
    struct wal_progress progress;
    char error[WAL_ERROR_MAX];
};

struct worker {
    pid_t pid;   /* 0 if the worker is not running */
    clk_ns time; /* the worker's start while it runs; otherwise when it is due */
    struct worker_outcome *outcome;
};

struct database {
    struct list link;
    json_t *volume; /* as for wal_worker_fn, from the last survey */
    struct wal_progress progress;
    struct worker piece;
    struct worker base;
    struct worker release;
    clk_ns base_retry;
};

struct archiver {
    struct offsite_command_context *o;
    struct list databases;
    clk_ns survey_due;
    struct wal_interrupted_expiry expiry;
    bool has_last_round; /* all databases were made due for the expiry */
};

/* ---- workers --------------------------------------------------------------------------------- */

/* The first line has the cause, and the later ones have its consequences. */
static void read_first_error(int errors, char dest[WAL_ERROR_MAX])
{
    char text[ERRORS_READ_MAX + 1];
    const ssize_t len = pread(errors, text, ERRORS_READ_MAX, 0);
    text[len > 0 ? len : 0] = '\0';
    const char *line = "The archiver has failed without a message.";
    for (char *rest = text, *at = NULL; (at = strsep(&rest, "\n")) != NULL;) {
        const char *own = strstr(at, "backups archive: ");
        at += own != NULL ? (size_t)(own - at) + strlen("backups archive: ") : 0;
        if (at[0] != '\0' && !bytes_has_prefix(bytes_of_str(at), BYTES_LITERAL("warning: "))) {
            line = at;
            break;
        }
    }
    (void)snprintf(dest, WAL_ERROR_MAX, "%.*s",
                   BYTES_PRINT(text_truncate(bytes_of_str(line), WAL_ERROR_MAX - 1)));
    text_hide_controls((uint8_t *)dest, strlen(dest));
}

static const char *explain_lag(const struct wal_progress *progress)
{
    return progress->base_error[0] != '\0' ? progress->base_error
           : progress->base_end == 0       ? "The base backup is in progress."
           : progress->lacks_new_bases     ? "The newest base backup is more than two days old."
           : progress->has_backlog         ? "The archive is catching up with the log."
                                           : "";
}

static void start_worker(struct archiver *a, struct database *db, struct worker *worker,
                         wal_worker_fn *work)
{
    struct worker_outcome *outcome = worker->outcome;
    *outcome = (struct worker_outcome){.progress = db->progress};
    worker->time = loop_clock();
    const pid_t pid = fork();
    if (pid != 0) {
        worker->pid = pid > 0 ? pid : 0; /* after a failure, the next tick tries again */
        return;
    }
    const int errors = memfd_create("errors", MFD_CLOEXEC);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)dup2(errors, STDERR_FILENO);
    /* The database's image decides what an operation writes, and must not fill this node. */
    const struct rlimit file_size = {2 * (rlim_t)WAL_PIECE_MAX, 2 * (rlim_t)WAL_PIECE_MAX};
    (void)setrlimit(RLIMIT_FSIZE, &file_size);
    struct wal_progress progress = db->progress;
    const int code = work(a->o, db->volume, &progress);
    outcome->progress = progress;
    if (code != CLIENT_OK) {
        read_first_error(errors, outcome->error);
    }
    if (worker == &db->piece) {
        wal_archive_record(a->o, client_text(db->volume, "name"), &progress,
                           code != CLIENT_OK ? outcome->error : explain_lag(&progress));
    }
    _exit(code);
}

/* Returns true once, when the worker has ended. */
static bool has_worker_ended(struct worker *worker, clk_ns timeout, bool *ret_has_succeeded)
{
    int status = 0;
    if (worker->pid != 0 && loop_clock() > worker->time + timeout) {
        (void)kill(worker->pid, SIGKILL);
    }
    if (worker->pid == 0 || waitpid(worker->pid, &status, WNOHANG) != worker->pid) {
        return false;
    }
    worker->pid = 0;
    *ret_has_succeeded = status == 0;
    return true;
}

static void stop_worker(struct worker *worker)
{
    if (worker->pid != 0) {
        (void)kill(worker->pid, SIGKILL);
        (void)waitpid(worker->pid, NULL, 0);
    }
    worker->pid = 0;
    worker->time = loop_clock();
}

/* A base belongs to one chain in one repository. */
static void finish_piece(struct database *db, bool has_succeeded)
{
    const struct wal_progress before = db->progress;
    db->progress = db->piece.outcome->progress;
    const bool has_moved =
        before.host != db->progress.host || strcmp(before.chain, db->progress.chain) != 0;
    if (has_moved) {
        stop_worker(&db->base);
        db->progress.base_error[0] = '\0';
    } else if (!before.has_target && db->base.pid == 0 && db->base_retry == 0) {
        db->base.time = 0; /* the repository may be a new one */
    }
    db->piece.time = !has_succeeded             ? loop_clock() + PIECE_RETRY
                     : db->progress.has_backlog ? 0
                                                : db->piece.time + PIECE_EVERY;
}

static void finish_base(struct database *db, bool has_succeeded)
{
    const struct worker_outcome *outcome = db->base.outcome;
    const bool needs_base = outcome->progress.base_end == 0 || outcome->progress.lacks_new_bases;
    if (has_succeeded &&
        (db->progress.base_end == 0 || outcome->progress.idle_snapshot[0] == '\0')) {
        db->progress.idle_snapshot[0] = '\0';
        db->piece.time = 0;
    }
    db->progress.base_end = outcome->progress.base_end;
    db->progress.first_ms = outcome->progress.first_ms;
    db->progress.gap = outcome->progress.gap;
    memcpy(db->progress.base_error, outcome->error, WAL_ERROR_MAX);
    db->base_retry =
        has_succeeded ? 0 : min_u64(max_u64(2 * db->base_retry, BASE_RETRY_MIN), BASE_CHECK_EVERY);
    db->progress.lacks_new_bases = outcome->progress.lacks_new_bases;
    db->base.time =
        loop_clock() + (has_succeeded && !needs_base ? BASE_CHECK_EVERY : db->base_retry);
}

/* Only one worker's outcome changes `progress` at a time, so a base waits for a running piece. */
static void advance_database(struct archiver *a, struct database *db)
{
    const clk_ns now = loop_clock();
    bool has_succeeded = false;
    if (has_worker_ended(&db->piece, PIECE_TIMEOUT, &has_succeeded)) {
        finish_piece(db, has_succeeded);
    }
    if (db->piece.pid == 0 && has_worker_ended(&db->base, BASE_TIMEOUT, &has_succeeded)) {
        finish_base(db, has_succeeded);
    }
    if (has_worker_ended(&db->release, RELEASE_EVERY, &has_succeeded)) {
        db->release.time += RELEASE_EVERY;
    }
    const json_t *servers = json_object_get(db->volume, "servers");
    if (json_array_size(servers) == 0 || db->piece.pid != 0) {
        return;
    }
    if (db->release.pid == 0 && now >= db->release.time && json_array_size(servers) > 1) {
        start_worker(a, db, &db->release, wal_archive_release_logs);
    }
    if (db->base.pid == 0 && now >= db->base.time && db->progress.has_target &&
        db->progress.stored > 0 && cli_row(servers, "node_id", db->progress.primary) != NULL) {
        start_worker(a, db, &db->base, wal_archive_renew_base);
    }
    if (now >= db->piece.time) {
        start_worker(a, db, &db->piece, wal_archive_store_piece);
    }
}

/* ---- the survey ------------------------------------------------------------------------------ */

static struct database *add_database(struct archiver *a, const json_t *volume)
{
    const json_t *record = json_object_get(json_object_get(volume, "backup"), "archive");
    struct worker_outcome *outcomes =
        mmap(NULL, WORKERS_PER_DATABASE * sizeof(*outcomes), PROT_READ | PROT_WRITE,
             MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    check_allocated(outcomes != MAP_FAILED);
    struct database *db = mem_alloc(sizeof(*db));
    db->piece.outcome = &outcomes[0];
    db->base.outcome = &outcomes[1];
    db->release.outcome = &outcomes[2];
    const char *chain = client_text(record, "id");
    (void)snprintf(db->progress.chain, WAL_WORD_MAX, "%.*s",
                   (int)strspn(chain, "abcdefghijklmnopqrstuvwxyz0123456789_"), chain);
    db->progress.host = db->progress.last_host = cli_fleet_uint_field(record, "node_id");
    db->progress.gap = (struct wal_neighbors){cli_fleet_time_field(record, "gap_start"),
                                              cli_fleet_time_field(record, "gap_end")};
    db->progress.first_ms = cli_fleet_time_field(record, "first");
    db->progress.last_ms = cli_fleet_time_field(record, "last");
    db->progress.expiry = a->expiry;
    db->progress.last_end = client_number(record, "position");
    list_push_back(&a->databases, &db->link);
    return db;
}

static void remove_database(struct database *db)
{
    stop_worker(&db->piece);
    stop_worker(&db->base);
    stop_worker(&db->release);
    (void)munmap(db->piece.outcome, WORKERS_PER_DATABASE * sizeof(*db->piece.outcome));
    list_remove(&db->link);
    json_decref(db->volume);
    mem_free(db);
}

static struct database *find_database(struct archiver *a, const char *volume)
{
    LIST_FOREACH_ENTRY (struct database, db, &a->databases, link) {
        if (cli_fleet_field_is(db->volume, "name", volume)) {
            return db;
        }
    }
    return NULL;
}

/* A node stays the host while it is reachable, unless the volume is there and need not be. */
static bool must_change_host(const struct database *db, const json_t *members)
{
    size_t alive = 0;
    JSON_IN_FOREACH (member, members) {
        alive += cli_fleet_field_is(member, "state", "alive");
    }
    return db->progress.has_target && db->progress.host != 0 &&
           (!cli_fleet_field_is(cli_row(members, "id", db->progress.host), "state", "alive") ||
            (db->progress.host == client_number(db->volume, "node_id") && alive > 1 &&
             db->piece.pid == 0));
}

static void update_databases(struct archiver *a, const json_t *listing, const json_t *members)
{
    LIST_FOREACH_SAFE (link, after, &a->databases) {
        struct database *db = CONTAINER_OF(link, struct database, link);
        const json_t *volume = cli_volume_find(listing, client_text(db->volume, "name"));
        if (wal_archive_service_of(volume) == NULL ||
            !cli_fleet_field_is(volume, "directory", client_text(db->volume, "directory"))) {
            remove_database(db);
        }
    }
    JSON_IN_FOREACH (volume, json_object_get(listing, "volumes")) {
        if (wal_archive_service_of(volume) == NULL) {
            continue;
        }
        struct database *db = find_database(a, client_text(volume, "name"));
        db = db != NULL ? db : add_database(a, volume);
        json_t *servers = wal_archive_list_servers(listing, volume);
        const size_t count = json_array_size(servers);
        /* The worker may be waiting for a member that is gone, while another one takes over. */
        if (count > 0 && count < json_array_size(json_object_get(db->volume, "servers"))) {
            stop_worker(&db->piece);
        }
        json_decref(db->volume);
        db->volume = json_deep_copy(volume);
        (void)json_object_set_new(db->volume, "servers", servers);
        if (must_change_host(db, members)) {
            const clk_ns due = db->piece.pid != 0 ? 0 : db->piece.time;
            stop_worker(&db->piece);
            db->piece.time = due;
            db->progress.has_target = false;
        }
    }
}

static void survey(struct archiver *a)
{
    json_t *listing = cli_fleet_try_get(a->o->client, CLI_VOLUMES);
    json_t *table = cli_fleet_try_get(a->o->client, OFFSITE_MEMBERS);
    if (listing != NULL && table != NULL) {
        update_databases(a, listing, json_object_get(table, "members"));
    }
    json_decref(listing);
    json_decref(table);
    a->survey_due = loop_clock() + SURVEY_EVERY;
}

/* Deleting needs the repository's exclusive lock, so it waits for a moment at which no worker runs.
 * It never holds back a worker for that. The pause begins right after a piece of each database. */
static bool prepare_expiry(struct archiver *a)
{
    bool is_busy = false;
    LIST_FOREACH_ENTRY (struct database, db, &a->databases, link) {
        is_busy = is_busy || db->piece.pid != 0 || db->base.pid != 0;
        a->has_last_round = a->has_last_round && db->base.pid == 0;
    }
    if (is_busy || a->has_last_round) {
        return !is_busy;
    }
    LIST_FOREACH_ENTRY (struct database, db, &a->databases, link) {
        db->piece.time = 0;
    }
    a->has_last_round = true;
    return false;
}

int wal_archiver_run(struct offsite_command_context *o)
{
    struct archiver a = {.o = o};
    const clk_ns earliest_expiry = loop_clock() + EXPIRY_DELAY;
    uint64_t expired_ms = 0;
    uint64_t completed_ms = 0;
    json_t *status = NULL;
    if (o->arg_count != 3 || text_parse_u64(bytes_of_str(o->args[0]), &expired_ms) != ERR_OK ||
        text_parse_u64(bytes_of_str(o->args[1]), &completed_ms) != ERR_OK) {
        return CLIENT_USAGE;
    }
    a.expiry =
        (struct wal_interrupted_expiry){.start_ms = expired_ms, .noticed_ms = loop_wall_clock()};
    (void)snprintf(a.expiry.machine, sizeof(a.expiry.machine), "%s", o->args[2]);
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    o->cluster_id = client_text(status, "cluster_id");
    o->is_archive = true;
    list_init(&a.databases);
    for (bool is_ending = false; !is_ending; cli_pause_ms(TICK_MS)) {
        if (loop_clock() >= a.survey_due) {
            survey(&a);
        }
        LIST_FOREACH_ENTRY (struct database, db, &a.databases, link) {
            advance_database(&a, db);
        }
        /* The difference is also large after the clock was set back. */
        const bool is_due = loop_wall_clock() - expired_ms >= EXPIRY_EVERY_MS;
        is_ending = list_empty(&a.databases) ||
                    (is_due && loop_clock() >= earliest_expiry && prepare_expiry(&a));
    }
    LIST_FOREACH_SAFE (link, after, &a.databases) {
        remove_database(CONTAINER_OF(link, struct database, link));
    }
    return wal_archive_expire(o, completed_ms);
}
