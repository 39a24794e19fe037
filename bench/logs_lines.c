/* See logs_lines.h. A service tells stories: the lines of one request, which share its ids. */
#include "logs_lines.h"

#include "map/map.h"

#include <time.h>

#define COUNT(list) (sizeof(list) / sizeof((list)[0]))
#define STORY(...)  ((const char *const[]){__VA_ARGS__, NULL})

enum {
    GAP_NS = 20 * 1000 * 1000, /* between two lines of a stream, on average */
    STEP_NS = 2 * 1000 * 1000  /* between those of one request */
};

struct story {
    unsigned percent;
    const char *const *lines;
};

/* $T, $A, $E: the time, as in RFC 3339, in access logs, in ms; $X: the trace id; $O, $U: order and
 * user; $H: host; $I: a client; $B: its browser; $P: a product; $D: a duration; $1..$6: a number of
 * up to so many digits. */
/* clang-format off */
#define GO(level, caller, rest) "ts=$TZ level=" level " caller=" caller " " rest
static const struct story orders[] = {
    {40, STORY(GO("info", "server.go:212", "msg=\"request completed\" method=GET path=/api/orders/$O status=200 duration=$Dms"))},
    {20, STORY(GO("info", "orders.go:88", "msg=\"order placed\" order_id=$O user_id=$U items=$1 amount=$3.$2 currency=EUR trace_id=$X"),
               GO("info", "events.go:41", "msg=\"event published\" subject=orders.created order_id=$O trace_id=$X"))},
    {20, STORY(GO("debug", "cache.go:57", "msg=\"cache lookup\" key=product:$P hit=true"))},
    {14, STORY(GO("info", "health.go:30", "msg=\"health check passed\" component=postgres open_connections=$1 idle=$1"))},
    {4, STORY(GO("warn", "db.go:131", "msg=\"slow query\" query=\"SELECT id, total FROM orders WHERE user_id = ? ORDER BY id DESC\" rows=$2 duration=$3ms"))},
    {2, STORY(GO("error", "orders.go:140", "msg=\"could not reserve stock\" order_id=$O product=$P err=\"context deadline exceeded\" trace_id=$X"))}};

#define NODE(level, rest) "{\"level\":\"" level "\",\"time\":$E,\"pid\":1,\"hostname\":\"checkout-$H\"," rest "}"
static const struct story checkout[] = {
    {40, STORY(NODE("info", "\"req\":{\"method\":\"GET\",\"url\":\"/cart\",\"remoteAddress\":\"10.0.3.$1\"},\"trace_id\":\"$X\",\"msg\":\"incoming request\""),
               NODE("info", "\"res\":{\"statusCode\":200},\"responseTime\":$D,\"trace_id\":\"$X\",\"msg\":\"request completed\""))},
    {35, STORY(NODE("info", "\"userId\":$U,\"product\":$P,\"quantity\":$1,\"msg\":\"item added to cart\""))},
    {20, STORY(NODE("debug", "\"pool\":{\"size\":10,\"waiting\":0,\"idle\":$1},\"msg\":\"connection released\""))},
    {4, STORY(NODE("warn", "\"userId\":$U,\"orderId\":$O,\"reason\":\"insufficient_funds\",\"msg\":\"payment declined\""))},
    {1, STORY(NODE("error", "\"err\":{\"type\":\"Error\",\"message\":\"connect ECONNREFUSED 10.0.4.$1:5432\",\"stack\":\"Error: connect "
                   "ECONNREFUSED\\n    at TCPConnectWrap.afterConnect (node:net:1494:16)\"},\"trace_id\":\"$X\",\"msg\":\"request failed\""))}};

#define ACCESS(request, answer) "$I - - [$A +0000] \"" request " HTTP/1.1\" " answer " \"https://shop.example.com/\" \"$B\""
static const struct story web[] = {
    {40, STORY(ACCESS("GET /products/$P", "200 $5"), ACCESS("GET /images/$P.webp", "200 $5"))},
    {25, STORY(ACCESS("GET /static/app.4f9c2b.js", "304 0"))},
    {15, STORY(ACCESS("GET /api/search?category=$2&page=$1", "200 $4"))},
    {10, STORY(ACCESS("POST /api/cart", "201 $3"))},
    {8, STORY("10.0.0.$1 - - [$A +0000] \"GET /healthz HTTP/1.1\" 200 2 \"-\" \"kube-probe/1.29\"")},
    {2, STORY(ACCESS("GET /products/$6", "404 153"))}};

#define JAVA(level, logger, rest) "$TZ " level " 1 --- [nio-8080-exec-$1] com.example.stock." logger " : " rest
static const struct story stock[] = {
    {40, STORY(JAVA(" INFO", "ReservationService", "Reserved $1 of product $P for order $O"))},
    {30, STORY(JAVA(" INFO", "StockController", "Stock of product $P is $3 in warehouse $1"))},
    {25, STORY(JAVA("DEBUG", "OrderListener", "Received message $O from orders.created"),
               JAVA("DEBUG", "OrderListener", "Message $O acknowledged after $D ms"))},
    {4, STORY(JAVA(" WARN", "ReservationService", "Product $P is running low: $1 left"))},
    {1, STORY(JAVA("ERROR", "ReservationService", "Reservation failed for order $O, traceId=$X\n"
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
    const struct story *stories;
} services[LINES_SERVICES] = {{"orders", "logfmt", 1, orders},
                              {"checkout", "json", 1000000, checkout},
                              {"web", "access", 1000, web},
                              {"stock", "text", 1000000, stock}};

static const char *const hosts[LINES_HOSTS] = {"h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8"};

void lines_source_init(struct lines_source *source, uint64_t seed, int64_t from_ns)
{
    rnd_init(&source->rnd, seed);
    for (unsigned host = 0; host < LINES_HOSTS; host++) {
        for (unsigned service = 0; service < LINES_SERVICES; service++) {
            source->streams[host][service] = (struct lines_stream){
                .labels = {{BYTES_LITERAL("env"), BYTES_LITERAL("prod")},
                           {BYTES_LITERAL("format"), bytes_of_str(services[service].format)},
                           {BYTES_LITERAL("host"), bytes_of_str(hosts[host])},
                           {LABEL_SERVICE, bytes_of_str(services[service].name)}},
                .service = service,
                .host = host,
                .now_ns = from_ns,
                .story = &orders[0].lines[1],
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
static uint64_t skewed(struct rnd *rnd, uint64_t bound)
{
    const uint64_t bits = rnd_u64(rnd);
    return ((bits >> 32) * (bits & UINT32_MAX) >> 32) * bound >> 32;
}

static uint8_t *put_client(uint8_t *to, uint64_t user)
{
    const uint64_t address = hash_u64(user);
    for (unsigned i = 0; i < 4; i++) {
        to = lines_put_number(to, (address >> 8 * i & 255) % 223 + 1, 1);
        *to++ = '.';
    }
    return to - 1;
}

static uint8_t *put_field(uint8_t *to, char field, struct rnd *rnd,
                          const struct lines_stream *stream)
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
        return put_client(to, stream->user);
    case 'B':
        return lines_put_text(to, browsers[stream->user % COUNT(browsers)]);
    case 'P':
        return lines_put_number(to, 10000 + skewed(rnd, 5000), 1);
    case 'D':
        return lines_put_number(lines_put_text(lines_put_number(to, skewed(rnd, 80), 1), "."),
                                rnd_below(rnd, 100), 2);
    default:
        return lines_put_number(to, skewed(rnd, bounds[field - '0']), 1);
    }
}

static void begin_request(struct rnd *rnd, struct lines_stream *stream)
{
    const struct story *story = services[stream->service].stories;
    for (uint64_t left = rnd_below(rnd, 100); left >= story->percent; story++) {
        left -= story->percent;
    }
    stream->story = story->lines;
    uint64_t pause_ns = GAP_NS; /* so that all streams keep pace */
    for (size_t i = 1; story->lines[i] != NULL; i++) {
        pause_ns += GAP_NS - STEP_NS;
    }
    /* Each request has a later timestamp, because the store keeps equal entries only once. */
    stream->now_ns += services[stream->service].unit_ns + (int64_t)skewed(rnd, 4 * pause_ns);
    stream->order += rnd_below(rnd, 16);
    /* Some hundred users are there at a time, each for some minutes. */
    const uint64_t visit = (uint64_t)stream->now_ns / 1000000000 + skewed(rnd, 300);
    stream->user = hash_u64(visit) % 2000000;
    for (size_t half = 0; half < 2; half++) {
        const uint64_t bits = rnd_u64(rnd);
        for (size_t i = 0; i < 16; i++) {
            stream->trace[16 * half + i] = "0123456789abcdef"[bits >> 4 * i & 15];
        }
    }
}

struct log_entry lines_next(struct lines_source *source, struct lines_stream *stream)
{
    if (*stream->story == NULL) {
        begin_request(&source->rnd, stream);
    } else {
        stream->now_ns += (int64_t)skewed(&source->rnd, 4 * STEP_NS);
    }
    if (stream->second != stream->now_ns / 1000000000) {
        stream->second = stream->now_ns / 1000000000;
        struct tm parts;
        (void)gmtime_r(&(time_t){stream->second}, &parts);
        (void)strftime(stream->iso_time, sizeof(stream->iso_time), "%FT%T", &parts);
        (void)strftime(stream->access_time, sizeof(stream->access_time), "%d/%b/%Y:%T", &parts);
    }
    uint8_t *to = source->text;
    for (const char *form = *stream->story++; *form != '\0';) {
        const char *field = strchrnul(form, '$');
        to = mempcpy(to, form, (size_t)(field - form));
        if (*field == '\0') {
            break;
        }
        to = put_field(to, field[1], &source->rnd, stream);
        form = field + 2;
    }
    return (struct log_entry){.time = stream->now_ns -
                                      stream->now_ns % services[stream->service].unit_ns,
                              .text = bytes_of(source->text, (size_t)(to - source->text))};
}
