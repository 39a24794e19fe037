/* The thread that writes the access log.
 *
 * Place: proxy/report; see log.h. */
#include "access_log/log_file.h"

#include "check/check.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "mutex/mutex.h"

#include <errno.h>
#include <pthread.h>
#include <unistd.h>

struct gateway_log {
    int fd;
    struct gateway_log_reader reader;
    pthread_t thread;
    pthread_mutex_t lock; /* guards all below */
    pthread_cond_t given;
    struct list pages; /* struct gw_page */
    size_t count;      /* of pages, with the one that is being written */
    bool ending;
    struct metric_counter lost; /* lines */
    struct metric_entry entry;
};

static struct bytes packs_of(const struct gw_page *page)
{
    return bytes_of(page->bytes, (size_t)(page->packer.end - page->bytes));
}

/* Writes and empties `text`. Returns how many lines the file did not take. */
static uint32_t write_lines(int fd, struct buf *text)
{
    size_t done = 0;
    uint32_t lost = 0;
    while (done < text->len) {
        ssize_t n = write(fd, text->data + done, text->len - done);
        if (n <= 0 && errno != EINTR) {
            break;
        }
        done += n > 0 ? (size_t)n : 0;
    }
    for (size_t i = done; i < text->len; i++) {
        lost += text->data[i] == '\n' ? 1 : 0;
    }
    buf_clear(text);
    return lost;
}

/* Returns how many lines the file did not take. */
static uint32_t write_page(int fd, const struct gw_page *page)
{
    uint32_t lost = 0;
    struct buf text;
    buf_init(&text, GW_PAGE_BYTES);
    CHECK_OK(buf_reserve(&text, GW_PAGE_BYTES));
    struct request_pack pack;
    for (struct bytes packs = packs_of(page); request_pack_next(&packs, &pack);) {
        struct request_cursor cursor;
        for (request_cursor_init(&cursor, &pack); request_cursor_next(&cursor);) {
            lost += GW_PAGE_BYTES - text.len <= REQUEST_LINE_BYTES_MAX ? write_lines(fd, &text) : 0;
            text.len += request_line_render(&cursor.entry, text.data + text.len).len;
            text.data[text.len++] = '\n';
        }
    }
    lost += write_lines(fd, &text);
    buf_done(&text);
    return lost;
}

static void *thread_main(void *arg)
{
    struct gateway_log *log = arg;
    mutex_lock(&log->lock);
    while (!log->ending || !list_empty(&log->pages)) {
        if (list_empty(&log->pages)) {
            (void)pthread_cond_wait(&log->given, &log->lock);
            continue;
        }
        struct gw_page *page = CONTAINER_OF(list_pop_front(&log->pages), struct gw_page, link);
        mutex_unlock(&log->lock);
        uint32_t lost = write_page(log->fd, page);
        mem_free(page);
        mutex_lock(&log->lock);
        log->count--;
        metric_add(&log->lost, lost);
    }
    mutex_unlock(&log->lock);
    return NULL;
}

struct gateway_log *gateway_log_new(int fd, struct gateway_log_reader reader)
{
    struct gateway_log *log = mem_alloc(sizeof(*log));
    log->fd = fd;
    log->reader = reader;
    list_init(&log->pages);
    int rc = pthread_mutex_init(&log->lock, NULL);
    CHECK(rc == 0);
    rc = pthread_cond_init(&log->given, NULL);
    CHECK(rc == 0);
    rc = fd >= 0 ? pthread_create(&log->thread, NULL, thread_main, log) : 0;
    check_resource(rc, "create a thread");
    return log;
}

void gateway_log_free(struct gateway_log *log)
{
    if (log == NULL) {
        return;
    }
    mutex_lock(&log->lock);
    log->ending = true;
    (void)pthread_cond_signal(&log->given);
    mutex_unlock(&log->lock);
    if (log->fd >= 0) {
        (void)pthread_join(log->thread, NULL);
    }
    (void)pthread_cond_destroy(&log->given);
    (void)pthread_mutex_destroy(&log->lock);
    mem_free(log);
}

void gateway_log_add_metrics(struct gateway_log *log, struct metrics_set *set)
{
    log->entry = metric_of(METRIC_GW_LOG_LOST);
    log->entry.metric = &log->lost;
    metrics_add(set, &log->entry);
}

struct gw_page *gw_page_new(void)
{
    struct gw_page *page = mem_resize(NULL, sizeof(*page));
    list_init(&page->link);
    page->packer = request_packer_at(page->bytes);
    page->lines = 0;
    return page;
}

void gw_page_give(struct gateway_log *log, struct gw_page *page)
{
    if (log->reader.read != NULL) {
        log->reader.read(log->reader.self, packs_of(page));
    }
    if (log->fd < 0) {
        mem_free(page);
        return;
    }
    mutex_lock(&log->lock);
    bool full = log->count == GW_PAGES_MAX;
    if (full) {
        metric_add(&log->lost, page->lines);
    } else {
        list_push_back(&log->pages, &page->link);
        log->count++;
        (void)pthread_cond_signal(&log->given);
    }
    mutex_unlock(&log->lock);
    if (full) {
        mem_free(page);
    }
}
