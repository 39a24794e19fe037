/* Rewrites the shorthand in gateway configuration files and service files into canonical form.
 *
 * Each field has a function that may rewrite its value in the document tree. Shorthand is on the
 * left, and its result on the right:
 *
 *   breaker: off                        {off: true}
 *   codes: 5xx, methods: GET, POST      [500, 501, ...], [GET, POST]
 *   retries: 2, limit: 100, hash: path  {max: 2}, {in_flight: 100}, {by: path}
 *   rate: 100/s                         {limit: 100, per: 1s}
 *   upstreams: http://app:8080/         app:8080
 *   to: orders=90, orders-v2=10         {orders: 90, orders-v2: 10}
 *   match: https://shop.example/a b     shop.example/a%20b
 *   match: bücher.example               xn--bcher-kva.example, also in other host names
 *   redirect: https://shop.example/new  {scheme: https, host: shop.example, path: /new}
 *   cors: on, sticky: on                {origins: "*"}, flotilla
 *   log: off, slow_start: off           0%, 0s
 *   cors: https://shop.example:443/     {origins: https://shop.example}
 *   respond: 404, respond: pong         {status: 404}, {body: pong}
 *   fallback: 503, fallback: spare      {status: 503}, {service: spare}
 *   scale: 3, restart: never            {min: 3}, {when: never}
 *   health: /ready, test: make check    {ready: {get: /ready}}, {gate: make check}
 *   steps: none, watch: off             [], 0s
 *   static: true                        {spa: false}
 *   env: [A=1, B=2]                     {A: 1, B: 2}
 *
 * A feature that is switched off entirely is removed from the tree. Otherwise "mirror: off" would
 * refer to a service named "off". */
#include "gateway_file/doc_shorthand.h"

#include "breaker/breaker.h"
#include "gateway_file/doc_edit.h"
#include "idna/idna.h"
#include "text/text.h"

#include <string.h>

enum {
    ADDRESS_MAX = 320
};

struct field_normalizer {
    const char *field;
    doc_edit_fn *normalize;
};

static bool strip_scheme(struct bytes *text, const char *scheme)
{
    struct bytes begin = bytes_of_str(scheme);
    bool has = text->len > begin.len && bytes_eq_nocase(bytes_of(text->data, begin.len), begin);
    *text = has ? bytes_from(*text, begin.len) : *text;
    return has;
}

/* Converts an international host name in `value`, which may be NULL, to ASCII. */
static void convert_host_to_ascii(struct doc_editor *w, struct doc *value)
{
    if (value == NULL || !doc_edit_is_nonempty_text(value) || w->err != ERR_OK) {
        return;
    }
    struct buf ascii;
    buf_init(&ascii, value->text.len + ADDRESS_MAX);
    if (idna_to_ascii(value->text, &ascii, w->note) != ERR_OK) {
        w->err = doc_refuse(value, w->note);
    } else if (!bytes_eq(buf_bytes(&ascii), value->text)) {
        doc_edit_set_text(w, value, buf_bytes(&ascii));
    }
    buf_done(&ascii);
}

/* ---- services -------------------------------------------------------------------------------- */

static void normalize_address(struct doc_editor *w, struct doc *value, const char *scheme,
                              uint16_t default_port)
{
    char host[ADDRESS_MAX];
    char digits[TEXT_U64_MAX];
    uint16_t port = 0;
    convert_host_to_ascii(w, value);
    struct bytes text = value->text;
    if (!strip_scheme(&text, scheme)) {
        return;
    }
    text.len -= text.len > 0 && text.data[text.len - 1] == '/' ? 1 : 0;
    bool bare = text_read_host_port(text, host, sizeof(host), &port) != ERR_OK &&
                bytes_find(text, '/') == text.len && bytes_find(text, ':') == text.len;
    struct buf whole;
    buf_init(&whole, ADDRESS_MAX);
    if (buf_append(&whole, text) == ERR_OK &&
        (!bare || (buf_append(&whole, BYTES_LITERAL(":")) == ERR_OK &&
                   buf_append(&whole, text_u64(default_port, digits)) == ERR_OK))) {
        doc_edit_set_text(w, value, buf_bytes(&whole));
    }
    buf_done(&whole);
}

static void normalize_http_address(struct doc_editor *w, struct doc *value)
{
    normalize_address(w, value, "http://", 80);
}

static void normalize_https_address(struct doc_editor *w, struct doc *value)
{
    normalize_address(w, value, "https://", 443);
}

/* True if every address starts with "https://". TLS is used for all instances of a service or for
 * none, so an https address mixed with other addresses is invalid. */
static bool are_all_https(const struct doc *at)
{
    struct bytes text = at->text;
    bool all = doc_edit_is_nonempty_text(at) && strip_scheme(&text, "https://");
    if (at->kind == DOC_LIST && at->first != NULL) {
        all = true;
        for (const struct doc *one = at->first; one != NULL && all; one = one->next) {
            text = one->text;
            all = doc_edit_is_nonempty_text(one) && strip_scheme(&text, "https://");
        }
    }
    return all;
}

static void normalize_upstreams(struct doc_editor *w, struct doc *value)
{
    doc_edit_split_if_items_have_chars(w, value, ":");
    doc_edit_each_text(w, value,
                       are_all_https(value) ? normalize_https_address : normalize_http_address);
}

/* Turns `codes` into a list of HTTP status codes, and expands "5xx" to all known 5xx codes, also
 * when other codes are listed. */
static void normalize_status_codes(struct doc_editor *w, struct doc *codes)
{
    if (codes == NULL || codes->kind == DOC_MAP) {
        return;
    }
    if (doc_edit_is_nonempty_text(codes)) {
        struct bytes item;
        struct bytes rest = codes->text;
        doc_edit_make_empty(codes, DOC_LIST);
        while (text_next_item(&rest, &item)) {
            doc_edit_add_text(w, codes, NULL, item);
        }
    }
    for (struct doc *at = codes->first; at != NULL; at = at->next) {
        if (!doc_edit_is_nonempty_text(at) || !bytes_eq_nocase(at->text, BYTES_LITERAL("5xx"))) {
            continue;
        }
        doc_edit_set_text(w, at, BYTES_LITERAL("500"));
        for (size_t i = 0; BREAKER_CODE_NAMES[i] != NULL; i++) {
            if (BREAKER_CODE_NAMES[i][0] == '5') {
                doc_edit_add_text(w, codes, NULL, bytes_of_str(BREAKER_CODE_NAMES[i]));
            }
        }
    }
}

static void normalize_breaker(struct doc_editor *w, struct doc *value)
{
    bool on = true;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK) {
        doc_edit_make_empty(value, DOC_MAP);
        doc_edit_add_field(w, value, "off", on ? BYTES_LITERAL("false") : BYTES_LITERAL("true"));
    }
    normalize_status_codes(w, doc_edit_find(value, "codes"));
}

static void normalize_tls(struct doc_editor *w, struct doc *value)
{
    bool on = true;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK) {
        doc_edit_make_empty(value, DOC_MAP);
        doc_edit_add_field(w, value, "off", on ? BYTES_LITERAL("false") : BYTES_LITERAL("true"));
    } else if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(w, value, "name");
    }
}

static void normalize_off_to_zero(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value) &&
        (text_is_off(value->text) || bytes_eq_str(value->text, "none"))) {
        doc_edit_set_text(w, value, BYTES_LITERAL("0"));
    }
}

static void normalize_percentage(struct doc_editor *w, struct doc *value)
{
    bool on = false;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK) {
        doc_edit_set_text(w, value, on ? BYTES_LITERAL("100%") : BYTES_LITERAL("0%"));
    }
}

static void normalize_body_buffering(struct doc_editor *w, struct doc *value)
{
    bool on = false;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK) {
        doc_edit_set_text(w, value, on ? BYTES_LITERAL("always") : BYTES_LITERAL("never"));
    }
}

static void normalize_slow_start(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value) &&
        (text_is_off(value->text) || bytes_eq_str(value->text, "none"))) {
        doc_edit_set_text(w, value, BYTES_LITERAL("0s"));
    }
}

static void normalize_retries(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value)) {
        normalize_off_to_zero(w, value);
        doc_edit_wrap_in_mapping(w, value, "max");
    }
}

static void normalize_in_flight_limit(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(w, value, "in_flight");
    }
}

static void normalize_hash_balancing(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(w, value, "by");
    }
}

static void normalize_sticky(struct doc_editor *w, struct doc *value)
{
    bool on = false;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK) {
        doc_edit_set_text(w, value, on ? BYTES_LITERAL("flotilla") : (struct bytes){NULL, 0});
    }
}

/* ---- routes ---------------------------------------------------------------------------------- */

/* Appends `path` with spaces and non-ASCII bytes percent-encoded, as they appear in requests (RFC
 * 3986, section 2.5). */
static enum err percent_encode_path(struct bytes path, struct buf *to)
{
    for (size_t i = 0; i < path.len; i++) {
        uint8_t c = path.data[i];
        if (c == ' ' || c >= 0x80) {
            TRY(buf_printf(to, "%%%02X", c));
        } else {
            TRY(buf_append(to, bytes_of(&c, 1)));
        }
    }
    return ERR_OK;
}

static void normalize_match_pattern(struct doc_editor *w, struct doc *value)
{
    convert_host_to_ascii(w, value);
    struct bytes text = value->text;
    if (!strip_scheme(&text, "http://")) {
        (void)strip_scheme(&text, "https://");
    }
    bool host_alone = bytes_find(text, '/') == text.len &&
                      (bytes_find(text, '.') < text.len || bytes_eq_str(text, "*"));
    if (text.len > 0 && text.data[0] == '*' && (text.len == 1 || text.data[1] == '/')) {
        text = bytes_from(text, 1); /* the wildcard host is stored as an empty host */
    }
    if (text.len > 3 && memcmp(text.data + text.len - 3, "/**", 3) == 0) {
        text.len--;
    }
    struct buf whole;
    buf_init(&whole, 4 * text.len + 4);
    enum err err = percent_encode_path(text, &whole);
    if (err == ERR_OK && host_alone) {
        err = buf_append(&whole, BYTES_LITERAL("/*"));
    }
    if (err == ERR_OK && !bytes_eq(buf_bytes(&whole), value->text)) {
        doc_edit_set_text(w, value, buf_bytes(&whole));
    }
    buf_done(&whole);
}

/* True if every comma in `text` can be a separator between match patterns. A comma may also be part
 * of a path, as in /map/52.5,13.4. A separator follows a bare host or a "*", or precedes a space or
 * a "/". */
static bool is_match_list(struct bytes text)
{
    for (size_t i = bytes_find(text, '/') + 1; i + 1 < text.len; i++) {
        uint8_t before = text.data[i - 1];
        uint8_t after = text.data[i + 1];
        if (text.data[i] == ',' && before != '*' && after != ' ' && after != '/') {
            return false;
        }
    }
    return true;
}

static void normalize_match(struct doc_editor *w, struct doc *value)
{
    if (is_match_list(value->text)) {
        doc_edit_split_if_items_have_chars(w, value, "/.");
    }
    doc_edit_each_text(w, value, normalize_match_pattern);
}

static bool contains_url_scheme(const struct doc *value)
{
    return doc_edit_is_nonempty_text(value) &&
           memmem(value->text.data, value->text.len, "://", 3) != NULL;
}

bool doc_written_drops_scheme(const struct doc *route, const char *key)
{
    const struct doc *match = doc_edit_find(route, key);
    if (match == NULL || doc_edit_find(route, "scheme") != NULL) {
        return false;
    }
    bool found = contains_url_scheme(match);
    for (const struct doc *at = match->first; at != NULL && !found; at = at->next) {
        found = contains_url_scheme(at);
    }
    return found;
}

/* Rewrites a weight such as "90%" to "90", since only the ratio between weights matters. */
static void normalize_weight(struct doc_editor *w, struct doc *value)
{
    struct bytes text = value->text;
    uint64_t count = 0;
    bool share = text.len > 1 && text.data[text.len - 1] == '%';
    text = text_trim(bytes_of(text.data, text.len - (share ? 1 : 0)));
    if (share && text_read_count(text, &count) == ERR_OK) {
        doc_edit_set_text(w, value, text);
    }
}

static void normalize_destinations(struct doc_editor *w, struct doc *value)
{
    struct bytes item;
    struct bytes rest = value->text;
    if (doc_edit_is_nonempty_text(value) && bytes_find(rest, '=') < rest.len) {
        doc_edit_make_empty(value, DOC_MAP);
        while (text_next_item(&rest, &item)) {
            size_t equals = bytes_find(item, '=');
            struct bytes name = text_trim(bytes_of(item.data, equals));
            doc_edit_add_text(w, value, &name,
                              equals < item.len ? text_trim(bytes_from(item, equals + 1))
                                                : BYTES_LITERAL("1"));
        }
    } else {
        doc_edit_split_at_commas(w, value);
    }
    for (struct doc *at = value->kind == DOC_MAP ? value->first : NULL; at != NULL; at = at->next) {
        if (doc_edit_is_nonempty_text(at)) {
            normalize_weight(w, at);
        }
    }
}

static void normalize_rate_limit(struct doc_editor *w, struct doc *value)
{
    static const char *const units[][2] = {
        {"s", "1s"},      {"sec", "1s"}, {"second", "1s"}, {"m", "1m"},  {"min", "1m"},
        {"minute", "1m"}, {"h", "1h"},   {"hour", "1h"},   {"d", "24h"}, {"day", "24h"}};
    struct bytes text = value->text;
    if (!doc_edit_is_nonempty_text(value)) {
        return;
    }
    size_t slash = bytes_find(text, '/');
    struct bytes unit = text_trim(bytes_from(text, slash < text.len ? slash + 1 : slash));
    const char *per = slash == text.len ? "1s" : NULL;
    for (size_t i = 0; i < COUNT_OF(units); i++) {
        per = bytes_eq_nocase(unit, bytes_of_str(units[i][0])) ? units[i][1] : per;
    }
    struct bytes limit = text_trim(bytes_of(text.data, slash));
    limit.len -= limit.len > 1 && slash < text.len && limit.data[limit.len - 1] == 'r' ? 1 : 0;
    if (per != NULL) { /* The nginx form "100r/s" is accepted too. */
        doc_edit_make_empty(value, DOC_MAP);
        doc_edit_add_field(w, value, "limit", limit);
        doc_edit_add_field(w, value, "per", bytes_of_str(per));
    }
}

/* Turns a comma-separated string of names, which cannot contain commas themselves, into a list.
 * Accepts NULL. */
static void normalize_name_list(struct doc_editor *w, struct doc *value)
{
    if (value != NULL) {
        doc_edit_split_at_commas(w, value);
    }
}

/* Rewrites a CORS origin to the form that browsers send (RFC 6454, section 6.2): without a trailing
 * slash and without the scheme's default port. */
static void normalize_cors_origin(struct doc_editor *w, struct doc *value)
{
    convert_host_to_ascii(w, value);
    struct bytes text = value->text;
    struct bytes rest = text;
    struct bytes port =
        strip_scheme(&rest, "https://") ? BYTES_LITERAL(":443") : BYTES_LITERAL(":80");
    text.len -= text.data[text.len - 1] == '/' ? 1 : 0;
    if (text.len > port.len && bytes_eq(bytes_from(text, text.len - port.len), port)) {
        text.len -= port.len;
    }
    doc_edit_set_text(w, value, text);
}

static void normalize_cors(struct doc_editor *w, struct doc *value)
{
    bool on = false;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK && on) {
        doc_edit_set_text(w, value, BYTES_LITERAL("*"));
    }
    if (doc_edit_is_nonempty_text(value) || value->kind == DOC_LIST) {
        doc_edit_wrap_in_mapping(w, value, "origins");
    }
    static const char *const lists[] = {"origins", "methods", "headers", "expose"};
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        normalize_name_list(w, doc_edit_find(value, lists[i]));
    }
    struct doc *origins = doc_edit_find(value, "origins");
    if (origins != NULL) {
        doc_edit_each_text(w, origins, normalize_cors_origin);
    }
}

static void normalize_header_changes(struct doc_editor *w, struct doc *value)
{
    normalize_name_list(w, doc_edit_find(value, "remove"));
}

static void normalize_fallback(struct doc_editor *w, struct doc *value)
{
    uint64_t status = 0;
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(
            w, value, text_read_count(value->text, &status) == ERR_OK ? "status" : "service");
    }
}

static void normalize_respond(struct doc_editor *w, struct doc *value)
{
    uint64_t status = 0;
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(
            w, value, text_read_count(value->text, &status) == ERR_OK ? "status" : "body");
    }
}

static void normalize_redirect(struct doc_editor *w, struct doc *value)
{
    convert_host_to_ascii(w,
                          doc_edit_is_nonempty_text(value) ? value : doc_edit_find(value, "host"));
    struct bytes text = value->text;
    bool tls = strip_scheme(&text, "https://");
    bool url = tls || strip_scheme(&text, "http://");
    size_t slash = bytes_find(text, '/');
    if (!doc_edit_is_nonempty_text(value) || (!url && slash > 0)) {
        return;
    }
    struct bytes host = bytes_of(text.data, slash);
    size_t colon = bytes_find(host, ':');
    doc_edit_make_empty(value, DOC_MAP);
    if (url) {
        doc_edit_add_field(w, value, "scheme",
                           tls ? BYTES_LITERAL("https") : BYTES_LITERAL("http"));
        doc_edit_add_field(w, value, "host", bytes_of(host.data, colon));
    }
    if (colon < host.len) {
        doc_edit_add_field(w, value, "port", bytes_from(host, colon + 1));
    }
    if (!url || text.len > slash + 1) {
        doc_edit_add_field(w, value, "path", bytes_from(text, slash));
    }
}

/* ---- code shared by services and routes ------------------------------------------------------ */

static bool is_disabled_optional_field(const struct doc *value)
{
    static const char *const names[] = {"cors",     "fallback", "mirror", "rate",
                                        "redirect", "sticky",   "static"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (value->name != NULL && text_same_name(value->name->text, bytes_of_str(names[i]))) {
            return doc_edit_is_nonempty_text(value) &&
                   (text_is_off(value->text) || bytes_eq_str(value->text, "none"));
        }
    }
    return false;
}

static enum err normalize_fields(struct doc *map, struct arena *tree,
                                 const struct field_normalizer *normalizers, size_t count,
                                 struct err_note *note)
{
    struct doc_editor w = {.tree = tree, .note = note};
    struct doc **end = &map->first;
    while (map->kind == DOC_MAP && *end != NULL) {
        struct doc *at = *end;
        if (is_disabled_optional_field(at)) {
            *end = at->next;
            map->count--;
            continue;
        }
        for (size_t i = 0; i < count; i++) {
            if (text_same_name(at->name->text, bytes_of_str(normalizers[i].field))) {
                normalizers[i].normalize(&w, at);
            }
        }
        end = &at->next;
    }
    return w.full ? ERR_TOO_LARGE : w.err;
}

enum err doc_written_route(struct doc *route, struct arena *tree, struct err_note *note)
{
    static const struct field_normalizer normalizers[] = {
        {"match", normalize_match},
        {"to", normalize_destinations},
        {"redirect", normalize_redirect},
        {"retries", normalize_off_to_zero},
        {"rate", normalize_rate_limit},
        {"cors", normalize_cors},
        {"fallback", normalize_fallback},
        {"methods", normalize_name_list},
        {"request", normalize_header_changes},
        {"response", normalize_header_changes},
        {"buffer", normalize_body_buffering},
        {"respond", normalize_respond},
    };
    return normalize_fields(route, tree, normalizers, COUNT_OF(normalizers), note);
}

static void normalize_tcp(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(w, value, "port");
    }
    normalize_name_list(w, doc_edit_find(value, "allow"));
}

static void normalize_certificates(struct doc_editor *w, struct doc *value)
{
    convert_host_to_ascii(w, doc_edit_find(value, "default"));
    convert_host_to_ascii(w, doc_edit_find(value, "email"));
}

enum err doc_written_service(struct doc *service, struct arena *tree, struct err_note *note)
{
    static const struct field_normalizer normalizers[] = {
        {"upstreams", normalize_upstreams},
        {"at", normalize_upstreams},
        {"breaker", normalize_breaker},
        {"retries", normalize_retries},
        {"limit", normalize_in_flight_limit},
        {"hash", normalize_hash_balancing},
        {"sticky", normalize_sticky},
        {"tls", normalize_tls},
        {"tcp", normalize_tcp},
        {"log", normalize_percentage},
        {"trace", normalize_percentage},
        {"slow_start", normalize_slow_start},
        {"buffer", normalize_body_buffering},
        {"certificates", normalize_certificates},
    };
    struct doc_editor w = {.tree = tree};
    struct doc *upstreams = doc_edit_find(service, "upstreams");
    upstreams = upstreams != NULL ? upstreams : doc_edit_find(service, "at");
    if (upstreams != NULL && doc_edit_find(service, "tls") == NULL) {
        doc_edit_split_if_items_have_chars(&w, upstreams, ":");
        if (are_all_https(upstreams)) {
            doc_edit_add_field(&w, service, "tls", BYTES_LITERAL("true"));
        }
    }
    return normalize_fields(service, tree, normalizers, COUNT_OF(normalizers), note);
}

/* ---- service files --------------------------------------------------------------------------- */

/* Turns a list of "A=1" items, as Docker Compose allows, into a mapping. */
static void normalize_env(struct doc_editor *w, struct doc *value)
{
    bool all = value->kind == DOC_LIST;
    for (const struct doc *at = value->first; at != NULL && all; at = at->next) {
        all = doc_edit_is_nonempty_text(at) && bytes_find(at->text, '=') < at->text.len;
    }
    for (struct doc *at = value->first; at != NULL && all; at = at->next) {
        const size_t sign = bytes_find(at->text, '=');
        at->name = doc_edit_new_text(w, at, bytes_of(at->text.data, sign));
        at->text = bytes_from(at->text, sign + 1);
        value->kind = DOC_MAP;
    }
}

static void normalize_probe(struct doc_editor *w, struct doc *value)
{
    if (value != NULL && doc_edit_is_nonempty_text(value) && value->text.data[0] == '/') {
        doc_edit_wrap_in_mapping(w, value, "get");
    }
}

static void normalize_health(struct doc_editor *w, struct doc *value)
{
    if (doc_edit_is_nonempty_text(value)) {
        doc_edit_wrap_in_mapping(w, value, "ready");
    }
    normalize_probe(w, doc_edit_find(value, "ready"));
    normalize_probe(w, doc_edit_find(value, "live"));
}

/* A text stands for the main key of these mappings. */
static void expand_scalar_to_mapping(struct doc_editor *w, struct doc *value)
{
    static const char *const keys[][2] = {
        {"restart", "when"}, {"test", "gate"}, {"build", "context"}, {"scale", "min"}};
    for (size_t i = 0; i < COUNT_OF(keys) && doc_edit_is_nonempty_text(value); i++) {
        if (text_same_name(value->name->text, bytes_of_str(keys[i][0]))) {
            doc_edit_wrap_in_mapping(w, value, keys[i][1]);
        }
    }
}

static void normalize_static(struct doc_editor *w, struct doc *value)
{
    bool on = false;
    if (doc_edit_is_nonempty_text(value) && text_read_flag(value->text, &on) == ERR_OK && on) {
        doc_edit_make_empty(value, DOC_MAP);
        doc_edit_add_field(w, value, "spa", BYTES_LITERAL("false"));
    }
}

static void normalize_rollout(struct doc_editor *w, struct doc *value)
{
    struct doc *steps = doc_edit_find(value, "steps");
    struct doc *watch = doc_edit_find(value, "watch");
    if (steps != NULL && (text_is_off(steps->text) || bytes_eq_str(steps->text, "none"))) {
        doc_edit_make_empty(steps, DOC_LIST);
    } else if (steps != NULL) {
        doc_edit_split_at_commas(w, steps);
    }
    if (watch != NULL) {
        normalize_off_to_zero(w, watch);
    }
}

enum err doc_normalize_service_file(struct doc *file, struct arena *tree, struct err_note *note)
{
    static const struct field_normalizer normalizers[] = {
        {"route", normalize_match},          {"env", normalize_env},
        {"needs", doc_edit_split_at_commas}, {"ports", doc_edit_split_at_commas},
        {"tags", doc_edit_split_at_commas},  {"ignore", doc_edit_split_at_commas},
        {"health", normalize_health},        {"restart", expand_scalar_to_mapping},
        {"test", expand_scalar_to_mapping},  {"scale", expand_scalar_to_mapping},
        {"rollout", normalize_rollout},      {"build", expand_scalar_to_mapping},
        {"static", normalize_static},
    };
    return normalize_fields(file, tree, normalizers, COUNT_OF(normalizers), note);
}

enum err doc_written_parse(struct bytes text, struct arena *tree, struct doc **ret_root,
                           struct err_note *note)
{
    union {
        const struct doc *read;
        struct doc *writable;
    } root = {NULL};

    enum err err = doc_parse_settings(text, tree, &root.read, note);
    *ret_root = root.writable;
    if (err == ERR_OK && root.writable == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "the file is empty");
    }
    return err;
}
