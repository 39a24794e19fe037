/* Implements `flotilla init`, which writes a first service file for the project in a directory. */
#include "file/file.h"
#include "fleet_cli/cli_project_detect.h"
#include "fleet_cli/fleet_cli.h"
#include "service_file/doc_manifest.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

enum {
    INIT_TEXT_MAX = 16 * 1024,
    INIT_TREE_MAX = 1024 * 1024
};

/* Writes the line "key: value", with the value in quotes if YAML would read it differently. */
static void write_yaml_key_and_value(struct writer *w, const char *key, const char *value)
{
    static const char PLAIN[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789 ./_-$=:*";
    const size_t len = strlen(value);
    const bool is_plain = strspn(value, PLAIN) == len && strchr("-:*", value[0]) == NULL &&
                          strstr(value, ": ") == NULL && value[len - 1] != ':' &&
                          !bytes_eq_nocase(bytes_of_str(value), BYTES_LITERAL("null"));
    CLI_WRITE(w, "%s: %s", key, is_plain ? "" : "'");
    for (const char *at = value; *at != '\0'; at++) {
        CLI_WRITE(w, "%c%s", *at, *at == '\'' ? "'" : "");
    }
    CLI_WRITE(w, "%s\n", is_plain ? "" : "'");
}

/* True if the Dockerfile is the only known way to run the project. A process is preferred, because
 * it needs no builder and no container runtime. */
static bool is_dockerfile_only_project(const struct cli_detected_project *project)
{
    return project->kind == NULL && project->dockerfile != NULL;
}

static void write_run_command_section(struct writer *w, const struct cli_detected_project *project)
{
    if (project->kind == NULL) {
        CLI_WRITE(w, "# Replace this with the command that starts your service.\n");
    }
    if (project->is_static) {
        CLI_WRITE(w, "# For a single-page application, set spa to true.\nstatic: {spa: false}\n");
    } else {
        CLI_WRITE(w, "%s", project->is_worker ? "" : "# The service must listen on $HOST:$PORT.\n");
        write_yaml_key_and_value(w, "run", project->run);
    }
    CLI_WRITE(w, "# This directory is uploaded. Instances run in a read-only copy.\ndir: .\n");
    if (project->ignore != NULL) {
        CLI_WRITE(w, "ignore: %s\n", project->ignore);
    }
    if (project->dockerfile != NULL) {
        CLI_WRITE(w, "# To run a container instead, replace %s, dir and ignore with:\n# build: .\n",
                  project->is_static ? "static" : "run");
    }
}

static enum err format_starter_service_file(const struct cli_detected_project *project,
                                            struct buf *to)
{
    struct writer w = writer_of(to);
    CLI_WRITE(&w, "# Flotilla service file. For all keys, run: flotilla help service-file\n");
    write_yaml_key_and_value(&w, "name", project->name);
    if (is_dockerfile_only_project(project)) {
        CLI_WRITE(&w,
                  "# The image is built from the %s by buildah, podman or docker.\nbuild: .\n"
                  "# The port that the container listens on, unless the image exposes it:\n# port: "
                  "8080\n",
                  project->dockerfile);
    } else {
        write_run_command_section(&w, project);
    }
    if (project->is_worker) {
        CLI_WRITE(&w, "listen: none\n\n");
    } else {
        CLI_WRITE(&w, "# The requests that the gateway sends to the service.\nroute: /*\n\n"
                      "# health: /healthz\n");
    }
    CLI_WRITE(&w, "# scale: 2\n# env: {LOG_LEVEL: info}\n");
    return w.err;
}

/* The command may come from the user's Procfile, so the result is validated like any other file. */
static enum err validate_starter_service_file(struct bytes text, struct err_note *note)
{
    struct arena arena;
    struct manifest manifest;
    struct bytes fields;
    arena_init(&arena, MANIFEST_CHUNK_BYTES, INIT_TREE_MAX);
    const enum err err = doc_manifest(text, &arena, &fields, &manifest, note);
    arena_done(&arena);
    return err;
}

/* Creates the file `path`. Fails if anything exists there, even a dangling symbolic link. */
static int create_starter_service_file(const struct client *client, const char *path,
                                       const char *shown, struct bytes text)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (fd < 0 && errno == EEXIST) {
        return client_next(
            client_fail(client, CLIENT_FAILED, "%s already exists and was not changed", shown),
            "validate it with flotilla deploy --check, or remove it and run flotilla init again");
    }
    int cause = fd < 0 || file_write_fd(fd, text) != ERR_OK ? errno : 0;
    if (fd >= 0 && close(fd) != 0 && cause == 0) {
        cause = errno;
    }
    if (cause == 0) {
        return CLIENT_OK;
    }
    if (fd >= 0) {
        (void)unlink(path);
    }
    return client_next(
        client_fail(client, CLIENT_FAILED, "cannot create %s: %s", shown, strerrordesc_np(cause)),
        "check that the directory exists and is writable");
}

static void print_next_steps(const struct cli_detected_project *project, const char *shown)
{
    int step = 1;
    if (is_dockerfile_only_project(project)) {
        (void)printf("Detected a %s. Created %s for the service \"%s\".\n\nNext steps:\n"
                     "  %d. Set \"port\" to the port that the container listens on\n",
                     project->dockerfile, shown, project->name, step++);
    } else if (project->kind != NULL) {
        (void)printf("Detected %s. Created %s for the service \"%s\".\n\nNext steps:\n"
                     "  %d. Check the %s in the file\n",
                     project->kind, shown, project->name, step++,
                     project->is_static ? "\"static\" settings" : "\"run\" command");
    } else {
        (void)printf("No known project type was detected. Created %s from a template.\n\n"
                     "Next steps:\n  %d. Set \"run\" to the command that starts your service\n",
                     shown, step++);
    }
    if (project->prepare[0] != '\0') {
        (void)printf("  %d. %s\n", step++, project->prepare);
    }
    (void)printf("  %d. If no cluster is running, start a local one: flotilla dev\n"
                 "  %d. Deploy from the project's directory: flotilla deploy\n",
                 step, step + 1);
    if (project->dockerfile != NULL && !is_dockerfile_only_project(project)) {
        (void)printf("\nTo deploy a container from the %s instead, use \"build: .\" as the file "
                     "describes.\n",
                     project->dockerfile);
    }
}

int cli_fleet_init(const struct cli_call *call)
{
    struct flag_words args;
    int code = CLIENT_OK;
    if (!cli_read(call, call->options, 0, 1, &args, &code)) {
        return code;
    }
    const char *dir = args.count > 0 ? args.at[0] : ".";
    char path[PATH_MAX];
    char shown[CLI_FLEET_PATH_MAX];
    if (dir[0] == '\0' || snprintf(path, sizeof(path), "%s/" CLI_FLEET_FILE, dir) >= PATH_MAX) {
        return cli_usage(call, "the directory name is empty or too long: the limit is %zu bytes",
                         sizeof(path) - sizeof("/" CLI_FLEET_FILE));
    }
    (void)snprintf(shown, sizeof(shown), "%.250s", args.count > 0 ? path : CLI_FLEET_FILE);
    text_hide_controls((uint8_t *)shown, strlen(shown));
    const struct client client = {.command = call->title};
    struct cli_detected_project project = {.client = &client, .dir = dir};
    struct err_note note = {{0}};
    struct buf text;
    cli_project_detect(&project);
    buf_init(&text, INIT_TEXT_MAX);
    CHECK_OK(format_starter_service_file(&project, &text));
    if (validate_starter_service_file(buf_bytes(&text), &note) == ERR_OK) {
        code = create_starter_service_file(&client, path, shown, buf_bytes(&text));
    } else {
        code = client_fail(&client, CLIENT_FAILED,
                           "the detected command cannot be used in a service file: %s", note.text);
    }
    buf_done(&text);
    if (code == CLIENT_OK) {
        print_next_steps(&project, shown);
    }
    return code;
}
