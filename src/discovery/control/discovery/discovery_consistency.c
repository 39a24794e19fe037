/* Builds the X-Flotilla-Consistency response header, which says how current a response is
 * (docs/concepts/cap.md). */
#include "discovery/discovery_priv.h"
#include "text/text.h"

/* Formats the header value into `dest`. `age_ms` is the age of the CP data in the response. */
static struct bytes format_consistency_header(struct node_edge *edge,
                                              struct catalog_ap_cp_instance_counts count,
                                              uint64_t age_ms, char dest[DISCOVERY_CONSISTENCY_MAX])
{
    const struct node *node = node_edge_node(edge);
    const struct node_side side = node_side(node);
    clk_ns now = loop_now(node_edge_loop(edge));
    bool available = count.available > 0 || count.consistent == 0;
    bool consistent = count.consistent > 0 || count.available == 0;
    uint64_t apart_ms =
        side.whole_until != 0 && now > side.whole_until ? (now - side.whole_until) / CLK_MS(1) : 0;
    age_ms = consistent ? age_ms : 0;
    age_ms = available && apart_ms > age_ms ? apart_ms : age_ms;
    const char *which = node_is_cut_off(node) || 2 * side.heard <= side.members ? "minority"
                        : side.heard < side.members                             ? "majority"
                                                                                : "whole";
    char digits[TEXT_U64_MAX];
    struct buf text = {.data = (uint8_t *)dest,
                       .cap = DISCOVERY_CONSISTENCY_MAX,
                       .max = DISCOVERY_CONSISTENCY_MAX};
    /* This runs for every response, so printf would be too slow. */
    struct writer w = writer_of(&text);
    write_raw(&w, bytes_of_str(!consistent ? "AP" : !available ? "CP" : "AP+CP"));
    write_raw(&w, BYTES_LITERAL("; side="));
    write_raw(&w, bytes_of_str(which));
    write_raw(&w, BYTES_LITERAL("; nodes="));
    write_raw(&w, text_u64(side.heard, digits));
    write_u8(&w, '/');
    write_raw(&w, text_u64(side.members, digits));
    write_raw(&w, BYTES_LITERAL("; age="));
    write_raw(&w, text_u64(age_ms, digits));
    return buf_bytes(&text);
}

static struct catalog_ap_cp_instance_counts mode_counts_for_one_instance(enum registry_mode mode)
{
    return (struct catalog_ap_cp_instance_counts){mode == REGISTRY_AP ? 1 : 0,
                                                  mode == REGISTRY_CP ? 1 : 0};
}

struct bytes discovery_consistency(struct node_edge *edge, const struct node_snapshot *snapshot,
                                   struct bytes service, char dest[DISCOVERY_CONSISTENCY_MAX])
{
    struct catalog_ap_cp_instance_counts count = {0, 0};
    enum registry_mode mode = REGISTRY_MODE_NONE;
    if (catalog_count_instances(snapshot->txn, service, &count) == ERR_OK &&
        count.available + count.consistent == 0 &&
        registry_mode_get(snapshot->txn, service, &mode) == ERR_OK) {
        count = mode_counts_for_one_instance(mode);
    }
    return format_consistency_header(edge, count, snapshot->last_contact_ms, dest);
}

struct leader_contact_age_read {
    struct node_reading reading;
    uint64_t age_ms;
};

static void on_leader_contact_read(struct node_reading *reading, enum err err,
                                   const struct node_snapshot *snapshot)
{
    if (err == ERR_OK) {
        CONTAINER_OF(reading, struct leader_contact_age_read, reading)->age_ms =
            snapshot->last_contact_ms;
    }
}

struct bytes discovery_header_for_write(struct node_edge *edge, enum registry_mode mode,
                                        char dest[DISCOVERY_CONSISTENCY_MAX])
{
    struct leader_contact_age_read contact = {.reading = {.done = on_leader_contact_read}};
    if (mode != REGISTRY_AP) {
        enum err err = node_read(edge, &(struct node_call){.group = CATALOG_GROUP}, NODE_STALE,
                                 &contact.reading);
        (void)err; /* fails only if the node is stopping */
    }
    return format_consistency_header(edge, mode_counts_for_one_instance(mode), contact.age_ms,
                                     dest);
}
