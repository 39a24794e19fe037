/* Splits URLs of the form "http://[user[:password]@]host[:port][/path][?query][#fragment]", or the
 * same with https (RFC 3986 section 3). */
#ifndef TEXT_URL_H
#define TEXT_URL_H

#include "bytes/bytes.h"

struct text_url {
    bool tls;
    struct bytes userinfo; /* "user[:password]"; empty if the URL has none */
    struct bytes authority;
    struct bytes path; /* includes the query; the leading slash may be missing */
};

/* Splits an http or https URL into its parts, which are borrowed from `text`. Returns false if
 * `text` has neither scheme. */
bool text_url_split(struct bytes text, struct text_url *ret_url);

#endif
