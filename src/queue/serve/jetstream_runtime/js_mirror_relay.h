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

struct js_group_owner_state;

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

#endif
