/* flotilla zookeeper ZOO.CFG: a node in place of a ZooKeeper server.
 *
 * Place: app/cli. It may be called as the Java machine would be, so that a start script needs
 * nothing but another program: its flags and the name of the class are passed over. */
#include "compat_cli/compat_cli.h"
#include "wiring/server.h"
#include "zoo_cfg/zoo.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

static bool is_java(const char *word)
{
    return strncmp(word, "org.apache.zookeeper.", 21) == 0 || strncmp(word, "-X", 2) == 0 ||
           strcmp(word, "-server") == 0;
}

/* *ret_file: the last plain word. */
static enum err read_arguments(const struct cli_call *call, struct zoo *zoo, const char **ret_file,
                               struct err_note *note)
{
    enum err err = ERR_OK;
    for (int i = 0; i < call->argc && err == ERR_OK; i++) {
        const char *word = call->argv[i];
        if (strncmp(word, "-D", 2) == 0) {
            err = zoo_set_property(zoo, word + 2, note);
        } else if (strcmp(word, "-cp") == 0 || strcmp(word, "-classpath") == 0) {
            i++;
        } else if (word[0] == '-' && !is_java(word)) {
            err = err_note_set(note, ERR_BAD_INPUT, "unknown flag %s", word);
        } else if (!is_java(word) && *ret_file != NULL) {
            err = err_note_set(note, ERR_BAD_INPUT, "unexpected argument \"%s\"", word);
        } else if (!is_java(word)) {
            *ret_file = word;
        }
    }
    return err;
}

/* What an operator should know before it runs. */
static void say(const struct cli_call *call, const struct zoo *zoo, const char *file)
{
    struct reader lines = reader_of(buf_bytes(&zoo->said));
    while (reader_left(&lines) > 0) {
        struct bytes rest = bytes_of(lines.at, reader_left(&lines));
        struct bytes line = read_raw(&lines, bytes_find(rest, '\n'));
        (void)read_u8(&lines);
        (void)fprintf(stderr, "%s: %.*s\n", call->title, BYTES_PRINT(line));
    }
    if (zoo->unknown.len > 0) {
        (void)fprintf(stderr, "%s: %s: ignored unknown settings: %.*s\n", call->title, file,
                      BYTES_PRINT(buf_bytes(&zoo->unknown)));
    }
}

void cli_make_folders(const char *folder)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/", folder);
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0755);
        *slash = '/';
    }
}

static bool asks_for_help(const struct cli_call *call)
{
    for (int i = 0; i < call->argc; i++) {
        if (strcmp(call->argv[i], "--help") == 0 || strcmp(call->argv[i], "-h") == 0) {
            return true;
        }
    }
    return false;
}

int cli_zookeeper(const struct cli_call *call)
{
    struct zoo zoo;
    struct err_note note = {{0}};
    const char *file = NULL;
    if (asks_for_help(call)) {
        return cli_help(call);
    }
    struct server_plan *plan = mem_alloc(sizeof(*plan));
    zoo_init(&zoo);
    enum err err = read_arguments(call, &zoo, &file, &note);
    if (err == ERR_OK && file == NULL) {
        err = err_note_set(&note, ERR_BAD_INPUT, "usage: %s %s", call->title, call->command->args);
    }
    if (err == ERR_OK) {
        err = zoo_read(&zoo, file, &note);
    }
    if (err == ERR_OK) {
        err = zoo_plan(&zoo, plan, &note);
    }
    int code = 0;
    if (err != ERR_OK) {
        code = cli_usage(call, "%s", note.text[0] == '\0' ? err_text(err) : note.text);
    } else {
        say(call, &zoo, file);
        cli_make_folders(zoo.data_dir);
        plan->again.command = "zookeeper";
        plan->again.take_over = "-Dflotilla.take-over=true";
        plan->again.argc = call->argc;
        plan->again.argv = call->argv;
        code = server_run(plan);
    }
    zoo_done(&zoo);
    mem_free(plan);
    return code;
}
