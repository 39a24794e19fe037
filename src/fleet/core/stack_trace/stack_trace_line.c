/* Classifies single lines of a process's output. See stack_trace_priv.h.
 *
 * Source: the output of OpenJDK 17, Logback 1.5, CPython 3.11, Node.js 20 and the Go runtime. */
#include "stack_trace/stack_trace_priv.h"
#include "text/text.h"

enum {
    PREFIX_BYTES = 96 /* a log line has its time or level within this many bytes */
};

static bool begins(struct bytes text, const char *prefix)
{
    return text.len > 0 && text.data[0] == (uint8_t)prefix[0] &&
           bytes_has_prefix(text, bytes_of_str(prefix));
}

static bool ends(struct bytes text, const char *suffix)
{
    const size_t len = strlen(suffix);
    return text.len >= len && bytes_eq_str(bytes_from(text, text.len - len), suffix);
}

static bool contains(struct bytes text, const char *part)
{
    while (text.len > 0 && !begins(text, part)) {
        text = bytes_from(text, 1 + bytes_find(bytes_from(text, 1), (uint8_t)part[0]));
    }
    return text.len > 0;
}

static bool is_one_of(uint8_t c, const char *set)
{
    return bytes_find(bytes_of_str(set), c) < strlen(set);
}

static struct bytes skip_all(struct bytes text, const char *set)
{
    while (text.len > 0 && is_one_of(text.data[0], set)) {
        text = bytes_from(text, 1);
    }
    return text;
}

static bool is_upper(uint8_t c)
{
    return c >= 'A' && c <= 'Z';
}

static bool is_letter(uint8_t c)
{
    return is_upper(c) || (c >= 'a' && c <= 'z');
}

/* True if `text` ends with a colon and a number. */
static bool ends_with_line_number(struct bytes text)
{
    size_t at = text.len;
    while (at > 0 && text_is_digit(text.data[at - 1])) {
        at--;
    }
    return at > 1 && at < text.len && text.data[at - 1] == ':';
}

/* ---- log lines ------------------------------------------------------------------------------- */

static bool has_time_of_day(struct bytes line)
{
    line = text_truncate(line, PREFIX_BYTES);
    for (size_t at = 1; at + sizeof(":00:0") <= line.len; at++) {
        const uint8_t *c = line.data + at;
        if (c[0] == ':' && c[3] == ':' && text_is_digit(c[-1]) && text_is_digit(c[1]) &&
            text_is_digit(c[2]) && text_is_digit(c[4]) && text_is_digit(c[5])) {
            return true;
        }
    }
    return false;
}

static enum output_line_level level_of_name(struct bytes name)
{
    static const char *const NAMES[] = {"trace",   "debug", "info",  "notice",   "warn",
                                        "warning", "error", "fatal", "critical", "severe"};
    const size_t first_warning = 4;
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if ((name.data[0] | 0x20) == NAMES[i][0] && bytes_eq_nocase(name, bytes_of_str(NAMES[i]))) {
            return i < first_warning ? LINE_BELOW_WARNING : LINE_WARNING_OR_ABOVE;
        }
    }
    return LINE_NO_LEVEL;
}

/* A level is in upper case, or is set off as in "[error]", "level=error", "error:" and
 * "(node:1) Warning:". "Error:" begins an exception. */
static bool is_written_as_level(struct bytes line, size_t start, size_t end)
{
    const uint8_t before = start > 0 ? line.data[start - 1] : ' ';
    const uint8_t after = end < line.len ? line.data[end] : ' ';
    if (is_one_of(before, "._/$") || is_one_of(after, "._/$")) {
        return false;
    }
    return is_upper(line.data[end - 1]) || is_one_of(before, "[=") ||
           (before == '\t' && after == '\t') || (after == ':' && line.data[start] != 'E');
}

enum output_line_level stack_trace_level_of(struct bytes line)
{
    for (size_t start = 0; start < line.len && start < PREFIX_BYTES; start++) {
        if (line.data[start] == '\033') { /* skips a colour */
            start += bytes_find(bytes_from(line, start), 'm');
            continue;
        }
        size_t end = start;
        while (end < line.len && is_letter(line.data[end])) {
            end++;
        }
        if (end > start) {
            const enum output_line_level level =
                level_of_name(bytes_of(line.data + start, end - start));
            if (level != LINE_NO_LEVEL && is_written_as_level(line, start, end)) {
                return level;
            }
            start = end - 1;
        }
    }
    return LINE_NO_LEVEL;
}

/* ---- lines of traces ------------------------------------------------------------------------- */

/* True if the line begins with the name of an exception class, which a message may follow. */
static bool begins_with_exception(struct bytes line)
{
    size_t end = 0;
    size_t last = 0; /* where the last part of a qualified name begins */
    while (end < line.len && (is_letter(line.data[end]) || is_one_of(line.data[end], "._$") ||
                              (end > 0 && text_is_digit(line.data[end])))) {
        last = line.data[end] == '.' ? end + 1 : last;
        end++;
    }
    const struct bytes name = bytes_of(line.data + last, end - last);
    const struct bytes rest = bytes_from(line, end);
    if (name.len < 2 || (rest.len > 0 && !begins(rest, ":") && !begins(rest, " [ERR_"))) {
        return false;
    }
    return ends(name, "Error") || ends(name, "Exception") || ends(name, "ExceptionGroup") ||
           (last > 0 && is_upper(name.data[0]) && !is_upper(name.data[1]));
}

static bool is_at_frame(struct bytes text)
{
    if (begins(text, "... ")) {
        return ends(text, " more") || ends(text, " frames omitted");
    }
    return begins(text, "at ") &&
           (ends(text, ")") || ends(text, "]") || ends(text, " {") || ends_with_line_number(text));
}

bool stack_trace_is_group_line(struct bytes line)
{
    const struct bytes text = skip_all(line, " ");
    return text.len < line.len && (begins(text, "|") || begins(text, "+"));
}

bool stack_trace_is_frame_of_runtime(struct bytes frame)
{
    return begins(frame, "    at ") || ends(frame, ", in <module>") ||
           ends(frame, ", in _run_module_as_main");
}

static enum output_line_kind classify_indented(struct bytes line, struct bytes text)
{
    const struct bytes in_group = skip_all(text, " |+");
    if (is_at_frame(text)) {
        return LINE_AT_FRAME;
    }
    if (begins(text, "Caused by: ") || begins(text, "Suppressed: ")) {
        return LINE_CAUSE;
    }
    if (begins(in_group, "File \"") && contains(in_group, "\", line ")) {
        return LINE_PYTHON_FRAME;
    }
    if (begins(in_group, "Exception Group Traceback (")) {
        return LINE_TRACEBACK;
    }
    if (line.data[0] == '\t' && (contains(text, ".go:") || contains(text, ".s:"))) {
        const struct bytes location = bytes_of(text.data, bytes_find(text, ' '));
        return ends_with_line_number(location) ? LINE_GO_LOCATION : LINE_INDENTED;
    }
    /* Some formats align the level to the right. */
    return line.data[0] == ' ' && text.len + 1 == line.len &&
                   stack_trace_level_of(line) != LINE_NO_LEVEL
               ? LINE_LOG
               : LINE_INDENTED;
}

static enum output_line_kind classify_by_prefix(struct bytes line)
{
    static const struct {
        const char *prefix;
        enum output_line_kind kind;
    } PREFIXES[] = {{"{\"", LINE_JSON},
                    {"Caused by: ", LINE_CAUSE},
                    {"Wrapped by: ", LINE_CAUSE},
                    {"Exception in thread ", LINE_UNCAUGHT},
                    {"Exception ignored in", LINE_UNCAUGHT},
                    {"panic: ", LINE_UNCAUGHT},
                    {"fatal error: ", LINE_UNCAUGHT},
                    {"SIGQUIT: ", LINE_UNCAUGHT},
                    {"SIGABRT: ", LINE_UNCAUGHT},
                    {"SIGSEGV: ", LINE_UNCAUGHT},
                    {"Traceback (most recent call last):", LINE_TRACEBACK},
                    {"During handling of the above exception", LINE_PYTHON_CHAIN},
                    {"The above exception was the direct cause", LINE_PYTHON_CHAIN},
                    {"Node.js v", LINE_NODE_END}};

    for (size_t i = 0; i < COUNT_OF(PREFIXES); i++) {
        if (begins(line, PREFIXES[i].prefix)) {
            return PREFIXES[i].kind;
        }
    }
    return LINE_PLAIN;
}

static bool is_go_register(struct bytes line)
{
    const size_t column = sizeof("rflags ") - 1;
    return line.len > column && line.data[column - 1] == ' ' &&
           begins(skip_all(bytes_from(line, bytes_find(line, ' ')), " "), "0x") &&
           bytes_find(skip_all(bytes_from(line, column), " "), ' ') ==
               skip_all(bytes_from(line, column), " ").len;
}

enum output_line_kind stack_trace_classify(struct bytes line)
{
    const struct bytes text = skip_all(line, " \t");
    if (text.len == 0) {
        return LINE_BLANK;
    }
    if (skip_all(text, "^").len == 0) {
        return LINE_NODE_CARET;
    }
    if (text.len < line.len) {
        return classify_indented(line, text);
    }
    const enum output_line_kind kind = classify_by_prefix(line);
    if (kind != LINE_PLAIN) {
        return kind;
    }
    if (begins(line, "goroutine ") && ends(line, "]:")) {
        return LINE_GOROUTINE;
    }
    if (begins_with_exception(line)) {
        return LINE_EXCEPTION;
    }
    if (has_time_of_day(line) || stack_trace_level_of(line) != LINE_NO_LEVEL) {
        return LINE_LOG;
    }
    if (contains(line, "Error: ") || contains(line, "Exception: ")) {
        return LINE_EXCEPTION; /* as from console.error("Failed:", error) */
    }
    if (ends_with_line_number(line) && bytes_find(line, ' ') == line.len) {
        return LINE_NODE_SOURCE;
    }
    return bytes_eq_str(line, "}") ? LINE_NODE_END
           : is_go_register(line)  ? LINE_GO_REGISTER
                                   : LINE_PLAIN;
}

/* ---- entries --------------------------------------------------------------------------------- */

bool stack_trace_lacks_level(struct bytes entry)
{
    const struct bytes first = bytes_of(entry.data, bytes_find(entry, '\n'));
    return first.len < entry.len && (stack_trace_classify(first) != LINE_LOG ||
                                     stack_trace_level_of(first) == LINE_NO_LEVEL);
}

/* Go's function names resemble exceptions, but have no message. */
static bool names_exception(enum output_line_kind kind, struct bytes line)
{
    return kind == LINE_CAUSE ||
           (kind == LINE_EXCEPTION &&
            (contains(line, ": ") || ends(line, "Exception") || ends(line, "Error")));
}

bool stack_trace_next_headline(struct bytes entry, struct bytes *rest, struct bytes *ret_line)
{
    while (rest->len > 0) {
        const bool is_first = rest->len == entry.len;
        const struct bytes line = bytes_of(rest->data, bytes_find(*rest, '\n'));
        *rest = bytes_from(*rest, line.len + (line.len < rest->len ? 1 : 0));
        const enum output_line_kind kind = stack_trace_classify(line);
        const bool is_opening =
            kind == LINE_TRACEBACK || kind == LINE_NODE_SOURCE || kind == LINE_GOROUTINE;
        if (is_first ? !is_opening || rest->len == 0 : names_exception(kind, line)) {
            *ret_line = line;
            return true;
        }
    }
    return false;
}

/* ---- the output of a failed program ---------------------------------------------------------- */

static bool reports_failure(struct bytes line)
{
    static const char *const SIGNS[] = {"error",  "fatal",  "fail",      "cannot",
                                        "unable", "denied", "not found", "refused"};
    for (size_t i = 0; i < COUNT_OF(SIGNS); i++) {
        const struct bytes word = bytes_of_str(SIGNS[i]);
        for (size_t at = 0; at + word.len <= line.len; at++) {
            if (bytes_eq_nocase(bytes_of(line.data + at, word.len), word)) {
                return true;
            }
        }
    }
    return false;
}

struct bytes stack_trace_find_error(struct bytes output)
{
    struct bytes best = BYTES_LITERAL("");
    int best_rank = 0;
    /* The error follows Python's frames, and the heading of Spring Boot's failure analysis. */
    bool is_announced = false;
    while (output.len > 0) {
        const struct bytes line = bytes_of(output.data, bytes_find(output, '\n'));
        const enum output_line_kind kind = stack_trace_classify(line);
        const bool is_indented = begins(line, " ") || begins(line, "\t");
        output = bytes_from(output, min_u64(line.len + 1, output.len));
        const int rank = kind == LINE_BLANK                                                     ? -1
                         : is_indented                                                          ? 0
                         : is_announced || kind == LINE_UNCAUGHT || names_exception(kind, line) ? 3
                         : reports_failure(line)                                                ? 2
                                                                                                : 1;
        if (rank >= best_rank) {
            best = text_trim(line);
            best_rank = rank;
        }
        is_announced = kind == LINE_PYTHON_FRAME || bytes_eq_str(line, "Description:") ||
                       (is_announced && rank <= 0);
    }
    return best;
}
