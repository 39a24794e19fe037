/* The log store on a whole node, for the tests of what rests on it. See logs_node.h. */
#include "logs_node.h"

#include "test.h"

#include <semaphore.h>

static sem_t done;

__attribute__((constructor)) static void init_done(void)
{
    (void)sem_init(&done, 0, 0);
}

void signal_done(void *unused)
{
    (void)unused;
    (void)sem_post(&done);
}

void wait_done(void)
{
    while (sem_wait(&done) != 0) {
    }
}

bool is_done(void)
{
    return sem_trywait(&done) == 0;
}

void logs_node_start(struct logs_node *parts, struct node *node)
{
    const struct logstore_controller_cfg cfg = {.retention_ms = 3600000,
                                                .metric_retention_ms = 3600000};
    struct err_note note = {{0}};
    assert_int_equal(gossip_start(node, &parts->gossip), ERR_OK);
    assert_int_equal(logstore_controller_start(node, &cfg, &parts->logs, &note), ERR_OK);
    assert_int_equal(ingest_start(node, parts->logs, &parts->ingest), ERR_OK);
    assert_int_equal(searches_start(node, parts->logs, &parts->searches), ERR_OK);
}

void logs_node_stop(struct logs_node *parts)
{
    searches_stop(parts->searches, signal_done, NULL);
    wait_done();
    ingest_stop(parts->ingest, signal_done, NULL);
    wait_done();
    logstore_controller_stop(parts->logs, signal_done, NULL);
    wait_done();
    gossip_stop(parts->gossip, signal_done, NULL);
    wait_done();
}
