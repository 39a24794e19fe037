/* Implements the memory budgets, and the parts of a frontend that several APIs use. */
#include "telemetry_http/telemetry_http.h"

#include "loop/inflow.h"

enum {
    SMALL_BYTES = 1024 * 1024
};

/* The last quarter of the budget is reserved for users that hold at most SMALL_BYTES. */
bool telemetry_budget_reserve(struct telemetry_memory_budget *budget, size_t held, size_t more)
{
    size_t max = held + more <= SMALL_BYTES ? budget->max : budget->max / 4 * 3;
    if (atomic_fetch_add(&budget->used, more) + more > max) {
        telemetry_budget_release(budget, more);
        return false;
    }
    return true;
}

void telemetry_budget_release(struct telemetry_memory_budget *budget, size_t bytes)
{
    size_t before = atomic_fetch_sub(&budget->used, bytes);
    CHECK(before >= bytes);
}

bool telemetry_is_large_post(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_POST &&
           (request->head->framing != HTTP1_FRAMING_LENGTH ||
            request->head->content_length > INFLOW_SMALL_BYTES);
}

const char *telemetry_write_text_error(struct http_request *request, uint16_t status,
                                       const char *text)
{
    (void)status;
    CHECK_OK(buf_printf(request->out, "%s\n", text));
    return "text/plain; charset=utf-8";
}
