/* Load generator for key-value stores: N connections with M operations under way on each.
 *
 * usage: load [--system http|etcd|zookeeper] [--op put|fill|stale|consistent] [--connections N]
 *             [--ahead N] [--value BYTES] [--keys N] [--seconds N] [--warm MS] HOST:PORT...
 *
 * http is Flotilla's KV API (or any HTTP/1.1 server: reads ask for the same path), etcd its v3 API
 * (gRPC over HTTP/2), zookeeper its client protocol. Connections are spread over the addresses.
 * Values, each another one, go under random keys of `bench/000000` on; fill writes every key once
 * and is counted from its first to its last answer, everything else for SECONDS after WARM
 * milliseconds. Prints one line of JSON: operations per second, latency quantiles, how many were
 * refused or lost, and the generator's own CPU time per operation. Exit status 1 when any was. */
#include "load.h"

#include "mem/mem.h"
#include "metrics/metrics.h"

#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    BUFFER_MAX = 64 * 1024 * 1024,
    ADDRESSES_MAX = 16
};

/* How long answers may take after the end. */
#define END_TIMEOUT CLK_S(10)

struct load_config load_config = {
    .protocol = &load_http,
    .op = LOAD_PUT,
    .keys = 100000,
    .ahead = 1,
};

static struct {
    struct loop *loop;
    struct loop_timer timer;
    struct net_addr addresses[ADDRESSES_MAX];
    size_t address_count;
    struct load_link *links;
    uint32_t link_count;
    uint32_t open;
    clk_ns seconds;
    clk_ns warm;
    clk_ns from; /* counted are operations that end from here */
    clk_ns until;
    clk_ns last;
    clk_ns cpu_from;
    uint8_t *value;    /* the bytes of load_config.value */
    uint32_t next_key; /* of a fill */
    uint64_t under_way;
    uint64_t done;
    uint64_t bad;
    struct metric_hist latency;
} run = {.seconds = CLK_S(5), .warm = CLK_MS(500), .link_count = 1};

static clk_ns cpu_now(void)
{
    struct rusage used;
    (void)getrusage(RUSAGE_SELF, &used);
    return CLK_S(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
           CLK_US(used.ru_utime.tv_usec + used.ru_stime.tv_usec);
}

static _Noreturn void die(const char *what)
{
    (void)fprintf(stderr, "load: %s\n", what);
    exit(2);
}

/* ---- connections ----------------------------------------------------------------------------- */

static void on_closed(struct tcp_conn *conn)
{
    struct load_link *link = CONTAINER_OF(conn, struct load_link, conn);
    load_config.protocol->close(link);
    run.open--;
    if (run.open == 0) {
        loop_stop(run.loop);
    }
}

static void finish(struct load_link *link)
{
    if (!tcp_is_closing(&link->conn)) {
        tcp_close(&link->conn, on_closed);
    }
}

static void fail(struct load_link *link)
{
    if (!link->failed) {
        uint64_t lost = load_config.ahead - link->idle_count;
        link->failed = true;
        run.bad += lost == 0 ? 1 : lost;
        run.under_way -= lost;
        finish(link);
    }
}

static void flush(struct load_link *link);

static void on_sent(struct tcp_send_req *req, enum err err)
{
    struct load_link *link = CONTAINER_OF(req, struct load_link, req);
    link->in_send = false;
    buf_clear(&link->sending);
    if (err == ERR_OK) {
        flush(link);
    } /* a failed send is followed by a failed receive */
}

static void flush(struct load_link *link)
{
    if (link->in_send || link->out.len == 0 || tcp_is_closing(&link->conn)) {
        return;
    }
    struct buf gathered = link->out;
    link->out = link->sending;
    link->sending = gathered;
    link->in_send = true;
    link->iov = (struct iovec){gathered.data, gathered.len};
    tcp_send(&link->conn, &link->req, &link->iov, 1, on_sent);
}

/* ---- operations ------------------------------------------------------------------------------ */

size_t load_key(uint32_t key, char dest[LOAD_KEY_MAX])
{
    int len = snprintf(dest, LOAD_KEY_MAX, "bench/%06u", key);
    return (size_t)len;
}

void load_out(struct load_link *link, struct bytes data)
{
    if (buf_append(&link->out, data) != ERR_OK) {
        die("too much to send");
    }
}

void load_push_order(struct load_link *link, uint32_t slot)
{
    link->order[link->ordered++ % LOAD_AHEAD_MAX] = slot;
}

void load_answered_next(struct load_link *link, bool good)
{
    CHECK(link->answered < link->ordered);
    load_answered(link, link->order[link->answered++ % LOAD_AHEAD_MAX], good);
}

static bool may_start(void)
{
    return load_config.op == LOAD_FILL ? run.next_key < load_config.keys
                                       : loop_now(run.loop) < run.until;
}

/* A write of what is there already changes no row, and would cost less than a write does. */
static void change_value(void)
{
    for (size_t i = 0; i < load_config.value.len; i++) {
        run.value[i] = run.value[i] == 'z' ? 'a' : (uint8_t)(run.value[i] + 1);
        if (run.value[i] != 'a') {
            return;
        }
    }
}

static void start_more(struct load_link *link)
{
    while (link->ready && !link->failed && link->idle_count > 0 && may_start()) {
        uint32_t slot = link->idle[--link->idle_count];
        uint32_t key = load_config.op == LOAD_FILL
                           ? run.next_key++
                           : (uint32_t)rnd_below(loop_rnd(run.loop), load_config.keys);
        link->started[slot] = loop_now(run.loop);
        run.under_way++;
        change_value();
        load_config.protocol->request(link, slot, key);
    }
    flush(link);
}

void load_answered(struct load_link *link, uint32_t slot, bool good)
{
    clk_ns now = loop_now(run.loop);
    link->idle[link->idle_count++] = slot;
    run.under_way--;
    run.last = now;
    if (!good) {
        run.bad++;
    } else if (now >= run.from && (now < run.until || load_config.op == LOAD_FILL)) {
        run.done++;
        metric_hist_add(&run.latency, (now - link->started[slot]) / CLK_US(1));
    }
}

static void end_if_done(void)
{
    if (run.under_way > 0 || may_start()) {
        return;
    }
    for (uint32_t i = 0; i < run.link_count; i++) {
        finish(&run.links[i]);
    }
}

static void on_recv(struct tcp_conn *conn, enum err err, struct bytes data)
{
    struct load_link *link = CONTAINER_OF(conn, struct load_link, conn);
    if (err != ERR_OK || data.len == 0 || buf_append(&link->in, data) != ERR_OK ||
        !load_config.protocol->received(link)) {
        fail(link);
    } else {
        start_more(link);
    }
    end_if_done();
}

void load_ready(struct load_link *link)
{
    link->ready = true;
}

static void on_connect(struct tcp_conn *conn, enum err err)
{
    struct load_link *link = CONTAINER_OF(conn, struct load_link, conn);
    if (err != ERR_OK) {
        fail(link);
        return;
    }
    tcp_recv_start(conn, on_recv);
    load_config.protocol->open(link);
    start_more(link);
}

/* ---- time ------------------------------------------------------------------------------------ */

static void on_lost(struct loop_timer *timer)
{
    (void)timer;
    for (uint32_t i = 0; i < run.link_count; i++) {
        fail(&run.links[i]);
    }
}

static void on_end(struct loop_timer *timer)
{
    loop_timer_set(run.loop, timer, loop_now(run.loop) + END_TIMEOUT, on_lost);
    end_if_done();
}

static void on_warm(struct loop_timer *timer)
{
    run.cpu_from = cpu_now();
    loop_timer_set(run.loop, timer, run.until, on_end);
}

/* ---- the run --------------------------------------------------------------------------------- */

static void open_links(void)
{
    run.links = mem_alloc_array(run.link_count, sizeof(*run.links));
    for (uint32_t i = 0; i < run.link_count; i++) {
        struct load_link *link = &run.links[i];
        link->number = i;
        buf_init(&link->out, BUFFER_MAX);
        buf_init(&link->sending, BUFFER_MAX);
        buf_init(&link->in, BUFFER_MAX);
        for (uint32_t slot = load_config.ahead; slot > 0; slot--) {
            link->idle[link->idle_count++] = slot - 1;
        }
        run.open++;
        tcp_connect(&link->conn, run.loop, &run.addresses[i % run.address_count], CLK_S(5),
                    on_connect);
        loop_turn(run.loop, 0);
    }
}

static void report(void)
{
    bool fill = load_config.op == LOAD_FILL;
    clk_ns took = fill ? run.last - run.from : run.until - run.from;
    uint64_t done = run.done == 0 ? 1 : run.done;
    (void)printf("{\"per_s\":%.1f,\"p50_us\":%llu,\"p99_us\":%llu,\"count\":%llu,\"bad\":%llu,"
                 "\"generator_cpu_us\":%.2f}\n",
                 (double)run.done * (double)CLK_S(1) / (double)took,
                 (unsigned long long)metric_hist_quantile(&run.latency, 0.5),
                 (unsigned long long)metric_hist_quantile(&run.latency, 0.99),
                 (unsigned long long)run.done, (unsigned long long)run.bad,
                 (double)(cpu_now() - run.cpu_from) / (double)CLK_US(1) / (double)done);
}

static void take_system(const char *name)
{
    static const struct load_protocol *const all[] = {&load_http, &load_etcd, &load_zookeeper};
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++) {
        if (strcmp(all[i]->name, name) == 0) {
            load_config.protocol = all[i];
            return;
        }
    }
    die("--system http, etcd or zookeeper");
}

static void take_op(const char *name)
{
    static const char *const names[] = {"put", "fill", "stale", "consistent"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (strcmp(names[i], name) == 0) {
            load_config.op = (enum load_op)i;
            return;
        }
    }
    die("--op put, fill, stale or consistent");
}

static size_t take_options(int argc, char **argv)
{
    static const struct option options[] = {
        {"system", required_argument, NULL, 's'},
        {"op", required_argument, NULL, 'o'},
        {"connections", required_argument, NULL, 'c'},
        {"ahead", required_argument, NULL, 'a'},
        {"value", required_argument, NULL, 'v'},
        {"keys", required_argument, NULL, 'k'},
        {"seconds", required_argument, NULL, 't'},
        {"warm", required_argument, NULL, 'w'},
        {NULL, 0, NULL, 0},
    };
    size_t value = 100;
    for (int c; (c = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        unsigned long number = optarg == NULL ? 0 : strtoul(optarg, NULL, 10);
        switch (c) {
        case 's':
            take_system(optarg);
            break;
        case 'o':
            take_op(optarg);
            break;
        case 'c':
            run.link_count = (uint32_t)number;
            break;
        case 'a':
            load_config.ahead = (uint32_t)number;
            break;
        case 'v':
            value = number;
            break;
        case 'k':
            load_config.keys = (uint32_t)number;
            break;
        case 't':
            run.seconds = CLK_S(number);
            break;
        case 'w':
            run.warm = CLK_MS(number);
            break;
        default:
            die("see the head of bench/load.c for its options");
        }
    }
    return value;
}

static void take_addresses(int argc, char **argv)
{
    for (int i = optind; i < argc && run.address_count < ADDRESSES_MAX; i++) {
        if (net_addr_parse(bytes_of_str(argv[i]), &run.addresses[run.address_count++]) != ERR_OK) {
            die("an address is HOST:PORT");
        }
    }
    if (run.address_count == 0 || run.link_count == 0 || load_config.ahead == 0 ||
        load_config.ahead > LOAD_AHEAD_MAX || run.seconds == 0 || load_config.keys == 0) {
        die("see the head of bench/load.c for its options");
    }
}

int main(int argc, char **argv)
{
    size_t size = take_options(argc, argv);
    take_addresses(argc, argv);
    run.value = mem_alloc(size + 1);
    struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .seed = (uint64_t)getpid()};
    struct err_note note = {{0}};
    if (loop_new(&config, &run.loop, &note) != ERR_OK) {
        die(note.text);
    }
    for (size_t i = 0; i < size; i++) {
        run.value[i] = (uint8_t)('a' + rnd_below(loop_rnd(run.loop), 26));
    }
    load_config.value = bytes_of(run.value, size);
    run.from = loop_now(run.loop) + (load_config.op == LOAD_FILL ? 0 : run.warm);
    run.until = load_config.op == LOAD_FILL ? CLK_NEVER : run.from + run.seconds;
    if (load_config.op != LOAD_FILL) {
        loop_timer_set(run.loop, &run.timer, run.from, on_warm);
    }
    open_links();
    loop_run(run.loop);
    report();
    for (uint32_t i = 0; i < run.link_count; i++) {
        buf_done(&run.links[i].out);
        buf_done(&run.links[i].sending);
        buf_done(&run.links[i].in);
    }
    loop_timer_cancel(run.loop, &run.timer);
    mem_free(run.links);
    mem_free(run.value);
    loop_free(run.loop);
    return run.bad == 0 ? 0 : 1;
}
