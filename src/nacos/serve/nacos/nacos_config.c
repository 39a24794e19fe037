/* Lists the handlers of Nacos's configuration service. */
#include "nacos/nacos_priv.h"

const struct nacos_handlers NACOS_CONFIG_HANDLERS = {NULL, 0};

struct nacos_config {
    struct nacos *nacos;
};

struct nacos_config *nacos_config_open(struct nacos *nacos)
{
    struct nacos_config *config = mem_alloc(sizeof(*config));
    config->nacos = nacos;
    return config;
}

void nacos_config_connection_closed(struct nacos_connection *connection)
{
    connection->config = NULL;
}

void nacos_config_close(struct nacos_config *config)
{
    mem_free(config);
}
