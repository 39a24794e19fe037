/* Fetches URLs: resolves the host name, then makes the HTTP request. */
#include "url_fetch/url_fetch.h"

#include "http/http_client.h"
#include "mem/mem.h"
#include "net/net_error.h"
#include "resolver/resolver.h"
#include "text/text.h"
#include "text/url.h"

enum {
    PORT_OF_HTTP = 80,
    PORT_OF_HTTPS = 443
};

/* An HTTP client with its resolver and TLS context, shared by the requests of one loop. */
struct url_fetcher {
    struct loop *loop;
    struct http_client client;
    struct resolver *names;    /* the resolver; NULL until the first DNS lookup */
    struct tls_context *trust; /* the TLS context; NULL until the first HTTPS request */
    uint32_t under_way;
    void (*on_closed)(void *self); /* NULL unless the client is closing */
    void *on_closed_self;
};

/* The internal state of a request in progress. It outlives the caller's struct if the request is
 * cancelled. */
struct trip {
    struct url_fetcher *visitor;
    struct url_fetch *visit; /* NULL if the request was cancelled */
    struct buf texts;        /* storage for the copied strings of the request */
    struct url_fetch_request request;
    struct bytes target;
    struct text_url url;
    char host[RESOLVER_HOST_MAX + 1];
    uint16_t port;
    struct resolver_lookup lookup;
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    bool fetches;
    struct http_field fields[4];
    struct http_fetch fetch;
};

static bool split_visited(struct bytes text, struct text_url *url, char host[RESOLVER_HOST_MAX + 1],
                          uint16_t *ret_port)
{
    struct net_addr addr;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] >= 0x7f) {
            return false;
        }
    }
    if (text.len > URL_FETCH_URL_MAX || !text_url_split(text, url) || url->userinfo.len > 0) {
        return false;
    }
    struct bytes bare = url->authority;
    if (bare.len > 2 && bare.data[0] == '[' && bare.data[bare.len - 1] == ']') {
        bare = bytes_of(bare.data + 1, bare.len - 2);
    }
    *ret_port = url->tls ? PORT_OF_HTTPS : PORT_OF_HTTP;
    return (text_parse_host_port(url->authority, host, RESOLVER_HOST_MAX + 1, ret_port) == ERR_OK ||
            bytes_to_cstr(bare, host, RESOLVER_HOST_MAX + 1) == ERR_OK) &&
           host[0] != '\0' &&
           (resolver_is_host(bytes_of_str(host)) ||
            net_addr_make(bytes_of_str(host), *ret_port, &addr) == ERR_OK);
}

bool url_fetch_takes(struct bytes url)
{
    struct text_url parts;
    char host[RESOLVER_HOST_MAX + 1];
    uint16_t port = 0;
    return split_visited(url, &parts, host, &port);
}

/* ---- creating and closing the client --------------------------------------------------------- */

struct url_fetcher *url_fetcher_new(struct loop *loop)
{
    struct url_fetcher *visitor = mem_alloc(sizeof(*visitor));
    visitor->loop = loop;
    http_client_init(&visitor->client, loop, &HTTP_CLIENT_LIMITS_DEFAULT);
    return visitor;
}

static void free_visitor(void *self)
{
    struct url_fetcher *visitor = self;
    void (*on_closed)(void *self) = visitor->on_closed;
    self = visitor->on_closed_self;
    tls_context_free(visitor->trust);
    mem_free(visitor);
    on_closed(self);
}

static void on_visitor_closed(struct http_client *client)
{
    struct url_fetcher *visitor = CONTAINER_OF(client, struct url_fetcher, client);
    if (visitor->names != NULL) {
        resolver_close(visitor->names, free_visitor, visitor);
    } else {
        free_visitor(visitor);
    }
}

static void close_when_all_are_back(struct url_fetcher *visitor)
{
    if (visitor->on_closed != NULL && visitor->under_way == 0) {
        http_client_close(&visitor->client, on_visitor_closed);
    }
}

void url_fetcher_close(struct url_fetcher *visitor, void (*on_closed)(void *self), void *self)
{
    visitor->on_closed = on_closed;
    visitor->on_closed_self = self;
    close_when_all_are_back(visitor);
}

/* ---- running a request ----------------------------------------------------------------------- */

static void end_trip(struct trip *trip, enum err err, struct bytes answer, struct err_note *note)
{
    struct url_fetcher *visitor = trip->visitor;
    if (trip->visit != NULL) {
        trip->visit->request = &trip->request;
        trip->visit->done(trip->visit, err, answer, note);
    }
    buf_done(&trip->texts);
    mem_free(trip);
    visitor->under_way--;
    close_when_all_are_back(visitor);
}

void url_fetch_cancel(struct url_fetch *visit)
{
    struct trip *trip = visit->trip;
    trip->visit = NULL;
    if (trip->fetches) {
        http_fetch_cancel(&trip->fetch);
    } else {
        resolver_cancel(&trip->lookup);
        end_trip(trip, ERR_CANCELED, bytes_of(NULL, 0), NULL);
    }
}

static void on_visited(struct http_fetch *fetch, enum err err)
{
    struct trip *trip = CONTAINER_OF(fetch, struct trip, fetch);
    struct err_note note = {{0}};
    if (err == ERR_OK && trip->visit != NULL) {
        trip->visit->response = fetch;
    }
    if (err != ERR_OK) {
        (void)err_note_set(&note, err, "%s",
                           fetch->refusal[0] != '\0' ? fetch->refusal : net_error_text(err));
    } else if (fetch->status / 100 != 2) {
        err = err_note_set(&note, ERR_DENIED, "the server responded with status %u", fetch->status);
    }
    end_trip(trip, err, err == ERR_OK ? fetch->answer : bytes_of(NULL, 0), &note);
}

static void fetch_visited(struct trip *trip, size_t addr_count)
{
    const struct bytes agent = BYTES_LITERAL("flotilla");
    const struct url_fetch_request *request = &trip->request;
    size_t count = 0;
    trip->fields[count++] = (struct http_field){BYTES_LITERAL("User-Agent"), agent};
    trip->fields[count++] = (struct http_field){BYTES_LITERAL("Accept"), request->accept};
    if (request->body.len > 0) {
        trip->fields[count++] = (struct http_field){BYTES_LITERAL("Content-Type"), request->type};
    }
    if (request->bearer.len > 0) {
        trip->fields[count++] =
            (struct http_field){BYTES_LITERAL("Authorization"), request->bearer};
    }
    if (trip->url.tls && trip->visitor->trust == NULL) {
        /* cannot fail, because there is no file to read */
        CHECK_OK(
            tls_context_trust(&(struct tls_trust){NULL, NULL, NULL}, &trip->visitor->trust, NULL));
    }
    trip->fetches = true;
    trip->fetch = (struct http_fetch){
        .addr = trip->addrs[0],
        .others = &trip->addrs[1],
        .other_count = addr_count - 1,
        .method = request->body.len > 0 ? HTTP1_METHOD_POST : HTTP1_METHOD_GET,
        .target = trip->target,
        .host = trip->url.authority,
        .fields = trip->fields,
        .field_count = count,
        .body = request->body,
        .timeout = request->timeout,
        .body_max = request->answer_max,
        .fresh = true,
        .tls = trip->url.tls ? trip->visitor->trust : NULL,
        .server_name = bytes_of_str(trip->host),
        .authorities = request->authorities,
        .on_done = on_visited,
    };
    if (request->custom != NULL) {
        trip->fetch.method = request->custom->method;
        trip->fetch.fields = request->custom->fields;
        trip->fetch.field_count = request->custom->field_count;
        trip->fetch.body = request->custom->body;
        trip->fetch.unverified = request->custom->unverified;
        trip->fetch.cut_body = request->custom->cut_body;
    }
    http_fetch_start(&trip->visitor->client, &trip->fetch);
}

static void on_visited_found(struct resolver_lookup *ask, enum err err,
                             const struct resolver_result *found)
{
    struct trip *trip = CONTAINER_OF(ask, struct trip, lookup);
    struct err_note note = {.text = "the server's name does not resolve"};
    if (err == ERR_OK) {
        fetch_visited(trip, resolver_order_addrs(found, trip->port, trip->addrs));
    } else {
        end_trip(trip, err, bytes_of(NULL, 0), &note);
    }
}

/* Copies the request into `operation`. The copy's `bearer` is the complete header value, including
 * "Bearer ". Returns false if the URL is invalid or the request is too large. */
static bool copy_request(struct trip *trip, const struct url_fetch_request *request)
{
    struct text_url url;
    if (!split_visited(request->url, &url, trip->host, &trip->port)) {
        return false;
    }

    const struct {
        const char *before;
        struct bytes text;
        struct bytes *to;
    } parts[] = {
        {"", request->url, &trip->request.url},
        {"", request->authorities, &trip->request.authorities},
        {request->bearer.len > 0 ? "Bearer " : "", request->bearer, &trip->request.bearer},
        {"", request->accept, &trip->request.accept},
        {"", request->body, &trip->request.body},
        {request->type.len > 0 ? "" : "application/json", request->type, &trip->request.type},
        {bytes_has_prefix(url.path, BYTES_LITERAL("/")) ? "" : "/", url.path, &trip->target},
    };
    struct writer w = writer_of(&trip->texts);
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        write_raw(&w, bytes_of_str(parts[i].before));
        write_raw(&w, parts[i].text);
    }
    const uint8_t *at = trip->texts.data;
    for (size_t i = 0; w.err == ERR_OK && i < COUNT_OF(parts); i++) {
        *parts[i].to = bytes_of(at, strlen(parts[i].before) + parts[i].text.len);
        at += parts[i].to->len;
    }
    trip->request.answer_max = request->answer_max;
    trip->request.timeout = request->timeout;
    trip->request.custom = request->custom;
    return w.err == ERR_OK && text_url_split(trip->request.url, &trip->url);
}

void url_fetch_start(struct url_fetcher *visitor, struct url_fetch *visit,
                     const struct url_fetch_request *request)
{
    visit->response = NULL;
    if (visitor->under_way >= URL_FETCHES_MAX) {
        visit->done(visit, ERR_FULL, bytes_of(NULL, 0), &(struct err_note){""});
        return;
    }
    struct trip *trip = mem_alloc(sizeof(*trip));
    struct err_note note = {.text = "the URL is invalid or unsupported"};
    trip->visitor = visitor;
    trip->visit = visit;
    buf_init(&trip->texts, URL_FETCH_REQUEST_MAX);
    visitor->under_way++;
    visit->trip = trip;
    if (!copy_request(trip, request)) {
        end_trip(trip, ERR_BAD_INPUT, bytes_of(NULL, 0), &note);
    } else if (net_addr_make(bytes_of_str(trip->host), trip->port, trip->addrs) == ERR_OK) {
        trip->addrs[1] = net_addr_other(bytes_of_str(trip->host), trip->port);
        fetch_visited(trip, trip->addrs[1].len > 0 ? 2 : 1);
    } else {
        visitor->names = visitor->names != NULL ? visitor->names : resolver_new(visitor->loop);
        resolver_start_lookup(visitor->names, trip->host, &trip->lookup, on_visited_found);
    }
}
