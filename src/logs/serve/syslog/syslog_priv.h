/* Internal declarations of the syslog frontend. All state belongs to its edge thread, except for
 * the metrics. */
#ifndef SYSLOG_SYSLOG_PRIV_H
#define SYSLOG_SYSLOG_PRIV_H

#include "conn/conn.h"
#include "ingest/ingest.h"
#include "loop/udp.h"
#include "metrics/metrics.h"
#include "syslog/syslog.h"
#include "syslogmsg/syslogmsg.h"
#include "timezone/timezone.h"
#include "token_cache/token_cache.h"

#include <semaphore.h>

enum {
    /* Queue sizes in bytes at which no more messages are accepted from connections and from
     * datagrams. The limit for connections is lower, so that a busy connection leaves space for
     * datagrams. */
    SYSLOG_TCP_QUEUE_LIMIT = 2 * 1024 * 1024,
    SYSLOG_UDP_QUEUE_LIMIT = 4 * 1024 * 1024
};

enum syslog_counter {
    SYSLOG_BY_UDP,
    SYSLOG_BY_TCP,
    SYSLOG_BY_TLS,
    SYSLOG_TRUNCATED,
    /* Counters of dropped messages, by reason. */
    SYSLOG_BUSY,
    SYSLOG_DENIED,
    SYSLOG_REFUSED,
    SYSLOG_NOT_STORED,
    /* Counters of rejected connections, by reason. */
    SYSLOG_TOO_MANY,
    SYSLOG_TLS_FAILED,
    SYSLOG_COUNTS
};

struct syslog_listener {
    struct tcp_listener tcp;
    struct syslog *frontend;
    struct tls_context *tls; /* NULL for plain TCP */
    bool is_open;
};

/* The syslog frontend of a node: its sockets, its connections and the queue of messages. */
struct syslog {
    struct syslog_cfg cfg;
    uint8_t zone[TIMEZONE_RULES_MAX]; /* the rules of `cfg.timezone` */
    size_t zone_len;
    struct node_edge *edge;
    struct loop *loop;
    struct token_cache_catch_up_wait tokens;
    struct udp_socket udp;
    bool has_udp;
    /* the kernel's count of dropped datagrams, as last added to the metrics */
    uint32_t kernel_drops;
    struct syslog_listener listeners[2];
    uint32_t sockets; /* how many of `udp` and the two `listeners` are still open */

    struct list reading; /* connections that are being read, the longest idle first */
    /* connections with data that the queue has not accepted yet, in FIFO order */
    struct list waiting;
    uint32_t conn_count;
    struct loop_timer idle_timer;

    /* messages to store, encoded as 
     * { service blob | arrival time i64 | is truncated u8 | host blob | message blob } */
    struct buf queue;
    /* last arrival time assigned; each message gets a distinct time to preserve the order */
    int64_t last_time;
    /* bytes at the front of `queue` that are in the current push; 0 if no push is in progress */
    size_t sent_bytes;
    uint32_t sent_count;
    struct ingest_push push;
    struct loop_call work;
    struct loop_timer retry;

    clk_ns stop_by; /* deadline for the shutdown; 0 if the frontend is not stopping */
    void (*on_stopped)(void *self);
    void *on_stopped_self;

    clk_ns logged_at[SYSLOG_COUNTS]; /* when each drop reason was last logged; 0 if never */
    struct metric_counter counts[SYSLOG_COUNTS];
    struct metric_gauge connections;
    struct metric_entry entries[SYSLOG_COUNTS + 1];

    /* Used to report the result of the startup to the thread that waits in syslog_start. */
    sem_t done;
    enum err err;
    struct err_note note;
};

/* ---- syslog.c -------------------------------------------------------------------------------- */

/* Adds `count` to the counter for `reason`, which must be SYSLOG_BUSY or a later value. Logs each
 * reason at most once a minute, and lists a problem. `host` is the sender, or NULL if unknown. */
void syslog_count_and_log_dropped(struct syslog *frontend, enum syslog_counter reason,
                                  uint64_t count, const char *host, const char *detail);
/* Checks whether the sender on this connection (NULL for UDP) may send logs now. Returns
 * ERR_DENIED if it may not (report that with syslog_count_denied), and ERR_NO_LEADER if the node
 * has not loaded the ACL tokens yet. */
ERR_CHECKED enum err syslog_authorize(struct syslog *frontend, const struct conn *conn);
/* Records an authorized sender if the default policy deny would reject it. */
void syslog_predict_denial(struct syslog *frontend, const struct tls *tls,
                           const struct net_addr *peer);
void syslog_count_denied(struct syslog *frontend, const char *host);

/* ---- syslog_queue.c -------------------------------------------------------------------------- */

void syslog_queue_init(struct syslog *frontend);
/* Appends a message to the queue. Call only while the queue holds less than SYSLOG_UDP_QUEUE_LIMIT
 * bytes. `service` is the deployed service that has sent the message, or empty. */
void syslog_queue_add(struct syslog *frontend, struct bytes service, struct bytes host,
                      struct bytes message, bool is_truncated);
/* Schedules work for the end of the event loop iteration: storing queued messages, resuming paused
 * connections, and completing a shutdown once nothing is left to do. */
void syslog_schedule_processing(struct syslog *frontend);

/* ---- syslog_tcp.c ---------------------------------------------------------------------------- */

void syslog_on_accept(struct tcp_listener *listener, int fd);
/* Resumes the paused connections, as far as the queue has space for their messages. */
void syslog_conns_resume(struct syslog *frontend);
/* Begins to shut down all connections. Call after setting `stop_by`. */
void syslog_conns_half_close(struct syslog *frontend);

#endif
