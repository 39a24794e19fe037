/* Runs nft(8) and iptables(8) as root, and waits for them. Only their exit status and their
 * machine-readable output count. */
#include "network/network_priv.h"
#include "process/program.h"

#include <stdio.h>
#include <unistd.h>

static bool run_tool(const char *const *argv, struct bytes input, struct buf *output)
{
    static const char *const DIRECTORIES[] = {"/usr/sbin", "/sbin", "/usr/bin"};
    static const char *const NO_VARIABLES[] = {NULL};
    char path[64];
    for (size_t i = 0; i < COUNT_OF(DIRECTORIES); i++) {
        (void)snprintf(path, sizeof(path), "%s/%s", DIRECTORIES[i], argv[0]);
        if (access(path, X_OK) == 0) {
            break;
        }
    }
    const struct program_options tool = {.argv = argv,
                                         .path = path,
                                         .envp = NO_VARIABLES,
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
