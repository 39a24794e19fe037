/* Maps the names in the subsystems' command tables to the spellings that users are shown.
 *
 * Both names run the command. Help, man pages, completion and the manual show only the presented
 * one, so that there are few first words and each verb has one spelling: ls, show, add, set and rm.
 * A presented spelling must not be a valid command line of a released version with another meaning.
 * That is why no subcommand was added to "service", whose first argument is any service's name.
 *
 * The terms gate and docs/reference/older-commands.md are derived from SPELLINGS. */
#include "cli/cli_table.h"

/* clang-format off */
static const struct {
    const char *name;
    const char *presented;
} SPELLINGS[] = {
    {"scale", "app scale"},
    {"stop", "app stop"},
    {"start", "app start"},
    {"restart", "app restart"},
    {"remove", "app rm"},
    {"releases", "app releases"},
    {"promote", "app skip-canary"},
    {"connect", "app connect"},
    {"deployments", "app deployments"},
    {"deployments accept", "app deployments accept"},
    {"lock", "app lock"},
    {"unlock", "app unlock"},
    {"modernize", "app modernize"},
    {"variable set", "app variable set"},
    {"variable list", "app variable ls"},
    {"variable unset", "app variable rm"},
    {"job run", "app job run"},
    {"job list", "app job ls"},

    {"cluster remove", "cluster rm"},
    {"changes", "cluster changes"},
    {"drain", "cluster drain"},
    {"members ls", "cluster members ls"},
    {"members add", "cluster members add"},
    {"members promote", "cluster members promote"},
    {"members demote", "cluster members demote"},
    {"members transfer", "cluster members transfer"},
    {"members level", "cluster members level"},
    {"members remove", "cluster members rm"},
    {"groups ls", "cluster groups ls"},
    {"groups add", "cluster groups add"},
    {"groups move", "cluster groups move"},
    {"groups lead", "cluster groups lead"},
    {"groups size", "cluster groups size"},
    {"groups remove", "cluster groups rm"},
    {"settings ls", "cluster settings ls"},
    {"settings set", "cluster settings set"},
    {"settings reset", "cluster settings reset"},
    {"secret init", "cluster secret init"},
    {"secret new", "cluster secret new"},
    {"secret rotate", "cluster secret rotate"},
    {"backup", "cluster backup"},
    {"snapshot save", "cluster snapshot save"},
    {"snapshot verify", "cluster snapshot verify"},
    {"snapshot restore", "cluster snapshot restore"},
    {"snapshot inspect", "cluster snapshot inspect"},

    {"install", "node install"},
    {"upgrade", "node upgrade"},
    {"doctor", "node doctor"},
    {"invite", "node allow-joins"},
    {"join", "node join"},
    {"recover", "node recover"},
    {"wal dump", "node wal dump"},
    {"consul agent", "node consul agent"},
    {"consul validate", "node consul validate"},
    {"consul version", "node consul version"},
    {"zookeeper", "node zookeeper"},
    {"nats-server", "node nats-server"},

    {"services", "discovery ls"},
    {"service", "discovery show"},
    {"service mode", "discovery mode"},
    {"service history", "discovery history"},
    {"service deregister", "discovery rm"},

    {"gateway", "gateway show"},
    {"top", "gateway top"},
    {"route add", "gateway route add"},
    {"route rm", "gateway route rm"},
    {"route ls", "gateway route ls"},
    {"route explain", "gateway route explain"},
    {"breakers", "gateway breaker ls"},
    {"breaker open", "gateway breaker open"},
    {"breaker close", "gateway breaker close"},
    {"breaker auto", "gateway breaker auto"},
    {"certificate ls", "gateway certificate ls"},
    {"certificate set", "gateway certificate set"},
    {"certificate rm", "gateway certificate rm"},

    {"rules ls", "alerts rules ls"},
    {"rules set", "alerts rules set"},
    {"rules rm", "alerts rules rm"},
    {"rules import", "alerts rules import"},
    {"rules test", "alerts rules test"},
    {"rules enable", "alerts rules enable"},
    {"rules disable", "alerts rules disable"},
    {"receivers ls", "alerts receivers ls"},
    {"receivers set", "alerts receivers set"},
    {"receivers test", "alerts receivers test"},
    {"receivers rm", "alerts receivers rm"},
    {"silences ls", "alerts silences ls"},
    {"silences add", "alerts silences add"},
    {"silences rm", "alerts silences rm"},

    {"log-deletions add", "logs deletions add"},
    {"log-deletions ls", "logs deletions ls"},
    {"log-deletions rm", "logs deletions rm"},

    {"traces", "trace ls"},
    {"trace", "trace show"},
    {"map", "trace map"},

    {"kv put", "kv set"},
    {"kv delete", "kv rm"},
    {"config ls", "kv config ls"},
    {"config share", "kv config share"},
    {"config unshare", "kv config unshare"},
    {"config set", "kv config set"},
    {"config history", "kv config history"},
    {"config diff", "kv config diff"},
    {"config rollback", "kv config rollback"},
    {"config release", "kv config release"},
    {"config promote", "kv config promote"},
    {"config withdraw", "kv config withdraw"},
    {"zk ls", "kv zk ls"},
    {"zk get", "kv zk get"},
    {"zk set", "kv zk set"},
    {"zk rm", "kv zk rm"},
    {"zk stat", "kv zk stat"},
    {"zk watch", "kv zk watch"},
    {"zk acl", "kv zk acl"},
    {"zk create", "kv zk add"},
    {"zookeeper export", "kv zk export"},

    {"access policy put", "access policy set"},
    {"access role put", "access role set"},
    {"people ls", "access people ls"},
    {"people invite", "access people invite"},
    {"people set", "access people set"},
    {"people rm", "access people rm"},
    {"people host", "access people host"},
    {"people provider", "access people provider"},

    {"backups list", "backups ls"},
    {"git create", "git init"},
    {"queue info", "queue show"},
    {"secret list", "secret ls"},
    {"secret remove", "secret rm"},
    {"zookeeper import", "import zookeeper"},
};

/* These commands work and have their own help, but no list shows them, because another command or
 * `flotilla --version` does their work. */
static const char *const UNLISTED[] = {
    "groups", "members", "queue", "version",
    "offsite init", "offsite schedule", "offsite unschedule", "offsite status", "offsite backup", "offsite list",
    "offsite verify", "offsite restore", "offsite restore-volume",
};
/* clang-format on */

const char *cli_presented_name(const struct cli_command *command)
{
    for (size_t i = 0; i < COUNT_OF(SPELLINGS); i++) {
        if (strcmp(command->name, SPELLINGS[i].name) == 0) {
            return SPELLINGS[i].presented;
        }
    }
    return command->name;
}

bool cli_is_listed(const struct cli_command *command)
{
    for (size_t i = 0; i < COUNT_OF(UNLISTED); i++) {
        if (strcmp(command->name, UNLISTED[i]) == 0) {
            return false;
        }
    }
    return true;
}
