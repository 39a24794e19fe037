/* Lists the handlers of Nacos's service discovery. */
#include "nacos/nacos_priv.h"

const struct nacos_handlers NACOS_NAMING_HANDLERS = {NULL, 0};

struct nacos_naming {
    struct nacos *nacos;
};

struct nacos_naming *nacos_naming_open(struct nacos *nacos)
{
    struct nacos_naming *naming = mem_alloc(sizeof(*naming));
    naming->nacos = nacos;
    return naming;
}

void nacos_naming_connection_closed(struct nacos_connection *connection,
                                    enum nacos_close_cause cause)
{
    (void)cause;
    connection->naming = NULL;
}

void nacos_naming_close(struct nacos_naming *naming, void (*on_closed)(struct nacos *nacos))
{
    struct nacos *nacos = naming->nacos;
    mem_free(naming);
    on_closed(nacos);
}
