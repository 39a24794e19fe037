/* Lists the components of the kv subsystem. */
#include "kv_server/kv_server.h"

#include "kv_api/kv_api.h"
#include "sessions/sessions.h"

COMPONENT_START_STOP(kv_server, sessions, &self->sessions)

static void mount_api(const struct frontend_instance *at)
{
    kv_api_mount(at->web);
}

static const struct server_component COMPONENTS[] = {
    {120, "sessions", COMPONENT_BASE, start_sessions, .stop = stop_sessions},
};

static const struct frontend_spec FRONTENDS[] = {
    {115, .open = mount_api},
};

const struct subsystem KV_SUBSYSTEM = {SUBSYSTEM_TABLE(COMPONENTS), SUBSYSTEM_TABLE(FRONTENDS)};
