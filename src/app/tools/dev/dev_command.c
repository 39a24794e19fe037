/* Runs external commands for the guide thread, which deploys and scales services with the same
 * commands that users type. */
#include "check/check.h"
#include "dev/dev_priv.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    COMMAND_POLL_MS = 50,
    COMMAND_WITHIN_S = 60,
    COMMAND_TEXT_MAX = 1024,
    COMMAND_ARGS_MAX = 24
};

struct running_command {
    struct process process;
    bool ended;
    int exit_code;
};

static void on_command_ended(struct process *process, int exit_code, int signal)
{
    (void)signal;
    struct running_command *command = CONTAINER_OF(process, struct running_command, process);
    command->ended = true;
    command->exit_code = exit_code;
}

/* Runs a command until it exits, and kills it if the dev cluster stops or the time `until` passes.
 * `output` is the file for its output, or NULL to inherit this process's output. Returns true if
 * the exit code is 0. */
static bool run_command(struct dev *dev, const char *const *argv, const char *output, clk_ns until)
{
    const struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 2};
    const struct process_spec spec = {
        .argv = argv, .output_path = output, .die_with_parent = true, .own_group = true};
    struct running_command command = {.exit_code = -1};
    struct err_note note = {{0}};
    struct loop *loop = NULL;
    (void)fflush(stdout);
    enum err err = loop_new(&cfg, &loop, &note);
    if (err == ERR_OK) {
        err = process_spawn(&command.process, loop, &spec, on_command_ended, &note);
    }
    while (err == ERR_OK && !command.ended) {
        if (atomic_load(&dev->stopping) || dev_now() > until) {
            process_signal(&command.process, SIGKILL);
        }
        loop_turn(loop, CLK_MS(COMMAND_POLL_MS));
    }
    if (err != ERR_OK) {
        (void)printf("    (cannot run the command: %s)\n", note.text);
    }
    if (loop != NULL) {
        loop_free(loop);
    }
    return command.exit_code == 0;
}

static void print_output_file(const char *path, FILE *to)
{
    char line[512];
    FILE *file = fopen(path, "re");
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        (void)fprintf(to, "    %s%s", line, strchr(line, '\n') == NULL ? "\n" : "");
    }
    if (file != NULL) {
        (void)fclose(file);
    }
}

/* Runs a command and prints its output afterwards. If `is_quiet` is set, prints the output only on
 * failure. Returns true if the exit code is 0. */
static bool run_capturing_output(struct dev *dev, const char *const *argv, bool is_quiet)
{
    char output[DEV_PATH_MAX];
    (void)snprintf(output, sizeof(output), "%.200s/command.out", dev->dir);
    (void)unlink(output); /* may be left over from a killed run */
    bool ok = run_command(dev, argv, output, dev_now() + CLK_S(COMMAND_WITHIN_S));
    if (!is_quiet || !ok) {
        print_output_file(output, is_quiet ? stderr : stdout);
    }
    (void)unlink(output);
    return ok;
}

/* Splits `text` in place at spaces into at most `max` - 1 words, followed by a NULL. */
static void split_arguments(char *text, const char **args, size_t max)
{
    size_t count = 0;
    char *rest = NULL;
    for (char *word = strtok_r(text, " ", &rest); word != NULL && count + 1 < max;
         word = strtok_r(NULL, " ", &rest)) {
        args[count++] = word;
    }
    args[count] = NULL;
}

void dev_command_show(struct dev *dev, const char *program, const char *args)
{
    char text[COMMAND_TEXT_MAX];
    const char *argv[COMMAND_ARGS_MAX] = {program};
    (void)snprintf(text, sizeof(text), "%s", args);
    split_arguments(text, argv + 1, COMMAND_ARGS_MAX - 1);
    (void)printf("  $ %s %s\n", program, args);
    (void)run_capturing_output(dev, argv, false);
    (void)printf("\n");
    (void)fflush(stdout);
}

static void build_flotilla_argv(const struct dev *dev, const char *const *args,
                                const char *argv[COMMAND_ARGS_MAX])
{
    size_t count = 0;
    argv[count++] = dev->exe;
    for (; *args != NULL; args++) {
        CHECK(count + 3 < COMMAND_ARGS_MAX);
        argv[count++] = *args;
    }
    argv[count++] = "--addr";
    argv[count++] = dev->places[0].http;
    argv[count] = NULL;
}

bool dev_command_holds(struct dev *dev, const char *const *args)
{
    const char *argv[COMMAND_ARGS_MAX];
    build_flotilla_argv(dev, args, argv);
    return run_capturing_output(dev, argv, true);
}

bool dev_command_run_with_output(struct dev *dev, const char *const *args, clk_ns until)
{
    const char *argv[COMMAND_ARGS_MAX];
    build_flotilla_argv(dev, args, argv);
    return run_command(dev, argv, NULL, until);
}
