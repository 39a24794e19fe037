/* Keeps the table of denied requests, and words the remedy for each of them. */
#include "denials/denials.h"

#include "access/access_isolation.h"
#include "map/map.h"
#include "mutex/mutex.h"
#include "text/text.h"

#include <stdatomic.h>
#include <stdio.h>

enum {
    ADDITIONS_PER_S = 4 * DENIALS_MAX
};

struct denials *denials_of_process(void)
{
    static struct denials of_process = {.lock = PTHREAD_MUTEX_INITIALIZER};
    return &of_process;
}

/* ---- permissions ----------------------------------------------------------------------------- */

static bool is_for_any_name(const struct access_rule *wanted)
{
    return wanted->name.len == 0 && !wanted->is_prefix &&
           access_resource_has_names(wanted->resource);
}

bool denial_is_granted(const struct access_holder *who, const struct access_rule *wanted)
{
    if (is_for_any_name(wanted)) {
        return wanted->level == ACCESS_WRITE ? access_may_write_any_name(who, wanted->resource)
                                             : access_allows_any_name(who, wanted->resource);
    }
    /* Isolation only shortens the list of all services, and hides configuration silently. */
    if ((wanted->resource == ACCESS_SERVICE && wanted->is_prefix &&
         access_needs_allow(who->service, who->needs, wanted)) ||
        access_isolation_hides_configuration(who, wanted)) {
        return true;
    }
    return wanted->is_prefix
               ? access_allows_whole_prefix(who, wanted->resource, wanted->level, wanted->name)
               : access_may(who, wanted->resource, wanted->level, wanted->name);
}

/* Widens a key to its directory, at most two levels deep, and a znode to its topmost ancestor,
 * which clients create too. A rule for each single name would be of no use. */
static struct access_rule widen(const struct access_rule *wanted)
{
    struct access_rule wide = *wanted;
    const struct bytes name = wanted->name;
    if (wanted->resource == ACCESS_ZNODE && name.len > 1) {
        wide.name.len = 1 + bytes_find(bytes_from(name, 1), '/');
        wide.is_prefix = true;
    } else if (wanted->resource == ACCESS_KEY && bytes_find(name, '/') < name.len) {
        const size_t first = bytes_find(name, '/') + 1;
        const size_t second = first + bytes_find(bytes_from(name, first), '/') + 1;
        wide.name.len = second <= name.len ? second : first;
        wide.is_prefix = true;
    }
    return wide;
}

static bool suggest_need(const struct access_rule *wanted, char dest[ACCESS_NEED_MAX + 1])
{
    struct access_rule wide = widen(wanted);
    if (wanted->resource == ACCESS_SERVICE && is_for_any_name(wanted)) {
        return false;
    }
    if (wanted->name.len == 0 && wanted->resource == ACCESS_KEY) {
        wide.name = BYTES_LITERAL("PREFIX");
    } else if (is_for_any_name(wanted) && wanted->resource == ACCESS_SUBJECT) {
        wide.name = BYTES_LITERAL("SUBJECT");
    }
    /* The name comes from a client, and the entry is shown between double quotes. */
    return access_need_for_permission(&wide, dest) && strpbrk(dest, "\"\\") == NULL;
}

/* Like suggest_need, but an isolated project needs another entry for a service that is not
 * deployed. */
static bool suggest_need_of(const struct access_holder *who, const struct access_rule *wanted,
                            char dest[ACCESS_NEED_MAX + 1])
{
    if (!suggest_need(wanted, dest)) {
        return false;
    }
    const bool is_external = wanted->resource == ACCESS_SERVICE && wanted->level == ACCESS_READ &&
                             !wanted->is_prefix && access_is_isolated(who) &&
                             access_find_member(access_members_known_to(who),
                                                access_cluster_name(who, wanted->name)) == NULL;
    return !is_external || snprintf(dest, ACCESS_NEED_MAX + 1, "external:%.*s",
                                    BYTES_PRINT(wanted->name)) <= ACCESS_NEED_MAX;
}

bool denial_is_external(const struct denial *denial)
{
    return access_need_parse(bytes_of_str(denial->need)).kind == ACCESS_NEED_EXTERNAL;
}

void denial_format_hint(const struct access_holder *who, const struct access_rule *wanted,
                        char dest[DENIAL_REMEDY_MAX])
{
    char need[ACCESS_NEED_MAX + 1];
    struct access_rule in_project = *wanted;
    bool needs_offer = false;
    dest[0] = '\0';
    if (who == NULL || who->service.len == 0) {
        return;
    }
    if (wanted->resource == ACCESS_SERVICE) {
        const struct access_member *callee =
            access_find_member(access_members_known_to(who), wanted->name);
        in_project.name = access_name_in_project(who, wanted->name);
        needs_offer = wanted->level == ACCESS_READ && !wanted->is_prefix && callee != NULL &&
                      access_are_separated(who->member, callee);
    }
    if (suggest_need_of(who, &in_project, need)) {
        (void)snprintf(dest, DENIAL_REMEDY_MAX,
                       " - add \"%s\" to \"needs\" in the service file of %.*s%s", need,
                       BYTES_PRINT(who->service),
                       needs_offer ? "; the other service's file must also offer it" : "");
    }
}

struct access_rule denial_permission(const struct denial *denial)
{
    return (struct access_rule){denial->resource, denial->level, denial->is_prefix,
                                bytes_of_str(denial->name)};
}

static uint32_t count_streams(struct bytes needs)
{
    uint32_t count = 0;
    for (struct access_need need; access_needs_next(&needs, &need);) {
        count += need.kind == ACCESS_NEED_QUEUE ? 1 : 0;
    }
    return count;
}

bool denial_is_resolved_by(const struct denial *denial, struct bytes needs)
{
    const struct access_rule wanted = denial_permission(denial);
    if (denial_is_external(denial)) { /* `flotilla deploy` has warned of a plain name */
        return access_needs_have(needs, ACCESS_NEED_EXTERNAL, wanted.name) ||
               access_needs_have(needs, ACCESS_NEED_SERVICE, wanted.name);
    }
    /* A stream's subjects are not known here. If the stream lacks them, a new record follows. */
    if (wanted.resource == ACCESS_SUBJECT && count_streams(needs) > denial->stream_count) {
        return true;
    }
    return is_for_any_name(&wanted)
               ? access_needs_allow_any_name(needs, wanted.resource, wanted.level)
               : access_needs_allow(bytes_of_str(denial->service), needs, &wanted);
}

void denial_remedy(const struct denial *denial, char dest[DENIAL_REMEDY_MAX])
{
    if (denial->need[0] != '\0') {
        (void)snprintf(dest, DENIAL_REMEDY_MAX,
                       "Add \"%s\" to \"needs\" in the service file, and deploy again.",
                       denial->need);
        return;
    }
    const struct access_rule wanted = denial_permission(denial);
    const struct access_rule wide = widen(&wanted);
    const bool is_anonymous = access_id_eq(&denial->token, &ACCESS_ANONYMOUS);
    const char *action = "Give the client a token with";
    if (strcmp(denial->protocol, "DNS") == 0 && is_anonymous) {
        action = "Start the nodes with --dns-token-file and a token that has";
    } else if (strcmp(denial->protocol, "syslog") == 0 && is_anonymous) {
        action = "Give the anonymous token, or the token of the sender's certificate,";
    } else if (!is_anonymous && denial->service[0] == '\0') {
        action = "Give the client's token a policy with";
    }
    const char *resource = access_resource_name(wide.resource);
    const char *level = access_level_name(wide.level);
    if (access_resource_has_names(wide.resource)) {
        (void)snprintf(dest, DENIAL_REMEDY_MAX, "%s the rule %s%s \"%.*s\" { policy = \"%s\" }.",
                       action, resource, wide.is_prefix || wide.name.len == 0 ? "_prefix" : "",
                       BYTES_PRINT(wide.name), level);
    } else {
        (void)snprintf(dest, DENIAL_REMEDY_MAX, "%s the rule %s = \"%s\".", action, resource,
                       level);
    }
}

/* ---- recording ------------------------------------------------------------------------------- */

/* A collision merges two records, and the table is scanned linearly, so a fixed seed will do. */
static uint64_t hash_further(uint64_t hash, struct bytes text)
{
    return text.len == 0 ? hash : hash_bytes((struct hash_seed){hash, 0}, text);
}

static uint64_t key_of(const struct denied_request *request)
{
    const struct access_rule *wanted = &request->wanted;
    const struct net_addr *peer = &request->peer;
    uint64_t hash = hash_u64((uint64_t)(uintptr_t)request->protocol << 16 ^
                             (uint64_t)wanted->resource << 8 ^ (uint64_t)wanted->level);
    if (request->who->service.len > 0) {
        char need[ACCESS_NEED_MAX + 1];
        return hash_further(hash_further(hash, request->who->service),
                            suggest_need(wanted, need) ? bytes_of_str(need) : wanted->name);
    }
    uint64_t token = 0;
    memcpy(&token, request->who->id.bytes, sizeof(token));
    hash = peer->sa.any.sa_family == AF_INET6
               ? hash_further(hash ^ token, bytes_of(&peer->sa.v6.sin6_addr, 16))
               : hash_u64(hash ^ token ^ peer->sa.v4.sin_addr.s_addr);
    return hash_further(hash, request->agent);
}

static bool has_expired(const struct denial *denial, clk_ns now)
{
    return denial->connections == 0 && denial->last + CLK_S(DENIAL_KEPT_S) <= now;
}

static bool is_less_useful(const struct denial *a, const struct denial *b)
{
    return (a->connections > 0) != (b->connections > 0) ? a->connections == 0 : a->last < b->last;
}

/* Returns the index for a new record of `service`, which is empty for other clients. */
static size_t find_place(struct denials *denials, struct bytes service, clk_ns now)
{
    size_t oldest = 0;
    size_t own_oldest = 0;
    size_t own_count = 0;
    for (size_t i = 0; i < denials->count; i++) {
        const struct denial *denial = &denials->at[i];
        oldest = is_less_useful(denial, &denials->at[oldest]) ? i : oldest;
        if (service.len > 0 && bytes_eq_str(service, denial->service) &&
            (own_count++ == 0 || is_less_useful(denial, &denials->at[own_oldest]))) {
            own_oldest = i;
        }
    }
    if (own_count < DENIALS_PER_SERVICE_MAX && denials->count < DENIALS_MAX) {
        return denials->count++;
    }
    oldest = own_count < DENIALS_PER_SERVICE_MAX ? oldest : own_oldest;
    if (!has_expired(&denials->at[oldest], now)) {
        denials->overflow_until = now + CLK_S(DENIAL_KEPT_S);
    }
    return oldest;
}

static void copy_text(char *dest, size_t size, struct bytes text)
{
    text = text_truncate(text, size - 1);
    bytes_copy(dest, text);
    text_hide_controls((uint8_t *)dest, text.len);
    dest[text.len] = '\0';
}

static void describe_request(struct denial *denial, const struct denied_request *request)
{
    struct net_addr peer = request->peer;
    denial->protocol = request->protocol;
    denial->token = request->who->id;
    denial->resource = request->wanted.resource;
    denial->level = request->wanted.level;
    denial->is_prefix = request->wanted.is_prefix;
    copy_text(denial->name, sizeof(denial->name), request->wanted.name);
    copy_text(denial->agent, sizeof(denial->agent), request->agent);
    copy_text(denial->service, sizeof(denial->service), request->who->service);
    copy_text(denial->operation, sizeof(denial->operation) / 2, request->verb);
    size_t len = strlen(denial->operation);
    if (request->target.len > 0) {
        denial->operation[len++] = ' ';
        copy_text(denial->operation + len, sizeof(denial->operation) - len, request->target);
    }
    if (peer.len > 0) {
        net_addr_unmap(&peer);
        (void)net_ip_format(&peer, denial->address);
    }
    denial->stream_count = count_streams(request->who->needs);
    if (denial->service[0] == '\0' ||
        !suggest_need_of(request->who, &request->wanted, denial->need)) {
        denial->need[0] = '\0';
    }
}

/* True if the lock may be taken once more in this second. Threads that race may miscount. */
static bool spend_budget(struct denials *denials, clk_ns now)
{
    const uint64_t first = (uint64_t)(now / CLK_S(1)) * ADDITIONS_PER_S;
    const uint64_t next = max_u64(first, denials->next_addition);
    if (next - first < ADDITIONS_PER_S) {
        denials->next_addition = next + 1;
    } else if (denials->overflow_until < now + CLK_S(DENIAL_KEPT_S - 1)) {
        denials->overflow_until = now + CLK_S(DENIAL_KEPT_S);
    }
    return next - first < ADDITIONS_PER_S;
}

void denials_add(struct denials *denials, const struct denied_request *request, clk_ns now)
{
    const uint64_t key = key_of(request);
    const bool is_vague = is_for_any_name(&request->wanted);
    const bool begins_hold = request->hold != NULL && *request->hold == 0;
    const uint64_t variant = key + (is_vague ? 1 : 0) + (request->is_enforced ? 2 : 0);
    const uint64_t stamp = variant ^ (uint64_t)(now / CLK_S(1));
    _Atomic uint64_t *recent = &denials->recent[variant % DENIALS_MAX];
    if (!begins_hold && (atomic_load_explicit(recent, memory_order_relaxed) == stamp ||
                         !spend_budget(denials, now))) {
        return;
    }
    atomic_store_explicit(recent, stamp, memory_order_relaxed);

    mutex_lock(&denials->lock);
    size_t i = 0;
    while (i < denials->count && denials->keys[i] != key) {
        i++;
    }
    if (i == denials->count) {
        i = find_place(denials, request->who->service, now);
        denials->keys[i] = key;
        denials->at[i] = (struct denial){.serial = ++denials->last_serial};
    }
    struct denial *denial = &denials->at[i];
    if (!is_vague || denial->name[0] == '\0') {
        describe_request(denial, request);
    }
    denial->last = now;
    denial->is_enforced = request->is_enforced;
    if (begins_hold) {
        denial->connections++;
        *request->hold = denial->serial;
    }
    mutex_unlock(&denials->lock);
}

void denials_release(struct denials *denials, uint64_t hold, clk_ns now)
{
    if (hold == 0) {
        return;
    }
    mutex_lock(&denials->lock);
    for (size_t i = 0; i < denials->count; i++) {
        if (denials->at[i].serial == hold) {
            denials->at[i].connections--;
            denials->at[i].last = now;
            break;
        }
    }
    mutex_unlock(&denials->lock);
}

/* True if the same service has a record whose remedy covers this one: an entry with a name instead
 * of a placeholder, or the same entry without ":ro". */
static bool is_superseded(const struct denials *denials, const struct denial *denial)
{
    const bool is_vague = denial->name[0] == '\0' && !denial->is_prefix;
    if (denial->service[0] == '\0' || (!is_vague && denial->level == ACCESS_WRITE)) {
        return false;
    }
    for (const struct denial *other = denials->at; other < denials->at + denials->count; other++) {
        if (other->resource != denial->resource || (denial->is_enforced && !other->is_enforced) ||
            other->name[0] == '\0' || strcmp(other->service, denial->service) != 0) {
            continue;
        }
        const size_t len = strlen(other->need);
        if (is_vague || (strncmp(denial->need, other->need, len) == 0 &&
                         strcmp(denial->need + len, ":ro") == 0)) {
            return true;
        }
    }
    return false;
}

bool denials_visit(struct denials *denials, clk_ns now,
                   bool (*visit)(void *context, const struct denial *denial), void *context)
{
    mutex_lock(&denials->lock);
    for (size_t i = denials->count; i-- > 0;) {
        const struct denial *denial = &denials->at[i];
        if (has_expired(denial, now) ||
            !(is_superseded(denials, denial) || visit(context, denial))) {
            denials->count--;
            denials->keys[i] = denials->keys[denials->count];
            denials->at[i] = denials->at[denials->count];
        }
    }
    const bool is_complete = denials->overflow_until <= now;
    mutex_unlock(&denials->lock);
    return is_complete;
}
