/* The core of the prober: schedules the attempts of each check, chooses the address, and evaluates
 * the result. */
#include "prober/prober.h"

#include "check/check.h"
#include "map/map.h"
#include "mem/mem.h"
#include "net/net_error.h"
#include "prober/prober_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    HTTP_PORT = 80,
    HTTPS_PORT = 443,
    PAUSE_MIN_MS = 100, /* minimum pause between attempts, whatever the registered interval */
    FIRST_WITHIN_MS = 500,
    FIRSTS_PER_MS = 2,
    FIRST_AGAIN_MS = 1000,
    TIMEOUT_MS = 10000, /* Default timeout. This value and SCRIPT_TIMEOUT_MS are Consul's. */
    SCRIPT_TIMEOUT_MS = 30000
};

#define LOOKUP_VALID CLK_S(30)
#define TICK         CLK_MS(100)

static const struct probe_type_ops *probe_kind_for_type(enum registry_check_type type)
{
    static const struct probe_type_ops *const kinds[REGISTRY_CHECK_ALIAS + 1] = {
        [REGISTRY_CHECK_HTTP] = &PROBE_HTTP,     [REGISTRY_CHECK_TCP] = &PROBE_TCP,
        [REGISTRY_CHECK_UDP] = &PROBE_UDP,       [REGISTRY_CHECK_GRPC] = &PROBE_GRPC,
        [REGISTRY_CHECK_H2PING] = &PROBE_H2PING, [REGISTRY_CHECK_SCRIPT] = &PROBE_SCRIPT,
    };
    CHECK(type <= REGISTRY_CHECK_ALIAS);
    return kinds[type];
}

bool prober_runs(enum registry_check_type type)
{
    return probe_kind_for_type(type) != NULL;
}

/* ---- creating and closing the prober --------------------------------------------------------- */

struct prober *prober_new(struct loop *loop, struct tls_context *trust)
{
    struct prober *prober = mem_alloc(sizeof(*prober));
    prober->loop = loop;
    prober->trust = trust;
    list_init(&prober->network_slots.waiting);
    list_init(&prober->script_slots.waiting);
    prober->network_slots.free = PROBER_ATTEMPTS_MAX;
    prober->script_slots.free = PROBER_SCRIPTS_MAX;
    return prober;
}

static void free_prober(void *self)
{
    struct prober *prober = self;
    void (*on_closed)(void *) = prober->on_closed;
    void *for_whom = prober->on_closed_self;
    mem_free(prober);
    on_closed(for_whom);
}

struct resolver *prober_resolver(struct prober *prober)
{
    if (prober->resolver == NULL) {
        prober->resolver = resolver_new(prober->loop);
    }
    return prober->resolver;
}

static void close_resolver(struct loop_call *call)
{
    struct prober *prober = CONTAINER_OF(call, struct prober, close);
    if (prober->resolver != NULL) {
        resolver_close(prober->resolver, free_prober, prober);
    } else {
        free_prober(prober);
    }
}

static void close_prober_if_idle(struct prober *prober)
{
    if (prober->on_closed != NULL && prober->probes == 0) {
        loop_call_cancel(&prober->assign_slots);
        loop_timer_cancel(prober->loop, &prober->tick);
        loop_defer(prober->loop, &prober->close, close_resolver);
    }
}

void prober_close(struct prober *prober, void (*on_closed)(void *self), void *self)
{
    prober->on_closed = on_closed;
    prober->on_closed_self = self;
    if (prober->resolver != NULL) {
        resolver_cancel_all(prober->resolver);
    }
    close_prober_if_idle(prober);
}

static void free_probe(struct probe *probe)
{
    struct prober *prober = probe->prober;
    prober->never_run -= probe->has_run ? 0 : 1;
    prober->probes--;
    mem_free(probe->host);
    mem_free(probe->others);
    mem_free(probe);
    close_prober_if_idle(prober);
}

/* ---- running an attempt ---------------------------------------------------------------------- */

static void probe_current_address(struct probe *probe)
{
    probe->state = PROBE_RUNNING;
    if (probe->cfg.not_here != NULL && net_addr_is_loopback(&probe->addr)) {
        probe_finish_attempt(probe, REGISTRY_CRITICAL, bytes_of_str(probe->cfg.not_here));
    } else {
        probe->kind->start(probe);
    }
}

/* Stores the resolved addresses of the probe's host. The most recently used address stays first. */
static void set_probe_addrs(struct probe *probe, struct net_addr *addrs, size_t count)
{
    size_t first = 0;
    for (size_t i = 0; i < count; i++) {
        first = net_addr_eq(&addrs[i], &probe->addr) ? i : first;
    }
    probe->addr = addrs[first];
    addrs[first] = addrs[0];
    mem_free(probe->others);
    probe->others = count > 1 ? mem_alloc_array(count - 1, sizeof(*addrs)) : NULL;
    for (size_t i = 1; i < count; i++) {
        probe->others[i - 1] = addrs[i];
    }
    probe->other_count = (uint8_t)(count - 1);
    probe->untried = probe->other_count;
}

static void on_host_resolved(struct resolver_lookup *lookup, enum err err,
                             const struct resolver_result *found)
{
    struct probe *probe = CONTAINER_OF(lookup, struct probe, lookup);
    if (probe->is_stopped || err != ERR_OK) {
        probe_fail(probe, probe_error_text(err));
        return;
    }
    clk_ns valid = found->ttl < LOOKUP_VALID ? found->ttl : LOOKUP_VALID;
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    set_probe_addrs(probe, addrs, resolver_interleave_addr_families(found, probe->port, addrs));
    probe->known_until = loop_now(probe->prober->loop) + valid;
    probe_current_address(probe);
}

static struct probe_concurrency_limit *concurrency_slots_for_probe(struct probe *probe)
{
    return probe->kind == &PROBE_SCRIPT ? &probe->prober->script_slots
                                        : &probe->prober->network_slots;
}

static void rearm_loop_stall_timer(struct loop_timer *timer);

static void arm_loop_stall_timer(struct prober *prober)
{
    if (prober->network_slots.free < PROBER_ATTEMPTS_MAX) {
        loop_timer_after_if_unset(prober->loop, &prober->tick, TICK, rearm_loop_stall_timer);
    }
}

static void rearm_loop_stall_timer(struct loop_timer *timer)
{
    arm_loop_stall_timer(CONTAINER_OF(timer, struct prober, tick));
}

static void start_attempt(struct probe *probe)
{
    struct prober *prober = probe->prober;
    concurrency_slots_for_probe(probe)->free--;
    prober->never_run -= probe->has_run ? 0 : 1;
    arm_loop_stall_timer(prober);
    suspicion_start_attempt(&probe->attempts, loop_now(prober->loop),
                            loop_suspicion_lag(prober->loop));
    probe->has_run = true;
    probe->was_refused = false;
    probe->untried = probe->other_count;
    probe->state = PROBE_RUNNING;
    if (probe->kind == &PROBE_SCRIPT) {
        probe->kind->start(probe);
    } else if (probe->host[0] == '\0') {
        probe_fail(probe, "the address is not a valid HOST:PORT");
    } else if (loop_now(prober->loop) < probe->known_until) {
        probe_current_address(probe);
    } else {
        probe->state = PROBE_RESOLVING;
        resolver_start_lookup(prober_resolver(prober), probe->host, &probe->lookup,
                              on_host_resolved);
    }
}

static void start_waiting_probes(struct probe_concurrency_limit *slots)
{
    while (slots->free > 0 && !list_empty(&slots->waiting)) {
        start_attempt(CONTAINER_OF(list_pop_front(&slots->waiting), struct probe, wait_link));
    }
}

static void on_slot_freed(struct loop_call *call)
{
    struct prober *prober = CONTAINER_OF(call, struct prober, assign_slots);
    start_waiting_probes(&prober->network_slots);
    start_waiting_probes(&prober->script_slots);
}

static void on_probe_timer(struct loop_timer *timer)
{
    struct probe *probe = CONTAINER_OF(timer, struct probe, timer);
    struct probe_concurrency_limit *slots = concurrency_slots_for_probe(probe);
    probe->state = PROBE_WAITING;
    list_push_back(&slots->waiting, &probe->wait_link);
    start_waiting_probes(slots);
}

/* True if the timeout must be divided among several addresses. This does not apply to "localhost",
 * which is never resolved and whose addresses reject a connection immediately. */
static bool splits_timeout_among_addrs(const struct probe *probe)
{
    return probe->known_until != CLK_NEVER && probe->other_count > 0;
}

clk_ns probe_connect_timeout(const struct probe *probe)
{
    clk_ns timeout = CLK_MS(probe->def.timeout_ms);
    clk_ns spent = loop_now(probe->prober->loop) - probe->attempts.started_at;
    if (!splits_timeout_among_addrs(probe) || spent >= timeout) {
        return timeout;
    }
    return http_connect_share(timeout - spent, probe->untried);
}

/* ---- evaluating the result ------------------------------------------------------------------- */

/* Counts a result, and returns true if it has occurred often enough in a row to be reported. May
 * change `*status` from critical to warning while only the warning threshold is reached. */
static bool count_result_toward_threshold(struct probe *probe, enum registry_status *status)
{
    const struct registry_check_def *def = &probe->def;
    if (*status == REGISTRY_CRITICAL) {
        probe->successes = 0;
        probe->failures += probe->failures < UINT32_MAX ? 1 : 0;
        if (probe->failures >= def->failures_before_critical) {
            return true;
        }
        *status = REGISTRY_WARNING;
        return def->failures_before_warning > 0 && probe->failures >= def->failures_before_warning;
    }
    probe->failures = 0;
    probe->has_passed = true;
    probe->successes += probe->successes < UINT32_MAX ? 1 : 0;
    return probe->successes >= def->success_before_passing;
}

/* Schedules the next attempt in `ms`. The deadline is rounded to a whole millisecond, so that the
 * loop wakes only once for all probes due in that millisecond. */
static void schedule_next_attempt(struct probe *probe, uint64_t ms)
{
    struct loop *loop = probe->prober->loop;
    clk_ns at = loop_now(loop) + CLK_MS(ms + 1);
    probe->state = PROBE_PAUSING;
    loop_timer_set(loop, &probe->timer, at - at % CLK_MS(1), on_probe_timer);
}

/* Returns the pause before the next attempt. While failures are being counted against a healthy
 * status, the pause is never shorter than the interval, or the failure threshold would be reached
 * too early. */
static uint64_t next_pause_ms(struct probe *probe)
{
    uint64_t ms = probe->def.interval_ms > PAUSE_MIN_MS ? probe->def.interval_ms : PAUSE_MIN_MS;
    if (!probe->has_passed && probe->status == REGISTRY_CRITICAL) {
        uint64_t soon_ms = FIRST_AGAIN_MS;
        for (uint32_t i = 1; i < probe->failures && soon_ms < ms; i++) {
            soon_ms *= 2;
        }
        if (soon_ms < ms) {
            return soon_ms;
        }
    }
    if (probe->is_spread || (probe->failures > 0) != (probe->status == REGISTRY_CRITICAL)) {
        return ms;
    }
    probe->is_spread = true;
    return ms / 2 + rnd_below(loop_rnd(probe->prober->loop), ms);
}

static bool should_ignore_timeout(struct probe *probe, enum registry_status status)
{
    const struct loop *loop = probe->prober->loop;
    return suspicion_is_timeout_from_own_lag(&probe->attempts, status == REGISTRY_CRITICAL,
                                             CLK_MS(probe->def.timeout_ms), loop_now(loop),
                                             loop_suspicion_lag(loop));
}

void probe_finish_attempt(struct probe *probe, enum registry_status status, struct bytes output)
{
    struct prober *prober = probe->prober;
    struct probe_concurrency_limit *slots = concurrency_slots_for_probe(probe);
    void *attempt = probe->attempt;
    probe->attempt = NULL;
    slots->free++;
    if (!list_empty(&slots->waiting)) {
        loop_defer(prober->loop, &prober->assign_slots, on_slot_freed);
    }
    if (probe->is_stopped) {
        free_probe(probe);
    } else if (should_ignore_timeout(probe, status)) {
        schedule_next_attempt(probe,
                              PAUSE_MIN_MS + rnd_below(loop_rnd(prober->loop), FIRST_AGAIN_MS));
    } else {
        bool counts = count_result_toward_threshold(probe, &status);
        probe->status = counts ? status : probe->status;
        schedule_next_attempt(probe, next_pause_ms(probe));
        if (counts) {
            probe->cfg.on_verdict(probe->cfg.self, status, output);
        }
    }
    mem_free(attempt);
}

struct bytes probe_redacted_target(const struct probe *probe, struct buf *to)
{
    buf_init(to, (size_t)REGISTRY_URL_MAX * 8);
    return probe->kind == &PROBE_HTTP  ? registry_url_shown(probe->def.http, to)
           : probe->kind == &PROBE_TCP ? probe->def.tcp
                                       : probe->def.target;
}

void probe_fail(struct probe *probe, const char *why)
{
    char text[PROBE_TEXT_MAX];
    struct buf buffer;
    struct bytes shown = probe_redacted_target(probe, &buffer);
    (void)snprintf(text, sizeof(text), "%s %.*s: %s", probe->kind->verb, BYTES_PRINT(shown), why);
    buf_done(&buffer);
    probe_finish_attempt(probe, REGISTRY_CRITICAL, bytes_of_str(text));
}

const char *probe_error_text(enum err err)
{
    return err == ERR_TIMEOUT     ? "timed out waiting for a response"
           : err == ERR_NOT_FOUND ? "the host name did not resolve"
                                  : net_error_text(err);
}

void probe_try_next_address_or_fail(struct probe *probe, enum err err, const char *refusal)
{
    bool is_late =
        loop_now(probe->prober->loop) - probe->attempts.started_at >= CLK_MS(probe->def.timeout_ms);
    if ((err == ERR_TIMEOUT && is_late) || err == ERR_FULL || probe->is_stopped ||
        probe->untried == 0 || refusal[0] != '\0') {
        probe->was_refused = err == ERR_REFUSED;
        probe_fail(probe, refusal[0] != '\0' ? refusal : probe_error_text(err));
        return;
    }
    const struct net_addr before = probe->addr;
    struct net_addr *next = &probe->others[probe->other_count - probe->untried--];
    probe->addr = *next;
    *next = before;
    mem_free(probe->attempt);
    probe->attempt = NULL;
    probe_current_address(probe);
}

/* ---- starting and stopping a probe ----------------------------------------------------------- */

/* Splits "host:port". An empty host, as in ":5000", means localhost, as in Consul. */
static bool split_host_port(struct bytes text, char host[PROBE_HOST_MAX], uint16_t *ret_port)
{
    if (text_read_host_port(text, host, PROBE_HOST_MAX, ret_port) != ERR_OK) {
        return false;
    }
    if (host[0] == '\0') {
        memcpy(host, "localhost", sizeof("localhost"));
    }
    return true;
}

bool probe_split_authority(const struct text_url *url, char host[PROBE_HOST_MAX],
                           uint16_t *ret_port)
{
    struct bytes bare = url->authority;
    *ret_port = url->tls ? HTTPS_PORT : HTTP_PORT;
    bare.len -= bare.len > 0 && bare.data[bare.len - 1] == ':' ? 1 : 0; /* an empty port */
    if (bare.len > 2 && bare.data[0] == '[' && bare.data[bare.len - 1] == ']') {
        bare = bytes_of(bare.data + 1, bare.len - 2);
    }
    return split_host_port(url->authority, host, ret_port) ||
           bytes_to_cstr(bare, host, PROBE_HOST_MAX) == ERR_OK;
}

static void parse_probe_target(struct probe *probe)
{
    char host[PROBE_HOST_MAX];
    struct text_url url;
    struct bytes at = probe->kind == &PROBE_TCP ? probe->def.tcp : probe->def.target;
    at.len = probe->kind == &PROBE_GRPC ? bytes_find(at, '/') : at.len;
    bool found = probe->kind == &PROBE_HTTP
                     ? text_url_split(probe->def.http, &url) &&
                           probe_split_authority(&url, host, &probe->port)
                     : probe->kind != &PROBE_SCRIPT && split_host_port(at, host, &probe->port);
    probe->host = mem_strdup(found ? host : "");
    if (found && net_addr_make(bytes_of_str(host), probe->port, &probe->addr) == ERR_OK) {
        struct net_addr addrs[] = {probe->addr, net_addr_other(bytes_of_str(host), probe->port)};
        set_probe_addrs(probe, addrs, addrs[1].len > 0 ? 2 : 1);
        probe->known_until = CLK_NEVER;
    }
}

enum {
    SLICE_COUNT = 8
};

/* Returns pointers to all slices of a definition that determine what a probe sends and where it
 * sends it. */
static void list_check_def_text_fields(struct registry_check_def *def,
                                       struct bytes *ret_slices[SLICE_COUNT])
{
    struct bytes *all[SLICE_COUNT] = {&def->http,     &def->method,    &def->headers.items,
                                      &def->tcp,      &def->body,      &def->target,
                                      &def->tls_name, &def->args.items};
    memcpy(ret_slices, all, sizeof(all));
}

static uint64_t hash_check_definition(const struct registry_check *check)
{
    struct registry_check_def def = check->def;
    struct bytes *slices[SLICE_COUNT];
    const uint8_t flags[] = {(uint8_t)check->type, def.stays, def.tcp_tls, def.tls_any};
    uint64_t digest = hash_bytes((struct hash_seed){def.timeout_ms, def.interval_ms},
                                 bytes_of(flags, sizeof(flags)));
    list_check_def_text_fields(&def, slices);
    for (size_t i = 0; i < SLICE_COUNT; i++) {
        digest = hash_bytes((struct hash_seed){digest, 0}, *slices[i]);
    }
    return digest;
}

static struct probe *new_probe(struct registry_check_def def)
{
    struct bytes *slices[SLICE_COUNT];
    size_t size = 0;
    list_check_def_text_fields(&def, slices);
    for (size_t i = 0; i < SLICE_COUNT; i++) {
        size += slices[i]->len;
    }
    struct probe *probe = mem_alloc(sizeof(*probe) + size);
    uint8_t *at = probe->kept;
    for (size_t i = 0; i < SLICE_COUNT; i++) {
        bytes_copy(at, *slices[i]);
        slices[i]->data = at;
        at += slices[i]->len;
    }
    def.alias_node = def.alias_service = def.alias_token = bytes_of(NULL, 0);
    probe->def = def;
    return probe;
}

struct probe *probe_start(struct prober *prober, const struct probe_cfg *cfg)
{
    const struct registry_check *check = cfg->check;
    CHECK(prober_runs(check->type) && prober->on_closed == NULL);
    struct probe *probe = new_probe(check->def);
    probe->prober = prober;
    probe->kind = probe_kind_for_type(check->type);
    probe->cfg = *cfg;
    probe->cfg.check = NULL;
    probe->digest = hash_check_definition(check);
    probe->status = check->status;
    if (probe->def.timeout_ms == 0) {
        probe->def.timeout_ms = probe->kind == &PROBE_SCRIPT ? SCRIPT_TIMEOUT_MS : TIMEOUT_MS;
    }
    parse_probe_target(probe);
    prober->probes++;
    uint64_t within_ms = FIRST_WITHIN_MS + prober->never_run++ / FIRSTS_PER_MS;
    within_ms = check->def.interval_ms < within_ms ? check->def.interval_ms : within_ms;
    schedule_next_attempt(probe, rnd_below(loop_rnd(prober->loop), within_ms + 1));
    return probe;
}

void probe_stop(struct probe *probe)
{
    if (probe == NULL) {
        return;
    }
    probe->is_stopped = true;
    if (probe->state == PROBE_RUNNING) {
        probe->kind->cancel(probe);
    } else if (probe->state != PROBE_RESOLVING) {
        if (probe->state == PROBE_WAITING) {
            list_remove(&probe->wait_link);
        }
        loop_timer_cancel(probe->prober->loop, &probe->timer);
        free_probe(probe);
    }
}

bool probe_is_like(const struct probe *probe, const struct registry_check *check)
{
    return probe->digest == hash_check_definition(check);
}

void probe_adjust(struct probe *probe, const struct registry_check *check)
{
    probe->def.success_before_passing = check->def.success_before_passing;
    probe->def.failures_before_critical = check->def.failures_before_critical;
    probe->def.failures_before_warning = check->def.failures_before_warning;
    probe->def.output_max = check->def.output_max;
    probe->status = check->status;
}

bool probe_was_refused(const struct probe *probe)
{
    return probe->was_refused;
}

void probe_again(struct probe *probe)
{
    bool is_soon = !probe->has_passed && probe->failures < 2;
    probe->has_passed = false;
    if (is_soon || probe->status != REGISTRY_CRITICAL) {
        return;
    }
    probe->failures = 0;
    if (probe->state == PROBE_PAUSING) {
        schedule_next_attempt(probe, next_pause_ms(probe));
    }
}
