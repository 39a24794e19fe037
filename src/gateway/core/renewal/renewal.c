/* Computes the schedule of certificate orders. */
#include "renewal/renewal.h"

#include "text/text.h"

enum {
    BACKOFF_FIRST_MS = 5000,
    BACKOFF_FACTOR = 5,
    BACKOFF_MAX_MS = 6 * 3600 * 1000,
    SHORT_LIFETIME_MS = 10 * 24 * 3600 * 1000,
    LABEL_MAX = 63
};

static bool is_reserved(struct bytes top_label)
{
    static const char *const reserved[] = {"alt",  "arpa",        "consul",  "corp", "example",
                                           "home", "internal",    "invalid", "lan",  "local",
                                           "test", "localdomain", "onion"};
    for (size_t i = 0; i < COUNT_OF(reserved); i++) {
        if (bytes_eq_str(top_label, reserved[i])) {
            return true;
        }
    }
    return false;
}

bool renewal_is_public_ca(struct bytes directory)
{
    for (size_t i = 0; i < directory.len; i++) {
        if (bytes_has_prefix(bytes_from(directory, i), BYTES_LITERAL(".letsencrypt.org/"))) {
            return true;
        }
    }
    return false;
}

bool renewal_can_issue(struct bytes host, bool is_public_ca)
{
    if (!certificate_name_is_valid(host) || text_is_localhost(host) ||
        bytes_find(host, '*') < host.len || bytes_find(host, '_') < host.len) {
        return false;
    }
    for (struct bytes rest = host;;) {
        size_t len = bytes_find(rest, '.');
        if (len == 0 || len > LABEL_MAX || rest.data[0] == '-' || rest.data[len - 1] == '-') {
            return false;
        }
        if (len == rest.len) { /* Only an IP address has a last label that begins with a digit. */
            return !text_is_digit(rest.data[0]) &&
                   !(is_public_ca && (len == host.len || is_reserved(rest)));
        }
        rest = bytes_from(rest, len + 1);
    }
}

clk_ms renewal_backoff_ms(uint32_t failures)
{
    clk_ms delay_ms = BACKOFF_FIRST_MS;
    for (uint32_t i = 1; i < failures && delay_ms < BACKOFF_MAX_MS; i++) {
        delay_ms *= BACKOFF_FACTOR;
    }
    return min_u64(delay_ms, BACKOFF_MAX_MS);
}

static clk_ms time_until(clk_ms end_ms, clk_ms now_ms)
{
    return end_ms > now_ms ? end_ms - now_ms : 0;
}

/* Let's Encrypt advises renewing when a third of the lifetime is left, or half of a short lifetime.
 * The bounds keep a wrong wall clock, or a CA that backdates, from causing a loop of orders or a
 * renewal after the expiry. */
clk_ms renewal_time_ms(const struct certificate *row, struct renewal_clocks now)
{
    clk_ms lifetime_ms = time_until(row->not_after_ms, row->not_before_ms);
    clk_ms used_ms = lifetime_ms < SHORT_LIFETIME_MS ? lifetime_ms / 2 : lifetime_ms / 3 * 2;
    clk_ms wait_ms = min_u64(time_until(row->not_before_ms + used_ms, now.wall_ms), used_ms);
    clk_ms least_ms = min_u64(lifetime_ms / 4, time_until(row->not_after_ms, now.wall_ms) / 2);
    return now.cluster_ms + max_u64(max_u64(wait_ms, least_ms), BACKOFF_FIRST_MS);
}

clk_ms renewal_due_ms(const struct certificate *row, bool is_usable, clk_ms settings_ms)
{
    if (row->failures == 0) {
        return is_usable ? row->next_try_ms : 0;
    }
    /* After a longer Retry-After this is later than the failure, so the CA's delay still holds. */
    clk_ms failed_ms = time_until(row->next_try_ms, renewal_backoff_ms(row->failures));
    return failed_ms < settings_ms ? 0 : row->next_try_ms;
}

clk_ms renewal_removal_ms(const struct certificate *row, struct renewal_clocks now)
{
    if (row->chain.len == 0) {
        return 0;
    }
    /* At `next_try_ms`, at most half of the lifetime is left. */
    clk_ms half_ms = time_until(row->not_after_ms, row->not_before_ms) / 2;
    return max_u64(row->next_try_ms + half_ms,
                   now.cluster_ms + time_until(row->not_after_ms, now.wall_ms));
}
