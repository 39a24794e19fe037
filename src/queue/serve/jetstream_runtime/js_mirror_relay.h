/* Copies the messages of a home's streams to the mirrors and sourcing streams that name them, in
 * whichever group those are (ADR 0094).
 *
 * A relay serves one origin of one receiving stream, the target. It keeps no essential state: the
 * position is stored with the target, and every relay operation reports it. */
#ifndef JETSTREAM_RUNTIME_JS_MIRROR_RELAY_H
#define JETSTREAM_RUNTIME_JS_MIRROR_RELAY_H

#include "list/list.h"
#include "loop/loop.h"
#include "map/map.h"

struct js_cached_stream;
struct js_group_owner_state;
struct js_request;
struct table_txn;

/* The relays of one home. The fields are private. */
struct js_mirror_relay_table {
    struct map by_key;
    struct list all;
    struct list ready; /* relays that may have work */
    uint32_t busy;     /* relays that are reading payloads or waiting for an operation */
    /* js_stream_directory_cache.reloads when the relays last followed the directory */
    uint64_t reloads;
    bool is_outdated; /* the relays may differ from the directory */
    struct loop_timer timer;
};

void js_relays_open(struct js_group_owner_state *home);
void js_relays_close(struct js_group_owner_state *home);
/* Starts and ends relays according to the stream directory, in a later turn of the loop. */
void js_relays_schedule_sync(struct js_group_owner_state *home);
/* Makes all relays check their origin and their position. Call it if changes were missed. */
void js_relays_reset_lag_and_wake(struct js_group_owner_state *home);

/* False for a work queue or interest stream below feature level 4, which has no holds. */
bool js_can_be_origin(const struct js_cached_stream *stream);
/* Continues a request that has created or updated a stream: adds the holds (struct stream_hold)
 * between that stream and its origins or copies, and then forwards the request to its home. A
 * message that is published after the response is therefore kept until it is copied. */
void js_place_holds_and_forward(const struct js_request *request);
/* Proposes removing the group's holds whose target no longer copies the origin. `txn` is a snapshot
 * of the home's group. */
ERR_CHECKED enum err js_remove_obsolete_holds(struct js_group_owner_state *home,
                                              struct table_txn *txn);

#endif
