/* Writes the event `audit`. */
#include "audit/audit.h"

#include "log/log.h"
#include "text/text.h"

enum {
    /* Each text is cut to this size, so that even with escapes all fields fit a log line. */
    TEXT_BYTES_MAX = 200
};

struct observed_request {
    struct http_observer observer;
    struct audit_caller caller;
    struct bytes method;
    struct bytes target;
    struct bytes detail;
};

struct audit_caller audit_caller_of(const struct access_holder *holder, struct net_addr address)
{
    if (holder == NULL) {
        return (struct audit_caller){BYTES_LITERAL("anonymous"), BYTES_LITERAL(""), address};
    }
    return (struct audit_caller){bytes_of_str(holder->text),
                                 holder->service.len > 0 ? holder->service : holder->description,
                                 address};
}

bool audit_is_operator(const struct access_holder *holder)
{
    return holder != NULL && holder->service.len == 0 &&
           !access_id_eq(&holder->id, &ACCESS_ANONYMOUS) &&
           (access_allows_any_name(holder, ACCESS_FLEET) ||
            access_allows_any_name(holder, ACCESS_PROJECT));
}

static void write_event(const struct observed_request *record, struct bytes status)
{
    char ip[NET_IP_TEXT_MAX];
    const struct net_addr *address = &record->caller.address;
    const struct log_field fields[] = {
        {"who", record->caller.id},
        {"from", bytes_of_str(address->len > 0 ? net_ip_format(address, ip) : "")},
        {"status", status},
        {"method", record->method},
        {"name", text_truncate(record->caller.name, TEXT_BYTES_MAX)},
        {"target", text_truncate(record->target, TEXT_BYTES_MAX)},
        {"detail", record->detail}};
    log_event_fields(LOG_AUDIT, fields, COUNT_OF(fields) - (record->detail.len == 0 ? 1 : 0));
}

void audit_record(const struct audit_caller *caller, struct bytes protocol, struct bytes target)
{
    write_event(&(struct observed_request){.caller = *caller, .method = protocol, .target = target},
                BYTES_LITERAL("unknown"));
}

static void on_response(struct http_observer *observer, uint16_t status)
{
    char number[TEXT_U64_MAX];
    if (status < 400 || status >= 500) {
        write_event(CONTAINER_OF(observer, struct observed_request, observer),
                    status != 0 ? text_u64(status, number) : BYTES_LITERAL("unknown"));
    }
}

static struct bytes copy_text(struct arena *arena, struct bytes text)
{
    text = text_truncate(text, TEXT_BYTES_MAX);
    const uint8_t *copy = arena_dup(arena, text);
    return copy != NULL ? bytes_of(copy, text.len) : BYTES_LITERAL("");
}

void audit_observe_request(struct http_request *request, const struct audit_caller *caller,
                           struct bytes target)
{
    if (request->observer != NULL) {
        return;
    }
    struct observed_request *record = arena_alloc(request->arena, sizeof(*record));
    if (record == NULL) {
        audit_record(caller, request->method_name, target);
        return;
    }
    *record = (struct observed_request){.observer = {on_response},
                                        .caller = {copy_text(request->arena, caller->id),
                                                   copy_text(request->arena, caller->name),
                                                   caller->address},
                                        .method = copy_text(request->arena, request->method_name),
                                        .target = copy_text(request->arena, target)};
    request->observer = &record->observer;
}

void audit_set_detail(struct http_request *request, struct bytes detail)
{
    if (request->observer != NULL) {
        CONTAINER_OF(request->observer, struct observed_request, observer)->detail =
            copy_text(request->arena, detail);
    }
}

void audit_omit_request(struct http_request *request)
{
    request->observer = NULL;
}
