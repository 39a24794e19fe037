/* Joins the lines of a stack trace, and the log line that introduces it, into one log entry
 * (ADR 0128). Knows the traces of Java, Python, Node.js and Go.
 *
 * Invariants:
 *   1. The entries, joined by line feeds, are the lines in their order. The only addition is the
 *      line that begins each further part of an entry that exceeds the maximum size.
 *   2. Lines are joined only if a line that is certainly part of a trace follows or precedes them.
 *   3. A line is held for at most STACK_TRACE_HOLD, unless it belongs to a trace. */
#ifndef STACK_TRACE_STACK_TRACE_H
#define STACK_TRACE_STACK_TRACE_H

#include "bytes/bytes.h"
#include "clk/clk.h"

/* how long a line waits for the next line of a trace */
#define STACK_TRACE_HOLD CLK_MS(200)
/* the same if the trace is certainly incomplete, such as after "Caused by" */
#define STACK_TRACE_HOLD_INCOMPLETE CLK_S(1)

/* When a line was read. Lines of one read have the same arrival. */
struct stack_trace_arrival {
    clk_ns at;
    uint64_t unix_ns; /* only passed through */
};

struct stack_trace_joiner;
/* Receives an entry, with the time of its first line. Must not feed or flush the same joiner. */
typedef void stack_trace_entry_fn(struct stack_trace_joiner *joiner, struct bytes text,
                                  uint64_t unix_ns);

enum stack_trace_syntax {
    STACK_TRACE_NONE,
    STACK_TRACE_AT, /* frames begin with "at", as in Java and Node.js */
    STACK_TRACE_PYTHON,
    STACK_TRACE_GO
};

/* Holds the latest lines of one output stream. All fields are private. */
struct stack_trace_joiner {
    stack_trace_entry_fn *on_entry;
    size_t entry_max;
    struct buf text;  /* the held lines, each followed by a line feed */
    struct buf items; /* describes `text`: the trace, if there is one, and the undecided lines */
    /* The remaining fields describe the trace. */
    enum stack_trace_syntax syntax;
    clk_ns extended_at;
    bool is_incomplete;
    bool ends_blank;
};

/* `entry_max` is the maximum size of an entry and of a line, in bytes. */
void stack_trace_init(struct stack_trace_joiner *joiner, size_t entry_max,
                      stack_trace_entry_fn *on_entry);
/* Adds a line without its line feed. */
void stack_trace_feed(struct stack_trace_joiner *joiner, struct bytes line,
                      struct stack_trace_arrival arrival);
/* Returns when stack_trace_expire has work to do, or CLK_NEVER if no line is held. */
clk_ns stack_trace_deadline(const struct stack_trace_joiner *joiner);
/* Emits the entries that have waited long enough. An idle joiner holds no memory. */
void stack_trace_expire(struct stack_trace_joiner *joiner, clk_ns now);
/* Emits the lines that arrived before `unix_ns`, unless they may be part of a trace that has
 * begun. */
void stack_trace_release_before(struct stack_trace_joiner *joiner, uint64_t unix_ns);
/* Emits everything, because the process has ended. The joiner may be fed again afterwards. */
void stack_trace_finish(struct stack_trace_joiner *joiner);

/* True if `entry` has several lines and the first line names no log level. Such an entry reports an
 * uncaught exception or a panic. */
bool stack_trace_lacks_level(struct bytes entry);
/* Removes lines from the front of `*rest`, which is at first all of `entry`, and returns the next
 * line that identifies the error: the log line, or the first line of an exception or of a cause.
 * Returns false at the end. */
bool stack_trace_next_headline(struct bytes entry, struct bytes *rest, struct bytes *ret_line);
/* Returns the line of a failed program's output that best names the error: the last exception or
 * cause, or else the last line that reports a failure, or else the last line with text. */
struct bytes stack_trace_find_error(struct bytes output);

#endif
