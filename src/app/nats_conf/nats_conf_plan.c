/* From the settings of a nats-server to those of a node.
 *
 * Routes say whom a server dials, and not who founds the cluster. All servers of one have to draw
 * the same conclusion from their own lists:
 *
 *   no other server is named             it founds alone: a seed
 *   3 or 5 with itself                   these found together, numbered by their addresses
 *   another count, and it names itself   the first 3 by address (of 2: one) found; others join
 *   another count                        it joins
 *
 * A data directory that knows its members needs none of that. */
#include "nats_conf/nats_conf_priv.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

enum {
    TEXT_BYTES_MAX = 600,
    SERVER_NAME_MAX = 256,
    ROUTES_MAX = 32,
    LOOK_UPS_MAX = 60, /* a second apart: the other containers may not be there yet */
    HTTP_ABOVE_NATS = 4278,
    PEER_ABOVE_NATS = 4078,
    PORTS_APART = 100
};

struct meeting {
    struct net_addr listen;
    struct net_addr own;
    struct net_addr all[ROUTES_MAX + 1];
    size_t count;
    bool names_itself;
};

static const char *keep_address(struct nats_conf *conf, const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    return conf_keep(conf, bytes_of_str(net_addr_format(addr, text)));
}

static enum err look_up_host(struct bytes host, uint16_t port, int tries, struct net_addr *ret_addr,
                             struct err_note *note)
{
    char name[NODE_HOST_PORT_MAX];
    size_t count = 0;
    if (host.len == 0 || net_addr_make(host, port, ret_addr) == ERR_OK) {
        *ret_addr = host.len == 0 || net_addr_is_any(ret_addr) ? net_addr_all(port) : *ret_addr;
        return ERR_OK;
    }
    if (bytes_to_cstr(host, name, sizeof(name)) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "the name of a host is too long");
    }
    enum err err = net_resolve(name, port, ret_addr, 1, &count, note);
    if (err != ERR_OK && tries > 1) {
        (void)fprintf(stderr, "%s; trying again for %d s\n", note->text, tries);
    }
    while (err != ERR_OK && --tries > 0) {
        (void)sleep(1);
        *note = (struct err_note){{0}};
        err = net_resolve(name, port, ret_addr, 1, &count, note);
    }
    return err;
}

/* host NULL: all addresses. */
static enum err settle_place(const char *host, const char *port, struct net_addr *ret_addr,
                             struct err_note *note)
{
    uint64_t number = 0;
    bool is_any = text_parse_u64(bytes_of_str(port), &number) != ERR_OK;
    enum err err =
        look_up_host(bytes_of_str(host != NULL ? host : ""), (uint16_t)number, 1, ret_addr, note);
    return err == ERR_OK && is_any ? net_settle(ret_addr, note) : err;
}

/* "nats://user:password@host:6222", or any part of it with the host. */
static enum err look_up_url(struct bytes url, uint16_t port, int tries, struct net_addr *ret_addr,
                            struct err_note *note)
{
    char host[NODE_HOST_PORT_MAX];
    url.len -= url.len > 0 && url.data[url.len - 1] == '/' ? 1 : 0;
    for (size_t at = url.len; at > 0; at--) {
        if (url.data[at - 1] == '@' || url.data[at - 1] == '/') {
            url = bytes_from(url, at);
            break;
        }
    }
    bool has_port = text_parse_host_port(url, host, sizeof(host), &port) == ERR_OK;
    return look_up_host(has_port ? bytes_of_str(host) : url, port, tries, ret_addr, note);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static bool is_own_route(const struct meeting *m, const struct net_addr *route)
{
    struct net_addr way;
    if (net_addr_eq(route, &m->listen) || (m->own.len > 0 && net_addr_eq(route, &m->own))) {
        return true;
    }
    if (!net_addr_is_any(&m->listen) || net_addr_port(route) != net_addr_port(&m->listen) ||
        net_addr_toward(route, &way) != ERR_OK) {
        return false;
    }
    way = net_addr_with_port(&way, net_addr_port(route));
    return net_addr_is_loopback(route) || net_addr_eq(&way, route);
}

static enum err add_routes_of(struct meeting *m, const struct conf_value *value,
                              struct err_note *note)
{
    struct bytes list = bytes_of_str(value->text);
    for (struct bytes url; text_next_item(&list, &url);) {
        struct net_addr addr;
        struct err_note why = {{0}};
        size_t known = 0;
        if (url.len == 0) {
            continue;
        }
        if (look_up_url(url, 6222, LOOK_UPS_MAX, &addr, &why) != ERR_OK) {
            return conf_refuse(value, note, "%s", why.text);
        }
        if (net_addr_is_any(&addr) &&
            net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&addr), &addr) != ERR_OK) {
            return ERR_BAD_INPUT;
        }
        while (known < m->count && !net_addr_eq(&m->all[known], &addr)) {
            known++;
        }
        if (is_own_route(m, &addr)) {
            m->names_itself = true;
        } else if (known == ROUTES_MAX) {
            return conf_refuse(value, note, "at most %d routes", ROUTES_MAX);
        } else if (known == m->count) {
            m->all[m->count++] = addr;
        }
    }
    return ERR_OK;
}

/* Where the others reach one that listens on all addresses. */
static enum err find_own_address(const struct nats_conf *conf, struct meeting *m,
                                 struct err_note *note)
{
    char name[NODE_HOST_PORT_MAX] = "127.0.0.1";
    uint16_t port = net_addr_port(&m->listen);
    if (m->count > 0 && net_addr_toward(&m->all[0], &m->own) == ERR_OK) {
        m->own = net_addr_with_port(&m->own, port);
        return ERR_OK;
    }
    if (conf->config.secret_file != NULL) {
        (void)gethostname(name, sizeof(name) - 1);
    }
    enum err err = look_up_host(bytes_of_str(name), port, 1, &m->own, note);
    return err == ERR_OK ? err
                         : err_note_wrap(note, err, "give cluster.advertise, where others dial it");
}

static enum err meet_routes(const struct nats_conf *conf, struct meeting *m, struct err_note *note)
{
    const struct conf_value *routes = conf->routes;
    enum err err = settle_place(conf->cluster_host, conf->cluster_port, &m->listen, note);
    if (err == ERR_OK && conf->cluster_advertise != NULL) {
        err = look_up_url(bytes_of_str(conf->cluster_advertise), net_addr_port(&m->listen),
                          LOOK_UPS_MAX, &m->own, note);
    } else if (err == ERR_OK && !net_addr_is_any(&m->listen)) {
        m->own = m->listen;
    }
    if (err == ERR_OK && routes != NULL) {
        err = add_routes_of(m, routes, note);
    }
    for (const struct conf_value *each = routes == NULL ? NULL : routes->first;
         each != NULL && err == ERR_OK; each = each->next) {
        err = add_routes_of(m, each, note);
    }
    return err == ERR_OK && m->own.len == 0 ? find_own_address(conf, m, note) : err;
}

static int by_address_text(const void *left, const void *right)
{
    char a[NET_ADDR_TEXT_MAX];
    char b[NET_ADDR_TEXT_MAX];
    return strcmp(net_addr_format(left, a), net_addr_format(right, b));
}

/* How many of all, with itself among them and sorted, found the cluster; 0: it joins. */
static size_t count_founders(const struct nats_conf *conf, const struct meeting *m)
{
    char path[TEXT_BYTES_MAX];
    size_t count = m->count == 1 || m->count == 3 || m->count == 5 ? m->count
                   : !m->names_itself                              ? 0
                   : m->count == 2                                 ? 1
                                                                   : 3;
    (void)snprintf(path, sizeof(path), "%s/peers", conf->config.data);
    for (size_t i = 0; i < count && (m->count == 1 || access(path, F_OK) != 0); i++) {
        if (net_addr_eq(&m->all[i], &m->own)) {
            return count;
        }
    }
    return 0;
}

static enum err plan_cluster(struct nats_conf *conf, struct err_note *note)
{
    struct config *config = &conf->config;
    struct meeting m = {.count = 0};
    char text[NET_ADDR_TEXT_MAX];
    struct buf list;
    enum err err = meet_routes(conf, &m, note);
    if (err != ERR_OK) {
        return err;
    }
    if (!net_addr_is_loopback(&m.own) && config->secret_file == NULL) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "servers beyond loopback need a cluster secret: make it with \"flotilla "
            "secret new STORE_DIR/flotilla.secret\" and copy the file to each");
    }
    config->peer_listen =
        config->peer_listen != NULL ? config->peer_listen : keep_address(conf, &m.own);
    config->peer_everywhere = net_addr_is_any(&m.listen);
    m.all[m.count++] = m.own;
    qsort(m.all, m.count, sizeof(m.all[0]), by_address_text);
    size_t founders = count_founders(conf, &m);
    if (config->peers != NULL || config->join != NULL || founders == 1) {
        return ERR_OK;
    }
    buf_init(&list, sizeof(m.all) * 4);
    for (size_t i = 0, named = 0; i < (founders > 0 ? founders : m.count) && err == ERR_OK; i++) {
        const char *comma = list.len > 0 ? "," : "";
        (void)net_addr_format(&m.all[i], text);
        if (founders > 0) {
            err = buf_printf(&list, "%s%zu=%s", comma, i + 1, text);
        } else if (!net_addr_eq(&m.all[i], &m.own) && named++ < NODE_JOINS_MAX) {
            err = buf_printf(&list, "%s%s", comma, text);
        }
    }
    *(founders > 0 ? &config->peers : &config->join) = conf_keep(conf, buf_bytes(&list));
    buf_done(&list);
    return err;
}

/* ---- the node -------------------------------------------------------------------------------- */

bool nats_conf_is_fleeting(const struct nats_conf *conf)
{
    return conf->store_dir == NULL && conf->config.data == NULL && !conf->jetstream &&
           conf->cluster_port == NULL;
}

static enum err plan_store(struct nats_conf *conf, uint16_t port, struct err_note *note)
{
    char path[TEXT_BYTES_MAX];
    const char *above = getenv("TMPDIR");
    struct stat about;
    if (conf->store_dir != NULL) {
        (void)snprintf(path, sizeof(path), "%s/flotilla.secret", conf->store_dir);
        if (conf->config.secret_file == NULL && access(path, F_OK) == 0) {
            conf->config.secret_file = conf_keep(conf, bytes_of_str(path));
        }
        (void)snprintf(path, sizeof(path), "%s/flotilla", conf->store_dir);
    } else if (conf->config.data == NULL) {
        (void)snprintf(path, sizeof(path), "%s/flotilla-nats-%u-%u", above != NULL ? above : "/tmp",
                       (unsigned)geteuid(), port);
        if (lstat(path, &about) == 0 && (!S_ISDIR(about.st_mode) || about.st_uid != geteuid())) {
            return err_note_set(note, ERR_DENIED, "%s is somebody else's: give --store_dir", path);
        }
    }
    if (conf->config.data == NULL) {
        conf->config.data = conf_keep(conf, bytes_of_str(path));
    }
    return ERR_OK;
}

static enum err plan_certificates(struct nats_conf *conf, struct err_note *note)
{
    struct config *config = &conf->config;
    if (!conf->has_tls) {
        return ERR_OK;
    }
    if (config->tls_certificate == NULL || config->tls_key == NULL ||
        (conf->verifies && conf->authorities == NULL)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "tls needs cert_file and key_file, and to verify clients ca_file");
    }
    config->tls_clients = conf->verifies ? conf->authorities : NULL;
    config->nats.tls = conf->tls_first ? "first" : conf->allows_plain ? "optional" : "on";
    return ERR_OK;
}

/* On loopback, as far from the clients' port as by default, and none that the file has named. */
static const char *port_beside(struct nats_conf *conf, uint16_t port, int above)
{
    char text[NET_ADDR_TEXT_MAX];
    int step = port + above + 2 * PORTS_APART > UINT16_MAX ? -1 : 1;
    for (int derived = port + step * above;; derived += step * PORTS_APART) {
        const char *number = text + sizeof("127.0.0.1");
        (void)snprintf(text, sizeof(text), "127.0.0.1:%d", derived);
        if ((conf->monitor_port == NULL || strcmp(conf->monitor_port, number) != 0) &&
            (conf->cluster_port == NULL || strcmp(conf->cluster_port, number) != 0)) {
            return conf_keep(conf, bytes_of_str(text));
        }
    }
}

static const char *if_a_name(const char *text)
{
    return text != NULL && strlen(text) < NODE_NAME_MAX && text[strspn(text, NAME_LETTERS)] == '\0'
               ? text
               : NULL;
}

static enum err plan_nats_ports(struct nats_conf *conf, uint16_t *ret_port, struct err_note *note)
{
    struct config_nats *nats = &conf->config.nats;
    char text[TEXT_BYTES_MAX];
    struct net_addr addr;
    enum err err = settle_place(conf->host, conf->port != NULL ? conf->port : "4222", &addr, note);
    if (err != ERR_OK) {
        return err;
    }
    *ret_port = net_addr_port(&addr);
    nats->addr = keep_address(conf, &addr);
    if (conf->hides_itself) {
        nats->advertise = "off";
    } else if (nats->advertise != NULL && strchr(nats->advertise, ':') == NULL) {
        (void)snprintf(text, sizeof(text), "%s:%u", nats->advertise, *ret_port);
        nats->advertise = conf_keep(conf, bytes_of_str(text));
    }
    if (conf->monitor_port != NULL) {
        err = settle_place(conf->monitor_host != NULL ? conf->monitor_host : conf->host,
                           conf->monitor_port, &addr, note);
        nats->monitor = keep_address(conf, &addr);
    }
    if (err == ERR_OK && conf->websocket_port != NULL) {
        err = settle_place(conf->websocket_host, conf->websocket_port, &addr, note);
        nats->websocket = keep_address(conf, &addr);
    }
    return err;
}

/* Whoever starts a nats-server wants its ports to be reached. That is no word about the others,
 * which are judged as always. */
static enum err plan_whole_node(const struct nats_conf *conf, struct server_plan *ret_plan,
                                struct err_note *note)
{
    struct config config = conf->config;
    config.nats = (struct config_nats){.addr = "off"};
    enum err err = config_plan(&config, ret_plan, note);
    if (err != ERR_OK) {
        return err;
    }
    bool is_closed = ret_plan->node.http_closed &&
                     (!net_addr_is_loopback(&ret_plan->http) || ret_plan->eureka.len > 0 ||
                      ret_plan->loki.len > 0 || ret_plan->dns.addr.len > 0);
    config.nats = conf->config.nats;
    config.insecure_clients = true;
    err = config_plan(&config, ret_plan, note);
    ret_plan->node.http_closed = is_closed;
    return err;
}

enum err nats_conf_plan(struct nats_conf *conf, struct server_plan *ret_plan, struct err_note *note)
{
    struct config *config = &conf->config;
    bool has_http = config->http != NULL;
    bool has_gateway = config->gateway != NULL;
    uint16_t port = 0;
    if (conf->routes != NULL && conf->cluster_port == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "routes need cluster.listen, or --cluster");
    }
    if (conf->name != NULL && strlen(conf->name) > SERVER_NAME_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "server_name has %d bytes at most",
                            SERVER_NAME_MAX);
    }
    enum err err = plan_nats_ports(conf, &port, note);
    err = err == ERR_OK ? plan_store(conf, port, note) : err;
    err = err == ERR_OK ? plan_certificates(conf, note) : err;
    if (err == ERR_OK && conf->cluster_port != NULL && !conf->test) {
        err = plan_cluster(conf, note);
    }
    bool is_alone = config->peer_listen == NULL && config->peers == NULL;
    config->peer_listen = is_alone ? port_beside(conf, port, PEER_ABOVE_NATS) : config->peer_listen;
    config->http = has_http ? config->http : port_beside(conf, port, HTTP_ABOVE_NATS);
    config->gateway = has_gateway ? config->gateway : "127.0.0.1:1"; /* is left out below */
    config->name = config->name != NULL ? config->name : if_a_name(conf->name);
    if (if_a_name(conf->cluster_name) != NULL) {
        config->datacenter = conf->cluster_name;
    }
    err = err == ERR_OK ? plan_whole_node(conf, ret_plan, note) : err;
    if (err == ERR_OK) {
        ret_plan->nats.name = conf->name;
        ret_plan->unnamed.http = !has_http;
        ret_plan->unnamed.peers = is_alone && config->join == NULL;
    }
    if (err == ERR_OK && !has_gateway) {
        ret_plan->gateway.len = 0;
        ret_plan->node.gateway_addr[0] = '\0';
    }
    return err;
}
