/* Defines the flags, listeners and components of the Nacos frontend. */
#include "nacos_server/nacos_server.h"

#include "text/text.h"

#define NACOS_AUTO  "127.0.0.1:8848"
#define AT(field)   offsetof(struct nacos_settings, field)
#define PLAN(field) offsetof(struct nacos_cfg, field)

/* Clients derive the gRPC port from the HTTP port, so neither can be chosen freely. */
static enum err derive_grpc_address(struct planner *p, const char *flag,
                                    const struct net_addr *http, struct net_addr *ret_grpc)
{
    if (http->len == 0) {
        return ERR_OK;
    }
    const uint16_t port = net_addr_port(http);
    if (port == 0 || port > UINT16_MAX - NACOS_GRPC_PORT_OFFSET) {
        return PLANNER_REJECT(p, "--%s: the port must be from 1 to %d, because gRPC uses port + %d",
                              flag, UINT16_MAX - NACOS_GRPC_PORT_OFFSET, NACOS_GRPC_PORT_OFFSET);
    }
    *ret_grpc = net_addr_with_port(http, (uint16_t)(port + NACOS_GRPC_PORT_OFFSET));
    return ERR_OK;
}

static enum err resolve_nacos_settings(const void *settings, void *dest, struct planner *p)
{
    const struct nacos_settings *given = settings;
    struct nacos_cfg *plan = dest;
    if (given->addr != NULL && !text_is_off(bytes_of_str(given->addr))) {
        plan->is_auto = strcmp(given->addr, "auto") == 0;
        TRY(planner_parse_listen_address(p, "nacos", plan->is_auto ? NACOS_AUTO : given->addr,
                                         PLANNER_TOKENS, &plan->addr));
    }
    TRY(planner_parse_tls_api_listener(p, "nacos-tls", given->tls, &plan->secure));
    TRY(derive_grpc_address(p, "nacos", &plan->addr, &plan->grpc));
    return derive_grpc_address(p, "nacos-tls", &plan->secure, &plan->secure_grpc);
}

/* With one port each, Flotilla and another program would both get a part of a client's requests. */
static void yield_both_ports_or_none(void *dest, struct node_cfg *node)
{
    struct nacos_cfg *plan = dest;
    if (plan->addr.len == 0 || plan->grpc.len == 0) {
        plan->addr.len = plan->grpc.len = 0;
        node->nacos_addr[0] = '\0';
    }
}

COMPONENT_STOP(nacos_subsystem_state, nacos)
COMPONENT_RELEASE(nacos_subsystem_state, nacos)

static enum err start_nacos(void *state, struct err_note *note)
{
    struct nacos_subsystem_state *self = state;
    TRY(nacos_start(self->cluster->node, self->plan, self->cluster->certificates.serving,
                    &self->nacos, note));
    listeners_log("nacos", &self->plan->addr);
    listeners_log("nacos-grpc", &self->plan->grpc);
    listeners_log("nacos-tls", &self->plan->secure);
    listeners_log("nacos-tls-grpc", &self->plan->secure_grpc);
    return ERR_OK;
}

/* clang-format off */
static const struct flag FLAGS[] = {
    {"nacos", FLAG_TEXT, "HOST:PORT", "Nacos listener address, with gRPC at PORT + 1000; auto for 127.0.0.1:8848 if both ports are free (default off)", AT(addr)},
    {"nacos-tls", FLAG_TEXT, "HOST:PORT", "Nacos TLS listener address, with gRPC at PORT + 1000 (default: none)", AT(tls)},
};

static const struct settings_section SECTIONS[] = {
    {520, resolve_nacos_settings, FLAG_TABLE(FLAGS)},
};

/* Each flag has two rows: its HTTP port and its gRPC port. */
static const struct listener_spec LISTENERS[] = {
    {210, "nacos", PLAN(addr), LISTENER_API | LISTENER_YIELDS, PLAN(is_auto),
     .published = offsetof(struct node_cfg, nacos_addr), .probed = yield_both_ports_or_none},
    {211, "nacos", PLAN(grpc), LISTENER_API | LISTENER_YIELDS, PLAN(is_auto), .probed = yield_both_ports_or_none},
    {112, "nacos-tls", PLAN(secure), .traits = LISTENER_API | LISTENER_TLS},
    {113, "nacos-tls", PLAN(secure_grpc), .traits = LISTENER_API | LISTENER_TLS},
};

static const struct server_component COMPONENTS[] = {
    {365, "nacos", COMPONENT_FRONTEND, start_nacos, stop_nacos, .release = release_nacos},
};
/* clang-format on */

const struct subsystem NACOS_SUBSYSTEM = {NULL, SUBSYSTEM_TABLE(SECTIONS),
                                          SUBSYSTEM_TABLE(LISTENERS), SUBSYSTEM_TABLE(COMPONENTS)};
