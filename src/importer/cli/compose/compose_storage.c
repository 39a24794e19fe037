/* Translates the volumes, bind mounts, configs and secrets of a Compose service. */
#include "bytes/buf_local.h"
#include "compose/compose_priv.h"
#include "text/quote.h"

#include <fnmatch.h>

#define SECRETS_DIR "/run/secrets/"

/* Returns the length of the longest directory that contains both absolute paths; 0 for "/". */
static size_t common_directory_len(const char *a, const char *b)
{
    size_t len = 0;
    for (size_t i = 0; i == 0 || (a[i - 1] == b[i - 1] && a[i - 1] != '\0'); i++) {
        len = (a[i] == '/' || a[i] == '\0') && (b[i] == '/' || b[i] == '\0') ? i : len;
    }
    return len;
}

static bool is_inside_directory(const char *path, const char *dir)
{
    return common_directory_len(path, dir) == strlen(dir);
}

const char *compose_relative_path(struct compose_project *project, const char *from, const char *to)
{
    const size_t len = common_directory_len(from, to);
    const char *path = to + len + (to[len] == '/');
    for (const char *at = from + len; *at != '\0'; at++) {
        if (at[0] == '/' && at[1] != '\0') {
            path = path[0] == '\0' ? ".." : compose_sprintf(project, "../%s", path);
        }
    }
    return path[0] == '\0' ? "." : path;
}

const char *compose_add_file(struct compose_service *service, const char *name, const char *content)
{
    struct compose_project *project = service->project;
    json_t *files = project->result->files;
    const char *path =
        compose_sprintf(project, COMPOSE_FILES_DIR "/%s-%zu-%s", service->name,
                        json_object_size(files) + 1, compose_to_dns_label(project, name));
    (void)json_object_set_new(files, path, json_string(content));
    compose_add_report_message(service, COMPOSE_NOTE, "the inline content of %s is now the file %s",
                               name, path);
    return compose_sprintf(project, "%s/%s", project->dir, path);
}

const char *compose_shell_quote(struct compose_project *project, const char *text)
{
    BUF_LOCAL(word, SIZE_MAX);
    CHECK_OK(text_append_shell_word(bytes_of_str(text), &word));
    return compose_sprintf(project, "%.*s", BYTES_PRINT(buf_bytes(&word)));
}

/* Compose has made every path absolute, so "../conf" cannot be told from a path of the host. A path
 * counts as the project's if it is in the project's directory, or if both are in a directory that
 * is at least two levels deep and is neither /var/lib, the home directory nor above it. */
bool compose_is_project_path(struct compose_project *project, const char *path)
{
    const size_t len = common_directory_len(project->dir, path);
    const char *shared = compose_sprintf(project, "%.*s", (int)len, path);
    return path[0] == '/' && len > 0 && strstr(path, "/../") == NULL &&
           fnmatch("*/docker.sock", path, 0) != 0 &&
           (project->dir[len] == '\0' ||
            (strchr(shared + 1, '/') != NULL && strcmp(shared, "/var/lib") != 0 &&
             !is_inside_directory(project->home, shared)));
}

/* Returns the volume for `origin`, which is a Docker volume's name or a path. Different origins get
 * different volumes, even if their names convert to the same label. */
static const char *name_volume(struct compose_service *service, const char *origin)
{
    struct compose_project *project = service->project;
    const char *label = compose_to_dns_label(project, origin);
    const char *name = label;
    const json_t *owner;
    for (unsigned n = 2; (owner = json_object_get(project->volumes, name)) != NULL &&
                         !bytes_eq_str(json_in_text(owner), origin);
         n++) {
        name = compose_sprintf(project, "%.*s-%u", MANIFEST_NAME_MAX - 5, label, n);
    }
    if (name != label) {
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "volumes: %s is named %s, because %s comes first and has the name %s. If the project "
            "is already deployed, check that each service keeps its volume, or it gets other data",
            origin, name, json_string_value(json_object_get(project->volumes, label)), label);
    }
    (void)json_object_set_new(project->volumes, name, json_string(origin));
    return name;
}

static const char *add_volume(struct compose_service *service, const char *origin,
                              const char *target)
{
    struct compose_project *project = service->project;
    const char *name = name_volume(service, origin);
    compose_append_output_if_new(service, "volumes",
                                 compose_sprintf(project, "%s:%s", name, target));
    compose_add_report_message(
        service, COMPOSE_WARNING,
        "volumes start without Docker's data, are kept on one node and are not replicated; "
        "see flotilla volume restore and flotilla volume backup");
    return name;
}

/* Adds a file or directory to `mounts`, which maps paths in the container to absolute sources. */
static void add_mount(struct compose_service *service, json_t *mounts, const char *source,
                      const char *target)
{
    if (compose_is_project_path(service->project, source)) {
        (void)json_object_set_new(mounts, target, json_string(source));
        if (!is_inside_directory(source, service->project->dir)) {
            compose_add_report_message(
                service, COMPOSE_WARNING,
                "volumes: %s is outside this directory, and is uploaded to the cluster", source);
        }
    } else if (strcmp(source, "/etc/localtime") == 0 || strcmp(source, "/etc/timezone") == 0) {
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "volumes: %s is not mounted; set TZ in \"env\"", source);
    } else {
        compose_add_report_message(
            service, COMPOSE_REJECTED, "volumes: %s: %s", source,
            fnmatch("*/docker.sock", source, 0) == 0
                ? "there is no Docker daemon on the nodes"
                : "containers cannot mount paths of the host; move the files into the project, or "
                  "use a named volume, which \"seed\" in flotilla.yaml can fill from that path");
    }
}

/* True if the service has a bind mount with an anonymous volume inside, and `path` is the target of
 * either. Developers mount their source code this way, and keep the image's node_modules. */
static bool is_source_code_bind_mount(struct compose_service *service, const char *path)
{
    const json_t *whole =
        json_object_get(json_object_get(service->project->whole, "services"), service->original);
    const json_t *all = json_object_get(whole, "build") ? json_object_get(whole, "volumes") : NULL;
    JSON_IN_FOREACH (bind, all) {
        const char *outer = json_string_value(json_object_get(bind, "target"));
        JSON_IN_FOREACH (volume, all) {
            const char *inner = json_string_value(json_object_get(volume, "target"));
            if (outer != NULL && inner != NULL && is_inside_directory(inner, outer) &&
                !compose_is_data_target(outer) &&
                bytes_eq_str(json_in_text(json_object_get(bind, "type")), "bind") &&
                bytes_eq_str(json_in_text(json_object_get(volume, "type")), "volume") &&
                json_object_get(volume, "source") == NULL &&
                (strcmp(path, outer) == 0 || strcmp(path, inner) == 0)) {
                return true;
            }
        }
    }
    return false;
}

/* Mounts `source` from the volume that takes the place of `directory`, which is or contains it. */
static void add_data_directory(struct compose_service *service, const char *directory,
                               const char *source, const char *target, bool is_read_only)
{
    struct compose_project *project = service->project;
    const char *shown = compose_relative_path(project, project->dir, directory);
    const char *name =
        name_volume(service, compose_sprintf(project, "%s/%s", project->name, shown));
    compose_append_output_if_new(service, "volumes",
                                 compose_sprintf(project, "%s%s:%s%s", name,
                                                 source + strlen(directory), target,
                                                 is_read_only ? ":ro" : ""));
    if (!compose_has_contents_or_owner(directory)) {
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "volumes: %s is missing or empty, and becomes the volume %s, "
                                   "which is kept on one node",
                                   shown, name);
        return;
    }
    (void)json_object_set_new(compose_get_or_create_output_key(service, "seed", JSON_OBJECT), name,
                              json_string(strcmp(shown, "external") == 0 ? "./external" : shown));
    compose_add_report_message(
        service, COMPOSE_WARNING,
        "volumes: %s becomes the volume %s, which is kept on one node. The first flotilla deploy "
        "copies its contents into the volume, so stop the containers that write to it. Later "
        "changes to the directory are not deployed; if the service only reads it, mount it with "
        ":ro",
        shown, name);
}

static void translate_bind(struct compose_service *service, json_t *entry, json_t *mounts,
                           const char *source, const char *target)
{
    struct compose_project *project = service->project;
    const bool is_read_only = compose_take_key(project, entry, "read_only", JSON_TRUE) != NULL;
    compose_take_key(project, entry, "bind.create_host_path", JSON_TRUE);
    if (!compose_is_project_path(project, source)) {
        add_mount(service, mounts, source, target);
        return;
    }
    const char *shown = compose_relative_path(project, project->dir, source);
    const char *directory = compose_find_data_directory(project, source);
    if (directory != NULL) {
        add_data_directory(service, directory, source, target, is_read_only);
    } else if (!is_read_only && compose_is_data_file(source)) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "volumes: %s is a single file of data, and only a directory can "
            "become a volume; move the file into a directory and mount that, "
            "or add :ro if the service only reads it",
            shown);
    } else {
        add_mount(service, mounts, source, target);
        if (!is_read_only) {
            compose_add_report_message(
                service, COMPOSE_WARNING,
                "volumes: %s looks like configuration or code, and is uploaded and mounted "
                "read-only; to copy a directory that the service writes to into a volume, list it "
                "in \"volumes\" and \"seed\" instead of \"mounts\"",
                shown);
        }
    }
}

static void translate_tmpfs(struct compose_service *service, json_t *entry, const char *target)
{
    struct compose_project *project = service->project;
    const char *size = compose_take_text(project, entry, "tmpfs.size");
    const json_t *mode = compose_take_key(project, entry, "tmpfs.mode", JSON_INTEGER);
    const char *text = size != NULL ? compose_sprintf(project, "%s:size=%s", target, size) : target;
    if (mode != NULL) {
        text = compose_sprintf(project, "%s%cmode=%llo", text, size != NULL ? ',' : ':',
                               (unsigned long long)json_integer_value(mode));
    }
    compose_append_output_if_new(service, "container.tmpfs", text);
}

/* The service would neither find the data of such a volume nor write to where users expect it. */
static void reject_volume_stored_elsewhere(struct compose_service *service, const char *source,
                                           const json_t *definition)
{
    const char *driver = json_string_value(json_object_get(definition, "driver"));
    const char *device = json_string_value(compose_get_key(definition, "driver_opts.device"));
    const char *place = driver != NULL && strcmp(driver, "local") != 0 ? driver : device;
    if (place != NULL && strcmp(place, "tmpfs") != 0) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "volumes: %s is stored in %s, but a volume is a directory of Flotilla on one node; "
            "remove "
            "\"driver\" and \"driver_opts\", and copy the data with \"seed\" in flotilla.yaml",
            source, place);
    }
}

static void translate_volume(struct compose_service *service, json_t *entry, json_t *mounts)
{
    struct compose_project *project = service->project;
    const char *type = compose_take_text(project, entry, "type");
    const char *source = compose_take_text(project, entry, "source");
    const char *target = compose_take_text(project, entry, "target");
    if (type == NULL || target == NULL) {
        compose_add_report_message(service, COMPOSE_REJECTED,
                                   "volumes: an entry has no \"type\" or \"target\"");
    } else if (is_source_code_bind_mount(service, target) ||
               (source == NULL && fnmatch("*/node_modules", target, 0) == 0)) {
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "volumes: %s looks like a mount for development and is not imported; the "
            "service uses the files of its image",
            target);
    } else if (strcmp(type, "bind") == 0 && source != NULL) {
        translate_bind(service, entry, mounts, source, target);
    } else if (strcmp(type, "tmpfs") == 0) {
        translate_tmpfs(service, entry, target);
    } else if (strcmp(type, "volume") != 0) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "volumes: %s has the unsupported type %s; copy its files into the image", target, type);
    } else if (source != NULL) {
        json_t *definition = json_object_get(json_object_get(project->in, "volumes"), source);
        const char *name = json_string_value(json_object_get(definition, "name"));
        (void)json_object_del(definition, "external"); /* see compose_mark_external_volumes */
        reject_volume_stored_elsewhere(service, source, definition);
        add_volume(service, name != NULL ? name : source, target);
    } else if (json_is_true(compose_get_key(entry, "volume.nocopy"))) {
        (void)json_object_del(json_object_get(entry, "volume"), "nocopy");
        compose_add_report_message(service, COMPOSE_REJECTED,
                                   "volumes: %s is an anonymous volume, which always starts with "
                                   "the image's files; give it a \"source\", or remove \"nocopy\"",
                                   target);
    } else {
        compose_append_output_if_new(service, "container.volumes", target);
    }
}

/* Returns a key of the top-level config or secret `name`, and marks the key as translated. */
static const char *take_config_or_secret_key(struct compose_project *project, const char *kind,
                                             const char *name, const char *key)
{
    (void)json_object_del(json_object_get(json_object_get(project->in, kind), name), key);
    return json_string_value(
        json_object_get(json_object_get(json_object_get(project->whole, kind), name), key));
}

static void translate_config_mount(struct compose_service *service, json_t *entry, json_t *mounts)
{
    struct compose_project *project = service->project;
    const char *name = compose_take_text(project, entry, "source");
    const char *target = compose_take_text(project, entry, "target");
    if (name == NULL) {
        return;
    }
    const char *file = take_config_or_secret_key(project, "configs", name, "file");
    const char *content = take_config_or_secret_key(project, "configs", name, "content");
    target = target != NULL ? target : name;
    if (file == NULL && content == NULL) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "configs: %s needs \"file\" or \"content\", which can be a variable such as ${NAME}",
            name);
        return;
    }
    target = target[0] == '/' ? target : compose_sprintf(project, "/%s", target);
    add_mount(service, mounts, file != NULL ? file : compose_add_file(service, name, content),
              target);
    compose_translate_permissions(service, entry, target,
                                  file != NULL ? "" : "uid=0,gid=0,mode=0444");
}

void compose_translate_storage(struct compose_service *service)
{
    struct compose_project *project = service->project;
    json_t *mounts = json_object();
    const char *target;
    json_t *entry;
    size_t index;
    json_array_foreach(json_object_get(service->in, "volumes"), index, entry)
    {
        translate_volume(service, entry, mounts);
    }
    json_array_foreach(json_object_get(service->in, "configs"), index, entry)
    {
        translate_config_mount(service, entry, mounts);
    }
    /* `dir` is the deepest directory that has all sources below it. */
    const char *dir = NULL;
    json_object_foreach(mounts, target, entry)
    {
        const char *source = json_string_value(entry);
        const char *parent =
            compose_sprintf(project, "%.*s", (int)(strrchr(source, '/') - source), source);
        parent = is_inside_directory(project->dir, source) ? source : parent;
        dir = dir == NULL
                  ? parent
                  : compose_sprintf(project, "%.*s", (int)common_directory_len(dir, parent), dir);
    }
    if (dir != NULL) {
        compose_set_output(service, "dir", compose_relative_path(project, project->dir, dir));
        json_object_foreach(mounts, target, entry)
        {
            const char *path = compose_relative_path(project, dir, json_string_value(entry));
            compose_append_output_if_new(service, "container.mounts",
                                         compose_sprintf(project, "%s:%s", path, target));
        }
        compose_set_output(service, "container.keep_permissions", "true");
    }
    json_decref(mounts);
}

/* Returns the secret's key in `files`, which is also its name in SECRETS_DIR and a variable's name.
 * If the target is any other path, the secret is mounted there as well. */
static const char *add_secret_target(struct compose_service *service, const json_t *files,
                                     const char *name, const char *target)
{
    struct compose_project *project = service->project;
    target = target[0] == '/' ? target : compose_sprintf(project, SECRETS_DIR "%s", target);
    const char *base = strrchr(target, '/') + 1;
    if (strcmp(target, compose_sprintf(project, SECRETS_DIR "%s", base)) == 0 && base[0] > '9') {
        return base;
    }
    const char *key = compose_sprintf(project, "secret-%zu-%s", json_object_size(files) + 1,
                                      compose_to_dns_label(project, name));
    compose_append_output_if_new(service, "container.secrets",
                                 compose_sprintf(project, "%s:%s", key, target));
    return key;
}

static void translate_secret(struct compose_service *service, json_t *entry, const char *name,
                             const char *target)
{
    struct compose_project *project = service->project;
    const char *path = compose_sprintf(project, "%s/%s", project->name, name);
    const char *command =
        compose_sprintf(project, "flotilla secret set %s", compose_shell_quote(project, path));
    const char *file = take_config_or_secret_key(project, "secrets", name, "file");
    const char *variable = take_config_or_secret_key(project, "secrets", name, "environment");
    take_config_or_secret_key(project, "secrets", name, "external");
    const char *defaults = compose_private_file_permissions(project, file);
    if (file != NULL) {
        file = file[0] == '/' ? compose_relative_path(project, project->dir, file) : file;
        compose_add_report_message(service, COMPOSE_COMMAND, "%s --from-file %s", command,
                                   compose_shell_quote(project, file));
    } else if (variable != NULL) {
        compose_add_report_message(service, COMPOSE_COMMAND, "printenv %s | %s",
                                   compose_shell_quote(project, variable), command);
    } else {
        compose_add_report_message(service, COMPOSE_COMMAND, "%s", command);
    }
    json_t *files = compose_get_or_create_output_key(service, "files", JSON_OBJECT);
    const char *key = add_secret_target(service, files, name, target);
    (void)json_object_set_new(files, key, json_sprintf("secret:%s", path));
    compose_translate_permissions(service, entry, compose_sprintf(project, SECRETS_DIR "%s", key),
                                  defaults);
}

void compose_translate_secrets(struct compose_service *service)
{
    json_t *entry;
    size_t index;
    json_array_foreach(json_object_get(service->in, "secrets"), index, entry)
    {
        const char *name = compose_take_text(service->project, entry, "source");
        const char *target = compose_take_text(service->project, entry, "target");
        if (name != NULL) {
            translate_secret(service, entry, name, target != NULL ? target : name);
        }
    }
}
