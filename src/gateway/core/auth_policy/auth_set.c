/* Compiles all authentication policies of a configuration for the proxy's data path. */
#include "auth_policy/auth_set.h"

#include "map/map.h"
#include "text/text.h"

/* A decrypted secret. */
struct auth_decrypted_secret {
    struct auth_decrypted_secret *next;
    size_t len;
    uint8_t value[];
};

/* clang-format off */
static const char *const BUILT_IN[] = {
    AUTH_SUBJECT_HEADER, AUTH_CERTIFICATE_HEADER, (AUTH_CERTIFICATE_HEADER "-Chain"),
    AUTH_CERTIFICATE_SUBJECT_HEADER, "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto",
    "X-Real-IP"};

/* clang-format on */

/* ---- reserved headers ------------------------------------------------------------------------ */

static uint8_t fold_header_char(uint8_t c)
{
    uint8_t lower = c | 0x20;
    return lower >= 'a' && lower <= 'z' ? lower : text_is_digit(c) ? c : '-';
}

bool auth_names_match(struct bytes a, struct bytes b)
{
    bool same = a.len == b.len;
    for (size_t i = 0; same && i < a.len; i++) {
        same = fold_header_char(a.data[i]) == fold_header_char(b.data[i]);
    }
    return same;
}

/* Returns the slot that has `name`, or the empty slot for it. Only operators add names, so the hash
 * need not resist collisions. */
static struct bytes *find_reserved_header_slot(const struct auth_set *set, struct bytes name)
{
    size_t slot = 0;
    for (size_t i = 0; i < name.len; i++) {
        slot = slot * 31 + fold_header_char(name.data[i]);
    }
    for (slot = hash_u64(slot);; slot++) {
        struct bytes *known = &set->reserved[slot & (set->reserved_slots - 1)];
        if (known->len == 0 || auth_names_match(*known, name)) {
            return known;
        }
    }
}

bool auth_set_is_reserved_header_name(const struct auth_set *set, struct bytes name)
{
    return find_reserved_header_slot(set, name)->len > 0;
}

bool auth_header_is_forwarding(struct bytes name)
{
    static const char *const names[] = {
        "X-Forwarded-For",    "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port",
        "X-Forwarded-Prefix", "X-Real-IP",        "Forwarded"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (bytes_eq_nocase(name, bytes_of_str(names[i]))) {
            return true;
        }
    }
    return false;
}

bool auth_set_has_identity(const struct auth_set *set, struct bytes name)
{
    return name.len > 0 && auth_set_reserves(set, name) && !auth_header_is_forwarding(name);
}

/* Authorization and Cookie belong to clients on other routes. A policy that sets one of them
 * replaces it on its own routes only. */
static void reserve_header(struct auth_set *set, struct bytes name)
{
    if (bytes_eq_nocase(name, BYTES_LITERAL("Authorization")) ||
        bytes_eq_nocase(name, BYTES_LITERAL("Cookie"))) {
        return;
    }
    *find_reserved_header_slot(set, name) = name;
    for (size_t i = 0; i < COUNT_OF(set->reserved_filter); i++) {
        if (i == name.data[0] % 32 || name.data[0] == '-') {
            set->reserved_filter[i] |= UINT64_C(1) << (name.len % 64);
        }
    }
}

static enum err reserve_policy_headers(struct auth_set *set, struct arena *arena)
{
    size_t names = COUNT_OF(BUILT_IN);
    for (uint32_t i = 0; i < set->count; i++) {
        names += auth_policy_identity_headers(&set->policies[i])->count + 1;
    }
    set->reserved_slots = 1;
    while (set->reserved_slots < 2 * names) {
        set->reserved_slots *= 2;
    }
    set->reserved = arena_alloc(arena, set->reserved_slots * sizeof(*set->reserved));
    if (set->reserved == NULL) {
        return ERR_FULL;
    }
    memset(set->reserved, 0, set->reserved_slots * sizeof(*set->reserved));
    for (size_t i = 0; i < COUNT_OF(BUILT_IN); i++) {
        reserve_header(set, bytes_of_str(BUILT_IN[i]));
    }
    for (uint32_t i = 0; i < set->count; i++) {
        const struct shape_list *headers = auth_policy_identity_headers(&set->policies[i]);
        const struct bytes subject = set->policies[i].forward.subject;
        for (uint32_t k = 0; k < headers->count; k++) {
            reserve_header(set, headers->at[k].name);
        }
        if (subject.len > 0 && !auth_header_is_gateway_managed(subject)) {
            reserve_header(set, subject);
        }
    }
    return ERR_OK;
}

/* ---- policies -------------------------------------------------------------------------------- */

enum err auth_set_build(const struct shape_list *rows, struct arena *arena,
                        struct auth_set *ret_set, const char **ret_reason)
{
    struct auth_set set = {.policies = arena_alloc(arena, rows->count * sizeof(*set.policies) + 1),
                           .count = rows->count};
    for (uint32_t i = 0; i < rows->count && set.policies != NULL; i++) {
        struct auth_policy *policy = &set.policies[i];
        TRY(auth_policy_load(rows->at[i].text, arena, policy, ret_reason));
        policy->name = rows->at[i].name;
        policy->digest = hash_bytes((struct hash_seed){0, 0}, rows->at[i].text);
    }
    if (set.policies == NULL || reserve_policy_headers(&set, arena) != ERR_OK) {
        *ret_reason = "the authentication policies are too large";
        return ERR_FULL;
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

struct secret_loader {
    struct auth_set *set;
    struct arena *arena;
    auth_open_fn *open;
    void *context;
};

static struct bytes load_secret(const struct secret_loader *o, struct auth_policy *policy,
                                struct bytes reference)
{
    struct bytes value = o->open(o->context, policy, reference);
    value.len -= value.len > 0 && value.data[value.len - 1] == '\n' ? 1 : 0;
    struct auth_decrypted_secret *opened = arena_alloc(o->arena, sizeof(*opened) + value.len);
    if (opened == NULL) {
        value.len = 0;
    } else {
        *opened = (struct auth_decrypted_secret){o->set->secrets, value.len};
        o->set->secrets = opened;
        bytes_copy(opened->value, value);
        value.data = opened->value;
    }
    policy->digest = hash_bytes((struct hash_seed){policy->digest, 0}, value);
    return value;
}

static void load_credential_secrets(const struct secret_loader *o, struct auth_policy *policy,
                                    struct shape_list *list)
{
    struct shape_item *items = arena_alloc(o->arena, list->count * sizeof(*items));
    list->count = items != NULL ? list->count : 0;
    for (uint32_t i = 0; i < list->count; i++) {
        items[i] = list->at[i];
        if (bytes_has_prefix(items[i].text, AUTH_SECRET)) {
            items[i].text = load_secret(o, policy, items[i].text);
        }
    }
    list->at = items;
}

void auth_set_open(struct auth_set *set, struct arena *arena, auth_open_fn *open, void *context)
{
    const struct secret_loader o = {set, arena, open, context};
    for (uint32_t i = 0; i < set->count; i++) {
        struct auth_policy *policy = &set->policies[i];
        if (policy->jwt.secret.len > 0) {
            policy->hmac_key = load_secret(&o, policy, policy->jwt.secret);
        } else if (policy->kind == AUTH_KEY || policy->kind == AUTH_BASIC) {
            load_credential_secrets(
                &o, policy, policy->kind == AUTH_KEY ? &policy->key.list : &policy->basic.list);
        }
    }
}

void auth_set_wipe(struct auth_set *set)
{
    for (struct auth_decrypted_secret *opened = set->secrets; opened != NULL;
         opened = opened->next) {
        memset(opened->value, 0, opened->len);
    }
}
