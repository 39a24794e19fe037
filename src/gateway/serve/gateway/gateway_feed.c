/* Writes and reads the instance feed. See gateway_feed.h.
 *
 *   record   length u32 | kind u8 | guards u32 | service | weighted | share | candidate | instances
 *
 * The reader may be older than the writer, so another layout needs a new kind. */
#include "gateway/gateway_feed.h"

#include "bytes/buf_local.h"
#include "crc/crc32c.h"
#include "gateway/gateway_mount.h"
#include "mem/mem.h"
#include "proxy_state/state.h"
#include "traffic/traffic_table.h"
#include "upstream/service.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#define READ_EVERY CLK_MS(10)
#define START_TIME CLK_S(10) /* from the new gateway's start until the old one retires */

enum {
    FEED_BYTES_MAX = 64 * 1024 * 1024
};

static struct {
    int created; /* until a gateway takes it */
    clk_ns drain;
    int source;
} feeds = {.created = -1, .source = -1};

static void replace_descriptor(int *fd, int next)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = next;
}

int gateway_feed_create(clk_ns drain)
{
    replace_descriptor(&feeds.created, memfd_create("instance-feed", MFD_CLOEXEC));
    feeds.drain = drain;
    return fcntl(feeds.created, F_DUPFD_CLOEXEC, 0);
}

void gateway_feed_set_source(int fd)
{
    replace_descriptor(&feeds.source, fd);
}

/* The routes of deployed services change without a new version of the configuration. */
uint32_t gateway_feed_digest_guards(const struct traffic_table *table)
{
    uint32_t digest = (uint32_t)traffic_table_version(table);
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct route *route = &traffic_table_rule(table, i)->route;
        const uint32_t id = crc32c(0, route->id.data, route->id.len);
        digest += route->auth.len > 0 ? crc32c(id, route->auth.data, route->auth.len) : 0;
        for (uint32_t k = 0; k < route->private_paths.count; k++) {
            const struct bytes path = route->private_paths.at[k].name;
            digest += crc32c(id, path.data, path.len);
        }
    }
    return digest;
}

/* ---- the new gateway ------------------------------------------------------------------------- */

void gateway_feed_close(struct gateway_mount *mount)
{
    loop_timer_cancel(mount->proxy->loop, &mount->feed_timer);
    replace_descriptor(&mount->feed, -1);
}

static void on_drain_over(struct loop_timer *timer)
{
    gateway_feed_close(CONTAINER_OF(timer, struct gateway_mount, feed_timer));
}

void gateway_feed_open(struct gateway_mount *mount)
{
    mount->feed = -1;
    if (node_edge_number(mount->edge) == 0 && feeds.created >= 0) {
        mount->feed = feeds.created;
        feeds.created = -1;
        loop_timer_after(mount->proxy->loop, &mount->feed_timer, START_TIME + feeds.drain,
                         on_drain_over);
    }
}

static void write_instance(struct writer *w, const struct gateway_endpoint_def *def)
{
    write_blob(w, def->id);
    write_u32(w, def->apart);
    write_blob(w, bytes_of(&def->addr.sa, def->addr.len));
    write_blob(w, bytes_of(&def->other.sa, def->other.len));
    write_blob(w, def->host);
    write_u16(w, def->port);
    write_u8(w, def->down);
    write_u32(w, def->weight);
    write_u8(w, def->speaks_h2);
    write_u8(w, def->accepts_grpc);
    write_u8(w, def->speaks_tls);
    write_blob(w, def->tls_name);
    write_u32(w, def->release);
    write_u64(w, def->deployed_key);
}

void gateway_feed_append(struct gateway_mount *mount, enum gateway_feed_kind kind,
                         struct bytes name, const struct gateway_endpoint_def *defs, size_t count)
{
    const struct gw_service *service =
        mount->feed >= 0 && mount->caught_up ? gw_service_find(mount->proxy, name) : NULL;
    if (service == NULL) {
        return;
    }
    BUF_LOCAL(record, FEED_BYTES_MAX);
    struct writer w = writer_of(&record);
    write_u32(&w, 0);
    write_u8(&w, (uint8_t)kind);
    write_u32(&w, mount->guards_digest);
    write_blob(&w, name);
    write_u32(&w, service->deployed.says.weighted);
    write_u32(&w, service->deployed.says.share);
    write_u32(&w, service->deployed.says.candidate);
    write_u32(&w, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        write_instance(&w, &defs[i]);
    }
    put_u32(record.data, (uint32_t)record.len);
    if (w.err != ERR_OK || lseek(mount->feed, 0, SEEK_CUR) > FEED_BYTES_MAX ||
        write(mount->feed, record.data, record.len) != (ssize_t)record.len) {
        gateway_feed_close(mount);
    }
}

/* ---- the old gateway ------------------------------------------------------------------------- */

static void read_address(struct reader *r, struct net_addr *addr)
{
    const struct bytes raw = read_blob(r, sizeof(addr->sa));
    bytes_copy((uint8_t *)&addr->sa, raw);
    addr->len = (socklen_t)raw.len;
}

static void read_instance(struct reader *r, struct gateway_endpoint_def *def)
{
    def->id = read_blob(r, FEED_BYTES_MAX);
    def->apart = read_u32(r);
    read_address(r, &def->addr);
    read_address(r, &def->other);
    def->host = read_blob(r, FEED_BYTES_MAX);
    def->port = read_u16(r);
    def->down = read_u8(r) != 0;
    def->weight = read_u32(r);
    def->speaks_h2 = read_u8(r) != 0;
    def->accepts_grpc = read_u8(r) != 0;
    def->speaks_tls = read_u8(r) != 0;
    def->tls_name = read_blob(r, FEED_BYTES_MAX);
    def->release = read_u32(r);
    def->deployed_key = read_u64(r);
}

/* Returns false if this gateway's routes may lack a guard on which new instances rely. */
static bool apply_record(struct gateway_mount *mount, struct reader r)
{
    const uint8_t kind = read_u8(&r);
    if (kind > GATEWAY_FEED_REMOVAL || read_u32(&r) != mount->guards_digest) {
        return false;
    }
    const struct bytes name = read_blob(&r, FEED_BYTES_MAX);
    const struct gw_service *service = gw_service_find(mount->proxy, name);
    if (service == NULL) {
        return true;
    }
    struct gateway_deployed_service_settings settings = service->deployed.says;
    settings.weighted = read_u32(&r);
    settings.share = read_u32(&r);
    settings.candidate = read_u32(&r);
    settings.held *= mount->proxy->edges; /* the setter expects the node's limit */
    if (service->deployed.is) {
        gateway_edge_set_deployment(mount->proxy, name, &settings);
    }
    const uint32_t count = read_u32(&r);
    struct gateway_endpoint_def *defs = mem_alloc_array(count, sizeof(*defs));
    for (uint32_t i = 0; i < count; i++) {
        read_instance(&r, &defs[i]);
    }
    if (kind == GATEWAY_FEED_SERVICE) {
        gateway_edge_set_service(mount->proxy, name, defs, count);
    } else if (kind == GATEWAY_FEED_INSTANCE) {
        gateway_edge_set_instance(mount->proxy, name, defs);
    } else {
        gateway_edge_drop_instance(mount->proxy, name, defs->id, defs->apart);
    }
    mem_free(defs);
    return true;
}

/* The proxy holds requests until an instance is ready only if this callback is set. */
static void ignore_held_request(void *self)
{
    (void)self;
}

static bool read_next_record(struct gateway_mount *mount)
{
    uint8_t head[sizeof(uint32_t)];
    if (pread(feeds.source, head, sizeof(head), mount->feed_offset) != (ssize_t)sizeof(head)) {
        return false;
    }
    const uint32_t len = get_u32(head);
    uint8_t *record = mem_alloc(len);
    const bool is_whole = pread(feeds.source, record, len, mount->feed_offset) == (ssize_t)len;
    if (is_whole) {
        mount->feed_offset += len;
        const bool is_current =
            apply_record(mount, reader_of(bytes_from(bytes_of(record, len), sizeof(head))));
        if (is_current != (mount->proxy->wake != NULL)) {
            gateway_edge_set_waker(mount->proxy, is_current ? ignore_held_request : NULL, NULL);
        }
    }
    mem_free(record);
    return is_whole;
}

static void read_records(struct loop_timer *timer)
{
    struct gateway_mount *mount = CONTAINER_OF(timer, struct gateway_mount, feed_timer);
    while (mount->proxy->client_count > 0 && read_next_record(mount)) {
    }
    loop_timer_after(mount->proxy->loop, timer, READ_EVERY, read_records);
}

void gateway_feed_follow(struct gateway_mount *mount)
{
    if (feeds.source < 0) {
        return;
    }
    /* This gateway cannot start a service that is scaled to zero, so a wait would be in vain. */
    MAP_FOREACH (node, &mount->proxy->services) {
        struct gw_service *service = CONTAINER_OF(node, struct gw_service, by_name);
        if (service->count == 0) {
            service->deployed.says.held = 0;
        }
    }
    loop_timer_after(mount->proxy->loop, &mount->feed_timer, 0, read_records);
}
