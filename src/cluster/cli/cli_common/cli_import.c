/* Runs the rounds of an import command, once or repeatedly with --follow, and prints their
 * summaries. */
#include "cli_common/cli_import.h"

#include "cli_common/cli_dump.h"

#include <stdio.h>

enum {
    PAUSE_STEP_MS = 100
};

void cli_import_report_skipped(struct cli_import *import, struct bytes what, struct bytes why)
{
    char shown[2][CLI_SHOWN_MAX];
    import->round.skipped++;
    (void)client_fail(&import->work.client, CLIENT_FAILED, "%s was skipped: %s",
                      cli_dump_shown(what, shown[0]), cli_dump_shown(why, shown[1]));
}

static int print_import_summary(const struct cli_import *import)
{
    const struct cli_import_round *round = &import->round;
    char line[192];
    int len = snprintf(line, sizeof(line),
                       import->work.options.json
                           ? "{\"%s\":%zu,\"copied\":%zu,\"removed\":%zu,\"left_out\":%zu}\n"
                           : "%s found: %zu, copied: %zu, removed: %zu, skipped: %zu\n",
                       import->work.options.json ? import->json_key : import->item_name,
                       round->found, round->copied, round->removed, round->skipped);
    return client_print(&import->work.client, bytes_of(line, (size_t)len));
}

/* Repeats import rounds for --follow. A failed round is retried, because the source or the
 * destination may be temporarily unavailable. */
static int repeat_import_rounds(struct cli_import *import)
{
    bool last_failed = false; /* the last round failed, and the error has been printed */
    int code = CLIENT_OK;
    while (code == CLIENT_OK) {
        struct err_note note = {{0}};
        for (uint64_t ms = 0; ms < import->round.pause_ms; ms += PAUSE_STEP_MS) {
            cli_pause_ms(PAUSE_STEP_MS);
            ms = import->round.skips_pause && !last_failed ? import->round.pause_ms : ms;
        }
        enum err err = import->run_round(import, &note);
        if (err != ERR_OK && !last_failed) {
            (void)client_fail(&import->work.client, CLIENT_FAILED, "%s; retrying", note.text);
        } else if (err == ERR_OK &&
                   (last_failed || import->round.copied + import->round.removed > 0)) {
            code = print_import_summary(import);
        }
        last_failed = err != ERR_OK;
    }
    return code;
}

int cli_import_run(struct cli_import *import)
{
    struct err_note note = {{0}};
    enum err err = import->run_round(import, &note);
    bool answered =
        err == ERR_DENIED || err == ERR_BAD_INPUT || err == ERR_TOO_LARGE || err == ERR_CORRUPT;
    if (err != ERR_OK) {
        return client_fail(&import->work.client, answered ? CLIENT_FAILED : CLIENT_UNREACHABLE,
                           "%s", note.text);
    }
    CLIENT_TRY(print_import_summary(import));
    return import->work.options.follow ? repeat_import_rounds(import)
           : import->round.skipped > 0 ? CLIENT_FAILED
                                       : CLIENT_OK;
}
