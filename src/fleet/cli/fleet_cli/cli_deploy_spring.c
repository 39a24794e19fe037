/* Warns if a Spring Boot application configures something that a variable from Flotilla overrides
 * (supervisor_telemetry.h). The search is a best effort: it reads the usual folders of a project
 * and the jars in them, and ignores files that it cannot read.
 *
 * Source: the .ZIP File Format Specification 6.3, sections 4.3.7, 4.3.12 and 4.3.16. */
#include "decompress/decompress.h"
#include "fleet_cli/cli_deploy.h"
#include "service_file/span_destination.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    CONFIG_BYTES_MAX = 1024 * 1024,
    PROPERTY_MAX = 256,
    YAML_DEPTH_MAX = 8,
    ZIP_END_BYTES = 22,
    ZIP_ENTRY_BYTES = 46,
    ZIP_LOCAL_BYTES = 30,
    ZIP_DEFLATED = 8
};

struct overridden_property {
    const char *name; /* in lower case, without hyphens */
    const char *variable;
};

static const struct overridden_property OVERRIDDEN[] = {
    {"management.otlp.tracing.endpoint", "MANAGEMENT_OTLP_TRACING_ENDPOINT"},
    {"management.zipkin.tracing.endpoint", "MANAGEMENT_ZIPKIN_TRACING_ENDPOINT"},
    {"management.opentelemetry.tracing.export.otlp.endpoint", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"},
    {"management.tracing.export.zipkin.endpoint", "MANAGEMENT_TRACING_EXPORT_ZIPKIN_ENDPOINT"},
    {"spring.zipkin.baseurl", "SPRING_ZIPKIN_BASEURL"},
    {"spring.sleuth.propagation.type", "SPRING_SLEUTH_PROPAGATION_TYPE"}};

/* ---- configuration files --------------------------------------------------------------------- */

/* The keys that enclose a line of a YAML file. A properties file has only one level. */
struct property_path {
    char name[PROPERTY_MAX];
    size_t indents[YAML_DEPTH_MAX];
    size_t ends[YAML_DEPTH_MAX];
    size_t depth;
};

static void enter_key(struct property_path *path, size_t indent, struct bytes key)
{
    while (path->depth > 0 &&
           (path->indents[path->depth - 1] >= indent || path->depth == YAML_DEPTH_MAX)) {
        path->depth--;
    }
    size_t len = path->depth > 0 ? path->ends[path->depth - 1] : 0;
    if (len > 0 && len < PROPERTY_MAX - 1) {
        path->name[len++] = '.';
    }
    for (size_t i = 0; i < key.len && len < PROPERTY_MAX - 1; i++) {
        const uint8_t c = key.data[i];
        if (c != '-' && c != '_') {
            path->name[len++] = (char)(c >= 'A' && c <= 'Z' ? c | 0x20 : c);
        }
    }
    path->name[len] = '\0';
    path->indents[path->depth] = indent;
    path->ends[path->depth++] = len;
}

static bool has_text(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* Returns the first overridden property that the file sets, or NULL. An endpoint on the local
 * machine does not count, because there the node has taken the collector's place. */
static const struct overridden_property *find_in_config(struct bytes text)
{
    struct property_path path = {.depth = 0};
    while (text.len > 0) {
        const struct bytes line = bytes_of(text.data, bytes_find(text, '\n'));
        text = bytes_from(text, line.len + (line.len < text.len ? 1 : 0));
        const size_t end = min_u64(bytes_find(line, ':'), bytes_find(line, '='));
        const struct bytes key = text_trim(bytes_of(line.data, end));
        if (end == line.len || key.len == 0 || key.data[0] == '#') {
            continue;
        }
        enter_key(&path, (size_t)(key.data - line.data), key);
        const bool is_local = has_text(line, "//localhost:") || has_text(line, "//127.0.0.1:");
        for (size_t i = 0; i < COUNT_OF(OVERRIDDEN) && !is_local; i++) {
            if (strcmp(path.name, OVERRIDDEN[i].name) == 0) {
                return &OVERRIDDEN[i];
            }
        }
    }
    return NULL;
}

static bool is_config_name(const char *name)
{
    return fnmatch("application*.properties", name, 0) == 0 ||
           fnmatch("application*.y*ml", name, 0) == 0;
}

/* ---- jars ------------------------------------------------------------------------------------ */

static const struct overridden_property *find_in_zip_entry(struct bytes zip, const uint8_t *entry)
{
    const size_t local = get_u32(entry + 42);
    if (local + ZIP_LOCAL_BYTES > zip.len) {
        return NULL;
    }
    const size_t start =
        local + ZIP_LOCAL_BYTES + get_u16(zip.data + local + 26) + get_u16(zip.data + local + 28);
    const size_t size = get_u32(entry + 20);
    if (start + size > zip.len) {
        return NULL;
    }
    const struct bytes stored = bytes_of(zip.data + start, size);
    if (get_u16(entry + 10) != ZIP_DEFLATED) {
        return find_in_config(stored);
    }
    struct buf text;
    buf_init(&text, CONFIG_BYTES_MAX);
    const struct overridden_property *found =
        decompress(COMPRESSION_DEFLATE, stored, CONFIG_BYTES_MAX, &text) == ERR_OK
            ? find_in_config(buf_bytes(&text))
            : NULL;
    buf_done(&text);
    return found;
}

/* Build tools write no archive comment, so the end record is at the very end. */
static const struct overridden_property *find_in_zip(struct bytes zip)
{
    const uint8_t *end = zip.data + zip.len - ZIP_END_BYTES;
    const size_t size = get_u32(end + 12);
    const size_t offset = get_u32(end + 16);
    if (memcmp(end, "PK\5\6", 4) != 0 || offset + size > zip.len - ZIP_END_BYTES) {
        return NULL;
    }
    /* An executable jar begins with a script, which the offsets may not count. */
    zip = bytes_from(zip, zip.len - ZIP_END_BYTES - size - offset);
    struct reader from = reader_of(bytes_of(zip.data + offset, size));
    const struct overridden_property *found = NULL;
    while (found == NULL && reader_left(&from) >= ZIP_ENTRY_BYTES) {
        char name[PROPERTY_MAX];
        const uint8_t *entry = read_raw(&from, ZIP_ENTRY_BYTES).data;
        const struct bytes path = read_raw(&from, get_u16(entry + 28));
        (void)read_raw(&from, (size_t)get_u16(entry + 30) + get_u16(entry + 32));
        if (!reader_ok(&from)) {
            break;
        }
        (void)snprintf(name, sizeof(name), "%.*s", BYTES_PRINT(path));
        const char *slash = strrchr(name, '/');
        found =
            is_config_name(slash != NULL ? slash + 1 : name) ? find_in_zip_entry(zip, entry) : NULL;
    }
    return found;
}

/* ---- the project ----------------------------------------------------------------------------- */

static const struct overridden_property *find_in_file(int folder, const char *name)
{
    const bool is_zip = fnmatch("*.[jw]ar", name, 0) == 0;
    const int fd = is_zip || is_config_name(name)
                       ? openat(folder, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
                       : -1;
    if (fd < 0) {
        return NULL;
    }
    struct stat file = {0};
    const size_t size = fstat(fd, &file) == 0 && S_ISREG(file.st_mode) ? (size_t)file.st_size : 0;
    void *data =
        size >= ZIP_END_BYTES ? mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    (void)close(fd);
    if (data == MAP_FAILED) {
        return NULL;
    }
    const struct overridden_property *found =
        is_zip ? find_in_zip(bytes_of(data, size)) : find_in_config(bytes_of(data, size));
    (void)munmap(data, size);
    return found;
}

/* Returns true if it has printed a warning. */
static bool warn_of_folder(const struct deploy_service_definition *s, const char *path)
{
    DIR *folder = opendir(path);
    if (folder == NULL) {
        return false;
    }
    const struct overridden_property *found = NULL;
    for (struct dirent *file = NULL; found == NULL && (file = readdir(folder)) != NULL;) {
        found = find_in_file(dirfd(folder), file->d_name);
        if (found != NULL && json_object_get(json_object_get(s->json, "env"), found->variable)) {
            found = NULL;
        }
        if (found != NULL) {
            text_hide_controls((uint8_t *)file->d_name, strlen(file->d_name));
            (void)client_fail(&s->work.client, CLIENT_OK,
                              "warning: %s sets %s, which Flotilla overrides to collect the spans; "
                              "to keep your value, set %s in \"env\"",
                              file->d_name, found->name, found->variable);
        }
    }
    (void)closedir(folder);
    return found != NULL;
}

void cli_deploy_warn_of_spring_overrides(const struct deploy_command *d,
                                         const struct deploy_service_definition *s)
{
    static const char *const FOLDERS[] = {".", "config", "target", "build/libs",
                                          "src/main/resources"};
    const struct manifest *m = &s->manifest;
    const struct bytes root = !m->build.given            ? m->dir
                              : m->build.context.len > 0 ? m->build.context
                                                         : BYTES_LITERAL(".");
    char path[PATH_MAX];
    if (root.len == 0 || !cli_deploy_resolve_path(d, root, path)) {
        return;
    }
    for (uint32_t i = 0; i < m->env.count; i++) {
        if (span_destination_is_set_by(m->env.at[i].name, m->env.at[i].text)) {
            return;
        }
    }
    const size_t len = strlen(path);
    for (size_t i = 0; i < COUNT_OF(FOLDERS); i++) {
        (void)snprintf(path + len, sizeof(path) - len, "/%s", FOLDERS[i]);
        if (warn_of_folder(s, path)) {
            return;
        }
    }
}
