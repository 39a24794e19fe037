/* Keeps the rules of netplan/netplan_guard.h in the table `security` of iptables-legacy, which no
 * nftables command changes and no process has to keep alive (ADR 0194). Requires root. */
#include "bytes/buf_local.h"
#include "file/file.h"
#include "netplan/netplan_guard.h"
#include "network/network_priv.h"

#include <unistd.h>

enum {
    RULES_BYTES_MAX = 16 * 1024 * 1024
};

/* Asks the kernel, because iptables would create the table. */
static bool has_security_table(bool is_v6)
{
    BUF_LOCAL(names, RULES_BYTES_MAX);
    const char *path = is_v6 ? "/proc/net/ip6_tables_names" : "/proc/net/ip_tables_names";
    return file_read(path, &names, NULL) == ERR_OK && names.len > 0 &&
           memmem(names.data, names.len, "security", strlen("security")) != NULL;
}

static enum err write_deletions(bool is_v6, const char *comment, struct buf *script)
{
    const char *const list[] = {is_v6 ? "ip6tables-legacy-save" : "iptables-legacy-save", "-t",
                                "security", NULL};
    BUF_LOCAL(rules, RULES_BYTES_MAX);
    if (has_security_table(is_v6) && !host_tool_run(list, bytes_of(NULL, 0), &rules)) {
        return ERR_IO;
    }
    for (struct bytes rest = buf_bytes(&rules); rest.len > 0;) {
        const struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        rest = bytes_from(rest, min_u64(line.len + 1, rest.len));
        if (bytes_has_prefix(line, BYTES_LITERAL("-A")) &&
            memmem(line.data, line.len, comment, strlen(comment)) != NULL) {
            TRY(buf_printf(script, "-D%.*s\n", BYTES_PRINT(bytes_from(line, strlen("-A")))));
        }
    }
    return ERR_OK;
}

/* The old rules go and the new rules come in one transaction. */
static enum err replace_rules(struct bytes entries, bool is_v6, const char *comment)
{
    const char *const restore[] = {is_v6 ? "ip6tables-legacy-restore" : "iptables-legacy-restore",
                                   "--wait=2", "--noflush", NULL};
    BUF_LOCAL(script, RULES_BYTES_MAX);
    TRY(buf_printf(&script, "*security\n"));
    const size_t empty_len = script.len;
    TRY(write_deletions(is_v6, comment, &script));
    TRY(netplan_write_guard_rules(entries, is_v6, comment, &script));
    if (script.len == empty_len) {
        return ERR_OK;
    }
    TRY(buf_printf(&script, "COMMIT\n"));
    return host_tool_run(restore, buf_bytes(&script), NULL) ? ERR_OK : ERR_IO;
}

bool reload_guard_update(struct bytes entries, const char *comment)
{
    const bool has_ipv6 = access("/proc/net/if_inet6", F_OK) == 0;
    const bool ok = replace_rules(entries, false, comment) == ERR_OK;
    return (!has_ipv6 || replace_rules(entries, true, comment) == ERR_OK) && ok;
}
