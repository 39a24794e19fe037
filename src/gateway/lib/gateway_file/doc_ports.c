/* Validates the TCP ports of a gateway file. */
#include "gateway_file/doc_ports.h"

#include "policy/policy.h"

enum {
    WAS_PORTS_MAX = 16, /* older versions cannot hand over more in an upgrade */
    CHUNK_BYTES = 4096,
    SCRATCH_BYTES_MAX = 64 * SHAPE_BYTES_MAX
};

struct taken_ports {
    size_t count;
    uint32_t ports[POLICY_TCP_PORTS_MAX];
    const struct traffic_planned *rows[POLICY_TCP_PORTS_MAX];
};

static enum err claim_port(struct taken_ports *taken, const struct traffic_planned *row,
                           uint32_t port, struct err_note *note)
{
    for (size_t i = 0; i < taken->count; i++) {
        if (taken->ports[i] == port) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "TCP port %u already belongs to \"%.*s\" on line %u: choose "
                                "another port",
                                port, BYTES_PRINT(taken->rows[i]->key), taken->rows[i]->line);
        }
    }
    if (taken->count == POLICY_TCP_PORTS_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "at most %d services can have a TCP port",
                            POLICY_TCP_PORTS_MAX);
    }
    taken->ports[taken->count] = port;
    taken->rows[taken->count++] = row;
    return ERR_OK;
}

static enum err check_tcp_setting(struct taken_ports *taken, const struct traffic_planned *row,
                                  struct err_note *note)
{
    struct arena scratch;
    struct policy policy = policy_default();
    policy.tcp.allow.count = UINT32_MAX; /* stays unless the row has a list */
    arena_init(&scratch, CHUNK_BYTES, SCRATCH_BYTES_MAX);
    enum err err = shape_load(&POLICY_SHAPE, row->fields, &scratch, &policy);
    arena_done(&scratch);
    if (err != ERR_OK || !policy.tcp.given) {
        return err;
    }
    if (policy.tcp.allow.count == 0) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "\"tcp.allow\" is empty: list the allowed networks, or remove the key");
    }
    if (bytes_eq(row->key, POLICY_OF_ALL)) {
        return policy.tcp.port == 0
                   ? ERR_OK
                   : err_note_set(note, ERR_BAD_INPUT,
                                  "a TCP port cannot be a default: set it for a service under "
                                  "\"services\"");
    }
    return policy.tcp.port == 0 ? err_note_set(note, ERR_BAD_INPUT, "\"tcp\" requires \"port\"")
                                : claim_port(taken, row, policy.tcp.port, note);
}

enum err doc_check_ports(const struct traffic_plan *plan, uint32_t level, struct err_note *note)
{
    struct taken_ports taken = {.count = 0};
    for (const struct traffic_planned *row = plan->first; row != NULL; row = row->next) {
        enum err err = row->table == TABLE_POLICIES ? check_tcp_setting(&taken, row, note) : ERR_OK;
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "line %u", row->line);
        }
    }
    if (taken.count > WAS_PORTS_MAX && level < SHAPE_LARGE_LEVEL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "more than %d TCP ports require feature version %d, but the cluster is "
                            "at %u: see \"flotilla status\"",
                            WAS_PORTS_MAX, SHAPE_LARGE_LEVEL, level);
    }
    return ERR_OK;
}
