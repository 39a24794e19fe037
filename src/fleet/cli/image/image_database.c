/* Compares the major versions of two images of a database. Tags such as `latest` tell nothing, so
 * the version comes from a variable of the official images, which derived images inherit. */
#include "image/image.h"
#include "text/text.h"

#include <stdio.h>

struct database_server {
    const char *name;
    const char *variable;
    const char *commands; /* the image's CMD is one of these words */
    unsigned parts;       /* how many numbers of a version make the major version */
    bool is_cache;        /* without a named volume, its data is not worth a migration */
};

static const struct database_server SERVERS[] = {
    {"PostgreSQL", "PG_MAJOR=", " postgres ", 1, false},
    {"MariaDB", "MARIADB_VERSION=", " mariadbd mysqld ", 2, false},
    {"MySQL", "MYSQL_VERSION=", " mysqld ", 2, false},
    {"Redis", "REDIS_VERSION=", " redis-server ", 1, true},
    {"Valkey", "VALKEY_VERSION=", " valkey-server ", 1, true}};

enum {
    VERSION_TEXT_MAX = 64
};

/* Writes a text such as "MariaDB 10.11" for the value "1:10.11.6+maria~ubu2204". */
static void format_major_version(const struct database_server *server, struct bytes value,
                                 char dest[VERSION_TEXT_MAX])
{
    size_t len = 0;
    value = bytes_from(value, bytes_find(value, ':') < value.len ? bytes_find(value, ':') + 1 : 0);
    for (unsigned parts = 1; len < value.len; len++) {
        if (!text_is_digit(value.data[len]) &&
            (value.data[len] != '.' || parts++ == server->parts)) {
            break;
        }
    }
    (void)snprintf(dest, VERSION_TEXT_MAX, "%s %.*s", server->name, (int)min_u64(len, 16),
                   (const char *)value.data);
}

static const struct database_server *identify_server(const struct image_config *config,
                                                     char dest[VERSION_TEXT_MAX])
{
    char command[VERSION_TEXT_MAX];
    (void)snprintf(command, sizeof(command), " %.*s ",
                   BYTES_PRINT(config->cmd.count > 0 ? config->cmd.items[0] : BYTES_LITERAL("")));
    for (const struct database_server *at = SERVERS; at < SERVERS + COUNT_OF(SERVERS); at++) {
        for (size_t i = 0; i < config->env.count && strstr(at->commands, command) != NULL; i++) {
            if (bytes_has_prefix(config->env.items[i], bytes_of_str(at->variable))) {
                format_major_version(at, bytes_from(config->env.items[i], strlen(at->variable)),
                                     dest);
                return at;
            }
        }
    }
    return NULL;
}

bool image_is_database(const struct image *image)
{
    return identify_server(&image->config, (char[VERSION_TEXT_MAX]){0}) != NULL;
}

static int reject_version(const struct image *image, const char *running, const char *wanted,
                          const char *volume)
{
    const char *service = image->request.service;
    (void)client_fail(image->request.client, CLIENT_FAILED,
                      "nothing was deployed, because the image is %s, and the service has the data "
                      "of %s; to keep that version, name it in \"image\"",
                      wanted, running);
    if (volume == NULL) {
        return client_next(CLIENT_FAILED,
                           "to migrate, dump the data with flotilla exec %s, deploy with a new "
                           "named volume, and load the dump",
                           service);
    }
    return client_next(CLIENT_FAILED,
                       "to migrate with backup.dump, stop the applications and run: flotilla "
                       "backups now; flotilla stop %s; flotilla volume rm %s; flotilla deploy; "
                       "flotilla start %s; flotilla backups restore %s. If the new server converts "
                       "the files itself, deploy with --upgrade-database",
                       service, volume, service, volume);
}

/* Sets `*ret_server` to the database of the cluster's image with the configuration `digest`, or to
 * NULL for another program. Returns false if the image is not available. */
static bool identify_stored_server(const struct client *client, const char *digest,
                                   char dest[VERSION_TEXT_MAX],
                                   const struct database_server **ret_server)
{
    char target[sizeof("/v1/fleet/images/") + IMAGE_DIGEST_MAX];
    struct http_reply reply = {.status = 0};
    struct err_note note = {{0}};
    struct image_config config;
    struct arena arena;
    (void)snprintf(target, sizeof(target), "/v1/fleet/images/%s", digest);
    arena_init(&arena, 4096, IMAGE_CONFIG_ARENA_BYTES);
    const bool is_available =
        client_try(client, HTTP1_METHOD_GET, bytes_of_str(target), bytes_of(NULL, 0), &reply,
                   &note) == ERR_OK &&
        reply.status == 200 &&
        image_config_parse(buf_bytes(&reply.body), &arena, &config, &note) == ERR_OK;
    *ret_server = is_available ? identify_server(&config, dest) : NULL;
    arena_done(&arena);
    http_reply_done(&reply);
    return is_available;
}

int image_check_database_version(const struct image *image, const char *digest, const char *volume)
{
    char wanted[VERSION_TEXT_MAX];
    char running[VERSION_TEXT_MAX];
    const struct database_server *server = identify_server(&image->config, wanted);
    if (server == NULL || strcmp(digest, image->blobs.digests[0]) == 0 ||
        (server->is_cache && volume == NULL)) {
        return CLIENT_OK;
    }
    if (!identify_stored_server(image->request.client, digest, running, &server)) {
        return client_fail(image->request.client, CLIENT_OK,
                           "warning: the running image is not available, so it is unknown whether "
                           "it is also %s",
                           wanted);
    }
    return server != NULL && strcmp(running, wanted) != 0
               ? reject_version(image, running, wanted, volume)
               : CLIENT_OK;
}

int image_check_database_rollback(const struct client *client, const char *running_digest,
                                  const char *wanted_digest)
{
    char wanted[VERSION_TEXT_MAX];
    char running[VERSION_TEXT_MAX];
    const struct database_server *before = NULL;
    const struct database_server *after = NULL;
    (void)identify_stored_server(client, running_digest, running, &before);
    if (before != NULL) {
        (void)identify_stored_server(client, wanted_digest, wanted, &after);
    }
    if (after == NULL || strcmp(running, wanted) == 0) {
        return CLIENT_OK;
    }
    (void)client_fail(client, CLIENT_FAILED,
                      "nothing was rolled back, because the earlier release is %s, and the service "
                      "has the data of %s",
                      wanted, running);
    return client_next(CLIENT_FAILED,
                       "to go back, name the earlier version in \"image\" and run flotilla deploy, "
                       "which explains the ways to migrate");
}
