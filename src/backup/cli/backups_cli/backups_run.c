/* Decides where a verb of `flotilla backups` runs, and is the caller's end of a verb on a node. */
#include "backups_cli/backups_cli.h"

#include "bytes/buf_local.h"
#include "cli_common/cli_project.h"
#include "file/file.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "shim/exec.h"
#include "tunnel/tunnel.h"
#include "tunnel_client/tunnel_client.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <unistd.h>

const struct flag *backups_find_flag(const struct cli_command *command, const char *word)
{
    char name[FLAGS_SHOWN_MAX];
    struct err_note note = {{0}};
    const char *start = word + strspn(word, "-");
    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(start, "="), start);
    return start != word ? flags_find(*command->flags, name, &note) : NULL;
}

bool backups_is_local_flag(const struct flag *flag)
{
    return strcmp(flag->name, "addr") == 0 || strcmp(flag->name, "context") == 0 ||
           (flag->value != NULL &&
            (strcmp(flag->value, "FILE") == 0 || strcmp(flag->value, "DIR") == 0));
}

/* A verb without the flag --yes has no questions, and must not read the caller's terminal. */
static bool may_prompt(const struct cli_work *work)
{
    return backups_find_flag(work->call->command, "--yes") != NULL && cli_needs_confirmation(work);
}

/* Writes the argument of BACKUP_COMMAND_TUNNEL. The command line has already been validated. */
static void write_request(const struct cli_work *work, const char *project, struct writer *w)
{
    const struct cli_call *call = work->call;
    CLI_WRITE(w, "%s%c%s%c", call->command->name + strlen("backups "), 0,
              may_prompt(work) ? BACKUPS_TERMINAL : "", 0);
    for (int i = 0; i < call->argc && strcmp(call->argv[i], "--") != 0; i++) {
        const struct flag *flag = backups_find_flag(call->command, call->argv[i]);
        const char *value = strchr(call->argv[i], '=');
        if (flag == NULL) {
            continue;
        }
        value = value != NULL ? value + 1 : flag->kind == FLAG_SWITCH ? "true" : call->argv[++i];
        if (!backups_is_local_flag(flag)) {
            CLI_WRITE(w, "--%s=%s%c", flag->name, value, 0);
        }
    }
    if (project != NULL) {
        CLI_WRITE(w, "--project=%s%c", project, 0);
    }
    CLI_WRITE(w, "--%c", 0);
    for (size_t i = 0; i < work->words.count; i++) {
        CLI_WRITE(w, "%s%c", work->words.at[i], 0);
    }
}

/* Prints the frames in `in`. Returns the verb's exit code, or -1 while it runs. */
static int print_frames(const struct cli_work *work, struct buf *in)
{
    for (struct exec_frame frame; exec_frame_peek(buf_bytes(in), &frame);) {
        if (frame.type == EXEC_EXIT && frame.body.len > 0) {
            return frame.body.len == 1 ? frame.body.data[0]
                                       : client_fail(&work->client, frame.body.data[0], "%.*s",
                                                     BYTES_PRINT(bytes_from(frame.body, 1)));
        }
        if (file_write_fd(frame.type == EXEC_STDOUT ? STDOUT_FILENO : STDERR_FILENO, frame.body) !=
            ERR_OK) {
            return client_fail(&work->client, CLIENT_FAILED, "cannot write the output: %s",
                               strerrordesc_np(errno));
        }
        buf_consume(in, EXEC_HEAD_BYTES + frame.body.len);
    }
    return -1;
}

/* The first Ctrl-C interrupts the verb on its node, and the second ends this process. */
static int relay_until_exit(const struct cli_work *work, int socket)
{
    struct signalfd_siginfo received;
    struct buf in;
    struct buf out;
    sigset_t interrupt;
    int code = -1;
    (void)sigemptyset(&interrupt);
    (void)sigaddset(&interrupt, SIGINT);
    const int signals = signalfd(-1, &interrupt, SFD_CLOEXEC);
    (void)pthread_sigmask(signals >= 0 ? SIG_BLOCK : SIG_UNBLOCK, &interrupt, NULL);
    struct pollfd polls[] = {{socket, POLLIN, 0},
                             {may_prompt(work) ? STDIN_FILENO : -1, POLLIN, 0},
                             {signals, POLLIN, 0}};
    buf_init(&in, 2 * (size_t)EXEC_FRAME_MAX);
    buf_init(&out, 2 * (size_t)EXEC_FRAME_MAX);
    for (bool is_open = true; is_open && code < 0; buf_clear(&out)) {
        (void)poll(polls, COUNT_OF(polls), -1);
        if (polls[1].revents != 0 && exec_frame_add_from_fd(&out, EXEC_INPUT, polls[1].fd) <= 0) {
            exec_frame_add(&out, EXEC_INPUT, bytes_of(NULL, 0));
            polls[1].fd = -1;
        }
        if (polls[2].revents != 0 && read(signals, &received, sizeof(received)) > 0) {
            exec_frame_add(&out, EXEC_EXIT, bytes_of(NULL, 0));
            (void)pthread_sigmask(SIG_UNBLOCK, &interrupt, NULL);
        }
        (void)exec_send(socket, &out); /* if this fails, the remaining output says why */
        is_open = exec_receive(socket, &in);
        code = print_frames(work, &in);
    }
    (void)pthread_sigmask(SIG_UNBLOCK, &interrupt, NULL);
    (void)close(signals);
    buf_done(&in);
    buf_done(&out);
    return code;
}

/* Returns BACKUPS_NO_RESTIC_EXIT if the verb has not started, so that another node may be tried. */
static int run_on_member(const struct cli_work *work, const json_t *member, const char *kind,
                         struct bytes request)
{
    struct tunnel_client *tunnel = NULL;
    const char *name = client_text(member, "name");
    bool is_node_at_fault = false;
    const int opened =
        tunnel_client_open_on_any(&work->client, (uint32_t)client_number(member, "id"), kind,
                                  request, &is_node_at_fault, &tunnel);
    if (opened != CLIENT_OK) {
        return is_node_at_fault ? BACKUPS_NO_RESTIC_EXIT : opened;
    }
    client_flush_notes(); /* the node prints the verb's own error */
    const int code = relay_until_exit(work, tunnel_client_fd(tunnel));
    if (code < 0) {
        (void)tunnel_client_finish(tunnel);
        return client_next(client_fail(&work->client, CLIENT_UNREACHABLE,
                                       "the connection ended before the command on %s did", name),
                           "the command continues unless that node has stopped; see flotilla "
                           "backups status and flotilla ps");
    }
    tunnel_client_abort(tunnel);
    return code == BACKUPS_NO_RESTIC_EXIT
               ? client_fail(&work->client, code, "warning: restic is not installed on %s", name)
               : code;
}

/* Makes the checks for the environment that the command changes, but returns the project's name
 * without that environment, which the node appends again. */
static int read_project_of_file(const struct cli_work *work, const char *env, const char **project)
{
    CLIENT_TRY(cli_select_environment(work, env != NULL ? env : CLI_PRODUCTION, project));
    if (*project != NULL && cli_is_derived_environment(env)) {
        *project = cli_keep_text(work, bytes_of(*project, strlen(*project) - strlen(env) - 1));
    }
    return CLIENT_OK;
}

/* True if the node says that the token lacks a permission that BACKUP_COMMAND_TUNNEL needs. After
 * any failure, the request for that tunnel reports the cause. */
static bool needs_grant(const struct cli_work *work)
{
    const struct bytes checks =
        BYTES_LITERAL("{\"checks\":[{\"resource\":\"acl\",\"access\":\"write\"},"
                      "{\"resource\":\"operator\",\"access\":\"read\"}]}");
    struct http_reply reply;
    json_t *response = NULL;
    bool is_lacking = false;
    if (!backups_is_granted_verb(work->call->command->name + strlen("backups ")) ||
        client_token_for(&work->client)[0] == '\0' ||
        client_try(&work->client, HTTP1_METHOD_POST, BYTES_LITERAL("/v1/flotilla/access/check"),
                   checks, &reply, &(struct err_note){{0}}) != ERR_OK) {
        return false;
    }
    if (reply.status == 200 && client_parse(buf_bytes(&reply.body), &response) == ERR_OK) {
        JSON_IN_FOREACH (allowed, json_object_get(response, "allowed")) {
            is_lacking = is_lacking || json_is_false(allowed);
        }
    }
    json_decref(response);
    http_reply_done(&reply);
    return is_lacking;
}

/* Writes the first word of the argument of TUNNEL_BACKUP_GRANTED. */
static int write_visible_volumes(const struct cli_work *work, struct writer *w)
{
    static const char *const LISTS[] = {"volumes", CLI_KEPT_VOLUMES};
    json_t *listing = NULL;
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL(CLI_VOLUMES), &listing));
    for (size_t i = 0; i < COUNT_OF(LISTS); i++) {
        JSON_IN_FOREACH (volume, json_object_get(listing, LISTS[i])) {
            if (cli_volume_find_live_or_kept(listing, client_text(volume, "name")) == volume) {
                CLI_WRITE(w, "%s,", client_text(volume, "name"));
            }
        }
    }
    write_u8(w, 0);
    json_decref(listing);
    return CLIENT_OK;
}

/* Lists the nodes as OFFSITE_MEMBERS does, for a token that may not read the members. */
static int list_nodes_with_leader(const struct cli_work *work, json_t **ret_table)
{
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL(CLI_FLEET_NODES), ret_table));
    json_t *status = client_try_get_json(&work->client, "/v1/flotilla/status");
    json_t *nodes = json_object_get(*ret_table, "nodes");
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        json_t *node = json_array_get(nodes, i);
        const uint64_t leader = client_number(json_object_get(status, "leader"), "id");
        (void)json_object_set_new(node, "leader",
                                  json_boolean(client_number(node, "id") == leader));
    }
    (void)json_object_set(*ret_table, "members", nodes);
    json_decref(status);
    return CLIENT_OK;
}

/* Tries the leader first, because backups on the same node wait for each other. */
static int run_on_a_node(const struct cli_work *work)
{
    json_t *table = NULL;
    int code = BACKUPS_NO_RESTIC_EXIT;
    const struct offsite_options *options = work->own;
    const char *project = NULL;
    const bool names_data =
        work->words.count > 0 || options->stream != NULL || options->secret != NULL;
    const bool is_implied = names_data &&
                            backups_find_flag(work->call->command, "--project") != NULL &&
                            cli_directory_has_edition();
    /* The service file is on this machine. */
    if ((options->env != NULL || is_implied) && options->project == NULL) {
        CLIENT_TRY(read_project_of_file(work, options->env, &project));
    }
    const bool has_grant = needs_grant(work);
    const char *kind = has_grant ? TUNNEL_BACKUP_GRANTED : BACKUP_COMMAND_TUNNEL;
    BUF_LOCAL(request, SIZE_MAX);
    struct writer w = writer_of(&request);
    CLIENT_TRY(has_grant ? write_visible_volumes(work, &w) : CLIENT_OK);
    CLIENT_TRY(has_grant ? list_nodes_with_leader(work, &table)
                         : client_json(&work->client, BYTES_LITERAL(OFFSITE_MEMBERS), &table));
    write_request(work, project, &w);
    for (int pass = 0; pass < 2; pass++) {
        JSON_IN_FOREACH (member, json_object_get(table, "members")) {
            if (code == BACKUPS_NO_RESTIC_EXIT && cli_fleet_field_is(member, "state", "alive") &&
                json_is_true(json_object_get(member, "leader")) == (pass == 0)) {
                code = run_on_member(work, member, kind, buf_bytes(&request));
            }
        }
    }
    json_decref(table);
    return code != BACKUPS_NO_RESTIC_EXIT
               ? code
               : client_next(
                     client_fail(&work->client, CLIENT_FAILED, "no node can run the command"),
                     "run flotilla cluster up again, which installs restic");
}

int backups_take_now(const struct cli_work *work)
{
    const struct flag_table no_flags = {0};
    const struct cli_command command = {.name = "backups now", .flags = &no_flags};
    struct offsite_options options = {0};
    struct cli_call call = *work->call;
    call.command = &command;
    call.argc = 0;
    return run_on_a_node(
        &(struct cli_work){.call = &call, .own = &options, .client = work->client});
}

void backups_mention_all_projects(const struct cli_work *work)
{
    if (getenv(BACKUP_SCHEDULE_VARIABLE) == NULL && cli_directory_has_edition()) {
        (void)client_fail(&work->client, CLIENT_OK,
                          "backups cover all projects of the cluster; flotilla backups status "
                          "shows this project's volumes");
    }
}

static int run_here_or_on_a_node(const struct cli_work *work,
                                 int (*body)(struct offsite_command_context *o))
{
    const struct offsite_options *options = work->own;
    const bool selects = work->words.count > 0 || options->stream != NULL ||
                         options->secret != NULL || options->project != NULL ||
                         options->env != NULL;
    if (!selects || backups_find_flag(work->call->command, "--project") == NULL) {
        backups_mention_all_projects(work);
    }
    return options->key != NULL || getenv(BACKUP_SCHEDULE_VARIABLE) != NULL
               ? offsite_run_with_key_file(work, options->key, body)
               : run_on_a_node(work);
}

int backups_run_action(const struct cli_call *call)
{
    return cli_run_action_with_node_key(call);
}

int backups_run_verb(const struct cli_work *work, int (*body)(struct offsite_command_context *o))
{
    const char *path = ((const struct offsite_options *)work->own)->output;
    if (path == NULL || strcmp(path, "-") == 0) {
        return run_here_or_on_a_node(work, body);
    }
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0 || dup2(fd, STDOUT_FILENO) < 0) {
        return client_fail(&work->client, CLIENT_FAILED, "cannot create %s: %s", path,
                           strerrordesc_np(errno));
    }
    int code = run_here_or_on_a_node(work, body);
    if (code == CLIENT_OK && (fflush(stdout) != 0 || fsync(fd) != 0)) {
        code = cli_backup_unwritten(&work->client, path, strerrordesc_np(errno));
    }
    if (code != CLIENT_OK) {
        (void)unlink(path);
    }
    (void)close(fd);
    return code;
}
