/* Resolves and checks the Location of a redirect. See scrape_redirect.h. */
#include "scrape/scrape_redirect.h"

#include "text/text.h"
#include "text/url.h"

/* Returns the start of `url` that precedes the reference `location` in the resolved URL (RFC 3986
 * section 5.2). Dot segments are left to the server. */
static struct bytes redirect_base_url(struct bytes url, const struct text_url *parts,
                                      struct bytes location)
{
    const struct bytes path = bytes_of(location.data, bytes_find(location, '?'));
    const size_t origin = (size_t)(parts->path.data - url.data);
    size_t kept = origin + bytes_find(parts->path, '?');
    if (bytes_find(path, ':') < bytes_find(path, '/')) {
        kept = 0;
    } else if (bytes_has_prefix(path, BYTES_LITERAL("//"))) {
        kept = bytes_find(url, ':') + 1;
    } else if (bytes_has_prefix(path, BYTES_LITERAL("/"))) {
        kept = origin;
    } else {
        while (path.len > 0 && kept > origin && url.data[kept - 1] != '/') {
            kept--;
        }
    }
    return bytes_of(url.data, kept);
}

enum err scrape_resolve_redirect(char url[URL_FETCH_URL_MAX + 1], struct bytes location,
                                 bool keeps_port, struct err_note *note)
{
    struct text_url from;
    struct text_url to;
    const bool is_url = text_url_split(bytes_of_str(url), &from);
    CHECK(is_url);
    uint8_t scratch[URL_FETCH_URL_MAX];
    struct buf next = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct writer out = writer_of(&next);
    location.len = bytes_find(location, '#');
    if (location.len > 0) {
        const struct bytes base = redirect_base_url(bytes_of_str(url), &from, location);
        const bool needs_slash = base.data + base.len == from.path.data && location.data[0] != '/';
        write_raw(&out, base);
        write_raw(&out, bytes_of_str(needs_slash ? "/" : ""));
        write_raw(&out, location);
    }
    if (out.err != ERR_OK || !url_fetch_is_valid_url(buf_bytes(&next)) ||
        !text_url_split(buf_bytes(&next), &to)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the redirect does not name an HTTP or HTTPS URL without credentials");
    }
    if (!bytes_eq_nocase(text_host_of(from.authority), text_host_of(to.authority))) {
        return err_note_set(note, ERR_DENIED,
                            "a redirect to another host is not followed: register the address "
                            "that serves the metrics");
    }
    if (keeps_port && !bytes_eq_nocase(from.authority, to.authority)) {
        return err_note_set(note, ERR_DENIED,
                            "an isolated service's redirect to another port is not followed: serve "
                            "the metrics on the port \"metrics\" in \"ports\"");
    }
    if (from.tls && !to.tls) {
        return err_note_set(note, ERR_DENIED, "a redirect from HTTPS to HTTP is not followed");
    }
    return bytes_to_cstr(buf_bytes(&next), url, URL_FETCH_URL_MAX + 1);
}
