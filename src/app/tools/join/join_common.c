/* Implements the steps shared by `flotilla invite` and `flotilla join`. */
#include "join/join_priv.h"

#include "ports/ports.h"
#include "resolver/reach.h"
#include "text/text.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    JOIN_POLL_MS = 100,
    JOIN_HOST_MAX = 256
};

int join_fail(const struct join_work *work, int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)fflush(stdout);
    (void)fprintf(stderr, "%s: ", work->title);
    (void)vfprintf(stderr, format, args);
    (void)fputc('\n', stderr);
    va_end(args);
    return code;
}

int join_work_run(const char *title, const struct join_options *options,
                  int (*run)(struct join_work *work, const char *word), const char *word)
{
    struct join_work *work = mem_alloc(sizeof(*work));
    struct err_note note = {{0}};
    work->title = title;
    work->options = options;
    buf_init(&work->settings, LOCAL_NODE_SETTINGS_MAX);
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    enum err err = local_node_open(options->config, &work->site, &note);
    const char *then = err == ERR_NOT_FOUND
                           ? ": specify the server's configuration file with --config; it must "
                             "contain at least \"data: DIRECTORY\""
                       : err == ERR_DENIED ? ": run the command as root"
                                           : "";
    if (err == ERR_OK) {
        err = local_node_claim(work->site, &note);
    }
    int code =
        err == ERR_OK ? run(work, word) : join_fail(work, CLIENT_FAILED, "%s%s", note.text, then);
    secret_forget(&work->ring);
    buf_done(&work->settings);
    local_node_free(work->site);
    mem_free(work);
    return code;
}

int join_read_address(const struct join_work *work, const char *text, uint16_t port,
                      struct net_addr *ret_addr)
{
    char host[JOIN_HOST_MAX];
    struct err_note note = {{0}};
    struct reach reach;
    if (net_addr_make(bytes_of_str(text), port, ret_addr) == ERR_OK) {
        return CLIENT_OK;
    }
    enum err err = strchr(text, ':') != NULL
                       ? text_parse_host_port(bytes_of_str(text), host, sizeof(host), &port)
                       : bytes_to_cstr(bytes_of_str(text), host, sizeof(host));
    if (err != ERR_OK || port == 0 || host[0] == '\0') {
        return join_fail(work, CLIENT_USAGE,
                         "\"%s\" is not an address such as 10.0.0.1 or 10.0.0.1:%d", text,
                         LOCAL_NODE_PEER_PORT);
    }
    if (reach_find(host, port, CLK_S(5), &reach, &note) != ERR_OK) {
        return join_fail(work, CLIENT_UNREACHABLE, "%s: specify the machine's IP address",
                         note.text);
    }
    *ret_addr = reach.addrs[0];
    return CLIENT_OK;
}

struct net_addr join_present_address(const struct join_work *work)
{
    struct net_addr addr;
    CHECK_OK(net_addr_parse(bytes_of_str(work->site->plan.cluster.node.peer_addr), &addr));
    return addr;
}

int join_choose_own(struct join_work *work, const struct net_addr *found)
{
    const struct net_addr present = join_present_address(work);
    struct ports_holder holder;
    struct err_note note = {{0}};
    int code = CLIENT_OK;
    if (work->options->peer_listen != NULL) {
        code = join_read_address(work, work->options->peer_listen, net_addr_port(&present),
                                 &work->own);
    } else {
        work->own = net_addr_with_port(found, net_addr_port(&present));
    }
    CLIENT_TRY(code);
    (void)net_addr_format(&work->own, work->own_text);
    if (net_addr_is_any(&work->own)) {
        return join_fail(
            work, CLIENT_USAGE,
            "--peer-listen: other nodes cannot connect to %s: specify a single address",
            work->own_text);
    }
    struct net_addr tried = work->own;
    enum err err = net_settle(&tried, &note);
    if (err == ERR_IN_USE && local_node_holder(work->site) != 0 &&
        net_addr_eq(&present, &work->own)) {
        return CLIENT_OK;
    }
    if (err == ERR_IN_USE && ports_find_holder(net_addr_port(&work->own), &holder) &&
        holder.pid != local_node_holder(work->site)) {
        (void)err_note_wrap(&note, err, "process %d (%s)", holder.pid, holder.name);
    }
    if (err != ERR_OK) {
        return join_fail(work, CLIENT_FAILED,
                         "%s: choose another address with --peer-listen HOST:PORT", note.text);
    }
    return CLIENT_OK;
}

int join_prepare(struct join_work *work, const struct local_node_setting *settings, size_t count)
{
    struct err_note note = {{0}};
    enum err err = local_node_settings_edit(buf_bytes(&work->site->text), settings, count,
                                            &work->settings, &note);
    if (err != ERR_OK) {
        return join_fail(work, CLIENT_FAILED, "%s: %s", work->site->path,
                         note.text[0] != '\0' ? note.text : err_text(err));
    }
    return CLIENT_OK;
}

int join_write(const struct join_work *work)
{
    const struct local_node *site = work->site;
    struct err_note note = {{0}};
    bool differs = !bytes_eq(buf_bytes(&work->settings), buf_bytes(&site->text));
    if (local_node_secret_write(site, &work->ring, &note) != ERR_OK ||
        (differs && local_node_settings_write(site, buf_bytes(&work->settings), &note) != ERR_OK)) {
        return join_fail(work, CLIENT_FAILED, "%s: fix the problem, then run this command again",
                         note.text);
    }
    if (differs) {
        (void)printf("Wrote %s and %s.\n", site->secret_path, site->path);
    }
    return CLIENT_OK;
}

int join_start(const struct join_work *work, bool *ret_runs)
{
    struct err_note note = {{0}};
    *ret_runs = true;
    if (local_node_holder(work->site) != 0) {
        return CLIENT_OK;
    }
    if (work->site->has_unit) {
        return systemd_unit_do("start", &note) == ERR_OK
                   ? CLIENT_OK
                   : join_fail(work, CLIENT_FAILED, "%s", note.text);
    }
    *ret_runs = false;
    (void)printf("This node is not managed by systemd. Start it with:\n"
                 "  flotilla server --config %s\n",
                 work->site->path);
    return CLIENT_OK;
}

bool join_pause(struct join_work *work)
{
    const uint64_t day_s = 86400;
    if (work->until == 0) {
        uint64_t wait_s = work->options->timeout_s;
        work->until = loop_clock() + CLK_S(wait_s < day_s ? wait_s : day_s);
    }
    (void)poll(NULL, 0, JOIN_POLL_MS);
    return loop_clock() < work->until;
}
