/* Finds the last command of a shell command line, and inserts `exec` before its program. See
 * shell_command.h. A command line with syntax that this file does not know stays unchanged. */
#include "shell_command/shell_command.h"

enum {
    NESTING_MAX = 32
};

/* Shell builtins, and the keywords of compound commands. */
static const char SHELL_BUILTINS[] =
    "! . : [ [[ alias break case cd command continue do done echo elif else esac eval exit export "
    "false fi for getopts hash if kill local printf pwd read readonly return set shift source test "
    "then time times trap true type ulimit umask unalias unset until wait while { }";

struct shell_command_list_scan {
    size_t count;         /* number of commands in the list so far */
    struct bytes program; /* the first word that is not an assignment; empty if there is none */
    bool is_compound;     /* the command is a pipeline or has parentheses */
    bool is_over;         /* a separator follows the command */
    bool follows_pipe;    /* the last token was "|", after which a line feed separates nothing */
};

static bool is_one_of(uint8_t c, const char *set)
{
    return bytes_find(bytes_of_str(set), c) < strlen(set);
}

static bool is_builtin_or_keyword(struct bytes word)
{
    struct bytes rest = bytes_of_str(SHELL_BUILTINS);
    for (size_t len = bytes_find(rest, ' '); !bytes_eq(word, bytes_of(rest.data, len));
         len = bytes_find(rest, ' ')) {
        if (len == rest.len) {
            return false;
        }
        rest = bytes_from(rest, len + 1);
    }
    return true;
}

static bool is_assignment(struct bytes word)
{
    const size_t equals = bytes_find(word, '=');
    for (size_t i = 0; i < equals; i++) {
        const uint8_t c = word.data[i];
        if (c != '_' && !((c | 0x20) >= 'a' && (c | 0x20) <= 'z') && !(c >= '0' && c <= '9')) {
            return false;
        }
    }
    return equals > 0 && equals < word.len;
}

/* Returns the character that ends the quotation or substitution which `c` begins, or 0. `inside` is
 * the character that ends the enclosing quotation or substitution, or 0. */
static uint8_t closing_delimiter(uint8_t before, uint8_t c, uint8_t inside)
{
    if (inside == '\'' || inside == '`') {
        return 0;
    }
    if (c == '(') {
        return before == '$' || inside == ')' ? ')' : 0;
    }
    if (c == '{') {
        return before == '$' ? '}' : 0;
    }
    return c == '"' || c == '`' || (c == '\'' && inside != '"') ? c : 0;
}

/* Returns the length of the word at the start of `text`, including any redirection operators.
 * Returns 0 if the word is incomplete or starts a here-document. */
static size_t word_len(struct bytes text)
{
    uint8_t closers[NESTING_MAX + 1] = {0};
    size_t depth = 0;
    size_t at = 0;
    for (uint8_t before = 0; at < text.len; at++) {
        const uint8_t c = text.data[at];
        const uint8_t closer = closing_delimiter(before, c, closers[depth]);
        if (c == '\\' && closers[depth] != '\'') {
            at++;
        } else if (depth > 0 && c == closers[depth]) {
            depth--;
        } else if ((closer != 0 && depth == NESTING_MAX) ||
                   (c == '<' && before == '<' && !is_one_of(closers[depth], "'\""))) {
            return 0;
        } else if (closer != 0) {
            closers[++depth] = closer;
        } else if (depth == 0 && is_one_of(c, " \t\n;&|()") &&
                   !(is_one_of(before, "<>") && is_one_of(c, "&|"))) {
            break;
        }
        before = c;
    }
    return depth == 0 && at <= text.len ? at : 0;
}

/* Consumes the token at the start of `text` and returns its length. Returns 0 if the shell must
 * stay. */
static size_t consume_token(struct shell_command_list_scan *last, struct bytes text)
{
    const uint8_t c = text.data[0];
    if (c == ' ' || c == '\t' || c == '#' || (c == '\n' && last->follows_pipe)) {
        return c == '#' ? bytes_find(text, '\n') : 1;
    }
    if (bytes_has_prefix(text, BYTES_LITERAL("\\\n"))) {
        return 2;
    }
    const bool is_pair = is_one_of(c, "&|") && text.len > 1 && text.data[1] == c;
    if (is_pair || c == ';' || c == '\n') {
        last->is_over = true;
        return is_pair ? 2 : 1;
    }
    if (last->is_over) {
        *last = (struct shell_command_list_scan){.count = last->count + 1};
    }
    last->follows_pipe = c == '|';
    if (is_one_of(c, "&|()")) {
        last->is_compound = true;
        return c == '&' ? 0 : 1;
    }
    const struct bytes word = {text.data, word_len(text)};
    if (last->program.len == 0 && !is_assignment(word)) {
        last->program = word;
    }
    const bool has_setup = bytes_eq_str(word, "trap") || bytes_eq_str(word, "alias");
    return has_setup && is_builtin_or_keyword(last->program) ? 0 : word.len;
}

static enum shell_exec_mode find_exec_mode_and_last_program(struct bytes command,
                                                            struct bytes *ret_program)
{
    struct shell_command_list_scan last = {.is_over = true};
    for (size_t len = 0; command.len > 0; command = bytes_from(command, len)) {
        len = consume_token(&last, command);
        if (len == 0) {
            return SHELL_STAYS;
        }
    }
    for (size_t i = 0; i < last.program.len; i++) {
        if (is_one_of(last.program.data[i], "<>=(`")) {
            return SHELL_STAYS;
        }
    }
    if (last.is_compound || last.program.len == 0 || is_builtin_or_keyword(last.program)) {
        return SHELL_STAYS;
    }
    *ret_program = last.program;
    return last.count > 1 || bytes_eq_str(last.program, "exec") ? SHELL_MAY_BE_REPLACED
                                                                : SHELL_IS_REPLACED;
}

enum shell_exec_mode shell_command_build_script(struct bytes command, struct buf *script)
{
    struct bytes program = command;
    struct writer w = writer_of(script);
    const enum shell_exec_mode mode = find_exec_mode_and_last_program(command, &program);
    const size_t index = mode == SHELL_STAYS ? 0 : (size_t)(program.data - command.data);
    write_raw(&w, bytes_of(command.data, index));
    if (mode == SHELL_IS_REPLACED) {
        write_raw(&w, BYTES_LITERAL("exec "));
    } else if (mode == SHELL_MAY_BE_REPLACED && !bytes_eq_str(program, "exec")) {
        /* An earlier command may have defined the name as a function, which exec cannot run. */
        write_raw(&w, BYTES_LITERAL("$(case $(command -v "));
        write_raw(&w, program);
        write_raw(&w, BYTES_LITERAL(") in (''|*/*) echo exec;; esac) "));
    }
    write_raw(&w, bytes_from(command, index));
    write_u8(&w, 0);
    CHECK(w.err == ERR_OK);
    return mode;
}
