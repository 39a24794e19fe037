/* Decides where a scrape goes after a redirect.
 *
 * Scraped samples are visible to other users, so an instance must not be able to direct the node to
 * other hosts that the node can reach. As for health checks, a redirect must stay on the same host,
 * must not lead from HTTPS to HTTP, and must not contain credentials. */
#ifndef SCRAPE_SCRAPE_REDIRECT_H
#define SCRAPE_SCRAPE_REDIRECT_H

#include "url_fetch/url_fetch.h"

/* Replaces `url`, a valid URL, with the place that the header `location` names. Returns ERR_DENIED
 * or ERR_BAD_INPUT, with the reason in `note`, if the redirect must not be followed. `keeps_port`
 * also denies a redirect to another port. */
ERR_CHECKED enum err scrape_resolve_redirect(char url[URL_FETCH_URL_MAX + 1], struct bytes location,
                                             bool keeps_port, struct err_note *note);

#endif
