/* Finds the stages of a script's pipelines, and wraps each in a check. See backup_script.h.
 *
 * The scanner follows the quoting and nesting of the POSIX shell language. It only inserts text,
 * and never a newline or a single quote, so here-documents, line numbers and enclosing quotes
 * stay valid. */
#include "backup_script/backup_script.h"

#include "mem/mem.h"

#include <string.h>

/* A failed stage signals the runner, so the script still reaches its own cleanup. `set -e` has no
 * effect where a status is tested, which is how _stage_end recognizes a condition. It leaves those
 * to pipefail, which Debian 12's dash lacks. The options of bash make it behave like dash. */
const char BACKUP_SCRIPT_RUNNER[] =
    "export _stage_runner=$$ _stage_setup='"
    "_stage_pipefail=; (set -o pipefail) 2>/dev/null && set -o pipefail && _stage_pipefail=1\n"
    "_stage_begin() { _stage_status=$? _stage_flags=$-; set +e; }\n"
    "_stage_run() { case $_stage_flags in *e*) set -e; esac; return $_stage_status; }\n"
    "_stage_end() {\n"
    "  set -- $? \"$@\"\n"
    "  case $1,$2,$3 in 0,* | 141,inner,* | 1,inner,grep | *,inner,unread) return 0 ;;\n"
    "    141,* | 1,last,grep) return $1; esac\n"
    "  case $_stage_pipefail$(set +o) in 1*\"+o pipefail\"*) return $1; esac\n"
    "  (set -e; false; :)\n"
    "  case $?,$4,$2,$_stage_pipefail in *,optional,*) ;; 1,required,* | *,inner,)\n"
    "    echo \"A stage of a pipeline has exited with $1.\" >&2; kill -USR1 $_stage_runner; esac\n"
    "  return $1\n"
    "}'\n"
    "_script=$1 _shell=$2 _failed=0; shift 2\n"
    "$_shell -o pipefail -c : 2>/dev/null || for _bash; do\n"
    "  command -v $_bash >/dev/null && _shell=\"$_bash --posix +B -O xpg_echo\" && break; done\n"
    "trap _failed=1 USR1\n"
    "$_shell -c \"$_script\" || exit\n"
    "exit $_failed";

/* What is inserted before a character of the script. */
enum script_mark {
    MARK_SETUP = 1 << 0,
    MARK_ESCAPED_SETUP = 1 << 1, /* within double quotes */
    MARK_BEGIN = 1 << 2,
    MARK_END = 1 << 3, /* the following marks describe the stage that ends */
    MARK_LAST = 1 << 4,
    MARK_GREP = 1 << 5,    /* the status 1 means that nothing was selected */
    MARK_UNREAD = 1 << 6,  /* grep -q follows, which closes the pipe at any moment */
    MARK_TESTED = 1 << 7,  /* the script may examine the status */
    MARK_OPTIONAL = 1 << 8 /* the program also fails if it merely finds no files */
};

enum {
    DEPTH_MAX = 64,
    DOCUMENTS_MAX = 16
};

struct script_scanner {
    const char *text;
    uint16_t *marks; /* for each offset, including `end` */
    size_t at;
    size_t end;
    unsigned depth;
    bool is_substitution;
    bool is_in_double_quotes;
    bool is_invalid;
    bool has_hidden_pipe;
    size_t document_count;
    struct bytes documents[DOCUMENTS_MAX]; /* delimiters of the current line's here-documents */
};

static void scan_list(struct script_scanner *s, const char *closers);

static bool is_at_any(const struct script_scanner *s, const char *characters)
{
    return s->at < s->end && strchr(characters, s->text[s->at]) != NULL;
}

static bool is_at(const struct script_scanner *s, const char *token)
{
    return bytes_has_prefix(bytes_of(s->text + s->at, s->end - s->at), bytes_of_str(token));
}

static bool accept_token(struct script_scanner *s, const char *token)
{
    const bool is_found = is_at(s, token);
    s->at += is_found ? strlen(token) : 0;
    return is_found;
}

static bool has_more(const struct script_scanner *s)
{
    return s->at < s->end && !s->is_invalid;
}

/* `choices` are separated by spaces. */
static bool is_one_of(struct bytes word, const char *choices)
{
    for (; *choices != '\0'; choices += strcspn(choices, " "), choices += *choices == ' ') {
        if (bytes_eq(word, bytes_of(choices, strcspn(choices, " ")))) {
            return true;
        }
    }
    return false;
}

static struct bytes text_before(const struct script_scanner *s, const char *stops)
{
    return bytes_of(s->text + s->at, min_u64(strcspn(s->text + s->at, stops), s->end - s->at));
}

static bool accept_keyword(struct script_scanner *s, const char *keywords)
{
    const struct bytes word = text_before(s, " \t\n;&|()<>");
    const bool is_found = is_one_of(word, keywords);
    s->at += is_found ? word.len : 0;
    return is_found;
}

static void skip_document(struct script_scanner *s, struct bytes delimiter)
{
    for (bool is_last = false; !is_last && has_more(s); (void)accept_token(s, "\n")) {
        is_last = true;
        while (accept_token(s, "\t")) {
        }
        for (size_t i = 0; i < delimiter.len && is_last; i++) {
            const char character[] = {(char)delimiter.data[i], '\0'};
            is_last = strchr("'\"\\", character[0]) != NULL || accept_token(s, character);
        }
        is_last = is_last && text_before(s, "\n").len == 0;
        s->at += text_before(s, "\n").len;
    }
}

static void skip_space(struct script_scanner *s, bool crosses_lines)
{
    do {
        s->at += is_at(s, "#") ? text_before(s, "\n").len : 0;
        while (crosses_lines && accept_token(s, "\n")) {
            for (size_t i = 0; i < s->document_count; i++) {
                skip_document(s, s->documents[i]);
            }
            s->document_count = 0;
        }
    } while (is_at(s, "#") || accept_token(s, " ") || accept_token(s, "\t") ||
             accept_token(s, "\\\n"));
}

/* Scans the quotation from `start` up to here as a script. `setup` is 0 for backticks. */
static void scan_quoted_script(struct script_scanner *s, size_t start, uint16_t setup)
{
    const struct bytes body = bytes_of(s->text + start + 1, s->at - start - 1);
    struct script_scanner inner = {.text = s->text,
                                   .marks = s->marks,
                                   .at = start + 1,
                                   .end = s->at - 1,
                                   .depth = s->depth,
                                   .is_substitution = setup == 0,
                                   .is_in_double_quotes = setup == MARK_ESCAPED_SETUP};
    if (bytes_find(body, '|') == body.len) {
        return;
    }
    /* The inner shell would see another text than the scanner does. */
    if ((s->is_in_double_quotes && setup != 0) ||
        bytes_find(body, (uint8_t)s->text[start]) != body.len - 1 ||
        (setup != MARK_SETUP && bytes_find(body, '\\') < body.len)) {
        s->has_hidden_pipe = true;
        return;
    }
    s->marks[inner.at] |= setup;
    scan_list(&inner, "");
    s->is_invalid |= inner.is_invalid;
    s->has_hidden_pipe |= inner.has_hidden_pipe;
}

static void scan_word_part(struct script_scanner *s, bool is_quoted);

static void scan_until(struct script_scanner *s, const char *closer, bool is_quoted)
{
    s->is_invalid |= ++s->depth > DEPTH_MAX;
    while (has_more(s) && !is_at(s, closer)) {
        if (closer[0] == ')' && accept_token(s, "(")) {
            scan_until(s, ")", is_quoted);
        } else {
            scan_word_part(s, is_quoted);
        }
    }
    s->is_invalid |= !accept_token(s, closer);
    s->depth--;
}

/* Passes one character, escape, quotation or expansion. */
static void scan_word_part(struct script_scanner *s, bool is_quoted)
{
    const size_t start = s->at;
    if (!is_quoted && accept_token(s, "'")) {
        s->at += text_before(s, "'").len;
        s->is_invalid |= !accept_token(s, "'");
    } else if (accept_token(s, "\"")) {
        scan_until(s, "\"", true);
    } else if (accept_token(s, "${")) {
        scan_until(s, "}", is_quoted);
    } else if (accept_token(s, "$((")) {
        scan_until(s, "))", false);
    } else if (accept_token(s, "$(")) {
        const bool was_substitution = s->is_substitution;
        s->is_substitution = true;
        scan_list(s, ")");
        s->is_substitution = was_substitution;
    } else if (accept_token(s, "`")) {
        scan_until(s, "`", false);
        scan_quoted_script(s, start, 0);
    } else {
        s->at = min_u64(s->at + (is_at(s, "\\") ? 2 : 1), s->end);
    }
}

static struct bytes scan_word(struct script_scanner *s)
{
    const size_t start = s->at;
    while (has_more(s) && !is_at_any(s, " \t\n;&|()<>")) {
        scan_word_part(s, false);
    }
    return bytes_of(s->text + start, s->at - start);
}

static void scan_redirection(struct script_scanner *s)
{
    if (!accept_token(s, "<<<") && (accept_token(s, "<<-") || accept_token(s, "<<"))) {
        skip_space(s, false);
        const struct bytes delimiter = scan_word(s);
        s->is_invalid |= s->document_count == DOCUMENTS_MAX;
        if (!s->is_invalid) {
            s->documents[s->document_count++] = delimiter;
        }
    } else if (!accept_token(s, ">&") && !accept_token(s, "<&") && !accept_token(s, ">|")) {
        s->at += is_at_any(s, "<>&");
    }
}

static void scan_case(struct script_scanner *s)
{
    skip_space(s, false);
    (void)scan_word(s);
    skip_space(s, true);
    s->is_invalid |= !accept_keyword(s, "in");
    for (skip_space(s, true); has_more(s) && !accept_keyword(s, "esac"); skip_space(s, true)) {
        (void)accept_token(s, "(");
        scan_until(s, ")", false);
        scan_list(s, ";;");
    }
}

/* Returns false if no compound command begins here. */
static bool scan_compound(struct script_scanner *s)
{
    if (accept_token(s, "(")) {
        scan_list(s, ")");
    } else if (accept_keyword(s, "for")) {
        skip_space(s, false);
        (void)scan_word(s); /* "do" may follow the variable at once */
        scan_list(s, "done");
    } else if (accept_keyword(s, "{ if while until")) {
        scan_list(s, "} fi done");
    } else if (accept_keyword(s, "case")) {
        scan_case(s);
    } else if (accept_keyword(s, "[[")) {
        scan_until(s, " ]]", false);
    } else {
        return false;
    }
    return true;
}

struct script_command {
    size_t end;
    struct bytes program; /* without its directory; empty for a compound command */
    struct bytes option;  /* the previous argument, if that is a group of short options */
    bool has_quiet_option;
};

static void scan_argument(struct script_scanner *s, struct script_command *command)
{
    const size_t start = s->at;
    const bool is_script =
        is_at_any(s, "'\"") && bytes_find(command->option, 'c') < command->option.len;
    const bool is_option = is_at(s, "-") && !is_at(s, "--");
    struct bytes word = scan_word(s);
    command->option = bytes_of(word.data, is_option ? word.len : 0);
    command->has_quiet_option |= is_option && bytes_find(word, 'q') < word.len;
    if (is_script && is_one_of(command->program, "sh ash bash dash")) {
        scan_quoted_script(s, start, word.data[0] == '"' ? MARK_ESCAPED_SETUP : MARK_SETUP);
    } else if (is_one_of(command->program, "eval su ssh") ||
               (is_script && is_one_of(command->program, "env gosu nice runuser sudo timeout"))) {
        s->has_hidden_pipe |= bytes_find(word, '|') < word.len;
    } else if (command->program.len == 0 && bytes_find(word, '=') == word.len &&
               !is_one_of(word, "exec command")) {
        while (bytes_find(word, '/') < word.len) {
            word = bytes_from(word, bytes_find(word, '/') + 1);
        }
        command->program = word;
    }
}

static struct script_command scan_command(struct script_scanner *s)
{
    struct script_command command = {0};
    if (accept_keyword(s, "function")) { /* the body follows as the next command */
        skip_space(s, false);
        (void)scan_word(s);
        skip_space(s, false);
        (void)accept_token(s, "()");
        return (struct script_command){.end = s->at};
    }
    const bool is_compound = scan_compound(s);
    for (;;) {
        command.end = s->at;
        skip_space(s, false);
        if (!has_more(s) || (is_at_any(s, "\n;&|)") && !is_at(s, "&>")) ||
            (is_compound && !is_at_any(s, "<>&0123456789"))) {
            return command;
        }
        if (is_at_any(s, "<>&")) {
            scan_redirection(s);
            skip_space(s, false);
            (void)scan_word(s);
        } else if (accept_token(s, "()")) { /* a function's body follows as the next command */
            return command;
        } else if (accept_token(s, "(")) { /* an array or a process substitution of bash */
            scan_list(s, ")");
        } else if (is_compound) {
            (void)scan_word(s);
        } else {
            scan_argument(s, &command);
        }
    }
}

static bool next_command_reads_status(struct script_scanner s)
{
    (void)accept_token(&s, ";");
    skip_space(&s, true);
    for (s.end = s.at + text_before(&s, ";\n").len; s.at < s.end; s.at++) {
        if (is_at(&s, "$?") || is_at(&s, "PIPESTATUS")) {
            return true;
        }
    }
    return false;
}

/* Marks the stages from here to the end of the pipeline. `previous` is the end mark of the stage
 * before, or NULL. The last stage is left as it is if $! must name it, or if it is compound, since
 * a loop often ends with the status of a test. */
static void scan_stages(struct script_scanner *s, uint16_t *previous)
{
    const size_t start = s->at;
    s->is_invalid |= ++s->depth > DEPTH_MAX;
    const struct script_command command = scan_command(s);
    const bool is_grep = is_one_of(command.program, "grep egrep fgrep zgrep pgrep");
    const bool is_last = is_at(s, "||") || !(accept_token(s, "|&") || accept_token(s, "|"));
    if (previous != NULL && is_grep && command.has_quiet_option) {
        *previous |= MARK_UNREAD;
    }
    if (!is_last) {
        skip_space(s, true);
        scan_stages(s, &s->marks[command.end]);
    }
    if (!is_last || (previous != NULL && command.program.len > 0 && !is_at(s, "&"))) {
        s->marks[start] |= MARK_BEGIN;
        s->marks[command.end] |=
            (uint16_t)(MARK_END | (is_last ? MARK_LAST : 0) | (is_grep ? MARK_GREP : 0) |
                       (s->is_substitution || next_command_reads_status(*s) ? MARK_TESTED : 0) |
                       (is_one_of(command.program, "ls find xargs") ? MARK_OPTIONAL : 0));
    }
    s->depth--;
}

/* Scans commands up to and including one of `closers`, or to the end if that is "". */
static void scan_list(struct script_scanner *s, const char *closers)
{
    for (skip_space(s, true); has_more(s); skip_space(s, true)) {
        const size_t start = s->at;
        if (accept_keyword(s, closers) || (closers[0] != '\0' && accept_token(s, closers)) ||
            (closers[0] == ';' && is_at(s, "esac"))) {
            return;
        }
        if (!accept_keyword(s, "! then elif else do") && !accept_token(s, "||") &&
            !accept_token(s, ";") && !accept_token(s, "&")) {
            s->is_invalid |= accept_keyword(s, "} fi done esac");
            scan_stages(s, NULL);
        }
        s->is_invalid |= s->at == start;
    }
    s->is_invalid |= closers[0] != '\0';
}

static void write_mark(struct writer *w, uint16_t mark)
{
    if (mark & (MARK_SETUP | MARK_ESCAPED_SETUP)) {
        write_raw(w, bytes_of_str(mark & MARK_SETUP ? "eval \"$_stage_setup\"; "
                                                    : "eval \\\"\\$_stage_setup\\\"; "));
    }
    if (mark & MARK_BEGIN) { /* "&& :" keeps $? without triggering set -e */
        write_raw(w, BYTES_LITERAL(" { _stage_begin; ( _stage_run && :; "));
    }
    if (mark & MARK_END) {
        write_raw(w,
                  bytes_of_str(mark & MARK_LAST ? " ); _stage_end last" : " ); _stage_end inner"));
        write_raw(w, bytes_of_str(mark & MARK_UNREAD ? " unread"
                                  : mark & MARK_GREP ? " grep"
                                                     : " any"));
        write_raw(w, bytes_of_str(mark & MARK_OPTIONAL ? " optional; } "
                                  : mark & MARK_TESTED ? " tested; } "
                                                       : " required; } "));
    }
}

enum err backup_script_wrap(const char *script, bool checks_last_stage, struct buf *to,
                            bool *ret_is_complete)
{
    const size_t len = strlen(script);
    struct script_scanner s = {
        .text = script, .marks = mem_alloc_array(len + 1, sizeof(uint16_t)), .end = len};
    struct writer w = writer_of(to);
    scan_list(&s, "");
    write_mark(&w, MARK_SETUP);
    for (size_t i = 0; i <= len; i++) {
        if (!checks_last_stage && (s.marks[i] & MARK_LAST)) {
            s.marks[i] |= MARK_TESTED;
        }
        write_mark(&w, s.is_invalid ? 0 : s.marks[i]);
        write_raw(&w, bytes_of(script + i, i < len));
    }
    mem_free(s.marks);
    TRY(w.err);
    *ret_is_complete = !s.is_invalid && !s.has_hidden_pipe;
    return ERR_OK;
}
