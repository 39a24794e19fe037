/* A controller that scrapes the metrics of this node and of the service instances that expose
 * metrics, and stores them as samples in the log store.
 *
 * An instance is scraped by the node through which it was registered. If that node is unreachable,
 * or the instance has no such node, a hash of the instance's address selects one of the reachable
 * nodes. During a partition two nodes may scrape the same instance, which only produces extra
 * samples.
 *
 * Invariants:
 *   1. A scrape round starts when it is due and the previous round has ended.
 *   2. In each round, unless ingestion is overloaded, every target gets an `up` sample and, if `up`
 *      is 0, a log line with the reason.
 *   3. A series gets a staleness marker when it is missing from a scrape or its target has gone
 *      (scrape_series.h). */
#ifndef SCRAPE_SCRAPE_H
#define SCRAPE_SCRAPE_H

#include "ingest/ingest.h"

struct scrape_controller;
struct search_service;
struct tls_context;

/* Starts scraping at the interval `every`, which must be greater than 0. `trust` verifies HTTPS
 * targets; it belongs to the controller thread and is borrowed. Returns ERR_FULL if the controller
 * cannot be started. */
ERR_CHECKED enum err scrape_start(struct node *node, struct ingest *ingest,
                                  struct search_service *searches, struct tls_context *trust,
                                  clk_ns every, struct scrape_controller **ret_scrape);
void scrape_stop(struct scrape_controller *scrape, void (*on_stopped)(void *self), void *self);

#endif
