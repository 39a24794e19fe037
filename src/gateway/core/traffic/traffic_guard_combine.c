/* Combines the kinds of guard that enclose a request (ADR 0166); see traffic_guard.h. */
#include "traffic/traffic_guard_priv.h"
#include "traffic/traffic_match.h"

void guard_list_add(struct traffic_guards *found, const struct traffic_rule *rule, uint32_t kinds)
{
    for (uint32_t i = 0; i < found->count; i++) {
        if (found->rules[i] == rule) {
            found->kinds[i] |= kinds;
            return;
        }
    }
    if (found->count == TRAFFIC_GUARDS_MAX) {
        found->is_ambiguous = true;
        return;
    }
    found->rules[found->count] = rule;
    found->kinds[found->count++] = kinds;
}

void guard_enclosing_add(struct enclosing_guards *enclosing, struct enclosing_guard guard)
{
    for (uint32_t i = 0; i < enclosing->count; i++) {
        if (enclosing->at[i].match.place == guard.match.place) {
            enclosing->at[i].waived &= guard.waived; /* every variant of the path must agree */
            return;
        }
    }
    if (enclosing->count == TRAFFIC_GUARDS_MAX) {
        enclosing->is_incomplete = true;
        return;
    }
    enclosing->at[enclosing->count++] = guard;
}

/* True if `inner` stands between `outer` and the winning route: it matches the request, and has
 * narrower paths than `outer`, or the same paths and precedence. */
static bool is_nearer(const struct enclosing_guard *inner, const struct enclosing_guard *outer,
                      const struct traffic_ask *request)
{
    struct traffic_match match;
    struct bytes unmet;
    return inner->match.rule != outer->match.rule &&
           route_path_set_covers(outer->paths, inner->paths) &&
           (!route_path_set_covers(inner->paths, outer->paths) ||
            traffic_match_before(&inner->match, &outer->match)) &&
           traffic_rule_look(inner->match.rule, request, &match, &unmet) == TRAFFIC_FITS &&
           match.place == inner->match.place;
}

static bool verifies_certificate(const struct traffic_rule *rule)
{
    return rule->auth != NULL && rule->auth->kind == AUTH_CERTIFICATE;
}

/* A client certificate belongs to the connection, so it can be verified beside one other policy. */
static void add_verifier(struct traffic_guards *found, const struct traffic_rule *guard)
{
    const struct traffic_rule *present = found->verifier;
    const struct traffic_rule *certificate = found->certificate_verifier;
    if (present == NULL) {
        found->verifier = guard;
        return;
    }
    if (bytes_eq(guard->route.auth, present->route.auth) ||
        (certificate != NULL && bytes_eq(guard->route.auth, certificate->route.auth))) {
        return;
    }
    if (certificate != NULL || verifies_certificate(guard) == verifies_certificate(present)) {
        found->conflict = guard;
    } else if (verifies_certificate(guard)) {
        found->certificate_verifier = guard;
    } else {
        found->certificate_verifier = present;
        found->verifier = guard;
    }
}

static void inherit_kinds(struct traffic_guards *found, const struct traffic_rule *guard,
                          uint32_t kinds)
{
    guard_list_add(found, guard, kinds);
    found->needs_https = found->needs_https || (kinds & ROUTE_GUARD_HTTPS) != 0;
    if ((kinds & TRAFFIC_GUARD_CREDENTIALS) != 0) {
        add_verifier(found, guard);
    }
    if (guard->fault != NULL) {
        found->blocker = guard;
    }
}

void guard_combine(const struct enclosing_guards *enclosing, const struct traffic_ask *request,
                   const struct traffic_rule *winner, struct traffic_guards *found)
{
    found->is_ambiguous = found->is_ambiguous || enclosing->is_incomplete;
    for (uint32_t i = 0; i < enclosing->count; i++) {
        const struct traffic_rule *guard = enclosing->at[i].match.rule;
        uint32_t kinds = traffic_guard_kinds(guard) & ~guard_kinds_replaced_by(winner) &
                         ~enclosing->at[i].waived;
        kinds &= request->by_tls ? ~(uint32_t)ROUTE_GUARD_HTTPS : UINT32_MAX;
        for (uint32_t k = 0; k < enclosing->count; k++) {
            if (is_nearer(&enclosing->at[k], &enclosing->at[i], request)) {
                kinds &=
                    ~guard_kinds_replaced_by(enclosing->at[k].match.rule) | enclosing->at[k].waived;
            }
        }
        if (kinds != 0) {
            inherit_kinds(found, guard, kinds);
        }
    }
}

/* ---- kinds ----------------------------------------------------------------------------------- */

uint32_t traffic_guard_kinds(const struct traffic_rule *rule)
{
    const struct route *route = &rule->route;
    const struct auth_policy *policy = rule->auth;
    uint32_t kinds = 0;
    if (rule->fault != NULL) {
        return TRAFFIC_GUARD_UNKNOWN;
    }
    if (route->allow.count > 0 ||
        (policy != NULL && policy->allow.count > 0 && policy->satisfy == AUTH_SATISFY_ALL)) {
        kinds |= ROUTE_GUARD_ALLOW;
    }
    if (route->deny.count > 0 || (policy != NULL && policy->deny.count > 0)) {
        kinds |= ROUTE_GUARD_DENY;
    }
    if (guard_needs_credentials(rule)) {
        kinds |= (uint32_t)TRAFFIC_GUARD_UNDEFINED_POLICY << (policy != NULL ? policy->kind : 0);
    }
    return kinds != 0 && route->scheme == ROUTE_SCHEME_HTTPS ? kinds | ROUTE_GUARD_HTTPS : kinds;
}

uint32_t guard_kinds_replaced_by(const struct traffic_rule *rule)
{
    const uint32_t skipped = rule->route.skip_guards;
    const uint32_t own =
        traffic_guard_kinds(rule) & (ROUTE_GUARD_ALLOW | TRAFFIC_GUARD_CREDENTIALS);
    return own | skipped | ((skipped & ROUTE_GUARD_AUTH) != 0 ? TRAFFIC_GUARD_CREDENTIALS : 0);
}

const char *traffic_guard_kinds_text(uint32_t kinds, char dest[TRAFFIC_GUARD_KINDS_TEXT_MAX])
{
    size_t len = 0;
    kinds |= (kinds & TRAFFIC_GUARD_CREDENTIALS) != 0 ? ROUTE_GUARD_AUTH : 0;
    for (uint32_t i = 0; ROUTE_GUARD_NAMES[i] != NULL; i++) {
        if ((kinds & 1U << i) == 0) {
            continue;
        }
        const struct bytes separator = bytes_of_str(len > 0 ? ", " : "");
        const struct bytes name = bytes_of_str(ROUTE_GUARD_NAMES[i]);
        bytes_copy(dest + len, separator);
        bytes_copy(dest + len + separator.len, name);
        len += separator.len + name.len;
    }
    dest[len] = '\0';
    return dest;
}
