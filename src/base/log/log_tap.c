/* Implements log taps: a shared ring buffer of recent log lines for readers inside this process. */
#include "log/log_tap.h"

#include "mem/mem.h"

#include <pthread.h>
#include <stdatomic.h>

struct captured_log_line {
    enum log_level level;
    size_t len;
    char text[LOG_LINE_MAX];
};

static _Atomic int min_tap_level = LOG_LEVEL_COUNT;

static struct {
    pthread_mutex_t lock;
    uint32_t open;
    uint32_t by_level[LOG_LEVEL_COUNT];
    uint64_t given;
    struct captured_log_line *lines; /* ring buffer; allocated while any tap is open */
    void (*follower)(void *self, struct bytes line);
    void *follower_self;
} taps = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void update_min_tap_level(void)
{
    int least = 0;
    while (least < LOG_LEVEL_COUNT && taps.by_level[least] == 0) {
        least++;
    }
    atomic_store_explicit(&min_tap_level, least, memory_order_relaxed);
}

enum err log_tap_open(struct log_subscription *tap, enum log_level least)
{
    CHECK((unsigned)least < LOG_LEVEL_COUNT);
    (void)pthread_mutex_lock(&taps.lock);
    bool has_free_slot = taps.open < LOG_TAPS_MAX;
    if (has_free_slot) {
        if (taps.open++ == 0) {
            taps.lines = mem_alloc_array(LOG_TAP_LINES, sizeof(*taps.lines));
        }
        taps.by_level[least]++;
        update_min_tap_level();
        *tap = (struct log_subscription){.least = least, .next = taps.given};
    }
    (void)pthread_mutex_unlock(&taps.lock);
    return has_free_slot ? ERR_OK : ERR_FULL;
}

void log_tap_close(struct log_subscription *tap)
{
    (void)pthread_mutex_lock(&taps.lock);
    CHECK(taps.by_level[tap->least] > 0);
    taps.by_level[tap->least]--;
    update_min_tap_level();
    if (--taps.open == 0) {
        mem_free(taps.lines);
        taps.lines = NULL;
    }
    (void)pthread_mutex_unlock(&taps.lock);
}

struct bytes log_tap_read_line(struct log_subscription *tap, char dest[LOG_LINE_MAX])
{
    size_t len = 0;
    (void)pthread_mutex_lock(&taps.lock);
    if (taps.given - tap->next > LOG_TAP_LINES) {
        tap->missed += taps.given - tap->next - LOG_TAP_LINES;
        tap->next = taps.given - LOG_TAP_LINES;
    }
    while (len == 0 && tap->next < taps.given) {
        const struct captured_log_line *line = &taps.lines[tap->next++ % LOG_TAP_LINES];
        len = line->level >= tap->least ? line->len : 0;
        memcpy(dest, line->text, len);
    }
    (void)pthread_mutex_unlock(&taps.lock);
    return bytes_of(dest, len);
}

bool log_tap_wants(enum log_level level)
{
    return (int)level >= atomic_load_explicit(&min_tap_level, memory_order_relaxed);
}

void log_tap_give(enum log_level level, struct bytes line)
{
    CHECK(line.len <= LOG_LINE_MAX);
    (void)pthread_mutex_lock(&taps.lock);
    if (taps.lines != NULL) {
        struct captured_log_line *kept = &taps.lines[taps.given++ % LOG_TAP_LINES];
        kept->level = level;
        kept->len = line.len;
        memcpy(kept->text, line.data, line.len);
    }
    (void)pthread_mutex_unlock(&taps.lock);
}

void log_set_line_callback(void (*follower)(void *self, struct bytes line), void *self)
{
    (void)pthread_mutex_lock(&taps.lock);
    taps.follower = follower;
    taps.follower_self = self;
    (void)pthread_mutex_unlock(&taps.lock);
}

void log_tell_follower(struct bytes line)
{
    (void)pthread_mutex_lock(&taps.lock);
    if (taps.follower != NULL) {
        taps.follower(taps.follower_self, line);
    }
    (void)pthread_mutex_unlock(&taps.lock);
}
