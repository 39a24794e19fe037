/* Passes the directory of deployed instances to the edges, and matches connections against it.
 *
 * The directory begins with the number of members and their fields.
 * An entry of the directory is: hash | service blob | needs blob | the origin's fields. */
#include "token_cache/token_cache_service.h"

#include "access/access_isolation.h"
#include "conn/conn_origin.h"
#include "map/map.h"
#include "mem/mem.h"
#include "token_cache/token_cache_dependencies.h"
#include "token_cache/token_cache_members.h"
#include "token_cache/token_cache_priv.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

/* Without ACLs and isolation, searches of /proc only serve predictions. Each step then has to
 * be earned by this much time, which keeps them near 1% of a thread. */
#define SEARCH_STEP_PRICE CLK_US(500)
#define SEARCH_CREDIT_MAX CLK_S(60)

enum {
    KNOWN_CONNECTIONS = 4096
};

struct local_instance {
    struct service_origin origin;
    const struct access_service_token *token;
};

struct known_connection {
    uint64_t cookie;
    uint64_t version; /* of the directory to which `holder` belongs */
    const struct access_holder *holder;
    bool is_origin_lost; /* the peer had closed its socket, which so has no owner */
    /* The results of searching /proc, which outlast a directory: */
    uint32_t shim;           /* the shim below which the socket is open, or 0 */
    uint64_t searched_shims; /* service_cache.shims at the last search */
};

struct service_cache {
    struct list link; /* in published.caches */
    struct loop *loop;
    uint64_t version; /* of `directory` */
    struct buf directory;
    struct access_service_token *tokens;
    size_t token_count;
    struct access_member *members;
    size_t member_count;
    bool has_isolated;
    struct local_instance *locals;
    size_t local_count;
    uint64_t shims; /* a digest of the shims in `locals` */
    /* the latest results, indexed by socket cookie; NULL until the node has had an instance */
    struct known_connection *known;
    clk_ns searches_paid_at; /* until then, nothing is searched while ACLs are disabled */
    struct list waits;
    struct loop_timer timer;
};

/* A process runs one supervisor, whose directory all its edges share. */
static struct {
    pthread_mutex_t lock;
    struct buf directory;
    struct list caches;
    _Atomic uint64_t version;
    _Atomic clk_ns pending_until;
    _Atomic bool has_started_isolated; /* never cleared, because an edge's copy may be older */
} published = {.lock = PTHREAD_MUTEX_INITIALIZER,
               .directory = {.max = SIZE_MAX},
               .caches = {&published.caches, &published.caches}};

/* ---- publishing ------------------------------------------------------------------------------ */

void service_directory_write_members(struct writer *w, struct access_members members)
{
    write_varint(w, members.count);
    for (size_t i = 0; i < members.count; i++) {
        write_blob(w, members.at[i].name);
        write_blob(w, members.at[i].short_name);
        write_blob(w, members.at[i].project);
        write_blob(w, members.at[i].offered_to);
        write_u8(w, members.at[i].is_isolated);
    }
}

static void read_member(struct reader *r, struct access_member *ret_member)
{
    ret_member->name = read_blob(r, SIZE_MAX);
    ret_member->short_name = read_blob(r, SIZE_MAX);
    ret_member->project = read_blob(r, SIZE_MAX);
    ret_member->offered_to = read_blob(r, SIZE_MAX);
    ret_member->is_isolated = read_u8(r) != 0;
}

struct access_member *token_cache_copy_members(struct arena *arena, size_t *ret_count)
{
    (void)pthread_mutex_lock(&published.lock);
    struct reader r = reader_of(buf_bytes(&published.directory));
    const size_t count = reader_left(&r) > 0 ? read_varint(&r) : 0;
    struct bytes fields = bytes_of(r.at, reader_left(&r));
    struct access_member *members = arena_alloc(arena, (count + 1) * sizeof(*members));
    for (size_t i = 0; i < count; i++) {
        read_member(&r, &members[i]);
    }
    fields.len -= reader_left(&r);
    fields.data = count > 0 ? arena_dup(arena, fields) : NULL;
    (void)pthread_mutex_unlock(&published.lock);
    r = reader_of(fields);
    for (size_t i = 0; i < count; i++) {
        read_member(&r, &members[i]);
    }
    *ret_count = count;
    return members;
}

bool token_cache_has_members(void)
{
    return atomic_load(&published.version) > 0;
}

/* Returns the rest of the directory, which has the entries. */
static struct bytes read_members(struct service_cache *cache)
{
    struct reader r = reader_of(buf_bytes(&cache->directory));
    cache->member_count = read_varint(&r);
    cache->members = mem_alloc_array(cache->member_count + 1, sizeof(*cache->members));
    for (size_t i = 0; i < cache->member_count; i++) {
        read_member(&r, &cache->members[i]);
        cache->has_isolated = cache->has_isolated || cache->members[i].is_isolated;
    }
    return read_raw(&r, reader_left(&r));
}

void service_directory_write(struct writer *w, const struct service_directory_entry *entry)
{
    write_raw(w, bytes_of(entry->hash, sizeof(entry->hash)));
    write_blob(w, entry->service);
    write_blob(w, entry->needs);
    write_u64(w, entry->origin.cgroup);
    write_u32(w, entry->origin.uid);
    write_u32(w, entry->origin.shim);
    write_u32(w, entry->origin.addresses[0]);
    write_u32(w, entry->origin.addresses[1]);
}

static bool read_entry(struct reader *r, struct service_directory_entry *ret_entry)
{
    if (reader_left(r) == 0) {
        return false;
    }
    memcpy(ret_entry->hash, reader_take(r, ACCESS_HASH_BYTES), ACCESS_HASH_BYTES);
    ret_entry->service = read_blob(r, SIZE_MAX);
    ret_entry->needs = read_blob(r, SIZE_MAX);
    ret_entry->origin.cgroup = read_u64(r);
    ret_entry->origin.uid = read_u32(r);
    ret_entry->origin.shim = read_u32(r);
    ret_entry->origin.addresses[0] = read_u32(r);
    ret_entry->origin.addresses[1] = read_u32(r);
    return true;
}

void token_cache_expect_services(clk_ns until, bool is_isolated)
{
    if (is_isolated) {
        atomic_store(&published.has_started_isolated, true);
    }
    atomic_store(&published.pending_until, until);
}

void token_cache_publish_services(struct bytes directory, clk_ns pending_until)
{
    (void)pthread_mutex_lock(&published.lock);
    const bool is_new = !bytes_eq(directory, buf_bytes(&published.directory));
    if (is_new) {
        buf_done(&published.directory);
        CHECK_OK(buf_append(&published.directory, directory));
        atomic_fetch_add(&published.version, 1);
    }
    if (atomic_exchange(&published.pending_until, pending_until) != pending_until || is_new) {
        LIST_FOREACH_ENTRY (struct service_cache, cache, &published.caches, link) {
            loop_wake(cache->loop);
        }
    }
    (void)pthread_mutex_unlock(&published.lock);
}

/* ---- an edge's copy -------------------------------------------------------------------------- */

struct service_cache *service_cache_new(struct loop *loop)
{
    struct service_cache *cache = mem_alloc(sizeof(*cache));
    cache->loop = loop;
    buf_init(&cache->directory, SIZE_MAX);
    list_init(&cache->waits);
    (void)pthread_mutex_lock(&published.lock);
    list_push_back(&published.caches, &cache->link);
    (void)pthread_mutex_unlock(&published.lock);
    return cache;
}

static void free_directory(struct service_cache *cache)
{
    buf_done(&cache->directory);
    mem_free(cache->tokens);
    mem_free(cache->locals);
    mem_free(cache->members);
    cache->token_count = cache->local_count = cache->member_count = 0;
    cache->shims = 0;
    cache->has_isolated = false;
}

void service_cache_free(struct service_cache *cache)
{
    CHECK(list_empty(&cache->waits));
    (void)pthread_mutex_lock(&published.lock);
    list_remove(&cache->link);
    (void)pthread_mutex_unlock(&published.lock);
    loop_timer_cancel(cache->loop, &cache->timer);
    free_directory(cache);
    mem_free(cache->known);
    mem_free(cache);
}

/* Compares two tokens or hashes. A token begins with its hash. */
static int compare_hashes(const void *a, const void *b)
{
    return memcmp(a, b, ACCESS_HASH_BYTES);
}

static void index_directory(struct service_cache *cache)
{
    const struct bytes all = read_members(cache);
    struct service_directory_entry entry;
    size_t count = 0;
    for (struct reader r = reader_of(all); read_entry(&r, &entry);) {
        count++;
    }
    cache->tokens = mem_alloc_array(count + 1, sizeof(*cache->tokens));
    cache->locals = mem_alloc_array(count + 1, sizeof(*cache->locals));
    for (struct reader r = reader_of(all); read_entry(&r, &entry);) {
        struct access_service_token *token = &cache->tokens[cache->token_count++];
        memcpy(token->hash, entry.hash, sizeof(token->hash));
        token->holder = (struct access_holder){.service = entry.service, .needs = entry.needs};
    }
    qsort(cache->tokens, count, sizeof(*cache->tokens), compare_hashes);
    for (struct reader r = reader_of(all); read_entry(&r, &entry);) {
        const struct service_origin *origin = &entry.origin;
        if ((origin->cgroup | origin->uid | origin->shim | origin->addresses[0]) != 0) {
            cache->locals[cache->local_count++] =
                (struct local_instance){*origin, bsearch(entry.hash, cache->tokens, count,
                                                         sizeof(*cache->tokens), compare_hashes)};
        }
        cache->shims += origin->shim != 0 ? hash_u64(origin->shim) : 0;
    }
    if (cache->known == NULL && cache->local_count > 0) {
        cache->known = mem_alloc_array(KNOWN_CONNECTIONS, sizeof(*cache->known));
    }
}

bool service_cache_refresh(struct service_cache *cache)
{
    if (cache->version == atomic_load(&published.version)) {
        return false;
    }
    free_directory(cache);
    (void)pthread_mutex_lock(&published.lock);
    cache->version = atomic_load(&published.version);
    CHECK_OK(buf_append(&cache->directory, buf_bytes(&published.directory)));
    (void)pthread_mutex_unlock(&published.lock);
    index_directory(cache);
    return true;
}

void service_cache_attach(struct service_cache *cache, struct access_table *table)
{
    if (table != NULL) {
        access_table_set_services(table, cache->tokens, cache->token_count,
                                  (struct access_members){cache->members, cache->member_count});
    }
}

/* ---- waiting for the directory --------------------------------------------------------------- */

/* The publisher changes the version first, so this reads it last. */
static bool is_pending(const struct service_cache *cache)
{
    return loop_now(cache->loop) < cache->searches_paid_at ||
           loop_now(cache->loop) < atomic_load(&published.pending_until) ||
           cache->version != atomic_load(&published.version);
}

bool service_cache_is_pending(const struct service_cache *cache)
{
    return cache != NULL && is_pending(cache);
}

static bool enforces_isolation(const struct service_cache *cache)
{
    return cache->has_isolated || atomic_load(&published.has_started_isolated);
}

/* False if the identities of services only serve to predict denials. */
static bool enforces_identities(struct node_edge *edge, const struct service_cache *cache)
{
    return enforces_isolation(cache) || access_is_on(token_cache_table_unconfirmed(edge));
}

bool token_cache_services_are_pending(struct node_edge *edge)
{
    const struct service_cache *cache = token_cache_services(edge);
    return cache != NULL && (cache->version == 0 || enforces_identities(edge, cache)) &&
           is_pending(cache);
}

bool token_cache_isolation_is_pending(struct node_edge *edge)
{
    const struct service_cache *cache = token_cache_services(edge);
    return cache != NULL && (cache->version == 0 || enforces_isolation(cache)) && is_pending(cache);
}

static void on_wait_timer(struct loop_timer *timer)
{
    service_cache_complete_waits(CONTAINER_OF(timer, struct service_cache, timer));
}

void token_cache_await_services(struct node_edge *edge, struct token_cache_catch_up_wait *wait)
{
    struct service_cache *cache = token_cache_services(edge);
    /* Instances that start later do not prolong the wait. */
    if (list_empty(&cache->waits)) {
        const clk_ns until = atomic_load(&published.pending_until);
        loop_timer_set(cache->loop, &cache->timer, max_u64(until, loop_now(cache->loop) + CLK_S(1)),
                       on_wait_timer);
    }
    list_push_back(&cache->waits, &wait->link);
}

void service_cache_complete_waits(struct service_cache *cache)
{
    if (list_empty(&cache->waits) || (is_pending(cache) && loop_timer_is_set(&cache->timer))) {
        return;
    }
    struct list due;
    list_init(&due);
    for (struct list *link; (link = list_pop_front(&cache->waits)) != NULL;) {
        list_push_back(&due, link);
    }
    loop_timer_cancel(cache->loop, &cache->timer);
    LIST_DRAIN (struct token_cache_catch_up_wait, wait, &due, link) {
        wait->done(wait, ERR_OK);
    }
}

/* ---- connections ----------------------------------------------------------------------------- */

/* If both have a cgroup, only that counts: the instance's user may also run other programs, such as
 * a proxy. */
static bool may_have_opened(const struct service_origin *origin, const struct conn_origin *socket)
{
    return socket->inode != 0 && (origin->cgroup == 0 || socket->cgroup == 0);
}

/* Sets known->shim for a socket of this process's user. Returns false if the search is put off. */
static bool search_shims(struct service_cache *cache, const struct conn_origin *socket,
                         struct known_connection *known, bool is_enforced)
{
    const clk_ns now = loop_now(cache->loop);
    uint64_t steps = 0;
    if (known->shim != 0 || known->searched_shims == cache->shims) {
        return true;
    }
    if (!is_enforced && now < cache->searches_paid_at) {
        return false;
    }
    for (size_t i = 0; i < cache->local_count && known->shim == 0; i++) {
        const struct service_origin *origin = &cache->locals[i].origin;
        if (origin->shim != 0 && may_have_opened(origin, socket) &&
            conn_origin_is_below(socket, origin->shim, &steps)) {
            known->shim = origin->shim;
        }
    }
    known->searched_shims = cache->shims;
    const clk_ns from = max_u64(cache->searches_paid_at, now - min_u64(now, SEARCH_CREDIT_MAX));
    cache->searches_paid_at = is_enforced ? 0 : from + steps * SEARCH_STEP_PRICE;
    return true;
}

static const struct access_holder *find_process(const struct service_cache *cache,
                                                const struct conn_origin *socket, uint32_t shim)
{
    for (size_t i = 0; i < cache->local_count && socket->cgroup != 0; i++) {
        if (cache->locals[i].origin.cgroup == socket->cgroup) {
            return &cache->locals[i].token->holder;
        }
    }
    for (size_t i = 0; i < cache->local_count; i++) {
        const struct service_origin *origin = &cache->locals[i].origin;
        if (may_have_opened(origin, socket) &&
            (shim != 0 ? origin->shim == shim : origin->uid != 0 && origin->uid == socket->uid)) {
            return &cache->locals[i].token->holder;
        }
    }
    return NULL;
}

static const struct access_holder *find_container(const struct service_cache *cache,
                                                  const struct net_addr *peer)
{
    if (peer->sa.any.sa_family != AF_INET) {
        return NULL;
    }
    const uint32_t address = ntohl(peer->sa.v4.sin_addr.s_addr);
    for (size_t i = 0; i < cache->local_count; i++) {
        const struct service_origin *origin = &cache->locals[i].origin;
        if (origin->addresses[0] == address || origin->addresses[1] == address) {
            return &cache->locals[i].token->holder;
        }
    }
    return NULL;
}

const struct access_holder *token_cache_service_of_connection(struct node_edge *edge,
                                                              const struct conn *conn)
{
    struct service_cache *cache = token_cache_services(edge);
    const uint64_t cookie =
        cache != NULL && cache->local_count > 0 && conn != NULL ? conn_cookie(conn) : 0;
    if (cookie == 0) {
        return NULL;
    }
    struct known_connection *known = &cache->known[cookie % KNOWN_CONNECTIONS];
    if (known->cookie != cookie) {
        *known = (struct known_connection){.cookie = cookie};
    } else if (known->version == cache->version) {
        return known->holder;
    }
    /* Any local process can bind a loopback address, so an address counts only without a socket. */
    struct conn_origin socket;
    const enum err err = conn_find_origin(conn, &socket);
    known->is_origin_lost = err == ERR_CLOSED || (err == ERR_OK && socket.inode == 0);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return NULL;
    }
    if (err == ERR_OK && socket.uid == geteuid() &&
        !search_shims(cache, &socket, known, enforces_identities(edge, cache))) {
        return NULL;
    }
    struct net_addr peer;
    known->version = cache->version;
    known->holder = err == ERR_OK ? find_process(cache, &socket, known->shim)
                    : conn_peer_addr(conn, &peer) == ERR_OK ? find_container(cache, &peer)
                                                            : NULL;
    if (err == ERR_NOT_FOUND && known->holder == NULL) {
        known->is_origin_lost = conn_origin_may_be_forgotten(conn);
    }
    return known->holder;
}

const struct access_holder *token_cache_service_of_sender(struct node_edge *edge,
                                                          const struct net_addr *from,
                                                          const struct net_addr *to, bool is_udp)
{
    const struct service_cache *cache = token_cache_services(edge);
    struct conn_origin socket;
    if (cache == NULL || !cache->has_isolated || cache->local_count == 0) {
        return NULL;
    }
    const struct access_holder *who =
        net_addr_is_loopback(from) ? NULL : find_container(cache, from);
    if (who == NULL && conn_origin_may_be_local(from, to) &&
        conn_origin_of_socket(from, to, is_udp, &socket) == ERR_OK) {
        who = find_process(cache, &socket, 0);
    }
    return who != NULL && who->table != NULL ? who : NULL;
}

const struct access_holder *token_cache_service_by_secret(struct node_edge *edge,
                                                          const uint8_t hash[ACCESS_HASH_BYTES])
{
    const struct service_cache *cache = token_cache_services(edge);
    if (cache == NULL || cache->token_count == 0) {
        return NULL;
    }
    const struct access_service_token *token =
        bsearch(hash, cache->tokens, cache->token_count, sizeof(*cache->tokens), compare_hashes);
    return token != NULL ? &token->holder : NULL;
}

bool token_cache_has_isolated_service(struct node_edge *edge)
{
    const struct service_cache *cache = token_cache_services(edge);
    return cache != NULL && cache->has_isolated;
}

const struct access_holder *token_cache_service_for_isolation(struct node_edge *edge,
                                                              const struct conn *conn,
                                                              const uint8_t *hash)
{
    if (!token_cache_has_isolated_service(edge)) {
        return NULL;
    }
    const struct access_holder *who =
        hash != NULL ? token_cache_service_by_secret(edge, hash) : NULL;
    who = who != NULL ? who : token_cache_service_of_connection(edge, conn);
    return who != NULL && who->table != NULL ? who : NULL;
}

bool token_cache_denies_call(struct node_edge *edge, const struct conn *conn, struct bytes service)
{
    const struct access_holder *who = token_cache_service_for_isolation(edge, conn, NULL);
    const struct service_cache *cache = token_cache_services(edge);
    if (who == NULL && conn != NULL && cache != NULL && cache->has_isolated &&
        cache->local_count > 0 &&
        cache->known[conn_cookie(conn) % KNOWN_CONNECTIONS].is_origin_lost) {
        const struct access_holder outsider = {.table = token_cache_table_unconfirmed(edge),
                                               .service = BYTES_LITERAL("unknown")};
        return access_isolation_denies_call(&outsider, service);
    }
    return access_isolation_denies_call(who, service);
}

void token_cache_record_lookup(struct node_edge *edge, const struct conn *conn,
                               struct bytes service)
{
    const struct access_holder *client =
        service.len > 0 ? token_cache_service_of_connection(edge, conn) : NULL;
    if (client != NULL) {
        dependencies_record(client->service, DEPENDENCY_LOOKUP, service,
                            loop_now(node_edge_loop(edge)));
    }
}
