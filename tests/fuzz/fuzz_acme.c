/* Fuzzes an ACME order with the responses of a hostile CA. Every order ends within its bounds, with
 * a printable error, and requests only https URLs.
 *
 * The input is a sequence of responses, and the last one repeats. Each has five fields that end
 * with "|": status, Replay-Nonce, Location, Retry-After and body. */
#include "acme/acme_order.h"
#include "mem/mem.h"
#include "text/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes next_field(struct bytes *rest)
{
    struct bytes field = bytes_of(rest->data, bytes_find(*rest, '|'));
    *rest = bytes_from(*rest, min_u64(field.len + 1, rest->len));
    return field;
}

static void read_response(struct bytes *rest, struct acme_response *response)
{
    uint64_t status = 0;
    response->status = text_parse_u64(next_field(rest), &status) == ERR_OK ? (uint16_t)status : 200;
    response->nonce = next_field(rest);
    response->location = next_field(rest);
    response->retry_after = next_field(rest);
    response->body = next_field(rest);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct acme_key *key;
    static const struct acme_account_urls no_session;
    if (key == NULL) {
        CHECK_OK(acme_key_new(&key));
    }
    const struct acme_order_cfg cfg = {"https://ca/", "a@b.example",          "b.example", key, key,
                                       4096,          .by_dns = size % 2 == 1};
    struct acme_order *order = mem_alloc(sizeof(*order));
    struct acme_response response = {.wall_ms = UINT64_C(1800000000000)};
    struct bytes rest = bytes_of(data, size);
    struct buf body;
    clk_ms waited_ms = 0;
    uint32_t requests = 0;
    buf_init(&body, 32 * 1024);
    acme_order_init(order, &cfg, &no_session);
    for (const char *url; (url = acme_order_next_request(order, &body)) != NULL; buf_clear(&body)) {
        waited_ms += order->delay_ms;
        requests++;
        CHECK(requests <= ACME_REQUESTS_MAX && waited_ms <= ACME_WAITING_MAX_MS);
        CHECK(bytes_eq_nocase(bytes_of(url, strnlen(url, 8)), BYTES_LITERAL("https://")));
        if (rest.len > 0) {
            read_response(&rest, &response);
        }
        acme_order_on_response(order, &response);
    }
    CHECK(order->step == ACME_FAILED && order->reason != NULL && order->error.len > 0);
    for (size_t i = 0; i < order->error.len; i++) {
        CHECK(order->error.data[i] >= ' ');
    }
    acme_order_done(order);
    mem_free(order);
    buf_done(&body);
    return 0;
}
