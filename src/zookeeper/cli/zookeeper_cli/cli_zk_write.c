/* flotilla zk set, create, rm, acl. */
#include "zookeeper_cli/zookeeper_cli.h"

#include "bytes/buf_local.h"
#include "cli_common/cli_project.h"
#include <stdio.h>

enum {
    UNDER_WAY_MAX = 200,
    VALUE_MAX = JUTE_FRAME_MAX,
    ACL_MAX = 64 * 1024
};

static int32_t version_of(const struct cli_zk *zk)
{
    return zk->options.version == CLI_ZK_ANY_VERSION ? -1 : (int32_t)zk->options.version;
}

/* What was given, be it empty: null is what nobody has given. */
static struct bytes given(const struct buf *value)
{
    return value->len > 0 ? buf_bytes(value) : BYTES_LITERAL("");
}

/* ---- set ------------------------------------------------------------------------------------- */

int cli_zk_set(const struct cli_call *call)
{
    struct cli_zk zk;
    struct jute_answer answer;
    struct buf value;
    int code = CLIENT_OK;
    if (!cli_zk_begin(call, 2, 2, &zk, &code)) {
        return code;
    }
    buf_init(&value, VALUE_MAX);
    code = cli_read_value(&zk.work, zk.work.words.at[1], &value);
    if (code == CLIENT_OK) {
        const struct jute_request request = {
            .op = JUTE_SET_DATA, .path = zk.path, .data = given(&value), .number = version_of(&zk)};
        code = cli_zk_do(&zk, &request, &answer);
    }
    buf_done(&value);
    return cli_zk_end(&zk, code);
}

/* ---- create ---------------------------------------------------------------------------------- */

/* False: the flags contradict each other. */
static bool choose_kind(const struct cli_zk_options *options, struct jute_request *request)
{
    bool sequential = options->sequential;
    request->op = JUTE_CREATE2;
    request->number = sequential ? JUTE_PERSISTENT_SEQUENTIAL : JUTE_PERSISTENT;
    if (options->ephemeral) {
        request->number = sequential ? JUTE_EPHEMERAL_SEQUENTIAL : JUTE_EPHEMERAL;
    }
    if (options->container) {
        request->op = JUTE_CREATE_CONTAINER;
        request->number = JUTE_CONTAINER;
    }
    if (options->ttl_ms > 0) {
        request->op = JUTE_CREATE_TTL;
        request->number = sequential ? JUTE_PERSISTENT_SEQUENTIAL_TTL : JUTE_PERSISTENT_TTL;
        request->wide = (int64_t)options->ttl_ms;
    }
    int kinds = options->ephemeral + options->container + (options->ttl_ms > 0);
    return kinds <= 1 && !(options->container && sequential);
}

static int make_parents(struct cli_zk *zk, const struct jute_list *acl)
{
    int code = CLIENT_OK;
    for (size_t i = 1; i < zk->path.len && code == CLIENT_OK; i++) {
        if (zk->path.data[i] != '/') {
            continue;
        }
        struct err_note note = {{0}};
        struct jute_answer answer;
        const struct jute_request request = {
            .op = JUTE_CREATE, .path = bytes_of(zk->path.data, i), .acl = *acl};
        if (keeper_do(zk->keeper, &request, &answer, &note) != ERR_OK) {
            code = cli_zk_lost(zk, &note);
        } else if (answer.error != JUTE_OK && answer.error != JUTE_NODE_EXISTS) {
            code = cli_zk_refused(zk, request.path, answer.error);
        }
    }
    return code;
}

/* An ephemeral node is there for as long as its session: until somebody stops us. */
static int hold(struct cli_zk *zk)
{
    struct err_note note = {{0}};
    enum err err = ERR_OK;
    bool same = true;
    while (err == ERR_OK && same) {
        struct jute_notice notice;
        err = keeper_watch(zk->keeper, &notice, &note);
        err = err == ERR_OK ? err : cli_zk_again(zk, err, &same, &note);
    }
    if (err == ERR_OK) {
        return client_fail(&zk->work.client, CLIENT_FAILED,
                           "the session expired, so the ephemeral znode was deleted");
    }
    return err == ERR_CANCELED ? CLIENT_OK : cli_zk_lost(zk, &note);
}

static int print_created(const struct cli_zk *zk, struct bytes path)
{
    if (!zk->options.json) {
        (void)printf("%.*s\n", BYTES_PRINT(path));
        return client_print(&zk->work.client, (struct bytes){NULL, 0});
    }
    json_t *row = json_pack("{ss%}", "path", (const char *)path.data, path.len);
    const int code = client_print_json(&zk->work.client, row);
    json_decref(row);
    return code;
}

static int create(struct cli_zk *zk, struct jute_request *request)
{
    struct jute_answer answer;
    int code = zk->options.parents ? make_parents(zk, &request->acl) : CLIENT_OK;
    if (zk->options.ephemeral) {
        cli_zk_stay(zk);
    }
    if (code == CLIENT_OK) {
        code = cli_zk_do(zk, request, &answer);
    }
    if (code != CLIENT_OK) {
        return code;
    }
    code = print_created(zk, jute_read_buffer(&answer.body));
    return code == CLIENT_OK && zk->options.ephemeral ? hold(zk) : code;
}

int cli_zk_create(const struct cli_call *call)
{
    struct cli_zk zk;
    struct jute_request request = {0};
    struct err_note note = {{0}};
    struct buf value;
    struct buf acl;
    int code = CLIENT_OK;
    if (!cli_zk_begin(call, 1, 2, &zk, &code)) {
        return code;
    }
    buf_init(&value, VALUE_MAX);
    buf_init(&acl, ACL_MAX);
    request.path = zk.path;
    const char *access = zk.options.acl == NULL ? "world:anyone:cdrwa" : zk.options.acl;
    if (!choose_kind(&zk.options, &request)) {
        code = cli_usage(call, "use only one of --ephemeral, --container and --ttl; a container "
                               "cannot be --sequential");
    } else if (keeper_acl_parse(access, &acl, &request.acl.count, &note) != ERR_OK) {
        code = cli_usage(call, "--acl: %s", note.text);
    } else if (zk.work.words.count > 1) {
        code = cli_read_value(&zk.work, zk.work.words.at[1], &value);
    }
    if (code == CLIENT_OK) {
        request.acl.items = buf_bytes(&acl);
        request.data = zk.work.words.count > 1 ? given(&value) : request.data;
        code = create(&zk, &request);
    }
    buf_done(&value);
    buf_done(&acl);
    return cli_zk_end(&zk, code);
}

/* ---- many at once ---------------------------------------------------------------------------- */

/* The request for each path, from the last to the first: children before their parents. One that
 * is not there any more is as wanted. Adds the number of successful requests to `*done`. */
static int do_all(struct cli_zk *zk, const struct cli_zk_list *list, struct jute_request request,
                  size_t *done)
{
    struct err_note note = {{0}};
    int code = CLIENT_OK;
    size_t asked = 0;
    for (size_t heard = 0; heard < list->count; heard++) {
        while (asked < list->count && asked - heard < UNDER_WAY_MAX) {
            request.path = list->at[list->count - ++asked];
            keeper_ask(zk->keeper, &request);
        }
        struct jute_answer answer;
        if (keeper_hear(zk->keeper, &answer, &note) != ERR_OK) {
            return cli_zk_lost(zk, &note);
        }
        *done += answer.error == JUTE_OK;
        if (answer.error != JUTE_OK && answer.error != JUTE_NO_NODE) {
            code = cli_zk_refused(zk, list->at[list->count - heard - 1], answer.error);
        }
    }
    return code;
}

static int confirm_deletion(struct cli_zk *zk, size_t count)
{
    struct err_note note = {{0}};
    bool same_session = false;
    if (!cli_needs_confirmation(&zk->work)) {
        return CLIENT_OK;
    }
    CLIENT_TRY(cli_confirm(&zk->work, "Delete %.*s recursively (%zu znode%s)?",
                           BYTES_PRINT(zk->path), count, count == 1 ? "" : "s"));
    /* No heartbeats were sent during the prompt, so the server may have closed the session. */
    return keeper_open_again(zk->keeper, &same_session, &note) == ERR_OK ? CLIENT_OK
                                                                         : cli_zk_lost(zk, &note);
}

static int reject_znodes_of_others(const struct cli_zk *zk, const struct cli_zk_list *list)
{
    for (size_t i = 0; i < list->count && zk->work.call->view->project != NULL; i++) {
        BUF_LOCAL(text, SIZE_MAX);
        CHECK_OK(buf_printf(&text, "%.*s%c", BYTES_PRINT(list->at[i]), 0));
        const char *path = (const char *)text.data;
        CLIENT_TRY(cli_resolve_name(&zk->work, CLI_ABOUT_KEY, &path));
    }
    return CLIENT_OK;
}

/* The request for the command's node, or for all below it, too. */
static int do_wanted(struct cli_zk *zk, const struct jute_request *request)
{
    struct jute_answer answer;
    struct cli_zk_list list;
    if (!zk->options.recurse) {
        return cli_zk_do(zk, request, &answer);
    }
    cli_zk_list_init(&list);
    int code = cli_zk_collect(zk, &list);
    const bool deletes = request->op == JUTE_DELETE;
    size_t done = 0;
    code = code == CLIENT_OK ? reject_znodes_of_others(zk, &list) : code;
    code = code == CLIENT_OK && deletes ? confirm_deletion(zk, list.count) : code;
    code = code == CLIENT_OK ? do_all(zk, &list, *request, &done) : code;
    if (deletes && done > 0) {
        (void)client_fail(&zk->work.client, CLIENT_OK, "deleted %zu znode%s at or below %.*s", done,
                          done == 1 ? "" : "s", BYTES_PRINT(zk->path));
    }
    cli_zk_list_done(&list);
    return code;
}

int cli_zk_rm(const struct cli_call *call)
{
    struct cli_zk zk;
    int code = CLIENT_OK;
    if (!cli_zk_begin(call, 1, 1, &zk, &code)) {
        return code;
    }
    const struct jute_request request = {
        .op = JUTE_DELETE, .path = zk.path, .number = version_of(&zk)};
    code = zk.path.len == 1 ? cli_usage(call, "cannot delete the root; specify a znode below it")
                            : do_wanted(&zk, &request);
    return cli_zk_end(&zk, code);
}

int cli_zk_acl(const struct cli_call *call)
{
    struct cli_zk zk;
    struct err_note note = {{0}};
    struct buf acl;
    int code = CLIENT_OK;
    if (!cli_zk_begin(call, 1, 2, &zk, &code)) {
        return code;
    }
    buf_init(&acl, ACL_MAX);
    struct jute_request request = {.op = JUTE_SET_ACL, .path = zk.path, .number = version_of(&zk)};
    if (zk.work.words.count == 1) {
        code = cli_zk_acl_show(&zk);
    } else if (keeper_acl_parse(zk.work.words.at[1], &acl, &request.acl.count, &note) != ERR_OK) {
        code = cli_usage(call, "%s", note.text);
    } else {
        request.acl.items = buf_bytes(&acl);
        code = do_wanted(&zk, &request);
    }
    buf_done(&acl);
    return cli_zk_end(&zk, code);
}
