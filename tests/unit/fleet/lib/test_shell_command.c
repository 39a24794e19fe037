/* Tests which command lines let the program replace the shell. */
#include "shell_command/shell_command.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define GUARD(program) "$(case $(command -v " program ") in (''|*/*) echo exec;; esac) " program

static void check_script(const char *command, enum shell_exec_mode mode, const char *expected)
{
    struct buf script;
    buf_init(&script, SHELL_SCRIPT_BYTES(strlen(command)));
    const enum shell_exec_mode found = shell_command_build_script(bytes_of_str(command), &script);
    assert_string_equal((const char *)script.data, expected);
    assert_int_equal(found, mode);
    buf_done(&script);
}

static void a_simple_command_gets_exec_after_its_assignments(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"worker -n 2 2>&1", "exec worker -n 2 2>&1"},
        {"A=${B:-x y} C='a;b' worker", "A=${B:-x y} C='a;b' exec worker"},
        {"worker -n $(nproc | tr -d ')') \"`id`\"", "exec worker -n $(nproc | tr -d ')') \"`id`\""},
        {"worker --mode trap; # it's done", "exec worker --mode trap; # it's done"},
        {"worker \\\n  -n 2", "exec worker \\\n  -n 2"}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        check_script(rows[i][0], SHELL_IS_REPLACED, rows[i][1]);
    }
}

static void the_last_command_of_a_list_replaces_the_shell(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"cd x && worker -n 2", "cd x && " GUARD("worker") " -n 2"},
        {". venv/bin/activate; A=b worker", ". venv/bin/activate; A=b " GUARD("worker")},
        {"a | b &&\n  worker", "a | b &&\n  " GUARD("worker")},
        {"if a; then b; fi\n# it's time\nworker",
         "if a; then b; fi\n# it's time\n" GUARD("worker")},
        {"(cd x; make) && ./worker", "(cd x; make) && " GUARD("./worker")},
        {"cd x && exec worker", "cd x && exec worker"},
        {"exec worker", "exec worker"}};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        check_script(rows[i][0], SHELL_MAY_BE_REPLACED, rows[i][1]);
    }
}

static void other_command_lines_stay_unchanged(void **state)
{
    (void)state;
    static const char *const rows[] = {"",
                                       "cd x && worker | tee log",
                                       "worker |\n tee log",
                                       "helper & worker",
                                       "helper & cd x && exec worker",
                                       "trap cleanup EXIT; worker",
                                       "worker; echo done",
                                       "while :; do worker; done",
                                       "if a; then worker; fi",
                                       "{ a; worker; }",
                                       "(cd x && worker)",
                                       "case $A in a) b;; *) worker;; esac",
                                       "cat <<END\nworker\nEND",
                                       "cd x && $(which worker)",
                                       "cd x && A=b",
                                       "cd x && ! worker",
                                       "cd x && worker 'open",
                                       "worker \\"};
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        check_script(rows[i], SHELL_STAYS, rows[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_simple_command_gets_exec_after_its_assignments),
        cmocka_unit_test(the_last_command_of_a_list_replaces_the_shell),
        cmocka_unit_test(other_command_lines_stay_unchanged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
