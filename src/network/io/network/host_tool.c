/* Runs nft(8), iptables(8), ip(8) and wg(8), and waits for them. Only their exit status and their
 * machine-readable output count. */
#include "network/network_priv.h"
#include "process/program.h"

#include <stdio.h>
#include <unistd.h>

enum {
    TOOL_PATH_MAX = 64
};

static bool find_tool(const char *name, char dest[TOOL_PATH_MAX])
{
    static const char *const DIRECTORIES[] = {"/usr/sbin", "/sbin", "/usr/bin", "/bin"};
    for (size_t i = 0; i < COUNT_OF(DIRECTORIES); i++) {
        (void)snprintf(dest, TOOL_PATH_MAX, "%s/%s", DIRECTORIES[i], name);
        if (access(dest, X_OK) == 0) {
            return true;
        }
    }
    return false;
}

bool router_has_nft(void)
{
    char path[TOOL_PATH_MAX];
    return find_tool("nft", path);
}

static bool run_tool(const char *const *argv, struct bytes input, struct buf *output)
{
    /* iptables-legacy fails if it cannot create its lock file, and the unit may make /run
     * read-only. While that file does not exist, no program holds the lock. */
    const char *const variables[] = {
        access("/run/xtables.lock", F_OK) == 0 ? NULL : "XTABLES_LOCKFILE=/proc/self/environ",
        NULL};
    char path[TOOL_PATH_MAX];
    if (!find_tool(argv[0], path)) {
        return false;
    }
    const struct program_options tool = {.argv = argv,
                                         .path = path,
                                         .envp = variables,
                                         .output = PROGRAM_DEV_NULL,
                                         .errors = PROGRAM_DEV_NULL};
    return program_run(tool, &input, output, NULL) == ERR_OK;
}

bool host_tool_run(const char *const *argv, struct bytes input, struct buf *output)
{
    if (output == NULL) {
        return run_tool(argv, input, NULL);
    }
    struct buf fresh;
    buf_init(&fresh, output->max);
    const bool ok = run_tool(argv, input, &fresh);
    if (ok) {
        buf_done(output);
        *output = fresh;
    } else {
        buf_done(&fresh);
    }
    return ok;
}

bool host_tool_load_nft(struct bytes script)
{
    return host_tool_run((const char *const[]){"nft", "-f", "-", NULL}, script, NULL);
}
