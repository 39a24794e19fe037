/* Decides which entries of the change history a reader gets: those that it asks for and may
 * read. */
#include "changes/changes_priv.h"

#include <stdio.h>

/* The events that need read permission on a resource, in addition to that of the API route. */
static const struct {
    enum log_id event;
    enum access_resource resource;
} GUARDED_EVENTS[] = {
    {LOG_KEY_WRITTEN, ACCESS_KEY},
    {LOG_KEY_DELETED, ACCESS_KEY},
    {LOG_DEPLOYED, ACCESS_FLEET},
    {LOG_ROLLBACK, ACCESS_FLEET},
    {LOG_RELEASE, ACCESS_FLEET},
    {LOG_RELEASE_FAILED, ACCESS_FLEET},
    {LOG_DEPLOYMENT_CHANGED, ACCESS_FLEET},
    {LOG_BREAKER, ACCESS_GATEWAY},
    {LOG_ERRORS_HIGH, ACCESS_GATEWAY},
    {LOG_ERRORS_ENDED, ACCESS_GATEWAY},
    {LOG_LATENCY_HIGH, ACCESS_GATEWAY},
    {LOG_LATENCY_ENDED, ACCESS_GATEWAY},
    {LOG_RULE_FIRING, ACCESS_LOGS},
    {LOG_RULE_RESOLVED, ACCESS_LOGS},
};

/* Quotes inside values are escaped, so the pattern can match only a field's name. */
struct bytes changes_entry_field(const char *line, const char *name)
{
    char pattern[32];
    const int pattern_len = snprintf(pattern, sizeof(pattern), ",\"%s\":\"", name);
    const char *value = strstr(line, pattern);
    size_t len = 0;
    value = value == NULL ? "" : value + pattern_len;
    while (value[len] != '"' && value[len] != '\0') {
        len += value[len] == '\\' && value[len + 1] != '\0' ? 2 : 1;
    }
    return bytes_of(value, len);
}

static bool may_read_entry(const struct changes_filter *filter, const char *line,
                           struct bytes event)
{
    for (size_t i = 0; i < COUNT_OF(GUARDED_EVENTS); i++) {
        if (bytes_eq_str(event, log_event_name(GUARDED_EVENTS[i].event))) {
            const enum access_resource resource = GUARDED_EVENTS[i].resource;
            const struct bytes key = changes_entry_field(line, "key");
            const bool is_prefix = resource == ACCESS_KEY && key.len == 0;
            return filter->may_read(filter->reader, resource,
                                    is_prefix ? changes_entry_field(line, "prefix") : key,
                                    is_prefix);
        }
    }
    return true;
}

/* True if a deployed instance was started or stopped, as happens in every rollout and whenever the
 * autoscaler acts. */
static bool is_routine_instance_event(const char *line, struct bytes event)
{
    return (bytes_eq_str(event, log_event_name(LOG_INSTANCE_CAME)) ||
            bytes_eq_str(event, log_event_name(LOG_INSTANCE_GONE))) &&
           bytes_eq_str(changes_entry_field(line, "protocol"),
                        registry_origin_name(REGISTRY_ORIGIN_FLEET));
}

bool changes_filter_matches(const struct changes_filter *filter, const char *line)
{
    const struct bytes event = changes_entry_field(line, "event");
    return (filter->event.len == 0 || bytes_eq(event, filter->event)) &&
           !(filter->is_brief && is_routine_instance_event(line, event)) &&
           may_read_entry(filter, line, event);
}
