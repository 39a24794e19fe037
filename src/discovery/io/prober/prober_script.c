/* Implements script checks: runs a program in the same way as Nagios and Consul.
 *
 * Exit code 0 is passing, 1 is warning, and anything else is critical. The check's output is the
 * last part of the program's stdout and stderr. process/capture.h says how the program runs. */
#include "mem/mem.h"
#include "prober/prober_priv.h"
#include "process/capture.h"

#include <stdio.h>

static void evaluate_script_result(void *self)
{
    struct probe *probe = self;
    const struct captured_process *script = probe->attempt;
    const struct bytes kept = capture_output(script, probe_output_max(probe));
    char text[PROBE_TEXT_MAX];
    size_t len = 0;
    if (script->timed_out) {
        len += (size_t)snprintf(text, sizeof(text), "Timed out (%gs) running check%s",
                                (double)probe->def.timeout_ms / 1000, kept.len > 0 ? "\n\n" : "");
    }
    if (script->written > kept.len) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "Captured %zu of %llu bytes\n...\n",
                                kept.len, (unsigned long long)script->written);
    }
    bytes_copy(text + len, kept);
    enum registry_status status = script->timed_out        ? REGISTRY_CRITICAL
                                  : script->exit_code == 0 ? REGISTRY_PASSING
                                  : script->exit_code == 1 ? REGISTRY_WARNING
                                                           : REGISTRY_CRITICAL;
    probe_finish_attempt(probe, status, bytes_of(text, len + kept.len));
}

static void kill_script(struct probe *probe)
{
    capture_kill(probe->attempt);
}

/* Builds a NULL-terminated argv in a single allocation, which the caller must free. */
static const char **build_argv(struct registry_list args)
{
    size_t pointers = ((size_t)args.count + 1) * sizeof(char *);
    const char **argv = mem_alloc(pointers + args.items.len + args.count);
    char *at = (char *)argv + pointers;
    struct bytes arg;
    for (size_t i = 0; registry_tag_next(&args, &arg); i++) {
        argv[i] = memcpy(at, arg.data, arg.len);
        at += arg.len + 1;
    }
    return argv;
}

static void start_script_attempt(struct probe *probe)
{
    struct loop *loop = probe->prober->loop;
    struct err_note note = {.text = ""};
    if (!probe->cfg.may_run_script) {
        probe_finish_attempt(
            probe, REGISTRY_CRITICAL,
            BYTES_LITERAL("Scripts are disabled on the node that would run this check"));
        return;
    }
    const char **argv = build_argv(probe->def.args);
    const struct capture_process_options spec = {.argv = argv,
                                                 .timeout = CLK_MS(probe->def.timeout_ms),
                                                 .done = evaluate_script_result,
                                                 .self = probe};
    probe->attempt = mem_alloc(sizeof(struct captured_process));
    const enum err err = capture_start(probe->attempt, loop, &spec, &note);
    mem_free(argv);
    if (err != ERR_OK) {
        probe_finish_attempt(probe, REGISTRY_CRITICAL, bytes_of_str(note.text));
    }
}

const struct probe_type_ops PROBE_SCRIPT = {"script", start_script_attempt, kill_script};
