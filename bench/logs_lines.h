/* Lines as ordinary services write them, for the benchmarks of the log store.
 *
 * Four services on eight hosts: logfmt, JSON, an access log and plain text, a quarter of the lines
 * each. Numbers, addresses and times are random; about one line in five has a random trace id. The
 * same seed gives the same lines. */
#ifndef BENCH_LOGS_LINES_H
#define BENCH_LOGS_LINES_H

#include "lines/batch.h"
#include "rnd/rnd.h"

enum {
    LINES_SERVICES = 4,
    LINES_HOSTS = 8,
    LINES_LABELS = 4,
    LINES_PER_STREAM = 350, /* in one push, which has all services of one host: about 230 KB */
    LINES_BYTES_MAX = 1024
};

struct generated_stream {
    struct label labels[LINES_LABELS];
    unsigned service;
    unsigned host;
    int64_t now_ns;
    const char *const *pending_lines; /* the lines that the present request has yet to write */
    uint64_t order;
    uint64_t user;
    char trace[33];
    int64_t second; /* that these two tell */
    char iso_time[20];
    char access_time[21];
};

struct line_generator {
    struct rnd rnd;
    struct generated_stream streams[LINES_HOSTS][LINES_SERVICES];
    uint8_t text[LINES_BYTES_MAX];
};

/* All streams together write about 1 GB in an hour from then on. */
void lines_source_init(struct line_generator *source, uint64_t seed, int64_t from_ns);
/* Its text is borrowed until the next call. */
struct log_entry lines_next(struct line_generator *source, struct generated_stream *stream);

/* Each returns the end of what it has written. */
uint8_t *lines_put_text(uint8_t *to, const char *text);
uint8_t *lines_put_number(uint8_t *to, uint64_t number, size_t least_digits);

#endif
