/* Maps request paths under /ui to the console's embedded files, and sends those files. */
#include "console/console.h"

#include "check/check.h"
#include "console/console_files.h"

#include <stdio.h>
#include <string.h>

#define CONSOLE_ROOT "/ui"
#define CONSOLE_POLICY                                                                             \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "                    \
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "            \
    "require-trusted-types-for 'script'; trusted-types 'none'"

static const struct console_file *find_embedded_file(struct bytes path)
{
    for (size_t i = 0; i < CONSOLE_FILE_COUNT; i++) {
        if (bytes_eq_str(path, CONSOLE_FILES[i].path)) {
            return &CONSOLE_FILES[i];
        }
    }
    return NULL;
}

/* True if `path` is "", "PAGE" or "PAGE/anything", where PAGE is an existing console page. */
static bool is_console_page(struct bytes path)
{
    struct bytes page = bytes_of(path.data, bytes_find(path, '/'));
    char module[64];
    int len = snprintf(module, sizeof(module), "pages/%.*s.js", BYTES_PRINT(page));
    return path.len == 0 ||
           ((size_t)len < sizeof(module) && find_embedded_file(bytes_of_str(module)) != NULL);
}

static bool client_has_cached(const struct http_request *request, const struct console_file *file)
{
    struct bytes tags =
        http1_head_value(request->head, request->head_data, HTTP1_HEADER_IF_NONE_MATCH);
    return tags.len > 0 && memmem(tags.data, tags.len, file->etag, strlen(file->etag)) != NULL;
}

static void send_embedded_file(struct http_request *request, const struct console_file *file,
                               uint16_t status)
{
    bool takes_gzip = http1_takes_gzip(request->head, request->head_data);
    const struct http_field fields[] = {
        {BYTES_LITERAL("Content-Security-Policy"), BYTES_LITERAL(CONSOLE_POLICY)},
        {BYTES_LITERAL("X-Content-Type-Options"), BYTES_LITERAL("nosniff")},
        {BYTES_LITERAL("Referrer-Policy"), BYTES_LITERAL("no-referrer")},
        /* Make the browser revalidate on every use, since the node may have been upgraded. */
        {BYTES_LITERAL("Cache-Control"), BYTES_LITERAL("no-cache")},
        {BYTES_LITERAL("ETag"), bytes_of_str(file->etag)},
        {BYTES_LITERAL("Vary"), BYTES_LITERAL("Accept-Encoding")},
        /* must be last: omitted without gzip */
        {BYTES_LITERAL("Content-Encoding"), BYTES_LITERAL("gzip")},
    };
    struct http_answer answer = {
        .status = status == 200 && client_has_cached(request, file) ? 304 : status,
        .content_type = bytes_of_str(file->type),
        .fields = fields,
        .field_count = COUNT_OF(fields) - (takes_gzip ? 0 : 1),
        .body = takes_gzip ? file->gzip : file->plain,
    };
    http_respond(request, &answer);
}

static void on_console_request(struct web_frontend *frontend, struct http_request *request)
{
    struct bytes path = bytes_from(request->path, strlen(CONSOLE_ROOT));
    if (path.len > 0 && path.data[0] != '/') {
        web_refuse_path(frontend, request);
        return;
    }
    if (request->method != HTTP1_METHOD_GET && request->method != HTTP1_METHOD_HEAD) {
        web_refuse_method(frontend, request, "GET,HEAD");
        return;
    }
    path = bytes_from(path, path.len > 0 ? 1 : 0);
    const struct console_file *file = find_embedded_file(path);
    if (file != NULL) {
        send_embedded_file(request, file, 200);
        return;
    }
    /* Send index.html even for an unknown page. It then shows an error next to the links to the
     * existing pages. */
    const struct console_file *frame = find_embedded_file(BYTES_LITERAL("index.html"));
    CHECK(frame != NULL);
    send_embedded_file(request, frame, is_console_page(path) ? 200 : 404);
}

void console_mount(struct web_frontend *frontend, struct web *web)
{
    *frontend = (struct web_frontend){.errors = WEB_ERRORS_JSON, .on_request = on_console_request};
    web_mount(web, BYTES_LITERAL(CONSOLE_ROOT), frontend);
}
