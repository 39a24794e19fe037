/* Detects paths that a service could read as the path of a guarded route.
 *
 * For the gateway, //admin, /admin%2Fx and /admin;x are not below /admin (RFC 3986). But nginx
 * merges slashes, WSGI servers decode every escape, and servlet containers strip path parameters.
 * A broader route would therefore lead such a request past the guard of /admin. */
#include "routing/ambiguous.h"

#include "mem/mem.h"
#include "proxy_state/exchange.h"
#include "route/route_network.h"
#include "routing/route.h"
#include "text/text.h"

/* The ways in which a service may change a path. A reading is a combination of them. */
enum {
    MERGES_SLASHES = 1,
    DECODES = 2,
    STRIPS_PARAMETERS = 4
};

/* Returns the delimiter that is escaped at the start of `text`, or 0. A backslash counts as a
 * slash. The path is normalized, so its escapes are complete. */
static uint8_t escaped_delimiter(struct bytes text)
{
    const struct bytes delimiters = BYTES_LITERAL("/!$&'()*+,;=:@");
    if (text.data[0] != '%') {
        return 0;
    }
    const uint8_t c = (uint8_t)(text_hex_digit(text.data[1]) * 16 + text_hex_digit(text.data[2]));
    return c == '\\' ? '/' : bytes_find(delimiters, c) < delimiters.len ? c : 0;
}

/* Returns the changes that can affect `path`. */
static unsigned changes_of(struct bytes path)
{
    unsigned changes = 0;
    for (size_t i = 1; i < path.len; i++) {
        if (path.data[i] == '/' && path.data[i - 1] == '/') {
            changes |= MERGES_SLASHES;
        } else if (path.data[i] == ';') {
            changes |= STRIPS_PARAMETERS | MERGES_SLASHES;
        } else if (escaped_delimiter(bytes_from(path, i)) != 0) {
            changes |= DECODES | MERGES_SLASHES;
        }
    }
    return changes;
}

/* Writes a reading of `path` to `dest`, which has at least as many bytes as the path. */
static struct bytes read_path(struct bytes path, unsigned reading, uint8_t *dest)
{
    size_t len = 0;
    while (path.len > 0) {
        const uint8_t decoded = (reading & DECODES) != 0 ? escaped_delimiter(path) : 0;
        const uint8_t c = decoded != 0 ? decoded : path.data[0];
        if ((reading & STRIPS_PARAMETERS) != 0 && path.data[0] == ';') {
            path = bytes_from(path, bytes_find(path, '/'));
            continue;
        }
        if ((reading & MERGES_SLASHES) == 0 || c != '/' || len == 0 || dest[len - 1] != '/') {
            dest[len++] = c;
        }
        path = bytes_from(path, decoded != 0 ? 3 : 1);
    }
    return bytes_of(dest, len);
}

static bool has_other_guard(const struct gw_exchange *ex, const struct traffic_rule *rule)
{
    const struct route *other = &rule->route;
    return rule != ex->match.rule &&
           ((other->auth.len > 0 && !bytes_eq(other->auth, ex->match.rule->route.auth)) ||
            (other->allow.count > 0 && !route_networks_have(&other->allow, ex->ip)));
}

bool gw_path_is_ambiguous(const struct gw_exchange *ex, const struct gw_asked *asked)
{
    const unsigned changes = changes_of(asked->path);
    if (changes == 0) {
        return false;
    }
    struct gw_asked other = *asked;
    uint8_t *text = mem_alloc(asked->path.len);
    bool found = false;
    /* This loop visits every non-empty subset of `changes`. */
    for (unsigned reading = changes; reading != 0 && !found; reading = (reading - 1) & changes) {
        other.path = read_path(asked->path, reading, text);
        const struct gw_decision decision = gw_decide(ex->edge, &other, false);
        found = decision.by == GW_BY_ROUTE && has_other_guard(ex, decision.match.rule);
    }
    mem_free(text);
    return found;
}
