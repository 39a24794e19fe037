/* The nodes of a dev run: what they are started with, and what happens when one ends. */
#include "check/check.h"
#include "dev/dev_priv.h"
#include "mem/mem.h"

#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    TEXTS_CHUNK = 2048,
    TEXTS_MAX = 16 * 1024,
    SERVICE_PORTS = 79, /* between the base and the first gateway */
    BACKOFF_MS = 250,   /* doubled with every quick death */
    BACKOFF_DOUBLINGS_MAX = 5,
    QUICK_S = 10,       /* who lives longer begins with the shortest back-off again */
    FIRST_MOMENTS_S = 3 /* who fails in them at its first start was started wrongly */
};

/* ---- arguments ------------------------------------------------------------------------------- */

/* Appends an argument, printf style. */
static void add(struct dev_child *child, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void add(struct dev_child *child, const char *format, ...)
{
    size_t at = 0;
    while (child->argv[at] != NULL) {
        at++;
    }
    char text[DEV_PATH_MAX * 2];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    char *copy = arena_alloc(&child->texts, (size_t)len + 1);
    CHECK(len >= 0 && (size_t)len < sizeof(text) && copy != NULL && at + 1 < DEV_ARGS_MAX);
    memcpy(copy, text, (size_t)len + 1);
    child->argv[at] = copy;
}

static struct dev_child *new_child(struct dev *dev, const char *name)
{
    CHECK(dev->child_count < DEV_NODES_MAX);
    struct dev_child *child = &dev->children[dev->child_count++];
    child->dev = dev;
    child->run = &child->runs[0];
    child->runs[0].child = child;
    child->runs[1].child = child;
    (void)snprintf(child->name, sizeof(child->name), "%s", name);
    arena_init(&child->texts, TEXTS_CHUNK, TEXTS_MAX);
    return child;
}

enum err dev_child_node(struct dev *dev, uint32_t number, struct err_note *note)
{
    char name[16];
    char peers[DEV_NODES_MAX * (DEV_ADDR_MAX + 4)] = "";
    (void)snprintf(name, sizeof(name), "n%u", number + 1);
    for (uint32_t i = 0; i < dev->node_count; i++) {
        size_t len = strlen(peers);
        (void)snprintf(peers + len, sizeof(peers) - len, "%s%u=%s", i == 0 ? "" : ",", i + 1,
                       dev->places[i].peer);
    }
    const struct dev_place *place = &dev->places[number];
    struct dev_child *child = new_child(dev, name);
    char output[sizeof(child->output)]; /* beside: both paths lie in the same object */
    if (snprintf(output, sizeof(output), "%s/flotilla.log", place->dir) >= (int)sizeof(output)) {
        return err_note_set(note, ERR_FULL, "the path of the data directory is too long");
    }
    memcpy(child->output, output, sizeof(output));
    add(child, "%s", dev->exe);
    add(child, "server");
    add(child, "--id=%u", number + 1);
    add(child, "--name=%s", name);
    add(child, "--data=%s", place->dir);
    add(child, "--http=%s", place->http);
    add(child, "--gateway=%s", place->gateway);
    add(child, "--zookeeper=%s", place->zookeeper);
    add(child, "--eureka=%s", place->eureka);
    add(child, "--dns=%s", place->dns);
    add(child, "--nats=%s", place->nats);
    add(child, "--nats-monitor=%s", place->nats_monitor);
    add(child, "--loki=%s", place->loki);
    add(child, "--syslog=%s", place->syslog);
    add(child, "--otlp-http=%s", place->otlp_http);
    add(child, "--otlp-grpc=%s", place->otlp_grpc);
    add(child, "--zipkin=%s", place->zipkin);
    add(child, "--peer-listen=%s", place->peer);
    add(child, "--peers=%s", peers);
    if (strcmp(place->nacos, "off") != 0) {
        add(child, "--nacos=%s", place->nacos);
    }
    if (dev->options.https) {
        add(child, "--gateway-tls=%s", place->gateway_tls);
    }
    if (dev->secret_file[0] != '\0') {
        add(child, "--secret-file=%s", dev->secret_file);
    }
    /* So what is spread over zones is on both sides when the last node is cut off. */
    add(child, "--labels=zone=%c", number + 1 < dev->node_count ? 'a' : 'b');
    if (dev->options.port_base != DEV_OPTIONS_DEFAULT.port_base) {
        const unsigned base = (unsigned)dev->options.port_base;
        add(child, "--fleet-ports=%u-%u", base + 1, base + SERVICE_PORTS);
    }
    /* Use the old flag names, which every released binary accepts as well. */
    add(child, "--loop=%s", dev->options.loop);
    add(child, "--edges=%llu", (unsigned long long)dev->options.io_threads);
    add(child, "--log-level=%s", dev->options.log_level);
    add(child, "--access-log=%s/access.log", place->dir);
    add(child, "--dev-cuts=%s/" DEV_CUTS, dev->dir);
    add(child, "--take-over"); /* when it is replaced; else there is nobody */
    return ERR_OK;
}

/* ---- life and death -------------------------------------------------------------------------- */

/* The last line of its log: what a program that could not start said. */
static void print_last_line(const struct dev_child *child)
{
    FILE *file = fopen(child->output, "re");
    char line[1024];
    char last[1024] = "";
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        memcpy(last, line, sizeof(last));
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    last[strcspn(last, "\n")] = '\0';
    (void)fprintf(stderr,
                  "  %s\n"
                  "  (last line of %s)\n",
                  last, child->output);
}

static void on_restart(struct loop_timer *timer)
{
    struct dev_child *child = CONTAINER_OF(timer, struct dev_child, restart);
    struct err_note note = {{0}};
    if (dev_child_start(child, &note) != ERR_OK) {
        (void)fprintf(stderr, "flotilla dev: %s: %s\n", child->name, note.text);
        dev_stop(child->dev, 1);
    }
}

static void restart_later(struct dev_child *child, clk_ns lived)
{
    if (lived >= CLK_S(QUICK_S)) {
        child->quick_deaths = 0;
    }
    unsigned doublings =
        child->quick_deaths < BACKOFF_DOUBLINGS_MAX ? child->quick_deaths : BACKOFF_DOUBLINGS_MAX;
    unsigned wait_ms = (unsigned)BACKOFF_MS << doublings;
    child->quick_deaths++;
    (void)printf("%s will be restarted in %u ms\n", child->name, wait_ms);
    (void)fflush(stdout);
    struct loop *loop = child->dev->loop;
    loop_timer_set(loop, &child->restart, loop_now(loop) + CLK_MS(wait_ms), on_restart);
}

static void say_end(const struct dev_child *child, pid_t pid, int exit_code, int signal)
{
    if (signal != 0) {
        (void)printf("%s (process %d) was killed by signal %d (%s)\n", child->name, (int)pid,
                     signal, sigdescr_np(signal));
    } else {
        (void)printf("%s (process %d) exited with code %d\n", child->name, (int)pid, exit_code);
    }
    (void)fflush(stdout);
    if (exit_code > 0) {
        print_last_line(child);
    }
}

/* One of the two processes of a node that is being replaced. */
static void on_replaced(struct dev_child *child, struct dev_run *run, int exit_code, int signal)
{
    pid_t pid = run->process.pid;
    if (run == child->before) {
        (void)printf("%s: process %d has replaced process %d\n", child->name,
                     (int)child->run->process.pid, (int)pid);
        (void)fflush(stdout);
    } else {
        say_end(child, pid, exit_code, signal);
        child->run = child->before; /* it goes on */
        child->dev->to_replace = child->dev->node_count;
    }
    child->before = NULL;
    dev_replace_goes_on(child->dev);
}

static void on_ended(struct process *process, int exit_code, int signal)
{
    struct dev_run *run = CONTAINER_OF(process, struct dev_run, process);
    struct dev_child *child = run->child;
    struct dev *dev = child->dev;
    clk_ns lived = loop_now(dev->loop) - child->started_at;
    if (child->before != NULL && dev->phase == DEV_RUNNING) {
        on_replaced(child, run, exit_code, signal);
        return;
    }
    if (run == child->before) {
        child->before = NULL;
    } else {
        child->running = false;
    }
    if (dev->phase != DEV_RUNNING) {
        dev_stop_goes_on(dev);
        return;
    }
    if (child->held) {
        if (child->wanted) {
            dev_start(child);
        }
        return;
    }
    say_end(child, process->pid, exit_code, signal);
    if (exit_code > 0 && child->starts == 1 && lived < CLK_S(FIRST_MOMENTS_S)) {
        dev_stop(dev, 1);
    } else if (!dev->options.no_restart) {
        restart_later(child, lived);
    }
}

static enum err start_run(struct dev_run *run, struct err_note *note)
{
    struct dev_child *child = run->child;
    struct process_spec spec = {
        .argv = child->argv,
        .output_path = child->output,
        .die_with_parent = true,
        .own_group = true, /* Ctrl-C is for us: we stop the others in order */
    };
    struct loop *loop = child->dev->loop;
    enum err err = process_spawn(&run->process, loop, &spec, on_ended, note);
    if (err == ERR_OK) {
        child->starts++;
        child->started_at = loop_now(loop);
    }
    return err;
}

enum err dev_child_start(struct dev_child *child, struct err_note *note)
{
    enum err err = start_run(child->run, note);
    child->running = err == ERR_OK;
    return err;
}

enum err dev_child_replace(struct dev_child *child, struct err_note *note)
{
    struct dev_run *next = &child->runs[child->run == &child->runs[0] ? 1 : 0];
    enum err err = start_run(next, note);
    if (err == ERR_OK) {
        child->before = child->run;
        child->run = next;
    }
    return err;
}
