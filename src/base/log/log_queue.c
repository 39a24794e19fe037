/* Queues log lines for a writer thread; see log_queue.h. */
#include "log/log_queue.h"

#include "log/log.h"
#include "mutex/mutex.h"

#include <errno.h>
#include <pthread.h>
#include <time.h>
#include <unistd.h>

static _Thread_local bool uses_queue;

static struct {
    pthread_mutex_t lock; /* guards all fields below */
    pthread_cond_t has_lines;
    pthread_cond_t has_progress;
    bool has_writer;
    bool is_stalled;
    int fd;
    uint64_t dropped;
    /* Both count bytes since the start. `text` is a ring that holds the bytes between them. */
    uint64_t queued;
    uint64_t written;
    uint8_t text[LOG_QUEUE_BYTES];
} queue = {.lock = PTHREAD_MUTEX_INITIALIZER,
           .has_lines = PTHREAD_COND_INITIALIZER,
           .has_progress = PTHREAD_COND_INITIALIZER};

static void write_line(int fd, struct bytes line)
{
    ssize_t written = 0;
    do {
        written = write(fd, line.data, line.len);
    } while (written < 0 && errno == EINTR);
}

/* Copies the oldest line to `dest`. The caller holds the lock. */
static struct bytes oldest_line(uint8_t dest[LOG_LINE_MAX])
{
    size_t len = 0;
    do {
        dest[len] = queue.text[(queue.written + len) % LOG_QUEUE_BYTES];
    } while (dest[len++] != '\n' && len < LOG_LINE_MAX);
    return bytes_of(dest, len);
}

static void *run_writer(void *unused)
{
    uint8_t text[LOG_LINE_MAX];
    mutex_lock(&queue.lock);
    while (queue.has_writer) {
        const uint64_t dropped = queue.dropped;
        if (queue.written < queue.queued) {
            const struct bytes line = oldest_line(text);
            const int fd = queue.fd;
            mutex_unlock(&queue.lock);
            write_line(fd, line);
            mutex_lock(&queue.lock);
            queue.written += line.len;
            (void)pthread_cond_broadcast(&queue.has_progress);
        } else if (dropped > 0) {
            queue.dropped = 0;
            mutex_unlock(&queue.lock);
            log_event(LOG_EVENTS_DROPPED, "count=%llu", (unsigned long long)dropped);
            mutex_lock(&queue.lock);
        } else {
            queue.is_stalled = false;
            (void)pthread_cond_wait(&queue.has_lines, &queue.lock);
        }
    }
    mutex_unlock(&queue.lock);
    return unused;
}

/* The caller holds the lock. */
static void wait_until_written(void)
{
    const uint64_t end = queue.queued;
    struct timespec deadline;
    (void)clock_gettime(CLOCK_MONOTONIC, &deadline);
    deadline.tv_nsec += LOG_QUEUE_WAIT_MS * 1000000L;
    deadline.tv_sec += deadline.tv_nsec / 1000000000L;
    deadline.tv_nsec %= 1000000000L;
    while (queue.written < end && !queue.is_stalled) {
        if (pthread_cond_clockwait(&queue.has_progress, &queue.lock, CLOCK_MONOTONIC, &deadline) ==
            ETIMEDOUT) {
            queue.is_stalled = queue.written < end;
        }
    }
}

/* Returns false if there is no writer thread, and none can be started. */
static bool enqueue_log_line(int fd, struct bytes line)
{
    pthread_t writer;
    mutex_lock(&queue.lock);
    if (!queue.has_writer && pthread_create(&writer, NULL, run_writer, NULL) == 0) {
        (void)pthread_detach(writer);
        queue.has_writer = true;
    }
    const bool has_writer = queue.has_writer;
    if (has_writer && queue.queued - queue.written + line.len > LOG_QUEUE_BYTES) {
        queue.dropped++;
    } else if (has_writer) {
        for (size_t i = 0; i < line.len; i++) {
            queue.text[queue.queued++ % LOG_QUEUE_BYTES] = line.data[i];
        }
        queue.fd = fd;
        (void)pthread_cond_signal(&queue.has_lines);
        wait_until_written();
    }
    mutex_unlock(&queue.lock);
    return has_writer;
}

void log_queue_use(void)
{
    uses_queue = true;
}

void log_queue_write(int fd, struct bytes line)
{
    if (!uses_queue || !enqueue_log_line(fd, line)) {
        write_line(fd, line);
    }
}
