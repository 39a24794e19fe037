/* Tests which lines are joined. The traces are shortened output of Spring Boot 3.5, OpenJDK 17,
 * CPython 3.11, Node.js 20 and Go. */
#include "check/check.h"
#include "stack_trace/stack_trace.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* In the texts of this file, NEXT stands for a line feed between two entries. */
#define NEXT "\f"
#define INFO "2026-12-30T00:01:12.457Z  INFO 16446 --- [demo] demo.App : after"
#define WARN "2026-12-30T00:01:12.325Z  WARN 16446 --- [demo] demo.App : Retrying"
#define JAVA                                                                                       \
    "java.lang.RuntimeException: outer\nsecond line\n\tat demo.App.make(App.java:11) ~[!/:1]\n"    \
    "\tSuppressed: java.lang.IllegalStateException: close\nfailed\n"                               \
    "\t\t... 57 common frames omitted\nCaused by: java.io.IOException: gone\nfor good\n"           \
    "\t... 8 more"
#define PYTHON_FRAMES                                                                              \
    "Traceback (most recent call last):\n  File \"/app/a.py\", line 4, in pay\n"                   \
    "    try: {}[\"card\"]\n         ~~^^^^^^^^\n    f()\n    ^^^\n"
#define PYTHON                                                                                     \
    PYTHON_FRAMES "KeyError: 'card'\nwith a note\n\n"                                              \
                  "The above exception was the direct cause of the following exception:\n\n"       \
                  "" PYTHON_FRAMES "ValueError: declined"
#define GOROUTINE                                                                                  \
    "goroutine 1 [running]:\nmain.Pay\n\t/app/a.go:3 +0x25\nmain.main()\n\t/app/a.go:9"

enum {
    ENTRY_MAX = 4096
};

static struct {
    struct stack_trace_joiner joiner;
    struct buf entries;
    struct stack_trace_arrival now;
    uint64_t last_ns;
} the;

static void collect(struct stack_trace_joiner *joiner, struct bytes text, uint64_t unix_ns)
{
    (void)joiner;
    assert_true(text.len <= ENTRY_MAX && unix_ns > the.last_ns);
    the.last_ns = unix_ns;
    CHECK_OK(buf_printf(&the.entries, "%.*s" NEXT, BYTES_PRINT(text)));
}

static int set_up(void **state)
{
    (void)state;
    stack_trace_init(&the.joiner, ENTRY_MAX, collect);
    buf_init(&the.entries, SIZE_MAX);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    stack_trace_finish(&the.joiner);
    buf_done(&the.entries);
    return 0;
}

static void pass(clk_ns time)
{
    the.now.at += time;
    stack_trace_expire(&the.joiner, the.now.at);
}

/* Feeds the lines of `text`, each `gap` after the one before. */
static void feed(const char *text, clk_ns gap)
{
    for (const char *end = NULL; end == NULL || *end != '\0'; text = end + 1) {
        end = text + strcspn(text, "\n" NEXT);
        pass(gap);
        the.now.unix_ns += 2;
        stack_trace_feed(&the.joiner, bytes_of(text, (size_t)(end - text)), the.now);
    }
}

static void expect_emitted(const char *entries)
{
    the.entries.len -= the.entries.len > 0 ? 1 : 0;
    CHECK_OK(buf_append(&the.entries, bytes_of("", 1)));
    assert_string_equal((const char *)the.entries.data, entries);
    buf_clear(&the.entries);
}

static void expect_entries(const char *entries, clk_ns gap)
{
    feed(entries, gap);
    pass(STACK_TRACE_HOLD_INCOMPLETE);
    expect_emitted(entries);
}

static void traces_are_joined_however_they_are_written(void **state)
{
    static const char *const OUTPUTS[] = {
        INFO NEXT WARN "\n\n" JAVA "\n" NEXT INFO,
        "Dec 29, 2026 11:56:17 PM A main" NEXT "WARNING: retrying\n" JAVA NEXT "plain",
        WARN NEXT "Exception in thread \"main\" " JAVA NEXT JAVA NEXT JAVA,
        "starting" NEXT "" NEXT JAVA NEXT "done",
        "{\"level\":\"info\"}" NEXT JAVA NEXT "{\"level\":\"info\"}",
        "ERROR:root:failed\n" PYTHON NEXT "INFO:root:next",
        "plain" NEXT PYTHON NEXT "plain" NEXT PYTHON NEXT PYTHON,
        INFO NEXT "Exception in thread Thread-1 (<lambda>):\n" PYTHON,
        INFO NEXT "Traceback (most recent call last):\n  File \"a.py\", line 1, in <module>\nStop",
        WARN "\n  + Exception Group Traceback (most recent call last):\n"
             "  |   File \"/app/a.py\", line 10, in group\n  | ExceptionGroup: both\n"
             "  +-+---------------- 1 ----------------\n    | TypeError: t\n    | \n"
             "    +------------------------------------" NEXT INFO,
        "plain" NEXT "Failed: Error: a\nb\n    at f (/app/a.js:3:25)" NEXT "plain",
        "warn: Error: all\n    at f (/app/a.js:5:15) {\n  [errors]: [\n    Error: x\n"
        "        at /app/a.js:5:35\n  ]\n}" NEXT "info: next" NEXT "Error: a\n    at /a.js:1:2",
        WARN NEXT "/app/a.js:6\nthrow e;\n^\n\nError: outer\nsecond line\n    at f (/a.js:1:9)\n"
                  "    ... 4 lines matching cause stack trace ...\n    at node:main:28:49 {\n"
                  "  [cause]: TypeError: inner\n      at f (/a.js:1:47)\n}\n\nNode.js v20.20.2",
        "2026/12/29 23:59:34 WARN recovered: x\n" GOROUTINE NEXT "2026/12/29 23:59:34 next",
        "2026-12-29T23:59:34Z\terror\ta.go:3\tfailed\nmain.Pay\n\t/app/a.go:3" NEXT "plain",
        WARN NEXT "panic: nil\n\tpanic: again\n\tsecond line\n[signal SIGSEGV: segv]\n\n" GOROUTINE
                  "\n\n" GOROUTINE "\ncreated by main.main in goroutine 1\n\t/app/a.go:3 +0x35" NEXT
                  "exit status 2",
        "SIGQUIT: quit\nPC=0x40866e m=0\n\n" GOROUTINE "\n\nrax    0x0\nrflags 0x246" NEXT "plain"};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(OUTPUTS); i++) {
        expect_entries(OUTPUTS[i], 0);
        expect_entries(OUTPUTS[i], CLK_MS(10));
    }
}

static void the_messages_of_one_write_belong_to_its_trace(void **state)
{
    (void)state;
    expect_entries(WARN "\nsecond line] with root cause\n\n" JAVA "\n" NEXT INFO, 0);
    expect_entries(WARN "\n\nfeign.FeignException: 500\n{\"error\":1}\nERROR at 12:00:00\n"
                        "\tat demo.App.make(App.java:11)" NEXT INFO,
                   0);
    expect_entries(WARN "\n" PYTHON "\nDETAIL: second line" NEXT INFO, 0);
    expect_entries(INFO "\n" JAVA NEXT INFO "\n" PYTHON, 0);
    expect_entries(INFO NEXT PYTHON_FRAMES "  File \"a.py\", line 1, in <module>\nStop", 0);
    /* In separate writes, these lines only happen to be next to each other. */
    expect_entries(WARN NEXT "plain" NEXT JAVA NEXT INFO NEXT PYTHON NEXT "plain", CLK_MS(1));
    feed(PYTHON "\nsecond line", CLK_MS(1));
    stack_trace_finish(&the.joiner);
    expect_emitted(PYTHON "\nsecond line");
}

static void ordinary_lines_stay_apart_and_wait_only_briefly(void **state)
{
    (void)state;
    expect_entries(WARN NEXT "  .   ____" NEXT "" NEXT "\tindented" NEXT "Error: no trace" NEXT
                             "{" NEXT "  at noon" NEXT "}" NEXT "a.js:1" NEXT "^" NEXT
                             "Caused by: rain" NEXT "panic: no" NEXT "rax    0x0" NEXT INFO,
                   0);
    feed("a\nb\nc", STACK_TRACE_HOLD / 2);
    expect_emitted("a");
    assert_true(stack_trace_deadline(&the.joiner) == the.now.at + STACK_TRACE_HOLD / 2);
    pass(STACK_TRACE_HOLD);
    expect_emitted("b" NEXT "c");
    assert_true(stack_trace_deadline(&the.joiner) == CLK_NEVER);
    for (int i = 0; i < 1000; i++) {
        feed("x", 0);
    }
    stack_trace_finish(&the.joiner);
    assert_int_equal(the.entries.len, 2000);
}

static void an_incomplete_trace_waits_longer(void **state)
{
    (void)state;
    feed(PYTHON_FRAMES "    g()", 0);
    pass(STACK_TRACE_HOLD_INCOMPLETE - 1);
    stack_trace_release_before(&the.joiner, UINT64_MAX);
    feed("KeyError: 1", 0);
    pass(STACK_TRACE_HOLD);
    expect_emitted(PYTHON_FRAMES "    g()\nKeyError: 1");
}

static void each_part_of_a_long_trace_begins_with_its_log_line(void **state)
{
    static const char FRAME[] = "\tat demo.App.recurse(App.java:11)";
    size_t frames = 0;
    size_t parts = 0;
    (void)state;
    feed(WARN "\njava.lang.StackOverflowError", 0);
    for (int i = 0; i < 300; i++) {
        feed(FRAME, 0);
    }
    stack_trace_finish(&the.joiner);
    CHECK_OK(buf_append(&the.entries, bytes_of("", 1)));
    const char *text = (const char *)the.entries.data;
    for (const char *at = text; (at = strstr(at, FRAME)) != NULL; at++) {
        frames++;
    }
    for (const char *at = text; (at = strstr(at, NEXT WARN " (continued)\n\tat")) != NULL; at++) {
        parts++;
    }
    assert_int_equal(frames, 300);
    assert_int_equal(parts, 2);
}

static void an_entry_is_identified_by_its_log_line_and_exceptions(void **state)
{
    static const char *const ROWS[][2] = {
        {WARN "\n\n" JAVA, WARN NEXT "java.lang.RuntimeException: outer" NEXT
                                     "\tSuppressed: java.lang.IllegalStateException: close" NEXT
                                     "Caused by: java.io.IOException: gone"},
        {PYTHON, "KeyError: 'card'" NEXT "ValueError: declined"},
        {"panic: nil\n\n" GOROUTINE, "panic: nil"}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        const struct bytes entry = bytes_of_str(ROWS[i][0]);
        struct bytes rest = entry;
        for (struct bytes line; stack_trace_next_headline(entry, &rest, &line);) {
            collect(NULL, line, ++the.now.unix_ns);
        }
        expect_emitted(ROWS[i][1]);
        assert_true(stack_trace_lacks_level(entry) == (i > 0));
    }
    assert_false(stack_trace_lacks_level(BYTES_LITERAL("plain")));
}

static void the_line_that_names_an_error_is_found(void **state)
{
    (void)state;
    static const char *const ROWS[][2] = {
        {"y\", line 3, in a\n    b()\n  File \"x.py\", line 9, in b\n    raise it\n    ^^^\n"
         "django.core.exceptions.ImproperlyConfigured: Set KEY\nexiting with an error",
         "django.core.exceptions.ImproperlyConfigured: Set KEY"},
        {"java.lang.IllegalStateException: no\n\tat a.B.c(B.java:1)\n"
         "Caused by: java.net.ConnectException: refused\n\tat a.B.d(B.java:2)\n\t... 5 more",
         "Caused by: java.net.ConnectException: refused"},
        {"APPLICATION FAILED TO START\n\nDescription:\n\nPort 80 was in use.\n\nAction:\n\nStop "
         "it.",
         "Port 80 was in use."},
        {"  throw err;\n  ^\n\nError: Cannot find module 'x'\n    at load (node:m:1:2) {\n}\n\n"
         "Node.js v20.1.0",
         "Error: Cannot find module 'x'"},
        {"panic: no key\n\ngoroutine 1 [running]:\nmain.main()\n\t/app/main.go:3 +0x1d",
         "panic: no key"},
        {"starting\nsh: 1: vite: not found\nbye", "sh: 1: vite: not found"},
        {"one\ntwo\n  detail\n", "two"},
        {"", ""}};
    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        char line[128];
        assert_int_equal(
            bytes_to_cstr(stack_trace_find_error(bytes_of_str(ROWS[i][0])), line, sizeof(line)),
            ERR_OK);
        assert_string_equal(line, ROWS[i][1]);
    }
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(traces_are_joined_however_they_are_written),
        CASE(the_messages_of_one_write_belong_to_its_trace),
        CASE(ordinary_lines_stay_apart_and_wait_only_briefly),
        CASE(an_incomplete_trace_waits_longer),
        CASE(each_part_of_a_long_trace_begins_with_its_log_line),
        CASE(an_entry_is_identified_by_its_log_line_and_exceptions),
        CASE(the_line_that_names_an_error_is_found),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
