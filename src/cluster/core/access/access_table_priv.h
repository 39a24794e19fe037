/* The layout of the compiled access table, which access_table.c builds. */
#ifndef ACCESS_ACCESS_TABLE_PRIV_H
#define ACCESS_ACCESS_TABLE_PRIV_H

#include "access/access_table.h"
#include "map/map.h"

#define NOTHING UINT32_MAX

struct compiled_rule {
    uint8_t resource; /* enum access_resource */
    uint8_t level;    /* enum access_level */
    bool is_prefix;
    uint32_t above; /* index of the longest other rule that is a prefix of this name, or NOTHING */
    struct bytes name;
};

/* The map entry of a policy or role, keyed by id. */
struct id_map_entry {
    struct map_node by_id;
    struct access_id id;
};

struct access_policy {
    struct id_map_entry known;
    struct compiled_rule *entries;
    uint32_t count;
    uint32_t capacity;
};

/* The compiled tokens, roles and policies. They are all allocated in `arena`. */
struct access_table {
    struct arena arena;
    struct access_state state;
    const char *datacenter; /* valid only while the table is being built */
    struct map by_secret;   /* holds struct compiled_token */
    struct map by_id;
    struct map policies;
    struct map roles;
    const struct access_holder *anonymous;
    const struct access_service_token *services; /* borrowed */
    size_t service_count;
    struct access_members members; /* borrowed */
};

#endif
