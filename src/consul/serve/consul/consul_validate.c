/* Validates a Consul service or check registration offline, for callers that have no server to send
 * it to yet. */
#include "consul/consul.h"

#include "consul_common/consul_common.h"
#include "level/level.h"

enum {
    DECODED_BYTES_MAX = 4 * 1024 * 1024
};

static enum err validate_standalone_check(const json_t *body, struct arena *arena,
                                          struct err_note *note)
{
    struct registry_check check;
    const char *reason = NULL;
    TRY(consul_decode_check(body, true, arena, &check, note));
    check.node = 1; /* any node number works here */
    enum err err = registry_check_check(&check, LEVEL_NEWEST, &reason);
    if (err != ERR_OK) {
        return err_note_set(note, err, "%s", reason);
    }
    return ERR_OK;
}

enum err consul_validate_definition(const json_t *body, bool is_check, struct err_note *note)
{
    struct arena arena;
    struct consul_registration registration = {.arena = &arena, .level = LEVEL_NEWEST};
    arena_init(&arena, 4096, DECODED_BYTES_MAX);
    enum err err = is_check ? validate_standalone_check(body, &arena, note)
                            : consul_decode_service(body, &registration, note);
    arena_done(&arena);
    return err;
}
