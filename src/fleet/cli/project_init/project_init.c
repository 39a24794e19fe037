/* Implements `flotilla init`. It only creates files, and appends to a builder's ignore files. */
#include "project_init/project_init.h"

#include "file/file.h"
#include "project_init/project_init_priv.h"
#include "project_init/project_template.h"
#include "service_file/doc_services.h"
#include "text/text.h"
#include "upload/upload_gitignore.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVICE_FILE      "flotilla.yaml"
#define SUPPORT_DIRECTORY ".flotilla"

enum {
    INIT_TEXT_MAX = 16 * 1024,
    INIT_TREE_MAX = 1024 * 1024,
    PROJECT_FILE_MAX = 1024 * 1024,
    HOST_TEXT_MAX = 253,
    SHOWN_MAX = 256
};

/* Accepts a host as it is copied from a browser's address bar, too. */
static bool set_route(struct detected_project *p, const char *given)
{
    char host[HOST_TEXT_MAX + 1];
    if (given == NULL) {
        project_set(p, "route", "/*");
        project_set(p, "allowed_hosts", "*");
        return true;
    }
    struct bytes text = bytes_of_str(given);
    if (bytes_has_prefix(text, BYTES_LITERAL("https://")) ||
        bytes_has_prefix(text, BYTES_LITERAL("http://"))) {
        text = bytes_from(text, bytes_find(text, '/') + 2);
    }
    text.len -= text.len > 0 && text.data[text.len - 1] == '/' ? 1 : 0;
    if (text.len == 0 || bytes_to_cstr(text, host, sizeof(host)) != ERR_OK) {
        return false;
    }
    for (char *at = host + (strncmp(host, "*.", 2) == 0 ? 2 : 0); *at != '\0'; at++) {
        *at = (char)(*at >= 'A' && *at <= 'Z' ? *at | 0x20 : *at);
        if ((uint8_t)*at < 0x80 && strchr("abcdefghijklmnopqrstuvwxyz0123456789.-", *at) == NULL) {
            return false;
        }
    }
    project_set_quoted(p, "route", "%s", host);
    project_set(p, "allowed_hosts", "%s", host);
    return true;
}

/* Parts of the text come from the user's files, so it is validated like any other service file. */
static enum err format_service_file(struct detected_project *p, struct buf *to,
                                    struct err_note *note)
{
    struct arena arena;
    struct doc_services services;
    TRY(project_template_expand(p->kind->template, p->values, to));
    project_set(p, "body", "%.*s", BYTES_PRINT(text_trim(buf_bytes(to))));
    buf_clear(to);
    TRY(project_template_expand("service.yaml", p->values, to));
    arena_init(&arena, MANIFEST_CHUNK_BYTES, INIT_TREE_MAX);
    const enum err err = doc_services(buf_bytes(to), &arena, &services, note);
    arena_done(&arena);
    return err;
}

/* Returns an errno value: EEXIST if anything has that name, even a dangling symbolic link. */
static int create_project_file(int dir, const char *name, struct bytes text)
{
    const int fd = openat(dir, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (fd < 0) {
        return errno;
    }
    int cause = file_write_fd(fd, text) != ERR_OK ? errno : 0;
    if (close(fd) != 0 && cause == 0) {
        cause = errno;
    }
    if (cause != 0) {
        (void)unlinkat(dir, name, 0);
    }
    return cause;
}

static int report_creation_failure(const struct detected_project *p, const char *shown, int cause)
{
    if (cause == EEXIST) {
        return client_next(
            client_fail(p->client, CLIENT_FAILED, "%s already exists and was not changed", shown),
            "validate it with flotilla deploy --check, or remove it and run flotilla init again");
    }
    return client_next(client_fail(p->client, CLIENT_FAILED, "cannot create %s: %s", shown,
                                   strerrordesc_np(cause)),
                       "check that the directory exists and is writable");
}

/* A file that exists may have been edited, and is kept. */
static int copy_template(struct detected_project *p, int dir, const char *template,
                         const char *name)
{
    const struct bytes content = project_template_content(template);
    const int cause = create_project_file(dir, name, content);
    if (cause == EEXIST && !bytes_eq(project_read_file(p, name), content)) {
        return client_fail(p->client, CLIENT_OK,
                           "warning: kept %s, which differs from this version's file", name);
    }
    return cause == 0 || cause == EEXIST ? CLIENT_OK : report_creation_failure(p, name, cause);
}

int project_create_support_files(struct detected_project *p, int dir,
                                 const char *const files[PROJECT_SUPPORT_FILES_MAX])
{
    if (files[0] == NULL) {
        return CLIENT_OK;
    }
    if (mkdirat(dir, SUPPORT_DIRECTORY, 0777) != 0 && errno != EEXIST) {
        return report_creation_failure(p, SUPPORT_DIRECTORY, errno);
    }
    for (size_t i = 0; i < PROJECT_SUPPORT_FILES_MAX && files[i] != NULL; i++) {
        char name[SHOWN_MAX];
        (void)snprintf(name, sizeof(name), SUPPORT_DIRECTORY "/%s", files[i]);
        CLIENT_TRY(copy_template(p, dir, files[i], name));
    }
    return copy_template(p, dir, "gitignore", SUPPORT_DIRECTORY "/.gitignore");
}

/* Appends the patterns of a .gitignore that seem to name secrets, in the syntax of .dockerignore.
 * Its other patterns may name build output that the Dockerfile copies. `below` is the path from the
 * directory of the .gitignore to the project, with a final slash, or is empty. */
static enum err append_secret_patterns(struct bytes gitignore, const char *below, struct buf *to)
{
    char part[PROJECT_WORD_MAX];
    while (gitignore.len > 0) {
        struct bytes line = project_take_line(&gitignore);
        if (!project_capture(line,
                             "^([^#].*)?([Ss]ecret|[Cc]redential|[Pp]assword|token|local_settings|"
                             "\\.(env|envrc|key|pem|p12|pfx|jks|npmrc|netrc|sqlite3?)\\b)",
                             part)) {
            continue;
        }
        const char *sign = line.data[0] == '!' ? "!" : "";
        line = bytes_from(line, strlen(sign));
        const bool is_anchored = bytes_find(line, '/') + 1 < line.len;
        line = bytes_from(line, line.data[0] == '/' ? 1 : 0);
        if (!is_anchored || bytes_has_prefix(line, BYTES_LITERAL("**/"))) {
            TRY(buf_printf(to, "%s%s%.*s\n", sign, is_anchored ? "" : "**/", BYTES_PRINT(line)));
        } else if (bytes_has_prefix(line, bytes_of_str(below))) {
            TRY(buf_printf(to, "%s/%.*s\n", sign, BYTES_PRINT(bytes_from(line, strlen(below)))));
        }
    }
    return ERR_OK;
}

/* Reads the .gitignore files from the top of the repository down to the project. */
static enum err collect_secret_patterns(struct detected_project *p, struct buf *to)
{
    char path[PATH_MAX + 1];
    if (realpath(p->dir, path) == NULL) {
        return ERR_IO;
    }
    const size_t top = upload_gitignore_find_repository(path);
    memcpy(path + strlen(path), "/", sizeof("/"));
    for (const char *at = strchr(path + top, '/'); at != NULL; at = strchr(at + 1, '/')) {
        char name[PROJECT_TEXT_MAX];
        size_t len = 0;
        for (const char *rest = at + 1; *rest != '\0' && len < sizeof(name) / 2; rest++) {
            len += *rest == '/' ? (size_t)snprintf(name + len, sizeof(name) - len, "../") : 0;
        }
        (void)snprintf(name + len, sizeof(name) - len, ".gitignore");
        TRY(append_secret_patterns(project_read_file(p, name), at + 1, to));
    }
    return ERR_OK;
}

static void extend_ignore_file(struct detected_project *p, int dir, const char *name,
                               struct bytes patterns)
{
    const struct bytes text = project_read_file(p, name);
    if (patterns.len == 0 ||
        (text.len > 0 && memmem(text.data, text.len, patterns.data, patterns.len) != NULL)) {
        return;
    }
    const int fd = openat(dir, name, O_WRONLY | O_APPEND | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && file_write_fd(fd, BYTES_LITERAL("\n# Secrets that git ignores.\n")) == ERR_OK &&
        file_write_fd(fd, patterns) == ERR_OK) {
        (void)printf("Added the secrets that git ignores to %s.\n", name);
    } else {
        (void)client_fail(p->client, CLIENT_OK,
                          "warning: cannot extend %s: %s; check that it excludes the secrets "
                          "that git ignores",
                          name, errno == ELOOP ? "it is a symbolic link" : strerrordesc_np(errno));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
}

/* A builder does not read .gitignore, so COPY would put a local .env into the image. Each builder
 * reads only one of these files, and Docker does not know .containerignore. */
static int exclude_secrets_from_image(struct detected_project *p, int dir)
{
    static const char *const NAMES[] = {".dockerignore", ".containerignore",
                                        "Dockerfile.dockerignore"};
    const int cause =
        create_project_file(dir, ".dockerignore", project_template_content("dockerignore"));
    if (cause != 0 && cause != EEXIST) {
        return report_creation_failure(p, ".dockerignore", cause);
    }
    struct buf patterns;
    buf_init(&patterns, 4 * (size_t)PROJECT_FILE_MAX);
    const enum err err = collect_secret_patterns(p, &patterns);
    for (size_t i = 0; i < COUNT_OF(NAMES) && err == ERR_OK; i++) {
        if (project_has_file(p, NAMES[i])) {
            extend_ignore_file(p, dir, NAMES[i], buf_bytes(&patterns));
        }
    }
    buf_done(&patterns);
    if (project_has_file(p, ".env") &&
        !project_capture(project_read_file(p, ".dockerignore"), "^[*/]*(\\.env\\*?)[[:space:]]*$",
                         (char[PROJECT_WORD_MAX]){0})) {
        (void)client_fail(p->client, CLIENT_OK,
                          "warning: the image may get the secrets in .env: add that name to "
                          ".dockerignore");
    }
    return err == ERR_OK ? CLIENT_OK
                         : client_fail(p->client, CLIENT_FAILED,
                                       "cannot read the .gitignore files: %s", err_text(err));
}

static int create_project_files(struct detected_project *p, struct bytes text, const char *shown)
{
    const int dir = open(p->dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return report_creation_failure(p, shown, errno);
    }
    const int cause = create_project_file(dir, SERVICE_FILE, text);
    const int code = cause != 0 ? report_creation_failure(p, shown, cause)
                     : p->uses_dockerfile
                         ? exclude_secrets_from_image(p, dir)
                         : project_create_support_files(p, dir, p->kind->support_files);
    if (cause == 0 && code != CLIENT_OK) {
        (void)unlinkat(dir, SERVICE_FILE, 0);
    }
    (void)close(dir);
    return code;
}

static void print_next_steps(struct detected_project *p, const struct project_init_options *options,
                             const char *shown)
{
    char file[PROJECT_TEXT_MAX];
    int step = 1;
    if (p->kind->description != NULL) {
        (void)printf("Detected %s. Created %s for the service \"%s\".\n", p->kind->description,
                     shown, p->name);
    } else {
        (void)printf("No known project type was detected. Created %s from a template.\n", shown);
    }
    if (p->kind->support_files[0] != NULL) {
        (void)printf("Its build and production settings are in " SUPPORT_DIRECTORY
                     "/. Commit both.\n");
    }
    if (p->dockerfile != NULL && !p->uses_dockerfile && !options->no_dockerfile) {
        (void)printf("The %s is not used, because this machine has no buildah, podman or docker.\n",
                     p->dockerfile);
    }
    (void)printf("\nNext steps:\n");
    const char *next_step = p->next_step != NULL ? p->next_step : p->kind->next_step;
    if (next_step != NULL) {
        (void)printf("  %d. %s\n", step++, next_step);
    }
    if (project_find_file(p, ".env{,.local,.production}", "=", file)) {
        (void)printf("  %d. %s is not uploaded: add its variables under \"env\", and store secrets "
                     "with flotilla secret set\n",
                     step++, file);
    }
    if (options->host != NULL) {
        (void)printf("  %d. Point the host's DNS records at your nodes\n", step++);
    } else {
        (void)printf("  %d. If you have no cluster, start a local one: flotilla dev\n", step++);
    }
    (void)printf("  %d. Deploy from the project's directory: flotilla deploy\n", step);
}

static int init_project(const struct cli_call *call, struct detected_project *p,
                        const struct project_init_options *options, const char *shown)
{
    struct err_note note = {{0}};
    struct buf text;
    if (!set_route(p, options->host)) {
        return cli_usage(call, "--host takes one host name without a port or a path, such as "
                               "shop.example.com");
    }
    project_detect(p, !options->no_dockerfile);
    buf_init(&text, INIT_TEXT_MAX);
    const enum err err = format_service_file(p, &text, &note);
    text_hide_controls((uint8_t *)note.text, strlen(note.text));
    const int code = err == ERR_OK
                         ? create_project_files(p, buf_bytes(&text), shown)
                         : client_fail(p->client, CLIENT_FAILED,
                                       "the host or the detected command cannot be used in a "
                                       "service file: %s",
                                       note.text);
    buf_done(&text);
    if (code == CLIENT_OK) {
        print_next_steps(p, options, shown);
    }
    return code;
}

int project_init_run(const struct cli_call *call)
{
    struct project_init_options options = {0};
    struct flag_words args;
    int code = CLIENT_OK;
    if (!cli_read(call, &options, 0, 1, &args, &code)) {
        return code;
    }
    const char *dir = args.count > 0 ? args.at[0] : ".";
    const size_t dir_max = PATH_MAX - sizeof("/" SERVICE_FILE);
    char shown[SHOWN_MAX];
    if (dir[0] == '\0' || strlen(dir) > dir_max) {
        return cli_usage(call, "the directory name is empty or too long: the limit is %zu bytes",
                         dir_max);
    }
    (void)snprintf(shown, sizeof(shown), "%.230s%s" SERVICE_FILE, args.count > 0 ? dir : "",
                   args.count > 0 ? "/" : "");
    text_hide_controls((uint8_t *)shown, strlen(shown));
    const struct client client = {.command = call->title};
    struct detected_project project = {.client = &client, .dir = dir, .values = json_object()};
    buf_init(&project.scratch, PROJECT_FILE_MAX);
    code = init_project(call, &project, &options, shown);
    buf_done(&project.scratch);
    json_decref(project.values);
    return code;
}
