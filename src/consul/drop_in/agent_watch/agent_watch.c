/* Runs the thread of the watches, and hands it the definitions from the configuration files. */
#include "agent_watch/agent_watch.h"

#include "agent_watch/agent_watch_priv.h"
#include "log/log.h"

#include <pthread.h>
#include <stdio.h>

/* What the thread of the watches shares with the threads that control it. */
struct agent_watch_thread_state {
    char origin[sizeof("https://") + NET_ADDR_TEXT_MAX]; /* empty if the API has no listener */
    pthread_t thread;

    pthread_mutex_t lock; /* guards the remaining members */
    struct loop *loop;    /* NULL until the thread is started */
    json_t *next;         /* definitions that the thread has not taken yet, or NULL */
    bool is_started;
    bool is_stopping;
};

static void watches_close_all(struct list *running, bool abandons_scripts)
{
    LIST_FOREACH_ENTRY (struct agent_watch, watch, running, link) {
        agent_watch_close(watch, abandons_scripts);
    }
}

static void *watch_thread_main(void *self)
{
    struct agent_watch_thread_state *watches = self;
    struct list running;
    list_init(&running);
    for (bool is_stopping = false; !is_stopping;) {
        loop_run(watches->loop);
        (void)pthread_mutex_lock(&watches->lock);
        json_t *specs = watches->next;
        watches->next = NULL;
        is_stopping = watches->is_stopping;
        (void)pthread_mutex_unlock(&watches->lock);
        if (specs != NULL || is_stopping) {
            watches_close_all(&running, is_stopping);
        }
        for (size_t i = 0; !is_stopping && i < json_array_size(specs); i++) {
            agent_watch_open(&running, watches->loop, watches->origin, json_array_get(specs, i));
        }
        json_decref(specs);
    }
    while (!list_empty(&running)) {
        loop_turn(watches->loop, CLK_NEVER);
    }
    return NULL;
}

/* Makes the thread take watches->next, and starts the thread if necessary. The caller holds the
 * lock. */
static void hand_specs_to_thread(struct agent_watch_thread_state *watches)
{
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 8};
    struct err_note note = {.text = "watches require ports.http or ports.https"};
    if (!watches->is_started || watches->next == NULL) {
        return;
    }
    if (watches->loop == NULL && json_array_size(watches->next) > 0) {
        if (watches->origin[0] == '\0' || loop_new(&config, &watches->loop, &note) != ERR_OK) {
            log_event(LOG_WATCH_FAILED, "detail=%s", note.text);
            return;
        }
        check_resource(pthread_create(&watches->thread, NULL, watch_thread_main, watches),
                       "create a thread");
    }
    if (watches->loop != NULL) {
        loop_stop(watches->loop);
    }
}

struct agent_watch_thread_state *agent_watches_new(const struct agent_conf *conf,
                                                   const struct agent_conf_addresses_and_keys *plan)
{
    struct agent_watch_thread_state *watches = mem_alloc(sizeof(*watches));
    const char *https = conf->config.cluster.http_tls;
    struct net_addr addr = plan->http[0];
    char text[NET_ADDR_TEXT_MAX];
    *watches = (struct agent_watch_thread_state){.lock = PTHREAD_MUTEX_INITIALIZER,
                                                 .next = json_deep_copy(conf->watches)};
    if (plan->http_count == 0 &&
        (https == NULL || net_addr_parse(bytes_of_str(https), &addr) != ERR_OK)) {
        return watches;
    }
    if (net_addr_is_any(&addr)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&addr), &addr));
    }
    (void)snprintf(watches->origin, sizeof(watches->origin), "%s://%s",
                   plan->http_count > 0 ? "http" : "https", net_addr_format(&addr, text));
    return watches;
}

void agent_watches_start(struct agent_watch_thread_state *watches)
{
    (void)pthread_mutex_lock(&watches->lock);
    if (!watches->is_started) {
        watches->is_started = true;
        hand_specs_to_thread(watches);
    }
    (void)pthread_mutex_unlock(&watches->lock);
}

void agent_watches_reload(struct agent_watch_thread_state *watches, const struct agent_conf *conf)
{
    (void)pthread_mutex_lock(&watches->lock);
    json_decref(watches->next);
    watches->next = json_deep_copy(conf->watches);
    hand_specs_to_thread(watches);
    (void)pthread_mutex_unlock(&watches->lock);
}

void agent_watches_free(struct agent_watch_thread_state *watches)
{
    (void)pthread_mutex_lock(&watches->lock);
    watches->is_stopping = true;
    (void)pthread_mutex_unlock(&watches->lock);
    if (watches->loop != NULL) {
        loop_stop(watches->loop);
        (void)pthread_join(watches->thread, NULL);
        loop_free(watches->loop);
    }
    json_decref(watches->next);
    mem_free(watches);
}
