/* Runs on the leader: searches the catalog for the readers of each open configuration release, and
 * proposes their addresses. */
#include "config_release/config_release.h"

#include "catalog/catalog.h"
#include "catalog/catalog_with_state.h"
#include "catalog/instance.h"
#include "config_release/config_release_machine.h"
#include "controller/controller.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "resolver/resolver.h"
#include "text/text.h"

#define SOON            CLK_MS(10)
#define RETRY           CLK_S(1)
#define HOST_CACHE_TIME CLK_S(30)

enum {
    HOSTS_MAX = 1024,
    ADDRESSES_BYTES = SHARED_CONFIG_READERS_MAX * (SHARED_CONFIG_ADDRESS_MAX + 1),
    /* Pause 9 times as long as a scan took, so that scans use at most a tenth of the time. */
    PAUSE_FACTOR = 9
};

/* The cached DNS lookup of a host name that an instance has registered as its address. */
struct resolved_host {
    struct list link;
    struct config_release_controller *releases;
    struct resolver_lookup lookup;
    bool is_resolving;
    bool has_result; /* a lookup has returned a result */
    clk_ns lookup_started_at;
    clk_ns needed_at;
    struct buf addresses;
    char name[RESOLVER_HOST_MAX + 1];
};

/* The state of the controller, owned by the controller thread. It is idle, waiting for `timer`, or
 * waiting for its one proposal, whose result schedules the next scan. */
struct config_release_controller {
    struct controller controller;
    struct loop_timer timer;
    bool any_open;
    bool omits_readers; /* the previous scan exceeded a limit, and logged that */
    clk_ns started;
    clk_ns due; /* when `timer` fires */
    clk_ns paused_until;
    struct resolver *resolver; /* the resolver; NULL until it is first needed */
    struct list hosts;
    size_t host_count;
    struct buf announced;             /* this machine's addresses, as last broadcast */
    struct loop_timer machines_timer; /* repeats on every node while a release is open */
    uint64_t machines_digest;
};

static void on_reader_scan_timer(struct loop_timer *timer);

/* Schedules a scan no later than `time` from now, but never before the pause after the previous
 * scan has ended. */
static void schedule_reader_scan(struct config_release_controller *releases, clk_ns time)
{
    clk_ns at = loop_now(releases->controller.loop) + time;
    at = at > releases->paused_until ? at : releases->paused_until;
    if (!loop_timer_is_set(&releases->timer) || at < releases->due) {
        releases->due = at;
        loop_timer_set(releases->controller.loop, &releases->timer, at, on_reader_scan_timer);
    }
}

/* ---- addresses ------------------------------------------------------------------------------- */

static void on_host_resolved(struct resolver_lookup *lookup, enum err err,
                             const struct resolver_result *found)
{
    struct resolved_host *host = CONTAINER_OF(lookup, struct resolved_host, lookup);
    struct writer w = writer_of(&host->addresses);
    char ip[NET_IP_TEXT_MAX];
    host->is_resolving = false;
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        host->has_result = true;
        buf_clear(&host->addresses);
    }
    for (size_t i = 0; err == ERR_OK && i < found->count; i++) {
        write_blob(&w, bytes_of_str(net_ip_format(&found->addrs[i], ip)));
    }
    for (size_t i = 0; err == ERR_OK && i < found->other_count; i++) {
        write_blob(&w, bytes_of_str(net_ip_format(&found->others[i], ip)));
    }
    schedule_reader_scan(host->releases, SOON);
}

/* Finds or creates the cache entry for a host name, and starts a DNS lookup if one is due. Returns
 * NULL if the cache is full or the name is too long. */
static struct resolved_host *get_or_resolve_host(struct config_release_controller *releases,
                                                 struct bytes name)
{
    clk_ns now = loop_now(releases->controller.loop);
    struct resolved_host *host = NULL;
    LIST_FOREACH_ENTRY (struct resolved_host, other, &releases->hosts, link) {
        host = bytes_eq_str(name, other->name) ? other : host;
    }
    if (host == NULL && (releases->host_count == HOSTS_MAX || name.len > RESOLVER_HOST_MAX)) {
        return NULL;
    }
    if (host == NULL) {
        host = mem_alloc(sizeof(*host));
        host->releases = releases;
        memcpy(host->name, name.data, name.len);
        buf_init(&host->addresses, (size_t)2 * RESOLVER_ADDRS_MAX * (NET_IP_TEXT_MAX + 1));
        list_push_back(&releases->hosts, &host->link);
        releases->host_count++;
    }
    clk_ns kept = host->has_result ? HOST_CACHE_TIME : RETRY;
    if (!host->is_resolving &&
        (host->lookup_started_at == 0 || now >= host->lookup_started_at + kept)) {
        releases->resolver = releases->resolver != NULL ? releases->resolver
                                                        : resolver_new(releases->controller.loop);
        host->is_resolving = true;
        host->lookup_started_at = now;
        resolver_start_lookup(releases->resolver, host->name, &host->lookup, on_host_resolved);
    }
    host->needed_at = now;
    schedule_reader_scan(releases, kept);
    return host;
}

static void evict_unused_hosts(struct config_release_controller *releases, clk_ns needed_before)
{
    for (struct list *link = releases->hosts.next; link != &releases->hosts;) {
        struct resolved_host *host = CONTAINER_OF(link, struct resolved_host, link);
        link = link->next;
        if (host->needed_at < needed_before) {
            resolver_cancel(&host->lookup);
            list_remove(&host->link);
            buf_done(&host->addresses);
            mem_free(host);
            releases->host_count--;
        }
    }
}

/* ---- the readers of one release -------------------------------------------------------------- */

struct canary_config_reader_search {
    struct config_release_controller *releases;
    struct table_txn *catalog;
    struct table_txn *replicated;
    const struct shared_config_canary_release *release;
    struct buf addresses;
    uint32_t count;
    bool may_be_incomplete; /* the result may be incomplete, so no existing reader is removed */
    bool is_resolving;      /* the first DNS lookup of a host name is still in progress */
    bool omits_readers;     /* a release in this scan has exceeded a limit */
    struct bytes host;      /* the host that add_member_if_on_host searches for */
    uint32_t node;          /* the node through which the current instance was registered */
    bool has_host[MEMBER_COUNT_MAX + 1]; /* the nodes whose machines have `host` */
};

static void report_reader_limit(struct canary_config_reader_search *search, const char *unit,
                                int limit)
{
    if (!search->omits_readers && !search->releases->omits_readers) {
        log_event(LOG_CONFIG_READERS_OMITTED, "prefix=%.*s limit=%d of=%s",
                  BYTES_PRINT(search->release->prefix), limit, unit);
    }
    search->omits_readers = true;
}

static void add_reader_address(struct canary_config_reader_search *search, struct bytes address)
{
    struct writer w = writer_of(&search->addresses);
    if (shared_config_list_has(buf_bytes(&search->addresses), address)) {
        return;
    }
    if (search->count == SHARED_CONFIG_READERS_MAX) {
        report_reader_limit(search, "addresses", SHARED_CONFIG_READERS_MAX);
        return;
    }
    write_blob(&w, address);
    search->count++;
}

/* Adds the "@<id>" address of a member that is on search->host, because an application on a node's
 * machine may connect to the node over loopback. */
static enum err add_member_if_on_host(void *context, const struct member *member)
{
    struct canary_config_reader_search *search = context;
    char buffer[CONFIG_RELEASE_NODE_MAX];
    if (search->has_host[member->node] || bytes_eq_nocase(search->host, member_host(member)) ||
        bytes_eq(search->host, text_host_of(member->peer_address))) {
        add_reader_address(search, config_release_format_node_id(member->node, buffer));
    }
    return ERR_OK;
}

/* Every machine can have the same address, such as that of Docker's bridge. The address then stands
 * only for the machine through which the instance was registered, if that is known. */
static void discard_ambiguous_machines(struct canary_config_reader_search *search)
{
    struct bytes first = {NULL, 0};
    bool is_ambiguous = false;
    for (uint32_t node = 1; node <= MEMBER_COUNT_MAX; node++) {
        struct member member;
        if (search->has_host[node] && member_get(search->replicated, node, &member) == ERR_OK) {
            const struct bytes host = text_host_of(member.peer_address);
            first = first.data != NULL ? first : host;
            is_ambiguous =
                is_ambiguous || !(bytes_eq(first, host) ||
                                  (text_is_this_machine(first) && text_is_this_machine(host)));
        }
    }
    for (uint32_t node = 1; is_ambiguous && node <= MEMBER_COUNT_MAX; node++) {
        search->has_host[node] = search->has_host[node] && node == search->node;
    }
}

static enum err add_members_on_host(struct canary_config_reader_search *search, struct bytes host)
{
    search->host = host;
    if (config_release_find_machine(search->releases->controller.edge, host, search->has_host) >
        1) {
        discard_ambiguous_machines(search);
    }
    return member_each(search->replicated, add_member_if_on_host, search);
}

static enum err add_reader_ip(struct canary_config_reader_search *search, struct bytes ip)
{
    if (!config_release_is_loopback(ip)) {
        add_reader_address(search, ip);
    }
    return add_members_on_host(search, ip);
}

static enum err add_reader_host_name(struct canary_config_reader_search *search, struct bytes name)
{
    const struct resolved_host *host = get_or_resolve_host(search->releases, name);
    struct bytes ip;
    enum err err = add_members_on_host(search, name);
    if (host == NULL) {
        report_reader_limit(search, "host_names", HOSTS_MAX);
        return err;
    }
    search->may_be_incomplete = search->may_be_incomplete || !host->has_result;
    search->is_resolving = search->is_resolving || (!host->has_result && host->is_resolving);
    struct reader r = reader_of(buf_bytes(&host->addresses));
    while (err == ERR_OK && shared_config_next_name(&r, &ip)) {
        err = add_reader_ip(search, ip);
    }
    return err;
}

/* True if the instance carries the label. The label "canary" matches that tag or the metadata
 * canary=true; the label "track=beta" matches that metadata or the tag "track=beta". */
static bool instance_has_label(const struct registry_instance *instance, struct bytes label)
{
    size_t at = bytes_find(label, '=');
    struct bytes value = at < label.len ? bytes_from(label, at + 1) : BYTES_LITERAL("true");
    struct registry_pair pair;
    struct bytes tag;
    for (struct registry_list tags = instance->tags; registry_tag_next(&tags, &tag);) {
        if (bytes_eq(tag, label)) {
            return true;
        }
    }
    for (struct registry_list meta = instance->meta; registry_pair_next(&meta, &pair);) {
        if (bytes_eq(pair.key, bytes_of(label.data, at)) && bytes_eq(pair.value, value)) {
            return true;
        }
    }
    return false;
}

/* Adds the addresses of an instance that carries the release's label. Its health is ignored,
 * because the released values may be the reason why it is unhealthy. */
static enum err add_instance_if_labeled(void *context, const struct registry_instance *instance,
                                        enum registry_status status)
{
    struct canary_config_reader_search *search = context;
    char text[NET_IP_TEXT_MAX];
    struct net_addr addr;
    struct bytes host;
    (void)status;
    if (!instance_has_label(instance, search->release->label)) {
        return ERR_OK;
    }
    TRY(catalog_address(search->catalog, instance, &host));
    if (config_release_is_loopback(host) && instance->node <= NODE_ID_MAX) {
        add_reader_address(search, config_release_format_node_id(instance->node, text));
    }
    search->node = instance->node;
    const struct bytes name = instance_meta_get(instance, INSTANCE_META_HOST_NAME);
    if (name.len > 0 && !text_is_this_machine(name)) {
        TRY(add_members_on_host(search, name));
    }
    if (net_addr_make(host, 0, &addr) == ERR_OK) {
        net_addr_unmap(&addr);
        return add_reader_ip(search, bytes_of_str(net_ip_format(&addr, text)));
    }
    return resolver_is_host(host) ? add_reader_host_name(search, host) : ERR_OK;
}

/* True if the addresses that were found differ from the release's stored readers. */
static bool have_readers_changed(struct canary_config_reader_search *search)
{
    struct shared_config_canary_client reader;
    struct reader r = reader_of(search->release->readers);
    uint32_t staying = 0;
    uint32_t had = 0;
    while (shared_config_reader_next(&r, &reader) && reader.reads) {
        if (search->may_be_incomplete) {
            add_reader_address(search, reader.address);
        }
        had++;
        staying += shared_config_list_has(buf_bytes(&search->addresses), reader.address) ? 1 : 0;
    }
    return search->release->has_readers ? staying != had || staying != search->count
                                        : !search->is_resolving;
}

static void on_reader_update_applied(struct controller *controller, enum err err,
                                     const struct node_result *result)
{
    struct config_release_controller *releases =
        CONTAINER_OF(controller, struct config_release_controller, controller);
    (void)result;
    schedule_reader_scan(releases, err == ERR_OK ? 0 : RETRY);
}

static enum err propose_readers(struct canary_config_reader_search *search)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:releases")};
    struct config_release_controller *releases = search->releases;
    struct buf body;
    buf_init(&body, SHARED_CONFIG_COMMAND_MAX);
    enum err err = shared_config_readers_encode(search->release->prefix, search->release->revision,
                                                buf_bytes(&search->addresses), &body);
    if (err == ERR_OK) {
        err = controller_propose(&releases->controller, &call, SHARED_CONFIG_CMD_READERS,
                                 buf_bytes(&body), on_reader_update_applied);
    }
    buf_done(&body);
    return err;
}

static enum err update_release_readers(void *context,
                                       const struct shared_config_canary_release *release)
{
    struct canary_config_reader_search *search = context;
    struct config_release_controller *releases = search->releases;
    releases->any_open = releases->any_open || release->items.len > 0;
    if (release->items.len == 0 || releases->controller.is_proposing) {
        return ERR_OK;
    }
    search->release = release;
    search->count = 0;
    search->is_resolving = false;
    search->may_be_incomplete =
        loop_now(releases->controller.loop) < releases->started + CATALOG_SETTLING_TIME;
    if (search->may_be_incomplete) {
        schedule_reader_scan(releases, RETRY);
    }
    buf_clear(&search->addresses);
    if (release->service.len > 0) {
        TRY(registry_service_instances(search->catalog, release->service, false,
                                       add_instance_if_labeled, search));
    } else {
        TRY(registry_instances(search->catalog, add_instance_if_labeled, search));
    }
    return have_readers_changed(search) ? propose_readers(search) : ERR_OK;
}

/* ---- scanning -------------------------------------------------------------------------------- */

static enum err scan_open_releases(void *context, const struct node_snapshot *replicated,
                                   const struct node_snapshot *catalog)
{
    struct config_release_controller *releases = context;
    struct canary_config_reader_search search = {
        .releases = releases, .catalog = catalog->txn, .replicated = replicated->txn};
    releases->any_open = false;
    buf_init(&search.addresses, ADDRESSES_BYTES);
    enum err err = shared_config_each_release(replicated->txn, update_release_readers, &search);
    releases->omits_readers = search.omits_readers;
    buf_done(&search.addresses);
    return err;
}

static enum err note_open_release(void *context, const struct shared_config_canary_release *release)
{
    bool *any_open = context;
    *any_open = *any_open || release->items.len > 0;
    return ERR_OK;
}

static enum err find_open_release(void *any_open, struct table_txn *replicated)
{
    return shared_config_each_release(replicated, note_open_release, any_open);
}

/* Broadcasts this machine's addresses, and schedules a scan if any machine's have changed. */
static void on_machines_timer(struct loop_timer *timer)
{
    struct config_release_controller *releases =
        CONTAINER_OF(timer, struct config_release_controller, machines_timer);
    struct node_edge *edge = releases->controller.edge;
    bool any_open = false;
    if (node_peek(edge, 0, find_open_release, &any_open) != ERR_OK || any_open) {
        loop_timer_after(releases->controller.loop, timer, RETRY, on_machines_timer);
    }
    config_release_announce_machine(edge, any_open, &releases->announced);
    const uint64_t digest = config_release_machines_digest(edge);
    if (digest != releases->machines_digest) {
        releases->machines_digest = digest;
        schedule_reader_scan(releases, 0);
    }
}

static void review_releases(struct config_release_controller *releases, clk_ns time)
{
    loop_timer_after(releases->controller.loop, &releases->machines_timer, 0, on_machines_timer);
    schedule_reader_scan(releases, time);
}

static void on_reader_scan_timer(struct loop_timer *timer)
{
    struct config_release_controller *releases =
        CONTAINER_OF(timer, struct config_release_controller, timer);
    clk_ns now = loop_now(releases->controller.loop);
    clk_ns began = loop_clock();
    if (releases->controller.is_proposing) {
        return; /* The result of the pending proposal triggers another scan. */
    }
    /* Poll, because no event signals when a newly elected leader may start to act. */
    if (!node_is_leader(releases->controller.node) ||
        catalog_read_with_raft_state(releases->controller.edge, scan_open_releases, releases) !=
            ERR_OK) {
        schedule_reader_scan(releases, RETRY);
    }
    evict_unused_hosts(releases, now > 2 * HOST_CACHE_TIME ? now - 2 * HOST_CACHE_TIME : 0);
    releases->paused_until = now + PAUSE_FACTOR * (loop_clock() - began);
}

static void on_release_changed(struct controller *controller, const struct apply_change *change)
{
    (void)change;
    review_releases(CONTAINER_OF(controller, struct config_release_controller, controller), 0);
}

static void on_service_changed(struct controller *controller, const struct apply_change *change)
{
    struct config_release_controller *releases =
        CONTAINER_OF(controller, struct config_release_controller, controller);
    (void)change;
    if (releases->any_open) {
        schedule_reader_scan(releases, SOON);
    }
}

static void on_releases_resync(struct controller *controller, enum node_event event)
{
    (void)event;
    review_releases(CONTAINER_OF(controller, struct config_release_controller, controller), SOON);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void open_release_controller(struct controller *controller)
{
    struct config_release_controller *releases =
        CONTAINER_OF(controller, struct config_release_controller, controller);
    const struct bytes all = {NULL, 0};
    list_init(&releases->hosts);
    controller_watch(controller, 0, TABLE_RELEASES, all, on_release_changed);
    controller_watch(controller, CATALOG_GROUP, TABLE_SERVICES, all, on_service_changed);
    releases->started = loop_now(controller->loop);
    review_releases(releases, SOON);
}

static void close_release_controller(struct controller *controller)
{
    struct config_release_controller *releases =
        CONTAINER_OF(controller, struct config_release_controller, controller);
    loop_timer_cancel(controller->loop, &releases->timer);
    loop_timer_cancel(controller->loop, &releases->machines_timer);
    buf_done(&releases->announced);
    evict_unused_hosts(releases, CLK_NEVER);
    if (releases->resolver != NULL) {
        resolver_close(releases->resolver, controller_end, controller);
    } else {
        controller_end(controller);
    }
}

enum err config_release_start(struct node *node, struct config_release_controller **ret_releases)
{
    static const struct controller_kind kind = {open_release_controller, on_releases_resync,
                                                close_release_controller};
    struct config_release_controller *releases = mem_alloc(sizeof(*releases));
    enum err err = controller_start(&releases->controller, node, &kind);
    *ret_releases = err == ERR_OK ? releases : NULL;
    return err;
}

void config_release_stop(struct config_release_controller *releases, void (*on_stopped)(void *self),
                         void *self)
{
    controller_stop(&releases->controller, on_stopped, self);
}
