/* Lets a command wait until a new cluster has its feature level. */
#include "cli_common/cli_common.h"

#include "level/level.h"
#include "loop/loop.h"

#define WAIT_MAX CLK_S(10)

enum {
    PAUSE_MS = 50
};

/* True if the node is starting, or if its cluster may be new and about to raise its level. */
static bool is_forming(const struct client *client)
{
    struct http_reply reply = {.status = 0};
    struct err_note note = {{0}};
    const enum err err = client_try(client, HTTP1_METHOD_GET, BYTES_LITERAL("/v1/flotilla/status"),
                                    bytes_of(NULL, 0), &reply, &note);
    json_t *status = err == ERR_OK && reply.status == 200
                         ? json_loadb((const char *)reply.body.data, reply.body.len, 0, NULL)
                         : NULL;
    const json_t *level = json_object_get(status, "level");
    const bool may_be_new = client_number(json_object_get(status, "node"), "boot_count") == 1 ||
                            json_is_false(json_object_get(status, "known_leader"));
    const bool forms = json_is_true(json_object_get(status, "starting")) ||
                       (may_be_new && client_number(level, "level") == LEVEL_FIRST &&
                        client_number(level, "known") != LEVEL_FIRST &&
                        client_number(level, "newest") > LEVEL_FIRST);
    json_decref(status);
    http_reply_done(&reply);
    return forms;
}

void cli_await_feature_level(const struct client *client)
{
    const clk_ns until = loop_clock() + WAIT_MAX;
    while (is_forming(client) && loop_clock() < until) {
        cli_pause_ms(PAUSE_MS);
    }
}
