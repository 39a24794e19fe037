/* Defines the flags, listeners and components of the ZooKeeper frontend. */
#include "zookeeper_server/zookeeper_server.h"

#include "log/log.h"
#include "session/session.h"
#include "sessions/sessions.h"
#include "text/text.h"
#include "zookeeper/zookeeper_tree.h"

#define ZOOKEEPER_DEFAULT "127.0.0.1:2181"
#define AT(field)         offsetof(struct zookeeper_settings, field)
#define PLAN(field)       offsetof(struct zookeeper_resolved_config, field)

enum {
    TICK_MIN_MS = 10,
    TICK_MAX_MS = 600000
};

/* ---- settings -------------------------------------------------------------------------------- */

static void set_defaults(void *settings)
{
    *(struct zookeeper_settings *)settings =
        (struct zookeeper_settings){.clients = 60, .tick = 2000};
}

static enum err plan_zookeeper_settings(const void *settings, void *dest, struct planner *p)
{
    const struct zookeeper_settings *given = settings;
    struct zookeeper_resolved_config *plan = dest;
    const char *text = given->addr != NULL ? given->addr : ZOOKEEPER_DEFAULT;
    if (text_is_off(bytes_of_str(text))) {
        return given->tls != NULL ? PLANNER_REJECT(p, "--zookeeper-tls requires --zookeeper")
                                  : ERR_OK;
    }
    if (given->tick < TICK_MIN_MS || given->tick > TICK_MAX_MS) {
        return PLANNER_REJECT(p, "--zookeeper-tick: must be from %d to %d milliseconds",
                              TICK_MIN_MS, TICK_MAX_MS);
    }
    if (given->clients > UINT32_MAX) {
        return PLANNER_REJECT(p, "--zookeeper-clients: must be at most %u", UINT32_MAX);
    }
    /* Setting any of the frontend's addresses makes its main listener mandatory. */
    plan->unnamed = given->addr == NULL && given->tls == NULL && given->commands == NULL &&
                    given->advertise == NULL;
    plan->limits = ZOOKEEPER_LIMITS_DEFAULT;
    plan->limits.tick_ms = (uint32_t)given->tick;
    plan->limits.clients_per_address = (uint32_t)given->clients;
    plan->cfg = (struct zookeeper_cfg){
        .super_digest = given->super, .users_file = given->users, .words = given->words};
    TRY(planner_parse_listen_address(p, "zookeeper", text, PLANNER_UNGUARDED, &plan->cfg.addr));
    if (given->advertise != NULL) {
        TRY(planner_check_advertised_address(p, "zookeeper-advertise", given->advertise,
                                             p->cluster->node.zookeeper_advertised));
    }
    return given->commands != NULL
               ? planner_parse_listen_address(p, "zookeeper-commands", given->commands,
                                              PLANNER_UNGUARDED, &plan->cfg.commands)
               : ERR_OK;
}

static enum err plan_tls_listener(const void *settings, void *plan, struct planner *p)
{
    return planner_parse_tls_listener(
        p, "zookeeper-tls", ((const struct zookeeper_settings *)settings)->tls,
        p->given.tls_clients, &((struct zookeeper_resolved_config *)plan)->cfg.secure);
}

/* ---- components ------------------------------------------------------------------------------ */

static enum err start_zookeeper(void *state, struct err_note *note)
{
    struct zookeeper_server *self = state;
    struct zookeeper_cfg cfg = self->plan->cfg;
    if (cfg.addr.len == 0) {
        return ERR_OK;
    }
    cfg.tls = self->cluster->certificates.serving;
    cfg.sessions = sessions_held(self->kv->sessions);
    cfg.limits = &self->plan->limits;
    TRY(zookeeper_start(self->cluster->node, &cfg, &self->zookeeper, note));
    listeners_log("zookeeper", &cfg.addr);
    if (node_config(self->cluster->node)->id > SESSION_NODE_MAX) {
        log_event(LOG_ZOOKEEPER_NO_SESSIONS, "detail=%s",
                  "ZooKeeper sessions require a node ID from 1 to 254: connect clients to another "
                  "node");
    }
    return ERR_OK;
}

COMPONENT_START_STOP(zookeeper_server, missed_lookups, &self->missed_lookups)
COMPONENT_STOP(zookeeper_server, zookeeper)
COMPONENT_RELEASE(zookeeper_server, zookeeper)

static void mount_zookeeper_http_routes(const struct frontend_instance *at)
{
    const struct zookeeper_server *self = at->self;
    zookeeper_mount_tree_http_api(at->state, at->web, self->plan->cfg.super_digest);
    if (self->zookeeper != NULL) {
        zookeeper_mount(self->zookeeper, at->web);
    }
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* clang-format off */
static const struct flag FLAGS[] = {
    {"zookeeper", FLAG_TEXT, "HOST:PORT", "ZooKeeper listener address, or off (default 127.0.0.1:2181)", AT(addr)},
    {"zookeeper-advertise", FLAG_TEXT, "HOST:PORT", "Address advertised to ZooKeeper clients; /zookeeper/config lists the addresses once every node has one (default: none)", AT(advertise)},
    {"zookeeper-clients", FLAG_NUMBER, "N", "Maximum connections per client address, 0 for unlimited (default 60)", AT(clients)},
    {"zookeeper-tick", FLAG_MS, "MS", "Tick time; session timeouts range from 2 to 20 ticks (default 2000)", AT(tick)},
    {"zookeeper-super", FLAG_TEXT, "super:HASH", "Digest of the superuser, who bypasses all znode ACLs", AT(super)},
    {"zookeeper-users", FLAG_TEXT, "FILE", "File with user_NAME=\"PASSWORD\" for each SASL (DIGEST-MD5) user", AT(users)},
    {"zookeeper-words", FLAG_LIST, "WORD,...", "Enabled four-letter words, * for all (default: those that reveal nothing about clients)", AT(words)},
    {"zookeeper-commands", FLAG_TEXT, "HOST:PORT", "Listener address for ZooKeeper AdminServer commands (default: only /commands on --http)", AT(commands)},
    {"zookeeper-tls", FLAG_TEXT, "HOST:PORT", "ZooKeeper TLS listener address (default: none)", AT(tls)},
};

static const struct settings_section SECTIONS[] = {
    {300, plan_zookeeper_settings, FLAG_TABLE(FLAGS)},
    {420, .check = plan_tls_listener},
};

static const struct listener_spec LISTENERS[] = {
    {60, "zookeeper", PLAN(cfg.addr), LISTENER_API | LISTENER_PER_EDGE, PLAN(unnamed),
     .published = offsetof(struct node_cfg, zookeeper_addr)},
    {70, "zookeeper-tls", PLAN(cfg.secure), .traits = LISTENER_API | LISTENER_TLS | LISTENER_UNPROBED},
    {80, "zookeeper-commands", PLAN(cfg.commands), .traits = LISTENER_UNPROBED},
};

static const struct server_component COMPONENTS[] = {
    {350, "zookeeper", COMPONENT_FRONTEND, start_zookeeper, stop_zookeeper, .release = release_zookeeper},
    {543, "missed lookups", COMPONENT_CONTROLLER, start_missed_lookups, .stop = stop_missed_lookups},
};

static const struct frontend_spec FRONTENDS[] = {
    {250, mount_zookeeper_http_routes, .state_size = sizeof(struct zookeeper_tree_http_handler)},
};
/* clang-format on */

const struct subsystem ZOOKEEPER_SUBSYSTEM = {
    set_defaults, SUBSYSTEM_TABLE(SECTIONS), SUBSYSTEM_TABLE(LISTENERS),
    SUBSYSTEM_TABLE(COMPONENTS), SUBSYSTEM_TABLE(FRONTENDS)};
