/* Decides which lines form one entry. See stack_trace.h.
 *
 * The first lines of a trace cannot be told from ordinary output, so lines are held as undecided.
 * A frame then either extends the held trace, together with the undecided lines, or begins a trace
 * at one of them. A log line emits all that is held, so it is always the first item. */
#include "check/check.h"
#include "stack_trace/stack_trace_priv.h"
#include "text/text.h"

#define CONTINUED BYTES_LITERAL(" (continued)\n")

enum {
    ITEMS_MAX = 256, /* when reached, the older half is emitted */
    REPEATED_MAX = 1024,
    /* lines between two locations of a Go trace: a blank line, "runtime stack:" and a function, or
     * a function and a note on elided frames */
    GO_GAP_MAX = 3
};

/* One undecided line, or all lines of the trace. */
struct held_item {
    size_t end; /* offset in the joiner's text, after the line feed */
    struct stack_trace_arrival arrival;
    enum output_line_kind kind; /* of the first line */
};

static struct held_item *items_of(const struct stack_trace_joiner *joiner)
{
    return (void *)joiner->items.data;
}

static size_t count_items(const struct stack_trace_joiner *joiner)
{
    return joiner->items.len / sizeof(struct held_item);
}

static size_t first_undecided(const struct stack_trace_joiner *joiner)
{
    return joiner->syntax != STACK_TRACE_NONE ? 1 : 0;
}

static struct bytes text_of_item(const struct stack_trace_joiner *joiner, size_t index)
{
    const struct held_item *items = items_of(joiner);
    const size_t start = index > 0 ? items[index - 1].end : 0;
    return bytes_of(joiner->text.data + start, items[index].end - 1 - start);
}

void stack_trace_init(struct stack_trace_joiner *joiner, size_t entry_max,
                      stack_trace_entry_fn *on_entry)
{
    *joiner = (struct stack_trace_joiner){.on_entry = on_entry, .entry_max = entry_max};
    buf_init(&joiner->text, entry_max + 1);
    buf_init(&joiner->items, ITEMS_MAX * sizeof(struct held_item));
}

/* ---- holding and emitting -------------------------------------------------------------------- */

static void hold_line(struct stack_trace_joiner *joiner, struct bytes line, struct held_item item)
{
    CHECK_OK(buf_append(&joiner->text, line));
    CHECK_OK(buf_append(&joiner->text, BYTES_LITERAL("\n")));
    item.end = joiner->text.len;
    CHECK_OK(buf_append(&joiner->items, bytes_of(&item, sizeof(item))));
}

/* Emits each of the first `count` items as an entry. */
static void emit_items(struct stack_trace_joiner *joiner, size_t count)
{
    if (count == 0) {
        return;
    }
    struct held_item *items = items_of(joiner);
    for (size_t i = 0; i < count; i++) {
        joiner->on_entry(joiner, text_of_item(joiner, i), items[i].arrival.unix_ns);
    }
    const size_t bytes = items[count - 1].end;
    for (size_t i = count; i < count_items(joiner); i++) {
        items[i].end -= bytes;
    }
    buf_consume(&joiner->text, bytes);
    buf_consume(&joiner->items, count * sizeof(*items));
    joiner->syntax = STACK_TRACE_NONE;
}

/* Makes one item of all items. */
static void merge_items(struct stack_trace_joiner *joiner)
{
    items_of(joiner)[0].end = joiner->text.len;
    joiner->items.len = sizeof(struct held_item);
}

static void free_if_idle(struct stack_trace_joiner *joiner)
{
    if (count_items(joiner) == 0) {
        buf_done(&joiner->text);
        buf_done(&joiner->items);
    }
}

/* Emits a trace that cannot take `line`, and begins its next part. That part repeats the beginning
 * of the first line, so that it has the same level and trace ID. */
static void begin_next_part(struct stack_trace_joiner *joiner, struct bytes line)
{
    uint8_t repeated[REPEATED_MAX + sizeof(" (continued)\n")];
    const enum stack_trace_syntax syntax = joiner->syntax;
    struct held_item first = items_of(joiner)[0];
    struct bytes head = text_of_item(joiner, 0);
    head.len = bytes_find(head, '\n');
    const struct bytes suffix = bytes_of(CONTINUED.data, CONTINUED.len - 1);
    if (head.len >= suffix.len && bytes_eq(bytes_from(head, head.len - suffix.len), suffix)) {
        head.len -= suffix.len;
    }
    head = text_truncate(head, REPEATED_MAX);
    bytes_copy(repeated, head);
    bytes_copy(repeated + head.len, suffix);
    head = bytes_of(repeated, head.len + suffix.len);
    merge_items(joiner);
    emit_items(joiner, 1);
    if (head.len + 1 + line.len <= joiner->entry_max) {
        first.arrival.unix_ns++;
        hold_line(joiner, head, first);
    }
    joiner->syntax = syntax;
}

/* ---- extending a trace ----------------------------------------------------------------------- */

static bool is_indented(enum output_line_kind kind)
{
    return kind == LINE_INDENTED || kind == LINE_AT_FRAME || kind == LINE_PYTHON_FRAME ||
           kind == LINE_GO_LOCATION;
}

static bool begins_entry(enum output_line_kind kind)
{
    return kind == LINE_LOG || kind == LINE_JSON || kind == LINE_UNCAUGHT;
}

static bool extends_at_trace(const struct stack_trace_joiner *joiner, enum output_line_kind kind)
{
    const size_t undecided = count_items(joiner) - 1;
    if (kind == LINE_AT_FRAME || kind == LINE_CAUSE || kind == LINE_NODE_END) {
        return undecided == 0 || joiner->is_incomplete;
    }
    return undecided == 0 && !joiner->ends_blank && (kind == LINE_BLANK || is_indented(kind));
}

static bool extends_python_trace(const struct stack_trace_joiner *joiner, struct bytes line,
                                 const struct held_item *item)
{
    const enum output_line_kind kind = item->kind;
    if (kind == LINE_PYTHON_CHAIN) {
        return true;
    }
    if (count_items(joiner) > 1) {
        return false;
    }
    if (joiner->is_incomplete) {
        return !begins_entry(kind);
    }
    /* The further lines of a message are in the logger's write. */
    return is_indented(kind) || stack_trace_is_group_line(line) ||
           ((kind == LINE_PLAIN || kind == LINE_BLANK) && items_of(joiner)[0].kind == LINE_LOG &&
            item->arrival.at == joiner->extended_at);
}

static bool extends_go_trace(const struct stack_trace_joiner *joiner, enum output_line_kind kind)
{
    const size_t undecided = count_items(joiner) - 1;
    const bool follows_blank = undecided == 1 && items_of(joiner)[1].kind == LINE_BLANK;
    if (kind == LINE_GO_LOCATION) {
        return undecided <= GO_GAP_MAX;
    }
    if (kind == LINE_GO_REGISTER) {
        return undecided == 0 || follows_blank;
    }
    return kind == LINE_GOROUTINE && follows_blank;
}

static bool extends_trace(const struct stack_trace_joiner *joiner, struct bytes line,
                          const struct held_item *item)
{
    return joiner->syntax == STACK_TRACE_AT       ? extends_at_trace(joiner, item->kind)
           : joiner->syntax == STACK_TRACE_PYTHON ? extends_python_trace(joiner, line, item)
           : joiner->syntax == STACK_TRACE_GO     ? extends_go_trace(joiner, item->kind)
                                                  : false;
}

/* Emits the trace's log line on its own if its level would hide a crash. In a chain of Python
 * exceptions, only the last one shows that nothing has caught it. */
static void detach_line_before_crash(struct stack_trace_joiner *joiner)
{
    struct held_item *trace = items_of(joiner);
    struct bytes first = buf_bytes(&joiner->text);
    first.len = bytes_find(first, '\n');
    if (trace->kind == LINE_LOG && stack_trace_level_of(first) == LINE_BELOW_WARNING) {
        joiner->on_entry(joiner, first, trace->arrival.unix_ns++);
        buf_consume(&joiner->text, first.len + 1);
        trace->end = joiner->text.len;
        trace->kind = LINE_TRACEBACK;
    }
}

/* Adds all held lines to the trace, of which `line` is now the last. */
static void commit_lines(struct stack_trace_joiner *joiner, struct bytes line,
                         const struct held_item *item)
{
    const enum output_line_kind kind = item->kind;
    const bool keeps_state = kind == LINE_BLANK || kind == LINE_INDENTED;
    merge_items(joiner);
    if (kind == LINE_PYTHON_FRAME && stack_trace_is_frame_of_runtime(line)) {
        detach_line_before_crash(joiner);
    }
    joiner->extended_at = item->arrival.at;
    joiner->ends_blank = kind == LINE_BLANK;
    if (joiner->syntax == STACK_TRACE_AT) {
        joiner->is_incomplete =
            kind == LINE_CAUSE || kind == LINE_NODE_CARET || (keeps_state && joiner->is_incomplete);
    } else if (joiner->syntax == STACK_TRACE_PYTHON) {
        const bool is_in_frames = is_indented(kind) || kind == LINE_NODE_CARET || keeps_state;
        joiner->is_incomplete = !stack_trace_is_group_line(line) &&
                                (kind == LINE_PYTHON_FRAME || kind == LINE_PYTHON_CHAIN ||
                                 kind == LINE_TRACEBACK || (is_in_frames && joiner->is_incomplete));
    } else {
        joiner->is_incomplete = kind == LINE_GOROUTINE;
    }
}

/* ---- beginning a trace ----------------------------------------------------------------------- */

/* Returns the index of the last undecided line of this kind, or `fallback`. */
static size_t find_last(const struct stack_trace_joiner *joiner, enum output_line_kind kind,
                        size_t fallback)
{
    for (size_t i = count_items(joiner); i > first_undecided(joiner); i--) {
        if (items_of(joiner)[i - 1].kind == kind) {
            return i - 1;
        }
    }
    return fallback;
}

/* If the last line proves that there is a trace, returns its syntax and the index of its first
 * line, not counting a log line. */
static enum stack_trace_syntax recognize_trace(const struct stack_trace_joiner *joiner,
                                               size_t *ret_top)
{
    const struct held_item *items = items_of(joiner);
    const size_t last = count_items(joiner) - 1;
    const size_t before = last > first_undecided(joiner) ? last - 1 : last;
    const enum output_line_kind kind = items[last].kind;
    if (kind == LINE_AT_FRAME) {
        *ret_top = find_last(joiner, LINE_EXCEPTION, before);
        return STACK_TRACE_AT;
    }
    if (kind == LINE_NODE_CARET && find_last(joiner, LINE_NODE_SOURCE, last) + 2 == last) {
        *ret_top = last - 2;
        return STACK_TRACE_AT;
    }
    if (kind == LINE_PYTHON_FRAME || kind == LINE_PYTHON_CHAIN) {
        *ret_top = kind == LINE_PYTHON_CHAIN              ? find_last(joiner, LINE_EXCEPTION, last)
                   : items[before].kind == LINE_TRACEBACK ? before
                                                          : last;
        return STACK_TRACE_PYTHON;
    }
    *ret_top = kind == LINE_GOROUTINE ? last : before;
    return kind == LINE_GOROUTINE || kind == LINE_GO_LOCATION ? STACK_TRACE_GO : STACK_TRACE_NONE;
}

/* True if the first held line introduces the trace that begins at `top`. Loggers write a message
 * and its trace at once. A line below the warning level may also just precede a crash, which it
 * must not hide. */
static bool first_line_introduces_trace(const struct stack_trace_joiner *joiner, size_t top)
{
    const struct held_item *items = items_of(joiner);
    const size_t last = count_items(joiner) - 1;
    if (first_undecided(joiner) > 0 || items[0].kind != LINE_LOG ||
        items[last].kind == LINE_NODE_CARET) {
        return first_undecided(joiner) == 0 && items[0].kind == LINE_UNCAUGHT;
    }
    bool is_adjacent = true;
    for (size_t i = 1; i < top; i++) {
        is_adjacent = is_adjacent && items[i].kind == LINE_BLANK;
    }
    const bool is_one_read = items[0].arrival.at == items[top].arrival.at;
    const enum output_line_level level = stack_trace_level_of(text_of_item(joiner, 0));
    if (level == LINE_BELOW_WARNING) {
        return is_adjacent && is_one_read &&
               !stack_trace_is_frame_of_runtime(text_of_item(joiner, last));
    }
    return is_adjacent || (is_one_read && level == LINE_WARNING_OR_ABOVE);
}

static void begin_trace_if_proven(struct stack_trace_joiner *joiner, struct bytes line,
                                  const struct held_item *item)
{
    size_t top = 0;
    const enum stack_trace_syntax syntax = recognize_trace(joiner, &top);
    if (syntax == STACK_TRACE_NONE) {
        return;
    }
    if (items_of(joiner)[top].kind == LINE_JSON) {
        top++;
    }
    emit_items(joiner, first_line_introduces_trace(joiner, top) ? 0 : top);
    joiner->syntax = syntax;
    joiner->is_incomplete = false;
    commit_lines(joiner, line, item);
}

/* True if a line that resembles a log line continues the message of a logged exception, as the body
 * of a failed HTTP response does. The next real log line begins like the held one. */
static bool is_in_exception_message(const struct stack_trace_joiner *joiner, struct bytes line,
                                    clk_ns at)
{
    const size_t count = count_items(joiner);
    if (count == 0 || items_of(joiner)[0].kind != LINE_LOG ||
        items_of(joiner)[count - 1].arrival.at != at || line.data[0] == joiner->text.data[0]) {
        return false;
    }
    return joiner->syntax == STACK_TRACE_NONE
               ? find_last(joiner, LINE_EXCEPTION, count) < count
               : joiner->syntax == STACK_TRACE_AT && joiner->is_incomplete;
}

/* ---- the interface --------------------------------------------------------------------------- */

void stack_trace_feed(struct stack_trace_joiner *joiner, struct bytes line,
                      struct stack_trace_arrival arrival)
{
    CHECK(line.len <= joiner->entry_max);
    struct held_item item = {.arrival = arrival, .kind = stack_trace_classify(line)};
    if ((item.kind == LINE_LOG || item.kind == LINE_JSON) &&
        is_in_exception_message(joiner, line, arrival.at)) {
        item.kind = LINE_PLAIN;
    }
    const bool extends = extends_trace(joiner, line, &item);
    const bool fits = joiner->text.len + line.len <= joiner->entry_max;
    if (extends && !fits) {
        begin_next_part(joiner, line);
    } else if (!extends && (begins_entry(item.kind) || !fits)) {
        emit_items(joiner, count_items(joiner));
    }
    hold_line(joiner, line, item);
    if (extends) {
        commit_lines(joiner, line, &item);
    } else {
        begin_trace_if_proven(joiner, line, &item);
    }
    if (count_items(joiner) == ITEMS_MAX) {
        emit_items(joiner, ITEMS_MAX / 2);
    }
}

clk_ns stack_trace_deadline(const struct stack_trace_joiner *joiner)
{
    if (count_items(joiner) == 0) {
        return CLK_NEVER;
    }
    if (joiner->syntax == STACK_TRACE_NONE) {
        return items_of(joiner)[0].arrival.at + STACK_TRACE_HOLD;
    }
    return joiner->extended_at +
           (joiner->is_incomplete ? STACK_TRACE_HOLD_INCOMPLETE : STACK_TRACE_HOLD);
}

void stack_trace_expire(struct stack_trace_joiner *joiner, clk_ns now)
{
    if (stack_trace_deadline(joiner) > now) {
        return;
    }
    size_t count = 1;
    while (count < count_items(joiner) &&
           items_of(joiner)[count].arrival.at + STACK_TRACE_HOLD <= now) {
        count++;
    }
    emit_items(joiner, count);
    free_if_idle(joiner);
}

void stack_trace_release_before(struct stack_trace_joiner *joiner, uint64_t unix_ns)
{
    size_t count = 0;
    while (joiner->syntax == STACK_TRACE_NONE && count < count_items(joiner)) {
        const struct held_item *item = &items_of(joiner)[count];
        if (item->arrival.unix_ns >= unix_ns) {
            break;
        }
        if (item->kind == LINE_UNCAUGHT || item->kind == LINE_EXCEPTION ||
            item->kind == LINE_TRACEBACK || item->kind == LINE_NODE_SOURCE) {
            return;
        }
        count++;
    }
    emit_items(joiner, count);
    free_if_idle(joiner);
}

void stack_trace_finish(struct stack_trace_joiner *joiner)
{
    /* The last lines of a crashed Python process are the rest of the exception's message. */
    if (joiner->syntax == STACK_TRACE_PYTHON && items_of(joiner)[0].kind != LINE_LOG) {
        merge_items(joiner);
    }
    emit_items(joiner, count_items(joiner));
    free_if_idle(joiner);
}
