/* Web: refusals, and the one table from error codes to HTTP statuses. */
#include "check/check.h"
#include "level/level.h"
#include "web/web.h"
#include "json/json_out.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    TEXT_MAX = 1024,
    FIELDS_MAX = 4
};

/* Consul answers everything but bad input with 500; what a balancer must be able to tell apart
 * (busy, unknown, no leader) has its own status for doors of our own. */
static const struct {
    uint16_t plain;
    uint16_t json;
    const char *text; /* NULL: err_text */
} statuses[ERR_COUNT] = {
    [ERR_BAD_INPUT] = {400, 400, NULL},
    [ERR_TOO_LARGE] = {413, 413, NULL},
    [ERR_INCOMPLETE] = {400, 400, NULL},
    [ERR_FULL] = {429, 429, "too busy: a queue is full; try again"},
    [ERR_NOT_FOUND] = {404, 404, NULL},
    [ERR_EXISTS] = {409, 409, NULL},
    [ERR_CONFLICT] = {409, 409, NULL},
    [ERR_DENIED] = {403, 403, "Permission denied"},
    [ERR_UNSUPPORTED] = {501, 501, NULL},
    [ERR_REFUSED] = {500, 502, NULL},
    [ERR_TIMEOUT] = {500, 504, NULL},
    [ERR_NOT_LEADER] = {500, 503, "No cluster leader"},
    [ERR_NO_LEADER] = {500, 503, "No cluster leader"},
    [ERR_UNKNOWN] = {500, 504,
                     "the outcome is unknown: the write may have happened or may still happen"},
    [ERR_STOPPING] = {500, 503, NULL},
    [ERR_NO_SPACE] = {507, 507, NULL},
};

uint16_t web_error_status(enum web_errors errors, enum err err)
{
    CHECK(err > ERR_OK && err < ERR_COUNT);
    uint16_t status = errors == WEB_ERRORS_PLAIN ? statuses[err].plain : statuses[err].json;
    return status == 0 ? 500 : status;
}

static const char *sentence_of(enum err err)
{
    return statuses[err].text != NULL ? statuses[err].text : err_text(err);
}

/* What is refused, in one piece. */
struct refusal {
    uint16_t status;
    bool retry;
    bool by_rule; /* see web_refuse_by_rule */
    const char *reason;
    const char *allow; /* or NULL */
    const char *text;
};

/* Builds the body in request->out, which holds whatever was tried before; returns its type. */
static const char *write_body(const struct web_frontend *door, struct http_request *request,
                              const struct refusal *refusal)
{
    buf_clear(request->out);
    if (door->word_refusal != NULL) {
        return door->word_refusal(request, refusal->status, refusal->text);
    }
    enum err err = ERR_OK;
    if (door->errors == WEB_ERRORS_PLAIN) {
        err = buf_append(request->out, bytes_of_str(refusal->text));
    } else {
        struct json_out out;
        json_out_init(&out, request->out, false);
        json_out_object(&out);
        json_out_field_str(&out, "error", refusal->text);
        json_out_field_str(&out, "reason", refusal->reason);
        json_out_object_end(&out);
        err = out.err;
    }
    CHECK(err == ERR_OK);
    return door->errors == WEB_ERRORS_PLAIN ? "text/plain; charset=utf-8" : "application/json";
}

/* A founding node stays at the first feature level until it has had a quorum, so an upgrade would
 * not help. Errors about the level have many reason codes, but all name it in the same words. */
static bool blames_undecided_level(const struct web_frontend *frontend, const char *text)
{
    return strstr(text, "feature version") != NULL && node_is_cut_off(frontend->web->node) &&
           node_level(frontend->web->node) == LEVEL_FIRST;
}

static void refuse(struct web_frontend *door, struct http_request *request,
                   const struct refusal *refusal)
{
    const struct refusal no_leader = {.status = web_error_status(door->errors, ERR_NO_LEADER),
                                      .retry = true,
                                      .reason = err_name(ERR_NO_LEADER),
                                      .text = sentence_of(ERR_NO_LEADER)};
    refusal = blames_undecided_level(door, refusal->text) ? &no_leader : refusal;
    struct http_field fields[FIELDS_MAX];
    size_t count = 0;
    fields[count++] = (struct http_field){
        BYTES_LITERAL("X-Flotilla-Reason"),
        bytes_of_str(refusal->reason),
    };
    if (refusal->retry) {
        fields[count++] = (struct http_field){BYTES_LITERAL("Retry-After"), BYTES_LITERAL("1")};
    }
    if (refusal->by_rule) {
        fields[count++] =
            (struct http_field){BYTES_LITERAL("X-Flotilla-Denied-By"), BYTES_LITERAL("rule")};
    }
    if (refusal->allow != NULL) {
        fields[count++] = (struct http_field){BYTES_LITERAL("Allow"), bytes_of_str(refusal->allow)};
    }
    if (refusal->status == 401) {
        fields[count++] = (struct http_field){BYTES_LITERAL("WWW-Authenticate"),
                                              BYTES_LITERAL("Basic realm=\"Flotilla\"")};
    }
    if (door->refusal_field != NULL) {
        fields[count++] = door->refusal_field(door, request);
    }
    if (door->on_error != NULL) {
        door->on_error(door, request, refusal->status, refusal->reason, refusal->text);
    }
    const char *type = write_body(door, request, refusal);
    struct http_answer answer = {
        .status = refusal->status,
        .content_type = bytes_of_str(type),
        .fields = fields,
        .field_count = count,
        .body = buf_bytes(request->out),
    };
    http_respond(request, &answer);
}

void web_refuse(struct web_frontend *door, struct http_request *request, enum err err,
                const char *format, ...)
{
    char text[TEXT_MAX];
    if (format != NULL) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(text, sizeof(text), format, args);
        va_end(args);
    }
    struct refusal refusal = {
        .status = web_error_status(door->errors, err),
        .retry = err_retryable(err) && err != ERR_UNKNOWN,
        .reason = err_name(err),
        .text = format != NULL ? text : sentence_of(err),
    };
    refuse(door, request, &refusal);
}

void web_refuse_by_rule(struct web_frontend *door, struct http_request *request, enum err err,
                        const char *text)
{
    if (err != ERR_DENIED) {
        web_refuse(door, request, err, "%s", text);
        return;
    }
    const struct refusal refusal = {.status = web_error_status(door->errors, err),
                                    .by_rule = true,
                                    .reason = err_name(err),
                                    .text = text};
    refuse(door, request, &refusal);
}

void web_refuse_status(struct web_frontend *door, struct http_request *request, uint16_t status,
                       const char *reason, const char *format, ...)
{
    char text[TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    struct refusal refusal = {.status = status, .reason = reason, .text = text};
    refuse(door, request, &refusal);
}

void web_refuse_path(struct web_frontend *door, struct http_request *request)
{
    web_refuse_status(door, request, 404, "no_such_path", "no such path: %.*s",
                      BYTES_PRINT(request->path));
}

void web_refuse_method(struct web_frontend *door, struct http_request *request, const char *allow)
{
    char text[TEXT_MAX];
    (void)snprintf(text, sizeof(text), "method %.*s not allowed",
                   BYTES_PRINT(request->method_name));
    struct refusal refusal = {
        .status = 405,
        .reason = "method_not_allowed",
        .allow = allow,
        .text = text,
    };
    refuse(door, request, &refusal);
}
