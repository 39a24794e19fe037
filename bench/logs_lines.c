/* See logs_lines.h. A service tells stories: the lines of one request, which share its ids. */
#include "logs_lines.h"

#include "map/map.h"

#include <time.h>

#define COUNT(list)        (sizeof(list) / sizeof((list)[0]))
#define REQUEST_LINES(...) ((const char *const[]){__VA_ARGS__, NULL})

enum {
    GAP_NS = 20 * 1000 * 1000, /* between two lines of a stream, on average */
    STEP_NS = 2 * 1000 * 1000  /* between those of one request */
};

struct request_template {
    unsigned percent;
    const char *const *lines;
};

/* $T, $A, $E: the time, as in RFC 3339, in access logs, in ms; $X: the trace id; $O, $U: order and
 * user; $H: host; $I: a client; $B: its browser; $P: a product; $D: a duration; $1..$6: a number of
 * up to so many digits. */
/* clang-format off */
#define GO(level, caller, rest) "ts=$TZ level=" level " caller=" caller " " rest
static const struct request_template orders[] = {
    {40, REQUEST_LINES(GO("info", "server.go:212", "msg=\"request completed\" method=GET path=/api/orders/$O status=200 duration=$Dms"))},
    {20, REQUEST_LINES(GO("info", "orders.go:88", "msg=\"order placed\" order_id=$O user_id=$U items=$1 amount=$3.$2 currency=EUR trace_id=$X"),
               GO("info", "events.go:41", "msg=\"event published\" subject=orders.created order_id=$O trace_id=$X"))},
    {20, REQUEST_LINES(GO("debug", "cache.go:57", "msg=\"cache lookup\" key=product:$P hit=true"))},
    {14, REQUEST_LINES(GO("info", "health.go:30", "msg=\"health check passed\" component=postgres open_connections=$1 idle=$1"))},
    {4, REQUEST_LINES(GO("warn", "db.go:131", "msg=\"slow query\" query=\"SELECT id, total FROM orders WHERE user_id = ? ORDER BY id DESC\" rows=$2 duration=$3ms"))},
    {2, REQUEST_LINES(GO("error", "orders.go:140", "msg=\"could not reserve stock\" order_id=$O product=$P err=\"context deadline exceeded\" trace_id=$X"))}};

#define NODE(level, rest) "{\"level\":\"" level "\",\"time\":$E,\"pid\":1,\"hostname\":\"checkout-$H\"," rest "}"
static const struct request_template checkout[] = {
    {40, REQUEST_LINES(NODE("info", "\"req\":{\"method\":\"GET\",\"url\":\"/cart\",\"remoteAddress\":\"10.0.3.$1\"},\"trace_id\":\"$X\",\"msg\":\"incoming request\""),
               NODE("info", "\"res\":{\"statusCode\":200},\"responseTime\":$D,\"trace_id\":\"$X\",\"msg\":\"request completed\""))},
    {35, REQUEST_LINES(NODE("info", "\"userId\":$U,\"product\":$P,\"quantity\":$1,\"msg\":\"item added to cart\""))},
    {20, REQUEST_LINES(NODE("debug", "\"pool\":{\"size\":10,\"waiting\":0,\"idle\":$1},\"msg\":\"connection released\""))},
    {4, REQUEST_LINES(NODE("warn", "\"userId\":$U,\"orderId\":$O,\"reason\":\"insufficient_funds\",\"msg\":\"payment declined\""))},
    {1, REQUEST_LINES(NODE("error", "\"err\":{\"type\":\"Error\",\"message\":\"connect ECONNREFUSED 10.0.4.$1:5432\",\"stack\":\"Error: connect "
                   "ECONNREFUSED\\n    at TCPConnectWrap.afterConnect (node:net:1494:16)\"},\"trace_id\":\"$X\",\"msg\":\"request failed\""))}};

#define ACCESS(request, answer) "$I - - [$A +0000] \"" request " HTTP/1.1\" " answer " \"https://shop.example.com/\" \"$B\""
static const struct request_template web[] = {
    {40, REQUEST_LINES(ACCESS("GET /products/$P", "200 $5"), ACCESS("GET /images/$P.webp", "200 $5"))},
    {25, REQUEST_LINES(ACCESS("GET /static/app.4f9c2b.js", "304 0"))},
    {15, REQUEST_LINES(ACCESS("GET /api/search?category=$2&page=$1", "200 $4"))},
    {10, REQUEST_LINES(ACCESS("POST /api/cart", "201 $3"))},
    {8, REQUEST_LINES("10.0.0.$1 - - [$A +0000] \"GET /healthz HTTP/1.1\" 200 2 \"-\" \"kube-probe/1.29\"")},
    {2, REQUEST_LINES(ACCESS("GET /products/$6", "404 153"))}};

#define JAVA(level, logger, rest) "$TZ " level " 1 --- [nio-8080-exec-$1] com.example.stock." logger " : " rest
static const struct request_template stock[] = {
    {40, REQUEST_LINES(JAVA(" INFO", "ReservationService", "Reserved $1 of product $P for order $O"))},
    {30, REQUEST_LINES(JAVA(" INFO", "StockController", "Stock of product $P is $3 in warehouse $1"))},
    {25, REQUEST_LINES(JAVA("DEBUG", "OrderListener", "Received message $O from orders.created"),
               JAVA("DEBUG", "OrderListener", "Message $O acknowledged after $D ms"))},
    {4, REQUEST_LINES(JAVA(" WARN", "ReservationService", "Product $P is running low: $1 left"))},
    {1, REQUEST_LINES(JAVA("ERROR", "ReservationService", "Reservation failed for order $O, traceId=$X\n"
                   "org.springframework.dao.CannotAcquireLockException: could not execute statement\n"
                   "\tat com.example.stock.ReservationService.reserve(ReservationService.java:74)\n"
                   "\tat com.example.stock.OrderListener.onMessage(OrderListener.java:39)"))}};

static const char *const browsers[] = {
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/131.0.0.0 Safari/537.36",
    "Mozilla/5.0 (iPhone; CPU iPhone OS 18_1 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/18.1 Mobile/15E148 Safari/604.1",
    "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/130.0.0.0 Mobile Safari/537.36",
    "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/17.6 Safari/605.1.15",
    "Mozilla/5.0 (X11; Linux x86_64; rv:133.0) Gecko/20100101 Firefox/133.0"};

/* clang-format on */

/* The unit is that of the time which the sender gives to a line: an agent that reads files has ns,
 * syslog has us, libraries of Node.js and Java have ms. */
static const struct {
    const char *name;
    const char *format;
    int64_t unit_ns;
    const struct request_template *templates;
} services[LINES_SERVICES] = {{"orders", "logfmt", 1, orders},
                              {"checkout", "json", 1000000, checkout},
                              {"web", "access", 1000, web},
                              {"stock", "text", 1000000, stock}};

static const char *const hosts[LINES_HOSTS] = {"h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8"};

void lines_source_init(struct line_generator *source, uint64_t seed, int64_t from_ns)
{
    rnd_init(&source->rnd, seed);
    for (unsigned host = 0; host < LINES_HOSTS; host++) {
        for (unsigned service = 0; service < LINES_SERVICES; service++) {
            source->streams[host][service] = (struct generated_stream){
                .labels = {{BYTES_LITERAL("env"), BYTES_LITERAL("prod")},
                           {BYTES_LITERAL("format"), bytes_of_str(services[service].format)},
                           {BYTES_LITERAL("host"), bytes_of_str(hosts[host])},
                           {LABEL_SERVICE, bytes_of_str(services[service].name)}},
                .service = service,
                .host = host,
                .now_ns = from_ns,
                .pending_lines = &orders[0].lines[1],
                .order = 48000000};
        }
    }
}

uint8_t *lines_put_text(uint8_t *to, const char *text)
{
    return mempcpy(to, text, strlen(text));
}

uint8_t *lines_put_number(uint8_t *to, uint64_t number, size_t least_digits)
{
    uint8_t digits[20];
    size_t count = 0;
    for (; number > 0 || count < least_digits; number /= 10) {
        digits[sizeof(digits) - ++count] = (uint8_t)('0' + number % 10);
    }
    return mempcpy(to, digits + sizeof(digits) - count, count);
}

/* Below the bound, and the small ones more often. */
static uint64_t skewed_random(struct rnd *rnd, uint64_t bound)
{
    const uint64_t bits = rnd_u64(rnd);
    return ((bits >> 32) * (bits & UINT32_MAX) >> 32) * bound >> 32;
}

static uint8_t *put_client_address(uint8_t *to, uint64_t user)
{
    const uint64_t address = hash_u64(user);
    for (unsigned i = 0; i < 4; i++) {
        to = lines_put_number(to, (address >> 8 * i & 255) % 223 + 1, 1);
        *to++ = '.';
    }
    return to - 1;
}

static uint8_t *put_placeholder_value(uint8_t *to, char field, struct rnd *rnd,
                                      const struct generated_stream *stream)
{
    static const uint64_t bounds[] = {1, 10, 100, 1000, 10000, 100000, 1000000};
    const uint64_t now_ms = (uint64_t)stream->now_ns / 1000000;
    switch (field) {
    case 'T':
        return lines_put_number(lines_put_text(lines_put_text(to, stream->iso_time), "."),
                                now_ms % 1000, 3);
    case 'A':
        return lines_put_text(to, stream->access_time);
    case 'E':
        return lines_put_number(to, now_ms, 1);
    case 'X':
        return lines_put_text(to, stream->trace);
    case 'O':
        return lines_put_number(to, stream->order, 1);
    case 'U':
        return lines_put_number(to, stream->user, 1);
    case 'H':
        return lines_put_text(to, hosts[stream->host]);
    case 'I':
        return put_client_address(to, stream->user);
    case 'B':
        return lines_put_text(to, browsers[stream->user % COUNT(browsers)]);
    case 'P':
        return lines_put_number(to, 10000 + skewed_random(rnd, 5000), 1);
    case 'D':
        return lines_put_number(
            lines_put_text(lines_put_number(to, skewed_random(rnd, 80), 1), "."),
            rnd_below(rnd, 100), 2);
    default:
        return lines_put_number(to, skewed_random(rnd, bounds[field - '0']), 1);
    }
}

static void begin_request(struct rnd *rnd, struct generated_stream *stream)
{
    const struct request_template *template = services[stream->service].templates;
    for (uint64_t left = rnd_below(rnd, 100); left >= template->percent; template ++) {
        left -= template->percent;
    }
    stream->pending_lines = template->lines;
    uint64_t pause_ns = GAP_NS; /* so that all streams keep pace */
    for (size_t i = 1; template->lines[i] != NULL; i++) {
        pause_ns += GAP_NS - STEP_NS;
    }
    /* Each request has a later timestamp, because the store keeps equal entries only once. */
    stream->now_ns += services[stream->service].unit_ns + (int64_t)skewed_random(rnd, 4 * pause_ns);
    stream->order += rnd_below(rnd, 16);
    /* Some hundred users are there at a time, each for some minutes. */
    const uint64_t visit = (uint64_t)stream->now_ns / 1000000000 + skewed_random(rnd, 300);
    stream->user = hash_u64(visit) % 2000000;
    for (size_t half = 0; half < 2; half++) {
        const uint64_t bits = rnd_u64(rnd);
        for (size_t i = 0; i < 16; i++) {
            stream->trace[16 * half + i] = "0123456789abcdef"[bits >> 4 * i & 15];
        }
    }
}

struct log_entry lines_next(struct line_generator *source, struct generated_stream *stream)
{
    if (*stream->pending_lines == NULL) {
        begin_request(&source->rnd, stream);
    } else {
        stream->now_ns += (int64_t)skewed_random(&source->rnd, 4 * STEP_NS);
    }
    if (stream->second != stream->now_ns / 1000000000) {
        stream->second = stream->now_ns / 1000000000;
        struct tm parts;
        (void)gmtime_r(&(time_t){stream->second}, &parts);
        (void)strftime(stream->iso_time, sizeof(stream->iso_time), "%FT%T", &parts);
        (void)strftime(stream->access_time, sizeof(stream->access_time), "%d/%b/%Y:%T", &parts);
    }
    uint8_t *to = source->text;
    for (const char *form = *stream->pending_lines++; *form != '\0';) {
        const char *field = strchrnul(form, '$');
        to = mempcpy(to, form, (size_t)(field - form));
        if (*field == '\0') {
            break;
        }
        to = put_placeholder_value(to, field[1], &source->rnd, stream);
        form = field + 2;
    }
    return (struct log_entry){.time = stream->now_ns -
                                      stream->now_ns % services[stream->service].unit_ns,
                              .text = bytes_of(source->text, (size_t)(to - source->text))};
}
