/* Sends a request through route matching and the search for guards; see guard_rig.h. */
#include "guard_rig.h"

#include "http1/http1_path.h"

/* Removes the text before `separator`, and the separator, from `rest`. */
static struct bytes take_until(struct bytes *rest, uint8_t separator)
{
    const struct bytes text = bytes_of(rest->data, bytes_find(*rest, separator));
    *rest = bytes_from(*rest, text.len < rest->len ? text.len + 1 : text.len);
    return text;
}

static bool get_header(const void *context, struct bytes name, struct bytes *ret_value)
{
    *ret_value = *(const struct bytes *)context;
    return bytes_eq_nocase(take_until(ret_value, ':'), name);
}

static bool has_header(const void *context, struct bytes name, struct bytes value)
{
    struct bytes found;
    return get_header(context, name, &found) &&
           (bytes_eq_str(value, "*") || bytes_eq_nocase(found, value));
}

/* The gateway tries the shortcut first, so it must agree with the full search. */
static void check_shortcut(const struct traffic_guard_index *index, struct bytes path,
                           const struct guard_outcome *verdict)
{
    const struct traffic_guards *full = &verdict->guards;
    struct traffic_guards quick;
    if (traffic_guards_try_fast_path(index, &verdict->match, path, &quick)) {
        CHECK(quick.count == full->count && quick.verifier == full->verifier);
        CHECK(full->blocker == NULL && !full->needs_https && !full->is_ambiguous);
        CHECK(full->conflict == NULL && full->certificate_verifier == NULL);
    }
}

bool guard_rig_request(const struct traffic_table *table, const char *line,
                       struct guard_outcome *ret_verdict)
{
    struct bytes header = bytes_of_str(line);
    struct traffic_guard_request request = {.method = route_method(take_until(&header, ' ')),
                                            .has_header = has_header};
    struct traffic_ask *web_request = &request.match_request;
    struct bytes url = take_until(&header, ' ');
    *web_request = (struct traffic_ask){.by_tls = bytes_eq_str(take_until(&url, ':'), "https"),
                                        .method = request.method,
                                        .header = get_header,
                                        .context = &header};
    url = bytes_from(url, 2);
    web_request->host = bytes_of(url.data, bytes_find(url, '/'));
    web_request->query = bytes_from(url, web_request->host.len);
    *ret_verdict = (struct guard_outcome){.path = ""};
    web_request->path = bytes_of(ret_verdict->path, 0);
    enum http1_reason reason = HTTP1_REASON_NONE;
    if (http1_path_normalise(take_until(&web_request->query, '?'), 0, (uint8_t *)ret_verdict->path,
                             GUARD_RIG_PATH_MAX - 1, &web_request->path.len, &reason) != ERR_OK ||
        !traffic_table_match(table, web_request, &ret_verdict->match)) {
        return false;
    }
    ret_verdict->path[web_request->path.len] = '\0';
    if (traffic_table_guards(table) != NULL) {
        traffic_guards_find(traffic_table_guards(table), &request, &ret_verdict->match,
                            &ret_verdict->guards);
        check_shortcut(traffic_table_guards(table), web_request->path, ret_verdict);
    }
    return true;
}
