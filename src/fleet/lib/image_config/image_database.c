/* Finds the database server and its version in an image. See image_database.h. */
#include "image_config/image_database.h"

#include "text/text.h"

static const struct database_server {
    const char *name;
    const char *variable;
    const char *command; /* the first word of the image's CMD */
    unsigned parts;      /* how many numbers of a version make the major version */
} SERVERS[] = {{"PostgreSQL", "PG_MAJOR=", "postgres", 1},
               {"MariaDB", "MARIADB_VERSION=", "mariadbd", 2},
               {"MariaDB", "MARIADB_VERSION=", "mysqld", 2},
               {"MySQL", "MYSQL_VERSION=", "mysqld", 2},
               {"Redis", "REDIS_VERSION=", "redis-server", 1},
               {"Valkey", "VALKEY_VERSION=", "valkey-server", 1}};

/* Returns "10.11" for the value "1:10.11.6+maria~ubu2204". */
static struct bytes major_version_of(const struct database_server *server, struct bytes value)
{
    size_t len = 0;
    value = bytes_from(value, bytes_find(value, ':') < value.len ? bytes_find(value, ':') + 1 : 0);
    for (unsigned parts = 1; len < value.len; len++) {
        if (!text_is_digit(value.data[len]) &&
            (value.data[len] != '.' || parts++ == server->parts)) {
            break;
        }
    }
    return bytes_of(value.data, len);
}

struct image_database image_identify_database(const struct image_config *config)
{
    const struct bytes command = config->cmd.count > 0 ? config->cmd.items[0] : BYTES_LITERAL("");
    for (const struct database_server *at = SERVERS; at < SERVERS + COUNT_OF(SERVERS); at++) {
        const struct bytes variable = bytes_of_str(at->variable);
        for (size_t i = 0; i < config->env.count && bytes_eq_str(command, at->command); i++) {
            if (bytes_has_prefix(config->env.items[i], variable)) {
                return (struct image_database){
                    at->name, major_version_of(at, bytes_from(config->env.items[i], variable.len))};
            }
        }
    }
    return (struct image_database){0};
}
