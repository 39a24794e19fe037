/* Keeps a fixed table of recent losses, and turns it into problems. See dropped_data.h. */
#include "dropped_data/dropped_data.h"

#include "clk/clk_now.h"
#include "controller/controller.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "problem_monitor/problem_monitor.h"
#include "text/text.h"

#include <stdio.h>

#define OTHER_SERVICES "other services"

enum {
    LOSS_NAME_MAX = 128
};

/* The losses of one service and signal. The sender and the reason are those of the last loss. */
struct recent_loss {
    uint64_t listed_until_s; /* uptime */
    enum dropped_signal signal;
    uint64_t entries;
    uint64_t batches;
    char service[LOSS_NAME_MAX + 1];
    char sender[LOSS_NAME_MAX + 1];
    char reason[ERR_NOTE_MAX];
};

struct dropped_data {
    struct controller controller;
    struct problem_source source;
    pthread_mutex_t lock; /* guards `losses` */
    /* The last DROPPED_SIGNALS entries are those of OTHER_SERVICES. */
    struct recent_loss losses[DROPPED_DATA_SERVICES_MAX + DROPPED_SIGNALS];
};

static uint64_t uptime_s(void)
{
    return (uint64_t)clk_uptime_us() / 1000000;
}

/* Copies an untrusted text as a string of printable UTF-8. */
static void copy_printable(char *dest, size_t size, struct bytes text)
{
    text = text_truncate(text, size - 1);
    bytes_copy((uint8_t *)dest, text);
    text_hide_controls((uint8_t *)dest, text.len);
    dest[text.len] = '\0';
}

static struct recent_loss *find_or_add_loss(struct dropped_data *dropped, const char *service,
                                            enum dropped_signal signal, uint64_t now_s)
{
    struct recent_loss *loss = NULL;
    for (size_t i = 0; i < DROPPED_DATA_SERVICES_MAX; i++) {
        struct recent_loss *other = &dropped->losses[i];
        if (other->listed_until_s <= now_s) {
            loss = other;
        } else if (other->signal == signal && strcmp(other->service, service) == 0) {
            return other;
        }
    }
    if (loss == NULL) {
        loss = &dropped->losses[DROPPED_DATA_SERVICES_MAX + (size_t)signal];
        service = OTHER_SERVICES;
    }
    if (loss->listed_until_s <= now_s) {
        *loss = (struct recent_loss){.signal = signal};
        (void)snprintf(loss->service, sizeof(loss->service), "%s", service);
    }
    return loss;
}

void dropped_data_record(struct dropped_data *dropped, const struct dropped_data_report *report)
{
    if (report->entries == 0 && report->batches == 0) {
        return;
    }
    char service[LOSS_NAME_MAX + 1];
    copy_printable(service, sizeof(service),
                   report->service.len > 0 ? report->service : report->sender);
    const uint64_t now_s = uptime_s();
    mutex_lock(&dropped->lock);
    struct recent_loss *loss = find_or_add_loss(dropped, service, report->signal, now_s);
    loss->listed_until_s = now_s + DROPPED_DATA_LISTED_S;
    loss->entries += report->entries;
    loss->batches += report->batches;
    copy_printable(loss->sender, sizeof(loss->sender), report->sender);
    copy_printable(loss->reason, sizeof(loss->reason), bytes_of_str(report->reason));
    mutex_unlock(&dropped->lock);
}

static enum err collect_recent_losses(struct problem_source *source, struct problem_list *found)
{
    static const char *const SIGNALS[DROPPED_SIGNALS] = {"logs", "metrics", "traces"};
    struct dropped_data *dropped = CONTAINER_OF(source, struct dropped_data, source);
    const uint64_t now_s = uptime_s();
    mutex_lock(&dropped->lock);
    for (size_t i = 0; i < COUNT_OF(dropped->losses); i++) {
        const struct recent_loss *loss = &dropped->losses[i];
        if (loss->listed_until_s > now_s) {
            problem_add(found,
                        &(struct problem){.code = PROBLEM_TELEMETRY_DROPPED,
                                          .subject = bytes_of_str(loss->service),
                                          .part = bytes_of_str(SIGNALS[loss->signal]),
                                          .params = {PROBLEM_STRING("sender", loss->sender),
                                                     PROBLEM_STRING("detail", loss->reason),
                                                     PROBLEM_NUMBER("entries", loss->entries),
                                                     PROBLEM_NUMBER("batches", loss->batches)}});
        }
    }
    mutex_unlock(&dropped->lock);
    return ERR_OK;
}

static void open_dropped_data(struct controller *controller)
{
    struct dropped_data *dropped = CONTAINER_OF(controller, struct dropped_data, controller);
    dropped->source =
        (struct problem_source){.name = "dropped telemetry", .collect = collect_recent_losses};
    problem_source_register(controller->node, &dropped->source);
}

static void close_dropped_data(struct controller *controller)
{
    struct dropped_data *dropped = CONTAINER_OF(controller, struct dropped_data, controller);
    problem_source_remove(controller->node, &dropped->source);
    (void)pthread_mutex_destroy(&dropped->lock);
    controller_end(controller);
}

enum err dropped_data_start(struct node *node, struct dropped_data **ret_dropped)
{
    static const struct controller_kind KIND = {.open = open_dropped_data,
                                                .close = close_dropped_data};
    struct dropped_data *dropped = mem_alloc(sizeof(*dropped));
    CHECK(pthread_mutex_init(&dropped->lock, NULL) == 0);
    TRY(controller_start(&dropped->controller, node, &KIND));
    *ret_dropped = dropped;
    return ERR_OK;
}

void dropped_data_stop(struct dropped_data *dropped, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&dropped->controller, on_stopped, self);
}
