/* Routes a frontend's requests by a table of paths and methods, and gives access to query
 * parameters.
 *
 * A path in the table is either exact, or ends in a slash and a star. In the second case the rest
 * of the request path, percent-decoded once, is the route's argument; it may contain slashes or be
 * empty. The first matching row wins, so list longer paths before shorter ones. Each row also
 * states the permission that it requires (see web_access.h). */
#ifndef WEB_WEB_ROUTE_H
#define WEB_WEB_ROUTE_H

#include "access/access_rules.h"
#include "web/web.h"
#include "json/json_out.h"

enum {
    WEB_GET = 1, /* also matches HEAD */
    WEB_PUT = 2,
    WEB_POST = 4,
    WEB_DELETE = 8,
    WEB_STREAMED = 16, /* not a method: marks the route for web_route_streams */
    /* Not a method: also admits a token that has the permission only for some projects. The handler
     * must then confine itself to those; see web_is_confined_to_projects. */
    WEB_BY_PROJECT = 32,
    /* Not a method: a private API also admits strangers to this WEB_OPEN route. The handler must
     * tell them nothing about the cluster; see web_is_stranger. */
    WEB_PUBLIC = 64
};

/* struct web_ask is a request as it is passed to a route's handler. Its byte slices are borrowed
 * until the request ends. */
struct web_route;

struct web_ask {
    struct web_frontend *frontend;
    struct http_request *http;
    struct bytes rest; /* the decoded path after the route's prefix; empty for exact paths */
    const struct web_route *route;
    /* this edge has caught up with all changes made before the request (web_catch_up) */
    bool caught_up;
};

/* What a route does to its resource. A caller without the matching permission is rejected. */
enum web_route_access {
    WEB_OPEN = 1, /* needs no permission */
    WEB_READS,
    WEB_WRITES,
    WEB_BY_METHOD, /* GET needs read permission; other methods need write permission */
    WEB_LISTS,     /* reads; the handler filters the results with web_may */
    WEB_ASKS       /* the handler calls web_refuse_access once it knows the resource name */
};

struct web_route {
    const char *path;
    unsigned methods; /* WEB_GET | ... */
    /* The resource on which the caller needs permission. For a resource with names, the check
     * covers every name that begins with the route's argument. For agents and nodes, it covers this
     * node. */
    enum access_resource resource;
    enum web_route_access verb;
    void (*handle)(const struct web_ask *request);
};

/* Looks the request up in the frontend's route table, and calls the handler if the caller is
 * authorized. Responds to a wrong method with 405, and to OPTIONS with the allowed methods. Returns
 * false, without responding, if no route has this path. */
bool web_route(struct web_frontend *frontend, struct http_request *request);
/* True for a PUT whose route has WEB_STREAMED. Use it to implement `web_frontend.wants_pieces`. */
bool web_route_streams(const struct web_frontend *frontend, const struct http_request *request);

/* Gets the decoded value of a query parameter, which is "" if the parameter has no value. Returns
 * false and leaves `*ret_value` unchanged if the parameter is absent, has a malformed escape, or
 * does not fit in the arena. */
static inline bool web_param(const struct web_ask *request, const char *name,
                             struct bytes *ret_value)
{
    const struct http_request *http = request->http;
    return http_query_may_have(http->query, name) &&
           http_query_get(http->query, name, http->arena, ret_value) == ERR_OK;
}

/* True if the query parameter is present and its value is neither "0" nor "false". */
bool web_flag(const struct web_ask *ask, const char *name);

/* web_answer_json ends the request with status 200, the complete JSON in `ask->http->out`, and the
 * extra headers in `fields`. If the writer `out` has failed because the response is too large, it
 * responds with 500. */
void web_answer_json(const struct web_ask *ask, const struct json_out *out,
                     const struct http_field *fields, size_t field_count);
/* Initializes a JSON writer on the empty `ask->http->out`. The output is indented if the query has
 * ?pretty. */
void web_json_begin(const struct web_ask *ask, struct json_out *ret_out);

/* Calls web_json_begin and opens the top-level object. */
static inline void web_json_object_begin(const struct web_ask *request, struct json_out *ret_out)
{
    web_json_begin(request, ret_out);
    json_out_object(ret_out);
}

/* Closes the top-level object and sends it with web_answer_json, without extra headers. */
static inline void web_send_json_object(const struct web_ask *request, struct json_out *out)
{
    json_out_object_end(out);
    web_answer_json(request, out, NULL, 0);
}

/* Ends the request with this status and text body. If `content_type` is NULL, no Content-Type is
 * sent. */
void web_answer_text(const struct web_ask *ask, uint16_t status, const char *content_type,
                     const char *text);

#endif
