/* Tests running a program and waiting for it. */
#include "process/program.h"

#include "mem/mem.h"
#include "test.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/time.h>
#include <unistd.h>

#define OK(call)      assert_int_equal((call), ERR_OK)
#define ARGS(...)     ((const char *const[]){__VA_ARGS__, NULL})
#define SHELL(script) ((struct program_options){.argv = ARGS("sh", "-c", script)})

enum {
    OUTPUT_MAX = 1024 * 1024
};

static struct buf output;
static struct err_note note;
static int lowest_free_fd;

static int find_lowest_free_fd(void)
{
    const int fd = open("/dev/null", O_RDONLY);
    return close(fd) == 0 ? fd : -1;
}

static int set_up(void **state)
{
    (void)state;
    buf_init(&output, OUTPUT_MAX);
    lowest_free_fd = find_lowest_free_fd();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    buf_done(&output);
    return find_lowest_free_fd() != lowest_free_fd;
}

static void input_and_output_may_both_exceed_a_pipe(void **state)
{
    (void)state;
    uint8_t *text = mem_alloc(OUTPUT_MAX);
    memset(text, 'x', OUTPUT_MAX);
    const struct bytes input = bytes_of(text, OUTPUT_MAX);
    OK(program_run(SHELL("cat"), &input, &output, &note));
    assert_true(bytes_eq(buf_bytes(&output), input));
    OK(program_run(SHELL("true"), &input, NULL, &note));
    mem_free(text);
}

static void a_program_that_exceeds_the_output_limit_is_killed(void **state)
{
    (void)state;
    assert_int_equal(
        program_run(SHELL("head -c 1048577 /dev/zero; exec sleep 1000"), NULL, &output, &note),
        ERR_FULL);
}

static void each_failure_names_its_cause(void **state)
{
    (void)state;
    struct program_options options = {.argv = ARGS("flotilla-nonesuch")};
    assert_int_equal(program_run(options, NULL, &output, &note), ERR_NOT_FOUND);
    assert_string_equal(note.text, "cannot run flotilla-nonesuch: No such file or directory");
    options = (struct program_options){.argv = ARGS("true"), .cwd = "/dev/null"};
    assert_int_not_equal(program_run(options, NULL, NULL, &note), ERR_OK);
    assert_string_equal(note.text, "cannot run true: directory /dev/null: Not a directory");
    options = (struct program_options){.argv = ARGS("true"), .output = -1};
    assert_int_not_equal(program_run(options, NULL, NULL, &note), ERR_OK);
    assert_string_equal(note.text, "cannot run true: Bad file descriptor");
    assert_int_equal(program_run(SHELL("exit 3"), NULL, NULL, &note), ERR_IO);
    assert_string_equal(note.text, "sh exited with code 3");
    assert_int_equal(program_wait(0), PROGRAM_NOT_STARTED);
}

static void ignored_and_blocked_signals_do_no_harm(void **state)
{
    (void)state;
    sigset_t blocked;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGPIPE);
    (void)sigprocmask(SIG_BLOCK, &blocked, NULL);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGCHLD, SIG_IGN);
    assert_int_equal(program_run(SHELL("kill -PIPE $$"), NULL, NULL, &note), ERR_IO);
    assert_string_equal(note.text, "sh was killed by signal 13");
}

static volatile sig_atomic_t interruptions;
static pid_t waiting_child;

static void end_child_at_third_interruption(int number)
{
    (void)number;
    if (++interruptions == 3) {
        (void)kill(waiting_child, SIGTERM);
    }
}

static void an_interrupted_wait_continues(void **state)
{
    (void)state;
    OK(program_start(&SHELL("exec sleep 1000"), &waiting_child, &note));
    (void)sigaction(SIGALRM, &(struct sigaction){.sa_handler = end_child_at_third_interruption},
                    NULL);
    (void)setitimer(ITIMER_REAL, &(struct itimerval){{0, 2000}, {0, 2000}}, NULL);
    const int code = program_wait(waiting_child);
    (void)setitimer(ITIMER_REAL, &(struct itimerval){{0, 0}, {0, 0}}, NULL);
    assert_int_equal(code, -SIGTERM);
}

static void descriptors_are_inherited_only_on_request(void **state)
{
    (void)state;
    struct program_options options = SHELL("test -e /dev/fd/99");
    assert_int_equal(dup2(STDERR_FILENO, 99), 99);
    assert_int_equal(program_run(options, NULL, NULL, &note), ERR_IO);
    options.inherits_descriptors = true;
    OK(program_run(options, NULL, NULL, &note));
    assert_int_equal(close(99), 0);
}

static void the_options_reach_the_program(void **state)
{
    (void)state;
    const struct program_options options = {
        .argv = ARGS("name", "-c", "echo $0 $ADDED $(pwd) $(readlink /dev/fd/0 /dev/fd/2)"),
        .path = "/bin/sh",
        .variables = ARGS("ADDED=yes"),
        .cwd = "/",
        .input = PROGRAM_DEV_NULL,
        .errors = PROGRAM_DEV_NULL};
    OK(program_run(options, NULL, &output, &note));
    assert_true(bytes_eq_str(buf_bytes(&output), "name yes / /dev/null /dev/null\n"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(input_and_output_may_both_exceed_a_pipe),
        TEST(a_program_that_exceeds_the_output_limit_is_killed),
        TEST(each_failure_names_its_cause),
        TEST(ignored_and_blocked_signals_do_no_harm),
        TEST(an_interrupted_wait_continues),
        TEST(descriptors_are_inherited_only_on_request),
        TEST(the_options_reach_the_program),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
