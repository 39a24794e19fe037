/* Normalizes check definitions.
 *
 * Source: CheckType.Validate and Agent.addCheck in Consul. */
#include "consul_common/consul_check_def.h"

#define DURATION_MAX_MS (UINT64_C(366) * 24 * 3600 * 1000)

static enum err normalize_url(struct bytes *url, struct arena *arena)
{
    struct buf text;
    buf_init(&text, 3 * url->len);
    struct writer w = writer_of(&text);
    const size_t scheme_len = bytes_find(*url, ':');
    for (size_t i = 0; i < url->len; i++) {
        const uint8_t byte = url->data[i];
        if (byte == ' ') {
            write_raw(&w, BYTES_LITERAL("%20"));
        } else {
            const bool is_capital = i < scheme_len && byte >= 'A' && byte <= 'Z';
            write_u8(&w, is_capital ? (uint8_t)(byte - 'A' + 'a') : byte);
        }
    }
    if (w.err == ERR_OK && !bytes_eq(*url, buf_bytes(&text))) {
        const uint8_t *copy = arena_dup(arena, buf_bytes(&text));
        *url = copy != NULL ? bytes_of(copy, text.len) : *url;
        w.err = copy != NULL ? ERR_OK : ERR_FULL;
    }
    buf_done(&text);
    return w.err;
}

enum err consul_normalize_check(struct registry_check_def *def, struct arena *arena)
{
    uint64_t *durations[] = {&def->ttl_ms, &def->interval_ms, &def->timeout_ms,
                             &def->deregister_critical_after_ms};
    for (size_t i = 0; i < COUNT_OF(durations); i++) {
        *durations[i] = min_u64(*durations[i], DURATION_MAX_MS);
    }
    return def->http.len > 0 ? normalize_url(&def->http, arena) : ERR_OK;
}

void consul_keep_first_target(struct registry_check_def *def, struct consul_check_targets *targets)
{
    struct bytes *in_order[] = {&def->http,     &def->tcp,        &targets->udp,
                                &targets->grpc, &def->args.items, &targets->h2ping};
    bool has_target = false;
    for (size_t i = 0; i < COUNT_OF(in_order); i++) {
        in_order[i]->len = has_target ? 0 : in_order[i]->len;
        has_target = has_target || in_order[i]->len > 0;
    }
    def->args.count = def->args.items.len > 0 ? def->args.count : 0;
}

/* "docker exec" exits with 1 if the container does not run, which would be only a warning. */
static const char DOCKER_SCRIPT[] =
    "state=$(docker inspect --format '{{.State.Status}}' -- \"$0\") || exit 2; "
    "[ \"$state\" = running ] || { echo \"container $0 is $state\"; exit 2; }; "
    "exec docker exec -- \"$0\" \"$@\"";
static const char *const DOCKER_COMMAND[] = {"sh", "-c", DOCKER_SCRIPT};

struct bytes consul_take_container(struct registry_list *args)
{
    struct registry_list rest = *args;
    struct bytes arg;
    for (size_t i = 0; registry_tag_next(&rest, &arg); i++) {
        if (i == COUNT_OF(DOCKER_COMMAND)) {
            *args = arg.len > 0 ? rest : *args;
            return arg;
        }
        if (!bytes_eq_str(arg, DOCKER_COMMAND[i])) {
            break;
        }
    }
    return BYTES_LITERAL("");
}

enum err consul_run_args_in_container(struct registry_check_def *def, struct bytes container,
                                      struct arena *arena)
{
    if (container.len == 0 || def->args.count == 0) {
        return ERR_OK;
    }
    struct registry_list args = {.count = 0};
    struct buf items;
    enum err err = ERR_OK;
    buf_init(&items, REGISTRY_DOCUMENT_MAX);
    for (size_t i = 0; err == ERR_OK && i < COUNT_OF(DOCKER_COMMAND); i++) {
        err = registry_tag_add(&args, bytes_of_str(DOCKER_COMMAND[i]), &items);
    }
    err = err == ERR_OK ? registry_tag_add(&args, container, &items) : err;
    for (struct bytes arg; err == ERR_OK && registry_tag_next(&def->args, &arg);) {
        err = registry_tag_add(&args, arg, &items);
    }
    args.items.data = err == ERR_OK ? arena_dup(arena, args.items) : NULL;
    buf_done(&items);
    if (args.items.data == NULL) {
        return err == ERR_OK ? ERR_FULL : err;
    }
    def->args = args;
    return ERR_OK;
}

static const char *const TARGET_FIELDS[] = {[REGISTRY_CHECK_UDP] = "UDP",
                                            [REGISTRY_CHECK_GRPC] = "GRPC",
                                            [REGISTRY_CHECK_H2PING] = "H2PING"};

void consul_store_monitored_target(struct registry_check_def *def,
                                   const struct consul_check_targets *targets)
{
    if (def->http.len > 0 || def->tcp.len > 0) {
        return;
    }
    if (targets->udp.len > 0) {
        def->method = bytes_of_str(TARGET_FIELDS[REGISTRY_CHECK_UDP]);
        def->body = targets->udp;
    } else if (targets->grpc.len > 0) {
        def->method = bytes_of_str(TARGET_FIELDS[REGISTRY_CHECK_GRPC]);
        def->body = targets->grpc;
        def->tcp_tls = targets->grpc_tls;
    } else if (targets->h2ping.len > 0) {
        def->method = bytes_of_str(TARGET_FIELDS[REGISTRY_CHECK_H2PING]);
        def->body = targets->h2ping;
        def->tcp_tls = targets->h2ping_tls;
    }
}

enum registry_check_type consul_check_target(const struct registry_check *check,
                                             struct bytes *ret_target)
{
    const bool is_monitored = check->type == REGISTRY_CHECK_NONE && check->def.http.len == 0;
    *ret_target = is_monitored ? check->def.body : check->def.target;
    for (size_t i = 0; is_monitored && i < COUNT_OF(TARGET_FIELDS); i++) {
        if (TARGET_FIELDS[i] != NULL && bytes_eq_str(check->def.method, TARGET_FIELDS[i])) {
            return (enum registry_check_type)i;
        }
    }
    return check->type;
}
