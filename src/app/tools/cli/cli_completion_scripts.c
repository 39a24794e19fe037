/* Implements `flotilla completion bash`, `zsh` and `fish`, which print shell scripts that call
 * `flotilla completion next`.
 *
 * The scripts never evaluate that command's output. They read it line by line and quote each
 * candidate before inserting it. */
#include "cli/cli_help.h"

#include "cli_common/cli_common.h"

/* The completion script for bash. Bash replaces only $2, the part of the word after the last "=",
 * ":" or opening quote, and does not quote the replacement itself. */
static const char BASH_SCRIPT[] =
    "# Completion of flotilla for bash.\n"
    "_flotilla()\n"
    "{\n"
    "    local line=${COMP_LINE:0:COMP_POINT} paths word typed head= offer\n"
    "    COMPREPLY=()\n"
    "    IFS= read typed <<<\"$2\"\n"
    "    {\n"
    "        IFS=$'\\t' read -r paths word\n"
    "        [[ $word == *\"$typed\" ]] && head=${word%\"$typed\"}\n"
    "        while IFS= read -r offer; do\n"
    "            offer=${offer%%$'\\t'*}\n"
    "            offer=${offer#\"$head\"}\n"
    "            if [[ ${line%\"$2\"} != *[\\'\\\"] ]]; then\n"
    "                printf -v offer %q \"$offer\"\n"
    "            elif [[ $offer == *[\\'\\\"\\\\\\$\\`!]* ]]; then\n"
    "                continue\n"
    "            fi\n"
    "            COMPREPLY+=(\"$offer\")\n"
    "        done\n"
    "    } < <(\"${1/#\\~\\//$HOME/}\" completion next -- \"$line\" 2>/dev/null)\n"
    "    case $paths in\n"
    "    files) compopt -o default ;;\n"
    "    folders) compopt -o dirnames ;;\n"
    "    esac\n"
    "}\n"
    "complete -F _flotilla flotilla\n";

static const char ZSH_SCRIPT[] =
    "#compdef flotilla\n"
    "_flotilla()\n"
    "{\n"
    "    local line=\"${(j: :)words[1,CURRENT-1]} $QIPREFIX$PREFIX\" offer word about ret=1\n"
    "    local program=${${(Q)words[1]}/#\\~\\//$HOME/}\n"
    "    local -a answer offers\n"
    "    answer=(\"${(@f)$($program completion next -- $line 2>/dev/null)}\")\n"
    "    for offer in ${answer[2,-1]}; do\n"
    "        word=${offer%%$'\\t'*} about=${offer#*$'\\t'}\n"
    "        offers+=(\"${${word//\\\\/\\\\\\\\}//:/\\\\:}${about:+:$about}\")\n"
    "    done\n"
    "    _describe flotilla offers && ret=0\n"
    "    [[ $PREFIX == -*=* ]] && compset -P 1 '*='\n"
    "    case $answer[1] in\n"
    "    files*) _files && ret=0 ;;\n"
    "    folders*) _files -/ && ret=0 ;;\n"
    "    esac\n"
    "    return ret\n"
    "}\n"
    "if [[ $funcstack[1] == _flotilla ]]; then\n"
    "    _flotilla \"$@\"\n"
    "else\n"
    "    compdef _flotilla flotilla\n"
    "fi\n";

static const char FISH_SCRIPT[] =
    "# Completion of flotilla for fish.\n"
    "function __flotilla_complete\n"
    "    set -l words (commandline -opc)\n"
    "    set -l program (string replace -r '^~/' $HOME/ -- $words[1])\n"
    "    set -l token (commandline -ct)\n"
    "    set -l line (string join ' ' -- (string escape -n -- $words) \"$token\")\n"
    "    command -q -- $program; or return\n"
    "    set -l answer ($program completion next -- \"$line\" 2>/dev/null)\n"
    "    printf '%s\\n' $answer[2..]\n"
    "    switch \"$answer[1]\"\n"
    "        case 'files*'\n"
    "            complete -C \"__flotilla_files $token\"\n"
    "        case 'folders*'\n"
    "            complete -C \"__flotilla_files $token\" | string match -- '*/'\n"
    "    end\n"
    "end\n"
    "complete -c flotilla -f -a '(__flotilla_complete)'\n";

int cli_completion_script(const struct cli_call *call)
{
    const struct client client = {.command = call->title};
    const char *shell = strrchr(call->command->name, ' ') + 1;
    struct flag_words args;
    int code = CLIENT_OK;
    if (!cli_read(call, NULL, 0, 0, &args, &code)) {
        return code;
    }
    return client_print(&client, bytes_of_str(strcmp(shell, "bash") == 0  ? BASH_SCRIPT
                                              : strcmp(shell, "zsh") == 0 ? ZSH_SCRIPT
                                                                          : FISH_SCRIPT));
}
