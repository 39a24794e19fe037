/* Recognizes the variables that choose a span exporter. See span_destination.h. */
#include "service_file/span_destination.h"

#include "check/check.h"

static bool contains_text(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

bool span_destination_is_set_by(struct bytes name, struct bytes value)
{
    static const char *const IN_NAMES[] = {"ZIPKIN", "zipkin", "OTLP", "otlp"};
    static const char *const ENDS[] = {"ENDPOINT", "endpoint", "URL", "url", "Url", "HOST"};
    bool is_exporter = false;
    bool is_address = false;
    for (size_t i = 0; i < COUNT_OF(IN_NAMES); i++) {
        is_exporter |= contains_text(name, IN_NAMES[i]);
    }
    for (size_t i = 0; i < COUNT_OF(ENDS); i++) {
        is_address |= contains_text(name, ENDS[i]);
    }
    return (is_exporter && is_address) || contains_text(value, "/api/v2/spans") ||
           contains_text(value, "/v1/traces") ||
           (bytes_eq_str(name, "OTEL_TRACES_EXPORTER") && !contains_text(value, "otlp"));
}
