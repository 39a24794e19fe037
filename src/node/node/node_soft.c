/* What the soft map tells the node. No reader asks for it so far, so nothing is kept, and nothing
 * is ever behind. */
#include "node/node_ext.h"

void node_soft_show(struct node *node, const struct soft_record *record)
{
    (void)node;
    (void)record;
}

void node_soft_see(struct node *node, const uint8_t sights[NODE_ID_MAX + 1])
{
    (void)node;
    (void)sights;
}

uint64_t node_soft_given(const struct node *node)
{
    (void)node;
    return 0;
}

uint64_t node_soft_shown(const struct node *node)
{
    (void)node;
    return 0;
}

bool node_soft_is_behind(const struct node *node)
{
    (void)node;
    return false;
}

void node_note_side(struct node *node, uint32_t heard, uint32_t members, clk_ns whole_until)
{
    (void)node;
    (void)heard;
    (void)members;
    (void)whole_until;
}
