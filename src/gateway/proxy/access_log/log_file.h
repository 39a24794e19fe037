/* Writes the access log file on a dedicated thread.
 *
 * Edge threads collect packs of entries (request_pack.h) in pages and hand the pages to the writer
 * thread, so a slow disk or an unread pipe delays no request. At most GW_PAGES_MAX pages wait;
 * further lines are dropped and counted. The writer thread renders the entries, and each write(2)
 * holds only whole lines, so several processes may share a file that is opened for appending. */
#ifndef ACCESS_LOG_LOG_FILE_H
#define ACCESS_LOG_LOG_FILE_H

#include "bytes/bytes.h"
#include "list/list.h"
#include "request_pack/request_pack.h"

#include <stddef.h>
#include <stdint.h>

struct gateway_log;
struct metrics_set;

enum {
    GW_PAGE_BYTES = 64 * 1024,
    GW_PAGES_MAX = 64
};

struct gw_page {
    struct list link;
    struct access_log_pack_writer packer; /* writes to `bytes` */
    uint32_t lines;
    uint8_t bytes[GW_PAGE_BYTES];
};

/* An additional consumer of the access log. `read` gets the packs of each page, borrowed, on the
 * thread that submits the page. */
struct gateway_log_reader {
    void (*read)(void *self, struct bytes packs); /* NULL if there is no such consumer */
    void *self;
};

/* Creates the log; the caller owns it. `fd` is borrowed until gateway_log_free, and may be
 * redirected to another file at any time (dup3). If `fd` is -1, there is no file and no writer
 * thread. */
struct gateway_log *gateway_log_new(int fd, struct gateway_log_reader reader);
/* Writes the remaining pages and frees the log. Call after the edge threads that use it are freed.
 * Accepts NULL. */
void gateway_log_free(struct gateway_log *log);
void gateway_log_add_metrics(struct gateway_log *log, struct metrics_set *set);

/* Creates an empty page; the caller owns it. */
struct gw_page *gw_page_new(void);
/* Submits a page for writing and takes ownership of it. May be called
 * on any thread, and does not wait for the file. */
void gw_page_give(struct gateway_log *log, struct gw_page *page);

#endif
