/* The steward, inside.
 *
 * Place: app/steward only. */
#ifndef STEWARD_STEWARD_PRIV_H
#define STEWARD_STEWARD_PRIV_H

#include "callers/callers.h"
#include "http/http_call.h"
#include "steward/steward.h"

struct steward {
    struct steward_cfg cfg;
    pthread_t thread;

    pthread_mutex_t lock; /* guards what follows */
    pthread_cond_t woken;
    bool due;
    bool stopping;
    bool serves;
    bool anew; /* all is to be registered again */
    char vouched[CALLERS_VOUCHED_MAX];
    bool reload_due;
    uint64_t reloads_begun;
    uint64_t reloads_ended;
    struct err_note reload_note; /* of the last one; empty: all is well */
    json_t *joins;               /* texts */
    json_t *wanted; /* as persona.defined, each with its token; changed by the thread */

    /* The thread's own. */
    json_t *pending;    /* by the same keys: what is to be registered; true: it was complained of */
    json_t *registered; /* by the same keys: its token. Also in a file */
    bool first_token_due;
    clk_ns pause;            /* after the last round, which has left something to do; else 0 */
    struct err_note trouble; /* of greetings: what was said last */
};

/* steward_define.c: reads which were registered in an earlier life. */
void steward_definitions_open(struct steward *steward);
/* These are wanted from now on. */
void steward_definitions_take(struct steward *steward, const struct persona *persona);
/* Takes the next steps. False: something is left, the note says why, if it is refused. */
bool steward_definitions_settle(struct steward *steward, struct err_note *note);

bool steward_may_ask(struct steward *steward);

#endif
