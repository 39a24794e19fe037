/* Gives the databases of a Compose project the backup commands of `flotilla add`, from the same
 * templates. The commands read the user and the password from the image's own variables. */
#include "compose/compose_priv.h"
#include "doc/doc.h"
#include "project_template/project_template.h"

#define POSTGRES_HOME "/var/lib/postgresql"

enum {
    TEMPLATE_BYTES_MAX = 1024 * 1024
};

struct database_image {
    const char *names; /* the last parts of image names, with a space before and after each */
    const char *template;
    const char *data; /* the default directory of its data */
    const char *program;
};

static const struct database_image IMAGES[] = {
    {" postgres postgis timescaledb pgvector ", "backup_postgres.yaml", POSTGRES_HOME "/data",
     NULL},
    {" mysql mariadb ", "backup_mysql.yaml", "/var/lib/mysql", NULL},
    {" redis ", "backup_redis.yaml", "/data", "redis"},
    {" valkey ", "backup_redis.yaml", "/data", "valkey"}};

static const struct database_image *recognize_image(struct compose_service *service)
{
    const char *image = json_string_value(json_object_get(service->out, "image"));
    if (image == NULL) {
        return NULL;
    }
    const char *last = strrchr(image, '/') != NULL ? strrchr(image, '/') + 1 : image;
    const char *word = compose_sprintf(service->project, " %.*s ", (int)strcspn(last, ":@"), last);
    for (size_t i = 0; i < COUNT_OF(IMAGES); i++) {
        if (strstr(IMAGES[i].names, word) != NULL) {
            return &IMAGES[i];
        }
    }
    return NULL;
}

/* Moves the volume that has the directory `data` to the front, because a dump belongs to the first
 * volume. Returns the directory's path in that volume, or NULL if no volume has it. */
static const char *put_data_volume_first(struct compose_service *service, const char *data)
{
    json_t *volumes = json_object_get(service->out, "volumes");
    const char *covered = NULL;
    size_t best = 0;
    size_t best_len = 0;
    for (size_t i = 0; i < json_array_size(volumes); i++) {
        const char *entry = json_string_value(json_array_get(volumes, i));
        const char *path = entry != NULL ? strchr(entry, ':') : NULL;
        const size_t len = path != NULL ? strcspn(++path, ":") : 0;
        if (len > best_len && strncmp(data, path, len) == 0 && strchr("/", data[len]) != NULL) {
            const char *subpath = entry + strcspn(entry, "/:");
            /* Since version 18, the image has its data in another directory below that home. */
            const bool is_home = len == strlen(POSTGRES_HOME) && data == IMAGES[0].data;
            covered = compose_sprintf(service->project, "%.*s%s", (int)(path - 1 - subpath),
                                      subpath, is_home ? "" : data + len);
            best = i;
            best_len = len;
        }
    }
    if (covered == NULL) {
        return NULL;
    }
    (void)json_array_insert(volumes, 0, json_array_get(volumes, best));
    (void)json_array_remove(volumes, best + 1);
    return strlen(covered) > 1 ? covered + 1 : ".";
}

/* Returns the word after `option` in the command, or NULL. Sets `*ret_is_shell` if the word is part
 * of a command line for a shell. */
static const char *find_option(struct compose_service *service, const char *option,
                               bool *ret_is_shell)
{
    const json_t *args = compose_get_key(service->out, "container.args");
    for (size_t i = 0; i < json_array_size(args); i++) {
        const char *arg = json_string_value(json_array_get(args, i));
        const char *at = arg != NULL ? strstr(arg, option) : NULL;
        const char *word = at != NULL ? at + strlen(option) : "-";
        *ret_is_shell = word[0] == ' ';
        if (word[0] == '\0') {
            return json_string_value(json_array_get(args, i + 1));
        }
        if (word[0] == ' ') {
            word += strspn(word, " ");
            const char *end = strchr("\"'", word[0]) != NULL && word[0] != '\0'
                                  ? strchr(word + 1, word[0])
                                  : NULL;
            const size_t len = end != NULL ? (size_t)(end + 1 - word) : strcspn(word, " \n;");
            return compose_sprintf(service->project, "%.*s", (int)len, word);
        }
    }
    return NULL;
}

/* Redis has no variables: its password and port are in the command, or in a file that this names.
 * Returns false for a replica or a cluster, which cannot load a dump. */
static bool describe_redis(struct compose_service *service, json_t *values)
{
    struct compose_project *project = service->project;
    const char *script = "";
    bool is_shell = false;
    const char *port = find_option(service, "--port", &is_shell);
    const char *password = find_option(service, "--requirepass", &is_shell);
    if (password != NULL && is_shell) {
        script = compose_sprintf(project, "REDISCLI_AUTH=%s", password);
    } else if (password != NULL && password[0] != '\0') {
        compose_set_output(service, "env.REDISCLI_AUTH", password);
    }
    JSON_IN_FOREACH (arg, compose_get_key(service->out, "container.args")) {
        const char *text = json_is_string(arg) ? json_string_value(arg) : "";
        if (strstr(text, "--replicaof") != NULL || strstr(text, "--slaveof") != NULL ||
            strstr(text, "--cluster-enabled") != NULL || strstr(text, "sentinel") != NULL) {
            return false;
        }
        if (password == NULL && text[0] == '/' && strstr(text, ".conf") != NULL) {
            script = compose_sprintf(
                project, "REDISCLI_AUTH=$(sed -En 's/^requirepass +\"?([^\"]*)\"?$/\\1/p' %s)",
                compose_shell_quote(project, text));
        }
    }
    if (script[0] != '\0') {
        (void)json_object_set_new(
            values, "login",
            json_sprintf("export %s; [ \"$REDISCLI_AUTH\" ] || unset REDISCLI_AUTH", script));
    }
    (void)json_object_set_new(values, "options",
                              port != NULL ? json_sprintf(" -p %s", port) : json_string(""));
    return true;
}

static bool set_backup_commands(struct compose_service *service, const char *template,
                                const json_t *values)
{
    const struct doc *root = NULL;
    struct arena arena;
    struct buf text;
    buf_init(&text, TEMPLATE_BYTES_MAX);
    arena_init(&arena, MANIFEST_CHUNK_BYTES, TEMPLATE_BYTES_MAX);
    const bool is_valid =
        project_template_expand(template, values, &text) == ERR_OK &&
        doc_parse(buf_bytes(&text), &arena, &root, &(struct err_note){{0}}) == ERR_OK;
    for (const struct doc *at = is_valid ? root->first->first : NULL; at != NULL; at = at->next) {
        if (at->kind == DOC_TEXT) {
            compose_set_output(
                service,
                compose_sprintf(service->project, "backup.%.*s", BYTES_PRINT(at->name->text)),
                compose_sprintf(service->project, "%.*s", BYTES_PRINT(at->text)));
        }
    }
    arena_done(&arena);
    buf_done(&text);
    return is_valid;
}

void compose_add_database_backup(struct compose_service *service)
{
    const struct database_image *image = recognize_image(service);
    if (image == NULL || service->is_job || json_object_get(service->out, "backup") != NULL) {
        return;
    }
    const char *own = json_string_value(compose_get_key(service->out, "env.PGDATA"));
    const char *covered =
        put_data_volume_first(service, own != NULL && image == IMAGES ? own : image->data);
    json_t *values = json_pack("{s:s, s:s*}", "imported", "", "program", image->program);
    if (covered != NULL && (image->program == NULL || describe_redis(service, values)) &&
        set_backup_commands(service, image->template, values)) {
        compose_append_output_if_new(service, "backup.covers", covered);
    }
    json_decref(values);
}
