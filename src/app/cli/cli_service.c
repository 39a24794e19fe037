/* flotilla service: one service, over /v1/flotilla/services/NAME. */
#include "cli/cli_priv.h"
#include "text/text.h"

#include <stdio.h>
#include <strings.h>

enum {
    BODY_MAX = 32
};

/* Of the service that the first word names; a slash in that is no end of it. */
static int service_target(const struct cli_work *work, const char *end,
                          char dest[CLIENT_TARGET_MAX])
{
    struct buf name;
    buf_init(&name, CLIENT_TARGET_MAX / 2);
    enum err err = text_percent_encode(bytes_of_str(work->words.at[0]), "", &name);
    (void)snprintf(dest, CLIENT_TARGET_MAX, "/v1/flotilla/services/%.*s%s",
                   BYTES_PRINT(buf_bytes(&name)), end);
    buf_done(&name);
    return err == ERR_OK ? CLIENT_OK
                         : cli_usage(work->call, "\"%.40s...\" is too long", work->words.at[0]);
}

int cli_service_mode(const struct cli_call *call)
{
    struct cli_work work;
    char target[CLIENT_TARGET_MAX];
    char body[BODY_MAX] = "";
    int code = cli_begin(call, 2, 2, &work);
    if (work.ended) {
        return code;
    }
    const char *mode = work.words.at[1];
    bool own = strcasecmp(mode, "ap") == 0 || strcasecmp(mode, "cp") == 0;
    if (!own && strcasecmp(mode, "default") != 0) {
        return cli_usage(call, "\"%.40s\" is no mode: ap, cp or default", mode);
    }
    if (own) {
        (void)snprintf(body, sizeof(body), "{\"mode\":\"%.2s\"}", mode);
    }
    code = service_target(&work, "/mode", target);
    return code == CLIENT_OK ? client_do(&work.client, own ? HTTP1_METHOD_PUT : HTTP1_METHOD_DELETE,
                                         bytes_of_str(target), bytes_of_str(body))
                             : code;
}
