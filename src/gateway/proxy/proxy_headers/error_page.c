/* Chooses the custom page for one of the gateway's own error responses.
 *
 * Source: RFC 9110 sections 12.4.2 (weights) and 12.5.1 (Accept). */
#include "proxy_headers/error_page.h"

#include "proxy_state/edge.h"
#include "proxy_state/exchange.h"
#include "route/route_error_page.h"
#include "text/text.h"

/* True if `parameters`, such as ";level=1;q=0.0", give the weight 0. */
static bool has_zero_quality(struct bytes parameters)
{
    while (parameters.len > 0 && memchr("0.", parameters.data[parameters.len - 1], 2) != NULL) {
        parameters.len--;
    }
    return parameters.len > 2 &&
           bytes_eq_nocase(bytes_from(parameters, parameters.len - 2), BYTES_LITERAL("q="));
}

bool gw_error_page_is_wanted(const struct http1_head *head, const uint8_t *data)
{
    struct bytes range;
    for (uint8_t i = head->first[HTTP1_HEADER_ACCEPT]; i != HTTP1_NO_FIELD;
         i = head->fields[i].next) {
        struct bytes rest = http1_span_bytes(head->fields[i].value, data);
        while (text_next_item(&rest, &range)) {
            size_t end = bytes_find(range, ';');
            if (bytes_eq_nocase(text_trim(bytes_of(range.data, end)), BYTES_LITERAL("text/html"))) {
                return !has_zero_quality(bytes_from(range, end));
            }
        }
    }
    return false;
}

struct bytes gw_error_page(const struct gw_exchange *ex, uint16_t status)
{
    const struct traffic_table *table = gateway_edge_traffic(ex->edge);
    const struct traffic_rule *rule = ex->match.rule;
    /* Authentication rejects a request before a service is chosen: use the route's first one. */
    const bool is_early = ex->service_name.len == 0 && rule != NULL && rule->route.to.count > 0;
    const struct traffic_service *service =
        is_early ? rule->to[0].service : traffic_table_find(table, ex->service_name);
    const struct shape_list *const lists[] = {
        rule != NULL ? &rule->route.error_pages : NULL,
        &service->policy.error_pages,
        &traffic_table_others(table)->policy.error_pages,
    };
    struct bytes page = {NULL, 0};
    for (size_t i = 0; i < COUNT_OF(lists) && page.len == 0; i++) {
        page = lists[i] != NULL ? route_error_page(lists[i], status) : page;
    }
    return page;
}
