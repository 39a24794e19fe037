/* Recognizes a project by its files. Nodes do not build anything, so the proposed command runs the
 * result of the project's usual build. */
#include "fleet_cli/cli_project_detect.h"

#include "file/file.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

enum {
    PROJECT_FILE_MAX = 1024 * 1024,
    ENTRY_NAME_MAX = 200
};

#define SET_TEXT(field, ...) (void)snprintf(field, sizeof(field), __VA_ARGS__)
#define JAVA_RUN             "java -Dserver.address=$HOST -Dserver.port=$PORT -jar "

/* Writes the path of the project's file `name` to `dest`. Returns true if it is a regular file. */
static bool find_project_file(const struct cli_detected_project *p, const char *name,
                              char dest[PATH_MAX])
{
    struct stat found;
    return snprintf(dest, PATH_MAX, "%s/%s", p->dir, name) < PATH_MAX && stat(dest, &found) == 0 &&
           S_ISREG(found.st_mode);
}

static bool project_has_file(const struct cli_detected_project *p, const char *name)
{
    char path[PATH_MAX];
    return find_project_file(p, name, path);
}

/* Returns the first file of the NULL-terminated list `names` that the project has, or NULL. */
static const char *first_project_file(const struct cli_detected_project *p,
                                      const char *const *names)
{
    while (*names != NULL && !project_has_file(p, *names)) {
        names++;
    }
    return *names;
}

static void warn_of_unusable_file(const struct cli_detected_project *p, const char *name,
                                  const char *cause)
{
    (void)client_fail(p->client, CLIENT_OK, "warning: cannot use %s: %s", name, cause);
}

/* Reads the project's file `name` into `scratch`, as UTF-8. The result is empty if the file is
 * missing or, after a warning, if it cannot be read. */
static struct bytes read_project_file(const struct cli_detected_project *p, const char *name,
                                      struct buf *scratch)
{
    char path[PATH_MAX];
    struct err_note note = {{0}};
    buf_clear(scratch);
    if (find_project_file(p, name, path) && file_read_text(path, scratch, &note) != ERR_OK) {
        warn_of_unusable_file(p, name, note.text);
        buf_clear(scratch);
    }
    return buf_bytes(scratch);
}

/* Removes the first line from `*rest`, and returns it without surrounding white space. */
static struct bytes take_project_line(struct bytes *rest)
{
    struct bytes line = bytes_of(rest->data, bytes_find(*rest, '\n'));
    line.len = bytes_find(line, '\r');
    *rest = bytes_from(*rest, line.len + (line.len < rest->len ? 1 : 0));
    return text_trim(line);
}

/* Splits a line such as "key = value" at the first `sign`. Returns false if there is none. */
static bool split_project_line(struct bytes line, uint8_t sign, struct bytes *ret_key,
                               struct bytes *ret_value)
{
    const size_t at = bytes_find(line, sign);
    if (at == line.len) {
        return false;
    }
    *ret_key = text_trim(bytes_of(line.data, at));
    *ret_value = text_trim(bytes_from(line, at + 1));
    return true;
}

/* True if `name` can be a word of a shell command without quotes, and is not an option. */
static bool is_shell_safe_word(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        const bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
        if (!is_letter && (c < '-' || c > '9') && c != '_') {
            return false;
        }
    }
    return name.len > 0 && name.len <= ENTRY_NAME_MAX && name.data[0] != '-';
}

/* ---- detectors: each returns true if it has recognized the project --------------------------- */

/* Uses the "web" process, or else the first other long-running process as a worker. */
static bool detect_procfile(struct cli_detected_project *p, struct buf *scratch)
{
    struct bytes command = {NULL, 0};
    bool is_web = false;
    for (struct bytes rest = read_project_file(p, "Procfile", scratch); rest.len > 0 && !is_web;) {
        struct bytes type;
        struct bytes value;
        if (split_project_line(take_project_line(&rest), ':', &type, &value) &&
            is_shell_safe_word(type) && value.len > 0 && !bytes_eq_str(type, "release")) {
            is_web = bytes_eq_str(type, "web");
            command = is_web || command.len == 0 ? value : command;
        }
    }
    if (command.len >= sizeof(p->run)) {
        struct err_note note = {{0}};
        (void)err_note_set(&note, ERR_TOO_LARGE, "the command is too long: the limit is %zu bytes",
                           sizeof(p->run) - 1);
        warn_of_unusable_file(p, "Procfile", note.text);
        return false;
    }
    if (command.len == 0) {
        return false;
    }
    p->kind = "a Procfile";
    p->is_worker = !is_web;
    SET_TEXT(p->run, "%.*s", BYTES_PRINT(command));
    SET_TEXT(p->prepare, "Build the project and install its dependencies in its directory");
    return true;
}

static bool detect_nodejs_project(struct cli_detected_project *p, struct buf *scratch)
{
    static const char *const ENTRIES[] = {"server.js", "index.js", "app.js", "main.js", NULL};
    if (!project_has_file(p, "package.json")) {
        return false;
    }
    json_t *package = NULL;
    const struct bytes text = text_trim(read_project_file(p, "package.json", scratch));
    if (text.len > 0 && client_parse(text, &package) != ERR_OK) {
        warn_of_unusable_file(p, "package.json", "it is not valid JSON");
    }
    const json_t *scripts = json_object_get(package, "scripts");
    const char *entry = client_text(package, "main");
    if (!is_shell_safe_word(bytes_of_str(entry)) || !project_has_file(p, entry)) {
        entry = first_project_file(p, ENTRIES);
    }
    if (client_text(scripts, "start")[0] != '\0') {
        SET_TEXT(p->run, "npm start");
    } else if (entry != NULL) {
        SET_TEXT(p->run, "node %s", entry);
    }
    if (p->run[0] != '\0') {
        p->kind = "a Node.js project";
        SET_TEXT(p->prepare, "Install the dependencies, which are uploaded too: npm install%s",
                 client_text(scripts, "build")[0] != '\0' ? " && npm run build" : "");
    }
    json_decref(package);
    return p->kind != NULL;
}

static bool contains_text(struct bytes text, const char *word)
{
    return text.len > 0 && memmem(text.data, text.len, word, strlen(word)) != NULL;
}

static bool detect_python(struct cli_detected_project *p, struct buf *scratch)
{
    static const char *const ENTRIES[] = {"manage.py", "main.py", "app.py", "server.py", NULL};
    static const char *const MARKERS[] = {"requirements.txt", "pyproject.toml", "Pipfile", NULL};
    const char *entry = first_project_file(p, ENTRIES);
    if (entry == NULL && first_project_file(p, MARKERS) == NULL) {
        return false;
    }
    entry = entry != NULL ? entry : "main.py";
    const struct bytes source = read_project_file(p, entry, scratch);
    const int module_len = (int)strcspn(entry, ".");
    if (strcmp(entry, "manage.py") == 0) {
        SET_TEXT(p->run, "python3 manage.py runserver --noreload $HOST:$PORT");
    } else if (contains_text(source, "FastAPI(")) {
        SET_TEXT(p->run, "python3 -m uvicorn %.*s:app --host $HOST --port $PORT", module_len,
                 entry);
    } else if (contains_text(source, "Flask(")) {
        SET_TEXT(p->run, "python3 -m flask --app %s run --host $HOST --port $PORT", entry);
    } else {
        SET_TEXT(p->run, "python3 %s", entry);
    }
    p->kind = "a Python project";
    p->ignore = "[__pycache__, .venv, venv]";
    SET_TEXT(p->prepare, "Install the project's Python dependencies on the nodes");
    return true;
}

static bool detect_java(struct cli_detected_project *p)
{
    if (project_has_file(p, "pom.xml")) {
        p->kind = "a Maven project";
        SET_TEXT(p->run, JAVA_RUN "target/*.jar");
        SET_TEXT(p->prepare, "Build an executable JAR: %s package",
                 project_has_file(p, "mvnw") ? "./mvnw" : "mvn");
    } else if (project_has_file(p, "build.gradle") || project_has_file(p, "build.gradle.kts")) {
        p->kind = "a Gradle project";
        p->ignore = "[.gradle, '*-plain.jar']";
        SET_TEXT(p->run, JAVA_RUN "build/libs/*.jar");
        SET_TEXT(p->prepare, "Build an executable JAR: %s build",
                 project_has_file(p, "gradlew") ? "./gradlew" : "gradle");
    }
    return p->kind != NULL;
}

static bool detect_go(struct cli_detected_project *p)
{
    if (!project_has_file(p, "go.mod")) {
        return false;
    }
    p->kind = "a Go project";
    SET_TEXT(p->run, "bin/%s", p->name);
    SET_TEXT(p->prepare, "Build the binary: go build -o bin/%s .", p->name);
    return true;
}

/* Returns the name of the first [[bin]] target in a Cargo.toml, or else the package's name. The
 * result is empty if there is neither. */
static struct bytes find_cargo_binary_name(struct bytes toml)
{
    struct bytes section = {NULL, 0};
    struct bytes name = {NULL, 0};
    while (toml.len > 0) {
        const struct bytes line = take_project_line(&toml);
        struct bytes key;
        struct bytes value;
        if (bytes_has_prefix(line, BYTES_LITERAL("["))) {
            section = line;
        } else if (split_project_line(line, '=', &key, &value) && bytes_eq_str(key, "name") &&
                   value.len > 0) {
            struct bytes quoted = bytes_from(value, 1);
            quoted.len = bytes_find(quoted, value.data[0]);
            if (bytes_has_prefix(section, BYTES_LITERAL("[[bin]]"))) {
                return quoted;
            }
            name = bytes_has_prefix(section, BYTES_LITERAL("[package]")) ? quoted : name;
        }
    }
    return name;
}

static bool detect_cargo(struct cli_detected_project *p, struct buf *scratch)
{
    if (!project_has_file(p, "Cargo.toml")) {
        return false;
    }
    struct bytes binary = find_cargo_binary_name(read_project_file(p, "Cargo.toml", scratch));
    binary = is_shell_safe_word(binary) ? binary : bytes_of_str(p->name);
    p->kind = "a Rust project";
    p->ignore = "[target/debug, target/release/build, target/release/deps]";
    SET_TEXT(p->run, "target/release/%.*s", BYTES_PRINT(binary));
    SET_TEXT(p->prepare, "Build the binary: cargo build --release");
    return true;
}

static bool detect_static_site(struct cli_detected_project *p)
{
    if (!project_has_file(p, "index.html")) {
        return false;
    }
    p->kind = "a static site";
    p->ignore = "['.env*', flotilla.yaml]";
    p->is_static = true;
    return true;
}

/* Derives a valid service name from the name of the directory: "My_Shop" becomes "my-shop". */
static void derive_service_name(struct cli_detected_project *p)
{
    char path[PATH_MAX];
    size_t len = 0;
    const char *at = realpath(p->dir, path) != NULL ? basename(path) : "";
    for (; *at != '\0' && len < MANIFEST_NAME_MAX; at++) {
        const char c = (char)(*at >= 'A' && *at <= 'Z' ? *at | 0x20 : *at);
        if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9')) {
            p->name[len++] = c;
        } else if (len > 0 && p->name[len - 1] != '-') {
            p->name[len++] = '-';
        }
    }
    if (len == 0) {
        SET_TEXT(p->name, "app");
    } else if (p->name[len - 1] == '-') {
        p->name[len - 1] = '\0';
    }
}

void cli_project_detect(struct cli_detected_project *project)
{
    struct buf scratch;
    buf_init(&scratch, PROJECT_FILE_MAX);
    derive_service_name(project);
    project->dockerfile =
        first_project_file(project, (const char *const[]){"Containerfile", "Dockerfile", NULL});
    /* Compiled languages come first: such projects often use Node.js or Python for tooling. */
    const bool is_known = detect_procfile(project, &scratch) || detect_java(project) ||
                          detect_go(project) || detect_cargo(project, &scratch) ||
                          detect_nodejs_project(project, &scratch) ||
                          detect_python(project, &scratch) || detect_static_site(project);
    if (!is_known) {
        SET_TEXT(project->run, "./start.sh");
    }
    buf_done(&scratch);
}
