/* Visits: looking a host up, fetching, keeping. See web_visit.h. */
#include "web/web_visit.h"

#include "check/check.h"
#include "http/http_client.h"
#include "mem/mem.h"
#include "names/names.h"
#include "registry/registry.h"
#include "text/text.h"

#define VISIT_TIMEOUT CLK_S(10)

enum {
    ERRAND_BYTES_MAX = 128 * 1024,
    PORT_OF_HTTP = 80,
    PORT_OF_HTTPS = 443
};

struct web_visits {
    struct web *web;
    struct http_client client;
    struct names *names; /* NULL: none was looked up yet */
    struct tls_context *trust;
    uint32_t under_way;
    bool closing;

    struct kept_answer {
        struct buf text; /* URL, authorities, answer */
        size_t url_len;
        size_t authorities_len;
        clk_ns asked_at;
    } kept[WEB_VISITS_KEPT];
};

/* A visit on its way; it outlives one that is given up. */
struct web_trip {
    struct web_visits *visits;
    struct web_visit *visit; /* NULL: given up */
    struct buf texts;        /* the errand's */
    struct web_errand errand;
    struct bytes target;
    struct registry_url url;
    char host[NAMES_HOST_MAX + 1];
    uint16_t port;
    clk_ns asked_at;
    struct names_ask lookup;
    bool fetches;
    struct http_field fields[3];
    struct http_fetch fetch;
};

static bool split_visited(struct bytes text, struct registry_url *url,
                          char host[NAMES_HOST_MAX + 1], uint16_t *ret_port)
{
    struct net_addr addr;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] >= 0x7f) {
            return false;
        }
    }
    if (text.len > WEB_VISIT_URL_MAX || !registry_url_split(text, url) || url->login.len > 0) {
        return false;
    }
    struct bytes bare = url->authority;
    if (bare.len > 2 && bare.data[0] == '[' && bare.data[bare.len - 1] == ']') {
        bare = bytes_of(bare.data + 1, bare.len - 2);
    }
    *ret_port = url->tls ? PORT_OF_HTTPS : PORT_OF_HTTP;
    return (text_parse_host_port(url->authority, host, NAMES_HOST_MAX + 1, ret_port) == ERR_OK ||
            bytes_to_cstr(bare, host, NAMES_HOST_MAX + 1) == ERR_OK) &&
           host[0] != '\0' &&
           (names_is_host(bytes_of_str(host)) ||
            net_addr_make(bytes_of_str(host), *ret_port, &addr) == ERR_OK);
}

bool web_visit_takes(struct bytes url)
{
    struct registry_url parts;
    char host[NAMES_HOST_MAX + 1];
    uint16_t port = 0;
    return split_visited(url, &parts, host, &port);
}

/* ---- kept answers ---------------------------------------------------------------------------- */

/* NULL: there is none, however old. */
static struct kept_answer *kept_for(struct web_visits *visits, const struct web_errand *errand)
{
    for (struct kept_answer *kept = visits->kept; kept < visits->kept + WEB_VISITS_KEPT; kept++) {
        if (kept->text.len > 0 && bytes_eq(bytes_of(kept->text.data, kept->url_len), errand->url) &&
            bytes_eq(bytes_of(kept->text.data + kept->url_len, kept->authorities_len),
                     errand->authorities)) {
            return kept;
        }
    }
    return NULL;
}

static void keep_answer(const struct web_trip *trip, struct bytes answer)
{
    struct kept_answer *all = trip->visits->kept;
    struct kept_answer *kept = kept_for(trip->visits, &trip->errand);
    if (kept == NULL) {
        kept = all;
        for (size_t i = 1; i < WEB_VISITS_KEPT; i++) {
            kept = all[i].asked_at < kept->asked_at ? &all[i] : kept;
        }
    }
    buf_done(&kept->text);
    buf_init(&kept->text, ERRAND_BYTES_MAX + WEB_VISIT_ANSWER_MAX);
    struct writer w = writer_of(&kept->text);
    write_raw(&w, trip->errand.url);
    write_raw(&w, trip->errand.authorities);
    write_raw(&w, answer);
    CHECK(w.err == ERR_OK);
    kept->url_len = trip->errand.url.len;
    kept->authorities_len = trip->errand.authorities.len;
    kept->asked_at = trip->asked_at;
}

/* ---- closing --------------------------------------------------------------------------------- */

static void free_visits(void *self)
{
    struct web_visits *visits = self;
    struct web *web = visits->web;
    for (size_t i = 0; i < WEB_VISITS_KEPT; i++) {
        buf_done(&visits->kept[i].text);
    }
    tls_context_free(visits->trust);
    mem_free(visits);
    web->visits = NULL;
    web->on_closed(web);
}

static void on_visitor_closed(struct http_client *client)
{
    struct web_visits *visits = CONTAINER_OF(client, struct web_visits, client);
    if (visits->names != NULL) {
        names_close(visits->names, free_visits, visits);
    } else {
        free_visits(visits);
    }
}

static void close_when_all_are_back(struct web_visits *visits)
{
    if (visits->closing && visits->under_way == 0) {
        http_client_close(&visits->client, on_visitor_closed);
    }
}

void web_visits_close(struct web *web)
{
    if (web->visits == NULL) {
        web->on_closed(web);
        return;
    }
    web->visits->closing = true;
    close_when_all_are_back(web->visits);
}

/* ---- a trip ---------------------------------------------------------------------------------- */

static void end_trip(struct web_trip *trip, enum err err, struct bytes answer,
                     struct err_note *note)
{
    struct web_visits *visits = trip->visits;
    struct web_visit *visit = trip->visit;
    visits->under_way--;
    if (visit != NULL) {
        web_op_end(&visit->op);
        visit->done(visit, err, answer, note);
    }
    buf_done(&trip->texts);
    mem_free(trip);
    close_when_all_are_back(visits);
}

static void cancel_visit(struct web_op *op)
{
    struct web_trip *trip = CONTAINER_OF(op, struct web_visit, op)->trip;
    trip->visit = NULL;
    if (trip->fetches) {
        http_fetch_cancel(&trip->fetch);
    } else {
        names_cancel(&trip->lookup);
        end_trip(trip, ERR_CANCELED, bytes_of(NULL, 0), NULL);
    }
}

static void on_visited(struct http_fetch *fetch, enum err err)
{
    struct web_trip *trip = CONTAINER_OF(fetch, struct web_trip, fetch);
    struct err_note note = {{0}};
    if (err != ERR_OK) {
        (void)err_note_set(&note, err, "%s",
                           fetch->refusal[0] != '\0' ? fetch->refusal : err_text(err));
    } else if (fetch->status / 100 != 2) {
        err = err_note_set(&note, ERR_DENIED, "the server answers with status %u", fetch->status);
    } else if (trip->errand.age_max > 0) {
        keep_answer(trip, fetch->answer);
    }
    end_trip(trip, err, err == ERR_OK ? fetch->answer : bytes_of(NULL, 0), &note);
}

static void fetch_visited(struct web_trip *trip, const struct net_addr *addr)
{
    const struct bytes json = BYTES_LITERAL("application/json");
    const struct web_errand *errand = &trip->errand;
    size_t count = 0;
    trip->fields[count++] =
        (struct http_field){BYTES_LITERAL("Accept"), BYTES_LITERAL("application/json, */*")};
    if (errand->body.len > 0) {
        trip->fields[count++] = (struct http_field){BYTES_LITERAL("Content-Type"), json};
    }
    if (errand->bearer.len > 0) {
        trip->fields[count++] = (struct http_field){BYTES_LITERAL("Authorization"), errand->bearer};
    }
    trip->fetches = true;
    trip->fetch = (struct http_fetch){
        .addr = net_addr_with_port(addr, trip->port),
        .method = errand->body.len > 0 ? HTTP1_METHOD_POST : HTTP1_METHOD_GET,
        .target = trip->target,
        .host = trip->url.authority,
        .fields = trip->fields,
        .field_count = count,
        .body = errand->body,
        .timeout = VISIT_TIMEOUT,
        .body_max = WEB_VISIT_ANSWER_MAX,
        .fresh = true,
        .tls = trip->url.tls ? trip->visits->trust : NULL,
        .server_name = bytes_of_str(trip->host),
        .authorities = errand->authorities,
        .on_done = on_visited,
    };
    http_fetch_start(&trip->visits->client, &trip->fetch);
}

static void on_visited_found(struct names_ask *ask, enum err err, const struct names_found *found)
{
    struct web_trip *trip = CONTAINER_OF(ask, struct web_trip, lookup);
    struct err_note note = {.text = "the server's name has no address"};
    if (err == ERR_OK) {
        fetch_visited(trip, &found->addrs[0]);
    } else {
        end_trip(trip, err, bytes_of(NULL, 0), &note);
    }
}

/* Its bearer becomes the whole value of the field. False: it cannot be run. */
static bool copy_errand(struct web_trip *trip, const struct web_errand *errand)
{
    struct registry_url url;
    if (!split_visited(errand->url, &url, trip->host, &trip->port)) {
        return false;
    }

    const struct {
        const char *before;
        struct bytes text;
        struct bytes *to;
    } parts[] = {
        {"", errand->url, &trip->errand.url},
        {"", errand->authorities, &trip->errand.authorities},
        {errand->bearer.len > 0 ? "Bearer " : "", errand->bearer, &trip->errand.bearer},
        {"", errand->body, &trip->errand.body},
        {bytes_has_prefix(url.path, BYTES_LITERAL("/")) ? "" : "/", url.path, &trip->target},
    };
    struct writer w = writer_of(&trip->texts);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        write_raw(&w, bytes_of_str(parts[i].before));
        write_raw(&w, parts[i].text);
    }
    const uint8_t *at = trip->texts.data;
    for (size_t i = 0; w.err == ERR_OK && i < sizeof(parts) / sizeof(parts[0]); i++) {
        *parts[i].to = bytes_of(at, strlen(parts[i].before) + parts[i].text.len);
        at += parts[i].to->len;
    }
    trip->errand.age_max = errand->age_max;
    return w.err == ERR_OK && registry_url_split(trip->errand.url, &trip->url);
}

static void begin_trip(struct web_visits *visits, struct web_visit *visit,
                       const struct web_errand *errand)
{
    struct web_trip *trip = mem_alloc(sizeof(*trip));
    struct err_note note = {.text = "this is no URL that can be asked"};
    struct net_addr addr;
    trip->visits = visits;
    trip->visit = visit;
    trip->asked_at = loop_now(visits->web->loop);
    buf_init(&trip->texts, ERRAND_BYTES_MAX);
    visits->under_way++;
    visit->trip = trip;
    visit->op.cancel = cancel_visit;
    visit->op.for_client_only = true;
    web_op_begin(&visit->op);
    if (!copy_errand(trip, errand)) {
        end_trip(trip, ERR_BAD_INPUT, bytes_of(NULL, 0), &note);
    } else if (net_addr_make(bytes_of_str(trip->host), trip->port, &addr) == ERR_OK) {
        fetch_visited(trip, &addr);
    } else {
        visits->names = visits->names != NULL ? visits->names : names_new(visits->web->loop);
        names_look_up(visits->names, trip->host, &trip->lookup, on_visited_found);
    }
}

bool web_visit_is_kept(const struct web *web, const struct web_errand *errand)
{
    const struct kept_answer *kept = web->visits != NULL ? kept_for(web->visits, errand) : NULL;
    return kept != NULL && loop_now(web->loop) - kept->asked_at < errand->age_max;
}

void web_visit_start(struct web_visit *visit, const struct web_errand *errand)
{
    struct web *web = visit->op.door->web;
    struct err_note note = {{0}};
    if (web->visits == NULL) {
        web->visits = mem_alloc(sizeof(*web->visits));
        web->visits->web = web;
        http_client_init(&web->visits->client, web->loop, &HTTP_CLIENT_LIMITS_DEFAULT);
        enum err err =
            tls_context_trust(&(struct tls_trust){NULL, NULL, NULL}, &web->visits->trust, &note);
        CHECK(err == ERR_OK); /* it has no file to read */
    }
    visit->was_kept = web_visit_is_kept(web, errand);
    if (visit->was_kept) {
        const struct kept_answer *kept = kept_for(web->visits, errand);
        visit->done(visit, ERR_OK,
                    bytes_from(buf_bytes(&kept->text), kept->url_len + kept->authorities_len),
                    &note);
    } else if (web->visits->under_way >= WEB_VISITS_MAX) {
        visit->done(visit, ERR_FULL, bytes_of(NULL, 0), &note);
    } else {
        begin_trip(web->visits, visit, errand);
    }
}
