/* Implements the memory budgets, and the parts of a frontend that several APIs use. */
#include "telemetry_http/telemetry_http.h"

#include "loop/inflow.h"

enum {
    SMALL_BYTES = 1024 * 1024
};

/* The last quarter of the budget is reserved for users that hold at most SMALL_BYTES. */
bool loki_room_take(struct loki_room *room, size_t held, size_t more)
{
    size_t max = held + more <= SMALL_BYTES ? room->max : room->max / 4 * 3;
    if (atomic_fetch_add(&room->used, more) + more > max) {
        loki_room_give(room, more);
        return false;
    }
    return true;
}

void loki_room_give(struct loki_room *room, size_t bytes)
{
    size_t before = atomic_fetch_sub(&room->used, bytes);
    CHECK(before >= bytes);
}

bool loki_is_large_post(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_POST &&
           (request->head->framing != HTTP1_FRAMING_LENGTH ||
            request->head->content_length > INFLOW_SMALL_BYTES);
}

const char *loki_word_as_text(struct http_request *request, uint16_t status, const char *text)
{
    (void)status;
    CHECK_OK(buf_printf(request->out, "%s\n", text));
    return "text/plain; charset=utf-8";
}
