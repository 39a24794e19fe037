/* Tracks the feature level that the log or state has reached, to keep out peers whose version is
 * too old.
 *
 * A proposer stays within the active feature level (node_propose), which is raised only when all
 * members support it. A member may still return with an older binary at any time, so nothing is
 * sent to a peer whose binary is below the level reached. Every entry is checked here before it can
 * be sent; the first byte of a command is its level (see the machine module). */
#include "engine/engine_priv.h"

#include <stdio.h>

void engine_rise(struct engine *engine, uint32_t level)
{
    if (level <= engine->level) {
        return;
    }
    engine->level = level;
    engine->level_changed = true;
    if (level > engine->cfg.program_level) {
        char text[ERR_NOTE_MAX];
        (void)snprintf(text, sizeof(text),
                       "the log requires feature version %u, but this binary supports only up to "
                       "%u: upgrade it",
                       level, engine->cfg.program_level);
        engine_fail(engine, ERR_UNSUPPORTED, text);
    }
}

bool engine_level_fits(const struct engine_peer *peer)
{
    return peer->hello.level >= peer->engine->level;
}

uint32_t engine_peer_level(const struct engine *engine, raft_node_id node)
{
    return engine->peers[node].hello.level;
}

void engine_level_turn(struct engine *engine)
{
    if (engine->level_changed) {
        engine->level_changed = false;
        engine->env.level_rose(engine->env.self, engine->level);
    }
}
