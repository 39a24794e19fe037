/* Finds or creates the series of a service's caller. See callers.h. */
#include "upstream/callers.h"

#include "proxy_state/state.h"
#include "text/text.h"
#include "upstream/service.h"

enum {
    CALLER_NAME_MAX = 63
};

static struct gw_tally *get_caller_metrics_series(const struct gw_service *service,
                                                  struct bytes name)
{
    const struct gateway_edge *edge = service->edge;
    return gw_tally_get(edge->series, edge->own_series != NULL ? 0 : edge->number, GW_SERIES_CALL,
                        service->name, name);
}

static bool is_caller_name(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        if ((c < 'a' || c > 'z') && !text_is_digit(c) && c != '-' && c != '_') {
            return false;
        }
    }
    return name.len > 0 && name.len <= CALLER_NAME_MAX;
}

uint8_t gw_caller_number(struct gw_service *service, struct bytes name)
{
    if (!is_caller_name(name)) {
        return GW_CALLER_UNKNOWN;
    }
    for (size_t i = GW_CALLER_OTHER + 1; i < GW_CALLERS_MAX; i++) {
        if (service->callers[i] == NULL) {
            service->callers[i] = get_caller_metrics_series(service, name);
        }
        /* Once the node has no room for further series, new callers stop at the shared one. */
        const struct gw_tally *tally = service->callers[i];
        if (bytes_eq(gw_series_name(tally->series), name) || gw_tally_is_shared(tally)) {
            return (uint8_t)i;
        }
    }
    return GW_CALLER_OTHER;
}

struct gw_tally *gw_caller_tally(struct gw_service *service, uint8_t number)
{
    static const char *const NAMES[] = {
        [GW_CALLER_UNKNOWN] = "unknown", [GW_CALLER_USER] = "user", [GW_CALLER_OTHER] = "(other)"};
    if (service->callers[number] == NULL) {
        CHECK(number < COUNT_OF(NAMES));
        service->callers[number] = get_caller_metrics_series(service, bytes_of_str(NAMES[number]));
    }
    return service->callers[number];
}

void gw_callers_drop(struct gw_service *service)
{
    for (size_t i = 0; i < GW_CALLERS_MAX; i++) {
        gw_tally_drop(service->callers[i]);
    }
}
