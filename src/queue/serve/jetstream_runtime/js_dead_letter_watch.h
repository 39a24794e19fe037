/* Tracks the dead-letter streams that have messages, for the list of problems.
 *
 * Each edge thread tracks the streams whose home it is. It reads the newest dead letter of each for
 * the consumer and the reason, one at a time. */
#ifndef JETSTREAM_RUNTIME_JS_DEAD_LETTER_WATCH_H
#define JETSTREAM_RUNTIME_JS_DEAD_LETTER_WATCH_H

#include "jetstream_runtime/js_edge.h"

struct js_dead_letter_watch;
struct problem_list;

struct js_dead_letter_watch *js_dead_letter_watch_new(void);
/* All homes of the edge must be closed. */
void js_dead_letter_watch_free(struct js_dead_letter_watch *watch);
/* Updates the home's streams from `txn`. Pass NULL when the home closes, to remove them. Returns
 * false if another refresh is needed. */
bool js_dead_letter_watch_refresh(struct js_dead_letter_watch *watch,
                                  struct js_group_owner_state *home, struct table_txn *txn);
/* Adds a problem for each stream. Callable from any thread. */
void js_dead_letter_watch_find_problems(struct js_dead_letter_watch *watch,
                                        struct problem_list *found);

#endif
