/* Remembers when discovery clients last listed the instances of each service, and so how long they
 * may still call an instance that has left the registry.
 *
 * Frontends record the reads. The nodes exchange their records (load_report.h), so that a read
 * counts on every node, even after the node that served it has failed. Records hold durations and
 * local monotonic times only. Any thread may call these functions; they do nothing on a node whose
 * discovery module is not running. */
#ifndef DISCOVERY_DISCOVERY_LIST_READS_H
#define DISCOVERY_DISCOVERY_LIST_READS_H

#include "node/node.h"

/* How long a client may use a list of Eureka, the longest of all protocols. Spring fetches the list
 * every 30 s, its load balancer caches the result for 35 s, and a last call gets 5 s. */
#define LIST_READS_EUREKA_CACHE CLK_S(70)

/* The values are sent to other nodes. */
enum list_protocol {
    LIST_EUREKA,
    LIST_CONSUL,
    LIST_DNS,
    LIST_ZOOKEEPER,
    LIST_NACOS,
    LIST_PROTOCOLS
};

struct list_reads;

struct list_reads *list_reads_new(void);
void list_reads_free(struct list_reads *reads);
/* Returns the node's records, or NULL if its discovery module is not running. */
struct list_reads *list_reads_of(const struct node *node);

/* Returns the key of a service or a Dubbo interface. It ignores case, and is equal on all nodes. */
uint64_t list_reads_key(struct bytes name);

/* Records that a client has listed `service`, or all services if the name is empty. `ttl` is the
 * time for which the response itself allows caching. */
void list_reads_record(struct list_reads *reads, enum list_protocol protocol, struct bytes service,
                       clk_ns ttl, clk_ns now);
/* Records that a ZooKeeper client has read the children of `path`, if they are instances. `txn` is
 * a transaction of the replicated state. Returns the part of `path` that names their service, or an
 * empty slice. */
struct bytes list_reads_record_znode(struct list_reads *reads, struct table_txn *txn,
                                     struct bytes path, clk_ns now);

/* The clients that may call an instance for the longest time. */
struct list_cache_expiry {
    clk_ns at; /* 0 if no client has listed the service */
    enum list_protocol protocol;
};

/* Raises `expiry` to the time until which clients may call an instance of the service `key` that
 * left the registry at `unlisted_at`. Later reads can raise the result, but only up to one cache
 * period after `unlisted_at`. */
void list_reads_raise_expiry(struct list_reads *reads, uint64_t key, clk_ns unlisted_at,
                             struct list_cache_expiry *expiry);

/* Appends the records that this node's clients have changed since the last call or, with `all`,
 * every record that this node knows. */
void list_reads_encode(struct list_reads *reads, bool all, clk_ns now, struct writer *w);
/* Merges the output of another node's list_reads_encode. */
void list_reads_merge(struct list_reads *reads, struct reader *r, clk_ns now);

#endif
