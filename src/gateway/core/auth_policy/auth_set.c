/* Compiles all authentication policies of a configuration for the proxy's data path. */
#include "auth_policy/auth_set.h"

#include "map/map.h"
#include "text/text.h"

/* A decrypted secret. */
struct auth_opened {
    struct auth_opened *next;
    size_t len;
    uint8_t value[];
};

static const char *const BUILT_IN[] = {AUTH_SUBJECT_HEADER, AUTH_CERTIFICATE_HEADER,
                                       AUTH_CERTIFICATE_HEADER "-Chain",
                                       AUTH_CERTIFICATE_SUBJECT_HEADER};

/* ---- reserved headers ------------------------------------------------------------------------ */

static uint8_t fold(uint8_t c)
{
    uint8_t lower = c | 0x20;
    return lower >= 'a' && lower <= 'z' ? lower : text_is_digit(c) ? c : '-';
}

bool auth_set_lists(const struct auth_set *set, struct bytes name)
{
    for (uint32_t i = 0; i < set->reserved_count; i++) {
        const struct bytes known = set->reserved[i];
        size_t same = 0;
        while (known.len == name.len && same < name.len &&
               fold(known.data[same]) == fold(name.data[same])) {
            same++;
        }
        if (same == known.len) {
            return true;
        }
    }
    return false;
}

/* Authorization and Cookie belong to clients on other routes. A policy that sets one of them
 * replaces it on its own routes only. */
static void reserve(struct auth_set *set, struct bytes name)
{
    if (!auth_set_lists(set, name) && !bytes_eq_nocase(name, BYTES_LITERAL("Authorization")) &&
        !bytes_eq_nocase(name, BYTES_LITERAL("Cookie"))) {
        set->reserved[set->reserved_count++] = name;
        set->reserved_lengths |= UINT64_C(1) << (name.len % 64);
    }
}

/* ---- policies -------------------------------------------------------------------------------- */

enum err auth_set_build(const struct shape_list *rows, struct arena *arena,
                        struct auth_set *ret_set, const char **ret_reason)
{
    const size_t names = COUNT_OF(BUILT_IN) + (size_t)rows->count * AUTH_HEADERS_MAX;
    struct auth_set set = {.policies = arena_alloc(arena, rows->count * sizeof(*set.policies) + 1),
                           .count = rows->count,
                           .reserved = arena_alloc(arena, names * sizeof(*set.reserved))};
    if (set.policies == NULL || set.reserved == NULL) {
        *ret_reason = "the authentication policies are too large";
        return ERR_FULL;
    }
    for (size_t i = 0; i < COUNT_OF(BUILT_IN); i++) {
        reserve(&set, bytes_of_str(BUILT_IN[i]));
    }
    for (uint32_t i = 0; i < rows->count; i++) {
        struct auth_policy *policy = &set.policies[i];
        TRY(auth_policy_load(rows->at[i].text, arena, policy, ret_reason));
        policy->name = rows->at[i].name;
        policy->digest = hash_bytes((struct hash_seed){0, 0}, rows->at[i].text);
        const struct shape_list *headers = auth_policy_headers(policy);
        for (uint32_t k = 0; k < headers->count; k++) {
            reserve(&set, headers->at[k].name);
        }
    }
    *ret_set = set;
    return ERR_OK;
}

const struct auth_policy *auth_set_find(const struct auth_set *set, struct bytes name)
{
    for (uint32_t i = 0; i < set->count; i++) {
        if (bytes_eq(set->policies[i].name, name)) {
            return &set->policies[i];
        }
    }
    return NULL;
}

/* ---- secrets --------------------------------------------------------------------------------- */

struct opening {
    struct auth_set *set;
    struct arena *arena;
    auth_open_fn *open;
    void *context;
};

static struct bytes open_secret(const struct opening *o, struct auth_policy *policy,
                                struct bytes reference)
{
    struct bytes value = o->open(o->context, policy, reference);
    value.len -= value.len > 0 && value.data[value.len - 1] == '\n' ? 1 : 0;
    struct auth_opened *opened = arena_alloc(o->arena, sizeof(*opened) + value.len);
    if (opened == NULL) {
        value.len = 0;
    } else {
        *opened = (struct auth_opened){o->set->secrets, value.len};
        o->set->secrets = opened;
        bytes_copy(opened->value, value);
        value.data = opened->value;
    }
    policy->digest = hash_bytes((struct hash_seed){policy->digest, 0}, value);
    return value;
}

static void open_credentials(const struct opening *o, struct auth_policy *policy,
                             struct shape_list *list)
{
    struct shape_item *items = arena_alloc(o->arena, list->count * sizeof(*items));
    list->count = items != NULL ? list->count : 0;
    for (uint32_t i = 0; i < list->count; i++) {
        items[i] = list->at[i];
        if (bytes_has_prefix(items[i].text, AUTH_SECRET)) {
            items[i].text = open_secret(o, policy, items[i].text);
        }
    }
    list->at = items;
}

void auth_set_open(struct auth_set *set, struct arena *arena, auth_open_fn *open, void *context)
{
    const struct opening o = {set, arena, open, context};
    for (uint32_t i = 0; i < set->count; i++) {
        struct auth_policy *policy = &set->policies[i];
        if (policy->jwt.secret.len > 0) {
            policy->hmac_key = open_secret(&o, policy, policy->jwt.secret);
        } else if (policy->kind == AUTH_KEY || policy->kind == AUTH_BASIC) {
            open_credentials(&o, policy,
                             policy->kind == AUTH_KEY ? &policy->key.list : &policy->basic.list);
        }
    }
}

void auth_set_wipe(struct auth_set *set)
{
    for (struct auth_opened *opened = set->secrets; opened != NULL; opened = opened->next) {
        memset(opened->value, 0, opened->len);
    }
}
