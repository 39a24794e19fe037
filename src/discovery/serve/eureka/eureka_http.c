/* Has the steps that all Eureka HTTP handlers share: decoding the request body, checking access to
 * virtual addresses, and sending responses other than lists. */
#include "eureka/eureka_priv.h"

#include "decompress/decompress.h"
#include "text/text.h"
#include "web/web_access.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    REFUSAL_MAX = 512,
    INFLATED_MAX = 4 * 1024 * 1024
};

const char *const EUREKA_TYPES[EUREKA_FORMS] = {"application/json", "application/xml",
                                                "text/html; charset=utf-8"};

void eureka_respond(const struct web_ask *request, const struct eureka_response *answer)
{
    char text[DISCOVERY_CONSISTENCY_MAX];
    const char *type = answer->type != NULL ? answer->type : "text/plain; charset=utf-8";
    const struct http_field fields[] = {
        {DISCOVERY_CONSISTENCY_FIELD,
         answer->consistency.len > 0
             ? answer->consistency
             : discovery_header_for_write(request->frontend->web->edge, REGISTRY_AP, text)},
        {BYTES_LITERAL("X-Flotilla-Reason"),
         bytes_of_str(answer->reason != NULL ? answer->reason : "")}};
    const struct http_answer made = {.status = answer->status,
                                     .content_type = bytes_of_str(answer->body.len > 0 ? type : ""),
                                     .fields = fields,
                                     .field_count = answer->reason != NULL ? 2 : 1,
                                     .body = answer->body};
    http_respond(request->http, &made);
}

uint16_t eureka_http_status_for_error(enum err err)
{
    return err == ERR_FULL || err == ERR_UNSUPPORTED ? 503 : web_error_status(WEB_ERRORS_JSON, err);
}

void eureka_respond_error(const struct web_ask *request, enum err err, const char *format, ...)
{
    char text[REFUSAL_MAX];
    if (format != NULL) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(text, sizeof(text), format, args);
        va_end(args);
    }
    const struct eureka_response answer = {.status = eureka_http_status_for_error(err),
                                           .reason = err_name(err),
                                           .body =
                                               bytes_of_str(format != NULL ? text : err_text(err))};
    eureka_respond(request, &answer);
}

enum eureka_format eureka_negotiate_format(const struct http_request *request)
{
    struct bytes accept = http_request_header(request, BYTES_LITERAL("Accept"));
    for (size_t at = 0; at + 4 <= accept.len; at++) {
        if (bytes_eq_nocase(bytes_of(accept.data + at, 4), BYTES_LITERAL("json"))) {
            return EUREKA_JSON;
        }
    }
    return EUREKA_XML;
}

enum err eureka_set_instance_body(const struct web_ask *request,
                                  const struct eureka_instance *instance,
                                  struct eureka_response *answer)
{
    enum eureka_format form = eureka_negotiate_format(request->http);
    struct writer w = writer_of(request->http->out);
    struct eureka_instance shown = *instance;
    struct buf names;
    buf_init(&names, EUREKA_DERIVED_MAX);
    buf_clear(w.to);
    w.err =
        eureka_rename(&shown, web_calling_service(request->http), access_name_in_project, &names);
    write_raw(&w, form == EUREKA_JSON ? BYTES_LITERAL("{\"instance\":") : BYTES_LITERAL(""));
    eureka_render_instance(&w, form, &shown);
    buf_done(&names);
    write_raw(&w, form == EUREKA_JSON ? BYTES_LITERAL("}") : BYTES_LITERAL(""));
    if (w.err == ERR_OK) {
        answer->type = EUREKA_TYPES[form];
        answer->body = buf_bytes(w.to);
    }
    return w.err;
}

bool eureka_decompressed_request_body(const struct web_ask *web_request, struct bytes *ret_body)
{
    struct http_request *request = web_request->http;
    if (!bytes_eq_nocase(http_request_header(request, BYTES_LITERAL("Content-Encoding")),
                         BYTES_LITERAL("gzip"))) {
        *ret_body = request->body;
        return true;
    }
    enum err err = decompress(COMPRESSION_GZIP, request->body, INFLATED_MAX, request->out);
    if (err != ERR_OK) {
        eureka_respond_error(web_request, err, "the body must be valid gzip data of at most 4 MiB");
        return false;
    }
    *ret_body = buf_bytes(request->out);
    return true;
}

struct bytes eureka_find_denied_vip(const struct web_ask *request,
                                    const struct eureka_instance *instance)
{
    struct bytes lists[] = {instance->texts[EUREKA_VIP], instance->texts[EUREKA_SECURE_VIP]};
    struct bytes vip;
    for (size_t i = 0; i < 2; i++) {
        while (lists[i].len > 0 && text_next_item(&lists[i], &vip)) {
            if (vip.len > 0 && !web_may(request, ACCESS_SERVICE, ACCESS_WRITE, vip)) {
                return vip;
            }
        }
    }
    return bytes_of(NULL, 0);
}
