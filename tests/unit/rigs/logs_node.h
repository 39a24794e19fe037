/* The parts of the log store on a whole node, and a way for the test's thread to wait for them. */
#ifndef LOGS_NODE_H
#define LOGS_NODE_H

#include "gossip/gossip.h"
#include "ingest/ingest.h"
#include "search/search.h"

struct logs_node {
    struct gossip *gossip; /* the store has its members from there */
    struct logstore_controller *logs;
    struct ingest *ingest;
    struct search_service *searches;
};

/* Lines are kept for an hour. */
void logs_node_start(struct logs_node *parts, struct node *node);
void logs_node_stop(struct logs_node *parts);

/* Each signal_done, on any thread, lets one wait_done return. */
void signal_done(void *unused);
void wait_done(void);
/* The same without waiting; false: nothing was said. */
bool is_done(void);

#endif
